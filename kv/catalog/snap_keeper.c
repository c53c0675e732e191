/* Meta's leader makes the groups' pins agree with the catalog. A deposed leader may run beside it.
 * So each round reads the catalog first and the pins second, and changes only records that are still
 * as it has read them. */
#include <inttypes.h>
#include <stdio.h>

#include "base/cover.h"
#include "kv/catalog/site_internal.h"

#define HOLD_MS	       250u /* doubles with each failed attempt, for slow disks */
#define DOUBLINGS_MAX  3u
#define BACKOFF_NS     (100 * NS_PER_MS) /* likewise */
#define TRIES_MIN      6u
#define FAILED_NS      (600 * NS_PER_S) /* then nobody waits for the failure any more */
#define SURVEY_NS      (60 * NS_PER_S)
#define IDLE_NS	       (5 * NS_PER_S)
#define MIRROR_NS      NS_PER_S /* instead, in a store with a mirror */
#define AGAIN_NS       (10 * NS_PER_MS)
#define SOON_NS	       (500 * NS_PER_MS)

static_assert(SNAP_LARGE_WAIT_NS + SNAP_TRY_NS < SNAP_CREATE_NS && SNAP_CREATE_NS < FAILED_NS,
	      "the caller learns how its snapshot has ended");

struct round {
	struct kv_client *c;
	struct kv_snap_keeper *k;
	struct kv_snaps list;
	struct snap_head head;
	struct kv_sites sites;
	uint32_t number; /* of the cluster */
	struct snap_survey survey;
	int survey_err;
};

static uint64_t now_ns(const struct round *r)
{
	return env_mono_ns(r->c->cfg.env);
}

static int move(struct round *r, const struct kv_snap *was, const struct kv_snap *now)
{
	int err = kv__snap_move(r->c, was, now);

	if (!err && r->k->changed)
		r->k->changed(was->name, now);
	return err;
}

static void move_to(struct round *r, const struct kv_snap *s, enum kv_snap_state state, int err,
		    uint32_t group)
{
	struct kv_snap now = *s;

	now.state = state;
	now.err = err;
	now.group = group;
	if (state == KV_SNAP_FAILED)
		now.time_ns = env_wall_ns(r->c->cfg.env);
	(void)move(r, s, &now);
}

/* ---- pins that no snapshot needs ---- */

static const struct kv_snap *record_of(const struct round *r, uint64_t id)
{
	uint32_t lo = 0, hi = r->list.count;

	while (lo < hi) {
		uint32_t mid = lo + (hi - lo) / 2;

		if (r->list.items[mid].id - 1 < id - 1)
			lo = mid + 1;
		else
			hi = mid;
	}
	return lo < r->list.count && r->list.items[lo].id == id ? &r->list.items[lo] : NULL;
}

/* An attempt that is older than the catalog, and has no record, never gets one. */
static bool is_garbage(const struct round *r, const struct tsm_pin *p)
{
	const struct kv_snap *s = record_of(r, p->id);

	if (s)
		return s->state == KV_SNAP_FAILED || s->state == KV_SNAP_DROPPING;
	if (p->is_unnamed && KV_CLUSTER_NUMBER(p->id) < r->number)
		return true;
	return KV_CLUSTER_NUMBER(p->id) == r->number && (uint32_t)p->id <= r->head.attempts &&
	       !kv__unnamed_needs(r->c, r->k, p);
}

static int drop_garbage(void *ctx, uint32_t index)
{
	struct round *r = ctx;
	struct snap_group *g = &r->survey.groups[index];

	for (uint32_t i = 0; !g->err && i < g->pins.count; i++) {
		struct tsm_pin_command drop = {.op = TSM_PIN_DROP, .id = g->pins.items[i].id};

		if (!is_garbage(r, &g->pins.items[i]))
			continue;
		g->err = kv__pin_call(r->c, g->id, drop, now_ns(r) + SNAP_CALL_NS, NULL);
	}
	return g->err;
}

/* A vacant group may adopt a pin between the survey and the drop. The next survey finds it then. */
static bool may_be_adopted(const struct round *r)
{
	const struct snap_survey *s = &r->survey;
	bool vacant = false, dropped = false;

	for (const struct snap_group *g = s->groups; g < s->groups + s->count; g++) {
		vacant |= g->pins.vacant;
		for (uint32_t i = 0; i < g->pins.count; i++)
			dropped |= is_garbage(r, &g->pins.items[i]);
	}
	return vacant && dropped;
}

