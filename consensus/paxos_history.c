/* Histories (README.md): a replica listens only to replicas that have chosen the same values. Paxos
 * guarantees that unless an acceptor has forgotten its votes, as an old copy of a node has. */
#include "base/bytes.h"
#include "base/random.h"
#include "consensus/paxos_private.h"

#define REIGN_SIZE ((size_t)16) /* bytes in a list: slot | id, both big-endian */
#define GAP	   2u		/* for an id, which is odd: forgotten reigns begin at this slot */
#define RECENT	   1024u	/* reigns that a list never forgets */
#define TRIM_FROM  (RECENT + 64u) /* reigns in a list that is worth a trim */
#define TRIM_SIZE  1u		  /* bytes of a no-op that forgets all but the recent reigns */
#define PINNED	   (PAXOS_REIGNS_MAX - RECENT - 1) /* the oldest reigns, which only a trim forgets */
static_assert(TRIM_FROM < PINNED, "a member leaves during a pinned reign");
static_assert(REIGN_SIZE * PAXOS_REIGNS_MAX <= VALUE_SIZE_MAX, "a list is one value");

/* ---- the list ---- */

static size_t count_of(const struct buf *list)
{
	return list->len / REIGN_SIZE;
}

/* The reign that @slot belongs to; zeros if the list begins later. */
static struct paxos_reign reign_at(const struct buf *list, uint64_t slot)
{
	for (size_t i = count_of(list); i > 0; i--) {
		const uint8_t *r = list->data + (i - 1) * REIGN_SIZE;

		if (be64_get(r) <= slot)
			return (struct paxos_reign){.slot = be64_get(r),
						    .id = be64_get(r + 8),
						    .parent = i > 1 ? be64_get(r - 8) : 0};
	}
	return (struct paxos_reign){0};
}

bool paxos_history_ok(struct slice list, uint64_t applied)
{
	uint64_t slot = 0;

	if (list.len % REIGN_SIZE != 0 || list.len > PAXOS_REIGNS_MAX * REIGN_SIZE)
		return false;
	for (size_t at = 0; at < list.len; at += REIGN_SIZE) {
		if (be64_get(list.p + at) <= slot || be64_get(list.p + at + 8) == 0)
			return false;
		slot = be64_get(list.p + at);
	}
	return slot <= applied;
}

static uint64_t mix(uint64_t sum, uint64_t v)
{
	sum ^= v;
	return splitmix64(&sum);
}

/* Replaces the reigns between the @oldest and the recent ones by a gap. */
static bool forget(struct buf *list, size_t oldest)
{
	size_t head = (oldest + 1) * REIGN_SIZE, tail = RECENT * REIGN_SIZE;

	if (list->len <= head + tail)
		return false;
	be64_put(list->data + head - 8, GAP);
	memmove(list->data + head, list->data + list->len - tail, tail);
	list->len = head + tail;
	return true;
}

bool paxos_history_add(struct buf *list, const struct paxos_entry *e)
{
	struct paxos_reign last;

	if (e->kind == PAXOS_NOOP && e->len == TRIM_SIZE)
		return forget(list, 0);
	if (e->kind != PAXOS_NOOP || e->len != PAXOS_NONCE_SIZE)
		return false;
	last = reign_at(list, UINT64_MAX);
	CHECK(last.slot < e->slot);
	buf_add_be64(list, e->slot);
	buf_add_be64(list, mix(mix(last.id, e->slot), be64_get(e->data)) | 1);
	buf_must(list);
	(void)forget(list, PINNED);
	CHECK(count_of(list) <= PAXOS_REIGNS_MAX);
	return true;
}

/* ---- the replica's own history ---- */

bool paxos__has_histories(const struct paxos *p)
{
	return p->cfg.history_level != 0 && p->cfg.level >= p->cfg.history_level;
}

/* The clocks tell apart two processes that were resumed from one image of their memory. */
struct slice paxos_nonce(const struct paxos *p, uint8_t out[PAXOS_NONCE_SIZE])
{
	if (!paxos__has_histories(p))
		return slice_of(NULL, 0);
	be64_put(out, mix(mix(p->cfg.seed, p->now_ns), p->wall_ns));
	return slice_of(out, PAXOS_NONCE_SIZE);
}

void paxos__history_chosen(struct paxos *p, const struct paxos_entry *e)
{
	CHECK(e->slot <= p->commit);
	if (p->history.known && paxos_history_add(&p->history.list, e))
		p->history.last = reign_at(&p->history.list, e->slot);
	CHECK(p->history.last.slot <= p->commit);
}

/* An absent member may need the old reigns, so a trim waits until all have applied the last one. */
void paxos__history_settle(struct paxos *p)
{
	static const uint8_t trim[TRIM_SIZE];
	struct paxos_history *h = &p->history;

	CHECK(p->state == PAXOS_ST_LEADING);
	if (count_of(&h->list) < TRIM_FROM || !p->serving || h->trim_slot > p->commit ||
	    p->out.proposed_slot != 0) /* the driver is told one slot a step */
		return;
	PAXOS_FOR_EACH_PEER(p, q)
		if (q->applied < h->last.slot)
			return;
	if (paxos__propose(p, PAXOS_NOOP, slice_of(trim, sizeof(trim)), NULL) == 0)
		h->trim_slot = p->window.last;
}

