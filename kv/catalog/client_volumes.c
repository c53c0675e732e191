/* The catalog of volumes in meta, and the sums of the groups' counters. */
#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/catalog/snap_internal.h"
#include "kv/volumes.h"
#include "txn/machine/tsm_usage.h"

static_assert(VOLUME_IDS < TXN_SCAN_ITEMS_MAX, "one scan reads the catalog");

/* ---- records ---- */

void kv_volume_encode(struct buf *out, const struct kv_volume *v)
{
	enc_u64(out, v->root);
	enc_u64(out, v->quota.bytes);
	enc_u64(out, v->quota.inodes);
	enc_u64(out, v->used.bytes);
	enc_u64(out, v->used.inodes);
}

void kv_volume_decode(struct dec *d, struct kv_volume *out)
{
	*out = (struct kv_volume){.root = dec_u64(d)};
	out->quota.bytes = dec_u64(d);
	out->quota.inodes = dec_u64(d);
	out->used.bytes = dec_u64(d);
	out->used.inodes = dec_u64(d);
}

uint64_t kv_volume_percent(const struct kv_volume *v)
{
	return u64_max(v->quota.bytes ? 100 * v->used.bytes / v->quota.bytes : 0,
		       v->quota.inodes ? 100 * v->used.inodes / v->quota.inodes : 0);
}

struct volume_size kv_volume_less(struct volume_size counted, struct volume_size deleted)
{
	counted.bytes -= u64_min(deleted.bytes, counted.bytes);
	if (counted.inodes > 0)
		counted.inodes -= u64_min(deleted.inodes, counted.inodes - 1);
	return counted;
}

struct errand {
	struct txn_mini m;
	struct txn_result r;
	struct buf a, b;
};

static void errand_init(struct errand *q)
{
	q->a = q->b = (struct buf)BUF_INIT;
	txn_result_init(&q->r);
	txn_mini_init(&q->m);
}

static int errand_end(struct errand *q, int err)
{
	buf_release(&q->a);
	buf_release(&q->b);
	txn_result_release(&q->r);
	txn_mini_release(&q->m);
	return err;
}

/* @id 0: the head. */
static struct slice key_of(struct buf *out, uint32_t id)
{
	buf_reset(out);
	kv_meta_key(out, KV_KEY_VOLUMES);
	if (id)
		buf_add_be16(out, (uint16_t)id);
	buf_must(out);
	return buf_slice(out);
}

/* @out has room for @count records, from the id @first on. */
static int take_record(struct slice value, uint64_t version, uint32_t first, uint32_t count,
		       struct kv_volume *out)
{
	struct kv_volume v;
	struct dec d;

	dec_init(&d, value);
	kv_volume_decode(&d, &v);
	v.creator = dec_u64(&d);
	v.had_writer = dec_rest(&d).len > 0 && dec_bool(&d);
	v.version = version;
	if (d.err || volume_of(v.root) - first >= count)
		return ERR_CORRUPT;
	out[volume_of(v.root) - first] = v;
	return 0;
}

int kv_volumes_read(struct kv_client *c, struct kv_volumes *out)
{
	struct errand q;
	int err;

	memset(out->of, 0, sizeof(out->of));
	errand_init(&q);
	txn_scan(&q.m, key_of(&q.a, VOLUME_FIRST), key_of(&q.b, VOLUME_FIRST + VOLUME_IDS),
		 VOLUME_IDS);
	txn_get(&q.m, key_of(&q.a, 0));
	err = kv__exec_as(c, &q.m, 0, kv__deadline(c), &q.r);
	out->version = err ? 0 : q.r.reads[1].value.version;
	for (uint32_t i = 0; !err && i < q.r.reads[0].item_count; i++) {
		const struct txn_item *item = &q.r.reads[0].items[i];

		err = take_record(item->value, item->version, VOLUME_FIRST, VOLUME_IDS, out->of);
	}
	return errand_end(&q, err);
}

int kv_volume_get(struct kv_client *c, uint32_t id, struct kv_volume *out)
{
	const struct txn_value *v;
	struct errand q;
	int err;

	*out = (struct kv_volume){0};
	errand_init(&q);
	txn_get(&q.m, key_of(&q.a, id));
	err = kv__exec_as(c, &q.m, 0, kv__deadline(c), &q.r);
	v = err ? NULL : &q.r.reads[0].value;
	if (v && v->status != ERR_NOT_FOUND)
		err = v->status ? v->status : take_record(v->value, v->version, id, 1, out);
	return errand_end(&q, err);
}

