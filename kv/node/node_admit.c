/* Keeps the members' accounts fresh, and asks kv/space/ for its verdict on each command. */
#include "base/cover.h"
#include "base/err.h"
#include "base/u64.h"
#include "kv/node/node_internal.h"

#define SILENT_NS    (1 * NS_PER_S)	  /* then a member that owes its account is not up */

/* New members serve before the roster lists them. */
static struct kv_members members_of(struct kv_node *n, uint32_t group)
{
	const struct kv_roster_group *listed = &n->roster.groups[group];
	struct kv_members ids = {0};
	struct paxos_status s;

	if (listed->move == KV_MOVE_STEADY || !n->groups[group])
		return listed->members;
	kv_replica_status(n->groups[group]->replica, env_mono_ns(n->env), &s);
	for (; ids.count < s.member_count; ids.count++)
		ids.ids[ids.count] = s.members[ids.count].node;
	return s.epoch > listed->epoch ? ids : listed->members;
}

bool kv__has_left(const struct node_group *g)
{
	struct kv_node *n = g->node;
	const struct kv_members ids = members_of(n, g->id);
	struct paxos_status s;

	if (kv_members_have(&ids, n->cfg.id) ||
	    kv_members_have(&n->roster.groups[g->id].target, n->cfg.id))
		return false;
	kv_replica_status(g->replica, env_mono_ns(n->env), &s);
	return !s.member;
}

/* ---- accounts ---- */

void kv__credit_asked(struct kv_node *n, uint32_t id, struct space_credit *c)
{
	uint64_t queued = 0;

	c->lag = 0;
	for (uint32_t i = 0; i < n->group_count; i++) {
		const struct kv_replica *r = n->list[i]->replica;
		const struct kv_members ids = members_of(n, i);

		if (!kv_replica_serving(r) || !kv_members_have(&ids, id))
			continue;
		queued += kv_replica_load(r).queued_bytes;
		c->lag += kv_replica_lag_bytes(r, id);
	}
	c->asked = (struct space_cost){queued + c->lag, queued};
}

void kv__credit_heard(struct kv_node *n, struct space_credit *c, const struct kv_account *a)
{
	c->account = *a;
	c->heard_ns = env_mono_ns(n->env);
	c->owed = c->asked;
}

/* Asks for the next account in time. NULL: the member is not up. */
static struct space_credit *credit_of(struct kv_node *n, uint32_t id)
{
	uint64_t now = env_mono_ns(n->env);
	struct node_peer *p;

	if (id == n->cfg.id) {
		if (space_wants_account(&n->space, &n->space.own, now))
			(void)kv__space_look(n, NS_PER_MS);
		return &n->space.own;
	}
	p = kv__peer(n, id);
	if (!p || !p->up)
		return NULL;
	if (!p->credit.untold && space_wants_account(&n->space, &p->credit, now))
		kv__probe_ask(p);
	if (p->probe.sent_ns && now >= p->probe.sent_ns + SILENT_NS)
		return NULL;
	return &p->credit;
}

uint32_t kv__fit_successor(struct node_group *g)
{
	const struct paxos_member_status *best = NULL;
	struct paxos_status s;

	kv_replica_status(g->replica, env_mono_ns(g->node->env), &s);
	for (const struct paxos_member_status *x = s.members; x < s.members + s.member_count; x++) {
		const struct space_credit *c = credit_of(g->node, x->node);

		if (x->node != g->node->cfg.id && space_is_fit(c, g->id) &&
		    (c->untold || env_mono_ns(g->node->env) - c->heard_ns < SPACE_TRUSTED_NS) &&
		    (!best || x->accepted > best->accepted))
			best = x;
	}
	return best ? best->node : 0;
}

/* ---- verdicts ---- */

/* Do the other members lack a majority without this node? */
static bool is_needed(struct kv_node *n, uint32_t group)
{
	const struct kv_members ids = members_of(n, group);
	uint32_t fit = 0;

	for (uint32_t i = 0; i < ids.count; i++)
		fit += ids.ids[i] != n->cfg.id && space_is_fit(credit_of(n, ids.ids[i]), group);
	return kv_members_have(&ids, n->cfg.id) && 2 * fit <= ids.count;
}

