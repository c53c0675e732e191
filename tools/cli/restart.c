#include "tools/cli/restart.h"

#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/logger.h"

#define ARGS_MAX 256u
#define SELF	 "/proc/self/exe"

void restart_process(const char *option, const char *value)
{
	FILE *f = fopen("/proc/self/cmdline", "re");
	char *argv[ARGS_MAX + 3] = {0}, path[PATH_MAX];
	size_t count = 0, size = 0;
	sigset_t none, before;

	while (f && count < ARGS_MAX && getdelim(&argv[count], &size, '\0', f) > 0) {
		count++;
		size = 0;
	}
	free(argv[count]); /* NOLINT(*Malloc): the loop at the end frees the others */
	if (count > 2 && strcmp(argv[count - 2], option) == 0) { /* of an earlier restart */
		free(argv[--count]);
		free(argv[--count]);
	}
	argv[count] = (char *)option;
	argv[count + 1] = (char *)value;
	argv[count + 2] = NULL;
	if (f && feof(f)) {
		log_warn("restarting");
		sigemptyset(&none);
		pthread_sigmask(SIG_SETMASK, &none, &before);
		if (realpath(SELF, path)) /* keeps the name of the process; fails after an upgrade */
			execv(path, argv);
		execv(SELF, argv);
		pthread_sigmask(SIG_SETMASK, &before, NULL);
	}
	log_error("cannot restart: %s", strerror(errno));
	while (count > 0)
		free(argv[--count]);
	if (f)
		fclose(f);
}
