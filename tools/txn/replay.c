#include "tools/txn/replay.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

void replay_init(struct replay *r, bool retries)
{
	struct stat st;

	*r = (struct replay){.kept = BUF_INIT, .pipe = {-1, -1}, .scratch = {-1, -1}};
	if (!retries || isatty(STDIN_FILENO) || fstat(STDIN_FILENO, &st) != 0)
		return;
	r->start = lseek(STDIN_FILENO, 0, SEEK_CUR);
	r->kind = S_ISFIFO(st.st_mode)	 ? REPLAY_PIPE
		  : S_ISSOCK(st.st_mode) ? REPLAY_SOCKET
		  : r->start >= 0	 ? REPLAY_FILE
					 : REPLAY_NEVER;
}

void replay_release(struct replay *r)
{
	buf_release(&r->kept);
}

static void shut(int *fd)
{
	if (*fd >= 0)
		close(*fd);
	*fd = -1;
}

/* The pipe has one slot, so POLLOUT says that the command has read all of it. */
bool replay_begin(struct replay *r)
{
	r->sent = 0;
	if (r->kind != REPLAY_PIPE && r->kind != REPLAY_SOCKET)
		return true;
	return pipe2(r->scratch, O_CLOEXEC) == 0 && pipe2(r->pipe, O_CLOEXEC) == 0 &&
	       fcntl(r->pipe[1], F_SETPIPE_SZ, PIPE_BUF) >= 0;
}

static size_t unread(const struct replay *r)
{
	int n = 0;

	return ioctl(r->pipe[0], FIONREAD, &n) == 0 ? (size_t)n : 0;
}

struct pollfd replay_waits_for(const struct replay *r)
{
	if (r->pipe[1] < 0 || r->lent > 0 || r->sent < r->kept.len || unread(r) > 0)
		return (struct pollfd){.fd = r->pipe[1], .events = POLLOUT};
	return (struct pollfd){.fd = STDIN_FILENO, .events = POLLIN};
}

/* Takes from standard input what the command has read of the lent bytes. */
static void take(struct replay *r, size_t n)
{
	struct pollfd in = {.fd = STDIN_FILENO, .events = POLLIN};
	char bytes[PIPE_BUF];
	ssize_t got = n > 0 && poll(&in, 1, 0) > 0 ? read(STDIN_FILENO, bytes, n) : 0;

	r->lent = 0;
	r->overflow |= got != (ssize_t)n || r->kept.len + n > (size_t)REPLAY_KEPT_MIB << 20;
	if (!r->overflow)
		buf_add(&r->kept, bytes, n);
	r->overflow |= !buf_ok(&r->kept);
	r->sent = r->kept.len;
}

static ssize_t peek(const struct replay *r, char bytes[PIPE_BUF])
{
	ssize_t n;

	if (r->kind == REPLAY_SOCKET)
		return recv(STDIN_FILENO, bytes, PIPE_BUF, MSG_PEEK | MSG_DONTWAIT);
	n = tee(STDIN_FILENO, r->scratch[1], PIPE_BUF, SPLICE_F_NONBLOCK);
	return n > 0 ? read(r->scratch[0], bytes, (size_t)n) : n;
}

void replay_step(struct replay *r)
{
	size_t left;
	char bytes[PIPE_BUF];
	ssize_t n;

	if (unread(r) > 0) { /* the command has enlarged the pipe */
		fcntl(r->pipe[1], F_SETPIPE_SZ, PIPE_BUF);
		return;
	}
	if (r->lent > 0)
		take(r, r->lent);
	left = r->kept.len - r->sent;
	if (left > 0) {
		n = write(r->pipe[1], r->kept.data + r->sent, left < PIPE_BUF ? left : PIPE_BUF);
		r->sent += n > 0 ? (size_t)n : 0;
		return;
	}
	n = peek(r, bytes);
	if (n > 0 && write(r->pipe[1], bytes, (size_t)n) == n)
		r->lent = (size_t)n;
	else if (n >= 0 || errno != EAGAIN)
		shut(&r->pipe[1]); /* the end of the input */
}

void replay_end(struct replay *r)
{
	size_t left = r->lent > 0 ? unread(r) : 0;

	if (r->lent > 0)
		take(r, left < r->lent ? r->lent - left : 0);
	for (int i = 0; i < 2; i++) {
		shut(&r->pipe[i]);
		shut(&r->scratch[i]);
	}
}

const char *replay_rewind(struct replay *r)
{
	static_assert(REPLAY_KEPT_MIB == 64, "the text below");
	if (r->overflow)
		return "the command has read more than 64 MiB from a pipe, or shared it with "
		       "another reader; redirect standard input from a file";
	if (r->kind == REPLAY_NEVER ||
	    (r->kind == REPLAY_FILE && lseek(STDIN_FILENO, r->start, SEEK_SET) < 0))
		return "standard input cannot be rewound; redirect it from a file or /dev/null";
	return NULL;
}
