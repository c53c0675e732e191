/* TLS connections whose bulk data goes through workers. Both ends share one loop. */
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/stack_signal.h"
#include "net/conn_private.h"
#include "net/frame.h"
#include "tests/lib/check.h"
#include "tests/lib/guard_fixture.h"

#define KIB    1024u
#define MIB    (1024u * KIB)
#define SHIFTS 4096u

static uint8_t noise[FRAME_BODY_MAX + SHIFTS];

static struct end {
	struct net_conn *conn;
	unsigned sent, frames, shared, opens, closes, trickles;
	int err;
} client, server;

static struct slice body_of(unsigned number, size_t size)
{
	return slice_of(noise + number % SHIFTS, size);
}

static int send_next(struct end *e, size_t size)
{
	struct slice body = body_of(e->sent, size);
	int err = net_send(e->conn, 1, 0, e->sent, &body, 1);

	e->sent += !err;
	return err;
}

static void on_open(void *ctx, struct net_conn *c)
{
	struct end *e = ctx;

	e->conn = c;
	e->opens++;
	net_conn_admit(c);
}

static void on_frame(void *ctx, struct net_conn *c, const struct net_frame *f)
{
	struct end *e = ctx;

	CHECK_INT_EQ(gettid(), getpid());
	CHECK_PTR_EQ(c, e->conn);
	CHECK_INT_EQ(f->id, e->frames);
	CHECK_TRUE(slice_eq(f->body, body_of(e->frames++, f->body.len)));
	e->shared += net_frame_memory(c, f->body) != NULL;
}

static void on_close(void *ctx, struct net_conn *c, int err)
{
	struct end *e = ctx;

	if (e->conn == c)
		e->conn = NULL;
	e->closes++;
	e->err = err;
}

static void on_trickle(void *ctx, struct net_conn *c)
{
	(void)c;
	((struct end *)ctx)->trickles++;
}

static void connect_at(const char *address)
{
	struct net_handler h = {&server, on_open, on_frame, on_close, on_trickle, &guarded.server};

	net_peer_free(guarded.peer);
	net_fix_stop_server();
	client = server = (struct end){0};
	CHECK_OK(net_listen(fix.loop, address, &h, &fix.server, NULL));
	h.ctx = &client;
	h.guard = &guarded.client;
	CHECK_OK(net_peer_new(fix.loop, net_listener_address(fix.server), &h, &guarded.peer));
	guard_fix_await(&server.opens, 1);
}

static void setup(void)
{
	if (!noise[1])
		for (uint32_t i = 0; i < sizeof(noise); i++)
			noise[i] = (uint8_t)(i * 2654435761u >> 24);
	guard_fix_setup_tls();
	CHECK_OK(net_use_workers(fix.loop));
	connect_at("127.0.0.1:0");
}

static void await_frames(void)
{
	guard_fix_await(&server.frames, client.sent);
	guard_fix_await(&client.frames, server.sent);
}

static void run_turn(void)
{
	guard_fix_await(&server.opens, 0);
}

#define RUN_UNTIL(condition)                                                                       \
	for (uint64_t end_ns = net_fix_now() + NET_FIX_LIMIT_NS; !(condition); run_turn())         \
	CHECK_TRUE(net_fix_now() < end_ns)

/* ---- jobs that keep all workers busy ---- */

static struct blocker {
	struct offload_job job;
	sigset_t blocked;
} blockers[OFFLOAD_THREADS];
static sem_t began, may_end;

static void block(struct offload_job *j)
{
	pthread_sigmask(SIG_SETMASK, NULL, &container_of(j, struct blocker, job)->blocked);
	sem_post(&began);
	sem_wait(&may_end);
}

static void hold_workers(void)
{
	sem_init(&began, 0, 0);
	sem_init(&may_end, 0, 0);
	for (unsigned i = 0; i < OFFLOAD_THREADS; i++) {
		blockers[i].job = (struct offload_job){.run = block};
		offload_start(hub_of(fix.loop)->offload, &blockers[i].job);
		sem_wait(&began);
	}
}

static void release_workers(void)
{
	for (unsigned i = 0; i < OFFLOAD_THREADS; i++)
		sem_post(&may_end);
	for (unsigned i = 0; i < OFFLOAD_THREADS; i++)
		offload_finish(&blockers[i].job);
}

/* ---- tests ---- */

