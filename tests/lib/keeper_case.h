/* A client and the keeper of snapshots, on virtual time, before three real state machines. */
#ifndef PAXFS_TESTS_LIB_KEEPER_CASE_H
#define PAXFS_TESTS_LIB_KEEPER_CASE_H

#include "kv/catalog/snap_internal.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_client_fixture.h"
#include "tests/lib/txn_store_mem.h"

#define GROUPS	3u
#define HOUR_NS (3600 * NS_PER_S)

struct group {
	struct txn_mem *mem;
	struct tsm *tsm;
	uint64_t slot;
	bool down;
	bool nudges; /* it answers every second read with ERR_WRONG_SHARD */
	uint32_t reads;
};

static struct kcf k;
static struct kv_transport transport;
static struct group groups[GROUPS];
static struct kv_snap_keeper keeper;
static bool keeps, stopping, loses_answers;
static uint64_t map_due_ns; /* no layout arrives earlier */
static struct msg m;
static void (*sees)(uint32_t group, struct slice command); /* before each one; or NULL */

/* ---- the groups ---- */

static inline void execute(struct group *g, struct slice command)
{
	txn_mem_begin(g->mem);
	tsm_begin_entry(g->tsm, ++g->slot, env_wall_ns(&k.env));
	CHECK_OK(tsm_apply(g->tsm, command));
	CHECK_OK(tsm_end_entry(g->tsm));
	txn_mem_commit(g->mem);
}

/* A watch ends soon, as if its key had changed. */
static inline int answer(uint8_t type, const struct kv_group_request *q, struct buf *body)
{
	struct group *g = &groups[q->group];
	struct tsm_output o;

	if (g->down)
		return ERR_UNREACHABLE;
	if (type == KV_EXEC && sees)
		sees(q->group, q->body);
	if (type == KV_EXEC)
		execute(g, q->body);
	else if (type == KV_READ && g->nudges && g->reads++ % 2 == 0)
		tsm_reply_encode_error(body, ERR_WRONG_SHARD);
	else if (type == KV_READ)
		tsm_read(g->tsm, 1, q->body, k.now_ns);
	else if (type == KV_WATCH && fiber_sleep(20 * NS_PER_MS) == 0)
		kv_watch_reply_encode(body, 0);
	while (tsm_output_next(g->tsm, &o))
		CHECK_OK(buf_set(body, o.bytes));
	return type == KV_EXEC && loses_answers && g->slot % 2 ? ERR_CLOSED : 0;
}

static inline int call(struct kv_transport *t, const char *address, uint8_t type,
		       const struct slice *parts, unsigned count, uint64_t deadline_ns,
		       struct buf *reply)
{
	struct buf request = BUF_INIT, body = BUF_INIT;
	struct kv_group_request q;
	int err;

	if (type == KV_MAP && k.now_ns < map_due_ns)
		(void)fiber_sleep(map_due_ns - k.now_ns);
	if (type == KV_MAP || type == KV_OPEN)
		return k.transport.call(&k.transport, address, type, parts, count, deadline_ns, reply);
	(void)t;
	for (unsigned i = 0; i < count; i++)
		buf_add_slice(&request, parts[i]);
	err = kv_group_request_decode(buf_slice(&request), &q);
	if (!err)
		err = answer(type, &q, &body);
	buf_reset(reply);
	kv_envelope_encode(reply, 0, 0, k.layout.version, buf_slice(&body));
	buf_release(&request);
	buf_release(&body);
	return err;
}

static inline void group_open(uint32_t id)
{
	struct tsm_config cfg;

	groups[id] = (struct group){.mem = txn_mem_new()};
	tsm_config_default(&cfg);
	cfg.group = id;
	cfg.store = txn_mem_store(groups[id].mem);
	CHECK_OK(tsm_open(&cfg, &groups[id].tsm));
	tsm_set_leading(groups[id].tsm, true, k.now_ns);
}

static inline void group_close(uint32_t id)
{
	tsm_close(groups[id].tsm);
	txn_mem_free(groups[id].mem);
}

static inline uint64_t pins_of(uint32_t id)
{
	struct tsm_stats s;

	tsm_stats_get(groups[id].tsm, &s);
	return s.pins;
}

static inline void rescue_losing(uint32_t id)
{
	group_close(id);
	group_open(id);
	k.layout.version = KV_FIRST_VERSION(KV_CLUSTER_NUMBER(k.layout.version) + 1);
}

/* ---- stories ---- */

static inline void keeper_main(void *arg)
{
	while (!stopping)
		kv_snaps_keep(k.client, arg);
	keeps = false;
}

static void (*story)(void);

static inline void with_keeper(struct kcf *f)
{
	f->cfg.transport = &transport;
	kcf_client(f, false);
	keeps = true;
	CHECK_OK(fiber_start(f->fibers, keeper_main, &keeper));
	story();
	for (stopping = true; keeps;)
		(void)fiber_sleep(NS_PER_S);
}

static inline void tell(void (*fn)(void))
{
	kcf_open(&k);
	transport.call = call;
	keeper = (struct kv_snap_keeper){0};
	map_due_ns = 0;
	sees = NULL;
	stopping = loses_answers = false;
	for (uint32_t id = 0; id < GROUPS; id++)
		group_open(id);
	story = fn;
	kcf_run(&k, with_keeper);
	for (uint32_t id = 0; id < GROUPS; id++)
		group_close(id);
	kcf_close(&k);
}

static inline int create(const char *name)
{
	struct kv_snap s;

	return kv_snap_create(k.client, &(struct kv_snap_request){.name = name}, &s, &m);
}

/* Once the keeper has had its time. @want: names and the first letters of their states. */
static inline void check_catalog(const char *want)
{
	struct msg got = {""};
	struct kv_snaps l;

	(void)fiber_sleep(NS_PER_S);
	CHECK_OK(kv_snaps_list(k.client, &l, &m));
	for (uint32_t i = 0; i < l.count; i++)
		msg_add(&got, "%s%s=%c", i ? " " : "", l.items[i].name, "prbfd"[l.items[i].state]);
	CHECK_STR_EQ(got.text, want);
	kv_snaps_release(&l);
}

#endif
