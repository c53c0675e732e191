/* The record of outstanding answers (README.md). Only this file decides that a caller has run. */
#include <linux/fuse.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "mount/cache/mount_pages.h"
#include "mount/handover/mount_saved.h"

#define POLL_NS	      NS_PER_MS		/* between two sweeps while a request waits */
#define PAUSE_NS      (50 * NS_PER_US)	/* between two looks while a size waits */
#define SIZE_WAIT_NS  NS_PER_S		/* then the size changes, whoever is stalled */
#define SIZE_EXEC_NS  (4 * NS_PER_MS)	/* the exec may be waiting for that size */
#define SWEEP_EXEC_NS (100 * NS_PER_MS) /* outlasts a wait for memory or a descriptor */
#define TICKS_ENOUGH  2u		/* of CPU time: the thread has run for a whole one */
#define SWEEP_MIN     64u		/* answers */

static struct mount_answer *add(struct mount *mt, pid_t thread)
{
	struct mount_answer *a = mem_must_alloc(sizeof(*a));

	a->first.thread = thread;
	a->asked = ++mt->answers.serial;
	TAILQ_INSERT_TAIL(&mt->answers.all, a, link);
	LIST_INSERT_HEAD(&mt->answers.threads[(unsigned)thread % MOUNT_BUCKETS], a, of_thread);
	mt->answers.count++;
	return a;
}

static void set_use(struct mount_answer *a, enum mount_answer_use use, struct mount_pages *p)
{
	CHECK((use >= USE_SETS_SIZE) == (p != NULL));
	if (a->pages)
		TAILQ_REMOVE(&a->pages->answers, a, of_file);
	if (p)
		TAILQ_INSERT_TAIL(&p->answers, a, of_file);
	a->use = use;
	a->pages = p;
}

/* For an answer whose request the record has not seen. */
static struct mount_answer *adopt(struct mount *mt, pid_t thread, enum mount_answer_use use,
				  struct mount_pages *p)
{
	struct mount_answer *a = add(mt, thread);

	a->stage = ANSWER_SENT;
	set_use(a, use, p);
	return a;
}

static void end(struct mount *mt, struct mount_answer *a)
{
	CHECK(mt->answers.count > 0 && a->stage != ANSWER_ASKED);
	if (a->use == USE_NAME && mt->names.notes)
		mount__names_taken(mt, a->asked);
	set_use(a, USE_ATTRS, NULL);
	TAILQ_REMOVE(&mt->answers.all, a, link);
	LIST_REMOVE(a, of_thread);
	mt->answers.count--;
	mem_free(a);
}

/* An @asked of 0 finds any answer that was sent to the thread. */
struct mount_answer *mount__answer_find(const struct mount *mt, pid_t thread, uint64_t asked)
{
	struct mount_answer *a;

	LIST_FOREACH(a, &mt->answers.threads[(unsigned)thread % MOUNT_BUCKETS], of_thread)
		if (a->first.thread == thread && (asked ? a->asked == asked : a->stage != ANSWER_ASKED))
			break;
	return a;
}

/* ---- requests ---- */

/* The caller waits for such an answer, and then changes attributes, a name or a size. */
static bool is_recorded(const struct fuse_in_header *h)
{
	const uint64_t opcodes = 1ull << FUSE_LOOKUP | 1ull << FUSE_GETATTR | 1ull << FUSE_SETATTR |
				 1ull << FUSE_MKNOD | 1ull << FUSE_MKDIR | 1ull << FUSE_SYMLINK |
				 1ull << FUSE_LINK | 1ull << FUSE_CREATE | 1ull << FUSE_OPEN |
				 1ull << FUSE_RMDIR | 1ull << FUSE_UNLINK | 1ull << FUSE_RENAME |
				 1ull << FUSE_RENAME2;

	return h->opcode < 64 && (opcodes >> h->opcode & 1);
}

