/* Buffered writes that a fill has overtaken (PAGES.md, rule 6).
 *
 *     writer:  GETXATTR     copies into a page, unlocks it                      WRITE
 *     others:                                      drop the page, fill a new one
 *
 * The new page misses the write, so it has to go before the write returns.
 */
#include <unistd.h>

#include "base/mem.h"
#include "mount/cache/mount_pages.h"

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

struct redo {
	struct mount_job job;
	fs_ino ino;
	off_t from, last; /* the first byte, and the start of the last page */
	_Atomic bool at_last;
};

static void drop_on_thread(struct mount_job *job)
{
	struct redo *r = container_of(job, struct redo, job);
	struct fuse_session *session = job->mount->session;

	if (r->from < r->last)
		(void)fuse_lowlevel_notify_inval_inode(session, r->ino, r->from, r->last - r->from);
	r->at_last = true;
	(void)fuse_lowlevel_notify_inval_inode(session, r->ino, r->last, 1);
}

static bool is_in_transfer(const struct mount_pages *p, struct mount_range range, bool or_read)
{
	const struct mount_transfer *t;

	TAILQ_FOREACH(t, &p->transfers, link)
	if ((t->writes || or_read) && mount__ranges_overlap(t->range, range))
		return true;
	return false;
}

/* The drop goes upwards. A large folio that holds the last page may hold earlier ones, too. */
static bool may_wait_for_writer(const struct mount_pages *p, const struct redo *r)
{
	uint64_t last = (uint64_t)r->last, end = last + (uint64_t)getpagesize();

	if (r->at_last)
		return !is_in_transfer(p, (struct mount_range){last, end}, false);
	return p->mount->features.large_folios &&
	       !is_in_transfer(p, (struct mount_range){(uint64_t)r->from, end}, true);
}

/* The writer may keep its last page locked, and the request does not tell. No fill can have
 * replaced such a page. */
void mount__overtaken_drop(struct mount_pages *p, struct mount_range range)
{
	uint64_t page = (uint64_t)getpagesize(), last = (range.to - 1) / page * page;
	struct redo *r = mem_must_alloc(sizeof(*r));
	unsigned idle = 0;

	r->ino = p->inode->ino;
	r->from = (off_t)range.from;
	r->last = (off_t)last;
	mount__job_start(p->mount->pools[MOUNT_POOL_WRITES], &r->job, drop_on_thread);
	while (idle < LOOKS_IDLE && !fiber_interrupted() && !mount__job_wait(&r->job, LOOK_NS)) {
		if (may_wait_for_writer(p, r) && mount__job_state(&r->job) != 'R')
			idle++;
		else
			idle = 0;
	}
	if (!r->at_last) { /* it may wait for a fill instead, so the next read must wait for the rest */
		mount__refresh_mark(p, range);
		(void)mount__refresh_ask(p);
	}
	mount__job_leave(&r->job);
}
