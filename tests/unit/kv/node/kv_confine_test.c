/* The frames that a tenant may send (docs/internals/access.md, "Tenants"). */
#include "base/err.h"
#include "fs/format.h"
#include "kv/feed_wire.h"
#include "kv/node/access/confine.h"
#include "kv/places.h"
#include "kv/reserve_wire.h"
#include "kv/volumes.h"
#include "kv/wire.h"
#include "tests/lib/check.h"
#include "txn/machine/tsm_horizon.h"
#include "txn/machine/tsm_query.h"
#include "txn/machine/tsm_usage.h"

#define OWN_ID	     0x801u
#define OTHER_ID     0x802u
#define ROOT(id, n)  (5ull << 48 | (uint64_t)(id) << VOLUME_SHIFT | (n))
#define COUNT(table) (sizeof(table) / sizeof((table)[0]))

/* Keys up to their kind. A number is a place, three digits of a volume, and nine of a counter. */
#define OWN   "\0\5\0\5\x80\x10\0\0\0\7"
#define OTHER "\0\5\0\5\x80\x20\0\0\0\7"
#define TOP   "\0\0\0\0\0\0\0\0\0\1"
#define META  "\x80\0\x80\0\0\0\0\0\0\0M"
#define B(text)                                                                                    \
	{                                                                                          \
		(const uint8_t *)(text), sizeof(text) - 1                                          \
	}
#define S(text) ((struct slice)B(text))

static const struct kv_tenancy tenancy = {2, .roots = {ROOT(VOLUME_FIRST, 2), ROOT(OWN_ID, 3)}};
static const struct slice none;
static struct txn_mini m;
static struct buf body;
static struct kv_confine_terms terms;
static bool holds;
static size_t row; /* of the table that a test is at */

static void teardown(void)
{
	txn_mini_release(&m);
	buf_release(&body);
}

static void setup(void)
{
	txn_mini_init(&m);
	row = 0;
	holds = false;
}

/* ---- frames ---- */

static bool allows(uint8_t type, struct slice call)
{
	struct buf frame = BUF_INIT;
	bool yes;

	kv_group_request_encode(&frame, 1, call);
	yes = kv_confine_allows(&tenancy, holds, type, buf_slice(&frame), &terms);
	buf_release(&frame);
	return yes;
}

/* Judges `body`, and empties it. */
static void expect(uint8_t type, bool want, const char *what)
{
	if (allows(type, buf_slice(&body)) != want)
		CHECK_FAIL("row %zu: %s in frame %u is %s", row, what, type,
			   want ? "refused" : "allowed");
	buf_reset(&body);
}

static void expect_read(struct slice read, bool want, const char *what)
{
	buf_add_slice(&body, read);
	expect(KV_READ, want, what);
	kv_stale_read_encode(&body, NS_PER_S, read);
	expect(KV_READ_STALE, want, what);
	kv_leased_encode(&body, &(struct kv_leased){.op = KV_LEASED_READ});
	buf_add_slice(&body, read);
	expect(KV_LEASED, want, what);
}

static void expect_command(struct slice command, bool want, const char *what)
{
	buf_add_slice(&body, command);
	expect(KV_EXEC, want, what);
	buf_add_slice(&body, command);
	expect(KV_ADMIN, want, what);
	kv_leased_encode(&body, &(struct kv_leased){.op = KV_LEASED_EXEC});
	buf_add_slice(&body, command);
	expect(KV_LEASED, want, what);
}

/* @call encodes into `b`. */
#define EXPECT(how, want, call)                                                                    \
	do {                                                                                       \
		struct buf b = BUF_INIT;                                                           \
		call;                                                                              \
		expect_##how(buf_slice(&b), want, #call);                                          \
		buf_release(&b);                                                                   \
	} while (0)

static int one_group(void *ctx, struct slice key, struct slice to, uint32_t *group)
{
	(void)ctx;
	(void)key;
	(void)to;
	*group = 1;
	return 0;
}

/* Empties `m`. */
static struct txn_part take_part(void)
{
	struct txn_part parts[TXN_GROUPS_MAX];
	uint32_t count;

	CHECK_OK(txn_split(&m, one_group, NULL, parts, &count));
	txn_mini_reset(&m);
	return parts[0];
}

