/* Each small file has a copy, and either restores the other (README.md, "Copies"). */
#include "kv/datadir/datadir_copy.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/metric.h"
#include "kv/datadir/datadir_identity.h"
#include "kv/features.h"

#define SEAL_SIZE sizeof("copied 01234567")

struct pair {
	const char *name, *copy;
	const char *seal;     /* the temporary file, which a write by any release uses up */
	unsigned traits;
	pthread_mutex_t lock; /* a mend must not overtake a write */
};

#define PAIR(id, name, traits)                                                                     \
	{name, name DATADIR_COPY, name DATADIR_DRAFT, traits, PTHREAD_MUTEX_INITIALIZER},

static struct pair pairs[] = {DATADIR_ENTRIES(PAIR)}; /* only those with ENTRY_COPIED have the files */

#define PAIRS_END (pairs + sizeof(pairs) / sizeof(pairs[0]))

static struct pair *find(const char *name)
{
	for (struct pair *p = pairs; p < PAIRS_END; p++)
		if (strcmp(p->name, name) == 0)
			return p;
	return NULL;
}

bool datadir_outlasts_node(const char *name)
{
	const struct pair *p = find(name);

	return p ? p->traits & ENTRY_OUTLASTS : strcmp(name, ".") == 0 || strcmp(name, "..") == 0;
}

static void seal_text(struct slice payload, char text[SEAL_SIZE])
{
	int len = snprintf(text, SEAL_SIZE, "copied %08x", crc32c(0, payload.p, payload.len));

	CHECK(len == (int)SEAL_SIZE - 1); /* all its bytes are written and compared */
}

