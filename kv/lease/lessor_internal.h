/* Shared inside kv/lease/lessor*.c only. */
#ifndef PAXFS_KV_LESSOR_INTERNAL_H
#define PAXFS_KV_LESSOR_INTERNAL_H

#include <bsd/sys/tree.h>
#include <uthash.h>

#include "base/check.h"
#include "base/list.h"
#include "base/mem.h"
#include "kv/lease/lessor.h"

#define LESSOR_BARS	2048u /* objects share them by hash; the one behind them bars all */
#define LESSOR_PLACE_BARS  251u /* behind those; places share them */
#define LESSOR_PLACE_SHIFT 48u	/* in the number of an object */
#define LESSOR_CONTESTS 512u
#define LESSOR_WAIVERS	16u /* of a holder; its transactions share them by sequence */
#define LESSOR_DROP_PAUSE_NS (10 * NS_PER_MS) /* between two slices of many grants that go */

struct recall { /* a command waits for a holder */
	TAILQ_ENTRY(recall) link;
	struct kv_lessor_write *write;
	uint64_t number;   /* of the news to be acknowledged */
	uint64_t until_ns; /* the end of the lease that earlier news gave */
};

struct waived { /* the holder forgot the keys of this transaction after news `seen` */
	uint64_t client, sequence, seen;
};

struct holder {
	UT_hash_handle hh; /* by conn, until it is closed */
	TAILQ_ENTRY(holder) link;
	TAILQ_ENTRY(holder) due_link;
	uint64_t conn, id, client;
	uint64_t next, seen; /* numbers: of the news that gathers; of the last acknowledged */
	uint64_t heard_ns, until_ns;		/* its latest request; the end of its lease */
	uint64_t their_sent_ns, their_until_ns; /* the same, on its own clock */
	LIST_HEAD(, grant) grants;
	bool closed;
	bool due, awaited; /* of the news that gathers */
	struct buf facts;
	TAILQ_HEAD(recall_list, recall) recalls; /* by number, and so by time */
	struct waived waived[LESSOR_WAIVERS];
};

/*  (none) --facts, own write--> held --FORGET_OBJECT--> leaving --KV_LEASE_NS--> (none)
 *                                 ^-------facts, own write--'                          */
struct grant { /* the holder may know keys of the object */
	RB_ENTRY(grant) node;
	TAILQ_ENTRY(grant) link; /* among the held or the leaving, by since_ns */
	LIST_ENTRY(grant) of_holder;
	uint64_t object;
	struct holder *holder;
	uint64_t told, recalled; /* numbers of the last news with facts, with a recall; 0: none */
	uint64_t since_ns;
	bool writer; /* the holder wrote the object last */
	bool leaving;
};

struct bar {
	uint64_t slot;	 /* the highest that was proposed with a write */
	uint32_t queued; /* writes that are not proposed yet */
};

struct contest {
	uint64_t object, until_ns;
	uint64_t span_ns; /* 0: inherited */
};

struct kv_lessor {
	struct kv_lessor_config cfg;
	struct holder *by_conn;
	TAILQ_HEAD(, holder) holders, due;
	struct holder *unknown; /* stands for those of the process before; or NULL */
	uint64_t last_id, deadline_ns;
	RB_HEAD(grant_tree, grant) grants; /* by object, then holder */
	TAILQ_HEAD(grant_list, grant) held, leaving;
	uint64_t held_count, leaving_count;
	struct bar bars[LESSOR_BARS + 1 + LESSOR_PLACE_BARS];
	struct contest contests[LESSOR_CONTESTS];
};

static inline uint32_t lessor__hash(uint64_t object)
{
	return (uint32_t)(object * 0x9e3779b97f4a7c15ull >> 40);
}

/* ---- lessor.c: holders and their news ---- */
struct holder *lessor__holder(const struct kv_lessor *l, uint64_t conn);
bool lessor__is_tenure(const struct kv_lessor *l, const struct holder *h,
		       const struct kv_leased *q);
void lessor__tell(struct kv_lessor *l, struct holder *h, const struct kv_fact *f);
void lessor__send_if_long(struct kv_lessor *l, struct holder *h);
/* @w waits until @h has taken in all that it was told, or its lease is over. */
void lessor__await(struct kv_lessor *l, struct holder *h, struct kv_lessor_write *w);
void lessor__await_no_more(struct kv_lessor *l, struct kv_lessor_write *w);
void lessor__arm(struct kv_lessor *l, uint64_t at_ns);

/* ---- lessor_grant.c ---- */
uint64_t lessor__limit(const struct kv_lessor *l); /* of held and leaving grants, at present */
struct grant *lessor__first(struct kv_lessor *l, uint64_t object); /* NULL: none */
struct grant *lessor__next(struct grant *g);			   /* of the same object */
/* The grant behind @g, or with NULL the first, among those of objects in @place. NULL: none. */
struct grant *lessor__next_in(struct kv_lessor *l, uint16_t place, struct grant *g);
/* Makes the grant a held one, the newest. NULL: no room. */
struct grant *lessor__hold(struct kv_lessor *l, struct holder *h, uint64_t object, uint64_t now_ns);
void lessor__take_back(struct kv_lessor *l, struct grant *g, uint64_t now_ns);
void lessor__make_room(struct kv_lessor *l, uint64_t now_ns);
bool lessor__drop_some(struct kv_lessor *l, struct holder *h); /* true: it has no grant left */
void lessor__free_grants(struct kv_lessor *l); /* at the end: table and lists are left dangling */

/* ---- lessor_recall.c ---- */
bool lessor__barred(const struct kv_lessor *l, uint64_t object, uint64_t slot);
bool lessor__contested(const struct kv_lessor *l, uint64_t object, uint64_t now_ns);

#endif
