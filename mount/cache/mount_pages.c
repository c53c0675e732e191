/* What this mount knows about an open file: who uses its pages, which transfers run, and whether an
 * answer with attributes has to wait for a refresh. */
#include "mount/cache/mount_pages.h"

#include <fcntl.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"
#include "mount/cache/mount_late.h"
#include "mount/handover/handover_state.h"
#include "mount/mount_threads.h"
#include "mount/views/mount_views.h"

#define IMPOSED_NS (20 * NS_PER_MS) /* by then, the kernel has probably taken an answer */
#define NO_MTIME   INT64_MIN

/* ---- transfers ---- */

static bool overlap(const struct mount_transfer *a, const struct mount_transfer *b)
{
	return mount__ranges_overlap(a->range, b->range);
}

static bool must_wait(const struct mount_transfer *t, const struct mount_transfer *before)
{
	if (t->writes && before->writes && t->guarded != before->guarded)
		return true;
	return overlap(before, t) && (before->writes || t->writes);
}

int mount__transfer_begin(struct mount_pages *p, struct mount_transfer *t)
{
	const struct mount_transfer *before;

	TAILQ_INSERT_TAIL(&p->transfers, t, link);
	p->writes += t->writes;
	if (t->writes)
		fiber_cond_broadcast(&p->progress); /* the keeper stops waiting */
	before = TAILQ_FIRST(&p->transfers);
	while (before != t) {
		if (!must_wait(t, before)) {
			before = TAILQ_NEXT(before, link);
			continue;
		}
		if (fiber_interrupted())
			return ERR_INTERRUPTED;
		(void)fiber_cond_wait(&p->progress, FIBER_NO_DEADLINE);
		before = TAILQ_FIRST(&p->transfers);
	}
	return 0;
}

void mount__transfer_end(struct mount_pages *p, struct mount_transfer *t)
{
	TAILQ_REMOVE(&p->transfers, t, link);
	p->writes -= t->writes;
	fiber_cond_broadcast(&p->progress);
}

bool mount__transfer_crossed(const struct mount_transfer *t)
{
	for (const struct mount_transfer *x = TAILQ_NEXT(t, link); x; x = TAILQ_NEXT(x, link))
		if (x->buffered && overlap(x, t))
			return true;
	return false;
}

int mount__change_begin(struct mount_change *c, fs_ino ino)
{
	struct mount_pages *p = mount__pages_here(ino);
	int err;

	*c = (struct mount_change){.transfer = {.range = MOUNT_WHOLE_FILE, .writes = true}};
	if (!p || p->mappers == 0)
		return 0;
	c->pages = p;
	p->opens++; /* truncate(2) has no descriptor */
	err = mount__transfer_begin(p, &c->transfer);
	c->writes = fs_writes_here(p->fs, ino);
	if (err)
		p->inode->version = 0; /* other writes still count */
	return err;
}

void mount__change_end(struct mount_change *c, struct mount_range stale)
{
	struct mount_pages *p = c->pages;
	uint64_t writes;

	if (!p)
		return;
	writes = fs_writes_here(p->fs, p->ino);
	if (p->inode->version != 0 && writes > c->writes)
		p->inode->version += writes - c->writes;
	mount__refresh_mark(p, stale);
	mount__pages_changed(p, 0);
	mount__transfer_end(p, &c->transfer);
	p->opens--;
	mount__pages_settle(p);
}

/* ---- the kernel's size, and answers ---- */

struct mount_pages *mount__pages_of(struct mount *mt, uint64_t id)
{
	const struct mount_inode *e = mount__inode_find(mt->inodes, id);

	return e ? e->pages : NULL;
}

struct mount_pages *mount__pages_here(fs_ino ino)
{
	return mount__pages_of(mount__request()->mount, mount__node_id(ino));
}

