/* Meta, a source and a target by hand (txn_hand.h), and the steps of a mover between them. The source
 * owns the places 0 to 3, the target 4 to 7, and the places 1 and 2 move. */
#ifndef PAXFS_TESTS_LIB_TXN_MOVERS_H
#define PAXFS_TESTS_LIB_TXN_MOVERS_H

#include "tests/lib/txn_hand.h"

#define TXM_PLACES    8u
#define TXM_FROM      1u
#define TXM_TO	      3u
#define TXM_CLIENT    7u
#define TXM_FREEZE_MS 100u

struct txm_group {
	struct txh h;
	bool owned[2][TXM_PLACES]; /* by machine */
	struct buf reply;
	struct tsm_move_reply is; /* the last answer to a command of a move; points into `reply` */
};

struct txm {
	struct txm_group groups[3], *meta, *source, *target;
	uint64_t id, sequence, mark;
	uint64_t stamp; /* of the last vote, or of the last answer to HOLD */
	struct txn_mini m;
	struct txn_result r;
	struct buf page_reply;
	struct tsm_page page; /* the last one that was read */
};
extern struct txm txm;

void txm_setup(void);
void txm_teardown(void);
void txm_vacate_target(void);
void txm_turn_round(void); /* the next move leads back */

struct slice txm_key(uint32_t place, char kind, const char *name); /* valid for a few more calls */

/* These take txm.m, and return the status of the reply or vote; 1: there is none yet. */
struct buf txm_request(struct txm_group *g, uint64_t lock, bool lock_only);
int txm_apply(struct txm_group *g, struct buf command);
int txm_prepare(struct txm_group *g, uint64_t sequence);
int txm_read(struct txm_group *g, uint64_t pin); /* into txm.r; @pin 0: now */

int txm_put(struct txm_group *g, struct slice key, const char *value); /* NULL: deletes */
int txm_piece(uint64_t sequence); /* for the source, of the large commit 100 */
void txm_commit(struct txm_group *g, uint64_t sequence);
void txm_check_value(struct txm_group *g, uint64_t pin, struct slice key, const char *want);
int txm_pin_command(struct txm_group *g, enum tsm_pin_op op, uint64_t id, uint64_t number);
void txm_pin(uint64_t id, bool with_target);
bool txm_follow(struct txm_group *g, uint64_t ns); /* executes what its leader proposes then, if any */
void txm_settle(struct txm_group *g);

/* To the group that @op is for, with the body that belongs to it. */
int txm_tell(enum tsm_move_op op);
void txm_begin(void); /* START and EXPECT of the next move */
int txm_read_page(void);
void txm_catch_up(void);
void txm_give(void);
void txm_finish(void); /* from GIVEN to the end of the clean-up */

#endif
