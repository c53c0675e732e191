/* See process.h. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/child.h"
#include "base/crc32c.h"
#include "base/env.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/mono_clock.h"
#include "base/proc.h"
#include "tools/cli/caller.h"
#include "tools/local/process.h"

#define KILLED_NS (5 * NS_PER_S) /* for the kernel to end it */
#define UNDO_NS	  (15 * NS_PER_S)
#define LOOK_MS	  100 /* a signal between a look at the flag and poll() is seen after that */
#define STAND_IN  "pids.lock"
#define STOPPING  "stopping\n" /* appended to the pid file before SIGTERM */

/* ---- interrupts ---- */

static const int signals[] = {SIGINT, SIGTERM, SIGHUP};
#define SIGNAL_COUNT (sizeof(signals) / sizeof(signals[0]))
static volatile sig_atomic_t interrupted;

static void block_signals(int how)
{
	sigset_t set;

	sigemptyset(&set);
	for (size_t i = 0; i < SIGNAL_COUNT; i++)
		sigaddset(&set, signals[i]);
	sigprocmask(how, &set, NULL);
}

static void on_signal(int signum)
{
	interrupted = 1;
	if (signum != SIGINT)
		(void)raise(SIGINT); /* which a running loop listens to */
}

void process_catch_signals(void)
{
	struct sigaction a = {.sa_handler = on_signal}, was;

	for (size_t i = 0; i < SIGNAL_COUNT; i++)
		if (sigaction(signals[i], NULL, &was) == 0 && was.sa_handler != SIG_IGN)
			(void)sigaction(signals[i], &a, NULL);
}

bool process_interrupted(void)
{
	return interrupted;
}

/* ---- pid files ---- */

bool process_frozen(pid_t pid)
{
	struct proc_stat p;

	return proc_stat(pid, &p) == PROC_SEEN && p.state == 'T';
}

/* Tells a process from a later one with the same pid. 0: no process. */
static unsigned long long start_time(pid_t pid)
{
	struct proc_stat p;

	return proc_stat(pid, &p) == PROC_SEEN && p.state != 'Z' ? p.start_ticks : 0;
}

/* A new file: an old one may be another user's. It stays open and locked for the process's life. */
static bool write_pid_file(const char *path, pid_t pid)
{
	char text[64];
	int n = snprintf(text, sizeof(text), "%d %llu\n", (int)pid, start_time(pid)), fd;
	bool ok;

	if (unlink(path) != 0 && errno != ENOENT)
		return false;
	fd = open(path, O_WRONLY | O_CREAT | O_EXCL, 0644);
	ok = fd >= 0 && write(fd, text, (size_t)n) == n;
	if (ok)
		(void)fcntl(fd, F_SETLK, &(struct flock){.l_type = F_WRLCK});
	/* cppcheck-suppress resourceLeak ; closing it would end the lock */
	return ok;
}

/* A full disk takes no pid file. The process then locks a byte of an empty file beside it, which needs
 * no space. Returns that file's descriptor, or -1. */
static int open_stand_in(const char *pid_path, int flags, struct flock *lock)
{
	const char *slash = strrchr(pid_path, '/'), *name = slash ? slash + 1 : pid_path;
	char *path = mem_must_printf("%.*s" STAND_IN, (int)(name - pid_path), pid_path);
	int fd = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | flags, 0600);

	mem_free(path);
	lock->l_start = crc32c(0, name, strlen(name));
	lock->l_len = 1;
	return fd;
}

/* Every start makes the stand-in, because some file systems create no file once they are full. */
static bool make_findable(const char *pid_path)
{
	struct flock lock = {.l_type = F_RDLCK};
	int fd = open_stand_in(pid_path, O_CREAT | O_CLOEXEC, &lock);

	if (write_pid_file(pid_path, getpid()))
		return true;
	if (fd < 0 || err_from_errno(errno) != ERR_NOSPACE)
		return false;
	(void)unlink(pid_path);
	return fcntl(fd, F_SETFD, 0) == 0 && fcntl(fd, F_SETLK, &lock) == 0;
}

