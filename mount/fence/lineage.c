#include "mount/fence/lineage.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <time.h>
#include <unistd.h>

#define TEXT_SIZE      1024u /* of a file in /proc, as far as it is read */
#define ANCESTORS_MAX  1024u /* a process with more is unknown */
#define WALKS_MAX      8u    /* and so is one whose ancestors keep ending */
#define LIVES	       256u  /* that a survey remembers; direct-mapped */
#define STARTTIME_SKIP 20u   /* blanks between the name and that field of /proc/PID/stat */

/* ---- one process ---- */

/* Returns an errno. */
static int read_proc(pid_t pid, const char *file, char text[TEXT_SIZE])
{
	ssize_t len = -1;
	int fd, errnum;

	snprintf(text, TEXT_SIZE, "/proc/%d/%s", pid, file);
	fd = open(text, O_RDONLY | O_CLOEXEC);
	if (fd >= 0)
		len = read(fd, text, TEXT_SIZE - 1);
	errnum = len < 0 ? errno : 0;
	if (fd >= 0)
		close(fd);
	text[len > 0 ? len : 0] = '\0';
	return errnum;
}

/* The other errors, such as EMFILE, say nothing about the process. */
static bool is_invisible(int errnum)
{
	return errnum == ENOENT || errnum == ESRCH || errnum == EACCES || errnum == EPERM;
}

static pid_t pid_behind(const char *status, const char *field)
{
	const char *line = strstr(status, field);

	return line ? (pid_t)strtol(line + strlen(field), NULL, 10) : 0;
}

static bool has_thread(pid_t process, pid_t thread)
{
	return process > 0 && (tgkill(process, thread, 0) == 0 || errno == EPERM);
}

static pid_t process_of(pid_t thread)
{
	char status[TEXT_SIZE];

	if (has_thread(thread, thread))
		return thread;
	(void)read_proc(thread, "status", status);
	return pid_behind(status, "\nTgid:");
}

uint64_t lineage_identify(pid_t thread, pid_t *guess)
{
	struct timespec now;

	if (thread <= 0)
		return 0;
	if (!has_thread(*guess, thread))
		*guess = process_of(thread);
	clock_gettime(CLOCK_BOOTTIME, &now);
	return *guess ? (uint64_t)(uint32_t)now.tv_sec << LINEAGE_PID_BITS | (uint32_t)*guess : 0;
}

void lineage_name(pid_t pid, char name[LINEAGE_NAME_SIZE])
{
	char status[TEXT_SIZE];

	if (read_proc(pid, "status", status) != 0 || sscanf(status, "Name: %15[ -~]", name) != 1)
		snprintf(name, LINEAGE_NAME_SIZE, "?");
}

struct life { /* of the process that has a pid now */
	pid_t pid;
	bool runs; /* not if it is unreadable, or a zombie, whose other threads may still run */
	uint64_t started_s; /* 0: unknown */
};

static struct life life_of(pid_t pid)
{
	char text[TEXT_SIZE];
	const char *name_end, *at;

	(void)read_proc(pid, "stat", text);
	at = name_end = strrchr(text, ')');
	for (unsigned i = 0; at && i < STARTTIME_SKIP; i++)
		at = strchr(at + 1, ' ');
	if (!at)
		return (struct life){.pid = pid};
	return (struct life){pid, name_end[2] != 'Z',
			     strtoull(at, NULL, 10) / (uint64_t)sysconf(_SC_CLK_TCK)};
}

static bool replaces(struct life present, uint64_t id)
{
	return present.started_s > id >> LINEAGE_PID_BITS;
}

/* 0 unless that process runs. One process may have lost thousands of locks, so @seen remembers. */
static pid_t running_pid(uint64_t id, struct life seen[LIVES])
{
	pid_t pid = lineage_pid(id);
	struct life *present = &seen[(uint32_t)pid % LIVES];

	if (present->pid != pid)
		*present = life_of(pid);
	return present->runs && !replaces(*present, id) ? pid : 0;
}

void lineage_survey(struct lineage *l)
{
	struct life seen[LIVES] = {0};

	for (struct lineage_file *f = l->files; f < l->files + l->count; f++) {
		f->holder = running_pid(f->locker, seen);
		if (!f->holder && f->lost)
			f->holder = running_pid(f->opener, seen);
	}
}

/* ---- a process and its ancestors ---- */

struct chain {
	pid_t pids[ANCESTORS_MAX];
	uint32_t count;
};

