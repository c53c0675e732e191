#include "tools/backup/archive_files.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <poll.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/file.h"
#include "base/mem.h"
#include "base/thread.h"
#include "tools/backup/backup_internal.h"

struct archive_output {
	const char *path; /* for messages too */
	char *dir;	  /* NULL: it is a stream */
	char *partial;	  /* the file's name so far, where it needs one */
	int fd, scratch;
	struct buf filling;
	struct loop_async *wake;
	struct fiber *waiter;
	pthread_t thread;
	bool has_thread;

	/* The thread's, until it has set `done`. */
	struct compression *compression; /* or NULL */
	struct buf writing;
	bool last;
	int error;
	atomic_bool done;
};

static int cannot(const char *verb, const char *what, int error, struct msg *m)
{
	return msg_set(m, ERR_IO, "cannot %s %s: %s", verb, what, strerror(error));
}

int backup_write_all(int fd, const uint8_t *p, size_t len)
{
	while (len > 0) {
		ssize_t n = write(fd, p, len);

		if (n < 0 && errno == EAGAIN)
			(void)poll(&(struct pollfd){.fd = fd, .events = POLLOUT}, 1, -1);
		else if (n < 0 && errno != EINTR)
			return errno;
		p += n > 0 ? n : 0;
		len -= n > 0 ? (size_t)n : 0;
	}
	return 0;
}

static const char *temporary_dir(void)
{
	const char *dir = getenv("TMPDIR");

	return dir && *dir ? dir : "/var/tmp";
}

static int open_scratch(const char *dir, int *fd, struct msg *m)
{
	char *path = mem_must_printf("%s/.paxfs-XXXXXX", dir);
	int err = 0;

	*fd = mkostemp(path, O_CLOEXEC);
	if (*fd < 0 || unlink(path) != 0)
		err = cannot("make a temporary file in", dir, errno, m);
	mem_free(path);
	return err;
}

/* ---- input ---- */

#define LAYERS_MAX 4u /* of compression around one archive */

/* Sets *@accepted if f->fd begins as an archive. ERR_CORRUPT once its @size bytes show otherwise. */
static int check_start(const struct backup_file *f, uint64_t size, bool *accepted, struct msg *m)
{
	struct backup_file start = {.name = f->name, .fd = f->fd};
	struct buf b = BUF_INIT;
	int err = size < BACKUP_TAR_BLOCK ? 0 : compression__open(&start, m);
	bool known = !err && backup__read(&start, 0, BACKUP_TAR_BLOCK, &b, NULL) == 0;

	*accepted = known && (backup__is_tar_header(b.data) || backup__is_manifest(b.data) ||
			      (start.frames && compression__has_magic(b.data)));
	if (!err && !*accepted && (known || size >= BACKUP_CHUNK))
		err = msg_set(m, ERR_CORRUPT,
			      "%s does not begin as a backup: it is something else, damaged, "
			      "encrypted, or compressed with neither gzip nor zstd",
			      f->name);
	compression__free(start.frames);
	buf_release(&b);
	return err;
}

/* Replaces the pipe or the frames of @f by a temporary file. */
static int copy_input(struct backup_file *f, bool accepted, struct msg *m)
{
	struct backup_file from = *f;
	uint8_t *chunk = mem_must_alloc(BACKUP_CHUNK);
	int err = open_scratch(temporary_dir(), &f->fd, m);
	ssize_t n = 1;

	f->frames = NULL;
	for (uint64_t at = 0; !err && n > 0; at += (size_t)n) {
		int error;

		n = from.frames ? (ssize_t)compression__read(from.frames, chunk, BACKUP_CHUNK, at)
				: read(from.fd, chunk, BACKUP_CHUNK);
		if (n < 0)
			err = cannot("read", f->name, errno, m);
		else if ((error = backup_write_all(f->fd, chunk, (size_t)n)) != 0)
			err = cannot("copy the archive into $TMPDIR,", temporary_dir(), error, m);
		else if (!accepted)
			err = check_start(f, at + (size_t)n, &accepted, m);
	}
	if (compression__met_damage(from.frames))
		f->state = BACKUP_DAMAGED;
	archive_input_close(&from);
	mem_free(chunk);
	return err;
}

