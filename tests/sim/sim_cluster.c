#include "tests/sim/sim_cluster.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "fs/volume.h"
#include "kv/kv.h"
#include "kv/node/node_internal.h"
#include "tests/sim/faults/sim_rot.h"
#include "tests/sim/sim_cells.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/sim_space.h"
#include "tests/sim/workloads/sim_admin.h"
#include "tests/sim/workloads/sim_door.h"
#include "tests/sim/world/sim_disk.h"
#include "tests/sim/world/sim_internal.h"

#define RESTART_MIN_NS	 (20 * NS_PER_MS) /* of a node that died by itself */
#define RESTART_MAX_NS	 (2 * NS_PER_S)
#define HAND_OVER_NS	 (2 * NS_PER_S)

struct sim_cluster sim_cluster;

/* ---- a node ---- */

static void node_main(void *arg)
{
	struct sim_node *n = arg;
	const struct sim_cluster_config *cc = &sim_cluster.cfg;
	struct kv_node_config cfg;
	char listen[48], dir[48];
	struct msg m = {""};
	struct kv_node *kv;
	int err;

	snprintf(listen, sizeof(listen), "%s:%u", n->machine.address, SIM_PORT);
	snprintf(dir, sizeof(dir), "/sim/%s", sim_disk_name(n->machine.disk));
	kv_node_config_default(&cfg);
	cfg.no_keys = cc->door == SIM_DOOR_OPEN;
	cfg.token = sim_door_token(n);
	cfg.id = n->given_id;
	cfg.join = n->joins || (cfg.token && n->forgetful) ? sim_cluster.endpoints : NULL;
	if (cc->dead_after_ns)
		cfg.dead_after_ns = cc->dead_after_ns;
	if (cc->move_rate)
		cfg.move_rate = cc->move_rate;
	cfg.scrub_interval_ns = cc->scrub_interval_ns;
	cfg.scrub_rate = cc->scrub_rate;
	cfg.listen = listen;
	cfg.dir = dir;
	cfg.leases = cc->leases;
	cfg.quotas = cc->volumes || cc->quotas;
	cfg.weigh_deleted = fs_volumes_weigh_deleted;
	cfg.janitor = fs_volumes_be_janitor;
	if (cc->grants_max)
		cfg.grants_max = cc->grants_max;
	cfg.segment_bytes = cc->segment_bytes;
	cfg.log_bytes = cc->log_bytes;
	cfg.flush_bytes = cc->flush_bytes;
	cfg.retain_bytes = cc->retain_bytes;
	CHECK(loop_new(&n->loop, &m) == 0);
	err = kv_node_start(&cfg, n->loop, &kv, NULL, &m);
	if (err) {
		sim_trace("does not start: %s", m.text);
		if (err == ERR_NOSPACE ? cc->disks != SIM_DISKS_UNKNOWN : !n->damaged && err != ERR_IO)
			sim_violation("a node must start, and does not: %s", m.text);
		n->refused = err == ERR_CORRUPT || err == ERR_AMNESIA || err == ERR_IDENTITY;
		sim_proc_die("start failed");
	}
	sim_level_on_start(kv);
	n->kv = kv;
	loop_run(n->loop);
	n->kv = NULL;
	kv_node_free(kv);
	loop_free(n->loop);
}

static void start_again(void *ctx)
{
	struct sim_node *n = ctx;

	if (!n->proc && !n->refused)
		sim_node_start(n);
}

static void gone(struct sim_node *n)
{
	sim_space_note_fetches(n);
	n->proc = NULL;
	n->kv = NULL;
	n->loop = NULL;
	n->stopping = false;
	n->down_since_ns = sim_now();
	sim_disk_crash(n->machine.disk);
	sim_cells_audit(n);
}

static void on_exit_(struct sim_proc *p, const char *why)
{
	struct sim_node *n = p->user;

	(void)why;
	gone(n);
	if (!n->refused)
		sim_at(sim_now() + sim_between(RESTART_MIN_NS, RESTART_MAX_NS), start_again, n);
}

void sim_node_start(struct sim_node *n)
{
	struct sim_identity self = sim_node_identity(n);
	char name[32];

	CHECK(!n->proc);
	if (n->spare)
		return;
	if (n->given_id == n->id)
		snprintf(name, sizeof(name), "node %u", n->id);
	else
		snprintf(name, sizeof(name), "node %u at %u", self.id, n->id);
	n->proc = sim_proc_start(name, &n->machine, node_main, n);
	n->proc->on_exit = on_exit_;
	n->proc->user = n;
	n->up_since_ns = sim_now();
	sim_trace("%s starts", name);
}

void sim_node_kill(struct sim_node *n)
{
	CHECK(n->proc);
	sim_trace("%s is killed", n->proc->name);
	sim_proc_kill(n->proc);
	gone(n);
}

static void on_stopped(void *ctx)
{
	loop_stop(((struct sim_node *)ctx)->loop);
}

struct stop_item {
	struct sim_item item;
	struct sim_node *node;
};

