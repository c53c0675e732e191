#include "mount/handover/handover_state.h"

#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"

#define AREA_BYTES ((off_t)1 << 40) /* the two areas of the journal follow the first one */

static const char magic[8] = "paxfsmt";

static_assert(sizeof(struct handover_handle) == 32, "the stored format");
static_assert(sizeof(struct handover_slot) == 520, "the stored format");
static_assert(offsetof(struct handover_head, view_lookups) == 1008, "the stored format");
static_assert(sizeof(struct handover_head) <= HANDOVER_PART_BYTES, "it fits");
static_assert(sizeof(struct handover_chunk) <= HANDOVER_PART_BYTES, "it fits");

static off_t end_of(uint32_t chunks)
{
	return ((off_t)chunks + 1) * HANDOVER_PART_BYTES;
}

/* The bytes from @end on become zeros, and the file reaches at least so far. A journal stays. */
static int cut(const struct handover_state *s, off_t end)
{
	if (!s->head->journal)
		return ftruncate(s->fd, end);
	return fallocate(s->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, end, AREA_BYTES - end);
}

static bool write_all(int fd, struct slice bytes, off_t start)
{
	for (size_t at = 0; at < bytes.len;) {
		ssize_t n = pwrite(fd, bytes.p + at, bytes.len - at, start + (off_t)at);

		if (n <= 0)
			return false;
		at += (size_t)n;
	}
	return true;
}

static int read_all(int fd, off_t start, size_t len, struct buf *out)
{
	buf_reset(out);
	if (buf_reserve(out, len) != 0)
		return ERR_NOMEM;
	while (out->len < len) {
		ssize_t n = pread(fd, out->data + out->len, len - out->len, start + (off_t)out->len);

		if (n <= 0)
			return ERR_CORRUPT;
		out->len += (size_t)n;
	}
	return 0;
}

/* NULL also if the file is too short, where a load would raise SIGBUS. */
static void *map_part(int fd, off_t at)
{
	struct stat st;
	void *part;

	if (fstat(fd, &st) != 0 || st.st_size < at + HANDOVER_PART_BYTES)
		return NULL;
	part = mmap(NULL, HANDOVER_PART_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, fd, at);
	if (part == MAP_FAILED)
		return NULL;
	return part;
}

static int map_chunks(struct handover_state *s, uint32_t count)
{
	while (s->chunk_count < count) {
		struct handover_chunk *c = map_part(s->fd, end_of(s->chunk_count));

		if (!c)
			return ERR_NOMEM;
		s->chunks = mem_must_realloc(s->chunks, (s->chunk_count + 1) * sizeof(void *));
		s->chunks[s->chunk_count++] = c;
	}
	return 0;
}

int handover_state_new(struct handover_state **out, struct msg *m)
{
	struct handover_state *s = mem_must_alloc(sizeof(*s));
	pthread_mutexattr_t robust;

	s->fd = memfd_create("paxfs-state", MFD_CLOEXEC);
	if (s->fd >= 0 && ftruncate(s->fd, end_of(0)) == 0)
		s->head = map_part(s->fd, 0);
	if (!s->head) {
		msg_set(m, ERR_IO, "cannot create the mount's shared memory: %s", strerror(errno));
		handover_state_free(s);
		return ERR_IO;
	}
	memcpy(s->head->magic, magic, sizeof(magic));
	s->head->version = HANDOVER_VERSION;
	pthread_mutexattr_init(&robust);
	pthread_mutexattr_setpshared(&robust, PTHREAD_PROCESS_SHARED);
	pthread_mutexattr_setrobust(&robust, PTHREAD_MUTEX_ROBUST);
	pthread_mutex_init(&s->head->lock.mutex, &robust);
	pthread_mutexattr_destroy(&robust);
	*out = s;
	return 0;
}

