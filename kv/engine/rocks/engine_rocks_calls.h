/* The calls of the C library by which RocksDB takes disk space. The program defines them itself, so
 * the shared library calls these. Each one calls the C library, and asks a handler after ENOSPC or
 * EDQUOT. All other code of the process calls them, too. A thread can also keep RocksDB from reading
 * or deleting files, where RocksDB has no option for that. */
#ifndef PAXFS_KV_ENGINE_ROCKS_CALLS_H
#define PAXFS_KV_ENGINE_ROCKS_CALLS_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "kv/engine/engine_blobs.h"

struct rocks_call {
	ssize_t (*run)(const struct rocks_call *c); /* makes the call again; -1 with errno */
	const char *path;			    /* NULL: the call names @fd */
	int fd;
	bool syncs;	  /* it must not be repeated: the kernel may have dropped the data */
	const void *data; /* of a write; of a rename: the old path */
	size_t len;	  /* of a write */
	off_t at;
	int flags;
	mode_t mode;
};

/* The result of @handler, with its errno, becomes the result of a call that found no space. */
void rocks__calls_handle(ssize_t (*handler)(const struct rocks_call *c));
bool rocks__lacks_space(ssize_t result); /* of a call; reads errno */
int rocks__plain_fsync(int fd);		 /* asks no handler */

typedef ssize_t rocks_run(const struct rocks_call *c);

struct rocks_watcher { /* hears of the calls of the whole process, also in signal handlers */
	void (*created)(const char *path, int fd);
	void (*renamed)(const char *to);
	void (*synced)(int fd);
	ssize_t (*write)(const struct rocks_call *c, rocks_run *run); /* @run makes the call */
};
void rocks__calls_watch(const struct rocks_watcher *w); /* borrows @w for good */

/* Before and after this thread opens a database; @has_read: it has also read from a table. Returns
 * NULL, or a call that the open has made past its hook, or whose hook no library can find. */
void rocks__hooks_await(void);
const char *rocks__hook_missed(bool has_read);

bool rocks__thread_compacts(void); /* the caller is a compaction thread of RocksDB */
/* Bytes that the flush thread of RocksDB has written so far, for all engines of the process. */
uint64_t rocks__flush_written(void);

enum rocks_reads { /* what pread() does in the calling thread */
	ROCKS_READS_ALL,
	ROCKS_READS_TABLES, /* a read of a value in a blob file is refused */
	ROCKS_READS_NONE,   /* such a read succeeds but fills nothing; a read of a table is refused */
};
void rocks__thread_reads(enum rocks_reads reads);
bool rocks__thread_was_refused(void);	    /* a read, with EIO, since the last call of that */
unsigned rocks__thread_failed_reads(void);  /* so far; without the refused ones */
void rocks__thread_keeps_files(bool keeps); /* its unlink() then fails with EROFS */

/* While a thread probes, its pread() fails unless the kernel has the data, and its open() fails. */
void rocks__thread_probes(bool on);
bool rocks__thread_missed(void);	/* such a call has failed since the last call of that */
uint64_t rocks__thread_waited_ns(void); /* as engine_waited_ns */

#endif
