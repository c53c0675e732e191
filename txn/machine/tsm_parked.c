/* What a leader keeps back because of claims (README.md, "Claims"): reads, the refusals of
 * requests, and the polls by which holders hear of both. None of this is replicated, and none holds
 * a lock. */
#include "base/u64.h"
#include "txn/machine/tsm_internal.h"

#define PARK_NS	     NS_PER_S	       /* then the client asks again */
#define READ_PARK_NS (250 * NS_PER_MS) /* before the client suspects this node */
#define PARKED_MAX   4096u	       /* beyond it, BUSY comes at once */
#define SCAN_BAR_MS  200u

/* ---- polls and lists ---- */

void tsm_read_claims(struct buf *out, uint64_t session, uint64_t known)
{
	enc_u64(out, PART_CLAIMS);
	enc_u64(out, session);
	enc_u64(out, known);
}

bool tsm_read_is_claims(struct slice body)
{
	struct dec d;

	dec_init(&d, body);
	return dec_u64(&d) == PART_CLAIMS;
}

int tsm_claims_decode(struct slice reply, uint64_t *digest, tsm_claim_fn *fn, void *ctx)
{
	struct dec d;
	int err = txn__reply_open(reply, &d);

	if (err)
		return err;
	*digest = dec_u64(&d);
	while (!d.err && dec_rest(&d).len > 0) {
		struct txn_claim c = {.place = (uint16_t)dec_u64_max(&d, TXN_PLACES - 1)};
		bool wanted = dec_bool(&d);

		c.session = dec_u64(&d);
		c.sequence = dec_u64(&d);
		c.stamp = dec_u64(&d);
		if (!d.err)
			fn(ctx, &c, wanted);
	}
	return d.err;
}

/* Changes when a claim of @session becomes wanted, and when it or its last claim ends. */
static uint64_t digest_of(const struct claims *s, uint64_t session)
{
	uint64_t digest = 0;

	for (uint32_t i = 0; i < s->count; i++) {
		const struct claim *k = &s->items[i];

		if (k->closed)
			continue;
		if (k->id.client == session && digest == 0)
			digest = TSM_NONE_WANTED;
		if (k->id.client == session && k->wanted)
			digest = txn_range_hash(digest, slice_str("K"), k->id.sequence);
	}
	return digest;
}

static void answer_list(struct tsm *t, uint64_t token, uint64_t session)
{
	struct buf reply = BUF_INIT;

	txn__status_reply(&reply, session && txn__client_closed(t, session) ? ERR_SESSION : 0);
	enc_u64(&reply, digest_of(&t->claims, session));
	for (uint32_t i = 0; i < t->claims.count; i++) {
		const struct claim *k = &t->claims.items[i];

		if (session && (k->id.client != session || !k->wanted))
			continue;
		enc_u64(&reply, k->place);
		enc_bool(&reply, session ? k->shared : k->urgent);
		enc_u64(&reply, k->id.client);
		enc_u64(&reply, k->id.sequence);
		enc_u64(&reply, k->stamp);
	}
	if (buf_ok(&reply))
		txn__read_done(t, token, buf_slice(&reply));
	else
		txn__read_refuse(t, token, ERR_NOMEM);
	buf_release(&reply);
}

/* ---- parking ---- */

static bool park(struct tsm *t, const struct parked *what, struct slice part, uint64_t span_ns)
{
	bool may = t->leading && t->claims.parked_count < PARKED_MAX;
	struct parked *p = may ? mem_try_alloc(sizeof(*p) + part.len) : NULL;

	if (!p)
		return false;
	*p = *what;
	p->len = part.len;
	if (part.len)
		memcpy(p->part, part.p, part.len);
	txn__arm(t, &p->due_ns, span_ns);
	if (p->kind == PARKED_REFUSAL)
		TAILQ_INSERT_HEAD(&t->claims.parked, p, link);
	else
		TAILQ_INSERT_TAIL(&t->claims.parked, p, link);
	t->claims.parked_count++;
	return true;
}

/* With @status 0, a read is tried again and a poll gets its list. */
static void unpark(struct tsm *t, struct parked *p, int status)
{
	TAILQ_REMOVE(&t->claims.parked, p, link);
	t->claims.parked_count--;
	if (p->kind == PARKED_REFUSAL)
		txn__answer(t, p->id, status ? status : ERR_BUSY, 0);
	else if (status)
		txn__read_refuse(t, p->token, status);
	else if (p->kind == PARKED_POLL)
		answer_list(t, p->token, p->claim.client);
	else
		txn__read_begin(t, p->token, slice_of(p->part, p->len), false);
	mem_free(p);
}

void txn__claims_poll(struct tsm *t, uint64_t token, struct dec *d)
{
	struct parked p = {.kind = PARKED_POLL, .token = token, .claim.client = dec_u64(d)};

	p.known = dec_u64(d);
	if (dec_end(d) != 0)
		txn__read_refuse(t, token, ERR_PROTO);
	else if (p.claim.client == 0 || p.known != digest_of(&t->claims, p.claim.client))
		answer_list(t, token, p.claim.client);
	else if (!park(t, &p, (struct slice){0}, TSM_POLL_NS))
		txn__read_refuse(t, token, ERR_BUSY);
}

