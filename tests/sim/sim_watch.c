/* Checked here:
 *  - consensus/invariants.c after each step of a core, txn/machine/tsm_audit.c after each entry;
 *  - agreement: all replicas of a group are given the same entry for a slot;
 *  - all replicas come to the same state: the engine's batch of a slot is the same bytes everywhere;
 *  - at most one replica of a group holds a valid lease at any moment;
 *  - no node whose disk was left alone starts with less than it had acknowledged or promised.
 */
#include "kv/node/node_internal.h"
#include "tests/sim/sim_watch.h"

#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "consensus/paxos_private.h"
#include "kv/replica/apply.h"
#include "tests/sim/faults/sim_attack.h"
#include "tests/sim/faults/sim_fork.h"
#include "tests/sim/faults/sim_rescue.h"
#include "tests/sim/faults/sim_rot.h"
#include "tests/sim/faults/sim_traps.h"
#include "tests/sim/sim_cluster.h"
#include "tests/sim/sim_lease.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/sim_moments.h"
#include "tests/sim/sim_places.h"
#include "tests/sim/workloads/sim_fs.h"
#include "tests/sim/workloads/sim_tenant.h"
#include "tests/sim/world/sim_disk.h"
#include "tests/sim/world/sim_internal.h"
#include "txn/machine/tsm_internal.h"

#define CORES_MAX 512u
#define LATE_NS	  (5 * NS_PER_S)

struct core { /* a consensus core that is alive */
	struct paxos *p;
	struct sim_proc *proc;
	struct paxos_audit audit;
	bool audited;
	uint64_t stepped_ns;	  /* world */
	uint64_t silent_until_ns; /* on its own clock */
};

struct mark { /* what is known of a slot */
	uint32_t entry, batch; /* CRCs; */
	bool has_entry, has_batch;
	uint8_t stored; /* a bit for each member of the epoch that has written a value */
};

struct group {
	struct mark *marks; /* by slot */
	uint64_t cap;
	uint64_t acked[NODES_MAX]; /* by node: slots that it said were on its disk, */
	uint64_t acked_epoch[NODES_MAX];
	paxos_ballot promised[NODES_MAX];
	uint64_t lost[NODES_MAX];  /* the highest of them that was gone at a start */
	uint64_t heard[NODES_MAX]; /* of those slots, what has reached another node */
};

struct sim_watch_stats sim_watch_stats;
static struct core cores[CORES_MAX];
static unsigned core_count;
static struct group groups[GROUPS_MAX];
static bool forgot[NODES_MAX];
static uint64_t answered_ns[NODES_MAX];

static struct mark *mark_of(uint32_t group, uint64_t slot)
{
	struct group *g = &groups[group];

	CHECK(group < GROUPS_MAX && slot < (1u << 28));
	if (slot >= g->cap) {
		uint64_t cap = slot * 2 + 1024;

		g->marks = mem_must_realloc(g->marks, cap * sizeof(*g->marks));
		memset(g->marks + g->cap, 0, (cap - g->cap) * sizeof(*g->marks));
		g->cap = cap;
	}
	return &g->marks[slot];
}

/* ---- cores ---- */

static bool is_damaged(void)
{
	return ((const struct sim_node *)sim_self()->user)->damaged;
}

static uint32_t value_crc(const struct paxos_entry *e)
{
	return crc32c(crc32c(0, &e->kind, sizeof(e->kind)), e->data, e->len);
}

static void forget(unsigned i)
{
	cores[i] = cores[--core_count];
}

static struct core *core_of(const struct paxos *p)
{
	for (unsigned i = 0; i < core_count; i++)
		if (cores[i].p == p)
			return &cores[i];
	return NULL;
}

int __real_paxos_start(struct paxos *p, uint64_t applied, bool fresh, uint64_t now_ns);
int __wrap_paxos_start(struct paxos *p, uint64_t applied, bool fresh, uint64_t now_ns);
void __real_paxos_free(struct paxos *p);
void __wrap_paxos_free(struct paxos *p);
int __real_paxos_step(struct paxos *p, const struct paxos_event *ev, struct paxos_update *up);
int __wrap_paxos_step(struct paxos *p, const struct paxos_event *ev, struct paxos_update *up);

