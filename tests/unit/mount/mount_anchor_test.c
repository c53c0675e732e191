/* The anchor's states and limits. The test plays its servers and commands. */
#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/err.h"
#include "mount/handover/anchor.h"
#include "mount/mount_internal.h"
#include "tests/lib/check.h"

#define SESSION_NS (20 * NS_PER_S)
#define LIMIT_NS   (7 * NS_PER_S)

static struct {
	struct anchor anchor;
	uint64_t now_ns;
	int newest, newest_program, server, command;
	int kernel, aborts; /* pipes */
	unsigned starts, kills;
	int start_error;
	struct anchor_message in;
} f;

#ifdef __SANITIZE_ADDRESS__
#include <sanitizer/lsan_interface.h>

/* The sanitizer allocates there while it starts a thread, and a lifeline's may start as we exit. */
const char *__lsan_default_suppressions(void)
{
	return "leak:pthread_getattr_np";
}
#endif

static int start(struct anchor *a, int program, struct anchor_server *out)
{
	int ends[2];

	(void)a;
	if (f.start_error)
		return f.start_error;
	CHECK_INT_EQ(socketpair(AF_UNIX, SOCK_SEQPACKET, 0, ends), 0);
	out->socket = ends[0];
	f.newest = ends[1];
	f.newest_program = program;
	f.starts++;
	return 0;
}

static void count_kill(struct anchor *a, const struct anchor_server *s)
{
	(void)a;
	(void)s;
	f.kills++;
}

static void ignore(struct anchor *a, const struct anchor_packet *p)
{
	(void)a;
	(void)p;
}

static void step(uint64_t ns)
{
	struct pollfd polls[ANCHOR_POLLS];

	f.now_ns += ns;
	(void)anchor_step(&f.anchor, f.now_ns, polls);
}

static void say(int socket, uint32_t type, const int *fds)
{
	struct anchor_packet p = {.type = type, .device = 1ull << 60};

	p.ns = type == ANCHOR_HOLD ? SESSION_NS : LIMIT_NS;
	CHECK_TRUE(anchor_send(socket, &p, "text", fds));
	step(0);
}

static uint32_t next_type(int socket) /* 0: nothing */
{
	(void)anchor_receive(socket, 0, &f.in);
	anchor_message_release(&f.in);
	return f.in.packet.type;
}

static void *greet(void *unused)
{
	say(f.newest, ANCHOR_HELLO, (int[]){anchor_lifeline_new(), -1});
	CHECK_INT_EQ(next_type(f.newest), ANCHOR_OFFER);
	return unused;
}

static void prepare(void)
{
	greet(NULL);
	say(f.newest, ANCHOR_PREPARED, NULL);
}

static void take_over(void)
{
	prepare();
	CHECK_INT_EQ(next_type(f.newest), ANCHOR_GO);
	say(f.server = f.newest, ANCHOR_SERVING, NULL);
}

static void die(int socket)
{
	close(socket);
	step(0);
}

static void begin(void)
{
	static const struct anchor_ops ops = {start, count_kill, ignore};
	int fuse[2], aborts[2];

	memset(&f, 0, sizeof(f));
	CHECK_INT_EQ(pipe(fuse) | pipe2(aborts, O_NONBLOCK), 0);
	f.kernel = fuse[0];
	f.aborts = aborts[0];
	anchor_init(&f.anchor, &ops, "/mnt", open("/dev/null", O_PATH));
	step(NS_PER_S);
	greet(NULL);
	say(f.newest, ANCHOR_HOLD, (int[]){fuse[1], f.anchor.program, aborts[1], -1});
	say(f.server = f.newest, ANCHOR_SERVING, NULL);
}

static void add_command(void)
{
	int ends[2];

	CHECK_INT_EQ(socketpair(AF_UNIX, SOCK_SEQPACKET, 0, ends), 0);
	anchor_add_command(&f.anchor, ends[0], f.now_ns);
	CHECK_INT_EQ(next_type(f.command = ends[1]), ANCHOR_HELLO);
}

static void upgrade(const char *root)
{
	add_command();
	say(f.command, ANCHOR_UPGRADE, (int[]){open("/dev/zero", O_PATH), open(root, O_PATH), -1});
}

static void expect_result(enum anchor_result result)
{
	CHECK_INT_EQ(next_type(f.command), ANCHOR_RESULT);
	CHECK_INT_EQ(f.in.packet.number, result);
}

static bool was_aborted(void)
{
	char byte;

	return read(f.aborts, &byte, 1) == 1;
}

static void each_step_waits_for_the_last(void)
{
	begin();
	upgrade("/");
	greet(NULL);
	CHECK_INT_EQ(next_type(f.server), 0);
	say(f.newest, ANCHOR_PREPARED, NULL);
	CHECK_INT_EQ(next_type(f.server), ANCHOR_PAUSE);
	step(100 * SESSION_NS); /* a long queue */
	CHECK_INT_EQ(next_type(f.newest), 0);
	say(f.server, ANCHOR_SAVED, NULL);
	CHECK_INT_EQ(next_type(f.newest), ANCHOR_GO);
	CHECK_INT_EQ(next_type(f.command), 0);
	say(f.newest, ANCHOR_SERVING, NULL);
	expect_result(ANCHOR_UPGRADED);
	CHECK_INT_EQ(f.anchor.program, f.newest_program);
}

static void a_new_program_that_hangs_is_dismissed(void)
{
	begin();
	upgrade("/");
	step(LIMIT_NS);
	expect_result(ANCHOR_TIMED_OUT);
	CHECK_INT_EQ(next_type(f.server), 0);
	upgrade("/");
	prepare();
	say(f.server, ANCHOR_SAVED, NULL);
	step(SESSION_NS / 2);
	expect_result(ANCHOR_TIMED_OUT);
	CHECK_INT_EQ(f.kills, 2);
	CHECK_INT_EQ(f.newest_program, f.anchor.program);
	take_over();
	step(SESSION_NS);
	CHECK_FALSE(was_aborted());
}

