/* Each writer has a *row* of blocks, and a counter that mostly lies in another group. A change
 * raises the counter if it still has the last value. So the next read tells whether a change of
 * unknown outcome has happened, and the writer repeats that same change until it has. */
#include "tests/sim/workloads/sim_blocks.h"

#include "base/bytes.h"
#include "base/err.h"
#include "base/random.h"
#include "kv/kv.h"
#include "tests/sim/sim_cluster.h"
#include "tests/sim/workloads/sim_filler.h"

#define MACHINE	 (SIM_CLIENT_MACHINE + 16u)
#define ROWS	 3u
#define BLOCKS	 6u
#define WHAT	 0x1c0ull
#define RETRY_NS (100 * NS_PER_MS)

struct content {
	uint64_t seed; /* of the bytes; 0: absent */
	uint64_t head; /* the first eight of them */
};

struct row {
	uint32_t place, counter_place;
	uint64_t count, version; /* of the counter */
	struct content now[BLOCKS], next[BLOCKS];
	bool planned, acknowledged; /* the change to `next` */
};

static struct {
	struct sim_machine machine;
	struct sim_client_env env;
	struct sim_proc *proc;
	struct kv_client *kv;
	bool busy;
	uint64_t think_ns;
	struct row rows[ROWS];
} blocks;

/* Block BLOCKS is the counter. The slice lives until the next call. */
static struct slice key_of(const struct row *r, uint32_t block)
{
	static uint8_t key[TXN_KEY_HEAD + 8];
	uint64_t place = block < BLOCKS ? r->place : r->counter_place;

	be16_put(key, (uint16_t)place);
	be64_put(key + 2, place << 48 | WHAT << 32 | (uint64_t)(r - blocks.rows + 1));
	key[TXN_KEY_HEAD - 1] = block < BLOCKS ? FS_KIND_BLOCK : 'Z';
	be64_put(key + TXN_KEY_HEAD, block);
	key[TXN_KEY_HEAD] = 'Z';
	return slice_of(key, sizeof(key));
}

static struct slice bytes_of(struct content c) /* likewise */
{
	static uint8_t bytes[BLOCK_SIZE];
	size_t len = c.seed ? sizeof(bytes) : 0;

	for (size_t at = 8; at < len; at += 256)
		le64_put(bytes + at, splitmix64(&c.seed));
	le64_put(bytes, c.head);
	return slice_of(bytes, len);
}

static void judge(struct row *r, const struct txn_read_result *reads)
{
	const struct txn_value *counter = &reads[BLOCKS].value;
	uint64_t count = counter->status ? 0 : le64_get(counter->value.p);

	if (r->planned && count == r->count + 1) {
		memcpy(r->now, r->next, sizeof(r->now));
		r->planned = r->acknowledged = false;
		r->count = count;
		r->version = counter->version;
	}
	if (r->acknowledged || count != r->count)
		sim_violation("blocks: an acknowledged change is lost");
	for (uint32_t i = 0; i < BLOCKS; i++)
		if (!slice_eq(reads[i].value.value, bytes_of(r->now[i])))
			sim_violation("blocks: block %u at place %u has other bytes", i, r->place);
}

static int check(struct row *r)
{
	struct txn_result result;
	struct txn_mini m;
	int err;

	txn_mini_init(&m);
	txn_result_init(&result);
	for (uint32_t i = 0; i <= BLOCKS; i++)
		txn_get(&m, key_of(r, i));
	err = txn_exec(kv_client_executor(blocks.kv), &m, &result);
	if (!err)
		judge(r, result.reads);
	txn_result_release(&result);
	txn_mini_release(&m);
	return err;
}

static void plan(struct row *r)
{
	for (struct content *c = r->next; c < r->next + BLOCKS; c++) {
		uint64_t dice = sim_below(12);

		if (dice == 0)
			*c = (struct content){0};
		else if (dice == 1 && c->seed)
			c->head++;
		else if (dice > 2)
			c->seed = sim_random() | 1;
	}
	r->planned = true;
}

/* @clears: deletes all blocks, and voids a planned change that is still on its way. */
static int change(struct row *r, bool clears)
{
	struct txn_executor *x = kv_client_executor(blocks.kv);
	struct txn_result result;
	struct txn_mini m;
	uint8_t count[8];
	int err;

	txn_mini_init(&m);
	txn_result_init(&result);
	m.large = !clears && sim_chance(150000);
	for (uint32_t i = 0; i < BLOCKS; i++) {
		if (clears || !r->next[i].seed)
			txn_delete(&m, key_of(r, i));
		else if (r->next[i].seed != r->now[i].seed)
			txn_put(&m, key_of(r, i), bytes_of(r->next[i]));
		else if (r->next[i].head != r->now[i].head)
			txn_patch(&m, key_of(r, i), 0, slice_of(bytes_of(r->next[i]).p, 8));
	}
	le64_put(count, r->count + 1);
	if (!clears)
		txn_if_version(&m, key_of(r, BLOCKS), r->version);
	txn_put(&m, key_of(r, BLOCKS), slice_of(count, sizeof(count)));
	err = m.large ? x->commit(x, &(struct txn_large){.m = &m, .hot = m.mut_count}, &result)
		      : txn_exec(x, &m, &result);
	sim_note("blocks at place %u: %s", r->place, err_text(err));
	txn_result_release(&result);
	txn_mini_release(&m);
	return err;
}

static int write_row(void *ctx, uint32_t index)
{
	struct row *r = &blocks.rows[index];

	(void)ctx;
	r->place = (uint32_t)sim_below(TXN_PLACES);
	r->counter_place = index == 0 ? r->place : (uint32_t)sim_below(TXN_PLACES);
	while (blocks.busy) {
		if (!r->planned)
			plan(r);
		r->acknowledged = change(r, false) == 0;
		do
			(void)fiber_sleep(RETRY_NS / 10 + sim_below(blocks.think_ns));
		while (check(r) != 0);
	}
	while (change(r, true) != 0) /* for fsck, blocks without a file are an error */
		(void)fiber_sleep(RETRY_NS);
	return 0;
}

static void work(struct sim_client_env *e)
{
	blocks.kv = sim_filler_connect(e, "blocks", BLOCKS);
	(void)kv_fan_out(ROWS, write_row, NULL);
	kv_client_close(blocks.kv);
}

void sim_blocks_start(void)
{
	if (!sim_cluster.cfg.cells)
		return;
	sim_machine_init(&blocks.machine, MACHINE, NULL);
	blocks.busy = true;
	blocks.think_ns = sim_between(100, 1500) * NS_PER_MS;
	blocks.env.fn = work;
	blocks.proc = sim_proc_start("blocks", &blocks.machine, sim_client_main, &blocks.env);
}

void sim_blocks_finish(void)
{
	blocks.busy = false;
}

bool sim_blocks_finished(void)
{
	return !blocks.proc || blocks.proc->dead;
}
