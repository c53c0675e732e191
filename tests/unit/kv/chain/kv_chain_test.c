#include "base/bytes.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/access/door.h"
#include "tests/lib/chain_world.h"
#include "tests/lib/check.h"

#define BLOCKS	  4u
#define SETTLE_NS (40 * NS_PER_MS)

static struct cw_host *const leader = &cw.hosts[1], *const relay = &cw.hosts[2],
			     *const last = &cw.hosts[3];
static struct buf packed;

static void setup(void)
{
	cw_start(3);
}

static void teardown(void)
{
	buf_release(&packed);
	cw_end();
}

static struct slice push_write(void)
{
	struct slice write = cw_new_write(BLOCKS);

	buf_reset(&packed);
	cw_push(write, &packed);
	cw_run(SETTLE_NS);
	return write;
}

static int request(uint64_t conn)
{
	return kv_chain_packed(leader->chain,
			       &(struct kv_chain_frame){.conn = conn, .body = buf_slice(&packed)});
}

static int push_zeros(uint64_t conn, uint64_t first, size_t bytes)
{
	static uint8_t body[KV_PUSH_HEAD_SIZE + (KV_PUSH_BLOCKS_MAX + 1) * BLOCK_SIZE];

	kv_push_head(body, &(struct kv_push){.group = 1, .first = first});
	return kv_chain_push(
		leader->chain,
		&(struct kv_chain_frame){.conn = conn, .body = {body, KV_PUSH_HEAD_SIZE + bytes}});
}

static uint64_t memory_of(const struct cw_host *h)
{
	return kv_chain_stats(h->chain).memory_bytes;
}

static void evict_one(struct cw_host *h)
{
	chain__batch_free(h->chain, TAILQ_FIRST(&h->chain->batches));
}

/* ---- requests ---- */

static void admission_awaits_have(void)
{
	relay->frozen_ns = last->frozen_ns = cw.now_ns;
	(void)push_write();
	CHECK_OK(request(CW_CONN));
	cw_run(5 * SETTLE_NS);
	CHECK_INT_EQ(leader->got, 0);
	last->frozen_ns = 0;
	cw_run(SETTLE_NS);
	CHECK_INT_EQ(leader->got, 1);
	CHECK_INT_EQ(last->got, 1);
}

static void lost_frames_only_delay_a_write(void)
{
	leader->loses = KV_NODE_HAVE;
	CHECK_TRUE(cw_write(BLOCKS, true) < 3 * NS_PER_S);
	relay->loses = last->loses = KV_NODE_BLOCKS;
	CHECK_TRUE(cw_write(BLOCKS, true) < 3 * NS_PER_S);
}

static void a_deposed_leader_holds_no_request(void)
{
	leader->loses = KV_NODE_HAVE;
	(void)push_write();
	CHECK_OK(request(CW_CONN));
	cw_run(SETTLE_NS);
	cw.is_deposed = true;
	cw_run(SETTLE_NS);
	CHECK_INT_EQ(leader->got, 1);
}

static void ids_belong_to_their_connection(void)
{
	(void)push_write();
	CHECK_ERR(request(CW_CONN + 1), ERR_BUSY);
	CHECK_OK(push_zeros(CW_CONN + 1, 1, BLOCKS * BLOCK_SIZE));
	CHECK_ERR(push_zeros(CW_CONN, BLOCKS, BLOCK_SIZE), ERR_PROTO);
	CHECK_OK(request(CW_CONN));
	cw_run(SETTLE_NS);
	CHECK_INT_EQ(last->got, 1);
	kv_piece_encode(&packed, (struct kv_piece){.id = leader->chain->last_id});
	CHECK_ERR(request(CW_CONN), ERR_BUSY);
}

static void only_writers_push(void)
{
	CHECK_FALSE(kv_door_allows(KV_ROLE_READER, KV_PUSH) ||
		    kv_door_allows(KV_ROLE_READER, KV_PACKED));
	CHECK_TRUE(kv_door_allows(KV_ROLE_MOUNT, KV_PUSH) &&
		   kv_door_allows(KV_ROLE_MOUNT, KV_PACKED));
	for (unsigned type = KV_NODE_BLOCKS; type <= KV_NODE_PACKED; type++)
		CHECK_FALSE(kv_door_allows(KV_ROLE_ADMIN, type));
}

