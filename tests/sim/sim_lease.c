/* "While a holder may use a key from memory, nobody can see another value of it." The truth is what
 * the foremost replica of each group has applied, and then what coordinators have decided. A holder's
 * memory is compared with it whenever either changes and at each answer, so a stale key is found even
 * if nobody reads it. */
#include "tests/sim/sim_lease.h"

#include <inttypes.h>

#include "base/bytes.h"
#include "consensus/paxos_private.h"
#include "fs/format.h"
#include "kv/client/client_internal.h"
#include "kv/engine/engine_layer.h"
#include "tests/sim/faults/sim_attack.h"
#include "tests/sim/faults/sim_lease_blows.h"
#include "tests/sim/sim_cluster.h"
#include "tests/sim/sim_decided.h"
#include "tests/sim/sim_moments.h"
#include "tests/sim/sim_places.h"
#include "tests/sim/workloads/sim_tenant.h"
#include "txn/machine/tsm_ahead.h"
#include "txn/machine/tsm_internal.h"

#define HOLDERS_MAX 8u

bool sim_lease_unchecked;
static struct sim_holder holders[HOLDERS_MAX];
static uint64_t applied[GROUPS_MAX]; /* by anybody */
static struct kv_news arriving;	     /* decoded last */

/* ---- holders ---- */

static bool is_alive(const struct sim_holder *h)
{
	return h->client && !h->proc->dead;
}

struct sim_holder *sim_holder_next(struct sim_holder *h)
{
	for (h = h ? h + 1 : holders; h < holders + HOLDERS_MAX; h++)
		if (is_alive(h))
			return h;
	return NULL;
}

static struct sim_holder *holder_here(void)
{
	struct sim_holder *h = sim_holder_next(NULL);

	while (h && h->proc != sim_self())
		h = sim_holder_next(h);
	return h;
}

bool sim_holder_holds(const struct sim_holder *h, uint32_t group)
{
	return h->groups[group].until_ns > sim_clock_mono(&h->proc->machine->clock);
}

bool sim_lease_is_out(uint32_t group)
{
	for (struct sim_holder *h = sim_holder_next(NULL); h; h = sim_holder_next(h))
		if (sim_holder_holds(h, group))
			return true;
	return false;
}

bool sim_lease_any_out(void)
{
	for (uint32_t group = 1; group <= sim_groups(); group++)
		if (sim_lease_is_out(group))
			return true;
	return false;
}

static void add_holder(struct kv_client *c)
{
	struct sim_holder *h = holders;

	if (!c->leasing)
		return;
	while (h < holders + HOLDERS_MAX - 1 && is_alive(h))
		h++;
	CHECK(!is_alive(h));
	*h = (struct sim_holder){.client = c, .proc = sim_self()};
}

SIM_WRAP(void, kv__lease_open, (struct kv_client *c))
{
	__real_kv__lease_open(c);
	add_holder(c);
}

SIM_WRAP(void, kv_client_resume_leases, (struct kv_client *c))
{
	__real_kv_client_resume_leases(c);
	add_holder(c);
}

SIM_WRAP(void, kv__lease_leave, (struct kv_client *c))
{
	struct sim_holder *h = holder_here();

	if (h)
		h->client = NULL;
	__real_kv__lease_leave(c);
}

/* ---- the truth ---- */

static struct engine_layer *truth(void)
{
	static struct engine_layer *layer;

	if (!layer)
		layer = engine_layer_new();
	return layer;
}

static struct engine_layer *applied_state(void)
{
	static struct engine_layer *layer;

	if (!layer)
		layer = engine_layer_new();
	return layer;
}

static void update_truth(struct slice key)
{
	struct engine_pos pos = {.key = key};
	const struct engine_node *n = engine_layer_find(applied_state(), pos);
	struct buf stored = BUF_INIT;

	if (n && !n->deleted)
		buf_add_slice(&stored, engine_node_value(n));
	sim_decided_apply(key, &stored);
	buf_must(&stored);
	engine_node_free(
		engine_layer_add(truth(), engine_node_new(pos, buf_slice(&stored), stored.len == 0)));
	buf_release(&stored);
}

