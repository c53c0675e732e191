/* Measures each request of the kernel, for metrics, `paxfs top` and `paxfs slow`. */
#ifndef PAXFS_MOUNT_MOUNT_CALLS_H
#define PAXFS_MOUNT_MOUNT_CALLS_H

#include "base/metric.h"
#include "mount/mount_checked.h"
#include "mount/mount_internal.h"
#include "observe/recording/busy.h"

#define MOUNT_KINDS 48u /* FUSE opcodes; 0 stands for all that have no name */

struct mount_calls {
	struct metric_histogram times[MOUNT_KINDS]; /* these three: since the start */
	uint64_t read_bytes, written_bytes;
	struct digest_load window[MOUNT_KINDS]; /* since window_ns */
	uint64_t window_txns[DIGEST_TXNS];	/* at window_ns */
	uint64_t started_ns, window_ns;
	struct tracer tracer;
	struct busy busy;

	/* mount_digest.c */
	struct digest digest;
	struct fiber_group reporter; /* one fiber, or none */
	bool leaving;
	bool is_cut_off; /* no node answered the last digest */
	uint64_t lost_ns; /* when digest.lost rose */
	uint64_t mode_due_ns; /* when to read the mount table again */
	uint32_t target; /* index of the node to tell */

	/* mount_mapped.c */
	struct mount_mapped {
		fs_ino ino; /* 0: a free place */
		uint64_t written_ns;
		bool warned;
	} mapped[DIGEST_MAPPED_MAX]; /* the files written last */
	uint32_t mapped_turn;	     /* index of the node to ask */

	struct mount_checked checked;
};

/* ---- mount_calls.c ---- */
const char *mount__kind_name(uint32_t kind); /* NULL: no call counts as this one */
void mount__calls_new(struct mount *mt);
void mount__calls_free(struct mount *mt);
/* These: from the request's fiber. */
void mount__call_begin(struct mount_request *r);
const char *mount__call_name(void); /* the first one in the request, or NULL */
void mount__call_found(const struct fs_attr *a); /* under the request's name */
void mount__call_missed(void);			 /* a LOOKUP has found nothing */
void mount__call_moved(uint64_t read_bytes, uint64_t written_bytes);
void mount__call_end(struct mount_request *r);

/* ---- mount_digest.c ---- */
const struct digest *mount__digest(struct mount *mt); /* borrowed */
void mount__digest_encode(struct mount *mt, struct buf *out);
void mount__digest_start(struct mount *mt);
void mount__digest_stop(struct mount *mt); /* from the drainer */

/* ---- mount_mapped.c ---- */
void mount__mapped_write(struct mount *mt, fs_ino ino); /* the kernel writes a mapped page back */
void mount__mapped_put(const struct mount_calls *c, struct digest *g); /* as of g->now_ns */
void mount__mapped_check(struct mount *mt, uint64_t timeout_ns);       /* may ask one node, and log */

#endif
