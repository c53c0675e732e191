/* Lets others wait for the changes that are not durable yet (README.md, "Unmounting"). */
#include <errno.h>
#include <unistd.h>

#include "base/logger.h"
#include "base/mem.h"
#include "base/proc.h"
#include "mount/cache/mount_late.h"
#include "mount/mount_calls.h"
#include "mount/queue_protocol.h"

#define LOOK_NS	   (10 * NS_PER_MS)
#define TICK_NS	   (250 * NS_PER_MS)  /* an ending mount looks for progress so often */
#define STATFS_NS  (1500 * NS_PER_MS) /* a caller that may be df waits so long for progress */
#define RELEASE_NS NS_PER_S	      /* umount waits so long for the release of claims */

struct queue_socket { /* the listener, or a command's connection */
	struct mount *mount;
	int fd;
	struct loop_poll *poll;
	struct mount_barrier barrier;
	LIST_ENTRY(queue_socket) link;
};

static uint64_t now_ns(const struct mount *mt)
{
	return env_mono_ns(loop_env(mt->loop));
}

bool mount__queues(const struct mount *mt)
{
	return mt->cfg->options->cache_close || mt->cfg->options->cache_fsync;
}

/* Once the file system closes, its last figures stay. */
static const struct fs_stats *look(struct mount *mt)
{
	struct fs_stats *s = &mt->queue.seen;
	uint64_t before = mt->queue.steps;

	if (!mt->fs || mt->closing)
		return s;
	fs_stats_get(mt->fs, s);
	mt->queue.steps = s->batches + s->flushes + (mt->settler.count > 0 ? mt->late.finished : 0);
	if (mt->queue.steps == before)
		return s;
	mt->queue.shrank_ns = now_ns(mt);
	if (mount__is_ending(mt) && mt->cfg->shrinking)
		mt->cfg->shrinking();
	return s;
}

uint64_t mount__queue_lost(struct mount *mt)
{
	const struct fs_stats *s = look(mt);

	return s->dropped_changes + s->lost_files + mt->late.lost;
}

/* ---- requests of the kernel ---- */

/* Pauses, unless the caller is killed, or @stall_ns (0: no limit) have passed since @from_ns. */
static bool gives_up(const struct mount_request *r, uint64_t stall_ns, uint64_t from_ns)
{
	if (r->mount->stopping || mount__caller_is_killed(r) ||
	    (stall_ns && now_ns(r->mount) - from_ns >= stall_ns))
		return true;
	fiber_interrupt_clear();
	(void)fiber_sleep(LOOK_NS);
	return false;
}

/* Waits for the batches that exist now. It gives up when the queue has not shrunk for @stall_ns. */
static bool await_queue(const struct mount_request *r, uint64_t stall_ns)
{
	struct mount *mt = r->mount;
	uint64_t last = look(mt)->batch_last, from_ns = now_ns(mt);

	while (look(mt)->batch_done < last) {
		if (mt->queue.shrank_ns > from_ns)
			from_ns = mt->queue.shrank_ns;
		if (gives_up(r, stall_ns, from_ns))
			return false;
	}
	return true;
}

/* The same for late write-backs, which may add batches. */
static bool await_pages(const struct mount_request *r, uint64_t stall_ns)
{
	struct mount *mt = r->mount;
	struct mount_barrier all = {0};
	uint64_t finished = mt->late.finished, from_ns = now_ns(mt);

	while (!mount__late_passed(mt, &all)) {
		if (finished != mt->late.finished)
			from_ns = now_ns(mt);
		finished = mt->late.finished;
		if (gives_up(r, stall_ns, from_ns))
			return false;
	}
	return true;
}

int mount__queue_syncfs(const struct mount_request *r)
{
	struct mount *mt = r->mount;
	uint64_t lost = mount__queue_lost(mt);
	bool done = await_queue(r, mt->cfg->options->timeout_ns);

	return done && !mt->dropped && mount__queue_lost(mt) == lost ? 0 : EIO;
}

/* A container may end right after umount. Claims that remain would then make others wait. */
static void prepare_unmount(const struct mount_request *r)
{
	struct mount *mt = r->mount;
	uint64_t end_ns;

	if (!await_pages(r, mt->cfg->options->timeout_ns))
		return;
	fs_hurry(mt->fs);
	if (!await_queue(r, mt->cfg->options->timeout_ns))
		return;
	end_ns = now_ns(mt) + RELEASE_NS;
	while (look(mt)->claims > 0 && now_ns(mt) < end_ns && fiber_sleep(LOOK_NS) == 0)
		;
}

bool mount__queue_statfs(const struct mount_request *r)
{
	struct mount *mt = r->mount;
	char name[PROC_NAME_SIZE];

	if (!mount__queues(mt) && !mount__late_pending(mt))
		return false;
	if (mount__caller_name(r, name)) {
		if (strcmp(name, "umount") != 0)
			return false;
		prepare_unmount(r);
		return true;
	}
	if (!mt->root.old &&
	    (look(mt)->batch_done < mt->queue.seen.batch_last || mount__late_pending(mt))) {
		fs_statfs_ask(mt->fs); /* both waits run together */
		(void)(await_pages(r, STATFS_NS) && await_queue(r, STATFS_NS));
	}
	return false;
}

