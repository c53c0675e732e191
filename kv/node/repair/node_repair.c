/* The node repairs its damaged replicas: it notes the damage on disk, and asks the other members in turn
 * for their state. It looks from a timer, never from within a step. */
#include <stdio.h>

#include "base/err.h"
#include "base/logger.h"
#include "kv/engine/engine_mend.h"
#include "kv/node/node_internal.h"

/* DATADIR_DAMAGED has for each group an enum kv_damage, and why */

static const struct kv_roster_group *listed(const struct node_group *g)
{
	return &g->node->roster.groups[g->id];
}

bool kv__is_only_copy(const struct kv_node *n, uint32_t group)
{
	const struct kv_members *m = &n->roster.groups[group].members;

	return m->count == 1 && m->ids[0] == n->cfg.id;
}

/* A lost state of a group that has moved away is no loss. */
static bool needs_repair(const struct node_group *g)
{
	return kv_replica_damage(g->replica, NULL) && kv_roster_places(listed(g), g->node->cfg.id);
}

/* For others, a learner without a state is like any learner. */
static bool shows_damage(const struct node_group *g)
{
	return needs_repair(g) && (kv_replica_damage(g->replica, NULL) != KV_LOST ||
				   kv_members_have(&listed(g)->members, g->node->cfg.id));
}

bool kv__has_only_moved(const struct node_group *g)
{
	return kv_replica_damage(g->replica, NULL) == KV_LOST && !shows_damage(g) &&
	       !g->membership.has_rubbish && !g->node->groups[g->id];
}

/* ---- the note ---- */

static void written(void *ctx, int err)
{
	struct kv_node *n = ctx;

	n->repair.writing = false;
	n->repair.dirty |= err != 0;
}

static void write_note(struct kv_node *n)
{
	struct buf b = BUF_INIT;

	for (uint32_t i = 0; i < n->group_count; i++) {
		const char *why;

		(void)kv_replica_damage(n->list[i]->replica, &why);
		enc_u64(&b, n->list[i]->repair.noted);
		enc_bytes(&b, slice_str(n->list[i]->repair.noted ? why : ""));
	}
	buf_must(&b);
	n->repair.dirty = false;
	n->repair.writing = true;
	kv__file_write(n, DATADIR_DAMAGED, buf_slice(&b), written, n);
	buf_release(&b);
}

static void note(struct node_group *g)
{
	const char *why;
	enum kv_damage damage = kv_replica_damage(g->replica, &why);

	if (damage == g->repair.noted || (!damage && kv_replica_refused(g->replica, NULL)))
		return;
	if (shows_damage(g))
		log_error("group=%u: this replica is damaged (%s)%s", g->id, why,
			  damage == KV_DIVERGED ? "" : ": check this node's disk");
	if (damage == KV_DIVERGED)
		(void)kv__source_close(g);
	if (damage == KV_UNREADABLE && engine_damage(engine_of(g)).notes == 0)
		engine_damage_unnamed(engine_of(g));
	if (!g->node->groups[g->id])
		kv__mend_forget(g);
	g->repair.noted = damage;
	(void)kv__copy_step(g, (struct copy_event){.kind = COPY_CHANGED});
	g->repair.check_ns = 0;
	g->node->repair.dirty = true;
}

static void stop_for_copy(struct node_group *g, const char *why, const struct kv_time *t)
{
	engine_damage_unnamed(kv_apply_engine(g->apply));
	kv_replica_damaged(g->replica, why, t);
}