static void encode(struct buf *out, const struct txn_part *parts, uint32_t count,
		   struct tsm_request q)
{
	q.client = 7;
	q.sequence = 9;
	q.home = S(OWN "I");
	q.parts = parts;
	q.part_count = count;
	tsm_request_encode(&q, out);
}

/* Sends the items of `m` in each way that can carry them. */
static void expect_items(bool want)
{
	struct txn_part p[2] = {[1] = take_part()};
	struct slice part = buf_slice(&p[1].body);

	txn_get(&m, S(OWN "I"));
	p[0] = take_part();
	p[0].group = 0;
	expect_read(part, want, "a part");
	EXPECT(read, want, tsm_read_at(&b, 3, part));
	EXPECT(read, want, tsm_read_at(&b, 0, part));
	EXPECT(read, want, tsm_read_stored(&b, true, part));
	EXPECT(command, want, encode(&b, p + 1, 1, (struct tsm_request){0}));
	EXPECT(command, want, encode(&b, p, 2, (struct tsm_request){0}));
	txn_parts_release(p, 2);
}

/* ---- types ---- */

static void each_type_of_frame_has_its_rule(void)
{
	static const uint8_t keyless[] = {KV_MAP,    KV_OPEN,	KV_STATUS, KV_IDENTITY,
					  KV_REPORT, KV_PAPERS, KV_WHO,	   KV_PRESENT,
					  KV_CLAIM,  KV_DIGEST, KV_VITALS};
	static const uint8_t judged[] = {KV_READ,  KV_READ_STALE, KV_EXEC,   KV_ADMIN,
					 KV_WATCH, KV_KEEP,	  KV_LEASED, KV_VOLUME};
	struct buf calls[6] = {BUF_INIT};

	tsm_read_claims(&calls[0], 0, 0);
	kv_stale_read_encode(&calls[1], NS_PER_S, buf_slice(&calls[0]));
	tsm_command_close(&calls[2], 7);
	kv_watch_request_encode(&calls[3], &(struct kv_watch_request){.key = S(OWN "I")});
	kv_leased_encode(&calls[4], &(struct kv_leased){.op = KV_LEASED_RENEW});
	buf_add_be16(&calls[5], OWN_ID);
	for (row = 0; row <= UINT8_MAX; row++) {
		bool always = memchr(keyless, (int)row, sizeof(keyless)), ever = false;

		for (size_t i = 0; i < COUNT(calls); i++)
			ever |= allows(row, buf_slice(&calls[i]));
		if (ever != (always || memchr(judged, (int)row, sizeof(judged))) ||
		    kv_confine_allows(&tenancy, holds, row, none, &terms) != always ||
		    allows(row, S("\xff")) != always)
			CHECK_FAIL("frame %zu has another rule than this test knows", row);
	}
	for (size_t i = 0; i < COUNT(calls); i++)
		buf_release(&calls[i]);
	expect_read(none, true, "a probe");
}

/* ---- keys and ranges ---- */