/* The page at `tail` goes if a file of @size reaches beyond it (PAGES.md, rule 10). */
static void drop_tail(struct mount_pages *p, uint64_t size)
{
	if (p->tail == 0 || size <= p->tail)
		return;
	mount__refresh_mark(p, (struct mount_range){p->tail, p->tail + 1});
	p->tail = 0;
	(void)mount__refresh_ask(p);
}

void mount__pages_wrote_back(struct mount_pages *p, uint64_t end)
{
	if (!p->mount->features.writes_late || end % (uint64_t)getpagesize() == 0)
		return;
	if (p->tail != end)
		drop_tail(p, UINT64_MAX);
	p->tail = end;
	drop_tail(p, p->inode->size_max);
}

void mount__pages_changed(struct mount_pages *p, uint64_t end)
{
	drop_tail(p, end);
	p->changed = ++p->mount->pages.changes;
	p->inode->size_max = u64_max(p->inode->size_max, end);
	p->inode->append_min = u64_max(p->inode->append_min, end);
	mount__pages_share(p);
	mount__keep_written(p);
}

void mount__pages_may_shrink(struct mount_inode *e, uint64_t size)
{
	e->size_min = u64_min(e->size_min, size);
	e->append_min = u64_min(e->append_min, size);
	if (e->pages)
		e->pages->append.size_peak = u64_max(e->pages->append.size_peak, e->size_max);
	if (e->pages && size < e->size_max)
		e->pages->append.at_end = 0;
}

bool mount__pages_have_mode(const struct mount_inode *e, const struct fs_attr *a)
{
	return a->mode == e->mode && a->uid == e->uid && a->gid == e->gid;
}

static void note_mode(struct mount_inode *e, const struct fs_attr *a)
{
	e->mode = a->mode;
	e->uid = a->uid;
	e->gid = a->gid;
}

/* The kernel drops all pages when it takes an answer with another mtime. While programs can map the
 * file for writing, the kernel therefore keeps its old one. Answers repeat that, unless they are
 * @shown by stat. The kernel ignores those, because a notification comes first. */
static void hold_mtime(struct mount_inode *e, struct fs_attr *a, bool shown)
{
	if (!e || a->mtime_ns == e->mtime_ns)
		return;
	if (!mount__pages_held(e->pages) || e->mtime_ns == NO_MTIME)
		e->mtime_ns = a->mtime_ns;
	else if (!shown)
		a->mtime_ns = e->mtime_ns;
	else
		(void)fuse_lowlevel_notify_inval_inode(e->pages->mount->session, e->ino, -1, 0);
}

static void imposed_ends(struct env_timer *t)
{
	struct mount_pages *p = container_of(t, struct mount_pages, imposed);

	if (p->readers > 0)
		(void)mount__refresh_ask(p);
}

void mount__pages_imposed(struct mount_pages *p)
{
	struct env *env = loop_env(p->mount->loop);

	env_timer_set(env, &p->imposed, env_mono_ns(env) + IMPOSED_NS);
}

/* The caller's thread sets this size when it runs again, and may undo a refresh with it. In a
 * view, it holds the lock that every change of the size needs. */
static void impose_size(struct mount_inode *e, uint64_t size)
{
	struct mount_pages *p = e->pages;

	mount__pages_may_shrink(e, size);
	e->size_min = e->size_max = e->append_min = size;
	if (!p)
		return;
	if (!mount__pages_in_view(p)) {
		mount__pages_imposed(p);
		mount__threads_note(p, true);
	}
	p->resizes++;
	mount__pages_changed(p, size);
}