/* No sync: a lost seal only proves nothing. */
static void seal(const struct datadir *d, const struct pair *p, struct slice payload)
{
	int fd = openat(d->fd, p->seal, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
	char text[SEAL_SIZE];

	if (fd < 0)
		return;
	seal_text(payload, text);
	(void)!write(fd, text, sizeof(text));
	close(fd);
}

/* True proves that @payload is the last one written. */
static bool is_sealed(const struct datadir *d, const struct pair *p, struct slice payload)
{
	char wanted[SEAL_SIZE], found[SEAL_SIZE];
	size_t len = sizeof(found);

	seal_text(payload, wanted);
	return datadir_read_secret(d, p->seal, found, &len, NULL) == 0 &&
	       slice_eq(slice_of(found, len), slice_of(wanted, sizeof(wanted)));
}

/* One sync of data in place of two with metadata. The file is durable, so the copy may tear. */
static bool overwrite_copy(const struct datadir *d, const struct pair *p)
{
	int from = openat(d->fd, p->name, O_RDONLY | O_CLOEXEC);
	int to = openat(d->fd, p->copy, O_WRONLY | O_CLOEXEC);
	struct stat file, copy;
	bool ok = from >= 0 && to >= 0 && fstat(from, &file) == 0 && fstat(to, &copy) == 0 &&
		  file.st_size >= copy.st_size &&
		  sendfile(to, from, NULL, (size_t)file.st_size) == file.st_size &&
		  fdatasync(to) == 0;

	if (from >= 0)
		close(from);
	if (to >= 0)
		close(to);
	return ok;
}

/* A full disk may leave the file without a copy, but never with an old one. */
static int write_copy(const struct datadir *d, const struct pair *p, struct slice payload,
		      struct msg *m)
{
	int err = datadir__write_one(d, p->copy, payload, m);

	if (!err || (unlinkat(d->fd, p->copy, 0) != 0 && errno != ENOENT) || fsync(d->fd) != 0)
		return err;
	(void)datadir__write_one(d, p->copy, payload, NULL); /* into the space of the old one */
	return 0;
}

int datadir_write(const struct datadir *d, const char *name, struct slice payload, struct msg *m)
{
	struct pair *p = find(name);
	int err;

	CHECK(!p || !(p->traits & ENTRY_SECRET));
	for (const struct pair *q = pairs; q < PAIRS_END; q++)
		CHECK(strcmp(name, q->copy) != 0 && strcmp(name, q->seal) != 0);
	if (!p || !(p->traits & ENTRY_COPIED))
		return datadir__write_one(d, name, payload, m);
	pthread_mutex_lock(&p->lock);
	err = datadir__write_one(d, name, payload, m);
	if (!err && !((p->traits & ENTRY_OFTEN) && overwrite_copy(d, p)))
		err = write_copy(d, p, payload, m);
	if (!err)
		seal(d, p, payload);
	pthread_mutex_unlock(&p->lock);
	return err;
}

/* The next read sees what the disk has, and hardly waits for it. False: the process lacks
 * descriptors, which a read would report like damage. */
static bool reload(const struct datadir *d, const char *name)
{
	int fd = openat(d->fd, name, O_RDONLY | O_CLOEXEC);
	char byte;

	if (fd < 0)
		return errno != EMFILE && errno != ENFILE;
	(void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
	(void)!read(fd, &byte, 1);
	close(fd);
	return true;
}

static bool is_damage(int err)
{
	return err == ERR_CORRUPT || err == ERR_IO;
}

static void tell(const struct datadir *d, const char *name, bool is_mended,
		 struct datadir_mended *sum)
{
	metric_note_damage(DAMAGE_LOG);
	log_warn("%s/%s is damaged or missing, and %s written anew: check this node's disk",
		 d->path, name, is_mended ? "is" : "cannot be");
	sum->rewritten += is_mended;
	sum->damaged += !is_mended;
}

/* The file is sound, and holds @payload. */
static int mend_copy(const struct datadir *d, const struct pair *p, struct slice payload,
		     struct datadir_mended *sum, struct msg *m)
{
	struct buf copy = BUF_INIT;
	int copy_err = datadir_read(d, p->copy, &copy, NULL), err = 0;
	bool was_sealed = is_sealed(d, p, payload);

	if (copy_err || !slice_eq(payload, buf_slice(&copy))) {
		bool is_written;

		err = write_copy(d, p, payload, m);
		is_written = !err && datadir_has(d, p->copy);
		if (was_sealed && (!copy_err || is_damage(copy_err))) { /* no crash explains it */
			tell(d, p->copy, is_written, sum);
		} else if (!is_written) {
			log_warn("cannot write %s/%s: is the disk full?", d->path, p->copy);
			sum->damaged++;
		}
	}
	if (!err && !was_sealed)
		seal(d, p, payload);
	buf_release(&copy);
	return err;
}

/* A rename needs no space, and leaves the seal alone. */
static int restore(const struct datadir *d, const struct pair *p, struct slice payload,
		   struct datadir_mended *sum, struct msg *m)
{
	int err = 0;

	if (renameat(d->fd, p->copy, d->fd, p->name) != 0 || fsync(d->fd) != 0)
		err = msg_set(m, err_from_errno(errno), "cannot restore %s/%s: %s", d->path,
			      p->name, strerror(errno));
	tell(d, p->name, !err, sum);
	return err ? err : mend_copy(d, p, payload, sum, m);
}

/* Without a seal a sound file wins: a crash, or an older program, may have left its copy behind. */
static int mend(const struct datadir *d, struct pair *p, bool trusts_copy,
		struct datadir_mended *sum, struct msg *m)
{
	struct buf file = BUF_INIT, copy = BUF_INIT;
	int file_err = datadir_read(d, p->name, &file, m);
	int copy_err = datadir_read(d, p->copy, &copy, NULL), err = 0;
	bool has_copy = !copy_err || is_damage(copy_err);
	bool is_lost = is_damage(file_err) || (file_err == ERR_NOT_FOUND && has_copy);
	bool is_proved = !copy_err && is_sealed(d, p, buf_slice(&copy));
	bool is_stale = !file_err && is_proved && !slice_eq(buf_slice(&file), buf_slice(&copy));
	uint64_t told = sum->rewritten + sum->damaged;

	CHECK(pthread_mutex_trylock(&p->lock) == EBUSY);
	if (is_stale || (is_lost && !copy_err && (trusts_copy || is_proved))) {
		err = restore(d, p, buf_slice(&copy), sum, m);
	} else if (!file_err) {
		err = mend_copy(d, p, buf_slice(&file), sum, m);
	} else if (is_lost) {
		tell(d, p->name, false, sum);
		if (p->traits & ENTRY_EXPENDABLE)
			(void)unlinkat(d->fd, p->copy, 0);
		else if (!copy_err || file_err == ERR_NOT_FOUND)
			err = ERR_CORRUPT;
	} else if (file_err != ERR_NOT_FOUND) {
		err = file_err;
	}
	CHECK(!is_lost || sum->rewritten + sum->damaged > told); /* no loss is silent */
	buf_release(&file);
	buf_release(&copy);
	return err;
}

struct datadir_mended datadir_mend(const struct datadir *d)
{
	struct datadir_mended sum = {0};
	struct msg m = {""};

	for (struct pair *p = pairs; p < PAIRS_END; p++) {
		if (!(p->traits & ENTRY_COPIED) || !reload(d, p->name) || !reload(d, p->copy))
			continue;
		pthread_mutex_lock(&p->lock);
		if (mend(d, p, true, &sum, &m) != 0)
			log_warn("%s", m.text);
		pthread_mutex_unlock(&p->lock);
	}
	(void)reload(d, DATADIR_KEY);
	return sum;
}

int datadir__mend_at_start(const struct datadir *d, struct msg *m)
{
	struct datadir_mended sum = {0};
	struct datadir seen = *d;
	int err = datadir__identity_read_file(&seen, DATADIR_NODE, DATADIR_NODE_LATER, m);
	bool is_current;

	if ((err == ERR_NOT_FOUND || is_damage(err)) &&
	    datadir__identity_read_file(&seen, DATADIR_NODE_COPY, DATADIR_NODE_LATER, NULL) == 0)
		err = 0;
	if (err)
		return err == ERR_NOT_FOUND ? 0 : err;
	is_current = kv_has(seen.level, KV_FEATURE_FILE_COPIES);
	for (struct pair *p = pairs; !err && p < PAIRS_END; p++) {
		if (!(p->traits & ENTRY_COPIED))
			continue;
		pthread_mutex_lock(&p->lock);
		err = mend(d, p, is_current || (p->traits & ENTRY_ONCE), &sum, m);
		pthread_mutex_unlock(&p->lock);
	}
	return err;
}
