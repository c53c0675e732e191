/* Linked into paxfs under ThreadSanitizer, which does not know pthread_clockjoin_np() and would miss
 * the join. It does know pthread_timedjoin_np(). */
#include <pthread.h>
#include <time.h>

int pthread_clockjoin_np(pthread_t thread, void **result, clockid_t clock, const struct timespec *end)
{
	struct timespec now, wall;

	if (!end)
		return pthread_join(thread, result);
	clock_gettime(clock, &now);
	clock_gettime(CLOCK_REALTIME, &wall);
	wall.tv_sec += end->tv_sec - now.tv_sec + 1;
	return pthread_timedjoin_np(thread, result, &wall);
}
