/* Cases of `coherence` in which a call races with the kernel's work on its pages. */
#include <fcntl.h>
#include <linux/userfaultfd.h>
#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#include "tests/system/programs/coherence.h"

/* All of these could drop the file's pages. */
static void map_store_stat(int fd)
{
	char *m = map_dirty(fd);

	MUST(msync(m, PAGE, MS_SYNC));
	MUST(munmap(m, 2 * PAGE));
	(void)size_of(fd);
	MUST(close((int)MUST(open(file_b, O_RDWR))));
}

static void store_under_lock(int fd)
{
	MUST(flock(fd, LOCK_EX));
	MUST(flock(fd, LOCK_UN));
}

static void unlock_with_lease(int fd)
{
	MUST(fcntl(fd, F_SETLEASE, F_WRLCK));
	store_under_lock(fd);
}

static void allocate_and_punch(int fd)
{
	MUST(fallocate(fd, 0, 0, size_of(fd) + PAGE));
	MUST(fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0, PAGE));
}

static void grow_and_copy(int fd)
{
	off_t size = size_of(fd);

	MUST(ftruncate(fd, size + PAGE));
	MUST(copy_file_range(fd, &(off_t){0}, fd, &size, PAGE, 0));
}

/* An ACL changes the mode without an answer that has attributes. */
static void write_and_set_acl(int fd)
{
	static uint32_t acl[] = {2, 0x60001, ~0u, 0x60004, ~0u, 0x60020, ~0u};

	acl[5] ^= 0x20000; /* others may write, or not */
	MUST(pwrite(fd, "x", 1, 0));
	MUST(fsetxattr(fd, "system.posix_acl_access", acl, sizeof(acl), 0));
	(void)size_of(fd);
}

static void read_beside(int flags, void (*other)(int fd))
{
	int to = make(file_b, 2 * (size_t)PAGE, 'a');
	char *m = map_dirty(to) + PAGE;
	pid_t pid = beside(other, to);

	for (int i = 0; i < 3 * ROUNDS; i++) {
		char c = (char)('b' + i % ROUNDS);
		int from;

		MUST(close(make(file_a, PAGE, c)));
		from = (int)MUST(open(file_a, flags));
		MUST(read(from, m, PAGE / 2));
		if (m[1] != c)
			fail("flags %#o: the mapping has '%c' after a read of '%c'", flags, m[1],
			     c);
		MUST(close(from));
	}
	stop(pid);
	MUST(munmap(m - PAGE, 2 * PAGE));
	MUST(close(to));
	MUST(unlink(file_b)); /* after a truncation, the pages go */
}

/* As Berkeley DB does. A direct read loses its data when the pages of its buffer are dropped. */
void read_into_a_mapping(void)
{
	read_beside(O_RDONLY, map_store_stat);
	read_beside(O_RDWR, map_store_stat);
	read_beside(O_RDWR, store_under_lock);
	read_beside(O_RDWR | O_DIRECT, map_store_stat);
	read_beside(O_RDWR | O_DIRECT, store_under_lock);
	read_beside(O_RDWR | O_APPEND, allocate_and_punch);
	read_beside(O_RDONLY | O_DIRECT, grow_and_copy);
	read_beside(O_RDONLY | O_DIRECT, write_and_set_acl);
}

void read_beside_a_lease(void)
{
	read_beside(O_RDONLY | O_DIRECT, unlock_with_lease);
}

static void punch_last_bytes(int fd)
{
	MUST(fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 2 * PAGE - 8, 8));
}

void read_beside_a_hole(void)
{
	read_beside(O_RDONLY | O_DIRECT, punch_last_bytes);
}

/* The mount has zeroed the last page for the kernel, and never served it. */
void store_into_a_punched_end(void)
{
	int theirs = make(file_b, PAGE + 100, 'a'), fd = (int)MUST(open(file_a, O_RDWR));
	char *m = mmap(NULL, PAGE, PROT_READ | PROT_WRITE, MAP_SHARED, fd, PAGE);

	MUST(m == MAP_FAILED ? -1 : 0);
	MUST(fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, PAGE, 100));
	m[0] = 's';
	MUST(pwrite(theirs, "w", 1, PAGE + 99));
	MUST(msync(m, PAGE, MS_SYNC));
	expect(theirs, PAGE + 99, 1, 'w', "the other mount's write");
}

static void store_and_drop(int fd)
{
	char *m = map_dirty(fd);

	m[PAGE] = 'Y';
	MUST(ftruncate(fd, 3 * (off_t)PAGE));
	MUST(ftruncate(fd, 2 * (off_t)PAGE));
	MUST(munmap(m, 2 * (size_t)PAGE));
}

