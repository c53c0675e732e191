/* A mount's console. It asks no node. */
#include "base/mem.h"
#include "observe/console/console_internal.h"
#include "observe/recording/calls.h"
#include "observe/recording/slow.h"

struct console_mount {
	struct console_mount_source source;
	struct timeline_recorder recorder;
	struct console_view view;
};

static json_t *verdict(enum health_level level, const char *summary)
{
	return json_pack("{s:s, s:s}", "status", health_level_name(level), "summary", summary);
}

/* A program that waits for a file lock has asked for that. */
static bool is_held_up(const struct digest *g)
{
	for (uint32_t i = 0; i < g->record_count; i++)
		if (g->records[i].running && strcmp(g->records[i].call, "setlkw") != 0)
			return true;
	return false;
}

static json_t *judge(const struct digest *g, bool is_cut_off)
{
	if (!g)
		return verdict(HEALTH_UNKNOWN, "this mount is still connecting");
	if (is_cut_off)
		return verdict(HEALTH_CRITICAL, "this mount gets no answers: see `paxfs health`");
	if (is_held_up(g))
		return verdict(HEALTH_WARNING, "slow calls of this mount wait for the store");
	return verdict(HEALTH_OK, "this mount reaches a node, and the store holds up none of its calls");
}

static void look(struct console_mount *c, uint64_t now_ns)
{
	struct console_view *v = &c->view;
	bool is_cut_off = false;
	const struct digest *g = c->source.look(c->source.ctx, &is_cut_off);
	json_t *records = json_array();

	console__view_release(v);
	v->taken_ns = now_ns;
	v->common = json_pack("{s:s, s:i, s:o}", "of", "mount", "interval_ms",
			      (int)(CONSOLE_INTERVAL_NS / NS_PER_MS), "health", judge(g, is_cut_off));
	if (g) {
		slow_add_records(records, g, 0, DIGEST_RUNNING_MAX);
		v->mounts = json_pack("[o]", slow_mount_json(g, 0, false));
		v->slow = calls_join_records(records, v->mounts);
	}
	json_decref(records);
}

static void serve_state(void *ctx, struct http_call *call)
{
	struct console_mount *c = ctx;
	uint64_t now = env_mono_ns(c->recorder.env);

	if (!c->view.common || now - c->view.taken_ns >= CONSOLE_INTERVAL_NS)
		look(c, now);
	console__answer_view(call, &c->view, now);
}

static void serve_history(void *ctx, struct http_call *call)
{
	const struct timeline_recorder *r = &((struct console_mount *)ctx)->recorder;

	console__answer_json(call, timeline_json(&r->history, TIMELINE_STEPS, env_mono_ns(r->env)));
}

struct console_mount *console_mount_open(struct env *env, struct http *h,
					 struct console_mount_source source)
{
	static const char *const series[] = {"call", NULL};
	struct console_mount *c = mem_must_alloc(sizeof(*c));

	c->source = source;
	c->recorder.env = env;
	c->recorder.read = source.times;
	c->recorder.ctx = source.ctx;
	c->recorder.history.names = series;
	timeline_start(&c->recorder);
	console__route(h, serve_state, serve_history, c);
	return c;
}

void console_mount_close(struct console_mount *c)
{
	if (!c)
		return;
	timeline_stop(&c->recorder);
	console__view_release(&c->view);
	mem_free(c);
}
