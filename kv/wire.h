/* Messages of the key-value service: frame types and bodies (base/codec.h). Pure.
 *
 * Calls are answered with a frame of the same type, NET_FLAG_REPLY, whose body is an envelope:
 *   err i64 | leader u64 (node id, 0 unknown; meaningful with ERR_NOT_LEADER) | map_version u64 |
 *   body bytes
 * One-way messages are not answered and may be lost.
 */
#ifndef PAXFS_KV_WIRE_H
#define PAXFS_KV_WIRE_H

#include "base/buf.h"
#include "base/codec.h"
#include "kv/lease_wire.h"

enum kv_frame {
	/* one-way, node to node */
	KV_NODE_HELLO =
		1,    /* first frame of a connection between nodes: who I am. Again at mark 3 */
	KV_PAXOS = 2, /* a paxos message (paxos_message_encode) */
	KV_TXN = 3,   /* kv/node/node_wire.h: bytes for tsm_message of a group's leader */

	/* one-way, leader to a client that has sent KV_LEASED */
	KV_NEWS = 4, /* kv_news */

	/* one-way, node to node, about the membership */
	KV_NODE_INTRO = 5,   /* address | roster: a marked node sends it before its KV_NODE_HELLO.
			      * A closed node sends back its roster if that is newer, and no body
			      * once it has accepted the hello */
	KV_NODE_POLL = 6,    /* from the steward: a roster, or no body */
	KV_NODE_REPORT = 7,  /* to the steward: kv_report */
	KV_NODE_ORDER = 8,   /* from the steward: kv_order */
	KV_NODE_RESCUED = 9, /* roster: back to a greeter that has another cluster number */

	/* one-way, with NET_FLAG_TRACED */
	KV_NODE_HELD_UP = 10, /* to a follower: group | slot | ns that the call has waited for it */
	KV_WAITED = 11,	      /* to a caller: trace_wait */

	/* one-way, node to node: kv/chain/README.md */
	KV_NODE_BLOCKS = 12,
	KV_NODE_HAVE = 13,
	KV_NODE_LACK = 14,
	KV_NODE_PACKED = 15,

	/* calls from clients, and between nodes */
	KV_MAP = 16,	   /* no body -> kv_layout (kv/layout.h); ERR_NOT_READY before init */
	KV_EXEC = 17,	   /* group u64 | request bytes -> reply bytes of the state machine */
	KV_READ = 18,	   /* group u64 | part bytes -> reply bytes; linearizable, logs nothing */
	KV_OPEN = 19,	   /* no body, to the leader of group 0 -> client id u64 */
	KV_STATUS = 20,	   /* no body, or KV_STATUS_* -> kv_node_status */
	KV_INIT = 21,	   /* kv_layout -> no body; idempotent for the same layout */
	KV_IDENTITY = 22,  /* no body -> node id u64 | address | cluster id or empty */
	KV_SNAPSHOT = 23,  /* group u64 | transfer u64 | chunk number u64 -> see kv/snapshot_wire */
	KV_HAND_OVER = 24, /* group u64: leader gives up leadership */
	KV_FLUSH = 25,	   /* flush the engine and cut the log (operator, tests) */
	KV_DESCRIBE = 26,  /* group u64 -> lines: locks, in-doubt transactions */
	KV_CHECKSUM = 27,  /* group u64 -> applied slot u64 | crc u64 */
	KV_ADMIN = 28,	   /* group u64 | tsm command (CLOSE, FLOOR): proposed as it is */
	KV_WATCH = 29,	   /* group u64 | kv_watch_request -> version u64, once it is another one;
			    * ERR_TIMEOUT after the wait.
			    * Or group u64 | kv_feed_request: kv/feed_wire.h */
	KV_KEEP = 30,	   /* the same, and replies to writes wait: kv/replica/replica_keep.c */
	KV_LEASED = 31, /* group u64 | kv_leased | the body of a KV_READ or KV_EXEC, or none -> the
			 * answer to that */

	KV_READ_STALE =
		55, /* group u64 | kv_stale_read -> as KV_READ, from any replica that is fresh
		     * enough; else ERR_NOT_LEADER */

	/* the membership (kv/roster/) */
	KV_REPORT = 32, /* no body, or KV_REPORT_WHOLE -> kv_report */
	KV_PAPERS = 33, /* no body -> kv_papers, as this node knows them */
	KV_STEER = 34,	/* kv_steer, to the leader of group 0 -> kv_papers */
	KV_RESCUE = 35, /* kv/roster/rescue_wire.h */

	/* access control (docs/internals/access.md); bodies: kv/access/access_wire.h */
	KV_WHO = 36,	  /* no body, or KV_WHO_OPERATOR -> the door, and the caller's role.
			   * ERR_LIMIT: the node takes no more clients */
	KV_PRESENT = 37,  /* a mount names its key and session to a store that is not closed */
	KV_VISITORS = 38, /* no body, or KV_VISITORS_LEVEL_8 -> who is connected, and what each has
			   * presented */
	KV_ENROL = 39,	  /* the cluster's key */
	KV_SECRET = 40,	  /* no body -> the cluster's key */
	KV_CLAIM = 41,	  /* a token's secret */
	KV_ACCESS = 42,	  /* grant, revoke or close, to the leader of group 0 */
	KV_FILE = 43,	  /* a user's file call */

	/* monitoring (observe/README.md) */
	KV_OBSERVE = 44, /* a topic -> JSON or text */
	KV_DIGEST = 45,	 /* of a mount (observe/recording/digest.h) -> no body */
	KV_VITALS = 46,	 /* seconds in digits, or no body -> the topic "vitals"; for users, too */

