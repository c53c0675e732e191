#include "kv/scrub_wire.h"

static void place_encode(struct buf *out, const struct kv_scrub_place *p)
{
	enc_u64(out, p->table);
	enc_bytes(out, slice_of(p->key, p->len));
}

static void place_decode(struct dec *d, struct kv_scrub_place *out)
{
	struct slice key;

	out->table = dec_u8(d);
	key = dec_bytes(d, sizeof(out->key));
	out->len = (uint32_t)key.len;
	if (key.len)
		memcpy(out->key, key.p, key.len);
}

static uint32_t node_decode(struct dec *d)
{
	return (uint32_t)dec_u64_max(d, NODES_MAX - 1);
}

/* ---- the record ---- */

static void notes_encode(struct buf *out, const struct kv_scrub_note *notes, uint32_t count)
{
	enc_u64(out, count);
	for (const struct kv_scrub_note *n = notes; n < notes + count; n++) {
		enc_u64(out, n->node);
		enc_u64(out, n->fault);
		enc_u64(out, n->outcome);
		enc_bool(out, n->stopped);
	}
}

static uint32_t notes_decode(struct dec *d, struct kv_scrub_note notes[KV_SCRUB_NOTES_MAX])
{
	uint32_t count = dec_count(d, KV_SCRUB_NOTES_MAX);

	for (struct kv_scrub_note *n = notes; n < notes + count; n++) {
		n->node = node_decode(d);
		n->fault = (enum kv_scrub_fault)dec_u64_max(d, KV_SCRUB_DISPUTED);
		n->outcome = (enum kv_scrub_outcome)dec_u64_max(d, KV_SCRUB_REPAIRED);
		n->stopped = dec_bool(d);
	}
	return count;
}

void kv_scrub_encode(struct buf *out, const struct kv_scrub *s)
{
	enc_u64(out, s->number);
	enc_bool(out, s->running);
	enc_u64(out, s->first_ns);
	enc_u64(out, s->ended_ns);
	enc_u64(out, s->complete_ns);
	enc_u64(out, s->bytes);
	place_encode(out, &s->at);
	enc_u64(out, s->suspect);
	notes_encode(out, s->notes, s->note_count);
}

void kv_scrub_decode(struct dec *d, struct kv_scrub *out)
{
	*out = (struct kv_scrub){.number = dec_u64(d)};
	out->running = dec_bool(d);
	out->first_ns = dec_u64(d);
	out->ended_ns = dec_u64(d);
	out->complete_ns = dec_u64(d);
	out->bytes = dec_u64(d);
	place_decode(d, &out->at);
	out->suspect = node_decode(d);
	out->note_count = notes_decode(d, out->notes);
}

void kv_scrub_answer_encode(struct buf *out, uint32_t group, const struct kv_scrub *s)
{
	struct kv_scrub last = {.number = s->number - 1,
				.first_ns = s->first_ns,
				.ended_ns = s->ended_ns,
				.complete_ns = s->complete_ns,
				.bytes = s->last.bytes,
				.note_count = s->last.note_count};

	enc_u64(out, group);
	kv_scrub_encode(out, s);
	if (!s->last.known)
		return;
	memcpy(last.notes, s->last.notes, sizeof(last.notes));
	enc_u64(out, group);
	kv_scrub_encode(out, &last);
}

bool kv_scrub_note_is_damage(const struct kv_scrub_note *n)
{
	return n->fault != KV_SCRUB_ABSENT && n->outcome != KV_SCRUB_REPAIRED;
}

bool kv_scrub_note_is_kept(const struct kv_scrub_note *n)
{
	return n->fault == KV_SCRUB_DIVERGED && n->outcome == KV_SCRUB_LEFT;
}

uint32_t kv_scrub_damaged(const struct kv_scrub *s)
{
	for (uint32_t i = 0; i < s->note_count; i++)
		if (kv_scrub_note_is_damage(&s->notes[i]))
			return s->notes[i].node;
	return s->suspect;
}

const char *kv_scrub_fault_text(enum kv_scrub_fault f)
{
	static const char *const texts[] = {
		[KV_SCRUB_ABSENT] = "was not checked",
		[KV_SCRUB_UNREADABLE] = "has damaged data on its disk",
		[KV_SCRUB_DIVERGED] = "differs from the majority",
		[KV_SCRUB_DISPUTED] = "differs from another, and no majority agrees"};

	return texts[f];
}

