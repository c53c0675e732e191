/* Codecs of what goes through logs (commands) and between groups (messages). */
#include "base/bytes.h"
#include "base/codec_head.h"
#include "txn/machine/tsm_internal.h"

#define CLIENT_MAX   (UINT64_MAX >> 1)
#define WHY_MAX	     4095
#define SMALL_REQUEST 4096u /* bytes */
#define FEW_MUTATIONS 8u
#define REPLY_LEN_MAX COMMAND_SIZE_MAX

static void enc_id(struct buf *b, struct txn_id id)
{
	enc_u64(b, id.client);
	enc_u64(b, id.sequence);
}

static struct txn_id dec_id(struct dec *d)
{
	uint64_t client = dec_u64_max(d, CLIENT_MAX);

	return txn_id_of(client, dec_u64(d));
}

/* Only the kinds @a and @b may be staged. */
static unsigned dec_kind(struct dec *d, unsigned last, unsigned a, unsigned b, bool *staged)
{
	uint64_t kind = dec_u64(d);

	*staged = kind == (KIND_STAGED | a) || kind == (KIND_STAGED | b);
	if (kind > last && !*staged)
		dec_fail(d);
	return d->err ? 0 : (unsigned)kind & ~KIND_STAGED;
}

static int dec_why(struct dec *d)
{
	return -(int)dec_u64_max(d, WHY_MAX);
}

/* ---- requests of clients ---- */

void tsm_request_encode(const struct tsm_request *q, struct buf *out)
{
	CHECK(q->part_count > 0 && q->part_count <= TXN_GROUPS_MAX);
	CHECK(q->home.len > 0);
	enc_u64(out, CMD_REQUEST);
	enc_id(out, txn_id_of(q->client, q->sequence));
	enc_bool(out, q->lock_only);
	enc_u64(out, q->mark);
	enc_u64(out, q->age);
	enc_u64(out, q->lock);
	enc_bytes(out, q->home);
	enc_u64(out, q->part_count);
	for (uint32_t i = 0; i < q->part_count; i++) {
		enc_u64(out, q->parts[i].group);
		enc_bool(out, q->parts[i].writes);
		enc_bytes_head(out, q->parts[i].body.len);
		if (i == 0 && q->gap)
			*q->gap = out->len;
		else
			buf_add_slice(out, buf_slice(&q->parts[i].body));
	}
}

/* What a part does is for its body to say. */
static uint32_t part_flags(struct dec *d, struct slice body)
{
	struct dec inner;
	uint32_t flags;

	dec_init(&inner, body);
	flags = dec_u32(&inner);
	if (inner.err)
		dec_fail(d);
	return flags;
}

static void dec_parts(struct dec *d, struct command *c)
{
	c->part_count = dec_count(d, TXN_GROUPS_MAX);
	if (c->part_count == 0)
		dec_fail(d);
	for (uint32_t i = 0; i < c->part_count && !d->err; i++) {
		struct request_part *p = &c->parts[i];

		p->group = (uint32_t)dec_u64_max(d, GROUPS_MAX - 1);
		(void)dec_bool(d);
		p->body = dec_bytes(d, COMMAND_SIZE_MAX);
		p->writes = (part_flags(d, p->body) & PART_WRITES) != 0;
		for (uint32_t k = 0; k < i; k++)
			if (c->parts[k].group == p->group)
				dec_fail(d);
	}
}

/* An anonymous request has no reply record and no outcome: one part only, and no locks. */
static void dec_request(struct dec *d, struct command *c)
{
	c->id = dec_id(d);
	c->lock_only = dec_bool(d);
	c->mark = dec_u64(d);
	c->age = dec_u64(d);
	c->lock = dec_u64(d);
	c->home = dec_bytes(d, KEY_SIZE_MAX);
	dec_parts(d, c);
	if (c->home.len == 0 || (c->id.client != 0 && c->mark >= c->id.sequence))
		dec_fail(d);
	if (c->id.client == 0 && (c->part_count != 1 || c->lock_only || c->lock))
		dec_fail(d);
	if ((c->lock_only && c->lock) ||
	    (c->staged && (c->lock_only || c->lock || c->part_count < 2)))
		dec_fail(d);
}

void tsm_command_close(struct buf *out, uint64_t client)
{
	enc_u64(out, CMD_CLOSE);
	enc_u64(out, client);
}

void tsm_command_floor(struct buf *out, uint64_t lowest_live)
{
	enc_u64(out, CMD_FLOOR);
	enc_u64(out, lowest_live);
}

