/* overlap CASE FILE: threads write into one file at the same time. Each case also passes on ext4.
 */
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <unistd.h>

#define MUST(fact) ((fact) ? (void)0 : err(1, "line %d: not true: %s", __LINE__, #fact))

constexpr long PAGE = 4096;
constexpr long MIB = 1L << 20;
constexpr long LARGE = 3 * MIB;
constexpr int THREADS = 16;
constexpr int WRITES = 100;
constexpr int ROUNDS = 12;

static const char *path;
static int fd;
static atomic_int next_thread, finished;
static pthread_barrier_t gate;

static void run_threads(int count, void *(*body)(void *), void (*meanwhile)(void))
{
	pthread_t threads[THREADS];

	next_thread = finished = 0;
	MUST(pthread_barrier_init(&gate, nullptr, (unsigned)count) == 0);
	for (int i = 0; i < count; i++)
		MUST(pthread_create(&threads[i], nullptr, body, nullptr) == 0);
	while (meanwhile && finished < count)
		meanwhile();
	for (int i = 0; i < count; i++)
		MUST(pthread_join(threads[i], nullptr) == 0);
	MUST(pthread_barrier_destroy(&gate) == 0);
}

static void create(int flags, long size)
{
	fd = open(path, flags | O_CREAT | O_TRUNC, 0600);
	MUST(fd >= 0 && ftruncate(fd, size) == 0);
}

static void fill(int byte, long offset, long len)
{
	unsigned char *data = aligned_alloc(PAGE, (size_t)len);

	MUST(data != nullptr);
	memset(data, byte, (size_t)len);
	MUST(pwrite(fd, data, (size_t)len, offset) == len);
	free(data);
}

/* Returns the byte that fills the range. The reader closes again, or the writers would take turns.
 */
static int byte_of(long offset, long len)
{
	static unsigned char data[LARGE];
	int reader = open(path, O_RDONLY);

	MUST(reader >= 0 && pread(reader, data, (size_t)len, offset) == len && close(reader) == 0);
	MUST(memcmp(data, data + 1, (size_t)len - 1) == 0);
	return data[0];
}

/* ---- each thread has a page ---- */

static void *write_own_page(void *)
{
	long thread = next_thread++;

	pthread_barrier_wait(&gate);
	for (int i = 1; i <= WRITES; i++)
		fill(i, thread * PAGE, PAGE);
	finished++;
	return nullptr;
}

static void write_pages(int flags, void (*meanwhile)(void))
{
	create(flags, (THREADS + 1) * PAGE);
	run_threads(THREADS, write_own_page, meanwhile);
	MUST(byte_of(0, THREADS * PAGE) == WRITES);
}

/* The open waits for running writes, and the unlock makes the mount open the file itself. */
static void store_under_a_lock(void)
{
	static unsigned char count, seen;
	int other = open(path, O_RDWR);
	unsigned char *map =
		mmap(nullptr, (THREADS + 1) * PAGE, PROT_READ | PROT_WRITE, MAP_SHARED, other, 0);

	MUST(map != MAP_FAILED && flock(other, LOCK_EX) == 0);
	MUST(map[THREADS * PAGE] == count && map[0] >= seen);
	map[THREADS * PAGE] = ++count;
	seen = map[0];
	MUST(flock(other, LOCK_UN) == 0 && munmap(map, (THREADS + 1) * PAGE) == 0 &&
	     close(other) == 0);
}

/* ---- the kernel splits large writes ---- */

static void *write_all(void *)
{
	int byte = 1 + next_thread++;

	pthread_barrier_wait(&gate);
	fill(byte, 0, LARGE);
	return nullptr;
}

/* The small write lies across the end of the large one's first part. */
static void *write_all_or_across(void *)
{
	bool is_large = next_thread++ == 0;

	pthread_barrier_wait(&gate);
	if (is_large) {
		fill(1, 0, LARGE);
	} else {
		fill(2, LARGE, PAGE); /* that gives the large one a start */
		fill(2, MIB - PAGE, 2 * PAGE);
	}
	return nullptr;
}

static void split(void)
{
	create(O_WRONLY, LARGE + PAGE);
	for (int i = 0; i < ROUNDS; i++) {
		run_threads(3, write_all, nullptr);
		(void)byte_of(0, LARGE);
		run_threads(2, write_all_or_across, nullptr);
		(void)byte_of(MIB - PAGE, 2 * PAGE);
	}
}

static void *write_one_page(void *)
{
	fill(2, 0, PAGE);
	return nullptr;
}

/* A call that ends at a bad address holds nobody up for long. */
static void ends_early(void)
{
	unsigned char *data = mmap(nullptr, LARGE, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

	create(O_WRONLY, LARGE);
	MUST(data != MAP_FAILED && mprotect(data + MIB, PAGE, PROT_NONE) == 0);
	MUST(pwrite(fd, data, LARGE, 0) == MIB);
	run_threads(1, write_one_page, nullptr);
	MUST(byte_of(0, PAGE) == 2);
}

/* ---- mmap during a write whose buffer is not in memory yet ---- */

static int mapped_fd;

static void *write_untouched(void *)
{
	constexpr long size = 4 * LARGE;
	void *zeros = mmap(nullptr, size, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

	MUST(zeros != MAP_FAILED && pwrite(fd, zeros, size, 0) == size);
	finished++;
	return nullptr;
}

static void map_when_written(void)
{
	alignas(PAGE) static unsigned char first[PAGE];

	MUST(pread(mapped_fd, first, PAGE, 0) == PAGE);
	if (first[0] == 0)
		MUST(munmap(mmap(nullptr, PAGE, PROT_READ, MAP_SHARED, mapped_fd, 0), PAGE) == 0);
}

static void map_during_write(int flags, int first_flags, int later_flags)
{
	MUST(unlink(path) == 0 || errno == ENOENT);
	mapped_fd = first_flags ? open(path, first_flags | O_CREAT, 0600) : -1;
	create(flags, 4 * LARGE);
	if (!first_flags)
		mapped_fd = later_flags ? open(path, later_flags) : fd;
	fill(1, 0, PAGE);
	run_threads(1, write_untouched, map_when_written);
}

static void map_direct(void)
{
	map_during_write(O_RDWR | O_DIRECT, 0, 0);
	map_during_write(O_WRONLY, O_RDONLY | O_DIRECT, 0);
	map_during_write(O_WRONLY, 0, O_RDONLY | O_DIRECT);
}

int main(int argc, char **argv)
{
	const char *name = argc == 3 ? argv[1] : "";

	path = argv[argc - 1];
	if (strcmp(name, "pages") == 0)
		write_pages(O_WRONLY, nullptr);
	else if (strcmp(name, "direct") == 0)
		write_pages(O_WRONLY | O_DIRECT, nullptr);
	else if (strcmp(name, "mapped") == 0)
		write_pages(O_WRONLY, store_under_a_lock);
	else if (strcmp(name, "map_direct") == 0)
		map_direct();
	else if (strcmp(name, "split") == 0)
		split();
	else if (strcmp(name, "ends_early") == 0)
		ends_early();
	else
		errx(2, "usage: overlap pages|direct|mapped|map_direct|split|ends_early FILE");
	return 0;
}