/* The first key that exists in [@n, @to), or NULL. */
static const struct engine_node *present(const struct engine_node *n, struct slice to)
{
	for (; n && slice_cmp(engine_node_pos(n).key, to) < 0; n = engine_layer_next(n))
		if (!n->deleted)
			return n;
	return NULL;
}

static const struct engine_node *first_in(struct slice from, struct slice to)
{
	return present(engine_layer_seek(truth(), (struct engine_pos){.key = from}), to);
}

static bool equal_but_atime(struct slice a, struct slice b)
{
	size_t from = FS_F_ATIME.offset, to = from + FS_F_ATIME.width;

	return a.len == b.len && a.len >= to && memcmp(a.p, b.p, from) == 0 &&
	       memcmp(a.p + to, b.p + to, a.len - to) == 0;
}

bool sim_lease_is_true(struct slice key, const struct txn_value *v)
{
	const struct engine_node *n = engine_layer_find(truth(), (struct engine_pos){.key = key});
	struct slice value;
	uint64_t version;

	if (!n || n->deleted)
		return v->status == ERR_NOT_FOUND;
	if (v->status != 0)
		return false;
	value = tsm_stored_value(engine_node_value(n), &version);
	if (key.p[KV_OBJECT_SIZE] == FS_KIND_INODE)
		return equal_but_atime(value, v->value);
	return version == v->version && slice_eq(value, v->value);
}

/* A late TOUCH recalls no lease. Mounts send it only for access times, but a forger for any field.
 */
static void stale(const struct sim_proc *p, struct slice key, const char *when)
{
	if (!sim_lease_unchecked && !(sim_estate.writes && key_kind(key) == FS_KIND_INODE &&
				      volume_of_key(key) == sim_estate.volumes[0]))
		sim_violation("%s has a stale key (%c of %" PRIx64 ") under a lease, %s", p->name,
			      key.p[KV_OBJECT_SIZE], be64_get(key.p + 2), when);
}

static void compare(struct sim_holder *h, uint32_t group, struct slice key, const char *when)
{
	struct txn_value v;

	if (!known_get(&h->client->known, group, key, &v) || sim_lease_is_true(key, &v))
		return;
	if (sim_holder_holds(h, group))
		stale(h->proc, key, when);
	else
		enc_bytes(&h->groups[group].doubts, key);
}

/* ---- when the truth changes ---- */

static bool is_foremost(const struct tsm *t)
{
	return !t->err && t->slot > applied[t->cfg.group];
}

void sim_lease_on_entry(const struct tsm *t)
{
	if (is_foremost(t))
		applied[t->cfg.group] = t->slot;
}

static void written(const struct tsm *t, struct slice key, struct slice stored, bool deleted)
{
	struct engine_pos pos = {.key = key};
	uint64_t object;

	if (!is_foremost(t) || !kv_lease_key(key, &object))
		return;
	engine_node_free(engine_layer_add(applied_state(), engine_node_new(pos, stored, deleted)));
	update_truth(key);
	for (struct sim_holder *h = sim_holder_next(NULL); h; h = sim_holder_next(h))
		compare(h, t->cfg.group, key, "when a write is applied");
}

static void was_put(struct tsm *t, enum txn_table table, struct slice key, struct slice value)
{
	if (table != TXN_TABLE_DATA || !sim_places_on_write(t, key))
		return;
	written(t, key, value, false);
	sim_moments_on_put(t, key, value);
	sim_tenant_on_put(key, value);
}

SIM_WRAP(void, txn__store_put,
	 (struct tsm *t, enum txn_table table, struct slice key, struct slice value))
{
	__real_txn__store_put(t, table, key, value);
	was_put(t, table, key, value);
}

