/* The texts that tell the user how a transaction went. */
#include "base/err.h"
#include "kv/reserve.h"
#include "mount/views/mount_views.h"

#define UNCHANGED "; nothing has changed"

static int explain_limit(const struct mount_view *v, const struct fs_view_stats *s, struct msg *m)
{
	uint32_t mib = v->mount->cfg->options->txn_memory_mib;

	if (v->over_limit)
		return msg_set(m, ERR_LIMIT,
			       "the transactions of user %u together need more than %u MiB of the "
			       "mount's memory" UNCHANGED ": run fewer at once, or raise the mount "
			       "option txn_memory",
			       v->uid, USER_MEMORY_VIEWS * mib);
	if (s->too_large)
		return msg_set(m, ERR_LIMIT,
			       "the transaction needs more than the %u MiB of one commit" UNCHANGED
			       ": split it, or replace large files instead of overwriting them",
			       TXN_LARGE_BYTES_MAX >> 20);
	if (s->doomed == ERR_LIMIT)
		return msg_set(
			m, ERR_LIMIT,
			"the transaction needs more than %u MiB of the mount's memory" UNCHANGED
			": split it, or raise the mount option txn_memory",
			mib);
	return msg_set(
		m, ERR_LIMIT,
		"the transaction is too large for the store, which takes %u MiB in one commit, "
		"and less while other large commits run" UNCHANGED ": split it",
		TXN_LARGE_BYTES_MAX >> 20);
}

static const char *text_of(int err)
{
	switch (err) {
	case ERR_CONFLICT:
		return "others have changed or locked files that the transaction used" UNCHANGED
		       ": run it again";
	case ERR_QUOTA:
		return "the transaction adds to a volume that has reached its quota" UNCHANGED
		       ": see `paxfs volume ls`";
	case ERR_NOSPACE:
		return "the store has no space for the transaction" UNCHANGED
		       ": free some space, and run it again";
	case ERR_SESSION:
		return "the store closed the mount's session during the transaction" UNCHANGED
		       ": run it again";
	case ERR_OUTCOME:
		return "the store did not confirm the commit, so either all changes were made or none: "
		       "check the files before you run the transaction again";
	case ERR_TIMEOUT:
		return "the store did not answer within the mount's timeout" UNCHANGED
		       ": see `paxfs status`, and run the transaction again";
	case ERR_CANCELED:
	case ERR_INTERRUPTED: return "the transaction was interrupted" UNCHANGED;
	default: return NULL;
	}
}

static int explain_lost_pin(int err, struct msg *m)
{
	if (err == ERR_NOSPACE)
		return msg_set(
			m, err,
			"the store is short of space, so it has given up the old data that the "
			"transaction read: free some space, and run it again");
	if (err == ERR_TIMEOUT)
		return msg_set(m, err,
			       "a read-only transaction may last %u hours: read a snapshot instead",
			       KV_UNNAMED_HOURS_MAX);
	return msg_set(
		m, err,
		"the store has given up the old data that the transaction read, because it did "
		"not hear from the mount: run it again");
}

int mount__view_explain(const struct mount_view *v, int err, struct msg *m)
{
	struct fs_view_stats s;

	if (err == 0)
		return 0;
	fs_view_stats_get(v->view, &s);
	if (s.lost_pin)
		return explain_lost_pin(s.doomed, m);
	if (err == ERR_UNSUPPORTED && v->read_only)
		return msg_set(
			m, err,
			"a program has asked for a file lock, and a read-only transaction might show "
			"it the middle of somebody's locked work: use --reserve instead");
	if (err == ERR_LIMIT)
		return explain_limit(v, &s, m);
	if (err == ERR_CANCELED && v->alarm == err)
		return msg_set(m, err,
			       "`paxfs txn abort` or a forced upgrade of the mount has aborted "
			       "the transaction" UNCHANGED);
	if (err == ERR_LEVEL)
		return msg_set(
			m, err,
			"the transaction is too large for a group that has not reached its level "
			"(%u changed keys, %u checks, %u groups, %u MiB)" UNCHANGED
			": see `paxfs upgrade`, or split the transaction",
			TXN_MUTS_MAX, TXN_CONDS_MAX, TXN_GROUPS_MAX, COMMAND_SIZE_MAX >> 20);
	if (text_of(err))
		return msg_set(m, err, "%s", text_of(err));
	return msg_set(m, err, "the transaction failed (%s)" UNCHANGED, err_text(err));
}

static const char *why_no_pin(int err)
{
	switch (err) {
	case ERR_LEVEL: return "upgrade all nodes, then run `paxfs upgrade --finish`";
	case ERR_LIMIT: return "the store, or the mount's key, has too many of them: end one";
	case ERR_NOSPACE: return "the store is short of space";
	case ERR_UNSUPPORTED: return "the store is a standby, or becomes one: read a snapshot";
	case ERR_WOULD_BLOCK: return "a large commit does not end: see `paxfs health`";
	case ERR_TIMEOUT: return "a group does not answer: see `paxfs health`";
	default: return err_text(err);
	}
}

int mount__view_explain_begin(enum mount_view_kind kind, int err, struct msg *m)
{
	if (kind == VIEW_READ_ONLY)
		return msg_set(m, err, "cannot begin a read-only transaction: %s", why_no_pin(err));
	if (err == ERR_READ_ONLY)
		return msg_set(
			m, err,
			"the mount is read-only: use --read-only, or a mount that can write");
	return msg_set(m, err, "cannot begin a transaction: %s", err_text(err));
}

static_assert(KV_RESERVE_WAIT_NS == 30 * NS_PER_S, "a text names it");

const char *mount__view_cause(enum fs_view_cause cause)
{
	static const char *const texts[] = {
		[FS_VIEW_EXPIRED] =
			"expired its reservations have ended, because they had delayed others "
			"for 30 s: shorten the transaction, and let it wait for no outside writer",
		[FS_VIEW_LEVEL] =
			"level it could reserve nothing: upgrade all nodes, then run `paxfs "
			"upgrade --finish`",
		[FS_VIEW_UNRESERVED] =
			"limit the store has refused further reservations: split the "
			"transaction",
		[FS_VIEW_UNWRITABLE] =
			"unwritable you may not write that file or directory, so the "
			"transaction could not reserve it",
		[FS_VIEW_GAVE_WAY] =
			"move it has ended its reservations, because a move between directories "
			"waited on the same mount, and blocked all such moves there: run it on "
			"another mount",
		[FS_VIEW_CLAIMED] =
			"claim a mount with cache=fsync had claimed those files, and they have "
			"changed since: run it again",
	};

	return texts[cause];
}
