/* Mounting: the FUSE session on the loop, its options, and the conventions of mount(8). */
#ifndef PAXFS_MOUNT_MOUNT_H
#define PAXFS_MOUNT_MOUNT_H

#include <stdint.h>

#include "base/msg.h"

/* What -o takes (docs: mount.paxfs(8)). Unknown options are errors. */
struct mount_options {
	bool read_only, allow_other, default_permissions, suid, dev, exec;
	bool noatime, strictatime;
	bool local_locks; /* flock and fcntl locks between the processes of this mount alone */
	bool shared_maps; /* several mounts may lock a file that serves as shared memory */
	bool file_fence;  /* a lost lock fences only its file, and no process */
	bool cache_close; /* changes of open files gather in the mount */
	bool cache_fsync; /* changes return from memory, and the kernel keeps attributes */
	bool kernel_leases; /* the kernel keeps attributes with cache=strict, too */
	bool sync, dirsync;
	bool has_session_timeout;
	bool has_suid, has_dev; /* these options were given, and are not only root's default */
	bool debug;	       /* libfuse's own trace */
	uint64_t timeout_ns;   /* of a call while a majority is down; 0 = wait (interruptible) */
	uint64_t session_ns; /* after so long a silence others close this mount's session */
	uint64_t deferral_ns; /* but only after this time, if it obstructs nobody; or 0 */
	uint64_t lock_deferral_ns; /* the same, but only while it holds locks */
	uint64_t slow_ns;    /* calls that take so long are kept and logged */
	uint32_t max_background;
	uint32_t read_ahead_mib; /* memory for read-ahead; 0: none */
	uint32_t data_cache_mib; /* memory for cached blocks; and as much for copies of mapped pages */
	uint32_t max_inodes; /* that the kernel may know; beyond that it is made to forget */
	bool no_prune;	     /* ... as on kernels before 6.18 */
	bool no_direct_mmap; /* as on kernels before 6.6: no FUSE_DIRECT_IO_ALLOW_MMAP */
	bool no_lease;
	bool no_spread, spread_all; /* as in struct fs_options */
	bool exported; /* by an NFS or SMB server: shows only published snapshots, by their time */
	bool mode_only; /* for a server that ignores ACLs: a file with one is its owner's alone */
	uint32_t lease_cache_mib;	     /* memory for names and attributes under leases */
	uint64_t entry_timeout_ns, attr_timeout_ns; /* the kernel keeps them so long, true or not */
	bool observer; /* its key may only read */
	bool may_hold; /* but the store lets that key take shared locks, and keep deleted files */
	bool idmap;    /* allows id-mapped mounts, so most requests lack their caller's ids */
	bool exclusive; /* among the mounts with this option, one at a time owns the root */
	uint32_t store_owner; /* the user who runs a local store; UINT32_MAX: not given */
	uint32_t txn_memory_mib; /* of one view */
	uint32_t txn_max;	 /* views of one user */
	char **notify;		 /* owned, with its paths: the trees whose watchers get events */
	uint32_t notify_count, notify_max;
	char *snapshot;	       /* owned; the name of the one to mount, or NULL */
	char *subdir;	       /* owned; the path of the directory to show as the root, or NULL */
	struct {	       /* of a confined credential: the one that has `subdir`; else zeros */
		uint64_t root;
		char *path;	   /* owned */
		size_t subdir_len; /* so many bytes of `subdir` name it */
	} volume;
	char *control_dir;     /* owned; or NULL */
	char *key_file;	       /* owned; or NULL */
	char *metrics;	       /* owned; where to serve them, or NULL */
	char *fsname;	       /* owned; default: the endpoints */
	char *kernel;	       /* owned; options handed to mount(2) through libfuse */
};
void mount_options_default(struct mount_options *o, bool root);
/* Parses "a,b=c"; drops what mount(8) hands to every helper (defaults auto noauto user users owner
 * group nofail _netdev comment= x-*). ERR_USAGE with a message that names the option. */
int mount_options_parse(struct mount_options *o, const char *list, struct msg *m);
/* The next option of *@list, as typed; the caller's. NULL at the end. A value in double quotes may hold
 * commas, and "" for one quote. */
char *mount_options_next(const char **list);
bool mount_options_claims(const struct mount_options *o); /* will the mount claim places? */
/* May the kernel keep attributes, and the names of directories? */
bool mount_options_kernel_leases(const struct mount_options *o);
void mount_options_release(struct mount_options *o);

struct anchor_link;
struct exporter;
struct kv_memory;
struct kv_trust;

struct mount_config {
	const char *endpoints;	/* numeric "host:port,..." */
	const char *mountpoint; /* absolute */
	const struct mount_options *options;
	struct kv_memory *memory;    /* may be NULL */
	char *(*look_up)(void);	     /* as in kv_client_config */
	struct kv_trust *trust;	     /* NULL: plaintext, with whoever is there */
	struct exporter *exporter;   /* of a node in this process; may be NULL */
	struct anchor_link *anchor;  /* NULL: the mount ends with this process */
	/* May be NULL. The mount has a session, and the options may still change. An error ends it. */
	int (*admitted)(void *ctx, struct msg *m);
	bool replaces_dead;	     /* a dead mount stays on the mount point until the store answers */
	uint64_t connect_timeout_ns; /* until the first quorum read; 0 = as long as it takes */
	void (*shrinking)(void); /* may be NULL. The ending mount has stored more of its queue */
	void (*ending)(void *ctx); /* may be NULL. Once it has returned, nobody may call mount_stop */
};

/* Mounts and serves until unmounted or SIGINT/SIGTERM (which unmount cleanly) or mount_stop().
 * @ready is called once, after INIT and the first quorum read have succeeded: only then is a mount
 * reported as done. Checks beforehand, each with a clear message: mount point missing, not a
 * directory, not empty, mounted already; no /dev/fuse; no permission; endpoints unreachable; store
 * not initialised or not formatted. Returns 0 after a clean unmount that lost nothing. Creates its
 * own loop on the calling thread. @handle_signals: false when embedded in a node process. */
struct mount;
int mount_run(const struct mount_config *cfg, bool handle_signals,
	      void (*ready)(void *ctx, struct mount *mt), void *ctx, struct msg *m);
/* From `ready` on: what the user must know about this kernel, or NULL. Only the first server tells. */
const char *mount_kernel_warning(const struct mount *mt);
void mount_stop(struct mount *mt); /* any thread: unmounts, mount_run returns */
/* From now on, a crash skips its core dump if that could wait for the mount. */
void mount_die_at_faults(void);

/* ERR_* when @path cannot be a mount point now; see mount_run. */
int mount_check_point(const char *path, struct msg *m);
/* ERR_EXISTS, with the remedy, if @path leads into a FUSE mount whose process has ended. */
int mount_check_alive(const char *path, struct msg *m);
/* Is @path, a canonical one, the mount point of such a paxfs mount? The second also unmounts it. */
bool mount_is_dead(const char *path);
bool mount_detach_dead(const char *path);

#endif
