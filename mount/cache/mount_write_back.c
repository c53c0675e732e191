/* The kernel writes a dirty page back whole, though others may have written parts of it meanwhile.
 * So the mount keeps a copy of each page that a program could change through a mapping, and stores
 * only the bytes that differ from that copy. */
#include <string.h>
#include <unistd.h>

#include "base/err.h"
#include "base/u64.h"
#include "fs/handover/fs_handover.h"
#include "mount/cache/mount_pages.h"

#define COPY_SIZE MOUNT_COPY_SIZE

/* ---- copies ---- */

void mount__copies_fill(struct mount_pages *p, uint64_t offset, size_t len, struct slice data)
{
	p->inode->uncopied |= p->mappers == 0;
	for (size_t at = 0; p->mappers > 0 && at < len; at += COPY_SIZE) {
		uint8_t page[COPY_SIZE] = {0};

		if (at < data.len)
			memcpy(page, data.p + at, u64_min(COPY_SIZE, data.len - at));
		block_cache_put(&p->mount->copies, p->inode->ino, 0, (offset + at) / COPY_SIZE,
				slice_of(page, COPY_SIZE));
		mount__hash_set(&p->mount->hashes, p->inode->ino, (offset + at) / COPY_SIZE,
				slice_of(page, COPY_SIZE));
	}
}

void mount__copies_drop(struct mount *mt, uint64_t node)
{
	block_cache_drop(&mt->copies, node);
	block_cache_drop(&mt->hashes.blocks, node);
}

/* The copy of the byte at @offset, or NULL; *@len shrinks to what is left of its page. */
static uint8_t *copy_at(struct mount_pages *p, uint64_t offset, size_t *len)
{
	size_t size;
	uint8_t *page =
		block_cache_get(&p->mount->copies, p->inode->ino, 0, offset / COPY_SIZE, &size);

	*len = u64_min(*len, COPY_SIZE - offset % COPY_SIZE);
	return page ? page + offset % COPY_SIZE : NULL;
}

void mount__copies_update(struct mount_pages *p, uint64_t offset, struct slice data)
{
	for (size_t at = 0, n; at < data.len; at += n) {
		uint64_t page = (offset + at) / COPY_SIZE;
		uint8_t *copy;

		n = data.len - at;
		copy = copy_at(p, offset + at, &n);
		if (copy) {
			memcpy(copy, data.p + at, n);
			mount__hash_set(&p->mount->hashes, p->inode->ino, page,
					slice_of(copy - (offset + at) % COPY_SIZE, COPY_SIZE));
		} else if (n == COPY_SIZE) {
			mount__copies_fill(p, offset + at, n, slice_of(data.p + at, n));
		} else {
			mount__hash_forget(&p->mount->hashes, p->inode->ino, page);
		}
	}
}

/* The kernel writes a large folio back whole, with the pages that no program has changed. */
static bool is_unchanged(struct mount_pages *p, uint64_t offset, struct slice data, size_t at)
{
	return (offset + at) % COPY_SIZE == 0 &&
	       mount__hash_matches(&p->mount->hashes, p->inode->ino, (offset + at) / COPY_SIZE,
				   slice_of(data.p + at, u64_min(COPY_SIZE, data.len - at)));
}

/* A store to such a byte was at the same time as the write, so the write may win. */
static bool is_unseen(const struct mount_pages *p, uint64_t offset)
{
	const struct mount_transfer *t;

	TAILQ_FOREACH(t, &p->unseen, link)
		if (t->range.from <= offset && offset < t->range.to)
			return true;
	return false;
}

uint32_t mount__copies_diff(struct mount_pages *p, uint64_t offset, struct slice data, size_t *at,
			    struct fs_extent out[FS_EXTENTS_MAX])
{
	uint32_t count = 0;

	while (*at < data.len) {
		size_t n = data.len - *at;
		const uint8_t *copy = copy_at(p, offset + *at, &n);

		if (!copy && is_unchanged(p, offset, data, *at)) {
			*at += n;
			continue;
		}
		for (size_t i = 0; i < n; i++, ++*at) {
			if (copy ? copy[i] == data.p[*at] : is_unseen(p, offset + *at))
				continue;
			if (count > 0 && out[count - 1].at + out[count - 1].len == *at)
				out[count - 1].len++;
			else if (count < FS_EXTENTS_MAX)
				out[count++] = (struct fs_extent){(uint32_t)*at, 1};
			else
				return count;
		}
	}
	return count;
}

