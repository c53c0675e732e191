/* The steps of a rescue that change the survivors: halt, complete the logs, found, release. */
#include "base/timeouts.h"
#include "kv/lease_wire.h"
#include "kv/roster/rescue_internal.h"

/* ---- halting ---- */

static int halt_all(struct kv_rescue *r, struct msg *m)
{
	uint64_t number = KV_CLUSTER_NUMBER(r->roster.version);
	int err = 0;

	RESCUE_FOR_EACH(r, s)
		rescue__raise(&number, s->look.halt.number);
	r->halt = (struct kv_halt){env_random(r->cfg.env) | 1, (uint32_t)number + 1, r->cfg.dead};
	RESCUE_FOR_EACH(r, s)
		if (!err)
			err = rescue__call(r, s, (struct kv_rescue_request){.op = KV_RESCUE_HALT}, NULL,
					   m);
	static_assert(RESCUE_WAIT_NS >= 2 * KV_LEASE_NS, "a new epoch respects no old lease");
	if (!err && fiber_sleep(RESCUE_WAIT_NS) != 0)
		return msg_set(m, ERR_INTERRUPTED, "interrupted");
	return err;
}

static bool keeps_salvaged(const struct kv_rescue *r, uint32_t group)
{
	const struct kv_survivor *heir = kv_rescue_survivor(r, r->groups[group].heir);

	return heir && heir->look.salvaged.has[group];
}

/* Only what halted nodes say is final. It must not be worse than what the operator has agreed to. */
static int plan_again(struct kv_rescue *r, struct msg *m)
{
	enum kv_fate agreed[GROUPS_MAX];
	bool salvaged[GROUPS_MAX];
	int err;

	for (uint32_t i = 0; i < GROUPS_MAX; i++) {
		agreed[i] = r->groups[i].fate;
		salvaged[i] = keeps_salvaged(r, i);
	}
	err = rescue__take_stock(r, m);
	RESCUE_FOR_EACH(r, s)
		if (!err && s->look.halt.token != r->halt.token)
			err = msg_set(m, ERR_STALE, "node %u is new, or another rescue has begun",
				      s->look.node);
	for (uint32_t i = 0; !err && i < r->roster.group_count; i++)
		if (r->groups[i].fate > agreed[i] || (keeps_salvaged(r, i) && !salvaged[i]))
			err = msg_set(m, ERR_STALE, "group %u would lose more than was shown", i);
	return err ? err : kv_rescue_check(r, m);
}

/* ---- completing logs ---- */

struct page { /* of one witness */
	struct buf bytes;
	struct dec rest;
	bool salvaged; /* its entries may lack blocks that others have */
};

/* Phase 1: for each slot the entry with the highest ballot, as far as all pages reach. */
static uint64_t merge(struct page *pages, uint32_t count, uint64_t slots_max, bool with_stops,
		      struct buf *out)
{
	uint64_t slots = 0;

	for (; count > 0 && slots < slots_max && out->len < PAXOS_PAGE_BYTES; slots++) {
		struct kv_relic best = {0}, e;

		for (uint32_t i = 0; i < count; i++) {
			if (!kv_relic_next(&pages[i].rest, &e))
				return slots;
			if (e.ballot > best.ballot ||
			    (e.ballot == best.ballot && !pages[i].salvaged))
				best = e;
		}
		if (best.stop && !with_stops)
			break;
		kv_relic_encode(out, &best);
	}
	return slots;
}

/* Without a majority, the highest ballot of @slot may belong to an entry that was never chosen. */
static int check_unconfirmed(const struct kv_rescue *r, uint32_t group, uint64_t slot, struct msg *m)
{
	const struct kv_rescue_group *g = &r->groups[group];
	const struct kv_survivor *ahead = kv_rescue_survivor(r, g->ahead);

	if (!ahead || g->fate == KV_FATE_INTACT || slot > ahead->remains[group].commit)
		return 0;
	return msg_set(m, ERR_CONDITION,
		       "group %u: node %u cannot read slot %llu of its log, which node %u needs. "
		       "To keep the newer, damaged copy, stop node %u and add it to --dead; to lose "
		       "the changes from that slot on, do so with node %u",
		       group, g->ahead, (unsigned long long)slot, g->heir, g->heir, g->ahead);
}

/* The heir listens to all of its epoch, and the rescue takes the place of a STOP that they have. Other
 * members copy the heir. */
static int next_page(const struct kv_rescue *r, const struct kv_survivor *to, uint32_t group,
		     struct buf *out, uint64_t *slots, struct msg *m)
{
	const struct kv_rescue_group *g = &r->groups[group];
	const struct kv_remains *x = &to->remains[group];
	struct kv_rescue_request q = {KV_RESCUE_READ, .group = group, .slot = x->commit + 1};
	struct page *pages = mem_must_alloc(sizeof(*pages) * r->survivor_count);
	bool is_heir = to->look.node == g->heir, confirmed = false;
	uint32_t count = 0;
	int err = 0;

	RESCUE_FOR_EACH(r, s) {
		if (err || (is_heir ? !rescue__is_witness(r, s, group) : s->look.node != g->heir))
			continue;
		err = rescue__call(r, s, q, &pages[count].bytes, m);
		dec_init(&pages[count].rest, buf_slice(&pages[count].bytes));
		pages[count].salvaged = s->look.salvaged.has[group];
		confirmed |= pages[count].bytes.len > 0 && s->remains[group].commit >= q.slot;
		count += pages[count].bytes.len > 0;
	}
	if (!err && !confirmed)
		err = check_unconfirmed(r, group, q.slot, m);
	buf_reset(out);
	*slots = merge(pages, count, is_heir ? UINT64_MAX : g->kept - x->commit, !is_heir, out);
	buf_must(out);
	for (uint32_t i = 0; i < r->survivor_count; i++)
		buf_release(&pages[i].bytes);
	mem_free(pages);
	return err;
}

