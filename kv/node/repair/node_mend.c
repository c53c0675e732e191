/* Mends (README.md, "Mends"). A *round* is a fiber that asks the connected replicas for each bad
 * key of one group. Only after a round that has failed may the repair fetch a whole copy. */
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/node/node_await.h"
#include "kv/node/node_internal.h"
#include "kv/replica/apply_mend.h"
#include "kv/scrub_wire.h"

#define ROUNDS_MAX   8u /* that run on a node */
#define POLL_NS	     (5 * NS_PER_MS)
/* Damage that comes back so often in a row is not where the notes say. */
#define EMPTY_ROUNDS_MAX 3u
#define CHECKS_MAX	 16u

struct mend_round {
	struct node_group *group;
	struct apply_mend mend;
	uint32_t peer_count, peers[2 * GROUP_REPLICAS_MAX]; /* 0: it is asked no more */
	bool has_hope;					    /* a later round may do better */
	uint32_t later; /* a peer whose value did not fit, and whose slot is higher; or 0 */
};

static bool may_mend(const struct node_group *g)
{
	return copy_may_mend(kv__copy(g));
}

static void tell(struct node_group *g, enum copy_event_kind kind)
{
	(void)kv__copy_step(g, (struct copy_event){.kind = kind});
}

/* ---- a round ---- */

static int run_job(struct mend_round *r, enum kv_job_kind kind)
{
	struct node_await await = {0};
	struct kv_job *job;

	if (!may_mend(r->group))
		return ERR_CANCELED;
	job = kv__await_job(&await, r->group, kind);
	job->mend = &r->mend;
	return kv__await_run(job);
}

static bool is_refusal(int err)
{
	return err == ERR_UNSUPPORTED || err == ERR_AMNESIA || err == ERR_NO_GROUP ||
	       err == ERR_IDENTITY;
}

static bool has_room(struct node_group *g, size_t bytes)
{
	if (kv__space_fits(g, false, false, bytes))
		return true;
	if (!g->repair.copy.no_room)
		log_error("group=%u: too little free space to replace a damaged value", g->id);
	kv_replica_copy_offered(g->replica, env_mono_ns(g->node->env));
	tell(g, COPY_NO_ROOM);
	return false;
}

/* False: no peer is left to ask for further keys. */
static bool mend_key(struct mend_round *r)
{
	struct node_group *g = r->group;
	uint32_t later = 0;
	bool any = false;

	for (uint32_t *id = r->peers; id < r->peers + r->peer_count && may_mend(g); id++) {
		int err = *id ? kv__mend_ask(g, *id, &r->mend) : ERR_NO_GROUP;

		if (err && err != ERR_CORRUPT) {
			r->has_hope |= !is_refusal(err);
			*id = 0;
		}
		any |= *id != 0;
		if (err)
			continue;
		if (!has_room(g, r->mend.value.bytes.len))
			return false;
		r->mend.step = APPLY_MEND_TAKE;
		if (run_job(r, KV_JOB_MEND) == 0) {
			tell(g, COPY_KEY_MENDED);
			kv__flush_note_entry(g->node);
			return true;
		}
		r->has_hope = true;
		later = r->mend.value.to > r->mend.slot ? *id : later;
	}
	r->later = later ? later : r->later;
	return any;
}

static void mend_keys(struct mend_round *r)
{
	int err;

	do {
		r->mend.step = APPLY_MEND_FIND;
		err = run_job(r, KV_JOB_MEND);
	} while (copy_wants_mends(kv__copy(r->group)) && (err == ERR_BUSY || (!err && mend_key(r))));
}

/* Also for a key that an entry has replaced: a crash would bring its bad value back. */
static bool flush(struct node_group *g)
{
	struct engine_damage d = engine_damage(engine_of(g));
	uint64_t ticket = d.open < d.notes ? kv__flush_soon(g->node) : 0;

	while (may_mend(g) && g->node->flush.done < ticket)
		(void)fiber_sleep(POLL_NS);
	return may_mend(g);
}

static bool is_clean(const struct node_group *g)
{
	struct engine_damage d = engine_damage(engine_of(g));

	return d.open == 0 && !d.unnamed;
}

/* An entry that fails again makes the replica stuck again. */
static void unstick(struct mend_round *r)
{
	struct node_group *g = r->group;
	int err = run_job(r, KV_JOB_REOPEN);

	if (!err && may_mend(g))
		err = kv_replica_replay(g->replica, engine_applied(engine_of(g)));
	if (err && err != ERR_CANCELED && is_clean(g))
		engine_damage_unnamed(engine_of(g));
}

/* ---- after a round ---- */

static void send_vote(struct node_group *g, bool mended)
{
	struct kv_scrub_vote *v = g->repair.mend.vote;
	struct paxos_status s;

	if (v && mended) {
		kv_replica_status(g->replica, env_mono_ns(g->node->env), &s);
		v->kind = kv_has(s.level, KV_FEATURE_MEND_VOTES) ? KV_VOTE_MENDED : KV_VOTE_NONE;
		g->node->scrub.findings++;
	}
	if (v)
		kv__scrub_send(g, v);
	mem_free(v);
	g->repair.mend.vote = NULL;
}