static void collect_garbage(struct round *r)
{
	for (;;) {
		(void)kv__snap_survey(r->c, &r->survey);
		r->survey_err = kv_fan_out(r->survey.count, drop_garbage, r);
		if (r->survey_err)
			return;
		r->survey_err = kv__snap_check_births(&r->survey, now_ns(r) + SNAP_CALL_NS);
		if (r->survey_err ? r->survey_err != ERR_ABORTED : !may_be_adopted(r))
			return;
		COVER_IF(pins_surveyed_for_vacant_group, !r->survey_err);
		kv__snap_survey_release(&r->survey);
	}
}

/* ---- what a rescue leaves ---- */

struct found {
	struct kv_snap snap;
	uint64_t version; /* of the catalog that lacked it */
};

static int add_found(struct snap_edit *e, void *ctx)
{
	const struct found *f = ctx;

	if (e->exists || e->version != f->version || e->head.records >= SNAP_RECORDS_MAX)
		return SNAP_UNCHANGED;
	e->exists = true;
	e->snap = f->snap;
	return 0;
}

/* Meta may have lost the news that it was taken. Taking it again would give its name another moment. */
static void settle(struct round *r, const struct kv_snap *s)
{
	const struct snap_group *lacks = kv__snap_group_without(&r->survey, s->id);

	if (lacks)
		move_to(r, s, KV_SNAP_BROKEN, 0, lacks->id);
	else if (!r->survey_err)
		move_to(r, s, KV_SNAP_READY, 0, 0);
}

/* Meta has lost its record. It is a whole snapshot if every group has the pin. */
static void adopt(struct round *r, const struct tsm_pin *p)
{
	const struct snap_group *lacks = kv__snap_group_without(&r->survey, p->id);
	struct found f = {.snap = {.id = p->id, .time_ns = p->stamp, .token = p->id},
			  .version = r->list.version};

	f.snap.state = lacks ? KV_SNAP_BROKEN : KV_SNAP_READY;
	f.snap.group = lacks ? lacks->id : 0;
	snprintf(f.snap.name, sizeof(f.snap.name), "found-%" PRIu32 "-%" PRIu32,
		 KV_CLUSTER_NUMBER(p->id), (uint32_t)p->id);
	(void)kv__snap_edit(r->c, f.snap.name, now_ns(r) + SNAP_CALL_NS, add_found, &f);
}

static void adopt_one(struct round *r)
{
	for (const struct snap_group *g = r->survey.groups; g < r->survey.groups + r->survey.count; g++)
		for (const struct tsm_pin *p = g->pins.items; p < g->pins.items + g->pins.count; p++)
			if (KV_CLUSTER_NUMBER(p->id) < r->number && !record_of(r, p->id) &&
			    !g->pins.vacant && !p->is_unnamed) {
				adopt(r, p);
				return;
			}
}

/* ---- taking one ---- */

struct attempt {
	struct kv_snap snap;
	uint32_t number;
};

static int number_attempt(struct snap_edit *e, void *ctx)
{
	struct attempt *a = ctx;

	if (!e->exists || e->snap.token != a->snap.token || e->snap.state != KV_SNAP_PENDING)
		return ERR_CONDITION;
	e->snap.id = KV_FIRST_VERSION(a->number) | ++e->head.attempts;
	a->snap = e->snap;
	return 0;
}

uint64_t kv__snap_hold_ms(uint32_t failures)
{
	return HOLD_MS << (failures < DOUBLINGS_MAX ? failures : DOUBLINGS_MAX);
}

static int attempt(struct round *r, struct attempt *a, uint32_t doublings)
{
	struct kv_snap ready;
	int err = r->survey_err;

	if (!err)
		err = kv__snap_edit(r->c, a->snap.name, now_ns(r) + SNAP_CALL_NS, number_attempt, a);
	if (err)
		return err;
	ready = a->snap;
	ready.state = KV_SNAP_READY;
	ready.err = 0;
	ready.group = 0;
	err = kv__snap_cut(&r->survey, ready.id, kv__snap_hold_ms(doublings), NULL, &ready.time_ns);
	return err ? err : move(r, &a->snap, &ready);
}

