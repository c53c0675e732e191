/* kv/scrub_wire.h: the round trips of a CHECK command and of a vote; and a new leader that finds any
 * bytes stored, which must go on from them with commands that can be decoded. */
#include "base/mem.h"
#include "kv/replica/scrubber.h"
#include "tests/fuzz/fuzz.h"

static int code_command(struct slice in, struct buf *out)
{
	struct kv_scrub_command c;
	int err = kv_scrub_command_decode(in, &c);

	if (!err)
		kv_scrub_command_encode(out, &c);
	return err;
}

static int code_vote(struct slice in, struct buf *out)
{
	struct kv_scrub_vote v;
	int err = kv_scrub_vote_decode(in, &v);

	if (err)
		return err;
	CHECK(v.group < GROUPS_MAX);
	kv_scrub_vote_encode(out, &v);
	return 0;
}

static void lead(struct slice stored)
{
	const struct paxos_status status = {.member_count = 3, .members = {{1}, {2}, {3}}};
	struct kv_scrubber_facts f = {NS_PER_S, NS_PER_S, &status, 1, 100, true};
	struct kv_scrubber *s = kv_scrubber_new(stored, f.mono_ns);
	struct buf b = BUF_INIT;

	for (unsigned i = 0; i < 16; i++, f.mono_ns += KV_SCRUB_SILENCE_NS) {
		const struct kv_scrub_command *next = kv_scrubber_tick(s, &f);
		struct kv_scrub_command c;

		if (!next)
			continue;
		buf_reset(&b);
		kv_scrub_command_encode(&b, next);
		CHECK(kv_scrub_command_decode(buf_slice(&b), &c) == 0);
		CHECK(c.stop == 0); /* nobody is sound */
		kv_scrubber_applied(s, &c, f.mono_ns);
		kv_scrubber_vote(s, 1, &(struct kv_scrub_vote){.id = c.id, .kind = KV_VOTE_UNREADABLE},
				 f.mono_ns);
	}
	buf_release(&b);
	mem_free(s);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	fuzz_round_trip(code_command, slice_of(data, size));
	fuzz_round_trip(code_vote, slice_of(data, size));
	lead(slice_of(data, size));
	return 0;
}
