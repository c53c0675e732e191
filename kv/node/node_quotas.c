/* Meta's leader sums the counters of volumes, and tells all nodes. They refuse what adds to a full
 * one. */
#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/node/node_internal.h"
#include "kv/site.h"
#include "txn/machine/tsm_usage.h"

#define SUM_NS	      NS_PER_S /* then a group counts as silent */
#define AGAIN_NS      (50 * NS_PER_MS)
#define IDLE_NS	      (10 * NS_PER_S)
#define STAGING_BYTES	(64ull << 20) /* beside a second copy of a full volume */
#define GRACE_QUOTA_MIN (32ull << 20) /* a smaller volume gives mounts no grace */

/* ---- every node ---- */

static void raise_use(struct kv_volume *v, const struct kv_volume *last)
{
	v->used.bytes = u64_max(v->used.bytes, last->used.bytes);
	v->used.inodes = u64_max(v->used.inodes, last->used.inodes);
}

/* A transaction that does not raise the use stages at most what the volume has held. */
static uint8_t fullness_of_bytes(const struct kv_volume *v, uint64_t *staging_limit)
{
	if (!v->quota.bytes || v->used.bytes < v->quota.bytes) {
		*staging_limit = 0;
		return 0;
	}
	if (*staging_limit < 2 * v->quota.bytes)
		*staging_limit = 2 * v->used.bytes + STAGING_BYTES;
	if (v->used.bytes >= *staging_limit)
		return TSM_FULL_BYTES | TSM_FULL_STAGING | TSM_FULL_GRACE;
	return TSM_FULL_BYTES | (v->quota.bytes < GRACE_QUOTA_MIN ? TSM_FULL_GRACE : 0);
}

/* A sum that lacks a group can only raise the last one. A volume without inodes is gone, or a
 * transaction is about to restore it. */
void kv__quotas_take(struct kv_node *n, struct slice body)
{
	struct node_quotas *q = &n->quotas;
	struct kv_volume v;
	struct dec d;

	if (!q->last)
		q->last = mem_must_alloc(sizeof(*q->last));
	dec_init(&d, body);
	if (dec_bool(&d))
		memset(q->last, 0, sizeof(*q->last));
	memset(q->full, 0, sizeof(q->full));
	q->any_full = false;
	while (dec_rest(&d).len > 0) {
		uint32_t i;

		kv_volume_decode(&d, &v);
		if (d.err || !volume_of(v.root))
			return;
		i = volume_of(v.root) - VOLUME_FIRST;
		raise_use(&v, &q->last->of[i]);
		if (v.used.inodes == 0)
			continue;
		q->last->of[i] = v;
		q->full[i] = fullness_of_bytes(&v, &q->staging_limit[i]);
		if (v.quota.inodes && v.used.inodes >= v.quota.inodes)
			q->full[i] |= TSM_FULL_INODES;
		q->any_full |= q->full[i] != 0;
	}
}

const struct kv_volumes *kv_node_last_volumes(const struct kv_node *n)
{
	return n->quotas.last;
}

/* No epoch's level counts, because a new group begins at level 3 and may get a full volume. */
int kv__quotas_judge(void *ctx, struct slice command, uint32_t *verdict)
{
	const struct kv_node *n = ctx;

	if (!n->quotas.any_full)
		return 0;
	return tsm_command_judge(command, n->quotas.full, verdict);
}

/* ---- the controller ---- */

static bool leads_meta(const struct kv_node *n)
{
	return !n->stopping && n->group_count > 0 && kv_replica_serving(n->list[0]->replica);
}

/* @err: of the sum. A void one still brings new quotas. */
static void announce(struct kv_node *n, struct kv_volumes *all, int err)
{
	struct buf b = BUF_INIT;
	struct slice body;

	enc_bool(&b, err == 0);
	for (uint32_t i = 0; i < VOLUME_IDS; i++) {
		struct kv_volume *v = &all->of[i];

		v->used = kv_volume_less(v->used, n->quotas.deleted->of[i]);
		if (err == ERR_WRONG_SHARD)
			v->used = (struct volume_size){0};
		if (err && n->quotas.last) /* for nodes that have restarted */
			raise_use(v, &n->quotas.last->of[i]);
		if (v->root && (err || v->used.inodes))
			kv_volume_encode(&b, v);
	}
	buf_must(&b);
	body = buf_slice(&b);
	kv__quotas_take(n, body);
	for (uint32_t i = 0; i < n->peers.count; i++)
		(void)kv__peer_send(n, n->peers.list[i]->id, KV_NODE_VOLUMES, &body, 1);
	buf_release(&b);
}

