#include "observe/recording/board.h"

#include "base/err.h"
#include "base/mem.h"
#include "base/metric.h"
#include "base/utf8.h"
#include "kv/access/tenancy.h"
#include "observe/recording/slow.h"

struct board_mount {
	uint64_t instance, conn, heard_ns;
	uint32_t pass;
	char volumes[KV_TENANCY_SIZE]; /* to which its credential is confined */
	bool has_records, has_lost;
	uint64_t lost_age_ns;
	struct buf digest; /* empty: a free place */
};

struct board {
	struct kv_digest_hook hook;
	struct kv_node *const *node;
	struct tracer tracer;
	struct board_mount mounts[BOARD_MOUNTS_MAX];
	struct digest scratch;
};

static uint64_t age_of(const struct board *b, const struct board_mount *m)
{
	return env_mono_ns(b->tracer.env) - m->heard_ns;
}

static bool has_recent_loss(const struct board *b, const struct board_mount *m)
{
	return m->has_lost && m->lost_age_ns + age_of(b, m) < BOARD_LOSS_NS;
}

static bool goes_before(const struct board *b, const struct board_mount *m,
			const struct board_mount *other)
{
	if (has_recent_loss(b, m) != has_recent_loss(b, other))
		return has_recent_loss(b, other);
	return m->heard_ns < other->heard_ns;
}

/* A connection holds one place. A report with a recent loss outranks one without. Among equals,
 * nobody displaces a mount that still reports. */
static struct board_mount *place_for(struct board *b, const struct board_mount *new)
{
	struct board_mount *oldest = b->mounts, *oldest_own = NULL;
	uint32_t own = 0;

	for (struct board_mount *m = b->mounts; m < b->mounts + BOARD_MOUNTS_MAX; m++) {
		if (m->conn == new->conn || (m->instance == new->instance && m->pass == new->pass))
			return m;
		if (goes_before(b, m, oldest))
			oldest = m;
		if (!new->pass || m->pass != new->pass)
			continue;
		own++;
		if (!oldest_own || goes_before(b, m, oldest_own))
			oldest_own = m;
	}
	if (oldest_own && own >= BOARD_PASS_MAX)
		oldest = oldest_own;
	if (has_recent_loss(b, new) != has_recent_loss(b, oldest))
		return has_recent_loss(b, new) ? oldest : NULL;
	if (oldest->digest.len && age_of(b, oldest) < DIGEST_IDLE_NS + SLOW_SILENT_NS)
		return NULL;
	return oldest;
}

static int take(struct kv_digest_hook *h, uint64_t conn, uint32_t pass, const char *volumes,
		struct slice digest)
{
	struct board *b = container_of(h, struct board, hook);
	struct board_mount new = {.conn = conn, .pass = pass}, *m;
	int err = digest_decode(digest, &b->scratch);

	if (err)
		return err;
	snprintf(new.volumes, sizeof(new.volumes), "%s", volumes);
	new.instance = b->scratch.instance;
	new.has_records = b->scratch.record_count > 0;
	new.has_lost = b->scratch.lost > 0;
	new.lost_age_ns = b->scratch.lost_age_ns;
	new.heard_ns = env_mono_ns(b->tracer.env);
	m = place_for(b, &new);
	if (!m)
		return ERR_BUSY;
	new.digest = m->digest;
	*m = new;
	return buf_set(&m->digest, digest);
}

static bool unpack(struct board *b, const struct board_mount *m)
{
	return m->digest.len && age_of(b, m) < BOARD_FORGET_NS &&
	       digest_decode(buf_slice(&m->digest), &b->scratch) == 0;
}

void board_each(struct board *b, board_fn *fn, void *ctx)
{
	b->scratch.record_count = tracer_records(&b->tracer, DIGEST_RUNNING_MAX, b->scratch.records);
	b->scratch.now_ns = env_mono_ns(b->tracer.env);
	b->scratch.ended = false;
	fn(ctx, &b->scratch, 0, false);
	for (const struct board_mount *m = b->mounts; m < b->mounts + BOARD_MOUNTS_MAX; m++)
		if (unpack(b, m))
			fn(ctx, &b->scratch, age_of(b, m), true);
}

void board_metrics(void *board, struct metrics *out)
{
	const struct board *b = board;
	uint64_t count = 0;

	for (const struct board_mount *m = b->mounts; m < b->mounts + BOARD_MOUNTS_MAX; m++)
		count += has_recent_loss(b, m);
	metrics_put(out, METRIC_mounts_with_lost_changes, NULL, NULL, count);
}

