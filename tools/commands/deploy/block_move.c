#include "tools/commands/deploy/block_move.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/mono_clock.h"
#include "kv/datadir/block_dir.h"
#include "tools/output/progress_line.h"

#define PART  ".part"
#define MOVED ".moved"

static int cannot(const char *what, const char *path, struct msg *m)
{
	return msg_set(m, err_from_errno(errno), "cannot %s %s: %s", what, path, strerror(errno));
}

/* ---- copying; false leaves an errno ---- */

/* Holes stay holes. A reflink would not do: the node writes no cells to shared extents. */
static bool copy_bytes(int from, int to, uint64_t *bytes)
{
	for (off_t at = 0; (at = lseek(from, at, SEEK_DATA)) >= 0;) {
		off_t end = lseek(from, at, SEEK_HOLE);
		ssize_t n;

		if (end < 0 || lseek(to, at, SEEK_SET) < 0)
			return false;
		errno = EIO;
		n = sendfile(to, from, &at, (size_t)(end - at));
		if (n <= 0)
			return false;
		*bytes += (uint64_t)n;
	}
	return errno == ENXIO;
}

/* Only a whole and synced copy gets the time of its source. */
static bool copy_unless_done(int from, int to, uint64_t *bytes)
{
	struct stat a, b;

	if (fstat(from, &a) != 0 || fstat(to, &b) != 0)
		return false;
	if (a.st_size == b.st_size && a.st_mtim.tv_sec == b.st_mtim.tv_sec &&
	    a.st_mtim.tv_nsec == b.st_mtim.tv_nsec)
		return true;
	return ftruncate(to, 0) == 0 && copy_bytes(from, to, bytes) &&
	       ftruncate(to, a.st_size) == 0 && fsync(to) == 0 &&
	       futimens(to, (struct timespec[]){a.st_atim, a.st_mtim}) == 0;
}

static int copy_file(const char *source, int part, const char *name, uint64_t *bytes, struct msg *m)
{
	char *path = mem_must_printf("%s/%s", source, name);
	int from = open(path, O_RDONLY | O_CLOEXEC);
	int to = from < 0 ? -1 : openat(part, name, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
	int err = to >= 0 && copy_unless_done(from, to, bytes) ? 0 : cannot("copy", path, m);

	if (to >= 0)
		close(to);
	if (from >= 0)
		close(from);
	mem_free(path);
	return err;
}

static int is_of_node(const struct dirent *e)
{
	return e->d_name[0] != '.' && strcmp(e->d_name, DATADIR_LOST_FOUND) != 0;
}

static int copy_files(const char *source, int part, uint64_t *bytes, struct msg *m)
{
	struct progress_line line = {0};
	struct dirent **list = NULL;
	int count = scandir(source, &list, is_of_node, versionsort);
	int err = count < 0 ? cannot("list", source, m) : 0;
	struct msg text;

	for (int i = 0; i < count && !err; i++) {
		msg_set(&text, 0, "copying: %d of %d files done", i, count);
		progress_line_show(&line, &text, mono_clock_ns());
		err = copy_file(source, part, list[i]->d_name, bytes, m);
	}
	progress_line_clear(&line);
	for (int i = 0; i < count; i++)
		free(list[i]);
	free(list);
	return err;
}

static int copy_directory(const char *source, const char *target, uint64_t *bytes, struct msg *m)
{
	char *path = mem_must_printf("%s" PART, target);
	bool exists = mkdir(path, 0700) == 0 || errno == EEXIST;
	int part = exists ? open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC) : -1;
	int err = part < 0 ? cannot("create", path, m) : copy_files(source, part, bytes, m);

	if (!err && (fsync(part) != 0 || rename(path, target) != 0 || syncfs(part) != 0))
		err = cannot("finish", path, m);
	if (err)
		msg_add(m, "; the node keeps its old files");
	if (part >= 0)
		close(part);
	mem_free(path);
	return err;
}

/* ---- switching ---- */

