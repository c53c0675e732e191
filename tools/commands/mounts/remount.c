/* See remount.h. */
#include <errno.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/xattr.h>
#undef BLOCK_SIZE /* of <linux/fs.h> */

#include "base/err.h"
#include "mount/mount_row.h"
#include "tools/commands/mounts/remount.h"

static bool paxfs_on(const char *path)
{
	bool found = false;

	for (struct mount_scan s = {0}; mount_scan_next(&s);)
		if (strcmp(s.row.place, path) == 0) /* the last one is on top */
			found = s.row.paxfs;
	return found;
}

static unsigned long flags_of(const struct mount_options *o)
{
	unsigned long f = MS_REMOUNT;

	f |= o->read_only ? MS_RDONLY : 0;
	f |= o->suid ? 0 : MS_NOSUID;
	f |= o->dev ? 0 : MS_NODEV;
	f |= o->exec ? 0 : MS_NOEXEC;
	f |= o->noatime ? MS_NOATIME : 0;
	return f;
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

int remount(const char *path, const struct mount_options *o, struct msg *m)
{
	unsigned long flags = flags_of(o);
	int err;

	if (!paxfs_on(path))
		return msg_set(m, ERR_NOT_FOUND, "%s is not a mount of paxfs", path);
	err = change(path, flags, m);
	if (err || o->read_only)
		return err;
	/* a change of nothing: is it the process behind the mount that refuses it? */
	if (lremovexattr(path, "user.paxfs.none") != 0 && errno == EROFS) {
		(void)change(path, flags | MS_RDONLY, m);
		return msg_set(m, ERR_READ_ONLY,
			       "%s was mounted read-only: unmount it and mount it again", path);
	}
	return 0;
}
