#include "mount/handover/anchor.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/u64.h"

#define NO_SERVER ((struct anchor_server){.socket = -1})

void anchor_init(struct anchor *a, const struct anchor_ops *ops, const char *path, int program)
{
	*a = (struct anchor){.ops = ops, .path = path, .program = program};
	a->fuse_fd = a->state_fd = a->abort_fd = a->upgrade.command = a->upgrade.program = -1;
	a->server = a->next = NO_SERVER;
}

static void tell(const struct anchor *a, enum anchor_type type)
{
	struct anchor_packet p = {.type = type, .flags = a->upgrade.flags, .number = a->stops};

	if (a->server.greeted)
		(void)anchor_send(a->server.socket, &p, NULL, NULL);
}

static void forget(struct anchor_server *s)
{
	anchor_close(&s->socket);
	*s = NO_SERVER;
}

static void dismiss(struct anchor *a, struct anchor_server *s)
{
	if (s->socket >= 0)
		a->ops->kill(a, s);
	forget(s);
}

/* ---- upgrades ---- */

static bool upgrades(const struct anchor *a)
{
	return a->upgrade.program >= 0;
}

static void answer(struct anchor *a, enum anchor_result result, const char *text)
{
	struct anchor_packet p = {.type = ANCHOR_RESULT, .number = result};

	p.pid = (uint64_t)a->server.pid;
	p.ns = result == ANCHOR_UPGRADED ? a->now_ns - a->upgrade.paused_ns : 0;
	if (a->upgrade.command >= 0)
		(void)anchor_send(a->upgrade.command, &p, text, NULL);
	anchor_close(&a->upgrade.command);
	anchor_close(&a->upgrade.program);
	a->upgrade.end_ns = 0;
}

/* A server that is pausing goes on to save. The old program then takes over. */
static void cancel_upgrade(struct anchor *a, enum anchor_result result, const char *why)
{
	if (upgrades(a)) {
		log_warn("cannot upgrade " LOG_NAME ": " LOG_NAME, a->path, why);
		dismiss(a, &a->next);
	}
	answer(a, result, why);
}

bool anchor_takes_command(const struct anchor *a)
{
	return a->server.serving && !a->pausing && a->upgrade.command < 0;
}

void anchor_add_command(struct anchor *a, int socket, uint64_t now_ns)
{
	struct ucred peer;
	socklen_t len = sizeof(peer);

	CHECK(anchor_takes_command(a));
	if (getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &peer, &len) != 0 ||
	    (peer.uid != 0 && peer.uid != geteuid())) {
		close(socket);
		return;
	}
	a->upgrade.command = socket;
	a->upgrade.end_ns = now_ns + ANCHOR_ASK_NS;
	(void)anchor_send(socket, &(struct anchor_packet){.type = ANCHOR_HELLO}, NULL, NULL);
}

struct identity { /* all 0: no file */
	uint64_t device, inode, mount;
};

static struct identity identify(int fd, const char *path)
{
	struct statx x;

	if (statx(fd, path, AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_INO | STATX_MNT_ID, &x) != 0)
		return (struct identity){0};
	return (struct identity){makedev(x.stx_dev_major, x.stx_dev_minor), x.stx_ino, x.stx_mnt_id};
}

static bool is_same_file(struct identity x, struct identity y)
{
	return x.inode != 0 && x.device == y.device && x.inode == y.inode;
}

/* A container that shares the network reaches the socket, too, and must not run programs here. */
static const char *obstacle(const struct anchor *a, const struct anchor_message *in)
{
	struct identity shown = identify(in->fds[1], ""), root = identify(AT_FDCWD, "/");

	if (in->packet.type != ANCHOR_UPGRADE)
		return "the mount does not know this request";
	if (!is_same_file(shown, root) || shown.mount != root.mount)
		return "the mount was made outside this container or chroot";
	if (identify(in->fds[0], "").device == a->device)
		return "the new program lies on the mount itself";
	return a->ending || a->stops > 0 ? "the mount is ending" : NULL;
}