void txn__enc_cancel(struct buf *b, struct txn_id id, int why, uint32_t notify)
{
	CHECK(why < 0 && -why <= WHY_MAX);
	enc_u64(b, CMD_CANCEL);
	enc_id(b, id);
	enc_u64(b, (uint64_t)-why);
	enc_u64(b, notify);
}

void tsm_command_cancel(struct buf *out, uint64_t client, uint64_t sequence, int why)
{
	txn__enc_cancel(out, txn_id_of(client, sequence), why, 0);
}

/* ---- large commits ---- */

static void enc_large(struct buf *b, enum command_kind kind, uint64_t client, uint64_t sequence)
{
	enc_u64(b, kind);
	enc_id(b, txn_id_of(client, sequence));
}

void tsm_command_begin(struct buf *out, const struct tsm_large *l, const uint32_t *pieces,
		       uint32_t groups)
{
	struct buf shares = BUF_INIT;

	for (uint32_t group = 0; group < groups; group++) {
		if (pieces[group] == 0)
			continue;
		enc_u64(&shares, group);
		enc_u64(&shares, pieces[group]);
	}
	enc_large(out, CMD_BEGIN, l->client, l->sequence);
	enc_u64(out, l->mark);
	enc_u64(out, l->age);
	enc_bytes(out, buf_slice(&shares));
	out->failed |= !buf_ok(&shares);
	buf_release(&shares);
}

void tsm_command_piece(struct buf *out, const struct tsm_large *l, uint64_t sequence,
		       struct slice part)
{
	enc_large(out, CMD_PIECE, l->client, sequence);
	enc_u64(out, l->sequence);
	enc_u64(out, l->age);
	enc_bytes(out, part);
}

void tsm_command_commit(struct buf *out, const struct tsm_large *l, uint64_t stamp)
{
	enc_large(out, CMD_COMMIT, l->client, l->sequence);
	enc_u64(out, stamp);
}

void tsm_command_await(struct buf *out, const struct tsm_large *l)
{
	enc_large(out, CMD_AWAIT, l->client, l->sequence + 1);
}

void txn__enc_step(struct buf *b, struct txn_id id, bool commit, uint64_t stamp, uint32_t pieces)
{
	enc_large(b, CMD_STEP, id.client, id.sequence);
	enc_bool(b, commit);
	enc_u64(b, stamp);
	enc_u64(b, pieces);
}

bool txn__dec_share(struct dec *d, uint32_t *group, uint32_t *pieces)
{
	if (d->err || dec_rest(d).len == 0)
		return false;
	*group = (uint32_t)dec_u64_max(d, GROUPS_MAX - 1);
	*pieces = dec_u32(d);
	return !d->err;
}

static void dec_begin(struct dec *d, struct command *c)
{
	uint32_t group, pieces;
	struct dec shares;

	c->mark = dec_u64(d);
	c->age = dec_u64(d);
	c->body = dec_bytes(d, COMMAND_SIZE_MAX);
	dec_init(&shares, c->body);
	for (; txn__dec_share(&shares, &group, &pieces); c->last_group = group)
		if (pieces == 0 || (c->groups++ > 0 && group <= c->last_group))
			dec_fail(&shares);
	if (shares.err || c->groups == 0 || c->mark >= c->id.sequence)
		dec_fail(d);
}

static void dec_large(struct dec *d, struct command *c)
{
	c->id = dec_id(d);
	if (c->id.client == 0 || c->id.sequence == 0)
		dec_fail(d);
	if (c->kind == CMD_BEGIN) {
		dec_begin(d, c);
	} else if (c->kind == CMD_PIECE) {
		c->whole = dec_u64(d);
		c->age = dec_u64(d);
		c->body = dec_bytes(d, COMMAND_SIZE_MAX);
		if (c->whole == 0 || c->whole >= c->id.sequence)
			dec_fail(d);
	} else if (c->kind == CMD_COMMIT) {
		c->stamp = dec_u64_max(d, INT64_MAX); /* so that no clock wraps */
		if (c->stamp == 0)
			dec_fail(d);
	} else if (c->kind == CMD_STEP) {
		c->commit = dec_bool(d);
		c->stamp = dec_u64(d);
		c->pieces = dec_u32(d);
	}
}

int tsm_reply_head(struct slice reply, int *status, uint64_t *stamp, uint32_t *failed)
{
	struct reply_head h;
	struct slice items;
	int err = txn__reply_decode_head(reply, &h, &items);

	if (err)
		return err;
	*status = h.status;
	*stamp = h.stamp;
	*failed = h.failed;
	return 0;
}

