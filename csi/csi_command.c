#include "csi/csi_command.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/check.h"
#include "base/child.h"
#include "base/env.h"
#include "base/err.h"
#include "base/utf8.h"

#define ARGS_MAX 32

[[noreturn]] static void become_command(const struct csi_config *c, const char *const *args)
{
	const char *argv[ARGS_MAX + 2] = {c->paxfs};

	for (size_t i = 0; args[i]; i++) {
		CHECK(i < ARGS_MAX);
		argv[i + 1] = args[i];
	}
	execvp(argv[0], (char *const *)argv);
	dprintf(STDERR_FILENO, "cannot run %s: %s", c->paxfs, strerror(errno));
	_exit(127);
}

/* The reason for a failure stands last. */
static void read_errors(int fd, struct msg *m)
{
	char text[MSG_SIZE];
	off_t from = lseek(fd, 0, SEEK_END) - (MSG_SIZE - 1);
	ssize_t got = pread(fd, text, MSG_SIZE - 1, from > 0 ? from : 0);
	size_t len = got > 0 ? (size_t)got : 0;

	while (len > 0 && text[len - 1] == '\n')
		len--;
	for (size_t at = 0; at < len;) {
		size_t step = utf8_printable(slice_of(text + at, len - at));

		if (!step)
			text[at] = ' ';
		at += step ? step : 1;
	}
	if (len)
		msg_set(m, 0, "%.*s", (int)len, text);
}

int csi_command(const struct csi_config *c, const char *const *args, unsigned timeout_s, struct msg *m)
{
	int errors = memfd_create("stderr", MFD_CLOEXEC);
	struct child command = {.stdio = CHILD_STDIO(CHILD_NULL, CHILD_NULL, errors),
				.unblocks_signals = true,
				.death_signal = SIGKILL,
				.timeout_ns = timeout_s * NS_PER_S};
	pid_t pid = errors < 0 ? -1 : child_start(&command);
	int status;

	if (pid == 0)
		become_command(c, args);
	status = pid < 0 ? err_from_errno(errno) : child_wait(&command);
	if (status)
		msg_set(m, 0, "paxfs %s: %s", args[0], status < 0 ? err_text(status) : "failed");
	if (status > 0)
		read_errors(errors, m);
	if (errors >= 0)
		close(errors);
	return status;
}

bool csi_path_is_plain(const char *path)
{
	size_t len = strlen(path);

	if (path[0] != '/' || len >= PATH_MAX)
		return false;
	for (size_t at = 0, step; len > 1 && at < len; at += step) {
		step = utf8_printable(slice_of(path + at, len - at));
		if (!step)
			return false;
		if (path[at] == '/' && strncmp(path + at + 1, "..", strcspn(path + at + 1, "/")) == 0)
			return false;
	}
	return true;
}