/* By a cheap upper bound of the group's size, with a margin for its growth since the estimate. */
static bool fits_easily(const struct node_group *g, const struct kv_account *a)
{
	const struct engine_size *size = &g->stats.size;
	uint64_t unsure = size->guessed ? g->node->membership.engine_stats.block_bytes : 0;

	return space_is_ample(&g->node->space, a) && a->writable / 4 >= size->bytes + unsure;
}

/* A member that falls behind the retained log needs space for a second copy of the group. */
static bool is_outrunning(struct node_group *g, uint32_t id)
{
	const struct node_peer *p = kv__peer(g->node, id);
	struct paxos_status s;

	if (!p || !p->credit.account.known || fits_easily(g, &p->credit.account) ||
	    kv_replica_lag_bytes(g->replica, id) <= g->retain_bytes / 2 ||
	    !space_is_fit(credit_of(g->node, id), g->id))
		return false;
	kv_replica_status(g->replica, env_mono_ns(g->node->env), &s);
	return p->credit.account.writable / 2 <
	       kv__group_bytes(g) + s.log_bytes - u64_min(g->estimated_log_bytes, s.log_bytes);
}

static bool awaits_follower(struct node_group *g)
{
	const struct kv_members ids = members_of(g->node, g->id);
	uint64_t now = env_mono_ns(g->node->env), *since_ns = &g->space.outruns_ns;

	for (uint32_t i = 0; kv_replica_serving(g->replica) && i < ids.count; i++) {
		if (!is_outrunning(g, ids.ids[i]))
			continue;
		*since_ns = *since_ns ? *since_ns : now;
		return now - *since_ns < SPACE_SLOW_NS;
	}
	*since_ns = 0;
	return false;
}

static bool takes(struct kv_node *n, uint64_t bytes, bool needed)
{
	return !kv__space_look(n, KV_SPACE_OLD_NS)->known ||
	       space_takes(&n->space, bytes, needed) ||
	       (kv__space_look(n, NS_PER_MS) && space_takes(&n->space, bytes, needed));
}

int kv__admit(void *ctx, uint32_t group, enum kv_need need, uint64_t bytes)
{
	struct kv_node *n = ctx;
	struct space_request r = {.group = group, .need = need, .bytes = bytes};
	bool logs = kv_need_is_new(need) && bytes > 0;
	struct kv_members ids;
	int err;

	if (group >= n->group_count)
		return 0;
	if (need == KV_NEED_SENT && kv__has_left(n->list[group])) {
		n->list[group]->space.left_ns = env_mono_ns(n->env);
		if (space_is_ample(&n->space, kv__space_look(n, KV_SPACE_OLD_NS)))
			return 0;
		COVER_IF(former_member_keeps_its_margin, space_takes(&n->space, bytes, false));
		return ERR_NOSPACE;
	}
	if (need == KV_NEED_SENT)
		return takes(n, bytes, false) || takes(n, bytes, is_needed(n, group)) ? 0
										      : ERR_NOSPACE;
	if (logs && awaits_follower(n->list[group]))
		return ERR_BUSY;
	r.now_ns = env_mono_ns(n->env);
	for (ids = members_of(n, group); r.count < ids.count; r.count++)
		r.members[r.count] = credit_of(n, ids.ids[r.count]);
	r.leads = kv_replica_serving(n->list[group]->replica);
	COVER_IF(unlisted_members_admit,
		 r.leads && logs && !kv_members_same(&ids, &n->roster.groups[group].members));
	err = space_admit(&n->space, &r);
	if (!err && logs) {
		bool has_space = wal_has_room(n->wal, space_cost_of(&n->space, &r).logged);

		if (!has_space)
			kv__flush_make_room(n);
		err = space_admit_log(&n->space, has_space, r.now_ns);
	}
	n->counts.no_room += err == ERR_NOSPACE && kv_need_is_new(need);
	return err;
}
