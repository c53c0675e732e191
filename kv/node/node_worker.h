/* A thread that runs jobs in order, and gives each back to the loop. A wake-up is paid only when the
 * other side had nothing to do. */
#ifndef PAXFS_KV_NODE_WORKER_H
#define PAXFS_KV_NODE_WORKER_H

#include "kv/work.h"
#include "net/loop.h"

struct kv_worker;

int kv_worker_new(struct loop *l, const char *name, struct kv_worker **out); /* ERR_NOMEM, ERR_IO */
void kv_worker_push(struct kv_worker *w, struct kv_work *job);		     /* loop thread */
size_t kv_worker_pending(const struct kv_worker *w); /* pushed and not done; loop thread */
/* For how long calls of this have found jobs pending, and none has come back. Loop thread. */
uint64_t kv_worker_stall_ns(struct kv_worker *w, uint64_t now_ns);

/* Runs what was pushed, ends the thread, calls what is left of done. Loop thread; takes NULL. */
void kv_worker_free(struct kv_worker *w);

#endif
