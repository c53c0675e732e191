/* A view's life, and the executor under its file system: the overlay. */
#include "base/bytes.h"
#include "base/u64.h"
#include "fs/view/view_internal.h"
#include "kv/reserve.h"

#define MEASURES_MAX 32u /* of the commit, while the memory grows by the commit's limit */

/* ---- objects ---- */

struct view_object *view__find(const struct fs_view *v, uint64_t number)
{
	uint64_t counter = number & FS_COUNTER_MASK;
	struct view_object *x = NULL;

	HASH_FIND(hh, v->objects, &counter, sizeof(counter), x);
	return x;
}

struct view_object *view__object(struct fs_view *v, uint64_t number)
{
	struct view_object *x = view__find(v, number);

	if (!x) {
		x = mem_must_alloc(sizeof(*x));
		x->counter = number & FS_COUNTER_MASK;
		HASH_ADD(hh, v->objects, counter, sizeof(x->counter), x);
	}
	x->number = number;
	return x;
}

bool fs__view_is_fresh(const struct fs_view *v, uint64_t number)
{
	const struct view_object *x = view__find(v, number);

	return x && x->fresh;
}

int fs__view_number(struct fs_view *v, uint64_t number)
{
	if (v->ended)
		return ERR_STALE;
	view__object(v, number)->fresh = true;
	return 0;
}

/* A pin may show the middle of somebody's locked work. */
int fs__view_may_lock(struct fs_view *v)
{
	v->has_tried_change = true;
	if (!v->pin)
		return 0;
	return view__doom(v, v->o.mode == FS_VIEW_READ_ONLY ? ERR_UNSUPPORTED : ERR_CONFLICT);
}

void fs__view_locked(struct fs_view *v, fs_ino ino, const struct fs_lock *l)
{
	struct view_object *x = v->ended ? NULL : view__object(v, ino);

	CHECK(l->kind <= FS_LOCK_POSIX);
	if (x && l->mode > x->locked[l->kind])
		x->locked[l->kind] = l->mode;
}

struct fs_key_parts view__parts(struct slice key)
{
	struct fs_key_parts p;
	bool parsed = fs__key_parse(key, &p);

	CHECK(parsed);
	return p;
}

bool view__is_one_hash(struct slice from, struct slice to)
{
	struct fs_key hash = {.len = 0}, end;

	fs__key_bytes(&hash, from);
	fs__key_after(&end, &hash);
	return hash.len == FS_DENTRY_HEAD && slice_cmp(to, fs__key_slice(&end)) <= 0;
}

bool view__is_existing_dir(const struct txn_entry *e)
{
	struct fs_inode base;

	return view__parts(e->key).kind == FS_KIND_INODE && fs__inode_decode(e->base, &base) == 0 &&
	       base.type == FS_T_DIR;
}

struct slice view__field(struct slice inode, struct txn_field f)
{
	CHECK(inode.len >= FS_INODE_SIZE);
	return slice_of(inode.p + f.offset, f.width);
}

struct txn_entry *view__inode(struct fs_view *v, fs_ino ino)
{
	struct fs_key k;

	fs__key_inode(&k, ino);
	return txn_overlay_find(v->overlay, fs__key_slice(&k));
}

fs_ino view__owner(const struct fs_view *v, uint64_t data_id)
{
	const struct view_object *x = view__find(v, data_id);

	return x && x->owner ? x->owner : data_id;
}

static uint64_t bytes_of(const struct fs_view *v)
{
	return txn_overlay_bytes(v->overlay) +
	       HASH_COUNT(v->objects) * (sizeof(struct view_object) + MEM_OVERHEAD);
}

int view__doom(struct fs_view *v, int why)
{
	CHECK(why < 0);
	if (!v->doomed)
		v->doomed = why;
	view__reserve_end(v);
	fiber_cond_broadcast(&v->stage.waiters);
	return v->doomed;
}

int view__state(struct fs_view *v)
{
	return !v->pin && v->live->b.session != v->session ? view__doom(v, ERR_SESSION) : v->doomed;
}

/* Not a yield: the loop has to poll in between. */
bool view__pause(uint32_t *calls)
{
	if (++*calls % VIEW_WORK_AT_ONCE != 0)
		return false;
	(void)fiber_sleep(0);
	return true;
}

