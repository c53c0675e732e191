#include "tests/lib/cell_fault.h"

#include <string.h>

#include "base/check.h"
#include "base/err.h"
#include "base/list.h"
#include "base/mem.h"
#include "base/random.h"

#define SECTOR 512u

struct fault_cell {
	bool backed;
	uint8_t *synced;  /* NULL: zeros */
	uint8_t *written; /* NULL: nothing since the sync */
	uint64_t put;	  /* the number of its last put */
};

struct cell_fault_file {
	struct fault_cell cells[CELLS_PER_FILE];
};

static struct cell_fault *fault_of(struct cell_device *d)
{
	return container_of(d, struct cell_fault, device);
}

static struct fault_cell *cells_at(struct cell_fault *f, uint32_t cell, uint32_t count)
{
	uint32_t file = cell / CELLS_PER_FILE;

	CHECK(count > 0 && cell % CELLS_PER_FILE + count <= CELLS_PER_FILE);
	if (file >= CELL_FAULT_FILES || f->files[file] == NULL)
		return NULL;
	return &f->files[file]->cells[cell % CELLS_PER_FILE];
}

static int step(struct cell_fault *f, enum cell_step what, uint32_t count, struct msg *m)
{
	int err = f->step != NULL && !f->dead ? f->step(f->ctx, what, count) : 0;

	return err != 0 ? msg_set(m, err, "a block file: %s", err_text(err)) : 0;
}

static void clear(struct cell_fault *f, uint32_t cell, uint32_t count)
{
	struct fault_cell *c = cells_at(f, cell, count);

	for (; c != NULL && count > 0; c++, count--) {
		f->backed -= c->backed;
		mem_free(c->synced);
		mem_free(c->written);
		*c = (struct fault_cell){0};
	}
}

static void lose_file(struct cell_fault *f, uint32_t file)
{
	clear(f, file * CELLS_PER_FILE, CELLS_PER_FILE);
	mem_free(f->files[file]);
	f->files[file] = NULL;
}

static int fault_list(struct cell_device *d, cell_device_each *each, void *ctx, struct msg *m)
{
	(void)m;
	for (uint32_t file = 0; file < CELL_FAULT_FILES; file++) {
		const struct fault_cell *c = cells_at(fault_of(d), file * CELLS_PER_FILE, 1);
		uint8_t backed[CELL_BITMAP_BYTES] = {0};

		if (c == NULL)
			continue;
		for (uint32_t i = 0; i < CELLS_PER_FILE; i++)
			backed[i / 8] |= c[i].backed << i % 8;
		each(ctx, file, backed);
	}
	return 0;
}

static int fault_back(struct cell_device *d, uint32_t cell, uint32_t count, struct msg *m)
{
	struct cell_fault *f = fault_of(d);
	uint32_t file = cell / CELLS_PER_FILE;
	int err = step(f, CELL_STEP_BACK, count, m);

	if (err != 0 || f->dead)
		return err;
	CHECK(file < CELL_FAULT_FILES);
	if (f->files[file] == NULL)
		f->files[file] = mem_must_alloc(sizeof(struct cell_fault_file));
	for (struct fault_cell *c = cells_at(f, cell, count); c != NULL && count > 0;
	     c++, count--) {
		f->backed += !c->backed;
		c->backed = true;
	}
	return 0;
}

static int fault_punch(struct cell_device *d, uint32_t cell, uint32_t count, struct msg *m)
{
	int err = step(fault_of(d), CELL_STEP_PUNCH, count, m);

	if (err == 0 && !fault_of(d)->dead)
		clear(fault_of(d), cell, count);
	return err;
}

static int fault_remove(struct cell_device *d, uint32_t file, struct msg *m)
{
	(void)m;
	if (!fault_of(d)->dead)
		lose_file(fault_of(d), file);
	return 0;
}

static int fault_write(struct cell_device *d, uint32_t cell, const void *const *blocks,
		       uint32_t count, struct msg *m)
{
	int err = step(fault_of(d), CELL_STEP_WRITE, count, m);
	struct fault_cell *c = cells_at(fault_of(d), cell, count);

	CHECK(count <= CELL_RUN_MAX);
	for (uint32_t i = 0; i < count && err == 0 && !fault_of(d)->dead; i++) {
		CHECK(c != NULL && c[i].backed);
		mem_free(c[i].written);
		c[i].written = mem_must_dup(blocks[i], CELL_SIZE);
	}
	return err;
}

static void make_durable(struct fault_cell *c)
{
	if (c->written == NULL)
		return;
	mem_free(c->synced);
	c->synced = c->written;
	c->written = NULL;
}

