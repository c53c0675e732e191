/* Opening and closing; groups. */
#include <string.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/engine/rocks/engine_rocks.h"

#define FORMAT_VERSION 2u
#define FORMAT_OLDEST  1u /* opened too, and then raised to this one */
#define KEY_FORMAT     "format"

/* ---- groups ---- */

static struct rocks_group *group_new(struct rocks *r, uint32_t id, struct rocks_record rec)
{
	struct rocks_group *g = mem_must_alloc(sizeof(*g));

	CHECK(id != UINT32_MAX); /* there is a key behind every prefix */
	engine__group_init(&r->base, &g->base, id);
	g->generation = rec.generation;
	g->staged = rec.generation;
	g->writes = rocksdb.writebatch_create();
	g->held = engine_layer_new();
	CHECK(pthread_mutex_init(&g->held_lock, NULL) == 0);
	atomic_store(&g->base.applied, rec.applied);
	atomic_store(&g->base.durable, rec.applied);
	return g;
}

static struct engine_group *rocks_group_new(struct engine *e, uint32_t id)
{
	struct rocks_record none = {.generation = ROCKS_FIRST_GENERATION};

	return &group_new(rocks_of(e), id, none)->base;
}

static void free_groups(struct rocks *r)
{
	struct engine_group *g, *next;

	SLIST_FOREACH_SAFE(g, &r->base.groups, link, next) {
		struct rocks_group *rg = rocks_group(g);

		rocksdb.writebatch_destroy(rg->writes);
		engine_layer_unref(rg->held);
		pthread_mutex_destroy(&rg->held_lock);
		engine__group_release(g);
		mem_free(rg);
	}
}

/* ---- opening ---- */

static int load_entry(struct rocks *r, struct slice key, struct slice value, struct msg *m)
{
	struct rocks_record rec;
	struct rocks_group *g;
	uint32_t id;

	if (!rocks__record_key(key, &id))
		return 0;
	if (id == UINT32_MAX || rocks__record_decode(value, &rec) != 0)
		return msg_set(m, ERR_CORRUPT, "engine %s: the record of group %u is damaged",
			       r->dir, id);
	g = group_new(r, id, rec);
	engine__group_add(&r->base, &g->base);
	return rocks__decision_load(g, m);
}

static int load_groups(struct rocks *r, struct msg *m)
{
	rocksdb_iterator_t *it =
		rocksdb.create_iterator_cf(r->db, r->read_all, r->families[ROCKS_META]);
	char *text = NULL;
	int err = 0;

	for (rocksdb.iter_seek_to_first(it); !err && rocksdb.iter_valid(it);
	     rocksdb.iter_next(it)) {
		struct slice key, value;

		key.p = (const uint8_t *)rocksdb.iter_key(it, &key.len);
		value.p = (const uint8_t *)rocksdb.iter_value(it, &value.len);
		err = load_entry(r, key, value, m);
	}
	rocksdb.iter_get_error(it, &text);
	rocksdb.iter_destroy(it);
	if (text && !err)
		err = msg_set(m, rocks__error_code(text), "engine %s: %s", r->dir, text);
	rocksdb.free(text);
	return err;
}

static int read_format(struct rocks *r, uint32_t *version, struct msg *m)
{
	struct buf value = BUF_INIT;
	int err = rocks__read(r, r->read, ROCKS_META, slice_str(KEY_FORMAT), &value);

	*version = !err && value.len == 4 ? le32_get(value.data) : 0;
	buf_release(&value);
	if (!err && (*version < FORMAT_OLDEST || *version > FORMAT_VERSION))
		return msg_set(m, ERR_UNSUPPORTED,
			       "engine %s: written by another version (format %u, this one has %u)",
			       r->dir, *version, FORMAT_VERSION);
	if (err == ERR_NOT_FOUND && engine__group_first(&r->base))
		return msg_set(m, ERR_CORRUPT, "engine %s: the record of its format is missing",
			       r->dir);
	if (err && err != ERR_NOT_FOUND)
		return msg_set(m, err, "engine %s: its format: %s", r->dir, err_text(err));
	return 0;
}

