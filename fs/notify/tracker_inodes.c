/* The second half of a round: changes of inodes, and closes (README.md, "Closes"). */
#include "fs/notify/tracker.h"

#define NOTICES_MAX 65536u

struct batch {
	uint32_t count;
	fs_ino inos[TRACKER_BATCH];
	enum closing closings[TRACKER_BATCH]; /* from before the read */
	struct fs_inode recs[TRACKER_BATCH];
};

static uint64_t now_ns(const struct fs_tracker *t)
{
	return env_mono_ns(t->fs->b.env);
}

/* ---- closes ---- */

static void note_closing(struct fs_tracker *t, fs_ino ino, enum closing how)
{
	struct mark *m = tracker__mark(&t->notices, ino);

	m->value = how > m->value ? how : m->value;
	m->until = now_ns(t) + TRACKER_CLOSE_NS;
	if (HASH_COUNT(t->notices) > NOTICES_MAX)
		tracker__unmark(&t->notices, t->notices);
	tracker__doubt_inode(t, picture_inode(&t->picture, ino));
}

void tracker__await_close(struct fs_tracker *t, fs_ino ino)
{
	tracker__mark(&t->unclosed, ino)->until = now_ns(t) + TRACKER_CLOSE_NS;
	if (tracker__marked(t->notices, ino))
		tracker__doubt_inode(t, picture_inode(&t->picture, ino));
}

/* The picture may not have the file yet. */
void tracker__notice(struct fs_tracker *t, enum kv_hint_kind kind, fs_ino ino)
{
	if (kind != KV_HINT_OPEN)
		note_closing(t, ino, kind == KV_HINT_DONE ? CLOSING_DONE : CLOSING_CLOSED);
	else if (tracker__marked(t->unclosed, ino))
		tracker__await_close(t, ino);
}

/* ---- events ---- */

/* Tells @kind for each name. The facts count from the last event on. */
static int tell_names(struct fs_tracker *t, struct picture_inode *inode, enum fs_event_kind kind,
		      const struct picture_facts *facts, bool *told)
{
	struct buf events = BUF_INIT;
	const struct picture_name *n;
	struct fs_event e = {kind, {.ino = inode->ino, .type = S_IFDIR}, .ino = inode->ino};
	bool is_unclosed = kind == FS_EVENT_WRITTEN || (inode->is_unclosed && kind != FS_EVENT_CLOSED);
	int err = 0;

	CHECK(kind == FS_EVENT_ATTRIBUTES || inode->type == FS_T_FILE);
	e.type = (uint32_t)inode->type << 12;
	if (inode == t->picture.root)
		buf_add(&events, &e.at, sizeof(e.at));
	LIST_FOREACH(n, &inode->names, link) {
		tracker__name(n, &e.at);
		if (picture_is_below(n->dir, t->picture.root))
			buf_add(&events, &e.at, sizeof(e.at));
	}
	buf_must(&events);
	*told &= events.len > 0; /* a program here has moved it out, and may move it back */
	for (size_t at = 0; !err && *told && at < events.len; at += sizeof(e.at)) {
		memcpy(&e.at, events.data + at, sizeof(e.at));
		if (at + sizeof(e.at) == events.len)
			picture_put_facts(&t->telling.records, inode->ino, facts, is_unclosed);
		err = tracker__tell(t, &e, told);
	}
	buf_release(&events);
	return err;
}

static void adopt(struct fs_tracker *t, const struct picture_inode *inode,
		  const struct picture_facts *now)
{
	struct buf record = BUF_INIT;

	if (memcmp(now, &inode->facts, sizeof(*now)) == 0)
		return;
	picture_put_facts(&record, inode->ino, now, inode->is_unclosed);
	buf_must(&record);
	tracker__record(t, buf_slice(&record));
	buf_release(&record);
}

/* A rename, a link and an unlink change the ctime, too. Their events come from the names. */
static bool must_read_names(struct fs_tracker *t, struct picture_inode *inode,
			    const struct picture_facts *now)
{
	const struct picture_facts *was = &inode->facts;
	const struct picture_name *n;

	inode->names_read = !inode->names_read && was->nlink && now->ctime_ns > was->ctime_ns &&
			    now->rights == was->rights && now->data_version == was->data_version;
	inode->names_read |= now->nlink == 0;
	if (!inode->names_read)
		return false;
	LIST_FOREACH(n, &inode->names, link)
		(void)tracker__doubt(&t->hinted, n->dir->ino, picture_text(n));
	if (now->nlink > 0)
		tracker__doubt_inode(t, inode);
	return true;
}

