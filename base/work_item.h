/* The head of a job for another thread (net/work_queue.h). The code that makes a job embeds it; the
 * driver that has the queue fills it in. */
#ifndef PAXFS_BASE_WORK_ITEM_H
#define PAXFS_BASE_WORK_ITEM_H

#include "base/list.h"

struct work_item {
	void (*run)(struct work_item *w);  /* on a thread of the queue */
	void (*done)(struct work_item *w); /* on the loop; may free it, or push it again */
	STAILQ_ENTRY(work_item) link;
	bool unhurried; /* `done` may wait until the next job has run: it saves a wake-up */
};

STAILQ_HEAD(work_list, work_item);

#endif
