/* Start: which segments there are, what is in them, where the log ends, and whether anything is
 * missing. Two passes: the first decides and indexes, the second hands out what is live. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "wal/wal_recover_internal.h"
#include "wal/wal_scan.h"

#define PAGE 4096u /* a bad sector makes so many bytes unreadable */

int wal__refusal(const struct recovery *r, uint32_t number, const char *what)
{
	return msg_set(r->m, ERR_CORRUPT, "log segment %08" PRIu32 ".wal %s; " WAL_ADVICE, number,
		       what);
}

static int unreadable(const struct recovery *r, const struct found *f, uint32_t at)
{
	char what[64];

	(void)snprintf(what, sizeof(what), "cannot be read at byte %" PRIu32, at);
	return wal__refusal(r, f->segment->number, what);
}

/* Puts the verdict on @err, with its text in r->m, off until prove(). */
int wal__tolerate(struct recovery *r, struct wal_segment *s, int err)
{
	if (err != ERR_CORRUPT || r->w->applied == NULL)
		return err;
	if (s->health == WAL_SOUND)
		r->damage = *r->m;
	wal__damaged(r->w, s);
	return 0;
}

static bool is_behind_hole(const struct recovery *r, const struct found *f, uint32_t at)
{
	return f->header.generation > r->hole.generation ||
	       (f->header.generation == r->hole.generation && at > r->hole.at);
}

static int note_hole(struct recovery *r, const struct found *f, uint32_t at, int err)
{
	if (is_behind_hole(r, f, at))
		r->hole = (struct position){f->header.generation, at};
	return wal__tolerate(r, f->segment, err);
}

int wal__note_lost_file(struct recovery *r, struct wal_segment *s, int err)
{
	r->lacks_file |= err != 0;
	return wal__tolerate(r, s, err);
}

/* ---- first pass ---- */

static int by_generation(const void *a, const void *b)
{
	const struct found *fa = *(struct found *const *)a, *fb = *(struct found *const *)b;

	return fa->header.generation < fb->header.generation ? -1
	       : fa->header.generation > fb->header.generation;
}

static void require(struct recovery *r, uint32_t number, uint64_t generation)
{
	/* Generation 0 is a file that may not have been there yet. */
	if (number == 0 || generation == 0)
		return;
	r->w->generation_last = wal__max(r->w->generation_last, generation);
	if (number > r->count)
		r->lost = (uint32_t)wal__max(r->lost, number);
	else
		r->found[number - 1].required =
			wal__max(r->found[number - 1].required, generation);
}

/* Unreadable pages of records become zeros. They do no harm behind the last record. */
static int segment_read(struct recovery *r, const struct found *f)
{
	const struct wal_device_ops *ops = r->w->device->ops;
	uint32_t size = r->w->segment_size;
	int err = ops->pread(f->segment->file, r->data, size, 0, r->m);

	r->bad_count = 0;
	if (err != ERR_IO)
		return err;
	memset(r->data, 0, size);
	for (uint32_t at = WAL_DATA_START; at < size && r->bad_count < WAL_BAD_READS_MAX;
	     at += PAGE) {
		uint32_t len = size - at < PAGE ? size - at : PAGE;

		if (ops->pread(f->segment->file, r->data + at, len, at, NULL) == 0)
			continue;
		memset(r->data + at, 0, len);
		r->bad[r->bad_count++] = at;
	}
	if (r->bad_count == 0)
		return 0;
	log_warn("log segment %08" PRIu32 ".wal cannot be read at byte %" PRIu32,
		 f->segment->number, r->bad[0]);
	(void)wal__tolerate(r, f->segment, unreadable(r, f, r->bad[0]));
	return 0;
}

/* The first unreadable page that ends behind @pos; 0: there is none. */
static uint32_t bad_page_from(const struct recovery *r, uint32_t pos)
{
	for (uint32_t i = 0; i < r->bad_count; i++) {
		if (r->bad[i] + PAGE > pos || i + 1 == WAL_BAD_READS_MAX)
			return r->bad[i];
	}
	return 0;
}

