/* Writes a .tar.gz of plain files (POSIX ustar). libarchive would load libxml2 and ICU into every
 * command; zlib is there already. */
#ifndef PAXFS_TOOLS_OUTPUT_TARBALL_H
#define PAXFS_TOOLS_OUTPUT_TARBALL_H

#include "base/slice.h"

#define TARBALL_NAME_SIZE 100u

struct tarball {
	const char *path; /* borrowed */
	struct gzFile_s *file;
	int error; /* errno of the first write that failed */
};

/* These return 0 or an errno. */
int tarball_create(struct tarball *t, const char *path); /* with mode 0600; EEXIST */
int tarball_finish(struct tarball *t);			 /* deletes the file after any error */

void tarball_add(struct tarball *t, const char *name, struct slice content);

#endif