SIM_WRAP(void, txn__store_put_tail,
	 (struct tsm *t, enum txn_table table, struct slice key, struct slice tail))
{
	struct buf value = BUF_INIT;

	buf_add_slice(&value, buf_slice(&t->enc));
	buf_add_slice(&value, tail);
	buf_must(&value);
	__real_txn__store_put_tail(t, table, key, tail);
	was_put(t, table, key, buf_slice(&value));
	buf_release(&value);
}

SIM_WRAP(void, txn__store_del, (struct tsm *t, enum txn_table table, struct slice key))
{
	__real_txn__store_del(t, table, key);
	if (table == TXN_TABLE_DATA && sim_places_on_write(t, key))
		written(t, key, (struct slice){0}, true);
}

static void must_be_unknown(uint32_t group, struct slice key)
{
	struct txn_value v;

	for (struct sim_holder *h = sim_holder_next(NULL); h; h = sim_holder_next(h))
		if (sim_holder_holds(h, group) && known_get(&h->client->known, group, key, &v))
			stale(h->proc, key, "when its change commits");
}

/* The caller may hear of a commit before any group applies it. */
static void committed(const struct coord *c, uint64_t stamp)
{
	uint64_t object;

	if (!sim_decided_is_new(c->id.client, c->id.sequence))
		return;
	for (const struct part_ref *r = c->parts; r < c->parts + c->part_count; r++) {
		const struct part *p = sim_decided_add(r->group, stamp, r->body);

		for (const struct txn_mut *u = p->muts; u && u < p->muts + p->mut_count; u++) {
			if (u->to.len > 0 || !kv_lease_key(u->key, &object))
				continue;
			if (!txn_mut_is_late(u))
				must_be_unknown(r->group, u->key);
			update_truth(u->key);
		}
	}
	sim_blow_on_commit(c->id.client, c->parts[0].group);
}

SIM_WRAP(void, txn__decided, (struct tsm *t, struct tx *tx, uint64_t stamp))
{
	if (tx->role == TX_COORDINATOR) {
		committed(txn__coord_find(t, tx->id), stamp);
		sim_attack_on_answer();
	}
	__real_txn__decided(t, tx, stamp);
}

SIM_WRAP(void, txn__carry_out, (struct tsm *t, uint64_t stamp))
{
	for (const struct coord *c = t->coords; c && is_foremost(t); c = c->hh.next)
		if (c->state == COORD_PREPARING && c->stamp == stamp)
			committed(c, stamp);
	if (is_foremost(t))
		sim_decided_remove(t->cfg.group, stamp, &t->part);
	__real_txn__carry_out(t, stamp);
}

/* A group of one member leads at once after a restart, and holds its writes back instead. */
void sim_lease_on_reign(const struct paxos *p)
{
	uint32_t group = p->cfg.group;

	if (p->cfg.member_count == 1 || sim_lease_unchecked)
		return;
	for (struct sim_holder *h = sim_holder_next(NULL); h; h = sim_holder_next(h))
		if (sim_holder_holds(h, group) && h->groups[group].tenure.ballot < p->ballot)
			sim_violation(
				"group %u: a reign begins, and %s has a lease of an earlier one",
				group, h->proc->name);
}

/* ---- when a holder's memory or lease changes ---- */

static void compare_facts(struct sim_holder *h, const struct kv_news *news)
{
	const struct engine_node *n;
	struct kv_fact f;
	struct dec d;

	dec_init(&d, news->facts);
	while (kv_fact_next(&d, &f)) {
		if (f.kind == KV_FACT_VALUE || f.kind == KV_FACT_ABSENT)
			compare(h, news->group, f.key, "when it is told");
		if (f.kind != KV_FACT_RANGE)
			continue;
		for (n = first_in(f.key, f.to); n; n = present(engine_layer_next(n), f.to))
			compare(h, news->group, engine_node_pos(n).key, "when it is told a range");
	}
}