/* The view may change during a pause, so the walk finds its place again by key. */
void view__for_entries(struct fs_view *v, void *ctx, view_entry_fn *fn)
{
	struct txn_entry *e = txn_overlay_seek(v->overlay, (struct slice){0});
	struct fs_key at;
	uint32_t calls = 0;

	while (e) {
		at.len = 0;
		fs__key_bytes(&at, e->key);
		if (view__pause(&calls))
			e = txn_overlay_seek(v->overlay, fs__key_slice(&at));
		if (!e)
			break;
		fn(v, ctx, e);
		e = txn_overlay_next(e);
	}
}

/* ---- deleting what the view has made ---- */

static void drop_range(struct fs_view *v, const struct fs_key *from, const struct fs_key *to)
{
	struct txn_entry *e = txn_overlay_seek(v->overlay, fs__key_slice(from)), *next;

	for (; e && slice_cmp(e->key, fs__key_slice(to)) < 0; e = next) {
		next = txn_overlay_next(e);
		view__stage_note(v, e, false);
		txn_overlay_remove(v->overlay, e);
	}
}

static void drop_kind(struct fs_view *v, uint64_t number, uint8_t kind)
{
	struct fs_key from, to;

	fs__range_kind(&from, &to, number, kind);
	drop_range(v, &from, &to);
}

static void drop_stripes(struct fs_view *v, uint64_t data_id, const struct txn_entry *marks)
{
	uint64_t first = be64_get(view__parts(marks->key).rest.p) * FS_STRIPES_PER_CHUNK;
	struct fs_key from, to;

	for (size_t i = 0; i < marks->value.len * 8; i++) {
		if (!(marks->value.p[i / 8] >> i % 8 & 1))
			continue;
		fs__range_blocks(&from, &to, data_id, (first + i) * FS_BLOCKS_PER_STRIPE,
				 UINT64_MAX);
		drop_range(v, &from, &to);
	}
}

static void drop_data(struct fs_view *v, uint64_t data_id)
{
	struct view_object *x = view__object(v, data_id);
	struct fs_key from, to;

	x->dropped = true;
	fs__range_kind(&from, &to, data_id, FS_KIND_STRIPES);
	for (struct txn_entry *e = txn_overlay_seek(v->overlay, fs__key_slice(&from));
	     e && slice_cmp(e->key, fs__key_slice(&to)) < 0; e = txn_overlay_next(e))
		drop_stripes(v, data_id, e);
	drop_range(v, &from, &to);
	drop_kind(v, data_id, FS_KIND_BLOCK);
	view__unstage(v, x);
}

void view__drop_inode(struct fs_view *v, fs_ino ino)
{
	const struct txn_entry *e = view__inode(v, ino);
	struct fs_key from, to;
	struct fs_inode rec;

	if (e && fs__inode_decode(e->value, &rec) == 0)
		drop_data(v, rec.data_id);
	fs__range_number(&from, &to, ino);
	drop_range(v, &from, &to);
	fs__hint_inode_drop(v->fs, ino);
}

/* The kernel may be about to open a file that has just lost its name. */
static void drop_dying(struct fs *fs, struct fs_task *t)
{
	struct fs_view *v = fs->view;

	while (v->dying.count > 0) {
		uint32_t count = v->dying.count, calls = 0;

		if (!fs__task_sleep(t, HOLD_FOUND_NS))
			break;
		for (uint32_t i = 0; i < count && !v->ended; i++) {
			if (!fs__orphan_is_open(fs, v->dying.v[i]))
				view__drop_inode(v, v->dying.v[i]);
			(void)view__pause(&calls);
		}
		v->dying.count -= count;
		memmove(v->dying.v, v->dying.v + count, v->dying.count * sizeof(*v->dying.v));
	}
}

/* Existing objects wait for the commit. So do fresh inodes without contents: the kernel may use
 * them for long without having opened them. */
void fs__view_reap(struct fs_view *v, uint64_t object, enum fs_reap_what what)
{
	const struct txn_entry *e;
	struct fs_inode rec;
	struct fs_key from, to;

	if (v->ended || !fs__view_is_fresh(v, object))
		return;
	if (what == FS_REAP_DATA) {
		fs__key_reap(&from, object, FS_REAP_DATA);
		fs__key_after(&to, &from);
		drop_range(v, &from, &to);
		drop_data(v, object);
		return;
	}
	e = view__inode(v, object);
	if (e && fs__inode_decode(e->value, &rec) == 0 && rec.type == FS_T_FILE &&
	    (v->dying.count > 0 || fs__background(v->fs, drop_dying, 0) == 0))
		hold__add(&v->dying, object);
}

/* ---- executing ---- */

