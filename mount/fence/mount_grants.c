/* Notes in the shared state who has opened and locked each file. */

#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "mount/cache/mount_pages.h"
#include "mount/fence/lineage.h"
#include "mount/fence/mount_fence.h"

/* A server of 0.5.0 notes only a mark. Such a grant has the `fh` as its owner. */
#define KIND_UNKNOWN 0u

/* ---- processes and open files ---- */

static uint64_t identify(struct mount *mt, pid_t thread)
{
	return lineage_identify(thread, &mt->fence->processes[(uint32_t)thread % MOUNT_FENCE_THREADS]);
}

static uint64_t identify_caller(void)
{
	return identify(mount__request()->mount, mount__caller_pid());
}

uint32_t mount__fence_process(struct mount *mt, pid_t thread)
{
	return (uint32_t)lineage_pid(identify(mt, thread));
}

/* A server of 0.5.0 leaves `process` as it was when it uses an entry again. */
static uint64_t seal_of(const struct mount_handle *h)
{
	return (h->shared->opener % (UINT64_MAX >> LINEAGE_ID_BITS) + 1) << LINEAGE_ID_BITS;
}

uint64_t mount__fence_opener(const struct mount_handle *h)
{
	uint64_t id = h->shared->process ^ seal_of(h);

	return id >> LINEAGE_ID_BITS ? 0 : id;
}

static uint64_t file_of(const struct mount_handle *h)
{
	CHECK(h->fh <= UINT32_MAX);
	return h->shared->opener << 32 | h->fh;
}

static struct mount_handle *handle_of(uint64_t fh)
{
	struct mount_handle *h = mount__handle(mount__request()->mount, fh);

	CHECK(h);
	return h;
}

static struct fs_grant grant_through(const struct mount_handle *h)
{
	return (struct fs_grant){.ino = h->shared->node,
				 .file = file_of(h),
				 .opener = mount__fence_opener(h)};
}

/* ---- operations ---- */

void mount__fence_opened(uint64_t fh)
{
	struct mount_handle *h = handle_of(fh);

	h->shared->process = identify_caller() | seal_of(h);
	h->with_opener = true;
	mount__fence_weigh_open(h);
}

void mount__fence_flushed(uint64_t fh)
{
	struct mount_handle *h = handle_of(fh);
	pid_t opener = lineage_pid(mount__fence_opener(h));
	pid_t closer = mount__caller_pid();

	if (h->with_opener && closer != opener)
		closer = lineage_pid(identify_caller());
	h->with_opener &= closer != 0 && closer != opener;
}

void mount__fence_locked(uint64_t fh, uint64_t session, const struct fs_lock *lock)
{
	struct mount *mt = mount__request()->mount;
	struct fs_grant who = grant_through(handle_of(fh));

	CHECK(!mount__view());
	if (mt->cfg->options->file_fence)
		return;
	who.locker = identify_caller();
	fs_fence_locked(mt->fs, session, lock, &who);
}

void mount__fence_closed(uint64_t fh, enum fs_grant_state state)
{
	const struct mount_handle *h = handle_of(fh);

	fs_fence_closed(&mount__request()->mount->fence->table, h->shared->node,
			file_of(h), state);
}

static bool may_have_stores(struct mount *mt, uint64_t node)
{
	return mount__pages_may_be_dirty(mount__pages_of(mt, node));
}

/* True: the kernel may have pages of the file, with stores of a fenced process. */
static bool discard_pages(struct mount *mt, uint64_t node)
{
	if (!may_have_stores(mt, node) || !mount__fence_has_pages(mt, node) ||
	    !may_have_stores(mt, node)) /* it may have been closed during the search */
		return false;
	mount__pages_discard(mount__pages_of(mt, node));
	return true;
}

