/* Entries with cells: random use against a model of log and engine, with a power cut at every step
 * of both devices. WAL_CRASH_RUNS=n runs more stories. */
#include <semaphore.h>
#include <stdlib.h>
#include <time.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/random.h"
#include "cell/cell_set.h"
#include "tests/lib/cell_fault.h"
#include "tests/lib/check.h"
#include "tests/lib/wal_fault.h"
#include "tests/lib/wrap.h"
#include "wal/wal.h"

#define GROUPS	   3u /* the last one is never cut, so its records get moved */
#define SLOTS	   256u
#define KEYS	   4u
#define BLOCKS	   2u
#define TAIL_BYTES (BLOCKS * CELL_SIZE + 1500u)
#define HEAD	   "head"
#define ACTS	   90u

static const uint32_t offsets[BLOCKS] = {7, CELL_SIZE + 20};

struct slot {
	uint64_t ballot, batch; /* of the last append */
	uint64_t acked, found;	/* ballots */
};

struct key {
	bool has;
	struct cell_ref ref;
};

static struct world {
	struct wal_fault *log;
	struct cell_fault *disk;
	struct cell_store *cells;
	struct wal *wal;
	uint64_t dice, ballot;
	uint64_t steps, cut_at; /* of the cell device */
	bool full;
	struct slot slots[GROUPS][SLOTS];
	uint64_t last[GROUPS], mark[GROUPS];
	struct key keys[KEYS], flushed[KEYS];
	uint8_t *offered; /* the tail of the last entry */
	struct cell_offer *offer;
	uint64_t logged, damaged; /* in the last replay: cells without a key; records */
} w;

static bool is_slow;	       /* records are written beside their cells */
static bool has_large_batches; /* of three entries; else each entry has its own */
static uint32_t block;	       /* of the log's disk; 0: a sector */

static uint64_t below(uint64_t n)
{
	return splitmix64(&w.dice) % n;
}

static uint8_t *tail_of(uint64_t ballot) /* no two appends have the same ballot */
{
	uint8_t *tail = mem_must_alloc(TAIL_BYTES);

	for (size_t at = 0; at + 8 <= TAIL_BYTES; at += 500)
		le64_put(tail + at, splitmix64(&ballot));
	return tail;
}

static void check_payload(uint64_t ballot, struct slice got)
{
	uint8_t *tail = tail_of(ballot);

	CHECK_TRUE(got.len == strlen(HEAD) + TAIL_BYTES && slice_has_prefix(got, slice_str(HEAD)) &&
		   memcmp(got.p + strlen(HEAD), tail, TAIL_BYTES) == 0);
	mem_free(tail);
}

static int on_step(void *ctx, enum cell_step step, uint32_t count)
{
	(void)ctx;
	(void)count;
	if (++w.steps == w.cut_at)
		wal_fault_cut(w.log);
	w.disk->dead = wal_fault_dead(w.log);
	return w.full && (step == CELL_STEP_BACK || step == CELL_STEP_SYNC) ? ERR_NOSPACE : 0;
}

/* ---- starting and stopping ---- */

static int replay(void *ctx, const struct wal_record *r)
{
	struct buf whole = BUF_INIT;

	(void)ctx;
	if (r->type != WAL_ENTRY)
		return 0;
	w.slots[r->group][r->slot].found = r->ballot;
	if (r->cells && wal_record_join(r, true, &whole) == ERR_IO)
		w.damaged++;
	else
		check_payload(r->ballot, r->cells ? buf_slice(&whole) : r->payload);
	buf_release(&whole);
	for (uint32_t i = 0; r->cells && i < BLOCKS; i++) {
		w.logged++;
		for (const struct key *k = w.keys; k < w.keys + KEYS; k++)
			w.logged -= k->has && k->ref.cell == cell_set_items(r->cells)[i].ref.cell;
	}
	return 0;
}

static void adopt(struct cell_ref ref)
{
	static uint8_t bytes[CELL_SIZE];
	uint8_t bitmap[CELL_BITMAP_BYTES] = {0};

	bitmap[ref.cell / 8] = 1u << ref.cell % 8;
	CHECK_U64_EQ(cell_adopt(w.cells, 0, bitmap), 0);
	CHECK_OK(cell_read(w.cells, &(struct cell_read){ref, bytes}, 1, false));
}

