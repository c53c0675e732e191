/* The loops of the file system benchmark (fsbench.sh, README.md). Prints lines "name value unit".
 *
 *   fsbench meta DIR           small files and directories
 *   fsbench io DIR             one large file
 *   fsbench mktree DIR N SEED  makes N files that resemble a source tree, the same for each SEED
 *
 * Single loops, for calls.sh. SCALE does not apply to them:
 *
 *   fsbench create DIR N PROCS           each process makes N files, in DIR/c0, DIR/c1 ...
 *   fsbench rename DIR N                 moves N of those from DIR/c0 to DIR/x0
 *   fsbench stat DIR N PROCS PATH [UID]  each process examines PATH, from DIR on, N times
 *   fsbench list|ls_l DIR N              reads the N names of DIR; ls_l also examines each
 *   fsbench near|far DIR MIB [N]         writes a new file, then N random blocks of 4 KiB in it
 *
 * SCALE multiplies all counts and FILEMB, the MiB of the large file. A loop ends after LIMIT
 * seconds, and its rate then covers what it finished.
 * With COLD=1 it also measures cold figures, and drops the page cache for them. Before that it runs
 * "$PEER remount", if PEER is set. */
#include <dirent.h>
#include <err.h>
#include <fcntl.h>
#include <grp.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/limits.h"
#include "bench/bench_clock.h"

#define PROCS_MAX 8
#define BLOCK	  4096
#define MIB	  (1 << 20)

/* A hashed stripe may lie in the group of its inode, so one stripe would be no fair sample. */
#define FAR_STRIPES 8

/* Each of @procs processes calls @op for i = 0 .. count - 1, in its own directory: @dir and its
 * number. */
struct phase {
	const char *name;
	void (*op)(const char *dir, size_t i);
	const char *dir;
	size_t procs;
};

/* Shared with the processes of a phase. */
struct samples {
	size_t done[PROCS_MAX];
	double begin[PROCS_MAX], end[PROCS_MAX];
	double us[];
};

static double scale, limit_s;
static char root[PATH_MAX];
static uint64_t noise[MIB / 8]; /* does not compress */
static uint64_t random_state = 0x9e3779b97f4a7c15;
static int big_fd;
static size_t big_mib;
static size_t far_bytes; /* of the large file in each stripe behind the first; 0: it has no holes */
static const char *stat_path;

static uint64_t random_next(void)
{
	random_state ^= random_state << 13;
	random_state ^= random_state >> 7;
	random_state ^= random_state << 17;
	return random_state;
}

static double positive(const char *name, const char *text)
{
	char *end;
	double value = strtod(text, &end);

	if (*end || !(value > 0 && value <= 1e6))
		errx(2, "%s must be a number above 0, up to a million: \"%s\"", name, text);
	return value;
}

static double setting(const char *name, double otherwise)
{
	const char *text = getenv(name);

	return text ? positive(name, text) : otherwise;
}

static size_t scaled(double count)
{
	return count * scale < 1 ? 1 : (size_t)(count * scale);
}

static void report(const char *name, const char *suffix, double value, const char *unit)
{
	printf("%s%s %.*f %s\n", name, suffix, value < 10 ? 3 : value < 1000 ? 1 : 0, value, unit);
	fflush(stdout);
}

static void remount(const char *peer)
{
	int status = -1;
	pid_t pid = fork();

	if (pid == 0) {
		execl(peer, peer, "remount", (char *)NULL);
		err(127, "%s", peer);
	}
	if (pid < 0 || waitpid(pid, &status, 0) != pid || status != 0)
		errx(1, "%s cannot mount again", peer);
}

static bool drop_caches(void)
{
	const char *cold = getenv("COLD"), *peer = getenv("PEER");
	int fd;

	if (!cold || strcmp(cold, "1") != 0)
		return false;
	if (peer && *peer)
		remount(peer);
	sync();
	fd = open("/proc/sys/vm/drop_caches", O_WRONLY | O_CLOEXEC);
	if (fd < 0 || write(fd, "3", 1) != 1)
		err(1, "cannot drop the page cache");
	close(fd);
	return true;
}

/* Calls use whole paths, as most programs do: the lookups are part of their cost. */
#define PATH_OF(path, format, ...)                                                                 \
	do {                                                                                       \
		if (snprintf(path, sizeof(path), "%s/" format, root, __VA_ARGS__) >= PATH_MAX)     \
			errx(1, "%s: the path is too long", root);                                 \
	} while (0)

static int open_or_exit(const char *path, int flags)
{
	int fd = open(path, flags | O_CLOEXEC, 0644);

	if (fd < 0)
		err(1, "cannot open %s", path);
	return fd;
}

