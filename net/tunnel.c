#include "net/tunnel.h"

#include <string.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"

#define REST_AFTER_NS (200 * NS_PER_MS)
#define JOB_BYTES     (1024u * 1024u) /* the other direction waits for them */
#define RECORD_BYTES  (TLS_HEADER_SIZE + TLS_RECORD_SIZE_MAX + 256u) /* at most (RFC 8446, 5.2) */

static_assert(OFFLOAD_BYTES_MIN > HUB_BUF_SIZE, "the records of a job get a buffer of their own");

static void on_rest(struct env_timer *timer)
{
	struct tunnel *t = container_of(timer, struct tunnel, rest);

	if (!t->job.active)
		tls_rest(t->tls);
}

static void rest_later(struct tunnel *t)
{
	struct env *e = loop_env(t->hub->loop);

	if (!t->rest.armed)
		env_timer_set(e, &t->rest, env_mono_ns(e) + REST_AFTER_NS);
}

static int send_record(void *ctx, struct slice bytes)
{
	struct tunnel *t = ctx;
	uint8_t *at;
	int err;

	if (t->job.active) {
		buf_add_slice(&t->work.encrypted, bytes);
		return buf_ok(&t->work.encrypted) ? 0 : ERR_NOMEM;
	}
	err = stream_reserve(t->stream, bytes.len, &at);
	if (!err)
		memcpy(at, bytes.p, bytes.len);
	return err;
}

/* ---- jobs ---- */

static void run_encrypt(struct offload_job *j)
{
	struct tunnel *t = container_of(j, struct tunnel, job);

	t->work.err = tls_write(t->tls, buf_slice(&t->work.plain));
	if (!t->work.err && t->work.tail.memory)
		t->work.err = tls_write(t->tls, t->work.tail.bytes);
}

static void run_decrypt(struct offload_job *j)
{
	struct tunnel *t = container_of(j, struct tunnel, job);
	struct slice in = t->work.records.bytes;

	while (in.len > 0 && !t->work.err) {
		size_t at = t->in.buf.len + t->work.decrypted;
		long n;

		CHECK(at < t->in.limit);
		n = tls_read(t->tls, &in, t->in.buf.data + at, t->in.limit - at);
		if (n < 0)
			t->work.err = (int)n;
		else
			t->work.decrypted += (size_t)n;
	}
}

static void release_batch(struct tunnel *t)
{
	hub_buf_put(t->hub, &t->work.plain, t->in.secret);
	counted_slice_release(&t->work.tail);
}

static int take_results(struct tunnel *t)
{
	t->in.buf.len += t->work.decrypted;
	t->work.decrypted = 0;
	if (!t->work.err)
		stream_give(t->stream, &t->work.encrypted);
	buf_release(&t->work.encrypted);
	release_batch(t);
	counted_slice_release(&t->work.records);
	return t->work.err;
}

/* The directions take turns: bytes that arrived during the job come before the next batch. */
static void on_job_done(struct offload_job *j)
{
	struct tunnel *t = container_of(j, struct tunnel, job);
	int err = take_results(t);

	if (err) {
		stream_break(t->stream, err);
		return;
	}
	rest_later(t);
	hub_queue(t->hub, &t->item);
	if (t->paused) {
		t->paused = false;
		stream_resume(t->stream);
	}
}

/* ---- sending ---- */

/* After an error, it only drops the batch. */
static void encrypt_batch(struct tunnel *t, bool may_offload)
{
	size_t len = t->work.plain.len + t->work.tail.bytes.len;
	/* Two records may be short, and a change of the key takes less than two more. */
	size_t size = len + (len / TLS_RECORD_SIZE_MAX + 4) * TLS_RECORD_OVERHEAD;
	bool offloads = may_offload && len >= OFFLOAD_BYTES_MIN && !t->work.err;
	/* Not from the pool, whose buffers may be far larger: many wait for a slow reader. */
	uint8_t *room = offloads ? mem_try_alloc(size) : NULL;

	if (room) {
		t->work.encrypted = (struct buf){.data = room, .cap = size};
		t->job.run = run_encrypt;
		offload_start(t->hub->offload, &t->job);
		return;
	}
	rest_later(t);
	if (!t->work.err)
		t->work.err = stream_make_room(t->stream, size);
	if (!t->work.err)
		run_encrypt(&t->job);
	release_batch(t);
}

static void flush(struct tunnel *t, bool may_offload)
{
	while (!t->job.active && tunnel_queued(t)) {
		if (!buf_queue_pop(&t->batches, &t->work.plain, &t->work.tail))
			buf_move(&t->work.plain, &t->out);
		encrypt_batch(t, may_offload);
	}
}

