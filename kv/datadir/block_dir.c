#include "kv/datadir/block_dir.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/disk_id.h"
#include "base/err.h"
#include "base/file.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/u64.h"
#include "cell/cell_device.h"

#define PREFIX	     "paxfs-" /* the node's birth follows */
#define BIRTH_DIGITS 16

static int cannot(const char *what, const char *path, struct msg *m)
{
	return msg_set(m, err_from_errno(errno), "the --blocks disk: cannot %s %s: %s", what, path,
		       strerror(errno));
}

static int missing(const char *path, struct msg *m)
{
	if (errno != ENOENT)
		return cannot("open", path, m);
	return msg_set(m, ERR_AMNESIA, "the --blocks disk is missing: %s: %s; mount it if you can",
		       path, strerror(errno));
}

/* ---- names ---- */

/* The birth in the last name of @path; 0: it has another form. */
static uint64_t birth_of(const char *path)
{
	const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;

	if (strncmp(name, PREFIX, strlen(PREFIX)) != 0)
		return 0;
	name += strlen(PREFIX);
	if (strspn(name, "0123456789abcdef") != BIRTH_DIGITS || name[BIRTH_DIGITS] != '\0')
		return 0;
	return strtoull(name, NULL, 16);
}

char *block_dir_of_link(int dir_fd, const char *name)
{
	char path[PATH_MAX] = "";

	if (readlinkat(dir_fd, name, path, sizeof(path) - 1) < 0 || path[0] != '/' ||
	    birth_of(path) == 0)
		return NULL;
	return mem_must_strdup(path);
}

static char *parent_of(const char *path)
{
	/* NOLINTNEXTLINE(*NonNullParamChecker): it assumes that msg_set() can return 0 */
	return mem_must_printf("%.*s", (int)(strlen(path) - strlen(PREFIX) - BIRTH_DIGITS), path);
}

/* The directory of another node beside @path, except that of the birth @known; or NULL. */
static char *find_other(const char *path, uint64_t known)
{
	char *parent = parent_of(path), *found = NULL;
	DIR *dir = opendir(parent);

	for (const struct dirent *e; dir && !found && (e = readdir(dir)) != NULL;) {
		uint64_t birth = birth_of(e->d_name);

		if (birth != 0 && birth != known && birth != birth_of(path))
			found = mem_must_printf("%s%s", parent, e->d_name);
	}
	if (dir)
		closedir(dir);
	mem_free(parent);
	return found;
}

static bool has_entry(const struct datadir *data, const char *name)
{
	struct stat st;

	return fstatat(data->fd, name, &st, AT_SYMLINK_NOFOLLOW) == 0;
}

/* A successor, and a start that fails, would take a directory inside @data along. */
static int choose_path(const struct datadir *data, const char *parent, struct block_dir *b,
		       struct msg *m)
{
	bool has_started = has_entry(data, DATADIR_STARTS);
	char real[PATH_MAX], own[PATH_MAX];

	if (!realpath(parent, real))
		return has_started ? missing(parent, m) : cannot("use", parent, m);
	if (realpath(data->path, own) && strncmp(real, own, strlen(own)) == 0 &&
	    strchr("/", real[strlen(own)]))
		return msg_set(m, ERR_INVAL, "--blocks %s must lie outside the data directory",
			       parent);
	b->path = mem_must_printf("%s/" PREFIX "%0*llx", real, BIRTH_DIGITS,
				  (unsigned long long)data->birth);
	return 0;
}

/* ---- directory and link ---- */

static int cannot_create(const struct block_dir *b, struct msg *m)
{
	bool is_denied = errno == EACCES;
	int err = cannot("create", b->path, m);
	char *parent = parent_of(b->path);

	if (is_denied)
		msg_add(m, "; once that disk is mounted, run `chown %u %s`", geteuid(), parent);
	mem_free(parent);
	return is_denied ? ERR_PERM : err;
}

/* Another node's files suggest that the data directory is only an empty mount point. */
static int create(const struct datadir *data, const struct block_dir *b, uint64_t predecessor,
		  struct msg *m)
{
	char *other = find_other(b->path, predecessor);
	int err = 0;

