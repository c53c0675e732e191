/* With -o cache=fsync the kernel keeps attributes for a moment, and the mount ends that time before
 * they change (docs/internals/leases.md, "The kernel's timeouts").
 *
 * The kernel starts a timeout when the caller runs again, however late. So an inode stays in the
 * table from its first timeout until a notice, which a sweep sends before the lease can end.
 */
#include <errno.h>
#include <linux/fuse.h>

#include "base/mem.h"
#include "base/timeouts.h"
#include "base/u64.h"
#include "mount/mount_internal.h"

#define TIMEOUT_NS (20 * NS_PER_MS)
#define SWEEP_NS   (FS_STABLE_NS - TIMEOUT_NS)
#define REPEAT_NS  NS_PER_MS
#define TIMED_MAX  2048u /* bounds the time of a sweep */

_Static_assert(TIMEOUT_NS < FS_STABLE_NS, "the sweep comes before the lease can end");
_Static_assert(CLAIM_TRUST_NS + FS_STABLE_NS < CLAIM_GRACE_NS, "and before the claim can end");

struct mount_timed {
	fs_ino ino;
	UT_hash_handle hh;
};

static void sweep(struct env_timer *t)
{
	mount__attrs_expire_all(container_of(t, struct mount, attrs.sweep));
}

static void sweep_within(struct mount *mt, uint64_t ns)
{
	struct env *env = loop_env(mt->loop);
	uint64_t at_ns = env_mono_ns(env) + ns;

	mt->attrs.sweep.fire = sweep;
	if (!mt->attrs.sweep.armed || at_ns < mt->attrs.sweep.at_ns)
		env_timer_set(env, &mt->attrs.sweep, at_ns);
}

static struct mount_timed *find(const struct mount *mt, fs_ino ino)
{
	struct mount_timed *t;

	HASH_FIND(hh, mt->attrs.timed, &ino, sizeof(ino), t);
	return t;
}

/* A notice without a range waits for no request, so the loop may send it. After ENOENT, either a
 * FORGET is on its way, or an answer from which the kernel will make the inode. */
static void expire(struct mount *mt, struct mount_timed *t)
{
	uint64_t id = mount__live_id(mt, t->ino);
	int err = mt->stopping ? 0 : fuse_lowlevel_notify_inval_inode(mt->session, id, -1, 0);

	if (err == -ENOENT && mount__inode_find(mt->inodes, t->ino)) {
		sweep_within(mt, REPEAT_NS);
		return;
	}
	HASH_DEL(mt->attrs.timed, t);
	mem_free(t);
}

void mount__attrs_expire(void *mount, fs_ino ino)
{
	struct mount_timed *t = find(mount, ino);

	if (t)
		expire(mount, t);
}

void mount__attrs_expire_place(struct mount *mt, uint16_t place)
{
	struct mount_timed *t, *next;

	HASH_ITER(hh, mt->attrs.timed, t, next)
	if (t->ino >> FS_NUMBER_BITS == place)
		expire(mt, t);
}

void mount__attrs_expire_all(struct mount *mt)
{
	struct mount_timed *t, *next;

	env_timer_cancel(loop_env(mt->loop), &mt->attrs.sweep);
	HASH_ITER(hh, mt->attrs.timed, t, next)
	expire(mt, t);
}

/* An answer with new permissions gets no timeout: if its notice overtook it, the kernel would check
 * the caller against the old ones. A new ctime may stand for another mount's new ACL. */
static bool repeats(struct mount *mt, const struct fs_attr *a)
{
	struct mount_told *last = &mt->attrs.told[a->ino % MOUNT_TOLD], was = *last;

	*last = (struct mount_told){a->ino, a->ctime_ns, a->mode, a->uid, a->gid};
	return was.ino == a->ino && was.mode == a->mode && was.uid == a->uid && was.gid == a->gid &&
	       (was.ctime_ns == a->ctime_ns || fs_is_claimed(mt->fs, a->ino));
}

/* The kernel takes any other answer even after a notice. @e is NULL for the root. */
static bool can_be_overtaken(const struct fuse_in_header *request, const struct mount_inode *e)
{
	return request->opcode == FUSE_GETATTR ||
	       (request->opcode == FUSE_LOOKUP && e && e->lookups > 1);
}

static uint64_t exact_timeout_ns(struct mount *mt, const struct fs_attr *a)
{
	const struct mount_inode *e;
	struct mount_timed *t;

	if (!mt->cfg->options->cache_fsync || mt->stopping || mount__view() || !repeats(mt, a))
		return 0;
	e = mount__inode_find(mt->inodes, a->ino);
	if (e && e->pages) /* the page cache's rules need the GETATTRs of an open file */
		return 0;
	if (!can_be_overtaken(mount__request()->buf.mem, e) || !fs_attr_is_stable(mt->fs, a))
		return 0;
	if (find(mt, a->ino))
		return TIMEOUT_NS;
	t = mem_must_alloc(sizeof(*t));
	t->ino = a->ino;
	HASH_ADD(hh, mt->attrs.timed, ino, sizeof(t->ino), t);
	sweep_within(mt, HASH_COUNT(mt->attrs.timed) < TIMED_MAX ? SWEEP_NS : 0);
	return TIMEOUT_NS;
}

uint64_t mount__attrs_timeout_ns(struct mount *mt, const struct fs_attr *a)
{
	if (mt->cfg->options->attr_timeout_ns && fs_seems_sparse(mt->fs, a->ino))
		return 0; /* only the answer to stat(2) has counted the blocks */
	return u64_max(exact_timeout_ns(mt, a), mt->cfg->options->attr_timeout_ns);
}
