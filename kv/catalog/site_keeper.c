/* What meta's leader does for mirrors (docs/internals/sites.md), in the rounds of snap_keeper.c. */
#include "base/timeouts.h"
#include "base/u64.h"
#include "kv/catalog/site_internal.h"

#define STEPS_MAX	   1000u /* older ones expire early */
#define PASS_FOLLOWERS_MAX 16u	 /* of one credential */
#define PASS_SNAPSHOTS_MAX (2 * PASS_FOLLOWERS_MAX)
#define FULL_BYTES	   (64ull << 20)
#define SHORT_PART	   10u /* of the store */
#define UNRENEWED_NS	   (3 * NS_PER_S)

static_assert(STEPS_MAX < KV_SNAPS_MAX, "steps leave space in the catalog");
static_assert(UNRENEWED_NS > CLAIMS_SESSION_NS / SESSION_RENEWALS, "a live holder renews sooner");

struct site_round {
	struct kv_client *c;
	struct kv_snap_keeper *k;
	struct kv_snaps *list;
	struct kv_sites *sites;
};

static enum kv_snap_credential credential_of(struct kv_snap_keeper *k, uint32_t pass)
{
	return k->credential && pass ? k->credential(k, pass) : KV_CREDENTIAL_OTHER;
}

/* ---- seals ---- */

/* The version of the record proves that no command has made @seal meanwhile. */
static void adopt_seal(struct site_round *r, uint64_t seal)
{
	static const enum kv_site_state states[TSM_SEAL_MODES] = {
		[TSM_SEAL_NONE] = KV_SITE_SOURCE,
		[TSM_SEAL_FILES] = KV_SITE_DEMOTING,
		[TSM_SEAL_ALL] = KV_SITE_STANDBY};
	struct kv_site *s = &r->sites->own;
	struct msg m;

	if (kv__site_seal_mode(s) != seal % TSM_SEAL_MODES)
		s->state = states[seal % TSM_SEAL_MODES];
	s->generation = seal / TSM_SEAL_MODES + 1;
	s->writer = 0;
	(void)kv_site_put(r->c, s, &m);
}

static bool keep_seals(struct site_round *r)
{
	const struct kv_site *s = &r->sites->own;
	uint32_t number = r->c->number;
	uint64_t newest = 0;
	int err;

	if (r->k->sealed == s->generation && r->k->sealed_number == number)
		return false;
	err = kv__site_check_level(r->c);
	if (!err)
		err = kv__site_seal(r->c, s, &newest);
	if (err == ERR_CONDITION)
		adopt_seal(r, newest);
	if (!err || err == ERR_LEVEL) {
		r->k->sealed = s->generation;
		r->k->sealed_number = number;
	}
	return err == ERR_CONDITION;
}

/* ---- followers ---- */

/* After a promotion, the former source makes the steps. 0: it has finished none after the snapshot @id.
 * Any mirror's credential can write such a follower's record, so only the catalog tells the time. */
static uint64_t last_step_back_ns(const struct site_round *r, uint64_t id)
{
	const struct kv_followers *l = &r->sites->followers;
	const struct kv_site *own = &r->sites->own;
	uint64_t time_ns = 0;

	if (kv_site_is_standby(own))
		return 0;
	for (const struct kv_follower *f = l->items; f < l->items + l->count; f++) {
		if (memcmp(f->store, own->source, sizeof(f->store)) != 0 || f->base_id <= id)
			continue;
		for (const struct kv_snap *s = r->list->items; s < r->list->items + r->list->count; s++)
			if (s->id == f->base_id && s->state == KV_SNAP_READY && kv__follower_owns(f, s))
				time_ns = u64_max(time_ns, s->time_ns);
	}
	return time_ns;
}

