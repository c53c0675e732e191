#include "mount/mount_rights.h"

#include <linux/capability.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "mount/mount_status.h"

#define PATH_SIZE 64u
#define ID_COUNT  4u /* real, effective, saved, and that for file systems */

static bool has_fs_id(const char *status, const char *field, uint32_t wanted)
{
	const char *at = strstr(status, field);
	unsigned long id = 0;
	char *end;

	if (!at)
		return false;
	at += strlen(field);
	for (unsigned i = 0; i < ID_COUNT; i++) {
		id = strtoul(at, &end, 10);
		at = end;
	}
	return id == wanted;
}

/* In another user namespace, capabilities count only for some inodes. */
static bool shares_user_namespace(pid_t thread)
{
	char path[PATH_SIZE];
	struct stat ours, theirs;

	snprintf(path, sizeof(path), "/proc/%d/ns/user", thread);
	return stat("/proc/self/ns/user", &ours) == 0 && stat(path, &theirs) == 0 &&
	       ours.st_ino == theirs.st_ino;
}

static uint8_t protected_regular(void)
{
	FILE *f = fopen("/proc/sys/fs/protected_regular", "re");
	int digit = f ? fgetc(f) : EOF;

	if (f)
		(void)fclose(f);
	return digit == EOF ? 1 : (uint8_t)(digit - '0');
}

/* overlayfs and nfsd act with credentials that /proc does not show. Their ids differ from those of
 * the thread, or they are root's. */
static void take_status(struct mount_rights *r, const char *status)
{
	const char *line = strstr(status, "\nCapEff:");
	uint64_t capabilities;

	if (!line || !has_fs_id(status, "\nUid:", r->caller.uid) ||
	    !has_fs_id(status, "\nGid:", r->caller.gid))
		return;
	mount__status_groups(status, &r->groups);
	r->powers.groups = (const void *)r->groups.data;
	r->powers.group_count = (uint32_t)(r->groups.len / sizeof(uint32_t));
	r->powers.knows_groups = true;
	if (!shares_user_namespace(mount__caller_pid(r->req)))
		return;
	capabilities = strtoull(line + strlen("\nCapEff:"), NULL, 16);
	r->powers.overrides_modes = capabilities >> CAP_DAC_OVERRIDE & 1;
	r->powers.owns_all = capabilities >> CAP_FOWNER & 1;
	r->powers.unprivileged = capabilities == 0 && r->caller.uid != 0;
}

static const struct fs_powers *powers_of(struct fs_caller *c)
{
	struct mount_rights *r = container_of(c, struct mount_rights, caller);
	struct buf text = BUF_INIT;

	if (r->has_powers)
		return &r->powers;
	take_status(r, mount__status_read(mount__caller_pid(r->req), &text));
	buf_release(&text);
	r->powers.protected_regular = protected_regular();
	r->has_powers = true;
	return &r->powers;
}

static bool kernel_knows(struct fs_caller *c, fs_ino ino)
{
	const struct mount *mt = fuse_req_userdata(container_of(c, struct mount_rights, caller)->req);
	const struct mount_inode *e = mount__inode_find(mt->inodes, ino);

	return e && e->lookups > 0;
}

struct fs_caller *mount__rights_init(struct mount_rights *r, fuse_req_t req)
{
	const struct mount *mt = fuse_req_userdata(req);
	const struct fuse_ctx *who = fuse_req_ctx(req);

	*r = (struct mount_rights){.req = req};
	r->caller = (struct fs_caller){.uid = who->uid,
				       .gid = who->gid,
				       .writer = mount__writer(&r->writer, req, NULL),
				       .powers = powers_of,
				       .kernel_knows = kernel_knows};
	/* Every change of a view passes through this kernel. */
	return mt->cfg->options->default_permissions && !mount__view() ? &r->caller : NULL;
}

void mount__rights_release(struct mount_rights *r)
{
	buf_release(&r->groups);
}
