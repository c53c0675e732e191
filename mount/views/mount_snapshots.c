/* Snapshots as views (README.md, "Snapshots"). The mount mirrors the catalog: a view for each snapshot
 * that is ready.
 *
 *     listed --a request--> open --many others are open--> listed
 *        `--------+----------'
 *                 `--the catalog lacks it--> dropped --the watcher--> invalidated, freed
 */
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "mount/handover/mount_saved.h"
#include "mount/mount_ids.h"
#include "mount/views/mount_steps.h"

#define OPEN_MAX   16u /* file systems, unless more are in use; each has about 1 MiB of hints */
#define WATCH_NS   (3600 * NS_PER_S)
#define RETRY_NS   NS_PER_S
#define NO_VERSION UINT64_MAX /* a watch of it answers at once */

#define ANCESTORS_MAX 65536u /* a longer way up is a loop, which a tenant can forge */

static_assert(SNAPSHOT_SLOTS > KV_SNAPS_MAX, "each snapshot finds a free slot");
static_assert(SNAPSHOT_INO_BASE + ((uint64_t)SNAPSHOT_SLOTS << SNAPSHOT_INO_BITS) <= 1ull << 53,
	      "a double holds every inode number");

/* ---- the catalog ---- */

static struct mount_snapshot *find(struct mount_snapshots *all, const char *name)
{
	struct mount_snapshot *s;

	HASH_FIND_STR(all->named, name, s);
	return s;
}

struct step_key {
	uint8_t bytes[FS_HASH_KEY_SIZE];
};

static struct mount_snapshot *add(struct mount *mt, const struct kv_snap *k,
				  const struct step_key *key)
{
	struct mount_snapshots *all = &mt->views->snapshots;
	struct mount_snapshot *s = mem_must_alloc(sizeof(*s));

	s->view = (struct mount_view){.mount = mt, .id = ++all->last_position, .snapshot = s};
	snprintf(s->name, sizeof(s->name), "%s", k->name);
	kv_pinned_init(&s->pinned, mt->client, k->id);
	memcpy(s->hash_key, key->bytes, sizeof(s->hash_key));
	mount__slot_take(&s->view);
	HASH_ADD_STR(all->named, name, s);
	return s;
}

static void drop(struct mount_snapshots *all, struct mount_snapshot *s)
{
	HASH_DEL(all->named, s);
	mount__step_forget_readers(s);
	if (all->mounted == s)
		all->mounted = NULL;
	if (s->view.fs) {
		TAILQ_REMOVE(&all->open, &s->view, link);
		all->open_count--;
	}
	s->view.state = VIEW_ENDED;
	TAILQ_INSERT_TAIL(&all->dropped, &s->view, link);
}

/* Drops first, so that names are free. */
static void mirror(struct mount *mt, const struct kv_snaps *list, const struct step_key *keys)
{
	struct mount_snapshots *all = &mt->views->snapshots;
	struct mount_snapshot *s, *next;

	all->version = list->version;
	all->latest_id = all->treeless ? list->latest_id : 0;
	for (const struct kv_snap *k = list->items; k != list->items + list->count; k++) {
		s = find(all, k->name);
		if (s && k->state == KV_SNAP_READY && s->pinned.id == k->id)
			s->stays = true;
	}
	HASH_ITER(hh, all->named, s, next) {
		if (!s->stays)
			drop(all, s);
		s->stays = false;
	}
	for (const struct kv_snap *k = list->items; k != list->items + list->count; k++) {
		if (k->state != KV_SNAP_READY)
			continue;
		s = find(all, k->name);
		s = s ? s : add(mt, k, &keys[k - list->items]);
		if (s->pinned.id != k->id) /* another one has the same second as its name */
			continue;
		s->published = k->published;
		s->is_step =
			all->treeless && (k->kind != KV_SNAP_MANUAL || k->id == all->latest_id);
		if (all->treeless && mt->cfg->options->exported)
			s->hidden = !k->published;
	}
}

/* Samba's shadow_copy2 reads the time of each snapshot from its name, in one format.
 * nfs-ganesha reads as root for all its users, so it must not find private snapshots. */
static void prepare_export(struct kv_snaps *list)
{
	for (struct kv_snap *k = list->items; k != list->items + list->count; k++) {
		time_t seconds = (time_t)(k->time_ns / NS_PER_S);
		struct tm tm;

		if (k->published && gmtime_r(&seconds, &tm))
			(void)strftime(k->name, sizeof(k->name), "@GMT-%Y.%m.%d-%H.%M.%S", &tm);
		else
			k->state = KV_SNAP_PENDING;
	}
}

