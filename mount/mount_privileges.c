/* A grant records its writer before the key exists. So a mount that reads the volume's record after
 * the inode needs no notice, and keeps no state. */
#include "mount/mount_privileges.h"

#include "fs/rights/fs_privileges.h"
#include "mount/mount_row.h"
#include "mount/views/mount_views.h"

bool mount__is_confined_writer(const struct mount *mt)
{
	return mt->cfg->options->volume.root && !mt->cfg->options->observer;
}

/* A tenant may be building a root file system, so its own mount is nosuid and nodev instead. One
 * that 0.7.0 has made lacks those flags. */
void mount__privileges_start(struct mount *mt)
{
	const struct mount_options *o = mt->cfg->options;
	unsigned long needed = (o->suid ? 0ul : ST_NOSUID) | (o->dev ? 0ul : ST_NODEV);
	bool found = false, has_flags = true;

	if (!mount__is_confined_writer(mt))
		return;
	for (struct mount_scan s = {0}; mount_scan_next(&s);) {
		if (s.row.device != mt->device)
			continue;
		found = true;
		has_flags &= (s.row.flags & needed) == needed;
	}
	mt->shows_privileges = found && has_flags;
}

/* mount__view_attr has hidden those of a snapshot below the control directory. */
static bool depends_on_volume(fs_ino ino)
{
	return volume_of(ino) && !mount__request()->mount->shows_privileges &&
	       !mount__view_hides_privileges(mount__view());
}

bool mount__privileges_vary(const struct fs_attr *a)
{
	return fs_attr_has_privileges(a) && depends_on_volume(a->ino);
}

int mount__privileges_check_inode(fs_ino ino)
{
	struct mount_request *r = mount__request();
	struct fs *fs = mount__snapshot() ? r->view->fs : r->mount->fs;
	bool trusted = false;
	int err = depends_on_volume(ino) ? fs_is_trusted(fs, ino, &trusted) : 0;

	r->trusted_volume = trusted ? volume_of(ino) : 0;
	return err;
}

int mount__privileges_check(const struct fs_attr *a)
{
	return fs_attr_has_privileges(a) ? mount__privileges_check_inode(a->ino) : 0;
}

bool mount__privileges_hidden(fs_ino ino)
{
	return depends_on_volume(ino) && mount__request()->trusted_volume != volume_of(ino);
}

struct fs_attr mount__privileges_shown(const struct fs_attr *a)
{
	struct fs_attr shown = *a;

	if (fs_attr_has_privileges(a) && mount__privileges_hidden(a->ino))
		fs_attr_drop_privileges(&shown);
	return shown;
}
