/* Shared inside mount/ only. */
#ifndef PAXFS_MOUNT_MOUNT_INTERNAL_H
#define PAXFS_MOUNT_MOUNT_INTERNAL_H

#include <fuse_lowlevel.h>
#include <pthread.h>
#include <uthash.h>

#include "base/block_cache.h"
#include "base/fiber_group.h"
#include "base/list.h"
#include "base/proc.h"
#include "base/trace.h"
#include "fs/fs.h"
#include "kv/kv.h"
#include "mount/cache/mount_answers.h"
#include "mount/cache/mount_hashes.h"
#include "mount/mount.h"
#include "mount/mount_features.h"
#include "net/loop.h"

#define MOUNT_REQUESTS_PER_POLL 32u		/* then other events get their turn */
#define MOUNT_SMALL_REQUEST	(16u * 1024u)	/* copied out of the large receive buffer */
#define MOUNT_LARGE_BUFFERS	4u		/* kept for reuse */
/* The kernel interrupts a request for any signal that its caller gets, also for one that the call would
 * survive on a disk (SIGSTOP, a handler with SA_RESTART). So a request goes on after it for as long as a
 * store that works needs at most; what ends then is answered with EINTR. */
#define MOUNT_PATIENCE_NS	(1 * NS_PER_S)
/* A timer's signal gets so many of these: more than a failover or a silent mount's claim takes. */
#define MOUNT_SIGNAL_ROUNDS	15u
#define MOUNT_LEAVE_NS		(3 * NS_PER_S) /* the end of a mount waits so long for the store */

#define MOUNT_DIR_NS NS_PER_S /* -o cache=close: the kernel keeps directories so long */

/* df and its like look at every mounted root: they must not hang where the store is away. */
#define MOUNT_ROOT_NS	  (1500 * NS_PER_MS)
#define MOUNT_ROOT_AGAIN_NS (100 * NS_PER_MS) /* the next looks, until there is an answer again */

#define MOUNT_STATS_MAX	  896u		/* bytes of mount__inodes_describe */
#define MOUNT_STATS_XATTR "paxfs.mount" /* of the root: that line; in no list of names */

struct mount_inval; /* mount_inval.c: dropping the kernel's cached pages, from a thread of its own */
struct mount_inodes; /* mount_inodes.c: which inodes the kernel knows, and what of them */

struct mount_view;   /* mount_views.h */

struct mount_root { /* mount_root.c */
	struct fs_attr last; /* what the store said last */
	bool old; /* the kernel was told that instead of an answer, and has had none since */
};

#define MOUNT_SYNC_FDS 256u
#define MOUNT_TOLD     65536u
struct mount_told { /* mount_attrs.c: from the last answer about an inode */
	uint64_t hash;	 /* of the attributes */
	uint64_t serial; /* of mount_answers, when the stage began; 0: earlier answers are taken */
	uint64_t due_ns; /* the next stage may begin */
	pid_t thread;	 /* that got it; 0: unknown */
	enum {
		TOLD_NEW,     /* calls from before the change may be under way */
		TOLD_SETTLED, /* this request may have been the last of them */
		TOLD_OFFERED, /* the kernel takes an answer when its caller runs */
		TOLD_TAKEN,
	} stage;
};

struct mount_backoff { /* mount_attrs.c: calls had to wait for timeouts */
	uint64_t end_ns;
	uint32_t waits;
};

struct mount_metrics { /* mount_metrics.c */
	struct exporter *exporter; /* of the option metrics=; or NULL */
	struct console_mount *console;
};

/* All threads of one pool may be waiting for work of another one. */
enum mount_pool {
	MOUNT_POOL_SYNCS,   /* they wait for refreshes */
	MOUNT_POOL_NOTICES, /* these and the next wait for pages that a write has locked */
	MOUNT_POOL_REPLIES,
	MOUNT_POOL_WRITES, /* such a write waits for them */
	MOUNT_POOL_PROC,   /* they wait for processes in exec */
	MOUNT_POOL_WALKS,  /* they wait for locks of directories */
	MOUNT_POOL_SEARCHES, /* of all processes; they wait as MOUNT_POOL_PROC does */
	MOUNT_POOLS
};

struct mount {
	const struct mount_config *cfg;
	bool handle_signals;
	void (*ready)(void *ctx, struct mount *mt);
	void *ready_ctx;

