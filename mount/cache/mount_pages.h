/* Keeps the kernel's pages and size of open files true (PAGES.md). */
#ifndef PAXFS_MOUNT_MOUNT_PAGES_H
#define PAXFS_MOUNT_MOUNT_PAGES_H

#include <stdatomic.h>

#include "mount/mount_internal.h"

#define MOUNT_FILLS 32u /* that are remembered for one file */

struct mount_range {
	uint64_t from, to; /* bytes, without @to; empty if they are equal */
};
#define MOUNT_WHOLE_FILE ((struct mount_range){0, UINT64_MAX})

static inline bool mount__ranges_overlap(struct mount_range a, struct mount_range b)
{
	return a.from < b.to && b.from < a.to;
}

/* A read or write of the store. Those that overlap run in order, unless both read. So do two writes
 * of which only one is guarded. */
struct mount_transfer {
	struct mount_range range;
	bool writes;
	bool buffered; /* the kernel has put the data into its pages already */
	bool guarded;  /* a write-back with a condition on the data version */
	TAILQ_ENTRY(mount_transfer) link;
};

/* An open file, for all its descriptors. It lives until its fibers have ended, too. */
struct mount_pages {
	struct mount *mount;
	struct mount_inode *inode; /* its `ino` is the node id */
	struct fs *fs;		   /* the live one, or a transaction's */
	fs_ino ino;		   /* in there */
	LIST_ENTRY(mount_pages) link;
	uint32_t opens, readers, mappers; /* all; for reading; for reading and writing */
	bool reads_pages;		  /* one of them was not direct */
	bool maps_directly;		  /* one of them was direct, and for reading */
	bool writes_in_parallel;	  /* one of them had FOPEN_PARALLEL_DIRECT_WRITES */
	bool contended;			  /* in a view: a reader and a writer have met */
	bool atime_due;			  /* -o strictatime: an open has kept the pages */
	bool lost_privileges;		  /* set-id bits or capabilities; until the next write */
	bool showed_capability;		  /* to a writer, which will remove it */
	uint32_t outsider;		  /* mount_caller.c: a user who is not in the group; or 0 */
	uint64_t changed;		  /* mount.pages.changes after its last change here */
	uint64_t tail;			  /* its page may be clean, with stores from here on; or 0 */
	uint64_t resizes;		  /* answers that set the kernel's size */
	struct env_timer imposed;	  /* runs for a moment after each of them */
	TAILQ_HEAD(, mount_transfer) transfers;
	uint32_t writes; /* among them */
	TAILQ_HEAD(, mount_transfer) unseen; /* writes that are done, but that a page may still miss */
	bool flushing;	 /* pending changes are on their way to the store */
	uint64_t flushes; /* that have begun */
	struct fiber_cond progress; /* of transfers, flushes, rounds or the watch */

	/* mount_refresh.c */
	struct mount_range stale; /* pages that miss a change, for the next round to drop */
	bool flush;		  /* the next round drops all pages, to write dirty ones back */
	bool dropping;		  /* this round drops pages that miss a change */
	bool outdated;		  /* until then, pages may miss a change that `version` includes */
	uint64_t asked, done;	  /* a fiber runs rounds while they differ */
	uint64_t discards;	  /* write-backs fail until `done` has reached this */
	int err;		  /* of the last round */
	struct fiber *refresher;
	_Atomic pid_t asker; /* the thread of this process that calls stat on the file; or 0 */
	_Atomic uint64_t raise_to; /* the size that a thread is about to give the kernel; or 0 */

	/* mount_write_back.c */
	uint32_t guarded; /* transfers */
	bool leading;	  /* one of them begins a series, and the others wait */
	uint64_t series;  /* the data version after the last leader; or 0 */

	/* mount_size.c */
	uint64_t grows_from; /* the kernel's size before the direct write under way; or 0 */
	uint64_t padding;    /* its size before the raise under way; or 0 */
	uint32_t cuts;	     /* while there are any, no buffered write begins */
	pid_t cutter;	     /* the thread of a program that has got a smaller size; or 0 */
	uint64_t buffered;   /* arrivals and answers of buffered writes: odd during one */

