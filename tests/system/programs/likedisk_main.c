/* likedisk CASE DIR SAME_DIR_ON_ANOTHER_MOUNT: calls of which FUSE tells the mount only a part.
 * Each case also passes on a local disk. */
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <pthread.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

#define MIB	     (1L << 20)
#define PAGE	     4096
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

/* A store of its own value makes the neighbour dirty, as a large folio does. The mount has served so
 * much since the two pages that it has no copies of them, with `-o data_cache=4M`. */
static void neighbours(void)
{
	int fd = open_on(0, "f", O_RDWR), other = open_on(1, "f", O_WRONLY), reader;
	volatile char *map = mmap(NULL, 12 * MIB, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	char found[PAGE + 1];

	EXPECT(map != MAP_FAILED && ftruncate(fd, 12 * MIB) == 0);
	for (long at = 0; at < 12 * MIB; at += PAGE)
		EXPECT(map[at] == 0);
	map[0] = 'a';
	map[PAGE] = 0;
	EXPECT(pwrite(other, "b", 1, PAGE) == 1 && fsync(other) == 0);
	EXPECT(fstat(fd, &(struct stat){0}) == 0 && fsync(fd) == 0);
	reader = open_on(1, "f", O_RDONLY);
	EXPECT(pread(reader, found, sizeof(found), 0) == sizeof(found) && close(reader) == 0);
	EXPECT(found[0] == 'a' && found[PAGE] == 'b');
}

/* Only the mapping keeps the file open for writing. Each call meets a new dirty page. */
static void copies(void)
{
	static alignas(PAGE) char page[PAGE];
	int fd = open_on(0, "from", O_WRONLY), to = open_on(0, "to", O_RDWR), direct;
	struct stat st;
	char *map;

	EXPECT(ftruncate(fd, 4 * MIB) == 0 && close(fd) == 0 && fstatat(dirs[0], "from", &st, 0) == 0);
	fd = open_on(0, "from", O_RDWR);
	map = mmap(NULL, 4 * MIB, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	EXPECT(map != MAP_FAILED && close(fd) == 0);
	fd = open_on(0, "from", O_RDONLY);
	direct = open_on(0, "from", O_RDONLY | O_DIRECT);
	map[3 * MIB] = 'a';
	EXPECT(fstatat(dirs[0], "from", &st, 0) == 0 && st.st_blocks > 0);
	EXPECT(linkat(dirs[0], "from", dirs[0], "link", 0) == 0);
	EXPECT(fstat(fd, &st) == 0 && st.st_blocks > 0);
	EXPECT(lseek(direct, 0, SEEK_DATA) == 3 * MIB);
	map[2 * MIB] = 'b';
	EXPECT(copy_file_range(fd, &(off_t){2 * MIB}, to, NULL, PAGE, 0) == PAGE);
	EXPECT(pread(to, page, 1, 0) == 1 && *page == 'b');
	map[MIB] = 'c';
	EXPECT(sendfile(to, fd, &(off_t){MIB}, PAGE) == PAGE);
	EXPECT(pread(to, page, 1, PAGE) == 1 && *page == 'c');
	map[0] = 'd';
	EXPECT(pread(direct, page, PAGE, 0) == PAGE && *page == 'd');
}

static void become(uid_t user)
{
	EXPECT(setgroups(0, NULL) == 0 && setgid(user) == 0 && setuid(user) == 0);
}

/* Both users want each name, and only one may get it. */
static void race_for_names(int side)
{
	uid_t user = FIRST_USER + (uid_t)side;
	char name[32];
	struct stat st;

	become(user);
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

/* Each user has all capabilities, but for no inode. Each kernel has both files. */
static void race_in_namespace(int side)
{
	become(FIRST_USER + (uid_t)side);
	EXPECT(unshare(CLONE_NEWUSER) == 0);
	for (int i = 0; i < ROUNDS; i++) {
		const char *own = side ? "b" : "a";
		struct stat theirs, now;
		char name[32];
		int failed;

		snprintf(name, sizeof(name), "renamed%d", i);
		close(open_on(side, own, O_WRONLY));
		pthread_barrier_wait(gate);
		EXPECT(fstatat(dirs[side], side ? "a" : "b", &theirs, 0) == 0);
		pthread_barrier_wait(gate);
		failed = renameat(dirs[side], own, dirs[side], name);
		EXPECT(!failed || errno == EPERM);
		pthread_barrier_wait(gate);
		EXPECT(fstatat(dirs[side], name, &now, 0) == 0);
		EXPECT((now.st_ino != theirs.st_ino) == !failed);
	}
}

static void namespaces(void)
{
	on_both_sides(race_in_namespace);
}

static void former_owner(void)
{
	int fd = open_on(0, "f", O_WRONLY);

	EXPECT(fchown(fd, FIRST_USER, FIRST_USER) == 0 && fsync(fd) == 0);
	EXPECT(fchownat(dirs[1], "f", 0, 0, 0) == 0);
	become(FIRST_USER);
	EXPECT(fchmod(fd, ACCESSPERMS) < 0 && errno == EPERM);
	EXPECT(futimens(fd, (struct timespec[2]){{0}}) < 0 && errno == EPERM);
	EXPECT(fchmod(fd, S_ISUID | ACCESSPERMS) < 0 && errno == EPERM);
	EXPECT(unshare(CLONE_NEWUSER) == 0);
	EXPECT(fchmod(fd, ACCESSPERMS) < 0 && errno == EPERM);
	EXPECT(fremovexattr(fd, "system.posix_acl_access") < 0 && errno == EPERM);
}

int main(int argc, char **argv)
{
	static const struct {
		const char *name;
		void (*run)(void);
	} cases[] = {{"holes", holes},
		     {"neighbours", neighbours},
		     {"copies", copies},
		     {"names", names},
		     {"namespaces", namespaces},
		     {"former_owner", former_owner}};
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
