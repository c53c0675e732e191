/* Every program that links the engine's library gets this file, also one without RocksDB. So it needs
 * nothing but the C library. The definitions are weak: a test may bring its own. */
#undef _FORTIFY_SOURCE /* it defines open() */
#include "kv/engine/rocks/engine_rocks_calls.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/uio.h>

#include "base/mono_clock.h"

#define SLOW_READ_NS 80000 /* the page cache answers sooner, and hardly any disk does */

enum call {
	CALL_WRITE,
	CALL_PWRITE,
	CALL_OPEN,
	CALL_RENAME,
	CALL_PREAD,
	CALL_UNLINK,
	CALL_FSYNC,
	CALL_FDATASYNC,
	CALL_SYNC_RANGE,
	CALL_COUNT
};

union function {
	void *found;
	ssize_t (*write)(int, const void *, size_t);
	ssize_t (*pwrite)(int, const void *, size_t, off_t);
	int (*open)(const char *, int, ...);
	int (*rename)(const char *, const char *);
	ssize_t (*pread)(int, void *, size_t, off_t);
	int (*unlink)(const char *);
	int (*sync)(int);
	int (*sync_range)(int, off_t, off_t, unsigned);
};

static const char *const names[CALL_COUNT] = {"write",	"pwrite",    "open",
					      "rename", "pread",     "unlink",
					      "fsync",	"fdatasync", "sync_file_range"};
static _Atomic(ssize_t (*)(const struct rocks_call *)) on_no_space;
static const struct rocks_watcher *_Atomic watcher;
static _Atomic uint64_t flush_written;
static thread_local bool flushes, was_refused, keeps_files, probes, missed;
static thread_local uint64_t waited_ns;
static thread_local enum rocks_reads may_read;
static thread_local unsigned failed_reads;
static thread_local unsigned awaited; /* a bit for each call; see rocks__hooks_await() */

/* The next definition: of a sanitizer, a preloaded library, or the C library. */
static union function next(enum call call)
{
	static void *_Atomic known[CALL_COUNT];
	union function f = {atomic_load_explicit(&known[call], memory_order_relaxed)};

	awaited &= ~(1u << call);
	if (!f.found) {
		f.found = dlsym(RTLD_NEXT, names[call]);
		atomic_store_explicit(&known[call], f.found, memory_order_relaxed);
	}
	return f;
}

/* Signal handlers write, and must not call dlsym(). */
__attribute__((constructor)) static void find_all(void)
{
	for (enum call call = 0; call < CALL_COUNT; call++)
		(void)next(call);
}

void rocks__calls_handle(ssize_t (*handler)(const struct rocks_call *c))
{
	atomic_store(&on_no_space, handler);
}

void rocks__calls_watch(const struct rocks_watcher *w)
{
	atomic_store(&watcher, w);
}

int rocks__plain_fsync(int fd)
{
	return next(CALL_FSYNC).sync(fd);
}

bool rocks__lacks_space(ssize_t result)
{
	return result < 0 && (errno == ENOSPC || errno == EDQUOT);
}

static ssize_t handle(const struct rocks_call *c, ssize_t result)
{
	ssize_t (*handler)(const struct rocks_call *);

	if (!rocks__lacks_space(result))
		return result;
	awaited = 0; /* RocksDB may leave out steps after this */
	handler = atomic_load(&on_no_space);
	return handler ? handler(c) : result;
}

static ssize_t make(const struct rocks_call *c)
{
	return handle(c, c->run(c));
}

static int synced(int fd, int result)
{
	return (int)handle(&(struct rocks_call){.fd = fd, .syncs = true}, result);
}

static int synced_whole(int fd, int result)
{
	const struct rocks_watcher *w = atomic_load(&watcher);

	if (w && result == 0)
		w->synced(fd);
	return synced(fd, result);
}

/* ---- threads ---- */

/* RocksDB names its threads after their pool. */
static bool thread_is(const char *pool)
{
	char name[16] = "";

	return prctl(PR_GET_NAME, name) == 0 && strncmp(name, pool, strlen(pool)) == 0;
}

