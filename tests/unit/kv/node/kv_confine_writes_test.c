/* What a writing tenant may change (docs/internals/access.md, "Tenants"). */
#include "base/err.h"
#include "base/intent.h"
#include "fs/format.h"
#include "kv/feed_wire.h"
#include "kv/node/access/confine.h"
#include "kv/wire.h"
#include "tests/lib/check.h"
#include "txn/machine/tsm.h"

#define NUMBER(id, n) (5ull << 48 | (uint64_t)(id) << VOLUME_SHIFT | (n))
#define ROOT	      NUMBER(0x801, 3)
#define FILE_	      NUMBER(0x801, 7)
#define SECOND	      NUMBER(0x800, 7) /* in the tenant's other volume */
#define OUTSIDE	      NUMBER(0x802, 7)
#define SESSION	      7u
#define HASH	      "\0\0\0\0\0\0\1\0"
#define ZEROS	      "\0\0\0\0\0\0\0\0"
#define S(text)	      slice_of(text, sizeof(text) - 1)

/* Builds a request with @items, and judges it. */
#define EXPECT(want, items)                                                                        \
	do {                                                                                       \
		items;                                                                             \
		if (allows_items() != (want))                                                      \
			CHECK_FAIL("line %d: %s", __LINE__, (want) ? "refused" : "allowed");       \
	} while (0)

static struct kv_tenancy tenancy;
static struct kv_confine_terms terms;
static struct txn_mini m;
static uint64_t client;
static uint8_t value[BLOCK_SIZE + 1];

static void setup(void)
{
	tenancy = (struct kv_tenancy){2, .writes = true, .roots = {NUMBER(0x800, 2), ROOT}};
	client = SESSION;
	txn_mini_init(&m);
}

static void teardown(void)
{
	txn_mini_release(&m);
}

/* ---- keys and values; each lasts until the next few calls ---- */

static struct slice key_at(uint16_t place, uint64_t number, uint8_t kind, struct slice rest)
{
	static uint8_t keys[4][KEY_SIZE_MAX];
	static unsigned next;
	uint8_t *k = keys[next++ % 4];

	be16_put(k, place);
	be64_put(k + 2, number);
	k[KEY_KIND_AT] = kind;
	memcpy(k + FS_KEY_HEAD, rest.p, rest.len);
	return slice_of(k, FS_KEY_HEAD + rest.len);
}

static struct slice key(uint64_t number, uint8_t kind, struct slice rest)
{
	return key_at(fs__place(number), number, kind, rest);
}

static struct slice inode(uint64_t number)
{
	return key(number, 'I', S(""));
}

/* @count big-endian words behind @head. */
static struct slice words(const char *head, size_t count, const uint64_t *w)
{
	static uint8_t bytes[64];
	size_t len = strlen(head);

	memcpy(bytes, head, len + 1);
	for (size_t i = 0; i < count; i++)
		be64_put(bytes + len + 8 * i, w[i]);
	return slice_of(bytes, len + 8 * count);
}
#define WORDS(head, ...)                                                                           \
	words(head, sizeof((uint64_t[]){__VA_ARGS__}) / 8, (uint64_t[]){__VA_ARGS__})
#define SHARED(kind, ...) key(FS_ROOT_INO, kind, WORDS("", __VA_ARGS__))
#define QUEUE		  key(FS_ROOT_INO, 'Q', S(""))

static struct slice meta(struct slice name)
{
	return key_at(0x8000, 1ull << 63, 'M', name);
}

/* @len bytes that begin with two little-endian words. */
static struct slice record(size_t len, uint64_t first, uint64_t second)
{
	memset(value, 0, sizeof(value));
	le64_put(value, first);
	le64_put(value + 8, second);
	return slice_of(value, len);
}

static struct slice zeros(size_t len)
{
	return record(len, 0, 0);
}

static struct slice inode_value(size_t len, uint64_t data_id, uint64_t parent)
{
	struct slice v = zeros(len);

	le64_put(value + FS_F_DATA_ID.offset, data_id);
	le64_put(value + FS_F_PARENT.offset, parent);
	return v;
}

static struct txn_field field(unsigned offset, unsigned width)
{
	return (struct txn_field){.offset = offset, .width = width};
}

