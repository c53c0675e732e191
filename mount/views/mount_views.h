/* Views, and the control directory through which programs reach them (README.md, "Views"). */
#ifndef PAXFS_MOUNT_MOUNT_VIEWS_H
#define PAXFS_MOUNT_MOUNT_VIEWS_H

#include <linux/fuse.h>

#include "base/metric.h"
#include "fs/names/by_number.h"
#include "fs/view/fs_view.h"
#include "kv/snapshots.h"
#include "mount/control_protocol.h"
#include "mount/mount_internal.h"
#include "observe/recording/digest.h"

/* The live tree uses inode numbers as node ids. None of those has the highest bit. The next 12
 * bits of the other ids are a slot (README.md, "Views"). */
#define NODE_SLOT_SHIFT	 51
#define NODE_SLOTS	 4094u /* of views: SNAPSHOT_SLOTS, then those of transactions */
#define NODE_OF_SLOT(n)	 (NODE_PRIVATE + ((uint64_t)(n) << NODE_SLOT_SHIFT))
#define NODE_COUNTED	 NODE_OF_SLOT(NODE_SLOTS)
#define NODE_PRIVATE	 (1ull << 63)
#define NODE_CONTROL	 NODE_OF_SLOT(NODE_SLOTS + 1) /* the control directory */
#define NODE_CHANNEL	 (NODE_CONTROL + 1) /* its file */
#define NODE_VIEWS	 (NODE_CONTROL + 2) /* its directory of views */
#define NODE_SNAPSHOTS	 (NODE_CONTROL + 3) /* and of snapshots */
#define NODE_OF_VIEW(id) (NODE_CONTROL + (id))
/* Plus a view's id: the empty directory that has the control directory's name in the view's root. */
#define NODE_STUBS	 (NODE_CONTROL + (1ull << 40))
/* Plus a snapshot's position: the symlink SNAPSHOT_LATEST, while it leads to that snapshot. */
#define NODE_LATEST	 (NODE_CONTROL + (1ull << 50))
#define NODE_ABOVE_ROOT	 0u /* what LOOKUP gets as the parent of a view's root */

#define VIEW_ID_MIN	   100000u
#define VIEW_CACHE_S	   1000000000u /* the kernel's timeouts: without end */
#define USER_MEMORY_VIEWS  4u /* all views of a user may need as much as this many full ones */
#define USER_CHANNELS_VIEW 4u /* channels of a user, for each view that it may have */

#define CONTROL_INO_BASE (1ull << FS_NUMBER_BITS) /* of st_ino: above those of all files */
/* st_ino in a snapshot: the base, then its slot, then the low bits of the live number. */
#define SNAPSHOT_INO_BASE (2 * (FS_COUNTER_MASK + 1)) /* above live files and the control directory */
#define SNAPSHOT_INO_BITS 41
#define SNAPSHOT_SLOTS	  3840u
#define SNAPSHOT_LATEST	  "latest"
#define LATEST_POSITION	  3u /* in the listing; snapshots follow */

/* An inode of a view that the kernel knows. */
struct mount_node {
	struct mount_inode known; /* `ino` is the node id */
	struct mount_view *view;
	fs_ino ino;
	UT_hash_handle hh;
};

/* A range of node ids. It is free once its view has ended and the kernel has returned them. */
struct mount_slot {
	struct mount_view *view;
	uint64_t lookups;
	_Atomic uint32_t generation; /* relative to that of the live tree */
};

enum mount_view_state { VIEW_OPEN, VIEW_COMMITTING, VIEW_ENDED };

struct mount_tries { /* what a channel knows of the earlier tries of its transaction */
	bool lost;
	bool has_changed; /* one has tried a change or a lock */
	uint32_t gave_way;
	enum fs_view_cause cause; /* the last one; then reservations are of little use */
	uint64_t ticket; /* not 0: one had reservations */
};

enum mount_view_kind { VIEW_PLAIN, VIEW_RESERVES, VIEW_READ_ONLY };

