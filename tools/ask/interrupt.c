#include "tools/ask/interrupt.h"

#include <signal.h>
#include <stddef.h>
#include <unistd.h>

#include "base/check.h"
#include "net/loop.h"

static volatile sig_atomic_t came; /* the signal; 0: none */
static struct loop_async *volatile wake;
static volatile sig_atomic_t end_status;
static unsigned patience;
static struct sigaction before_int, before_term, before_alarm;

/* In a handler, too: the signal is blocked there, and comes when it returns. */
static void die(void)
{
	if (end_status)
		_exit((int)end_status);
	signal(came, SIG_DFL);
	raise(came);
}

static void on_signal(int signum, siginfo_t *info, void *context)
{
	static volatile sig_atomic_t last_sender;
	pid_t sender = info->si_code == SI_USER ? info->si_pid : 0;
	bool again = came != 0;

	(void)context;
	/* timeout(1) sends its signal twice: to the command, then to the process group. */
	if (came == signum && sender != 0 && sender == last_sender && patience > 0)
		return;
	last_sender = sender;
	came = signum;
	if (again) {
		die();
		return;
	}
	if (wake)
		loop_async_send(wake);
	alarm(patience);
}

static void on_alarm(int signum)
{
	(void)signum;
	die();
}

void interrupt_catch(struct loop_async *a, unsigned patience_s, int status)
{
	/* without SA_RESTART: who waits in read() or write() has to hear of it */
	struct sigaction ours = {.sa_sigaction = on_signal, .sa_flags = SA_SIGINFO};
	struct sigaction timer = {.sa_handler = on_alarm};

	wake = a;
	patience = patience_s;
	end_status = status;
	CHECK(sigaction(SIGALRM, &timer, &before_alarm) == 0);
	CHECK(sigaction(SIGINT, &ours, &before_int) == 0);
	CHECK(sigaction(SIGTERM, &ours, &before_term) == 0);
}

void interrupt_release(void)
{
	CHECK(sigaction(SIGTERM, &before_term, NULL) == 0);
	CHECK(sigaction(SIGINT, &before_int, NULL) == 0);
	alarm(0);
	CHECK(sigaction(SIGALRM, &before_alarm, NULL) == 0);
	wake = NULL;
}

bool interrupt_came(void)
{
	return came != 0;
}

void interrupt_answered(void)
{
	came = 0;
}

int interrupt_end(int status)
{
	if (came) {
		end_status = 0;
		die();
	}
	return status;
}
