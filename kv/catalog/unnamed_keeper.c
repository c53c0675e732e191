/* Meta's leader cuts unnamed pins, and keeps each while a reader renews it. The readers live only in
 * its memory (docs/internals/snapshots.md, "Unnamed pins").
 *
 *            TAKE             a cut begins             it succeeds
 *     none --------> ASKING ----------------> CUTTING -------------> READING <-- RENEW, at a new leader
 *                       ^                        |                      |
 *                       '------- it fails -------'                      '--> FAILED: too old, no space
 */
#include "base/u64.h"
#include "kv/catalog/site_internal.h"

constexpr uint64_t SILENCE_NS = 10 * UNNAMED_RENEW_NS;
constexpr uint64_t GRACE_NS = 5 * UNNAMED_RENEW_NS; /* for readers to find a new leader */
constexpr uint64_t AGE_NS_MAX = KV_UNNAMED_HOURS_MAX * 3600 * NS_PER_S;
constexpr uint64_t PACE_NS = 50 * NS_PER_MS; /* between two cuts */
constexpr uint32_t READERS_MAX = 1000;
constexpr uint32_t KEY_READERS_MAX = 256;
constexpr uint32_t ATTEMPTS_MAX = UINT32_MAX / 2; /* the other ids are left to snapshots */

static_assert(KV_SNAPS_MAX + SNAP_SCHEDULED_MAX + READERS_MAX < TSM_PINS_MAX,
	      "a group takes them all");

struct kv_unnamed_reader {
	enum { ASKING, CUTTING, READING, FAILED } state;
	uint64_t token, id;
	uint32_t pass;
	bool is_confined;
	int err; /* of FAILED */
	uint64_t since_ns, heard_ns;
	struct buf claimed; /* places, until it has heard of them */
	struct kv_unnamed_reader *next;
};

#define FOR_READERS(r, k) for (struct kv_unnamed_reader *(r) = (k)->readers; (r); (r) = (r)->next)

/* The next round drops the pin, unless another reader has it. */
static void let_go(struct kv_snap_keeper *k, struct kv_unnamed_reader *r, int err)
{
	if (r->state == READING)
		k->survey_ns = 0;
	r->state = FAILED;
	r->err = err;
	buf_release(&r->claimed);
}

static void forget_silent(struct kv_snap_keeper *k, uint64_t now_ns)
{
	for (struct kv_unnamed_reader **at = &k->readers, *r; (r = *at) != NULL;) {
		if (r->heard_ns + SILENCE_NS > now_ns && r->heard_ns > 0) {
			at = &r->next;
			continue;
		}
		let_go(k, r, ERR_STALE);
		*at = r->next;
		mem_free(r);
	}
}

void kv_snap_keeper_release(struct kv_snap_keeper *k)
{
	forget_silent(k, UINT64_MAX);
}

/* ---- calls ---- */

static struct kv_unnamed_reader *reader_new(struct kv_snap_keeper *k, const struct kv_unnamed_call *c)
{
	struct kv_unnamed_reader *x;
	uint32_t all = 0, own = 0;

	FOR_READERS(r, k) {
		all++;
		own += r->pass == c->pass;
	}
	if (all >= READERS_MAX || (c->pass && own >= KEY_READERS_MAX))
		return NULL;
	x = mem_must_alloc(sizeof(*x));
	*x = (struct kv_unnamed_reader){.state = c->call->op == KV_UNNAMED_TAKE ? ASKING : READING,
					.token = c->call->token,
					.id = c->call->op == KV_UNNAMED_TAKE ? 0 : c->call->number,
					.pass = c->pass,
					.is_confined = c->is_confined,
					.since_ns = c->now_ns,
					.next = k->readers};
	k->readers = x;
	return x;
}

static void wake(struct kv_snap_keeper *k)
{
	if (k->sleeper)
		fiber_interrupt(k->sleeper);
	k->sleeper = NULL;
}

