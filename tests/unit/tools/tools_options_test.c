/* One table of options: what it stores, refuses, describes and completes. */
#include <stdio.h>
#include <stdlib.h>

#include "tests/lib/check.h"
#include "tools/cli/options.h"

static struct values {
	bool all, has_count;
	uint32_t count;
	const char *file;
	struct msg taken;
} got;
static struct cli_line line;
static char said[2048];

static int take(const char *command, const char *value, void *to)
{
	msg_add(to, "%s:%s ", command, value);
	return strcmp(value, "bad") == 0 ? CLI_BAD_VALUE : CLI_OK;
}

static const struct cli_option options[] = {
	{"-a, --all", "first\nsecond", .set = &got.all, .verbs = "ls rm"},
	{"-n, --count N", "how many", .set = &got.has_count, .u32 = &got.count, .rule = {.max = 9}},
	{"--colour NAME", "which", .take = take, .to = &got.taken, .once = true, .offers = "r g"},
	{"-t, --to FILE", "where", .text = &got.file, .commands = "mget put"},
	{"--hidden", .clear = &got.all},
	{0}};

/* With @verb, it also checks the options against that. All output goes to `said`. */
static bool parse_with(struct cli_line how, const char *text, const char *verb)
{
	static char copy[256], *argv[16];
	FILE *out = stdout, *err = stderr, *both;
	char *rest = copy;
	int argc = 0;
	bool ok;

	snprintf(copy, sizeof(copy), "%s", text);
	while ((argv[argc] = strsep(&rest, " ")) != NULL)
		argc++;
	got = (struct values){0};
	line = how;
	line.usage = "usage\n";
	line.options = options;
	stdout = stderr = both = fmemopen(said, sizeof(said), "w+");
	ok = cli_parse(&line, argc, argv) && (!verb || cli_check_verb(&line, verb, verb) == CLI_OK);
	stdout = out;
	stderr = err;
	return fclose(both) == 0 && ok;
}

static bool parse(const char *text)
{
	return parse_with((struct cli_line){.column = 17, .epilog = "end\n", .words_max = 2}, text,
			  NULL);
}

static void stores_values(void)
{
	CHECK_TRUE(parse("put x -an3 --cou=4 --to f --colour r -- -a"));
	CHECK_TRUE(got.all && got.has_count && got.count == 4);
	CHECK_STR_EQ(got.file, "f");
	CHECK_STR_EQ(got.taken.text, "put:r ");
	CHECK_STR_EQ(cli_take_verb(&line), "x");
	CHECK_STR_EQ(cli_take_verb(&line), "-a");
	CHECK_STR_EQ(cli_take_verb(&line), "ls");
	CHECK_TRUE(parse("put -a --hidden") && !got.all);
}

static void refuses_wrong_lines(void)
{
	static const char *const cases[][2] = {
		{"get --co 1", "--co fits several options"},
		{"get --cuont", "(did you mean --count?)"},
		{"get --all -c", "unknown option -c;"},
		{"get -t f", "unknown option -t;"},
		{"get -n", "--count needs a value"},
		{"get --colour", "--colour needs a value"},
		{"get --hidden=1", "--hidden takes no value"},
		{"get -n 10 --help", "\"10\""},
		{"get --colour bad", "--colour: bad value \"bad\""},
		{"get --colour r --colour g", "--colour: bad value \"g\""},
		{"get a b c", "unexpected argument \"c\""}};

	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		CHECK_FALSE(parse(cases[i][0]));
		CHECK_INT_EQ(line.status, CLI_USAGE);
		CHECK_CONTAINS(said, cases[i][1]);
	}
}

static void describes_and_completes(void)
{
	CHECK_FALSE(parse("get -h --wrong"));
	CHECK_INT_EQ(line.status, CLI_OK);
	CHECK_STR_EQ(said, "usage\n"
			   "  -a, --all      first\n"
			   "                 second\n"
			   "  -n, --count N  how many\n"
			   "      --colour NAME\n"
			   "                 which\n"
			   "  -h, --help     print this summary\n\nend\n");
	setenv("_PAXFS_COMPLETE", "1", 1);
	(void)parse("get --help");
	unsetenv("_PAXFS_COMPLETE");
	CHECK_STR_EQ(said, "-a \n--all \n-n @none\n--count @none\n--colour r g\n-h \n--help \n");
}

static void client_options_give_way(void)
{
	struct cli_client_options o = {0};

	CHECK_TRUE(parse_with((struct cli_line){.client = &o}, "put -e a -o json -t 2", NULL));
	CHECK_STR_EQ(o.endpoints, "a");
	CHECK_TRUE(o.json && !o.timeout_given && o.timeout_ns == CLI_TIMEOUT_NS);
	CHECK_TRUE(parse_with((struct cli_line){.client = &o}, "get -t 0", NULL));
	CHECK_TRUE(o.timeout_given && o.timeout_ns == 0 && line.given == 0);
}

static void operands_and_verbs(void)
{
	const struct cli_line in_turn = {.words_max = 9, .word = take, .to = &got.taken};
	const struct cli_line first = {.words_max = 9, .options_first = true};

	CHECK_TRUE(parse_with(in_turn, "put x -t --", NULL) && !line.dashes);
	CHECK_TRUE(parse_with(in_turn, "put x -- y", NULL) && line.dashes && line.count == 1);
	CHECK_STR_EQ(got.taken.text, "put:x ");
	CHECK_TRUE(parse_with(first, "put x -a", NULL) && line.count == 2 && !got.all);
	CHECK_TRUE(parse_with((struct cli_line){.lists = true}, "get list -a", "rm"));
	CHECK_FALSE(parse_with(first, "get -n 1 -a", "set"));
	CHECK_CONTAINS(said, "`set` does not take --all");
}

static const struct check_test tests[] = {
	CHECK_TEST(stores_values), CHECK_TEST(refuses_wrong_lines),
	CHECK_TEST(describes_and_completes), CHECK_TEST(client_options_give_way),
	CHECK_TEST(operands_and_verbs)};
CHECK_MAIN(tests)
