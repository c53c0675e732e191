/* The pod `anchor`: it keeps a copy of each mount's descriptors (README.md). */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <string.h>
#include <sys/file.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/mono_clock.h"
#include "csi/csi_config.h"
#include "csi/mounts/stage_record.h"
#include "mount/handover/anchor_protocol.h"

enum { FUSE_FD, STATE_FD, ABORT_FD };

struct held {			    /* a connection, a mount, or both */
	int socket;		    /* -1: the mount has no supervisor, since: */
	uint64_t left_ns;
	struct anchor_message hold; /* its text is the record's name */
};

struct node_anchor {
	struct held *all;
	size_t count;
	int listener, signals;
	const char *ready_file; /* still to be created, or NULL */
};

static struct held *find(const struct node_anchor *n, const char *name)
{
	for (size_t i = 0; i < n->count; i++)
		if (n->all[i].hold.fds[FUSE_FD] >= 0 && strcmp(n->all[i].hold.packet.text, name) == 0)
			return &n->all[i];
	return NULL;
}

static void offer(int socket, struct held *h)
{
	int fds[ANCHOR_FDS + 1] = {-1, -1, -1, -1};
	struct anchor_packet none = {.type = ANCHOR_REFUSED};

	if (h)
		memcpy(fds, h->hold.fds, sizeof(h->hold.fds));
	(void)anchor_send(socket, h ? &h->hold.packet : &none, NULL, fds);
}

static void hear(const struct node_anchor *n, struct held *h)
{
	struct anchor_message in;

	while (h->socket >= 0 && anchor_receive(h->socket, 0, &in) != ERR_TIMEOUT) {
		struct held *named = find(n, in.packet.text);

		if (in.packet.type == ANCHOR_HOLD && in.fds[STATE_FD] >= 0 && h->hold.fds[FUSE_FD] < 0) {
			if (named) {
				anchor_message_release(&named->hold);
				anchor_close(&named->socket);
			}
			h->hold = in;
			continue;
		}
		if (in.packet.type == ANCHOR_HELLO)
			offer(h->socket, named);
		else if (in.packet.type == ANCHOR_ENDING)
			anchor_message_release(&h->hold);
		else if (in.packet.type == ANCHOR_SAVED && h->hold.fds[FUSE_FD] >= 0)
			(void)anchor_send(h->socket, &in.packet, NULL, NULL);
		anchor_message_release(&in);
		anchor_close(&h->socket);
		h->left_ns = mono_clock_ns();
	}
}

static bool is_over(const struct held *h)
{
	struct pollfd kernel = {.fd = h->hold.fds[FUSE_FD]};

	if (kernel.fd < 0 || poll(&kernel, 1, 0) == 1)
		return true;
	if (mono_clock_ns() - h->left_ns < h->hold.packet.ns)
		return false;
	log_error("aborting %s: no server has taken it over in time", h->hold.packet.text);
	(void)!write(h->hold.fds[ABORT_FD], "1", 1);
	return true;
}

/* True: a mount has no supervisor, and would end with this process. */
static bool expire(struct node_anchor *n)
{
	bool needed = false;
	size_t kept = 0;

	for (size_t i = 0; i < n->count; i++) {
		struct held *h = &n->all[i];

		if (h->socket < 0 && is_over(h)) {
			anchor_message_release(&h->hold);
			continue;
		}
		needed |= h->socket < 0;
		memmove(&n->all[kept++], h, sizeof(*h));
	}
	n->count = kept;
	return needed;
}

/* The kernel may hold threads of a killed server, and with them the restart of the pod `node`. */
static void check_records(struct node_anchor *n)
{
	bool has_all = true;

	for (struct stage_list l = {0}; stage_list_next(&l);) {
		if (find(n, l.record.name))
			continue;
		if (stage_record_lock(&l.record))
			stage_record_abort(&l.record);
		else if (l.record.head.state == STAGE_MOUNTED)
			has_all = false;
	}
	if (!has_all || !n->ready_file)
		return;
	if (mknod(n->ready_file, S_IFREG | 0644, 0) != 0)
		log_error("cannot create %s: %s", n->ready_file, strerror(errno));
	n->ready_file = NULL;
}

static void turn(struct node_anchor *n)
{
	struct pollfd *polls = mem_must_alloc((n->count + 2) * sizeof(*polls));
	int fd;

	for (size_t i = 0; i < n->count; i++)
		polls[i] = (struct pollfd){n->all[i].socket, POLLIN, 0};
	polls[n->count] = (struct pollfd){n->listener, POLLIN, 0};
	polls[n->count + 1] = (struct pollfd){n->signals, POLLIN, 0};
	if (poll(polls, n->count + 2, 2 * STAGE_LOOK_MS) == 0)
		check_records(n);
	for (size_t i = 0; i < n->count; i++)
		if (polls[i].revents)
			hear(n, &n->all[i]);
	mem_free(polls);
	while ((fd = stage_accept(n->listener)) >= 0) {
		n->all = mem_must_realloc(n->all, (n->count + 1) * sizeof(*n->all));
		n->all[n->count++] = (struct held){.socket = fd, .hold.fds = {-1, -1, -1}};
	}
}

static int hold_mounts(const struct csi_config *c, struct msg *m)
{
	struct node_anchor n = {.signals = stage_signals(), .ready_file = c->ready_file};
	struct rlimit files;
	bool ends = false;

	if (n.ready_file)
		(void)unlink(n.ready_file);
	if (getrlimit(RLIMIT_NOFILE, &files) == 0)
		(void)setrlimit(RLIMIT_NOFILE, &(struct rlimit){files.rlim_max, files.rlim_max});
	n.listener = stage_listen(STAGE_ANCHOR);
	if (n.listener < 0 || n.signals < 0)
		return msg_set(m, ERR_IO, "cannot listen in %s: %s", c->state_dir, strerror(errno));
	log_info("the anchor listens in %s", c->state_dir);
	while (expire(&n) || !ends) {
		turn(&n);
		if (stage_signals_end(n.signals)) {
			log_info("the anchor ends as soon as each mount has a server");
			ends = true;
		}
	}
	mem_free(n.all);
	return 0;
}

int csi_anchor_run(const struct csi_config *c, struct msg *m)
{
	int lock, err = stage_dir_open(c->state_dir, m);

	if (err)
		return err;
	/* kubelet makes the directory readable, so any user could lock the directory itself. */
	lock = openat(stage_dir(), STAGE_ANCHOR ".lock", O_RDWR | O_CREAT | O_CLOEXEC, 0600);
	if (lock < 0)
		return msg_set(m, ERR_IO, "cannot write to %s: %s", c->state_dir, strerror(errno));
	if (flock(lock, LOCK_EX | LOCK_NB) == 0)
		err = hold_mounts(c, m);
	else
		err = msg_set(m, ERR_LOCKED, "another anchor uses %s", c->state_dir);
	close(lock);
	return err;
}
