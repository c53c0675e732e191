/* What a mount tells a node about itself: the body of KV_DIGEST. Pure. */
#ifndef PAXFS_OBSERVE_RECORDING_DIGEST_H
#define PAXFS_OBSERVE_RECORDING_DIGEST_H

#include "base/trace.h"

#define DIGEST_SIZE_MAX	   (48u * 1024u) /* fits an extended attribute */
#define DIGEST_CALLS_MAX   48u
#define DIGEST_DIRS_MAX	   16u
#define DIGEST_MAPPED_MAX  16u
#define DIGEST_FENCED_MAX  16u
#define DIGEST_RUNNING_MAX 32u
#define DIGEST_BUSY_NS	   NS_PER_S /* between two digests */
#define DIGEST_IDLE_NS	   (10 * NS_PER_S)
/* Of a mount's root. The kernel checks no permission for "system.", and so needs no store. */
#define DIGEST_XATTR "system.paxfs.digest"

struct digest_load {
	uint64_t calls, ns, read_bytes, written_bytes;
};
void digest_load_add(struct digest_load *sum, const struct digest_load *more);

enum digest_cache {
	DIGEST_INODES,
	DIGEST_INODE_BYTES,
	DIGEST_LEASE_OBJECTS,
	DIGEST_LEASE_BYTES,
	DIGEST_LEASE_HITS,
	DIGEST_CACHES,
};

enum digest_txn { /* the first two are levels; the others count since the mount began */
	DIGEST_TXN_OPEN,
	DIGEST_TXN_MEMORY_BYTES,
	DIGEST_TXN_COMMITS,
	DIGEST_TXN_CONFLICTS,
	DIGEST_TXN_ABORTS,
	DIGEST_TXN_UNKNOWN,
	DIGEST_TXN_COMMIT_NS, /* of all that committed */
	DIGEST_TXN_STAGED_BYTES,
	DIGEST_TXNS,
};

struct digest {
	char name[TRACE_PATH_SIZE], version[32];
	uint64_t instance; /* random; names one run of the mount */
	uint64_t session;
	uint64_t now_ns, uptime_ns; /* now_ns: on the clock of the records */
	uint64_t window_ns;	    /* in which the loads arose */
	uint64_t running, slow_total;
	bool idle, ended;
	uint64_t caches[DIGEST_CACHES];
	uint32_t call_count, dir_count, record_count, mapped_count;
	struct digest_call {
		char call[TRACE_WORD_SIZE];
		struct digest_load load;
	} calls[DIGEST_CALLS_MAX];
	struct digest_dir {
		uint64_t inode;
		char path[TRACE_PATH_SIZE];
		struct digest_load load;
	} dirs[DIGEST_DIRS_MAX];
	struct trace_record records[DIGEST_RUNNING_MAX + TRACE_KEPT];
	struct digest_mapped { /* a file that was written through a shared mapping */
		uint64_t inode, age_ns;
	} mapped[DIGEST_MAPPED_MAX];
	uint64_t txns[DIGEST_TXNS]; /* of `paxfs txn` */
	/* Changes that it has dropped, and how long ago. The age stays 0 while it is read-only. */
	uint64_t lost, lost_age_ns;
	uint32_t fenced_count;
	struct digest_fenced { /* a process that has lost locks, with one of them */
		uint64_t inode, start, end;
		uint32_t pid; /* 0: unknown */
		bool flock;
		char process[16], path[TRACE_PATH_SIZE];
	} fenced[DIGEST_FENCED_MAX];
	char cache[16]; /* the value of its option */
	bool read_only;
	uint64_t notify_full; /* the inode of a tree beyond the limit of -o notify; or 0 */
};

bool digest_has_txns(const struct digest *g); /* the mount has begun one */
void digest_encode(struct buf *out, const struct digest *g); /* leaves out records that do not fit */
int digest_decode(struct slice in, struct digest *out);	     /* ERR_PROTO, and @out is undefined */

#endif