/* Half a step may exceed a quota, which would stop the mirror. */
static int lift_quotas_of_standby(struct kv_client *c, struct kv_volumes *all)
{
	struct kv_site site;
	struct msg m;
	int err = kv_site_get(c, &site, &m);

	for (uint32_t i = 0; !err && site.state != KV_SITE_SOURCE && i < VOLUME_IDS; i++)
		all->of[i].quota = (struct volume_size){0};
	return err;
}

static int sum_and_announce(struct kv_node *n, struct kv_client *c, uint64_t *version)
{
	struct kv_volumes *all = mem_must_alloc(sizeof(*all));
	int err = kv_volumes_read(c, all);

	*version = all->version;
	if (!err && all->version)
		err = lift_quotas_of_standby(c, all);
	if (!err && (all->version || n->quotas.last)) { /* a rescue may have lost the catalog */
		err = kv_volumes_sum_once(c, env_mono_ns(n->env) + SUM_NS, all);
		if (leads_meta(n))
			announce(n, all, err);
	}
	mem_free(all);
	return err;
}

static void weigher_main(void *arg)
{
	struct kv_node *n = arg;

	n->cfg.weigh_deleted(n->quotas.deleted);
}

static void control_main(struct kv_node *n, struct kv_client *c)
{
	uint32_t era = n->gate.era; /* its connections must not outlast a close */
	struct kv_deleted *d = n->quotas.deleted = mem_must_alloc(sizeof(*d));
	struct fiber_group weigher = {0};

	d->client = c;
	d->full = n->quotas.full;
	d->env = n->env;
	d->fibers = loop_fibers(n->loop);
	while (leads_meta(n) && era == n->gate.era) {
		uint64_t version;
		int err = sum_and_announce(n, c, &version);

		if (version && n->cfg.weigh_deleted && weigher.count == 0)
			(void)fiber_group_start(&weigher, d->fibers, weigher_main, n);
		if (!err)
			err = kv_volumes_watch(c, version, version ? KV_VOLUMES_NS : IDLE_NS);
		if (err && err != ERR_TIMEOUT)
			(void)fiber_sleep(AGAIN_NS);
	}
	d->stop = true;
	fiber_group_interrupt(&weigher);
	fiber_group_join(&weigher);
	n->quotas.deleted = NULL;
	mem_free(d);
	kv__tend_soon(n);
}

void kv__quotas_tend(struct kv_node *n)
{
	if (n->cfg.quotas && leads_meta(n))
		kv__chore_start(n, &n->quotas.chore, control_main);
}

/* ---- what the controller shows ---- */

const struct kv_volumes *kv_node_volumes(struct kv_node *n)
{
	return leads_meta(n) ? n->quotas.last : NULL;
}

void kv__quotas_answer(struct kv_node *n, const struct kv_caller *c, struct slice body)
{
	const struct kv_volumes *all = n->quotas.last;
	struct kv_group_request q;
	struct kv_volume v = {0};
	struct buf b = BUF_INIT;
	int err = !n->has_layout ? ERR_NOT_READY : leads_meta(n) ? 0 : ERR_NOT_LEADER;

	if (kv_group_request_decode(body, &q) != 0 || q.body.len != 2 ||
	    be16_get(q.body.p) - VOLUME_FIRST >= VOLUME_IDS)
		err = ERR_PROTO;
	if (!err && all)
		v = all->of[be16_get(q.body.p) - VOLUME_FIRST];
	if (!err && n->quotas.deleted)
		v.deleted = n->quotas.deleted->of[be16_get(q.body.p) - VOLUME_FIRST];
	kv_volume_encode(&b, &v);
	enc_u64(&b, v.deleted.bytes);
	enc_u64(&b, v.deleted.inodes);
	kv__answer(n, c, err, err == ERR_NOT_LEADER ? kv__leader_of(n, 0) : 0, buf_slice(&b));
	buf_release(&b);
}

void kv__quotas_metrics(struct kv_node *n, struct metrics *m)
{
	const struct kv_volumes *all = kv_node_volumes(n);

	metrics_put(m, METRIC_quota_refusals, NULL, NULL, n->quotas.refusals);
	for (uint32_t i = 0; all && i < VOLUME_IDS; i++) {
		const struct kv_volume *v = &all->of[i];
		char id[12];

		if (!v->root)
			continue;
		snprintf(id, sizeof(id), "%u", VOLUME_FIRST + i);
		metrics_put(m, METRIC_volume_used_bytes, id, NULL, v->used.bytes);
		metrics_put(m, METRIC_volume_used_inodes, id, NULL, v->used.inodes);
		if (v->quota.bytes)
			metrics_put(m, METRIC_volume_quota_bytes, id, NULL, v->quota.bytes);
		if (v->quota.inodes)
			metrics_put(m, METRIC_volume_quota_inodes, id, NULL, v->quota.inodes);
	}
}