static json_t *mount_json(const struct board *b, const struct board_mount *m, bool tables)
{
	json_t *o = slow_mount_json(&b->scratch, age_of(b, m), tables);
	char volumes[UTF8_ESCAPED_SIZE(KV_TENANCY_SIZE)];

	utf8_escape(slice_str(m->volumes), utf8_valid, volumes);
	if (volumes[0])
		json_object_set_new(o, "confined_to", json_string(volumes));
	return o;
}

static int answer_mounts(void *ctx, struct slice argument, struct buf *out)
{
	struct board *b = ctx;
	bool tables = !slice_eq(argument, slice_str("brief"));
	json_t *list = json_array();

	for (const struct board_mount *m = b->mounts; m < b->mounts + BOARD_MOUNTS_MAX; m++)
		if (unpack(b, m))
			json_array_append_new(list, mount_json(b, m, tables));
	return topic_put_json(out, json_pack("{s:o}", "mounts", list));
}

/* Cuts the records to the running ones, and the newest @ended_max others. */
static void keep_newest(struct digest *g, uint32_t ended_max)
{
	uint32_t running = 0;

	while (running < g->record_count && g->records[running].running)
		running++;
	if (g->record_count - running > ended_max)
		g->record_count = running + ended_max;
}

static int answer_slow(void *ctx, struct slice argument, struct buf *out)
{
	struct board *b = ctx;
	uint32_t ended_max = TRACE_KEPT, shares = 1;
	uint32_t total = argument.len ? BOARD_BRIEF_MAX : BOARD_RECORDS_MAX;
	json_t *list;

	if (topic_number(argument, &ended_max) != 0)
		return ERR_INVAL;
	list = json_array();
	b->scratch.record_count = tracer_records(&b->tracer, DIGEST_RUNNING_MAX, b->scratch.records);
	keep_newest(&b->scratch, ended_max);
	for (uint32_t i = 0; i < b->scratch.record_count; i++) {
		json_t *o = slow_record_json(&b->scratch.records[i], env_mono_ns(b->tracer.env));

		json_object_set_new(o, "node", json_integer(kv_node_id(*b->node)));
		json_array_append_new(list, o);
	}
	for (uint32_t i = 0; i < BOARD_MOUNTS_MAX; i++)
		shares += b->mounts[i].has_records;
	for (const struct board_mount *m = b->mounts; m < b->mounts + BOARD_MOUNTS_MAX; m++) {
		if (!m->has_records || !unpack(b, m))
			continue;
		keep_newest(&b->scratch, ended_max);
		slow_add_records(list, &b->scratch, age_of(b, m), total > shares ? total / shares : 1);
	}
	return topic_put_json(out, json_pack("{s:o}", "records", list));
}

static int answer_requests(void *ctx, struct slice argument, struct buf *out)
{
	const struct board *b = ctx;
	json_t *list = json_array();
	struct kv_group_load l;

	(void)argument;
	for (uint32_t i = 0; kv_node_group_load(*b->node, i, &l); i++)
		json_array_append_new(list, json_pack("{s:b, s:I, s:I, s:f, s:i}", "leads", l.leads,
						      "reads", (json_int_t)l.reads, "writes",
						      (json_int_t)l.writes, "seconds",
						      metric_seconds(l.ns), "running", (int)l.running));
	return topic_put_json(out, json_pack("{s:f, s:o}", "clock_seconds",
					     metric_seconds(env_mono_ns(b->tracer.env)), "groups",
					     list));
}

struct board *board_new(struct env *env, uint64_t slow_ns)
{
	struct board *b = mem_must_alloc(sizeof(*b));

	b->hook.take = take;
	tracer_init(&b->tracer, env, slow_ns);
	b->tracer.log = slow_log;
	return b;
}

void board_attach(struct board *b, struct kv_node_config *cfg, struct topics *topics,
		  struct kv_node *const *node)
{
	b->node = node;
	cfg->tracer = &b->tracer;
	cfg->digests = &b->hook;
	topics_add(topics, (struct topic){"slow", answer_slow, b});
	topics_add(topics, (struct topic){"mounts", answer_mounts, b});
	topics_add(topics, (struct topic){"requests", answer_requests, b});
}

void board_set_node(struct board *b, uint32_t id)
{
	b->tracer.self = (struct trace_place){TRACE_NODE, .node = id};
}

void board_free(struct board *b)
{
	if (!b)
		return;
	tracer_release(&b->tracer);
	for (uint32_t i = 0; i < BOARD_MOUNTS_MAX; i++)
		buf_release(&b->mounts[i].digest);
	mem_free(b);
}
