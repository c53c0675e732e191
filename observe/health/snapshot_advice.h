/* What a full store says about its snapshots: which hold the most, and the command that frees that. */
#ifndef PAXFS_OBSERVE_HEALTH_SNAPSHOT_ADVICE_H
#define PAXFS_OBSERVE_HEALTH_SNAPSHOT_ADVICE_H

#include "kv/snapshots.h"

/* Adds the advice to @m, as far as it fits; a command is never cut. Adds nothing without a snapshot.
 * @all is measured, and gets another order. @endpoints go into the commands; may be NULL. Pure. */
void snapshot_advice_add(struct kv_snaps *all, const char *endpoints, struct msg *m);
/* The same from a fiber, after asking the store. Adds nothing if the store does not answer. */
void snapshot_advice_ask(struct kv_client *c, const char *endpoints, struct msg *m);

/* A mirror has kept @s, because it may have changes that the other site lacks. */
bool snapshot_is_only_copy(const struct kv_snap *s);

#endif