void mount__answer_begin(struct mount_request *r)
{
	const struct fuse_in_header *h = r->buf.mem;
	struct mount *mt = r->mount;
	pid_t thread = mt->own_proc ? (pid_t)h->pid : 0;
	struct mount_answer *a;
	uint64_t after = 0;

	if (!is_recorded(h))
		return;
	while ((a = mount__answer_find(mt, thread, 0)) != NULL) {
		after = a->sent;
		end(mt, a);
	}
	r->answer = add(mt, thread);
	r->answer->after = after;
	if (mt->answers.count >= 2 * mt->answers.swept + SWEEP_MIN)
		(void)mount__answers_sweep_soon(mt);
}

void mount__answer_sent(const struct mount_request *r)
{
	struct mount *mt = r->mount;
	struct mount_answer *a = r->answer;

	if (!a)
		return;
	CHECK(a->stage == ANSWER_ASKED);
	a->stage = ANSWER_SENT;
	a->sent = ++mt->answers.serial;
	if (a->first.thread)
		return;
	mt->answers.unseen_ns = mt->kernel->now_ns() + MOUNT_UNSEEN_NS;
	end(mt, a);
}

/* ---- looks ---- */

/* A BLOCKED thread may wait for memory to take its answer. But it may also wait for a lock of the
 * request that waits for its name or size. */
static void judge(struct mount *mt, struct mount_answer *a, const struct mount_sight *s)
{
	bool ran = s->state == SIGHT_ASLEEP || (s->state == SIGHT_BLOCKED && a->use != USE_ATTRS);
	bool left = s->state == SIGHT_LEFT;

	CHECK(a->stage != ANSWER_ASKED && a->first.thread == s->thread);
	if (s->state == SIGHT_HIDDEN) {
		set_use(a, a->pages ? USE_ATTRS : a->use, NULL);
		a->due_ns = a->due_ns ? a->due_ns : mt->kernel->now_ns() + MOUNT_UNSEEN_NS;
		left = mt->kernel->now_ns() >= a->due_ns;
	} else if (s->state == SIGHT_RUNNABLE && a->stage == ANSWER_SENT) {
		if (!a->first.ticks)
			a->first = *s;
		left = a->use >= USE_READS && s->user != a->first.user;
		ran = s->ticks >= a->first.ticks + TICKS_ENOUGH;
	}
	if (left || (ran && a->use != USE_READS))
		end(mt, a);
	else if (ran)
		a->stage = ANSWER_TAKEN;
}

/* Looks once at the threads of some answers. Releases @asked, which holds copies of them. */
static void look(struct mount *mt, struct buf *asked, uint64_t exec_ns)
{
	const struct mount_answer *old = (void *)asked->data;
	size_t count = asked->len / sizeof(*old);
	struct mount_sight *sights = mem_must_alloc((count + 1) * sizeof(*sights));

	buf_must(asked);
	for (size_t i = 0; i < count; i++)
		sights[i] = (struct mount_sight){old[i].first.thread, .calls = old[i].first.calls};
	for (size_t at = 0; at < count && !fiber_interrupted();)
		at += mt->kernel->look(mt, sights + at, count - at, exec_ns);
	for (size_t i = 0; i < count; i++) {
		struct mount_answer *a = mount__answer_find(mt, sights[i].thread, old[i].asked);

		if (a && a->doubted == old[i].doubted)
			judge(mt, a, &sights[i]);
	}
	mem_free(sights);
	buf_release(asked);
}

bool mount__thread_has_run(struct mount *mt, pid_t thread, uint64_t *ticks)
{
	struct mount_sight s = {.thread = thread};

	if (mt->kernel->look(mt, &s, 1, SWEEP_EXEC_NS) == 0)
		return false;
	*ticks = *ticks ? *ticks : s.ticks;
	return s.state != SIGHT_RUNNABLE || s.ticks >= *ticks + TICKS_ENOUGH;
}

