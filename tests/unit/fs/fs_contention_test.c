/* Calls on an inode that another mount changes without pause. */
#include "tests/lib/pending_case.h"

static struct rival {
	struct fsx_mount *m;
	void (*change)(void);
	unsigned changes, changes_max;
	bool is_slower; /* than a request; else it comes before every transaction */
	uint64_t last_ns;
} rival;

static bool never(void *ctx, uint32_t id)
{
	(void)ctx;
	(void)id;
	return false;
}

static const struct fs_writer stranger = {.in_group = never, .acts_as_owner = never, .uid = 61001};

static void change(unsigned set, struct fs_attr in)
{
	CHECK_OK(fs_setattr(rival.m->fs, r.ino, set, &in, NULL));
}

static void set_same_mode(void)
{
	change(FS_SET_MODE, (struct fs_attr){.mode = 04777});
}

static void set_new_group(void)
{
	change(FS_SET_GID, (struct fs_attr){.gid = 5000 + rival.changes});
}

static void set_new_mode(void)
{
	change(FS_SET_MODE, (struct fs_attr){.mode = S_ISUID | rival.changes});
}

/* A slower rival wins the first tries, and then acts only while the caller waits. */
static void interfere(struct fsx *x, const struct txn_mini *t)
{
	bool is_late = rival.is_slower && rival.changes > 8 && x->now_ns - rival.last_ns < STEP;

	if (t->mut_count == 0 || rival.changes == rival.changes_max || is_late)
		return;
	rival.changes++;
	rival.change();
	rival.last_ns = x->now_ns;
}

static void contend(struct rival with)
{
	rival = with;
	with.m->x->delay_ns = 0;
	with.m->x->before = interfere;
}

static void write_as_stranger(bool through)
{
	const struct fs_write_how how = {.writer = &stranger, .through = through};

	CHECK_OK(fs_write_how(r.f, 0, slice_str("kept"), &how, NULL));
	CHECK_OK(fs_fsync(r.f));
	rival.m->x->before = NULL;
	fsc_contents(rival.m, r.ino, "kept");
}

PENDING_CASE(a_flush_outlasts_any_number_of_conflicts)
{
	contend((struct rival){.m = m, .change = set_new_group, .changes_max = 2 * FS_CONFLICTS_MAX});
	write_as_stranger(false);
	CHECK_U64_EQ(rival.changes, rival.changes_max);
}

PENDING_CASE(a_write_outlasts_any_number_of_conflicts)
{
	contend((struct rival){.m = m, .change = set_new_group, .changes_max = 2 * FS_CONFLICTS_MAX});
	write_as_stranger(true);
	CHECK_U64_EQ(rival.changes, rival.changes_max);
}

PENDING_CASE(a_repeated_chmod_holds_no_write_up)
{
	for (int through = 0; through < 2; through++) {
		contend((struct rival){.m = m, .change = set_same_mode, .changes_max = 10});
		write_as_stranger(through);
		CHECK_TRUE(rival.changes < rival.changes_max);
		CHECK_U64_EQ(fsc_attr(m, r.ino).mode, S_IFREG | 0777);
	}
}

PENDING_CASE(a_write_undoes_no_chmod)
{
	contend((struct rival){.m = m, .change = set_new_mode, .changes_max = 0040});
	write_as_stranger(false);
	CHECK_U64_EQ(fsc_attr(m, r.ino).mode, S_IFREG | 0040);
}

PENDING_CASE(waits_do_not_outdate_every_try)
{
	const struct fs_attr in = {0};

	contend((struct rival){.m = m, .change = set_new_group, .changes_max = 99, .is_slower = true});
	write_as_stranger(true);
	CHECK_TRUE(rival.changes < rival.changes_max);
	contend((struct rival){.m = m, .change = set_new_mode, .changes_max = 99, .is_slower = true});
	CHECK_OK(fs_setattr_by(r.c->fs, r.ino, FS_KILL_SUID, &in, &stranger, NULL));
	CHECK_TRUE(rival.changes < rival.changes_max);
	m->x->before = NULL;
}

/* The kernel sets this mode to remove a set-id bit, which has gone meanwhile. */
PENDING_CASE(the_mode_of_a_stranger_does_not_wait)
{
	const struct fs_attr in = fsc_attr(m, r.ino);

	rival.m = m;
	CHECK_OK(fs_setattr_by(r.c->fs, r.ino, FS_SET_MODE, &in, &stranger, NULL));
	change(FS_SET_UID | FS_SET_MODE, (struct fs_attr){.uid = 5, .mode = 0400});
	write_as_stranger(false);
	CHECK_U64_EQ(fsc_attr(m, r.ino).mode, S_IFREG | 0400);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_flush_outlasts_any_number_of_conflicts),
	CHECK_TEST(a_write_outlasts_any_number_of_conflicts),
	CHECK_TEST(a_repeated_chmod_holds_no_write_up),
	CHECK_TEST(a_write_undoes_no_chmod),
	CHECK_TEST(waits_do_not_outdate_every_try),
	CHECK_TEST(the_mode_of_a_stranger_does_not_wait),
};
CHECK_MAIN(tests)
