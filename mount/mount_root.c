/* The root's attributes, also while no majority answers.
 *
 * Whoever looks at all mounts (df, mountpoint, monitoring) opens and stats their roots, and would hang
 * there with all that it has to tell of others. So the root, and nothing else, is answered for from
 * memory when the store has been silent for a while.
 *
 * The kernel also asks for these attributes to decide who may pass through the root. What comes after
 * that waits for the store, and is checked again there: mount__root_recheck.
 */
#include "base/err.h"
#include "mount/mount_internal.h"

struct limit {
	struct env_timer timer;
	struct mount *mount;
	struct fiber *fiber;
	uint64_t end_ns;
	bool reached;
};

static void limit_fires(struct env_timer *t)
{
	struct limit *l = container_of(t, struct limit, timer);
	struct env *env = loop_env(l->mount->loop);

	if (env_mono_ns(env) < l->end_ns) {
		fs_statfs_ask(l->mount->fs); /* what df wants next: so that it waits but once */
		env_timer_set(env, t, l->end_ns);
		return;
	}
	l->reached = true;
	fiber_interrupt(l->fiber);
}

int mount__root_begin(struct mount *mt)
{
	return fs_getattr(mt->fs, FS_ROOT_INO, &mt->root.last);
}

int mount__root_stat(struct mount *mt, struct fs_attr *a)
{
	struct env *env = loop_env(mt->loop);
	struct limit l = {.timer = {.fire = limit_fires}, .mount = mt, .fiber = fiber_self()};
	uint64_t now = env_mono_ns(env);
	int err;

	l.end_ns = now + (mt->root.old ? MOUNT_ROOT_AGAIN_NS : MOUNT_ROOT_NS);
	env_timer_set(env, &l.timer, now + MOUNT_ROOT_AGAIN_NS);
	err = fs_stat(mt->fs, FS_ROOT_INO, a);
	env_timer_cancel(env, &l.timer);
	if (l.reached)
		fiber_interrupt_clear();
	if (!err) {
		mt->root.last = *a;
		mt->root.old = false;
	} else if (l.reached && err == ERR_INTERRUPTED) {
		*a = mt->root.last;
		mt->root.old = true;
		err = 0;
	}
	return err;
}

bool mount__root_is_old(const struct mount *mt, fs_ino ino, struct fs_attr *seen)
{
	*seen = mt->root.last;
	return ino == FS_ROOT_INO && mt->root.old && !mount__view();
}

int mount__root_recheck(struct mount *mt, const struct fs_attr *seen)
{
	struct fs_attr now;
	int err = fs_getattr(mt->fs, FS_ROOT_INO, &now);

	if (!err && (now.mode != seen->mode || now.uid != seen->uid || now.gid != seen->gid))
		err = ERR_STALE;
	return err;
}