int archive_input_open(const char *path, bool tolerant, struct backup_file *f, struct msg *m)
{
	bool is_stdin = strcmp(path, "-") == 0;
	struct stat st;
	int err = 0;

	*f = (struct backup_file){.name = is_stdin ? "standard input" : path};
	f->fd = is_stdin ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC);
	if (f->fd < 0)
		return cannot("open", path, errno, m);
	if (isatty(f->fd))
		err = msg_set(m, ERR_USAGE, "cannot read an archive from a terminal");
	else if (fstat(f->fd, &st) != 0 || !S_ISREG(st.st_mode))
		err = copy_input(f, tolerant, m);
	for (unsigned layer = 0; !err && layer < LAYERS_MAX; layer++) {
		const char *outer = f->compression;

		err = compression__open(f, m);
		f->compression = outer ? outer : f->compression;
		if (err || !f->frames || compression__can_seek(f->frames))
			break;
		err = copy_input(f, tolerant, m);
	}
	if (err)
		archive_input_close(f);
	return err;
}

void archive_input_close(struct backup_file *f)
{
	compression__free(f->frames);
	if (f->fd >= 0)
		close(f->fd);
}

/* ---- output ---- */

static int open_file(struct archive_output *o, struct msg *m)
{
	char *copy = mem_must_strdup(o->path);

	o->dir = mem_must_strdup(dirname(copy));
	mem_free(copy);
	if (access("/proc/self/fd", F_OK) == 0)
		o->fd = open(o->dir, O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600);
	if (o->fd >= 0)
		return 0;
	o->partial = mem_must_printf("%s.partial-XXXXXX", o->path);
	o->fd = mkostemp(o->partial, O_CLOEXEC);
	if (o->fd >= 0)
		return 0;
	(void)cannot("create", o->path, errno, m);
	mem_free(o->partial);
	o->partial = NULL;
	return ERR_IO;
}

static bool is_open_as(const struct stat *st, int fd)
{
	struct stat other;

	return fstat(fd, &other) == 0 && other.st_dev == st->st_dev && other.st_ino == st->st_ino;
}

static int open_existing(struct archive_output *o, bool is_link, struct msg *m)
{
	size_t len = strlen(o->path);
	struct stat st;

	if (stat(o->path, &st) != 0)
		st = (struct stat){.st_mode = S_IFREG};
	if (S_ISDIR(st.st_mode))
		return msg_set(m, ERR_IS_DIR,
			       "%s is a directory: use --dir, or a new file such as %s%sbackup.tar",
			       o->path, o->path, o->path[len - 1] == '/' ? "" : "/");
	if (S_ISFIFO(st.st_mode) || S_ISCHR(st.st_mode))
		o->fd = open(o->path, O_WRONLY | O_CLOEXEC | O_NOCTTY);
	else if (!is_link && S_ISREG(st.st_mode))
		return msg_set(m, ERR_EXISTS, "%s exists: choose another name", o->path);
	else
		return msg_set(m, ERR_EXISTS, "%s exists, and is not a pipe: choose another name",
			       o->path);
	return 0;
}

static void divert_messages(int archive)
{
	struct stat st;
	int null;

	if (fstat(archive, &st) != 0)
		return;
	if (is_open_as(&st, STDERR_FILENO) && (null = open("/dev/null", O_WRONLY | O_CLOEXEC)) >= 0) {
		(void)dup2(null, STDERR_FILENO);
		close(null);
	}
	if (is_open_as(&st, STDOUT_FILENO))
		(void)dup2(STDERR_FILENO, STDOUT_FILENO);
}

static int open_target(struct archive_output *o, struct msg *m)
{
	struct stat name, st;
	int err = 0;

	if (strcmp(o->path, "-") == 0) {
		o->path = "standard output";
		o->fd = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
	} else if (lstat(o->path, &name) != 0) {
		return errno == ENOENT && *o->path && o->path[strlen(o->path) - 1] != '/'
			       ? open_file(o, m)
			       : cannot("create", o->path, errno, m);
	} else if (S_ISLNK(name.st_mode) && stat(o->path, &st) == 0 && is_open_as(&st, STDOUT_FILENO)) {
		o->fd = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, STDERR_FILENO + 1); /* /dev/stdout */
	} else {
		err = open_existing(o, S_ISLNK(name.st_mode), m);
	}
	if (err || o->fd < 0)
		return err ? err : cannot("open", o->path, errno, m);
	if (isatty(o->fd))
		return msg_set(m, ERR_USAGE, "will not write an archive to a terminal");
	divert_messages(o->fd);
	return 0;
}

int archive_output_open(const char *path, const char *compression, struct archive_output **out,
			struct msg *m)
{
	struct archive_output *o = mem_must_alloc(sizeof(*o));
	int err;