/* Facts without an nlink are those of this mount's own change, which has the told ctime. */
static int tell_changes(struct fs_tracker *t, struct picture_inode *inode,
			const struct picture_facts *now, bool *written, bool *told)
{
	struct picture_facts was = inode->facts, between = was;
	bool is_newer = now->ctime_ns > was.ctime_ns, has_data = now->data_version != was.data_version;
	bool has_attributes = is_newer && !has_data && (!was.nlink || now->nlink == was.nlink);
	int err = 0;

	has_attributes |= was.nlink && now->rights != was.rights;
	/* The event of a rename or a link may have taken the ctime of this change. */
	has_attributes |= was.mtime && now->mtime != was.mtime && !has_data && inode->type != FS_T_DIR;
	*written = inode->type == FS_T_FILE && has_data && (was.data_version || is_newer);
	between.data_version = now->data_version;
	between.mtime = now->mtime;
	if (*written)
		err = tell_names(t, inode, FS_EVENT_WRITTEN, has_attributes ? &between : now, told);
	if (*written && *told)
		tracker__await_close(t, inode->ino);
	if (!err && *told && has_attributes)
		err = tell_names(t, inode, FS_EVENT_ATTRIBUTES, now, told);
	if (!err && *told && !tracker__marked(t->own, inode->ino))
		adopt(t, inode, now);
	return err;
}

/* A read that ignores locks may miss this mount's own last change. */
static int read_again_if_older(struct fs_tracker *t, const struct picture_inode *inode,
			       struct fs_inode *rec)
{
	if (rec->ctime_ns >= inode->facts.ctime_ns &&
	    picture_version_of(rec->data_version) >= inode->facts.data_version)
		return 0;
	return tracker__read_inodes(t, &inode->ino, 1, true, rec);
}

static int judge(struct fs_tracker *t, struct picture_inode *inode, struct fs_inode *rec,
		 enum closing how)
{
	int err = rec->nlink ? read_again_if_older(t, inode, rec) : 0;
	struct picture_facts now = picture_facts_of(rec);
	bool written = false, told = !err && !tracker__marked(t->own, inode->ino);

	if (told && must_read_names(t, inode, &now)) {
		if (how && now.nlink)
			note_closing(t, inode->ino, how);
		return 0;
	}
	if (told)
		err = tell_changes(t, inode, &now, &written, &told);
	if (how == CLOSING_SILENT && written)
		how = CLOSING_NONE;
	if (!err && told && inode->type == FS_T_FILE &&
	    (how == CLOSING_CLOSED || (how && inode->is_unclosed)))
		err = tell_names(t, inode, FS_EVENT_CLOSED, &inode->facts, &told);
	if (!inode->is_unclosed)
		tracker__unmark(&t->unclosed, tracker__marked(t->unclosed, inode->ino));
	if (!told && how)
		note_closing(t, inode->ino, how);
	if (!told) {
		tracker__doubt_inode(t, inode);
		t->has_deferred = true;
	}
	return err;
}

/* ---- batches ---- */

/* An inode without a name keeps its notice, because a later round may find the name. */
static void add(struct fs_tracker *t, struct batch *b, fs_ino ino)
{
	struct picture_inode *inode = picture_inode(&t->picture, ino);
	struct mark *notice = tracker__marked(t->notices, ino);

	if (!inode || !inode->is_doubted)
		return;
	inode->is_doubted = false;
	if (inode != t->picture.root && LIST_EMPTY(&inode->names))
		return;
	CHECK(b->count < TRACKER_BATCH);
	b->inos[b->count] = ino;
	b->closings[b->count++] = notice ? (enum closing)notice->value : CLOSING_NONE;
	tracker__unmark(&t->notices, notice);
}

/* The notice of a close may overtake the last write, if that went to several groups. */
static int run(struct fs_tracker *t, struct batch *b)
{
	fs_ino closed[TRACKER_BATCH];
	uint32_t count = 0;
	int err = 0;

	for (uint32_t i = 0; i < b->count; i++)
		if (b->closings[i] != CLOSING_NONE)
			closed[count++] = b->inos[i];
	if (count > 0)
		err = tracker__read_inodes(t, closed, count, true, b->recs);
	if (!err && count < b->count) /* a busy directory may always be locked */
		err = tracker__read_inodes(t, b->inos, b->count, false, b->recs);
	for (uint32_t i = 0; i < b->count; i++) {
		struct picture_inode *inode = picture_inode(&t->picture, b->inos[i]);

		CHECK(inode); /* only the end of a round frees inodes */
		if (!err)
			err = judge(t, inode, &b->recs[i], b->closings[i]);
		else if (b->closings[i])
			note_closing(t, b->inos[i], b->closings[i]);
	}
	b->count = 0;
	return err;
}

int tracker__inodes(struct fs_tracker *t)
{
	struct buf doubted = BUF_INIT;
	struct batch *b;
	int err = 0;

	while (t->unclosed && t->unclosed->until <= now_ns(t)) {
		note_closing(t, t->unclosed->id, CLOSING_SILENT);
		tracker__unmark(&t->unclosed, t->unclosed); /* NOLINT(*Malloc): the head moves on */
	}
	buf_move(&doubted, &t->doubted);
	b = mem_must_realloc(NULL, sizeof(*b));
	b->count = 0;
	for (size_t at = 0; at < doubted.len; at += sizeof(fs_ino)) {
		fs_ino ino;

		memcpy(&ino, doubted.data + at, sizeof(ino));
		if (err) {
			buf_add(&t->doubted, &ino, sizeof(ino));
			continue;
		}
		add(t, b, ino);
		if (b->count == TRACKER_BATCH || at + sizeof(ino) == doubted.len)
			err = run(t, b);
	}
	buf_must(&t->doubted);
	buf_release(&doubted);
	mem_free(b);
	return err;
}