/* Fills @keys for the new ones. A temporary snapshot is no finished step. An export cannot tell its
 * users apart, so a step that turns private loses its name, and stays only for open files. */
static int prepare_steps(struct mount *mt, struct kv_snaps *list, struct step_key *keys)
{
	for (struct kv_snap *k = list->items; k != list->items + list->count; k++) {
		const struct mount_snapshot *s = find(&mt->views->snapshots, k->name);
		struct kv_pinned pinned;
		struct fs_backend b;
		int err;

		if (k->kind == KV_SNAP_TEMPORARY || strcmp(k->name, SNAPSHOT_LATEST) == 0 ||
		    (mt->cfg->options->exported && !k->published &&
		     !(s && s->pinned.id == k->id && s->is_step && mount__step_is_open(s))))
			k->state = KV_SNAP_PENDING;
		if (k->state != KV_SNAP_READY || (s && s->pinned.id == k->id))
			continue;
		kv_pinned_init(&pinned, mt->client, k->id);
		fs_backend_pinned(&b, &pinned, loop_env(mt->loop), loop_fibers(mt->loop));
		err = fs_read_hash_key(&b, keys[k - list->items].bytes);
		if (err == ERR_STALE || err == ERR_NOT_READY) /* dropped; or without a file system */
			k->state = KV_SNAP_PENDING;
		else if (err)
			return err;
	}
	return 0;
}

/* If another fiber has mirrored a different list meanwhile, nobody knows which one is newer. */
static int read_catalog(struct mount *mt)
{
	const struct mount_snapshots *all = &mt->views->snapshots;
	struct kv_snaps list;
	struct msg m;
	int err = 0;

	for (bool done = false; !done && !err; kv_snaps_release(&list)) {
		uint64_t was = all->version;
		struct step_key *keys;

		err = mt->cfg->options->volume.root ? kv_snaps_list_confined(mt->client, &list, &m)
						    : kv_snaps_list(mt->client, &list, &m);
		if (err)
			return err;
		keys = mem_must_alloc((list.count + 1) * sizeof(*keys));
		if (all->treeless)
			err = prepare_steps(mt, &list, keys);
		else if (mt->cfg->options->exported)
			prepare_export(&list);
		if (!err && all->version == was)
			mirror(mt, &list, keys);
		mem_free(keys);
		done = all->version == list.version;
	}
	return err;
}

/* Never from a request: the kernel holds the directory's lock for it, and the notice needs that. */
static void free_dropped(struct mount_snapshots *all)
{
	struct mount_view *v;

	while ((v = TAILQ_FIRST(&all->dropped)) != NULL) {
		mount__view_await_uses(v);
		mount__view_invalidate(v, mount__snapshots_node(v->mount),
				       find(all, v->snapshot->name) ? NULL : v->snapshot->name);
		fs_close(v->fs);
		TAILQ_REMOVE(&all->dropped, v, link); /* only now may an upgrade save */
		mount__trim_soon(v->mount);
		mem_free(v->snapshot);
	}
}

/* Programs inside a snapshot never look its name up. */
static void watcher_main(void *arg)
{
	struct mount *mt = arg;
	struct mount_snapshots *all = &mt->views->snapshots;
	uint64_t now;

	while (!mt->stopping) {
		int err = kv_snaps_watch(mt->client, all->version, WATCH_NS, &now);

		if (!err)
			err = read_catalog(mt);
		if (err && !mt->stopping)
			(void)fiber_sleep(RETRY_NS);
		free_dropped(all);
	}
}

int mount__snapshots_watch(struct mount *mt)
{
	struct mount_snapshots *all = &mt->views->snapshots;

	if (all->version == NO_VERSION || all->watcher.count > 0)
		return 0;
	return fiber_group_start(&all->watcher, loop_fibers(mt->loop), watcher_main, mt);
}

int mount__snapshots_refresh(struct mount *mt)
{
	const struct mount_snapshots *all = &mt->views->snapshots;
	uint64_t now;
	int err = 0;

	if (kv_snaps_watch(mt->client, NO_VERSION, 0, &now) != 0 || now != all->version)
		err = read_catalog(mt);
	return err ? err : mount__snapshots_watch(mt);
}

