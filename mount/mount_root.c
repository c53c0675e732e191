/* Which directory is the root; and its attributes, also while no majority answers.
 *
 * Whoever looks at all mounts (df, mountpoint, monitoring) opens and stats their roots, and would
 * hang there with all that it has to tell of others. So the root, and nothing else, is answered for
 * from memory when the store has been silent for a while.
 *
 * The kernel also asks for these attributes to decide who may pass through the root. What comes
 * after that waits for the store, and is checked again there: mount__root_recheck.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "mount/mount_calls.h"
#include "mount/mount_refusal.h"
#include "mount/views/mount_views.h"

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

/* A symlink is not followed: whoever has planted it would choose what is mounted. */
static int find_top(struct mount *mt, struct fs *fs)
{
	const struct mount_options *o = mt->cfg->options;
	const char *path = o->subdir ? o->subdir : "", *at = path + o->volume.subdir_len;
	struct fs_attr *a = &mt->root.last;
	int err = fs_getattr(fs, o->volume.root ? o->volume.root : FS_ROOT_INO, a);

	if (o->volume.root && (err == ERR_STALE || (!err && a->nlink == 0)))
		return msg_set(mt->msg, ERR_NOT_FOUND, MOUNT_NO_SUBDIR "%s: %s", o->volume.path,
			       o->snapshot ? "the snapshot is older than your key's volume"
					   : "the volume is deleted: ask an admin for a new grant");
	if (err)
		return msg_set(mt->msg, err, "cannot read the root directory: %s", err_text(err));
	for (size_t n; (n = strcspn(at += strspn(at, "/"), "/")) > 0; at += n) {
		const char *why;

		err = fs_lookup(fs, a->ino, slice_of(at, n), a);
		if (!err && S_ISDIR(a->mode))
			continue;
		if (err)
			why = err == ERR_NOT_FOUND ? "no such directory" : err_text(err);
		else
			why = S_ISLNK(a->mode) ? "a symbolic link; name its target"
					       : "not a directory";
		return msg_set(mt->msg, err ? err : ERR_NOT_DIR, MOUNT_NO_SUBDIR "%.*s: %s",
			       (int)(at + n - path), path, why);
	}
	mt->top = mt->calls->busy.root = a->ino;
	mt->views->generation = (uint32_t)fs_fingerprint(fs, a->ino);
	return 0;
}

static int begin_steps(struct mount *mt)
{
	if (mt->cfg->options->subdir)
		return msg_set(mt->msg, ERR_READ_ONLY,
			       "the store is a standby: %s needs option snapshot there",
			       mt->cfg->options->volume.root ? "a confined key" : "option subdir");
	mt->top = mt->calls->busy.root = FS_ROOT_INO;
	mt->views->generation = (uint32_t)fs_fingerprint(mt->fs, mt->top);
	return 0;
}

int mount__root_begin(struct mount *mt)
{
	struct mount_view_use use = {0};
	struct mount_view *v;
	int err;

	if (!mt->cfg->options->snapshot)
		return mount__root_lists_steps(mt) ? begin_steps(mt) : find_top(mt, mt->fs);
	err = mount__snapshot_mount(mt, mt->cfg->options->snapshot);
	if (err)
		return err;
	v = &mt->views->snapshots.mounted->view;
	mount__view_use(v, &use);
	err = find_top(mt, v->fs);
	mount__view_done(v, &use);
	return err;
}

/* A transaction must not read the directories above its root: they could make it conflict. */
int mount__root_path(struct mount *mt, struct buf *out)
{
	struct buf path = BUF_INIT;
	char number[24];
	int err;

	if (mt->top == FS_ROOT_INO)
		return ERR_NO_DATA;
	err = fs_dir_path(mt->cfg->options->snapshot ? mount__view()->fs : mt->fs, mt->top, &path);
	snprintf(number, sizeof(number), "%" PRIu64, mt->top);
	buf_add_slice(out, slice_str(number));
	buf_add_slice(out, buf_slice(&path));
	buf_release(&path);
	return err || buf_ok(out) ? err : ERR_NOMEM;
}

int mount__root_stat(struct mount *mt, struct fs_attr *a)
{
	struct env *env = loop_env(mt->loop);
	struct limit l = {.timer = {.fire = limit_fires}, .mount = mt, .fiber = fiber_self()};
	uint64_t now = env_mono_ns(env);
	int err;

	l.end_ns = now + (mt->root.old ? MOUNT_ROOT_AGAIN_NS : MOUNT_ROOT_NS);
	env_timer_set(env, &l.timer, now + MOUNT_ROOT_AGAIN_NS);
	err = fs_stat(mt->fs, mt->top, a);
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
	return ino == mt->top && mt->root.old && !mount__view();
}

int mount__root_recheck(struct mount *mt, const struct fs_attr *seen)
{
	struct fs_attr now;
	int err = fs_getattr(mt->fs, mt->top, &now);

	if (!err && (now.mode != seen->mode || now.uid != seen->uid || now.gid != seen->gid))
		err = ERR_STALE;
	return err;
}
