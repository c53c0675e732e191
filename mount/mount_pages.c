/* What this mount knows about an open file: who uses its pages, which transfers run, and whether an
 * answer with attributes has to wait for a refresh. */
#include "mount/mount_pages.h"

#include <fcntl.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"

#define QUIET_NS    (2 * NS_PER_S) /* a file without a change for so long is probably complete */
#define OPEN_EXEC   0x20	   /* __FMODE_EXEC: execve opens the file */
#define LARGE_SHARE 4u		   /* a file is large from this part of -o data_cache on */

struct mount_waiter {
	struct fiber *fiber;
	LIST_ENTRY(mount_waiter) link;
};

void mount__pages_wait(struct mount_pages *p)
{
	struct mount_waiter w = {.fiber = fiber_self()};

	LIST_INSERT_HEAD(&p->waiters, &w, link);
	fiber_park();
	LIST_REMOVE(&w, link);
}

void mount__pages_wake(struct mount_pages *p)
{
	struct mount_waiter *w;

	LIST_FOREACH(w, &p->waiters, link)
	fiber_wake(w->fiber);
}

/* ---- transfers ---- */

static bool overlap(const struct mount_transfer *a, const struct mount_transfer *b)
{
	return a->range.from < b->range.to && b->range.from < a->range.to;
}

int mount__transfer_begin(struct mount_pages *p, struct mount_transfer *t)
{
	const struct mount_transfer *before;

	TAILQ_INSERT_TAIL(&p->transfers, t, link);
	p->writes += t->writes;
	if (t->writes)
		mount__pages_wake(p); /* the keeper stops waiting */
	before = TAILQ_FIRST(&p->transfers);
	while (before != t) {
		if (!overlap(before, t) || (!before->writes && !t->writes)) {
			before = TAILQ_NEXT(before, link);
			continue;
		}
		if (fiber_interrupted())
			return ERR_INTERRUPTED;
		mount__pages_wait(p);
		before = TAILQ_FIRST(&p->transfers);
	}
	return 0;
}

void mount__transfer_end(struct mount_pages *p, struct mount_transfer *t)
{
	TAILQ_REMOVE(&p->transfers, t, link);
	p->writes -= t->writes;
	mount__pages_wake(p);
}

bool mount__transfer_crossed(const struct mount_transfer *t)
{
	for (const struct mount_transfer *x = TAILQ_NEXT(t, link); x; x = TAILQ_NEXT(x, link))
		if (x->buffered && overlap(x, t))
			return true;
	return false;
}

/* ---- the kernel's size, and answers ---- */

struct mount_pages *mount__pages_of(struct mount *mt, fs_ino ino)
{
	const struct mount_inode *e = mount__inode_find(mt->inodes, ino);

	return e ? e->pages : NULL;
}

void mount__pages_changed(struct mount_pages *p, uint64_t end)
{
	p->changed = ++p->mount->pages.changes;
	p->inode->size_max = u64_max(p->inode->size_max, end);
	mount__keep_written(p);
}

void mount__pages_resized(struct mount *mt, fs_ino ino, uint64_t size)
{
	struct mount_inode *e = mount__inode_find(mt->inodes, ino);

	if (!e)
		return;
	e->size_min = e->size_max = size;
	if (!e->pages)
		return;
	e->pages->resizes++;
	mount__pages_changed(e->pages, size);
}

/* A write of this mount that ended after @a was read could hide another mount's in the count. */
static bool shows(const struct mount_pages *p, const struct fs_attr *a, uint64_t changes)
{
	const struct mount_inode *e = p->inode;

	if (p->asked != p->done || a->size != e->size_min || a->size != e->size_max)
		return false;
	return !e->filled ||
	       (a->data_version == e->version && p->changed <= changes && p->stale.to == 0);
}

/* The kernel ignores an answer if a notification came after its request. It must not ignore new
 * permissions, or a smaller size that no refresh can give it. */
static bool must_be_taken(const struct mount_pages *p, const struct fs_attr *a, bool reads)
{
	if (!reads && (a->mode != p->mode || a->uid != p->uid || a->gid != p->gid))
		return true;
	return a->size < p->inode->size_max && p->mount->pages.no_handles && p->asked == p->done;
}

/* The kernel may take this size, or keep that of another answer. */
static void may_take(struct mount_inode *e, uint64_t size)
{
	bool is_new = e->lookups == 0 && !e->pages;

	e->size_min = is_new ? size : u64_min(e->size_min, size);
	e->size_max = is_new ? size : u64_max(e->size_max, size);
}

static void taken(struct mount_pages *p, const struct fs_attr *a, uint64_t changes)
{
	p->mode = a->mode;
	p->uid = a->uid;
	p->gid = a->gid;
	may_take(p->inode, a->size);
	if (p->changed <= changes)
		p->inode->size_max = a->size;
}

int mount__pages_answer(fuse_req_t req, const struct fs_attr *a, uint64_t changes, bool reads)
{
	struct mount *mt = fuse_req_userdata(req);
	pid_t thread = fuse_req_ctx(req)->pid;
	struct mount_inode *e;
	struct mount_pages *p;
	int err = 0;

	if (!S_ISREG(a->mode))
		return 0;
	e = mount__inode_get(mt->inodes, a->ino);
	p = e->pages;
	if (!p || p->readers == 0)
		may_take(e, a->size);
	else if ((thread && thread == p->asker) || must_be_taken(p, a, reads))
		taken(p, a, changes);
	else if (!shows(p, a, changes))
		err = mount__pages_refresh(mt, a->ino);
	if (reads && !err && p && p->reads_pages) /* the descriptor keeps it */
		mount__size_note_reader(p, thread);
	return err;
}

