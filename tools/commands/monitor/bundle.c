#include "tools/commands/monitor/bundle.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/err.h"
#include "base/version.h"
#include "observe/health/census_shards.h"
#include "observe/recording/program.h"
#include "observe/topic.h"
#include "tools/output/json_out.h"
#include "tools/output/status_json.h"
#include "tools/output/status_text.h"
#include "tools/output/veil.h"

#define BUSY_PAUSE_NS (50 * NS_PER_MS) /* a node takes its stacks meanwhile */
#define BUSY_ROUNDS   60u
#define PATIENCE_NS   (3600 * NS_PER_S) /* with --timeout 0 */

enum form { FORM_JSON, FORM_FIGURES, FORM_LOG, FORM_STACKS };

static const struct part {
	const char *topic, *file;
	enum form form;
} parts[] = {
	{"settings", "settings.json", FORM_JSON}, /* first: it has the build id */
	{"stacks", "stacks.txt", FORM_STACKS},
	{"vitals", "vitals.json", FORM_JSON},
	{"metrics", "metrics.txt", FORM_FIGURES},
	{"history", "history.json", FORM_JSON},
	{"slow", "slow.json", FORM_JSON},
	{"mounts", "mounts.json", FORM_JSON},
	{"log", "log.txt", FORM_LOG},
};
#define PART_COUNT (sizeof(parts) / sizeof(parts[0]))

struct source { /* a node, while it is asked */
	struct bundle *bundle;
	const struct reach_node *node;
	bool same_program;
};

/* ---- files ---- */

static void add_file(struct bundle *b, const char *file, struct slice content)
{
	char name[100];

	snprintf(name, sizeof(name), "%s/%.48s", b->top, file);
	pax_add_file(b->tar, name, content);
}

/* Takes @json. */
static int print_json(json_t *json, struct buf *out)
{
	char *text = json_dumps(json, JSON_INDENT(2) | JSON_REAL_PRECISION(13));

	json_decref(json);
	if (!text)
		return ERR_PROTO;
	buf_add_slice(out, slice_str(text));
	buf_add_u8(out, '\n');
	free(text);
	return 0;
}

static void add_json(struct bundle *b, const char *file, json_t *json)
{
	struct buf text = BUF_INIT;

	(void)print_json(json, &text);
	buf_must(&text);
	add_file(b, file, buf_slice(&text));
	buf_release(&text);
}

/* ---- a node ---- */

static void note_missing(const struct source *s, const char *part, const char *why)
{
	json_t *o = json_pack("{s:i, s:s}", "node", (int)s->node->id, "part", part);

	json_put_text(o, "address", s->node->address);
	json_put_text(o, "why", why);
	json_array_append_new(s->bundle->missing, o);
	cli_error(0, "node %u: missing %s: %s", s->node->id, part, why);
}

static int ask(const struct source *s, const struct part *p, struct buf *out)
{
	const struct cli_session *session = s->bundle->session;
	uint64_t wait_ns = session->options->timeout_ns ? session->options->timeout_ns : PATIENCE_NS;

	for (unsigned round = 0;; round++) {
		int err = kv_client_admin(session->transport, loop_env(session->loop), s->node->address,
					  KV_OBSERVE, slice_str(p->topic), wait_ns, out);

		if (err != ERR_BUSY || round == BUSY_ROUNDS)
			return err;
		if (fiber_sleep(BUSY_PAUSE_NS) != 0)
			return ERR_INTERRUPTED;
	}
}

static int render_json(struct source *s, struct slice answer, struct buf *out)
{
	json_t *json = topic_parse(answer);
	const char *theirs = json_string_value(json_object_get(json, "build_id"));
	char ours[PROGRAM_ID_SIZE];

	program_build_id(ours);
	if (theirs)
		s->same_program = ours[0] && strcmp(ours, theirs) == 0;
	veil_json(s->bundle->salt, json);
	return print_json(json, out);
}

static int render(struct source *s, enum form form, struct slice answer, struct buf *out)
{
	if (form == FORM_JSON)
		return render_json(s, answer, out);
	if (form == FORM_LOG)
		veil_log(s->bundle->salt, answer, out);
	else if (form == FORM_STACKS && s->same_program)
		program_name_frames(answer, out);
	else
		buf_add_slice(out, answer);
	return 0;
}

static int add_part(struct source *s, const struct part *p)
{
	struct buf answer = BUF_INIT, text = BUF_INIT;
	int err = ask(s, p, &answer);
	char file[48];

	if (!err)
		err = render(s, p->form, buf_slice(&answer), &text);
	if (!err && !buf_ok(&text))
		err = ERR_NOMEM;
	snprintf(file, sizeof(file), "node-%u/%s", s->node->id, p->file);
	if (!err)
		add_file(s->bundle, file, buf_slice(&text));
	buf_release(&answer);
	buf_release(&text);
	return err;
}

static int add_node(void *ctx, uint32_t index)
{
	struct bundle *b = ctx;
	struct source s = {b, &b->checkup.reach.nodes[index], false};
	unsigned added = 0;

	if (s.node->err) {
		note_missing(&s, "everything", s.node->why);
		return 0;
	}
	for (const struct part *p = parts; p < parts + PART_COUNT; p++) {
		int err = add_part(&s, p);

		if (err == ERR_INTERRUPTED)
			return err;
		if (err)
			note_missing(&s, err == ERR_TIMEOUT ? "the rest" : p->file, err_text(err));
		if (err == ERR_TIMEOUT)
			break;
		added += !err;
	}
	cli_error(0, "node %u: %u files", s.node->id, added);
	return 0;
}

/* ---- the store ---- */

static void add_status(struct bundle *b)
{
	const struct reach *r = &b->checkup.reach;
	char *text = NULL;
	size_t len = 0;
	FILE *f = open_memstream(&text, &len);

	add_json(b, "status.json", status_json(r, b->session->keyring->trust.who.door, ""));
	if (!f)
		return;
	status_text(f, r);
	if (fclose(f) == 0)
		add_file(b, "status.txt", slice_of(text, len));
	free(text);
}

static void add_shards(struct bundle *b, const struct census *c)
{
	json_t *shards = json_array(), *draining = json_array();

	for (uint32_t i = 0; i < c->roster.shard_count; i++)
		json_array_append_new(shards, census_shard_json(c, i));
	for (uint32_t i = 0; i < c->roster.group_count; i++)
		if (c->roster.groups[i].drains)
			json_array_append_new(draining, json_integer(i));
	add_json(b, "shards.json", json_pack("{s:o, s:o}", "shards", shards, "draining", draining));
}

static json_t *about_json(const struct bundle *b)
{
	const struct census *c = b->checkup.census;
	json_t *store = NULL;

	if (c)
		store = json_pack("{s:i, s:i, s:b}", "level", (int)census_level(c), "replicas",
				  (int)c->roster.replicas, "balance", c->roster.balance);
	return json_pack("{s:s, s:b, s:o?, s:O}", "version", PAXFS_VERSION, "names", !b->salt, "store",
			 store, "missing", b->missing);
}

int bundle_fill(struct bundle *b)
{
	uint32_t count = b->checkup.reach.count;
	int err;

	cli_error(0, "asking %u node%s", count, count == 1 ? "" : "s");
	add_status(b);
	if (b->checkup.census && b->checkup.census->has_papers)
		add_shards(b, b->checkup.census);
	add_json(b, "health.json", health_json(&b->checkup.health));
	err = kv_fan_out(count, add_node, b);
	add_json(b, "bundle.json", about_json(b));
	return err;
}
