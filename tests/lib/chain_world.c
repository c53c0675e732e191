#include "tests/lib/chain_world.h"

#include "base/bytes.h"
#include "base/check.h"
#include "base/codec.h"
#include "base/mem.h"
#include "base/u64.h"

#define STEP_NS	     (250 * NS_PER_US)
#define WINDOW_STEPS 240u /* the kernel holds the bytes of so many */
#define RESEND_NS    (100 * NS_PER_MS)
#define WRITE_NS_MAX (20 * NS_PER_S)
#define KEY_SIZE     19u

struct cw_frame {
	STAILQ_ENTRY(cw_frame) link;
	uint8_t type;
	struct counted *body;
	size_t left;
	uint64_t arrives_ns;
};

struct chain_world cw;

static uint64_t world_now(struct env *e)
{
	(void)e;
	return cw.now_ns;
}

static void timer_set(struct env *e, struct env_timer *t, uint64_t at_ns)
{
	(void)e;
	t->armed = true;
	t->at_ns = at_ns;
}

static void timer_cancel(struct env *e, struct env_timer *t)
{
	(void)e;
	t->armed = false;
}

static size_t step_bytes(const struct cw_host *h)
{
	return h->mbit * STEP_NS / NS_PER_US / 8;
}

static bool is_message(uint8_t type)
{
	return type == KV_PAXOS || type == KV_NODE_PACKED;
}

/* ---- what a chain asks for ---- */

static uint32_t io_followers(void *ctx, uint32_t group, struct kv_chain_peer out[GROUP_REPLICAS_MAX])
{
	uint32_t count = 0;

	for (uint32_t id = 2; id <= cw.members; id++) {
		const struct cw_host *h = &cw.hosts[id];
		uint64_t silent_ns = h->frozen_ns ? cw.now_ns - h->frozen_ns : 0;

		if (!cw.has_pairs || id / 2 == group)
			out[count++] = (struct kv_chain_peer){id, silent_ns, h->lag_bytes};
	}
	return ctx == &cw.hosts[1] && !cw.is_deposed ? count : 0;
}

static size_t io_unsent(void *ctx, uint32_t node)
{
	const struct cw_host *h = ctx;
	size_t window;

	if (node > cw.members || h->to[node].is_cut)
		return KV_CHAIN_DOWN;
	window = WINDOW_STEPS * u64_min(step_bytes(h), step_bytes(&cw.hosts[node]));
	return h->to[node].bytes - u64_min(h->to[node].bytes, window);
}

static uint64_t io_sent(void *ctx, uint32_t node)
{
	return node < CW_HOSTS ? ((const struct cw_host *)ctx)->to[node].sent : 0;
}

static uint64_t io_round_trip_ns(void *ctx, uint32_t node)
{
	(void)ctx;
	return cw.is_local ? 0 : 1 + 2 * cw.hosts[node].delay_ns;
}

static void io_send(void *ctx, uint32_t node, uint8_t type, const struct slice *parts,
		    unsigned count, struct counted *memory)
{
	struct cw_host *h = ctx;
	struct cw_frame *f;

	(void)memory;
	if (io_unsent(h, node) == KV_CHAIN_DOWN || cw.hosts[node].loses == type)
		return;
	f = mem_must_alloc(sizeof(*f));
	f->type = type;
	f->left = 1;
	for (unsigned i = 0; i < count; i++)
		f->left += parts[i].len;
	mem_fail_pause(true);
	f->body = counted_new(f->left);
	mem_fail_pause(false);
	for (unsigned i = 0; i < count; i++)
		buf_add_slice(&f->body->buf, parts[i]);
	h->frames_out++;
	h->to[node].sent += f->left;
	h->to[node].bytes += f->left;
	h->to[node].messages += is_message(type);
	STAILQ_INSERT_TAIL(&h->to[node].waiting, f, link);
}

void cw_send_message(uint32_t from, uint32_t to, uint32_t group, struct slice body)
{
	struct kv_chain_message m = {
		to, group, KV_PAXOS, {{body.p, 1}, {body.p + 1, body.len - 1}}, NULL};
	struct cw_host *h = &cw.hosts[from];

	cw.hosts[to].offered_ns = cw.now_ns;
	kv_chain_pack(h->chain, &m);
	if (!kv_chain_holds(h->chain, &m))
		io_send(h, to, m.type, m.parts, 2, NULL);
}

