/* Scans depend on the option ignore_range_deletions (engine.md, "Range deletes"), which RocksDB
 * 10.2 has deprecated. A later version may accept it and do nothing. So each process tries it once,
 * on a database in memory. */
#include "base/err.h"
#include "kv/engine/rocks/engine_rocks.h"

static bool shows_a_key(rocksdb_t *db, const rocksdb_readoptions_t *how)
{
	rocksdb_iterator_t *it = rocksdb.create_iterator(db, how);
	bool shows;

	rocksdb.iter_seek_to_first(it);
	shows = rocksdb.iter_valid(it);
	rocksdb.iter_destroy(it);
	return shows;
}

/* The key lies in a table. The range delete lies first in the memtable, and then in a table. */
static bool shows_deleted_keys(const struct rocks *r, rocksdb_t *db, char **text)
{
	rocksdb_flushoptions_t *flush = rocksdb.flushoptions_create();
	rocksdb_writebatch_t *range = rocksdb.writebatch_create();
	bool shows;

	rocksdb.put(db, r->write, "b", 1, "", 0, text);
	rocksdb.flush(db, flush, text);
	rocksdb.writebatch_delete_range(range, "a", 1, "c", 1);
	rocksdb.write(db, r->write, range, text);
	shows = shows_a_key(db, r->read_all);
	rocksdb.flush(db, flush, text);
	shows = shows && shows_a_key(db, r->read_all) && !shows_a_key(db, r->read);
	rocksdb.writebatch_destroy(range);
	rocksdb.flushoptions_destroy(flush);
	return shows;
}

static bool option_works(const struct rocks *r, char **text)
{
	rocksdb_options_t *o = rocksdb.options_create();
	rocksdb_env_t *memory = rocksdb.create_mem_env();
	rocksdb_t *db;
	bool works;

	rocksdb.options_set_env(o, memory);
	rocksdb.options_set_create_if_missing(o, 1);
	rocksdb.options_set_disable_auto_compactions(o, 1);
	rocksdb.options_set_max_file_opening_threads(o, 1);
	rocksdb.options_set_stats_dump_period_sec(o, 0);
	rocksdb.options_set_stats_persist_period_sec(o, 0);
	db = rocksdb.open(o, "/probe", text);
	works = db && shows_deleted_keys(r, db, text);
	if (db)
		rocksdb.close(db);
	rocksdb.options_destroy(o);
	rocksdb.env_destroy(memory);
	return works;
}

int rocks__probe_scans(const struct rocks *r, struct msg *m)
{
	static atomic_bool proved;
	char *text = NULL;
	bool works = atomic_load(&proved) || option_works(r, &text);

	if (text) {
		(void)msg_set(m, ERR_IO, "cannot test RocksDB in memory: %s", text);
		rocksdb.free(text);
		return ERR_IO;
	}
	if (!works)
		return msg_set(m, ERR_UNSUPPORTED,
			       "this RocksDB disregards its option ignore_range_deletions, so a bad "
			       "sector could silently shorten listings and copies: build paxfs with "
			       "an older RocksDB, or use a newer paxfs");
	atomic_store(&proved, true);
	return 0;
}
