/* Restores into a local directory (README.md, "Local directories"). Functions without a message
 * return 0 or an errno. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/u64.h"
#include "tools/backup/archive_files.h"
#include "tools/backup/backup_internal.h"

#define OPEN_DIR    (O_RDONLY | O_DIRECTORY | O_CLOEXEC)
#define NUMBER_SIZE 17u
#define PATH_SHOWN  250 /* bytes, so that the reason fits into the message */

struct level { /* a directory that waits for its attributes */
	struct level *up;
	struct stat st;
	struct fs_tree_entry e; /* has only path, depth, attr and xattrs */
	struct buf bytes, xattrs;
};

struct unpacker {
	const struct backup_local *to;
	int top, marker, dir; /* `dir` is that of `level`, or the top */
	struct level *level;
	bool resumes, inexact;
	uint64_t stripped;
	struct buf found;
};

static int error_of(int result)
{
	return result < 0 ? errno : 0;
}

static int explain(int error, const char *path, struct msg *m)
{
	if (!error)
		return 0;
	return msg_set(m, error == EEXIST ? ERR_EXISTS : ERR_IO, "%.*s: %s", PATH_SHOWN, path,
		       error == EEXIST ? err_text(ERR_EXISTS) : strerror(error));
}

static const char *last_name(const char *path)
{
	const char *slash = strrchr(path, '/');

	return slash ? slash + 1 : path;
}

static bool is_same(const struct stat *a, const struct stat *b)
{
	return a->st_dev == b->st_dev && a->st_ino == b->st_ino;
}

/* ---- attributes ---- */

static bool is_refused(struct unpacker *u, const struct fs_tree_entry *e, const char *what,
		       int error)
{
	if (error)
		u->to->refused(u->to->ctx, *e->path ? e->path : ".", what, error);
	u->inexact |= error != 0;
	return error != 0;
}

/* Backwards, because user.* needs the write permission that an ACL may take away. */
static void set_xattrs(struct unpacker *u, const char *name, const struct fs_tree_entry *e)
{
	char path[32 + FS_NAME_MAX], key[FS_XATTR_NAME_MAX + 1];

	for (uint32_t i = e->xattr_count; i-- > 0;) {
		const struct fs_tree_xattr *x = &e->xattrs[i];

		snprintf(path, sizeof(path), "/proc/self/fd/%d/%s", u->dir, name);
		snprintf(key, sizeof(key), "%.*s", (int)x->name.len, x->name.p);
		(void)is_refused(u, e, key,
				 error_of(lsetxattr(path, key, x->value.p, x->value.len, 0)));
	}
}

static void set_attributes(struct unpacker *u, const char *name, const struct fs_tree_entry *e)
{
	const struct fs_attr *a = &e->attr;
	const struct timespec times[] = {fs_time_split(a->atime_ns), fs_time_split(a->mtime_ns)};
	uint32_t mode = a->mode & 07777;

	if (is_refused(u, e, "the owner",
		       error_of(fchownat(u->dir, name, a->uid, a->gid, AT_SYMLINK_NOFOLLOW))))
		mode &= ~(uint32_t)(S_ISUID | S_ISGID);
	(void)is_refused(u, e, "the times",
			 error_of(utimensat(u->dir, name, times, AT_SYMLINK_NOFOLLOW)));
	set_xattrs(u, name, e);
	if (u->inexact && strcmp(name, ".") == 0)
		mode = 0700;
	if (!S_ISLNK(a->mode))
		(void)is_refused(u, e, "the mode", error_of(fchmodat(u->dir, name, mode, 0)));
}

static void remove_acls(int dir)
{
	(void)fremovexattr(dir, "system.posix_acl_default");
	(void)fremovexattr(dir, "system.posix_acl_access");
}

/* ---- directories ---- */

static struct slice keep(struct buf *b, struct slice s)
{
	buf_add_slice(b, s);
	return slice_of(b->data + b->len - s.len, s.len);
}

static int push(struct unpacker *u, const struct fs_tree_entry *e)
{
	struct slice path = slice_of(e->path, strlen(e->path) + 1);
	struct level *l = mem_must_alloc(sizeof(*l));
	size_t len = path.len;

	l->up = u->level;
	u->level = l;
	for (uint32_t i = 0; i < e->xattr_count; i++)
		len += e->xattrs[i].name.len + e->xattrs[i].value.len;
	if (buf_reserve(&l->bytes, len))
		return ENOMEM;
	for (uint32_t i = 0; i < e->xattr_count; i++) {
		struct fs_tree_xattr x = {.name = keep(&l->bytes, e->xattrs[i].name)};

		x.value = keep(&l->bytes, e->xattrs[i].value);
		buf_add(&l->xattrs, &x, sizeof(x));
	}
	path = keep(&l->bytes, path);
	l->e = (struct fs_tree_entry){.path = (const char *)path.p,
				      .depth = e->depth,
				      .attr = e->attr,
				      .xattrs = (void *)l->xattrs.data,
				      .xattr_count = e->xattr_count};
	return buf_ok(&l->xattrs) ? error_of(fstat(u->dir, &l->st)) : ENOMEM;
}

