#include "kv/datadir/datadir.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/failpoint.h"
#include "base/file.h"
#include "base/mem.h"
#include "kv/datadir/datadir_copy.h"
#include "kv/datadir/datadir_identity.h"

#define MAGIC	  "paxfs\0\0\1"
#define HEAD_SIZE 16u

static int sys_error(struct msg *m, const char *what, const char *path)
{
	int code = err_from_errno(errno);

	return msg_set(m, code, "cannot %s %s: %s", what, path, strerror(errno));
}

char *datadir_path(const struct datadir *d, const char *name)
{
	return mem_must_printf("%s/%s", d->path, name);
}

/* ---- small files ---- */

static int read_all(int fd, struct buf *out)
{
	struct stat st;
	size_t off = 0;

	if (fstat(fd, &st) != 0)
		return err_from_errno(errno);
	if (st.st_size < (off_t)HEAD_SIZE || st.st_size > (off_t)DATADIR_FILE_SIZE_MAX)
		return ERR_CORRUPT;
	buf_reset(out);
	buf_resize(out, (size_t)st.st_size);
	if (!buf_ok(out))
		return ERR_NOMEM;
	while (off < out->len) {
		ssize_t n = read(fd, out->data + off, out->len - off);

		if (n < 0 && errno == EINTR)
			continue;
		if (n < 0)
			return err_from_errno(errno);
		if (n == 0)
			return ERR_CORRUPT;
		off += (size_t)n;
	}
	return 0;
}

static int check_file(const struct buf *b)
{
	if (memcmp(b->data, MAGIC, 8) != 0)
		return ERR_CORRUPT;
	if (le32_get(b->data + 12) != b->len - HEAD_SIZE)
		return ERR_CORRUPT;
	return crc32c(0, b->data + 12, b->len - 12) == le32_get(b->data + 8) ? 0 : ERR_CORRUPT;
}

int datadir_read(const struct datadir *d, const char *name, struct buf *out, struct msg *m)
{
	int fd = openat(d->fd, name, O_RDONLY | O_NONBLOCK | O_CLOEXEC); /* root may meet a FIFO */
	int err;

	if (fd < 0 && errno == ENOENT)
		return msg_set(m, ERR_NOT_FOUND, "%s/%s does not exist", d->path, name);
	if (fd < 0)
		return msg_set(m, err_from_errno(errno), "cannot open %s/%s: %s", d->path, name,
			       strerror(errno));
	err = read_all(fd, out);
	close(fd);
	if (!err)
		err = check_file(out);
	if (err)
		return msg_set(m, err, "%s/%s: %s", d->path, name, err_text(err));
	buf_consume(out, HEAD_SIZE);
	return 0;
}

int datadir_read_secret(const struct datadir *d, const char *name, char *out, size_t *len,
			struct msg *m)
{
	int fd = openat(d->fd, name, O_RDONLY | O_CLOEXEC), err = 0;
	ssize_t n = fd < 0 ? -1 : read(fd, out, *len);
	struct stat st;

	if (n < 0 || fstat(fd, &st) != 0)
		err = msg_set(m, err_from_errno(errno), "cannot read %s/%s: %s", d->path, name,
			      strerror(errno));
	else if (st.st_mode & 077)
		err = msg_set(m, ERR_PERM, "other users have access to %s/%s: run `chmod 600` on it",
			      d->path, name);
	else
		*len = (size_t)n;
	if (fd >= 0)
		close(fd);
	return err;
}

/* How far the replacement of a small file has come. */
static void failpoints_tmp(const char *name)
{
	FAILPOINT_IF(strcmp(name, DATADIR_PEERS) == 0, peers_before_rename);
	FAILPOINT_IF(strcmp(name, DATADIR_NODE) == 0, node_before_rename);
	FAILPOINT_IF(strcmp(name, DATADIR_CLUSTER) == 0, cluster_before_rename);
	(void)name;
}

static void failpoints_renamed(const char *name)
{
	FAILPOINT_IF(strcmp(name, DATADIR_PEERS) == 0, peers_after_rename);
	FAILPOINT_IF(strcmp(name, DATADIR_NODE) == 0, node_after_rename);
	FAILPOINT_IF(strcmp(name, DATADIR_CLUSTER) == 0, cluster_after_rename);
	(void)name;
}

int datadir_write_secret(const struct datadir *d, const char *name, struct slice bytes, struct msg *m)
{
	struct file_replace_options o = {.draft_suffix = DATADIR_DRAFT, .before_rename = failpoints_tmp};
	int error = file_replace(d->fd, name, bytes, o);

	if (error)
		return msg_set(m, err_from_errno(error), "cannot write %s/%s: %s", d->path, name,
			       strerror(error));
	failpoints_renamed(name);
	return 0;
}

