#include "net/creds.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/mem.h"

#define V4_AT 12u /* in a mapped IPv6 address */

/* ---- user namespaces ---- */

static uint32_t overflow_uid = 65534; /* the kernel shows it for users that our namespace does not map */

static void read_overflow_uid(void)
{
	FILE *f = fopen("/proc/sys/kernel/overflowuid", "re");
	char line[16];

	if (!f)
		return;
	if (fgets(line, sizeof(line), f))
		overflow_uid = (uint32_t)strtoul(line, NULL, 10);
	fclose(f);
}

static bool is_mapped(uint32_t uid)
{
	FILE *f = fopen("/proc/self/uid_map", "re");
	bool found = false;
	char line[64];

	if (!f) /* a kernel without user namespaces maps all */
		return errno == ENOENT && access("/proc/self", F_OK) == 0;
	while (!found && fgets(line, sizeof(line), f)) {
		char *rest;
		unsigned long first = strtoul(line, &rest, 10);

		(void)strtoul(rest, &rest, 10); /* its number outside */
		found = uid >= first && uid - first < strtoul(rest, NULL, 10);
	}
	fclose(f);
	return found;
}

static bool names_a_user(uint32_t uid)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	pthread_once(&once, read_overflow_uid);
	return uid != UINT32_MAX && (uid != overflow_uid || is_mapped(uid));
}

/* ---- Unix sockets ---- */

static bool peer_credentials(int fd, struct ucred *out)
{
	socklen_t size = sizeof(*out);

	return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, out, &size) == 0;
}

/* Without its groups a user has no proof: a group can also take rights away. */
void creds_of_unix(int fd, struct net_who *who)
{
	uint32_t *groups = NULL;
	socklen_t size = 0;
	struct ucred peer;

	if (!peer_credentials(fd, &peer) || !names_a_user(peer.uid))
		return;
	/* cppcheck-suppress nullPointer ; it only asks for the size */
	if (getsockopt(fd, SOL_SOCKET, SO_PEERGROUPS, NULL, &size)) {
		groups = errno == ERANGE ? mem_try_alloc(size) : NULL;
		if (!groups || getsockopt(fd, SOL_SOCKET, SO_PEERGROUPS, groups, &size)) {
			mem_free(groups);
			return;
		}
	}
	*who = (struct net_who){
		.proof = NET_PROOF_UNIX,
		.uid = peer.uid,
		.gid = peer.gid,
		.groups = groups,
		.group_count = size / (socklen_t)sizeof(*groups),
	};
}

/* ---- loopback TCP ---- */

struct end { /* of a TCP connection. IPv4 is mapped, because the other socket may be an IPv6 one. */
	struct in6_addr host;
	uint16_t port;
};

static struct end end_from(unsigned family, const void *host, uint16_t port)
{
	struct end e = {.host.s6_addr = {[V4_AT - 2] = 0xff, 0xff}, .port = port};
	size_t at = family == AF_INET ? V4_AT : 0;

	memcpy(e.host.s6_addr + at, host, sizeof(e.host) - at);
	return e;
}

static struct end end_of(const struct address *a)
{
	struct sockaddr_in v4;
	struct sockaddr_in6 v6;

	memcpy(&v4, &a->sock, sizeof(v4));
	memcpy(&v6, &a->sock, sizeof(v6));
	return v4.sin_family == AF_INET ? end_from(AF_INET, &v4.sin_addr, v4.sin_port)
					: end_from(AF_INET6, &v6.sin6_addr, v6.sin6_port);
}

static bool end_same(struct end a, struct end b)
{
	return a.port == b.port && IN6_ARE_ADDR_EQUAL(&a.host, &b.host);
}

/* Finds the socket at @own that is connected to @other. If there is none, the kernel answers with the
 * listener at @own. 0, ERR_NOT_FOUND, or ERR_BUSY for a shortage that may pass. */
