/* `paxfs umount`, and umount.fuse.paxfs, the helper of umount(8). */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/child.h"
#include "base/err.h"
#include "mount/mount_type.h"
#include "tools/cli/queue_watch.h"
#include "tools/commands/commands.h"
#include "tools/output/json_out.h"
#include "tools/txn/mount_table.h"

enum { UMOUNT_USAGE = 1, UMOUNT_FAILED = 32 }; /* exit codes of umount(8) */

#define HASTY_NS (5 * NS_PER_S) /* umount -l and -f wait so long for progress */

static const char help[] =
	"usage: paxfs umount [OPTIONS] MNT\n"
	"       paxfs umount [OPTIONS] --wait\n\n"
	"Unmounts MNT, and waits until the store has all of the mount's changes. Fails if\n"
	"the mount has lost any. After Ctrl-C, the mount goes on storing them.\n\n";

struct umount_args {
	const char *path;
	uint64_t stall_ns;
	bool wait, discard, json;
	bool helper, hasty;
	char flags[16];	       /* for umount(8) */
	const char *namespace; /* likewise; or NULL */
};

/* ---- unmounting ---- */

/* These programs know who may unmount, and umount(8) keeps its table of options. Returns their exit
 * status. */
static int detach(const struct umount_args *a, const char *place)
{
	const char *as_user[] = {"fusermount3", "-u", place, NULL};
	const char *usual[] = {"umount",     a->flags, place, a->namespace ? "-N" : NULL,
			       a->namespace, NULL};
	const char **argv = a->helper || geteuid() == 0 ? usual : as_user;
	int status = child_run(argv, CHILD_SAME, CHILD_SAME);

	if (status == ERR_NOT_FOUND)
		return cli_error(UMOUNT_FAILED, "cannot run %s: %s", argv[0], strerror(errno));
	return status < 0 ? UMOUNT_FAILED : status;
}

/* For a mount without a socket: a dead one, or one in another network namespace. A child
 * calls fsync, so that the wait can end. Returns an errno. */
static int sync_root(const char *place, uint64_t timeout_ns)
{
	struct child c = {.stdio = CHILD_STDIO(CHILD_CLOSED, CHILD_CLOSED, CHILD_CLOSED),
			  .closes_rest = true,
			  .timeout_ns = timeout_ns,
			  .may_hang = true};
	int status;

	if (child_start(&c) < 0)
		return errno;
	if (c.pid == 0) {
		int fd = open(place, O_RDONLY | O_CLOEXEC);

		_exit(fd >= 0 && fsync(fd) == 0 ? 0 : errno);
	}
	status = child_wait(&c);
	return status == ERR_TIMEOUT ? ETIMEDOUT : status < 0 ? EINTR : status;
}

static int print_json(const struct queue_outcome *o, int rc)
{
	json_t *result = json_pack("{s:b, s:I, s:I}", "stored", rc == CLI_OK, "queued_bytes",
				   (json_int_t)o->bytes, "lost_changes", (json_int_t)o->lost);
	int printed = json_print(result, JSON_COMPACT);

	return rc ? rc : printed;
}

/* Takes @list. */
static int await_end(const struct umount_args *a, struct queue_watch *list)
{
	struct queue_outcome o = queue_watch_wait(list, a->stall_ns);
	const char *who = a->wait ? "a mount" : "the mount";
	int rc = CLI_OK;

	if (o.stalled && a->discard)
		o = queue_watch_discard(list);
	queue_watch_free(list);
	if (o.stalled)
		rc = cli_error(a->hasty ? CLI_OK : CLI_UNREACHABLE,
			       "%s has not finished storing its changes; its process goes on, and "
			       "`paxfs umount --wait` waits for it",
			       who);
	if (o.lost > 0)
		rc = cli_error(CLI_FAILED, "%s has lost %llu change%s; its log names the files",
			       who, (unsigned long long)o.lost, o.lost == 1 ? "" : "s");
	if (o.died)
		rc = cli_error(CLI_FAILED, "the process of %s has died: changes may be lost", who);
	return a->json ? print_json(&o, rc) : rc;
}

