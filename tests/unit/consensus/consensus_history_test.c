/* Replicas compare their histories before they take entries from each other. */
#include "base/err.h"
#include "tests/lib/check.h"
#include "tests/lib/paxos_hand.h"

#define BALLOT HAND_BALLOT(5, 3)

static struct hand a, b;

/* Node 3 teaches an entry for each letter. A capital one begins a reign. */
static void learn(struct hand *h, const char *letters)
{
	for (const char *c = letters; *c; c++) {
		const char data[PAXOS_NONCE_SIZE] = {*c};
		struct paxos_message m = hand_message(h, PAXOS_LEARN, 3);
		uint64_t slot = hand_status(h).commit + 1;
		struct paxos_entry *e = paxos_entry_new(*c < 'a' ? PAXOS_NOOP : PAXOS_COMMANDS, BALLOT,
							slot, 1, slice_of(data, sizeof(data)));

		m.first = m.commit = slot;
		m.count = 1;
		m.entries = &e;
		hand_recv(h, &m);
		paxos_entry_unref(e);
		hand_persist(h);
		hand_apply(h);
	}
	hand_clear(h);
}

static void start(struct hand *h, uint32_t self, const char *letters)
{
	hand_release(h);
	hand_config(h, self, 3);
	h->cfg.level = h->cfg.history_level = 6;
	hand_start(h, 0, true);
	paxos_restore_history(h->p, (struct slice){0}, 0);
	learn(h, letters);
}

static void teardown(void)
{
	hand_release(&a);
	hand_release(&b);
}

static enum paxos_verdict ask(struct hand *from, struct hand *to)
{
	hand_step(from, &(struct paxos_event){.kind = PAXOS_EV_COMPARE, .node = to->cfg.self});
	CHECK_U64_EQ(hand_carry(from, to), 1);
	CHECK_U64_EQ(hand_carry(to, from), 1);
	CHECK_U64_EQ(from->out_count, 0);
	return from->verdict;
}

/* Twice, b sends a all that it lacks, without having looked at its history. */
static uint64_t teach(void)
{
	for (unsigned i = 0; i < 2; i++) {
		struct paxos_message m = hand_message(&b, PAXOS_LEARN_REQUEST, 1);

		m.first = hand_status(&a).commit + 1;
		hand_recv(&b, &m);
		while (hand_carry(&b, &a) > 0)
			hand_carry(&a, &b);
	}
	return hand_status(&a).commit;
}

static void only_a_prefix_catches_up(void)
{
	static const struct {
		const char *behind, *ahead;
		bool differ;
	} table[] = {
		{"Ax", "Axyz", false},	  {"Ax", "AxBy", false},    {"Ax", "AxyBCDz", false},
		{"Axy", "AxBz", true},	  {"Axy", "AxBCDz", true},  {"AxB", "AxCz", true},
		{"AxB", "AxyzCz", true},  {"ABxD", "ACxDyz", true}, {"xyA", "xyzwB", true},
	};

	for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
		start(&a, 1, table[i].behind);
		start(&b, 2, table[i].ahead);
		CHECK_U64_EQ(ask(&b, &a), table[i].differ ? PAXOS_DIFFERS : PAXOS_LAGS);
		CHECK_U64_EQ(teach(), strlen(table[i].differ ? table[i].behind : table[i].ahead));
		CHECK_U64_EQ(ask(&a, &b), table[i].differ ? PAXOS_DIFFERS : PAXOS_COVERS);
	}
}

static void entries_of_a_third_void_a_verdict(void)
{
	start(&a, 1, "Ax");
	start(&b, 2, "AxBCDz");
	CHECK_U64_EQ(ask(&a, &b), PAXOS_COVERS);
	learn(&a, "y");
	CHECK_U64_EQ(teach(), 3);
}

static void a_forgotten_vote_ends_the_page(void)
{
	struct paxos_message m;

	start(&a, 1, "Ax");
	start(&b, 2, "AxBCDz");
	m = hand_message(&a, PAXOS_ACCEPT, 3);
	m.ballot = BALLOT;
	m.first = 3;
	hand_recv_entries(&a, &m, BALLOT, 1, (const char *const[]){"acknowledged"});
	CHECK_U64_EQ(teach(), 3);
	hand_clear(&a);
	CHECK_U64_EQ(ask(&a, &b), PAXOS_DIFFERS);
}

static void elect(struct hand *h, unsigned times, const char *letter)
{
	for (unsigned i = 0; i < times; i++)
		learn(h, letter);
}

/* The log of a ends among the pinned reigns of b, in its gap, or among its recent ones. */
static void a_long_absence_hides_no_fork_and_feigns_none(void)
{
	static const unsigned lengths[] = {1, 2045, 2046, 2047, 2048, 2100, 2176, 2177, 2178};

	start(&b, 2, "Ax");
	elect(&b, 3200, "B");
	for (size_t i = 0; i < sizeof(lengths) / sizeof(lengths[0]); i++) {
		for (const char *c = "BCy"; *c; c++) {
			start(&a, 1, "Ax");
			elect(&a, lengths[i], (const char[]){*c, 0});
			CHECK_U64_EQ(ask(&a, &b), *c == 'B' ? PAXOS_COVERS : PAXOS_DIFFERS);
		}
	}
}

static void confirm(uint32_t node)
{
	struct paxos_message m = hand_message(&b, PAXOS_ACCEPTED, node);

	hand_persist(&b);
	m.ballot = hand_status(&b).ballot;
	m.applied = hand_status(&b).commit;
	m.last = hand_status(&b).last;
	m.first = m.last + 1;
	hand_recv(&b, &m);
	hand_clear(&b);
}

