/* The FUSE session on the loop: a fiber per request, start and end.
 *
 *   connect -> open fs (the first quorum read) -> mount(2) -> INIT -> serve -> drain -> close
 *
 * Each request runs in a fiber of its own from receipt to reply; its arguments point into its
 * buffer. Nothing here blocks the loop but mount(2) itself.
 */
#include <errno.h>
#include <fcntl.h>
#include <malloc.h>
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
#include "mount/mount_calls.h"
#include "mount/mount_type.h"
#include "mount/pages/mount_pages.h"
#include "mount/views/mount_views.h"

#define AWAKE_NS (50 * NS_PER_US) /* after an answer: a system call is a chain of requests */

#define TRIM_NS	   (2 * NS_PER_S) /* a mount is idle if in this time ... */
#define TRIM_BYTES (4u << 20)	  /* ... its requests and reads were smaller than this together */

#ifndef PR_SET_IO_FLUSHER
#define PR_SET_IO_FLUSHER 57
#endif

/* ---- free memory ---- */

static void trim_later(struct mount *mt)
{
	struct env *env = loop_env(mt->loop);

	mt->trim_bytes = 0;
	env_timer_set(env, &mt->trim, env_mono_ns(env) + TRIM_NS);
}

/* By itself malloc returns only the top of its heap, and one small block there keeps all the buffers
 * of a burst below it. A busy mount needs them again (heap_keep_free). */
static void trim_if_idle(struct env_timer *t)
{
	struct mount *mt = container_of(t, struct mount, trim);

	if (mt->trim_bytes >= TRIM_BYTES)
		trim_later(mt);
	else
		(void)malloc_trim(0);
}

void mount__trim_soon(struct mount *mt)
{
	if (!mt->trim.armed && !mt->stopping)
		trim_later(mt);
}

/* ---- requests ---- */

static char *take_large(struct mount *mt)
{
	if (mt->large_count > 0)
		return mt->large[--mt->large_count];
	return NULL; /* libfuse allocates one */
}

static void give_large(struct mount *mt, char *mem)
{
	if (mt->large_count < MOUNT_LARGE_BUFFERS)
		mt->large[mt->large_count++] = mem;
	else
		free(mem);
}

static void request_done(struct mount_request *r)
{
	struct mount *mt = r->mount;

	mt->trim_bytes += r->buf.size + r->read_bytes;
	if (mt->trim_bytes >= TRIM_BYTES)
		mount__trim_soon(mt);
	if (r->large)
		give_large(mt, r->buf.mem);
	else
		mem_free(r->buf.mem);
	TAILQ_REMOVE(&mt->requests, r, link);
	mem_free(r);
	mt->request_count--;
	if (mt->request_count == 0 && mt->several_cpus)
		loop_stay_awake(mt->loop, AWAKE_NS);
	if (mt->request_count == 0)
		fiber_cond_broadcast(&mt->drained);
}

static void run_operation(struct mount_request *r)
{
	if (r->view)
		mount__view_use(r->view, &r->use);
	r->mount->current = r;
	mount__shorten_setxattr(r);
	mount__call_begin(r);
	fuse_session_process_buf(r->mount->session, &r->buf);
	mount__call_end(r);
	if (r->view)
		mount__view_done(r->view, &r->use);
}

static void request_main(void *arg)
{
	struct mount_request *r = arg;
	int errnum = 0;

	r->fiber = fiber_self();
	switch (mount__route(r, &errnum)) {
	case ROUTE_OPS: run_operation(r); break;
	case ROUTE_CONTROL: mount__control_serve(r); break;
	case ROUTE_REFUSED: mount__reply_errno(r, errnum); break;
	}
	request_done(r);
}

