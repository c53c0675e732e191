/* The FUSE session on the loop: its start and its end.
 *
 *   connect -> open fs (the first quorum read) -> mount(2) -> INIT -> serve -> drain -> close
 *
 * Nothing here blocks the loop but mount(2) itself.
 */
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/err.h"
#include "base/heap.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/proc.h"
#include "mount/cache/mount_late.h"
#include "mount/cache/mount_pages.h"
#include "mount/dentries/mount_dentries.h"
#include "mount/fence/mount_fence.h"
#include "mount/handover/anchor_link.h"
#include "mount/handover/mount_pause.h"
#include "mount/handover/mount_takeover.h"
#include "mount/mount_calls.h"
#include "mount/mount_pins.h"
#include "mount/mount_refusal.h"
#include "mount/mount_privileges.h"
#include "mount/mount_type.h"
#include "mount/notify/mount_notify.h"
#include "mount/views/mount_views.h"
#include "net/offload.h"

#ifndef PR_SET_IO_FLUSHER
#define PR_SET_IO_FLUSHER 57
#endif

/* ---- the end ---- */

/* Leaving takes only so long when the store does not answer: what is left is for fsck to find. A call
 * may use an interrupt up and go on, so they repeat. */
static void interrupt_requests(struct mount *mt, bool spares_write_backs)
{
	struct env *env = loop_env(mt->loop);
	struct mount_request *r;

	TAILQ_FOREACH(r, &mt->requests, link)
		if (r->fiber && !(spares_write_backs && r->writes_back))
			fiber_interrupt(r->fiber);
	env_timer_set(env, &mt->hurry, env_mono_ns(env) + MOUNT_LEAVE_NS);
}

static void hurry(struct env_timer *t)
{
	struct mount *mt = container_of(t, struct mount, hurry);

	interrupt_requests(mt, false);
	if (mt->closing)
		fiber_interrupt(mt->drainer);
}

static void close_fs(struct mount *mt)
{
	struct env *env = loop_env(mt->loop);

	mt->closing = true;
	env_timer_set(env, &mt->hurry, env_mono_ns(env) + MOUNT_LEAVE_NS);
	fs_close(mt->fs);
	mt->fs = NULL;
	env_timer_cancel(env, &mt->hurry);
}

static void drain_main(void *arg)
{
	struct mount *mt = arg;

	mt->drainer = fiber_self();
	mount__queue_ending(mt);
	mount__pause_cancel(mt);
	mt->hurry.fire = hurry;
	interrupt_requests(mt, true);
	fiber_group_join(&mt->settler);
	while (mt->request_count > 0)
		fiber_cond_wait_uninterruptible(&mt->drained);
	env_timer_cancel(loop_env(mt->loop), &mt->hurry);
	mount__notify_stop(mt);
	mount__flush_last(mt);
	mount__metrics_stop(mt);
	mount__views_stop(mt);
	mount__pages_stop(mt, mt->fs);
	mount__digest_stop(mt);
	mount__pins_stop(mt);
	mount__full_stop(mt);
	mount__dentries_stop(mt);
	mount__answers_stop(mt);
	close_fs(mt);
	kv_client_close(mt->client);
	mt->client = NULL;
	mount__queue_ended(mt);
	loop_stop(mt->loop);
}

/* The kernel's side is gone (or about to be): answer what is in flight, close, leave. */
void mount__begin_stop(struct mount *mt)
{
	if (mt->stopping)
		return;
	mt->stopping = true;
	mount__late_stop(mt);
	env_timer_cancel(loop_env(mt->loop), &mt->patience);
	env_timer_cancel(loop_env(mt->loop), &mt->trim);
	mount__forget_stop(mt->forget);
	mount__attrs_expire_all(mt);
	if (mt->starter)
		fiber_wake(mt->starter);
	loop_poll_free(mt->poll);
	mt->poll = NULL;
	if (fiber_start(loop_fibers(mt->loop), drain_main, mt) != 0)
		loop_stop(mt->loop);
}

static void unmount_and_stop(struct mount *mt)
{
	log_info("unmounting " LOG_NAME, mt->cfg->mountpoint);
	mount__unmount(mt);
	mount__begin_stop(mt);
}

static void settle_main(void *arg)
{
	struct mount *mt = arg;

	mount__queue_settle(mt);
	if (!mt->stopping)
		unmount_and_stop(mt);
}