	struct loop *loop;
	struct kv_transport *transport;
	struct kv_client *client;
	struct fs_backend backend;
	struct fs *fs;
	fs_ino top; /* the root of each tree here: that of the store, or of -o subdir */
	struct fuse_session *session;
	bool mounted, inited, stopping, asked_to_stop;
	bool last_flush;   /* the drainer waits for pending changes */
	bool dropped;	   /* changes under claims were lost */
	bool closing;	   /* it closes the file system */
	bool several_cpus; /* a caller can run while the loop stays awake */
	uint64_t awake_end_ns;
	bool own_proc;	   /* /proc shows the pid namespace of this process */
	uint64_t device; /* st_dev, once mounted */
	pid_t watchdog;	 /* not positive: none */
	bool is_first;	 /* this server has answered INIT */
	bool is_reader;	 /* as in struct fs_options */
	bool local_locks; /* by the option, or because the store takes no locks from this key */
	struct mount_features features; /* from INIT on */
	struct loop_poll *poll;
	struct loop_async *stop_async;
	struct loop_signal *signals[4];
	struct mount_inval *pools[MOUNT_POOLS];
	struct mount_inodes *inodes;
	struct mount_dentries *dentries; /* mount_dentries.h */
	struct mount_notify *notify;	 /* mount_notify.h; NULL without that option */
	struct mount_forget *forget; /* mount_forget.c */
	struct mount_lock_user *lock_users; /* mount_locks.c */
	struct mount_fence *fence;	    /* mount_fence.h */
	struct mount_root root;
	uint32_t root_uid;     /* that the kernel has; the root has no mount_inode */
	bool shows_privileges; /* of all files: mount_privileges.c */
	struct mount_metrics metrics;
	struct { /* mount_pins.c */
		struct mount_pin *table;
		struct fiber_group watcher;
		uint64_t remount_ns; /* the last one; 0: never */
	} pins;
	struct { /* mount_full.c */
		struct fiber_group teller;
		uint64_t next_ns;
	} full;
	struct { /* mount_queue.c */
		LIST_HEAD(, queue_socket) sockets;
		struct queue_socket *listener; /* one of them, or NULL */
		struct env_timer tick;
		struct fs_stats seen;
		uint64_t steps; /* that the queue has made; only its changes count */
		uint64_t shrank_ns;
	} queue;
	const struct mount_kernel *kernel;
	struct mount_answers answers;
	struct { /* mount_attrs.c */
		struct mount_timed *timed;
		uint32_t running;		 /* those that still need a notice */
		struct mount_backoff backoff[2]; /* of files, of directories */
		struct env_timer sweep;
		struct mount_told told[MOUNT_TOLD]; /* by number; a collision costs a GETATTR */
	} attrs;
	struct { /* mount_names.c */
		struct mount_notes *notes; /* NULL: none so far */
		/* MOUNT_NAMES threads, or 0, that have got a name and may not have run since. They
		 * lie in memory that outlives the process. */
		pid_t *threads;
		uint64_t given, waits;
	} names;
	struct mount_keep *keep; /* mount_keep.c */
	struct { /* mount_pages.c */
		LIST_HEAD(, mount_pages) all;
		uint64_t changes;	/* of files, by this mount; see mount__pages_answer */
		uint32_t writes_waiting; /* for a refresh */
		bool no_handles;	/* this process may not open files by number */
		int sync_fds[MOUNT_SYNC_FDS]; /* mount_sync.c: guesses, by inode and caller */
	} pages;
	struct { /* mount_late.c */
		uint64_t serial;   /* of the last request */
		uint64_t forced;   /* pages written back, and releases: the kernel queues any number */
		uint64_t finished; /* write-backs */
		uint64_t lost;	   /* those that the mount's end has cut off */
		int mappers;
		int hold;     /* keeps the superblock while there are mappers; or -1 */
		bool wants_hold; /* the last thread was to take it */
		bool changing;	 /* a thread owns `hold` */
	} late;
	struct block_cache copies; /* this and the next: mount_write_back.c */
	struct mount_hashes hashes;
	struct mount_thread *threads; /* mount_threads.c */
	struct mount_calls *calls; /* mount_calls.h */
	struct mount_views *views; /* mount_views.h */

