#include "tools/commands/deploy/node_data.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <grp.h>
#include <pwd.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/fsuid.h>
#include <unistd.h>

#include "admin/admin.h"
#include "base/address_list.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "kv/datadir/block_dir.h"
#include "tools/cli/caller.h"
#include "tools/cli/node_service.h"
#include "tools/cli/own_node.h"
#include "tools/commands/deploy/service.h"

int node_data_read(const char *dir, struct node_data *out, struct msg *m)
{
	const struct kv_roster_node *own;
	struct kv_roster r = {0};
	struct datadir d;
	int err = datadir_inspect(dir, &d, m);

	if (!err)
		err = own_node_read_roster(&d, &r, m);
	own = err ? NULL : kv_roster_node(&r, d.node);
	if (!err)
		*out = (struct node_data){.id = d.node,
					  .address = mem_must_strdup(own ? own->address : ""),
					  .replicas = kv_roster_count_places(&r, d.node),
					  .key_file = datadir_path(&d, DATADIR_KEY),
					  .peers = admin_addresses(&r, d.node)};
	kv_roster_release(&r);
	datadir_close(&d);
	return err;
}

void node_data_release(struct node_data *d)
{
	mem_free(d->key_file);
	mem_free(d->address);
	mem_free(d->peers);
}

void node_data_extend_pin(const char *known, const char *more)
{
	struct keyring *k = NULL;

	if (keyring_open("", &k, NULL) != 0)
		return;
	for (struct pin *p = k->pins.v; p && p < k->pins.v + k->pins.count; p++)
		if (net_public_is_set(&p->of.key) && address_list_has(p->addresses, known) &&
		    pins_extend(&k->pins, p, more))
			(void)pin_save(p, k->dir, NULL);
	keyring_close(k);
}

/* A new disk still belongs to root, and `readdress` may have given the service a --join. The node
 * would complain of those. */
int node_data_check_service(const char *dir)
{
	struct node_service n;

	if (!service_is_self() || datadir_state(dir) != DATADIR_IS_EMPTY ||
	    (access(dir, X_OK) != 0 && errno != ENOENT) || !node_service_of_dir(dir, &n))
		return CLI_OK;
	return cli_error(CLI_FAILED,
			 "%s holds no node: mount its disk. If that disk is lost, get a token from "
			 "`paxfs access grant node NAME`, and give it to `paxfs join --data %s` "
			 "(docs/recover/dead-disk.md)",
			 dir, dir);
}

/* ---- deleting ---- */

bool node_data_is_within(const char *path, const char *dir)
{
	return strncmp(path, dir, strlen(dir)) == 0 && strchr("/", path[strlen(dir)]);
}

int node_data_check_path(const char *command, const char *option, const char *path)
{
	static const char *const hidden[] = {"/home", "/root", "/run", "/tmp", "/var/tmp", "/dev"};

	if (strpbrk(path, " \t\r\n\"'\\$%"))
		return cli_usage(command, "%s must have no blank, quote, \\, $ or %%", option);
	for (size_t i = 0; i < sizeof(hidden) / sizeof(hidden[0]); i++)
		if (node_data_is_within(path, hidden[i]))
			return cli_usage(command, "the service cannot keep data in %s", hidden[i]);
	return CLI_OK;
}

bool node_data_is_blank(const char *dir)
{
	DIR *list = opendir(dir);
	bool blank = list != NULL;

	errno = 0;
	for (const struct dirent *e; blank && (e = readdir(list)) != NULL;)
		blank = strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0 ||
			strcmp(e->d_name, DATADIR_LOST_FOUND) == 0;
	blank = blank && errno == 0;
	if (list)
		closedir(list);
	return blank;
}

static struct { /* nftw() takes no context */
	uid_t uid;
	dev_t disk;
} doomed;

/* It asks the directory, because overlayfs gives files another device. */
static bool is_on_doomed_disk(const char *path, int name_at)
{
	char parent[PATH_MAX];
	struct stat st;

	snprintf(parent, sizeof(parent), "%.*s", name_at, path);
	return stat(parent, &st) == 0 && st.st_dev == doomed.disk;
}

static int delete_one(const char *path, const struct stat *st, int type, struct FTW *at)
{
	if (at->level > 0 && type != FTW_NS && st->st_uid == doomed.uid &&
	    !strstr(path, DATADIR_LOST_FOUND) && is_on_doomed_disk(path, at->base))
		(void)remove(path);
	return 0;
}

/* The node's user could plant a symlink, so the walk has only that user's rights. It begins at the
 * descriptor, because somebody may have mounted a disk on the path since the caller's checks. */
