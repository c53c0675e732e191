/* Who calls, which signals it has, and what its writes do to set-id bits.
 *
 * For buffered writes the kernel takes the bits off by itself, by the mode that it last saw, and
 * never set-group-id without group execution; for direct ones and for O_TRUNC it leaves it to us.
 * So every write of somebody who may not keep them asks for it, and the transaction looks at the
 * true mode.
 */
#include <fcntl.h>
#include <linux/capability.h>
#include <linux/fuse.h>
#include <signal.h>

#include "base/proc.h"
#include "mount/cache/mount_pages.h"
#include "mount/mount_ids.h"
#include "mount/mount_rights.h"

/* Requests count threads as the mount's pid namespace does, and have 0 for those outside. */
pid_t mount__caller_thread(const struct mount_request *r)
{
	return r->mount->own_proc ? (pid_t)((const struct fuse_in_header *)r->buf.mem)->pid : 0;
}

/* Direct writes say so, by the capabilities of the caller. libfuse does not hand that on: it is in the
 * request as it came. */
static bool asked_to_kill(const struct mount_request *r)
{
	const struct fuse_in_header *h = r->buf.mem;
	const struct fuse_write_in *w = (const void *)(h + 1);

	return r->buf.size >= sizeof(*h) + sizeof(*w) && h->opcode == FUSE_WRITE &&
	       w->write_flags & FUSE_WRITE_KILL_SUIDGID;
}

/* Before a buffered write, fallocate or copy, the kernel checks the caller's groups. For an
 * outsider it sends a SETATTR, though one that leaves set-group-id on. It holds the inode's lock
 * for both. */
void mount__caller_sets(fuse_req_t req, fs_ino ino, unsigned set)
{
	struct mount_pages *p = mount__pages_here(ino);

	if (p && (set & ~(unsigned)FS_SET_MODE) == 0)
		p->outsider = fuse_req_ctx(req)->uid;
}

static bool kernel_found_member(uint32_t gid)
{
	const struct fuse_in_header *h = mount__request()->buf.mem;
	const struct fuse_write_in *write = (const void *)(h + 1);
	const struct fuse_copy_file_range_in *copy = (const void *)(h + 1);
	const struct mount_pages *p = NULL;

	if (h->opcode == FUSE_COPY_FILE_RANGE)
		p = mount__pages_here(copy->nodeid_out);
	else if (h->opcode == FUSE_FALLOCATE ||
		 (h->opcode == FUSE_WRITE && !(write->write_flags & FUSE_WRITE_LOCKOWNER)))
		p = mount__pages_here(h->nodeid);
	return p && p->inode->mode & S_ISGID && p->inode->gid == gid && p->outsider != h->uid;
}

/* ---- the caller's status in /proc ---- */

static bool read_status(const struct mount_request *r, struct proc_status *s, struct buf *groups)
{
	return proc_status(mount__caller_thread(r), s, groups) == PROC_SEEN;
}

/* overlayfs and nfsd act with credentials that /proc does not show. Their ids differ from those of
 * the thread, or they are root's. With -o idmap, most requests have no ids. */
enum mount_powers mount__caller_powers(uint64_t *capabilities, struct buf *groups)
{
	const struct mount_request *r = mount__request();
	const struct fuse_in_header *h = r->buf.mem;
	struct proc_status s;
	bool shown = read_status(r, &s, groups) &&
		     (h->uid == FS_NO_ID || (s.uid == h->uid && s.gid == h->gid));

	*capabilities = 0;
	if (groups && !shown)
		buf_reset(groups);
	if (groups)
		buf_must(groups);
	if (!shown)
		return POWERS_HIDDEN;
	if (!mount__ids_are_ours((pid_t)h->pid))
		return POWERS_ELSEWHERE;
	*capabilities = s.capabilities;
	return POWERS_KNOWN;
}

static bool lists(const struct buf *groups, uint32_t gid)
{
	for (size_t at = 0; at < groups->len; at += sizeof(gid))
		if (memcmp(groups->data + at, &gid, sizeof(gid)) == 0)
			return true;
	return false;
}

/* ---- writes and set-id bits ---- */

static bool in_group(void *ctx, uint32_t gid)
{
	struct mount_caller *c = ctx;
	struct buf groups = BUF_INIT;
	struct proc_status s;
	bool found;

	if (fuse_req_ctx(c->req)->gid == gid)
		return true;
	if (c->writer.groups_unknown)
		return kernel_found_member(gid);
	found = read_status(mount__request(), &s, &groups) && lists(&groups, gid);
	buf_release(&groups);
	return found;
}

