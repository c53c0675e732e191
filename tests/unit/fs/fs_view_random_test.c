/* Random calls give the same answers and the same tree in views as outside, or, if a view fails, no
 * change at all. Two stores get the same calls: one directly, the other in views. */
#include <stdio.h>

#include "base/crc32c.h"
#include "tests/lib/fs_dice.h"
#include "tests/lib/sample.h"
#include "tests/lib/view_case.h"

#define SEEDS  sample_of(150)
#define ROUNDS 6u
#define CALLS  60u

/* ---- the two stores ---- */

struct round {
	struct fsx_mount *m;
	uint64_t seed;
	uint32_t answers, tree; /* digests */
	int outcome;
};

static void make_calls(struct round *r, struct fs *fs)
{
	struct dice d = {.state = r->seed};

	r->answers = 0;
	for (unsigned i = 0; i < CALLS; i++) {
		int err = fsc_any_call(fs, &d);

		r->answers = crc32c(r->answers, &err, sizeof(err));
	}
}

static void directly(void *arg)
{
	struct round *r = arg;

	make_calls(r, r->m->fs);
	r->tree = fsc_digest(r->m->fs);
}

/* Odd seeds stage almost at once. Every third round is aborted. */
static void in_a_view(void *arg)
{
	struct round *r = arg;
	struct fs_view_options o = {.bytes_max = 64u << 20, .stage_bytes = r->seed % 2};
	uint32_t before = fsc_digest(r->m->fs), inside = 0;
	struct view_case c;

	vc_begin_with(&c, r->m, &o);
	make_calls(r, c.in.fs);
	if (r->seed % 5 < 2)
		inside = fsc_digest(c.in.fs);
	CHECK_U64_EQ(fsc_digest(r->m->fs), before);
	r->outcome = r->seed % 3 == 0 ? ERR_CANCELED : vc_commit(&c);
	fs_view_free(c.view);
	r->tree = fsc_digest(r->m->fs);
	if (r->outcome != 0)
		CHECK_U64_EQ(r->tree, before);
	else if (inside)
		CHECK_U64_EQ(r->tree, inside);
}

static void compare(uint64_t seed)
{
	struct fsx *plain = fsx_new(4, seed), *viewed = fsx_new(4, seed);
	struct round a = {.m = fsx_mount(plain)}, b = {.m = fsx_mount(viewed)};

	viewed->delay_ns = NS_PER_MS;
	viewed->no_timeouts = true;
	viewed->fault_percent = 2;
	for (unsigned i = 0; i < ROUNDS; i++) {
		a.seed = b.seed = seed * 1000 + i;
		fsx_call(viewed, in_a_view, &b);
		if (b.outcome == ERR_CANCELED)
			continue;
		CHECK_OK(b.outcome);
		fsx_call(plain, directly, &a);
		CHECK_U64_EQ(b.answers, a.answers);
		CHECK_U64_EQ(b.tree, a.tree);
	}
	fsx_umount_all(plain);
	fsx_umount_all(viewed);
	fsx_check(viewed, false);
	fsx_free(plain);
	fsx_free(viewed);
}

static void views_leave_the_same_tree(void)
{
	for (uint64_t seed = 1; seed <= SEEDS; seed++)
		compare(seed);
}

static const struct check_test tests[] = {
	CHECK_TEST(views_leave_the_same_tree),
};
CHECK_MAIN(tests)
