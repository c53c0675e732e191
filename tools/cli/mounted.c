#include "tools/cli/mounted.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/address_list.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/mem.h"
#include "mount/control_protocol.h"
#include "mount/mount.h"
#include "mount/mount_row.h"
#include "mount/mount_type.h"

#define OPEN_NAME (O_PATH | O_NOFOLLOW | O_CLOEXEC)
#define LINKS_MAX 40u /* as in Linux */
#define ARRIVED	  (-1)

/* One name at a time: realpath() fails on a missing name, and takes minutes at a depth of 500. */
struct walk {
	enum mounted_links links;
	int fd;		      /* a directory, or a file that is a mount point */
	struct mount_row row; /* of `fd`; without a line if the kernel does not list it */
	bool was_inside, strays, for_key;
	int depth; /* of `fd` below the start */
	char *text;
	const char *rest; /* of `text`, from `fd` on */
	unsigned followed;
};

/* ---- mounts ---- */

/* An empty mask asks the mount's process nothing, and needs no permission. */
static unsigned mount_of(int fd)
{
	struct statx sx = {.stx_mnt_id = 0};

	(void)statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &sx);
	return (unsigned)sx.stx_mnt_id;
}

static void find_row(struct mount_row *row, unsigned id)
{
	struct mount_scan s = {0};

	while (mount_scan_next(&s) && s.row.id != id)
		continue;
	free(row->line);
	*row = s.row;
	row->id = id;
	s.row.line = NULL;
	mount_scan_release(&s);
}

static bool lies_on(int fd, long type)
{
	struct statfs fs;

	return fstatfs(fd, &fs) == 0 ? fs.f_type == type
				     : mount_errno_is_death(errno) && type == FUSE_SUPER_MAGIC;
}

/* ---- the walk; its steps return 0, ARRIVED or an errno ---- */

static int move_to(struct walk *w, int fd)
{
	unsigned id;

	if (fd < 0)
		return errno;
	if (w->fd >= 0)
		close(w->fd);
	w->fd = fd;
	id = mount_of(fd);
	if (id != w->row.id) {
		find_row(&w->row, id);
		w->strays |= w->was_inside;
	}
	w->was_inside |= w->row.paxfs;
	return 0;
}

static int follow(struct walk *w, const char *name, const char *behind)
{
	char target[PATH_MAX], *text;
	ssize_t n;

	if (++w->followed > LINKS_MAX)
		return ELOOP;
	if (!w->row.paxfs && lies_on(w->fd, PROC_SUPER_MAGIC)) { /* the text of its links may mislead */
		w->rest = behind;
		return move_to(w, openat(w->fd, name, O_PATH | O_CLOEXEC));
	}
	if (faccessat(w->fd, name, F_OK, AT_EACCESS) != 0 && errno == EACCES)
		return EACCES; /* fs.protected_symlinks */
	n = readlinkat(w->fd, name, target, sizeof(target));
	if (n <= 0)
		return n < 0 ? errno : ENOENT;
	text = mem_must_printf("%.*s%s", (int)n, target, behind);
	mem_free(w->text);
	w->rest = w->text = text;
	w->strays |= text[0] == '/';
	return text[0] == '/' ? move_to(w, open("/", OPEN_NAME)) : 0;
}

static int pass_other_than_dir(struct walk *w, const char *name, const char *behind)
{
	int fd = openat(w->fd, name, OPEN_NAME);
	struct stat st;

	if (fd < 0)
		return errno == ENOENT ? ARRIVED : errno;
	if (mount_of(fd) != w->row.id && !*behind) {
		w->rest = behind;
		return move_to(w, fd);
	}
	if (fstat(fd, &st) != 0)
		st.st_mode = 0;
	close(fd);
	if (w->links == MOUNTED_OPEN && S_ISLNK(st.st_mode))
		return follow(w, name, behind);
	if (w->row.paxfs && (!*behind || w->links == MOUNTED_AS_NAME))
		return ARRIVED;
	if (!S_ISLNK(st.st_mode))
		return ENOTDIR;
	return w->row.paxfs && w->links == MOUNTED_REFUSE ? EMLINK : follow(w, name, behind);
}

