/* appendplay CASE DIR SAME_DIR_ON_ANOTHER_MOUNT: appends that the kernel hides or splits.
 * Each case also passes on a local disk. */
#include <errno.h>
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#ifndef RWF_NOAPPEND
#define RWF_NOAPPEND 0x20
#endif

#define MIB	     (1L << 20)
#define PAGE	     4096L
#define ROUNDS	     10
#define BUFFERS	     700 /* three requests */
#define LINE	     31L
#define SERIES	     500 /* of writes, which can use up the mount's budget of looks */
#define FLOODS_MAX   50000 /* a mount with a claim appends from memory */
#define COUNT(array) (sizeof(array) / sizeof(*(array)))
#define MUST(fact)   must(fact, __LINE__, #fact)

static const struct form {
	int open_flags, later_flags, write_flags;
} forms[] = {{O_WRONLY | O_APPEND, O_APPEND, 0},
	     {O_WRONLY, 0, RWF_APPEND},
	     {O_RDWR, 0, RWF_APPEND},
	     {O_RDWR, O_APPEND, 0}},
  *form = forms;
static struct {
	int buffers, rounds;
	long size; /* of each buffer */
} shape = {1, ROUNDS, LINE};
static alignas(PAGE) unsigned char memory[2][2 * MIB];
static int dirs[2], logs[2];
static pthread_barrier_t gate;
static aio_context_t context;
static atomic_int floods;
static atomic_bool stops;
static bool floods_short;

static void must(bool holds, int line, const char *fact)
{
	if (holds)
		return;
	fprintf(stderr, "appendplay: line %d, form %td: not true: %s (errno %d)\n", line, form - forms,
		fact, errno);
	exit(1);
}

static int open_log(int side, int flags)
{
	int fd = openat(dirs[side], "log", flags | O_CREAT, S_IRUSR | S_IWUSR);

	MUST(fd >= 0);
	return fd;
}

static void open_logs(void)
{
	for (int side = 0; side < 2; side++) {
		logs[side] = open_log(side, form->open_flags);
		MUST(fcntl(logs[side], F_SETFL, form->later_flags) == 0);
	}
}

static void append(int side, int fill)
{
	struct iovec vector[BUFFERS];

	memset(memory[side], fill, (size_t)shape.size);
	for (int i = 0; i < shape.buffers; i++)
		vector[i] = (struct iovec){memory[side], (size_t)shape.size};
	if (shape.buffers == 1 && !form->write_flags)
		MUST(write(logs[side], memory[side], (size_t)shape.size) == shape.size);
	else
		MUST(pwritev2(logs[side], vector, shape.buffers, 0, form->write_flags) ==
		     shape.buffers * shape.size);
}

/* From @start on, both mounts show each record once, and whole. Removes the log. */
static void check_logs(off_t start)
{
	long size = shape.buffers * shape.size;
	unsigned char *record = memory[0];

	for (int side = 0; side < 2; side++) {
		bool seen[2 * ROUNDS] = {false};
		int fd = open_log(side, O_RDONLY);
		off_t at = start;

		for (int i = 0; i < 2 * shape.rounds; i++, at += size) {
			MUST(pread(fd, record, (size_t)size, at) == size);
			MUST(memcmp(record, record + 1, (size_t)size - 1) == 0);
			MUST(record[0] < 2 * ROUNDS && !seen[record[0]]);
			seen[record[0]] = true;
		}
		MUST(lseek(fd, 0, SEEK_END) == at && close(fd) == 0 && close(logs[side]) == 0);
	}
	MUST(unlinkat(dirs[0], "log", 0) == 0);
}

/* ---- flags ---- */

/* After a stat, the mount does not know which size the kernel has. */
static void append_in_turn(void)
{
	struct stat st;

	for (int i = 0; i < 2 * ROUNDS; i++) {
		MUST(i % 3 != 2 || fstat(logs[i % 2], &st) == 0);
		append(i % 2, i);
	}
}

static void flags(void)
{
	for (form = forms; form < forms + COUNT(forms); form++) {
		open_logs();
		MUST(write(logs[1], "h", 1) == 1 && fsync(logs[1]) == 0);
		append_in_turn();
		check_logs(1);
	}
}

static void rotation(void)
{
	for (form = forms; form < forms + COUNT(forms); form++) {
		open_logs();
		append_in_turn();
		MUST(ftruncate(logs[1], 0) == 0);
		append_in_turn();
		check_logs(0);
	}
}

