/* The load of views (fs/view/): the mounts of sim_fs.c run transactions beside plain calls.
 *
 * Its history is a list of *events*. Each is a plain call, a commit, or what a view has shown so far,
 * and consists of *steps* with their results. The judge searches for one order of the events that
 * agrees with real time, in which a model gives each step its result.
 *
 * An object's *tag* is its uid, which no other object has. So the model needs no inode numbers.
 */
#ifndef PAXFS_TESTS_SIM_WORKLOADS_SIM_VIEWS_H
#define PAXFS_TESTS_SIM_WORKLOADS_SIM_VIEWS_H

#include "tests/sim/workloads/sim_fs_internal.h"

#define VSIM_NAMES	4u /* of a directory, from NAME_A on */
#define VSIM_XATTRS	2u
#define VSIM_CELLS	6u /* of a file: the only bytes that are ever written */
#define VSIM_CELL_BYTES 8u
#define VSIM_TOP	1u /* the tag of the tree's top */
#define VSIM_FILE_MODE	0644u
#define VSIM_DIR_MODE	0755u

extern const uint64_t vsim_cell_offsets[VSIM_CELLS];

/* Arguments -> `seen`. What is absent is seen as 0. */
#define VSIM_STEPS(X)                                                                              \
	X(LOOKUP)   /* name -> tag */                                                              \
	X(LIST)	    /* -> inode number of each name */                                             \
	X(STAT)	    /* -> mode, link count, size or parent's inode number, mtime */                \
	X(READ)	    /* cell n -> length, value */                                                  \
	X(GETX)	    /* attribute n -> value */                                                     \
	X(LISTX)    /* -> 1 for each attribute */                                                  \
	X(CREATE)   /* name, other; the changes begin here */                                      \
	X(MKDIR)    /* name, other */                                                              \
	X(LINK)	    /* name, other */                                                              \
	X(UNLINK)   /* name */                                                                     \
	X(RMDIR)    /* name */                                                                     \
	X(RENAME)   /* name, to directory other and name2, flags n */                              \
	X(CHMOD)    /* value; no step on names from here on */                                     \
	X(UTIMES)   /* value */                                                                    \
	X(WRITE)    /* cell n, value */                                                            \
	X(TRUNCATE) /* before cell n */                                                            \
	X(SETX)	    /* attribute n, value; 0 removes it */

enum vsim_kind {
#define X(name) VSIM_##name,
	VSIM_STEPS(X)
#undef X
		VSIM_KIND_COUNT
};

struct vsim_object {
	fs_ino ino;
	uint32_t tag; /* 0: none */
	bool dir;
};

struct vsim_step {
	enum vsim_kind kind;
	struct vsim_object on, other;
	unsigned name, name2, n;
	uint64_t value;
	int err;
	uint64_t seen[VSIM_NAMES];
};

enum vsim_how { VSIM_PLAIN, VSIM_COMMIT, VSIM_VALIDATED };

struct vsim_event {
	enum vsim_how how;
	struct fsim_call *call; /* its times and result, and whether the store has committed it */
	struct vsim_step *steps;
	uint32_t count;
};

/* ---- sim_views.c ---- */
int vsim_make_first(struct fsim_worker *w);
void vsim_call(struct fsim_worker *w);
void vsim_last_call(struct fsim_worker *w);
void vsim_read_all(struct fsim_mount *m, struct fs *fs); /* from the last mount */

/* ---- sim_views_steps.c ---- */
int vsim_step_run(struct fs *fs, struct vsim_step *s); /* fills in its results; returns s->err */
const char *vsim_step_text(const struct vsim_step *s); /* in a static buffer */

/* ---- sim_views_judge.c ---- */
uint32_t vsim_tag_new(void);
void vsim_tag_seen(uint32_t tag, fs_ino ino);
/* Before the call is made, for its mount may die. Returns its copy of the steps, which stays. */
struct vsim_step *vsim_record(struct vsim_event e);
uint64_t vsim_judge(void); /* steps judged */

#endif