static int step(struct walk *w)
{
	char name[NAME_MAX + 1];
	size_t n;
	int fd;

	w->rest += strspn(w->rest, "/");
	n = strcspn(w->rest, "/");
	if (n == 0 || n > NAME_MAX)
		return n ? ENAMETOOLONG : ARRIVED;
	snprintf(name, sizeof(name), "%.*s", (int)n, w->rest);
	fd = openat(w->fd, name, OPEN_NAME | O_DIRECTORY);
	if (fd < 0 && errno == ENOTDIR)
		return pass_other_than_dir(w, name, w->rest + n);
	if (fd < 0)
		return errno == ENOENT ? ARRIVED : errno;
	w->rest += n;
	w->depth += strcmp(name, "..") == 0 ? -1 : strcmp(name, ".") != 0;
	w->strays |= w->depth < 0;
	return move_to(w, fd);
}

/* ---- from the walk's end to a key ---- */

/* Only the mount that has removed a directory tells the kernel. */
static bool is_removed(int fd)
{
	struct stat st;

	return fstat(fd, &st) == 0 ? st.st_nlink == 0 : errno == ESTALE || errno == ENOENT;
}

static const char *root_of(const struct walk *w)
{
	int n = 0;

	if (w->links == MOUNTED_INSPECT)
		(void)sscanf(w->row.root, "/%*[^/]/" CONTROL_VIEWS "/%*[^/]/" CONTROL_VIEW_ROOT "%n",
			     &n);
	return strcmp(w->row.root, "/") == 0 ? "" : w->row.root + n;
}

static int add_rest(struct buf *key, const char *rest)
{
	for (size_t n; (n = strcspn(rest += strspn(rest, "/"), "/")) > 0; rest += n) {
		if (n == 2 && strncmp(rest, "..", n) == 0)
			return ENOENT;
		if (n > 1 || rest[0] != '.') {
			buf_add_u8(key, '/');
			buf_add(key, rest, n);
		}
	}
	return 0;
}

/* Only the mount knows where the directory of -o subdir is now. @file: any of its files. */
static int add_subdir(struct buf *key, const char *file, struct mounted_path *p)
{
	char *value = mem_must_alloc(XATTR_SIZE_MAX + 1), *path;
	int error = getxattr(file, SUBDIR_XATTR, value, XATTR_SIZE_MAX) < 0 ? errno : 0;

	if (!error) {
		p->top = strtoull(value, &path, 10);
		p->top_len = strlen(path);
		buf_add(key, path, p->top_len);
	}
	mem_free(value);
	return error == ENODATA || error == EOPNOTSUPP ? 0 : error;
}

/* The name of fsname= must not pass for a host. It has no comma, and a mount of a lone host ends
 * its source with a slash. */
static char *source_of(const struct mount_row *row)
{
	char *source = mem_must_strdup(row->source), *slash = strchr(source, '/'), *list;

	if (slash && !slash[1])
		*slash = '\0';
	else if (!strpbrk(source, ",:"))
		return source;
	list = address_list_with_ports(source);
	mem_free(source);
	return list;
}

/* @root: the key of the mount point, whose path is @place. */
static char *literal_key(const char *typed, struct slice place, struct slice root)
{
	char cwd[PATH_MAX] = "", *full, *key = NULL;

	if (typed[0] != '/' && !getcwd(cwd, sizeof(cwd)))
		return NULL;
	typed += strncmp(typed, "./", 2) == 0 ? 2 : 0;
	full = mem_must_printf("%s%s%s", cwd, strlen(cwd) > 1 ? "/" : "", typed);
	if (strncmp(full, (const char *)place.p, place.len) == 0 &&
	    (full[place.len] == '/' || !full[place.len]))
		key = mem_must_printf("%.*s%s", (int)root.len, root.len ? (const char *)root.p : "",
				      full + place.len);
	mem_free(full);
	return key;
}

