/* `paxfs local down`: lets programs finish with the mount, unmounts, stops. */
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <time.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "mount/mount_watchdog.h"
#include "tools/cli/caller.h"
#include "tools/cli/queue_watch.h"
#include "tools/local/local.h"
#include "tools/local/mount_users.h"
#include "tools/local/process.h"
#include "tools/output/screen.h"

#define STOP_NS	   (15 * NS_PER_S)
#define STALL_NS   (5 * NS_PER_S) /* of the mount's queue */
#define FINISH_S   10  /* for programs that use the mount */
#define LOOK_AGAIN 200 /* ms */

/* ---- who uses the mount ---- */

static unsigned users_of(const struct local_store *s, struct mount_user out[MOUNT_USERS_MAX])
{
	pid_t own[LOCAL_NODES_MAX + 1];
	unsigned count = 0;

	for (uint32_t i = 0; i <= s->node_count; i++) {
		char *path = local_store_pid_path(s, i ? s->nodes[i - 1].id : 0);

		own[count++] = process_running(path);
		mem_free(path);
	}
	return mount_users(s->mount, own, count, out);
}

static void list_users(const struct mount_user *users, unsigned n, const char *mount)
{
	screen_printf(stderr, "%s is in use by", mount);
	for (unsigned i = 0; i < n; i++)
		screen_printf(stderr, "%s %s (%d)", i ? "," : "", users[i].name, (int)users[i].pid);
	fputs("\n", stderr);
}

static bool said_yes(void)
{
	char line[16];

	fputs("Unmount anyway? File calls of these programs will fail. [y/N] ", stderr);
	return fgets(line, sizeof(line), stdin) && (line[0] == 'y' || line[0] == 'Y');
}

/* Those that wait for this very command are not waited for. */
static unsigned can_finish(const struct mount_user *users, unsigned n)
{
	unsigned count = 0;

	for (unsigned i = 0; i < n; i++)
		count += !users[i].above;
	return count;
}

static void let_finish(const struct local_store *s, struct mount_user *users, unsigned n)
{
	struct timespec t;
	time_t end;

	clock_gettime(CLOCK_MONOTONIC, &t);
	end = t.tv_sec + FINISH_S;
	if (can_finish(users, n))
		fprintf(stderr,
			"waiting up to %d s for these programs to finish (--force does not wait)\n",
			FINISH_S);
	while (can_finish(users, n) && t.tv_sec < end) {
		(void)poll(NULL, 0, LOOK_AGAIN);
		n = users_of(s, users);
		clock_gettime(CLOCK_MONOTONIC, &t);
	}
}

/* false: the user would rather keep the mount. */
static bool may_unmount(const struct local_store *s)
{
	struct mount_user users[MOUNT_USERS_MAX];
	unsigned n;

	if (!local_store_mount_runs(s) || !local_store_connection(s))
		return true;
	n = users_of(s, users);
	if (n == 0)
		return true;
	list_users(users, n, s->mount);
	if (isatty(STDIN_FILENO) && isatty(STDERR_FILENO))
		return said_yes();
	let_finish(s, users, n);
	return true;
}

/* ---- stopping ---- */

struct mounted {
	const struct local_store *store;
	unsigned connection;
	int abort_fd;
	pid_t pid;
};

static void abort_mount(const void *ctx)
{
	const struct mounted *mt = ctx;

	if (!mt->connection)
		return;
	(void)kill(mt->pid, SIGTERM); /* after this second signal, it logs what it drops */
	local_store_abort_mount(mt->store, mt->connection, mt->abort_fd);
	printf("the mount did not react, so its connection to the kernel was cut\n");
}