	/* scrubbing; bodies: kv/scrub_wire.h */
	KV_NODE_VOTE = 50, /* one-way, to the group's leader: kv_scrub_vote */
	KV_SCRUB = 51, /* {group | number of the scrub to start}* -> {group | kv_scrub}*, for the
			* groups that the node leads */

	/* quotas; bodies: kv/volumes.h */
	KV_NODE_VOLUMES = 60, /* one-way, from the controller: kv_volume* */
	KV_VOLUME = 61,	      /* group u64 (0) | volume be16, to the controller -> kv_volume */

	KV_MEND = 70, /* one value for a damaged replica: kv/node/repair/mend_call.c */
	KV_ROTATE = 72, /* a step towards a new cluster key: kv/roster/rotation.h */

	/* from clients; bodies: kv/push_wire.h */
	KV_PUSH = 73,	/* one-way */
	KV_PACKED = 74, /* -> as the request that it stands for; ERR_BUSY: a block is missing */
};

#define KV_WHO_OPERATOR "operator" /* the caller may use the spare connections of a full node */

#define KV_OVER_QUOTA "quota" /* the body of an ERR_NOSPACE that means ERR_QUOTA */

struct kv_envelope {
	int err;
	uint32_t leader;
	uint64_t map_version;
	struct slice body;
};
void kv_envelope_encode(struct buf *out, int err, uint32_t leader, uint64_t map_version,
			struct slice body);
/* Only what stands before the body's bytes, for senders that have them elsewhere. */
void kv_envelope_head(struct buf *out, int err, uint32_t leader, uint64_t map_version,
		      size_t body_len);
int kv_envelope_decode(struct slice in, struct kv_envelope *out); /* ERR_PROTO */

struct kv_group_request { /* KV_EXEC, KV_READ, KV_ADMIN, ... */
	uint32_t group;
	struct slice body;
};
void kv_group_request_encode(struct buf *out, uint32_t group, struct slice body);
/* Only what stands before the body's bytes, for senders that have them elsewhere. */
void kv_group_request_head(struct buf *out, uint32_t group, size_t body_len);
int kv_group_request_decode(struct slice in, struct kv_group_request *out); /* ERR_PROTO */

void kv_stale_read_encode(struct buf *out, uint64_t max_stale_ns, struct slice part);
int kv_stale_read_decode(struct slice in, uint64_t *max_stale_ns, struct slice *part); /* ERR_PROTO */

struct kv_watch_request { /* KV_WATCH, KV_KEEP */
	uint64_t version; /* as the caller knows it; 0: absent */
	uint64_t wait_ns; /* the node bounds it: kv/replica/replica.h */
	struct slice key; /* not empty */
};
void kv_watch_request_encode(struct buf *out, const struct kv_watch_request *q);
int kv_watch_request_decode(struct slice in, struct kv_watch_request *out); /* ERR_PROTO */
void kv_watch_reply_encode(struct buf *out, uint64_t version);
int kv_watch_reply_decode(struct slice in, uint64_t *version); /* ERR_PROTO */

/* ---- status of a node ---- */

#define KV_STATUS_ACCESS      "access" /* without it, a node of 0.7.0 omits leases, door and refusals */
/* In place of the report: 0 | size of the disk | kv_account, if it has one. */
#define KV_REPORT_SPACE	      "space"
#define KV_STATUS_SPACE	      "space"  /* the caller needs no fresh figures of groups */
#define KV_STATUS_MEMBERS_MAX 5u
struct kv_group_status {
	uint32_t group, leader;
	uint8_t role; /* enum paxos_role */
	bool serving;
	uint64_t ballot, commit, applied, last, log_start, epoch;
	uint64_t keys, bytes; /* rough */
	uint64_t prepared, waiting, locks;
	uint64_t commands, conflicts, deadlocks;
	uint32_t member_count;
	uint32_t members[KV_STATUS_MEMBERS_MAX];
	uint64_t member_accepted[KV_STATUS_MEMBERS_MAX]; /* the leader's view */
	uint64_t member_silent_ns[KV_STATUS_MEMBERS_MAX];
	char note[96]; /* why it lags or does not serve; "" if fine */
};

enum kv_refusal {
	KV_REFUSED_NO_KEY,
	KV_REFUSED_UNKNOWN_KEY,
	KV_REFUSED_REVOKED, /* or the key of a forgotten node */
	KV_REFUSED_ROLE,
	KV_REFUSED_TOKEN,
	KV_REFUSED_SESSION, /* a client id of another pass */
	KV_REFUSED_HANDSHAKE,
	KV_REFUSED_SIZE,
	KV_REFUSED_TIME,
	KV_REFUSED_CROWD,
	KV_REFUSALS,
};
const char *kv_refusal_name(enum kv_refusal why); /* one word, as for JSON */

struct kv_node_status {
	uint32_t node;
	char address[256];
	char version[32];
	uint64_t pid, uptime_ns, rss_bytes;
	uint64_t wal_bytes, engine_disk_bytes, engine_memory_bytes;
	uint64_t sync_ns_last, sync_ns_max;
	uint64_t frames_in, frames_out, bytes_in, bytes_out, bad_frames;
	uint64_t disk_id, disk_total, disk_free; /* under the data directory; bytes; 0: not known */
	uint32_t group_count;
	struct kv_group_status *groups; /* owned after decode */
	bool has_leases;
	struct kv_lease_status leases;
	bool has_access;	       /* only with has_leases */
	uint8_t door;		       /* enum kv_door */
	uint64_t refused[KV_REFUSALS]; /* since the node's start */
};
void kv_node_status_encode(struct buf *out, const struct kv_node_status *s);
int kv_node_status_decode(struct slice in, struct kv_node_status *out); /* ERR_PROTO, ERR_NOMEM */
void kv_node_status_release(struct kv_node_status *s);

#endif