static void pop(struct unpacker *u)
{
	struct level *l = u->level;

	u->level = l->up;
	buf_release(&l->bytes);
	buf_release(&l->xattrs);
	mem_free(l);
}

static int go_to(struct unpacker *u, const char *name)
{
	int fd = openat(u->dir, name, OPEN_DIR | O_NOFOLLOW);

	if (fd < 0)
		return errno;
	close(u->dir);
	u->dir = fd;
	return 0;
}

/* Finishes the directories from @depth on, but never the top. */
static int leave(struct unpacker *u, uint32_t depth, struct msg *m)
{
	while (u->level && u->level->up && u->level->e.depth >= depth) {
		const struct fs_tree_entry *e = &u->level->e;
		int error = go_to(u, "..");
		struct stat st;

		if (error)
			return explain(error, e->path, m);
		if (fstat(u->dir, &st) != 0 || !is_same(&st, &u->level->up->st))
			return msg_set(m, ERR_IO, "%.*s was moved meanwhile", PATH_SHOWN, e->path);
		set_attributes(u, last_name(e->path), e);
		pop(u);
	}
	return 0;
}

static int make_dir(struct unpacker *u, const char *name, const struct fs_tree_entry *e, bool found)
{
	int error = error_of(found ? fchmodat(u->dir, name, 0700, 0) : mkdirat(u->dir, name, 0700));

	if (!error)
		error = go_to(u, name);
	if (!error && found)
		remove_acls(u->dir);
	return error ? error : push(u, e);
}

/* ---- other entries ---- */

/* Writes only behind @size. The bytes before it must be equal. */
static int put_piece(struct unpacker *u, int fd, uint64_t size, uint64_t offset, struct slice data)
{
	size_t had = size > offset ? u64_min(size - offset, data.len) : 0;

	if (had > 0) {
		ssize_t n;

		if (buf_reserve(&u->found, had))
			return ENOMEM;
		n = pread(fd, u->found.data, had, (off_t)offset);
		if (n != (ssize_t)had || memcmp(u->found.data, data.p, had) != 0)
			return n < 0 ? errno : EEXIST;
	}
	if (lseek(fd, (off_t)(offset + had), SEEK_SET) < 0)
		return errno;
	return backup_write_all(fd, data.p + had, data.len - had);
}

/* The backup has a hole from @at to @end, so the file must have only zeros there. */
static int check_hole(int fd, uint64_t at, uint64_t end)
{
	static const uint8_t zeros[4096];
	uint8_t found[sizeof(zeros)];

	while (at < end) {
		off_t data = lseek(fd, (off_t)at, SEEK_DATA);
		ssize_t n;

		if (data < 0)
			return errno == ENXIO ? 0 : errno;
		at = (uint64_t)data;
		if (at >= end)
			break;
		n = pread(fd, found, u64_min(end - at, sizeof(found)), data);
		if (n <= 0 || memcmp(found, zeros, (size_t)n) != 0)
			return n < 0 ? errno : EEXIST;
		at += (size_t)n;
	}
	return 0;
}

static int open_file(const struct unpacker *u, const char *name, const struct stat *found)
{
	int flags = O_RDWR | O_NOFOLLOW | O_CLOEXEC | (found ? 0 : O_CREAT | O_EXCL);
	int fd = openat(u->dir, name, flags, 0600);

	if (fd < 0 && errno == EACCES && found &&
	    fchmodat(u->dir, name, (found->st_mode & 0777) | 0600, 0) == 0)
		fd = openat(u->dir, name, flags, 0600);
	return fd;
}