/* A state that it has installed since may hold the lost slots, before anybody could tell it. */
bool sim_watch_forgot(const struct sim_node *n)
{
	uint32_t id = sim_node_identity(n).id;

	for (uint32_t i = 0; n->kv && i < n->kv->group_count; i++)
		if (groups[i].lost[id] > n->kv->list[i]->installed)
			return true;
	return forgot[id];
}

uint64_t sim_watch_answered_ns(const struct sim_node *n)
{
	return answered_ns[sim_node_identity(n).id];
}

static void raise(uint64_t *to, uint64_t v, uint32_t node)
{
	if (v <= *to)
		return;
	*to = v;
	answered_ns[node] = sim_now();
}

/* What it has accepted above the STOP of an epoch is void once it has left that epoch. */
static void leave_epoch(const struct paxos *p, uint64_t now_in)
{
	struct group *g = &groups[p->cfg.group];
	const struct sim_epoch *e;

	if (g->acked_epoch[p->cfg.self] >= now_in)
		return;
	e = sim_epoch_find(p->cfg.group, g->acked_epoch[p->cfg.self]);
	if (e && e->after)
		g->acked[p->cfg.self] = u64_min(g->acked[p->cfg.self], e->after->slot);
	g->acked_epoch[p->cfg.self] = now_in;
}

static void check_memory(const struct paxos *p)
{
	struct group *g = &groups[p->cfg.group];
	uint64_t last = p->window.last > p->applied ? p->window.last : p->applied;

	leave_epoch(p, p->cfg.epoch);
	if (last >= g->acked[p->cfg.self] && p->promised >= g->promised[p->cfg.self])
		return;
	if (!is_damaged() || ((const struct sim_node *)sim_self()->user)->log_rot_only)
		sim_violation("group %u of node %u has forgotten: slot %llu of %llu, "
			      "promise %llx of %llx",
			      p->cfg.group, p->cfg.self, (unsigned long long)last,
			      (unsigned long long)g->acked[p->cfg.self],
			      (unsigned long long)p->promised,
			      (unsigned long long)g->promised[p->cfg.self]);
	if (last < u64_min(g->acked[p->cfg.self], g->heard[p->cfg.self]))
		g->lost[p->cfg.self] = u64_min(g->acked[p->cfg.self], g->heard[p->cfg.self]);
	forgot[p->cfg.self] |= p->promised < g->promised[p->cfg.self];
}

/* What a replica answers is what it must never forget. */
static void note_answers(const struct paxos *p, const struct paxos_update *up)
{
	struct group *g = &groups[p->cfg.group];

	for (size_t i = 0; i < up->message_count; i++) {
		const struct paxos_message *m = &up->messages[i];

		leave_epoch(p, m->epoch);
		if (m->type == PAXOS_ACCEPTED)
			raise(&g->acked[p->cfg.self], m->last, p->cfg.self);
		if (m->type == PAXOS_ACCEPTED || m->type == PAXOS_PROMISE)
			raise(&g->promised[p->cfg.self], m->ballot, p->cfg.self);
	}
}

/* Nobody can tell a node that it has lost what nobody has heard of. */
static void note_heard(const struct paxos_message *m)
{
	uint64_t *heard = &groups[m->group].heard[m->from];

	*heard = u64_max(*heard, m->last);
}

/* A start leaves the blocks of applied entries in their cells. A follower gets what the log reads. */
static bool teaches_other(const struct paxos *p, const struct paxos_entry *e, uint32_t chosen)
{
	struct paxos_entry *read = NULL;
	bool differs = value_crc(e) != chosen;

	if (differs && sim_cluster.cfg.cells && e->len > BLOCK_SIZE)
		differs = p->cfg.read_entry(p->cfg.read_ctx, e->slot, &read) == 0 &&
			  value_crc(read) != chosen;
	paxos_entry_unref(read);
	return differs;
}