static void take(struct round *r, const struct kv_snap *s)
{
	struct attempt a = {.snap = *s, .number = r->number};
	struct kv_snap_keeper *k = r->k;
	uint64_t wait_ns;
	uint32_t doublings;
	int err;

	if (k->token != s->token) {
		k->token = s->token;
		k->since_ns = now_ns(r);
		k->tries = 0;
	} else if (now_ns(r) < k->retry_ns) {
		return;
	}
	doublings = k->tries < DOUBLINGS_MAX ? k->tries : DOUBLINGS_MAX;
	r->survey.patient = kv__snap_is_patient(k, s);
	wait_ns = r->survey.patient ? SITE_PATIENCE_NS : SNAP_LARGE_WAIT_NS;
	if (r->survey.patient && kv__snap_awaits_holder(&r->survey, &k->holder))
		r->sites.awaited = k->holder.session;
	err = r->sites.awaited ? ERR_WOULD_BLOCK : attempt(r, &a, doublings);
	k->tries += err != ERR_WOULD_BLOCK;
	k->retry_ns = err == ERR_WOULD_BLOCK ? 0 : now_ns(r) + (BACKOFF_NS << doublings);
	if (!err || err == ERR_CONDITION || err == ERR_INTERRUPTED)
		return;
	if (now_ns(r) - k->since_ns >= (k->tries >= TRIES_MIN ? SNAP_TRY_NS : wait_ns)) {
		move_to(r, &a.snap, KV_SNAP_FAILED, err, kv__snap_culprit(&r->survey));
		k->token = 0;
	}
}

/* ---- a round ---- */

bool kv__snap_owner_is_gone(struct kv_client *c, uint64_t session)
{
	struct buf key = BUF_INIT;
	struct txn_result result;
	struct txn_mini m;
	int err;

	txn_mini_init(&m);
	txn_result_init(&result);
	kv_session_key(&key, session);
	buf_must(&key);
	txn_if_exists(&m, buf_slice(&key));
	err = kv__exec_as(c, &m, 0, env_mono_ns(c->cfg.env) + SNAP_CALL_NS, &result);
	txn_result_release(&result);
	txn_mini_release(&m);
	buf_release(&key);
	return err == ERR_CONDITION;
}

static bool is_unwanted(struct round *r, const struct kv_snap *s)
{
	if (s->state == KV_SNAP_DROPPING || kv_snap_is_scheduled(s) || kv__sites_need(&r->sites, s))
		return false;
	if (s->state == KV_SNAP_FAILED && env_wall_ns(r->c->cfg.env) - s->time_ns >= FAILED_NS)
		return true;
	return s->kind == KV_SNAP_TEMPORARY && kv__snap_owner_is_gone(r->c, s->owner);
}

/* A patient snapshot may wait for long, so all others come first. */
static unsigned rank_of(const struct round *r, const struct kv_snap *s)
{
	return s ? 1u + (s->token == r->k->token) + 2u * !kv__snap_is_patient(r->k, s) : 0;
}

static void reconcile(struct round *r)
{
	const struct kv_snap *pending = NULL;
	const struct snap_group *lacks;
	uint64_t bytes = 0;

	r->k->survey_ns = now_ns(r) + SURVEY_NS; /* a reader that leaves meanwhile resets it */
	collect_garbage(r);
	for (const struct kv_snap *s = r->list.items; s < r->list.items + r->list.count; s++) {
		if (s->state == KV_SNAP_DROPPING && !r->survey_err)
			(void)move(r, s, NULL);
		else if (s->state == KV_SNAP_READY &&
			 (lacks = kv__snap_group_without(&r->survey, s->id)) != NULL)
			move_to(r, s, KV_SNAP_BROKEN, 0, lacks->id);
		else if (s->state == KV_SNAP_PENDING && s->number < r->number)
			settle(r, s);
		else if (s->state == KV_SNAP_PENDING && rank_of(r, s) > rank_of(r, pending))
			pending = s;
	}
	for (const struct snap_group *g = r->survey.groups; g < r->survey.groups + r->survey.count; g++)
		for (uint32_t i = 0; i < g->pins.count; i++)
			bytes += g->pins.items[i].bytes;
	if (!r->survey_err) {
		adopt_one(r);
		r->k->bytes = bytes;
	}
	if (pending)
		take(r, pending);
	r->k->surveyed = r->list.version;
	r->k->number = r->number;
	if (r->survey_err || pending)
		r->k->survey_ns = 0;
	/* Its cut would lift the bar against claims that a pending snapshot has set. */
	if (kv__unnamed_is_asked(r->k) && (!pending || r->survey.patient) &&
	    r->sites.own.state == KV_SITE_SOURCE)
		kv__unnamed_take(r->k, &r->survey, r->number, r->survey_err);
	kv__snap_survey_release(&r->survey);
}

