/* SIGINT and SIGTERM while a command waits, be it in the loop or in a system call.
 *
 * The first one wakes the loop, which interrupts the command's fiber, and ends a system call that
 * blocks (it fails with EINTR). The second one ends the process; so does time, where there is no
 * more to do than to leave. What the process ends with is in the end the signal's own status, which
 * shells look at, unless the command has a status for it. While that time runs, the same signal
 * from the same process is not a second one. */
#ifndef PAXFS_TOOLS_ASK_INTERRUPT_H
#define PAXFS_TOOLS_ASK_INTERRUPT_H

struct loop_async;

/* Until interrupt_release(), which gives both signals back to whom they had. @wake is borrowed.
 * @patience_s: a command that has not ended so long after the first signal is ended; 0: it has
 * time.
 * @status: what it exits with then; 0: the signal's status. */
void interrupt_catch(struct loop_async *wake, unsigned patience_s, int status);
void interrupt_release(void);

/* One has come since the program began. */
bool interrupt_came(void);

/* The command ended as it should after a signal, with a status of its own. */
void interrupt_answered(void);

/* The last call of the program: dies of the signal that came, else returns @status. */
int interrupt_end(int status);

#endif