static void frames_keep_their_order_in_both_directions(void)
{
	static const size_t sizes[] = {0, MIB, 9, 127 * KIB, 128 * KIB, 208 * KIB, 1, 2 * MIB, 5000};
	struct net_stats before, after;

	net_stats_get(&before);
	CHECK_OK(send_next(&client, FRAME_BODY_MAX));
	for (unsigned i = 0; i < 45; i++) {
		CHECK_OK(send_next(&client, sizes[i % 9] + i));
		CHECK_OK(send_next(&server, sizes[i * 2 % 9]));
		if (i % 4 == 0)
			guard_fix_await(&client.frames, i / 2);
	}
	await_frames();
	CHECK_INT_EQ(client.shared, 25);
	RUN_UNTIL(net_conn_unsent(client.conn) + net_conn_unsent(server.conn) == 0);
	net_stats_get(&after);
	CHECK_INT_EQ(after.frames_in - before.frames_in, 91);
	CHECK_INT_EQ(after.bytes_out - before.bytes_out, after.bytes_in - before.bytes_in);
}

static void only_bulk_data_waits_for_a_worker(void)
{
	hold_workers();
	CHECK_OK(send_next(&client, 100 * KIB));
	CHECK_OK(send_next(&server, 1));
	await_frames();
	CHECK_OK(send_next(&client, MIB));
	run_turn();
	CHECK_OK(send_next(&server, 1));
	RUN_UNTIL(client.conn->tunnel->paused);
	CHECK_INT_EQ(net_conn_unsent(client.conn), MIB + FRAME_HEADER_SIZE);
	CHECK_TRUE(net_conn_delivered(client.conn) <= 100 * KIB + FRAME_HEADER_SIZE);
	release_workers();
	await_frames();
}

static void small_and_large_batches_keep_their_order_on_the_stream(void)
{
	hold_workers();
	for (unsigned i = 0; i < 4; i++) {
		CHECK_OK(send_next(&client, i % 2 ? 1 : MIB));
		run_turn();
		tunnel_drain(client.conn->tunnel);
	}
	release_workers();
	RUN_UNTIL(server.frames == 4 || server.closes);
	CHECK_INT_EQ(server.closes, 0);
}

static void a_busy_worker_stops_the_reads(void)
{
	struct net_stats before, after;

	hold_workers();
	net_stats_get(&before);
	CHECK_OK(send_next(&client, 4 * MIB));
	tunnel_drain(client.conn->tunnel);
	RUN_UNTIL(server.conn->tunnel->job.active);
	for (unsigned i = 0; i < 100; i++)
		run_turn();
	net_stats_get(&after);
	CHECK_TRUE(after.bytes_in - before.bytes_in <= MIB + 2 * HUB_BUF_SIZE);
	release_workers();
	await_frames();
}

static void a_reader_that_stops_fills_a_bounded_queue(void)
{
	char address[64];

	/* TCP would give up after 5 s. */
	snprintf(address, sizeof(address), "unix:/tmp/paxfs-offload-%d", getpid());
	connect_at(address);
	unlink(address + strlen("unix:"));
	stream_pause(server.conn->stream);
	while (client.sent < 80 && send_next(&client, MIB) == 0)
		RUN_UNTIL(tunnel_queued(client.conn->tunnel) == 0);
	CHECK_TRUE(client.sent >= 63 && client.sent < 80);
	CHECK_TRUE(net_conn_delivered(client.conn) <= 5 * MIB);
	stream_resume(server.conn->stream);
	await_frames();
	RUN_UNTIL(net_conn_delivered(client.conn) == net_conn_sent(client.conn));
}

/* Takes the records of the client's next frame out of the server's socket. */
static void record_frame(size_t size, struct buf *wire)
{
	uint8_t bytes[16 * KIB];

	stream_pause(server.conn->stream);
	CHECK_OK(send_next(&client, size));
	for (bool has_arrived = false; !has_arrived; run_turn()) {
		has_arrived = net_conn_delivered(client.conn) == net_conn_sent(client.conn);
		for (ssize_t n; (n = read(conn_fd(server.conn), bytes, sizeof(bytes))) > 0;)
			buf_add(wire, bytes, n);
	}
	stream_resume(server.conn->stream);
}

static void replay(struct buf *wire, size_t size)
{
	uint8_t *at;

	CHECK_OK(stream_reserve(client.conn->stream, size, &at));
	memcpy(at, wire->data, size);
	buf_consume(wire, size);
}