/* A write ends with its number. */
static void io_deliver(void *ctx, const struct kv_chain_frame *f)
{
	uint8_t number = f->body.p[f->body.len - 1];
	struct cw_host *h = ctx;

	if (cw.is_lenient)
		return;
	CHECK(number < cw.write_count && slice_eq(f->body, buf_slice(&cw.writes[number])));
	if (number != h->got)
		return;
	h->got++;
	h->got_ns = cw.now_ns;
	for (uint32_t id = 2; f->type == KV_EXEC && id <= cw.members; id++)
		cw_send_message(1, id, 1, f->body);
}

static const struct kv_chain_io io = {io_followers,	io_unsent, io_sent,
				      io_round_trip_ns, io_send,   io_deliver};

/* ---- time ---- */

static void receive(uint32_t from, struct cw_host *h, const struct cw_frame *f)
{
	const struct kv_chain_frame in = {.conn = CW_CONN + from,
					  .type = f->type,
					  .body = buf_slice(&f->body->buf),
					  .memory = f->body};

	if (f->type == KV_PUSH)
		CHECK(kv_chain_push(h->chain, &in) == 0);
	else if (f->type == KV_PACKED)
		CHECK(kv_chain_packed(h->chain, &in) == 0);
	else if (f->type != KV_EXEC && f->type != KV_PAXOS)
		CHECK(kv_chain_hear(h->chain, from, &in) == 0);
	else if (f->type == KV_PAXOS || !kv_chain_splits(h->chain, &in))
		io_deliver(h, &in);
}

static void land_first(struct cw_wire *w)
{
	struct cw_frame *f = STAILQ_FIRST(&w->flying);

	STAILQ_REMOVE_HEAD(&w->flying, link);
	w->messages -= is_message(f->type);
	counted_unref(f->body);
	mem_free(f);
}

/* Returns how many of @budget bytes it has moved. */
static size_t transmit(struct cw_wire *w, size_t budget, uint64_t delay_ns)
{
	size_t moved = u64_min(budget, w->bytes), left = moved;

	w->bytes -= moved;
	while (left > 0) {
		struct cw_frame *f = STAILQ_FIRST(&w->waiting);
		size_t part = u64_min(left, f->left);

		left -= part;
		f->left -= part;
		if (f->left > 0)
			break;
		f->arrives_ns = cw.now_ns + delay_ns;
		STAILQ_REMOVE_HEAD(&w->waiting, link);
		STAILQ_INSERT_TAIL(&w->flying, f, link);
	}
	return moved;
}

/* The wires take small turns, and so share the links evenly. */
static void move_bytes(void)
{
	size_t out[CW_HOSTS] = {0}, in[CW_HOSTS] = {0}, moved = 1;

	while (moved > 0) {
		moved = 0;
		for (uint32_t pair = 0; pair < CW_HOSTS * CW_HOSTS; pair++) {
			uint32_t from = pair / CW_HOSTS, to = pair % CW_HOSTS;
			struct cw_host *a = &cw.hosts[from], *b = &cw.hosts[to];
			size_t bytes;

			if (a->to[to].bytes == 0 || b->frozen_ns)
				continue;
			bytes = u64_min(step_bytes(a) - out[from], step_bytes(b) - in[to]);
			bytes = u64_min(bytes, u64_min(step_bytes(a), step_bytes(b)) / 4 + 1);
			bytes = transmit(&a->to[to], bytes, u64_max(a->delay_ns, b->delay_ns));
			out[from] += bytes;
			in[to] += bytes;
			a->bytes_out += bytes;
			moved += bytes;
		}
	}
}

static void run_host(uint32_t id)
{
	struct cw_host *h = &cw.hosts[id], *leader = &cw.hosts[1];
	struct env_timer *timer = &h->chain->timer;

	for (uint32_t from = 0; from <= cw.members; from++) {
		struct cw_wire *w = &cw.hosts[from].to[id];

		for (;
		     !STAILQ_EMPTY(&w->flying) && STAILQ_FIRST(&w->flying)->arrives_ns <= cw.now_ns;
		     land_first(w))
			receive(from, h, STAILQ_FIRST(&w->flying));
	}
	while (timer->armed && timer->at_ns <= cw.now_ns) {
		timer->armed = false;
		timer->fire(timer);
	}
	if (h->got < leader->got && leader->to[id].messages == 0 &&
	    cw.now_ns - h->offered_ns >= RESEND_NS)
		cw_send_message(1, id, 1, buf_slice(&cw.writes[h->got]));
}

void cw_run(uint64_t span_ns)
{
	for (uint64_t end_ns = cw.now_ns + span_ns; cw.now_ns < end_ns; cw.now_ns += STEP_NS) {
		move_bytes();
		for (uint32_t id = 1; id <= cw.members; id++)
			if (!cw.hosts[id].frozen_ns)
				run_host(id);
	}
}

