/* Empties blob files that are partly dead: engine_blobs.h decides which ones, RocksDB does it.
 *
 * RocksDB copies a living value out of the oldest files, a share of all
 * (blob_garbage_collection_age_cutoff), when it compacts the table that refers to it. So that share is
 * set, the tables that refer to those files are compacted, one a step, and the share goes back to 0. */
#include <rocksdb/c.h>

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/check.h"
#include "base/env.h"
#include "base/err.h"
#include "base/logger.h"
#include "kv/engine/engine_rocks.h"

#define FAMILY	ROCKS_TABLE(TABLE_BLOCK)
#define BILLION 1000000000u

static uint64_t now_ns(void)
{
	struct timespec t;

	clock_gettime(CLOCK_MONOTONIC, &t);
	return (uint64_t)t.tv_sec * NS_PER_S + (uint64_t)t.tv_nsec;
}

static uint64_t figure(struct rocks *r, const char *name)
{
	uint64_t n = 0;

	(void)rocksdb_property_int_cf(r->db, r->families[FAMILY], name, &n);
	return n;
}

static bool is_wanted(struct rocks *r, bool short_of_room)
{
	uint64_t room = short_of_room ? rocks__free_bytes(r) : UINT64_MAX;
	uint64_t total = figure(r, "rocksdb.live-blob-file-size");
	uint64_t garbage = figure(r, "rocksdb.live-blob-file-garbage-size");

	return garbage <= total &&
	       blob_watch_look(&r->blobs.watch, total, garbage, room, now_ns());
}

/* RocksDB takes floor(share * files) of them. */
static bool set_share(struct rocks *r, unsigned share)
{
	char text[32];

	if (share == r->blobs.share)
		return true;
	snprintf(text, sizeof(text), "%u.%09u", share / BILLION, share % BILLION);
	if (!rocks__set_option(r, FAMILY, "blob_garbage_collection_age_cutoff", text))
		return false;
	r->blobs.share = share;
	return true;
}

static unsigned share_below(const struct blob_map *m, uint64_t below)
{
	size_t n = 0;

	while (n < m->file_count && m->files[n].number < below)
		n++;
	return n == m->file_count ? BILLION
				  : (unsigned)((2 * n + 1) * BILLION / (2 * m->file_count));
}

/* The table's first key, from its digits. */
static struct slice stored_key(const struct blob_table *t, uint8_t out[ROCKS_KEY_MAX])
{
	size_t len = t->key.len / 2;

	CHECK(len <= ROCKS_KEY_MAX);
	for (size_t i = 0; i < len; i++) {
		char pair[3] = {(char)t->key.p[2 * i], (char)t->key.p[2 * i + 1], '\0'};

		out[i] = (uint8_t)strtoul(pair, NULL, 16);
	}
	return slice_of(out, len);
}

/* The next table to compact; plans anew when the last plan is carried out. */
static const struct blob_table *next_table(struct rocks *r, const struct blob_map *m, bool urgent)
{
	const struct blob_table *t = blob_next_table(m, r->blobs.below);
	uint64_t lacks = 0;
	size_t n;

	if (t && t->number != r->blobs.last)
		return t;
	n = t ? 0 : blob_plan_shared(m, rocks__free_bytes(r), ROCKS_SHARERS, urgent, &lacks);
	rocks__reserve_give(r, lacks);
	r->blobs.below = n == 0 ? 0 : n < m->file_count ? m->files[n].number : UINT64_MAX;
	return blob_next_table(m, r->blobs.below);
}

static bool step(struct rocks *r, const struct blob_map *m, bool urgent)
{
	const struct blob_table *t = next_table(r, m, urgent);
	uint8_t key[ROCKS_KEY_MAX];

	if (!t || !set_share(r, share_below(m, r->blobs.below)))
		return false;
	r->blobs.last = t->number;
	rocks__compact_at(r, FAMILY, stored_key(t, key));
	return true;
}

static bool look_and_step(struct rocks *r, bool urgent)
{
	static struct logger_limit limit;
	char *text = rocksdb_property_value_cf(r->db, r->families[FAMILY], "rocksdb.sstables");
	struct blob_map m = {0};
	bool done = false;

	if (text && blob_map_parse(&m, text) == 0)
		done = step(r, &m, urgent);
	else
		logger_write_limited(&limit, 1, LOG_WARN_,
				     "engine %s: RocksDB describes its files in an unknown way: "
				     "space of overwritten data comes back late",
				     r->dir);
	blob_map_release(&m);
	rocksdb_free(text);
	return done;
}

bool rocks__blobs_tend(struct rocks *r, bool short_of_room)
{
	bool more = false;

	pthread_mutex_lock(&r->blobs.lock);
	/* While RocksDB gets over a full disk it is left alone: see rocks__wait_for_room. */
	if (atomic_load(&r->full_tries) == 0 && is_wanted(r, short_of_room)) {
		more = look_and_step(r, short_of_room);
		if (!more) /* another look after some time */
			r->blobs.watch = (struct blob_watch){0};
	}
	if (!more) {
		r->blobs.below = 0;
		(void)set_share(r, 0);
	}
	pthread_mutex_unlock(&r->blobs.lock);
	return more;
}
