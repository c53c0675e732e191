/* The janitor deletes the holds that readers have released, and those that they must lose
 * (README.md, "Readers"). */
#include "base/bytes.h"
#include "base/u64.h"
#include "fs/hold/hold.h"
#include "fs/lock/lock_internal.h"
#include "kv/volumes.h"

constexpr uint64_t FRESH_NS = 500 * NS_PER_MS; /* then the janitor asks for the free space again */
constexpr uint64_t KEPT_NS = 2 * NS_PER_S;     /* a verdict counts for so much longer */
/* Space is short when less than the lesser of these two is free. */
constexpr uint64_t SHORT_PART = 8;
constexpr uint64_t SHORT_BYTES = HOLD_LAZY_FREE;

struct verdict { /* on the store, or on one volume */
	uint64_t until_ns;
	bool is_short;
};

struct hold_patrol {
	const struct kv_janitor *janitor;
	uint64_t rounds, heads[HOLD_PATROL_LAG]; /* of the queue, in the last rounds */
	struct verdict store, volumes[VOLUME_IDS];
};

void hold__patrol_begin(struct fs *fs, const struct kv_janitor *j)
{
	fs->holds->patrol = mem_must_alloc(sizeof(*fs->holds->patrol));
	fs->holds->patrol->janitor = j;
}

static bool is_reader(const struct fs *fs, uint64_t session)
{
	const struct kv_janitor *j = fs->holds->patrol->janitor;

	return session != 0 && j->is_reader(j->node, session);
}

/* ---- space ---- */

static bool is_little(uint64_t free, uint64_t total)
{
	return free < u64_min(total / SHORT_PART, SHORT_BYTES);
}

static bool is_near(uint64_t used, uint64_t quota)
{
	return is_little(quota - u64_min(used, quota), quota);
}

/* Without an answer, the last verdict stands. @volume 0 is the store. */
static void weigh(struct fs *fs, uint32_t volume)
{
	struct hold_patrol *p = fs->holds->patrol;
	struct verdict *v = volume ? &p->volumes[volume - VOLUME_FIRST] : &p->store;
	struct kv_volume use;
	struct kv_space space;

	if (env_mono_ns(fs->b.env) < v->until_ns)
		return;
	if (volume && kv_volume_ask(fs->b.client, volume, FRESH_NS, &use) == 0)
		v->is_short = is_near(use.used.bytes, use.quota.bytes) ||
			      is_near(use.used.inodes, use.quota.inodes);
	else if (!volume && kv_client_space(fs->b.client, &space) == 0)
		v->is_short = is_little(space.free, space.total);
	v->until_ns = env_mono_ns(fs->b.env) + FRESH_NS;
}

static bool is_short(const struct fs *fs, const struct verdict *v)
{
	return v->is_short && env_mono_ns(fs->b.env) < v->until_ns + KEPT_NS;
}

static bool is_needed(const struct fs *fs, fs_ino ino)
{
	const struct hold_patrol *p = fs->holds->patrol;

	return is_short(fs, &p->store) ||
	       (volume_of(ino) && is_short(fs, &p->volumes[volume_of(ino) - VOLUME_FIRST]));
}

/* Else a faulty reader could keep a file for ever, by writing its H again at once. */
bool hold__is_overruled(const struct fs *fs, fs_ino ino, uint64_t session)
{
	return fs->holds->patrol && is_needed(fs, ino) && is_reader(fs, session);
}

/* ---- cursors ---- */

static uint64_t head_before(const struct hold_patrol *p, unsigned rounds)
{
	return p->heads[(p->rounds + HOLD_PATROL_LAG - rounds) % HOLD_PATROL_LAG];
}

/* Where a reader's cursor must be by now; at least @cursor. */
static uint64_t due_cursor(struct fs *fs, uint64_t cursor)
{
	const struct hold_patrol *p = fs->holds->patrol;
	uint64_t hurried = head_before(p, HOLD_PATROL_HURRY);

	if (cursor >= hurried)
		return cursor;
	weigh(fs, 0);
	return is_short(fs, &p->store) ? hurried : u64_max(cursor, head_before(p, HOLD_PATROL_LAG));
}

static int move_cursor(struct fs *fs, uint64_t session, uint64_t cursor)
{
	struct fs_key k;
	struct fs_op op;
	int err;

	fs__key_mount(&k, session);
	fs__op_begin(&op, fs);
	txn_max(&op.m, fs__key_slice(&k), FS_F_CURSOR, cursor);
	err = fs__op_exec_for(&op, TXN_FOR_RECORDS);
	fs__op_end(&op);
	return err == ERR_ABSENT_RECORD ? 0 : err;
}

