/* How RocksDB is set up, and opened. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/disk_id.h"
#include "base/check.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/engine/rocks/engine_rocks.h"
#include "kv/engine/rocks/engine_rocks_seal.h"

#define KIB 1024u
#define MIB (1024u * KIB)

#define MEMORY_DEFAULT	 (96u * MIB)
#define MEMORY_MIN	 (8u * MIB) /* less than that only makes many tiny files */
#define RESERVE_MIN	 (128u * MIB)
#define RESERVE_MORE	 (8u * MIB) /* than five quarters of the memory */
#define ARENA_BLOCK	 (64u * KIB) /* most families are small: not a megabyte for each */
#define BLOOM_BITS	 10		/* per key: 1 % of the files looked at in vain */
#define OPEN_FILES_MAX	 512
#define BLOB_FILE_SIZE	 (32u * MIB) /* to empty one takes as much room as lives in it */
#define TABLE_FILE_SIZE	 (32u * MIB)
#define CACHE_PART_MIN	 (8u * MIB)
#define LEVEL_BASE_SIZE	 (128u * MIB)
#define BACKGROUND_JOBS	 4 /* a flush must not wait for compactions */
#define ROOM_TO_SET	 (8u * MIB)   /* free: others may take most of it meanwhile */
#define RESERVED_TO_SET	 (256u * KIB) /* or so much of the reserve */
#define INFO_LOG_WARN	 2
#define READ_TIER_DISK	 2 /* kPersistedTier */
#define FORCE_OPTIMIZED	 3 /* the lowest level, but what was written by the same call */

static const char *const family_names[ROCKS_FAMILIES] = {
	[ROCKS_META] = "default",
	[ROCKS_TICK] = "tick",
	[ROCKS_TABLE(TABLE_DATA)] = "data",
	[ROCKS_TABLE(TABLE_BLOCK)] = "block",
	[ROCKS_TABLE(TABLE_TXN)] = "txn",
	[ROCKS_TABLE(TABLE_QUEUE)] = "queue",
	[ROCKS_TABLE(TABLE_REPLY)] = "reply",
	[ROCKS_TABLE(TABLE_STATE)] = "state",
	[ROCKS_TABLE(TABLE_HISTORY)] = "history",
};

const char *rocks__family_name(unsigned family)
{
	CHECK(family < ROCKS_FAMILIES);
	return family_names[family];
}

/* ---- checksums ---- */

/* Distributions build RocksDB for any x86-64, so it computes the CRC32C of all file data from tables.
 * This function has the linker's name of rocksdb::crc32c::Extend(uint32_t, const char *, size_t), and
 * the shared library calls it instead. A library that does not keeps its own, with equal results. */
uint32_t rocks__crc32c(uint32_t crc, const char *p, size_t len) __asm__(ROCKS_CRC32C_SYMBOL);

__attribute__((weak)) uint32_t rocks__crc32c(uint32_t crc, const char *p, size_t len)
{
	return crc32c(crc, p, len);
}

/* ---- options ---- */

/* A close without a flush loses nothing that the log does not have, and ends at once. A file takes no
 * space before it is written. The C API has no setters for these. */
static rocksdb_options_t *options_base(void)
{
	rocksdb_options_t *plain = rocksdb.options_create();
	rocksdb_options_t *o = rocksdb.options_create();
	char *text = NULL;

	rocksdb.get_options_from_string(plain, "avoid_flush_during_shutdown=true;allow_fallocate=false",
					o, &text);
	CHECK(text == NULL);
	rocksdb.options_destroy(plain);
	return o;
}