/* A thread that has asked after the serial @old will probably ask again, which saves the look. */
static void sweep(struct mount *mt, uint64_t old)
{
	struct mount_answers *all = &mt->answers;
	bool is_long = all->count >= 2 * all->swept + SWEEP_MIN;
	struct buf asked = BUF_INIT;
	const struct mount_answer *a;

	TAILQ_FOREACH(a, &all->all, link) {
		CHECK(!TAILQ_NEXT(a, link) || a->asked < TAILQ_NEXT(a, link)->asked);
		CHECK(a->stage != ANSWER_TAKEN || a->use == USE_READS || a->use == USE_ATTRS);
		if (a->asked > old && a->use != USE_NAME && !is_long)
			continue;
		if (a->stage == ANSWER_SENT || (a->stage == ANSWER_TAKEN && is_long))
			buf_add(&asked, a, sizeof(*a));
	}
	look(mt, &asked, SWEEP_EXEC_NS);
	if (is_long || all->count < all->swept)
		all->swept = all->count;
}

static void sweeper_main(void *mount)
{
	struct mount *mt = mount;
	struct mount_answers *all = &mt->answers;

	while (all->wanted && !mt->stopping) {
		uint64_t pause_ns = fiber_cond_has_waiters(&all->progress) ? POLL_NS : MOUNT_KEPT_NS;
		uint64_t old = all->serial;

		(void)fiber_cond_wait(&all->hurry, env_mono_ns(loop_env(mt->loop)) + pause_ns);
		all->wanted = mount__names_sweep(mt);
		/* An upgrade waits for the look, which may wait for the parked FLUSH of an exec. */
		if (!mt->pause.parking || fiber_cond_has_waiters(&all->progress))
			sweep(mt, old);
	}
}

bool mount__answers_sweep_soon(struct mount *mt)
{
	struct fiber_group *sweeper = &mt->answers.sweeper;

	mt->answers.wanted = true;
	if (!mt->stopping && sweeper->count == 0)
		(void)fiber_group_start(sweeper, loop_fibers(mt->loop), sweeper_main, mt);
	return sweeper->count > 0;
}

bool mount__answers_taken(struct mount *mt, uint64_t serial)
{
	const struct mount_answer *a = TAILQ_FIRST(&mt->answers.all);

	while (a && a->stage == ANSWER_TAKEN)
		a = TAILQ_NEXT(a, link);
	if (!a || a->asked > serial)
		return true;
	(void)mount__answers_sweep_soon(mt);
	return false;
}

int mount__answers_await(struct mount *mt)
{
	if (mt->stopping)
		return ERR_INTERRUPTED;
	CHECK(mt->answers.sweeper.count == 1);
	if (!fiber_cond_has_waiters(&mt->answers.progress))
		fiber_cond_broadcast(&mt->answers.hurry);
	return fiber_cond_wait(&mt->answers.progress, FIBER_NO_DEADLINE);
}

/* ---- sizes (PAGES.md, rules 2 and 9) ---- */

void mount__threads_note(struct mount_pages *p, bool sets)
{
	struct mount_answer *a = mount__request()->answer;

	CHECK(a && a->stage == ANSWER_ASKED && a->use != USE_NAME);
	set_use(a, sets ? USE_SETS_SIZE : USE_READS, p);
	if (p->readers > 0 && a->first.thread)
		p->mount->kernel->glance(p->mount, &a->first, sets);
}

/* Waits for the file's answers from @first on that are SENT by now. */
static void await_sent(struct mount_pages *p, uint64_t first)
{
	struct mount *mt = p->mount;
	uint64_t last = mt->answers.serial, end_ns = mt->kernel->now_ns() + SIZE_WAIT_NS;

	for (unsigned i = 0; mt->kernel->now_ns() < end_ns && !fiber_interrupted(); i++) {
		struct buf asked = BUF_INIT;
		const struct mount_answer *a;

		TAILQ_FOREACH(a, &p->answers, of_file)
			if (a->stage == ANSWER_SENT && a->asked >= first && a->sent <= last)
				buf_add(&asked, a, sizeof(*a));
		if (asked.len == 0 && buf_ok(&asked))
			return;
		if (i > 0)
			(void)fiber_sleep(PAUSE_NS);
		look(mt, &asked, SIZE_EXEC_NS);
	}
}