/* Process @id of the store (0: the mount); false when it still runs. */
static bool stop_one(const struct local_store *s, uint32_t id, unsigned *stopped)
{
	char *path = local_store_pid_path(s, id);
	bool mounts = id == local_store_mounter(s);
	struct mounted mt = {.store = s, .connection = mounts ? local_store_connection(s) : 0};
	pid_t pid = process_running(path);
	enum process_end end = PROCESS_ENDED;

	if (pid) {
		mt.pid = pid;
		mt.abort_fd = mt.connection ? fuse_abort_open(makedev(0, mt.connection)) : -1;
		end = process_stop(path, STOP_NS, abort_mount, &mt);
		if (mt.abort_fd >= 0)
			close(mt.abort_fd);
		*stopped += end != PROCESS_STAYS;
	}
	if (end == PROCESS_KILLED)
		printf("%s%.0u did not stop in time and was killed\n", id ? "node " : "the mount",
		       id);
	if (end == PROCESS_STAYS)
		cli_error(0,
			  "%s%.0u (process %d) does not end even after SIGKILL: it is stuck in the "
			  "kernel",
			  id ? "node " : "the mount", id, (int)pid);
	mem_free(path);
	return end != PROCESS_STAYS;
}

bool local_denied(const struct local_store *s)
{
	bool denied = false;

	for (uint32_t i = 0; i <= s->node_count && !denied; i++) {
		char *path = local_store_pid_path(s, i ? s->nodes[i - 1].id : 0);

		denied = process_denied(path);
		mem_free(path);
	}
	return denied;
}

/* Before anything is stopped: half a store helps nobody. */
static bool all_ours(const struct local_store *s)
{
	char *command, *data;

	if (!local_denied(s))
		return true;
	command = caller_command();
	data = caller_quoted(s->data);
	cli_error(
		0,
		"another user, perhaps root, started this store; stop it with: sudo %s local down "
		"--data %s",
		command, data);
	mem_free(command);
	mem_free(data);
	return false;
}

static int stop_all(const struct local_store *s)
{
	unsigned stopped = 0;
	bool all = stop_one(s, 0, &stopped); /* the mount, first */

	for (uint32_t i = 0; i < s->node_count; i++)
		all &= stop_one(s, s->nodes[i].id, &stopped);
	local_store_drop_dead_mount(s);
	local_store_give(s->data, true);
	printf("stopped %u process%s; the data stays in %s\n", stopped, stopped == 1 ? "" : "es",
	       s->data);
	return all ? CLI_OK : CLI_FAILED;
}

/* The mount gets little time to end, so it stores its queue before. */
static int flush_and_stop(const struct local_store *s, bool force)
{
	char *path = local_store_pid_path(s, local_store_mounter(s));
	pid_t pid = process_running(path);
	struct queue_watch *w = pid ? queue_watch_open(0, 0, pid) : NULL;
	struct queue_outcome o = queue_watch_wait(w, STALL_NS);
	int rc;

	if ((o.bytes > 0 || o.writes_back) && !force) {
		rc = cli_error(CLI_FAILED, "the mount cannot store its changes: start the nodes with "
			       "`paxfs local up`, or drop the changes with --force");
	} else {
		rc = stop_all(s);
		o = queue_watch_wait(w, STALL_NS);
		if (o.lost > 0 || o.died)
			rc = cli_error(force ? rc : CLI_FAILED, "the mount %s lost changes",
				       o.lost > 0 ? "has" : "may have");
	}
	queue_watch_free(w);
	mem_free(path);
	return rc;
}

int local_down(const struct local_args *a)
{
	struct local_store s;
	struct msg m = {""};
	int lock, rc = CLI_FAILED;

	if (local_store_load(&s, a->data, &m) != 0)
		return cli_error(CLI_FAILED, "%s", m.text);
	lock = local_store_lock(s.data);
	local_store_release(&s);
	if (local_store_load(&s, a->data, &m) != 0) /* as whoever held it has left it */
		rc = cli_error(CLI_FAILED, "%s", m.text);
	else if (all_ours(&s) && (a->force || may_unmount(&s)))
		rc = flush_and_stop(&s, a->force);
	local_store_release(&s);
	local_store_unlock(lock);
	return rc;
}
