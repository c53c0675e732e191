/* Which bytes of a name a terminal may see. */
#include "base/utf8.h"
#include "tests/lib/check.h"

static const char *shown(const char *name)
{
	static char out[UTF8_ESCAPED_SIZE(64)];

	utf8_escape(slice_str(name), utf8_printable, out);
	return out;
}

static void printable_names_stay(void)
{
	static const char *const names[] = {
		"",
		"a b\\~",
		"Gr\u00fc\u00dfe e\u0301",
		"\u65e5\u672c\u8a9e",
		"\u05e9\u05dc\u05d5\u05dd",
		"\u0645\u06cc\u200c\u0631\u0648\u0645",	    /* Persian, with a non-joiner */
		"\u2764\ufe0f",				    /* a red heart */
		"\U0001f3f3\ufe0f\u200d\U0001f308", /* a flag of two emoji */
	};

	for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
		CHECK_STR_EQ(shown(names[i]), names[i]);
}

static void the_rest_is_escaped(void)
{
	static const char *const cases[][2] = {
		{"\033[2J\n\177", "\\x1b[2J\\x0a\\x7f"},
		{"\xc2\x9b", "\\xc2\\x9b"}, /* a control of two bytes */
		{"\xe4\xc3\xa4\xc3", "\\xe4\xc3\xa4\\xc3"},
		{"\xc0\xaf", "\\xc0\\xaf"},
		{"\xe2\x80\xae" "x\xe2\x80\xac", "\\xe2\\x80\\xaex\\xe2\\x80\\xac"}, /* right to left */
		{"\u2028", "\\xe2\\x80\\xa8"},
		{"\u00ad\u200b", "\\xc2\\xad\\xe2\\x80\\x8b"},
		{"\ufeff", "\\xef\\xbb\\xbf"},
		{"\U000e0041", "\\xf3\\xa0\\x81\\x81"},
		{"a\u200dx", "a\\xe2\\x80\\x8dx"}, /* these marks change no shape here */
		{"a\ufe0f", "a\\xef\\xb8\\x8f"},
		{"\u2764\u200d", "\u2764\\xe2\\x80\\x8d"},
	};

	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
		CHECK_STR_EQ(shown(cases[i][0]), cases[i][1]);
}

static const struct check_test tests[] = {CHECK_TEST(printable_names_stay),
					  CHECK_TEST(the_rest_is_escaped)};
CHECK_MAIN(tests)