/* The standby has come back with a new credential. */
static bool is_replaced(const struct kv_followers *l, const struct kv_follower *old)
{
	for (const struct kv_follower *f = l->items; f < l->items + l->count; f++)
		if (memcmp(f->store, old->store, sizeof(f->store)) == 0 && f->since_ns > old->since_ns &&
		    f->base_time_ns > old->base_time_ns)
			return true;
	return false;
}

static bool is_over(const struct site_round *r, const struct kv_follower *f)
{
	if (f->session)
		return kv__snap_owner_is_gone(r->c, f->session);
	return kv_site_is_standby(&r->sites->own) || is_replaced(&r->sites->followers, f);
}

/* The next round drops their snapshots. */
static void keep_followers(struct site_round *r)
{
	const struct kv_followers *l = &r->sites->followers;
	uint32_t kin = 0;
	struct msg m;
	int err = 0;

	for (const struct kv_follower *f = l->items; !err && f < l->items + l->count; f++) {
		kin = f > l->items && f->pass && f[-1].pass == f->pass ? kin + 1 : 0;
		if (kin >= PASS_FOLLOWERS_MAX || credential_of(r->k, f->pass) == KV_CREDENTIAL_REVOKED ||
		    is_over(r, f))
			err = kv_follower_forget(r->c, f, &m);
	}
}

static bool end_fail_back(struct site_round *r)
{
	const struct kv_site *own = &r->sites->own;

	if (own->latest_id == 0 || own->state != KV_SITE_SOURCE || !last_step_back_ns(r, own->latest_id))
		return false;
	(void)kv__sites_give_up(r->c, r->sites, own->latest_id);
	return true;
}

static struct kv_follower *follower_of(const struct site_round *r, const struct kv_snap *s)
{
	const struct kv_followers *l = &r->sites->followers;

	for (struct kv_follower *f = l->items; f < l->items + l->count; f++)
		if (kv__follower_owns(f, s))
			return f;
	return NULL;
}

/* ---- snapshots ---- */

struct newer_steps {
	uint32_t count;
	uint64_t oldest_ns, newest_ns;
};

/* A step ages only once it has a successor, so it outlasts the end of a long outage. And only newer
 * steps tell the time, so all steps stay once the operator has stopped the mirror. */
static bool has_expired(const struct site_round *r, const struct kv_snap *s, struct newer_steps newer)
{
	uint64_t since_ns = newer.count ? newer.oldest_ns : s->time_ns;
	uint64_t now_ns = u64_max(newer.newest_ns, last_step_back_ns(r, s->id));

	if (s->kind == KV_SNAP_BASE)
		return follower_of(r, s) == NULL;
	if (s->kind != KV_SNAP_STEP || now_ns == 0)
		return false;
	return newer.count >= STEPS_MAX ||
	       (now_ns >= since_ns && now_ns - since_ns >= r->sites->own.keep_ns);
}

static enum kv_snap_state next_state(const struct site_round *r, const struct kv_snap *s,
				     struct newer_steps newer)
{
	if (kv__sites_need(r->sites, s))
		return s->state == KV_SNAP_DROPPING ? KV_SNAP_READY : s->state;
	return has_expired(r, s, newer) ? KV_SNAP_DROPPING : s->state;
}

/* Why the pending snapshot @s must not be taken; or 0. */
static int refusal_of(const struct site_round *r, const struct kv_snap *s)
{
	const struct kv_site *own = &r->sites->own;
	uint32_t pass = kv__snap_pass(s), count = 0;

	if (kv_site_is_standby(own))
		return s->kind == KV_SNAP_TEMPORARY && s->owner == own->writer ? 0 : ERR_READ_ONLY;
	if (credential_of(r->k, pass) != KV_CREDENTIAL_MIRROR)
		return 0;
	for (uint32_t i = 0; i < r->list->count; i++)
		count += kv__snap_pass(&r->list->items[i]) == pass;
	return count > PASS_SNAPSHOTS_MAX ? ERR_LIMIT : 0;
}

