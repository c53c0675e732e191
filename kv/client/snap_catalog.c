/* The catalog of snapshots, in meta: a head, and a record for each name. Every change is one
 * anonymous request under the condition of the head's version, so it happens at most once and needs
 * no session.
 *
 * Programs of level 3 refuse a longer head and new kinds. So the head continues in a key of its
 * own, the annex, and a weekly or monthly record is a manual one with its kind as the owner.
 * The time of the last backup has its own key, too, which programs before 0.5 never read.
 */
#include <stdio.h>
#include <stdlib.h>

#include "kv/client/snap_internal.h"

#define ERR_NUMBER_MAX 4095u
#define ANNEX	       "+" /* sorts before the records */
#define BACKUP	       "." /* sorts right before the records, so their scan finds it */

/* ---- records ---- */

static struct slice key_of(struct buf *out, const char *separator, const char *name)
{
	buf_reset(out);
	kv_meta_key(out, KV_KEY_SNAPSHOTS);
	buf_add_slice(out, slice_str(separator));
	buf_add_slice(out, slice_str(name));
	buf_must(out);
	return buf_slice(out);
}

static struct slice head_encode(struct buf *out, const struct snap_head *h)
{
	buf_reset(out);
	enc_u64(out, h->attempts);
	enc_u64(out, h->records);
	enc_u64(out, h->schedule.hourly);
	enc_u64(out, h->schedule.daily);
	enc_u64(out, h->hour);
	enc_u64(out, h->day);
	buf_must(out);
	return buf_slice(out);
}

static struct slice annex_encode(struct buf *out, const struct snap_head *h)
{
	buf_reset(out);
	enc_u64(out, h->schedule.weekly);
	enc_u64(out, h->schedule.monthly);
	enc_bool(out, h->schedule.publish);
	enc_u64(out, h->week);
	enc_u64(out, h->month);
	buf_must(out);
	return buf_slice(out);
}

static int annex_decode(const struct txn_value *v, struct snap_head *h)
{
	struct dec d;

	if (v->status)
		return v->status == ERR_NOT_FOUND ? 0 : v->status;
	dec_init(&d, v->value);
	h->has_annex = true;
	h->schedule.weekly = dec_u32(&d);
	h->schedule.monthly = dec_u32(&d);
	h->schedule.publish = dec_bool(&d);
	h->week = dec_u64(&d);
	h->month = dec_u64(&d);
	return dec_end(&d) ? ERR_CORRUPT : 0;
}

/* @r: has read the head first, and the annex third. */
static int head_decode(const struct txn_result *r, struct snap_head *h)
{
	const struct txn_value *v = &r->reads[0].value;
	struct dec d;

	*h = (struct snap_head){0};
	if (v->status)
		return v->status == ERR_NOT_FOUND ? 0 : v->status;
	dec_init(&d, v->value);
	h->attempts = dec_u32(&d);
	h->records = dec_u32(&d);
	h->schedule.hourly = dec_u32(&d);
	h->schedule.daily = dec_u32(&d);
	h->hour = dec_u64(&d);
	h->day = dec_u64(&d);
	return dec_end(&d) ? ERR_CORRUPT : annex_decode(&r->reads[2].value, h);
}

static struct slice record_encode(struct buf *out, const struct kv_snap *s)
{
	bool new_kind = s->kind > KV_SNAP_TEMPORARY;

	buf_reset(out);
	enc_str(out, s->name);
	enc_u64(out, s->id);
	enc_u64(out, s->time_ns);
	enc_u64(out, s->state);
	enc_u64(out, new_kind ? KV_SNAP_MANUAL : s->kind);
	enc_bool(out, s->published);
	enc_u64(out, new_kind ? s->kind : s->owner);
	enc_u64(out, s->token);
	enc_u64(out, s->number);
	enc_u64(out, (uint64_t)-s->err);
	enc_u64(out, s->group);
	buf_must(out);
	return buf_slice(out);
}