	/* After a crash, until all pages were dropped once: they have no copies. */
	bool inherited;
	uint64_t inherited_version; /* that they show; 0: unknown */

	/* mount_sync.c */
	uint32_t syncs; /* under way */
	bool sync_left; /* a signal has ended the wait for one, which may still run */
	int sync_err;	/* that the kernel would have reported at the next close */

	TAILQ_HEAD(, mount_answer) answers; /* whose callers may read the pages, or set the size */

	struct { /* mount_overtaken.c */
		struct mount_range last[MOUNT_FILLS];
		uint64_t count, at_answer, at_writer; /* now; at the last buffered write; at @writer */
		pid_t writer;			      /* the last thread that began a write */
	} fills;

	struct { /* mount_append.c */
		uint64_t size_peak;	   /* the largest `size_max` that has been lowered */
		unsigned at_end;	   /* lone appends at `size_max` since it was lowered */
		bool has_seen_flag;	   /* RWF_APPEND or RWF_NOAPPEND */
		pid_t unseen_thread;	   /* the last one that was in no write call, as after AIO */
		uint64_t serial, call_end; /* of the last split append */
		struct {		   /* the last write of a program */
			pid_t thread;
			uint64_t to, stored_to; /* its end for the kernel, or 0; in the file */
			uint64_t flushes;
			bool is_unchecked; /* it stayed pending, or ended inside the file */
			bool may_continue; /* it may be an append with more parts */
		} last;
	} append;

	struct mount_split {	 /* mount_parallel.c: a call that has more parts */
		pid_t thread;	 /* 0: there is none */
		uint64_t serial; /* the thread's finished writes */
		struct mount_range range;
		uint64_t idle_end_ns; /* it ends then, unless a write runs meanwhile */
	} split;
	TAILQ_HEAD(, mount_split_waiter) split_waiters;

	/* mount_keep.c */
	enum { WATCH_NONE, WATCH_YOUNG, WATCH_STARTING, WATCH_ON } watch;
	bool kept;	      /* the keeper's fiber exists */
	bool behind;	      /* the pause of an upgrade has put a refresh off */
	struct fiber *keeper; /* NULL until that fiber runs */
	uint64_t watch_ns;    /* when it became YOUNG, or STARTING */
	TAILQ_ENTRY(mount_pages) keep_link;
};

static inline bool mount__pages_in_view(const struct mount_pages *p)
{
	return p->fs != p->mount->fs;
}

/* The kernel keeps an old mtime, and has to ask before each read. Takes NULL. */
static inline bool mount__pages_held(const struct mount_pages *p)
{
	return p && (p->mappers > 0 || p->contended);
}

/* A drop that still runs has cleared `filled`. Takes NULL. */
static inline bool mount__pages_may_be_dirty(const struct mount_pages *p)
{
	return p && p->mappers > 0 && (p->inode->filled || p->asked != p->done);
}

/* ---- mount_pages.c ---- */
void mount__pages_init(struct mount *mt);
/* From a fiber, when @fs has no requests: closes its files, and ends their fibers. */
void mount__pages_stop(struct mount *mt, const struct fs *fs);
void mount__pages_release(struct mount *mt);
/* After a crash; neither waits. The first counts a descriptor of the live tree. The second refreshes
 * all open files, as if nothing were known about their pages and sizes. */
void mount__pages_inherit(struct mount *mt, fs_ino ino, int flags);
void mount__pages_doubt(struct mount *mt);
void mount__pages_reopen(struct mount *mt, fs_ino ino, int flags); /* only counts the descriptor */
void mount__pages_share(const struct mount_pages *p); /* their version, with a successor */
void mount__pages_imposed(struct mount_pages *p); /* a caller is about to set the kernel's size */
struct mount_pages *mount__pages_of(struct mount *mt, uint64_t id); /* NULL: it is not open */
/* From an operation: the same for an inode of its tree. Files of snapshots have none. */
struct mount_pages *mount__pages_here(fs_ino ino);

