/* The records of a site and of its followers, in meta. Their keys lie between those of the catalog
 * of snapshots. Later versions may add fields. */
#include "base/u64.h"
#include "kv/catalog/site_internal.h"
#include "kv/features.h"

#define SITE_KEY	  KV_KEY_SNAPSHOTS ","
#define FOLLOWER_KEY	  KV_KEY_SNAPSHOTS "-" /* + be64 pass + the id of its store */
#define END_KEY		  KV_KEY_SNAPSHOTS "."
#define FOLLOWER_SIZE_MAX 256u

const char *kv_site_state_name(enum kv_site_state state)
{
	static const char *const names[] = {"source", "demoting", "demoted", "standby", "promoting"};

	CHECK(state <= KV_SITE_PROMOTING);
	return names[state];
}

enum tsm_seal_mode kv__site_seal_mode(const struct kv_site *s)
{
	if (kv_site_is_standby(s))
		return TSM_SEAL_ALL;
	return s->state == KV_SITE_SOURCE ? TSM_SEAL_NONE : TSM_SEAL_FILES;
}

int kv__site_explain(struct msg *m, int err)
{
	switch (err) {
	case 0: return 0;
	case ERR_LEVEL: return kv_feature_refuse(KV_FEATURE_SITES, err, m);
	case ERR_CONDITION:
		return msg_set(m, err, "another command has changed the state of the mirror");
	case ERR_WOULD_BLOCK:
		return msg_set(m, err, "a mount still has claims or writes; see `paxfs health`");
	case ERR_TIMEOUT: return msg_set(m, err, "a group does not answer; see `paxfs health`");
	default: return msg_set(m, err, "%s", err_text(err));
	}
}

/* ---- stored form ---- */

static struct slice key_of(struct buf *out, const char *name)
{
	buf_reset(out);
	kv_meta_key(out, name);
	buf_must(out);
	return buf_slice(out);
}

static struct slice follower_key(struct buf *out, const struct kv_follower *f)
{
	(void)key_of(out, FOLLOWER_KEY);
	buf_add_be64(out, f->pass);
	buf_add(out, f->store, sizeof(f->store));
	buf_must(out);
	return buf_slice(out);
}

static struct slice site_encode(struct buf *out, const struct kv_site *s)
{
	CHECK(s->cursor_len <= sizeof(s->cursor) && s->notes_len <= sizeof(s->notes));
	enc_u64(out, s->generation);
	enc_u64(out, s->state);
	enc_u64(out, s->writer);
	enc_bytes(out, slice_of(s->source, sizeof(s->source)));
	enc_u64(out, s->base.source_id);
	enc_u64(out, s->base.time_ns);
	enc_u64(out, s->latest_id);
	enc_u64(out, s->since_ns);
	enc_u64(out, s->every_ns);
	enc_u64(out, s->keep_ns);
	enc_u64(out, s->next.source_id);
	enc_u64(out, s->next.time_ns);
	enc_u64(out, s->phase);
	enc_u64(out, s->number);
	enc_u64(out, s->source_number);
	enc_u64(out, s->renumber);
	enc_u64(out, s->last_id);
	enc_bool(out, s->final);
	enc_bytes(out, slice_of(s->cursor, s->cursor_len));
	enc_bytes(out, slice_of(s->notes, s->notes_len));
	enc_str(out, s->error);
	enc_u64(out, s->error_ns);
	enc_bytes(out, slice_of(s->successor, sizeof(s->successor)));
	buf_must(out);
	return buf_slice(out);
}

static uint32_t dec_into(struct dec *d, uint8_t *out, size_t size)
{
	struct slice bytes = dec_bytes(d, size);

	if (bytes.len > 0)
		memcpy(out, bytes.p, bytes.len);
	return (uint32_t)bytes.len;
}

static int site_decode(const struct txn_item *item, struct kv_site *s)
{
	struct dec d;

	dec_init(&d, item->value);
	s->version = item->version;
	s->generation = dec_u64(&d);
	s->state = (enum kv_site_state)dec_u64_max(&d, KV_SITE_PROMOTING);
	s->writer = dec_u64(&d);
	dec_exactly(&d, s->source, sizeof(s->source));
	s->base.source_id = dec_u64(&d);
	s->base.time_ns = dec_u64(&d);
	s->latest_id = dec_u64(&d);
	s->since_ns = dec_u64(&d);
	s->every_ns = dec_u64(&d);
	s->keep_ns = dec_u64(&d);
	s->next.source_id = dec_u64(&d);
	s->next.time_ns = dec_u64(&d);
	s->phase = dec_u32(&d);
	s->number = dec_u32(&d);
	s->source_number = dec_u32(&d);
	s->renumber = dec_u32(&d);
	s->last_id = dec_u64(&d);
	s->final = dec_bool(&d);
	s->cursor_len = dec_into(&d, s->cursor, sizeof(s->cursor));
	s->notes_len = dec_into(&d, s->notes, sizeof(s->notes));
	dec_text(&d, s->error, sizeof(s->error));
	s->error_ns = dec_u64(&d);
	dec_exactly(&d, s->successor, sizeof(s->successor));
	return d.err ? ERR_CORRUPT : 0;
}

