#include "net/shortcut.h"

#include <netinet/in.h>
#include <stddef.h>
#include <stdio.h>
#include <unistd.h>

#define OVERFLOW_UID 65534u /* stands for all users that a user namespace does not map */

/* A new socket, and the name "\0paxfs/ADDRESS"; -1 if @a has no shortcut. */
static int socket_for(const struct address *a, struct address *name, socklen_t *len)
{
	char text[ADDRESS_SIZE_MAX];
	int n;

	if (!address_is_loopback(a))
		return -1;
	address_format(&a->sock.any, text);
	name->sock.un = (struct sockaddr_un){.sun_family = AF_UNIX};
	n = snprintf(name->sock.un.sun_path + 1, sizeof(name->sock.un.sun_path) - 1, "paxfs/%.64s",
		     text);
	*len = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + (size_t)n);
	return socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
}

static bool is_same_user(int fd)
{
	struct ucred peer;
	socklen_t len = sizeof(peer);

	return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &len) == 0 && peer.uid == geteuid() &&
	       peer.uid != OVERFLOW_UID;
}

int shortcut_listen(const struct address *a)
{
	struct address name;
	socklen_t len;
	int fd = socket_for(a, &name, &len);

	if (fd < 0 || (bind(fd, &name.sock.any, len) == 0 && listen(fd, SOMAXCONN) == 0))
		return fd;
	close(fd);
	return -1;
}

int shortcut_connect(const struct address *a)
{
	struct address name;
	socklen_t len;
	int fd = socket_for(a, &name, &len);

	if (fd < 0 || (connect(fd, &name.sock.any, len) == 0 && is_same_user(fd)))
		return fd;
	close(fd);
	return -1;
}

bool shortcut_admits(int fd)
{
	struct address here = {0};
	socklen_t len = sizeof(here.sock);

	if (getsockname(fd, &here.sock.any, &len) != 0)
		return false;
	return here.sock.un.sun_path[0] != '\0' || is_same_user(fd);
}