static void a_request_needs_its_blocks_only_when_it_comes(void)
{
	(void)push_write();
	CHECK_OK(request(CW_CONN));
	evict_one(leader);
	CHECK_ERR(request(CW_CONN), ERR_BUSY);
	cw_run(SETTLE_NS);
	CHECK_INT_EQ(last->got, 1);
}

static void inline_writes_do_not_starve_blocks(void)
{
	struct slice write = cw_new_write(4 * BLOCKS), other = cw_new_write(2);

	cw_send(KV_EXEC, write);
	for (unsigned ms = 0; ms < 1000 && leader->got == 0; ms++) {
		for (uint32_t to = 2; to <= 3; to++)
			while (leader->to[to].bytes < WRITE_SIZE_MAX)
				cw_send_message(1, to, 2, other);
		cw_run(NS_PER_MS);
	}
	CHECK_INT_EQ(leader->got, 1);
}

static void a_repeat_shares_the_blocks_of_its_original(void)
{
	struct slice write = push_write();

	leader->loses = KV_NODE_HAVE;
	CHECK_OK(request(CW_CONN));
	CHECK_TRUE(kv_chain_splits(leader->chain,
				   &(struct kv_chain_frame){.type = KV_EXEC, .body = write}));
	cw_run(SETTLE_NS);
	CHECK_TRUE(TAILQ_EMPTY(&leader->chain->calls));
	CHECK_INT_EQ(leader->bytes_out / BLOCK_SIZE, BLOCKS);
}

static void a_frozen_far_front_loses_a_race(void)
{
	relay->delay_ns = last->delay_ns = NS_PER_MS;
	(void)cw_write(BLOCKS, true);
	relay->frozen_ns = cw.now_ns;
	CHECK_TRUE(cw_write(BLOCKS, true) < 50 * NS_PER_MS);
	CHECK_TRUE(cw_write(BLOCKS, true) < 20 * NS_PER_MS);
}

static void races_without_rivals_do_not_get_later(void)
{
	cw_end();
	cw_start(5);
	cw_kill(4);
	cw_kill(5);
	relay->to[3].is_cut = true;
	for (unsigned i = 0; i < 10; i++)
		CHECK_TRUE(cw_write(BLOCKS, true) < 55 * NS_PER_MS);
}

static void a_race_holds_up_no_group_of_other_nodes(void)
{
	cw_end();
	cw_start(5);
	cw.has_pairs = cw.is_lenient = true;
	for (uint32_t id = 2; id <= 4; id++)
		cw.hosts[id].frozen_ns = cw.now_ns;
	for (uint8_t group = 1; group <= 2; group++) {
		struct slice write = cw_new_write(BLOCKS);

		cw.writes[group - 1].data[0] = group;
		cw_send(KV_EXEC, write);
	}
	cw_run(NS_PER_S / 5);
	CHECK_INT_EQ(kv_chain_stats(leader->chain).races, 1);
}

static void a_far_second_follower_gets_one_copy(void)
{
	cw_end();
	cw_start(5);
	cw_kill(4);
	cw_kill(5);
	last->delay_ns = NS_PER_MS;
	(void)cw_write(BLOCKS, true);
	CHECK_INT_EQ((leader->to[3].sent + relay->to[3].sent) / BLOCK_SIZE, BLOCKS);
}

/* ---- memory ---- */

