#include "kv/replica/scrubber.h"

#include "base/check.h"
#include "base/mem.h"
#include "kv/engine/engine.h"
#include "kv/repair/majority.h"
#include "kv/roster/roster.h"

#define NARROWER 8u /* so many times shorter is a range in which no majority agreed */

/* ---- notes ---- */

static struct kv_scrub_note *note_of(struct kv_scrub *r, uint32_t node)
{
	for (uint32_t i = 0; i < r->note_count; i++)
		if (r->notes[i].node == node)
			return &r->notes[i];
	return NULL;
}

static struct kv_scrub_note *note_add(struct kv_scrub *r, uint32_t node)
{
	struct kv_scrub_note *n = note_of(r, node);

	if (n)
		return n;
	if (r->note_count < KV_SCRUB_NOTES_MAX)
		r->note_count++;
	n = &r->notes[r->note_count - 1];
	*n = (struct kv_scrub_note){.node = node};
	return n;
}

static bool is_left_damaged(struct kv_scrub *r, uint32_t node)
{
	const struct kv_scrub_note *n = note_of(r, node);

	return n && n->fault != KV_SCRUB_ABSENT && n->outcome == KV_SCRUB_LEFT;
}

/* The record says already that it may miss ranges. */
static bool is_excused(struct kv_scrub *r, uint32_t node)
{
	const struct kv_scrub_note *n = note_of(r, node);

	return n && n->outcome != KV_SCRUB_REPAIRED;
}

bool kv_scrub_awaits_repair(const struct kv_scrub *r)
{
	for (uint32_t i = 0; i < r->note_count; i++)
		if (r->notes[i].outcome == KV_SCRUB_AWAITED)
			return true;
	return false;
}

static bool has_open_notes(const struct kv_scrub *r)
{
	for (uint32_t i = 0; i < r->note_count; i++)
		if (r->notes[i].outcome != KV_SCRUB_REPAIRED)
			return true;
	return false;
}

/* ---- the beginning and the end of a scrub ---- */

static bool is_due(const struct kv_scrubber *s, const struct kv_scrubber_facts *f)
{
	const struct kv_scrub *r = &s->record;
	uint64_t wait = has_open_notes(r) ? f->interval_ns / KV_SCRUB_SOONER : f->interval_ns;

	if (s->wanted == r->number + 1)
		return true;
	if (f->wall_ns < r->ended_ns) /* a clock was wrong */
		return wait > 0 && r->ended_ns - f->wall_ns > f->interval_ns;
	return wait > 0 && f->wall_ns - r->ended_ns >= wait;
}

static void remember(struct kv_scrub_result *last, const struct kv_scrub *ended)
{
	CHECK(!ended->running);
	last->known = ended->number > 0;
	last->bytes = ended->bytes;
	last->note_count = ended->note_count;
	memcpy(last->notes, ended->notes, sizeof(last->notes));
}

static void begin(struct kv_scrub *r, uint64_t wall_ns)
{
	*r = (struct kv_scrub){.number = r->number + 1,
			       .running = true,
			       .first_ns = r->first_ns ? r->first_ns : wall_ns,
			       .ended_ns = r->ended_ns,
			       .complete_ns = r->complete_ns,
			       .suspect = kv_scrub_damaged(r)};
}

static void end(struct kv_scrub *r, uint64_t wall_ns)
{
	bool complete = true;

	for (uint32_t i = 0; i < r->note_count; i++)
		complete &= r->notes[i].fault != KV_SCRUB_ABSENT;
	r->running = false;
	r->suspect = 0;
	r->last = (struct kv_scrub_result){0};
	r->ended_ns = wall_ns;
	if (complete)
		r->complete_ns = wall_ns;
}

/* ---- counting votes ---- */

struct tally {
	const struct kv_scrub_vote *best; /* the most frequent digest; NULL: there is none */
	uint32_t agreed;		  /* with it */
	uint32_t digests, answers;
	bool decides;	    /* a majority agrees, */
	bool sound_decides; /* even without the members that have damage elsewhere */
};

