/* Every state meets every event and every purpose. */
#include "base/err.h"
#include "kv/repair/copy.h"
#include "tests/lib/check.h"

#define NOW   (100 * NS_PER_S)
#define RIVAL 2u

enum standing { AGREED, BACKED, KEPT, STANDINGS };

static const struct copy_event events[] = {
	{.kind = COPY_CHANGED},
	{.kind = COPY_TICK},
	{.kind = COPY_KEY_FOUND},
	{.kind = COPY_KEY_MENDED},
	{.kind = COPY_KEYS_SOUND},
	{COPY_ROUND_FAILED, .round = {.asked = true, .hopes = true, .behind = true}},
	{.kind = COPY_PATCH_PUT_OFF},
	{.kind = COPY_NO_ROOM},
	{COPY_OFFERED, .offer = {.slot = 9}},
	{.kind = COPY_FETCHED},
	{COPY_ENGINE_BROKEN, .was_copied = true},
};
static_assert(sizeof(events) / sizeof(events[0]) == COPY_EVENTS, "one of each kind");

static struct copy make(enum copy_condition condition, enum standing standing, enum copy_stage stage)
{
	struct copy c = {.is = {.condition = condition,
				.held = true,
				.member = true,
				.stopped = condition != COPY_SOUND,
				.fetching = stage == COPY_COPYING},
			 .stage = stage,
			 .source_ns = stage == COPY_ALONE ? 0 : NOW};

	if (standing != AGREED)
		dispute_tally(&c.dispute, RIVAL, false);
	if (standing == BACKED)
		dispute_tally_confirmed(&c.dispute);
	return c;
}

static enum copy_action step(struct copy *c, enum copy_event_kind kind, uint64_t now_ns)
{
	return copy_step(c, &events[kind], now_ns);
}

/* A letter for each event, in the stages SEEKING, COPYING and ALONE. Wait is ".", and rebuild "b". */
static void all_pairs_of_state_and_event(void)
{
	static const char idle[] = "..........b ..........b ..........b ";
	static const char waits[] = "........... ........... ........... ";
	static const char whole[] = ".w......w.b ........w.. .w......w.b ";
	static const char *const actions[COPY_CONDITIONS][2] = {
		[COPY_SOUND] = {idle, idle},
		[COPY_UNREADABLE] = {".w...r..w.b ........w.. .r...r..w.b ",
				     ".....r..... ........... .r...r..... "},
		[COPY_DISCARDED] = {whole, waits},
		[COPY_LOST] = {whole, waits},
		[COPY_FENCED] = {idle, idle},
		[COPY_FORKED] = {idle, idle}};

	for (unsigned i = 0; i < COPY_CONDITIONS * STANDINGS; i++) {
		char got[sizeof(idle)] = "", stages[sizeof(idle)] = "";
		struct copy c;
		size_t at = 0;

		for (unsigned stage = 0; stage < COPY_STAGES; stage++, at++) {
			for (unsigned kind = 0; kind < COPY_EVENTS; kind++, at++) {
				c = make(i / STANDINGS, i % STANDINGS, stage);
				got[at] = ".mpwbr"[step(&c, kind, NOW)];
				stages[at] = "sca"[c.stage];
			}
			got[at] = stages[at] = ' ';
		}
		CHECK_STR_EQ(got, actions[i / STANDINGS][i % STANDINGS == KEPT]);
		CHECK_STR_EQ(stages, strchr(got, 'w') ? "sssssssscss cccccccccsc saaaaaaacaa "
						      : "sssssssssss cccccccccsc saaaaaaaaaa ");
	}
}