static bool park_behind_met(struct tsm *t, struct parked *p, struct slice part)
{
	const struct claim *k = txn__claim_find(t, t->claims.met);

	if (!k)
		return false;
	p->place = k->place;
	p->claim = k->id;
	return park(t, p, part,
		    p->kind == PARKED_READ && t->part.read_count ? READ_PARK_NS : PARK_NS);
}

bool txn__park_read(struct tsm *t, uint64_t token, struct slice part)
{
	return park_behind_met(t, &(struct parked){.kind = PARKED_READ, .token = token}, part);
}

void txn__park_refusal(struct tsm *t, struct txn_id id, int status)
{
	if (status == ERR_BUSY && !txn__parked_refusal(t, id))
		(void)park_behind_met(t, &(struct parked){.kind = PARKED_REFUSAL, .id = id},
				      (struct slice){0});
}

/* Meta frees the locks of the other pieces, while the client still waits for this one. */
void txn__park_piece(struct tsm *t, const struct command *c)
{
	struct message m = {.kind = MSG_CANCEL, .id = {c->id.client, c->whole}, .why = ERR_BUSY};

	txn__park_refusal(t, c->id, ERR_BUSY);
	txn__send(t, TSM_LARGE_GROUP, &m);
	txn__claims_propose_bar(t);
}

struct parked *txn__parked_refusal(const struct tsm *t, struct txn_id id)
{
	struct parked *p = TAILQ_FIRST(&t->claims.parked);

	for (; p && p->kind == PARKED_REFUSAL; p = TAILQ_NEXT(p, link))
		if (txn_id_eq(p->id, id))
			return p;
	return NULL;
}

/* BUSY would make an interrupted client try again. */
void txn__parked_cancel(struct tsm *t, const struct command *c)
{
	struct parked *p = txn__parked_refusal(t, c->id);

	if (p)
		unpark(t, p, c->why);
}

/* ---- a claim in another group ---- */

/* The coordinator hears of no release. A claim that has been wanted for long will hardly end soon.
 */
void txn__vote_add_claim(const struct tsm *t, struct buf *vote)
{
	const struct claim *k = txn__claim_find(t, t->claims.met);

	if (!k)
		return;
	enc_u64(vote, k->id.client);
	enc_u64(vote, u64_min((t->now_ns - k->wanted_ns) / 4, PARK_NS));
	buf_must(vote);
}

struct slice txn__park_by_vote(struct tsm *t, struct txn_id id, struct slice vote)
{
	struct parked p = {.kind = PARKED_REFUSAL, .id = id};
	struct reply_head h;
	struct slice rest;
	struct dec d;

	if (txn__reply_decode_head(vote, &h, &rest) != 0 || h.status != ERR_BUSY || rest.len == 0)
		return vote;
	dec_init(&d, rest);
	p.claim.client = dec_u64(&d);
	(void)park(t, &p, (struct slice){0}, u64_min(dec_u64(&d), PARK_NS));
	return slice_of(vote.p, vote.len - rest.len);
}

/* ---- events ---- */

void txn__claims_propose_bar(struct tsm *t)
{
	struct buf b = BUF_INIT;

	if (!t->leading || t->now_ns < t->claims.bar_again_ns)
		return;
	t->claims.bar_again_ns = t->now_ns + SCAN_BAR_MS * NS_PER_MS / 2;
	tsm_command_pin(&b, &(struct tsm_pin_command){.op = TSM_PIN_BAR, .number = SCAN_BAR_MS});
	txn__propose(t, &b);
}

static bool is_ready(const struct tsm *t, const struct parked *p)
{
	const struct claim *k = txn__claim_find(t, p->place);

	if (p->kind == PARKED_POLL)
		return p->known != digest_of(&t->claims, p->claim.client);
	return p->place && (!k || !txn_id_eq(k->id, p->claim));
}

/* A read that is tried again may want further claims. */
void txn__parked_examine(struct tsm *t)
{
	while (t->claims.changed) {
		t->claims.changed = false;
		for (struct parked *p = TAILQ_FIRST(&t->claims.parked), *next; p; p = next) {
			next = TAILQ_NEXT(p, link);
			if (is_ready(t, p))
				unpark(t, p, 0);
		}
	}
}

void txn__parked_tick(struct tsm *t)
{
	for (struct parked *p = TAILQ_FIRST(&t->claims.parked), *next; p; p = next) {
		next = TAILQ_NEXT(p, link);
		if (txn__due(t, p->due_ns))
			unpark(t, p, p->kind == PARKED_POLL ? 0 : ERR_BUSY);
		else
			t->deadline_ns = u64_min(t->deadline_ns, p->due_ns);
	}
}

void txn__parked_fail(struct tsm *t, int err)
{
	for (struct parked *p = TAILQ_FIRST(&t->claims.parked), *next; p; p = next) {
		next = TAILQ_NEXT(p, link);
		unpark(t, p, err);
	}
}