static bool has_answered(const struct kv_scrubber_voter *v)
{
	return v->vote.kind == KV_VOTE_DIGEST || v->vote.kind == KV_VOTE_UNREADABLE;
}

static bool agree(const struct kv_scrub_vote *a, const struct kv_scrub_vote *b)
{
	return a->kind == KV_VOTE_DIGEST && b->kind == KV_VOTE_DIGEST && a->crc == b->crc &&
	       a->bytes == b->bytes && a->end.table == b->end.table &&
	       (a->tally == b->tally || !a->tally || !b->tally) &&
	       slice_eq(slice_of(a->end.key, a->end.len), slice_of(b->end.key, b->end.len));
}

static bool same_vote(const void *votes, uint32_t a, uint32_t b)
{
	const struct kv_scrub_vote *const *v = votes;

	return v[a] && v[b] && agree(v[a], v[b]);
}

static struct tally count(struct kv_scrubber *s)
{
	const struct kv_scrub_vote *all[GROUP_REPLICAS_MAX] = {0}, *sound[GROUP_REPLICAS_MAX] = {0};
	uint32_t answers = 0;
	struct majority m;

	for (uint32_t i = 0; i < s->voter_count; i++) {
		all[i] = &s->voters[i].vote;
		sound[i] = is_left_damaged(&s->record, s->voters[i].node) ? NULL : all[i];
		answers += has_answered(&s->voters[i]);
	}
	m = majority_count(all, s->voter_count, same_vote);
	return (struct tally){.best = m.votes ? all[m.best] : NULL,
			      .agreed = m.agreed,
			      .digests = m.votes,
			      .answers = answers,
			      .decides = m.decides,
			      .sound_decides = majority_count(sound, s->voter_count, same_vote).decides};
}

/* KV_SCRUB_ABSENT: this check has nothing against it. */
static enum kv_scrub_fault fault_of(const struct kv_scrubber_voter *v, const struct tally *t)
{
	if (v->vote.kind == KV_VOTE_UNREADABLE)
		return KV_SCRUB_UNREADABLE;
	if (!has_answered(v) || t->agreed == t->digests)
		return KV_SCRUB_ABSENT;
	if (!t->decides)
		return KV_SCRUB_DISPUTED;
	return agree(&v->vote, t->best) ? KV_SCRUB_ABSENT : KV_SCRUB_DIVERGED;
}

/* A majority proves nothing against a readable copy. */
static bool may_stop(struct kv_scrubber *s, const struct kv_scrubber_voter *v, const struct tally *t)
{
	const struct kv_scrub_note *n = note_of(&s->record, v->node);

	return v->vote.kind == KV_VOTE_UNREADABLE && t->sound_decides && !(n && n->stopped);
}

static bool is_connected(const struct paxos_status *p, uint32_t node)
{
	for (uint32_t i = 0; i < p->member_count; i++)
		if (p->members[i].node == node)
			return p->members[i].connected;
	return false;
}

/* A member that says nothing has missed the slot, or lags: each try gives it more time to begin. */
static bool is_expected(struct kv_scrubber *s, const struct kv_scrubber_voter *v,
			const struct kv_scrubber_facts *f)
{
	uint32_t doublings = s->tries < KV_SCRUB_TRIES ? s->tries : KV_SCRUB_TRIES;

	if (!is_connected(f->status, v->node))
		return false;
	if (v->heard_ns)
		return v->vote.kind == KV_VOTE_BUSY && f->mono_ns < v->heard_ns + KV_SCRUB_SILENCE_NS;
	return f->mono_ns < s->step_ns + (KV_SCRUB_BEAT_NS << doublings);
}

/* ---- judging a check; each function below changes s->next ---- */

/* Notes the repairs that have ended. True: one is worth another check of this range. A repaired replica
 * may fail for a while yet: a damaged table goes only when all groups in it are repaired. */
