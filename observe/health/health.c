/* The list of findings. The other files health_*.c have the rules. */
#include <stdarg.h>
#include <stdio.h>

#include "base/check.h"
#include "base/utf8.h"
#include "observe/health/health_internal.h"

static const struct {
	const char *name, *manual;
} troubles[] = {
	[HEALTH_UNSEEN] = {"unseen", "docs/operate/nodes.md#check-the-store"},
	[HEALTH_LOST_MAJORITY] = {"lost-majority", "docs/recover/troubleshooting.md#lost-majority"},
	[HEALTH_FULL] = {"full", "docs/recover/full-disk.md"},
	[HEALTH_CLONE] = {"clone", "docs/recover/troubleshooting.md#clone"},
	[HEALTH_BAD_DISK] = {"one-bad-disk", "docs/recover/troubleshooting.md#one-bad-disk"},
	[HEALTH_NODE_DOWN] = {"node-down", "docs/recover/dead-disk.md"},
	[HEALTH_FORKED] = {"forked-history", "docs/recover/two-histories.md"},
	[HEALTH_KEPT_COPY] = {"kept-copy", "docs/recover/damaged-data.md#copies-that-differ"},
	[HEALTH_COPIES] = {"copies", "docs/recover/dead-disk.md"},
	[HEALTH_LOST_CHANGES] = {"lost-changes", "docs/recover/troubleshooting.md#lost-changes"},
	[HEALTH_SHARED_MAPPING] = {"shared-mapping", "docs/recover/troubleshooting.md#shared-mapping"},
	[HEALTH_FLAPPING] = {"flapping-leader", "docs/recover/troubleshooting.md#flapping-leader"},
	[HEALTH_BAD_MOUNT] = {"one-bad-mount", "docs/recover/troubleshooting.md#one-bad-mount"},
	[HEALTH_STUCK] = {"stuck", "docs/recover/troubleshooting.md#stuck"},
	[HEALTH_STUCK_MOVE] = {"stuck-move", "docs/recover/troubleshooting.md#stuck-move"},
	[HEALTH_LAGGING] = {"lagging", "docs/recover/troubleshooting.md#lagging"},
	[HEALTH_SWITCH] = {"switch", "docs/operate/second-site.md#switch-sites"},
	[HEALTH_MIRROR] = {"mirror", "docs/operate/second-site.md#watch-the-lag"},
	[HEALTH_SCHEDULE] = {"failed-schedule", "docs/recover/troubleshooting.md#failed-schedule"},
	[HEALTH_BROKEN_SNAPSHOT] = {"broken-snapshot",
				    "docs/recover/troubleshooting.md#broken-snapshot"},
	[HEALTH_BACKUP] = {"backup", "docs/operate/backups.md"},
	[HEALTH_CLOCK] = {"clock", "docs/recover/troubleshooting.md#clock"},
	[HEALTH_FILES] = {"too-many-files", "docs/recover/troubleshooting.md#too-many-files"},
	[HEALTH_SLOW] = {"slow", "docs/recover/troubleshooting.md#slow"},
	[HEALTH_VERSIONS] = {"versions", "docs/operate/upgrading.md#rolling-upgrade"},
	[HEALTH_PLACEMENT] = {"placement", "docs/recover/troubleshooting.md#placement"},
	[HEALTH_LARGE_PLACE] = {"large-place", "docs/recover/troubleshooting.md#large-hash-slot"},
	[HEALTH_SCRUB] = {"scrub", "docs/recover/damaged-data.md#scrubbing"},
	[HEALTH_QUOTA] = {"quota", "docs/use/volumes.md#when-a-volume-is-full"},
	[HEALTH_NOTIFY_LIMIT] = {"notify-limit", "docs/use/watchers.md#large-trees"},
};

const char *health_level_name(enum health_level level)
{
	static const char *const names[] = {"ok", "warning", "critical", "unknown"};

	return names[level];
}

static bool is_worse(const struct health_finding *a, const struct health_finding *b)
{
	return a->level != b->level ? a->level > b->level : a->trouble < b->trouble;
}

/* Parts of a text come from nodes. A monitoring system takes all behind "|" for figures. */
static size_t plain_bytes(struct slice v)
{
	return v.p[0] == '|' ? 0 : utf8_printable(v);
}

static void make_plain(struct msg *m)
{
	char plain[UTF8_ESCAPED_SIZE(sizeof(m->text))];
	size_t len = utf8_escape(slice_str(m->text), plain_bytes, plain);

	while (len >= sizeof(m->text) ||
	       (plain[len] & 0xc0) == 0x80) /* JSON takes no half character */
		len--;
	msg_set(m, 0, "%.*s", (int)len, plain);
}