static void set_inode(uint64_t ino, unsigned from, unsigned to, uint64_t data_id, uint64_t parent)
{
	(void)inode_value(0, data_id, parent);
	txn_set(&m, inode(ino), field(from, to - from), slice_of(value + from, to - from));
}

/* ---- requests ---- */

static int route(void *ctx, struct slice k, struct slice to, uint32_t *group)
{
	(void)ctx;
	(void)to;
	*group = k.p[0] < 0x80;
	return 0;
}

/* Frees @call. */
static bool allows(uint8_t type, struct buf *call)
{
	struct buf frame = BUF_INIT;
	bool yes;

	kv_group_request_encode(&frame, 1, buf_slice(call));
	terms = (struct kv_confine_terms){0};
	yes = kv_confine_allows(&tenancy, false, type, buf_slice(&frame), &terms);
	buf_release(&frame);
	buf_release(call);
	return yes;
}

enum way { REQUEST, PIECE, READ };

/* Empties `m`. */
static bool allows_as(enum way way)
{
	struct txn_part parts[TXN_GROUPS_MAX];
	struct tsm_request q = {client, 9, .home = S("home"), .parts = parts};
	struct buf call = BUF_INIT;

	CHECK_OK(txn_split(&m, route, NULL, parts, &q.part_count));
	txn_mini_reset(&m);
	if (way == REQUEST)
		tsm_request_encode(&q, &call);
	else if (way == PIECE)
		tsm_command_piece(&call, &(struct tsm_large){client, .sequence = 8}, 10,
				  buf_slice(&parts->body));
	else
		buf_add_slice(&call, buf_slice(&parts->body));
	txn_parts_release(parts, q.part_count);
	return allows(way == READ ? KV_READ : KV_EXEC, &call);
}

static bool allows_items(void)
{
	return allows_as(REQUEST);
}

/* ---- the records of a volume ---- */

static void keys_have_their_kind_place_and_length(void)
{
	EXPECT(true, txn_delete(&m, inode(FILE_)));
	EXPECT(true, txn_delete(&m, inode(SECOND)));
	EXPECT(false, txn_delete(&m, inode(OUTSIDE)));
	EXPECT(false, txn_delete(&m, inode(FS_ROOT_INO)));
	EXPECT(false, txn_delete(&m, key(FS_ROOT_INO, 'F', S(""))));
	EXPECT(false, txn_delete(&m, slice_of(inode(FILE_).p, FS_KEY_HEAD - 1)));
	EXPECT(false, txn_delete(&m, key_at(6, FILE_, 'I', S(""))));
	EXPECT(true, txn_delete(&m, key_at(6, FILE_, 'B', S(ZEROS))));
	EXPECT(false, txn_delete(&m, key(FILE_, 'F', S(""))));
	EXPECT(false, txn_delete(&m, key(FILE_, 'I', S("x"))));
	EXPECT(false, txn_delete(&m, key(FILE_, 'B', S("x"))));
	EXPECT(true, txn_delete(&m, key(FILE_, 'L', S(""))));
	EXPECT(true, txn_delete(&m, key(FILE_, 'X', S("user.a/b"))));
	EXPECT(false, txn_delete(&m, key(FILE_, 'X', S(""))));
	EXPECT(false, txn_delete(&m, key(FILE_, 'X', S("user.a\0b"))));
	EXPECT(true, txn_delete(&m, key(FILE_, 'G', S("\3"))));
	EXPECT(false, txn_delete(&m, key(FILE_, 'G', S("\4"))));
	EXPECT(false, txn_delete(&m, key(FILE_, 'G', S("\0"))));
	EXPECT(false, txn_delete(&m, key(FILE_, 'G', S("\1\1"))));
	client = 0;
	EXPECT(false, txn_delete(&m, inode(FILE_)));
}

