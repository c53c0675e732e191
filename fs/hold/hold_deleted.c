/* For the controller of quotas: what the orphans cost that wait in a batch, and that no mount is
 * known to hold (docs/internals/quotas.md). It only reads. */
#include "base/u64.h"
#include "fs/hold/hold.h"
#include "fs/quota.h"
#include "fs/volume.h"

#define PAUSE_NS      (KV_VOLUMES_NS / 2) /* between two passes, */
#define PAUSE_EACH_NS (5 * NS_PER_US)	  /* and more for each queued orphan */
#define PASS_NS	      NS_PER_S		  /* then the next pass weighs the rest */
#define AGAIN_NS      NS_PER_S
#define AGAIN_NS_MAX  (600 * NS_PER_S)
#define FAILED_NS     (10 * NS_PER_S)	  /* so that one silent group delays no other */
#define ORPHANS_MAX   (1u << 20)	  /* further ones go on counting */

struct queued {
	fs_ino ino;
	uint64_t data_id;
	uint64_t pass;	 /* the last that found it in a batch, and without a hold */
	uint64_t due_ns; /* when to weigh it */
	struct volume_size size; /* at the places of its numbers */
	/* The other stripes with data, ascending, and the bytes of all up to each. */
	struct hold_list stripes, sums;
	uint64_t last_stripe; /* that was weighed */
	bool weighed;
	UT_hash_handle hh;
};

struct tally {
	struct fs *fs;
	struct queued *orphans;
	uint64_t pass, begun_ns, end_ns, listed;
	struct volume_size sums[VOLUME_IDS];
	const uint8_t *full;
	bool asked[GROUPS_MAX], claimed[FS_PLACE_COUNT]; /* in this pass */
};

static struct queued *find(const struct tally *t, fs_ino ino)
{
	struct queued *q = NULL;

	HASH_FIND(hh, t->orphans, &ino, sizeof(ino), q);
	return q;
}

/* While all mounts answer, a batch is gone by the next pass, and so costs no read. */
static bool take_batch(void *ctx, const struct txn_item *it)
{
	struct tally *t = ctx;
	uint64_t owner;
	uint32_t count;

	if (it->key.len != FS_KEY_HEAD + 8u || fs__batch_decode(it->value, &owner, &count))
		return true;
	t->listed += count;
	for (size_t i = 0; i < count; i++) {
		fs_ino ino = le64_get(it->value.p + FS_BATCH_HEAD + 8 * i);
		struct queued *q = find(t, ino);

		if (!q && volume_of(ino) && HASH_COUNT(t->orphans) < ORPHANS_MAX) {
			q = mem_must_alloc(sizeof(*q));
			q->ino = ino;
			q->due_ns = t->begun_ns + PAUSE_NS;
			HASH_ADD(hh, t->orphans, ino, sizeof(q->ino), q);
		}
		if (q)
			q->pass = t->pass;
	}
	return true;
}

static bool take_hold(void *ctx, const struct txn_item *it)
{
	struct queued *q = NULL;

	if (it->key.len == FS_KEY_HEAD + 16u)
		q = find(ctx, be64_get(it->key.p + FS_KEY_HEAD));
	if (q)
		q->pass = 0;
	return true;
}

static void take_claim(void *ctx, const struct txn_claim *k, bool wanted)
{
	(void)wanted;
	((struct tally *)ctx)->claimed[k->place % FS_PLACE_COUNT] = true;
}

/* ERR_WOULD_BLOCK: a mount has claimed @place. A read would end that claim, or the session of a
 * silent mount. Only a full volume is worth that, and only once. */
static int may_read(struct tally *t, const struct queued *q, uint16_t place)
{
	struct fs_key k;
	uint32_t group;
	int err;

	if (t->full[volume_of(q->ino) - VOLUME_FIRST] && !q->weighed)
		return 0;
	fs__key_head(&k, place, q->ino, FS_KIND_INODE);
	group = t->fs->b.group_of(t->fs->b.ctx, fs__key_slice(&k));
	err = t->asked[group] ? 0 : kv_client_claims(t->fs->b.client, group, take_claim, t);
	t->asked[group] = !err;
	return !err && t->claimed[place] ? ERR_WOULD_BLOCK : err;
}

static int weigh_stripe(struct tally *t, const struct queued *q, uint64_t stripe,
			struct volume_size *sum)
{
	int err = may_read(t, q, fs__stripe_place(q->data_id, stripe));
	struct fs_key from, to;

	fs__range_blocks(&from, &to, q->data_id, stripe * FS_BLOCKS_PER_STRIPE, UINT64_MAX);
	return err ? err : fs__weigh_range(t->fs, fs__key_slice(&from), fs__key_slice(&to), sum);
}

static uint64_t far_bytes(const struct queued *q)
{
	return q->sums.count > 0 ? q->sums.v[q->sums.count - 1] : 0;
}