static int fault_sync(struct cell_device *d, uint32_t file, struct msg *m)
{
	int err = step(fault_of(d), CELL_STEP_SYNC, 0, m);
	struct fault_cell *c = cells_at(fault_of(d), file * CELLS_PER_FILE, 1);

	if (err != 0 || fault_of(d)->dead)
		cell_fault_tear(fault_of(d));
	for (uint32_t i = 0; c != NULL && i < CELLS_PER_FILE; i++)
		make_durable(&c[i]);
	return err;
}

static int fault_put(struct cell_device *d, uint32_t cell, const void *block, struct msg *m)
{
	int err = fault_write(d, cell, &block, 1, m);
	struct fault_cell *c = cells_at(fault_of(d), cell, 1);

	if (err == 0 && c != NULL)
		c->put = ++fault_of(d)->puts;
	return err;
}

/* The puts that come while it waits stay unsynced. */
static int fault_sync_puts(struct cell_device *d, struct msg *m)
{
	struct cell_fault *f = fault_of(d);
	uint64_t puts = f->puts;
	int err;

	if (puts == f->synced_puts)
		return 0;
	err = step(f, CELL_STEP_SYNC, 0, m);
	if (err != 0 || f->dead)
		cell_fault_tear(f);
	for (uint32_t file = 0; file < CELL_FAULT_FILES; file++)
		for (uint32_t i = 0; f->files[file] != NULL && i < CELLS_PER_FILE; i++)
			if (f->files[file]->cells[i].put <= puts)
				make_durable(&f->files[file]->cells[i]);
	f->synced_puts = puts;
	return err;
}

static int fault_read(struct cell_device *d, uint32_t cell, void *const *blocks, uint32_t count,
		      bool from_disk)
{
	const struct fault_cell *c = cells_at(fault_of(d), cell, count);

	CHECK(count <= CELL_RUN_MAX);
	if (c == NULL)
		return ERR_NOT_FOUND;
	for (uint32_t i = 0; i < count; i++) {
		const uint8_t *bytes = c[i].written != NULL ? c[i].written : c[i].synced;

		if (bytes == NULL || (fault_of(d)->stale_cache && !from_disk))
			memset(blocks[i], 0, CELL_SIZE);
		else
			memcpy(blocks[i], bytes, CELL_SIZE);
	}
	return 0;
}

static void fault_close(struct cell_device *d)
{
	(void)d;
}

struct cell_fault *cell_fault_new(uint64_t seed)
{
	static const struct cell_device_ops ops = {
		fault_list, fault_back, fault_punch, fault_remove, fault_write,
		fault_sync, fault_read, fault_close, fault_put,	   fault_sync_puts};
	struct cell_fault *f = mem_must_alloc(sizeof(*f));

	f->device = (struct cell_device){&ops, true};
	f->seed = seed;
	return f;
}

void cell_fault_free(struct cell_fault *f)
{
	for (uint32_t file = 0; f != NULL && file < CELL_FAULT_FILES; file++)
		lose_file(f, file);
	mem_free(f);
}

void cell_fault_copy(struct cell_fault *to, const struct cell_fault *from)
{
	for (uint32_t file = 0; file < CELL_FAULT_FILES; file++) {
		lose_file(to, file);
		if (from->files[file] == NULL)
			continue;
		to->files[file] = mem_must_dup(from->files[file], sizeof(struct cell_fault_file));
		for (uint32_t i = 0; i < CELLS_PER_FILE; i++) {
			struct fault_cell *c = &to->files[file]->cells[i];

			c->synced = c->synced != NULL ? mem_must_dup(c->synced, CELL_SIZE) : NULL;
			c->written = NULL;
		}
	}
	to->backed = from->backed;
}

static void tear_cell(struct cell_fault *f, struct fault_cell *c)
{
	uint64_t kept = splitmix64(&f->seed) % 4; /* thirds of the sectors */

	if (c->synced == NULL)
		c->synced = mem_must_alloc(CELL_SIZE);
	for (uint32_t at = 0; at < CELL_SIZE; at += SECTOR) {
		uint64_t dice = splitmix64(&f->seed);
		size_t len = kept < 3 && dice % 5 == 0 ? dice % SECTOR : SECTOR;

		if (dice % 3 < kept)
			memcpy(c->synced + at, c->written + at, len);
	}
	mem_free(c->written);
	c->written = NULL;
}

void cell_fault_tear(struct cell_fault *f)
{
	f->synced_puts = f->puts;
	for (uint32_t file = 0; file < CELL_FAULT_FILES; file++)
		for (uint32_t i = 0; f->files[file] != NULL && i < CELLS_PER_FILE; i++)
			if (f->files[file]->cells[i].written != NULL)
				tear_cell(f, &f->files[file]->cells[i]);
}

uint8_t *cell_fault_bytes(struct cell_fault *f, uint32_t cell)
{
	const struct fault_cell *c = cells_at(f, cell, 1);

	return c != NULL ? c->synced : NULL;
}
