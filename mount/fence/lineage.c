#include "mount/fence/lineage.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/kcmp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"

#define ANCESTORS_MAX 1024u /* pids that are used again during a walk could form a cycle */
#define WALKS_MAX     8u    /* a process whose ancestors keep ending is unknown */

#define EACH(item, list)                                                                           \
	for ((item) = (void *)(list).data; (item) && (uint8_t *)(item) < (list).data + (list).len; \
	     (item)++)

struct process {
	pid_t pid, parent;
	bool is_tied; /* to a grant that has not been lifted */
	bool hides_mappings;
};

struct tie { /* the process is a holder of that grant, or an heir */
	pid_t pid;
	size_t file;
};

struct use { /* a fenced process can store to the pages of an inode */
	uint64_t ino;
	pid_t pid; /* 0: any fenced process might */
	enum lineage_risk risk;
};

struct descriptor {
	uint64_t ino;
	pid_t pid;
	int fd;
};

static void append(struct buf *list, const void *item, size_t size)
{
	buf_add(list, item, size);
	buf_must(list);
}

/* ---- one process ---- */

static uint64_t id_at(uint64_t second, pid_t pid)
{
	CHECK(lineage_pid((uint64_t)pid) == pid);
	return pid ? second << LINEAGE_PID_BITS | (uint32_t)pid : 0;
}

static uint64_t present_second(void)
{
	struct timespec now;

	clock_gettime(CLOCK_BOOTTIME, &now);
	return (uint32_t)now.tv_sec;
}

static bool has_thread(pid_t process, pid_t thread)
{
	return process > 0 && (tgkill(process, thread, 0) == 0 || errno == EPERM);
}

uint64_t lineage_identify(pid_t thread, pid_t *guess)
{
	struct proc_status status = {.process = thread};

	if (thread <= 0)
		return 0;
	if (!has_thread(*guess, thread)) {
		if (!has_thread(thread, thread))
			(void)proc_status(thread, &status, NULL);
		*guess = status.process;
	}
	return id_at(present_second(), *guess);
}

/* `stat` and `maps` block most easily, so a search leaves them out first. */
static unsigned times_blocked(const struct lineage *l, pid_t pid)
{
	const pid_t *skipped;
	unsigned count = 0;

	EACH(skipped, l->skipped) {
		count += *skipped == pid;
	}
	return count;
}

struct life { /* of the process that has a pid now */
	enum proc_result result;
	struct proc_status status;
	uint64_t start_ticks; /* 0: unknown */
};

/* A read of `stat` would wait for exec, and exec may wait for this verdict. */
static struct life life_of(const struct lineage *l, pid_t pid)
{
	struct life life = {0};
	struct proc_stat stat;

	life.result = proc_status(pid, &life.status, NULL);
	if (life.result == PROC_SEEN && !life.status.in_exec && !times_blocked(l, pid) &&
	    proc_stat(pid, &stat) == PROC_SEEN)
		life.start_ticks = stat.start_ticks;
	return life;
}

static bool is_life_of(const struct life *life, uint64_t id)
{
	return life->result == PROC_SEEN &&
	       life->start_ticks / (uint64_t)sysconf(_SC_CLK_TCK) <= id >> LINEAGE_PID_BITS;
}

/* One process may have lost thousands of locks, so @last remembers it. */
static bool exists(const struct lineage *l, uint64_t id, struct life *last)
{
	if (last->status.process != lineage_pid(id) || id == 0)
		*last = life_of(l, lineage_pid(id));
	return is_life_of(last, id);
}

/* A process exists on while it exits, and while other threads outlive its first one. */
static bool runs(const struct lineage *l, uint64_t id, struct life *last)
{
	return exists(l, id, last) && last->status.has_memory;
}

/* ---- the table of processes ---- */

static int compare_pids(const void *a, const void *b)
{
	return ((const struct process *)a)->pid - ((const struct process *)b)->pid;
}

static struct process *find(const struct lineage *l, pid_t pid)
{
	size_t count = l->processes.len / sizeof(struct process);

	return count == 0 ? NULL
			  : bsearch(&(struct process){.pid = pid}, l->processes.data, count,
				    sizeof(struct process), compare_pids);
}

