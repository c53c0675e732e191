/* What a server keeps in the shared state, and how its successor goes on from there (README.md). */
#ifndef PAXFS_MOUNT_HANDOVER_MOUNT_TAKEOVER_H
#define PAXFS_MOUNT_HANDOVER_MOUNT_TAKEOVER_H

#include "mount/handover/handover_state.h"
#include "mount/mount_internal.h"

/* ---- mount_handles.c: the kernel's `fh` is an index into the table of open files, plus one ---- */

struct mount_handle { /* it never moves */
	uint64_t fh;
	struct handover_handle *shared;
	void *object; /* an fs_file, open_dir or mount_channel; NULL: it gives ESTALE */
	LIST_ENTRY(mount_handle) link; /* among the free ones, or the marked ones of its inode */
	bool with_opener; /* its opener is known to have closed no descriptor of it */
	bool searched;	  /* it was open with O_RDWR at the fence's last search */
};

/* Before the answer to @r, which opens @node. Borrows @object. Returns the `fh`. */
uint64_t mount__handle_new(const struct mount_request *r, enum handover_kind kind, uint64_t node,
			   int flags, void *object);
/* The fiber must not wait between this and its answer. */
void mount__handle_free(struct mount *mt, uint64_t fh);
struct mount_handle *mount__handle(const struct mount *mt, uint64_t fh); /* NULL: it is free */
/* The next one in use after @h, or with NULL the first. */
struct mount_handle *mount__handle_next(const struct mount *mt, const struct mount_handle *h);
void mount__handles_adopt(struct mount *mt); /* a predecessor's; they have no objects yet */
void mount__handles_release(struct mount *mt);

/* Entries of the same table that note pins. They are no handles. */
struct mount_handle *mount__pin_entry_new(struct mount *mt, uint64_t node);
void mount__pin_entry_free(struct mount *mt, struct mount_handle *h);
struct mount_handle *mount__pin_entry_next(const struct mount *mt, const struct mount_handle *h);

/* A crash fences each inode that has a marked handle. */
void mount__handle_mark(struct mount *mt, uint64_t fh);
bool mount__handles_marked(const struct mount *mt, uint64_t node);
void mount__handles_unmark(struct mount *mt, uint64_t node);
/* After a crash, the inode's next close reports that a write-back has failed with @err. 0 takes that
 * back. It walks the whole table. */
void mount__handles_note_error(struct mount *mt, uint64_t node, int err);

/* ---- mount_takeover.c, mount_recover.c: from the first fiber; errors set mt->msg ---- */

void mount__share_identity(struct mount *mt); /* the first server, after INIT */
int mount__take_over(struct mount *mt);	      /* a failure during its turn ends the process */
bool mount__outwaits(int err); /* true, after a pause: the store is away, so try again */
void mount__recover_survey(struct mount *mt); /* of the requests in flight; it needs no store */
/* From the loop, after the survey: gives EIO to killed callers, or to @all, new ones included. */
void mount__recover_fail_calls(struct mount *mt, bool all);
int mount__recover(struct mount *mt);
/* Before @r takes an error that only its answer tells: after a crash it gives EIO. */
void mount__request_never_again(const struct mount_request *r);
int mount__give_up(struct mount *mt, const char *why); /* has the connection aborted; ERR_IO */
void mount__predecessor_gone(void *mount);	       /* from the loop */

/* A listing of the snapshots has no handle. Its positions tell whether it began before a crash. */
static inline uint64_t mount__snapshots_first_position(const struct mount *mt)
{
	return (uint64_t)(mt->state->head->crashes % 1024) << 20;
}

#endif
