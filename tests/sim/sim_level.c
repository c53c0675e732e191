/* Checks rules 17 to 22 of the membership: which directories are marked, and which level reaches them.
 * It also gives the directories of an old store the marks of an earlier release. */
#include "kv/datadir/datadir_identity.h"
#include "kv/node/node_internal.h"
#include "kv/node/transfer/snapshot_wire.h"
#include "tests/sim/faults/sim_traps.h"
#include "tests/sim/sim_members.h"

static uint32_t asked = KV_LEVEL_FLOOR; /* a start needs no request for that */
static uint32_t installing[SIM_NODES_MAX + 1]; /* by machine: the group */

static bool is_unmarked(const struct sim_node *n)
{
	return n && !n->damaged && sim_node_identity(n).level < 2;
}

void sim_level_need_mark(const char *what)
{
	if (is_unmarked(sim_self()->user))
		sim_violation("%s of level 2 reaches a directory that is not marked", what);
}

void sim_level_on_logging(uint32_t group)
{
	for (uint32_t other = 1; group == 0 && other <= sim_cluster.cfg.groups; other++)
		if (sim_epoch_latest(other)->number == 1)
			sim_violation("meta logs the level before group %u", other);
}

void sim_level_on_epoch(uint32_t group, uint32_t level)
{
	const struct sim_node *n = sim_self()->user;

	if (level <= KV_LEVEL_ROSTER)
		return;
	if (level > asked)
		sim_violation("group %u goes to level %u unasked", group, level);
	if (!n->damaged && sim_node_identity(n).level < level)
		sim_violation("group %u: level %u reaches a directory with a lower mark", group, level);
}

void sim_level_on_start(const struct kv_node *kv)
{
	uint32_t mark = sim_node_identity(sim_self()->user).level;

	if (kv->has_layout && mark < KV_LEVEL_FLOOR && !sim_cluster.cfg.is_unfinished)
		sim_violation("a node starts with a directory of level %u", mark);
}

void sim_level_on_asked(uint32_t level)
{
	asked = level > asked ? level : asked;
}

uint32_t sim_level_in_force(void)
{
	uint32_t level = KV_LEVEL;

	for (uint32_t group = 0; group <= sim_cluster.cfg.groups; group++)
		if (sim_epoch_latest(group)->level < level)
			level = sim_epoch_latest(group)->level;
	return level;
}

/* ---- small files ---- */

SIM_WRAP(int, datadir_identity_update,
	 (struct datadir * d, uint32_t node, uint32_t level, struct msg *m))
{
	if (!sim_cluster.ready && level > sim_cluster.cfg.level)
		level = sim_cluster.cfg.level;
	return __real_datadir_identity_update(d, node, level, m);
}

/* Earlier releases omit level 1, which is the last byte of the file. */
static bool omits_level(const char *name)
{
	const struct sim_cluster_config *c = &sim_cluster.cfg;

	return !sim_cluster.ready && c->level == 1 && !c->is_unfinished &&
	       strcmp(name, DATADIR_NODE) == 0;
}

SIM_WRAP(int, datadir_write,
	 (const struct datadir *d, const char *name, struct slice payload, struct msg *m))
{
	const struct sim_node *n = sim_self()->user;
	uint32_t level = n ? sim_node_identity(n).level : 0;
	int err;

	payload.len -= omits_level(name);
	err = __real_datadir_write(d, name, payload, m);
	if (err || !n)
		return err;
	if (strcmp(name, "roster") == 0)
		sim_level_need_mark("the roster");
	if (sim_node_identity(n).level > asked)
		sim_violation("a directory is marked for level %u unasked", sim_node_identity(n).level);
	if (level > 0 && sim_node_identity(n).level > level)
		sim_step(SIM_STEP_MARK, 0, 0);
	else if (level > 1 && n->kv && !n->kv->connected)
		sim_step(SIM_STEP_PAPERS, 0, 0);
	else if (strcmp(name, "installed") == 0)
		sim_step(SIM_STEP_FETCHED, installing[n->id], 0);
	return 0;
}

SIM_WRAP(void, kv__installed_write,
	 (struct node_group *g, uint64_t slot, kv_file_done_fn *done, void *ctx))
{
	installing[sim_self()->machine->id] = g->id;
	__real_kv__installed_write(g, slot, done, ctx);
}

/* ---- frames ---- */

static bool is_muted(struct slice body)
{
	struct paxos_message m;
	bool lost;

	if (!sim_traps_muting() || paxos_message_decode(body, &m) != 0)
		return false;
	lost = sim_traps_mutes(&m);
	paxos_message_release(&m);
	if (lost)
		sim_fault_note(SIM_FAULT_LOSS);
	return lost;
}

static void on_chunk_request(struct slice body)
{
	struct kv_snapshot_request q;

	if (kv_snapshot_request_decode(body, &q) == 0)
		sim_step(SIM_STEP_FETCH, q.group, 0);
}

static void on_frame(void *ctx, struct net_conn *net, const struct net_frame *f)
{
	const struct node_conn *c = net_conn_user(net);
	struct kv_node *kv = ctx;

	if (kv->roster.level > 1 && is_unmarked(sim_node_of(c->peer)))
		sim_violation("level 2 is in force, and the unmarked node %u is heard", c->peer);
	if (f->type == KV_SNAPSHOT)
		on_chunk_request(f->body);
	if (f->type != KV_PAXOS || !is_muted(f->body))
		kv__server_handler.on_frame(ctx, net, f);
}

SIM_WRAP(int, net_listen,
	 (struct loop *l, const char *address, const struct net_handler *h, struct net_listener **out,
	  struct msg *m))
{
	struct net_handler filtered = *h;

	if (h->on_frame == kv__server_handler.on_frame)
		filtered.on_frame = on_frame;
	return __real_net_listen(l, address, &filtered, out, m);
}
