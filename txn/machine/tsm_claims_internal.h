/* The state machine's memory of claims (README.md, "Claims"). */
#ifndef PAXFS_TXN_TSM_CLAIMS_INTERNAL_H
#define PAXFS_TXN_TSM_CLAIMS_INTERNAL_H

#include "base/list.h"
#include "txn/machine/tsm.h"
#include "txn/machine/tsm_id_internal.h"

struct command;

struct claim {
	struct txn_id id;
	uint64_t stamp;
	uint16_t place;
	bool wanted;	    /* leader */
	bool urgent;	    /* by more than a patient snapshot */
	bool shared;	    /* by a client that works in this place, and does not just pass by */
	uint64_t wanted_ns; /* since when */

	bool closed;	     /* its client is */
	uint64_t release_ns; /* leader: when it proposes the release; 0: not set */
};

struct parked { /* leader: an answer that waits */
	TAILQ_ENTRY(parked) link;
	enum { PARKED_READ, PARKED_REFUSAL, PARKED_POLL } kind;
	struct txn_id id;    /* REFUSAL */
	uint64_t token;	     /* READ, POLL */
	uint64_t known;	     /* POLL: the digest */
	uint16_t place;	     /* of the claim that it waits for; 0: of none in this group */
	struct txn_id claim; /* without a place, only its client */
	uint64_t due_ns;
	size_t len;
	uint8_t part[]; /* READ */
};

struct claims {
	struct claim *items; /* by place */
	uint32_t count;
	uint64_t bar_end; /* by the clock of entries */
	uint64_t ever;	  /* not 0: the group has had a claim */

	/* leader */
	TAILQ_HEAD(, parked) parked; /* refusals first */
	uint32_t parked_count;
	uint64_t bar_again_ns;
	bool changed; /* since the parked were examined */

	/* scratch, of the part at hand */
	uint16_t met;	   /* a claimed place that it needs; or 0 */
	uint8_t border[2]; /* where its scan was made to end */
	bool page_full;	   /* its last scan had more */
	bool local;	   /* it is a local read */
};

/* ---- tsm_claims.c ---- */
void txn__dec_claim(struct dec *d, struct command *c);
void txn__on_claim(struct tsm *t, const struct command *c);
void txn__on_release(struct tsm *t, const struct command *c);
struct claim *txn__claim_find(const struct tsm *t, uint32_t place); /* or NULL */
/* Makes the claims of the places [@from, @to) wanted. Returns the last one's place, or 0. */
uint16_t txn__claims_want(struct tsm *t, uint32_t from, uint32_t to);
uint16_t txn__claims_ask(struct tsm *t, uint32_t from, uint32_t to, bool urgent); /* the same */
void txn__claims_bar(struct tsm *t, uint64_t ms); /* 0 lifts the bar */
/* May t->part pass the claims? 0; ERR_BUSY, with t->claims.met; for a claimant
 * ERR_SESSION, ERR_STALE. */
int txn__claims_refusal(struct tsm *t);
/* Of a local read: ends a lone scan before the first claim, if its page is full by then. */
void txn__claims_shorten_scan(struct tsm *t);
/* Must a reference not be followed? Sets t->claims.met if that may change. */
bool txn__crosses_claim(struct tsm *t, struct slice referrer, struct slice key);
void txn__claims_note_closed(struct tsm *t);
void txn__claims_tick(struct tsm *t); /* releases the claims of closed clients */
void txn__claim_load(struct tsm *t, struct slice key, struct slice value);

/* ---- tsm_parked.c ---- */
void txn__claims_poll(struct tsm *t, uint64_t token, struct dec *d); /* behind PART_CLAIMS */
void txn__claims_propose_bar(struct tsm *t);
/* These four follow txn__claims_refusal. While a refusal is parked, txn__reply drops it. */
bool txn__park_read(struct tsm *t, uint64_t token, struct slice part);
void txn__park_refusal(struct tsm *t, struct txn_id id, int status);
void txn__park_piece(struct tsm *t, const struct command *c);
void txn__vote_add_claim(const struct tsm *t, struct buf *vote);
/* Parks the refusal if @vote names a claim. Returns the reply for the client, a prefix of @vote. */
struct slice txn__park_by_vote(struct tsm *t, struct txn_id id, struct slice vote);
struct parked *txn__parked_refusal(const struct tsm *t, struct txn_id id); /* or NULL */
void txn__parked_cancel(struct tsm *t, const struct command *c);
void txn__parked_examine(struct tsm *t);
void txn__parked_tick(struct tsm *t);
void txn__parked_fail(struct tsm *t, int err);

#endif
