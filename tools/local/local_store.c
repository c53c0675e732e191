/* See local_store.h. */
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>
#undef BLOCK_SIZE /* of <linux/fs.h> */

#include "base/child.h"
#include "base/err.h"
#include "base/file.h"
#include "base/mem.h"
#include "mount/mount_row.h"
#include "mount/mount_type.h"
#include "tools/cli/caller.h"
#include "tools/local/local_metrics.h"
#include "tools/local/local_store.h"
#include "tools/local/process.h"

#define SMALL_FILE_SIZE 4096u

char *local_store_pid_path(const struct local_store *s, uint32_t id)
{
	return id ? mem_must_printf("%s/n%u.pid", s->data, id)
		  : mem_must_printf("%s/mount.pid", s->data);
}

char *local_store_log_path(const struct local_store *s, uint32_t id)
{
	return id ? mem_must_printf("%s/n%u.log", s->data, id)
		  : mem_must_printf("%s/mount.log", s->data);
}

char *local_store_node_dir(const struct local_store *s, uint32_t id)
{
	return mem_must_printf("%s/n%u", s->data, id);
}

char *local_store_token_path(const struct local_store *s, uint32_t id)
{
	return mem_must_printf("%s/n%u.token", s->data, id);
}

struct cli_client_options local_store_options(const struct local_store *s, const char *endpoints)
{
	return (struct cli_client_options){endpoints, CLI_TIMEOUT_NS, .key_file = "",
					   .has_runner = true, .runner = s->owner};
}

enum datadir_state local_store_state(const struct local_store *s, uint32_t id)
{
	char *dir = local_store_node_dir(s, id);
	enum datadir_state state = datadir_state(dir);

	mem_free(dir);
	return state;
}

bool local_store_is_marked(const struct local_store *s)
{
	bool is_marked = false;

	for (uint32_t i = 0; i < s->node_count && !is_marked; i++) {
		char *dir = local_store_node_dir(s, s->nodes[i].id);

		is_marked = file_exists(dir, DATADIR_ROSTER);
		mem_free(dir);
	}
	return is_marked;
}

bool local_store_has_lost(const struct local_store *s, uint32_t id)
{
	char *dir = local_store_node_dir(s, id);
	bool has_lost = false;

	for (uint32_t i = 0; i < s->node_count; i++)
		has_lost |= s->nodes[i].id == id && s->nodes[i].address[0] && datadir_has_lost_node(dir);
	mem_free(dir);
	return has_lost && (s->changed || local_store_is_marked(s));
}

void local_store_change(struct local_store *s)
{
	s->embedded = local_store_embedded(s);
	s->changed = true;
}

static char *addresses(const struct local_store *s, bool of_members)
{
	char *out = mem_must_strdup("");

	for (const struct local_node *n = s->nodes; n < s->nodes + s->node_count; n++) {
		char *shorter = out;

		if (!n->address[0] || (of_members && (local_store_state(s, n->id) < DATADIR_IS_MEMBER ||
						      local_store_has_lost(s, n->id))))
			continue;
		out = mem_must_printf("%s%s%s", shorter, shorter[0] ? "," : "", n->address);
		mem_free(shorter);
	}
	return out;
}

char *local_store_endpoints(const struct local_store *s)
{
	return addresses(s, false);
}

char *local_store_members(const struct local_store *s)
{
	return addresses(s, true);
}

void local_store_release(struct local_store *s)
{
	mem_free(s->data);
	mem_free(s->mount);
	mem_free(s->mount_options);
	s->data = s->mount = s->mount_options = NULL;
}

static int load_nodes(struct local_store *s, const json_t *nodes)
{
	size_t n = json_array_size(nodes);

	if (n < 1 || n > LOCAL_NODES_MAX)
		return ERR_CORRUPT;
	for (size_t i = 0; i < n; i++) {
		const json_t *o = json_array_get(nodes, i);
		json_int_t id = json_integer_value(json_object_get(o, "id"));
		const char *address = json_string_value(json_object_get(o, "address"));

		if (id < 1 || id >= NODES_MAX || !address || strlen(address) >= ADDRESS_SIZE_MAX)
			return ERR_CORRUPT;
		s->nodes[i].id = (uint32_t)id;
		s->nodes[i].metrics_port =
			(uint16_t)json_integer_value(json_object_get(o, "metrics_port"));
		snprintf(s->nodes[i].address, ADDRESS_SIZE_MAX, "%s", address);
	}
	s->node_count = (uint32_t)n;
	return 0;
}