static int record_decode(struct slice in, struct kv_snap *s)
{
	struct dec d;

	*s = (struct kv_snap){0};
	dec_init(&d, in);
	dec_text(&d, s->name, sizeof(s->name));
	s->id = dec_u64(&d);
	s->time_ns = dec_u64(&d);
	s->state = (enum kv_snap_state)dec_u64_max(&d, KV_SNAP_DROPPING);
	s->kind = (enum kv_snap_kind)dec_u64_max(&d, KV_SNAP_TEMPORARY);
	s->published = dec_bool(&d);
	s->owner = dec_u64(&d);
	if (s->kind == KV_SNAP_MANUAL &&
	    (s->owner == KV_SNAP_WEEKLY || s->owner == KV_SNAP_MONTHLY))
		s->kind = (enum kv_snap_kind)s->owner;
	s->token = dec_u64(&d);
	s->number = dec_u32(&d);
	s->err = -(int)dec_u64_max(&d, ERR_NUMBER_MAX);
	s->group = dec_u32(&d);
	return dec_end(&d) ? ERR_CORRUPT : 0;
}

/* ---- requests ---- */

struct request {
	struct txn_mini m;
	struct txn_result r;
	struct buf key, other;
};

static void request_init(struct request *q)
{
	*q = (struct request){.key = BUF_INIT};
	txn_mini_init(&q->m);
	txn_result_init(&q->r);
}

static int request_end(struct request *q, int err)
{
	txn_mini_release(&q->m);
	txn_result_release(&q->r);
	buf_release(&q->key);
	buf_release(&q->other);
	return err;
}

/* Those that have no id yet come last. */
static int by_age(const void *left, const void *right)
{
	const struct kv_snap *a = left, *b = right;

	if (a->id != b->id)
		return a->id - 1 < b->id - 1 ? -1 : 1;
	if (a->time_ns != b->time_ns)
		return a->time_ns < b->time_ns ? -1 : 1;
	return strcmp(a->name, b->name);
}

static struct slice backup_encode(struct buf *out, uint64_t time_ns)
{
	buf_reset(out);
	enc_u64(out, time_ns);
	buf_must(out);
	return buf_slice(out);
}

static uint64_t backup_decode(struct slice in) /* later versions may add fields */
{
	struct dec d;

	dec_init(&d, in);
	return dec_u64(&d);
}

static int take_records(const struct txn_read_result *scan, struct slice backup_key,
			struct kv_snaps *l)
{
	int err = 0;

	l->items = mem_must_alloc((scan->item_count + 1) * sizeof(*l->items));
	for (uint32_t i = 0; !err && i < scan->item_count; i++) {
		if (slice_eq(scan->items[i].key, backup_key))
			l->backup_ns = backup_decode(scan->items[i].value);
		else
			err = record_decode(scan->items[i].value, &l->items[l->count++]);
	}
	if (!err && scan->more)
		err = ERR_CORRUPT;
	if (err)
		kv_snaps_release(l);
	else
		qsort(l->items, l->count, sizeof(*l->items), by_age);
	return err;
}

int kv__snaps_read(struct kv_client *c, uint64_t deadline_ns, struct kv_snaps *out,
		   struct snap_head *head)
{
	struct request q;
	int err;

	*out = (struct kv_snaps){0};
	request_init(&q);
	txn_get(&q.m, key_of(&q.key, "", ""));
	txn_scan(&q.m, key_of(&q.key, BACKUP, ""), key_of(&q.other, "0", ""), TXN_SCAN_ITEMS_MAX);
	txn_get(&q.m, key_of(&q.key, ANNEX, ""));
	err = kv__exec_as(c, &q.m, 0, deadline_ns, &q.r);
	if (!err)
		err = head_decode(&q.r, head);
	if (err)
		return request_end(&q, err);
	out->version = q.r.reads[0].value.version;
	out->schedule = head->schedule;
	return request_end(&q, take_records(&q.r.reads[1], key_of(&q.key, BACKUP, ""), out));
}

void kv_snaps_release(struct kv_snaps *s)
{
	mem_free(s->items);
	*s = (struct kv_snaps){0};
}

