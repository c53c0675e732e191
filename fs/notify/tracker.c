/* A tracker's life, its hints, and the frame of its rounds (README.md). */
#include "fs/notify/tracker.h"

#include "base/bytes.h"

#define HINTED_MAX	262144u /* names; then everything is in doubt instead */
#define DEFER_NS	(5 * NS_PER_MS)
#define SAVED_SPARE	(1u << 20) /* bytes of records, beyond the size of the whole picture */
#define LOCATE_TRIES	8u

static_assert(offsetof(struct doubt, text) == offsetof(struct doubt, dir) + sizeof(fs_ino),
	      "together they are the key");

/* ---- tables ---- */

struct doubt *tracker__find(struct doubt *table, fs_ino dir, struct slice name)
{
	uint8_t key[sizeof(dir) + FS_NAME_MAX];
	struct doubt *d;

	CHECK(name.len > 0 && name.len <= FS_NAME_MAX);
	memcpy(key, &dir, sizeof(dir));
	memcpy(key + sizeof(dir), name.p, name.len);
	HASH_FIND(hh, table, key, sizeof(dir) + name.len, d);
	return d;
}

struct doubt *tracker__doubt(struct doubt **table, fs_ino dir, struct slice name)
{
	struct doubt *d = tracker__find(*table, dir, name);

	if (d)
		return d;
	d = mem_must_alloc(sizeof(*d) + name.len);
	d->dir = dir;
	d->len = (uint8_t)name.len;
	memcpy(d->text, name.p, name.len);
	HASH_ADD_KEYPTR(hh, *table, (char *)d + offsetof(struct doubt, dir), sizeof(dir) + name.len, d);
	return d;
}

void tracker__forget(struct doubt **table, struct doubt *d)
{
	HASH_DEL(*table, d);
	mem_free(d);
}

static void forget_all(struct doubt **table)
{
	while (*table)
		tracker__forget(table, *table); /* NOLINT(*Malloc): the head moves on */
}

struct mark *tracker__marked(struct mark *table, uint64_t id)
{
	struct mark *m;

	HASH_FIND(hh, table, &id, sizeof(id), m);
	return m;
}

struct mark *tracker__mark(struct mark **table, uint64_t id)
{
	struct mark *m = tracker__marked(*table, id);

	if (m)
		HASH_DEL(*table, m);
	else
		m = mem_must_alloc(sizeof(*m));
	m->id = id;
	HASH_ADD(hh, *table, id, sizeof(m->id), m);
	return m;
}

void tracker__unmark(struct mark **table, struct mark *m)
{
	if (!m)
		return;
	HASH_DEL(*table, m);
	mem_free(m);
}

static void unmark_all(struct mark **table)
{
	while (*table)
		tracker__unmark(table, *table); /* NOLINT(*Malloc): the head moves on */
}

/* ---- hints ---- */

void tracker__doubt_inode(struct fs_tracker *t, struct picture_inode *n)
{
	if (!n || n->is_doubted)
		return;
	n->is_doubted = true;
	buf_add(&t->doubted, &n->ino, sizeof(n->ino));
	buf_must(&t->doubted);
	fiber_cond_broadcast(&t->work);
}

static void on_reset(void *tracker)
{
	struct fs_tracker *t = tracker;

	t->is_stale = true;
	fiber_cond_broadcast(&t->work);
}

static void hint_dangling(struct fs_tracker *t, fs_ino ino)
{
	for (const struct doubt *d = t->dangling; d; d = d->hh.next) {
		if (d->ino != ino)
			continue;
		(void)tracker__doubt(&t->hinted, d->dir, doubt_text(d));
		fiber_cond_broadcast(&t->work);
	}
}

