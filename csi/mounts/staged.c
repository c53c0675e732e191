#include "csi/mounts/staged.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/child.h"
#include "base/env.h"
#include "base/err.h"
#include "base/list.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/mono_clock.h"
#include "base/u64.h"
#include "csi/mounts/supervisor.h"
#include "mount/handover/anchor_protocol.h"

#define SOON_MS	  20
#define RETRY_NS  (2 * NS_PER_S) /* after a takeover has failed */
#define STALL_NS  (2 * NS_PER_S) /* saved mounts wait so long for the next one of an ending pod */
#define TAKEOVERS 8u		 /* at a time, so that each pause is short */

static struct supervisor_pod pod;

/* ---- the pod's main process ---- */

struct attempt { /* a supervisor whose server has not served yet */
	char name[STAGE_NAME];
	uint64_t round;
	pid_t pid; /* 0: it has failed, and the next one starts at: */
	uint64_t retry_ns;
	LIST_ENTRY(attempt) link;
};

struct driver {
	LIST_HEAD(, attempt) attempts;
	unsigned attempt_count;
	int signals;
	pid_t service; /* the child that serves kubelet, or 0 */
	bool ends, failed;
};

struct census {
	unsigned foreign; /* mounts that this pod has yet to take over */
	unsigned own;	  /* its supervisors */
	unsigned leaving; /* those of them from earlier rounds */
};

static struct attempt *attempt_find(const struct driver *d, const char *name)
{
	struct attempt *a;

	LIST_FOREACH(a, &d->attempts, link)
		if (strcmp(a->name, name) == 0)
			break;
	return a;
}

static void attempt_new(struct driver *d, const struct stage_record *r, bool locked)
{
	struct attempt *a = mem_must_alloc(sizeof(*a));
	pid_t pid = supervisor_start(&pod, &(struct supervisor_job){*r, locked, .caller = -1});

	memcpy(a->name, r->name, STAGE_NAME);
	a->round = pod.round;
	a->pid = pid > 0 ? pid : 0;
	a->retry_ns = mono_clock_ns() + RETRY_NS;
	LIST_INSERT_HEAD(&d->attempts, a, link);
	d->attempt_count++;
}

static void attempt_free(struct driver *d, struct attempt *a)
{
	LIST_REMOVE(a, link);
	mem_free(a);
	d->attempt_count--;
}

static void count_own(struct census *c, uint64_t round)
{
	c->own++;
	c->leaving += round < pod.round;
}

static void look_at(struct driver *d, struct stage_record *r, bool resumes, struct census *c)
{
	struct attempt *a = attempt_find(d, r->name);
	bool locked = stage_record_lock(r);

	if (locked && stage_record_read(r, NULL) && r->head.pod_ns != 0) {
		r->head.pod_ns = 0; /* whoever resumes it must not look like its last owner */
		stage_record_write(r);
	}
	if (r->head.pod_ns == pod.started_ns) {
		count_own(c, r->head.round);
		if (a)
			attempt_free(d, a);
	} else if (r->head.pod_ns < pod.started_ns) {
		c->foreign++;
		if (!a && (locked ? resumes : !d->ends && d->attempt_count < TAKEOVERS))
			attempt_new(d, r, locked);
	}
}

static struct census scan(struct driver *d, bool resumes)
{
	struct census c = {0};
	struct attempt *a, *next;

	for (struct stage_list l = {0}; stage_list_next(&l);)
		look_at(d, &l.record, resumes, &c);
	LIST_FOREACH_SAFE(a, &d->attempts, link, next) {
		if (a->pid)
			count_own(&c, a->round);
		else if (mono_clock_ns() >= a->retry_ns)
			attempt_free(d, a);
	}
	return c;
}

static void await_signals(struct driver *d, int timeout_ms)
{
	struct attempt *a;
	int status;

	(void)poll(&(struct pollfd){d->signals, POLLIN, 0}, 1, timeout_ms);
	d->ends |= stage_signals_end(d->signals);
	for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
		if (pid == d->service) {
			d->service = 0;
			d->failed = WIFEXITED(status);
			d->ends |= d->failed;
		}
		LIST_FOREACH(a, &d->attempts, link)
			if (a->pid == pid)
				a->pid = 0;
	}
}

