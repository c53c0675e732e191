/* Admission: a leader takes a command only if the disks of the group's members have space for it.
 *
 * The leader has each member's last account, and counts what it has admitted since. Several leaders do
 * so at once, so each spends only its part of an account, and asks for the next one in time. */
#include "base/err.h"
#include "base/u64.h"
#include "kv/node/node_internal.h"

#define AMPLE_OLD_NS (1 * NS_PER_S)	  /* as KV_SPACE_OLD_NS, for an account that has much left */
#define TRUSTED_NS   (2 * KV_SPACE_OLD_NS) /* an older account refuses nothing for good */
#define SILENT_NS    (1 * NS_PER_S)	  /* then a member that owes its account is not up */
#define SLOW_NS	     (3 * NS_PER_S)	  /* a member whose log holds writers up longer is left behind */
#define WAIT_NS	     (8 * NS_PER_S)	  /* for space that is being freed; commands time out at 10 s */
#define CALM_NS	     (1 * NS_PER_S)	  /* without a refusal; then the next wait is a new one */
#define COMMAND_PART 512u /* of a segment, for each command: a small patch rewrites a whole block */

enum verdict { TAKES, ABSENT, DOWN, WAITS, FULL, VERDICTS };

struct member {
	struct space_credit *credit; /* NULL: it is not up */
	struct node_peer *peer;	     /* NULL: this node */
	bool borrows;		     /* the command is an overwrite, */
	uint64_t loan;		     /* and may take so much of a full disk */
};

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

static uint64_t part_of(const struct kv_account *a, uint64_t bytes)
{
	return bytes / (a->leaders + 1); /* one more may begin at any time */
}

static bool wants_account(const struct kv_node *n, const struct space_credit *c, uint64_t now_ns)
{
	const struct kv_account *a = &c->account;

	if (now_ns - c->heard_ns >= (kv__space_is_ample(n, a) ? AMPLE_OLD_NS : KV_SPACE_OLD_NS))
		return true;
	return a->known && (c->owed.stored > part_of(a, u64_min(a->writable, a->spare)) / 2 ||
			    c->owed.logged > part_of(a, a->intake) / 2);
}

static struct member member_of(struct kv_node *n, uint32_t id)
{
	uint64_t now = env_mono_ns(n->env);
	struct node_peer *p;

	if (id == n->cfg.id) {
		if (wants_account(n, &n->space.own, now))
			(void)kv__space_look(n, NS_PER_MS);
		return (struct member){.credit = &n->space.own};
	}
	p = kv__peer(n, id);
	if (!p || !p->up)
		return (struct member){.peer = p};
	if (!p->credit.untold && wants_account(n, &p->credit, now))
		kv__probe_ask(p);
	if (p->probe.sent_ns && now >= p->probe.sent_ns + SILENT_NS)
		return (struct member){.peer = p};
	return (struct member){.credit = &p->credit, .peer = p};
}

/* It also counts as down if it could not take the entries that it has missed. */
static bool is_down(const struct space_credit *c, uint32_t group)
{
	return kv_account_is_down(&c->account, group) ||
	       (c->account.known && c->lag > c->account.spare + c->account.writable &&
		!c->account.freeing);
}

static bool is_fit(struct member m, uint32_t group)
{
	return m.credit && !is_down(m.credit, group);
}

uint32_t kv__fit_successor(struct node_group *g)
{
	const struct paxos_member_status *best = NULL;
	struct paxos_status s;

	kv_replica_status(g->replica, env_mono_ns(g->node->env), &s);
	for (const struct paxos_member_status *x = s.members; x < s.members + s.member_count; x++) {
		struct member m = member_of(g->node, x->node);

		if (m.peer && is_fit(m, g->id) &&
		    (m.credit->untold || env_mono_ns(g->node->env) - m.credit->heard_ns < TRUSTED_NS) &&
		    (!best || x->accepted > best->accepted))
			best = x;
	}
	return best ? best->node : 0;
}

/* ---- verdicts ---- */

static uint64_t blocked_for(struct space_wait *w, uint64_t now_ns)
{
	if (w->since_ns == 0 || now_ns - w->last_ns >= CALM_NS)
		w->since_ns = now_ns;
	w->last_ns = now_ns;
	return now_ns - w->since_ns;
}

