#include "observe/recording/slow.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/logger.h"
#include "base/metric.h"
#include "base/utf8.h"

#define LINES_PER_S 5u
#define LOGGED_WAITS 3u

static const struct {
	const char *name;
	const char *words; /* N, G and H stand for node, group and holder */
} wheres[TRACE_WHERES] = {
	[TRACE_MOUNT] = {"mount", "the mount's process"},
	[TRACE_NODE] = {"node", "the process of N"},
	[TRACE_KERNEL] = {"kernel", "kernel: it drops cached pages"},
	[TRACE_NETWORK] = {"network", "network: no answer from N"},
	[TRACE_REQUESTS] = {"requests", "many quick requests"},
	[TRACE_QUEUE] = {"queue", "queue of N"},
	[TRACE_CONFLICT] = {"conflict", "conflicts with other writers"},
	[TRACE_FILE_LOCK] = {"file_lock", "file lock of H"},
	[TRACE_TRANSACTION_LOCK] = {"transaction_lock", "transaction lock of H"},
	[TRACE_CLAIM] = {"claim", "claim of H"},
	[TRACE_RESERVATION] = {"reservation", "reservation of H"},
	[TRACE_LEASE] = {"lease", "lease of H"},
	[TRACE_DISK] = {"disk", "disk of N"},
	[TRACE_FOLLOWERS] = {"followers", "the followers of G"},
	[TRACE_OTHER_GROUP] = {"other_group", "the vote of G"},
	[TRACE_NO_LEADER] = {"no_leader", "no leader in G"},
	[TRACE_NO_MAJORITY] = {"no_majority", "no majority of G answers N"},
};

void slow_add_place(struct msg *m, const struct trace_place *p)
{
	for (const char *at = wheres[p->where].words; *at; at++) {
		size_t plain = strcspn(at, "NGH");

		msg_add(m, "%.*s", (int)plain, at);
		at += plain;
		if (!*at)
			break;
		if (*at == 'G')
			msg_add(m, "group %u", p->group - 1);
		else if (*at == 'N' && p->node)
			msg_add(m, "node %u", p->node);
		else if (*at == 'H' && p->holder)
			msg_add(m, "session %" PRIu64, p->holder);
		else
			msg_add(m, "%s", *at == 'N' ? "the mount" : "an unknown session");
	}
	if (p->pid)
		msg_add(m, ", process %u", p->pid);
}

void slow_log(const struct trace_record *r)
{
	static thread_local struct logger_limit limit;
	struct msg m = {""};

	if (r->group)
		msg_add(&m, "group=%u: ", r->group - 1);
	msg_add(&m, "slow call %012" PRIx64 ": %s %s %.2f s", r->id, r->call,
		r->running ? "still runs after" : "took", metric_seconds(r->ns));
	for (uint32_t i = 0; i < r->wait_count && i < LOGGED_WAITS; i++) {
		msg_add(&m, "; %.2f s ", metric_seconds(r->waits[i].ns));
		slow_add_place(&m, &r->waits[i].place);
	}
	logger_write_limited(&limit, LINES_PER_S, LOG_INFO_, "%s", m.text);
}

/* ---- JSON ---- */

static void put_number(json_t *o, const char *field, uint64_t v)
{
	json_object_set_new(o, field, json_integer((json_int_t)(v & INT64_MAX)));
}

static void put_name(json_t *o, const char *field, const char *name)
{
	char text[UTF8_ESCAPED_SIZE(TRACE_PATH_SIZE)];

	utf8_escape(slice_str(name), utf8_valid, text);
	json_object_set_new(o, field, json_string(text));
}

static json_t *wait_json(const struct trace_wait *w)
{
	struct msg m = {""};
	json_t *o;

	slow_add_place(&m, &w->place);
	o = json_pack("{s:s, s:f, s:s}", "where", wheres[w->place.where].name, "seconds",
		      metric_seconds(w->ns), "text", m.text);
	if (w->place.node)
		put_number(o, "node", w->place.node);
	if (w->place.group)
		put_number(o, "group", w->place.group - 1);
	if (w->place.holder)
		put_number(o, "holder", w->place.holder);
	if (w->place.pid)
		put_number(o, "pid", w->place.pid);
	return o;
}

json_t *slow_record_json(const struct trace_record *r, uint64_t now_ns)
{
	json_t *waits = json_array(), *o;

	for (uint32_t i = 0; i < r->wait_count; i++)
		json_array_append_new(waits, wait_json(&r->waits[i]));
	o = json_pack("{s:o, s:s, s:f, s:f, s:b, s:o}", "id", json_sprintf("%012" PRIx64, r->id), "call",
		      r->call, "age_seconds", metric_seconds(now_ns - r->begin_ns), "seconds",
		      metric_seconds(r->ns), "running", r->running, "waits", waits);
	if (r->path[0])
		put_name(o, "path", r->path);
	if (r->group)
		put_number(o, "group", r->group - 1);
	return o;
}

uint64_t slow_overdue_ns(const struct digest *g, uint64_t age_ns)
{
	uint64_t due_ns = (g->idle ? DIGEST_IDLE_NS : DIGEST_BUSY_NS) + SLOW_SILENT_NS;

	return !g->ended && age_ns > due_ns ? age_ns - due_ns : 0;
}

