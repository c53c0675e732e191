/* To be preloaded: adds seconds to CLOCK_REALTIME. They are the target of the symbolic link that
 * WALLCLOCK_LINK names. Unlike libfaketime, it leaves timers alone. */
#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
	const char *link = clock_id == CLOCK_REALTIME ? getenv("WALLCLOCK_LINK") : NULL;
	char seconds[24] = "";
	int before = errno;

	if (syscall(SYS_clock_gettime, clock_id, tp) != 0)
		return -1;
	if (link && readlink(link, seconds, sizeof(seconds) - 1) > 0)
		tp->tv_sec += strtol(seconds, NULL, 10);
	errno = before;
	return 0;
}
