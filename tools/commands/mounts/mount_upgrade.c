#include "tools/commands/mounts/mount_upgrade.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/proc.h"
#include "base/u64.h"
#include "base/version.h"
#include "mount/handover/anchor_parent.h"
#include "mount/handover/anchor_protocol.h"
#include "mount/mount.h"
#include "tools/cli/cli.h"
#include "tools/cli/queue_watch.h"
#include "tools/commands/mounts/persist.h"
#include "tools/output/json_out.h"
#include "tools/output/screen.h"
#include "tools/txn/mount_table.h"

#define CANNOT	 "cannot upgrade %s: "
#define LISTENER "%*s %*s %*s 00010000 %*s %*s %*s @" ANCHOR_SOCKET /* in /proc/net/unix */

struct found {
	int socket;
	bool shares_root;
	unsigned long long started_ns;
	pid_t pid;
};

/* A mount's id belongs to one namespace, and its path starts at the process's root. /proc/PID/root
 * is unreadable once a process has held a key. */
static bool shares_root(pid_t pid)
{
	struct mount_scan theirs = {.pid = pid}, ours = {0};
	/* A peer in another pid namespace may have pid 0. */
	bool same = pid > 0 && mount_scan_next(&theirs) && mount_scan_next(&ours) &&
		    slice_eq(slice_of(theirs.row.line, theirs.len), slice_of(ours.row.line, ours.len));

	mount_scan_release(&theirs);
	mount_scan_release(&ours);
	return same;
}

/* Anybody may take such a name, so the listener's user and root directory decide. */
static void try_anchor(const struct mount_row *row, unsigned long long started_ns, struct found *best)
{
	struct sockaddr_un address;
	struct ucred peer;
	socklen_t len = anchor_address(row->device, started_ns, &address), peer_len = sizeof(peer);
	int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);

	if (fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_PASSCRED, &(int){1}, sizeof(int)) == 0 &&
	    connect(fd, (struct sockaddr *)&address, len) == 0 &&
	    getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &peer_len) == 0 && peer.uid == row->owner) {
		struct found it = {fd, shares_root(peer.pid), started_ns, peer.pid};

		if (it.shares_root == best->shares_root ? started_ns > best->started_ns
							: it.shares_root) {
			fd = best->socket;
			*best = it;
		}
	}
	anchor_close(&fd);
}

/* The newest one: an ending mount may have had the same device. */
static struct found find_anchor(const struct mount_row *row)
{
	FILE *f = fopen("/proc/net/unix", "re");
	struct found best = {.socket = -1};
	unsigned long long device, ns;
	char line[256];

	while (f && fgets(line, sizeof(line), f))
		/* NOLINTNEXTLINE(cert-err34-c): a wrong number only names no socket */
		if (sscanf(line, LISTENER, &device, &ns) == 2 && device == row->device)
			try_anchor(row, ns, &best);
	if (f)
		(void)fclose(f);
	return best;
}

/* mount_daemon_run() has made the command line. NULL: the process is no server. */
static char *options_of_server(pid_t pid)
{
	char path[PROC_PATH_SIZE], *word = NULL, *options = NULL;
	bool is_server = false, follows = false;
	FILE *f = fopen(proc_path(path, pid, "cmdline"), "re");
	size_t size = 0;

	while (f && !options && getdelim(&word, &size, '\0', f) > 0) {
		options = follows ? mem_must_strdup(word) : NULL;
		is_server |= strcmp(word, "--anchor-cwd") == 0;
		follows = is_server && strcmp(word, "-o") == 0;
	}
	if (f)
		(void)fclose(f);
	free(word);
	return options;
}

char *mount_upgrade_options(const struct mount_row *row)
{
	struct found anchor = find_anchor(row);
	char path[PROC_PATH_SIZE], child[16], *options = NULL;
	FILE *f;

	anchor_close(&anchor.socket);
	f = fopen(proc_path(path, anchor.pid, "children"), "re");
	while (f && !options && fscanf(f, "%15s", child) == 1)
		options = options_of_server((pid_t)strtol(child, NULL, 10));
	if (f)
		(void)fclose(f);
	return options;
}

static int tell_no_anchor(const struct mount_row *row)
{
	struct queue_watch *w;
	struct msg m = {""};

	if (mount_check_alive(row->place, &m) != 0)
		return cli_error(CLI_FAILED, "%s", m.text);
	w = queue_watch_open(row->owner, row->device, 0);
	if (w)
		msg_set(&m, 0,
			"another program runs this mount. For `paxfs node --mount`, restart that node. "
			"For a Kubernetes volume, update the driver");
	else
		msg_set(&m, 0, "run this command in the mount's network namespace");
	queue_watch_free(w);
	return cli_error(CLI_FAILED, CANNOT "%s", row->place, m.text);
}

