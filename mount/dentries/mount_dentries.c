/* The parent and the name under which the kernel has each directory. */
#include "mount/dentries/mount_dentries.h"

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "fs/names/by_number.h"

#define KEY_SIZE	  (sizeof(fs_ino) + FS_NAME_MAX + 1)

/* Returns the length of @key, or 0 if the name is too long. */
static unsigned key_of(struct mount_name at, char key[KEY_SIZE])
{
	size_t len = strlen(at.name);

	if (len > FS_NAME_MAX)
		return 0;
	memcpy(key, &at.parent, sizeof(at.parent));
	memcpy(key + sizeof(at.parent), at.name, len + 1);
	return (unsigned)(sizeof(at.parent) + len + 1);
}

struct mount_name mount__dentry_name(const char *key)
{
	struct mount_name at = {.name = key + sizeof(at.parent)};

	memcpy(&at.parent, key, sizeof(at.parent));
	return at;
}

struct mount_dentry *mount__dentry_named(const struct mount *mt, struct mount_name at)
{
	char key[KEY_SIZE];
	unsigned len = at.parent ? key_of(at, key) : 0;
	struct mount_dentry *d = NULL;

	if (len)
		HASH_FIND(by_name, mt->dentries->names, key, len, d);
	return d;
}

struct mount_dentry *mount__dentry_find(const struct mount *mt, fs_ino ino)
{
	struct mount_dentry *d;

	HASH_FIND(hh, mt->dentries->table, &ino, sizeof(ino), d);
	return d;
}

struct mount_dentry *mount__dentry_get(struct mount *mt, fs_ino ino)
{
	struct mount_dentry *d = mount__dentry_find(mt, ino);

	if (d)
		return d;
	d = mem_must_alloc(sizeof(*d));
	d->ino = ino;
	HASH_ADD(hh, mt->dentries->table, ino, sizeof(d->ino), d);
	return d;
}

void mount__dentry_unname(struct mount *mt, struct mount_dentry *d)
{
	if (!d)
		return;
	if (d->key) {
		CHECK(mt->dentries->names);
		HASH_DELETE(by_name, mt->dentries->names, d);
	}
	mem_free(d->key);
	d->key = NULL;
	d->parent = 0;
}

void mount__dentry_has_moved(struct mount_dentry *d)
{
	mem_free(d->former);
	d->former = NULL;
}

static void set_name(struct mount *mt, struct mount_dentry *d, struct mount_name at)
{
	char key[KEY_SIZE];
	unsigned len = key_of(at, key);

	CHECK(len > 0);
	mount__dentry_unname(mt, d);
	CHECK(!mount__dentry_named(mt, at));
	d->parent = at.parent;
	d->key = mem_must_dup(key, len);
	d->retry_ns = 0;
	d->named = ++mt->dentries->namings;
	HASH_ADD_KEYPTR(by_name, mt->dentries->names, d->key, len, d);
}

bool mount__dentry_is_right(struct mount *mt, const struct mount_dentry *d, const struct fs_attr *a)
{
	return d->parent == a->parent &&
	       !(d->key && fs_dir_seems_renamed(mt->fs, d->ino, slice_str(d->key + sizeof(fs_ino))));
}

void mount__dentry_answer(struct mount *mt, struct mount_name at, int err, const struct fs_attr *a)
{
	bool is_dir = !err && S_ISDIR(a->mode) && a->ino != mt->top;
	struct mount_dentry *was, *d;

	if (mount__view() || (err && err != ERR_NOT_FOUND && err != ERR_STALE))
		return;
	if (strcmp(at.name, ".") == 0 || strcmp(at.name, "..") == 0) {
		/* the kernel connects the directory of a handle */
		if (is_dir && !mount__dentry_find(mt, a->ino))
			mount__dentry_get(mt, a->ino)->parent = a->parent;
		return;
	}
	was = mount__dentry_named(mt, at);
	d = is_dir ? mount__dentry_get(mt, a->ino) : NULL;
	if (was && was != d) {
		mount__follow_drop(mt, was);
		mount__dentry_unname(mt, was);
	}
	if (!d)
		return;
	if (d->key && d->parent != at.parent && !d->former)
		d->former = mem_must_dup(d->key, d->by_name.keylen);
	if (was != d)
		set_name(mt, d, at);
	if (d->former)
		mount__evict_note(mt, d);
}

void mount__dentry_moved(struct mount *mt, struct mount_name from, struct mount_name to, bool exchange)
{
	struct mount_dentry *source = mount__dentry_named(mt, from);
	struct mount_dentry *target = mount__dentry_named(mt, to);

	if (mount__view())
		return;
	if (source) /* the kernel has found it under its recorded name */
		mount__dentry_has_moved(source);
	mount__dentry_unname(mt, source);
	mount__dentry_unname(mt, target);
	if (source && to.parent)
		set_name(mt, source, to);
	if (target && exchange)
		set_name(mt, target, from);
}

void mount__dentry_forget(struct mount *mt, fs_ino ino)
{
	struct mount_dentry *d = mount__dentry_find(mt, ino);

	if (!d)
		return;
	mount__follow_cancel(d->follow);
	mount__dentry_unname(mt, d);
	HASH_DEL(mt->dentries->table, d);
	mem_free(d->former);
	mem_free(d);
}

bool mount__dentry_needs_sparing(struct mount *mt, struct mount_name at)
{
	const struct mount_dentry *d = mount__dentry_named(mt, at);
	fs_ino ino = d ? d->ino : 0;
	char name[FS_NAME_MAX + 1];
	struct fs_attr a;

	if (!d || mt->features.expires_names)
		return false;
	memcpy(name, at.name, strlen(at.name) + 1); /* the view may note more names meanwhile */
	return fs_lookup(mt->fs, at.parent, slice_str(name), &a) == 0 && a.ino == ino;
}

void mount__dentries_new(struct mount *mt)
{
	mt->dentries = mem_must_alloc(sizeof(*mt->dentries));
	mt->dentries->mount = mt;
}

void mount__dentries_stop(struct mount *mt)
{
	struct mount_dentries *all = mt->dentries;

	CHECK(mt->stopping);
	env_timer_cancel(loop_env(mt->loop), &all->locks.timer);
	fiber_group_interrupt(&all->locks.reader);
	fiber_group_interrupt(&all->followers);
	fiber_group_join(&all->locks.reader);
	fiber_group_join(&all->followers);
	CHECK(LIST_EMPTY(&all->follows));
}

void mount__dentries_free(struct mount *mt)
{
	while (mt->dentries->table)
		mount__dentry_forget(mt, mt->dentries->table->ino);
	if (mt->dentries->search)
		mount__job_leave(mt->dentries->search);
	buf_release(&mt->dentries->locks.reported);
	mem_free(mt->dentries);
}
