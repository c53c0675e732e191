/* Sessions whose holder is gone: found, and closed for it. Meta's leader looks. In a store of level 1,
 * as nodes of 0.7.0 may still run it, every client with a session does at each renewal.
 *
 * Dead is who has not renewed for the time that its record says *by the clock of the client that
 * watches*: it has seen the record unchanged all that time, from the return of one look to the beginning
 * of another (it may itself be frozen, with an answer in its hands). And it has kept looking: when the
 * cluster or the whole machine was away, nobody could renew, so after half that time without a look
 * the watch begins anew. The stamps in the records are not compared with a present time: they are wall
 * clocks of leaders, and one that is an hour ahead would bury everybody. A look counts only
 * if meta took a write since the last one: a store that can only be read lets nobody renew.
 *
 * What groups remember of closed ids goes when the floor, told to all by whoever looks, passes them: ids
 * rise, so those below the lowest record are over, unless they were issued a moment ago.
 */
#include <uthash.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/client/client_internal.h"
#include "txn/machine/tsm.h"

#define FLOOR_STEP 64u	 /* ids: the floor is told when it has moved so far */
#define PAGE	   1024u /* records of a scan */
#define GRAVES_MAX 64u	 /* at a time */
#define SOON_NS	   (100 * NS_PER_MS) /* until the next look, while work is left */
#define LAST_OF_LEVEL_1 2u /* the highest version of a layout before level 2 is in force */
#define BURY_NS	   (10 * NS_PER_S)

struct kv_watched { /* somebody's session */
	uint64_t id;
	uint64_t renewed;  /* as seen last, */
	uint64_t since_ns; /* and for the first time then: mono */
	uint64_t look;	   /* the last one that met it */
	uint64_t deferral_ns;
	struct kv_deferral deferral;
	UT_hash_handle hh;
};

struct grave {
	uint64_t id, renewed;
};

struct look { /* one walk over all records */
	struct kv_client *c;
	struct kv_burial *burial;
	bool written;		   /* meta has taken a write since the last one */
	uint64_t gap_ns;	   /* since the last one: who watches may have been away */
	uint64_t asked_ns, now_ns; /* when the page was asked for, and was there: mono */
	uint64_t lowest; /* id; 0: there is none */
	uint64_t shortest_ns; /* patience */
	struct grave graves[GRAVES_MAX];
	uint32_t count;
	uint32_t over; /* sessions that must end whether they renew or not */
	uint32_t *groups, group_count; /* but meta */
};

/* After so long a silence it is closed; a record from before that was said has its name there. */
static uint64_t patience(struct slice record)
{
	uint64_t ns = record.len < KV_SESSION_HEAD ? 0 : le64_get(record.p + KV_SESSION_HEAD_OLD);

	return ns < KV_SESSION_NS_MIN || ns > KV_SESSION_NS_MAX ? KV_SESSION_NS_DEFAULT : ns;
}

static struct kv_watched *watched(struct kv_client *c, uint64_t id)
{
	struct kv_watched *w = NULL;

	HASH_FIND(hh, c->watched, &id, sizeof(id), w);
	if (!w) {
		w = mem_must_alloc(sizeof(*w));
		w->id = id;
		HASH_ADD(hh, c->watched, id, sizeof(w->id), w);
	}
	return w;
}

struct kv_deferral *kv_client_deferral(struct kv_client *c, uint64_t id)
{
	struct kv_watched *w = NULL;

	HASH_FIND(hh, c->watched, &id, sizeof(id), w);
	return w && w->deferral_ns ? &w->deferral : NULL;
}

static bool has_expired(struct look *k, struct kv_watched *w, uint64_t timeout_ns)
{
	struct kv_deferral *d = &w->deferral;

	d->silent = k->asked_ns >= w->since_ns + timeout_ns / 2;
	d->overdue = k->asked_ns >= w->since_ns + timeout_ns;
	if (!w->deferral_ns || !k->burial->expires)
		return d->overdue;
	k->burial->silent += d->silent;
	if (!d->overdue || (!d->obstructs && k->asked_ns < w->since_ns + w->deferral_ns))
		return false;
	k->burial->expires(w->id, d->obstructs);
	return true;
}

static void meet(struct look *k, uint64_t id, struct slice record)
{
	uint64_t renewed = le64_get(record.p), ns = patience(record);
	struct kv_client *c = k->c;
	struct kv_watched *w = watched(c, id);
	bool over = k->burial->is_over && k->burial->is_over(k->burial, id);

	k->written |= w->look == 0 || w->renewed != renewed;
	if (!k->lowest)
		k->lowest = id;
	if (ns < k->shortest_ns)
		k->shortest_ns = ns;
	if (w->renewed != renewed)
		w->deferral = (struct kv_deferral){0};
	w->deferral_ns = u64_min(kv_session_deferral(record), KV_SESSION_NS_MAX);
	if (w->look == 0 || w->renewed != renewed || k->gap_ns > ns / 2) {
		w->renewed = renewed;
		w->since_ns = k->now_ns;
	}
	w->look = c->looks;
	k->over += over && id != c->id;
	if ((over || has_expired(k, w, ns)) && id != c->id && k->count < GRAVES_MAX)
		k->graves[k->count++] = (struct grave){id, over ? 0 : renewed};
}

