#include "tools/commands/mounts/persist.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/fs.h>
#undef BLOCK_SIZE
#include <linux/magic.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <syslog.h>
#include <unistd.h>

#include "base/address_list.h"
#include "base/child.h"
#include "base/file.h"
#include "base/mem.h"
#include "base/proc.h"
#include "mount/mount.h"
#include "tools/cli/cli.h"
#include "tools/commands/deploy/service.h"

#define INSTANCE_MAX 230u /* leaves space for the rest of a unit's or file's name */
#define SCOPE_WAIT_MS 2000u
#define RESTART_S    1u
#define REFUSED_S    10u

#define STAYS_WRITABLE "%s stays writable while it is not mounted: chattr +i: %s"

/* As chattr(1): modes would not keep root from writing below the mount. */
static bool set_immutable(int dir, bool on)
{
	int flags = 0;

	if (ioctl(dir, FS_IOC_GETFLAGS, &flags) != 0)
		return false;
	flags = on ? flags | FS_IMMUTABLE_FL : flags & ~FS_IMMUTABLE_FL;
	return ioctl(dir, FS_IOC_SETFLAGS, &flags) == 0;
}

static void log_death(const char *path)
{
	syslog(LOG_DAEMON | LOG_WARNING,
	       "the process of the mount on %s has died: pending changes may be lost, and programs "
	       "must open their files again",
	       path);
}

/* ---- paxfs-mount@.service ---- */

#define KEYS 3u
static const char *const keys[KEYS] = {"OPTIONS", "PAXFS_KEY_DIR", "PAXFS_KEY_FILE"};

struct plan {
	char unit[NAME_MAX + 1], name[NAME_MAX + 1];
	char settings[3 * PATH_MAX]; /* all but the addresses, which change as the store grows */
	struct service_file file;
};

/* As `systemd-escape --path`. False: it is too long. */
static bool escape(const char *path, char out[INSTANCE_MAX])
{
	size_t len = 0;

	for (path++; *path && len + sizeof("\\x00") <= INSTANCE_MAX; path++) {
		unsigned char c = (unsigned char)*path;
		bool plain = isalnum(c) || strchr(len ? "/:_." : ":_", c);

		len += (size_t)snprintf(out + len, INSTANCE_MAX - len, plain ? "%c" : "\\x%02x",
					c == '/' ? '-' : c);
	}
	return len > 0 && !*path;
}

static bool add_setting(struct plan *p, const char *name, const char *value)
{
	size_t len = strlen(p->settings), left = sizeof(p->settings) - len;

	return !value ||
	       (!strpbrk(value, "'\n") &&
		(size_t)snprintf(p->settings + len, left, "%s='%s'\n", name, value) < left);
}

/* @real is canonical. */
static bool name_service(struct plan *p, const char *real)
{
	char instance[INSTANCE_MAX];

	if (!escape(real, instance))
		return false;
	snprintf(p->unit, sizeof(p->unit), "paxfs-mount@%s.service", instance);
	snprintf(p->name, sizeof(p->name), "mount-%s.conf", instance);
	/* EnvironmentFile= is a pattern of glob(3), in which a backslash only quotes. */
	for (char *at = p->name; (at = strchr(at, '\\')) != NULL;)
		memmove(at, at + 1, strlen(at));
	return true;
}

static int check_setting(const struct plan *p, const char *key, const char *wanted)
{
	char *value = settings_file_value(SERVICE_SETTINGS, p->name, key);
	int rc = CLI_OK;

	if (strcmp(value, wanted) != 0)
		rc = cli_error(CLI_FAILED,
			       SERVICE_SETTINGS "/%s has other settings, %s='%s': to change them, write "
						"%s='%s' there, and run `systemctl restart '%s'`",
			       p->name, key, value, key, wanted, p->unit);
	mem_free(value);
	return rc;
}

