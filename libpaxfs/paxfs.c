/* The public calls. Results are negative errno values here. A guest in the program must not abort,
 * so this file uses neither CHECK nor base/mem.h. */
#include "libpaxfs/paxfs.h"

#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/err.h"
#include "libpaxfs/control_client.h"
#include "mount/control_protocol.h"

/* A fork in another thread can keep a file of the function open. But so can a leak, each time. */
#define BUSY_RETRIES_MAX 2u

struct conflict {
	struct conflict *next;
	int why;
	char path[];
};

struct paxfs_txn {
	struct channel channel;
	char id[CHANNEL_ID_SIZE]; /* "": the mount has no view for it */
	int dirfd;		  /* negative once it has ended */
	pid_t owner;
	bool reruns; /* the channel outlives each view, so that the mount knows a retry */
	struct conflict *conflicts;
	char path[PATH_MAX], place[PATH_MAX]; /* of the directory, and of its mount point */
};

/* ---- errors ---- */

static const struct {
	int err, errnum;
	const char *text; /* NULL: that of the errno value */
} errors[] = {
	{0, 0, NULL},
	{ERR_CONFLICT, PAXFS_ECONFLICT, "Others have changed files that the transaction used"},
	{ERR_SESSION, PAXFS_ESESSION, "The store has closed the mount's session"},
	{ERR_OUTCOME, PAXFS_EUNKNOWN, "The outcome of the commit is unknown"},
	{ERR_BUSY, EBUSY, "Files of the transaction are still open for writing"},
	{ERR_LIMIT, EDQUOT, "The transaction exceeds a limit or a quota"},
	{ERR_LEVEL, EDQUOT, NULL},
	{ERR_QUOTA, EDQUOT, NULL},
	{ERR_CANCELED, ECANCELED, "The transaction was aborted"},
	{ERR_INTERRUPTED, ECANCELED, NULL},
	{ERR_NOT_FOUND, ECANCELED, NULL},
	{ERR_UNSUPPORTED, ENOTSUP, "Not a paxfs mount that supports this transaction"},
	{ERR_CLOSED, ENOTCONN, "The mount's process has ended"},
	{ERR_TIMEOUT, ETIMEDOUT, "The store did not answer in time"},
	{ERR_NOSPACE, ENOSPC, NULL},
	{ERR_READ_ONLY, EROFS, NULL},
	{ERR_ACCESS, EACCES, NULL},
	{ERR_NOMEM, ENOMEM, NULL},
};
#define ERROR_COUNT (sizeof(errors) / sizeof(errors[0]))

static int result_of(int err)
{
	for (size_t i = 0; i < ERROR_COUNT; i++)
		if (errors[i].err == err)
			return -errors[i].errnum;
	return -EIO;
}

/* The error of a system call must not pass for the outcome of a transaction. */
static int system_error(int errnum)
{
	if (errnum == PAXFS_ECONFLICT || errnum == PAXFS_ESESSION || errnum == PAXFS_EUNKNOWN)
		return -EIO;
	return errnum == ECONNABORTED ? -ENOTCONN : -errnum;
}

const char *paxfs_strerror(int result)
{
	const char *text;

	if (result > 0)
		return "The program has aborted the transaction";
	for (size_t i = 0; i < ERROR_COUNT; i++)
		if (-errors[i].errnum == result && errors[i].text)
			return errors[i].text;
	text = result > INT_MIN ? strerrordesc_np(-result) : NULL;
	return text ? text : "Unknown error";
}

/* ---- conflicts ---- */

/* Without memory, the list lacks a path; the result still tells of the conflict. */
static void on_conflict(void *ctx, const char *kind, char *fields)
{
	struct conflict *c, **end = ctx;

	if (strcmp(kind, "conflict") != 0 || !(c = calloc(1, sizeof(*c) + strlen(fields) + 1)))
		return;
	c->why = strcmp(channel_field(&fields), "locked") == 0 ? PAXFS_LOCKED : PAXFS_CHANGED;
	memcpy(c->path, fields, strlen(fields) + 1);
	while (*end)
		end = &(*end)->next;
	*end = c;
}

static void forget_conflicts(struct paxfs_txn *txn)
{
	while (txn->conflicts) {
		struct conflict *c = txn->conflicts;

		txn->conflicts = c->next;
		free(c);
	}
}

const char *paxfs_conflict(const struct paxfs_txn *txn, size_t index, int *why)
{
	const struct conflict *c = txn ? txn->conflicts : NULL;

	for (; c && index > 0; index--)
		c = c->next;
	if (c && why)
		*why = c->why;
	return c ? c->path : NULL;
}

const char *paxfs_message(const struct paxfs_txn *txn)
{
	return txn ? txn->channel.why.text : "";
}

/* ---- requests, and the end ---- */

/* A thread that was canceled inside a call would leak descriptors, or lose a commit's result. */
static int set_cancel_state(int state)
{
	int before;

	(void)pthread_setcancelstate(state, &before);
	return before;
}