/* Whoever has the data. If root has them: whoever called sudo then, or else calls it now. */
static uint32_t find_owner(const struct local_store *s, const json_t *root)
{
	const json_t *recorded = json_object_get(root, "owner");
	char *dir = local_store_node_dir(s, s->nodes[0].id);
	struct stat st;
	bool found = stat(dir, &st) == 0;

	mem_free(dir);
	if (found && st.st_uid != 0)
		return st.st_uid;
	if (found && json_is_false(json_object_get(root, "by_root")))
		recorded = NULL; /* root has copied or taken a user's store */
	return json_is_integer(recorded) ? (uint32_t)json_integer_value(recorded)
					 : caller_cred().uid;
}

static char *load_text(const json_t *root, const char *key)
{
	const char *text = json_string_value(json_object_get(root, key));

	return text && text[0] ? mem_must_strdup(text) : NULL;
}

int local_store_load(struct local_store *s, const char *data, struct msg *m)
{
	char *path = mem_must_printf("%s/local.json", data);
	char *real;
	json_error_t je;
	json_t *root;
	json_int_t groups;
	int err = 0;

	memset(s, 0, sizeof(*s));
	if (access(path, F_OK) != 0) {
		mem_free(path);
		return msg_set(m, ERR_NOT_FOUND,
			       "there is no local store in %s; --data names another directory",
			       data);
	}
	root = json_load_file(path, JSON_REJECT_DUPLICATES, &je);
	if (!root) {
		err = msg_set(m, ERR_CORRUPT, "%s, line %d: %s", path, je.line, je.text);
		mem_free(path);
		return err;
	}
	real = realpath(data, NULL);
	s->data = mem_must_strdup(real ? real : data);
	free(real);
	s->mount = load_text(root, "mount");
	s->mount_options = load_text(root, "mount_options");
	groups = json_integer_value(json_object_get(root, "groups"));
	if (groups < 1 || groups >= GROUPS_MAX)
		err = ERR_CORRUPT;
	s->groups = (uint32_t)groups;
	s->mount_metrics_port = (uint16_t)json_integer_value(json_object_get(root, "metrics_port"));
	s->changed = json_is_boolean(json_object_get(root, "embedded"));
	s->embedded = json_is_true(json_object_get(root, "embedded"));
	if (!err)
		err = load_nodes(s, json_object_get(root, "nodes"));
	s->owner = find_owner(s, root);
	if (err) {
		msg_set(m, err, "%s is damaged: it does not describe a local store", path);
		local_store_release(s);
	}
	json_decref(root);
	mem_free(path);
	return err;
}

/* For a full disk: within the file's own first block. Until the file is cut, newlines hide the old
 * text's end. */
static int overwrite_file(const char *path, const char *text)
{
	int fd = open(path, O_RDWR | O_NOFOLLOW | O_CLOEXEC), err = ERR_NOSPACE;
	char block[SMALL_FILE_SIZE + 1] = "";
	size_t len = strlen(text);
	ssize_t old;

	if (fd < 0)
		return err;
	old = pread(fd, block, SMALL_FILE_SIZE, 0);
	if (strcmp(block, text) == 0) {
		err = 0;
	} else if (old > 0 && (size_t)old < SMALL_FILE_SIZE && len < SMALL_FILE_SIZE) {
		memset(block, '\n', (size_t)old);
		/* NOLINTNEXTLINE(bugprone-not-null-terminated-result): the block ends with zeros */
		memcpy(block, text, len);
		errno = ENOSPC; /* of a short write */
		if (write(fd, block, strlen(block)) != (ssize_t)strlen(block) || fsync(fd) != 0)
			err = err_from_errno(errno);
		else
			err = ftruncate(fd, (off_t)len) != 0 ? ERR_IO : 0;
	}
	close(fd);
	return err;
}

static json_t *to_json(const struct local_store *s)
{
	json_t *root = json_object(), *nodes = json_array();

	for (uint32_t i = 0; i < s->node_count; i++) {
		json_t *o = json_object();

		json_object_set_new(o, "id", json_integer(s->nodes[i].id));
		json_object_set_new(o, "address", json_string(s->nodes[i].address));
		json_object_set_new(o, "metrics_port", json_integer(s->nodes[i].metrics_port));
		json_array_append_new(nodes, o);
	}
	json_object_set_new(root, "groups", json_integer(s->groups));
	json_object_set_new(root, "owner", json_integer(s->owner));
	json_object_set_new(root, "by_root", json_boolean(geteuid() == 0));
	json_object_set_new(root, "mount", s->mount ? json_string(s->mount) : json_null());
	if (s->mount_options)
		json_object_set_new(root, "mount_options", json_string(s->mount_options));
	json_object_set_new(root, "metrics_port", json_integer(s->mount_metrics_port));
	if (s->changed)
		json_object_set_new(root, "embedded", json_boolean(s->embedded));
	json_object_set_new(root, "nodes", nodes);
	return root;
}

