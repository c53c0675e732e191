/* What the running kernel can do. Distributions backport features, so a flag of INIT or a probe
 * decides wherever one exists. No other file of mount/ looks at a version. */
#ifndef PAXFS_MOUNT_MOUNT_FEATURES_H
#define PAXFS_MOUNT_MOUNT_FEATURES_H

#include <stdint.h>

/* Flags of INIT that older headers lack. */
#define MOUNT_HAS_EXPIRE_ONLY	   (1ull << 35)
#define MOUNT_DIRECT_IO_ALLOW_MMAP (1ull << 36)
#define MOUNT_ALLOW_IDMAP	   (1ull << 40)
#define MOUNT_HAS_SYNCFS	   (1ull << 44)

struct mount_evidence {
	uint32_t minor;		  /* of the kernel's FUSE protocol */
	uint64_t offered, agreed; /* flags of INIT, and of its answer */
	uint32_t max_background;  /* of that answer */

	/* mount_evidence_probe fills the rest. */
	uint32_t user_background; /* the kernel lowers max_background to this for users; 0: unknown
				   */
	bool takes_prune;
	bool has_mount_ids; /* statx reports them */
	bool may_copy_pages;
};

struct mount_features {
	bool is_supported;     /* Linux 5.15 or newer */
	bool acl;	       /* the kernel checks ACLs */
	bool setxattr_ext;     /* SETXATTR says whether set-group-id has to go */
	bool copy_raises_size; /* 6.1: it knows the new size after copy_file_range */
	bool expires_names;    /* 6.2: a notice can expire a name without dropping it */
	bool direct_mmap;      /* 6.6: programs can map a descriptor that bypasses the pages */
	bool parallel_writes;  /* 6.9: direct writes can share the lock of their inode */
	bool names_drift;      /* before 6.14: the move of a dentry changes an unread LOOKUP's name */
	bool writes_late;      /* before 6.16: munmap does not wait for its write-back */
	bool clears_padding;   /* 6.17: write-back may zero a page beyond the file's size */
	bool prunes;	       /* 6.18: FUSE_NOTIFY_PRUNE */
	bool large_folios;     /* 7.4: it locks and writes back several pages as one */
	uint32_t background;   /* the kernel sends at least so many background requests at a time */
};

void mount_evidence_probe(struct mount_evidence *e, int fuse_fd); /* after the answer to INIT */
struct mount_features mount_features_of(const struct mount_evidence *e);

/* A kernel that writes late copies each dirty page, and counts the copies of all FUSE mounts. This
 * returns an upper bound of that count; UINT64_MAX if /proc does not tell; 0 on other kernels. */
uint64_t mount_copied_pages_max(void);

#endif
