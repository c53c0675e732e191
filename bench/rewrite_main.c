/* rewrite FILE KIB: overwrites FILE in synced writes of KIB, until a signal ends it.
 *
 * Prints a line for each write: when it began (as bash's EPOCHREALTIME), and its milliseconds. */
#include <err.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <unistd.h>

#include "bench/bench_clock.h"

#define KIB_MAX 1024
#define WRITES	64 /* then it begins again: the file stays in one place */

int main(int argc, char **argv)
{
	static unsigned char data[KIB_MAX * 1024];
	char *end;
	long kib = argc == 3 ? strtol(argv[2], &end, 10) : 0, size;
	int fd;

	if (kib < 1 || kib > KIB_MAX || *end)
		errx(2, "usage: rewrite FILE KIB (1 to %d)", KIB_MAX);
	size = kib * 1024;
	fd = open(argv[1], O_CREAT | O_WRONLY | O_CLOEXEC, 0644);
	if (fd < 0)
		err(1, "%s", argv[1]);
	if (getrandom(data, sizeof(data), 0) != sizeof(data))
		err(1, "getrandom");
	for (long i = 0;; i = (i + 1) % WRITES) {
		double begin = now_s();
		struct timespec wall;

		clock_gettime(CLOCK_REALTIME, &wall);
		if (pwrite(fd, data, (size_t)size, i * size) != size || fdatasync(fd) != 0)
			err(1, "cannot write %s", argv[1]);
		dprintf(STDOUT_FILENO, "%lld.%06ld %.3f\n", (long long)wall.tv_sec, wall.tv_nsec / 1000,
			(now_s() - begin) * 1e3);
	}
}
