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
#include "tools/txn/other_mounts.h"

/* A mount point that gets something on top: the view, or again the mount that the view hides. */
struct cover {
	struct mount_row row; /* of another mount: with `root` as a path in ours */
	bool live;	      /* the row shows the live tree, or a part of it */
	bool other;	      /* through another mount of the store */
	bool view; /* and the view has that part */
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

/* Only a privileged process can map more than the primary group, so the mount does it. */
static bool map_groups(const struct transaction *txn)
{
	struct channel c = {0};
	bool mapped = channel_open_second(&c, &txn->channel) == 0 &&
		      channel_ask(&c, "groups", txn->id, NULL, NULL) == 0;

	channel_close(&c);
	return mapped;
}

/* Root gets no user namespace: there it would lose its rights over the files of others. */
static int make_namespace(const struct transaction *txn, bool *as_user)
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
	if (*as_user && !(write_file("/proc/self/setgroups", "deny") &&
			  map_to_itself("/proc/self/uid_map", uid) &&
			  (map_groups(txn) || map_to_itself("/proc/self/gid_map", gid))))
		return cannot("map ids in a user namespace", "");
	/* Else the view would cover the mount for everybody. */
	if (mount(NULL, "/", NULL, MS_REC | MS_SLAVE, NULL) != 0)
		return cannot("make the mounts of a namespace private", "");
	return CLI_OK;
}

static bool holds_autofs(const struct mount_table *t, const char *dir)
{
	for (const struct mount_row *r = t->rows; r < t->rows + t->count; r++)
		if (r->autofs && path_below(r->place, dir))
			return true;
	return false;
}

/* A bind of the live tree that came in later would have no cover. Only autofs goes on receiving
 * mounts: its daemon makes them outside. A place that we cannot reach, the command cannot either. */
