/* Chooses errors that leave the kernel a name that is in use (README.md, "Errors that drop a name"). */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/fuse.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "mount/dentries/mount_dentries.h"
#include "mount/mount_row.h"
#include "mount/views/mount_views.h"

/* Each path in its lists has a zero byte in front, and a slash behind. */
struct name_search {
	struct mount_job job;
	_Atomic uint64_t steps;
	bool failed;
	struct buf paths;    /* from the root of this file system */
	struct buf unplaced; /* from another directory, as after a chroot */
	struct buf own_rows, namespaces;
};

struct own_row { /* a row of a mount table that shows this file system */
	unsigned id;
	char *root, *place; /* owned */
};

/* ---- on a thread ---- */

static void add_path(struct buf *list, const char *start, const char *rest)
{
	buf_add_u8(list, 0);
	buf_add_slice(list, slice_str(strcmp(start, "/") == 0 ? "" : start));
	buf_add_slice(list, slice_str(rest));
	buf_add_u8(list, '/');
	buf_must(list);
}

/* @path lies in the mount @id. */
static void add_place(struct name_search *s, uint64_t id, const char *path, bool in_doubt)
{
	const struct own_row *own = (const void *)s->own_rows.data;

	for (size_t i = 0; i < s->own_rows.len / sizeof(*own); i++) {
		size_t len = strlen(own[i].place);

		if (own[i].id != id)
			continue;
		in_doubt = true;
		if (strncmp(path, own[i].place, len) == 0 && (path[len] == '/' || !path[len])) {
			add_path(&s->paths, own[i].root, path + len);
			return;
		}
	}
	if (in_doubt)
		add_path(&s->unplaced, "", path);
}

/* A row may come before its parent. */
static void search_table(struct name_search *s, pid_t process)
{
	size_t before = s->own_rows.len;

	for (struct mount_scan t = {.pid = process}; mount_scan_next(&t); s->steps++) {
		struct own_row own = {.id = t.row.id};

		if (t.row.device != s->job.mount->device)
			continue;
		own.root = mem_must_strdup(t.row.root);
		own.place = mem_must_strdup(t.row.place);
		buf_add(&s->own_rows, &own, sizeof(own));
		buf_must(&s->own_rows);
		add_path(&s->paths, t.row.root, "");
	}
	for (struct mount_scan t = {.pid = process}; s->own_rows.len > before && mount_scan_next(&t);)
		add_place(s, t.row.parent, t.row.place, false);
}

static void search_link(struct name_search *s, pid_t process, const char *link)
{
	char path[PROC_PATH_SIZE], target[PATH_MAX] = "";
	struct statx sx;

	if (statx(AT_FDCWD, proc_path(path, process, link), AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC, 0,
		  &sx) == 0 &&
	    makedev(sx.stx_dev_major, sx.stx_dev_minor) == s->job.mount->device &&
	    readlink(path, target, sizeof(target) - 1) > 0)
		add_place(s, sx.stx_mnt_id, target, true);
}

static bool has_new_namespace(pid_t process, struct buf *seen)
{
	char path[PROC_PATH_SIZE], id[PROC_PATH_SIZE] = "";

	/* another user's table is still readable */
	if (readlink(proc_path(path, process, "ns/mnt"), id, sizeof(id) - 1) <= 0)
		return true;
	if (seen->len > 0 && memmem(seen->data, seen->len, id, strlen(id)))
		return false;
	buf_add_slice(seen, slice_str(id));
	return true;
}

static void search_processes(struct mount_job *job)
{
	struct name_search *s = container_of(job, struct name_search, job);
	struct proc_list all = proc_processes();

	s->failed = all.result != PROC_SEEN;
	for (; proc_list_next(&all); s->steps++) {
		if (has_new_namespace(all.number, &s->namespaces))
			search_table(s, all.number);
		search_link(s, all.number, "cwd");
		search_link(s, all.number, "exe");
	}
}

/* ---- in the request's fiber ---- */

static void release_search(struct mount_job *job)
{
	struct name_search *s = container_of(job, struct name_search, job);
	struct own_row *own = (void *)s->own_rows.data;

	for (size_t i = 0; i < s->own_rows.len / sizeof(*own); i++) {
		mem_free(own[i].root);
		mem_free(own[i].place);
	}
	buf_release(&s->own_rows);
	buf_release(&s->namespaces);
	buf_release(&s->paths);
	buf_release(&s->unplaced);
}

static bool await_search(struct mount_job *job)
{
	bool done;

	mount__job_join(job);
	done = mount__job_await(job, &container_of(job, struct name_search, job)->steps);
	mount__job_leave(job);
	return done;
}

/* Joins a search that follows the first @searches. All who come during one search share the next. */
static struct name_search *join_search(struct mount *mt, uint64_t searches)
{
	struct mount_dentries *all = mt->dentries;
	struct name_search *s;

