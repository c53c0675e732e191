/* Buffered writes that a fill has overtaken (README.md, rule 6).
 *
 *     writer:  GETXATTR     copies into a page, unlocks it                      WRITE
 *     others:                                      drop the page, fill a new one
 *
 * The new page misses the write, so it has to go before the write returns.
 */
#include <unistd.h>

#include "mount/pages/mount_pages.h"

#define LOOK_NS	   (2 * NS_PER_MS)
#define LOOKS_IDLE 10u /* in a row: then the drop waits for a page that the writer has locked */

void mount__overtaken_note_fill(struct mount_pages *p, struct mount_range range)
{
	p->fills.last[p->fills.count++ % MOUNT_FILLS] = range;
}

void mount__overtaken_note_writer(struct mount_pages *p, pid_t thread)
{
	p->fills.writer = thread;
	p->fills.at_writer = p->fills.count;
}

/* The kernel sends one buffered write of a file at a time. It has copied this one after the answer to
 * the previous one, and after its thread has asked for security.capability. */
bool mount__overtaken(const struct mount_pages *p, pid_t thread, struct mount_range range)
{
	uint64_t from = p->fills.at_answer;

	if (thread == p->fills.writer && p->fills.at_writer > from)
		from = p->fills.at_writer;
	if (p->fills.count - from > MOUNT_FILLS)
		return true;
	for (; from < p->fills.count; from++)
		if (mount__ranges_overlap(p->fills.last[from % MOUNT_FILLS], range))
			return true;
	return false;
}

static void drop_on_thread(void *ctx)
{
	struct mount_redo *r = ctx;

	r->thread = gettid();
	(void)fuse_lowlevel_notify_inval_inode(r->mount->session, r->ino, (off_t)r->range.from,
					       (off_t)(r->range.to - r->range.from));
}

static void dropped(void *ctx)
{
	struct mount_redo *r = ctx;

	r->running = false;
	fiber_cond_broadcast(&r->ended);
}

/* The writer keeps its last page locked if it has filled only a part of a new page. Nobody sees that
 * page, and the drop reaches it last. The request does not tell of the lock. */
void mount__overtaken_drop(struct mount_pages *p, struct mount_range range, struct mount_redo *r)
{
	struct env *env = loop_env(p->mount->loop);
	uint64_t page = (uint64_t)getpagesize();
	bool may_be_locked = range.to % page != 0 || range.to - range.from < page;
	unsigned idle = 0;

	*r = (struct mount_redo){
		.mount = p->mount, .ino = p->inode->ino, .range = range, .running = true};
	mount__inval_run(p->mount->inval, drop_on_thread, dropped, r);
	while (r->running && idle < LOOKS_IDLE && !fiber_interrupted()) {
		(void)fiber_cond_wait(&r->ended, env_mono_ns(env) + LOOK_NS);
		if (r->running && may_be_locked && r->thread && p->writes == 0 &&
		    !mount__thread_runs(p->mount, r->thread))
			idle++;
		else
			idle = 0;
	}
}

void mount__overtaken_finish(struct mount_redo *r)
{
	while (r->running)
		fiber_cond_wait_uninterruptible(&r->ended);
}