static int make_plan(struct plan *p, const char *path, const char *options)
{
	const char *values[KEYS] = {options, getenv(keys[1]), getenv(keys[2])};
	char real[PATH_MAX];

	*p = (struct plan){.file = {.dir = SERVICE_SETTINGS, .name = p->name}};
	for (unsigned i = 0; i < KEYS; i++)
		if (!add_setting(p, keys[i], values[i]))
			return cli_usage("mount",
					 "--persist cannot record a value with a quote or newline");
	if ((mkdir(path, 0755) != 0 && errno != EEXIST) || !realpath(path, real))
		return cli_error(CLI_FAILED, "mount point %s: %s", path, strerror(errno));
	if (!name_service(p, real))
		return cli_error(CLI_FAILED, "systemd cannot name a service after %s", real);
	for (unsigned i = 0; i < KEYS && file_exists(SERVICE_SETTINGS, p->name); i++)
		if (check_setting(p, keys[i], values[i] ? values[i] : "") != CLI_OK)
			return CLI_FAILED;
	return CLI_OK;
}

/* Other keys get only the advice: a drop-in may set their variables, and no restart changes that. */
static bool needs_restart(const struct plan *p)
{
	for (unsigned i = 0; i < KEYS; i++)
		if (service_needs_restart(p->unit, p->name, keys[i]))
			return strcmp(keys[i], "OPTIONS") == 0;
	return false;
}

void persist_warn_of_edits(const char *place)
{
	struct plan p;

	if (name_service(&p, place) && file_exists(SERVICE_SETTINGS, p.name))
		(void)needs_restart(&p);
}

void persist_advise_option(const char *place, struct msg *out)
{
	struct plan p;

	if (name_service(&p, place) && file_exists(SERVICE_SETTINGS, p.name))
		msg_set(out, 0,
			"put it into OPTIONS in " SERVICE_SETTINGS "/%s, and run "
			"`systemctl restart '%s'`",
			p.name, p.unit);
	else
		msg_set(out, 0, "unmount %s, and mount it with that option", place);
}

int persist_prepare(const char *path, const char *options)
{
	struct msg m = {""};
	struct plan p;
	int rc = service_check("paxfs-mount@.service");

	if (rc == CLI_OK)
		rc = make_plan(&p, path, options);
	if (rc == CLI_OK && !service_ctl("is-active", p.unit) && mount_check_point(path, &m) != 0)
		rc = cli_error(CLI_FAILED, "%s", m.text);
	return rc;
}

static int learn_cluster(struct cli_session *s, void *id)
{
	cluster_id_text(kv_client_layout(s->client)->cluster, id);
	return CLI_OK;
}

/* A rebuilt store may have the old addresses, and a store that has moved has none of them. Files
 * of version 0.4.0 have no id. */
static int follow_same_store(const struct plan *p, const char *endpoints, const char *cluster,
			     bool typed)
{
	char *old = settings_file_value(p->file.dir, p->name, "ENDPOINTS");
	char *old_cluster = settings_file_value(p->file.dir, p->name, "CLUSTER");
	bool moved = !address_list_overlaps(old, endpoints);
	int rc = CLI_OK;

	if (old_cluster[0] ? strcmp(old_cluster, cluster) != 0 : moved && old[0])
		rc = cli_error(CLI_FAILED,
			       "%s/%s names another store, at %s: to replace it, run `systemctl "
			       "stop '%s' && rm %s/%s`, and repeat this command",
			       p->file.dir, p->name, old, p->unit, p->file.dir, p->name);
	else if (moved || typed)
		rc = settings_file_set(p->file.dir, p->name, "ENDPOINTS", endpoints);
	mem_free(old_cluster);
	mem_free(old);
	return rc;
}

/* A mount that has lost its store would let the lookup wait for ever. */
static bool mount_answers(const char *path, uint64_t timeout_ns)
{
	char *missing = mem_must_printf("%s/.paxfs-probe-%d", path, (int)getpid());
	struct child c = {.death_signal = SIGKILL,
			  .timeout_ns = (timeout_ns + NS_PER_S - 1) / NS_PER_S * NS_PER_S};

	if (child_start(&c) == 0)
		_exit(access(missing, F_OK) != 0 && errno != ENOENT && errno != EACCES ? 1 : 0);
	mem_free(missing);
	return c.pid > 0 && child_wait(&c) == 0;
}

