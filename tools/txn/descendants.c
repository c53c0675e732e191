#include "tools/txn/descendants.h"

#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/u64.h"
#include "tools/cli/cli.h"
#include "tools/txn/signals.h"

#define NAMED_MAX    5u
#define DEPTH_MAX    256u /* of ancestors: ids that are used again during a walk could form a cycle */
#define PAUSE_NS_MAX (100 * NS_PER_MS)
#define NAME_SIZE    16

struct process {
	long parent;
	char name[NAME_SIZE];
};

struct census {
	uint64_t ids;	/* of all descendants, added up */
	unsigned users; /* of the view */
	struct msg names;
};

/* PID (NAME) STATE PARENT ...; the name may hold any byte. False: it is gone. */
static bool process_read(long pid, struct process *p)
{
	char path[32], text[256] = "";
	const char *name, *end;
	ssize_t n = -1;
	int fd;

	snprintf(path, sizeof(path), "/proc/%ld/stat", pid);
	fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd >= 0) {
		n = read(fd, text, sizeof(text) - 1);
		close(fd);
	}
	name = strchr(text, '(');
	end = strrchr(text, ')');
	if (n <= 0 || !name || !end || end < name || strlen(end) < strlen(") S 1"))
		return false;
	p->parent = strtol(end + strlen(") S "), NULL, 10);
	snprintf(p->name, sizeof(p->name), "%.*s", (int)(end - name - 1), name + 1);
	return true;
}

static bool descends_from(long self, struct process p)
{
	for (unsigned depth = 0; depth < DEPTH_MAX && p.parent != self; depth++)
		if (!process_read(p.parent, &p))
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

static bool uses_view(const struct mount_table *t, long pid)
{
	const struct dirent *e;
	char path[32];
	bool uses;
	DIR *d;

	snprintf(path, sizeof(path), "/proc/%ld/cwd", pid);
	uses = leads_into_view(t, AT_FDCWD, path);
	snprintf(path, sizeof(path), "/proc/%ld/exe", pid);
	uses = uses || leads_into_view(t, AT_FDCWD, path);
	snprintf(path, sizeof(path), "/proc/%ld/fd", pid);
	d = opendir(path);
	while (d && !uses && (e = readdir(d)) != NULL)
		uses = leads_into_view(t, dirfd(d), e->d_name);
	if (d)
		closedir(d);
	return uses;
}

static void take_census(const struct mount_table *t, struct census *c)
{
	char link[24] = ""; /* getpid() is wrong where /proc belongs to an outer pid namespace */
	long self = readlink("/proc/self", link, sizeof(link) - 1) > 0 ? strtol(link, NULL, 10) : -1;
	DIR *d = opendir("/proc");
	const struct dirent *e;
	struct process p;
	uint64_t pid;

	*c = (struct census){0};
	while (d && (e = readdir(d)) != NULL) {
		if (!cli_parse_u64(e->d_name, 1, INT_MAX, &pid) || !process_read((long)pid, &p) ||
		    !descends_from(self, p))
			continue;
		c->ids += pid;
		if (uses_view(t, (long)pid) && c->users++ < NAMED_MAX)
			msg_add(&c->names, "%s%s (%d)", c->users > 1 ? ", " : "", p.name, (int)pid);
	}
	if (c->users > NAMED_MAX)
		msg_add(&c->names, " and %u more", c->users - NAMED_MAX);
	if (d)
		closedir(d);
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