/* A letter for each purpose: it gives, is unfit, or is in dispute. Then whether it may go. */
static void all_pairs_of_state_and_purpose(void)
{
	static const char *const table[COPY_CONDITIONS][STANDINGS] = {
		[COPY_SOUND] = {"gggggg+", "ggdggd+", "dddggd-"},
		[COPY_UNREADABLE] = {"ggugug+", "ggugud+", "ddugud-"},
		[COPY_DISCARDED] = {"uuuuuu+", "uuuuuu+", "uuuuuu-"},
		[COPY_LOST] = {"guuuuu+", "guuuuu+", "duuuuu-"},
		[COPY_FENCED] = {"uuuuuu+", "uuuuuu+", "uuuuuu-"},
		[COPY_FORKED] = {"uuuuuu-", "uuuuuu-", "uuuuuu-"}};

	for (unsigned i = 0; i < COPY_CONDITIONS * STANDINGS; i++) {
		struct copy c = make(i / STANDINGS, i % STANDINGS, COPY_SEEKING), halted = c;
		char got[COPY_PURPOSES + 2] = {[COPY_PURPOSES] = "-+"[copy_may_drop(&c)]};

		halted.is.halted = true;
		for (unsigned purpose = 0; purpose < COPY_PURPOSES; purpose++) {
			int err = copy_may_give(&c, purpose, RIVAL);

			got[purpose] = "gud"[(err != 0) + (err == ERR_CORRUPT)];
			CHECK_ERR(copy_may_give(&halted, purpose, RIVAL), ERR_AMNESIA);
		}
		CHECK_STR_EQ(got, table[i / STANDINGS][i % STANDINGS]);
	}
}

static void set_facts(struct copy_facts *f, unsigned bits)
{
	bool *const facts[] = {&f->held,    &f->member,	  &f->only_copy, &f->stopped,
			       &f->stuck,   &f->halted,	  &f->leaving,	 &f->fetching,
			       &f->mending, &f->bad_keys, &f->unnamed};

	for (unsigned i = 0; i < sizeof(facts) / sizeof(facts[0]); i++)
		*facts[i] = bits >> i & 1;
}

static void no_facts_let_a_kept_copy_be_overwritten(void)
{
	unsigned overwritten[2] = {0};

	for (unsigned i = 0; i < COPY_CONDITIONS * STANDINGS * COPY_STAGES; i++) {
		struct copy first = make(i % COPY_CONDITIONS, i / COPY_CONDITIONS % STANDINGS,
					 i / COPY_CONDITIONS / STANDINGS);

		for (unsigned k = 0; k < 2048 * COPY_EVENTS; k++) {
			struct copy c = first;
			enum copy_action a;

			set_facts(&c.is, k / COPY_EVENTS);
			a = step(&c, k % COPY_EVENTS, NOW);
			overwritten[copy_may_drop(&first)] +=
				a == COPY_PATCH || a == COPY_WHOLE || copy_may_patch(&c);
		}
	}
	CHECK_INT_EQ(overwritten[false], 0);
	CHECK_TRUE(overwritten[true] > 0);
}

static void a_halted_copy_mends_only_after_a_salvage(void)
{
	struct copy c = make(COPY_UNREADABLE, AGREED, COPY_SEEKING);
	uint64_t later = NOW + COPY_HOPE_NS;

	c.is.bad_keys = c.is.stuck = c.is.halted = true;
	CHECK_INT_EQ(step(&c, COPY_TICK, NOW), COPY_WAIT);
	c.is.salvaged = true;
	CHECK_INT_EQ(step(&c, COPY_TICK, NOW), COPY_MEND);
	CHECK_INT_EQ(step(&c, COPY_ROUND_FAILED, NOW), COPY_WAIT); /* and no patch */
	c.is.outdated = true;
	CHECK_FALSE(copy_may_mend(&c));
	CHECK_INT_EQ(step(&c, COPY_TICK, later), COPY_WAIT); /* and no whole copy */
}

static void mends_give_way_to_the_log_a_patch_and_a_whole_copy(void)
{
	struct copy c = make(COPY_UNREADABLE, AGREED, COPY_SEEKING);
	uint64_t later = NOW + COPY_LOG_NS;

	c.is.bad_keys = true;
	CHECK_INT_EQ(step(&c, COPY_TICK, NOW), COPY_MEND);
	CHECK_INT_EQ(step(&c, COPY_ROUND_FAILED, NOW), COPY_RESUME);
	CHECK_INT_EQ(step(&c, COPY_TICK, NOW), COPY_WAIT);
	CHECK_INT_EQ(step(&c, COPY_ROUND_FAILED, later), COPY_PATCH);
	CHECK_INT_EQ(step(&c, COPY_PATCH_PUT_OFF, later), COPY_WAIT);
	CHECK_INT_EQ(step(&c, COPY_ROUND_FAILED, later), COPY_PATCH);
	CHECK_INT_EQ(step(&c, COPY_ROUND_FAILED, later), COPY_WAIT);
	CHECK_INT_EQ(step(&c, COPY_TICK, later), COPY_WHOLE);
	CHECK_INT_EQ(step(&c, COPY_TICK, later + COPY_TICK_NS), COPY_MEND);
}

