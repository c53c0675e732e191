#include "tools/txn/held_output.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/child.h"
#include "base/u64.h"
#include "tools/cli/cli.h"
#include "tools/txn/signals.h"

constexpr size_t READ_BYTES = 64 << 10;

void held_output_init(struct held_output *o, bool retries)
{
	struct stat st;

	*o = (struct held_output){.pipe = {-1, -1}};
	o->holds = retries && !isatty(STDOUT_FILENO) && fstat(STDOUT_FILENO, &st) == 0 &&
		   !(S_ISCHR(st.st_mode) && st.st_rdev == makedev(1, 3));
}

static void close_end(struct held_output *o, int end)
{
	if (o->pipe[end] >= 0)
		close(o->pipe[end]);
	o->pipe[end] = -1;
}

bool held_output_begin(struct held_output *o)
{
	o->ended = false;
	return !o->holds || pipe2(o->pipe, O_CLOEXEC) == 0;
}

void held_output_started(struct held_output *o)
{
	close_end(o, 1);
}

bool held_output_streams(const struct held_output *o)
{
	return o->streams && o->written < o->kept.len;
}

struct pollfd held_output_waits_for(const struct held_output *o)
{
	if (held_output_streams(o))
		return (struct pollfd){.fd = STDOUT_FILENO, .events = POLLOUT};
	return (struct pollfd){.fd = o->ended ? -1 : o->pipe[0], .events = POLLIN};
}

/* The command then gets SIGPIPE, as it would from a reader that has left. */
static void fail(struct held_output *o, int error)
{
	o->error = error;
	o->written = 0;
	buf_release(&o->kept);
	close_end(o, 0);
}

static void take(struct held_output *o, size_t max)
{
	ssize_t n;

	if (buf_reserve(&o->kept, max) != 0) {
		fail(o, ENOMEM);
		return;
	}
	n = read(o->pipe[0], o->kept.data + o->kept.len, max);
	if (n > 0)
		o->kept.len += (size_t)n;
	else if (n == 0)
		close_end(o, 0);
	o->streams |= o->kept.len > (size_t)HELD_OUTPUT_MIB << 20;
}

static void give(struct held_output *o, size_t max)
{
	ssize_t n = write(STDOUT_FILENO, o->kept.data + o->written,
			  u64_min(o->kept.len - o->written, max));

	if (n < 0 && errno != EINTR && errno != EAGAIN)
		fail(o, errno);
	o->written += n > 0 ? (size_t)n : 0;
	if (o->written == o->kept.len)
		o->written = o->kept.len = 0;
}

/* POLLOUT promises room for only PIPE_BUF bytes, and a slow reader must not keep us from signals.
 */
void held_output_step(struct held_output *o)
{
	if (!held_output_streams(o))
		take(o, READ_BYTES);
	else
		give(o, lseek(STDOUT_FILENO, 0, SEEK_CUR) < 0 ? PIPE_BUF : READ_BYTES);
}

void held_output_end(struct held_output *o)
{
	int unread = 0;

	if (o->pipe[0] >= 0 && ioctl(o->pipe[0], FIONREAD, &unread) == 0 && unread > 0)
		take(o, (size_t)unread);
	o->ended = true;
}

const char *held_output_discard(struct held_output *o)
{
	static_assert(HELD_OUTPUT_MIB == 64, "the text below");
	if (o->streams || o->error)
		return "the command has written more than 64 MiB to standard output; let it open "
		       "its output file itself";
	close_end(o, 0);
	buf_reset(&o->kept);
	return NULL;
}

/* After an interrupt, it writes only what the reader takes at once. */
bool held_output_flush(struct held_output *o)
{
	struct pollfd out = {.fd = STDOUT_FILENO, .events = POLLOUT};

	while (o->written < o->kept.len) {
		bool hurries = signals_interrupt();
		int ready = poll(&out, 1, hurries ? 0 : -1);

		if (ready > 0)
			give(o, hurries ? PIPE_BUF : READ_BYTES);
		else if (ready == 0)
			fail(o, EINTR);
	}
	if (o->error && o->error != EPIPE && !o->told)
		cli_error(0, "cannot write the command's standard output: %s", strerror(o->error));
	o->told = o->error != 0;
	return o->error == 0;
}

[[noreturn]] static void pass_on(struct held_output *o)
{
	prctl(PR_SET_NAME, "txn-output");
	signals_restore();
	(void)!chdir("/");
	while (o->pipe[0] >= 0) {
		take(o, READ_BYTES);
		(void)held_output_flush(o);
	}
	_exit(0);
}

/* Without a reader, a daemon that the command has started would die of SIGPIPE. */
void held_output_finish(struct held_output *o)
{
	struct pollfd rest = {.fd = o->pipe[0], .events = POLLIN};
	struct child c = {.stdio = CHILD_STDIO(CHILD_NULL, CHILD_SAME, CHILD_NULL),
			  .closes_rest = true,
			  .keep = {o->pipe[0]},
			  .new_session = true};

	buf_release(&o->kept);
	if (o->pipe[0] >= 0 && poll(&rest, 1, 0) >= 0 && rest.revents != POLLHUP &&
	    child_start(&c) == 0)
		pass_on(o);
	close_end(o, 0);
}