static int make_file(struct unpacker *u, const struct fs_tree_entry *e, const struct stat *found,
		     fs_tree_read_fn *pull, void *source, struct msg *m)
{
	uint64_t offset, size = found ? (uint64_t)found->st_size : 0, end = 0;
	int err = 0, fd = open_file(u, last_name(e->path), found);
	struct slice data;

	if (fd < 0)
		return explain(errno, e->path, m);
	while (!err && (err = pull(source, &offset, &data, m)) == 0 && data.len > 0) {
		int error = check_hole(fd, end, u64_min(offset, size));

		err = explain(error ? error : put_piece(u, fd, size, offset, data), e->path, m);
		end = offset + data.len;
	}
	if (!err)
		err = explain(check_hole(fd, end, size), e->path, m);
	if (!err && u64_max(end, size) < e->attr.size)
		err = explain(error_of(ftruncate(fd, (off_t)e->attr.size)), e->path, m);
	return close(fd) != 0 && !err ? explain(errno, e->path, m) : err;
}

static int make_special(const struct unpacker *u, const char *name, const struct fs_tree_entry *e)
{
	char target[FS_SYMLINK_MAX + 1];

	if (!S_ISLNK(e->attr.mode))
		return error_of(
			mknodat(u->dir, name, (e->attr.mode & S_IFMT) | 0600, e->attr.rdev));
	snprintf(target, sizeof(target), "%.*s", (int)e->target.len, e->target.p);
	return error_of(symlinkat(target, u->dir, name));
}

/* Can an earlier run have left @st for @e? @number names the inode in the marker. */
static bool is_own(const struct unpacker *u, const struct fs_tree_entry *e, const char *number,
		   const struct stat *st)
{
	char target[FS_SYMLINK_MAX + 1];
	struct stat first;
	bool is_first =
		fstatat(u->marker, number, &first, AT_SYMLINK_NOFOLLOW) == 0 && is_same(&first, st);
	ssize_t n;

	if ((st->st_mode ^ e->attr.mode) & S_IFMT)
		return false;
	if (e->link || S_ISDIR(st->st_mode))
		return is_first || !e->link;
	/* Its other name may lie outside. But a run that has begun to empty the marker was
	 * complete. */
	if (st->st_nlink > 1 && !is_first &&
	    (e->attr.nlink < 2 || (uint64_t)st->st_size != e->attr.size ||
	     fs_time_of(st->st_mtim) != e->attr.mtime_ns))
		return false;
	if (!S_ISLNK(st->st_mode))
		return (uint64_t)st->st_size <= e->attr.size && st->st_rdev == e->attr.rdev;
	n = readlinkat(u->dir, last_name(e->path), target, sizeof(target));
	return n >= 0 && slice_eq(slice_of(target, (size_t)n), e->target);
}

static int make_entry(void *ctx, const struct fs_tree_entry *e, fs_tree_read_fn *pull, void *source,
		      struct msg *m)
{
	const char *name = last_name(e->path);
	struct unpacker *u = ctx;
	uint32_t mode = e->attr.mode;
	int error = 0, err = leave(u, e->depth, m);
	char number[NUMBER_SIZE];
	struct stat st;
	bool found;

	if (err || (S_ISDIR(mode) && e->link))
		return err ? err : explain(EINVAL, e->path, m);
	if (S_ISDIR(mode) && e->depth == 0)
		return explain(push(u, e), u->to->dir, m);
	snprintf(number, sizeof(number), "%" PRIx64, e->attr.ino);
	found = u->resumes && fstatat(u->dir, name, &st, AT_SYMLINK_NOFOLLOW) == 0;
	if (found && !is_own(u, e, number, &st))
		return explain(EEXIST, e->path, m);
	if (S_ISDIR(mode))
		return explain(make_dir(u, name, e, found), e->path, m);
	if (S_ISREG(mode) && !e->link)
		err = make_file(u, e, found ? &st : NULL, pull, source, m);
	else if (!found)
		error = e->link ? error_of(linkat(u->marker, number, u->dir, name, 0))
				: make_special(u, name, e);
	if ((S_ISCHR(mode) || S_ISBLK(mode)) && error == (e->link ? ENOENT : EPERM) &&
	    is_refused(u, e, "the device", EPERM))
		return 0;
	if (err || error || e->link)
		return err ? err : explain(error, e->path, m);
	set_attributes(u, name, e);
	if (e->attr.nlink < 2)
		return 0;
	(void)unlinkat(u->marker, number, 0);
	return explain(error_of(linkat(u->dir, name, u->marker, number, 0)), e->path, m);
}

static int make_harmless(void *ctx, const struct fs_tree_entry *e, fs_tree_read_fn *pull,
			 void *source, struct msg *m)
{
	struct unpacker *u = ctx;
	struct fs_tree_entry plain = *e;
	struct buf kept = BUF_INIT;
	int err;

	if (e->untrusted && fs_tree_has_privileges(e)) {
		plain = fs_tree_without_privileges(e, &kept);
		u->stripped++;
	}
	err = make_entry(u, &plain, pull, source, m);
	buf_release(&kept);
	return err;
}

