/* The first half of a round: lists directories, reads the names in doubt, and has the findings told
 * (README.md, "A round"). */
#include "fs/notify/tracker.h"

#define COOKIE_AFTER_DOTS 2u

struct batch {
	uint32_t count;
	struct doubt *names[TRACKER_BATCH]; /* in no table */
	uint64_t versions[TRACKER_BATCH];   /* of their dentries */
	fs_ino inos[2 * TRACKER_BATCH];
	struct fs_inode recs[2 * TRACKER_BATCH];
};

/* ---- reading names ---- */

static void take_due(struct fs_tracker *t, struct batch *b, struct fs_op *op)
{
	while (t->due && b->count < TRACKER_BATCH) {
		struct doubt *d = t->due;
		struct fs_name n;

		HASH_DEL(t->due, d);
		if (tracker__reaches(t, d->dir) &&
		    fs__name_init(t->reader, d->dir, doubt_text(d), &n) == 0) {
			txn_get(&op->m, fs__key_slice(&n.key));
			b->names[b->count++] = d;
		} else {
			mem_free(d);
		}
	}
}

/* Leaves only the names that differ from the picture. A damaged one stays as it was. */
static void keep_findings(struct fs_tracker *t, struct batch *b, const struct fs_op *op)
{
	uint32_t kept = 0;

	for (uint32_t i = 0; i < b->count; i++) {
		struct doubt *d = b->names[i], *old = tracker__find(t->findings, d->dir, doubt_text(d));
		const struct picture_name *n = picture_name(&t->picture, d->dir, doubt_text(d));
		const struct txn_value *v = fs__op_value(op, i);
		struct doubt *dangling = tracker__find(t->dangling, d->dir, doubt_text(d));
		struct fs_dentry entry = {0};
		bool is_valid = v->status == ERR_NOT_FOUND ||
				(v->status == 0 && fs__dentry_decode(v->value, &entry) == 0);

		d->ino = entry.ino;
		d->was = n ? n->inode->ino : 0;
		d->is_sought = old && old->is_sought;
		if (old)
			tracker__forget(&t->findings, old);
		if (dangling)
			tracker__forget(&t->dangling, dangling);
		if (!is_valid || d->ino == d->was || d->ino == t->picture.root->ino) {
			mem_free(d);
			continue;
		}
		b->versions[kept] = v->version;
		b->names[kept++] = d;
	}
	b->count = kept;
}

static int read_names(struct fs_tracker *t, struct batch *b)
{
	struct fs_op op;
	int err = 0;

	fs__op_begin(&op, t->reader);
	op.m.settled = true;
	take_due(t, b, &op);
	if (b->count > 0)
		err = fs__op_read(&op);
	if (!err)
		keep_findings(t, b, &op);
	fs__op_end(&op);
	return err;
}

/* ---- their inodes ---- */

/* A rename gives the inode the time of its dentry; under a claim, only that of its directory. */
static int was_renamed(struct fs_tracker *t, const struct doubt *d, const struct fs_inode *rec,
		       uint64_t version, bool *yes)
{
	struct fs_inode dir;
	int err;

	*yes = false;
	if (t->is_listing || rec->ctime_ns == rec->btime_ns || (rec->type != FS_T_DIR && rec->nlink > 1))
		return 0;
	/* A change of its contents or entries sets both times. */
	if (rec->ctime_ns == rec->mtime_ns)
		return 0;
	*yes = (uint64_t)rec->ctime_ns == version;
	if (*yes)
		return 0;
	err = tracker__read_inodes(t, &d->dir, 1, false, &dir);
	*yes = !err && dir.mtime_ns == rec->ctime_ns;
	return err;
}

static void judge_former(const struct fs_tracker *t, struct doubt *d, const struct fs_inode *rec)
{
	const struct picture_inode *n = picture_inode(&t->picture, d->was);

	d->is_gone = rec->nlink == 0;
	d->has_left = !d->is_gone && n && (n->type == FS_T_DIR || rec->nlink >= n->facts.nlink);
}

/* A name without an inode counts as absent. The inode is gone, or its group has yet to apply the
 * transaction that makes it. Then only the inode gets a hint, which may have come during the read. */
