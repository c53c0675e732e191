#include "kv/node/repair/node_fork.h"

#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "kv/node/node_internal.h"

/* DATADIR_FORKED: cluster number | {a forked group | count | its rivals}* */

#define COMPARE_NS_MAX (8 * NS_PER_S) /* the longest pause between questions to a source */

static const struct kv_roster_group *listed(const struct node_group *g)
{
	return &g->node->roster.groups[g->id];
}

static struct paxos_status status_of(const struct node_group *g)
{
	struct paxos_status s;

	kv_replica_status(g->replica, env_mono_ns(g->node->env), &s);
	return s;
}

static bool leads(const struct node_group *g)
{
	return status_of(g).role == PAXOS_LEADER && kv_roster_places(listed(g), g->node->cfg.id);
}

/* ---- stages ---- */

static void enter(struct node_group *g)
{
	static const enum paxos_side sides[FORK_STAGES] = {PAXOS_ORDINARY, PAXOS_FORKED,
							   PAXOS_DISCARDED, PAXOS_DISCARDED};
	const struct fork *f = &g->fork;

	kv_replica_set_side(g->replica, sides[f->stage], fork_keeps(f) ? UINT64_MAX : f->floor);
	if (f->stage == FORK_KEPT) {
		log_error("group=%u: FORKED: this copy has another history than other members. It has "
			  "stopped, and is kept: see `paxfs health`", g->id);
		kv__fetch_cancel(g);
		(void)kv__source_close(g);
	} else if (f->stage == FORK_NONE) {
		log_info("group=%u: this copy is no longer forked", g->id);
	}
}

static void step(struct node_group *g, struct fork_event e)
{
	enum fork_stage before = g->fork.stage;
	uint32_t rivals = g->fork.rivals.count;

	fork_step(&g->fork, &e, env_mono_ns(g->node->env));
	g->node->forks.unsaved |= before != FORK_NONE && g->fork.rivals.count != rivals;
	if (g->fork.stage == before)
		return;
	enter(g);
	g->node->forks.unsaved = true;
	kv__tend_soon(g->node);
	kv__repair_soon(g->node);
}

/* The events that no message brings. */
static void look(struct node_group *g)
{
	bool discarded = kv_replica_damage(g->replica, NULL) == KV_DIVERGED;

	if (g->fork.stage == FORK_PASSED && !discarded)
		step(g, (struct fork_event){.kind = FORK_REPLACED});
	else if (discarded)
		step(g, (struct fork_event){.kind = FORK_DISCARD});
	else if (leads(g))
		step(g, (struct fork_event){.kind = FORK_LEADS});
}

/* ---- meetings ---- */

void kv__fork_meet(struct node_group *g, const struct paxos_message *m, enum paxos_verdict v)
{
	bool compares = m->type == PAXOS_COMPARE, placed = kv_roster_places(listed(g), m->from);
	struct fork_event e = {.kind = FORK_RESOLVED,
			       .node = m->from,
			       .commit = m->commit,
			       .leads = placed && (m->type == PAXOS_ACCEPT || (compares && m->ballot))};

	CHECK(m->group == g->id);
	if (v == PAXOS_UNKNOWN || v == PAXOS_ASKED)
		return;
	if (v != PAXOS_DIFFERS && m->from == g->transfer.uncompared)
		g->transfer.uncompared = 0;
	if (compares && m->last) { /* the sender is discarded */
		step(g, e);
		return;
	}
	if (v == PAXOS_DIFFERS && placed) {
		const struct paxos_status s = status_of(g);

		look(g);
		e.kind = FORK_DIFFERS;
		e.leads &= !leads(g); /* both have the vote of a member that lags; one will lose it */
		e.succeeds = m->epoch >= s.epoch; /* it cannot take its promise back */
		e.beyond = m->commit > s.last;
	} else if (v == PAXOS_COVERS && kv_members_have(&listed(g)->members, m->from)) {
		e.kind = FORK_COVERS;
	}
	step(g, e);
}

static void ask_members(struct node_group *g)
{
	struct kv_time t = kv__now(g->node);

	for (uint32_t i = 0; i < listed(g)->members.count; i++)
		kv_replica_compare(g->replica, listed(g)->members.ids[i], &t);
	kv__touch(g);
}

/* The chosen slots whose history it can compare. */
static uint64_t comparable(const struct node_group *g)
{
	const struct paxos_status s = status_of(g);
	const struct kv_node *n = g->node;

	return n->groups[g->id] && s.history && s.epoch >= n->roster.rescue.epoch ? s.commit : 0;
}

