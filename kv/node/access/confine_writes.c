/* The mutations of a writing tenant. Trusted programs follow its pointers and obey its shared
 * records, so the rules look into values, too. fs/README.md and fs/hold/README.md have the formats.
 */
#include "base/key_kind.h"
#include "base/u64.h"
#include "base/volume_id.h"
#include "kv/layout.h"
#include "kv/node/access/confine_internal.h"

#define CHUNKS		(TENANT_FILE_SIZE_MAX / STRIPE_SIZE / FS_STRIPES_PER_CHUNK)
#define NUMBERS_MAX	(3u * 1024u) /* that a mount reserves at once */
#define META_HEAD(name) (TXN_KEY_HEAD + sizeof(name) - 1)

/* ---- numbers ---- */

static bool is_root(const struct kv_tenancy *t, uint64_t number)
{
	for (uint32_t i = 0; i < t->count; i++)
		if (t->roots[i] == number)
			return true;
	return false;
}

static bool is_inside(struct confine_trial *j, uint64_t number, uint32_t volume)
{
	j->terms.counter = u64_max(j->terms.counter, number % (1ull << VOLUME_SHIFT));
	return !(number >> 63) && volume_of(number) == volume && kv_tenancy_has(j->tenancy, volume);
}

/* Whoever deletes the target of a pointer would otherwise delete the root, whose name lies outside. */
static bool is_target(struct confine_trial *j, uint64_t number, uint32_t volume)
{
	return is_inside(j, number, volume) && !is_root(j->tenancy, number);
}

/* ---- fields ---- */

static bool changes_field(const struct txn_mut *u)
{
	return u->kind == TXN_SET || u->kind == TXN_ADD || u->kind == TXN_MAX || u->kind == TXN_TOUCH;
}

static bool meets(struct txn_field f, unsigned from, unsigned to)
{
	return f.offset < to && f.offset + f.width > from;
}

static bool is_word(const struct txn_mut *u, enum txn_mut_kind kind, unsigned offset)
{
	return u->kind == kind && !u->now && u->field.offset == offset && u->field.width == 8;
}

static bool puts_bytes(const struct txn_mut *u, size_t len)
{
	return u->kind == TXN_PUT && u->value.len == len;
}

/* ---- the records of a volume ---- */

/* @u puts an inode, or changes a field. If it reaches the pointer at @offset, it must replace all
 * of it. */
static bool keeps_pointer(struct confine_trial *j, const struct txn_mut *u, unsigned offset,
			  uint32_t volume)
{
	struct txn_field f = u->field;
	uint64_t number;

	if (u->kind == TXN_PUT)
		f = (struct txn_field){.width = FS_INODE_SIZE};
	if (!meets(f, offset, offset + 8))
		return true;
	if (f.offset > offset || f.offset + u->value.len < offset + 8)
		return false;
	number = le64_get(u->value.p + (offset - f.offset));
	if (offset == FS_INODE_PARENT_AT)
		return number == 0 || is_inside(j, number, volume);
	return is_target(j, number, volume);
}

static bool allows_inode(struct confine_trial *j, const struct txn_mut *u, uint32_t volume)
{
	bool is_whole = u->kind == TXN_PUT && u->value.len >= FS_INODE_SIZE &&
			u->value.len <= FS_INODE_SIZE + FS_SYMLINK_MAX;

	return (is_whole || changes_field(u)) && keeps_pointer(j, u, FS_INODE_DATA_ID_AT, volume) &&
	       keeps_pointer(j, u, FS_INODE_PARENT_AT, volume);
}

static_assert(FS_INODE_NAME_HASH_AT == FS_INODE_PARENT_AT + 8, "one range guards both");

/* It keeps its version and orphan flag, its type, its data id, and its parent and name hash. */
static bool allows_root(const struct txn_mut *u)
{
	return changes_field(u) && !meets(u->field, 0, FS_INODE_ORPHAN_AT + 1) &&
	       !meets(u->field, FS_INODE_TYPE_AT, FS_INODE_TYPE_AT + 2) &&
	       !meets(u->field, FS_INODE_DATA_ID_AT, FS_INODE_DATA_ID_AT + 8) &&
	       !meets(u->field, FS_INODE_PARENT_AT, FS_INODE_NAME_HASH_AT + 8);
}

