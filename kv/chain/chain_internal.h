/* What the files of kv/chain/ share. Others than the store keep ids, not blocks: any block may go
 * whenever a frame comes. */
#ifndef PAXFS_KV_CHAIN_INTERNAL_H
#define PAXFS_KV_CHAIN_INTERNAL_H

#include <uthash.h>

#include "base/list.h"
#include "kv/chain/chain.h"

#define CHAIN_COPIES_MAX (2 * GROUP_REPLICAS_MAX) /* the members may change */
#define CHAIN_TICK_NS	 (5 * NS_PER_MS)	  /* between two looks at all that waits */

struct chain_route { /* the first node has begun it; unused places are 0 */
	uint16_t nodes[GROUP_REPLICAS_MAX];
};

enum chain_state { CHAIN_NONE, CHAIN_EXPECTED, CHAIN_QUEUED, CHAIN_SENT, CHAIN_HAD };

struct chain_copy { /* README.md, "Copies" */
	struct chain_block *block;
	struct chain_link *link; /* NULL: this place is free */
	enum chain_state state;
	bool is_direct;		       /* it travels without the block's route */
	bool is_announced;	       /* a message has named it, after it was sent */
	TAILQ_ENTRY(chain_copy) queue; /* exactly while CHAIN_QUEUED */
};

struct chain_block {
	uint64_t id;
	const uint8_t *bytes;
	struct chain_batch *batch;
	struct chain_route route;
	bool ends;	       /* a request */
	bool is_signed;	       /* it is in `signatures` */
	bool is_own, is_spent; /* this node gave its id; README.md, "Limits" */
	uint32_t signature;
	uint32_t crc;	     /* once a message has named it here */
	const uint8_t *twin; /* equal bytes in the chain's `entry`, */
	uint64_t twin_entry; /* while this is its `entry_count` */
	struct chain_copy copies[CHAIN_COPIES_MAX];
	UT_hash_handle hh, by_signature;
};

struct chain_batch { /* the blocks of one frame; they go together */
	TAILQ_ENTRY(chain_batch) link;
	TAILQ_ENTRY(chain_batch) spent_link; /* once all its blocks are spent */
	struct counted_slice kept;
	uint64_t born_ns;
	uint32_t count, capacity, spent;
	bool is_named; /* by a request */
	struct chain_block blocks[];
};

struct chain_link { /* to another node; lives as long as the chain */
	SLIST_ENTRY(chain_link) link;
	uint32_t node;
	TAILQ_HEAD(, chain_copy) queue;
	uint64_t recent_bytes, sent_ns; /* of blocks; the bytes fade */
	uint64_t blocks_end;		/* of the last ones, in the bytes of the connection */
	struct buf haves;		/* the body of the next KV_NODE_HAVE, */
	uint64_t haves_due_ns;		/* and when it must leave */
	uint64_t relayed_ns;		/* when it last confirmed a block that came from others, */
	uint64_t relayed_born_ns;	/* and when the newest of those came here */
	uint64_t round_trip_ns, measure_ns; /* to be measured again then */
	uint64_t lost_ns;		    /* its last lost race; or 0 */
	struct chain_elders { /* within a turn: the older requests whose route begins here */
		uint64_t progress_ns;
		bool has_race;
	} elders;
	TAILQ_HEAD(, chain_message) messages;
	size_t message_bytes;
};

struct kv_chain {
	struct env *env;
	const struct kv_chain_io *io;
	void *ctx;
	uint32_t self;
	struct env_timer timer;
	struct kv_chain_stats stats;
	uint64_t backlog_until_ns;

	TAILQ_HEAD(, chain_batch) batches, spent; /* the oldest first */
	struct chain_block *blocks, *signatures;
	size_t block_bytes, spent_bytes;
	uint64_t last_id; /* 0: it has given none */

	SLIST_HEAD(, chain_link) links;
	struct chain_link *link_of[NODES_MAX];
	struct buf packed;
	struct counted *entry; /* of the last packed message, until the next turn */
	uint64_t entry_count;

	struct chain_client *clients;
	TAILQ_HEAD(, chain_call) calls; /* the oldest first */
	size_t call_bytes;
	uint64_t calls_due_ns; /* for the next look at them; news sets it to 0 */
	uint64_t usual_wait_ns[GROUPS_MAX], admitted;
};