static void make_dir(const char *path)
{
	if (mkdir(path, 0755) != 0 && access(path, F_OK) != 0)
		err(1, "cannot make %s", path);
}

static void make_file(const char *path, const void *data, size_t len, bool durable)
{
	int fd = open_or_exit(path, O_CREAT | O_EXCL | O_WRONLY);

	if ((len > 0 && write(fd, data, len) != (ssize_t)len) || (durable && fsync(fd) != 0) ||
	    close(fd) != 0)
		err(1, "cannot write %s", path);
}

/* ---- phases ---- */

static void phase_work(const struct phase *ph, size_t proc, size_t count, struct samples *s)
{
	char dir[16];

	snprintf(dir, sizeof(dir), "%s%u", ph->dir, (unsigned)proc);
	s->begin[proc] = s->end[proc] = now_s();
	for (size_t i = 0; i < count && s->end[proc] - s->begin[proc] < limit_s; i++) {
		double start = s->end[proc];

		ph->op(dir, i);
		s->end[proc] = now_s();
		s->us[proc * count + i] = (s->end[proc] - start) * 1e6;
		s->done[proc]++;
	}
}

/* The processes begin together, when the pipe is closed. */
static void phase_fork(const struct phase *ph, size_t count, struct samples *s)
{
	int gate[2], status;
	bool failed = false;

	if (pipe(gate) != 0)
		err(1, "pipe");
	for (size_t proc = 0; proc < ph->procs; proc++) {
		pid_t pid = fork();
		char byte;

		if (pid < 0)
			err(1, "fork");
		if (pid > 0)
			continue;
		close(gate[1]);
		if (read(gate[0], &byte, 1) != 0)
			err(1, "pipe");
		phase_work(ph, proc, count, s);
		_exit(0);
	}
	close(gate[0]);
	close(gate[1]);
	while (wait(&status) > 0)
		failed |= status != 0;
	if (failed)
		errx(1, "%s failed", ph->name);
}

static int compare_doubles(const void *a, const void *b)
{
	double x = *(const double *)a, y = *(const double *)b;

	return (x > y) - (x < y);
}

/* Returns the number of calls that every process finished. */
static size_t phase_run(struct phase ph, size_t count)
{
	size_t size = sizeof(struct samples) + ph.procs * count * sizeof(double);
	struct samples *s =
		mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	size_t total = 0, least = count;
	double begin, end = 0;

	if (s == MAP_FAILED)
		err(1, "no memory for the samples of %s", ph.name);
	sync();
	phase_fork(&ph, count, s);
	begin = s->begin[0];
	for (size_t proc = 0; proc < ph.procs; proc++) {
		memmove(s->us + total, s->us + proc * count, s->done[proc] * sizeof(double));
		total += s->done[proc];
		least = s->done[proc] < least ? s->done[proc] : least;
		begin = s->begin[proc] < begin ? s->begin[proc] : begin;
		end = s->end[proc] > end ? s->end[proc] : end;
	}
	qsort(s->us, total, sizeof(double), compare_doubles);
	report(ph.name, "", (double)total / (end - begin), "ops/s");
	report(ph.name, "_p50", s->us[total / 2], "us");
	report(ph.name, "_p99", s->us[total * 99 / 100], "us");
	munmap(s, size);
	return least;
}

/* ---- meta ---- */

static const void *block_of(size_t i)
{
	return noise + i % 128 * 8;
}

static void create_file(const char *dir, size_t i, size_t len, bool durable)
{
	char path[PATH_MAX];

	PATH_OF(path, "%s/f%06zu", dir, i);
	make_file(path, block_of(i), len, durable);
}

static void op_create(const char *dir, size_t i)
{
	create_file(dir, i, 0, false);
}

static void op_write(const char *dir, size_t i)
{
	create_file(dir, i, BLOCK, false);
}

static void op_write_fsync(const char *dir, size_t i)
{
	create_file(dir, i, BLOCK, true);
}

static void op_stat(const char *dir, size_t i)
{
	char path[PATH_MAX];
	struct stat st;

	PATH_OF(path, "%s/f%06zu", dir, i);
	if (stat(path, &st) != 0)
		err(1, "cannot stat %s", path);
}

static void op_read(const char *dir, size_t i)
{
	char path[PATH_MAX], data[BLOCK];
	int fd;

	PATH_OF(path, "%s/f%06zu", dir, i);
	fd = open_or_exit(path, O_RDONLY);
	if (read(fd, data, BLOCK) != BLOCK || memcmp(data, block_of(i), BLOCK) != 0)
		errx(1, "%s does not hold what was written", path);
	close(fd);
}

