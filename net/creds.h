/* What the kernel knows about the other end of a socket. */
#ifndef PAXFS_NET_CREDS_H
#define PAXFS_NET_CREDS_H

#include "net/address.h"
#include "net/guard.h"

/* Each leaves @who alone unless it finds a proof. */
void creds_of_unix(int fd, struct net_who *who); /* the caller owns who->groups */
/* False: no process holds the other end, not yet or no longer; or the kernel was short of memory. */
bool creds_of_loopback(int fd, struct net_who *who);

/* Does a user other than @uid listen at the loopback address? */
bool creds_another_listens(const struct address *a, uint32_t uid);

struct creds_origin { /* a user of a Unix socket, an IPv4 address, or an IPv6 /64 */
	uint64_t family, number;
};
struct creds_origin creds_origin_of(int fd);

#endif
