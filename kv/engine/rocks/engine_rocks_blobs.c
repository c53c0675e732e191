/* Empties blob files that are partly dead: engine_blobs.h decides which ones, RocksDB does it.
 *
 * RocksDB copies a living value out of the oldest files, a share of all
 * (blob_garbage_collection_age_cutoff), when it compacts the table that refers to it. So that share is
 * set, the tables that refer to those files are compacted, one a step, and the share goes back to 0. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/env.h"
#include "base/err.h"
#include "base/logger.h"
#include "kv/engine/rocks/engine_rocks.h"

#define BILLION	     1000000000u
#define SURVEY_PAUSE 50u /* times as long as a survey took: it holds the lock of RocksDB */

/* Pieces of large commits and waiting commands carry file data, too. */
bool rocks__has_blobs(unsigned family)
{
	return family >= ROCKS_TABLE(0) && engine__has_large(family - ROCKS_TABLE(0));
}

/* Returns the text that @m points into, to be freed. The map is empty if that text is not understood. */
static char *map_read(struct rocks *r, unsigned family, struct blob_map *m)
{
	static struct logger_limit limit;
	char *text = rocksdb.property_value_cf(r->db, r->families[family], "rocksdb.sstables");

	*m = (struct blob_map){0};
	if (!text || blob_map_parse(m, text) != 0)
		logger_write_limited(&limit, 1, LOG_WARN_,
				     "engine %s: RocksDB describes its files in an unknown way: "
				     "space of overwritten data comes back late",
				     r->dir);
	return text;
}

/* For a step of a single file. Other nodes on the disk may take one at the same moment. */
static uint64_t room_at_most(struct rocks *r)
{
	return rocks__free_bytes(r) / 2 + rocks__reserve_offers(r, ROCKS_FOR_COMPACTION);
}

/* ---- how much would come back ---- */

static bool survey(struct rocks *r, unsigned family)
{
	struct rocks_blobs *b = &r->blobs[family];
	uint64_t garbage = rocks__files(r, family).garbage, begin = mono_clock_ns(), end;
	struct blob_map m;
	char *text;

	if (!blob_garbage_matters(garbage, 0)) {
		b->yield = (struct blob_yield){0};
		b->yield_of = 0;
		return true;
	}
	if (garbage == b->yield_of && !atomic_load(&r->room.collects) &&
	    atomic_load(&r->room.settled) == atomic_load(&r->room.changes))
		return true;
	if (begin < b->yield_next_ns)
		return false;
	text = map_read(r, family, &m);
	b->yield = blob_yield(&m);
	b->yield_of = garbage;
	blob_map_release(&m);
	rocksdb.free(text);
	end = mono_clock_ns();
	b->yield_next_ns = end + (end - begin) * SURVEY_PAUSE;
	return true;
}

bool rocks__blobs_survey(struct rocks *r)
{
	bool fresh = true, stuck = atomic_load(&r->reserve.compactions_waiting) > 0;
	uint64_t sum = 0;

	for (unsigned i = 0; i < ROCKS_FAMILIES; i++) {
		const struct blob_yield *y = &r->blobs[i].yield;

		if (!rocks__has_blobs(i))
			continue;
		fresh &= survey(r, i);
		if (!stuck && blob_garbage_matters(y->frees, 0) &&
		    (atomic_load(&r->room.collects) || y->needs <= room_at_most(r)))
			sum += y->frees;
	}
	atomic_store(&r->room.garbage, sum);
	return fresh;
}

/* ---- steps ---- */

static bool is_wanted(struct rocks *r, unsigned family, uint64_t usable)
{
	struct rocks_files f = rocks__files(r, family);

	return f.garbage <= f.blobs && blob_watch_look(&r->blobs[family].watch, f.blobs, f.garbage,
						       usable, mono_clock_ns());
}

/* RocksDB takes floor(share * files) of them. */
static bool set_share(struct rocks *r, unsigned family, unsigned share)
{
	char text[32];
	const char *name = "blob_garbage_collection_age_cutoff", *value = text;

	if (share == r->blobs[family].share)
		return true;
	snprintf(text, sizeof(text), "%u.%09u", share / BILLION, share % BILLION);
	if (!rocks__set_options(r, family, 1, &name, &value))
		return false;
	r->blobs[family].share = share;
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

/* As many files as fit into space that nobody counts on; else one, if it can be finished. */
static size_t plan(struct rocks *r, const struct blob_map *m, uint64_t usable)
{
	bool urgent = usable != UINT64_MAX;
	uint64_t most = room_at_most(r);
	size_t n = blob_plan(m, u64_min(usable, most) / 2, urgent);

	return n == 0 && blob_plan(m, most, urgent) > 0 ? 1 : n;
}

/* The next table to compact; plans anew when the last plan is carried out. */
static const struct blob_table *next_table(struct rocks *r, struct rocks_blobs *b,
					   const struct blob_map *m, uint64_t usable)
{
	const struct blob_table *t = blob_next_table(m, b->below);
	size_t n;

	if (t && t->number != b->last)
		return t;
	n = t ? 0 : plan(r, m, usable);
	CHECK(n <= m->file_count);
	b->below = n == 0 ? 0 : m->files[n - 1].number + 1; /* the copies get higher numbers */
	return blob_next_table(m, b->below);
}

static bool step(struct rocks *r, unsigned family, uint64_t usable)
{
	struct rocks_blobs *b = &r->blobs[family];
	struct blob_map m;
	char *text = map_read(r, family, &m);
	const struct blob_table *t = next_table(r, b, &m, usable);
	bool goes = t && set_share(r, family, share_below(&m, b->below));
	uint8_t key[ROCKS_KEY_MAX];

	if (goes) {
		b->last = t->number;
		atomic_store(&r->room.collects, true);
		rocks__compact_at(r, family, stored_key(t, key));
		rocks__room_changed(r);
		atomic_store(&r->room.collects, false);
	}
	blob_map_release(&m);
	rocksdb.free(text);
	return goes;
}

static bool tend(struct rocks *r, unsigned family, uint64_t usable)
{
	struct rocks_blobs *b = &r->blobs[family];

	if (!rocks__starved(r) && atomic_load(&r->reserve.compactions_waiting) == 0 &&
	    is_wanted(r, family, usable)) {
		if (step(r, family, usable))
			return true;
		b->watch = (struct blob_watch){0}; /* another look after some time */
	}
	b->below = 0;
	(void)set_share(r, family, 0);
	return false;
}

bool rocks__blobs_tend(struct rocks *r, uint64_t usable)
{
	bool more = false;

	pthread_mutex_lock(&r->blobs_lock);
	for (unsigned i = 0; i < ROCKS_FAMILIES; i++)
		if (rocks__has_blobs(i))
			more |= tend(r, i, usable);
	pthread_mutex_unlock(&r->blobs_lock);
	return more;
}
