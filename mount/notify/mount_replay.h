/* Shared inside mount/notify/. */
#ifndef PAXFS_MOUNT_NOTIFY_MOUNT_REPLAY_H
#define PAXFS_MOUNT_NOTIFY_MOUNT_REPLAY_H

#include "fs/notify/fs_tracker.h"
#include "mount/notify/mount_notify.h"
#include "mount/views/mount_views.h"

/* A dummy is an inode that exists only for one replay. The lowest bit says that it is a directory. */
#define NODE_DUMMIES	 (NODE_CONTROL + (1ull << 49))
#define DUMMY_NUMBERS	 (1ull << 48)
#define REPLAY_HANDLE	 (UINT64_MAX - 1) /* the `fh` of the replayer's open file */
#define REPLAY_ATTRS	 4u

static inline bool replay_is_dummy(uint64_t node)
{
	return node >= NODE_DUMMIES && node < NODE_DUMMIES + DUMMY_NUMBERS;
}

static inline uint64_t replay_ino_shown(uint64_t node)
{
	return replay_is_dummy(node) ? node - NODE_CONTROL : fs_ino_shown(node);
}

/* The replayer holds two directories. A call names its places by them. */
enum replay_verb {
	REPLAY_ROOT,  /* the mount's root becomes the directory of names[0] */
	REPLAY_ENTER, /* so does that name */
	REPLAY_MKNOD,
	REPLAY_MKDIR,
	REPLAY_UNLINK,
	REPLAY_RMDIR,
	REPLAY_RENAME, /* names[1] to names[0] */
	REPLAY_EXCHANGE,
	REPLAY_MODIFY, /* these two: of the directory itself, if the name is empty */
	REPLAY_ATTRIB,
	REPLAY_CLOSE,
	REPLAY_END,
};

struct replay_name {
	unsigned slot; /* 0 or 1 */
	uint64_t dir;  /* an inode, or a dummy */
	char name[FS_NAME_MAX + 1];
	uint64_t node; /* the answer to its LOOKUP: likewise; 0: absent */
	uint32_t type; /* of that inode, as S_IFMT gives it */
	bool is_true;	/* the store has it so */
	bool is_lost;	/* the store has taken the name from the inode that the tracker has there */
	fs_ino later;	/* the kernel may have this one there, without a record of the mount; or 0 */
	bool is_new; /* ... and then under no other name */
	bool is_free; /* no program uses the kernel's other inode `other` under that name */
	fs_ino other;
	uint64_t searches; /* as of that verdict */
	uint64_t namings; /* of a step to a directory: mount_dentries.namings before its plan */
	bool was_asked;
	_Atomic bool is_doubtful; /* an answer moves a directory here, and names drift */
};

struct replay_call {
	enum replay_verb verb;
	struct replay_name names[2]; /* the second has dir 0 unless the verb needs it */
	bool decides;		     /* its success tells the tracker's event */
	struct fs_attr attrs[REPLAY_ATTRS];
	uint32_t attr_count;
	uint64_t changes; /* mount.pages.changes before they were read */
	uint64_t old_ns;  /* from then on they are too old */
	fs_ino resized;	  /* the kernel takes a size of this inode from the call; or 0 */
	int errnum;	  /* of the system call */
	bool must_repeat; /* the mount has refused it, because its plan no longer held */
};

struct replay_ahead { /* the kernel has this name from a later state than the tracker's events */
	UT_hash_handle hh;
	fs_ino ino;
	uint64_t searches; /* mount_dentries.searches at the last LOOKUP */
	char key[];	   /* the parent's number, and the name */
};

struct mount_notify {
	struct mount *mount;
	struct fs_tracker *tracker;
	struct fiber_group fiber;
	struct fiber_cond progress; /* a round or a call has ended */
	bool is_silent;		    /* the kernel has no inode yet */
	bool knows_ahead; /* false in a successor's first round, and in one that adds a directory */
	fs_ino full;
	uint64_t replays, failures;

	struct replay_ahead *ahead;
	uint32_t ahead_swept; /* entries after the last sweep */

	struct replayer *replayer; /* during a batch; else NULL */
	uint64_t dirs[2];	   /* that it holds; or 0 */
	uint64_t batch_ns, searches; /* at the batch's start */
	struct replay_call *call;    /* under way; or NULL */
	uint32_t answers;	     /* fibers that use it */
	struct env_timer idle;	     /* starts the closer, while the tracker waits for the store */
	struct fiber_group closer;
	bool knows_replayer; /* by its thread id, as a first lookup has proved */
	uint64_t last_dummy;
	char hidden[40]; /* the name of a dummy directory in the root */
};

/* ---- mount_replay.c ---- */
int replay_event(void *notify, const struct fs_event *e); /* the tracker's `tell` */
void replay_end_round(struct mount_notify *n);
uint64_t replay_new_dummy(struct mount_notify *n, bool is_dir);

/* ---- mount_ahead.c ---- */
bool replay_kernel_has(const struct mount *mt, fs_ino ino); /* true in doubt */
/* The inode that the kernel may have under that name; or 0. */
fs_ino replay_kernel_inode(const struct mount_notify *n, fs_ino dir, const char *name);
/* Finds out whether a program would suffer from the pretended answer, and sets `is_free`. May wait. */
void replay_examine(struct mount_notify *n, struct replay_name *at);
bool replay_is_harmless(const struct mount_notify *n, const struct replay_name *at); /* right now */
void replay_sweep_ahead(struct mount_notify *n, bool all);

/* ---- mount_replayer.c: from a fiber ---- */
int replayer_start(struct mount *mt, struct replayer **out); /* returns an errno */
void replayer_run(struct replayer *r, struct replay_call *call); /* REPLAY_END frees @r */
pid_t replayer_thread(const struct replayer *r);
/* Has @thread been the replayer of a server that has crashed, and does it still exist? */
bool replayer_is_orphan(const struct mount *mt, uint32_t thread);

#endif
