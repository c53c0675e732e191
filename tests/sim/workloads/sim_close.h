/* The load for `-o cache=close`: mounts with and without that option work on the same few files.
 *
 * A file is a set of *cells*: some 8-byte words of its data, its owner, its mode and its mtime. A
 * *change* gives one cell a value, mostly one that no other change has. The judge sees only calls
 * and their results. It knows nothing of buffers, and holds each mount to the contract:
 *
 *  - a change that fsync or close has acknowledged shows on all mounts, and on its own mount from
 * the moment when its call returned. Without the option, the call itself acknowledges it;
 *  - changes of one mount keep their order. Data never shows without the earlier changes through
 * the same handle;
 *  - a change shows before its mount's next unlock returns, or never. If the mount loses the lock,
 * the change shows before the next holder gets it, or never.
 */
#ifndef PAXFS_TESTS_SIM_WORKLOADS_SIM_CLOSE_H
#define PAXFS_TESTS_SIM_WORKLOADS_SIM_CLOSE_H

#include "tests/sim/workloads/sim_fs_internal.h"

#define CSIM_FILES 4u

enum { CSIM_WORDS = 7, CSIM_OWNER = CSIM_WORDS, CSIM_MODE, CSIM_MTIME, CSIM_CELLS };

struct csim_handle {
	struct fs_file *file; /* NULL: none */
	unsigned n;	      /* of its file */
	uint32_t mount;	      /* the incarnation */
	uint64_t opened;      /* a tick, which also names the handle */
	bool through;	      /* each call acknowledges its own change */
};

/* ---- sim_close.c ---- */
void csim_options(struct fsim_mount *m, struct fs_backend *b, struct fs_options *o);
int csim_exec(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r);
int csim_make_first(struct fsim_worker *w);
void csim_call(struct fsim_worker *w);
void csim_read_all(struct fsim_mount *m, struct fs *fs); /* from the last mount */

/* ---- sim_close_judge.c ---- */
uint64_t csim_tick(void); /* orders all calls and returns, also within one nanosecond */
/* Before the call. @value 0: zeros, or any time of a clock. */
void csim_change(const struct csim_handle *h, unsigned cell, uint64_t value);
void csim_accepted(const struct csim_handle *h, uint64_t since); /* its changes since that tick */
void csim_synced(const struct csim_handle *h, uint64_t invoked); /* fsync or close has succeeded */
/* What @mount has accepted before @tick is in the store by now, or will never be. */
void csim_settled(uint32_t mount, uint64_t tick);
void csim_unmounted(uint32_t mount); /* and it has reported no loss: that acknowledges all */
void csim_saw(const struct csim_handle *h, unsigned cell, uint64_t value, uint64_t invoked);
uint64_t csim_judge(void); /* looks judged */

#endif