	if (all->search && !await_search(all->search))
		return NULL;
	if (all->searches == searches) {
		if (all->search)
			mount__job_leave(all->search);
		s = mem_must_alloc(sizeof(*s));
		s->job.release = release_search;
		mount__job_start(mt->pools[MOUNT_POOL_SEARCHES], &s->job, search_processes);
		all->search = &s->job;
		all->searches++;
	}
	mount__job_join(all->search);
	return container_of(all->search, struct name_search, job);
}

static bool lists(const struct buf *list, struct slice part)
{
	return list->len > 0 && memmem(list->data, list->len, part.p, part.len);
}

/* Does a mount or a process use a path that contains @names, such as "a/b"? True in doubt. */
static bool names_in_use(struct mount *mt, bool from_root, const char *names, uint64_t after)
{
	struct name_search *s = join_search(mt, after);
	struct buf part = BUF_INIT;
	struct slice anywhere;
	bool found;

	if (!s)
		return true;
	add_path(&part, "", "");
	buf_add_slice(&part, slice_str(names));
	buf_add_u8(&part, '/');
	buf_must(&part);
	anywhere = slice_of(part.data + 1, part.len - 1);
	found = !await_search(&s->job) || s->failed || lists(&s->unplaced, anywhere) ||
		lists(&s->paths, from_root ? buf_slice(&part) : anywhere);
	buf_release(&part);
	mount__job_leave(&s->job);
	return found;
}

bool mount__entry_in_use(struct mount *mt, struct mount_name at, uint64_t after)
{
	const struct mount_dentry *parent = mount__dentry_find(mt, at.parent);
	char names[2 * (FS_NAME_MAX + 1)];

	if (parent && parent->key && !parent->former)
		snprintf(names, sizeof(names), "%s/%s", mount__dentry_name(parent->key).name, at.name);
	else
		snprintf(names, sizeof(names), "%s", at.name);
	return names_in_use(mt, at.parent == mt->top, names, after);
}

bool mount__name_in_use(const struct mount_request *r, const char *name)
{
	const struct fuse_in_header *h = r->buf.mem;
	uint64_t node = mount__slot_request(r->mount, r->slot)->nodeid;

	/* /proc shows neither this caller nor its mounts. The kernel keeps a view's names anyway. */
	return (h->pid == 0 && node < NODE_PRIVATE) ||
	       names_in_use(r->mount, h->opcode == FUSE_LOOKUP && node == FUSE_ROOT_ID, name,
			    r->mount->dentries->searches);
}

static int spare_in_lookup(const struct mount_request *r, const char *name, int errnum)
{
	static struct logger_limit limit;
	bool is_stale =
		errnum == ENOENT || errnum == ESTALE || errnum == ENOTDIR || errnum == ENAMETOOLONG;

	if (is_stale || errnum == EINTR || errnum == ENOMEM || strcmp(name, ".") == 0 ||
	    strcmp(name, "..") == 0 || !mount__name_in_use(r, name))
		return errnum;
	logger_write_limited(&limit, 1, LOG_WARN_,
			     "cannot look up " LOG_NAME " (%s). The program gets ENOMEM, because "
			     "that error keeps mounts and working directories below the name",
			     name, strerror(errnum));
	return ENOMEM;
}

/* Else the source was gone, although another mount may have brought the name back since. */
static bool may_lack_target(const struct mount_request *r)
{
	const struct fuse_in_header *h = r->buf.mem;
	const struct fuse_rename_in *in = (const void *)(h + 1);
	const struct fuse_rename2_in *in2 = (const void *)(h + 1);
	struct fs_attr dir;

	return (h->opcode == FUSE_RENAME2 && in2->flags & RENAME_EXCHANGE) ||
	       fs_getattr(r->mount->fs, in->newdir, &dir) != 0 || dir.nlink == 0;
}

/* ENOENT may be about the target's directory. After ESTALE, the kernel finds that out by a lookup. */
static int spare_in_rename(const struct mount_request *r, const char *name, int errnum)
{
	const struct fuse_in_header *h = r->buf.mem;
	struct fs_attr a;

	if (errnum == EINTR &&
	    (mount__name_in_use(r, name) || mount__name_in_use(r, name + strlen(name) + 1)))
		return EIO;
	if (errnum == ENOENT && !r->view &&
	    fs_lookup(r->mount->fs, h->nodeid, slice_str(name), &a) != ERR_NOT_FOUND &&
	    may_lack_target(r) && mount__name_in_use(r, name))
		return ESTALE;
	return errnum;
}

int mount__errno_sparing(const struct mount_request *r, int errnum)
{
	const struct fuse_in_header *h = r->buf.mem;
	const char *body = (const char *)(h + 1);

	if (errnum == 0 || r->mount->stopping)
		return errnum;
	switch (h->opcode) {
	case FUSE_LOOKUP: return spare_in_lookup(r, body, errnum);
	case FUSE_UNLINK:
	case FUSE_RMDIR: return errnum == EINTR && mount__name_in_use(r, body) ? EIO : errnum;
	case FUSE_RENAME: return spare_in_rename(r, body + sizeof(struct fuse_rename_in), errnum);
	case FUSE_RENAME2: return spare_in_rename(r, body + sizeof(struct fuse_rename2_in), errnum);
	default: return errnum;
	}
}
