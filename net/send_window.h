/* Bounds the bytes that the kernel holds for a TCP socket (README.md, "Send window"). */
#ifndef PAXFS_NET_SEND_WINDOW_H
#define PAXFS_NET_SEND_WINDOW_H

#include <stddef.h>
#include <stdint.h>

struct loop;
struct net_conn;

/* Gives an open connection a send window, unless it stays within the machine. */
void net_conn_use_send_window(struct net_conn *c);

/* Have bytes waited long for a send window of @l, within the last seconds? */
bool net_has_backlog(struct loop *l);

/* ---- inside net/ ---- */

struct send_sample { /* the kernel's figures for a socket */
	uint64_t held; /* bytes, unsent or unacknowledged */
	uint64_t segment; /* bytes of a full packet; not 0 */
	uint64_t rtt_ns; /* the shortest recent round trip */
};

struct send_window { /* begins as zeros */
	uint64_t size; /* bytes, beyond the minimum */
	uint64_t held; /* bytes at the last sample; the caller adds each write */
	uint64_t acked; /* bytes of the recent past; fades */
	uint64_t sampled_ns;
	uint64_t full_ns; /* bytes have waited for the window since then; or 0 */
};

/* ERR_UNSUPPORTED: @fd is no TCP socket, or uses loopback. */
int send_sample_take(int fd, struct send_sample *out);

/* Returns how many of @bytes the caller may write now. The first is pure. */
size_t send_window_update(struct send_window *w, const struct send_sample *s, size_t bytes,
			  uint64_t now_ns);
size_t send_window_admit(struct send_window *w, int fd, size_t bytes, uint64_t now_ns);

/* When to ask a full window again. The kernel has no event for an acknowledgement. */
uint64_t send_window_retry_ns(const struct send_window *w);

#endif
