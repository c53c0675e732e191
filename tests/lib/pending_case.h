/* For tests of pending changes. `m` is a default mount, and shows what the store has. */
#ifndef PAXFS_TESTS_LIB_PENDING_CASE_H
#define PAXFS_TESTS_LIB_PENDING_CASE_H

#include "fs/pending/pending.h"
#include "tests/lib/lock_case.h"

#define RW   (FS_O_READ | FS_O_WRITE)
#define STEP NS_PER_MS

static struct rig {
	struct fsx_mount *c; /* the mount that gathers */
	fs_ino ino;	     /* "f", empty */
	struct fs_file *f;   /* open on c */
	int (*exec)(struct txn_executor *x, const struct txn_mini *t, struct txn_result *r);
	bool hold_flushes, hold_answer; /* the latter: of the next read */
	unsigned sent, flying, events[FS_FLUSH_FAILED + 1];
	uint64_t free_bytes;
} r;

static uint8_t mib[WRITE_SIZE_MAX];

static inline int hold_while(const bool *flag)
{
	while (*flag)
		if (fiber_sleep(STEP))
			return ERR_INTERRUPTED;
	return 0;
}

/* Only flushes have no deadline. */
static inline int exec_slowly(struct txn_executor *x, const struct txn_mini *t, struct txn_result *res)
{
	static bool answer_held;
	int err;

	if (!t->no_deadline) {
		err = r.exec(x, t, res);
		if (t->mut_count == 0 && r.hold_answer && !answer_held) {
			answer_held = true;
			CHECK_OK(hold_while(&r.hold_answer));
			answer_held = false;
		}
		return err;
	}
	r.sent++;
	r.flying++;
	err = hold_while(&r.hold_flushes);
	if (!err)
		err = r.exec(x, t, res);
	r.flying--;
	return err;
}

static inline void count_event(void *ctx, fs_ino ino, enum fs_flush_event event, int err)
{
	(void)ctx;
	(void)ino;
	CHECK_TRUE((event == FS_FLUSH_FAILED) == (err != 0));
	r.events[event]++;
}

static inline void rig_up(struct fsx_mount *m)
{
	const struct fs_options o = {.cache_close = true, .flushing = count_event, .noatime = true};

	r = (struct rig){.c = fsx_mount_with(m->x, &o), .ino = fsc_file(m, ROOT, "f", "")};
	r.exec = r.c->executor.exec;
	r.c->executor.exec = exec_slowly;
	r.f = fsc_open(r.c, r.ino, RW);
	memset(mib, 'm', sizeof(mib));
}

/* The end of the mount closes the files. */
#define PENDING_CASE(name)                                                                         \
	static void name##_on(struct fsx_mount *m);                                                \
	FSC_CASE(name)                                                                             \
	{                                                                                          \
		rig_up(m);                                                                         \
		name##_on(m);                                                                      \
	}                                                                                          \
	static void name##_on(struct fsx_mount *m)

static inline int put(struct fs_file *f, uint64_t offset, const char *text)
{
	return fs_write(f, offset, slice_str(text), NULL);
}

static inline struct fs_file *dirty_file(fs_ino dir, const char *name)
{
	struct fs_file *f = fsc_open(r.c, fsc_file(r.c, dir, name, ""), RW);

	CHECK_OK(put(f, 0, name));
	return f;
}

/* ---- a call in a fiber of its own ---- */

struct call {
	int (*fn)(void);
	struct fiber *fiber;
	int err;
	bool done;
};

static inline void call_main(void *arg)
{
	struct call *k = arg;

	k->fiber = fiber_self();
	k->err = k->fn();
	k->done = true;
}

static inline void begin_blocked(struct call *k, int (*fn)(void))
{
	*k = (struct call){.fn = fn};
	fsx_start(r.c->x, call_main, k);
	CHECK_OK(fiber_sleep(20 * STEP));
	CHECK_FALSE(k->done);
}

static inline int result_of(struct call *k)
{
	CHECK_OK(fiber_sleep(20 * STEP));
	CHECK_TRUE(k->done);
	return k->err;
}

#endif
