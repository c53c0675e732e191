/* A path that exists at every moment never fails, however fast rename replaces its parts.
 *
 *   pathswap DIR SAME_DIR MILLISECONDS
 *
 * One process replaces a symlink, a file, a FIFO and directories in the empty DIR, each for so long.
 * Others use the paths in SAME_DIR, which is DIR on the same or another mount.
 */
#include <errno.h>
#include <fcntl.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#define SCRIPT	  "#!/bin/true\n"
#define USERS	  3
#define SWAPS_MIN 20 /* however slow the machine is */

#define MUST(ok) must(ok, #ok)

static const char *subject = "setup";

static void must(bool ok, const char *what)
{
	if (ok)
		return;
	fprintf(stderr, "pathswap: %s: %s: %s\n", subject, what, strerror(errno));
	exit(1);
}

static void make_script(const char *path)
{
	int fd = open(path, O_WRONLY | O_CREAT | O_EXCL, 0755);

	MUST(fd >= 0 && write(fd, SCRIPT, strlen(SCRIPT)) == (ssize_t)strlen(SCRIPT));
	MUST(fsetxattr(fd, "user.a", "1", 1, 0) == 0);
	MUST(close(fd) == 0);
}

static void swap_link(void)
{
	MUST(symlink("one", "next") == 0 && rename("next", "link") == 0);
}

static void swap_file(void)
{
	make_script("one/next"); /* often in another group than its name will be */
	MUST(rename("one/next", "file") == 0);
}

static void swap_fifo(void)
{
	MUST(mkfifo("next", 0755) == 0 && rename("next", "fifo") == 0);
}

static void swap_dir(void)
{
	MUST(mkdir("next", 0755) == 0 && rename("next", "dir") == 0);
}

static void exchange_dirs(void)
{
	MUST(renameat2(AT_FDCWD, "one", AT_FDCWD, "two", RENAME_EXCHANGE) == 0);
}

static const struct play {
	void (*swap)(void);
	const char *name, *path; /* what it replaces; a path that leads through that */
} plays[] = {
	{swap_link, "link", "link/f"}, {swap_file, "file", "file"},	{swap_fifo, "fifo", "fifo"},
	{swap_dir, "dir", "dir/."},    {exchange_dirs, "one", "one/f"},
};

static void use_script(const char *path)
{
	char text[64], *argv[] = {text, NULL};
	int fd = open(path, O_RDONLY), status = 0;
	pid_t pid = 0;

	MUST(fd >= 0);
	MUST(read(fd, text, sizeof(text)) == (ssize_t)strlen(SCRIPT));
	MUST(close(fd) == 0);
	MUST(getxattr(path, "user.a", text, sizeof(text)) == 1);
	text[1] = '\0';
	errno = posix_spawn(&pid, path, NULL, NULL, argv, environ);
	MUST(errno == 0 && waitpid(pid, &status, 0) == pid && status == 0);
}

static void use(const char *path)
{
	struct stat st = {0};
	char text[256];

	for (int i = 0; i < 10; i++) {
		MUST(stat(path, &st) == 0);
		MUST(access(path, R_OK | X_OK) == 0);
		MUST(listxattr(path, text, sizeof(text)) >= 0);
	}
	MUST(lstat(path, &st) == 0);
	if (S_ISREG(st.st_mode))
		use_script(path);
	else if (S_ISLNK(st.st_mode))
		MUST(readlink(path, text, sizeof(text)) == 3);
	else
		MUST(close(open(path, O_RDONLY | O_NONBLOCK)) == 0);
	MUST(utimensat(AT_FDCWD, path, NULL, AT_SYMLINK_NOFOLLOW) == 0);
}

/* Until the other end of the non-blocking pipe @end is closed. */
static void start_user(const char *dir, const char *path, const int end[2])
{
	pid_t pid = fork();
	char byte;

	MUST(pid >= 0);
	if (pid > 0)
		return;
	subject = path;
	MUST(close(end[1]) == 0 && chdir(dir) == 0);
	while (read(end[0], &byte, 1) != 0)
		use(path);
	exit(0);
}

static double now_s(void)
{
	struct timespec t;

	clock_gettime(CLOCK_MONOTONIC, &t);
	return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

/* The race, lost for sure: O_PATH stops after the lookup. A mount keeps the inode for a second. */
static void swap_after_lookup(const char *dir, const struct play *p)
{
	char path[4096];
	struct stat st;
	double begin_s;
	bool ok;

	snprintf(path, sizeof(path), "%s/%s", dir, p->name);
	do {
		int fd;

		begin_s = now_s();
		fd = open(path, O_PATH | O_NOFOLLOW);
		MUST(fd >= 0);
		p->swap();
		ok = fstat(fd, &st) == 0;
		close(fd);
	} while (!ok && now_s() - begin_s > 0.9);
	must(ok, "fstat after the swap");
}

static long race(const char *dir, const struct play *p, double seconds)
{
	double end_s = now_s() + seconds;
	int end[2], status;
	long swaps = 0;

	MUST(pipe2(end, O_NONBLOCK | O_CLOEXEC) == 0);
	for (int i = 0; i < USERS; i++)
		start_user(dir, i == 0 ? p->name : p->path, end);
	for (; swaps < SWAPS_MIN || now_s() < end_s; swaps++)
		p->swap();
	close(end[0]);
	close(end[1]);
	while (wait(&status) > 0)
		if (status != 0)
			exit(1);
	return swaps;
}

int main(int argc, char **argv)
{
	long swaps = 0;

	if (argc != 4) {
		fprintf(stderr, "usage: pathswap DIR SAME_DIR MILLISECONDS\n");
		return 2;
	}
	MUST(chdir(argv[1]) == 0 && mkdir("one", 0755) == 0 && mkdir("two", 0755) == 0);
	make_script("one/f");
	make_script("two/f");
	for (size_t i = 0; i < sizeof(plays) / sizeof(plays[0]); i++) {
		subject = plays[i].name;
		plays[i].swap();
		swaps += race(argv[2], &plays[i], (double)strtol(argv[3], NULL, 10) / 1000);
		swap_after_lookup(argv[2], &plays[i]);
	}
	printf("%ld swaps\n", swaps);
	return 0;
}
