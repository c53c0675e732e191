#include "base/logger.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/err.h"
#include "base/log_priority.h"
#include "base/mono_clock.h"

#define LINE_SIZE 2048 /* bytes of one log line, "\n" included; longer texts are cut */
#define TAG_SIZE  64

static const char *const level_names[] = {"debug", "info", "warn", "error"};
static const char cut_mark[] = "...";

static atomic_int level_min = LOG_INFO_;

/* Guards the tag, the descriptor, the keeper and every logger_limit. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static char tag_text[TAG_SIZE];
static int out_fd = STDERR_FILENO;
static char out_path[PATH_MAX]; /* of out_fd, from the root; "" for stderr */
static void (*keeper)(const char *line, size_t len);

void logger_set_level(enum log_level min)
{
	atomic_store_explicit(&level_min, (int)min, memory_order_relaxed);
}

static bool level_on(enum log_level level)
{
	return (int)level >= atomic_load_explicit(&level_min, memory_order_relaxed);
}

void logger_set_tag(const char *tag)
{
	pthread_mutex_lock(&lock);
	(void)snprintf(tag_text, sizeof(tag_text), "%s", tag != NULL ? tag : "");
	pthread_mutex_unlock(&lock);
}

void logger_set_keeper(void (*keep)(const char *line, size_t len))
{
	pthread_mutex_lock(&lock);
	keeper = keep;
	pthread_mutex_unlock(&lock);
}

static int open_file(const char *path)
{
	return open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
}

/* The program may change its directory before the file is opened again. */
static void keep_path(const char *path)
{
	char dir[PATH_MAX];
	int n;

	if (path[0] == '/' || getcwd(dir, sizeof(dir)) == NULL)
		n = snprintf(out_path, sizeof(out_path), "%s", path);
	else
		n = snprintf(out_path, sizeof(out_path), "%s/%s", dir, path);
	if (n < 0 || (size_t)n >= sizeof(out_path))
		out_path[0] = '\0';
}

int logger_open(const char *path, struct msg *m)
{
	int fd = open_file(path);
	int old;

	if (fd < 0 && err_from_errno(errno) == ERR_NOSPACE) {
		log_warn("no space for the log file %s: logging to standard error until SIGHUP", path);
		fd = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
	}
	if (fd < 0) {
		int errnum = errno;

		return msg_set(m, err_from_errno(errnum), "open log file %s: %s", path,
			       strerror(errnum));
	}
	pthread_mutex_lock(&lock);
	old = out_fd;
	out_fd = fd;
	keep_path(path);
	pthread_mutex_unlock(&lock);
	if (old != STDERR_FILENO)
		close(old);
	return 0;
}

/* Async-signal-safe: the descriptor keeps its number, so that a line being written goes to either
 * file. */
static void reopen(int signum)
{
	int saved = errno, fd = open_file(out_path);

	(void)signum;
	if (fd >= 0) {
		(void)dup3(fd, out_fd, O_CLOEXEC);
		close(fd);
	}
	errno = saved;
}

void logger_heed_hangup(void)
{
	struct sigaction act = {.sa_handler = reopen, .sa_flags = SA_RESTART};

	if (out_path[0] == '\0')
		act.sa_handler = isatty(STDERR_FILENO) ? SIG_DFL : SIG_IGN;
	sigemptyset(&act.sa_mask);
	(void)sigaction(SIGHUP, &act, NULL);
}

struct line {
	char text[LINE_SIZE];
	size_t len; /* < LINE_SIZE: room for the "\n" is kept */
};

__attribute__((format(printf, 2, 0))) static void line_vadd(struct line *l, const char *fmt,
							     va_list ap)
{
	size_t room = sizeof(l->text) - l->len; /* the NUL's place becomes the "\n"'s */
	int n = vsnprintf(l->text + l->len, room, fmt, ap);

	if (n < 0)
		return;
	if ((size_t)n < room) {
		l->len += (size_t)n;
		return;
	}
	l->len = sizeof(l->text) - 1;
	/* NOLINTNEXTLINE(bugprone-not-null-terminated-result): line_end() ends it */
	memcpy(l->text + l->len - strlen(cut_mark), cut_mark, strlen(cut_mark));
}

__attribute__((format(printf, 2, 3))) static void line_add(struct line *l, const char *fmt, ...)
{
	va_list ap;

	va_start(ap, fmt);
	line_vadd(l, fmt, ap);
	va_end(ap);
}

