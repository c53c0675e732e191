/* Reading snapshots. A whole read must give a state of the store (sim_moments.h). The models of the
 * other loads then judge reads as calls at that very moment. All later reads must give the same. */
#include <inttypes.h>

#include "base/check.h"
#include "kv/session.h"
#include "tests/sim/workloads/sim_fs_internal.h"
#include "tests/sim/workloads/sim_large.h"
#include "tests/sim/workloads/sim_snaps_internal.h"

#define GETS 6u

/* ---- all records ---- */

void snaps__content_release(struct snaps_content *c)
{
	for (size_t i = 0; i < c->count; i++)
		mem_free((void *)c->items[i].key.p);
	mem_free(c->items);
	*c = (struct snaps_content){0};
}

static void add_item(struct snaps_content *c, const struct txn_item *item)
{
	uint64_t hash = sim_record_hash(item->key, item->version, item->value);

	if (c->count > 0 && slice_cmp(c->items[c->count - 1].key, item->key) >= 0)
		sim_violation("snapshots: a scan returns keys out of order");
	c->items = mem_must_realloc(c->items, (c->count / 256 + 1) * 256 * sizeof(*c->items));
	c->items[c->count++] = (struct snaps_item){
		slice_of(mem_must_dup(item->key.p, item->key.len), item->key.len), hash,
		item->version, item->value.len};
	c->state += hash;
}

/* No scan crosses the end of a group's range. */
static struct slice scan_end(struct kv_client *kv, struct slice from, struct slice to, uint8_t out[2])
{
	struct slice end;

	kv_client_range(kv, from, &end);
	memcpy(out, end.len > 0 && slice_cmp(end, to) < 0 ? end.p : to.p, 2);
	return slice_of(out, 2);
}

/* Moves @from on. */
static int scan_page(struct txn_executor *x, struct buf *from, struct slice to, uint32_t limit,
		     struct snaps_content *c)
{
	struct txn_result r;
	struct txn_mini m;
	int err;

	txn_mini_init(&m);
	txn_result_init(&r);
	txn_scan(&m, buf_slice(from), to, limit);
	err = txn_exec(x, &m, &r);
	if (!err)
		CHECK(buf_set(from, to) == 0);
	for (uint32_t i = 0; !err && i < r.reads[0].item_count; i++) {
		const struct txn_item *item = &r.reads[0].items[i];

		if (item->version != 0)
			add_item(c, item);
		if (r.reads[0].more && i + 1 == r.reads[0].item_count) {
			CHECK(buf_set(from, item->key) == 0);
			buf_add_u8(from, 0);
		}
	}
	txn_result_release(&r);
	txn_mini_release(&m);
	return err == ERR_ELSEWHERE ? 0 : err; /* the map has just changed */
}

/* The last shard is meta's. */
static struct slice shard_end(uint32_t shard)
{
	const struct kv_layout_shard *next = &sim_cluster.layout.shards[shard + 1];

	return slice_of(next->from, next->from_len);
}

int snaps__scan(struct kv_client *kv, struct txn_executor *x, struct snaps_content *out)
{
	uint32_t limit = (uint32_t)sim_between(30, 1000);
	struct buf from = BUF_INIT;
	uint8_t end[2];
	int err = 0;

	*out = (struct snaps_content){0};
	for (uint32_t i = 0; !err && i < sim_cluster.layout.shard_count; i++) {
		const struct kv_layout_shard *s = &sim_cluster.layout.shards[i];

		if (s->group == 0)
			continue;
		CHECK(buf_set(&from, slice_of(s->from, s->from_len ? s->from_len : 1)) == 0);
		while (!err && slice_cmp(buf_slice(&from), shard_end(i)) < 0)
			err = scan_page(x, &from, scan_end(kv, buf_slice(&from), shard_end(i), end),
					limit, out);
	}
	buf_release(&from);
	if (err)
		snaps__content_release(out);
	return err;
}

/* ---- is it there? ---- */

static bool session_lives(struct snaps_admin *a, uint64_t id)
{
	struct buf key = BUF_INIT;
	struct txn_result r;
	struct txn_mini m;
	bool lives;

	txn_mini_init(&m);
	txn_result_init(&r);
	kv_session_key(&key, id);
	txn_get(&m, buf_slice(&key));
	lives = txn_exec(kv_client_executor(a->kv), &m, &r) == 0 && r.reads[0].value.status == 0;
	txn_result_release(&r);
	txn_mini_release(&m);
	buf_release(&key);
	return lives;
}

/* After a rescue, the audit asks for the reason. */
static void judge_stale(struct snaps_admin *a, const struct snaps_known *k)
{
	const struct kv_snap *s;
	struct kv_snaps l;

	sim_fault_note(SIM_FAULT_SNAP_STALE);
	if (k->kept && (k->snap.kind != KV_SNAP_TEMPORARY || session_lives(a, k->snap.owner)) &&
	    !sim_rescue_forked)
		sim_violation("snapshot %s is gone, and nobody has dropped it", k->snap.name);
	if (snaps__list(a, &l) != 0)
		return;
	s = snaps__listed(&l, k->snap.id);
	if (s && s->state == KV_SNAP_READY && !sim_rescue_forked)
		sim_violation("snapshot %s is ready, and a group lacks it", s->name);
	kv_snaps_release(&l);
}

