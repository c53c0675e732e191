/* Reads the kernel's requests. Each one runs in a fiber of its own from receipt to reply; its
 * arguments point into its buffer. Its first bytes also lie in a slot of the shared state. */
#include <errno.h>
#include <fcntl.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/u64.h"
#include "mount/cache/mount_late.h"
#include "mount/dentries/mount_dentries.h"
#include "mount/handover/mount_pause.h"
#include "mount/handover/mount_takeover.h"
#include "mount/mount_calls.h"
#include "mount/notify/mount_notify.h"
#include "mount/views/mount_views.h"

#define LARGE_BYTES (WRITE_SIZE_MAX + 4096u) /* the largest WRITE, with its headers */

#define AWAKE_NS (50 * NS_PER_US) /* after an answer: a system call is a chain of requests */
#define CHAIN_NS (100 * NS_PER_US) /* of reading such a chain; then other events get their turn */
#define CLAIMED_CHAIN_NS (400 * NS_PER_US) /* with cache=fsync, changes do not end a chain */

#define LOAD_LOOK_NS (10 * NS_PER_MS) /* between two looks at the machine's load */
#define BUSY_LOOKS   4u		      /* in a row; fewer are only a burst */

#define TRIM_NS	   (2 * NS_PER_S) /* a mount is idle if in this time ... */
#define TRIM_BYTES (4u << 20)	  /* ... its requests and reads were smaller than this together */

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

/* ---- slots ---- */

struct fuse_in_header *mount__slot_request(const struct mount *mt, uint32_t slot)
{
	return (void *)handover_state_slot(mt->state, slot)->request;
}

/* The stores also map both ends of the slot. For a dying process the kernel would not, and would
 * fail the request. */
void mount__slot_free(struct mount *mt, uint32_t slot)
{
	mount__slot_request(mt, slot)->unique = 0;
	atomic_store_explicit(&handover_state_slot(mt->state, slot)->repeated, 0, memory_order_release);
	mt->slots.free[mt->slots.free_count++] = slot;
}

bool mount__request_awaited(const struct mount *mt, uint64_t unique)
{
	struct fuse_out_header again = {.len = sizeof(again), .error = -EAGAIN, .unique = unique | 1};

	return write(fuse_session_fd(mt->session), &again, sizeof(again)) >= 0 || errno == EINVAL;
}

void mount__slots_adopt(struct mount *mt)
{
	uint32_t count = mt->state->chunk_count * HANDOVER_CHUNK_SLOTS;

	if (count == mt->slots.count)
		return;
	mt->slots.free = mem_must_realloc(mt->slots.free, count * sizeof(*mt->slots.free));
	for (uint32_t i = count; i > mt->slots.count; i--)
		if (mount__slot_request(mt, i - 1)->unique == 0)
			mount__slot_free(mt, i - 1);
	mt->slots.count = count;
}

static uint32_t take_slot(struct mount *mt)
{
	while (mt->slots.free_count == 0) {
		mount__slots_adopt(mt);
		if (mt->slots.free_count == 0 && handover_state_grow(mt->state) != 0)
			logger_die("out of memory for a request");
	}
	return mt->slots.free[--mt->slots.free_count];
}

/* ---- requests ---- */

static char *take_large(struct mount *mt)
{
	char *mem;

	if (mt->large_count > 0)
		return mt->large[--mt->large_count];
	mem = mem_try_alloc(LARGE_BYTES);
	if (!mem)
		logger_die("out of memory for a request");
	return mem;
}

static void give_large(struct mount *mt, char *mem)
{
	if (mt->large_count < MOUNT_LARGE_BUFFERS)
		mt->large[mt->large_count++] = mem;
	else
		mem_free(mem);
}

static bool threads_wait_for_cpus(void)
{
	char text[128] = "", runnable[16];
	int fd = open("/proc/loadavg", O_RDONLY | O_CLOEXEC);

	if (fd < 0)
		return false;
	(void)!read(fd, text, sizeof(text) - 1);
	close(fd);
	return sscanf(text, "%*s %*s %*s %15[0-9]", runnable) == 1 &&
	       strtol(runnable, NULL, 10) > sysconf(_SC_NPROCESSORS_ONLN);
}

