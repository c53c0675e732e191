/* See remount.h. */
#include <errno.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/xattr.h>
#undef BLOCK_SIZE /* of <linux/fs.h> */

#include "base/err.h"
#include "base/mem.h"
#include "mount/control_protocol.h"
#include "mount/mount_remount.h"
#include "mount/mount_row.h"
#include "mount/mount_type.h"
#include "tools/cli/cli.h"
#include "tools/commands/mounts/mount_upgrade.h"
#include "tools/commands/mounts/persist.h"
#include "tools/commands/mounts/remount.h"

/* The last one is on top. Only the mount of a subdirectory, which may be confined, gets `flags`.
 * A bind mount of a part has no `root`. */
static struct mount_row row_at(const char *path)
{
	struct mount_row top = {.place = path};

	for (struct mount_scan s = {0}; mount_scan_next(&s);) {
		if (strcmp(s.row.place, path) != 0)
			continue;
		top.paxfs = s.row.paxfs;
		top.device = s.row.device;
		top.owner = s.row.owner;
		top.root = strcmp(s.row.root, "/") == 0 ? "/" : NULL;
		top.flags = strstr(s.row.type, MOUNT_TYPE_SUBDIR) ? s.row.flags : 0;
	}
	return top;
}

/* The kernel would clear MS_SYNCHRONOUS. Option notify needs a writable superblock. */
static unsigned long running_flags(const char *list)
{
	struct mount_options o = {0};
	unsigned long flags;

	(void)mount_options_parse(&o, list, &(struct msg){""});
	flags = (o.sync ? MS_SYNCHRONOUS : 0) | (o.notify_count ? MS_BIND : 0);
	mount_options_release(&o);
	return flags;
}

static void warn_of_options(const struct mount_row *row, const char *running, const char *rest)
{
	struct msg step;

	persist_advise_option(row->place, &step);
	for (char *item; (item = mount_options_next(&rest)) != NULL; mem_free(item))
		if (mount_remount_leaves(running, row->owner == 0, item, rest))
			cli_error(0, "warning: a remount does not apply %s: %s", item, step.text);
}

/* Without a flag for access times, the kernel keeps the one that it has. */
static unsigned long flags_of(const struct mount_options *o)
{
	unsigned long f = MS_REMOUNT;

	f |= o->read_only ? MS_RDONLY : 0;
	f |= o->suid ? 0 : MS_NOSUID;
	f |= o->dev ? 0 : MS_NODEV;
	f |= o->exec ? 0 : MS_NOEXEC;
	return f;
}

/* Only the root can tell. Mounts of 0.7.0 answer EOPNOTSUPP. */
static bool may_be_confined(const struct mount_row *row)
{
	return !row->root || lgetxattr(row->place, CONFINED_XATTR, NULL, 0) >= 0 ||
	       (errno != ENODATA && errno != EOPNOTSUPP);
}

/* The mount of a confined writer has nosuid and nodev without those options. Only the opposite ones
 * lift them, and mount(8) never passes those on. */
static unsigned long implied_flags(const struct mount_row *row, const struct mount_options *o)
{
	unsigned long flags =
		row->flags & ((o->has_suid ? 0ul : MS_NOSUID) | (o->has_dev ? 0ul : MS_NODEV));

	return flags && may_be_confined(row) ? flags : 0;
}

static int change(const char *path, unsigned long flags, struct msg *m)
{
	if (mount("paxfs", path, "fuse.paxfs", flags, NULL) == 0)
		return 0;
	if (errno == EBUSY)
		return msg_set(m, ERR_BUSY,
			       "cannot remount %s read-only: files are open for writing", path);
	return msg_set(m, err_from_errno(errno), "cannot remount %s: %s", path, strerror(errno));
}

static int apply(const char *path, unsigned long flags, struct msg *m)
{
	int err = change(path, flags, m);

	if (err || flags & MS_RDONLY)
		return err;
	/* a change of nothing: is it the process behind the mount that refuses it? */
	if (lremovexattr(path, "user.paxfs.none") != 0 && errno == EROFS) {
		(void)change(path, flags | MS_RDONLY, m);
		return msg_set(m, ERR_READ_ONLY,
			       "%s was mounted read-only: unmount it and mount it again", path);
	}
	return 0;
}

int remount(const char *path, const struct mount_options *o, const char *typed, struct msg *m)
{
	struct mount_row row = row_at(path);
	unsigned long flags;
	char *running;
	int err;

	if (!row.paxfs)
		return msg_set(m, ERR_NOT_FOUND, "%s is not a mount of paxfs", path);
	running = mount_upgrade_options(&row);
	flags = flags_of(o) | implied_flags(&row, o) | running_flags(running ? running : typed);
	err = apply(path, flags, m);
	if (!err && flags & MS_BIND && flags & MS_RDONLY)
		cli_error(0, "warning: with option notify, only %s is read-only now. To protect its "
			     "bind mounts and containers too, unmount it and mount it with ro",
			  path);
	if (!err)
		warn_of_options(&row, running, typed);
	mem_free(running);
	return err;
}