int kv__fork_check_source(struct node_group *g, uint32_t node)
{
	int err = 0;

	g->transfer.uncompared = comparable(g) && g->fork.stage != FORK_PASSED ? node : 0;
	for (uint64_t pause = NS_PER_MS; !err && g->transfer.uncompared; pause *= 2) {
		const struct node_peer *p = kv__peer(g->node, node);
		struct kv_time t = kv__now(g->node);

		if (kv_members_have(&g->fork.rivals, node)) {
			log_error("group=%u: node %u has another history", g->id, node);
			return ERR_CANCELED;
		}
		if (!p || !p->up || pause > COMPARE_NS_MAX)
			return ERR_UNREACHABLE;
		kv_replica_compare(g->replica, node, &t);
		kv__touch(g);
		err = fiber_sleep(pause);
	}
	return err;
}

bool kv__fork_may_retire(struct node_group *g)
{
	if (fork_may_retire(&g->fork, &listed(g)->members, comparable(g), env_mono_ns(g->node->env)) &&
	    (!comparable(g) || kv__tally_may_retire(g)))
		return true;
	ask_members(g);
	return false;
}

void kv__fork_report(const struct node_group *g, struct kv_group_report *out)
{
	const struct fork *f = &g->fork;

	out->forked = f->stage == FORK_KEPT || (f->stage == FORK_NONE && f->rivals.count > 0);
	if (f->stage == FORK_NONE) {
		out->kept = out->forked && out->kept != g->node->cfg.id ? f->rivals.ids[0] : out->kept;
		out->forked &= out->kept != g->node->cfg.id;
		return;
	}
	out->kept = out->forked ? g->node->cfg.id : 0;
	if (out->holds == KV_HOLDS_STATE) /* the controller must not believe its epoch */
		out->holds = KV_HOLDS_DAMAGED;
}

/* ---- the file ---- */

static void saved(void *ctx, int err)
{
	((struct node_forks *)ctx)->unsaved |= err != 0;
}

static void save(struct kv_node *n)
{
	struct buf b = BUF_INIT;

	enc_u64(&b, n->forks.number);
	for (uint32_t i = 0; i < n->group_count; i++) {
		const struct fork *f = &n->list[i]->fork;

		if (f->stage == FORK_NONE)
			continue;
		enc_u64(&b, i);
		enc_u64(&b, f->rivals.count);
		for (uint32_t k = 0; k < f->rivals.count; k++)
			enc_u64(&b, f->rivals.ids[k]);
	}
	buf_must(&b);
	n->forks.unsaved = false;
	kv__file_write(n, DATADIR_FORKED, buf_slice(&b), saved, &n->forks);
	buf_release(&b);
}

int kv__forks_load(struct kv_node *n, struct msg *m)
{
	struct buf b = BUF_INIT;
	struct dec d;
	int err = datadir_read(&n->dir, DATADIR_FORKED, &b, m);

	dec_init(&d, buf_slice(&b));
	n->forks.number = err ? KV_CLUSTER_NUMBER(n->roster.version) : dec_u64(&d);
	while (!err && !d.err && dec_rest(&d).len > 0) {
		struct node_group *g = n->list[dec_u64_max(&d, n->group_count - 1)];

		g->fork.rivals.count = dec_count(&d, GROUP_REPLICAS_MAX);
		for (uint32_t k = 0; k < g->fork.rivals.count; k++)
			g->fork.rivals.ids[k] = (uint32_t)dec_u64_max(&d, NODES_MAX - 1);
		if (n->groups[g->id] || kv_replica_damage(g->replica, NULL)) /* else it is deleted */
			g->fork.stage = FORK_KEPT;
		enter(g);
	}
	if (!err && d.err)
		err = datadir_malformed(&n->dir, DATADIR_FORKED, m);
	buf_release(&b);
	return err == ERR_NOT_FOUND ? 0 : err;
}

/* ---- the timer ---- */

static void tend_group(struct node_group *g)
{
	const struct kv_members rivals = g->fork.rivals;
	struct kv_time t = kv__now(g->node);

	look(g);
	if (g->fork.stage == FORK_KEPT) /* no repair comes, and a rescue takes no stopped copy */
		(void)kv_replica_resume(g->replica, &t);
	for (uint32_t i = 0; i < rivals.count; i++)
		if (!kv_roster_places(listed(g), rivals.ids[i]))
			step(g, (struct fork_event){.kind = FORK_RESOLVED, .node = rivals.ids[i]});
	ask_members(g);
}

bool kv__forks_tend(struct kv_node *n)
{
	bool rescued = n->forks.number != KV_CLUSTER_NUMBER(n->roster.version), soon = false;

	n->forks.number = KV_CLUSTER_NUMBER(n->roster.version);
	for (uint32_t i = 0; i < n->group_count; i++) {
		struct node_group *g = n->list[i];

		if (rescued || (!n->groups[i] && g->fork.stage == FORK_NONE))
			step(g, (struct fork_event){.kind = FORK_REPLACED});
		if (g->fork.stage != FORK_NONE || g->fork.rivals.count > 0)
			tend_group(g);
		soon |= g->fork.stage == FORK_DISCARDED;
	}
	if (n->forks.unsaved)
		save(n);
	return soon;
}