static int image_read(struct recovery *r, const struct found *f, struct wal_image *image)
{
	*image = (struct wal_image){
		.data = r->data,
		.size = r->w->segment_size,
		.generation = f->header.generation,
		.salt = f->header.salt,
		.block = f->header.block,
	};
	return segment_read(r, f);
}

static bool to_record(const struct wal_frame *f, uint32_t number, uint32_t at,
		      struct wal_record *out, struct wal_place *place)
{
	if (f->type != WAL_PROMISE && f->type != WAL_ENTRY && f->type != WAL_MARK)
		return false;
	*out = (struct wal_record){.type = (enum wal_type)f->type,
				   .group = f->group,
				   .ballot = f->ballot,
				   .slot = f->slot,
				   .payload = f->payload};
	*place = (struct wal_place){
		.segment = number, .offset = at, .length = (uint32_t)f->payload.len};
	return true;
}

static void frame_note(struct recovery *r, const struct found *f, const struct wal_frame *frame,
		       uint32_t at)
{
	struct wal_record record;
	struct wal_place place;

	if (to_record(frame, f->segment->number, at, &record, &place)) {
		wal_index_add(&r->w->index, &record, &place);
		return;
	}
	if (frame->type == WAL_INVENTORY && r->w->applied != NULL) {
		buf_reset(&r->inventory);
		buf_add_slice(&r->inventory, frame->payload);
		r->inventory_in = f;
		r->inventory_at = at;
	}
	if (frame->type != WAL_START)
		return;
	for (size_t i = 0; i + WAL_START_ITEM <= frame->payload.len; i += WAL_START_ITEM)
		require(r, le32_get(frame->payload.p + i), le64_get(frame->payload.p + i + 4));
}

/* Of a record with one wrong bit, only the head counts: prove() must find it unnecessary. */
static bool pass_flipped(struct recovery *r, struct found *f, struct wal_scan *scan)
{
	uint32_t next = wal__align(scan->pos, scan->image.block), at;
	struct wal_scan ahead = *scan;
	enum wal_scan_result result;
	struct wal_frame frame;

	/* The SEAL behind a tail that a start has cut lies at the next block. */
	if (!wal__record_unflip(&scan->image, r->data, scan->pos) &&
	    !wal__record_unflip(&scan->image, r->data, next))
		return false;
	result = wal__scan_next(&ahead, &frame, &at);
	if (result != WAL_SCAN_RECORD)
		return result == WAL_SCAN_SEALED;
	if (frame.type == 0 ||
	    (frame.type == WAL_ENTRY && frame.slot == 0)) /* half of it is zeros */
		return false;
	wal__item_add(&f->flipped, &(struct wal_item){(enum wal_type)frame.type, frame.group,
						      frame.ballot, frame.slot, 1});
	*scan = ahead;
	return true;
}

/* 0: the records of @f really end where @scan has stopped. */
static int judge_end(const struct recovery *r, const struct found *f, const struct wal_scan *scan,
		     enum wal_scan_result result)
{
	uint32_t bad = bad_page_from(r, scan->pos);

	if (result == WAL_SCAN_SEALED)
		return 0;
	/* What looks like the end, or like a torn batch, may have been acknowledged. */
	if (bad != 0 && (f->begun || !r->has_ended) &&
	    (result == WAL_SCAN_DAMAGED || scan->torn || bad < scan->pos + WAL_RECORD_HEADER))
		return unreadable(r, f, bad);
	if (result == WAL_SCAN_DAMAGED)
		return msg_set(r->m, ERR_CORRUPT,
			       "log segment %08" PRIu32 ".wal is damaged at byte %" PRIu32
			       " (a later batch is behind, at %" PRIu32 "); " WAL_ADVICE,
			       f->segment->number, scan->pos, scan->later);
	if (f->begun && f->header.generation < r->newest)
		return wal__refusal(r, f->segment->number, "is not whole, and later ones follow");
	return 0;
}

