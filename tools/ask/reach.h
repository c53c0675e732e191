/* Which nodes of a store answer, and whether its groups have a majority: for `status`, and for
 * whoever has to say why the store does not do its work. */
#ifndef PAXFS_TOOLS_ASK_REACH_H
#define PAXFS_TOOLS_ASK_REACH_H

#include "kv/kv.h"
#include "net/loop.h"
#include "observe/health/reach_judge.h"

#define REACH_WAIT_NS NS_PER_S /* for one node's answer */

/* kv_ask_all() with probes, and with the transport and the wait of @w. */
int reach_all(const struct reach_way *w, uint8_t type, struct slice body, struct kv_answers *all);
/* True, after a pause: @err says that no node answers, and w->retry_ns have not passed since
 * @begin_ns. The two functions below try again in this way. */
bool reach_tries_again(const struct reach_way *w, uint64_t begin_ns, int err);
/* Asks the endpoints for the layout, from a fiber. ERR_UNREACHABLE, with each endpoint's reason;
 * ERR_NOT_READY: not initialised; ERR_ACCESS, ERR_UNTRUSTED; ERR_INTERRUPTED.
 * @out has to be released after 0 only. */
int reach_layout(const struct reach_way *w, struct kv_layout *out, struct msg *m);
/* The same, and then all nodes for their status, at the same time. 0, also when few answer. */
int reach_ask(const struct reach_way *w, struct reach *out, struct msg *m);
void reach_release(struct reach *r);

#endif