	if (other)
		err = msg_set(
			m, ERR_IDENTITY,
			"%s has the block files of another node than that in %s: mount the "
			"--data disk, give each node its own --blocks, or move these files into a "
			"subdirectory if their node is gone",
			other, data->path);
	else if (mkdir(b->path, 0700) != 0 && errno != EEXIST)
		err = cannot_create(b, m);
	mem_free(other);
	return err;
}

static int check_cells(const struct block_dir *b, const char *probed, struct msg *m)
{
	struct cell_device *device = cell_device_dir(probed, ".");
	bool suits = device && device->writable;
	char *parent = parent_of(b->path);

	if (!suits)
		(void)msg_set(m, 0, "--blocks %s needs a writable ext4 or XFS with direct I/O",
			      parent);
	mem_free(parent);
	cell_device_free(device);
	return suits ? 0 : ERR_UNSUPPORTED;
}

/* The directory is on its disk before the link is. */
static int make_link(const struct datadir *data, const struct block_dir *b, struct msg *m)
{
	if ((errno = file_sync(b->fd, "..")) != 0)
		return cannot("sync", b->path, m);
	(void)unlinkat(data->fd, DATADIR_BLOCKS_DRAFT, 0);
	(void)unlinkat(data->fd, DATADIR_BLOCKS, AT_REMOVEDIR); /* only an empty one */
	if (symlinkat(b->path, data->fd, DATADIR_BLOCKS_DRAFT) != 0 ||
	    renameat(data->fd, DATADIR_BLOCKS_DRAFT, data->fd, DATADIR_BLOCKS) != 0 ||
	    fsync(data->fd) != 0)
		return msg_set(m, err_from_errno(errno), "cannot create %s/%s: %s",
			       data->path, DATADIR_BLOCKS, strerror(errno));
	return 0;
}

static bool is_same(const struct stat *a, const struct stat *b)
{
	return a->st_dev == b->st_dev && a->st_ino == b->st_ino;
}

bool block_dir_is_gone(const struct block_dir *b, const struct datadir *data)
{
	struct stat linked, opened;

	if (fstatat(data->fd, DATADIR_BLOCKS, &linked, 0) != 0 || fstat(b->fd, &opened) != 0)
		return errno != ENOMEM;
	errno = ENOENT;
	return !is_same(&linked, &opened);
}

static int advise_move(const char *from, const struct datadir *data, const struct block_dir *b,
		       struct msg *m)
{
	char *parent = parent_of(b->path);
	int err = ERR_IDENTITY;

	if (datadir_has(data, b->path))
		(void)msg_set(m, 0,
			      "both %s and %s have block files of this node: keep the complete and "
			      "current set, and rename the other directory",
			      from, b->path);
	else if (access(parent, W_OK) != 0)
		err = cannot_create(b, m);
	else if (check_cells(b, parent, m) != 0)
		err = ERR_UNSUPPORTED;
	else
		(void)msg_set(m, 0,
			      "the node has its block files elsewhere: correct --blocks, or run "
			      "`paxfs relocate --data %s --blocks %s`",
			      data->path, parent);
	mem_free(parent);
	return err;
}

/* Nothing tells which of two sets of files is current. */
static int check_single(const struct datadir *data, const struct block_dir *b, struct msg *m)
{
	struct stat linked, chosen;
	char *link, real[PATH_MAX];
	int err;

	if (!datadir_has(data, DATADIR_BLOCKS) ||
	    (fstatat(data->fd, DATADIR_BLOCKS, &linked, 0) == 0 && stat(b->path, &chosen) == 0 &&
	     is_same(&linked, &chosen)))
		return 0;
	link = datadir_path(data, DATADIR_BLOCKS);
	err = advise_move(realpath(link, real) ? real : link, data, b, m);
	mem_free(link);
	return err;
}

/* This permits no successor: the node's own disk is probably sound, and mounted elsewhere. */
static int check_swapped(const struct block_dir *b, uint64_t predecessor, struct msg *m)
{
	bool is_absent = access(b->path, F_OK) != 0 && errno == ENOENT;
	char *other = is_absent ? find_other(b->path, predecessor) : NULL;

	if (!other)
		return 0;
	(void)msg_set(m, 0,
		      "the --blocks disk belongs to another node: it has %s instead of %s; check "
		      "whether two disks are swapped",
		      other, strrchr(b->path, '/') + 1);
	mem_free(other);
	return ERR_IDENTITY;
}

