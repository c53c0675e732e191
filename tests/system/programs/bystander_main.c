/* Programs that work beside a fence (bystanders.sh). Each says "ok" when it is ready, and then answers
 * each line of its input with "ok" or an error.
 *
 *     bystander server DIR THREADS SOCKETS PROCESSES
 *         write    each thread appends a line to its own log
 *         commit   locks DIR/index, stores to a mapping of it, and unlocks, as SQLite does
 *     bystander lmdb DIR
 *         put      commits a new key
 *         count    the answer is the number of keys
 */
#include <errno.h>
#include <fcntl.h>
#include <lmdb.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#define STACK_SIZE (256u << 10)
#define LINE_SIZE  64

static pthread_barrier_t turn;
static atomic_int errnum;

static long must(long result, const char *what)
{
	if (result >= 0)
		return result;
	perror(what);
	exit(1);
}

static bool answer_and_read(const char *answer, char line[LINE_SIZE])
{
	printf("%s\n", answer);
	(void)fflush(stdout);
	return fgets(line, LINE_SIZE, stdin) != NULL;
}

/* ---- the server ---- */

static void *worker_main(void *arg)
{
	char name[LINE_SIZE];
	int log;

	snprintf(name, sizeof(name), "log%d", gettid());
	log = (int)must(open(name, O_WRONLY | O_CREAT | O_APPEND, 0644), name);
	for ((void)pthread_barrier_wait(&turn); true; (void)pthread_barrier_wait(&turn)) {
		(void)pthread_barrier_wait(&turn);
		if (write(log, "request\n", 8) < 0)
			errnum = errno;
	}
	return arg;
}

/* They end when the server does. */
static void start_processes(long count)
{
	int alive[2];

	must(pipe(alive), "pipe");
	for (long i = 0; i < count; i++) {
		if (must(fork(), "fork") > 0)
			continue;
		must(dup2(alive[0], STDIN_FILENO), "dup2");
		must(close_range(1, ~0u, 0), "close_range");
		_exit(read(STDIN_FILENO, &count, 1) != 0);
	}
}

static void start_threads(long count)
{
	pthread_attr_t small;
	pthread_t thread;

	(void)pthread_barrier_init(&turn, NULL, (unsigned)count + 1);
	(void)pthread_attr_init(&small);
	(void)pthread_attr_setstacksize(&small, STACK_SIZE);
	for (long i = 0; i < count; i++)
		must(-(errno = pthread_create(&thread, &small, worker_main, NULL)), "pthread_create");
	(void)pthread_barrier_wait(&turn);
}

/* A new descriptor each time, behind all sockets. */
static int commit(void)
{
	struct flock lock = {.l_type = F_WRLCK};
	int fd = (int)must(open("index", O_RDWR | O_CREAT, 0644), "index"), failure;
	char *page;

	must(ftruncate(fd, 1), "ftruncate");
	page = mmap(NULL, 1, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	must(page == MAP_FAILED ? -1 : fcntl(fd, F_SETLK, &lock), "lock");
	++*page;
	lock.l_type = F_UNLCK;
	failure = fcntl(fd, F_SETLK, &lock) == 0 ? 0 : errno;
	must(munmap(page, 1), "munmap");
	return close(fd) == 0 ? failure : errno;
}

static int serve(const char *dir, long threads, long sockets, long processes)
{
	rlim_t files = (rlim_t)(threads + sockets + LINE_SIZE);
	char line[LINE_SIZE];

	must(setrlimit(RLIMIT_NOFILE, &(struct rlimit){files, files}), "setrlimit");
	start_processes(processes);
	for (long i = 0; i < sockets; i++)
		must(socket(AF_UNIX, SOCK_DGRAM, 0), "socket");
	must(chdir(dir), dir);
	start_threads(threads);
	while (answer_and_read(errnum ? strerrorname_np(errnum) : "ok", line)) {
		errnum = strcmp(line, "commit\n") == 0 ? commit() : 0;
		for (int i = 0; i < 2 && strcmp(line, "write\n") == 0; i++)
			(void)pthread_barrier_wait(&turn);
	}
	return 0;
}

/* ---- LMDB ---- */

static int use_database(MDB_env *env, bool puts, size_t *count)
{
	MDB_val key = {sizeof(*count), count};
	MDB_txn *txn;
	MDB_stat stat;
	MDB_dbi dbi;
	int err = mdb_txn_begin(env, NULL, puts ? 0 : MDB_RDONLY, &txn);

	if (err)
		return err;
	err = mdb_dbi_open(txn, NULL, 0, &dbi);
	if (!err)
		err = mdb_stat(txn, dbi, &stat);
	*count = err ? 0 : stat.ms_entries;
	if (!err && puts)
		err = mdb_put(txn, dbi, &key, &key, MDB_NOOVERWRITE);
	if (!err)
		return mdb_txn_commit(txn);
	mdb_txn_abort(txn);
	return err;
}

static int run_lmdb(const char *dir)
{
	char line[LINE_SIZE], answer[LINE_SIZE] = "ok";
	MDB_env *env = NULL;
	size_t count = 0;
	int err = mdb_env_create(&env);

	if (!err)
		err = mdb_env_open(env, dir, 0, 0644);
	if (err) {
		printf("%s\n", mdb_strerror(err));
		return 1;
	}
	while (answer_and_read(err ? mdb_strerror(err) : answer, line)) {
		bool puts = strcmp(line, "put\n") == 0;

		err = use_database(env, puts, &count);
		snprintf(answer, sizeof(answer), puts ? "ok" : "%zu", count);
	}
	mdb_env_close(env);
	return 0;
}

int main(int argc, char **argv)
{
	if (argc == 6 && strcmp(argv[1], "server") == 0)
		return serve(argv[2], strtol(argv[3], NULL, 10), strtol(argv[4], NULL, 10),
			     strtol(argv[5], NULL, 10));
	if (argc == 3 && strcmp(argv[1], "lmdb") == 0)
		return run_lmdb(argv[2]);
	fprintf(stderr, "usage: bystander server DIR THREADS SOCKETS PROCESSES | lmdb DIR\n");
	return 2;
}
