/* The table of open files. A successor finds each one by the number that the kernel has. */
#include <linux/fuse.h>

#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "mount/handover/mount_takeover.h"

struct mount_marked { /* an inode with marked handles */
	uint64_t node;
	LIST_HEAD(, mount_handle) handles;
	UT_hash_handle hh;
};

/* ---- marks ---- */

static struct mount_marked *find_marked(const struct mount *mt, uint64_t node)
{
	struct mount_marked *m;

	HASH_FIND(hh, mt->handles.marked, &node, sizeof(node), m);
	return m;
}

static void list_marked(struct mount *mt, struct mount_handle *h)
{
	struct mount_marked *m = find_marked(mt, h->shared->node);

	if (!m) {
		m = mem_must_alloc(sizeof(*m));
		m->node = h->shared->node;
		HASH_ADD(hh, mt->handles.marked, node, sizeof(m->node), m);
	}
	LIST_INSERT_HEAD(&m->handles, h, link);
}

void mount__handle_mark(struct mount *mt, uint64_t fh)
{
	struct mount_handle *h = mount__handle(mt, fh);

	CHECK(h);
	if (h->shared->marked)
		return;
	list_marked(mt, h);
	h->shared->marked = HANDOVER_MARK;
}

static void unmark(struct mount *mt, struct mount_marked *m, struct mount_handle *h)
{
	h->shared->marked = false;
	LIST_REMOVE(h, link);
	if (!LIST_EMPTY(&m->handles))
		return;
	HASH_DEL(mt->handles.marked, m);
	mem_free(m);
}

bool mount__handles_marked(const struct mount *mt, uint64_t node)
{
	return find_marked(mt, node) != NULL;
}

void mount__handles_unmark(struct mount *mt, uint64_t node)
{
	struct mount_marked *m;

	while ((m = find_marked(mt, node)) != NULL)
		unmark(mt, m, LIST_FIRST(&m->handles));
}

void mount__handles_note_error(struct mount *mt, uint64_t node, int err)
{
	if (err && err != ERR_NOSPACE && err != ERR_QUOTA)
		err = ERR_IO;
	for (struct mount_handle *h = NULL; (h = mount__handle_next(mt, h)) != NULL;) {
		if (h->shared->node != node)
			continue;
		h->shared->write_error = (uint8_t)-err;
		h->with_opener &= !err; /* a close that reports the error sends no FLUSH */
	}
}

/* ---- the table ---- */

static bool is_pin(const struct mount_handle *h)
{
	return h->shared->kind == HANDOVER_FREE && h->shared->opener == HANDOVER_PIN;
}

static void adopt_chunk(struct mount *mt)
{
	struct mount_handle *all = mem_must_alloc(HANDOVER_CHUNK_HANDLES * sizeof(*all));
	size_t n = mt->handles.chunk_count++;

	mt->handles.chunks = mem_must_realloc(mt->handles.chunks, (n + 1) * sizeof(void *));
	mt->handles.chunks[n] = all;
	for (uint32_t i = HANDOVER_CHUNK_HANDLES; i > 0; i--) {
		struct mount_handle *h = &all[i - 1];

		h->fh = n * HANDOVER_CHUNK_HANDLES + i;
		h->shared = handover_state_handle(mt->state, h->fh - 1);
		if (is_pin(h))
			continue;
		if (h->shared->kind == HANDOVER_FREE)
			LIST_INSERT_HEAD(&mt->handles.free, h, link);
		else if (h->shared->marked)
			list_marked(mt, h);
	}
}

void mount__handles_adopt(struct mount *mt)
{
	while (mt->handles.chunk_count < mt->state->chunk_count)
		adopt_chunk(mt);
}

void mount__handles_release(struct mount *mt)
{
	struct mount_marked *m, *next;

	HASH_ITER(hh, mt->handles.marked, m, next) {
		HASH_DEL(mt->handles.marked, m);
		mem_free(m);
	}
	for (uint32_t i = 0; i < mt->handles.chunk_count; i++)
		mem_free(mt->handles.chunks[i]);
	mem_free(mt->handles.chunks);
}

static struct mount_handle *take_free(struct mount *mt)
{
	struct mount_handle *h;

	while ((h = LIST_FIRST(&mt->handles.free)) == NULL) {
		if (mt->handles.chunk_count == mt->state->chunk_count &&
		    handover_state_grow(mt->state) != 0)
			logger_die("out of memory for an open file");
		adopt_chunk(mt);
	}
	LIST_REMOVE(h, link);
	return h;
}

struct mount_handle *mount__pin_entry_new(struct mount *mt, uint64_t node)
{
	struct mount_handle *h = take_free(mt);

	h->shared->node = node;
	atomic_signal_fence(memory_order_release);
	h->shared->opener = HANDOVER_PIN;
	return h;
}

void mount__pin_entry_free(struct mount *mt, struct mount_handle *h)
{
	CHECK(is_pin(h));
	h->shared->opener = 0;
	LIST_INSERT_HEAD(&mt->handles.free, h, link);
}

struct mount_handle *mount__pin_entry_next(const struct mount *mt, const struct mount_handle *h)
{
	for (uint64_t i = h ? h->fh : 0; i / HANDOVER_CHUNK_HANDLES < mt->handles.chunk_count; i++) {
		struct mount_handle *next =
			&mt->handles.chunks[i / HANDOVER_CHUNK_HANDLES][i % HANDOVER_CHUNK_HANDLES];

		if (is_pin(next))
			return next;
	}
	return NULL;
}

uint64_t mount__handle_new(const struct mount_request *r, enum handover_kind kind, uint64_t node,
			   int flags, void *object)
{
	struct mount_handle *h = take_free(r->mount);

	h->object = object;
	h->shared->node = node;
	h->shared->opener = ((const struct fuse_in_header *)r->buf.mem)->unique;
	h->searched = false;
	h->shared->flags = (uint32_t)flags & ~HANDOVER_SPOILED;
	h->shared->marked = false;
	h->shared->write_error = 0;
	h->shared->kind = (uint8_t)kind; /* last, because it makes the entry count */
	return h->fh;
}

void mount__handle_free(struct mount *mt, uint64_t fh)
{
	struct mount_handle *h = mount__handle(mt, fh);

	CHECK(h);
	h->shared->kind = HANDOVER_FREE;
	if (h->shared->marked)
		unmark(mt, find_marked(mt, h->shared->node), h);
	h->object = NULL;
	LIST_INSERT_HEAD(&mt->handles.free, h, link);
}

struct mount_handle *mount__handle(const struct mount *mt, uint64_t fh)
{
	uint64_t chunk = (fh - 1) / HANDOVER_CHUNK_HANDLES;
	struct mount_handle *h;

	if (chunk >= mt->handles.chunk_count)
		return NULL;
	h = &mt->handles.chunks[chunk][(fh - 1) % HANDOVER_CHUNK_HANDLES];
	return h->shared->kind == HANDOVER_FREE ? NULL : h;
}

struct mount_handle *mount__handle_next(const struct mount *mt, const struct mount_handle *h)
{
	uint64_t fh = h ? h->fh : 0, last = (uint64_t)mt->handles.chunk_count * HANDOVER_CHUNK_HANDLES;
	struct mount_handle *next = NULL;

	while (!next && fh < last)
		next = mount__handle(mt, ++fh);
	return next;
}

void *mount__handle_object(const struct mount *mt, uint64_t fh)
{
	const struct mount_handle *h = mount__handle(mt, fh);

	CHECK(h);
	return h->object;
}
