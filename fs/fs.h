/* A POSIX file system on transactions (see README.md). Fiber code: every call may block
 * the calling fiber on requests, none blocks the thread. Each call is one atomic, linearizable
 * operation unless its comment says otherwise. Errors are base/err.h codes.
 *
 * These calls check no permissions: the kernel does (default_permissions). rights/fs_caller.h and
 * rights/file_call.h have the calls that check.
 */
#ifndef PAXFS_FS_FS_H
#define PAXFS_FS_FS_H

#include <stdint.h>
#include <time.h>

#include "base/buf.h"
#include "base/env.h"
#include "base/fiber.h"
#include "base/limits.h"
#include "base/msg.h"
#include "base/volume_id.h"
#include "txn/txn.h"

typedef uint64_t fs_ino;
#define FS_ROOT_INO 1ull /* place 0, number 1 */

/* What programs see as st_ino and d_ino, and what people are told: without place and volume. One
 * counter gives these numbers out, so they are unique, and below 2^32 until it has come that far.
 */
#define FS_NUMBER_BITS	48
#define FS_COUNTER_MASK ((1ull << FS_NUMBER_BITS) - 1)

/* Version 3 of the file system adds this to the counter (README.md, "Where stripes lie"). */
#define FS_COUNTER_STEP (1ull << 35)

static inline uint64_t fs_counter_of(uint64_t number)
{
	return volume_strip(number) & FS_COUNTER_MASK;
}

static inline uint64_t fs_ino_shown(fs_ino ino)
{
	uint64_t counter = fs_counter_of(ino);

	return counter < FS_COUNTER_STEP ? counter : counter - FS_COUNTER_STEP;
}

struct fs;

/* What the file system stands on. kv_client gives the real one, tests an in-memory one. */
struct fs_backend {
	struct txn_executor *executor;
	/* [from, *end) belongs to one group; empty end: to the end of the key space */
	void (*range)(void *ctx, struct slice from, struct slice *end);
	/* The group of a key, for `where`; the text is for people. */
	uint32_t (*group_of)(void *ctx, struct slice key);
	/* Bytes: in all, free, and free in the fullest place. From a fiber. NULL: without end. */
	int (*space)(void *ctx, uint64_t *total, uint64_t *free, uint64_t *least);
	/* kv_client_claims and kv_client_weigh. Both NULL: no file spreads, and no call expects any. */
	int (*probe)(void *ctx, uint32_t group,
		     void (*claim)(void *arg, const struct txn_claim *k, bool wanted), void *arg);
	int (*weigh)(void *ctx, uint16_t place, uint64_t *bytes);
	bool (*is_wide)(void *ctx); /* has the store more nodes than copies? NULL: no */
	/* Blocks the fiber until the version of @key is not @version (0: absent), and puts it into
	 * *now; or until @wait_ns passed (ERR_TIMEOUT). See kv_client_watch. */
	int (*watch)(void *ctx, struct slice key, uint64_t version, uint64_t wait_ns, uint64_t *now);
	/* The same; and a write of @key by others is over only when this was called again with the
	 * version that it answered (kv_client_keep). NULL: there are no others. */
	int (*keep)(void *ctx, struct slice key, uint64_t version, uint64_t wait_ns, uint64_t *now);
	bool (*is_leased)(void *ctx, struct slice key); /* kv_client_is_leased; NULL: never */
	/* kv_client_leased_value; NULL: never */
	bool (*leased_value)(void *ctx, struct slice key, uint64_t span_ns, struct slice *value);
	/* Is it known that the session is over? NULL: it never is. */
	bool (*session_lost)(void *ctx);
	/* Blocks until it is certain that the session lives, or another one has taken its place and the
	 * listener has heard so; and who that is (NULL: nobody). Both NULL: it never ends. */
	int (*confirm)(void *ctx);
	void (*on_session)(void *ctx, struct fs *fs);
	bool (*is_sure)(void *ctx); /* would `confirm` return at once? NULL: always */
	void *ctx;
	struct kv_client *client; /* for the catalog of volumes; NULL: there is none */
	struct env *env;
	struct fiber_sched *fibers; /* for background work (reaping) */
	uint64_t session;	    /* client id, written into orphans' records; 0: none */
};

/* The real one (backend_kv.c). @c outlives the backend. */
struct kv_client;
void fs_backend_kv(struct fs_backend *b, struct kv_client *c, struct env *env,
		   struct fiber_sched *fibers);
/* The same for a snapshot, to be opened as an `observer`. @p outlives the backend. */
struct kv_pinned;
void fs_backend_pinned(struct fs_backend *b, struct kv_pinned *p, struct env *env,
		       struct fiber_sched *fibers);

/* The mount was away for so long that others closed its session, or somebody did so by hand; it goes on
 * with a new one (README.md, "Sessions"). */
