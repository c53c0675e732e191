#include "csi/mounts/supervisor.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/child.h"
#include "base/err.h"
#include "base/list.h"
#include "base/logger.h"
#include "base/mono_clock.h"
#include "base/u64.h"
#include "mount/handover/anchor.h"
#include "mount/mount_refusal.h"

#define ANSWER_MS  5000
#define NEW_POD_NS (60 * NS_PER_S) /* for a pod to start; cache=fsync has a session of only 10 s */
#define FORCE_NS   (60 * NS_PER_S) /* an ending pod waits so long for transactions */

struct supervisor {
	struct anchor anchor;
	struct supervisor_pod pod;
	struct supervisor_job job;
	struct stage_texts texts;
	bool started, served; /* a server of this process has */
	int signals, listener;
	int to_anchor, predecessor, heir; /* sockets, or -1 */
	bool heir_waits;		  /* for the answer to its PAUSE */
	int former_server;		  /* a pidfd of the predecessor's, or -1 */
	bool leaves;
	uint64_t anchored_ns, pause_ns; /* while it leaves: the anchor's last sight; the next try */
};

static bool say(int socket, enum anchor_type type, const char *text)
{
	return anchor_send(socket, &(struct anchor_packet){.type = type}, text, NULL);
}

static bool hears(int socket, enum anchor_type type, int timeout_ms, struct anchor_message *in)
{
	return anchor_receive(socket, timeout_ms, in) == 0 && in->packet.type == type;
}

static bool send_mount(const struct anchor *a, int socket, const char *text)
{
	struct anchor_packet p = {.type = ANCHOR_HOLD, .device = a->device, .ns = a->session_ns};

	return anchor_send(socket, &p, text, (int[]){a->fuse_fd, a->state_fd, a->abort_fd, -1});
}

/* Why the server has not paused, without the advice for `paxfs mount --upgrade`. */
static const char *refusal(struct anchor *a)
{
	char *advice = strstr(a->server.why.text, MOUNT_OR_FORCE);

	if (advice)
		*advice = '\0';
	return a->server.why.text;
}

static void drop_heir(struct supervisor *s)
{
	anchor_close(&s->heir);
	s->heir_waits = false;
}

/* ---- servers ---- */

[[noreturn]] static void exec_server(const struct supervisor *s, int socket)
{
	const struct csi_config *c = s->pod.cfg;
	struct anchor_packet p = {.type = ANCHOR_FAILED, .number = -ERR_IO};
	char fd[16], timeout[32];

	snprintf(fd, sizeof(fd), "%d", fcntl(socket, F_DUPFD, 3));
	snprintf(timeout, sizeof(timeout), "%" PRIu64 "ms", s->job.connect_ms);
	execlp(c->paxfs, "paxfs-server", "mount", "--anchor-fd", fd, "--anchor-endpoints", "", "-f",
	       "-t", timeout, "-o", s->texts.options, "--", c->endpoints ? c->endpoints : "",
	       s->texts.path, (char *)NULL);
	snprintf(p.text, sizeof(p.text), "cannot run %s: %s", c->paxfs, strerror(errno));
	(void)anchor_send(socket, &p, NULL, NULL);
	_exit(1);
}

/* The server has saved or died. False: nobody else has taken the mount. */
static bool hand_over(struct supervisor *s)
{
	struct anchor_message in;

	if (s->heir_waits && say(s->heir, ANCHOR_SAVED, NULL) &&
	    hears(s->heir, ANCHOR_SERVING, (int)(s->anchor.session_ns / NS_PER_MS), &in))
		return true;
	drop_heir(s);
	if (!s->leaves)
		return false;
	if (say(s->to_anchor, ANCHOR_SAVED, NULL) && hears(s->to_anchor, ANCHOR_SAVED, ANSWER_MS, &in))
		return true;
	anchor_close(&s->to_anchor);
	return false;
}

static int start_server(struct anchor *a, int program, struct anchor_server *out)
{
	struct supervisor *s = container_of(a, struct supervisor, anchor);
	struct child c = {.channel = CHILD_SOCKET, .unblocks_signals = true, .death_signal = SIGKILL};

	(void)program;
	if (s->started && !s->served) /* the mount stays where it was, and the driver tries again */
		_exit(1);
	if (s->served && hand_over(s)) {
		log_info("handed " LOG_NAME " over", s->texts.volume);
		_exit(0);
	}
	s->started = true;
	if (child_start(&c) < 0)
		return errno;
	if (c.pid == 0)
		exec_server(s, c.fd);
	out->socket = c.fd;
	out->pid = c.pid;
	return 0;
}

static void kill_server(struct anchor *a, const struct anchor_server *server)
{
	(void)a;
	if (server->pid > 0)
		(void)kill(server->pid, SIGKILL);
}

static void heard(struct anchor *a, const struct anchor_packet *p)
{
	const struct supervisor *s = container_of(a, struct supervisor, anchor);

	if (p->type == ANCHOR_HOLD && !strstr(s->texts.options, "session_timeout="))
		a->session_ns = u64_max(a->session_ns, NEW_POD_NS);
}

