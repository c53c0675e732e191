/* How far away the other end of a connection is. */
#ifndef PAXFS_NET_ROUND_TRIP_H
#define PAXFS_NET_ROUND_TRIP_H

#include <stdint.h>

struct net_conn;

/* The shortest recent round trip of an open connection. 0: it uses loopback or a Unix socket.
 * Costs two system calls. */
uint64_t net_conn_round_trip_ns(const struct net_conn *c);

#endif
