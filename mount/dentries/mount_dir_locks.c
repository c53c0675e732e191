/* Warns of flock(2) on a directory, which no other mount sees (README.md, "Locks of directories"). */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/sysmacros.h>

#include "base/logger.h"
#include "base/mem.h"
#include "base/u64.h"
#include "mount/dentries/mount_dentries.h"
#include "mount/handover/mount_takeover.h"
#include "mount/mount_calls.h"
#include "mount/views/mount_views.h"

#define PAUSE_MIN_NS (100 * NS_PER_MS) /* after an open; the pause then doubles */
#define PAUSE_MAX_NS (60 * NS_PER_S)
#define READ_GAP_NS  NS_PER_S /* a reader of /proc/locks holds up all lock calls of the machine */
#define LOCKS_MAX    64u      /* that one look finds */
#define LINE_SIZE    160u

struct kernel_locks {
	struct mount_job job;
	uint32_t count;
	uint64_t shown[LOCKS_MAX]; /* st_ino */
	pid_t holder[LOCKS_MAX];
};

/* On a thread. A holder's line is "1: FLOCK ADVISORY WRITE PID MAJOR:MINOR:INODE 0 EOF". */
static void read_locks(struct mount_job *job)
{
	struct kernel_locks *k = container_of(job, struct kernel_locks, job);
	FILE *file = fopen("/proc/locks", "re");
	char line[LINE_SIZE], device[LINE_SIZE];

	if (!file)
		return;
	snprintf(device, sizeof(device), " %02x:%02x:", major(job->mount->device),
		 minor(job->mount->device));
	while (k->count < LOCKS_MAX && fgets(line, sizeof(line), file)) {
		const char *kind = strstr(line, ": FLOCK "), *inode = strstr(line, device);

		if (!kind || !inode)
			continue;
		k->holder[k->count] = (pid_t)strtol(kind + strcspn(kind, "0123456789"), NULL, 10);
		k->shown[k->count++] = strtoull(inode + strlen(device), NULL, 10);
	}
	(void)fclose(file);
}

/* The open directory of the live tree with this st_ino, or with 0 any. 0: there is none. */
static fs_ino find_open_dir(const struct mount *mt, uint64_t shown)
{
	for (const struct mount_handle *h = NULL; (h = mount__handle_next(mt, h)) != NULL;) {
		fs_ino ino = h->shared->node == FUSE_ROOT_ID ? mt->top : h->shared->node;

		if (h->shared->kind == HANDOVER_DIR && h->shared->node < NODE_PRIVATE &&
		    (shown == 0 || fs_ino_shown(ino) == shown))
			return ino;
	}
	return 0;
}

static bool contains(const uint64_t *numbers, size_t count, uint64_t wanted)
{
	for (size_t i = 0; i < count; i++)
		if (numbers[i] == wanted)
			return true;
	return false;
}

static void report(struct mount *mt, const struct kernel_locks *k)
{
	struct buf *reported = &mt->dentries->locks.reported;
	char path[TRACE_PATH_SIZE];

	for (uint32_t i = 0; i < k->count; i++) {
		uint64_t shown = k->shown[i];
		fs_ino ino;

		if (contains(k->shown, i, shown) ||
		    contains((const void *)reported->data, reported->len / sizeof(shown), shown))
			continue;
		ino = find_open_dir(mt, shown);
		if (!ino)
			continue;
		busy_path(&mt->calls->busy, ino, NULL, path);
		log_warn("process %d has locked the directory " LOG_NAME " (inode %" PRIu64
			 "). Other mounts do not see the lock of a directory: run the program on one "
			 "mount only, or start it under `flock FILE`",
			 k->holder[i], path, shown);
	}
	buf_reset(reported);
	buf_add(reported, k->shown, k->count * sizeof(k->shown[0]));
}

static void reader_main(void *arg)
{
	struct mount *mt = arg;
	struct kernel_locks *k = mem_must_alloc(sizeof(*k));

	mount__job_start(mt->pools[MOUNT_POOL_SEARCHES], &k->job, read_locks);
	if (!mt->stopping && mount__job_wait(&k->job, 0))
		report(mt, k);
	mount__job_leave(&k->job);
}

static void look_after(struct mount_dentries *all, uint64_t pause_ns)
{
	struct env *env = loop_env(all->mount->loop);
	uint64_t at_ns = u64_max(env_mono_ns(env) + pause_ns, all->locks.read_ns + READ_GAP_NS);

	all->locks.pause_ns = pause_ns;
	if (!all->locks.timer.armed || at_ns < all->locks.timer.at_ns)
		env_timer_set(env, &all->locks.timer, at_ns);
}

static void look(struct env_timer *t)
{
	struct mount_dentries *all = container_of(t, struct mount_dentries, locks.timer);
	struct mount *mt = all->mount;

	if (!find_open_dir(mt, 0))
		return;
	all->locks.read_ns = env_mono_ns(loop_env(mt->loop));
	if (all->locks.reader.count == 0 && !mt->pause.parking)
		(void)fiber_group_start(&all->locks.reader, loop_fibers(mt->loop), reader_main, mt);
	look_after(all, u64_min(2 * all->locks.pause_ns, PAUSE_MAX_NS));
}

void mount__dir_locks_watch(struct mount *mt)
{
	if (mt->stopping || mt->local_locks || mt->cfg->options->snapshot)
		return;
	mt->dentries->locks.timer.fire = look;
	look_after(mt->dentries, PAUSE_MIN_NS);
}
