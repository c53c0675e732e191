/* What the kernel caches of a view. Every change of a view passes through this kernel, so its pages,
 * sizes and names are true without refreshes. This file covers the changes that the kernel does not
 * notice, the commit, and the end. */
#include <fcntl.h>
#include <sys/uio.h>

#include "base/mem.h"
#include "mount/pages/mount_pages.h"
#include "mount/views/mount_views.h"

#define EXPIRE_ONLY 1u /* FUSE_EXPIRE_ONLY, from Linux 6.2 on */

/* ---- notifications ---- */

struct notice {
	struct fuse_session *session;
	struct slice names; /* each: the parent's node id, the name, NUL */
	uint32_t name_flags;
	struct slice ids;
	off_t offset, len; /* of the pages; offset -1: attributes only; len 0: to the end */
};

static void notify_name(const struct notice *n, uint64_t parent, const char *name)
{
	struct {
		struct fuse_out_header head;
		uint64_t parent; /* struct fuse_notify_inval_entry_out */
		uint32_t len, flags;
	} m = {.parent = parent, .len = (uint32_t)strlen(name), .flags = n->name_flags};
	struct iovec iov[] = {{&m, sizeof(m)}, {(void *)(uintptr_t)name, m.len + 1}};

	m.head.len = (uint32_t)sizeof(m) + m.len + 1;
	m.head.error = FUSE_NOTIFY_INVAL_ENTRY;
	(void)!writev(fuse_session_fd(n->session), iov, 2);
}

/* On a thread. The kernel answers ENOENT for what it has forgotten. */
static void notify(void *ctx)
{
	const struct notice *n = ctx;
	uint64_t id;

	for (size_t at = 0; at < n->names.len;) {
		const char *name = (const char *)n->names.p + at + sizeof(id);

		memcpy(&id, n->names.p + at, sizeof(id));
		notify_name(n, id, name);
		at += sizeof(id) + strlen(name) + 1;
	}
	for (size_t at = 0; at < n->ids.len; at += sizeof(id)) {
		memcpy(&id, n->ids.p + at, sizeof(id));
		(void)fuse_lowlevel_notify_inval_inode(n->session, id, n->offset, n->len);
	}
}

static void tell_kernel(struct mount *mt, struct notice n)
{
	n.session = mt->session;
	if (!mt->stopping && n.names.len + n.ids.len > 0)
		mount__inval_wait(mt->pools[MOUNT_POOL_NOTICES], notify, &n);
}

/* ---- open files ---- */

struct pages_notice {
	struct notice notice;
	uint64_t id;
};

/* Asynchronous writes share the kernel's background slots with the READs that hold these pages, so only
 * half of the slots may wait. */
static void drop_pages(struct mount *mt, uint64_t id, uint64_t offset, size_t len)
{
	struct pages_notice *p = mem_must_alloc(sizeof(*p));

	p->id = id;
	p->notice = (struct notice){.session = mt->session,
				    .ids = slice_of(&p->id, sizeof(p->id)),
				    .offset = (off_t)offset,
				    .len = (off_t)len};
	if (mt->pages.writes_waiting >= mt->cfg->options->max_background / 2 && !mt->stopping) {
		mount__inval_run(mt->pools[MOUNT_POOL_NOTICES], notify, mem_free, p);
		return;
	}
	mt->pages.writes_waiting++;
	tell_kernel(mt, p->notice);
	mt->pages.writes_waiting--;
	mem_free(p);
}

/* A write through the pages costs a GETXATTR first, and fills pages that the next read drops. From
 * Linux 6.6 on, the kernel writes back and drops the pages under a direct write. But a mapping
 * could get such a page again, and undo the write. */
void mount__view_open(struct mount_view *v, struct fuse_file_info *fi)
{
	struct mount_node *n = mount__node_of(v, fs_file_ino(mount__file_of(fi)));

	if (n && (fi->flags & O_ACCMODE) == O_RDWR)
		n->mappable = true;
	fi->keep_cache = true;
	fi->noflush = v->snapshot != NULL; /* it has no locks to release */
	fi->direct_io = v->mount->direct_mmap && (fi->flags & (O_ACCMODE | O_DIRECT)) == O_WRONLY &&
			!(n && n->mappable);
}

static void expire_attr(struct mount_view *v, const struct mount_node *n)
{
	(void)fuse_lowlevel_notify_inval_inode(v->mount->session, n->known.ino, -1, 0);
}

void mount__view_changed(struct mount_view *v, fs_ino ino, const struct fs_writer *w)
{
	const struct mount_node *n = w ? mount__node_of(v, ino) : NULL;

	if (n && n->known.mode & (S_ISUID | S_ISGID))
		expire_attr(v, n);
}

/* Rule 7 of mount/pages/README.md. The kernel has to take an answer with a new mode. */
static bool holds_mtime(const struct mount_node *n, const struct fs_attr *a)
{
	return n && n->mappable && a->mtime_ns != n->known.mtime_ns && a->mode == n->known.mode &&
	       fs_written_here(n->view->fs, a->ino);
}