void mount__thread_wait(struct mount_pages *p, pid_t thread)
{
	if (thread > 0 && p->mount->own_proc)
		await_sent(p, adopt(p->mount, thread, USE_WRITES, p)->asked);
}

void mount__threads_wait(struct mount_pages *p, pid_t caller)
{
	for (struct mount_answer *a = TAILQ_FIRST(&p->answers), *next; a; a = next) {
		next = TAILQ_NEXT(a, of_file);
		if (a->stage != ANSWER_ASKED && a->first.thread == caller) {
			end(p->mount, a);
		} else if (a->stage != ANSWER_ASKED && a->use == USE_READS) {
			a->stage = ANSWER_SENT; /* it may have taken another page */
			a->doubted = ++p->mount->answers.serial;
			a->first.ticks = 0;
		}
	}
	await_sent(p, 0);
}

void mount__threads_close(struct mount_pages *p)
{
	while (!TAILQ_EMPTY(&p->answers))
		set_use(TAILQ_FIRST(&p->answers), USE_ATTRS, NULL);
}

/* ---- other processes of this mount ---- */

void mount__threads_carry(struct carrier *c, struct mount_pages *p)
{
	struct mount_answer *a;
	uint32_t count = 0;

	TAILQ_FOREACH(a, &p->answers, of_file)
		count++;
	count = carry_count(c, count);
	for (a = TAILQ_FIRST(&p->answers); count > 0; count--, a = TAILQ_NEXT(a, of_file)) {
		bool sets = a && a->use != USE_READS;
		struct mount_sight s = a ? a->first : (struct mount_sight){0};

		s.ticks = sets ? s.ticks : 0;
		carry_int(c, &s.thread);
		carry_bool(c, &sets);
		carry_u64(c, &s.calls);
		carry_u64(c, &s.ticks);
		if (!a) {
			a = adopt(p->mount, s.thread, sets ? USE_SETS_SIZE : USE_READS, p);
			a->first = s;
		}
	}
}

int mount__answers_inherit(struct mount *mt)
{
	int err = 0;

	mt->answers.unseen_ns = mt->kernel->now_ns() + MOUNT_UNSEEN_NS;
	for (pid_t *thread = mt->names.threads; thread < mt->names.threads + MOUNT_NAMES; thread++) {
		uint64_t asked = *thread ? adopt(mt, *thread, USE_NAME, NULL)->asked : 0;

		while (asked && !err) {
			sweep(mt, asked);
			if (!mount__answer_find(mt, *thread, asked))
				break;
			err = fiber_sleep(POLL_NS);
		}
		if (err)
			return err;
		*thread = 0;
	}
	for (uint64_t end_ns = mount__timeout_end_ns(mt); !err && mt->kernel->now_ns() < end_ns;)
		err = fiber_sleep(POLL_NS);
	return err;
}

void mount__answers_init(struct mount *mt, const struct mount_kernel *kernel)
{
	mt->kernel = kernel;
	TAILQ_INIT(&mt->answers.all);
}

void mount__answers_stop(struct mount *mt)
{
	fiber_group_interrupt(&mt->answers.sweeper);
	fiber_group_join(&mt->answers.sweeper);
	mount__names_free(mt);
}

void mount__answers_release(struct mount *mt)
{
	for (struct mount_answer *a = TAILQ_FIRST(&mt->answers.all), *next; a; a = next) {
		next = TAILQ_NEXT(a, link);
		mem_free(a);
	}
}