static void write_format(struct rocks *r)
{
	rocksdb_writebatch_t *w = rocksdb.writebatch_create();
	uint8_t version[4];

	le32_put(version, FORMAT_VERSION);
	rocksdb.writebatch_put_cf(w, r->families[ROCKS_META], KEY_FORMAT, strlen(KEY_FORMAT),
				  (const char *)version, sizeof(version));
	rocks__write(r, w);
	rocksdb.writebatch_destroy(w);
}

/* A new engine, or one that crashed before its first flush, has no version, and nothing else. It gets
 * one, an older one is raised: on disk before anything is logged that the older program, which takes an
 * engine without a version for a new one, would not understand. */
static int settle_format(struct rocks *r, uint32_t version, struct msg *m)
{
	int err;

	if (version == FORMAT_VERSION)
		return 0;
	write_format(r);
	err = rocks__flush(&r->base);
	return err ? msg_set(m, err, "engine %s: its format, from %u to %u: %s", r->dir,
			     version, FORMAT_VERSION, err_text(err))
		   : 0;
}

static int load(struct rocks *r, struct msg *m)
{
	uint32_t version = 0;
	const char *call;
	int err = load_groups(r, m);

	if (!err)
		err = read_format(r, &version, m);
	if (!err && (call = rocks__hook_missed(version != 0)) != NULL)
		return msg_set(m, ERR_UNSUPPORTED,
			       "RocksDB bypasses paxfs's hook for %s(), so a full or failing disk "
			       "could lose data: build paxfs with its default linker options and "
			       "your distribution's RocksDB",
			       call);
	if (!err) {
		err = rocks__flushes_read(r, r->read, &r->flushes);
		if (!err)
			err = rocks__purge_load(r, version == 0);
		if (err)
			msg_set(m, err, "engine %s: its counter of flushes: %s", r->dir,
				err_text(err));
	}
	if (!err)
		err = settle_format(r, version, m);
	return err || r->no_compaction ? err : rocks__remove_leftovers(r, m);
}

/* The threads may be inside RocksDB, and RocksDB may wait for space. */
static void stop_threads(struct rocks *r)
{
	struct rocks_worker *all[] = {&r->room.keeper, &r->room.collector, &r->flusher.worker,
				      &r->flusher.caller};

	pthread_mutex_lock(&r->flush_lock); /* RocksDB is about to refuse the collector's writes */
	if (r->db)
		rocksdb.cancel_all_background_work(r->db, 0);
	atomic_store(&r->reserve.closing, true);
	pthread_mutex_unlock(&r->flush_lock);
	if (r->db)
		rocksdb.disable_manual_compaction(r->db);
	for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++)
		rocks__worker_stop(all[i]);
	for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++)
		rocks__worker_release(all[i]);
}

static void rocks_close(struct engine *e)
{
	struct rocks *r = rocks_of(e);

	stop_threads(r);
	rocks__late_close(r);
	rocks__disk_tend(r, UINT64_MAX);
	free_groups(r);
	if (atomic_load(&r->spare))
		rocksdb.writebatch_destroy(atomic_load(&r->spare));
	if (r->db) {
		(void)rocks__manifest_mend(r->manifest);
		for (unsigned i = 0; i < ROCKS_FAMILIES; i++)
			rocksdb.column_family_handle_destroy(r->families[i]);
		rocksdb.close(r->db);
	}
	rocks__manifest_free(r->manifest);
	if (r->cache) {
		rocksdb.compactoptions_destroy(r->compact_all);
		rocksdb.compactoptions_destroy(r->compact);
		rocksdb.readoptions_destroy(r->read_disk);
		rocksdb.readoptions_destroy(r->read_sizes);
		rocksdb.readoptions_destroy(r->read_all);
		rocksdb.readoptions_destroy(r->read);
		rocksdb.writeoptions_destroy(r->write);
		rocksdb.cache_destroy(r->cache);
	}
	pthread_mutex_destroy(&r->flush_lock);
	pthread_rwlock_destroy(&r->begin_lock);
	pthread_mutex_destroy(&r->blobs_lock);
	pthread_mutex_destroy(&r->late.lock);
	pthread_mutex_destroy(&r->figures.lock);
	rocks__reserve_close(r);
	engine__release(e);
	mem_free(r->dir);
	mem_free(r);
}

