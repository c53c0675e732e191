/* Texts of the last hour, in a ring of fixed size. Any thread. */
#ifndef PAXFS_OBSERVE_RECORDING_JOURNAL_H
#define PAXFS_OBSERVE_RECORDING_JOURNAL_H

#include <pthread.h>

#include "base/buf.h"

#define JOURNAL_SIZE   (1024u * 1024u) /* bytes; only those in use cost memory */
#define JOURNAL_SPAN_S 3600u

struct journal { /* static, with JOURNAL_INIT */
	pthread_mutex_t lock;
	uint64_t first, end;   /* positions, which only grow */
	uint64_t lack_until_s; /* until then, the hour lacks a text that had to make room */
	uint8_t bytes[JOURNAL_SIZE];
};
#define JOURNAL_INIT {.lock = PTHREAD_MUTEX_INITIALIZER}

uint64_t journal_now_s(void);
void journal_add(struct journal *j, uint64_t now_s, struct slice text); /* never allocates or logs */
/* Appends the texts, the oldest first. A first line says if the ring was too small for the hour. */
void journal_read(struct journal *j, uint64_t now_s, struct buf *out);

#endif