/* Whoever mounts a directory waives the permissions of its present ancestors, not of former ones. */
static int check_ancestors(struct mount_snapshot *s, struct fs_attr then)
{
	struct fs_attr now;
	bool moved = false;
	uint32_t depth = 0;
	int err = 0;

	while (!err && then.parent != FS_ROOT_INO && !s->secluded &&
	       then.ino != s->view.mount->cfg->options->volume.root) {
		if (++depth > ANCESTORS_MAX)
			return ERR_STALE;
		err = moved ? 0 : fs_getattr(s->view.mount->fs, then.ino, &now);
		if (err)
			break;
		moved = moved || now.parent != then.parent;
		err = fs_getattr(s->view.fs, then.parent, &then);
		s->secluded |= !err && moved && !(then.mode & S_IXOTH);
	}
	return err;
}

static int probe(struct mount_snapshot *s)
{
	struct mount *mt = s->view.mount;
	struct mount_view_use use = {0};
	struct fs_attr a;
	int err;

	mount__view_use(&s->view, &use);
	err = fs_getattr(s->view.fs, mt->top, &a);
	if (!err)
		err = check_ancestors(s, a);
	if (s->view.state == VIEW_ENDED) {
		fiber_interrupt_clear();
		err = ERR_STALE;
	}
	if (!err || err == ERR_STALE) {
		s->probed = true;
		s->hidden = err || a.nlink == 0 || (s->secluded && mt->cfg->options->exported);
	}
	mount__view_done(&s->view, &use);
	return err == ERR_STALE ? 0 : err;
}

/* The list may change during each probe. */
int mount__snapshots_probe(struct mount *mt, const char *name)
{
	struct mount_snapshots *all = &mt->views->snapshots;
	int err = 0;

	while (!err && mt->top != FS_ROOT_INO) {
		struct mount_snapshot *s = name ? find(all, name) : all->named;

		while (s && s->probed)
			s = name ? NULL : s->hh.next;
		if (!s)
			break;
		err = probe(s);
	}
	return err;
}

struct mount_view *mount__snapshot_named(struct mount *mt, const char *name)
{
	struct mount_snapshot *s = find(&mt->views->snapshots, name);

	return s && !s->hidden ? &s->view : NULL;
}

bool mount__root_lists_steps(const struct mount *mt)
{
	return mt->views->snapshots.treeless && !mt->cfg->options->snapshot;
}

uint64_t mount__snapshots_node(const struct mount *mt)
{
	return mount__root_lists_steps(mt) ? FUSE_ROOT_ID : NODE_SNAPSHOTS;
}

const struct mount_snapshot *mount__snapshot_latest(const struct mount *mt, uint64_t node)
{
	const struct mount_snapshots *all = &mt->views->snapshots;
	const struct mount_snapshot *s = all->treeless ? all->named : NULL;

	while (s && (node ? NODE_LATEST + s->view.id != node : s->pinned.id != all->latest_id))
		s = s->hh.next;
	return s;
}

/* ---- requests ---- */

uint64_t mount__snapshot_ino(const struct mount_snapshot *s, fs_ino ino)
{
	ptrdiff_t slot = s->view.slot ? s->view.slot - s->view.mount->views->slots : 0;

	if (s->view.mount->cfg->options->snapshot) /* the device tells it from the live tree */
		return fs_ino_shown(ino);
	return SNAPSHOT_INO_BASE + ((uint64_t)slot << SNAPSHOT_INO_BITS) +
	       (ino & ((1ull << SNAPSHOT_INO_BITS) - 1));
}

static bool comes_from_admin(const struct mount *mt, const struct fuse_in_header *h)
{
	uid_t uid = mount__ids_of(mt, h).uid;

	return uid == 0 || uid == geteuid();
}

/* The kernel asks for the root's attributes whenever a path passes through it. */
bool mount__snapshot_admits(struct mount_snapshot *s, const struct fuse_in_header *h)
{
	switch (h->opcode) {
	case FUSE_GETATTR:
		if (h->nodeid != s->view.mount->top)
			return true;
		if (s->hidden && s->is_step) /* the kernel may still have its name */
			return false;
		break;
	case FUSE_LOOKUP:
	case FUSE_OPEN:
	case FUSE_OPENDIR:
	case FUSE_READLINK:
	case FUSE_GETXATTR:
	case FUSE_LISTXATTR: break;
	case FUSE_READ:
	case FUSE_READDIR: mount__step_note_reader(s, h); return true;
	default: return true; /* a change, or another use of an open file */
	}
	if (!(s->published && !s->secluded) && !comes_from_admin(s->view.mount, h) &&
	    !mount__step_has_reader(s, h))
		return false;
	mount__step_note_reader(s, h);
	return true;
}