static void a_trim_waits_for_all_members(void)
{
	uint64_t last;

	start(&b, 2, "Ax");
	elect(&b, 1100, "B");
	hand_lead(&b);
	last = hand_status(&b).last;
	confirm(3);
	CHECK_U64_EQ(hand_status(&b).last, last);
	for (unsigned i = 0; i < 3; i++)
		confirm(1);
	CHECK_U64_EQ(hand_status(&b).last, last + 1);
	start(&a, 1, "Ax");
	CHECK_U64_EQ(ask(&b, &a), PAXOS_UNKNOWN);
	CHECK_U64_EQ(ask(&a, &b), PAXOS_COVERS);
	elect(&a, 100, "B");
	CHECK_U64_EQ(ask(&b, &a), PAXOS_LAGS);
}

/* An entry for each digit, which is its round. No entry says that another one is chosen. */
static uint64_t chosen_after_crash(const char *rounds)
{
	hand_release(&a);
	hand_config(&a, 1, 3);
	a.cfg.level = a.cfg.history_level = 6;
	CHECK_OK(paxos_new(&a.cfg, &a.p));
	for (size_t i = 0; rounds[i]; i++) {
		struct paxos_entry *e = hand_entry(HAND_BALLOT(rounds[i] - '0', 3), i + 1, "x");

		paxos_restore_entry(a.p, e);
		paxos_entry_unref(e);
	}
	paxos_restore_history(a.p, (struct slice){0}, 0);
	CHECK_OK(paxos_start(a.p, 0, false, a.now_ns));
	return hand_status(&a).commit;
}

static void a_crash_forgets_nothing_before_an_election(void)
{
	CHECK_U64_EQ(chosen_after_crash("111"), 0);
	CHECK_U64_EQ(chosen_after_crash("1122"), 2);
	CHECK_U64_EQ(chosen_after_crash("2211"), 0);
	CHECK_U64_EQ(chosen_after_crash("12442"), 2);
	CHECK_U64_EQ(chosen_after_crash("3122"), 2);
}

static void a_forked_replica_outlasts_the_list(void)
{
	start(&a, 1, "Ax");
	start(&b, 2, "Ax");
	elect(&b, 1100, "B");
	hand_lead(&b);
	confirm(3);
	confirm(1);
	confirm(3);
	hand_tick(&b, 10000 * HAND_MS); /* it steps down */
	hand_clear(&b);
	paxos_set_side(a.p, PAXOS_FORKED);
	CHECK_U64_EQ(teach(), 2);
	learn(&a, "y");
	CHECK_U64_EQ(hand_status(&a).commit, 2);
	paxos_set_side(a.p, PAXOS_ORDINARY);
	CHECK_TRUE(teach() > 2);
}

static void a_forked_replica_teaches_nobody_without_a_history(void)
{
	start(&a, 1, "");
	start(&b, 2, "Ax");
	paxos_set_side(b.p, PAXOS_FORKED);
	CHECK_U64_EQ(teach(), 0);
}

static void a_discarded_replica_takes_the_members_of_its_new_state(void)
{
	const struct paxos_epoch e = {.number = 1, .members = {1, 2, 4}, .member_count = 3};

	start(&a, 1, "Ax");
	hand_step(&a, &(struct paxos_event){.kind = PAXOS_EV_DAMAGED});
	paxos_set_side(a.p, PAXOS_DISCARDED);
	hand_step(&a, &(struct paxos_event){PAXOS_EV_SNAPSHOT_INSTALLED, .epoch = &e, .slot = 9});
	CHECK_U64_EQ(hand_status(&a).members[2].node, 4);
}

static void a_reign_has_a_nonce_from_its_level_on(void)
{
	start(&a, 1, "");
	hand_lead(&a);
	CHECK_TRUE(hand_status(&a).history != 0);
	hand_config(&b, 1, 3);
	b.cfg.level = 5;
	b.cfg.history_level = 6;
	hand_start(&b, 0, true);
	hand_lead(&b);
	CHECK_U64_EQ(b.chosen[1]->len, 0);
}

static void a_reign_travels_in_messages(void)
{
	struct paxos_message m = {PAXOS_COMPARE, .from = 1, .to = 2, .commit = 7, .reign = {7, 8, 9}};
	struct paxos_message back;
	struct buf bytes = BUF_INIT;

	paxos_message_encode(&m, &bytes);
	CHECK_OK(paxos_message_decode(buf_slice(&bytes), &back));
	CHECK_U64_EQ(back.type, PAXOS_COMPARE);
	CHECK_TRUE(memcmp(&back.reign, &m.reign, sizeof(m.reign)) == 0);
	m.commit = 6;
	buf_reset(&bytes);
	paxos_message_encode(&m, &bytes);
	CHECK_ERR(paxos_message_decode(buf_slice(&bytes), &back), ERR_PROTO);
	buf_release(&bytes);
}

#define T(fn) CHECK_TEST_WITH(NULL, teardown, fn)

static const struct check_test tests[] = {
	T(only_a_prefix_catches_up),
	T(entries_of_a_third_void_a_verdict),
	T(a_forgotten_vote_ends_the_page),
	T(a_long_absence_hides_no_fork_and_feigns_none),
	T(a_trim_waits_for_all_members),
	T(a_crash_forgets_nothing_before_an_election),
	T(a_forked_replica_outlasts_the_list),
	T(a_forked_replica_teaches_nobody_without_a_history),
	T(a_discarded_replica_takes_the_members_of_its_new_state),
	T(a_reign_has_a_nonce_from_its_level_on),
	T(a_reign_travels_in_messages),
};
CHECK_MAIN(tests)