static void changed(void *ctx, struct txn_entry *e)
{
	struct fs_view *v = ctx;
	struct fs_key_parts p = view__parts(e->key);
	struct view_object *x = p.place < FS_PLACE_COUNT ? view__find(v, p.number) : NULL;

	if (p.kind == FS_KIND_REAP && p.rest.p[0] == FS_REAP_DATA)
		view__object(v, p.number)->dropped = true;
	if (!x || !x->fresh)
		return;
	x->number = p.number;
	if (p.kind == FS_KIND_REAP && p.rest.p[0] == FS_REAP_INODE)
		x->orphan = e->version != 0;
	if (p.kind == FS_KIND_BLOCK)
		view__stage_note(v, e, e->version != 0);
}

static void note_mtimes(struct fs_view *v, const struct txn_mini *m)
{
	for (uint32_t i = 0; i < m->mut_count; i++) {
		const struct txn_mut *u = &m->muts[i];
		uint64_t ino = view__parts(u->key).number;

		if (u->field.offset != FS_F_MTIME.offset)
			continue;
		if (u->kind == TXN_SET || view__find(v, ino))
			view__object(v, ino)->mtime_set = u->kind == TXN_SET;
	}
}

/* The kernel keeps what it has read. */
static void unload_blocks(struct fs_view *v, const struct txn_mini *m)
{
	for (uint32_t i = 0; i < m->read_count; i++) {
		struct txn_entry *e;

		if (m->reads[i].kind != TXN_GET ||
		    view__parts(m->reads[i].key).kind != FS_KIND_BLOCK)
			continue;
		e = txn_overlay_find(v->overlay, m->reads[i].key);
		if (e && !e->dirty && !e->busy)
			txn_overlay_unload(v->overlay, e);
	}
}

/* A commit takes fewer bytes than the memory behind it. So it need not be measured again before the
 * memory has grown by what the commit has left. */
static void check_size(struct fs_view *v)
{
	uint64_t memory = bytes_of(v), max = v->o.commit_bytes_max, bytes;

	if (memory < v->measure_at || v->ended || v->doomed)
		return;
	v->measure_at = UINT64_MAX; /* one call at a time */
	bytes = view__commit_bytes(v);
	if (bytes <= max)
		v->measure_at = memory + u64_max(max - bytes, max / MEASURES_MAX);
	else if (!v->doomed && !v->ended)
		v->too_large = view__doom(v, ERR_LIMIT) == ERR_LIMIT;
}

static void note_data(struct fs_view *v, const struct txn_mini *m)
{
	for (uint32_t i = 0; i < m->mut_count; i++) {
		const struct txn_mut *u = &m->muts[i];
		struct txn_entry *e;

		if (u->kind == TXN_CUT || !volume_of_key(u->key))
			continue;
		e = txn_overlay_find(v->overlay, u->key);
		if (e)
			e->takes_data = true;
	}
}

static int evaluate(struct fs_view *v, const struct txn_mini *m, struct txn_result *r)
{
	int err;

	v->reserve.calls++;
	do {
		err = view__usable(v);
		if (!err && (v->moment.is_due || v->moment.is_proving))
			err = view__await_moment(v);
		else if (!err && (err = txn_overlay_step(v->overlay, m, fs__clock(v->live), r)) == 0)
			break;
	} while (err >= 0);
	v->reserve.calls--;
	v->reserve.heard_ns = env_mono_ns(v->live->b.env);
	return err;
}

static int view_exec(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r)
{
	struct fs_view *v = container_of(x, struct fs_view, executor);
	int err = 0;

	v->has_tried_change |= m->mut_count > 0;
	if (v->pin && m->mut_count > 0)
		return v->o.mode == FS_VIEW_READ_ONLY ? ERR_READ_ONLY : view__doom(v, ERR_CONFLICT);
	check_size(v);
	if (m->mut_count > 0 && view__parts(m->muts[0].key).kind == FS_KIND_BLOCK)
		err = view__stage_wait(v, 4 * v->o.stage_bytes);
	if (!err)
		err = evaluate(v, m, r);
	if (err == ERR_CONFLICT || err == ERR_NOMEM)
		return view__doom(v, err);
	if (!err) {
		note_data(v, m);
		note_mtimes(v, m);
		unload_blocks(v, m);
		view__stage_kick(v);
	}
	return bytes_of(v) > v->o.bytes_max ? view__doom(v, ERR_LIMIT) : err;
}

/* ---- life ---- */