static void begin_upgrade(struct anchor *a, struct anchor_message *in)
{
	a->upgrade.program = anchor_message_take(in, 0);
	a->upgrade.flags = in->packet.flags;
	a->upgrade.end_ns = in->packet.ns ? a->now_ns + in->packet.ns : 0;
	memcpy(a->upgrade.from, a->server.version, sizeof(a->upgrade.from));
	log_info("upgrading " LOG_NAME, a->path);
}

/* After its request, the anchor no longer cares whether the command lives. */
static void hear_command(struct anchor *a)
{
	struct anchor_message in;
	const char *why;

	if (a->upgrade.command < 0 || upgrades(a) ||
	    anchor_receive(a->upgrade.command, 0, &in) == ERR_TIMEOUT)
		return;
	why = obstacle(a, &in);
	if (why)
		answer(a, ANCHOR_NOT_UPGRADED, why);
	else if ((in.packet.flags & ANCHOR_IF_CHANGED) &&
		 is_same_file(identify(in.fds[0], ""), identify(a->program, "")))
		answer(a, ANCHOR_UNCHANGED, a->server.version);
	else
		begin_upgrade(a, &in);
	anchor_message_release(&in);
}

/* ---- ends ---- */

/* The abort also frees the threads of dead servers that the kernel holds. */
static void finish(struct anchor *a, int err, const char *why)
{
	a->over = true;
	a->err = msg_set(&a->why, err, "%s", why);
	cancel_upgrade(a, ANCHOR_NOT_UPGRADED, "the mount has ended");
	dismiss(a, &a->next);
	dismiss(a, &a->server);
	if (a->abort_fd >= 0)
		(void)!write(a->abort_fd, "1", 1);
	anchor_close(&a->abort_fd);
	anchor_close(&a->fuse_fd);
	anchor_close(&a->state_fd);
}

static void give_up(struct anchor *a, const char *why)
{
	log_error("aborting the mount on " LOG_NAME ": " LOG_NAME, a->path, why);
	finish(a, ERR_IO, "the mount was aborted");
}

static bool is_connected(const struct anchor *a)
{
	return a->fuse_fd >= 0 && poll(&(struct pollfd){.fd = a->fuse_fd}, 1, 0) != 1;
}

static void lose_server(struct anchor *a)
{
	if (a->server.serving)
		a->abort_ns = a->now_ns + (a->stops > 0 ? ANCHOR_STOP_NS : a->session_ns);
	a->pausing = false;
	forget(&a->server);
}

static void count_crash(struct anchor *a, const char *why)
{
	log_warn("the server of " LOG_NAME " has failed: " LOG_NAME, a->path, why);
	cancel_upgrade(a, ANCHOR_NOT_UPGRADED, "the running server has crashed");
	a->crashes_ns[a->crashes++ % ANCHOR_CRASHES] = a->now_ns;
	if (a->crashes >= ANCHOR_CRASHES &&
	    a->now_ns - a->crashes_ns[a->crashes % ANCHOR_CRASHES] < ANCHOR_CRASHES_NS)
		give_up(a, "its server has failed three times in a minute");
}

static void on_death(struct anchor *a, struct anchor_server *s)
{
	struct anchor_server dead = *s;

	if (s == &a->server)
		lose_server(a);
	else
		forget(s);
	if (!a->was_served || (dead.serving && !is_connected(a))) {
		finish(a, dead.err, dead.why.text);
		return;
	}
	if (!dead.err)
		msg_set(&dead.why, 0, "its process has died");
	if (dead.serving || !upgrades(a)) {
		count_crash(a, dead.why.text);
		return;
	}
	msg_wrap(&dead.why, 0, "the new program has failed");
	cancel_upgrade(a, ANCHOR_NOT_UPGRADED, dead.why.text);
}