static void values_have_their_size(void)
{
	const uint64_t chunks = TENANT_FILE_SIZE_MAX / STRIPE_SIZE / FS_STRIPES_PER_CHUNK;

	EXPECT(true, txn_put(&m, key(FILE_, 'B', S(ZEROS)), zeros(BLOCK_SIZE)));
	EXPECT(false, txn_put(&m, key(FILE_, 'B', S(ZEROS)), zeros(BLOCK_SIZE + 1)));
	EXPECT(false, (txn_put(&m, key(FILE_, 'B', S(ZEROS)), zeros(BLOCK_SIZE)),
		       m.muts[0].kind = TXN_LOSE));
	EXPECT(true, txn_patch(&m, key(FILE_, 'B', S(ZEROS)), BLOCK_SIZE - 1, zeros(1)));
	EXPECT(false, txn_patch(&m, key(FILE_, 'B', S(ZEROS)), BLOCK_SIZE, zeros(1)));
	EXPECT(true, txn_cut(&m, key(FILE_, 'B', S(ZEROS)), 1));
	EXPECT(false, txn_revert(&m, key(FILE_, 'B', S(ZEROS))));
	EXPECT(true,
	       txn_or(&m, key(FILE_, 'S', WORDS("", chunks - 1)), zeros(FS_STRIPES_CHUNK_BYTES)));
	EXPECT(false, txn_or(&m, key(FILE_, 'S', WORDS("", chunks)), zeros(1)));
	EXPECT(false, txn_or(&m, key(FILE_, 'S', S(ZEROS)), zeros(FS_STRIPES_CHUNK_BYTES + 1)));
	EXPECT(true, txn_put(&m, key(FILE_, 'G', S("\1")), zeros(FS_REAP_SIZE)));
	EXPECT(false, txn_put(&m, key(FILE_, 'G', S("\1")), zeros(FS_REAP_SIZE + 1)));
	EXPECT(true, txn_add(&m, key(FILE_, 'G', S("\1")), FS_F_RENEWALS, 1, false));
	EXPECT(true, txn_put(&m, key(FILE_, 'X', S("user.a")), zeros(9)));
	EXPECT(false, txn_revert(&m, key(FILE_, 'X', S("user.a"))));
}

static void put_name(struct slice rest, uint64_t target)
{
	txn_put(&m, key(ROOT, 'D', rest), record(FS_DENTRY_SIZE, target, 0));
}

static void names_are_plain(void)
{
	char longest[8 + FS_NAME_MAX + 1] = HASH;

	memset(longest + 8, 'x', FS_NAME_MAX + 1);
	EXPECT(true, put_name(slice_of(longest, sizeof(longest) - 1), FILE_));
	EXPECT(false, put_name(slice_of(longest, sizeof(longest)), FILE_));
	EXPECT(true, put_name(S(HASH "..."), FILE_));
	EXPECT(false, put_name(S(HASH ".."), FILE_));
	EXPECT(false, put_name(S(HASH "."), FILE_));
	EXPECT(false, put_name(S(HASH "a/b"), FILE_));
	EXPECT(false, put_name(S(HASH "a\0b"), FILE_));
	EXPECT(false, put_name(S(HASH), FILE_));
	EXPECT(false, put_name(S("name"), FILE_));
	EXPECT(false, put_name(S(ZEROS "a"), FILE_));
	EXPECT(false, put_name(S("\0\0\0\0\0\0\1\1a"), FILE_));
	EXPECT(false, put_name(S("\x80\0\0\0\0\0\0\0a"), FILE_));
}

static void names_point_into_their_volume(void)
{
	const struct txn_field whole = field(0, FS_DENTRY_SIZE);

	EXPECT(false, put_name(S(HASH "a"), OUTSIDE));
	EXPECT(false, put_name(S(HASH "a"), SECOND));
	EXPECT(false, put_name(S(HASH "a"), FS_ROOT_INO));
	EXPECT(false, put_name(S(HASH "a"), FILE_ | 1ull << 63));
	EXPECT(false, put_name(S(HASH "a"), ROOT));
	EXPECT(false, txn_put(&m, key(ROOT, 'D', S(HASH "a")), record(9, FILE_, 0)));
	EXPECT(true, txn_set(&m, key(ROOT, 'D', S(HASH "a")), whole, record(10, FILE_, 0)));
	EXPECT(false, txn_set(&m, key(ROOT, 'D', S(HASH "a")), field(1, 10), record(10, FILE_, 0)));
	EXPECT(false, txn_patch(&m, key(ROOT, 'D', S(HASH "a")), 1, record(10, FILE_, 0)));
	EXPECT(false, txn_or(&m, key(ROOT, 'D', S(HASH "a")), record(10, FILE_, 0)));
}

