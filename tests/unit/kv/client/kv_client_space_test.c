/* The routing client: what `df` makes of the nodes' accounts, and how a write meets a full store. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/err.h"
#include "kv/roster/report.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_client_fixture.h"

#define MIB   (1ull << 20)
#define NODES 6u

static struct kcf k;
static struct {
	uint64_t total;
	struct kv_account account;
	bool is_down;
	unsigned questions;
} nodes[NODES + 1];
static int (*cluster_call)(struct kv_transport *t, const char *address, uint8_t type,
			   const struct slice *parts, unsigned n, uint64_t deadline_ns,
			   struct buf *reply);

static int call(struct kv_transport *t, const char *address, uint8_t type, const struct slice *parts,
		unsigned n, uint64_t deadline_ns, struct buf *reply)
{
	uint32_t id = (uint32_t)strtoul(strchr(address, ':') + 1, NULL, 10) - 100;
	struct buf body = BUF_INIT;

	if (type != KV_REPORT)
		return cluster_call(t, address, type, parts, n, deadline_ns, reply);
	nodes[id].questions++;
	if (nodes[id].is_down)
		return ERR_UNREACHABLE;
	enc_u64(&body, 0);
	enc_u64(&body, nodes[id].total);
	kv_account_encode(&body, &nodes[id].account);
	buf_reset(reply);
	kv_envelope_encode(reply, 0, 0, k.layout.version, buf_slice(&body));
	buf_release(&body);
	return 0;
}

static void setup(void)
{
	kcf_open(&k);
	cluster_call = k.transport.call;
	k.transport.call = call;
	memset(nodes, 0, sizeof(nodes));
	for (uint32_t id = 1; id <= NODES; id++) {
		nodes[id].total = 1000 * MIB * id;
		nodes[id].account = (struct kv_account){
			.known = true, .disk = id, .sharers = 1, .writable = 100 * MIB * id};
	}
}

static void teardown(void)
{
	kcf_close(&k);
}

static void check_space(uint64_t total_mib, uint64_t free_mib)
{
	struct kv_space s;

	CHECK_OK(kv_client_space(k.client, &s));
	CHECK_U64_EQ((s.total + MIB / 2) / MIB, total_mib);
	CHECK_U64_EQ((s.free + MIB / 2) / MIB, free_mib);
}

static void smallest_story(struct kcf *f)
{
	kcf_client(f, false);
	check_space(1000, 100);
	nodes[1].account.garbage = 50 * MIB;
	check_space(1000, 150);
	nodes[3].account.writable = 0;
	check_space(1000, 0);
}

static void the_smallest_member_bounds_the_store(void)
{
	kcf_run(&k, smallest_story);
}

static void down_story(struct kcf *f)
{
	kcf_client(f, false);
	nodes[1].is_down = true;
	check_space(2000, 200);
	nodes[1].is_down = false;
	nodes[1].account.exhausted = true;
	check_space(2000, 200);
	kv_account_set_behind(&nodes[2].account, 1);
	check_space(3000, 0);
}

static void members_that_are_down_bound_it_only_as_a_majority(void)
{
	kcf_run(&k, down_story);
}

static void sharing_story(struct kcf *f)
{
	kcf_client(f, false);
	for (uint32_t id = 1; id <= 3; id++) {
		nodes[id].total = 3000 * MIB;
		nodes[id].account = (struct kv_account){
			.known = true, .disk = 7, .sharers = 1, .writable = 900 * MIB};
	}
	check_space(1000, 300);
}

static void nodes_on_one_disk_share_it(void)
{
	kcf_run(&k, sharing_story);
}

/* Two groups with members of their own: each node stores half of the places. */
static void spread(struct kcf *f)
{
	struct kv_layout_node all[NODES];
	uint8_t cluster[KV_CLUSTER_ID_SIZE];

	memcpy(cluster, f->layout.cluster, sizeof(cluster));
	for (uint32_t i = 0; i < NODES; i++) {
		all[i].id = i + 1;
		snprintf(all[i].address, sizeof(all[i].address), "127.0.0.1:%u", 101 + i);
	}
	kv_layout_release(&f->layout);
	CHECK_OK(kv_layout_make(&f->layout, cluster, all, NODES, 2, 3, NULL));
	for (uint32_t i = 0; i < NODES; i++)
		f->layout.groups[1 + i / 3].members[i % 3] = i + 1;
}

static void spread_story(struct kcf *f)
{
	spread(f);
	kcf_client(f, false);
	check_space(2000, 200);
}

static void a_node_counts_by_its_share_of_the_places(void)
{
	kcf_run(&k, spread_story);
}

static void moved_story(struct kcf *f)
{
	uint64_t version = f->layout.version;

	kcf_client(f, false);
	spread(f);
	f->layout.version = version + 1;
	nodes[1].is_down = true;
	nodes[6].account.writable = 30 * MIB;
	check_space(4000, 60);
	for (uint32_t id = 1; id <= NODES; id++)
		CHECK_U64_EQ(nodes[id].questions, 1);
}

static void an_idle_client_counts_by_the_newest_layout(void)
{
	kcf_run(&k, moved_story);
}

static uint64_t full_until_ns;

static void is_full(struct kcf *f, const struct kcf_call *c, struct kcf_fate *fate)
{
	if (c->type != KV_EXEC || f->now_ns >= full_until_ns)
		return;
	if (f->counter)
		fate->status = ERR_NOSPACE; /* a participant's vote */
	else
		fate->envelope = ERR_NOSPACE;
}

static void full_story(struct kcf *f)
{
	kcf_client(f, true);
	f->script = is_full;
	for (f->counter = 0; f->counter < 2; f->counter++) {
		uint64_t start;

		CHECK_OK(fiber_sleep(2 * NS_PER_S));
		full_until_ns = f->now_ns + 3 * NS_PER_S / 2;
		CHECK_OK(kcf_write(f, 1, 0));
		full_until_ns = UINT64_MAX;
		start = f->now_ns;
		CHECK_ERR(kcf_write(f, 1, 0), ERR_NOSPACE);
		CHECK_TRUE(f->now_ns - start < 3 * NS_PER_S);
		start = f->now_ns;
		CHECK_ERR(kcf_write(f, 1, 0), ERR_NOSPACE);
		CHECK_TRUE(f->now_ns - start < 10 * NS_PER_MS);
	}
	f->script = NULL;
}

static void only_the_first_refused_write_waits_for_deletes(void)
{
	kcf_run(&k, full_story);
}

static void same_address_story(struct kcf *f)
{
	memcpy(f->layout.nodes[2].address, f->layout.nodes[0].address, ADDRESS_SIZE_MAX);
	kcf_client(f, false);
	check_space(1000, 100);
}

static void a_node_at_the_address_of_a_dead_one_counts_once(void)
{
	kcf_run(&k, same_address_story);
}

#define T(name) CHECK_TEST_WITH(setup, teardown, name)

static const struct check_test tests[] = {
	T(the_smallest_member_bounds_the_store),
	T(members_that_are_down_bound_it_only_as_a_majority),
	T(nodes_on_one_disk_share_it),
	T(a_node_counts_by_its_share_of_the_places),
	T(an_idle_client_counts_by_the_newest_layout),
	T(only_the_first_refused_write_waits_for_deletes),
	T(a_node_at_the_address_of_a_dead_one_counts_once),
};

CHECK_MAIN(tests)