static void rename_file(const char *from_prefix, const char *to_prefix, size_t i)
{
	char from[PATH_MAX], to[PATH_MAX];

	PATH_OF(from, "%s%06zu", from_prefix, i);
	PATH_OF(to, "%s%06zu", to_prefix, i);
	if (rename(from, to) != 0)
		err(1, "cannot rename %s", from);
}

static void op_rename(const char *dir, size_t i)
{
	(void)dir;
	rename_file("c0/f", "c0/r", i);
}

static void op_rename_2dirs(const char *dir, size_t i)
{
	(void)dir;
	rename_file("c0/r", "x0/r", i);
}

static void op_mkdir(const char *dir, size_t i)
{
	char path[PATH_MAX];

	PATH_OF(path, "%s/f%06zu", dir, i);
	make_dir(path);
}

static void op_rmdir(const char *dir, size_t i)
{
	char path[PATH_MAX];

	PATH_OF(path, "%s/f%06zu", dir, i);
	if (rmdir(path) != 0)
		err(1, "cannot remove %s", path);
}

static void op_unlink(const char *dir, size_t i)
{
	char path[PATH_MAX];

	PATH_OF(path, "%s/f%06zu", dir, i);
	if (unlink(path) != 0)
		err(1, "cannot remove %s", path);
}

static void list_dir(const char *name, const char *dir)
{
	char path[PATH_MAX];
	double begin = now_s(), entries = 0;
	DIR *d;

	PATH_OF(path, "%s", dir);
	d = opendir(path);
	if (!d)
		err(1, "cannot list %s", path);
	while (readdir(d))
		entries++;
	closedir(d);
	report(name, "", entries / (now_s() - begin), "entries/s");
}

static void make_dirs(const char *letters, size_t procs)
{
	char path[PATH_MAX];

	for (; *letters; letters++) {
		for (size_t proc = 0; proc < procs; proc++) {
			PATH_OF(path, "%c%zu", *letters, proc);
			make_dir(path);
		}
	}
}

static void run_meta(void)
{
	size_t empty, empty_8, small, count;

	make_dirs("cxsyd", 1);
	make_dirs("mSY", 8);
	empty = phase_run((struct phase){"create", op_create, "c", 1}, scaled(3000));
	empty_8 = phase_run((struct phase){"create_8proc", op_create, "m", 8}, scaled(1000));
	small = phase_run((struct phase){"smallwrite", op_write, "s", 1}, scaled(2000));
	phase_run((struct phase){"smallwrite_8proc", op_write, "S", 8}, scaled(500));
	phase_run((struct phase){"smallwrite_fsync", op_write_fsync, "y", 1}, scaled(500));
	phase_run((struct phase){"smallwrite_fsync_8proc", op_write_fsync, "Y", 8}, scaled(250));
	if (drop_caches())
		list_dir("readdir_cold", "c0");
	list_dir("readdir_warm", "c0");
	if (drop_caches())
		phase_run((struct phase){"stat_cold", op_stat, "c", 1}, empty);
	phase_run((struct phase){"stat_warm", op_stat, "c", 1}, empty);
	if (drop_caches())
		phase_run((struct phase){"smallread_cold", op_read, "s", 1}, small);
	count = empty < scaled(1000) ? empty : scaled(1000);
	count = phase_run((struct phase){"rename", op_rename, "c", 1}, count);
	phase_run((struct phase){"rename_2dirs", op_rename_2dirs, "c", 1}, count);
	count = phase_run((struct phase){"mkdir", op_mkdir, "d", 1}, scaled(1000));
	phase_run((struct phase){"rmdir", op_rmdir, "d", 1}, count);
	phase_run((struct phase){"unlink", op_unlink, "s", 1}, small);
	phase_run((struct phase){"unlink_8proc", op_unlink, "m", 8}, empty_8);
}

/* ---- io ---- */

static off_t big_offset(size_t byte)
{
	return (off_t)(far_bytes ? (1 + byte / far_bytes) * STRIPE_SIZE + byte % far_bytes : byte);
}

static off_t random_offset(void)
{
	return big_offset(random_next() % (big_mib * (MIB / BLOCK)) * BLOCK);
}

static void op_random_read(const char *dir, size_t i)
{
	char data[BLOCK];

	(void)dir;
	if (pread(big_fd, data, BLOCK, random_offset()) != BLOCK)
		err(1, "random read %zu", i);
}

