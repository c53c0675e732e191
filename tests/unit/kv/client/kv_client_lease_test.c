/* The client's side of the rules of docs/internals/leases.md. The tests write the leaders' news. */
#include <stdio.h>

#include "base/err.h"
#include "base/fiber_group.h"
#include "kv/waiver.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_client_fixture.h"
#include "tests/lib/lease_text.h"

#define MS NS_PER_MS

static struct kcf k;
static struct kv_transport transport; /* takes KV_LEASED apart, and passes the rest on to k */
static struct kv_news news;	      /* the last one */

static struct {
	unsigned calls[KV_LEASED_LEAVE + 1];
	struct kv_leased last;
	char wishes[128];
	struct kv_waiver waiver; /* the last of the last write */
	unsigned waivers;
	uint64_t objects; /* that the client knew when it sent the last one */
} nodes;

static struct kv_client_stats stats(void)
{
	struct kv_client_stats s;

	kv_client_stats_get(k.client, &s);
	return s;
}

static void note_waivers(struct slice waivers)
{
	struct dec d;

	dec_init(&d, waivers);
	for (nodes.waivers = 0; kv_waiver_next(&d, &nodes.waiver); nodes.waivers++)
		;
	CHECK_OK(d.err);
}

static int call(struct kv_transport *t, const char *address, uint8_t type,
		const struct slice *parts, unsigned n, uint64_t deadline_ns, struct buf *reply)
{
	struct buf all = BUF_INIT, inner = BUF_INIT;
	struct kv_group_request q;
	struct slice rest;
	int err = 0;

	t = &k.transport;
	if (type != KV_LEASED)
		return t->call(t, address, type, parts, n, deadline_ns, reply);
	for (unsigned i = 0; i < n; i++)
		buf_add_slice(&all, parts[i]);
	CHECK_OK(kv_group_request_decode(buf_slice(&all), &q));
	CHECK_OK(kv_leased_decode(q.body, &nodes.last, &rest));
	nodes.calls[nodes.last.op]++;
	nodes.objects = stats().lease_objects;
	snprintf(nodes.wishes, sizeof(nodes.wishes), "%s", lease_wishes_text(nodes.last.wishes));
	if (nodes.last.op == KV_LEASED_EXEC)
		note_waivers(nodes.last.wishes);
	if (rest.len == 0) {
		buf_reset(reply);
		kv_envelope_encode(reply, 0, 0, 1, (struct slice){0});
		err = fiber_sleep(KCF_LATENCY_NS);
	} else {
		kv_group_request_encode(&inner, q.group, rest);
		rest = buf_slice(&inner);
		type = nodes.last.op == KV_LEASED_READ ? KV_READ : KV_EXEC;
		err = t->call(t, address, type, &rest, 1, deadline_ns, reply);
	}
	buf_release(&inner);
	buf_release(&all);
	return err;
}

static void deliver(struct slice facts)
{
	struct buf b = BUF_INIT;

	news.number++;
	news.facts = facts;
	kv_news_encode(&b, &news);
	transport.on_frame(transport.on_frame_ctx, KV_NEWS, buf_slice(&b));
	buf_release(&b);
}

static void tell(const char *words)
{
	deliver(lease_facts(words));
}

static void speak_for(const char *key)
{
	news = (struct kv_news){.tenure = {10, 10}, .until_ns = k.now_ns + 225 * MS};
	news.group = kv_layout_group_of(&k.layout, lease_key(key));
	news.node = k.leader[news.group];
}

/* Executes @words. Returns the first value if the answer came from memory, else "asked". */
static const char *run(const char *words)
{
	static char text[32];
	uint32_t calls = k.call_count;
	struct txn_result r;
	struct txn_mini m;

	lease_mini(&m, words);
	txn_result_init(&r);
	CHECK_OK(txn_exec(kv_client_executor(k.client), &m, &r));
	if (k.call_count > calls)
		snprintf(text, sizeof(text), "asked");
	else if (m.reads[0].kind == TXN_SCAN)
		snprintf(text, sizeof(text), "%u keys", r.reads[0].item_count);
	else if (r.reads[0].value.status == ERR_NOT_FOUND)
		snprintf(text, sizeof(text), "absent");
	else
		snprintf(text, sizeof(text), "%c", r.reads[0].value.value.p[0]);
	txn_result_release(&r);
	txn_mini_release(&m);
	return text;
}

static void (*story)(void);

static void begin(struct kcf *f)
{
	kcf_client(f, true);
	fiber_sleep(100 * MS); /* the session's first calls */
	run("5L");	       /* finds the leader */
	speak_for("5I");
	tell("5I=a 5D..5E 5Dx=b 6I=c");
	story();
}