static const struct span {
	bool allowed;
	struct slice key, to;
} spans[] = {
	{true, .key = B(OWN "I")},
	{true, .key = B(OWN)},
	{true, .key = B("\x7f\xff\0\5\x80\x0f\xff\xff\xff\xff")}, /* its other volume */
	{false, .key = B(OTHER "I")},
	{false, .key = B("\0\5\0\5\0\0\0\0\0\7I")},	  /* no volume */
	{false, .key = B("\0\5\x80\5\x80\x10\0\0\0\7I")}, /* bit 63 */
	{false, .key = B("\x80\0\0\5\x80\x10\0\0\0\7I")}, /* a place of meta */
	{false, .key = {(const uint8_t *)OWN, 9}},

	{true, B(OWN "D"), B(OWN "E")},
	{true, B(OWN), B("\0\5\0\5\x80\x1f\xff")},
	{false, B(OWN), B("\0\5\0\5\x80\x20")},
	{false, B(OWN), B("\0\5\0\5\x81\x10")},
	{false, B(OWN), B("\0\5\0\6\x80\x10")},
	{false, B(OWN), B("\0\6\0\5\x80\x10")},
	{false, B("\0\5\0\5\x80\0\0\0\0\7"), B("\0\5\0\5\x80")}, /* the end lacks a digit */
	{false, B("\0\5\0\5\x7f\xf0\0\0\0\7"), B(OWN)},

	{true, .key = B(TOP "F")},
	{true, .key = B(META "inodes")},
	{true, .key = B(META "snapshots")},
	{true, .key = B(META "snapshots/monday")},
	{true, .key = B(META "session/12345678")},
	{false, .key = B(TOP "I")},
	{false, .key = B(TOP "D12345678name")},
	{false, .key = B(TOP "H")},
	{false, .key = B(TOP "M")},
	{false, .key = B(TOP "Q")},
	{false, .key = B(META "session")},
	{false, .key = B(META "volumes")},
	{true, .key = B(META "volumes\x08\x01")},
	{false, .key = B(META "volumes\x08\x02")},
	{false, .key = B(META "volumes\x08\x02\x08\x01")},
	{false, .key = B(META "volumes\x08\x01"), .to = B(META "volumes\x08\x03")},
	{false, .key = B(META "map")},
	{true, .key = B(META "snapshots+")},
	{false, .key = B(META "snapshots,")}, /* the site's record */
	{false, .key = B(META "snapshots-follower")},
	{false, .key = B(META "snapshots0")},

	{true, B(TOP "F"), B(TOP "G")},
	{true, B(META "session/"), B(META "session0")},
	{true, B(META "snapshots."), B(META "snapshots0")},
	{false, B(META "snapshots"), B(META "snapshots0")},
	{false, B(META "snapshots+"), B(META "snapshots-")},
	{false, B(META "snapshots/"), B(META "volumes0")},
	{false, B(TOP "F"), B(TOP "H")},
	{false, B(TOP "F"), B(TOP "G\1")},
	{false, B(TOP "F"), B("\0\0\0\0\0\0\0\0\0\2G")},
	{false, B(TOP "D"), B(TOP "G")},
	{false, B(META "inodes"), B(META "session0")},
};

static void reads_stay_inside(void)
{
	for (const struct span *s = spans; (row = s - spans) < COUNT(spans); s++)
		for (int values = 0; values < 2; values++) {
			txn_get(&m, S(OWN "I"));
			if (s->to.len == 0)
				txn_get(&m, s->key);
			else
				(values ? txn_scan : txn_scan_keys)(&m, s->key, s->to, 10);
			txn_get(&m, S(OWN "I"));
			expect_items(s->allowed);
		}
}

static void conditions_stay_inside(void)
{
	for (const struct span *s = spans; (row = s - spans) < COUNT(spans); s++) {
		txn_if_exists(&m, S(OWN "I"));
		if (s->to.len == 0)
			txn_if_absent(&m, s->key);
		else
			txn_if_range_empty(&m, s->key, s->to);
		txn_get(&m, S(OWN "I"));
		expect_items(s->allowed);
	}
}

static void watches_stay_inside(void)
{
	for (const struct span *s = spans; (row = s - spans) < COUNT(spans); s++)
		for (uint8_t type = KV_WATCH; s->to.len == 0 && type <= KV_KEEP; type++) {
			kv_watch_request_encode(&body, &(struct kv_watch_request){.key = s->key});
			expect(type, s->allowed, "a watch");
		}
}

static void wishes_stay_inside(void)
{
	static const struct span wishes[] = {
		{true, .key = B(OWN "I")},    {true, B(OWN "D"), B(OWN "E")},
		{false, .key = B(OTHER "I")}, {false, B(OTHER "D"), B(OTHER "E")},
		{false, .key = B(TOP "I")},   {false, B(TOP "D"), B(TOP "E")},
	};

	for (const struct span *s = wishes; (row = s - wishes) < COUNT(wishes); s++) {
		struct buf list = BUF_INIT;

		kv_wish_encode(&list, &(struct kv_wish){S(OWN "D"), S(OWN "E"), 9, .inodes = 2});
		kv_wish_encode(&list, &(struct kv_wish){s->key, s->to, .limit = 9});
		kv_leased_encode(&body,
				 &(struct kv_leased){KV_LEASED_READ, .wishes = buf_slice(&list)});
		tsm_read_claims(&body, 0, 0);
		buf_release(&list);
		expect(KV_LEASED, s->allowed, "a wish");
	}
}

/* ---- references ---- */