/* @was_dropped: before the read began. */
static int judge_outcome(struct snaps_admin *a, const struct snaps_known *k, bool was_dropped, int err)
{
	if (!err && was_dropped && !sim_rescue_forked)
		sim_violation("snapshot %s can be read after its drop", k->snap.name);
	if (!err)
		sim_fault_note(SIM_FAULT_SNAP_READ);
	else if (err == ERR_STALE)
		judge_stale(a, k);
	else
		snaps__must_be_outage(err, "read");
	return err;
}

/* ---- whole reads ---- */

struct noting { /* the file system gives errors of the store other meanings */
	struct kv_pinned pinned;
	int (*exec)(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r);
	int err;
};

/* GCC would guess that other executors call it too, and warn that they are too small. */
[[gnu::noinline]]
static int noting_exec(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r)
{
	struct noting *n = container_of(x, struct noting, pinned.executor);
	int err = n->err ? n->err : n->exec(x, m, r);

	if (err != ERR_CONDITION && err != ERR_ELSEWHERE) /* the map has just changed */
		n->err = err;
	return err;
}

static int ask_models(struct snaps_admin *a, const struct snaps_known *k, uint64_t at_ns)
{
	struct noting n = {0};
	struct fs_backend b;
	int err = 0;

	kv_pinned_init(&n.pinned, a->kv, k->snap.id);
	n.exec = n.pinned.executor.exec;
	n.pinned.executor.exec = noting_exec;
	fs_backend_pinned(&b, &n.pinned, loop_env(a->env.loop), loop_fibers(a->env.loop));
	if (snaps.load.clients)
		err = sim_load_read_past(&snaps.load, &n.pinned.executor, at_ns);
	if (!err && snaps.load.clients && snaps.load.large)
		err = sim_large_read_past(&n.pinned.executor);
	if (!err && sim_fs_mounts())
		err = fsim__read_past(&b, at_ns);
	if (err && !n.err)
		sim_violation("snapshot %s: the file system says: %s", k->snap.name, err_text(err));
	if (!n.err)
		sim_fault_note(SIM_FAULT_SNAP_MODELLED);
	return n.err;
}

static int judge_content(struct snaps_admin *a, struct snaps_known *k)
{
	char what[KV_SNAP_NAME_MAX + 16];
	uint64_t at_ns;

	if (!sim_moments_cover(k->snap.id))
		return 0;
	snprintf(what, sizeof(what), "snapshot %s", k->snap.name);
	at_ns = sim_moment_of(k->content.state, k->from_ns, k->to_ns, what);
	if (k->is_modelled || !snaps.models_are_open || !sim_chance(300000))
		return 0;
	k->is_modelled = true;
	return ask_models(a, k, at_ns);
}

int snaps__read_all(struct snaps_admin *a, struct snaps_known *k)
{
	bool was_dropped = k->dropped;
	struct snaps_content c;
	struct kv_pinned p;
	int err;

	kv_pinned_init(&p, a->kv, k->snap.id);
	err = snaps__scan(a->kv, &p.executor, &c);
	if (err)
		return judge_outcome(a, k, was_dropped, err);
	if (k->is_read && c.state != k->content.state)
		sim_violation("snapshot %s has changed: %zu records, first %zu", k->snap.name, c.count,
			      k->content.count);
	if (k->is_read)
		snaps__content_release(&c);
	else
		k->content = c;
	k->is_read = true;
	return judge_outcome(a, k, was_dropped, judge_content(a, k));
}

/* ---- single keys and short scans ---- */

static const struct snaps_item *first_from(const struct snaps_content *c, struct slice key)
{
	const struct snaps_item *i = c->items;

	while (i < c->items + c->count && slice_cmp(i->key, key) < 0)
		i++;
	return i;
}

static bool agrees(const struct snaps_content *c, const struct txn_read *q,
		   const struct txn_read_result *r)
{
	const struct snaps_item *i = first_from(c, q->key), *end = c->items + c->count;

	if (q->kind == TXN_GET && (i == end || !slice_eq(i->key, q->key)))
		return r->value.status == ERR_NOT_FOUND;
	if (q->kind == TXN_GET)
		return r->value.status == 0 &&
		       i->hash == sim_record_hash(q->key, r->value.version, r->value.value);
	for (const struct txn_item *x = r->items; x < r->items + r->item_count; x++, i++)
		if (i == end || i->hash != sim_record_hash(x->key, x->version, x->value))
			return false;
	return r->more || i == end || slice_cmp(i->key, q->to) >= 0;
}

int snaps__read_some(struct snaps_admin *a, struct snaps_known *k)
{
	struct slice key = sim_moments_any_key(), to;
	bool was_dropped = k->dropped;
	struct txn_result r;
	struct kv_pinned p;
	struct txn_mini m;
	uint8_t end[2];
	int err;

	if (key.len == 0)
		return 0;
	kv_pinned_init(&p, a->kv, k->snap.id);
	txn_mini_init(&m);
	txn_result_init(&r);
	to = scan_end(a->kv, key, shard_end(kv_layout_shard_of(&sim_cluster.layout, key)), end);
	txn_scan(&m, key, to, (uint32_t)sim_between(1, 8));
	for (unsigned i = 0; i < GETS; i++)
		txn_get(&m, sim_moments_any_key());
	err = txn_exec(&p.executor, &m, &r);
	for (uint32_t i = 0; !err && i < m.read_count; i++)
		if (!agrees(&k->content, &m.reads[i], &r.reads[i]))
			sim_violation("snapshot %s: a %s differs from its first read", k->snap.name,
				      i ? "key" : "range");
	txn_result_release(&r);
	txn_mini_release(&m);
	return err == ERR_ELSEWHERE ? 0 : judge_outcome(a, k, was_dropped, err);
}