static void bytes_that_gather_for_a_worker_still_trickle(void)
{
	struct buf wire = BUF_INIT;

	record_frame(MIB, &wire);
	replay(&wire, 3 * TLS_RECORD_SIZE_MAX); /* the loop decrypts only the first record */
	RUN_UNTIL(server.conn->tunnel->in.buf.len > 0);
	CHECK_INT_EQ(server.conn->tunnel->in.buf.len, TLS_RECORD_SIZE_MAX);
	server.trickles = 0;
	server.conn->partial_ns -= NS_PER_S;
	replay(&wire, 100);
	guard_fix_await(&server.trickles, 1);
	replay(&wire, wire.len);
	await_frames();
	buf_release(&wire);
}

static void a_damaged_record_ends_the_connection(void)
{
	struct buf wire = BUF_INIT;

	record_frame(MIB, &wire);
	CHECK_NOT_NULL(wire.data);
	wire.data[MIB / 2] ^= 1;
	replay(&wire, wire.len);
	guard_fix_await(&server.closes, 1);
	CHECK_ERR(server.err, ERR_PROTO);
	CHECK_INT_EQ(server.frames, 0);
	buf_release(&wire);
}

static void a_close_sends_the_bytes_of_unfinished_jobs(void)
{
	for (unsigned stage = 0; stage < 3; stage++) { /* gathered, being encrypted, being written */
		connect_at("127.0.0.1:0");
		CHECK_OK(setsockopt(conn_fd(client.conn), SOL_SOCKET, SO_SNDBUF, &(int){MIB},
				    sizeof(int)));
		hold_workers();
		CHECK_OK(send_next(&client, OFFLOAD_BYTES_MIN));
		if (stage >= 1)
			run_turn();
		if (stage == 2) {
			tunnel_drain(client.conn->tunnel);
			run_turn();
			CHECK_TRUE(stream_queued(client.conn->stream) > OFFLOAD_BYTES_MIN);
		}
		CHECK_INT_EQ(net_conn_delivered(client.conn), 0);
		CHECK_OK(send_next(&client, 10));
		net_peer_free(guarded.peer);
		guarded.peer = NULL;
		release_workers();
		guard_fix_await(&server.closes, 1);
		CHECK_INT_EQ(server.frames, 2);
	}
}

static void no_frame_follows_a_close_at_any_moment(void)
{
	for (unsigned round = 0; round < 18; round++) {
		unsigned frames;

		connect_at("127.0.0.1:0");
		for (unsigned i = 0; i < 12; i++)
			CHECK_OK(send_next(i % 2 ? &client : &server, 600 * KIB));
		guard_fix_await(round % 2 ? &client.frames : &server.frames, round / 3);
		frames = server.frames;
		if (round % 3 == 0)
			net_close(server.conn);
		else if (round % 3 == 1)
			stream_break(server.conn->stream, ERR_IO);
		else
			net_fix_stop_server();
		guard_fix_await(&client.closes, 1);
		CHECK_ERR(client.err, ERR_CLOSED);
		CHECK_INT_EQ(server.frames, frames);
	}
}

static void send_lent(struct counted *memory, size_t size)
{
	const struct slice parts[] = {body_of(client.sent, 7), {0},
				      slice_of(memory->buf.data + client.sent + 7, size)};

	net_lend(fix.loop, memory);
	CHECK_OK(net_send(client.conn, 1, 0, client.sent++, parts, 3));
	CHECK_OK(send_next(&client, size)); /* of other memory */
	net_lend(fix.loop, NULL);
}

static void lent_memory_is_shared_until_it_is_encrypted_or_the_connection_ends(void)
{
	struct counted *memory = counted_new(MIB);

	CHECK_NOT_NULL(memory);
	buf_add(&memory->buf, noise, MIB);
	send_lent(memory, 200 * KIB);
	CHECK_INT_EQ(memory->refs, 1);
	send_lent(memory, 900 * KIB);
	CHECK_INT_EQ(memory->refs, 2);
	CHECK_INT_EQ(net_conn_unsent(client.conn), net_conn_sent(client.conn));
	await_frames();
	CHECK_INT_EQ(memory->refs, 1);
	send_lent(memory, 900 * KIB);
	send_lent(memory, 900 * KIB);
	run_turn();
	stream_break(client.conn->stream, ERR_IO);
	CHECK_INT_EQ(memory->refs, 1);
	counted_unref(memory);
}