static void compare_doubts(struct sim_holder *h, uint32_t group)
{
	struct buf doubts = BUF_INIT;
	struct dec d;

	buf_move(&doubts, &h->groups[group].doubts);
	dec_init(&d, buf_slice(&doubts));
	while (!d.err && dec_rest(&d).len > 0)
		compare(h, group, dec_bytes(&d, KEY_SIZE_MAX), "after a lapse");
	buf_release(&doubts);
}

SIM_WRAP(int, kv_news_decode, (struct slice in, struct kv_news *out))
{
	int err = __real_kv_news_decode(in, out);

	memset(&arriving, 0, sizeof(arriving));
	if (!err)
		arriving = *out;
	return err;
}

/* A client trims its memory when it has taken news in. */
SIM_WRAP(void, known_trim, (struct known *k, uint64_t bytes_max))
{
	struct sim_holder *h = holder_here();
	const struct kv_news *n = &arriving;

	__real_known_trim(k, bytes_max);
	if (!h)
		return;
	sim_note("news %" PRIu64 " of group %u, tenure %" PRIx64 "/%" PRIu64 ", until %.6f",
		 n->number, n->group, n->tenure.ballot, n->tenure.holder,
		 (double)sim_clock_world(&h->proc->machine->clock, n->until_ns) / NS_PER_S);
	h->groups[n->group].tenure = n->tenure;
	h->groups[n->group].seen = n->number;
	h->groups[n->group].until_ns = n->until_ns;
	compare_doubts(h, n->group);
	compare_facts(h, n);
}

/* ---- at each answer ---- */

static void check_value(struct slice key, const struct txn_value *v)
{
	if (v->status != ERR_ELSEWHERE && !sim_lease_is_true(key, v))
		stale(sim_self(), key, "and answers with it");
}

static void check_reference(const struct txn_read *q, struct slice from, const struct txn_value *v)
{
	struct buf key = BUF_INIT;

	if (txn_ref_key(q, from, &key))
		check_value(buf_slice(&key), v);
	buf_release(&key);
}

static void check_scan(const struct txn_read *q, const struct txn_read_result *r)
{
	const struct engine_node *n = first_in(q->key, q->to);
	uint32_t i = 0;

	for (; i < r->item_count && n && slice_eq(engine_node_pos(n).key, r->items[i].key); i++) {
		const struct txn_item *item = &r->items[i];
		struct txn_value v = {.version = item->version, .value = item->value};

		if (q->kind != TXN_SCAN_KEYS)
			check_value(item->key, &v);
		if (q->kind == TXN_SCAN_REF)
			check_reference(q, item->value, &item->ref);
		n = present(engine_layer_next(n), q->to);
	}
	if (i < r->item_count || (n && !r->more))
		stale(sim_self(), q->key, "and answers with a wrong listing");
}

void sim_lease_check_versions(const struct txn_mini *m, const struct txn_result *r)
{
	for (uint32_t i = 0; !m->takes_provisional && i < m->read_count; i++)
		if (r->reads[i].value.version == TXN_VERSION_PROVISIONAL &&
		    (m->reads[i].kind == TXN_GET_REF || key_kind(m->reads[i].key) == FS_KIND_INODE))
			sim_violation("a caller gets a provisional version unasked");
}

SIM_WRAP(bool, kv__lease_answer,
	 (struct kv_client *c, const struct txn_mini *m, struct txn_result *r))
{
	if (!__real_kv__lease_answer(c, m, r))
		return false;
	sim_sights[SIM_SIGHT_ANSWER]++;
	sim_lease_check_versions(m, r);
	for (uint32_t i = 0; i < m->read_count; i++) {
		const struct txn_read *q = &m->reads[i];

		if (q->kind == TXN_GET)
			check_value(q->key, &r->reads[i].value);
		else if (q->kind == TXN_GET_REF)
			check_reference(q, r->reads[q->from].value.value, &r->reads[i].value);
		else
			check_scan(q, &r->reads[i]);
	}
	return true;
}
