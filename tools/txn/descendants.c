#include "tools/txn/descendants.h"

#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/mono_clock.h"
#include "base/proc.h"
#include "tools/cli/cli.h"

/* Of ancestors: ids that are used again during a walk could form a cycle. */
constexpr unsigned DEPTH_MAX = 256;
constexpr unsigned DEATH_MS = 1000;

struct descendant {
	pid_t pid, parent;
	pid_t thread; /* that still runs, if any does */
	unsigned depth;
	bool uses_view;
	bool dying; /* it will run none of its code again */
	char name[PROC_NAME_SIZE];
};

static struct descendant *members(const struct census *c, size_t *count)
{
	*count = c->all.len / sizeof(struct descendant);
	return (void *)c->all.data;
}

static bool is_stranger(const struct descendants *d, pid_t pid)
{
	for (size_t at = 0; at < d->strangers.len; at += sizeof(pid))
		if (memcmp(d->strangers.data + at, &pid, sizeof(pid)) == 0)
			return true;
	return false;
}

/* 0: the process does not descend from @self, or only through a stranger. */
static unsigned depth_below(const struct descendants *d, pid_t self, struct proc_status p)
{
	for (unsigned depth = 1; depth < DEPTH_MAX && !is_stranger(d, p.process); depth++) {
		if (p.parent == self)
			return depth;
		if (proc_status(p.parent, &p, NULL) != PROC_SEEN)
			break;
	}
	return 0;
}

/* Such as our helpers, and later orphans of strangers. */
static bool shares_our_mounts(pid_t pid)
{
	char path[PROC_PATH_SIZE];
	struct stat ours, theirs;

	return stat("/proc/self/ns/mnt", &ours) == 0 &&
	       stat(proc_path(path, pid, "ns/mnt"), &theirs) == 0 && ours.st_ino == theirs.st_ino;
}

/* An inherited output has the same device, but belongs to a mount of our own namespace. The
 * kernel reuses the ids of other mounts that have gone since we read the table. */
static bool leads_into_view(const struct mount_table *t, int dir, const char *link)
{
	struct statx sx;

	if (statx(dir, link, AT_STATX_DONT_SYNC, STATX_MNT_ID, &sx) != 0 ||
	    makedev(sx.stx_dev_major, sx.stx_dev_minor) != t->used->device)
		return false;
	for (const struct mount_row *r = t->rows; r < t->rows + t->count; r++)
		if (r->id == sx.stx_mnt_id && r->device == t->used->device)
			return false;
	return true;
}

static bool uses_view(const struct mount_table *t, pid_t pid)
{
	char path[PROC_PATH_SIZE];
	bool uses = leads_into_view(t, AT_FDCWD, proc_path(path, pid, "cwd")) ||
		    leads_into_view(t, AT_FDCWD, proc_path(path, pid, "root")) ||
		    leads_into_view(t, AT_FDCWD, proc_path(path, pid, "exe"));
	struct proc_list fds = proc_descriptors(pid);

	while (!uses && proc_list_next(&fds))
		uses = leads_into_view(t, fds.dir, fds.name);
	proc_list_release(&fds);
	return uses;
}

static bool has_children(void)
{
	siginfo_t info;

	return waitid(P_ALL, 0, &info, WEXITED | WNOHANG | WNOWAIT) == 0;
}

/* After the main thread's pthread_exit(), only the other threads show the files of the process. */
static pid_t running_thread(pid_t pid, struct proc_status *p)
{
	struct proc_list l = p->state == 'Z' ? proc_threads(pid) : (struct proc_list){0};
	struct proc_status other;

	while (!p->has_memory && proc_list_next(&l)) {
		if (proc_status(l.number, &other, NULL) == PROC_SEEN && other.has_memory) {
			pid = l.number;
			*p = other;
		}
	}
	proc_list_release(&l);
	return pid;
}