/* The highest slot up to @applied for which the log has a value that was not chosen; or 0. */
static uint64_t last_unchosen(const struct paxos *p, uint64_t applied)
{
	uint64_t last = 0;

	for (size_t i = 0; i < p->restored_count; i++) {
		const struct paxos_entry *e = p->restored[i];
		const struct mark *m = mark_of(p->cfg.group, e->slot);
		bool wrong = e->slot <= applied && m->has_entry && teaches_other(p, e, m->entry);

		for (size_t k = 0; wrong && k < p->restored_count; k++)
			wrong = p->restored[k]->slot != e->slot || p->restored[k]->ballot <= e->ballot;
		if (wrong)
			last = u64_max(last, e->slot);
	}
	return last;
}

int __wrap_paxos_start(struct paxos *p, uint64_t applied, bool fresh, uint64_t now_ns)
{
	uint64_t unchosen = is_damaged() ? 0 : last_unchosen(p, applied);
	int err = __real_paxos_start(p, applied, fresh, now_ns);

	for (unsigned i = core_count; i > 0; i--)
		if (cores[i - 1].proc->dead)
			forget(i - 1);
	CHECK(core_count < CORES_MAX);
	cores[core_count++] = (struct core){
		.p = p, .proc = sim_self(), .silent_until_ns = fresh ? 0 : now_ns + p->cfg.timing.lease};
	if (err || sim_rescue_forked)
		return err;
	sim_tally.feats[SIM_FEAT_UNCHOSEN] += unchosen > 0;
	if (unchosen >= p->log_start)
		sim_violation("group %u slot %llu: the log would teach a value that was not chosen",
			      p->cfg.group, (unsigned long long)unchosen);
	sim_epochs_on_start(p);
	check_memory(p);
	return 0;
}

void __wrap_paxos_free(struct paxos *p)
{
	struct core *c = core_of(p);

	if (c)
		forget((unsigned)(c - cores));
	__real_paxos_free(p);
}

static void note_stored(const struct paxos *p, const struct paxos_entry *entry)
{
	const struct sim_epoch *e = sim_epoch_find(p->cfg.group, paxos_ballot_epoch(entry->ballot));

	for (uint32_t i = 0; e && i < e->members.count; i++)
		if (e->members.ids[i] == p->cfg.self)
			mark_of(p->cfg.group, entry->slot)->stored |= (uint8_t)(1u << i);
	if (entry->kind == PAXOS_ROSTER)
		sim_roster_on_stored(entry);
}

static void check_quorum(uint32_t group, const struct paxos_entry *entry)
{
	const struct sim_epoch *e = sim_epoch_find(group, paxos_ballot_epoch(entry->ballot));

	if (e && 2u * __builtin_popcount(mark_of(group, entry->slot)->stored) <= e->members.count)
		sim_violation("group %u slot %llu: chosen without a majority of its members", group,
			      (unsigned long long)entry->slot);
}

static void check_committed(const struct paxos *p, const struct paxos_entry *e)
{
	struct mark *m = mark_of(p->cfg.group, e->slot);
	uint32_t crc = value_crc(e);
	bool first = !m->has_entry;

	sim_watch_stats.entries++;
	if (m->has_entry && m->entry != crc)
		sim_violation("group %u slot %llu: two values were chosen", p->cfg.group,
			      (unsigned long long)e->slot);
	m->has_entry = true;
	m->entry = crc;
	if (first) {
		check_quorum(p->cfg.group, e);
		sim_epochs_on_chosen(p->cfg.group, e);
	}
}

static bool holds_lease(const struct core *c)
{
	return !c->proc->dead && c->p->cfg.timing.lease > 0 &&
	       paxos_lease_valid(c->p, sim_clock_mono(&c->proc->machine->clock));
}

static void check_leases(const struct core *c)
{
	if (!holds_lease(c))
		return;
	if (c->p->cfg.epoch < sim_epoch_latest(c->p->cfg.group)->number)
		sim_violation("group %u: a leader's lease outlasts its epoch", c->p->cfg.group);
	for (unsigned i = 0; i < core_count; i++) {
		const struct core *o = &cores[i];

		if (o != c && o->p->cfg.group == c->p->cfg.group && holds_lease(o))
			sim_violation("group %u: %s and %s hold leases", c->p->cfg.group,
				      c->proc->name, o->proc->name);
	}
}

