/* The anchor of one mount: it keeps the mount's descriptors, and decides which server may use them
 * (ANCHOR.md). It knows only sockets. Its owner starts processes, and tells the time. */
#ifndef PAXFS_MOUNT_HANDOVER_ANCHOR_H
#define PAXFS_MOUNT_HANDOVER_ANCHOR_H

#include <poll.h>
#include <sys/types.h>

#include "base/env.h"
#include "base/msg.h"
#include "mount/handover/anchor_protocol.h"

#define ANCHOR_CRASHES	  3u /* so many abort the mount, within ... */
#define ANCHOR_CRASHES_NS (60 * NS_PER_S)
#define ANCHOR_STOP_NS	  (3 * NS_PER_S) /* a mount that must end waits so long for a server */
#define ANCHOR_ASK_NS	  (5 * NS_PER_S) /* for a command to say what it wants */
#define ANCHOR_POLLS	  4u

struct anchor;

struct anchor_server {
	int socket; /* -1: none */
	pid_t pid;  /* for the owner */
	bool greeted, prepared, serving;
	char version[32];
	int err; /* as it has told */
	struct msg why;
};

struct anchor_ops {
	/* Runs @program as a server, and fills in socket and pid. Returns an errno. */
	int (*start)(struct anchor *a, int program, struct anchor_server *out);
	void (*kill)(struct anchor *a, const struct anchor_server *s);
	/* After HOLD, the first SERVING, and each SHRINKING. */
	void (*heard)(struct anchor *a, const struct anchor_packet *p);
};

struct anchor {
	const struct anchor_ops *ops;
	const char *path; /* for the log */
	int program;	  /* of the last server that has served; the owner closes it */
	bool replaces_dead;
	uint64_t now_ns;

	int fuse_fd, state_fd, abort_fd;
	dev_t device;
	uint64_t session_ns;

	struct anchor_server server; /* the only one that may read requests */
	struct anchor_server next;
	bool was_served, pausing, ending;
	uint64_t abort_ns; /* while nobody serves: when to give up; else 0 */
	uint64_t crashes_ns[ANCHOR_CRASHES];
	unsigned crashes, stops;

	struct {
		int command, program; /* -1: none */
		uint32_t flags;
		uint64_t end_ns; /* of the present step; 0: no limit */
		uint64_t paused_ns;
		char from[32];
	} upgrade;

	bool over; /* the connection has ended, with: */
	int err;
	struct msg why;
};

void anchor_init(struct anchor *a, const struct anchor_ops *ops, const char *path, int program);
/* Reads its sockets, and acts. Returns the time of the next step, or UINT64_MAX; an event on @polls
 * makes it due earlier. Once `over` is set, all descriptors but the program are closed. */
uint64_t anchor_step(struct anchor *a, uint64_t now_ns, struct pollfd polls[ANCHOR_POLLS]);

bool anchor_takes_command(const struct anchor *a);
void anchor_add_command(struct anchor *a, int socket, uint64_t now_ns); /* takes @socket */
void anchor_stop(struct anchor *a, uint64_t now_ns);			/* as one SIGTERM */
void anchor_former_server_gone(const struct anchor *a);

/* Asks the server to save. Then `start` follows; or `pausing` ends, and `server.why` has the reason. */
void anchor_pause(struct anchor *a, bool force);
/* Continues another anchor's mount, before the first step. Takes the descriptors of @hold, and @server.
 * Unless that is -1, an upgrade begins: the socket stands for a server whose version is @hold's text. */
void anchor_adopt(struct anchor *a, struct anchor_message *hold, int server, uint64_t now_ns);

#endif
