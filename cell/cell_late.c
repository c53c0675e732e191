/* Cells that the engine writes through the page cache (README.md, "Late cells"). */
#include "base/check.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/failpoint.h"
#include "base/logger.h"
#include "cell/cell_internal.h"

#define PUT_TRIES    8u	   /* while somebody removes the files */
#define UNSYNCED_MAX 4096u /* cells; a hard disk writes them in about a second */

bool cell_store_is_late(const struct cell_store *s)
{
	return s != NULL && s->is_late;
}

void cell_store_allow_puts(struct cell_store *s)
{
	CHECK(s->is_late);
	s->takes_puts = true;
}

/* A replay begins before the node knows its free space, and must not fill the other disk. */
static bool await_cell(struct cell_store *s)
{
	while (!s->stop && !s->is_tended)
		pthread_cond_wait(&s->grown, &s->lock);
	cell__want(s);
	while (!s->stop && s->wanted && cell__usable(s) == 0)
		pthread_cond_wait(&s->grown, &s->lock);
	return !s->stop && cell__usable(s) > 0;
}

/* The page cache hides a slow or hung disk. A leader would go on until its log is full. */
static void await_disk(struct cell_store *s)
{
	bool is_behind;

	if (s->totals.unsynced < UNSYNCED_MAX)
		return;
	cell__unlock(s);
	pthread_mutex_lock(&s->write_lock); /* a running sync may be enough */
	cell__lock(s);
	is_behind = s->totals.unsynced >= UNSYNCED_MAX;
	cell__unlock(s);
	pthread_mutex_unlock(&s->write_lock);
	if (is_behind)
		cell_sync_puts(s);
	cell__lock(s);
}

static bool write_block(struct cell_store *s, uint32_t cell, const void *bytes)
{
	static struct logger_limit limit;
	struct msg m;
	int err = s->device->ops->put(s->device, cell, bytes, &m);

	for (unsigned i = 1; i < PUT_TRIES && err == ERR_BUSY; i++) {
		cell_sync_puts(s);
		err = s->device->ops->put(s->device, cell, bytes, &m);
	}
	if (err == ERR_NOSPACE)
		logger_write_limited(&limit, 1, LOG_WARN_, "%s", m.text);
	else if (err != 0)
		logger_die("%s", m.text);
	return err == 0;
}

bool cell_put(struct cell_store *s, struct slice key, const void *bytes, struct cell_ref *out)
{
	struct cell_origin origin;
	uint32_t cell;
	bool is_written;

	if (!s->takes_puts || !s->device->writable)
		return false;
	origin = cell_origin_of(key);
	cell__lock(s);
	await_disk(s);
	if (!await_cell(s)) {
		cell__unlock(s);
		return false;
	}
	cell__take(s, &origin, &cell, 1);
	cell__unlock(s);
	is_written = write_block(s, cell, bytes);
	FAILPOINT(cell_written);
	cell__lock(s);
	cell__mark(s, cell, CELL_OWNED, is_written);
	cell__mark(s, cell, CELL_LOGGED, false);
	s->totals.written += is_written;
	s->totals.unsynced += is_written;
	cell__unlock(s);
	if (is_written)
		*out = (struct cell_ref){cell, crc32c(0, bytes, CELL_SIZE)};
	return is_written;
}

/* After a failed sync, the kernel may have dropped the bytes, and a second one would succeed. */
void cell_sync_puts(struct cell_store *s)
{
	uint64_t count;
	struct msg m;

	CHECK(s->is_late);
	pthread_mutex_lock(&s->write_lock);
	cell__lock(s);
	count = s->totals.unsynced;
	cell__unlock(s);
	if (s->device->ops->sync_puts(s->device, &m) != 0)
		logger_die("%s; the next start replays the log", m.text);
	cell__lock(s);
	s->totals.unsynced -= count;
	s->totals.syncs += count > 0;
	cell__unlock(s);
	pthread_mutex_unlock(&s->write_lock);
	FAILPOINT_IF(count > 0, cell_synced);
}
