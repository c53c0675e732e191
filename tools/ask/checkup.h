/* Asks the nodes for all that observe/health/ judges by. It needs the role user, and no majority. */
#ifndef PAXFS_TOOLS_ASK_CHECKUP_H
#define PAXFS_TOOLS_ASK_CHECKUP_H

#include "observe/health/health.h"
#include "tools/ask/census.h"

struct checkup {
	uint64_t backup_age_s_max; /* the caller may set it; see struct health_facts */
	struct health_elections elections;
	struct reach reach;
	struct census *census; /* or NULL */
	struct health health;
};

/* From a fiber; errors as of reach_layout(). @out is zeroed, and needs a release after 0 only.
 * While a leader changes, it asks again for up to HEALTH_ELECTION_NS. */
int checkup_take(const struct reach_way *w, uint32_t window_s, struct checkup *out, struct msg *m);
void checkup_release(struct checkup *c);
/* Asks each node that has answered in @r. @out is zeroed, and needs a release. ERR_INTERRUPTED. */
int checkup_ask_vitals(const struct reach_way *w, const struct reach *r, uint32_t window_s,
		       struct kv_answers *out);

#endif