/* Saves a look into /proc. A wrong "no" only makes root's change remove the bits. */
static bool may_meet_setid(const struct fuse_in_header *h)
{
	const struct fuse_open_in *in = (const void *)(h + 1);
	const struct fuse_setattr_in *set = (const void *)(h + 1);
	const struct mount_pages *p;

	switch (h->opcode) {
	case FUSE_WRITE:
		p = mount__pages_here(h->nodeid);
		return !p || p->inode->mode == 0 || p->inode->mode & (S_ISUID | S_ISGID);
	case FUSE_OPEN: return in->flags & O_TRUNC;
	case FUSE_SETATTR: return set->valid & FATTR_SIZE;
	default: return h->opcode == FUSE_FALLOCATE || h->opcode == FUSE_COPY_FILE_RANGE;
	}
}

/* With -o idmap, uid 0 in a request may be a container's root. */
static bool writes_as_root(const struct mount *mt)
{
	const struct fuse_in_header *h = mt->current->buf.mem;
	const struct fuse_write_in *in = (const void *)(h + 1);

	if (asked_to_kill(mt->current))
		return false;
	if (!mt->cfg->options->idmap)
		return h->uid == 0;
	if (h->opcode == FUSE_WRITE && in->write_flags & FUSE_WRITE_LOCKOWNER)
		return true; /* a direct write: the kernel has found CAP_FSETID */
	return may_meet_setid(h) && mount__ids_of(mt, h).uid == 0;
}

const struct fs_writer *mount__writer(struct mount_caller *c, fuse_req_t req,
				      const struct fuse_file_info *fi)
{
	const struct mount *mt = fuse_req_userdata(req);
	const struct fuse_ctx *who = fuse_req_ctx(req);

	if (fi && fi->writepage)
		return NULL; /* nobody's: what is mapped was let through when it was opened */
	if (writes_as_root(mt))
		return NULL;
	c->req = req;
	c->writer = (struct fs_writer){.in_group = in_group, .ctx = c, .uid = who->uid, .gid = who->gid};
	c->writer.groups_unknown = mount__caller_pid() == 0 || mt->cfg->options->idmap;
	mount__rights_of_owner(&c->writer);
	return &c->writer;
}

/* Without its capabilities, root is taken to have all. */
static bool has_capability(enum mount_powers powers, uint64_t capabilities, unsigned cap)
{
	const struct fuse_in_header *h = mount__request()->buf.mem;

	return powers == POWERS_HIDDEN ? h->uid == 0 : capabilities >> cap & 1;
}

/* May the caller keep set-group-id of that group? The kernel's judgement comes second, because it
 * goes by the group that the kernel saw last. */
bool mount__caller_keeps_setgid(void *ctx, uint32_t gid)
{
	const struct fuse_ctx *who = fuse_req_ctx(ctx);
	struct buf groups = BUF_INIT;
	uint64_t capabilities;
	enum mount_powers powers = mount__caller_powers(&capabilities, &groups);
	bool keeps = who->gid == gid || lists(&groups, gid) ||
		     has_capability(powers, capabilities, CAP_FSETID);

	if (mount__request()->mount->features.setxattr_ext &&
	    (powers == POWERS_HIDDEN || who->uid == FS_NO_ID || (!keeps && powers == POWERS_ELSEWHERE)))
		keeps = !mount__request()->kills_setgid;
	buf_release(&groups);
	return keeps;
}

bool mount__caller_is_admin(void)
{
	uint64_t capabilities;
	enum mount_powers powers = mount__caller_powers(&capabilities, NULL);

	return has_capability(powers, capabilities, CAP_SYS_ADMIN);
}

/* ---- signals, which are read afresh each time ---- */

/* The kernel turns a fatal signal into SIGKILL for each thread. A thread that has taken it
 * closes its files after it has given up its memory. */
static bool survives(const struct proc_status *s)
{
	return s->has_memory && !(s->pending >> (SIGKILL - 1) & 1);
}

bool mount__caller_survives(const struct mount_request *r)
{
	struct proc_status s;

	return read_status(r, &s, NULL) && survives(&s);
}

bool mount__caller_is_killed(const struct mount_request *r)
{
	struct proc_status s;

	return read_status(r, &s, NULL) && !survives(&s);
}

bool mount__caller_goes_on(const struct mount_request *r)
{
	static const int enders[] = {SIGHUP, SIGINT, SIGQUIT, SIGABRT, SIGTERM, SIGTSTP};
	struct proc_status s;
	bool goes_on = read_status(r, &s, NULL) && survives(&s);

	for (size_t i = 0; i < sizeof(enders) / sizeof(enders[0]); i++)
		if ((s.pending | s.shared_pending) >> (enders[i] - 1) & 1)
			goes_on = false;
	return goes_on;
}

bool mount__caller_name(const struct mount_request *r, char name[PROC_NAME_SIZE])
{
	struct proc_status s;
	bool found = read_status(r, &s, NULL);

	memcpy(name, s.name, PROC_NAME_SIZE);
	return found;
}
