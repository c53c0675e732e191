/* Calls of one mount whose changes return before they are durable. Whenever the mount dies, the
 * store must have a prefix of its changes. Calls that overlap in time may have any order.
 *
 * v->name:
 *  "no prefix"    the store got a change before an earlier one, or without it
 *  "not durable"  a sync succeeded while the store lacked an earlier change
 *  "seen early"   another client saw a change that the store lacked
 *  "stale"        another client missed a change that had returned, and that was not lost
 *  "refused"      the store has a change whose call failed
 *  "goes on"      a change or a sync succeeded after the mount had reported a loss
 *  "unfit"        a call returns before it begins, or a look names no change
 */
#ifndef PAXFS_TESTS_CHECK_PREFIX_H
#define PAXFS_TESTS_CHECK_PREFIX_H

#include "tests/check/history.h"
#include "tests/check/verdict.h"

enum prefix_kind {
	PREFIX_CHANGE,
	PREFIX_SYNC,   /* fsync, or an unmount */
	PREFIX_LOSS,   /* the mount says that it has dropped changes */
	PREFIX_SEEN,   /* another client looks for a change, and finds it */
	PREFIX_MISSED, /* or does not */
};

struct prefix_event {
	enum prefix_kind kind;
	uint64_t invoke_ns, return_ns; /* HISTORY_NEVER: it did not return */
	enum history_outcome outcome;
	/* Of a change: since when the store has it. HISTORY_NEVER: it is lost; 0: nobody knows
	 * when. */
	uint64_t stored_ns;
	size_t change;	  /* of a look: an index into the events */
	const char *what; /* for the verdict; borrowed, may be NULL */
};

/* @events may have any order. Takes time quadratic in @count. */
void prefix_check(const struct prefix_event *events, size_t count, struct verdict *v);

#endif