void paxos_restore_history(struct paxos *p, struct slice list, uint64_t applied)
{
	struct paxos_history *h = &p->history;

	CHECK(paxos_history_ok(list, UINT64_MAX));
	CHECK(!p->started || applied == p->applied);
	buf_reset(&h->list);
	buf_add_slice(&h->list, list);
	buf_must(&h->list);
	while (reign_at(&h->list, UINT64_MAX).slot > applied)
		h->list.len -= REIGN_SIZE;
	h->known = reign_at(&h->list, applied).id != GAP;
	if (!h->known)
		buf_reset(&h->list);
	h->last = reign_at(&h->list, applied);
	h->vouched_id = 0;
	for (uint64_t slot = applied + 1; slot <= p->commit; slot++)
		paxos__history_chosen(p, paxos__slot(p, slot)->entry);
}

void paxos_set_side(struct paxos *p, enum paxos_side side)
{
	p->history.side = side;
}

/* ---- comparing ---- */

/* Only the replica that has chosen more can always tell. */
static enum paxos_verdict judge(const struct paxos *p, const struct paxos_message *m)
{
	const struct paxos_history *h = &p->history;
	struct paxos_reign own;

	CHECK(h->known || h->last.id == 0);
	if (h->last.id == 0 || m->reign.id == 0)
		return PAXOS_UNKNOWN;
	if (m->reign.id == h->last.id)
		return m->commit >= p->commit ? PAXOS_COVERS : PAXOS_LAGS;
	if (m->reign.slot > p->commit) {
		bool vouched = m->reign.id == h->vouched_id && p->commit == h->vouched_commit;

		return vouched || m->reign.parent == h->last.id ? PAXOS_COVERS : PAXOS_ASKED;
	}
	own = reign_at(&h->list, u64_min(m->commit, p->commit));
	if (own.id == GAP && m->reign.slot >= own.slot)
		return PAXOS_UNKNOWN;
	CHECK(own.id != m->reign.id || m->commit < p->commit);
	return own.id == m->reign.id ? PAXOS_LAGS : PAXOS_DIFFERS;
}

static struct paxos_message *send_compare(struct paxos *p, uint32_t to)
{
	struct paxos_message *m = paxos__send(p, PAXOS_COMPARE, to);

	CHECK(m->reign.id != 0);
	CHECK(!p->cfg.dormant);
	m->ballot = p->state == PAXOS_ST_LEADING ? p->ballot : 0;
	m->last = p->history.side == PAXOS_DISCARDED ? p->window.last : 0;
	return m;
}

void paxos__history_ask(struct paxos *p, uint32_t node)
{
	if (p->history.last.id != 0 && node != p->cfg.self && !p->cfg.dormant && !paxos__is_halted(p))
		send_compare(p, node)->more = true;
}

static void answer(struct paxos *p, const struct paxos_message *m, enum paxos_verdict v)
{
	struct paxos_message *a = send_compare(p, m->from);

	a->first = m->commit;
	a->judged_id = m->reign.id;
	a->verdict = v;
	if (v == PAXOS_UNKNOWN) { /* the asker may still know the last reign before the gap */
		struct paxos_reign gap = reign_at(&p->history.list, m->commit);

		a->gap_slot = gap.slot;
		a->gap_parent = gap.parent;
	}
}

static bool differs_before_gap(const struct paxos *p, const struct paxos_message *m)
{
	uint64_t id;

	if (m->gap_parent == 0 || m->gap_slot == 0 || m->gap_slot > p->commit)
		return false;
	id = reign_at(&p->history.list, m->gap_slot - 1).id;
	return id != GAP && id != m->gap_parent;
}

/* A replica that lags beyond the sender's list must catch up, unless it is known to differ. */
static enum paxos_verdict believe(struct paxos *p, const struct paxos_message *m)
{
	struct paxos_history *h = &p->history;

	CHECK(m->type == PAXOS_COMPARE && !m->more);
	CHECK(m->reign.slot > p->commit);
	if (m->first != p->commit || m->judged_id != h->last.id)
		return PAXOS_ASKED;
	if (m->verdict != PAXOS_LAGS && (m->verdict != PAXOS_UNKNOWN || h->side != PAXOS_ORDINARY))
		return PAXOS_DIFFERS;
	if (differs_before_gap(p, m))
		return PAXOS_DIFFERS;
	h->vouched_id = m->reign.id;
	h->vouched_commit = p->commit;
	return PAXOS_COVERS;
}

bool paxos__history_admits(struct paxos *p, const struct paxos_message *m)
{
	bool is_answer = m->type == PAXOS_COMPARE && !m->more;
	bool teaches = m->type == PAXOS_ACCEPT || m->type == PAXOS_LEARN;
	enum paxos_verdict v = judge(p, m);

	if (is_answer && v == PAXOS_ASKED)
		v = believe(p, m);
	p->out.verdict = v;
	if (m->type == PAXOS_COMPARE || v == PAXOS_DIFFERS) {
		if (!is_answer && p->history.last.id != 0)
			answer(p, m, v);
		return false;
	}
	if (teaches && v == PAXOS_ASKED) {
		paxos__history_ask(p, m->from);
		return false;
	}
	return v != PAXOS_UNKNOWN || p->history.side == PAXOS_ORDINARY;
}

/* Entries of the replica that has vouched keep this one within that replica's history. */
void paxos__history_follow(struct paxos *p, const struct paxos_message *m, uint64_t commit)
{
	CHECK(commit <= p->commit);
	if (m->reign.id == p->history.vouched_id && commit == p->history.vouched_commit)
		p->history.vouched_commit = p->commit;
}
