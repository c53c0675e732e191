/* likedisk CASE DIR SAME_DIR_ON_ANOTHER_MOUNT: calls of which FUSE tells the mount only a part.
 * Each case also passes on a local disk. */
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

#ifndef RWF_NOAPPEND
#define RWF_NOAPPEND 0x20
#endif

#define MIB	     (1L << 20)
#define ROUNDS	     20
#define BUFFERS	     700 /* three requests */
#define LINE	     31L
#define FIRST_USER   61001u
#define EXPECT(fact) expect(fact, __LINE__, #fact)

static int dirs[2];
static pthread_barrier_t *gate;
static const struct form {
	int open_flags, write_flags;
} forms[] = {{O_WRONLY | O_APPEND, 0}, {O_WRONLY, RWF_APPEND}, {O_RDWR, RWF_APPEND}}, *form;

static void expect(bool holds, int line, const char *fact)
{
	if (holds)
		return;
	fprintf(stderr, "likedisk: line %d: not true: %s (errno %d)\n", line, fact, errno);
	exit(1);
}

static int open_on(int side, const char *name, int flags)
{
	int fd = openat(dirs[side], name, flags | O_CREAT, S_IRUSR | S_IWUSR);

	EXPECT(fd >= 0);
	return fd;
}

static void on_both_sides(void (*run)(int side))
{
	pid_t pids[2], first;
	int status;

	for (int side = 0; side < 2; side++) {
		pids[side] = fork();
		EXPECT(pids[side] >= 0);
		if (pids[side] == 0) {
			run(side);
			exit(0);
		}
	}
	first = wait(&status);
	if (status != 0)
		kill(pids[first == pids[0]], SIGKILL);
	EXPECT(status == 0 && wait(&status) > 0 && status == 0);
}

