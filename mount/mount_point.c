/* The mount point: can it be mounted on, and is this mount still there? */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#undef BLOCK_SIZE /* of <linux/fs.h> */
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "base/child.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/mono_clock.h"
#include "base/thread.h"
#include "mount/handover/anchor_link.h"
#include "mount/mount_internal.h"
#include "mount/mount_refusal.h"
#include "mount/mount_row.h"
#include "mount/mount_type.h"
#include "mount/mount_watchdog.h"

#define PROBE_S 2

/* The type of what is mounted exactly on @path, looked up without touching it (a dead mount blocks
 * or fails there). An automounter's point counts as free. */
static bool mounted_on(const char *path, char type[64])
{
	bool found = false;

	for (struct mount_scan s = {0}; mount_scan_next(&s);) {
		if (strcmp(s.row.place, path) == 0 && !s.row.autofs) {
			snprintf(type, 64, "%s", s.row.type);
			found = true;
		}
	}
	return found;
}

static void *probe_main(void *path)
{
	static char dead;
	struct statfs st;
	bool is_dead = statfs(path, &st) != 0 && mount_errno_is_death(errno);

	mem_free(path);
	return is_dead ? &dead : NULL;
}

/* A dead mount fails at once, but a frozen one never answers. So a thread asks, and may stay behind.
 * It takes no signal, because the caller may later wait for one, such as SIGCHLD. */
static bool is_dead(const char *path)
{
	char *copy = mem_must_strdup(path);
	pthread_t thread;
	void *dead = NULL;

	if (thread_start("probe", THREAD_NO_SIGNALS, probe_main, copy, &thread) != 0) {
		mem_free(copy);
		return false;
	}
	return thread_join_until(thread, mono_clock_ns() + PROBE_S * NS_PER_S, &dead) == 0 && dead;
}

/* Of a path into a dead mount, only the part up to the mount's root can still be opened. */
static void find_root(const char *path, char root[PATH_MAX])
{
	char link[64], *slash;
	ssize_t len;
	int fd;

	snprintf(root, PATH_MAX, "%s%s", path[0] == '/' ? "" : "./", path);
	while ((fd = open(root, O_PATH | O_CLOEXEC)) < 0 && (slash = strrchr(root, '/')) != NULL)
		*slash = '\0';
	if (fd < 0) {
		snprintf(root, PATH_MAX, "%s", path);
		return;
	}
	snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
	len = readlink(link, root, PATH_MAX - 1);
	if (len > 0)
		root[len] = '\0';
	close(fd);
}

int mount_check_alive(const char *path, struct msg *m)
{
	char root[PATH_MAX], type[64], *slash;

	if (!is_dead(path))
		return 0;
	find_root(path, root);
	while (!mounted_on(root, type) && (slash = strrchr(root, '/')) != NULL && slash != root)
		*slash = '\0'; /* the working directory lies inside */
	msg_set(m, 0, "the process of the mount on %s has ended: run `fusermount3 -uz '", root);
	for (const char *c = root; *c; c++)
		msg_add(m, *c == '\'' ? "%c\\''" : "%c", *c);
	msg_add(m, "'`, then mount again");
	return ERR_EXISTS;
}

bool mount_is_dead(const char *path)
{
	char type[64];

	return mounted_on(path, type) && mount_type_is_paxfs(type) && is_dead(path);
}

static bool detach(const char *path, int flags)
{
	const char *argv[] = {"fusermount3", "-uqz", "--", path, NULL};

	return umount2(path, MNT_DETACH | flags) == 0 ||
	       (errno == EPERM && child_run(argv, CHILD_SAME, CHILD_SAME) == 0);
}

bool mount_detach_dead(const char *path)
{
	return mount_is_dead(path) && detach(path, UMOUNT_NOFOLLOW);
}

static int check_empty(const char *path, struct msg *m)
{
	DIR *d = opendir(path);
	struct dirent *e;
	int err = 0;

	if (!d)
		return msg_set(m, err_from_errno(errno), "mount point %s: %s", path,
			       strerror(errno));
	while (!err && (e = readdir(d)) != NULL)
		if (strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0)
			err = msg_set(m, ERR_NOT_EMPTY,
				      "mount point %s is not empty: the mount would hide its files",
				      path);
	closedir(d);
	return err;
}

