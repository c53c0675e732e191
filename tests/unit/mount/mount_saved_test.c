/* The whole shared state that a real server has left for its successor (tests/stores/README.md). Each
 * load runs in a process of its own, because a server never cleans up after one. */
#include "mount/handover/mount_saved.h"

#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "fs/fs_internal.h"
#include "mount/cache/mount_pages.h"
#include "mount/handover/mount_takeover.h"
#include "mount/mount_calls.h"
#include "mount/views/mount_views.h"
#include "tests/lib/check.h"
#include "tests/lib/forked.h"

#define EMBED(name, file)                                                                          \
	__asm__(".pushsection .rodata\n" #name ": .incbin \"tests/stores/" file "\"\n" #name       \
		"_end:\n.popsection");                                                             \
	extern const uint8_t name[] __attribute__((visibility("hidden")));                         \
	extern const uint8_t name##_end[] __attribute__((visibility("hidden")))
EMBED(state1, "mount1.state");
EMBED(state2, "mount2.state");
EMBED(state070, "mount-0.7.0.state");

static const struct mount_options options = {.data_cache_mib = 4, .txn_max = 1};
static const struct mount_config cfg = {.options = &options};
static struct msg message;
static struct mount mt;
static struct buf saved;
static struct slice fs_part;
static const uint8_t *opened;

static void open_state(const uint8_t *bytes, const uint8_t *end)
{
	int fd = memfd_create("state", MFD_CLOEXEC);
	size_t size = (uintptr_t)end - (uintptr_t)bytes;

	opened = bytes;
	CHECK_U64_EQ(write(fd, bytes, size), size);
	CHECK_OK(handover_state_open(fd, &mt.state, &message));
	memset(&mt.state->head->lock, 0, sizeof(mt.state->head->lock)); /* it is the C library's */
	CHECK_OK(handover_state_lock(mt.state));
	CHECK_INT_EQ(mt.state->head->phase, HANDOVER_SAVED);
	CHECK_OK(handover_state_load(mt.state, &saved));
}

static void setup(void)
{
	open_state(state1, state1_end);
}

static void setup_2(void)
{
	open_state(state2, state2_end);
}

static void setup_0_7_0(void)
{
	open_state(state070, state070_end);
}

static void teardown(void)
{
	handover_state_free(mt.state);
	buf_release(&saved);
}

static int load(void)
{
	mt.cfg = &cfg;
	mt.msg = &message;
	CHECK(loop_new(&mt.loop, &message) == 0);
	mt.backend = (struct fs_backend){.env = loop_env(mt.loop), .fibers = loop_fibers(mt.loop)};
	mt.fs = fs__new(&mt.backend, &(struct fs_options){0});
	mt.inodes = mount__inodes_new();
	mount__requests_init(&mt);
	mount__calls_new(&mt);
	mount__pages_init(&mt);
	mount__views_new(&mt);
	mount__handles_adopt(&mt);
	mount__slots_adopt(&mt);
	return mount__load(&mt, buf_slice(&saved), &fs_part);
}

static void exit_with_load(void *ctx)
{
	(void)ctx;
	_exit(-load());
}

static int run(void (*body)(void *ctx))
{
	char text[2048];
	int status = forked(body, NULL, text, sizeof(text));

	CHECK_STR_EQ(text, "");
	return -status;
}

static void seal(void)
{
	be32_put(saved.data + saved.len - 4, crc32c(0, saved.data, saved.len - 4));
}

