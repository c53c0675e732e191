/* The client's end of mount/control_protocol.h, for paxfs.c and `paxfs txn`. It is not installed.
 * Errors are those of base/err.h, and set `why`. */
#ifndef PAXFS_LIBPAXFS_CONTROL_CLIENT_H
#define PAXFS_LIBPAXFS_CONTROL_CLIENT_H

#include <stdint.h>
#include <time.h>

#include "base/mono_clock.h"
#include "base/msg.h"

#define CHANNEL_ID_SIZE 24u

/* @fields follows the word @kind; it is borrowed, and may be cut up with channel_field(). The kind
 * "waiting" is not the mount's: it follows any signal. */
typedef void channel_record_fn(void *ctx, const char *kind, char *fields);
const char *channel_field(char **fields); /* "" behind the last */

struct channel_request {
	const char *verb, *argument;
	channel_record_fn *fn;
	void *ctx;
	bool sent;
	unsigned signals; /* for `gives_up`; begins as 0 */
};

struct channel {
	const char *place; /* the mount point, for messages; borrowed */
	int fd;
	char *records;	  /* NULL: it is closed */
	bool by_ioctl;	  /* the file is open only for reading */
	bool is_hopeless; /* the mount has said that the last conflict would recur */
	struct msg cause; /* of that conflict; or empty */
	bool cut_short;	  /* a request has not ended, so no other can follow */
	struct msg why;	  /* of the last request that failed */
	/* Asked before a request and before each read. NULL: signals end nothing. */
	bool (*gives_up)(const struct channel *c, struct channel_request *r);
};

/* openat(), but never interrupted, inherited by exec, or a standard stream. -errno on failure. */
int channel_open_fd(int dir, const char *path, int flags);

/* Opens the control file; for reading only if its mount is read-only. -errno on failure. */
int channel_open_file(int dir, const char *path);
/* @fd, the open control file, belongs to @c from now on. Close @c after a failure, too. */
int channel_start(struct channel *c, int fd, const char *place);
void channel_close(struct channel *c); /* takes a zeroed one */

/* Sends "@verb @argument", and gives all records but the last to @fn, which may be NULL. Returns
 * the mount's error, ERR_INTERRUPTED if it gives up, or ERR_CLOSED if the mount stops answering. In
 * these two cases, a commit that may have reached the mount returns ERR_OUTCOME. */
int channel_ask(struct channel *c, const char *verb, const char *argument, channel_record_fn *fn,
		void *ctx);

enum channel_mode { CHANNEL_PLAIN, CHANNEL_RESERVE, CHANNEL_READ_ONLY };
/* @id is "" after a failure. ERR_UNSUPPORTED: the mount lacks the mode. */
int channel_begin(struct channel *c, enum channel_mode mode, bool held, const char *label,
		  char id[CHANNEL_ID_SIZE]);
int channel_touch(struct channel *c, const char *id);
/* Aborts the view @id, if there is one, and keeps `why`. Closing the channel would abort it too,
 * but in the background. */
void channel_discard(struct channel *c, const char *id);

/* How long to wait after the failure of run number @tries, which began at @began_ns. */
struct timespec channel_back_off(unsigned tries, uint64_t began_ns);

#endif
