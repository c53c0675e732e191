/* Chooses errors that leave the kernel a name that is in use (README.md, "Errors that drop a name"). */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/fuse.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "mount/dentries/mount_dentries.h"
#include "mount/mount_row.h"
#include "mount/views/mount_views.h"

#define SEARCH_NS      (5 * NS_PER_S) /* /proc waits for a process in exec, which may wait for us */
#define PROC_PATH_SIZE 48u

struct name_search {
	struct mount_job job;
	bool in_root; /* the name is known to lie in the mount's root */
	bool found;
	char name[];
};

struct own_row { /* a row of a mount table that shows this file system */
	unsigned id;
	size_t place_len;
};

/* ---- on a thread ---- */

static bool has_component(const char *path, const char *name)
{
	for (size_t len; (len = strcspn(path += strspn(path, "/"), "/")) > 0; path += len)
		if (slice_eq(slice_of(path, len), slice_str(name)))
			return true;
	return false;
}

/* @path starts at the root of a mount of this file system. */
static bool leads_through(const struct name_search *s, const char *path)
{
	path += strspn(path, "/");
	return s->in_root ? slice_eq(slice_of(path, strcspn(path, "/")), slice_str(s->name))
			  : has_component(path, s->name);
}

/* The place of @row inside this file system; "" if it is mounted elsewhere. */
static const char *place_inside(const struct buf *own_rows, const struct mount_row *row)
{
	const struct own_row *own = (const void *)own_rows->data;

	for (size_t i = 0; i < own_rows->len / sizeof(*own); i++)
		if (own[i].id == row->parent)
			return row->place + strnlen(row->place, own[i].place_len);
	return "";
}

/* A row may come before its parent. */
static void search_table(struct name_search *s, pid_t process)
{
	struct buf own_rows = BUF_INIT;

	for (struct mount_scan t = {.pid = process}; mount_scan_next(&t);) {
		struct own_row own = {t.row.id, strlen(t.row.place)};

		if (t.row.device != s->job.mount->device)
			continue;
		buf_add(&own_rows, &own, sizeof(own));
		s->found |= leads_through(s, t.row.root);
	}
	buf_must(&own_rows);
	for (struct mount_scan t = {.pid = process}; own_rows.len > 0 && mount_scan_next(&t);)
		s->found |= leads_through(s, place_inside(&own_rows, &t.row));
	buf_release(&own_rows);
}

/* The part of @target below its mount point; NULL in doubt, as after a chroot. */
static const char *below_mount_point(pid_t process, const char *link, const char *target)
{
	const char *below = NULL;
	struct statx sx;

	if (statx(AT_FDCWD, link, AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC, 0, &sx) != 0)
		return NULL;
	for (struct mount_scan t = {.pid = process}; mount_scan_next(&t);) {
		size_t len = strlen(t.row.place);

		if (t.row.id == sx.stx_mnt_id && strncmp(target, t.row.place, len) == 0 &&
		    (target[len] == '/' || target[len] == '\0'))
			below = target + len;
	}
	return below;
}

static void search_link(struct name_search *s, pid_t process, const char *link)
{
	char path[PROC_PATH_SIZE], target[PATH_MAX] = "";
	const char *below;

	snprintf(path, sizeof(path), "/proc/%d/%s", process, link);
	if (readlink(path, target, sizeof(target) - 1) <= 0 || !has_component(target, s->name) ||
	    !mount__is_at(s->job.mount, AT_FDCWD, path))
		return;
	below = below_mount_point(process, path, target);
	s->found |= !below || leads_through(s, below);
}

static bool has_new_namespace(pid_t process, struct buf *seen)
{
	char path[PROC_PATH_SIZE], id[PROC_PATH_SIZE] = "";

	snprintf(path, sizeof(path), "/proc/%d/ns/mnt", process);
	if (readlink(path, id, sizeof(id) - 1) <= 0) /* another user's table is still readable */
		return true;
	if (seen->len > 0 && memmem(seen->data, seen->len, id, strlen(id)))
		return false;
	buf_add_slice(seen, slice_str(id));
	return true;
}

static void search_processes(struct mount_job *job)
{
	struct name_search *s = container_of(job, struct name_search, job);
	DIR *proc = opendir("/proc");
	struct buf seen = BUF_INIT;
	const struct dirent *e;

	s->found = !proc;
	if (!proc)
		return;
	while (!s->found && (e = readdir(proc)) != NULL) {
		pid_t process = (pid_t)strtol(e->d_name, NULL, 10);

		if (process == 0)
			continue;
		if (has_new_namespace(process, &seen))
			search_table(s, process);
		search_link(s, process, "cwd");
		search_link(s, process, "exe");
	}
	closedir(proc);
	buf_release(&seen);
}

/* ---- in the request's fiber ---- */

bool mount__name_in_use(const struct mount_request *r, const char *name)
{
	const struct fuse_in_header *h = r->buf.mem;
	uint64_t node = mount__slot_request(r->mount, r->slot)->nodeid;
	struct name_search *s;
	bool found;

	/* /proc shows neither this caller nor its mounts. The kernel keeps a view's names anyway. */
	if (h->pid == 0 && node < NODE_PRIVATE)
		return true;
	s = mem_must_alloc(sizeof(*s) + strlen(name) + 1);
	memcpy(s->name, name, strlen(name) + 1);
	s->in_root = h->opcode == FUSE_LOOKUP && node == FUSE_ROOT_ID;
	mount__job_start(r->mount->pools[MOUNT_POOL_SEARCHES], &s->job, search_processes);
	fiber_interrupt_clear(); /* the request has given up already */
	found = !mount__job_wait(&s->job, SEARCH_NS) || s->found;
	mount__job_leave(&s->job);
	return found;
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
