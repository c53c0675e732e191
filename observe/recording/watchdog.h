/* A thread that keeps the stacks of the last hour: every five minutes, when a thread stalls, and when
 * somebody asks. One for each process. The loop's thread calls all of these; none of them waits. */
#ifndef PAXFS_OBSERVE_RECORDING_WATCHDOG_H
#define PAXFS_OBSERVE_RECORDING_WATCHDOG_H

#include "base/buf.h"

#define WATCHDOG_BEAT_MS 250u

struct watchdog;

struct watchdog *watchdog_new(const char *data_dir); /* NULL: no thread */
void watchdog_free(struct watchdog *w);		     /* waits for the thread; takes NULL */

/* The loop lives. @stalled is static and names another thread that does not, or is NULL. */
void watchdog_beat(struct watchdog *w, const char *stalled);

/* Appends all stacks, if the last ones are fresh. Else it orders them: ERR_BUSY. ERR_NOMEM. */
int watchdog_read(struct watchdog *w, struct buf *out);

#endif
