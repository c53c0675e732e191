/* The first replica that enters an epoch sets the truth about it. All others, the chosen entries and
 * the disks are compared with that. */
#include <inttypes.h>

#include "base/mem.h"
#include "consensus/paxos_private.h"
#include "kv/replica/apply_epoch.h"
#include "kv/replica/store_engine.h"
#include "tests/sim/faults/sim_rescue.h"
#include "tests/sim/faults/sim_rot.h"
#include "tests/sim/faults/sim_traps.h"
#include "tests/sim/sim_lease.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/world/sim_disk.h"

static struct group {
	struct sim_epoch *latest;
	struct {
		uint64_t slot;
		paxos_ballot ballot; /* of its first proposal */
		uint32_t accepts;    /* at that ballot */
	} stop;			     /* that was proposed last */
} groups[GROUPS_MAX];

static struct kv_members members_of(const uint32_t *ids, uint32_t count)
{
	struct kv_members m = {.count = count};

	memcpy(m.ids, ids, sizeof(m.ids[0]) * count);
	return m;
}

static struct sim_epoch first_epoch(uint32_t group)
{
	const struct kv_layout_group *made = kv_layout_group(&sim_cluster.layout, group);
	const struct kv_roster *r = sim_roster();

	if (made)
		return (struct sim_epoch){.number = 1,
					  .level = 1,
					  .members = members_of(made->members, made->member_count)};
	if (group < r->group_count)
		return (struct sim_epoch){.number = r->groups[group].first_epoch,
					  .level = KV_LEVEL_SHARDS,
					  .members = r->groups[group].founders};
	if (!sim_rescue_forked)
		sim_violation("group %u runs, and no roster has it", group);
	return (struct sim_epoch){.level = KV_LEVEL_SHARDS};
}

struct sim_epoch *sim_epoch_latest(uint32_t group)
{
	if (!groups[group].latest) {
		struct sim_epoch e = first_epoch(group);

		groups[group].latest = mem_must_dup(&e, sizeof(e));
	}
	return groups[group].latest;
}

struct sim_epoch *sim_epoch_find(uint32_t group, uint64_t number)
{
	struct sim_epoch *e = sim_epoch_latest(group);

	while (e && e->number != number)
		e = e->before;
	return e;
}

/* The last epoch, up to @e, that has @node as a member; or NULL. */
static const struct sim_epoch *last_with(const struct sim_epoch *e, uint32_t node)
{
	while (e && !kv_members_have(&e->members, node))
		e = e->before;
	return e;
}

/* ---- disks ---- */

/* NULL: it is lost or damaged, and proves nothing. */
static const struct sim_disk *disk_of(uint32_t node)
{
	const struct sim_node *n = sim_node_of(node);

	return n && !n->damaged && !sim_rot_lost_engine(n) ? n->machine.disk : NULL;
}

static bool has_tombstone(const struct sim_disk *d, uint32_t group)
{
	return sim_disk_engine_has(d, group, STORE_KEY_RETIRED);
}

/* Rules 11 and 12. */
static void check_added(uint32_t group, const struct sim_epoch *from, const struct kv_members *to)
{
	for (uint32_t i = 0; i < to->count; i++) {
		const struct sim_disk *d = disk_of(to->ids[i]);

		if (!d || kv_members_have(&from->members, to->ids[i]))
			continue;
		if (has_tombstone(d, group) || sim_disk_engine_slot(d, group) < from->slot)
			sim_violation("group %u: a STOP adds node %u, which has no state on disk",
				      group, to->ids[i]);
		if (kv_roster_version_of(sim_disk_small(d, "roster")) <
		    sim_roster()->groups[group].since)
			sim_violation("group %u: a STOP adds node %u, whose roster on disk is older",
				      group, to->ids[i]);
	}
}

/* Rule 13. */
static void check_deletion(uint32_t group, uint32_t node)
{
	const struct sim_epoch *e = last_with(sim_epoch_latest(group), node);
	uint32_t count = 0;

	if (!e || !disk_of(node))
		return;
	e = e->after;
	if (!e)
		sim_violation("group %u: the member %u deletes its state", group, node);
	for (uint32_t i = 0; i < e->members.count; i++) {
		const struct sim_disk *d = disk_of(e->members.ids[i]);

		count += !d || sim_disk_engine_slot(d, group) >= e->slot;
	}
	if (2 * count <= e->members.count)
		sim_violation("group %u: node %u deletes its state, and only %u of %u new members "
			      "have the STOP on disk", group, node, count, e->members.count);
}

