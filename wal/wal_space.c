/* Segments: which are free, which is next, how much room there is. */
#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "base/mem.h"
#include "wal/wal_internal.h"

#define FREE_BYTES_AGE_NS 100000000u /* the device is asked for its free space this often */
#define TRY_AGAIN_NS	  1000000000u /* after a segment could not be made */
#define SEGMENTS_SHORT	   4u /* fewer free ones, or ones that may be made, than this are few */
#define TAKE_MARGIN	   4u /* this part of a segment is kept for promises and marks */

void wal__segment_name(char out[WAL_DEVICE_NAME_MAX], uint32_t number)
{
	(void)snprintf(out, WAL_DEVICE_NAME_MAX, "%08" PRIu32 ".wal", number);
}

struct wal_segment *wal__segment_add(struct wal *w)
{
	struct wal_segment *s = mem_must_alloc(sizeof(*s));

	if (w->segment_count == w->segment_cap) {
		w->segment_cap = w->segment_cap > 0 ? 2 * w->segment_cap : 16;
		w->segments = mem_must_realloc(w->segments,
					       w->segment_cap * sizeof(struct wal_segment *));
	}
	w->segments[w->segment_count++] = s;
	s->number = w->segment_count;
	s->role = WAL_SEALED;
	return s;
}

void wal__space_count(void *ctx, const struct wal_place *at, bool live)
{
	struct wal *w = ctx;
	struct wal_segment *s = w->segments[at->segment - 1];
	uint64_t size = wal__record_size(at->length);

	CHECK(at->segment <= w->segment_count);
	if (at->cells != NULL)
		wal__cells_count(w, at->cells, live);
	if (live) {
		s->live_count++;
		s->live_bytes += size;
		w->live_bytes += size;
		return;
	}
	CHECK(s->live_count > 0 && s->live_bytes >= size);
	s->live_count--;
	s->live_bytes -= size;
	w->live_bytes -= size;
	s->free_after = wal__max(s->free_after, w->cause);
}

bool wal__on_disk(const struct wal *w, const struct wal_segment *s)
{
	return s->free_after <= atomic_load(&w->synced);
}

/* Under lock. */
static bool is_free(const struct wal *w, const struct wal_segment *s)
{
	return s->role == WAL_SEALED && s->live_count == 0 && s != w->victim && s->file != NULL &&
	       s->health == WAL_SOUND && wal__on_disk(w, s);
}

static struct wal_segment *free_find(const struct wal *w)
{
	for (uint32_t i = 0; i < w->segment_count; i++) {
		if (is_free(w, w->segments[i]))
			return w->segments[i];
	}
	return NULL;
}

/* The next file to be created: one whose creation failed before, or the next number. */
static struct wal_segment *file_next(struct wal *w)
{
	for (uint32_t i = 0; i < w->segment_count; i++) {
		struct wal_segment *s = w->segments[i];

		if (s->role == WAL_SEALED && s->file == NULL && !s->queued &&
		    s->health == WAL_SOUND && wal__on_disk(w, s))
			return s;
	}
	return wal__segment_add(w);
}

static uint64_t device_free(struct wal *w)
{
	uint64_t now = mono_clock_ns();

	if (w->inline_io || w->free_bytes_at_ns == 0 || now - w->free_bytes_at_ns > FREE_BYTES_AGE_NS) {
		w->free_bytes = w->device->ops->free_bytes(w->device);
		w->free_bytes_at_ns = now;
	}
	return w->free_bytes;
}

/* Segments that could be created before the log has @size bytes. One segment's worth of the device stays
 * free, because its figure may be old. */
static uint64_t growth_to(struct wal *w, uint64_t size)
{
	uint64_t total = wal_size(w);
	uint64_t device = device_free(w);
	uint64_t allowed = size > total ? size - total : 0;

	device = device > w->segment_size ? device - w->segment_size : 0;
	return (device < allowed ? device : allowed) / w->segment_size;
}

static uint64_t growth(struct wal *w)
{
	return growth_to(w, w->size_max);
}

void wal_set_budget(struct wal *w, uint64_t size_max, uint64_t size_limit)
{
	w->size_max = size_max;
	w->size_limit = size_limit;
}

uint64_t wal_size(const struct wal *w)
{
	return (uint64_t)w->segment_count * w->segment_size;
}

uint32_t wal_segment_size(const struct wal *w)
{
	return w->segment_size;
}

void wal__next_generation(struct wal *w, struct wal_segment *s)
{
	CHECK(!s->queued);
	s->generation = ++w->generation_last;
	s->salt = (uint32_t)w->device->ops->random(w->device);
	s->block = w->device->block;
	s->free_after = 0;
	s->written = 0;
	s->has_seal = false;
	s->failed = false;
	s->unreadable = false;
}

struct wal_segment *wal__space_pick(struct wal *w, bool beyond_limits)
{
	struct wal_segment *s = free_find(w);

	if (s == NULL && !beyond_limits && growth(w) == 0)
		return NULL;
	if (s == NULL)
		s = file_next(w);
	wal__next_generation(w, s);
	s->role = WAL_SPARE;
	return s;
}

/* Under lock. The helper notes a failure before it lets go of the segment. */
static bool spare_failed(const struct wal *w)
{
	return w->spare != NULL && w->spare->failed && !w->spare->queued;
}

/* A spare that could not be created is let go when another segment is free. */
static void spare_check(struct wal *w)
{
	if (!spare_failed(w) || w->spare->file != NULL || free_find(w) == NULL)
		return;
	w->spare->role = WAL_SEALED;
	w->spare = NULL;
}