static const struct engine_ops rocks_ops = {
	.close = rocks_close,
	.group_new = rocks_group_new,
	.get = rocks__get,
	.sources = rocks__sources,
	.size_get = rocks__size_get,
	.size_source = rocks__size_source,
	.warm = rocks__warm,
	.waited_ns = rocks__thread_waited_ns,
	.commit = rocks__commit,
	.flush = rocks__flush,
	.view_new = rocks__view_new,
	.brief_view_new = rocks__brief_view_new,
	.view_sizes = rocks__view_sizes,
	.view_get = rocks__view_get,
	.view_free = rocks__view_free,
	.disk_source = rocks__disk_source,
	.install_begin = rocks__install_begin,
	.install_put = rocks__install_put,
	.install_write = rocks__install_write,
	.install_finish = rocks__install_finish,
	.install_room = rocks__install_room,
	.patch_source = rocks__patch_source,
	.patch_ended = rocks__patch_ended,
	.stored_bytes = rocks__stored_bytes,
	.stats = rocks__stats,
	.space = rocks__space,
	.lend = rocks__lend,
	.purge_damage = rocks__purge_damage,
};

/* Writes come all the time; a flush that begins must come through. */
static void begin_lock_init(pthread_rwlock_t *lock)
{
	pthread_rwlockattr_t attr;

	CHECK(pthread_rwlockattr_init(&attr) == 0);
	CHECK(pthread_rwlockattr_setkind_np(&attr,
					    PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP) == 0);
	CHECK(pthread_rwlock_init(lock, &attr) == 0);
	pthread_rwlockattr_destroy(&attr);
}

static int started(const struct rocks *r, int err, struct msg *m)
{
	return err ? msg_set(m, err, "engine %s: start a thread: %s", r->dir, err_text(err)) : 0;
}

int engine_rocks_open(const struct engine_config *cfg, struct engine **out, struct msg *m)
{
	int err = rocks__library_load(m);
	struct rocks *r;

	if (err)
		return err;
	r = mem_must_alloc(sizeof(*r));
	engine__init(&r->base, &rocks_ops);
	CHECK(pthread_mutex_init(&r->flush_lock, NULL) == 0);
	begin_lock_init(&r->begin_lock);
	atomic_init(&r->memtable_bytes, 0);
	atomic_init(&r->spare, NULL);
	atomic_init(&r->dirty, false);
	atomic_init(&r->compacting, 0);
	CHECK(pthread_mutex_init(&r->late.lock, NULL) == 0);
	CHECK(pthread_mutex_init(&r->blobs_lock, NULL) == 0);
	CHECK(pthread_mutex_init(&r->figures.lock, NULL) == 0);
	r->figures.cache_max = cfg->memory_bytes ? 0 : rocks__cache_max("");
	r->dir = mem_must_strdup(cfg->dir);
	r->no_compaction = cfg->no_compaction;
	r->reopen = cfg->reopen;
	r->ctx = cfg->ctx;
	rocks__worker_init(&r->room.keeper);
	rocks__worker_init(&r->room.collector);
	rocks__worker_init(&r->flusher.worker);
	rocks__worker_init(&r->flusher.caller);
	err = started(r, rocks__flusher_start(r), m);
	if (!err)
		err = rocks__open_db(r, cfg, m);
	if (!err)
		err = load(r, m);
	atomic_store(&r->reserve.opening, false);
	if (atomic_load(&r->reserve.open_failed))
		err = msg_set(m, ERR_NOSPACE, "engine %s: sync: %s", r->dir, err_text(ERR_NOSPACE));
	r->broken = cfg->broken; /* until here, damage is an error of the open */
	if (!err)
		err = started(r, rocks__room_start(r), m);
	if (err) {
		rocks_close(&r->base);
		return err;
	}
	engine_use_cells(&r->base, cfg->cells);
	engine__patches_finish(&r->base);
	*out = &r->base;
	return 0;
}