static void on_hint(void *tracker, enum kv_hint_kind kind, struct slice key)
{
	struct fs_tracker *t = tracker;
	struct picture_inode *n;
	struct fs_key_parts k;
	struct slice name;

	if (!fs__key_parse(key, &k))
		return;
	n = picture_inode(&t->picture, k.number);
	if (kind != KV_HINT_WRITTEN) {
		tracker__notice(t, kind, k.number);
	} else if (k.kind == FS_KIND_INODE) {
		tracker__doubt_inode(t, n);
		hint_dangling(t, k.number);
	}
	if (!n || k.kind != FS_KIND_DENTRY || key.len <= FS_DENTRY_HEAD ||
	    key.len > FS_DENTRY_HEAD + FS_NAME_MAX)
		return;
	name = slice_of(key.p + FS_DENTRY_HEAD, key.len - FS_DENTRY_HEAD);
	if (picture_step_of(&t->picture, n, name) == PICTURE_OUTSIDE)
		return;
	if (HASH_COUNT(t->hinted) < HINTED_MAX)
		(void)tracker__doubt(&t->hinted, k.number, name);
	else
		t->is_stale = true;
	fiber_cond_broadcast(&t->work);
}

/* ---- telling ---- */

void tracker__record(struct fs_tracker *t, struct slice records)
{
	picture_apply(&t->picture, records);
	if (!t->cfg.save || t->is_listing || records.len == 0)
		return;
	t->cfg.save(t->cfg.ctx, records, false);
	t->saved_bytes += records.len;
}

static bool is_as_pictured(const struct fs_tracker *t, const struct fs_event_name *at)
{
	return !at->dir || fs_tracker_find(t, at->dir, at->name) == at->ino;
}

/* An own move between a tree and the way to a tree empties the directory, and marks no entry. */
bool fs_tracker_event_holds(const struct fs_tracker *t)
{
	const struct fs_event *e = t->telling.event;

	if (t->telling.is_taken)
		return true;
	if (e && (!is_as_pictured(t, &e->at) || !is_as_pictured(t, &e->from)))
		return false;
	return !tracker__marked(t->own, t->telling.ids[0]) &&
	       !tracker__marked(t->own, t->telling.ids[1]);
}

bool fs_tracker_event_take(struct fs_tracker *t)
{
	if (!t->telling.is_taken && fs_tracker_event_holds(t)) {
		t->telling.is_taken = true;
		tracker__record(t, buf_slice(&t->telling.records));
	}
	return t->telling.is_taken;
}

int tracker__tell(struct fs_tracker *t, struct fs_event *e, bool *told)
{
	const struct picture_inode *dir = picture_inode(&t->picture, e->at.dir);
	struct slice name = slice_str(e->at.name);
	int err = 0;

	buf_must(&t->telling.records);
	e->is_above = (dir ? picture_step_of(&t->picture, dir, name) : t->picture.root->step) !=
		      PICTURE_WHOLE;
	t->telling.ids[0] = tracker__name_id(t, e->at.dir, name);
	t->telling.ids[1] = e->kind >= FS_EVENT_WRITTEN
				    ? e->ino
				    : tracker__name_id(t, e->from.dir, slice_str(e->from.name));
	t->telling.is_taken = false;
	t->telling.event = e;
	if (fs_tracker_event_holds(t))
		err = t->cfg.tell(t->cfg.ctx, e);
	*told = !err && fs_tracker_event_take(t);
	t->telling.event = NULL;
	t->has_deferred |= !*told;
	buf_reset(&t->telling.records);
	return err;
}

void tracker__name(const struct picture_name *n, struct fs_event_name *out)
{
	*out = (struct fs_event_name){n->dir->ino, .ino = n->inode->ino,
				      .type = (uint32_t)n->inode->type << 12};
	memcpy(out->name, n->text, n->len);
}

/* ---- rounds ---- */

static uint64_t now_ns(const struct fs_tracker *t)
{
	return env_mono_ns(t->fs->b.env);
}