void anchor_stop(struct anchor *a, uint64_t now_ns)
{
	a->stops++;
	a->abort_ns = u64_min(a->abort_ns, now_ns + ANCHOR_STOP_NS);
	if (!a->server.serving)
		return;
	cancel_upgrade(a, ANCHOR_NOT_UPGRADED, "the mount is ending");
	tell(a, ANCHOR_STOP);
}

void anchor_former_server_gone(const struct anchor *a)
{
	tell(a, ANCHOR_GONE);
}

/* ---- messages of servers ---- */

static void on_hello(struct anchor *a, struct anchor_server *s, const struct anchor_message *in)
{
	struct anchor_packet offer = {.type = ANCHOR_OFFER, .device = a->device};

	s->greeted = true;
	snprintf(s->version, sizeof(s->version), "%.31s", in->packet.text);
	offer.flags = a->replaces_dead && !a->was_served ? ANCHOR_REPLACE_DEAD : 0;
	if (!anchor_lifeline_watch(in->fds[0], s->socket) ||
	    !anchor_send(s->socket, &offer, NULL, (int[]){a->fuse_fd, a->state_fd, -1}))
		a->ops->kill(a, s);
}

static void on_hold(struct anchor *a, struct anchor_message *in)
{
	if (a->fuse_fd >= 0 || a->ending)
		return;
	a->fuse_fd = anchor_message_take(in, 0);
	a->state_fd = anchor_message_take(in, 1);
	a->abort_fd = anchor_message_take(in, 2);
	a->device = in->packet.device;
	a->session_ns = in->packet.ns;
	a->ops->heard(a, &in->packet);
}

static void on_serving(struct anchor *a, const struct anchor_packet *p)
{
	a->server.serving = true;
	a->abort_ns = 0;
	if (!a->was_served)
		a->ops->heard(a, p);
	a->was_served = true;
	if (a->stops > 0)
		tell(a, ANCHOR_STOP);
	if (!upgrades(a))
		return;
	anchor_close(&a->program);
	a->program = a->upgrade.program;
	a->upgrade.program = -1;
	a->crashes = 0;
	log_info("upgraded " LOG_NAME " from %s to %s", a->path, a->upgrade.from, a->server.version);
	answer(a, ANCHOR_UPGRADED, a->upgrade.from);
}

static void hear_current(struct anchor *a, struct anchor_message *in)
{
	switch (in->packet.type) {
	case ANCHOR_HOLD: on_hold(a, in); break;
	case ANCHOR_SERVING: on_serving(a, &in->packet); break;
	case ANCHOR_SHRINKING: a->ops->heard(a, &in->packet); break;
	case ANCHOR_SAVED: lose_server(a); break;
	case ANCHOR_REFUSED:
		a->pausing = false;
		msg_set(&a->server.why, 0, "%s", in->packet.text);
		cancel_upgrade(a, ANCHOR_NOT_UPGRADED, in->packet.text);
		break;
	case ANCHOR_ENDING:
		a->ending = a->server.serving = true;
		a->abort_ns = 0;
		cancel_upgrade(a, ANCHOR_NOT_UPGRADED, "the mount is ending");
		anchor_close(&a->fuse_fd);
		break;
	default: break;
	}
}

static void hear(struct anchor *a, struct anchor_server *s)
{
	struct anchor_message in;
	int err;

	while (s->socket >= 0 && (err = anchor_receive(s->socket, 0, &in)) != ERR_TIMEOUT) {
		uint32_t type = in.packet.type;

		if (err)
			on_death(a, s);
		else if (type == ANCHOR_HELLO)
			on_hello(a, s, &in);
		else if (type == ANCHOR_PREPARED)
			s->prepared = true;
		else if (type == ANCHOR_FAILED)
			s->err = msg_set(&s->why, -(int)in.packet.number, "%s", in.packet.text);
		else if (type == ANCHOR_ABORT && (s == &a->server || a->server.socket < 0))
			give_up(a, in.packet.text);
		else if (s == &a->server)
			hear_current(a, &in);
		anchor_message_release(&in);
	}
}