/* ---- life ---- */

void cw_start(uint32_t members)
{
	cw = (struct chain_world){.env = {world_now, world_now, world_now, timer_set, timer_cancel},
				  .now_ns = NS_PER_S,
				  .members = members};
	for (uint32_t id = 0; id < CW_HOSTS; id++) {
		struct cw_host *h = &cw.hosts[id];

		h->mbit = CW_MBIT;
		for (struct cw_wire *w = h->to; w < h->to + CW_HOSTS; w++) {
			STAILQ_INIT(&w->waiting);
			STAILQ_INIT(&w->flying);
		}
		if (id == 0)
			continue;
		h->chain = kv_chain_new(&cw.env, &io, h);
		kv_chain_set_node(h->chain, id);
	}
}

void cw_end(void)
{
	for (struct cw_host *h = cw.hosts; h < cw.hosts + CW_HOSTS; h++) {
		kv_chain_free(h->chain);
		for (struct cw_wire *w = h->to; w < h->to + CW_HOSTS; w++) {
			STAILQ_CONCAT(&w->flying, &w->waiting);
			while (!STAILQ_EMPTY(&w->flying))
				land_first(w);
		}
	}
	for (uint32_t i = 0; i < cw.write_count; i++)
		buf_release(&cw.writes[i]);
}

void cw_kill(uint32_t host)
{
	cw.hosts[host].frozen_ns = cw.now_ns;
	for (uint32_t id = 1; id <= cw.members; id++) {
		cw.hosts[id].to[host].is_cut = true;
		kv_chain_link_lost(cw.hosts[id].chain, host);
	}
}

/* ---- the client ---- */

/* Its blocks differ only in their last bytes. */
struct slice cw_new_write(uint32_t blocks)
{
	static uint8_t key[KEY_SIZE], block[BLOCK_SIZE];
	struct buf *write = &cw.writes[cw.write_count];
	size_t size = blocks * (2 + sizeof(key) + 3 + sizeof(block)) + 1;

	CHECK(cw.write_count < CW_WRITES_MAX);
	kv_group_request_head(write, 1, size);
	CHECK(buf_reserve(write, size) == 0);
	for (uint32_t i = 0; i < blocks; i++) {
		be32_put(key, cw.write_count << 16 | i);
		memcpy(block + sizeof(block) - sizeof(key), key, sizeof(key));
		enc_bytes(write, slice_of(key, sizeof(key)));
		enc_bytes(write, slice_of(block, sizeof(block)));
	}
	buf_add_u8(write, (uint8_t)cw.write_count++);
	return buf_slice(write);
}

void cw_send(uint8_t type, struct slice body)
{
	io_send(cw.hosts, 1, type, &body, 1, NULL);
}

static uint64_t push_block(void *ctx, const uint8_t *block)
{
	const struct slice *write = ctx;
	const struct kv_push push = {.group = 1,
				     .first = ++cw.last_id,
				     .ends = block + BLOCK_SIZE + 1 == write->p + write->len};
	uint8_t head[KV_PUSH_HEAD_SIZE];

	kv_push_head(head, &push);
	io_send(cw.hosts, 1, KV_PUSH, (struct slice[]){{head, sizeof(head)}, {block, BLOCK_SIZE}},
		2, NULL);
	return push.first;
}

void cw_push(struct slice write, struct buf *packed)
{
	buf_add_u8(packed, KV_EXEC);
	(void)kv_pack(write, push_block, &write, packed);
}

static bool is_chosen(void)
{
	uint32_t votes = 0;

	for (const struct cw_host *h = cw.hosts + 1; h <= cw.hosts + cw.members; h++)
		votes += h->got == cw.write_count && cw.now_ns >= h->got_ns + h->delay_ns;
	return 2 * votes > cw.members;
}

uint64_t cw_write(uint32_t blocks, bool pushes)
{
	struct slice write = cw_new_write(blocks);
	uint64_t start_ns = cw.now_ns;
	struct buf packed = BUF_INIT;

	if (pushes)
		cw_push(write, &packed);
	cw_send(pushes ? KV_PACKED : KV_EXEC, pushes ? buf_slice(&packed) : write);
	buf_release(&packed);
	while (!is_chosen()) {
		CHECK(cw.now_ns - start_ns < WRITE_NS_MAX);
		cw_run(STEP_NS);
	}
	return cw.now_ns - start_ns;
}