static struct cell_stats stats(void)
{
	struct cell_stats s;

	cell_stats_get(w.cells, &s);
	return s;
}

static void start(void)
{
	struct cell_config cells = {.device = &w.disk->device, .step_cells = 8, .inline_io = true};
	struct wal_config cfg = {.device = wal_fault_device(w.log),
				 .segment_size = has_large_batches ? 96 * 1024 : 20 * 1024,
				 .size_max = 8 * CELL_SIZE,
				 .slow_ns = is_slow ? WAL_SLOW_ALWAYS : 0,
				 .inline_io = true};

	CHECK_OK(cell_store_open(&cells, &w.cells, NULL));
	memcpy(w.keys, w.flushed, sizeof(w.keys));
	for (const struct key *k = w.keys; k < w.keys + KEYS; k++)
		if (k->has)
			adopt(k->ref);
	cfg.cells = w.cells;
	w.logged = w.damaged = 0;
	CHECK_OK(wal_open(&cfg, replay, NULL, &w.wal, NULL));
	CHECK_OK(cell_store_start(w.cells, NULL));
	cell_store_tend(w.cells, UINT64_MAX, CELL_TRIM_NONE);
	if (!wal_wants_confirm(w.wal) || stats().logged != w.logged + BLOCKS) /* of a torn record */
		CHECK_U64_EQ(stats().logged, w.logged);
	CHECK_U64_EQ(stats().logged + stats().owned + stats().free, w.disk->backed);
	for (uint32_t g = 0; g < GROUPS; g++) {
		for (struct slot *s = w.slots[g] + w.mark[g]; s <= w.slots[g] + w.last[g]; s++) {
			CHECK_TRUE(s->found >= s->acked);
			*s = (struct slot){.ballot = s->found, .acked = s->found};
		}
	}
}

static void end_offer(void)
{
	if (w.offer)
		cell_offer_free(w.offer);
	mem_free(w.offered);
	w.offer = NULL;
	w.offered = NULL;
}

static void kill_process(void)
{
	wal_fault_cut(w.log);
	end_offer();
	cell_store_stop(w.cells);
	wal_close(w.wal);
	CHECK_U64_EQ(stats().logged, 0);
	cell_store_close(w.cells);
	wal_fault_reboot(w.log);
	w.disk->dead = w.full = false;
	w.cut_at = 0;
}

static void cut_power(void)
{
	kill_process();
	cell_fault_tear(w.disk);
}

static void begin(uint64_t seed, uint64_t tears)
{
	w = (struct world){
		.log = wal_fault_new(tears), .disk = cell_fault_new(tears), .dice = seed};
	w.disk->step = on_step;
	if (block)
		wal_fault_block(w.log, block);
	logger_set_level(LOG_ERROR_ + 1);
	start();
}

static void end(void)
{
	cut_power();
	wal_fault_free(w.log);
	cell_fault_free(w.disk);
}

/* ---- acts ---- */

static void append(uint32_t group, bool replaces)
{
	uint8_t *tail = tail_of(++w.ballot);
	struct cell_source from = {tail, offsets, BLOCKS, mem_free, tail, NULL};
	struct wal_record r = {.type = WAL_ENTRY,
			       .group = group,
			       .ballot = w.ballot,
			       .slot = w.last[group] + !replaces,
			       .payload = slice_str(HEAD),
			       .tail = slice_of(tail, TAIL_BYTES),
			       .cells = cell_set_new(w.cells, &from)};

	if (!r.cells) {
		CHECK_TRUE(w.full);
		mem_free(tail);
		return;
	}
	w.last[group] = r.slot;
	w.slots[group][r.slot].ballot = r.ballot;
	w.slots[group][r.slot].batch = wal_append(w.wal, &r);
	end_offer();
	w.offered = tail_of(r.ballot);
	w.offer = cell_offer_new(r.cells, w.offered);
	cell_set_unref(r.cells);
}

static void submit(void)
{
	wal_submit(w.wal);
	for (uint32_t g = 0; g < GROUPS && !wal_fault_dead(w.log); g++)
		for (struct slot *s = w.slots[g]; s <= w.slots[g] + w.last[g]; s++)
			if (s->batch <= wal_synced(w.wal))
				s->acked = s->ballot;
	wal_unpin_cells(w.wal);
}