static void set_table_format(rocksdb_options_t *o, rocksdb_cache_t *cache)
{
	rocksdb_block_based_table_options_t *t = rocksdb.block_based_options_create();

	rocksdb.block_based_options_set_block_cache(t, cache);
	rocksdb.block_based_options_set_block_size(t, 8 * KIB);
	rocksdb.block_based_options_set_format_version(t, 5);
	rocksdb.block_based_options_set_filter_policy(
		t, rocksdb.filterpolicy_create_bloom_full(BLOOM_BITS));
	rocksdb.block_based_options_set_whole_key_filtering(t, 1);
	/* In parts of a block's size: a filter of a whole file is 1 MiB and more, and would be read anew
	 * for each key that is looked up, once they are not all in memory. */
	rocksdb.block_based_options_set_index_type(
		t, rocksdb_block_based_table_index_type_two_level_index_search);
	rocksdb.block_based_options_set_partition_filters(t, 1);
	rocksdb.block_based_options_set_metadata_block_size(t, 8 * KIB);
	rocksdb.block_based_options_set_pin_top_level_index_and_filter(t, 1);
	/* Counted in the budget; those of the newest files stay in memory. */
	rocksdb.block_based_options_set_cache_index_and_filter_blocks(t, 1);
	rocksdb.block_based_options_set_cache_index_and_filter_blocks_with_high_priority(t, 1);
	rocksdb.block_based_options_set_pin_l0_filter_and_index_blocks_in_cache(t, 1);
	rocksdb.options_set_block_based_table_factory(o, t);
	rocksdb.block_based_options_destroy(t);
}

rocksdb_options_t *rocks__options_new(uint64_t write_buffer, rocksdb_cache_t *cache)
{
	rocksdb_options_t *o = options_base();

	rocksdb.options_set_create_if_missing(o, 1);
	rocksdb.options_set_create_missing_column_families(o, 1);
	rocksdb.options_set_atomic_flush(o, 1);
	rocksdb.options_set_paranoid_checks(o, 1);
	rocksdb.options_set_write_buffer_size(o, (size_t)write_buffer);
	rocksdb.options_set_max_write_buffer_number(o, 4);
	rocksdb.options_set_arena_block_size(o, ARENA_BLOCK);
	rocksdb.options_set_max_background_jobs(o, BACKGROUND_JOBS);
	rocksdb.options_set_max_open_files(o, OPEN_FILES_MAX);
	rocksdb.options_set_bytes_per_sync(o, MIB);
	rocksdb.options_set_advise_random_on_open(o, 0); /* the kernel reads ahead in blob files */
	rocksdb.options_set_compression(o, rocksdb_lz4_compression);
	/* Without this list, RocksDB 7.8 may move tables from level 0 into the range of a running manual
	 * compaction, and then aborts. Its one item counts for all levels. */
	rocksdb.options_set_compression_per_level(o, (int[]){rocksdb_lz4_compression}, 1);
	rocksdb.options_set_target_file_size_base(o, TABLE_FILE_SIZE);
	rocksdb.options_set_max_bytes_for_level_base(o, LEVEL_BASE_SIZE);
	rocksdb.options_set_level_compaction_dynamic_level_bytes(o, 1);
	rocksdb.options_set_max_manifest_file_size(o, 16 * MIB);
	rocksdb.options_set_info_log_level(o, INFO_LOG_WARN);
	rocksdb.options_set_max_log_file_size(o, 4 * MIB);
	rocksdb.options_set_keep_log_file_num(o, 2);
	rocksdb.options_set_stats_dump_period_sec(o, 0);
	rocksdb.options_set_stats_persist_period_sec(o, 0);
	set_table_format(o, cache);
	return o;
}

/* Absent keys are looked up all the time: names before they are created, blocks before they are
 * written. */
static void set_lookups(rocksdb_options_t *o)
{
	rocksdb.options_set_memtable_prefix_bloom_size_ratio(o, 0.013);
	rocksdb.options_set_memtable_whole_key_filtering(o, 1);
}

/* Compactions move references, not file data. RocksDB would copy all that they meet in the oldest share
 * of blob files, full of garbage or not: that share is 0 unless engine_rocks_blobs.c empties files. */
static void set_blobs(rocksdb_options_t *o)
{
	rocksdb.options_set_enable_blob_files(o, 1);
	rocksdb.options_set_min_blob_size(o, ROCKS_BLOB_MIN);
	rocksdb.options_set_blob_file_size(o, BLOB_FILE_SIZE);
	rocksdb.options_set_blob_compression_type(o, rocksdb_no_compression);
	rocksdb.options_set_enable_blob_gc(o, 1);
	rocksdb.options_set_blob_gc_age_cutoff(o, 0);
	rocksdb.options_set_blob_gc_force_threshold(o, 1);
}

