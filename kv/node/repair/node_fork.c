#include "kv/node/repair/node_fork.h"

#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "kv/node/node_internal.h"

#define FORKED "forked" /* cluster number | groups whose copy has another history */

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

	fork_step(&g->fork, &e, env_mono_ns(g->node->env));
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
	else if (status_of(g).role == PAXOS_LEADER && kv_roster_places(listed(g), g->node->cfg.id))
		step(g, (struct fork_event){.kind = FORK_LEADS});
}

/* ---- meetings ---- */

/* A copy cannot take its promise back, so it can join no earlier epoch. */
static bool can_join(const struct node_group *g, const struct paxos_status *s, uint64_t epoch)
{
	bool same = epoch == s->epoch && s->member_count == listed(g)->members.count;

	for (uint32_t i = 0; i < s->member_count; i++)
		same &= kv_members_have(&listed(g)->members, s->members[i].node);
	return same || epoch > s->epoch;
}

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
	if (compares && m->last) { /* the sender is discarded */
		step(g, e);
		return;
	}
	if (v == PAXOS_DIFFERS && placed) {
		const struct paxos_status s = status_of(g);

		look(g);
		e.kind = FORK_DIFFERS;
		e.succeeds = can_join(g, &s, m->epoch);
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

bool kv__fork_may_retire(struct node_group *g)
{
	const struct paxos_status s = status_of(g);
	bool compares = g->node->groups[g->id] && s.history && s.epoch >= g->node->roster.rescue.epoch;

	if (fork_may_retire(&g->fork, compares ? s.commit : 0, env_mono_ns(g->node->env)))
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
	for (uint32_t i = 0; i < n->group_count; i++)
		if (n->list[i]->fork.stage != FORK_NONE)
			enc_u64(&b, i);
	buf_must(&b);
	n->forks.unsaved = false;
	kv__file_write(n, FORKED, buf_slice(&b), saved, &n->forks);
	buf_release(&b);
}

int kv__forks_load(struct kv_node *n, struct msg *m)
{
	struct buf b = BUF_INIT;
	struct dec d;
	int err = datadir_read(&n->dir, FORKED, &b, m);

	dec_init(&d, buf_slice(&b));
	n->forks.number = err ? KV_CLUSTER_NUMBER(n->roster.version) : dec_u64(&d);
	while (!err && !d.err && dec_rest(&d).len > 0) {
		struct node_group *g = n->list[dec_u64_max(&d, n->group_count - 1)];

		g->fork.stage = n->groups[g->id] ? FORK_KEPT : FORK_NONE;
		enter(g);
	}
	if (!err && d.err)
		err = msg_set(m, ERR_CORRUPT, "%s/" FORKED ": malformed", n->dir.path);
	buf_release(&b);
	return err == ERR_NOT_FOUND ? 0 : err;
}

/* ---- the timer ---- */

static void tend_group(struct node_group *g)
{
	const struct kv_members rivals = g->fork.rivals;

	look(g);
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
