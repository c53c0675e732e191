/* What listings and the lookups after them cost, in requests and grants, against a real node. */
#include <stdio.h>
#include <sys/stat.h>

#include "base/mem.h"
#include "fs/fs.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_guest.h"

#define SMALL	     1000u
#define LARGE	     140000u /* twice the client's window */
#define LEASE_BYTES  (256u << 20)
#define NAME_BYTES   120u /* in the client's memory, at most */
#define PAGE	     128u /* as the kernel asks for them */

struct mount {
	struct kv_transport *transport;
	struct kv_client *client;
	struct fs *fs;
};

struct listing {
	uint32_t *numbers; /* of the names, in their order */
	uint32_t count, page_end;
	uint64_t cookie;
};

static struct kvf f;
static struct mount m;
static struct listing listing;
static const struct fs_cred root;

static void start(const struct fs_options *o)
{
	struct kv_client_config cfg = {.endpoints = f.nodes[1].address,
				       .env = loop_env(f.loop),
				       .fibers = loop_fibers(f.loop),
				       .timeout_ns = KVF_DEADLINE_NS,
				       .lease_bytes = LEASE_BYTES,
				       .session = true};
	struct fs_backend b;
	struct msg why;

	CHECK_OK(kv_transport_net_new(f.loop, &m.transport));
	kv_transport_net_guard(m.transport, &f.guard);
	cfg.transport = m.transport;
	CHECK_OK(kv_client_open(&cfg, &m.client, &why));
	fs_backend_kv(&b, m.client, cfg.env, cfg.fibers);
	b.space = NULL;
	(void)fs_format(&b, &root);
	CHECK_OK(fs_open(&b, o, &m.fs, &why));
}

static void stop(void)
{
	fs_close(m.fs);
	kv_client_close(m.client);
	kv_transport_net_free(m.transport);
}

static struct kv_client_stats stats(void)
{
	struct kv_client_stats s;

	kv_client_stats_get(m.client, &s);
	return s;
}

static struct slice name_of(uint32_t number)
{
	static char name[16];

	(void)snprintf(name, sizeof(name), "%u", number);
	return slice_str(name);
}

static fs_ino fill(uint32_t count)
{
	struct fs_attr dir;

	start(&(struct fs_options){.cache_fsync = true, .no_spread = true});
	CHECK_OK(fs_mkdir(m.fs, &root, FS_ROOT_INO, name_of(count), 0755, &dir));
	for (uint32_t i = 0; i < count; i++)
		CHECK_OK(fs_mknod(m.fs, &root, dir.ino, name_of(i), S_IFREG, 0, NULL));
	stop();
	return dir.ino;
}

static bool take(void *ctx, const struct fs_dirent *d)
{
	uint32_t number = 0;

	(void)ctx;
	if (listing.count == listing.page_end)
		return false;
	listing.cookie = d->cookie;
	for (size_t i = 0; i < d->name.len; i++)
		number = 10 * number + (uint32_t)(d->name.p[i] - '0');
	if (d->name.p[0] != '.')
		listing.numbers[listing.count++] = number;
	return true;
}

/* A cold mount lists the directory. */
static void list(fs_ino dir, uint32_t count)
{
	start(&(struct fs_options){.noatime = true});
	listing = (struct listing){.numbers = listing.numbers};
	while (listing.count == listing.page_end) {
		listing.page_end = listing.count + PAGE < LARGE ? listing.count + PAGE : LARGE + 1;
		CHECK_OK(fs_readdir(m.fs, dir, listing.cookie, false, take, NULL));
	}
	CHECK_U64_EQ(listing.count, count);
}

/* Returns the requests. Each lease that lapses on a busy machine adds one. */
static uint64_t look_up(fs_ino dir, uint32_t count, bool in_order)
{
	uint64_t before = stats().reads;
	struct fs_attr a;

	for (uint32_t i = 0; i < count; i++)
		CHECK_OK(fs_lookup(m.fs, dir, name_of(in_order ? listing.numbers[i] : i), &a));
	return stats().reads - before;
}

static void inodes_come_in_batches_and_only_when_needed(fs_ino dir)
{
	for (int in_order = 0; in_order <= 1; in_order++) {
		list(dir, SMALL);
		CHECK_TRUE(stats().lease_objects < 100);
		CHECK_TRUE(look_up(dir, SMALL, in_order) < SMALL / 25);
		stop();
	}
}

static void a_large_directory_is_a_moving_window(fs_ino dir)
{
	list(dir, LARGE);
	CHECK_TRUE(stats().reads < LARGE / 500);
	CHECK_TRUE(stats().lease_objects < 500);
	CHECK_TRUE(stats().lease_bytes < (uint64_t)100000 * NAME_BYTES);
	CHECK_TRUE(look_up(dir, LARGE / 2, true) < LARGE / 100); /* as tar does */
	stop();
}

static void story(struct kvf *k)
{
	CHECK_OK(kvf_create(k, 1));
	inodes_come_in_batches_and_only_when_needed(fill(SMALL));
	a_large_directory_is_a_moving_window(fill(LARGE));
}

static void listings(void)
{
	listing.numbers = mem_must_alloc(sizeof(*listing.numbers) * (LARGE + 1));
	kvf_open(&f, 1, NULL);
	kvf_run(&f, story);
	kvf_close(&f);
	mem_free(listing.numbers);
}

static const struct check_test tests[] = {
	CHECK_TEST(listings),
};

CHECK_MAIN(tests)
