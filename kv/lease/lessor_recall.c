/* A command arrives: its objects are barred, and their holders forget what it may write. */
#include "base/bytes.h"
#include "kv/lease/lessor_internal.h"
#include "txn/machine/tsm.h"

#define CONTEST_SOON_NS	 (50 * NS_PER_MS) /* a grant that is recalled sooner was not worth it */
#define CONTEST_AGAIN_NS (1 * NS_PER_S)	  /* a contest so soon after the last is twice as long */
#define CONTEST_NS_MIN	 (20 * NS_PER_MS)
#define CONTEST_NS_MAX	 (10 * NS_PER_S)

static_assert(LESSOR_BARS + LESSOR_PLACE_BARS <= UINT16_MAX, "the index of a bar has 16 bits");

struct admission {
	struct kv_lessor *lessor;
	struct kv_lessor_write *write;
	struct holder *sender; /* NULL: no holder */
	uint64_t forgot; /* the sender forgot the command's keys after this news; 0: it did not */
	uint64_t contested_ns; /* until when an object of the command is contested */
	uint64_t sequence;     /* of a PREPARE; else 0 */
};

/* ---- bars ---- */

static uint32_t bar_of_place(uint64_t place)
{
	return LESSOR_BARS + 1 + (uint32_t)(place % LESSOR_PLACE_BARS);
}

static void bar(struct admission *a, uint32_t index)
{
	a->lessor->bars[index].queued++;
	buf_add_be16(&a->write->bars, (uint16_t)index);
	buf_must(&a->write->bars);
}

static bool bars(const struct bar *b, uint64_t slot)
{
	return b->queued > 0 || b->slot > slot;
}

bool lessor__barred(const struct kv_lessor *l, uint64_t object, uint64_t slot)
{
	if (bars(&l->bars[bar_of_place(object >> LESSOR_PLACE_SHIFT)], slot))
		return true;
	return bars(&l->bars[lessor__hash(object) % LESSOR_BARS], slot) ||
	       bars(&l->bars[LESSOR_BARS], slot);
}

void kv_lessor_settle(struct kv_lessor *l, struct kv_lessor_write *w, uint64_t slot)
{
	CHECK(slot == 0 || w->waits == 0);
	lessor__await_no_more(l, w);
	for (size_t at = 0; at < w->bars.len; at += 2) {
		struct bar *b = &l->bars[be16_get(w->bars.data + at)];

		CHECK(b->queued > 0);
		b->queued--;
		if (slot > b->slot)
			b->slot = slot;
	}
	buf_release(&w->bars);
}

/* ---- contests ---- */

bool lessor__contested(const struct kv_lessor *l, uint64_t object, uint64_t now_ns)
{
	const struct contest *c = &l->contests[lessor__hash(object) % LESSOR_CONTESTS];

	return c->object == object && c->until_ns > now_ns;
}

static struct contest *contest_of(struct kv_lessor *l, uint64_t object)
{
	return &l->contests[lessor__hash(object) % LESSOR_CONTESTS];
}

static void contest(struct kv_lessor *l, uint64_t object, uint64_t now_ns)
{
	struct contest *c = contest_of(l, object);
	uint64_t span = CONTEST_NS_MIN;

	if (lessor__contested(l, object, now_ns))
		return;
	if (c->object == object && c->span_ns && now_ns - c->until_ns < CONTEST_AGAIN_NS)
		span = 2 * c->span_ns < CONTEST_NS_MAX ? 2 * c->span_ns : CONTEST_NS_MAX;
	*c = (struct contest){.object = object, .until_ns = now_ns + span, .span_ns = span};
}

/* A new file is contested as long as its directory, which its command names first. */
static void inherit(struct admission *a, uint64_t object, bool is_new)
{
	struct contest *c = contest_of(a->lessor, object);
	uint64_t now = a->write->since_ns;

	if (lessor__contested(a->lessor, object, now))
		a->contested_ns = c->until_ns;
	else if (is_new && a->contested_ns && (!c->span_ns || c->until_ns + CONTEST_AGAIN_NS < now))
		*c = (struct contest){.object = object, .until_ns = a->contested_ns};
}

/* ---- recalls ---- */

/* A holder that has not asked again since the last recall gives up the whole object. */
static void recall_other(struct kv_lessor *l, struct grant *g, const struct kv_fact *f,
			 uint64_t now_ns)
{
	bool first = g->recalled != g->holder->next; /* of this command's keys */

	l->cfg.totals->recalls += first;
	if (g->since_ns + CONTEST_SOON_NS > now_ns)
		contest(l, g->object, now_ns);
	if (first && g->recalled >= g->told) {
		lessor__take_back(l, g, now_ns);
		return;
	}
	lessor__tell(l, g->holder, f);
	g->recalled = g->holder->next;
	g->writer = false;
}

static bool may_know(const struct admission *a, const struct grant *g)
{
	if (g->told == 0 || (g->leaving && g->recalled <= g->holder->seen))
		return false;
	return g->holder != a->sender || g->told > a->forgot;
}

static void recall(struct admission *a, const struct kv_fact *f)
{
	struct kv_lessor *l = a->lessor;

	for (struct grant *g = lessor__first(l, f->object); g; g = lessor__next(g)) {
		if (!may_know(a, g))
			continue;
		if (g->holder == a->sender)
			lessor__tell(l, g->holder, f);
		else if (!g->leaving)
			recall_other(l, g, f, a->write->since_ns);
		lessor__await(l, g->holder, a->write);
	}
}