static void cut_log(uint32_t group)
{
	w.mark[group] = w.last[group] + 1;
	wal_truncate(w.wal, group, w.mark[group]);
}

static void overwrite(struct key *k)
{
	if (k->has)
		cell_drop(w.cells, 0, &k->ref.cell, 1);
	k->has = w.offer && cell_claim(w.cells, w.offered + offsets[below(BLOCKS)], &k->ref);
}

static void flush(void)
{
	uint64_t ticket = cell_flush_begin(w.cells);

	memcpy(w.flushed, w.keys, sizeof(w.keys));
	overwrite(&w.keys[below(KEYS)]); /* too late for this flush */
	cell_flush_end(w.cells, ticket);
}

static int read_slot(uint32_t group, uint64_t slot)
{
	struct buf payload = BUF_INIT;
	uint64_t ballot;
	int err = wal_read(w.wal, group, slot, &ballot, &payload);

	if (!err)
		check_payload(w.slots[group][slot].ballot, buf_slice(&payload));
	buf_release(&payload);
	return err;
}

static void act(void)
{
	uint32_t group = (uint32_t)below(GROUPS - 1);
	uint64_t dice = below(24), last = w.last[group];

	if (dice < 8)
		append(dice == 0 ? GROUPS - 1 : group, dice == 1 && last > 0);
	else if (dice < 13)
		submit();
	else if (dice < 16)
		cut_log(group);
	else if (dice < 19)
		overwrite(&w.keys[below(KEYS)]);
	else if (dice < 21)
		flush();
	else if (dice == 21)
		cell_store_tend(w.cells, 0, CELL_TRIM_ALL);
	else if (last >= w.mark[group] && w.slots[group][last].ballot)
		CHECK_OK(read_slot(group, last));
	w.full = below(w.full ? 2 : 16) == 0;
	wal_unpin_cells(w.wal);
	cell_store_tend(w.cells, UINT64_MAX, CELL_TRIM_NONE);
}

/* Returns whether the planned cut has come. */
static bool live(unsigned acts)
{
	bool was_cut;

	for (; acts > 0 && !wal_fault_dead(w.log); acts--)
		act();
	was_cut = wal_fault_dead(w.log);
	cut_power();
	start();
	CHECK_U64_EQ(w.damaged, 0);
	return was_cut;
}

static bool story(uint64_t seed, bool of_log, uint64_t step)
{
	bool was_cut;

	begin(seed, seed << 16 | step);
	if (of_log)
		wal_fault_cut_at(w.log, wal_fault_steps(w.log) + step);
	else
		w.cut_at = step;
	was_cut = live(ACTS);
	(void)live(ACTS / 4);
	end_offer();
	for (uint32_t g = 0; g < GROUPS; g++)
		cut_log(g);
	if (wal_wants_confirm(w.wal))
		wal_confirm(w.wal);
	submit();
	CHECK_U64_EQ(stats().logged, 0);
	end();
	return was_cut;
}

/* ---- tests ---- */

static void a_power_cut_at_every_step(void)
{
	const char *runs = getenv("WAL_CRASH_RUNS");

	for (uint64_t seed = 0; seed < (runs ? strtoull(runs, NULL, 10) : 6); seed++) {
		uint64_t step = 1;

		while (story(seed / 2, seed % 2, step))
			step++;
		CHECK_TRUE(step > 10);
	}
}

static void a_moved_record_keeps_its_cells(void)
{
	begin(1, 1);
	for (unsigned i = 0; i < 120; i++) {
		append(i % 6 == 0 ? 2 : 0, false);
		cut_log(0);
		submit();
	}
	CHECK_TRUE(wal_fault_count(w.log) <
		   20); /* without moves, each record of group 2 keeps one */
	CHECK_U64_EQ(stats().written, 120 * BLOCKS);
	CHECK_TRUE(w.disk->backed < 40 * BLOCKS);
	(void)live(0);
	CHECK_U64_EQ(w.logged, 20 * BLOCKS);
	end();
}