static bool follow_repairs(struct kv_scrubber *s, const struct tally *t,
			   const struct kv_scrubber_facts *f)
{
	struct kv_scrub *r = &s->next.record;

	for (const struct kv_scrubber_voter *v = s->voters; v < s->voters + s->voter_count; v++) {
		struct kv_scrub_note *n = note_of(r, v->node);

		if (!n || n->outcome == KV_SCRUB_LEFT)
			continue;
		if (t->decides && agree(&v->vote, t->best))
			n->outcome = KV_SCRUB_REPAIRED;
		else if (n->outcome == KV_SCRUB_AWAITED && !has_answered(v) &&
			 is_connected(f->status, v->node))
			s->seen_ns = f->mono_ns;
	}
	for (struct kv_scrub_note *n = r->notes; n < r->notes + r->note_count; n++) {
		if (n->outcome != KV_SCRUB_AWAITED)
			continue;
		if (f->mono_ns >= s->awaited_ns + KV_SCRUB_REPAIR_NS ||
		    f->mono_ns >= s->seen_ns + KV_SCRUB_RESTART_NS)
			n->outcome = KV_SCRUB_REPAIRING;
		s->tries = 0;
	}
	return kv_scrub_awaits_repair(r);
}

/* True: a member has mended bad keys in this range. Its older note, if any, says more. */
static bool note_mends(struct kv_scrubber *s)
{
	struct kv_scrub *r = &s->next.record;
	bool any = false;

	for (const struct kv_scrubber_voter *v = s->voters; v < s->voters + s->voter_count; v++) {
		if (v->vote.kind == KV_VOTE_MENDED && !note_of(r, v->node))
			*note_add(r, v->node) =
				(struct kv_scrub_note){.node = v->node,
						       .fault = KV_SCRUB_UNREADABLE,
						       .outcome = KV_SCRUB_REPAIRED};
		any |= v->vote.kind == KV_VOTE_MENDED;
	}
	return any;
}

/* True: a member has missed the check, and gets another. Otherwise it is noted. */
static bool wait_for_absent(struct kv_scrubber *s)
{
	struct kv_scrub *r = &s->next.record;

	for (const struct kv_scrubber_voter *v = s->voters; v < s->voters + s->voter_count; v++) {
		if (has_answered(v) || is_excused(r, v->node))
			continue;
		if (s->tries < KV_SCRUB_TRIES)
			return true;
		if (!note_add(r, v->node)->stopped) /* else it has a copy of what is checked */
			*note_add(r, v->node) = (struct kv_scrub_note){.node = v->node};
	}
	return false;
}

/* Two replicas may be damaged in different places of the range: a shorter one tells them apart. */
static bool narrow(struct kv_scrubber *s, const struct tally *t)
{
	bool news = false;

	for (const struct kv_scrubber_voter *v = s->voters; v < s->voters + s->voter_count; v++)
		news |= fault_of(v, t) != KV_SCRUB_ABSENT && !is_left_damaged(&s->record, v->node);
	if (!news || t->decides || 2 * t->answers <= s->voter_count || s->voter_count == 1 ||
	    s->next.limit == 1)
		return false;
	s->narrowed = (s->next.limit + NARROWER - 1) / NARROWER;
	return true;
}

/* Two replicas that have lost the same records would outvote a sound one. So before a verdict on
 * differing digests, all compare their keys with their tallies. True: this check has not done so.
 * A replica that recounts, or has failed a count, votes without its tally. */
static bool needs_count(struct kv_scrubber *s, const struct tally *t, uint32_t level)
{
	if (s->next.counts || !t->best || (!t->best->tally && !kv_has(level, KV_FEATURE_TALLY_VOTES)))
		return false;
	for (const struct kv_scrubber_voter *v = s->voters; v < s->voters + s->voter_count; v++)
		s->next.counts |= fault_of(v, t) >= KV_SCRUB_DIVERGED &&
				  !is_left_damaged(&s->record, v->node);
	return s->next.counts;
}