static void on_stop(void *ctx)
{
	struct mount *mt = ctx;

	if (mt->last_flush && mt->asked_to_stop) /* the first request may follow a forced umount */
		fiber_interrupt(mt->drainer);
	if (mt->asked_to_stop)
		fiber_group_interrupt(&mt->settler);
	mt->asked_to_stop = true;
	if (mount__is_ending(mt))
		return;
	if (mt->connecting)
		fiber_interrupt(mt->connecting);
	if (!mt->mounted) /* start_main() ends it; it may not have begun yet */
		return;
	if (!mount__late_pending(mt) ||
	    fiber_group_start(&mt->settler, loop_fibers(mt->loop), settle_main, mt) != 0)
		unmount_and_stop(mt);
}

static void on_signal(void *ctx, int signum)
{
	struct mount *mt = ctx;

	/* A hangup counts as neither signal: a session that ends sends it along with SIGTERM. */
	if (signum == SIGHUP ? mount__is_ending(mt) : anchor_link_is_echo(mt->cfg->anchor))
		return;
	on_stop(mt);
	if (signum == SIGHUP && mount__is_ending(mt))
		mt->asked_to_stop = false;
}

static bool hangup_kills(void)
{
	struct sigaction now;

	return sigaction(SIGHUP, NULL, &now) == 0 && now.sa_handler == SIG_DFL;
}

static void on_usr1(void *ctx, int signum)
{
	char line[MOUNT_STATS_MAX];

	(void)signum;
	mount__inodes_describe(ctx, line, sizeof(line));
	log_info("%s", line);
}

void mount_stop(struct mount *mt)
{
	loop_async_send(mt->stop_async);
}

/* ---- the start ---- */

/* Commas separate mount options; inside the name they are escaped. */
static char *escape_commas(const char *s)
{
	char *out = mem_must_alloc(2 * strlen(s) + 1), *p = out;

	for (; *s; s++) {
		if (*s == ',' || *s == '\\')
			*p++ = '\\';
		*p++ = *s;
	}
	return out;
}

static char *libfuse_options(const struct mount_config *cfg, bool is_standby)
{
	const struct mount_options *o = cfg->options;
	char *name = escape_commas(o->fsname ? o->fsname : cfg->endpoints), *out;
	bool is_read_only = (o->read_only && !o->notify_count) || is_standby; /* mount__notify_protect */

	out = mem_must_printf(
		"fsname=%s,subtype=paxfs%s%s%s%s%s%s%s%s%s%s%s", name,
		o->subdir ? MOUNT_TYPE_SUBDIR : "", is_read_only ? ",ro" : ",rw",
		o->allow_other ? ",allow_other" : "",
		o->default_permissions ? ",default_permissions" : "", o->suid ? ",suid" : ",nosuid",
		o->dev ? ",dev" : ",nodev", o->exec ? "" : ",noexec", o->noatime ? ",noatime" : "",
		o->debug ? ",debug" : "", o->kernel ? "," : "", o->kernel ? o->kernel : "");
	mem_free(name);
	return out;
}

/* What libfuse has to say becomes a log line; its trace (-o debug) stays as it is. */
static void fuse_line(enum fuse_log_level level, const char *format, va_list args)
{
	char text[512];

	if (level == FUSE_LOG_DEBUG) {
		vfprintf(stderr, format, args);
		return;
	}
	vsnprintf(text, sizeof(text), format, args);
	text[strcspn(text, "\n")] = '\0';
	log_warn(LOG_NAME, text);
}

static int cannot_serve(struct mount *mt, int err)
{
	return msg_set(mt->msg, err, "cannot serve the mount at %s: %s", mt->cfg->mountpoint,
		       err_text(err));
}

static int new_session(struct mount *mt)
{
	char *options = libfuse_options(mt->cfg, mt->views->snapshots.treeless);
	char *argv[] = {(char *)(uintptr_t) "paxfs", (char *)(uintptr_t) "-o", options, NULL};
	struct fuse_args args = FUSE_ARGS_INIT(3, argv);
	int err = 0;

	fuse_set_log_func(fuse_line);
	mt->session = fuse_session_new(&args, &mount__ops, sizeof(mount__ops), mt);
	fuse_opt_free_args(&args);
	mem_free(options);
	if (!mt->session)
		return msg_set(mt->msg, ERR_INVAL, "libfuse refused the mount options");
	for (int i = 0; i < MOUNT_POOLS && !err; i++)
		err = mount__inval_new(mt, &mt->pools[i]);
	return err ? cannot_serve(mt, err) : 0;
}

