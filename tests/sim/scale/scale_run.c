/* One measurement: a new cluster, and clients that call as those of `paxfs bench` do. */
#include <stdio.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/kv.h"
#include "kv/node/node_internal.h"
#include "kv/roster/steer.h"
#include "tests/sim/scale/scale.h"
#include "tests/sim/world/sim_disk.h"
#include "tests/sim/world/sim_net.h"

#define CLIENTS_PER_NODE 2u /* processes: one could not keep a node busy with gets */
#define PROCESSES_MAX	 (SCALE_NODES_MAX * (1 + CLIENTS_PER_NODE))
#define KEYS		 1024u
#define PLACES		 0x8000u
#define SEGMENT_BYTES	 (4u << 20) /* simulated logs are in memory */
#define PATIENCE_NS	 (120 * NS_PER_S)
#define GROWTH_NS	 (600 * NS_PER_S)
#define LOOK_NS		 (100 * NS_PER_MS)

struct process {
	struct scale_process metered;
	struct scale_host own;
	struct sim_machine machine;
	struct loop *loop;
	struct kv_node *node;
	struct kv_transport *transport;
	struct kv_client *client;
};

static struct {
	struct scale_setup setup;
	struct kv_layout layout;
	struct process processes[PROCESSES_MAX]; /* nodes first */
	uint32_t nodes, clients;
	uint64_t begin_ns; /* of the calls; 0: not known yet */
	uint64_t calls, stop_at;
	uint8_t *value;
} run;

static void must(int err, const char *what)
{
	if (err)
		sim_violation("%s: %s", what, err_text(err));
}

static void address_of(uint32_t node, char out[ADDRESS_SIZE_MAX])
{
	snprintf(out, ADDRESS_SIZE_MAX, "10.0.0.%u:7000", node);
}

static const struct kv_roster *roster(void)
{
	return &run.processes[0].node->roster;
}

static void node_main(void *arg)
{
	struct process *p = arg;
	char address[ADDRESS_SIZE_MAX];
	struct kv_node_config cfg;
	struct msg m = {""};

	kv_node_config_default(&cfg);
	cfg.no_keys = true;
	cfg.id = p->machine.id;
	address_of(cfg.id, address);
	cfg.listen = address;
	if (cfg.id > run.layout.node_count)
		cfg.join = run.layout.nodes[0].address;
	cfg.dir = mem_must_printf("/sim/%s", sim_disk_name(p->machine.disk));
	cfg.segment_bytes = SEGMENT_BYTES;
	must(loop_new(&p->loop, &m), m.text);
	must(kv_node_start(&cfg, p->loop, &p->node, NULL, &m), m.text);
	loop_run(p->loop);
}

/* ---- clients ---- */

static void call(struct process *p, uint64_t place, bool reads)
{
	uint64_t number = place * KEYS / PLACES;
	uint8_t key[11] = {[10] = 'K'};
	struct txn_result result;
	struct txn_mini mini;

	be16_put(key, (uint16_t)place);
	be64_put(key + 2, place << 48 | number);
	txn_mini_init(&mini);
	txn_result_init(&result);
	if (reads)
		txn_get(&mini, slice_of(key, sizeof(key)));
	else
		txn_put(&mini, slice_of(key, sizeof(key)),
			slice_of(run.value, run.setup.load.bytes));
	must(txn_exec(kv_client_executor(p->client), &mini, &result), "a call");
	txn_result_release(&result);
	txn_mini_release(&mini);
}

/* A grown store has narrow shards, so its calls go to all places. */
static uint64_t next_place(const struct process *p)
{
	uint32_t shards = run.layout.shard_count - 1;
	uint32_t home = (uint32_t)(p - run.processes) % run.setup.load.groups * KEYS / shards + 1;

	if (run.setup.joining)
		return sim_below(PLACES);
	return PLACES / KEYS * (run.setup.local ? home + sim_below(KEYS / shards - 1) : sim_below(KEYS));
}