void sim_epochs_on_installed(uint32_t group)
{
	const struct sim_node *n = sim_self()->user;
	bool deleted = has_tombstone(n->machine.disk, group);

	if (deleted || sim_disk_engine_has(n->machine.disk, group, STORE_KEY_EPOCH))
		sim_level_need_mark("a state");
	if (deleted)
		check_deletion(group, sim_node_identity(n).id);
	sim_step(deleted ? SIM_STEP_TOMBSTONE : SIM_STEP_INSTALLED, group, 0);
}

/* ---- epochs ---- */

static void count_move(const struct paxos *p, const struct sim_epoch *e)
{
	const struct group *g = &groups[p->cfg.group];
	const struct kv_members *old = &e->before->members;
	uint32_t kept = 0;

	sim_tally.feats[SIM_FEAT_ADOPTED] +=
		g->stop.slot == e->slot && 2 * g->stop.accepts <= old->count;
	if (kv_members_same(old, &e->members))
		return;
	for (uint32_t i = 0; i < e->members.count; i++) {
		const struct sim_epoch *last = last_with(e->before, e->members.ids[i]);

		kept += last == e->before;
		sim_tally.feats[SIM_FEAT_CAME_BACK] += last && last != e->before;
	}
	sim_fault_note(SIM_FAULT_MOVE);
	sim_tally.feats[SIM_FEAT_DISJOINT] += kept == 0;
	sim_tally.feats[SIM_FEAT_GROWN] += old->count == 1 && e->members.count > 1;
	sim_tally.feats[SIM_FEAT_DESPITE_UNDO] +=
		sim_roster()->groups[p->cfg.group].move == KV_MOVE_UNDOING;
}

static void begin_epoch(const struct paxos *p)
{
	uint32_t group = p->cfg.group;
	struct sim_epoch *e = mem_must_alloc(sizeof(*e));

	*e = (struct sim_epoch){.number = p->cfg.epoch,
				.slot = p->cfg.epoch_slot,
				.members = members_of(p->cfg.members, p->cfg.member_count),
				.founder = p->next.founder,
				.founder_boot = p->next.founder_boot,
				.begin_ns = sim_now(),
				.level = p->cfg.level,
				.before = sim_epoch_latest(group)};
	groups[group].latest = e->before->after = e;
	sim_trace("group %u: epoch %" PRIu64 " begins behind slot %" PRIu64, group, e->number, e->slot);
	if (sim_lease_is_out(group) && !sim_lease_unchecked)
		sim_violation("group %u: the lease of a mount outlasts its epoch", group);
	if (e->level < e->before->level)
		sim_violation("group %u falls back to level %u", group, e->level);
	check_added(group, e->before, &e->members);
	count_move(p, e);
}

/* True: it is the first in its epoch. */
static bool check_epoch(const struct paxos *p)
{
	const struct sim_epoch *e = sim_epoch_find(p->cfg.group, p->cfg.epoch);

	sim_level_on_epoch(p->cfg.group, p->cfg.level);
	if (p->cfg.epoch > sim_epoch_latest(p->cfg.group)->number) {
		begin_epoch(p);
		return true;
	}
	if (!e || (!p->damaged && (e->slot != p->cfg.epoch_slot || e->level != p->cfg.level)) ||
	    e->members.count != p->cfg.member_count ||
	    memcmp(e->members.ids, p->cfg.members, sizeof(uint32_t) * e->members.count) != 0)
		sim_violation("group %u: two truths about epoch %" PRIu64, p->cfg.group, p->cfg.epoch);
	if (e->after && p->commit >= e->after->slot)
		sim_violation("group %u: epoch %" PRIu64 " goes on above its STOP", p->cfg.group,
			      e->number);
	return false;
}

/* Rules 10, 14 and 16. */
void sim_epochs_on_start(const struct paxos *p)
{
	static uint64_t births[NODES_MAX];
	const struct sim_node *n = sim_self()->user;
	uint32_t group = p->cfg.group, self = p->cfg.self;
	struct sim_epoch first = first_epoch(group);
	bool born = kv_members_have(&first.members, self) || /* or it has a snapshot of slot 0 */
		    (first.number > 1 && sim_disk_engine_has(n->machine.disk, group, STORE_KEY_RANGES));
	bool has_state = !has_tombstone(n->machine.disk, group) && (born || p->applied > 0);

	if (births[self] && births[self] != sim_node_identity(n).birth)
		sim_violation("a second data directory runs as node %u", self);
	births[self] = sim_node_identity(n).birth;
	if (has_state == p->cfg.dormant && !p->damaged)
		sim_violation("group %u starts %s a replica, against its disk", group,
			      has_state ? "without" : "with");
	(void)check_epoch(p);
}