/* Adds to @timely, in order, the readers that have joined and do not lag. */
static int push_laggards(struct fs *fs, struct hold_list *timely)
{
	struct hold_patrol *p = fs->holds->patrol;
	struct hold_mounts m = {};
	int err = hold__mounts_read(fs, &m);

	for (uint32_t i = 0; !err && i < m.count; i++) {
		const struct hold_mount *o = &m.v[i];
		uint64_t due;

		if (!is_reader(fs, o->session))
			continue;
		due = due_cursor(fs, o->rec.cursor);
		if (due == o->rec.cursor) {
			hold__add(timely, o->session);
			continue;
		}
		p->janitor->loses_holds(o->session, "it lags behind the deletions");
		err = move_cursor(fs, o->session, due);
	}
	p->heads[p->rounds++ % HOLD_PATROL_LAG] = fs->holds->queue.head;
	hold__mounts_release(&m);
	return err;
}

/* ---- holds ---- */

struct holder {
	uint64_t session;
	struct hold_list open, released;
	UT_hash_handle hh;
};

struct round {
	struct fs *fs;
	struct holder *holders;
};

static bool note_hold(void *round, const struct txn_item *it)
{
	struct round *r = round;
	struct holder *h;
	uint64_t session;

	if (it->key.len != FS_KEY_HEAD + 16u || it->value.len != FS_HOLD_SIZE)
		return true;
	session = be64_get(it->key.p + FS_KEY_HEAD + 8);
	if (!is_reader(r->fs, session))
		return true;
	HASH_FIND(hh, r->holders, &session, sizeof(session), h);
	if (!h) {
		h = mem_must_alloc(sizeof(*h));
		h->session = session;
		HASH_ADD(hh, r->holders, session, sizeof(h->session), h);
	}
	hold__add(le64_get(it->value.p) == FS_HOLD_RELEASED ? &h->released : &h->open,
		  be64_get(it->key.p + FS_KEY_HEAD));
	return true;
}

static int take_holds(struct fs *fs, struct holder *h, bool is_timely)
{
	uint32_t released = h->released.count;

	for (uint32_t i = 0; i < h->open.count; i++) {
		if (is_timely) {
			weigh(fs, 0);
			weigh(fs, volume_of(h->open.v[i]));
		}
		if (!is_timely || is_needed(fs, h->open.v[i]))
			hold__add(&h->released, h->open.v[i]);
	}
	if (is_timely && h->released.count > released)
		fs->holds->patrol->janitor->loses_holds(h->session, "space is short");
	return h->released.count > 0 ? hold__take_from(fs, &h->released, h->session) : 0;
}

/* A faulty reader can make each round long, and must not gain time to lag by that. */
static void count_long_round(struct hold_patrol *p, uint64_t ns)
{
	uint64_t head = head_before(p, 1);

	for (uint64_t more = u64_min(ns / HOLD_PATROL_NS, HOLD_PATROL_LAG); more > 0; more--)
		p->heads[p->rounds++ % HOLD_PATROL_LAG] = head;
}

/* A reader has its M before its first H, so the H are read first. The next round finds what an
 * error has left. */
void hold__patrol(struct fs *fs)
{
	struct round r = {.fs = fs};
	struct hold_list timely = {};
	struct holder *h, *next;
	uint64_t begin_ns;
	int err = hold__scan(fs, FS_KIND_HOLD, NULL, false, note_hold, &r);

	if (!err)
		err = push_laggards(fs, &timely);
	begin_ns = env_mono_ns(fs->b.env);
	HASH_ITER(hh, r.holders, h, next) {
		if (!err)
			(void)take_holds(fs, h, hold__has(&timely, h->session));
		HASH_DEL(r.holders, h);
		hold__release(&h->open);
		hold__release(&h->released);
		mem_free(h);
	}
	count_long_round(fs->holds->patrol, env_mono_ns(fs->b.env) - begin_ns);
	hold__release(&timely);
}

/* ---- waits for locks ---- */

/* A reader drops the waiters of ended sessions from a lock record, but may not delete their keys.
 */
int hold__drop_ended_waits(struct fs *fs)
{
	struct hold_list sessions = {0};
	struct fs_key from, to;
	struct fs_lock who;
	struct fs_op op;
	fs_ino ino;
	int err;

	lock__index_range(&from, &to);
	fs__op_begin(&op, fs);
	txn_scan(&op.m, fs__key_slice(&from), fs__key_slice(&to), TXN_SCAN_ITEMS_MAX);
	err = fs__op_read(&op);
	for (uint32_t i = 0; !err && i < op.r.reads[0].item_count; i++)
		hold__add(&sessions,
			  lock__index_parse(&op.r.reads[0].items[i], &who, &ino) ? who.session : 0);
	if (sessions.count > 0)
		err = hold__forget_strays(fs, &sessions);
	for (uint32_t i = 0; !err && i < sessions.count; i++) {
		if (sessions.v[i] != 0 || !lock__index_parse(&op.r.reads[0].items[i], &who, &ino))
			continue;
		lock__index_key(&from, &who);
		err = fs__delete_record(fs, &from, TXN_FOR_RECORDS);
	}
	fs__op_end(&op);
	hold__release(&sessions);
	return err;
}