struct mount_view {
	struct mount *mount;
	struct mount_snapshot *snapshot; /* that it is part of; NULL: it is a transaction */
	uint64_t id, begun_ns;
	uint32_t uid, gid, pid;
	char label[CONTROL_LABEL_MAX + 1];
	enum mount_view_state state;
	uint32_t owner;		      /* of its directory, as `gid` is; may be mapped */
	struct mount_channel *holder; /* or NULL */
	struct mount_tries *tries;    /* of that holder */
	bool read_only;
	bool abandoned;		      /* by its holder, during a commit */
	uint64_t expiry_ns;	      /* or 0 */
	bool over_limit;	      /* of its user's memory */
	bool conflicted;	      /* a validation has said so */
	bool doom_logged;
	bool guarded;	   /* mount_guard.c */
	int alarm;	   /* why its holder must stop the command; or 0 */
	uint64_t alarm_ns; /* since when */
	enum { GROUPS_UNASKED, GROUPS_MAPPED, GROUPS_UNMAPPED } groups; /* of its command */
	struct buf gids; /* that its command's namespace maps, each a uint32_t */
	struct fs_view *view;
	struct fs *fs;
	struct mount_slot *slot;  /* NULL: none was free */
	struct mount_node *nodes; /* by inode number */
	struct buf seen;	  /* the number of each inode that the kernel was given */
	fs_ino *firsts;		  /* a hash table: the inode in `seen` that each node id stands for */
	size_t firsts_count;	  /* of its entries; at most half are in use */
	struct buf unnamed;	  /* with -o entry_timeout: parent and name of removed entries */
	uint64_t bytes_checked;	  /* its memory when its user's was last added up */
	LIST_HEAD(, mount_view_use) uses;
	struct fiber_cond use_ended;
	struct fiber *committer; /* while an abort may interrupt it */
	TAILQ_ENTRY(mount_view) link;
};

struct mount_snapshot {
	struct mount_view view; /* `id` is its position in listings; `fs` is NULL unless it is open */
	char name[KV_SNAP_NAME_MAX + 1];
	struct kv_pinned pinned;
	uint8_t hash_key[FS_HASH_KEY_SIZE]; /* in a treeless mount */
	bool published;
	bool is_step; /* its readers may outlast its time as the latest one: mount_steps.h */
	struct mount_step_reader *readers;
	bool probed, hidden; /* with -o subdir */
	bool secluded; /* that directory lay below one that not all could enter, and has moved since */
	bool stays; /* while the catalog is mirrored */
	UT_hash_handle hh;
};

struct mount_snapshots {
	struct mount_snapshot *named;	/* in the order of their positions */
	struct mount_snapshot *mounted; /* by -o snapshot; NULL once it is dropped */
	TAILQ_HEAD(, mount_view) open;	/* the least recently used one first */
	TAILQ_HEAD(, mount_view) dropped;
	uint32_t open_count;
	uint64_t version, last_position; /* of the catalog that `named` mirrors */
	struct fiber_group watcher;	 /* one fiber, or none */
	bool treeless;			 /* the store was a standby when it was mounted */
	uint64_t latest_id;		 /* then: of its last step; or 0 */
};

struct mount_views {
	char name[FS_NAME_MAX + 1]; /* of the control directory */
	TAILQ_HEAD(, mount_view) all;
	LIST_HEAD(, mount_channel) channels;
	struct fiber_group workers; /* one for each channel */
	struct mount_snapshots snapshots;
	struct fiber_mutex diffing;
	struct fiber_cond ended; /* one of `all` has */
	uint64_t last_id, last_node;
	uint64_t crashed_id; /* the last one before a crash; or 0 */
	uint32_t generation; /* of the live tree's file handles: the same on each mount of it */
	uint32_t nonce;	     /* for the generations of handles that end with this mount */
	struct mount_slot slots[NODE_SLOTS];
	int64_t started_s; /* since 1970 */
	uint64_t counts[DIGEST_TXNS];
	struct metric_histogram commit_times;
};

/* ---- mount_route.c ---- */
enum mount_route {
	ROUTE_OPS,     /* the request now has inode numbers of r->view, or of the live tree */
	ROUTE_CONTROL, /* for mount__control_serve */
	ROUTE_REFUSED, /* *errnum is the answer, which may be 0 */
};
enum mount_route mount__route(struct mount_request *r, int *errnum);
bool mount__route_lacks(uint32_t opcode); /* such a request gets ENOSYS */
const char *mount__tree_of(struct mount *mt, uint64_t node); /* the word of TREE_XATTR */
bool mount__hides(const struct mount *mt, fs_ino parent, struct slice name); /* from listings */

