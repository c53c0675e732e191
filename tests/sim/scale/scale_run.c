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
	uint32_t clients;
	uint64_t begin_ns; /* of the calls; 0: not known yet */
	uint64_t calls, stop_at;
	uint8_t *value;
} run;

static void must(int err, const char *what)
{
	if (err)
		sim_violation("%s: %s", what, err_text(err));
}

static void node_main(void *arg)
{
	struct process *p = arg;
	struct kv_node_config cfg;
	struct msg m = {""};

	kv_node_config_default(&cfg);
	cfg.no_keys = true;
	cfg.id = p->machine.id;
	cfg.listen = run.layout.nodes[cfg.id - 1].address;
	cfg.dir = mem_must_printf("/sim/%s", sim_disk_name(p->machine.disk));
	cfg.segment_bytes = SEGMENT_BYTES;
	must(loop_new(&p->loop, &m), m.text);
	must(kv_node_start(&cfg, p->loop, &p->node, &m), m.text);
	loop_run(p->loop);
}

/* ---- clients ---- */

static void call(struct process *p, uint64_t number, bool reads)
{
	uint64_t place = number * PLACES / KEYS;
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

static void caller(void *arg)
{
	struct process *p = arg;
	uint32_t shards = run.layout.shard_count - 1;
	uint32_t home = (uint32_t)(p - run.processes) % run.setup.load.groups * KEYS / shards + 1;

	for (;;) {
		call(p, run.setup.local ? home + sim_below(KEYS / shards - 1) : sim_below(KEYS),
		     run.setup.load.reads);
		if (++run.calls == run.stop_at)
			sim_stop();
	}
}

static void init_cluster(struct process *p)
{
	struct buf body = BUF_INIT, reply = BUF_INIT;
	struct kv_steer_route route = {p->transport, loop_env(p->loop), run.layout.nodes[0].address,
				       env_mono_ns(loop_env(p->loop)) + PATIENCE_NS};
	struct msg m = {""};

	kv_layout_encode(&body, &run.layout);
	for (uint32_t i = 0; i < run.layout.node_count; i++)
		must(kv_client_admin(p->transport, loop_env(p->loop), run.layout.nodes[i].address,
				     KV_INIT, buf_slice(&body), PATIENCE_NS, &reply),
		     "init");
	must(kv_steer_call(&route, &(struct kv_steer){.op = KV_STEER_FINISH}, &reply, &m), m.text);
	buf_release(&body);
	buf_release(&reply);
}

static void client_fiber(void *arg)
{
	struct process *p = arg;
	uint32_t index = (uint32_t)(p - run.processes) - run.layout.node_count;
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
		call(p, key, false);
	for (uint32_t shard = 0; shard < run.setup.load.groups; shard++) /* finds all leaders */
		call(p, shard * KEYS / (run.layout.shard_count - 1) + 1, true);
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
	bool is_client = index >= run.layout.node_count;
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

	CHECK(load->nodes <= SCALE_NODES_MAX);
	for (uint32_t id = 1; id <= load->nodes; id++) {
		nodes[id - 1].id = id;
		snprintf(nodes[id - 1].address, ADDRESS_SIZE_MAX, "10.0.0.%u:7000", id);
	}
	must(kv_layout_make(&run.layout, cluster, nodes, load->nodes, load->groups,
			    load->nodes < 3 ? 1 : 3, NULL),
	     "the layout");
	for (uint32_t i = 0; i < load->nodes; i++)
		start_process(i);
	sim_run(sim_now() + LOOK_NS);
	for (uint32_t i = 0; i < run.clients; i++)
		start_process(load->nodes + i);
}

static uint32_t leads_max(void)
{
	uint32_t most = 0;

	for (uint32_t i = 0; i < run.layout.node_count; i++) {
		const struct kv_node *n = run.processes[i].node;
		uint32_t leads = 0;

		for (uint32_t id = 1; id < run.layout.group_count; id++)
			leads += n->groups[id] && kv_replica_serving(n->groups[id]->replica);
		most = leads > most ? leads : most;
	}
	return most;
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

	for (uint32_t i = 0; i < run.layout.node_count; i++)
		run.processes[i].own.busy_ns = 0;
	run_calls(run.setup.calls);
	ns = (double)(sim_now() - begin_ns);
	calls = (double)(run.calls - before);
	*out = (struct scale_result){.per_second = calls * NS_PER_S / ns, .leads_max = leads_max()};
	for (uint32_t i = 0; i < run.layout.node_count; i++) {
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
	run.clients = setup->apart ? CLIENTS_PER_NODE * setup->load.nodes : 1;
	run.value = mem_must_alloc(setup->load.bytes);
	start_cluster(&setup->load);
	sim_run(sim_now() + 2 * NS_PER_S);
	while (setup->apart && leads_max() > 1) {
		if (sim_now() > PATIENCE_NS)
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
