/* What a read-only credential may write, and how a node counts it. */
#include "base/bytes.h"
#include "base/err.h"
#include "kv/node/access/reader_ledger.h"
#include "kv/node/access/warrant.h"
#include "tests/lib/check.h"
#include "txn/machine/tsm.h"

#define HEAD(place, number, kind) "\0" place "\0" place "\0\0\0\0\0" number kind
#define S(text)			  slice_of(text, sizeof(text) - 1)
#define LOCKS			  S(HEAD("\5", "\7", "L"))
#define INODE			  S(HEAD("\5", "\7", "I"))
#define QUEUE			  S(HEAD("\0", "\1", "Q"))

enum { READER = 1, WITHHELD, MIRROR, WRITER };
enum { FLOCK = 1, POSIX, DELEGATION };
enum { SHARED = 1, EXCLUSIVE };
enum { ONE_MOUNT = 1, HOME_DIED };
enum who { NOBODY, ME, TWIN, OTHER, THIRD }; /* TWIN is another session of the same key */

struct entry {
	enum who who;
	uint8_t mode, kind;
	bool waits;
	uint64_t start, end;
};

static struct kv_pass passes[] = {{READER, .role = KV_ROLE_READER},
				  {WITHHELD, .role = KV_ROLE_READER, .withholds = true},
				  {MIRROR, .role = KV_ROLE_READER, .mirror = true}};
static const struct kv_access store = {.passes = passes, .pass_count = 3};
static const struct txn_field first = {.width = 8}, second = {.offset = 8, .width = 8};
static const struct entry mine = {ME, SHARED, .kind = POSIX},
			  theirs = {OTHER, SHARED, .kind = POSIX};
static struct txn_mini m;
static struct buf old, new, key;
static struct kv_warrant w;
static struct kv_ledger ledger;

static void setup(void)
{
	txn_mini_init(&m);
}

static void teardown(void)
{
	txn_mini_release(&m);
	buf_release(&old);
	buf_release(&new);
	buf_release(&key);
	kv_ledger_release(&ledger);
}

static uint64_t id_of(enum who who)
{
	return kv_id_make(who, who <= TWIN ? READER : WRITER);
}

static int route(void *, struct slice k, struct slice, uint32_t *group)
{
	*group = k.p[0] >= 0x80 ? 0 : 1 + (k.p[1] != 0);
	return 0;
}

/* Empties `m`. */
static int send_with(uint32_t pass, struct tsm_request q)
{
	struct kv_identity who = {KV_ROLE_READER, pass, .mirror = pass == MIRROR};
	struct txn_part parts[TXN_GROUPS_MAX];
	struct buf command = BUF_INIT;
	int err;

	CHECK_OK(txn_split(&m, route, nullptr, parts, &q.part_count));
	q.parts = parts;
	q.sequence = 1;
	q.home = m.muts[0].key;
	tsm_request_encode(&q, &command);
	err = kv_warrant_of(&store, who, 3, buf_slice(&command), &w);
	txn_parts_release(parts, q.part_count);
	buf_release(&command);
	txn_mini_reset(&m);
	CHECK_TRUE(err || w.kind == KV_WARRANT_HOLDS || w.kind == KV_WARRANT_IGNORE);
	return err ? err : w.status;
}

static int send(void)
{
	return send_with(READER, (struct tsm_request){.client = id_of(ME)});
}

/* ---- locks ---- */

static void add(struct buf *record, struct entry e)
{
	uint8_t b[56] = {e.kind, e.mode, 1}, *count;

	if (record->len == 0)
		buf_add(record, (uint8_t[16]){1}, 16);
	le64_put(b + 8, e.start);
	le64_put(b + 16, e.end);
	le64_put(b + 32, id_of(e.who));
	le64_put(b + 40, e.who <= TWIN ? 1ull << 63 : 1);
	buf_add(record, b, sizeof(b));
	count = record->data + (e.waits ? 4 : 2);
	le16_put(count, le16_get(count) + 1);
}

static void fill(struct buf *record, const struct entry *list)
{
	buf_reset(record);
	for (; list->who; list++)
		add(record, *list);
}

static void add_proof(void)
{
	if (old.len)
		txn_if_field(&m, LOCKS, (struct txn_field){.width = old.len}, buf_slice(&old));
	else
		txn_if_absent(&m, LOCKS);
}

static void add_change(void)
{
	if (new.len == 0) {
		txn_delete(&m, LOCKS);
		return;
	}
	txn_put_always(&m, LOCKS, buf_slice(&new));
	txn_set_now(&m, LOCKS, second);
}

