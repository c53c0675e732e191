#include "mount/handover/anchor_link.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/err.h"
#include "base/proc.h"
#include "base/version.h"
#include "mount/handover/anchor_protocol.h"
#include "mount/mount_internal.h"
#include "mount/mount_watchdog.h"

#define LOOK_NS	  (100 * NS_PER_MS) /* between two looks for a stopped anchor */
#define FROZEN_MS 10

static void tell(const struct anchor_link *l, enum anchor_type type, const char *text)
{
	if (l)
		(void)anchor_send(l->socket, &(struct anchor_packet){.type = type}, text, NULL);
}

/* ---- SIGSTOP, which the anchor cannot pass on ---- */

static int open_parent_stat(int socket)
{
	struct ucred peer;
	socklen_t len = sizeof(peer);

	if (getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &peer, &len) != 0 || peer.pid != getppid() ||
	    proc_self() != getpid())
		return -1;
	return proc_open(peer.pid, "stat");
}

static bool parent_is_stopped(const struct anchor_link *l)
{
	struct proc_stat parent;
	char text[512];

	return proc_reread(l->parent_stat, text, sizeof(text)) && proc_parse_stat(text, &parent) &&
	       parent.state == 'T';
}

static void freeze_with_parent(struct env_timer *t)
{
	struct anchor_link *l = container_of(t, struct anchor_link, look);
	struct env *env = loop_env(l->loop);

	while (parent_is_stopped(l))
		(void)poll(NULL, 0, FROZEN_MS);
	env_timer_set(env, t, env_mono_ns(env) + LOOK_NS);
}

/* ---- from the anchor ---- */

int anchor_link_open(struct anchor_link *l, int socket, struct msg *m)
{
	struct anchor_packet hello = {.type = ANCHOR_HELLO};
	struct anchor_message in;
	int lifeline = anchor_lifeline_new();
	bool sent;

	*l = (struct anchor_link){.fuse_fd = -1, .state_fd = -1, .socket = socket, .parent_stat = -1};
	if (lifeline < 0)
		return msg_set(m, ERR_IO, "cannot share memory with the anchor: %s", strerror(errno));
	sent = fcntl(socket, F_SETFD, FD_CLOEXEC) == 0 &&
	       anchor_send(socket, &hello, PAXFS_VERSION, (int[]){lifeline, -1});
	close(lifeline);
	if (!sent || anchor_receive(socket, -1, &in) != 0 || in.packet.type != ANCHOR_OFFER)
		return msg_set(m, ERR_IO, "the mount's anchor does not answer");
	l->fuse_fd = anchor_message_take(&in, 0);
	l->state_fd = anchor_message_take(&in, 1);
	l->device = in.packet.device;
	l->replaces_dead = in.packet.flags & ANCHOR_REPLACE_DEAD;
	anchor_message_release(&in);
	return l->device && l->state_fd < 0 ? msg_set(m, ERR_IO, "too many open files") : 0;
}

static void on_message(void *ctx)
{
	struct anchor_link *l = ctx;
	struct anchor_message in;
	int err = anchor_receive(l->socket, 0, &in);

	if (err == ERR_CLOSED)
		anchor_link_stop(l);
	if (err)
		return;
	anchor_message_release(&in);
	switch (in.packet.type) {
	case ANCHOR_PAUSE: l->hooks.pause(l->ctx, in.packet.flags & ANCHOR_FORCE); break;
	case ANCHOR_GONE: l->hooks.gone(l->ctx); break;
	case ANCHOR_GO:
		l->has_turn = true;
		fiber_cond_broadcast(&l->changed);
		break;
	case ANCHOR_STOP:
		for (; l->stops < in.packet.number; l->stops++)
			l->hooks.stop(l->ctx);
		break;
	default: break;
	}
}

int anchor_link_start(struct anchor_link *l, struct loop *loop, struct anchor_hooks hooks, void *ctx)
{
	if (!l)
		return 0;
	l->loop = loop;
	l->hooks = hooks;
	l->ctx = ctx;
	l->look.fire = freeze_with_parent;
	l->parent_stat = open_parent_stat(l->socket);
	if (l->parent_stat >= 0)
		freeze_with_parent(&l->look);
	return loop_poll_new(loop, l->socket, on_message, l, &l->poll);
}

void anchor_link_stop(struct anchor_link *l)
{
	if (!l || !l->loop)
		return;
	env_timer_cancel(loop_env(l->loop), &l->look);
	anchor_close(&l->parent_stat);
	loop_poll_free(l->poll);
	l->poll = NULL;
	l->loop = NULL;
	fiber_cond_broadcast(&l->changed);
}

bool anchor_link_is_echo(struct anchor_link *l)
{
	if (!l)
		return false;
	if (++l->own_signals <= l->stops)
		return true;
	l->stops++;
	return false;
}

/* ---- to the anchor ---- */

void anchor_link_hold(struct anchor_link *l, int fuse_fd, int state_fd, dev_t device,
		      uint64_t session_ns)
{
	struct anchor_packet p = {.type = ANCHOR_HOLD, .device = device, .ns = session_ns};
	int abort_fd;

	if (!l)
		return;
	abort_fd = fuse_abort_open(device);
	(void)anchor_send(l->socket, &p, NULL, (int[]){fuse_fd, state_fd, abort_fd, -1});
	anchor_close(&abort_fd);
}

int anchor_link_await_turn(struct anchor_link *l)
{
	int err = 0;

	tell(l, ANCHOR_PREPARED, NULL);
	while (l && !err && !l->has_turn)
		err = l->poll ? fiber_cond_wait(&l->changed, FIBER_NO_DEADLINE) : ERR_CLOSED;
	return err;
}

void anchor_link_serving(struct anchor_link *l, const char *notice)
{
	if (!l || l->serves) /* a second one would complete an upgrade that has begun since */
		return;
	l->serves = true;
	tell(l, ANCHOR_SERVING, notice);
}

void anchor_link_saved(struct anchor_link *l)
{
	tell(l, ANCHOR_SAVED, NULL);
}

void anchor_link_refuse(struct anchor_link *l, const char *why)
{
	tell(l, ANCHOR_REFUSED, why);
}

void anchor_link_abort(struct anchor_link *l, const char *why)
{
	tell(l, ANCHOR_ABORT, why);
}

void anchor_link_ending(struct anchor_link *l)
{
	tell(l, ANCHOR_ENDING, NULL);
}

void anchor_link_shrinking(struct anchor_link *l)
{
	tell(l, ANCHOR_SHRINKING, NULL);
}

void anchor_link_failed(struct anchor_link *l, int err, const char *why)
{
	struct anchor_packet p = {.type = ANCHOR_FAILED, .number = (uint32_t)-err};

	if (l)
		(void)anchor_send(l->socket, &p, why, NULL);
}