static bool is_text(struct slice s)
{
	return s.len > 0 && s.len <= FS_NAME_MAX && !memchr(s.p, '\0', s.len);
}

/* Backups and restores join names into paths. */
static bool is_name(struct slice rest)
{
	struct slice name;

	if (rest.len < 8)
		return false;
	name = slice_of(rest.p + 8, rest.len - 8);
	return be64_get(rest.p) - 1 < INT64_MAX && be64_get(rest.p) % FS_TIES_MAX == 0 &&
	       is_text(name) && !memchr(name.p, '/', name.len) && !slice_eq(name, slice_str(".")) &&
	       !slice_eq(name, slice_str(".."));
}

static bool allows_dentry(struct confine_trial *j, const struct txn_mut *u, uint32_t volume)
{
	return (u->kind == TXN_PUT || (u->kind == TXN_SET && u->field.offset == 0)) &&
	       u->value.len == FS_DENTRY_SIZE && is_target(j, le64_get(u->value.p), volume);
}

static bool allows_block(const struct txn_mut *u)
{
	if (u->kind == TXN_PATCH)
		return u->number + u->value.len <= BLOCK_SIZE;
	return u->kind == TXN_CUT || (u->kind == TXN_PUT && u->value.len <= BLOCK_SIZE);
}

/* `fsck --repair` moves a record to its right place, where it might replace the root. A block may
 * lie anywhere. */
static bool is_key(struct slice key, bool of_root)
{
	struct slice rest = slice_of(key.p + TXN_KEY_HEAD, key.len - TXN_KEY_HEAD);

	if (key_kind(key) != FS_KIND_BLOCK && be16_get(key.p) != be16_get(key.p + 2))
		return false;
	switch (key_kind(key)) {
	case FS_KIND_INODE:
	case FS_KIND_LOCK: return rest.len == 0;
	case FS_KIND_DENTRY: return is_name(rest);
	case FS_KIND_XATTR: return is_text(rest);
	case FS_KIND_BLOCK:
	case FS_KIND_STRIPES: return !of_root && rest.len == 8;
	case FS_KIND_REAP:
		return !of_root && rest.len == 1 && *rest.p >= FS_REAP_INODE &&
		       *rest.p <= FS_REAP_STAGED;
	default: return false;
	}
}

static bool allows_value(struct confine_trial *j, const struct txn_mut *u, uint32_t volume)
{
	switch (key_kind(u->key)) {
	case FS_KIND_INODE: return allows_inode(j, u, volume);
	case FS_KIND_DENTRY: return allows_dentry(j, u, volume);
	case FS_KIND_BLOCK: return allows_block(u);
	case FS_KIND_STRIPES:
		return (u->kind == TXN_PUT || u->kind == TXN_OR) &&
		       u->value.len <= FS_STRIPES_CHUNK_BYTES &&
		       be64_get(u->key.p + TXN_KEY_HEAD) < CHUNKS;
	case FS_KIND_REAP: return puts_bytes(u, FS_REAP_SIZE) || changes_field(u);
	default: return u->kind == TXN_PUT || u->kind == TXN_SET;
	}
}

static bool allows_file(struct confine_trial *j, const struct txn_mut *u)
{
	uint64_t number = be64_get(u->key.p + 2);
	bool of_root = is_root(j->tenancy, number);

	if (u->kind == TXN_DELETE_RANGE)
		return !of_root && slice_has_prefix(u->to, slice_of(u->key.p, NUMBER_END));
	if (u->key.len < TXN_KEY_HEAD || !is_key(u->key, of_root))
		return false;
	if (of_root && key_kind(u->key) == FS_KIND_INODE)
		return allows_root(u);
	return u->kind == TXN_DELETE ||
	       (is_inside(j, number, volume_of(number)) && allows_value(j, u, volume_of(number)));
}

/* ---- the queue of orphans ---- */

/* Does @m have the condition that @key has the word @value at @offset? */
static bool expects(const struct txn_mini *m, struct slice key, unsigned offset, uint64_t value)
{
	for (const struct txn_cond *c = m->conds; c < m->conds + m->cond_count; c++)
		if (c->kind == TXN_FIELD && c->field.offset == offset && c->field.width == 8 &&
		    le64_get(c->value.p) == value && slice_eq(c->key, key))
			return true;
	return false;
}