int handover_state_open(int fd, struct handover_state **out, struct msg *m)
{
	struct handover_state *s = mem_must_alloc(sizeof(*s));
	int err = 0;

	s->fd = fd;
	s->head = map_part(fd, 0);
	if (!s->head || memcmp(s->head->magic, magic, sizeof(magic)) != 0)
		err = msg_set(m, ERR_CORRUPT, "cannot read the mount's shared memory");
	else if (s->head->version > HANDOVER_VERSION)
		err = msg_set(m, ERR_UNSUPPORTED,
			      "the mount's state has version %u, and this program reads up to %u",
			      s->head->version, HANDOVER_VERSION);
	if (err)
		handover_state_free(s);
	else
		*out = s;
	return err;
}

void handover_state_free(struct handover_state *s)
{
	if (!s)
		return;
	handover_state_unlock(s);
	for (uint32_t i = 0; i < s->chunk_count; i++)
		munmap(s->chunks[i], HANDOVER_PART_BYTES);
	if (s->head)
		munmap(s->head, HANDOVER_PART_BYTES);
	if (s->fd >= 0)
		close(s->fd);
	mem_free(s->chunks);
	mem_free(s);
}

int handover_state_lock(struct handover_state *s)
{
	int errnum = s->locked ? 0 : pthread_mutex_trylock(&s->head->lock.mutex);

	if (errnum == EOWNERDEAD) /* the phase tells whether that was a crash */
		errnum = pthread_mutex_consistent(&s->head->lock.mutex);
	if (errnum)
		return errnum == EBUSY ? ERR_BUSY : ERR_CORRUPT;
	s->locked = true;
	return map_chunks(s, s->head->chunks);
}

void handover_state_unlock(struct handover_state *s)
{
	if (s->head && s->locked)
		pthread_mutex_unlock(&s->head->lock.mutex);
	s->locked = false;
}

/* The first cut removes saved bytes that a crash has left. */
int handover_state_grow(struct handover_state *s)
{
	CHECK(s->locked && s->head->phase != HANDOVER_SAVED);
	if (cut(s, end_of(s->chunk_count)) != 0 || cut(s, end_of(s->chunk_count + 1)) != 0 ||
	    map_chunks(s, s->chunk_count + 1) != 0)
		return ERR_NOMEM;
	s->head->chunks = s->chunk_count;
	return 0;
}

int handover_state_save(struct handover_state *s, struct slice bytes)
{
	off_t start = end_of(s->chunk_count);

	CHECK(s->locked && s->head->phase == HANDOVER_SERVING);
	if (!write_all(s->fd, bytes, start)) {
		(void)cut(s, start);
		return ERR_NOMEM;
	}
	s->head->saved_len = bytes.len;
	s->head->phase = HANDOVER_SAVED;
	return 0;
}

int handover_state_load(const struct handover_state *s, struct buf *out)
{
	return read_all(s->fd, end_of(s->head->chunks), s->head->saved_len, out);
}

void handover_state_mark_used(struct handover_state *s)
{
	CHECK(s->locked);
	s->head->phase = HANDOVER_SERVING;
	(void)cut(s, end_of(s->chunk_count));
}

static off_t area_at(uint64_t area)
{
	return (off_t)(1 + area % 2) * AREA_BYTES;
}

int handover_state_journal(struct handover_state *s, struct slice bytes, bool replaces)
{
	uint64_t was = s->head->journal, area = (was + replaces) % 2, len = replaces ? 0 : was / 2;

	CHECK(s->locked && bytes.len > 0);
	if (!write_all(s->fd, bytes, area_at(area) + (off_t)len))
		return ERR_NOMEM;
	s->head->journal = (len + bytes.len) * 2 + area;
	if (replaces)
		(void)fallocate(s->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, area_at(was),
				AREA_BYTES);
	return 0;
}

int handover_state_read_journal(const struct handover_state *s, struct buf *out)
{
	return read_all(s->fd, area_at(s->head->journal), s->head->journal / 2, out);
}