static void add_honest(void)
{
	add_proof();
	txn_if_exists(&m, INODE);
	add_change();
}

static int replace(void)
{
	add_honest();
	return send();
}

static void it_changes_only_its_own_shared_locks(void)
{
	const struct entry writer = {OTHER, EXCLUSIVE, .kind = POSIX, .start = 5, .end = 9},
			   delegation = {OTHER, EXCLUSIVE, .kind = DELEGATION},
			   waiter = {ME, SHARED, .kind = POSIX, .waits = true},
			   third = {THIRD, SHARED, .kind = FLOCK},
			   twin = {TWIN, SHARED, .kind = POSIX};
	const struct {
		struct entry old[4], new[4];
		int err;
		enum who ended;
	} rows[] = {
		{{}, {mine}, .err = 0},
		{{mine}, {}, .err = 0},
		{{theirs, mine, third}, {theirs, third}, .err = 0},
		{{writer}, {writer, mine}, .err = 0},
		{{writer}, {writer, {ME, SHARED, .kind = FLOCK, .end = 9}}, .err = 0},
		{{delegation}, {delegation, waiter}, .err = 0},
		{{theirs, third}, {third, mine}, .ended = OTHER},
		{{twin}, {}, .ended = TWIN},
		{{theirs}, {{OTHER, SHARED, .kind = POSIX, .end = 1}}, .err = ERR_ACCESS},
		{{theirs, third}, {}, .err = ERR_ACCESS},
		{{theirs, third}, {third, theirs}, .err = ERR_ACCESS},
		{{theirs}, {{OTHER, SHARED, .kind = POSIX, .waits = true}}, .err = ERR_ACCESS},
		{{}, {theirs}, .err = ERR_ACCESS},
		{{}, {twin}, .err = ERR_ACCESS},
		{{}, {{ME, EXCLUSIVE, .kind = POSIX}}, .err = ERR_ACCESS},
		{{}, {{ME, EXCLUSIVE, .kind = FLOCK, .waits = true}}, .err = ERR_ACCESS},
		{{}, {{ME, SHARED, .kind = DELEGATION}}, .err = ERR_ACCESS},
		{{}, {{ME, SHARED, .kind = 0}}, .err = ERR_ACCESS},
		{{}, {{ME, SHARED, .kind = POSIX, .start = 1}}, .err = ERR_ACCESS},
		{{writer}, {writer, {ME, SHARED, .kind = POSIX, .end = 5}}, .err = ERR_ACCESS},
		{{delegation}, {delegation, mine}, .err = ERR_ACCESS},
	};

	for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
		fill(&old, rows[i].old);
		fill(&new, rows[i].new);
		if (rows[i].ended == OTHER)
			new.data[1] = HOME_DIED;
		if (replace() != rows[i].err ||
		    (!rows[i].err && w.reader.ended != (rows[i].ended ? id_of(rows[i].ended) : 0)))
			CHECK_FAIL("row %zu", i);
	}
}

static void it_spoils_no_byte_of_a_record(void)
{
	/* The head's version, counts and spare bytes; a waiter's cycle, place and ticket. */
	static const size_t offsets[] = {0, 1, 2, 4, 6, 7, 16 + 2, 16 + 3, 16 + 47};

	add(&new, (struct entry){ME, SHARED, .kind = POSIX, .waits = true});
	for (size_t i = 0; i < sizeof(offsets) / sizeof(offsets[0]); i++) {
		CHECK_OK(replace());
		new.data[offsets[i]] ^= 0x81;
		CHECK_ERR(replace(), ERR_ACCESS);
		new.data[offsets[i]] ^= 0x81;
	}
}

static void it_keeps_the_flags_of_shared_memory_true(void)
{
	add(&old, theirs);
	old.data[1] = ONE_MOUNT;
	for (uint8_t flags = 0; flags < 4; flags++) {
		fill(&new, (struct entry[]){theirs, mine, {}});
		new.data[1] = flags;
		CHECK_INT_EQ(replace(), flags == ONE_MOUNT ? 0 : ERR_ACCESS);
		fill(&new, (struct entry[]){mine, {}});
		new.data[1] = flags;
		CHECK_INT_EQ(replace(), flags == (ONE_MOUNT | HOME_DIED) ? 0 : ERR_ACCESS);
	}
	buf_reset(&new);
	CHECK_OK(replace());
}

static void it_proves_the_old_record_and_the_inode(void)
{
	add(&new, mine);
	txn_if_exists(&m, INODE);
	add_change();
	CHECK_ERR(send(), ERR_ACCESS);
	add_proof();
	add_change();
	CHECK_ERR(send(), ERR_ACCESS);

	add(&old, mine);
	add(&old, theirs);
	old.len -= 56; /* a condition on the first entry alone */
	CHECK_ERR(replace(), ERR_ACCESS);
}