/* ---- the command ---- */

bool kv_scrub_is_command(struct slice bytes)
{
	return bytes.len > 0 && bytes.p[0] == KV_SCRUB_COMMAND; /* a small number is its own code */
}

void kv_scrub_command_encode(struct buf *out, const struct kv_scrub_command *c)
{
	enc_u64(out, KV_SCRUB_COMMAND);
	enc_u64(out, c->id.ballot);
	enc_u64(out, c->id.sequence);
	kv_scrub_encode(out, &c->record);
	enc_u64(out, c->limit);
	enc_u64(out, c->stop);
	if (c->counts || c->record.last.known)
		enc_bool(out, c->counts);
	if (!c->record.last.known)
		return;
	enc_u64(out, 0); /* ends a list of nodes, which is empty since 0.8.0 */
	enc_u64(out, c->record.last.bytes);
	notes_encode(out, c->record.last.notes, c->record.last.note_count);
}

static void tail_decode(struct dec *d, struct kv_scrub *out)
{
	while (!d->err && dec_rest(d).len > 0 && !out->last.known) {
		if (node_decode(d) != 0) /* stored commands of 0.5.0 to 0.7.0 list witnesses here */
			continue;
		out->last.known = true;
		out->last.bytes = dec_u64(d);
		out->last.note_count = notes_decode(d, out->last.notes);
	}
}

int kv_scrub_command_decode(struct slice in, struct kv_scrub_command *out)
{
	struct dec d;

	dec_init(&d, in);
	if (dec_u64(&d) != KV_SCRUB_COMMAND)
		dec_fail(&d);
	out->id.ballot = dec_u64(&d);
	out->id.sequence = dec_u64(&d);
	kv_scrub_decode(&d, &out->record);
	out->limit = dec_u64(&d);
	out->stop = node_decode(&d);
	out->counts = dec_rest(&d).len > 0 && dec_bool(&d);
	tail_decode(&d, &out->record);
	return dec_end(&d);
}

/* ---- votes ---- */

void kv_scrub_vote_encode(struct buf *out, const struct kv_scrub_vote *v)
{
	enc_u64(out, v->group);
	enc_u64(out, v->id.ballot);
	enc_u64(out, v->id.sequence);
	enc_u64(out, v->kind);
	enc_u64(out, v->crc);
	enc_u64(out, v->bytes);
	place_encode(out, &v->end);
	if (!v->tally)
		return;
	enc_u64(out, v->tally);
	enc_u64(out, v->records);
	enc_bool(out, v->trusted);
}

int kv_scrub_vote_decode(struct slice in, struct kv_scrub_vote *out)
{
	struct dec d;

	dec_init(&d, in);
	out->group = (uint32_t)dec_u64_max(&d, GROUPS_MAX - 1);
	out->id.ballot = dec_u64(&d);
	out->id.sequence = dec_u64(&d);
	out->kind = (enum kv_vote_kind)dec_u64_max(&d, KV_VOTE_DIFFERS);
	out->crc = dec_u32(&d);
	out->bytes = dec_u64(&d);
	place_decode(&d, &out->end);
	out->tally = dec_rest(&d).len > 0 ? dec_u64(&d) : 0;
	out->records = out->tally ? dec_u64(&d) : 0;
	out->trusted = out->tally && dec_bool(&d);
	return dec_end(&d);
}

/* ---- tallies ---- */

void kv_copy_tally_encode(struct buf *out, const struct kv_copy_tally *t)
{
	enc_u64(out, t->group);
	enc_u64(out, t->node);
	enc_bool(out, t->counted);
	enc_bool(out, t->trusted);
	enc_u64(out, t->recount);
}

void kv_copy_tally_decode(struct dec *d, struct kv_copy_tally *out)
{
	out->group = (uint32_t)dec_u64_max(d, GROUPS_MAX - 1);
	out->node = node_decode(d);
	out->counted = dec_bool(d);
	out->trusted = dec_bool(d);
	out->recount = (enum kv_recount)dec_u64_max(d, KV_RECOUNT_DONE);
}
