/* sizewriter DIR MIB_PER_S: the paced writer of the section `size`.
 *
 * Writes a ring of 1,024 files of 256 KiB, in DIR/w00 to DIR/w63, which lie in any groups. It
 * overwrites most files, and deletes and creates the others. After a stall it does not make up for
 * lost time. Each line of standard input is an order, and gets a line as its answer:
 *
 *   report      MiB written and the longest time for one file, in ms, since the last report
 *   burst MIB   writes so much at full speed
 *   check DIR   compares all that it has written, through the mount at DIR
 */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include "bench/bench_clock.h"
#include "bench/bench_pattern.h"

#define DIRS	      64u
#define RING	      1024u
#define FILES_PER_MIB 4u
#define FILE_BYTES    (1024u * 1024u / FILES_PER_MIB)
#define PATH_SIZE     4200

struct writer {
	const char *top;
	uint64_t seed; /* differs from that of earlier runs in the same store */
	unsigned files, reported;
	double longest;
};

static void path_of(char path[PATH_SIZE], const char *top, unsigned file)
{
	snprintf(path, PATH_SIZE, "%s/w%02u/%u", top, file % DIRS, file % RING);
}

static void write_next(struct writer *w)
{
	double began = now_s(), took;
	char path[PATH_SIZE];
	int fd;

	path_of(path, w->top, w->files);
	if (w->files % 7 == 0 && unlink(path) != 0 && errno != ENOENT)
		err(1, "cannot delete %s", path);
	fd = open(path, O_CREAT | O_WRONLY | O_CLOEXEC, 0644);
	if (fd < 0 ||
	    write(fd, pattern(w->seed + w->files, 0, FILE_BYTES), FILE_BYTES) != FILE_BYTES ||
	    fsync(fd) != 0 || close(fd) != 0)
		err(1, "cannot write %s", path);
	w->files++;
	took = now_s() - began;
	if (took > w->longest)
		w->longest = took;
}

static void obey(struct writer *w, const char *order)
{
	char path[PATH_SIZE];

	if (strcmp(order, "report") == 0) {
		printf("%.2f %.0f", (double)(w->files - w->reported) / FILES_PER_MIB,
		       w->longest * 1e3);
		w->reported = w->files;
		w->longest = 0;
	} else if (strncmp(order, "burst ", 6) == 0) {
		for (unsigned n = pattern_number(order + 6) * FILES_PER_MIB; n > 0; n--)
			write_next(w);
	} else if (strncmp(order, "check ", 6) == 0) {
		for (unsigned i = w->files > RING ? w->files - RING : 0; i < w->files; i++) {
			path_of(path, order + 6, i);
			pattern_expect_file(path, w->seed + i, FILE_BYTES);
		}
	} else {
		errx(2, "unknown order: %s", order);
	}
	putchar('\n');
	fflush(stdout);
}

int main(int argc, char **argv)
{
	struct writer w = {.seed = (uint64_t)time(NULL) << 32};
	double gap, due = 0;
	char line[4096];

	if (argc != 3 || pattern_number(argv[2]) == 0)
		errx(2, "usage: sizewriter DIR MIB_PER_S");
	w.top = argv[1];
	gap = 1.0 / FILES_PER_MIB / pattern_number(argv[2]);
	for (unsigned i = 0; i < DIRS; i++) {
		snprintf(line, sizeof(line), "%s/w%02u", w.top, i);
		if (mkdir(line, 0755) != 0 && errno != EEXIST)
			err(1, "%s", line);
	}
	setvbuf(stdin, NULL, _IONBF, 0);
	for (;;) {
		struct pollfd in = {.fd = STDIN_FILENO, .events = POLLIN};
		double left = due - now_s();

		if (poll(&in, 1, left > 0 ? (int)(left * 1e3) : 0) <= 0) {
			due = now_s() + gap;
			write_next(&w);
		} else if (fgets(line, sizeof(line), stdin)) {
			line[strcspn(line, "\n")] = 0;
			obey(&w, line);
		} else {
			return 0;
		}
	}
}
