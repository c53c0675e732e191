/* Changes at a quota (docs/internals/quotas.md), for the files of this folder. */
#ifndef PAXFS_FS_QUOTA_H
#define PAXFS_FS_QUOTA_H

#include "base/intent.h"
#include "fs/fs_internal.h"

/* ---- weigh.c: each adds to @sum what keys in the store cost their volume ---- */

int fs__weigh_range(struct fs *fs, struct slice from, struct slice to, struct volume_size *sum);
int fs__weigh_data(struct fs *fs, uint64_t data_id, struct volume_size *sum);
/* Its record and attributes. *@data_id: its contents, if they count for the same volume; else 0. */
int fs__weigh_inode(struct fs *fs, fs_ino ino, struct volume_size *sum, uint64_t *data_id);

/* ---- grace.c ---- */

struct fs_grace {	    /* of this mount in one volume, or outside of all */
	uint64_t until_ns;  /* it has deleted a small file lately */
	uint64_t needed_ns; /* till then it asks for grace at the first try */
	uint64_t used;	    /* bytes */
};

struct fs_grace *fs__grace_of(struct fs *fs, uint32_t volume); /* volume.c */
void fs__grace_earn(struct fs *fs, fs_ino ino, const struct fs_inode *deleted);
int fs__exec_with_grace(struct fs_op *op); /* as txn_exec */

/* ---- quota.c ---- */

void fs__add_intent(struct txn_mini *m, struct slice beside, enum intent intent);
/* As fs__op_exec, but a full store takes it if it adds no bytes. */
int fs__exec_overwrite(struct fs_op *op);
/* Executes @op, as the commit @l unless that is NULL. After ERR_QUOTA it tries again if the net
 * change fits, or while a deletion is about to free space. */
int fs__exec_within_quota(struct fs_op *op, const struct txn_large *l);

#endif
