#include "tests/sim/sim_moments.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/crc32c.h"
#include "base/u64.h"
#include "kv/node/node_internal.h"
#include "tests/sim/faults/sim_rescue.h"
#include "tests/sim/workloads/sim_snaps.h"
#include "txn/machine/tsm_internal.h"

struct record {
	UT_hash_handle hh;
	uint64_t hash; /* 0: it is deleted */
	uint8_t key[];
};

struct moment { /* lasts until the next one */
	uint64_t since_ns, state;
	uint32_t writers;
};

static bool recording;
static struct record *records, **all_records;
static struct moment now, *moments;
static size_t moment_count;
static uint64_t last_pinned;
static struct {
	uint64_t slot;
	uint32_t writers;
	enum hold_state hold;
	struct tsm_pins pins;
} groups[GROUPS_MAX];

/* ---- recording ---- */

static void note_moment(void)
{
	const struct moment *last = moment_count ? &moments[moment_count - 1] : NULL;

	if (last && last->state == now.state && !last->writers == !now.writers)
		return;
	now.since_ns = sim_now();
	moments = mem_must_realloc(moments, (moment_count / 1024 + 1) * 1024 * sizeof(*moments));
	moments[moment_count++] = now;
}

void sim_moments_start(void)
{
	recording = true;
	note_moment();
}

uint64_t sim_record_hash(struct slice key, uint64_t version, struct slice value)
{
	uint64_t h = (uint64_t)crc32c(0, key.p, key.len) << 32 | crc32c(0, value.p, value.len);

	h = (h ^ h >> 31) * 0x9e3779b97f4a7c15ull + version;
	return (h ^ h >> 29) * 0xbf58476d1ce4e5b9ull | 1;
}

static bool is_foremost(const struct tsm *t)
{
	return recording && !sim_rescue_forked && !t->err && t->slot > groups[t->cfg.group].slot;
}

static void set_record(struct slice key, uint64_t hash)
{
	size_t count = HASH_COUNT(records);
	struct record *r;

	HASH_FIND(hh, records, key.p, key.len, r);
	if (!r) {
		r = mem_must_alloc(sizeof(*r) + key.len);
		memcpy(r->key, key.p, key.len);
		HASH_ADD(hh, records, key, key.len, r);
		all_records = mem_must_realloc(all_records, (count + 1) * sizeof(struct record *));
		all_records[count] = r;
	}
	now.state += hash - r->hash;
	r->hash = hash;
}

void sim_moments_on_put(const struct tsm *t, struct slice key, struct slice stored)
{
	uint64_t version = 0;
	struct slice value = tsm_stored_value(stored, &version);

	if (is_foremost(t) && t->cfg.group != 0)
		set_record(key, sim_record_hash(key, version, value));
}

/* Each deletion passes here, also that of a block which stays in the engine. */
SIM_WRAP(bool, txn__history_keep,
	 (struct tsm *t, struct slice key, const struct replaced *old, bool deletes, uint64_t stamp))
{
	if (deletes && is_foremost(t) && t->cfg.group != 0)
		set_record(key, 0);
	return __real_txn__history_keep(t, key, old, deletes, stamp);
}

static uint32_t count_writers(const struct tsm *t)
{
	uint32_t count = 0;

	for (const struct tx *tx = t->txs; tx && t->cfg.group != 0; tx = tx->hh.next)
		count += tx->writes && !tx->waiting && !tx->lock_only &&
			 !(tx->share && tx->share->state == SHARE_ABORTED);
	return count;
}

/* Only a founding has no clock. */
static void check_founding(const struct tsm *t)
{
	const struct pins *p = &t->pins;

	if (!sim_rescue_forked || t->entry_clock != 0 || p->hold_id == 0)
		return;
	if (p->hold != HOLD_FREE || KV_CLUSTER_NUMBER(p->hold_id) == 0)
		sim_violation("group %u is founded, and an old attempt at a snapshot can hold it",
			      t->cfg.group);
}