/* A start that has cut a batch in the middle calls it synced, too. */
static bool is_proven(struct recovery *r, const struct found *f, const struct wal_scan *scan,
		      bool begins_batch)
{
	if (scan->batch > r->proven && (f->header.generation < r->newest || wal__scan_has_later(scan)))
		r->proven = scan->batch;
	return scan->batch <= r->proven || (begins_batch && scan->batch <= r->synced_min);
}

/* ERR_STALE: the batch is torn, because the cells of this record have not reached the disk. */
static int settle_early(struct recovery *r, const struct wal_frame *frame)
{
	struct wal *w = r->w;
	int err = wal__cells_settle(w, frame->payload, r->m);

	r->is_early = true;
	if (err != ERR_STALE)
		return err;
	if (w->applied != NULL && w->applied(w->ctx, frame->group) >= frame->slot)
		return 0; /* nothing needs these cells, and they may be damaged rather than torn */
	wal__cells_pin_torn(w, frame->payload);
	return err;
}

static int note_records(struct recovery *r, const struct found *f, struct wal_scan *scan,
			enum wal_scan_result *result)
{
	for (;;) {
		struct wal_scan before = *scan;
		struct wal_frame frame;
		uint32_t at;
		int err = 0;

		*result = wal__scan_next(scan, &frame, &at);
		if (*result != WAL_SCAN_RECORD)
			return 0;
		if ((frame.flags & WAL_FLAG_EARLY) != 0 && !is_proven(r, f, scan, !before.inside))
			err = settle_early(r, &frame);
		if (err == ERR_STALE) {
			*scan = before;
			scan->torn = true;
			*result = WAL_SCAN_CUT;
		}
		if (err != 0)
			return err == ERR_STALE ? 0 : err;
		frame_note(r, f, &frame, at);
	}
}

static int scan_records(struct recovery *r, struct found *f, struct wal_scan *scan,
			enum wal_scan_result *result)
{
	for (;;) {
		int err = note_records(r, f, scan, result);

		if (err != 0)
			return err;
		f->begun = f->begun || scan->batch != 0;
		err = judge_end(r, f, scan, *result);
		if (err == 0 || wal__tolerate(r, f->segment, err) != 0)
			return err;
		if (pass_flipped(r, f, scan))
			continue;
		(void)note_hole(r, f, scan->pos, err);
		if (!wal__scan_skip(scan, f->header.generation < r->newest))
			return 0;
	}
}

static int scan_one(struct recovery *r, struct found *f, uint64_t expect)
{
	struct wal_image image;
	struct wal_scan scan;
	enum wal_scan_result result;
	int err = image_read(r, f, &image);

	if (err != 0)
		return err;
	wal__scan_init(&scan, &image, expect);
	err = scan_records(r, f, &scan, &result);
	if (err != 0)
		return err;
	r->batch_last = wal__max(r->batch_last, scan.batch);
	f->segment->written = f->cut = scan.pos;
	f->torn = scan.torn;
	r->has_ended |= f->begun && result == WAL_SCAN_CUT;
	if (result != WAL_SCAN_SEALED)
		return 0;
	f->segment->has_seal = f->sealed = f->begun = true;
	f->segment->written = scan.seal_end;
	f->seal = scan.seal;
	f->seal_batch = scan.seal_batch;
	r->batch_last = wal__max(r->batch_last, scan.seal_batch);
	require(r, scan.seal.next_number, scan.seal.next_generation);
	if (scan.seal.next_number >= 1 && scan.seal.next_number <= r->count) {
		struct found *next = &r->found[scan.seal.next_number - 1];

		next->begun = next->begun || next->header.generation == scan.seal.next_generation;
	}
	return 0;
}

