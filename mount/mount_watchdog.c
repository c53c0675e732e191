/* A child that aborts the FUSE connection when the loop's thread dies.
 *
 * The kernel ends a connection only when the last thread has let go of /dev/fuse. After SIGKILL, a
 * thread of mount_inval.c may wait there for a page whose request nobody answers any more.
 *
 * The child is a shell: it keeps none of the mount's memory, and `killall paxfs` spares it.
 */
#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <unistd.h>

#include "mount/mount_internal.h"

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

int mount__open_abort(const struct mount *mt)
{
	static const char dir[] = "/sys/fs/fuse/connections/";
	char path[64];
	int fd;

	snprintf(path, sizeof(path), "%s%u/abort", dir, minor(mt->device));
	fd = open(path, O_WRONLY | O_CLOEXEC);
	if (fd >= 0)
		return fd;
	return open_in_private_fusectl(path + sizeof(dir) - 1);
}

/* Its output is the abort file. It has both ends of its input pipe, so its `read` never returns. */
static void exec_watchdog(pid_t parent, int abort_fd)
{
	char *environment[] = {NULL};
	sigset_t none;
	int ends[2];

	sigemptyset(&none);
	if (setsid() < 0 || chdir("/") != 0 || pipe(ends) != 0 || dup2(abort_fd, 1) < 0 ||
	    dup2(ends[0], 0) < 0 || dup2(ends[1], 2) < 0)
		return;
	closefrom(3);
	if (signal(SIGUSR1, SIG_DFL) != SIG_ERR && sigprocmask(SIG_SETMASK, &none, NULL) == 0 &&
	    prctl(PR_SET_PDEATHSIG, SIGUSR1) == 0 && getppid() == parent)
		execle("/bin/sh", "sh", "-c", SCRIPT, "fuse-watchdog", (char *)NULL, environment);
}

void mount__watchdog_start(struct mount *mt)
{
	int fd = mount__open_abort(mt);
	pid_t parent = getpid();

	if (fd < 0)
		return;
	mt->watchdog = fork();
	if (mt->watchdog == 0) {
		exec_watchdog(parent, fd);
		_exit(1);
	}
	close(fd);
}

void mount__watchdog_stop(const struct mount *mt)
{
	if (mt->watchdog <= 0 || waitpid(mt->watchdog, NULL, WNOHANG) != 0)
		return;
	(void)kill(mt->watchdog, SIGKILL);
	while (waitpid(mt->watchdog, NULL, 0) < 0 && errno == EINTR)
		;
}
