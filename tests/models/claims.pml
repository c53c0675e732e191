/* Claims, batches and releases of a mount with cache=fsync (fs/claim/), beside another client.
 *
 * Each of two groups has one place with one key. A value is the set of changes that it contains, a bit
 * for each. A batch puts whole values, by two-phase commit; any other write adds its bit. A claim or a
 * release that was sent may execute at any later time, and again.
 *
 * What is left out, and why that is sound: README.md, "claims".
 */
#ifndef CALLS
#define CALLS 2
#endif
#ifndef CLAIMS
#define CLAIMS 2
#endif
#define FOREIGN 128		/* the change of the other client */

/* A mutant leaves one rule out. */
#define NO_DRAIN	1
#define BATCH_BY_PLACE	2
#define RELEASE_EARLY	3
#define KEEPS_ENTRIES	4
#define UNSURE		5
#define GOES_ON		6
#define READ_PASSES	7
#define REFUSAL_ENDS	8
#define UNKNOWN_STAYS	9
#define RELEASE_ANY	10
#define SYNC_EARLY	11
#ifndef MUTANT
#define MUTANT 0
#endif

mtype = { FREE, CLAIMING, HELD, RELEASING, IDLE, SENT, COMMITTED, REFUSED };

/* ---- groups ---- */
byte value[2];
byte claim[2], ended[2];	/* sequences: of the claim that stands, and of the last released one */
bool prepared[2], closed[2];

/* ---- the mount ---- */
mtype state[2] = FREE;
byte sequence[2], released[2];	/* of the last claim and the last release that it has sent */
byte entry[2];			/* the overlay */
bool fetched[2], dirty[2];
byte batch[2];			/* 0: the batch has no part in that place */
mtype outcome = IDLE;
byte through[2];		/* an ordinary write under way */
bool sure = true, broken;

/* ---- history ---- */
byte calls, returned[2], stored, missed;

#define QUEUED(p)	(dirty[p] || batch[p])
#define DRAINED		(!QUEUED(0) && !QUEUED(1))
#define MAY_CALL	(calls < CALLS && !broken && !through[0] && !through[1])
#define ANSWERS(p)	(state[p] == HELD && fetched[p] && (sure || MUTANT == UNSURE))
#define OPEN(p)		(!claim[p] && !prepared[p])
#define VOTED(p)	(!batch[p] || prepared[p])

/* The mount may die after any step, so the store must always have a prefix. */
inline store(bits) {
	stored = stored | ((bits) & (FOREIGN - 1));
	assert((stored & (stored + 1)) == 0);
	assert((stored & missed) == 0)
}

inline change(p) {
	entry[p] = entry[p] | (1 << calls);
	returned[p] = returned[p] | (1 << calls);
	dirty[p] = true
}

inline cut(p) {
	batch[p] = (dirty[p] -> entry[p] : 0);
	dirty[p] = false
}

inline release(p) {
	state[p] = RELEASING;
	released[p] = sequence[p];
	fetched[p] = fetched[p] && MUTANT == KEEPS_ENTRIES;
	entry[p] = (fetched[p] || dirty[p] -> entry[p] : 0)
}

inline drop(p) {
	batch[p] = 0;
	dirty[p] = false;
	fetched[p] = false;
	entry[p] = 0
}

/* A release needs no reason here: the claim may be wanted or unused at any time. */
#define MOUNT_STEPS(p) \
	:: d_step { state[p] == FREE && sequence[0] + sequence[1] < CLAIMS && MAY_CALL && sure -> \
		sequence[p]++; state[p] = CLAIMING } \
	:: d_step { state[p] == CLAIMING && claim[p] == sequence[p] -> state[p] = HELD } \
	:: d_step { state[p] == CLAIMING -> /* no answer */ \
		if :: MUTANT == UNKNOWN_STAYS -> state[p] = FREE :: else -> release(p) fi } \
	:: d_step { state[p] == HELD && !fetched[p] && claim[p] && !prepared[p] -> \
		entry[p] = value[p]; fetched[p] = true } \
	:: d_step { MAY_CALL && ANSWERS(p) -> change(p); calls++ } \
	:: d_step { MAY_CALL && state[p] == FREE && (DRAINED || MUTANT == NO_DRAIN) -> \
		through[p] = 1 << calls; calls++ } \
	:: d_step { state[p] == HELD && (!QUEUED(p) || MUTANT == RELEASE_EARLY) -> release(p) } \
	:: d_step { state[p] == RELEASING && ended[p] == sequence[p] -> state[p] = FREE }

