/* Framed, checksummed messages over TCP, and calls on top of them.
 *
 * Frame, big-endian:
 *   crc8 u8 | length u24 | crc32c u32 | version u8 | type u8 | flags u16 | id u64 | body
 *   crc8    of the length, which is relied upon before the rest is there
 *   length  bytes after the crc32c field (12 + body); at most FRAME_SIZE_MAX, checked before any
 *           allocation
 *   crc32c  over everything behind it
 *   version NET_PROTOCOL_VERSION; another one gets the connection closed, with a log line
 *   id      of a call: chosen by the caller, echoed in the reply (flag NET_FLAG_REPLY)
 * A bad frame closes the connection; it is logged (rate limited) and counted in net_stats.
 *
 * All functions and callbacks run on the loop's thread. Addresses are "host:port" with a numeric
 * IPv4 or [IPv6] host, or "unix:/path"; names are resolved by net_resolve() in tools only.
 */
#ifndef PAXFS_NET_NET_H
#define PAXFS_NET_NET_H

#include "base/buf.h"
#include "net/loop.h"

#define NET_PROTOCOL_VERSION 3
#define NET_FLAG_REPLY	     1u /* answers the call with this id */
#define NET_FLAG_TRACED	     2u /* the id is of trace_frame_id(); to a caller: for trace_hear() */
#define NET_FLAG_LEVEL_8     4u /* on each call of a program that speaks it; older ones ignore it */
#define NET_ID_NO_CALL	     UINT64_MAX /* of a request by net_send(): on_frame gets the reply */
#define NET_CALLS_MAX	     65536u /* in flight, per peer */
#define NET_CONNS_MAX	     20480u /* open, per listener */

struct counted;
struct net_guard;
struct net_conn; /* one established connection, either side */

struct net_frame {
	uint8_t type;
	uint16_t flags;
	uint64_t id;
	struct slice body; /* borrowed: dies when the callback returns */
};

struct net_handler {
	/* Copied where it is given. on_open and on_close come in pairs. Any function of this header
	 * may be called from any of these, also to close or free what calls. */
	void *ctx;
	void (*on_open)(void *ctx, struct net_conn *c);             /* may be NULL */
	void (*on_frame)(void *ctx, struct net_conn *c, const struct net_frame *f);
	void (*on_close)(void *ctx, struct net_conn *c, int err);   /* may be NULL; c dies after */
	/* Bytes keep arriving, but slowly: whatever was sent behind them is late. May be NULL. */
	void (*on_trickle)(void *ctx, struct net_conn *c);
	struct net_guard *guard; /* net/guard.h; borrowed. NULL: plaintext, with whoever is there */
};

/* Sends one frame; the body is the concatenation of @n parts, copied. Frames of one turn of the
 * loop go out in one write; a large one may leave at once. 0; ERR_BUSY when more than
 * NET_SEND_QUEUE_MAX bytes wait; ERR_CLOSED; ERR_TOO_BIG. Never blocks, never calls back before
 * returning. */
#define NET_SEND_QUEUE_MAX (64u * 1024u * 1024u)
int net_send(struct net_conn *c, uint8_t type, uint16_t flags, uint64_t id,
	     const struct slice *parts, unsigned n);
/* For on_frame: the buffer that holds only the frame with this @body, borrowed like it. NULL for
 * small frames, and on connections that carry secrets. */
struct counted *net_frame_memory(struct net_conn *c, struct slice body);
size_t net_conn_unsent(const struct net_conn *c); /* bytes that wait */
/* Bytes of all frames that net_send has taken, and how many of them the other machine has
 * acknowledged at least. The latter costs a system call. */
uint64_t net_conn_sent(const struct net_conn *c);
uint64_t net_conn_delivered(const struct net_conn *c);
void net_close(struct net_conn *c); /* sends what it can; on_close follows, later, with ERR_CLOSED */
void net_conn_set_user(struct net_conn *c, void *user);
void *net_conn_user(const struct net_conn *c);
const char *net_conn_remote(const struct net_conn *c); /* address text, for logs */
uint64_t net_conn_id(const struct net_conn *c); /* unique in the process, never reused, > 0 */

/* Server side. */
struct net_listener;
int net_listen(struct loop *l, const char *address, const struct net_handler *h,
	       struct net_listener **out, struct msg *m); /* ERR_ADDR_IN_USE, ERR_INVAL, ERR_IO */
/* If it listens on loopback, peers of the same user reach it by a Unix socket from now on, which is
 * faster (net/shortcut.h); between guards, those of all users. Once only. */
void net_listener_add_shortcut(struct net_listener *s);
const char *net_listener_address(const struct net_listener *s); /* the real port, for port 0 */
/* Closes its connections too, calling their on_close before it returns; takes NULL. */
void net_listener_free(struct net_listener *s);

