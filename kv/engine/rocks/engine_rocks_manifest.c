/* RocksDB reads its manifest only when it opens, and its C API cannot ask for a new one. So the
 * engine records what RocksDB writes to that file. A mend writes past the hooks of
 * engine_rocks_calls.c: it holds the lock that they take, and must not wait for free space. */
#include "kv/engine/rocks/engine_rocks_manifest.h"


#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/metric.h"
#include "kv/engine/rocks/engine_rocks.h"
#include "kv/engine/rocks/engine_rocks_calls.h"
#include "kv/engine/rocks/engine_rocks_seal.h"

#define PREFIX	    "MANIFEST-"
#define CURRENT	    "CURRENT"
#define TEMPORARY   "MENDING"
#define NAME_SIZE   ROCKS_MANIFEST_NAME_SIZE
#define ENGINES_MAX 64u	    /* of one process; a node opens two at most */
#define ALIGN	    4096u   /* of direct I/O */
#define READ_BYTES  262144u /* at a time */

struct rocks_manifest {
	atomic_int theirs;    /* RocksDB's descriptor, unless RocksDB has closed it; or -1 */
	pthread_mutex_t lock; /* of the rest; to change `dir`, take slots_lock, too */
	const char *dir;      /* NULL: the slot is free */
	int dir_fd;
	struct engine *engine;
	char name[NAME_SIZE];
	int ours;	 /* a duplicate of `theirs`, or -1 */
	int replacement; /* RocksDB gets this file at its next write; or -1 */
	bool is_current; /* RocksDB has named the manifest in CURRENT */
	bool owes_sync;	 /* of the directory: a power cut may undo the last mend */
	struct buf bytes;
	uint32_t crc;
};

/* Each write() of the process searches the slots without a lock, so they are never freed. */
static struct rocks_manifest slots[ENGINES_MAX];
static atomic_uint slot_count;
static pthread_mutex_t slots_lock = PTHREAD_MUTEX_INITIALIZER;

static void set_fd(int *fd, int to)
{
	if (*fd >= 0)
		close(*fd);
	*fd = to;
}

static void forget(struct rocks_manifest *m)
{
	atomic_store(&m->theirs, -1);
	set_fd(&m->ours, -1);
	set_fd(&m->replacement, -1);
	buf_release(&m->bytes);
	m->crc = 0;
	m->is_current = m->owes_sync = false;
}

/* ---- recording ---- */

/* The slot of the directory of @path, locked, if the file's name begins with @prefix; or NULL. */
static struct rocks_manifest *lock_slot(const char *path, const char *prefix)
{
	const char *slash = strrchr(path, '/');
	struct rocks_manifest *m = NULL;

	if (!slash || strncmp(slash + 1, prefix, strlen(prefix)) != 0)
		return NULL;
	pthread_mutex_lock(&slots_lock);
	for (unsigned i = 0; !m && i < atomic_load(&slot_count); i++)
		if (slots[i].dir &&
		    slice_eq(slice_str(slots[i].dir), slice_of(path, (size_t)(slash - path))))
			m = &slots[i];
	if (m)
		pthread_mutex_lock(&m->lock);
	pthread_mutex_unlock(&slots_lock);
	return m;
}

static void on_created(const char *path, int fd)
{
	struct rocks_manifest *m;

	rocks__late_file_created(path);
	m = lock_slot(path, PREFIX);
	if (!m)
		return;
	forget(m);
	if (snprintf(m->name, NAME_SIZE, "%s", path + strlen(m->dir) + 1) < (int)NAME_SIZE)
		m->ours = fcntl(fd, F_DUPFD_CLOEXEC, 0);
	atomic_store(&m->theirs, fd);
	pthread_mutex_unlock(&m->lock);
}

static bool is_complete(const struct rocks_manifest *m)
{
	return buf_ok(&m->bytes) && m->bytes.len > 0 &&
	       lseek(m->ours, 0, SEEK_CUR) == (off_t)m->bytes.len;
}

/* RocksDB has synced the manifest before it names it. */
static void on_renamed(const char *path)
{
	struct rocks_manifest *m = lock_slot(path, CURRENT);

	if (!m)
		return;
	m->is_current = true;
	if (is_complete(m) && rocks__plain_fsync(m->dir_fd) == 0)
		rocks__seal_write(m->dir_fd, m->name, m->bytes.len, m->crc);
	pthread_mutex_unlock(&m->lock);
}

