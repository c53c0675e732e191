#include "kv/repair/dispute.h"

#include "base/check.h"
#include "base/u64.h"

#define ANY_EVIDENCE ((unsigned)DISPUTE_TALLY | DISPUTE_SCRUB)

/* ---- parties ---- */

static uint32_t index_of(const struct dispute *d, uint32_t node)
{
	uint32_t i = 0;

	while (i < d->count && d->parties[i].node != node)
		i++;
	return i;
}

/* A full list first forgets a party that is no rival. If all are rivals, the last one passes its
 * evidence on, so the copy stays kept. */
static struct dispute_party *party(struct dispute *d, uint32_t node)
{
	uint32_t i = index_of(d, node);

	if (i < d->count)
		return &d->parties[i];
	if (d->count < DISPUTE_PARTIES_MAX)
		d->parties[d->count++].differs = 0;
	else
		for (i = 0; i + 1 < d->count && d->parties[i].differs;)
			i++;
	d->parties[i] = (struct dispute_party){.node = node, .differs = d->parties[i].differs};
	return &d->parties[i];
}

static unsigned evidence(const struct dispute *d)
{
	unsigned all = 0;

	for (uint32_t i = 0; i < d->count; i++)
		all |= d->parties[i].differs;
	return all;
}

/* Every change ends here. */
static void settle(struct dispute *d)
{
	uint32_t count = 0;

	for (const struct dispute_party *p = d->parties; p < d->parties + d->count; p++)
		if (p->differs || p->renewed || p->has_left || p->old_scrub)
			d->parties[count++] = *p;
	d->count = count;
	d->minority &= evidence(d);
	CHECK(dispute_ok(d));
}

/* ---- tallies ---- */

/* A known rival says nothing new, although its vote may come before those of the majority. */
void dispute_tally(struct dispute *d, uint32_t node, bool same)
{
	struct dispute_party *p = party(d, node);

	if (same) {
		p->differs &= ~(unsigned)DISPUTE_TALLY;
		p->has_left = false;
	} else if (!(p->differs & DISPUTE_TALLY)) {
		p->differs |= DISPUTE_TALLY;
		d->minority |= DISPUTE_TALLY;
	}
	settle(d);
}

void dispute_tally_confirmed(struct dispute *d)
{
	d->minority &= ~(unsigned)DISPUTE_TALLY;
}

void dispute_all_differ(struct dispute *d, uint32_t self, const struct kv_members *members)
{
	for (uint32_t i = 0; i < members->count; i++)
		if (members->ids[i] != self)
			party(d, members->ids[i])->differs |= DISPUTE_TALLY;
	d->minority |= DISPUTE_TALLY;
	settle(d);
}

/* ---- scrubs ---- */

static const struct kv_scrub_note *note_about(const struct kv_scrub *r, uint32_t node)
{
	for (const struct kv_scrub_note *n = r->notes; n < r->notes + r->note_count; n++)
		if (n->node == node)
			return n;
	return NULL;
}

static bool says_differs(const struct kv_scrub_note *n)
{
	return n && n->fault >= KV_SCRUB_DIVERGED && n->outcome != KV_SCRUB_REPAIRED;
}

/* A verdict takes two checks, so the first record after a renewal has none about the new state. */
static void date_renewals(struct dispute *d, const struct kv_scrub *r)
{
	bool has_difference = false;

	for (const struct kv_scrub_note *n = r->notes; n < r->notes + r->note_count; n++) {
		has_difference |= says_differs(n);
		if (d->renewed && says_differs(n))
			party(d, n->node)->renewed = true;
	}
	d->renewed = false;
	for (struct dispute_party *p = d->parties; p < d->parties + d->count; p++) {
		if (p->renewed && has_difference)
			p->old_scrub = r->number;
		else if (p->old_scrub < r->number)
			p->old_scrub = 0;
		p->renewed = false;
	}
}

static bool is_news(const struct dispute *d, const struct kv_scrub *r, uint32_t node)
{
	uint32_t i = index_of(d, node);

	return i == d->count || d->parties[i].old_scrub < r->number;
}

/* The copy has taken part in every range of a whole scrub, and was never outvoted. */
static bool has_passed(const struct kv_scrub *r, uint32_t node)
{
	const struct kv_scrub_note *n = note_about(r, node);

	return !r->running && r->complete_ns == r->ended_ns &&
	       (!n || (n->outcome == KV_SCRUB_REPAIRED && !n->stopped));
}

/* @own: the note that this copy differs, or NULL. @other may be NULL, too. */
static bool are_rivals(const struct kv_scrub_note *own, const struct kv_scrub_note *other)
{
	if (!own)
		return other && kv_scrub_note_is_kept(other);
	return own->fault == KV_SCRUB_DIVERGED || says_differs(other);
}