/* Is @pid, or one of its ancestors, the process @top? With 0: is one of them tied? */
static bool descends(const struct lineage *l, pid_t pid, pid_t top)
{
	const struct process *p = find(l, pid);

	for (unsigned i = 0; p && i < ANCESTORS_MAX; i++, p = find(l, p->parent))
		if (top ? p->pid == top : p->is_tied)
			return true;
	return false;
}

static void tie(struct lineage *l, pid_t pid, const struct lineage_file *f)
{
	CHECK(f->lost);
	append(&l->ties, &(struct tie){pid, (size_t)(f - l->files)}, sizeof(struct tie));
}

void lineage_weigh(struct lineage *l)
{
	const struct tie *t;
	struct process *p;

	EACH(p, l->processes) {
		p->is_tied = false;
	}
	EACH(t, l->ties) {
		if (!l->files[t->file].lifted && (p = find(l, t->pid)) != NULL)
			p->is_tied = true;
	}
}

/* 0 unless the descriptor is of this mount. Sends no request. */
static uint64_t inode_at(const struct lineage *l, int dir, const char *name)
{
	struct statx sx;

	if (statx(dir, name, AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC, STATX_INO, &sx) != 0)
		return 0;
	return makedev(sx.stx_dev_major, sx.stx_dev_minor) == l->device ? sx.stx_ino : 0;
}

/* False: the search leaves its descriptors out. */
static bool visit(struct lineage *l, pid_t pid)
{
	l->at = pid;
	l->steps++;
	return times_blocked(l, pid) < 2;
}

/* ---- holders ---- */

static void find_holder(struct lineage *l, struct lineage_file *f, uint64_t id, struct life *last)
{
	(void)visit(l, lineage_pid(id));
	if (!exists(l, id, last))
		return;
	tie(l, lineage_pid(id), f);
	if (runs(l, id, last))
		f->holder = id;
}

static void find_holders(struct lineage *l)
{
	struct life opener = {0}, locker = {0};

	for (struct lineage_file *f = l->files; f < l->files + l->count; f++) {
		CHECK(f->lost || f->locker == 0);
		if (!f->lost)
			continue;
		find_holder(l, f, f->opener, &opener);
		find_holder(l, f, f->locker, &locker);
		f->inherited = !f->holder;
	}
}

/* ---- heirs: they have inherited the descriptor of a holder that has ended ---- */

/* With @ino 0: of any inode. */
static bool has_heirs(const struct lineage *l, uint64_t ino)
{
	for (const struct lineage_file *f = l->files; f < l->files + l->count; f++)
		if (f->inherited && !f->lifted && (ino == 0 || f->ino == ino))
			return true;
	return false;
}

static void list_descriptors(const struct lineage *l, pid_t pid, _Atomic uint64_t *steps,
			     struct buf *found)
{
	for (struct proc_list fds = proc_descriptors(pid); proc_list_next(&fds); ++*steps) {
		struct descriptor d = {inode_at(l, fds.dir, fds.name), pid, fds.number};

		if (d.ino && has_heirs(l, d.ino))
			append(found, &d, sizeof(d));
	}
}

static long compare_files(const struct descriptor *a, const struct descriptor *b)
{
	return syscall(SYS_kcmp, a->pid, b->pid, KCMP_FILE, a->fd, b->fd);
}

static bool still_blocks(const struct lineage *l, pid_t pid)
{
	return times_blocked(l, pid) && life_of(l, pid).status.in_exec;
}

/* kcmp waits for the exec of either process. The first call tells which of them blocks the search. */
static long compare_in_search(struct lineage *l, const struct descriptor *a, const struct descriptor *b)
{
	if (still_blocks(l, a->pid) || still_blocks(l, b->pid)) {
		errno = EPERM;
		return -1;
	}
	(void)visit(l, a->pid);
	(void)compare_files(a, a);
	(void)visit(l, b->pid);
	return compare_files(a, b);
}

/* Where kcmp is forbidden, a process seems to share with its ancestors, and to have no copies. */
static bool share_file(struct lineage *l, const struct descriptor *a, const struct descriptor *b)
{
	long order = compare_in_search(l, a, b);

	return order < 0 ? errno == EBADF || a->pid != b->pid : order == 0;
}

