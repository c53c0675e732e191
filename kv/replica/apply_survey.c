#include "kv/replica/apply_survey.h"

#include "base/err.h"
#include "kv/lease_wire.h"
#include "txn/machine/tsm_ahead.h"

#define SURVEY_SIZE_MAX (512u * 1024u) /* bytes of facts: no wish and no key begins behind them */

struct survey {
	struct tsm *tsm;
	struct txn_store *store;
	bool of_client;
	struct buf *facts;
	struct buf inode; /* scratch */
};

static bool is_settled(const struct survey *s, struct slice key, struct slice to)
{
	return s->store->owns(s->store, key, to) && !tsm_write_pending(s->tsm, key, to);
}

static struct kv_fact fact_of(struct slice key, struct slice stored)
{
	struct kv_fact f = {.kind = KV_FACT_VALUE, .key = key};

	f.value = tsm_stored_value(stored, &f.version);
	if (!f.value.p || f.value.len > KV_LEASE_VALUE_MAX)
		f.kind = KV_FACT_FORGET;
	return f;
}

static struct kv_fact look(struct survey *s, struct slice key, struct buf *stored)
{
	int err = ERR_BUSY;

	buf_reset(stored);
	if (s->store->owns(s->store, key, (struct slice){0}))
		err = tsm_get_ahead(s->tsm, key, stored);
	if (!err && buf_ok(stored))
		return fact_of(key, buf_slice(stored));
	return (struct kv_fact){.kind = err == ERR_NOT_FOUND ? KV_FACT_ABSENT : KV_FACT_FORGET,
				.key = key};
}

static void add_inode(struct survey *s, struct slice name_value, struct buf *out)
{
	static const struct txn_read ref = {.ref_kind = FS_KIND_INODE};
	struct buf key = BUF_INIT;
	uint64_t object;

	if (txn_ref_key(&ref, name_value, &key) && kv_lease_key(buf_slice(&key), &object)) {
		struct kv_fact f = look(s, buf_slice(&key), &s->inode);

		if (f.kind == KV_FACT_VALUE)
			kv_fact_encode(out, &f);
	}
	buf_release(&key);
}

static void add(struct survey *s, struct kv_fact f, bool with_inode, struct buf *out)
{
	kv_fact_encode(out, &f);
	if (with_inode && s->of_client &&
	    f.kind == KV_FACT_VALUE && f.key.p[KV_OBJECT_SIZE] == FS_KIND_DENTRY)
		add_inode(s, f.value, out);
}

struct range {
	struct survey *survey;
	uint32_t left, inodes_left;
	size_t passed; /* bytes of values */
	struct buf keys, end;
};

static bool range_key(void *ctx, struct slice key, struct slice stored)
{
	struct range *r = ctx;

	if (r->left == 0 || r->keys.len >= SURVEY_SIZE_MAX || r->passed >= SURVEY_SIZE_MAX) {
		buf_add_slice(&r->end, key);
		return false;
	}
	r->left--;
	r->passed += stored.len;
	add(r->survey, fact_of(key, stored), r->inodes_left > 0, &r->keys);
	r->inodes_left -= r->inodes_left > 0;
	return true;
}

static void add_range(struct survey *s, const struct kv_wish *w)
{
	struct range r = {.survey = s, .left = w->limit,
			  .inodes_left = w->inodes ? w->inodes : w->limit};
	struct kv_fact f = {.kind = KV_FACT_RANGE, .key = w->key};

	if (is_settled(s, w->key, w->to) &&
	    s->store->scan(s->store, TXN_TABLE_DATA, w->key, w->to, range_key, &r) == 0 &&
	    buf_ok(&r.keys) && buf_ok(&r.end)) {
		f.to = r.end.len ? buf_slice(&r.end) : w->to;
		kv_fact_encode(s->facts, &f);
		buf_add_slice(s->facts, buf_slice(&r.keys));
	}
	buf_release(&r.keys);
	buf_release(&r.end);
}

void apply_survey(struct tsm *t, struct txn_store *store, struct slice wishes, bool of_client,
		  struct buf *facts)
{
	struct survey s = {.tsm = t, .store = store, .of_client = of_client, .facts = facts};
	struct buf stored = BUF_INIT;
	struct kv_wish w;
	struct dec d;

	dec_init(&d, wishes);
	while ((!of_client || facts->len < SURVEY_SIZE_MAX) && kv_wish_next(&d, &w)) {
		if (w.to.len)
			add_range(&s, &w);
		else
			add(&s, look(&s, w.key, &stored), true, facts);
	}
	buf_release(&stored);
	buf_release(&s.inode);
}
