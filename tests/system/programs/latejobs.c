/* Preloaded into bash, this delays each background job before its redirections, as a busy machine may.
 * A script that relies on the job's head start then fails every time. Other programs are not delayed.
 */
#include <dlfcn.h>
#include <errno.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#define DELAY_US 400000

static pid_t shell; /* 0 in other programs, and in a job that was delayed */

__attribute__((constructor)) static void start(void)
{
	if (strcmp(program_invocation_short_name, "bash") == 0)
		shell = getpid();
}

/* Without job control, a child of bash ignores SIGINT if it is a background job. */
int sigaction(int sig, const struct sigaction *act, struct sigaction *oact)
{
	static int (*real)(int, const struct sigaction *, struct sigaction *);
	int result;

	if (!real) {
		void *found = dlsym(RTLD_NEXT, "sigaction");

		memcpy((void *)&real, (const void *)&found, sizeof(found));
	}
	result = real(sig, act, oact);
	if (shell && sig == SIGINT && act && act->sa_handler == SIG_IGN && getpid() != shell) {
		shell = 0;
		usleep(DELAY_US);
	}
	return result;
}