/* Only pre-votes show it: a hand-over waives the silence, and has none. */
static void check_silence(const struct core *c, const struct paxos_update *up)
{
	for (size_t i = 0; c->p->now_ns < c->silent_until_ns && i < up->message_count; i++) {
		const struct paxos_message *m = &up->messages[i];

		if (m->type == PAXOS_PREVOTE || (m->type == PAXOS_PREVOTE_REPLY && m->ok))
			sim_violation("group %u: it votes within a lease time of its start", m->group);
	}
}

static void count_return(struct core *c, bool led)
{
	const struct sim_epoch *e = sim_epoch_find(c->p->cfg.group, c->p->cfg.epoch);

	if (e && e->after && paxos__is_member(c->p) && sim_now() - c->stepped_ns > LATE_NS &&
	    sim_now() - e->after->begin_ns > LATE_NS) {
		sim_tally.feats[SIM_FEAT_RETURNED]++;
		sim_tally.feats[SIM_FEAT_RETURNED_LEADER] += led;
	}
	c->stepped_ns = sim_now();
}

static uint64_t last_committed(const struct paxos_update *up)
{
	return up->committed_count ? up->committed[up->committed_count - 1]->slot : 0;
}

int __wrap_paxos_step(struct paxos *p, const struct paxos_event *ev, struct paxos_update *up)
{
	uint64_t led = p->state == PAXOS_ST_LEADING ? p->ballot : 0;
	int err = __real_paxos_step(p, ev, up);
	struct core *c = core_of(p);

	sim_watch_stats.steps++;
	if (!c)
		return err;
	if (err) {
		c->audited = false;
		return err;
	}
	if (!c->audited)
		c->audit = (struct paxos_audit){0};
	c->audited = true;
	paxos_audit(p, &c->audit);
	if (up->verdict == PAXOS_DIFFERS && !sim_fork_begun)
		sim_violation("group %u: node %u has another history", p->cfg.group, ev->message->from);
	sim_rescue_on_step(p, ev, up);
	if (sim_rescue_forked)
		return 0;
	count_return(c, led != 0);
	check_silence(c, up);
	sim_epochs_on_step(p, ev, up, led);
	note_answers(p, up);
	if (ev->kind == PAXOS_EV_MESSAGE && ev->message->type == PAXOS_ACCEPTED)
		note_heard(ev->message);
	for (size_t i = 0; i < up->persist_count; i++)
		if (!up->persist[i].promise)
			note_stored(p, up->persist[i].entry);
	for (size_t i = 0; i < up->committed_count; i++)
		check_committed(p, up->committed[i]);
	if (up->role_changed || up->committed_count) {
		uint64_t v[3] = {p->cfg.group, p->cfg.self, last_committed(up)};

		sim_hash(v, sizeof(v));
	}
	if (up->role_changed && p->state == PAXOS_ST_LEADING)
		sim_watch_stats.elections++;
	check_leases(c);
	sim_sight_step(p, ev, led);
	return err;
}

/* ---- state machines ---- */

/* Replicas commit their batches at different slots, so the writes of each entry are compared. No
 * thread waits within an entry: one at a time is under way. */
static struct {
	const struct tsm *tsm;
	uint64_t slot;
	uint32_t sum; /* of the CRCs of its writes */
	bool unread;  /* the sum lacks a block whose cell has rotted */
} running;

static void check_writes(uint32_t group, uint64_t slot, uint32_t crc)
{
	struct mark *m = mark_of(group, slot);

	if (m->has_batch && m->batch != crc)
		sim_violation("group %u slot %llu: %s came to another state than others", group,
			      (unsigned long long)slot, sim_self()->name);
	m->has_batch = true;
	m->batch = crc;
	sim_hash(&crc, sizeof(crc));
}