static bool is_same_file(int a, int b)
{
	struct stat x, y;

	return fstat(a, &x) == 0 && fstat(b, &y) == 0 && x.st_dev == y.st_dev &&
	       x.st_ino == y.st_ino;
}

static bool sync_names(struct rocks_manifest *m)
{
	m->owes_sync = m->owes_sync && rocks__plain_fsync(m->dir_fd) != 0;
	return !m->owes_sync;
}

/* Only during a call of RocksDB is its descriptor sure to stay open, so the switch happens here. */
static ssize_t append(struct rocks_manifest *m, const struct rocks_call *c, rocks_run *run)
{
	ssize_t n;

	if (m->replacement >= 0) {
		if (!sync_names(m) || dup3(m->replacement, c->fd, O_CLOEXEC) < 0)
			return -1;
		set_fd(&m->ours, m->replacement);
		m->replacement = -1;
	}
	n = run(c);
	if (n > 0) {
		buf_add(&m->bytes, c->data, (size_t)n);
		m->crc = crc32c(m->crc, c->data, (size_t)n);
	}
	return n;
}

/* The slot whose manifest RocksDB writes through @fd, locked; or NULL. */
static struct rocks_manifest *lock_writer(int fd)
{
	for (unsigned i = 0; fd >= 0 && i < atomic_load(&slot_count); i++) {
		struct rocks_manifest *m = &slots[i];

		if (atomic_load(&m->theirs) != fd)
			continue;
		pthread_mutex_lock(&m->lock);
		if (is_same_file(fd, m->ours))
			return m;
		if (atomic_load(&m->theirs) == fd)
			atomic_store(&m->theirs, -1);
		pthread_mutex_unlock(&m->lock);
	}
	return NULL;
}

static ssize_t on_write(const struct rocks_call *c, rocks_run *run)
{
	struct rocks_manifest *m = lock_writer(c->fd);
	ssize_t n;

	if (!m)
		return run(c);
	n = append(m, c, run);
	pthread_mutex_unlock(&m->lock);
	return n;
}

/* Until CURRENT names a manifest, a crash may give its name to another one. */
static void on_synced(int fd)
{
	struct rocks_manifest *m = lock_writer(fd);

	if (!m)
		return;
	if (m->is_current && is_complete(m))
		rocks__seal_write(m->dir_fd, m->name, m->bytes.len, m->crc);
	pthread_mutex_unlock(&m->lock);
}

/* ---- mending ---- */

static int read_error(void)
{
	if (errno == ENOENT || errno == EIO || errno == EUCLEAN || errno == EBADMSG)
		return ERR_CORRUPT;
	return ERR_IO;
}

static int compare_open(int fd, struct slice want)
{
	uint8_t *memory = mem_must_alloc(READ_BYTES + ALIGN);
	uint8_t *part = memory + ALIGN - (uintptr_t)memory % ALIGN;
	int err = 0;

	for (size_t at = 0; !err && at <= want.len; at += READ_BYTES) {
		size_t len = want.len - at < READ_BYTES ? want.len - at : READ_BYTES;
		ssize_t n = pread(fd, part, READ_BYTES, (off_t)at);

		if (n < 0)
			err = read_error();
		else if (!slice_eq(slice_of(part, (size_t)n), slice_of(want.p + at, len)))
			err = ERR_CORRUPT;
	}
	mem_free(memory);
	return err;
}

