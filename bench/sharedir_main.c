/* sharedir SECONDS STATS DIR DIR: two threads work in one directory, each through its own mount.
 * Each creates a file, then stats STATS of the newest files, in turn the other's and its own.
 * Prints the calls a second of both together. Fails if a file that was created is not seen. */
#include <fcntl.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mono_clock.h"
#include "base/thread.h"

#define NAME_FORMAT "%u.%" PRIu64

static struct side {
	unsigned index;
	int dir;
	_Atomic uint64_t created;
	uint64_t calls;
	pthread_t thread;
} sides[2];
static uint64_t stats, end_ns;

[[noreturn]] static void fail(const char *what)
{
	perror(what);
	_exit(1);
}

static void create_next(struct side *s)
{
	char name[64];
	int fd;

	snprintf(name, sizeof(name), NAME_FORMAT, s->index, atomic_load(&s->created));
	fd = openat(s->dir, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0644);
	if (fd < 0 || close(fd) != 0)
		fail(name);
	s->created++;
	s->calls++;
}

/* @age 0 is the newest file of @maker. */
static void stat_file(struct side *s, const struct side *maker, uint64_t age)
{
	uint64_t created = maker->created;
	char name[64];
	struct stat st;

	if (age >= created)
		return;
	snprintf(name, sizeof(name), NAME_FORMAT, maker->index, created - 1 - age);
	if (fstatat(s->dir, name, &st, 0) != 0)
		fail(name);
	s->calls++;
}

static void *work(void *arg)
{
	struct side *s = arg;

	while (mono_clock_ns() < end_ns) {
		create_next(s);
		for (uint64_t i = 0; i < stats; i++)
			stat_file(s, &sides[(s->index + 1 + i) % 2], i / 2);
	}
	return NULL;
}

int main(int argc, char **argv)
{
	uint64_t begin_ns;
	double seconds;

	if (argc != 5 || sscanf(argv[1], "%lf", &seconds) != 1 || seconds <= 0 ||
	    sscanf(argv[2], "%" SCNu64, &stats) != 1) {
		fputs("usage: sharedir SECONDS STATS DIR DIR\n", stderr);
		return 2;
	}
	for (unsigned i = 0; i < 2; i++) {
		sides[i].index = i;
		sides[i].dir = open(argv[3 + i], O_RDONLY | O_DIRECTORY | O_CLOEXEC);
		if (sides[i].dir < 0)
			fail(argv[3 + i]);
	}
	begin_ns = mono_clock_ns();
	end_ns = begin_ns + (uint64_t)(seconds * 1e9);
	for (unsigned i = 0; i < 2; i++)
		if (thread_start("side", THREAD_SAME_SIGNALS, work, &sides[i], &sides[i].thread) != 0)
			fail("start a thread");
	for (unsigned i = 0; i < 2; i++)
		pthread_join(sides[i].thread, NULL);
	printf("%" PRIu64 "\n",
	       (uint64_t)((sides[0].calls + sides[1].calls) * NS_PER_S / (mono_clock_ns() - begin_ns)));
	return 0;
}