static void series(void)
{
	form = forms + 1;
	open_logs();
	for (int i = 0; i < SERIES; i++)
		MUST(write(logs[1], "h", 1) == 1);
	MUST(fsync(logs[1]) == 0);
	append_in_turn();
	check_logs(SERIES);
}

static void no_appends(void)
{
	struct iovec letter = {(char[]){'c'}, 1};
	int plain = open_log(0, O_WRONLY), appending = open_log(1, O_WRONLY | O_APPEND);

	MUST(write(appending, "aa", 2) == 2 && write(plain, "b", 1) == 1 && close(plain) == 0);
	MUST(pwritev2(appending, &letter, 1, 1, RWF_NOAPPEND) == 1 || errno == EOPNOTSUPP);
	MUST(lseek(appending, 0, SEEK_END) == 2);
}

/* ---- parts ---- */

static void *race_on(void *log)
{
	int side = log == &logs[1];

	for (int i = 0; i < shape.rounds; i++) {
		pthread_barrier_wait(&gate);
		append(side, 2 * i + side);
	}
	return NULL;
}

static void race(void)
{
	pthread_t other;

	MUST(pthread_barrier_init(&gate, NULL, 2) == 0);
	for (form = forms; form < forms + COUNT(forms); form++) {
		open_logs();
		MUST(pthread_create(&other, NULL, race_on, &logs[1]) == 0);
		race_on(&logs[0]);
		MUST(pthread_join(other, NULL) == 0);
		check_logs(0);
	}
}

static void vectors(void)
{
	shape.buffers = BUFFERS;
	race();
}

static void large(void)
{
	shape.size = MIB + LINE;
	shape.rounds = 2;
	race();
}

/* The buffers of the first request are good, and the next one is not. */
static void append_short(void)
{
	struct iovec vector[BUFFERS];

	for (int i = 0; i < BUFFERS; i++)
		vector[i] = (struct iovec){i < MIB / PAGE ? memory[1] : NULL, 1};
	MUST(writev(logs[1], vector, BUFFERS) == MIB / PAGE);
}

static void *flood(void *unused)
{
	for (; !stops; floods++) {
		MUST(floods < FLOODS_MAX);
		if (floods_short)
			append_short();
		else
			append(1, 0);
	}
	return unused;
}

/* A mount that keeps its turn for most of the time lets others in. */
static void fairness(void)
{
	pthread_t other;

	shape.buffers = BUFFERS;
	shape.size = 1;
	open_logs();
	MUST(pthread_create(&other, NULL, flood, NULL) == 0);
	for (int i = 0; i < ROUNDS; i++) {
		int before = floods + 2;

		while (floods < before)
			sched_yield();
		append(0, 1);
	}
	stops = true;
	MUST(pthread_join(other, NULL) == 0);
}

static void short_calls(void)
{
	floods_short = true;
	fairness();
}

/* ---- AIO ---- */

static void submit(int fd, const struct iovec *vector, int count, off_t offset, int write_flags)
{
	struct iocb request = {.aio_lio_opcode = IOCB_CMD_PWRITEV,
			       .aio_rw_flags = write_flags,
			       .aio_fildes = (unsigned)fd,
			       .aio_buf = (unsigned long)vector,
			       .aio_nbytes = (unsigned)count,
			       .aio_offset = offset};

	MUST(context || syscall(SYS_io_setup, 1L, &context) == 0);
	MUST(syscall(SYS_io_submit, context, 1L, (struct iocb *[]){&request}) == 1);
}

static void reap(long size)
{
	struct io_event event;

	MUST(syscall(SYS_io_getevents, context, 1L, 1L, &event, NULL) == 1 && event.res == size);
}

/* The kernel sends all parts at once. */
static void aio_order(void)
{
	int fd = open_log(0, O_WRONLY | O_APPEND | O_DIRECT), reader = open_log(1, O_RDONLY);
	struct iovec vector[] = {{memory[0], MIB}, {memory[1], MIB}, {memory[0] + MIB, PAGE}};
	char first;

	for (int i = 0; i < (int)COUNT(vector); i++)
		memset(vector[i].iov_base, i, vector[i].iov_len);
	for (int round = 0; round < 3; round++) {
		MUST(ftruncate(fd, 0) == 0);
		submit(fd, vector, COUNT(vector), 0, 0);
		reap(2 * MIB + PAGE);
		for (int i = 0; i < (int)COUNT(vector); i++)
			MUST(pread(reader, &first, 1, i * MIB) == 1 && first == i);
	}
}

