/* The raw system calls go past ThreadSanitizer, which assumes that all threads have the same
 * descriptors. Some callers have their own. */
#include "base/proc.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/capability.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/u64.h"

#define PIECE_SIZE 4096u
#define DECIMAL	   10
#define HEX	   16

/* Fields of `stat`, as proc(5) counts them. */
enum { STAT_PARENT = 4, STAT_USER = 14, STAT_SYSTEM = 15, STAT_START = 22 };
enum { ID_FOR_FILES = 3, IDS }; /* behind the real, the effective and the saved id */

/* ---- parsers ---- */

/* Takes up to @max numbers from the line at *@at. Returns their count. */
static unsigned take_numbers(const char **at, int base, uint64_t *out, unsigned max)
{
	unsigned count = 0;

	for (char *end; count < max; *at = end) {
		const char *word = *at + strspn(*at, " \t");

		if (!isxdigit((unsigned char)word[*word == '-']))
			break;
		out[count] = strtoull(word, &end, base);
		if (end == word)
			break;
		count++;
	}
	return count;
}

static const char *find_line(const char *text, const char *label)
{
	size_t len = strlen(label);

	for (const char *at = text; (at = strstr(at, label)) != NULL; at += len)
		if ((at == text || at[-1] == '\n') && at[len] == ':')
			return at + len + 1;
	return NULL;
}

static bool take_line(const char *text, const char *label, int base, uint64_t *out, unsigned count)
{
	const char *at = find_line(text, label);

	return at && take_numbers(&at, base, out, count) == count;
}

uint64_t proc_number(const char *text, const char *label)
{
	uint64_t number;

	return take_line(text, label, DECIMAL, &number, 1) ? number : 0;
}

/* The name may hold any byte, also blanks and brackets. */
bool proc_parse_stat(const char *text, struct proc_stat *out)
{
	const char *name = strchr(text, '('), *end = strrchr(text, ')'), *at;
	const unsigned count = STAT_START - STAT_PARENT + 1;
	uint64_t fields[STAT_START + 1];

	*out = (struct proc_stat){0};
	if (!name || !end || end < name || end[1] != ' ' || !isalpha((unsigned char)end[2]))
		return false;
	at = end + 3;
	if (take_numbers(&at, DECIMAL, fields + STAT_PARENT, count) != count ||
	    fields[STAT_PARENT] > INT_MAX)
		return false;
	memcpy(out->name, name + 1, u64_min((uint64_t)(end - name - 1), PROC_NAME_SIZE - 1));
	out->state = end[2];
	out->parent = (pid_t)fields[STAT_PARENT];
	out->user_ticks = fields[STAT_USER];
	out->system_ticks = fields[STAT_SYSTEM];
	out->start_ticks = fields[STAT_START];
	return true;
}

/* The kernel escapes newlines in the name, so no program can forge a line. */
bool proc_parse_status(const char *text, struct proc_status *out, struct buf *groups)
{
	const char *name = find_line(text, "Name"), *state = find_line(text, "State"), *at;
	uint64_t process, parent, uids[IDS], gids[IDS], code, group;
	struct proc_status s = {0};

	*out = s;
	if (!name || *name++ != '\t' || !state || *state++ != '\t' || !*state ||
	    !take_line(text, "Tgid", DECIMAL, &process, 1) || process > INT_MAX ||
	    !take_line(text, "PPid", DECIMAL, &parent, 1) || parent > INT_MAX ||
	    !take_line(text, "Uid", DECIMAL, uids, IDS) ||
	    !take_line(text, "Gid", DECIMAL, gids, IDS) ||
	    !take_line(text, "SigPnd", HEX, &s.pending, 1) ||
	    !take_line(text, "ShdPnd", HEX, &s.shared_pending, 1) ||
	    !take_line(text, "CapEff", HEX, &s.capabilities, 1))
		return false;
	memcpy(s.name, name, u64_min(strcspn(name, "\n"), PROC_NAME_SIZE - 1));
	s.state = *state;
	s.process = (pid_t)process;
	s.parent = (pid_t)parent;
	s.uid = (uint32_t)uids[ID_FOR_FILES];
	s.gid = (uint32_t)gids[ID_FOR_FILES];
	s.has_memory = take_line(text, "VmExe", DECIMAL, &code, 1);
	s.in_exec = s.has_memory && code == 0;
	*out = s;
	at = groups ? find_line(text, "Groups") : NULL;
	while (at && take_numbers(&at, DECIMAL, &group, 1) == 1)
		buf_add(groups, &(uint32_t){(uint32_t)group}, sizeof(uint32_t));
	return true;
}

bool proc_parse_call(const char *text, struct proc_call *out)
{
	struct proc_call call = {.running = strcmp(text, "running\n") == 0};
	uint64_t number = 0;

	*out = call;
	if (call.running || take_numbers(&text, DECIMAL, &number, 1) != 1)
		return call.running;
	call.number = (long)number;
	if (call.number >= 0 && take_numbers(&text, HEX, call.args, PROC_CALL_ARGS) != PROC_CALL_ARGS)
		return false;
	if (take_numbers(&text, HEX, &call.stack, 1) != 1)
		return false;
	*out = call;
	return true;
}

/* ---- readers ---- */

