/* Turns findings into events, in an order in which each event fits the picture (README.md, "Order"). */
#include "fs/notify/tracker.h"

/* ---- what the picture says of a finding ---- */

static struct picture_name *name_of(const struct fs_tracker *t, const struct doubt *f)
{
	return picture_name(&t->picture, f->dir, doubt_text(f));
}

static struct doubt *finding_at(const struct fs_tracker *t, const struct picture_name *n)
{
	return tracker__find(t->findings, n->dir->ino, picture_text(n));
}

static bool is_own(const struct fs_tracker *t, const struct doubt *f)
{
	return tracker__marked(t->own, tracker__name_id(t, f->dir, doubt_text(f))) != NULL;
}

/* The next round reads the name again. */
static int defer(struct fs_tracker *t, struct doubt *f)
{
	(void)tracker__doubt(&t->hinted, f->dir, doubt_text(f));
	t->has_deferred = true;
	tracker__forget(&t->findings, f);
	return 0;
}

bool tracker__needs_search(const struct fs_tracker *t, const struct doubt *f)
{
	const struct picture_name *n = name_of(t, f);

	return n && (f->has_left || !RB_EMPTY(&n->inode->entries));
}

/* A name that the finding's inode has lost; or NULL. *@must_wait: one of its names is still due. */
static struct picture_name *source_of(const struct fs_tracker *t, const struct doubt *f, bool *must_wait)
{
	const struct picture_inode *inode = picture_inode(&t->picture, f->ino);
	struct picture_name *n;

	*must_wait = false;
	LIST_FOREACH(n, &inode->names, link) {
		const struct doubt *other = finding_at(t, n);

		if (!picture_is_below(n->dir, t->picture.root))
			continue;
		if (other && other->ino != f->ino)
			return n;
		/* A directory has one name. If the store had both, it has moved again. */
		*must_wait |= inode->type == FS_T_DIR ||
			      tracker__find(t->due, n->dir->ino, picture_text(n));
	}
	return NULL;
}

/* A directory that only leads to a tree shows other entries at each place. */
static bool can_move(const struct fs_tracker *t, const struct picture_inode *inode,
		     const struct doubt *to)
{
	const struct picture_inode *dir = picture_inode(&t->picture, to->dir);

	return inode->type != FS_T_DIR ||
	       (inode->step == PICTURE_WHOLE && !picture_is_below(dir, inode) &&
		picture_step_of(&t->picture, dir, doubt_text(to)) == PICTURE_WHOLE);
}

static void describe(const struct fs_tracker *t, const struct doubt *f, struct fs_event_name *out)
{
	const struct picture_name *n = name_of(t, f);

	*out = (struct fs_event_name){.dir = f->dir};
	memcpy(out->name, f->text, f->len);
	if (n)
		tracker__name(n, out);
	out->is_gone = n && f->is_gone;
}

/* ---- deletions ---- */

static int tell_deleted(struct fs_tracker *t, const struct picture_name *n, bool is_implied, bool *told)
{
	struct fs_event e = {FS_EVENT_DELETED, .is_implied = is_implied};
	struct doubt *f = finding_at(t, n);
	int err;

	CHECK(RB_EMPTY(&n->inode->entries));
	tracker__name(n, &e.at);
	e.type = e.at.type;
	e.at.is_gone = f && f->is_gone;
	e.has_moved = f && f->has_left;
	picture_put_name(&t->telling.records, e.at.dir, picture_text(n), 0, 0);
	err = tracker__tell(t, &e, told);
	if (f && *told)
		f->was = 0;
	return err;
}

/* Deletes the finding's name from the picture, after all that lies below it. */
static int vacate(struct fs_tracker *t, const struct doubt *f, bool *told)
{
	const struct picture_name *top, *n;
	int err = 0;

	*told = true;
	while (!err && *told && (n = top = name_of(t, f)) != NULL) {
		while (!RB_EMPTY(&n->inode->entries))
			n = RB_ROOT(&n->inode->entries);
		if (n != top) /* a program here may move its directory elsewhere meanwhile */
			tracker__skip(t, n->dir->ino);
		*told = !is_own(t, f);
		if (*told)
			err = tell_deleted(t, n, n != top && !f->is_gone, told);
	}
	return err;
}

