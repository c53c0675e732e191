/* The answers that callers may not have taken yet, and the kernel as their record sees it. */
#ifndef PAXFS_MOUNT_MOUNT_ANSWERS_H
#define PAXFS_MOUNT_MOUNT_ANSWERS_H

#include <sys/types.h>

#include "base/env.h"
#include "base/fiber_group.h"

#define MOUNT_UNSEEN_NS NS_PER_S /* by then, a caller that /proc does not show is held to have run */
#define MOUNT_BUCKETS	1024u

struct mount;
struct mount_request;

/* One thread in /proc. The counters are larger by 1, so that 0 means unknown. */
struct mount_sight {
	pid_t thread;
	enum { SIGHT_NONE, SIGHT_HIDDEN, SIGHT_RUNNABLE, SIGHT_BLOCKED, SIGHT_ASLEEP, SIGHT_LEFT } state;
	uint64_t calls;	      /* finished reads and writes */
	uint64_t ticks, user; /* CPU time: all, and outside the kernel */
};

struct mount_kernel {
	uint64_t (*now_ns)(void); /* moves with the ticks by which the kernel counts timeouts */
	uint64_t (*tick_ns)(void);
	int (*notify)(struct mount *mt, uint64_t id); /* sends a notice; 0 or -errno */
	bool (*shows)(pid_t thread);
	/* At a thread that waits for its answer: sets `calls`, and with @times the CPU time. */
	void (*glance)(struct mount *mt, struct mount_sight *s, bool times);
	/* Only this one waits. Sets state and CPU time of the first sights, and returns their number.
	 * A thread has LEFT if it is gone, is beyond `calls`, or blocks the look for @exec_ns. */
	size_t (*look)(struct mount *mt, struct mount_sight *all, size_t count, uint64_t exec_ns);
};
extern const struct mount_kernel mount__linux;

struct mount_answer {
	enum { ANSWER_ASKED, ANSWER_SENT, ANSWER_TAKEN } stage;
	enum mount_answer_use { USE_ATTRS, USE_NAME, USE_SETS_SIZE, USE_READS, USE_WRITES } use;
	/* Values of mount_answers.serial, or 0: */
	uint64_t asked, sent;
	uint64_t after;		   /* when the thread's previous answer was sent */
	uint64_t doubted;	   /* looks that began earlier prove nothing */
	struct mount_sight first;  /* the thread, and its counters when they were first seen */
	uint64_t due_ns;	   /* of a HIDDEN thread; or 0 */
	struct mount_pages *pages; /* from USE_SETS_SIZE on: the file */
	TAILQ_ENTRY(mount_answer) link, of_file;
	LIST_ENTRY(mount_answer) of_thread;
};

struct mount_answers {
	TAILQ_HEAD(, mount_answer) all; /* owned; in the order of `asked` */
	LIST_HEAD(, mount_answer) threads[MOUNT_BUCKETS];
	uint64_t serial;       /* orders requests, answers and looks */
	uint64_t unseen_ns;    /* until then, an answer outside this record may be outstanding */
	uint32_t count, swept; /* now; after the last sweep */
	bool wanted;	       /* another sweep */
	struct fiber_group sweeper;
	struct fiber_cond hurry, progress;
};

void mount__answers_init(struct mount *mt, const struct mount_kernel *kernel);
void mount__answers_stop(struct mount *mt);	 /* from the drainer, after the last request */
void mount__answers_release(struct mount *mt);
void mount__answer_begin(struct mount_request *r); /* these two: around each operation */
void mount__answer_sent(const struct mount_request *r);
/* The result is valid until the fiber waits. NULL: the record has no such answer. */
struct mount_answer *mount__answer_find(const struct mount *mt, pid_t thread, uint64_t asked);
/* Have callers taken the answers to all requests up to @serial? If not, a sweep follows. */
bool mount__answers_taken(struct mount *mt, uint64_t serial);
bool mount__answers_sweep_soon(struct mount *mt); /* false: no sweep will come */
int mount__answers_await(struct mount *mt);	  /* for progress; 0 or ERR_INTERRUPTED */
/* One look, which waits, at a thread outside the record. *@ticks begins as 0, and joins the looks. */
bool mount__thread_has_run(struct mount *mt, pid_t thread, uint64_t *ticks);
/* Before the first request: waits until the names that an earlier process gave have timed out. */
int mount__answers_inherit(struct mount *mt);

#endif
