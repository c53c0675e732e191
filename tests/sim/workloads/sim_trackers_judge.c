#include "tests/sim/workloads/sim_trackers_judge.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/u64.h"
#include "fs/fs_internal.h"
#include "tests/sim/world/sim.h"

struct told_key {
	fs_ino dir;
	char name[FS_NAME_MAX + 1];
};

struct told_name {
	UT_hash_handle hh;
	struct told_key key;
	fs_ino ino;
};

struct told_inode {
	UT_hash_handle hh;
	fs_ino ino, parent;
	uint32_t type, names, entries;
	struct fs_attr seen; /* each field as of the last event that covers it */
	bool has_own_change; /* since the last event */
};

/* ---- the tree ---- */

static struct told_inode *inode_of(struct told_tree *t, fs_ino ino)
{
	struct told_inode *n;

	HASH_FIND(hh, t->inodes, &ino, sizeof(ino), n);
	if (n)
		return n;
	n = mem_must_alloc(sizeof(*n));
	n->ino = ino;
	HASH_ADD(hh, t->inodes, ino, sizeof(n->ino), n);
	return n;
}

static struct told_name *name_of(struct told_tree *t, fs_ino dir, const char *name)
{
	struct told_key key = {.dir = dir};
	struct told_name *n;

	snprintf(key.name, sizeof(key.name), "%s", name);
	HASH_FIND(hh, t->names, &key, sizeof(dir) + strlen(name), n);
	if (n)
		return n;
	n = mem_must_alloc(sizeof(*n));
	n->key = key;
	HASH_ADD(hh, t->names, key, sizeof(dir) + strlen(name), n);
	return n;
}

static fs_ino find(struct told_tree *t, fs_ino dir, const char *name)
{
	return t->cfg->skips_own ? fs_tracker_find(t->tracker, dir, name) : name_of(t, dir, name)->ino;
}

static void set(struct told_tree *t, const struct fs_event_name *at, fs_ino ino)
{
	struct told_name *n = name_of(t, at->dir, at->name);

	if (n->ino) {
		inode_of(t, n->ino)->names--;
		inode_of(t, at->dir)->entries--;
	}
	n->ino = ino;
	if (ino) {
		inode_of(t, ino)->names++;
		inode_of(t, ino)->parent = at->dir;
		inode_of(t, at->dir)->entries++;
	}
}

static bool is_below(struct told_tree *t, fs_ino dir, fs_ino top)
{
	while (dir != top && inode_of(t, dir)->names > 0)
		dir = inode_of(t, dir)->parent;
	return dir == top;
}

void told_clear(struct told_tree *t)
{
	for (struct told_name *n = t->names; n; n = n->hh.next)
		n->ino = 0;
	for (struct told_inode *n = t->inodes; n; n = n->hh.next)
		n->names = n->entries = 0;
}

/* ---- events ---- */

static void require(bool holds, const struct fs_event *e, const char *what)
{
	if (!holds)
		sim_violation("event %u for %" PRIx64 "/%s does not fit the earlier ones: %s", e->kind,
			      e->at.dir, e->at.name, what);
}

static void check_name(struct told_tree *t, const struct fs_event *e, const struct fs_event_name *at)
{
	require(find(t, at->dir, at->name) == at->ino, e, "the name had another inode");
	if (t->cfg->skips_own)
		return;
	require(is_below(t, at->dir, t->cfg->root), e, "its directory is not in the tree");
	require(at->dir == t->cfg->root || S_ISDIR(inode_of(t, at->dir)->type), e, "no directory");
	require(!at->ino || inode_of(t, at->ino)->type == at->type, e, "the name had another type");
}

static void change_names(struct told_tree *t, const struct fs_event *e)
{
	bool exchanges = e->kind == FS_EVENT_EXCHANGED;

	if (exchanges)
		require(!is_below(t, e->from.dir, e->at.ino), e, "a directory moves below itself");
	else
		require(!inode_of(t, e->at.ino)->entries, e, "the former directory has entries");
	if (e->kind == FS_EVENT_ADDED)
		require(!S_ISDIR(e->type) || !inode_of(t, e->ino)->names, e, "a second name");
	if (e->kind == FS_EVENT_RENAMED || exchanges) {
		require(!is_below(t, e->at.dir, e->ino), e, "a directory moves below itself");
		set(t, &e->from, exchanges ? e->at.ino : 0);
	}
	set(t, &e->at, e->ino);
}

static void note_seen(struct told_inode *n, const struct fs_event *e, const struct fs_attr *seen)
{
	bool is_change = e->kind == FS_EVENT_WRITTEN || e->kind == FS_EVENT_ATTRIBUTES;

	if (is_change ? n->has_own_change : e->kind == FS_EVENT_ADDED && n->names == 0) {
		n->type = e->type;
		n->seen = *seen;
		n->has_own_change &= !is_change;
	} else if (e->kind == FS_EVENT_WRITTEN) {
		n->seen.data_version = seen->data_version;
		n->seen.size = seen->size;
		n->seen.mtime_ns = seen->mtime_ns;
	} else if (e->kind == FS_EVENT_ATTRIBUTES) {
		n->seen.mode = seen->mode;
		n->seen.uid = seen->uid;
		n->seen.gid = seen->gid;
		n->seen.mtime_ns = seen->mtime_ns;
	}
}

