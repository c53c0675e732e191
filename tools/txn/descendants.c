#include "tools/txn/descendants.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/proc.h"
#include "base/u64.h"
#include "tools/cli/cli.h"
#include "tools/txn/signals.h"

#define NAMED_MAX    5u
#define DEPTH_MAX    256u /* of ancestors: ids that are used again during a walk could form a cycle */
#define PAUSE_NS_MAX (100 * NS_PER_MS)

struct census {
	uint64_t ids;	/* of all descendants, added up */
	unsigned users; /* of the view */
	struct msg names;
};

static bool descends_from(pid_t self, struct proc_stat p)
{
	for (unsigned depth = 0; depth < DEPTH_MAX && p.parent != self; depth++)
		if (proc_stat(p.parent, &p) != PROC_SEEN)
			return false;
	return p.parent == self;
}

/* An inherited descriptor has the same device, but belongs to a mount of our own namespace. */
static bool leads_into_view(const struct mount_table *t, int dir, const char *link)
{
	struct statx sx;

	if (statx(dir, link, AT_STATX_DONT_SYNC, STATX_MNT_ID, &sx) != 0 ||
	    makedev(sx.stx_dev_major, sx.stx_dev_minor) != t->used->device)
		return false;
	for (const struct mount_row *r = t->rows; r < t->rows + t->count; r++)
		if (r->id == sx.stx_mnt_id)
			return false;
	return true;
}

static bool uses_view(const struct mount_table *t, pid_t pid)
{
	char path[PROC_PATH_SIZE];
	bool uses = leads_into_view(t, AT_FDCWD, proc_path(path, pid, "cwd")) ||
		    leads_into_view(t, AT_FDCWD, proc_path(path, pid, "exe"));
	struct proc_list fds = proc_descriptors(pid);

	while (!uses && proc_list_next(&fds))
		uses = leads_into_view(t, fds.dir, fds.name);
	proc_list_release(&fds);
	return uses;
}

static void take_census(const struct mount_table *t, struct census *c)
{
	pid_t self = proc_self();
	struct proc_stat p;

	*c = (struct census){0};
	for (struct proc_list l = proc_processes(); proc_list_next(&l);) {
		if (proc_stat(l.number, &p) != PROC_SEEN || !descends_from(self, p))
			continue;
		c->ids += (uint64_t)l.number;
		if (uses_view(t, l.number) && c->users++ < NAMED_MAX)
			msg_add(&c->names, "%s%s (%d)", c->users > 1 ? ", " : "", p.name, l.number);
	}
	if (c->users > NAMED_MAX)
		msg_add(&c->names, " and %u more", c->users - NAMED_MAX);
}

static bool has_children(void)
{
	pid_t pid;

	while ((pid = waitpid(-1, NULL, WNOHANG)) > 0)
		continue;
	return pid == 0;
}

/* A census misses the child of a process that forks and exits meanwhile, so two must agree. */
void descendants_await(const struct transaction *t)
{
	uint64_t begun_ns = mono_clock_ns(), idle_ids = UINT64_MAX;
	bool named = t->quiet;
	struct census c;

	while (t->wait_ns > 0 && !signals_interrupt() && has_children()) {
		uint64_t waited_ns = mono_clock_ns() - begun_ns;

		take_census(&t->mounts, &c);
		if (c.users == 0 && c.ids == idle_ids)
			return;
		idle_ids = c.users == 0 ? c.ids : UINT64_MAX;
		if (waited_ns >= t->wait_ns && c.users > 0 && !t->quiet)
			cli_error(0,
				  "no longer waiting for %s: the transaction may hold unfinished work "
				  "of theirs; --wait TIME waits longer",
				  c.names.text);
		if (waited_ns >= t->wait_ns)
			return;
		if (waited_ns >= NS_PER_S && c.users > 0 && !named) {
			cli_error(0, "waiting for background processes that use the transaction: %s",
				  c.names.text);
			named = true;
		}
		if (c.users > 0) {
			uint64_t ns = u64_min(NS_PER_MS + waited_ns / 4, PAUSE_NS_MAX);

			nanosleep(&(struct timespec){.tv_nsec = (long)ns}, NULL);
		}
	}
}
