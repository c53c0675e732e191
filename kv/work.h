/* The head of a job for another thread. The code that makes a job embeds it; the driver that has the
 * thread fills it in. */
#ifndef PAXFS_KV_WORK_H
#define PAXFS_KV_WORK_H

#include <stdbool.h>

#include "base/list.h"

struct kv_work { /* embedded in the job; owned by the worker from push until done is called */
	void (*run)(struct kv_work *w);	 /* on the worker's thread */
	void (*done)(struct kv_work *w); /* on the loop; may free it */
	STAILQ_ENTRY(kv_work) link;
	bool unhurried; /* `done` may wait until the next job has run: it saves a wake-up */
};

STAILQ_HEAD(kv_work_list, kv_work);

#endif
