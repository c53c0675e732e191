/* claimwait MS DIR SAME_DIR: a thread writes small files to DIR without a pause. After MS
 * milliseconds, this program stats the newest one through another mount. Prints how many
 * milliseconds that took. */
#include <err.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/thread.h"
#include "bench/bench_clock.h"

#define SIZE 4096

static _Atomic unsigned written;

static void *write_files(void *dir)
{
	static const char block[SIZE] = "data";
	char path[4096];

	for (;; written++) {
		int fd;

		snprintf(path, sizeof(path), "%s/%u", (const char *)dir, written + 1);
		fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0644);
		if (fd < 0 || write(fd, block, SIZE) != SIZE || close(fd) != 0)
			err(1, "cannot write %s", path);
	}
	return NULL;
}

int main(int argc, char **argv)
{
	pthread_t writer;
	char path[4096];
	struct stat st;
	double begin;

	if (argc != 4)
		errx(2, "usage: claimwait MS DIR SAME_DIR");
	if (thread_start("writer", THREAD_SAME_SIGNALS, write_files, argv[2], &writer) != 0)
		errx(1, "cannot start the writer");
	do
		usleep((unsigned)strtoul(argv[1], NULL, 10) * 1000);
	while (written < 3); /* the first changes write through */
	snprintf(path, sizeof(path), "%s/%u", argv[3], atomic_load(&written));
	begin = now_s();
	if (stat(path, &st) != 0 || st.st_size != SIZE)
		errx(1, "%s is missing, or lacks its data", path);
	printf("%.2f\n", (now_s() - begin) * 1000);
	return 0;
}
