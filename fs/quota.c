/* After a leader has refused a change for a quota. A leader sees neither all pieces of a commit,
 * nor the size of the files that it deletes. So the client works out the net change. */
#include "fs/quota.h"

#include "base/u64.h"
#include "kv/volumes.h"

#define LANES	 16u /* reads at once */
#define PAUSE_NS (200 * NS_PER_MS)
#define ASK_NS	 (10 * NS_PER_S) /* outlasts an election */

/* ---- the net change ---- */

struct balance { /* of one volume */
	struct volume_size added, freed;
	struct volume_size staged; /* is added, too, but the counters have it already */
};

struct discarded {   /* an inode or data id that counts as freed as a whole */
	uint64_t id; /* see id_of */
	UT_hash_handle hh;
};

struct net {
	struct fs *fs;
	const struct txn_mini *m;
	bool of_objects; /* the first pass looks at G records, the second at other keys */
	uint32_t next;	 /* mutation */
	int err;
	struct discarded *discarded;
	struct balance of[VOLUME_IDS];
	struct kv_volumes counted;
};

static uint64_t id_of(uint64_t number, bool data)
{
	return number << 1 | data;
}

static bool is_discarded(const struct net *n, uint64_t id)
{
	struct discarded *d = NULL;

	HASH_FIND(hh, n->discarded, &id, sizeof(id), d);
	return d != NULL;
}

static void discard(struct net *n, uint64_t id)
{
	struct discarded *d = mem_must_alloc(sizeof(*d));

	d->id = id;
	HASH_ADD(hh, n->discarded, id, sizeof(d->id), d);
}

/* Its G record frees nothing. */
static bool makes_tmpfile(const struct txn_mini *m)
{
	const struct txn_mut *last = &m->muts[m->mut_count - 1];

	return key_kind(last->key) == FS_KIND_REAP && last->kind == TXN_SET &&
	       last->field.offset == FS_F_LINKABLE.offset;
}

static int weigh_object(struct net *n, const struct txn_mut *u, const struct fs_key_parts *g,
			struct balance *b)
{
	uint64_t data_id = g->number;
	int err = 0;

	if (g->rest.p[0] == FS_REAP_STAGED)
		return u->kind == TXN_DELETE ? fs__weigh_data(n->fs, data_id, &b->staged) : 0;
	if (u->kind != TXN_PUT)
		return 0;
	if (g->rest.p[0] == FS_REAP_INODE) {
		const struct fs_node *node = fs__node_find(n->fs, g->number);

		if (node && node->opens > 0) /* it goes on counting */
			return 0;
		if (makes_tmpfile(n->m))
			return 0;
		discard(n, id_of(g->number, false));
		err = fs__weigh_inode(n->fs, g->number, &b->freed, &data_id);
	}
	if (err || !data_id || is_discarded(n, id_of(data_id, true)))
		return err;
	discard(n, id_of(data_id, true));
	return fs__weigh_data(n->fs, data_id, &b->freed);
}

static int weigh_key(struct net *n, const struct txn_mut *u, const struct fs_key_parts *p,
		     struct balance *b)
{
	struct volume_size old = {0};
	struct fs_key end;
	int err;

	if (p->kind != FS_KIND_DENTRY &&
	    is_discarded(n, id_of(p->number, p->kind == FS_KIND_BLOCK)))
		return 0;
	if (u->kind == TXN_DELETE_RANGE)
		return fs__weigh_range(n->fs, u->key, u->to, &b->freed);
	if (!volume_of_key(u->key) ||
	    (u->kind != TXN_PUT && u->kind != TXN_DELETE && u->kind != TXN_CUT))
		return 0;
	fs__key_behind(&end, u->key, false);
	err = fs__weigh_range(n->fs, u->key, fs__key_slice(&end), &old);
	b->freed.bytes += old.bytes;
	b->freed.inodes += old.inodes;
	if (u->kind != TXN_DELETE)
		volume_charge(&b->added, u->key,
			      u->kind == TXN_PUT ? u->value.len : u64_min(old.bytes, u->number));
	return err;
}

static int weigh_lane(void *ctx, uint32_t index)
{
	struct net *n = ctx;

	(void)index;
	while (!n->err && n->next < n->m->mut_count) {
		const struct txn_mut *u = &n->m->muts[n->next++];
		struct fs_key_parts p;
		int err;

		if (!fs__key_parse(u->key, &p) || p.place >= FS_PLACE_COUNT ||
		    !volume_of(p.number) || (p.kind == FS_KIND_REAP) != n->of_objects)
			continue;
		err = (n->of_objects ? weigh_object : weigh_key)(
			n, u, &p, &n->of[volume_of(p.number) - VOLUME_FIRST]);
		n->err = n->err ? n->err : err;
	}
	return n->err;
}

static int weigh_pass(struct net *n, bool of_objects)
{
	n->of_objects = of_objects;
	n->next = 0;
	return kv_fan_out((uint32_t)u64_min(LANES, n->m->mut_count), weigh_lane, n);
}

/* Its use with all the staged data, which the controller may not have seen yet. A confined mount
 * may not ask the groups, so it waits until the controller has begun and finished another sum. */
static int recount(struct net *n, uint32_t i, struct kv_volume *v)
{
	struct kv_client *c = n->fs->b.client;
	int err;

	if ((n->fs->live ? n->fs->live : n->fs)->o.volume.root) {
		err = fiber_sleep(2 * KV_VOLUMES_NS);
		return err ? err : kv_volume_ask(c, VOLUME_FIRST + i, ASK_NS, v);
	}
	err = kv_volumes_sum(c, &n->counted);
	v->used = kv_volume_less(n->counted.of[i].used, v->deleted);
	return err;
}