int kv__repair_load(struct kv_node *n, struct msg *m)
{
	struct kv_time t = kv__now(n);
	struct buf b = BUF_INIT;
	struct dec d;
	int err = datadir_read(&n->dir, DATADIR_DAMAGED, &b, m);

	dec_init(&d, buf_slice(&b));
	for (uint32_t i = 0; !err && i < n->group_count && kv__file_has(n, &d, i); i++) {
		uint64_t damage = dec_u64_max(&d, KV_LOST);
		struct slice text = dec_bytes(&d, 95);
		char why[96];

		snprintf(why, sizeof(why), "%.*s", (int)text.len, text.len ? (const char *)text.p : "");
		n->repair.dirty |= damage != KV_SOUND;
		if (damage == KV_LOST && !kv_roster_places(listed(n->list[i]), n->cfg.id))
			continue; /* a state that is here now comes from a rescue */
		if (damage == KV_LOST && n->rescue.salvaged.has[i])
			continue; /* a rescue would prefer any other copy, however old */
		if (damage == KV_DIVERGED && n->groups[i])
			kv_replica_diverged(n->list[i]->replica, why, &t);
		else if (damage && n->groups[i])
			kv_replica_damaged(n->list[i]->replica, why, &t);
	}
	if (!err && dec_end(&d) != 0)
		err = datadir_malformed(&n->dir, DATADIR_DAMAGED, m);
	buf_release(&b);
	for (uint32_t i = 0; i < n->group_count; i++)
		if (n->repair.unreadable[i] && n->groups[i])
			stop_for_copy(n->list[i], "engine: stored data is damaged", &t);
	for (uint32_t i = 0; i < n->group_count; i++)
		if (n->groups[i] && engine_lacks_files(kv_apply_engine(n->list[i]->apply)))
			stop_for_copy(n->list[i], "a file in blocks/ is missing", &t);
	kv__bad_keys_load(n);
	kv__lost_blocks_load(n);
	kv__repair_soon(n);
	return err == ERR_NOT_FOUND ? 0 : err;
}

int kv__repair_start(struct node_group *g, const struct kv_time *t)
{
	const struct kv_roster_group *r = listed(g);
	struct paxos_epoch e = {
		.number = r->epoch, .member_count = r->members.count, .level = g->node->roster.level};

	if (!kv_replica_is_lost(g->replica) ||
	    (kv__is_only_copy(g->node, g->id) && !kv_apply_failed(g->apply) &&
	     !kv_replica_has_bad_cell(g->replica)))
		return kv_replica_start(g->replica, t);
	if (kv__is_only_copy(g->node, g->id) && !kv_apply_failed(g->apply))
		log_error("group=%u: the only copy has damaged blocks in its log. To give up just "
			  "these, run `touch %s/%s` and restart the node",
			  g->id, g->node->dir.path, DATADIR_SALVAGE);
	memcpy(e.members, r->members.ids, sizeof(e.members));
	g->node->groups[g->id] = kv_replica_start_lost(g->replica, &e, g->installed, t) ? g : NULL;
	g->membership.has_rubbish = kv_apply_failed(g->apply) || kv_apply_epoch(g->apply, &e);
	kv__groups_share(g->node);
	return 0;
}

/* ---- fetching ---- */

/* The leader first: its state is the newest. */
static void ask_next(struct node_group *g, const struct kv_time *t)
{
	const struct kv_members *m = &listed(g)->members;

	for (uint32_t i = 0; i <= m->count; i++) {
		uint32_t turn = g->repair.turn++ % (m->count + 1);
		uint32_t id = turn ? m->ids[turn - 1] : kv_replica_leader(g->replica, t->mono_ns);
		const struct node_peer *p = id ? kv__peer(g->node, id) : NULL;

		if (p && p->up) {
			kv__fetch_start(g->node, g, id);
			return;
		}
	}
}

int kv__repair_offered(struct node_group *g, uint64_t slot, uint64_t bytes)
{
	struct kv_time t = kv__now(g->node);
	int err = kv_replica_damage(g->replica, NULL) ? kv_replica_may_repair(g->replica, slot)
						      : ERR_CANCELED;

	if (err && err != ERR_BUSY)
		return err;
	if (!kv__space_fits(g, false, true, bytes) || kv__spill_must_wait(g->node, bytes))
		return ERR_NOSPACE;
	if (kv__copy_step(g, (struct copy_event){COPY_OFFERED, .offer = {slot, err != 0}}) != COPY_WHOLE)
		return ERR_STALE;
	kv_replica_damaged(g->replica, "", &t); /* a resumed one would outrun every source */
	kv__touch(g);
	return err;
}

void kv__repair_fetched(struct node_group *g, uint64_t slot, int err)
{
	struct kv_node *n = g->node;
	struct kv_time t = kv__now(n);

	if (err == ERR_NOSPACE && !g->repair.copy.no_room)
		log_error("group=%u: too little free space to repair this replica", g->id);
	if (err == ERR_NOSPACE)
		kv_replica_copy_offered(g->replica, t.mono_ns);
	(void)kv__copy_step(g, (struct copy_event){COPY_FETCHED, .err = err});
	if (err)
		return;
	kv__mend_forget(g);
	kv_replica_repaired(g->replica, slot, &t);
	g->repair.turn = 0;
	n->repair.repairs++;
	log_info("group=%u: this replica is repaired", g->id);
	kv__rebuild_purge(n);
}

