/* Which names the kernel may keep, and how long the gate holds an answer. Time is virtual. */
#include <linux/fuse.h>
#include <stdio.h>

#include "base/err.h"
#include "mount/mount_internal.h"
#include "tests/lib/fiber_case.h"
#include "tests/lib/wrap.h"

enum { ROOT = 1, PARENT, OTHER, CHILD };       /* inodes */
enum { WALKER = 100, MOVER, HIDDEN };	       /* threads */
enum { TICK_MS = 4, KEPT_MS = 20 + 2 * TICK_MS };

static struct mount mt;
static struct mount_options options;
static struct {
	struct fuse_in_header head;
	char name[16];
} request;
static struct world {
	fs_ino found;	  /* under any name */
	uint64_t version; /* of all directories */
	bool unstable, silent, hidden;
	uint64_t starved_ns; /* no thread runs before this time */
	unsigned lookups;
	fs_ino expired;
	pid_t shared[MOUNT_NAMES];
	bool done;
} world;

static uint64_t now_ns(void)
{
	return fe.now_ns;
}

static uint64_t tick_ns(void)
{
	return TICK_MS * NS_PER_MS;
}

static bool shows(pid_t thread)
{
	return thread != HIDDEN;
}

static size_t look(UNUSED struct mount *m, struct mount_sight *s, UNUSED size_t n, UNUSED uint64_t ns)
{
	s->state = fe.now_ns >= world.starved_ns ? SIGHT_ASLEEP : SIGHT_RUNNABLE;
	if (world.hidden)
		s->state = SIGHT_HIDDEN;
	return 1;
}

static const struct mount_kernel kernel = {now_ns, tick_ns, .shows = shows, .look = look};

WRAP(struct env *, loop_env, UNUSED struct loop *l)
{
	return &fe.env;
}

WRAP(struct fiber_sched *, loop_fibers, UNUSED struct loop *l)
{
	return sched;
}

WRAP(void, mount__attrs_expire, UNUSED void *m, fs_ino ino)
{
	world.expired = ino;
}

WRAP(bool, fs_attr_is_stable, UNUSED struct fs *fs, UNUSED const struct fs_attr *a)
{
	return !world.unstable;
}

WRAP(int, fs_lookup, UNUSED struct fs *fs, UNUSED fs_ino dir, UNUSED struct slice s, struct fs_attr *a)
{
	world.lookups++;
	a->ino = world.found;
	return world.silent ? fiber_sleep(60 * NS_PER_S) : 0;
}

/* ---- requests ---- */

static void reply(void)
{
	mount__answer_sent(mount__request());
	mount__request()->answer = NULL;
}

static void ask(uint32_t opcode, pid_t thread, fs_ino node, const char *name)
{
	reply();
	request.head = (struct fuse_in_header){.opcode = opcode, .nodeid = node, .pid = thread};
	snprintf(request.name, sizeof(request.name), "%s", name);
	mount__answer_begin(mount__request());
}

static uint64_t gate_ms(fs_ino ino)
{
	struct fs_attr a = {.ino = ino, .mode = S_IFDIR, .data_version = world.version};
	uint64_t began_ns = fe.now_ns;

	CHECK_OK(mount__names_gate(&mt, &a));
	return (fe.now_ns - began_ns) / NS_PER_MS;
}

static uint64_t getattr_ms(pid_t thread, fs_ino ino)
{
	ask(FUSE_GETATTR, thread, ino, "");
	return gate_ms(ino);
}

static bool gets_timeout(fs_ino ino, uint32_t mode)
{
	mount__inode_given(mt.inodes, ino);
	return mount__names_timeout_ns(&mt, &(struct fs_attr){.ino = ino, .mode = mode}) > 0;
}

static bool kept(pid_t thread, fs_ino parent, const char *name)
{
	ask(FUSE_LOOKUP, thread, parent, name);
	return gets_timeout(CHILD, S_IFDIR);
}

static void change_elsewhere(void)
{
	world.found = OTHER;
	world.version++;
}

static void move_here(struct mount_name from, struct mount_name to, bool exchange)
{
	ask(FUSE_RENAME, MOVER, from.parent, from.name);
	mount__names_moved(&mt, from, to, exchange);
}

static void story_main(void *story)
{
	struct mount_request r = {.mount = &mt, .buf = {.mem = &request}};

	fiber_set_trace(&r.trace);
	mount__inode_given(mt.inodes, CHILD);
	(*(void (**)(void))story)();
	mt.stopping = true;
	mount__answers_stop(&mt);
	mount__answers_release(&mt);
	fiber_set_trace(NULL);
	world.done = true;
}