static void inodes_point_into_their_volume(void)
{
	const size_t longest = FS_INODE_SIZE + FS_SYMLINK_MAX;

	EXPECT(true, txn_put(&m, inode(FILE_), inode_value(longest, FILE_, ROOT)));
	EXPECT(true, txn_put(&m, inode(FILE_), inode_value(FS_INODE_SIZE, FILE_ + 1, 0)));
	EXPECT(false, txn_put(&m, inode(FILE_), inode_value(longest + 1, FILE_, 0)));
	EXPECT(false, txn_put(&m, inode(FILE_), inode_value(FS_INODE_SIZE - 1, FILE_, 0)));
	EXPECT(false, txn_put(&m, inode(FILE_), inode_value(FS_INODE_SIZE, OUTSIDE, 0)));
	EXPECT(false, txn_put(&m, inode(FILE_), inode_value(FS_INODE_SIZE, ROOT, 0)));
	EXPECT(false, txn_put(&m, inode(FILE_), inode_value(FS_INODE_SIZE, FILE_, FS_ROOT_INO)));
	EXPECT(false, txn_put(&m, inode(FILE_), inode_value(FS_INODE_SIZE, FILE_, SECOND)));
	EXPECT(false, txn_patch(&m, inode(FILE_), 72, inode_value(FS_INODE_SIZE, FILE_, 0)));
	EXPECT(false, txn_or(&m, inode(FILE_), inode_value(FS_INODE_SIZE, FILE_, 0)));
	EXPECT(false, txn_cut(&m, inode(FILE_), 76));
}

static void pointers_change_only_as_a_whole(void)
{
	for (unsigned from = 0; from < FS_INODE_SIZE; from++)
		for (unsigned to = from + 1; to <= FS_INODE_SIZE; to++) {
			bool cuts = (from > 72 && from < 80) || (to > 72 && to < 80) ||
				    (from > 96 && from < 104) || (to > 96 && to < 104);

			EXPECT(!cuts, set_inode(FILE_, from, to, FILE_, ROOT));
			EXPECT(!cuts && (to <= 72 || from >= 80),
			       set_inode(FILE_, from, to, OUTSIDE, 0));
			EXPECT(!cuts && (to <= 96 || from >= 104),
			       set_inode(FILE_, from, to, FILE_, 1));
		}
	EXPECT(true, txn_add(&m, inode(FILE_), FS_F_DATA_VERSION, 1, false));
	EXPECT(false, txn_add(&m, inode(FILE_), FS_F_DATA_ID, 1, false));
	EXPECT(false, txn_max(&m, inode(FILE_), FS_F_PARENT, FILE_));
	EXPECT(false, txn_touch(&m, inode(FILE_), FS_F_DATA_ID));
	EXPECT(false, txn_set_now(&m, inode(FILE_), FS_F_PARENT));
}

static void the_root_stays_what_it_is(void)
{
	for (unsigned at = 0; at < FS_INODE_SIZE; at++) {
		bool is_fixed = at < 2 || at == 6 || at == 7 || (at >= 72 && at < 80) ||
				(at >= 96 && at < 112);

		EXPECT(!is_fixed, set_inode(ROOT, at, at + 1, 0, 0));
	}
	EXPECT(true, txn_add(&m, inode(ROOT), FS_F_NLINK, 1, false));
	EXPECT(false, txn_put(&m, inode(ROOT), inode_value(FS_INODE_SIZE, FILE_, 0)));
	EXPECT(false, txn_delete(&m, inode(ROOT)));
	EXPECT(false, txn_delete(&m, inode(tenancy.roots[0])));
	EXPECT(false, txn_put(&m, key(ROOT, 'G', S("\1")), zeros(FS_REAP_SIZE)));
	EXPECT(false, txn_put(&m, key(ROOT, 'B', S(ZEROS)), zeros(1)));
	EXPECT(false, txn_put(&m, key(ROOT, 'S', S(ZEROS)), zeros(1)));
	EXPECT(true, txn_put(&m, key(ROOT, 'X', S("user.a")), zeros(1)));
}