/* ---- the socket ---- */

static bool send_status(const struct queue_socket *q, enum queue_state state)
{
	struct mount *mt = q->mount;
	const struct fs_stats *s = look(mt);
	struct queue_status status = {.state = state,
				      .bytes = s->queued_bytes + s->pending_bytes,
				      .batch_last = s->batch_last,
				      .batch_done = s->batch_done,
				      .lost = mount__queue_lost(mt),
				      .written_back = mt->late.finished,
				      .is_settling = mt->settler.count > 0};

	if (state == QUEUE_ENDING)
		status.stalled_ns = now_ns(mt) - mt->queue.shrank_ns;
	return send(q->fd, &status, sizeof(status), MSG_NOSIGNAL) > 0;
}

static void socket_free(struct queue_socket *q)
{
	LIST_REMOVE(q, link);
	loop_poll_free(q->poll);
	close(q->fd);
	mem_free(q);
}

/* Takes @fd, also if it fails with NULL. */
static struct queue_socket *socket_new(struct mount *mt, int fd, void (*readable)(void *ctx))
{
	struct queue_socket *q = mem_must_alloc(sizeof(*q));

	q->mount = mt;
	q->fd = fd;
	LIST_INSERT_HEAD(&mt->queue.sockets, q, link);
	if (loop_poll_new(mt->loop, fd, readable, q, &q->poll) == 0)
		return q;
	socket_free(q);
	return NULL;
}

static enum queue_state state_for(struct queue_socket *q)
{
	if (mount__is_ending(q->mount))
		return QUEUE_ENDING;
	return mount__late_passed(q->mount, &q->barrier) ? QUEUE_SERVING : QUEUE_WRITING_BACK;
}

static void on_question(void *ctx)
{
	struct queue_socket *q = ctx;
	char byte;
	ssize_t n = recv(q->fd, &byte, 1, 0);

	if (n < 0 && errno == EAGAIN)
		return;
	if (n <= 0 || !send_status(q, state_for(q)))
		socket_free(q);
}

static void on_connection(void *ctx)
{
	const struct queue_socket *listener = ctx;

	for (unsigned i = 0; i < MOUNT_REQUESTS_PER_POLL; i++) {
		/* cppcheck-suppress nullPointer ; accept4 takes no address */
		int fd = accept4(listener->fd, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
		struct ucred peer;
		socklen_t len = sizeof(peer);

		if (fd < 0)
			return;
		if (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &len) == 0 &&
		    (peer.uid == 0 || peer.uid == geteuid()))
			(void)socket_new(listener->mount, fd, on_question);
		else
			close(fd);
	}
}

void mount__queue_listen(struct mount *mt)
{
	unsigned late = mt->features.writes_late ? QUEUES_PAGES : 0;
	struct queue_name name = {mt->device, now_ns(mt), late | (mount__queues(mt) ? QUEUES_CALLS : 0)};
	struct sockaddr_un address;
	socklen_t len = queue_address(&name, &address);
	int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);

	if (fd >= 0 && bind(fd, (struct sockaddr *)&address, len) == 0 &&
	    listen(fd, SOMAXCONN) == 0) {
		mt->queue.listener = socket_new(mt, fd, on_connection);
		return;
	}
	log_warn("cannot open the socket for `paxfs umount`: %s", strerror(errno));
	if (fd >= 0)
		close(fd);
}

/* ---- the end ---- */

static void tick(struct env_timer *t)
{
	struct mount *mt = container_of(t, struct mount, queue.tick);

	(void)look(mt);
	env_timer_set(loop_env(mt->loop), t, now_ns(mt) + TICK_NS);
}

void mount__queue_ending(struct mount *mt)
{
	mt->queue.shrank_ns = now_ns(mt);
	mt->queue.tick.fire = tick;
	tick(&mt->queue.tick);
}

void mount__queue_settle(struct mount *mt)
{
	log_info("storing changes of mapped files; a second signal drops them");
	mount__queue_ending(mt);
	(void)mount__late_wait(mt, 0, mt->cfg->options->timeout_ns);
}

void mount__queue_await_stall(struct mount *mt, uint64_t stall_ns)
{
	const struct fs_stats *s;

	fs_hurry(mt->fs);
	do
		s = look(mt);
	while (s->batch_done < s->batch_last && now_ns(mt) - mt->queue.shrank_ns < stall_ns &&
	       fiber_sleep(LOOK_NS) == 0);
}

void mount__queue_ended(struct mount *mt)
{
	struct queue_socket *next;

	env_timer_cancel(loop_env(mt->loop), &mt->queue.tick);
	if (mt->queue.listener)
		on_connection(mt->queue.listener);
	for (struct queue_socket *q = LIST_FIRST(&mt->queue.sockets); q; q = next) {
		next = LIST_NEXT(q, link);
		if (q != mt->queue.listener)
			(void)send_status(q, QUEUE_ENDED);
		socket_free(q);
	}
	mt->queue.listener = NULL;
}
