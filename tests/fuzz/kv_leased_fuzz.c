/* KV_LEASED at a leader: raw bodies among well-shaped calls, closed connections and time. Its news
 * must decode; in the end each write is answered, and no grant is left. */
#include "tests/fuzz/fuzz.h"
#include "tests/lib/kv_lessor_fixture.h"

#define STEPS_MAX 48u

static const char *const reads[] = {"5I", "5Dx", "5D..5E/1", "1I 2I 3I 4I 6I 7I"};
static const char *const writes[] = {"5I=a", "5Dx=@6 6I=@1", "5Dy=@5", "5I-",
				     "6I~",  "5..6-",	     "1..8-",  "5L=a"};

static void send_raw(enum klf_who who, struct slice body)
{
	struct kv_caller c = {.conn = who, .call = ++klf.group.last_call, .type = KV_LEASED};
	uint8_t *copy = fuzz_exact(body);

	kv_replica_leased(klf.leader->replica, &c, slice_of(copy, body.len),
			  &(struct kv_time){.mono_ns = klf.group.now_ns});
	mem_free(copy);
}

/* Returns the call if the step was a write, else 0. */
static uint64_t step(struct fuzz_in *in, bool *raw)
{
	uint8_t pick = fuzz_u8(in), arg = pick >> 4;
	enum klf_who who = pick & 8 ? BOB : ANN;

	switch (pick & 7) {
	case 0:
		*raw = true;
		send_raw(who, fuzz_item(in));
		break;
	case 1:
		klf_read(who, reads[arg % 4]);
		break;
	case 2:
		return klf_write(arg & 8 ? PLAIN : who, writes[arg % 8]);
	case 3:
		klf_call(who, KV_LEASED_READ + arg % KV_LEASED_LEAVE);
		break;
	case 4:
		kv_replica_forget(klf.leader->replica, who);
		break;
	case 5:
		klf.leader->hold_jobs = arg & 1;
		klf.leader->hold_log = arg & 2;
		break;
	case 6:
		klf.holders[who].last.number--;
		break;
	default:
		klf_pass(20 * NS_PER_MS * arg);
	}
	return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct fuzz_in in = fuzz_in_of(data, size);
	uint64_t calls[STEPS_MAX] = {0};
	bool raw = false; /* such a body may take locks, for which writes wait */

	klf_open(1, 8);
	for (unsigned i = 0; i < STEPS_MAX && in.left.len > 0; i++)
		calls[i] = step(&in, &raw);
	klf.leader->hold_jobs = klf.leader->hold_log = false;
	klf_pass(KV_LEASE_NS);
	for (unsigned i = 0; i < STEPS_MAX; i++)
		CHECK(raw || !calls[i] || krf_answer(&klf.group, calls[i], NULL) != 1);
	for (enum klf_who who = ANN; who <= BOB; who++) {
		CHECK(strcmp(klf_told(who), "malformed") != 0);
		kv_replica_forget(klf.leader->replica, who);
	}
	klf_pass(KV_LEASE_NS);
	CHECK(klf_status().grants == 0);
	klf_close();
	CHECK(check_failures() == 0);
	return 0;
}