static void references_follow_only_pointers(void)
{
	const uint16_t data_id = FS_F_DATA_ID.offset;
	const struct {
		bool allowed;
		struct slice key, to; /* with an end, it is a scan */
		struct {
			uint16_t offset;
			uint8_t kind;
		} steps[3];
	} refs[] = {
		{true, B(OWN "Dname"), {0}, {{0, 'I'}}},
		{true, B(OWN "I"), {0}, {{data_id, 'B'}}},
		{true, B(OWN "Dname"), {0}, {{0, 'I'}, {data_id, 'B'}}},
		{false, B(OWN "Dname"), {0}, {{1, 'I'}}},
		{false, B(OWN "Dname"), {0}, {{0, 'X'}}},
		{false, B(OWN "I"), {0}, {{FS_F_PARENT.offset, 'B'}}},
		{false, B(OWN "I"), {0}, {{data_id, 'I'}}},
		{false, B(OWN "B"), {0}, {{0, 'I'}}},
		{false, B(OWN "Xname"), {0}, {{data_id, 'B'}}},
		{false, B(OWN "Dname"), {0}, {{0, 'I'}, {FS_F_PARENT.offset, 'I'}}},
		{false, B(OWN "Dname"), {0}, {{0, 'I'}, {data_id, 'B'}, {data_id, 'B'}}},
		{false, B(META "session/12345678"), {0}, {{0, 'I'}}},

		{true, B(OWN "D"), B(OWN "E"), {{0, 'I'}}},
		{true, B(OWN "Da"), B(OWN "Dz"), {{0, 'I'}}},
		{false, B(OWN "D"), B(OWN "E"), {{8, 'I'}}},
		{false, B(OWN "B"), B(OWN "C"), {{0, 'I'}}},
		{false, B(OWN "D"), B(OWN "Y"), {{0, 'I'}}}, /* it would reach the xattrs */
		{false, B(OWN), B(OWN "E"), {{0, 'I'}}},
		{false, B(OTHER "D"), B(OTHER "E"), {{0, 'I'}}},
	};

	for (row = 0; row < COUNT(refs); row++) {
		uint32_t from;

		txn_get(&m, S(OWN "Dfirst"));
		if (refs[row].to.len) {
			txn_scan_ref(&m, refs[row].key, refs[row].to, 9, refs[row].steps[0].offset,
				     refs[row].steps[0].kind, none);
		} else {
			from = txn_get(&m, refs[row].key);
			for (size_t i = 0; i < 3 && refs[row].steps[i].kind; i++)
				from = txn_get_ref(&m, from, refs[row].steps[i].offset,
						   refs[row].steps[i].kind, none);
		}
		expect_items(refs[row].allowed);
	}
}

/* ---- commands ---- */

static void mutations_touch_only_sessions(void)
{
	static const struct span writes[] = {
		{true, .key = B(META "session/12345678")},
		{false, .key = B(OWN "I")},
		{false, .key = B(OTHER "I")},
		{false, .key = B(TOP "F")},
		{false, .key = B(META "inodes")},
		{false, .key = B(META "snapshots")},
		{false, B(META "session/"), B(META "t")},
	};

	for (const struct span *s = writes; (row = s - writes) < COUNT(writes); s++) {
		txn_put(&m, writes[0].key, S("record"));
		if (s->to.len == 0)
			txn_put(&m, s->key, S("value"));
		else
			txn_delete_range(&m, s->key, s->to);
		expect_items(s->allowed);
	}
}

static void expect_alone(bool want)
{
	struct txn_part p = take_part();

	EXPECT(command, want, encode(&b, &p, 1, (struct tsm_request){0}));
	txn_parts_release(&p, 1);
}

/* The warrant judges the values. */
static void a_holder_writes_records_only_for_its_volumes(void)
{
	static const struct span writes[] = {
		{true, .key = B(OWN "L")},
		{false, .key = B(OTHER "L")},
		{true, .key = B(TOP "H\0\5\x80\x10\0\0\0\7session!")},
		{false, .key = B(TOP "H\0\5\x80\x20\0\0\0\7session!")},
		{true, .key = B(TOP "Msession!")},
	};

	for (const struct span *s = writes; (row = s - writes) < COUNT(writes); s++) {
		for (int i = 0; i < 2; i++) {
			holds = i;
			txn_put(&m, s->key, S("value"));
			expect_alone(holds && s->allowed);
		}
	}
	txn_get(&m, S(TOP "Q"));
	expect_alone(true);
	txn_get(&m, S(TOP "Q")); /* it would wait for a writer's file, and others behind it */
	txn_get(&m, S(OWN "I"));
	expect_alone(false);
	txn_scan(&m, S(TOP "H"), S(TOP "I"), 1);
	expect_alone(false);
}

