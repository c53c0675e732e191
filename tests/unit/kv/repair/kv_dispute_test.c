/* What the copy on node 1 knows. It restarts after each record of a scrub. */
#include "kv/repair/dispute.h"
#include "kv/repair/majority.h"
#include "tests/lib/check.h"

static const struct kv_members three = {3, {1, 2, 3}};

static void restart(struct dispute *d)
{
	struct buf b = BUF_INIT;
	struct dec in;

	dispute_encode(&b, d);
	*d = (struct dispute){0};
	dec_init(&in, buf_slice(&b));
	dispute_decode(&in, d);
	CHECK_OK(dec_end(&in));
	buf_release(&b);
}

/* @notes has a letter for each node: absent, unreadable, outvoted, disputed, or "." for none.
 * A fourth letter says that the scrub still runs. */
static void scrub(struct dispute *d, uint64_t number, const char *notes)
{
	static const char faults[] = "auod";
	struct kv_scrub r = {.number = number,
			     .running = notes[3] != '\0',
			     .ended_ns = number,
			     .complete_ns = strchr(notes, 'a') ? 0 : number};

	for (uint32_t i = 0; i < 3; i++)
		if (notes[i] != '.')
			r.notes[r.note_count++] = (struct kv_scrub_note){
				.node = i + 1, .fault = strchr(faults, notes[i]) - faults};
	dispute_scrub(d, &r, 1, &three);
	restart(d);
}

static void only_a_later_whole_scrub_ends_a_verdict(void)
{
	static const char *const open[] = {"...>", "a..", ".a.", "u..", ".o.>"};
	struct dispute d = {0};

	scrub(&d, 2, "o..");
	scrub(&d, 1, "..."); /* a replay */
	dispute_tally(&d, 2, true);
	dispute_tally_confirmed(&d);
	for (unsigned i = 0; i < 5; i++) {
		scrub(&d, 3 + i, open[i]);
		CHECK_TRUE(dispute_keeps(&d));
	}
	scrub(&d, 9, "...");
	CHECK_FALSE(dispute_keeps(&d));
	CHECK_FALSE(dispute_has_history(&d));
}

static void absence_and_damage_are_no_difference(void)
{
	struct dispute d = {0};

	scrub(&d, 1, "au.");
	scrub(&d, 2, "ua.");
	dispute_withdrawn(&d, 2);
	CHECK_FALSE(dispute_has_history(&d));
}

static void the_majority_remembers_its_rival(void)
{
	struct dispute d = {0};

	scrub(&d, 1, "..o");
	scrub(&d, 2, "..a");
	CHECK_FALSE(dispute_keeps(&d));
	CHECK_INT_EQ(dispute_first_rival(&d), 3);
	dispute_members(&d, 1, &(struct kv_members){3, {1, 2, 4}});
	CHECK_INT_EQ(dispute_first_rival(&d), 0);
}

static void a_discard_outlasts_the_notes_of_its_scrub(void)
{
	struct dispute own = {0}, other = {0};

	scrub(&own, 1, "o..>");
	scrub(&other, 1, "dda>");
	CHECK_TRUE(dispute_keeps(&other));
	dispute_end(&own);
	dispute_withdrawn(&other, 2);
	for (uint64_t i = 2; i <= 4; i++) {
		scrub(&own, i / 2, "o..");
		scrub(&other, i / 2, "dda");
		CHECK_INT_EQ(dispute_keeps(&own), i == 4);
		CHECK_INT_EQ(dispute_keeps(&other), i == 4);
	}
}

static void a_tally_needs_a_majority_against_each_new_rival(void)
{
	struct dispute d = {0};

	dispute_tally(&d, 3, false);
	CHECK_TRUE(dispute_keeps(&d));
	dispute_tally_confirmed(&d);
	dispute_tally(&d, 3, false);
	CHECK_FALSE(dispute_keeps(&d));
	dispute_tally(&d, 2, false);
	scrub(&d, 1, "...");
	dispute_withdrawn(&d, 2);
	CHECK_TRUE(dispute_keeps(&d));
	dispute_withdrawn(&d, 3);
	CHECK_FALSE(dispute_keeps(&d));
}

