/* The reserve: a file of allocated blocks beside the database. RocksDB does not recover reliably from
 * ENOSPC, so it never sees that error: a call that finds no space shortens the reserve and tries again.
 * When the call has had its part of the reserve, it waits. docs/internals/engine.md, "A full disk". */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/check.h"
#include "base/env.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/stack_signal.h"
#include "kv/engine/rocks/engine_rocks.h"
#include "kv/engine/rocks/engine_rocks_calls.h"

#define BLOCK_BYTES 4096u
#define TAKE_MORE   (64u << 10) /* than a call writes: other programs may take what it leaves */
#define GROW_BYTES  (4u << 20)
#define PROBE_NS    (2 * NS_PER_S) /* between probes; enough to hand leaderships over */
#define GROW_NS	    NS_PER_S	   /* after the last call that needed space */

/* In 128ths of the reserve, so in MiB of the usual one. */
#define SMALL_FILE 4u
#define LEFT_FREE  8u /* by growth: other nodes on the disk may just have given that up */
static const unsigned untouched[] = {
	[ROCKS_FOR_OPEN] = 0,	[ROCKS_FOR_LOAN] = 2,	[ROCKS_FOR_MANIFEST] = 20,
	[ROCKS_FOR_SMALL] = 24, [ROCKS_FOR_FLUSH] = 40, [ROCKS_FOR_COMPACTION] = 88,
};

static pthread_mutex_t engines_lock = PTHREAD_MUTEX_INITIALIZER;
static SLIST_HEAD(, rocks) engines = SLIST_HEAD_INITIALIZER(engines);

/* ---- the file ---- */

uint64_t rocks__free_bytes(const struct rocks *r)
{
	struct statvfs v;

	return statvfs(r->dir, &v) == 0 ? (uint64_t)v.f_bavail * v.f_frsize : 0;
}

static uint64_t part(const struct rocks *r, unsigned n)
{
	return r->reserve.size / 128 * n;
}

static uint64_t kept(const struct rocks *r)
{
	return r->reserve.size - atomic_load(&r->base.reserve_missing);
}

static void set_kept(struct rocks *r, uint64_t bytes)
{
	atomic_store(&r->base.reserve_missing, r->reserve.size - bytes);
}

uint64_t rocks__reserve_offers(const struct rocks *r, enum rocks_purpose purpose)
{
	return rocks__less(kept(r), part(r, untouched[purpose]));
}

/* ext4 counts freed blocks only after a commit of its journal, hence the sync. */
static bool cut_file(const struct rocks *r, uint64_t bytes)
{
	int fd = open(r->reserve.path, O_WRONLY | O_CLOEXEC);
	bool cut;

	if (fd < 0)
		return errno == ENOENT;
	cut = lseek(fd, 0, SEEK_END) <= (off_t)bytes || ftruncate(fd, (off_t)bytes) == 0;
	(void)rocks__plain_fsync(fd); /* a mend of the manifest holds the lock of the hook */
	close(fd);
	return cut;
}

/* Gives up @bytes, or as many as are left for @purpose. False: none. */
static bool take(struct rocks *r, enum rocks_purpose purpose, uint64_t bytes)
{
	static struct logger_limit limit;
	uint64_t before, step;

	pthread_mutex_lock(&r->reserve.lock);
	r->reserve.needed_ns = mono_clock_ns();
	before = kept(r);
	step = u64_min((bytes + BLOCK_BYTES - 1) / BLOCK_BYTES * BLOCK_BYTES,
		       rocks__reserve_offers(r, purpose));
	set_kept(r, before - step); /* first: the node must not count it as free */
	if (step > 0 && !cut_file(r, before - step)) {
		set_kept(r, before);
		step = 0;
	}
	pthread_mutex_unlock(&r->reserve.lock);
	if (step > 0)
		logger_write_limited(&limit, 1, LOG_WARN_,
				     "engine %s: the disk is full: %" PRIu64 " of %" PRIu64
				     " reserved MiB are left",
				     r->dir, (before - step) >> 20, r->reserve.size >> 20);
	return step > 0;
}

bool rocks__lend(struct engine *e, uint64_t bytes)
{
	struct rocks *r = rocks_of(e);
	uint64_t lacks;

	(void)take(r, ROCKS_FOR_LOAN, 0); /* the reserve must not grow into these bytes, either */
	while ((lacks = rocks__less(bytes, rocks__free_bytes(r))) > 0)
		if (lacks > rocks__reserve_offers(r, ROCKS_FOR_LOAN) || !take(r, ROCKS_FOR_LOAN, lacks))
			return false;
	return true;
}

