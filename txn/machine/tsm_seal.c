/* A group's seal (docs/internals/sites.md): what it refuses because its store is no source.
 * In STATE: "tz" -> the seal, and its writer. */
#include "txn/machine/tsm_seal_internal.h"

static enum tsm_seal_mode mode_of(const struct tsm *t)
{
	return (enum tsm_seal_mode)(t->pins.seal % TSM_SEAL_MODES);
}

bool txn__is_sealed(const struct tsm *t)
{
	return mode_of(t) != TSM_SEAL_NONE;
}

bool txn__is_standby(const struct tsm *t)
{
	return mode_of(t) == TSM_SEAL_ALL;
}

/* Mounts of a demoted store can still come, go and unlock. */
static bool changes_files(const struct part *p)
{
	for (uint32_t i = 0; i < p->mut_count; i++) {
		uint8_t kind = key_kind(p->muts[i].key);

		if (kind == FS_KIND_REAP || !key_kind_is_bookkeeping(kind))
			return true;
	}
	return false;
}

/* A claimant passes, because programs were told that its changes had succeeded. */
bool txn__seal_refuses(const struct tsm *t, uint64_t client)
{
	if (!txn__is_sealed(t) || t->part.claimant)
		return false;
	if (mode_of(t) == TSM_SEAL_FILES)
		return changes_files(&t->part);
	return client == 0 || client != t->pins.writer;
}

/* After a rescue, meta may use a generation again. Its writer then has a higher id. */
static void raise_seal(struct tsm *t, uint64_t seal, uint64_t writer)
{
	struct pins *s = &t->pins;

	CHECK(t->in_entry);
	if (seal < s->seal || (seal == s->seal && writer <= s->writer))
		return;
	s->seal = seal;
	s->writer = writer;
	buf_reset(&t->enc);
	txn__seal_pack(t, &t->enc);
	txn__store_put(t, TXN_TABLE_STATE, slice_str("tz"), buf_slice(&t->enc));
}

/* Such a part has passed before the seal came. */
static bool has_refused_writer(struct tsm *t)
{
	const struct tx *tx;

	TAILQ_FOREACH(tx, &t->waiting, link)
		if (tx->writes && tx->id.client == 0)
			return true;
	for (tx = t->txs; tx; tx = tx->hh.next) {
		if (tx->id.client == t->pins.writer || tx->lock_only)
			continue;
		if (tx->share || (tx->writes && (!txn__decode_part(t, tx->body) || t->part.claimant ||
						 txn__seal_refuses(t, tx->id.client))))
			return true;
	}
	return false;
}

int txn__on_seal(struct tsm *t, const struct tsm_pin_command *c)
{
	if (t->cfg.group == TSM_LARGE_GROUP || c->id == 0)
		return 0;
	raise_seal(t, c->id, c->number);
	if (t->pins.seal != c->id || !txn__is_sealed(t))
		return 0;
	return txn__claims_ask(t, 0, TXN_PLACES, false) || has_refused_writer(t) ? ERR_WOULD_BLOCK : 0;
}

void txn__seal_pack(const struct tsm *t, struct buf *out)
{
	if (t->pins.seal == 0) /* these fields are optional */
		return;
	enc_u64(out, t->pins.seal);
	enc_u64(out, t->pins.writer);
}

void txn__seal_unpack(struct tsm *t, struct dec *d)
{
	uint64_t seal, writer;

	if (dec_rest(d).len == 0)
		return;
	seal = dec_u64_max(d, TSM_STAMP_MAX);
	writer = dec_u64(d);
	if (dec_end(d) == 0 && seal > 0)
		raise_seal(t, seal, writer);
}

bool tsm_command_is_seal(struct slice command)
{
	struct command c;

	return tsm_command_is_pin(command) && txn__command_decode(command, &c) == 0 &&
	       c.pin.op == TSM_PIN_SEAL;
}