static pid_t holder_of_stand_in(const char *pid_path)
{
	struct flock lock = {.l_type = F_WRLCK};
	int fd = open_stand_in(pid_path, O_CLOEXEC, &lock);
	bool held = fd >= 0 && fcntl(fd, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;

	if (fd >= 0)
		close(fd);
	return held && lock.l_pid > 1 ? lock.l_pid : 0;
}

/* With hidepid, /proc hides a process that holds a key even from its own user. */
static bool runs_hidden(pid_t pid, int pid_file)
{
	struct flock lock = {.l_type = F_RDLCK};
	char path[PROC_PATH_SIZE];

	return access(proc_path(path, pid, "stat"), R_OK) != 0 &&
	       fcntl(pid_file, F_GETLK, &lock) == 0 && lock.l_type == F_WRLCK && lock.l_pid == pid;
}

pid_t process_running(const char *pid_path)
{
	FILE *f = fopen(pid_path, "re");
	int pid = 0;
	unsigned long long started = 0;

	if (!f)
		return holder_of_stand_in(pid_path);
	if (fscanf(f, "%d %llu", &pid, &started) != 2 || pid <= 1 || started == 0 ||
	    (start_time(pid) != started && !runs_hidden(pid, fileno(f))))
		pid = 0;
	fclose(f);
	return pid;
}

static void mark_stopping(const char *pid_path)
{
	int fd = open(pid_path, O_WRONLY | O_APPEND | O_CLOEXEC);

	if (fd < 0)
		return;
	if (write(fd, STOPPING, strlen(STOPPING)) < 0)
		(void)errno; /* a full disk: without the mark the next start may take it for one
				that stays */
	close(fd);
}

bool process_stopping(const char *pid_path)
{
	char line[64];
	bool found = false;
	FILE *f = process_running(pid_path) ? fopen(pid_path, "re") : NULL;

	while (f && !found && fgets(line, sizeof(line), f))
		found = strcmp(line, STOPPING) == 0;
	if (f)
		fclose(f);
	return found;
}

bool process_denied(const char *pid_path)
{
	pid_t pid = process_running(pid_path);

	return pid && kill(pid, 0) != 0 && errno == EPERM;
}

/* ---- stopping ---- */

/* Waits for the end of a process that need not be a child; signals that are caught change nothing.
 */
static bool wait_gone(int pidfd, uint64_t timeout_ns)
{
	struct pollfd p = {.fd = pidfd, .events = POLLIN};
	uint64_t now = mono_clock_ns(), end = now + timeout_ns;
	int n;

	do {
		n = poll(&p, 1, (int)((end - now) / NS_PER_MS));
	} while (n < 0 && errno == EINTR && (now = mono_clock_ns()) < end);
	return n > 0;
}

/* SIGTERM, help, SIGKILL: until one of them ends it. */
static enum process_end end_process(const char *pid_path, pid_t pid, int pidfd, uint64_t timeout_ns,
				    void (*unblock)(const void *ctx), const void *ctx)
{
	mark_stopping(pid_path);
	kill(pid, SIGTERM);
	kill(pid, SIGCONT);
	if (wait_gone(pidfd, timeout_ns / 2))
		return PROCESS_ENDED;
	if (unblock)
		unblock(ctx);
	if (wait_gone(pidfd, timeout_ns / 2))
		return PROCESS_ENDED;
	kill(pid, SIGKILL);
	return wait_gone(pidfd, KILLED_NS) ? PROCESS_KILLED : PROCESS_STAYS;
}

enum process_end process_stop(const char *pid_path, uint64_t timeout_ns,
			      void (*unblock)(const void *ctx), const void *ctx)
{
	pid_t pid = process_running(pid_path);
	int pidfd = pid ? (int)syscall(SYS_pidfd_open, pid, 0) : -1;
	enum process_end end = PROCESS_ENDED;

	/* between the look and the open the pid could have changed hands: look again */
	if (pidfd >= 0 && process_running(pid_path) == pid)
		end = end_process(pid_path, pid, pidfd, timeout_ns, unblock, ctx);
	if (pidfd >= 0)
		close(pidfd);
	if (pid)
		waitpid(pid, NULL, WNOHANG);
	if (end != PROCESS_STAYS)
		unlink(pid_path);
	return end;
}

/* ---- starting ---- */

/* Behind the offset @from. A node whose mount fails says why, and then logs that it stops. */
static void last_log_line(const char *path, off_t from, char *out, size_t size)
{
	char line[MSG_SIZE];
	FILE *f = fopen(path, "re");

	out[0] = '\0';
	if (!f)
		return;
	(void)fseeko(f, from, SEEK_SET);
	while (fgets(line, sizeof(line), f))
		if (line[0] != '\n' &&
		    !(strstr(line, LOG_INFO_MARK) && strncmp(out, "paxfs: ", 7) == 0))
			snprintf(out, size, "%.*s", (int)size - 1, line);
	fclose(f);
	out[strcspn(out, "\n")] = '\0';
	if (strncmp(out, "paxfs: ", 7) == 0) /* the caller says that itself */
		memmove(out, out + 7, strlen(out + 7) + 1);
}

/* By its path, so that `ps` shows a name that means something. */
static const char *own_path(char *path, size_t size)
{
	ssize_t n = readlink("/proc/self/exe", path, size - 1);

	if (n <= 0)
		return "/proc/self/exe";
	path[n] = '\0';
	return path;
}

[[noreturn]] static void child(char *const *argv, const char *pid_path, int ready_fd)
{
	unsigned n = 0;
	char fd_text[16], path[PATH_MAX];
	char **args;

	for (size_t i = 0; i < SIGNAL_COUNT; i++)
		signal(signals[i], SIG_DFL);
	block_signals(SIG_UNBLOCK);
	/* The caller's files close only at exec: its lock must last until the pid file exists. */
	close_range(3, ~0u, CLOSE_RANGE_CLOEXEC);
	if (!make_findable(pid_path)) {
		dprintf(2, "%s: %s\n", pid_path, strerror(errno));
		_exit(127);
	}
	(void)!chdir("/"); /* the caller's directory may be one that is to be unmounted */
	fcntl(ready_fd, F_SETFD, 0);
	while (argv[n])
		n++;
	args = mem_must_alloc((n + 3) * sizeof(*args));
	memcpy(args, argv, n * sizeof(*args));
	snprintf(fd_text, sizeof(fd_text), "%d", ready_fd);
	args[n] = (char *)(uintptr_t) "--ready-fd";
	args[n + 1] = fd_text;
	execv(own_path(path, sizeof(path)), args);
	execv("/proc/self/exe", args); /* the file has been replaced meanwhile */
	_exit(127);
}

/* Reads one line from @fd within the timeout. ERR_TIMEOUT, ERR_INTERRUPTED; ERR_CLOSED when the
 * writer ended. */
static int read_line(int fd, uint64_t timeout_ns, char line[256])
{
	size_t len = 0;
	struct pollfd p = {.fd = fd, .events = POLLIN};
	uint64_t end = mono_clock_ns() + timeout_ns;

	for (;;) {
		ssize_t n;

		if (interrupted)
			return ERR_INTERRUPTED;
		if (mono_clock_ns() >= end)
			return ERR_TIMEOUT;
		p.revents = 0;
		if (poll(&p, 1, LOOK_MS) < 0 && errno != EINTR)
			return ERR_IO;
		if (!(p.revents & (POLLIN | POLLHUP)))
			continue;
		n = read(fd, line + len, 255 - len);
		if (n <= 0)
			return ERR_CLOSED;
		len += (size_t)n;
		line[len] = '\0';
		if (strchr(line, '\n') || len >= 255) {
			line[strcspn(line, "\n")] = '\0';
			return 0;
		}
	}
}

/* Whatever it has got to: perhaps not even to its pid file. */
static void undo_start(pid_t pid, const char *pid_path)
{
	int pidfd = (int)syscall(SYS_pidfd_open, pid, 0);

	if (pidfd >= 0) {
		(void)end_process(pid_path, pid, pidfd, UNDO_NS, NULL, NULL);
		close(pidfd);
	}
	waitpid(pid, NULL, WNOHANG);
	unlink(pid_path);
}

/* A log may name files of the store. Older versions let everybody read it; sudo's caller still may.
 */
static int open_log(const char *path)
{
	int fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_NOFOLLOW | O_CLOEXEC, 0600);
	struct stat st;

	if (fd < 0 && err_from_errno(errno) == ERR_NOSPACE) {
		dprintf(2, "paxfs: %s: %s; starting without this log\n", path, strerror(errno));
		return open("/dev/null", O_WRONLY | O_CLOEXEC);
	}
	if (fd < 0) /* the target of a link keeps its mode and owner */
		return open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
	if (fstat(fd, &st) != 0 || !S_ISREG(st.st_mode) || st.st_nlink != 1)
		return fd;
	(void)fchmod(fd, 0600);
	if (st.st_uid == 0)
		(void)!fchown(fd, caller_cred().uid, (gid_t)-1);
	return fd;
}