static int fail(struct site_round *r, const struct kv_snap *s, int why)
{
	struct kv_snap now = *s;

	now.state = KV_SNAP_FAILED;
	now.err = why;
	return kv__snap_move(r->c, s, &now);
}

static bool keep_snapshots(struct site_round *r)
{
	struct newer_steps newer = {0};
	bool changed = false;
	int err = 0;

	for (uint32_t i = r->list->count; !err && i-- > 0;) {
		const struct kv_snap *s = &r->list->items[i];
		int why = s->state == KV_SNAP_PENDING ? refusal_of(r, s) : 0;
		struct kv_snap now = *s;

		now.state = next_state(r, s, newer);
		if (s->state == KV_SNAP_READY &&
		    (s->kind == KV_SNAP_STEP || s->id == r->sites->own.latest_id))
			newer = (struct newer_steps){newer.count + 1, s->time_ns,
						     newer.count ? newer.newest_ns : s->time_ns};
		if (now.state == s->state && !why)
			continue;
		err = why ? fail(r, s, why) : kv__snap_move(r->c, s, &now);
		changed = true;
	}
	return changed;
}

/* ---- space ---- */

/* On a standby, these are the older steps that backups read. */
static bool is_for_mirror(const struct site_round *r, const struct kv_snap *s)
{
	if (kv_site_is_standby(&r->sites->own))
		return s->id != r->sites->own.latest_id && kv__sites_need(r->sites, s);
	if (r->sites->own.state != KV_SITE_SOURCE) /* it changes no more, and a switch needs its bases */
		return false;
	return s->state != KV_SNAP_DROPPING && s->state != KV_SNAP_FAILED &&
	       (kv__snap_is_patient(r->k, s) || kv__sites_need(r->sites, s));
}

/* The fullest member bounds `free`. */
bool kv__space_is_short(const struct kv_space *s)
{
	return s->total > 0 && (s->least < FULL_BYTES || s->free < s->total / SHORT_PART);
}

bool kv__space_is_lacking(const struct kv_space *s, uint64_t held)
{
	return s->least < FULL_BYTES || held > s->least / 2;
}

/* With any snapshot, a full store refuses even deletions. */
static bool lacks_space(struct site_round *r)
{
	struct kv_space space;
	uint64_t held = 0;
	struct msg m;

	if (kv_client_space(r->c, &space) != 0 || !kv__space_is_short(&space))
		return false;
	(void)kv_snaps_measure(r->c, r->list, &m);
	for (uint32_t i = 0; i < r->list->count; i++)
		held += is_for_mirror(r, &r->list->items[i]) ? r->list->items[i].bytes : 0;
	return kv__space_is_lacking(&space, held);
}

/* A full store can still be backed up, as long as that snapshot holds next to nothing. */
static bool drop_for_space(struct site_round *r, const struct kv_snap *s)
{
	struct kv_follower *f = follower_of(r, s);
	int err;

	if (kv_site_is_standby(&r->sites->own)) /* it then expires as any step does */
		return kv__sites_give_up(r->c, r->sites, s->id) == 0;
	if (s->state == KV_SNAP_PENDING) {
		if (s->kind == KV_SNAP_BASE)
			(void)fail(r, s, ERR_NOSPACE);
		return s->kind == KV_SNAP_BASE;
	}
	if (s->id == 0 || (s->kind == KV_SNAP_TEMPORARY && s->bytes < FULL_BYTES))
		return false;
	err = kv__sites_give_up(r->c, r->sites, s->id);
	if (!err && f) {
		f->dropped_ns = env_wall_ns(r->c->cfg.env);
		err = kv__follower_put(r->c, f);
	}
	if (err || s->kind == KV_SNAP_MANUAL || kv_snap_is_scheduled(s))
		return true;
	if (kv__snap_discard(r->c, s) == 0 && r->k->changed)
		r->k->changed(s->name,
			      &(struct kv_snap){.state = KV_SNAP_DROPPING, .err = ERR_NOSPACE});
	return true;
}