/* On a busy machine, a loop that stays awake takes the CPU from the caller that it waits for. */
static bool may_stay_awake(const struct mount *mt)
{
	static thread_local uint64_t next_ns, busy_looks;
	uint64_t now_ns;

	if (!mt->several_cpus || !mt->cfg->options->cache_fsync)
		return mt->several_cpus;
	now_ns = env_mono_ns(loop_env(mt->loop));
	if (now_ns >= next_ns) {
		next_ns = now_ns + LOAD_LOOK_NS;
		busy_looks = threads_wait_for_cpus() ? busy_looks + 1 : 0;
	}
	return busy_looks < BUSY_LOOKS;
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
	mount__late_end(r);
	mount__slot_free(mt, r->slot);
	TAILQ_REMOVE(&mt->requests, r, link);
	mem_free(r);
	mt->request_count--;
	if (mt->request_count == 0 && may_stay_awake(mt)) {
		loop_stay_awake(mt->loop, AWAKE_NS);
		mt->awake_end_ns = env_mono_ns(loop_env(mt->loop)) + AWAKE_NS;
	}
	if (mt->request_count == 0)
		fiber_cond_broadcast(&mt->drained);
}

/* libfuse takes each request of the replayer for a READLINK, which has no arguments. */
static void run_operation(struct mount_request *r)
{
	struct fuse_in_header *h = r->buf.mem;

	mount__evict_before_request(r);
	if (r->view)
		mount__view_use(r->view, &r->use);
	r->mount->current = r;
	mount__shorten_setxattr(r);
	mount__call_begin(r);
	mount__answer_begin(r);
	if (r->pretended)
		h->opcode = FUSE_READLINK;
	fuse_session_process_buf(r->mount->session, &r->buf);
	mount__answer_sent(r);
	mount__call_end(r);
	if (r->view)
		mount__view_done(r->view, &r->use);
}

/* Where names drift, a LOOKUP has the start of its dentry's new name, and the length of the old one.
 * If the new name is longer, this ends the text and returns true. */
static bool mend_cut_name(struct mount_request *r)
{
	const struct fuse_in_header *h = r->buf.mem;

	if (h->opcode != FUSE_LOOKUP || memchr(h + 1, '\0', r->buf.size - sizeof(*h)))
		return false;
	((char *)r->buf.mem)[r->buf.size - 1] = '\0';
	return true;
}

static enum mount_route route(struct mount_request *r, int *errnum)
{
	if (mend_cut_name(r)) {
		*errnum = ESTALE; /* the kernel then asks for the program's name */
		return ROUTE_REFUSED;
	}
	switch (mount__pretence(r, errnum)) {
	case PRETENCE_REFUSED: return ROUTE_REFUSED;
	case PRETENCE_ANSWER:
		r->pretended = ((const struct fuse_in_header *)r->buf.mem)->opcode;
		return ROUTE_OPS;
	default: return mount__route(r, errnum);
	}
}

static void request_main(void *arg)
{
	struct mount_request *r = arg;
	int errnum = 0;

	r->fiber = fiber_self();
	switch (route(r, &errnum)) {
	case ROUTE_OPS: run_operation(r); break;
	case ROUTE_CONTROL: mount__control_serve(r); break;
	case ROUTE_REFUSED: mount__reply_errno(r, mount__errno_sparing(r, errnum)); break;
	}
	request_done(r);
}

static struct mount_request *request_of(struct mount *mt, uint32_t slot, void *mem, size_t size)
{
	struct mount_request *r = mem_must_alloc(sizeof(*r));

	r->mount = mt;
	r->slot = slot;
	r->buf = (struct fuse_buf){.mem = mem, .size = size};
	return r;
}

