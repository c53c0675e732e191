/* Numbers, sizes, durations, keywords and lists, as people type them. */
#include "base/env.h"
#include "base/err.h"
#include "base/parse.h"
#include "tests/lib/check.h"

#define GIB	 (1ull << 30)
#define COUNT(a) (sizeof(a) / sizeof((a)[0]))

struct spelling {
	const char *text;
	uint64_t value;
};

static void takes(struct parse_rule r, const struct spelling *good, size_t count)
{
	for (size_t i = 0; i < count; i++) {
		struct msg m = {""};
		uint64_t v = 77;

		(void)parse_value(&r, "--x", good[i].text, &v, &m);
		CHECK_STR_EQ(m.text, "");
		CHECK_U64_EQ(v, good[i].value);
	}
}

static void refuses(struct parse_rule r, const char *const *bad, size_t count)
{
	for (size_t i = 0; i < count; i++) {
		struct msg m = {""};
		uint64_t v = 77;

		CHECK_ERR(parse_value(&r, "--x", bad[i], &v, &m), ERR_USAGE);
		CHECK_CONTAINS(m.text, bad[i]);
		CHECK_U64_EQ(v, 77);
	}
}

static void numbers(void)
{
	static const struct spelling good[] = {
		{"0", 0}, {"010", 10}, {" +5", 5}, {"18446744073709551615", UINT64_MAX}};
	static const char *const bad[] = {"",	 "-1",	"1.5", "1k",
					  "0x1", "1 2", "inf", "18446744073709551616"};

	takes((struct parse_rule){.kind = PARSE_NUMBER}, good, COUNT(good));
	refuses((struct parse_rule){.kind = PARSE_NUMBER}, bad, COUNT(bad));
}

static void sizes(void)
{
	static const struct spelling good[] = {
		{"4096", 4096}, {"64K", 65536},	   {"1g", GIB},		  {"1GB", GIB},
		{"1GiB", GIB},	{" 1 gib ", GIB},  {"1.5G", 3 * GIB / 2}, {"2T", 2048 * GIB},
		{"7b", 7},	{"1Gi", GIB},	   {"0.1k", 103}};
	static const char *const bad[] = {"",	 "G",	 "2Q",	"1GG", "1G1M",
					  "-1G", "1,5G", "nan", "1s",  "99999999999999T"};

	takes((struct parse_rule){.kind = PARSE_SIZE}, good, COUNT(good));
	refuses((struct parse_rule){.kind = PARSE_SIZE}, bad, COUNT(bad));
}

static void durations(void)
{
	static const struct spelling good[] = {
		{"0", 0},		    {"1.5", 1500 * NS_PER_MS}, {".1", 100 * NS_PER_MS},
		{"1e3", 1000 * NS_PER_S},   {"0x1d", 29 * NS_PER_S},   {"30s", 30 * NS_PER_S},
		{"10M", 600 * NS_PER_S},    {"2 min", 120 * NS_PER_S}, {"250ms", 250 * NS_PER_MS},
		{"1h30m", 5400 * NS_PER_S}, {"1d", 86400 * NS_PER_S},  {"5us", 5000},
		{"1w", 604800 * NS_PER_S},  {"1W1d", 691200 * NS_PER_S}};
	static const char *const bad[] = {"",	  "s",	 "-1",	   "nan",   "inf", "1e99",
					  "1m30", "1 2", "1m -5s", "1.2.3", "1G"};

	takes((struct parse_rule){.kind = PARSE_DURATION}, good, COUNT(good));
	refuses((struct parse_rule){.kind = PARSE_DURATION}, bad, COUNT(bad));
}

static void bare_numbers_keep_their_unit(void)
{
	static const struct spelling mib[] = {{"64", 64}, {"1G", 1024}, {"1025K", 2}};
	static const struct spelling seconds[] = {{"64", 64}, {"2m", 120}, {"1500ms", 2}};

	takes((struct parse_rule){PARSE_SIZE, .unit = 1 << 20}, mib, COUNT(mib));
	takes((struct parse_rule){PARSE_DURATION, .unit = NS_PER_S}, seconds, COUNT(seconds));
}

static void bounds(void)
{
	static const struct spelling good[] = {{"0", 0}, {"64k", 65536}, {"1G", GIB}};
	static const char *const bad[] = {"0.1", "65535", "1073741825"};
	const struct parse_rule r = {PARSE_SIZE, 65536, GIB, "16M", .or_zero = true};
	struct msg m;
	uint64_t v;

	takes(r, good, COUNT(good));
	refuses(r, bad, COUNT(bad));
	CHECK_ERR(parse_value(&r, "--x", "1", &v, &m), ERR_USAGE);
	CHECK_STR_EQ(m.text, "--x must be 0 or a size from 64K to 1G, not \"1\" (example: 16M)");
}

static void keywords(void)
{
	static const char *const words[] = {"one", "two", "three", NULL};
	struct msg m;

	CHECK_INT_EQ(parse_keyword(words, "--x", "tWo", &m), 1);
	CHECK_ERR(parse_keyword(words, "--x", "ones", &m), ERR_USAGE);
	CHECK_ERR(parse_keyword(words, "--x", "on", &m), ERR_USAGE);
	CHECK_STR_EQ(m.text, "--x must be one, two or three, not \"on\"");
}

static void lists(void)
{
	static const char *const items[] = {"a", "b", "c", "unix:/d e", "f=g h", "i"};
	const char *rest = " a, b\tc ,,unix:/d e ,f=g h\ni, ";
	struct slice item;

	for (size_t i = 0; i < COUNT(items); i++)
		CHECK_TRUE(parse_list_next(&rest, &item) && slice_eq(item, slice_str(items[i])));
	CHECK_FALSE(parse_list_next(&rest, &item));
	CHECK_FALSE(parse_list_has_gap(" 1 , 2 3 "));
	CHECK_TRUE(parse_list_has_gap("") && parse_list_has_gap(",1") && parse_list_has_gap("1, ,2") &&
		   parse_list_has_gap("1,"));
}

static const struct check_test tests[] = {
	CHECK_TEST(numbers), CHECK_TEST(sizes),	   CHECK_TEST(durations),
	CHECK_TEST(bounds),  CHECK_TEST(keywords), CHECK_TEST(bare_numbers_keep_their_unit),
	CHECK_TEST(lists),
};
CHECK_MAIN(tests)