int kv_volume_put(struct kv_client *c, const struct kv_volume *v)
{
	struct errand q;

	errand_init(&q);
	kv_volume_encode(&q.b, &(struct kv_volume){.root = v->root, .quota = v->quota});
	enc_u64(&q.b, v->creator);
	if (v->had_writer)
		enc_bool(&q.b, true);
	buf_must(&q.b);
	txn_if_version(&q.m, key_of(&q.a, volume_of(v->root)), v->version);
	txn_put(&q.m, buf_slice(&q.a), buf_slice(&q.b));
	txn_put_always(&q.m, key_of(&q.a, 0), slice_str("1"));
	return errand_end(&q, txn_exec(&c->executor, &q.m, &q.r));
}

int kv_volumes_watch(struct kv_client *c, uint64_t version, uint64_t wait_ns)
{
	struct buf head = BUF_INIT;
	int err = kv_client_watch(c, key_of(&head, 0), version, wait_ns, &version);

	buf_release(&head);
	return err;
}

/* ---- new ids ---- */

/* ERR_EXISTS: its creator may still make the root, or the store or a pin has it. */
static int check_reusable(struct kv_client *c, const struct kv_volume *v, const struct snap_survey *s)
{
	const struct snap_group *g = s->groups;
	struct kv_pinned past;
	struct errand q;
	int err;

	errand_init(&q);
	kv_session_key(&q.a, v->creator);
	txn_if_absent(&q.m, buf_slice(&q.a));
	err = txn_exec(&c->executor, &q.m, &q.r);
	buf_add_be16(&q.b, (uint16_t)(v->root >> 48));
	buf_add_be64(&q.b, v->root);
	buf_add_u8(&q.b, FS_KIND_INODE);
	buf_must(&q.b);
	txn_mini_reset(&q.m);
	txn_if_absent(&q.m, buf_slice(&q.b));
	if (!err)
		err = txn_exec(&c->executor, &q.m, &q.r);
	while (g < s->groups + s->count && g->id != kv_layout_group_of(&c->layout, buf_slice(&q.b)))
		g++;
	if (!err && g == s->groups + s->count) /* it was born after the survey */
		err = ERR_CONDITION;
	for (uint32_t i = 0; !err && i < g->pins.count; i++) {
		kv_pinned_init(&past, c, g->pins.items[i].id);
		err = txn_exec(&past.executor, &q.m, &q.r);
		err = err == ERR_STALE ? 0 : err;
	}
	return errand_end(&q, err == ERR_CONDITION ? ERR_EXISTS : err);
}

/* An id with use but no record has lost that in a rescue. A writing tenant may have left records for
 * future inode numbers, which count as no use, so its id never returns. */
static int find_free(struct kv_client *c, const struct kv_volumes *all, uint32_t *index)
{
	struct snap_survey snaps; /* the catalog lacks unnamed pins */
	int err;

	for (*index = 0; *index < VOLUME_IDS; ++*index)
		if (!all->of[*index].root && !all->of[*index].used.bytes &&
		    *index + VOLUME_FIRST != VOLUME_BENCH)
			return 0;
	err = kv__snap_survey(c, &snaps);
	err = err ? err : ERR_EXISTS;
	while (err == ERR_EXISTS && (*index)-- > 0)
		if (all->of[*index].root && !all->of[*index].used.bytes &&
		    !all->of[*index].had_writer)
			err = check_reusable(c, &all->of[*index], &snaps);
	kv__snap_survey_release(&snaps);
	return err == ERR_EXISTS ? ERR_LIMIT : err;
}

int kv_volume_add(struct kv_client *c, struct volume_size quota, uint64_t *root)
{
	struct kv_volumes *all = mem_must_alloc(sizeof(*all));
	struct kv_volume v = {.quota = quota, .creator = c->id};
	uint8_t granted[VOLUME_IDS / 8] = {0}; /* ids that the leader has refused */
	uint32_t index = 0;
	int err;

	do {
		err = kv_volumes_read(c, all);
		if (!err)
			err = kv_volumes_sum(c, all);
		for (uint32_t i = 0; i < VOLUME_IDS; i++)
			all->of[i].used.bytes += granted[i / 8] >> i % 8 & 1;
		if (!err)
			err = find_free(c, all, &index);
		if (err)
			break;
		v.root = *root | (uint64_t)(VOLUME_FIRST + index) << VOLUME_SHIFT;
		v.version = all->of[index].version;
		err = kv_volume_put(c, &v);
		granted[index / 8] |= (uint8_t)((err == ERR_EXISTS) << index % 8);
	} while (err == ERR_CONDITION || err == ERR_EXISTS);
	if (!err)
		*root = v.root;
	mem_free(all);
	return err;
}

