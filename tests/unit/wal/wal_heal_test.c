/* A damaged log starts only if it has lost no promise and no unapplied entry, and is then whole
 * again. */
#include <stdlib.h>
#include <string.h>

#include "base/err.h"
#include "base/logger.h"
#include "tests/lib/check.h"
#include "tests/lib/wal_disk.h"

#define GROUPS 2u
#define SLOTS  300u
#define SECTOR 512u

struct group {
	uint64_t promise, mark, last;
	uint64_t ballots[SLOTS + 1]; /* by slot; 0: no entry */
};

static struct wal_disk d;
static struct wal_fault *whole; /* cleanly stopped */
static struct wal_disk_record *records;
static size_t record_count;
static struct group written[GROUPS], replayed[GROUPS];
static uint64_t applied; /* of each group */

static uint64_t applied_of(void *ctx, uint32_t group)
{
	(void)ctx;
	return applied < written[group].last ? applied : written[group].last;
}

static int note(void *groups, const struct wal_record *r)
{
	struct group *g = (struct group *)groups + r->group;

	if (r->type == WAL_PROMISE && r->ballot > g->promise)
		g->promise = r->ballot;
	if (r->type == WAL_MARK && r->slot > g->mark)
		g->mark = r->slot;
	if (r->type != WAL_ENTRY)
		return 0;
	for (size_t i = 0; i < r->payload.len; i++)
		if (r->payload.p[i] != (uint8_t)(r->slot | 1))
			return ERR_PROTO;
	g->ballots[r->slot] = r->ballot;
	g->last = r->slot > g->last ? r->slot : g->last;
	return 0;
}

/* Without @heals, the log acts as in 0.5.0: it writes no inventory, and refuses all damage. */
static int start(bool heals)
{
	memset(replayed, 0, sizeof(replayed));
	d.cfg.device = wal_fault_device(d.fault);
	d.cfg.applied = heals ? applied_of : NULL;
	return wal_open(&d.cfg, note, replayed, &d.wal, &d.msg);
}

static void append(enum wal_type type, uint32_t group, uint64_t ballot, uint64_t slot)
{
	uint8_t bytes[200] = {0};
	struct wal_record r = {type, group, ballot, slot,
			       .payload = slice_of(bytes, type == WAL_ENTRY ? slot * 7 % 200 : 0)};

	memset(bytes, (uint8_t)(slot | 1), sizeof(bytes));
	CHECK_OK(note(written, &r));
	(void)wal_append(d.wal, &r);
}

static void keep_as_whole(void)
{
	wal_fault_free(whole);
	free(records);
	whole = wal_fault_clone(d.fault, 1);
	record_count = wal_disk_records(whole, &records);
}

/* Group 0 is idle. In group 1, a second leader replaces entries of the first. */
static void make(bool heals)
{
	logger_set_level(LOG_ERROR_);
	memset(written, 0, sizeof(written));
	applied = SLOTS;
	wal_disk_init(&d, 8);
	CHECK_OK(start(heals));
	append(WAL_PROMISE, 0, 9, 0);
	append(WAL_ENTRY, 0, 9, 1);
	append(WAL_PROMISE, 1, 1, 0);
	for (uint64_t slot = 1; slot <= SLOTS; slot++) {
		append(WAL_ENTRY, 1, written[1].promise, slot);
		if (slot == 90)
			append(WAL_MARK, 1, 0, 20);
		if (slot == 110 && written[1].promise == 1) {
			append(WAL_PROMISE, 1, 2, 0);
			slot = 95;
		}
		if (slot % 5 == 0)
			wal_submit(d.wal);
	}
	wal_disk_close(&d);
	keep_as_whole();
	CHECK_TRUE(wal_fault_count(whole) >= 4);
}

static void setup(void)
{
	make(true);
}

static void setup_old(void)
{
	make(false);
}

static void teardown(void)
{
	wal_disk_release(&d);
	wal_fault_free(whole);
	free(records);
	whole = NULL;
	records = NULL;
	logger_set_level(LOG_INFO_);
}

static uint8_t *disk(uint32_t file)
{
	uint64_t size;

	return wal_fault_bytes(d.fault, file, &size);
}

static const struct wal_disk_record *last_of(uint8_t type, uint64_t slot)
{
	size_t i = record_count - 1;

	while (records[i].type != type || records[i].slot != slot)
		i--;
	return &records[i];
}

static void spoil(const struct wal_disk_record *r)
{
	memset(disk(r->file) + r->at, 0, r->size);
}

static void check_starts(bool heals)
{
	CHECK_OK(start(heals));
	for (uint32_t i = 0; i < GROUPS; i++) {
		const struct group *is = &replayed[i], *was = &written[i];

		CHECK_U64_EQ(is->promise, was->promise);
		CHECK_TRUE(is->mark >= was->mark && is->mark <= applied_of(NULL, i) + 1);
		CHECK_TRUE(memcmp(is->ballots + is->mark, was->ballots + is->mark,
				  (SLOTS + 1 - is->mark) * sizeof(uint64_t)) == 0);
	}
}

