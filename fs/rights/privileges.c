#include "fs/rights/fs_privileges.h"

#include "fs/fs_internal.h"
#include "fs/volume.h"

static bool is_device(const struct fs_attr *a)
{
	return S_ISCHR(a->mode) || S_ISBLK(a->mode);
}

bool fs_attr_has_privileges(const struct fs_attr *a)
{
	if (is_device(a))
		return a->rdev != 0 || a->mode & ALLPERMS;
	return !S_ISDIR(a->mode) && a->mode & (S_ISUID | S_ISGID);
}

void fs_attr_drop_privileges(struct fs_attr *a)
{
	if (is_device(a)) {
		a->mode &= S_IFMT;
		a->rdev = 0; /* no driver has it */
	} else if (!S_ISDIR(a->mode)) {
		a->mode &= ~(uint32_t)(S_ISUID | S_ISGID);
	}
}

bool fs_xattr_is_privilege(struct slice name)
{
	return slice_eq(name, slice_str(FS_X_CAPABILITY));
}

static bool is_snapshot(const struct fs *fs)
{
	return !fs->live && !fs->b.watch;
}

/* Nodes of 0.7.0 refuse a tenant the record of its volume. */
int fs_is_trusted(struct fs *fs, fs_ino ino, bool *trusted)
{
	struct kv_client *client = (fs->live ? fs->live : fs)->b.client;
	struct kv_volume v;
	int err;

	if (!volume_of(ino) || !client) {
		*trusted = true;
		return 0;
	}
	err = kv_volume_get(client, volume_of(ino), &v);
	if (!err && is_snapshot(fs))
		err = fs_volume_confirm(fs, &v);
	if (err && err != ERR_ACCESS)
		return err;
	*trusted = !err && kv_volume_is_trusted(&v);
	return 0;
}