typeof(tsm_begin_entry) __real_tsm_begin_entry, __wrap_tsm_begin_entry;
typeof(tsm_end_entry) __real_tsm_end_entry, __wrap_tsm_end_entry;
typeof(engine_put) __real_engine_put, __wrap_engine_put;
typeof(engine_del) __real_engine_del, __wrap_engine_del;

void __wrap_tsm_begin_entry(struct tsm *t, uint64_t slot, uint64_t clock_ns)
{
	running.tsm = t;
	running.slot = slot;
	running.sum = 0;
	running.unread = false;
	__real_tsm_begin_entry(t, slot, clock_ns);
}

void __wrap_engine_put(struct engine_group *g, enum engine_table t, struct slice key,
		       struct slice value)
{
	running.sum += crc32c(~crc32c(t, key.p, key.len), value.p, value.len);
	__real_engine_put(g, t, key, value);
}

SIM_WRAP(void, engine_put_joined,
	 (struct engine_group *g, enum engine_table t, struct slice key, struct slice head,
	  struct slice tail))
{
	running.sum += crc32c(crc32c(~crc32c(t, key.p, key.len), head.p, head.len), tail.p, tail.len);
	__real_engine_put_joined(g, t, key, head, tail);
}

/* A replica without a cell for that block puts a copy instead. */
SIM_WRAP(bool, engine_move_block, (struct engine_group * g, struct slice from, struct slice to))
{
	struct buf value = BUF_INIT;

	if (!__real_engine_move_block(g, from, to))
		return false;
	running.unread |= engine_get(g, TABLE_BLOCK, to, &value) != 0;
	running.sum += crc32c(~crc32c(TABLE_BLOCK, to.p, to.len), value.data, value.len);
	buf_release(&value);
	return true;
}

void __wrap_engine_del(struct engine_group *g, enum engine_table t, struct slice key)
{
	running.sum += crc32c(t, key.p, key.len);
	__real_engine_del(g, t, key);
}

int __wrap_tsm_end_entry(struct tsm *t)
{
	int err = __real_tsm_end_entry(t);

	CHECK(running.tsm == t);
	if (running.slot == sim_epoch_latest(t->cfg.group)->slot &&
	    !mark_of(t->cfg.group, running.slot)->has_batch)
		sim_tally.feats[SIM_FEAT_IN_DOUBT] += t->coords != NULL;
	if (!err && !sim_rescue_forked && !running.unread)
		check_writes(t->cfg.group, running.slot, running.sum);
	tsm_audit(t);
	if (!err)
		sim_lease_on_entry(t);
	sim_fs_on_entry(t);
	sim_moments_on_entry(t);
	sim_rescue_on_entry(t);
	sim_attack_on_entry(t);
	sim_places_on_entry(t);
	sim_tenant_on_entry(t);
	return err;
}

/* ---- engines ---- */

static void on_committed(struct sim_disk *d, uint32_t group, uint64_t slot, uint32_t crc)
{
	(void)d;
	sim_watch_stats.batches++;
	if (slot == 0) /* the initial state */
		check_writes(group, slot, crc);
}

static void on_installed(struct sim_disk *d, uint32_t group, uint64_t slot)
{
	sim_watch_stats.snapshots++;
	sim_rot_on_installed(d, group);
	sim_trace("disk %s: group %u installed at slot %llu", sim_disk_name(d), group,
		  (unsigned long long)slot);
	if (!sim_rescue_forked)
		sim_epochs_on_installed(group);
}

static void on_reverted(struct sim_disk *d, uint32_t group, uint64_t slot)
{
	sim_trace("disk %s: group %u is back at slot %llu", sim_disk_name(d), group,
		  (unsigned long long)slot);
}

void sim_watch_init(void)
{
	static const struct sim_engine_watch watch = {
		.committed = on_committed,
		.installed = on_installed,
		.reverted = on_reverted,
	};

	sim_engine_watch = &watch;
}

/* ---- the log ---- */

struct wal;
struct wal_segment;

SIM_WRAP(void, wal__damaged, (struct wal * w, struct wal_segment *s))
{
	if (!is_damaged())
		sim_violation("a sound log counts as damaged");
	__real_wal__damaged(w, s);
}
