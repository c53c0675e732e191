/* Ids and lists on command lines; exit codes. */
#include "base/address_list.h"
#include "base/err.h"
#include "base/mem.h"
#include "tests/lib/check.h"
#include "tools/cli/cli.h"

static void numbers(void)
{
	uint64_t v = 77;

	CHECK_TRUE(cli_parse_u64("12", 1, 12, &v));
	CHECK_U64_EQ(v, 12);
	CHECK_TRUE(cli_parse_u64("18446744073709551615", 0, UINT64_MAX, &v));
	static const char *const bad[] = {"", "-1", "+1", " 1", "1x", "13", "0",
					  "18446744073709551616"};

	for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
		CHECK_FALSE(cli_parse_u64(bad[i], 1, 12, &v));
}

static void exit_codes(void)
{
	CHECK_INT_EQ(cli_exit_code(0), CLI_OK);
	CHECK_INT_EQ(cli_exit_code(ERR_NOT_FOUND), CLI_FAILED);
	CHECK_INT_EQ(cli_exit_code(ERR_UNREACHABLE), CLI_UNREACHABLE);
	CHECK_INT_EQ(cli_exit_code(ERR_TIMEOUT), CLI_UNREACHABLE);
	CHECK_INT_EQ(cli_exit_code(ERR_USAGE), CLI_USAGE);
}

static void endpoint_lists(void)
{
	struct msg m = {""};
	char *list = cli_resolve_list("127.0.0.1:1,,localhost:2", &m);

	CHECK_STR_EQ(list, "127.0.0.1:1,127.0.0.1:2");
	mem_free(list);
	list = cli_resolve_list(" 127.0.0.1:1 , localhost:2,\t[::1]:3\n", &m);
	CHECK_STR_EQ(list, "127.0.0.1:1,127.0.0.1:2,[::1]:3");
	mem_free(list);
	list = cli_resolve_list("127.0.0.1:1 127.0.0.1:2\nunix:/a b ", &m);
	CHECK_STR_EQ(list, "127.0.0.1:1,127.0.0.1:2,unix:/a b");
	mem_free(list);
	list = cli_resolve_list("bad..name:1,127.0.0.1:2", &m);
	CHECK_STR_EQ(list, "127.0.0.1:2");
	mem_free(list);
	CHECK_NULL(cli_resolve_list("bad..name:1", &m));
	CHECK_CONTAINS(m.text, "bad..name:1");
	CHECK_NULL(cli_resolve_list("127.0.0.1:2,nonsense", &m));
	CHECK_CONTAINS(m.text, "nonsense");
	CHECK_NULL(cli_resolve_list("", &m));
	CHECK_NULL(cli_resolve_list("nonsense", &m));
	CHECK_TRUE(m.text[0] != '\0');
}

static void default_ports(void)
{
	char *list = address_list_with_ports("a, 10.0.0.1 [::1],b:1,[::1]:2,::1,7401,/x,unix:/a b");

	CHECK_STR_EQ(list, "a:7400,10.0.0.1:7400,[::1]:7400,b:1,[::1]:2,::1,7401,/x,unix:/a b");
	mem_free(list);
}

static const struct check_test tests[] = {
	CHECK_TEST(numbers),
	CHECK_TEST(exit_codes),
	CHECK_TEST(endpoint_lists),
	CHECK_TEST(default_ports),
};
CHECK_MAIN(tests)
