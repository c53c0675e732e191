/* Does anybody listen there? What a connection attempt says, in the system's own words. */
#include <ctype.h>
#include <errno.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdio.h>
#include <unistd.h>

#include "base/err.h"
#include "base/fiber.h"
#include "base/u64.h"
#include "net/address.h"
#include "net/net.h"

#define LOOK_NS_MAX (20 * NS_PER_MS)

/* These two return an errno. */
static int await_connection(int fd, uint64_t deadline_ns)
{
	struct pollfd p = {.fd = fd, .events = POLLOUT};
	socklen_t size = sizeof(int);
	int error;

	for (uint64_t ns = NS_PER_MS; poll(&p, 1, 0) <= 0; ns = u64_min(ns + NS_PER_MS, LOOK_NS_MAX))
		if (env_mono_ns(fiber_env()) >= deadline_ns || fiber_sleep(ns) != 0)
			return ETIMEDOUT;
	return getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &size) == 0 ? error : errno;
}

static int try_port(const struct address *to, uint64_t deadline_ns)
{
	int fd = socket(to->sock.any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	socklen_t size = to->is_unix ? sizeof(to->sock.un) : sizeof(struct sockaddr_in6);
	int error = 0;

	if (fd < 0)
		return errno;
	if (connect(fd, &to->sock.any, size) != 0)
		error = errno == EINPROGRESS ? await_connection(fd, deadline_ns) : errno;
	close(fd);
	return error;
}

int net_probe(const char *address, uint64_t deadline_ns, char why[64])
{
	struct address to;
	int error = address_parse(address, &to, NULL) != 0 ? EINVAL : try_port(&to, deadline_ns);

	if (!error)
		return 0;
	snprintf(why, 64, "%s", error == ETIMEDOUT ? "no answer" : strerror(error));
	why[0] = (char)tolower((unsigned char)why[0]);
	return fiber_interrupted() ? ERR_INTERRUPTED : ERR_UNREACHABLE;
}