static void stop_run(struct sim_item *i)
{
	struct sim_node *n = container_of(i, struct stop_item, item)->node;

	mem_free(container_of(i, struct stop_item, item));
	kv_node_stop(n->kv, HAND_OVER_NS, on_stopped, n);
}

void sim_node_stop(struct sim_node *n)
{
	struct stop_item *s;

	if (!n->kv || n->stopping)
		return;
	sim_trace("%s is stopped", n->proc->name);
	n->stopping = true;
	s = mem_must_alloc(sizeof(*s));
	s->node = n;
	s->item.run = stop_run;
	sim__loop_post(n->loop, &s->item, sim_now());
}

bool sim_node_up(const struct sim_node *n)
{
	return n->proc && n->kv && !n->stopping && n->proc->paused_until_ns <= sim_now();
}

bool sim_node_well(const struct sim_node *n)
{
	const char *why;

	if (!sim_node_up(n))
		return false;
	for (uint32_t i = 0; i < n->kv->group_count; i++)
		if (kv_replica_refused(n->kv->list[i]->replica, &why) != 0 &&
		    (kv_replica_damage(n->kv->list[i]->replica, NULL) != KV_LOST ||
		     kv__repair_stage(n->kv->list[i]))) /* else the group has moved away */
			return false;
	return true;
}

uint32_t sim_groups(void)
{
	return sim_roster_newest()->group_count - 1;
}

uint32_t sim_cluster_leader(uint32_t group)
{
	for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
		const struct sim_node *n = &sim_cluster.nodes[i];

		if (sim_node_up(n) && n->kv->groups[group] &&
		    kv_replica_serving(n->kv->groups[group]->replica))
			return i;
	}
	return 0;
}

/* ---- who runs where ---- */

struct sim_identity sim_node_identity(const struct sim_node *n)
{
	struct slice file = sim_disk_small(n->machine.disk, "node");
	struct sim_identity self = {0};
	struct dec d;

	if (file.len == 0)
		return self;
	dec_init(&d, file);
	self.id = dec_u32(&d);
	self.birth = dec_u64(&d);
	(void)dec_u64(&d);
	self.level = dec_rest(&d).len > 0 ? dec_u32(&d) : 1;
	return self;
}

struct sim_node *sim_node_of(uint32_t id)
{
	for (uint32_t i = 1; id && i <= sim_cluster.machines; i++)
		if (!sim_cluster.nodes[i].usurps && sim_node_identity(&sim_cluster.nodes[i]).id == id)
			return &sim_cluster.nodes[i];
	return NULL;
}

struct sim_node *sim_node_any(void)
{
	struct sim_node *n;

	do
		n = &sim_cluster.nodes[1 + sim_below(sim_cluster.machines)];
	while (n->spare);
	return n;
}

/* It joined so shortly before a disaster that the rescued roster lacks it. */
static bool is_left_out(const struct sim_node *n)
{
	uint32_t leader = n->kv && n->kv->fenced ? sim_cluster_leader(0) : 0;

	return leader && !kv_roster_node(&sim_cluster.nodes[leader].kv->roster, n->kv->cfg.id);
}

bool sim_node_belongs(const struct sim_node *n)
{
	const struct kv_roster *r = sim_roster();
	struct sim_identity self = sim_node_identity(n);

	for (const struct kv_roster_node *o = r->nodes; o < r->nodes + r->node_count; o++)
		if (o->state == KV_NODE_GONE && (o->id == self.id || o->birth == self.birth))
			return false;
	return !n->spare && !n->usurps && !is_left_out(n);
}

bool sim_node_all_up(void)
{
	for (uint32_t i = 1; i <= sim_cluster.machines; i++)
		if (!sim_cluster.nodes[i].spare && !sim_node_up(&sim_cluster.nodes[i]))
			return false;
	return true;
}

static struct sim_disk *blank_disk(void)
{
	static unsigned count;
	struct sim_disk *d;
	char name[16];

	snprintf(name, sizeof(name), "n%u", ++count);
	d = sim_disk_new(name);
	sim_space_equip(d);
	if (sim_cluster.cfg.cells && sim_chance(900000))
		sim_disk_add_cells(d);
	return d;
}

void sim_node_join(struct sim_node *spare, uint32_t id)
{
	CHECK(spare->spare);
	spare->spare = false;
	spare->joins = true;
	spare->given_id = id;
	spare->usurps = id != 0;
	sim_node_start(spare);
}

/* The old disk stays in memory: the ends of its faults still name it. */
void sim_node_scrap(struct sim_node *n)
{
	struct sim_disk_faults faults = *sim_disk_faults(n->machine.disk);

	sim_trace("machine %u loses the disk of node %u", n->id, sim_node_identity(n).id);
	if (n->proc)
		sim_node_kill(n);
	*n = (struct sim_node){.machine = n->machine, .id = n->id, .spare = true};
	n->machine.disk = blank_disk();
	faults.capacity = 0;
	*sim_disk_faults(n->machine.disk) = faults;
	sim_cluster.scrapped_ns = sim_now();
	sim_rot_on_scrap(n);
}

