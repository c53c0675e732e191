/* The record that names a directory's owner, and the check before each change (EXCLUSIVE.md). */
#include "fs/fence/fs_exclusive.h"

#include <inttypes.h>

#include "base/bytes.h"
#include "fs/fs_internal.h"
#include "fs/names/by_number.h"
#include "kv/layout.h"
#include "kv/session.h"
#include "kv/succession.h"

#define OWNER_SIZE    16u
#define RETRY_NS      (250 * NS_PER_MS)
#define SWEEP_RECORDS 8u

struct owner { /* all zero: there is no record */
	uint64_t token, session, version;
};

/* ---- the record ---- */

/* The hash gives each sweep other neighbours. */
static void owner_key(const struct fs *fs, fs_ino dir, struct fs_key *k)
{
	fs__meta_key(k, KV_KEY_EXCLUSIVE);
	fs__key_u64(k, fs_fingerprint(fs, dir));
	fs__key_u64(k, dir);
}

static int read_key(struct fs_op *op, const struct fs_key *k)
{
	int err;

	fs__op_reset(op);
	txn_get(&op->m, fs__key_slice(k));
	err = fs__op_read(op);
	return err ? err : fs__op_value(op, 0)->status;
}

static int read_owner(struct fs_op *op, fs_ino dir, struct owner *o)
{
	const struct txn_value *v;
	struct fs_key k;
	int err;

	*o = (struct owner){0};
	owner_key(op->fs, dir, &k);
	err = read_key(op, &k);
	if (err)
		return err == ERR_NOT_FOUND ? 0 : err;
	v = fs__op_value(op, 0);
	if (v->value.len < OWNER_SIZE)
		return ERR_CORRUPT;
	*o = (struct owner){le64_get(v->value.p), le64_get(v->value.p + 8), v->version};
	return 0;
}

/* ERR_EXISTS, with the record in @op, while some group may still accept the session's requests. */
static int check_ended(struct fs_op *op, uint64_t session)
{
	struct fs_key k;
	int err;

	fs__meta_key(&k, KV_KEY_SESSION);
	fs__key_u64(&k, session);
	err = read_key(op, &k);
	if (err)
		return err == ERR_NOT_FOUND ? 0 : err;
	return ERR_EXISTS;
}

/* Not through fs__op_exec, which waits in a pause: the pause may be waiting for the caller. */
static int write_owner(struct fs_op *op, fs_ino dir, const struct owner *o)
{
	uint8_t value[OWNER_SIZE];
	struct fs_key k;
	int err;

	CHECK(o->token != 0 && o->session != 0);
	if (o->session != op->fs->b.session)
		return ERR_SESSION;
	le64_put(value, o->token);
	le64_put(value + 8, o->session);
	owner_key(op->fs, dir, &k);
	fs__op_reset(op);
	op->m.purpose = TXN_FOR_RECORDS;
	txn_if_version(&op->m, fs__key_slice(&k), o->version);
	txn_put_always(&op->m, fs__key_slice(&k), slice_of(value, sizeof(value)));
	err = txn_exec(op->fs->b.executor, &op->m, &op->r);
	return err == ERR_CONDITION ? ERR_ABORTED : err;
}

/* ---- taking ---- */

/* Deletes records of removed directories. After an error, it leaves them to later mounts. */
static void sweep(struct fs *fs, struct fs_task *t)
{
	struct fs_key k, end;
	struct fs_inode rec;
	struct fs_op op;
	uint32_t count;

	fs__meta_key(&k, KV_KEY_EXCLUSIVE);
	fs__key_after(&end, &k);
	owner_key(fs, fs->exclusive.own.dir, &k);
	fs__op_begin(&op, fs);
	txn_scan(&op.m, fs__key_slice(&k), fs__key_slice(&end), SWEEP_RECORDS);
	count = fs__op_read(&op) == 0 ? op.r.reads[0].item_count : 0;
	for (uint32_t i = 0; i < count && !t->stop; i++) {
		struct slice key = op.r.reads[0].items[i].key;
		fs_ino dir = be64_get(key.p + key.len - sizeof(dir));

		k.len = 0;
		fs__key_bytes(&k, key); /* a tenant may have written it with a wrong hash */
		if (fs__inode_get(fs, dir, &rec) == ERR_STALE)
			(void)fs__delete_record(fs, &k, TXN_FOR_RECORDS);
	}
	fs__op_end(&op);
}