/* It reads only `status`, because `stat` would wait for a process whose exec waits in the view. */
static void take_census(const struct descendants *d, struct census *c)
{
	pid_t self = proc_self();
	struct proc_status p;

	buf_reset(&c->all);
	c->ids = c->users = 0;
	if (!has_children())
		return;
	for (struct proc_list l = proc_processes(); proc_list_next(&l);) {
		struct descendant x = {.pid = l.number};

		if (proc_status(x.pid, &p, NULL) != PROC_SEEN ||
		    !(x.depth = depth_below(d, self, p)))
			continue;
		x.thread = running_thread(x.pid, &p);
		if (shares_our_mounts(x.thread))
			continue;
		x.parent = p.parent;
		x.dying = !p.has_memory || (p.pending | p.shared_pending) >> (SIGKILL - 1) & 1;
		memcpy(x.name, p.name, sizeof(x.name));
		buf_add(&c->all, &x, sizeof(x));
		c->ids += (uint64_t)x.pid;
	}
	buf_must(&c->all);
}

static void reap(void)
{
	while (waitpid(-1, NULL, WNOHANG) > 0)
		continue;
}

void descendants_count(const struct descendants *d, const struct mount_table *t, struct census *c)
{
	struct descendant *all;
	size_t count;

	reap();
	take_census(d, c);
	all = members(c, &count);
	for (size_t i = 0; i < count; i++) {
		all[i].uses_view = uses_view(t, all[i].thread);
		c->users += all[i].uses_view;
	}
}

void census_tell(const struct census *c, bool users, const char *text)
{
	struct buf names = BUF_INIT;
	size_t count;
	const struct descendant *all = members(c, &count);

	for (size_t i = 0; i < count; i++) {
		char name[PROC_NAME_SIZE + 20];

		if (users ? all[i].uses_view : !all[i].dying)
			buf_add(&names, name,
				(size_t)snprintf(name, sizeof(name), ", %s (%d)", all[i].name,
						 all[i].pid));
	}
	buf_add_u8(&names, 0);
	if (names.len > 1 && buf_ok(&names))
		cli_error(0, "%s:%s", text, (const char *)names.data + 1);
	buf_release(&names);
}

/* /proc may count processes otherwise than kill() does. The directory also pins the pid's meaning.
 */
static void send_signal(const struct descendant *x, int signum)
{
	int fd = proc_open(x->pid, "../.."); /* the process, not its first thread */
	struct proc_status p;

	if (fd < 0)
		return;
	if (proc_status(x->pid, &p, NULL) == PROC_SEEN &&
	    (p.parent == x->parent || p.parent == proc_self()))
		(void)syscall(SYS_pidfd_send_signal, fd, signum, NULL, 0);
	close(fd);
}

static int shallow_first(const void *a, const void *b)
{
	return (int)((const struct descendant *)a)->depth -
	       (int)((const struct descendant *)b)->depth;
}

/* A shell would act on the death of its child, so all stop first. A stopped process does not fork.
 * Children die first, because the death of a parent can continue them. */
void descendants_kill(const struct descendants *d)
{
	struct census c = {0};
	struct descendant *all;
	uint64_t ids;
	size_t count;

	do {
		ids = c.ids;
		take_census(d, &c);
		all = members(&c, &count);
		if (count > 0)
			qsort(all, count, sizeof(*all), shallow_first);
		for (size_t i = 0; i < count; i++)
			send_signal(&all[i], SIGSTOP);
	} while (c.ids != ids);
	while (count > 0)
		send_signal(&all[--count], SIGKILL);
	buf_release(&c.all);
}

void descendants_await_death(const struct descendants *d)
{
	uint64_t end_ns = mono_clock_ns() + DEATH_MS * NS_PER_MS;
	struct census c = {0};

	while (reap(), take_census(d, &c), c.all.len > 0 && mono_clock_ns() < end_ns)
		nanosleep(&(struct timespec){.tv_nsec = NS_PER_MS}, NULL);
	buf_release(&c.all);
}

void descendants_init(struct descendants *d)
{
	struct buf found = BUF_INIT;
	pid_t self = proc_self();
	struct proc_status p;

	*d = (struct descendants){BUF_INIT};
	prctl(PR_SET_CHILD_SUBREAPER, 1);
	if (!has_children())
		return;
	for (struct proc_list l = proc_processes(); proc_list_next(&l);)
		if (proc_status(l.number, &p, NULL) == PROC_SEEN && depth_below(d, self, p) > 0)
			buf_add(&found, &p.process, sizeof(p.process));
	buf_must(&found);
	d->strangers = found;
}

void descendants_release(struct descendants *d)
{
	buf_release(&d->strangers);
}
