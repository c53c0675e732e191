/* What the kernel caches of a view. Every change of a view passes through this kernel, so its names
 * and attributes need no timeout. This file covers the changes that the kernel does not notice, the
 * commit, and the end. mount/cache keeps the pages. */
#include <sys/uio.h>

#include "mount/cache/mount_pages.h"
#include "mount/dentries/mount_dentries.h"
#include "mount/views/mount_views.h"

#define EXPIRE_ONLY 1u /* FUSE_EXPIRE_ONLY, from Linux 6.2 on */

/* ---- notifications ---- */

struct notice {
	const struct mount *mount;
	struct slice names; /* each: the parent's node id, the name, NUL */
	uint32_t name_flags;
	struct slice ids;
	off_t offset; /* of the pages; -1: attributes only */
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
	(void)!writev(fuse_session_fd(n->mount->session), iov, 2);
}

/* On a thread. The kernel answers ENOENT for what it has forgotten. */
static void notify(void *ctx)
{
	const struct notice *n = ctx;
	uint64_t id;

	for (size_t at = 0; at < n->names.len;) {
		const char *name = (const char *)n->names.p + at + sizeof(id);

		memcpy(&id, n->names.p + at, sizeof(id));
		notify_name(n, mount__live_id(n->mount, id), name);
		at += sizeof(id) + strlen(name) + 1;
	}
	for (size_t at = 0; at < n->ids.len; at += sizeof(id)) {
		memcpy(&id, n->ids.p + at, sizeof(id));
		id = mount__live_id(n->mount, id);
		(void)fuse_lowlevel_notify_inval_inode(n->mount->session, id, n->offset, 0);
	}
}

static void tell_kernel(struct mount *mt, struct notice n)
{
	n.mount = mt;
	if (!mt->stopping && n.names.len + n.ids.len > 0)
		mount__inval_wait(mt->pools[MOUNT_POOL_NOTICES], notify, &n);
}

/* ---- attributes ---- */

void mount__view_changed(struct mount_view *v, fs_ino ino, const struct fs_writer *w)
{
	const struct mount_node *n = w ? mount__node_of(v, ino) : NULL;

	if (n && (n->known.mode == 0 || n->known.mode & (S_ISUID | S_ISGID)))
		(void)fuse_lowlevel_notify_inval_inode(v->mount->session, n->known.ino, -1, 0);
}

/* Unless it keeps an old mtime, the kernel will not ask again. So the count of blocks must be the
 * one for stat(2). */
void mount__view_attr(struct mount_view *v, struct fs_attr *a, bool shown)
{
	bool held = mount__pages_held(mount__pages_here(a->ino));
	bool counts = S_ISREG(a->mode) && a->size > 0 && (shown || !held);
	struct fs_attr counted;

	if (counts && fs_stat(v->fs, a->ino, &counted) == 0)
		*a = counted;
	if (mount__view_hides_privileges(v) && !S_ISDIR(a->mode)) {
		a->mode &= ~(uint32_t)(S_ISUID | S_ISGID);
		a->rdev = 0; /* no driver has it */
	}
}

/* ---- the commit and the end ---- */

static fs_ino ino_at(const struct buf *inos, size_t at)
{
	fs_ino ino;

	memcpy(&ino, inos->data + at, sizeof(ino));
	return ino;
}

/* The call that noted a name may have failed, or a later one may have undone it. */
static void names_to_expire(const struct mount_view *v, struct buf *out)
{
	for (size_t at = 0, len; at < v->unnamed.len; at += len) {
		struct mount_name n = {ino_at(&v->unnamed, at),
				       (const char *)v->unnamed.data + at + sizeof(fs_ino)};

		len = sizeof(fs_ino) + strlen(n.name) + 1;
		if (!v->mount->stopping && !mount__dentry_needs_sparing(v->mount, n))
			buf_add(out, v->unnamed.data + at, len);
	}
	buf_must(out);
}

/* A view changes only inodes that it has shown to the kernel. A live file that is not open gets its
 * refresh when it is opened. */
void mount__view_refresh_live(struct mount_view *v)
{
	struct mount *mt = v->mount;
	struct notice n = {.name_flags = EXPIRE_ONLY, .offset = -1};
	struct buf names = BUF_INIT;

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
	names_to_expire(v, &names);
	n.names = buf_slice(&names);
	if (mt->cfg->options->attr_timeout_ns > 0 || mt->cfg->options->cache_close)
		n.ids = buf_slice(&v->seen);
	tell_kernel(mt, n);
	buf_release(&names);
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