static void secrets_leave_no_copy_in_the_pool(void)
{
	struct hub *h = hub_of(fix.loop);

	net_conn_carries_secrets(client.conn);
	net_conn_carries_secrets(server.conn);
	memcpy(noise + MIB / 2, "the secret", 10);
	CHECK_OK(send_next(&client, MIB));
	await_frames();
	CHECK_TRUE(server.shared == 0 && h->large_count > 0);
	for (unsigned i = 0; i < h->large_count; i++)
		CHECK_TRUE(!memmem(h->large[i].data, h->large[i].cap, "the secret", 10));
}

static void the_traffic_key_changes_on_a_worker(void)
{
	for (unsigned i = 0; i < 65500; i++) {
		CHECK_OK(send_next(&client, 0));
		tunnel_drain(client.conn->tunnel);
	}
	for (unsigned i = 0; i < 3; i++)
		CHECK_OK(send_next(&client, MIB));
	await_frames();
}

static void a_lack_of_memory_loses_no_frame_silently(void)
{
	bool has_failed = true;

	for (unsigned n = 1; has_failed; n++) {
		connect_at("127.0.0.1:0");
		mem_fail_nth(n);
		(void)send_next(&client, 600 * KIB);
		(void)send_next(&client, 600 * KIB);
		RUN_UNTIL(server.frames == client.sent || client.closes);
		has_failed = mem_fail_left() == 0;
		mem_fail_nth(0);
	}
	CHECK_INT_EQ(server.frames, 2);
}

static void the_loop_does_the_jobs_if_no_thread_starts(void)
{
	pthread_attr_t usual, huge;

	CHECK_OK(pthread_getattr_default_np(&usual));
	CHECK_OK(pthread_attr_init(&huge));
	CHECK_OK(pthread_attr_setstacksize(&huge, SIZE_MAX / 4));
	CHECK_OK(pthread_setattr_default_np(&huge));
	CHECK_OK(send_next(&client, 2 * MIB));
	await_frames();
	CHECK_OK(pthread_setattr_default_np(&usual));
	pthread_attr_destroy(&usual);
	pthread_attr_destroy(&huge);
}

static void workers_take_no_descriptor_and_no_signal_and_outlive_a_fork(void)
{
	struct rlimit files;
	pid_t child;

	CHECK_OK(getrlimit(RLIMIT_NOFILE, &files));
	CHECK_OK(setrlimit(RLIMIT_NOFILE, &(struct rlimit){0, files.rlim_max}));
	hold_workers();
	CHECK_OK(send_next(&client, MIB));
	run_turn();
	child = fork();
	if (child == 0)
		raise(SIGKILL);
	CHECK_INT_EQ(waitpid(child, NULL, 0), child);
	release_workers();
	await_frames();
	CHECK_OK(setrlimit(RLIMIT_NOFILE, &files));
	CHECK_TRUE(sigismember(&blockers[0].blocked, SIGTERM));
	CHECK_FALSE(sigismember(&blockers[0].blocked, STACK_SIGNAL));
}

#define TEST(fn) CHECK_TEST_WITH(setup, guard_fix_teardown, fn)

static const struct check_test tests[] = {
	TEST(small_and_large_batches_keep_their_order_on_the_stream),
	TEST(frames_keep_their_order_in_both_directions),
	TEST(only_bulk_data_waits_for_a_worker),
	TEST(a_busy_worker_stops_the_reads),
	TEST(a_reader_that_stops_fills_a_bounded_queue),
	TEST(bytes_that_gather_for_a_worker_still_trickle),
	TEST(a_damaged_record_ends_the_connection),
	TEST(a_close_sends_the_bytes_of_unfinished_jobs),
	TEST(no_frame_follows_a_close_at_any_moment),
	TEST(lent_memory_is_shared_until_it_is_encrypted_or_the_connection_ends),
	TEST(secrets_leave_no_copy_in_the_pool),
	TEST(the_traffic_key_changes_on_a_worker),
	TEST(a_lack_of_memory_loses_no_frame_silently),
	TEST(the_loop_does_the_jobs_if_no_thread_starts),
	TEST(workers_take_no_descriptor_and_no_signal_and_outlive_a_fork),
};
CHECK_MAIN(tests)
