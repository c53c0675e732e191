/* The control directory (control_protocol.h). It belongs to no `struct fs`, so its requests bypass
 * libfuse and the operations. The kernel checks the permissions that it shows. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/uio.h>
#include <unistd.h>

#include "mount/handover/mount_takeover.h"
#include "mount/mount_ids.h"
#include "mount/views/mount_views.h"

#define STUB_TARGET "../../.." /* from txn/ID/root */

static const struct fuse_in_header *head_of(const struct mount_request *r)
{
	return r->buf.mem;
}

static const void *body_of(const struct mount_request *r)
{
	return head_of(r) + 1;
}

static bool send_reply(const struct mount_request *r, int errnum, const void *body, size_t size)
{
	struct fuse_out_header head = {.error = -errnum, .unique = head_of(r)->unique};
	struct iovec iov[] = {{&head, sizeof(head)}, {(void *)(uintptr_t)body, errnum ? 0 : size}};

	head.len = (uint32_t)(iov[0].iov_len + iov[1].iov_len);
	return writev(fuse_session_fd(r->mount->session), iov, 2) >= 0;
}

void mount__reply_errno(const struct mount_request *r, int errnum)
{
	(void)send_reply(r, errnum, NULL, 0);
}

/* ---- names and attributes ---- */

/* NULL: @node is no symlink. Nobody binds anything onto the stub of a view without a holder, so that
 * stub is one. */
static const char *target_of(struct mount *mt, uint64_t node)
{
	const struct mount_view *v = mount__view_find(mt, node - NODE_STUBS);
	const struct mount_snapshot *s = mount__snapshot_latest(mt, node);

	if (s)
		return s->name;
	return v && !v->holder ? STUB_TARGET : NULL;
}

/* False: it is the directory of a view that has ended, or leads to a dropped step. */
static bool attr_of(struct mount *mt, uint64_t node, struct fuse_attr *a)
{
	const struct mount_view *v = mount__view_find(mt, node - NODE_CONTROL);
	const char *target = target_of(mt, node);

	*a = (struct fuse_attr){.ino = CONTROL_INO_BASE + (node - NODE_CONTROL),
				.mode = node == NODE_CHANNEL ? S_IFREG | 0666
					: v		     ? S_IFDIR | 0700
							     : S_IFDIR | 0755,
				.nlink = 1,
				.uid = v ? v->owner : geteuid(),
				.gid = v ? v->gid : getegid(),
				.blksize = CONTROL_READ_MIN};
	a->atime = a->mtime = a->ctime = (uint64_t)mt->views->started_s;
	if (node == NODE_CHANNEL && mt->cfg->options->exported) /* the server may open it as root */
		a->mode = S_IFREG | 0600;
	if (target) {
		a->mode = S_IFLNK | 0777;
		a->size = strlen(target);
	}
	if (node < NODE_LATEST)
		return v || node <= NODE_SNAPSHOTS || node >= NODE_STUBS;
	a->ino = CONTROL_INO_BASE; /* such a mount has no control directory */
	return target != NULL;
}

/* 0: there is none. */
static uint64_t child_of(struct mount *mt, uint64_t parent, const char *name)
{
	const struct mount_view *v = parent == NODE_VIEWS ? mount__view_named(mt, name) : NULL;
	const struct mount_snapshot *latest = mount__snapshot_latest(mt, 0);

	if (parent == NODE_SNAPSHOTS && latest && strcmp(name, SNAPSHOT_LATEST) == 0)
		return NODE_LATEST + latest->view.id;
	if (strcmp(name, ".") == 0)
		return parent;
	if (strcmp(name, "..") == 0 && parent < NODE_STUBS) /* the router has NODE_CONTROL's */
		return parent <= NODE_SNAPSHOTS ? NODE_CONTROL : NODE_VIEWS;
	if (parent == mt->top)
		return NODE_CONTROL;
	if (parent == NODE_CONTROL && strcmp(name, CONTROL_FILE) == 0)
		return NODE_CHANNEL;
	if (parent == NODE_CONTROL && strcmp(name, CONTROL_VIEWS) == 0)
		return NODE_VIEWS;
	if (parent == NODE_CONTROL && strcmp(name, CONTROL_SNAPSHOTS) == 0)
		return NODE_SNAPSHOTS;
	return v ? NODE_OF_VIEW(v->id) : 0;
}

