/* Who runs a command, and the commands that hints name. */
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "tests/lib/check.h"
#include "tests/lib/scratch.h"
#include "tools/cli/caller.h"

static void who_called_sudo(void)
{
	static const char *const bad[][2] = {{NULL, NULL}, {"0", NULL},	       {"", ""},
					     {"-1", "0"},  {"0x1", "0"},       {"0", "4294967295"},
					     {"0 ", "0"},  {"4294967294", "0"}}; /* nobody has it */
	struct fs_cred c = {.uid = 77, .gid = 78};

	for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
		CHECK_FALSE(caller_of_sudo(bad[i][0], bad[i][1], &c));
	CHECK_U64_EQ(c.uid, 77);
	CHECK_TRUE(caller_of_sudo("0", "12", &c));
	CHECK_U64_EQ(c.uid, 0);
	CHECK_U64_EQ(c.gid, 12);
}

static void only_root_believes_sudo(void)
{
	setenv("SUDO_UID", "1", 1); /* daemon */
	setenv("SUDO_GID", "1", 1);
	CHECK_U64_EQ(caller_cred().uid, geteuid() == 0 ? 1 : geteuid());
	CHECK_STR_EQ(caller_sudo(), geteuid() == 0 ? "sudo " : "");
	unsetenv("SUDO_UID");
	CHECK_U64_EQ(caller_cred().uid, geteuid());
	CHECK_STR_EQ(caller_sudo(), "");
	unsetenv("SUDO_GID");
}

static void owners(void)
{
	static const char *const bad[] = {
		"", "1", ":", "1:", ":1", "1:2:3", "a:b", "12345678901234567890:1"};
	struct fs_cred c;

	for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
		CHECK_FALSE(caller_parse(bad[i], &c));
	CHECK_TRUE(caller_parse("1000:100", &c));
	CHECK_U64_EQ(c.uid, 1000);
	CHECK_U64_EQ(c.gid, 100);
	CHECK_TRUE(caller_parse("daemon:root", &c));
	CHECK_TRUE(c.uid == 1 && c.gid == 0);
	CHECK_TRUE(caller_parse("daemon", &c));
	CHECK_TRUE(c.uid == 1 && c.gid == 1);
}

static void words_of_a_shell(void)
{
	static const char *const words[][2] = {{"/home/you/paxfs", "/home/you/paxfs"},
					       {"", "''"},
					       {"my data", "'my data'"},
					       {"$(it's)", "'$(it'\\''s)'"}};

	for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++) {
		char *q = caller_quoted(words[i][0]);

		CHECK_STR_EQ(q, words[i][1]);
		mem_free(q);
	}
}

static void the_name_is_used_where_it_leads_here(void)
{
	char dir[256], *link, *c = caller_command();
	char *path = mem_must_strdup(getenv("PATH")), *self = realpath("/proc/self/exe", NULL);

	scratch_make(dir, sizeof(dir), "caller");
	link = mem_must_printf("%s/paxfs", dir);
	CHECK_STR_EQ(c, self);
	mem_free(c);
	setenv("PATH", dir, 1);
	CHECK_INT_EQ(symlink(self, link), 0);
	c = caller_command();
	CHECK_STR_EQ(c, "paxfs");
	mem_free(c);
	CHECK_INT_EQ(unlink(link), 0);
	CHECK_INT_EQ(symlink("/bin/true", link), 0); /* another program of that name */
	c = caller_command();
	CHECK_STR_EQ(c, self);
	mem_free(c);
	setenv("PATH", path, 1);
	free(self);
	mem_free(path);
	mem_free(link);
	scratch_remove(dir);
}

static const struct check_test tests[] = {
	CHECK_TEST(who_called_sudo),
	CHECK_TEST(only_root_believes_sudo),
	CHECK_TEST(owners),
	CHECK_TEST(words_of_a_shell),
	CHECK_TEST(the_name_is_used_where_it_leads_here),
};
CHECK_MAIN(tests)
