/* The limits for strangers: on sockets, and in a lobby with a clock of its own. */
#include <sys/resource.h>
#include <unistd.h>

#include "base/err.h"
#include "net/frame.h"
#include "net/hub.h"
#include "tests/lib/check.h"
#include "tests/lib/guard_fixture.h"

static void bytes_add_up_to_the_limit(void)
{
	fix.admits_nobody = true;
	guarded.client.badge = NULL;
	for (unsigned i = 0; i < 2; i++)
		CHECK_OK(guard_fix_echo(NET_STRANGER_BYTES / 2 - FRAME_HEADER_SIZE));
	CHECK_ERR(guard_fix_echo(0), ERR_CLOSED);
	CHECK_INT_EQ(guarded.refusals[NET_REFUSED_SIZE], 1);
	CHECK_OK(guard_fix_echo(0));
	net_conn_admit(fix.server_conn);
	CHECK_OK(guard_fix_echo(NET_STRANGER_BYTES));
}

static void an_announced_frame_gets_no_memory(void)
{
	uint8_t head[8] = {0};
	int fd = net_fix_raw();

	fix.admits_nobody = true;
	frame_length_put(head, FRAME_SIZE_MAX);
	CHECK_INT_EQ(write(fd, head, sizeof(head)), sizeof(head));
	guard_fix_await(&fix.closed, 1);
	close(fd);
	CHECK_ERR(fix.close_err, ERR_TOO_BIG);
	CHECK_INT_EQ(hub_of(fix.loop)->large_count, 0);
}

static uint64_t (*real_clock)(struct env *e);

/* Timers go by the real clock: those set by this one fire early. */
static uint64_t late_clock(struct env *e)
{
	return real_clock(e) - NET_STRANGER_NS + 20 * NS_PER_MS;
}

static void time_ends_all_but_the_idle_whom_on_open_admits(void)
{
	struct env *e = loop_env(fix.loop);
	int idle = net_fix_raw(), other;

	real_clock = e->mono_ns;
	e->mono_ns = late_clock;
	guard_fix_await(&fix.opened, 1);
	CHECK_INT_EQ(net_conn_who(fix.server_conn)->proof, NET_PROOF_LOOPBACK);
	fix.admits_nobody = true;
	for (unsigned bytes = 0; bytes < 3; bytes++) {
		other = net_fix_raw();
		CHECK_INT_EQ(write(other, "\x16\x03", bytes), bytes);
		guard_fix_await(&guarded.refusals[NET_REFUSED_TIME], bytes + 1);
		close(other);
	}
	CHECK_INT_EQ(fix.opened - fix.closed, 1);
	close(idle);
}

static void a_full_lobby_leaves_descriptors_and_lets_the_honest_in(void)
{
	struct rlimit files;
	int fds[40];

	CHECK_OK(getrlimit(RLIMIT_NOFILE, &files));
	CHECK_OK(setrlimit(RLIMIT_NOFILE, &(struct rlimit){4 * 30, files.rlim_max}));
	fix.admits_nobody = true;
	for (unsigned i = 0; i < 40; i++)
		fds[i] = net_fix_raw();
	CHECK_OK(guard_fix_echo(1));
	CHECK_OK(setrlimit(RLIMIT_NOFILE, &files));
	CHECK_INT_EQ(guarded.refusals[NET_REFUSED_CROWD], 11);
	for (unsigned i = 0; i < 40; i++)
		close(fds[i]);
}

static void hundreds_shake_hands_at_once(void)
{
	struct net_peer *peers[250];

	for (unsigned i = 0; i < 250; i++)
		peers[i] = guard_fix_peer();
	guard_fix_await(&fix.opened, 250);
	for (unsigned i = 0; i < 250; i++)
		net_peer_free(peers[i]);
	CHECK_INT_EQ(guarded.refusals[NET_REFUSED_CROWD], 0);
}

/* ---- the lobby alone ---- */

#define GUESTS 1000u

static struct lobby lobby;
static struct guest guests[GUESTS];
static uint64_t now_ns;
static unsigned steps;

static uint64_t read_clock(struct env *e)
{
	(void)e;
	return now_ns;
}

static void set_timer(struct env *e, struct env_timer *t, uint64_t at_ns)
{
	(void)e;
	t->at_ns = at_ns;
	t->armed = at_ns > 0;
}

