#include "mount/fence/lineage.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/kcmp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <time.h>
#include <unistd.h>

#define TEXT_SIZE      1024u /* of a file in /proc, as far as it is read */
#define ANCESTORS_MAX  1024u /* a process with more is unknown */
#define WALKS_MAX      8u    /* and so is one whose ancestors keep ending */
#define LIVES	       256u  /* that a survey remembers; direct-mapped */
#define OPENS_MAX      1024u /* of files without a holder; a chain with more is unknown */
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

/* A process has no code while exec closes its files and mappings. */
static bool is_in_exec(pid_t pid)
{
	char status[TEXT_SIZE];
	const char *line = read_proc(pid, "status", status) ? NULL : strstr(status, "\nVmExe:");

	return line && strstr(line, " kB") && strtoull(line + strlen("\nVmExe:"), NULL, 10) == 0;
}

static struct life life_of(pid_t pid)
{
	char text[TEXT_SIZE];
	const char *name_end, *at;

	if (is_in_exec(pid)) /* the read would wait for it, and it may wait for this verdict */
		return (struct life){.pid = pid, .runs = true};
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

/* The index of a file of @ino that lacks its holder; or the count. */
static size_t find_unheld(const struct lineage *l, uint64_t ino)
{
	size_t i = 0;

	while (i < l->count && (l->files[i].ino != ino || !lacks_holder(&l->files[i])))
		i++;
	return i;
}

struct descriptor {
	uint64_t ino;
	pid_t pid;
	int fd;
};

struct opens { /* one descriptor for each open file that a chain has of such inodes */
	struct descriptor all[OPENS_MAX];
	uint32_t count;
};

/* Where kcmp is forbidden, a process seems to share with its ancestors, and to have no copies. */
static bool share_file(struct descriptor a, struct descriptor b)
{
	long order = syscall(SYS_kcmp, a.pid, b.pid, KCMP_FILE, a.fd, b.fd);

	return order < 0 ? errno == EBADF || a.pid != b.pid : order == 0;
}

/* Adds @d to @seen. True: the chain now has more open files of that inode than it has opened. */
static bool is_inherited(const struct lineage *l, const struct chain *c, struct opens *seen,
			 struct descriptor d)
{
	size_t has = 1, opened = 0;

	for (uint32_t i = 0; i < seen->count; i++) {
		if (seen->all[i].ino == d.ino && share_file(seen->all[i], d))
			return false;
		has += seen->all[i].ino == d.ino;
	}
	seen->all[seen->count++] = d;
	for (const struct lineage_file *f = l->files; f < l->files + l->count && opened < has; f++)
		opened += f->ino == d.ino && !f->lost && includes(c, f->opener);
	return has > opened;
}

static struct lineage_verdict judge_descriptors(const struct lineage *l, const struct chain *c,
						uint32_t member, struct opens *seen)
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
		struct descriptor d = {.pid = v.holder, .fd = (int)strtol(e->d_name, NULL, 10)};

		if (statx(dirfd(dir), e->d_name, AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC, STATX_INO,
			  &sx))
			continue;
		d.ino = sx.stx_ino;
		v.file = find_unheld(l, d.ino);
		if (makedev(sx.stx_dev_major, sx.stx_dev_minor) != l->device || v.file == l->count)
			continue;
		if (seen->count == OPENS_MAX)
			v.state = LINEAGE_UNKNOWN;
		else if (is_inherited(l, c, seen, d))
			v.state = LINEAGE_FENCED;
	}
	closedir(dir);
	return v;
}

/* From the top, so that an ancestor's own open file hides no heir. */
static struct lineage_verdict judge_heirs(const struct lineage *l, const struct chain *c)
{
	struct lineage_verdict v = {.state = LINEAGE_FREE};
	struct opens seen = {.count = 0};

	for (uint32_t i = c->count; i > 0 && v.state == LINEAGE_FREE; i--)
		v = judge_descriptors(l, c, i - 1, &seen);
	return v;
}

/* Looks only at the first process of the chain. */
static bool has_unheld(const struct lineage *l, const struct chain *c)
{
	struct opens seen = {.count = 0};

	(void)judge_descriptors(l, c, 0, &seen);
	return seen.count > 0;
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
		while (has_unheld(l, &c) && (v = judge_heirs(l, &c)).state == LINEAGE_FENCED)
			l->files[v.file].holder = v.holder;
	}
	closedir(proc);
}

/* ---- the verdict ---- */

struct lineage_verdict lineage_judge(const struct lineage *l, uint64_t id)
{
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
	return may_have_heirs(l) ? judge_heirs(l, &c)
				 : (struct lineage_verdict){.state = LINEAGE_FREE};
}