static void start_service(struct driver *d, void (*serve)(void *ctx), void *ctx)
{
	pid_t pid = child_start(&(struct child){.unblocks_signals = true, .death_signal = SIGKILL});

	if (pid == 0) {
		close(d->signals);
		serve(ctx);
		_exit(1);
	}
	d->service = pid > 0 ? pid : 0;
}

/* No new pod starts while a mount holds this one back. So the saved mounts are resumed meanwhile, and
 * leave in the next round. False: that round is needed. */
static bool leave_round(struct driver *d)
{
	struct census c = {.leaving = UINT_MAX};
	uint64_t moved_ns = mono_clock_ns();

	(void)eventfd_write(pod.leave, 1);
	close(pod.leave);
	pod.leave = eventfd(0, EFD_CLOEXEC);
	pod.round++;
	while (c.leaving > 0) {
		unsigned before = c.leaving;

		await_signals(d, SOON_MS);
		c = scan(d, false);
		if (c.leaving < before)
			moved_ns = mono_clock_ns();
		else if (mono_clock_ns() - moved_ns >= STALL_NS)
			c = scan(d, true);
	}
	return c.own == 0;
}

int staged_run(const struct csi_config *cfg, void (*serve)(void *ctx), void *ctx, struct msg *m)
{
	struct driver d = {.signals = stage_signals()};
	int err = stage_dir_open(cfg->state_dir, m);
	bool ready = false;

	if (err)
		return err;
	pod = (struct supervisor_pod){cfg, mono_clock_ns(), .leave = eventfd(0, EFD_CLOEXEC)};
	if (d.signals < 0 || pod.leave < 0 || prctl(PR_SET_CHILD_SUBREAPER, 1) != 0)
		return msg_set(m, ERR_IO, "cannot watch processes: %s", strerror(errno));
	while (!d.ends) {
		ready |= scan(&d, true).foreign == 0;
		if (ready && !d.service)
			start_service(&d, serve, ctx);
		await_signals(&d, ready ? STAGE_LOOK_MS : SOON_MS);
	}
	pod.ended_ns = mono_clock_ns();
	while (!leave_round(&d))
		;
	if (d.service)
		(void)child_stop(d.service, SIGKILL);
	while (!LIST_EMPTY(&d.attempts))
		attempt_free(&d, LIST_FIRST(&d.attempts));
	return d.failed ? msg_set(m, ERR_IO, "cannot serve kubelet") : 0;
}

/* ---- kubelet's calls ---- */

/* @options may be NULL. They matter, because snapshot= shows other files of the same volume. */
static int check(const char *path, const char *volume, const char *options, struct msg *m)
{
	int err = ERR_NOT_FOUND;
	struct stage_texts t;

	for (struct stage_list l = {.path = path}; stage_list_next(&l);)
		if (err == ERR_NOT_FOUND && l.record.head.state == STAGE_MOUNTED &&
		    stage_record_is_at(&l.record, path) && stage_record_read(&l.record, &t))
			err = 0;
	if (err)
		return msg_set(m, err, "the volume has no living mount on %s", path);
	if (strcmp(t.volume, volume) != 0 || (options && strcmp(t.options, options) != 0))
		return msg_set(m, ERR_EXISTS, "%s is mounted with %s", path, t.options);
	return 0;
}

int staged_check(const char *path, const char *volume, struct msg *m)
{
	return check(path, volume, NULL, m);
}

int staged_check_bound(const char *path, const char *volume)
{
	int err = ERR_NOT_FOUND;
	struct stage_texts t;

	for (struct stage_list l = {0}; stage_list_next(&l);)
		if (err && l.record.head.state == STAGE_MOUNTED && stage_record_is_at(&l.record, path) &&
		    stage_record_read(&l.record, &t))
			err = strcmp(t.volume, volume) == 0 ? 0 : ERR_EXISTS;
	return err;
}