/* Returns 0 at the top, the pid that /proc does not show, or -1. */
static pid_t walk(pid_t pid, struct chain *c)
{
	char status[TEXT_SIZE];

	for (c->count = 0; pid != 0; pid = pid_behind(status, "\nPPid:")) {
		int errnum = c->count < ANCESTORS_MAX ? read_proc(pid, "status", status) : ELOOP;

		if (errnum)
			return is_invisible(errnum) ? pid : -1;
		c->pids[c->count++] = pid_behind(status, "\nTgid:");
	}
	return 0;
}

/* The children of an ancestor that has just ended have another parent. One that is missing twice is
 * hidden (hidepid=), and ends the chain. */
static bool find_chain(pid_t thread, struct chain *c)
{
	pid_t missing = 0;

	for (unsigned i = 0; i < WALKS_MAX; i++) {
		pid_t before = missing;

		missing = walk(thread, c);
		if (missing < 0 || c->count == 0)
			return false;
		if (missing == 0 || missing == before)
			return true;
	}
	return false;
}

static bool includes(const struct chain *c, uint64_t id)
{
	for (uint32_t i = 0; i < c->count; i++)
		if (c->pids[i] == lineage_pid(id))
			return !replaces(life_of(c->pids[i]), id);
	return false;
}

/* ---- heirs: they have inherited the descriptor of a holder that has ended ---- */

static bool lacks_holder(const struct lineage_file *f)
{
	return f->lost && !f->holder;
}

static bool may_have_heirs(const struct lineage *l)
{
	for (size_t i = 0; i < l->count; i++)
		if (lacks_holder(&l->files[i]))
			return true;
	return false;
}

/* Is a descriptor of @ino inherited? Not if the chain has opened that inode for itself. */
static bool is_inherited(const struct lineage *l, const struct chain *c, uint64_t ino, size_t *file)
{
	bool found = false;

	for (size_t i = 0; i < l->count; i++) {
		const struct lineage_file *f = &l->files[i];

		if (f->ino == ino && !f->lost && includes(c, f->opener))
			return false;
		if (f->ino == ino && lacks_holder(f)) {
			*file = i;
			found = true;
		}
	}
	return found;
}

static struct lineage_verdict judge_descriptors(const struct lineage *l, const struct chain *c,
						uint32_t member)
{
	struct lineage_verdict v = {.state = LINEAGE_FREE, .holder = c->pids[member]};
	const struct dirent *e;
	struct statx sx;
	char path[64];
	DIR *dir;

	snprintf(path, sizeof(path), "/proc/%d/fd", v.holder);
	dir = opendir(path);
	if (!dir) {
		v.state = member > 0 && is_invisible(errno) ? LINEAGE_FREE : LINEAGE_UNKNOWN;
		return v;
	}
	while (v.state == LINEAGE_FREE && (e = readdir(dir)) != NULL) {
		if (statx(dirfd(dir), e->d_name, AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC, STATX_INO,
			  &sx))
			continue;
		if (makedev(sx.stx_dev_major, sx.stx_dev_minor) == l->device &&
		    is_inherited(l, c, sx.stx_ino, &v.file))
			v.state = LINEAGE_FENCED;
	}
	closedir(dir);
	return v;
}

void lineage_find_heirs(struct lineage *l)
{
	DIR *proc = opendir("/proc");
	const struct dirent *e;
	struct lineage_verdict v;
	struct chain c;

	if (!proc)
		return;
	while (may_have_heirs(l) && (e = readdir(proc)) != NULL) {
		if (!find_chain((pid_t)strtol(e->d_name, NULL, 10), &c))
			continue;
		while ((v = judge_descriptors(l, &c, 0)).state == LINEAGE_FENCED)
			l->files[v.file].holder = v.holder;
	}
	closedir(proc);
}

/* ---- the verdict ---- */

struct lineage_verdict lineage_judge(const struct lineage *l, uint64_t id)
{
	struct lineage_verdict v = {.state = LINEAGE_FREE};
	bool heirs = may_have_heirs(l);
	pid_t pid = lineage_pid(id);
	struct chain c;

	if (!find_chain(pid, &c) || (id != lineage_present(pid) && replaces(life_of(pid), id)))
		return (struct lineage_verdict){.state = LINEAGE_UNKNOWN};
	for (size_t i = 0; i < l->count; i++) {
		const struct lineage_file *f = &l->files[i];

		if (f->lost && includes(&c, f->locker))
			return (struct lineage_verdict){LINEAGE_FENCED, i, lineage_pid(f->locker)};
		if (f->lost && includes(&c, f->opener))
			return (struct lineage_verdict){LINEAGE_FENCED, i, lineage_pid(f->opener)};
	}
	for (uint32_t i = 0; heirs && i < c.count && v.state == LINEAGE_FREE; i++)
		v = judge_descriptors(l, &c, i);
	return v;
}
