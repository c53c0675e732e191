/* Drops the old dentry of a moved directory that nobody uses, so that a lookup of the new name need
 * not move it (README.md, "Lookups of the new name"). */
#include <linux/fuse.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "base/mem.h"
#include "mount/dentries/mount_dentries.h"

#define NOTICE_NS (3 * NS_PER_S) /* the old parent's lock may wait for the caller */
#define RETRY_NS  NS_PER_S	 /* after an eviction, the thread counts as in its last try */

struct eviction {
	struct mount_job job;
	uint64_t parent; /* its node id */
	char name[FS_NAME_MAX + 1];
};

static uint32_t thread_of(const struct mount_request *r)
{
	return ((const struct fuse_in_header *)r->buf.mem)->pid;
}

static struct mount_mover *mover_of(const struct mount_request *r)
{
	return &r->mount->dentries->movers[thread_of(r) % MOUNT_MOVERS];
}

/* On a thread. */
static void send_notice(struct mount_job *job)
{
	const struct eviction *e = container_of(job, struct eviction, job);

	(void)fuse_lowlevel_notify_inval_entry(job->mount->session, e->parent, e->name,
					       strlen(e->name));
}

/* The notice would detach the mounts below the name, and break getcwd there. */
static void evict(struct mount *mt, fs_ino ino, struct mount_name at)
{
	struct eviction *e = mem_must_alloc(sizeof(*e));
	const struct mount_dentry *named = NULL;

	e->parent = mount__live_id(mt, at.parent);
	snprintf(e->name, sizeof(e->name), "%s", at.name);
	at.name = e->name;
	if (mount__entry_in_use(mt, at, mt->dentries->searches) || mt->stopping ||
	    ((named = mount__dentry_named(mt, at)) != NULL && named->ino != ino)) {
		mem_free(e);
		return;
	}
	mount__job_start(mt->pools[MOUNT_POOL_WALKS], &e->job, send_notice);
	(void)mount__job_wait(&e->job, NOTICE_NS);
	mount__job_leave(&e->job);
}

/* The notice makes a second walk begin with a request that holds no lock of a directory. */
void mount__evict_note(struct mount *mt, const struct mount_dentry *d)
{
	struct mount_mover *m = mover_of(mount__request());
	uint32_t thread = thread_of(mount__request());

	if (thread == 0 || tgkill(getpid(), (pid_t)thread, 0) == 0)
		return;
	*m = (struct mount_mover){thread, d->ino, m->thread == thread ? m->retry_ns : 0};
	(void)mt->kernel->notify(mt, mount__live_id(mt, d->parent));
}

bool mount__may_be_unmoved(const struct mount *mt, const struct fs_attr *a)
{
	const struct mount_dentry *d = S_ISDIR(a->mode) ? mount__dentry_find(mt, a->ino) : NULL;

	return d && d->former && !mount__view();
}

/* After a success, the thread goes on with the directory. After ESTALE, it walks the path again. */
void mount__evict_before_request(const struct mount_request *r)
{
	const struct fuse_in_header *h = r->buf.mem;
	struct mount_mover *m = mover_of(r);
	struct mount *mt = r->mount;
	struct mount_dentry *d;

	if (!m->ino || m->thread != h->pid || r->view)
		return;
	d = mount__dentry_find(mt, m->ino);
	m->ino = 0;
	if (!d || !d->former)
		return;
	if (h->nodeid == d->ino)
		mount__dentry_has_moved(d);
	if (!d->former || (h->opcode != FUSE_LOOKUP && h->opcode != FUSE_GETATTR))
		return;
	evict(mt, d->ino, mount__dentry_name(d->former));
	m->retry_ns = env_mono_ns(loop_env(mt->loop));
}

/* The kernel walks only twice, and one path may have several moved directories. */
bool mount__evict_before_answer(struct mount *mt, fs_ino parent, const struct fs_attr *a)
{
	const struct mount_mover *m = mover_of(mount__request());
	const struct mount_dentry *d;

	if (!S_ISDIR(a->mode) || m->thread != thread_of(mount__request()) || m->retry_ns == 0 ||
	    mount__view() || env_mono_ns(loop_env(mt->loop)) > m->retry_ns + RETRY_NS)
		return false;
	d = mount__dentry_find(mt, a->ino);
	if (!d || !d->key || d->parent == parent)
		return false;
	evict(mt, d->ino, mount__dentry_name(d->key));
	return true;
}
