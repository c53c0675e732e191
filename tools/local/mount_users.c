/* See mount_users.h. */
#include "tools/local/mount_users.h"

#include <ctype.h>
#include <dirent.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/child.h"
#include "base/mem.h"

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
	char path[64];
	bool found = false;
	struct dirent *e;
	DIR *fds;

	for (size_t i = 0; i < sizeof(links) / sizeof(links[0]) && !found; i++) {
		snprintf(path, sizeof(path), "/proc/%d/%s", (int)pid, links[i]);
		found = link_is_below(path, top);
	}
	snprintf(path, sizeof(path), "/proc/%d/fd", (int)pid);
	fds = found ? NULL : opendir(path);
	while (fds && !found && (e = readdir(fds)) != NULL) {
		snprintf(path, sizeof(path), "/proc/%d/fd/%.16s", (int)pid, e->d_name);
		found = link_is_below(path, top);
	}
	if (fds)
		closedir(fds);
	return found;
}

static bool has_mapped(pid_t pid, const char *top)
{
	char path[64], *line = NULL;
	bool found = false;
	size_t size = 0;
	FILE *f;

	snprintf(path, sizeof(path), "/proc/%d/maps", (int)pid);
	f = fopen(path, "re");
	while (f && !found && getline(&line, &size, f) > 0) {
		const char *file = strchr(line, '/');

		line[strcspn(line, "\n")] = '\0';
		found = file && is_below(file, top);
	}
	free(line);
	if (f)
		fclose(f);
	return found;
}

/* Field 4 of /proc/PID/stat, behind a name that may hold anything. */
static pid_t parent_of(pid_t pid)
{
	char path[64], text[512], *p;
	int parent = 0;
	size_t n;
	FILE *f;

	snprintf(path, sizeof(path), "/proc/%d/stat", (int)pid);
	f = fopen(path, "re");
	if (!f)
		return 0;
	n = fread(text, 1, sizeof(text) - 1, f);
	fclose(f);
	text[n] = '\0';
	p = strrchr(text, ')');
	return p && sscanf(p + 1, " %*c %d", &parent) == 1 ? parent : 0;
}

static bool is_above(pid_t pid, pid_t self)
{
	while (self > 1 && self != pid)
		self = parent_of(self);
	return self == pid;
}

static void tell(int fd, pid_t pid, pid_t self)
{
	struct mount_user u = {.pid = pid, .above = is_above(pid, self)};
	char path[64];
	FILE *f;

	snprintf(path, sizeof(path), "/proc/%d/comm", (int)pid);
	f = fopen(path, "re");
	if (f && fgets(u.name, sizeof(u.name), f))
		u.name[strcspn(u.name, "\n")] = '\0';
	if (f)
		fclose(f);
	if (write(fd, &u, sizeof(u)) != sizeof(u))
		_exit(1); /* whoever asked has gone */
}

/* What may wait comes last: until then all others have been told. */
static _Noreturn void search(const char *top, const pid_t *without, unsigned count, pid_t self,
			     int fd)
{
	pid_t *rest = NULL;
	size_t rests = 0;
	struct dirent *e;
	DIR *all = opendir("/proc");

	while (all && (e = readdir(all)) != NULL) {
		pid_t pid = isdigit((unsigned char)e->d_name[0]) ? atoi(e->d_name) : 0;
		bool skip = pid <= 0 || pid == self || pid == getpid();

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