struct fs_session_report {
	uint64_t was, now; /* ids */
	uint32_t calls;	   /* transactions under way: each either goes on, or fails with ERR_OUTCOME */
	uint32_t locks, files; /* that are lost; and open files that learn of it by ERR_LOCK_LOST */
	uint32_t orphans;      /* open files without a name that are gone */
};
typedef void fs_session_fn(void *ctx, const struct fs_session_report *r);

struct fs_cred {
	uint32_t uid, gid, umask;
};

/* Of a file with pending changes. The events of one inode alternate: BEGUN, then one of the others. */
enum fs_flush_event {
	FS_FLUSH_BEGUN,
	FS_FLUSH_WROTE,	 /* one transaction has raised the data version by one */
	FS_FLUSH_SET,	 /* one has changed attributes only */
	FS_FLUSH_FAILED, /* with @err; it may have happened, and all later changes are dropped */
};
typedef void fs_flush_fn(void *ctx, fs_ino ino, enum fs_flush_event event, int err);

struct fs_confinement { /* the only volume that the credential may use; zeros: there is none */
	fs_ino root;
	const char *path; /* borrowed; "/a/b", as the credential names it */
};

struct fs_options {
	struct fs_confinement volume;
	fs_session_fn *session_ended; /* in a fiber, once what is lost is known; may be NULL */
	void (*rescued)(void *ctx);   /* cached contents are void; must not block; may be NULL */
	fs_flush_fn *flushing;	      /* must not block; may be NULL */
	/* The claim of @place ends, which counts as a recall. Fibers that this starts send their first
	 * request before the release. Must not block; may be NULL. */
	void (*releasing)(void *ctx, uint16_t place);
	/* Changes under claims were dropped because of @err, and the file system is read-only from now
	 * on. Called once with @ino 0, after `rescued`. Then for the first losses: @name in the
	 * directory @ino, or NULL for that inode itself. Must not block; may be NULL. */
	void (*dropped)(void *ctx, int err, fs_ino ino, const char *name);
	/* The attributes of @ino change in memory: under a claim, or by a read. Must not block; may
	 * be NULL. */
	void (*changed)(void *ctx, fs_ino ino);
	/* A lock of @ino waits or is refused, because the file is shared memory of @session. With
	 * @session 0, a wait has failed because that mount died. Must not block; may be NULL. */
	void (*shut_out)(void *ctx, fs_ino ino, uint64_t session);
	void *session_ctx;	   /* of all these */
	void (*volume_lost)(const char *path); /* a restore leaves a plain directory; may be NULL */
	uint64_t read_ahead_bytes; /* memory for read-ahead, of all files together; 0: none */
	uint64_t cache_bytes;	   /* memory for the blocks that fs_read_cached keeps */
	bool read_only;
	bool observer; /* read-only, and writes no record at all: takes no locks, holds no orphans */
	bool reader;   /* read-only, and writes only its own shared locks and holds */
	bool janitor;  /* it stands in for a mount, so its sweeps drop the locks of the dead, too */
	bool frozen;   /* the backend never changes, so hints answer without a request */
	bool atime; /* default: relatime */
	bool noatime;
	bool no_spread;	 /* each new file lies with its directory (names/SPREAD.md) */
	bool spread_all; /* without no_spread: each new regular file gets a place of its own */
	bool keep_found; /* an inode stays usable for a moment after a lookup, even without a name */
	bool keep_locks; /* decide alone about locks of inodes that no other mount locks */
	bool shared_maps; /* its locks are exempt from the rule for shared memory (lock/README.md) */
	bool cache_close; /* changes of open files gather here: see "pending changes" below */
	bool cache_fsync; /* changes return from memory, under claims (claim/README.md) */
	uint64_t flush_wait_ns; /* a call waits so long for a flush, then ERR_TIMEOUT; 0: no limit */
	struct fs_trail *trail; /* borrowed; see handover/fs_handover.h; may be NULL */
	struct fs_fence *fence; /* borrowed; see fence/fs_fence.h; may be NULL */
};

/* Makes the root directory, which belongs to @owner, etc.; conditional, so that a second run finds
 * ERR_EXISTS and changes nothing. */
int fs_format(const struct fs_backend *b, const struct fs_cred *owner);

/* The steps to version 3 may be repeated. This one raises only the version.
 * ERR_RANGE: the counter is too high for version 3. Else errors as of fs_open. */
int fs_raise_version(const struct fs_backend *b, struct msg *m);
/* Raises version and counter, so that new files get near stripes. The store must have level 8.
 * It never gives ERR_RANGE. */