static void succeed(struct node_group *g, const struct kv_time *t)
{
	struct group_mend *x = &g->repair.mend;
	bool was_damaged = kv_replica_damage(g->replica, NULL);

	if (was_damaged && !x->mended && !g->repair.copy.mends.stalled_ns &&
	    ++x->empty_rounds > EMPTY_ROUNDS_MAX) {
		engine_damage_unnamed(engine_of(g));
		return;
	}
	if (was_damaged) {
		(void)kv_replica_resume(g->replica, t);
		kv_replica_cleared(g->replica, t);
	}
	if (was_damaged || x->mended) {
		g->node->repair.repairs++;
		log_info("group=%u: this replica is repaired: %u damaged value%s replaced", g->id,
			 x->mended, x->mended == 1 ? "" : "s");
	}
	x->checks += x->vote != NULL;
	send_vote(g, x->mended > 0);
	tell(g, COPY_KEYS_SOUND);
	*x = (struct group_mend){.checks = x->checks,
				 .empty_rounds = x->mended ? 0 : x->empty_rounds};
}

static void fail(const struct mend_round *r, const struct kv_time *t)
{
	struct node_group *g = r->group;
	struct copy_event e = {COPY_ROUND_FAILED, .round = {.asked = r->peer_count > 0,
							    .mended = r->mend.mended > 0,
							    .hopes = r->has_hope,
							    .behind = r->later != 0}};
	enum copy_action action = kv__copy_step(g, e);

	if (action == COPY_RESUME)
		(void)kv_replica_resume(g->replica, t);
	if (action == COPY_PATCH)
		kv__fetch_patch(g, r->later);
	if (action == COPY_PATCH && !g->transfer.fetch) /* other fetches hold it up */
		tell(g, COPY_PATCH_PUT_OFF);
	if (g->repair.copy.mends.may_copy)
		send_vote(g, false);
}

static void conclude(struct mend_round *r)
{
	struct node_group *g = r->group;
	struct kv_time t = kv__now(g->node);

	engine_damage_settle(engine_of(g));
	if (r->mend.mended)
		g->repair.check_ns = 0;
	if (is_clean(g) && !kv_replica_is_stuck(g->replica))
		succeed(g, &t);
	else
		fail(r, &t);
}

static void round_main(void *arg)
{
	struct mend_round *r = arg;
	struct node_group *g = r->group;

	mend_keys(r);
	g->repair.mend.mended += r->mend.mended;
	if (flush(g) && is_clean(g) && kv_replica_is_stuck(g->replica))
		unstick(r);
	if (may_mend(g))
		conclude(r);
	g->repair.mend.round = NULL;
	g->node->repair.rounds--;
	apply_mend_release(&r->mend);
	mem_free(r);
	kv__touch(g);
	kv__repair_soon(g->node);
}

/* ---- from outside ---- */

/* Returns a number that changes with the set of these peers. */
static uint64_t list_peers(const struct node_group *g, struct mend_round *r)
{
	const struct kv_node *n = g->node;
	uint64_t sum = 0;

	for (uint32_t i = 0; i < n->peers.count && r->peer_count < 2 * GROUP_REPLICAS_MAX; i++) {
		const struct node_peer *p = n->peers.list[i];

		if (p->up && kv_roster_places(&n->roster.groups[g->id], p->id)) {
			r->peers[r->peer_count++] = p->id;
			sum = sum * NODES_MAX + p->id;
		}
	}
	return sum;
}

static void begin_round(struct node_group *g)
{
	struct mend_round *r = mem_must_alloc(sizeof(*r));

	r->group = g;
	(void)list_peers(g, r);
	if (!kv__fiber_start(g->node, round_main, r)) {
		mem_free(r);
		return;
	}
	g->repair.mend.round = r;
	g->node->repair.rounds++;
}

uint64_t kv__mend_peers(const struct node_group *g)
{
	return list_peers(g, &(struct mend_round){0});
}

void kv__mend_tend(struct node_group *g, enum copy_action action)
{
	if (action == COPY_MEND && g->node->repair.rounds < ROUNDS_MAX)
		begin_round(g);
	else if (!g->repair.mend.round && !copy_wants_mends(kv__copy(g)))
		send_vote(g, false);
}

void kv__mend_forget(struct node_group *g)
{
	engine_damage_clear(engine_of(g));
	send_vote(g, false);
	g->repair.mend = (struct group_mend){.round = g->repair.mend.round};
	tell(g, COPY_KEYS_SOUND);
}

bool kv__mend_takes_vote(struct node_group *g, const struct kv_scrub_vote *v)
{
	struct group_mend *x = &g->repair.mend;

	if (v->kind == KV_VOTE_DIGEST)
		x->checks = 0;
	if (v->kind != KV_VOTE_UNREADABLE)
		return false;
	if (x->checks >= CHECKS_MAX)
		engine_damage_unnamed(engine_of(g));
	if (!copy_wants_mends(kv__copy(g)))
		return false;
	x->vote = mem_must_realloc(x->vote, sizeof(*v));
	*x->vote = *v;
	tell(g, COPY_KEY_FOUND);
	kv__repair_soon(g->node);
	return true;
}

uint64_t kv__mend_rest(const struct node_group *g)
{
	struct engine_damage d = engine_damage(engine_of(g));

	if (d.unnamed || kv_replica_damage(g->replica, NULL) != KV_UNREADABLE)
		return 0;
	return u64_max(d.open, 1) * BLOCK_SIZE;
}

void kv__mend_drop_votes(struct kv_node *n)
{
	for (uint32_t i = 0; i < n->group_count; i++) {
		struct group_mend *x = &n->list[i]->repair.mend;

		mem_free(x->vote);
		x->vote = NULL;
	}
}
