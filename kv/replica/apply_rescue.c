#include "kv/replica/apply_rescue.h"

#include "base/bytes.h"
#include "base/err.h"
#include "base/volume_id.h"
#include "kv/lease_wire.h"
#include "kv/replica/apply_epoch.h"
#include "kv/replica/meta_request.h"
#include "kv/session.h"

#define CLOCK_LEAP_NS (100 * NS_PER_MS) /* a clock that is ahead has given one ns to each lost change */
#define NUMBER_BITS   48u		/* of an object; its place stands above them */

static_assert(KV_PLACES == TXN_PLACES, "sets of places are copied");

/* ---- examining ---- */

struct doubts {
	struct buf bytes;
	uint32_t group;
};

static void add_doubt(void *ctx, const struct tsm_unfinished *u)
{
	struct doubts *d = ctx;

	if (d->bytes.len < REPLY_SIZE_MAX)
		kv_doubt_encode(&d->bytes, &(struct kv_doubt){u->client, u->sequence, d->group, u->other,
							      u->committed});
}

static uint64_t number_in(struct slice key, struct slice stored, struct slice counter)
{
	uint64_t object, version;

	if (slice_eq(key, counter)) {
		struct slice value = tsm_stored_value(stored, &version);

		return value.len == 8 ? le64_get(value.p) : 0;
	}
	return kv_lease_key(key, &object) ? volume_strip(object) & ((1ull << NUMBER_BITS) - 1) : 0;
}

/* Damage ends the scan, but not the rescue: fsck checks the counter again. */
static uint64_t highest_number(struct engine_group *g)
{
	struct engine_iter *it = engine_iter_new(g, TABLE_DATA, (struct slice){0}, (struct slice){0});
	struct buf counter = BUF_INIT;
	uint64_t highest = 0;

	kv_meta_key(&counter, KV_KEY_INODES);
	buf_must(&counter);
	for (; engine_iter_valid(it); engine_iter_next(it)) {
		uint64_t n = number_in(engine_iter_key(it), engine_iter_value(it), buf_slice(&counter));

		if (n > highest && n <= KV_RESCUE_INODES_MAX)
			highest = n;
	}
	engine_iter_free(it);
	buf_release(&counter);
	return highest;
}

static void add_holdings(struct tsm *t, struct buf *out)
{
	static const enum kv_reached reached[TSM_MOVE_ABORTED + 1] = {
		[TSM_MOVE_TAKING] = KV_REACHED_TAKING,
		[TSM_MOVE_GIVEN] = KV_REACHED_GIVEN,
		[TSM_MOVE_TAKEN] = KV_REACHED_TAKEN};
	struct tsm_holdings own;
	struct kv_holdings h;

	tsm_holdings_get(t, &own);
	h = (struct kv_holdings){.move = own.move.id,
				 .reached = reached[own.move.state],
				 .from = own.move.from,
				 .to = own.move.to,
				 .group_count = tsm_groups_needed(t)};
	memcpy(h.owned, own.owned, sizeof(h.owned));
	kv_holdings_encode(out, &h);
}

int apply_examine(struct engine_group *g, struct tsm *t, uint32_t group, bool inodes,
		  struct buf *out)
{
	struct kv_remains x = {.sound = true, .clock_ns = tsm_clock(t)};
	struct doubts d = {.group = group};

	tsm_unfinished(t, add_doubt, &d);
	buf_must(&d.bytes);
	x.doubts = buf_slice(&d.bytes);
	x.inodes = inodes ? highest_number(g) : 0;
	kv_remains_encode(out, &x);
	add_holdings(t, out); /* the last field */
	buf_release(&d.bytes);
	return buf_ok(out) ? 0 : ERR_NOMEM;
}

/* ---- founding ---- */

/* As an ordinary request, which respects the locks of prepared transactions. Releases @m. */
static int request(struct tsm *t, struct txn_mini *m, struct slice home)
{
	struct buf command = BUF_INIT;
	int err = kv_meta_request(m, home, 1, 0, &command);

	if (!err)
		err = tsm_apply(t, buf_slice(&command));
	txn_mini_release(m);
	buf_release(&command);
	return err;
}

static int raise_counter(struct tsm *t, const char *name, uint64_t value)
{
	struct buf key = BUF_INIT;
	struct txn_mini m;
	int err;

	kv_meta_key(&key, name);
	buf_must(&key);
	txn_mini_init(&m);
	txn_max(&m, buf_slice(&key), (struct txn_field){.width = 8}, value);
	err = request(t, &m, buf_slice(&key));
	buf_release(&key);
	return err;
}

static int delete_sessions(struct tsm *t, uint64_t floor)
{
	struct buf from = BUF_INIT, to = BUF_INIT;
	struct txn_mini m;
	int err;

	kv_meta_key(&from, KV_KEY_SESSION);
	kv_meta_key(&to, KV_KEY_SESSION);
	buf_add_be64(&to, floor);
	buf_must(&from);
	buf_must(&to);
	txn_mini_init(&m);
	txn_delete_range(&m, buf_slice(&from), buf_slice(&to));
	err = request(t, &m, buf_slice(&from));
	buf_release(&from);
	buf_release(&to);
	return err;
}

static int found_meta(struct tsm *t, const struct apply_founding *f)
{
	int err = raise_counter(t, KV_KEY_CLIENTS, f->floor);

	if (!err)
		err = raise_counter(t, KV_KEY_INODES, f->inodes);
	return err ? err : delete_sessions(t, f->floor);
}

/* Attempts at snapshots have the cluster number in their ids. */
static int end_holds(struct tsm *t, const struct apply_founding *f)
{
	struct tsm_pin_command c = {.op = TSM_PIN_ABANDON,
				    .id = KV_FIRST_VERSION(f->floor / KV_IDS_PER_NUMBER)};
	struct buf command = BUF_INIT;
	int err;

	tsm_command_pin(&command, &c);
	buf_must(&command);
	err = tsm_apply(t, buf_slice(&command));
	buf_release(&command);
	return err;
}

static void take_places(struct tsm *t, const struct apply_founding *f)
{
	struct tsm_holdings h = {.move.id = KV_FIRST_VERSION(f->floor / KV_IDS_PER_NUMBER)};

	memcpy(h.owned, f->places, sizeof(h.owned));
	tsm_holdings_set(t, &h);
}

int apply_found(struct engine_group *g, struct tsm *t, uint32_t group, const struct apply_founding *f)
{
	struct buf epoch = BUF_INIT, floor = BUF_INIT;
	int err;

	paxos_epoch_encode(&f->epoch, &epoch);
	tsm_command_floor(&floor, f->floor);
	buf_must(&epoch);
	buf_must(&floor);
	tsm_begin_entry(t, f->epoch.slot, 0);
	tsm_clock_leap(t, CLOCK_LEAP_NS);
	engine_put(g, TABLE_STATE, slice_str(STORE_KEY_EPOCH), buf_slice(&epoch));
	err = tsm_apply(t, buf_slice(&floor));
	if (!err && kv_has(f->epoch.level, KV_FEATURE_PINS))
		err = end_holds(t, f);
	if (!err && group == 0)
		err = found_meta(t, f);
	if (!err && f->has_places)
		take_places(t, f);
	buf_release(&epoch);
	buf_release(&floor);
	return err ? err : tsm_end_entry(t);
}