/* New data that has waited in vain must not end the wait of an overwrite. */
static struct space_wait *wait_of(struct member m)
{
	return m.borrows ? &m.credit->loan_wait : &m.credit->wait;
}

/* The member lacks the space. Is it worth waiting? */
static enum verdict lacking(struct member m, uint64_t now_ns)
{
	struct space_credit *c = m.credit;

	c->lacked_ns = now_ns;
	if (now_ns >= c->heard_ns + TRUSTED_NS)
		return WAITS;
	if (c->account.freeing)
		return blocked_for(wait_of(m), now_ns) < WAIT_NS ? WAITS : FULL;
	wait_of(m)->since_ns = 0;
	return FULL;
}

/* An overwrite frees as much as it stores, but only later. It may borrow the member's balance
 * down to two segments. `spare` is just that while the member frees space, and else half of all. */
static uint64_t borrowable(const struct kv_account *a, uint64_t segment)
{
	return a->freeing ? a->spare : 2 * (a->spare - u64_min(a->spare, segment));
}

static enum verdict judge_new(struct member m, struct space_cost cost, uint64_t now_ns)
{
	struct space_credit *c = m.credit;
	const struct kv_account *a = &c->account;
	uint64_t writable = u64_max(a->writable, m.loan);

	if (writable < cost.stored)
		return lacking(m, now_ns);
	if (c->owed.stored + cost.stored <= writable && c->owed.stored <= part_of(a, writable) &&
	    c->owed.logged + cost.logged <= a->intake && c->owed.logged <= part_of(a, a->intake)) {
		if (cost.logged > 0) { /* else it was only a question */
			wait_of(m)->since_ns = 0;
			c->is_slow = false;
		}
		return TAKES;
	}
	if (!m.peer)
		return blocked_for(wait_of(m), now_ns) < WAIT_NS ? WAITS : FULL;
	c->lacked_ns = now_ns; /* else a repeated request spends each account before its PREPARE */
	c->is_slow |= blocked_for(wait_of(m), now_ns) >= SLOW_NS;
	return c->is_slow ? ABSENT : WAITS;
}

static bool has_spare(const struct space_credit *c)
{
	return c->account.spare > 0 && c->owed.stored <= part_of(&c->account, c->account.spare);
}

static enum verdict judge(struct member m, uint32_t group, enum kv_need need, struct space_cost cost,
			  uint64_t now_ns)
{
	if (!m.credit)
		return ABSENT;
	if (!m.credit->account.known)
		return TAKES;
	if (need == KV_NEED_AGAIN && !has_spare(m.credit)) /* the next try needs a fresh account */
		m.credit->lacked_ns = now_ns;
	if (need == KV_NEED_AGAIN)
		return has_spare(m.credit) ? TAKES : is_down(m.credit, group) ? DOWN : WAITS;
	if (is_down(m.credit, group))
		return DOWN;
	if (need == KV_NEED_NEW)
		return judge_new(m, cost, now_ns);
	return need == KV_NEED_HISTORY && m.credit->account.writable < cost.stored ? FULL : TAKES;
}

/* Members that are down leave no majority, or this node is one of them, and hands over. */
static enum verdict without_majority(struct member *members, uint32_t count, uint32_t group,
				     bool hands_over, uint64_t now_ns)
{
	enum verdict v = FULL;

	for (struct member *m = members; m < members + count; m++) {
		if (!m->credit || !is_down(m->credit, group))
			continue;
		if (hands_over ? !m->peer && blocked_for(&m->credit->wait, now_ns) < WAIT_NS
			       : lacking(*m, now_ns) == WAITS)
			v = WAITS;
	}
	return v;
}

static void charge(struct space_credit *c, struct space_cost cost)
{
	c->owed.stored += cost.stored;
	c->owed.logged += cost.logged;
	c->asked.stored += cost.stored;
	c->asked.logged += cost.logged;
}

/* @bytes count what a command stores. The log needs at most one entry for it. */
static struct space_cost cost_of(const struct kv_node *n, enum kv_need need, uint64_t bytes)
{
	return (struct space_cost){bytes + n->space.segment / COMMAND_PART,
				   need == KV_NEED_NEW ? u64_min(bytes, n->space.segment / 4) : 0};
}