static void transfers_that_do_not_help_are_spaced_out(void)
{
	struct copy c = make(COPY_LOST, AGREED, COPY_SEEKING);

	for (uint64_t now = NOW; now < 3 * NOW; now = c.next_ns) {
		CHECK_INT_EQ(step(&c, COPY_TICK, now), COPY_WHOLE);
		CHECK_INT_EQ(step(&c, COPY_OFFERED, now), COPY_WHOLE);
		CHECK_INT_EQ(step(&c, COPY_FETCHED, now), COPY_WAIT);
		CHECK_INT_EQ(step(&c, COPY_TICK, c.next_ns - 1), COPY_WAIT);
	}
	CHECK_U64_EQ(c.pause_ns, COPY_PAUSE_NS_MAX);
}

static void a_lagging_source_counts_only_while_it_catches_up(void)
{
	struct copy c = make(COPY_UNREADABLE, AGREED, COPY_ALONE);
	struct copy_event e = {COPY_OFFERED, .offer = {.slot = 5, .lags = true}};

	CHECK_INT_EQ(copy_step(&c, &e, NOW), COPY_WHOLE);
	CHECK_INT_EQ(c.stage, COPY_SEEKING);
	CHECK_INT_EQ(copy_step(&c, &e, NOW), COPY_WAIT);
	e.offer.slot++;
	CHECK_INT_EQ(copy_step(&c, &e, NOW), COPY_WHOLE);
}

static void the_audit_sees_each_wrong_action(void)
{
	static const struct {
		enum copy_condition condition;
		enum standing standing;
		enum copy_action action;
		const char *text;
	} wrong[] = {{COPY_FORKED, AGREED, COPY_WHOLE, "forked"},
		     {COPY_UNREADABLE, KEPT, COPY_PATCH, "kept"},
		     {COPY_SOUND, AGREED, COPY_WHOLE, "sound"},
		     {COPY_DISCARDED, AGREED, COPY_RESUME, "discarded"},
		     {COPY_UNREADABLE, AGREED, COPY_RESUME, "resumes"},
		     {COPY_UNREADABLE, AGREED, COPY_MEND, "beside"}};

	for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
		struct copy c = make(wrong[i].condition, wrong[i].standing, COPY_COPYING);

		CHECK_CONTAINS(copy_audit(&c, wrong[i].action), wrong[i].text);
	}
}

static void a_lost_copy_stays_a_rival_while_its_side_can_refill_it(void)
{
	for (enum copy_stage stage = 0; stage < COPY_STAGES; stage++) {
		struct copy lost = make(COPY_LOST, AGREED, stage);
		struct copy discarded = make(COPY_DISCARDED, AGREED, stage);

		CHECK_INT_EQ(copy_withdraws(&lost), stage == COPY_ALONE);
		CHECK_TRUE(copy_withdraws(&discarded));
	}
}

static const struct check_test tests[] = {
	CHECK_TEST(a_lost_copy_stays_a_rival_while_its_side_can_refill_it),
	CHECK_TEST(all_pairs_of_state_and_event),
	CHECK_TEST(all_pairs_of_state_and_purpose),
	CHECK_TEST(no_facts_let_a_kept_copy_be_overwritten),
	CHECK_TEST(a_halted_copy_mends_only_after_a_salvage),
	CHECK_TEST(mends_give_way_to_the_log_a_patch_and_a_whole_copy),
	CHECK_TEST(transfers_that_do_not_help_are_spaced_out),
	CHECK_TEST(a_lagging_source_counts_only_while_it_catches_up),
	CHECK_TEST(the_audit_sees_each_wrong_action),
};
CHECK_MAIN(tests)