static void reap(struct anchor *a)
{
	for (pid_t pid; (pid = waitpid(-1, NULL, WNOHANG)) > 0;) {
		struct anchor_server *known = pid == a->next.pid ? &a->next : &a->server;

		if (pid == known->pid)
			known->pid = 0;
		else
			anchor_former_server_gone(a);
	}
}

/* ---- what the others must know ---- */

static void become_owner(struct supervisor *s)
{
	struct stage_record *r = &s->job.record;

	(void)say(s->predecessor, ANCHOR_SERVING, NULL);
	anchor_close(&s->predecessor);
	s->served = s->job.locked = true;
	if (r->head.server == 0)
		return;
	s->former_server = (int)syscall(SYS_pidfd_open, (pid_t)r->head.server, 0);
	if (s->former_server < 0)
		anchor_former_server_gone(&s->anchor);
	log_info("took " LOG_NAME " over", s->texts.volume);
}

/* The record comes after the anchor, because it makes the pod ready. */
static void announce(struct supervisor *s)
{
	const struct anchor *a = &s->anchor;
	struct stage_record *r = &s->job.record;
	struct stage_head now = {a->ending ? STAGE_ENDING : STAGE_MOUNTED, a->device, s->pod.started_ns,
				 s->pod.round, a->server.serving ? a->server.pid : 0};

	if (a->ending) {
		(void)say(s->to_anchor, ANCHOR_ENDING, NULL);
		anchor_close(&s->to_anchor);
		drop_heir(s);
	} else if (s->to_anchor < 0) {
		s->to_anchor = stage_connect(STAGE_ANCHOR);
		if (!send_mount(a, s->to_anchor, r->name))
			anchor_close(&s->to_anchor);
	}
	if (now.server > 0 && memcmp(&now, &r->head, sizeof(now)) != 0) {
		r->head = now;
		stage_record_write(r);
	}
	(void)say(s->job.caller, ANCHOR_SERVING, NULL);
	anchor_close(&s->job.caller);
	if (s->heir_waits && !a->pausing) {
		(void)say(s->heir, ANCHOR_REFUSED, refusal(&s->anchor));
		s->heir_waits = false;
	}
}

/* ---- requests ---- */

static bool may_pause(const struct supervisor *s)
{
	return s->served && s->anchor.server.serving && !s->anchor.ending && s->anchor.stops == 0;
}

/* A second stop would drop the queue. */
static void stop(struct anchor *a)
{
	if (a->stops > 0)
		return;
	if (!a->was_served && a->server.pid > 0)
		(void)kill(a->server.pid, SIGTERM);
	anchor_stop(a, mono_clock_ns());
}

static void on_connection(struct supervisor *s)
{
	struct anchor_packet lock = {.type = ANCHOR_OFFER};
	struct anchor_message in;
	int fd = stage_accept(s->listener);

	if (fd < 0)
		return;
	if (hears(fd, ANCHOR_STOP, ANSWER_MS, &in))
		stop(&s->anchor);
	if (in.packet.type == ANCHOR_HELLO && s->heir < 0 && may_pause(s) &&
	    send_mount(&s->anchor, fd, s->anchor.server.version) &&
	    anchor_send(fd, &lock, NULL, (int[]){s->job.record.fd, -1}))
		s->heir = fd;
	else
		close(fd);
	anchor_message_release(&in);
}

static void hear_heir(struct supervisor *s)
{
	struct anchor_message in;

	s->heir_waits = hears(s->heir, ANCHOR_PAUSE, 0, &in) && may_pause(s);
	if (!s->heir_waits)
		drop_heir(s);
	else if (!s->anchor.pausing)
		anchor_pause(&s->anchor, false);
}

static void begin_leaving(struct supervisor *s)
{
	s->leaves = true;
	s->anchored_ns = mono_clock_ns();
	if (!s->pod.ended_ns)
		s->pod.ended_ns = s->anchored_ns;
	anchor_close(&s->pod.leave);
	if (!s->served && s->anchor.next.socket >= 0) /* its server has not touched the mount */
		_exit(1);
	if (s->served && s->to_anchor < 0 && !s->anchor.ending)
		log_warn("the mount of " LOG_NAME " waits for the anchor", s->texts.volume);
}

static void try_to_leave(struct supervisor *s, uint64_t now_ns)
{
	struct anchor *a = &s->anchor;

	if (s->to_anchor >= 0)
		s->anchored_ns = now_ns;
	if (!may_pause(s) || a->pausing || now_ns < s->pause_ns)
		return;
	if (s->to_anchor >= 0) {
		if (s->pause_ns && a->server.why.text[0])
			log_warn("still serving " LOG_NAME ": %s", s->texts.volume, refusal(a));
		anchor_pause(a, now_ns - s->pod.ended_ns >= FORCE_NS);
		s->pause_ns = now_ns + NS_PER_S;
	} else if (now_ns - s->anchored_ns >= NEW_POD_NS) {
		log_error("no anchor runs: unmounting " LOG_NAME, s->texts.volume);
		stop(a);
	}
}

