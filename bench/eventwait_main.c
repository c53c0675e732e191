/* How late inotify reports another mount's change (watchers.sh).
 *
 *   eventwait DIR SAME_DIR_ON_A_SUBSCRIBER COUNT
 *
 * Makes COUNT directories in DIR, one after the other. For each, it prints the milliseconds from the
 * return of mkdir to the event. */
#include <err.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/stat.h>
#include <unistd.h>

#include "bench/bench_clock.h"

#define TIMEOUT_MS 60000
#define PAUSE_US   20000

static void await_creation(int fd, const char *name)
{
	alignas(struct inotify_event) char bytes[sizeof(struct inotify_event) + NAME_MAX + 1];
	struct pollfd ready = {.fd = fd, .events = POLLIN};

	if (poll(&ready, 1, TIMEOUT_MS) != 1 || read(fd, bytes, sizeof(bytes)) <= 0)
		errx(1, "no event for %s", name);
	if (strcmp(bytes + sizeof(struct inotify_event), name) != 0)
		errx(1, "an event for another name than %s", name);
}

int main(int argc, char **argv)
{
	long count = argc == 4 ? strtol(argv[3], NULL, 10) : 0;
	int fd = inotify_init1(0);

	if (count <= 0)
		errx(2, "usage: eventwait DIR SAME_DIR_ON_A_SUBSCRIBER COUNT");
	if (fd < 0 || inotify_add_watch(fd, argv[2], IN_CREATE) < 0)
		err(1, "cannot watch %s", argv[2]);
	if (chdir(argv[1]) != 0)
		err(1, "%s", argv[1]);
	for (long i = 0; i < count; i++) {
		char name[64];
		double stored;

		(void)snprintf(name, sizeof(name), "event.%d.%ld", (int)getpid(), i);
		if (mkdir(name, 0755) != 0)
			err(1, "%s/%s", argv[1], name);
		stored = now_s();
		await_creation(fd, name);
		printf("%.3f\n", (now_s() - stored) * 1e3);
		usleep(PAUSE_US);
	}
	return 0;
}