/* The open files of that inode in the process of @d and in its ancestors. */
static size_t count_had(struct lineage *l, const struct buf *all, const struct descriptor *d)
{
	const struct descriptor *a, *b;
	struct buf had = BUF_INIT;
	size_t count;

	EACH(a, *all) {
		bool is_new = a->ino == d->ino && descends(l, d->pid, a->pid);

		EACH(b, had) {
			is_new = is_new && !share_file(l, a, b);
		}
		if (is_new)
			append(&had, a, sizeof(*a));
		l->steps++;
	}
	count = had.len / sizeof(*a);
	buf_release(&had);
	return count;
}

/* With @lenient, a file that its opener may have closed explains a descriptor, too. */
static size_t count_opened(const struct lineage *l, const struct descriptor *d, bool lenient)
{
	struct life last = {0};
	size_t count = 0;

	for (const struct lineage_file *f = l->files; f < l->files + l->count; f++)
		count += f->ino == d->ino && !f->lost && f->opener && (!f->closed || lenient) &&
			 descends(l, d->pid, lineage_pid(f->opener)) && exists(l, f->opener, &last);
	return count;
}

/* The holder is the one to restart, and its end starts another search. So it should last. */
static void tie_heir(struct lineage *l, const struct descriptor *d, bool is_certain)
{
	uint64_t id = id_at(l->second, d->pid);
	bool may_hold = runs(l, id, &(struct life){0});

	for (struct lineage_file *f = l->files; f < l->files + l->count; f++) {
		if (!f->inherited || f->ino != d->ino)
			continue;
		tie(l, d->pid, f);
		if (may_hold &&
		    (!f->holder || (is_certain && descends(l, lineage_pid(f->holder), d->pid))))
			f->holder = id;
	}
}

/* An heir's other files of the inode may come from a free process, as do those of later children. */
static void omit_shared(struct lineage *l, const struct buf *others)
{
	const struct descriptor *other;
	struct descriptor *d;

	EACH(d, l->heirs) {
		EACH(other, *others) {
			if (other->ino == d->ino && compare_in_search(l, d, other) == 0)
				d->ino = 0;
		}
	}
}

static void find_heirs(struct lineage *l, const struct buf *all, bool lenient)
{
	const struct descriptor *d, *last = NULL;
	struct buf others = BUF_INIT;
	bool is_heir = false;

	EACH(d, *all) {
		bool is_new = !last || last->pid != d->pid || last->ino != d->ino;

		last = d;
		if (is_new)
			is_heir = visit(l, d->pid) && count_had(l, all, d) > count_opened(l, d, lenient);
		if (is_heir && is_new)
			tie_heir(l, d, lenient);
		if (!lenient)
			append(is_heir ? &l->heirs : &others, d, sizeof(*d));
	}
	omit_shared(l, &others);
	buf_release(&others);
}

/* A process that forks and exits meanwhile has a child with a larger pid, which the list reaches. */
static bool read_processes(struct lineage *l)
{
	struct proc_list all = proc_processes();
	struct buf descriptors = BUF_INIT;
	bool complete = all.result == PROC_SEEN, wants_heirs = has_heirs(l, 0);

	while (proc_list_next(&all)) {
		struct proc_status status;
		enum proc_result result = proc_status(all.number, &status, NULL);

		complete &= result != PROC_UNKNOWN;
		if (result != PROC_SEEN)
			continue;
		append(&l->processes, &(struct process){.pid = all.number, .parent = status.parent},
		       sizeof(struct process));
		if (visit(l, all.number) && wants_heirs)
			list_descriptors(l, all.number, &l->steps, &descriptors);
	}
	l->second = present_second();
	find_heirs(l, &descriptors, true);
	find_heirs(l, &descriptors, false);
	buf_release(&descriptors);
	return complete;
}

/* ---- uses: who can store to the pages of which inode ---- */

static void add_use(struct lineage *l, struct use use)
{
	const struct use *last = l->uses.len ? (void *)(l->uses.data + l->uses.len - sizeof(use)) : NULL;

	if (!last || last->ino != use.ino || last->pid != use.pid || last->risk != use.risk)
		append(&l->uses, &use, sizeof(use));
}

static void note_use(struct lineage *l, pid_t pid, uint64_t ino, enum lineage_risk risk)
{
	if (descends(l, pid, 0)) {
		add_use(l, (struct use){ino, pid, risk});
		return;
	}
	for (struct lineage_file *f = l->files; f < l->files + l->count; f++)
		f->unowned &= f->ino != ino || f->opener == 0;
}