static void play(void (*story)(void))
{
	static const struct mount_config cfg = {.options = &options};

	options = (struct mount_options){.cache_fsync = true, .default_permissions = true};
	world = (struct world){.found = CHILD};
	memset(&mt, 0, sizeof(mt));
	mount__answers_init(&mt, &kernel);
	mt.names.threads = world.shared;
	mt.cfg = &cfg;
	mt.own_proc = true;
	mt.top = ROOT;
	mt.inodes = mount__inodes_new();
	start(story_main, &story);
	for (; !world.done && fe.now_ns < 100 * NS_PER_S; fake_advance(&fe, fe.now_ns + NS_PER_MS))
		fiber_sched_run(sched);
	mount__inodes_free(mt.inodes);
	CHECK_TRUE(world.done);
}

#define STORY(name)                                                                                \
	static void name##_story(void);                                                            \
	static void name(void)                                                                     \
	{                                                                                          \
		play(name##_story);                                                                \
	}                                                                                          \
	static void name##_story(void)

/* ---- tests ---- */

STORY(only_known_stable_directories_are_kept)
{
	CHECK_TRUE(kept(WALKER, PARENT, "a"));
	CHECK_FALSE(gets_timeout(CHILD, S_IFREG));
	CHECK_FALSE(gets_timeout(OTHER, S_IFDIR));
	CHECK_FALSE(kept(HIDDEN, PARENT, "a"));
	CHECK_FALSE(kept(WALKER, CHILD, "."));
	world.unstable = true;
	CHECK_FALSE(kept(WALKER, PARENT, "a"));
	world.unstable = options.default_permissions = false;
	CHECK_FALSE(kept(WALKER, PARENT, "a"));
}

STORY(the_table_is_bounded_and_empties)
{
	unsigned count = 0;

	for (fs_ino ino = 1000; ino < 2000; ino++) {
		mount__inode_given(mt.inodes, ino);
		ask(FUSE_LOOKUP, WALKER, ino - 1, "a");
		count += gets_timeout(ino, S_IFDIR);
	}
	reply();
	CHECK_INT_EQ(count, MOUNT_NAMES);
	CHECK_OK(fiber_sleep(100 * NS_PER_MS));
	CHECK_INT_EQ(fiber_count(sched), 1);
	CHECK_TRUE(kept(WALKER, PARENT, "a"));
}

STORY(only_a_wrong_name_holds_the_answer)
{
	CHECK_TRUE(kept(WALKER, PARENT, "a"));
	CHECK_INT_EQ(getattr_ms(WALKER, PARENT) + getattr_ms(WALKER, PARENT), 0);
	CHECK_INT_EQ(world.lookups, 1);
	change_elsewhere();
	CHECK_INT_EQ(getattr_ms(WALKER, OTHER), 0);
	CHECK_INT_EQ(getattr_ms(WALKER, PARENT), KEPT_MS);
}

STORY(the_timeout_begins_when_the_caller_runs)
{
	world.starved_ns = 5 * NS_PER_S;
	CHECK_TRUE(kept(WALKER, PARENT, "a"));
	CHECK_TRUE(kept(MOVER, PARENT, "a"));
	change_elsewhere();
	CHECK_INT_EQ(getattr_ms(MOVER, PARENT), 5000 + KEPT_MS);
}

/* As with hidepid, after the exec of a set-user-id program. */
STORY(a_caller_that_turns_hidden_holds_its_name_for_a_second)
{
	CHECK_TRUE(kept(WALKER, PARENT, "a"));
	world.hidden = true;
	change_elsewhere();
	CHECK_INT_EQ(getattr_ms(MOVER, PARENT), 1001 + KEPT_MS);
}

STORY(a_silent_child_does_not_hold_its_parent)
{
	CHECK_TRUE(kept(WALKER, PARENT, "a"));
	world.silent = true;
	CHECK_INT_EQ(getattr_ms(WALKER, PARENT), KEPT_MS);
}

static void walk_for_a_second(void *trace)
{
	fiber_set_trace(trace);
	for (unsigned i = 0; i < 50 && fiber_sleep(20 * NS_PER_MS) == 0; i++) {
		world.found = CHILD;
		CHECK_TRUE(kept(WALKER, PARENT, "a"));
	}
	fiber_set_trace(NULL);
}

STORY(a_name_that_is_right_again_frees_the_answer)
{
	struct fiber_group walker = {0};
	uint64_t waited_ms;

	CHECK_TRUE(kept(WALKER, PARENT, "a"));
	change_elsewhere();
	CHECK_OK(fiber_group_start(&walker, sched, walk_for_a_second, &mount__request()->trace));
	waited_ms = getattr_ms(MOVER, PARENT);
	fiber_group_join(&walker);
	CHECK_INT_EQ(waited_ms, 20);
}

STORY(an_old_root_waits_for_all_its_names)
{
	CHECK_TRUE(kept(WALKER, ROOT, "a"));
	CHECK_INT_EQ(getattr_ms(WALKER, ROOT), 0);
	mt.root.old = true;
	CHECK_INT_EQ(getattr_ms(WALKER, ROOT), KEPT_MS);
}

STORY(another_name_waits_and_is_not_kept_soon)
{
	CHECK_TRUE(kept(WALKER, PARENT, "a"));
	ask(FUSE_LOOKUP, WALKER, OTHER, "a");
	CHECK_INT_EQ(gate_ms(CHILD), KEPT_MS);
	CHECK_FALSE(kept(WALKER, OTHER, "a"));
	CHECK_OK(fiber_sleep(11 * NS_PER_S));
	CHECK_TRUE(kept(WALKER, OTHER, "a"));
}

STORY(a_moved_directory_is_not_kept_while_an_older_answer_is_out)
{
	world.starved_ns = 30 * NS_PER_S;
	world.unstable = true;
	CHECK_FALSE(kept(MOVER, PARENT, "a"));
	world.unstable = false;
	while (!kept(WALKER, OTHER, "a"))
		CHECK_OK(fiber_sleep(NS_PER_S));
	CHECK_INT_EQ(fe.now_ns / NS_PER_S, 31);
}

static void check_note_has_moved(void)
{
	CHECK_INT_EQ(world.expired, OTHER);
	CHECK_FALSE(kept(WALKER, PARENT, "a"));
	change_elsewhere();
	CHECK_INT_EQ(getattr_ms(MOVER, PARENT), 0);
	CHECK_INT_EQ(getattr_ms(MOVER, OTHER), KEPT_MS);
}

STORY(a_rename_moves_the_note)
{
	CHECK_TRUE(kept(WALKER, PARENT, "a"));
	move_here((struct mount_name){PARENT, "a"}, (struct mount_name){OTHER, "b"}, false);
	check_note_has_moved();
}

STORY(an_exchange_moves_the_note_of_its_target)
{
	CHECK_TRUE(kept(WALKER, PARENT, "a"));
	move_here((struct mount_name){OTHER, "b"}, (struct mount_name){PARENT, "a"}, true);
	check_note_has_moved();
}

STORY(a_removed_name_goes_when_its_remover_runs)
{
	world.starved_ns = 5 * NS_PER_MS;
	CHECK_TRUE(kept(WALKER, PARENT, "a"));
	move_here((struct mount_name){PARENT, "a"}, (struct mount_name){0}, false);
	CHECK_INT_EQ(getattr_ms(WALKER, PARENT), 5);
}

STORY(a_successor_waits_for_a_starved_caller)
{
	world.starved_ns = NS_PER_S;
	CHECK_TRUE(kept(WALKER, PARENT, "a"));
	mt.stopping = true;
	mount__answers_stop(&mt);
	mt.stopping = false;
	CHECK_OK(mount__answers_inherit(&mt));
	CHECK_INT_EQ(fe.now_ns / NS_PER_MS, 1000 + KEPT_MS);
}

static const struct check_test tests[] = {
	TEST(only_known_stable_directories_are_kept),
	TEST(the_table_is_bounded_and_empties),
	TEST(only_a_wrong_name_holds_the_answer),
	TEST(the_timeout_begins_when_the_caller_runs),
	TEST(a_caller_that_turns_hidden_holds_its_name_for_a_second),
	TEST(a_silent_child_does_not_hold_its_parent),
	TEST(a_name_that_is_right_again_frees_the_answer),
	TEST(an_old_root_waits_for_all_its_names),
	TEST(another_name_waits_and_is_not_kept_soon),
	TEST(a_moved_directory_is_not_kept_while_an_older_answer_is_out),
	TEST(a_rename_moves_the_note),
	TEST(an_exchange_moves_the_note_of_its_target),
	TEST(a_removed_name_goes_when_its_remover_runs),
	TEST(a_successor_waits_for_a_starved_caller),
};
CHECK_MAIN(tests)
