/* Empties damaged segments, and writes them anew (README.md, "Healing"). */
#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "wal/wal_internal.h"

#define ZEROS_SIZE   (1u << 20) /* bytes of one write; batches may have to wait for it */
#define START_ROUNDS 8u		/* submits; they suffice to leave, empty and renew a segment */

void wal__damaged(struct wal *w, struct wal_segment *s)
{
	if (w->applied == NULL || s->health != WAL_SOUND)
		return;
	log_warn("log segment %08" PRIu32 ".wal has damage: check this node's disk", s->number);
	metric_note_damage(DAMAGE_LOG);
	wal__lock(w);
	s->health = WAL_DAMAGED;
	wal__unlock(w);
	w->damage.found++;
	w->damage.waiting++;
}

struct wal_damage wal_damage(const struct wal *w)
{
	return w->damage;
}

void wal_flushed(struct wal *w)
{
	w->inventory_due = true;
	for (uint32_t i = 0; w->damage.waiting > 0 && i < w->segment_count; i++)
		w->segments[i]->unreadable = false;
}

/* The index knows all about a promise or a mark. An entry stays until the owner has applied it. */
void wal__heal_unreadable(struct wal *w, struct wal_segment *s)
{
	struct buf items = BUF_INIT;
	struct wal_item item;

	wal__damaged(w, s);
	wal_index_items(&w->index, s->number, &items);
	for (struct slice left = buf_slice(&items);
	     buf_ok(&items) && wal__item_take(&left, &item);) {
		if (item.type != WAL_ENTRY) {
			struct wal_record r = wal__item_record(&item);

			(void)wal_append(w, &r);
		} else if (item.slot + item.count - 1 <= w->applied(w->ctx, item.group)) {
			wal_truncate(w, item.group, item.slot + item.count);
			w->has_given_up = true;
		}
	}
	buf_release(&items);
}

/* ---- the helper ---- */

static int write_zeros(struct wal *w, const struct wal_segment *s, struct msg *m)
{
	uint8_t *zeros = aligned_alloc(WAL_DEVICE_ALIGN, ZEROS_SIZE);
	int err = 0;

	if (zeros == NULL)
		return msg_set(m, ERR_NOMEM, "out of memory");
	memset(zeros, 0, ZEROS_SIZE);
	for (uint32_t at = WAL_DATA_START; err == 0 && at < w->segment_size; at += ZEROS_SIZE) {
		uint32_t left = w->segment_size - at;

		err = w->device->ops->pwrite_sync(s->file, zeros,
						  left < ZEROS_SIZE ? left : ZEROS_SIZE, at, m);
	}
	free(zeros);
	return err;
}

/* The name may no longer lead to the open file. The new header ends all old records at once. The
 * zeros then restore the file's length, and let the disk replace bad sectors. */
void wal__renew(struct wal *w, struct wal_segment *s)
{
	struct wal_file *old = s->file, *file = NULL;
	char name[WAL_DEVICE_NAME_MAX];
	struct msg m = {""};
	int err;

	wal__segment_name(name, s->number);
	err = w->device->ops->open(w->device, name, &file, &m);
	wal__lock(w);
	s->file = file;
	wal__unlock(w);
	w->device->ops->close(old);
	if (err == 0 || err == ERR_NOT_FOUND)
		err = wal__prepare(w, s, &m);
	if (err == 0 && file != NULL)
		err = write_zeros(w, s, &m);
	if (err != 0)
		log_error("cannot write log segment %s anew: %s", name, m.text);
	else
		log_info("log segment %s is written anew", name);
	wal__lock(w);
	s->failed = err != 0;
	wal__unlock(w);
}

/* ---- the owner ---- */

/* Under lock. */
static void step(struct wal *w, struct wal_segment *s)
{
	CHECK(s->health != WAL_SOUND && w->damage.waiting > 0);
	if (s->health == WAL_RENEWING) {
		CHECK(s->role == WAL_SEALED && s->live_count == 0);
		s->health = s->failed ? WAL_DAMAGED : WAL_SOUND;
		s->unreadable = s->failed;
		w->damage.waiting -= !s->failed;
	} else if (s == w->spare) {
		s->role = WAL_SEALED;
		w->spare = NULL;
	} else if (s == w->active) {
		if (w->spare != NULL && w->spare->health == WAL_SOUND &&
		    w->spare->durable == w->spare->generation)
			wal__roll(w);
	} else if (s->live_count > 0) {
		w->look = true;
	} else if (wal__on_disk(w, s)) {
		wal__next_generation(w, s);
		s->health = WAL_RENEWING;
		wal__job_add(w, s);
	}
}

void wal__heal_tend(struct wal *w)
{
	for (uint32_t i = 0; w->damage.waiting > 0 && i < w->segment_count; i++) {
		struct wal_segment *s = w->segments[i];

		wal__lock(w);
		if (s->health != WAL_SOUND && !s->queued && !s->unreadable && s != w->victim)
			step(w, s);
		wal__unlock(w);
	}
}

/* A damaged segment stays until the restored records are on disk. */
void wal__heal_at_start(struct wal *w)
{
	struct slice left = buf_slice(&w->restored);
	struct wal_item item;
	uint64_t batch = 0;

	while (wal__item_take(&left, &item)) {
		struct wal_record r = wal__item_record(&item);

		batch = wal_append(w, &r);
	}
	buf_release(&w->restored);
	for (uint32_t i = 0; i < w->segment_count; i++) {
		if (w->segments[i]->health != WAL_SOUND)
			w->segments[i]->free_after = wal__max(w->segments[i]->free_after, batch);
	}
	for (uint32_t i = 0; i < START_ROUNDS && (w->damage.waiting > 0 || wal_synced(w) < batch);
	     i++)
		wal_submit(w);
}