/* ---- the process ---- */

static void await_events(struct supervisor *s, const struct pollfd *of_anchor, bool timed)
{
	enum { SIGNALS, LEAVE, TO_ANCHOR, FORMER, HEIR, LISTENER, OWN };
	const int fds[OWN] = {s->signals, s->pod.leave, s->to_anchor, s->former_server, s->heir,
			      s->listener};
	struct pollfd polls[OWN + ANCHOR_POLLS];

	for (int i = 0; i < OWN; i++)
		polls[i] = (struct pollfd){fds[i], POLLIN, 0};
	memcpy(polls + OWN, of_anchor, ANCHOR_POLLS * sizeof(*polls));
	(void)poll(polls, OWN + ANCHOR_POLLS, timed ? STAGE_LOOK_MS : -1);
	(void)stage_signals_end(s->signals);
	reap(&s->anchor);
	if (polls[TO_ANCHOR].revents) {
		anchor_close(&s->to_anchor);
		(void)poll(NULL, 0, 10); /* an anchor may refuse the mount again and again */
	}
	if (polls[LEAVE].revents)
		begin_leaving(s);
	if (polls[FORMER].revents) {
		anchor_former_server_gone(&s->anchor);
		anchor_close(&s->former_server);
	}
	if (polls[HEIR].revents)
		hear_heir(s);
	if (polls[LISTENER].revents)
		on_connection(s);
}

static void turn(struct supervisor *s)
{
	struct anchor *a = &s->anchor;
	struct pollfd polls[ANCHOR_POLLS];
	bool timed = anchor_step(a, mono_clock_ns(), polls) != UINT64_MAX;

	if (a->over)
		return;
	if (!s->served && a->was_served && a->server.serving && a->server.pid > 0)
		become_owner(s);
	if (s->predecessor >= 0 && a->upgrade.program < 0) /* the takeover has failed */
		_exit(1);
	if (s->job.locked && s->listener < 0)
		s->listener = stage_listen(s->job.record.name);
	if (s->served)
		announce(s);
	if (s->leaves)
		try_to_leave(s, mono_clock_ns());
	await_events(s, polls, timed || s->leaves || s->to_anchor < 0 || s->listener < 0);
}

/* Gets the mount from the anchor, or from another pod's supervisor. */
static void adopt(struct supervisor *s)
{
	struct stage_record *r = &s->job.record;
	struct anchor_message hold = {0}, lock;
	int fd = stage_connect(s->job.locked ? STAGE_ANCHOR : r->name);
	bool absent = fd < 0 && (errno == ENOENT || errno == ECONNREFUSED);

	if (!say(fd, ANCHOR_HELLO, r->name) || !hears(fd, ANCHOR_HOLD, ANSWER_MS, &hold)) {
		if (s->job.locked && (absent || hold.packet.type == ANCHOR_REFUSED))
			stage_record_abort(r);
		_exit(1);
	}
	if (s->job.locked) {
		anchor_close(&fd);
	} else {
		s->predecessor = fcntl(fd, F_DUPFD_CLOEXEC, 3);
		if (s->predecessor < 0 || !hears(fd, ANCHOR_OFFER, ANSWER_MS, &lock))
			_exit(1);
		close(r->fd);
		r->fd = anchor_message_take(&lock, 0);
	}
	anchor_adopt(&s->anchor, &hold, fd, mono_clock_ns());
}

[[noreturn]] static void supervise(struct supervisor *s)
{
	static const struct anchor_ops ops = {start_server, kill_server, heard};
	struct anchor_packet failed = {.type = ANCHOR_FAILED};
	struct anchor *a = &s->anchor;

	(void)prctl(PR_SET_NAME, "paxfs-csi-mount");
	s->signals = stage_signals();
	s->listener = s->to_anchor = s->predecessor = s->heir = s->former_server = -1;
	(void)stage_record_read(&s->job.record, &s->texts); /* a torn record never had a mount */
	/* A pod has one program, which start_server() knows: any descriptor can stand for it. */
	anchor_init(a, &ops, s->texts.path, fcntl(stage_dir(), F_DUPFD_CLOEXEC, 3));
	if (s->job.caller < 0)
		adopt(s);
	while (!a->over)
		turn(s);
	if (s->job.locked)
		stage_record_remove(&s->job.record);
	failed.number = (uint32_t)-a->err;
	if (!anchor_send(s->job.caller, &failed, a->why.text, NULL) && a->err)
		log_error(LOG_NAME ": " LOG_NAME, s->texts.volume, a->why.text);
	_exit(0);
}

pid_t supervisor_start(const struct supervisor_pod *pod, const struct supervisor_job *job)
{
	/* kubelet's connection and the volume's lock file must close with the caller. */
	struct child c = {.closes_rest = true,
			  .keep = {stage_dir(), pod->leave, job->record.fd, job->caller}};

	if (child_start(&c) == 0)
		supervise(&(struct supervisor){.pod = *pod, .job = *job});
	return c.pid;
}