static void failed_upgrades_are_no_crashes(void)
{
	begin();
	f.start_error = EAGAIN;
	for (unsigned i = 0; i < ANCHOR_CRASHES; i++) {
		upgrade("/");
		expect_result(ANCHOR_NOT_UPGRADED);
	}
	CHECK_FALSE(was_aborted());
}

static void the_third_crash_in_a_minute_aborts(void)
{
	begin();
	for (int i = 0; i < 5; i++) {
		step(ANCHOR_CRASHES_NS / 2);
		die(f.server);
		take_over();
	}
	CHECK_FALSE(was_aborted());
	die(f.server);
	CHECK_TRUE(was_aborted());
}

static void a_mount_waits_one_session_for_a_server(void)
{
	begin();
	die(f.server);
	step(SESSION_NS - 1);
	die(f.newest);
	CHECK_FALSE(was_aborted());
	step(1);
	CHECK_TRUE(was_aborted());
}

static void an_unmounted_mount_needs_no_server(void)
{
	begin();
	die(f.server);
	die(f.kernel);
	CHECK_TRUE(f.anchor.over);
}

static void a_stop_reaches_the_successor(void)
{
	begin();
	upgrade("/");
	prepare();
	anchor_stop(&f.anchor, f.now_ns);
	say(f.server, ANCHOR_SAVED, NULL);
	take_over();
	CHECK_INT_EQ(next_type(f.server), ANCHOR_STOP);
	CHECK_INT_EQ(f.in.packet.number, 1);
}

static void a_dead_thread_ends_a_server_whose_socket_is_open(void)
{
	pthread_t thread;

	begin();
	die(f.server);
	CHECK_INT_EQ(pthread_create(&thread, NULL, greet, NULL), 0);
	pthread_join(thread, NULL);
	CHECK_INT_EQ(poll(&(struct pollfd){f.anchor.next.socket, POLLIN, 0}, 1, 30000), 1);
	step(0);
	CHECK_INT_EQ(f.starts, 3);
}

static void the_roots_of_chroots_and_containers_are_refused(void)
{
	char copy[32];

	begin();
	upgrade("/etc");
	expect_result(ANCHOR_NOT_UPGRADED);
	/* Only root gets the copy. For others, the command then shows no directory. */
	snprintf(copy, sizeof(copy), "/proc/self/fd/%ld",
		 syscall(SYS_open_tree, AT_FDCWD, "/", OPEN_TREE_CLONE));
	upgrade(copy);
	expect_result(ANCHOR_NOT_UPGRADED);
}

static void commands_need_the_root_directory_and_a_request(void)
{
	begin();
	upgrade("/usr");
	expect_result(ANCHOR_NOT_UPGRADED);
	add_command();
	step(ANCHOR_ASK_NS);
	CHECK_TRUE(anchor_takes_command(&f.anchor));
	CHECK_INT_EQ(f.starts, 1);
}

/* The numbers are those of version 1. */
static void later_versions_may_say_more(void)
{
	uint32_t refused[1024] = {9, 5, UINT32_MAX};

	memcpy(refused + 10, "why", 4);
	begin();
	upgrade("/");
	prepare();
	say(f.server, 31, NULL);
	CHECK_INT_EQ(send(f.server, refused, sizeof(refused), 0), sizeof(refused));
	step(0);
	CHECK_INT_EQ(next_type(f.command), 65);
	CHECK_STR_EQ(f.in.packet.text, "why");
	CHECK_TRUE(anchor_takes_command(&f.anchor));
}

static void fault(void *unused)
{
	(void)unused;
	(void)raise(SIGABRT);
}

static int signal_of_a_fault(bool while_a_thread_works)
{
	static struct mount mt;
	int status = 0;

	if (fork() == 0) {
		(void)prctl(PR_SET_DUMPABLE, 0);
		(void)signal(SIGABRT, SIG_DFL);
		mount_die_at_faults();
		if (!while_a_thread_works || loop_new(&mt.loop, NULL) || mount__inval_new(&mt, mt.pools))
			fault(NULL);
		mount__inval_run(mt.pools[0], fault, fault, NULL);
		loop_run(mt.loop);
		_exit(1);
	}
	CHECK_TRUE(wait(&status) > 0);
	return WTERMSIG(status);
}

static void no_core_dump_waits_for_a_thread(void)
{
	CHECK_INT_EQ(signal_of_a_fault(false), SIGABRT);
	CHECK_INT_EQ(signal_of_a_fault(true), SIGKILL);
}

static const struct check_test tests[] = {
	/* It must fork before the others start threads, which may hold a lock of the sanitizer. */
	CHECK_TEST(no_core_dump_waits_for_a_thread),
	CHECK_TEST(each_step_waits_for_the_last),
	CHECK_TEST(a_new_program_that_hangs_is_dismissed),
	CHECK_TEST(failed_upgrades_are_no_crashes),
	CHECK_TEST(the_third_crash_in_a_minute_aborts),
	CHECK_TEST(a_mount_waits_one_session_for_a_server),
	CHECK_TEST(an_unmounted_mount_needs_no_server),
	CHECK_TEST(a_stop_reaches_the_successor),
	CHECK_TEST(a_dead_thread_ends_a_server_whose_socket_is_open),
	CHECK_TEST(the_roots_of_chroots_and_containers_are_refused),
	CHECK_TEST(commands_need_the_root_directory_and_a_request),
	CHECK_TEST(later_versions_may_say_more),
};
CHECK_MAIN(tests)