static void on_flush(struct hub_item *i)
{
	struct tunnel *t = container_of(i, struct tunnel, item);

	flush(t, t->hub->offload != NULL);
	if (!t->job.active && t->work.err)
		stream_break(t->stream, t->work.err);
}

void tunnel_drain(struct tunnel *t)
{
	hub_unqueue(t->hub, &t->item);
	if (t->job.active) {
		offload_finish(&t->job);
		(void)take_results(t);
	}
	flush(t, false);
}

size_t tunnel_queued(const struct tunnel *t)
{
	return t ? t->work.plain.len + t->work.tail.bytes.len + t->batches.bytes + t->out.len : 0;
}

void tunnel_attach(struct tunnel *t, struct slice bytes, struct counted *memory)
{
	CHECK(t->out.len > 0);
	buf_queue_push(&t->batches, &t->out, &(struct counted_slice){bytes, counted_ref(memory)});
}

int tunnel_reserve(struct tunnel *t, size_t size, uint8_t **at)
{
	int err;

	if (t->hub->offload && t->out.len + size > JOB_BYTES)
		buf_queue_push(&t->batches, &t->out, NULL);
	err = hub_buf_room(t->hub, &t->out, size, t->in.secret);
	if (err)
		return err;
	*at = t->out.data + t->out.len;
	t->out.len += size;
	hub_queue(t->hub, &t->item);
	return 0;
}

/* ---- life ---- */

struct tunnel *tunnel_new(struct hub *h, struct stream *s, const struct net_badge *b, bool is_server)
{
	struct tunnel *t = mem_must_alloc(sizeof(*t));

	t->hub = h;
	t->stream = s;
	t->tls = tls_new(b, is_server, send_record, t);
	t->item.flush = on_flush;
	t->rest.fire = on_rest;
	t->job.done = on_job_done;
	return t;
}

void tunnel_free(struct tunnel *t)
{
	if (!t)
		return;
	tunnel_drain(t);
	inbox_release(&t->in, t->hub);
	env_timer_cancel(loop_env(t->hub->loop), &t->rest);
	tls_free(t->tls);
	mem_free(t);
}

/* ---- receiving ---- */

/* How many of the next bytes are for a worker, or 0. They cannot end the present frame, even with a
 * record that TLS has half read. So they are sure to come, and no frame waits for them. */
static size_t bytes_to_offload(const struct tunnel *t)
{
	size_t missing = t->in.buf.len ? t->in.limit - t->in.buf.len : 0;

	if (!t->hub->offload || missing < OFFLOAD_BYTES_MIN + RECORD_BYTES)
		return 0;
	return u64_min(missing - RECORD_BYTES, JOB_BYTES);
}

static void pause_for_job(struct tunnel *t)
{
	t->paused = true;
	stream_pause(t->stream);
}

static void start_decrypt(struct tunnel *t, struct slice in)
{
	struct counted *memory = inbox_share(t->hub->offered, in);

	CHECK(memory != NULL && in.len == bytes_to_offload(t));
	t->work.records = (struct counted_slice){in, counted_ref(memory)};
	t->job.run = run_decrypt;
	offload_start(t->hub->offload, &t->job);
	pause_for_job(t);
}

/* Leaves in *@in what is for a worker. */
static int decrypt_here(struct tunnel *t, struct slice *in, inbox_take_fn *take, void *ctx)
{
	int err = 0;

	rest_later(t);
	while (!err && (tls_has_more(t->tls) || (in->len > 0 && in->len >= bytes_to_offload(t)))) {
		uint8_t *at;
		size_t room;
		long n = inbox_room(&t->in, t->hub, &at, &room);

		if (n == 0)
			n = tls_read(t->tls, in, at, room);
		if (n < 0)
			return (int)n;
		t->in.buf.len += (size_t)n;
		err = inbox_offer(&t->in, t->hub, take, ctx);
	}
	return err;
}

long tunnel_receive(struct tunnel *t, struct slice in, size_t *want, inbox_take_fn *take, void *ctx)
{
	struct slice rest = in;
	int err;

	*want = bytes_to_offload(t);
	if (in.len < *want)
		return 0;
	if (t->job.active) {
		pause_for_job(t);
		return 0;
	}
	if (*want) {
		start_decrypt(t, in);
		return (long)in.len;
	}
	err = decrypt_here(t, &rest, take, ctx);
	*want = bytes_to_offload(t);
	return err ? err : (long)(in.len - rest.len);
}