int txn__reply_open(struct slice reply, struct dec *d)
{
	struct reply_head h;
	struct slice items;
	int err = txn__reply_decode_head(reply, &h, &items);

	if (err || h.status)
		return err ? err : h.status;
	dec_init(d, items);
	return 0;
}

bool tsm_command_is_large(struct slice command)
{
	int kind = txn__command_kind(command);

	return kind >= CMD_BEGIN && kind <= CMD_AWAIT;
}

bool tsm_command_is_pin(struct slice command)
{
	return txn__command_kind(command) == CMD_PIN;
}

bool tsm_command_is_move(struct slice command)
{
	return txn__command_kind(command) == CMD_MOVE;
}

bool tsm_command_awaits(struct slice command)
{
	return txn__command_kind(command) == CMD_AWAIT;
}

/* ---- commands of the machines' own ---- */

void txn__enc_prepare(struct buf *b, const struct command *c)
{
	enc_u64(b, CMD_PREPARE | (c->staged ? KIND_STAGED : 0));
	enc_id(b, c->id);
	enc_u64(b, c->coordinator);
	enc_u64(b, c->age);
	enc_bool(b, c->lock_only);
	enc_u64(b, c->lock);
	enc_bytes(b, c->body);
}

static void dec_prepare(struct dec *d, struct command *c)
{
	c->id = dec_id(d);
	c->coordinator = (uint32_t)dec_u64_max(d, GROUPS_MAX - 1);
	c->age = dec_u64(d);
	c->lock_only = dec_bool(d);
	c->lock = dec_u64(d);
	c->body = dec_bytes(d, COMMAND_SIZE_MAX);
	if (c->id.client == 0)
		dec_fail(d);
}

void txn__enc_outcome(struct buf *b, struct txn_id id, bool commit, uint64_t stamp,
		      uint32_t coordinator)
{
	enc_u64(b, CMD_OUTCOME);
	enc_id(b, id);
	enc_bool(b, commit);
	enc_u64(b, stamp);
	enc_u64(b, coordinator);
}

void txn__enc_resolve(struct buf *b, struct txn_id id, uint64_t stamp, uint32_t coordinator)
{
	enc_u64(b, CMD_RESOLVE);
	enc_id(b, id);
	enc_u64(b, stamp);
	enc_u64(b, coordinator);
}

void txn__enc_decide(struct buf *b, struct txn_id id, bool commit, uint64_t stamp,
		     struct slice reply)
{
	enc_u64(b, CMD_DECIDE);
	enc_id(b, id);
	enc_bool(b, commit);
	enc_u64(b, stamp);
	enc_bytes(b, reply);
}

void txn__enc_ids(struct buf *b, enum command_kind kind, const struct lazy *l)
{
	enc_u64(b, kind);
	enc_u64(b, l->count);
	for (uint32_t i = 0; i < l->count; i++)
		enc_id(b, l->ids[i]);
}

static void dec_ids(struct dec *d, struct command *c)
{
	c->id_count = dec_count(d, TSM_LAZY_MAX);
	for (uint32_t i = 0; i < c->id_count; i++)
		c->ids[i] = dec_id(d);
}

void txn__enc_drop(struct buf *b, uint64_t slot, uint32_t index)
{
	enc_u64(b, CMD_DROP);
	enc_u64(b, slot);
	enc_u64(b, index);
}

void txn__enc_own(struct buf *b, struct txn_id id)
{
	enc_u64(b, CMD_OWN);
	enc_id(b, id);
}

static void dec_cancel(struct dec *d, struct command *c)
{
	c->id = dec_id(d);
	c->why = dec_why(d);
	c->notify = (uint32_t)dec_u64_max(d, GROUPS_MAX);
	if (c->why == 0 || c->id.client == 0)
		dec_fail(d);
}

static void dec_decision(struct dec *d, struct command *c)
{
	c->id = dec_id(d);
	c->commit = c->kind != CMD_RESOLVE && dec_bool(d);
	c->stamp = dec_u64_max(d, c->kind == CMD_RESOLVE ? TSM_STAMP_MAX : UINT64_MAX);
	if (c->kind == CMD_DECIDE)
		c->body = dec_bytes(d, REPLY_LEN_MAX);
	else
		c->coordinator = (uint32_t)dec_u64_max(d, GROUPS_MAX - 1);
}