/* In these two, @changes is mount.pages.changes from before the caller read @a. Both may wait. */
/* Before the answer to OPEN or CREATE. Chooses in @fi whether the descriptor uses the pages. */
void mount__pages_open(fuse_req_t req, const struct fs_attr *a, uint64_t changes,
		       struct fuse_file_info *fi);
/* Before an answer with attributes. Only for MOUNT_ASKS_STAT, the mtime in @a stays true. */
enum mount_asks { MOUNT_ASKS_NAME, MOUNT_ASKS_STAT, MOUNT_ASKS_TO_READ };
int mount__pages_answer(fuse_req_t req, struct fs_attr *a, uint64_t changes, enum mount_asks asks);
void mount__pages_close(fs_ino ino, const struct fuse_file_info *fi);
void mount__pages_settle(struct mount_pages *p); /* frees it if nothing uses it any more */

/* This mount may have changed the file, and the kernel will raise its size to @end. */
void mount__pages_changed(struct mount_pages *p, uint64_t end);
void mount__pages_wrote_back(struct mount_pages *p, uint64_t end); /* the kernel has, up to there */
void mount__pages_may_shrink(struct mount_inode *e, uint64_t size); /* the kernel may take @size */
/* Before the answer to SETATTR, LINK or CREATE, which the kernel always takes. Unless it @truncates,
 * this waits, and puts the kernel's own size into @a. */
void mount__pages_impose(fuse_req_t req, struct fs_attr *a, bool truncates);
bool mount__pages_have_mode(const struct mount_inode *e, const struct fs_attr *a); /* and owners */

/* Waits for its turn. The caller ends the transfer after ERR_INTERRUPTED, too. */
int mount__transfer_begin(struct mount_pages *p, struct mount_transfer *t);
void mount__transfer_end(struct mount_pages *p, struct mount_transfer *t);
bool mount__transfer_crossed(const struct mount_transfer *t); /* by a later buffered write */

/* Around a truncation, fallocate or copy, so that the pages outside @stale stay. */
struct mount_change {
	struct mount_pages *pages; /* NULL: nobody can map the file, and all pages go */
	struct mount_transfer transfer;
	uint64_t writes;
};
int mount__change_begin(struct mount_change *c, fs_ino ino); /* as a transfer */
void mount__change_end(struct mount_change *c, struct mount_range stale);

/* ---- mount_refresh.c ---- */
void mount__refresh_mark(struct mount_pages *p, struct mount_range stale);
uint64_t mount__refresh_ask(struct mount_pages *p); /* over when `done` has reached the result */
void mount__pages_discard(struct mount_pages *p); /* drops all, and stores none; does not wait */
/* Returns when pages and size show every change that was made before the call. Takes any inode.
 * Never call it for a request whose pages the kernel has locked, nor while it truncates.
 * ERR_INTERRUPTED, errors of the store. */
int mount__pages_refresh(struct mount *mt, uint64_t id);
void mount__refresh_drain(
	struct mount_pages *p); /* waits for transfers that the kernel has queued */

/* ---- mount_sync.c ---- */
/* Returns when the store has all dirty pages. The thread @caller (0: unknown) has the file open,
 * and does not hold the kernel's lock of the inode. Errors as mount__pages_refresh. */
int mount__pages_write_back(struct mount_pages *p, pid_t caller);
void mount__sync_keep_error(struct mount_pages *p); /* after the handles have noted one */
/* Without file handles: tries to give the kernel new permissions by an own stat. May free @p. */
void mount__pages_stat(struct mount_pages *p, pid_t caller);
bool mount__is_own_call(fuse_req_t req); /* a thread of this process has caused it */
int mount__open_by_number(const struct mount *mt, fs_ino ino,
			  int flags); /* on a thread; or -errno */

/* ---- mount_size.c: from the refresher ---- */
void mount__size_raise(struct mount_pages *p, uint64_t size);
void mount__size_stat(struct mount_pages *p, bool cuts); /* gives permissions, and a smaller size */
/* From a truncation, before its answer: no raise that began earlier undoes it. */
void mount__size_cut(struct mount *mt, uint64_t id, uint64_t size);
/* The same place: gives the kernel a larger size, so that the answer brings no new one. */
void mount__size_grow(struct mount_pages *p, uint64_t size);
/* Before an answer gives @thread a smaller size; before a buffered write. Both may free @p. */
void mount__size_before_cut(struct mount_pages *p, pid_t thread);
void mount__size_before_write(struct mount_pages *p, pid_t thread);

