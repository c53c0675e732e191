/* Which processes a lost lock fences, by /proc (README.md). It knows nothing of the mount's loop. */
#ifndef PAXFS_MOUNT_FENCE_LINEAGE_H
#define PAXFS_MOUNT_FENCE_LINEAGE_H

#include <stdatomic.h>

#include "base/proc.h"

#define LINEAGE_PID_BITS 22 /* PID_MAX_LIMIT of Linux */
#define LINEAGE_ID_BITS	 (LINEAGE_PID_BITS + 32)

/* An *id* is a pid, and above it a second since the boot in which the process lived. A later
 * process with that pid has started after that second. 0 stands for an unknown process. */
static inline pid_t lineage_pid(uint64_t id)
{
	return (pid_t)(id & ((1u << LINEAGE_PID_BITS) - 1));
}

/* The id of the process of @thread. *@guess is 0 or a pid; if it is right, /proc is not read. It
 * gets the pid. Never waits for another process. */
uint64_t lineage_identify(pid_t thread, pid_t *guess);

struct lineage_file { /* a lost grant, or an open file */
	uint64_t ino; /* st_ino */
	uint64_t opener, locker;
	bool lost;	     /* it is a grant */
	bool closed;	     /* its opener may have no descriptor of it any more */
	bool maps;	     /* it is open with O_RDWR */
	bool unowned;	     /* by the search: it maps, and no free process is known to have it */
	bool inherited;	     /* by the search: a grant whose locker and opener have ended */
	uint64_t holder;     /* by the search: the locker, the opener, or an heir; 0: none runs */
	_Atomic bool lifted; /* by the caller, once the grant is gone */
};

/* The caller zeroes it, and sets the first four. */
struct lineage {
	uint64_t device;	    /* st_dev */
	struct lineage_file *files; /* borrowed */
	size_t count;
	struct buf skipped; /* pid_t: once for each earlier search that the process has blocked */

	_Atomic uint64_t steps; /* these two tell another thread how far the search is */
	_Atomic pid_t at;
	bool complete;	 /* else nobody is known to be free */
	uint64_t second; /* since the boot, when the table was read */
	struct buf processes, ties, heirs, uses;
};

struct lineage_verdict {
	enum {
		LINEAGE_UNKNOWN,
		LINEAGE_KNOWN,
		LINEAGE_OUTDATED, /* a holder or heir is gone: only a new search finds its heirs */
	} state;
	pid_t process;
	uint64_t start_ticks; /* 0: unknown */
	pid_t ancestor;	      /* the nearest one that the search has seen, or itself; 0: none */
	pid_t giver;	      /* an heir with which it shares an open file; 0: none */
};

enum lineage_risk {
	LINEAGE_SAFE,
	LINEAGE_OPEN,	/* a fenced process could map it */
	LINEAGE_UNSEEN, /* one may have mapped it */
	LINEAGE_MAPPED,
};

/* These two wait for processes that are in exec, which may wait for the mount. The first reads all
 * processes, once. The second reads only a few; *@v is an earlier verdict of this search, or zeros.
 * With @thread 0, it only tells whether the search is outdated. */
void lineage_search(struct lineage *l);
void lineage_judge(const struct lineage *l, pid_t thread, struct lineage_verdict *v);

/* These read no /proc, and belong to one thread. The first follows each change of `lifted`. */
void lineage_weigh(struct lineage *l);
bool lineage_fences(const struct lineage *l, const struct lineage_verdict *v);
enum lineage_risk lineage_risk(const struct lineage *l, uint64_t ino); /* of stores to its pages */
void lineage_release(struct lineage *l);

#endif
