/* Appends that the kernel hides or splits (APPENDS.md). */
#ifndef PAXFS_MOUNT_MOUNT_APPEND_H
#define PAXFS_MOUNT_MOUNT_APPEND_H

#include "base/proc.h"
#include "mount/cache/mount_pages.h"

#ifndef RWF_NOAPPEND
#define RWF_NOAPPEND 0x20 /* from Linux 6.9 on */
#endif

/* ---- mount_append.c ---- */

struct mount_part { /* a WRITE of a program */
	struct mount_range range;
	const void *bytes; /* borrowed */
	pid_t thread;	   /* 0: unknown */
	bool buffered;
};

/* A direct request ends when it has WRITE_SIZE_MAX of whole pages, and each of the call's @buffers
 * can waste two. A buffered one can end anywhere. */
bool mount__part_may_be_cut(const struct mount_part *w, uint64_t buffers);

/* Stores @w as its system call asks. @t is its running transfer, which grows to the whole file if
 * @w turns out to be an append. Changes @how. Results as fs_write_how. */
int mount__append_store(struct mount_pages *p, struct mount_transfer *t, struct fs_file *f,
			const struct mount_part *w, struct fs_write_how *how, uint64_t *end);

/* ---- mount_write_call.c: the write call in which a thread sleeps ---- */

#define MOUNT_HEAD_SIZE 4096u

struct mount_write_call {
	int fd;
	unsigned flag; /* RWF_APPEND, RWF_NOAPPEND or 0 */
	uint64_t buffers;
	uint64_t vector; /* its address in the caller; 0: the call has none */
	uint64_t bytes;	 /* 0: unknown */
	/* Only mount__write_call_read sets these, and the bytes of a vector: */
	uint64_t serial; /* the thread's finished writes */
	uint64_t ino;	 /* with a flag, or more bytes than the part: st_ino of the descriptor */
	bool has_head;	 /* with a flag: the call's data begins as the part does */
};

/* False: @call is no write. */
bool mount__write_call_of(const struct proc_call *call, struct mount_write_call *out);
/* Both may wait. ERR_NOT_FOUND: /proc shows no write call of the part's thread. ERR_INTERRUPTED.
 * The first runs on the loop, so the thread must be known to wait for the answer. */
int mount__write_call_peek(struct mount *mt, const struct mount_part *w, struct mount_write_call *out);
int mount__write_call_read(struct mount *mt, const struct mount_part *w, struct mount_write_call *out);

#endif