int fs_raise_both(const struct fs_backend *b, struct msg *m);
int fs_raise_sealed(const struct fs_backend *b, struct msg *m); /* only the version, of a standby */
/* After a rescue: fs_raise_both, if the version or the counter has risen before. */
int fs_restore_version(const struct fs_backend *b, struct msg *m);
/* @is_raised: version and counter have both risen. Errors as of fs_open. */
int fs_read_upgrade(const struct fs_backend *b, uint32_t *version, bool *is_raised, struct msg *m);
bool fs_key_needs_version_3(struct slice key);
#define FS_VERSION_NEAR 3u
int fs_read_version(const struct fs_backend *b, uint32_t *version, struct msg *m);

/* From a fiber: checks the format version, and raises version 1 unless read-only. ERR_NOT_READY
 * when not formatted, ERR_UNSUPPORTED of a later version, ERR_READ_ONLY from a standby. */
int fs_open(const struct fs_backend *b, const struct fs_options *o, struct fs **out, struct msg *m);
/* A snapshot of @live, as a frozen observer, without a request. @b: of fs_backend_pinned. */
struct fs *fs_open_snapshot(const struct fs *live, const struct fs_backend *b);
/* For a standby, whose live tree nobody may read: an observer, without a request. */
struct fs *fs_open_treeless(const struct fs_backend *b, const struct fs_options *o);
/* Each of its snapshots has a hash key of its own. Errors as of fs_open. */
#define FS_HASH_KEY_SIZE 16u
int fs_read_hash_key(const struct fs_backend *b, uint8_t key[FS_HASH_KEY_SIZE]);
void fs_set_hash_key(struct fs *fs, const uint8_t key[FS_HASH_KEY_SIZE]); /* before its first use */
/* Finishes the reaping of what this mount holds; from a fiber. Takes NULL. */
void fs_close(struct fs *fs);

struct fs_attr {
	fs_ino ino;
	uint32_t mode; /* type and permission bits, as in struct stat */
	uint32_t nlink, uid, gid;
	uint64_t rdev, size, blocks; /* blocks of 512 bytes */
	int64_t atime_ns, mtime_ns, ctime_ns, btime_ns; /* since 1970; before it: negative */
	uint64_t data_id, data_version;
	fs_ino parent; /* of a directory */
	/* The mode does not tell all rights. A bool would leave padding, and mounts compare bytes. */
	uint64_t has_acl;
};

/* Times reach from 1677-09-21 to 2262-04-11; beyond that they are the first, or the last, whole
 * second of it, as the kernel does it for file systems that it knows the limits of. */
int64_t fs_time_of(struct timespec t);
struct timespec fs_time_split(int64_t ns);

struct fs_first { /* what LOOKUP brought along: the first block of a small file, if in the group */
	bool present;
	struct buf data; /* owned by the caller who passed the struct */
};

int fs_lookup(struct fs *fs, fs_ino parent, struct slice name, struct fs_attr *a);
int fs_getattr(struct fs *fs, fs_ino ino, struct fs_attr *a);

/* As getattr, with `blocks` counted where there may be holes: elsewhere, and in all other calls, it is
 * the size. Of a file that is written all the time, about. */
int fs_stat(struct fs *fs, fs_ino ino, struct fs_attr *a);
bool fs_seems_sparse(struct fs *fs, fs_ino ino); /* by its last record seen; sends no request */

/* For who keeps copies of an inode's attributes and data that are used without asking. Blocks until the
 * inode has another version than *version (0: any), which is put there (0: it is gone). A change by
 * others returns only after the next call of this, which says that the copies are as new; or after
 * 100 ms. ERR_UNSUPPORTED, ERR_INTERRUPTED, errors of the store. */
int fs_keep(struct fs *fs, fs_ino ino, uint64_t *version);
void fs_keep_end(struct fs *fs, fs_ino ino); /* no more, after an fs_keep */
bool fs_is_leased(struct fs *fs, fs_ino ino); /* a claim counts */
bool fs_is_claimed(const struct fs *fs, fs_ino ino);
/* From memory: the present attributes of an inode under a claim that nobody has asked back, and whose
 * session is sure for more than 120 ms. */
bool fs_claimed_attr(struct fs *fs, fs_ino ino, struct fs_attr *a);
/* From memory: would fs_stat give @a now, and for FS_STABLE_NS more? Only `changed`, `releasing`,
 * the client's `forgot` and the end of the session cut that time short. */
#define FS_STABLE_NS (120 * NS_PER_MS)
bool fs_attr_is_stable(struct fs *fs, const struct fs_attr *a);

enum fs_set { /* which fields setattr changes */
	FS_SET_MODE = 1,
	FS_SET_UID = 2,
	FS_SET_GID = 4,
	FS_SET_SIZE = 8,
	FS_SET_ATIME = 16,
	FS_SET_MTIME = 32,
	FS_SET_ATIME_NOW = 64,
	FS_SET_MTIME_NOW = 128,
	FS_SET_CTIME = 256,
	FS_KILL_SUID = 512,
};
int fs_setattr(struct fs *fs, fs_ino ino, unsigned set, const struct fs_attr *in,
	       struct fs_attr *out);