/* What the case a_late_successor of mount_upgrade.sh has built. */
static void check_contents(void *ctx)
{
	const struct mount_request *waiter;
	const struct mount_pages *p;
	unsigned kinds[HANDOVER_CHANNEL + 1] = {0};
	const uint8_t *copy;
	size_t len;

	(void)ctx;
	CHECK(load() == 0);
	CHECK(fs_saved_check(mt.fs, fs_part, &message) == ERR_STALE); /* sound, but of another store */
	CHECK(mt.state->head->top == FS_ROOT_INO && strcmp(mt.state->head->control_dir, ".paxfs") == 0);
	CHECK(((struct fuse_in_header *)mt.state->head->init)->opcode == FUSE_INIT);
	for (struct mount_handle *h = NULL; (h = mount__handle_next(&mt, h)) != NULL;)
		kinds[h->shared->kind] += h->object != NULL;
	CHECK(kinds[HANDOVER_FILE] == 4 && kinds[HANDOVER_DIR] == 1 && kinds[HANDOVER_CHANNEL] == 1);
	CHECK(S_ISDIR(mt.root.last.mode) && mt.lock_users);
	CHECK(mount__snapshot_named(&mt, "first")->nodes && mount__snapshot_named(&mt, "first")->slot);

	waiter = TAILQ_FIRST(&mt.pause.parked);
	CHECK(waiter->waited && mount__slot_request(&mt, waiter->slot)->opcode == FUSE_SETLKW);
	p = mount__pages_of(&mt, mount__slot_request(&mt, waiter->slot)->nodeid);
	CHECK(p->opens == 2 && p->mappers == 1 && p->fills.count > 0);
	/* 0.7.0 has dropped the answer, because its thread has opened another file since. */
	CHECK(TAILQ_EMPTY(&p->answers) == (opened != state1));
	CHECK(p->inode->filled && p->inode->lookups > 0 && p->inode->size_max == 8);
	CHECK(strcmp(busy_find(&mt.calls->busy, p->ino)->name, "late") == 0);
	copy = block_cache_get(&mt.copies, p->ino, 0, 0, &len);
	CHECK(copy && memcmp(copy, "........", 9) == 0);
	CHECK(mount__hash_matches(&mt.hashes, p->ino, 0, slice_str("........")));
	_exit(0);
}

static void version_1_loads(void)
{
	CHECK_OK(run(check_contents));
}

static void version_2_loads(void)
{
	CHECK_INT_EQ(saved.data[0], 2);
	CHECK_OK(run(check_contents));
}

static void the_state_of_0_7_0_loads(void)
{
	CHECK_OK(run(check_contents));
}

/* ---- a further upgrade ---- */

static struct mount_pages *open_file(void)
{
	const struct mount_request *waiter = TAILQ_FIRST(&mt.pause.parked);

	return mount__pages_of(&mt, mount__slot_request(&mt, waiter->slot)->nodeid);
}

static void upgrade(void)
{
	struct handover_state *state = mt.state;
	struct buf next = BUF_INIT;

	mount__save(&mt, fs_part, &next);
	saved = next;
	memset(&mt, 0, sizeof(mt));
	mt.state = state;
	CHECK(load() == 0);
}

static void upgrade_unchanged(void *ctx)
{
	struct buf before = saved;
	int surplus[256] = {0}; /* of each byte, because the order of open files may change */

	(void)ctx;
	CHECK(load() == 0);
	upgrade();
	CHECK(saved.len == before.len);
	for (size_t i = 0; i < saved.len - 4; i++) {
		surplus[saved.data[i]]++;
		surplus[before.data[i]]--;
	}
	for (unsigned i = 0; i < 256; i++)
		CHECK(surplus[i] == 0);
	_exit(0);
}

static void a_successor_saves_all_that_it_has_loaded(void)
{
	CHECK_OK(run(upgrade_unchanged));
}

static void upgrade_without_copies(void *ctx)
{
	(void)ctx;
	CHECK(load() == 0);
	mt.features.large_folios = true;
	block_cache_clear(&mt.copies);
	upgrade();
	CHECK(mount__hash_matches(&mt.hashes, open_file()->ino, 0, slice_str("........")));
	_exit(0);
}

static void large_folios_keep_their_hashes(void)
{
	CHECK_OK(run(upgrade_without_copies));
}

struct field {
	const char *name; /* NULL: the list has ended */
	uint8_t *bytes;
	size_t size;
};
#define FIELD(member) {#member, (uint8_t *)&(member), sizeof(member)}

static struct field field_at(unsigned index)
{
	struct mount_pages *p = open_file();
	struct mount_inode *e = p->inode;
	struct fs_attr *root = &mt.root.last;
	const struct field all[] = {
		FIELD(mt.root.old),
		FIELD(mt.pages.no_handles),
		FIELD(mt.views->nonce),
		FIELD(mt.views->started_s),
		FIELD(mt.views->snapshots.version),
		FIELD(mt.views->snapshots.last_position),
		FIELD(mt.calls->digest.instance),
		FIELD(mt.calls->started_ns),
		FIELD(root->ino),
		FIELD(root->mode),
		FIELD(root->nlink),
		FIELD(root->uid),
		FIELD(root->gid),
		FIELD(root->size),
		FIELD(root->blocks),
		FIELD(root->atime_ns),
		FIELD(root->mtime_ns),
		FIELD(root->ctime_ns),
		FIELD(e->lookups),
		FIELD(e->version),
		FIELD(e->size_min),
		FIELD(e->size_max),
		FIELD(e->mtime_ns),
		FIELD(e->mode),
		FIELD(e->uid),
		FIELD(e->gid),
		FIELD(e->filled),
		FIELD(e->uncopied),
		FIELD(p->reads_pages),
		FIELD(p->atime_due),
		FIELD(p->lost_privileges),
		FIELD(p->outsider),
		FIELD(p->stale.to),
		FIELD(p->stale.from),
		FIELD(p->cutter),
		FIELD(p->sync_err),
		FIELD(p->fills.count),
		FIELD(p->fills.at_answer),
		FIELD(p->fills.at_writer),
		FIELD(p->fills.writer),
		FIELD(p->fills.last[MOUNT_FILLS - 1].to),
		FIELD(p->fills.last[MOUNT_FILLS - 1].from),
		{0},
	};

