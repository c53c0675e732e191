/* Who writes, and what that does to set-id bits.
 *
 * For buffered writes the kernel takes the bits off by itself, by the mode that it last saw, and never
 * set-group-id without group execution; for direct ones and for O_TRUNC it leaves it to us. So every
 * write of somebody who may not keep them asks for it, and the transaction looks at the true mode.
 */
#include <linux/fuse.h>
#include <stdlib.h>
#include <unistd.h>

#include "mount/pages/mount_pages.h"

#define GROUPS_LOOKED_AT 256

bool mount__proc_is_ours(void)
{
	char self[16] = "";

	return readlink("/proc/self", self, sizeof(self) - 1) > 0 && strtol(self, NULL, 10) == getpid();
}

/* Requests count threads as the mount's pid namespace does, and have 0 for those outside. */
pid_t mount__caller_pid(fuse_req_t req)
{
	const struct mount *mt = fuse_req_userdata(req);

	return mt->own_proc ? fuse_req_ctx(req)->pid : 0;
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

static bool in_group(void *ctx, uint32_t gid)
{
	struct mount_caller *c = ctx;
	gid_t list[GROUPS_LOOKED_AT];
	int n;

	if (fuse_req_ctx(c->req)->gid == gid)
		return true;
	if (mount__caller_pid(c->req) == 0)
		return kernel_found_member(gid);
	n = fuse_req_getgroups(c->req, GROUPS_LOOKED_AT, list);
	for (int i = 0; i < n && i < GROUPS_LOOKED_AT; i++)
		if (list[i] == gid)
			return true;
	return false;
}

const struct fs_writer *mount__writer(struct mount_caller *c, fuse_req_t req,
				      const struct fuse_file_info *fi)
{
	const struct mount *mt = fuse_req_userdata(req);
	const struct fuse_ctx *who = fuse_req_ctx(req);

	if (fi && fi->writepage)
		return NULL; /* nobody's: what is mapped was let through when it was opened */
	if (who->uid == 0 && !asked_to_kill(mt->current))
		return NULL;
	c->req = req;
	c->writer = (struct fs_writer){.in_group = in_group, .ctx = c, .uid = who->uid, .gid = who->gid};
	c->writer.groups_unknown = mount__caller_pid(req) == 0;
	return &c->writer;
}