/* ---- the top ---- */

static DIR *open_listing(int dir)
{
	int fd = openat(dir, ".", OPEN_DIR);
	DIR *d = fd < 0 ? NULL : fdopendir(fd);

	if (!d && fd >= 0)
		close(fd);
	return d;
}

static const char *next_name(DIR *d)
{
	for (const struct dirent *e; (e = readdir(d)) != NULL;)
		if (strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0)
			return e->d_name;
	return NULL;
}

/* Whoever can write to @top can give the marker's name to any directory in it. */
static bool has_marker(int top, const char *marker)
{
	struct stat st;

	if (fstat(top, &st) != 0 || st.st_uid != geteuid() || st.st_mode & 022)
		return false;
	return fstatat(top, marker, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISDIR(st.st_mode) &&
	       st.st_uid == geteuid();
}

static int check_top(int top, const char *dir, const char *marker, struct msg *m)
{
	int err = 0;
	DIR *d;

	if (flock(top, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK)
		return msg_set(m, ERR_NOT_EMPTY, "another restore into %s is running", dir);
	if (has_marker(top, marker))
		return 0;
	d = open_listing(top);
	if (!d)
		return explain(errno, dir, m);
	for (const char *name; (name = next_name(d)) != NULL;) {
		if (!err)
			err = msg_set(m, ERR_NOT_EMPTY,
				      "%s is not empty: name a new directory with --local", dir);
		if (strcmp(name, marker) == 0)
			msg_add(m, ". Its marker does not count, because another user owns it or "
				   "can write to the directory");
		else
			backup_explain_marker(slice_str(name), m);
	}
	closedir(d);
	return err;
}

int backup_local_check(const struct backup_selection *s, const char *dir, struct msg *m)
{
	int err, top = open(dir, OPEN_DIR);

	if (top < 0)
		return errno == ENOENT ? 0 : explain(errno, dir, m);
	err = check_top(top, dir, s->marker, m);
	close(top);
	return err;
}

static int begin(struct unpacker *u, const char *marker, struct msg *m)
{
	const char *dir = u->to->dir;
	int err;

	if (mkdir(dir, 0700) == 0 || errno == EEXIST)
		u->top = open(dir, OPEN_DIR);
	if (u->top < 0)
		return msg_set(m, ERR_IO, "cannot create %s: %s", dir, strerror(errno));
	err = check_top(u->top, dir, marker, m);
	if (err)
		return err;
	u->resumes = has_marker(u->top, marker);
	if (fchown(u->top, geteuid(), (gid_t)-1) != 0 || fchmod(u->top, 0700) != 0)
		return msg_set(m, ERR_IO, "cannot make %s private: %s", dir, strerror(errno));
	remove_acls(u->top);
	if (u->resumes || mkdirat(u->top, marker, 0700) == 0)
		u->marker = openat(u->top, marker, OPEN_DIR | O_NOFOLLOW);
	if (u->marker >= 0 && fsync(u->top) == 0)
		u->dir = openat(u->top, ".", OPEN_DIR);
	return explain(error_of(u->dir), dir, m);
}

static int finish(struct unpacker *u, const char *marker)
{
	DIR *d = syncfs(u->top) == 0 ? open_listing(u->marker) : NULL;
	int error = 0;

	if (!d)
		return errno;
	for (const char *name; !error && (name = next_name(d)) != NULL;)
		error = error_of(unlinkat(u->marker, name, 0));
	closedir(d);
	if (!error)
		error = error_of(unlinkat(u->top, marker, AT_REMOVEDIR));
	if (!error && u->level)
		set_attributes(u, ".", &u->level->e);
	return error ? error : error_of(fsync(u->top));
}

static void close_if_open(int fd)
{
	if (fd >= 0)
		close(fd);
}

int backup_local_restore(struct backup_selection *s, const struct backup_local *to, struct msg *m)
{
	struct unpacker u = {.to = to, .top = -1, .marker = -1, .dir = -1};
	int err = begin(&u, s->marker, m);

	s->resumed = u.resumes;
	if (!err)
		err = backup_each(s, make_harmless, &u, m);
	s->stripped = u.stripped;
	if (!err)
		err = leave(&u, 0, m);
	if (!err)
		err = explain(finish(&u, s->marker), to->dir, m);
	while (u.level)
		pop(&u);
	close_if_open(u.dir);
	close_if_open(u.marker);
	close_if_open(u.top);
	buf_release(&u.found);
	return err;
}