void mount__pages_impose(fuse_req_t req, struct fs_attr *a, bool truncates)
{
	struct mount *mt = fuse_req_userdata(req);
	uint64_t id = mount__node_id(a->ino);
	struct mount_inode *e = mount__inode_find(mt->inodes, id);
	bool refreshed;

	if (e && e->pages && e->mode & ~a->mode & (S_ISUID | S_ISGID))
		e->pages->lost_privileges = true;
	if (e && e->pages && truncates)
		mount__size_grow(e->pages, a->size);
	refreshed = !truncates && !mount__view() && mount__pages_refresh(mt, id) == 0;
	if (truncates)
		mount__size_cut(mt, id, a->size);
	e = mount__inode_find(mt->inodes, id);
	if (!e || !S_ISREG(a->mode))
		return;
	if (refreshed && e->pages && e->pages->readers > 0 && e->size_min == e->size_max)
		a->size = e->size_min;
	note_mode(e, a);
	hold_mtime(e, a, false);
	impose_size(e, a->size);
}

/* A write of this mount that ended after @a was read could hide another mount's in the count. */
static bool shows(const struct mount_pages *p, const struct fs_attr *a, uint64_t changes)
{
	const struct mount_inode *e = p->inode;

	if (p->asked != p->done || a->size != e->size_min || a->size != e->size_max ||
	    !mount__pages_have_mode(e, a))
		return false;
	return !e->filled ||
	       (a->data_version == e->version && p->changed <= changes && p->stale.to == 0);
}

/* The kernel ignores an answer if a notification came after its request. Without file handles, no
 * refresh can give it new permissions or a smaller size, so it must not ignore those. */
static bool must_be_taken(const struct mount_pages *p, const struct fs_attr *a, bool reads)
{
	return p->mount->pages.no_handles && ((!reads && !mount__pages_have_mode(p->inode, a)) ||
					      (a->size < p->inode->size_max && p->asked == p->done));
}

/* The kernel may take this answer, or keep another one. */
static void may_take(struct mount_inode *e, const struct fs_attr *a)
{
	bool is_new = e->lookups == 0 && !e->pages;

	if (is_new)
		e->size_min = e->append_min = a->size;
	mount__pages_may_shrink(e, a->size);
	e->size_max = is_new ? a->size : u64_max(e->size_max, a->size);
	if (is_new)
		note_mode(e, a);
	else if (!mount__pages_have_mode(e, a))
		e->mode = 0;
}

/* True: the kernel may cut its pages. */
static bool taken(struct mount_pages *p, const struct fs_attr *a, uint64_t changes)
{
	bool cuts = a->size < p->inode->size_max;

	may_take(p->inode, a);
	note_mode(p->inode, a);
	if (p->changed <= changes)
		p->inode->size_max = a->size;
	return cuts;
}

/* The kernel must take new permissions, but not the mtime that stat shows. So the mount's own stat
 * goes first. False: this is that call. */
static bool before_stat(fuse_req_t req, struct fs_attr *a)
{
	struct mount_pages *p = mount__pages_here(a->ino);

	if (!mount__pages_held(p) || !p->mount->pages.no_handles ||
	    mount__pages_have_mode(p->inode, a))
		return true;
	if (mount__is_own_call(req))
		return false;
	if (a->mtime_ns == p->inode->mtime_ns)
		return true;
	mount__pages_stat(p, mount__caller_pid());
	(void)fs_stat(mount__fs_of(req), a->ino, a); /* an old size would count as a truncation */
	return true;
}