/* Scripts remove dead mounts with umount(8), so the helper fails only for a known loss. */
static int unmount_unwatched(const struct umount_args *a, const char *place)
{
	int error = sync_root(place, a->stall_ns), rc = CLI_OK;

	if (error == ETIMEDOUT && !a->hasty)
		return cli_error(CLI_UNREACHABLE, "%s stays mounted: fsync has timed out", place);
	if (detach(a, place) != 0)
		return CLI_FAILED;
	if (mount_errno_is_death(error) && !a->helper)
		rc = cli_error(CLI_FAILED,
			       "unmounted %s, but its process had died: any queued "
			       "changes are lost",
			       place);
	else if (error == EIO || (error && !a->helper))
		rc = cli_error(CLI_FAILED, "unmounted %s, but changes may be lost: fsync: %s",
			       place, strerror(error));
	return a->json ? print_json(&(struct queue_outcome){0}, rc) : rc;
}

static int unmount_row(const struct umount_args *a, const struct mount_row *row)
{
	struct queue_watch *w =
		queue_watch_open(geteuid() == 0 ? row->owner : geteuid(), row->device, 0);
	struct umount_args rest = *a;
	int rc = CLI_FAILED;
	bool stalled;

	if (!w)
		return unmount_unwatched(a, row->place);
	/* The unmount of a user's mount would discard the pages that the kernel has queued. */
	stalled = queue_watch_wait_for_pages(w, a->stall_ns).stalled;
	if (stalled)
		rest.stall_ns = 1; /* the timeout is over */
	if (stalled && !a->hasty && !a->discard)
		rc = cli_error(CLI_UNREACHABLE,
			       "%s stays mounted: it may not have stored all changes of mapped files",
			       row->place);
	else if (detach(a, row->place) == 0)
		return await_end(&rest, w);
	queue_watch_free(w);
	return rc;
}

static int unmount(const struct umount_args *a)
{
	struct mount_table t = {0};
	int rc = mount_table_read(&t);
	const struct mount_row *row = rc || a->namespace ? NULL : mount_table_at(&t, a->path);

	signal(SIGCHLD, SIG_DFL);
	if (row)
		rc = unmount_row(a, row);
	else if (a->helper)
		rc = detach(a, a->path);
	else if (rc == CLI_OK)
		rc = cli_error(CLI_FAILED, "%s is not the mount point of a paxfs mount", a->path);
	mount_table_release(&t);
	return rc;
}

/* ---- command lines ---- */

/* -i: no helper. -c, which only root may give: no look into the mount. */
static void args_init(struct umount_args *a)
{
	*a = (struct umount_args){.flags = {'-', 'i', geteuid() == 0 ? 'c' : '\0'}};
}

int cmd_umount(int argc, char **argv)
{
	struct umount_args a;
	const struct cli_option options[] = {
		{"-w, --wait",
		 "unmount nothing; wait for the changes of all your mounts,\n"
		 "including those that are unmounted already",
		 .set = &a.wait},
		{CLI_TIMEOUT("exit with 3 after TIME without progress (default: never)",
			     &a.stall_ns)},
		{"--discard", "after that timeout, drop the remaining changes", .set = &a.discard},
		{CLI_OUTPUT("", &a.json)},
		{0}};
	struct cli_line l = {help, options, .column = 23, .words_max = INT_MAX};

	args_init(&a);
	if (!cli_parse(&l, argc, argv))
		return l.status;
	if (!a.wait && l.count == 0)
		return cli_usage("umount", "give a mount point, or --wait");
	a.path = a.wait ? NULL : *l.words++;
	if (l.words[0])
		return cli_unexpected("umount", l.words[0]);
	if (a.discard && !a.stall_ns)
		return cli_usage("umount", "--discard needs --timeout");
	return a.path ? unmount(&a) : await_end(&a, queue_watch_open(geteuid(), 0, 0));
}

int cmd_umount_helper(int argc, char **argv)
{
	struct umount_args a;
	int c;

	args_init(&a);
	a.helper = true;
	opterr = 0;
	while ((c = getopt(argc, argv, "flnrvt:N:")) != -1 && c != '?') {
		if (c == 'N')
			a.namespace = optarg;
		else if (c != 't' && !strchr(a.flags, c))
			a.flags[strlen(a.flags)] = (char)c;
	}
	if (c == '?' || optind != argc - 1)
		return cli_error(UMOUNT_USAGE,
				 "usage: umount.fuse.paxfs MNT [-flnrv] [-N NAMESPACE]");
	a.path = argv[optind];
	a.hasty = strpbrk(a.flags, "fl") != NULL;
	a.stall_ns = a.hasty ? HASTY_NS : 0;
	return unmount(&a) == CLI_OK ? 0 : UMOUNT_FAILED;
}