static void caller(void *arg)
{
	struct process *p = arg;

	for (;;) {
		call(p, next_place(p), run.setup.load.reads);
		if (++run.calls == run.stop_at)
			sim_stop();
	}
}

static void init_cluster(struct process *p)
{
	struct buf body = BUF_INIT, reply = BUF_INIT;
	struct kv_steer_route route = {p->transport, loop_env(p->loop), run.layout.nodes[0].address,
				       env_mono_ns(loop_env(p->loop)) + PATIENCE_NS};
	struct kv_steer finish = {.op = KV_STEER_FINISH, .number = KV_LEVEL};
	struct msg m = {""};

	kv_layout_encode(&body, &run.layout);
	for (uint32_t i = 0; i < run.layout.node_count; i++)
		must(kv_client_admin(p->transport, loop_env(p->loop), run.layout.nodes[i].address,
				     KV_INIT, buf_slice(&body), PATIENCE_NS, &reply),
		     "init");
	must(kv_steer_call(&route, &finish, &reply, &m), m.text);
	buf_release(&body);
	buf_release(&reply);
}

static void find_leaders(struct process *p)
{
	bool found[GROUPS_MAX] = {false};

	for (uint32_t i = 0; i < roster()->shard_count; i++) {
		struct kv_shard shard = roster()->shards[i];

		if (!found[shard.group])
			call(p, shard.from, true);
		found[shard.group] = true;
	}
}

static void client_fiber(void *arg)
{
	struct process *p = arg;
	uint32_t index = (uint32_t)(p - run.processes) - run.nodes;
	struct kv_client_config cfg = {.endpoints = run.layout.nodes[0].address,
				       .session = true,
				       .transport = p->transport,
				       .fibers = loop_fibers(p->loop),
				       .env = loop_env(p->loop)};
	struct msg m = {""};

	if (index == 0)
		init_cluster(p);
	while (!run.begin_ns)
		fiber_sleep(LOOK_NS);
	must(kv_client_open(&cfg, &p->client, &m), m.text);
	for (uint32_t key = index; key < KEYS; key += run.clients)
		call(p, (uint64_t)key * (PLACES / KEYS), false);
	find_leaders(p);
	CHECK(sim_now() < run.begin_ns);
	fiber_sleep(run.begin_ns - sim_now());
	for (uint32_t i = 0; i < run.setup.load.callers; i++)
		must(fiber_start(cfg.fibers, caller, p), "a caller");
}

static void client_main(void *arg)
{
	struct process *p = arg;

	must(loop_new(&p->loop, NULL), "a loop");
	must(kv_transport_net_new(p->loop, &p->transport), "a transport");
	must(fiber_start(loop_fibers(p->loop), client_fiber, p), "a client");
	loop_run(p->loop);
}

/* ---- the cluster ---- */

static void start_process(uint32_t index)
{
	struct process *p = &run.processes[index];
	bool is_client = index >= run.nodes;
	char name[24];

	snprintf(name, sizeof(name), "%s%u", is_client ? "client" : "node", index + 1);
	p->metered = (struct scale_process){run.setup.apart ? &p->own : &run.processes[0].own,
					    is_client};
	if (is_client) /* they listen nowhere, so they can share an address */
		sim_machine_init(&p->machine, SCALE_NODES_MAX + 1, NULL);
	else
		sim_machine_init(&p->machine, index + 1, sim_disk_new(name));
	sim_proc_start(name, &p->machine, is_client ? client_main : node_main, p)->user =
		&p->metered;
}

static void start_cluster(const struct scale_load *load)
{
	const uint8_t cluster[KV_CLUSTER_ID_SIZE] = {1};
	struct kv_layout_node nodes[SCALE_NODES_MAX] = {0};
	uint32_t first = load->nodes - run.setup.joining;

	CHECK(load->nodes <= SCALE_NODES_MAX);
	for (uint32_t id = 1; id <= first; id++) {
		nodes[id - 1].id = id;
		address_of(id, nodes[id - 1].address);
	}
	must(kv_layout_make(&run.layout, cluster, nodes, first, load->groups, first < 3 ? 1 : 3, NULL),
	     "the layout");
	for (uint32_t i = 0; i < first; i++)
		start_process(i);
	sim_run(sim_now() + LOOK_NS);
	for (uint32_t i = 0; i < run.clients; i++)
		start_process(load->nodes + i);
}

