#include "tools/txn/enter.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/capability.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#undef BLOCK_SIZE /* of sys/mount.h; base/limits.h has ours */
#include "base/mem.h"
#include "tools/cli/cli.h"

/* A mount point that gets something on top: the view, or again the mount that the view hides. */
struct cover {
	const struct mount_row *row;
	bool view;
	int source;
};

static int cannot(const char *what, const char *path)
{
	return cli_error(CLI_FAILED,
			 "cannot %s%s: %s; the command did not run. `paxfs txn begin` needs no "
			 "namespace",
			 what, path, strerror(errno));
}

static bool write_file(const char *path, const char *text)
{
	int fd = open(path, O_WRONLY | O_CLOEXEC);

	return fd >= 0 && write(fd, text, strlen(text)) > 0 && close(fd) == 0;
}

static bool map_to_itself(const char *path, unsigned id)
{
	char line[32];

	snprintf(line, sizeof(line), "%u %u 1", id, id);
	return write_file(path, line);
}

/* Root gets no user namespace: there it would lose its rights over the files of others. */
static int make_namespace(bool *as_user)
{
	uid_t uid = geteuid();
	gid_t gid = getegid();

	*as_user = unshare(CLONE_NEWNS) != 0;
	if (*as_user && (errno != EPERM || uid == 0))
		return cannot("make a mount namespace", "");
	if (*as_user && unshare(CLONE_NEWUSER | CLONE_NEWNS) != 0) {
		errno = errno == ENOSPC ? EPERM : errno; /* user.max_user_namespaces, not a disk */
		return cannot("make a user namespace", "");
	}
	if (*as_user &&
	    !(write_file("/proc/self/setgroups", "deny") &&
	      map_to_itself("/proc/self/uid_map", uid) && map_to_itself("/proc/self/gid_map", gid)))
		return cannot("map ids in a user namespace", "");
	/* Else the view would cover the mount for everybody. */
	if (mount(NULL, "/", NULL, MS_REC | MS_SLAVE, NULL) != 0)
		return cannot("make the mounts of a namespace private", "");
	return CLI_OK;
}

static int drop_capabilities(void)
{
	struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
	struct __user_cap_data_struct none[_LINUX_CAPABILITY_U32S_3] = {{0}};

	return syscall(SYS_capset, &header, none) == 0 ? CLI_OK : cannot("drop capabilities", "");
}

static bool shows_live_tree(const struct mount_table *t, const struct mount_row *r)
{
	return r->device == t->used->device && !path_below(r->root, strrchr(t->control, '/'));
}

static bool lies_on_live_tree(const struct mount_table *t, const struct mount_row *r)
{
	for (const struct mount_row *p = t->rows; p < t->rows + t->count; p++)
		if (p->id == r->parent)
			return shows_live_tree(t, p) && strcmp(p->place, r->place) != 0;
	return false;
}

static int outer_first(const void *a, const void *b)
{
	return strcmp(((const struct cover *)a)->row->place, ((const struct cover *)b)->row->place);
}

/* Every bind of the mount gets the view, so that no path leads to the live tree. */
static size_t plan(const struct mount_table *t, struct cover *covers)
{
	size_t n = 0;

	for (const struct mount_row *r = t->rows; r < t->rows + t->count; r++) {
		bool view = shows_live_tree(t, r);

		if ((view || lies_on_live_tree(t, r)) && mount_row_is_visible(r))
			covers[n++] = (struct cover){.row = r, .view = view};
	}
	qsort(covers, n, sizeof(*covers), outer_first);
	return n;
}

/* The kernel unmounts a cover whose directory loses its name in the live tree. Writes must then fail,
 * not escape. EINVAL: an outer cover hides this bind already. */
static bool seal(const struct mount_row *r)
{
	return strcmp(r->root, "/") == 0 ||
	       mount(NULL, r->place, NULL, MS_REMOUNT | MS_BIND | MS_RDONLY | r->flags, NULL) == 0 ||
	       errno == EINVAL;
}

/* A bind has the flags of its source, and gets those of the mount that it covers as well. */
static bool attach(const struct mount_table *t, const struct cover *c)
{
	unsigned long flags = c->row->flags | t->whole->flags;
	char source[32];

	if (c->view && !seal(c->row))
		return false;
	snprintf(source, sizeof(source), "/proc/self/fd/%d", c->source);
	if (mount(source, c->row->place, NULL, MS_BIND | (c->view ? 0 : MS_REC), NULL) != 0)
		return false;
	return !c->view || flags == t->whole->flags ||
	       mount(NULL, c->row->place, NULL, MS_REMOUNT | MS_BIND | flags, NULL) == 0;
}

/* All sources are opened first: the first cover hides them. */
static int cover_all(const struct mount_table *t, const char *id, struct cover *covers, size_t n)
{
	for (struct cover *c = covers; c < covers + n; c++) {
		char *path = c->view ? mount_table_view_path(t, c->row, id)
				     : mem_must_strdup(c->row->place);

		c->source = open(path, O_PATH | O_NOFOLLOW | O_CLOEXEC);
		mem_free(path);
		if (c->source < 0)
			return cannot("open the transaction's view of ", c->row->place);
	}
	for (const struct cover *c = covers; c < covers + n; c++) {
		errno = EINVAL; /* a process does not see what is mounted over its root */
		if (strcmp(c->row->place, "/") == 0 || !attach(t, c))
			return cannot("mount the transaction on ", c->row->place);
	}
	return CLI_OK;
}

/* The working directory still is that of the live tree. */
static int enter_directory(const struct mount_table *t, const struct cover *covers, size_t n)
{
	char cwd[PATH_MAX];
	struct statx sx;
	bool named = getcwd(cwd, sizeof(cwd)) != NULL;
	int why = named ? ENOENT : errno;

	for (const struct cover *c = covers; named && c < covers + n; c++) {
		if (!path_below(cwd, c->row->place))
			continue;
		if (chdir(cwd) == 0)
			return CLI_OK;
		return cli_error(CLI_FAILED, "cannot enter %s in the transaction: %s", cwd,
				 strerror(errno));
	}
	if (statx(AT_FDCWD, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &sx) == 0 &&
	    makedev(sx.stx_dev_major, sx.stx_dev_minor) != t->used->device)
		return CLI_OK;
	return cli_error(CLI_FAILED, "cannot enter the working directory in the transaction: %s",
			 strerror(why));
}

int enter_view(const struct mount_table *t, const char *id)
{
	struct cover *covers = mem_must_alloc(t->count * sizeof(*covers));
	size_t n = plan(t, covers); /* before mounts get other ids */
	bool as_user = false, covered = false;
	int rc;

	for (size_t i = 0; i < n; i++)
		covered |= covers[i].row == t->used;
	rc = covered ? make_namespace(&as_user)
		     : cli_error(CLI_FAILED, "cannot reach the mount by its path %s",
				 t->used->place);
	if (!rc)
		rc = cover_all(t, id, covers, n);
	if (!rc && as_user)
		rc = drop_capabilities();
	if (!rc)
		rc = enter_directory(t, covers, n);
	mem_free(covers);
	return rc;
}
