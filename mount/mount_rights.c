#include "mount/mount_rights.h"

#include <linux/capability.h>
#include <stdio.h>
#include <string.h>

#include "base/err.h"
#include "mount/cache/mount_pages.h"
#include "mount/mount_calls.h"
#include "mount/mount_ids.h"

static uint8_t protected_regular(void)
{
	FILE *f = fopen("/proc/sys/fs/protected_regular", "re");
	int digit = f ? fgetc(f) : EOF;

	if (f)
		(void)fclose(f);
	return digit == EOF ? 1 : (uint8_t)(digit - '0');
}

static void take_powers(struct mount_rights *r)
{
	uint64_t capabilities;
	enum mount_powers powers = mount__caller_powers(&capabilities, &r->groups);

	r->powers.groups = (const void *)r->groups.data;
	r->powers.group_count = (uint32_t)(r->groups.len / sizeof(uint32_t));
	r->powers.knows_groups = powers != POWERS_HIDDEN;
	r->powers.overrides_modes = capabilities >> CAP_DAC_OVERRIDE & 1;
	r->powers.owns_all = capabilities >> CAP_FOWNER & 1;
	r->powers.unprivileged = powers == POWERS_KNOWN && capabilities == 0 && r->caller.uid != 0;
}

static const struct fs_powers *powers_of(struct fs_caller *c)
{
	struct mount_rights *r = container_of(c, struct mount_rights, caller);

	if (r->has_powers)
		return &r->powers;
	if (!mount__request()->mount->cfg->options->idmap) /* /proc has unmapped groups */
		take_powers(r);
	r->powers.protected_regular = protected_regular();
	r->has_powers = true;
	return &r->powers;
}

/* ---- chmod, chown and utimes: the kernel has judged them by the owner that it saw last ---- */

void mount__rights_tell_owner(const struct fs_attr *a)
{
	struct mount *mt = mount__request()->mount;
	struct mount_inode *e;

	if (mount__view())
		return;
	if (a->ino == mt->top) {
		mt->root_uid = a->uid;
		return;
	}
	e = mount__inode_find(mt->inodes, a->ino);
	if (e && e->uid != a->uid) {
		e->uid = a->uid;
		e->mode = 0; /* the kernel may ignore this answer */
	}
}

static bool kernel_knows_owner(const struct mount_request *r, uint32_t owner)
{
	const struct fuse_in_header *h = r->buf.mem;
	const struct mount_inode *e = mount__inode_find(r->mount->inodes, h->nodeid);

	return h->nodeid == r->mount->top ? r->mount->root_uid == owner : e && e->uid == owner;
}

/* Where /proc cannot decide, the kernel's verdict stands if it was about the right owner. Below
 * another user namespace, overlayfs may have capabilities that the thread lacks. */
static bool acts_as_owner(void *ctx, uint32_t owner)
{
	struct mount_request *r = mount__request();
	const struct fuse_in_header *h = r->buf.mem;
	uint64_t capabilities;
	enum mount_powers powers = mount__caller_powers(&capabilities, NULL);
	bool has_id = h->uid != FS_NO_ID;

	(void)ctx;
	r->owner_is_old = false;
	if (capabilities & (1u << CAP_FOWNER | 1u << CAP_CHOWN))
		return true;
	if (has_id && powers == POWERS_KNOWN)
		return false;
	if (has_id && powers == POWERS_ELSEWHERE &&
	    mount__id_inside((pid_t)h->pid, "uid_map", owner) == FS_NO_ID)
		return false;
	r->owner_is_old = !kernel_knows_owner(r, owner);
	return !r->owner_is_old;
}

void mount__rights_of_owner(struct fs_writer *w)
{
	if (w->uid != 0 && !mount__view())
		w->acts_as_owner = acts_as_owner;
}

/* After ESTALE, the kernel looks a path up and judges the call again. */
int mount__rights_refusal(fs_ino ino, int err)
{
	const struct mount_request *r = mount__request();

	if (err != ERR_PERM || !r->owner_is_old)
		return err;
	(void)mount__pages_refresh(r->mount, ino);
	return ERR_CONFLICT;
}

/* No name is empty. */
static uint64_t key_of_shown(const struct mount_checked *table, const struct fuse_in_header *h)
{
	return mount__checked_key(table, h->nodeid, "") ^ h->pid;
}

void mount__rights_show(const struct fs_attr *a)
{
	const struct fuse_in_header *h = mount__request()->buf.mem;
	struct mount_checked *table = &mount__request()->mount->calls->checked;

	if (S_ISREG(a->mode) && a->mode & (S_ISUID | S_ISGID))
		mount__checked_note(table, key_of_shown(table, h), h->pid, a->uid != h->uid);
}

/* fuse_setattr sends a GETATTR first. After that answer, the kernel refuses a stranger's chmod. */
bool mount__rights_kernel_drops_setid(uint32_t mode)
{
	const struct fuse_in_header *h = mount__request()->buf.mem;
	struct mount_checked *table = &mount__request()->mount->calls->checked;

	return mount__checked_take(table, key_of_shown(table, h), h->pid) && !(mode & S_ISUID);
}

static void take_checked(struct fs_caller *c, unsigned index, fs_ino dir, const char *name)
{
	const struct mount_request *r = mount__request();
	const struct fuse_in_header *h = r->buf.mem;
	struct mount_checked *table = &r->mount->calls->checked;

	c->checked[index].dir = dir;
	c->checked[index].tag = mount__checked_take(table, mount__checked_key(table, dir, name), h->pid);
}

static void take_names(struct fs_caller *c)
{
	const struct fuse_in_header *h = mount__request()->buf.mem;
	const struct fuse_rename_in *rename = (const void *)(h + 1);
	bool renames = h->opcode == FUSE_RENAME || h->opcode == FUSE_RENAME2;
	const char *name = mount__call_name();

	if (renames || h->opcode == FUSE_UNLINK || h->opcode == FUSE_RMDIR)
		take_checked(c, 0, h->nodeid, name);
	if (renames)
		take_checked(c, 1, rename->newdir, name + strlen(name) + 1);
}

struct fs_caller *mount__rights_init(struct mount_rights *r, fuse_req_t req)
{
	const struct mount *mt = fuse_req_userdata(req);
	const struct fuse_ctx *who = fuse_req_ctx(req);

	*r = (struct mount_rights){0};
	r->caller = (struct fs_caller){.uid = who->uid,
				       .gid = who->gid,
				       .writer = mount__writer(&r->writer, req, NULL),
				       .powers = powers_of};
	/* Every change of a view passes through this kernel. */
	if (!mt->cfg->options->default_permissions || mount__view())
		return NULL;
	take_names(&r->caller);
	return &r->caller;
}

void mount__rights_release(struct mount_rights *r)
{
	buf_release(&r->groups);
}