static void play(void (*fn)(void))
{
	kcf_open(&k);
	memset(&nodes, 0, sizeof(nodes));
	transport = (struct kv_transport){.call = call};
	k.cfg.transport = &transport;
	k.cfg.lease_bytes = 2048;
	story = fn;
	kcf_run(&k, begin);
	kcf_close(&k);
}

/* A test whose body runs on a fiber, with a client that knows objects 5 and 6. */
#define STORY(name)                                                                                \
	static void name##_story(void);                                                            \
	static void name(void)                                                                     \
	{                                                                                          \
		play(name##_story);                                                                \
	}                                                                                          \
	static void name##_story(void)

/* ---- the rules ---- */

STORY(rule_01_memory_answers_until_the_end_of_the_lease)
{
	fiber_sleep(225 * MS - 1);
	CHECK_STR_EQ(run("5I"), "a");
	CHECK_STR_EQ(run("5D..5E"), "1 keys");
	fiber_sleep(1);
	CHECK_STR_EQ(run("5I"), "asked");
	CHECK_U64_EQ(nodes.last.sent_ns, news.until_ns);
	CHECK_STR_EQ(run("5D..5E"), "asked");
	CHECK_U64_EQ(stats().lease_hits, 2);
}

STORY(rule_01_a_read_needs_the_leases_of_all_its_groups)
{
	speak_for("9I");
	news.until_ns = k.now_ns + MS;
	tell("9I=d");
	CHECK_STR_EQ(run("5I 9I"), "a");
	fiber_sleep(MS);
	CHECK_STR_EQ(run("5I 9I"), "asked");
	CHECK_STR_EQ(run("5I"), "a");
}

STORY(rule_09_a_reply_teaches_nothing)
{
	kcf_put(&k, lease_key("7I"), slice_str("d"), 1);
	run("7I=d");
	CHECK_STR_EQ(run("7I"), "asked");
	CHECK_STR_EQ(run("7I"), "asked");
}

STORY(rule_11_a_forgotten_key_is_unknown)
{
	CHECK_STR_EQ(run("5Dy"), "absent");
	tell("5Dy?");
	CHECK_STR_EQ(run("5Dy"), "asked");
	CHECK_STR_EQ(run("5D..5E"), "asked");
	CHECK_STR_EQ(run("5D..5Dy"), "1 keys");
	CHECK_STR_EQ(run("5Dz"), "absent");
	tell("5?");
	CHECK_STR_EQ(run("5I"), "asked");
	CHECK_STR_EQ(run("6I"), "c");
	tell("?");
	CHECK_STR_EQ(run("6I"), "asked");
}

STORY(rule_12_a_writer_forgets_before_it_sends)
{
	run("6I=d 5Dy=e");
	CHECK_U64_EQ(nodes.calls[KV_LEASED_EXEC], 1);
	CHECK_U64_EQ(nodes.objects, 1);
	CHECK_U64_EQ(nodes.last.client, kv_client_id(k.client));
	CHECK_STR_EQ(run("6I"), "asked");
	CHECK_STR_EQ(run("5Dy"), "asked");
	CHECK_STR_EQ(run("5I"), "a");
	run("5..6-");
	CHECK_STR_EQ(run("5I"), "asked");
}

static void news_crosses_a_lost_call(struct kcf *f, const struct kcf_call *c, struct kcf_fate *fate)
{
	(void)c;
	f->script = NULL;
	fate->envelope = ERR_BUSY;
	tell("6I=c");
}

STORY(rule_12_a_retry_names_the_news_after_which_it_forgot)
{
	k.script = news_crosses_a_lost_call;
	run("6I=d");
	CHECK_U64_EQ(nodes.calls[KV_LEASED_EXEC], 2);
	CHECK_U64_EQ(nodes.last.seen, 1);
}

static void hear_from_a_participant(void)
{
	speak_for("9I");
	news.tenure = (struct kv_tenure){20, 30};
	tell("9I=p");
	tell("9Dx=q");
}

STORY(rule_18_a_writer_forgets_in_all_groups_and_waives)
{
	hear_from_a_participant();
	run("6I=d 9I=e");
	CHECK_U64_EQ(nodes.last.seen, 1);
	CHECK_U64_EQ(nodes.waivers, 1);
	CHECK_U64_EQ(nodes.waiver.group, news.group);
	CHECK_INT_EQ(kv_tenure_cmp(nodes.waiver.tenure, news.tenure), 0);
	CHECK_U64_EQ(nodes.waiver.seen, 2);
	CHECK_STR_EQ(run("9I"), "asked");
	CHECK_STR_EQ(run("9Dx"), "q");
}

STORY(rule_18_a_retry_has_the_same_waivers)
{
	hear_from_a_participant();
	k.script = news_crosses_a_lost_call;
	run("5I=d 9I=e");
	CHECK_U64_EQ(nodes.calls[KV_LEASED_EXEC], 2);
	CHECK_U64_EQ(news.number, 3);
	CHECK_U64_EQ(nodes.waiver.seen, 2);
}

STORY(only_a_participant_that_could_wait_gets_a_waiver)
{
	run("6I=d 9I=e");
	CHECK_U64_EQ(nodes.waivers, 0); /* no lease there */
	hear_from_a_participant();
	run("6I=d 9I");
	CHECK_U64_EQ(nodes.waivers, 0); /* it only reads there */
}

STORY(rule_14_old_news_is_ignored)
{
	static const struct kv_tenure earlier[] = {{9, 11}, {10, 9}};

	tell("5I=d");
	for (unsigned i = 0; i < 2; i++) {
		news.number = i;
		tell("5I=a");
		CHECK_STR_EQ(run("5I"), "d");
	}
	for (unsigned i = 0; i < 2; i++) {
		news.tenure = earlier[i];
		tell("5I=a");
		CHECK_STR_EQ(run("5I"), "d");
	}
}

STORY(rule_15_a_gap_ends_all_of_that_group)
{
	speak_for("9I");
	tell("9I=d");
	news.number++;
	tell("9Dx=e");
	CHECK_STR_EQ(run("9I"), "asked");
	CHECK_STR_EQ(run("9Dx"), "e");
	CHECK_STR_EQ(run("5I"), "a");
}

STORY(rule_15_a_new_tenure_ends_all_of_that_group)
{
	news.tenure.holder++;
	tell("7I=d");
	CHECK_STR_EQ(run("5I"), "asked");
	CHECK_STR_EQ(run("7I"), "d");
	news.tenure = (struct kv_tenure){11, 1};
	news.until_ns = 0; /* nor does it inherit the lease */
	tell("8I=e");
	CHECK_U64_EQ(stats().lease_objects, 1);
	CHECK_STR_EQ(run("8I"), "asked");
}

STORY(rule_16_only_news_prolongs_a_lease)
{
	fiber_sleep(160 * MS);
	run("5I");
	fiber_sleep(5 * MS);
	CHECK_U64_EQ(nodes.calls[KV_LEASED_RENEW], 0);
	run("5I");
	run("6I");
	fiber_sleep(60 * MS);
	CHECK_U64_EQ(nodes.calls[KV_LEASED_RENEW], 1);
	CHECK_STR_EQ(run("5I"), "asked");
	CHECK_STR_EQ(run("5I"), "asked");
	news.until_ns = k.now_ns + 225 * MS;
	tell("");
	CHECK_STR_EQ(run("6I"), "c");
}

STORY(rule_17_an_acknowledgement_names_tenure_and_number)
{
	news.awaited = true;
	tell("6I?");
	fiber_sleep(5 * MS);
	CHECK_U64_EQ(nodes.calls[KV_LEASED_ACK], 1);
	CHECK_INT_EQ(kv_tenure_cmp(nodes.last.tenure, news.tenure), 0);
	CHECK_U64_EQ(nodes.last.seen, 2);
	CHECK_U64_EQ(nodes.objects, 1);
	CHECK_U64_EQ(stats().lease_recalls, 1);
}

/* ---- the rest ---- */

STORY(malformed_facts_end_all_of_that_group)
{
	struct slice facts = lease_facts("7D..7E 7Dx=d");

	deliver(slice_of(facts.p, facts.len - 1));
	CHECK_U64_EQ(stats().lease_objects, 0);
}

STORY(wishes_follow_the_reads)
{
	run("7I 7X..7Y/3 7L");
	CHECK_STR_EQ(nodes.wishes, "7I 7X..7Y/1025");
	run("7Dx");
	CHECK_STR_EQ(nodes.wishes, "7D..7E/32 7Dx");
	tell("7D..7Dm 7Da=d 7Db?");
	run("7Dx");
	CHECK_STR_EQ(nodes.wishes, "7Dm..7E/36 7Dx");
	run("7Db");
	CHECK_STR_EQ(nodes.wishes, "7Db");
	run("7L");
	CHECK_U64_EQ(nodes.calls[KV_LEASED_READ], 4);
}

static void run_words(void *words)
{
	run(words);
}

/* Returns the wishes of @words, whose read stays under way. */
static const char *begin_read(struct fiber_group *readers, char *words)
{
	CHECK_OK(fiber_group_start(readers, k.fibers, run_words, words));
	CHECK_OK(fiber_sleep(1));
	return nodes.wishes;
}

STORY(one_read_at_a_time_wishes_for_a_range_of_names)
{
	struct fiber_group readers = {0};

	CHECK_STR_EQ(begin_read(&readers, "7Dx"), "7D..7E/32 7Dx");
	CHECK_STR_EQ(begin_read(&readers, "7Dy"), "7Dy");
	CHECK_STR_EQ(begin_read(&readers, "7D..7E/3 7X..7Y/3"), "7X..7Y/1025");
	CHECK_STR_EQ(begin_read(&readers, "8Dy"), "8D..8E/32 8Dy");
	fiber_group_join(&readers);
	run("7Dy");
	CHECK_STR_EQ(nodes.wishes, "7D..7E/32 7Dy");
}

STORY(the_least_recently_used_objects_go)
{
	char words[] = "0I=d 0Xa=d 0Xb=d 0Xc=d 0Xd=d";

	for (unsigned object = 0; object < 5; object++) {
		CHECK_STR_EQ(run("5I"), "a");
		tell(words);
		CHECK_TRUE(stats().lease_bytes <= k.cfg.lease_bytes);
		for (char *p = words; (p = strchr(p, (int)('0' + object))) != NULL;)
			++*p;
	}
	CHECK_STR_EQ(run("6I"), "asked");
	CHECK_STR_EQ(run("4I"), "d");
}

STORY(a_client_that_ends_leaves_and_has_no_heir)
{
	kv_client_close(k.client);
	CHECK_U64_EQ(nodes.calls[KV_LEASED_LEAVE], 1);
	CHECK_U64_EQ(nodes.objects, 0);
	kcf_client(&k, false);
	tell("5I=a");
	CHECK_STR_EQ(run("5I"), "asked");
	CHECK_U64_EQ(nodes.calls[KV_LEASED_READ], 0);
}

STORY(recalls_that_arrive_together_share_an_acknowledgement)
{
	news.awaited = true;
	for (unsigned burst = 1; burst <= 2; burst++) {
		for (unsigned i = 0; i < 100; i++)
			tell("6I?");
		fiber_sleep(1); /* it is sent, and not yet answered */
		CHECK_U64_EQ(nodes.calls[KV_LEASED_ACK], burst);
		CHECK_U64_EQ(nodes.last.seen, news.number);
	}
}

STORY(a_rescue_ends_leases_and_session)
{
	uint64_t session = kv_client_id(k.client);

	k.layout.version = KV_FIRST_VERSION(1);
	run("5L");
	CHECK_TRUE(kv_client_id(k.client) != session);
	CHECK_STR_EQ(run("5I"), "asked");
	tell("5I=d");
	CHECK_STR_EQ(run("5I"), "d");
	news.node = 9; /* it has never answered with the new number */
	tell("6I=e");
	CHECK_STR_EQ(run("6I"), "asked");
}

static void the_dead_answer_first(struct kcf *f, const struct kcf_call *c, struct kcf_fate *fate)
{
	(void)fate;
	if (c->type != KV_READ || c->node != f->leader[c->group])
		return;
	f->layout.version = f->counter++ ? KV_FIRST_VERSION(1) : 1;
}

STORY(a_rescue_voids_answers_with_a_lower_number)
{
	k.layout.version = KV_FIRST_VERSION(1);
	run("5L");
	fiber_sleep(100 * MS);
	k.script = the_dead_answer_first;
	run("5L");
	CHECK_U64_EQ(k.counter, 2);
}

static const struct check_test tests[] = {
	CHECK_TEST(rule_01_memory_answers_until_the_end_of_the_lease),
	CHECK_TEST(rule_01_a_read_needs_the_leases_of_all_its_groups),
	CHECK_TEST(rule_09_a_reply_teaches_nothing),
	CHECK_TEST(rule_11_a_forgotten_key_is_unknown),
	CHECK_TEST(rule_12_a_writer_forgets_before_it_sends),
	CHECK_TEST(rule_12_a_retry_names_the_news_after_which_it_forgot),
	CHECK_TEST(rule_14_old_news_is_ignored),
	CHECK_TEST(rule_15_a_gap_ends_all_of_that_group),
	CHECK_TEST(rule_15_a_new_tenure_ends_all_of_that_group),
	CHECK_TEST(rule_16_only_news_prolongs_a_lease),
	CHECK_TEST(rule_17_an_acknowledgement_names_tenure_and_number),
	CHECK_TEST(rule_18_a_writer_forgets_in_all_groups_and_waives),
	CHECK_TEST(rule_18_a_retry_has_the_same_waivers),
	CHECK_TEST(only_a_participant_that_could_wait_gets_a_waiver),
	CHECK_TEST(malformed_facts_end_all_of_that_group),
	CHECK_TEST(wishes_follow_the_reads),
	CHECK_TEST(one_read_at_a_time_wishes_for_a_range_of_names),
	CHECK_TEST(the_least_recently_used_objects_go),
	CHECK_TEST(a_client_that_ends_leaves_and_has_no_heir),
	CHECK_TEST(recalls_that_arrive_together_share_an_acknowledgement),
	CHECK_TEST(a_rescue_ends_leases_and_session),
	CHECK_TEST(a_rescue_voids_answers_with_a_lower_number),
};
CHECK_MAIN(tests)