static void op_random_write(const char *dir, size_t i)
{
	(void)dir;
	if (pwrite(big_fd, block_of(i), BLOCK, random_offset()) != BLOCK || fdatasync(big_fd) != 0)
		err(1, "random write %zu", i);
}

static void write_big(const char *path, size_t mib)
{
	double begin = now_s(), unsynced_s;
	int fd = open_or_exit(path, O_CREAT | O_EXCL | O_RDWR);

	do {
		noise[0] = big_mib; /* no two writes are the same */
		if (write(fd, noise, MIB) != MIB)
			err(1, "cannot write %s", path);
	} while (++big_mib < mib && now_s() - begin < 2 * limit_s);
	unsynced_s = now_s() - begin;
	if (fsync(fd) != 0)
		err(1, "cannot sync %s", path);
	report("seqwrite_fsync", "", (double)big_mib * MIB / 1e6 / (now_s() - begin), "MB/s");
	report("seqwrite_unsynced", "", (double)big_mib * MIB / 1e6 / unsynced_s, "MB/s");
	close(fd);
}

static void read_big(const char *name, const char *path)
{
	static char data[MIB];
	double begin = now_s(), mib = 0;
	int fd = open_or_exit(path, O_RDONLY);

	do {
		if (read(fd, data, MIB) != MIB)
			err(1, "cannot read %s", path);
	} while (++mib < (double)big_mib && now_s() - begin < 2 * limit_s);
	close(fd);
	report(name, "", mib * MIB / 1e6 / (now_s() - begin), "MB/s");
}

static void run_io(void)
{
	char path[PATH_MAX];
	bool cold;

	PATH_OF(path, "%s", "big");
	sync();
	write_big(path, scaled(setting("FILEMB", 512)));
	if (drop_caches())
		read_big("seqread_cold", path);
	read_big("seqread_warm", path);
	cold = drop_caches();
	big_fd = open_or_exit(path, O_RDWR);
	if (cold)
		phase_run((struct phase){"randread_4k_cold", op_random_read, "", 1}, scaled(2000));
	phase_run((struct phase){"randwrite_4k_fdatasync", op_random_write, "", 1}, scaled(500));
	close(big_fd);
}

/* ---- mktree ---- */

/* Makes the directory number @index, one to four levels down. @dir gets its path below the root. */
static void tree_dir(size_t index, char *dir, size_t size)
{
	char path[PATH_MAX];

	snprintf(dir, size, ".");
	for (uint64_t levels = 1 + random_next() % 4; levels > 0; levels--) {
		size_t len = strlen(dir);

		snprintf(dir + len, size - len, "/d%zu",
			 levels == 1 ? index : (size_t)random_next() % 8);
		PATH_OF(path, "%s", dir);
		make_dir(path);
	}
}

/* Text of 256 bytes to 256 KiB: half of the files have less than 4 KiB. */
static void tree_file(const char *dir, size_t index)
{
	static char text[256 + (256 << 10)];
	size_t range = (size_t)512 << random_next() % 9;
	size_t len = 256 + random_next() % range;
	char path[PATH_MAX];

	if (random_next() % 64 == 0)
		len += random_next() % (128 << 10);
	for (size_t i = 0; i < len; i++) {
		uint64_t r = random_next();

		text[i] = (char)(r % 61 == 0 ? '\n' : ' ' + r % 90);
	}
	PATH_OF(path, "%s/file%05zu.h", dir, index);
	make_file(path, text, len, false);
}

static void run_mktree(size_t files, uint64_t seed)
{
	char dir[64];

	random_state = seed * 2654435761 + 1;
	for (size_t i = 0; i < files; i++) {
		if (i % 24 == 0)
			tree_dir(i / 24, dir, sizeof(dir));
		tree_file(dir, i);
	}
}

/* ---- single loops ---- */

static void op_move(const char *dir, size_t i)
{
	(void)dir;
	rename_file("c0/f", "x0/f", i);
}

static void op_stat_path(const char *dir, size_t i)
{
	struct stat st;

	(void)dir;
	if (stat(stat_path, &st) != 0)
		err(1, "stat %zu of %s", i, stat_path);
}

static void op_write_mib(const char *dir, size_t i)
{
	static alignas(BLOCK) uint64_t data[MIB / 8]; /* the kernel splits an unaligned call */

	(void)dir;
	if (i == 0)
		memcpy(data, noise, MIB);
	data[0] = i;
	if (pwrite(big_fd, data, MIB, big_offset(i * MIB)) != MIB || fdatasync(big_fd) != 0)
		err(1, "write %zu", i);
}

