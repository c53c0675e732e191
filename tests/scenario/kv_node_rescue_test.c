/* Real nodes are rescued, also with requests that come too late, make no sense, or are damaged. */
#include <stdlib.h>

#include "base/err.h"
#include "consensus/paxos.h"
#include "kv/roster/rescue.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_guest.h"

static struct kvf f;

static int ask(struct kv_rescue_request q, bool damaged)
{
	struct buf b = BUF_INIT;
	int err;

	kv_rescue_request_encode(&b, &q);
	if (damaged)
		b.data[rand() % b.len] = (uint8_t)rand();
	err = kvf_call(&f, 1, KV_RESCUE, buf_slice(&b), KVF_DEADLINE_NS, NULL, NULL);
	buf_release(&b);
	return err;
}

static struct kv_rescue *gathered(void)
{
	struct kv_rescue_config cfg = {f.transport, loop_env(f.loop), f.nodes[1].address,
				       .timeout_ns = KVF_DEADLINE_NS, .dead.has = {[2] = true, true}};
	struct kv_rescue *r;

	CHECK_OK(kv_rescue_survey(&cfg, &r, NULL));
	CHECK_OK(kv_rescue_gather(r, NULL));
	return r;
}

static void send_nonsense(const struct kv_rescue *r)
{
	struct kv_rescue_request q = {
		.halt = r->halt, .boot = r->survivors[0].look.boot, .mark = r->mark};

	for (unsigned i = 0; i < 1500; i++) {
		struct paxos_entry *e = paxos_entry_new(rand() % (PAXOS_KIND_LAST + 1), 1, 1, 0,
							slice_str("nonsense"));
		struct buf stored = BUF_INIT, page = BUF_INIT;
		int err;

		paxos_entry_encode(e, &stored);
		kv_relic_encode(&page, &(struct kv_relic){PAXOS_BALLOT(1ull << rand() % 28, rand() % 3),
							  false, buf_slice(&stored)});
		q.op = rand() % (KV_RESCUE_RELEASE + 1);
		q.group = 1 + rand() % 2;
		q.kept = rand() % 12;
		q.slot = q.kept + rand() % 3;
		q.epoch = rand() % 4;
		q.members = (struct kv_members){rand() % 2, {1 + rand() % 2}};
		q.flag = rand() % 2;
		q.bytes = buf_slice(&page);
		err = ask(q, i % 2);
		CHECK_TRUE(err != ERR_CLOSED && err != ERR_TIMEOUT);
		paxos_entry_unref(e);
		buf_release(&stored);
		buf_release(&page);
	}
}

static void check_kept(uint32_t group)
{
	struct buf value = BUF_INIT;
	uint8_t key[64];

	CHECK_OK(kvf_get(&f, kvf_key(&f, group, "k", key), &value));
	CHECK_SLICE_EQ(buf_slice(&value), slice_str("kept"));
	buf_release(&value);
}

static int call_only_node_1(struct kv_transport *t, const char *address, uint8_t type,
			    const struct slice *parts, unsigned count, uint64_t deadline_ns,
			    struct buf *reply)
{
	(void)t;
	if (strcmp(address, f.nodes[1].address) != 0)
		return ERR_UNREACHABLE;
	return f.transport->call(f.transport, address, type, parts, count, deadline_ns, reply);
}

static void check_node_2_is_heard(void)
{
	struct kv_transport firewall = {.call = call_only_node_1};
	struct kv_rescue_config cfg = {&firewall, loop_env(f.loop), f.nodes[1].address,
				       .dead.has = {[2] = true, true}};
	struct kv_rescue *r;
	struct msg why = {""};

	CHECK_ERR(kv_rescue_survey(&cfg, &r, &why), ERR_CONDITION);
	CHECK_CONTAINS(why.text, "node 2 is not dead, node 1 hears it");
	kv_rescue_free(r);
}

static void story(struct kvf *k)
{
	struct kv_rescue *first, *second;
	struct kv_rescue_request late;
	uint8_t key[64];

	kv_transport_net_fail_fast(k->transport);
	CHECK_ERR(ask((struct kv_rescue_request){.op = KV_RESCUE_LOOK}, false), ERR_NOT_READY);
	CHECK_OK(kvf_init(k, 1, 3));
	kvf_kill(k, 3);
	CHECK_OK(kvf_put(k, kvf_key(k, 1, "k", key), slice_str("kept")));
	check_node_2_is_heard();
	kvf_kill(k, 2);
	first = gathered();
	send_nonsense(first);
	second = gathered();
	CHECK_TRUE(second->resumed);
	CHECK_ERR(kv_rescue_finish(first, NULL), ERR_STALE);
	late = (struct kv_rescue_request){KV_RESCUE_HALT, first->halt,
					  .boot = first->survivors[0].look.boot, .mark = first->mark};
	CHECK_ERR(ask(late, false), ERR_STALE);
	CHECK_OK(kv_rescue_finish(second, NULL));
	CHECK_ERR(kv_rescue_finish(second, NULL), ERR_STALE);
	late.halt = second->halt;
	CHECK_OK(ask(late, false)); /* a duplicate halts nothing */
	check_kept(1);
	CHECK_ERR(kvf_put(k, kvf_key(k, 1, "k", key), slice_str("closed")), ERR_SESSION);
	kv_rescue_free(first);
	kv_rescue_free(second);
}