static void recall_all(struct admission *a, const struct kv_fact *f)
{
	struct holder *h;

	TAILQ_FOREACH(h, &a->lessor->holders, link)
	{
		lessor__tell(a->lessor, h, f);
		lessor__await(a->lessor, h, a->write);
	}
}

/* Once the claim is applied, the apply side tells no fact about its place. So the requests under a
 * claim have nothing to recall. */
static void recall_place(struct admission *a, uint16_t place)
{
	struct kv_lessor *l = a->lessor;

	bar(a, bar_of_place(place));
	if (l->unknown)
		lessor__await(l, l->unknown, a->write);
	for (struct grant *g = NULL; (g = lessor__next_in(l, place, g)) != NULL;) {
		if (!may_know(a, g))
			continue;
		l->cfg.totals->recalls += !g->leaving;
		if (!g->leaving)
			lessor__take_back(l, g, a->write->since_ns);
		lessor__await(l, g->holder, a->write);
		lessor__send_if_long(l, g->holder);
	}
}

void kv_lessor_name_awaited(struct kv_lessor *l)
{
	const struct holder *h;
	const struct recall *r;

	TAILQ_FOREACH(h, &l->holders, link)
		TAILQ_FOREACH(r, &h->recalls, link)
			r->write->awaited = h->client;
}

/* ---- admission ---- */

static struct holder *holder_of_client(struct kv_lessor *l, uint64_t client)
{
	struct holder *h, *newest = NULL;

	TAILQ_FOREACH(h, &l->holders, link)
	if (client != 0 && h->client == client && !h->closed)
		newest = h;
	return newest;
}

void kv_lessor_waive(struct kv_lessor *l, uint64_t client, uint64_t sequence,
		     const struct kv_waiver *w)
{
	struct holder *h = holder_of_client(l, client);
	struct kv_leased q = {.tenure = w->tenure, .seen = w->seen};

	if (h && w->group == l->cfg.group && lessor__is_tenure(l, h, &q))
		h->waived[sequence % LESSOR_WAIVERS] = (struct waived){client, sequence, w->seen};
}

static void heed_waiver(struct admission *a, uint64_t client)
{
	const struct waived *w = &a->sender->waived[a->sequence % LESSOR_WAIVERS];

	if (w->client == client && w->sequence == a->sequence)
		a->forgot = w->seen;
}

static void note_writer(struct admission *a, uint64_t object)
{
	struct grant *g;

	if (!a->sender || lessor__contested(a->lessor, object, a->write->since_ns))
		return;
	g = lessor__hold(a->lessor, a->sender, object, a->write->since_ns);
	if (g)
		g->writer = true;
}

static void admit_mutation(struct admission *a, const struct txn_mut *u)
{
	struct kv_fact f = kv_fact_of_write(u->key, u->to);

	if (f.kind == KV_FACT_NONE)
		return;
	if (f.kind == KV_FACT_FORGET_ALL) {
		bar(a, LESSOR_BARS);
		recall_all(a, &f);
		return;
	}
	if (!txn_mut_is_late(u)) {
		bar(a, lessor__hash(f.object) % LESSOR_BARS);
		recall(a, &f);
		inherit(a, f.object,
			u->kind == TXN_PUT && u->key.p[KV_OBJECT_SIZE] == FS_KIND_INODE);
		if (a->lessor->unknown)
			lessor__await(a->lessor, a->lessor->unknown, a->write);
	}
	note_writer(a, f.object);
}

/* A change of a record is several mutations, one for each field. */
static bool repeats(const struct txn_mut *before, const struct txn_mut *u)
{
	return slice_eq(before->key, u->key) && slice_eq(before->to, u->to) &&
	       !txn_mut_is_late(before);
}

static void admit_mutations(void *ctx, uint64_t client, const struct txn_mut *muts, uint32_t count)
{
	struct admission *a = ctx;

	if (!a->sender)
		a->sender = holder_of_client(a->lessor, client);
	if (a->sender && a->sequence)
		heed_waiver(a, client);
	for (uint32_t i = 0; i < count; i++)
		if (i == 0 || !repeats(&muts[i - 1], &muts[i]))
			admit_mutation(a, &muts[i]);
}

bool kv_lessor_admit(struct kv_lessor *l, struct kv_lessor_write *w, struct slice command,
		     uint64_t conn, const struct kv_leased *q, uint64_t now_ns)
{
	struct admission a = {.lessor = l,
			      .write = w,
			      .sender = q ? lessor__holder(l, conn) : NULL,
			      .sequence = tsm_prepare_sequence(command)};

	CHECK(w->waits == 0 && w->bars.len == 0);
	w->since_ns = now_ns;
	if (tsm_command_uses_claims(command)) {
		if (tsm_claim_place(command))
			recall_place(&a, tsm_claim_place(command));
		command.len = 0; /* no mutation counts */
	}
	if (q && a.sender && lessor__is_tenure(l, a.sender, q))
		a.forgot = q->seen;
	tsm_command_mutations(command, admit_mutations, &a);
	lessor__make_room(l, now_ns);
	kv_lessor_flush(l);
	return w->waits == 0;
}