/* A reaper begins at the tail, so a binary search finds how far it has come. */
static int forget_reaped(struct tally *t, struct queued *q)
{
	uint32_t kept = 0, at = q->stripes.count - 1;

	for (; kept < q->stripes.count; at = (kept + q->stripes.count) / 2) {
		struct volume_size size = {0};
		int err = weigh_stripe(t, q, q->stripes.v[at], &size);

		if (err)
			return err;
		if (size.bytes > 0)
			kept = at + 1;
		else
			q->stripes.count = q->sums.count = at;
	}
	return 0;
}

/* Weighs each stripe once. ERR_WOULD_BLOCK also when the pass is over: the next one goes on. */
static int weigh_far_stripes(struct tally *t, struct queued *q)
{
	struct fs_stripe_set far = {0};
	int err = fs__stripes_get(t->fs, q->data_id, &far);

	for (uint32_t i = 0; !err && i < far.count; i++) {
		struct volume_size size = {0};

		if (far.stripes[i] <= q->last_stripe)
			continue;
		err = weigh_stripe(t, q, far.stripes[i], &size);
		if (err)
			break;
		q->last_stripe = far.stripes[i];
		if (size.bytes > 0) {
			hold__add(&q->stripes, q->last_stripe);
			hold__add(&q->sums, far_bytes(q) + size.bytes);
		}
		if (env_mono_ns(t->fs->b.env) >= t->end_ns)
			err = ERR_WOULD_BLOCK;
	}
	fs__stripes_release(&far);
	return err;
}

/* A reaper deletes the inode before the data, and the batch last. So an orphan is weighed again and
 * again, in a tenth of the time. */
static void weigh(struct tally *t, struct queued *q)
{
	uint64_t data_id = 0, begun_ns = env_mono_ns(t->fs->b.env), again_ns;
	struct volume_size size = {0};
	int err = may_read(t, q, fs__place(q->ino));

	if (!err)
		err = fs__weigh_inode(t->fs, q->ino, &size, &data_id);
	if (!err && size.inodes == 0 && !q->data_id) /* too late to ask the inode */
		data_id = q->ino;
	if (data_id && data_id != q->data_id) {
		q->data_id = data_id;
		q->last_stripe = q->stripes.count = q->sums.count = 0;
	}
	if (!err && q->data_id)
		err = weigh_stripe(t, q, 0, &size);
	if (!err) {
		q->size = size;
		err = forget_reaped(t, q);
	}
	again_ns = AGAIN_NS + 10 * (env_mono_ns(t->fs->b.env) - begun_ns) * t->listed;
	if (!err && q->data_id)
		err = weigh_far_stripes(t, q);
	q->weighed |= !err;
	if (err != ERR_WOULD_BLOCK)
		q->due_ns = begun_ns + (err ? FAILED_NS : u64_min(again_ns, AGAIN_NS_MAX));
}

/* Forgets the orphans that this pass has not found. */
static void add_up(struct tally *t)
{
	struct queued *q, *next;

	t->end_ns = env_mono_ns(t->fs->b.env) + PASS_NS;
	memset(t->sums, 0, sizeof(t->sums));
	memset(t->asked, 0, sizeof(t->asked));
	memset(t->claimed, 0, sizeof(t->claimed));
	HASH_ITER(hh, t->orphans, q, next)
	{
		struct volume_size *sum = &t->sums[volume_of(q->ino) - VOLUME_FIRST];

		if (q->pass != t->pass) {
			HASH_DEL(t->orphans, q); /* NOLINT(*Malloc): the head moves on */
			hold__release(&q->stripes);
			hold__release(&q->sums);
			mem_free(q);
			continue;
		}
		if (q->due_ns <= t->begun_ns && env_mono_ns(t->fs->b.env) < t->end_ns &&
		    !fiber_interrupted())
			weigh(t, q);
		sum->bytes += q->size.bytes + far_bytes(q);
		sum->inodes += q->size.inodes;
	}
}

void fs_volumes_weigh_deleted(struct kv_deleted *d)
{
	struct tally *t = mem_must_alloc(sizeof(*t));
	struct fs_backend b;

	t->full = d->full;
	fs_backend_kv(&b, d->client, d->env, d->fibers);
	t->fs = fs__new(&b, &(struct fs_options){.observer = true});
	for (t->pass = 1; !d->stop && fiber_sleep(PAUSE_NS + t->listed * PAUSE_EACH_NS) == 0;
	     t->pass++) {
		t->begun_ns = env_mono_ns(d->env);
		t->listed = 0;
		if (hold__scan(t->fs, FS_KIND_QUEUE, NULL, false, take_batch, t) != 0 ||
		    (t->orphans && hold__scan(t->fs, FS_KIND_HOLD, NULL, true, take_hold, t) != 0))
			continue;
		add_up(t);
		memcpy(d->of, t->sums, sizeof(d->of));
	}
	add_up(t); /* frees all */
	fs_close(t->fs);
	mem_free(t);
}