static void only_the_last_run_counts(void)
{
	kvf_open(&f, 3, NULL);
	kvf_run(&f, story);
	kvf_close(&f);
}

static void intact_story(struct kvf *k)
{
	struct kv_rescue *r;
	unsigned intact = 0;

	kv_transport_net_fail_fast(k->transport);
	CHECK_OK(kvf_init(k, 3, 3));
	for (uint32_t group = 1; group <= 3; group++)
		CHECK_TRUE(kvf_leader(k, group) != 0);
	kvf_kill(k, 2);
	kvf_kill(k, 3);
	r = gathered();
	CHECK_OK(kv_rescue_finish(r, NULL));
	for (uint32_t group = 1; group <= 3; group++) {
		if (r->groups[group].fate != KV_FATE_INTACT)
			continue;
		intact++;
		CHECK_TRUE(kvf_leader(k, group) != 0);
		CHECK_TRUE(kvf_wait_equal(k, group));
	}
	CHECK_TRUE(intact > 0);
	kv_rescue_free(r);
}

static void two_survivors_meet_again(void)
{
	kvf_open(&f, 4, NULL);
	kvf_run(&f, intact_story);
	kvf_close(&f);
}

static bool has_floor(struct kvf *k, void *)
{
	struct kv_report r = {0};
	bool ok = kvf_report(k, 1, KVF_DEADLINE_NS, &r) == 0 && r.mark == KV_LEVEL_FLOOR;

	for (uint32_t group = 0; group < r.group_count; group++)
		ok = ok && r.groups[group].level == KV_LEVEL_FLOOR;
	kv_report_release(&r);
	return ok;
}

static void floor_story(struct kvf *k)
{
	struct kv_rescue *r;

	kv_transport_net_fail_fast(k->transport);
	CHECK_OK(kvf_init(k, 1, 3));
	kvf_kill(k, 2);
	kvf_kill(k, 3);
	r = gathered();
	CHECK_OK(kv_rescue_finish(r, NULL));
	CHECK_TRUE(kvf_wait(k, has_floor, NULL));
	kv_rescue_free(r);
}

static void a_rescue_goes_no_further_than_the_floor(void)
{
	kvf_open(&f, 3, NULL);
	kvf_run(&f, floor_story);
	kvf_close(&f);
}

static void older_story(struct kvf *k)
{
	struct kv_rescue_request q = {KV_RESCUE_EXAMINE, .mark = KV_LEVEL - 1};

	CHECK_OK(kvf_init(k, 1, 3));
	CHECK_OK(kvf_steer(k, &(struct kv_steer){KV_STEER_FINISH, .number = KV_LEVEL}));
	CHECK_ERR(ask(q, false), ERR_UNSUPPORTED);
	q.mark = KV_LEVEL;
	CHECK_OK(ask(q, false));
}

static void a_command_below_the_mark_cannot_rescue(void)
{
	kvf_open(&f, 3, NULL);
	f.stays_open = true;
	kvf_run(&f, older_story);
	kvf_close(&f);
}

static bool all_keys_are_listed(struct kvf *k, void *ctx)
{
	struct buf reply = BUF_INIT;
	struct kv_roster r = {0};
	struct kv_papers papers;
	bool all = kvf_call(k, 1, KV_PAPERS, (struct slice){0}, KVF_DEADLINE_NS, &reply, NULL) == 0 &&
		   kv_papers_decode(buf_slice(&reply), &papers) == 0 &&
		   kv_roster_decode(papers.roster, &r) == 0;

	(void)ctx;
	for (uint32_t i = 0; i < r.node_count; i++)
		all &= net_public_is_set(&r.nodes[i].key);
	kv_roster_release(&r);
	buf_release(&reply);
	return all;
}

static void closed_story(struct kvf *k)
{
	struct kv_rescue *r;
	struct guest dead;

	kv_transport_net_fail_fast(k->transport);
	CHECK_OK(kvf_create(k, 3));
	CHECK_TRUE(kvf_wait(k, all_keys_are_listed, NULL));
	kvf_kill(k, 2);
	kvf_kill(k, 3);
	r = gathered();
	CHECK_OK(kv_rescue_finish(r, NULL));
	guest_open_node(&dead, k, 2);
	CHECK_ERR(guest_role(&dead, 1), ERR_ACCESS);
	CHECK_OK(kvf_start(k, 2));
	CHECK_TRUE(kvf_wait_logged(k, 2, "a rescue has given this node up"));
	guest_close(&dead);
	kv_rescue_free(r);
}

static void the_dead_are_refused_but_told(void)
{
	kvf_open(&f, 3, NULL);
	kvf_run(&f, closed_story);
	kvf_close(&f);
}

static const struct check_test tests[] = {
	CHECK_TEST(only_the_last_run_counts),
	CHECK_TEST(two_survivors_meet_again),
	CHECK_TEST(a_rescue_goes_no_further_than_the_floor),
	CHECK_TEST(a_command_below_the_mark_cannot_rescue),
	CHECK_TEST(the_dead_are_refused_but_told),
};

CHECK_MAIN(tests)