static rocksdb_options_t *family_options(const rocksdb_options_t *base, unsigned family)
{
	rocksdb_options_t *o = rocksdb.options_create_copy((rocksdb_options_t *)base);

	if (family == ROCKS_TABLE(TABLE_DATA) || family == ROCKS_TABLE(TABLE_BLOCK) ||
	    family == ROCKS_TABLE(TABLE_HISTORY))
		set_lookups(o);
	if (rocks__has_blobs(family))
		set_blobs(o);
	rocks__options_room(o, family);
	return o;
}

bool rocks__set_options(struct rocks *r, unsigned family, unsigned count, const char *const *names,
			const char *const *values)
{
	char *text = NULL;

	if (rocks__reserve_offers(r, ROCKS_FOR_MANIFEST) < RESERVED_TO_SET &&
	    rocks__free_bytes(r) < ROOM_TO_SET)
		return false;
	rocksdb.set_options_cf(r->db, r->families[family], (int)count, names, values, &text);
	return !text || rocks__error(r, text, names[0], family, (struct slice){0}) == 0;
}

/* ---- opening ---- */

static bool has_suffix(const char *name, const char *suffix)
{
	size_t n = strlen(name), k = strlen(suffix);

	return n >= k && strcmp(name + n - k, suffix) == 0;
}

/* Each open creates a write-ahead log. The engine writes none, and RocksDB keeps empty ones. */
static void remove_if_empty_log(int dir, const char *name)
{
	struct stat st;

	if (strcmp(name + strspn(name, "0123456789"), ".log") == 0 &&
	    fstatat(dir, name, &st, 0) == 0 && st.st_size == 0)
		(void)unlinkat(dir, name, 0);
}

/* RocksDB takes a directory without CURRENT for a new one, and would begin with nothing. With
 * tables in it, it is a damaged one. (A creation that a crash broke off has none yet.) */
static int prepare_files(const char *dir, struct msg *m)
{
	bool current = false, tables = false;
	unsigned manifests = 0;
	struct dirent *e;
	DIR *d = opendir(dir);
	int err;

	if (!d)
		return msg_set(m, err_from_errno(errno), "engine %s: %s", dir, strerror(errno));
	while ((e = readdir(d)) != NULL) {
		current |= strcmp(e->d_name, "CURRENT") == 0;
		manifests += slice_has_prefix(slice_str(e->d_name), slice_str("MANIFEST-"));
		tables |= has_suffix(e->d_name, ".sst") || has_suffix(e->d_name, ".blob");
		remove_if_empty_log(dirfd(d), e->d_name);
	}
	current |= manifests == 1 && rocks__seal_restore(dirfd(d), dir);
	err = rocks__seal_check(dirfd(d), dir, m);
	closedir(d);
	if (tables && !current)
		return msg_set(m, ERR_CORRUPT, "engine %s: the file CURRENT is missing", dir);
	return err;
}

static int open_error(struct rocks *r, char *text, struct msg *m)
{
	int err = rocks__error_code(text);

	if (err == ERR_LOCKED)
		msg_set(m, err, "engine %s: another process has it open", r->dir);
	else
		msg_set(m, err, "engine %s: %s", r->dir, text);
	rocksdb.free(text);
	return err;
}

static int open_families(struct rocks *r, const rocksdb_options_t *base, struct msg *m)
{
	const rocksdb_options_t *options[ROCKS_FAMILIES];
	char *text = NULL;

	for (unsigned i = 0; i < ROCKS_FAMILIES; i++)
		options[i] = family_options(base, i);
	r->db = rocksdb.open_column_families(base, r->dir, (int)ROCKS_FAMILIES, family_names,
					     options, r->families, &text);
	for (unsigned i = 0; i < ROCKS_FAMILIES; i++)
		rocksdb.options_destroy((rocksdb_options_t *)options[i]);
	return text ? open_error(r, text, m) : 0;
}

/* Split for the sake of threads, of which few read; a part has to hold the largest things that are kept,
 * whole filters of files of earlier versions: what is larger than a part is never kept. */
