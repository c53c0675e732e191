#include "tools/txn/mount_table.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/mem.h"
#include "mount/control_protocol.h"
#include "mount/mount_tree.h"
#include "tools/cli/cli.h"
#include "tools/cli/mounted.h"

#define VIEWS_PART "/" CONTROL_VIEWS "/"

int mount_table_read(struct mount_table *t)
{
	struct mount_scan s = {0};

	for (; mount_scan_next(&s); s.row.line = NULL) {
		t->rows = mem_must_realloc(t->rows, (t->count + 1) * sizeof(*t->rows));
		t->rows[t->count++] = s.row;
	}
	return s.error ? cli_error(CLI_FAILED, "/proc/self/mountinfo: %s", strerror(s.error)) : CLI_OK;
}

static const struct mount_row *row_at(const struct mount_table *t, const char *place)
{
	for (size_t i = t->count; i-- > 0;) /* the last one is on top */
		if (strcmp(t->rows[i].place, place) == 0)
			return &t->rows[i];
	return NULL;
}

/* A look into the mount may hang or fail, so the last component is resolved only if necessary. */
const struct mount_row *mount_table_at(const struct mount_table *t, const char *path)
{
	char *dir = mem_must_strdup(path), *base = mem_must_strdup(path), real[PATH_MAX];
	const struct mount_row *row = row_at(t, path);

	if (!row && realpath(dirname(dir), real)) {
		char *place = mem_must_printf("%s/%s", real[1] ? real : "", basename(base));

		row = row_at(t, place);
		mem_free(place);
	}
	if (!row && realpath(path, real))
		row = row_at(t, real);
	mem_free(dir);
	mem_free(base);
	return row && row->paxfs ? row : NULL;
}

void mount_table_release(struct mount_table *t)
{
	for (size_t i = 0; i < t->count; i++)
		free(t->rows[i].line);
	mem_free(t->rows);
	mem_free(t->control);
	*t = (struct mount_table){0};
}

/* Which mount holds @path? false with errno. The kernel is asked, because
 * prefixes of paths would be wrong where one mount hides another. An empty mask needs no permission
 * of that mount. */
static bool mount_id(const char *path, unsigned *id)
{
	struct statx sx;

	if (statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, 0, &sx) != 0)
		return false;
	errno = ENOSYS; /* before Linux 5.8 */
	*id = (unsigned)sx.stx_mnt_id;
	return sx.stx_mask & STATX_MNT_ID;
}

bool mount_row_is_visible(const struct mount_row *r)
{
	unsigned id;

	return mount_id(r->place, &id) && id == r->id;
}

const struct mount_row *mount_table_parent(const struct mount_table *t, const struct mount_row *r)
{
	for (const struct mount_row *p = t->rows; p < t->rows + t->count; p++)
		if (p->id == r->parent && p != r)
			return p;
	return NULL;
}

const char *path_below(const char *path, const char *dir)
{
	size_t n = strcmp(dir, "/") == 0 ? 0 : strlen(dir);

	if (strncmp(path, dir, n) != 0 || (path[n] != '/' && path[n] != '\0'))
		return NULL;
	return strcmp(path + n, "/") == 0 ? "" : path + n;
}

/* Only the root of the file system has the control directory. A writable mount of it is best. */
static const struct mount_row *whole_mount(const struct mount_table *t)
{
	const struct mount_row *best = NULL;

	if (strcmp(t->used->root, "/") == 0)
		return t->used;
	for (const struct mount_row *r = t->rows; r < t->rows + t->count; r++)
		if (r->device == t->used->device && strcmp(r->root, "/") == 0 &&
		    (!best || (best->flags & ST_RDONLY)) && mount_row_is_visible(r))
			best = r;
	return best;
}

static int tell_failure(const char *path, const char *name)
{
	int why = errno;

	return mounted_is_dead(path) ? CLI_FAILED
				     : cli_error(CLI_FAILED, "%s: %s", name, strerror(why));
}

static int find_control(struct mount_table *t)
{
	const struct mount_row *whole = whole_mount(t);
	char name[NAME_MAX + 1];
	ssize_t n;

	if (!whole && mount_row_shows_view(t->used))
		return cli_error(CLI_FAILED,
				 "%s is in a transaction already: transactions do not nest, so "
				 "run `paxfs txn` outside it",
				 t->used->place);
	if (!whole)
		return cli_error(CLI_FAILED,
				 "%s shows only the directory %s of a paxfs mount; a transaction "
				 "needs the whole mount to be visible, too",
				 t->used->place, t->used->root);
	n = getxattr(whole->place, CONTROL_XATTR, name, sizeof(name) - 1);
	if (n < 0)
		return tell_failure(whole->place, whole->place);
	t->whole = whole;
	t->control = mem_must_printf("%s/%.*s", path_below(whole->place, "/"), (int)n, name);
	return CLI_OK;
}

static const struct mount_row *paxfs_row(const struct mount_table *t, unsigned id)
{
	for (const struct mount_row *r = t->rows; r < t->rows + t->count; r++)
		if (r->id == id && r->paxfs)
			return r;
	return NULL;
}

