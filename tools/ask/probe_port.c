#include "tools/ask/probe_port.h"

#include <errno.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/mono_clock.h"
#include "net/address.h"

static int begin(struct probe *p)
{
	struct address to;
	socklen_t len;
	int fd;

	if (address_parse(p->address, &to, NULL) != 0) {
		p->error = EINVAL;
		return -1;
	}
	len = to.is_unix			 ? (socklen_t)sizeof(to.sock.un)
	      : to.sock.any.sa_family == AF_INET ? (socklen_t)sizeof(struct sockaddr_in)
						 : (socklen_t)sizeof(struct sockaddr_in6);
	fd = socket(to.sock.any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	if (fd >= 0 && connect(fd, &to.sock.any, len) == 0) {
		p->error = 0;
	} else if (fd >= 0 && errno == EINPROGRESS) {
		p->error = ETIMEDOUT; /* until it says otherwise */
		return fd;
	} else {
		p->error = errno;
	}
	if (fd >= 0)
		close(fd);
	return -1;
}

static void finish(struct probe *p, struct pollfd *f)
{
	socklen_t len = sizeof(p->error);

	if (getsockopt(f->fd, SOL_SOCKET, SO_ERROR, &p->error, &len) != 0)
		p->error = errno;
	close(f->fd);
	f->fd = -1;
}

static int64_t now_ms(void)
{
	return (int64_t)(mono_clock_ns() / NS_PER_MS);
}

void probe_all(struct probe *list, uint32_t count, int wait_ms)
{
	struct pollfd *fds = mem_must_alloc(sizeof(*fds) * (count + 1));
	int64_t end = now_ms() + wait_ms;
	uint32_t open = 0;

	for (uint32_t i = 0; i < count; i++) {
		fds[i] = (struct pollfd){.fd = begin(&list[i]), .events = POLLOUT};
		open += fds[i].fd >= 0;
	}
	while (open > 0) {
		int64_t left = end - now_ms();

		if (poll(fds, count, left > 0 ? (int)left : 0) <= 0)
			break;
		for (uint32_t i = 0; i < count; i++) {
			if (fds[i].fd < 0 || !fds[i].revents)
				continue;
			finish(&list[i], &fds[i]);
			open--;
		}
	}
	for (uint32_t i = 0; i < count; i++)
		if (fds[i].fd >= 0)
			close(fds[i].fd);
	mem_free(fds);
}

bool probe_own_side(const char *addresses, char out[ADDRESS_SIZE_MAX])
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