static int make_key(const struct walk *w, struct mounted_path *p)
{
	size_t place = strcmp(w->row.place, "/") == 0 ? 0 : strlen(w->row.place);
	const char *last = strrchr(p->typed, '/');
	char link[32], real[PATH_MAX];
	struct buf key = BUF_INIT;
	struct stat st;
	ssize_t n;
	int error;

	snprintf(link, sizeof(link), "/proc/self/fd/%d", w->fd);
	n = readlink(link, real, sizeof(real));
	if (n < 0 || fstat(w->fd, &st) != 0)
		return errno;
	if ((size_t)n < place || strncmp(real, w->row.place, place) != 0 || n == sizeof(real))
		return n == sizeof(real) ? ENAMETOOLONG : ESTALE;
	error = add_subdir(&key, link, p);
	if (!error && w->for_key && !mount_tree_of(link, &p->tree))
		error = errno == ENODATA || errno == EOPNOTSUPP ? 0 : errno;
	if (error)
		return error;
	p->strays = w->strays;
	buf_add_slice(&key, slice_str(root_of(w)));
	p->literal = literal_key(p->typed, slice_of(w->row.place, place), buf_slice(&key));
	buf_add(&key, real + place, n > 1 ? (size_t)n - place : 0);
	p->anchor_len = key.len;
	p->anchor_ino = st.st_ino;
	p->mount_id = w->row.id;
	error = add_rest(&key, w->rest);
	buf_add_u8(&key, 0);
	buf_must(&key);
	p->key = mem_must_strdup(key.len > 1 ? (const char *)key.data : "/");
	p->source = source_of(&w->row);
	p->wants_dir = last && (strcmp(last, "/") == 0 || strcmp(last, "/.") == 0);
	buf_release(&key);
	return error;
}

static int conclude(const struct walk *w, int error, struct mounted_path *p)
{
	const char *path = p->typed;
	int name = (int)strcspn(w->rest, "/");

	if (!w->row.line && lies_on(w->fd, FUSE_SUPER_MAGIC))
		return cli_error(CLI_FAILED, "%s: its mount is detached, or lies outside this root "
					     "directory or namespace", path);
	if (!w->row.paxfs && w->was_inside)
		return cli_error(CLI_USAGE, "\"%s\" leads into no mount of paxfs, but out of one", path);
	if (!w->row.paxfs) {
		p->key = mem_must_strdup(path);
		return CLI_OK;
	}
	if (error == EMLINK)
		return cli_error(CLI_FAILED,
				 "%s: %.*s is a symbolic link, which this command does not follow: name "
				 "the link's target, or end the path with the link",
				 path, name, w->rest);
	if (error == ENOTDIR)
		return cli_error(CLI_FAILED, "%s: %.*s is not a directory", path, name, w->rest);
	if (error == ARRIVED)
		error = make_key(w, p);
	if (mount_errno_is_death(error) && mounted_is_dead(w->row.place))
		return CLI_FAILED;
	return error ? cli_error(CLI_FAILED, "%s: %s", path, strerror(error)) : CLI_OK;
}

static void end_walk(struct walk *w)
{
	if (w->fd >= 0)
		close(w->fd);
	free(w->row.line);
	mem_free(w->text);
}

static int resolve(const char *path, enum mounted_links links, bool for_key,
		   struct mounted_path *out)
{
	struct walk w = {.links = links, .fd = -1, .rest = path, .for_key = for_key};
	bool relative = path[0] != '/';
	/* "." would need the right to search the directory. */
	int rc, error = move_to(&w, open(relative ? "/proc/self/cwd" : "/", O_PATH | O_CLOEXEC));

	*out = (struct mounted_path){.typed = path, .top = FS_ROOT_INO};
	if (error && relative)
		error = move_to(&w, open(".", OPEN_NAME));
	if (relative && (!for_key || w.row.paxfs) &&
	    (error ? error == ENOENT || error == ESTALE : is_removed(w.fd))) {
		rc = cli_error(CLI_FAILED, "%s: the working directory was removed; change into "
					   "another one, or give a full path", path);
	} else {
		while (!error)
			error = *path ? step(&w) : ENOENT;
		rc = conclude(&w, error, out);
	}
	end_walk(&w);
	return rc;
}

int mounted_resolve(const char *path, enum mounted_links links, struct mounted_path *out)
{
	return resolve(path, links, false, out);
}

/* The table does not list a detached mount, in which the working directory may lie. */
static bool may_meet_mount(const char *path)
{
	unsigned start = path[0] == '/' ? 0 : mount_of(AT_FDCWD);
	bool any = false, is_listed = start == 0;

	for (struct mount_scan s = {0}; mount_scan_next(&s);) {
		any |= s.row.paxfs;
		is_listed |= s.row.id == start;
	}
	return any || !is_listed;
}

int mounted_resolve_key(const char *path, enum mounted_links links, struct mounted_path *out)
{
	if (*path && may_meet_mount(path))
		return resolve(path, links, true, out);
	*out = (struct mounted_path){
		.typed = path, .key = mem_must_strdup(path), .top = FS_ROOT_INO};
	return CLI_OK;
}

static bool has_source(const struct mount_row *row, const char *source)
{
	char *own = row->paxfs ? source_of(row) : NULL;
	bool same = own && strcmp(own, source) == 0;

	mem_free(own);
	return same;
}

