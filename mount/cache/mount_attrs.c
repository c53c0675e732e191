/* With -o cache=fsync the kernel keeps attributes for a moment, and the mount ends that time before
 * they change (README.md; docs/internals/leases.md, "The kernel's timeouts").
 *
 * The kernel starts a timeout when the caller runs again, however late. So it counts as running
 * until a notice, which a sweep sends before the lease can end.
 *
 * The kernel marks attributes valid before it stores them, and stat(2) takes no lock. So it must
 * never take new attributes with a timeout, or before the time of an earlier one has passed.
 *
 *             timeout              notice            the time has passed
 *     absent ---------> RUNNING <=========> NOTICED ---------------------> absent
 *                                 timeout
 */
#include <errno.h>
#include <linux/fuse.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"
#include "base/timeouts.h"
#include "base/u64.h"
#include "mount/handover/handover_state.h"
#include "mount/mount_internal.h"

#define SWEEP_NS   (FS_STABLE_NS - MOUNT_KEPT_NS)
#define REPEAT_NS  NS_PER_MS
#define CALM_NS	   (100 * NS_PER_MS) /* without a timeout, because more changes may follow */
#define BACKOFF_NS NS_PER_S	     /* without new timeouts, after a call had to wait */
#define WAITS_MAX  6u		     /* in one backoff; then directories get no renewals either */
#define TIMED_MAX  2048u	     /* RUNNING ones; bounds the time of a sweep */
#define RUNNING	   UINT64_MAX

static_assert(MOUNT_KEPT_NS < FS_STABLE_NS, "the sweep comes before the lease can end");
static_assert(CLAIM_TRUST_NS + FS_STABLE_NS < CLAIM_GRACE_NS, "and before the claim can end");

struct mount_timed {
	struct fs_attr attr; /* that the kernel has */
	uint64_t end_ns;     /* by the kernel's clock, or RUNNING */
	bool answered;	     /* without a timeout, since the last notice */
	UT_hash_handle hh;
};

/* The kernel rounds a timeout up to ticks, and keeps an answer through the last one. */
uint64_t mount__timeout_end_ns(const struct mount *mt)
{
	return mt->kernel->now_ns() + MOUNT_KEPT_NS + 2 * mt->kernel->tick_ns();
}

static void sweep(struct env_timer *t)
{
	mount__attrs_expire_all(container_of(t, struct mount, attrs.sweep));
}

static void sweep_within(struct mount *mt, uint64_t ns)
{
	struct env *env = loop_env(mt->loop);
	uint64_t at_ns = env_mono_ns(env) + ns;

	mt->attrs.sweep.fire = sweep;
	if (!mt->attrs.sweep.armed || at_ns < mt->attrs.sweep.at_ns)
		env_timer_set(env, &mt->attrs.sweep, at_ns);
}

static struct mount_timed *find(const struct mount *mt, fs_ino ino)
{
	struct mount_timed *t;

	HASH_FIND(hh, mt->attrs.timed, &ino, sizeof(ino), t);
	return t;
}

/* The kernel may ignore the answers under way, so none of them proves that it has the attributes. */
static void doubt(struct mount *mt, fs_ino ino)
{
	struct mount_told *told = &mt->attrs.told[ino % MOUNT_TOLD];

	if (told->stage == TOLD_OFFERED && told->thread &&
	    !mount__answer_find(mt, told->thread, told->serial))
		told->stage = TOLD_TAKEN;
	if (told->stage == TOLD_SETTLED || told->stage == TOLD_OFFERED)
		*told = (struct mount_told){.hash = told->hash, .serial = told->serial};
}

static int notify(struct mount *mt, fs_ino ino)
{
	doubt(mt, ino);
	return mt->stopping ? 0 : mt->kernel->notify(mt, mount__live_id(mt, ino));
}

/* After ENOENT, either a FORGET is on its way, or an answer from which the kernel will make the
 * inode. */
static void expire(struct mount *mt, struct mount_timed *t)
{
	if (t->answered && t->end_ns != RUNNING && mt->kernel->now_ns() < t->end_ns)
		(void)notify(mt, t->attr.ino);
	t->answered = false;
	if (t->end_ns != RUNNING)
		return;
	if (notify(mt, t->attr.ino) == -ENOENT && mount__inode_find(mt->inodes, t->attr.ino)) {
		sweep_within(mt, REPEAT_NS);
		return;
	}
	CHECK(mt->attrs.running > 0);
	t->end_ns = mount__timeout_end_ns(mt);
	mt->attrs.running--;
}

void mount__attrs_expire(void *mount, fs_ino ino)
{
	struct mount_timed *t = find(mount, ino);

	doubt(mount, ino);
	if (t)
		expire(mount, t);
}