static void cells_count_towards_the_budget(void)
{
	begin(1, 1);
	for (unsigned i = 0; i < 3; i++) {
		CHECK_TRUE(wal_takes_cells(w.wal, BLOCKS));
		append(0, false);
	}
	CHECK_FALSE(wal_takes_cells(w.wal, BLOCKS));
	cut_log(0);
	CHECK_TRUE(wal_takes_cells(w.wal, BLOCKS));
	end();
}

static void a_rotten_cell_fails_only_its_entry(void)
{
	begin(1, 1);
	append(0, false);
	append(0, false);
	submit();
	cell_fault_bytes(w.disk, 1)[CELL_SIZE - 1] ^= 1;
	cut_power();
	start();
	CHECK_U64_EQ(w.damaged, 1);
	CHECK_ERR(read_slot(0, 1), ERR_IO);
	CHECK_OK(read_slot(0, 2));
	end();
}

/* ---- slow disks ---- */

static void on_a_slow_disk(void)
{
	is_slow = has_large_batches = true;
}

static void on_a_fast_disk(void)
{
	is_slow = has_large_batches = false;
	block = 0;
}

#define SLOW(fn) CHECK_TEST_WITH(on_a_slow_disk, on_a_fast_disk, fn)

static void a_power_cut_at_every_step_of_a_slow_disk(void)
{
	a_power_cut_at_every_step();
	has_large_batches = false;
	a_power_cut_at_every_step();
}

/* The first batch of a segment is followed by an inventory. */
static void begin_with_a_batch(uint64_t tears)
{
	begin(1, tears);
	wal_append(w.wal, &(struct wal_record){.type = WAL_PROMISE, .ballot = 1});
	submit();
}

static void write_cell(uint32_t cell, const void *bytes, bool syncs)
{
	CHECK_OK(w.disk->device.ops->write(&w.disk->device, cell, &bytes, 1, NULL));
	if (syncs)
		CHECK_OK(w.disk->device.ops->sync(&w.disk->device, 0, NULL));
}

static uint64_t batches_at_the_cells;

static int note_batches(void *ctx, enum cell_step step, uint32_t count)
{
	if (step == CELL_STEP_WRITE && !batches_at_the_cells)
		batches_at_the_cells = wal_fault_steps(w.log);
	return on_step(ctx, step, count);
}

static void records_do_not_wait_for_their_cells(void)
{
	begin_with_a_batch(1);
	w.disk->step = note_batches;
	append(0, false);
	submit();
	CHECK_U64_EQ(batches_at_the_cells, wal_fault_steps(w.log));
	CHECK_TRUE(wal_wants_confirm(w.wal));
	end();
}

/* No start checks the cells of a sealed segment. A SEAL shares a batch with the entry before it. */
static void a_seal_waits_for_the_cells_of_its_batch(void)
{
	bool has_waited = false;

	begin_with_a_batch(1);
	w.disk->step = note_batches;
	for (unsigned i = 0; i < SLOTS / 2 && !has_waited; i++) {
		uint64_t before = wal_fault_steps(w.log);

		for (uint32_t group = 0; group < GROUPS; group++) {
			cell_store_tend(w.cells, UINT64_MAX, CELL_TRIM_NONE);
			append(group, false);
		}
		batches_at_the_cells = 0;
		submit();
		has_waited = batches_at_the_cells == before;
	}
	CHECK_TRUE(has_waited);
	end();
}

/* The SEAL of the first start lies behind the small record, which stays whole. */
static void a_cut_holds_at_the_next_start(void)
{
	block = 4096;
	begin_with_a_batch(1);
	append(0, false);
	append(1, false);
	wal_submit(w.wal);
	cell_fault_bytes(w.disk, BLOCKS)[0] ^= 1;
	for (unsigned starts = 0; starts < 3; starts++) {
		(void)live(0);
		CHECK_OK(read_slot(0, 1));
		CHECK_ERR(read_slot(1, 1), ERR_NOT_FOUND);
		CHECK_U64_EQ(stats().logged, w.logged + (starts < 2 ? BLOCKS : 0));
		CHECK_U64_EQ(wal_wants_confirm(w.wal), starts < 2);
		if (starts == 0)
			continue; /* it dies before its SEAL */
		wal_confirm(w.wal);
	}
	end();
}

