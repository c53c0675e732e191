#include "tools/cli/queue_watch.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "base/env.h"
#include "base/mem.h"
#include "base/mono_clock.h"
#include "base/u64.h"
#include "mount/mount_row.h"
#include "observe/health/status_size.h"
#include "tools/output/progress_line.h"

#define LOOK_MS	   10
#define QUIET_NS   NS_PER_S /* a shorter wait shows no progress */
#define DISCARD_NS (10 * NS_PER_S)
#define SNAPSHOT_NS (5 * NS_PER_S) /* a stalled mount, perhaps of another store, delays one so long */

/* The pid of a local store's mount is that of its anchor, which leads the server's session. */
static bool belongs_to(pid_t server, pid_t mount)
{
	return server == mount || (server > 0 && getsid(server) == mount);
}

/* Anybody may take such a name, so the listener's user decides. */
static struct queue_watch *connect_to(const struct queue_name *name, uid_t uid, pid_t pid)
{
	struct sockaddr_un address;
	struct ucred peer;
	socklen_t len = queue_address(name, &address), peer_len = sizeof(peer);
	int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);

	if (fd < 0)
		return NULL;
	if (connect(fd, (struct sockaddr *)&address, len) == 0 &&
	    getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &peer_len) == 0 &&
	    (pid ? belongs_to(peer.pid, pid) : peer.uid == uid)) {
		struct queue_watch w = {.name = *name, .pid = peer.pid, .fd = fd};

		return mem_must_dup(&w, sizeof(w));
	}
	close(fd);
	return NULL;
}

/* A line of /proc/net/unix. Connections have their listener's name, but not its flags. */
static bool parse_listener(const char *line, struct queue_name *n)
{
	/* NOLINTNEXTLINE(cert-err34-c): a wrong number only names no socket */
	return sscanf(line, "%*s %*s %*s 00010000 %*s %*s %*s @" QUEUE_SOCKET, &n->device,
		      &n->started_ns, &n->queues) == 3;
}

struct queue_watch *queue_watch_open(uid_t uid, dev_t device, pid_t pid)
{
	FILE *f = fopen("/proc/net/unix", "re");
	struct queue_watch *list = NULL;
	char line[256];

	while (f && fgets(line, sizeof(line), f)) {
		struct queue_name n;
		struct queue_watch *w;

		if (!parse_listener(line, &n) || (device && n.device != device) ||
		    (device && list && n.started_ns < list->name.started_ns))
			continue;
		w = connect_to(&n, uid, pid);
		if (!w)
			continue;
		if (device)
			queue_watch_free(list);
		else
			w->next = list;
		list = w;
	}
	if (f)
		(void)fclose(f);
	return list;
}

void queue_watch_free(struct queue_watch *list)
{
	while (list) {
		struct queue_watch *next = list->next;

		close(list->fd);
		mem_free(list);
		list = next;
	}
}

static bool awaits_pages(const struct queue_status *s)
{
	return s->state == QUEUE_WRITING_BACK || s->is_settling;
}

static void take_status(struct queue_watch *w, const struct queue_status *s)
{
	bool has_pages = !awaits_pages(s);

	if (!w->heard)
		w->batch = s->batch_last;
	if (s->state == QUEUE_ENDING)
		w->shrank_ns = mono_clock_ns() - u64_min(s->stalled_ns, mono_clock_ns());
	else if (s->batch_done > w->status.batch_done || s->bytes < w->status.bytes ||
		 (s->state == QUEUE_WRITING_BACK && s->written_back > w->status.written_back))
		w->shrank_ns = mono_clock_ns();
	w->status = *s;
	w->heard |= has_pages;
	w->asked = false;
	w->done = s->state == QUEUE_ENDED || (w->only_pages && has_pages) ||
		  (s->state == QUEUE_SERVING && s->batch_done >= w->batch);
}

/* A mount that ends with an unread question causes one ECONNRESET, before its last status. */
static void ask(struct queue_watch *w)
{
	while (!w->done) {
		struct queue_status s = {0};
		ssize_t n = recv(w->fd, &s, sizeof(s), 0);

		if (n > 0)
			take_status(w, &s);
		else if (n == 0)
			w->done = w->died = true;
		else if (errno != ECONNRESET)
			break;
	}
	if (!w->done && !w->asked)
		w->asked = send(w->fd, "?", 1, MSG_NOSIGNAL) == 1;
}

