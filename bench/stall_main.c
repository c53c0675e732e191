/* stall DIR SECONDS: what a writer sees while a server fails.
 *
 * Creates, writes (4 KiB), syncs and closes one file after another in DIR, then reads them all
 * back. Prints lines "name value unit". Fails if a call fails, or if a file does not hold what was
 * written. */
#include <err.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "bench/bench_clock.h"

#define WINDOW_S 0.1

struct file {
	char name[32];
	unsigned char data[4096];
};

static void file_init(struct file *f, size_t index)
{
	snprintf(f->name, sizeof(f->name), "f%zu", index);
	for (size_t i = 0; i < sizeof(f->data); i++)
		f->data[i] = (unsigned char)(i * 7 + index * 13);
	memcpy(f->data, &index, sizeof(index));
}

static void file_write(const struct file *f)
{
	int fd = open(f->name, O_CREAT | O_EXCL | O_WRONLY | O_CLOEXEC, 0644);

	if (fd < 0 || write(fd, f->data, sizeof(f->data)) != sizeof(f->data) || fsync(fd) != 0 ||
	    close(fd) != 0)
		err(1, "cannot write %s", f->name);
}

static void file_verify(const struct file *f)
{
	unsigned char data[sizeof(f->data)];
	int fd = open(f->name, O_RDONLY | O_CLOEXEC);

	if (fd < 0)
		err(1, "cannot open %s again", f->name);
	if (read(fd, data, sizeof(data)) != sizeof(data) ||
	    memcmp(data, f->data, sizeof(data)) != 0)
		errx(1, "%s does not hold what was written", f->name);
	close(fd);
}

static int by_size(const void *a, const void *b)
{
	return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

/* Of the longest call in each window. Frees them. */
static void print_pause(double *windows, size_t count)
{
	qsort(windows, count, sizeof(*windows), by_size);
	printf("pause_median %.1f ms\n", windows[(count - 1) / 2] * 1e3);
	printf("pause_p99 %.1f ms\n", windows[(count - 1) * 99 / 100] * 1e3);
	free(windows);
}

int main(int argc, char **argv)
{
	double seconds, begin, longest = 0, longest_at = 0, stalled = 0;
	size_t files = 0, window_count;
	double *windows;
	struct file f;
	char *end;

	if (argc != 3)
		errx(2, "usage: stall DIR SECONDS");
	seconds = strtod(argv[2], &end);
	if (*end || !(seconds > 0))
		errx(2, "SECONDS is not a positive number: %s", argv[2]);
	if (chdir(argv[1]) != 0)
		err(1, "%s", argv[1]);
	window_count = (size_t)(seconds / WINDOW_S) + 1;
	windows = calloc(window_count, sizeof(*windows));
	if (!windows)
		err(1, "%s seconds", argv[2]);
	begin = now_s();
	while (now_s() - begin < seconds) {
		double start = now_s(), took;
		double *window = &windows[(size_t)((start - begin) / WINDOW_S) % window_count];

		file_init(&f, files++);
		file_write(&f);
		took = now_s() - start;
		if (took > *window)
			*window = took;
		if (took > longest) {
			longest = took;
			longest_at = start - begin;
		}
		if (took > 0.1)
			stalled += took;
	}
	for (size_t i = 0; i < files; i++) {
		file_init(&f, i);
		file_verify(&f);
	}
	printf("ops %zu count\nlongest_stall %.0f ms\n", files, longest * 1e3);
	printf("longest_stall_at %.1f s\nstalled_over_100ms %.0f ms\n", longest_at, stalled * 1e3);
	print_pause(windows, window_count);
	return 0;
}