	struct handover_state *state;
	bool after_crash, predecessor_gone; /* mount_takeover.c */
	struct { /* mount_handles.c */
		struct mount_handle **chunks;
		uint32_t chunk_count;
		LIST_HEAD(, mount_handle) free;
		struct mount_marked *marked;
	} handles;
	struct { /* mount_requests.c */
		uint32_t *free; /* a stack */
		uint32_t free_count, count;
	} slots;
	struct { /* mount_pause.c */
		struct fiber_group fiber; /* one, or none */
		TAILQ_HEAD(, mount_request) parked;
		uint64_t awaited_ns; /* not 0: it serves until the calls from before have ended */
		bool parking, force;
	} pause;

	TAILQ_HEAD(, mount_request) requests; /* in flight */
	uint64_t request_count;
	struct fiber_cond drained; /* request_count has fallen to 0 */
	const struct mount_request *current; /* while libfuse reads it: valid when an operation begins */
	struct env_timer patience; /* with requests that were interrupted */
	struct fiber *connecting; /* opens the store; NULL before and after */
	struct fiber *starter; /* waits for INIT */
	struct fiber_group settler; /* one, or none: after a signal, it waits for late write-backs */
	struct fiber *drainer; /* ends the mount */
	struct env_timer hurry; /* interrupts what the drainer waits for */
	char *large[MOUNT_LARGE_BUFFERS];
	unsigned large_count;
	struct env_timer trim; /* returns free memory to the kernel */
	uint64_t trim_bytes;   /* of requests and reads since it was set */

	int err; /* of the start or the session */
	struct msg *msg;
};

struct mount_view_use { /* a fiber that works in a view */
	struct fiber *fiber;
	LIST_ENTRY(mount_view_use) link;
};

/* One FUSE request: a fiber and the bytes it reads its arguments from. */
struct mount_request {
	struct mount *mount;
	struct fiber *fiber;
	struct fuse_buf buf; /* mem owned */
	uint32_t slot;	     /* of the shared state */
	bool large;	     /* mem is one of the large buffers */
	uint32_t pretended;  /* the opcode of a replayer's request; else 0 */
	bool kills_setgid;   /* a SETXATTR, by the kernel's judgement of its caller */
	bool owner_is_old;   /* the kernel has judged this call by a former owner: mount_rights.c */
	uint32_t trusted_volume; /* its files may give privileges in this answer; or 0 */
	uint64_t serial;	 /* this and the next: mount_late.c */
	uint64_t writes_back;	 /* pages of this node; or 0 */
	uint64_t losses;	 /* of the fence, when it let this open pass */
	struct mount_view *view; /* NULL: the live tree */
	struct mount_view_use use;
	struct mount_answer *answer; /* in the record, during the operation; or NULL */
	uint64_t interrupted_ns; /* when the kernel said so; 0: it has not */
	unsigned signal_rounds;
	const struct fs_lock_wait *lock_wait; /* while it waits for a lock */
	bool waited;			      /* for that lock, in an earlier server */
	TAILQ_ENTRY(mount_request) link;
	struct trace trace; /* this and the rest: mount_calls.c */
	uint64_t read_bytes, written_bytes;
	bool found_dir;
};

/* From an operation: its request. */
static inline struct mount_request *mount__request(void)
{
	return container_of(fiber_trace(fiber_self()), struct mount_request, trace);
}

/* From an operation: the view that it works in, or NULL. */
static inline struct mount_view *mount__view(void)
{
	return mount__request()->view;
}

static inline bool mount__is_ending(const struct mount *mt)
{
	return mt->stopping || mt->settler.count > 0;
}

/* The kernel's node id of an inode of the live tree. */
static inline uint64_t mount__live_id(const struct mount *mt, fs_ino ino)
{
	return ino == mt->top ? FUSE_ROOT_ID : ino;
}

/* ---- mount_ops.c ---- */
extern const struct fuse_lowlevel_ops mount__ops;
/* The beginning of every request that may wait: an INTERRUPT of it, come or to come, reaches its
 * fiber. */
