/* The groups, made at start, at init, or at their birth. The engine says which have a state here. */
#include <stdio.h>

#include "base/check.h"
#include "base/cover.h"
#include "base/err.h"
#include "base/failpoint.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/node/node_internal.h"

#define CACHE_BYTES_ALL (16u * 1024u * 1024u) /* entries kept in memory, over all groups */
#define CACHE_BYTES_MIN (1u * 1024u * 1024u)
#define LEARNER_EIGHTHS 3u /* for groups that move; the others then keep one eighth */

/* A record of the log lies in one segment, beside its header and seal. */
#define RECORD_BYTES(segment) ((uint64_t)(segment) / 8 * 7)
static_assert(RECORD_BYTES(WAL_SEGMENT_SIZE_DEFAULT) >= (uint64_t)ENTRY_SIZE_MAX,
	      "a segment holds any entry");

static void on_group_timer(struct env_timer *t)
{
	struct node_group *g = container_of(t, struct node_group, timer);
	struct kv_time now = kv__now(g->node);

	kv_replica_tick(g->replica, &now);
	kv__touch(g);
}

static bool is_member(const struct kv_layout_group *g, uint32_t node)
{
	for (uint32_t i = 0; i < g->member_count; i++)
		if (g->members[i] == node)
			return true;
	return false;
}

static bool has_learners(const struct kv_node *n, uint32_t group)
{
	return n->groups[group] && n->roster.groups[group].move != KV_MOVE_STEADY;
}

/* A group's part shrinks only with the budget: its learner and its writers have counted on it. */
static void share_among_movers(struct kv_node *n, uint32_t moving)
{
	uint64_t left = n->space.budget / 8 * LEARNER_EIGHTHS, fair = left / (moving > 2 ? moving : 2);

	for (uint32_t i = 0; i < n->group_count; i++) {
		if (!has_learners(n, i))
			n->list[i]->move_bytes = 0;
		n->list[i]->move_bytes = u64_min(left, n->list[i]->move_bytes);
		left -= n->list[i]->move_bytes;
	}
	for (uint32_t i = 0; i < n->group_count; i++) {
		uint64_t *bytes = &n->list[i]->move_bytes;

		if (has_learners(n, i) && *bytes < fair) {
			left += *bytes;
			*bytes = left < fair ? left : fair;
			left -= *bytes;
		}
	}
}

void kv__groups_share(struct kv_node *n)
{
	uint32_t held = 0, moving = 0;

	for (uint32_t i = 0; i < n->group_count; i++) {
		held += n->groups[i] != NULL;
		moving += has_learners(n, i);
	}
	share_among_movers(n, moving);
	n->grants.max = n->cfg.grants_max;
	n->transfer.log_pool =
		n->cfg.retain_bytes ? 0 : n->space.budget / (moving ? 8 : KV_RETAINED_SHARE);
	for (uint32_t i = 0; held > 0 && i < n->group_count; i++) {
		struct kv_replica_shares s = {.retain_bytes = n->cfg.retain_bytes,
					      .for_learners = has_learners(n, i),
					      .grant_pool = &n->grants};

		if (!s.retain_bytes)
			s.retain_bytes = n->transfer.log_pool / held;
		else /* a log that retains more may free no segment */
			s.retain_bytes = u64_min(s.retain_bytes, n->cfg.log_bytes / 8 * 3 / held);
		COVER_IF(fixed_retention_bounded, s.retain_bytes < n->cfg.retain_bytes);
		s.retain_bytes += n->list[i]->move_bytes;
		if (n->groups[i] && n->cfg.leases)
			s.grants_max = n->cfg.grants_max / held;
		n->list[i]->retain_bytes = s.retain_bytes;
		if (!n->transfer.log_pool || !n->list[i]->transfer.retained)
			n->list[i]->transfer.retained = s.retain_bytes;
		s.retain_bytes = n->list[i]->transfer.retained;
		kv_replica_set_shares(n->list[i]->replica, &s);
	}
}

static void paxos_config_of(struct kv_node *n, const struct node_group *g,
			    struct paxos_config *out)
{
	uint64_t cache = CACHE_BYTES_ALL / n->group_count;
	struct paxos_epoch e;
	bool held = kv_apply_epoch(g->apply, &e);

	*out = (struct paxos_config){.group = g->id,
				     .self = n->cfg.id,
				     .member_count = e.member_count,
				     .epoch = e.number,
				     .epoch_slot = e.slot,
				     .level = e.level,
				     .dormant = !held,
				     .prepare_each = n->cfg.no_stable_leader,
				     .seed = env_random(n->env),
				     .cache_bytes = cache > CACHE_BYTES_MIN ? cache
									    : CACHE_BYTES_MIN};
	memcpy(out->members, e.members, sizeof(out->members));
	paxos_timing_default(&out->timing);
	if (!n->cfg.leases)
		out->timing.lease = 0;
}