void dispute_scrub(struct dispute *d, const struct kv_scrub *record, uint32_t self,
		   const struct kv_members *members)
{
	const struct kv_scrub_note *own = note_about(record, self);

	date_renewals(d, record);
	if (!says_differs(own) || !is_news(d, record, self))
		own = NULL;
	if (record->number > d->scrub && kv_members_have(members, self) && has_passed(record, self)) {
		d->minority &= ~(unsigned)DISPUTE_SCRUB;
		for (struct dispute_party *p = d->parties; p < d->parties + d->count; p++)
			if (has_passed(record, p->node))
				p->differs &= ~(unsigned)DISPUTE_SCRUB;
	}
	for (const uint32_t *id = members->ids; id < members->ids + members->count; id++)
		if (*id != self && is_news(d, record, *id) && are_rivals(own, note_about(record, *id)))
			party(d, *id)->differs |= DISPUTE_SCRUB;
	if (own) {
		d->minority |= DISPUTE_SCRUB;
		d->scrub = u64_max(d->scrub, record->number);
	}
	settle(d);
}

/* A start replays earlier CHECKs, and may not get as far as before. */
void dispute_checked(struct dispute *d, uint64_t slot, bool is_open)
{
	if (slot > d->open_slot)
		d->open_slot = is_open ? slot : 0;
}

/* A former member never learns the verdict, which may be about its copy. */
static void miss_verdict(struct dispute *d, const struct kv_members *members)
{
	for (uint32_t i = 0; i < members->count; i++)
		party(d, members->ids[i])->differs |= DISPUTE_SCRUB;
	d->minority |= DISPUTE_SCRUB;
	d->open_slot = 0;
	settle(d);
}

/* ---- ends ---- */

void dispute_withdrawn(struct dispute *d, uint32_t node)
{
	struct dispute_party *p = party(d, node);

	p->renewed |= p->differs != 0;
	p->differs = 0;
	p->has_left = false;
	settle(d);
}

void dispute_end(struct dispute *d)
{
	struct dispute next = {.renewed = true};

	for (const struct dispute_party *p = d->parties; p < d->parties + d->count; p++)
		if (p->has_left)
			party(&next, p->node)->has_left = true;
	*d = next;
}

/* A kept copy remembers former members: their successors have probably copied them. */
void dispute_members(struct dispute *d, uint32_t self, const struct kv_members *members)
{
	if (d->open_slot && !kv_members_have(members, self))
		miss_verdict(d, members);
	for (struct dispute_party *p = d->parties; p < d->parties + d->count; p++) {
		if (p->differs && !d->minority && !kv_members_have(members, p->node)) {
			p->has_left = p->renewed = true;
			p->differs = 0;
		}
	}
	if (members->count == 1 && members->ids[0] == self)
		dispute_end(d);
	settle(d);
}

/* ---- questions ---- */

bool dispute_keeps(const struct dispute *d)
{
	return d->minority != 0;
}

bool dispute_has_rival(const struct dispute *d, uint32_t node)
{
	uint32_t i = index_of(d, node);

	return i < d->count && d->parties[i].differs;
}

bool dispute_has_outvoted(const struct dispute *d, uint32_t node)
{
	uint32_t i = index_of(d, node);

	return i < d->count && (d->parties[i].has_left || (d->parties[i].differs && !d->minority));
}

uint32_t dispute_first_rival(const struct dispute *d)
{
	for (uint32_t i = 0; i < d->count; i++)
		if (d->parties[i].differs)
			return d->parties[i].node;
	return 0;
}

bool dispute_has_history(const struct dispute *d)
{
	return d->count > 0 || d->open_slot > 0;
}

bool dispute_ok(const struct dispute *d)
{
	if (d->count > DISPUTE_PARTIES_MAX)
		return false;
	for (uint32_t i = 0; i < d->count; i++)
		if (index_of(d, d->parties[i].node) != i)
			return false;
	return (d->minority & ~evidence(d)) == 0;
}

/* ---- the stored form ---- */

void dispute_encode(struct buf *out, const struct dispute *d)
{
	CHECK(dispute_ok(d));
	enc_u64(out, d->minority);
	enc_u64(out, d->scrub);
	enc_u64(out, d->open_slot);
	enc_bool(out, d->renewed);
	enc_u64(out, d->count);
	for (const struct dispute_party *p = d->parties; p < d->parties + d->count; p++) {
		enc_u64(out, p->node);
		enc_u64(out, p->differs);
		enc_bool(out, p->renewed);
		enc_bool(out, p->has_left);
		enc_u64(out, p->old_scrub);
	}
}

void dispute_decode(struct dec *in, struct dispute *out)
{
	struct dispute d = {.minority = (unsigned)dec_u64_max(in, ANY_EVIDENCE)};

	d.scrub = dec_u64(in);
	d.open_slot = dec_u64(in);
	d.renewed = dec_bool(in);
	d.count = dec_count(in, DISPUTE_PARTIES_MAX);
	for (struct dispute_party *p = d.parties; p < d.parties + d.count; p++) {
		p->node = (uint32_t)dec_u64_max(in, NODES_MAX - 1);
		p->differs = (unsigned)dec_u64_max(in, ANY_EVIDENCE);
		p->renewed = dec_bool(in);
		p->has_left = dec_bool(in);
		p->old_scrub = dec_u64(in);
	}
	if (!dispute_ok(&d))
		dec_fail(in);
	if (!in->err)
		*out = d;
}