static void dec_fields(struct dec *d, struct command *c)
{
	switch (c->kind) {
	case CMD_REQUEST:
		dec_request(d, c);
		break;
	case CMD_CANCEL:
		dec_cancel(d, c);
		break;
	case CMD_CLOSE:
		c->id.client = dec_u64_max(d, CLIENT_MAX);
		break;
	case CMD_FLOOR:
		c->number = dec_u64_max(d, CLIENT_MAX);
		break;
	case CMD_PREPARE:
		dec_prepare(d, c);
		break;
	case CMD_OUTCOME:
	case CMD_DECIDE:
	case CMD_RESOLVE:
		dec_decision(d, c);
		break;
	case CMD_FORGET:
	case CMD_END:
		dec_ids(d, c);
		break;
	case CMD_DROP:
		c->number = dec_u64(d);
		c->index = dec_u32(d);
		break;
	case CMD_OWN:
		c->id = dec_id(d);
		break;
	case CMD_BEGIN:
	case CMD_PIECE:
	case CMD_COMMIT:
	case CMD_AWAIT:
	case CMD_STEP:
		dec_large(d, c);
		break;
	case CMD_PIN:
		txn__dec_pin(d, c);
		break;
	case CMD_MOVE:
		txn__dec_move(d, c);
		break;
	case CMD_CLAIM:
	case CMD_RELEASE:
		txn__dec_claim(d, c);
		break;
	}
}

int txn__command_decode(struct slice bytes, struct command *c)
{
	struct dec d;

	memset(c, 0, offsetof(struct command, parts));
	c->part_count = c->id_count = 0;
	dec_init(&d, bytes);
	c->kind = dec_kind(&d, CMD_LAST, CMD_REQUEST, CMD_PREPARE, &c->staged);
	if (c->kind == 0 || bytes.len > COMMAND_SIZE_MAX)
		dec_fail(&d);
	if (!d.err)
		dec_fields(&d, c);
	return dec_end(&d);
}

int txn__command_kind(struct slice bytes)
{
	struct dec d;

	dec_init(&d, bytes);
	return (int)dec_kind(&d, CMD_LAST, CMD_REQUEST, CMD_PREPARE, &(bool){false});
}

/* ---- what the driver asks about a command ---- */

/* A small request that also deletes is let through on a full disk: what an unlink has to note down
 * is little, and makes room for much. */
static bool adds_data_of(const struct command *c, size_t size)
{
	struct dec none;
	uint32_t flags = 0;

	dec_init(&none, (struct slice){0});
	if (c->kind == CMD_MOVE)
		return c->move.op == TSM_MOVE_IMPORT;
	for (uint32_t i = 0; i < c->part_count; i++)
		flags |= part_flags(&none, c->parts[i].body);
	if (c->kind == CMD_PIECE) /* the rest of its commit may be large */
		return (part_flags(&none, c->body) & PART_ADDS_DATA) != 0;
	if (c->kind == CMD_PREPARE) /* its coordinator has judged a small one, and knows the rest */
		return size > SMALL_REQUEST && part_flags(&none, c->body) & PART_ADDS_DATA;
	if (flags & PART_FREES && size <= SMALL_REQUEST)
		return false;
	return (flags & PART_ADDS_DATA) != 0;
}

/* Only a session's own requests run under its claims, with all their parts. */
static bool misuses_claims(const struct command *c)
{
	uint64_t claimant = c->part_count > 0 ? tsm_part_claimant(c->parts[0].body) : 0;

	for (uint32_t i = 1; i < c->part_count; i++)
		if (tsm_part_claimant(c->parts[i].body) != claimant)
			return true;
	return claimant ? claimant != c->id.client : c->kind == CMD_PIECE && tsm_part_claimant(c->body);
}

int tsm_request_check(struct slice command, uint64_t *client, uint64_t *sequence, bool *adds_data)
{
	struct command c;
	bool adds = false;
	int err;

	if (command.len > COMMAND_SIZE_MAX)
		return ERR_TOO_BIG;
	err = txn__command_decode(command, &c);
	if (err)
		return err;
	if (c.kind == CMD_REQUEST && c.id.client == 0 && (c.id.sequence & TSM_READ_SEQ_BIT))
		return ERR_PROTO; /* it would answer a read */
	if (c.staged || misuses_claims(&c))
		return ERR_PROTO;
	if (c.kind == CMD_PIN &&
	    (c.pin.op == TSM_PIN_SWEEP || c.pin.op == TSM_PIN_SHORT || c.pin.sequence == 0))
		return ERR_PROTO;
	if (c.kind == CMD_MOVE && (c.move.op > TSM_MOVE_DISCARD || c.move.sequence == 0))
		return ERR_PROTO;
	if (c.kind == CMD_REQUEST || c.kind == CMD_PIN || c.kind == CMD_MOVE ||
	    tsm_command_is_large(command))
		adds = adds_data_of(&c, command.len);
	else if (c.kind != CMD_CANCEL && c.kind != CMD_CLOSE && c.kind != CMD_FLOOR &&
		 c.kind != CMD_CLAIM && c.kind != CMD_RELEASE)
		return ERR_PROTO;
	*client = c.id.client;
	*sequence = c.id.sequence;
	*adds_data = adds;
	return 0;
}