void mount__attrs_expire_place(struct mount *mt, uint16_t place)
{
	struct mount_timed *t, *next;

	HASH_ITER(hh, mt->attrs.timed, t, next)
	if (t->attr.ino >> FS_NUMBER_BITS == place)
		expire(mt, t);
}

static void sweep_one(struct mount *mt, struct mount_timed *t)
{
	expire(mt, t);
	if (!mt->stopping && mt->kernel->now_ns() < t->end_ns)
		return;
	CHECK(t->end_ns != RUNNING);
	HASH_DEL(mt->attrs.timed, t);
	mem_free(t);
}

void mount__attrs_expire_all(struct mount *mt)
{
	struct mount_timed *t, *next;

	env_timer_cancel(loop_env(mt->loop), &mt->attrs.sweep);
	HASH_ITER(hh, mt->attrs.timed, t, next)
	sweep_one(mt, t);
	if (mt->attrs.timed)
		sweep_within(mt, SWEEP_NS);
}

/* ---- answers with new attributes ---- */

static const struct fuse_in_header *request(void)
{
	return mount__request()->buf.mem;
}

/* The kernel takes any other answer even after a notice. */
static bool only_asks(void)
{
	return request()->opcode == FUSE_GETATTR || request()->opcode == FUSE_LOOKUP;
}

/* stat(2) still gets an ignored answer, but the kernel goes on with its old permissions and size. */
static bool may_be_ignored(const struct fs_attr *a, const struct fs_attr *old)
{
	return only_asks() && S_ISDIR(a->mode) && a->mode == old->mode && a->uid == old->uid &&
	       a->gid == old->gid;
}

/* The call may have made its change, so a signal must not end it. */
static void sleep_until(const struct mount *mt, uint64_t end_ns)
{
	bool interrupted = false;

	while (mt->kernel->now_ns() < end_ns) {
		if (fiber_sleep(REPEAT_NS) != 0) {
			interrupted = true;
			fiber_interrupt_clear();
		}
	}
	if (interrupted)
		fiber_interrupt(fiber_self());
}

/* NULL: the time of the inode's last timeout has passed, or the user accepts old answers. */
static struct mount_timed *find_unended(const struct mount *mt, fs_ino ino)
{
	struct mount_timed *t = find(mt, ino);

	if (!t || mount__view() || mt->cfg->options->attr_timeout_ns)
		return NULL;
	return mt->kernel->now_ns() < t->end_ns ? t : NULL;
}

static void stop_renewals(struct mount *mt, fs_ino ino)
{
	mt->attrs.told[ino % MOUNT_TOLD] = (struct mount_told){0};
}

/* More changes may follow, so one wait serves all timeouts. */
static void outwait(struct mount *mt, const struct mount_timed *t)
{
	struct mount_backoff *b = &mt->attrs.backoff[S_ISDIR(t->attr.mode)];
	uint64_t end_ns = t->end_ns;

	if (mt->kernel->now_ns() >= b->end_ns)
		*b = (struct mount_backoff){.end_ns = mt->kernel->now_ns() + BACKOFF_NS};
	b->waits++;
	mount__attrs_expire_all(mt);
	sleep_until(mt, u64_min(end_ns, mount__timeout_end_ns(mt)));
}

void mount__attrs_before_change(struct mount *mt, fs_ino ino)
{
	const struct mount_timed *t = find_unended(mt, ino);

	if (mount_options_kernel_leases(mt->cfg->options))
		stop_renewals(mt, ino);
	if (t)
		outwait(mt, t);
}

bool mount__attrs_before_answer(struct mount *mt, const struct fs_attr *a)
{
	struct mount_timed *t = find_unended(mt, a->ino);

	if (!t || memcmp(&t->attr, a, sizeof(*a)) == 0)
		return false;
	stop_renewals(mt, a->ino);
	if (may_be_ignored(a, &t->attr)) {
		expire(mt, t);
		return false;
	}
	outwait(mt, t);
	return true;
}

/* ---- giving timeouts ---- */

static uint64_t hash_of(const struct fs_attr *a)
{
	uint64_t words[sizeof(*a) / sizeof(uint64_t)], hash = 0;

	memcpy(words, a, sizeof(words));
	for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++)
		hash = splitmix64(&(uint64_t){hash ^ words[i]});
	return hash;
}