/* A program that works by paths must not take the loss of its view for the absence of a file. */
static int errno_of_lookup(const struct mount_request *r)
{
	uint64_t id = head_of(r)->nodeid == NODE_VIEWS ? strtoull(body_of(r), NULL, 10) : 0;

	return id && (id <= r->mount->views->crashed_id || mount__channels_held(r->mount, id))
		       ? ESTALE
		       : ENOENT;
}

static void lookup(const struct mount_request *r)
{
	struct fuse_entry_out e = {.entry_valid = VIEW_CACHE_S, .attr_valid = VIEW_CACHE_S};
	bool found;

	if (!r->view)
		e.nodeid = child_of(r->mount, head_of(r)->nodeid, body_of(r));
	else if (strcmp(body_of(r), "..") != 0)
		e.nodeid = NODE_STUBS + r->view->id;
	else
		e.nodeid = r->view->snapshot ? NODE_SNAPSHOTS : NODE_OF_VIEW(r->view->id);
	found = e.nodeid && attr_of(r->mount, e.nodeid, &e.attr);
	if (e.nodeid == NODE_SNAPSHOTS)
		e.nodeid = mount__snapshots_node(r->mount);
	if (e.nodeid >= NODE_LATEST)
		e.entry_valid = 0;
	e.generation = mount__generation(r->mount, e.nodeid);
	(void)send_reply(r, found ? 0 : errno_of_lookup(r), &e, sizeof(e));
}

static void read_link(const struct mount_request *r)
{
	uint64_t node = head_of(r)->nodeid;
	const char *target = node < NODE_LATEST ? STUB_TARGET : target_of(r->mount, node);

	(void)send_reply(r, target ? 0 : ESTALE, target, target ? strlen(target) : 0);
}

static void getattr(const struct mount_request *r)
{
	struct fuse_attr_out a = {.attr_valid = VIEW_CACHE_S};

	(void)send_reply(r, attr_of(r->mount, head_of(r)->nodeid, &a.attr) ? 0 : ESTALE, &a,
			 sizeof(a));
}

static void getxattr(const struct mount_request *r)
{
	const struct fuse_getxattr_in *in = body_of(r);
	struct fuse_getxattr_out out = {0};
	char cluster[33], value[48];

	if (strcmp((const char *)(in + 1), TREE_XATTR) != 0) {
		mount__reply_errno(r, ENODATA);
		return;
	}
	cluster_id_text(kv_client_layout(r->mount->client)->cluster, cluster);
	out.size = (uint32_t)snprintf(value, sizeof(value), "%s %s", cluster,
				      mount__tree_of(r->mount, head_of(r)->nodeid));
	if (in->size == 0)
		(void)send_reply(r, 0, &out, sizeof(out));
	else
		(void)send_reply(r, in->size < out.size ? ERANGE : 0, value, out.size);
}

struct control_listing {
	const struct fuse_read_in *in;
	struct buf out;
	bool full;
};

/* @node: of the control directory, or the inode number to show. */
static void add_entry(struct control_listing *l, uint64_t position, const char *name, uint64_t node)
{
	uint64_t shown = node < NODE_CONTROL ? node : CONTROL_INO_BASE + (node - NODE_CONTROL);
	struct fuse_dirent d = {.ino = shown,
				.off = position,
				.namelen = (uint32_t)strlen(name),
				.type = node == NODE_CHANNEL ? DT_REG : DT_DIR};
	size_t end = l->out.len + FUSE_DIRENT_SIZE(&d);

	if (node == NODE_LATEST) {
		d.ino = CONTROL_INO_BASE;
		d.type = DT_LNK;
	}
	l->full |= end > l->in->size;
	if (position <= l->in->offset || l->full)
		return;
	buf_add(&l->out, &d, FUSE_NAME_OFFSET);
	buf_add(&l->out, name, d.namelen);
	buf_resize(&l->out, end);
}