static void unused_pushes_are_bounded(void)
{
	const size_t size = KV_PUSH_BLOCKS_MAX * BLOCK_SIZE;

	cw.is_deposed = true;
	for (uint64_t i = 0; i < 12; i++)
		CHECK_OK(push_zeros(CW_CONN, 1 + i * KV_PUSH_BLOCKS_MAX, size));
	CHECK_INT_EQ(memory_of(leader) / size, 9);
	kv_chain_closed(leader->chain, CW_CONN);
	CHECK_INT_EQ(memory_of(leader), 0);
	for (uint64_t conn = 1; conn <= KV_CHAIN_BYTES_MAX / size + 2; conn++)
		CHECK_OK(push_zeros(conn, 1, size));
	CHECK_INT_EQ(memory_of(leader) / size, KV_CHAIN_BYTES_MAX / size - 1);
}

static void waiting_requests_are_bounded(void)
{
	leader->loses = KV_NODE_HAVE;
	(void)push_write();
	for (unsigned i = 0; i <= KV_CHAIN_HELD_BYTES_MAX / BLOCKS / BLOCK_SIZE; i++)
		CHECK_OK(request(CW_CONN));
	CHECK_INT_EQ(leader->got, 1);
	kv_chain_closed(leader->chain, CW_CONN);
	CHECK_INT_EQ(memory_of(leader) / BLOCK_SIZE, BLOCKS);
}

static void only_a_lagging_follower_keeps_blocks_alive(void)
{
	const uint64_t size = KV_PUSH_BLOCKS_MAX * BLOCK_SIZE, writes = 8;

	for (unsigned i = 0; i < writes; i++)
		(void)cw_write(KV_PUSH_BLOCKS_MAX, true);
	for (const struct cw_host *h = leader; h <= last; h++)
		CHECK_TRUE(memory_of(h) < 6 * size);
	last->mbit = 1;
	for (unsigned i = 0; i < writes; i++)
		(void)cw_write(KV_PUSH_BLOCKS_MAX, true);
	CHECK_TRUE(memory_of(leader) > writes * size && memory_of(relay) > writes * size);
}

static void an_idle_chain_keeps_nothing(void)
{
	(void)cw_write(BLOCKS, false);
	cw_run(SETTLE_NS);
	cw.now_ns += 31 * NS_PER_S;
	cw_run(1);
	for (const struct cw_host *h = leader; h <= last; h++) {
		CHECK_INT_EQ(memory_of(h), 0);
		CHECK_FALSE(h->chain->timer.armed);
	}
}

static void any_allocation_may_fail(void)
{
	bool has_failed = true;

	for (unsigned nth = 1; has_failed; nth++) {
		cw_end();
		cw_start(3);
		cw_send(KV_EXEC, cw_new_write(BLOCKS));
		mem_fail_nth(nth);
		for (unsigned i = 0; i < 100 && relay->got + last->got < 2; i++)
			cw_run(SETTLE_NS);
		has_failed = mem_fail_left() == 0;
		mem_fail_nth(0);
		CHECK_INT_EQ(relay->got + last->got, 2);
	}
}

/* ---- messages ---- */

static void an_evicted_block_is_sent_again(void)
{
	(void)push_write();
	evict_one(last);
	CHECK_OK(request(CW_CONN));
	cw_run(4 * SETTLE_NS);
	CHECK_INT_EQ(last->got, 1);
	CHECK_INT_EQ(leader->bytes_out / BLOCK_SIZE, BLOCKS + 1);
}

static void a_damaged_block_is_not_delivered(void)
{
	(void)push_write();
	((uint8_t *)last->chain->blocks->bytes)[BLOCK_SIZE / 2] ^= 1;
	CHECK_OK(request(CW_CONN));
	cw_run(SETTLE_NS);
	CHECK_INT_EQ(last->got, 0);
	cw_run(4 * SETTLE_NS);
	CHECK_INT_EQ(last->got, 1);
}

/* The CRC of the message cannot tell these two apart: they differ by its polynomial. */
static void a_similar_block_is_not_named(void)
{
	uint8_t *middle;

	(void)cw_write(BLOCKS, true);
	cw_run(SETTLE_NS);
	middle = cw.writes[0].data + BLOCK_SIZE / 2;
	le64_put(middle, le64_get(middle) ^ 0x105ec76f1);
	last->got = 0;
	cw_run(4 * SETTLE_NS);
	CHECK_INT_EQ(last->got, 1);
	CHECK_INT_EQ(leader->bytes_out / BLOCK_SIZE, BLOCKS + 1);
}