static bool is_mounted(const struct mounted_path *p)
{
	struct mount_row row = {0};
	bool found;

	find_row(&row, p->mount_id);
	found = has_source(&row, p->source);
	free(row.line);
	return found;
}

uint32_t mounted_table_sum(const struct mounted_path *p)
{
	struct mount_row own = {0};
	uint32_t sum = 0;

	find_row(&own, p->mount_id);
	for (struct mount_scan s = {0}; own.line && mount_scan_next(&s);)
		if (strncmp(s.row.place, own.place, strnlen(s.row.place, strlen(own.place))) == 0)
			sum = crc32c(sum, s.row.line, s.len);
	free(own.line);
	return sum;
}

int mounted_resolve_again(struct mounted_path *p)
{
	struct walk w = {.links = MOUNTED_INSPECT, .fd = -1, .rest = p->typed};
	int error = move_to(&w, open(*w.rest == '/' ? "/" : "/proc/self/cwd", O_PATH | O_CLOEXEC));
	struct mounted_path was = *p;

	p->key = p->source = p->literal = NULL;
	while (!error)
		error = step(&w);
	if (has_source(&w.row, was.source))
		error = error == ARRIVED ? make_key(&w, p) : error;
	else if (!w.was_inside && !is_mounted(&was))
		error = ENOTCONN;
	else
		error = !*w.rest || faccessat(w.fd, w.rest, F_OK, 0) == 0 ? EXDEV : ENOENT;
	end_walk(&w);
	mounted_release(&was);
	return error == ENOTDIR || error == ELOOP || error == ESTALE ? ENOENT : error;
}

void mounted_release(struct mounted_path *p)
{
	mem_free(p->key);
	mem_free(p->source);
	mem_free(p->literal);
}

/* ---- the store ---- */

void mounted_choose_store(const struct mounted_path *p, struct cli_client_options *o)
{
	static char *chosen;

	if (!p->source || o->endpoints)
		return;
	mem_free(chosen);
	o->endpoints = chosen = cli_resolve_list(p->source, &(struct msg){""});
}

static int find_anchor(struct fs *fs, const struct mounted_path *p, fs_ino *ino)
{
	struct fs_attr a = {.ino = FS_ROOT_INO};
	int err = 0;

	for (size_t at = 1, n; !err && at < p->anchor_len; at += n + 1) {
		n = strcspn(p->key + at, "/");
		err = fs_lookup(fs, a.ino, slice_of(p->key + at, n), &a);
	}
	*ino = a.ino;
	return err;
}

int mounted_verify(struct cli_session *s, const struct mounted_path *p)
{
	struct fs_backend backend;
	struct fs *own = NULL;
	fs_ino ino = 0;
	int err = 0;

	if (p->anchor_len == 0 || s->role < KV_ROLE_READER || s->keyring->trust.who.pass.mirror ||
	    s->keyring->trust.who.pass.tenancy.count)
		return CLI_OK;
	if (!s->fs) {
		fs_backend_kv(&backend, s->client, loop_env(s->loop), loop_fibers(s->loop));
		err = fs_open(&backend, &(struct fs_options){.observer = true}, &own, NULL);
	}
	if (!err)
		err = find_anchor(own ? own : s->fs, p, &ino);
	fs_close(own);
	return mounted_judge(s, p, err, ino);
}

int mounted_judge(struct cli_session *s, const struct mounted_path *p, int err, fs_ino ino)
{
	if (!err && fs_ino_shown(ino) != volume_strip(p->anchor_ino))
		err = ERR_NOT_FOUND;
	if (err != ERR_NOT_FOUND && err != ERR_NOT_DIR && err != ERR_STALE)
		return err ? cli_store_error(s, p->typed, err) : CLI_OK;
	return cli_error(CLI_FAILED,
			 "%s is not %s of the store: it was moved, or lies in a snapshot, a transaction "
			 "or another store; give its present path from the store's root",
			 p->typed, p->key);
}

char *mounted_here(void)
{
	struct mount_row row = {0};
	char *source;

	find_row(&row, mount_of(AT_FDCWD));
	source = row.paxfs ? source_of(&row) : NULL;
	free(row.line);
	return source;
}

bool mounted_is_dead(const char *path)
{
	struct msg m = {""};

	return mount_check_alive(path, &m) != 0 && cli_error(CLI_FAILED, "%s", m.text) != CLI_OK;
}