/* Returns a file that the other mount has extended. Any write to it may be an append, as far as
 * the mount knows, but the caller of AIO does not wait. */
static int open_extended(void)
{
	int fd = open_log(0, O_WRONLY | O_DIRECT), other = open_log(1, O_WRONLY);

	MUST(ftruncate(other, MIB) == 0 && close(other) == 0 && lseek(fd, 0, SEEK_END) == MIB);
	return fd;
}

/* In Linux 6.12, exec locks the files in /proc while it waits for AIO. */
static void aio_exec(void)
{
	int fd = open_extended();

	MUST(raise(SIGSTOP) == 0); /* until the test has frozen the mount */
	submit(fd, &(struct iovec){memory[0], PAGE}, 1, 0, 0);
	MUST(execl("/bin/true", "true", NULL) == 0);
}

/* The mount finds the thread in a later call that has a flag: for another file, or other data. */
static void aio_then_flag(void)
{
	struct iovec page = {memory[0], PAGE}, other_page = {memory[1], PAGE};
	int journal = openat(dirs[0], "journal", O_WRONLY | O_CREAT | O_SYNC, S_IRUSR | S_IWUSR);

	memory[1][0] = 1;
	for (int i = 0; i < ROUNDS; i++) {
		int fd = open_extended();

		submit(fd, &page, 1, 0, 0);
		MUST(pwritev2(i % 2 ? fd : journal, i % 2 ? &other_page : &page, 1, 0, RWF_APPEND) ==
		     PAGE);
		reap(PAGE);
		MUST(lseek(fd, 0, SEEK_END) == MIB + i % 2 * PAGE && unlinkat(dirs[0], "log", 0) == 0);
	}
}

/* O_DIRECT on a cached file: the kernel sends all parts of one call at once. */
static void direct_order(void)
{
	long sector = PAGE / 8, size = BUFFERS * sector;
	struct iovec vector[BUFFERS];

	for (int i = 0; i < BUFFERS; i++)
		vector[i] = (struct iovec){memset(memory[0] + i * sector, i / 3, (size_t)sector),
					   (size_t)sector};
	for (int i = 0; i < 3 * ROUNDS; i++) {
		int fd = open_log(0, O_RDWR);

		MUST(fcntl(fd, F_SETFL, O_DIRECT) == 0);
		MUST(pwritev2(fd, vector, BUFFERS, 0, RWF_APPEND) == size);
		MUST(pread(fd, memory[1], MIB, 0) == size);
		MUST(memcmp(memory[0], memory[1], (size_t)size) == 0);
		MUST(close(fd) == 0 && unlinkat(dirs[0], "log", 0) == 0);
	}
}

/* Checks nothing: the mount cannot see these calls, and has to warn. */
static void aio_unseen(void)
{
	for (form = forms; form < forms + 2; form++) {
		open_logs();
		for (int i = 0; i < 4; i++) {
			submit(logs[i % 2], &(struct iovec){memory[0], PAGE}, 1, 0,
			       form->write_flags | RWF_DSYNC);
			reap(PAGE);
		}
	}
}

int main(int argc, char **argv)
{
	static const struct {
		const char *name;
		void (*run)(void);
	} cases[] = {{"flags", flags},
		     {"rotation", rotation},
		     {"series", series},
		     {"no_appends", no_appends},
		     {"vectors", vectors},
		     {"large", large},
		     {"fairness", fairness},
		     {"short_calls", short_calls},
		     {"direct_order", direct_order},
		     {"aio_order", aio_order},
		     {"aio_exec", aio_exec},
		     {"aio_then_flag", aio_then_flag},
		     {"aio_unseen", aio_unseen}};

	for (size_t i = 0; argc == 4 && i < COUNT(cases); i++) {
		if (strcmp(argv[1], cases[i].name) != 0)
			continue;
		dirs[0] = open(argv[2], O_PATH);
		dirs[1] = open(argv[3], O_PATH);
		cases[i].run();
		return 0;
	}
	fprintf(stderr, "usage: appendplay CASE DIR SAME_DIR_ON_ANOTHER_MOUNT\n");
	return 2;
}
