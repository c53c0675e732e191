/* The figures of engine_space(). */
#include <rocksdb/c.h>

#include <fcntl.h>
#include <linux/btrfs.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "kv/engine/engine_rocks.h"
#include "kv/engine/engine_rocks_calls.h"

/* A flush writes more than the memtables hold: headers and references of blobs, ends of files. */
#define FLUSH_MORE_PART	 32u
#define FLUSH_MORE_BYTES (64u << 10)

/* FNV-1a */
static uint64_t mix(uint64_t h, const void *p, size_t len)
{
	const uint8_t *b = p;

	for (size_t i = 0; i < len; i++)
		h = (h ^ b[i]) * 0x100000001b3ull;
	return h;
}

/* Each subvolume of a btrfs has its own device number, but all share the free space. */
static uint64_t mix_file_system(uint64_t h, const char *dir, dev_t device)
{
	struct btrfs_ioctl_fs_info_args info = {0};
	int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	bool is_btrfs = fd >= 0 && ioctl(fd, BTRFS_IOC_FS_INFO, &info) == 0;

	if (fd >= 0)
		close(fd);
	return is_btrfs ? mix(h, info.fsid, sizeof(info.fsid)) : mix(h, &device, sizeof(device));
}

/* One file system of one running kernel. */
uint64_t rocks__disk_id(const char *dir)
{
	char boot[64] = "";
	struct stat st;
	FILE *f;

	if (stat(dir, &st) != 0)
		return 0;
	f = fopen("/proc/sys/kernel/random/boot_id", "re");
	if (f) {
		if (!fgets(boot, sizeof(boot), f))
			boot[0] = '\0';
		fclose(f);
	}
	return mix_file_system(mix(0xcbf29ce484222325ull, boot, strlen(boot)), dir, st.st_dev);
}

uint64_t rocks__unflushed(struct rocks *r)
{
	uint64_t held = atomic_load(&r->base.held_bytes); /* first: bytes move from here to memtables */
	uint64_t bytes = held + atomic_load(&r->memtable_bytes);
	uint64_t running = atomic_load(&r->flusher.bytes), all_written = rocks__flush_written();
	uint64_t written = rocks__less(all_written, atomic_load(&r->flusher.written_before));

	if (bytes == 0)
		return 0;
	return rocks__less(bytes, u64_min(written, running)) + bytes / FLUSH_MORE_PART +
	       FLUSH_MORE_BYTES;
}

/* Deleted data passes from one figure to the next: unflushed, unsettled, garbage, being collected, free.
 * Reading them in this order misses none of it. */
bool rocks__space_seen(struct rocks *r, struct engine_space *out, struct engine_room_seen *seen)
{
	uint64_t unflushed = rocks__unflushed(r), deleted = atomic_load(&r->room.deleted);
	bool unsettled = atomic_load(&r->room.settled) != atomic_load(&r->room.changes);
	uint64_t garbage = atomic_load(&r->room.garbage);
	bool collects = atomic_load(&r->room.collects) &&
			atomic_load(&r->reserve.compactions_waiting) == 0;
	struct statvfs v;

	if (statvfs(r->dir, &v) != 0)
		return false;
	*out = (struct engine_space){
		.disk = r->disk_id,
		.total = (uint64_t)v.f_blocks * v.f_frsize,
		.free = (uint64_t)v.f_bavail * v.f_frsize,
		.reserve = r->reserve.size,
		.reserve_missing = atomic_load(&r->base.reserve_missing),
		.unflushed = unflushed,
		.merging = atomic_load(&r->room.merging),
		.garbage = garbage,
		.starved = rocks__starved(r),
	};
	*seen = (struct engine_room_seen){
		.disk_total = out->total,
		.disk_free = rocks__less(rocks__less(out->free, out->reserve_missing),
					 atomic_load(&r->base.promised)),
		.deleted = deleted,
		.unflushed = unflushed,
		.garbage = garbage,
	};
	out->freeing = !out->starved && !r->no_compaction &&
		       (unsettled || collects || engine_room_flush_helps(seen) ||
			blob_garbage_matters(garbage, seen->disk_free));
	return true;
}

void rocks__space(struct engine *e, struct engine_space *out)
{
	struct engine_room_seen seen;

	(void)rocks__space_seen(rocks_of(e), out, &seen);
}