static int save_text(const struct local_store *s, const char *name, const char *text, struct msg *m)
{
	char *path = mem_must_printf("%s/%s", s->data, name);
	struct file_replace_options o = {.draft_suffix = ".new", .is_public = true};
	int error = text ? file_replace(AT_FDCWD, path, slice_str(text), o) : ENOMEM;
	int err = error ? err_from_errno(error) : 0;

	if (text && err == ERR_NOSPACE)
		err = overwrite_file(path, text);
	if (err)
		msg_set(m, err, "%s: %s", path, err_text(err));
	mem_free(path);
	return err;
}

/* Takes @json. */
static int save_json(const struct local_store *s, const char *name, json_t *json, struct msg *m)
{
	char *text = json_dumps(json, JSON_INDENT(2));
	int err = save_text(s, name, text, m);

	free(text);
	json_decref(json);
	return err;
}

int local_store_save(const struct local_store *s, struct msg *m)
{
	char *list = local_store_endpoints(s), *endpoints = mem_must_printf("%s\n", list);
	int err = save_json(s, "local.json", to_json(s), m);

	if (!err)
		err = save_text(s, "endpoints", endpoints, m);
	if (!err)
		err = save_json(s, "targets.json", local_metrics_targets(s), m);
	mem_free(endpoints);
	mem_free(list);
	return err;
}

/* ---- hanging and dead mounts ---- */

unsigned local_store_connection(const struct local_store *s)
{
	unsigned found = 0;

	for (struct mount_scan scan = {0}; s->mount && mount_scan_next(&scan);)
		if (scan.row.paxfs && strcmp(scan.row.place, s->mount) == 0)
			found = minor(scan.row.device); /* it names the connection */
	return found;
}

/* MNT_FORCE has FUSE abort the connection of what is mounted; the control file does it for what is
 * not any more, but still open. */
void local_store_abort_mount(const struct local_store *s, unsigned connection, int abort_fd)
{
	if (local_store_connection(s) == connection)
		(void)umount2(s->mount, MNT_FORCE | MNT_DETACH | UMOUNT_NOFOLLOW);
	if (abort_fd >= 0)
		(void)!write(abort_fd, "1", 1);
}

static bool mount_is_dead(const char *path)
{
	struct stat st;

	return stat(path, &st) != 0 && mount_errno_is_death(errno);
}

bool local_store_mount_runs(const struct local_store *s)
{
	char *pid = local_store_pid_path(s, local_store_mounter(s));
	bool runs = process_running(pid) != 0;

	mem_free(pid);
	return s->mount && runs;
}

void local_store_drop_dead_mount(const struct local_store *s)
{
	const char *argv[] = {"fusermount3", "-u", "-z", "--", s->mount, NULL};

	/* one that lives is not asked: it waits for its store as long as that is down */
	if (s->mount && !local_store_mount_runs(s) && mount_is_dead(s->mount))
		(void)child_run(argv, CHILD_NULL, CHILD_NULL);
}

/* ---- one command at a time ---- */

int local_store_lock(const char *data)
{
	int fd = open(data, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	if (fd < 0 || flock(fd, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK)
		return fd;
	fputs("waiting for another `paxfs local` that uses this store\n", stderr);
	while (flock(fd, LOCK_EX) != 0 && errno == EINTR)
		continue;
	return fd;
}

void local_store_unlock(int lock)
{
	if (lock >= 0)
		close(lock);
}

/* ---- what root leaves in a user's directory ---- */

/* The directories from @path upwards that are root's, if they lie in one of @c's. */
static bool give_dirs(const char *path, const struct fs_cred *c)
{
	char *parent = mem_must_strdup(path), *slash = strrchr(parent, '/');
	struct stat st;
	bool theirs = false;

	if (lstat(path, &st) == 0 && st.st_uid != 0) {
		theirs = st.st_uid == c->uid;
	} else if (slash && slash != parent) {
		*slash = '\0';
		theirs = give_dirs(parent, c);
		if (theirs)
			(void)!lchown(path, c->uid, c->gid);
	}
	mem_free(parent);
	return theirs;
}

static struct fs_cred given_to; /* nftw() hands nothing on */

static int give_one(const char *path, const struct stat *st, int type, struct FTW *ftw)
{
	(void)type;
	(void)ftw;
	if (st->st_uid == 0)
		(void)!lchown(path, given_to.uid, given_to.gid);
	return 0;
}

void local_store_give(const char *path, bool whole)
{
	given_to = caller_cred();
	if (given_to.uid != geteuid() && give_dirs(path, &given_to) && whole)
		(void)nftw(path, give_one, 16, FTW_PHYS | FTW_MOUNT); /* not into what is mounted */
}