static void a_start_syncs_the_cells_of_a_killed_process(void)
{
	static uint8_t right[CELL_SIZE], old[CELL_SIZE] = {1, 2, 3};

	for (uint64_t tears = 0; tears < 8; tears++) {
		begin_with_a_batch(tears);
		append(0, false);
		submit();
		kill_process();
		memcpy(right, cell_fault_bytes(w.disk, 0), CELL_SIZE);
		write_cell(0, old, true);
		write_cell(0, right, false);
		start();
		(void)live(0);
		CHECK_OK(read_slot(0, 1));
		end();
	}
}

/* Its cells are free at once, and the next batch writes them before its own records. */
static void a_record_that_dies_in_its_batch_tears_nothing(void)
{
	static const uint8_t other[CELL_SIZE] = {1};

	for (int by_mark = 0; by_mark <= 1; by_mark++) {
		begin_with_a_batch(1);
		append(0, false);
		if (by_mark)
			cut_log(0);
		else
			append(0, true);
		append(1, false);
		submit();
		write_cell(0, other, true);
		(void)live(0);
		CHECK_OK(read_slot(1, 1));
		end();
	}
}

static void damage_of_a_confirmed_batch_is_no_torn_write(void)
{
	begin_with_a_batch(1);
	append(0, false);
	submit();
	wal_confirm(w.wal);
	CHECK_FALSE(wal_wants_confirm(w.wal));
	cell_fault_bytes(w.disk, 0)[0] ^= 1;
	cut_power();
	start();
	CHECK_ERR(read_slot(0, 1), ERR_IO);
	end();
}

/* The first start has written a header that calls the batch synced. */
static void damage_after_a_start_fails_only_its_entry(void)
{
	begin_with_a_batch(1);
	append(0, false);
	submit();
	append(0, false);
	submit();
	(void)live(0);
	cell_fault_bytes(w.disk, BLOCKS)[0] ^= 1;
	cut_power();
	start();
	CHECK_ERR(read_slot(0, 2), ERR_IO);
	end();
}

static sem_t lingers, may_go_on;

WRAP(int, nanosleep, const struct timespec *span UNUSED, struct timespec *left UNUSED)
{
	sem_post(&lingers);
	return sem_wait(&may_go_on);
}

static void siblings_share_a_sync(void)
{
	struct wal_fault *log = wal_fault_new(1);
	struct wal_config cfg = {.device = wal_fault_device(log), .segment_size = 20 * 1024};
	struct wal_record r = {.type = WAL_ENTRY, .ballot = 1, .slot = 1};
	struct timespec until = {.tv_sec = time(NULL) + 60};
	struct wal *wal;
	uint64_t batch;

	CHECK_TRUE(sem_init(&lingers, 0, 0) == 0 && sem_init(&may_go_on, 0, 0) == 0);
	CHECK_OK(wal_open(&cfg, replay, NULL, &wal, NULL));
	batch = wal_append(wal, &r);
	wal_expect_sibling(wal);
	wal_submit(wal);
	CHECK_INT_EQ(sem_timedwait(&lingers, &until), 0);
	r.group = 1;
	CHECK_U64_EQ(wal_append(wal, &r), batch);
	sem_post(&may_go_on);
	wal_close(wal);
	CHECK_INT_EQ(sem_trywait(&lingers), -1);
	wal_fault_free(log);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_power_cut_at_every_step),
	SLOW(a_power_cut_at_every_step_of_a_slow_disk),
	SLOW(records_do_not_wait_for_their_cells),
	SLOW(a_seal_waits_for_the_cells_of_its_batch),
	SLOW(a_cut_holds_at_the_next_start),
	SLOW(a_start_syncs_the_cells_of_a_killed_process),
	SLOW(a_record_that_dies_in_its_batch_tears_nothing),
	SLOW(damage_of_a_confirmed_batch_is_no_torn_write),
	SLOW(damage_after_a_start_fails_only_its_entry),
	CHECK_TEST(siblings_share_a_sync),
	CHECK_TEST(a_moved_record_keeps_its_cells),
	CHECK_TEST(cells_count_towards_the_budget),
	CHECK_TEST(a_rotten_cell_fails_only_its_entry),
};

CHECK_MAIN(tests)