/* ---- additions and renames ---- */

static void note_full(struct fs_tracker *t, const struct picture_inode *dir)
{
	while (dir != t->picture.root && LIST_FIRST(&dir->names)->dir->step == PICTURE_WHOLE)
		dir = LIST_FIRST(&dir->names)->dir;
	if (!t->full)
		t->cfg.warn(t->cfg.ctx, t->full = dir->ino);
}

/* A new file is still open, unless a notice says otherwise. The rest of a known inode's facts stay,
 * so that its changes get their own events. */
static int tell_added(struct fs_tracker *t, const struct doubt *f, bool *told)
{
	struct picture_inode *inode = picture_inode(&t->picture, f->ino);
	const struct picture_inode *dir = picture_inode(&t->picture, f->dir);
	struct fs_event e = {FS_EVENT_ADDED, .ino = f->ino, .type = (uint32_t)f->type << 12,
			     .has_data = f->has_data, .has_moved = f->has_moved};
	bool is_new = LIST_EMPTY(&inode->names), is_open;
	struct picture_facts facts = is_new ? f->facts : inode->facts;
	int err;

	/* A program here has moved it out. Its entries need events, so this round must free them. */
	*told = RB_EMPTY(&inode->entries);
	if (!*told)
		return 0;
	describe(t, f, &e.at);
	e.is_implied = dir->has_moved_in && f->facts.ctime_ns <= t->moved_ns;
	e.has_data &= f->facts.nlink == 1;
	is_open = is_new && f->type == FS_T_FILE && f->facts.nlink == 1 && !t->is_listing &&
		  !e.has_moved && !e.is_implied;
	facts.ctime_ns = f->facts.ctime_ns;
	facts.nlink = f->facts.nlink;
	picture_put_name(&t->telling.records, f->dir, doubt_text(f), f->ino, f->type);
	picture_put_facts(&t->telling.records, f->ino, &facts, is_new ? is_open : inode->is_unclosed);
	err = tracker__tell(t, &e, told);
	if (!*told || !is_new)
		return err;
	if (S_ISDIR(e.type) && (e.has_moved || e.is_implied))
		tracker__moved_in(t, inode, f->facts.ctime_ns);
	if (is_open)
		tracker__await_close(t, f->ino);
	else
		tracker__unmark(&t->notices, tracker__marked(t->notices, f->ino));
	return 0;
}

/* The rename itself has changed the inode's ctime. */
static void put_move(struct fs_tracker *t, const struct doubt *to)
{
	const struct picture_inode *inode = picture_inode(&t->picture, to->ino);
	struct picture_facts facts = inode->facts;

	facts.ctime_ns = to->facts.ctime_ns;
	picture_put_name(&t->telling.records, to->dir, doubt_text(to), to->ino, to->type);
	picture_put_facts(&t->telling.records, to->ino, &facts, inode->is_unclosed);
}

static int tell_renamed(struct fs_tracker *t, const struct doubt *f, struct doubt *source, bool *told)
{
	struct fs_event e = {FS_EVENT_RENAMED, .ino = f->ino, .type = (uint32_t)f->type << 12};
	int err;

	describe(t, f, &e.at);
	describe(t, source, &e.from);
	CHECK(e.from.ino == e.ino);
	put_move(t, f);
	picture_put_name(&t->telling.records, source->dir, doubt_text(source), 0, 0);
	err = tracker__tell(t, &e, told);
	if (*told)
		source->was = 0;
	return err;
}