struct wal_segment *wal__space_next(struct wal *w)
{
	struct wal_segment *s;

	spare_check(w);
	s = w->spare;
	w->spare = NULL;
	if (s != NULL)
		return s;
	/* Beyond the limits: only what draws on the reserve is still appended here. */
	s = wal__space_pick(w, true);
	wal__job_add(w, s);
	return s;
}

/* File numbers have no gaps, so a file is created only when the one before it is there; that may
 * be the active one, still on its way. */
static bool may_prepare(const struct wal *w)
{
	return w->active == NULL || w->active->durable == w->active->generation;
}

static bool may_try_again(const struct wal *w)
{
	return w->inline_io || mono_clock_ns() - w->create_failed_ns >= TRY_AGAIN_NS;
}

void wal__space_tend(struct wal *w)
{
	wal__lock(w);
	spare_check(w);
	if (w->spare == NULL && may_prepare(w)) {
		w->spare = wal__space_pick(w, false);
		if (w->spare != NULL)
			wal__job_add(w, w->spare);
	} else if (spare_failed(w) && may_prepare(w) && may_try_again(w) &&
		   (w->spare->file != NULL || device_free(w) > 2 * (uint64_t)w->segment_size)) {
		w->spare->failed = false;
		wal__job_add(w, w->spare);
	}
	wal__unlock(w);
}

/* What segments that are there could still hold; @enough: more than that does not matter. @spare: the
 * next one counts before it is there. */
static uint64_t present_room(struct wal *w, uint64_t enough, bool spare)
{
	uint64_t capacity = wal__limit(w) - WAL_DATA_START;
	uint64_t room = 0;

	if (w->stalled)
		return 0;
	if (w->active != NULL && w->cut == 0 && wal__position(w) < wal__limit(w))
		room += wal__limit(w) - wal__position(w);
	if (w->spare != NULL && !w->spare->failed && (spare || w->spare->file != NULL))
		room += capacity;
	for (uint32_t i = 0; i < w->segment_count && room < enough; i++) {
		if (is_free(w, w->segments[i]))
			room += capacity;
	}
	return room;
}

/* The next segment could not be made, whatever the device says of its room: it may be a quota, or the
 * room was taken a moment ago. Under lock. */
static bool is_blocked(const struct wal *w)
{
	return w->stalled ||
	       (w->spare != NULL && (w->spare->failed || (w->spare->file == NULL && w->create_failed)));
}

bool wal__space_short(struct wal *w)
{
	uint64_t n;

	wal__lock(w);
	n = growth(w);
	for (uint32_t i = 0; i < w->segment_count && n < SEGMENTS_SHORT; i++)
		n += is_free(w, w->segments[i]);
	wal__unlock(w);
	return n < SEGMENTS_SHORT;
}

static bool is_present(struct wal *w, uint64_t want)
{
	bool enough;

	wal__lock(w);
	enough = present_room(w, want, false) >= want;
	wal__unlock(w);
	return enough;
}

bool wal__space_present(struct wal *w, uint64_t bytes)
{
	return is_present(w, bytes + w->segment_size / TAKE_MARGIN);
}

/* Each unit is padded to a block, and any two in a row hold more than `unit_max`. One more unit's worth
 * stays for promises and marks. */
bool wal__space_barely(struct wal *w, uint64_t bytes)
{
	uint64_t units = 2 * bytes / w->unit_max + 2;

	return is_present(w, bytes + units * w->device->block + w->unit_max);
}

/* What is to be appended again soon. */
static uint64_t moving(const struct wal *w)
{
	return w->victim != NULL ? w->victim->live_bytes : 0;
}

/* Who is refused writes nothing that would make the log try. */
static bool refused(struct wal *w)
{
	bool blocked;

	w->look = true; /* for a victim, at the next submit */
	wal__lock(w);
	blocked = is_blocked(w);
	wal__unlock(w);
	if (blocked) {
		wal__space_tend(w);
		if (!w->threads)
			wal__jobs_run(w);
	}
	return false;
}

/* Beside the reserve; more than @enough does not matter. */
static uint64_t room_up_to(struct wal *w, uint64_t enough)
{
	uint64_t reserve = moving(w) + w->segment_size, room;

	wal__lock(w);
	room = is_blocked(w) ? 0 : growth(w) * (wal__limit(w) - WAL_DATA_START);
	if (room < enough + reserve)
		room += present_room(w, enough + reserve - room, true);
	wal__unlock(w);
	return room > reserve ? room - reserve : 0;
}

uint64_t wal_room(struct wal *w)
{
	uint64_t room = room_up_to(w, wal_size(w) + w->size_max);

	if (room < w->segment_size)
		(void)refused(w);
	return room;
}

bool wal_has_room(struct wal *w, uint64_t bytes)
{
	return room_up_to(w, bytes + 1) > bytes || refused(w);
}

/* A spare that is still being created may fail to be: it does not count. */
bool wal__space_takes(struct wal *w, uint64_t bytes)
{
	uint64_t want = bytes + w->segment_size / TAKE_MARGIN;
	bool takes;

	wal__lock(w);
	takes = (!is_blocked(w) && growth_to(w, w->size_limit) * w->segment_size >= 2 * want) ||
		present_room(w, want, false) >= want;
	wal__unlock(w);
	return takes;
}

bool wal_can_take(struct wal *w, uint64_t bytes)
{
	return wal__space_takes(w, bytes) || refused(w);
}

bool wal_starved(struct wal *w)
{
	bool blocked;

	wal__lock(w);
	blocked = is_blocked(w) && !w->io_failed;
	wal__unlock(w);
	return blocked && !wal_has_room(w, 0);
}
