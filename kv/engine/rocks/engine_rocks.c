/* The engine on RocksDB. Its WAL is off: the Paxos log is the WAL. A commit is one write batch,
 * with the group's applied slot; a flush takes all column families at once; so what a crash
 * leaves is, of every group, the state of some slot at or behind the last flush. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/metric.h"
#include "kv/engine/rocks/engine_rocks.h"

#define KEY_GROUP   "group/" /* and the id, u32 big-endian */
#define RECORD_SIZE 12u	     /* generation u32, applied u64; little-endian */

/* ---- keys ---- */

struct slice rocks__key(uint8_t out[ROCKS_KEY_MAX], uint32_t group, uint32_t generation,
			struct slice key)
{
	CHECK(key.len <= ENGINE_KEY_SIZE_MAX);
	be32_put(out, group);
	be32_put(out + 4, generation);
	if (key.len)
		memcpy(out + ROCKS_PREFIX, key.p, key.len);
	return slice_of(out, ROCKS_PREFIX + key.len);
}

bool rocks__prefix_end(uint8_t prefix[ROCKS_PREFIX])
{
	uint64_t n = be64_get(prefix);

	be64_put(prefix, n + 1);
	return n != UINT64_MAX;
}

/* ---- errors ---- */

static bool begins(const char *text, const char *with)
{
	return strncmp(text, with, strlen(with)) == 0;
}

/* A bad sector gives EIO. File systems report damage of their own records by the other two. */
static bool is_unreadable(const char *text)
{
	static const char *const reads[] = {"While pread",	 "While reading", "for random read",
					    "sequentially read", "while stat a",  "While prefetch"};
	bool is_read = false;

	for (size_t i = 0; i < sizeof(reads) / sizeof(reads[0]); i++)
		is_read |= strstr(text, reads[i]) != NULL;
	return is_read && (strstr(text, strerror(EIO)) || strstr(text, strerror(EUCLEAN)) ||
			   strstr(text, strerror(EBADMSG)));
}

/* The text is all that the C API gives: "Kind: what: where". */
int rocks__error_code(const char *text)
{
	if (begins(text, "Corruption:") || is_unreadable(text)) {
		metric_note_damage(DAMAGE_ENGINE);
		return ERR_CORRUPT;
	}
	if (strstr(text, "/LOCK: Resource temporarily unavailable") ||
	    strstr(text, "/LOCK: No locks available"))
		return ERR_LOCKED;
	if (begins(text, "IO error: No space left") || strstr(text, "No space left on device"))
		return ERR_NOSPACE;
	/* A file that the manifest names and that is gone. One that cannot be made is no damage. */
	if (strstr(text, "No such file or directory") && !strstr(text, "/LOCK:") &&
	    !strstr(text, "for appending"))
		return ERR_CORRUPT;
	/* Column families of another program, or a later version of this one. */
	if (begins(text, "Invalid argument:") || begins(text, "Not implemented:"))
		return ERR_UNSUPPORTED;
	return ERR_IO;
}

static void hex(char *out, size_t size, struct slice bytes)
{
	size_t n = 0;

	out[0] = '\0';
	for (size_t i = 0; i < bytes.len && n + 3 < size; i++)
		n += (size_t)snprintf(out + n, size - n, "%02x", bytes.p[i]);
}

int rocks__error(struct rocks *r, char *text, const char *doing, unsigned family, struct slice key)
{
	static struct logger_limit limit;
	int err = r->is_copy ? rocks__disk_error_code(text) : rocks__error_code(text);
	char where[2 * 64 + 1];

	if (err == ERR_CORRUPT && strstr(text, ".sst"))
		atomic_fetch_or(&r->purge.damaged, 1u << family);
	hex(where, sizeof(where), key);
	logger_write_limited(&limit, 5, LOG_ERROR_, /* RocksDB's text may quote keys, too */
			     "engine %s: %s of %s, key " LOG_NAME ": " LOG_NAME " (%s)", r->dir, doing,
			     rocks__family_name(family), key.len ? where : "-", text, err_text(err));
	rocksdb.free(text);
	return err;
}

/* ---- reads ---- */

int rocks__read(struct rocks *r, const rocksdb_readoptions_t *how, unsigned family,
		struct slice key, struct buf *out)
{
	char *text = NULL;
	const char *p;
	size_t len;
	rocksdb_pinnableslice_t *value =
		rocksdb.get_pinned_cf(r->db, how, r->families[family], (const char *)key.p,
				      key.len, &text);
	int err;

	if (rocks__thread_was_refused()) { /* see rocks__size_read */
		rocksdb.free(text);
		if (value)
			rocksdb.pinnableslice_destroy(value);
		return ERR_BUSY;
	}
	if (text)
		return rocks__error(r, text, "read", family, key);
	if (!value)
		return ERR_NOT_FOUND;
	p = rocksdb.pinnableslice_value(value, &len);
	err = buf_set(out, slice_of(p, len));
	rocksdb.pinnableslice_destroy(value);
	return err;
}

/* ---- records of groups ---- */

static struct slice record_key(uint8_t out[sizeof(KEY_GROUP) + 4], uint32_t group)
{
	const size_t n = sizeof(KEY_GROUP) - 1;

	memcpy(out, KEY_GROUP, n);
	be32_put(out + n, group);
	return slice_of(out, n + 4);
}

bool rocks__record_key(struct slice key, uint32_t *group)
{
	struct slice prefix = slice_str(KEY_GROUP);

	if (key.len != prefix.len + 4 || !slice_has_prefix(key, prefix))
		return false;
	*group = be32_get(key.p + prefix.len);
	return true;
}

int rocks__record_decode(struct slice value, struct rocks_record *out)
{
	if (value.len != RECORD_SIZE || le32_get(value.p) < ROCKS_FIRST_GENERATION)
		return ERR_CORRUPT;
	out->generation = le32_get(value.p);
	out->applied = le64_get(value.p + 4);
	return 0;
}

void rocks__record_put(struct rocks *r, rocksdb_writebatch_t *writes, uint32_t group,
		       struct rocks_record rec)
{
	uint8_t key[sizeof(KEY_GROUP) + 4], value[RECORD_SIZE];
	struct slice k = record_key(key, group);

	CHECK(rec.generation >= ROCKS_FIRST_GENERATION);
	le32_put(value, rec.generation);
	le64_put(value + 4, rec.applied);
	rocksdb.writebatch_put_cf(writes, r->families[ROCKS_META], (const char *)k.p, k.len,
				  (const char *)value, sizeof(value));
}

int rocks__record_get(struct rocks *r, const rocksdb_readoptions_t *how, uint32_t group,
		      struct rocks_record *out)
{
	uint8_t key[sizeof(KEY_GROUP) + 4];
	struct buf value = BUF_INIT;
	int err = rocks__read(r, how, ROCKS_META, record_key(key, group), &value);

	if (!err)
		err = rocks__record_decode(buf_slice(&value), out);
	buf_release(&value);
	return err;
}