static void check_is_whole(void)
{
	CHECK_U64_EQ(wal_damage(d.wal).waiting, 0);
	wal_disk_crash(&d);
	check_starts(false);
	wal_disk_crash(&d);
	wal_disk_restore(&d, whole);
}

static void check_heals(void)
{
	check_starts(true);
	check_is_whole();
}

static void check_refused(void)
{
	struct wal_fault *before = wal_fault_clone(d.fault, 1);

	CHECK_ERR(start(true), ERR_CORRUPT);
	CHECK_CONTAINS(d.msg.text, ".wal");
	CHECK_TRUE(wal_disk_same(d.fault, before));
	wal_fault_free(before);
	wal_disk_restore(&d, whole);
}

/* ---- the start ---- */

static void one_bit_in_every_record(void)
{
	applied = 250;
	for (size_t i = 0; i < record_count; i++) {
		const struct wal_disk_record *r = &records[i];

		disk(r->file)[r->at + i * 13 % (WAL_RECORD_HEADER + r->len)] ^= 1u << i % 8;
		if (r->type == WAL_ENTRY && r->slot > applied)
			check_refused();
		else
			check_heals();
	}
}

static void every_bit_of_a_promise(void)
{
	const struct wal_disk_record *r = last_of(WAL_PROMISE, 0);

	for (uint32_t bit = 0; bit < 8 * WAL_RECORD_HEADER; bit++) {
		disk(r->file)[r->at + bit / 8] ^= 1u << bit % 8;
		check_heals();
		CHECK_U64_EQ(replayed[1].mark, written[1].mark);
	}
}

static void two_bits_need_an_inventory(void)
{
	const struct wal_disk_record *r = last_of(WAL_ENTRY, 5);

	disk(r->file)[r->at + WAL_RECORD_HEADER] ^= 3;
	check_refused();
}

static void every_record_before_the_inventory(void)
{
	applied = 250;
	for (const struct wal_disk_record *r = records; r < last_of(WAL_INVENTORY, 0); r++) {
		spoil(r);
		if (r->type == WAL_ENTRY && r->slot > applied)
			check_refused();
		else if (r->type != WAL_ENTRY || r->slot < 240 || r->slot == applied)
			check_heals();
		wal_disk_restore(&d, whole);
	}
}

static void every_sector(void)
{
	for (uint32_t file = 0; file < wal_fault_count(whole); file++) {
		for (uint32_t at = 0; at < WAL_DISK_SEGMENT; at += SECTOR) {
			memset(disk(file) + at, 0, SECTOR);
			check_heals();
		}
	}
}

static void a_hole_behind_the_inventory(void)
{
	check_starts(true);
	for (uint64_t ballot = 10; ballot < 13; ballot++) {
		append(WAL_PROMISE, ballot == 11 ? 0 : 1, ballot, 0);
		wal_submit(d.wal);
	}
	wal_disk_crash(&d);
	keep_as_whole();
	spoil(&records[record_count - 2]);
	check_refused();
}

static void every_lost_or_short_file(void)
{
	for (uint32_t i = 0; i < 3 * wal_fault_count(whole); i++) {
		if (i % 3 == 0)
			wal_fault_lose(d.fault, i / 3);
		else
			wal_fault_shorten(d.fault, i / 3, i % 3 == 1 ? 0 : WAL_DATA_START + SECTOR);
		if (i / 3 == records[record_count - 1].file)
			check_refused();
		else
			check_heals();
	}
	applied = 30;
	wal_fault_lose(d.fault, 1);
	check_refused();
}

static void the_last_file_loses_its_unused_end(void)
{
	wal_fault_shorten(d.fault, records[record_count - 1].file, WAL_DISK_SEGMENT - SECTOR);
	check_heals();
}

static void an_unreadable_sector(void)
{
	const struct wal_disk_record *end = &records[record_count - 1];

	wal_fault_bad_sector(d.fault, end->file, end->at, 0);
	check_refused();
	wal_fault_bad_sector(d.fault, 0, WAL_DATA_START, 0);
	check_starts(true);
	CHECK_U64_EQ(wal_damage(d.wal).found, 1);
}

static void cut_power_at_every_step(void)
{
	bool was_cut = true;

	keep_as_whole();
	for (uint64_t step = 1; was_cut; step++) {
		wal_disk_restore(&d, whole);
		wal_fault_cut_at(d.fault, step);
		check_starts(true);
		was_cut = wal_fault_dead(d.fault);
		wal_disk_crash(&d);
		check_heals();
	}
}

static void power_cuts_after_a_flipped_promise(void)
{
	disk(0)[records[1].at + 32] ^= 1;
	cut_power_at_every_step();
}

static void power_cuts_after_a_lost_file(void)
{
	wal_fault_lose(d.fault, 0);
	cut_power_at_every_step();
}

/* ---- the running log ---- */

