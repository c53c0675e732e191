/* Scans of what the disk really holds. RocksDB takes a cached block for sound, and has no option to
 * read past its cache. So each such scan opens the database once more, read-only, with an empty cache
 * of its own and with direct I/O. Meanwhile the engine deletes no files. */
#include <rocksdb/c.h>

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/metric.h"
#include "kv/engine/engine_rocks.h"

/* Without paranoid checks, only a scan that needs a damaged table fails. With pinned partitions,
 * RocksDB reads all of a table's index and filter when it opens the table. */
#define COPY_OPTIONS                                                                               \
	"paranoid_checks=false;max_open_files=20;table_cache_numshardbits=0;"                      \
	"max_file_opening_threads=1;skip_stats_update_on_db_open=true;"                            \
	"skip_checking_sst_file_sizes_on_db_open=true;arena_block_size=4096;"                      \
	"block_based_table_factory={block_cache=1M;filter_policy=bloomfilter:10:false;"            \
	"metadata_cache_options={partition_pinning=kAll}}"

struct disk_source {
	struct engine_source base;
	struct rocks *rocks; /* the engine */
	struct rocks copy;
	struct engine_source *scan; /* of the copy */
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

static bool takes_direct_io(const char *dir)
{
	char *path = mem_must_printf("%s/CURRENT", dir);
	int fd = open(path, O_RDONLY | O_DIRECT | O_CLOEXEC);

	mem_free(path);
	return fd >= 0 && close(fd) == 0;
}

static int open_copy(struct rocks *copy)
{
	rocksdb_options_t *plain = rocksdb_options_create(), *o = rocksdb_options_create();
	const rocksdb_options_t *options[ROCKS_FAMILIES];
	const char *names[ROCKS_FAMILIES];
	char *text = NULL;

	rocksdb_get_options_from_string(plain, COPY_OPTIONS, o, &text);
	CHECK(text == NULL);
	rocksdb_options_set_use_direct_reads(o, takes_direct_io(copy->dir));
	for (unsigned i = 0; i < ROCKS_FAMILIES; i++) {
		options[i] = o;
		names[i] = rocks__family_name(i);
	}
	copy->db = rocksdb_open_for_read_only_column_families(o, copy->dir, (int)ROCKS_FAMILIES, names,
							      options, copy->families, 0, &text);
	rocksdb_options_destroy(o);
	rocksdb_options_destroy(plain);
	return text ? rocks__error(copy, text, "check", ROCKS_META, (struct slice){0}) : 0;
}

/* All of the engine's own records, of which a lookup would see only the newest. */
static int read_own_records(struct rocks *copy)
{
	rocksdb_iterator_t *it =
		rocksdb_create_iterator_cf(copy->db, copy->read_all, copy->families[ROCKS_META]);
	char *text = NULL;

	for (rocksdb_iter_seek_to_first(it); rocksdb_iter_valid(it);)
		rocksdb_iter_next(it);
	rocksdb_iter_get_error(it, &text);
	rocksdb_iter_destroy(it);
	return text ? rocks__error(copy, text, "check", ROCKS_META, (struct slice){0}) : 0;
}

static void show(struct disk_source *s)
{
	const struct engine_source_ops *ops = s->base.ops;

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

	s->scan->ops->seek(s->scan, from);
	show(s);
}

/* RocksDB 9 has dropped the argument `force`, and its C header tells no version. */
static void enable_deletions(rocksdb_t *db)
{
	void (*with_force)(rocksdb_t *, unsigned char, char **) =
		_Generic(&rocksdb_enable_file_deletions, void (*)(rocksdb_t *, char **): NULL,
			 default: rocksdb_enable_file_deletions);
	void (*without)(rocksdb_t *, char **) =
		_Generic(&rocksdb_enable_file_deletions,
			 void (*)(rocksdb_t *, char **): rocksdb_enable_file_deletions, default: NULL);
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
		rocksdb_column_family_handle_destroy(copy->families[i]);
	rocksdb_close(copy->db);
	rocks__thread_keeps_files(false);
}

static void disk_free(struct engine_source *base)
{
	struct disk_source *s = container_of(base, struct disk_source, base);

	if (s->scan)
		s->scan->ops->free(s->scan);
	if (s->copy.db)
		close_copy(&s->copy);
	enable_deletions(s->rocks->db);
	mem_free(s);
}

int rocks__disk_source(struct engine_group *g, struct engine_pos from, struct engine_source **out)
{
	static const struct engine_source_ops ops = {disk_next, disk_free, disk_seek};
	struct disk_source *s = mem_must_alloc(sizeof(*s));
	struct rocks_record rec = {0}; /* a group without state: no generation is 0 */
	char *text = NULL;
	int err;

	s->base.ops = &ops;
	s->rocks = rocks_of(g->engine);
	s->copy.is_copy = true;
	s->copy.dir = s->rocks->dir;
	s->copy.read = s->rocks->read;
	s->copy.read_all = s->rocks->read_all;
	rocksdb_disable_file_deletions(s->rocks->db, &text);
	CHECK(text == NULL);
	err = open_copy(&s->copy);
	if (!err)
		err = read_own_records(&s->copy);
	if (!err)
		err = rocks__record_get(&s->copy, s->copy.read, g->id, &rec);
	if (err && err != ERR_NOT_FOUND) {
		disk_free(&s->base);
		return err;
	}
	s->scan = rocks__source_new(&s->copy, g->id, rec.generation,
				    (struct engine_pos){.table = TABLE_COUNT}, NULL, false);
	disk_seek(&s->base, from);
	*out = &s->base;
	return 0;
}
