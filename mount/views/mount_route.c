/* Decides for each request whether it is for the live tree, a view or the control directory. A view's
 * node ids are replaced by inode numbers before libfuse reads the request, so the operations serve
 * all trees alike. */
#include <errno.h>
#include <signal.h>
#include <unistd.h>

#include "mount/handover/mount_takeover.h"
#include "mount/mount_calls.h"
#include "mount/mount_pins.h"
#include "mount/views/mount_views.h"

struct parts { /* of a request; what it lacks is NULL */
	struct fuse_in_header *head;
	const char *name; /* in the header's node */
	uint64_t *other;  /* a second node id */
	const char *other_name;
	bool unknown; /* it may have node ids that this file cannot find */
};

bool mount__route_lacks(uint32_t opcode)
{
	switch (opcode) {
	case FUSE_RENAME2:
	case FUSE_FSYNCDIR:
	case MOUNT_TMPFILE:
	case FUSE_INIT:
	case FUSE_DESTROY:
	case FUSE_INTERRUPT:
	case FUSE_BATCH_FORGET: return false;
	default: return opcode >= MOUNT_KINDS || !mount__kind_name(opcode);
	}
}

static struct parts parts_of(struct mount_request *r)
{
	struct parts p = {.head = r->buf.mem};
	void *body = p.head + 1;

	if (p.head->opcode == MOUNT_TMPFILE)
		p.head->opcode = FUSE_CREATE;
	switch (p.head->opcode) {
	case FUSE_LOOKUP:
	case FUSE_SYMLINK:
	case FUSE_UNLINK:
	case FUSE_RMDIR: p.name = body; break;
	case FUSE_MKNOD: p.name = (char *)body + sizeof(struct fuse_mknod_in); break;
	case FUSE_MKDIR: p.name = (char *)body + sizeof(struct fuse_mkdir_in); break;
	case FUSE_CREATE: p.name = (char *)body + sizeof(struct fuse_create_in); break;
	case FUSE_LINK:
		p.name = (char *)body + sizeof(struct fuse_link_in);
		p.other = &((struct fuse_link_in *)body)->oldnodeid;
		break;
	case FUSE_RENAME:
	case FUSE_RENAME2:
		p.name = (char *)body + (p.head->opcode == FUSE_RENAME
						 ? sizeof(struct fuse_rename_in)
						 : sizeof(struct fuse_rename2_in));
		p.other = &((struct fuse_rename_in *)body)->newdir;
		p.other_name = p.name + strlen(p.name) + 1;
		break;
	case FUSE_COPY_FILE_RANGE:
		p.other = &((struct fuse_copy_file_range_in *)body)->nodeid_out;
		break;
	default: p.unknown = mount__route_lacks(p.head->opcode); break;
	}
	return p;
}

bool mount__hides(const struct mount *mt, fs_ino parent, struct slice name)
{
	return parent == mt->top && slice_eq(name, slice_str(mt->views->name));
}

static bool is_reserved(const struct mount *mt, fs_ino parent, const char *name)
{
	return name && parent == mt->top && mount__hides(mt, parent, slice_str(name));
}

/* Turns *@id into an inode number of *@view, which is NULL for the live tree. Returns an errno. */
static int translate(struct mount *mt, uint64_t *id, struct mount_view **view)
{
	const struct mount_node *n;

	*view = NULL;
	if (*id == FUSE_ROOT_ID && mt->cfg->options->snapshot) {
		if (!mt->views->snapshots.mounted)
			return ESTALE;
		*view = &mt->views->snapshots.mounted->view;
	}
	if (*id == FUSE_ROOT_ID)
		*id = mt->top;
	if (*id < NODE_PRIVATE)
		return 0;
	if (*id >= NODE_CONTROL)
		return EXDEV;
	n = mount__node_find(mt, *id);
	if (!n || n->view->state == VIEW_ENDED)
		return ESTALE;
	*view = n->view;
	*id = n->ino;
	return 0;
}

const char *mount__tree_of(struct mount *mt, uint64_t node)
{
	struct mount_view *view;
	int errnum;

	if (mt->cfg->options->snapshot || mt->views->snapshots.treeless ||
	    (node >= NODE_PRIVATE && node < NODE_OF_SLOT(SNAPSHOT_SLOTS)))
		return TREE_OTHER;
	errnum = translate(mt, &node, &view);
	if (errnum == EXDEV || (view && view->snapshot))
		return TREE_OTHER;
	return errnum || view ? TREE_TXN : TREE_LIVE;
}