static int stop_propagation(void)
{
	struct mount_table t = {0};
	int rc = mount_table_read(&t);

	for (const struct mount_row *r = t.rows; r < t.rows + t.count; r++) {
		const struct mount_row *parent = mount_table_parent(&t, r);

		if (!r->autofs && (!parent || holds_autofs(&t, parent->place)))
			(void)mount(NULL, r->place, NULL,
				    MS_PRIVATE | (holds_autofs(&t, r->place) ? 0 : MS_REC), NULL);
	}
	mount_table_release(&t);
	return rc;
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

static bool lies_on_live_tree(const struct mount_table *t, const struct other_mounts *others,
			      const struct mount_row *r)
{
	const struct mount_row *p = mount_table_parent(t, r);

	return p && (shows_live_tree(t, p) || other_mounts_find(others, p)) &&
	       strcmp(p->place, r->place) != 0;
}

static int outer_first(const void *a, const void *b)
{
	return strcmp(((const struct cover *)a)->row.place, ((const struct cover *)b)->row.place);
}

/* Every mount of the store gets the view, so that no path leads to the live tree. A row needs at
 * most two covers. */
static size_t plan(const struct mount_table *t, const struct other_mounts *others,
		   struct cover *covers)
{
	size_t n = 0;

	for (const struct mount_row *r = t->rows; r < t->rows + t->count; r++) {
		const struct other_mount *o = other_mounts_find(others, r);
		bool live = shows_live_tree(t, r);

		if ((live || lies_on_live_tree(t, others, r)) && mount_row_is_visible(r) &&
		    !(o && o->place && strcmp(o->place, r->place) == 0))
			covers[n++] = (struct cover){.row = *r, .live = live};
		if (!o || !o->place)
			continue;
		covers[n] = (struct cover){.row = *r, .live = true, .other = true};
		covers[n].row.place = o->place;
		covers[n++].row.root = o->root;
	}
	qsort(covers, n, sizeof(*covers), outer_first);
	return n;
}

static bool set_flags(const char *place, unsigned long flags)
{
	return mount(NULL, place, NULL, MS_REMOUNT | MS_BIND | flags, NULL) == 0;
}

static bool bind_from(int fd, const char *place, unsigned long flags)
{
	char source[32];

	snprintf(source, sizeof(source), "/proc/self/fd/%d", fd);
	return mount(source, place, NULL, MS_BIND | flags, NULL) == 0;
}

/* A bind of a part becomes read-only: the view may lack that part, and the kernel unmounts a cover
 * whose directory loses its name in the live tree. Writes must then fail, not escape. */
static int prepare(const struct mount_table *t, const char *id, struct cover *c, bool quiet)
{
	const struct mount_row *r = &c->row;
	bool part = c->live && !c->other && strcmp(r->root, "/") != 0;

	c->source = c->live ? mount_table_open_source(t, r, id) : -1;
	c->view = c->source >= 0;
	if (c->live && !c->view && !c->other && (!part || r->id == t->used->id))
		return mount_table_tell_source(r, "the command did not run");
	if (c->live && !c->view && !quiet)
		(void)mount_table_tell_source(r, "the transaction cannot write there");
	if (!c->view)
		c->source = open(r->place, O_PATH | O_NOFOLLOW | O_CLOEXEC);
	if (c->source < 0 || (part && !set_flags(r->place, MS_RDONLY | r->flags)))
		return cannot("prepare the mount on ", r->place);
	return CLI_OK;
}

/* All of them, for the same reasons. A cover then makes the files of the view writable. */
static int protect(const struct other_mounts *others)
{
	for (const struct other_mount *o = others->all; o < others->all + others->count; o++)
		if (!set_flags(o->row->place, MS_RDONLY | o->row->flags))
			return cannot("protect the mount on ", o->row->place);
	return CLI_OK;
}

/* The kernel binds nothing that has lost its name. The command must not take the file below the
 * mount point for the one that was bound there. */
static bool block(const char *place)
{
	return (mount("/dev/null", place, NULL, MS_BIND, NULL) == 0 ||
		mount(place, place, NULL, MS_BIND, NULL) == 0) &&
	       set_flags(place, MS_RDONLY | MS_NOSUID | MS_NODEV | MS_NOEXEC);
}

/* A bind has the flags of its source, and gets those of the mount that it covers as well. */
static bool attach(const struct mount_table *t, const struct cover *c)
{
	unsigned long flags = c->row.flags | t->whole->flags;
	const char *place = c->row.place;

	if (c->view)
		return bind_from(c->source, place, 0) &&
		       (flags == t->whole->flags || set_flags(place, flags));
	return mount_row_is_visible(&c->row) || bind_from(c->source, place, MS_REC) ||
	       (errno == ENOENT && block(place));
}

/* For the snapshots. */
static bool attach_control(const struct mount_table *t, const struct cover *c, int control)
{
	char *place = mem_must_printf("%s%s", c->row.place, strrchr(t->control, '/'));
	bool ok = bind_from(control, place, 0) &&
		  set_flags(place, MS_RDONLY | c->row.flags | t->whole->flags);

	mem_free(place);
	return ok;
}

/* All sources are opened first: the first cover hides them. */
static int cover_all(const struct mount_table *t, const char *id, struct cover *covers, size_t n,
		     bool quiet)
{
	int control = open(t->control, O_PATH | O_NOFOLLOW | O_CLOEXEC);

	if (control < 0)
		return cannot("open ", t->control);
	for (struct cover *c = covers; c < covers + n; c++)
		if (prepare(t, id, c, quiet) != CLI_OK)
			return CLI_FAILED;
	for (const struct cover *c = covers; c < covers + n; c++) {
		errno = EINVAL; /* a process does not see what is mounted over its root */
		if (strcmp(c->row.place, "/") == 0 || !attach(t, c))
			return cannot("mount the transaction on ", c->row.place);
		if (c->view && strcmp(c->row.root, "/") == 0 && !attach_control(t, c, control))
			return cannot("mount the snapshots below ", c->row.place);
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
		if (!path_below(cwd, c->row.place))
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

static int enter_covers(const struct transaction *txn, const struct mount_table *t,
			const struct other_mounts *others, bool as_user)
{
	struct cover *covers = mem_must_alloc(2 * t->count * sizeof(*covers));
	size_t n = plan(t, others, covers);
	int rc = protect(others);

	if (!rc)
		rc = cover_all(t, txn->id, covers, n, txn->quiet);
	if (!rc && as_user)
		rc = drop_capabilities();
	if (!rc)
		rc = enter_directory(t, covers, n);
	mem_free(covers);
	return rc;
}

/* Binds may have come since the transaction's table was read, so the plan follows the namespace's
 * own table. */
int enter_view(const struct transaction *txn, const struct inherited *files, int socket)
{
	const struct mount_row *used = txn->mounts.used;
	struct other_mounts others = {0};
	struct mount_table t = {0};
	bool as_user = false;
	int rc = shows_live_tree(&txn->mounts, used) && mount_row_is_visible(used)
			 ? make_namespace(txn, &as_user)
			 : cli_error(CLI_FAILED, "cannot reach the mount by its path %s",
				     used->place);

	if (!rc)
		rc = stop_propagation();
	if (!rc)
		rc = mount_table_find(&t, used->place);
	if (!rc) {
		other_mounts_read(&others, &t, txn->quiet || txn->attempts > 1);
		rc = enter_covers(txn, &t, &others, as_user);
	}
	if (!rc)
		inherited_reopen(files, &others, socket, txn->quiet);
	other_mounts_release(&others);
	mount_table_release(&t);
	return rc;
}
