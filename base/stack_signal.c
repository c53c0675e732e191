#include "base/stack_signal.h"

static void mask(int how)
{
	sigset_t one;

	sigemptyset(&one);
	sigaddset(&one, STACK_SIGNAL);
	(void)pthread_sigmask(how, &one, NULL);
}

void stack_signal_hold(void)
{
	mask(SIG_BLOCK);
}

void stack_signal_allow(void)
{
	mask(SIG_UNBLOCK);
}
