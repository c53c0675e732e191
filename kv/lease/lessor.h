/* The leases that one reign gives to clients (leases.md): who knows what, who must forget it
 * before a command is proposed, and until when each may rely on it. Sans-I/O, on the loop.
 *
 *     command:  kv_lessor_admit --recalls--> waits --acknowledged, or lease over--> io->cleared
 *                     |                                                                |
 *                     '---------- nobody to wait for ----------> kv_lessor_settle <----'
 *
 * From admit until the slot that settle names is applied, its objects are barred: nobody is told
 * anything about them. */
#ifndef PAXFS_KV_LESSOR_H
#define PAXFS_KV_LESSOR_H

#include "base/metric.h"
#include "kv/waiver.h"

#define KV_WAIT_BUCKETS 32u

struct kv_lessor;

struct kv_lessor_write { /* of one command; the caller's, zeroed before admit */
	struct buf bars; /* be16 indexes */
	uint32_t waits;	 /* for so many holders */
	uint64_t since_ns;
	uint64_t awaited; /* the session of one such holder, for records of slow calls; or 0 */
};

struct kv_lessor_io { /* none of these may call the lessor */
	void (*send)(void *ctx, uint64_t conn, struct slice news); /* may be lost */
	void (*cleared)(void *ctx, struct kv_lessor_write *w);	   /* it may be proposed now */
	uint64_t (*cover)(void *ctx, uint64_t until_ns);	   /* as paxos_grant */
};

struct kv_lessor_totals { /* outlive reigns */
	uint64_t granted, recalls;
	uint64_t evictions;		      /* grants refused or taken back for lack of room */
	uint64_t lapses;		      /* recalls that a holder left unanswered for long */
	uint64_t lapsed_client, lapsed_ns; /* of the last one */
	uint64_t waits[KV_WAIT_BUCKETS]; /* [i]: commands that waited less than 2^i us */
	struct metric_histogram wait_times;
};

struct kv_grant_pool { /* of all lessors of a node */
	uint64_t max, used;
};

struct kv_lessor_config {
	uint32_t group, node;
	uint64_t ballot;
	uint64_t grants_max;	 /* its share; 0: it grants nothing */
	struct kv_grant_pool *pool; /* borrowed; it may also use what the others leave. Or NULL */
	uint64_t quiet_until_ns; /* unknown holders may know anything until then */
	const struct kv_lessor_io *io;
	void *ctx;
	struct kv_lessor_totals *totals; /* borrowed */
};

struct kv_lessor *kv_lessor_new(const struct kv_lessor_config *cfg);
void kv_lessor_free(struct kv_lessor *l); /* no write may wait; takes NULL */

/* ---- holders ---- */

void kv_lessor_heard(struct kv_lessor *l, uint64_t conn, const struct kv_leased *q,
		     uint64_t now_ns);
void kv_lessor_renew(struct kv_lessor *l, uint64_t conn); /* before an answer to it */
void kv_lessor_closed(struct kv_lessor *l, uint64_t conn);
bool kv_lessor_has_holders(const struct kv_lessor *l);

/* ---- commands ---- */

/* For the PREPARE of that transaction, which follows. */
void kv_lessor_waive(struct kv_lessor *l, uint64_t client, uint64_t sequence,
		     const struct kv_waiver *w);
/* Bars and recalls what @command may write. @q: how @conn sent it; NULL: not as KV_LEASED. True: it
 * may be proposed now; otherwise io->cleared follows, unless it is settled before. */
bool kv_lessor_admit(struct kv_lessor *l, struct kv_lessor_write *w, struct slice command,
		     uint64_t conn, const struct kv_leased *q, uint64_t now_ns);
void kv_lessor_settle(struct kv_lessor *l, struct kv_lessor_write *w,
		      uint64_t slot); /* proposed there; 0: dropped */
void kv_lessor_name_awaited(struct kv_lessor *l); /* sets `awaited` of all writes that wait */

/* ---- facts, as the apply side found them after @slot; they leave with kv_lessor_flush ---- */

/* Appends to @out those @wishes of @conn that are worth a look. Returns how many keys they ask for.
 */
uint32_t kv_lessor_sift(struct kv_lessor *l, uint64_t conn, struct slice wishes, uint64_t now_ns,
			struct buf *out);
void kv_lessor_grant(struct kv_lessor *l, uint64_t conn, struct slice facts, uint64_t slot,
		     uint64_t now_ns);
/* Of keys that an entry wrote: their writers learn them, other holders forget them. */
void kv_lessor_written(struct kv_lessor *l, struct slice facts, uint64_t slot, uint64_t now_ns);
void kv_lessor_written_unknown(struct kv_lessor *l); /* of any keys: holders forget everything */
void kv_lessor_flush(struct kv_lessor *l);

/* ---- time, figures ---- */

uint64_t kv_lessor_deadline(const struct kv_lessor *l);
void kv_lessor_tick(struct kv_lessor *l, uint64_t now_ns);
void kv_lessor_count(const struct kv_lessor *l, uint64_t now_ns, struct kv_lease_status *sum);
void kv_lessor_totals_add(struct kv_lessor_totals *sum, const struct kv_lessor_totals *t);
void kv_lessor_totals_show(const struct kv_lessor_totals *t, struct kv_lease_status *out);

#endif