/* Its tally makes it differ in every range, and a second check would change nothing. */
static bool stays_kept(struct kv_scrubber *s, const struct kv_scrubber_voter *v, const struct tally *t)
{
	const struct kv_scrub_note *n = note_of(&s->record, v->node);

	return n && kv_scrub_note_is_kept(n) && n->fault == fault_of(v, t);
}

/* True: it has a finding that the check before did not have. */
static bool needs_second_check(struct kv_scrubber *s, const struct tally *t)
{
	for (const struct kv_scrubber_voter *v = s->voters; v < s->voters + s->voter_count; v++)
		if (fault_of(v, t) != KV_SCRUB_ABSENT && !v->accused && !stays_kept(s, v, t))
			return true;
	return false;
}

/* Notes the findings of two checks in a row. One replica stops, if a sound majority remains. */
static void convict(struct kv_scrubber *s, const struct tally *t, uint64_t now_ns)
{
	for (const struct kv_scrubber_voter *v = s->voters; v < s->voters + s->voter_count; v++) {
		struct kv_scrub_note *n;

		if (fault_of(v, t) == KV_SCRUB_ABSENT || !v->accused || s->next.stop)
			continue;
		n = note_add(&s->next.record, v->node);
		n->fault = fault_of(v, t);
		n->outcome = KV_SCRUB_LEFT;
		if (!may_stop(s, v, t))
			continue;
		n->stopped = true;
		n->outcome = KV_SCRUB_AWAITED;
		s->next.stop = v->node;
		s->awaited_ns = s->seen_ns = now_ns;
	}
}

static bool precedes(const struct kv_scrub_place *a, const struct kv_scrub_place *b)
{
	if (a->table != b->table)
		return a->table < b->table;
	return slice_cmp(slice_of(a->key, a->len), slice_of(b->key, b->len)) < 0;
}

/* Nobody can read the range. Unless a vote ends behind a bad key, the rest of the table is skipped. */
static struct kv_scrub_place behind_damage(const struct kv_scrubber *s)
{
	struct kv_scrub_place next = {.table = s->record.at.table + 1};

	for (const struct kv_scrubber_voter *v = s->voters; v < s->voters + s->voter_count; v++)
		if (v->vote.kind == KV_VOTE_UNREADABLE && precedes(&s->record.at, &v->vote.end) &&
		    precedes(&v->vote.end, &next))
			next = v->vote.end;
	return next;
}

static void advance(struct kv_scrubber *s, const struct tally *t, const struct kv_scrubber_facts *f)
{
	struct kv_scrub *r = &s->next.record;

	if (t->best) {
		r->at = t->best->end;
		r->bytes += t->best->bytes;
	} else {
		r->at = behind_damage(s);
	}
	s->narrowed = s->narrowed < f->range_bytes / 2 ? s->narrowed * 2 : 0;
	if (r->at.table >= TABLE_COUNT)
		end(r, f->wall_ns);
}

static void judge(struct kv_scrubber *s, const struct kv_scrubber_facts *f)
{
	struct tally t = count(s);
	bool same_range = true, mended;

	CHECK(s->step == KV_SCRUBBER_VOTING && s->next.limit > 0);
	s->tries++;
	mended = note_mends(s);
	if (!mended && (follow_repairs(s, &t, f) || wait_for_absent(s) || t.answers == 0)) {
		s->not_before_ns = s->step_ns + KV_SCRUB_PAUSE_NS;
	} else if (mended || narrow(s, &t)) {
		same_range = false;
	} else if (!needs_count(s, &t, f->status->level) &&
		   (!needs_second_check(s, &t) || s->tries > 2 * KV_SCRUB_TRIES)) {
		convict(s, &t, f->mono_ns);
		s->next.counts = false;
		if (!s->next.stop)
			advance(s, &t, f);
		same_range = false;
	}
	for (struct kv_scrubber_voter *v = s->voters; v < s->voters + s->voter_count; v++)
		v->accused = same_range && fault_of(v, &t) != KV_SCRUB_ABSENT;
	s->tries = same_range ? s->tries : 0;
}

/* ---- commands ---- */