static bool seals_to(const struct found *before, const struct found *f)
{
	return before->sealed && before->seal.next_number == f->segment->number &&
	       before->seal.next_generation == f->header.generation;
}

/* What number the first batch of @f has, when the segment before it is still there to tell, or when
 * there was none before it. Otherwise that one was reused, and that only after @f's first batch was
 * on disk. */
static uint64_t expected_batch(const struct recovery *r, const struct found *f)
{
	if (f->header.active_number == 0)
		return f->header.used + 1;
	for (uint32_t i = 0; i < r->count; i++) {
		if (seals_to(&r->found[i], f))
			return r->found[i].seal_batch + 1;
	}
	return 0;
}

static int scan_all(struct recovery *r)
{
	for (uint32_t i = 0; i < r->count; i++)
		r->synced_min = wal__max(r->synced_min, r->found[i].header.synced);
	for (uint32_t i = 0; i < r->count; i++) {
		struct found *f = r->order[i];
		int err;

		if (f->header.generation == 0)
			continue;
		require(r, f->header.active_number, f->header.active_generation);
		err = scan_one(r, f, expected_batch(r, f));
		if (err != 0)
			return err;
	}
	return 0;
}

/* ---- is anything missing? ---- */

static bool all_zero(const uint8_t *p, size_t len)
{
	return len == 0 || (p[0] == 0 && memcmp(p, p + 1, len - 1) == 0);
}

/* A file without a valid header that nothing refers to: its creation was the last thing to happen
 * before the end, if there is nothing in it. */
static int check_unused(struct recovery *r, const struct found *f)
{
	int err = r->w->device->ops->pread(f->segment->file, r->data, r->w->segment_size, 0, r->m);

	if (err != 0)
		return err == ERR_IO ? wal__refusal(r, f->segment->number, "cannot be read") : err;
	/* The first header may be torn; it fits one sector. */
	if (!all_zero(r->data + WAL_HEADER_SLOT, r->w->segment_size - WAL_HEADER_SLOT))
		return wal__refusal(r, f->segment->number, "has lost its header");
	return 0;
}

static int check_complete(struct recovery *r)
{
	if (r->lost > WAL_FILES_MAX || (r->lost != 0 && r->w->applied == NULL))
		return wal__refusal(r, r->lost, "is missing");
	for (uint32_t number = r->count + 1; number <= r->lost; number++)
		(void)wal__note_lost_file(r, wal__segment_add(r->w),
					  wal__refusal(r, number, "is missing"));
	for (uint32_t i = 0; i < r->count; i++) {
		struct found *f = &r->found[i];
		int err = 0;

		if (f->header.generation < f->required)
			err = wal__refusal(r, f->segment->number,
					   "has lost its newest header, or is older than the rest");
		else if (f->header.generation == 0 && f->segment->file != NULL)
			err = check_unused(r, f);
		if (wal__note_lost_file(r, f->segment, err) != 0)
			return err;
	}
	if (r->batch_last < r->synced_min)
		return msg_set(r->m, ERR_CORRUPT,
			       "the log ends at batch %" PRIu64 ", but batch %" PRIu64
			       " was on disk; " WAL_ADVICE,
			       r->batch_last, r->synced_min);
	return 0;
}

/* The last segment that was begun; all before it must be sealed. */
static int find_tail(struct recovery *r, struct found **tail)
{
	*tail = NULL;
	for (uint32_t i = 0; i < r->count; i++) {
		struct found *f = r->order[i];

		if (!f->begun)
			continue;
		if (*tail != NULL && !(*tail)->sealed &&
		    note_hole(r, *tail, (*tail)->cut,
			      wal__refusal(r, (*tail)->segment->number,
					   "is not whole, and later ones follow")) != 0)
			return ERR_CORRUPT;
		*tail = f;
	}
	if (*tail != NULL && (*tail)->sealed)
		return wal__refusal(r, (*tail)->segment->number, "is the last, and must not be");
	return 0;
}