/* ---- use ---- */

struct summing {
	struct kv_client *c;
	uint64_t deadline_ns;
	struct buf request;
	struct tsm_usage sum;
	bool asks_freeing;
	uint64_t freeing_ns;
};

static int take_freeing(struct summing *s, struct slice reply)
{
	uint64_t ns = 0;
	uint32_t failed;
	int status, err = tsm_reply_head(reply, &status, &ns, &failed);

	s->freeing_ns = u64_max(s->freeing_ns, ns);
	return err ? err : status;
}

/* After a change of members, a node of 0.7.0 answers any read with ERR_WRONG_SHARD once. */
static int add_group(void *ctx, uint32_t group)
{
	struct summing *s = ctx;
	struct buf reply = BUF_INIT;
	bool unknown = false;
	struct slice body;
	int err = kv__call_group(s->c, group, KV_READ, buf_slice(&s->request), s->deadline_ns,
				 &unknown, &reply, &body);

	if (!err)
		err = s->asks_freeing ? take_freeing(s, body) : tsm_usage_add(body, &s->sum);
	buf_release(&reply);
	return err == ERR_NOT_LEADER ? ERR_WRONG_SHARD : err;
}

int kv_volumes_sum_once(struct kv_client *c, uint64_t deadline_ns, struct kv_volumes *v)
{
	struct summing *s = mem_must_alloc(sizeof(*s));
	int err;

	s->c = c;
	s->deadline_ns = deadline_ns;
	tsm_read_usage(&s->request);
	buf_must(&s->request);
	err = kv_fan_out(c->layout.group_count, add_group, s);
	if (!err && !tsm_usage_is_whole(&s->sum))
		err = ERR_WRONG_SHARD;
	for (uint32_t i = 0; i < VOLUME_IDS; i++) {
		v->of[i].used = s->sum.of[i].used;
		v->of[i].changes = s->sum.of[i].changes + (s->sum.epoch << 24);
	}
	buf_release(&s->request);
	mem_free(s);
	return err;
}

int kv_volumes_sum(struct kv_client *c, struct kv_volumes *v)
{
	uint64_t backoff = BACKOFF_NS_MIN, deadline = kv__deadline(c);
	int err;

	do
		err = kv_volumes_sum_once(c, deadline, v);
	while (err == ERR_WRONG_SHARD && (err = kv__pause(c, &backoff, deadline)) == 0);
	return err;
}

uint64_t kv_volume_freeing_ns(struct kv_client *c, uint32_t id)
{
	struct summing *s = mem_must_alloc(sizeof(*s));
	uint64_t ns;

	s->c = c;
	s->deadline_ns = env_mono_ns(c->cfg.env) + KV_VOLUMES_NS;
	s->asks_freeing = true;
	tsm_read_freeing(&s->request, id);
	buf_must(&s->request);
	(void)kv_fan_out(c->layout.group_count, add_group, s); /* a silent group adds no wait */
	ns = s->freeing_ns;
	buf_release(&s->request);
	mem_free(s);
	return ns;
}

int kv_volume_ask(struct kv_client *c, uint32_t id, uint64_t wait_ns, struct kv_volume *out)
{
	struct buf reply = BUF_INIT;
	bool unknown = false;
	uint8_t request[2];
	struct slice body;
	struct dec d;
	int err;

	be16_put(request, (uint16_t)id);
	err = kv__call_group(c, 0, KV_VOLUME, slice_of(request, sizeof(request)),
			     env_mono_ns(c->cfg.env) + wait_ns, &unknown, &reply, &body);
	if (!err) {
		dec_init(&d, body);
		kv_volume_decode(&d, out);
		out->deleted.bytes = dec_u64(&d);
		out->deleted.inodes = dec_u64(&d);
		err = d.err;
	}
	buf_release(&reply);
	return err;
}