static void submit_often(void)
{
	for (unsigned i = 0; i < 10; i++)
		wal_submit(d.wal);
}

static uint32_t scrub(void)
{
	struct wal_check *c;

	for (uint32_t number = 1; (c = wal_check_begin(d.wal, number)) != NULL; number++) {
		while (wal_check_step(c, 5000) > 0)
			;
		wal_check_end(d.wal, c);
	}
	submit_often();
	return wal_damage(d.wal).found;
}

static void a_scrub_finds_every_record(void)
{
	for (size_t i = 0; i < record_count; i++) {
		check_starts(true);
		CHECK_U64_EQ(scrub(), 0);
		free(records); /* the start has moved some */
		record_count = wal_disk_records(d.fault, &records);
		spoil(&records[i]);
		CHECK_U64_EQ(scrub(), 1);
		CHECK_U64_EQ(scrub(), 1);
		check_is_whole();
	}
}

static void a_scrub_finds_every_emptied_file(void)
{
	for (uint32_t file = 0; file < wal_fault_count(whole); file++) {
		check_starts(true);
		wal_fault_shorten(d.fault, file, 0);
		CHECK_U64_EQ(scrub(), 1);
		check_is_whole();
	}
}

static void an_unapplied_entry_waits_for_the_flush(void)
{
	struct buf payload = BUF_INIT;
	uint64_t ballot;

	applied = 199;
	check_starts(true);
	spoil(last_of(WAL_ENTRY, 200));
	CHECK_ERR(wal_read(d.wal, 1, 200, &ballot, &payload), ERR_CORRUPT);
	submit_often();
	CHECK_U64_EQ(wal_damage(d.wal).waiting, 1);
	applied = 200;
	wal_flushed(d.wal);
	submit_often();
	CHECK_ERR(wal_read(d.wal, 1, 150, &ballot, &payload), ERR_IO);
	CHECK_OK(wal_read(d.wal, 1, 201, &ballot, &payload));
	buf_release(&payload);
	check_is_whole();
}

static void a_renewal_waits_for_the_moved_records(void)
{
	const struct wal_disk_record *r = last_of(WAL_ENTRY, 200);
	struct wal_header before, after;

	check_starts(true);
	submit_often();
	spoil(r);
	CHECK_TRUE(wal_disk_header(d.fault, r->file, &before) >= 0);
	wal_fault_refuse_batches(d.fault, true);
	CHECK_U64_EQ(scrub(), 1);
	CHECK_TRUE(wal_disk_header(d.fault, r->file, &after) >= 0);
	CHECK_U64_EQ(after.generation, before.generation);
	wal_fault_refuse_batches(d.fault, false);
	submit_often();
	check_is_whole();
}

static void a_reused_segment_is_not_damaged(void)
{
	struct wal_check *checks[4];

	check_starts(true);
	for (uint32_t i = 0; i < 4; i++)
		checks[i] = wal_check_begin(d.wal, i + 1);
	append(WAL_MARK, 1, 0, SLOTS + 1);
	for (uint64_t ballot = 10; ballot < 400; ballot++) {
		append(WAL_PROMISE, 1, ballot, 0);
		wal_submit(d.wal);
	}
	for (uint32_t i = 0; i < 4; i++) {
		while (wal_check_step(checks[i], 5000) > 0)
			;
		wal_check_end(d.wal, checks[i]);
	}
	CHECK_U64_EQ(scrub(), 0);
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup_old, teardown, one_bit_in_every_record),
	CHECK_TEST_WITH(setup_old, teardown, every_bit_of_a_promise),
	CHECK_TEST_WITH(setup_old, teardown, two_bits_need_an_inventory),
	CHECK_TEST_WITH(setup_old, teardown, power_cuts_after_a_flipped_promise),
	CHECK_TEST_WITH(setup, teardown, one_bit_in_every_record),
	CHECK_TEST_WITH(setup, teardown, every_record_before_the_inventory),
	CHECK_TEST_WITH(setup, teardown, every_sector),
	CHECK_TEST_WITH(setup, teardown, a_hole_behind_the_inventory),
	CHECK_TEST_WITH(setup, teardown, every_lost_or_short_file),
	CHECK_TEST_WITH(setup, teardown, the_last_file_loses_its_unused_end),
	CHECK_TEST_WITH(setup, teardown, an_unreadable_sector),
	CHECK_TEST_WITH(setup, teardown, power_cuts_after_a_lost_file),
	CHECK_TEST_WITH(setup, teardown, a_scrub_finds_every_record),
	CHECK_TEST_WITH(setup, teardown, a_scrub_finds_every_emptied_file),
	CHECK_TEST_WITH(setup, teardown, an_unapplied_entry_waits_for_the_flush),
	CHECK_TEST_WITH(setup, teardown, a_renewal_waits_for_the_moved_records),
	CHECK_TEST_WITH(setup, teardown, a_reused_segment_is_not_damaged),
};

CHECK_MAIN(tests)