static void a_deleted_range_has_one_number(void)
{
	EXPECT(true, txn_delete_range(&m, key(FILE_, 0, S("")), key(FILE_, 0xff, S(""))));
	EXPECT(false, txn_delete_range(&m, key(ROOT, 0, S("")), key(ROOT, 0xff, S(""))));
	EXPECT(false, txn_delete_range(&m, inode(ROOT - 1), inode(ROOT + 1)));
	EXPECT(false, txn_delete_range(&m, inode(FILE_), inode(OUTSIDE)));
	EXPECT(false, txn_delete_range(&m, SHARED('M', SESSION), SHARED('M', SESSION + 9)));
	EXPECT(false, txn_delete_range(&m, SHARED('H', FILE_, 0), SHARED('H', OUTSIDE, 0)));
	EXPECT(false,
	       txn_delete_range(&m, meta(WORDS("lock-wait/", 1, 1, 1)), meta(S("lock-wait0"))));
}

static void the_node_learns_the_highest_counter(void)
{
	EXPECT(true, txn_put(&m, key(FILE_ + 90, 'L', S("")), zeros(1)));
	CHECK_U64_EQ(terms.counter, 97);
	EXPECT(true, put_name(S(HASH "a"), NUMBER(0x801, (1ull << 36) - 1)));
	CHECK_U64_EQ(terms.counter, (1ull << 36) - 1);
	EXPECT(true, txn_put(&m, inode(FILE_), inode_value(FS_INODE_SIZE, FILE_ + 2, FILE_ + 1)));
	CHECK_U64_EQ(terms.counter, 9);
	CHECK_FALSE(terms.reserves);
}

/* ---- the queue of orphans ---- */

static void append(uint64_t old_head, uint64_t head, uint64_t number, struct slice batch)
{
	txn_if_field_u64(&m, QUEUE, FS_F_HEAD, old_head);
	txn_set_u64(&m, QUEUE, FS_F_HEAD, head);
	txn_put_always(&m, SHARED('Q', number), batch);
}

static void batches_are_only_appended(void)
{
	EXPECT(true, append(4, 5, 5, record(16, SESSION, FILE_)));
	EXPECT(false, append(4, 4, 4, record(16, SESSION, FILE_)));
	EXPECT(false, append(4, 6, 6, record(16, SESSION, FILE_)));
	EXPECT(false, append(4, 5, 4, record(16, SESSION, FILE_)));
	EXPECT(false, append(4, 5, 6, record(16, SESSION, FILE_)));
	EXPECT(false, append(4, 5, 5, record(16, SESSION, OUTSIDE)));
	EXPECT(false, append(4, 5, 5, record(16, SESSION, ROOT)));
	EXPECT(false, append(4, 5, 5, record(24, SESSION, FILE_)));
	EXPECT(false, append(4, 5, 5, record(8, SESSION, FILE_)));
	EXPECT(false, append(4, 5, 5, record(16, SESSION, FILE_));
	       txn_set_u64(&m, QUEUE, FS_F_HEAD, 1));
	EXPECT(false, txn_set_u64(&m, QUEUE, FS_F_HEAD, 5));
	EXPECT(false, txn_put(&m, SHARED('Q', 0), record(16, SESSION, FILE_)));
	EXPECT(false, txn_if_field_u64(&m, QUEUE, FS_F_CHANGES, 4);
	       txn_set_u64(&m, QUEUE, FS_F_HEAD, 5));
	EXPECT(false, txn_if_field_u64(&m, SHARED('M', SESSION), FS_F_CURSOR, 4);
	       txn_set_u64(&m, QUEUE, FS_F_HEAD, 5));
}

static void the_queue_is_made_only_once(void)
{
	EXPECT(true, txn_add(&m, QUEUE, FS_F_CHANGES, 1, false));
	EXPECT(false, txn_add(&m, QUEUE, FS_F_CHANGES, -1, false));
	EXPECT(false, txn_add(&m, QUEUE, FS_F_HEAD, 1, false));
	EXPECT(true, txn_if_absent(&m, QUEUE); txn_put_always(&m, QUEUE, record(16, 0, 1)));
	EXPECT(false, txn_if_absent(&m, QUEUE); txn_put(&m, QUEUE, record(16, UINT64_MAX, 1)));
	EXPECT(false, txn_if_absent(&m, SHARED('Q', 1)); txn_delete(&m, QUEUE));
	EXPECT(false, txn_if_exists(&m, QUEUE); txn_delete(&m, QUEUE));
	EXPECT(false, txn_put(&m, QUEUE, record(16, 0, 1)));
}

