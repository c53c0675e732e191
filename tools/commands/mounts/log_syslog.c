/* syslog(3) waits for the daemon without a limit, and the daemon may be writing to this very mount.
 * Here a stalled daemon costs one short wait, and then misses lines until it reads again. */
#include "tools/commands/mounts/log_syslog.h"

#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>
#include <syslog.h>
#include <unistd.h>

#include "base/logger.h"

#define WAIT_US	    100000
#define LEVEL_WIDTH 6 /* in a log line, with its blank */

static int log_fd = -1;
static bool stalled; /* under the logger's lock */

static int priority_of(const char *level)
{
	switch (level[0]) {
	case 'e':
		return LOG_ERR;
	case 'w':
		return LOG_WARNING;
	case 'i':
		return LOG_INFO;
	default:
		return LOG_DEBUG;
	}
}

/* The daemon adds the time. */
static void send_line(const char *line, size_t len)
{
	static const struct sockaddr_un to = {AF_UNIX, "/dev/log"};
	const char *level = (const char *)rawmemchr(line, ' ') + 1;
	char text[2048];
	size_t n =
		(size_t)snprintf(text, sizeof(text),
				 "<%d>paxfs[%d]: ", LOG_DAEMON | priority_of(level), (int)getpid());

	for (const char *c = level + LEVEL_WIDTH; c < line + len - 1 && n < sizeof(text); c++)
		if (*c != LOG_NAME_BEGIN && *c != LOG_NAME_END)
			text[n++] = *c;
	stalled = sendto(log_fd, text, n, stalled ? MSG_DONTWAIT : 0, (const struct sockaddr *)&to,
			 sizeof(to)) < 0;
}

void log_syslog_start(void)
{
	const struct timeval wait = {.tv_usec = WAIT_US};

	log_fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	if (log_fd >= 0 && setsockopt(log_fd, SOL_SOCKET, SO_SNDTIMEO, &wait, sizeof(wait)) == 0)
		logger_set_keeper(send_line);
}
