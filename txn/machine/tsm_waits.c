/* Tells a driver what its requests wait for. Changes nothing. */
#include "txn/machine/tsm_internal.h"

#define LINE_STEPS_MAX 64u

bool tsm_command_id(struct slice command, uint64_t *client, uint64_t *sequence)
{
	int kind = txn__command_kind(command);
	struct dec d;

	dec_init(&d, command);
	(void)dec_u64(&d);
	*client = dec_u64(&d);
	*sequence = dec_u64(&d);
	return !d.err && (kind == CMD_REQUEST || kind == CMD_CANCEL || kind == CMD_PREPARE ||
			  kind == CMD_DECIDE || kind == CMD_PIECE || kind == CMD_COMMIT ||
			  kind == CMD_CLAIM || kind == CMD_RELEASE);
}

enum tsm_step tsm_message_id(struct slice message, uint64_t *client, uint64_t *sequence)
{
	struct message m;

	if (txn__message_decode(message, &m) != 0)
		return TSM_STEP_OTHER;
	*client = m.id.client;
	*sequence = m.id.sequence;
	switch (m.kind) {
	case MSG_PREPARE:
		return TSM_STEP_PREPARE;
	case MSG_VOTE:
		return TSM_STEP_VOTE;
	case MSG_DECISION:
		return TSM_STEP_DECISION;
	default:
		return TSM_STEP_OTHER;
	}
}

/* 0 far back in a long line. */
static uint64_t holder_of(const struct tx *blocker)
{
	for (uint32_t i = 0; blocker && i < LINE_STEPS_MAX; i++, blocker = blocker->blocker)
		if (!blocker->waiting)
			return blocker->id.client;
	return 0;
}

static void add(struct buf *out, struct tsm_wait w)
{
	buf_add(out, &w, sizeof(w));
}

static void add_missing_vote(struct buf *out, const struct coord *c)
{
	for (uint32_t i = 1; i < c->part_count; i++) {
		if (c->parts[i].voted)
			continue;
		add(out, (struct tsm_wait){c->id.client, c->id.sequence, .for_vote = true,
					   .group = c->parts[i].group});
		return;
	}
}

void tsm_waits(const struct tsm *t, struct buf *out)
{
	const struct reading *r;
	const struct parked *p;
	const struct tx *tx;

	CHECK(!t->in_entry);
	for (const struct coord *c = t->coords; c; c = c->hh.next)
		if (c->state == COORD_PREPARING && !c->deciding)
			add_missing_vote(out, c);
	TAILQ_FOREACH(tx, &t->waiting, link)
		add(out, (struct tsm_wait){tx->id.client, tx->id.sequence,
					   .holder = holder_of(tx->blocker)});
	TAILQ_FOREACH(r, &t->readings, link)
		add(out, (struct tsm_wait){.token = r->token, .holder = holder_of(r->blocker)});
	TAILQ_FOREACH(p, &t->claims.parked, link)
		if (p->kind != PARKED_POLL)
			add(out, (struct tsm_wait){p->id.client, p->id.sequence, p->token,
						   .holder = p->claim.client, .for_claim = true});
}