static void give_away(uint64_t to, uint64_t cleaner)
{
	txn_if_field_u64(&m, SHARED('M', 99), FS_F_CLEANER, cleaner);
	txn_set_u64(&m, SHARED('Q', 5), FS_F_OWNER, to);
}

static void only_trusted_mounts_inherit_batches(void)
{
	EXPECT(false, append(4, 5, 5, record(16, 99, FILE_)));
	EXPECT(true, append(4, 5, 5, record(16, 99, FILE_)); give_away(99, 0));
	EXPECT(false, append(4, 5, 5, record(16, SESSION, FILE_)); give_away(98, 0));
	EXPECT(false, append(4, 5, 5, record(16, SESSION, FILE_));
	       give_away(99, FS_CLEANER_OF_TENANT));
}

static void only_its_own_batches_change(void)
{
	for (uint64_t owner = SESSION; owner <= SESSION + 1; owner++) {
		EXPECT(owner == SESSION, txn_if_field_u64(&m, SHARED('Q', 5), FS_F_OWNER, owner);
		       txn_delete(&m, SHARED('Q', 5)));
		EXPECT(owner == SESSION, txn_if_field_u64(&m, SHARED('Q', 5), FS_F_OWNER, owner);
		       give_away(99, 0));
	}
	EXPECT(false, txn_delete(&m, SHARED('Q', 5)));
	EXPECT(false, txn_if_field_u64(&m, SHARED('Q', 5), FS_F_OWNER, SESSION);
	       txn_set_u64(&m, SHARED('Q', 5), field(8, 8), SESSION));
	EXPECT(false, txn_if_field_u64(&m, SHARED('Q', 5), FS_F_OWNER, SESSION);
	       txn_put(&m, SHARED('Q', 5), record(16, SESSION, FILE_)));
}

static void its_mount_record_takes_no_work(void)
{
	const uint64_t never = FS_CLEANER_OF_TENANT;

	EXPECT(true, txn_put_always(&m, SHARED('M', SESSION), record(FS_MOUNT_SIZE, 4, never)));
	EXPECT(true, txn_max(&m, SHARED('M', SESSION), FS_F_CURSOR, 5));
	EXPECT(false, txn_put(&m, SHARED('M', SESSION), record(FS_MOUNT_SIZE, 4, 0)));
	EXPECT(false, txn_put(&m, SHARED('M', SESSION), record(FS_MOUNT_SIZE + 1, 4, never)));
	EXPECT(false, txn_set_u64(&m, SHARED('M', SESSION), FS_F_CLEANER, 0));
	EXPECT(false, txn_put(&m, SHARED('M', SESSION), record(FS_MOUNT_SIZE, UINT64_MAX, never)));
	EXPECT(false, txn_max(&m, SHARED('M', SESSION), FS_F_CURSOR, UINT64_MAX));
	EXPECT(false, txn_max(&m, SHARED('M', SESSION + 1), FS_F_CURSOR, 5));
	EXPECT(false, txn_delete(&m, SHARED('M', SESSION + 1)));
}

static void it_holds_only_its_files(void)
{
	EXPECT(true, txn_put_always(&m, SHARED('H', FILE_, SESSION), zeros(FS_HOLD_SIZE)));
	EXPECT(true, txn_delete(&m, SHARED('H', FILE_, SESSION - 1)));
	EXPECT(false, txn_put(&m, SHARED('H', FILE_, SESSION + 1), zeros(FS_HOLD_SIZE)));
	EXPECT(false, txn_put(&m, SHARED('H', OUTSIDE, SESSION), zeros(FS_HOLD_SIZE)));
	EXPECT(false, txn_delete(&m, SHARED('H', OUTSIDE, SESSION + 1)));
}

/* ---- the records of meta ---- */