void mount__fence_purge(fuse_req_t req, fs_ino ino)
{
	struct mount *mt = fuse_req_userdata(req);

	if (mount__view() || !fs_fence_has_lost(&mt->fence->table, ino))
		return;
	(void)fs_flush_all(mount__fs_of(req));
	for (const struct mount_handle *h = NULL; (h = mount__handle_next(mt, h)) != NULL;) {
		uint64_t node = h->shared->node;

		if (discard_pages(mt, node)) /* the program's later stores must work */
			(void)mount__pages_refresh(mt, node);
	}
}

/* After a failed write-back, a close sends no FLUSH. No other release may wait, because its
 * program has gone on. */
void mount__fence_released(uint64_t fh)
{
	struct mount *mt = mount__request()->mount;
	const struct mount_handle *own = handle_of(fh), *h = NULL;

	if (own->shared->write_error && fs_fence_has_lost(&mt->fence->table, own->shared->node))
		while ((h = mount__handle_next(mt, h)) != NULL)
			if (h != own)
				(void)discard_pages(mt, h->shared->node);
	mount__fence_closed(fh, FS_GRANT_LOST);
}

void mount__fence_unlocked(fuse_req_t req, uint64_t fh, const struct fs_lock *range)
{
	struct fs_lock mark = {
		.kind = KIND_UNKNOWN, .owner = fh, .start = range->start, .end = range->end};
	fs_ino ino = handle_of(fh)->shared->node;

	mount__fence_purge(req, ino);
	fs_fence_unlocked(mount__fs(req), ino, range);
	fs_fence_unlocked(mount__fs(req), ino, &mark);
}

/* ---- the table's memory ---- */

/* Its RELEASE was in flight at a crash, or a server of 0.5.0 has served in between. */
static bool is_outdated(const struct mount *mt, const struct fs_grant *g)
{
	const struct mount_handle *h = mount__handle(mt, (uint32_t)g->file);

	return !h || file_of(h) != g->file ||
	       (g->state == FS_GRANT_HELD && !h->shared->marked);
}

static void adopt_grants(struct mount_fence *f)
{
	struct fs_grant *all = f->mount->state->chunks[f->chunks++]->grants;

	for (struct fs_grant *g = all; g < all + HANDOVER_CHUNK_GRANTS; g++) {
		if (g->state != FS_GRANT_FREE && is_outdated(f->mount, g))
			g->state = FS_GRANT_FREE;
		fs_fence_adopt(&f->table, g);
	}
}

static void grow(struct fs_fence *x)
{
	struct mount_fence *f = container_of(x, struct mount_fence, table);
	struct handover_state *state = f->mount->state;

	while (LIST_EMPTY(&x->free)) {
		if (f->chunks == state->chunk_count && handover_state_grow(state) != 0)
			logger_die("out of memory for a lock");
		adopt_grants(f);
	}
}

static void add_bare_marks(struct fs_fence *x)
{
	const struct mount *mt = container_of(x, struct mount_fence, table)->mount;

	for (const struct mount_handle *h = NULL; (h = mount__handle_next(mt, h)) != NULL;) {
		struct fs_grant g = grant_through(h);

		g.kind = KIND_UNKNOWN;
		g.owner = h->fh;
		g.end = UINT64_MAX;
		g.state = FS_GRANT_LOST;
		if (h->shared->marked == HANDOVER_MARK_BARE)
			fs_fence_add(x, &g);
	}
}

/* The main thread stands for all threads of its process. */
static uint32_t running_caller(struct fs_fence *x)
{
	(void)x;
	return (uint32_t)lineage_pid(identify_caller());
}

void mount__fence_new(struct mount *mt)
{
	static const struct fs_fence_ops ops = {grow, add_bare_marks, running_caller,
						mount__fence_judge};

	mt->fence = mem_must_alloc(sizeof(*mt->fence));
	mt->fence->table.ops = &ops;
	mt->fence->mount = mt;
}

void mount__fence_inherit(struct mount *mt)
{
	if (mt->cfg->options->file_fence)
		return;
	while (mt->fence->chunks < mt->state->chunk_count)
		adopt_grants(mt->fence);
	if (mt->after_crash)
		fs_fence_raise(&mt->fence->table);
}
