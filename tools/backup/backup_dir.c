#include "tools/backup/backup_dir.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/file.h"
#include "base/mem.h"
#include "base/u64.h"
#include "tools/backup/archive_files.h"

#define LOCK	   ".paxfs-lock"
#define UNFINISHED ".paxfs-unfinished"

static int cannot(const char *verb, const char *path, struct msg *m)
{
	return msg_set(m, ERR_IO, "cannot %s %s: %s", verb, path, strerror(errno));
}

/* Such an error says nothing about an archive. */
static bool ends_run(int err)
{
	return err == ERR_INTERRUPTED || err == ERR_NOMEM;
}

/* ---- the lock ---- */

static void remove_unfinished(const struct backup_dir *d)
{
	DIR *dir = opendir(d->path);

	if (!dir)
		return;
	for (const struct dirent *e; (e = readdir(dir)) != NULL;)
		if (slice_has_prefix(slice_str(e->d_name), slice_str(UNFINISHED)))
			(void)unlinkat(dirfd(dir), e->d_name, 0);
	closedir(dir);
}

int backup_dir_lock(struct backup_dir *d, struct msg *m)
{
	char *path = mem_must_printf("%s/" LOCK, d->path);
	int err = 0;

	d->lock = open(path, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
	if (d->lock < 0 && errno == ENOENT) {
		err = msg_set(m, ERR_IO, "%s does not exist: mount its disk, or make the directory",
			      d->path);
	} else if (d->lock < 0) {
		err = cannot("open", path, m);
	} else if (flock(d->lock, LOCK_EX | LOCK_NB) != 0) {
		err = errno == EWOULDBLOCK
			      ? msg_set(m, ERR_EXISTS, "another backup into %s is running", d->path)
			      : cannot("lock", path, m);
		close(d->lock);
	} else {
		d->unfinished = mem_must_printf("%s/" UNFINISHED, d->path);
		remove_unfinished(d);
	}
	mem_free(path);
	return err;
}

/* ---- reading chains ---- */

static void close_chain(struct backup_opened *o)
{
	for (uint32_t i = 0; i < o->count; i++)
		archive_input_close(&o->files[i]);
	mem_free(o->files);
	*o = (struct backup_opened){0};
}

static int list(struct backup_dir *d, struct msg *m)
{
	int err;

	d->base = NULL;
	d->own_count = 0;
	close_chain(&d->newest);
	backup_chains_release(&d->all);
	err = backup_chains_list(d->path, &d->all, m);
	for (uint32_t i = d->all.count; i-- > 0;) {
		if (slice_has_prefix(slice_str(d->all.v[i].path), slice_str(d->store_path))) {
			d->own = &d->all.v[i];
			d->own_count++;
		}
	}
	return err;
}

static const struct backup_chain *newest(const struct backup_dir *d)
{
	CHECK(d->own_count > 0);
	return &d->own[d->own_count - 1];
}

/* Appends to @o. ERR_IDENTITY: somebody has put a backup of something else there. */
static int open_archive(const struct backup_dir *d, const char *path, struct backup_opened *o,
			struct msg *m)
{
	struct backup_file *f;
	int err;

	o->files = mem_must_realloc(o->files, sizeof(*f) * (o->count + 1));
	f = &o->files[o->count];
	err = archive_input_open(path, false, f, m);
	if (err)
		return err;
	o->count++;
	(void)posix_fadvise(f->fd, 0, 0, POSIX_FADV_DONTNEED); /* check the disk, not the cache */
	err = backup_open(f, d->progress, m);
	if (err)
		return err;
	if (memcmp(f->head.store, d->store, sizeof(d->store)) != 0 || f->head.path[0])
		return msg_set(m, ERR_IDENTITY, "%s is no backup of this whole store", path);
	if (f->state == BACKUP_DAMAGED || f->bare)
		return msg_set(m, ERR_CORRUPT, "%s is damaged", path);
	if (f->head.id == d->added_id)
		f->state = BACKUP_INTACT;
	return 0;
}

/* Checks all but the data. Other errors win over damage. Close @o after errors, too. */
static int open_chain(const struct backup_dir *d, const struct backup_chain *c,
		      struct backup_opened *o, struct msg *m)
{
	int err = backup_chain_check_names(c, m);

	if (backup_chain_is_marked(c))
		err = msg_set(m, ERR_CORRUPT, "%s has failed a check", c->path);
	for (uint32_t i = 0; i < c->count && (!err || err == ERR_CORRUPT); i++) {
		int found = c->archives[i] ? open_archive(d, c->archives[i], o, m) : 0;

		err = found ? found : err;
	}
	return err ? err : backup_check_order(o->files, o->count, m);
}

/* The folder's time is that of its last backup, so a later time means that somebody has written. */
static bool is_touched(const struct backup_chain *c)
{
	struct stat dir, st;

	for (uint32_t i = 0; i < c->count; i++)
		if (stat(c->path, &dir) != 0 || stat(c->archives[i], &st) != 0 ||
		    st.st_mtime > dir.st_mtime ||
		    (st.st_mtime == dir.st_mtime && st.st_mtim.tv_nsec > dir.st_mtim.tv_nsec))
			return true;
	return false;
}

static int open_newest(struct backup_dir *d, bool verifies, struct msg *m)
{
	const struct backup_chain *c = newest(d);
	int err;

	close_chain(&d->newest);
	err = open_chain(d, c, &d->newest, m);
	if (err || (!verifies && !is_touched(c)))
		return err;
	err = backup_verify(d->newest.files, d->newest.count, d->progress, m);
	if (err == ERR_CORRUPT)
		backup_chain_mark(c, true);
	return err;
}

/* ---- removing chains ---- */

static int sync_dir(const char *path, struct msg *m)
{
	errno = file_sync(AT_FDCWD, path);
	return errno && errno != EINVAL ? cannot("write to", path, m) : 0;
}

static int sync_newest(const struct backup_dir *d, struct msg *m)
{
	int err = sync_dir(newest(d)->path, m);

	if (!err)
		err = sync_dir(d->store_path, m);
	return err ? err : sync_dir(d->path, m);
}

/* From the end, so that a kill leaves a shorter chain. */
static int remove_chain(struct backup_dir *d, const struct backup_chain *c, struct msg *m)
{
	CHECK(c >= d->own && c < newest(d));
	CHECK(d->newest.count == newest(d)->count);
	for (uint32_t i = 0; i < d->newest.count; i++)
		CHECK(d->newest.files[i].state == BACKUP_INTACT);
	for (uint32_t i = c->count; i-- > 0;)
		if (c->archives[i] && unlink(c->archives[i]) != 0)
			return cannot("remove", c->archives[i], m);
	backup_chain_mark(c, false);
	(void)rmdir(c->path); /* unless it has foreign files */
	d->removed(d, c->path);
	return 0;
}

struct kept_backup {
	const char *path; /* borrowed from its chain */
	uint64_t time_ns;
	bool complete; /* it omits nothing */
};

struct kept { /* in the sound chains with a higher number than the present one */
	struct kept_backup *v;
	size_t count;
};

/* Can @k replace the chain @c, which is open in @o? With @by_time, no backup counts that is
 * earlier than one of @c. The names give the times of archives without a manifest. */
static bool replaces(const struct backup_dir *d, const struct kept *k, const struct backup_chain *c,
		     const struct backup_opened *o, bool by_time)
{
	uint64_t latest_ns = 0, backups = 0;
	bool needs_complete = false;

	if (by_time && backup_compare_dates(newest(d)->latest, c->latest) < 0)
		return false; /* a run verifies only that chain */
	for (uint32_t i = 0; i < o->count; i++) {
		needs_complete |= o->files[i].head.omissions == 0;
		latest_ns = u64_max(latest_ns, o->files[i].head.time_ns);
	}
	for (size_t i = 0; i < k->count; i++) {
		if (by_time && (k->v[i].time_ns < latest_ns ||
				backup_compare_dates(k->v[i].path, c->latest) < 0))
			continue;
		backups++;
		needs_complete &= !k->v[i].complete;
	}
	return backups >= d->keep && !needs_complete;
}

static int judge_chain(struct backup_dir *d, const struct backup_chain *c, struct kept *k,
		       bool *expired, struct msg *m)
{
	struct backup_opened o = {0};
	struct stat st;
	int err = open_chain(d, c, &o, m);

	*expired = replaces(d, k, c, &o, false) && !ends_run(err) && err != ERR_IDENTITY &&
		   !c->has_twins && lstat(c->path, &st) == 0 && S_ISDIR(st.st_mode);
	if (*expired && !replaces(d, k, c, &o, true)) {
		msg_set(m, 0,
			"%s has a later time than backups in the chains behind it, so its chain "
			"stays: a clock was wrong, or two directories were mixed",
			c->latest);
		d->warn(d, m->text);
		*expired = false;
	}
	if (*expired && err && err != ERR_CORRUPT) { /* nobody knows what it holds */
		msg_add(m,
			"; its chain stays: remove it only if `paxfs backup --verify %s` succeeds",
			newest(d)->path);
		d->warn(d, m->text);
		*expired = false;
	}
	if (!err) {
		k->v = mem_must_realloc(k->v, sizeof(*k->v) * (k->count + o.count));
		for (uint32_t i = 0; i < o.count; i++)
			k->v[k->count++] =
				(struct kept_backup){c->archives[i], o.files[i].head.time_ns,
						     o.files[i].head.omissions == 0};
	}
	close_chain(&o);
	return ends_run(err) ? err : 0;
}

int backup_dir_prune(struct backup_dir *d, struct msg *m)
{
	struct kept kept = {0};
	uint64_t newer = 0;
	bool verified = false;
	int err = 0;

	for (uint32_t i = 1; i < d->own_count; i++)
		newer += d->own[i].count;
	if (d->keep == 0 || newer < d->keep)
		return 0;
	for (uint32_t i = d->own_count; !err && i-- > 0;) {
		bool expired;

		err = judge_chain(d, &d->own[i], &kept, &expired, m);
		if (expired && !verified) {
			err = open_newest(d, true, m);
			if (err)
				msg_wrap(m, err, "all old backups stay");
			else
				err = sync_newest(d, m); /* a killed run may have left that out */
			verified = true;
		}
		if (expired && !err)
			err = remove_chain(d, &d->own[i], m);
	}
	mem_free(kept.v);
	return err;
}

/* ---- adding a backup ---- */

int backup_dir_begin(struct backup_dir *d, const uint8_t store[KV_CLUSTER_ID_SIZE], struct msg *m)
{
	int err;

	CHECK(d->unfinished);
	memcpy(d->store, store, sizeof(d->store));
	d->store_path = backup_store_path(d->path, store);
	err = list(d, m);
	if (err || d->own_count == 0)
		return err;
	err = backup_dir_prune(d, m); /* a lower --keep must help on a full disk */
	if (err && !ends_run(err))
		d->warn(d, m->text);
	if (!ends_run(err)) /* a full disk may have refused the mark: then find the damage again */
		err = open_newest(d, err == ERR_CORRUPT, m);
	if (ends_run(err))
		return err;
	if (err) {
		msg_add(m, "; this backup starts a new chain");
		d->warn(d, m->text);
	} else {
		d->base = &d->newest.files[d->newest.count - 1];
	}
	return 0;
}

/* *@path is the caller's, also after an error. */
static int make_chain(const struct backup_dir *d, char **path, struct msg *m)
{
	uint32_t number = d->own_count ? newest(d)->number : 0;

	if (mkdir(d->store_path, 0700) != 0 && errno != EEXIST)
		return cannot("create", d->store_path, m);
	while ((*path = backup_chain_path(d->store_path, ++number)) != NULL) {
		(void)rmdir(*path); /* a killed run has left it empty */
		if (mkdir(*path, 0700) == 0)
			return 0;
		if (errno != EEXIST)
			return cannot("create", *path, m);
		mem_free(*path);
	}
	return msg_set(m, ERR_LIMIT, "%s has no number left for a chain: use another directory",
		       d->store_path);
}

static int move_into_chain(struct backup_dir *d, const struct backup_file *f, struct msg *m)
{
	char *chain = f->head.base ? mem_must_strdup(newest(d)->path) : NULL;
	int err = chain ? 0 : make_chain(d, &chain, m);

	CHECK(f->state == BACKUP_INTACT);
	CHECK(!f->head.base || f->head.sequence == newest(d)->count);
	if (!err) {
		d->added = backup_archive_path(chain, f);
		d->added_id = f->head.id;
		if (rename(d->unfinished, d->added) != 0)
			err = cannot("create", d->added, m);
	}
	mem_free(chain);
	return err;
}

int backup_dir_add(struct backup_dir *d, const struct backup_head *h, struct msg *m)
{
	struct backup_opened o = {0};
	int err;

	if (h->entries == 1 && d->own_count == 0 && d->all.count > 0)
		return msg_set(m, ERR_NOT_EMPTY,
			       "this store is empty, and %s has the backups of another store: run "
			       "`paxfs restore %s` first, or use another directory",
			       d->path, d->path);
	err = open_archive(d, d->unfinished, &o, m);
	if (!err && o.files->head.id != h->id) /* the file system's locks reach only one machine */
		err = msg_set(m, ERR_EXISTS, "another backup into %s is running", d->path);
	if (!err)
		err = backup_verify(o.files, 1, d->progress, m);
	if (!err)
		err = move_into_chain(d, o.files, m);
	close_chain(&o);
	if (err)
		return msg_wrap(m, err, "the new backup is discarded");
	err = list(d, m);
	if (!err && d->own_count == 0)
		return msg_set(m, ERR_IO, "%s has vanished", d->added);
	return err ? err : sync_newest(d, m);
}

void backup_dir_release(struct backup_dir *d)
{
	if (d->unfinished) {
		remove_unfinished(d);
		close(d->lock);
	}
	close_chain(&d->newest);
	backup_chains_release(&d->all);
	mem_free(d->unfinished);
	mem_free(d->added);
	mem_free(d->store_path);
}