bool tsm_command_adds_data(struct slice command)
{
	struct command c;

	return txn__command_decode(command, &c) == 0 && adds_data_of(&c, command.len);
}

static void count_patches(void *ctx, uint64_t client, const struct txn_mut *muts, uint32_t count)
{
	uint64_t *bytes = ctx;

	(void)client;
	for (const struct txn_mut *u = muts; u < muts + count; u++)
		if (u->kind == TXN_PATCH && u->value.len < BLOCK_SIZE && txn_key_is_block(u->key))
			*bytes += BLOCK_SIZE - u->value.len;
}

uint64_t tsm_command_rewrites(struct slice command)
{
	uint64_t bytes = 0, mutations = 0;
	struct command c;
	struct dec d;

	if (txn__command_decode(command, &c) != 0)
		return 0;
	dec_init(&d, c.part_count > 0 ? c.parts[0].body : c.body);
	for (unsigned i = 0; i < 4; i++) /* flags, conditions, reads, mutations */
		mutations = dec_u64(&d);
	if (mutations > FEW_MUTATIONS)
		tsm_command_mutations(command, count_patches, &bytes);
	return bytes;
}

uint32_t tsm_request_fills(struct slice command, uint32_t groups[TXN_GROUPS_MAX])
{
	uint32_t count = 0;
	struct command c;
	struct dec none;

	dec_init(&none, (struct slice){0});
	if (txn__command_decode(command, &c) != 0)
		return 0;
	for (uint32_t i = 1; i < c.part_count; i++)
		if (part_flags(&none, c.parts[i].body) & PART_ADDS_DATA)
			groups[count++] = c.parts[i].group;
	return count;
}

uint32_t tsm_read_place(struct slice part)
{
	struct slice key = txn__part_first_key(part);

	return key.len >= 2 && be16_get(key.p) < TXN_PLACES ? be16_get(key.p) : TXN_PLACES;
}

uint32_t tsm_command_place(struct slice command)
{
	struct command c;

	if (txn__command_decode(command, &c) != 0 || (c.kind != CMD_REQUEST && c.kind != CMD_PIECE))
		return TXN_PLACES;
	return tsm_read_place(c.kind == CMD_REQUEST ? c.parts[0].body : c.body);
}

bool tsm_request_several(struct slice command)
{
	struct command c;

	return txn__command_kind(command) == CMD_REQUEST &&
	       txn__command_decode(command, &c) == 0 && c.part_count > 1;
}

bool tsm_command_has_sibling(struct slice command)
{
	return txn__command_kind(command) == CMD_PREPARE || tsm_request_several(command);
}

bool tsm_command_only_forgets(struct slice command)
{
	enum command_kind kind = (enum command_kind)txn__command_kind(command);

	return kind == CMD_END || kind == CMD_FORGET;
}

void tsm_command_mutations(struct slice command, tsm_mutations_fn *fn, void *ctx)
{
	static const uint8_t ends[] = {0, TXN_PLACES >> 8};
	const struct txn_mut everything = {
		.kind = TXN_DELETE_RANGE, .key = slice_of(ends, 1), .to = slice_of(ends + 1, 1)};
	struct part p = {0};
	struct command c;

	if (txn__command_decode(command, &c) != 0)
		return;
	if (c.kind == CMD_MOVE && c.move.op == TSM_MOVE_FREEZE)
		fn(ctx, 0, &everything, 1);
	if (c.kind != CMD_REQUEST && c.kind != CMD_PREPARE && c.kind != CMD_PIECE)
		return;
	if (txn__part_decode(&p, c.kind == CMD_REQUEST ? c.parts[0].body : c.body) == 0 && p.mut_count)
		fn(ctx, c.id.client, p.muts, p.mut_count);
	txn__part_release(&p);
}