static void list(const struct mount_request *r)
{
	struct control_listing l = {.in = body_of(r)};
	uint64_t node = head_of(r)->nodeid;
	fs_ino top = r->mount->top;
	const struct mount_snapshot *s;
	const struct mount_view *v;
	char name[24];

	add_entry(&l, 1, ".", node);
	if (node == NODE_CONTROL) {
		add_entry(&l, 2, "..", fs_ino_shown(top));
		add_entry(&l, 3, CONTROL_FILE, NODE_CHANNEL);
		add_entry(&l, 4, CONTROL_VIEWS, NODE_VIEWS);
		add_entry(&l, 5, CONTROL_SNAPSHOTS, NODE_SNAPSHOTS);
	} else if (node == NODE_SNAPSHOTS) {
		add_entry(&l, 2, "..", NODE_CONTROL);
		if (mount__snapshot_latest(r->mount, 0))
			add_entry(&l, LATEST_POSITION, SNAPSHOT_LATEST, NODE_LATEST);
		for (s = r->mount->views->snapshots.named; s; s = s->hh.next)
			if (!s->hidden)
				add_entry(&l, s->view.id, s->name, mount__snapshot_ino(s, top));
	} else if (node == NODE_VIEWS) {
		add_entry(&l, 2, "..", NODE_CONTROL);
		TAILQ_FOREACH(v, &r->mount->views->all, link) {
			snprintf(name, sizeof(name), "%" PRIu64, v->id);
			if (v->state != VIEW_ENDED)
				add_entry(&l, v->id, name, NODE_OF_VIEW(v->id));
		}
	} else if (node >= NODE_STUBS) {
		add_entry(&l, 2, "..", fs_ino_shown(top));
	} else {
		add_entry(&l, 2, "..", NODE_VIEWS);
		add_entry(&l, 3, CONTROL_VIEW_ROOT, fs_ino_shown(top));
	}
	(void)send_reply(r, buf_ok(&l.out) ? 0 : ENOMEM, l.out.data, l.out.len);
	buf_release(&l.out);
}

/* ---- channels ---- */

static struct mount_channel *channel_of(const struct mount_request *r, uint64_t fh)
{
	return mount__handle_object(r->mount, fh);
}

static void close_channel(const struct mount_request *r, uint64_t fh)
{
	if (channel_of(r, fh))
		mount__channel_close(channel_of(r, fh));
	mount__handle_free(r->mount, fh);
}

static void open_channel(const struct mount_request *r)
{
	const struct fuse_ctx who = mount__ids_of(r->mount, head_of(r));
	struct fuse_open_out out = {.open_flags = FOPEN_DIRECT_IO | FOPEN_NONSEEKABLE | FOPEN_STREAM};
	struct mount_channel *c = NULL;
	int errnum = who.uid == FS_NO_ID ? EACCES : mount__channel_open(r->mount, &who, &c);

	out.fh = c ? mount__handle_new(r, HANDOVER_CHANNEL, NODE_CHANNEL, 0, c) : 0;
	if (!send_reply(r, errnum, &out, sizeof(out)) && c)
		close_channel(r, out.fh);
}

/* All channels share the file's pages, so records never go into them. A read with O_DIRECT may be
 * asynchronous, and would wait in one of the mount's few background slots. */
static void read_channel(const struct mount_request *r)
{
	const struct fuse_read_in *in = body_of(r);
	struct buf out = BUF_INIT;
	int errnum = in->read_flags & FUSE_READ_LOCKOWNER && !(in->flags & O_DIRECT)
			     ? mount__channel_read(channel_of(r, in->fh), in->size, &out)
			     : EINVAL;

	(void)send_reply(r, errnum, out.data, out.len);
	buf_release(&out);
}