static int find_socket(struct end own, struct end other, struct inet_diag_msg *out)
{
	size_t at = IN6_IS_ADDR_V4MAPPED(&own.host) ? V4_AT : 0;
	struct {
		struct nlmsghdr head;
		struct inet_diag_req_v2 body;
	} ask = {
		.head = {sizeof(ask), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 0, 0},
		.body = {.sdiag_family = at ? AF_INET : AF_INET6,
			 .sdiag_protocol = IPPROTO_TCP,
			 .idiag_states = UINT32_MAX,
			 .id = {.idiag_sport = own.port,
				.idiag_dport = other.port,
				.idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}}},
	};
	struct {
		struct nlmsghdr head;
		struct inet_diag_msg body;
	} answer = {0};
	const struct sockaddr_nl kernel = {.nl_family = AF_NETLINK};
	int fd = socket(AF_NETLINK, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
	bool found;

	if (fd < 0)
		return errno == EMFILE || errno == ENFILE || errno == ENOMEM ? ERR_BUSY : ERR_NOT_FOUND;
	memcpy(ask.body.id.idiag_src, own.host.s6_addr + at, sizeof(own.host) - at);
	memcpy(ask.body.id.idiag_dst, other.host.s6_addr + at, sizeof(other.host) - at);
	found = connect(fd, (const struct sockaddr *)&kernel, sizeof(kernel)) == 0 &&
		send(fd, &ask, sizeof(ask), 0) == (ssize_t)sizeof(ask) &&
		recv(fd, &answer, sizeof(answer), 0) == (ssize_t)sizeof(answer) &&
		answer.head.nlmsg_type == SOCK_DIAG_BY_FAMILY;
	close(fd);
	if (found)
		*out = answer.body;
	return found ? 0 : ERR_NOT_FOUND;
}

static bool has_ends(const struct inet_diag_msg *m, struct end own, struct end other)
{
	return end_same(end_from(m->idiag_family, m->id.idiag_src, m->id.idiag_sport), own) &&
	       end_same(end_from(m->idiag_family, m->id.idiag_dst, m->id.idiag_dport), other);
}

static bool is_established(int fd)
{
	struct tcp_info info = {0};
	socklen_t size = sizeof(info);

	return getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &size) == 0 &&
	       info.tcpi_state == TCP_ESTABLISHED;
}

bool creds_of_loopback(int fd, struct net_who *who)
{
	struct address here = {0}, there = {0};
	socklen_t here_size = sizeof(here.sock), there_size = sizeof(there.sock);
	struct inet_diag_msg m = {0};
	int err;

	if (getsockname(fd, &here.sock.any, &here_size) || getpeername(fd, &there.sock.any, &there_size))
		return false;
	if (!address_is_loopback(&here) || !address_is_loopback(&there))
		return true;
	err = find_socket(end_of(&there), end_of(&here), &m);
	/* Afterwards: once our connection has ended, another user's socket can have the same pair. */
	if (err == ERR_BUSY || !is_established(fd))
		return false;
	if (err || !has_ends(&m, end_of(&there), end_of(&here)))
		return true; /* NAT has changed the addresses, or the kernel lacks inet_diag */
	if (m.idiag_state != TCP_ESTABLISHED || m.idiag_inode == 0)
		return false; /* such a socket may show uid 0 */
	if (names_a_user(m.idiag_uid))
		*who = (struct net_who){.proof = NET_PROOF_LOOPBACK, .uid = m.idiag_uid};
	return true;
}

bool net_user_of(int fd, uint32_t *uid)
{
	struct net_who who = {0};

	if (!creds_of_loopback(fd, &who) || who.proof == NET_PROOF_NONE)
		return false;
	*uid = who.uid;
	return true;
}

static bool find_listener(const struct address *a, struct inet_diag_msg *m)
{
	return address_is_loopback(a) && find_socket(end_of(a), (struct end){.port = 0}, m) == 0 &&
	       m->idiag_state == TCP_LISTEN && m->idiag_inode != 0;
}

bool net_user_at(const char *address, uint32_t *uid)
{
	struct inet_diag_msg m;
	struct address a;

	if (address_parse(address, &a, NULL) || !find_listener(&a, &m) || !names_a_user(m.idiag_uid))
		return false;
	*uid = m.idiag_uid;
	return true;
}

bool creds_another_listens(const struct address *a, uint32_t uid)
{
	struct inet_diag_msg m;

	return find_listener(a, &m) && m.idiag_uid != uid;
}

struct creds_origin creds_origin_of(int fd)
{
	struct address there = {0};
	socklen_t size = sizeof(there.sock);
	struct ucred peer;
	struct end e;

	if (getpeername(fd, &there.sock.any, &size))
		return (struct creds_origin){AF_UNSPEC, 0};
	if (there.sock.any.sa_family == AF_UNIX)
		return (struct creds_origin){AF_UNIX,
					     peer_credentials(fd, &peer) ? peer.uid : UINT32_MAX};
	e = end_of(&there);
	if (IN6_IS_ADDR_V4MAPPED(&e.host))
		return (struct creds_origin){AF_INET, be32_get(e.host.s6_addr + V4_AT)};
	return (struct creds_origin){AF_INET6, be64_get(e.host.s6_addr)};
}