static void holes(void)
{
	int fd = open_on(0, "f", O_RDWR), reader = open_on(0, "f", O_RDONLY);
	char *map = mmap(NULL, 4 * MIB, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	struct stat st;

	EXPECT(map != MAP_FAILED && ftruncate(fd, 4 * MIB) == 0);
	map[2 * MIB] = 'x';
	EXPECT(fstat(reader, &st) == 0 && st.st_blocks > 0);
	EXPECT(lseek(reader, 0, SEEK_DATA) == 2 * MIB);
	memset(map + 2 * MIB, 'x', MIB);
	EXPECT(lseek(reader, 2 * MIB, SEEK_HOLE) >= 3 * MIB);
	map[0] = 'x';
	EXPECT(lseek(reader, 0, SEEK_DATA) == 0);
}

/* Both users want each name, and only one may get it. */
static void race_for_names(int side)
{
	uid_t user = FIRST_USER + (uid_t)side;
	char name[LINE];
	struct stat st;

	EXPECT(setgroups(0, NULL) == 0 && setgid(user) == 0 && setuid(user) == 0);
	for (int i = 0; i < ROUNDS; i++) {
		const char *own = side ? "b" : "a";
		int fd, failed;

		snprintf(name, sizeof(name), "created%d", i);
		pthread_barrier_wait(gate);
		fd = openat(dirs[side], name, O_RDWR | O_CREAT, S_IRUSR | S_IWUSR);
		EXPECT(fd < 0 ? errno == EACCES : fstat(fd, &st) == 0 && st.st_uid == user);
		close(open_on(side, own, O_WRONLY));
		snprintf(name, sizeof(name), "renamed%d", i);
		pthread_barrier_wait(gate);
		failed = renameat(dirs[side], own, dirs[side], name);
		EXPECT(!failed || errno == EPERM);
		pthread_barrier_wait(gate);
		EXPECT(fstatat(dirs[side], name, &st, 0) == 0 && (st.st_uid == user) == !failed);
	}
}

static void names(void)
{
	on_both_sides(race_for_names);
}

static void append(int fd, int fill, int buffers)
{
	struct iovec vector[BUFFERS];
	char line[LINE];

	memset(line, fill, sizeof(line));
	for (int i = 0; i < buffers; i++)
		vector[i] = (struct iovec){line, sizeof(line)};
	EXPECT(pwritev2(fd, vector, buffers, 0, form->write_flags) == buffers * LINE);
}

/* From @at on, the log has each record once, and whole. Removes the log. */
static void check_log(off_t at, long size)
{
	static unsigned char record[BUFFERS * LINE];
	bool seen[2 * ROUNDS] = {false};
	int fd = open_on(0, "log", O_RDONLY);

	for (int i = 0; i < 2 * ROUNDS; i++, at += size) {
		EXPECT(pread(fd, record, (size_t)size, at) == size);
		EXPECT(memcmp(record, record + 1, (size_t)size - 1) == 0);
		EXPECT(record[0] < 2 * ROUNDS && !seen[record[0]]);
		seen[record[0]] = true;
	}
	EXPECT(lseek(fd, 0, SEEK_END) == at && close(fd) == 0 && unlinkat(dirs[0], "log", 0) == 0);
}

static void flags(void)
{
	struct iovec letter = {(char[]){'c'}, 1};
	int fds[2];

	for (form = forms; form < forms + sizeof(forms) / sizeof(*forms); form++) {
		for (int side = 0; side < 2; side++)
			fds[side] = open_on(side, "log", form->open_flags);
		EXPECT(write(fds[1], "h", 1) == 1 && fsync(fds[1]) == 0);
		for (int i = 0; i < 2 * ROUNDS; i++)
			append(fds[i % 2], i, 1);
		EXPECT(close(fds[0]) == 0 && close(fds[1]) == 0);
		check_log(1, LINE);
	}
	/* These writes are no appends. */
	fds[0] = open_on(0, "f", O_WRONLY);
	fds[1] = open_on(1, "f", O_WRONLY | O_APPEND);
	EXPECT(write(fds[1], "aa", 2) == 2 && write(fds[0], "b", 1) == 1 && close(fds[0]) == 0);
	EXPECT(pwritev2(fds[1], &letter, 1, 1, RWF_NOAPPEND) == 1 || errno == EOPNOTSUPP);
	EXPECT(lseek(fds[1], 0, SEEK_END) == 2);
}

static void append_vectors(int side)
{
	int fd = open_on(side, "log", form->open_flags);

	for (int i = 0; i < ROUNDS; i++) {
		pthread_barrier_wait(gate);
		append(fd, 2 * i + side, BUFFERS);
	}
}

static void vectors(void)
{
	form = forms;
	on_both_sides(append_vectors);
	check_log(0, BUFFERS * LINE);
}

static void flagged_vectors(void)
{
	for (form = forms + 1; form < forms + sizeof(forms) / sizeof(*forms); form++) {
		on_both_sides(append_vectors);
		check_log(0, BUFFERS * LINE);
	}
}

int main(int argc, char **argv)
{
	static const struct {
		const char *name;
		void (*run)(void);
	} cases[] = {{"holes", holes},
		     {"names", names},
		     {"flags", flags},
		     {"vectors", vectors},
		     {"flagged_vectors", flagged_vectors}};
	pthread_barrierattr_t shared;

	gate = mmap(NULL, sizeof(*gate), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	pthread_barrierattr_init(&shared);
	pthread_barrierattr_setpshared(&shared, PTHREAD_PROCESS_SHARED);
	EXPECT(gate != MAP_FAILED && pthread_barrier_init(gate, &shared, 2) == 0);
	for (size_t i = 0; argc == 4 && i < sizeof(cases) / sizeof(*cases); i++) {
		if (strcmp(argv[1], cases[i].name) != 0)
			continue;
		for (int side = 0; side < 2; side++)
			dirs[side] = open(argv[2 + side], O_PATH);
		cases[i].run();
		return 0;
	}
	fprintf(stderr, "usage: likedisk CASE DIR SAME_DIR_ON_ANOTHER_MOUNT\n");
	return 2;
}
