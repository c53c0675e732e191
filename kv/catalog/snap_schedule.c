/* Snapshots that the store takes and expires: one in each hour, day, week or month of UTC. */
#include <time.h>

#include "kv/catalog/site_internal.h"

#define HOUR_S	 3600u
#define DAY_S	 (24u * HOUR_S)
#define WEEK_S	 (7u * DAY_S)
#define MONDAY_S (3u * DAY_S)	 /* so long before 1970 began */
#define RETRY_NS (60 * NS_PER_S) /* after a failure, within the same period */

static const enum kv_snap_kind kinds[] = {KV_SNAP_HOURLY, KV_SNAP_DAILY, KV_SNAP_WEEKLY,
					  KV_SNAP_MONTHLY};

struct series {
	struct kv_client *c;
	enum kv_snap_kind kind;
	uint64_t now_ns, period;
	char name[KV_SNAP_NAME_MAX + 1]; /* for this period */
};

static void series_init(struct series *s, struct kv_client *c, enum kv_snap_kind kind)
{
	time_t now_s;
	struct tm tm = {0};

	*s = (struct series){.c = c, .kind = kind, .now_ns = env_wall_ns(c->cfg.env)};
	now_s = (time_t)(s->now_ns / NS_PER_S);
	(void)gmtime_r(&now_s, &tm);
	switch (kind) {
	case KV_SNAP_HOURLY:
		s->period = (uint64_t)now_s / HOUR_S;
		(void)strftime(s->name, sizeof(s->name), "hourly-%Y-%m-%dT%H", &tm);
		break;
	case KV_SNAP_DAILY:
		s->period = (uint64_t)now_s / DAY_S;
		(void)strftime(s->name, sizeof(s->name), "daily-%Y-%m-%d", &tm);
		break;
	case KV_SNAP_WEEKLY:
		s->period = ((uint64_t)now_s + MONDAY_S) / WEEK_S;
		(void)strftime(s->name, sizeof(s->name), "weekly-%G-W%V", &tm);
		break;
	default:
		s->period = (uint64_t)tm.tm_year * 12 + (uint64_t)tm.tm_mon;
		(void)strftime(s->name, sizeof(s->name), "monthly-%Y-%m", &tm);
		break;
	}
}

static uint32_t to_keep(const struct series *s, const struct snap_head *h)
{
	switch (s->kind) {
	case KV_SNAP_HOURLY:
		return h->schedule.hourly;
	case KV_SNAP_DAILY:
		return h->schedule.daily;
	case KV_SNAP_WEEKLY:
		return h->schedule.weekly;
	default:
		return h->schedule.monthly;
	}
}

static uint64_t *last_period(const struct series *s, struct snap_head *h)
{
	switch (s->kind) {
	case KV_SNAP_HOURLY:
		return &h->hour;
	case KV_SNAP_DAILY:
		return &h->day;
	case KV_SNAP_WEEKLY:
		return &h->week;
	default:
		return &h->month;
	}
}

static bool is_due(const struct series *s, struct snap_head h)
{
	return to_keep(s, &h) > 0 && s->period != *last_period(s, &h);
}

static int ask(struct snap_edit *e, void *ctx)
{
	const struct series *s = ctx;

	if (!is_due(s, e->head))
		return SNAP_UNCHANGED;
	*last_period(s, &e->head) = s->period;
	if (e->exists || e->head.records >= SNAP_RECORDS_MAX)
		return 0;
	e->exists = true;
	e->snap.kind = s->kind;
	e->snap.published = e->head.schedule.publish;
	e->snap.time_ns = s->now_ns;
	e->snap.token = env_random(s->c->cfg.env);
	return 0;
}

/* @newer: ready snapshots of the series. Only those make an older one expire. */
static enum kv_snap_state next_state(const struct series *s, const struct kv_snap *x, uint32_t keep,
				     uint32_t newer)
{
	if (x->state == KV_SNAP_FAILED && (keep == 0 || strcmp(x->name, s->name) != 0))
		return KV_SNAP_DROPPING;
	if (x->state == KV_SNAP_FAILED && s->now_ns - x->time_ns >= RETRY_NS)
		return KV_SNAP_PENDING;
	if ((x->state == KV_SNAP_READY || x->state == KV_SNAP_BROKEN) && keep > 0 && newer >= keep)
		return KV_SNAP_DROPPING;
	return x->state;
}

/* With a long interval, each step has a scheduled kind. It must still last for `keep_ns`. */
static bool is_young_step(const struct kv_snaps *l, uint32_t i, const struct kv_site *own)
{
	for (uint32_t k = i + 1; own->latest_id && k < l->count && k - i < SNAP_SCHEDULED_MAX; k++)
		if (l->items[k].id == own->latest_id)
			return l->items[k].time_ns - l->items[i + 1].time_ns < own->keep_ns;
	return false;
}

static void follow(struct series *s, const struct kv_snaps *l, const struct snap_head *head,
		   const struct kv_sites *sites)
{
	uint32_t newer = 0;
	int err = 0;

	if (is_due(s, *head) && !kv_site_is_standby(&sites->own))
		err = kv__snap_edit(s->c, s->name, env_mono_ns(s->c->cfg.env) + SNAP_CALL_NS, ask, s);
	for (uint32_t i = l->count; !err && i-- > 0;) {
		struct kv_snap now = l->items[i];

		if (now.kind != s->kind)
			continue;
		if (!kv__sites_need(sites, &now) && !is_young_step(l, i, &sites->own))
			now.state = next_state(s, &now, to_keep(s, head), newer);
		newer += now.state == KV_SNAP_READY;
		if (now.state != l->items[i].state)
			err = kv__snap_move(s->c, &l->items[i], &now);
	}
}

void kv__snaps_follow_schedule(struct kv_client *c, const struct kv_snaps *l,
			       const struct snap_head *head, const struct kv_sites *sites)
{
	struct series s;

	for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
		series_init(&s, c, kinds[i]);
		follow(&s, l, head, sites);
	}
}

enum kv_snap_kind kv__snap_kind_of_step(struct kv_client *c, struct snap_head *head)
{
	struct series s;

	for (size_t i = sizeof(kinds) / sizeof(kinds[0]); i-- > 0;) {
		series_init(&s, c, kinds[i]);
		if (!is_due(&s, *head))
			continue;
		*last_period(&s, head) = s.period;
		return s.kind;
	}
	return KV_SNAP_STEP;
}