struct fs *mount__fs_of(fuse_req_t req);
struct fs *mount__fs(fuse_req_t req); /* the same file system, and nothing else */
void mount__stat_of(const struct mount *mt, const struct fs_attr *a, struct stat *st);
void mount__reply_entry_once(fuse_req_t req, const struct fs_attr *a); /* without timeouts */
unsigned mount__open_flags(int flags); /* FS_O_* */
void mount__reply_err(fuse_req_t req, int err); /* a code of base/err.h */
int mount__errno_told(fuse_req_t req,
		      int err); /* logs likewise, and leaves the reply to the caller */

void *mount__handle_object(const struct mount *mt, uint64_t fh); /* mount_handles.c */

static inline struct fs_file *mount__file_of(const struct fuse_file_info *fi)
{
	return mount__handle_object(mount__request()->mount, fi->fh);
}

/* ---- mount_flush.c ---- */
void mount__op_flush(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);
void mount__op_fsync(fuse_req_t req, fuse_ino_t ino, int datasync, struct fuse_file_info *fi);
void mount__op_fsyncdir(fuse_req_t req, fuse_ino_t ino, int datasync, struct fuse_file_info *fi);
void mount__dropped(void *mount, int err, fs_ino ino, const char *name);
void mount__flushing(void *mount, fs_ino ino, enum fs_flush_event event, int err);
void mount__flush_last(struct mount *mt); /* from the drainer; a loss goes to mt->err */
bool mount__outlasts_signal(struct mount_request *r); /* asked after each MOUNT_PATIENCE_NS */

/* ---- mount_queue.c: waiting for changes that are not durable yet ---- */
bool mount__queues(const struct mount *mt);		/* cache=fsync or cache=close */
uint64_t mount__queue_lost(struct mount *mt);		/* changes, since the mount began */
int mount__queue_syncfs(const struct mount_request *r); /* returns an errno */
/* Before the answer to STATFS. True: umount(8) asks, and must get an error. It then looks up the
 * mount's type, and so finds the unmount helper. */
bool mount__queue_statfs(const struct mount_request *r);
void mount__queue_listen(struct mount *mt);
void mount__queue_settle(struct mount *mt); /* from the settler */
void mount__queue_ending(struct mount *mt); /* these three: from the drainer */
void mount__queue_await_stall(struct mount *mt, uint64_t stall_ns); /* or an empty queue */
void mount__queue_ended(struct mount *mt);

/* ---- mount_attrs.c: attributes that the kernel keeps ---- */
#define MOUNT_KEPT_NS (20 * NS_PER_MS) /* the timeout of attributes and names */
uint64_t mount__timeout_end_ns(const struct mount *mt); /* of one that has begun by now */
/* Only these two wait, for the end of a timeout. The first precedes a change whose answer has the
 * inode's attributes, so that they need not grow old in the second. True: it has waited. */
void mount__attrs_before_change(struct mount *mt, fs_ino ino);
bool mount__attrs_before_answer(struct mount *mt, const struct fs_attr *a);
/* Right before an answer with attributes: its timeout in the live tree. */
uint64_t mount__attrs_timeout_ns(struct mount *mt, const struct fs_attr *a);
void mount__attrs_expire(void *mount, fs_ino ino);
void mount__attrs_expire_place(struct mount *mt, uint16_t place);
void mount__attrs_expire_all(struct mount *mt);

/* ---- mount_names.c: names of directories that the kernel keeps ---- */
#define MOUNT_NAMES 256u
struct mount_name {
	fs_ino parent;
	const char *name; /* borrowed */
};
/* Last before LOOKUP or GETATTR answers with @a: waits for wrong names. 0 or ERR_INTERRUPTED. */
int mount__names_gate(struct mount *mt, const struct fs_attr *a);
/* Right before an answer with an entry, whose reference is counted: its timeout in the live tree. */
uint64_t mount__names_timeout_ns(struct mount *mt, const struct fs_attr *a);
/* Right before the answer to a successful RENAME; or to RMDIR, with a zeroed @to. */
void mount__names_moved(struct mount *mt, struct mount_name from, struct mount_name to, bool exchange);
void mount__names_taken(struct mount *mt, uint64_t asked); /* the caller of that request has run */
bool mount__names_sweep(struct mount *mt); /* ends notes that have timed out; true: some remain */
void mount__names_free(struct mount *mt);

