/* How libpaxfs talks to a mount.
 *
 * The attribute CONTROL_XATTR of the mount's root names the control directory, below which lie:
 *
 *     control         anybody may open it; each open is a channel of its own
 *     txn/ID          mode 0700, belongs to the user who began the view
 *     txn/ID/root     the view's root directory
 *     snapshots/NAME  the root directory of a snapshot
 *
 * A client writes one request with one write(2), and reads records up to "end". The request runs in
 * the background meanwhile. A read waits for the next record, returns whole ones, and needs a
 * buffer of CONTROL_READ_MIN bytes. Requests and records end with NUL. Spaces separate their
 * fields; the last one may contain any other byte. A path that is too long for a record loses its
 * beginning to "...".
 *
 *     request            records
 *     version N          version    N: the highest that the client knows
 *     begin held LABEL   view       closing the channel aborts the view; no other commits it
 *     begin kept LABEL   view       it stays until commit, abort or the end of the mount
 *     reserve held|kept LABEL       as begin; the view reserves what it uses
 *     read-only held|kept LABEL     as begin; the view shows one moment, and refuses changes
 *     expire ID NS                  aborts the view after so long, unless it has ended
 *     list               view...    those of the caller; root gets all
 *     diff ID            change...
 *     regrouped ID       group... exposed... acl...     since version 2
 *     groups ID                     writes the sender's gid_map: its gid and its groups, unchanged
 *     guard ID                      from now on, errors of the doomed view wait; fails if one does
 *     validate ID        conflict... cause progress...
 *     touch ID                      its commit gives changed files its own mtime; since version 2
 *     commit ID          conflict... cause progress...    ends the view, unless the error is BUSY
 *     abort ID
 *
 *     version N          the highest that both know
 *     view ID UID PID AGE_NS STATE CHANGED_KEYS MEMORY_BYTES STAGED_BYTES LABEL
 *                        PID: who holds it, or 0; STATE: open, committing or doomed
 *     from PATH          the old name of the rename that follows
 *     change KIND TYPE PATH       KIND: A, M, D or R; TYPE: d for a directory, else f
 *     group GID COUNT PATH        new files of another group have replaced so many of this one
 *     exposed GID COUNT PATH      after "groups" has failed: so many of those grant more now
 *     acl GID COUNT PATH          after "groups": so many grant more, having lost their ACL
 *     conflict WHY PATH           WHY: changed or locked
 *     cause WORD TEXT             why reservations or a pin did not prevent the conflict. After the
 *                                 WORD "expired", another try would end likewise
 *     unchanged                   follows the conflicts of a view that has only read
 *     progress DONE TOTAL
 *     end ERROR TEXT              ERROR: the number of a code of base/err.h, 0 for success; TEXT:
 *                                 one sentence for the user that says what to do, or empty
 *
 * A mount answers an unknown request with USAGE. A client that does not ask for a version gets
 * version 1. Clients skip unknown records. From version 2, the process that asked owns the
 * channel: when it closes the file, held views end though children still have copies.
 *
 * If a held view has lost by a conflict, the channel's next one is its retry: it reserves what it uses.
 *
 * Mounts of 0.7.0 do not know "groups", "guard", "reserve", "read-only" and "expire".
 * mount/views/README.md explains the first two.
 *
 * A view's root has no control directory, and answers ENODATA for CONTROL_XATTR. A held view has an
 * empty directory of that name, as a mount point. Any other view has a symlink to the control
 * directory.
 *
 * On a read-only mount, opening the file for writing gives EROFS. A client then opens it for reading,
 * and sends each request by CONTROL_IOCTL. Such requests reach only read-only views.
 * EMFILE: the user has too many channels. A write gives EINVAL unless it
 * is one request, and EBUSY before the last "end" was read. A read gives EINTR for any signal, and
 * may be repeated; it returns 0 when no request runs. Numbers are decimal, and ERROR has no sign.
 *
 * Only its owner and root may use a view; for others there is none (NOT_FOUND). Closing a channel
 * interrupts a commit that is not decided yet. So does "abort" on another channel, which gives
 * BUSY.
 */
#ifndef PAXFS_MOUNT_CONTROL_PROTOCOL_H
#define PAXFS_MOUNT_CONTROL_PROTOCOL_H

#define CONTROL_VERSION	  2u
#define CONTROL_XATTR	  "paxfs.control" /* in no list of names */
#define CONTROL_DIR	  ".paxfs"	  /* unless -o control_dir says otherwise */
#define CONTROL_FILE	  "control"
#define CONTROL_VIEWS	  "txn"
#define CONTROL_SNAPSHOTS "snapshots"
#define CONTROL_VIEW_ROOT "root"
#define CONTROL_READ_MIN  (16u * 1024u) /* bytes; no record is longer */
#define CONTROL_IOCTL	  _IOW('P', 1, char[CONTROL_IOCTL_SIZE]) /* a request, padded with NUL */
#define CONTROL_IOCTL_SIZE 256u
#define CONTROL_LABEL_MAX 200u		/* bytes; a longer label is cut */

/* With -o subdir, each file has this unlisted attribute: the whole inode number of the mount's root
 * in decimal, then its present path in the store, as in "1234/a/b". Reading it needs no permission.
 */
#define SUBDIR_XATTR "system.paxfs.subdir"

/* The root has this unlisted, empty attribute if the mount's key is confined, and may write. */
#define CONFINED_XATTR "system.paxfs.confined"

/* Each file has this unlisted attribute: the cluster's id in hexadecimal, a space, and a TREE_
 * word. Reading it needs neither a permission nor the store. Mounts of 0.7.0 answer EOPNOTSUPP. */
#define TREE_XATTR "system.paxfs.tree"
#define TREE_LIVE  "live"
#define TREE_TXN   "txn"   /* also after its end */
#define TREE_OTHER "other" /* a snapshot, or the control directory */

#endif
