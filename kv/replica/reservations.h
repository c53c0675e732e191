/* The reservations of one reign, and the writes that wait for them (RESERVATIONS.md). Sans-I/O. */
#ifndef PAXFS_KV_REPLICA_RESERVATIONS_H
#define PAXFS_KV_REPLICA_RESERVATIONS_H

#include "kv/replica/replica.h"
#include "kv/reserve_wire.h"

constexpr uint32_t KV_RESERVATIONS_MAX = 1u << 18;	  /* in a group */
constexpr uint32_t KV_TENANT_RESERVATIONS_MAX = 1u << 15; /* of one confined key there */

struct reservations;

struct reservations_io { /* neither may call the table */
	/* @err: as on the wire; but ERR_BUSY stands for KV_RESERVED, and ERR_WOULD_BLOCK for ERR_BUSY */
	void (*answer)(void *ctx, const struct kv_caller *c, int err);
	/* The slot after which no admitted command can write @key any more; UINT64_MAX: unknown yet. */
	uint64_t (*last_write)(void *ctx, struct slice key, enum kv_reserve_mode mode);
	void *ctx;
};

struct reservations_time {
	uint64_t mono_ns;
	uint64_t ticket; /* that a transaction would get now */
	uint64_t applied;
};

struct reservations *reservations_new(const struct reservations_io *io);
void reservations_free(struct reservations *t, int err); /* all callers get @err; takes NULL */

/* KV_RESERVE_KEY, _RENEW, _RELEASE or _AWAIT. The answer may come at once. */
void reservations_call(struct reservations *t, const struct kv_caller *c,
		       const struct kv_reserve_call *q, struct reservations_time now);
/* True: @w must wait, and has its place in line. Unless @c is NULL, it gets ERR_BUSY later. */
bool reservations_delay(struct reservations *t, const struct tsm_writer *w, const struct kv_caller *c,
			struct reservations_time now);
bool reservations_in_place(const struct reservations *t, uint16_t place);
bool reservation_meets(struct slice key, enum kv_reserve_mode mode, const struct txn_mut *u);

/* Grants, wakes and expires. False: the table is empty. */
bool reservations_examine(struct reservations *t, struct reservations_time now);
uint64_t reservations_deadline(const struct reservations *t); /* as of the last examination */

void reservations_list(const struct reservations *t, struct buf *out); /* kv_reservation... */
void reservations_waiters(const struct reservations *t,
			  void (*fn)(void *ctx, const struct kv_caller *c, uint64_t holder), void *ctx);

#endif