/* ---- from one anchor to another ---- */

void anchor_pause(struct anchor *a, bool force)
{
	a->pausing = true;
	a->upgrade.flags = force ? ANCHOR_FORCE : 0;
	tell(a, ANCHOR_PAUSE);
}

void anchor_adopt(struct anchor *a, struct anchor_message *hold, int server, uint64_t now_ns)
{
	on_hold(a, hold);
	a->was_served = true;
	if (server < 0) {
		a->abort_ns = now_ns + a->session_ns;
		return;
	}
	a->server = (struct anchor_server){.socket = server, .greeted = true, .serving = true};
	a->upgrade.program = a->program;
	a->program = -1;
	a->upgrade.end_ns = now_ns + a->session_ns;
	snprintf(a->upgrade.from, sizeof(a->upgrade.from), "%.31s", hold->packet.text);
}

/* ---- steps ---- */

static void check_limits(struct anchor *a)
{
	if (a->abort_ns && !is_connected(a)) {
		finish(a, ERR_IO, "the mount has ended while it had no server");
	} else if (a->abort_ns && a->now_ns >= a->abort_ns) {
		give_up(a, "no server has taken it over in time");
	} else if (a->upgrade.end_ns && a->now_ns >= a->upgrade.end_ns) {
		if (!a->server.serving)
			dismiss(a, &a->server);
		cancel_upgrade(a, ANCHOR_TIMED_OUT, "the new program has not reached the store in time");
	}
}

static bool needs_process(const struct anchor *a)
{
	return !a->over && a->next.socket < 0 &&
	       (a->server.socket < 0 || (a->server.serving && upgrades(a)));
}

static void start_process(struct anchor *a)
{
	struct anchor_server *s = a->was_served ? &a->next : &a->server;
	int error = a->ops->start(a, upgrades(a) ? a->upgrade.program : a->program, s);

	if (!error)
		return;
	s->err = msg_set(&s->why, ERR_IO, "cannot start the mount's process: %s", strerror(error));
	on_death(a, s);
}

static void make_way(struct anchor *a)
{
	if (a->server.socket < 0) {
		a->server = a->next;
		a->next = NO_SERVER;
		/* The old program needs the other half. */
		a->upgrade.end_ns = upgrades(a) ? a->now_ns + a->session_ns / 2 : 0;
		tell(a, ANCHOR_GO);
		log_debug("process %d may take over", (int)a->server.pid);
	} else if (!a->pausing) {
		a->pausing = true;
		a->upgrade.end_ns = 0;
		a->upgrade.paused_ns = a->now_ns;
		tell(a, ANCHOR_PAUSE);
		log_debug("process %d must pause", (int)a->server.pid);
	}
}

uint64_t anchor_step(struct anchor *a, uint64_t now_ns, struct pollfd polls[ANCHOR_POLLS])
{
	a->now_ns = now_ns;
	hear(a, &a->server);
	hear(a, &a->next);
	hear_command(a);
	if (!a->over)
		check_limits(a);
	while (needs_process(a))
		start_process(a);
	if (a->next.prepared)
		make_way(a);
	polls[0] = (struct pollfd){.fd = a->server.socket, .events = POLLIN};
	polls[1] = (struct pollfd){.fd = a->next.socket, .events = POLLIN};
	polls[2] = (struct pollfd){.fd = upgrades(a) ? -1 : a->upgrade.command, .events = POLLIN};
	polls[3] = (struct pollfd){.fd = a->abort_ns ? a->fuse_fd : -1}; /* each request wakes it */
	return u64_min(a->abort_ns ? a->abort_ns : UINT64_MAX,
		       a->upgrade.end_ns ? a->upgrade.end_ns : UINT64_MAX);
}