static enum verdict judge_group(struct kv_node *n, uint32_t group, enum kv_need need,
				uint64_t bytes, bool borrows)
{
	const struct kv_members ids = members_of(n, group);
	struct space_cost cost = cost_of(n, need, bytes);
	struct member members[GROUP_REPLICAS_MAX];
	uint64_t now = env_mono_ns(n->env);
	uint32_t said[VERDICTS] = {0};
	bool too_few, hands_over;

	for (uint32_t i = 0; i < ids.count; i++) {
		members[i] = member_of(n, ids.ids[i]);
		members[i].borrows = borrows;
		if (borrows && members[i].credit)
			members[i].loan = borrowable(&members[i].credit->account, n->space.segment);
		said[judge(members[i], group, need, cost, now)]++;
	}
	too_few = said[DOWN] > 0 && 2 * (ids.count - said[DOWN] - said[ABSENT]) <= ids.count;
	hands_over = !too_few && n->space.own.account.exhausted &&
		     kv_replica_serving(n->list[group]->replica);
	if (said[FULL] || said[WAITS])
		return said[FULL] ? FULL : WAITS;
	if (need == KV_NEED_NEW && (too_few || hands_over))
		return without_majority(members, ids.count, group, hands_over, now);
	if (too_few)
		return need == KV_NEED_AGAIN ? WAITS : FULL;
	for (uint32_t i = 0; need != KV_NEED_HISTORY && i < ids.count; i++)
		if (members[i].credit)
			charge(members[i].credit, cost);
	return TAKES;
}

/* Do the other members lack a majority without this node? */
static bool is_needed(struct kv_node *n, uint32_t group)
{
	const struct kv_members ids = members_of(n, group);
	uint32_t fit = 0;

	for (uint32_t i = 0; i < ids.count; i++)
		fit += ids.ids[i] != n->cfg.id && is_fit(member_of(n, ids.ids[i]), group);
	return kv_members_have(&ids, n->cfg.id) && 2 * fit <= ids.count;
}

/* By a cheap upper bound of the group's size, with a margin for its growth since the estimate. */
static bool fits_easily(const struct node_group *g, const struct kv_account *a)
{
	const struct engine_size *size = &g->stats.size;
	uint64_t unsure = size->guessed ? g->node->membership.engine_stats.block_bytes : 0;

	return kv__space_is_ample(g->node, a) && a->writable / 4 >= size->bytes + unsure;
}

/* A member that falls behind the retained log needs space for a second copy of the group. */
static bool is_outrunning(struct node_group *g, uint32_t id)
{
	const struct node_peer *p = kv__peer(g->node, id);
	struct paxos_status s;

	if (!p || !p->credit.account.known || fits_easily(g, &p->credit.account) ||
	    kv_replica_lag_bytes(g->replica, id) <= g->retain_bytes / 2 ||
	    !is_fit(member_of(g->node, id), g->id))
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
		return now - *since_ns < SLOW_NS;
	}
	*since_ns = 0;
	return false;
}

/* Its own log must be cut first. */
static enum verdict judge_log(struct kv_node *n, uint64_t bytes)
{
	if (wal_has_room(n->wal, bytes)) {
		n->space.log.since_ns = 0;
		return TAKES;
	}
	kv__flush_make_room(n);
	return blocked_for(&n->space.log, env_mono_ns(n->env)) < WAIT_NS ? WAITS : FULL;
}

int kv__admit(void *ctx, uint32_t group, enum kv_need need, uint64_t bytes)
{
	struct kv_node *n = ctx;
	bool borrows = need == KV_NEED_OVERWRITE;
	enum verdict v;

	need = borrows ? KV_NEED_NEW : need;
	if (group >= n->group_count)
		return 0;
	if (need == KV_NEED_SENT)
		return kv__space_takes(n, bytes, false) || kv__space_takes(n, bytes, is_needed(n, group))
			       ? 0
			       : ERR_NOSPACE;
	if (need == KV_NEED_NEW && bytes > 0 && awaits_follower(n->list[group]))
		return ERR_BUSY;
	v = judge_group(n, group, need, bytes, borrows);
	if (v == TAKES && need == KV_NEED_NEW && bytes > 0)
		v = judge_log(n, cost_of(n, need, bytes).logged);
	n->counts.no_room += v == FULL && need == KV_NEED_NEW;
	return v == TAKES ? 0 : v == WAITS ? ERR_BUSY : ERR_NOSPACE;
}