/* Who changes contents without the right to leave set-id bits as they are (CAP_FSETID): they go in the
 * transaction that changes, as on other file systems: set-user-id, and set-group-id if the group may
 * execute or is none of the writer's. Wherever one is passed NULL means: who may. */
struct fs_writer {
	bool (*in_group)(void *ctx, uint32_t gid); /* asked only where it matters */
	void *ctx;
	uint32_t uid, gid; /* a pending change keeps these, and nothing else */
	bool groups_unknown; /* @in_group knows only @gid, so the file's permissions decide */
	/* May it chmod or chown another user's inode? NULL: yes, and nobody compares owners. */
	bool (*acts_as_owner)(void *ctx, uint32_t owner);
};
/* As fs_setattr; a change of the size is one by @w. */
int fs_setattr_by(struct fs *fs, fs_ino ino, unsigned set, const struct fs_attr *in,
		  const struct fs_writer *w, struct fs_attr *out);

/* @mode with type; umask already applied by the kernel or by cred->umask. setgid inherited from the
 * parent as checked in the transaction. symlink: @target. */
int fs_mknod(struct fs *fs, const struct fs_cred *cred, fs_ino parent, struct slice name,
	     uint32_t mode, uint64_t rdev, struct fs_attr *a);
int fs_mkdir(struct fs *fs, const struct fs_cred *cred, fs_ino parent, struct slice name,
	     uint32_t mode, struct fs_attr *a);
int fs_symlink(struct fs *fs, const struct fs_cred *cred, fs_ino parent, struct slice name,
	       struct slice target, struct fs_attr *a);
int fs_readlink(struct fs *fs, fs_ino ino, struct buf *target);
int fs_link(struct fs *fs, fs_ino ino, fs_ino parent, struct slice name, struct fs_attr *a);
int fs_unlink(struct fs *fs, fs_ino parent, struct slice name);
int fs_rmdir(struct fs *fs, fs_ino parent, struct slice name);

#define FS_RENAME_NOREPLACE 1u
#define FS_RENAME_EXCHANGE  2u
int fs_rename(struct fs *fs, fs_ino parent, struct slice name, fs_ino new_parent,
	      struct slice new_name, unsigned flags);
/* RENAME_WHITEOUT: a character device 0:0 of @cred's takes the old name, in the same transaction. With
 * FS_RENAME_NOREPLACE or without; ERR_INVAL with EXCHANGE. */
int fs_rename_whiteout(struct fs *fs, const struct fs_cred *cred, fs_ino parent, struct slice name,
		       fs_ino new_parent, struct slice new_name, unsigned flags);

/* ---- open files ---- */

#define FS_O_READ   1u
#define FS_O_WRITE  2u
#define FS_O_APPEND 4u
#define FS_O_TRUNC  8u
#define FS_O_EXCL   16u
/* A name has just led to it. Should that have gone since, it is opened all the same, as long as it can
 * still be kept for this mount. */
#define FS_O_FOUND  32u
#define FS_O_SYNC   64u /* fs_fallocate and fs_copy_range drain */

struct fs_file; /* one open; keeps the inode alive after unlink within this fs */

int fs_file_open(struct fs *fs, fs_ino ino, unsigned flags, struct fs_file **out);
int fs_file_open_by(struct fs *fs, fs_ino ino, unsigned flags, const struct fs_writer *w,
		    struct fs_file **out); /* FS_O_TRUNC is a change by @w */
int fs_create(struct fs *fs, const struct fs_cred *cred, fs_ino parent, struct slice name,
	      uint32_t mode, unsigned flags, struct fs_attr *a, struct fs_file **out);
/* Reads up to @len bytes; @out is replaced; shorter only at the end of the file. One request per
 * group touched; atomic when the range lies in one stripe. */
int fs_read(struct fs_file *f, uint64_t offset, size_t len, struct buf *out);
/* As fs_read, leaving the access time alone. */
int fs_read_noatime(struct fs_file *f, uint64_t offset, size_t len, struct buf *out);

#define FS_DATA_BLOCKS (WRITE_SIZE_MAX / BLOCK_SIZE + 1)
struct fs_data { /* bytes of a file in pieces; zero-initialise */
	/* Borrowed until the fiber parks. A short block is followed by a piece of zeros. */
	struct slice pieces[2 * FS_DATA_BLOCKS + 1];
	uint32_t count;
	size_t len;
	struct buf own;
	struct counted *kept[FS_DATA_BLOCKS]; /* references to what was read ahead */
	uint32_t kept_count;
};
void fs_data_release(struct fs_data *d);		     /* it is empty afterwards */
int fs_data_append(const struct fs_data *d, struct buf *to); /* 0, ERR_NOMEM */