void sim_node_swap(struct sim_node *a, struct sim_node *b)
{
	struct sim_node *both[] = {a, b};
	const struct sim_node other[] = {*b, *a};

	sim_trace("machines %u and %u swap their disks", a->id, b->id);
	sim_rot_on_swap(a, b);
	for (unsigned i = 0; i < 2; i++) {
		struct sim_node *n = both[i];

		if (n->proc)
			sim_node_kill(n);
		n->machine.disk = other[i].machine.disk;
		n->spare = other[i].spare;
		n->given_id = 0;
		n->joins = true;
		sim_at(sim_now() + sim_between(RESTART_MIN_NS, RESTART_MAX_NS), start_again, n);
	}
}

/* ---- clients ---- */

static void client_fiber(void *arg)
{
	struct sim_client_env *e = arg;

	e->fn(e);
	loop_stop(e->loop);
}

void sim_client_main(void *arg)
{
	struct sim_client_env *e = arg;
	struct msg m = {""};

	CHECK(loop_new(&e->loop, &m) == 0);
	CHECK(kv_transport_net_new(e->loop, &e->transport) == 0);
	if (sim_cluster.cfg.door != SIM_DOOR_OPEN)
		sim_door_equip(e);
	CHECK(fiber_start(loop_fibers(e->loop), client_fiber, e) == 0);
	loop_run(e->loop);
	kv_transport_net_free(e->transport);
	loop_free(e->loop);
}

/* ---- the cluster ---- */

static void init_fn(struct sim_client_env *e)
{
	sim_admin_make_cluster(e);
	sim_door_start(e);
	sim_trace("the cluster is ready");
	sim_cluster.ready = true;
}

/* The one that cluster_init() will make: the checks need it before any node has it. */
static void make_layout(const struct sim_cluster_config *cfg)
{
	struct kv_layout_node nodes[SIM_NODES_MAX] = {0};
	uint8_t cluster[KV_CLUSTER_ID_SIZE];
	struct msg m = {""};

	for (unsigned i = 0; i < sizeof(cluster); i++)
		cluster[i] = (uint8_t)sim_random();
	for (uint32_t i = 0; i < sim_cluster.machines; i++) {
		size_t n = strlen(sim_cluster.endpoints);

		nodes[i].id = i + 1;
		snprintf(nodes[i].address, sizeof(nodes[i].address), "10.0.0.%u:%u", i + 1, SIM_PORT);
		snprintf(sim_cluster.endpoints + n, sizeof(sim_cluster.endpoints) - n, "%s%s",
			 n ? "," : "", nodes[i].address);
	}
	if (kv_layout_make(&sim_cluster.layout, cluster, nodes, cfg->nodes, cfg->groups,
			   cfg->replicas, &m) != 0)
		sim_violation("layout: %s", m.text);
}

void sim_cluster_start(const struct sim_cluster_config *cfg)
{
	static struct sim_machine machine;
	static struct sim_client_env init = {.fn = init_fn};

	sim_cluster.cfg = *cfg;
	sim_cluster.machines = cfg->nodes + cfg->spares;
	CHECK(sim_cluster.machines <= SIM_NODES_MAX);
	make_layout(cfg);
	for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
		struct sim_node *n = &sim_cluster.nodes[i];

		n->id = n->given_id = i;
		n->spare = i > cfg->nodes;
		sim_machine_init(&n->machine, i, blank_disk());
		sim_node_start(n);
	}
	sim_space_watch();
	sim_cells_watch();
	sim_machine_init(&machine, SIM_ADMIN_MACHINE, NULL);
	sim_proc_start("init", &machine, sim_client_main, &init);
}

/* ---- are they equal? ---- */

static bool is_idle(const struct sim_node *n)
{
	return work_queue_pending(n->kv->apply.worker) == 0 && n->kv->apply.here.count == 0 &&
	       n->kv->apply.later.count == 0 && n->kv->apply.open_bytes == 0 &&
	       STAILQ_EMPTY(&n->kv->cells.held);
}

struct sum {
	uint64_t slot;
	uint32_t crc;
};

static int sum_of(const struct sim_node *n, uint32_t group, struct sum *out)
{
	struct engine_group *g;

	if (!n->kv->groups[group])
		return ERR_NOT_FOUND;
	g = kv_apply_engine(n->kv->groups[group]->apply);
	out->slot = engine_applied(g);
	return engine_checksum(g, &out->crc);
}

int sim_cluster_converged(void)
{
	for (uint32_t group = 0; group <= sim_groups(); group++) {
		struct sum first = {0}, s;
		uint32_t who = 0;

		for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
			const struct sim_node *n = &sim_cluster.nodes[i];

			if (!sim_node_belongs(n) || (n->damaged && !sim_node_well(n)))
				continue;
			if (!sim_node_well(n) || !is_idle(n))
				return 0;
			if (sum_of(n, group, &s) != 0)
				continue;
			if (who && s.slot != first.slot)
				return 0;
			if (who && s.crc != first.crc)
				sim_violation("group %u at slot %llu: nodes %u and %u differ", group,
					      (unsigned long long)s.slot, who, i);
			first = s;
			who = i;
		}
	}
	return 1;
}
