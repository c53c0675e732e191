/* Which inode the kernel has under a name, and whether a pretended answer may displace it
 * (README.md, "Names in use"). */
#include "base/check.h"
#include "base/mem.h"
#include "base/u64.h"
#include "mount/cache/mount_pages.h"
#include "mount/dentries/mount_dentries.h"
#include "mount/handover/handover_state.h"
#include "mount/notify/mount_replay.h"

#define KEY_SIZE  (sizeof(fs_ino) + FS_NAME_MAX + 1)
#define SWEEP_MIN 256u
#define SEARCHES  3u /* for one name, while programs keep looking it up */

static unsigned key_of(fs_ino dir, const char *name, char key[KEY_SIZE])
{
	size_t len = strlen(name) + 1;

	CHECK(sizeof(dir) + len <= KEY_SIZE);
	memcpy(key, &dir, sizeof(dir));
	memcpy(key + sizeof(dir), name, len);
	return (unsigned)(sizeof(dir) + len);
}

static struct replay_ahead *find(const struct mount_notify *n, fs_ino dir, const char *name)
{
	char key[KEY_SIZE];
	unsigned len = key_of(dir, name, key);
	struct replay_ahead *a;

	HASH_FIND(hh, n->ahead, key, len, a);
	return a;
}

static void drop(struct mount_notify *n, struct replay_ahead *a)
{
	HASH_DEL(n->ahead, a);
	mem_free(a);
}

/* After a crash, nobody knows the kernel's inodes. */
bool replay_kernel_has(const struct mount *mt, fs_ino ino)
{
	return ino == mt->top || mt->state->head->crashes > 0 || mount__inode_find(mt->inodes, ino);
}

void replay_sweep_ahead(struct mount_notify *n, bool all)
{
	struct replay_ahead *a, *next;

	HASH_ITER(hh, n->ahead, a, next) {
		struct mount_name at = mount__dentry_name(a->key);

		if (all || !mount__inode_find(n->mount->inodes, a->ino) ||
		    !fs_tracker_covers(n->tracker, at.parent, at.name) ||
		    fs_tracker_find(n->tracker, at.parent, at.name) == a->ino)
			drop(n, a);
	}
	n->ahead_swept = HASH_COUNT(n->ahead);
}

void mount__notify_found(struct mount *mt, struct mount_name at, fs_ino ino)
{
	struct mount_notify *n = mt->notify;
	struct replay_ahead *a;
	char key[KEY_SIZE];

	if (!n || mount__view() || strlen(at.name) > FS_NAME_MAX)
		return;
	a = find(n, at.parent, at.name);
	if (!ino || !fs_tracker_covers(n->tracker, at.parent, at.name) ||
	    fs_tracker_find(n->tracker, at.parent, at.name) == ino) {
		if (a)
			drop(n, a);
		return;
	}
	if (!a) {
		unsigned len = key_of(at.parent, at.name, key);

		if (HASH_COUNT(n->ahead) >= 2 * n->ahead_swept + SWEEP_MIN)
			replay_sweep_ahead(n, false);
		a = mem_must_alloc(sizeof(*a) + len);
		memcpy(a->key, key, len);
		HASH_ADD_KEYPTR(hh, n->ahead, a->key, len, a);
	}
	a->ino = ino;
	a->searches = mt->dentries->searches;
}

fs_ino replay_kernel_inode(const struct mount_notify *n, fs_ino dir, const char *name)
{
	const struct mount_dentry *d = mount__dentry_named(n->mount, (struct mount_name){dir, name});
	const struct replay_ahead *a = find(n, dir, name);
	fs_ino ino = a ? a->ino : fs_tracker_find(n->tracker, dir, name);

	if (d)
		return d->ino;
	d = ino ? mount__dentry_find(n->mount, ino) : NULL;
	return ino && replay_kernel_has(n->mount, ino) && !(d && d->key) ? ino : 0;
}

/* 0: the answer leaves the kernel's name as it is, or takes only a file's name that the store has
 * taken, too. */
static fs_ino displaced(const struct mount_notify *n, const struct replay_name *at)
{
	fs_ino ino = at->is_true ? 0 : replay_kernel_inode(n, at->dir, at->name);

	if (!at->is_true && !find(n, at->dir, at->name) && !mount__dentry_find(n->mount, ino)) {
		if (at->is_lost)
			ino = 0;
		if (!ino && at->later && replay_kernel_has(n->mount, at->later))
			ino = at->later;
	}
	return ino == at->node ? 0 : ino;
}

/* The kernel shows such a file as deleted, once it has dropped the name. */
static bool is_open(const struct mount_notify *n, const struct replay_name *at, fs_ino ino)
{
	bool has_name = ino != at->later || at->is_new || find(n, at->dir, at->name);

	return has_name && mount__pages_of(n->mount, ino);
}

/* A program that has found a directory since the search may work there by now. */
bool replay_is_harmless(const struct mount_notify *n, const struct replay_name *at)
{
	const struct replay_ahead *a = find(n, at->dir, at->name);
	fs_ino ino = displaced(n, at);

	if (!ino)
		return true;
	if (!mount__dentry_find(n->mount, ino))
		return !is_open(n, at, ino) && (ino != at->other || at->is_free);
	return ino == at->other && at->is_free && !(a && a->searches >= at->searches);
}

void replay_examine(struct mount_notify *n, struct replay_name *at)
{
	CHECK(!n->call); /* a call holds the kernel's locks, and a search may wait */
	for (unsigned i = 0; i < SEARCHES; i++) {
		const struct replay_ahead *a = find(n, at->dir, at->name);
		uint64_t after = a && a->searches > n->searches ? a->searches : n->searches;

		at->other = displaced(n, at);
		at->is_free = false;
		if (!at->other || is_open(n, at, at->other))
			return;
		at->searches = u64_max(after + 1, n->mount->dentries->searches);
		at->is_free =
			!mount__entry_in_use(n->mount, (struct mount_name){at->dir, at->name}, after);
		if (!at->is_free || replay_is_harmless(n, at))
			return;
	}
}
