/* The catalog of snapshots, in meta: a head, and a record for each name. Every change is one
 * anonymous request under the condition of the head's version, so it happens at most once and needs
 * no session.
 *
 * In the stored format, the head continues in a key of its own, the annex. A weekly or monthly
 * record is a manual one with its kind as the owner.
 * So are the records of mirrors; a base has its credential above the kind.
 * The time of the last backup has its own key, too.
 */
#include <stdio.h>
#include <stdlib.h>

#include "kv/catalog/site_internal.h"

#define ERR_NUMBER_MAX 4095u
#define KIND_SPAN      256u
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
	h->schedule.weekly = dec_u32(&d);
	h->schedule.monthly = dec_u32(&d);
	h->schedule.publish = dec_bool(&d);
	h->week = dec_u64(&d);
	h->month = dec_u64(&d);
	return dec_end(&d) ? ERR_CORRUPT : 0;
}

static int head_fields_decode(struct slice in, struct snap_head *h)
{
	struct dec d;

	dec_init(&d, in);
	h->attempts = dec_u32(&d);
	h->records = dec_u32(&d);
	h->schedule.hourly = dec_u32(&d);
	h->schedule.daily = dec_u32(&d);
	h->hour = dec_u64(&d);
	h->day = dec_u64(&d);
	return dec_end(&d);
}

/* @r: has read the head first, and the annex third. */
static int head_decode(const struct txn_result *r, struct snap_head *h)
{
	const struct txn_value *v = &r->reads[0].value;

	*h = (struct snap_head){0};
	if (v->status)
		return v->status == ERR_NOT_FOUND ? 0 : v->status;
	return head_fields_decode(v->value, h) ? ERR_CORRUPT : annex_decode(&r->reads[2].value, h);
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
	enc_u64(out, new_kind ? s->owner * KIND_SPAN + s->kind : s->owner);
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
	if (s->kind == KV_SNAP_MANUAL && s->owner % KIND_SPAN > KV_SNAP_TEMPORARY &&
	    s->owner % KIND_SPAN <= KV_SNAP_STEP) {
		s->kind = (enum kv_snap_kind)(s->owner % KIND_SPAN);
		s->owner /= KIND_SPAN;
	}
	s->token = dec_u64(&d);
	s->number = dec_u32(&d);
	s->err = -(int)dec_u64_max(&d, ERR_NUMBER_MAX);
	s->group = dec_u32(&d);
	return dec_end(&d) ? ERR_CORRUPT : 0;
}

/* ---- requests ---- */

void kv__snap_request_init(struct snap_request *q)
{
	*q = (struct snap_request){.key = BUF_INIT};
	txn_mini_init(&q->m);
	txn_result_init(&q->r);
}

int kv__snap_request_end(struct snap_request *q, int err)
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
		   struct snap_head *head, struct kv_sites *sites)
{
	struct snap_request q;
	int err;

	*out = (struct kv_snaps){0};
	kv__snap_request_init(&q);
	txn_get(&q.m, key_of(&q.key, "", ""));
	txn_scan(&q.m, key_of(&q.key, BACKUP, ""), key_of(&q.other, "0", ""), TXN_SCAN_ITEMS_MAX);
	txn_get(&q.m, key_of(&q.key, ANNEX, ""));
	if (sites)
		kv__sites_ask(&q.m);
	err = kv__exec_as(c, &q.m, 0, deadline_ns, &q.r);
	if (!err)
		err = head_decode(&q.r, head);
	if (err)
		return kv__snap_request_end(&q, err);
	out->version = q.r.reads[0].value.version;
	out->schedule = head->schedule;
	err = take_records(&q.r.reads[1], key_of(&q.key, BACKUP, ""), out);
	if (!err && sites)
		err = kv__sites_take(&q.r.reads[3], sites);
	if (err)
		kv_snaps_release(out);
	return kv__snap_request_end(&q, err);
}

int kv__snaps_read_range(struct kv_client *c, const char *from, const char *to, struct kv_snaps *out,
			 struct kv_sites *sites)
{
	struct snap_request q;
	int err;

	*out = (struct kv_snaps){0};
	kv__snap_request_init(&q);
	txn_scan(&q.m, key_of(&q.key, "/", from), key_of(&q.other, "/", to), TXN_SCAN_ITEMS_MAX);
	if (sites)
		kv__sites_ask(&q.m);
	err = kv__exec_as(c, &q.m, 0, kv__deadline(c), &q.r);
	if (!err)
		err = take_records(q.r.reads, (struct slice){0}, out);
	if (!err && sites)
		err = kv__sites_take(&q.r.reads[1], sites);
	if (err)
		kv_snaps_release(out);
	return kv__snap_request_end(&q, err);
}

void kv_snaps_release(struct kv_snaps *s)
{
	mem_free(s->items);
	*s = (struct kv_snaps){0};
}

int kv__snap_get(struct kv_client *c, const char *name, uint64_t deadline_ns, struct snap_edit *e)
{
	struct snap_request q;
	int err;

	*e = (struct snap_edit){0};
	snprintf(e->snap.name, sizeof(e->snap.name), "%s", name);
	kv__snap_request_init(&q);
	txn_get(&q.m, key_of(&q.key, "", ""));
	txn_get(&q.m, key_of(&q.key, "/", e->snap.name));
	txn_get(&q.m, key_of(&q.key, ANNEX, ""));
	err = kv__exec_as(c, &q.m, 0, deadline_ns, &q.r);
	if (!err)
		err = head_decode(&q.r, &e->head);
	if (err)
		return kv__snap_request_end(&q, err);
	e->version = q.r.reads[0].value.version;
	e->exists = q.r.reads[1].value.status == 0;
	err = e->exists ? record_decode(q.r.reads[1].value.value, &e->snap) : 0;
	return kv__snap_request_end(&q, err);
}