static int check_device(struct msg *m)
{
	int fd = open("/dev/fuse", O_RDWR | O_CLOEXEC);

	if (fd >= 0) {
		close(fd);
		return 0;
	}
	if (errno == ENOENT || errno == ENODEV || errno == ENXIO)
		return msg_set(m, ERR_UNSUPPORTED,
			       MOUNT_NO_DEVICE ": load the kernel module (modprobe fuse), or "
					       "give the container the device");
	return msg_set(m, err_from_errno(errno), MOUNT_DEVICE_DENIED ": %s", strerror(errno));
}

int mount_check_point(const char *path, struct msg *m)
{
	char type[64], real[PATH_MAX];
	struct stat st;
	int err = check_device(m);

	if (!err)
		err = mount_check_alive(path, m);
	if (err)
		return err;
	if (mounted_on(path, type))
		return msg_set(m, ERR_EXISTS, "mount point %s is busy: a %s is mounted there", path,
			       type);
	if (stat(path, &st) != 0) {
		if (errno == ENOENT)
			return msg_set(m, ERR_NOT_FOUND, "mount point %s does not exist", path);
		return msg_set(m, err_from_errno(errno), "mount point %s: %s", path,
			       strerror(errno));
	}
	if (!S_ISDIR(st.st_mode))
		return msg_set(m, ERR_NOT_DIR, "mount point %s is not a directory", path);
	if (realpath(path, real) && strcmp(real, path) != 0 && mounted_on(real, type))
		return msg_set(m, ERR_EXISTS, "mount point %s is busy: a %s is mounted there", real,
			       type);
	if (geteuid() != 0 && access(path, W_OK) != 0)
		return msg_set(m, ERR_ACCESS,
			       "mount point %s: you need write permission for this directory",
			       path);
	return check_empty(path, m);
}

/* ---- once it is mounted ---- */

bool mount__is_at(const struct mount *mt, int dir, const char *path)
{
	struct statx sx;

	return statx(dir, path, AT_EMPTY_PATH | AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC, 0, &sx) == 0 &&
	       makedev(sx.stx_dev_major, sx.stx_dev_minor) == mt->device;
}

/* Ends the connection of a mount that no path leads to. Closing its descriptor does that too, but
 * only when no thread is using the descriptor. */
static void abort_connection(const struct mount *mt)
{
	int fd = fuse_abort_open(mt->device);

	if (fd < 0)
		return;
	(void)!write(fd, "1", 1);
	close(fd);
}

/* libfuse unmounts whatever is at the mount point, unless the session's descriptor reports POLLERR.
 * A pipe without a reader reports that. */
static bool disconnect(int session_fd)
{
	int ends[2];
	bool done;

	if (pipe2(ends, O_CLOEXEC) != 0)
		return false;
	done = dup3(ends[1], session_fd, O_CLOEXEC) >= 0;
	close(ends[0]);
	close(ends[1]);
	return done;
}

void mount__unmount(struct mount *mt)
{
	struct pollfd kernel = {.fd = mt->mounted ? fuse_session_fd(mt->session) : -1};
	bool here, connected, busy = false;

	if (!mt->mounted)
		return;
	mt->mounted = false;
	anchor_link_ending(mt->cfg->anchor);
	for (int i = 0; i < MOUNT_POOLS; i++)
		busy |= mount__inval_busy(mt->pools[i]);
	here = mount__is_at(mt, AT_FDCWD, mt->cfg->mountpoint);
	connected = poll(&kernel, 1, 0) != 1; /* else a new mount may have got our device number */
	/* The kernel may hold a thread until the loop answers a request, which it will not do. */
	if (connected && busy && here)
		(void)umount2(mt->cfg->mountpoint, MNT_FORCE | MNT_DETACH);
	else if (connected && busy)
		abort_connection(mt);
	if (mt->cfg->anchor && mt->cfg->anchor->device) { /* libfuse knows no path of it */
		(void)disconnect(kernel.fd);
		if (connected && mount__is_at(mt, AT_FDCWD, mt->cfg->mountpoint))
			(void)detach(mt->cfg->mountpoint, 0);
	} else if (here || !connected || disconnect(kernel.fd)) {
		fuse_session_unmount(mt->session);
	}
}
