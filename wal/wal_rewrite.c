/* Live records of a segment that holds few are appended again, so that the segment gets free.
 *
 *   IDLE --(a segment of few live bytes, while most of the log is dead; near the limit of the log's
 *           size one of not too many will do)--> RUNNING
 *   RUNNING --(the helper has read its live records)--> DONE
 *   DONE --(its live records are appended; free once they are on disk)--> IDLE
 *   DONE --(there is no room for them any more)--> IDLE
 *
 * A damaged segment goes first, however many live bytes it has.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/failpoint.h"
#include "base/logger.h"
#include "base/mem.h"
#include "wal/wal_internal.h"

#define SEALED_MIN 4u /* fewer than this are not worth it */
#define LIVE_SHARE 4u /* a victim has at most 1 / LIVE_SHARE live bytes */
/* What groups keep that grow at different rates lies scattered: no segment is free, few
 * are victims of that kind. Near the limit, one that is moved must give back this share of it. */
#define PRESSED_GAIN 3u

/* The records that were live when the victim was chosen. */
struct wal_move {
	size_t count;
	uint8_t *records; /* one after the other, behind `places` */
	struct wal_place places[];
};

static bool has_few(const struct wal *w, const struct wal_segment *s)
{
	return s->live_bytes <= w->segment_size / LIVE_SHARE;
}

/* A small move may use the margin: it gives a segment back, and may be a full log's only way out. */
static bool fits_the_margin(struct wal *w, const struct wal_segment *s)
{
	return has_few(w, s) && wal__space_barely(w, s->live_bytes);
}

static bool has_room_for(struct wal *w, const struct wal_segment *s)
{
	return fits_the_margin(w, s) || wal__space_takes(w, s->live_bytes);
}

static bool pays_near_the_limit(struct wal *w, const struct wal_segment *s)
{
	return s->live_bytes <= w->segment_size - w->segment_size / PRESSED_GAIN &&
	       wal__space_short(w) && (fits_the_margin(w, s) || wal__space_present(w, s->live_bytes));
}

static struct wal_segment *victim_find(struct wal *w)
{
	struct wal_segment *best = NULL;
	uint64_t sealed = 0, live = 0;

	for (uint32_t i = 0; i < w->segment_count; i++) {
		struct wal_segment *s = w->segments[i];

		if (s->role != WAL_SEALED || s->live_count == 0)
			continue;
		if (s->health == WAL_DAMAGED && !s->unreadable && wal__on_disk(w, s) &&
		    has_room_for(w, s))
			return s;
		sealed++;
		live += s->live_bytes;
		if (!s->unreadable && wal__on_disk(w, s) &&
		    (best == NULL || s->live_bytes < best->live_bytes))
			best = s;
	}
	if (best == NULL)
		return NULL;
	if (sealed >= SEALED_MIN && live * 2 <= sealed * w->segment_size && has_few(w, best))
		return has_room_for(w, best) ? best : NULL;
	return pays_near_the_limit(w, best) ? best : NULL;
}

static void load_start(struct wal *w)
{
	struct wal_segment *s = victim_find(w);

	w->look = false;
	if (s == NULL)
		return;
	w->move = mem_try_alloc(sizeof(*w->move) + s->live_count * sizeof(struct wal_place) +
				s->live_bytes);
	if (w->move == NULL)
		return;
	w->move->count = s->live_count;
	w->move->records = (uint8_t *)(w->move->places + s->live_count);
	wal_index_list(&w->index, s->number, s->live_count, w->move->places);
	w->victim = s;
	wal__lock(w);
	w->load = WAL_LOAD_RUNNING;
	s->load = true;
	wal__job_add(w, s);
	wal__unlock(w);
}

/* Each start takes a segment, and a run that dies in its first write gives none back. So the first
 * submit frees several, or a row of short runs would grow the log without a limit. The owner has
 * set no budget yet, so the present size counts as the limit. */
void wal__rewrite_at_start(struct wal *w)
{
	uint64_t size_max = w->size_max, moved = 0;

	if (w->segment_count <= SEALED_MIN || w->victim != NULL)
		return;
	w->size_max = wal_size(w);
	for (uint32_t i = 0; i < SEALED_MIN && moved <= w->segment_size / LIVE_SHARE; i++) {
		load_start(w);
		if (w->victim == NULL)
			break;
		moved += w->victim->live_bytes;
		wal__jobs_run(w);
		wal__rewrite_tend(w);
	}
	w->size_max = size_max;
}

static int by_offset(const void *a, const void *b)
{
	const struct wal_place *x = a, *y = b;

	return (x->offset > y->offset) - (x->offset < y->offset);
}

void wal__rewrite_load(struct wal *w, struct wal_segment *s)
{
	struct wal_move *move = w->move;
	uint8_t *to = move->records;
	struct msg m = {{0}};
	uint32_t failures = 0;

	qsort(move->places, move->count, sizeof(*move->places), by_offset);
	for (size_t i = 0; i < move->count; i++) {
		uint32_t size = wal__record_size(move->places[i].length);

		if (failures > WAL_BAD_READS_MAX ||
		    w->device->ops->pread(s->file, to, size, move->places[i].offset, &m) != 0) {
			memset(to, 0, size);
			failures++;
		}
		to += size;
	}
	if (failures > 0)
		log_error("log segment %08" PRIu32 ".wal cannot be read: %s", s->number, m.text);
	wal__lock(w);
	w->load = WAL_LOAD_DONE;
	wal__unlock(w);
}

static void append_if_live(struct wal *w, const struct wal_frame *f, const struct wal_place *at)
{
	struct wal_record r = {.type = (enum wal_type)f->type,
			       .group = f->group,
			       .ballot = f->ballot,
			       .slot = f->slot,
			       .payload = f->payload,
			       .cells = at->cells};

	if (wal_index_is_live(&w->index, &r, at))
		wal__append_stored(w, &r);
}

/* A damaged record stays where it is. */
static void rewrite(struct wal *w, struct wal_segment *s)
{
	struct wal_image image = {
		.data = w->move->records,
		.generation = s->generation,
		.salt = s->salt,
		.block = s->block,
	};
	struct wal_frame f;

	FAILPOINT(log_rewrite);
	for (size_t i = 0; i < w->move->count; i++) {
		image.size = wal__record_size(w->move->places[i].length);
		if (wal__record_get(&image, 0, &f))
			append_if_live(w, &f, &w->move->places[i]);
		image.data += image.size;
	}
}

void wal__rewrite_tend(struct wal *w)
{
	struct wal_segment *s = w->victim;
	enum wal_load load;
	bool fits;

	wal__lock(w);
	load = s != NULL && s->queued ? WAL_LOAD_RUNNING : w->load;
	wal__unlock(w);
	if (load == WAL_LOAD_IDLE && w->look)
		load_start(w);
	if (load == WAL_LOAD_IDLE || load == WAL_LOAD_RUNNING)
		return;
	CHECK(s != NULL);
	fits = has_room_for(w, s); /* still */
	if (fits)
		rewrite(w, s);
	if (fits && s->live_count > 0 && w->applied != NULL)
		wal__heal_unreadable(w, s);
	if (fits && s->live_count > 0) {
		s->unreadable = true;
		log_error("log segment %08" PRIu32 ".wal: live records cannot be read", s->number);
	}
	mem_free(w->move);
	w->move = NULL;
	w->victim = NULL;
	w->look = true;
	wal__lock(w);
	w->load = WAL_LOAD_IDLE;
	wal__unlock(w);
}
