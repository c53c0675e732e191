#include "mount/views/mount_steps.h"

#include <fcntl.h>
#include <sys/sysmacros.h>

#include "base/mem.h"
#include "base/proc.h"
#include "mount/handover/mount_takeover.h"
#include "mount/mount_ids.h"

#define IDLE_NS (10 * NS_PER_S) /* of a thread that keeps nothing open between two files */

struct mount_step_reader {
	uint64_t who; /* user and thread */
	uint64_t end_ns;
	UT_hash_handle hh; /* in the order of `end_ns` */
};

static uint32_t user_of(const struct mount_snapshot *s, const struct fuse_in_header *h)
{
	return mount__ids_of(s->view.mount, h).uid;
}

/* ---- threads, such as that of `cp -r` ---- */

static void forget_until(struct mount_snapshot *s, uint64_t ns)
{
	struct mount_step_reader *r;

	while ((r = s->readers) != NULL && r->end_ns <= ns) {
		HASH_DEL(s->readers, r);
		mem_free(r);
	}
}

void mount__step_forget_readers(struct mount_snapshot *s)
{
	forget_until(s, UINT64_MAX);
}

static struct mount_step_reader *find_thread(struct mount_snapshot *s, uint64_t who)
{
	struct mount_step_reader *r;

	forget_until(s, env_mono_ns(loop_env(s->view.mount->loop)));
	HASH_FIND(hh, s->readers, &who, sizeof(who), r);
	return r;
}

void mount__step_note_reader(struct mount_snapshot *s, const struct fuse_in_header *h)
{
	uint32_t uid = s->is_step ? user_of(s, h) : FS_NO_ID;
	uint64_t who = (uint64_t)uid << 32 | h->pid;
	struct mount_step_reader *r;

	if (uid == FS_NO_ID)
		return;
	r = find_thread(s, who);
	if (r)
		HASH_DEL(s->readers, r);
	else
		r = mem_must_alloc(sizeof(*r));
	r->who = who;
	r->end_ns = env_mono_ns(loop_env(s->view.mount->loop)) + IDLE_NS;
	HASH_ADD(hh, s->readers, who, sizeof(r->who), r);
}

/* ---- open files and directories ---- */

void mount__step_opened(uint64_t fh)
{
	const struct mount_request *r = mount__request();
	const struct mount_snapshot *s = mount__snapshot();

	if (s && r->mount->views->snapshots.treeless)
		mount__handle(r->mount, fh)->shared->reader = user_of(s, r->buf.mem);
}

/* FS_NO_ID stands for any user. */
static bool has_handle(const struct mount_snapshot *s, uint32_t uid)
{
	struct mount *mt = s->view.mount;

	for (const struct mount_handle *h = NULL; (h = mount__handle_next(mt, h)) != NULL;) {
		bool is_users = uid == FS_NO_ID || h->shared->reader == uid;
		const struct mount_node *n =
			is_users ? mount__node_find(mt, h->shared->node) : NULL;

		if (n && n->view == &s->view)
			return true;
	}
	return false;
}

bool mount__step_is_open(const struct mount_snapshot *s)
{
	return has_handle(s, FS_NO_ID);
}

/* ---- working directories, such as that of rsync ---- */

/* chdir checks the step's root. The owner of another user namespace could skip that with setns. */
static bool works_inside(const struct mount_snapshot *s, pid_t thread)
{
	const struct mount *mt = s->view.mount;
	char path[PROC_PATH_SIZE];
	struct statx sx;

	return thread && mt->own_proc && s->view.slot &&
	       statx(AT_FDCWD, proc_path(path, thread, "cwd"), AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC,
		     STATX_INO, &sx) == 0 &&
	       makedev(sx.stx_dev_major, sx.stx_dev_minor) == mt->device &&
	       sx.stx_ino >> SNAPSHOT_INO_BITS == mount__snapshot_ino(s, 0) >> SNAPSHOT_INO_BITS &&
	       mount__ids_are_ours(thread);
}

bool mount__step_has_reader(struct mount_snapshot *s, const struct fuse_in_header *h)
{
	uint32_t uid = s->is_step ? user_of(s, h) : FS_NO_ID;

	return uid != FS_NO_ID && (find_thread(s, (uint64_t)uid << 32 | h->pid) ||
				   has_handle(s, uid) || works_inside(s, (pid_t)h->pid));
}