/* A lost file may have lain anywhere but in a chain of SEALs, or behind a segment without a SEAL.
 */
static bool inventory_covers_holes(const struct recovery *r)
{
	const struct found *f = r->inventory_in;

	if (f == NULL)
		return !r->lacks_file && r->hole.generation == 0;
	for (uint32_t i = 0; i < r->count; i++) {
		if (seals_to(f, r->order[i]))
			f = r->order[i];
	}
	if (r->lacks_file && (f->sealed || f->header.generation < f->required))
		return false;
	return is_behind_hole(r, r->inventory_in, r->inventory_at);
}

static int settle_all(struct recovery *r, bool entries, struct msg *why)
{
	int err = buf_ok(&r->inventory) ? 0 : ERR_NOMEM;

	for (const struct found *f = r->found; err == 0 && f < r->found + r->count; f++) {
		if (!buf_ok(&f->flipped))
			return ERR_NOMEM;
		err = wal__inventory_settle(r->w, buf_slice(&f->flipped), f->segment, entries, why);
		if (err == 0 && f == r->inventory_in)
			err = wal__inventory_settle(r->w, buf_slice(&r->inventory), f->segment,
						    entries, why);
	}
	return err;
}

/* It also runs without visible damage: a start that died may have renewed the damaged file. */
static int prove(struct recovery *r)
{
	struct msg why = {"out of memory"};
	int err;

	if (!inventory_covers_holes(r))
		return msg_set(r->m, ERR_CORRUPT, "%s", r->damage.text);
	err = settle_all(r, false, &why);
	if (err == 0)
		err = settle_all(r, true, &why);
	if (err == ERR_CORRUPT)
		return msg_set(r->m, err, "%s: %s", why.text, r->damage.text);
	return err != 0 ? msg_set(r->m, err, "%s", why.text) : 0;
}

/* ---- second pass ---- */

/* Restored promises and marks that count as live records of @f. Of each, only the last one lives.
 */
static uint64_t restored_in(const struct recovery *r, const struct found *f)
{
	const struct wal_index *x = &r->w->index;
	struct slice left = buf_slice(&r->w->restored);
	struct wal_item item;
	uint64_t count = 0;

	while (wal__item_take(&left, &item)) {
		struct wal_record record = wal__item_record(&item);
		bool is_last = item.type == WAL_MARK
				       ? item.slot == wal_index_mark(x, item.group)
				       : item.ballot == wal_index_promise(x, item.group);

		count += is_last &&
			 wal_index_is_live(x, &record,
					   &(struct wal_place){.segment = f->segment->number});
	}
	return count;
}

static int replay_one(struct recovery *r, const struct found *f, wal_replay_fn *replay, void *ctx)
{
	struct wal_image image;
	struct wal_frame frame;
	struct wal_record record;
	struct wal_place place;
	uint64_t left = f->segment->live_count - restored_in(r, f);
	int err = image_read(r, f, &image);

	if (err != 0)
		return err;
	for (uint32_t at = WAL_DATA_START, size; left > 0 && at < f->cut; at += size) {
		size = WAL_RECORD_ALIGN; /* through padding and holes */
		if (!wal__record_get(&image, at, &frame))
			continue;
		size = wal__record_size((uint32_t)frame.payload.len);
		if (!to_record(&frame, f->segment->number, at, &record, &place) ||
		    !wal_index_is_live(&r->w->index, &record, &place))
			continue;
		left--;
		if ((frame.flags & WAL_FLAG_CELLS) != 0)
			err = wal__cells_restore(r->w, &record);
		if (err == 0)
			err = replay(ctx, &record);
		if (err != 0)
			return msg_set(r->m, err, "the log's replay was given up: %s",
				       err_text(err));
	}
	return left == 0 ? 0 : unreadable(r, f, bad_page_from(r, 0)); /* the first pass read more */
}

