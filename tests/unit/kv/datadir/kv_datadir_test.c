/* kv/datadir: lock, identity, small files. */
#include "kv/datadir/datadir.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "tests/lib/check.h"
#include "tests/lib/scratch.h"

static char root[64];
static struct datadir dir;
static struct msg m;

static void setup(void)
{
	scratch_make(root, sizeof(root), "datadir");
	dir = (struct datadir){0};
	m.text[0] = '\0';
}

static void teardown(void)
{
	datadir_close(&dir);
	scratch_remove(root);
}

static int open_dir(uint32_t node)
{
	return datadir_open(root, node, 77, 88, &dir, &m);
}

static void creates_with_parents_and_remembers(void)
{
	char path[128];

	snprintf(path, sizeof(path), "%s/a/b/c", root);
	CHECK_OK(datadir_open(path, 3, 77, 88, &dir, &m));
	CHECK_TRUE(dir.created);
	datadir_close(&dir);
	CHECK_OK(datadir_open(path, 0, 1, 2, &dir, &m));
	CHECK_FALSE(dir.created);
	CHECK_U64_EQ(dir.node, 3);
	CHECK_U64_EQ(dir.birth, 77);
	CHECK_U64_EQ(dir.created_ns, 88);
}

static void refuses_another_node(void)
{
	CHECK_OK(open_dir(3));
	datadir_close(&dir);
	CHECK_ERR(open_dir(4), ERR_IDENTITY);
	CHECK_CONTAINS(m.text, "node 3");
	CHECK_CONTAINS(m.text, "node 4");
	CHECK_CONTAINS(m.text, root);
}

static void refuses_a_strangers_directory(void)
{
	char path[128];

	snprintf(path, sizeof(path), "%s/letters", root);
	CHECK_INT_EQ(mkdir(path, 0700), 0);
	CHECK_ERR(open_dir(1), ERR_IDENTITY);
	CHECK_CONTAINS(m.text, "letters");
	snprintf(path, sizeof(path), "%s/LOCK", root);
	CHECK_TRUE(access(path, F_OK) != 0);
}

static void a_new_one_needs_an_id(void)
{
	CHECK_ERR(open_dir(0), ERR_INVAL);
	CHECK_OK(open_dir(1)); /* and nothing was left behind */
}

static void is_locked(void)
{
	struct datadir second;
	int status;
	pid_t pid;

	CHECK_OK(open_dir(1));
	pid = fork();
	if (pid == 0) {
		close(dir.lock_fd);
		_exit(datadir_open(root, 1, 7, 7, &second, &m) == ERR_LOCKED &&
				      strstr(m.text, "in use by process") != NULL
			      ? 0
			      : 1);
	}
	CHECK_TRUE(waitpid(pid, &status, 0) == pid);
	CHECK_INT_EQ(status, 0);
	datadir_close(&dir);
	CHECK_OK(open_dir(1));
}

static void replaces_files(void)
{
	struct buf b = BUF_INIT;

	CHECK_OK(open_dir(1));
	CHECK_ERR(datadir_read(&dir, "cluster", &b, &m), ERR_NOT_FOUND);
	CHECK_FALSE(datadir_has(&dir, "cluster"));
	CHECK_OK(datadir_write(&dir, "cluster", slice_str("first"), &m));
	CHECK_OK(datadir_write(&dir, "cluster", slice_str("2nd"), &m));
	CHECK_TRUE(datadir_has(&dir, "cluster"));
	CHECK_OK(datadir_read(&dir, "cluster", &b, &m));
	CHECK_SLICE_EQ(buf_slice(&b), slice_str("2nd"));
	CHECK_OK(datadir_write(&dir, "cluster", (struct slice){0}, &m));
	CHECK_OK(datadir_read(&dir, "cluster", &b, &m));
	CHECK_U64_EQ(b.len, 0);
	buf_release(&b);
}

static void sees_damage_in_every_byte(void)
{
	struct buf b = BUF_INIT;
	char path[128];
	struct stat st;
	int fd;

	CHECK_OK(open_dir(1));
	CHECK_OK(datadir_write(&dir, "cluster", slice_str("payload"), &m));
	snprintf(path, sizeof(path), "%s/cluster", root);
	fd = open(path, O_RDWR);
	CHECK_TRUE(fd >= 0);
	CHECK_INT_EQ(fstat(fd, &st), 0);
	for (off_t at = 0; at < st.st_size; at++) {
		uint8_t keep, bad;

		CHECK_INT_EQ(pread(fd, &keep, 1, at), 1);
		bad = keep ^ 0x10;
		CHECK_INT_EQ(pwrite(fd, &bad, 1, at), 1);
		CHECK_ERR(datadir_read(&dir, "cluster", &b, &m), ERR_CORRUPT);
		CHECK_CONTAINS(m.text, path);
		CHECK_INT_EQ(pwrite(fd, &keep, 1, at), 1);
	}
	CHECK_OK(datadir_read(&dir, "cluster", &b, &m));
	for (off_t len = st.st_size - 1; len >= 0; len--) {
		CHECK_INT_EQ(ftruncate(fd, len), 0);
		CHECK_ERR(datadir_read(&dir, "cluster", &b, &m), ERR_CORRUPT);
	}
	close(fd);
	buf_release(&b);
}

static void a_damaged_identity_is_told(void)
{
	char path[128];

	CHECK_OK(open_dir(1));
	datadir_close(&dir);
	snprintf(path, sizeof(path), "%s/node.copy", root);
	CHECK_OK(unlink(path));
	snprintf(path, sizeof(path), "%s/node", root);
	CHECK_INT_EQ(truncate(path, 18), 0);
	CHECK_ERR(open_dir(1), ERR_CORRUPT);
	CHECK_CONTAINS(m.text, path);
}

