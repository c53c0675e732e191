/* Most pins end within microseconds, with the FORGET that follows an unlink. A fiber watches the
 * others, because an outdated name in the kernel's cache would keep their space for ever. */
#include "mount/mount_pins.h"

#include <errno.h>

#include "base/check.h"
#include "base/mem.h"
#include "mount/handover/mount_takeover.h"
#include "mount/views/mount_views.h"

#define ROUND_NS	 (250 * NS_PER_MS)
#define ROUND_EACH_NS	 (20 * NS_PER_US) /* a round is so much longer for each pin */
#define ROUNDS_MAX	 64u		  /* between two looks at one pin */
#define INODE_BYTES	 512u
#define SPARED_BYTES	 (1u << 20) /* so little space is worth no remount */
#define REMOUNT_NS	 (10 * NS_PER_S)
#define REMOUNT_AGAIN_NS (3600 * NS_PER_S) /* for inodes that have outlasted a remount */

struct mount_pin {
	fs_ino ino;
	struct mount_handle *entry; /* of the shared state */
	uint64_t rounds;	    /* since the inode was last open */
	uint64_t bytes;		    /* 0: not weighed since then */
	bool remounted;		    /* the inode has outlasted a remount, or a failed one */
	UT_hash_handle hh;
};

static struct mount_pin *find(const struct mount *mt, fs_ino ino)
{
	struct mount_pin *p;

	HASH_FIND(hh, mt->pins.table, &ino, sizeof(ino), p);
	return p;
}

static void add(struct mount *mt, struct mount_handle *entry)
{
	struct mount_pin *p = mem_must_alloc(sizeof(*p));

	p->ino = entry->shared->node;
	p->entry = entry;
	HASH_ADD(hh, mt->pins.table, ino, sizeof(p->ino), p);
}

static void drop(struct mount *mt, struct mount_pin *p)
{
	mount__pin_entry_free(mt, p->entry);
	HASH_DEL(mt->pins.table, p);
	mem_free(p);
}

void mount__pinned(void *mount, fs_ino ino)
{
	struct mount *mt = mount;

	CHECK(ino < NODE_PRIVATE);
	if (find(mt, ino))
		return;
	add(mt, mount__pin_entry_new(mt, ino));
	mount__pins_watch(mt);
}

void mount__unpin(struct mount *mt, uint64_t id)
{
	const struct mount_node *n = id >= NODE_PRIVATE ? mount__node_find(mt, id) : NULL;
	struct mount_pin *p = find(mt, id);

	if (n && !n->view->snapshot && n->view->state != VIEW_ENDED)
		fs_unpin(n->view->fs, n->ino);
	if (!p)
		return;
	drop(mt, p);
	fs_unpin(mt->fs, id);
}

/* A successor of a crashed server has no counts. */
void mount__pins_forget(struct mount *mt, uint64_t id, uint64_t count)
{
	const struct mount_inode *e = mount__inode_find(mt->inodes, id);

	if (!e || e->lookups <= count)
		mount__unpin(mt, id);
}

/* ---- pins that last ---- */

/* The pauses between the looks at a pin double. */
static uint32_t list_due(struct mount *mt, fs_ino *due)
{
	uint32_t count = 0;

	for (struct mount_pin *p = mt->pins.table; p && count < MOUNT_FORGET_MAX; p = p->hh.next) {
		if (fs_is_open(mt->fs, p->ino)) {
			p->rounds = p->bytes = 0;
			continue;
		}
		p->rounds++;
		if (p->rounds > 1 && (!(p->rounds & (p->rounds - 1)) || p->rounds % ROUNDS_MAX == 0))
			due[count++] = p->ino;
	}
	return count;
}

static void weigh(struct mount *mt, fs_ino ino)
{
	struct mount_pin *p = find(mt, ino);
	struct fs_attr a;

	if (!p || p->bytes > 0 || fs_getattr(mt->fs, ino, &a) != 0)
		return;
	p = find(mt, ino);
	if (p)
		p->bytes = INODE_BYTES + (a.size < SPARED_BYTES ? a.size : SPARED_BYTES);
}