/* Reads past the kernel's cache. @writer: -1, or a descriptor that must lead to the same file. */
static int compare(const struct rocks_manifest *m, const char *name, struct slice want, int writer)
{
	int fd = openat(m->dir_fd, name, O_RDONLY | O_DIRECT | O_CLOEXEC), err;

	if (fd < 0 && errno == EINVAL)
		fd = openat(m->dir_fd, name, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return read_error();
	(void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED); /* ext4 may ignore O_DIRECT */
	err = writer < 0 || is_same_file(fd, writer) ? compare_open(fd, want) : ERR_CORRUPT;
	close(fd);
	return err;
}

static bool write_synced(int fd, struct slice bytes)
{
	while (bytes.len > 0) {
		struct iovec all = {(void *)bytes.p, bytes.len};
		ssize_t n = pwritev2(fd, &all, 1, -1, RWF_SYNC);

		if (n < 0)
			return false;
		bytes = slice_of(bytes.p + n, bytes.len - (size_t)n);
	}
	return true;
}

/* Once the new file has the name, its descriptor replaces *@kept. */
static int replace(struct rocks_manifest *m, const char *name, struct slice bytes, int *kept)
{
	int fd, err;

	(void)engine_lend(m->engine, bytes.len + READ_BYTES); /* else the write says why */
	fd = openat(m->dir_fd, TEMPORARY, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0644);
	if (fd >= 0 && write_synced(fd, bytes) &&
	    renameat(m->dir_fd, TEMPORARY, m->dir_fd, name) == 0) {
		set_fd(kept, fd);
		m->owes_sync = true;
		return sync_names(m) ? 0 : ERR_IO;
	}
	err = rocks__lacks_space(-1) ? ERR_NOSPACE : ERR_IO;
	set_fd(&fd, -1);
	(void)unlinkat(m->dir_fd, TEMPORARY, 0);
	return err;
}

static int mend_file(struct rocks_manifest *m, const char *name, struct slice bytes,
		     int writer, int *kept)
{
	int err = compare(m, name, bytes, writer);

	if (!err && !sync_names(m))
		return ERR_IO;
	if (err != ERR_CORRUPT)
		return err;
	metric_note_damage(DAMAGE_ENGINE);
	err = replace(m, name, bytes, kept);
	if (err)
		log_error("%s/%s is damaged, and cannot be written anew: %s; keep this node running "
			  "until a scrub has repaired it",
			  m->dir, name, err_text(err));
	else
		log_warn("%s/%s was damaged, and is written anew; check the disk", m->dir, name);
	return err;
}

/* A copy that has missed a write, or has changed in memory, must never replace the file. */
static bool is_exact(const struct rocks_manifest *m)
{
	return is_complete(m) && crc32c(0, m->bytes.data, m->bytes.len) == m->crc;
}

static int mend_both(struct rocks_manifest *m)
{
	char line[NAME_SIZE + 1];
	int current = -1;
	int err = mend_file(m, m->name, buf_slice(&m->bytes),
			    m->replacement >= 0 ? m->replacement : m->ours, &m->replacement);

	(void)snprintf(line, sizeof(line), "%s\n", m->name);
	if (!err)
		err = mend_file(m, CURRENT, slice_str(line), -1, &current);
	set_fd(&current, -1);
	return err;
}

int rocks__manifest_mend(struct rocks_manifest *m)
{
	int err = 0;

	if (!m)
		return 0;
	pthread_mutex_lock(&m->lock);
	CHECK(m->dir != NULL);
	if (m->is_current && is_exact(m))
		err = mend_both(m);
	else if (m->is_current)
		log_warn("engine %s: cannot check its manifest: the copy in memory is unusable", m->dir);
	pthread_mutex_unlock(&m->lock);
	CHECK(err != ERR_CORRUPT);
	return err;
}

/* ---- slots ---- */

static struct rocks_manifest *free_slot(void)
{
	unsigned count = atomic_load(&slot_count);
	struct rocks_manifest *m;

	for (m = slots; m < slots + count; m++)
		if (!m->dir)
			return m;
	if (count == ENGINES_MAX)
		return NULL;
	CHECK(pthread_mutex_init(&m->lock, NULL) == 0);
	m->ours = m->replacement = -1;
	forget(m);
	atomic_store(&slot_count, count + 1);
	return m;
}

struct rocks_manifest *rocks__manifest_new(struct engine *e, const char *dir)
{
	static const struct rocks_watcher watcher = {on_created, on_renamed, on_synced, on_write};
	int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	struct rocks_manifest *m;

	pthread_mutex_lock(&slots_lock);
	m = fd < 0 ? NULL : free_slot();
	if (m) {
		m->dir = dir;
		m->dir_fd = fd;
		m->engine = e;
	} else {
		log_warn("engine %s: cannot keep a copy of its manifest: %s", dir,
			 strerror(fd < 0 ? errno : EMFILE));
		set_fd(&fd, -1);
	}
	pthread_mutex_unlock(&slots_lock);
	rocks__calls_watch(&watcher);
	return m;
}

void rocks__manifest_free(struct rocks_manifest *m)
{
	if (!m)
		return;
	pthread_mutex_lock(&slots_lock);
	pthread_mutex_lock(&m->lock);
	CHECK(m->dir != NULL);
	forget(m);
	set_fd(&m->dir_fd, -1);
	m->dir = NULL;
	pthread_mutex_unlock(&m->lock);
	pthread_mutex_unlock(&slots_lock);
}