static struct slice follower_encode(struct buf *out, const struct kv_follower *f)
{
	enc_bytes(out, slice_of(f->store, sizeof(f->store)));
	enc_u64(out, f->pass);
	enc_u64(out, f->every_ns);
	enc_u64(out, f->since_ns);
	enc_u64(out, f->base_id);
	enc_u64(out, f->base_time_ns);
	enc_u64(out, f->dropped_ns);
	enc_u64(out, f->session);
	buf_must(out);
	return buf_slice(out);
}

static int follower_decode(struct slice in, struct kv_follower *f)
{
	struct dec d;

	dec_init(&d, in);
	dec_exactly(&d, f->store, sizeof(f->store));
	f->pass = dec_u32(&d);
	f->every_ns = dec_u64(&d);
	f->since_ns = dec_u64(&d);
	f->base_id = dec_u64(&d);
	f->base_time_ns = dec_u64(&d);
	f->dropped_ns = dec_u64(&d);
	f->session = dec_u64(&d);
	return d.err || in.len > FOLLOWER_SIZE_MAX ? ERR_CORRUPT : 0;
}

/* ---- reading ---- */

void kv__sites_ask(struct txn_mini *m)
{
	struct buf from = BUF_INIT, to = BUF_INIT;

	txn_scan(m, key_of(&from, SITE_KEY), key_of(&to, END_KEY), TXN_SCAN_ITEMS_MAX);
	buf_release(&from);
	buf_release(&to);
}

int kv__sites_take(const struct txn_read_result *scan, struct kv_sites *out)
{
	struct kv_followers *l = &out->followers;
	struct buf own = BUF_INIT;
	int err = 0;

	*out = (struct kv_sites){0};
	l->items = mem_must_alloc((scan->item_count + 1) * sizeof(*l->items));
	for (uint32_t i = 0; !err && i < scan->item_count; i++) {
		if (i == 0 && slice_eq(scan->items->key, key_of(&own, SITE_KEY)))
			err = site_decode(scan->items, &out->own);
		else
			err = follower_decode(scan->items[i].value, &l->items[l->count++]);
	}
	buf_release(&own);
	if (err)
		kv_followers_release(l);
	return err;
}

int kv__sites_read(struct kv_client *c, struct kv_sites *out)
{
	struct snap_request q;
	int err;

	*out = (struct kv_sites){0};
	kv__snap_request_init(&q);
	kv__sites_ask(&q.m);
	err = kv__exec_as(c, &q.m, 0, kv__deadline(c), &q.r);
	return kv__snap_request_end(&q, err ? err : kv__sites_take(q.r.reads, out));
}

int kv_site_get(struct kv_client *c, struct kv_site *out, struct msg *m)
{
	struct kv_sites all;
	int err = kv__sites_read(c, &all);

	kv_followers_release(&all.followers);
	if (!err)
		*out = all.own;
	return kv__site_explain(m, err);
}

void kv__followers_omit_readers(struct kv_followers *l)
{
	uint32_t count = 0;

	for (uint32_t i = 0; i < l->count; i++)
		if (l->items[i].session == 0)
			l->items[count++] = l->items[i];
	l->count = count;
}

int kv_followers_list(struct kv_client *c, struct kv_followers *out, struct msg *m)
{
	struct kv_sites all;
	int err = kv__sites_read(c, &all);

	*out = all.followers;
	kv__followers_omit_readers(out);
	return kv__site_explain(m, err);
}

void kv_followers_release(struct kv_followers *l)
{
	mem_free(l->items);
	*l = (struct kv_followers){0};
}

/* A follower cannot keep the other snapshots of its source by naming them. */
bool kv__sites_need(const struct kv_sites *s, const struct kv_snap *snap)
{
	bool needed = s->own.latest_id == snap->id;
	bool may_be_kept = snap->kind >= KV_SNAP_BASE || kv_site_is_standby(&s->own);

	for (uint32_t i = 0; may_be_kept && i < s->followers.count; i++)
		needed |= s->followers.items[i].base_id == snap->id;
	return needed && snap->id != 0;
}