static size_t blocks_inline(struct counted *entry, uint32_t to)
{
	struct kv_chain_message m = {.to = to, .group = 1, .type = KV_PAXOS, .memory = entry};

	m.parts[1] = buf_slice(&entry->buf);
	kv_chain_pack(leader->chain, &m);
	CHECK_INT_EQ(m.type, KV_NODE_PACKED);
	return m.parts[0].len / BLOCK_SIZE;
}

/* Another entry may get the address of a freed one. */
static void a_comparison_holds_only_while_the_entry_is_kept(void)
{
	struct counted *entry = counted_new(COMMAND_SIZE_MAX);

	(void)cw_write(BLOCKS, true);
	buf_add_slice(&entry->buf, buf_slice(&cw.writes[0]));
	CHECK_INT_EQ(blocks_inline(entry, 2), 0);
	CHECK_INT_EQ(blocks_inline(entry, 3), 0);
	CHECK_INT_EQ(entry->refs, 2);
	cw_run(2 * SETTLE_NS);
	CHECK_INT_EQ(entry->refs, 1);
	entry->buf.data[BLOCK_SIZE / 2] ^= 1;
	CHECK_INT_EQ(blocks_inline(entry, 3), 1);
	counted_unref(entry);
}

static void only_its_group_waits_behind_a_message(void)
{
	struct kv_chain_message beat = {.to = 3, .group = 1, .type = KV_PAXOS};

	relay->to[3].is_cut = true;
	(void)cw_write(BLOCKS, true);
	beat.parts[0] = cw_new_write(0);
	CHECK_TRUE(kv_chain_holds(leader->chain, &beat));
	beat.group = 2;
	CHECK_FALSE(kv_chain_holds(leader->chain, &beat));
	cw_run(2 * SETTLE_NS);
	beat.group = 1;
	CHECK_FALSE(kv_chain_holds(leader->chain, &beat));
	cw_run(NS_PER_S / 2);
	CHECK_INT_EQ(last->got, 1);
}

static void a_new_leader_sends_no_block_again(void)
{
	(void)cw_write(BLOCKS, true);
	cw_run(SETTLE_NS);
	cw_kill(1);
	relay->got = last->got = 0;
	relay->bytes_out = 0;
	cw_send_message(2, 3, 1, buf_slice(cw.writes));
	cw_send_message(3, 2, 1, buf_slice(cw.writes));
	cw_run(SETTLE_NS);
	CHECK_INT_EQ(relay->got + last->got, 2);
	CHECK_TRUE(relay->bytes_out + last->bytes_out < BLOCK_SIZE);
}

static void blocks_wait_outside_the_connection(void)
{
	relay->mbit = last->mbit = 5;
	cw_send(KV_EXEC, cw_new_write(KV_PUSH_BLOCKS_MAX));
	cw_run(NS_PER_S / 2);
	CHECK_TRUE(leader->to[2].bytes > 0 && leader->to[2].bytes < 3 * BLOCK_SIZE);
	CHECK_TRUE(kv_chain_stats(leader->chain).has_backlog);
}

static void a_follower_far_behind_gets_no_blocks(void)
{
	relay->lag_bytes = KV_CHAIN_BYTES_MAX;
	(void)push_write();
	CHECK_INT_EQ(memory_of(relay), 0);
	CHECK_INT_EQ(memory_of(last) / BLOCK_SIZE, BLOCKS);
}

/* ---- malformed frames ---- */