/* Into pages, of which the kernel reads more than it is asked for, and asks again for one that did
 * not come before it answers anybody. So ERR_LOCK_LOST comes twice for a page, and counts the
 * second time. */
int fs_read_pages(struct fs_file *f, uint64_t offset, size_t len, bool atime, struct fs_data *out);
/* As fs_read, through the cache of blocks. */
int fs_read_cached(struct fs_file *f, uint64_t offset, size_t len, bool atime, struct fs_data *out);
/* The kernel has forgotten @ino. Frees its blocks in that cache, and may end the time for which a
 * lookup keeps it (fs_options.keep_found). May block. */
void fs_uncache(struct fs *fs, fs_ino ino);

/* All of it, durable and visible to every mount when it returns (but see "pending changes"); one
 * transaction per WRITE_SIZE_MAX. With FS_O_APPEND @offset is ignored: the transaction chooses it. */
int fs_write(struct fs_file *f, uint64_t offset, struct slice data, uint64_t *end);

#define FS_EXTENTS_MAX 256u /* of one write */

struct fs_extent {
	uint32_t at, len; /* bytes within the data of a write */
};

#define FS_FOLLOWER_STEP (1ull << 32) /* of the data version */

struct fs_write_how {
	bool append;
	bool continues; /* an append: other mounts' appends wait a while for this mount's next one */
	bool if_at_end; /* ERR_CONDITION if the file may end elsewhere; unless the write stays pending */
	bool overlaps; /* with `if_at_end`: a write in flight moves the end, so the store decides */
	bool within; /* never beyond the present end, where it is cut; wins over append */
	bool sparse; /* no blocks for whole blocks of zeros */
	const struct fs_writer *writer;
	/* These need `within`, and at most WRITE_SIZE_MAX bytes. */
	const struct fs_extent *extents; /* only these parts of the data are written; NULL: all */
	uint32_t extent_count;
	uint64_t if_version; /* ERR_CONDITION unless the file has this data version; 0: any */
	bool follows; /* only the low half of `if_version` counts, and the high half rises */
	bool through;  /* it must not stay pending: O_SYNC, O_DSYNC, O_DIRECT */
	bool *pending; /* set to true if it stays pending; may be NULL */
};
/* As fs_write, but for what @how says instead of the flags of the open. *end: where what was written
 * ends; with `within` it is @offset when nothing was. */
int fs_write_how(struct fs_file *f, uint64_t offset, struct slice data,
		 const struct fs_write_how *how, uint64_t *end);
void fs_file_close(struct fs_file *f); /* from a fiber: reaps an orphan at its last close */
fs_ino fs_file_ino(const struct fs_file *f);
/* ERR_LOCK_LOST, once, when a lock that was taken through the file (fs_file_lock) was lost with a
 * session. Reads, writes and lock calls say so by themselves. */
int fs_file_lost_lock(struct fs_file *f);

/* Where data (@hole: none) begins at or behind @offset, exact to blocks of BLOCK_SIZE; the end counts as
 * a hole. ERR_NO_DATA: @offset is not before the end, or no data is behind it. */
int fs_seek(struct fs *fs, fs_ino ino, uint64_t offset, bool hole, uint64_t *out);

#define FS_FALLOC_KEEP_SIZE  1u
#define FS_FALLOC_PUNCH_HOLE 2u /* with KEEP_SIZE */
#define FS_FALLOC_ZERO_RANGE 4u
/* Without mode: [offset, offset + len) lies within the file then. Room is looked for, not reserved.
 * PUNCH_HOLE, ZERO_RANGE: it reads as zeros, and its blocks are given back; a transaction for each
 * stripe, from the first on. ERR_NOSPACE, ERR_FILE_TOO_BIG, ERR_UNSUPPORTED for other modes. */
int fs_fallocate(struct fs_file *f, unsigned mode, uint64_t offset, uint64_t len,
		 const struct fs_writer *w);

/* Up to @len bytes from one file to another, or within one; *copied: less at the end of the source, and
 * when something went wrong after a part (which is then no error). Pieces of at most WRITE_SIZE_MAX are
 * read from one state and written by one transaction each. Absent blocks stay absent where both offsets
 * are equal within a block. ERR_INVAL: the ranges overlap. */
int fs_copy_range(struct fs_file *from, uint64_t offset, struct fs_file *to, uint64_t to_offset,
		  uint64_t len, const struct fs_writer *w, uint64_t *copied);

