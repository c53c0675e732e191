/* A mount pushes blocks to a real node. Its connection passes for a link between machines. */
#include <stdio.h>

#include "fs/claim/claim.h"
#include "kv/client/client_internal.h"
#include "kv/client/pusher.h"
#include "net/round_trip.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_guest.h"
#include "tests/lib/wrap.h"

#define BLOCKS 24u /* of a chunk: no batch holds two */
#define CHUNK  ((size_t)BLOCKS * BLOCK_SIZE)
#define CHUNKS 3u
#define PLENTY (1ull << 40)

struct mount {
	struct kv_transport *transport;
	struct kv_client *client;
	struct fs *fs;
};

static struct kvf f;
static struct mount writer, reader;
static struct kv_transport real;
static struct fs_file *file;
static uint8_t data[CHUNKS * CHUNK];
static const struct fs_cred root;
static const struct fs_options strict, cache_close = {.cache_close = true},
				       cache_fsync = {.cache_fsync = true};

static struct wire {
	bool is_loopback, loses_pushes, loses_requests, is_narrow;
	bool holds;   /* large requests wait before they leave */
	bool is_full; /* for the second chunk only */
	size_t held, questions, blocks, packed, plain;
	struct net_conn *conn; /* of the last push */
} wire;

/* ---- the link ---- */

WRAP(uint64_t, net_conn_round_trip_ns, const struct net_conn *c UNUSED)
{
	return wire.is_loopback ? 0 : NS_PER_US;
}

typeof(net_send) __real_net_send;
WRAP(int, net_send, struct net_conn *c, uint8_t type, uint16_t flags, uint64_t id,
     const struct slice *parts, unsigned n)
{
	size_t bytes = 0;

	for (unsigned i = 0; i < n; i++)
		bytes += parts[i].len;
	if (type == KV_PUSH) {
		wire.blocks += bytes / BLOCK_SIZE;
		wire.conn = c;
	} else {
		wire.plain += bytes >= BLOCK_SIZE;
	}
	wire.questions += type == KV_IDENTITY;
	wire.packed += type == KV_PACKED;
	return type == KV_PUSH && wire.loses_pushes ? 0 : __real_net_send(c, type, flags, id, parts, n);
}

static bool is_released(struct kvf *k UNUSED, void *ctx UNUSED)
{
	return !wire.holds;
}

static bool has_second_chunk(const struct kv_request *q)
{
	for (const struct slice *s = q->parts; s < q->parts + q->part_count; s++)
		if (s->len >= CHUNK && memmem(s->p, s->len, data + CHUNK, BLOCK_SIZE))
			return true;
	return false;
}

/* No attempt times out, so that a busy machine changes no count. A mount with cache=fsync gets a full
 * volume, because it would wait 5 s for a full store. */
static int held_call(struct kv_transport *t, const char *address, const struct kv_request *q,
		     struct net_wait *w, struct buf *reply)
{
	if (q->type == KV_PUSH)
		return real.call_waiting(t, address, q, w, reply);
	if (q->push && wire.loses_requests) {
		wire.loses_requests = false;
		w->until_ns = 0; /* long overdue */
		CHECK_U64_EQ(w->overdue(w), 0);
		return ERR_TIMEOUT;
	}
	w->until_ns = env_mono_ns(loop_env(f.loop)) + KVF_DEADLINE_NS;
	if (q->push && wire.holds) {
		wire.held++;
		CHECK_TRUE(kvf_wait(&f, is_released, NULL));
	}
	if (!wire.is_full || !has_second_chunk(q))
		return real.call_waiting(t, address, q, w, reply);
	buf_reset(reply);
	kv_envelope_encode(reply, ERR_NOSPACE, 0, writer.client->layout.version,
			   slice_str(writer.fs->claims ? KV_OVER_QUOTA : ""));
	writer.client->full_until_ns = UINT64_MAX;
	return 0;
}

/* ---- mounts ---- */

