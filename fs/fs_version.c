/* The version of the file system: reading it, raising it, and holding numbers to it. */
#include "fs/fs_internal.h"
#include "kv/kv.h"
#include "kv/layout.h"

static int read_record(struct fs *fs, struct fs_system *out)
{
	struct fs_key k;
	struct fs_op op;
	int err;

	fs__op_begin(&op, fs);
	fs__key_system(&k);
	txn_get(&op.m, fs__key_slice(&k));
	err = fs__op_read(&op);
	if (!err)
		err = fs__op_value(&op, 0)->status;
	if (!err)
		err = fs__system_decode(fs__op_value(&op, 0)->value, out);
	fs__op_end(&op);
	if (!err)
		fs->is_version_3 = out->version == FS_VERSION_NEAR;
	return err;
}

int fs__read_system(struct fs *fs, uint32_t *version, struct msg *m)
{
	struct fs_system sys;
	int err = read_record(fs, &sys);

	if (err == ERR_NOT_FOUND)
		return msg_set(m, ERR_NOT_READY, "the store holds no file system yet");
	if (err == ERR_READ_ONLY)
		return msg_set(m, err,
			       "the store is a standby: mount it to read its steps, or see `paxfs "
			       "mirror`");
	if (err)
		return msg_set(m, err, "reading the file system's record: %s", err_text(err));
	if (sys.version < FS_FORMAT_OLDEST || sys.version > FS_VERSION_NEAR)
		return msg_set(m, ERR_UNSUPPORTED,
			       "the file system has format version %u, this program knows %u",
			       sys.version, FS_VERSION_NEAR);
	memcpy(fs->hash_key, sys.hash_key, sizeof(fs->hash_key));
	*version = sys.version;
	return 0;
}

int fs_read_version(const struct fs_backend *b, uint32_t *version, struct msg *m)
{
	struct fs fs = {.b = *b};

	return fs__read_system(&fs, version, m);
}

/* ---- raising ---- */

/* ERR_CONDITION: the field no longer has the value @from. */
static int replace_field(struct fs *fs, const struct fs_key *k, struct txn_field field, uint64_t from,
			 uint64_t to)
{
	struct fs_op op;
	int err;

	CHECK(from < to); /* neither version nor counter ever falls */
	fs__op_begin(&op, fs);
	do {
		fs__op_reset(&op);
		txn_if_field_u64(&op.m, fs__key_slice(k), field, from);
		txn_set_u64(&op.m, fs__key_slice(k), field, to);
		err = fs__op_exec(&op);
	} while (fs__op_again(&op, &err));
	fs__op_end(&op);
	return err;
}

/* A faster program may have raised it further than this one knows, so each try reads it again. */
static int raise_to(struct fs *fs, uint32_t wanted, struct msg *m)
{
	uint32_t version = 0;
	struct fs_key k;
	int err;

	fs__key_system(&k);
	do {
		err = fs__read_system(fs, &version, m);
		if (err || version >= wanted || fs->o.read_only)
			return err;
		err = replace_field(fs, &k, FS_F_FORMAT, version, wanted);
	} while (err == ERR_CONDITION);
	return err ? msg_set(m, err, "raising the file system's format version from %u to %u: %s",
			     version, wanted, err_text(err))
		   : 0;
}

int fs__settle_version(struct fs *fs, struct msg *m)
{
	return raise_to(fs, FS_FORMAT_VERSION, m);
}

/* The version rises before the counter, so it is read last. */
static int read_both(struct fs *fs, uint32_t *version, uint64_t *counter, struct msg *m)
{
	int err = fs__counter_get(fs, counter);

	if (err)
		return msg_set(m, err, "cannot read the counter of inode numbers: %s", err_text(err));
	return fs__read_system(fs, version, m);
}

int fs_read_upgrade(const struct fs_backend *b, uint32_t *version, bool *is_raised, struct msg *m)
{
	struct fs fs = {.b = *b};
	uint64_t counter = 0;
	int err = read_both(&fs, version, &counter, m);

	if (!err)
		*is_raised = *version == FS_VERSION_NEAR && counter >= FS_COUNTER_STEP;
	return err;
}

