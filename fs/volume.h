/* Volumes: directories with a quota (docs/internals/quotas.md). A volume exists as long as its root
 * does, so fs_rmdir removes one. Errors are also those of kv/volumes.h. */
#ifndef PAXFS_FS_VOLUME_H
#define PAXFS_FS_VOLUME_H

#include "fs/names/by_number.h"
#include "kv/volumes.h"

/* As fs_mkdir, also in a view. ERR_CROSS_VOLUME: @parent lies in a volume. ERR_RANGE: the store has
 * used too many inode numbers. */
int fs_volume_make(struct fs *fs, const struct fs_cred *cred, fs_ino parent, struct slice name,
		   struct volume_size quota, struct fs_attr *a);
/* The record of the volume whose root is @a. If a rescue has lost it, a new one with version 0,
 * which assumes a writer. ERR_NO_DATA: @a is no such root. */
int fs_volume_get(struct fs *fs, const struct fs_attr *a, struct kv_volume *out);
/* A snapshot from before a rescue or a fail-back may have another volume under the id of a trusted
 * @v. Unless @snapshot has its root, this turns @v into a lost record. */
int fs_volume_confirm(struct fs *snapshot, struct kv_volume *v);
#define FS_QUOTA_KEEP UINT64_MAX
int fs_volume_set(struct fs *fs, const struct fs_attr *a, struct volume_size quota);
/* Before a tenant may write. From then on, fsck distrusts the volume's records, and its files give
 * no privileges. Nothing undoes that. */
int fs_volume_note_writer(struct fs *fs, const struct fs_attr *a);

/* Keeps d->of up to date, until d->stop or an interrupt. For kv_node_config.weigh_deleted. */
void fs_volumes_weigh_deleted(struct kv_deleted *d);
/* Joins the mounts until its duty ends, or an interrupt. True: it has finished the work of the last
 * tenant. For kv_node_config.janitor. */
bool fs_volumes_be_janitor(const struct kv_janitor *h);

#endif