static void call_voters(struct kv_scrubber *s, const struct paxos_status *p)
{
	CHECK(p->member_count <= GROUP_REPLICAS_MAX);
	s->voter_count = p->member_count;
	for (uint32_t i = 0; i < p->member_count; i++) {
		struct kv_scrubber_voter *v = &s->voters[i];

		*v = (struct kv_scrubber_voter){.node = p->members[i].node,
						.accused = v->accused && v->node == p->members[i].node};
	}
}

/* A change of the record is logged at once. It asks for a check too, if one is due. */
static const struct kv_scrub_command *issue(struct kv_scrubber *s, const struct kv_scrubber_facts *f,
					    bool changed)
{
	struct kv_scrub_command *c = &s->next;
	bool checks = c->record.running && !c->stop && f->may_check && f->mono_ns >= s->not_before_ns;

	s->step = KV_SCRUBBER_IDLE;
	if (!changed && !checks && !s->compares)
		return NULL;
	s->compares = false;
	c->id = (struct kv_scrub_id){f->status->ballot, c->id.sequence + 1};
	c->limit = !checks ? 0 : s->narrowed ? s->narrowed : f->range_bytes;
	s->step = KV_SCRUBBER_LOGGING;
	s->step_ns = f->mono_ns;
	call_voters(s, f->status);
	return c;
}

const struct kv_scrub_command *kv_scrubber_tick(struct kv_scrubber *s,
						const struct kv_scrubber_facts *f)
{
	CHECK(f->range_bytes > 0);
	if (s->step == KV_SCRUBBER_LOGGING && f->mono_ns < s->step_ns + KV_SCRUB_SILENCE_NS)
		return NULL;
	if (s->step == KV_SCRUBBER_LOGGING) /* a full log has refused it, or it is slow */
		return issue(s, f, true);
	for (uint32_t i = 0; s->step == KV_SCRUBBER_VOTING && i < s->voter_count; i++)
		if (is_expected(s, &s->voters[i], f))
			return NULL;
	s->next.record = s->record;
	s->next.stop = 0;
	if (s->step == KV_SCRUBBER_VOTING) {
		judge(s, f);
		return issue(s, f, true);
	}
	if (s->record.running || !is_due(s, f))
		return issue(s, f, false);
	begin(&s->next.record, f->wall_ns);
	if (kv_has(f->status->level, KV_FEATURE_SCRUB_RESULTS))
		remember(&s->next.record.last, &s->record);
	s->narrowed = 0;
	return issue(s, f, true);
}

/* ---- events ---- */

struct kv_scrubber *kv_scrubber_new(struct slice stored, uint64_t now_ns)
{
	struct kv_scrubber *s = mem_must_alloc(sizeof(*s));

	if (kv_scrub_command_decode(stored, &s->next) == 0)
		s->record = s->next.record;
	s->awaited_ns = s->seen_ns = now_ns;
	return s;
}

void kv_scrubber_request(struct kv_scrubber *s, uint64_t number)
{
	if (number == s->record.number + 1)
		s->wanted = number;
}

static bool is_current(const struct kv_scrubber *s, struct kv_scrub_id id)
{
	return s->step != KV_SCRUBBER_IDLE && id.ballot == s->next.id.ballot &&
	       id.sequence == s->next.id.sequence;
}

void kv_scrubber_applied(struct kv_scrubber *s, const struct kv_scrub_command *c, uint64_t now_ns)
{
	s->record = c->record;
	if (!is_current(s, c->id))
		return;
	s->step = c->limit ? KV_SCRUBBER_VOTING : KV_SCRUBBER_IDLE;
	s->step_ns = now_ns;
}

void kv_scrubber_vote(struct kv_scrubber *s, uint32_t node, const struct kv_scrub_vote *v,
		      uint64_t now_ns)
{
	for (uint32_t i = 0; is_current(s, v->id) && i < s->voter_count; i++) {
		if (s->voters[i].node != node || has_answered(&s->voters[i]))
			continue;
		s->voters[i].vote = *v;
		s->voters[i].heard_ns = now_ns;
	}
}
