/* Which processes a lost lock fences, by /proc (README.md). It knows nothing of the mount's loop.
 */
#ifndef PAXFS_MOUNT_FENCE_LINEAGE_H
#define PAXFS_MOUNT_FENCE_LINEAGE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#define LINEAGE_NAME_SIZE 16u
#define LINEAGE_PID_BITS  22 /* PID_MAX_LIMIT of Linux */
#define LINEAGE_ID_BITS	  (LINEAGE_PID_BITS + 32)

/* An *id* is a pid, and above it a second since the boot in which the process lived. A later
 * process with that pid has started after that second. 0 stands for an unknown process. */
static inline pid_t lineage_pid(uint64_t id)
{
	return (pid_t)(id & ((1u << LINEAGE_PID_BITS) - 1));
}

/* The id of whichever thread or process has @pid now. */
static inline uint64_t lineage_present(pid_t pid)
{
	return (uint64_t)UINT32_MAX << LINEAGE_PID_BITS | (uint32_t)pid;
}

/* The id of the process of @thread. *@guess is 0 or a pid; if it is right, /proc is not read. It
 * gets the pid. Never waits for another process. */
uint64_t lineage_identify(pid_t thread, pid_t *guess);
bool lineage_has_ended(uint64_t id); /* and no process has its pid. Never waits */

struct lineage_file { /* an open file of an inode that has a lost lock */
	uint64_t ino; /* st_ino */
	uint64_t opener, locker;
	bool lost;    /* the lock was taken through this one */
	bool closed;  /* its opener may have no descriptor of it any more */
	pid_t holder; /* by lineage_survey: the locker, else the opener; 0: both have ended */
};

struct lineage {
	uint64_t device;	    /* st_dev */
	struct lineage_file *files; /* borrowed */
	size_t count;
};

struct lineage_verdict {
	enum { LINEAGE_UNKNOWN, LINEAGE_FREE, LINEAGE_FENCED } state;
	size_t file;  /* if FENCED: the index of the reason ... */
	pid_t holder; /* ... and the process itself, or the ancestor, that has it */
};

/* These wait for processes that are in exec, which may wait for the mount. The first precedes the
 * others. */
void lineage_survey(struct lineage *l);
struct lineage_verdict lineage_judge(const struct lineage *l, uint64_t id);
/* @id has opened all O_RDWR files of @ino. If it has ended, their present users stand for it. */
struct lineage_verdict lineage_judge_opener(const struct lineage *l, uint64_t id, uint64_t ino);
void lineage_find_heirs(struct lineage *l); /* sets missing holders; looks at all processes */

void lineage_name(pid_t pid, char name[LINEAGE_NAME_SIZE]); /* printable; never waits */

#endif