void health__find(struct health *h, enum health_level level, enum health_trouble trouble, uint32_t node,
		  const char *fmt, ...)
{
	struct health_finding f = {level, trouble, node, {""}};
	uint32_t at = h->count;
	va_list ap;

	va_start(ap, fmt);
	vsnprintf(f.what.text, sizeof(f.what.text), fmt, ap);
	va_end(ap);
	make_plain(&f.what);
	while (at > 0 && is_worse(&f, &h->findings[at - 1]))
		at--;
	if (h->count == HEALTH_FINDINGS_MAX)
		h->left_out++;
	else
		h->count++;
	if (at == HEALTH_FINDINGS_MAX)
		return;
	memmove(&h->findings[at + 1], &h->findings[at], (h->count - 1 - at) * sizeof(f));
	h->findings[at] = f;
}

void health__note(struct health *h, const char *fmt, ...)
{
	va_list ap;

	CHECK(h->note_count < HEALTH_NOTES_MAX);
	va_start(ap, fmt);
	vsnprintf(h->notes[h->note_count].text, MSG_SIZE, fmt, ap);
	va_end(ap);
	make_plain(&h->notes[h->note_count++]);
}

static void tell_first_note(struct health *h)
{
	uint32_t more = h->note_count - 1;

	msg_add(&h->sentence, "; note: %s", h->notes[0].text);
	if (more > 0)
		msg_add(&h->sentence, " (and %u more note%s)", more, more == 1 ? "" : "s");
}

static void tell_worst(struct health *h)
{
	uint32_t more = h->count + h->left_out - 1;

	h->level = h->findings[0].level;
	h->sentence = h->findings[0].what;
	if (more > 0)
		msg_add(&h->sentence, " (and %u more finding%s)", more, more == 1 ? "" : "s");
}

void health_judge(const struct health_facts *facts, struct health *out)
{
	const struct reach *r = facts->reach;

	memset(out, 0, sizeof(*out));
	health__judge_rotation(facts, out); /* the sentence shows only the first note */
	health__judge_status(facts, out);
	health__judge_vitals(facts, out);
	health__judge_mirror(facts, out);
	if (facts->census) {
		health__judge_kept(facts->census, out);
		health__judge_placement(facts->census, out);
		health__judge_large_places(facts, out);
		health__judge_tokens(facts, out);
		out->backlog = census_backlog(facts->census, 0);
	}
	if (out->count > 0)
		tell_worst(out);
	else
		msg_set(&out->sentence, 0, "%u %s, and all %u groups have a leader and their copies",
			r->count, r->count == 1 ? "node answers" : "nodes answer",
			r->layout.group_count);
	make_plain(&out->mirror);
	if (out->count == 0 && out->mirror_lag_s >= 0)
		msg_add(&out->sentence, "; %s", out->mirror.text);
	census_tell_backlog(out->backlog, &out->sentence);
	if (out->count == 0 && facts->census) /* no finding: the store works, and may want to go back */
		census_tell_upgrade(facts->census, &out->sentence);
	if (out->count == 0 && out->note_count > 0)
		tell_first_note(out);
}

void health_unknown(const char *why, struct health *out)
{
	memset(out, 0, sizeof(*out));
	out->backup_age_s = out->mirror_lag_s = -1;
	health__find(out, HEALTH_UNKNOWN, HEALTH_UNSEEN, 0, "%s", why);
	tell_worst(out);
}

static json_t *finding_json(const struct health_finding *f)
{
	return json_pack("{s:s, s:s, s:o?, s:s, s:s}", "level", health_level_name(f->level), "trouble",
			 troubles[f->trouble].name, "node", f->node ? json_integer(f->node) : NULL,
			 "text", f->what.text, "manual", troubles[f->trouble].manual);
}

json_t *health_backlog_json(struct census_backlog b)
{
	return json_pack("{s:I, s:o?}", "bytes", (json_int_t)b.bytes, "seconds",
			 b.seconds || !b.bytes ? json_integer((json_int_t)b.seconds) : NULL);
}

json_t *health_json(const struct health *h)
{
	json_t *findings = json_array(), *notes = json_array();

	for (uint32_t i = 0; i < h->count; i++)
		json_array_append_new(findings, finding_json(&h->findings[i]));
	for (uint32_t i = 0; i < h->note_count; i++)
		json_array_append_new(notes, json_string(h->notes[i].text));
	return json_pack("{s:s, s:s, s:o, s:i, s:o, s:o, s:o?, s:o?}", "status",
			 health_level_name(h->level), "summary", h->sentence.text, "findings",
			 findings, "left_out", (int)h->left_out, "notes", notes, "backlog",
			 health_backlog_json(h->backlog), "backup_age_seconds",
			 h->backup_age_s < 0 ? NULL : json_integer(h->backup_age_s),
			 "mirror_lag_seconds",
			 h->mirror_lag_s < 0 ? NULL : json_integer(h->mirror_lag_s));
}