int kv_snap_keeper_call(struct kv_snap_keeper *k, const struct kv_unnamed_call *c, struct buf *answer)
{
	struct kv_unnamed_reader *x = k->readers;

	while (x && (x->token != c->call->token || x->pass != c->pass))
		x = x->next;
	if (c->call->op == KV_UNNAMED_RELEASE) {
		if (x)
			x->heard_ns = 0;
		forget_silent(k, c->now_ns);
		return 0;
	}
	if (!x && !(x = reader_new(k, c)))
		return ERR_LIMIT;
	x->heard_ns = u64_max(c->now_ns, 1);
	if (x->state == ASKING)
		wake(k);
	if (x->state != READING)
		return x->state == FAILED ? x->err : ERR_BUSY;
	if (c->call->op == KV_UNNAMED_RENEW)
		buf_release(&x->claimed);
	enc_u64(answer, x->id);
	buf_add_slice(answer, buf_slice(&x->claimed));
	return 0;
}

/* ---- the keeper's round ---- */

bool kv__unnamed_is_asked(const struct kv_snap_keeper *k)
{
	FOR_READERS(r, k)
		if (r->state == ASKING)
			return true;
	return false;
}

bool kv__unnamed_needs(struct kv_client *c, struct kv_snap_keeper *k, const struct tsm_pin *p)
{
	bool is_old = env_wall_ns(c->cfg.env) > p->stamp + AGE_NS_MAX, needs = false;

	FOR_READERS(r, k) {
		if (r->state == READING && r->id == p->id && is_old)
			let_go(k, r, UNNAMED_TOO_OLD);
		needs |= r->state == READING && r->id == p->id;
	}
	if (needs || env_mono_ns(c->cfg.env) >= k->began_ns + GRACE_NS)
		return needs;
	k->spares = true;
	return true;
}

static void fail_all(struct kv_snap_keeper *k, int err)
{
	FOR_READERS(r, k)
		if (r->state != FAILED)
			let_go(k, r, err);
}

static uint64_t bytes_held(const struct kv_snap_keeper *k, const struct snap_survey *s)
{
	uint64_t bytes = 0;

	for (const struct snap_group *g = s->groups; g < s->groups + s->count; g++) {
		for (const struct tsm_pin *p = g->pins.items; p < g->pins.items + g->pins.count;
		     p++) {
			const struct kv_unnamed_reader *r = k->readers;

			while (r && r->id != p->id)
				r = r->next;
			bytes += r ? p->bytes : 0;
		}
	}
	return bytes;
}

/* With any pin, a full store refuses even deletions. */
static bool lacks_space(struct kv_client *c, const struct kv_snap_keeper *k)
{
	struct snap_survey s;
	struct kv_space space;
	uint64_t held;

	if (kv_client_space(c, &space) != 0 || !kv__space_is_short(&space))
		return false;
	(void)kv__snap_survey(c, &s);
	held = bytes_held(k, &s);
	kv__snap_survey_release(&s);
	return kv__space_is_lacking(&space, held);
}

/* A revert goes back to a group's newest pin, which must be a step of the mirror. */
void kv__unnamed_keep(struct kv_client *c, struct kv_snap_keeper *k, const struct kv_site *site)
{
	uint64_t now_ns = env_mono_ns(c->cfg.env);
	bool reads = false;

	k->began_ns = k->began_ns ? k->began_ns : u64_max(now_ns, 1);
	if (k->spares && now_ns >= k->began_ns + GRACE_NS) {
		k->spares = false;
		k->survey_ns = 0;
	}
	forget_silent(k, now_ns);
	FOR_READERS(r, k) {
		if (r->state == ASKING && site->state != KV_SITE_SOURCE)
			let_go(k, r, ERR_UNSUPPORTED);
		reads |= r->state != FAILED;
	}
	if (!reads || now_ns < k->unnamed_space_ns)
		return;
	k->lacks_space = lacks_space(c, k);
	if (k->lacks_space)
		fail_all(k, UNNAMED_NO_SPACE);
	/* A node that is down delays the look, which must not take up all rounds. */
	k->unnamed_space_ns = now_ns + NS_PER_S / 2 + 4 * (env_mono_ns(c->cfg.env) - now_ns);
}

