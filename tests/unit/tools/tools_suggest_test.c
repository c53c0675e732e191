/* Which word was meant. */
#include "tests/lib/check.h"
#include "tools/cli/suggest.h"

static const char *meant(const char *word)
{
	static const char *const known[] = {"local", "node",  "init", "mount", "status",
					    "get",   "put",   "del",  "ls",    "mget",
					    "where", "watch", "fsck", "cas"};
	struct suggest s;

	suggest_begin(&s, word);
	for (size_t i = 0; i < sizeof(known) / sizeof(known[0]); i++)
		suggest_try(&s, known[i]);
	return s.best ? s.best : "none";
}

static void near_words(void)
{
	CHECK_STR_EQ(meant("stats"), "status");
	CHECK_STR_EQ(meant("sttaus"), "status");
	CHECK_STR_EQ(meant("satus"), "status");
	CHECK_STR_EQ(meant("statuss"), "status");
	CHECK_STR_EQ(meant("mnout"), "mount");
	CHECK_STR_EQ(meant("gte"), "get");
	CHECK_STR_EQ(meant("sl"), "ls");
	CHECK_STR_EQ(meant("watch"), "watch");
}

static void far_words(void)
{
	CHECK_STR_EQ(meant("frobnicate"), "none");
	CHECK_STR_EQ(meant("x"), "none");
	CHECK_STR_EQ(meant(""), "none");
	CHECK_STR_EQ(meant("abcdefghijklmnopqrstuvwxyzabcdefghijklmnopqrstuvwxyz"), "none");
}

static const struct check_test tests[] = {CHECK_TEST(near_words), CHECK_TEST(far_words)};
CHECK_MAIN(tests)