static bool is_absent(const struct txn_mini *m, struct slice key)
{
	return m->cond_count > 0 && m->conds->kind == TXN_ABSENT && slice_eq(m->conds->key, key);
}

/* The number of the batch that @m appends with its first mutation; or 0. */
static uint64_t new_batch(const struct txn_mini *m)
{
	const struct txn_mut *u = m->muts;

	if (u->key.len != TXN_KEY_HEAD || !confine__is_shared(FS_KIND_QUEUE, u->key, u->to) ||
	    !is_word(u, TXN_SET, FS_QUEUE_HEAD_AT) ||
	    !expects(m, u->key, FS_QUEUE_HEAD_AT, le64_get(u->value.p) - 1))
		return 0;
	return le64_get(u->value.p);
}

/* If the head fell, or a batch of others vanished, a mount would miss the question whether it has an
 * orphan open. A new Q has the head 0, and its PUT follows a DELETE (txn_put_always). */
static bool allows_head(const struct txn_mini *m, const struct txn_mut *u)
{
	if (u->kind == TXN_DELETE ||
	    (puts_bytes(u, FS_QUEUE_SIZE) && le64_get(u->value.p + FS_QUEUE_HEAD_AT) == 0))
		return is_absent(m, u->key);
	return (u == m->muts && new_batch(m) != 0) ||
	       (is_word(u, TXN_ADD, FS_QUEUE_CHANGES_AT) && u->number == 1);
}

static bool lists_own_orphans(struct confine_trial *j, struct slice batch)
{
	if (batch.len < FS_BATCH_HEAD + 8 || batch.len % 8 != 0 ||
	    batch.len > FS_BATCH_HEAD + 8 * FS_BATCH_MAX)
		return false;
	for (size_t at = FS_BATCH_HEAD; at < batch.len; at += 8)
		if (!is_target(j, le64_get(batch.p + at), volume_of(le64_get(batch.p + at))))
			return false;
	return true;
}

static_assert(FS_BATCH_OWNER_AT == 0, "a whole batch and a SET of its owner begin alike");

/* Another tenant could not finish the batch. */
static bool may_own(const struct confine_trial *j, const struct txn_mini *m, struct slice batch)
{
	uint8_t mount[TXN_KEY_HEAD + 8] = {[NUMBER_END - 1] = 1, FS_KIND_MOUNT};

	be64_put(mount + TXN_KEY_HEAD, le64_get(batch.p));
	return le64_get(batch.p) == j->client ||
	       expects(m, slice_of(mount, sizeof(mount)), FS_MOUNT_CLEANER_AT, 0);
}

static bool allows_batch(struct confine_trial *j, const struct txn_mini *m, const struct txn_mut *u)
{
	uint64_t number = be64_get(u->key.p + TXN_KEY_HEAD);
	bool is_new = number != 0 && number == new_batch(m);

	if (!is_new && !expects(m, u->key, FS_BATCH_OWNER_AT, j->client))
		return false;
	if (u->kind == TXN_PUT)
		return is_new && lists_own_orphans(j, u->value) && may_own(j, m, u->value);
	return u->kind == TXN_DELETE ||
	       (is_word(u, TXN_SET, FS_BATCH_OWNER_AT) && may_own(j, m, u->value));
}

/* Nobody gives a tenant the batches of other volumes, because its M names a cleaner. `fsck --repair`
 * may make a cursor the head, which must not wrap. */
static bool allows_mount(const struct confine_trial *j, const struct txn_mut *u)
{
	if (be64_get(u->key.p + TXN_KEY_HEAD) != j->client)
		return false;
	if (puts_bytes(u, FS_MOUNT_SIZE))
		return le64_get(u->value.p + FS_MOUNT_CURSOR_AT) <= INT64_MAX &&
		       le64_get(u->value.p + FS_MOUNT_CLEANER_AT) == FS_CLEANER_OF_TENANT;
	return u->kind == TXN_DELETE ||
	       (is_word(u, TXN_MAX, FS_MOUNT_CURSOR_AT) && u->number <= INT64_MAX);
}