static bool is_silent(const struct digest *g, uint64_t age_ns)
{
	return slow_overdue_ns(g, age_ns) > 0;
}

static json_t *put_source(json_t *o, const struct digest *g, uint64_t age_ns)
{
	put_name(o, "mount", g->name);
	put_number(o, "instance", g->instance);
	json_object_set_new(o, "uptime_seconds", json_real(metric_seconds(g->uptime_ns)));
	json_object_set_new(o, "silent", json_boolean(is_silent(g, age_ns)));
	return o;
}

void slow_add_records(json_t *list, const struct digest *g, uint64_t age_ns, uint32_t max)
{
	for (uint32_t i = 0; i < g->record_count && i < max; i++) {
		json_t *o = slow_record_json(&g->records[i], g->now_ns + age_ns);

		json_array_append_new(list, put_source(o, g, age_ns));
	}
}

static json_t *rates_json(const struct digest_load *l, uint64_t window_ns)
{
	double per_s = window_ns ? 1 / metric_seconds(window_ns) : 0;

	return json_pack("{s:f, s:f, s:f, s:f}", "calls_per_second", (double)l->calls * per_s,
			 "mean_seconds", l->calls ? metric_seconds(l->ns / l->calls) : 0.0,
			 "read_bytes_per_second", (double)l->read_bytes * per_s,
			 "written_bytes_per_second", (double)l->written_bytes * per_s);
}

/* A silent mount has none: they would be those of the past. */
static json_t *loads_json(const struct digest *g, bool silent, bool tables)
{
	json_t *calls = json_array(), *dirs = json_array(), *o;
	struct digest_load sum = {0};

	for (uint32_t i = 0; !silent && i < g->call_count; i++)
		digest_load_add(&sum, &g->calls[i].load);
	for (uint32_t i = 0; tables && !silent && i < g->call_count; i++) {
		o = rates_json(&g->calls[i].load, g->window_ns);
		json_object_set_new(o, "call", json_string(g->calls[i].call));
		json_array_append_new(calls, o);
	}
	for (uint32_t i = 0; tables && !silent && i < g->dir_count; i++) {
		o = rates_json(&g->dirs[i].load, g->window_ns);
		put_name(o, "path", g->dirs[i].path);
		put_number(o, "inode", g->dirs[i].inode);
		json_array_append_new(dirs, o);
	}
	o = rates_json(&sum, g->window_ns);
	json_object_set_new(o, "calls", calls);
	json_object_set_new(o, "directories", dirs);
	return o;
}

static json_t *txns_json(const struct digest *g)
{
	static const char *const names[DIGEST_TXNS] = {
		[DIGEST_TXN_OPEN] = "open",	  [DIGEST_TXN_MEMORY_BYTES] = "memory_bytes",
		[DIGEST_TXN_COMMITS] = "commits", [DIGEST_TXN_CONFLICTS] = "conflicts",
		[DIGEST_TXN_ABORTS] = "aborts",	  [DIGEST_TXN_UNKNOWN] = "unknown",
		[DIGEST_TXN_STAGED_BYTES] = "staged_bytes"};
	uint64_t commits = g->txns[DIGEST_TXN_COMMITS];
	uint64_t mean_ns = commits ? g->txns[DIGEST_TXN_COMMIT_NS] / commits : 0;
	json_t *o = json_pack("{s:f}", "mean_commit_seconds", metric_seconds(mean_ns));

	for (uint32_t i = 0; i < DIGEST_TXNS; i++)
		if (names[i])
			put_number(o, names[i], g->txns[i]);
	return o;
}

static json_t *fenced_json(const struct digest *g)
{
	json_t *list = json_array();

	for (const struct digest_fenced *f = g->fenced; f < g->fenced + g->fenced_count; f++) {
		json_t *o = json_pack("{s:b}", "flock", f->flock);

		put_number(o, "pid", f->pid);
		put_name(o, "process", f->process);
		put_name(o, "path", f->path);
		put_number(o, "inode", f->inode);
		put_number(o, "start", f->start);
		if (f->end <= INT64_MAX)
			put_number(o, "end", f->end);
		json_array_append_new(list, o);
	}
	return list;
}

json_t *slow_mount_json(const struct digest *g, uint64_t age_ns, bool tables)
{
	static const char *const names[DIGEST_CACHES] = {"inodes", "inode_bytes", "lease_objects",
							 "lease_bytes", "lease_hits"};
	json_t *o = put_source(loads_json(g, is_silent(g, age_ns), tables), g, age_ns);
	json_t *caches = json_object();

	for (uint32_t i = 0; i < DIGEST_CACHES; i++)
		put_number(caches, names[i], g->caches[i]);
	json_object_set_new(o, "caches", caches);
	if (digest_has_txns(g))
		json_object_set_new(o, "transactions", txns_json(g));
	if (tables && g->fenced_count > 0)
		json_object_set_new(o, "fenced", fenced_json(g));
	json_object_set_new(o, "cache", json_string(g->cache));
	json_object_set_new(o, "read_only", json_boolean(g->read_only));
	json_object_set_new(o, "version", json_string(g->version));
	json_object_set_new(o, "age_seconds", json_real(metric_seconds(age_ns)));
	json_object_set_new(o, "ended", json_boolean(g->ended));
	put_number(o, "session", g->session);
	put_number(o, "running", g->running);
	put_number(o, "slow_total", g->slow_total);
	return o;
}