void node_data_delete(int dir_fd, uid_t uid)
{
	struct stat st;
	char path[32];

	if (fstat(dir_fd, &st) != 0)
		return;
	doomed.uid = uid;
	doomed.disk = st.st_dev;
	snprintf(path, sizeof(path), "/proc/self/fd/%d/.", dir_fd);
	(void)setfsuid(uid);
	(void)nftw(path, delete_one, 16, FTW_DEPTH | FTW_PHYS);
	(void)setfsuid(0);
}

static int delete_blocks(int dir_fd, const char *link, char *path, uid_t uid, struct msg *m)
{
	int fd = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC), err = 0;
	const struct datadir blocks = {.path = path, .fd = fd}, data = {.path = path, .fd = dir_fd};

	if (fd < 0)
		return msg_set(m, errno == ENOENT ? ERR_NOT_FOUND : ERR_IO, "%s", strerror(errno));
	if (flock(fd, LOCK_EX | LOCK_NB) != 0)
		err = msg_set(m, ERR_LOCKED, "a node still uses them");
	else if (strcmp(link, DATADIR_BLOCKS) == 0 && block_dir_is_newer(&blocks, &data))
		err = msg_set(m, ERR_STALE, "a newer copy of the data directory uses them");
	else
		node_data_delete(fd, uid);
	(void)setfsuid(uid);
	if (!err && (rmdir(path) != 0 || syncfs(fd) != 0 || unlinkat(dir_fd, link, 0) != 0))
		err = msg_set(m, ERR_IO, "%s", strerror(errno));
	close(fd);
	return err;
}

/* The node's user chooses where the link leads, so each step has only that user's rights. */
int node_data_delete_blocks(int dir_fd, const char *link, uid_t uid, struct msg *m)
{
	char *path = block_dir_of_link(dir_fd, link);
	int err;

	if (!path)
		return 0;
	(void)setfsuid(uid);
	err = delete_blocks(dir_fd, link, path, uid, m);
	(void)setfsuid(0);
	if (err)
		(void)msg_wrap(m, err, "cannot delete the block files in %s", path);
	mem_free(path);
	return err;
}

/* ---- a run by hand ---- */

/* NULL unless the services' user owns @dir. */
static const struct passwd *service_user_of(const char *dir)
{
	const struct passwd *user;
	struct stat st;

	if (stat(dir, &st) != 0 || st.st_uid == 0)
		return NULL;
	user = getpwnam(NODE_SERVICE_USER);
	return user && user->pw_uid == st.st_uid ? user : NULL;
}

static bool root_ran_last(const char *dir)
{
	char *path = mem_must_printf("%s/%s/CURRENT", dir, DATADIR_ENGINE); /* new at each start */
	struct stat st;
	bool did = lstat(path, &st) == 0 && st.st_uid == 0;

	mem_free(path);
	return did;
}

static void add_chown(const char *dir, struct msg *m)
{
	char *link = mem_must_printf("%s/%s", dir, DATADIR_BLOCKS);
	char *blocks = block_dir_of_link(AT_FDCWD, link);
	char *quoted = blocks ? caller_quoted(blocks) : NULL;

	msg_add(m, "run `chown -R " NODE_SERVICE_USER ": %s%s%s`", dir, quoted ? " " : "",
		quoted ? quoted : "");
	mem_free(quoted);
	mem_free(blocks);
	mem_free(link);
}

int node_data_become_owner(const char *dir, bool mounts)
{
	const struct passwd *user = geteuid() == 0 ? service_user_of(dir) : NULL;

	if (!user)
		return CLI_OK;
	if (mounts || root_ran_last(dir)) {
		struct msg step = {""};

		add_chown(dir, &step);
		log_warn("running as root: before a service uses this directory, %s", step.text);
		return CLI_OK;
	}
	if (setgroups(0, NULL) != 0 || setgid(user->pw_gid) != 0 || setuid(user->pw_uid) != 0)
		return cli_error(CLI_FAILED, "cannot become the owner of %s: %s", dir,
				 strerror(errno));
	log_info("running as the user " NODE_SERVICE_USER ", who owns %s", dir);
	return CLI_OK;
}

/* The engine reports a refusal as ERR_IO. */
void node_data_advise_owner(const char *dir, int err, struct msg *m)
{
	bool is_denied = err == ERR_ACCESS || (err == ERR_IO && root_ran_last(dir));
	const struct passwd *user = is_denied ? service_user_of(dir) : NULL;

	if (!user || user->pw_uid != geteuid())
		return;
	msg_add(m, "; if root has made files there, ");
	add_chown(dir, m);
}