/* A volume may grow up to its quota, though staged data has made it look full. */
static int judge_volume(struct net *n, uint32_t i)
{
	const struct balance *b = &n->of[i];
	bool bytes = b->added.bytes + b->staged.bytes > b->freed.bytes;
	bool inodes = b->added.inodes > b->freed.inodes;
	struct volume_size used;
	struct kv_volume v;
	int err;

	if (!bytes && !inodes)
		return 0;
	err = kv_volume_ask(n->fs->b.client, VOLUME_FIRST + i, ASK_NS, &v);
	if (!err && b->staged.bytes)
		err = recount(n, i, &v);
	if (err)
		return err;
	used = v.used;
	bytes &= v.quota.bytes && used.bytes + b->added.bytes > v.quota.bytes + b->freed.bytes;
	inodes &=
		v.quota.inodes && used.inodes + b->added.inodes > v.quota.inodes + b->freed.inodes;
	return bytes || inodes ? ERR_QUOTA : 0;
}

/* 0: the net change of @m fits. The conditions of @m fail if the weighed files change meanwhile. */
static int judge_net(struct fs *fs, const struct txn_mini *m)
{
	struct discarded *d, *next;
	struct net *n;
	int err;

	for (uint32_t i = 0; i < m->mut_count; i++)
		if (m->muts[i].kind == TXN_PATCH || m->muts[i].kind == TXN_MAX)
			return ERR_QUOTA; /* a write: its group has judged it exactly */
	n = mem_must_alloc(sizeof(*n));
	n->fs = fs;
	n->m = m;
	err = weigh_pass(n, true);
	if (!err)
		err = weigh_pass(n, false);
	for (uint32_t i = 0; !err && i < VOLUME_IDS; i++)
		err = judge_volume(n, i);
	d = n->discarded;
	HASH_CLEAR(hh, n->discarded);
	for (; d; d = next) {
		next = d->hh.next;
		mem_free(d);
	}
	mem_free(n);
	return err;
}

/* ---- further tries ---- */

void fs__add_intent(struct txn_mini *m, struct slice beside, enum intent intent)
{
	uint8_t key[INTENT_KEY_SIZE];

	CHECK(beside.p && beside.len >= 2);
	txn_if_absent(m, intent_key(key, beside, intent));
}

int fs__exec_overwrite(struct fs_op *op)
{
	uint32_t conds = op->m.cond_count;
	int err;

	if (op->m.mut_count > 0)
		fs__add_intent(&op->m, op->m.muts[0].key, INTENT_OVERWRITES);
	err = fs__op_exec(op);
	op->m.cond_count = conds;
	return err;
}

/* A new stamp far below the estimate shows that the monotonic clock has jumped. */
static void note_stamp(struct fs *fs, uint64_t stamp)
{
	struct half_clock *c = &fs->store_clock;
	uint64_t now = env_mono_ns(fs->b.env);

	if (stamp > c->seen_ns && half_clock_read(c, now) > stamp + NS_PER_S)
		*c = (struct half_clock){0};
	half_clock_raise(c, stamp, now);
}

static int execute(struct fs_op *op, const struct txn_large *l)
{
	struct txn_executor *x = op->fs->b.executor;
	bool changes = op->m.mut_count > 0 && op->m.purpose == TXN_FOR_PROGRAM;
	int err = changes ? fs__exclusive_check(op->fs) : 0;

	if (err)
		return l && err != ERR_SESSION ? ERR_CANCELED : err; /* a commit has had no effect */
	err = l ? x->commit(x, l, &op->r) : fs__exec_with_grace(op);
	if (!err && op->m.mut_count > 0)
		note_stamp(op->fs, op->r.stamp);
	return err;
}

static struct slice first_counted_key(const struct txn_mini *m)
{
	for (uint32_t i = 0; i < m->mut_count; i++)
		if (volume_of_key(m->muts[i].key))
			return m->muts[i].key;
	return (struct slice){0};
}

/* The caller's locks and staged data may have ended with @session. */
static int try_again(struct fs_op *op, const struct txn_large *l, uint64_t session, bool anyway)
{
	uint32_t conds = op->m.cond_count;
	int err = op->m.large || conds < TXN_CONDS_MAX ? judge_net(op->fs, &op->m) : ERR_QUOTA;

	if (session != op->fs->b.session)
		return ERR_SESSION;
	if (err && err != ERR_QUOTA)
		return l ? ERR_CANCELED : ERR_QUOTA; /* both say that it had no effect */
	if (err && !anyway)
		return err;
	if (!err)
		fs__add_intent(&op->m, first_counted_key(&op->m), INTENT_FITS);
	err = execute(op, l);
	op->m.cond_count = conds;
	return err;
}

int fs__exec_within_quota(struct fs_op *op, const struct txn_large *l)
{
	struct fs *fs = op->fs;
	uint64_t session = fs->b.session, until_ns;
	uint32_t volume;
	int err = execute(op, l);

	volume = err == ERR_QUOTA && fs->b.client ? volume_of_key(first_counted_key(&op->m)) : 0;
	if (!volume)
		return err;
	until_ns = env_mono_ns(fs->b.env);
	until_ns += kv_volume_freeing_ns(fs->b.client, volume);
	err = try_again(op, l, session, false);
	while (err == ERR_QUOTA && env_mono_ns(fs->b.env) < until_ns) {
		if (fiber_sleep(PAUSE_NS) != 0)
			break;
		err = try_again(op, l, session, true);
	}
	return err;
}
