#include "net/shortcut.h"

#include <netinet/in.h>
#include <stddef.h>
#include <stdio.h>
#include <unistd.h>

#include "base/mem.h"
#include "net/creds.h"

#define OVERFLOW_UID 65534u /* stands for all users that a user namespace does not map */

/* A new socket, and the name "\0paxfs/ADDRESS" or "\0paxfs/ADDRESS/all"; -1 if @a has no shortcut. */
static int socket_for(const struct address *a, enum shortcut_kind kind, struct address *name,
		      socklen_t *len)
{
	struct address plain = address_unmapped(a); /* one port has one name */
	char text[ADDRESS_SIZE_MAX];
	int n;

	if (!address_is_loopback(a))
		return -1;
	address_format(&plain.sock.any, text);
	name->sock.un = (struct sockaddr_un){.sun_family = AF_UNIX};
	n = snprintf(name->sock.un.sun_path + 1, sizeof(name->sock.un.sun_path) - 1, "paxfs/%.64s%s",
		     text, kind == SHORTCUT_ALL ? "/all" : "");
	*len = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + (size_t)n);
	return socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
}

bool shortcut_is_own(int fd)
{
	struct ucred peer;
	socklen_t len = sizeof(peer);

	return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &len) == 0 && peer.uid == geteuid() &&
	       peer.uid != OVERFLOW_UID;
}

int shortcut_listen(const struct address *a, enum shortcut_kind kind)
{
	struct address name;
	socklen_t len;
	int fd = socket_for(a, kind, &name, &len);

	if (fd < 0 || (bind(fd, &name.sock.any, len) == 0 && listen(fd, SOMAXCONN) == 0))
		return fd;
	close(fd);
	return -1;
}

/* Anybody can take the name. It counts only if no other user has the TCP port. */
static bool is_rightful(int fd, const struct address *a)
{
	struct net_who who = {0};

	creds_of_unix(fd, &who);
	mem_free((void *)who.groups);
	return who.proof == NET_PROOF_UNIX && !creds_another_listens(a, who.uid);
}

static int try_name(const struct address *a, enum shortcut_kind kind)
{
	struct address name;
	socklen_t len;
	int fd = socket_for(a, kind, &name, &len);

	if (fd < 0 || (connect(fd, &name.sock.any, len) == 0 &&
		       (kind == SHORTCUT_OWN ? shortcut_is_own(fd) : is_rightful(fd, a))))
		return fd;
	close(fd);
	return -1;
}

int shortcut_connect(const struct address *a, enum shortcut_kind kind)
{
	int fd = kind == SHORTCUT_NONE ? -1 : try_name(a, kind);

	return fd < 0 && kind == SHORTCUT_ALL ? try_name(a, SHORTCUT_OWN) : fd;
}