/* ---- mount_full.c ---- */
void mount__advise_on_space(struct mount *mt, struct msg *m); /* adds which snapshots to delete */
void mount__tell_full(struct mount *mt); /* a change got ERR_NOSPACE; never waits */
void mount__full_stop(struct mount *mt); /* from the drainer */

/* ---- mount_metrics.c ---- */
int mount__metrics_start(struct mount *mt);
void mount__metrics_stop(struct mount *mt); /* from a fiber, once the loop has run */

/* ---- mount_xattr.c ---- */
void mount__setxattr(fuse_req_t req, fuse_ino_t ino, const char *name, const char *value,
		     size_t size, int flags);
void mount__getxattr(fuse_req_t req, fuse_ino_t ino, const char *name, size_t size);
void mount__listxattr(fuse_req_t req, fuse_ino_t ino, size_t size);
void mount__removexattr(fuse_req_t req, fuse_ino_t ino, const char *name);

/* ---- mount_init.c ---- */
void mount__ops_init(void *userdata, struct fuse_conn_info *conn);
void mount__init_again(struct mount *mt); /* a successor gives libfuse the first request */
void mount__shorten_setxattr(struct mount_request *r); /* before libfuse reads any request */

/* ---- mount_watchdog.c ---- */
void mount__watchdog_start(struct mount *mt);  /* on the loop's thread; only if that file opens */
void mount__watchdog_stop(const struct mount *mt);

/* ---- mount_point.c ---- */
bool mount__is_at(const struct mount *mt, int dir, const char *path); /* sends no request */
void mount__unmount(struct mount *mt); /* if it is mounted; never another mount in its place */

/* ---- mount_dirs.c ---- */
void mount__opendir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);
void mount__readdir(fuse_req_t req, fuse_ino_t ino, size_t size, off_t offset,
		    struct fuse_file_info *fi);
void mount__releasedir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);
void mount__dir_abandon(struct mount *mt, uint64_t fh); /* of a view that has ended */
struct open_dir *mount__dir_new(struct fs_file *file, int flags); /* takes @file; NULL: the root */

/* ---- mount_session.c, mount_connect.c ---- */
void mount__begin_stop(struct mount *mt);
/* These set mt->msg. The first two: from a fiber. */
int mount__connect(struct mount *mt, bool session); /* opens the client and the file system */
int mount__connect_first(struct mount *mt);	    /* and finds the root of a new mount */
int mount__session_inherit(struct mount *mt, int fuse_fd); /* takes it, and repeats INIT */
int mount__session_serve(struct mount *mt);		   /* begins to read requests */

/* ---- mount_requests.c ---- */
void mount__requests_init(struct mount *mt);
void mount__requests_release(struct mount *mt);
void mount__requests_read(void *mount); /* /dev/fuse is readable */
/* Copies @bytes, and takes @slot. */
struct mount_request *mount__request_new(struct mount *mt, uint32_t slot, struct slice bytes);
void mount__request_start(struct mount_request *r); /* takes it */
/* Does the kernel wait for the answer? If it has sent an INTERRUPT, it now sends that again. */
bool mount__request_awaited(const struct mount *mt, uint64_t unique);
struct fuse_in_header *mount__slot_request(const struct mount *mt, uint32_t slot);
void mount__slots_adopt(struct mount *mt); /* a predecessor's; those in use stay so */
bool mount__slot_receive(struct mount *mt); /* reads a request only into a slot; false: none */
void mount__slot_free(struct mount *mt, uint32_t slot);
void mount__trim_soon(struct mount *mt); /* much memory has become free */
void mount__interrupted(struct mount *mt, struct fiber *fiber); /* by the kernel: that request */

/* ---- mount_data.c ---- */
void mount__fallocate(fuse_req_t req, fuse_ino_t ino, int mode, off_t offset, off_t length,
		      struct fuse_file_info *fi);
void mount__lseek(fuse_req_t req, fuse_ino_t ino, off_t offset, int whence, struct fuse_file_info *fi);
void mount__copy_file_range(fuse_req_t req, fuse_ino_t ino_in, off_t off_in,
			    struct fuse_file_info *fi_in, fuse_ino_t ino_out, off_t off_out,
			    struct fuse_file_info *fi_out, size_t len, int flags);
size_t mount__copy_len(size_t len); /* how much of it one answer can tell */