static int ask(struct paxfs_txn *txn, const char *verb)
{
	int err, cancel = set_cancel_state(PTHREAD_CANCEL_DISABLE);

	forget_conflicts(txn);
	txn->channel.why.text[0] = '\0';
	err = channel_ask(&txn->channel, verb, txn->id, on_conflict, (void *)&txn->conflicts);
	if (err == ERR_CONFLICT && txn->channel.cause.text[0])
		msg_set(&txn->channel.why, err, "the transaction has a conflict; %s",
			txn->channel.cause.text);
	set_cancel_state(cancel);
	return result_of(err);
}

static void end(struct paxfs_txn *txn)
{
	int cancel = set_cancel_state(PTHREAD_CANCEL_DISABLE);

	if (txn->dirfd >= 0)
		close(txn->dirfd);
	if (txn->owner == getpid())
		channel_discard(&txn->channel, txn->id);
	if (!txn->reruns)
		channel_close(&txn->channel);
	txn->dirfd = -EBADF;
	txn->id[0] = '\0';
	set_cancel_state(cancel);
}

int paxfs_dirfd(const struct paxfs_txn *txn)
{
	if (!txn)
		return -EINVAL;
	return txn->owner == getpid() ? txn->dirfd : -EPERM;
}

int paxfs_validate(struct paxfs_txn *txn)
{
	int rc = paxfs_dirfd(txn);

	return rc < 0 ? rc : ask(txn, "validate");
}

int paxfs_commit(struct paxfs_txn *txn)
{
	int rc = paxfs_dirfd(txn);

	if (rc < 0)
		return rc;
	rc = ask(txn, "commit");
	if (rc != -EBUSY) {
		txn->id[0] = '\0';
		end(txn);
	}
	return rc;
}

int paxfs_abort(struct paxfs_txn *txn)
{
	int rc = paxfs_dirfd(txn);

	if (rc < 0)
		return rc;
	end(txn);
	return 0;
}

void paxfs_free(struct paxfs_txn *txn)
{
	if (!txn)
		return;
	txn->reruns = false;
	end(txn);
	forget_conflicts(txn);
	free(txn);
}

/* ---- the beginning ---- */

static int inspect(int dir, const char *path, struct statx *sx)
{
	int flags = AT_EMPTY_PATH | AT_STATX_DONT_SYNC;

	return TEMP_FAILURE_RETRY(statx(dir, path, flags, STATX_INO, sx)) ? -errno : 0;
}

/* Sets `path` and `place`. */
static int find_mount_point(struct paxfs_txn *txn, const char *mount)
{
	struct statx sx;
	int rc;

	while (!realpath(mount, txn->path))
		if (errno != EINTR)
			return -errno;
	memcpy(txn->place, txn->path, sizeof(txn->place));
	while (!(rc = inspect(AT_FDCWD, txn->place, &sx)) &&
	       !(sx.stx_attributes & STATX_ATTR_MOUNT_ROOT)) {
		char *slash = strrchr(txn->place, '/');

		if (!slash || !slash[1])
			return -ENOTSUP;
		slash[slash == txn->place] = '\0';
	}
	return rc;
}

static char *below_mount_point(struct paxfs_txn *txn)
{
	char *rest = txn->path + strlen(txn->place);

	return rest + (*rest == '/');
}

/* Opens the directory @name in @dir, and closes @dir. Passes on an error in place of @dir. A
 * symlink could lead out of the view. */
static int descend(int dir, const char *name)
{
	int fd = dir < 0 ? dir : channel_open_fd(dir, name, O_PATH | O_DIRECTORY | O_NOFOLLOW);

	if (dir >= 0)
		close(dir);
	return fd;
}

static int open_control_dir(struct paxfs_txn *txn, const char *mount)
{
	char name[NAME_MAX + 1] = "";
	int rc = find_mount_point(txn, mount);
	const char *below;
	ssize_t len;

	if (rc)
		return rc;
	len = TEMP_FAILURE_RETRY(getxattr(txn->place, CONTROL_XATTR, name, NAME_MAX));
	if (len <= 0)
		return len == 0 || errno == ENODATA ? -ENOTSUP : -errno;
	below = below_mount_point(txn);
	if (strcspn(below, "/") == (size_t)len && strncmp(below, name, (size_t)len) == 0)
		return -ENOTSUP; /* a view or a snapshot */
	return descend(channel_open_fd(AT_FDCWD, txn->place, O_PATH), name);
}

/* Cuts up `path`. */
static int open_in_view(struct paxfs_txn *txn, int control)
{
	char root[64], *rest = below_mount_point(txn);
	int fd, readable;

	snprintf(root, sizeof(root), CONTROL_VIEWS "/%s/" CONTROL_VIEW_ROOT, txn->id);
	fd = channel_open_fd(control, root, O_PATH);
	while (rest && *rest)
		fd = descend(fd, strsep(&rest, "/"));
	if (fd < 0)
		return fd;
	readable = channel_open_fd(fd, ".", O_RDONLY);
	if (readable == -EACCES)
		return fd;
	close(fd);
	return readable;
}