static bool is_worth_remount(const struct mount *mt, uint64_t now_ns)
{
	uint64_t all = 0, fresh = 0;

	for (const struct mount_pin *p = mt->pins.table; p; p = p->hh.next) {
		all += p->bytes;
		fresh += p->remounted ? 0 : p->bytes;
	}
	return all > SPARED_BYTES &&
	       (!mt->pins.remount_ns ||
		now_ns - mt->pins.remount_ns >= (fresh > SPARED_BYTES ? REMOUNT_NS : REMOUNT_AGAIN_NS));
}

/* Nothing tells a program's use from an outdated name, so the space comes first. */
static void unpin_excess(struct mount *mt, fs_ino *excess)
{
	uint64_t kept = 0;
	uint32_t count = 0;

	for (struct mount_pin *p = mt->pins.table; p && count < MOUNT_FORGET_MAX; p = p->hh.next) {
		if (p->remounted && kept + p->bytes > SPARED_BYTES)
			excess[count++] = p->ino;
		else if (p->remounted)
			kept += p->bytes;
	}
	for (uint32_t i = 0; i < count; i++)
		mount__unpin(mt, excess[i]);
}

static void run_round(struct mount *mt, fs_ino *list)
{
	enum mount_forget_state state = mount__forget_state(mt->forget);
	uint32_t count = state == FORGET_BUSY ? 0 : list_due(mt, list);
	uint64_t now_ns = env_mono_ns(loop_env(mt->loop));

	if (state == FORGET_PRUNES && count > 0)
		mount__forget_these(mt->forget, list, count);
	for (uint32_t i = 0; i < count && !mt->stopping; i++) {
		/* An earlier server may have got the FORGET. */
		if (fuse_lowlevel_notify_inval_inode(mt->session, list[i], -1, 0) == -ENOENT)
			mount__unpin(mt, list[i]);
		else if (state != FORGET_PRUNES)
			weigh(mt, list[i]);
	}
	if (state == FORGET_REFUSES)
		unpin_excess(mt, list);
	if (mount__forget_state(mt->forget) == FORGET_BUSY || !is_worth_remount(mt, now_ns))
		return;
	mt->pins.remount_ns = now_ns;
	for (struct mount_pin *p = mt->pins.table; p; p = p->hh.next)
		p->remounted |= p->bytes > 0;
	mount__forget_these(mt->forget, list, 0);
}

static void watch_main(void *mount)
{
	struct mount *mt = mount;
	fs_ino *list = mem_must_alloc(MOUNT_FORGET_MAX * sizeof(*list));

	do {
		if (mt->stopping || fiber_sleep(ROUND_NS + HASH_COUNT(mt->pins.table) * ROUND_EACH_NS))
			break;
		if (!mt->pause.parking)
			run_round(mt, list);
	} while (mt->pins.table);
	mem_free(list);
}

void mount__pins_watch(struct mount *mt)
{
	if (mt->pins.table && mt->pins.watcher.count == 0 && !mt->stopping) /* or at the next pin */
		(void)fiber_group_start(&mt->pins.watcher, loop_fibers(mt->loop), watch_main, mt);
}

/* ---- a server's start and end ---- */

/* A server of 0.5.0 may have died while it reused an entry, which then has any node id. */
void mount__pins_inherit(struct mount *mt)
{
	for (struct mount_handle *h = NULL; (h = mount__pin_entry_next(mt, h)) != NULL;) {
		uint64_t id = h->shared->node;

		if (id == FUSE_ROOT_ID || id >= NODE_PRIVATE || find(mt, id)) {
			mount__pin_entry_free(mt, h);
			continue;
		}
		add(mt, h);
		fs_pin(mt->fs, id);
	}
}

void mount__pins_stop(struct mount *mt)
{
	CHECK(mt->stopping);
	fiber_group_interrupt(&mt->pins.watcher);
	fiber_group_join(&mt->pins.watcher);
	while (mt->pins.table)
		drop(mt, mt->pins.table); /* NOLINT(*Malloc): the head moves on */
}
