/* tsm_command.c: commands and messages, decoded. Part of tsm_internal.h. */
#ifndef PAXFS_TXN_TSM_COMMAND_INTERNAL_H
#define PAXFS_TXN_TSM_COMMAND_INTERNAL_H

#include "txn/machine/tsm.h"
#include "txn/machine/tsm_id_internal.h"

#define TSM_LAZY_MAX 64u /* ENDs and FORGETs that share a command */

struct lazy;

enum command_kind {
	CMD_REQUEST = 1,
	CMD_CANCEL,
	CMD_CLOSE,
	CMD_FLOOR,
	CMD_PREPARE,
	CMD_OUTCOME,
	CMD_FORGET,
	CMD_DECIDE,
	CMD_END,
	CMD_DROP, /* a waiting anonymous request, by its place */
	CMD_OWN,  /* only in the queue: the own part of a transaction that is coordinated here */
	CMD_BEGIN,
	CMD_PIECE,
	CMD_COMMIT,
	CMD_AWAIT,
	CMD_STEP,
	CMD_PIN,
	CMD_MOVE,
	CMD_CLAIM,
	CMD_RELEASE,
	CMD_RESOLVE,
	CMD_LAST = CMD_RESOLVE,
};

constexpr uint32_t KIND_STAGED = 32; /* level 9: a flag in the kind of REQUEST, PREPARE and VOTE */
static_assert(CMD_LAST < KIND_STAGED && (KIND_STAGED | CMD_PREPARE) < 40, "40 is the CHECK of kv/");

struct request_part {
	uint32_t group;
	bool writes;
	struct slice body;
};

struct command { /* decoded; which fields count depends on the kind */
	enum command_kind kind;
	struct txn_id id;
	bool lock_only, staged, commit;
	uint64_t mark, age, lock, stamp, number;
	uint64_t whole;	 /* PIECE: the sequence of its large commit */
	uint32_t pieces; /* STEP */
	uint16_t place;	 /* CLAIM; RELEASE, whose `number` is the sequence of the claim */
	uint32_t groups, last_group; /* BEGIN: of those in its body */
	uint32_t coordinator, index, notify; /* notify: group + 1; 0: nobody */
	int why;
	struct tsm_pin_command pin;
	struct tsm_move_command move;
	struct slice home, body; /* body: PREPARE's part, DECIDE's reply */
	struct request_part parts[TXN_GROUPS_MAX];
	uint32_t part_count;
	struct txn_id ids[TSM_LAZY_MAX];
	uint32_t id_count;
};

int txn__command_decode(struct slice bytes, struct command *c); /* ERR_PROTO */
int txn__reply_open(struct slice reply, struct dec *d);		/* ERR_PROTO, or its status */
int txn__command_kind(struct slice bytes);			/* 0 when malformed */
void txn__enc_prepare(struct buf *b, const struct command *c);
void txn__enc_outcome(struct buf *b, struct txn_id id, bool commit, uint64_t stamp,
		      uint32_t coordinator);
void txn__enc_resolve(struct buf *b, struct txn_id id, uint64_t stamp, uint32_t coordinator);
void txn__enc_ids(struct buf *b, enum command_kind kind, const struct lazy *l);
void txn__enc_decide(struct buf *b, struct txn_id id, bool commit, uint64_t stamp,
		     struct slice reply);
void txn__enc_cancel(struct buf *b, struct txn_id id, int why, uint32_t notify);
void txn__enc_drop(struct buf *b, uint64_t slot, uint32_t index);
void txn__enc_own(struct buf *b, struct txn_id id);
void txn__enc_step(struct buf *b, struct txn_id id, bool commit, uint64_t stamp, uint32_t pieces);
bool txn__dec_share(struct dec *d, uint32_t *group, uint32_t *pieces); /* next in BEGIN's body */

enum message_kind {
	MSG_PREPARE = 1,
	MSG_VOTE,
	MSG_DECISION,
	MSG_ACK,
	MSG_END,
	MSG_ASK,
	MSG_PROBE,     /* to the coordinator of `id` */
	MSG_PROBE_ON,  /* to a participant of `id` that has not voted */
	MSG_CANCEL,    /* to the coordinator of `id`: it is the victim */
	MSG_RESOLVE,   /* stamp: of the staged record */
	MSG_RESOLVED,  /* stamp: of the commit, if the sender has carried it out; else 0 */
	MSG_LAST = MSG_RESOLVED,
};

struct probe {
	struct txn_id initiator;
	uint32_t initiator_group; /* its coordinator */
	uint64_t initiator_lock, serial;
	uint32_t hops;
	struct txn_id victim; /* the youngest so far */
	uint64_t victim_age;
	uint32_t victim_group;
};

struct message {
	enum message_kind kind;
	uint32_t from;
	struct txn_id id;
	bool commit, lock_only;
	bool staged; /* PREPARE; VOTE, whose stamp then is the sender's fence */
	uint64_t stamp, age, lock;
	uint32_t pieces; /* DECISION: that the group has of a large commit */
	int why;
	struct slice body; /* PREPARE: the part, VOTE and RESOLVED: the reply */
	struct probe probe;
};

void txn__enc_message(struct buf *b, const struct message *m);
int txn__message_decode(struct slice bytes, struct message *m); /* ERR_PROTO */

#endif