static void write_channel(const struct mount_request *r)
{
	const struct fuse_write_in *in = body_of(r);
	const struct fuse_write_out out = {.size = in->size};
	int errnum =
		in->write_flags & FUSE_WRITE_CACHE
			? EINVAL
			: mount__channel_write(channel_of(r, in->fh), head_of(r)->pid,
					       in->lock_owner, false, slice_of(in + 1, in->size));

	(void)send_reply(r, errnum, &out, sizeof(out));
}

static void ioctl_channel(const struct mount_request *r)
{
	const struct fuse_ioctl_in *in = body_of(r);
	const struct fuse_ioctl_out out = {0};
	const char *request = (const char *)(in + 1);
	int errnum = ENOTTY;

	if (in->cmd == CONTROL_IOCTL && in->in_size == CONTROL_IOCTL_SIZE)
		errnum = mount__channel_write(
			channel_of(r, in->fh), head_of(r)->pid, 0, true,
			slice_of(request, strnlen(request, in->in_size - 1) + 1));
	(void)send_reply(r, errnum, &out, sizeof(out));
}

static void flush_channel(const struct mount_request *r)
{
	const struct fuse_flush_in *in = body_of(r);

	if (channel_of(r, in->fh))
		mount__channel_flush(channel_of(r, in->fh), in->lock_owner);
	mount__reply_errno(r, 0);
}

bool mount__control_interrupt(struct mount *mt, uint64_t unique)
{
	const struct mount_request *r;

	TAILQ_FOREACH(r, &mt->requests, link) {
		if (!r->fiber || head_of(r)->unique != unique || head_of(r)->nodeid < NODE_PRIVATE)
			continue;
		if (head_of(r)->nodeid == NODE_CHANNEL)
			fiber_interrupt(r->fiber);
		else
			mount__interrupted(mt, r->fiber);
		return true;
	}
	return false;
}

/* The kernel never again sends an operation that got ENOSYS, for any file of the mount. So none gets
 * it here. */
static int errno_of(uint32_t opcode)
{
	switch (opcode) {
	case FUSE_FSYNC:
	case FUSE_FSYNCDIR:
	case FUSE_RELEASEDIR:
		return 0;
	case FUSE_LISTXATTR: return EOPNOTSUPP;
	case FUSE_COPY_FILE_RANGE: return EXDEV;
	default: return EPERM;
	}
}

/* A channel does not outlive a crash. */
static bool uses_lost_channel(const struct mount_request *r)
{
	const struct fuse_read_in *in = body_of(r); /* the others begin alike */
	uint32_t opcode = head_of(r)->opcode;

	return (opcode == FUSE_READ || opcode == FUSE_WRITE || opcode == FUSE_IOCTL) &&
	       !channel_of(r, in->fh);
}

void mount__control_serve(struct mount_request *r)
{
	const struct fuse_open_out no_handle = {0};

	if (uses_lost_channel(r)) {
		mount__reply_errno(r, ESTALE);
		return;
	}
	switch (head_of(r)->opcode) {
	case FUSE_INTERRUPT: break; /* has no answer */
	case FUSE_LOOKUP: lookup(r); break;
	case FUSE_GETATTR: getattr(r); break;
	case FUSE_GETXATTR:
		getxattr(r);
		break;
	case FUSE_READLINK: read_link(r); break;
	case FUSE_OPENDIR: (void)send_reply(r, 0, &no_handle, sizeof(no_handle)); break;
	case FUSE_READDIR: list(r); break;
	case FUSE_OPEN: open_channel(r); break;
	case FUSE_READ: read_channel(r); break;
	case FUSE_WRITE: write_channel(r); break;
	case FUSE_IOCTL: ioctl_channel(r); break;
	case FUSE_FLUSH: flush_channel(r); break;
	case FUSE_RELEASE:
		close_channel(r, ((const struct fuse_release_in *)body_of(r))->fh);
		mount__reply_errno(r, 0);
		break;
	default: mount__reply_errno(r, errno_of(head_of(r)->opcode)); break;
	}
}