/* Asks each mount once. *@shrank_ns is the latest progress of those that are not done. */
static struct queue_outcome ask_all(struct queue_watch *list, uint64_t *shrank_ns)
{
	struct queue_outcome o = {0};

	*shrank_ns = 0;
	for (struct queue_watch *w = list; w; w = w->next) {
		ask(w);
		o.lost += w->status.lost;
		/* A default mount seldom has anything to lose, so only its own word counts. */
		o.died |= w->died && (w->name.queues & QUEUES_CALLS || awaits_pages(&w->status));
		if (w->done)
			continue;
		o.stalled = true;
		o.bytes += w->status.bytes;
		o.writes_back |= awaits_pages(&w->status);
		*shrank_ns = u64_max(*shrank_ns, w->shrank_ns);
	}
	return o;
}

static void show(struct progress_line *line, const struct queue_outcome *o, uint64_t stalled_ns)
{
	struct msg text = {"waiting for the mount's process"};
	char size[16];

	status_size(size, o->bytes);
	if (o->writes_back)
		msg_set(&text, 0, "storing changes of mapped files");
	else if (o->bytes > 0)
		msg_set(&text, 0, "storing changes: %s left", size);
	if (stalled_ns >= 3 * NS_PER_S)
		msg_add(&text, "; no progress for %llu s",
			(unsigned long long)(stalled_ns / NS_PER_S));
	progress_line_show(line, &text, mono_clock_ns());
}

static struct queue_outcome await(struct queue_watch *list, bool only_pages, uint64_t stall_ns)
{
	struct progress_line line = {0};
	uint64_t begin_ns = mono_clock_ns(), shrank_ns;
	struct queue_outcome o;

	for (struct queue_watch *w = list; w; w = w->next) {
		w->done = !(w->name.queues & (only_pages ? QUEUES_PAGES : ~0u)) ||
			  w->status.state == QUEUE_ENDED;
		w->only_pages = only_pages;
		w->heard = false;
		w->shrank_ns = begin_ns;
	}
	for (;;) {
		o = ask_all(list, &shrank_ns);
		if (!o.stalled || (stall_ns && mono_clock_ns() - shrank_ns >= stall_ns))
			break;
		if (mono_clock_ns() - begin_ns >= QUIET_NS)
			show(&line, &o, mono_clock_ns() - shrank_ns);
		(void)poll(NULL, 0, LOOK_MS);
	}
	progress_line_clear(&line);
	return o;
}

struct queue_outcome queue_watch_wait(struct queue_watch *list, uint64_t stall_ns)
{
	return await(list, false, stall_ns);
}

struct queue_outcome queue_watch_wait_for_pages(struct queue_watch *list, uint64_t stall_ns)
{
	return await(list, true, stall_ns);
}

void queue_watch_before_snapshot(void)
{
	struct queue_watch *list = queue_watch_open(geteuid(), 0, 0);

	if (queue_watch_wait_for_pages(list, SNAPSHOT_NS).stalled)
		fprintf(stderr, "paxfs: a mount of this machine makes no progress: the snapshot may "
				"miss its last changes to mapped files\n");
	queue_watch_free(list);
}

/* A mount that holds its superblock goes on serving after the unmount. */
static bool keeps_changes_after_unmount(const struct queue_watch *w)
{
	bool is_mounted = false;

	if (w->status.state == QUEUE_ENDING)
		return w->status.is_settling || w->status.batch_done < w->status.batch_last;
	if (w->status.state != QUEUE_WRITING_BACK)
		return false;
	for (struct mount_scan s = {0}; mount_scan_next(&s);)
		is_mounted |= s.row.device == w->name.device;
	return !is_mounted;
}

/* The signal repeats: the mount may not have had a first one. */
struct queue_outcome queue_watch_discard(struct queue_watch *list)
{
	uint64_t end_ns = mono_clock_ns() + DISCARD_NS, shrank_ns;

	for (;;) {
		struct queue_outcome o = ask_all(list, &shrank_ns);

		if (!o.stalled || mono_clock_ns() >= end_ns)
			return o;
		for (const struct queue_watch *w = list; w; w = w->next)
			if (!w->done && w->pid > 0 && keeps_changes_after_unmount(w))
				(void)kill(w->pid, SIGTERM);
		(void)poll(NULL, 0, 10 * LOOK_MS);
	}
}
