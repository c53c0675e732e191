/* The changes that programs make through the tracker's own file system (README.md, "Own changes"). */
#include "fs/notify/notices.h"
#include "fs/notify/tracker.h"

#define NAME_ID_BIT (1ull << 63) /* no inode's number has it */

uint64_t tracker__name_id(const struct fs_tracker *t, fs_ino dir, struct slice name)
{
	return fs__name_digest(t->fs->hash_key, dir, name) | NAME_ID_BIT;
}

bool fs_tracker_is_own(const struct fs_tracker *t, fs_ino ino)
{
	return tracker__marked(t->own, ino) != NULL;
}

void tracker__own_expire(struct fs_tracker *t)
{
	struct mark *m, *next;
	struct fs_stats stats;

	CHECK(!t->telling.event);
	fs_stats_get(t->fs, &stats);
	HASH_ITER(hh, t->own, m, next)
		if (m->value == 0 && m->until <= stats.batch_done)
			tracker__unmark(&t->own, m);
}

/* False: @u changes neither a name nor an inode. @name is empty for an inode. */
static bool parse(const struct txn_mut *u, fs_ino *number, struct slice *name)
{
	struct fs_key_parts k;

	if (!kv_hint_is_about(u->key) || !fs__key_parse(u->key, &k))
		return false;
	*number = k.number;
	*name = k.rest.len > 8 ? slice_of(k.rest.p + 8, k.rest.len - 8) : (struct slice){0};
	return u->kind != TXN_DELETE_RANGE && (k.kind == FS_KIND_INODE || name->len > 0);
}

/* A mark counts each mutation under way. One that begins before the picture has its inode may end
 * after that, so the picture is not asked. */
static void mark_all(struct fs_tracker *t, const struct txn_mini *m, bool begins)
{
	struct fs_stats stats;
	struct slice name;
	fs_ino number;

	fs_stats_get(t->fs, &stats);
	for (const struct txn_mut *u = m->muts; u < m->muts + m->mut_count; u++) {
		struct mark *own;
		uint64_t id;

		if (!parse(u, &number, &name))
			continue;
		id = name.len ? tracker__name_id(t, number, name) : number;
		own = tracker__marked(t->own, id);
		own = own ? own : tracker__mark(&t->own, id);
		CHECK(begins || own->value > 0); /* a mark outlasts its mutations */
		own->value = begins ? own->value + 1 : own->value - 1;
		own->until = t->fs->claims ? stats.batch_last : 0;
		if (!begins && own->value == 0 && !picture_inode(&t->picture, number))
			tracker__unmark(&t->own, own);
	}
}

void fs__tracker_before(struct fs_tracker *t, const struct txn_mini *m)
{
	mark_all(t, m, true);
}

/* Has the picture @ino as a directory under a name that @m leaves alone? Another mount has moved it
 * from there, and only an event may take that name away. */
static bool is_elsewhere(const struct fs_tracker *t, const struct txn_mini *m, fs_ino ino)
{
	const struct picture_inode *inode = picture_inode(&t->picture, ino);
	const struct picture_name *n = inode ? LIST_FIRST(&inode->names) : NULL;
	struct slice name;
	fs_ino dir;

	if (!n || inode->type != FS_T_DIR)
		return false;
	for (const struct txn_mut *u = m->muts; u < m->muts + m->mut_count; u++)
		if (parse(u, &dir, &name) && dir == n->dir->ino && slice_eq(name, picture_text(n)))
			return false;
	return true;
}

/* New names come first, so that a moved inode always has one. */
static void record_names(struct fs_tracker *t, const struct txn_mini *m, enum txn_mut_kind kind)
{
	struct buf records = BUF_INIT;
	struct slice name;
	fs_ino dir;

	for (const struct txn_mut *u = m->muts; u < m->muts + m->mut_count; u++) {
		struct fs_dentry entry = {0};
		bool is_put_again = false;

		if (u->kind != kind || !parse(u, &dir, &name) || name.len == 0 ||
		    !picture_inode(&t->picture, dir))
			continue;
		for (const struct txn_mut *v = u + 1; v < m->muts + m->mut_count; v++)
			is_put_again |= v->kind == TXN_PUT && slice_eq(v->key, u->key);
		if (!is_put_again && (kind == TXN_DELETE || fs__dentry_decode(u->value, &entry) == 0))
			picture_put_name(&records, dir, name,
					 is_elsewhere(t, m, entry.ino) ? 0 : entry.ino, entry.type);
	}
	buf_must(&records);
	tracker__record(t, buf_slice(&records));
	buf_release(&records);
}

/* The new rights, links and mtime are unknown here. The next read takes them, if it has this ctime. */
static void note_inode(struct fs_tracker *t, struct picture_inode *inode, const struct txn_mut *u,
		       int64_t stamp)
{
	struct picture_facts *facts = &inode->facts;
	struct fs_inode rec;

	if (u->kind == TXN_PUT && fs__inode_decode(u->value, &rec) == 0)
		*facts = picture_facts_of(&rec);
	else if (facts->ctime_ns == 0 && inode->type == FS_T_DIR)
		tracker__moved_in(t, inode, stamp);
	if (u->kind == TXN_ADD && u->field.offset == FS_F_DATA_VERSION.offset && facts->data_version)
		facts->data_version += picture_version_of(u->number);
	if (u->kind != TXN_PUT)
		facts->mtime = 0;
	if (u->kind == TXN_SET || (u->kind == TXN_ADD && u->field.offset == FS_F_NLINK.offset &&
				   inode->type != FS_T_DIR))
		facts->nlink = 0;
	facts->ctime_ns = stamp > facts->ctime_ns ? stamp : facts->ctime_ns;
	tracker__doubt_inode(t, inode);
}

void fs__tracker_after(struct fs_tracker *t, const struct txn_mini *m, const struct txn_result *r)
{
	struct slice name;
	fs_ino number;

	if (r) {
		record_names(t, m, TXN_PUT);
		record_names(t, m, TXN_DELETE);
	}
	for (const struct txn_mut *u = m->muts; r && u < m->muts + m->mut_count; u++) {
		struct picture_inode *inode = NULL;

		if (parse(u, &number, &name) && name.len == 0)
			inode = picture_inode(&t->picture, number);
		if (inode)
			note_inode(t, inode, u, (int64_t)r->stamp);
	}
	mark_all(t, m, false);
}