/* Client side: a peer keeps one connection to an address, reconnecting with backoff and jitter
 * (10 ms doubling to 500 ms) while it lives. Sends without a connection: dropped with
 * ERR_UNREACHABLE for net_peer_send (messages that may be lost). */
struct net_peer;
int net_peer_new(struct loop *l, const char *address, const struct net_handler *h,
		 struct net_peer **out);
/* Calls in flight end with ERR_CLOSED, those not sent yet with ERR_UNREACHABLE; on_close of the
 * connection is called before it returns; takes NULL. */
void net_peer_free(struct net_peer *p);
/* From now on a refused connection ends the calls that wait for it, with ERR_REFUSED, instead of
 * leaving them to their deadlines: for commands, whose user wants to know. */
void net_peer_fail_fast(struct net_peer *p);
void net_peer_hurry(struct net_peer *p); /* ends a pause between two attempts to connect */
struct net_conn *net_peer_conn(struct net_peer *p); /* NULL while not connected */
const char *net_peer_address(const struct net_peer *p);
int net_peer_send(struct net_peer *p, uint8_t type, const struct slice *parts, unsigned n);

/* A call: sends, parks the fiber until the reply, the deadline (env mono time), a broken
 * connection, or an interrupt. Waits for the connection to come up, within the deadline; calls
 * that waited are sent after on_open. @deadline_ns UINT64_MAX: none.
 * 0 with the reply's body in @reply (caller-owned buf, replaced); ERR_TIMEOUT, ERR_CLOSED (sent,
 * fate unknown), ERR_UNREACHABLE (surely not sent), ERR_INTERRUPTED, ERR_BUSY, ERR_TOO_BIG,
 * ERR_NOMEM. */
int net_call(struct net_peer *p, uint8_t type, const struct slice *parts, unsigned n,
	     uint64_t deadline_ns, struct buf *reply);

/* A timeout that does not count the time on a slow link (README.md, "Slow links"). Mono times. */
struct net_wait {
	uint64_t until_ns;    /* the call times out then, */
	uint64_t quiet_ns;    /* or so long after moved_ns, if that is later */
	uint64_t deadline_ns; /* nothing extends the call beyond it */
	uint64_t moved_ns;    /* out: when its own bytes, or earlier ones, last advanced; or 0 */
	/* Asked before a sent call times out: returns how much longer it waits. Runs outside of
	 * fibers, and must not use the peer. May be NULL. */
	uint64_t (*overdue)(struct net_wait *w);
	size_t pushed_bytes; /* of earlier frames that count as part of the request */
};
/* As net_call. @w is borrowed for the call. */
int net_call_waiting(struct net_peer *p, uint8_t type, const struct slice *parts, unsigned n,
		     struct net_wait *w, struct buf *reply);
bool net_is_congested(struct loop *l); /* has a link held up a call within the last second? */

/* Frames and bytes, and what was refused, process-wide; for status. */
struct net_stats {
	uint64_t frames_in, frames_out, bytes_in, bytes_out;
	uint64_t bad_frames, connects, accepts, disconnects;
};
void net_stats_get(struct net_stats *out);

/* Encodes one frame into @out, and the incremental parser; pure, for tests and fuzzers.
 * net_frame_parse: > 0 bytes consumed with @f filled (body points into @in), 0 for "need more",
 * ERR_PROTO or ERR_WIRE_VERSION. Encoding a body that is too big marks @out failed. */
void net_frame_encode(struct buf *out, uint8_t type, uint16_t flags, uint64_t id, struct slice body);
long net_frame_parse(struct slice in, struct net_frame *f);

/* "name:port" -> numeric, blocking (getaddrinfo): for command lines, never on a fiber. ERR_INVAL:
 * no address; ERR_NOT_FOUND: the name does not resolve. */
int net_resolve(const char *address, char out[256], struct msg *m);
/* Logs a warning if the @address of an option has resolved to loopback, although its name does not say
 * so: Debian's /etc/hosts gives a machine's own name the address 127.0.1.1. */
void net_warn_of_loopback(const char *option, const char *address, const char *numeric);
/* How others reach who listens at @listening. Of all interfaces (0.0.0.0, [::]) that is the only
 * address of this machine, or loopback when it has no other. ERR_INVAL: it has several, which @m
 * names. */
int net_own_address(const char *listening, char out[256], struct msg *m);

/* From a fiber: connects to @address, and hangs up. ERR_UNREACHABLE or ERR_INTERRUPTED, with @why. */
int net_probe(const char *address, uint64_t deadline_ns, char why[64]);
/* "HOST:0" of the interface that leads to the first of @addresses (numeric, comma-separated). It sends
 * nothing. False: there is no route. */
bool net_own_side(const char *addresses, char out[256]);

#endif