static int replay_all(struct recovery *r, wal_replay_fn *replay, void *ctx)
{
	struct slice left = buf_slice(&r->w->restored);
	struct wal_item item;

	while (wal__item_take(&left, &item)) {
		struct wal_record record = wal__item_record(&item);
		int err = replay(ctx, &record);

		if (err != 0)
			return msg_set(r->m, err, "the log's replay was given up: %s",
				       err_text(err));
	}
	for (uint32_t i = 0; i < r->count; i++) {
		struct found *f = r->order[i];
		int err = 0;

		if (f->segment->live_count > 0)
			err = replay_one(r, f, replay, ctx);
		if (err != 0)
			return err;
	}
	return 0;
}

static void go_on_behind(struct recovery *r, const struct found *tail)
{
	struct wal *w = r->w;
	uint64_t used = r->batch_last;

	for (uint32_t i = 0; i < r->count; i++) {
		const struct found *f = &r->found[i];

		used = wal__max(used, f->header.used);
		w->generation_last = wal__max(w->generation_last, f->header.generation);
	}
	if (r->lacks_file) /* nothing may tell of their last generations */
		w->generation_last += w->segment_count;
	w->number_found = r->batch_last;
	w->number_first = r->count > 0 ? used + WAL_NUMBER_JUMP : 1;
	w->number_next = w->number_first;
	atomic_store(&w->synced, w->number_first - 1);
	w->early_batch = r->is_early ? w->number_first - 1 : 0;
	if (tail == NULL)
		return;
	if (tail->torn)
		log_warn("log segment %08" PRIu32 ".wal: cut a torn tail at byte %" PRIu32
			 ", behind batch %" PRIu64,
			 tail->segment->number, tail->cut, r->batch_last);
	/* Only a SEAL tells of a tail without records, and must stay until that tail is sealed. */
	for (uint32_t i = 0; i < r->count; i++) {
		if (tail->cut == WAL_DATA_START && seals_to(&r->found[i], tail))
			r->found[i].segment->free_after = w->number_first;
	}
	w->active = tail->segment;
	w->active->role = WAL_ACTIVE;
	w->cut = tail->cut;
	w->tail = wal__align(tail->cut, tail->segment->block);
}

static int recover(struct recovery *r, wal_replay_fn *replay, void *ctx)
{
	struct found *tail = NULL;
	int err = wal__files_open(r);

	if (err == 0 && r->count > 0) {
		r->data = mem_try_alloc(r->w->segment_size);
		err = r->data != NULL ? 0 : ERR_NOMEM;
		for (uint32_t i = 0; err == 0 && r->w->applied != NULL && i < r->count; i++)
			wal__peek_first_record(r, &r->found[i]);
		qsort(r->order, r->count, sizeof(struct found *), by_generation);
	}
	if (err == 0)
		err = scan_all(r);
	if (err == 0)
		err = check_complete(r);
	if (err == 0)
		err = find_tail(r, &tail);
	if (err == ERR_CORRUPT && r->w->damage.found > 0) /* name the cause, not its effect */
		*r->m = r->damage;
	if (err == 0)
		err = prove(r);
	if (err == 0)
		err = replay_all(r, replay, ctx);
	if (err == 0)
		go_on_behind(r, tail);
	return err;
}

int wal__recover(struct wal *w, wal_replay_fn *replay, void *replay_ctx, struct msg *m)
{
	struct msg why = {""};
	struct recovery r = {.w = w, .m = &why, .damage = {WAL_ADVICE}};
	int err = recover(&r, replay, replay_ctx);

	for (uint32_t i = 0; i < r.count; i++)
		buf_release(&r.found[i].flipped);
	buf_release(&r.inventory);
	mem_free(r.found);
	mem_free(r.order);
	mem_free(r.data);
	return err != 0 ? msg_set(m, err, "%s", why.text) : 0;
}