static void a_copy_stays_kept_while_members_change(void)
{
	struct dispute d = {0};

	for (uint32_t id = 2; id < 3 * DISPUTE_PARTIES_MAX; id++) {
		dispute_tally(&d, id, false);
		dispute_members(&d, 1, &(struct kv_members){1, {id + 1}});
		CHECK_TRUE(dispute_keeps(&d));
	}
	dispute_members(&d, 1, &(struct kv_members){1, {1}});
	CHECK_FALSE(dispute_keeps(&d));
}

static void a_copy_that_leaves_before_the_verdict_is_kept(void)
{
	for (uint64_t slot = 4; slot <= 6; slot += 2) { /* a replay; the verdict */
		struct dispute d = {0};

		dispute_checked(&d, 5, true);
		CHECK_TRUE(dispute_has_history(&d));
		restart(&d);
		dispute_checked(&d, slot, false);
		dispute_members(&d, 1, &three);
		CHECK_FALSE(dispute_keeps(&d));
		dispute_members(&d, 1, &(struct kv_members){3, {2, 3, 4}});
		CHECK_INT_EQ(dispute_keeps(&d), slot < 5);
	}
}

static void only_the_majority_remembers_a_rival_that_has_left(void)
{
	static const struct kv_members next[] = {{1, {1}}, {3, {1, 2, 4}}};

	for (unsigned i = 0; i < 4; i++) {
		struct dispute d = {0};
		bool has_majority = i >= 2;

		dispute_tally(&d, 3, false);
		if (has_majority)
			dispute_tally_confirmed(&d);
		CHECK_INT_EQ(dispute_has_outvoted(&d, 3), has_majority);
		dispute_members(&d, 1, &next[i % 2]);
		scrub(&d, 1, "...");
		CHECK_INT_EQ(dispute_has_outvoted(&d, 3), has_majority);
		CHECK_FALSE(dispute_has_outvoted(&d, 2));
		dispute_withdrawn(&d, 3);
		CHECK_FALSE(dispute_has_outvoted(&d, 3));
	}
}

static void a_patch_from_a_known_rival_keeps_the_copy(void)
{
	struct dispute d = {0};

	dispute_tally(&d, 3, false);
	dispute_tally_confirmed(&d);
	dispute_all_differ(&d, 1, &three);
	dispute_withdrawn(&d, 3);
	CHECK_TRUE(dispute_keeps(&d));
	dispute_withdrawn(&d, 2);
	CHECK_FALSE(dispute_keeps(&d));
}

static bool same_letter(const void *votes, uint32_t a, uint32_t b)
{
	const char *letters = votes;

	return letters[a] != '.' && letters[a] == letters[b];
}

static void a_majority_is_of_all_members(void)
{
	struct majority m = majority_count("xy.y.", 5, same_letter);

	CHECK_TRUE(m.votes == 3 && m.agreed == 2 && m.best == 1 && !m.decides);
	CHECK_FALSE(majority_count("xxyy", 4, same_letter).decides);
	CHECK_FALSE(majority_count("...", 3, same_letter).decides);
	CHECK_TRUE(majority_count("x.x", 3, same_letter).decides);
}

static const struct check_test tests[] = {
	CHECK_TEST(only_a_later_whole_scrub_ends_a_verdict),
	CHECK_TEST(absence_and_damage_are_no_difference),
	CHECK_TEST(the_majority_remembers_its_rival),
	CHECK_TEST(a_discard_outlasts_the_notes_of_its_scrub),
	CHECK_TEST(a_tally_needs_a_majority_against_each_new_rival),
	CHECK_TEST(a_copy_stays_kept_while_members_change),
	CHECK_TEST(a_copy_that_leaves_before_the_verdict_is_kept),
	CHECK_TEST(only_the_majority_remembers_a_rival_that_has_left),
	CHECK_TEST(a_patch_from_a_known_rival_keeps_the_copy),
	CHECK_TEST(a_majority_is_of_all_members),
};
CHECK_MAIN(tests)
