/* A node of level 1 is today's node behind a filter: it takes the new frames for unknown calls, so it
 * never hears of the mark. One of level 2 reports that level, reads no level in a request, and hangs up
 * on a greeting with a mark. Rules 17 to 23 are checked here. */
#include "base/err.h"
#include "kv/node/node_internal.h"
#include "kv/node/transfer/snapshot_wire.h"
#include "tests/sim/faults/sim_traps.h"
#include "tests/sim/sim_members.h"

static bool passed_over[NODES_MAX];
static uint32_t asked = KV_LEVEL_ROSTER; /* a rescue or a join needs no request for that */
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

void sim_level_pass_over(uint32_t node)
{
	passed_over[node] = true;
}

void sim_level_on_logging(uint32_t group)
{
	for (uint32_t id = 1; id <= sim_cluster.cfg.nodes; id++)
		if (!passed_over[id] && is_unmarked(sim_node_of(id)))
			sim_violation("group %u logs the level, and node %u is not marked", group, id);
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
	if (n->level_1 || n->level_2 || (!n->damaged && sim_node_identity(n).level < level))
		sim_violation("group %u: level %u reaches a directory that older programs open", group,
			      level);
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

/* ---- accounts of space: older programs neither tell nor read them ---- */

static bool is_older(void)
{
	const struct sim_proc *p = sim_self();
	const struct sim_node *n = p->machine->disk ? p->user : NULL;

	return n && (n->level_1 || n->level_2);
}

SIM_WRAP(void, kv_account_encode, (struct buf *out, const struct kv_account *a))
{
	if (!is_older())
		__real_kv_account_encode(out, a);
}

SIM_WRAP(void, kv_account_decode, (struct dec *d, struct kv_account *out))
{
	__real_kv_account_decode(d, out);
	if (is_older())
		*out = (struct kv_account){0};
}

/* ---- programs of level 2 ---- */

SIM_WRAP(void, kv_report_encode, (struct buf *out, const struct kv_report *r))
{
	struct kv_report told = *r;

	if (((const struct sim_node *)sim_self()->user)->level_2)
		told.level = KV_LEVEL_ROSTER;
	__real_kv_report_encode(out, &told);
}

SIM_WRAP(int, kv_steer_decode, (struct slice in, struct kv_steer *out))
{
	int err = __real_kv_steer_decode(in, out);

	if (!err && out->op == KV_STEER_FINISH && ((const struct sim_node *)sim_self()->user)->level_2)
		out->number = 0;
	return err;
}

SIM_WRAP(void, kv__roster_offer, (struct kv_node *n, struct slice bytes))
{
	struct kv_roster r = {0};
	bool unreadable = ((const struct sim_node *)sim_self()->user)->level_2 &&
			  kv_roster_decode(bytes, &r) == 0 && r.reshaped;

	kv_roster_release(&r);
	if (!unreadable)
		__real_kv__roster_offer(n, bytes);
}

static bool has_mark(struct slice greeting)
{
	struct kv_hello h = {0};

	if (kv_hello_decode(greeting, &h) == 0)
		kv_hello_release(&h);
	return h.mark != 0;
}

/* ---- small files ---- */

SIM_WRAP(int, datadir_write,
	 (const struct datadir *d, const char *name, struct slice payload, struct msg *m))
{
	const struct sim_node *n = sim_self()->user;
	uint32_t level = n ? sim_node_identity(n).level : 0;
	int err = __real_datadir_write(d, name, payload, m);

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

/* Level 1 closes a connection that brings a later epoch. Half of these messages go on instead, for an
 * unmarked node of today must drop them itself. */
static bool stops_paxos(const struct sim_node *n, struct net_conn *net, struct slice body)
{
	struct paxos_message m;
	bool lost, refused;

	if ((!n->level_1 && !sim_traps_muting()) || paxos_message_decode(body, &m) != 0)
		return false;
	lost = sim_traps_mutes(&m);
	refused = n->level_1 && m.epoch > 1 && sim_chance(500000);
	paxos_message_release(&m);
	if (lost)
		sim_fault_note(SIM_FAULT_LOSS);
	if (refused)
		net_close(net);
	return lost || refused;
}

static void on_chunk_request(struct slice body)
{
	struct kv_snapshot_request q;

	if (kv_snapshot_request_decode(body, &q) == 0)
		sim_step(SIM_STEP_FETCH, q.group, 0);
}

static void on_frame(void *ctx, struct net_conn *net, const struct net_frame *f)
{
	const struct sim_node *n = sim_self()->user;
	const struct node_conn *c = net_conn_user(net);
	struct kv_node *kv = ctx;

	if (n->level_1 && ((f->type > KV_NEWS && f->type < KV_MAP) || f->type > KV_LEASED)) {
		kv__answer(kv, &(struct kv_caller){.conn = c->id, .call = f->id, .type = f->type},
			   ERR_UNSUPPORTED, 0, (struct slice){0});
		return;
	}
	if ((n->level_1 || n->level_2) && f->type == KV_NODE_HELLO && has_mark(f->body)) {
		sim_tally.feats[SIM_FEAT_CUT_OFF]++;
		net_close(net);
		return;
	}
	if (kv->roster.level > 1 && passed_over[c->peer] && is_unmarked(sim_node_of(c->peer)))
		sim_violation("level 2 is in force, and the unmarked node %u is heard", c->peer);
	if (f->type == KV_SNAPSHOT)
		on_chunk_request(f->body);
	if (f->type != KV_PAXOS || !stops_paxos(n, net, f->body))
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