/* Waits until no mount of @path starts or ends. With @stops, it ends them all. */
static int settle(const char *path, bool stops, uint64_t end_ns, struct msg *m)
{
	for (;; (void)poll(NULL, 0, SOON_MS)) {
		const char *why = NULL;

		for (struct stage_list l = {.path = path}; stage_list_next(&l);) {
			struct anchor_packet stop = {.type = ANCHOR_STOP};
			uint64_t state = l.record.head.state;
			int fd = stops && state != STAGE_ENDING ? stage_connect(l.record.name) : -1;

			(void)anchor_send(fd, &stop, NULL, NULL);
			anchor_close(&fd);
			if (state == STAGE_ENDING)
				why = "is still storing its last changes";
			else if (stops || state == STAGE_STARTING)
				why = "is still waiting for the store";
		}
		if (!why)
			return 0;
		if (mono_clock_ns() >= end_ns)
			return msg_set(m, ERR_BUSY, "the volume's mount %s: see `paxfs status`", why);
	}
}

int staged_detach(const char *path, struct msg *m)
{
	while (umount2(path, MNT_DETACH | UMOUNT_NOFOLLOW) == 0)
		;
	if (errno == EINVAL || errno == ENOENT)
		return 0;
	return msg_set(m, ERR_IO, "cannot unmount %s: %s", path, strerror(errno));
}

static int await_mount(int socket, uint64_t timeout_ms, struct msg *m)
{
	struct anchor_message in;

	if (anchor_receive(socket, (int)timeout_ms, &in) == ERR_TIMEOUT)
		return msg_set(m, ERR_TIMEOUT, "the store does not answer: see `paxfs status`");
	if (in.packet.type == ANCHOR_SERVING)
		return 0;
	if (in.packet.number == 0)
		return msg_set(m, ERR_IO, "the mount's process ended unexpectedly");
	return msg_set(m, -(int)in.packet.number, "%s", in.packet.text);
}

static int start_mount(const struct stage_texts *t, uint64_t timeout_ms, struct msg *m)
{
	struct supervisor_job job = {.record.head.pod_ns = pod.started_ns,
				     .locked = true,
				     .connect_ms = timeout_ms * 2 / 3 + 1};
	int pair[2], err;

	if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0)
		return msg_set(m, ERR_IO, "cannot create a socket: %s", strerror(errno));
	job.caller = pair[1];
	err = stage_record_create(&job.record, t, m);
	/* After the record, so that an ending pod cannot miss this mount. */
	if (!err && poll(&(struct pollfd){pod.leave, POLLIN, 0}, 1, 0) == 1)
		err = msg_set(m, ERR_BUSY, "the driver's pod is ending");
	if (!err && supervisor_start(&pod, &job) < 0)
		err = msg_set(m, ERR_IO, "cannot start the mount's process: %s", strerror(errno));
	if (err && job.record.fd >= 0)
		stage_record_remove(&job.record);
	anchor_close(&job.record.fd);
	close(pair[1]);
	if (!err)
		err = await_mount(pair[0], timeout_ms, m);
	close(pair[0]);
	return err;
}

static bool copy_text(char *to, size_t size, const char *text)
{
	return (size_t)snprintf(to, size, "%s", text) < size;
}

int staged_start(const char *path, const char *volume, const char *options, uint64_t timeout_ns,
		 struct msg *m)
{
	uint64_t start_ns = mono_clock_ns(), used_ns;
	struct stage_texts t = {0};
	int err = check(path, volume, options, m);

	if (err == ERR_NOT_FOUND && (err = settle(path, false, start_ns + timeout_ns / 2, m)) == 0)
		err = check(path, volume, options, m);
	if (err != ERR_NOT_FOUND)
		return err;
	if (!copy_text(t.path, sizeof(t.path), path) || !copy_text(t.volume, sizeof(t.volume), volume) ||
	    !copy_text(t.options, sizeof(t.options), options))
		return msg_set(m, ERR_INVAL, "the volume's path or mount options are too long");
	err = staged_detach(path, m);
	used_ns = u64_min(mono_clock_ns() - start_ns, timeout_ns);
	return err ? err : start_mount(&t, (timeout_ns - used_ns) / NS_PER_MS, m);
}

int staged_end(const char *path, uint64_t timeout_ns, struct msg *m)
{
	int err = settle(path, true, mono_clock_ns() + timeout_ns, m);

	return err ? err : staged_detach(path, m);
}
