/* Opening, closing, reads and figures. */
#include "cell/cell.h"

#include "base/crc32c.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "cell/cell_internal.h"

#define STEP_CELLS_DEFAULT 512u

static void add_file(void *ctx, uint32_t file, const uint8_t backed[CELL_BITMAP_BYTES])
{
	struct cell_store *s = ctx;

	cell__set_exists(s, file, true);
	(void)cell__mark_all(s, file, backed, CELL_BACKED, true);
}

int cell_store_open(const struct cell_config *cfg, struct cell_store **out, struct msg *m)
{
	struct cell_store *s = mem_must_alloc(sizeof(*s));
	int err;

	s->device = cfg->device;
	s->step = cfg->step_cells > 0 ? cfg->step_cells : STEP_CELLS_DEFAULT;
	s->extent = CELL_EXTENT_MAX;
	while (s->extent > CELL_OCTET && s->extent > s->step / 4)
		s->extent /= 2;
	s->wide_run = s->step > CELL_LONG_RUN ? s->step : CELL_LONG_RUN;
	s->inline_io = cfg->inline_io;
	s->is_late = cfg->is_late;
	s->users = 1;
	STAILQ_INIT(&s->unflushed);
	TAILQ_INIT(&s->holds);
	pthread_mutex_init(&s->lock, NULL);
	pthread_cond_init(&s->work, NULL);
	pthread_mutex_init(&s->write_lock, NULL);
	pthread_cond_init(&s->grown, NULL);
	err = s->device->ops->list(s->device, add_file, s, m);
	if (err != 0)
		cell_store_close(s);
	else
		*out = s;
	return err;
}

void cell__leave(struct cell_store *s)
{
	bool is_last = --s->users == 0;

	cell__unlock(s);
	if (!is_last)
		return;
	cell__forget_drops(s);
	for (uint32_t i = 0; i < s->file_limit; i++)
		mem_free(s->files[i]);
	mem_free(s->files);
	for (unsigned flag = 0; flag < CELL_FLAGS; flag++)
		mem_free(s->flags[flag]);
	pthread_cond_destroy(&s->grown);
	pthread_mutex_destroy(&s->write_lock);
	pthread_cond_destroy(&s->work);
	pthread_mutex_destroy(&s->lock);
	mem_free(s);
}

void cell_store_close(struct cell_store *s)
{
	if (s == NULL)
		return;
	cell_store_stop(s);
	cell__lock(s);
	cell__leave(s);
}

uint32_t cell_file_limit(struct cell_store *s)
{
	uint32_t limit;

	cell__lock(s);
	limit = s->file_limit;
	cell__unlock(s);
	return limit;
}

void cell_protect(struct cell_store *s, uint32_t limit)
{
	cell__lock(s);
	cell__freeze(s, CELL_PROTECTED, limit);
	cell__unlock(s);
}

void cell_stats_get(struct cell_store *s, struct cell_stats *out)
{
	cell__lock(s);
	*out = s->totals;
	out->owned = s->cells[CELL_OWNED];
	out->dropped = s->cells[CELL_DROPPED];
	out->logged = s->cells[CELL_LOGGED] - s->reserved;
	out->frozen = s->cells[CELL_FREE] - s->free;
	out->free = cell__usable(s) + s->punching;
	out->punching = s->punching;
	cell__unlock(s);
}

/* ---- reads ---- */

/* A hole alone proves nothing: a sparse copy has one for each cell of zeros. */
bool cell_file_lacks(struct cell_store *s, uint32_t file, const uint8_t bitmap[CELL_BITMAP_BYTES])
{
	uint32_t end = CELLS_PER_FILE, last;
	void *block;
	bool lacks;

	while (end > 0 && !cell__bit(bitmap, end - 1))
		end -= bitmap[(end - 1) / 8] == 0 ? 8 : 1;
	last = file * CELLS_PER_FILE + end - 1;
	cell__lock(s);
	lacks = end > 0 && !cell__has(s, last, CELL_BACKED);
	cell__unlock(s);
	if (!lacks)
		return false;
	block = mem_must_alloc(CELL_SIZE);
	lacks = s->device->ops->read(s->device, last, &block, 1, false) != 0;
	mem_free(block);
	return lacks;
}

static bool is_intact(const struct cell_read *r)
{
	return crc32c(0, r->to, CELL_SIZE) == r->ref.crc;
}

static int read_again(struct cell_device *d, const struct cell_read *r)
{
	static struct logger_limit limit;
	int err = d->ops->read(d, r->ref.cell, &r->to, 1, true);

	if (err == 0 && is_intact(r))
		return 0;
	logger_write_limited(&limit, 1, LOG_ERROR_, "blocks/%u is damaged at byte %u: %s",
			     r->ref.cell / CELLS_PER_FILE, r->ref.cell % CELLS_PER_FILE * CELL_SIZE,
			     err == ERR_RANGE ? "the file is too short"
			     : err != 0	      ? err_text(err)
					      : "wrong checksum");
	return ERR_CORRUPT;
}

int cell_read(struct cell_store *s, const struct cell_read *reads, size_t count, bool from_disk)
{
	cell__lock(s);
	s->totals.read += count;
	cell__unlock(s);
	while (count > 0) {
		void *blocks[CELL_RUN_MAX] = {reads->to};
		uint32_t n = 1;
		int err;

		for (; n < count && cell__extends(reads->ref.cell, n, reads[n].ref.cell); n++)
			blocks[n] = reads[n].to;
		err = s->device->ops->read(s->device, reads->ref.cell, blocks, n, from_disk);
		for (; n > 0; n--, count--, reads++)
			if ((err != 0 || !is_intact(reads)) && read_again(s->device, reads) != 0)
				return ERR_CORRUPT;
	}
	return 0;
}
