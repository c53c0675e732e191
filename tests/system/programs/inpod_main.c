/* inpod MOUNT COMMAND...: runs COMMAND as root of a user namespace whose ids begin at 100000.
 * As in a pod with hostUsers: false, it sees MOUNT only with that mapping, and starts there. */
#include <err.h>
#include <fcntl.h>
#include <grp.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#define MAP	   "0 100000 65536"
#define PATH_SIZE  64
#define MUST(call) must(call, #call)

static int must(long result, const char *call)
{
	if (result < 0)
		err(1, "%s", call);
	return (int)result;
}

static int open_proc(pid_t pid, const char *name, int flags)
{
	char path[PATH_SIZE];

	snprintf(path, sizeof(path), "/proc/%d/%s", pid, name);
	return MUST(open(path, flags | O_CLOEXEC));
}

static int new_namespace(void)
{
	pid_t child = MUST(fork());
	int fd;

	if (child == 0) {
		MUST(unshare(CLONE_NEWUSER));
		MUST(prctl(PR_SET_PDEATHSIG, SIGKILL));
		_exit(raise(SIGSTOP));
	}
	MUST(waitpid(child, NULL, WUNTRACED));
	MUST(write(open_proc(child, "uid_map", O_WRONLY), MAP, sizeof(MAP) - 1));
	MUST(write(open_proc(child, "gid_map", O_WRONLY), MAP, sizeof(MAP) - 1));
	fd = open_proc(child, "ns/user", O_RDONLY);
	MUST(kill(child, SIGKILL));
	MUST(waitpid(child, NULL, 0));
	return fd;
}

int main(int argc, char **argv)
{
	struct mount_attr attr = {.attr_set = MOUNT_ATTR_IDMAP};
	int tree;

	if (argc < 3)
		errx(2, "usage: inpod MOUNT COMMAND...");
	attr.userns_fd = (unsigned)new_namespace();
	MUST(unshare(CLONE_NEWNS));
	MUST(mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL));
	tree = MUST(open_tree(AT_FDCWD, argv[1], OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC));
	MUST(mount_setattr(tree, "", AT_EMPTY_PATH, &attr, sizeof(attr)));
	MUST(umount2(argv[1], MNT_DETACH));
	MUST(move_mount(tree, "", AT_FDCWD, argv[1], MOVE_MOUNT_F_EMPTY_PATH));
	MUST(chdir(argv[1]));
	MUST(setns((int)attr.userns_fd, CLONE_NEWUSER));
	MUST(setgroups(0, NULL));
	MUST(setgid(0));
	MUST(setuid(0));
	return MUST(execvp(argv[2], argv + 2));
}