/* Under the lock. */
static bool grow(struct rocks *r, uint64_t leave)
{
	uint64_t room = rocks__less(rocks__free_bytes(r), leave + part(r, LEFT_FREE));
	uint64_t step = u64_min(room / BLOCK_BYTES * BLOCK_BYTES, GROW_BYTES);
	uint64_t end = u64_min(kept(r) + step, r->reserve.size);
	int fd, err;

	if (end == kept(r) ||
	    (r->reserve.needed_ns && mono_clock_ns() - r->reserve.needed_ns < GROW_NS))
		return false;
	fd = open(r->reserve.path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
	if (fd < 0)
		return false;
	if (lseek(fd, 0, SEEK_END) < (off_t)kept(r)) { /* somebody has removed the file */
		set_kept(r, 0);
		end = u64_min(step, end);
	}
	stack_signal_hold();
	err = posix_fallocate(fd, (off_t)kept(r), (off_t)(end - kept(r)));
	stack_signal_allow();
	close(fd);
	if (err)
		(void)cut_file(r, kept(r));
	else
		set_kept(r, end);
	return err == 0;
}

static void grow_fully(struct rocks *r, uint64_t leave)
{
	for (bool more = true; more;) {
		pthread_mutex_lock(&r->reserve.lock);
		more = grow(r, leave);
		pthread_mutex_unlock(&r->reserve.lock);
	}
}

void rocks__reserve_tend(struct rocks *r, uint64_t leave)
{
	if (kept(r) == r->reserve.size)
		return;
	grow_fully(r, leave);
	if (kept(r) == r->reserve.size)
		log_info("engine %s: the disk has free space again", r->dir);
}

/* ---- calls that find no space ---- */

static const char *name_in(const char *dir, const char *path)
{
	size_t n = strlen(dir);

	if (strcmp(path, dir) == 0)
		return ".";
	return strncmp(path, dir, n) == 0 && path[n] == '/' ? path + n + 1 : NULL;
}

/* The engine that has @path in its directory. It stays open until the call of RocksDB returns. */
static struct rocks *engine_of(const char *path, const char **name)
{
	struct rocks *r;

	pthread_mutex_lock(&engines_lock);
	SLIST_FOREACH(r, &engines, reserve.link)
		if ((*name = name_in(r->dir, path)) || (*name = name_in(r->reserve.real_dir, path)))
			break;
	pthread_mutex_unlock(&engines_lock);
	return r;
}

struct rocks *rocks__engine_at(const char *path)
{
	const char *name;

	return engine_of(path, &name);
}

/* Small tables hold deletes, or references to blob files: writing them frees space. */
static enum rocks_purpose purpose_of(struct rocks *r, const struct rocks_call *c, bool has_records,
				     bool compacts)
{
	off_t size = c->path ? 0 : lseek(c->fd, 0, SEEK_CUR);

	if (!compacts && atomic_load(&r->reserve.opening))
		return ROCKS_FOR_OPEN;
	if (!has_records)
		return ROCKS_FOR_MANIFEST;
	if ((uint64_t)size < part(r, SMALL_FILE))
		return ROCKS_FOR_SMALL;
	return compacts ? ROCKS_FOR_COMPACTION : ROCKS_FOR_FLUSH;
}

static bool holds_records(const char *name)
{
	return strstr(name, ".sst") || strstr(name, ".blob");
}

static ssize_t insist(struct rocks *r, const struct rocks_call *c, const char *name)
{
	static struct logger_limit limit;
	bool has_records = holds_records(name);
	bool compacts = has_records && rocks__thread_compacts(), waits = false;
	enum rocks_purpose purpose = purpose_of(r, c, has_records, compacts);
	atomic_uint *waiting = compacts ? &r->reserve.compactions_waiting : &r->reserve.starved;
	uint64_t said_ns = 0, step = c->len + TAKE_MORE;
	ssize_t result;

	do {
		if (take(r, purpose, step)) {
			step = u64_min(2 * step, GROW_BYTES); /* if this one does not help */
		} else {
			if (!waits)
				atomic_fetch_add(waiting, 1);
			waits = true;
			if (said_ns == 0 || mono_clock_ns() - said_ns >= 60 * NS_PER_S) {
				logger_write_limited(&limit, 1, LOG_ERROR_,
						     "engine %s: no space left; waiting for free space",
						     r->dir);
				said_ns = mono_clock_ns();
			}
			rocks__pause();
		}
		result = c->run(c);
	} while (rocks__lacks_space(result) && !atomic_load(&r->reserve.closing));
	if (waits)
		atomic_fetch_sub(waiting, 1);
	if (rocks__lacks_space(result))
		errno = EIO; /* the engine closes, and ENOSPC would start a recovery */
	return result;
}

/* Does the disk take more than @bytes? A file system that fails at a sync may show free space that
 * it does not have. */
static bool probe(const struct rocks *r, uint64_t bytes)
{
	char *path = mem_must_printf("%s.probe", r->dir);
	void *zeros = mem_must_alloc(GROW_BYTES);
	int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
	bool takes = fd >= 0 && unlink(path) == 0 && rocks__free_bytes(r) > bytes;

	for (uint64_t at = 0; takes && at <= bytes; at += GROW_BYTES)
		takes = write(fd, zeros, GROW_BYTES) == GROW_BYTES && fsync(fd) == 0;
	if (fd >= 0)
		close(fd);
	mem_free(zeros);
	mem_free(path);
	return takes;
}

/* Only the node's log still has the data of a failed sync. Returns when the engine closes. */
static void await_reopen(struct rocks *r, uint64_t bytes)
{
	uint64_t probe_ns = mono_clock_ns() + PROBE_NS;

	atomic_fetch_add(&r->reserve.starved, 1);
	log_error("engine %s: no space left for a sync; waiting for free space", r->dir);
	for (; !atomic_load(&r->reserve.closing); rocks__pause()) {
		if (!r->reopen || mono_clock_ns() < probe_ns)
			continue;
		if (probe(r, u64_max(bytes, atomic_load(&r->memtable_bytes))) &&
		    !atomic_load(&r->base.stops_waiting)) {
			(void)rocks__manifest_mend(r->manifest);
			r->reopen(r->ctx);
			probe_ns = UINT64_MAX;
		} else {
			probe_ns = mono_clock_ns() + PROBE_NS;
		}
	}
}

/* The manifest does not name such a file yet, and never will. Returns the bytes that it had. */
static uint64_t discard(int fd)
{
	struct stat st;

	return fstat(fd, &st) == 0 && ftruncate(fd, 0) == 0 ? (uint64_t)st.st_size : 0;
}

/* RocksDB holds up all writes while it stores its options, and goes on without that file. */
static ssize_t fail_sync(struct rocks *r, int fd, const char *name)
{
	if (atomic_load(&r->reserve.opening) && !rocks__thread_compacts()) {
		atomic_store(&r->reserve.open_failed, true);
		(void)take(r, ROCKS_FOR_OPEN, part(r, 1));
	} else if (!strstr(name, "OPTIONS")) {
		await_reopen(r, holds_records(name) ? discard(fd) : 0);
	}
	errno = EIO;
	return -1;
}

static ssize_t on_no_space(const struct rocks_call *c)
{
	char link[32], path[PATH_MAX] = "";
	const char *name = NULL;
	int errnum = errno;
	struct rocks *r;

	if (!c->path) {
		snprintf(link, sizeof(link), "/proc/self/fd/%d", c->fd);
		(void)!readlink(link, path, sizeof(path) - 1);
	}
	r = engine_of(c->path ? c->path : path, &name);
	errno = errnum;
	if (!r)
		return -1;
	if (c->syncs)
		return fail_sync(r, c->fd, name);
	/* RocksDB logs under its lock, and fails an assertion after an error: drop the line. */
	if (!c->path && strcmp(name, "LOG") == 0)
		return (ssize_t)c->len;
	return insist(r, c, name);
}

/* ---- opening and closing ---- */

/* A file that was copied without its blocks reserves nothing. */
static uint64_t bytes_there(const struct rocks *r)
{
	struct stat st;

	if (stat(r->reserve.path, &st) != 0 || !S_ISREG(st.st_mode) || st.st_blocks * 512 < st.st_size)
		return 0;
	return u64_min((uint64_t)st.st_size, r->reserve.size);
}

void rocks__reserve_open(struct rocks *r, uint64_t size)
{
	char real[PATH_MAX];

	CHECK(pthread_mutex_init(&r->reserve.lock, NULL) == 0);
	r->reserve.size = size;
	r->reserve.path = mem_must_printf("%s.reserve", r->dir);
	r->reserve.real_dir = mem_must_strdup(realpath(r->dir, real) ? real : r->dir);
	atomic_store(&r->reserve.opening, true);
	if (size > 0) {
		set_kept(r, bytes_there(r));
		(void)cut_file(r, kept(r));
		grow_fully(r, 0);
	}
	if (kept(r) < size)
		log_warn("engine %s: no free space to reserve %" PRIu64 " MiB: %" PRIu64 " are reserved",
			 r->dir, size >> 20, kept(r) >> 20);
	pthread_mutex_lock(&engines_lock);
	SLIST_INSERT_HEAD(&engines, r, reserve.link);
	pthread_mutex_unlock(&engines_lock);
	rocks__calls_handle(on_no_space);
}

void rocks__reserve_close(struct rocks *r)
{
	if (!r->reserve.path)
		return;
	pthread_mutex_lock(&engines_lock);
	SLIST_REMOVE(&engines, r, rocks, reserve.link);
	pthread_mutex_unlock(&engines_lock);
	pthread_mutex_destroy(&r->reserve.lock);
	mem_free(r->reserve.real_dir);
	mem_free(r->reserve.path);
}
