/* Each small file has a copy, and either restores the other (README.md, "Damaged files"). */
#include "kv/node/datadir_copy.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <unistd.h>

#include "base/err.h"
#include "base/logger.h"
#include "base/metric.h"
#include "kv/features.h"
#include "kv/node/datadir_identity.h"

struct pair {
	const char *name, *copy;
	pthread_mutex_t lock; /* a mend must not overtake a write */
};

#define PAIR(name)                                                                                 \
	{                                                                                          \
		name, name DATADIR_COPY, PTHREAD_MUTEX_INITIALIZER                                 \
	}

static struct pair pairs[] = {
	PAIR("node"),	   PAIR("cluster"),  PAIR("roster"), PAIR("peers"),
	PAIR("installed"), PAIR("owner"),    PAIR("rescue"), PAIR("fenced"),
	PAIR("damaged"),   PAIR("bad-keys"), PAIR("kept"),   PAIR("forked"),
};

#define PAIRS_END (pairs + sizeof(pairs) / sizeof(pairs[0]))

/* A full disk may leave the file without a copy, but never with an old one. */
static int write_copy(const struct datadir *d, const struct pair *p, struct slice payload,
		      struct msg *m)
{
	int err = datadir__write_one(d, p->copy, payload, m);

	if (err && (unlinkat(d->fd, p->copy, 0) == 0 || errno == ENOENT) && fsync(d->fd) == 0)
		return 0;
	return err;
}

int datadir_write(const struct datadir *d, const char *name, struct slice payload, struct msg *m)
{
	struct pair *p = pairs;
	int err;

	while (p < PAIRS_END && strcmp(p->name, name) != 0)
		p++;
	if (p == PAIRS_END)
		return datadir__write_one(d, name, payload, m);
	pthread_mutex_lock(&p->lock);
	err = datadir__write_one(d, name, payload, m);
	if (!err)
		err = write_copy(d, p, payload, m);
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

/* A sound file always wins: a crash, or an older program, may have left its copy behind. */
static int mend(const struct datadir *d, const struct pair *p, bool trusts_copy,
		struct datadir_mended *sum, struct msg *m)
{
	struct buf file = BUF_INIT, copy = BUF_INIT;
	int file_err = datadir_read(d, p->name, &file, m);
	int copy_err = datadir_read(d, p->copy, &copy, NULL), err = 0;
	bool is_missing = file_err == ERR_NOT_FOUND && (!copy_err || is_damage(copy_err));

	if (!file_err) {
		if (copy_err || !slice_eq(buf_slice(&file), buf_slice(&copy)))
			err = write_copy(d, p, buf_slice(&file), m);
		if (is_damage(copy_err))
			tell(d, p->copy, !err, sum);
	} else if (is_missing || is_damage(file_err)) {
		bool restores = !copy_err && trusts_copy;

		if (restores)
			err = datadir__write_one(d, p->name, buf_slice(&copy), m);
		else if (is_missing && trusts_copy)
			err = ERR_CORRUPT;
		tell(d, p->name, restores && !err, sum);
	} else if (file_err != ERR_NOT_FOUND) {
		err = file_err;
	}
	buf_release(&file);
	buf_release(&copy);
	return err;
}

struct datadir_mended datadir_mend(const struct datadir *d)
{
	struct datadir_mended sum = {0};
	struct msg m = {""};

	for (struct pair *p = pairs; p < PAIRS_END; p++) {
		if (!reload(d, p->name) || !reload(d, p->copy))
			continue;
		pthread_mutex_lock(&p->lock);
		if (mend(d, p, true, &sum, &m) != 0)
			log_warn("%s", m.text);
		pthread_mutex_unlock(&p->lock);
	}
	(void)reload(d, "key");
	return sum;
}

int datadir__mend_at_start(const struct datadir *d, struct msg *m)
{
	struct datadir_mended sum = {0};
	struct datadir seen = *d;
	int err = datadir__identity_read_file(&seen, "node", DATADIR_NODE_LATER, m);
	bool is_current;

	if ((err == ERR_NOT_FOUND || is_damage(err)) &&
	    datadir__identity_read_file(&seen, "node" DATADIR_COPY, DATADIR_NODE_LATER, NULL) == 0)
		err = kv_has(seen.level, KV_FEATURE_FILE_COPIES) ? 0 : ERR_CORRUPT;
	if (err)
		return err == ERR_NOT_FOUND ? 0 : err;
	is_current = kv_has(seen.level, KV_FEATURE_FILE_COPIES);
	for (struct pair *p = pairs; !err && p < PAIRS_END; p++) {
		bool trusts_copy =
			is_current || strcmp(p->name, "cluster") == 0; /* never changes */
		uint32_t damaged = sum.damaged;

		err = mend(d, p, trusts_copy, &sum, m);
		if (!trusts_copy && sum.damaged > damaged) /* or a scrub would trust it */
			(void)unlinkat(d->fd, p->copy, 0);
	}
	return err;
}
