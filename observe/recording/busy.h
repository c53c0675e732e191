/* The busiest directories of a mount, and their paths, in fixed memory. Pure; zero-initialise. */
#ifndef PAXFS_OBSERVE_RECORDING_BUSY_H
#define PAXFS_OBSERVE_RECORDING_BUSY_H

#include "observe/recording/digest.h"

#define BUSY_SETS 1024u
#define BUSY_WAYS 4u
#define BUSY_DIRS (2 * DIGEST_DIRS_MAX)

struct busy_name {
	uint64_t ino, parent, used;
	bool is_dir;
	char name[71]; /* a longer one ends in "..." */
};

struct busy {
	uint64_t root, uses;
	/* Space-Saving (Metwally, Agrawal, El Abbadi 2005): a directory that has more than one in
	 * BUSY_DIRS of the calls is here. Its load counts since it came, so it is never too high. */
	struct busy_dir {
		uint64_t ino, weight;
		struct digest_load load;
	} dirs[BUSY_DIRS];
	struct busy_name names[BUSY_SETS][BUSY_WAYS];
};

void busy_learn(struct busy *b, uint64_t ino, uint64_t parent, const char *name, bool is_dir);
const struct busy_name *busy_find(struct busy *b, uint64_t ino); /* counts as a use; or NULL */
/* Of @ino, or of @name in it. Begins with "..." where memory or room ends. */
void busy_path(struct busy *b, uint64_t ino, const char *name, char out[TRACE_PATH_SIZE]);

void busy_count(struct busy *b, uint64_t dir, const struct digest_load *call);
void busy_take(struct busy *b, struct digest *g); /* fills g->dirs, and starts anew */

#endif