static int prepare(struct fs *live, const struct fs_view_options *o, struct kv_unnamed **pin)
{
	int err;

	CHECK(!live->view);
	CHECK(o->mode == FS_VIEW_LIVE || !o->reserver);
	if (live->o.read_only && o->mode != FS_VIEW_READ_ONLY)
		return ERR_READ_ONLY;
	if (o->mode == FS_VIEW_LIVE ? live->b.session == 0 : !live->b.client)
		return ERR_UNSUPPORTED;
	err = fs_flush_all(live); /* the view reads the store */
	return err || o->mode == FS_VIEW_LIVE ? err : kv_unnamed_take(live->b.client, pin);
}

int fs_view_begin(struct fs *live, const struct fs_view_options *o, struct fs_view **out)
{
	struct fs_options options = {.read_ahead_bytes =
					     u64_min(live->o.read_ahead_bytes, VIEW_AHEAD_BYTES),
				     .read_only = o->mode == FS_VIEW_READ_ONLY,
				     .noatime = true};
	struct txn_overlay_owner owner = {
		.traits = view__traits, .fetch = view__fetch, .changed = changed};
	struct fs_backend b = {.range = live->b.range,
			       .group_of = live->b.group_of,
			       .ctx = live->b.ctx,
			       .env = live->b.env,
			       .fibers = live->b.fibers};
	struct kv_unnamed *pin = NULL;
	int err = prepare(live, o, &pin);
	struct fs_view *v;

	if (err)
		return err;
	b.session = live->b.session;
	v = mem_must_alloc(sizeof(*v));
	v->executor.exec = view_exec;
	v->live = live;
	live->holds->views++;
	v->session = live->b.session;
	v->lock_owner = env_random(b.env);
	v->pin = pin;
	v->o = *o;
	v->o.small_inodes = o->small_inodes ? o->small_inodes : VIEW_SMALL_INODES;
	v->o.stage_bytes =
		u64_min(o->stage_bytes ? o->stage_bytes : VIEW_STAGE_BYTES, o->bytes_max / 8);
	v->stage.keep = v->o.stage_bytes;
	v->o.commit_bytes_max = o->commit_bytes_max ? o->commit_bytes_max : TXN_LARGE_BYTES_MAX;
	v->measure_at = v->o.commit_bytes_max;
	TAILQ_INIT(&v->stage.queue);
	owner.ctx = v;
	v->overlay = txn_overlay_new(&owner);
	b.executor = &v->executor;
	v->fs = fs__new(&b, &options);
	v->fs->view = v;
	v->fs->live = live;
	v->fs->hash_mask = live->hash_mask;
	v->fs->scatter = live->scatter;
	memcpy(v->fs->hash_key, live->hash_key, sizeof(live->hash_key));
	if (o->reserver)
		view__reserve_begin(v);
	*out = v;
	return 0;
}

struct fs *fs_view_fs(struct fs_view *v)
{
	return v->fs;
}

void fs_view_free(struct fs_view *v)
{
	struct view_object *x, *next;
	struct txn_entry *e;
	uint32_t calls = 0;

	if (!v)
		return;
	v->ended = true;
	(void)view__doom(v, ERR_CANCELED);
	fs_close(v->fs); /* waits for the batches under way */
	kv_unnamed_release(v->pin);
	mem_free(v->moment.horizons);
	mem_free((void *)(uintptr_t)v->reserve.user.groups);
	x = v->objects;
	HASH_CLEAR(hh, v->objects);
	for (; x; x = next) {
		next = x->hh.next;
		x->dropped = true;
		view__unstage(v, x);
		mem_free(x);
		(void)view__pause(&calls);
	}
	while ((e = txn_overlay_seek(v->overlay, (struct slice){0})) != NULL) {
		txn_overlay_remove(v->overlay, e);
		(void)view__pause(&calls);
	}
	v->live->holds->views--;
	txn_overlay_free(v->overlay);
	hold__release(&v->dying);
	mem_free(v);
}

void fs_view_stats_get(const struct fs_view *v, struct fs_view_stats *out)
{
	*out = (struct fs_view_stats){.bytes = bytes_of(v),
				      .changed_keys = txn_overlay_changes(v->overlay),
				      .staged_bytes = v->stage.sent,
				      .writers = v->fs->writers,
				      .doomed = v->doomed,
				      .too_large = v->too_large,
				      .lost_pin = v->pin && v->pin->gone && v->doomed == v->pin->gone,
				      .only_read = !v->has_tried_change,
				      .ticket = v->reserve.ticket,
				      .gave_way = v->reserve.gave_way};
	if (!v->doomed && !v->pin && v->live->b.session != v->session)
		out->doomed = ERR_SESSION;
}
