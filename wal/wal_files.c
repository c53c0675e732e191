/* The first step of a start: which files there are, and what their headers say. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "wal/wal_recover_internal.h"
#include "wal/wal_scan.h"

struct listing {
	uint32_t count, max;
	uint64_t size;	   /* of the smallest, */
	uint32_t smallest; /* which is this one */
	uint64_t size_max;
	uint8_t there[WAL_FILES_MAX / 8 + 1];
};

static void list_one(void *ctx, const char *name, uint64_t size)
{
	struct listing *l = ctx;
	char again[WAL_DEVICE_NAME_MAX];
	unsigned long number = strtoul(name, NULL, 10);

	if (number == 0 || number > WAL_FILES_MAX)
		return;
	wal__segment_name(again, (uint32_t)number);
	if (strcmp(again, name) != 0)
		return;
	l->count++;
	l->size_max = wal__max(l->size_max, size);
	l->there[number / 8] |= (uint8_t)(1u << number % 8);
	if (number > l->max)
		l->max = (uint32_t)number;
	if (l->count == 1 || size < l->size) {
		l->size = size;
		l->smallest = (uint32_t)number;
	}
}

static int open_one(struct recovery *r, struct found *f, const struct listing *l)
{
	struct wal_segment *s = wal__segment_add(r->w);
	char name[WAL_DEVICE_NAME_MAX];

	CHECK(s->number <= l->max);
	CHECK(f == &r->found[s->number - 1]);
	f->segment = s;
	if ((l->there[s->number / 8] & (1u << s->number % 8)) == 0)
		return wal__note_lost_file(r, s, wal__refusal(r, s->number, "is missing"));
	wal__segment_name(name, s->number);
	return r->w->device->ops->open(r->w->device, name, &s->file, r->m);
}

/* The newest of the two headers. */
static int header_read(struct recovery *r, struct found *f)
{
	struct wal_segment *s = f->segment;
	uint8_t bytes[WAL_HEADER_SIZE];
	struct wal_header h;

	CHECK(f->header.generation == 0);
	for (uint32_t slot = 0; slot < 2; slot++) {
		int err = r->w->device->ops->pread(s->file, bytes, sizeof(bytes),
						   (uint64_t)slot * WAL_HEADER_SLOT, r->m);

		if (err ==
		    ERR_IO) /* like a damaged one: check_complete() tells whether it matters */
			continue;
		if (err != 0)
			return err;
		switch (wal__header_get(bytes, &h)) {
		case WAL_HEADER_NONE:
			continue;
		case WAL_HEADER_VERSION:
			return msg_set(r->m, ERR_UNSUPPORTED,
				       "log segment %08" PRIu32 ".wal has a format version that "
				       "this program does not know",
				       s->number);
		case WAL_HEADER_OK:
			break;
		}
		if (h.generation <= f->header.generation)
			continue;
		f->header = h;
		s->slot = slot;
		s->durable = s->generation = h.generation;
		s->salt = h.salt;
		s->block = h.block;
	}
	return 0;
}

static int header_check(struct recovery *r, const struct found *f, const struct listing *l)
{
	const struct wal_header *h = &f->header;

	if (h->generation == 0)
		return 0;
	if (h->number != f->segment->number)
		return wal__refusal(r, f->segment->number, "was another file of the log");
	if (h->size < WAL_SEGMENT_SIZE_MIN || h->size > WAL_SEGMENT_SIZE_LIMIT || h->block < 512 ||
	    h->block > WAL_DEVICE_BLOCK_MAX || (h->block & (h->block - 1)) != 0 ||
	    h->generation > WAL_NUMBER_MAX || h->synced > WAL_NUMBER_MAX ||
	    h->used > WAL_NUMBER_MAX || h->active_generation > WAL_NUMBER_MAX)
		return wal__refusal(r, f->segment->number, "has an invalid header");
	if (h->size >
	    (r->w->applied != NULL ? l->size_max : l->size)) /* else its end is unreadable */
		return wal__refusal(r, l->smallest, "was cut short");
	return 0;
}

int wal__files_open(struct recovery *r)
{
	struct wal *w = r->w;
	struct listing l = {0};
	uint32_t size = 0;
	int err = w->device->ops->list(w->device, list_one, &l, r->m);

	if (err != 0)
		return err;
	r->found = mem_must_alloc(l.max * sizeof(*r->found));
	r->order = mem_must_alloc(l.max * sizeof(struct found *));
	r->count = l.max;
	for (uint32_t i = 0; i < r->count; i++) {
		r->order[i] = &r->found[i];
		err = open_one(r, &r->found[i], &l);
		if (err == 0 && r->found[i].segment->file != NULL)
			err = header_read(r, &r->found[i]);
		if (err == 0)
			err = header_check(r, &r->found[i], &l);
		if (err != 0)
			return err;
		if (r->found[i].header.generation == 0)
			continue;
		if (size != 0 && size != r->found[i].header.size)
			return wal__refusal(r, i + 1, "has another size than the others");
		size = r->found[i].header.size;
	}
	if (size != 0)
		w->segment_size = size; /* of what is there, whatever the configuration says */
	CHECK(w->segment_count == r->count);
	return 0;
}

/* The first record gives generation and salt, and a second record that passes with them proves
 * both. */
static void header_derive(struct recovery *r, struct found *f)
{
	struct wal_segment *s = f->segment;
	const uint8_t *first = r->data + WAL_DATA_START;
	struct wal_image image = {r->data, r->w->segment_size, .block = r->w->device->block};
	uint32_t room = image.size - WAL_DATA_START, at;
	struct wal_frame start, second;
	struct wal_scan scan;

	CHECK(r->w->applied != NULL); /* only such a log tolerates damage */
	CHECK(image.size >= WAL_DATA_START + WAL_RECORD_HEADER);
	for (uint32_t i = 0; i < r->count; i++) { /* no record tells the block */
		if (r->found[i].header.generation != 0 && r->found[i].header.block != image.block)
			return;
	}
	if (r->w->device->ops->pread(s->file, r->data + WAL_DATA_START, room, WAL_DATA_START,
				     NULL) ||
	    wal__record_length(first) > room - WAL_RECORD_HEADER)
		return;
	image.generation = wal__record_generation(first);
	image.salt = wal__record_salt(first);
	wal__scan_init(&scan, &image, 0);
	if (wal__scan_next(&scan, &start, &at) != WAL_SCAN_RECORD || start.type != WAL_START ||
	    wal__scan_next(&scan, &second, &at) != WAL_SCAN_RECORD)
		return;
	f->header = (struct wal_header){.generation = image.generation,
					.salt = image.salt,
					.block = image.block,
					.used = start.batch - 1};
	s->durable = s->generation = image.generation;
	s->salt = image.salt;
	s->block = image.block;
	(void)wal__tolerate(r, s, wal__refusal(r, s->number, "has lost its header"));
}

void wal__peek_first_record(struct recovery *r, struct found *f)
{
	uint8_t head[WAL_RECORD_HEADER];
	uint64_t generation;

	if (f->segment->file == NULL ||
	    r->w->device->ops->pread(f->segment->file, head, sizeof(head), WAL_DATA_START, NULL) !=
		    0)
		return;
	generation = wal__record_generation(head);
	if (generation > f->header.generation && generation <= WAL_NUMBER_MAX)
		header_derive(r, f);
	if (generation == f->header.generation)
		r->newest = wal__max(r->newest, generation);
}