static void it_cannot_choose_the_tag(void)
{
	add(&new, mine);
	add_honest();
	m.mut_count--;
	CHECK_ERR(send(), ERR_ACCESS);
	add_honest();
	m.mut_count--;
	txn_set_u64(&m, LOCKS, second, 7);
	CHECK_ERR(send(), ERR_ACCESS);
}

static void nothing_else_comes_along(void)
{
	add(&new, mine);
	add_honest();
	txn_delete(&m, INODE);
	CHECK_ERR(send(), ERR_ACCESS);
	add_honest();
	txn_if_exists(&m, S(HEAD("\5", "\6", "I")));
	CHECK_ERR(send(), ERR_ACCESS);
	add_honest();
	txn_if_exists(&m, QUEUE); /* a second part */
	CHECK_ERR(send(), ERR_ACCESS);
	add_honest();
	m.claimant = id_of(ME);
	CHECK_ERR(send(), ERR_ACCESS);
	add_honest();
	CHECK_ERR(send_with(READER, (struct tsm_request){.client = id_of(ME), .lock = 1}),
		  ERR_ACCESS);
	add_honest();
	CHECK_ERR(send_with(READER, (struct tsm_request){}), ERR_ACCESS);
	txn_if_absent(&m, INODE);
	txn_delete(&m, INODE);
	CHECK_ERR(send(), ERR_ACCESS);
}

static void fill_both(uint32_t count, struct entry e)
{
	buf_reset(&old);
	buf_reset(&new);
	for (uint32_t i = 0; i < count; i++) {
		add(&old, e);
		add(&new, e);
	}
	add(&new, mine);
}

static void a_file_keeps_room_for_others(void)
{
	fill_both(KV_READER_FILE_LOCKS_MAX - 1, (struct entry){TWIN, SHARED, .kind = POSIX});
	CHECK_OK(replace());
	CHECK_TRUE(w.reader.count == 1 && w.reader.size == 1);
	fill_both(KV_READER_FILE_LOCKS_MAX, (struct entry){TWIN, SHARED, .kind = POSIX});
	CHECK_ERR(replace(), ERR_TOO_BIG);
	fill_both(KV_READER_FILE_FILL_MAX - 1, theirs);
	CHECK_OK(replace());
	fill_both(KV_READER_FILE_FILL_MAX, theirs);
	CHECK_ERR(replace(), ERR_TOO_BIG);
	add(&old, mine);
	add(&old, mine);
	CHECK_OK(replace()); /* an unlock */
	CHECK_INT_EQ(w.reader.count, 0);
}

/* ---- holds ---- */

static struct slice root_key(char kind, uint64_t ino, uint64_t session)
{
	uint8_t b[8];

	buf_reset(&key);
	buf_add(&key, QUEUE.p, KEY_KIND_AT);
	buf_add_u8(&key, kind);
	be64_put(b, ino);
	buf_add(&key, b, ino ? 8 : 0);
	be64_put(b, session);
	buf_add(&key, b, 8);
	return buf_slice(&key);
}

static int join_unseen(enum who who, uint64_t cursor, uint64_t cleaner)
{
	uint8_t b[16];

	le64_put(b, cursor);
	le64_put(b + 8, cleaner);
	txn_if_field_u64(&m, QUEUE, first, 5);
	txn_put_always(&m, root_key('M', 0, id_of(who)), slice_of(b, sizeof(b)));
	return send();
}

static int join(enum who who, uint64_t cursor, uint64_t cleaner)
{
	txn_add(&m, QUEUE, second, 1, false);
	return join_unseen(who, cursor, cleaner);
}

static void it_joins_at_the_head_and_takes_no_work(void)
{
	CHECK_OK(join(ME, 5, FS_CLEANER_OF_TENANT));
	CHECK_TRUE(w.reader.wakes_mounts);
	CHECK_ERR(join_unseen(ME, 5, FS_CLEANER_OF_TENANT), ERR_ACCESS);
	CHECK_ERR(join(ME, 4, FS_CLEANER_OF_TENANT), ERR_ACCESS);
	CHECK_ERR(join(ME, 6, FS_CLEANER_OF_TENANT), ERR_ACCESS);
	CHECK_ERR(join(ME, 5, 0), ERR_ACCESS);
	CHECK_ERR(join(TWIN, 5, FS_CLEANER_OF_TENANT), ERR_ACCESS);
	for (uint64_t cursor = 5; cursor <= 6; cursor++) {
		txn_if_field_min(&m, QUEUE, first, 5);
		txn_max(&m, root_key('M', 0, id_of(ME)), first, cursor);
		CHECK_INT_EQ(send(), cursor == 5 ? 0 : ERR_ACCESS);
	}
	txn_set_u64(&m, root_key('M', 0, id_of(ME)), second, 0);
	CHECK_ERR(send(), ERR_ACCESS);
	txn_delete(&m, root_key('M', 0, id_of(OTHER)));
	CHECK_ERR(send(), ERR_ACCESS);
}

