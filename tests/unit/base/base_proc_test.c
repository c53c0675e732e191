/* The parsers of /proc by tables, and the readers on this process. */
#include <signal.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/proc.h"
#include "tests/lib/check.h"

#define BEHIND_NAME " S 7 1 1 0 -1 4194560 9 0 0 0 14 15 0 0 -2 -20 1 0 22 4096 1"
#define STATUS_HEAD "Name:\ta\\nTgid: 9\nState:\tD (disk sleep)\nTgid:\t5\nPid:\t6\nPPid:\t4\n"
#define STATUS_IDS  "Uid:\t1\t2\t3\t4294967294\nGid:\t5\t6\t7\t8\n"
#define STATUS_TAIL "SigPnd:\t0000000000000100\nShdPnd:\t8000000000000002\nCapEff:\t000001ffffffffff\n"

static void stat_takes_any_name(void)
{
	static const char *const names[] = {"cat", "", "a b", ") R 1 (", "a\nb", "fifteen-letters"};
	struct proc_stat s;
	char text[128];

	for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
		snprintf(text, sizeof(text), "12 (%s)" BEHIND_NAME, names[i]);
		CHECK_TRUE(proc_parse_stat(text, &s));
		CHECK_STR_EQ(s.name, names[i]);
		CHECK_TRUE(s.state == 'S' && s.parent == 7 && s.start_ticks == 22);
		CHECK_TRUE(s.user_ticks == 14 && s.system_ticks == 15);
	}
	CHECK_TRUE(proc_parse_stat("2 (kworker/u8:0-events_unbound)" BEHIND_NAME, &s));
	CHECK_STR_EQ(s.name, "kworker/u8:0-ev");
}

static void stat_refuses_the_rest(void)
{
	static const char *const texts[] = {
		"", "12 (a", ("12 )a(" BEHIND_NAME), "12 (a)", "12 (a) ", "12 (a) S 7 1 1",
		"12 (a) S -7 1 1 0 -1 4194560 9 0 0 0 14 15 0 0 -2 -20 1 0 22"};
	struct proc_stat s;

	for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
		CHECK_FALSE(proc_parse_stat(texts[i], &s));
		CHECK_INT_EQ(s.state, 0);
	}
}

static void status_has_its_fields(void)
{
	static const struct {
		const char *middle;
		size_t groups;
		bool has_memory, in_exec;
	} rows[] = {
		{"Groups:\t \nVmExe:\t      20 kB\n", 0, true, false},
		{"Groups:\t27 100 \nFDSize:\t64\nVmExe:\t       0 kB\n", 2, true, true},
		{"Groups:\t27\n", 1, false, false},
	};
	struct proc_status s;
	char text[512];

	for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
		struct buf groups = BUF_INIT;

		snprintf(text, sizeof(text), STATUS_HEAD STATUS_IDS "%s" STATUS_TAIL, rows[i].middle);
		CHECK_TRUE(proc_parse_status(text, &s, &groups));
		CHECK_STR_EQ(s.name, "a\\nTgid: 9");
		CHECK_TRUE(s.state == 'D' && s.process == 5 && s.parent == 4);
		CHECK_TRUE(s.uid == UINT32_MAX - 1 && s.gid == 8);
		CHECK_TRUE(s.pending == 1u << (SIGKILL - 1) && s.shared_pending == (1ull << 63 | 2));
		CHECK_U64_EQ(s.capabilities, (1ull << 41) - 1);
		CHECK_TRUE(s.has_memory == rows[i].has_memory && s.in_exec == rows[i].in_exec);
		CHECK_U64_EQ(groups.len, rows[i].groups * sizeof(uint32_t));
		CHECK_TRUE(groups.len == 0 || memcmp(groups.data, &(uint32_t){27}, 4) == 0);
		buf_release(&groups);
	}
	CHECK_FALSE(proc_parse_status(STATUS_HEAD STATUS_IDS, &s, NULL));
	CHECK_FALSE(proc_parse_status(STATUS_HEAD "Uid:\t1\nGid:\t5\t6\t7\t8\n" STATUS_TAIL, &s, NULL));
	CHECK_INT_EQ(s.process, 0);
}

static void calls_have_three_forms(void)
{
	struct proc_call c;

	CHECK_TRUE(proc_parse_call("running\n", &c) && c.running);
	CHECK_TRUE(proc_parse_call("-1 0x7ffd10 0x401000\n", &c));
	CHECK_TRUE(!c.running && c.number == -1 && c.stack == 0x7ffd10);
	CHECK_TRUE(proc_parse_call("72 0x3 0x26 0x1 0x0 0xa 0xffffffffffffffff 0x7f 0x40\n", &c));
	CHECK_TRUE(c.number == 72 && c.args[1] == 0x26 && c.args[5] == UINT64_MAX && c.stack == 0x7f);
	CHECK_FALSE(proc_parse_call("", &c));
	CHECK_FALSE(proc_parse_call("72 0x3 0x26\n0x1 0x0 0xa 0x0 0x7f", &c));
	CHECK_U64_EQ(proc_number("pos:\t0\nmnt_ino:\t3\nino:\t77\n", "ino"), 77);
	CHECK_U64_EQ(proc_number("mnt_ino:\t3\n", "ino"), 0);
}

static void results_tell_failures_apart(void)
{
	pid_t child = fork();
	struct proc_status s;
	struct rlimit files;

	if (child == 0)
		_exit(0);
	CHECK_OK(waitid(P_PID, (id_t)child, &(siginfo_t){0}, WEXITED | WNOWAIT));
	CHECK_INT_EQ(proc_status(child, &s, NULL), PROC_SEEN);
	CHECK_TRUE(s.state == 'Z' && !s.has_memory && s.parent == proc_self());
	CHECK_INT_EQ(waitpid(child, NULL, 0), child);
	CHECK_INT_EQ(proc_status(child, &s, NULL), PROC_GONE);
	CHECK_INT_EQ(proc_descriptors(child).result, PROC_GONE);
	CHECK_INT_EQ(proc_status(0, &s, NULL), PROC_HIDDEN);
	CHECK_OK(getrlimit(RLIMIT_NOFILE, &files));
	CHECK_OK(setrlimit(RLIMIT_NOFILE, &(struct rlimit){0, files.rlim_max}));
	CHECK_INT_EQ(proc_status(getpid(), &s, NULL), PROC_UNKNOWN);
	CHECK_OK(setrlimit(RLIMIT_NOFILE, &files));
}

static bool lists(struct proc_list l, int number)
{
	bool found = false;

	while (proc_list_next(&l))
		found |= l.number == number;
	return found;
}

static void lists_have_this_process(void)
{
	int fd = dup2(STDERR_FILENO, 200);

	CHECK_TRUE(lists(proc_processes(), proc_self()));
	CHECK_TRUE(lists(proc_descriptors(proc_self()), fd));
	close(fd);
	CHECK_FALSE(lists(proc_descriptors(proc_self()), fd));
}

static const struct check_test tests[] = {
	CHECK_TEST(stat_takes_any_name),	 CHECK_TEST(stat_refuses_the_rest),
	CHECK_TEST(status_has_its_fields),	 CHECK_TEST(calls_have_three_forms),
	CHECK_TEST(results_tell_failures_apart), CHECK_TEST(lists_have_this_process),
};
CHECK_MAIN(tests)
