/* Does anybody listen there, and which interface leads there? The system's own answers. */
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

bool net_own_side(const char *addresses, char out[256])
{
	struct address a;
	socklen_t size = sizeof(a.sock.storage);
	bool found;
	int fd;

	snprintf(out, ADDRESS_SIZE_MAX, "%.*s", (int)strcspn(addresses, ","), addresses);
	if (address_parse(out, &a, NULL) != 0)
		return false;
	if (a.is_unix) {
		snprintf(out, ADDRESS_SIZE_MAX, "127.0.0.1:0");
		return true;
	}
	fd = socket(a.sock.any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	if (fd < 0)
		return false;
	found = connect(fd, &a.sock.any, size) == 0 && getsockname(fd, &a.sock.any, &size) == 0;
	close(fd);
	address_format(&a.sock.any, out);
	memcpy(strrchr(out, ':'), ":0", sizeof(":0"));
	return found;
}