static void line_begin(struct line *l, enum log_level level)
{
	struct timespec now;
	struct tm tm;

	l->len = 0;
	clock_gettime(CLOCK_REALTIME, &now);
	gmtime_r(&now.tv_sec, &tm);
	line_add(l, "%04d-%02d-%02dT%02d:%02d:%02d.%06ldZ %-5s ", tm.tm_year + 1900, tm.tm_mon + 1,
		 tm.tm_mday, tm.tm_hour, tm.tm_min, tm.tm_sec, now.tv_nsec / 1000,
		 level_names[level]);
	if (tag_text[0] != '\0')
		line_add(l, "%s ", tag_text);
}

/* One event is one line, whatever a path or a peer's message contains. */
static void line_clean(struct line *l)
{
	for (size_t i = 0; i < l->len; i++) {
		if ((unsigned char)l->text[i] < ' ' || l->text[i] == 0x7f)
			l->text[i] = ' ';
	}
}

static bool is_mark(char c)
{
	return c == LOG_NAME_BEGIN || c == LOG_NAME_END;
}

__attribute__((format(printf, 1, 0))) static size_t formatted_len(const char *fmt, va_list ap)
{
	va_list copy;
	int n;

	va_copy(copy, ap);
	n = vsnprintf(NULL, 0, fmt, copy);
	va_end(copy);
	return n < 0 ? LINE_SIZE : (size_t)n;
}

/* Puts back the marks of the format alone, so that no name can end its own mark. */
static void line_mark(struct line *l, size_t start, const char *fmt, va_list ap)
{
	char before[LINE_SIZE];

	for (size_t i = 0; i < sizeof(before) && fmt[i]; i++) {
		if (is_mark(fmt[i])) {
			size_t at;

			before[i] = '\0';
			at = start + formatted_len(before, ap);
			if (at < l->len)
				l->text[at] = fmt[i];
		}
		before[i] = fmt[i];
	}
}

/* A log that cannot be written must not stop the program, so the result of write() is ignored. */
static void line_end(struct line *l, enum log_level level)
{
	char out[sizeof("<0>") + LINE_SIZE];
	size_t len = (size_t)snprintf(out, sizeof(out), "%s", log_priority_prefix(out_fd, level));

	l->text[l->len] = '\n';
	if (keeper)
		keeper(l->text, l->len + 1);
	for (size_t i = 0; i <= l->len; i++)
		if (!is_mark(l->text[i]))
			out[len++] = l->text[i];
	if (write(out_fd, out, len) < 0)
		return;
}

__attribute__((format(printf, 2, 0))) static void write_locked(enum log_level level,
								const char *fmt, va_list ap,
								unsigned long dropped)
{
	struct line l;
	size_t start;
	va_list copy;

	line_begin(&l, level);
	start = l.len;
	va_copy(copy, ap);
	line_vadd(&l, fmt, copy);
	va_end(copy);
	if (dropped > 0)
		line_add(&l, " (%lu more like this were dropped)", dropped);
	line_clean(&l);
	line_mark(&l, start, fmt, ap);
	line_end(&l, level);
}

void logger_write(enum log_level level, const char *fmt, ...)
{
	int saved = errno;
	va_list ap;

	if (!level_on(level))
		return;
	va_start(ap, fmt);
	pthread_mutex_lock(&lock);
	write_locked(level, fmt, ap, 0);
	pthread_mutex_unlock(&lock);
	va_end(ap);
	errno = saved;
}

/* Whether the call site may write now. *dropped: how many were not written before. */
static bool limit_pass(struct logger_limit *l, unsigned per_s, unsigned long *dropped)
{
	unsigned long long s = mono_clock_ns() / NS_PER_S + 1; /* 0 is "never used" */

	if (l->window_s != s) {
		l->window_s = s;
		l->count = 0;
	}
	if (l->count >= per_s) {
		l->dropped++;
		return false;
	}
	l->count++;
	*dropped = l->dropped;
	l->dropped = 0;
	return true;
}

void logger_write_limited(struct logger_limit *l, unsigned per_s, enum log_level level,
			  const char *fmt, ...)
{
	unsigned long dropped = 0;
	int saved = errno;
	va_list ap;

	if (!level_on(level))
		return;
	va_start(ap, fmt);
	pthread_mutex_lock(&lock);
	if (limit_pass(l, per_s, &dropped))
		write_locked(level, fmt, ap, dropped);
	pthread_mutex_unlock(&lock);
	va_end(ap);
	errno = saved;
}

[[noreturn]] void logger_die(const char *fmt, ...)
{
	va_list ap;

	va_start(ap, fmt);
	pthread_mutex_lock(&lock);
	write_locked(LOG_ERROR_, fmt, ap, 0);
	pthread_mutex_unlock(&lock);
	va_end(ap);
	abort();
}