void sim_moments_on_entry(const struct tsm *t)
{
	const struct tsm_pins *pins = &t->pins.list;
	uint32_t group = t->cfg.group;

	check_founding(t);
	if (!is_foremost(t))
		return;
	now.writers -= groups[group].writers;
	groups[group].writers = count_writers(t);
	now.writers += groups[group].writers;
	groups[group].slot = t->slot;
	note_moment();
	mem_free(groups[group].pins.items);
	groups[group].pins.items = mem_must_dup(pins->items, pins->count * sizeof(*pins->items));
	groups[group].pins.count = pins->count;
	groups[group].pins.vacant = !t->cfg.store->owns_any(t->cfg.store);
	if (pins->count > 0)
		last_pinned = u64_max(last_pinned, pins->items[pins->count - 1].id);
	if (groups[group].hold != t->pins.hold)
		sim_snaps_on_hold(group);
	groups[group].hold = t->pins.hold;
}

/* ---- questions ---- */

uint64_t sim_moment_of(uint64_t state, uint64_t from_ns, uint64_t to_ns, const char *what)
{
	const char *had = "never had";

	for (size_t i = 0; i < moment_count; i++) {
		const struct moment *m = &moments[i];

		if (m->state != state)
			continue;
		if (m->since_ns > to_ns || (i + 1 < moment_count && m[1].since_ns < from_ns))
			had = "had only at another time";
		else if (m->writers > 0)
			had = "had only amid a transaction";
		else
			return u64_max(m->since_ns, from_ns);
	}
	sim_violation("%s, of %.6f to %.6f s, shows a state that the store %s", what,
		      (double)from_ns / NS_PER_S, (double)to_ns / NS_PER_S, had);
}

bool sim_moments_cover(uint64_t id)
{
	return !sim_rescue_forked || id <= last_pinned;
}

uint32_t sim_moments_group_with(uint64_t id)
{
	for (uint32_t group = 1; group <= sim_groups(); group++)
		if (!groups[group].pins.vacant && tsm_pins_find(&groups[group].pins, id))
			return group;
	return 0;
}

struct slice sim_moments_any_key(void)
{
	const struct record *r = records ? all_records[sim_below(HASH_COUNT(records))] : NULL;

	return r ? slice_of(r->key, r->hh.keylen) : (struct slice){0};
}

/* ---- what replicas have ---- */

static bool has_keys(struct engine_group *g, enum engine_table t, const char *from, const char *to)
{
	struct engine_iter *it = engine_iter_new(g, t, slice_str(from), slice_str(to));
	bool has = engine_iter_valid(it);

	engine_iter_free(it);
	return has;
}

/* The record "th" of tsm_pins.c. */
static const char *remains_in_state(struct engine_group *g)
{
	struct buf b = BUF_INIT;
	uint64_t fields[7] = {0};
	struct dec d;

	if (engine_get(g, TABLE_STATE, slice_str("th"), &b) == 0) {
		dec_init(&d, buf_slice(&b));
		for (size_t i = 0; i < sizeof(fields) / sizeof(*fields); i++)
			fields[i] = dec_u64(&d);
	}
	buf_release(&b);
	if (fields[0] != HOLD_FREE)
		return "a hold";
	return fields[4] ? "hidden blocks" : fields[5] ? "loose bytes" : fields[6] ? "a sweep" : NULL;
}

static const char *remains_in(struct engine_group *g, uint32_t group)
{
	if (has_keys(g, TABLE_STATE, "tp", "tq"))
		return "a pin";
	if (has_keys(g, TABLE_HISTORY, "", ""))
		return "history";
	if (group != 0 && has_keys(g, TABLE_BLOCK, "\xc0", ""))
		return "a copy";
	return remains_in_state(g);
}

const char *sim_snapshot_remains(void)
{
	static char text[80];

	for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
		const struct sim_node *n = &sim_cluster.nodes[i];

		if (!sim_node_belongs(n) || !sim_node_well(n))
			continue;
		for (uint32_t k = 0; k < n->kv->group_count; k++) {
			const struct node_group *g = n->kv->list[k];
			const char *what = remains_in(kv_apply_engine(g->apply), g->id);

			if (!what)
				continue;
			snprintf(text, sizeof(text), "group %u at machine %u has %s", g->id, i, what);
			return text;
		}
	}
	return NULL;
}