static int switch_link(const struct datadir *data, const char *target, struct msg *m)
{
	if (renameat2(data->fd, DATADIR_BLOCKS_MOVED, data->fd, DATADIR_BLOCKS, RENAME_EXCHANGE) != 0 ||
	    fsync(data->fd) != 0)
		return cannot("link to", target, m);
	return 0;
}

/* Returns where the old files are. Under their new name, no start takes them for current. */
static char *set_aside(const struct datadir *data, const char *source)
{
	char *moved;

	if (unlinkat(data->fd, DATADIR_BLOCKS_MOVED, 0) != 0)
		return datadir_path(data, DATADIR_BLOCKS_MOVED);
	moved = mem_must_printf("%s" MOVED, source);
	if (rename(source, moved) != 0)
		moved[strlen(source)] = '\0';
	return moved;
}

/* The new link shows that @target is a copy, which the node has not used since. */
static void reopen_copy(const struct datadir *data, const char *target)
{
	char *linked = block_dir_of_link(data->fd, DATADIR_BLOCKS_MOVED);
	char *part = mem_must_printf("%s" PART, target);
	struct stat own, copy;

	if (linked && strcmp(linked, target) == 0 && stat(target, &copy) == 0 &&
	    fstatat(data->fd, DATADIR_BLOCKS, &own, 0) == 0 &&
	    (own.st_dev != copy.st_dev || own.st_ino != copy.st_ino))
		(void)rename(target, part); /* else check_way() refuses */
	mem_free(part);
	mem_free(linked);
}

static int check_way(const struct datadir *data, const char *target, struct msg *m)
{
	struct stat own, blocks;

	if (datadir_has(data, target))
		return msg_set(m, ERR_EXISTS, "%s has other block files of this node: rename it",
			       target);
	if (unlinkat(data->fd, DATADIR_BLOCKS_MOVED, 0) != 0 && errno != ENOENT)
		return msg_set(m, ERR_EXISTS, "%s/%s is left from an earlier move: rename it",
			       data->path, DATADIR_BLOCKS_MOVED);
	if (fstat(data->fd, &own) != 0 ||
	    fstatat(data->fd, DATADIR_BLOCKS, &blocks, AT_SYMLINK_NOFOLLOW) != 0)
		return cannot("inspect", data->path, m);
	if (S_ISDIR(blocks.st_mode) && blocks.st_dev != own.st_dev)
		return msg_set(m, ERR_INVAL,
			       "%s/%s is a mount point: mount that disk elsewhere, "
			       "and link to it",
			       data->path, DATADIR_BLOCKS);
	return 0;
}

static int move_to(const struct datadir *data, const char *target, struct block_move *out,
		   struct msg *m)
{
	char *link = datadir_path(data, DATADIR_BLOCKS), source[PATH_MAX];
	int err;

	(void)mkdir(link, 0700); /* the node may have stored no block yet */
	err = realpath(link, source) ? 0 : cannot("follow", link, m);
	mem_free(link);
	if (err || strcmp(source, target) == 0)
		return err;
	reopen_copy(data, target);
	err = check_way(data, target, m);
	if (!err && (symlinkat(target, data->fd, DATADIR_BLOCKS_MOVED) != 0 || fsync(data->fd) != 0))
		err = cannot("link to", target, m);
	if (!err)
		err = copy_directory(source, target, &out->bytes, m);
	if (!err)
		err = switch_link(data, target, m);
	if (!err)
		out->old = set_aside(data, source);
	return err;
}

int block_move(const char *dir, const char *parent, struct block_move *out, struct msg *m)
{
	struct block_dir from = {0}, to = {0};
	struct datadir seen, data;
	int err = datadir_inspect(dir, &seen, m); /* an open would create it */

	datadir_close(&seen);
	if (!err)
		err = datadir_open(dir, 0, 0, 0, &data, m);
	if (err)
		return err;
	err = block_dir_choose(&data, parent, &to, m);
	if (!err)
		err = block_dir_open(&data, NULL, &from, m);
	if (!err)
		err = move_to(&data, to.path, out, m);
	block_dir_close(&from, &data);
	block_dir_close(&to, &data);
	datadir_close(&data);
	return err;
}
