/* Worker threads that encrypt, decrypt and write bulk data for a loop (README.md, "Workers").
 * All functions run on the loop's thread. */
#ifndef PAXFS_NET_OFFLOAD_H
#define PAXFS_NET_OFFLOAD_H

#include "base/work_item.h"

struct counted;
struct loop;

/* Lets the TLS connections of @l use workers, which start when first needed and end in loop_free().
 * Once only. 0 or a code. */
int net_use_workers(struct loop *l);

/* Until the next call, net_send() may keep a reference to @memory instead of copying a last part that
 * lies in it. It drops that reference on the loop, before on_close. Borrows @memory; takes NULL. */
void net_lend(struct loop *l, struct counted *memory);

/* ---- inside net/ ---- */

#define OFFLOAD_THREADS	  4u		 /* the loop is full before more would be */
#define OFFLOAD_BYTES_MIN (128u * 1024u) /* fewer are not worth two wake-ups */

struct offload;

struct offload_job { /* begins as zeros; its owner sets the functions, and may use it many times */
	void (*run)(struct offload_job *j);  /* on any thread; must not block */
	void (*done)(struct offload_job *j); /* from the loop, never from inside a call below */
	bool active; /* from offload_start() until just before `done`, or until offload_finish() */

	struct work_queue *worker; /* of its last run */
	struct work_item item;
};

void offload_start(struct offload *o, struct offload_job *j); /* borrows @j while it is active */
/* Waits until the active job has run, or runs it here if it has not begun. `done` is not called. */
void offload_finish(struct offload_job *j);
void offload_free(struct offload *o); /* no job may be active; takes NULL */

#endif
