/* The signals of `paxfs txn`. HUP, INT, QUIT and TERM *interrupt* it; those that were ignored when
 * it started stay ignored. */
#ifndef PAXFS_TOOLS_TXN_SIGNALS_H
#define PAXFS_TOOLS_TXN_SIGNALS_H

#include <signal.h>
#include <sys/types.h>

void signals_catch(void); /* from now on interrupts end system calls with EINTR, and are counted */
void signals_note(const siginfo_t *info); /* counts one that was taken while it was blocked */
int signals_interrupt(void);		  /* the first signal that interrupted; 0: none */
unsigned signals_count(void);

void signals_block(sigset_t *blocked); /* those for the command, and SIGCHLD */
void signals_unblock(void);
void signals_restore(void); /* in a child: as they were when the program started */

/* Ends the process as the first interrupt would have. */
[[noreturn]] void signals_die(void);

/* A signal to the process group reaches the command by itself; one to this process must be passed
 * on. The kernel does not tell them apart. So an idle process in the group says whether it got it,
 * too. */
struct witness {
	pid_t pid;
	int fd;
};
/* Call it while signals are blocked. Without a witness, every signal is passed on. */
void witness_start(struct witness *w);
bool witness_saw(struct witness *w, const siginfo_t *info);
void witness_stop(struct witness *w);

#endif