static void commands_take_no_locks_and_steer_nothing(void)
{
	static const struct tsm_large large = {.client = 7, .sequence = 9};
	static const struct txn_claim claim = {5, .session = 7, .sequence = 9};
	static const uint32_t pieces[] = {0, 1};
	struct txn_part p;

	txn_get(&m, S(OWN "I"));
	p = take_part();
	EXPECT(command, true, tsm_command_close(&b, 7));
	EXPECT(command, true, tsm_command_cancel(&b, 7, 9, ERR_INTERRUPTED));
	EXPECT(command, false, encode(&b, &p, 1, (struct tsm_request){.lock_only = true}));
	EXPECT(command, false, encode(&b, &p, 1, (struct tsm_request){.lock = 8}));
	EXPECT(command, false, tsm_command_begin(&b, &large, pieces, 2));
	EXPECT(command, false, tsm_command_piece(&b, &large, 11, buf_slice(&p.body)));
	EXPECT(command, false, tsm_command_await(&b, &large));
	EXPECT(command, false, tsm_command_commit(&b, &large, 1));
	EXPECT(command, false, tsm_command_claim(&b, &claim, 0));
	EXPECT(command, false, tsm_command_release(&b, &claim, 10));
	EXPECT(command, false, tsm_command_floor(&b, 5));
	EXPECT(command, false,
	       tsm_command_pin(&b, &(struct tsm_pin_command){TSM_PIN_DROP, .id = 1}));
	EXPECT(command, false,
	       tsm_command_move(&b, &(struct tsm_move_command){TSM_MOVE_THAW, .id = 1}));
	txn_parts_release(&p, 1);
}

/* ---- calls without keys ---- */

static bool may_reserve(enum kv_reserve_op op, struct slice prefix, bool writes)
{
	struct kv_tenancy t = tenancy;
	struct buf frame = BUF_INIT;
	bool yes;

	t.writes = writes;
	kv_reserve_encode(&body,
			  &(struct kv_reserve_call){op, .number = KV_TICKET_MIN, .key = {prefix}});
	kv_group_request_encode(&frame, 1, buf_slice(&body));
	yes = kv_confine_allows(&t, false, KV_READ, buf_slice(&frame), &terms);
	buf_release(&frame);
	buf_reset(&body);
	return yes;
}

static void reservations_stay_inside(void)
{
	CHECK_TRUE(may_reserve(KV_RESERVE_KEY, S(OWN "I"), true));
	CHECK_TRUE(may_reserve(KV_RESERVE_KEY, S(OWN "D12345678"), true));
	CHECK_TRUE(!may_reserve(KV_RESERVE_KEY, S(OWN "I"), false));
	CHECK_TRUE(!may_reserve(KV_RESERVE_KEY, S(OTHER "I"), true));
	CHECK_TRUE(!may_reserve(KV_RESERVE_KEY, S(TOP "D"), true));
	CHECK_TRUE(!may_reserve(KV_RESERVE_KEY, S("\0\5"), true));
	CHECK_TRUE(!may_reserve(KV_RESERVE_LIST, none, true));
	CHECK_TRUE(may_reserve(KV_UNNAMED_TAKE, none, false));
	EXPECT(read, true, tsm_read_deleted(&b, S(OWN "D12345678")));
	EXPECT(read, false, tsm_read_deleted(&b, S(OTHER "D12345678")));
}

static void surveys_of_the_store_are_refused(void)
{
	EXPECT(read, true, tsm_read_claims(&b, 0, 0));
	EXPECT(read, true, tsm_read_at(&b, 0, none));
	EXPECT(read, false, tsm_read_usage(&b));
	EXPECT(read, false, tsm_read_holdings(&b));
	EXPECT(read, false, tsm_read_page(&b, 1, none));
	EXPECT(read, false, tsm_read_query(&b, &(struct tsm_query){.effort = 1}));
	EXPECT(read, false, enc_u64(&b, 1u << 20)); /* a kind of the future */
	EXPECT(read, false, tsm_read_freeing(&b, VOLUME_FIRST + VOLUME_IDS));
	CHECK_TRUE(allows(KV_READ, S("\xc1\0\5"))); /* a weight */
	CHECK_FALSE(allows(KV_READ, S("\xc1\0\5\0")));
	CHECK_FALSE(allows(KV_READ, S("\0\0\5")));
}

