#include "base/check.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/logger.h"
#include "kv/engine/engine_mend.h"
#include "kv/engine/engine_tally.h"
#include "kv/node/node_internal.h"

/* DATADIR_KEPT: {group | its dispute}*; a node that never saw a dispute has no such file */

/* ---- facts ---- */

static enum copy_condition condition_of(const struct node_group *g)
{
	if (fork_keeps(&g->fork))
		return COPY_FORKED;
	switch (kv_replica_damage(g->replica, NULL)) {
	case KV_UNREADABLE:
		return COPY_UNREADABLE;
	case KV_DIVERGED:
		return COPY_DISCARDED;
	case KV_LOST:
		return COPY_LOST;
	default:
		return kv_replica_refused(g->replica, NULL) ? COPY_FENCED : COPY_SOUND;
	}
}

const struct copy *kv__copy(const struct node_group *g)
{
	const struct kv_node *n = g->node;
	struct copy *c = &n->list[g->id]->repair.copy;
	struct engine_group *e = engine_of(g);
	struct engine_damage damage = engine_damage(e);
	struct paxos_status s;

	CHECK(n->list[g->id] == g);
	CHECK(!n->groups[g->id] || n->groups[g->id] == g);
	kv_replica_status(g->replica, env_mono_ns(n->env), &s);
	c->is = (struct copy_facts){
		.condition = condition_of(g),
		.held = n->groups[g->id] != NULL,
		.member = kv_members_have(&n->roster.groups[g->id].members, n->cfg.id),
		.only_copy = kv__is_only_copy(n, g->id),
		.stopped = kv_replica_refused(g->replica, NULL) != 0,
		.stuck = kv_replica_is_stuck(g->replica),
		.halted = kv__is_halted(n),
		.salvaged = n->rescue.salvaged.has[g->id],
		.outdated = g->founding || s.epoch < n->roster.rescue.epoch,
		.leaving = n->stopping || n->closed || g->membership.retiring,
		.fetching = g->transfer.fetch != NULL,
		.mending = g->repair.mend.round != NULL,
		.doubtful = engine_tally_state(e) == TALLY_CHANGED || engine_tally_refuted(e),
		.bad_keys = damage.notes > 0,
		.unnamed = damage.unnamed,
		.applied = engine_applied(e)};
	return c;
}

enum copy_action kv__copy_step(struct node_group *g, struct copy_event e)
{
	(void)kv__copy(g);
	return copy_step(&g->repair.copy, &e, env_mono_ns(g->node->env));
}

bool kv__copy_is_unconfirmed(const struct node_group *g)
{
	const struct copy *c = kv__copy(g);

	return c->is.held && c->is.applied > 0 && c->is.condition == COPY_SOUND &&
	       engine_tally_state(engine_of(g)) != TALLY_TRUSTED;
}

void kv__copy_report(const struct node_group *g, struct kv_group_report *out)
{
	const struct copy *c = kv__copy(g);

	out->kept = copy_may_drop(c) ? dispute_first_rival(&c->dispute) : g->node->cfg.id;
	CHECK(out->kept < NODES_MAX);
	out->unconfirmed = kv__copy_is_unconfirmed(g);
}

/* ---- the file ---- */

static void written(void *ctx, int err)
{
	struct node_copies *x = ctx;

	CHECK(x->has_file);
	x->saved_crc += err != 0; /* the next look writes it again */
}

static void save(struct kv_node *n)
{
	struct node_copies *x = &n->repair.copies;
	struct buf b = BUF_INIT;
	uint32_t crc;

	for (uint32_t i = 0; i < n->group_count; i++)
		x->has_file |= dispute_has_history(&n->list[i]->repair.copy.dispute);
	if (!x->has_file || n->closed)
		return;
	for (uint32_t i = 0; i < n->group_count; i++) {
		enc_u64(&b, i);
		dispute_encode(&b, &n->list[i]->repair.copy.dispute);
	}
	buf_must(&b);
	crc = crc32c(0, b.data, b.len);
	if (crc != x->saved_crc)
		kv__file_write(n, DATADIR_KEPT, buf_slice(&b), written, x);
	x->saved_crc = crc;
	buf_release(&b);
}