/* ---- mount_nodes.c ---- */
/* From an operation, for an inode of its tree, which may be the live one. */
uint64_t mount__node_id(fs_ino ino);		 /* 0: it has none */
struct mount_inode *mount__node_get(fs_ino ino); /* as mount__inode_get */
void mount__node_leave(struct mount_inode *e);	 /* before mount__inode_settle frees it */
/* Counts one more reference of the kernel, and returns the node id. */
uint64_t mount__node_given(struct mount_view *v, const struct fs_attr *a);
void mount__node_back(struct mount *mt, uint64_t id, uint64_t count); /* takes any private id */
struct mount_node *mount__node_find(struct mount *mt, uint64_t id);   /* or NULL */
struct mount_node *mount__node_of(struct mount_view *v, fs_ino ino);  /* or NULL */
void mount__nodes_drop(struct mount_view *v, struct buf *ids);	      /* appends their ids */
void mount__slot_take(struct mount_view *v); /* mount__nodes_drop returns it */
/* The inode of a file handle, which the kernel may have forgotten; NULL: its view has ended. For a
 * snapshot, *ino is one for fs_getattr_short. */
struct mount_view *mount__node_recall(struct mount *mt, uint64_t id, fs_ino *ino);
uint32_t mount__generation(const struct mount *mt, uint64_t id); /* from any thread */

/* ---- mount_view_cache.c: what the kernel caches; all but the first may wait ---- */
/* After a change of the contents by @w, which may be NULL. */
void mount__view_changed(struct mount_view *v, fs_ino ino, const struct fs_writer *w);
/* Before an answer with @a, which may be @shown by stat. */
void mount__view_attr(struct mount_view *v, struct fs_attr *a, bool shown);
void mount__view_refresh_live(struct mount_view *v); /* after its commit */
/* After its end. Drops its nodes, and its @name in @parent unless that is NULL. */
void mount__view_invalidate(struct mount_view *v, uint64_t parent, const char *name);

/* ---- mount_views.c ---- */
void mount__views_new(struct mount *mt);
int mount__views_start(struct mount *mt); /* from a fiber: names the control directory */
void mount__views_stop(struct mount *mt); /* from the drainer, without requests */
void mount__views_count(const struct mount *mt, uint64_t out[DIGEST_TXNS]);
struct mount_view *mount__view_find(struct mount *mt, uint64_t id); /* NULL if it has ended */
struct mount_view *mount__view_named(struct mount *mt, const char *id);
uint64_t mount__view_bytes(const struct mount_view *v);
int mount__view_doomed(const struct mount_view *v); /* why; 0: it is not */

/* The view lives until the running fiber is done with it. Its end interrupts that fiber. */
void mount__view_use(struct mount_view *v, struct mount_view_use *u);
void mount__view_done(struct mount_view *v, struct mount_view_use *u);
void mount__view_await_uses(struct mount_view *v); /* at its end */

/* These: from a fiber; @m gets the text for the user. */
int mount__view_begin(struct mount *mt, const struct fuse_ctx *who, enum mount_view_kind kind,
		      const struct mount_tries *tries, struct mount_view **out, struct msg *m);
int mount__view_expire(struct mount_view *v, uint64_t after_ns);
int mount__view_validate(struct mount_view *v, const struct fs_view_report *r, struct msg *m);
int mount__view_busy(const struct mount_view *v, struct msg *m); /* the refusal during a commit */
/* Both free @v, unless they return ERR_BUSY. */
int mount__view_commit(struct mount_view *v, const struct fs_view_report *r, struct msg *m);
int mount__view_abort(struct mount_view *v, struct msg *m); /* waits, unless `guarded` is off */

/* ---- mount_view_texts.c: for the user; the first two return @err ---- */
int mount__view_explain(const struct mount_view *v, int err, struct msg *m);
int mount__view_explain_begin(enum mount_view_kind kind, int err, struct msg *m);
const char *mount__view_cause(enum fs_view_cause cause); /* the fields of the record "cause" */

/* ---- mount_guard.c: from a fiber; all may wait ---- */
/* Before a request of @v, which may be NULL, gets @errnum. Returns the answer. @v may be gone by
 * then, unless the request uses it. */