static const char *tell_silence(const char *log_path)
{
	struct statvfs disk;

	return statvfs(log_path, &disk) == 0 && disk.f_bavail == 0
		       ? "the process ended, and the full disk did not take its message: free some space"
		       : "the process ended without a message";
}

int process_start(char *const *argv, const char *log_path, const char *pid_path,
		  uint64_t timeout_ns, char line[256], struct msg *m)
{
	int err, log = open_log(log_path);
	char text[256], last[MSG_SIZE - 64];
	struct child c = {
		.channel = CHILD_PIPE, .stdio = CHILD_STDIO(CHILD_NULL, log, log), .new_session = true};
	off_t from;

	if (log < 0)
		return msg_set(m, err_from_errno(errno), "%s: %s", log_path, strerror(errno));
	from = lseek(log, 0, SEEK_END);
	fflush(NULL);
	block_signals(SIG_BLOCK); /* the child must not take one in the handler of this program */
	if (child_start(&c) == 0)
		child(argv, pid_path, c.fd);
	block_signals(SIG_UNBLOCK);
	close(log);
	if (c.pid < 0)
		return msg_set(m, ERR_IO, "cannot start a process: %s", strerror(errno));
	err = read_line(c.fd, timeout_ns, text);
	close(c.fd);
	if (!err) {
		if (line)
			memcpy(line, text, sizeof(text));
		return 0;
	}
	if (err == ERR_INTERRUPTED) {
		undo_start(c.pid, pid_path);
		return msg_set(m, err, "interrupted");
	}
	last_log_line(log_path, from, last, sizeof(last));
	if (err == ERR_CLOSED) {
		(void)child_wait(&c);
		unlink(pid_path);
		return msg_set(m, ERR_IO, "%s", last[0] ? last : tell_silence(log_path));
	}
	return msg_set(m, err, "not ready in time; last log line: %s", last);
}
