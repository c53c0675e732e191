/* What a standby does in each phase after each mishap, and what must hold for any facts. */
#include "admin/mirror/mirror_decide.h"
#include "tests/lib/check.h"

#define PHASES	(MIRROR_OWN + 1)
#define ACTIONS "wradu+=!" /* wait, renumber, abandon, distrust, undo, copy, compare, commit */

static struct kv_site record(enum mirror_phase phase, bool had_step)
{
	struct kv_site s = {.state = KV_SITE_STANDBY, .phase = phase, .renumber = phase == MIRROR_OWN};

	if (had_step) {
		s.latest_id = 5;
		s.base = (struct kv_site_step){7, 70};
	}
	if (mirror_is_under_way(&s)) {
		s.next = (struct kv_site_step){8, 80};
		s.cursor_len = 2;
	}
	return s;
}

static const struct {
	const char *mishap;
	struct mirror_facts facts;
	const char *later, *first; /* for IDLE, COPYING, COMPARING, TORN and OWN */
} rows[] = {
	{"none", {0}, "++=ur", "++==r"},
	{"the base is removed", {.base = MIRROR_BASE_DROPPED}, "====r", "++==r"},
	{"next is removed", {.lacks_next = true}, "+aaur", "+aa=r"},
	{"both are removed", {.base = MIRROR_BASE_DROPPED, .lacks_next = true}, "=aa=r", "+aa=r"},
	{"a repair", {.repairs = true}, "=+==r", "=+==r"},
	{"a rescue of the source", {.source_number = 1}, "d+=dr", "++==r"},
	{"a rescue of the source breaks next", {.lacks_next = true, .source_number = 1}, "daadr",
	 "+aa=r"},
	{"images of the source", {.base = MIRROR_BASE_FORGOTTEN, .lacks_next = true}, "daadr", "+aa=r"},
	{"a rescue of the standby", {.number = 1}, "aaaaa", "aaaaa"},
	{"meta's image is older than a group's", {.went_back = true}, "aaaar", "aaaar"},
	{"a group's image is older than the latest step", {.lacks_latest = true}, "=a==r", "++==r"},
	{"meta's image lies between those of two groups", {.went_back = true, .lacks_latest = true},
	 "aaaar", "aaaar"},
};

static void each_mishap_in_each_phase(void)
{
	for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
		for (unsigned n = 0; n < 2 * PHASES; n++) {
			struct kv_site s = record(n / 2, n % 2);
			char got = ACTIONS[mirror_decide(&s, &rows[i].facts)];

			if (got != (n % 2 ? rows[i].later : rows[i].first)[s.phase])
				CHECK_FAIL("%s, phase %u: %c", rows[i].mishap, s.phase, got);
		}
	}
}

static void check_action(struct kv_site s, const struct mirror_facts *f)
{
	enum mirror_action action = mirror_decide(&s, f);
	bool had_step = mirror_has_had_step(&s), begins = !mirror_is_under_way(&s);

	if (action < MIRROR_UNDO) /* it changes no key */
		return;
	CHECK_TRUE(s.renumber <= f->number && s.number == f->number && !f->went_back);
	CHECK_TRUE(begins || !f->lacks_next);
	if (begins && had_step)
		CHECK_TRUE(f->source_number == 0 && f->base != MIRROR_BASE_FORGOTTEN);
	if (action == MIRROR_UNDO || (action == MIRROR_COPY && had_step))
		CHECK_TRUE(f->base == MIRROR_BASE_KEPT && !f->lacks_latest);
	if (action == MIRROR_COMMIT)
		CHECK_TRUE(f->copied && (s.phase == MIRROR_COMPARING || !had_step || !f->lacks_latest));
	s.next.source_id = 8;
	if (action == MIRROR_COPY)
		CHECK_TRUE(s.phase == MIRROR_COPYING || mirror_may_enter(&s, MIRROR_COPYING));
	else
		CHECK_TRUE(mirror_may_enter(&s, action == MIRROR_COMPARE ? MIRROR_COMPARING
									 : MIRROR_IDLE));
}

static void no_facts_break_an_invariant(void)
{
	for (unsigned n = 0; n < 2 * PHASES; n++) {
		for (unsigned bits = 0; bits < 3u << 7; bits++) {
			struct kv_site s = record(n / 2, n % 2);
			struct mirror_facts f = {.number = bits & 1,
						 .went_back = bits & 2,
						 .lacks_latest = bits & 4,
						 .lacks_next = bits & 8,
						 .source_number = bits & 16,
						 .repairs = bits & 32,
						 .copied = (bits & 64) && mirror_is_under_way(&s),
						 .base = bits >> 7};

			check_action(s, &f);
			s.state = KV_SITE_PROMOTING;
			CHECK_INT_EQ(mirror_decide(&s, &f), MIRROR_WAIT);
		}
	}
}

static void only_a_lost_base_keeps_the_cursor(void)
{
	struct kv_site s = record(MIRROR_COPYING, true);

	mirror_enter(&s, MIRROR_COMPARING);
	CHECK_TRUE(s.cursor_len == 2 && !mirror_may_enter(&s, MIRROR_COPYING));
	mirror_enter(&s, MIRROR_TORN);
	CHECK_TRUE(s.cursor_len == 0 && s.next.source_id == 0);
	s.next.source_id = 9;
	CHECK_FALSE(mirror_may_enter(&s, MIRROR_COPYING) || mirror_may_enter(&s, MIRROR_OWN));
	s.latest_id = 0;
	CHECK_FALSE(mirror_may_enter(&s, MIRROR_IDLE));
}

static const struct check_test tests[] = {
	CHECK_TEST(each_mishap_in_each_phase),
	CHECK_TEST(no_facts_break_an_invariant),
	CHECK_TEST(only_a_lost_base_keeps_the_cursor),
};
CHECK_MAIN(tests)