static void volumes_are_only_its_own(void)
{
	static const uint32_t ids[] = {OWN_ID, OTHER_ID, 0};

	for (row = 0; row < COUNT(ids); row++) {
		bool own = ids[row] == OWN_ID;

		EXPECT(read, own, tsm_read_locked_names(&b, ids[row]));
		if (ids[row])
			EXPECT(read, own, tsm_read_freeing(&b, ids[row]));
		kv_feed_request_encode(&body,
				       &(struct kv_feed_request){KV_FEED_POLL, .volume = ids[row]});
		expect(KV_WATCH, own, "a poll");
		buf_add_be16(&body, ids[row]);
		expect(KV_VOLUME, own, "a question");
	}
	CHECK_FALSE(allows(KV_VOLUME, S("\x08\x01\x08\x02")));
}

static void a_tenant_follows_leaders_and_sends_no_notices(void)
{
	struct buf notices = BUF_INIT;

	kv_feed_request_encode(&body, &(struct kv_feed_request){.op = KV_FEED_FOLLOW});
	expect(KV_WATCH, true, "following");
	kv_hint_encode(&notices, KV_HINT_CLOSED, S(OWN "I"));
	kv_feed_request_encode(
		&body, &(struct kv_feed_request){KV_FEED_NOTICES, .notices = buf_slice(&notices)});
	buf_release(&notices);
	expect(KV_WATCH, false, "a notice");
	for (row = KV_LEASED_RENEW; row <= KV_LEASED_LEAVE + 1; row++) {
		kv_leased_encode(&body, &(struct kv_leased){.op = row});
		expect(KV_LEASED, row <= KV_LEASED_LEAVE, "the upkeep of leases");
	}
}

/* ---- the catalog ---- */

static void no_granted_id_gets_another_root(void)
{
	static const struct {
		bool reuses;
		uint64_t root;
		enum kv_pass_state state;
		struct slice key;
	} puts[] = {
		{true, ROOT(OWN_ID, 4), KV_PASS_VALID, B(META "volumes\x08\x01")},
		{true, ROOT(OWN_ID, 4), KV_PASS_OFFERED, B(META "volumes\x08\x01")},
		{false, ROOT(OWN_ID, 4), KV_PASS_REVOKED, B(META "volumes\x08\x01")},
		{false, ROOT(OWN_ID, 3), KV_PASS_VALID,
		 B(META "volumes\x08\x01")}, /* a new quota */
		{false, ROOT(OTHER_ID, 4), KV_PASS_VALID, B(META "volumes\x08\x02")},
		{false, ROOT(OWN_ID, 4), KV_PASS_VALID, B(OWN "Xvolumes")},
	};

	for (row = 0; row < COUNT(puts); row++) {
		struct kv_pass passes[2] = {[1] = {.state = puts[row].state, .tenancy = tenancy}};
		const struct kv_access a = {.passes = passes, .pass_count = 2};
		struct txn_part p;

		kv_volume_encode(&body, &(struct kv_volume){.root = puts[row].root});
		txn_put_always(&m, S(META "volumes"), S("1"));
		txn_put(&m, puts[row].key, buf_slice(&body));
		p = take_part();
		buf_reset(&body);
		encode(&body, &p, 1, (struct tsm_request){0});
		txn_parts_release(&p, 1);
		if (kv_confine_reuses_id(&a, buf_slice(&body)) != puts[row].reuses)
			CHECK_FAIL("row %zu", row);
		buf_reset(&body);
	}
}

#define T(fn) CHECK_TEST_WITH(setup, teardown, fn)

static const struct check_test tests[] = {
	T(each_type_of_frame_has_its_rule),
	T(reads_stay_inside),
	T(conditions_stay_inside),
	T(watches_stay_inside),
	T(wishes_stay_inside),
	T(references_follow_only_pointers),
	T(mutations_touch_only_sessions),
	T(a_holder_writes_records_only_for_its_volumes),
	T(commands_take_no_locks_and_steer_nothing),
	T(reservations_stay_inside),
	T(surveys_of_the_store_are_refused),
	T(volumes_are_only_its_own),
	T(a_tenant_follows_leaders_and_sends_no_notices),
	T(no_granted_id_gets_another_root),
};

CHECK_MAIN(tests)