void kv__copies_load(struct kv_node *n)
{
	struct buf b = BUF_INIT;
	struct msg m;
	struct dec d;
	int err = datadir_read(&n->dir, DATADIR_KEPT, &b, &m);

	CHECK(n->group_count > 0);
	CHECK(!n->list[0]->replica); /* its notes would be overwritten */
	n->repair.copies.has_file = err != ERR_NOT_FOUND;
	for (dec_init(&d, buf_slice(&b)); !err && dec_rest(&d).len > 0; err = d.err)
		dispute_decode(&d, &n->list[dec_u64_max(&d, n->group_count - 1)]->repair.copy.dispute);
	if (err && err != ERR_NOT_FOUND)
		log_error("cannot read %s/%s: run `paxfs scrub --wait`, to find the copies "
			  "that differ again",
			  n->dir.path, DATADIR_KEPT);
	buf_release(&b);
}

bool kv__copies_may_be_kept(const struct kv_node *n)
{
	return datadir_has(&n->dir, DATADIR_KEPT) || datadir_has(&n->dir, DATADIR_FORKED);
}

/* The file `forked` begins with a number, and then lists the groups. */
bool kv_node_dir_keeps_copy(const struct datadir *dir)
{
	struct buf b = BUF_INIT;
	struct dispute dispute = {0};
	struct dec d;
	int err = datadir_read(dir, DATADIR_FORKED, &b, NULL);
	bool keeps = err && err != ERR_NOT_FOUND;

	if (!err) {
		dec_init(&d, buf_slice(&b));
		(void)dec_u64(&d);
		keeps = d.err || dec_rest(&d).len > 0;
	}
	err = datadir_read(dir, DATADIR_KEPT, &b, NULL);
	for (dec_init(&d, buf_slice(&b)); !err && dec_rest(&d).len > 0; err = d.err) {
		(void)dec_u64(&d);
		dispute_decode(&d, &dispute);
		keeps |= dispute_keeps(&dispute);
	}
	buf_release(&b);
	return keeps || (err && err != ERR_NOT_FOUND);
}

/* ---- disputes ---- */

bool kv__copy_concedes(const struct node_group *g)
{
	const struct copy *c = kv__copy(g);

	if (engine_tally_refuted(engine_of(g)))
		return true;
	return copy_may_drop(c) &&
	       (!c->is.held || c->is.condition == COPY_DISCARDED || c->is.condition == COPY_LOST);
}

void kv__copy_disputed(struct node_group *g)
{
	CHECK(dispute_ok(&g->repair.copy.dispute));
	if (dispute_keeps(&g->repair.copy.dispute))
		kv__fetch_cancel(g);
	save(g->node);
}

void kv__copies_tend(struct kv_node *n)
{
	for (uint32_t i = 0; i < n->group_count; i++) {
		struct node_group *g = n->list[i];

		dispute_members(&g->repair.copy.dispute, n->cfg.id, &n->roster.groups[i].members);
		if (!kv__copy_concedes(g))
			continue;
		dispute_end(&g->repair.copy.dispute);
		if (copy_withdraws(&g->repair.copy))
			kv__tally_withdraw(g);
	}
	save(n);
}

/* A member's state stays on the disk until a whole one has arrived. */
int kv__copy_discard(struct node_group *g)
{
	const struct copy *c = kv__copy(g);
	struct kv_time t = kv__now(g->node);

	if (!c->is.held && copy_may_drop(c))
		return ERR_NOT_FOUND;
	if (c->is.only_copy || c->is.halted)
		return ERR_CONDITION;
	if (!fork_may_discard(&g->fork, t.mono_ns))
		return ERR_STALE;
	log_warn("group=%u: an operator has discarded this copy", g->id);
	dispute_end(&g->repair.copy.dispute);
	if (c->is.held && (c->is.member || c->is.condition == COPY_FORKED))
		kv_replica_diverged(g->replica, "discarded by an operator", &t);
	kv__copies_tend(g->node);
	CHECK(!dispute_keeps(&c->dispute));
	kv__touch(g);
	kv__tend_soon(g->node);
	kv__repair_soon(g->node); /* an old engine may have waited for this */
	return 0;
}