static bool asks_for_tree(const struct fuse_in_header *h)
{
	return h->opcode == FUSE_GETXATTR &&
	       strcmp((const char *)(h + 1) + sizeof(struct fuse_getxattr_in), TREE_XATTR) == 0;
}

static bool closes(uint32_t opcode)
{
	return opcode == FUSE_FLUSH || opcode == FUSE_RELEASE || opcode == FUSE_RELEASEDIR;
}

/* The view has closed its files itself. */
static int answer_for_ended(struct mount *mt, const struct fuse_in_header *h)
{
	const struct fuse_release_in *in = (const void *)(h + 1);

	if (h->opcode == FUSE_RELEASEDIR)
		mount__dir_abandon(mt, in->fh);
	if (h->opcode == FUSE_RELEASE)
		mount__handle_free(mt, in->fh);
	return closes(h->opcode) ? 0 : ESTALE;
}

static void note_unnamed(struct mount_view *v, fs_ino parent, const char *name)
{
	buf_add(&v->unnamed, &parent, sizeof(parent));
	buf_add(&v->unnamed, name, strlen(name) + 1);
	buf_must(&v->unnamed);
}

static void note_names(struct mount_view *v, const struct parts *p)
{
	if (p->head->opcode == FUSE_UNLINK || p->head->opcode == FUSE_RMDIR || p->other_name)
		note_unnamed(v, p->head->nodeid, p->name);
	if (p->other_name)
		note_unnamed(v, *p->other, p->other_name);
}

static bool looks_up(const struct parts *p, const char *name)
{
	return p->head->opcode == FUSE_LOOKUP && strcmp(p->name, name) == 0;
}

/* The root and the live tree have no other node ids than those that this mount gives them. */
static bool shows(const struct mount *mt, const struct mount_view *view, fs_ino ino)
{
	if (!mt->cfg->options->snapshot)
		return view || (mt->views->snapshots.treeless ? ino >= NODE_LATEST : ino != mt->top);
	return view && view->snapshot == mt->views->snapshots.mounted &&
	       ino != volume_strip(mt->top);
}

/* A LOOKUP of "." opens a file handle, so its node id may be any. Returns an errno. The mount's own
 * threads want only inodes that the kernel has, and the answer might wait for them. */
static int recall(struct mount_request *r, struct fuse_in_header *h)
{
	struct mount *mt = r->mount;
	struct mount_view *view = NULL;
	uint64_t id = h->nodeid;
	int err = 0;

	if (tgkill(getpid(), (pid_t)h->pid, 0) == 0)
		return ESTALE;
	if (id >= NODE_PRIVATE && id < NODE_OF_SLOT(SNAPSHOT_SLOTS))
		err = mount__snapshots_refresh(mt);
	if (err)
		return mount__errno(err);
	if (id >= NODE_PRIVATE && id < NODE_CONTROL && !(view = mount__node_recall(mt, id, &id)))
		return ESTALE;
	if (!shows(mt, view, id))
		return ESTALE;
	if (view && view->snapshot && !mount__snapshot_admits(view->snapshot, h))
		return EACCES;
	r->view = view;
	h->nodeid = id;
	return 0;
}

static int refresh_snapshots(struct mount *mt, const char *name)
{
	int err = mount__snapshots_refresh(mt);

	return mount__errno(err ? err : mount__snapshots_probe(mt, name));
}

/* Names and listings are as new as the catalog. */
static enum mount_route route_snapshots(struct mount_request *r, const struct parts *p, int *errnum)
{
	struct fuse_in_header *h = p->head;
	const struct fuse_read_in *in = (const void *)(h + 1);

	if (h->opcode == FUSE_LOOKUP || (h->opcode == FUSE_READDIR && in->offset <= LATEST_POSITION))
		*errnum = refresh_snapshots(r->mount, p->name);
	else if (h->opcode == FUSE_READDIR && in->offset < mount__snapshots_first_position(r->mount))
		*errnum = EIO;
	else
		*errnum = p->name ? EROFS : 0;
	if (*errnum)
		return ROUTE_REFUSED;
	r->view = p->name ? mount__snapshot_named(r->mount, p->name) : NULL;
	if (!r->view)
		return ROUTE_CONTROL;
	h->nodeid = NODE_ABOVE_ROOT;
	return ROUTE_OPS;
}

