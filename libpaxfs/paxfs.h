/* libpaxfs: change many files of a paxfs mount atomically. libpaxfs(3) has the details.
 *
 *     cc app.c $(pkg-config --cflags --libs paxfs)
 *
 * A transaction works on a view, a private copy of the mount. Functions return a negative errno
 * value on failure. After every error but -PAXFS_EUNKNOWN, the call has changed no file.
 *
 * Threads may run transactions at the same time; only one may be in a call on each handle.
 * When the program exits, dies or calls exec, the mount aborts its open transactions.
 *
 * SPDX-License-Identifier: Apache-2.0
 */
#ifndef PAXFS_H
#define PAXFS_H

#include <errno.h>
#include <stddef.h>

#ifdef __cplusplus
extern "C" {
#endif

/* The library returns these three for no other reason. */
#define PAXFS_ECONFLICT EAGAIN	   /* others have changed what it used: run it again */
#define PAXFS_ESESSION	ECONNRESET /* the store has closed the mount's session: run it again */
#define PAXFS_EUNKNOWN	ECOMM	   /* the commit makes all changes or none: check the files */

/* Calls @fn with the view's counterpart of @mount, a mount point or a directory below one. Commits
 * if @fn returns 0. After a conflict or the end of the session, calls @fn on a new view, up to
 * @retries times. Up to two of these may also follow -EBUSY. After a conflict, the new view reserves
 * what it uses.
 *
 * @fn borrows @dirfd, closes the files that it opens, and returns a positive value to abort.
 * Returns 0 after a commit, that positive value, or an error; -ECANCELED if @fn was negative. */
int paxfs_run(const char *mount, unsigned retries, int (*fn)(int dirfd, void *arg), void *arg);

#define PAXFS_TOUCH	1u /* changed files get the time of the commit as mtime, too */
#define PAXFS_RESERVE	2u /* other writers of the files that it uses wait for it, for up to 30 s */
#define PAXFS_READ_ONLY 4u /* it sees one moment beside any writer; changes give EROFS */

/* The same with these @flags. The last two exclude each other. */
int paxfs_run_with(const char *mount, unsigned flags, unsigned retries,
		   int (*fn)(int dirfd, void *arg), void *arg);

/* A static text for a result of this library; never NULL. */
const char *paxfs_strerror(int result);

/* ---- the same in single steps ---- */

struct paxfs_txn;

/* Sets *@txn to a handle for paxfs_free(), or to NULL on failure. @flags: as above. */
int paxfs_begin(const char *mount, unsigned flags, struct paxfs_txn **txn);

/* For openat() and the like. The library closes it when the transaction ends; then -EBADF. */
int paxfs_dirfd(const struct paxfs_txn *txn);

/* 0 if all that the transaction has read is still true. The transaction stays open. */
int paxfs_validate(struct paxfs_txn *txn);

/* 0: all changes are durable and visible. Ends the transaction, unless it returns -EBUSY because
 * files of the view are open for writing. */
int paxfs_commit(struct paxfs_txn *txn);

/* Discards the changes, and ends the transaction. */
int paxfs_abort(struct paxfs_txn *txn);

/* Aborts the transaction if it is open. In a child of fork(), frees only the child's copy; other
 * calls there give -EPERM. Takes NULL. */
void paxfs_free(struct paxfs_txn *txn);

#define PAXFS_CHANGED 1 /* somebody else has changed the file */
#define PAXFS_LOCKED  2 /* the transaction locked it, and somebody else holds a lock on it */

/* Both describe the last validation or commit. @txn owns the texts until the next one. */

/* The path of conflict number @index, relative to the mount point; NULL behind the last. Sets
 * *@why, unless @why is NULL. */
const char *paxfs_conflict(const struct paxfs_txn *txn, size_t index, int *why);

/* A sentence that tells the user why it failed, and what to do; "" if it did not. */
const char *paxfs_message(const struct paxfs_txn *txn);

#ifdef __cplusplus
}
#endif

#endif