/* ---- the last page, which write-back zeroes beyond the kernel's size (PAGES.md, rule 8) ---- */

static const uint8_t zeros[COPY_SIZE];

static size_t padding_len(uint64_t size)
{
	uint64_t page = (uint64_t)getpagesize();

	return (size_t)((page - size % page) % page);
}

bool mount__copies_doubt_padding(struct mount_pages *p, uint64_t size)
{
	for (size_t at = 0, n; (n = padding_len(size) - at) > 0; at += n) {
		const uint8_t *copy = copy_at(p, size + at, &n);

		if (copy && memcmp(copy, zeros, n) != 0) {
			mount__refresh_mark(p, (struct mount_range){size, size + 1});
			return true;
		}
	}
	return false;
}

/* The size may rise after the kernel has zeroed the page, and before it sends the request. */
static struct slice without_padding(const struct mount_pages *p, uint64_t offset, struct slice data)
{
	uint64_t at = p->padding - offset;

	if (p->padding <= offset || at >= data.len || data.len - at > padding_len(p->padding))
		return data;
	for (size_t i = at; i < data.len; i++)
		if (data.p[i] != 0)
			return data;
	return slice_of(data.p, at);
}

/* The copy gets the page's zeros, so that no later write-back takes them for stores. */
static void note_padding(struct mount_pages *p, uint64_t size)
{
	if (!p->mount->features.clears_padding || !mount__copies_doubt_padding(p, size))
		return;
	for (size_t at = 0, len = padding_len(size); at < len; at += COPY_SIZE)
		mount__copies_update(p, size + at, slice_of(zeros, u64_min(COPY_SIZE, len - at)));
	(void)mount__refresh_ask(p);
}

/* ---- holes: the pages at their edges stay, because a direct read may have pinned them ---- */

/* Before Linux 6.16, a write-back sends the page as it was earlier, and only a fill waits for it.
 */
struct mount_range mount__hole_stale(const struct mount_pages *p, struct mount_range hole)
{
	uint64_t page = (uint64_t)getpagesize();
	uint64_t from = u64_min(hole.from + padding_len(hole.from), hole.to);

	if (!p || p->mount->features.writes_late)
		return hole;
	return (struct mount_range){from, u64_max(from, hole.to / page * page)};
}

struct edge {
	struct mount_pages *pages;
	uint64_t offset;
	size_t len;
	bool cleared;
};

static void store_zeros(void *ctx)
{
	struct edge *e = ctx;
	struct fuse_bufvec data = FUSE_BUFVEC_INIT(e->len);

	data.buf[0].mem = (void *)(uintptr_t)zeros;
	e->cleared = fuse_lowlevel_notify_store(e->pages->mount->session, e->pages->inode->ino,
						(off_t)e->offset, &data, 0) == 0;
}

/* The kernel zeroes these bytes only after the answer. Until then, a write-back would take the old
 * ones for stores. */
static void clear_edge(struct mount_pages *p, uint64_t from, uint64_t to)
{
	struct edge e = {.pages = p, .offset = from};

	for (; e.offset < (to = u64_min(to, p->inode->size_max)); e.offset += e.len) {
		e.len = u64_min(COPY_SIZE, to - e.offset);
		mount__inval_wait(p->mount->pools[MOUNT_POOL_NOTICES], store_zeros, &e);
		p->inode->filled = true;
		p->inode->size_max = u64_max(p->inode->size_max, e.offset + e.len);
		mount__refresh_drain(p);
		/* the store makes a missing page valid if it covers all of its bytes */
		if (e.cleared && e.offset % COPY_SIZE == 0 && e.offset + e.len >= p->inode->size_min &&
		    !copy_at(p, e.offset, &(size_t){0}))
			mount__copies_fill(p, e.offset, COPY_SIZE, (struct slice){0});
		if (e.cleared)
			mount__copies_update(p, e.offset, slice_of(zeros, e.len));
		else
			mount__refresh_mark(p, (struct mount_range){e.offset, to});
	}
}