static void start(struct mount *m, const struct fs_options *o)
{
	struct kv_client_config cfg = {.endpoints = f.nodes[1].address,
				       .env = loop_env(f.loop),
				       .fibers = loop_fibers(f.loop),
				       .timeout_ns = KVF_DEADLINE_NS,
				       .session = true};
	struct fs_backend b;
	struct msg why;

	CHECK_OK(kv_transport_net_new(f.loop, &m->transport));
	kv_transport_net_guard(m->transport, &f.guard);
	cfg.transport = m->transport;
	CHECK_OK(kv_client_open(&cfg, &m->client, &why));
	fs_backend_kv(&b, m->client, cfg.env, cfg.fibers);
	b.space = NULL;
	if (m == &reader)
		CHECK_OK(fs_format(&b, &root));
	CHECK_OK(fs_open(&b, o, &m->fs, &why));
}

static void stop(struct mount *m)
{
	fs_close(m->fs);
	kv_client_close(m->client);
	kv_transport_net_free(m->transport);
}

static void begin(const struct fs_options *o, struct wire how)
{
	static unsigned count;
	struct fs_attr dir, a;
	char name[16];

	wire = how;
	for (size_t i = 0; i < sizeof(data); i += sizeof(uint64_t))
		be64_put(data + i, env_random(loop_env(f.loop)));
	start(&writer, o);
	real = *writer.transport;
	writer.transport->call_waiting = held_call;
	snprintf(name, sizeof(name), "%u", count++);
	CHECK_OK(fs_mkdir(writer.fs, &root, FS_ROOT_INO, slice_str(name), 0755, &dir));
	if (o->cache_fsync) {
		writer.fs->claims->burst_end_ns = UINT64_MAX;
		writer.fs->claims->limits.idle_ns = KVF_DEADLINE_NS;
	}
	CHECK_OK(fs_create(writer.fs, &root, dir.ino, slice_str("f"), S_IFREG, FS_O_WRITE, &a, &file));
	CHECK_OK(fs_fsync(file));
}

static void put(size_t chunk)
{
	CHECK_OK(fs_write(file, chunk * CHUNK, slice_of(data + chunk * CHUNK, CHUNK), NULL));
}

/* Another mount finds exactly the first @chunks. */
static void end(size_t chunks)
{
	fs_ino ino = fs_file_ino(file);
	struct buf b = BUF_INIT;

	fs_file_close(file);
	CHECK_TRUE(TAILQ_EMPTY(&writer.client->aheads) && writer.client->window.ahead == 0);
	stop(&writer);
	CHECK_OK(fs_file_open(reader.fs, ino, FS_O_READ, &file));
	for (size_t i = 0; i <= chunks; i++) {
		CHECK_OK(fs_read(file, i * CHUNK, CHUNK, &b));
		CHECK_TRUE(slice_eq(buf_slice(&b), slice_of(data + i * CHUNK, i < chunks ? CHUNK : 0)));
	}
	fs_file_close(file);
	buf_release(&b);
}

static bool is_held(struct kvf *k UNUSED, void *ctx UNUSED)
{
	return wire.held > 0;
}

static bool has_decided(struct kvf *k UNUSED, void *ctx UNUSED)
{
	return !TAILQ_EMPTY(&writer.client->aheads) && !writer.client->ahead_timer.armed;
}

/* The request for @chunk is held, and the next chunk is announced. */
static void queue_two(size_t chunk)
{
	struct fs_claims *claims = writer.fs->claims;
	size_t before = wire.blocks;

	writer.client->has_pushed |= chunk == 0;
	wire.holds = true;
	put(chunk);
	if (!claims)
		fs_hurry(writer.fs);
	CHECK_TRUE(kvf_wait(&f, is_held, NULL));
	writer.client->window.done = wire.is_narrow ? 0 : PLENTY;
	if (claims)
		claims->queue.rate = PLENTY;
	put(chunk + 1);
	if (claims)
		put(chunk + 1); /* opens a third batch */
	else
		fs_hurry(writer.fs);
	CHECK_TRUE(kvf_wait(&f, has_decided, NULL));
	CHECK_U64_EQ(wire.blocks - before, wire.is_narrow ? 0 : BLOCKS);
}