int mount__pages_answer(fuse_req_t req, struct fs_attr *a, uint64_t changes, enum mount_asks asks)
{
	struct mount *mt = fuse_req_userdata(req);
	bool reads = asks == MOUNT_ASKS_TO_READ, shown = asks == MOUNT_ASKS_STAT, cuts = false;
	pid_t thread = fuse_req_ctx(req)->pid;
	struct mount_inode *e;
	struct mount_pages *p;
	bool takes_page;
	int err = 0;

	if (!S_ISREG(a->mode) || mount__snapshot())
		return 0;
	shown = shown && before_stat(req, a);
	e = mount__node_get(a->ino);
	p = e->pages;
	takes_page =
		reads && p && p->reads_pages && !mount__thread_seeks(p, mount__caller_pid());
	if (!p || p->readers == 0) {
		may_take(e, a);
	} else if (thread && thread == p->asker) {
		a->size = u64_min(a->size, e->size_max); /* the next round raises it */
		cuts = taken(p, a, changes) && p->cuts == 0;
		shown = false;
	} else if (must_be_taken(p, a, reads)) {
		cuts = taken(p, a, changes);
		e->mtime_ns = shown ? a->mtime_ns : e->mtime_ns;
	} else if (!shows(p, a, changes)) {
		err = mount__pages_refresh(mt, e->ino);
	}
	if (cuts)
		mount__size_before_cut(p, thread);
	if (takes_page && !err) /* the descriptor keeps it */
		mount__threads_note(p, false);
	if (!err)
		hold_mtime(mount__inode_find(mt->inodes, mount__node_id(a->ino)), a, shown);
	return err;
}

/* ---- opening and closing ---- */

/* An append must bypass the pages: the kernel would cache the record at the end that it believes
 * in. O_RDWR must not: each mmap of a direct descriptor drops all pages, and a direct read into a
 * mapping is lost with them. Before Linux 6.6, programs cannot map a direct descriptor.
 *
 * In a view, the kernel knows the end. A reader there may be in a call that the mount has not heard
 * of, so a write must leave it its last page.
 * The mmap of a direct descriptor could deadlock with a parallel write (../APPENDS.md). */
static bool is_direct(const struct mount_pages *p, int flags)
{
	bool only_writes = (flags & O_ACCMODE) == O_WRONLY;

	if (mount__pages_in_view(p) ? only_writes && (p->readers == 0 || p->mappers > 0)
				    : only_writes || flags & O_APPEND)
		return true;
	return p->mount->features.direct_mmap && flags & O_DIRECT &&
	       (only_writes || !p->writes_in_parallel);
}

static struct mount_pages *pages_new(struct mount *mt, struct mount_inode *e, struct fs *fs,
				     const struct fs_attr *a)
{
	struct mount_pages *p = mem_must_alloc(sizeof(*p));

	p->mount = mt;
	p->inode = e;
	p->fs = fs;
	p->ino = a->ino;
	e->append_min = u64_max(e->append_min, e->size_min);
	p->imposed.fire = imposed_ends;
	p->progress.newest_first = true;
	TAILQ_INIT(&p->transfers);
	TAILQ_INIT(&p->unseen);
	TAILQ_INIT(&p->split_waiters);
	TAILQ_INIT(&p->answers);
	LIST_INSERT_HEAD(&mt->pages.all, p, link);
	if (!e->filled)
		e->version = a->data_version;
	if (mount__pages_in_view(p)) /* the kernel has seen every change */
		e->size_min = e->size_max = a->size;
	return p;
}

static void count_mappers(struct mount_pages *p, int change)
{
	p->mappers += (uint32_t)change;
	mount__late_count_mappers(p->mount, change);
}

static void begin_reading(struct mount_pages *p, const struct fuse_file_info *fi)
{
	bool writes = (fi->flags & O_ACCMODE) != O_RDONLY;

	p->readers++;
	count_mappers(p, writes);
	p->reads_pages |= !fi->direct_io;
	if (writes && p->inode->uncopied)
		mount__refresh_mark(p, MOUNT_WHOLE_FILE);
	mount__pages_share(p);
	if (p->watch <= WATCH_YOUNG && fs_is_leased(p->fs, p->ino))
		mount__keep_soon(p);
	else
		(void)mount__keep_now(p);
}

/* The kernel may have attributes of a view that never expire. */
static void note_contention(struct mount_pages *p)
{
	if (p->contended || p->readers == 0 || !fs_written_here(p->fs, p->ino))
		return;
	p->contended = true;
	if (p->inode->lookups > 0)
		(void)fuse_lowlevel_notify_inval_inode(p->mount->session, p->inode->ino, -1, 0);
}

