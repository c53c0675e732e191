/* Preloaded: clone() fails, as on a machine that forbids user namespaces.
 * Threads and fork() do not call it. */
#include <errno.h>

int clone(int (*fn)(void *), void *stack, int flags, void *arg, ...);

int clone(int (*)(void *), void *, int, void *, ...)
{
	errno = EPERM;
	return -1;
}
