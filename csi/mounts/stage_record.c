#include "csi/mounts/stage_record.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/env.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mono_clock.h"
#include "mount/handover/anchor_protocol.h"
#include "mount/mount_watchdog.h"

#define NAME_FORMAT "%08" PRIx32 "-%016" PRIx64 ".mount" /* the mount point's CRC, and a time */

static int shared = -1;

int stage_dir_open(const char *path, struct msg *m)
{
	shared = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (shared < 0)
		return msg_set(m, ERR_IO, "cannot open %s: %s", path, strerror(errno));
	return 0;
}

int stage_dir(void)
{
	return shared;
}

/* ---- sockets ---- */

/* The directory's own path may be too long for an address. */
static struct sockaddr_un address_of(const char *name)
{
	struct sockaddr_un a = {.sun_family = AF_UNIX};

	snprintf(a.sun_path, sizeof(a.sun_path), "/proc/self/fd/%d/%s.sock", shared, name);
	return a;
}

int stage_listen(const char *name)
{
	struct sockaddr_un a = address_of(name);
	int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);

	(void)unlink(a.sun_path);
	if (fd >= 0 && (bind(fd, (struct sockaddr *)&a, sizeof(a)) != 0 || listen(fd, SOMAXCONN) != 0))
		anchor_close(&fd);
	return fd;
}

int stage_accept(int listener)
{
	/* cppcheck-suppress nullPointer ; accept4 takes no address */
	int fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
	struct ucred who;
	socklen_t len = sizeof(who);

	if (fd >= 0 && (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &who, &len) || who.uid != geteuid()))
		anchor_close(&fd);
	return fd;
}

int stage_connect(const char *name)
{
	struct sockaddr_un a = address_of(name);
	int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);

	if (fd >= 0 && connect(fd, (struct sockaddr *)&a, sizeof(a)) != 0)
		anchor_close(&fd);
	return fd;
}

/* ---- records ---- */

static void make_name(const char *path, char name[STAGE_NAME])
{
	snprintf(name, STAGE_NAME, NAME_FORMAT, crc32c(0, path, strlen(path)), mono_clock_ns());
}

/* Lists skip an empty file, so nobody else locks it first. */
int stage_record_create(struct stage_record *r, const struct stage_texts *t, struct msg *m)
{
	struct iovec parts[] = {{&r->head, sizeof(r->head)}, {(void *)t, sizeof(*t)}};

	make_name(t->path, r->name);
	r->fd = openat(shared, r->name, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (r->fd >= 0 && stage_record_lock(r)) {
		errno = ENOSPC; /* of a short write */
		if (writev(r->fd, parts, 2) == sizeof(r->head) + sizeof(*t))
			return 0;
	}
	msg_set(m, 0, "cannot write to the driver's state directory: %s", strerror(errno));
	if (r->fd >= 0)
		stage_record_remove(r);
	anchor_close(&r->fd);
	return ERR_IO;
}

bool stage_record_read(struct stage_record *r, struct stage_texts *t)
{
	struct iovec parts[] = {{&r->head, sizeof(r->head)}, {t, t ? sizeof(*t) : 0}};

	return preadv(r->fd, parts, 2, 0) == (ssize_t)(parts[0].iov_len + parts[1].iov_len);
}

static bool open_listed(struct stage_list *l, const char *name)
{
	struct stage_record *r = &l->record;
	struct stage_texts t;

	make_name(l->path ? l->path : "", r->name);
	if (strlen(name) != STAGE_NAME - 1 || !strstr(name, ".mount") ||
	    (l->path && strncmp(name, r->name, strcspn(r->name, "-")) != 0))
		return false;
	memcpy(r->name, name, STAGE_NAME);
	r->fd = openat(shared, name, O_RDWR | O_CLOEXEC);
	if (l->path ? stage_record_read(r, &t) && strcmp(t.path, l->path) == 0
		    : stage_record_read(r, NULL))
		return true;
	anchor_close(&r->fd);
	return false;
}

bool stage_list_next(struct stage_list *l)
{
	const struct dirent *e;

	if (l->dir)
		anchor_close(&l->record.fd);
	else
		l->dir = fdopendir(openat(shared, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC));
	if (!l->dir)
		return false;
	while ((e = readdir(l->dir)) != NULL)
		if (open_listed(l, e->d_name))
			return true;
	closedir(l->dir);
	return false;
}

bool stage_record_lock(const struct stage_record *r)
{
	struct stat st;

	return flock(r->fd, LOCK_EX | LOCK_NB) == 0 && fstat(r->fd, &st) == 0 && st.st_nlink > 0;
}

/* The kernel answers this without the server. */
bool stage_record_is_at(const struct stage_record *r, const char *path)
{
	struct statx x;

	return statx(AT_FDCWD, path, AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC, 0, &x) == 0 &&
	       makedev(x.stx_dev_major, x.stx_dev_minor) == r->head.device;
}

void stage_record_write(const struct stage_record *r)
{
	if (pwrite(r->fd, &r->head, sizeof(r->head), 0) < 0)
		log_error("cannot write the record %s: %s", r->name, strerror(errno));
}

void stage_record_remove(const struct stage_record *r)
{
	struct sockaddr_un a = address_of(r->name);

	(void)unlink(a.sun_path);
	(void)unlinkat(shared, r->name, 0);
}

/* Only the mount point shows that no other mount has got the device number. */
void stage_record_abort(struct stage_record *r)
{
	struct stage_texts t;

	if (stage_record_read(r, &t) && stage_record_is_at(r, t.path)) {
		int fd = fuse_abort_open(r->head.device);

		if (fd < 0 || write(fd, "1", 1) < 0)
			log_warn("cannot abort the mount on " LOG_NAME ": %s", t.path, strerror(errno));
		anchor_close(&fd);
		log_error("the mount of " LOG_NAME " is lost: restart the pods that use it", t.volume);
	}
	stage_record_remove(r);
}

/* ---- signals ---- */

int stage_signals(void)
{
	sigset_t set;

	sigemptyset(&set);
	sigaddset(&set, SIGTERM);
	sigaddset(&set, SIGINT);
	sigaddset(&set, SIGCHLD);
	(void)signal(SIGCHLD, SIG_DFL);
	(void)signal(SIGPIPE, SIG_IGN); /* the reader of the log may end first */
	(void)sigprocmask(SIG_BLOCK, &set, NULL);
	return signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
}

bool stage_signals_end(int signals)
{
	struct signalfd_siginfo info;
	bool ends = false;

	while (read(signals, &info, sizeof(info)) > 0)
		ends |= info.ssi_signo != SIGCHLD;
	return ends;
}
