/* The only reader of other processes in /proc (README.md, "proc"). A pid may name any thread. */
#ifndef PAXFS_BASE_PROC_H
#define PAXFS_BASE_PROC_H

#include <dirent.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/buf.h"

#define PROC_NAME_SIZE 16u
#define PROC_PATH_SIZE 64u
#define PROC_CALL_ARGS 6u

enum proc_result {
	PROC_SEEN,
	PROC_HIDDEN, /* the process exists, but this one may not look */
	PROC_GONE,
	PROC_UNKNOWN, /* as after EMFILE, or if the text makes no sense */
};

struct proc_stat {
	char name[PROC_NAME_SIZE];
	char state; /* as in proc(5) */
	pid_t parent;
	uint64_t user_ticks, system_ticks; /* of this thread alone */
	uint64_t start_ticks;		   /* since the boot */
};

struct proc_status {
	char name[PROC_NAME_SIZE];
	char state;
	pid_t process, parent;
	uint32_t uid, gid;		  /* for file systems */
	uint64_t capabilities;		  /* the effective ones */
	uint64_t pending, shared_pending; /* signals; bit 0 is signal 1 */
	bool has_memory;		  /* false for a thread that exits, or is the kernel's */
	bool in_exec;			  /* it closes the files and mappings of its old program */
};

struct proc_call {
	bool running; /* then the rest is unknown */
	long number;  /* -1: the thread sleeps outside a system call */
	uint64_t args[PROC_CALL_ARGS];
	uint64_t stack;
};

/* ---- parsers: they zero @out before they return false ---- */

bool proc_parse_stat(const char *text, struct proc_stat *out);
/* Appends the supplementary groups to @groups, each as a uint32_t. Takes NULL for it. */
bool proc_parse_status(const char *text, struct proc_status *out, struct buf *groups);
bool proc_parse_call(const char *text, struct proc_call *out);
/* The decimal number behind "@label:" at the start of a line; 0 without such a line. */
uint64_t proc_number(const char *text, const char *label);

/* ---- readers: they zero @out unless the result is PROC_SEEN ---- */

/* Never waits for the process. */
enum proc_result proc_status(pid_t pid, struct proc_status *out, struct buf *groups);
/* These two, and most other files, wait while the process is in exec. */
enum proc_result proc_stat(pid_t pid, struct proc_stat *out);
enum proc_result proc_call(pid_t pid, struct proc_call *out);
/* Replaces @out, which the caller releases. proc_text(@out) is valid after any result. */
enum proc_result proc_read(pid_t pid, const char *file, struct buf *out);

static inline const char *proc_text(const struct buf *b)
{
	return b->len > 0 ? (const char *)b->data : "";
}

const char *proc_path(char out[PROC_PATH_SIZE], pid_t pid, const char *file); /* returns @out */
const char *proc_fd_path(char out[PROC_PATH_SIZE], pid_t pid, int fd);
int proc_open(pid_t pid, const char *file); /* for reading; or -1 */
/* Reads the start of an open file anew, as a string. False: errno says why @text is empty. */
bool proc_reread(int fd, char *text, size_t size);

/* ---- lists ---- */

/* for (struct proc_list l = proc_processes(); proc_list_next(&l);) */
struct proc_list {
	enum proc_result result;
	int number;	  /* a pid or a descriptor, in rising order */
	int dir;	  /* with `name`, for the *at calls */
	const char *name; /* valid until the next step */
	DIR *stream;
};

struct proc_list proc_processes(void);
struct proc_list proc_threads(pid_t pid);
struct proc_list proc_descriptors(pid_t pid);
bool proc_list_next(struct proc_list *l);    /* false: the list has ended, and holds nothing */
void proc_list_release(struct proc_list *l); /* ends it early */

/* ---- this process ---- */

pid_t proc_self(void); /* as /proc counts; it differs from getpid() in another pid namespace */
/* False: Yama refuses proc_call, so do not try. It logs each refusal with the thread's command
 * line, for which the reader waits on that thread's mmap_lock. */
bool proc_may_trace(void);

#endif