int fs_raise_version(const struct fs_backend *b, struct msg *m)
{
	struct fs fs = {.b = *b};
	uint64_t counter = 0;
	uint32_t version = 0;
	int err = read_both(&fs, &version, &counter, m);

	if (err || version == FS_VERSION_NEAR)
		return err;
	if (counter >= FS_COUNTER_STEP / 2) /* volumes keep a quarter of their numbers */
		return msg_set(m, ERR_RANGE, "the file system has used too many inode numbers for "
					     "version 3: restore a backup into a new store");
	return raise_to(&fs, FS_VERSION_NEAR, m);
}

static int raise_counter(const struct fs_backend *b, struct msg *m)
{
	struct fs fs = {.b = *b};
	uint64_t counter = 0;
	struct fs_key k;
	int err;

	fs__meta_key(&k, KV_KEY_INODES);
	do {
		err = fs__counter_get(&fs, &counter);
		if (!err && counter < FS_COUNTER_STEP)
			err = replace_field(&fs, &k, FS_F_COUNTER, counter, counter + FS_COUNTER_STEP);
	} while (err == ERR_CONDITION);
	return err ? msg_set(m, err, "cannot raise the counter of inode numbers: %s", err_text(err)) : 0;
}

int fs_raise_both(const struct fs_backend *b, struct msg *m)
{
	struct fs fs = {.b = *b};
	int err = raise_to(&fs, FS_VERSION_NEAR, m);

	return err ? err : raise_counter(b, m);
}

/* A rescue lifts the counter above each number that has survived. So a low counter proves that no
 * file has near stripes. */
int fs_restore_version(const struct fs_backend *b, struct msg *m)
{
	struct fs fs = {.b = *b};
	uint64_t counter = 0;
	uint32_t version = 0;
	int err = read_both(&fs, &version, &counter, m);

	if (err || (version < FS_VERSION_NEAR && counter < FS_COUNTER_STEP))
		return err;
	return fs_raise_both(b, m);
}

/* A standby refuses reads of its live keys, but a condition tells the version. */
int fs_raise_sealed(const struct fs_backend *b, struct msg *m)
{
	struct fs fs = {.b = *b};
	int err = ERR_CONDITION;
	struct fs_key k;

	fs__key_system(&k);
	for (uint32_t from = FS_FORMAT_OLDEST; err == ERR_CONDITION && from < FS_VERSION_NEAR; from++)
		err = replace_field(&fs, &k, FS_F_FORMAT, from, FS_VERSION_NEAR);
	if (!err || err == ERR_CONDITION)
		return 0;
	return msg_set(m, err, "cannot raise the file system's format version: %s", err_text(err));
}

/* ---- numbers that only version 3 may have ---- */

bool fs_key_needs_version_3(struct slice key)
{
	struct fs_key_parts p;

	return fs__key_parse(key, &p) && (p.kind == FS_KIND_INODE || p.kind == FS_KIND_BLOCK) &&
	       fs_counter_of(p.number) >= FS_COUNTER_STEP;
}

static bool any_needs_version_3(const struct txn_mini *m)
{
	for (uint32_t i = 0; i < m->read_count; i++)
		if (m->reads[i].kind == TXN_GET && fs_key_needs_version_3(m->reads[i].key))
			return true;
	for (uint32_t i = 0; i < m->mut_count; i++)
		if (fs_key_needs_version_3(m->muts[i].key))
			return true;
	return false;
}

/* A snapshot has its own version, but shares the counter with the present file system. */
static int read_present_record(struct fs *fs, struct fs_system *out)
{
	struct fs present = {.b = fs->b};
	int err;

	if (fs->b.client)
		present.b.executor = kv_client_executor(fs->b.client);
	err = read_record(&present, out);
	fs->is_version_3 = present.is_version_3;
	return err;
}

/* The version has usually risen since the mount began. A number above the counter is damage, which
 * the caller may look at. The version rises before the counter, so it is read last. */
int fs__check_numbers(struct fs *fs, const struct txn_mini *m)
{
	struct fs_system sys;
	uint64_t counter = 0;
	int err;

	if (fs->live)
		fs = fs->live;
	if (fs->is_version_3 || !any_needs_version_3(m))
		return 0;
	err = read_record(fs, &sys);
	if (err || fs->is_version_3)
		return err;
	err = fs__counter_get(fs, &counter);
	if (err || counter < FS_COUNTER_STEP)
		return err == ERR_NOT_FOUND || err == ERR_CORRUPT ? 0 : err;
	err = read_present_record(fs, &sys);
	return err || fs->is_version_3 ? err : ERR_UNSUPPORTED;
}
