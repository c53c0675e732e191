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
#include <sys/wait.h>
#include <unistd.h>

#define MIB	     (1L << 20)
#define ROUNDS	     20
#define FIRST_USER   61001u
#define EXPECT(fact) expect(fact, __LINE__, #fact)

static int dirs[2];
static pthread_barrier_t *gate;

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
	char name[32];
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

int main(int argc, char **argv)
{
	static const struct {
		const char *name;
		void (*run)(void);
	} cases[] = {{"holes", holes}, {"names", names}};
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
