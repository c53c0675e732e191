/* What `paxfs local up` is asked for: may it be? */
#include <dirent.h>
#include <errno.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/cluster_init.h"
#include "base/err.h"
#include "base/mem.h"
#include "mount/mount.h"
#include "tools/cli/caller.h"
#include "tools/local/local.h"

/* ---- paths ---- */

static int make_dirs(const char *path, struct msg *m)
{
	char *copy = mem_must_strdup(path);
	int err = 0;

	for (char *p = copy + 1; !err; p++) {
		if (*p && *p != '/')
			continue;
		char was = *p;

		*p = '\0';
		if (mkdir(copy, 0755) != 0 && errno != EEXIST)
			err = msg_set(m, err_from_errno(errno), "cannot create directory %s: %s",
				      copy, strerror(errno));
		*p = was;
		if (!was)
			break;
	}
	mem_free(copy);
	return err;
}

char *local_make_dir(const char *path, struct msg *m)
{
	char resolved[PATH_MAX];

	if (make_dirs(path, m) != 0)
		return NULL;
	if (!realpath(path, resolved)) {
		msg_set(m, ERR_IO, "%s: %s", path, strerror(errno));
		return NULL;
	}
	local_store_give(resolved, false);
	return mem_must_strdup(resolved);
}

/* As local_make_dir(), without asking the last component, which is mounted. */
static char *absolute_mounted(const char *path, struct msg *m)
{
	char *copy = mem_must_strdup(path), *parent, *out = NULL, *slash;
	size_t len = strlen(copy);

	while (len > 1 && copy[len - 1] == '/')
		copy[--len] = '\0';
	slash = strrchr(copy, '/');
	if (slash)
		*slash = '\0';
	parent = local_make_dir(!slash ? "." : slash == copy ? "/" : copy, m);
	if (parent)
		out = mem_must_printf("%s/%s", strcmp(parent, "/") == 0 ? "" : parent,
				      slash ? slash + 1 : copy);
	mem_free(parent);
	mem_free(copy);
	return out;
}

/* ---- what is wanted, and may it be ---- */

static int check_conflicts(const struct local_store *s, const struct local_args *a, struct msg *m)
{
	if (a->nodes && a->nodes != s->node_count)
		return msg_set(m, ERR_INVAL,
			       "the store in %s has %u nodes, not %llu; omit --nodes to start it%s",
			       s->data, s->node_count, (unsigned long long)a->nodes,
			       a->nodes > s->node_count ? ", or use `paxfs local grow`" : "");
	if (a->groups && a->groups != s->groups)
		return msg_set(m, ERR_INVAL,
			       "the store in %s began with %u groups, not %llu; omit --groups to "
			       "start it",
			       s->data, s->groups, (unsigned long long)a->groups);
	return 0;
}

/* Owned, or NULL. Nobody asked for this mount: a store that cannot have it still serves keys. */
static char *default_mount(const char *path)
{
	struct msg m = {""};
	char *mount = local_make_dir(path, &m);

	if (mount && mount_check_point(mount, &m) == 0)
		return mount;
	cli_error(0, "%s; starting without a mount", m.text);
	mem_free(mount);
	return NULL;
}

/* A new store would replace or remove such files. Beside a node's directory, they are its own. */
static int check_unused(const char *data, struct msg *m)
{
	static const char names[] = "@(endpoints|targets.json|mount.pid|n+([0-9]).@(pid|token))";
	DIR *dir = opendir(data);
	char *first = mem_must_printf("%s/n1", data);
	bool is_store = datadir_state(first) != DATADIR_IS_EMPTY;
	int err = 0;

	mem_free(first);
	for (const struct dirent *e; dir && !is_store && !err && (e = readdir(dir)) != NULL;)
		if (fnmatch(names, e->d_name, FNM_EXTMATCH) == 0)
			err = msg_set(m, ERR_EXISTS,
				      "a new store would overwrite %s/%s: move that file away, or "
				      "use another directory",
				      data, e->d_name);
	if (dir)
		closedir(dir);
	return err;
}

static int open_or_create(struct local_run *u, const char *data, const struct local_args *a,
			  struct msg *m)
{
	struct local_store *s = &u->store;
	int err = local_store_load(s, data, m);