static void it_leaves_the_queue_alone(void)
{
	txn_add(&m, QUEUE, first, 1, false);
	CHECK_ERR(send(), ERR_ACCESS);
	txn_add(&m, QUEUE, second, -1, false);
	CHECK_ERR(send(), ERR_ACCESS);
	txn_delete(&m, QUEUE);
	CHECK_ERR(send(), ERR_ACCESS);
	txn_delete(&m, root_key('Q', 0, 1));
	CHECK_ERR(send(), ERR_ACCESS);
	txn_delete_range(&m, root_key('M', 0, id_of(ME)), QUEUE);
	CHECK_ERR(send(), ERR_ACCESS);
}

static int hold(uint32_t pass, uint64_t session, size_t len)
{
	txn_put_always(&m, root_key('H', 7, session), slice_of("0123456789", len));
	return send_with(pass, (struct tsm_request){.client = kv_id_make(ME, pass)});
}

static void it_writes_only_its_own_holds(void)
{
	CHECK_OK(hold(READER, id_of(ME), 8));
	CHECK_TRUE(w.reader.count == 1 && w.reader.inodes[0] == 7 && !w.reader.wakes_mounts);
	CHECK_ERR(hold(READER, id_of(ME), 9), ERR_ACCESS);
	CHECK_ERR(hold(READER, id_of(OTHER), 8), ERR_ACCESS);
	CHECK_ERR(hold(WITHHELD, kv_id_make(ME, WITHHELD), 8), ERR_ACCESS);
	CHECK_ERR(hold(MIRROR, kv_id_make(ME, MIRROR), 8), ERR_ACCESS);
	txn_set_u64(&m, root_key('H', 7, id_of(ME)), first, 0);
	CHECK_OK(send());
	CHECK_INT_EQ(w.reader.count, 0);
	txn_set_u64(&m, root_key('H', 7, id_of(OTHER)), first, 0);
	CHECK_ERR(send(), ERR_ACCESS);
	txn_delete(&m, root_key('H', 7, id_of(ME))); /* the file would stay for ever */
	CHECK_ERR(send(), ERR_ACCESS);
}

/* ---- the ledger ---- */

static bool charge(uint64_t ino, uint32_t size, uint64_t now_ns)
{
	return kv_ledger_charge(&ledger, &(struct kv_reader_terms){.inodes = {ino}, 1, size}, 9,
				now_ns);
}

static void only_an_audit_after_the_request_gives_room(void)
{
	CHECK_TRUE(charge(1, KV_READER_ENTRIES_MAX / 2, 0));
	CHECK_TRUE(charge(1, 1, 5));
	CHECK_FALSE(kv_ledger_needs_audit(&ledger));
	CHECK_TRUE(charge(2, KV_READER_ENTRIES_MAX / 2, 0));
	CHECK_TRUE(kv_ledger_needs_audit(&ledger));
	CHECK_FALSE(charge(3, 1, 0));
	kv_ledger_correct(&ledger, ledger.lines, 0, KV_READER_SETTLED_NS + 4);
	CHECK_FALSE(charge(3, 1, 0));
	kv_ledger_correct(&ledger, ledger.lines, 0, KV_READER_SETTLED_NS + 5);
	CHECK_INT_EQ(ledger.sum, KV_READER_ENTRIES_MAX / 2);
	CHECK_TRUE(charge(3, 1, 0));
}

#define T(fn) CHECK_TEST_WITH(setup, teardown, fn)

static const struct check_test tests[] = {
	T(it_changes_only_its_own_shared_locks),
	T(it_spoils_no_byte_of_a_record),
	T(it_keeps_the_flags_of_shared_memory_true),
	T(it_proves_the_old_record_and_the_inode),
	T(it_cannot_choose_the_tag),
	T(nothing_else_comes_along),
	T(a_file_keeps_room_for_others),
	T(it_joins_at_the_head_and_takes_no_work),
	T(it_leaves_the_queue_alone),
	T(it_writes_only_its_own_holds),
	T(only_an_audit_after_the_request_gives_room),
};

CHECK_MAIN(tests)