/* Who has sent the next packet, or 0. The listener's pid may belong to another process by now. */
static pid_t await_sender(int socket, int wait_ms)
{
	union {
		struct cmsghdr head;
		char bytes[CMSG_SPACE(sizeof(struct ucred))];
	} control = {.bytes = {0}};
	struct msghdr h = {.msg_control = &control, .msg_controllen = sizeof(control)};
	struct ucred sender = {0};

	(void)poll(&(struct pollfd){.fd = socket, .events = POLLIN}, 1, wait_ms);
	if (recvmsg(socket, &h, MSG_PEEK) >= 0 && control.head.cmsg_type == SCM_CREDENTIALS)
		memcpy(&sender, control.bytes + CMSG_LEN(0), sizeof(sender));
	return sender.pid;
}

/* The descriptors would lead a listener out of its container. Without them, an anchor refuses. */
static int ask(const struct mount_upgrade *u, const struct found *anchor, uint64_t timeout_ns,
	       struct anchor_message *out)
{
	struct anchor_packet p = {.type = ANCHOR_UPGRADE, .ns = timeout_ns};
	int wait_ms = timeout_ns ? (int)u64_min(timeout_ns / NS_PER_MS, INT_MAX) : -1;
	int fds[] = {anchor_own_program(), open("/", O_PATH | O_CLOEXEC), -1};
	bool trusted = shares_root(await_sender(anchor->socket, wait_ms));
	int err = anchor_receive(anchor->socket, 0, out);

	p.flags = (u->force ? ANCHOR_FORCE : 0) | (u->if_changed ? ANCHOR_IF_CHANGED : 0);
	if (!err) /* a refusal may wait already */
		(void)anchor_send(anchor->socket, &p, NULL, trusted ? fds : NULL);
	anchor_close(&fds[0]);
	anchor_close(&fds[1]);
	while (!err && out->packet.type != ANCHOR_RESULT)
		err = anchor_receive(anchor->socket, -1, out);
	return err;
}

static int report(const struct mount_upgrade *u, const char *place, const struct anchor_packet *p)
{
	bool upgraded = p->number == ANCHOR_UPGRADED;
	double seconds = (double)p->ns / 1e9;

	if (!upgraded && p->number != ANCHOR_UNCHANGED)
		return cli_error(p->number == ANCHOR_TIMED_OUT ? CLI_UNREACHABLE : CLI_FAILED,
				 CANNOT "%s", place, p->text);
	if (u->json)
		return json_print(json_pack("{s:b, s:s, s:s, s:I, s:f}", "upgraded", upgraded,
					    "old_version", p->text, "version", PAXFS_VERSION,
					    "server_pid", (json_int_t)p->pid, "seconds", seconds),
				  JSON_COMPACT | JSON_REAL_PRECISION(4));
	if (upgraded)
		screen_printf(stdout, "upgraded %s from %s to %s in %.2f s", place, p->text,
			      PAXFS_VERSION, seconds);
	else
		screen_printf(stdout, "%s runs this program already", place);
	putchar('\n');
	return cli_flush(CLI_OK);
}

static int upgrade_row(const struct mount_upgrade *u, const struct mount_row *row, uint64_t timeout_ns)
{
	struct anchor_message in;
	struct found anchor;
	int err;

	if (geteuid() != 0 && geteuid() != row->owner)
		return cli_error(CLI_FAILED, CANNOT "another user has mounted it: use sudo", row->place);
	anchor = find_anchor(row);
	if (anchor.socket < 0)
		return tell_no_anchor(row);
	err = ask(u, &anchor, timeout_ns, &in);
	close(anchor.socket);
	if (err == ERR_TIMEOUT)
		return cli_error(CLI_UNREACHABLE,
				 CANNOT "it is stopped, or busy with a crash or another upgrade",
				 row->place);
	if (err)
		return cli_error(CLI_FAILED, CANNOT "the mount has ended", row->place);
	persist_warn_of_edits(row->place);
	return report(u, row->place, &in.packet);
}

int mount_upgrade(const struct mount_upgrade *u, const char *path, uint64_t timeout_ns)
{
	struct mount_table t = {0};
	int rc = mount_table_read(&t);
	const struct mount_row *row = rc ? NULL : mount_table_at(&t, path);

	if (row)
		rc = upgrade_row(u, row, timeout_ns);
	else if (rc == CLI_OK)
		rc = cli_error(CLI_FAILED, "%s is not the mount point of a paxfs mount", path);
	mount_table_release(&t);
	return rc;
}
