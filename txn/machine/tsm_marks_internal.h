/* Change marks and queries, for the other files of this folder. */
#ifndef PAXFS_TXN_TSM_MARKS_INTERNAL_H
#define PAXFS_TXN_TSM_MARKS_INTERNAL_H

#include "txn/machine/tsm.h"

struct period { /* the stamps in (after, upto] */
	uint64_t after, upto;
};

#define PERIOD_ALWAYS ((struct period){0, UINT64_MAX})

struct mark_hints;

struct marks {
	bool allowed;
	uint64_t since; /* all later changes have their marks; 0: the group makes none */
	/* The present pass of the sweep, and the next one, free values that were replaced then. */
	struct period sweep[2];

	/* Replicas may differ in these. */
	uint64_t opened_clock;
	struct mark_hints *hints; /* NULL until a write needs them */
};

/* ---- tsm_marks.c ---- */
void txn__marks_begin(struct tsm *t, uint64_t stamp); /* for each new pin */
void txn__marks_save(struct tsm *t);
void txn__marks_load(struct tsm *t); /* after t->last */
void txn__mark_write(struct tsm *t, struct slice key, bool creates, uint64_t stamp);
void txn__mark_import(struct tsm *t, uint32_t place);
/* Narrows the places [*@from, *@to) to the first run that may have changed in @p. False: there is
 * none, or the store has failed. */
bool txn__marks_narrow(struct tsm *t, struct period p, uint32_t *from, uint32_t *to);
/* False: no write has created the block @key since the pin at @stamp. */
bool txn__block_may_be_new(const struct tsm *t, struct slice key, uint64_t stamp);
uint32_t txn__key_in_place(struct slice key); /* the place whose range has @key */

/* ---- tsm_pins.c ---- */
uint32_t txn__pins_below(const struct tsm *t, uint64_t stamp); /* how many */

/* ---- tsm_history.c ---- */
uint32_t txn__history_place(struct slice kept);
/* Calls @fn for each old value of the keys [@from, @to), in order, until it returns false. Pins with
 * @written <= stamp < @until see that value. @bytes have been read for it. Returns as the store does. */
typedef bool txn_history_fn(void *ctx, struct slice key, uint64_t written, uint64_t until,
			    bool is_undated, size_t bytes);
int txn__history_scan(struct tsm *t, struct slice from, struct slice to, txn_history_fn *fn,
		      void *ctx);

/* ---- tsm_query.c ---- */
int txn__query_export(struct tsm *t, struct dec *d); /* as txn__pins_read */

#endif
