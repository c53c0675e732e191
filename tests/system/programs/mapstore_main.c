/* mapstore HOW FILE: stores into every second page of a mapping, and calls no msync.
 *
 *     once     closes the file before the stores, and ends after them
 *     stop     as once, but stops itself before the stores, with all pages cached
 *     churn    maps, stores and unmaps until it is killed
 */
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { SIZE = 4 << 20, STEP = 8192 };

static void must(bool holds, const char *what)
{
	if (holds)
		return;
	perror(what);
	exit(1);
}

static void store(const char *path, char byte, bool stops)
{
	int fd = open(path, O_RDWR | O_CREAT, 0644);
	char *p;

	must(fd >= 0 && ftruncate(fd, SIZE) == 0, path);
	p = mmap(NULL, SIZE, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_POPULATE, fd, 0);
	must(p != MAP_FAILED && close(fd) == 0, "mmap");
	must(!stops || raise(SIGSTOP) == 0, "raise");
	for (size_t at = 0; at < SIZE; at += STEP)
		p[at] = byte;
	must(munmap(p, SIZE) == 0, "munmap");
}

/* A close would wait for the pages, so the descriptor stays open. */
[[noreturn]] static void churn(const char *path)
{
	int fd = open(path, O_RDWR | O_CREAT, 0644);

	must(fd >= 0 && ftruncate(fd, SIZE) == 0, path);
	for (unsigned round = 0;; round++) {
		for (off_t half = 0; half < SIZE; half += SIZE / 2) {
			char *p = mmap(NULL, SIZE / 2, PROT_READ | PROT_WRITE, MAP_SHARED, fd, half);

			must(p != MAP_FAILED, "mmap");
			for (size_t at = 0; at < SIZE / 2; at += STEP)
				p[at] = (char)('a' + round % 26);
			must(munmap(p, SIZE / 2) == 0, "munmap");
		}
	}
}

int main(int argc, char **argv)
{
	if (argc != 3) {
		fprintf(stderr, "usage: mapstore once|stop|churn FILE\n");
		return 2;
	}
	if (strcmp(argv[1], "churn") == 0)
		churn(argv[2]);
	store(argv[2], 'x', strcmp(argv[1], "stop") == 0);
	return 0;
}
