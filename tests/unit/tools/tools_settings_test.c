/* The services' files, as editors leave them. */
#include "base/mem.h"
#include "tests/lib/check.h"
#include "tests/lib/scratch.h"
#include "tools/cli/settings_file.h"

static char dir[256];

static void setup(void)
{
	scratch_make(dir, sizeof(dir), "settings");
}

static void teardown(void)
{
	scratch_remove(dir);
}

static void expect(char *text, const char *wanted)
{
	CHECK_STR_EQ(text, wanted);
	mem_free(text);
}

static void values_are_those_of_systemd(void)
{
	static const char *const cases[][2] = {
		{"\r\n# it's A='x\r\n  ; A=y\r\nA='ro'\r\n\r\n", "ro"},
		{"A=1\nA=2\nAB=3\nBA=4\n#A=5\nA\n", "2"},
		{" A = a b \t\r\n", "a b"},
		{"A=subdir=\"/a, b\"", "subdir=\"/a, b\""},
		{"A=\"a\\\"\\x\\\nb\" 'c\\'", "a\"\\xbc\\"},
		{"A=a\\\nb\\ \n", "ab "},
		{"A=a # b\n", "a # b"},
		{"B='\nA=1\n'\n", ""},
		{"A=a\\", "a"},
		{"A=\"a", "a"},
		{"A=", ""},
	};

	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		CHECK_OK(settings_file_replace(dir, "f", cases[i][0]));
		expect(settings_file_value(dir, "f", "A"), cases[i][1]);
	}
}

static void a_change_keeps_the_rest(void)
{
	static const char *const cases[][3] = {
		{"# A=0\r\nA=1\r\n\r\nB=2\r\n", "x", "# A=0\r\nA='x'\r\n\r\nB=2\r\n"},
		{"A = x\n", "x", "A = x\n"},
		{"# end", "it's", "# end\nA='it'\"'\"'s'\n"},
		{"A=1\nB=2\nA=3\n", "", "\nB=2\n\n"},
	};

	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		CHECK_OK(settings_file_replace(dir, "f", cases[i][0]));
		CHECK_OK(settings_file_set(dir, "f", "A", cases[i][1]));
		expect(settings_file_read(dir, "f"), cases[i][2]);
		expect(settings_file_value(dir, "f", "A"), cases[i][1]);
	}
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, values_are_those_of_systemd),
	CHECK_TEST_WITH(setup, teardown, a_change_keeps_the_rest),
};
CHECK_MAIN(tests)