/* Returns whether a snapshot depends on a session. */
static bool count(struct round *r)
{
	struct kv_snap_keeper *k = r->k;
	bool temporary = false;

	k->ready = k->broken = k->failed_scheduled = 0;
	k->newest_ns = 0;
	k->backup_ns = r->list.backup_ns;
	k->counted = true;
	for (const struct kv_snap *s = r->list.items; s < r->list.items + r->list.count; s++) {
		k->ready += s->state == KV_SNAP_READY;
		k->broken += s->state == KV_SNAP_BROKEN;
		k->failed_scheduled +=
			kv_snap_is_scheduled(s) && s->err && s->state != KV_SNAP_DROPPING;
		if (s->state == KV_SNAP_READY)
			k->newest_ns = s->time_ns;
		temporary |= s->kind == KV_SNAP_TEMPORARY;
		if (s->state == KV_SNAP_DROPPING || s->state == KV_SNAP_PENDING)
			k->survey_ns = 0;
	}
	return temporary;
}

/* Takes the round's followers. */
static void show_sites(struct round *r)
{
	struct kv_sites *shown = r->k->sites;

	kv__followers_omit_readers(&r->sites.followers);
	kv_followers_release(shown ? &shown->followers : &r->sites.followers);
	if (shown)
		*shown = r->sites;
}

/* A reader that asks for an unnamed pin interrupts it. */
static void await_work(const struct round *r, uint64_t wait_ns)
{
	struct kv_snap_keeper *k = r->k;
	uint64_t version;
	int err;

	k->sleeper = fiber_self();
	err = kv_snaps_watch(r->c, r->list.version, wait_ns, &version);
	if (err && err != ERR_TIMEOUT)
		(void)fiber_sleep(BACKOFF_NS);
	if (!k->sleeper)
		fiber_interrupt_clear();
	k->sleeper = NULL;
}

void kv_snaps_keep(struct kv_client *c, struct kv_snap_keeper *k)
{
	struct round r = {.c = c, .k = k};
	uint64_t wait_ns;
	int err = kv__snaps_read(c, now_ns(&r) + SNAP_CALL_NS, &r.list, &r.head, &r.sites);

	if (err || kv__sites_keep(c, k, &r.list, &r.sites)) {
		kv_followers_release(&r.sites.followers);
		kv_snaps_release(&r.list);
		(void)fiber_sleep(err ? SOON_NS : AGAIN_NS);
		return;
	}
	r.number = c->number;
	wait_ns = r.sites.own.version || r.sites.followers.count ? MIRROR_NS : IDLE_NS;
	kv__unnamed_keep(c, k, &r.sites.own);
	wait_ns = count(&r) || k->readers || k->spares ? SOON_NS : wait_ns;
	if (r.list.version || r.number || k->readers) { /* else the store has never had a pin */
		if (k->surveyed != r.list.version || k->number != r.number ||
		    now_ns(&r) >= k->survey_ns || kv__unnamed_is_asked(k))
			reconcile(&r);
		wait_ns = k->survey_ns || r.sites.awaited ? wait_ns : BACKOFF_NS;
	}
	for (const struct kv_snap *s = r.list.items; s < r.list.items + r.list.count; s++)
		if (is_unwanted(&r, s))
			move_to(&r, s, KV_SNAP_DROPPING, s->err, s->group);
	kv__snaps_follow_schedule(c, &r.list, &r.head, &r.sites);
	show_sites(&r);
	await_work(&r, wait_ns);
	kv_snaps_release(&r.list);
}