int mount__session_serve(struct mount *mt)
{
	int fd = fuse_session_fd(mt->session), err = ERR_IO;

	mount__privileges_start(mt);
	fs_statfs_ask(mt->fs);
	mount__dir_locks_watch(mt);
	if (fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) | O_NONBLOCK) == 0)
		err = loop_poll_new(mt->loop, fd, mount__requests_read, mt, &mt->poll);
	return err ? cannot_serve(mt, err) : 0;
}

int mount__session_inherit(struct mount *mt, int fuse_fd)
{
	char path[32];
	int err = new_session(mt);

	if (err)
		return err;
	snprintf(path, sizeof(path), "/dev/fd/%d", fuse_fd);
	if (fuse_session_mount(mt->session, path) == 0)
		mount__init_again(mt);
	if (!mt->inited || fuse_session_exited(mt->session))
		return msg_set(mt->msg, ERR_INVAL, "libfuse cannot continue the kernel's connection");
	return 0;
}

/* MOUNT_DENIED says that no other options would help. fusermount3 passes no errno on. */
static int explain_failed_mount(struct mount *mt, int errnum)
{
	bool is_root = geteuid() == 0;
	bool denied = errnum == EPERM || errnum == EACCES || errnum == ENODEV || errnum == ENOSYS;

	if (!is_root)
		denied = !mt->cfg->options->allow_other;
	return msg_set(mt->msg, ERR_PERM, "%s %s: %s", denied ? MOUNT_DENIED : "cannot mount at",
		       mt->cfg->mountpoint,
		       is_root ? strerror(errnum)
			       : "not permitted (users need fusermount3 of the package fuse3, and for "
				 "allow_other also user_allow_other in /etc/fuse.conf)");
}

static int mount_session(struct mount *mt)
{
	struct statx sx;
	int err = new_session(mt);

	if (err)
		return err;
	if (fuse_session_mount(mt->session, mt->cfg->mountpoint) != 0)
		return explain_failed_mount(mt, errno);
	mt->mounted = true;
	if (statx(AT_FDCWD, mt->cfg->mountpoint, AT_STATX_DONT_SYNC, 0, &sx) == 0)
		mt->device = makedev(sx.stx_dev_major, sx.stx_dev_minor);
	mount__watchdog_start(mt);
	anchor_link_hold(mt->cfg->anchor, fuse_session_fd(mt->session), mt->state->fd, mt->device,
			 mt->cfg->options->session_ns);
	err = mount__notify_protect(mt);
	return err ? err : mount__session_serve(mt);
}

/* Told once INIT has been answered: from then on calls on the mount are served. The fiber of INIT
 * wakes this one, and sends its reply before this one runs. */
static void tell_when_inited(struct mount *mt)
{
	mt->starter = fiber_self();
	while (!mt->inited && !mt->stopping)
		fiber_park();
	mt->starter = NULL;
	if (!mt->stopping)
		mount__queue_listen(mt); /* the socket's name needs the kernel's features */
	if (!mt->stopping && mt->state->head->phase == HANDOVER_NEW)
		mount__share_identity(mt);
	if (mt->inited && mt->ready)
		mt->ready(mt->ready_ctx, mt);
}

static bool is_successor(const struct mount_config *cfg)
{
	return cfg->anchor && cfg->anchor->fuse_fd >= 0;
}

static int mount_first(struct mount *mt)
{
	int err = mount__connect_first(mt);

	if (!err)
		err = mount__notify_start(mt);
	if (!err && mt->asked_to_stop)
		err = msg_set(mt->msg, ERR_INTERRUPTED, "%s", err_text(ERR_INTERRUPTED));
	if (!err && mt->cfg->replaces_dead && !mount_detach_dead(mt->cfg->mountpoint))
		err = msg_set(mt->msg, ERR_NOT_FOUND, "somebody has removed the dead mount");
	if (!err)
		err = mount_session(mt);
	if (!err)
		log_info("mounted %s on " LOG_NAME, mt->cfg->endpoints, mt->cfg->mountpoint);
	return err;
}

static void start_main(void *arg)
{
	struct mount *mt = arg;
	int err;

	mt->connecting = fiber_self();
	if (mt->asked_to_stop)
		err = msg_set(mt->msg, ERR_INTERRUPTED, "%s", err_text(ERR_INTERRUPTED));
	else
		err = is_successor(mt->cfg) ? mount__take_over(mt) : mount_first(mt);
	mt->connecting = NULL;
	if (!err && !mt->asked_to_stop) {
		mount__digest_start(mt);
		tell_when_inited(mt);
		return;
	}
	mt->err = err;
	mount__unmount(mt);
	mount__begin_stop(mt);
}