void sim_epochs_on_chosen(uint32_t group, const struct paxos_entry *entry)
{
	const struct sim_epoch *e = sim_epoch_find(group, paxos_ballot_epoch(entry->ballot));

	if (!e || entry->slot <= e->slot || (e->after && entry->slot > e->after->slot))
		sim_violation("group %u slot %" PRIu64 ": chosen outside its epoch", group,
			      entry->slot);
	if (entry->kind == PAXOS_ROSTER)
		sim_roster_on_chosen(entry);
}

/* ---- steps ---- */

static void check_sender(const struct paxos_message *m)
{
	const struct sim_epoch *e = sim_epoch_find(m->group, m->epoch);

	if (m->type != PAXOS_LEARN && m->type != PAXOS_LEARN_REQUEST && m->type != PAXOS_COMPARE &&
	    (!e || !kv_members_have(&e->members, m->from) || !kv_members_have(&e->members, m->to)))
		sim_violation("group %u: a learner takes part: message %u from node %u to node %u",
			      m->group, m->type, m->from, m->to);
}

static void on_reign(const struct paxos *p)
{
	struct sim_epoch *e = sim_epoch_find(p->cfg.group, p->cfg.epoch);

	CHECK(e != NULL);
	if (!kv_members_have(&e->members, p->cfg.self))
		sim_violation("group %u: a learner leads", p->cfg.group);
	if (PAXOS_BALLOT_ROUND(p->ballot) != e->number << PAXOS_EPOCH_SHIFT)
		return;
	if (e->founded || e->founder != p->cfg.self || e->founder_boot != p->boot)
		sim_violation("group %u: the founder's round is used again, or by another process",
			      p->cfg.group);
	e->founded = true;
	sim_step(SIM_STEP_FOUNDED, p->cfg.group, 0);
}

static void on_stop(const struct paxos *p, const struct paxos_entry *entry, bool led)
{
	struct group *g = &groups[p->cfg.group];
	struct paxos_epoch next;
	struct kv_members to;

	if (!paxos_entry_stops(entry, g->latest->number, &next))
		return;
	sim_level_on_epoch(p->cfg.group, next.level);
	if (!led) {
		g->stop.accepts += entry->ballot == g->stop.ballot;
		sim_step(SIM_STEP_ACCEPTED, p->cfg.group, next.founder);
		return;
	}
	to = members_of(next.members, next.member_count);
	check_added(p->cfg.group, g->latest, &to);
	g->stop.slot = entry->slot;
	g->stop.ballot = entry->ballot;
	g->stop.accepts = 1;
	if (next.number == 2)
		sim_level_on_logging(p->cfg.group);
	sim_step(next.level > g->latest->level ? SIM_STEP_LEVEL : SIM_STEP_PROPOSED, p->cfg.group,
		 next.founder);
}

static void on_persist(const struct paxos *p, const struct paxos_persist *w, uint64_t led)
{
	if (paxos_ballot_epoch(w->promise ? w->ballot : w->entry->ballot) > 1 ||
	    (!w->promise && w->entry->kind > PAXOS_STOP_SIGN))
		sim_level_need_mark("a log record");
	if (!w->promise && w->entry->kind == PAXOS_STOP)
		on_stop(p, w->entry, w->entry->ballot == led);
}

void sim_epochs_on_step(const struct paxos *p, const struct paxos_event *ev,
			const struct paxos_update *up, uint64_t led)
{
	bool first = check_epoch(p);

	for (size_t i = 0; i < up->message_count; i++)
		check_sender(&up->messages[i]);
	if (p->state == PAXOS_ST_LEADING && p->ballot != led)
		on_reign(p);
	if (ev->kind == PAXOS_EV_CHANGE) {
		sim_tally.feats[SIM_FEAT_LEASED] += sim_lease_is_out(p->cfg.group);
		sim_step(SIM_STEP_ORDER, p->cfg.group, ev->epoch->founder);
	}
	for (size_t i = 0; i < up->persist_count; i++)
		on_persist(p, &up->persist[i], led);
	if (first)
		sim_step(SIM_STEP_CHOSEN, p->cfg.group, 0);
}
