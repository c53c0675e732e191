/* Shows a client's command to a driver that has to decide whether the client may send it. */
#include "base/volume_id.h"
#include "txn/machine/tsm_internal.h"

static void outline_request(const struct command *c, uint32_t group, struct tsm_outline *out)
{
	out->mark = c->mark;
	out->home = c->home;
	out->lock_only = c->lock_only;
	out->lock = c->lock;
	out->part_count = c->part_count;
	for (const struct request_part *p = c->parts; p < c->parts + c->part_count; p++) {
		out->writes |= p->writes;
		if (p->group > out->last_group)
			out->last_group = p->group;
		if (p->group == group)
			out->part = p->body;
	}
}

int tsm_command_outline(struct slice command, uint32_t group, struct tsm_outline *out)
{
	struct command c;

	if (command.len > COMMAND_SIZE_MAX)
		return ERR_TOO_BIG;
	if (txn__command_decode(command, &c) != 0)
		return ERR_PROTO;
	*out = (struct tsm_outline){.client = c.id.client, .sequence = c.id.sequence};
	switch (c.kind) {
	case CMD_REQUEST:
		out->kind = TSM_REQUEST;
		outline_request(&c, group, out);
		return 0;
	case CMD_BEGIN:
	case CMD_PIECE:
	case CMD_COMMIT:
	case CMD_AWAIT:
	case CMD_CLAIM:
	case CMD_RELEASE:
		out->kind = TSM_REQUEST;
		out->form = c.kind == CMD_PIECE		  ? TSM_OF_PIECE
			    : tsm_command_is_large(command) ? TSM_OF_LARGE
							  : TSM_OF_CLAIM;
		out->stamp = c.kind == CMD_COMMIT ? c.stamp : 0;
		out->lock_only = out->writes = true;
		out->last_group = c.last_group;
		out->part = c.kind == CMD_PIECE ? c.body : (struct slice){0};
		return 0;
	case CMD_CANCEL:
		out->kind = TSM_CANCEL;
		out->notifies = c.notify != 0;
		return 0;
	case CMD_CLOSE:
		out->kind = TSM_CLOSE;
		return 0;
	case CMD_FLOOR:
		out->kind = TSM_FLOOR;
		return 0;
	case CMD_PIN:
		out->kind = TSM_PIN;
		return 0;
	case CMD_MOVE:
		out->kind = TSM_MOVE;
		return 0;
	default:
		return ERR_PROTO;
	}
}

int tsm_part_show(struct slice part, tsm_part_fn *fn, void *ctx)
{
	struct part p = {0};
	int err = txn__part_decode(&p, part);

	if (!err)
		err = fn(ctx, &(struct txn_mini){.conds = p.conds,
						 .reads = p.reads,
						 .muts = p.muts,
						 .cond_count = p.cond_count,
						 .read_count = p.read_count,
						 .mut_count = p.mut_count});
	txn__part_release(&p);
	return err;
}

int tsm_request_show(struct slice command, tsm_part_fn *fn, void *ctx)
{
	struct command c;
	int err = txn__command_decode(command, &c) == 0 && c.kind == CMD_REQUEST ? 0 : ERR_PROTO;

	for (uint32_t i = 0; !err && i < c.part_count; i++)
		err = tsm_part_show(c.parts[i].body, fn, ctx);
	return err;
}

void tsm_command_writer(struct slice command, tsm_writer_fn *fn, void *ctx)
{
	struct part p = {0};
	struct command c;

	if (txn__command_decode(command, &c) != 0 || c.id.client == 0 || c.lock ||
	    (c.kind != CMD_REQUEST && c.kind != CMD_PREPARE && c.kind != CMD_PIECE))
		return;
	if (txn__part_decode(&p, c.kind == CMD_REQUEST ? c.parts[0].body : c.body) == 0 &&
	    p.mut_count > 0 && !p.claimant)
		fn(ctx, &(struct tsm_writer){c.id.client, c.age, p.muts, p.mut_count});
	txn__part_release(&p);
}

/* The switch has no default, so the compiler asks for each new kind of read. */
static struct tsm_reach reach_of(struct slice body, struct dec *d)
{
	struct tsm_reach r = {TSM_REACH_PART, .part = body};
	uint64_t pin;

	switch ((enum part_other)dec_u64_max(d, INT32_MAX)) {
	case PART_AT_PIN:
		pin = dec_u64(d);
		r.part = dec_rest(d);
		r.kind = pin == 0 && r.part.len == 0 ? TSM_REACH_LISTS : TSM_REACH_PART;
		break;
	case PART_STORED:
		(void)dec_bool(d);
		r.part = dec_bytes(d, COMMAND_SIZE_MAX);
		break;
	case PART_CLAIMS:
	case PART_HORIZON: r.kind = TSM_REACH_LISTS; break;
	case PART_DELETED:
		r.kind = TSM_REACH_VOLUME;
		r.volume = volume_of_key(dec_bytes(d, KEY_SIZE_MAX));
		break;
	case PART_USAGE:
		r.kind = TSM_REACH_VOLUME;
		r.volume = VOLUME_FIRST + (uint32_t)dec_u64_max(d, VOLUME_IDS - 1);
		break;
	case PART_LOCKED:
		r.kind = TSM_REACH_VOLUME;
		r.volume = dec_u32(d);
		break;
	case PART_PAGE:
	case PART_HOLDINGS:
	case PART_QUERY: r.kind = TSM_REACH_STORE; break;
	}
	return r;
}

struct tsm_reach tsm_read_reach(struct slice body)
{
	struct tsm_reach r;
	struct dec d;

	dec_init(&d, body);
	r = reach_of(body, &d);
	if (d.err)
		r.kind = TSM_REACH_STORE;
	return r;
}