/* ---- mount_answers.c: threads that must get on before the size rises ---- */
/* From an operation, before the answer after which its caller reads pages, or @sets the size. */
void mount__threads_note(struct mount_pages *p, bool sets);
void mount__threads_wait(struct mount_pages *p, pid_t caller); /* for all but @caller, or 0 */
void mount__thread_wait(struct mount_pages *p, pid_t thread); /* until it sleeps or has got on */
void mount__threads_close(struct mount_pages *p);

/* ---- mount_kernel.c ---- */
/* @thread waits for the attributes of a descriptor: is it known to be in lseek? May wait. */
bool mount__thread_seeks(struct mount_pages *p, pid_t thread);

/* ---- mount_overtaken.c: fills that miss a buffered write ---- */
void mount__overtaken_note_fill(struct mount_pages *p, struct mount_range range); /* at its answer */
void mount__overtaken_note_writer(struct mount_pages *p, pid_t thread); /* it is about to write */
bool mount__overtaken(const struct mount_pages *p, pid_t thread, struct mount_range range);
void mount__overtaken_drop(struct mount_pages *p, struct mount_range range); /* before the answer */

/* ---- mount_keep.c: watches for other mounts' changes ---- */
void mount__keep_new(struct mount *mt);
void mount__keep_free(struct mount *mt);
void mount__keep_soon(struct mount_pages *p);
int mount__keep_now(struct mount_pages *p); /* returns when the watch stands; ERR_INTERRUPTED */
void mount__keep_written(struct mount_pages *p); /* by this mount */
void mount__keep_end(struct mount_pages *p);
void mount__keep_resume(struct mount_pages *p); /* after a pause that has not saved */
void mount__keep_hurry(void *mount); /* starts those that would start soon */

/* ---- mount_io.c ---- */
void mount__read(fuse_req_t req, fuse_ino_t ino, size_t size, off_t offset,
		 struct fuse_file_info *fi);
void mount__write(fuse_req_t req, fuse_ino_t ino, const char *bytes, size_t size, off_t offset,
		  struct fuse_file_info *fi);

/* ---- mount_write_back.c: copies of the pages that programs can change through a mapping ---- */
/* The kernel fills @len bytes of pages with @data and then zeros. */
void mount__copies_fill(struct mount_pages *p, uint64_t offset, size_t len, struct slice data);
void mount__copies_drop(struct mount *mt, uint64_t node); /* the kernel has forgotten the inode */
void mount__copies_update(struct mount_pages *p, uint64_t offset, struct slice data);
/* If the page that @size ends in has data beyond it, marks it as stale and returns true. */
bool mount__copies_doubt_padding(struct mount_pages *p, uint64_t size);
/* Finds the bytes of @data that differ from their copies, from *@at on, which moves behind the last
 * extent or to the end. Bytes without a copy differ, unless their page's hash matches, or a
 * write in `unseen` covers them. Returns the number of extents. */
uint32_t mount__copies_diff(struct mount_pages *p, uint64_t offset, struct slice data, size_t *at,
			    struct fs_extent out[FS_EXTENTS_MAX]);
/* Puts into @out what the page at @offset was before programs changed it to @page. @stored is the
 * store's page, or NULL. False: that is unknown, and @out is @page. */
bool mount__copies_base(struct mount_pages *p, uint64_t offset, struct slice page,
			const struct slice *stored, uint8_t *out);
/* Of a @hole that has just been punched: the part whose pages have to go. */
struct mount_range mount__hole_stale(const struct mount_pages *p, struct mount_range hole);
/* Zeroes the rest in the kernel's pages and in their copies. Waits, but not inside a transfer. */
void mount__hole_clear(struct mount_pages *p, struct mount_range hole, struct mount_range stale);
int mount__write_back(struct mount_pages *p, struct fs_file *f, uint64_t offset, struct slice data);

#endif