struct mount_request *mount__request_new(struct mount *mt, uint32_t slot, struct slice bytes)
{
	return request_of(mt, slot, mem_must_dup(bytes.p, bytes.len), bytes.len);
}

void mount__request_start(struct mount_request *r)
{
	struct mount *mt = r->mount;

	TAILQ_INSERT_TAIL(&mt->requests, r, link);
	mt->request_count++;
	mount__late_begin(r);
	if (fiber_start(loop_fibers(mt->loop), request_main, r) != 0)
		logger_die("out of memory for a request");
}

/* The kernel itself fills the slot, so no crash can lose a request. Small requests move to a buffer
 * of their own size. NULL: see *@errnum. */
static struct mount_request *receive(struct mount *mt, int *errnum)
{
	const size_t first = HANDOVER_REQUEST_BYTES;
	uint32_t slot = take_slot(mt);
	char *large = take_large(mt);
	void *whole = mount__slot_request(mt, slot);
	struct iovec parts[] = {{whole, first}, {large + first, LARGE_BYTES - first}};
	ssize_t n = readv(fuse_session_fd(mt->session), parts, 2);
	struct mount_request *r = NULL;

	if (n > (ssize_t)first)
		whole = memcpy(large, whole, first);
	if (n > (ssize_t)MOUNT_SMALL_REQUEST) {
		r = request_of(mt, slot, large, (size_t)n);
		r->large = true;
		return r;
	}
	if (n >= (ssize_t)sizeof(struct fuse_in_header)) {
		r = mount__request_new(mt, slot, slice_of(whole, (size_t)n));
	} else {
		*errnum = n < 0 ? errno : EIO;
		mount__slot_free(mt, slot);
	}
	give_large(mt, large);
	return r;
}

bool mount__slot_receive(struct mount *mt)
{
	int errnum;
	struct mount_request *r = receive(mt, &errnum);

	if (!r)
		return false;
	mem_free(r->buf.mem);
	mem_free(r);
	return true;
}

/* Reading at once finds a chain's next request sooner than a turn of the loop. */
static bool expects_request(const struct mount *mt, uint64_t end_ns)
{
	return mt->request_count == 0 && !mt->pause.parking &&
	       env_mono_ns(loop_env(mt->loop)) < u64_min(end_ns, mt->awake_end_ns);
}

void mount__requests_read(void *mount)
{
	struct mount *mt = mount;
	uint64_t end_ns = env_mono_ns(loop_env(mt->loop)) +
			  (mt->cfg->options->cache_fsync ? CLAIMED_CHAIN_NS : CHAIN_NS);
	int errnum = 0;

	for (unsigned i = 0; i < MOUNT_REQUESTS_PER_POLL && !mt->stopping; i++) {
		struct mount_request *r = receive(mt, &errnum);

		while (!r && errnum == EAGAIN && expects_request(mt, end_ns))
			r = receive(mt, &errnum);
		if (!r)
			break;
		if (mount__pause_parks(r))
			continue;
		mount__request_start(r);
		fiber_sched_run(loop_fibers(mt->loop)); /* most answers are in memory */
		if (mt->request_count == 0 && !expects_request(mt, end_ns))
			return;
	}
	if (errnum == 0 || errnum == EAGAIN || errnum == EINTR || errnum == ENOENT)
		return;
	if (errnum != ENODEV) {
		log_error("cannot read /dev/fuse: %s", strerror(errnum));
		mt->err = ERR_IO;
	}
	fuse_session_exit(mt->session); /* libfuse would log each answer that fails */
	mount__begin_stop(mt);		/* unmounted */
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

void mount__requests_init(struct mount *mt)
{
	TAILQ_INIT(&mt->requests);
	TAILQ_INIT(&mt->pause.parked);
	mt->patience.fire = patience_ends;
	mt->trim.fire = trim_if_idle;
}

void mount__requests_release(struct mount *mt)
{
	while (mt->large_count > 0)
		mem_free(mt->large[--mt->large_count]);
	mem_free(mt->slots.free);
}
