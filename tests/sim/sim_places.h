/* Who owns each place, as the foremost replica of each group has applied it. None of this draws a random
 * number, so it watches every run. "Rule N" is one of docs/internals/shards.md. */
#ifndef PAXFS_TESTS_SIM_SIM_PLACES_H
#define PAXFS_TESTS_SIM_SIM_PLACES_H

#include "kv/roster/roster.h"
#include "txn/machine/tsm.h"

struct engine_group;

/* ---- sim_places.c ---- */

/* A key of DATA is written. True: its group owns it. Else it is a copy that a move makes or deletes. */
bool sim_places_on_write(const struct tsm *t, struct slice key);
void sim_places_on_entry(struct tsm *t); /* the running node may die here */
void sim_places_on_roster(const struct kv_roster *was, const struct kv_roster *is);
void sim_places_on_closed(uint64_t session); /* all groups are said to refuse it */

uint32_t sim_places_last_owner(uint32_t place); /* before any rescue */
uint32_t sim_places_hot(void);			/* one that was written lately */
bool sim_places_moving(void);			/* some group has not finished its move */
void sim_places_judge(void);			/* runs the world until all moves have ended */

/* ---- sim_places_audit.c: these read an engine, and know the formats of txn/ ---- */

/* Of the keys in the places [@from, @to) that a reader sees now. False: some are unreadable. */
bool sim_places_digest(struct engine_group *g, uint32_t from, uint32_t to, uint64_t *out);
/* A group without a move has nothing of places that it does not own, and its accounts are right. */
void sim_places_audit(struct engine_group *g, uint32_t group);

#endif
