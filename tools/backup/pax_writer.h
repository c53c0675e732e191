/* Writes a tar archive in the pax format. */
#ifndef PAXFS_TOOLS_BACKUP_PAX_WRITER_H
#define PAXFS_TOOLS_BACKUP_PAX_WRITER_H

#include "base/msg.h"
#include "base/slice.h"

struct pax_writer;

/* ERR_UNSUPPORTED without libarchive. All bytes go to @write, without @gzip at once. Its first error
 * is the result of all later calls. */
int pax_open(int (*write)(void *ctx, struct slice data, struct msg *m), void *ctx, bool gzip,
	     struct pax_writer **out, struct msg *m);
/* Adds a file of mode 0600, dated now. pax_finish() returns any error. */
void pax_add_file(struct pax_writer *p, const char *path, struct slice content);
int pax_finish(struct pax_writer *p, struct msg *m);
void pax_free(struct pax_writer *p); /* writes nothing more; takes NULL */

#endif