/* ---- writing ---- */

/* A command without effect. */
int kv__site_check_level(struct kv_client *c)
{
	return kv__pin_call(c, 0, (struct tsm_pin_command){.op = TSM_PIN_SEAL}, kv__deadline(c), NULL);
}

static int write_and_end(struct kv_client *c, struct snap_request *q)
{
	return kv__snap_request_end(q, kv__exec_as(c, &q->m, 0, kv__deadline(c), &q->r));
}

void kv__site_add_put(struct txn_mini *m, const struct kv_site *s)
{
	struct buf key = BUF_INIT, value = BUF_INIT;

	txn_if_version(m, key_of(&key, SITE_KEY), s->version);
	txn_put_always(m, buf_slice(&key), site_encode(&value, s));
	buf_release(&key);
	buf_release(&value);
}

int kv__site_confirm(struct kv_client *c, struct kv_site *s)
{
	struct snap_request q;
	int err;

	kv__snap_request_init(&q);
	txn_get(&q.m, key_of(&q.key, SITE_KEY));
	err = kv__exec_as(c, &q.m, 0, kv__deadline(c), &q.r);
	if (!err && !slice_eq(q.r.reads->value.value, site_encode(&q.other, s)))
		err = ERR_CONDITION;
	if (!err)
		s->version = q.r.reads->value.version;
	return kv__snap_request_end(&q, err);
}

/* A new version of the catalog wakes the keeper and the mounts. */
static int touch_catalog(struct snap_edit *e, void *ctx)
{
	(void)e;
	(void)ctx;
	return 0;
}

/* An anonymous request may run twice, so only a read tells whether it has succeeded. */
int kv_site_put(struct kv_client *c, struct kv_site *s, struct msg *m)
{
	struct kv_site old = {0};
	struct snap_request q;
	bool reseals;
	int err = s->version ? kv_site_get(c, &old, m) : kv__site_check_level(c);

	if (err || old.version != s->version)
		return kv__site_explain(m, err ? err : ERR_CONDITION);
	if (!kv_site_is_standby(s))
		s->writer = 0;
	reseals = kv__site_seal_mode(s) != kv__site_seal_mode(&old) || s->writer != old.writer;
	s->generation = u64_max(s->generation, old.generation + reseals);
	kv__snap_request_init(&q);
	kv__site_add_put(&q.m, s);
	err = write_and_end(c, &q);
	if (!err || err == ERR_CONDITION)
		err = kv__site_confirm(c, s);
	if (!err && (s->state != old.state || s->latest_id != old.latest_id))
		(void)kv__snap_edit(c, "", kv__deadline(c), touch_catalog, NULL);
	return kv__site_explain(m, err);
}

int kv__follower_put(struct kv_client *c, const struct kv_follower *f)
{
	struct snap_request q;

	kv__snap_request_init(&q);
	txn_put_always(&q.m, follower_key(&q.key, f), follower_encode(&q.other, f));
	return write_and_end(c, &q);
}

bool kv__follower_is_own_put(const struct txn_mini *m, uint32_t pass)
{
	const struct txn_mut *u = m->muts;
	struct buf key = BUF_INIT;
	struct kv_follower f;
	bool own = m->cond_count == 0 && m->mut_count == 2 && u[0].kind == TXN_DELETE &&
		   u[1].kind == TXN_PUT && follower_decode(u[1].value, &f) == 0 && f.pass == pass &&
		   slice_eq(u[0].key, follower_key(&key, &f)) && slice_eq(u[1].key, u[0].key);

	buf_release(&key);
	return own;
}

int kv_follower_forget(struct kv_client *c, const struct kv_follower *f, struct msg *m)
{
	struct snap_request q;

	kv__snap_request_init(&q);
	txn_delete(&q.m, follower_key(&q.key, f));
	return kv__site_explain(m, write_and_end(c, &q));
}

int kv__sites_give_up(struct kv_client *c, struct kv_sites *s, uint64_t id)
{
	struct msg m;
	int err = 0;

	CHECK(id != 0);
	if (s->own.latest_id == id) {
		s->own.latest_id = 0;
		err = kv_site_put(c, &s->own, &m);
	}
	for (uint32_t i = 0; !err && i < s->followers.count; i++) {
		struct kv_follower *f = &s->followers.items[i];

		if (f->base_id != id)
			continue;
		f->base_id = 0;
		err = kv__follower_put(c, f);
	}
	return err;
}
