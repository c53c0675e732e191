/* kv/chain/: any frames from clients and nodes, among sound writes, lost links and passing time.
 * The chains must take each other's frames, and free all that they hold. */
#include "base/bytes.h"
#include "tests/fuzz/fuzz.h"
#include "tests/lib/chain_world.h"

#define STEPS_MAX 64u
#define CONNS	  3u

enum step { FRAME, FRAME_WITH_BLOCKS, IDS, PIECES, WRITE, CLOSE, LOSE_LINK, WAIT, STEPS };

static void give(struct kv_chain *ch, uint32_t from, uint8_t type, struct slice body)
{
	uint8_t *exact = fuzz_exact(body);
	const struct kv_chain_frame f = {
		.conn = 1 + from % CONNS, .type = type, .body = {exact, body.len}};
	int err = 0;

	if (type == KV_PUSH)
		err = kv_chain_push(ch, &f);
	else if (type == KV_PACKED)
		err = kv_chain_packed(ch, &f);
	else if (type == KV_EXEC)
		(void)kv_chain_splits(ch, &f);
	else if (from != ch->self)
		err = kv_chain_hear(ch, from, &f);
	CHECK(err == 0 || err == ERR_PROTO || (err == ERR_BUSY && type == KV_PACKED));
	mem_free(exact);
}

/* One that a client or the leader may have given. */
static uint64_t likely_id(struct fuzz_in *in)
{
	uint8_t byte = fuzz_u8(in);

	return byte % 2 ? byte / 2 : cw.hosts[1].chain->last_id - byte / 2;
}

static void give_frame(struct fuzz_in *in, enum step step, struct kv_chain *ch, uint32_t from)
{
	static const uint8_t types[] = {KV_PUSH,      KV_PACKED,    KV_EXEC,	   KV_NODE_BLOCKS,
					KV_NODE_HAVE, KV_NODE_LACK, KV_NODE_PACKED};
	uint8_t type = types[fuzz_u8(in) % sizeof(types)];
	struct buf body = BUF_INIT;

	buf_add_slice(&body, fuzz_bytes(in, fuzz_u8(in)));
	for (unsigned left = fuzz_u8(in) % 8; left > 0; left--) {
		if (step == FRAME_WITH_BLOCKS)
			buf_add_zeros(&body, BLOCK_SIZE);
		else if (step == IDS)
			buf_add_be64(&body, likely_id(in));
		else if (step == PIECES)
			kv_piece_encode(&body, (struct kv_piece){.id = likely_id(in)});
	}
	give(ch, from, type, buf_slice(&body));
	buf_release(&body);
}

static void take_step(struct fuzz_in *in)
{
	enum step step = fuzz_u8(in) % STEPS;
	struct kv_chain *ch = cw.hosts[1 + fuzz_u8(in) % cw.members].chain;
	uint32_t other = 1 + fuzz_u8(in) % cw.members;

	if (step <= PIECES) {
		give_frame(in, step, ch, other);
	} else if (step == WRITE) {
		if (cw.write_count > 0 && other != ch->self)
			cw_send_message(ch->self, other, 1,
					buf_slice(&cw.writes[cw.write_count - 1]));
		else
			give(ch, other, KV_EXEC, cw_new_write(KV_PUSH_BYTES_MIN / BLOCK_SIZE));
	} else if (step == CLOSE) {
		kv_chain_closed(ch, other);
	} else if (step == LOSE_LINK) {
		kv_chain_link_lost(ch, other);
	} else {
		cw.now_ns += NS_PER_MS << fuzz_u8(in) % 16;
		cw_run(other * CHAIN_TICK_NS);
	}
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct fuzz_in in = fuzz_in_of(data, size);

	cw_start(fuzz_u8(&in) % 2 ? 5 : 3);
	cw.is_lenient = true;
	for (unsigned i = 0; i < STEPS_MAX && in.left.len > 0; i++)
		take_step(&in);
	cw_end();
	return 0;
}