void told_apply(struct told_tree *t, const struct fs_event *e, const struct fs_attr *seen)
{
	bool moves = e->kind == FS_EVENT_RENAMED || e->kind == FS_EVENT_EXCHANGED;

	if (e->at.dir)
		check_name(t, e, &e->at);
	if (moves)
		check_name(t, e, &e->from);
	require(!moves || e->from.ino == e->ino, e, "the source had another inode");
	require((e->ino == e->at.ino) == (e->kind >= FS_EVENT_WRITTEN), e, "wrong inode");
	require((e->ino == 0) == (e->kind == FS_EVENT_DELETED), e, "wrong inode");
	if (e->kind == FS_EVENT_EXCHANGED)
		require(t->cfg->tells_exchanges && e->at.ino, e, "an unexpected exchange");
	note_seen(inode_of(t, e->ino), e, seen);
	if (e->kind < FS_EVENT_WRITTEN && !t->cfg->skips_own)
		change_names(t, e);
}

void told_own_change(struct told_tree *t, fs_ino ino)
{
	inode_of(t, ino)->has_own_change = true;
}

/* ---- the true tree ---- */

struct walk {
	struct told_tree *tree;
	struct fs *fs;
	struct msg *why;
	uint64_t matched;
};

/* Does @path, which ends in a slash, lie in a tracked tree or lead to one? */
static bool is_covered(const struct fs_tracker_config *cfg, const char *path)
{
	for (uint32_t i = 0; i < cfg->path_count; i++)
		if (strncmp(path, cfg->paths[i], u64_min(strlen(path), strlen(cfg->paths[i]))) == 0)
			return true;
	return false;
}

static const char *untold_change(const struct told_inode *n, const struct fs_attr *a)
{
	if (n->has_own_change)
		return NULL;
	if (n->type != (a->mode & S_IFMT))
		return "type";
	if (S_ISREG(a->mode) && (n->seen.data_version != a->data_version || n->seen.size != a->size))
		return "contents";
	if (n->seen.mode != a->mode || n->seen.uid != a->uid || n->seen.gid != a->gid)
		return "mode or owner";
	return !S_ISDIR(a->mode) && n->seen.mtime_ns != a->mtime_ns ? "mtime" : NULL;
}

static bool add_entry(void *ctx, const struct fs_dirent *d)
{
	struct fs_event_name entry = {.ino = d->ino};

	memcpy(entry.name, d->name.p, d->name.len);
	if (!fs__name_is_dot(d->name))
		buf_add(ctx, &entry, sizeof(entry));
	return true;
}

static int compare_dir(struct walk *w, fs_ino dir, const char *path);

static int compare_entry(struct walk *w, fs_ino dir, const struct fs_event_name *entry, const char *path)
{
	fs_ino told = find(w->tree, dir, entry->name);
	const char *change;
	struct fs_attr a;
	int err;

	if (!told && w->tree->is_full)
		return 0;
	if (told != entry->ino)
		return msg_set(w->why, ERR_STALE, "%s is inode %" PRIx64 ", not %" PRIx64, path,
			       entry->ino, told);
	w->matched++;
	err = fs_getattr(w->fs, told, &a);
	if (err)
		return err;
	change = untold_change(inode_of(w->tree, told), &a);
	if (change)
		return msg_set(w->why, ERR_STALE, "no event for the %s of %s, inode %" PRIx64, change,
			       path, told);
	return S_ISDIR(a.mode) ? compare_dir(w, told, path) : 0;
}

static int compare_dir(struct walk *w, fs_ino dir, const char *path)
{
	struct buf entries = BUF_INIT;
	int err = fs_readdir(w->fs, dir, 0, false, add_entry, &entries);
	const struct fs_event_name *all = (const void *)entries.data;

	buf_must(&entries);
	for (size_t i = 0; !err && i < entries.len / sizeof(*all); i++) {
		char *below = mem_must_printf("%s%s/", path, all[i].name);

		if (is_covered(w->tree->cfg, below))
			err = compare_entry(w, dir, &all[i], below);
		mem_free(below);
	}
	buf_release(&entries);
	return err;
}

bool told_is_true(struct told_tree *t, struct fs *fs, struct msg *why)
{
	struct walk w = {t, fs, why, 0};
	uint64_t count = 0;

	msg_set(why, 0, "the tree cannot be read");
	if (compare_dir(&w, t->cfg->root, "") != 0)
		return false;
	for (const struct told_name *n = t->names; n; n = n->hh.next)
		count += n->ino != 0;
	if (t->cfg->skips_own)
		count = fs_tracker_entries(t->tracker);
	msg_set(why, 0, "%" PRIu64 " names are told, and %" PRIu64 " of them exist", count, w.matched);
	return count == w.matched;
}