int mount__guard_error(struct mount_view *v, uint32_t opcode, int errnum);
/* Before another than its holder aborts @v. False: it is no longer open, and may be gone. */
bool mount__guard_abort(struct mount_view *v);

/* ---- mount_gid_map.c ---- */
/* From a fiber: maps the groups of the process who->pid in its new user namespace. Fills the
 * empty @gids with them; after a refusal, with the one that the process can map itself. */
int mount__gid_map_write(struct mount *mt, const struct fuse_ctx *who, struct buf *gids,
			 struct msg *m);

/* ---- mount_snapshots.c ---- */
void mount__snapshots_init(struct mount_snapshots *all);
int mount__snapshot_mount(struct mount *mt, const char *name); /* for -o snapshot; sets mt->msg */
void mount__snapshots_stop(struct mount *mt);		       /* from the drainer */
int mount__snapshots_refresh(struct mount *mt); /* asks the store whether the catalog has changed */
int mount__snapshots_watch(struct mount *mt);	/* from now on, if it has read the catalog */
/* Finds out whether the snapshot @name, or with NULL each one, has the directory of -o subdir. */
int mount__snapshots_probe(struct mount *mt, const char *name);
bool mount__root_lists_steps(const struct mount *mt); /* it stands for NODE_SNAPSHOTS */
uint64_t mount__snapshots_node(const struct mount *mt); /* the kernel's id of that directory */
/* The target of the symlink @node; of the present one if @node is 0. NULL: there is none. */
const struct mount_snapshot *mount__snapshot_latest(const struct mount *mt, uint64_t node);
struct mount_view *mount__snapshot_named(struct mount *mt, const char *name); /* or NULL */
/* @h has an inode number of the snapshot. */
bool mount__snapshot_admits(struct mount_snapshot *s, const struct fuse_in_header *h);
uint64_t mount__snapshot_ino(const struct mount_snapshot *s, fs_ino ino);
/* Before and after a request; neither waits. */
void mount__snapshot_use(struct mount_snapshot *s);
void mount__snapshots_trim(struct mount *mt);

/* From an operation: the snapshot that it reads, or NULL. */
static inline struct mount_snapshot *mount__snapshot(void)
{
	return mount__view() ? mount__view()->snapshot : NULL;
}

static inline uint64_t mount__ino_shown(fs_ino ino)
{
	return mount__snapshot() ? mount__snapshot_ino(mount__snapshot(), ino) : fs_ino_shown(ino);
}

/* Below the control directory, the mount's own suid and dev would apply to a snapshot. */
static inline bool mount__view_hides_privileges(const struct mount_view *v)
{
	return v && v->snapshot && !v->mount->cfg->options->snapshot;
}

/* ---- mount_channel.c: control_protocol.h. Errors are positive errno values. ---- */
int mount__channel_open(struct mount *mt, const struct fuse_ctx *who, struct mount_channel **out);
/* Is @view the last one that an open channel has held? */
bool mount__channels_held(const struct mount *mt, uint64_t view);
/* @process: the kernel's lock owner, which all threads share. An ioctl does not tell it. */
int mount__channel_write(struct mount_channel *c, uint32_t pid, uint64_t process, bool by_ioctl,
			 struct slice request);
void mount__channel_flush(struct mount_channel *c,
			  uint64_t process); /* it has closed a descriptor */
/* Waits for records, and moves them to @out. None: no request runs. */
int mount__channel_read(struct mount_channel *c, size_t size, struct buf *out);
void mount__channel_close(struct mount_channel *c); /* frees it in the background */
void mount__channels_close(struct mount *mt);	    /* all; their workers then end */
bool mount__channels_busy(const struct mount *mt);  /* one of their workers has work */

/* ---- mount_control.c ---- */
void mount__control_serve(struct mount_request *r);
bool mount__control_interrupt(struct mount *mt, uint64_t unique); /* false: no request of it */
void mount__reply_errno(const struct mount_request *r, int errnum); /* without libfuse */

/* In a loop over a view's inodes, after so many: now and then the mount serves other requests. */
static inline void mount__view_pause(size_t inodes)
{
	if (inodes % 2048 == 0)
		(void)fiber_sleep(0);
}

#endif