/* ---- the timer ---- */

static void tend(struct node_group *g, const struct kv_time *t)
{
	struct copy_event tick = {COPY_TICK, .peers = kv__mend_peers(g)};
	enum copy_stage before = g->repair.copy.stage;
	enum copy_action action = kv__copy_step(g, tick);

	if (action == COPY_RESUME) {
		(void)kv_replica_resume(g->replica, t);
		kv__touch(g);
		action = kv__copy_step(g, tick);
	}
	if (g->repair.copy.stage == COPY_ALONE && before != COPY_ALONE)
		log_error("group=%u: no repair is possible now; this replica %s", g->id,
			  g->repair.copy.is.stopped ? "cannot serve" : "serves what it can read");
	kv__mend_tend(g, action);
	if (action == COPY_WHOLE)
		ask_next(g, t);
}

/* Also in a sound replica, a round must send a held vote, or settle the notes of replaced values. */
static bool awaits_round(const struct node_group *g)
{
	return g->repair.mend.vote || g->repair.mend.mended > 0;
}

static void on_timer(struct env_timer *timer)
{
	struct kv_node *n = container_of(timer, struct kv_node, repair.timer);
	struct kv_time t = kv__now(n);
	bool any = n->repair.rebuild_due && !n->stopping;

	for (uint32_t i = 0; i < n->group_count; i++) {
		struct node_group *g = n->list[i];
		bool due = needs_repair(g) && !n->stopping;

		note(g);
		kv__recheck_tend(g, due && g->repair.copy.stage == COPY_ALONE &&
					    !kv_replica_refused(g->replica, NULL));
		due |= awaits_round(g);
		if (due)
			tend(g, &t);
		any |= due;
	}
	if (!n->repair.writing)
		kv__bad_keys_save(n);
	if (n->repair.dirty && !n->repair.writing)
		write_note(n);
	if (!n->repair.writing && !n->stopping)
		kv__rebuild_tend(n);
	if ((any || n->repair.writing) && !timer->armed)
		env_timer_set(n->env, timer, t.mono_ns + COPY_TICK_NS);
}

void kv__repair_soon(struct kv_node *n)
{
	bool due = n->repair.dirty || n->repair.has_aside || n->repair.rebuild_due;

	for (uint32_t i = 0; i < n->group_count; i++)
		due |= n->list[i]->repair.noted || awaits_round(n->list[i]) ||
		       kv_replica_damage(n->list[i]->replica, NULL);
	if (!due || n->closed)
		return;
	n->repair.timer.fire = on_timer;
	env_timer_set(n->env, &n->repair.timer, env_mono_ns(n->env));
}

/* ---- telling ---- */

enum kv_repair kv__repair_stage(const struct node_group *g)
{
	if (!shows_damage(g))
		return KV_REPAIR_NONE;
	if (g->repair.copy.no_room)
		return KV_REPAIR_NO_ROOM;
	if (!kv_replica_refused(g->replica, NULL))
		return KV_REPAIR_SERVES;
	return g->repair.copy.stage == COPY_ALONE ? KV_REPAIR_WAITS : KV_REPAIR_RUNS;
}

uint32_t kv__repair_count(const struct kv_node *n)
{
	uint32_t count = 0;

	for (uint32_t i = 0; i < n->group_count; i++)
		count += shows_damage(n->list[i]);
	return count;
}

void kv__repair_note(const struct node_group *g, char *out, size_t size)
{
	static const char *const doing[] = {[KV_REPAIR_RUNS] = "repairing",
					    [KV_REPAIR_NO_ROOM] = "no free space for the repair",
					    [KV_REPAIR_WAITS] = "waits for a sound copy",
					    [KV_REPAIR_SERVES] = "serves what it can read"};
	enum kv_repair stage = kv__repair_stage(g);
	const char *why;

	(void)kv_replica_damage(g->replica, &why);
	if (g->repair.copy.stage == COPY_COPYING)
		snprintf(out, size, "damaged; repairing, %llu KiB so far (%s)",
			 (unsigned long long)(kv__fetch_copied(g) / 1024), why);
	else if (stage != KV_REPAIR_NONE)
		snprintf(out, size, "damaged; %s (%s)", doing[stage], why);
}
