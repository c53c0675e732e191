/* The return addresses of an interrupted thread, from inside its signal handler. */
#ifndef PAXFS_OBSERVE_RECORDING_UNWIND_H
#define PAXFS_OBSERVE_RECORDING_UNWIND_H

#include <ucontext.h>

#define UNWIND_FRAMES_MAX 48

void unwind_prepare(void); /* before the first signal */
/* Returns their number; the first is where the thread stands. Later ones may be any data from the
 * stack: show only those that point into a loaded file. Changes errno. */
int unwind(const ucontext_t *c, void *out[UNWIND_FRAMES_MAX]);

#endif