/* The path is relative, so the user needs no rights above the directory. */
static void run_stat(size_t count, size_t procs, const char *path, uid_t uid)
{
	if (chdir(root) != 0)
		err(1, "%s", root);
	if (uid && (setgroups(0, NULL) != 0 || setgid(uid) != 0 || setuid(uid) != 0))
		err(1, "cannot become user %u", uid);
	stat_path = path;
	op_stat_path("", 0);
	phase_run((struct phase){"stat", op_stat_path, "", procs}, count);
}

static void run_list(const char *name, size_t count, bool examines)
{
	double begin = now_s(), middle = begin, end;
	size_t seen = 0, half = count / 2;
	DIR *d = opendir(root);
	const struct dirent *e;
	struct stat st;

	if (!d)
		err(1, "cannot list %s", root);
	while ((e = readdir(d))) {
		if (e->d_name[0] == '.')
			continue;
		if (examines && fstatat(dirfd(d), e->d_name, &st, AT_SYMLINK_NOFOLLOW) != 0)
			err(1, "cannot stat %s", e->d_name);
		if (++seen == half)
			middle = now_s();
	}
	end = now_s();
	closedir(d);
	if (seen != count)
		errx(1, "%s has %zu names, not %zu", root, seen, count);
	report(name, "", (double)count / (end - begin), "names/s");
	if (examines)
		report(name, "_second_half", (double)(count - half) / (end - middle), "names/s");
}

static void run_writes(const char *name, size_t mib, size_t blocks)
{
	char path[PATH_MAX];

	if (strcmp(name, "far") == 0)
		far_bytes = (mib + FAR_STRIPES - 1) / FAR_STRIPES * MIB;
	PATH_OF(path, "%s", name);
	big_fd = open_or_exit(path, O_CREAT | O_EXCL | O_WRONLY);
	big_mib = phase_run((struct phase){"write_1m", op_write_mib, "", 1}, mib);
	close(big_fd);
	if (!blocks)
		return;
	big_fd = open_or_exit(path, O_RDWR);
	phase_run((struct phase){"write_4k", op_random_write, "", 1}, blocks);
	close(big_fd);
}

static size_t whole(const char *text, size_t most)
{
	size_t value = (size_t)positive("a count", text);

	if (value < 1 || value > most)
		errx(2, "a count must be from 1 to %zu: \"%s\"", most, text);
	return value;
}

/* @args are the @n arguments behind DIR. Returns false if they do not fit @kind. */
static bool run_loop(const char *kind, char **args, int n)
{
	if (n == 2 && strcmp(kind, "create") == 0) {
		size_t procs = whole(args[1], PROCS_MAX);

		make_dirs("c", procs);
		phase_run((struct phase){kind, op_create, "c", procs}, whole(args[0], INT_MAX));
	} else if (n == 1 && strcmp(kind, "rename") == 0) {
		phase_run((struct phase){kind, op_move, "", 1}, whole(args[0], INT_MAX));
	} else if ((n == 3 || n == 4) && strcmp(kind, "stat") == 0) {
		run_stat(whole(args[0], INT_MAX), whole(args[1], PROCS_MAX), args[2],
			 n == 4 ? (uid_t)whole(args[3], INT_MAX) : 0);
	} else if (n == 1 && (strcmp(kind, "list") == 0 || strcmp(kind, "ls_l") == 0)) {
		run_list(kind, whole(args[0], INT_MAX), strcmp(kind, "ls_l") == 0);
	} else if ((n == 1 || n == 2) && (strcmp(kind, "near") == 0 || strcmp(kind, "far") == 0)) {
		run_writes(kind, whole(args[0], STRIPE_SIZE / MIB),
			   n == 2 ? whole(args[1], INT_MAX) : 0);
	} else {
		return false;
	}
	return true;
}

int main(int argc, char **argv)
{
	const char *usage = "usage: fsbench meta|io DIR, mktree DIR N SEED, or a loop of calls.sh";

	if (argc < 3)
		errx(2, "%s", usage);
	if (!realpath(argv[2], root))
		err(1, "%s", argv[2]);
	scale = setting("SCALE", 1);
	limit_s = setting("LIMIT", 25);
	for (size_t i = 0; i < MIB / 8; i++)
		noise[i] = random_next();
	if (argc == 3 && strcmp(argv[1], "meta") == 0)
		run_meta();
	else if (argc == 3 && strcmp(argv[1], "io") == 0)
		run_io();
	else if (argc == 5 && strcmp(argv[1], "mktree") == 0)
		run_mktree(scaled(positive("N", argv[3])), (uint64_t)positive("SEED", argv[4]));
	else if (!run_loop(argv[1], argv + 3, argc - 3))
		errx(2, "%s", usage);
	return 0;
}