/* The mode of a link in /proc tells how its file is open. */
static void find_open_files(struct lineage *l, pid_t pid)
{
	for (struct proc_list fds = proc_descriptors(pid); proc_list_next(&fds); l->steps++) {
		uint64_t ino = inode_at(l, fds.dir, fds.name);
		struct stat st;

		if (ino && fstatat(fds.dir, fds.name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
		    st.st_mode & S_IRUSR && st.st_mode & S_IWUSR)
			note_use(l, pid, ino, LINEAGE_OPEN);
	}
}

/* A line is "FROM-TO rw-s OFFSET MAJOR:MINOR INODE PATH". False: they stay unknown. */
static bool find_mappings(struct lineage *l, pid_t pid)
{
	char device[sizeof(" 00000000:00000000 ")];
	struct buf maps = BUF_INIT;
	struct proc_status status;

	snprintf(device, sizeof(device), " %02x:%02x ", major(l->device), minor(l->device));
	if (proc_status(pid, &status, NULL) == PROC_GONE || status.in_exec)
		return true;
	if (times_blocked(l, pid) || proc_read(pid, "maps", &maps) != PROC_SEEN) {
		buf_release(&maps);
		return false;
	}
	for (char *rest = (char *)maps.data; rest;) {
		const char *line = strsep(&rest, "\n"), *mode = strchr(line, ' ');
		const char *ino = mode ? strstr(mode, device) : NULL;

		if (ino && ino - mode > 4 && mode[2] == 'w' && mode[4] == 's')
			note_use(l, pid, strtoull(ino + strlen(device), NULL, 10), LINEAGE_MAPPED);
	}
	buf_release(&maps);
	return true;
}

static bool has_unowned(const struct lineage *l)
{
	for (size_t i = 0; i < l->count; i++)
		if (l->files[i].unowned && l->files[i].opener)
			return true;
	return false;
}

/* munmap hides a mapping before it writes the pages back. So a fenced opener counts even without a
 * descriptor, and the file of one that has ended needs a free process that has it. */
static void find_uses(struct lineage *l)
{
	struct life last = {0};
	struct process *p;
	bool wants_free;

	for (struct lineage_file *f = l->files; f < l->files + l->count; f++) {
		(void)visit(l, lineage_pid(f->opener));
		f->unowned = f->maps && !exists(l, f->opener, &last);
	}
	wants_free = has_unowned(l);
	EACH(p, l->processes) {
		if (!wants_free && !descends(l, p->pid, 0))
			continue;
		if (visit(l, p->pid))
			find_open_files(l, p->pid);
		p->hides_mappings = !find_mappings(l, p->pid);
		wants_free = wants_free && has_unowned(l);
	}
	for (const struct lineage_file *f = l->files; f < l->files + l->count; f++) {
		pid_t opener = lineage_pid(f->opener);

		if (f->unowned)
			add_use(l, (struct use){f->ino, 0, LINEAGE_UNSEEN});
		else if (f->maps && descends(l, opener, 0))
			add_use(l, (struct use){f->ino, opener, LINEAGE_OPEN});
	}
}

void lineage_search(struct lineage *l)
{
	CHECK(l->processes.len == 0);
	find_holders(l);
	l->complete = read_processes(l);
	lineage_weigh(l);
	find_uses(l);
}

enum lineage_risk lineage_risk(const struct lineage *l, uint64_t ino)
{
	enum lineage_risk risk = l->complete ? LINEAGE_SAFE : LINEAGE_UNSEEN;
	const struct use *u;

	EACH(u, l->uses) {
		const struct process *user = u->ino == ino ? find(l, u->pid) : NULL;

		if (u->ino != ino || (u->pid && !descends(l, u->pid, 0)))
			continue;
		risk = u->risk > risk ? u->risk : risk;
		if (risk == LINEAGE_OPEN && user && user->hides_mappings)
			risk = LINEAGE_UNSEEN;
	}
	return risk;
}

void lineage_release(struct lineage *l)
{
	buf_release(&l->skipped);
	buf_release(&l->processes);
	buf_release(&l->ties);
	buf_release(&l->heirs);
	buf_release(&l->uses);
}

/* ---- a later caller ---- */

/* Negative if @theirs may no longer be what the search saw, or if kcmp would wait for its exec. */
static int shares_with_heir(const struct lineage *l, const struct descriptor *own,
			    const struct descriptor *theirs)
{
	struct life life = life_of(l, theirs->pid);
	char path[PROC_PATH_SIZE];
	long order;

	if (!is_life_of(&life, id_at(l->second, theirs->pid)) || life.status.in_exec)
		return -1;
	order = compare_files(own, theirs);
	if (order == 0)
		return 1;
	if (order < 0 && (errno == ESRCH || errno == EBADF))
		return -1;
	proc_fd_path(path, theirs->pid, theirs->fd);
	return inode_at(l, AT_FDCWD, path) == theirs->ino ? 0 : -1;
}

/* Looks for an heir from which @pid has a descriptor, although it may have left that heir's tree.
 * If an heir's descriptor is gone, only another search can tell. */
static void find_giver(const struct lineage *l, pid_t pid, struct lineage_verdict *v)
{
	const struct descriptor *own, *theirs;
	struct buf owned = BUF_INIT;
	_Atomic uint64_t steps = 0;
	bool is_gone = false;

	if (l->heirs.len > 0 && has_heirs(l, 0))
		list_descriptors(l, pid, &steps, &owned);
	EACH(own, owned) {
		EACH(theirs, l->heirs) {
			int shares = own->ino == theirs->ino ? shares_with_heir(l, own, theirs) : 0;

			is_gone |= shares < 0;
			if (shares > 0)
				v->giver = theirs->pid;
		}
	}
	if (is_gone && !v->giver)
		v->state = LINEAGE_OUTDATED;
	buf_release(&owned);
}

/* The children of an ancestor that has just ended have another parent. A hidden ancestor ends the
 * chain. */
static enum proc_result find_ancestor(const struct lineage *l, struct lineage_verdict *v)
{
	pid_t pid = v->process;

	for (unsigned i = 0; i < ANCESTORS_MAX; i++) {
		struct life life = life_of(l, pid);

		if (life.result != PROC_SEEN)
			return life.result == PROC_HIDDEN && i > 0 ? PROC_SEEN : life.result;
		if (find(l, pid) && is_life_of(&life, id_at(l->second, pid)))
			v->ancestor = pid;
		else if (!v->giver)
			find_giver(l, pid, v);
		pid = life.status.parent;
		if (v->ancestor || pid == 0)
			return PROC_SEEN;
	}
	return PROC_UNKNOWN;
}

static bool is_outdated(const struct lineage *l)
{
	struct life last = {0};

	for (const struct lineage_file *f = l->files; f < l->files + l->count; f++)
		if (f->holder && !f->lifted && !runs(l, f->holder, &last))
			return true;
	return false;
}

/* It may be an heir that the search could not see. */
static bool hides_descriptors(const struct lineage *l, pid_t process, pid_t thread)
{
	char path[PROC_PATH_SIZE];

	return has_heirs(l, 0) &&
	       (times_blocked(l, process) > 1 || access(proc_path(path, thread, "fd"), R_OK) != 0);
}

void lineage_judge(const struct lineage *l, pid_t thread, struct lineage_verdict *v)
{
	enum proc_result result = PROC_GONE;
	struct proc_status caller;
	struct life life;

	(void)proc_status(thread, &caller, NULL);
	life = life_of(l, caller.process);
	if (v->state == LINEAGE_KNOWN && v->process == caller.process && life.start_ticks != 0 &&
	    v->start_ticks == life.start_ticks)
		return;
	*v = (struct lineage_verdict){.process = caller.process, .start_ticks = life.start_ticks};
	for (unsigned i = 0; result == PROC_GONE && i < WALKS_MAX; i++)
		result = find_ancestor(l, v);
	if (v->state == LINEAGE_OUTDATED || is_outdated(l)) /* a holder's end may have cut the walk */
		v->state = LINEAGE_OUTDATED;
	else if (l->complete && result == PROC_SEEN && !hides_descriptors(l, caller.process, thread))
		v->state = LINEAGE_KNOWN;
}

bool lineage_fences(const struct lineage *l, const struct lineage_verdict *v)
{
	return v->state != LINEAGE_KNOWN || descends(l, v->ancestor, 0) || descends(l, v->giver, 0);
}
