/* Scans of what the disk really holds. RocksDB takes a cached block for sound, and has no option to
 * read past its cache. So such a scan opens the database once more, read-only, with an empty cache
 * of its own and with direct I/O. Meanwhile the engine deletes no files.
 *
 * An open reads the list of all files. So a scan that ends amid its group *parks* that copy for the
 * next one. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "base/check.h"
#include "base/env.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/metric.h"
#include "kv/engine/rocks/engine_rocks.h"

/* Without paranoid checks, only a scan that needs a damaged table fails. With pinned partitions,
 * RocksDB reads all of a table's index and filter when it opens the table. */
#define COPY_OPTIONS                                                                               \
	"paranoid_checks=false;max_open_files=20;table_cache_numshardbits=0;"                      \
	"max_file_opening_threads=1;skip_stats_update_on_db_open=true;"                            \
	"skip_checking_sst_file_sizes_on_db_open=true;arena_block_size=4096;"                      \
	"block_based_table_factory={block_cache=1M;filter_policy=bloomfilter:10:false;"            \
	"metadata_cache_options={partition_pinning=kAll}}"

#define COPY_NS (60 * NS_PER_S) /* after its open, a copy serves further scans */

struct disk_source {
	struct engine_source base;
	struct rocks *rocks; /* the engine */
	struct rocks copy;
	struct engine_source *scan; /* of the copy */
	uint64_t until_ns;
	bool reused; /* the copy is older than this scan */
	uint32_t group;
	struct engine_pos from; /* of the last seek */
	uint8_t key[ENGINE_KEY_SIZE_MAX];
};

int rocks__disk_error_code(const char *text)
{
	int err = rocks__error_code(text);

	if (err != ERR_IO || strstr(text, strerror(EMFILE)) || strstr(text, strerror(ENOMEM)) ||
	    strstr(text, strerror(EINVAL)))
		return err;
	metric_note_damage(DAMAGE_ENGINE);
	return ERR_CORRUPT;
}

/* With data=journal or fscrypt, ext4 silently uses its cache. It then allows unaligned reads. */
static bool ignores_direct_io(int fd)
{
	struct statfs fs;
	char byte;

	return fstatfs(fd, &fs) == 0 && fs.f_type == EXT4_SUPER_MAGIC && pread(fd, &byte, 1, 1) == 1;
}