	return all[index];
}

/* Inverts one field after the other. Most of them are 0 in the stored states. */
static void upgrade_after_each_change(void *ctx)
{
	struct field f;

	(void)ctx;
	CHECK(load() == 0);
	for (unsigned i = 0; (f = field_at(i)).name; i++) {
		uint8_t expected[sizeof(uint64_t)];

		for (size_t at = 0; at < f.size; at++)
			expected[at] = f.bytes[at] ^= f.size == sizeof(bool) ? 1 : 0xff;
		upgrade();
		if (memcmp(field_at(i).bytes, expected, f.size) != 0)
			(void)fprintf(stderr, "%s is lost\n", f.name);
	}
	_exit(0);
}

static void each_field_reaches_the_successor(void)
{
	CHECK_OK(run(upgrade_after_each_change));
}

/* ---- bad states ---- */

static void a_later_version_is_refused(void)
{
	saved.data[0] = MOUNT_SAVED_VERSION + 1;
	CHECK_ERR(run(exit_with_load), ERR_UNSUPPORTED);
}

static void the_checksum_finds_a_flipped_bit(void)
{
	saved.data[saved.len / 2] ^= 1;
	CHECK_ERR(run(exit_with_load), ERR_CORRUPT);
}

static void the_tables_must_agree(void)
{
	struct handover_handle *h = handover_state_handle(mt.state, HANDOVER_CHUNK_HANDLES - 1);

	h->kind = HANDOVER_FILE;
	CHECK_ERR(run(exit_with_load), ERR_CORRUPT);
	h->kind = HANDOVER_FREE;
	mount__slot_request(&mt, HANDOVER_CHUNK_SLOTS - 1)->unique = 2;
	CHECK_ERR(run(exit_with_load), ERR_CORRUPT);
}

/* These two forge the checksum. */
static void a_cut_state_is_refused(void)
{
	while (saved.len > 0) {
		saved.len -= saved.len / 16 + 1;
		if (saved.len > 4)
			seal();
		CHECK_ERR(run(exit_with_load), ERR_CORRUPT);
	}
}

static void no_damage_crashes_the_loader(void)
{
	unsigned refused = 0;

	for (size_t at = 1; at < saved.len - 4; at += 3) {
		uint8_t was = saved.data[at];
		int err;

		if (be32_get(saved.data + at) == 0) /* most of a page */
			continue;
		saved.data[at] = at % 2 ? was ^ 1 : 0x7f;
		seal();
		err = run(exit_with_load);
		CHECK_TRUE(err == 0 || err == ERR_CORRUPT);
		refused += err != 0;
		saved.data[at] = was;
	}
	CHECK_TRUE(refused > 20);
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, version_1_loads),
	CHECK_TEST_WITH(setup_2, teardown, version_2_loads),
	CHECK_TEST_WITH(setup_0_7_0, teardown, the_state_of_0_7_0_loads),
	CHECK_TEST_WITH(setup, teardown, a_successor_saves_all_that_it_has_loaded),
	CHECK_TEST_WITH(setup, teardown, large_folios_keep_their_hashes),
	CHECK_TEST_WITH(setup, teardown, each_field_reaches_the_successor),
	CHECK_TEST_WITH(setup, teardown, a_later_version_is_refused),
	CHECK_TEST_WITH(setup, teardown, the_checksum_finds_a_flipped_bit),
	CHECK_TEST_WITH(setup, teardown, the_tables_must_agree),
	CHECK_TEST_WITH(setup, teardown, a_cut_state_is_refused),
	CHECK_TEST_WITH(setup, teardown, no_damage_crashes_the_loader),
};
CHECK_MAIN(tests)