int tracker__exchange(struct fs_tracker *t, struct doubt *f)
{
	struct fs_event e = {FS_EVENT_EXCHANGED, .ino = f->ino, .type = (uint32_t)f->type << 12};
	const struct picture_name *here = name_of(t, f), *there;
	struct doubt *other;
	bool told;
	int err;

	if (!t->cfg.tells_exchanges || !f->ino || !here || !picture_is_below(here->dir, t->picture.root))
		return 0;
	there = source_of(t, f, &(bool){false});
	other = there ? finding_at(t, there) : NULL;
	if (!other || other->ino != here->inode->ino || !can_move(t, there->inode, f) ||
	    !can_move(t, here->inode, other))
		return 0;
	describe(t, f, &e.at);
	describe(t, other, &e.from);
	CHECK(e.from.ino == e.ino);
	CHECK(e.at.ino == other->ino);
	put_move(t, f);
	put_move(t, other);
	err = tracker__tell(t, &e, &told);
	if (!told)
		return err ? err : defer(t, f);
	tracker__forget(&t->findings, other);
	tracker__forget(&t->findings, f);
	return 0;
}

/* ---- one finding ---- */

/* Does the finding's own event also tell that the former inode has lost the name? */
static bool replaces(const struct doubt *f, const struct picture_name *n, bool has_source)
{
	return f->ino && (has_source || f->has_moved) && !f->has_left && RB_EMPTY(&n->inode->entries) &&
	       (n->inode->type == FS_T_DIR) == (f->type == FS_T_DIR);
}

enum outcome { TOLD, WAITS, VOID };

/* Frees the name, unless the next event replaces it. */
static int clear_name(struct fs_tracker *t, struct doubt *f, bool forced, enum outcome *out)
{
	const struct picture_name *n = name_of(t, f), *source = NULL;
	bool must_wait = false, told = true;
	int err = 0;

	if (f->ino)
		source = source_of(t, f, &must_wait);
	*out = WAITS;
	if (tracker__needs_search(t, f) ? !forced || !f->is_sought : must_wait)
		return 0;
	if (n && !replaces(f, n, source && can_move(t, source->inode, f)))
		err = vacate(t, f, &told);
	*out = told ? TOLD : VOID;
	return err;
}

/* Gives the name its new inode. *@next: the finding of the name that this has freed; or NULL. */
static int fill_name(struct fs_tracker *t, struct doubt *f, bool forced, enum outcome *out,
		     struct doubt **next)
{
	const struct picture_inode *dir = picture_inode(&t->picture, f->dir);
	bool must_wait, told = true;
	const struct picture_name *source = source_of(t, f, &must_wait);
	bool moves = source && can_move(t, source->inode, f);
	int err = 0;

	*out = WAITS;
	if (must_wait || (source && !moves && !forced))
		return 0;
	*next = source ? finding_at(t, source) : NULL;
	if (moves) {
		err = tell_renamed(t, f, *next, &told);
	} else if (source) { /* the next try finds this name in the trees, or has lost it, too */
		err = vacate(t, *next, &told);
		*next = told ? f : NULL;
		*out = told ? WAITS : VOID;
		return err;
	} else if (!name_of(t, f) && t->picture.entries >= t->picture.entries_max) {
		note_full(t, dir);
	} else {
		err = tell_added(t, f, &told);
	}
	*out = told ? TOLD : VOID;
	return err;
}

static bool is_tracked(struct fs_tracker *t, const struct doubt *f)
{
	const struct picture_inode *dir = picture_inode(&t->picture, f->dir);

	return tracker__reaches(t, f->dir) &&
	       picture_step_of(&t->picture, dir, doubt_text(f)) != PICTURE_OUTSIDE;
}

static int settle_one(struct fs_tracker *t, struct doubt *f, bool forced, struct doubt **next)
{
	const struct picture_name *n = name_of(t, f);
	enum outcome outcome = TOLD;
	int err = 0;

	*next = NULL;
	if (is_own(t, f) || (n && n->inode->ino != f->was))
		return defer(t, f);
	if (is_tracked(t, f))
		err = clear_name(t, f, forced, &outcome);
	if (!err && outcome == TOLD && f->ino && is_tracked(t, f))
		err = fill_name(t, f, forced, &outcome, next);
	if (!err && outcome == VOID)
		return defer(t, f);
	if (!err && outcome == TOLD)
		tracker__forget(&t->findings, f);
	return err;
}

int tracker__settle(struct fs_tracker *t, struct doubt *f, bool forced)
{
	int err = 0;

	while (!err && f)
		err = settle_one(t, f, forced, &f);
	return err;
}
