/* Chains (kv/chain/) on hosts with a full-duplex link to one switch, in virtual time. Host 0 is the
 * client, and host 1 leads. In place of Paxos, the leader sends each admitted request to each
 * follower, in order, until it has arrived. A wrong byte in any delivery aborts. */
#ifndef PAXFS_TESTS_LIB_CHAIN_WORLD_H
#define PAXFS_TESTS_LIB_CHAIN_WORLD_H

#include "kv/chain/chain_internal.h"
#include "kv/wire.h"

#define CW_HOSTS      (1 + GROUP_REPLICAS_MAX)
#define CW_WRITES_MAX 80u
#define CW_CONN	      100u /* the client's */
#define CW_MBIT	      100u /* of each link, at first */

struct cw_wire { /* from one host to another */
	STAILQ_HEAD(, cw_frame) waiting, flying;
	size_t bytes; /* that wait */
	uint64_t sent;
	uint32_t messages; /* on their way */
	bool is_cut;
};

struct cw_host {
	struct kv_chain *chain;
	struct cw_wire to[CW_HOSTS];
	uint64_t mbit, delay_ns; /* one way, to or from any other host */
	uint64_t frozen_ns;	 /* since then; or 0 */
	uint64_t lag_bytes;
	uint8_t loses; /* incoming frames of this type */
	uint64_t bytes_out, frames_out;
	uint32_t got; /* writes */
	uint64_t got_ns, offered_ns;
};

extern struct chain_world {
	struct env env;
	uint64_t now_ns;
	uint32_t members;
	bool is_local;	 /* no round trip: nodes forward nothing */
	bool is_deposed; /* host 1 no longer leads */
	bool has_pairs;	 /* hosts 2 and 3 follow in group 1, and hosts 4 and 5 in group 2 */
	bool is_lenient; /* deliveries are ignored */
	struct cw_host hosts[CW_HOSTS];
	struct buf writes[CW_WRITES_MAX];
	uint32_t write_count;
	uint64_t last_id;
} cw;

void cw_start(uint32_t members);
void cw_end(void);
void cw_run(uint64_t span_ns);
void cw_kill(uint32_t host);

struct slice cw_new_write(uint32_t blocks); /* the body of a KV_EXEC; lives until cw_end() */
void cw_push(struct slice write, struct buf *packed); /* appends the body of its KV_PACKED */
void cw_send(uint8_t type, struct slice body);	      /* from the client to the leader */
void cw_send_message(uint32_t from, uint32_t to, uint32_t group, struct slice body);
/* Returns the time until the leader would know that a majority has the write. */
uint64_t cw_write(uint32_t blocks, bool pushes);

#endif
