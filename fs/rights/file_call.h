/* A call by path as one value, so that a command can run it itself or send it to a node
 * (fs/keys/README.md). */
#ifndef PAXFS_FS_FILE_CALL_H
#define PAXFS_FS_FILE_CALL_H

#include "fs/fs.h"

#define FS_PATH_MAX	  4096u
#define FS_CALL_ITEMS_MAX 64u
#define FS_CALL_VALUE_MAX (256ull << 20)
#define FS_CALL_PART	  WRITE_SIZE_MAX /* bytes of a file that one FS_GET gives to a user */

struct fs_user {
	struct fs_cred cred; /* uid 0 has the rights of root */
	const uint32_t *groups;
	uint32_t group_count;
	uint8_t protected_symlinks, protected_regular; /* as in /proc/sys/fs */
	bool read_only;
	struct slice prefix; /* the directory that is "/" for this user; without symlinks */
	bool gave_up; /* set during a call: it ends with ERR_INTERRUPTED before its next step */
};

enum fs_verb { /* the numbers travel on the wire */
	FS_STAT,
	FS_GET,
	FS_MGET,
	FS_LIST,
	FS_WHERE,
	FS_WATCH,
	FS_PUT, /* from here on they change files */
	FS_DEL,
	FS_MPUT,
	FS_CAS,
	FS_SWAP,
};

struct fs_call { /* borrows everything */
	enum fs_verb verb;
	const struct fs_kv_item *items; /* one; SWAP: two; MGET, MPUT: any number */
	uint32_t count;
	bool follow;	       /* STAT: a last symlink */
	bool with_attr;	       /* LIST */
	bool expect_absent;    /* CAS; else */
	struct slice expected;
	fs_ino ino;	  /* LIST, WATCH: of the answer before; 0: there was none */
	uint64_t cursor;  /* LIST: of the answer before. GET: number of the part */
	uint64_t version; /* WATCH: the last one seen */
	uint64_t wait_ns; /* WATCH */
};

struct fs_answer { /* zero-initialise */
	/* Owned. GET: the value, or for a user one part. CAS with ERR_CONDITION: the present value.
	 * MGET, LIST: entries. WHERE: the inode's key. */
	struct buf data;
	fs_ino ino;		     /* STAT, GET, LIST, WHERE, WATCH */
	uint32_t mode;		     /* STAT */
	uint64_t version;	     /* GET, MGET's first. WATCH: the new one; 0: none, ask again */
	uint64_t size, data_version; /* GET: parts belong together if these and `ino` agree */
	uint64_t cursor;	     /* LIST: where to go on; 0: the end */
	uint32_t failed;	     /* MPUT: the item that an error is about, from 1; or 0 */
	uint32_t inode_group, dentry_group, data_group; /* WHERE */
	uint32_t leader; /* of inode_group; left to the caller, who has the client */
};
void fs_answer_release(struct fs_answer *a); /* it is all zeros again */

struct fs_entry {
	struct slice bytes; /* LIST: a name. MGET: a value */
	bool known;	    /* LIST: size and time are set. MGET: the file exists */
	uint8_t type;	    /* DT_* */
	fs_ino ino;
	uint64_t size;
	int64_t mtime_ns;
};
bool fs_entry_next(struct dec *entries, struct fs_entry *out); /* false: the end, or malformed */

static inline bool fs_call_changes(const struct fs_call *q)
{
	return q->verb >= FS_PUT;
}

/* With all rights; new files belong to @cred. Replaces @a. Errors are those of fs_kv_*(). */
int fs_call_run(struct fs *fs, const struct fs_cred *cred, const struct fs_call *q, struct fs_answer *a);

/* With the rights of @user. Also ERR_ACCESS, ERR_PERM, ERR_READ_ONLY; ERR_STALE: the path of a LIST
 * leads to another directory by now; ERR_TOO_BIG: the paths pass too many directories. */
int fs_call_run_as(struct fs *fs, const struct fs_user *user, const struct fs_call *q,
		   struct fs_answer *a);

#endif
