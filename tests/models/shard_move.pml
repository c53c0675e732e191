/* A range that moves between two groups, there and back (txn/machine/tsm_move.c, kv/catalog/shard_mover.c).
 *
 * The range has one key, a counter. A step is one command in the log of one group. Movers keep nothing,
 * so they are no processes here: once any of them could have sent a command, that command may execute
 * at any later time, and any number of times. The same goes for the sequences of the client.
 *
 * A position is 0 before the first copy, else 1 + the number of journal entries that the target has.
 *
 * What is left out, and why that is sound: README.md, "shard_move".
 */
#ifndef MOVES
#define MOVES 2
#endif
#ifndef SEQUENCES
#define SEQUENCES 2
#endif
#ifndef PAGES
#define PAGES 1			/* under way at once */
#endif
#define NOBODY 9

mtype = { NONE, GIVING, FROZEN, GIVEN, LEFT, TAKING, TAKEN, ABORTED, PREPARED, DONE, REFUSED };

/* ---- groups ---- */
byte id[2];			/* struct tsm_move */
mtype state[2] = NONE;
bool cleaning[2], owns[2];
byte value[2];
byte position[2];		/* of a source: the journal's head; of a target: where the next page begins */
bool locked[2];			/* by a prepared write */

/* ---- the roster, and what a mover may have seen of each move ---- */
byte moves, map;
bool running;
byte source[MOVES + 1];
byte confirmed[MOVES + 1];	/* the highest position that the target has told */
bool given[MOVES + 1], taken[MOVES + 1], switched[MOVES + 1], aborted[MOVES + 1];
byte page_id[PAGES], page_from[PAGES], page_to[PAGES], page_value[PAGES];

/* ---- the client: it adds 1, and asks any group ---- */
byte sequences;
byte asked[SEQUENCES];
mtype kept[SEQUENCES] = NONE;	/* by the group that was asked */
mtype heard = DONE;		/* for the last sequence */
byte lessor = NOBODY, leased;

/* ---- history ---- */
byte wanted, written;

#define S(m) source[m]
#define T(m) (1 - source[m])
#define is(g, m, st) (id[g] == (m) && state[g] == (st))
#define gives(g) (state[g] == GIVING || state[g] == FROZEN)
#define serves(g) (owns[g] && state[g] != FROZEN)

#ifdef MUTANT_OLD_IDS
#define is_new(g, m) ((m) != id[g])
#else
#define is_new(g, m) ((m) > id[g])
#endif
#ifdef MUTANT_BEGIN_UNCLEAN
#define may_begin(g, m) is_new(g, m)
#else
#define may_begin(g, m) (is_new(g, m) && !cleaning[g])
#endif
#ifdef MUTANT_NO_RECALL
#define recalled(g) true
#else
#define recalled(g) (lessor != (g))
#endif
#ifdef MUTANT_FROZEN_FACTS
#define tells(g) owns[g]
#else
#define tells(g) serves(g)
#endif
#ifdef MUTANT_GIVE_LOCKED
#define drained(g) true
#else
#define drained(g) (!locked[g])
#endif
#ifdef MUTANT_GIVE_EARLY
#define caught_up(m) (confirmed[m] > 0)
#else
#define caught_up(m) (confirmed[m] >= position[S(m)])
#endif
#ifdef MUTANT_GIVE_THAWED
#define is_frozen(g) gives(g)
#else
#define is_frozen(g) (state[g] == FROZEN)
#endif
#ifdef MUTANT_ABORT_GIVEN
#define undecided(g) (gives(g) || state[g] == GIVEN)
#else
#define undecided(g) gives(g)
#endif
#ifdef MUTANT_ANY_PAGE
#define fits(p) true
#else
#define fits(p) (page_from[p] == position[T(page_id[p])])
#endif
#ifdef MUTANT_TAKE_FROZEN
#define may_take(m) (given[m] || is(S(m), m, FROZEN))
#else
#define may_take(m) given[m]
#endif
#ifdef MUTANT_DISCARD_UNASKED
#define may_discard(m) true
#else
#define may_discard(m) aborted[m]
#endif

/* A read, plain or from a lease, may come at any moment. It waits for locks. */
#define is_fresh(g) (!owns[g] || value[g] == written)
#define has_all(g) (value[g] == written && !cleaning[g])
inline check() {
	assert(!owns[0] || !owns[1]);
	assert(is_fresh(0) && is_fresh(1));
	assert(lessor == NOBODY || leased == written);
	assert(written <= wanted);
	assert(owns[0] || owns[1] || (state[T(moves)] == TAKING && has_all(T(moves))))
}

inline write(g) {
	value[g]++; written++;
	if :: gives(g) -> position[g]++ :: else fi
}

inline refuse(s) {
#ifndef MUTANT_REFUSAL_FORGOTTEN
	kept[s] = REFUSED;
#endif
	if :: s + 1 == sequences -> heard = REFUSED :: else fi
}