static void cancel_timer(struct env *e, struct env_timer *t)
{
	set_timer(e, t, 0);
}

static void work_a_millisecond(struct guest *g)
{
	steps++;
	now_ns += NS_PER_MS;
	lobby_charge(&lobby, g, NS_PER_MS);
}

static void lobby_setup(void)
{
	static struct env env = {
		.mono_ns = read_clock, .timer_set = set_timer, .timer_cancel = cancel_timer};

	now_ns = 1;
	steps = 0;
	lobby_init(&lobby, &env);
	for (unsigned i = 0; i < GUESTS; i++)
		guests[i] = (struct guest){.step = work_a_millisecond};
}

static void lobby_teardown(void)
{
	for (unsigned i = 0; i < GUESTS; i++)
		lobby_leave(&lobby, &guests[i], false);
	CHECK_FALSE(lobby.timer.armed);
}

/* Returns the number of the guest that made room, or -1. */
static long enter(unsigned i, uint64_t address, unsigned max)
{
	struct creds_origin from = {AF_INET, address};
	struct guest *out = lobby_enter(&lobby, &guests[i], from, max);

	lobby_line_up(&lobby, &guests[i]);
	if (out)
		lobby_leave(&lobby, out, false);
	return out ? out - guests : -1;
}

static void turn(void)
{
	unsigned before = steps;

	CHECK_TRUE(lobby.timer.armed);
	now_ns = lobby.timer.at_ns > now_ns ? lobby.timer.at_ns : now_ns;
	lobby.timer.armed = false;
	lobby.timer.fire(&lobby.timer);
	CHECK_TRUE(steps - before <= 2);
}

static void the_largest_party_or_an_old_guest_makes_room(void)
{
	const unsigned cap = NET_STRANGERS_PER_ADDRESS;

	for (unsigned i = 0; i <= cap; i++)
		CHECK_INT_EQ(enter(i, i ? 2 : 1, GUESTS), -1);
	CHECK_INT_EQ(enter(cap + 1, 2, GUESTS), 1);
	CHECK_INT_EQ(enter(cap + 2, 3, cap + 1), 2);
	now_ns += LOBBY_GRACE_NS;
	CHECK_INT_EQ(enter(cap + 3, 3, cap + 1), 0);
}

static void a_flood_gets_less_than_a_tenth_of_the_time(void)
{
	for (unsigned i = 0; i < GUESTS; i++)
		enter(i, i, GUESTS);
	while (steps < GUESTS)
		turn();
	CHECK_TRUE(now_ns > 10 * NS_PER_MS * GUESTS);
}

static void the_admitted_are_not_slowed(void)
{
	for (unsigned i = 0; i < GUESTS; i++) {
		enter(i, 1, GUESTS);
		turn();
		lobby_leave(&lobby, &guests[i], true);
	}
	CHECK_U64_EQ(now_ns, 1 + NS_PER_MS * GUESTS);
}

static void addresses_take_turns_and_regulars_go_first(void)
{
	for (unsigned i = 0; i <= 100; i++)
		enter(i, i < 100 ? 1 : 2, GUESTS);
	turn();
	CHECK_INT_EQ(guests[100].steps, 1);
	lobby_leave(&lobby, &guests[100], true);
	for (unsigned i = 101; i <= 200; i++)
		enter(i, i < 200 ? i : 2, GUESTS);
	turn();
	CHECK_INT_EQ(guests[200].steps, 1);
}

#define TEST(fn)  CHECK_TEST_WITH(guard_fix_setup_tls, guard_fix_teardown, fn)
#define ALONE(fn) CHECK_TEST_WITH(lobby_setup, lobby_teardown, fn)

static const struct check_test tests[] = {
	TEST(bytes_add_up_to_the_limit),
	TEST(an_announced_frame_gets_no_memory),
	TEST(time_ends_all_but_the_idle_whom_on_open_admits),
	TEST(a_full_lobby_leaves_descriptors_and_lets_the_honest_in),
	TEST(hundreds_shake_hands_at_once),
	ALONE(the_largest_party_or_an_old_guest_makes_room),
	ALONE(a_flood_gets_less_than_a_tenth_of_the_time),
	ALONE(the_admitted_are_not_slowed),
	ALONE(addresses_take_turns_and_regulars_go_first),
};
CHECK_MAIN(tests)