static uint32_t leads_max(void)
{
	uint32_t most = 0;

	for (uint32_t i = 0; i < run.nodes; i++) {
		const struct kv_node *n = run.processes[i].node;
		uint32_t leads = 0;

		for (uint32_t id = 1; id < n->group_count; id++)
			leads += n->groups[id] && kv_replica_serving(n->groups[id]->replica);
		most = leads > most ? leads : most;
	}
	return most;
}

static double widest(void)
{
	const struct kv_roster *r = roster();
	uint32_t spans[GROUPS_MAX] = {0}, most = 0;

	for (uint32_t i = 0; i < r->shard_count; i++) {
		uint32_t *span = &spans[r->shards[i].group];

		*span += kv_roster_shard_end(r, i) - r->shards[i].from;
		most = *span > most ? *span : most;
	}
	return (double)most * (r->group_count - 1) / PLACES;
}

/* The nodes join one after another. All else is the balancer's work. */
static void grow(void)
{
	uint64_t version = 0, end_ns;

	for (uint32_t i = run.layout.node_count; i < run.nodes; i++) {
		start_process(i);
		sim_run(sim_now() + LOOK_NS);
	}
	end_ns = sim_now() + GROWTH_NS;
	while (roster()->group_count <= run.nodes || roster()->version != version) {
		if (sim_now() > end_ns)
			sim_violation("the store does not come to rest with a group for each node");
		version = roster()->version;
		sim_run(sim_now() + 3 * NS_PER_S);
	}
}

static void run_calls(uint64_t count)
{
	run.stop_at = run.calls + count;
	sim_run(sim_now() + PATIENCE_NS);
	if (run.calls < run.stop_at)
		sim_violation("the calls do not end");
}

static void measure(struct scale_result *out)
{
	uint64_t begin_ns = sim_now(), before = run.calls;
	double ns, calls;

	for (uint32_t i = 0; i < run.nodes; i++)
		run.processes[i].own.busy_ns = 0;
	run_calls(run.setup.calls);
	ns = (double)(sim_now() - begin_ns);
	calls = (double)(run.calls - before);
	*out = (struct scale_result){
		.per_second = calls * NS_PER_S / ns, .leads_max = leads_max(), .widest = widest()};
	for (uint32_t i = 0; i < run.nodes; i++) {
		double busy_ns = (double)run.processes[i].own.busy_ns;

		out->cpu_us += busy_ns / NS_PER_US / calls;
		if (busy_ns / ns / SCALE_CORES > out->busiest)
			out->busiest = busy_ns / ns / SCALE_CORES;
	}
}

void scale_run(const struct scale_setup *setup, const struct scale_costs *costs,
	       struct scale_result *out)
{
	sim_world_init(1);
	run.setup = *setup;
	run.nodes = setup->load.nodes;
	run.clients = setup->apart ? CLIENTS_PER_NODE * setup->load.nodes : 1;
	run.value = mem_must_alloc(setup->load.bytes);
	start_cluster(&setup->load);
	sim_run(sim_now() + 2 * NS_PER_S);
	if (setup->joining)
		grow();
	while (setup->apart && leads_max() > 1) {
		if (sim_now() > GROWTH_NS + PATIENCE_NS)
			sim_violation("the balancer leaves a node with %u leaderships",
				      leads_max());
		sim_run(sim_now() + NS_PER_S);
	}
	run.begin_ns = sim_now() + NS_PER_S;
	sim_run(run.begin_ns - 1);
	if (!setup->apart)
		*sim_net_faults() = (struct sim_net_faults){0};
	scale_meter_start(costs, &run.setup.load);
	run_calls(setup->calls / 2); /* until the callers have gathered at the slowest node */
	measure(out);
}