bool rocks__thread_compacts(void)
{
	return thread_is("rocksdb:low") || thread_is("rocksdb:bottom");
}

uint64_t rocks__flush_written(void)
{
	return atomic_load(&flush_written);
}

void rocks__thread_reads(enum rocks_reads reads)
{
	may_read = reads;
	was_refused = false;
}

bool rocks__thread_was_refused(void)
{
	return was_refused;
}

unsigned rocks__thread_failed_reads(void)
{
	return failed_reads;
}

void rocks__thread_keeps_files(bool keeps)
{
	keeps_files = keeps;
}

void rocks__thread_probes(bool on)
{
	probes = on;
	missed = false;
}

bool rocks__thread_missed(void)
{
	return missed;
}

uint64_t rocks__thread_waited_ns(void)
{
	uint64_t ns = waited_ns;

	waited_ns = 0;
	return ns;
}

/* ---- the calls ---- */

/* open() marks the readers of blob files with a flag that means nothing to any reader. To ask for
 * the path instead would double the time of an estimate. */
#define BLOB_MARK O_APPEND

static bool is_blob_file(int fd)
{
	int flags = fcntl(fd, F_GETFL);

	return flags >= 0 && (flags & BLOB_MARK);
}

static int miss(void)
{
	missed = true;
	errno = EAGAIN;
	return -1;
}

/* A file system without RWF_NOWAIT always misses. */
static ssize_t read_cached(int fd, void *p, size_t len, off_t at)
{
	ssize_t n = preadv2(fd, &(struct iovec){p, len}, 1, at, RWF_NOWAIT);

	return n == (ssize_t)len ? n : miss();
}

static ssize_t read_timed(int fd, void *p, size_t len, off_t at)
{
	uint64_t begin = mono_clock_ns(), ns;
	ssize_t n = next(CALL_PREAD).pread(fd, p, len, at);

	failed_reads += n < 0 && errno != EINTR;
	ns = mono_clock_ns() - begin;
	waited_ns += ns >= SLOW_READ_NS ? ns : 0;
	return n;
}

static ssize_t plain_write(const struct rocks_call *c)
{
	return next(CALL_WRITE).write(c->fd, c->data, c->len);
}

static ssize_t run_write(const struct rocks_call *c)
{
	const struct rocks_watcher *w = atomic_load(&watcher);

	return w ? w->write(c, plain_write) : plain_write(c);
}

static ssize_t run_pwrite(const struct rocks_call *c)
{
	return next(CALL_PWRITE).pwrite(c->fd, c->data, c->len, c->at);
}

static ssize_t run_open(const struct rocks_call *c)
{
	const struct rocks_watcher *w = atomic_load(&watcher);
	int fd = next(CALL_OPEN).open(c->path, c->flags, c->mode);

	if (w && fd >= 0 && (c->flags & O_CREAT))
		w->created(c->path, fd);
	return fd;
}

static ssize_t run_rename(const struct rocks_call *c)
{
	const struct rocks_watcher *w = atomic_load(&watcher);
	int result = next(CALL_RENAME).rename(c->data, c->path);

	if (w && result == 0)
		w->renamed(c->path);
	return result;
}

ssize_t rocks__libc_write(int fd, const void *p, size_t len) __asm__("write");
ssize_t rocks__libc_pwrite(int fd, const void *p, size_t len, off_t at) __asm__("pwrite");
int rocks__libc_open(const char *path, int flags, ...) __asm__("open") __attribute__((nonnull));
int rocks__libc_rename(const char *from, const char *to) __asm__("rename");
ssize_t rocks__libc_pread(int fd, void *p, size_t len, off_t at) __asm__("pread");
int rocks__libc_unlink(const char *path) __asm__("unlink");
int rocks__libc_fsync(int fd) __asm__("fsync");
int rocks__libc_fdatasync(int fd) __asm__("fdatasync");
int rocks__libc_sync_range(int fd, off_t at, off_t len, unsigned flags) __asm__("sync_file_range");