/* ---- pending changes: only with fs_options.cache_close (README.md, "Pending changes") ----
 *
 * These calls may return before the store has their change: writes (but not appends, nor with `through`,
 * `within` or `sparse`); and, while the file is open for writing, fs_setattr without a size and an ACL
 * that only says the mode. Calls by inode number on this file system see the change at once. Other
 * mounts, snapshots and calls by path see it after its flush. Flushes keep the order of an inode's
 * calls.
 *
 * If a flush fails, it may or may not have happened, and all later pending changes of the inode are
 * dropped. Every file that is open for writing on it has then *failed* until it is closed: its writes,
 * fs_fsync and fs_flush give ERR_NOSPACE or ERR_IO. While such a file is open, fs_fsync through any
 * other file, fs_link, fs_rename and changes of the inode's attributes give that error, too. If none of
 * these has reported it by then, the next one does, once; unless the file was truncated to 0. An unlock
 * or downgrade reports the failure of a flush that it waited for; the unlock happens all the same.
 *
 * After ERR_INTERRUPTED or ERR_TIMEOUT from a call that waits for a flush, the flush goes on. An unlock
 * that ends so has not given its lock up.
 */
#define FS_PENDING_NS	     NS_PER_S	   /* after the first change, a flush is due */
#define FS_PENDING_BYTES_MAX (64ull << 20) /* of a mount; an inode has at most 2 * WRITE_SIZE_MAX */
#define FS_PENDING_FILES_MAX 1024u

/* 0: all earlier changes of the inode, through any file, are durable. */
int fs_fsync(struct fs_file *f);
/* With cache_fsync, 0 says that all earlier calls are durable; ERR_IO once changes were dropped.
 * fs_fsync, fs_flush_all, fs_flush_last, unlocks and writes with `through` include this. */
int fs_drain(struct fs *fs);
/* For close(2), before fs_file_close, which only starts a flush. Waits as fs_fsync does, but reports a
 * failure only if @f itself has failed, which a reader never does. */
int fs_flush(struct fs_file *f);
int fs_flush_all(struct fs *fs); /* waits for all that is pending now, and reports no failure */
void fs_hurry(struct fs *fs); /* starts all flushes, and ends all claims; does not wait */
/* Before fs_close, which would do it silently: flushes everything, for at most @wait_ns (0: no limit) or
 * until an interrupt, and then drops the rest. Returns how many inodes have lost changes, now or while
 * a writer that is still open had them. With cache_fsync it returns all changes ever dropped. */
uint32_t fs_flush_last(struct fs *fs, uint64_t wait_ns);

/* ---- directories ---- */

/* Calls fn for entries behind @cookie (0: from the start; "." and ".." included as the first two)
 * until it returns false (that entry is not consumed) or the end. Every entry that stays is
 * returned exactly once over the calls of one listing; bounded memory. @with_attr: the inodes are
 * fetched with the names where they share a group; a->ino is set in any case, a->nlink is 0 if the
 * attributes are not known. */
struct fs_dirent {
	struct slice name;
	fs_ino ino;
	uint8_t type;	 /* DT_* */
	uint64_t cookie; /* to continue behind this entry */
	const struct fs_attr *attr; /* NULL if not asked for or not at hand */
};
typedef bool fs_readdir_fn(void *ctx, const struct fs_dirent *d);
int fs_readdir(struct fs *fs, fs_ino dir, uint64_t cookie, bool with_attr, fs_readdir_fn *fn,
	       void *ctx);

/* ---- xattrs ---- */

#define FS_XATTR_CREATE	 1u
#define FS_XATTR_REPLACE 2u
/* Names: user.*, trusted.*, security.* and the two of POSIX access lists; others ERR_UNSUPPORTED. An
 * access list sets the permission bits in the same transaction; one that says no more than they do is
 * not kept. ERR_INVAL: not a list. ERR_ACCESS: a default list for what is no directory. */
int fs_setxattr(struct fs *fs, fs_ino ino, struct slice name, struct slice value, unsigned flags);
/* The same by one who may not keep set-group-id of a group that is not its own. */
int fs_setxattr_by(struct fs *fs, fs_ino ino, struct slice name, struct slice value, unsigned flags,
		   const struct fs_writer *w);
int fs_getxattr(struct fs *fs, fs_ino ino, struct slice name, struct buf *value);
int fs_listxattr(struct fs *fs, fs_ino ino, struct buf *names); /* NUL-terminated names */
int fs_removexattr(struct fs *fs, fs_ino ino, struct slice name);
bool fs_written_here(struct fs *fs, fs_ino ino); /* open for writing in this mount */
/* Rises by one for each data version that this mount gives an open file, except by pending changes.
 */
uint64_t fs_writes_here(struct fs *fs, fs_ino ino);
void fs_file_accessed(struct fs_file *f); /* counts as a read for the access time */
/* From memory: such a file had no security.capability when it was last seen or written. If it got
 * one since, elsewhere, a write takes it away all the same: its transaction checks. */
bool fs_capability_known_absent(struct fs *fs, fs_ino ino);