/* A page of records behind @after. *last: the id of the last one; more: there are further ones. */
static int look_page(struct look *k, uint64_t after, uint64_t *last, bool *more)
{
	struct buf from = BUF_INIT, to = BUF_INIT;
	struct txn_mini m;
	struct txn_result r;
	int err;

	txn_mini_init(&m);
	txn_result_init(&r);
	kv_session_key(&from, after + 1);
	kv_session_key(&to, UINT64_MAX);
	txn_scan(&m, buf_slice(&from), buf_slice(&to), PAGE);
	k->asked_ns = env_mono_ns(k->c->cfg.env);
	err = kv__exec_as(k->c, &m, k->c->id, kv__deadline(k->c), &r);
	k->now_ns = env_mono_ns(k->c->cfg.env);
	for (uint32_t i = 0; !err && i < r.reads[0].item_count; i++) {
		const struct txn_item *it = &r.reads[0].items[i];

		if (it->key.len != from.len) { /* no key of this range */
			err = ERR_PROTO;
			break;
		}
		*last = be64_get(it->key.p + it->key.len - 8);
		if (it->value.len >= KV_SESSION_HEAD_OLD)
			meet(k, *last, it->value);
	}
	*more = !err && r.reads[0].more && r.reads[0].item_count > 0;
	txn_result_release(&r);
	txn_mini_release(&m);
	buf_release(&from);
	buf_release(&to);
	return err;
}

static void forget(struct kv_client *c, bool all)
{
	struct kv_watched *w, *next;

	HASH_ITER(hh, c->watched, w, next) {
		if (!all && w->look == c->looks)
			continue;
		HASH_DEL(c->watched, w);
		mem_free(w);
	}
}

void kv__bury_release(struct kv_client *c)
{
	forget(c, true);
}

static int look_at_all(struct look *k)
{
	uint64_t last = 0, begin_ns = env_mono_ns(k->c->cfg.env);
	bool more = true;
	int err = 0;

	k->gap_ns = begin_ns - k->c->looked_ns;
	k->shortest_ns = UINT64_MAX;
	k->burial->silent = 0;
	k->c->looks++;
	while (!err && more && !k->c->closing)
		err = look_page(k, last, &last, &more);
	if (!err && k->lowest && !k->written)
		err = kv__session_delete(k->c, 0, 0); /* a write without effect */
	if (!err && !more) {
		forget(k->c, false); /* those who are not there any more */
		k->c->looked_ns = begin_ns;
		k->c->shortest_ns = k->shortest_ns;
	}
	return err;
}

/* An id that was issued and has no record yet may fall below: its opener is refused, and takes
 * another. */
static void raise_floor(struct look *k)
{
	uint64_t floor = k->burial->floor_max;
	struct kv_client *c = k->c;
	struct buf command = BUF_INIT;
	uint32_t pass;

	if (k->lowest && k->lowest < floor)
		floor = k->lowest;
	if (floor < c->floor_told + (kv_id_pass(floor, &pass) ? FLOOR_STEP * KV_ID_PASSES : FLOOR_STEP))
		return;
	tsm_command_floor(&command, floor);
	if (buf_ok(&command) && kv__tell_all(c, buf_slice(&command), k->groups, k->group_count,
					     env_mono_ns(c->cfg.env) + BURY_NS) == 0)
		c->floor_told = floor;
	buf_release(&command);
}

static int bury_one(void *ctx, uint32_t i)
{
	struct look *k = ctx;
	int err = kv__session_end(k->c, k->graves[i].id, k->groups, k->group_count,
				  env_mono_ns(k->c->cfg.env) + BURY_NS);

	return err ? err : kv__session_delete(k->c, k->graves[i].id, k->graves[i].renewed);
}

/* Often enough to be seen alive, and to see whether others are. */
uint64_t kv__look_period(const struct kv_client *c)
{
	uint64_t ns = c->session_ns;

	if (c->shortest_ns && c->shortest_ns < ns)
		ns = c->shortest_ns;
	ns /= SESSION_RENEWALS;
	return ns < SESSION_RENEW_NS ? ns : SESSION_RENEW_NS;
}

uint64_t kv_client_bury(struct kv_client *c, struct kv_burial *b)
{
	struct look k = {.c = c, .burial = b, .written = c->id != 0}; /* it has just renewed */
	int err = look_at_all(&k);
	bool has_more;

	if (err || c->closing)
		return KV_SESSION_NS_MIN / SESSION_RENEWALS;
	k.groups = mem_must_alloc(sizeof(uint32_t) * GROUPS_MAX);
	k.group_count = kv__list_groups(c, NULL, k.groups);
	if (k.count * k.group_count > GROUPS_MAX) /* each takes a fiber */
		k.count = GROUPS_MAX / k.group_count;
	has_more = k.over > k.count; /* their claims hold others up */
	err = kv_fan_out(k.count, bury_one, &k);
	if (!err)
		raise_floor(&k);
	mem_free(k.groups);
	return has_more && !err ? 0 : k.count ? SOON_NS : kv__look_period(c);
}

void kv__bury_dead(struct kv_client *c)
{
	if (c->layout.version <= LAST_OF_LEVEL_1)
		(void)kv_client_bury(c, &(struct kv_burial){.floor_max = c->id});
	else
		c->shortest_ns = 0;
}