/* ---- mount_root.c: the root, also while the store is silent ---- */
int mount__root_begin(struct mount *mt);		 /* finds it; sets mt->msg */
int mount__root_path(struct mount *mt, struct buf *out); /* from an operation: SUBDIR_XATTR */
/* As fs_stat; after MOUNT_ROOT_NS without an answer it is what was so before. */
int mount__root_stat(struct mount *mt, struct fs_attr *a);
/* Around what is looked for in directory @ino: has the kernel let the caller into the root by old
 * permissions? Then @seen has them, and ERR_STALE makes it look again if they are others now. */
bool mount__root_is_old(const struct mount *mt, fs_ino ino, struct fs_attr *seen);
int mount__root_recheck(struct mount *mt, const struct fs_attr *seen);

/* A positive errno for a code of base/err.h. */
int mount__errno(int err);

/* ---- mount_locks.c ---- */
void mount__op_getlk(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, struct flock *l);
void mount__op_setlk(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, struct flock *l,
		     int sleep);
void mount__op_flock(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, int op);
/* What a FLUSH, or a RELEASE, gives up. The first one also replies, with the code @answer. */
void mount__locks_flush(fuse_req_t req, fuse_ino_t ino, const struct fuse_file_info *fi, int answer);
void mount__locks_release(fuse_req_t req, fuse_ino_t ino, const struct fuse_file_info *fi);
void mount__locks_drop(struct mount *mt, const struct fs *fs); /* before a view is freed */
void mount__shut_out(void *mount, fs_ino ino, uint64_t session); /* as in struct fs_options */
void mount__locks_free(struct mount *mt);

/* ---- mount_inval.c ---- */
int mount__inval_new(struct mount *mt, struct mount_inval **out);
/* Takes no more; from then on threads that the kernel holds are waited for: free its side first when
 * there are any. */
bool mount__inval_busy(struct mount_inval *iv);
void mount__inval_free(struct mount_inval *iv); /* joins the threads; takes NULL */
/* From a fiber: runs @work on such a thread and waits for it, interrupted or not. */
void mount__inval_wait(struct mount_inval *iv, void (*work)(void *ctx), void *ctx);
/* Runs @work on such a thread, then @done on the loop; unless the mount ends before that. Both borrow
 * @ctx. */
void mount__inval_run(struct mount_inval *iv, void (*work)(void *ctx), void (*done)(void *ctx),
		      void *ctx);

/* Work on such a thread that a fiber may stop waiting for. It is the first member of a zeroed
 * allocation, which is freed when the work has ended, and its starter and all joiners have left it. */
struct mount_job {
	struct mount *mount;
	struct mount_inval *pool;
	void (*work)(struct mount_job *job);
	void (*release)(struct mount_job *job); /* frees what it owns; or NULL */
	_Atomic pid_t thread;			/* 0: it has not begun */
	uint32_t users;
	bool done;
	struct fiber_cond ended;
};
void mount__job_start(struct mount_inval *iv, struct mount_job *job,
		      void (*work)(struct mount_job *job));
void mount__job_join(struct mount_job *job);
bool mount__job_wait(struct mount_job *job, uint64_t ns); /* true: it is done. 0: no limit */
/* For work in /proc, which counts @steps up; NULL if it has only one. No signal ends this wait, nor
 * does slow progress. False: the thread has been blocked in one step for 5 s. */
bool mount__job_await(struct mount_job *job, const _Atomic uint64_t *steps);
void mount__job_leave(struct mount_job *job);
char mount__job_state(const struct mount_job *job); /* of its thread, as in proc(5); 0: unknown */

/* ---- mount_inodes.c: what the kernel knows ---- */