#define GROUP_STEPS(p) \
	:: d_step { sequence[p] > ended[p] && OPEN(p) && !closed[p] -> claim[p] = sequence[p] } \
	:: d_step { released[p] > ended[p] || (MUTANT == RELEASE_ANY && released[p] && claim[p]) -> \
		ended[p] = released[p]; claim[p] = 0 } \
	:: d_step { outcome == SENT && !VOTED(p) && claim[p] -> prepared[p] = true } \
	:: d_step { outcome == SENT && !VOTED(p) -> /* no claim, no session, or no space */ \
		assert(claim[p] || closed[p]); \
		outcome = REFUSED; claim[p] = (MUTANT == REFUSAL_ENDS -> 0 : claim[p]) } \
	:: d_step { outcome == REFUSED && prepared[p] -> prepared[p] = false } \
	:: d_step { outcome == COMMITTED && prepared[p] -> \
		assert((value[p] & batch[p]) == value[p]); value[p] = batch[p]; prepared[p] = false } \
	:: d_step { through[p] && OPEN(p) -> \
		value[p] = value[p] | through[p]; store(through[p]); through[p] = 0 } \
	:: d_step { !sure && !closed[p] -> closed[p] = true; claim[p] = 0 }

/* A read of the mount, then a read and a write of the other client. That one may miss only lost changes. */
#define CLIENT_STEPS(p) \
	:: ANSWERS(p) && (value[p] & ~entry[p]) -> assert(false) \
	:: d_step { (OPEN(p) || MUTANT == READ_PASSES) && (returned[p] & ~value[p] & ~missed) -> \
		missed = missed | (returned[p] & ~value[p]); store(0) } \
	:: d_step { OPEN(p) && value[0] < FOREIGN && value[1] < FOREIGN -> value[p] = value[p] | FOREIGN }

/* The mount has let the place go, and yet others wait for it. */
#define LEAKED(p)	(claim[p] && state[p] == FREE)
#define SETTLED		(!prepared[0] && !prepared[1])
#define SYNCS		(!broken && (DRAINED || (MUTANT == SYNC_EARLY && outcome == IDLE)))

active proctype world()
{
	do
	MOUNT_STEPS(0)
	MOUNT_STEPS(1)
	GROUP_STEPS(0)
	GROUP_STEPS(1)
	CLIENT_STEPS(0)
	CLIENT_STEPS(1)
	:: d_step { MAY_CALL && ANSWERS(0) && ANSWERS(1) -> change(0); change(1); calls++ }
	:: d_step { outcome == IDLE && !DRAINED ->
		cut(0);
		if :: MUTANT != BATCH_BY_PLACE || !batch[0] -> cut(1) :: else fi;
		outcome = SENT }
	:: d_step { outcome == SENT && VOTED(0) && VOTED(1) ->
		outcome = COMMITTED; store(batch[0] | batch[1]) }
	:: d_step { outcome == COMMITTED && SETTLED -> batch[0] = 0; batch[1] = 0; outcome = IDLE }
	:: d_step { outcome == REFUSED && SETTLED -> outcome = SENT }
	:: d_step { (outcome == REFUSED || outcome == COMMITTED) && SETTLED ->	/* or it is unknown */
		drop(0); drop(1); outcome = IDLE; broken = MUTANT != GOES_ON }
	:: d_step { sure -> sure = false }
	:: SYNCS && ((returned[0] | returned[1]) & ~stored) -> assert(false)
	:: LEAKED(0) || LEAKED(1) -> assert(false)
	:: timeout -> break
	od;
	assert(DRAINED && state[0] == FREE && state[1] == FREE && !through[0] && !through[1])
}
