/* Leases on the wire (leases.md): what a client puts before a call, and the news that a leader
 * sends it. Pure. Decoded slices point into the input. */
#ifndef PAXFS_KV_LEASE_WIRE_H
#define PAXFS_KV_LEASE_WIRE_H

#include "base/codec.h"
#include "base/env.h"
#include "base/key_kind.h"

#define KV_LEASE_NS	   (250 * NS_PER_MS) /* the longest lease, from the request's arrival */
#define KV_LEASE_MARGIN_NS (25 * NS_PER_MS)  /* the client's clock may lose so much in that time */
#define KV_LEASE_VALUE_MAX 4352u	     /* bytes: an inode with the longest symlink target */
#define KV_WISHES_SIZE_MAX 4096u	     /* bytes of one call's wishes */
#define KV_WISH_KEYS_MAX   1025u /* the largest page of a listing, and the key that shows its end */

#define KV_OBJECT_SIZE 10u /* bytes of a key that name its object: place and number */

/* ---- what can be leased ---- */

/* Can @key be leased? Then *object is the number of its object. */
bool kv_lease_key(struct slice key, uint64_t *object);
/* The same for all of [@from, @to), which must be of one object and kind. */
bool kv_lease_range(struct slice from, struct slice to, uint64_t *object);

/* ---- news: KV_NEWS, from a leader ---- */

enum kv_fact_kind {
	KV_FACT_NONE,
	KV_FACT_VALUE,	       /* key, version, value */
	KV_FACT_ABSENT,	       /* key */
	KV_FACT_RANGE,	       /* [key, to) has only the keys that this frame names afterwards */
	KV_FACT_FORGET,	       /* key */
	KV_FACT_FORGET_OBJECT, /* object */
	KV_FACT_FORGET_ALL,
};

struct kv_fact {
	enum kv_fact_kind kind;
	uint64_t object, version;
	struct slice key, to, value;
};
void kv_fact_encode(struct buf *out, const struct kv_fact *f);
bool kv_fact_next(struct dec *d, struct kv_fact *out); /* false: the end, or d->err */

/* What holders must forget before @key changes, or [@key, @to) if @to is not empty. KV_FACT_NONE:
 * nothing. */
struct kv_fact kv_fact_of_write(struct slice key, struct slice to);

struct kv_tenure { /* one holder in one reign; later ones compare higher */
	uint64_t ballot, holder;
};
int kv_tenure_cmp(struct kv_tenure a, struct kv_tenure b);

struct kv_news {
	uint32_t group, node; /* node: the sender */
	struct kv_tenure tenure;
	uint64_t number;   /* 1, 2, ... within the tenure */
	uint64_t until_ns; /* the end of the lease, on the client's clock */
	bool awaited;	   /* a command waits for the acknowledgement */
	struct slice facts;
};
void kv_news_encode(struct buf *out, const struct kv_news *n);
int kv_news_decode(struct slice in, struct kv_news *out); /* ERR_PROTO */

/* ---- calls: KV_LEASED, from a client ---- */

struct kv_wish {	      /* what the client wants to be told; names bring their inodes along */
	struct slice key, to; /* an empty `to`: only the key */
	uint32_t limit;	      /* keys of a range */
	uint32_t inodes; /* only so many of them bring their inodes; 0: all */
	uint64_t object; /* filled by kv_wish_next */
};
void kv_wish_encode(struct buf *out, const struct kv_wish *w);
bool kv_wish_next(struct dec *d, struct kv_wish *out); /* false: the end, or d->err */

enum kv_leased_op {
	KV_LEASED_READ = 1, /* a KV_READ follows */
	KV_LEASED_EXEC,	    /* a KV_EXEC follows; the client has forgotten what it may write */
	KV_LEASED_RENEW,
	KV_LEASED_ACK,	 /* renews nothing */
	KV_LEASED_LEAVE, /* the client uses none of its leases again */
};

struct kv_leased {
	enum kv_leased_op op;
	struct kv_tenure tenure; /* zeros: none yet */
	uint64_t seen;		 /* the last news that the client has taken in */
	uint64_t sent_ns;	 /* the client's clock, before it sent this */
	uint64_t client;	 /* its session */
	struct slice wishes;
};
void kv_leased_encode(struct buf *out, const struct kv_leased *q);
/* *rest: the call that follows. ERR_PROTO. */
int kv_leased_decode(struct slice in, struct kv_leased *out, struct slice *rest);

/* ---- status: of all groups of a node ---- */

struct kv_lease_status {
	uint64_t holders, grants, grants_max, bytes, contested; /* now */
	uint64_t granted, recalls, waits, wait_ns_p99;		/* since the start */
};
void kv_lease_status_encode(struct buf *out, const struct kv_lease_status *s);
void kv_lease_status_decode(struct dec *d, struct kv_lease_status *s);

#endif