static void knows_empty_from_absent(void)
{
	char path[128];

	CHECK_OK(open_dir(1));
	snprintf(path, sizeof(path), "%s/log", root);
	CHECK_FALSE(datadir_has(&dir, "log"));
	CHECK_INT_EQ(mkdir(path, 0700), 0);
	CHECK_FALSE(datadir_has(&dir, "log"));
	snprintf(path, sizeof(path), "%s/log/x", root);
	CHECK_INT_EQ(mkdir(path, 0700), 0);
	CHECK_TRUE(datadir_has(&dir, "log"));
}

/* By an attempt that came to nothing, a directory must not become that of a node. */
static void an_abandoned_one_is_as_before(void)
{
	char path[128], inside[160];
	int fd;

	CHECK_OK(open_dir(9));
	snprintf(path, sizeof(path), "%s/log", root);
	CHECK_INT_EQ(mkdir(path, 0700), 0);
	snprintf(inside, sizeof(inside), "%s/1.wal", path);
	fd = open(inside, O_WRONLY | O_CREAT, 0600);
	CHECK_TRUE(fd >= 0);
	close(fd);
	dir.abandoned = true;
	datadir_close(&dir);
	CHECK_INT_EQ(access(root, F_OK), 0);
	CHECK_TRUE(access(path, F_OK) != 0);
	CHECK_OK(open_dir(1));
	CHECK_TRUE(dir.created);
	datadir_close(&dir);

	CHECK_OK(open_dir(1)); /* what was there stays */
	dir.abandoned = true;
	datadir_close(&dir);
	CHECK_ERR(open_dir(9), ERR_IDENTITY);

	snprintf(path, sizeof(path), "%s/new", root);
	CHECK_ERR(datadir_open(path, 0, 1, 2, &dir, &m), ERR_INVAL);
	CHECK_TRUE(access(path, F_OK) != 0);
}

/* As if a disk were mounted on the path during the start. */
static void only_the_checked_directory_is_cleared(void)
{
	char path[128], hidden[128], log[160];

	snprintf(path, sizeof(path), "%s/data", root);
	snprintf(hidden, sizeof(hidden), "%s/hidden", root);
	snprintf(log, sizeof(log), "%s/log", path);
	CHECK_OK(datadir_open(path, 1, 77, 88, &dir, &m));
	CHECK_OK(mkdir(log, 0700));
	CHECK_OK(rename(path, hidden));
	CHECK_OK(mkdir(path, 0700));
	CHECK_OK(mkdir(log, 0700));
	dir.abandoned = true;
	datadir_close(&dir);
	CHECK_OK(access(log, F_OK));
	CHECK_OK(rmdir(hidden));
}

static void write_key_with_head(void *arg)
{
	(void)arg;
	(void)datadir_write(&dir, "key", slice_str("secret"), NULL);
}

static void a_secret_is_no_small_file(void)
{
	CHECK_OK(open_dir(1));
	CHECK_ABORTS(write_key_with_head, NULL);
	CHECK_OK(datadir_write_secret(&dir, "key", slice_str("secret"), &m));
	CHECK_TRUE(!datadir_has(&dir, "key.copy"));
}

static void put(const char *name)
{
	CHECK_OK(datadir_write(&dir, name, slice_str("x"), &m));
}

static void tells_its_state(void)
{
	CHECK_INT_EQ(datadir_state("/nonexistent/data"), DATADIR_IS_EMPTY);
	CHECK_INT_EQ(datadir_state(root), DATADIR_IS_EMPTY);
	CHECK_OK(open_dir(1));
	CHECK_INT_EQ(datadir_state(root), DATADIR_IS_MADE);
	CHECK_OK(unlinkat(dir.fd, "node", 0)); /* the next start restores it */
	CHECK_INT_EQ(datadir_state(root), DATADIR_IS_MADE);
	put("cluster");
	CHECK_INT_EQ(datadir_state(root), DATADIR_IS_MEMBER);
	CHECK_OK(unlinkat(dir.fd, "cluster", 0));
	CHECK_INT_EQ(datadir_state(root), DATADIR_IS_MEMBER);
	put("fenced");
	CHECK_INT_EQ(datadir_state(root), DATADIR_IS_FENCED);
	CHECK_OK(mkdirat(dir.fd, "replaced.tmp", 0700));
	CHECK_INT_EQ(datadir_state(root), DATADIR_IS_FENCED);
	CHECK_OK(datadir_write_secret(&dir, "replaced.tmp/token", slice_str(""), &m));
	CHECK_INT_EQ(datadir_state(root), DATADIR_IS_BEING_REPLACED);
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, creates_with_parents_and_remembers),
	CHECK_TEST_WITH(setup, teardown, refuses_another_node),
	CHECK_TEST_WITH(setup, teardown, refuses_a_strangers_directory),
	CHECK_TEST_WITH(setup, teardown, a_new_one_needs_an_id),
	CHECK_TEST_WITH(setup, teardown, is_locked),
	CHECK_TEST_WITH(setup, teardown, tells_its_state),
	CHECK_TEST_WITH(setup, teardown, replaces_files),
	CHECK_TEST_WITH(setup, teardown, a_secret_is_no_small_file),
	CHECK_TEST_WITH(setup, teardown, sees_damage_in_every_byte),
	CHECK_TEST_WITH(setup, teardown, a_damaged_identity_is_told),
	CHECK_TEST_WITH(setup, teardown, knows_empty_from_absent),
	CHECK_TEST_WITH(setup, teardown, an_abandoned_one_is_as_before),
	CHECK_TEST_WITH(setup, teardown, only_the_checked_directory_is_cleared),
};
CHECK_MAIN(tests)
