/* What long transactions ask of the store: horizons, reservations and unnamed pins. All calls but
 * those that end or only inspect something block the calling fiber.
 *
 * ERR_LEVEL: the node runs 0.7.0, or its upgrade is not finished. */
#ifndef PAXFS_KV_RESERVE_H
#define PAXFS_KV_RESERVE_H

#include "base/fiber_cond.h"
#include "kv/kv.h"
#include "kv/reserve_wire.h"

/* ---- horizons (txn/machine/README.md) ---- */

/* Sets the horizons of all places that share a group with @place. With TXN_PLACES, it sets those
 * of all groups that answer soon, and returns 0. */
int kv_client_horizons(struct kv_client *c, uint32_t place, uint64_t horizons[TXN_PLACES]);
/* No dentry with the directory and hash of @key was deleted after *@stamp. */
int kv_client_deleted(struct kv_client *c, struct slice key, uint64_t *stamp);

/* ---- reservations (kv/replica/RESERVATIONS.md) ---- */

struct kv_reservations;

int kv_client_ticket(struct kv_client *c, uint64_t *ticket);
/* Background fibers renew the reservations until kv_reservations_end, which frees them. */
struct kv_reservations *kv_reservations_new(struct kv_client *c, uint64_t ticket, uint32_t pid);
void kv_reservations_end(struct kv_reservations *r); /* takes NULL; calls under way then fail */
/* Waits for older holders and writes. Errors: those of KV_RESERVE_KEY. */
int kv_reserve(struct kv_reservations *r, const struct kv_reserve_key *k);
bool kv_reservations_expired(const struct kv_reservations *r); /* they have delayed others too long */

/* Grows several times a second while a call of @c waits for a reservation. Takes NULL. */
uint64_t kv_client_reservation_waits(const struct kv_client *c);

typedef void kv_reservation_fn(void *ctx, const struct kv_reservation *r);
/* Shows all that wait in @group, those that they wait for, and some more of each holder. */
int kv_client_reservations(struct kv_client *c, uint32_t group, kv_reservation_fn *fn, void *ctx);

/* ---- unnamed pins (docs/internals/snapshots.md) ---- */

constexpr uint32_t KV_UNNAMED_HOURS_MAX = 12;

struct kv_unnamed {
	struct kv_pinned pinned;
	uint8_t claimed[TXN_PLACES / 8]; /* places whose claims have outlasted the cut: a bit for each */
	int gone; /* why: ERR_NOSPACE, ERR_TIMEOUT (too old), ERR_STALE; or 0 */

	/* private */
	uint64_t token;
	bool released;
	struct fiber_cond release;
};

/* Pins the store as it is at some moment during the call. A background fiber renews the pin until
 * kv_unnamed_release, which frees *@out. ERR_LIMIT: the key has too many. ERR_UNSUPPORTED: the store
 * is a standby. ERR_WOULD_BLOCK: a large commit does not end. ERR_TIMEOUT: a group does not serve. */
int kv_unnamed_take(struct kv_client *c, struct kv_unnamed **out);
void kv_unnamed_release(struct kv_unnamed *u); /* takes NULL */
int kv_unnamed_why_gone(struct kv_unnamed *u); /* after a read has given ERR_STALE */

#endif