/* It may write to the engine. @listed: the group in the roster. */
static int open_state(struct node_group *g, const struct kv_roster_group *listed, struct msg *m)
{
	struct kv_node *n = g->node;
	struct kv_apply_config ac = {
		.group = g->id, .engine = n->engine, .layout = &n->birth, .born = listed};

	ac.foreign = g->id < n->birth.group_count ? !is_member(&n->birth.groups[g->id], n->cfg.id)
						  : !kv_members_have(&listed->founders, n->cfg.id);
	tsm_config_default(&ac.tsm);
	ac.tsm.sweeper = &n->apply.sweeper;
	ac.tsm.lock_wait_ns_max = FAILPOINT_TUNE("PAXFS_LOCK_WAIT_NS", ac.tsm.lock_wait_ns_max);
	return kv_apply_open(&ac, &g->apply, m);
}

/* @m: of open_state. */
static int make_replica(struct node_group *g, struct msg *m)
{
	struct kv_node *n = g->node;
	struct kv_replica_config rc = {.io = &kv__node_io, .io_ctx = n, .user = g};
	int err;

	if (kv_apply_failed(g->apply))
		log_error("%s", m->text);
	kv__scrub_load(g);
	paxos_config_of(n, g, &rc.paxos);
	rc.apply = g->apply;
	rc.batch_bytes_max = (uint32_t)u64_min(RECORD_BYTES(n->cfg.segment_bytes), ENTRY_SIZE_MAX);
	rc.no_batching = n->cfg.no_batching;
	rc.no_pipelining = n->cfg.no_pipelining;
	err = kv_replica_new(&rc, &g->replica);
	if (err)
		return msg_set(m, err, "group %u: %s", g->id, err_text(err));
	n->groups[g->id] = rc.paxos.dormant ? NULL : g;
	return 0;
}

static struct node_group *group_new(struct kv_node *n, uint32_t id)
{
	struct node_group *g = mem_must_alloc(sizeof(*g));

	g->node = n;
	g->id = id;
	g->timer.fire = on_group_timer;
	return g;
}

int kv__groups_make(struct kv_node *n, struct msg *m)
{
	int err = 0;

	n->group_count = n->layout.group_count;
	n->list = mem_must_alloc(sizeof(struct node_group *) * GROUPS_MAX);
	for (uint32_t i = 0; i < n->group_count; i++)
		n->list[i] = group_new(n, i);
	kv__copies_load(n);
	for (uint32_t i = 0; !err && i < n->group_count; i++)
		if ((err = open_state(n->list[i], &n->roster.groups[i], m)) == 0)
			err = make_replica(n->list[i], m);
	if (!err)
		kv__groups_share(n);
	return err;
}

static int start_group(struct node_group *g, struct msg *m)
{
	struct kv_time t = kv__now(g->node);
	bool blank = kv_apply_applied(g->apply) == 0;
	int err = kv__repair_start(g, &t);
	struct paxos_status s;

	if (err)
		return msg_set(m, err,
			       "group %u: log entries are missing after the last one that the engine "
			       "has applied",
			       g->id);
	kv_replica_status(g->replica, t.mono_ns, &s);
	g->scrub.replayed = blank ? s.last : 0;
	kv_replica_set_boot(g->replica, g->node->boot);
	kv__touch(g);
	return 0;
}

int kv__groups_start(struct kv_node *n, struct msg *m)
{
	int err = 0;

	for (uint32_t i = 0; !err && i < n->group_count; i++)
		err = start_group(n->list[i], m);
	if (!err)
		kv__rescue_restrain(n);
	return err;
}

/* ---- births (README.md, "New groups") ---- */

struct birth { /* of one group; the apply thread opens its state */
	struct work_item work;
	struct node_group *group;
	struct kv_roster_group listed;
	int err;
	struct msg m;
};

static void open_born(struct work_item *w)
{
	struct birth *b = container_of(w, struct birth, work);

	b->err = open_state(b->group, &b->listed, &b->m);
}

static void start_born(struct birth *b)
{
	struct node_group *g = b->group;
	struct kv_node *n = g->node;
	struct kv_time t = kv__now(n);

	CHECK(g->id == n->group_count);
	n->list[n->group_count++] = g;
	kv__peers_add_group(n);
	if (b->err || make_replica(g, &b->m) != 0 || start_group(g, &b->m) != 0)
		logger_die("%s", b->m.text);
	if (n->rescue.halted_below)
		kv_replica_halt(g->replica, n->rescue.halted_below, &t);
	if (n->fenced)
		kv_replica_refuse(g->replica, ERR_AMNESIA, n->fence);
	kv__groups_share(n);
	kv__tend_soon(n);
}

static void born(struct work_item *w)
{
	struct birth *b = container_of(w, struct birth, work);
	struct kv_node *n = b->group->node;

	n->growing = false;
	if (n->closed) {
		kv_apply_close(b->group->apply);
		mem_free(b->group);
	} else {
		start_born(b);
		kv__groups_grow(n);
	}
	mem_free(b);
}