static rocksdb_cache_t *cache_new(size_t size)
{
	rocksdb_lru_cache_options_t *o = rocksdb.lru_cache_options_create();
	rocksdb_cache_t *c;
	int bits = 0;

	while (bits < 4 && size >> (bits + 1) >= CACHE_PART_MIN)
		bits++;
	rocksdb.lru_cache_options_set_capacity(o, size);
	rocksdb.lru_cache_options_set_num_shard_bits(o, bits);
	c = rocksdb.cache_create_lru_opts(o);
	rocksdb.lru_cache_options_destroy(o);
	return c;
}

static void make_call_options(struct rocks *r)
{
	r->write = rocksdb.writeoptions_create();
	rocksdb.writeoptions_disable_WAL(r->write, 1);
	r->read = rocksdb.readoptions_create();
	r->read_all = rocksdb.readoptions_create();
	rocksdb.readoptions_set_ignore_range_deletions(r->read_all, 1);
	r->read_sizes = rocksdb.readoptions_create();
	rocksdb.readoptions_set_verify_checksums(r->read_sizes, 0);
	r->read_disk = rocksdb.readoptions_create();
	rocksdb.readoptions_set_read_tier(r->read_disk, READ_TIER_DISK);
	r->compact = rocksdb.compactoptions_create();
	rocksdb.compactoptions_set_exclusive_manual_compaction(r->compact, 0);
	r->compact_all = rocksdb.compactoptions_create();
	rocksdb.compactoptions_set_exclusive_manual_compaction(r->compact_all, 0);
	rocksdb.compactoptions_set_bottommost_level_compaction(r->compact_all, FORCE_OPTIMIZED);
}

/* The directory, with its name on disk, whoever made it: the log is cut behind what lies in it. */
static int make_directory(const char *dir, struct msg *m)
{
	char *parent = mem_must_printf("%s/..", dir);
	int fd = -1, err = 0;

	if ((mkdir(dir, 0700) != 0 && errno != EEXIST) ||
	    (fd = open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC)) < 0 || fsync(fd) != 0)
		err = msg_set(m, err_from_errno(errno), "engine %s: %s", dir, strerror(errno));
	if (fd >= 0)
		close(fd);
	mem_free(parent);
	return err;
}

static uint64_t memory_of(uint64_t configured)
{
	if (configured == 0)
		return MEMORY_DEFAULT;
	return configured > MEMORY_MIN ? configured : MEMORY_MIN;
}

/* Half of the memory is for reading, half for what is not flushed. */
static uint64_t memtable_max(uint64_t memory)
{
	return memory / 2;
}

/* RocksDB would flush by itself when one family has that: what is not flushed, held batches, and what
 * memtables waste at the ends of their blocks. */
static uint64_t write_buffer(uint64_t memory)
{
	return (memtable_max(memory) + ROCKS_HELD_MAX) / 2 * 3;
}

uint64_t engine_rocks_reserve(uint64_t memory_bytes)
{
	uint64_t need = memory_of(memory_bytes) / 4 * 5 + RESERVE_MORE;

	return need > RESERVE_MIN ? need : RESERVE_MIN;
}

int rocks__open_db(struct rocks *r, const struct engine_config *cfg, struct msg *m)
{
	uint64_t memory = memory_of(cfg->memory_bytes);
	rocksdb_options_t *base;
	int err = make_directory(r->dir, m);

	if (!err)
		err = prepare_files(r->dir, m);
	if (err)
		return err;
	r->disk_id = disk_id(r->dir);
	r->memtable_max = memtable_max(memory);
	rocks__reserve_open(r, cfg->reserve_bytes);
	r->cache = cache_new((size_t)(memory / 2));
	make_call_options(r);
	err = rocks__probe_scans(r, m);
	if (err)
		return err;
	r->manifest = rocks__manifest_new(&r->base, r->dir);
	base = rocks__options_new(write_buffer(memory), r->cache);
	rocksdb.options_set_disable_auto_compactions(base, cfg->no_compaction);
	rocks__hooks_await();
	err = open_families(r, base, m);
	rocksdb.options_destroy(base);
	return err;
}
