/* A census: the newest roster that any node has, and each node's report. It needs no majority. */
#ifndef PAXFS_TOOLS_ASK_CENSUS_H
#define PAXFS_TOOLS_ASK_CENSUS_H

#include "observe/health/census_judge.h"
#include "tools/ask/reach.h"

/* From a fiber; errors as of reach_layout(). */
int census_take(const struct reach_way *w, struct census **out, struct msg *m);
int census_of_reach(const struct reach_way *w, const struct reach *r, struct census **out);
int census_refresh(struct census *c);			 /* ERR_UNREACHABLE: nobody answers */
bool census_offer(struct census *c, struct slice papers); /* keeps their roster if it is newer */
char *census_addresses(const struct census *c);		 /* of those that answer; the caller's */
void census_free(struct census *c);			 /* takes NULL */
/* Asks those that answer; the caller releases the result. An interrupt is each node's error. */
struct kv_answers census_ask(const struct census *c, uint8_t type, struct slice body);

#endif