static void require(struct txn_mini *m, struct slice key, bool exists, struct slice value)
{
	if (exists)
		txn_if_field(m, key, (struct txn_field){.width = (uint16_t)value.len}, value);
	else
		txn_if_absent(m, key);
}

/* The version would be enough. The old values let a node judge the edit of a mirror. */
static int store(struct kv_client *c, const struct snap_edit *was, const struct snap_edit *e,
		 uint64_t deadline_ns)
{
	struct snap_request q;

	kv__snap_request_init(&q);
	txn_if_version(&q.m, key_of(&q.key, "", ""), e->version);
	require(&q.m, buf_slice(&q.key), e->version != 0, head_encode(&q.other, &was->head));
	txn_put_always(&q.m, buf_slice(&q.key), head_encode(&q.other, &e->head));
	require(&q.m, key_of(&q.key, "/", was->snap.name), was->exists,
		record_encode(&q.other, &was->snap));
	if (strcmp(was->snap.name, e->snap.name) != 0)
		txn_delete(&q.m, buf_slice(&q.key));
	if (!slice_eq(annex_encode(&q.key, &was->head), annex_encode(&q.other, &e->head)))
		txn_put(&q.m, key_of(&q.key, ANNEX, ""), buf_slice(&q.other));
	if (e->site)
		kv__site_add_put(&q.m, e->site);
	if (e->new_backup_ns)
		txn_put(&q.m, key_of(&q.key, BACKUP, ""),
			backup_encode(&q.other, e->new_backup_ns));
	if (e->exists)
		txn_put(&q.m, key_of(&q.key, "/", e->snap.name), record_encode(&q.other, &e->snap));
	else
		txn_delete(&q.m, key_of(&q.key, "/", e->snap.name));
	return kv__snap_request_end(&q, kv__exec_as(c, &q.m, 0, deadline_ns, &q.r));
}

/* Reverses require(). *@value is empty for an absent key. */
static bool is_required(const struct txn_cond *c, struct slice key, struct slice *value)
{
	*value = c->kind == TXN_FIELD ? c->value : (struct slice){0};
	return slice_eq(c->key, key) &&
	       (c->kind == TXN_ABSENT || (value->len > 0 && c->field.offset == 0));
}

static bool is_put(const struct txn_mut *u, struct slice key, struct slice value)
{
	return u->kind == TXN_PUT && slice_eq(u->key, key) && slice_eq(u->value, value);
}

/* Each value must be as this file encodes it, or later edits could not require it. */
static bool edit_decode(const struct txn_mini *m, struct snap_edit *was, struct snap_edit *now,
			struct buf *key, struct buf *value)
{
	const struct txn_mut *u = m->muts, *last = &u[m->mut_count - 1];
	struct slice old;

	now->exists = last->kind != TXN_DELETE;
	if (now->exists && (record_decode(last->value, &now->snap) != 0 ||
			    !is_put(last, last->key, record_encode(value, &now->snap))))
		return false;
	if (!slice_eq(last->key, key_of(key, "/", now->snap.name)) ||
	    !is_required(&m->conds[2], last->key, &old))
		return false;
	was->exists = old.len > 0;
	if (was->exists && record_decode(old, &was->snap) != 0)
		return false;
	if (!is_required(&m->conds[1], key_of(key, "", ""), &old) ||
	    (old.len > 0 && head_fields_decode(old, &was->head) != 0))
		return false;
	now->head = was->head;
	now->head.records = was->head.records - was->exists + now->exists;
	if (m->conds[0].kind != TXN_VERSION || !slice_eq(m->conds[0].key, buf_slice(key)) ||
	    u[0].kind != TXN_DELETE || !slice_eq(u[0].key, buf_slice(key)) ||
	    !is_put(&u[1], buf_slice(key), head_encode(value, &now->head)))
		return false;
	return last == &u[2] ||
	       is_put(&u[2], key_of(key, BACKUP, ""), backup_encode(value, backup_decode(u[2].value)));
}

bool kv__snap_edit_decode(const struct txn_mini *m, struct snap_edit *was, struct snap_edit *now)
{
	struct buf key = BUF_INIT, value = BUF_INIT;
	bool is_edit = m->cond_count == 3 && (m->mut_count == 3 || m->mut_count == 4);

	*was = *now = (struct snap_edit){0};
	is_edit = is_edit && edit_decode(m, was, now, &key, &value);
	buf_release(&key);
	buf_release(&value);
	return is_edit;
}

int kv__snap_edit(struct kv_client *c, const char *name, uint64_t deadline_ns, snap_edit_fn *fn,
		  void *ctx)
{
	uint64_t backoff = BACKOFF_NS_MIN;
	struct snap_edit e, was;
	bool pending;
	int err = 0;

	while (!err) {
		err = kv__snap_get(c, name, deadline_ns, &e);
		if (err)
			break;
		was = e;
		e.head.records -= e.exists;
		pending = e.exists && e.snap.state == KV_SNAP_PENDING;
		err = fn(&e, ctx);
		if (err)
			return err == SNAP_UNCHANGED ? 0 : err;
		e.head.records += e.exists;
		if (!pending)
			e.snap.number = c->number;
		err = store(c, &was, &e, deadline_ns);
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

	if (!e->exists || s->token != m->was->token || s->state != m->was->state ||
	    s->id != m->was->id || s->kind != m->was->kind)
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
