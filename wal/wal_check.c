/* Reads a segment of the running log as a start would find it: by its name, and from the disk. */
#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "wal/wal_internal.h"
#include "wal/wal_scan.h"

struct wal_check {
	struct wal_device *device;
	struct wal_segment was; /* at the beginning. Its synced records never change */
	uint32_t size;
	struct wal_file *file;
	uint8_t *data;
	uint32_t at; /* of the next read */
	int result;  /* ERR_BUSY until it is known */
};

struct wal_check *wal_check_begin(struct wal *w, uint32_t number)
{
	struct wal_check *c;
	const struct wal_segment *s;

	CHECK(number > 0);
	if (number > w->segment_count)
		return NULL;
	s = w->segments[number - 1];
	c = mem_must_alloc(sizeof(*c));
	*c = (struct wal_check){.device = w->device, .size = w->segment_size, .at = WAL_DATA_START};
	wal__lock(w);
	c->was = *s;
	if (s->health == WAL_SOUND && s->durable != 0 && s->durable == s->generation)
		c->result = ERR_BUSY;
	wal__unlock(w);
	return c;
}

/* Opening a file drops it from the page cache. */
static int check_file(struct wal_check *c)
{
	const struct wal_device_ops *ops = c->device->ops;
	uint8_t bytes[WAL_HEADER_SIZE];
	char name[WAL_DEVICE_NAME_MAX];
	struct wal_header h;
	int err;

	wal__segment_name(name, c->was.number);
	err = ops->open(c->device, name, &c->file, NULL);
	if (err != 0) /* a lack of descriptors says nothing about the file */
		return err == ERR_NOT_FOUND ? ERR_CORRUPT : ERR_CANCELED;
	if (ops->pread(c->file, bytes, 1, c->size - 1, NULL) != 0 ||
	    ops->pread(c->file, bytes, sizeof(bytes), (uint64_t)c->was.slot * WAL_HEADER_SLOT,
		       NULL) != 0 ||
	    wal__header_get(bytes, &h) != WAL_HEADER_OK || h.generation != c->was.generation)
		return ERR_CORRUPT;
	if (c->was.written <= WAL_DATA_START)
		return 0;
	c->data = mem_try_alloc(c->size);
	return c->data != NULL ? ERR_BUSY : ERR_NOMEM;
}

static int check_records(struct wal_check *c)
{
	const struct wal_segment *s = &c->was;
	struct wal_image image = {c->data, c->size, s->generation, s->salt, s->block};
	enum wal_scan_result result;
	struct wal_frame frame;
	struct wal_scan scan;
	uint32_t at;

	memset(c->data + s->written, 0, c->size - s->written);
	wal__scan_init(&scan, &image, 0);
	do
		result = wal__scan_next(&scan, &frame, &at);
	while (result == WAL_SCAN_RECORD);
	return (s->has_seal ? result == WAL_SCAN_SEALED : scan.pos >= s->written) ? 0 : ERR_CORRUPT;
}

uint32_t wal_check_step(struct wal_check *c, uint32_t budget)
{
	uint32_t len;

	CHECK(budget > 0);
	if (c->result != ERR_BUSY)
		return 0;
	if (c->file == NULL) {
		c->result = check_file(c);
		return WAL_DATA_START;
	}
	CHECK(c->at < c->was.written && c->was.written <= c->size);
	len = c->was.written - c->at < budget ? c->was.written - c->at : budget;
	if (c->device->ops->pread(c->file, c->data + c->at, len, c->at, NULL) != 0)
		c->result = ERR_CORRUPT;
	else if (c->at + len == c->was.written)
		c->result = check_records(c);
	c->at += len;
	return len;
}

void wal_check_end(struct wal *w, struct wal_check *c)
{
	struct wal_segment *s;

	if (c == NULL)
		return;
	s = w->segments[c->was.number - 1];
	if (c->result == ERR_CORRUPT && s->generation == c->was.generation) /* else it was reused */
		wal__damaged(w, s);
	if (c->result == ERR_CANCELED || c->result == ERR_NOMEM)
		log_warn("log segment %08u.wal was not checked: it cannot be opened now",
			 s->number);
	c->device->ops->close(c->file);
	mem_free(c->data);
	mem_free(c);
}