/* The kernel keeps the old name of a working directory that another mount has moved. */
static bool has_moved(const char *mount, int dirfd)
{
	struct statx named, found;

	return mount[0] != '/' && (inspect(AT_FDCWD, mount, &named) || inspect(dirfd, "", &found) ||
				   named.stx_ino != found.stx_ino);
}

static int begin_view(struct paxfs_txn *txn, int control, const char *mount, unsigned flags)
{
	enum channel_mode mode = flags & PAXFS_READ_ONLY ? CHANNEL_READ_ONLY
				 : flags & PAXFS_RESERVE ? CHANNEL_RESERVE
							 : CHANNEL_PLAIN;
	int rc, err = 0;

	if (!txn->channel.records) {
		int fd = channel_open_file(control, CONTROL_FILE);

		if (fd < 0)
			return system_error(-fd);
		err = channel_start(&txn->channel, fd, txn->place);
	}
	if (!err)
		err = channel_begin(&txn->channel, mode, true, program_invocation_short_name,
				    txn->id);
	if (err == ERR_LEVEL)
		return -ENOTSUP;
	if (!err && (flags & PAXFS_TOUCH))
		err = channel_touch(&txn->channel, txn->id);
	if (err)
		return result_of(err);
	txn->dirfd = open_in_view(txn, control);
	if (txn->dirfd >= 0 && !has_moved(mount, txn->dirfd))
		return 0;
	rc = ask(txn, "validate");
	return rc ? rc : system_error(txn->dirfd < 0 ? -txn->dirfd : ESTALE);
}

static int begin(struct paxfs_txn *txn, const char *mount, unsigned flags)
{
	int cancel = set_cancel_state(PTHREAD_CANCEL_DISABLE);
	int control = open_control_dir(txn, mount);
	int rc = control < 0 ? system_error(-control) : begin_view(txn, control, mount, flags);

	if (control >= 0)
		close(control);
	set_cancel_state(cancel);
	return rc;
}

static int txn_new(const char *mount, unsigned flags, struct paxfs_txn **txn)
{
	if (!mount || (flags & ~PAXFS_TOUCH) > PAXFS_READ_ONLY)
		return -EINVAL;
	*txn = calloc(1, sizeof(**txn));
	if (!*txn)
		return -ENOMEM;
	(*txn)->dirfd = -EBADF;
	(*txn)->owner = getpid();
	return 0;
}

int paxfs_begin(const char *mount, unsigned flags, struct paxfs_txn **txn)
{
	struct paxfs_txn *t = NULL;
	int rc = txn ? txn_new(mount, flags, &t) : -EINVAL;

	if (!rc)
		rc = begin(t, mount, flags);
	if (rc)
		paxfs_free(t);
	if (txn)
		*txn = rc ? NULL : t;
	return rc;
}

/* ---- paxfs_run ---- */

/* Without a commit, validate: a view that others overtook may have made the function fail. */
static int conclude(struct paxfs_txn *txn, int verdict)
{
	int rc = verdict ? paxfs_validate(txn) : paxfs_commit(txn);

	return rc ? rc : verdict < 0 ? -ECANCELED : verdict;
}

static void free_txn(void *txn)
{
	paxfs_free(txn);
}

static bool may_retry(const struct paxfs_txn *txn, int rc, unsigned busy)
{
	return (rc == -PAXFS_ECONFLICT && !txn->channel.is_hopeless) || rc == -PAXFS_ESESSION ||
	       (rc == -EBUSY && busy <= BUSY_RETRIES_MAX);
}

struct job {
	const char *mount;
	unsigned flags, retries;
	int (*fn)(int dirfd, void *arg);
	void *arg;
};

static int run_tries(struct paxfs_txn *txn, const struct job *j)
{
	txn->reruns = true;
	for (unsigned retried = 0, busy = 0;; retried++) {
		uint64_t began_ns = mono_clock_ns();
		int rc = begin(txn, j->mount, j->flags);
		struct timespec left;

		if (!rc)
			rc = conclude(txn, j->fn(txn->dirfd, j->arg));
		end(txn);
		busy += rc == -EBUSY;
		if (!may_retry(txn, rc, busy) || retried == j->retries)
			return rc;
		left = channel_back_off(retried + 1, began_ns);
		(void)TEMP_FAILURE_RETRY(nanosleep(&left, &left));
	}
}

static void run_and_free(struct paxfs_txn *txn, const struct job *j, int *rc)
{
	pthread_cleanup_push(free_txn, txn);
	*rc = run_tries(txn, j);
	pthread_cleanup_pop(1);
}

int paxfs_run_with(const char *mount, unsigned flags, unsigned retries,
		   int (*fn)(int dirfd, void *arg), void *arg)
{
	struct paxfs_txn *txn = NULL;
	int rc = fn ? txn_new(mount, flags, &txn) : -EINVAL;

	if (!rc)
		run_and_free(txn, &(struct job){mount, flags, retries, fn, arg}, &rc);
	return rc;
}

int paxfs_run(const char *mount, unsigned retries, int (*fn)(int dirfd, void *arg), void *arg)
{
	return paxfs_run_with(mount, 0, retries, fn, arg);
}