uint64_t tsm_prepare_sequence(struct slice command)
{
	struct command c;

	if (txn__command_kind(command) != CMD_PREPARE || txn__command_decode(command, &c) != 0)
		return 0;
	return c.id.sequence;
}

void tsm_reply_encode_error(struct buf *out, int err)
{
	txn__status_reply(out, err);
}

/* ---- messages ---- */

static void enc_probe(struct buf *b, const struct probe *p)
{
	enc_id(b, p->initiator);
	enc_u64(b, p->initiator_group);
	enc_u64(b, p->initiator_lock);
	enc_u64(b, p->serial);
	enc_u64(b, p->hops);
	enc_id(b, p->victim);
	enc_u64(b, p->victim_age);
	enc_u64(b, p->victim_group);
}

static void dec_probe(struct dec *d, struct probe *p)
{
	p->initiator = dec_id(d);
	p->initiator_group = (uint32_t)dec_u64_max(d, GROUPS_MAX - 1);
	p->initiator_lock = dec_u64(d);
	p->serial = dec_u64(d);
	p->hops = (uint32_t)dec_u64_max(d, TSM_PROBE_HOPS);
	p->victim = dec_id(d);
	p->victim_age = dec_u64(d);
	p->victim_group = (uint32_t)dec_u64_max(d, GROUPS_MAX - 1);
}

void txn__enc_message(struct buf *b, const struct message *m)
{
	CHECK(m->kind >= MSG_PREPARE && m->kind <= MSG_LAST);
	enc_u64(b, m->kind | (m->staged ? KIND_STAGED : 0));
	enc_u64(b, m->from);
	enc_id(b, m->id);
	switch (m->kind) {
	case MSG_PREPARE:
		enc_u64(b, m->age);
		enc_bool(b, m->lock_only);
		enc_u64(b, m->lock);
		enc_bytes(b, m->body);
		break;
	case MSG_VOTE:
		enc_bytes(b, m->body);
		if (m->staged)
			enc_u64(b, m->stamp);
		break;
	case MSG_RESOLVE:
	case MSG_RESOLVED:
		enc_u64(b, m->stamp);
		enc_bytes(b, m->body);
		break;
	case MSG_DECISION:
		enc_bool(b, m->commit);
		enc_u64(b, m->stamp);
		if (m->pieces)
			enc_u64(b, m->pieces);
		break;
	case MSG_CANCEL:
		enc_u64(b, (uint64_t)-m->why);
		break;
	case MSG_PROBE:
	case MSG_PROBE_ON:
		enc_probe(b, &m->probe);
		break;
	case MSG_ACK:
	case MSG_END:
	case MSG_ASK:
		break;
	}
}

static void dec_message_fields(struct dec *d, struct message *m)
{
	switch (m->kind) {
	case MSG_PREPARE:
		m->age = dec_u64(d);
		m->lock_only = dec_bool(d);
		m->lock = dec_u64(d);
		m->body = dec_bytes(d, COMMAND_SIZE_MAX);
		break;
	case MSG_VOTE:
		m->body = dec_bytes(d, FRAME_SIZE_MAX);
		m->stamp = m->staged ? dec_u64(d) : 0;
		break;
	case MSG_RESOLVE:
	case MSG_RESOLVED:
		m->stamp = dec_u64_max(d, TSM_STAMP_MAX);
		m->body = dec_bytes(d, FRAME_SIZE_MAX);
		break;
	case MSG_DECISION:
		m->commit = dec_bool(d);
		m->stamp = dec_u64(d);
		if (dec_rest(d).len > 0 && (m->pieces = dec_u32(d)) == 0)
			dec_fail(d);
		break;
	case MSG_CANCEL:
		m->why = dec_why(d);
		if (m->why == 0)
			dec_fail(d);
		break;
	case MSG_PROBE:
	case MSG_PROBE_ON:
		dec_probe(d, &m->probe);
		break;
	case MSG_ACK:
	case MSG_END:
	case MSG_ASK:
		break;
	}
}

int txn__message_decode(struct slice bytes, struct message *m)
{
	struct dec d;

	*m = (struct message){0};
	dec_init(&d, bytes);
	m->kind = dec_kind(&d, MSG_LAST, MSG_PREPARE, MSG_VOTE, &m->staged);
	m->from = (uint32_t)dec_u64_max(&d, GROUPS_MAX - 1);
	m->id = dec_id(&d);
	if (m->kind == 0 || m->id.client == 0)
		dec_fail(&d);
	if (!d.err)
		dec_message_fields(&d, m);
	return dec_end(&d);
}
