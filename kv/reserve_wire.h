/* Calls about reservations (kv/replica/RESERVATIONS.md) and unnamed pins
 * (docs/internals/snapshots.md). Both live in a leader's memory. Pure.
 *
 * A call is the body of a KV_READ. Errors travel in the envelope. An answer begins with
 * KV_RESERVE_TAG, which the refusal of a node of 0.7.0 does not. */
#ifndef PAXFS_KV_RESERVE_WIRE_H
#define PAXFS_KV_RESERVE_WIRE_H

#include "base/codec.h"
#include "base/env.h"

constexpr uint64_t KV_RESERVE_TAG = 65536; /* in the place of a part's flags */

constexpr uint64_t KV_RESERVE_RENEW_NS = 200 * NS_PER_MS;
constexpr uint64_t KV_RESERVE_SILENCE_NS = 800 * NS_PER_MS; /* then the holder is gone */
constexpr uint64_t KV_RESERVE_WAIT_NS = 30 * NS_PER_S;	    /* that a holder may delay others */

/* The body of an ERR_BUSY: the caller has waited in line, and should come back at once. */
#define KV_RESERVED "reserved"

/* A ticket is a transaction's place in line, and the age of its commit. It is this number plus a time
 * in microseconds, so it lies below the age of every other request. */
constexpr uint64_t KV_TICKET_MIN = 1ull << 56;

static inline bool kv_is_ticket(uint64_t age)
{
	return age / KV_TICKET_MIN == 1;
}

enum kv_reserve_op : uint8_t {
	KV_RESERVE_TICKET,  /* -> a new ticket */
	KV_RESERVE_KEY,	    /* is answered when it is granted. ERR_LIMIT; ERR_CANCELED: time is up */
	KV_RESERVE_RENEW,   /* ERR_CANCELED likewise */
	KV_RESERVE_RELEASE,
	KV_RESERVE_AWAIT,   /* is answered when the write of `session` with the age `number` may go on */
	KV_RESERVE_LIST,    /* -> kv_reservation... */

	/* to meta */
	KV_UNNAMED_TAKE,  /* ERR_BUSY until it is there -> the pin's id | claimed place... */
	KV_UNNAMED_RENEW, /* of the pin `number`. An error says why it is gone */
	KV_UNNAMED_RELEASE,
};

enum kv_reserve_mode : uint8_t {
	KV_RESERVE_NAMES,     /* all keys that begin with `key` */
	KV_RESERVE_DIRECTORY, /* an inode's permissions and its parent */
	KV_RESERVE_FILE,      /* all of an inode but its access time */
};

struct kv_reserve_key {
	struct slice prefix; /* TXN_KEY_HEAD or KEY_NAME_HEAD bytes */
	enum kv_reserve_mode mode;
	bool is_alone; /* it excludes other holders that say so */
	bool hurries;  /* it waits for none of them */
};

struct kv_reserve_call {
	enum kv_reserve_op op;
	uint64_t token;	 /* random; it names the holder */
	uint64_t number; /* a ticket, unless the op says otherwise */
	uint64_t session;
	uint32_t pid; /* for people */
	struct kv_reserve_key key; /* of KV_RESERVE_KEY */
};

bool kv_reserve_is_call(struct slice body);
void kv_reserve_encode(struct buf *out, const struct kv_reserve_call *q);
int kv_reserve_decode(struct slice body, struct kv_reserve_call *out); /* ERR_PROTO */

struct kv_reservation { /* of an inode, or of names in it */
	uint64_t inode, session;
	uint32_t pid;
	bool waits;
	bool is_write; /* no reservation, but a write that waits for one */
};
void kv_reservation_encode(struct buf *out, const struct kv_reservation *r);
bool kv_reservation_next(struct dec *d, struct kv_reservation *out);

#endif