/* May @told go to its next stage? Only time can tell for a caller that /proc does not show. */
static bool is_proven(struct mount *mt, struct mount_told *told, const struct mount_answer *now)
{
	if (told->stage == TOLD_NEW && told->serial) {
		if (!mount__answers_taken(mt, told->serial))
			return false;
		told->serial = 0;
		told->due_ns = u64_max(told->due_ns, mt->answers.unseen_ns);
	}
	if (told->stage == TOLD_SETTLED && now->first.thread)
		return now->after > told->serial;
	if (told->stage == TOLD_OFFERED && told->thread)
		return !mount__answer_find(mt, told->thread, told->serial) ||
		       mount__answers_taken(mt, told->serial);
	return mt->kernel->now_ns() >= told->due_ns;
}

/* Notes this answer. True: the kernel has these attributes, no outstanding answer can replace them,
 * and a notice can overtake this answer. */
static bool repeats(struct mount *mt, const struct fs_attr *a)
{
	const struct mount_inode *e = mount__inode_find(mt->inodes, a->ino); /* NULL: the root */
	const struct mount_answer *now = mount__request()->answer;
	struct mount_told *told = &mt->attrs.told[a->ino % MOUNT_TOLD];
	uint64_t hash = hash_of(a), now_ns = mt->kernel->now_ns();

	if (told->hash != hash)
		*told = (struct mount_told){hash, mt->answers.serial, now_ns + CALM_NS, 0, TOLD_NEW};
	/* The page cache's rules need the GETATTRs of an open file. */
	if (!only_asks() || (e && e->pages))
		return false;
	CHECK(now && now->stage == ANSWER_ASKED);
	if (request()->opcode == FUSE_LOOKUP && (!e || e->lookups == 1)) {
		if (e && mt->state->head->crashes == 0) /* the kernel makes the inode from it */
			*told = (struct mount_told){hash, now->asked, .thread = now->first.thread,
						    .stage = TOLD_OFFERED};
		return false;
	}
	if (told->stage != TOLD_TAKEN && is_proven(mt, told, now)) {
		told->stage++;
		told->serial = told->stage == TOLD_OFFERED ? now->asked : mt->answers.serial;
		told->thread = now->first.thread;
		told->due_ns = now_ns + MOUNT_UNSEEN_NS;
	}
	return told->stage == TOLD_TAKEN;
}

/* A timeout can make a later answer wait. That of a file saves only the GETATTR after a LOOKUP. */
static bool pays(const struct mount *mt, const struct fs_attr *a, bool renews)
{
	const struct mount_backoff *b = &mt->attrs.backoff[S_ISDIR(a->mode)];

	if (mt->kernel->now_ns() < b->end_ns)
		return S_ISDIR(a->mode) && renews && b->waits < WAITS_MAX;
	return S_ISDIR(a->mode) || renews || request()->opcode == FUSE_LOOKUP;
}

static uint64_t exact_timeout_ns(struct mount *mt, const struct fs_attr *a)
{
	struct mount_timed *t;

	if (!mount_options_kernel_leases(mt->cfg->options) || mt->stopping || mount__view() ||
	    !repeats(mt, a))
		return 0;
	t = find(mt, a->ino);
	if (!pays(mt, a, t != NULL) || !fs_attr_is_stable(mt->fs, a))
		return 0;
	if (!t) {
		t = mem_must_alloc(sizeof(*t));
		t->attr.ino = a->ino;
		HASH_ADD(hh, mt->attrs.timed, attr.ino, sizeof(t->attr.ino), t);
	}
	if (t->end_ns != RUNNING)
		sweep_within(mt, ++mt->attrs.running < TIMED_MAX ? SWEEP_NS : 0);
	t->attr = *a;
	t->end_ns = RUNNING;
	return MOUNT_KEPT_NS;
}

/* A RUNNING timeout gets its notice before the attributes change or their lease ends. */
static bool notice_can_wait(struct mount *mt, const struct mount_timed *t, const struct fs_attr *a)
{
	return memcmp(&t->attr, a, sizeof(*a)) == 0 &&
	       (t->end_ns == RUNNING || fs_attr_is_stable(mt->fs, a));
}

uint64_t mount__attrs_timeout_ns(struct mount *mt, const struct fs_attr *a)
{
	struct mount_timed *t;
	uint64_t timeout_ns;

	if (mt->cfg->options->attr_timeout_ns && fs_seems_sparse(mt->fs, a->ino))
		return 0; /* only the answer to stat(2) has counted the blocks */
	timeout_ns = exact_timeout_ns(mt, a);
	/* Even without a timeout, an answer revives the time of an earlier one for a moment. */
	t = timeout_ns == 0 && only_asks() ? find_unended(mt, a->ino) : NULL;
	if (t && notice_can_wait(mt, t, a))
		t->answered = true;
	else if (t)
		(void)notify(mt, a->ino);
	return u64_max(timeout_ns, mt->cfg->options->attr_timeout_ns);
}
