/* The files that backups go to and come from. "-" is standard input or output. */
#ifndef PAXFS_TOOLS_BACKUP_ARCHIVE_FILES_H
#define PAXFS_TOOLS_BACKUP_ARCHIVE_FILES_H

#include "base/msg.h"
#include "base/slice.h"
#include "net/loop.h"
#include "tools/backup/backup.h"

/* Prepares @f for backup_open; @path is borrowed. A pipe is copied to a file in $TMPDIR first, and so
 * are the plain bytes of a compressed archive without locators. ERR_CORRUPT if such an input does
 * not begin as an archive, unless the caller is @tolerant. Close @f only after a success. */
int archive_input_open(const char *path, bool tolerant, struct backup_file *f, struct msg *m);
void archive_input_close(struct backup_file *f);

int backup_write_all(int fd, const uint8_t *p, size_t len); /* 0 or an errno */
const char *archive_name_promises(const char *path); /* the compression that its end names, or NULL */

/* A file gets its name only when it is complete and durable, and never replaces one. A thread writes,
 * so that a slow reader does not stop the loop, and with it the session. */
struct archive_output;

/* @path is borrowed. @compression: "gzip", "zstd" or NULL. From now on, nothing that the program prints
 * goes into the archive: standard output yields to standard error, and that to /dev/null. */
int archive_output_open(const char *path, const char *compression, struct archive_output **out,
			struct msg *m);
int archive_output_scratch(const struct archive_output *o); /* an empty file without a name; borrowed */
/* These are for a fiber of @loop. ERR_INTERRUPTED, ERR_IO. A write of no bytes ends a frame. */
int archive_output_begin(struct archive_output *o, struct loop *loop, struct msg *m);
int archive_output_write(void *output, struct slice data, struct msg *m);
int archive_output_commit(struct archive_output *o, struct msg *m);
void archive_output_free(struct archive_output *o); /* removes an incomplete file; takes NULL */

#endif
