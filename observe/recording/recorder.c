#include "observe/recording/recorder.h"

#include <sys/sysinfo.h>
#include <sys/utsname.h>

#include "base/err.h"
#include "base/list.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/version.h"
#include "observe/recording/journal.h"
#include "observe/recording/program.h"
#include "observe/recording/vitals_calls.h"
#include "observe/recording/watchdog.h"

#define BEAT_NS	       (WATCHDOG_BEAT_MS * NS_PER_MS)
#define PAUSE_NS       (200 * NS_PER_MS) /* a beat that comes so late may cost a leadership */
#define STALL_NS       NS_PER_S
#define FLUSH_STALL_NS (10 * NS_PER_S) /* a flush writes tens of megabytes */

struct recorder {
	struct recorder_config cfg;
	struct watchdog *watchdog; /* or NULL */
	struct env_timer beat;
	uint64_t beat_ns; /* when it is due */
	bool stopped;
	struct vitals vitals;
	struct vitals_calls calls;
};

static struct journal log_lines = JOURNAL_INIT;

/* ---- recording ---- */

static void keep_line(const char *line, size_t len)
{
	journal_add(&log_lines, journal_now_s(), slice_of(line, len));
}

void recorder_keep_log(void)
{
	logger_set_keeper(keep_line);
}

static const char *stalled_thread(struct kv_stalls s)
{
	if (s.log_ns >= STALL_NS)
		return "the log writer";
	if (s.apply_ns >= STALL_NS)
		return "the apply thread";
	return s.flush_ns >= FLUSH_STALL_NS ? "the flush thread" : NULL;
}

static void on_beat(struct env_timer *t)
{
	struct recorder *r = container_of(t, struct recorder, beat);
	uint64_t now = env_mono_ns(r->cfg.env), late_ns = now - r->beat_ns;

	vitals_sample(&r->vitals);
	if (late_ns >= PAUSE_NS)
		r->vitals.paused_ns += late_ns;
	if (late_ns >= STALL_NS)
		log_warn("this node stalled for %.1f s", (double)late_ns / 1e9);
	if (r->watchdog)
		watchdog_beat(r->watchdog, stalled_thread(kv_node_stalls(r->cfg.node)));
	r->beat_ns = now + BEAT_NS;
	env_timer_set(r->cfg.env, t, r->beat_ns);
}

/* ---- topics ---- */

/* 0: it is no window. */
static uint32_t parse_window(struct slice text)
{
	uint32_t seconds = text.len ? 0 : VITALS_WINDOW_S;

	for (size_t i = 0; i < text.len; i++) {
		uint32_t digit = (uint32_t)text.p[i] - '0';

		seconds = seconds * 10 + digit;
		if (digit > 9 || seconds > VITALS_WINDOW_S_MAX)
			return 0;
	}
	return seconds;
}

static int answer_vitals(void *ctx, struct slice argument, struct buf *out)
{
	uint32_t window_s = parse_window(argument);
	struct recorder *r = ctx;
	json_t *o;

	if (r->stopped || window_s == 0)
		return r->stopped ? ERR_CLOSED : ERR_INVAL;
	o = vitals_json(&r->vitals, window_s);
	vitals_calls_read(&r->calls, r->cfg.board, r->vitals.second);
	vitals_calls_put(&r->calls, window_s, o);
	return topic_put_json(out, o);
}

static json_t *machine_json(void)
{
	struct sysinfo info;
	struct utsname u;

	if (uname(&u) != 0 || sysinfo(&info) != 0)
		return NULL;
	return json_pack("{s:s, s:s, s:I, s:f}", "kernel", u.release, "architecture", u.machine,
			 "memory_bytes", (json_int_t)info.totalram * info.mem_unit, "load_average",
			 (double)info.loads[0] / (1 << SI_LOAD_SHIFT));
}

/* Leaves out a @text that is NULL or not UTF-8. */
static void put_text(json_t *o, const char *field, const char *text)
{
	json_object_set_new(o, field, json_string(text));
}

static int answer_settings(void *ctx, struct slice argument, struct buf *out)
{
	const struct recorder_config *r = &((struct recorder *)ctx)->cfg;
	const struct kv_node_config *c = r->settings;
	char id[PROGRAM_ID_SIZE];
	json_t *o;

	(void)argument;
	program_build_id(id);
	o = json_pack("{s:s, s:s, s:o?, s:I, s:b, s:I, s:I, s:I}", "version", PAXFS_VERSION, "build_id",
		      id, "machine", machine_json(), "memory_bytes", (json_int_t)c->memory_bytes,
		      "leases", c->leases, "max_grants", (json_int_t)c->grants_max, "dead_after_seconds",
		      (json_int_t)(c->dead_after_ns / NS_PER_S), "move_rate", (json_int_t)c->move_rate);
	vitals_put(o, "scrub_interval_seconds", c->scrub_interval_ns / NS_PER_S);
	vitals_put(o, "scrub_rate", c->scrub_rate);
	vitals_put(o, "slow_ms", c->tracer->slow_ns / NS_PER_MS);
	put_text(o, "listen", c->listen);
	put_text(o, "advertise", c->advertise);
	put_text(o, "machine", c->machine);
	put_text(o, "join", c->join);
	put_text(o, "data", c->dir);
	put_text(o, "label", c->label);
	put_text(o, "metrics", r->metrics);
	put_text(o, "mount", r->mountpoint);
	put_text(o, "mount_options", r->mount_options);
	return topic_put_json(out, o);
}

/* Not among the vitals or settings, which bundles copy. */
static int answer_host(void *ctx, struct slice argument, struct buf *out)
{
	struct utsname u;

	(void)ctx;
	(void)argument;
	if (uname(&u) != 0)
		return ERR_IO;
	buf_add_slice(out, slice_str(u.nodename));
	return 0;
}

static int answer_log(void *ctx, struct slice argument, struct buf *out)
{
	(void)ctx;
	(void)argument;
	journal_read(&log_lines, journal_now_s(), out);
	return 0;
}

static int answer_stacks(void *ctx, struct slice argument, struct buf *out)
{
	struct recorder *r = ctx;

	(void)argument;
	return r->watchdog ? watchdog_read(r->watchdog, out) : ERR_CLOSED;
}

/* ---- life ---- */

struct recorder *recorder_new(const struct recorder_config *cfg)
{
	struct recorder *r = mem_must_alloc(sizeof(*r));

	r->cfg = *cfg;
	r->vitals.env = cfg->env;
	r->vitals.node = cfg->node;
	r->watchdog = watchdog_new(cfg->settings->dir);
	if (!r->watchdog)
		log_warn("cannot start a thread: bundles will have no stacks of this node");
	topics_add(cfg->topics, (struct topic){"vitals", answer_vitals, r});
	topics_add(cfg->topics, (struct topic){"settings", answer_settings, r});
	topics_add(cfg->topics, (struct topic){"host", answer_host, r});
	topics_add(cfg->topics, (struct topic){"log", answer_log, r});
	topics_add(cfg->topics, (struct topic){"stacks", answer_stacks, r});
	r->beat.fire = on_beat;
	r->beat_ns = env_mono_ns(cfg->env);
	on_beat(&r->beat);
	return r;
}

void recorder_stop(struct recorder *r)
{
	r->stopped = true;
	env_timer_cancel(r->cfg.env, &r->beat);
	watchdog_free(r->watchdog);
	r->watchdog = NULL;
}

void recorder_free(struct recorder *r)
{
	if (r)
		recorder_stop(r);
	mem_free(r);
}