/* ---- a cut ---- */

static int number_attempt(struct snap_edit *e, void *id)
{
	if (e->head.attempts >= ATTEMPTS_MAX)
		return ERR_LIMIT;
	*(uint64_t *)id = (*(uint64_t *)id & ~(uint64_t)UINT32_MAX) | ++e->head.attempts;
	return 0;
}

static void note_claim(void *any, const struct txn_claim *k, bool wanted)
{
	(void)k, (void)wanted;
	*(bool *)any = true;
}

static int find_claims(void *ctx, uint32_t index)
{
	struct snap_survey *s = ctx;

	return kv_client_claims(s->c, s->groups[index].id, note_claim, &s->has_claims);
}

static int cut(struct kv_snap_keeper *k, struct snap_survey *s, uint64_t *id, struct buf *claimed)
{
	struct kv_client *c = s->c;
	bool may_recall = false;
	uint64_t time_ns;
	int err = 0;

	FOR_READERS(r, k) {
		r->state = r->state == ASKING ? CUTTING : r->state;
		may_recall |= r->state == CUTTING && !r->is_confined;
	}
	s->patient = true;
	if (may_recall)
		err = kv_fan_out(s->count, find_claims, s);
	if (!err && s->has_claims)
		(void)kv__snap_drain_claims(s);
	if (!err)
		err = kv__snap_edit(c, "", env_mono_ns(c->cfg.env) + SNAP_CALL_NS, number_attempt,
				    id);
	if (!err)
		err = kv__snap_cut(s, *id, kv__snap_hold_ms(k->unnamed_tries), claimed, &time_ns);
	if (!err && may_recall && !s->has_claims && claimed->len > 0)
		return ERR_WOULD_BLOCK; /* they came meanwhile: the next attempt asks for them */
	return err ? err : buf_ok(claimed) ? 0 : ERR_NOMEM;
}

void kv__unnamed_take(struct kv_snap_keeper *k, struct snap_survey *s, uint32_t number, int err)
{
	struct env *env = s->c->cfg.env;
	uint64_t id = KV_FIRST_VERSION(number), now_ns = env_mono_ns(env);
	struct buf claimed = BUF_INIT;

	if (now_ns + PACE_NS < k->cut_ns ||
	    (now_ns < k->cut_ns && fiber_sleep(k->cut_ns - now_ns) != 0))
		return;
	if (k->lacks_space) {
		fail_all(k, UNNAMED_NO_SPACE);
		return;
	}
	if (!err)
		err = cut(k, s, &id, &claimed);
	/* A failed attempt may have held the other groups all the time. They get twice as long. */
	k->cut_ns = env_mono_ns(env) + PACE_NS;
	if (err && err != ERR_WOULD_BLOCK)
		k->cut_ns += 2 * kv__snap_hold_ms(k->unnamed_tries) * NS_PER_MS;
	k->unnamed_tries = err ? k->unnamed_tries + (err != ERR_WOULD_BLOCK) : 0;
	FOR_READERS(r, k) {
		uint64_t waited_ns = env_mono_ns(env) - r->since_ns;

		if (r->state == CUTTING && !err) {
			r->state = READING;
			r->id = id;
			buf_add_slice(&r->claimed, buf_slice(&claimed));
			buf_must(&r->claimed);
		} else if (r->state <= CUTTING && err) {
			r->state = ASKING;
			if (err == ERR_LIMIT ||
			    (err == ERR_WOULD_BLOCK && waited_ns >= SNAP_LARGE_WAIT_NS))
				let_go(k, r, err);
			else if (err != ERR_WOULD_BLOCK && waited_ns >= SNAP_TRY_NS &&
				 k->unnamed_tries > 3)
				let_go(k, r, ERR_TIMEOUT);
		}
	}
	buf_release(&claimed);
}