int fs_tracker_wait(struct fs_tracker *t)
{
	int err = t->has_deferred ? fiber_sleep(DEFER_NS) : 0;

	while (!err && !t->is_stale && !t->hinted && t->doubted.len == 0 && t->picture.unlisted.len == 0)
		err = fiber_cond_wait(&t->work, t->unclosed ? t->unclosed->until : FIBER_NO_DEADLINE);
	return err == ERR_TIMEOUT ? 0 : err;
}

static void doubt_all(struct fs_tracker *t)
{
	forget_all(&t->dangling); /* the listings find them again */
	t->is_stale = false;
	for (struct picture_inode *n = NULL; (n = picture_next_inode(&t->picture, n)) != NULL;) {
		tracker__doubt_inode(t, n);
		if (n->type == FS_T_DIR)
			picture_relist(&t->picture, n);
	}
}

void tracker__moved_in(struct fs_tracker *t, struct picture_inode *dir, int64_t at_ns)
{
	dir->has_moved_in = true;
	t->moved_ns = at_ns > t->moved_ns ? at_ns : t->moved_ns;
	buf_add(&t->moved_in, &dir->ino, sizeof(dir->ino));
	buf_must(&t->moved_in);
}

static void end_moves(struct fs_tracker *t)
{
	const fs_ino *dirs = (const void *)t->moved_in.data;

	for (size_t i = 0; i < t->moved_in.len / sizeof(*dirs); i++) {
		struct picture_inode *dir = picture_inode(&t->picture, dirs[i]);

		if (dir)
			dir->has_moved_in = false;
	}
	buf_release(&t->moved_in);
	t->moved_ns = 0;
}

void tracker__skip(struct fs_tracker *t, fs_ino dir)
{
	buf_add(&t->skipped, &dir, sizeof(dir));
	buf_must(&t->skipped);
}

bool tracker__reaches(struct fs_tracker *t, fs_ino dir)
{
	const struct picture_inode *d = picture_inode(&t->picture, dir);

	if (picture_is_below(d, t->picture.root))
		return true;
	if (d)
		tracker__skip(t, dir);
	return false;
}

/* A program here may have moved such a directory out of the trees and back, with all below it. */
static void relist_skipped(struct fs_tracker *t)
{
	const fs_ino *dirs = (const void *)t->skipped.data;

	for (size_t i = 0; i < t->skipped.len / sizeof(*dirs); i++) {
		struct picture_inode *dir = picture_inode(&t->picture, dirs[i]);

		if (dir)
			picture_relist(&t->picture, dir);
	}
	buf_release(&t->skipped);
}

static void prune_dangling(struct fs_tracker *t)
{
	struct doubt *d, *next;

	HASH_ITER(hh, t->dangling, d, next)
		if (!picture_inode(&t->picture, d->dir))
			tracker__forget(&t->dangling, d); /* NOLINT(*Malloc): the head moves on */
}

static void save_whole(struct fs_tracker *t)
{
	struct buf records = BUF_INIT;

	picture_save(&t->picture, &records);
	if (buf_ok(&records)) {
		t->cfg.save(t->cfg.ctx, buf_slice(&records), true);
		t->whole_bytes = records.len;
		t->saved_bytes = 0;
	}
	buf_release(&records);
}

static void check_space(struct fs_tracker *t)
{
	if (!t->full || t->picture.entries > t->picture.entries_max - t->picture.entries_max / 8)
		return;
	t->full = 0;
	t->is_stale = true;
	t->cfg.warn(t->cfg.ctx, 0);
}

int fs_tracker_round(struct fs_tracker *t)
{
	bool was_listing = t->is_listing;
	int err;

	CHECK(!t->due && !t->findings);
	t->has_deferred = false;
	t->round_ns = now_ns(t);
	tracker__own_expire(t);
	while (t->notices && t->notices->until <= now_ns(t))
		tracker__unmark(&t->notices, t->notices); /* NOLINT(*Malloc): the head moves on */
	if (t->is_stale)
		doubt_all(t);
	err = tracker__names(t);
	end_moves(t);
	if (!err)
		err = tracker__inodes(t);
	forget_all(&t->due);
	forget_all(&t->findings);
	picture_collect(&t->picture);
	relist_skipped(t);
	prune_dangling(t);
	if (err) {
		t->is_stale = true;
		return err;
	}
	t->is_listing = false;
	check_space(t);
	if (t->cfg.save && (was_listing || t->saved_bytes > t->whole_bytes + SAVED_SPARE))
		save_whole(t);
	return 0;
}

