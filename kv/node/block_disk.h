/* The disk of --blocks while the node runs: a device that knows how long its calls wait, and that
 * ends the process when the disk goes (TWO_DISKS.md). Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_BLOCK_DISK_H
#define PAXFS_KV_NODE_BLOCK_DISK_H

#include "cell/cell_device.h"
#include "kv/datadir/datadir.h"
#include "kv/node/node.h"

struct block_disk;

struct block_disk_look {
	const char *path; /* borrowed */
	uint64_t id;	  /* as of disk_id() */
	uint64_t total, free;
	uint64_t stall_ns; /* the age of the oldest running call */
	bool refuses_puts; /* even its free cells take no data */
};

/* As block_dir_open(); *@out stays NULL if the node has one disk. Borrows @data and @cfg. */
int block_disk_open(struct datadir *data, const struct kv_node_config *cfg, struct block_disk **out,
		    struct msg *m);
struct cell_device *block_disk_device(struct block_disk *d); /* freeing the device frees @d */
/* On the loop: it does not wait for the disk. Logs a long stall, and its end. */
struct block_disk_look block_disk_look(struct block_disk *d);
/* On the loop. While a read hangs, this is true once in KV_BLOCKS_STALL_S. */
bool block_disk_wants_relief(struct block_disk *d);
/* On the loop: logs a long stall of the other disk, whose oldest write has this age, and its end. */
void block_disk_note_data_stall(struct block_disk *d, uint64_t stall_ns);

#endif