void kv__groups_grow(struct kv_node *n)
{
	struct birth *b;

	if (n->growing || n->stopping || n->closed || n->group_count >= n->membership.groups_saved)
		return;
	b = mem_must_alloc(sizeof(*b));
	b->work = (struct work_item){.run = open_born, .done = born};
	b->group = group_new(n, n->group_count);
	b->listed = n->roster.groups[n->group_count];
	n->growing = true;
	kv__apply_push(n, &b->work);
}

/* The threads have ended, all callers were answered. */
void kv__groups_free(struct kv_node *n)
{
	for (uint32_t i = 0; i < n->group_count; i++) {
		struct node_group *g = n->list[i];

		env_timer_cancel(n->env, &g->timer);
		n->groups[g->id] = NULL;
		kv_replica_free(g->replica);
		kv_apply_close(g->apply);
		mem_free(g);
	}
	mem_free(n->list);
	mem_free(n->load.shards);
	n->load = (struct node_load){0};
	n->list = NULL;
	n->group_count = 0;
	TAILQ_INIT(&n->touched);
}

/* ---- init ---- */

bool kv__is_birth(const struct kv_layout *l)
{
	return l->version == KV_ROSTER_BORN && l->groups[l->group_count - 1].id == l->group_count - 1;
}

static void cluster_text(const uint8_t id[KV_CLUSTER_ID_SIZE], char out[2 * KV_CLUSTER_ID_SIZE + 1])
{
	for (unsigned i = 0; i < KV_CLUSTER_ID_SIZE; i++)
		snprintf(out + 2 * i, 3, "%02x", id[i]);
}

/* Initialised already: fine for the same layout. */
static int compare_layout(struct kv_node *n, const struct kv_layout *l, struct msg *m)
{
	char mine[2 * KV_CLUSTER_ID_SIZE + 1], theirs[2 * KV_CLUSTER_ID_SIZE + 1];
	struct buf b = BUF_INIT;
	bool same;

	kv_layout_encode(&b, l);
	same = kv__is_birth(l) ? slice_eq(buf_slice(&b), buf_slice(&n->birth_bytes))
			       : memcmp(l->cluster, n->birth.cluster, sizeof(l->cluster)) == 0;
	buf_release(&b);
	if (same)
		return 0;
	cluster_text(n->layout.cluster, mine);
	cluster_text(l->cluster, theirs);
	return msg_set(m, ERR_EXISTS_CLUSTER, "node %u already belongs to cluster %s, not to %s",
		       n->cfg.id, mine, theirs);
}

static int check_layout(struct kv_node *n, const struct kv_layout *l, struct msg *m)
{
	const struct kv_layout_node *self = kv_layout_node(l, n->cfg.id);
	bool greeted;
	int err = kv__hello_check(n, l->cluster, &greeted, m);

	if (err)
		return err;
	if (!kv__is_birth(l) || n->dir.level > 1)
		return msg_set(m, ERR_IDENTITY,
			       "the cluster runs already: start this node with an empty directory, with "
			       "--join and without --id");
	if (!self)
		return msg_set(m, ERR_IDENTITY, "node %u is not in the cluster's layout",
			       n->cfg.id);
	return kv__address_check(n, l, m);
}

int kv__enter_cluster(struct kv_node *n, struct slice birth, struct msg *m)
{
	char text[2 * KV_CLUSTER_ID_SIZE + 1];
	int err = datadir_write(&n->dir, DATADIR_CLUSTER, birth, m);

	if (!err)
		err = kv__layout_adopt(n, birth);
	if (!err)
		err = kv__roster_load(n, m);
	if (!err)
		err = kv__groups_make(n, m);
	if (!err)
		err = kv__groups_start(n, m);
	if (err) /* `cluster` is written: half a node must not go on */
		logger_die("initialise: %s", m->text);
	cluster_text(n->layout.cluster, text);
	log_info("initialised: cluster %s, %u nodes, %u groups, %u of them here", text,
		 n->layout.node_count, n->layout.group_count,
		 kv_roster_count_places(&n->roster, n->cfg.id));
	kv__peers_make(n);
	err = kv__peers_connect(n);
	if (err)
		logger_die("initialise: an address in the layout: %s", err_text(err));
	kv__hello_pending(n);
	return 0;
}

int kv__init_cluster(struct kv_node *n, struct slice bytes, struct msg *m)
{
	struct kv_layout l;
	int err = kv_layout_decode(bytes, &l);

	if (err)
		return msg_set(m, err, "layout: %s", err_text(err));
	err = n->has_layout ? compare_layout(n, &l, m) : check_layout(n, &l, m);
	kv_layout_release(&l);
	return err || n->has_layout ? err : kv__enter_cluster(n, bytes, m);
}