static int lock(struct block_dir *b, struct msg *m)
{
	b->fd = open(b->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (b->fd < 0)
		return missing(b->path, m);
	if (flock(b->fd, LOCK_EX | LOCK_NB) == 0)
		return 0;
	if (errno != EWOULDBLOCK)
		return cannot("lock", b->path, m);
	return msg_set(m, ERR_LOCKED, "%s is in use: a copy of this data directory runs", b->path);
}

/* ---- counting starts ---- */

static uint64_t read_starts(const struct datadir *d) /* 0: not known */
{
	struct buf b = BUF_INIT;
	uint64_t starts =
		datadir_read(d, DATADIR_STARTS, &b, NULL) == 0 && b.len == 8 ? le64_get(b.data) : 0;

	buf_release(&b);
	return starts;
}

bool block_dir_is_newer(const struct datadir *blocks, const struct datadir *data)
{
	uint64_t own = read_starts(data);

	return own != 0 && own < read_starts(blocks);
}

/* An old copy of the data directory would take the newer cells for free ones, and punch them. */
static int count_start(const struct datadir *data, const struct block_dir *b, struct msg *m)
{
	const struct datadir disk = {.path = b->path, .fd = b->fd};
	uint8_t next[8];
	int err = 0;

	if (block_dir_is_newer(&disk, data))
		return msg_set(
			m, ERR_AMNESIA,
			"%s is an older copy than its block files in %s: start the current data "
			"directory if you can",
			data->path, b->path);
	le64_put(next, u64_max(read_starts(data), read_starts(&disk)) + 1);
	if (read_starts(&disk) < read_starts(data))
		err = datadir_write(data, DATADIR_BLOCKS_STALE, slice_of(next, sizeof(next)), m);
	if (!err)
		err = datadir_write(data, DATADIR_STARTS, slice_of(next, sizeof(next)), m);
	if (!err && (err = datadir_write(&disk, DATADIR_STARTS, slice_of(next, sizeof(next)), m)) != 0)
		(void)msg_wrap(m, err, "the --blocks disk");
	return err == ERR_NOSPACE ? msg_set(m, 0, "%s", "") : err;
}

/* ---- opening ---- */

static int open_chosen(const struct datadir *data, struct block_dir *b, uint64_t predecessor,
		       struct msg *m)
{
	struct stat st;
	bool dangles =
		has_entry(data, DATADIR_BLOCKS) && fstatat(data->fd, DATADIR_BLOCKS, &st, 0) != 0;
	bool is_new = !dangles && !has_entry(data, DATADIR_STARTS);
	char *linked = block_dir_of_link(data->fd, DATADIR_BLOCKS);
	bool links = !linked || strcmp(linked, b->path) != 0;
	int err = check_single(data, b, m);

	mem_free(linked);
	CHECK(birth_of(b->path) == data->birth);
	if (!err && is_new && links)
		err = create(data, b, predecessor, m);
	if (!err)
		err = check_swapped(b, predecessor, m);
	if (!err)
		err = lock(b, m);
	if (!err && links && (err = check_cells(b, b->path, m)) != 0 && is_new)
		(void)rmdir(b->path);
	if (!err && links)
		err = make_link(data, b, m);
	return err ? err : count_start(data, b, m);
}

/* Does `blocks` lead to another disk? @real gets its path. */
static bool lies_apart(const struct datadir *data, char real[PATH_MAX])
{
	char *link = datadir_path(data, DATADIR_BLOCKS);
	struct stat linked, own;
	bool is_apart = stat(link, &linked) == 0 && fstat(data->fd, &own) == 0 &&
			linked.st_dev != own.st_dev && realpath(link, real) &&
			disk_id(real) != disk_id(data->path);

	mem_free(link);
	return is_apart;
}

/* Without --blocks. A successor stays on the disk of its predecessor @old, which may be NULL. */
static int follow_link(const struct datadir *data, const char *old, struct block_dir *b,
		       struct msg *m)
{
	char *parent, real[PATH_MAX];
	int err;

	b->path = block_dir_of_link(data->fd, DATADIR_BLOCKS);
	if (b->path && birth_of(b->path) != data->birth)
		return msg_set(m, ERR_IDENTITY, "%s/%s leads to another node's %s",
			       data->path, DATADIR_BLOCKS, b->path);
	if (b->path || has_entry(data, DATADIR_STARTS_LINKED)) /* or it was moved here */
		return 0;
	if (lies_apart(data, real) && datadir_has(data, DATADIR_BLOCKS))
		return 0; /* a full or new disk has no count */
	if (has_entry(data, DATADIR_STARTS))
		return msg_set(m, ERR_IDENTITY,
			       "the block files are missing from %s/%s: mount their disk, or "
			       "give --blocks to restore the link",
			       data->path, DATADIR_BLOCKS);
	if (!old || has_entry(data, DATADIR_BLOCKS))
		return 0;
	parent = parent_of(old);
	err = choose_path(data, parent, b, m);
	mem_free(parent);
	return err;
}

/* The operator may have mounted or linked another disk there. Its directory can have any name.
 * No service would wait for that disk, so a node that has never had a store must use --blocks. */
static int adopt(const struct datadir *data, struct block_dir *b, struct msg *m)
{
	char real[PATH_MAX];
	int err;

	if (!lies_apart(data, real))
		return 0;
	if (!has_entry(data, DATADIR_CLUSTER) && !has_entry(data, DATADIR_CLUSTER_COPY) &&
	    !has_entry(data, DATADIR_STARTS) && !has_entry(data, DATADIR_REPLACED))
		return msg_set(m, ERR_INVAL,
			       "%s/%s lies on another disk: remove that mount or "
			       "link, and name the disk with --blocks",
			       data->path, DATADIR_BLOCKS);
	b->path = mem_must_strdup(real);
	log_info("%s lies on another disk, which counts as that of --blocks", real);
	err = lock(b, m);
	return err ? err : count_start(data, b, m);
}

int block_dir_open(const struct datadir *data, const char *parent, struct block_dir *out,
		   struct msg *m)
{
	char *old = block_dir_of_link(data->fd, DATADIR_REPLACED_BLOCKS), *other = NULL;
	int err;

	*out = (struct block_dir){.fd = -1};
	if (parent && !has_entry(data, DATADIR_STARTS))
		(void)mkdir(parent, 0700); /* else choose_path() fails */
	err = parent ? choose_path(data, parent, out, m) : follow_link(data, old, out, m);
	if (!err && out->path) {
		log_info("opening the block files in %s", out->path); /* the disk may hang */
		err = open_chosen(data, out, old ? birth_of(old) : 0, m);
		other = err ? NULL : find_other(out->path, 0);
	} else if (!err) {
		err = adopt(data, out, m);
	}
	if (other)
		log_warn("%s has the block files of an earlier node: keep it until `paxfs scrub "
			 "--wait` finds the other nodes' copies sound",
			 other);
	mem_free(other);
	mem_free(old);
	return err;
}

int block_dir_choose(const struct datadir *data, const char *parent, struct block_dir *out,
		     struct msg *m)
{
	char *other;
	int err;

	*out = (struct block_dir){.fd = -1};
	err = choose_path(data, parent, out, m);
	if (err)
		return err;
	if (faccessat(AT_FDCWD, parent, W_OK, AT_EACCESS) != 0)
		return cannot_create(out, m);
	other = find_other(out->path, 0);
	err = other ? msg_set(m, ERR_IDENTITY, "%s has the block files of another node", other)
		    : check_cells(out, parent, m);
	mem_free(other);
	return err;
}

void block_dir_close(struct block_dir *b, const struct datadir *data)
{
	if (b->path && b->fd >= 0) {
		if (data->abandoned && data->created) {
			(void)unlinkat(b->fd, DATADIR_STARTS, 0);
			(void)unlinkat(b->fd, DATADIR_STARTS_DRAFT, 0);
			(void)rmdir(b->path);
		}
		close(b->fd);
	}
	mem_free(b->path);
	b->path = NULL;
}