static int release(void)
{
	wire.holds = false;
	return fs_fsync(file);
}

static void check_sent(size_t pushed_chunks, size_t packed, size_t plain)
{
	CHECK_U64_EQ(wire.blocks, pushed_chunks * BLOCKS);
	CHECK_U64_EQ(wire.packed, packed);
	CHECK_U64_EQ(wire.plain, plain);
}

/* ---- cases ---- */

static void the_first_large_write_is_pushed(void)
{
	begin(&strict, (struct wire){0});
	put(0);
	check_sent(1, 1, 0);
	CHECK_U64_EQ(wire.questions, 1);
	end(1);
}

static void loopback_has_no_pushes(void)
{
	begin(&strict, (struct wire){.is_loopback = true});
	put(0);
	check_sent(0, 0, 1);
	CHECK_U64_EQ(wire.questions, 0);
	end(1);
}

static void a_request_without_its_blocks_is_repeated_plain(void)
{
	begin(&strict, (struct wire){.loses_pushes = true});
	put(0);
	check_sent(1, 1, 1);
	wire.loses_pushes = false;
	put(1);
	check_sent(2, 2, 1);
	end(2);
}

static void a_lost_request_is_repeated_plain(void)
{
	begin(&strict, (struct wire){.loses_requests = true});
	put(0);
	check_sent(0, 0, 1);
	end(1);
}

static void each_batch_travels_once(const struct fs_options *o, struct wire how)
{
	size_t batches = o->cache_fsync ? 3 : 2;

	begin(o, how);
	queue_two(0);
	CHECK_OK(release());
	check_sent(batches, batches, 0);
	end(2);
}

static void a_batch_without_space_leaves_a_prefix(const struct fs_options *o)
{
	begin(o, (struct wire){0});
	put(0);
	CHECK_OK(fs_fsync(file));
	queue_two(1);
	wire.is_full = true;
	CHECK_TRUE(release() == (o->cache_fsync ? ERR_IO : ERR_NOSPACE));
	check_sent(2, 1, 0);
	end(1);
}

static void a_write_to_a_pushed_batch_counts(void)
{
	begin(&cache_close, (struct wire){0});
	queue_two(0);
	data[CHUNK + 1]++;
	CHECK_OK(fs_write(file, CHUNK + 1, slice_of(data + CHUNK + 1, 1), NULL));
	CHECK_OK(release());
	end(2);
}

static bool has_asked_again(struct kvf *k UNUSED, void *ctx UNUSED)
{
	struct fs_attr a;

	CHECK_OK(fs_getattr(writer.fs, FS_ROOT_INO, &a));
	return wire.questions > 1;
}

/* The first batch gets the ids that the second had on the old connection. */
static void ids_end_with_their_connection(void)
{
	begin(&cache_close, (struct wire){0});
	queue_two(0);
	net_close(wire.conn);
	CHECK_TRUE(kvf_wait(&f, has_asked_again, NULL));
	CHECK_OK(release());
	check_sent(3, 2, 0);
	end(2);
}

static void story(struct kvf *k)
{
	CHECK_OK(kvf_create(k, 1));
	start(&reader, &strict);
	the_first_large_write_is_pushed();
	loopback_has_no_pushes();
	a_request_without_its_blocks_is_repeated_plain();
	a_lost_request_is_repeated_plain();
	each_batch_travels_once(&cache_close, (struct wire){0});
	each_batch_travels_once(&cache_fsync, (struct wire){0});
	each_batch_travels_once(&cache_close, (struct wire){.is_narrow = true});
	a_batch_without_space_leaves_a_prefix(&cache_close);
	a_batch_without_space_leaves_a_prefix(&cache_fsync);
	a_write_to_a_pushed_batch_counts();
	ids_end_with_their_connection();
	stop(&reader);
}

static void pushes(void)
{
	kvf_open(&f, 1, NULL);
	kvf_run(&f, story);
	kvf_close(&f);
}

static const struct check_test tests[] = {
	CHECK_TEST(pushes),
};

CHECK_MAIN(tests)
