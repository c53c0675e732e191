/* Uses the same descriptors again and again, and checks each result: steady WORK PATH STOP
 *
 * It prints "ready" after the first round. Once the file STOP exists, it does a last round, and
 * prints the number of rounds and the longest one in ms. It exits with 1 at the first error.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define REST_US	   5000
#define PAGES	   100
#define MUST(what) must(what, #what)

static const char *path;
static long rounds; /* the present one included */
static int fd = -1;

static void must(bool holds, const char *what)
{
	if (holds)
		return;
	fprintf(stderr, "%s, round %ld: not %s (%s)\n", path, rounds, what, strerror(errno));
	exit(1);
}

static void open_once(int flags)
{
	if (rounds == 1)
		fd = open(path, flags, 0644);
	MUST(fd >= 0);
}

static void append(void)
{
	open_once(O_WRONLY | O_APPEND | O_CREAT);
	MUST(dprintf(fd, "%ld\n", rounds) > 0);
}

/* Adds 1 to the first 8 bytes through a mapping, under a lock. */
static void count(void)
{
	static volatile long *counter;
	long seen;

	open_once(O_RDWR);
	if (rounds == 1)
		counter = mmap(NULL, sizeof(long), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	MUST(counter != MAP_FAILED);
	MUST(lockf(fd, F_LOCK, 0) == 0);
	seen = *counter;
	usleep(REST_US / 5);
	*counter = seen + 1;
	MUST(lockf(fd, F_ULOCK, 0) == 0);
}

/* Keeps the first pages of a mapping dirty. */
static void dirty(void)
{
	static volatile long (*pages)[4096 / sizeof(long)];

	open_once(O_RDWR);
	if (rounds == 1)
		pages = mmap(NULL, PAGES * sizeof(*pages), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	MUST(pages != MAP_FAILED);
	for (int i = PAGES - 1; i >= 0; i--) {
		MUST(pages[i][0] == rounds - 1);
		pages[i][0] = rounds;
	}
}

static long read_uncached(void)
{
	long number = 0;

	MUST(posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED) == 0);
	MUST(pread(fd, &number, sizeof(number), 0) == sizeof(number));
	return number;
}

static void deleted(void)
{
	open_once(O_RDWR | O_CREAT);
	if (rounds == 1)
		MUST(unlink(path) == 0);
	else
		MUST(read_uncached() == rounds - 1);
	MUST(pwrite(fd, &rounds, sizeof(rounds), 0) == sizeof(rounds));
}

/* The file never changes, and its path always leads to it. */
static void reread(void)
{
	static struct stat first;
	static long number;
	struct stat now;

	open_once(O_RDONLY);
	if (rounds == 1) {
		number = read_uncached();
		MUST(fstat(fd, &first) == 0);
	}
	MUST(read_uncached() == number);
	MUST(stat(path, &now) == 0 && now.st_ino == first.st_ino);
}

/* Lists from a position of the first round on, and never rewinds. */
static void list(void)
{
	static long position;
	static ino_t first;
	static DIR *dir;
	const struct dirent *e;
	ino_t sum = 0;

	if (rounds == 1) {
		dir = opendir(path);
		for (int i = 0; i < 5; i++)
			MUST(dir && readdir(dir));
		position = telldir(dir);
	}
	seekdir(dir, position);
	errno = 0;
	while ((e = readdir(dir)) != NULL)
		sum = 31 * sum + e->d_ino;
	first = rounds == 1 ? sum : first;
	MUST(errno == 0 && sum == first);
}

/* Makes and removes names in its working directory. */
static void names(void)
{
	char cwd[4096];

	MUST(rounds > 1 || chdir(path) == 0);
	MUST(getcwd(cwd, sizeof(cwd)) && strcmp(cwd, path) == 0);
	fd = open("new", O_WRONLY | O_CREAT | O_EXCL, 0644);
	MUST(fd >= 0 && write(fd, "x", 1) == 1 && close(fd) == 0);
	MUST(rename("new", "old") == 0 && unlink("old") == 0);
}

/* Keeps all files of the directory open, and reads one after the other. */
static void crowd(void)
{
	static int fds[1 << 16], opened;
	DIR *dir = rounds == 1 ? opendir(path) : NULL;
	char byte;

	for (const struct dirent *e; dir && opened < 1 << 16 && (e = readdir(dir)) != NULL;) {
		if (e->d_type != DT_REG)
			continue;
		fds[opened] = openat(dirfd(dir), e->d_name, O_RDWR);
		MUST(pread(fds[opened++], &byte, 1, 0) == 1);
	}
	if (dir)
		closedir(dir);
	MUST(opened > 0 && pread(fds[rounds * 97 % opened], &byte, 1, 0) == 1);
}

static long now_ms(void)
{
	struct timespec t;

	clock_gettime(CLOCK_MONOTONIC, &t);
	return t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

static int repeat(void (*work)(void), const char *stop)
{
	long longest_ms = 0;

	rounds = 1;
	work();
	puts("ready");
	fflush(stdout);
	for (bool last = false; !last; usleep(REST_US)) {
		long began_ms = now_ms();

		last = access(stop, F_OK) == 0;
		rounds++;
		work();
		if (now_ms() - began_ms > longest_ms)
			longest_ms = now_ms() - began_ms;
	}
	printf("%ld %ld\n", rounds, longest_ms);
	return 0;
}

int main(int argc, char **argv)
{
	static const struct {
		const char *name;
		void (*work)(void);
	} works[] = {{"append", append}, {"count", count}, {"deleted", deleted}, {"reread", reread},
		     {"list", list},	 {"names", names}, {"crowd", crowd},     {"dirty", dirty}};

	for (size_t i = 0; argc == 4 && i < sizeof(works) / sizeof(works[0]); i++) {
		path = argv[2];
		if (strcmp(argv[1], works[i].name) == 0)
			return repeat(works[i].work, argv[3]);
	}
	fprintf(stderr, "usage: steady append|count|deleted|reread|list|names|crowd|dirty PATH STOP\n");
	return 2;
}