static void malformed_frames_of_clients(void)
{
	CHECK_ERR(push_zeros(1, 0, BLOCK_SIZE), ERR_PROTO);
	CHECK_ERR(push_zeros(1, UINT64_MAX, BLOCK_SIZE), ERR_PROTO);
	CHECK_ERR(push_zeros(1, 1, 0), ERR_PROTO);
	CHECK_ERR(push_zeros(1, 1, BLOCK_SIZE + 1), ERR_PROTO);
	CHECK_ERR(push_zeros(1, 1, (KV_PUSH_BLOCKS_MAX + 1) * BLOCK_SIZE), ERR_PROTO);
	(void)push_write();
	packed.data[0] = KV_PAXOS;
	CHECK_ERR(request(CW_CONN), ERR_PROTO);
	packed.data[0] = KV_EXEC;
	for (unsigned i = 0; i < COMMAND_SIZE_MAX / BLOCK_SIZE; i++)
		kv_piece_encode(&packed, (struct kv_piece){.id = 1});
	CHECK_ERR(request(CW_CONN), ERR_PROTO);
	(void)push_write();
	while (packed.len > 0) {
		packed.len--;
		CHECK_ERR(request(CW_CONN), ERR_PROTO);
	}
}

static int hear(uint8_t type, struct chain_route route, size_t size)
{
	static uint8_t body[2 * BLOCK_SIZE] = {1};

	for (unsigned i = 0; i < GROUP_REPLICAS_MAX; i++)
		be16_put(body + 9 + 2 * i, route.nodes[i]);
	return kv_chain_hear(relay->chain, 1,
			     &(struct kv_chain_frame){.type = type, .body = {body, size}});
}

static void malformed_frames_of_nodes(void)
{
	static const struct chain_route good = {{1, 2, NODES_MAX - 1}};
	static const struct chain_route bad[] = {
		{{0}},
		{{1, 3}},
		{{2, 1}},
		{{3, 2}},
		{{1, 2, 1}},
		{{1, 2, 0, 3}},
		{{1, 2, NODES_MAX}},
	};
	const size_t size = 9 + sizeof(good) + BLOCK_SIZE;

	for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
		CHECK_ERR(hear(KV_NODE_BLOCKS, bad[i], size), ERR_PROTO);
	for (unsigned type = KV_NODE_BLOCKS; type <= KV_NODE_PACKED; type++) {
		CHECK_ERR(hear(type, good, 3), ERR_PROTO);
		CHECK_ERR(hear(type, good, size - 1), ERR_PROTO);
	}
	CHECK_OK(hear(KV_NODE_BLOCKS, good, size));
	CHECK_OK(hear(KV_NODE_BLOCKS, good, size));
	cw_run(SETTLE_NS);
	CHECK_INT_EQ(memory_of(relay), size);
}

#define CASE(name) CHECK_TEST_WITH(setup, teardown, name)
static const struct check_test tests[] = {
	CASE(admission_awaits_have),
	CASE(lost_frames_only_delay_a_write),
	CASE(a_deposed_leader_holds_no_request),
	CASE(ids_belong_to_their_connection),
	CASE(only_writers_push),
	CASE(a_request_needs_its_blocks_only_when_it_comes),
	CASE(inline_writes_do_not_starve_blocks),
	CASE(a_repeat_shares_the_blocks_of_its_original),
	CASE(a_frozen_far_front_loses_a_race),
	CASE(races_without_rivals_do_not_get_later),
	CASE(a_race_holds_up_no_group_of_other_nodes),
	CASE(a_far_second_follower_gets_one_copy),
	CASE(unused_pushes_are_bounded),
	CASE(waiting_requests_are_bounded),
	CASE(only_a_lagging_follower_keeps_blocks_alive),
	CASE(an_idle_chain_keeps_nothing),
	CASE(any_allocation_may_fail),
	CASE(an_evicted_block_is_sent_again),
	CASE(a_damaged_block_is_not_delivered),
	CASE(a_similar_block_is_not_named),
	CASE(a_comparison_holds_only_while_the_entry_is_kept),
	CASE(only_its_group_waits_behind_a_message),
	CASE(a_new_leader_sends_no_block_again),
	CASE(blocks_wait_outside_the_connection),
	CASE(a_follower_far_behind_gets_no_blocks),
	CASE(malformed_frames_of_clients),
	CASE(malformed_frames_of_nodes),
};
CHECK_MAIN(tests)