/* Starts the fiber of one received request. Small ones move to a buffer of their own size. */
static void start_request(struct mount *mt, struct fuse_buf *buf)
{
	struct mount_request *r = mem_must_alloc(sizeof(*r));

	r->mount = mt;
	r->buf = *buf;
	if (buf->size <= MOUNT_SMALL_REQUEST) {
		r->buf.mem = mem_must_dup(buf->mem, buf->size);
		give_large(mt, buf->mem);
	} else {
		r->large = true;
	}
	TAILQ_INSERT_TAIL(&mt->requests, r, link);
	mt->request_count++;
	if (fiber_start(loop_fibers(mt->loop), request_main, r) != 0)
		logger_die("out of memory for a request");
}

static void begin_stop(struct mount *mt);

static void on_readable(void *ctx)
{
	struct mount *mt = ctx;

	for (unsigned i = 0; i < MOUNT_REQUESTS_PER_POLL && !mt->stopping; i++) {
		struct fuse_buf buf = {.mem = take_large(mt)};
		int n = fuse_session_receive_buf(mt->session, &buf);

		if (n > 0) {
			start_request(mt, &buf);
			fiber_sched_run(loop_fibers(mt->loop)); /* most answers are in memory */
			if (mt->request_count == 0)
				return;
			continue;
		}
		if (buf.mem)
			give_large(mt, buf.mem);
		if (n == -EAGAIN || n == -EINTR)
			return;
		if (n != 0 && n != -ENODEV) {
			log_error("cannot read /dev/fuse: %s", strerror(-n));
			mt->err = ERR_IO;
		}
		begin_stop(mt); /* unmounted */
		return;
	}
}

/* ---- interrupts ---- */

void mount__interrupted(struct mount *mt, struct fiber *fiber)
{
	struct env *env = loop_env(mt->loop);
	struct mount_request *r;

	TAILQ_FOREACH(r, &mt->requests, link)
		if (r->fiber == fiber && r->interrupted_ns == 0)
			r->interrupted_ns = env_mono_ns(env);
	if (!mt->patience.armed && !mt->stopping)
		env_timer_set(env, &mt->patience, env_mono_ns(env) + MOUNT_PATIENCE_NS);
}

static void patience_ends(struct env_timer *t)
{
	struct mount *mt = container_of(t, struct mount, patience);
	struct env *env = loop_env(mt->loop);
	uint64_t now = env_mono_ns(env), oldest = 0;
	struct mount_request *r;

	TAILQ_FOREACH(r, &mt->requests, link) {
		if (r->interrupted_ns == 0)
			continue;
		if (now - r->interrupted_ns >= MOUNT_PATIENCE_NS && mount__outlasts_signal(r))
			r->interrupted_ns = now; /* the kernel reports only the first signal */
		if (now - r->interrupted_ns >= MOUNT_PATIENCE_NS) {
			fiber_interrupt(r->fiber);
			r->interrupted_ns = 0;
		} else if (oldest == 0 || r->interrupted_ns < oldest) {
			oldest = r->interrupted_ns;
		}
	}
	if (oldest != 0 && !mt->stopping)
		env_timer_set(env, t, oldest + MOUNT_PATIENCE_NS);
}

/* ---- the end ---- */

/* Leaving takes only so long when the store does not answer: what is left is for fsck to find. A call
 * may use an interrupt up and go on, so they repeat. */
static void hurry(struct env_timer *t)
{
	struct mount *mt = container_of(t, struct mount, hurry);
	struct env *env = loop_env(mt->loop);
	struct mount_request *r;

	TAILQ_FOREACH(r, &mt->requests, link)
		if (r->fiber)
			fiber_interrupt(r->fiber);
	if (mt->closing)
		fiber_interrupt(mt->drainer);
	env_timer_set(env, t, env_mono_ns(env) + MOUNT_LEAVE_NS);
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
	mt->hurry.fire = hurry;
	hurry(&mt->hurry);
	while (mt->request_count > 0)
		fiber_cond_wait_uninterruptible(&mt->drained);
	env_timer_cancel(loop_env(mt->loop), &mt->hurry);
	mount__flush_last(mt);
	mount__metrics_stop(mt);
	mount__views_stop(mt);
	mount__pages_stop(mt, mt->fs);
	mount__digest_stop(mt);
	mount__full_stop(mt);
	close_fs(mt);
	kv_client_close(mt->client);
	mt->client = NULL;
	mount__queue_ended(mt);
	loop_stop(mt->loop);
}