static int start_mount(struct plan *p, const char *path, uint64_t timeout_ns)
{
	bool runs = service_ctl("is-active", p->unit);
	int rc, bare;

	if (runs && !mount_answers(path, timeout_ns))
		return cli_error(
			CLI_FAILED,
			"the mount on %s does not reach this store: run `systemctl restart '%s'`",
			path, p->unit);
	if (runs && needs_restart(p))
		return CLI_FAILED;
	bare = runs ? -1 : open(path, O_RDONLY | O_CLOEXEC);
	if (bare >= 0 && set_immutable(bare, true))
		fprintf(stderr, "made the bare directory %s immutable\n", path);
	else if (bare >= 0)
		cli_error(0, STAYS_WRITABLE, path, strerror(errno));
	rc = service_install(p->unit, &p->file, 1);
	if (!file_exists(p->file.dir, p->name) && set_immutable(bare, false))
		fprintf(stderr, "made %s writable again\n", path);
	if (bare >= 0)
		close(bare);
	return rc;
}

int persist_install(const char *path, const char *options, const struct cli_client_options *store,
		    bool typed)
{
	char cluster[33], *text;
	struct plan p;
	int rc = cli_run(store, CLI_CLIENT, learn_cluster, cluster);

	if (rc == CLI_OK)
		rc = make_plan(&p, path, options);
	if (rc != CLI_OK)
		return rc;
	p.file.text = text = mem_must_printf("ENDPOINTS='%s'\nCLUSTER='%s'\n%s", store->endpoints,
					     cluster, p.settings);
	if (file_exists(p.file.dir, p.name))
		rc = follow_same_store(&p, store->endpoints, cluster, typed);
	if (rc == CLI_OK)
		rc = start_mount(&p, path, store->timeout_ns);
	mem_free(text);
	return rc;
}

void persist_clear(const char *path)
{
	if (mount_detach_dead(path))
		log_death(path);
}

/* ---- lines of fstab ---- */

static bool cgroup_has(const char *text)
{
	struct buf groups = BUF_INIT;
	bool found = cli_read_file("/proc/self/cgroup", 65536, &groups) == 0 && groups.len > 0 &&
		     memmem(groups.data, groups.len, text, strlen(text));

	buf_release(&groups);
	return found;
}

bool persist_in_mount_unit(void)
{
	return getenv("INVOCATION_ID") && cgroup_has(".mount\n");
}

static bool is_same_file(const char *a, const char *b)
{
	struct stat x, y;

	return stat(a, &x) == 0 && stat(b, &y) == 0 && x.st_dev == y.st_dev && x.st_ino == y.st_ino;
}

/* systemd must know this process by its id, and paxfs-flush.service must reach its socket. */
static bool in_login_of_root(void)
{
	char path[PROC_PATH_SIZE];

	return geteuid() == 0 && cgroup_has("/user.slice/") && cgroup_has(".scope\n") &&
	       is_same_file(proc_path(path, 1, "exe"), "/lib/systemd/systemd") &&
	       is_same_file(proc_path(path, 1, "ns/pid"), "/proc/self/ns/pid") &&
	       is_same_file(proc_path(path, 1, "ns/net"), "/proc/self/ns/net");
}

void persist_guard_queue(void)
{
	bool by_hand = in_login_of_root();

	if ((!by_hand && !persist_in_mount_unit()) || !service_start_soon("paxfs-flush.service"))
		return;
	if (!by_hand || !service_ask_for_scope())
		return;
	/* systemd answers before it moves the process. A child forked earlier would stay behind. */
	for (unsigned ms = 0; ms < SCOPE_WAIT_MS && !cgroup_has("/paxfs-mount-"); ms++)
		usleep(1000);
}

int persist_open_bare(const char *path)
{
	struct statfs fs;

	if (statfs(path, &fs) != 0 || fs.f_type == AUTOFS_SUPER_MAGIC)
		return -1;
	return open(path, O_RDONLY | O_CLOEXEC);
}

bool persist_await_remount(const char *path, int bare, bool refused)
{
	if (!mount_is_dead(path))
		return false;
	log_death(path);
	if (bare < 0) { /* the next use mounts it */
		(void)mount_detach_dead(path);
		return false;
	}
	if (!set_immutable(bare, true))
		syslog(LOG_DAEMON | LOG_WARNING, STAYS_WRITABLE, path, strerror(errno));
	sleep(refused ? REFUSED_S : RESTART_S);
	return true;
}
