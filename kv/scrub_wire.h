/* Scrubbing (kv/replica/README.md): a group's record of it, the log command, and the votes. Pure. */
#ifndef PAXFS_KV_SCRUB_WIRE_H
#define PAXFS_KV_SCRUB_WIRE_H

#include "base/buf.h"
#include "base/codec.h"
#include "base/limits.h"

#define KV_SCRUB_COMMAND   40u	 /* the first number of CHECK; those of txn/ lie below */
#define KV_SCRUB_KEY_MAX   1024u /* bytes */
#define KV_SCRUB_NOTES_MAX (2 * GROUP_REPLICAS_MAX) /* members may change during a scrub */

struct kv_scrub_place { /* among the records of a group */
	uint32_t table;
	uint32_t len;
	uint8_t key[KV_SCRUB_KEY_MAX];
};

enum kv_scrub_fault {
	KV_SCRUB_ABSENT,     /* it has missed a range, and nothing else is known against it */
	KV_SCRUB_UNREADABLE,
	KV_SCRUB_DIVERGED,   /* from a majority */
	KV_SCRUB_DISPUTED,   /* copies differ, and no majority agrees */
};

enum kv_scrub_outcome {
	KV_SCRUB_LEFT,	    /* it goes on serving */
	KV_SCRUB_AWAITED,   /* it was stopped, and the scrub waits for its repair */
	KV_SCRUB_REPAIRING, /* the scrub waits no more */
	KV_SCRUB_REPAIRED,
};

struct kv_scrub_note { /* about one replica */
	uint32_t node;
	enum kv_scrub_fault fault;
	enum kv_scrub_outcome outcome;
	bool stopped; /* once in a scrub at most */
};

struct kv_scrub_result { /* level 6: while a scrub runs, what the one before it found */
	bool known;
	uint64_t bytes;
	uint32_t note_count;
	struct kv_scrub_note notes[KV_SCRUB_NOTES_MAX];
};

struct kv_scrub { /* zeros: there never was one. Times are of the leaders' wall clocks */
	uint64_t number; /* of the one that runs, or ran last */
	bool running;
	uint64_t first_ns;    /* when the group's first began */
	uint64_t ended_ns;    /* when the last one ended */
	uint64_t complete_ns; /* the same, of the last one that no member missed */
	uint64_t bytes;	      /* checked so far */
	struct kv_scrub_place at; /* the next range begins here */
	uint32_t suspect;     /* while it runs: a node whose copy the one before left damaged; or 0 */
	uint32_t note_count;
	struct kv_scrub_note notes[KV_SCRUB_NOTES_MAX];
	struct kv_scrub_result last;	     /* likewise */
};
void kv_scrub_encode(struct buf *out, const struct kv_scrub *s);
void kv_scrub_decode(struct dec *d, struct kv_scrub *out);
/* A group's part of the answer to KV_SCRUB: @s, and then s->last as the record of an ended scrub,
 * which has a lower number. */
void kv_scrub_answer_encode(struct buf *out, uint32_t group, const struct kv_scrub *s);
bool kv_scrub_note_is_damage(const struct kv_scrub_note *n); /* that is not known to be repaired */
bool kv_scrub_note_is_kept(const struct kv_scrub_note *n);   /* it is outvoted, but not replaced */
uint32_t kv_scrub_damaged(const struct kv_scrub *s);	     /* a node with such damage; or 0 */
const char *kv_scrub_fault_text(enum kv_scrub_fault f);	     /* goes behind "the copy " */

struct kv_scrub_id { /* of a command; never used twice in a group */
	uint64_t ballot, sequence;
};

struct kv_scrub_command { /* CHECK */
	struct kv_scrub_id id;
	struct kv_scrub record; /* replaces the group's */
	uint64_t limit;		/* each member checks so many bytes from record.at on; 0: none */
	uint32_t stop;		/* the replica on this node is damaged; or 0 */
	bool counts; /* each member first compares all its keys with its tally */
};
bool kv_scrub_is_command(struct slice bytes);
void kv_scrub_command_encode(struct buf *out, const struct kv_scrub_command *c);
int kv_scrub_command_decode(struct slice in, struct kv_scrub_command *out); /* ERR_PROTO */

enum kv_vote_kind {
	KV_VOTE_NONE,
	KV_VOTE_BUSY,
	KV_VOTE_UNREADABLE,
	KV_VOTE_DIGEST,
	KV_VOTE_MENDED,	 /* level 5: it has mended what the check met, and needs another check */
	KV_VOTE_TALLY,	 /* to all members: it has only the tally */
	KV_VOTE_COMPARE, /* it asks the leader for a CHECK, and has no id */
	KV_VOTE_DIFFERS, /* no id: a majority has outvoted the receiver's copy */
};

struct kv_scrub_vote { /* KV_NODE_VOTE. NONE abstains; BUSY says that another will follow */
	uint32_t group;
	struct kv_scrub_id id;
	enum kv_vote_kind kind;
	uint32_t crc;
	uint64_t bytes;
	struct kv_scrub_place end;
	uint64_t tally; /* its digest, as of the CHECK; 0: the replica has none */
	uint64_t records; /* in that tally */
	bool trusted;	  /* a majority has once had the same tally as this replica */
};
void kv_scrub_vote_encode(struct buf *out, const struct kv_scrub_vote *v);
int kv_scrub_vote_decode(struct slice in, struct kv_scrub_vote *out); /* ERR_PROTO */

/* Two more bodies of KV_SCRUB -> kv_copy_tally*. No number begins with their first
 * byte. */
#define KV_SCRUB_TALLIES "\301tallies"
#define KV_SCRUB_RECOUNT "\301recount"
#define KV_SCRUB_DISCARD "\301discard" /* | group | node; answered like an empty body */

/* The last recount since the node's start. */
enum kv_recount {
	KV_RECOUNT_NONE,
	KV_RECOUNT_RUNS,
	KV_RECOUNT_FAILED,
	KV_RECOUNT_CHANGED,
	KV_RECOUNT_REPAIRED,
	KV_RECOUNT_DONE,
};

struct kv_copy_tally {
	uint32_t group, node;
	bool counted, trusted;
	enum kv_recount recount;
};
void kv_copy_tally_encode(struct buf *out, const struct kv_copy_tally *t);
void kv_copy_tally_decode(struct dec *d, struct kv_copy_tally *out);

#endif