static bool keep_space(struct site_round *r)
{
	uint64_t now_ns = env_mono_ns(r->c->cfg.env);
	bool any = false, changed = false;

	for (uint32_t i = 0; i < r->list->count; i++)
		any |= is_for_mirror(r, &r->list->items[i]);
	if (!any || now_ns < r->k->space_ns)
		return false;
	any = lacks_space(r);
	for (uint32_t i = 0; any && i < r->list->count; i++)
		if (is_for_mirror(r, &r->list->items[i]))
			changed |= drop_for_space(r, &r->list->items[i]);
	if (!changed) /* a node that is down delays the look, and must not take up all rounds */
		r->k->space_ns = now_ns + NS_PER_S + 4 * (env_mono_ns(r->c->cfg.env) - now_ns);
	return changed;
}

bool kv__sites_keep(struct kv_client *c, struct kv_snap_keeper *k, struct kv_snaps *list,
		    struct kv_sites *sites)
{
	struct site_round r = {c, k, list, sites};

	if (keep_seals(&r) || end_fail_back(&r) || keep_snapshots(&r) || keep_space(&r))
		return true;
	keep_followers(&r);
	return false;
}

/* ---- patience ---- */

bool kv__snap_is_patient(struct kv_snap_keeper *k, const struct kv_snap *s)
{
	return s->kind == KV_SNAP_BASE || credential_of(k, kv__snap_pass(s)) == KV_CREDENTIAL_MIRROR;
}

struct holder_search {
	struct snap_survey *survey;
	uint64_t silent; /* this session comes first */
	struct txn_claim oldest;
};

static void note_claim(void *ctx, const struct txn_claim *k, bool wanted)
{
	struct holder_search *h = ctx;

	(void)wanted;
	if (h->oldest.session == 0 || k->session == h->silent ||
	    (h->oldest.session != h->silent && k->stamp < h->oldest.stamp))
		h->oldest = *k;
}

static int search_group(void *ctx, uint32_t i)
{
	struct holder_search *h = ctx;

	return kv_client_claims(h->survey->c, h->survey->groups[i].id, note_claim, h);
}

static int lift_bar(void *ctx, uint32_t i)
{
	struct snap_survey *s = ctx;

	return kv__pin_call(s->c, s->groups[i].id, (struct tsm_pin_command){.op = TSM_PIN_BAR},
			    kv__deadline(s->c), NULL);
}

/* It scans, because meta's leader takes a GET of the record for an obstruction. */
static uint64_t last_renewal(struct kv_client *c, uint64_t session)
{
	struct snap_request q;
	uint64_t version = 0;

	kv__snap_request_init(&q);
	kv_session_key(&q.key, session);
	kv_session_key(&q.other, session + 1);
	txn_scan(&q.m, buf_slice(&q.key), buf_slice(&q.other), 1);
	if (kv__exec_as(c, &q.m, 0, kv__deadline(c), &q.r) == 0 && q.r.reads->item_count > 0)
		version = q.r.reads->items->version;
	(void)kv__snap_request_end(&q, 0);
	return version;
}

bool kv__snap_awaits_holder(struct snap_survey *s, struct kv_snap_holder *h)
{
	struct holder_search search = {.survey = s, .silent = h->silent ? h->session : 0};
	uint64_t now_ns = env_mono_ns(s->c->cfg.env), session, renewal;

	(void)kv_fan_out(s->count, search_group, &search);
	session = search.oldest.session;
	renewal = session ? last_renewal(s->c, session) : 0;
	if (renewal == 0 || session != h->session || renewal != h->renewal)
		*h = (struct kv_snap_holder){session, renewal, now_ns, false};
	if (!h->silent && now_ns - h->since_ns >= UNRENEWED_NS) {
		h->silent = true;
		(void)kv_fan_out(s->count, lift_bar, s);
	}
	return h->silent;
}
