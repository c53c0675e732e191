/* Roster, reports, requests and orders: their round trips; and a steward that gets any of them, whose
 * rosters must all decode. An input is a roster, then items that are tried as each of the others. */
#include "kv/roster/steward.h"
#include "tests/fuzz/fuzz.h"

static struct kv_roster roster;
static struct buf proposed;

static int code_roster(struct slice in, struct buf *out)
{
	struct kv_roster r = {0};
	int err = kv_roster_decode(in, &r);

	if (!err)
		kv_roster_encode(out, &r);
	kv_roster_release(&r);
	return err;
}

static int code_papers(struct slice in, struct buf *out)
{
	struct kv_papers p;
	int err = kv_papers_decode(in, &p);

	if (!err)
		kv_papers_encode(out, &p);
	return err;
}

static int code_report(struct slice in, struct buf *out)
{
	struct kv_report r = {0};
	int err = kv_report_decode(in, &r);

	if (!err)
		kv_report_encode(out, &r);
	kv_report_release(&r);
	return err;
}

static int code_steer(struct slice in, struct buf *out)
{
	struct kv_steer q;
	int err = kv_steer_decode(in, &q);

	if (!err)
		kv_steer_encode(out, &q);
	return err;
}

static int code_order(struct slice in, struct buf *out)
{
	struct kv_order o;
	int err = kv_order_decode(in, &o);

	if (!err)
		kv_order_encode(out, &o);
	return err;
}

static void on_poll(void *ctx, uint32_t node, bool with_roster)
{
	(void)with_roster;
	CHECK(kv_roster_node(ctx, node) != NULL);
}

static void on_order(void *ctx, uint32_t node, const struct kv_order *o)
{
	CHECK(kv_roster_node(ctx, node) != NULL);
	CHECK(o->members.count == 0 || kv_members_have(&o->members, o->leader));
}

static int on_propose(void *ctx, struct slice next)
{
	(void)ctx;
	return buf_set(&proposed, next);
}

static int on_mark(void *ctx, uint32_t level, struct msg *m)
{
	CHECK(level >= KV_LEVEL_ROSTER && level <= KV_LEVEL);
	(void)m;
	if (((struct kv_roster *)ctx)->version == KV_ROSTER_BORN)
		((struct kv_roster *)ctx)->version = KV_ROSTER_MARKED;
	return 0;
}

static void on_note(void *ctx, const char *line)
{
	CHECK(ctx && line[0]);
}

static void feed(struct kv_steward *s, struct slice item, uint64_t now_ns)
{
	struct msg m = {""};
	struct kv_report r;
	struct kv_steer q;

	fuzz_round_trip(code_report, item);
	fuzz_round_trip(code_steer, item);
	fuzz_round_trip(code_order, item);
	fuzz_round_trip(code_papers, item);
	if (kv_report_decode(item, &r) == 0)
		kv_steward_report(s, &r, now_ns);
	if (kv_steer_decode(item, &q) == 0)
		CHECK(kv_steward_steer(s, &q, now_ns, &m) == 0 || m.text[0]);
	CHECK(kv_steward_tick(s, now_ns) > now_ns);
	if (proposed.len == 0)
		return;
	kv_roster_release(&roster);
	CHECK(kv_roster_decode(buf_slice(&proposed), &roster) == 0);
	buf_release(&proposed);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static const struct kv_steward_io io = {on_poll, on_order, on_propose, on_mark, on_note};
	struct kv_heir heirs[NODES_MAX] = {0};
	const struct kv_steward_config cfg = {
		.roster = &roster, .heirs = heirs, .io = &io, .ctx = &roster};
	struct fuzz_in in = fuzz_in_of(data, size);
	struct slice first = fuzz_item(&in);
	uint64_t now_ns = NS_PER_S;
	struct kv_steward *s;

	fuzz_round_trip(code_roster, first);
	if (kv_roster_decode(first, &roster) != 0)
		return 0;
	s = kv_steward_new(&cfg, now_ns);
	while (in.left.len > 0) {
		now_ns += fuzz_u8(&in) * (10 * NS_PER_MS);
		feed(s, fuzz_item(&in), now_ns);
	}
	kv_steward_free(s);
	kv_roster_release(&roster);
	return 0;
}
