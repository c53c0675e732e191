/* A server's end of the connection to its anchor (ANCHOR.md). All functions but the first take NULL,
 * for a mount without an anchor, and then do nothing. */
#ifndef PAXFS_MOUNT_HANDOVER_ANCHOR_LINK_H
#define PAXFS_MOUNT_HANDOVER_ANCHOR_LINK_H

#include <sys/types.h>

#include "base/fiber_cond.h"
#include "base/msg.h"
#include "net/loop.h"

/* The loop calls these, outside any fiber. */
struct anchor_hooks {
	void (*stop)(void *ctx);	      /* as SIGTERM */
	void (*pause)(void *ctx, bool force); /* answer with anchor_link_saved or anchor_link_refuse */
	void (*gone)(void *ctx);	      /* the last thread of an earlier server has ended */
};

struct anchor_link {
	int fuse_fd, state_fd; /* of the mount to take over, which closes them; -1: make a new mount */
	dev_t device;	       /* of that mount */
	bool replaces_dead;

	/* private */
	int socket;
	int parent_stat; /* /proc/PID/stat of an anchor that is the parent, or -1 */
	struct anchor_hooks hooks;
	void *ctx;
	struct loop *loop;
	struct loop_poll *poll;
	struct env_timer look;
	struct fiber_cond changed;
	bool has_turn, serves;
	unsigned own_signals, stops;
};

/* Greets the anchor, and waits for its offer. Call it on the loop's thread. Takes @socket. */
int anchor_link_open(struct anchor_link *l, int socket, struct msg *m);
int anchor_link_start(struct anchor_link *l, struct loop *loop, struct anchor_hooks hooks, void *ctx);
void anchor_link_stop(struct anchor_link *l); /* before the loop is freed */

/* The first server, right after mount(2). The descriptors stay the caller's. */
void anchor_link_hold(struct anchor_link *l, int fuse_fd, int state_fd, dev_t device,
		      uint64_t session_ns);
/* A successor that has checked the state. Its fiber waits until the predecessor
 * has saved or died. ERR_INTERRUPTED, ERR_CLOSED: leave the mount and its state alone. */
int anchor_link_await_turn(struct anchor_link *l);
void anchor_link_serving(struct anchor_link *l, const char *notice);

void anchor_link_saved(struct anchor_link *l);
void anchor_link_refuse(struct anchor_link *l, const char *why);
void anchor_link_abort(struct anchor_link *l, const char *why); /* the anchor aborts the connection */
void anchor_link_ending(struct anchor_link *l); /* the anchor closes /dev/fuse for good */
void anchor_link_shrinking(struct anchor_link *l);
void anchor_link_failed(struct anchor_link *l, int err, const char *why);

/* Counts a SIGTERM or SIGINT. True: ignore it, because the anchor has passed the same one on. Ctrl-C
 * and systemd signal both processes, and a second signal would drop the queue. */
bool anchor_link_is_echo(struct anchor_link *l);

#endif