int mount_table_find(struct mount_table *t, const char *path)
{
	const char *at = path ? path : ".";
	const char *rest = NULL;
	char real[PATH_MAX];
	unsigned id;
	int rc = mount_table_read(t);

	if (rc)
		return rc;
	if (!mount_id(at, &id))
		return tell_failure(at, path ? path : "the working directory");
	t->used = paxfs_row(t, id);
	if (!t->used && path)
		return cli_error(CLI_FAILED, "%s is not in a paxfs mount", path);
	if (!t->used)
		return cli_error(CLI_FAILED, "the working directory is not in a paxfs mount; "
					     "change into one, or name one with --mount MNT");
	rc = find_control(t);
	if (rc)
		return rc;
	if (path ? realpath(path, real) : getcwd(real, sizeof(real)))
		rest = path_below(real, t->control);
	t->in_view = rest && !path_below(rest, "/" CONTROL_SNAPSHOTS);
	return CLI_OK;
}

/* The mount point of @path, if "/CONTROL" and then @views follow it there. Owned. */
static char *mount_before(const struct mount_table *t, const char *path, const char *views)
{
	const char *slash = memrchr(path, '/', (size_t)(views - path));
	char *dir = mem_must_printf("%.*s.", slash ? (int)(slash - path) + 1 : 0, path);
	char *real = realpath(dir, NULL), *found = NULL;

	for (const struct mount_row *r = t->rows; r < t->rows + t->count && !found; r++)
		if (r->paxfs && real && strcmp(r->place, real) == 0)
			found = mem_must_strdup(real);
	free(real);
	mem_free(dir);
	return found;
}

int mount_table_find_view(struct mount_table *t, const char *path, char **id)
{
	char real[PATH_MAX], *mount = NULL, *named;
	/* A view that is doomed or has ended cannot be resolved. */
	const char *text =
		realpath(path, real) || (strcmp(path, ".") == 0 && getcwd(real, PATH_MAX)) ? real
											   : path;
	const char *views = text, *name;
	int rc = mount_table_read(t);

	while (!rc && !mount && *views && (views = strstr(views + 1, VIEWS_PART)) != NULL)
		mount = mount_before(t, text, views);
	mount_table_release(t);
	if (rc || (!mount && mounted_is_dead(path)))
		return CLI_FAILED;
	rc = mount ? mount_table_find(t, mount) : CLI_OK;
	if (!rc && mount) {
		name = (const char *)memrchr(text, '/', (size_t)(views - text));
		name = name ? name + 1 : text;
		named = mem_must_printf("%s/%.*s", path_below(mount, "/"), (int)(views - name),
					name);
		views += strlen(VIEWS_PART);
		if (strcmp(named, t->control) == 0)
			*id = mem_must_printf("%.*s", (int)strcspn(views, "/"), views);
		mem_free(named);
	}
	mem_free(mount);
	if (!rc && !*id)
		return cli_error(CLI_FAILED,
				 "\"%s\" is not a transaction: give the directory that `paxfs txn "
				 "begin` printed, or an id of `paxfs txn ls`",
				 path);
	return rc;
}

char *mount_table_view_path(const struct mount_table *t, const struct mount_row *r, const char *id)
{
	return mem_must_printf("%s" VIEWS_PART "%s/" CONTROL_VIEW_ROOT "%s", t->control, id,
			       strcmp(r->root, "/") == 0 ? "" : r->root);
}

static bool inode_number(int dir, const char *path, uint64_t *ino)
{
	struct statx sx;

	if (statx(dir, path, AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_INO, &sx) != 0)
		return false;
	*ino = sx.stx_ino;
	return true;
}

/* The kernel does not learn of renames by other mounts. A symlink could lead out of the view. */
int mount_table_open_source(const struct mount_table *t, const struct mount_row *r, const char *id)
{
	char *path = id ? mount_table_view_path(t, r, id)
			: mem_must_printf("%s%s", path_below(t->whole->place, "/"), r->root);
	char *real = realpath(path, NULL);
	int why = real || errno == ENOTDIR ? ENOENT : errno, fd = -1;
	uint64_t shown, found;

	if (real && path_below(path, real) && !*path_below(path, real))
		fd = open(path, O_PATH | O_NOFOLLOW | O_CLOEXEC);
	if (fd >= 0 && !(inode_number(AT_FDCWD, r->place, &shown) && inode_number(fd, "", &found) &&
			 shown == found)) {
		close(fd);
		fd = -1;
	}
	free(real);
	mem_free(path);
	errno = why;
	return fd;
}

int mount_table_tell_source(const struct mount_row *r, const char *consequence)
{
	if (errno == ENOENT)
		return cli_error(CLI_FAILED,
				 "the source of the bind mount on %s was moved, replaced or deleted, "
				 "so %s; bind it again",
				 r->place, consequence);
	return cli_error(CLI_FAILED, "cannot reach the source of the mount on %s (%s), so %s",
			 r->place, strerror(errno), consequence);
}