void mount__pages_open(fuse_req_t req, const struct fs_attr *a, uint64_t changes,
		       struct fuse_file_info *fi)
{
	struct mount *mt = fuse_req_userdata(req);
	struct mount_inode *e = mount__node_get(a->ino);
	bool strictatime = mt->cfg->options->strictatime && !mount__view();

	mount__attrs_expire(mt, a->ino);
	if (e->lookups == 0) { /* CREATE */
		may_take(e, a);
		e->mtime_ns = a->mtime_ns;
	}
	if (!e->pages && mount__view() && !(fi->flags & O_TRUNC))
		note_mode(e, a); /* the kernel has just checked it */
	if (!e->pages)
		e->pages = pages_new(mt, e, mount__fs(req), a);
	e->pages->opens++;
	fi->direct_io = is_direct(e->pages, fi->flags);
	e->pages->maps_directly |= fi->direct_io && (fi->flags & O_ACCMODE) != O_WRONLY;
	/* With strictatime, each open has to read anew, unless the pages may be mapped. */
	fi->keep_cache = !strictatime || e->pages->mappers > 0;
	if (strictatime && fi->keep_cache && !fi->direct_io && !(fi->flags & O_NOATIME))
		e->pages->atime_due |= !mount__is_own_call(req);
	if ((fi->flags & O_ACCMODE) != O_WRONLY)
		begin_reading(e->pages, fi);
	if (mount__view())
		note_contention(e->pages);
	if (fi->flags & O_TRUNC) {
		if (mount__view()) /* the kernel cuts its pages itself */
			e->version = a->data_version;
		mount__size_cut(mt, e->ino, 0);
		impose_size(e, 0);
		if (e->pages->opens == 1) /* no AIO is under way */
			e->pages->append.size_peak = 0;
	} else if (!shows(e->pages, a, changes)) {
		(void)mount__pages_refresh(mt,
					   e->ino); /* after an error, the next answer refreshes */
	}
}

void mount__pages_close(fs_ino ino, const struct fuse_file_info *fi)
{
	struct mount_pages *p = mount__pages_here(ino);
	int mode = fi->flags & O_ACCMODE;

	CHECK(p && p->opens > 0);
	if (mode != O_WRONLY && mode != O_RDONLY)
		count_mappers(p, -1);
	if (p->mappers == 0)
		drop_tail(p, UINT64_MAX);
	if (mode != O_WRONLY && --p->readers == 0)
		mount__keep_end(p);
	p->opens--;
	mount__pages_settle(p);
}

void mount__pages_settle(struct mount_pages *p)
{
	struct mount_inode *e = p->inode;

	if (p->opens > 0 || p->kept || p->asked != p->done || fiber_cond_has_waiters(&p->progress))
		return;
	CHECK(TAILQ_EMPTY(&p->transfers) && p->watch == WATCH_NONE);
	env_timer_cancel(loop_env(p->mount->loop), &p->imposed);
	if (p->stale.to != 0)
		e->version = 0;
	e->pages = NULL;
	mount__inode_settle(p->mount->inodes, e);
	LIST_REMOVE(p, link);
	mount__threads_close(p);
	mem_free(p);
}

/* ---- in a successor ---- */

static struct handover_mapped *shared_of(const struct mount *mt, fs_ino ino)
{
	return &mt->state->head->mapped[ino % HANDOVER_MAPPED];
}

void mount__pages_share(const struct mount_pages *p)
{
	struct handover_mapped *m;

	if (p->mappers == 0 || p->stale.to != 0 || p->dropping || mount__pages_in_view(p))
		return;
	m = shared_of(p->mount, p->ino);
	if (m->ino != p->ino) {
		m->version = 0;
		m->ino = p->ino;
	}
	m->version = p->inode->version;
}