static enum mount_route route_control(struct mount_request *r, const struct parts *p)
{
	if (p->head->nodeid == NODE_CONTROL && looks_up(p, "..")) {
		p->head->nodeid = NODE_ABOVE_ROOT;
		return ROUTE_OPS;
	}
	if (!looks_up(p, CONTROL_VIEW_ROOT))
		return ROUTE_CONTROL;
	r->view = mount__view_find(r->mount, p->head->nodeid - NODE_CONTROL);
	if (!r->view)
		return ROUTE_CONTROL;
	p->head->nodeid = NODE_ABOVE_ROOT;
	return ROUTE_OPS;
}

/* A directory has one parent, so in a transaction a stub stands for the control directory. */
static bool leads_to_control(const struct mount *mt, const struct parts *p,
			     const struct mount_view *view)
{
	if (p->head->nodeid != mt->top || mt->cfg->options->snapshot)
		return false;
	if (view && looks_up(p, ".."))
		return true;
	return !(view && view->snapshot) && looks_up(p, mt->views->name);
}

/* An errno if the request must not reach @view. */
static int check(struct mount *mt, const struct parts *p, struct mount_view *view)
{
	struct mount_view *other = view;
	int errnum = p->other ? translate(mt, p->other, &other) : 0;

	if (errnum || other != view)
		return errnum ? errnum : EXDEV;
	if (view && view->snapshot)
		return mount__snapshot_admits(view->snapshot, p->head) ? 0 : EACCES;
	if (is_reserved(mt, p->head->nodeid, p->name))
		return p->head->opcode == FUSE_LOOKUP ? ENOENT : EPERM;
	if (p->other && is_reserved(mt, *p->other, p->other_name))
		return EPERM;
	return view && view->over_limit && !closes(p->head->opcode) ? EDQUOT : 0;
}

enum mount_route mount__route(struct mount_request *r, int *errnum)
{
	struct parts p = parts_of(r);
	struct fuse_in_header *h = p.head;
	struct mount *mt = r->mount;
	struct mount_view *view;

	if (h->opcode == FUSE_SYNCFS) { /* libfuse 3.14 does not know it */
		*errnum = mount__queue_syncfs(r);
		return ROUTE_REFUSED;
	}
	if (h->opcode == FUSE_IOCTL && h->nodeid == NODE_CHANNEL)
		return ROUTE_CONTROL;
	if (p.unknown) { /* a newer libfuse would serve it; the kernel falls back on an older request */
		*errnum = ENOSYS;
		return ROUTE_REFUSED;
	}
	if (h->opcode == FUSE_STATFS && translate(mt, &h->nodeid, &view) != 0)
		h->nodeid = mt->top; /* the number only names a volume */
	if (h->opcode == FUSE_FORGET || h->opcode == FUSE_BATCH_FORGET || h->opcode == FUSE_STATFS)
		return ROUTE_OPS;
	if (h->opcode == FUSE_INTERRUPT &&
	    mount__control_interrupt(mt, ((const struct fuse_interrupt_in *)(h + 1))->unique))
		return ROUTE_CONTROL;
	if (asks_for_tree(h))
		return ROUTE_CONTROL;
	if (looks_up(&p, ".")) {
		*errnum = recall(r, h);
		return *errnum			   ? ROUTE_REFUSED
		       : h->nodeid >= NODE_CONTROL ? ROUTE_CONTROL
						   : ROUTE_OPS;
	}
	if (h->nodeid == mount__snapshots_node(mt))
		h->nodeid = NODE_SNAPSHOTS;
	if (h->nodeid == NODE_SNAPSHOTS)
		return route_snapshots(r, &p, errnum);
	if (h->nodeid >= NODE_CONTROL)
		return route_control(r, &p);
	if (translate(mt, &h->nodeid, &view) != 0) {
		*errnum = answer_for_ended(mt, h);
		return ROUTE_REFUSED;
	}
	if (leads_to_control(mt, &p, view)) {
		r->view = view;
		return ROUTE_CONTROL;
	}
	*errnum = mount__guard_error(view, h->opcode, check(mt, &p, view));
	if (*errnum)
		return ROUTE_REFUSED;
	r->view = view;
	if (view && !view->snapshot &&
	    (mt->cfg->options->entry_timeout_ns > 0 || mt->cfg->options->cache_close))
		note_names(view, &p);
	return ROUTE_OPS;
}