/* ---- life ---- */

int fs_tracker_new(struct fs *fs, const struct fs_tracker_config *cfg, struct fs_tracker **out)
{
	struct fs_tracker *t = mem_must_alloc(sizeof(*t));
	struct fs_backend b = {.range = fs->b.range, .group_of = fs->b.group_of, .ctx = fs->b.ctx,
			       .env = fs->b.env, .fibers = fs->b.fibers};
	struct kv_feed_listener listener = {on_hint, on_reset, t, volume_of(fs->o.volume.root)};

	CHECK(fs->b.client && !(cfg->skips_own && fs->notify.tracker));
	if (picture_init(&t->picture, cfg->root, cfg->paths, cfg->path_count) != 0) {
		picture_release(&t->picture);
		mem_free(t);
		return ERR_INVAL;
	}
	t->picture.entries_max = cfg->entries_max;
	t->cfg = *cfg;
	t->fs = fs;
	t->is_stale = t->is_listing = true;
	t->feed = kv_feed_open(fs->b.client, &listener);
	b.executor = kv_feed_executor(t->feed);
	t->reader = fs_open_snapshot(fs, &b);
	t->reader->o.frozen = false;
	if (cfg->skips_own)
		fs->notify.tracker = t;
	*out = t;
	return 0;
}

void fs_tracker_load(struct fs_tracker *t, struct slice records)
{
	CHECK(t->is_listing && t->picture.entries == 0);
	picture_apply(&t->picture, records);
	picture_collect(&t->picture);
	t->is_listing = false;
	t->saved_bytes = records.len;
	for (struct picture_inode *n = NULL; (n = picture_next_inode(&t->picture, n)) != NULL;)
		if (n->is_unclosed)
			tracker__await_close(t, n->ino);
}

void fs_tracker_free(struct fs_tracker *t)
{
	if (!t)
		return;
	if (t->fs->notify.tracker == t)
		t->fs->notify.tracker = NULL;
	fs_close(t->reader);
	kv_feed_close(t->feed);
	forget_all(&t->hinted);
	forget_all(&t->dangling);
	unmark_all(&t->own);
	unmark_all(&t->notices);
	unmark_all(&t->unclosed);
	picture_release(&t->picture);
	buf_release(&t->doubted);
	buf_release(&t->moved_in);
	buf_release(&t->telling.records);
	mem_free(t);
}

/* ---- looking in ---- */

bool fs_tracker_is_listing(const struct fs_tracker *t)
{
	return t->is_listing;
}

uint64_t fs_tracker_entries(const struct fs_tracker *t)
{
	return t->picture.entries;
}

bool fs_tracker_covers(const struct fs_tracker *t, fs_ino dir, const char *name)
{
	const struct picture_inode *d = picture_inode(&t->picture, dir);

	return d && picture_step_of(&t->picture, d, slice_str(name)) != PICTURE_OUTSIDE;
}

fs_ino fs_tracker_find(const struct fs_tracker *t, fs_ino dir, const char *name)
{
	const struct picture_name *n = picture_name(&t->picture, dir, slice_str(name));

	return n ? n->inode->ino : 0;
}