/* ---- locks: between all mounts (lock/README.md) ---- */

enum fs_lock_kind { FS_LOCK_FLOCK = 1, FS_LOCK_POSIX = 2 };
enum fs_lock_mode { FS_LOCK_NONE = 0, FS_LOCK_SHARED = 1, FS_LOCK_EXCLUSIVE = 2 };

struct fs_lock {
	uint8_t kind, mode;
	bool no_cycle; /* a wait for it is never ended with ERR_DEADLOCK (open file description locks) */
	/* Not 0: a close may be about to release it. A call sets it to save fs_file_closing a write. */
	uint8_t notice;
	uint32_t pid;
	uint64_t start, end; /* bytes, @end included; flock: 0 and UINT64_MAX */
	uint64_t owner;	     /* as the kernel names it: means something within the session */
	uint64_t session;    /* set by these calls, as is what follows */
	uint64_t ticket;     /* tells the waits of a session apart */
	uint64_t since_ns;   /* when it was asked for, by the asker's clock */
};

struct fs_lock_wait { /* one blocking call; zero-initialise */
	struct fiber *fiber;
	bool waiting, interrupted;
};
/* The call gives up with ERR_INTERRUPTED, at once where it waits for the lock. On the loop's thread. */
void fs_lock_interrupt(struct fs_lock_wait *w);

/* Takes, converts or (FS_LOCK_NONE) gives up. With @w it waits, else ERR_WOULD_BLOCK. ERR_DEADLOCK
 * (POSIX only), ERR_STALE, ERR_TOO_BIG (too many locks of one inode), ERR_UNSUPPORTED (no session),
 * ERR_SESSION. After an error the owner holds what it held before (flock: perhaps nothing). */
int fs_lock_set(struct fs *fs, fs_ino ino, const struct fs_lock *want, struct fs_lock_wait *w);
/* The same without waiting for a lock or a flush: for a lock under which nothing was written. */
int fs_lock_set_now(struct fs *fs, fs_ino ino, const struct fs_lock *want);
/* A lock that is in the way of @want; its mode is FS_LOCK_NONE when there is none. */
int fs_lock_get(struct fs *fs, fs_ino ino, const struct fs_lock *want, struct fs_lock *found);
/* May there be anything to give up? From memory, on the loop's thread, also outside of fibers. */
bool fs_lock_may_hold(const struct fs *fs, fs_ino ino, uint8_t kind, uint64_t owner);
/* Gives up all that the owner holds of the inode; no request when that is nothing.
 * ERR_WOULD_BLOCK: it has given nothing up, because the wait for pending changes ended early. */
int fs_lock_release(struct fs *fs, fs_ino ino, uint8_t kind, uint64_t owner);

/* fs_lock_set and fs_lock_get, through an open file: it is told when the lock is lost. */
int fs_file_lock(struct fs_file *f, const struct fs_lock *want, struct fs_lock_wait *w);
int fs_file_lock_get(struct fs_file *f, const struct fs_lock *want, struct fs_lock *found);
/* Before close(2) returns, if the release of the file's locks may follow it. Calls of other mounts
 * then wait for that release instead of failing. Waits at most 1 s for the store. */
void fs_file_closing(struct fs_file *f);
/* The strongest mode that the owner of @want holds anywhere in its range. From memory. */
uint8_t fs_file_lock_held(struct fs_file *f, const struct fs_lock *want);

uint64_t fs_session(const struct fs *fs); /* whose locks this file system's are; 0: none */

struct fs_lock_item {
	fs_ino ino;
	const char *path; /* one of its names; "" when it has none, or not any more */
	const struct fs_lock *lock;
	bool waits;
};
/* All locks of the store, those of an inode together, who waits in order. Reads all keys but file data.
 * false ends it. */
typedef bool fs_lock_fn(void *ctx, const struct fs_lock_item *it);
int fs_locks_list(struct fs *fs, fs_lock_fn *fn, void *ctx);

struct fs_statfs {
	uint64_t block_size, blocks, blocks_free, files, files_free;
	uint64_t blocks_available; /* fewer than are free, if the store has less than the quota
				      leaves */
};
/* Of the last few seconds; older ones when there are none after 2 s, ERR_TIMEOUT when there never were
 * any. `files` are inode numbers, which are never used twice. */
int fs_statfs(struct fs *fs, struct fs_statfs *out);
int fs_statfs_at(struct fs *fs, fs_ino ino, struct fs_statfs *out); /* in a volume: its figures */
void fs_statfs_ask(struct fs *fs); /* in the background, so that there are some */

/* ---- paths: the key-value face ---- */

/* Paths as users type them: components separated by '/', leading '/' optional, symlinks followed as
 * POSIX walks them (at most 40). The call is atomic from its last directory on. */
int fs_path_lookup(struct fs *fs, struct slice path, bool follow, struct fs_attr *a);