static void drop_cached_files(const char *path)
{
	DIR *dir = opendir(path);

	for (const struct dirent *e; dir && (e = readdir(dir)) != NULL;) {
		/* Closing the file LOCK would release RocksDB's lock. */
		bool has_data = strstr(e->d_name, ".sst") || strstr(e->d_name, ".blob");
		int fd = has_data ? openat(dirfd(dir), e->d_name, O_RDONLY | O_CLOEXEC) : -1;

		if (fd < 0)
			continue;
		(void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
		close(fd);
	}
	if (dir)
		closedir(dir);
}

/* Returns whether the files open with O_DIRECT. */
static bool bypass_cache(const char *dir)
{
	char *path = mem_must_printf("%s/CURRENT", dir);
	int fd = open(path, O_RDONLY | O_DIRECT | O_CLOEXEC);

	mem_free(path);
	if (fd < 0 || ignores_direct_io(fd))
		drop_cached_files(dir);
	return fd >= 0 && close(fd) == 0;
}

static int open_copy(struct rocks *copy)
{
	rocksdb_options_t *plain = rocksdb.options_create(), *o = rocksdb.options_create();
	const rocksdb_options_t *options[ROCKS_FAMILIES];
	const char *names[ROCKS_FAMILIES];
	char *text = NULL;

	rocksdb.get_options_from_string(plain, COPY_OPTIONS, o, &text);
	CHECK(text == NULL);
	rocksdb.options_set_use_direct_reads(o, bypass_cache(copy->dir));
	for (unsigned i = 0; i < ROCKS_FAMILIES; i++) {
		options[i] = o;
		names[i] = rocks__family_name(i);
	}
	copy->db = rocksdb.open_for_read_only_column_families(o, copy->dir, (int)ROCKS_FAMILIES, names,
							      options, copy->families, 0, &text);
	rocksdb.options_destroy(o);
	rocksdb.options_destroy(plain);
	return text ? rocks__error(copy, text, "check", ROCKS_META, (struct slice){0}) : 0;
}

/* All of the engine's own records, of which a lookup would see only the newest. */
static int read_own_records(struct rocks *copy)
{
	rocksdb_iterator_t *it =
		rocksdb.create_iterator_cf(copy->db, copy->read_all, copy->families[ROCKS_META]);
	char *text = NULL;

	for (rocksdb.iter_seek_to_first(it); rocksdb.iter_valid(it);)
		rocksdb.iter_next(it);
	rocksdb.iter_get_error(it, &text);
	rocksdb.iter_destroy(it);
	return text ? rocks__error(copy, text, "check", ROCKS_META, (struct slice){0}) : 0;
}

/* RocksDB 9 has dropped the argument `force`, and its C header tells no version. */
static void enable_deletions(rocksdb_t *db)
{
	typeof(rocksdb.enable_file_deletions) enable = rocksdb.enable_file_deletions;
	void (*with_force)(rocksdb_t *, unsigned char, char **) =
		_Generic(enable, void (*)(rocksdb_t *, char **): NULL, default: enable);
	void (*without)(rocksdb_t *, char **) =
		_Generic(enable, void (*)(rocksdb_t *, char **): enable, default: NULL);
	char *text = NULL;

	if (with_force)
		with_force(db, 0, &text);
	if (without)
		without(db, &text);
	CHECK(text == NULL);
}

/* Some releases of RocksDB 11.1 to 11.5 delete the writer's new files when a read-only database closes
 * (its pull request 14881). Such a database refuses to disable its deletions. */
static void close_copy(struct rocks *copy)
{
	rocks__thread_keeps_files(true);
	for (unsigned i = 0; i < ROCKS_FAMILIES; i++)
		rocksdb.column_family_handle_destroy(copy->families[i]);
	rocksdb.close(copy->db);
	rocks__thread_keeps_files(false);
}

static void end_scan(struct disk_source *s)
{
	if (s->scan)
		s->scan->ops->free(s->scan);
	s->scan = NULL;
}

static void shut(struct disk_source *s)
{
	end_scan(s);
	atomic_fetch_or(&s->rocks->purge.damaged, atomic_exchange(&s->copy.purge.damaged, 0));
	if (!s->copy.db)
		return;
	close_copy(&s->copy);
	s->copy.db = NULL;
	enable_deletions(s->rocks->db);
}

static void destroy(struct disk_source *s) /* takes NULL */
{
	if (s)
		shut(s);
	mem_free(s);
}

static int generation_in(struct rocks *r, uint32_t group, uint32_t *out)
{
	struct rocks_record rec = {0}; /* a group without state: no generation is 0 */
	int err = rocks__record_get(r, r->read, group, &rec);

	*out = rec.generation;
	return err == ERR_NOT_FOUND ? 0 : err;
}

static void begin_scan(struct disk_source *s, uint32_t generation)
{
	s->scan = rocks__source_new(&s->copy, s->group, generation,
				    (struct engine_pos){.table = TABLE_COUNT}, NULL, false);
	s->scan->ops->seek(s->scan, s->from);
}

static int scan_new_copy(struct disk_source *s)
{
	uint32_t generation = 0;
	char *text = NULL;
	int err;

	shut(s);
	s->reused = false;
	err = rocks__manifest_mend(s->rocks->manifest);
	if (err)
		return err;
	s->until_ns = mono_clock_ns() + COPY_NS;
	rocksdb.disable_file_deletions(s->rocks->db, &text);
	CHECK(text == NULL);
	err = open_copy(&s->copy);
	if (err)
		enable_deletions(s->rocks->db);
	else
		err = read_own_records(&s->copy);
	if (!err)
		err = generation_in(&s->copy, s->group, &generation);
	if (!err)
		begin_scan(s, generation);
	return err;
}

/* A scrub must see all that was flushed before it began, and the state that a repair has installed. */
static bool scan_old_copy(struct disk_source *s)
{
	uint32_t then, now;

	if (!s->copy.db || (s->from.table == 0 && s->from.key.len == 0) ||
	    generation_in(&s->copy, s->group, &then) != 0 ||
	    generation_in(s->rocks, s->group, &now) != 0 || then != now)
		return false;
	s->reused = true;
	begin_scan(s, now);
	return true;
}

/* The damage of an old copy may be repaired by now. So a new copy repeats the scan. */
static void show(struct disk_source *s)
{
	const struct engine_source_ops *ops = s->base.ops;
	int err = s->scan->err && s->reused ? scan_new_copy(s) : 0;

	if (err)
		s->base = (struct engine_source){.err = err};
	else
		s->base = *s->scan;
	s->base.ops = ops;
}

static void disk_next(struct engine_source *base)
{
	struct disk_source *s = container_of(base, struct disk_source, base);

	s->scan->ops->next(s->scan);
	show(s);
}

static void disk_seek(struct engine_source *base, struct engine_pos from)
{
	struct disk_source *s = container_of(base, struct disk_source, base);

	CHECK(from.key.len <= sizeof(s->key));
	if (from.key.len)
		memcpy(s->key, from.key.p, from.key.len);
	s->from = (struct engine_pos){from.table, slice_of(s->key, from.key.len)};
	end_scan(s);
	base->valid = false;
	base->err = scan_old_copy(s) ? 0 : scan_new_copy(s);
	if (!base->err)
		show(s);
}

void rocks__disk_tend(struct rocks *r, uint64_t now_ns)
{
	if (now_ns >= atomic_load(&r->parked.until_ns) ||
	    atomic_load(&r->room.usable) != UINT64_MAX)
		destroy(atomic_exchange(&r->parked.source, NULL));
}

static void disk_free(struct engine_source *base)
{
	struct disk_source *s = container_of(base, struct disk_source, base);
	struct rocks *r = s->rocks;

	end_scan(s);
	if (base->valid) {
		atomic_store(&r->parked.until_ns, s->until_ns);
		s = atomic_exchange(&r->parked.source, s);
	}
	destroy(s);
	rocks__disk_tend(r, mono_clock_ns());
}

int rocks__disk_source(struct engine_group *g, struct engine_pos from, struct engine_source **out)
{
	static const struct engine_source_ops ops = {disk_next, disk_free, disk_seek};
	struct rocks *r = rocks_of(g->engine);
	struct disk_source *s = atomic_exchange(&r->parked.source, NULL);
	int err;

	if (!s) {
		s = mem_must_alloc(sizeof(*s));
		s->base.ops = &ops;
		s->rocks = r;
		s->copy.is_copy = true;
		s->copy.dir = r->dir;
		s->copy.read = r->read;
		s->copy.read_all = r->read_all;
	}
	s->group = g->id;
	disk_seek(&s->base, from);
	err = s->base.err;
	if (err)
		destroy(s);
	else
		*out = &s->base;
	return err;
}
