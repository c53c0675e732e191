/* attrrace SECONDS DIR SAME_DIR: changes inodes through DIR, and looks at them through SAME_DIR,
 * which may be on another mount. The looks use O_PATH descriptors, so no LOOKUP refreshes what the
 * kernel keeps. A second thread keeps GETATTRs in flight, whose answers a change can overtake.
 *
 * Exit 1, with a line, if fstat differs from a look that forces the kernel to ask. */
#include <err.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#define MUST(call) must((int)(call), #call)
#define STEP(call) (MUST(call), compare(#call))

enum { INODES = 3 };
static const char *const names[INODES] = {".", "file", "dir"};
static int looks[INODES];
static unsigned long changes;

static int must(int result, const char *call)
{
	if (result < 0)
		err(2, "%s", call);
	return result;
}

static void look(int fd, int how, char text[256])
{
	struct statx s;

	MUST(statx(fd, "", AT_EMPTY_PATH | how, STATX_BASIC_STATS, &s));
	snprintf(text, 256, "mode %o uid %u links %u size %llu blocks %llu mtime %u ctime %u",
		 s.stx_mode, s.stx_uid, s.stx_nlink, s.stx_size, s.stx_blocks, s.stx_mtime.tv_nsec,
		 s.stx_ctime.tv_nsec);
}

static void compare(const char *call)
{
	char kept[INODES][256], asked[256];

	for (int i = 0; i < INODES; i++)
		look(looks[i], 0, kept[i]);
	for (int i = 0; i < INODES; i++) {
		look(looks[i], AT_STATX_FORCE_SYNC, asked);
		if (strcmp(kept[i], asked) != 0)
			errx(1, "stale after %s: \"%s\" has %s, not %s", call, names[i], kept[i],
			     asked);
	}
	changes++;
}

static void *keep_asking(void *unused)
{
	char text[256];

	for (unsigned i = 0;; i++)
		look(looks[i % INODES], AT_STATX_FORCE_SYNC, text);
	return unused;
}

static int write_at(off_t offset, int flags)
{
	int fd = MUST(open("file", O_WRONLY | O_CLOEXEC | flags, 0644));

	MUST(pwrite(fd, "x", 1, offset));
	return close(fd);
}

static void change_all(unsigned round)
{
	STEP(chmod("file", 0600 + round % 64));
	STEP(mkdir("dir/sub", 0755));
	STEP(write_at(round, O_TRUNC));
	STEP(link("file", "dir/link"));
	STEP(rename("dir/link", "link"));
	STEP(rename("dir/sub", "sub"));
	STEP(chown("dir", round, 0));
	STEP(unlink("link"));
	STEP(rmdir("sub"));
	STEP(setxattr("file", "user.round", &round, sizeof(round), 0));
	STEP(utimensat(AT_FDCWD, "dir", NULL, 0));
	STEP(write_at(1 << 20, 0));
	STEP(truncate("file", 0));
}

int main(int argc, char **argv)
{
	pthread_t thread;
	time_t end;
	int other;

	if (argc != 4)
		errx(2, "usage: attrrace SECONDS DIR SAME_DIR");
	end = time(NULL) + atoi(argv[1]);
	other = MUST(open(argv[3], O_PATH | O_CLOEXEC));
	MUST(chdir(argv[2]));
	MUST(write_at(0, O_CREAT));
	MUST(mkdir("dir", 0755));
	for (int i = 0; i < INODES; i++)
		looks[i] = MUST(openat(other, names[i], O_PATH | O_CLOEXEC));
	if (pthread_create(&thread, NULL, keep_asking, NULL) != 0)
		errx(2, "cannot start a thread");
	for (unsigned round = 0; time(NULL) <= end; round++)
		change_all(round);
	printf("%lu changes\n", changes);
	return 0;
}