static inline uint64_t chain__now(const struct kv_chain *ch)
{
	return env_mono_ns(ch->env);
}

/* ---- chain.c ---- */
void chain__wake_by(struct kv_chain *ch, uint64_t at_ns);

/* ---- chain_store.c ---- */
/* Keeps the body of @f, for up to @capacity blocks. May evict others. NULL: no memory. */
struct chain_batch *chain__batch_new(struct kv_chain *ch, const struct kv_chain_frame *f,
				     uint32_t capacity);
void chain__batch_free(struct kv_chain *ch, struct chain_batch *batch);
/* The block at this @offset of the body. @id must be new; with 0, the block gets the next own one.
 */
struct chain_block *chain__block_add(struct kv_chain *ch, struct chain_batch *batch, size_t offset,
				     uint64_t id);
struct chain_block *chain__block(struct kv_chain *ch, uint64_t id); /* or NULL */
/* The next block of *@pieces that is still here; NULL at the end. */
struct chain_block *chain__next_block(struct kv_chain *ch, struct slice *pieces);
/* The body of @size bytes, which the caller owns. NULL: a block or the memory is missing. */
struct counted *chain__restore(struct kv_chain *ch, struct slice pieces, size_t size);
/* Lets chain__recognise() find the blocks of @pieces wherever they stand as in that @body. */
void chain__sign(struct kv_chain *ch, struct slice pieces, struct slice body);
/* The block that probably equals @bytes, which lie in @within; or NULL. */
struct chain_block *chain__recognise(struct kv_chain *ch, struct slice within,
				     const uint8_t *bytes);
void chain__check_spent(struct kv_chain *ch, struct chain_block *b);
void chain__expire(struct kv_chain *ch);

/* ---- chain_link.c ---- */
struct chain_link *chain__link(struct kv_chain *ch, uint32_t node); /* makes it if need be */
bool chain__is_up(const struct kv_chain *ch, uint32_t node);
enum chain_state chain__state(const struct chain_block *b, const struct chain_link *l);
void chain__set_state(struct chain_block *b, struct chain_link *l, enum chain_state state);
void chain__forward(struct kv_chain *ch, struct chain_block *b, const struct chain_route *route);
/* Does nothing if the block is queued for @l, or beyond that. */
void chain__send_direct(struct kv_chain *ch, struct chain_block *b, struct chain_link *l);
void chain__announce(struct kv_chain *ch, struct chain_block *b, const struct chain_link *l);
void chain__link_turn(struct kv_chain *ch, struct chain_link *l);
int chain__hear_blocks(struct kv_chain *ch, uint32_t from, const struct kv_chain_frame *f);
int chain__hear_ids(struct kv_chain *ch, uint32_t from, const struct kv_chain_frame *f);

/* ---- chain_route.c ---- */
struct chain_order {	/* the followers that get a group's blocks */
	uint32_t count; /* 0: none does, and no request waits */
	uint32_t front; /* at most `count` */
	struct chain_link *links[GROUP_REPLICAS_MAX];
	struct chain_route route;
};
struct chain_order chain__order(struct kv_chain *ch, uint32_t group);
bool chain__is_far(const struct chain_link *l);
uint32_t chain__place(const struct chain_route *r, uint32_t node); /* or GROUP_REPLICAS_MAX */

/* ---- chain_call.c ---- */
/* Takes a reference to f->memory, and the memory of @pieces. May deliver older requests. */
void chain__call_add(struct kv_chain *ch, const struct kv_chain_frame *f, uint32_t group,
		     struct buf *pieces);
void chain__calls_turn(struct kv_chain *ch);
void chain__calls_drop(struct kv_chain *ch, uint64_t conn); /* 0: of all connections */

/* ---- chain_client.c ---- */
void chain__clients_free(struct kv_chain *ch);

/* ---- chain_message.c ---- */
void chain__messages_turn(struct kv_chain *ch, struct chain_link *l);
void chain__messages_drop(struct chain_link *l);
int chain__hear_packed(struct kv_chain *ch, uint32_t from, const struct kv_chain_frame *f);

#endif