static int open_state(struct mount *mt)
{
	int err;

	if (is_successor(mt->cfg))
		return handover_state_open(mt->cfg->anchor->state_fd, &mt->state, mt->msg);
	err = handover_state_new(&mt->state, mt->msg);
	return err ? err : handover_state_lock(mt->state);
}

static int start(struct mount *mt)
{
	struct anchor_hooks hooks = {
		.stop = on_stop, .pause = mount__pause_begin, .gone = mount__predecessor_gone};
	int err = loop_new(&mt->loop, mt->msg);
	cpu_set_t cpus;

	mt->names.threads = mt->state->head->name_threads;
	mt->several_cpus = sched_getaffinity(0, sizeof(cpus), &cpus) != 0 || CPU_COUNT(&cpus) > 1;
	if (!err) {
		mount__calls_new(mt);
		mount__pages_init(mt);
		mount__views_new(mt);
		err = kv_transport_net_new(mt->loop, &mt->transport);
	}
	if (!err && mt->several_cpus)
		err = net_use_workers(mt->loop);
	if (!err)
		err = loop_async_new(mt->loop, on_stop, mt, &mt->stop_async);
	if (!err && mt->handle_signals) {
		err = loop_signal_new(mt->loop, SIGINT, on_signal, mt, &mt->signals[0]);
		if (!err)
			err = loop_signal_new(mt->loop, SIGTERM, on_signal, mt, &mt->signals[1]);
		if (!err)
			err = loop_signal_new(mt->loop, SIGUSR1, on_usr1, mt, &mt->signals[2]);
		if (!err && hangup_kills())
			err = loop_signal_new(mt->loop, SIGHUP, on_signal, mt, &mt->signals[3]);
	}
	if (!err)
		err = anchor_link_start(mt->cfg->anchor, mt->loop, hooks, mt);
	if (!err && !is_successor(mt->cfg))
		err = mount__metrics_start(mt);
	if (!err)
		err = fiber_start(loop_fibers(mt->loop), start_main, mt);
	return err;
}

static void release(struct mount *mt)
{
	mount__metrics_stop(mt);
	mount__unmount(mt);
	for (int i = 0; i < MOUNT_POOLS; i++)
		mount__inval_free(mt->pools[i]);
	mount__forget_free(mt->forget);
	mount__watchdog_stop(mt);
	mount__pages_release(mt);
	if (mt->session)
		fuse_session_destroy(mt->session);
	loop_signal_free(mt->signals[0]);
	loop_signal_free(mt->signals[1]);
	loop_signal_free(mt->signals[2]);
	loop_signal_free(mt->signals[3]);
	anchor_link_stop(mt->cfg->anchor);
	loop_async_free(mt->stop_async);
	loop_poll_free(mt->poll);
	kv_transport_net_free(mt->transport);
	mount__calls_free(mt);
	loop_free(mt->loop);
	mount__requests_release(mt);
	mount__handles_release(mt);
	mount__fence_free(mt);
	handover_state_free(mt->state);
	mount__inodes_free(mt->inodes);
	mount__locks_free(mt);
	mount__dentries_free(mt);
	mem_free(mt->views);
	mem_free(mt);
}

int mount_run(const struct mount_config *cfg, bool handle_signals,
	      void (*ready)(void *ctx, struct mount *mt), void *ctx, struct msg *m)
{
	struct mount *mt = mem_must_alloc(sizeof(*mt));
	int err = cfg->replaces_dead || is_successor(cfg) ? 0 : mount_check_point(cfg->mountpoint, m);

	heap_keep_free();
	mt->cfg = cfg;
	mt->handle_signals = handle_signals;
	mt->ready = ready;
	mt->ready_ctx = ctx;
	mt->msg = m;
	mt->late.hold = -1;
	mt->own_proc = proc_self() == getpid();
	mt->inodes = mount__inodes_new();
	mount__requests_init(mt);
	mount__fence_new(mt);
	mount__dentries_new(mt);
	/* memory pressure must not wait for writes that this process has to carry out */
	(void)prctl(PR_SET_IO_FLUSHER, 1, 0, 0, 0);
	if (!err)
		err = open_state(mt);
	if (!err)
		err = start(mt);
	if (!err) {
		loop_run(mt->loop);
		err = mt->err;
	}
	if (cfg->ending)
		cfg->ending(ctx);
	release(mt);
	return err;
}