/* With hidepid, only the scheduler tells who is gone. */
static enum proc_result failure(pid_t pid, int errnum)
{
	if (errnum != ENOENT && errnum != ESRCH && errnum != EACCES && errnum != EPERM)
		return PROC_UNKNOWN;
	return pid > 0 && sched_getscheduler(pid) < 0 && errno == ESRCH ? PROC_GONE : PROC_HIDDEN;
}

/* In /proc/PID itself, `stat` and `io` add up all threads. */
const char *proc_path(char out[PROC_PATH_SIZE], pid_t pid, const char *file)
{
	snprintf(out, PROC_PATH_SIZE, "/proc/%d/task/%d/%s", pid, pid, file);
	return out;
}

const char *proc_fd_path(char out[PROC_PATH_SIZE], pid_t pid, int fd)
{
	snprintf(out, PROC_PATH_SIZE, "/proc/%d/task/%d/fd/%d", pid, pid, fd);
	return out;
}

int proc_open(pid_t pid, const char *file)
{
	char path[PROC_PATH_SIZE];

	return (int)syscall(SYS_openat, AT_FDCWD, proc_path(path, pid, file), O_RDONLY | O_CLOEXEC);
}

bool proc_reread(int fd, char *text, size_t size)
{
	ssize_t len = pread(fd, text, size - 1, 0);

	text[len > 0 ? len : 0] = '\0';
	return len >= 0;
}

enum proc_result proc_read(pid_t pid, const char *file, struct buf *out)
{
	int fd = proc_open(pid, file), errnum;
	char piece[PIECE_SIZE];
	long len = -1;

	buf_reset(out);
	while (fd >= 0 && (len = syscall(SYS_read, fd, piece, sizeof(piece))) > 0)
		buf_add(out, piece, (size_t)len);
	errnum = len < 0 ? errno : ENOMEM;
	if (fd >= 0)
		(void)syscall(SYS_close, fd);
	buf_add_u8(out, 0);
	if (len == 0 && buf_ok(out))
		return PROC_SEEN;
	buf_reset(out);
	return failure(pid, errnum);
}

/* Releases @text. */
static enum proc_result finish(enum proc_result read, bool parsed, struct buf *text)
{
	buf_release(text);
	return read == PROC_SEEN && !parsed ? PROC_UNKNOWN : read;
}

enum proc_result proc_status(pid_t pid, struct proc_status *out, struct buf *groups)
{
	struct buf text = BUF_INIT;
	enum proc_result read = proc_read(pid, "status", &text);

	return finish(read, proc_parse_status(proc_text(&text), out, groups), &text);
}

enum proc_result proc_stat(pid_t pid, struct proc_stat *out)
{
	struct buf text = BUF_INIT;
	enum proc_result read = proc_read(pid, "stat", &text);

	return finish(read, proc_parse_stat(proc_text(&text), out), &text);
}

enum proc_result proc_call(pid_t pid, struct proc_call *out)
{
	struct buf text = BUF_INIT;
	enum proc_result read = proc_may_trace() ? proc_read(pid, "syscall", &text) : PROC_HIDDEN;

	return finish(read, proc_parse_call(proc_text(&text), out), &text);
}

/* ---- lists ---- */

static struct proc_list list_of(pid_t pid, const char *path)
{
	DIR *stream = opendir(path);

	if (!stream)
		return (struct proc_list){.result = failure(pid, errno)};
	return (struct proc_list){.result = PROC_SEEN, .dir = dirfd(stream), .stream = stream};
}

struct proc_list proc_processes(void)
{
	return list_of(0, "/proc");
}

struct proc_list proc_threads(pid_t pid)
{
	char path[PROC_PATH_SIZE];

	return list_of(pid, proc_path(path, pid, ".."));
}

struct proc_list proc_descriptors(pid_t pid)
{
	char path[PROC_PATH_SIZE];

	return list_of(pid, proc_path(path, pid, "fd"));
}

bool proc_list_next(struct proc_list *l)
{
	const struct dirent *e;

	while (l->stream && (e = readdir(l->stream)) != NULL) {
		if (!isdigit((unsigned char)e->d_name[0]))
			continue;
		l->name = e->d_name;
		l->number = (int)strtol(e->d_name, NULL, DECIMAL);
		return true;
	}
	proc_list_release(l);
	return false;
}

void proc_list_release(struct proc_list *l)
{
	if (l->stream)
		closedir(l->stream);
	l->stream = NULL;
}

/* ---- this process ---- */

pid_t proc_self(void)
{
	char link[PROC_NAME_SIZE] = "";

	return readlink("/proc/self", link, sizeof(link) - 1) > 0 ? (pid_t)strtol(link, NULL, DECIMAL)
								  : -1;
}

static bool yama_allows_tracing(void)
{
	struct __user_cap_header_struct self = {.version = _LINUX_CAPABILITY_VERSION_3};
	struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3] = {0};
	long fd = syscall(SYS_openat, AT_FDCWD, "/proc/sys/kernel/yama/ptrace_scope",
			  O_RDONLY | O_CLOEXEC);
	char scope = '0';

	if (fd < 0)
		return true;
	(void)syscall(SYS_read, fd, &scope, 1);
	(void)syscall(SYS_close, fd);
	return scope == '0' || (scope != '3' && syscall(SYS_capget, &self, sets) == 0 &&
				sets[0].effective & 1u << CAP_SYS_PTRACE);
}

bool proc_may_trace(void)
{
	static thread_local bool is_known, may_trace;

	if (!is_known)
		may_trace = yama_allows_tracing();
	is_known = true;
	return may_trace;
}