/* One that the kernel has a reference to, or that is open. */
struct mount_inode {
	fs_ino ino;
	uint64_t lookups; /* how often it was given to the kernel, less what came back */
	/* Of a regular file (mount_pages.h): */
	struct mount_pages *pages; /* while it is open */
	uint64_t version; /* the kernel's pages show this data version or later ones; 0: unknown */
	uint64_t size_min, size_max; /* the kernel's size lies between them */
	uint64_t append_min;	     /* the kernel starts no append before this offset */
	union {
		int64_t mtime_ns; /* that the kernel has */
		struct {	  /* of a directory instead (mount_names.c) */
			uint32_t name_hash; /* of the name that LOOKUP last found; 0: none */
			uint32_t settled_s; /* its name gets no timeout before this time */
		};
	};
	uint32_t mode, uid, gid;     /* that the kernel has; mode 0: unknown. Any type has `uid` */
	bool filled;	  /* the kernel may have pages */
	bool uncopied;	  /* some were filled while nobody could change them through a mapping */
	bool of_view;	  /* it is part of a mount_node */
	TAILQ_ENTRY(mount_inode) link; /* the last used first */
	UT_hash_handle hh;
};
struct mount_inodes *mount__inodes_new(void);
void mount__inodes_free(struct mount_inodes *v); /* takes NULL */
struct mount_inode *mount__inode_find(struct mount_inodes *v, fs_ino ino); /* counts as a use; or NULL */
struct mount_inode *mount__inode_get(struct mount_inodes *v, fs_ino ino);  /* the same, or a new one */
void mount__inode_add(struct mount_inodes *v, struct mount_inode *e); /* a new one; takes it */
void mount__inodes_doubt(struct mount_inodes *v); /* the pages of every file may be wrong */
void mount__inodes_inherit(struct mount_inodes *v); /* the kernel may have pages of unknown ones */
/* Frees it when nothing keeps it any more: neither the kernel nor an open file. */
void mount__inode_settle(struct mount_inodes *v, struct mount_inode *e);
/* Before an answer gives it to the kernel (the root excepted, which it has for ever), and when it came
 * back @count times. */
void mount__inode_given(struct mount_inodes *v, fs_ino ino);
bool mount__inode_back(struct mount_inodes *v, fs_ino ino, uint64_t count); /* true: the last time */
uint64_t mount__inodes_count(const struct mount_inodes *v);
uint64_t mount__inodes_bytes(const struct mount_inodes *v); /* of memory for all of them */
/* Up to @max of those that were not used for the longest time; they count as used now. */
uint32_t mount__inodes_oldest(struct mount_inodes *v, fs_ino *out, uint32_t max);

/* ---- mount_forget.c: a limit on them ---- */

struct mount_forget; /* NULL: none yet */
void mount__forget_new(struct mount *mt); /* at INIT */
/* One more may have come. Never waits. */
void mount__forget_check(struct mount_forget *f);
void mount__forget_stop(struct mount_forget *f); /* takes NULL */
void mount__forget_free(struct mount_forget *f); /* after mount__inval_free; takes NULL */
/* One line: what is known, its memory, the limit, what the kernel was asked to forget. */
void mount__inodes_describe(const struct mount *mt, char *out, size_t size);

/* ---- mount_caller.c ---- */
pid_t mount__caller_thread(const struct mount_request *r); /* in /proc; 0: it has none there */

static inline pid_t mount__caller_pid(void) /* from an operation */
{
	return mount__caller_thread(mount__request());
}

enum mount_powers {
	POWERS_HIDDEN,	  /* /proc shows neither groups nor capabilities of the call */
	POWERS_ELSEWHERE, /* in another user namespace, capabilities count only for some inodes */
	POWERS_KNOWN,
};
/* These three: from an operation. Appends to the empty @groups, which may be NULL. */
enum mount_powers mount__caller_powers(uint64_t *capabilities, struct buf *groups);
bool mount__caller_is_admin(void);
bool mount__caller_keeps_setgid(void *ctx, uint32_t gid); /* @ctx: the request of a SETXATTR */
/* These are false for a caller that /proc does not show. */
bool mount__caller_survives(const struct mount_request *r); /* it is neither killed nor exiting */
bool mount__caller_is_killed(const struct mount_request *r);
bool mount__caller_goes_on(const struct mount_request *r); /* no signal asks it to end or stop */
bool mount__caller_name(const struct mount_request *r, char name[PROC_NAME_SIZE]);
/* Whether the caller of a write may leave set-id bits as they are; and who it is, if not. */
struct mount_caller {
	fuse_req_t req;
	struct fs_writer writer;
};
void mount__caller_sets(fuse_req_t req, fs_ino ino, unsigned set); /* at each SETATTR */
/* NULL: it may. Else @c is filled, and lives as long as the request's operation. */
const struct fs_writer *mount__writer(struct mount_caller *c, fuse_req_t req,
				      const struct fuse_file_info *fi);

#endif
