/* A child that aborts the FUSE connection when its parent dies: an anchor, or else the loop's thread.
 *
 * The kernel ends a connection only when the last thread has let go of /dev/fuse. After SIGKILL, a
 * thread of mount_inval.c may wait there for a page whose request nobody answers any more.
 *
 * The child is a shell: it keeps none of the mount's memory, and `killall paxfs` spares it.
 */
#include <fcntl.h>
#include <linux/mount.h>
#include <signal.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/child.h"
#include "mount/mount_internal.h"
#include "mount/mount_watchdog.h"

#define SCRIPT "trap 'echo 1; exit' USR1; read -r never"

/* Containers often lack fusectl. Root can make a mount of it that no path leads to. */
static int open_in_private_fusectl(const char *name)
{
	int context = (int)syscall(SYS_fsopen, "fusectl", FSOPEN_CLOEXEC), dir = -1, fd;

	if (context < 0)
		return -1;
	if (syscall(SYS_fsconfig, context, FSCONFIG_CMD_CREATE, NULL, NULL, 0) == 0)
		dir = (int)syscall(SYS_fsmount, context, FSMOUNT_CLOEXEC, 0);
	close(context);
	if (dir < 0)
		return -1;
	fd = openat(dir, name, O_WRONLY | O_CLOEXEC);
	close(dir);
	return fd;
}

int fuse_abort_open(dev_t device)
{
	static const char dir[] = "/sys/fs/fuse/connections/";
	char path[64];
	int fd;

	snprintf(path, sizeof(path), "%s%u/abort", dir, minor(device));
	fd = open(path, O_WRONLY | O_CLOEXEC);
	if (fd >= 0)
		return fd;
	return open_in_private_fusectl(path + sizeof(dir) - 1);
}

/* Its output is the abort file. It has both ends of its input pipe, so its `read` never returns. */
pid_t fuse_watchdog_start(int abort_fd)
{
	struct child c = {.stdio = CHILD_STDIO(CHILD_CLOSED, abort_fd, CHILD_CLOSED),
			  .closes_rest = true,
			  .new_session = true,
			  .unblocks_signals = true,
			  .death_signal = SIGUSR1};
	pid_t pid = abort_fd < 0 ? -1 : child_start(&c);
	int ends[2]; /* they get the free numbers 0 and 2 */

	if (pid != 0)
		return pid;
	(void)signal(SIGUSR1, SIG_DFL);
	child_follow_parent(&c); /* until now, the signal may have been ignored */
	if (chdir("/") == 0 && pipe(ends) == 0)
		execle("/bin/sh", "sh", "-c", SCRIPT, "fuse-watchdog", (char *)NULL, (char *[]){NULL});
	_exit(1);
}

void fuse_watchdog_stop(pid_t watchdog)
{
	if (watchdog > 0 && waitpid(watchdog, NULL, WNOHANG) == 0)
		(void)child_stop(watchdog, SIGKILL);
}

void mount__watchdog_start(struct mount *mt)
{
	int fd = mt->cfg->anchor ? -1 : fuse_abort_open(mt->device);

	if (fd < 0)
		return;
	mt->watchdog = fuse_watchdog_start(fd);
	close(fd);
}

void mount__watchdog_stop(const struct mount *mt)
{
	fuse_watchdog_stop(mt->watchdog);
}