static int name_owner(struct slice record, uint64_t session, struct msg *m)
{
	size_t head = record.len < KV_SESSION_HEAD ? record.len : KV_SESSION_HEAD;

	return msg_set(m, ERR_EXISTS,
		       "the directory is in exclusive use by %.*s (session %" PRIu64
		       "): unmount it there, or wait until that session has expired",
		       (int)(record.len - head), head ? (const char *)record.p + head : "", session);
}

static int try_take(struct fs_op *op, const struct fs_exclusive *x, struct msg *m)
{
	struct owner o;
	int err = read_owner(op, x->dir, &o);

	if (!err && o.session)
		err = check_ended(op, o.session);
	if (err == ERR_EXISTS)
		return name_owner(fs__op_value(op, 0)->value, o.session, m);
	o.token = x->token;
	o.session = op->fs->b.session;
	return err ? err : write_owner(op, x->dir, &o);
}

int fs_exclusive_take(struct fs *fs, struct fs_exclusive *x, uint64_t wait_ns, struct msg *m)
{
	uint64_t end_ns = wait_ns ? env_mono_ns(fs->b.env) + wait_ns : FIBER_NO_DEADLINE;
	struct fs_op op;
	int err;

	if (fs->o.read_only)
		return 0;
	x->token = env_random(fs->b.env) | 1;
	fs__op_begin(&op, fs);
	do
		err = try_take(&op, x, m);
	while (fs__op_again(&op, &err) ||
	       (err == ERR_EXISTS && env_mono_ns(fs->b.env) < end_ns && fiber_sleep(RETRY_NS) == 0));
	fs__op_end(&op);
	if (err == ERR_EXISTS)
		return err;
	if (err)
		return msg_set(m, err, "cannot take the directory for exclusive use: %s", err_text(err));
	m->text[0] = '\0';
	fs_exclusive_inherit(fs, x);
	fs__exclusive_renew(fs);
	if (!fs->o.volume.root)
		(void)fs__background(fs, sweep, 0);
	return 0;
}

void fs_exclusive_inherit(struct fs *fs, const struct fs_exclusive *x)
{
	CHECK(!fs->view && fs->exclusive.own.token == 0);
	fs->exclusive.own = *x;
}

/* ---- keeping ---- */

static int lose(struct fs *fs)
{
	if (!fs->exclusive.is_lost)
		fs->exclusive.own.lost(fs->o.session_ctx);
	fs->exclusive.is_lost = fs->o.read_only = true;
	return ERR_READ_ONLY;
}

/* The next owner waits only for the recorded session, so all earlier ones must be closed. */
static int try_renew(struct fs_op *op, uint64_t session)
{
	struct fs *fs = op->fs;
	struct owner o;
	int err = read_owner(op, fs->exclusive.own.dir, &o);

	if (err)
		return err;
	if (o.token != fs->exclusive.own.token)
		return lose(fs);
	if (session != fs->b.session) /* the record may name the next one */
		return ERR_SESSION;
	if (o.session == session)
		return 0;
	err = check_ended(op, o.session);
	if (err == ERR_EXISTS)
		err = fs->b.client ? kv_client_fence(fs->b.client, o.session) : ERR_BUSY;
	o.session = session;
	return err ? err : write_owner(op, fs->exclusive.own.dir, &o);
}

int fs__exclusive_check(struct fs *fs)
{
	uint64_t session = fs->b.session;
	struct fs_op op;
	int err;

	if (fs->exclusive.is_lost)
		return ERR_READ_ONLY;
	if (fs->exclusive.own.token == 0 || fs->exclusive.session == session)
		return 0;
	fs__op_begin(&op, fs);
	do
		err = try_renew(&op, session);
	while (fs__op_again(&op, &err));
	fs__op_end(&op);
	if (session != fs->b.session)
		return ERR_SESSION;
	if (!err)
		fs->exclusive.session = session;
	return err;
}

static void renewer(struct fs *fs, struct fs_task *t)
{
	while (fs__exclusive_check(fs) != 0 && !fs->exclusive.is_lost && t->arg == fs->epoch &&
	       fs__task_sleep(t, RETRY_NS))
		;
}

void fs__exclusive_renew(struct fs *fs)
{
	if (fs->exclusive.own.token)
		(void)fs__background(fs, renewer, fs->epoch);
}
