/* The figures of engine_space(). */
#include <rocksdb/c.h>

#include <stdio.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include "kv/engine/engine_rocks.h"

/* FNV-1a */
static uint64_t mix(uint64_t h, const void *p, size_t len)
{
	const uint8_t *b = p;

	for (size_t i = 0; i < len; i++)
		h = (h ^ b[i]) * 0x100000001b3ull;
	return h;
}

/* One device of one running kernel. */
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
	return mix(mix(0xcbf29ce484222325ull, boot, strlen(boot)), &st.st_dev, sizeof(st.st_dev));
}

void rocks__space(struct engine *e, struct engine_space *out)
{
	struct rocks *r = rocks_of(e);
	struct statvfs v;

	if (statvfs(r->dir, &v) != 0)
		return;
	out->disk = r->disk_id;
	out->total = (uint64_t)v.f_blocks * v.f_frsize;
	out->free = (uint64_t)v.f_bavail * v.f_frsize;
	out->reserve = r->reserve.size;
	out->reserve_missing = engine_reserve_missing(e);
	out->unflushed = atomic_load(&e->held_bytes) + atomic_load(&r->memtable_bytes);
}