void fs_tracker_path(const struct fs_tracker *t, fs_ino dir, struct buf *out)
{
	const struct picture_inode *last = picture_inode(&t->picture, dir), *d;
	size_t at = out->len;

	for (d = last; d && !LIST_EMPTY(&d->names); d = LIST_FIRST(&d->names)->dir)
		at += LIST_FIRST(&d->names)->len + 1u;
	buf_resize(out, at);
	buf_must(out);
	for (d = last; d && !LIST_EMPTY(&d->names); d = LIST_FIRST(&d->names)->dir) {
		const struct picture_name *n = LIST_FIRST(&d->names);

		out->data[--at] = '/';
		at -= n->len;
		memcpy(out->data + at, n->text, n->len);
	}
}

/* ---- reading the store ---- */

int tracker__read_inodes(struct fs_tracker *t, const fs_ino *inos, uint32_t count, bool settled,
			 struct fs_inode *recs)
{
	uint64_t asked_ns = now_ns(t);
	struct fs_op op;
	int err = 0;

	fs__op_begin(&op, t->reader);
	op.m.settled = settled;
	for (uint32_t i = 0; i < count; i++) {
		struct fs_key k;

		fs__key_inode(&k, inos[i]);
		txn_get(&op.m, fs__key_slice(&k));
	}
	if (count > 0)
		err = fs__op_read(&op);
	for (uint32_t i = 0; !err && i < count; i++) {
		const struct txn_value *v = fs__op_value(&op, i);

		if (v->status != 0 || fs__inode_decode(v->value, &recs[i]) != 0)
			recs[i] = (struct fs_inode){0};
		t->recent[inos[i] % TRACKER_RECENT] = (struct recent){inos[i], asked_ns, recs[i]};
	}
	fs__op_end(&op);
	return err;
}

int fs_tracker_stat(struct fs_tracker *t, uint64_t since_ns, struct fs_attr *attrs, uint32_t count)
{
	struct fs_inode recs[8];
	fs_ino inos[8] = {0};
	bool has_all = true;
	int err;

	CHECK(count <= 8);
	for (uint32_t i = 0; i < count; i++) {
		const struct recent *r = &t->recent[attrs[i].ino % TRACKER_RECENT];

		inos[i] = attrs[i].ino;
		recs[i] = r->rec;
		has_all &= r->ino == inos[i] && r->asked_ns >= since_ns && r->asked_ns >= t->round_ns;
	}
	err = has_all ? 0 : tracker__read_inodes(t, inos, count, false, recs);
	for (uint32_t i = 0; !err && i < count; i++)
		fs__attr(t->reader, inos[i], &recs[i], &attrs[i]);
	return err;
}

static int locate_deleted(const struct fs_tracker *t, fs_ino dir, struct fs_event_name *out)
{
	const struct picture_inode *n = picture_inode(&t->picture, dir);

	if (!n || LIST_EMPTY(&n->names))
		return ERR_STALE;
	tracker__name(LIST_FIRST(&n->names), out);
	out->is_gone = true;
	return 0;
}

/* A directory that is being renamed has no name for a moment. */
int fs_tracker_locate(struct fs_tracker *t, fs_ino dir, struct fs_event_name *out)
{
	struct fs_inode rec = {0};
	struct slice name = {0};
	int err = ERR_NOT_FOUND;
	struct fs_op op;

	fs__op_begin(&op, t->reader);
	for (unsigned i = 0; err == ERR_NOT_FOUND && i < LOCATE_TRIES; i++) {
		op.m.settled = i > 0;
		err = tracker__read_inodes(t, &dir, 1, i > 0, &rec);
		if (!err && rec.nlink > 0)
			err = fs__name_of(&op, rec.parent, rec.name_hash, dir, &name);
	}
	if (!err && rec.nlink == 0) {
		err = locate_deleted(t, dir, out);
	} else if (!err && name.len <= FS_NAME_MAX) {
		*out = (struct fs_event_name){rec.parent, .ino = dir, .type = S_IFDIR};
		memcpy(out->name, name.p, name.len);
	} else if (!err || err == ERR_NOT_FOUND) {
		err = ERR_STALE;
	}
	fs__op_end(&op);
	return err;
}