/* The kernel's side is gone (or about to be): answer what is in flight, close, leave. */
static void begin_stop(struct mount *mt)
{
	if (mt->stopping)
		return;
	mt->stopping = true;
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

static void on_stop(void *ctx)
{
	struct mount *mt = ctx;

	if (mt->last_flush && mt->asked_to_stop) /* the first request may follow a forced umount */
		fiber_interrupt(mt->drainer);
	mt->asked_to_stop = true;
	if (mt->stopping)
		return;
	if (mt->connecting)
		fiber_interrupt(mt->connecting);
	if (!mt->session) /* start_main() ends it; it may not have begun yet */
		return;
	log_info("unmounting " LOG_NAME, mt->cfg->mountpoint);
	mount__unmount(mt);
	begin_stop(mt);
}

static void on_signal(void *ctx, int signum)
{
	struct mount *mt = ctx;

	/* A hangup counts as neither signal: a session that ends sends it along with SIGTERM. */
	if (signum == SIGHUP && mt->stopping)
		return;
	on_stop(mt);
	if (signum == SIGHUP && mt->stopping)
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

/* The one line that says what the end of a session has cost. */
static void session_ended(void *ctx, const struct fs_session_report *r)
{
	struct mount *mt = ctx;

	log_warn(LOG_NAME
		 ": the store closed session %llu; the mount continues with session %llu; "
		 "lost: %u locks (%u open files will return EIO), %u deleted files that were open; "
		 "%u calls were in progress",
		 mt->cfg->mountpoint, (unsigned long long)r->was, (unsigned long long)r->now,
		 r->locks, r->files, r->orphans, r->calls);
	mount__attrs_expire_all(mt);
}

static void rescued(void *ctx)
{
	struct mount *mt = ctx;
	struct fs_stats stats;

	fs_stats_get(mt->fs, &stats);
	if (stats.dropped_changes == 0 || mt->dropped) /* else mount__dropped tells the cause */
		log_warn(LOG_NAME ": the store was rescued, and may have lost recent changes",
			 mt->cfg->mountpoint);
	mount__inodes_doubt(mt->inodes);
	mount__attrs_expire_all(mt);
}

static void releasing(void *ctx, uint16_t place)
{
	mount__attrs_expire_place(ctx, place);
	mount__keep_hurry(ctx);
}

static int check_level(struct mount *mt)
{
	int err = kv_client_can_claim(mt->client);

	if (err == ERR_LEVEL)
		return msg_set(mt->msg, err,
			       "option cache=fsync needs a store of level 4: upgrade all nodes and "
			       "run `paxfs upgrade --finish`, or mount without the option");
	return err ? msg_set(mt->msg, err, "cannot read the store's level: %s", err_text(err)) : 0;
}

static int connect_store(struct mount *mt)
{
	char host[64] = "?";
	char *name;
	struct kv_client_config cfg = {.endpoints = mt->cfg->endpoints,
				       .transport = mt->transport,
				       .env = loop_env(mt->loop),
				       .fibers = loop_fibers(mt->loop),
				       .timeout_ns = mt->cfg->options->timeout_ns,
				       .connect_timeout_ns = mt->cfg->connect_timeout_ns,
				       .session = true,
				       .recalled = mount__keep_hurry,
				       .forgot = mount__attrs_expire,
				       .recalled_ctx = mt,
				       .session_ns = mt->cfg->options->session_ns};
	struct fs_options o = {.session_ended = session_ended,
			       .rescued = rescued,
			       .flushing = mount__flushing,
			       .releasing = releasing,
			       .dropped = mount__dropped,
			       .changed = mount__attrs_expire,
			       .session_ctx = mt,
			       .cache_close = mt->cfg->options->cache_close,
			       .flush_wait_ns = mt->cfg->options->timeout_ns,
			       .read_ahead_bytes = (uint64_t)mt->cfg->options->read_ahead_mib << 20,
			       .cache_bytes = (uint64_t)mt->cfg->options->data_cache_mib << 20,
			       .read_only = mt->cfg->options->read_only,
			       .noatime = mt->cfg->options->noatime,
			       .atime = mt->cfg->options->strictatime,
			       .keep_found = true,
			       .keep_locks = true};
	int err;

	if (!mt->cfg->options->no_lease)
		cfg.lease_bytes = (uint64_t)mt->cfg->options->lease_cache_mib << 20;
	if (gethostname(host, sizeof(host) - 1) != 0)
		snprintf(host, sizeof(host), "?");
	name = mem_must_printf("%s:%s", host, mt->cfg->mountpoint);
	cfg.name = name;
	cfg.knows_volumes = true;
	cfg.deferral_ns = mt->cfg->options->deferral_ns;
	snprintf(mt->calls->digest.name, sizeof(mt->calls->digest.name), "%s", name);
	cfg.memory = mt->cfg->memory;
	cfg.look_up = mt->cfg->look_up;
	kv_transport_net_trust(mt->transport, mt->cfg->trust);
	err = kv_client_open(&cfg, &mt->client, mt->msg);
	mem_free(name);
	if (err == ERR_NOT_READY)
		return msg_set(mt->msg, err, KV_ADVICE_CREATE, mt->cfg->endpoints, mt->cfg->endpoints);
	if (err)
		return msg_wrap(mt->msg, err, "the store at %s", mt->cfg->endpoints);
	if (mt->cfg->admitted)
		mt->cfg->admitted(mt->ready_ctx);
	o.observer = mt->cfg->options->observer || mt->cfg->options->snapshot;
	o.cache_fsync = mount_options_claims(mt->cfg->options) && !o.observer;
	fs_backend_kv(&mt->backend, mt->client, loop_env(mt->loop), loop_fibers(mt->loop));
	err = o.cache_fsync ? check_level(mt) : 0;
	if (!err)
		err = fs_open(&mt->backend, &o, &mt->fs, mt->msg);
	if (!err)
		err = mount__root_begin(mt);
	if (err)
		return err;
	if (!mt->cfg->options->snapshot)
		err = mount__views_start(mt);
	if (err)
		return msg_set(mt->msg, err, "cannot read the root directory: %s", err_text(err));
	fs_statfs_ask(mt->fs);
	return 0;
}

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

static char *libfuse_options(const struct mount_config *cfg)
{
	const struct mount_options *o = cfg->options;
	char *name = escape_commas(o->fsname ? o->fsname : cfg->endpoints), *out;

	out = mem_must_printf(
		"fsname=%s,subtype=paxfs%s%s%s%s%s%s%s%s%s%s%s", name,
		o->subdir ? MOUNT_TYPE_SUBDIR : "", o->read_only ? ",ro" : ",rw",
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

static int mount_session(struct mount *mt)
{
	char *options = libfuse_options(mt->cfg);
	char *argv[] = {(char *)(uintptr_t) "paxfs", (char *)(uintptr_t) "-o", options, NULL};
	struct fuse_args args = FUSE_ARGS_INIT(3, argv);
	struct statx sx;
	int fd, err = 0;

	fuse_set_log_func(fuse_line);
	mt->session = fuse_session_new(&args, &mount__ops, sizeof(mount__ops), mt);
	fuse_opt_free_args(&args);
	mem_free(options);
	if (!mt->session)
		return msg_set(mt->msg, ERR_INVAL, "libfuse refused the mount options");
	if (fuse_session_mount(mt->session, mt->cfg->mountpoint) != 0)
		return msg_set(mt->msg, ERR_PERM, "cannot mount on %s: %s", mt->cfg->mountpoint,
			       geteuid() == 0 ? strerror(errno)
					      : "not permitted (see fusermount3(1) and "
						"user_allow_other in /etc/fuse.conf)");
	mt->mounted = true;
	if (statx(AT_FDCWD, mt->cfg->mountpoint, AT_STATX_DONT_SYNC, 0, &sx) == 0)
		mt->device = makedev(sx.stx_dev_major, sx.stx_dev_minor);
	mount__watchdog_start(mt);
	mount__queue_listen(mt);
	fd = fuse_session_fd(mt->session);
	if (fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) | O_NONBLOCK) != 0)
		err = ERR_IO;
	for (int i = 0; i < MOUNT_POOLS && !err; i++)
		err = mount__inval_new(mt, &mt->pools[i]);
	if (!err)
		err = loop_poll_new(mt->loop, fd, on_readable, mt, &mt->poll);
	if (err)
		msg_set(mt->msg, err, "cannot serve the mount at %s: %s", mt->cfg->mountpoint,
			err_text(err));
	return err;
}

/* Told once INIT has been answered: from then on calls on the mount are served. The fiber of INIT
 * wakes this one, and sends its reply before this one runs. */
static void tell_when_inited(struct mount *mt)
{
	mt->starter = fiber_self();
	while (!mt->inited && !mt->stopping)
		fiber_park();
	mt->starter = NULL;
	if (mt->inited && mt->ready)
		mt->ready(mt->ready_ctx, mt);
}

static void start_main(void *arg)
{
	struct mount *mt = arg;
	int err;

	mt->connecting = fiber_self();
	err = mt->asked_to_stop ? 0 : connect_store(mt);
	mt->connecting = NULL;
	if (!err && mt->asked_to_stop)
		err = msg_set(mt->msg, ERR_INTERRUPTED, "%s", err_text(ERR_INTERRUPTED));
	if (!err && mt->cfg->replaces_dead && !mount_detach_dead(mt->cfg->mountpoint))
		err = msg_set(mt->msg, ERR_NOT_FOUND, "somebody has removed the dead mount");
	if (!err)
		err = mount_session(mt);
	if (!err) {
		log_info("mounted %s on " LOG_NAME, mt->cfg->endpoints, mt->cfg->mountpoint);
		mount__digest_start(mt);
		tell_when_inited(mt);
		return;
	}
	mt->err = err;
	mount__unmount(mt);
	begin_stop(mt);
}

static int start(struct mount *mt)
{
	int err = loop_new(&mt->loop, mt->msg);
	cpu_set_t cpus;

	mt->several_cpus = sched_getaffinity(0, sizeof(cpus), &cpus) != 0 || CPU_COUNT(&cpus) > 1;
	if (!err) {
		mount__calls_new(mt);
		mount__pages_init(mt);
		mount__views_new(mt);
		err = kv_transport_net_new(mt->loop, &mt->transport);
	}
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
	loop_async_free(mt->stop_async);
	loop_poll_free(mt->poll);
	kv_transport_net_free(mt->transport);
	mount__calls_free(mt);
	loop_free(mt->loop);
	while (mt->large_count > 0)
		free(mt->large[--mt->large_count]);
	mount__inodes_free(mt->inodes);
	mount__locks_free(mt);
	mem_free(mt->views);
	mem_free(mt);
}

int mount_run(const struct mount_config *cfg, bool handle_signals,
	      void (*ready)(void *ctx, struct mount *mt), void *ctx, struct msg *m)
{
	struct mount *mt = mem_must_alloc(sizeof(*mt));
	int err = cfg->replaces_dead ? 0 : mount_check_point(cfg->mountpoint, m);

	heap_keep_free();
	mt->cfg = cfg;
	mt->handle_signals = handle_signals;
	mt->ready = ready;
	mt->ready_ctx = ctx;
	mt->msg = m;
	mt->own_proc = mount__proc_is_ours();
	mt->inodes = mount__inodes_new();
	TAILQ_INIT(&mt->requests);
	mt->patience.fire = patience_ends;
	mt->trim.fire = trim_if_idle;
	/* memory pressure must not wait for writes that this process has to carry out */
	(void)prctl(PR_SET_IO_FLUSHER, 1, 0, 0, 0);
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
