#include "mount/fence/lineage.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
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

#include "base/check.h"
#include "mount/mount_status.h"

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
	CHECK(lineage_pid((uint64_t)*guess) == *guess);
	clock_gettime(CLOCK_BOOTTIME, &now);
	return *guess ? (uint64_t)(uint32_t)now.tv_sec << LINEAGE_PID_BITS | (uint32_t)*guess : 0;
}

bool lineage_has_ended(uint64_t id)
{
	return !has_thread(lineage_pid(id), lineage_pid(id));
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
	struct buf text = BUF_INIT;
	const char *line = strstr(mount__status_read(pid, &text), "\nVmExe:");
	bool in_exec = line && strtoull(line + strlen("\nVmExe:"), NULL, 10) == 0;

	buf_release(&text);
	return in_exec;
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
	CHECK(present.pid == lineage_pid(id));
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
		CHECK(f->lost || f->locker == 0);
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
	CHECK(c->count > 0);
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
	bool lenient; /* a file that its opener may have closed explains a descriptor, too */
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
	CHECK(seen->count < OPENS_MAX);
	seen->all[seen->count++] = d;
	for (const struct lineage_file *f = l->files; f < l->files + l->count && opened < has; f++)
		opened += f->ino == d.ino && !f->lost && (!f->closed || seen->lenient) &&
			  includes(c, f->opener);
	return has > opened;
}

/* 0 unless the descriptor is of this mount. Sends no request. */
static uint64_t inode_at(const struct lineage *l, DIR *descriptors, const char *name)
{
	struct statx sx;

	if (statx(dirfd(descriptors), name, AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC, STATX_INO, &sx))
		return 0;
	return makedev(sx.stx_dev_major, sx.stx_dev_minor) == l->device ? sx.stx_ino : 0;
}

static DIR *open_descriptors(pid_t pid)
{
	char path[64];

	snprintf(path, sizeof(path), "/proc/%d/fd", pid);
	return opendir(path);
}

static struct lineage_verdict judge_descriptors(const struct lineage *l, const struct chain *c,
						uint32_t member, struct opens *seen)
{
	struct lineage_verdict v = {.state = LINEAGE_FREE, .holder = c->pids[member]};
	const struct dirent *e;
	DIR *dir = open_descriptors(v.holder);

	CHECK(member < c->count);
	if (!dir) {
		v.state = member > 0 && is_invisible(errno) ? LINEAGE_FREE : LINEAGE_UNKNOWN;
		return v;
	}
	while (v.state == LINEAGE_FREE && (e = readdir(dir)) != NULL) {
		struct descriptor d = {.pid = v.holder, .fd = (int)strtol(e->d_name, NULL, 10)};

		d.ino = inode_at(l, dir, e->d_name);
		v.file = find_unheld(l, d.ino);
		if (d.ino == 0 || v.file == l->count)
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
static struct lineage_verdict judge_heirs(const struct lineage *l, const struct chain *c,
					  bool lenient)
{
	struct lineage_verdict v = {.state = LINEAGE_FREE};
	struct opens seen = {.lenient = lenient};

	for (uint32_t i = c->count; i > 0 && v.state == LINEAGE_FREE; i--)
		v = judge_descriptors(l, c, i - 1, &seen);
	CHECK(v.state != LINEAGE_FENCED || lacks_holder(&l->files[v.file]));
	return v;
}

/* Looks only at the first process of the chain. */
static bool has_unheld(const struct lineage *l, const struct chain *c)
{
	struct opens seen = {.count = 0};

	(void)judge_descriptors(l, c, 0, &seen);
	return seen.count > 0;
}

static void find_heirs(struct lineage *l, bool lenient)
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
		while (has_unheld(l, &c) &&
		       (v = judge_heirs(l, &c, lenient)).state == LINEAGE_FENCED)
			l->files[v.file].holder = v.holder;
	}
	closedir(proc);
}

void lineage_find_heirs(struct lineage *l)
{
	find_heirs(l, true); /* a certain heir is the better one to name */
	find_heirs(l, false);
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
	return may_have_heirs(l) ? judge_heirs(l, &c, false)
				 : (struct lineage_verdict){.state = LINEAGE_FREE};
}

/* ---- users: they can store to the pages of a file whose opener has ended ---- */

enum use { USE_NONE, USE_HIDDEN, USE_SEEN };

/* The mode of a link in /proc tells how its file is open. */
static enum use use_by_descriptor(const struct lineage *l, pid_t pid, uint64_t ino)
{
	DIR *dir = open_descriptors(pid);
	const struct dirent *e;
	bool found = false;
	struct stat st;

	if (!dir)
		return USE_HIDDEN;
	while (!found && (e = readdir(dir)) != NULL)
		found = inode_at(l, dir, e->d_name) == ino &&
			fstatat(dirfd(dir), e->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
			st.st_mode & S_IRUSR && st.st_mode & S_IWUSR;
	closedir(dir);
	return found ? USE_SEEN : USE_NONE;
}

static enum use use_by_mapping(const struct lineage *l, pid_t pid, uint64_t ino)
{
	char line[TEXT_SIZE], file[64];
	bool found = false;
	FILE *maps;

	snprintf(line, sizeof(line), "/proc/%d/maps", pid);
	maps = is_in_exec(pid) ? NULL : fopen(line, "re");
	if (!maps)
		return USE_HIDDEN;
	snprintf(file, sizeof(file), " %02x:%02x %" PRIu64 " ", major(l->device), minor(l->device),
		 ino);
	while (!found && fgets(line, sizeof(line), maps))
		found = strstr(line, file) && (strstr(line, "w-s ") || strstr(line, "wxs "));
	(void)fclose(maps);
	return found ? USE_SEEN : USE_NONE;
}

/* munmap hides a mapping before it writes the pages back, so no user at all proves nothing. */
static struct lineage_verdict judge_users(const struct lineage *l, uint64_t ino)
{
	struct lineage_verdict all = {.state = LINEAGE_UNKNOWN}, one;
	DIR *proc = opendir("/proc");
	const struct dirent *e;

	if (!proc)
		return all;
	while (all.state != LINEAGE_FENCED && (e = readdir(proc)) != NULL) {
		pid_t pid = (pid_t)strtol(e->d_name, NULL, 10);
		enum use use = use_by_descriptor(l, pid, ino);

		if (use == USE_NONE)
			use = use_by_mapping(l, pid, ino);
		if (use == USE_NONE)
			continue;
		one = lineage_judge(l, lineage_present(pid));
		if (one.state == LINEAGE_FENCED || (one.state == LINEAGE_FREE && use == USE_SEEN))
			all = one;
	}
	closedir(proc);
	return all;
}

struct lineage_verdict lineage_judge_opener(const struct lineage *l, uint64_t id, uint64_t ino)
{
	struct lineage_verdict v = lineage_judge(l, id);
	pid_t pid = lineage_pid(id);

	CHECK(pid != 0);
	CHECK(ino != 0);
	for (const struct lineage_file *f = l->files; f < l->files + l->count; f++)
		if (f->lost && (lineage_pid(f->opener) == pid || lineage_pid(f->locker) == pid))
			return v;
	return v.state == LINEAGE_UNKNOWN ? judge_users(l, ino) : v;
}
