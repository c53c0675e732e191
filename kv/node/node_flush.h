/* Flushes of the engine (README.md, "Flushes"). Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_FLUSH_H
#define PAXFS_KV_NODE_FLUSH_H

#include "base/env.h"
#include "base/list.h"

#define KV_FLUSH_BYTES	  (32u * 1024u * 1024u) /* unflushed in the engine */
#define KV_FLUSH_QUIET_NS (5 * NS_PER_S)
/* Renewals of sessions alone cause a quiet flush only after so much log, or so long a time. */
#define KV_FLUSH_RENEWED_BYTES (64ull * 1024)
#define KV_FLUSH_RENEWED_NS    (600 * NS_PER_S)
#define KV_FLUSH_DROPPED_NS    (60 * NS_PER_S) /* the longest wait of a dropped cell */

struct kv_caller;
struct kv_job;
struct kv_node;

struct node_flush {
	struct env_timer timer;
	bool running, again;
	uint64_t begun, done;	/* numbers of the last that began, and that succeeded */
	uint64_t begun_ns;	/* of the last that began */
	uint64_t not_before_ns; /* the disk was full */
	bool trim_due;		/* memory may be given back when it is quiet */
	uint64_t last_entry_ns;
	uint64_t rest_until_ns;	 /* no quiet flush before; 0 after any change but a renewal */
	uint64_t room_ns;	 /* when a flush was last begun to make room */
	uint64_t appended_bytes; /* to the log since the last flush of the engine began */
	STAILQ_HEAD(, flush_wait) waits, next;
	bool peers_dirty;
};

void kv__flush_init(struct kv_node *n);
void kv__flush_begin(struct kv_node *n); /* the node is up */
void kv__flush_note_entry(struct kv_node *n); /* the engine has changed */
void kv__flush_note_job(struct kv_node *n, uint32_t group, const struct kv_job *job); /* it is done */
void kv__flush_note_append(struct kv_node *n, size_t bytes);
void kv__flush_request(struct kv_node *n, const struct kv_caller *c); /* c may be NULL */
uint64_t kv__flush_soon(struct kv_node *n); /* a ticket, which flush.done reaches */
/* The log or the disk lacks space: a flush lets the log be cut, and deletes take effect. */
void kv__flush_make_room(struct kv_node *n);
void kv__flush_peers(struct kv_node *n); /* writes the file `peers` soon */
void kv__flush_free(struct kv_node *n);

#endif