inline enter(g, m, st) {
	id[g] = m; state[g] = st; position[g] = (st == GIVING)
}

#define STEP(guard, body) :: d_step { guard -> body; check() }

#define MOVE_STEPS(m) \
	/* START, FREEZE, GIVE, ABORT, LEAVE */ \
	STEP(m <= moves && may_begin(S(m), m) && owns[S(m)], enter(S(m), m, GIVING)) \
	STEP(is(S(m), m, GIVING) && recalled(S(m)), state[S(m)] = FROZEN) \
	STEP(id[S(m)] == m && is_frozen(S(m)) && drained(S(m)) && caught_up(m), \
	     enter(S(m), m, GIVEN); owns[S(m)] = false; given[m] = true) \
	STEP(m <= moves && (is_new(S(m), m) || (id[S(m)] == m && undecided(S(m)))), \
	     owns[S(m)] = owns[S(m)] || is(S(m), m, GIVEN); enter(S(m), m, ABORTED); aborted[m] = true) \
	STEP(switched[m] && is(S(m), m, GIVEN), state[S(m)] = LEFT; cleaning[S(m)] = true) \
	/* EXPECT, TAKE, DISCARD */ \
	STEP(m <= moves && may_begin(T(m), m) && !owns[T(m)], enter(T(m), m, TAKING)) \
	STEP(may_take(m) && is(T(m), m, TAKING), \
	     enter(T(m), m, TAKEN); owns[T(m)] = true; taken[m] = true) \
	STEP(m <= moves && may_discard(m) && (is_new(T(m), m) || is(T(m), m, TAKING)), \
	     enter(T(m), m, ABORTED); cleaning[T(m)] = true)

/* A mover reads a page at a position that the target has told; IMPORT. */
#define EXPORT(p, g, from) \
	STEP(gives(g) && from <= confirmed[id[g]] && from < position[g], \
	     page_id[p] = id[g]; page_from[p] = from; page_value[p] = value[g]; \
	     page_to[p] = (from -> position[g] : 1))
#define PAGE_STEPS(p) \
	EXPORT(p, 0, 0) EXPORT(p, 0, 1) EXPORT(p, 0, 2) EXPORT(p, 0, 3) \
	EXPORT(p, 1, 0) EXPORT(p, 1, 1) EXPORT(p, 1, 2) EXPORT(p, 1, 3) \
	STEP(is(T(page_id[p]), page_id[p], TAKING) && fits(p), \
	     value[T(page_id[p])] = page_value[p]; position[T(page_id[p])] = page_to[p]; \
	     if :: page_to[p] > confirmed[page_id[p]] -> confirmed[page_id[p]] = page_to[p] :: else fi)

/* A request is refused or prepared; a prepared one commits when its lease is recalled. */
#define SEQUENCE_STEPS(s) \
	STEP(s < sequences && kept[s] == NONE && !serves(asked[s]), refuse(s)) \
	STEP(s < sequences && kept[s] == NONE && serves(asked[s]) && !locked[asked[s]], \
	     kept[s] = PREPARED; locked[asked[s]] = true) \
	STEP(kept[s] == PREPARED && lessor != asked[s], \
	     kept[s] = DONE; locked[asked[s]] = false; write(asked[s]); \
	     if :: s + 1 == sequences && heard == NONE -> heard = DONE :: else fi)

/* THAW, CLEAN; a lease; a new sequence */
#define GROUP_STEPS(g) \
	STEP(state[g] == FROZEN, state[g] = GIVING) \
	STEP(cleaning[g], cleaning[g] = false; value[g] = 0) \
	STEP(tells(g) && lessor == NOBODY, lessor = g; leased = value[g]) \
	STEP(heard != NONE && sequences < SEQUENCES, \
	     wanted = wanted + (heard == DONE); heard = NONE; asked[sequences] = g; sequences++)

active proctype world() {
	d_step { owns[0] = true; value[0] = 1; written = 1; wanted = 1 };
end:	do
	MOVE_STEPS(1)
	MOVE_STEPS(2)
#if MOVES > 2
	MOVE_STEPS(3)
#endif
	PAGE_STEPS(0)
#if PAGES > 1
	PAGE_STEPS(1)
#endif
	SEQUENCE_STEPS(0)
	SEQUENCE_STEPS(1)
#if SEQUENCES > 2
	SEQUENCE_STEPS(2)
#endif
	GROUP_STEPS(0)
	GROUP_STEPS(1)
	STEP(lessor != NOBODY, lessor = NOBODY; leased = 0)
	/* the roster: a move begins, switches and ends */
	STEP(!running && moves < MOVES, moves++; source[moves] = map; running = true)
	STEP(taken[moves] && !switched[moves], switched[moves] = true; map = T(moves))
	STEP(running && (is(S(moves), moves, LEFT) || is(T(moves), moves, ABORTED)), running = false)
	od
}
