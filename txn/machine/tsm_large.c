/* Large commits, the coordinator's side. It has no own part, and the client collects the votes. From the
 * decision on, tsm_coordinator.c treats it like any other. In the store: C | id -> OPEN, false, the
 * commit's stamp or 0, the BEGIN command. */
#include "txn/machine/tsm_internal.h"

static void record_put(struct tsm *t, const struct coord *c)
{
	CHECK((c->state == COORD_OPEN) == (c->stamp == 0));
	buf_reset(&t->enc);
	enc_u64(&t->enc, COORD_OPEN);
	enc_bool(&t->enc, false);
	enc_u64(&t->enc, c->stamp);
	enc_bytes(&t->enc, c->command.bytes);
	txn__store_put(t, TXN_TABLE_TXN, txn__key_id(t, 'C', c->id), buf_slice(&t->enc));
}

/* If this group gets pieces, it stands among the parts once more, and sends itself messages. */
static struct coord *large_new(struct tsm *t, struct slice bytes, const struct command *cmd)
{
	struct coord *c = txn__coord_add(t, cmd->id, COORD_OPEN);
	uint32_t group, pieces;
	struct dec d;

	if (txn__command_keep(t, &c->command, bytes) != 0)
		txn__fail(t, ERR_NOMEM);
	c->age = cmd->age;
	c->parts = mem_must_alloc((cmd->groups + 1) * sizeof(*c->parts));
	c->parts[c->part_count++].group = t->cfg.group;
	dec_init(&d, cmd->body);
	while (txn__dec_share(&d, &group, &pieces))
		c->parts[c->part_count++] =
			(struct part_ref){.group = group, .writes = true, .pieces = pieces};
	CHECK(c->part_count == cmd->groups + 1);
	return c;
}

static struct coord *open_one(struct tsm *t, struct txn_id id)
{
	struct coord *c = txn__coord_find(t, id);

	return c && c->state == COORD_OPEN ? c : NULL;
}

void txn__on_begin(struct tsm *t, struct slice bytes, const struct command *cmd)
{
	struct coord *c = open_one(t, cmd->id);

	if (t->cfg.group != TSM_LARGE_GROUP) {
		txn__answer(t, cmd->id, ERR_PROTO, 0);
		return;
	}
	if (!c) {
		if (!txn__client_admits(t, cmd))
			return;
		txn__coord_refused(t, cmd->id); /* a request with this id, that only the leader knows */
		if (t->pins.hold != HOLD_FREE) { /* a snapshot waits for those that run */
			txn__finish_status(t, cmd->id, (struct slice){0}, ERR_BUSY);
			return;
		}
		c = large_new(t, bytes, cmd);
		record_put(t, c);
	}
	txn__arm(t, &c->due_ns, TSM_SILENCE_NS);
	txn__answer(t, c->id, 0, 0);
}

static void commit(struct tsm *t, struct coord *c, uint64_t stamp)
{
	CHECK(c->state == COORD_OPEN && stamp > 0);
	c->state = COORD_COMMITTED;
	c->stamp = stamp;
	c->tries = 0;
	txn__arm(t, &c->due_ns, t->cfg.resend_ns);
	record_put(t, c);
	(void)txn__evaluate_nothing(t, stamp);
	txn__finish(t, c->id, c->home, buf_slice(&t->reply));
	for (uint32_t i = 1; i < c->part_count; i++)
		txn__decision_send(t, c->parts[i].group, c->id, true, stamp);
	t->stats.commits++;
}

void txn__on_commit(struct tsm *t, const struct command *cmd)
{
	struct coord *c = open_one(t, cmd->id);

	if (c) {
		commit(t, c, cmd->stamp);
	} else if (txn__client_admits(t, cmd)) { /* it never began, and now it never will */
		txn__finish_status(t, cmd->id, (struct slice){0}, ERR_CANCELED);
		txn__coord_refused(t, cmd->id);
	}
}

void txn__large_silent(struct tsm *t, const struct coord *c)
{
	struct buf b = BUF_INIT;

	txn__enc_cancel(&b, c->id, ERR_CANCELED, 0);
	txn__propose(t, &b);
}

void txn__large_load(struct tsm *t, struct slice begin, struct txn_id id, uint64_t stamp)
{
	struct command cmd;
	struct coord *c;

	if (txn__command_decode(begin, &cmd) != 0 || cmd.kind != CMD_BEGIN || !txn_id_eq(cmd.id, id)) {
		txn__fail(t, ERR_CORRUPT);
		return;
	}
	c = large_new(t, begin, &cmd);
	c->stamp = stamp;
	if (stamp)
		c->state = COORD_COMMITTED;
}
