/* The tally of a group (engine.md, "The tally"): for each table, the number of its records and the
 * sum of their hashes. Commits keep it, so it shows whether a scan has seen all records.
 *
 * A group has none before its first count, or an install of a state that has one. Versions up to
 * 0.4.0 must never open the engine after that. */
#ifndef PAXFS_KV_ENGINE_TALLY_H
#define PAXFS_KV_ENGINE_TALLY_H

#include "kv/engine/engine.h"

enum engine_tally_state { /* stored and sent: never renumber */
	TALLY_NONE,
	TALLY_LOST,    /* a commit could not read an old record; no scan passes until a count */
	TALLY_CHANGED, /* a recount has given another result, and no majority has confirmed it */
	TALLY_COUNTED,
	TALLY_TRUSTED, /* a majority had the same */
};

struct engine_tally {
	enum engine_tally_state state;
	struct engine_table_tally {
		uint64_t records, sum;
	} tables[TABLE_COUNT];
};

/* These three serve any thread. The era changes when anything but a commit changes the tally. */
enum engine_tally_state engine_tally_state(struct engine_group *g);
bool engine_has_tally(struct engine_group *g);
uint64_t engine_tally_era(struct engine_group *g);

/* Of the committed state; the group's writer. Returns engine_has_tally(). */
bool engine_tally_get(struct engine_group *g, struct engine_tally *out);
bool engine_tally_equal(const struct engine_tally *a, const struct engine_tally *b); /* tables */
uint64_t engine_tally_digest(const struct engine_tally *t); /* 0 exactly if @t is none, or lost */
/* In a batch: a get of @key would find nothing, so the commit need not look. */
void engine_tally_absent(struct engine_group *g, enum engine_table t, struct slice key);
/* A majority had the same tally in @era. The writer, outside a batch. */
void engine_tally_trust(struct engine_group *g, uint64_t era);

/* A count of the committed state, which reads no blob and no cell. The writer calls new and finish,
 * outside a batch. The other functions may run on any one thread at a time, beside commits. */
struct engine_count;
int engine_count_new(struct engine_group *g, struct engine_count **out);
/* Reads about @budget bytes, and adds them to *read. ERR_BUSY: there is more. ERR_CORRUPT, ERR_IO. */
int engine_count_step(struct engine_count *c, uint64_t budget, uint64_t *read);
/* After the last step. ERR_CORRUPT: the count differs from the tally of its view. */
int engine_count_verify(const struct engine_count *c);
/* After the last step: the count and all commits since then become the tally. ERR_STALE: the era
 * has changed. */
int engine_count_finish(struct engine_count *c);
void engine_count_free(struct engine_count *c); /* takes NULL */
int engine_recount(struct engine_group *g);	/* all of these in one call */

/* Right after engine_check_new: the check first counts the whole state, and ends with ERR_CORRUPT
 * if that count differs from the tally. */
int engine_check_tally(struct engine_check *c);

#endif
