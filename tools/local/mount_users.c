/* See mount_users.h. */
#include "tools/local/mount_users.h"

#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/child.h"
#include "base/mem.h"
#include "base/proc.h"

#define PATIENCE_MS 5000 /* /proc/PID/maps can wait for a page fault on a mount that hangs */

static bool is_below(const char *path, const char *top)
{
	size_t n = strlen(top);

	return strncmp(path, top, n) == 0 && (path[n] == '/' || path[n] == '\0');
}

/* The kernel tells a link of /proc without asking the file system that it leads to. */
static bool link_is_below(const char *link, const char *top)
{
	char to[PATH_MAX];
	ssize_t n = readlink(link, to, sizeof(to) - 1);

	to[n > 0 ? n : 0] = '\0';
	return n > 0 && is_below(to, top);
}

static bool has_open(pid_t pid, const char *top)
{
	static const char *const links[] = {"cwd", "root", "exe"};
	struct proc_list fds = proc_descriptors(pid);
	char path[PROC_PATH_SIZE];
	bool found = false;

	for (size_t i = 0; i < sizeof(links) / sizeof(links[0]) && !found; i++)
		found = link_is_below(proc_path(path, pid, links[i]), top);
	while (!found && proc_list_next(&fds))
		found = link_is_below(proc_fd_path(path, pid, fds.number), top);
	proc_list_release(&fds);
	return found;
}

static bool has_mapped(pid_t pid, const char *top)
{
	struct buf maps = BUF_INIT;
	char *rest = proc_read(pid, "maps", &maps) == PROC_SEEN ? (char *)maps.data : NULL;
	bool found = false;

	while (rest && !found) {
		const char *file = strchr(strsep(&rest, "\n"), '/');

		found = file && is_below(file, top);
	}
	buf_release(&maps);
	return found;
}

static bool is_above(pid_t pid, pid_t self)
{
	for (struct proc_stat p; self > 1 && self != pid; self = p.parent)
		(void)proc_stat(self, &p);
	return self == pid;
}

static void tell(int fd, pid_t pid, pid_t self)
{
	struct mount_user u = {.pid = pid, .above = is_above(pid, self)};
	struct proc_status status;

	(void)proc_status(pid, &status, NULL);
	snprintf(u.name, sizeof(u.name), "%s", status.name);
	if (write(fd, &u, sizeof(u)) != sizeof(u))
		_exit(1); /* whoever asked has gone */
}

/* What may wait comes last: until then all others have been told. */
[[noreturn]] static void search(const char *top, const pid_t *without, unsigned count, pid_t self,
				int fd)
{
	pid_t *rest = NULL;
	size_t rests = 0;

	for (struct proc_list all = proc_processes(); proc_list_next(&all);) {
		pid_t pid = all.number;
		bool skip = pid == self || pid == getpid();

		for (unsigned i = 0; i < count && !skip; i++)
			skip = without[i] == pid || (without[i] && without[i] == getsid(pid));
		if (skip)
			continue;
		if (has_open(pid, top)) {
			tell(fd, pid, self);
			continue;
		}
		rest = mem_must_realloc(rest, (rests + 1) * sizeof(*rest));
		rest[rests++] = pid;
	}
	for (size_t i = 0; i < rests; i++)
		if (has_mapped(rest[i], top))
			tell(fd, rest[i], self);
	_exit(0);
}

unsigned mount_users(const char *path, const pid_t *without, unsigned count,
		     struct mount_user out[MOUNT_USERS_MAX])
{
	struct child c = {.channel = CHILD_PIPE};
	unsigned n = 0;

	if (child_start(&c) < 0)
		return 0;
	if (c.pid == 0)
		search(path, without, count, c.parent, c.fd);
	while (n < MOUNT_USERS_MAX && poll(&(struct pollfd){c.fd, POLLIN, 0}, 1, PATIENCE_MS) > 0 &&
	       read(c.fd, &out[n], sizeof(out[n])) == sizeof(out[n]))
		n++;
	close(c.fd);
	(void)child_stop(c.pid, SIGKILL);
	return n;
}