static int judge_present(struct fs_tracker *t, struct doubt *d, const struct fs_inode *rec,
			 uint64_t version)
{
	if (rec->nlink == 0) {
		tracker__doubt(&t->dangling, d->dir, doubt_text(d))->ino = d->ino;
		if (picture_inode(&t->picture, d->ino)->is_doubted)
			(void)tracker__doubt(&t->hinted, d->dir, doubt_text(d));
		d->ino = 0;
		return 0;
	}
	d->facts = picture_facts_of(rec);
	d->type = (uint8_t)rec->type;
	d->has_data = rec->type == FS_T_FILE && rec->size > 0;
	return was_renamed(t, d, rec, version, &d->has_moved);
}

/* Each new inode joins the picture before its read, so that its hints count. */
static int read_inodes(struct fs_tracker *t, struct batch *b)
{
	const struct fs_inode *rec = b->recs;
	uint32_t count = 0;
	int err;

	for (uint32_t i = 0; i < b->count; i++) {
		if (b->names[i]->was)
			b->inos[count++] = b->names[i]->was;
		if (b->names[i]->ino)
			b->inos[count++] = picture_get(&t->picture, b->names[i]->ino)->ino;
	}
	err = tracker__read_inodes(t, b->inos, count, true, b->recs);
	for (uint32_t i = 0; !err && i < b->count; i++) {
		if (b->names[i]->was)
			judge_former(t, b->names[i], rec++);
		if (b->names[i]->ino)
			err = judge_present(t, b->names[i], rec++, b->versions[i]);
	}
	return err;
}

/* The inode may have lost another name for this one. A finding waits while such a name is due. */
static void doubt_other_names(struct fs_tracker *t, const struct doubt *f)
{
	const struct picture_inode *inode = f->ino ? picture_inode(&t->picture, f->ino) : NULL;
	const struct picture_name *n;

	if (!inode || (f->type != FS_T_DIR && inode->facts.nlink && f->facts.nlink > inode->facts.nlink))
		return;
	LIST_FOREACH(n, &inode->names, link)
		if (!tracker__find(t->findings, n->dir->ino, picture_text(n)))
			(void)tracker__doubt(&t->due, n->dir->ino, picture_text(n));
}

/* ---- telling them ---- */

typedef int finding_fn(struct fs_tracker *t, struct doubt *f);

/* Calls @fn for each finding from @first on that still exists by then. */
static int for_findings(struct fs_tracker *t, const struct doubt *first, finding_fn *fn)
{
	struct doubt *copies = NULL;
	int err = 0;

	for (const struct doubt *f = first; f; f = f->hh.next)
		(void)tracker__doubt(&copies, f->dir, doubt_text(f));
	while (copies) {
		struct doubt *f = tracker__find(t->findings, copies->dir, doubt_text(copies));

		if (f && !err)
			err = fn(t, f);
		tracker__forget(&copies, copies); /* NOLINT(*Malloc): the head moves on */
	}
	return err;
}

static int settle_freely(struct fs_tracker *t, struct doubt *f)
{
	return tracker__settle(t, f, false);
}

/* A directory goes last, because its entries may have findings of their own. */
static int force_others(struct fs_tracker *t, struct doubt *f)
{
	const struct picture_inode *was = picture_inode(&t->picture, f->was);

	return was && !RB_EMPTY(&was->entries) ? 0 : tracker__settle(t, f, true);
}

static int force(struct fs_tracker *t, struct doubt *f)
{
	return tracker__settle(t, f, true);
}

static int read_batch(struct fs_tracker *t, struct batch *b)
{
	const struct doubt *first = NULL;
	int err;

	b->count = 0;
	err = read_names(t, b);
	if (!err)
		err = read_inodes(t, b);
	for (uint32_t i = 0; i < b->count; i++) {
		struct doubt *f = b->names[i];

		HASH_ADD_KEYPTR(hh, t->findings, (char *)f + offsetof(struct doubt, dir),
				sizeof(f->dir) + f->len, f);
		first = first ? first : f;
	}
	for (const struct doubt *f = first; !err && f; f = f->hh.next)
		doubt_other_names(t, f);
	return err ? err : for_findings(t, first, settle_freely);
}

static int read_due(struct fs_tracker *t, struct batch *b)
{
	int err = 0;

	while (!err && t->due)
		err = read_batch(t, b);
	return err;
}

/* ---- listing ---- */

struct listing {
	struct fs_tracker *tracker;
	fs_ino dir;
	uint64_t cookie;
	bool has_more;
};

