/* What the consensus cores must do in and after a rescue. */
#include <inttypes.h>

#include "base/crc32c.h"
#include "consensus/paxos_private.h"
#include "kv/node/node_internal.h"
#include "kv/replica/apply_rescue.h"
#include "tests/sim/faults/sim_rescue.h"
#include "tests/sim/sim_lease.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/world/sim_disk.h"
#include "txn/machine/tsm_internal.h"

struct chosen { /* by a majority; the epoch tells the histories apart */
	uint64_t key[3];
	uint32_t crc;
	UT_hash_handle hh;
};

bool sim_rescue_forked;
static bool watching;
static struct chosen *all_chosen;
static struct paxos *cores[SIM_NODES_MAX + 1][GROUPS_MAX]; /* by machine, as of their last step */
static struct buf doubts;				   /* of the last run, */
static bool is_cut[GROUPS_MAX];				   /* and its groups that are not intact */

void sim_rescue_watch_start(void)
{
	watching = true;
}

/* With @is, it is chosen now. */
static bool was_chosen(uint32_t group, const struct paxos_entry *e, bool is)
{
	struct chosen x = {.key = {group, paxos_ballot_epoch(e->ballot), e->slot},
			   .crc = crc32c(e->kind, e->data, e->len)};
	struct chosen *found;

	HASH_FIND(hh, all_chosen, x.key, sizeof(x.key), found);
	if (!found && is) {
		found = mem_must_dup(&x, sizeof(x));
		HASH_ADD(hh, all_chosen, key, sizeof(x.key), found);
	}
	return found && found->crc == x.crc;
}

/* The machine that runs with the chosen value of @slot; or 0. A rescue may drop a STOP. */
static uint32_t holder_of(uint32_t group, uint64_t slot)
{
	for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
		const struct kv_node *kv = sim_cluster.nodes[i].kv;
		struct paxos *p = kv && kv->groups[group] ? cores[i][group] : NULL;
		const struct paxos_entry *e =
			p && paxos__in_window(p, slot) ? paxos__slot(p, slot)->entry : NULL;

		if ((p && p->commit >= slot && !e) ||
		    (e && e->kind != PAXOS_STOP && was_chosen(group, e, false)))
			return i;
	}
	return 0;
}

void sim_rescue_on_gathered(const struct kv_rescue *r)
{
	CHECK(buf_set(&doubts, buf_slice(&r->doubts)) == 0);
	for (uint32_t group = 0; group < r->roster.group_count; group++) {
		uint64_t slot = r->groups[group].kept + 1;

		is_cut[group] = r->groups[group].fate != KV_FATE_INTACT;
		if (holder_of(group, slot))
			sim_violation("group %u: the rescue drops slot %" PRIu64 " of machine %u",
				      group, slot, holder_of(group, slot));
		if (r->epoch < sim_epoch_latest(group)->number + KV_RESCUE_EPOCH_LEAP / 2)
			sim_violation("group %u: the dead can reach the rescue's epoch", group);
	}
}

static bool is_listed(struct txn_id id)
{
	struct kv_doubt x;
	struct dec d;

	dec_init(&d, buf_slice(&doubts));
	while (kv_doubt_next(&d, &x))
		if (txn_id_eq(id, txn_id_of(x.client, x.sequence)))
			return true;
	return false;
}

/* Mounts raise the floor too, a moment later. Only a founding has no clock. */
void sim_rescue_on_entry(const struct tsm *t)
{
	if (!sim_rescue_forked || t->entry_clock != 0)
		return;
	if (t->floor < KV_IDS_PER_NUMBER)
		sim_violation("group %u is founded, and admits old sessions", t->cfg.group);
	for (const struct tx *tx = t->txs; tx; tx = tx->hh.next)
		if (tx->writes && (is_cut[t->cfg.group] || is_cut[tx->coordinator]) &&
		    !is_listed(tx->id))
			sim_violation("group %u: a transaction in doubt is not listed", t->cfg.group);
}

/* A replica that has lost its state goes on voting in the epoch of its promise. */
static bool is_lost_in_old_epoch(const struct sim_node *n, const struct paxos *p)
{
	return p->cfg.epoch < KV_RESCUE_EPOCH_LEAP && n->kv &&
	       kv_replica_damage(n->kv->list[p->cfg.group]->replica, NULL) == KV_LOST;
}

static void check_conduct(const struct paxos *p, const struct paxos_update *up)
{
	const struct sim_node *n = sim_self()->user;
	const struct sim_disk *d = n->machine.disk;
	bool active = !paxos__is_halted(p) || p->state != PAXOS_ST_FOLLOWER || p->leader != 0;

	if (active && p->cfg.epoch < KV_RESCUE_EPOCH_LEAP && sim_disk_small(d, "rescue").len > 0)
		sim_violation("group %u: a survivor takes part in an old epoch", p->cfg.group);
	if (active && p->cfg.epoch > KV_RESCUE_EPOCH_LEAP &&
	    KV_CLUSTER_NUMBER(kv_roster_version_of(sim_disk_small(d, "roster"))) == 0)
		sim_violation("group %u: a new epoch runs without its roster on disk", p->cfg.group);
	if (up->persist_count && p->cfg.epoch_slot < p->log_start &&
	    sim_disk_engine_slot(d, p->cfg.group) < p->cfg.epoch_slot && !is_lost_in_old_epoch(n, p))
		sim_violation("group %u: the log has an epoch whose state is not on disk", p->cfg.group);
}

void sim_rescue_on_step(struct paxos *p, const struct paxos_event *ev, const struct paxos_update *up)
{
	if (watching)
		cores[sim_self()->machine->id][p->cfg.group] = p;
	if (ev->kind == PAXOS_EV_HALT) {
		sim_level_need_mark("a halt");
		sim_rescue_forked = sim_lease_unchecked = true;
	}
	if (sim_rescue_forked)
		check_conduct(p, up);
	for (size_t i = 0; watching && !paxos__is_halted(p) && i < up->committed_count; i++)
		if (!was_chosen(p->cfg.group, up->committed[i], true))
			sim_violation("group %u slot %" PRIu64 ": two values in one epoch", p->cfg.group,
				      up->committed[i]->slot);
}