void mount__hole_clear(struct mount_pages *p, struct mount_range hole, struct mount_range stale)
{
	struct mount_transfer punched = {.range = hole};

	TAILQ_INSERT_TAIL(&p->unseen, &punched, link);
	clear_edge(p, hole.from, stale.from);
	clear_edge(p, stale.to, hole.to);
	TAILQ_REMOVE(&p->unseen, &punched, link);
}

/* ---- writing ---- */

/* Pages without copies would undo another mount's change. Then their stores are lost instead, like
 * a write-back that was in flight at the crash. */
static int write_inherited(struct mount_pages *p, struct fs_file *f, uint64_t offset,
			   struct slice data, struct fs_write_how how, uint64_t *end)
{
	int err;

	how.if_version = p->inherited_version + fs_writes_here(p->fs, p->ino);
	err = p->inherited_version ? fs_write_how(f, offset, data, &how, end) : ERR_CONDITION;
	if (err != ERR_CONDITION)
		return err;
	fs_file_fence(f);
	p->flush = true;
	(void)mount__refresh_ask(p);
	return ERR_LOCK_LOST;
}

static int write_within(struct mount_pages *p, struct fs_file *f, uint64_t offset,
			struct slice data, const struct fs_write_how *how)
{
	struct mount_inode *e = p->inode;
	uint64_t end = offset;
	int err = p->inherited ? write_inherited(p, f, offset, data, *how, &end)
			       : fs_write_how(f, offset, data, how, &end);

	if (err && err != ERR_CONDITION)
		e->version = 0;
	else if (end != offset && e->version != 0)
		e->version++;
	mount__pages_changed(p, 0);
	return err;
}

/* Pages with scattered changes would need many transactions. If they miss no change of the file,
 * one that writes them whole does the same. ERR_CONDITION: they may miss one. */
static int write_whole(struct mount_pages *p, struct fs_file *f, uint64_t offset, struct slice data)
{
	struct fs_write_how how = {.within = true, .if_version = p->inode->version};

	if (how.if_version == 0 || p->dropping || p->stale.to != 0 || !TAILQ_EMPTY(&p->unseen))
		return ERR_CONDITION;
	return write_within(p, f, offset, data, &how);
}

static int write_changes(struct mount_pages *p, struct fs_file *f, uint64_t offset,
			 struct slice data)
{
	struct fs_extent extents[FS_EXTENTS_MAX];
	struct fs_write_how how = {.within = true, .extents = extents};
	size_t at = 0;
	int err = 0;

	while (!err && (how.extent_count = mount__copies_diff(p, offset, data, &at, extents)) > 0)
		err = write_within(p, f, offset, data, &how);
	return err;
}

static bool is_scattered(struct mount_pages *p, uint64_t offset, struct slice data)
{
	struct fs_extent extents[FS_EXTENTS_MAX];
	size_t at = 0;

	(void)mount__copies_diff(p, offset, data, &at, extents);
	return at < data.len;
}

int mount__write_back(struct mount_pages *p, struct fs_file *f, uint64_t offset, struct slice data)
{
	struct mount_transfer t = {.range = {offset, offset + data.len}, .writes = true};
	bool scattered;
	int err;

	if (p->done < p->discards)
		return ERR_LOCK_LOST;
	mount__pages_wrote_back(p, offset + data.len);
	data = without_padding(p, offset, data);
	note_padding(p, offset + data.len);
	scattered = is_scattered(p, offset, data);
	if (scattered || p->inherited) /* no other write may count the version up */
		t.range = MOUNT_WHOLE_FILE;
	err = mount__transfer_begin(p, &t);
	if (!err && p->done < p->discards) /* the fence may have gone during the wait */
		err = ERR_LOCK_LOST;
	if (!err)
		err = scattered ? write_whole(p, f, offset, data) : ERR_CONDITION;
	if (err == ERR_CONDITION)
		err = write_changes(p, f, offset, data);
	if (!err)
		mount__copies_update(p, offset, data);
	mount__transfer_end(p, &t);
	return err;
}