static void it_reserves_few_numbers(void)
{
	EXPECT(true, txn_add(&m, meta(S("inodes")), FS_F_COUNTER, 3 * 1024, true));
	CHECK_TRUE(terms.reserves);
	EXPECT(false, txn_add(&m, meta(S("inodes")), FS_F_COUNTER, 3 * 1024 + 1, true));
	EXPECT(false, txn_add(&m, meta(S("inodes")), FS_F_COUNTER, -1, true));
	EXPECT(false, txn_add(&m, meta(S("inodes")), field(4, 4), 1, true));
	EXPECT(false, txn_set_u64(&m, meta(S("inodes")), FS_F_COUNTER, 1));
	EXPECT(false, txn_add(&m, meta(S("inodes")), FS_F_COUNTER, 1, true);
	       txn_delete(&m, meta(S("inodes"))));
}

static void it_orders_moves_and_waits_for_its_locks(void)
{
	EXPECT(true, txn_put(&m, meta(S("rename-order")), zeros(8)));
	EXPECT(true, txn_add(&m, meta(S("rename-order")), field(0, 8), 1, false));
	EXPECT(false, txn_delete(&m, meta(S("rename-order"))));
	EXPECT(false, txn_put(&m, meta(S("rename-order2")), zeros(8)));
	EXPECT(true, txn_put(&m, meta(WORDS("lock-wait/", SESSION, 1, 1)), record(8, ROOT, 0)));
	EXPECT(true, txn_put(&m, meta(WORDS("lock-wait/", 99, 0, 1)), record(8, FILE_, 0)));
	EXPECT(true, txn_delete(&m, meta(WORDS("lock-wait/", 99, 1, 1))));
	EXPECT(false, txn_put(&m, meta(WORDS("lock-wait/", 99, 1, 1)), record(8, FILE_, 0)));
	EXPECT(false, txn_put(&m, meta(WORDS("lock-wait/", SESSION, 1, 1)), record(8, OUTSIDE, 0)));
	EXPECT(false, txn_put(&m, meta(S("volumes")), zeros(8)));
	EXPECT(false, txn_delete(&m, meta(S("snapshots"))));
}

static void it_owns_only_its_directories(void)
{
	EXPECT(true,
	       txn_put_always(&m, meta(WORDS("exclusive/", 1, ROOT)), record(16, 1, SESSION)));
	EXPECT(false, txn_put(&m, meta(WORDS("exclusive/", 1, ROOT)), record(16, 1, SESSION + 1)));
	EXPECT(false, txn_delete(&m, meta(WORDS("exclusive/", 1, OUTSIDE))));
	EXPECT(false, txn_delete(&m, meta(WORDS("exclusive/", 1, OUTSIDE, ROOT))));
	EXPECT(true, txn_get(&m, meta(WORDS("exclusive/", 1, ROOT))));
	EXPECT(false, txn_get(&m, meta(WORDS("exclusive/", 1, OUTSIDE))));
	EXPECT(false, txn_scan(&m, meta(WORDS("exclusive/", 1, ROOT)), meta(S("exclusive0")), 8));
}

/* ---- whole requests ---- */

static void an_intent_only_asks_for_absence(void)
{
	uint8_t k[INTENT_KEY_SIZE];

	EXPECT(true, txn_if_absent(&m, intent_key(k, inode(FILE_), INTENT_FITS)));
	EXPECT(false,
	       txn_if_range_empty(&m, intent_key(k, inode(FILE_), INTENT_FITS), inode(OUTSIDE)));
	EXPECT(false, txn_if_absent(&m, key_at(5, 0, 'I', S(""))));
}