/* The reply locks the buffer's page, whose holder waits for its write-back. */
void read_into_a_locked_page(void)
{
	int to = make(file_b, 2 * (size_t)PAGE, 'a'), from;
	char *m = map_dirty(to) + PAGE;
	pid_t pid = beside(store_and_drop, to);

	MUST(close(make(file_a, PAGE, 'b')));
	from = (int)MUST(open(file_a, O_RDONLY | O_DIRECT));
	for (time_t end = time(NULL) + RACE_SECONDS; time(NULL) < end;)
		MUST(pread(from, m, PAGE, 0));
	stop(pid);
}

/* A write of 'w' to the start of a file, which stalls after the kernel has copied its first page.
 */
struct stalled_write {
	int fd, faults;
	char *buffer;
	size_t len;
	pthread_t thread;
};

static void *stalled_main(void *arg)
{
	const struct stalled_write *w = arg;

	if (MUST(pwrite(w->fd, w->buffer, w->len, 0)) != (long)w->len)
		fail("a short write");
	return NULL;
}

static void stalled_begin(struct stalled_write *w)
{
	struct uffdio_register second = {.range.len = PAGE, .mode = UFFDIO_REGISTER_MODE_MISSING};
	struct uffd_msg fault;

	w->faults = (int)MUST(syscall(SYS_userfaultfd, 0));
	w->buffer =
		mmap(NULL, 2 * PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	memset(w->buffer, 'w', PAGE);
	second.range.start = (uintptr_t)w->buffer + PAGE;
	MUST(ioctl(w->faults, UFFDIO_API, &(struct uffdio_api){.api = UFFD_API}));
	MUST(ioctl(w->faults, UFFDIO_REGISTER, &second));
	MUST(-pthread_create(&w->thread, NULL, stalled_main, w));
	MUST(read(w->faults, &fault, sizeof(fault)));
}

static void stalled_end(struct stalled_write *w)
{
	struct uffdio_copy copy = {
		.dst = (uintptr_t)w->buffer + PAGE, .src = (uintptr_t)w->buffer, .len = PAGE};

	MUST(ioctl(w->faults, UFFDIO_COPY, &copy));
	MUST(-pthread_join(w->thread, NULL));
	MUST(close(w->faults));
}

/* A page is dropped and filled again while a write is on its way. In the second round, the kernel
 * keeps the write's last page locked. A kernel may do so in the third, too, because the file ends
 * in it. */
void fault_overtakes_a_write(void)
{
	for (int round = 0; round < 3; round++) {
		size_t len = PAGE + (round == 1 ? 100 : PAGE),
		       size = PAGE + (round == 2 ? 100 : PAGE);
		struct stalled_write w = {.fd = make(file_a, size, 'a'), .len = len};
		volatile char *m = map_dirty(w.fd);
		int direct = (int)MUST(open(file_a, O_RDONLY | O_APPEND | O_DIRECT));
		void *second;

		MUST(madvise((void *)(uintptr_t)m, 2 * PAGE, MADV_RANDOM));
		MUST(fsync(w.fd));
		stalled_begin(&w);
		second = mmap(NULL, PAGE, PROT_READ, MAP_PRIVATE, direct, 0); /* drops all pages */
		if (second == MAP_FAILED)
			fail("cannot map a direct descriptor");
		m[1] = m[2];
		stalled_end(&w);
		MUST(munmap(second, PAGE));
		if (m[3] != 'w')
			fail("the mapping misses a write of %zu bytes", len);
		m[1] = 'w';
		m[0] = 'w';
		MUST(munmap((void *)(uintptr_t)m, 2 * PAGE));
		MUST(ftruncate(w.fd, (off_t)len));
		expect((int)MUST(open(file_a, O_RDONLY | O_DIRECT)), 0, (long)len, 'w',
		       "in the store");
	}
}

static void stay_in_kernel(int random)
{
	static char room[16 << 20];

	MUST(read(random, room, sizeof(room)));
}

static double seconds_on(clockid_t clock)
{
	struct timespec t;

	MUST(clock_gettime(clock, &t));
	return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static double seconds(void)
{
	return seconds_on(CLOCK_MONOTONIC);
}

/* A mount that waited for the reader would look at it 10,000 times, in more than half a second. */
void append_beside_a_busy_reader(void)
{
	int fd = make(file_a, 100, 'a'), out = (int)MUST(open(file_a, O_WRONLY | O_APPEND));
	int random = (int)MUST(open("/dev/urandom", O_RDONLY)), has_read[2], slow = 0;
	char c;
	pid_t pid;

	MUST(pipe(has_read));
	pid = (pid_t)MUST(fork());
	if (pid == 0) {
		MUST(prctl(PR_SET_PDEATHSIG, SIGKILL));
		MUST(pread((int)MUST(open(file_a, O_RDONLY)), &c, 1, 0));
		MUST(write(has_read[1], &c, 1));
		for (;;)
			stay_in_kernel(random);
	}
	MUST(read(has_read[0], &c, 1));
	for (int i = 0; i < 6; i++) {
		double began = seconds();

		MUST(i % 2 ? pwrite(fd, "x", 1, 100 + i) : write(out, "x", 1));
		slow += seconds() - began > 0.5;
	}
	stop(pid);
	if (slow > 1)
		fail("%d of 6 writes at the end took more than 0.5 s", slow);
}

/* A process that has read and called lseek, and then stays in calls that /proc does not count. */
static pid_t busy_seeker(int fd)
{
	static char room[16 << 20];
	int has_sought[2];
	pid_t pid;

	MUST(pipe(has_sought));
	pid = (pid_t)MUST(fork());
	if (pid == 0) {
		MUST(prctl(PR_SET_PDEATHSIG, SIGKILL));
		MUST(pread(fd, room, 1, 0));
		MUST(lseek(fd, 0, SEEK_END));
		MUST(close(has_sought[1]));
		for (;;)
			MUST(syscall(SYS_getrandom, room, sizeof(room), 0));
	}
	MUST(close(has_sought[1]));
	MUST(read(has_sought[0], room, 1));
	MUST(close(has_sought[0]));
	return pid;
}

/* A mount that waited would give the seeker 10 ms of CPU time during every append. */
static void append_beside_seekers(int mode)
{
	int fd = make(file_a, 100, 'a'), out = (int)MUST(open(file_a, mode | O_APPEND));

	for (int i = 0; i < ROUNDS; i++) {
		pid_t pid = busy_seeker(fd);
		clockid_t cpu;
		double used;

		MUST(-clock_getcpuclockid(pid, &cpu));
		used = -seconds_on(cpu);
		MUST(write(out, "x", 1));
		used += seconds_on(cpu);
		stop(pid);
		if (used < 0.005)
			return;
	}
	fail("every append waited for a process whose last call on the file was lseek");
}

void append_beside_a_busy_seeker(void)
{
	append_beside_seekers(O_RDWR);
	append_beside_seekers(O_WRONLY);
}

/* ---- the last page ---- */

static volatile char *mapped;

static void store_and_write_back(int fd)
{
	mapped[0]++;
	MUST(sync_file_range(fd, 0, 0, SYNC_FILE_RANGE_WRITE));
}

/* From Linux 6.17 on, write-back zeroes the last page beyond the size that the kernel knows. */
void append_beside_write_back(void)
{
	int fd = make(file_a, 8, 'a'), out = (int)MUST(open(file_a, O_WRONLY | O_APPEND));
	pid_t pid;

	mapped = map_dirty(fd);
	pid = beside(store_and_write_back, fd);
	for (long end = 8; end < PAGE / 2; end += 8) {
		MUST(write(out, "wwwwwwww", 8));
		expect(fd, 8, end, 'w', "after an append");
	}
	stop(pid);
}

/* One descriptor is older than the first one that can map the file. */
void direct_writes_beside_stores(void)
{
	int early = (int)MUST(open(file_a, O_WRONLY | O_CREAT, 0666));
	int fd = make(file_a, PAGE, 'a'), direct = (int)MUST(open(file_a, O_RDWR | O_DIRECT));
	pid_t pid;

	mapped = map_dirty(fd);
	pid = beside(store_and_write_back, fd);
	for (int i = 0; i < 15 * ROUNDS; i++) {
		char c = (char)('b' + i % ROUNDS);

		MUST(pwrite(i % 2 ? early : direct, &c, 1, PAGE - 1));
		expect(fd, PAGE - 1, 1, c, "after a direct write");
	}
	stop(pid);
}

/* No write-back fills the hole, and a store of the old bytes does. */
void hole_beside_stores(void)
{
	int fd = make(file_a, 2 * (size_t)PAGE, 'a');
	int direct = (int)MUST(open(file_a, O_RDONLY | O_DIRECT));
	char *page = map_dirty(fd) + PAGE;
	pid_t pid;

	mapped = page;
	pid = beside(store_and_write_back, fd);
	for (int i = 0; i < 3 * ROUNDS; i++) {
		punch_last_bytes(fd);
		expect(direct, 2 * PAGE - 8, 8, '\0', "in a hole");
		memset(page + PAGE - 8, 'a', 8);
		MUST(fsync(fd));
		expect(direct, 2 * PAGE - 8, 8, 'a', "after a store into a hole");
	}
	stop(pid);
}

static void copy_into_first_page(int fd)
{
	MUST(copy_file_range(fd, &(off_t){PAGE}, fd, &(off_t){100}, 100, 0));
}

void copy_beside_stores(void)
{
	int fd = make(file_a, 2 * (size_t)PAGE, '\0');
	volatile uint64_t *count = (void *)(map_dirty(fd) + 8);
	pid_t pid = beside(copy_into_first_page, fd);
	double end = seconds() + RACE_SECONDS;

	for (uint64_t stores = 1; seconds() < end; stores++)
		if (++*count != stores)
			fail("a store beside a copy was lost");
	stop(pid);
}

static void extend_once(int fd)
{
	MUST(write(fd, "x", 1));
}

static void read_beyond_the_end(int fd)
{
	char c;

	MUST(pread(fd, &c, 1, 1 << 20));
}

/* Before Linux 6.16, the close in exec waits for the append, and /proc waits for exec. */
void append_beside_exec(void)
{
	pid_t appender;

	MUST(close(make(file_a, 1, 'a')));
	appender = beside(extend_once, (int)MUST(open(file_a, O_WRONLY | O_APPEND)));
	for (double end = seconds() + RACE_SECONDS; seconds() < end;) {
		pid_t pid = (pid_t)MUST(fork());

		if (pid == 0) {
			read_beyond_the_end((int)MUST(open(file_a, O_RDONLY | O_CLOEXEC)));
			MUST(execl("/bin/true", "true", (char *)NULL));
		}
		MUST(waitpid(pid, NULL, 0));
	}
	stop(appender);
}

static void truncate_once(int fd)
{
	MUST(ftruncate(fd, 100));
}

/* When the kernel learns of a smaller size, it zeroes the page that a write is about to send. */
void write_beside_truncations(void)
{
	int a = make(file_a, PAGE, 'w'), b = (int)MUST(open(file_b, O_RDWR | O_DIRECT));
	pid_t cutter = beside(truncate_once, b), reader = beside(read_beyond_the_end, a);
	char page[PAGE], got[PAGE] = {0};

	memset(page, 'w', PAGE);
	for (double end = seconds() + 4 * RACE_SECONDS; seconds() < end;) {
		MUST(pwrite(a, page, PAGE, 0));
		if (memcmp(got, page, (size_t)MUST(pread(b, got, PAGE, 0))) != 0)
			fail("the store has zeros in place of a write");
	}
	stop(cutter);
	stop(reader);
}

/* The kernel drops all pages when it takes a new mtime. Yet stat has to show the true one. */
void stat_beside_a_write(void)
{
	struct stalled_write w = {.fd = make(file_a, 2 * (size_t)PAGE, 'a'),
				  .len = 2 * (size_t)PAGE};
	volatile char *m = map_dirty(w.fd);
	struct stat before, after;

	MUST(fsync(w.fd));
	stalled_begin(&w);
	MUST(fstat(w.fd, &before));
	m[1] = 'w';
	stalled_end(&w);
	MUST(fsync(w.fd));
	expect(w.fd, 0, (long)w.len, 'w', "after a store beside the write");
	MUST(fstat(w.fd, &after));
	if (after.st_mtim.tv_nsec == before.st_mtim.tv_nsec && after.st_mtime == before.st_mtime)
		fail("stat shows the mtime from before the write");
	MUST(futimens(w.fd, (struct timespec[]){{.tv_sec = 1}, {.tv_sec = 1}}));
	MUST(fstat(w.fd, &after));
	if (after.st_mtime != 1)
		fail("stat misses the mtime that was set");
}

/* As Samba does with kernel oplocks. Any other open of the file would break the lease. */
void unlock_keeps_a_lease(void)
{
	int fd = make(file_a, 1, 'a');
	char *m = map_dirty(fd);

	signal(SIGIO, SIG_IGN);
	MUST(fcntl(fd, F_SETLEASE, F_WRLCK));
	MUST(flock(fd, LOCK_EX));
	m[0] = 'w';
	MUST(flock(fd, LOCK_UN));
	if (MUST(fcntl(fd, F_GETLEASE)) != F_WRLCK)
		fail("an unlock broke the lease");
	expect((int)MUST(open(file_b, O_RDONLY)), 0, 1, 'w', "after the unlock");
}