static int complete_log(const struct kv_rescue *r, struct kv_survivor *s, uint32_t group, struct msg *m)
{
	struct buf page = BUF_INIT;
	uint64_t slots;
	int err = 0;

	while (!err && (err = next_page(r, s, group, &page, &slots, m)) == 0 && slots > 0) {
		struct kv_rescue_request q = {KV_RESCUE_DICTATE, .group = group,
					      .slot = s->remains[group].commit + 1,
					      .bytes = buf_slice(&page)};

		err = rescue__call(r, s, q, NULL, m);
		s->remains[group].commit += slots;
	}
	buf_release(&page);
	return err;
}

/* After an unfinished run, a group that seems intact may have been cut by that run. */
void rescue__keep_doubts(struct kv_rescue *r, struct slice all)
{
	struct kv_doubt x;
	struct dec d;

	dec_init(&d, all);
	while (kv_doubt_next(&d, &x))
		if (x.group < r->roster.group_count &&
		    (r->resumed || r->groups[x.group].fate != KV_FATE_INTACT ||
		     x.other >= r->roster.group_count ||
		     r->groups[x.other].fate != KV_FATE_INTACT))
			kv_doubt_encode(&r->doubts, &x);
	buf_must(&r->doubts);
}

static int gather_group(struct kv_rescue *r, uint32_t group, struct msg *m)
{
	struct kv_rescue_group *g = &r->groups[group];
	struct kv_survivor *heir = kv_rescue_survivor(r, g->heir);
	bool leaps = r->groups[0].fate != KV_FATE_INTACT;
	struct kv_rescue_request q = {KV_RESCUE_EXAMINE, .group = group, .flag = leaps};
	struct buf doubts = BUF_INIT;
	int err = 0;

	if (g->fate != KV_FATE_EMPTY) {
		err = complete_log(r, heir, group, m);
		q.slot = g->kept = heir->remains[group].commit;
	}
	if (!err)
		err = rescue__examine_heir(r, q, &doubts, m);
	if (leaps)
		rescue__raise(&r->inodes, heir->remains[group].inodes + KV_RESCUE_INODE_LEAP);
	buf_must(&doubts);
	rescue__keep_doubts(r, buf_slice(&doubts));
	buf_release(&doubts);
	RESCUE_FOR_EACH(r, s)
		if (!err && s != heir && s->remains[group].sound &&
		    kv_members_have(&g->members, s->look.node))
			err = complete_log(r, s, group, m);
	return err;
}

/* Only completed logs tell who owns what. */
static int plan_shards_again(struct kv_rescue *r, struct msg *m)
{
	struct kv_rescue_place *agreed = r->places;
	int err = 0;

	r->places = NULL;
	kv_rescue_plan_shards(r);
	for (uint32_t p = 0; r->places && !err && p < KV_PLACES; p++)
		if (r->places[p].fate > (agreed ? agreed[p].fate : KV_SHARD_KEPT))
			err = msg_set(m, ERR_STALE, "shard %04x would lose more than was shown", p);
	mem_free(agreed);
	return err;
}

int kv_rescue_gather(struct kv_rescue *r, struct msg *m)
{
	int err = kv_rescue_check(r, m);

	CHECK(r->needed);
	buf_reset(&r->silent); /* the operator may have thought for long */
	if (!err)
		err = rescue__roll_call(r, m);
	if (!err)
		err = halt_all(r, m);
	if (!err)
		err = plan_again(r, m);
	buf_reset(&r->doubts); /* completed logs may have settled those of the survey */
	for (uint32_t group = 0; !err && group < r->roster.group_count; group++)
		err = gather_group(r, group, m);
	return err ? err : plan_shards_again(r, m);
}

/* ---- founding and releasing ---- */

/* A member that lags behind the heir's log fetches a snapshot later. */
static int found_group(const struct kv_rescue *r, uint32_t group, struct msg *m)
{
	const struct kv_rescue_group *g = &r->groups[group];
	struct kv_rescue_request q = {.op = KV_RESCUE_FOUND,
				      .group = group,
				      .kept = g->kept,
				      .slot = g->slot,
				      .epoch = r->epoch,
				      .inodes = r->inodes,
				      .members = g->members,
				      .flag = g->fate == KV_FATE_EMPTY};
	uint8_t places[KV_PLACES_SIZE];
	int err = 0;

	if (r->places && group > 0) {
		kv_rescue_places_of(r, group, places);
		q.bytes = slice_of(places, sizeof(places));
	}
	RESCUE_FOR_EACH(r, s) {
		const struct kv_remains *x = &s->remains[group];
		bool ready = kv_members_have(&g->members, s->look.node) && x->sound &&
			     x->commit == g->kept;

		if (!err && (s->look.node == g->heir || ready))
			err = rescue__call(r, s, q, NULL, m);
	}
	return err;
}

int kv_rescue_finish(struct kv_rescue *r, struct msg *m)
{
	struct kv_rescue_request q = {.op = KV_RESCUE_RELEASE};
	struct buf bytes = BUF_INIT;
	struct kv_roster next;
	int err = 0;

	kv_rescue_roster(r, &next);
	kv_roster_encode(&bytes, &next);
	kv_roster_release(&next);
	buf_must(&bytes);
	q.bytes = buf_slice(&bytes);
	for (uint32_t group = 0; !err && group < r->roster.group_count; group++)
		err = found_group(r, group, m);
	RESCUE_FOR_EACH(r, s)
		if (!err)
			err = rescue__call(r, s, q, NULL, m);
	buf_release(&bytes);
	return err;
}