	if (err == ERR_NOT_FOUND && (err = check_unused(data, m)) == 0) {
		memset(s, 0, sizeof(*s));
		s->data = mem_must_strdup(data);
		s->owner = caller_cred().uid;
		s->groups = a->groups ? (uint32_t)a->groups : CLUSTER_GROUPS_DEFAULT;
		s->node_count = a->nodes ? (uint32_t)a->nodes : 3;
		for (uint32_t i = 0; i < s->node_count; i++)
			s->nodes[i].id = i + 1;
		if (!a->mount && a->default_mount)
			s->mount = default_mount(a->default_mount);
		return 0;
	}
	if (err)
		return err;
	u->old_mount = s->mount ? mem_must_strdup(s->mount) : NULL;
	u->old_options = s->mount_options ? mem_must_strdup(s->mount_options) : NULL;
	local_store_drop_dead_mount(s); /* its mount point could not be looked at */
	return check_conflicts(s, a, m);
}

static int set_mount(struct local_run *u, const char *path, struct msg *m)
{
	struct local_store *s = &u->store;
	char *mount;

	if (!path)
		return 0;
	mount = u->mounted ? absolute_mounted(path, m) : local_make_dir(path, m);
	if (!mount)
		return ERR_IO;
	if (strncmp(s->data, mount, strlen(mount)) == 0 &&
	    (s->data[strlen(mount)] == '/' || s->data[strlen(mount)] == '\0'))
		msg_set(m, ERR_INVAL,
			"the data directory %s is inside the mount point %s: use another one",
			s->data, mount);
	else if (u->mounted && s->mount && strcmp(mount, s->mount) != 0)
		msg_set(m, ERR_INVAL,
			"the store is already mounted at %s; to mount it at %s, too, use "
			"`paxfs mount`",
			s->mount, mount);
	else {
		mem_free(s->mount);
		s->mount = mount;
		return 0;
	}
	mem_free(mount);
	return ERR_INVAL;
}

int local_check_options(const char *list, struct msg *m)
{
	struct mount_options o;
	int err;

	mount_options_default(&o, false);
	err = mount_options_parse(&o, list, m);
	if (!err && (o.metrics || o.key_file || o.store_owner != KV_NO_UID))
		err = msg_set(m, ERR_USAGE,
			      "a local store chooses the mount options metrics, keyfile and "
			      "store_owner itself");
	mount_options_release(&o);
	return err;
}

/* A mount cannot change its options, and only `down` takes it away from its users. */
static int set_options(struct local_run *u, const char *list, struct msg *m)
{
	struct local_store *s = &u->store;

	if (list && parse_is(list, "defaults"))
		list = "";
	if (!list || strcmp(list, s->mount_options ? s->mount_options : "") == 0)
		return 0;
	if (!s->mount)
		return msg_set(m, ERR_INVAL, "--mount-options needs a mount: add --mount MNT");
	if (u->mounted)
		return msg_set(m, ERR_INVAL,
			       "the store is already mounted with the options \"%s\"; to change "
			       "them, run `paxfs local down` first",
			       s->mount_options ? s->mount_options : "defaults");
	mem_free(s->mount_options);
	s->mount_options = list[0] ? mem_must_strdup(list) : NULL;
	return 0;
}

/* Its data, as far as a look at the directories tells. */
static int check_access(const struct local_store *s, struct msg *m)
{
	char *dir = NULL;
	int err = 0;

	for (uint32_t i = 0; i <= s->node_count && !err; i++) {
		dir = i ? local_store_node_dir(s, s->nodes[i - 1].id) : mem_must_strdup(s->data);
		if (access(dir, R_OK | W_OK | X_OK) != 0 && errno == EACCES)
			err = msg_set(
				m, ERR_ACCESS,
				"no permission to write to %s: another user, perhaps root, started "
				"this store; use sudo",
				dir);
		mem_free(dir);
	}
	return err;
}

int local_prepare(struct local_run *u, const char *data, const struct local_args *a, struct msg *m)
{
	struct local_store *s = &u->store;
	int err = open_or_create(u, data, a, m);

	if (err)
		return err;
	u->mounted = local_store_mount_runs(s) && local_store_connection(s) != 0;
	err = set_mount(u, a->mount, m);
	if (!err)
		err = set_options(u, a->mount_options, m);
	if (!err)
		err = check_access(s, m);
	if (!err && s->mount && !u->mounted && local_store_mount_runs(s) && local_store_embedded(s))
		return 0; /* unmounted, and about to end: looked at again once it has */
	if (!err && s->mount && !u->mounted)
		err = mount_check_point(s->mount, m);
	return err;
}

void local_run_release(struct local_run *u)
{
	mem_free(u->old_mount);
	mem_free(u->old_options);
	mem_free(u->refused_mount);
	local_store_release(&u->store);
}
