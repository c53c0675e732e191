/* base/file_replace: what is synced when, and what a failure leaves. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/file.h"
#include "tests/lib/check.h"
#include "tests/lib/scratch.h"

static const struct file_replace_options plain = {0};
static char root[64];
static int dir;
static unsigned syncs, failing_sync;
static struct {
	ino_t ino;
	char content[16]; /* of sub/f */
} seen[2];

static const char *content(void)
{
	static char text[16];
	int fd = openat(dir, "sub/f", O_RDONLY);

	memset(text, 0, sizeof(text));
	if (fd >= 0) {
		CHECK_TRUE(read(fd, text, sizeof(text) - 1) >= 0);
		close(fd);
	}
	return text;
}

int __wrap_fsync(int fd);
int __wrap_fsync(int fd)
{
	struct stat st = {0};

	CHECK_OK(fstat(fd, &st));
	seen[syncs % 2].ino = st.st_ino;
	memcpy(seen[syncs % 2].content, content(), sizeof(seen[0].content));
	errno = EIO;
	return ++syncs == failing_sync ? -1 : 0;
}

static struct stat stat_of(const char *path)
{
	struct stat st = {0};

	CHECK_OK(fstatat(dir, path, &st, 0));
	return st;
}

static int entries(void)
{
	DIR *list = fdopendir(openat(dir, "sub", O_RDONLY));
	int count = 0;

	while (list && readdir(list))
		count++;
	if (list)
		closedir(list);
	return count - 2;
}

static void setup(void)
{
	scratch_make(root, sizeof(root), "replace");
	dir = open(root, O_RDONLY);
	failing_sync = 0;
	CHECK_OK(mkdirat(dir, "sub", 0700));
	CHECK_OK(file_replace(dir, "sub/f", slice_str("older"), plain));
	syncs = 0;
}

static void teardown(void)
{
	close(dir);
	scratch_remove(root);
}

static void check_replacing(int from, const char *path)
{
	CHECK_OK(file_replace(dir, "sub/f", slice_str("older"), plain));
	syncs = 0;
	CHECK_OK(file_replace(from, path, slice_str("new"), plain));
	CHECK_INT_EQ(syncs, 2);
	CHECK_U64_EQ(seen[0].ino, stat_of("sub/f").st_ino);
	CHECK_STR_EQ(seen[0].content, "older");
	CHECK_U64_EQ(seen[1].ino, stat_of("sub").st_ino);
	CHECK_STR_EQ(seen[1].content, "new");
	CHECK_INT_EQ(entries(), 1);
}

static void syncs_the_draft_and_then_its_directory(void)
{
	int sub = openat(dir, "sub", O_RDONLY);
	char path[96];

	snprintf(path, sizeof(path), "%s/sub/f", root);
	check_replacing(sub, "f");
	check_replacing(dir, "sub/f");
	check_replacing(AT_FDCWD, path);
	close(sub);
}

static void a_failed_sync_is_an_error(void)
{
	for (failing_sync = 1; failing_sync <= 2; failing_sync++) {
		syncs = 0;
		CHECK_INT_EQ(file_replace(dir, "sub/f", slice_str("new"), plain), EIO);
		CHECK_STR_EQ(content(), failing_sync == 1 ? "older" : "new");
		CHECK_INT_EQ(entries(), 1);
	}
}

static void only_new_keeps_a_file(void)
{
	struct file_replace_options o = {.only_new = true};

	CHECK_INT_EQ(file_replace(dir, "sub/f", slice_str("new"), o), EEXIST);
	CHECK_STR_EQ(content(), "older");
	CHECK_OK(file_replace(dir, "sub/g", slice_str("new"), o));
	CHECK_INT_EQ(entries(), 2);
}

static void is_private_unless_told(void)
{
	struct file_replace_options o = {.is_public = true};
	mode_t mask = umask(022);

	CHECK_OK(file_replace(dir, "private", slice_str("x"), plain));
	CHECK_OK(file_replace(dir, "public", slice_str("x"), o));
	umask(mask);
	CHECK_INT_EQ(stat_of("private").st_mode & 0777, 0600);
	CHECK_INT_EQ(stat_of("public").st_mode & 0777, 0644);
}

static void an_old_draft_leaves_no_trace(void)
{
	struct file_replace_options o = {.draft_suffix = ".tmp"};

	CHECK_OK(file_replace(dir, "sub/f.tmp", slice_str("much longer"), plain));
	CHECK_OK(file_replace(dir, "sub/f", slice_str("new"), o));
	CHECK_STR_EQ(content(), "new");
	CHECK_INT_EQ(entries(), 1);
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, syncs_the_draft_and_then_its_directory),
	CHECK_TEST_WITH(setup, teardown, a_failed_sync_is_an_error),
	CHECK_TEST_WITH(setup, teardown, only_new_keeps_a_file),
	CHECK_TEST_WITH(setup, teardown, is_private_unless_told),
	CHECK_TEST_WITH(setup, teardown, an_old_draft_leaves_no_trace),
};
CHECK_MAIN(tests)
