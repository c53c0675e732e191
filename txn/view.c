/* Reading from a partial copy of the store: the result is the one that the groups would give. */
#include "base/check.h"
#include "base/err.h"
#include "txn/reply_codec.h"

struct viewing {
	struct txn_view *view;
	const struct txn_read *read;
	struct buf reply, key;
	uint32_t left; /* items of a scan */
	bool more, unknown;
};

static void add_value(struct viewing *w, const struct txn_value *v)
{
	struct reply_value out = {.status = v->status, .version = v->version, .value = v->value};

	txn__reply_value(&w->reply, &out);
}

/* Replaces *v, the value of @key, by the one that it refers to. */
static bool follow(struct viewing *w, struct slice key, struct txn_value *v)
{
	if (v->status != 0)
		return true;
	return txn_ref_key(w->read, v->value, &w->key) &&
	       w->view->get(w->view, buf_slice(&w->key), key, v);
}

static bool view_get(struct viewing *w, const struct txn_mini *m, uint32_t index)
{
	const struct txn_read *first =
		w->read->kind == TXN_GET ? w->read : &m->reads[w->read->from];
	struct txn_value v;

	if (first->kind != TXN_GET || !w->view->get(w->view, first->key, (struct slice){0}, &v))
		return false;
	if (first != w->read && !follow(w, first->key, &v))
		return false;
	enc_u64(&w->reply, REPLY_GET);
	enc_u64(&w->reply, index);
	add_value(w, &v);
	return true;
}

static bool view_item(void *ctx, struct slice key, const struct txn_value *v)
{
	struct viewing *w = ctx;
	struct txn_value ref = *v;

	CHECK(v->status == 0);
	w->more = w->left == 0 || w->reply.len >= REPLY_SIZE_MAX / 2;
	if (w->more)
		return false;
	w->left--;
	enc_u64(&w->reply, w->read->kind == TXN_SCAN_REF ? REPLY_ITEM_REF : REPLY_ITEM);
	enc_bytes(&w->reply, key);
	enc_u64(&w->reply, v->version);
	enc_bytes(&w->reply, w->read->kind != TXN_SCAN_KEYS ? v->value : (struct slice){0});
	if (w->read->kind == TXN_SCAN_REF) {
		w->unknown = !follow(w, key, &ref);
		add_value(w, &ref);
	}
	return !w->unknown;
}

static bool view_scan(struct viewing *w, uint32_t index)
{
	w->left = txn_scan_limit(w->read);
	w->more = false;
	enc_u64(&w->reply, REPLY_SCAN);
	enc_u64(&w->reply, index);
	if (!w->view->scan(w->view, w->read->key, w->read->to, view_item, w) || w->unknown)
		return false;
	enc_u64(&w->reply, w->more ? REPLY_MORE : REPLY_DONE);
	return true;
}

bool txn_view_read(struct txn_view *view, const struct txn_mini *m, struct txn_result *r)
{
	static const struct reply_head head = {.status = 0};
	struct viewing w = {.view = view};
	bool known = true;

	if (m->err || m->cond_count > 0 || m->mut_count > 0)
		return false;
	txn__reply_head(&w.reply, &head);
	for (uint32_t i = 0; known && i < m->read_count; i++) {
		w.read = &m->reads[i];
		known = w.read->kind == TXN_GET || w.read->kind == TXN_GET_REF ? view_get(&w, m, i)
									       : view_scan(&w, i);
	}
	known = known && buf_ok(&w.reply);
	if (known) {
		txn_result_prepare(r, m);
		known = txn_result_merge(r, buf_slice(&w.reply)) == 0;
	}
	buf_release(&w.reply);
	buf_release(&w.key);
	return known;
}
