/* Where cells lie: a real directory, or memory with faults (tests, simulator).
 *
 * A device has numbered files of CELLS_PER_FILE cells. A cell is a hole, or it is backed by space
 * on the disk. Until a sync of its file, a power cut may keep, lose or tear each sector of a write.
 * Several threads call at once, but never change one cell at once. Ranges lie within one file. */
#ifndef PAXFS_CELL_CELL_DEVICE_H
#define PAXFS_CELL_CELL_DEVICE_H

#include "cell/cell.h"

#define CELL_RUN_MAX 64u /* cells of one read or write */

typedef void cell_device_each(void *ctx, uint32_t file, const uint8_t backed[CELL_BITMAP_BYTES]);

struct cell_device_ops {
	int (*list)(struct cell_device *d, cell_device_each *each, void *ctx, struct msg *m);
	/* Creates the file if it is missing, durably. After an error, some cells may be backed. */
	int (*back)(struct cell_device *d, uint32_t cell, uint32_t count, struct msg *m);
	int (*punch)(struct cell_device *d, uint32_t cell, uint32_t count, struct msg *m);
	int (*remove)(struct cell_device *d, uint32_t file, struct msg *m);

	/* One thread at a time writes and syncs. It syncs a file before it writes to another. */
	int (*write)(struct cell_device *d, uint32_t cell, const void *const *blocks,
		     uint32_t count, struct msg *m);
	/* Follows a write, which may be that of an earlier process.
	 * ERR_STALE: the file was removed since, so the caller writes again. */
	int (*sync)(struct cell_device *d, uint32_t file, struct msg *m);
	/* Without @from_disk, it may return what the cells held before their last write. With
	 * it, ERR_RANGE says that the file ends before them. */
	int (*read)(struct cell_device *d, uint32_t cell, void *const *blocks, uint32_t count,
		    bool from_disk);
	void (*free)(struct cell_device *d);

	/* One thread writes through the kernel's cache. ERR_BUSY: sync the puts, and try again. */
	int (*put)(struct cell_device *d, uint32_t cell, const void *block, struct msg *m);
	/* One thread at a time syncs the puts that have returned. After an error, they may be lost. */
	int (*sync_puts)(struct cell_device *d, struct msg *m);
};

struct cell_device {
	const struct cell_device_ops *ops;
	bool writable; /* false: its cells can be read and freed, but it gets no new ones */
};

/* The directory @name in the existing directory @parent. The first file creates it. Only the
 * simulator returns NULL, for a disk without cells. */
struct cell_device *cell_device_dir(const char *parent, const char *name);
/* Before any other call: that device lies on a hard disk, and reads ahead only within extents. */
void cell_device_dir_on_hard_disk(struct cell_device *d);

static inline void cell_device_free(struct cell_device *d)
{
	if (d != NULL)
		d->ops->free(d);
}

#endif
