/* What a PATH on the command line means. All commands that take a path or a key ask here.
 *
 * A path that leads into a mount of paxfs means what it means to the shell, or is refused. Any other
 * path is a key. The functions print their own failures, and return exit codes.
 */
#ifndef PAXFS_TOOLS_CLI_MOUNTED_H
#define PAXFS_TOOLS_CLI_MOUNTED_H

#include "mount/mount_tree.h"
#include "tools/cli/cli.h"

/* What becomes of a symlink inside the mount. One at the end of a path means the link itself. */
enum mounted_links {
	MOUNTED_FOLLOW,
	MOUNTED_INSPECT, /* the same, and a path in a transaction stands for the live file */
	MOUNTED_REFUSE,	 /* for a command that changes files: any user may have planted the link */
	MOUNTED_AS_NAME, /* for a path in a snapshot, where the link may be a directory */
	MOUNTED_OPEN,	 /* as MOUNTED_FOLLOW, but it also follows one at the end, as open(2) does */
};

struct mounted_path {
	const char *typed; /* borrowed */
	char *key;	   /* from a mount: begins with '/', and has no ".", ".." or empty names */
	char *source;	   /* the mount's endpoints, or its fsname=; NULL: the path is a key */
	bool wants_dir;	   /* it lies in a mount, and ends in "/" or "/." */
	fs_ino top;	   /* the root of its mount, which -o subdir chooses; else FS_ROOT_INO */
	size_t top_len;	   /* so many bytes of the key lead there */
	unsigned mount_id;
	char *literal; /* a key with the links as typed; NULL unless the path names the mount point */
	bool strays; /* the way has an absolute link, rises above its start, or leaves a mount */
	struct mount_tree tree; /* only from mounted_resolve_key; no cluster: the mount tells none */

	/* The key's first bytes lead to this inode, if the kernel knows the present names. */
	size_t anchor_len;
	uint64_t anchor_ino;
};

/* The end of @path may be missing. Release @out, also after a failure. */
int mounted_resolve(const char *path, enum mounted_links links, struct mounted_path *out);
/* The same for a command that mostly gets plain keys. If no mount of paxfs can be meant, it asks no file
 * system, and takes a removed working directory. */
int mounted_resolve_key(const char *path, enum mounted_links links, struct mounted_path *out);
/* Resolves @p anew by `typed`, `source` and `mount_id`, as MOUNTED_INSPECT, in any thread. It
 * prints nothing, and returns an errno. ENOENT: the path leads to no key; EXDEV: to a file outside
 * that source's mounts; ENOTCONN: the mount has ended. */
int mounted_resolve_again(struct mounted_path *p);
/* A checksum of the mounts above, at and below the mount point of @p. It touches none of them. */
uint32_t mounted_table_sum(const struct mounted_path *p);
void mounted_release(struct mounted_path *p);
/* Unless @o has endpoints, gives it those of the mount of @p, if there is one and it names them.
 * They last until the next call. */
void mounted_choose_store(const struct mounted_path *p, struct cli_client_options *o);
/* Does the key lead to the same place in the store? The kernel keeps the old name of a working
 * directory or a bind mount that another mount has renamed. The role user cannot ask, and passes. */
int mounted_verify(struct cli_session *s, const struct mounted_path *p);
/* Its verdict, for a caller who has looked the anchor up, with the result @err and @ino. */
int mounted_judge(struct cli_session *s, const struct mounted_path *p, int err, fs_ino ino);

/* The source of the paxfs mount that has the working directory. The caller's; NULL: there is none. */
char *mounted_here(void);

/* Does @path lead into a mount whose process has ended? Then tells that, and the remedy. */
bool mounted_is_dead(const char *path);

#endif