static void shared_records_never_wait_for_files(void)
{
	EXPECT(true, txn_delete(&m, SHARED('H', FILE_, SESSION)); txn_delete(&m, inode(FILE_)));
	EXPECT(true, txn_delete(&m, SHARED('H', FILE_, SESSION));
	       txn_get(&m, SHARED('M', SESSION)));
	EXPECT(true, txn_get(&m, QUEUE); txn_get(&m, SHARED('M', SESSION)));
	EXPECT(true, txn_get(&m, meta(S("rename-order"))); txn_delete(&m, inode(FILE_)));
	EXPECT(false, txn_get(&m, QUEUE); txn_delete(&m, inode(FILE_)));
	EXPECT(false, txn_get(&m, QUEUE); txn_delete(&m, SHARED('H', FILE_, SESSION)));
	EXPECT(false, txn_get(&m, SHARED('M', SESSION)); txn_get(&m, inode(FILE_)));
	EXPECT(false, txn_get(&m, SHARED('H', OUTSIDE, 1)); txn_get(&m, inode(FILE_)));
	EXPECT(false, txn_get(&m, QUEUE); txn_get(&m, SHARED('H', FILE_, SESSION)));
	EXPECT(false, txn_get(&m, key(FS_ROOT_INO, 'F', S(""))); txn_get(&m, SHARED('M', SESSION)));
	EXPECT(false, txn_get(&m, meta(WORDS("lock-wait/", SESSION, 1, 1)));
	       txn_get(&m, meta(WORDS("session/", 1))));
	EXPECT(false, txn_get(&m, key(FS_ROOT_INO, 'F', S(""))); txn_get(&m, meta(S("inodes"))));
	txn_get(&m, meta(WORDS("session/", 1)));
	txn_get(&m, meta(S("rename-order")));
	CHECK_FALSE(allows_as(READ));
}

static void pieces_name_only_files(void)
{
	txn_delete(&m, inode(FILE_));
	CHECK_TRUE(allows_as(PIECE));
	txn_delete(&m, inode(OUTSIDE));
	CHECK_FALSE(allows_as(PIECE));
	txn_if_exists(&m, meta(WORDS("session/", 1)));
	CHECK_FALSE(allows_as(PIECE));
	txn_delete(&m, SHARED('H', FILE_, SESSION));
	CHECK_FALSE(allows_as(PIECE));
}

static void claims_need_their_right(void)
{
	struct buf b = BUF_INIT;

	tsm_command_commit(&b, &(struct tsm_large){SESSION, .sequence = 9}, 1234);
	CHECK_TRUE(allows(KV_EXEC, &b));
	CHECK_U64_EQ(terms.stamp, 1234);
	for (int may = 0; may < 2; may++) {
		tenancy.claims = may;
		tsm_command_claim(&b, &(struct txn_claim){5, SESSION, .sequence = 9}, 0);
		CHECK_INT_EQ(allows(KV_EXEC, &b), may);
	}
	tsm_command_cancel(&b, SESSION, 9, ERR_INTERRUPTED);
	b.data[b.len - 1] = 2; /* as a leader's, which tells group 1 */
	CHECK_FALSE(allows(KV_EXEC, &b));
}

static void notices_concern_its_files(void)
{
	for (uint64_t ino = FILE_; ino <= OUTSIDE; ino += OUTSIDE - FILE_) {
		struct buf notices = BUF_INIT, b = BUF_INIT;

		kv_hint_encode(&notices, KV_HINT_CLOSED, inode(FILE_));
		kv_hint_encode(&notices, KV_HINT_CLOSED, inode(ino));
		kv_feed_request_encode(
			&b,
			&(struct kv_feed_request){KV_FEED_NOTICES, .notices = buf_slice(&notices)});
		buf_release(&notices);
		CHECK_INT_EQ(allows(KV_WATCH, &b), ino == FILE_);
	}
}

#define T(fn) CHECK_TEST_WITH(setup, teardown, fn)

static const struct check_test tests[] = {
	T(keys_have_their_kind_place_and_length),
	T(values_have_their_size),
	T(names_are_plain),
	T(names_point_into_their_volume),
	T(inodes_point_into_their_volume),
	T(pointers_change_only_as_a_whole),
	T(the_root_stays_what_it_is),
	T(a_deleted_range_has_one_number),
	T(the_node_learns_the_highest_counter),
	T(batches_are_only_appended),
	T(the_queue_is_made_only_once),
	T(only_trusted_mounts_inherit_batches),
	T(only_its_own_batches_change),
	T(its_mount_record_takes_no_work),
	T(it_holds_only_its_files),
	T(it_reserves_few_numbers),
	T(it_orders_moves_and_waits_for_its_locks),
	T(it_owns_only_its_directories),
	T(an_intent_only_asks_for_absence),
	T(shared_records_never_wait_for_files),
	T(pieces_name_only_files),
	T(claims_need_their_right),
	T(notices_concern_its_files),
};

CHECK_MAIN(tests)