struct fs_kv_item {
	struct slice path;
	struct slice value;   /* put: the new contents; get: filled, owned by @store below */
	bool absent;	      /* put: delete it; get: there is no such file */
	uint64_t version;     /* get: changes with every change of the file (for cas) */
};
/* Whole-file get and put. Parents are made as needed by put (`make_parents`). */
int fs_kv_get(struct fs *fs, struct slice path, struct buf *value, uint64_t *version);
int fs_kv_put(struct fs *fs, const struct fs_cred *cred, struct slice path, struct slice value,
	      bool make_parents);
int fs_kv_del(struct fs *fs, struct slice path);
/* All of them or none, over any groups: one transaction. get: from one serialisable state. */
int fs_kv_mget(struct fs *fs, struct fs_kv_item *items, uint32_t count, struct buf *store);
int fs_kv_mput(struct fs *fs, const struct fs_cred *cred, const struct fs_kv_item *items,
	       uint32_t count, bool make_parents, uint32_t *failed);
/* Replace only if the contents are still @expected (or the file absent, expect_absent). ERR_CONDITION
 * with the present value in @current otherwise. */
int fs_kv_cas(struct fs *fs, const struct fs_cred *cred, struct slice path, bool expect_absent,
	      struct slice expected, struct slice value, struct buf *current);
int fs_kv_swap(struct fs *fs, struct slice a, struct slice b); /* exchange two files' names, atomic */

/* ---- where, fsck ---- */

struct fs_where {
	fs_ino ino;
	uint32_t inode_group, dentry_group, data_group;
	struct buf inode_key; /* owned by the caller */
};
int fs_where(struct fs *fs, struct slice path, struct fs_where *out);

enum fs_fsck_outcome { FS_FSCK_LEFT, FS_FSCK_MENDED };

struct fs_fsck_problem { /* all of it is borrowed for the call */
	const char *kind; /* a word for programs: "link-count" */
	const char *text; /* for people, without path and group */
	const char *path; /* "" when there is none, or it was told of before */
	fs_ino ino;	  /* what it is about; 0: no inode */
	uint32_t group;
	enum fs_fsck_outcome outcome;
	int err; /* of a repair that did not succeed */
};
struct fs_fsck_progress {
	unsigned pass, round, percent; /* from 1 on; of the round */
	uint64_t keys;		       /* so far, in all */
	unsigned part, parts;	       /* from 1 on; an estimate, 0 during the first part */
};
#define FS_FOREIGN_SHOWN 100u
#define FS_FSCK_MEMORY	 (1ull << 30)
struct fs_fsck_options {
	bool repair;
	bool adopts_all; /* into /lost+found, even what a tenant may have forged */
	bool volumes; /* check their counters, too */
	uint64_t memory; /* bytes; 0: FS_FSCK_MEMORY. With less, the check needs more scans */
	/* The first inodes that do not count for the volume in which they lie; may be NULL. */
	void (*foreign)(void *ctx, const char *path);
	void (*report)(void *ctx, const char *line); /* one problem, or that it was not repaired */
	/* With its outcome; the same one again when a later pass meets it again. Both may be NULL. */
	void (*problem)(void *ctx, const struct fs_fsck_problem *p);
	void (*progress)(void *ctx, const struct fs_fsck_progress *p);
	void *ctx;
};
struct fs_fsck_result {
	uint64_t directories, files, symlinks, others, dentries, blocks, xattrs, bytes, orphans;
	uint64_t problems, repaired;
	uint64_t volumes, volumes_busy,
		foreign; /* busy: it changed, so its counters are unchecked */
};
/* Online: what looks wrong is looked at again in one transaction before it is reported, and mended by
 * one under the condition that it is still so (fsck/README.md). ERR_NOMEM, errors of
 * the store. */
int fs_fsck(struct fs *fs, const struct fs_fsck_options *o, struct fs_fsck_result *out,
	    struct msg *m);

struct fs_stats {
	uint64_t requests, conflicts, retries, open_files, orphans_held;
	uint64_t unreaped;    /* deleted files and replaced contents that this mount has yet to free */
	uint64_t ahead_bytes; /* of memory for read-ahead */
	uint64_t cache_bytes; /* and for cached blocks */
	uint64_t pending_bytes, pending_files; /* now */
	uint64_t flushes, lost_files;	       /* that succeeded; that failed */
	uint64_t claims, queued_bytes, claim_bytes; /* now; claim_bytes: keys of claims in memory */
	uint64_t claims_taken, claims_wanted, claims_refused, batches, dropped_changes;
	/* Numbers of batches: the newest, and the one up to which all are stored or dropped. */
	uint64_t batch_last, batch_done;
};
void fs_stats_get(const struct fs *fs, struct fs_stats *out);

#endif
