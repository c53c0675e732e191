/* Child processes. Only child.c forks or spawns; README.md has the order of a start. */
#ifndef PAXFS_BASE_CHILD_H
#define PAXFS_BASE_CHILD_H

#include <signal.h>
#include <stdint.h>

/* Each of the three is a descriptor, which stays the caller's, or one of the constants. */
#define CHILD_STDIO(in, out, err) ((const int[]){in, out, err})
enum { CHILD_SAME = -1, CHILD_NULL = -2, CHILD_CLOSED = -3 };
#define CHILD_KEEP_MAX 4

/* A field that is zero leaves the child as fork() makes it. */
struct child {
	/* The child writes the pipe. The socket carries packets both ways. */
	enum { CHILD_NO_CHANNEL, CHILD_PIPE, CHILD_SOCKET } channel;
	const int *stdio;
	bool closes_rest; /* all descriptors above 2, except the channel and `keep` */
	int keep[CHILD_KEEP_MAX];
	bool new_session, unblocks_signals;
	int death_signal;    /* the child gets it when the starting thread ends */
	uint64_t timeout_ns; /* child_wait() kills the child after this time */
	bool may_hang;	     /* even after SIGKILL, so child_wait() then leaves it behind */

	pid_t pid, parent; /* child_start() sets these, and `fd` */
	int fd;		   /* this process's end of the channel, or -1; owned; closes at exec */
};

/* Returns like fork(). After -1, errno says why, and nothing is left to close. */
pid_t child_start(struct child *c);
/* In the child: arms the death signal again after a change of user. Exits if the parent has died. */
void child_follow_parent(const struct child *c);
/* Returns the exit status. ERR_TIMEOUT; ERR_INTERRUPTED: a signal has ended the child; ERR_IO: the
 * caller ignores SIGCHLD. */
int child_wait(const struct child *c);
/* Sends @signum to a child that nobody has reaped, and returns like child_wait(). */
int child_stop(pid_t pid, int signum);
/* Runs a program of PATH, and returns like child_wait(). ERR_NOT_FOUND with errno: it cannot start.
 * @out and @err are descriptors, CHILD_SAME or CHILD_NULL. */
int child_run(const char *const *argv, int out, int err);
/* Calls @fn in a child that has user and mount namespaces of its own, and all capabilities in them. The
 * child has a small stack, and shares memory and descriptors with the caller, whose thread waits.
 * Returns like child_wait(), with @fn's result as the status. ERR_UNSUPPORTED: it cannot start. */
int child_call_unshared(int (*fn)(void *ctx), void *ctx);

#endif
