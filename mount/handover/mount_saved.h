/* The state that a server saves for an upgrade. It is a stored format (UPGRADE.md, "The saved state").
 *
 * One function *carries* each part in both directions, so saving and loading cannot differ. */
#ifndef PAXFS_MOUNT_HANDOVER_MOUNT_SAVED_H
#define PAXFS_MOUNT_HANDOVER_MOUNT_SAVED_H

#include "base/codec.h"
#include "mount/mount_internal.h"

#define MOUNT_SAVED_VERSION 2u /* this program reads it and all earlier ones */

uint64_t mount__saved_version(const struct mount *mt); /* that it writes */
void mount__saved_needs_hashes(struct mount *mt);      /* from now on, also in its successors */
/* Of a server at rest, into an empty @out. @fs: from fs_save. Neither function waits. */
void mount__save(struct mount *mt, struct slice fs, struct buf *out);
/* Tells neither kernel nor store anything. @fs points into @saved. ERR_UNSUPPORTED and ERR_CORRUPT set
 * mt->msg; the process must then exit without a clean end. */
int mount__load(struct mount *mt, struct slice saved, struct slice *fs);
int mount__saved_readable(uint64_t version, struct msg *m); /* ERR_UNSUPPORTED */
/* From a successor's fiber: loads the state, uses it up, and starts all work. Errors as mount__load. */
int mount__resume(struct mount *mt);

struct carrier {
	struct mount *mount;
	struct buf *out; /* NULL: it loads */
	struct dec in;	 /* after its first error, all values are 0 */
};

/* Each saves its argument and returns it, or returns what it loads. */
uint64_t carry_max(struct carrier *c, uint64_t value, uint64_t max);
uint32_t carry_count(struct carrier *c, size_t count); /* of items that follow */
struct slice carry_bytes(struct carrier *c, struct slice bytes);
bool carry_check(struct carrier *c, bool holds); /* false: the load has failed, now or earlier */

void carry_u64(struct carrier *c, uint64_t *field);
void carry_i64(struct carrier *c, int64_t *field);
void carry_u32(struct carrier *c, uint32_t *field);
void carry_int(struct carrier *c, int *field);
void carry_bool(struct carrier *c, bool *field);
void carry_text(struct carrier *c, char *field, size_t size);

/* The parts, in the files that own them. A load passes NULL for an object, and gets a new one. */
struct mount_channel;
struct fs_file *mount__file_carry(struct carrier *c, struct fs *fs, struct fs_file *f);
struct open_dir *mount__dir_carry(struct carrier *c, struct fs *fs, struct open_dir *d);
struct mount_channel *mount__channel_carry(struct carrier *c, struct mount_channel *channel);
void mount__inode_carry(struct carrier *c, struct mount_inode *e); /* all but its id */
void mount__inodes_carry(struct carrier *c);			   /* of the live tree */
void mount__nodes_carry(struct carrier *c, struct mount_view *v);  /* and the slot, of a snapshot */
void mount__snapshots_carry(struct carrier *c);
void mount__threads_carry(struct carrier *c, struct mount_pages *p);
void mount__locks_carry(struct carrier *c);

#endif