void mount__pages_reopen(struct mount *mt, fs_ino ino, int flags)
{
	struct mount_inode *e = mount__inode_get(mt->inodes, ino);
	bool reads = (flags & O_ACCMODE) != O_WRONLY;

	if (!e->pages)
		e->pages = pages_new(mt, e, mt->fs,
				     &(struct fs_attr){.ino = ino, .data_version = e->version});
	e->pages->opens++;
	e->pages->readers += reads;
	count_mappers(e->pages, reads && (flags & O_ACCMODE) != O_RDONLY);
	if (e->pages->mappers > 0) /* the saved state does not tell */
		mount__pages_wrote_back(e->pages, e->size_max);
	e->pages->reads_pages |= reads && !(flags & O_APPEND); /* it does not tell these either */
	e->pages->maps_directly |= reads && flags & (O_APPEND | O_DIRECT);
	e->pages->writes_in_parallel |=
		!reads && !(flags & O_APPEND) && mt->features.parallel_writes;
}

void mount__pages_inherit(struct mount *mt, fs_ino ino, int flags)
{
	struct mount_inode *e = mount__inode_get(mt->inodes, ino);

	e->lookups = 1; /* or more, which the last FORGET returns at once */
	e->mtime_ns = NO_MTIME;
	mount__pages_reopen(mt, ino, flags);
	e->pages->inherited = e->pages->mappers > 0;
	e->pages->inherited_version = shared_of(mt, ino)->ino == ino ? shared_of(mt, ino)->version : 0;
}

void mount__pages_doubt(struct mount *mt)
{
	struct mount_pages *p;

	LIST_FOREACH(p, &mt->pages.all, link) {
		struct mount_inode *e = p->inode;

		if (mount__pages_in_view(p))
			continue;
		e->filled = true;
		e->version = e->size_min = e->append_min = 0;
		e->size_max = INT64_MAX;
		mount__refresh_mark(p, MOUNT_WHOLE_FILE);
		(void)fuse_lowlevel_notify_inval_inode(mt->session, e->ino, -1, 0);
		mount__keep_soon(p);
		if (p->readers > 0)
			(void)mount__refresh_ask(p);
	}
	mount__keep_hurry(mt);
}

/* ---- the mount ---- */

void mount__pages_init(struct mount *mt)
{
	uint64_t secret[2] = {env_random(loop_env(mt->loop)), env_random(loop_env(mt->loop))};

	mt->pages.no_handles = geteuid() != 0;
	block_cache_init(&mt->copies, (uint64_t)mt->cfg->options->data_cache_mib << 20);
	mount__hashes_init(&mt->hashes, mt->copies.bytes_max, (const uint8_t *)secret);
	mount__keep_new(mt);
	mount__answers_init(mt, &mount__linux);
}

/* After a lazy umount, or at the end of a view, the kernel has not closed the files. */
void mount__pages_stop(struct mount *mt, const struct fs *fs)
{
	struct mount_pages *p, *next;

	LIST_FOREACH(p, &mt->pages.all, link)
	{
		if (p->fs != fs)
			continue;
		p->opens++;
		p->readers = 0;
		env_timer_cancel(loop_env(mt->loop), &p->imposed);
		mount__keep_end(p);
		if (p->refresher)
			fiber_interrupt(p->refresher);
	}
	for (p = LIST_FIRST(&mt->pages.all); p; p = next) {
		while (p->fs == fs && (p->kept || p->asked != p->done))
			fiber_cond_wait_uninterruptible(&p->progress);
		next = LIST_NEXT(p, link);
		if (p->fs != fs)
			continue;
		p->opens = 0;
		count_mappers(p, -(int)p->mappers);
		mount__pages_settle(p);
	}
}

void mount__pages_release(struct mount *mt)
{
	mount__late_release(mt);
	mount__keep_free(mt);
	mount__threads_release(mt);
	mount__answers_release(mt);
	block_cache_clear(&mt->copies);
	block_cache_clear(&mt->hashes.blocks);
}