int datadir__write_one(const struct datadir *d, const char *name, struct slice payload,
		       struct msg *m)
{
	struct buf all = BUF_INIT;
	int err;

	buf_add(&all, MAGIC, 8);
	buf_add_zeros(&all, 8);
	buf_add_slice(&all, payload);
	if (!buf_ok(&all)) {
		err = msg_set(m, ERR_NOMEM, "cannot write %s/%s: out of memory", d->path, name);
	} else {
		le32_put(all.data + 12, (uint32_t)payload.len);
		le32_put(all.data + 8, crc32c(0, all.data + 12, all.len - 12));
		err = datadir_write_secret(d, name, buf_slice(&all), m);
	}
	buf_release(&all);
	return err;
}

/* The first name in the directory that is not one of those to ignore; NULL if there is none.
 * errno is then 0, unless the directory is unreadable. */
static char *first_name(int dir_fd, bool (*ignore)(const char *name))
{
	int fd = openat(dir_fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	DIR *dir = fd < 0 ? NULL : fdopendir(fd);
	struct dirent *e;
	char *found = NULL;
	int error;

	if (!dir) {
		error = errno;
		if (fd >= 0)
			close(fd);
		errno = error;
		return NULL;
	}
	errno = 0;
	while (!found && (e = readdir(dir)) != NULL)
		if (!ignore(e->d_name))
			found = mem_must_strdup(e->d_name);
	error = errno;
	closedir(dir);
	errno = error;
	return found;
}

static bool is_dot(const char *name)
{
	return strcmp(name, ".") == 0 || strcmp(name, "..") == 0;
}

/* What a creation that was cut short may have left, and what a fresh volume has. */
static bool is_harmless(const char *name)
{
	return datadir_outlasts_node(name) || strcmp(name, DATADIR_NODE_DRAFT) == 0;
}

bool datadir_has(const struct datadir *d, const char *name)
{
	struct stat st;
	char *inside;
	bool has;
	int fd;

	if (fstatat(d->fd, name, &st, 0) != 0)
		return false;
	if (!S_ISDIR(st.st_mode))
		return st.st_size > 0;
	fd = openat(d->fd, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0)
		return true; /* unreadable is not empty */
	inside = first_name(fd, is_dot);
	has = inside || errno;
	close(fd);
	mem_free(inside);
	return has;
}

enum datadir_state datadir_state(const char *path)
{
	if (file_exists(path, DATADIR_MOVING_TOKEN))
		return DATADIR_IS_BEING_REPLACED;
	if (file_exists(path, DATADIR_CLUSTER) || file_exists(path, DATADIR_CLUSTER_COPY))
		return file_exists(path, DATADIR_FENCED) ? DATADIR_IS_FENCED : DATADIR_IS_MEMBER;
	if (file_exists(path, DATADIR_NODE) || file_exists(path, DATADIR_NODE_COPY) ||
	    file_exists(path, DATADIR_KEY))
		return DATADIR_IS_MADE;
	return DATADIR_IS_EMPTY;
}

bool datadir_has_lost_node(const char *path)
{
	return datadir_state(path) != DATADIR_IS_BEING_REPLACED && !file_exists(path, DATADIR_NODE) &&
	       !file_exists(path, DATADIR_NODE_COPY);
}

/* ---- opening ---- */

static int make_directories(const char *path, bool *made, struct msg *m)
{
	char *copy = mem_must_strdup(path);
	int err = 0;

	for (char *p = copy + 1; !err && *p; p++) {
		if (*p != '/')
			continue;
		*p = '\0';
		if (mkdir(copy, 0755) != 0 && errno != EEXIST)
			err = sys_error(m, "create", copy);
		*p = '/';
	}
	if (!err)
		*made = mkdir(copy, 0700) == 0;
	if (!err && !*made && errno != EEXIST)
		err = sys_error(m, "create", copy);
	mem_free(copy);
	return err;
}

int datadir_lock(struct datadir *d, struct msg *m)
{
	struct stat st;
	char text[32];
	ssize_t n;

	d->lock_fd = openat(d->fd, DATADIR_LOCK, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
	if (d->lock_fd < 0)
		return sys_error(m, "open LOCK in", d->path);
	if (flock(d->lock_fd, LOCK_EX | LOCK_NB) != 0) {
		if (errno != EWOULDBLOCK)
			return sys_error(m, "lock", d->path);
		n = pread(d->lock_fd, text, sizeof(text) - 1, 0);
		text[n > 0 ? n : 0] = '\0';
		text[strcspn(text, "\n")] = '\0';
		close(d->lock_fd);
		d->lock_fd = -1;
		return msg_set(m, ERR_LOCKED, "%s is in use by process %s", d->path,
			       text[0] ? text : "?");
	}
	if (fstat(d->lock_fd, &st) != 0 || st.st_nlink == 0)
		return msg_set(m, ERR_LOCKED, "%s was removed a moment ago: try again", d->path);
	n = snprintf(text, sizeof(text), "%ld\n", (long)getpid());
	/* The pid is only for the message above: a full disk must not stop a start. */
	if ((pwrite(d->lock_fd, text, (size_t)n, 0) != n || ftruncate(d->lock_fd, n) != 0) &&
	    err_from_errno(errno) != ERR_NOSPACE)
		return sys_error(m, "write LOCK in", d->path);
	return 0;
}

static int check_empty(const struct datadir *d, struct msg *m)
{
	char *stranger = first_name(d->fd, is_harmless);
	int err;

	if (!stranger)
		return errno ? sys_error(m, "list", d->path) : 0;
	err = msg_set(
		m, ERR_IDENTITY,
		"%s is not a data directory: it has %s, but no file `node`; use an empty directory",
		d->path, stranger);
	mem_free(stranger);
	return err;
}

/* Another program's directory may have a file LOCK, too. A node may be creating this directory, so
 * the look for `node` comes last. */
static int check_own(const struct datadir *d, struct msg *m)
{
	struct msg why;
	int err = check_empty(d, &why);

	if (!err || faccessat(d->fd, DATADIR_NODE, F_OK, 0) == 0 || datadir_has(d, DATADIR_NODE_COPY))
		return 0;
	return msg_set(m, err, "%s", why.text);
}

int datadir_open(const char *path, uint32_t node, uint64_t birth, uint64_t wall_ns,
		 struct datadir *out, struct msg *m)
{
	struct datadir d = {.fd = -1, .lock_fd = -1};
	struct stat st;
	int err = make_directories(path, &d.made, m);

	if (err)
		return err;
	d.path = mem_must_strdup(path);
	d.fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (d.fd < 0)
		err = sys_error(m, "open", path);
	else if ((err = check_own(&d, m)) == 0)
		err = datadir_lock(&d, m);
	if (!err)
		err = datadir__mend_at_start(&d, m);
	if (!err && fstatat(d.fd, DATADIR_NODE, &st, 0) == 0)
		err = datadir__identity_read(&d, node, m);
	else if (!err && (err = check_empty(&d, m)) == 0)
		err = datadir__identity_write(&d, node, birth, wall_ns, m);
	if (err) {
		d.abandoned = true;
		datadir_close(&d);
		return err;
	}
	*out = d;
	return 0;
}

int datadir_inspect(const char *path, struct datadir *out, struct msg *m)
{
	*out = (struct datadir){.path = mem_must_strdup(path), .lock_fd = -1};
	out->fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	return out->fd < 0 ? sys_error(m, "open", path) : datadir__identity_read(out, 0, m);
}

static int remove_one(const char *path, const struct stat *st, int type, struct FTW *at)
{
	(void)st;
	(void)type;
	(void)at;
	return remove(path) != 0 && errno != ENOENT ? -1 : 0;
}

static bool stays(const char *name)
{
	return datadir_outlasts_node(name) || strcmp(name, DATADIR_NODE) == 0;
}

/* It was empty before (check_empty): all of it is of the start that failed. The file that claims it
 * goes last, so that what an interruption leaves is a data directory still. */
static void clear(struct datadir *d)
{
	char *name, *path;
	int failed = 0;

	while (!failed && (name = first_name(d->fd, stays)) != NULL) {
		/* By now, d->path may lead to a disk that was mounted later. */
		path = mem_must_printf("/proc/self/fd/%d/%s", d->fd, name);
		failed = nftw(path, remove_one, 16, FTW_DEPTH | FTW_PHYS | FTW_MOUNT);
		mem_free(path);
		mem_free(name);
	}
	if (!failed && !errno)
		(void)unlinkat(d->fd, DATADIR_NODE, 0);
}

void datadir_close(struct datadir *d)
{
	if (!d->path)
		return;
	if (d->abandoned && d->created)
		clear(d);
	if (d->abandoned && d->made && d->lock_fd >= 0) {
		(void)unlinkat(d->fd, DATADIR_LOCK, 0);
		(void)rmdir(d->path);
	}
	if (d->lock_fd >= 0)
		close(d->lock_fd);
	if (d->fd >= 0)
		close(d->fd);
	mem_free(d->path);
	*d = (struct datadir){.fd = -1, .lock_fd = -1};
}