void mount__snapshot_use(struct mount_snapshot *s)
{
	struct mount *mt = s->view.mount;
	struct mount_snapshots *all = &mt->views->snapshots;

	if (s->view.fs) {
		TAILQ_REMOVE(&all->open, &s->view, link);
	} else {
		struct fs_backend b;

		fs_backend_pinned(&b, &s->pinned, loop_env(mt->loop), loop_fibers(mt->loop));
		s->view.fs = fs_open_snapshot(mt->fs, &b);
		if (all->treeless)
			fs_set_hash_key(s->view.fs, s->hash_key);
		all->open_count++;
	}
	TAILQ_INSERT_TAIL(&all->open, &s->view, link);
}

/* Without requests, open files and read-ahead, fs_close does not wait. */
void mount__snapshots_trim(struct mount *mt)
{
	struct mount_snapshots *all = &mt->views->snapshots;
	struct mount_view *v, *next;
	struct fs_stats stats;

	for (v = TAILQ_FIRST(&all->open); v && all->open_count > OPEN_MAX; v = next) {
		next = TAILQ_NEXT(v, link);
		fs_stats_get(v->fs, &stats);
		if (!LIST_EMPTY(&v->uses) || stats.open_files > 0 || stats.ahead_bytes > 0)
			continue;
		TAILQ_REMOVE(&all->open, v, link);
		all->open_count--;
		fs_close(v->fs);
		v->fs = NULL;
		mount__trim_soon(mt);
	}
}

/* ---- the mount ---- */

void mount__snapshots_init(struct mount_snapshots *all)
{
	all->version = NO_VERSION;
	all->last_position = LATEST_POSITION;
	TAILQ_INIT(&all->open);
	TAILQ_INIT(&all->dropped);
}

int mount__snapshot_mount(struct mount *mt, const char *name)
{
	struct mount_snapshots *all = &mt->views->snapshots;
	struct kv_snap k;
	int err = kv_snap_find(mt->client, name, &k, mt->msg);

	if (err)
		return err;
	err = mount__snapshots_refresh(mt);
	all->mounted = find(all, name);
	if (!err && !all->mounted)
		err = ERR_NOT_FOUND;
	return err ? msg_set(mt->msg, err, "cannot mount snapshot %s: %s", name, err_text(err)) : 0;
}

void mount__snapshots_stop(struct mount *mt)
{
	struct mount_snapshots *all = &mt->views->snapshots;

	fiber_group_interrupt(&all->watcher);
	fiber_group_join(&all->watcher);
	while (all->named)
		drop(all, all->named);
	free_dropped(all);
}

/* ---- upgrades ---- */

static void carry_snapshot(struct carrier *c, struct mount_snapshots *all, struct mount_snapshot *s)
{
	carry_text(c, s->name, sizeof(s->name));
	carry_u64(c, &s->pinned.id);
	carry_u64(c, &s->view.id);
	carry_bool(c, &s->published);
	carry_bool(c, &s->probed);
	carry_bool(c, &s->hidden);
	carry_bool(c, &s->secluded);
	if (carry_max(c, all->mounted == s, 1))
		all->mounted = s;
	for (size_t i = 0; all->treeless && i < sizeof(s->hash_key); i++)
		s->hash_key[i] = (uint8_t)carry_max(c, s->hash_key[i], UINT8_MAX);
	mount__nodes_carry(c, &s->view);
}

void mount__snapshots_carry(struct carrier *c)
{
	struct mount_snapshots *all = &c->mount->views->snapshots;
	uint64_t count = carry_max(c, HASH_COUNT(all->named), SNAPSHOT_SLOTS);
	struct mount_snapshot *s;

	carry_u64(c, &all->version);
	carry_u64(c, &all->last_position);
	if (all->treeless)
		carry_u64(c, &all->latest_id);
	for (s = all->named; s; s = s->hh.next)
		carry_snapshot(c, all, s);
	while (HASH_COUNT(all->named) < count && !c->in.err) {
		s = mem_must_alloc(sizeof(*s));
		s->view = (struct mount_view){.mount = c->mount, .snapshot = s};
		kv_pinned_init(&s->pinned, c->mount->client, 0);
		carry_snapshot(c, all, s);
		(void)carry_check(c, !find(all, s->name));
		HASH_ADD_STR(all->named, name, s);
		s->is_step = all->treeless;
	}
	if (!c->out && all->treeless && all->version != NO_VERSION)
		all->version = 0; /* so the watcher finds out which ones are steps, and public */
}