/* Unless it keeps an old mtime, the kernel will not ask again. So the count of blocks must be the
 * one for stat(2). */
void mount__view_attr(struct mount_view *v, struct fs_attr *a, bool shown)
{
	struct mount_node *n = mount__node_of(v, a->ino);
	bool counts = S_ISREG(a->mode) && a->size > 0 && (shown || !holds_mtime(n, a));
	struct fs_attr counted;

	if (counts && fs_stat(v->fs, a->ino, &counted) == 0)
		*a = counted;
	if (mount__view_hides_privileges(v) && !S_ISDIR(a->mode)) {
		a->mode &= ~(uint32_t)(S_ISUID | S_ISGID);
		a->rdev = 0; /* no driver has it */
	}
	n = mount__node_of(v, a->ino);
	if (!n)
		return;
	n->old_mtime = holds_mtime(n, a);
	n->known.mode = a->mode;
	if (!n->old_mtime)
		n->known.mtime_ns = a->mtime_ns;
	else if (shown)
		expire_attr(v, n); /* so the kernel ignores the answer */
	else
		a->mtime_ns = n->known.mtime_ns;
}

int mount__view_read(struct mount_view *v, const struct fuse_file_info *fi, uint64_t offset,
		     size_t size, struct buf *out)
{
	struct fs_file *f = mount__file_of(fi);
	struct mount_node *n = mount__node_of(v, fs_file_ino(f));

	if (n)
		n->known.filled = true;
	return fs_read_noatime(f, offset, size, out);
}

int mount__view_write(struct mount_view *v, const struct fuse_file_info *fi, uint64_t offset,
		      struct slice data, const struct fs_writer *w)
{
	/* The kernel knows the end of the file, so its offset is right for O_APPEND, too. */
	const struct fs_write_how how = {.within = fi->writepage, .writer = w};
	struct fs_file *f = mount__file_of(fi);
	const struct mount_node *n;
	uint64_t end;
	int err = fs_write_how(f, offset, data, &how, &end);

	mount__view_changed(v, fs_file_ino(f), w);
	n = mount__node_of(v, fs_file_ino(f));
	if (!n)
		return err;
	if (fi->writepage) /* for the times */
		expire_attr(v, n);
	/* A reader may have filled a page since the kernel dropped it. */
	else if (fi->lock_owner != 0 && !(fi->flags & O_DIRECT) && n->known.filled)
		drop_pages(v->mount, n->known.ino, offset, data.len);
	return err;
}

/* ---- the commit and the end ---- */

static fs_ino ino_at(const struct buf *inos, size_t at)
{
	fs_ino ino;

	memcpy(&ino, inos->data + at, sizeof(ino));
	return ino;
}

/* A view changes only inodes that it has shown to the kernel. A live file that is not open gets its
 * refresh when it is opened. */
void mount__view_refresh_live(struct mount_view *v)
{
	struct mount *mt = v->mount;
	struct notice n = {.names = buf_slice(&v->unnamed), .name_flags = EXPIRE_ONLY, .offset = -1};

	for (size_t at = 0; at < v->seen.len && !mt->stopping; at += sizeof(fs_ino)) {
		struct mount_pages *p = mount__pages_of(mt, ino_at(&v->seen, at));

		if (p && p->readers > 0)
			(void)mount__refresh_ask(p); /* all at once */
		mount__view_pause(1 + at / sizeof(fs_ino));
	}
	for (size_t at = 0; at < v->seen.len && !mt->stopping; at += sizeof(fs_ino)) {
		(void)mount__pages_refresh(mt, ino_at(&v->seen, at));
		mount__view_pause(1 + at / sizeof(fs_ino));
	}
	if (mt->cfg->options->attr_timeout_ns > 0 || mt->cfg->options->cache_close)
		n.ids = buf_slice(&v->seen);
	tell_kernel(mt, n);
}

/* Without the view's name, the kernel frees all that nobody uses. The rest loses its pages and
 * attributes. So a walk from a directory that is still open ends at the check of its permissions. */
void mount__view_invalidate(struct mount_view *v, uint64_t parent, const char *name)
{
	uint64_t own = NODE_OF_VIEW(v->id);
	struct buf entry = BUF_INIT, ids = BUF_INIT;

	if (name) {
		buf_add(&entry, &parent, sizeof(parent));
		buf_add(&entry, name, strlen(name) + 1);
	}
	if (!v->snapshot)
		buf_add(&ids, &own, sizeof(own));
	mount__nodes_drop(v, &ids);
	buf_must(&entry);
	buf_must(&ids);
	tell_kernel(v->mount, (struct notice){.names = buf_slice(&entry), .ids = buf_slice(&ids)});
	buf_release(&entry);
	buf_release(&ids);
}