int kv__snap_get(struct kv_client *c, const char *name, uint64_t deadline_ns, struct snap_edit *e)
{
	struct request q;
	int err;

	*e = (struct snap_edit){0};
	snprintf(e->snap.name, sizeof(e->snap.name), "%s", name);
	request_init(&q);
	txn_get(&q.m, key_of(&q.key, "", ""));
	txn_get(&q.m, key_of(&q.key, "/", e->snap.name));
	txn_get(&q.m, key_of(&q.key, ANNEX, ""));
	err = kv__exec_as(c, &q.m, 0, deadline_ns, &q.r);
	if (!err)
		err = head_decode(&q.r, &e->head);
	if (err)
		return request_end(&q, err);
	e->version = q.r.reads[0].value.version;
	e->exists = q.r.reads[1].value.status == 0;
	return request_end(&q, e->exists ? record_decode(q.r.reads[1].value.value, &e->snap) : 0);
}

static int store(struct kv_client *c, const struct snap_edit *e, uint64_t deadline_ns)
{
	struct request q;

	request_init(&q);
	txn_if_version(&q.m, key_of(&q.key, "", ""), e->version);
	txn_put_always(&q.m, buf_slice(&q.key), head_encode(&q.other, &e->head));
	if (e->head.has_annex)
		txn_put(&q.m, key_of(&q.key, ANNEX, ""), annex_encode(&q.other, &e->head));
	if (e->new_backup_ns)
		txn_put(&q.m, key_of(&q.key, BACKUP, ""),
			backup_encode(&q.other, e->new_backup_ns));
	if (e->exists)
		txn_put(&q.m, key_of(&q.key, "/", e->snap.name), record_encode(&q.other, &e->snap));
	else
		txn_delete(&q.m, key_of(&q.key, "/", e->snap.name));
	return request_end(&q, kv__exec_as(c, &q.m, 0, deadline_ns, &q.r));
}

int kv__snap_edit(struct kv_client *c, const char *name, uint64_t deadline_ns, snap_edit_fn *fn,
		  void *ctx)
{
	uint64_t backoff = BACKOFF_NS_MIN;
	struct snap_edit e;
	bool pending;
	int err = 0;

	while (!err) {
		err = kv__snap_get(c, name, deadline_ns, &e);
		if (err)
			break;
		e.head.records -= e.exists;
		pending = e.exists && e.snap.state == KV_SNAP_PENDING;
		err = fn(&e, ctx);
		if (err)
			return err == SNAP_UNCHANGED ? 0 : err;
		e.head.records += e.exists;
		if (!pending)
			e.snap.number = c->number;
		err = store(c, &e, deadline_ns);
		if (err != ERR_CONDITION)
			break;
		err = kv__pause(c, &backoff, deadline_ns);
	}
	return err;
}

struct move {
	const struct kv_snap *was, *now;
};

static int move_record(struct snap_edit *e, void *ctx)
{
	const struct move *m = ctx;
	struct kv_snap *s = &e->snap;

	if (!e->exists || s->token != m->was->token || s->state != m->was->state || s->id != m->was->id)
		return ERR_CONDITION;
	e->exists = m->now != NULL;
	if (!m->now)
		return 0;
	s->state = m->now->state;
	s->id = m->now->id;
	s->time_ns = m->now->time_ns;
	s->err = m->now->err;
	s->group = m->now->group;
	return 0;
}

int kv__snap_move(struct kv_client *c, const struct kv_snap *was, const struct kv_snap *now)
{
	return kv__snap_edit(c, was->name, env_mono_ns(c->cfg.env) + SNAP_CALL_NS, move_record,
			     &(struct move){was, now});
}

int kv_snaps_watch(struct kv_client *c, uint64_t version, uint64_t wait_ns, uint64_t *now)
{
	struct buf key = BUF_INIT;
	int err = kv_client_watch(c, key_of(&key, "", ""), version, wait_ns, now);

	buf_release(&key);
	return err;
}
