/* Staging: blocks of fresh data ids go to the store in the background, and leave the view's memory.
 * A G record covers each such data id until the commit deletes it. */
#include "base/bytes.h"
#include "fs/view/view_internal.h"

#define STAGE_FIBERS 4u
#define BATCH_BLOCKS 160u
#define BATCH_LOOKS  8192u /* queued blocks that are looked at to fill a batch */

static_assert(3 * BATCH_BLOCKS + 1 <= TXN_MUTS_MAX, "each block may bring a G record");

struct batch { /* blocks of one group; or of one stripe from 1 on, whose G lies elsewhere */
	struct fs_op op; /* its first `count` mutations are the blocks */
	uint32_t count, object_count, place_count, group;
	uint64_t stripe, bytes;
	uint64_t versions[BATCH_BLOCKS];
	struct view_object *objects[BATCH_BLOCKS];
};

void view__stage_note(struct fs_view *v, struct txn_entry *e, bool wanted)
{
	uint32_t weight = wanted ? (uint32_t)e->value.len + 1 : 0;

	if (e->weight && !wanted)
		TAILQ_REMOVE(&v->stage.queue, e, link);
	else if (!e->weight && wanted)
		TAILQ_INSERT_TAIL(&v->stage.queue, e, link);
	v->stage.queued = v->stage.queued - e->weight + weight;
	e->weight = weight;
}

void view__unstage(struct fs_view *v, struct view_object *x)
{
	if (!x->dropped || x->flights > 0 || x->staging == STAGING_NONE)
		return;
	x->staging = STAGING_NONE;
	fs__reap_handed(v->live, x->number, FS_REAP_STAGED);
}

/* ---- one batch ---- */

static bool has_object(const struct batch *b, const struct view_object *x)
{
	for (uint32_t i = b->object_count; i > 0; i--)
		if (b->objects[i - 1] == x)
			return true;
	return false;
}

static bool has_place(const struct batch *b, uint16_t place)
{
	for (uint32_t i = b->object_count; i > 0; i--)
		if (fs__place(b->objects[i - 1]->number) == place)
			return true;
	return false;
}

/* Writes of one block go one after the other, and none before the G record is there. */
static void try_add(struct fs_view *v, struct batch *b, struct txn_entry *e)
{
	struct fs_key_parts p = view__parts(e->key);
	struct view_object *x = view__find(v, p.number);
	uint64_t stripe = fs__stripe_of_block(be64_get(p.rest.p));
	uint32_t group = v->live->b.group_of(v->live->b.ctx, e->key);

	if (e->busy || x->staging == STAGING_OPENING)
		return;
	if (b->count > 0 &&
	    (group != b->group || stripe != b->stripe || (stripe > 0 && x != b->objects[0])))
		return;
	if (!has_place(b, fs__place(x->number))) {
		if (b->place_count == TXN_GROUPS_MAX) /* by a newer map, each may be in another group */
			return;
		b->place_count++;
	}
	if (!has_object(b, x))
		b->objects[b->object_count++] = x;
	b->group = group;
	b->stripe = stripe;
	b->bytes += e->value.len;
	b->versions[b->count++] = e->version;
	txn_put(&b->op.m, e->key, e->value);
	e->busy = true;
	e->base_version = 1; /* the store may have it */
	view__stage_note(v, e, false);
}

static void add_records(struct batch *b, struct view_object *x)
{
	struct fs_key g;

	x->flights++;
	fs__key_reap(&g, x->number, FS_REAP_STAGED);
	if (x->staging == STAGING_OPEN) {
		txn_if_exists(&b->op.m, fs__key_slice(&g));
	} else {
		fs__put_reap(&b->op, x->number, FS_REAP_STAGED);
		x->staging = STAGING_OPENING;
	}
	if (b->stripe != x->marked_stripe)
		fs__add_stripes(&b->op, x->number, b->stripe * STRIPE_SIZE, 1);
}

static bool is_due(struct fs_view *v)
{
	return v->stage.queued > v->stage.keep && view__state(v) == 0;
}

static bool fill(struct fs_view *v, struct batch *b)
{
	struct txn_entry *e = TAILQ_FIRST(&v->stage.queue), *next;

	fs__op_reset(&b->op);
	b->count = b->object_count = b->place_count = 0;
	b->bytes = 0;
	for (uint32_t looks = 0; e && looks < BATCH_LOOKS; e = next, looks++) {
		if (b->count == BATCH_BLOCKS || b->bytes >= WRITE_SIZE_MAX)
			break;
		next = TAILQ_NEXT(e, link);
		try_add(v, b, e);
	}
	for (uint32_t i = 0; i < b->object_count; i++)
		add_records(b, b->objects[i]);
	v->stage.flying += b->bytes;
	return b->count > 0;
}

static int send_batch(struct batch *b)
{
	int err;

	b->op.conflicts = 0;
	do
		err = fs__op_exec(&b->op);
	while (fs__op_again(&b->op, &err));
	b->op.fs->holds->unreaped |= err == ERR_TIMEOUT || err == ERR_INTERRUPTED;
	/* others reap only after a session */
	return err == ERR_CONDITION || err == ERR_OUTCOME ? ERR_SESSION : err;
}

static void finish(struct fs_view *v, const struct batch *b, int err)
{
	if (err)
		(void)view__doom(v, err);
	for (uint32_t i = 0; i < b->count; i++) {
		struct txn_entry *e = txn_overlay_find(v->overlay, b->op.m.muts[i].key);

		if (!e) /* its file was deleted */
			continue;
		e->busy = false;
		if (!err && e->version == b->versions[i])
			txn_overlay_unload(v->overlay, e);
	}
	for (uint32_t i = 0; i < b->object_count; i++) {
		struct view_object *x = b->objects[i];

		x->flights--;
		x->staging = STAGING_OPEN;
		x->marked_stripe = b->stripe;
		view__unstage(v, x);
	}
	v->stage.flying -= b->bytes;
	v->stage.sent += err ? 0 : b->bytes;
}

static void stager(struct fs *fs, struct fs_task *t)
{
	struct fs_view *v = fs->view;
	struct batch *b = mem_must_alloc(sizeof(*b));

	(void)t;
	fs__op_begin(&b->op, v->live);
	b->op.m.direct = true;
	b->op.session = v->session;
	while (is_due(v) && fill(v, b)) {
		view__stage_kick(v);
		if (b->op.m.err) /* it lacks keys */
			b->count = 0;
		finish(v, b, send_batch(b));
		fiber_cond_broadcast(&v->stage.waiters);
	}
	fs__op_end(&b->op);
	mem_free(b);
	v->stage.fibers--;
	fiber_cond_broadcast(&v->stage.waiters);
}

/* ---- when ---- */

void view__stage_kick(struct fs_view *v)
{
	int err;

	if (v->stage.fibers == STAGE_FIBERS || !is_due(v))
		return;
	err = fs__background(v->fs, stager, 0);
	if (err)
		(void)view__doom(v, err);
	else
		v->stage.fibers++;
}

int view__stage_wait(struct fs_view *v, uint64_t bytes)
{
	int err = 0;

	while (!err && v->stage.fibers > 0 && v->stage.queued + v->stage.flying > bytes &&
	       !v->doomed)
		err = fs__wait(&v->stage.waiters);
	return err;
}

int view__stage_end(struct fs_view *v, uint64_t keep)
{
	int err = 0;

	v->stage.keep = keep;
	view__stage_kick(v);
	while (!err && v->stage.fibers > 0 && !v->doomed)
		err = fs__wait(&v->stage.waiters);
	return err ? err : view__state(v);
}