/* ---- opening and closing ---- */

static bool is_quiet(const struct mount *mt, const struct fs_attr *a)
{
	return a->ctime_ns <= (int64_t)(env_wall_ns(loop_env(mt->loop)) - QUIET_NS);
}

/* Before Linux 6.6, programs cannot map a file that bypasses the pages. An append must bypass them
 * all the same: the kernel would cache the record at the end that it believes in. */
static bool uses_pages(const struct mount *mt, const struct fs_attr *a, int flags)
{
	uint64_t large = ((uint64_t)mt->cfg->options->data_cache_mib << 20) / LARGE_SHARE;

	if ((flags & O_ACCMODE) == O_WRONLY || flags & O_APPEND)
		return false;
	if (!mt->direct_mmap)
		return true;
	if ((flags & O_ACCMODE) != O_RDONLY || flags & O_DIRECT)
		return false;
	return flags & OPEN_EXEC || a->size >= large || is_quiet(mt, a);
}

static struct mount_pages *pages_new(struct mount *mt, struct mount_inode *e,
				     const struct fs_attr *a)
{
	struct mount_pages *p = mem_must_alloc(sizeof(*p));

	p->mount = mt;
	p->inode = e;
	p->mode = a->mode;
	p->uid = a->uid;
	p->gid = a->gid;
	TAILQ_INIT(&p->transfers);
	LIST_INSERT_HEAD(&mt->pages.all, p, link);
	if (!e->filled)
		e->version = a->data_version;
	return p;
}

void mount__pages_open(struct mount *mt, const struct fs_attr *a, uint64_t changes,
		       struct fuse_file_info *fi)
{
	struct mount_inode *e = mount__inode_get(mt->inodes, a->ino);
	int mode = fi->flags & O_ACCMODE;
	struct mount_pages *p;

	if (e->lookups == 0) /* CREATE */
		may_take(e, a->size);
	if (!e->pages)
		e->pages = pages_new(mt, e, a);
	p = e->pages;
	fi->direct_io = !uses_pages(mt, a, fi->flags);
	fi->keep_cache = !mt->cfg->options->strictatime; /* there, each open has to read anew */
	p->opens++;
	if (fi->flags & O_TRUNC)
		mount__pages_resized(mt, a->ino, 0);
	if (mode == O_WRONLY)
		return;
	p->readers++;
	p->mappers += mode != O_RDONLY;
	if (mode != O_RDONLY && e->uncopied && !fi->direct_io) /* else mmap drops the pages */
		mount__refresh_mark(p, MOUNT_WHOLE_FILE);
	p->reads_pages |= !fi->direct_io;
	if (p->watch <= WATCH_YOUNG && fs_is_leased(mt->fs, a->ino))
		mount__keep_soon(p);
	else
		(void)mount__keep_now(p);
	/* After an error here, the next answer refreshes. */
	if (!(fi->flags & O_TRUNC) && !shows(p, a, changes))
		(void)mount__pages_refresh(mt, a->ino);
}

void mount__pages_close(struct mount *mt, fs_ino ino, const struct fuse_file_info *fi)
{
	struct mount_pages *p = mount__pages_of(mt, ino);
	int mode = fi->flags & O_ACCMODE;

	CHECK(p && p->opens > 0);
	p->mappers -= mode != O_WRONLY && mode != O_RDONLY;
	if (mode != O_WRONLY && --p->readers == 0)
		mount__keep_end(p);
	p->opens--;
	mount__pages_settle(p);
}

void mount__pages_settle(struct mount_pages *p)
{
	struct mount_inode *e = p->inode;

	if (p->opens > 0 || p->kept || p->asked != p->done || !LIST_EMPTY(&p->waiters))
		return;
	CHECK(TAILQ_EMPTY(&p->transfers) && p->watch == WATCH_NONE);
	if (p->stale.to != 0)
		e->version = 0;
	e->pages = NULL;
	mount__inode_settle(p->mount->inodes, e);
	LIST_REMOVE(p, link);
	mem_free(p);
}

/* ---- the mount ---- */

void mount__pages_init(struct mount *mt)
{
	mt->pages.no_handles = geteuid() != 0;
	block_cache_init(&mt->copies, (uint64_t)mt->cfg->options->data_cache_mib << 20);
	mount__keep_new(mt);
}

/* After a lazy umount, the kernel has not closed the files. */
void mount__pages_stop(struct mount *mt)
{
	struct mount_pages *p;

	LIST_FOREACH(p, &mt->pages.all, link)
	{
		p->opens = 1;
		p->readers = 0;
		mount__keep_end(p);
		if (p->refresher)
			fiber_interrupt(p->refresher);
	}
	while ((p = LIST_FIRST(&mt->pages.all)) != NULL) {
		while (p->kept || p->asked != p->done)
			mount__pages_wait(p);
		p->opens = 0;
		mount__pages_settle(p);
	}
}

void mount__pages_release(struct mount *mt)
{
	mount__keep_free(mt);
	block_cache_clear(&mt->copies);
}