__attribute__((weak)) ssize_t rocks__libc_write(int fd, const void *p, size_t len)
{
	ssize_t n = make(&(struct rocks_call){.run = run_write, .fd = fd, .data = p, .len = len});

	if (flushes && n > 0)
		atomic_fetch_add(&flush_written, (uint64_t)n);
	return n;
}

__attribute__((weak)) ssize_t rocks__libc_pwrite(int fd, const void *p, size_t len, off_t at)
{
	return make(&(struct rocks_call){.run = run_pwrite, .fd = fd, .data = p, .len = len, .at = at});
}

__attribute__((weak)) int rocks__libc_open(const char *path, int flags, ...)
{
	struct rocks_call c = {.run = run_open, .path = path, .flags = flags};
	const char *suffix = strrchr(path, '.');

	if (probes) /* RocksDB would keep a table open whose filter it could not read */
		return miss();
	if (flags == (O_RDONLY | O_CLOEXEC) && suffix && strcmp(suffix, ".blob") == 0)
		c.flags |= BLOB_MARK;
	if ((flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE) {
		va_list ap;

		va_start(ap, flags);
		c.mode = va_arg(ap, mode_t);
		va_end(ap);
		flushes = thread_is("rocksdb:high");
	}
	return (int)make(&c);
}

__attribute__((weak)) int rocks__libc_rename(const char *from, const char *to)
{
	return (int)make(&(struct rocks_call){.run = run_rename, .path = to, .data = from});
}

/* Header and footer of a blob file are shorter than any value. */
__attribute__((weak)) ssize_t rocks__libc_pread(int fd, void *p, size_t len, off_t at)
{
	bool blob = may_read != ROCKS_READS_ALL && is_blob_file(fd);

	if (blob ? len < ROCKS_BLOB_MIN : may_read != ROCKS_READS_NONE)
		return probes ? read_cached(fd, p, len, at) : read_timed(fd, p, len, at);
	if (blob && may_read == ROCKS_READS_NONE)
		return (ssize_t)len;
	was_refused = true;
	errno = EIO;
	return -1;
}

__attribute__((weak)) int rocks__libc_unlink(const char *path)
{
	if (!keeps_files)
		return next(CALL_UNLINK).unlink(path);
	errno = EROFS;
	return -1;
}

__attribute__((weak)) int rocks__libc_fsync(int fd)
{
	return synced_whole(fd, next(CALL_FSYNC).sync(fd));
}

__attribute__((weak)) int rocks__libc_fdatasync(int fd)
{
	return synced_whole(fd, next(CALL_FDATASYNC).sync(fd));
}

__attribute__((weak)) int rocks__libc_sync_range(int fd, off_t at, off_t len, unsigned flags)
{
	return synced(fd, next(CALL_SYNC_RANGE).sync_range(fd, at, len, flags));
}

/* A test, or the static runtime of a sanitizer, may have replaced the hooks on purpose. */
void rocks__hooks_await(void)
{
	awaited = 1u << CALL_WRITE;
	(void)rocks__libc_write(-1, "", 0);
	awaited = awaited ? 0 : ~(1u << CALL_PWRITE | 1u << CALL_UNLINK | 1u << CALL_SYNC_RANGE);
}

const char *rocks__hook_missed(bool has_read)
{
	for (enum call call = 0; call < CALL_COUNT; call++)
		if (((awaited >> call & 1) && (call != CALL_PREAD || has_read)) ||
		    dlsym(RTLD_DEFAULT, names[call]) == next(call).found)
			return names[call];
	return NULL;
}

/* A RocksDB that was built with _FILE_OFFSET_BITS=64 calls these. */
static_assert(sizeof(off_t) == sizeof(off64_t), "both names mean the same call");
ssize_t rocks__libc_pwrite64(int fd, const void *p, size_t len, off_t at) __asm__("pwrite64")
	__attribute__((weak, alias("pwrite")));
ssize_t rocks__libc_pread64(int fd, void *p, size_t len, off_t at) __asm__("pread64")
	__attribute__((weak, alias("pread")));
int rocks__libc_open64(const char *path, int flags, ...) __asm__("open64")
	__attribute__((weak, nonnull, alias("open")));