/* It may delete the H of its former sessions. */
static bool allows_hold(struct confine_trial *j, const struct txn_mut *u)
{
	uint64_t ino = be64_get(u->key.p + TXN_KEY_HEAD);

	return is_target(j, ino, volume_of(ino)) &&
	       (u->kind == TXN_DELETE ||
		(puts_bytes(u, FS_HOLD_SIZE) &&
		 be64_get(u->key.p + TXN_KEY_HEAD + 8) == j->client));
}

/* ---- the records of meta ---- */

bool confine__is_own_exclusive(const struct kv_tenancy *t, struct slice key)
{
	return key.len == META_HEAD(KV_KEY_EXCLUSIVE) + 16 &&
	       confine__is_meta(KV_KEY_EXCLUSIVE, key, (struct slice){0}) &&
	       kv_tenancy_has(t, volume_of(be64_get(key.p + key.len - 8)));
}

/* A mount that finds its own token there closes the session that the record names. */
static bool allows_exclusive(const struct confine_trial *j, const struct txn_mut *u)
{
	return u->kind == TXN_DELETE || (puts_bytes(u, 16) && le64_get(u->value.p + 8) == j->client);
}

/* A writer of an L record removes the waiters of dead sessions, and rings the bells of others. A bell
 * has the owner 0. */
static bool allows_wait(struct confine_trial *j, const struct txn_mut *u)
{
	const uint8_t *waiter = u->key.p + META_HEAD(KV_KEY_LOCK_WAIT);

	if (u->kind == TXN_DELETE)
		return true;
	return puts_bytes(u, 8) && (be64_get(waiter) == j->client || be64_get(waiter + 8) == 0) &&
	       is_inside(j, le64_get(u->value.p), volume_of(le64_get(u->value.p)));
}

/* It stands alone, so that meta's leader can pace it. */
static bool allows_reserving(struct confine_trial *j, const struct txn_mini *m)
{
	j->terms.reserves = true;
	return m->mut_count == 1 && is_word(m->muts, TXN_ADD, 0) && m->muts->number <= NUMBERS_MAX;
}

/* ---- a mutation ---- */

static bool is_record(const struct txn_mut *u, uint8_t kind, size_t rest_len)
{
	return u->key.len == TXN_KEY_HEAD + rest_len && confine__is_shared(kind, u->key, u->to);
}

static bool is_named(const struct txn_mut *u, const char *name, size_t rest_len)
{
	return u->key.len == TXN_KEY_HEAD + strlen(name) + rest_len &&
	       confine__is_meta(name, u->key, u->to);
}

enum confine_area confine__write(struct confine_trial *j, const struct txn_mini *m,
				 const struct txn_mut *u)
{
	if (confine__is_own(j->tenancy, u->key, u->to))
		return allows_file(j, u) ? AREA_FILES : AREA_NONE;
	if (is_record(u, FS_KIND_HOLD, 16))
		return allows_hold(j, u) ? AREA_HOLDS : AREA_NONE;
	if (is_record(u, FS_KIND_MOUNT, 8))
		return allows_mount(j, u) ? AREA_MOUNTS : AREA_NONE;
	if (is_record(u, FS_KIND_QUEUE, 0))
		return allows_head(m, u) ? AREA_QUEUE : AREA_NONE;
	if (is_record(u, FS_KIND_QUEUE, 8))
		return allows_batch(j, m, u) ? AREA_QUEUE : AREA_NONE;
	if (is_named(u, KV_KEY_LOCK_WAIT, 24))
		return allows_wait(j, u) ? AREA_FILES : AREA_NONE;
	if (is_named(u, KV_KEY_RENAME, 0)) /* only its version counts */
		return puts_bytes(u, 8) || is_word(u, TXN_ADD, 0) ? AREA_FILES : AREA_NONE;
	if (is_named(u, KV_KEY_INODES, 0))
		return allows_reserving(j, m) ? AREA_RECORDS : AREA_NONE;
	if (confine__is_own_exclusive(j->tenancy, u->key))
		return allows_exclusive(j, u) ? AREA_RECORDS : AREA_NONE;
	return AREA_NONE;
}