static bool take_entry(void *ctx, const struct fs_dirent *d)
{
	struct listing *l = ctx;
	struct fs_tracker *t = l->tracker;
	struct picture_name *n = picture_name(&t->picture, l->dir, d->name);

	l->has_more = HASH_COUNT(t->due) >= 8 * TRACKER_BATCH;
	if (l->has_more)
		return false;
	l->cookie = d->cookie;
	if (n)
		n->is_listed = true;
	if (n ? n->inode->ino != d->ino : !t->full && d->name.len > 0 && d->name.len <= FS_NAME_MAX)
		(void)tracker__doubt(&t->due, l->dir, d->name);
	return true;
}

/* A listing only raises doubts. It ignores locks, and it is not one state of the directory. */
static int list_whole(struct fs_tracker *t, struct picture_inode *dir, struct batch *b)
{
	struct listing l = {t, dir->ino, .cookie = COOKIE_AFTER_DOTS};
	struct picture_name *n = NULL;
	int err;

	while ((n = picture_next_name(dir, n)) != NULL)
		n->is_listed = false;
	do {
		l.has_more = false;
		err = fs_readdir(t->reader, l.dir, l.cookie, false, take_entry, &l);
		if (!err && l.has_more)
			err = read_due(t, b);
	} while (!err && l.has_more);
	while ((n = picture_next_name(dir, n)) != NULL) /* only the end of a round frees inodes */
		if (!n->is_listed)
			(void)tracker__doubt(&t->due, l.dir, picture_text(n));
	return err == ERR_CORRUPT ? 0 : err;
}

static int list(struct fs_tracker *t, struct picture_inode *dir, struct batch *b)
{
	const struct picture *p = &t->picture;

	if (dir->step == PICTURE_WHOLE)
		return list_whole(t, dir, b);
	for (uint16_t i = 2; i < p->step_count; i++)
		if (p->steps[i].parent == dir->step)
			(void)tracker__doubt(&t->due, dir->ino, slice_str(p->steps[i].name));
	return 0;
}

/* Until no directory is unlisted and no name is due. */
static int read_all(struct fs_tracker *t, struct batch *b)
{
	struct buf *unlisted = &t->picture.unlisted;
	int err = read_due(t, b);

	while (!err && unlisted->len > 0) {
		struct picture_inode *dir;
		fs_ino ino;

		unlisted->len -= sizeof(ino);
		memcpy(&ino, unlisted->data + unlisted->len, sizeof(ino));
		dir = picture_inode(&t->picture, ino);
		if (dir && dir->is_unlisted) {
			dir->is_unlisted = false;
			err = tracker__reaches(t, ino) ? list(t, dir, b) : 0;
		}
		if (!err && (unlisted->len == 0 || HASH_COUNT(t->due) >= TRACKER_BATCH))
			err = read_due(t, b);
	}
	return err;
}

/* ---- the whole ---- */

/* Tells all that needs no force. */
static int advance(struct fs_tracker *t, struct batch *b)
{
	unsigned before;
	int err;

	do {
		err = read_all(t, b);
		before = HASH_COUNT(t->findings);
		if (!err)
			err = for_findings(t, t->findings, settle_freely);
		if (!err)
			err = for_findings(t, t->findings, tracker__exchange);
	} while (!err && (HASH_COUNT(t->findings) < before || t->picture.unlisted.len > 0));
	return err;
}

static int take_hints(struct fs_tracker *t, struct batch *b)
{
	CHECK(!t->due);
	t->due = t->hinted;
	t->hinted = NULL;
	return advance(t, b);
}

/* An inode that has left a name may have its new one in another group, whose hint is late. */
static int search(struct fs_tracker *t, struct batch *b)
{
	bool is_needed = false;
	int err;

	for (struct doubt *f = t->findings; f; f = f->hh.next) {
		f->is_sought = true;
		is_needed |= tracker__needs_search(t, f);
	}
	if (!is_needed)
		return 0;
	err = kv_feed_sync(t->feed);
	return err ? err : take_hints(t, b);
}

int tracker__names(struct fs_tracker *t)
{
	struct batch *b = mem_must_realloc(NULL, sizeof(*b));
	int err = take_hints(t, b);

	if (!err)
		err = search(t, b);
	if (!err)
		err = for_findings(t, t->findings, force_others);
	if (!err)
		err = for_findings(t, t->findings, force);
	if (!err)
		err = advance(t, b);
	for (const struct doubt *f = t->findings; f; f = f->hh.next) {
		(void)tracker__doubt(&t->hinted, f->dir, doubt_text(f));
		t->has_deferred = true;
	}
	mem_free(b);
	return err;
}