	signal(SIGXFSZ, SIG_IGN);
	o->path = path;
	o->fd = o->scratch = -1;
	err = open_target(o, m);
	if (!err)
		err = open_scratch(o->dir ? o->dir : temporary_dir(), &o->scratch, m);
	if (!err && compression)
		err = compression__begin(compression, &o->compression, m);
	if (err)
		archive_output_free(o);
	else
		*out = o;
	return err;
}

int archive_output_scratch(const struct archive_output *o)
{
	return o->scratch;
}

static void on_written(void *ctx)
{
	struct archive_output *o = ctx;

	if (o->waiter)
		fiber_wake(o->waiter);
}

int archive_output_begin(struct archive_output *o, struct loop *loop, struct msg *m)
{
	int err = loop_async_new(loop, on_written, o, &o->wake);

	return err ? msg_set(m, err, "%s", err_text(err)) : 0;
}

static void *write_thread(void *arg)
{
	struct archive_output *o = arg;

	if (o->compression && !compression__pack(o->compression, &o->writing))
		o->error = ENOMEM;
	else
		o->error = backup_write_all(o->fd, o->writing.data, o->writing.len);
	if (!o->error && o->last && fsync(o->fd) != 0 && errno != EINVAL && errno != EROFS)
		o->error = errno;
	(void)pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, NULL);
	atomic_store(&o->done, true);
	loop_async_send(o->wake);
	return NULL;
}

static int await_thread(struct archive_output *o, struct msg *m)
{
	o->waiter = fiber_self();
	while (o->has_thread && !atomic_load(&o->done) && !fiber_interrupted())
		fiber_park();
	o->waiter = NULL;
	if (fiber_interrupted())
		return msg_set(m, ERR_INTERRUPTED, "%s", err_text(ERR_INTERRUPTED));
	if (o->has_thread)
		(void)pthread_join(o->thread, NULL);
	o->has_thread = false;
	return o->error ? cannot("write to", o->path, o->error, m) : 0;
}

static int hand_over(struct archive_output *o, bool last, struct msg *m)
{
	struct buf full = o->filling;
	int error, err = await_thread(o, m);

	if (err || !buf_ok(&full))
		return err ? err : cannot("write to", o->path, ENOMEM, m);
	o->filling = o->writing;
	buf_reset(&o->filling);
	o->writing = full;
	o->last = last;
	atomic_store(&o->done, false);
	error = thread_start(NULL, THREAD_SAME_SIGNALS, write_thread, o, &o->thread);
	o->has_thread = error == 0;
	return error ? cannot("write to", o->path, error, m) : 0;
}

int archive_output_write(void *output, struct slice data, struct msg *m)
{
	struct archive_output *o = output;

	buf_add_slice(&o->filling, data);
	if (data.len > 0 && o->filling.len < BACKUP_CHUNK && buf_ok(&o->filling))
		return 0;
	return hand_over(o, false, m);
}

static int give_name(struct archive_output *o) /* 0, or -1 and errno */
{
	char self[32];

	if (!o->partial) {
		snprintf(self, sizeof(self), "/proc/self/fd/%d", o->fd);
		return linkat(AT_FDCWD, self, AT_FDCWD, o->path, AT_SYMLINK_FOLLOW);
	}
	if (renameat2(AT_FDCWD, o->partial, AT_FDCWD, o->path, RENAME_NOREPLACE) == 0)
		return 0;
	if (errno != EINVAL) /* NFS, and many file systems on FUSE, lack that flag */
		return -1;
	if (access(o->path, F_OK) != 0)
		return rename(o->partial, o->path);
	errno = EEXIST;
	return -1;
}

int archive_output_commit(struct archive_output *o, struct msg *m)
{
	int err = hand_over(o, true, m);

	if (!err)
		err = await_thread(o, m);
	if (err || !o->dir)
		return err;
	if (give_name(o) != 0)
		return cannot("create", o->path, errno, m);
	err = file_sync(AT_FDCWD, o->dir); /* one may write to it, but not read it */
	return err && err != EINVAL && err != EACCES ? cannot("write to", o->dir, err, m) : 0;
}

void archive_output_free(struct archive_output *o)
{
	if (!o)
		return;
	if (o->partial)
		(void)unlink(o->partial);
	if (o->has_thread) {
		(void)pthread_cancel(o->thread);
		(void)pthread_join(o->thread, NULL);
	}
	if (o->fd >= 0)
		close(o->fd);
	if (o->scratch >= 0)
		close(o->scratch);
	compression__free(o->compression);
	loop_async_free(o->wake);
	buf_release(&o->filling);
	buf_release(&o->writing);
	mem_free(o->partial);
	mem_free(o->dir);
	mem_free(o);
}
