/* The stacks of this process's other threads, as text. One thread at a time may call these.
 *
 *     thread 4711 apply, state S in futex_wait
 *         libc.so.6+0x885d7 pthread_cond_wait
 *         paxfs+0x9c1f3
 */
#ifndef PAXFS_OBSERVE_RECORDING_STACKS_H
#define PAXFS_OBSERVE_RECORDING_STACKS_H

#include "base/buf.h"

#define STACKS_OWN_FRAME "    paxfs+0x" /* begins the line of a frame in the program itself */

/* Could a signal make calls on files in @dir fail? So it is with FUSE and network file systems. */
bool stacks_endanger(const char *dir);

/* Waits up to @wait_ms for the threads. Without @signals it lists only their states. */
void stacks_take(bool signals, unsigned wait_ms, struct buf *out);
/* A thread that waits for a disk answers only when the disk has. This appends such answers. */
void stacks_take_late(struct buf *out);

#endif
