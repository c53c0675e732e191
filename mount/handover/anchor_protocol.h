/* What servers and commands say to an anchor (ANCHOR.md).
 *
 * An anchor runs as long as its mount, so it meets the servers and commands of all later versions.
 * Numbers and fields therefore never change. A later version may add types and flags, and append
 * fields; it reads the peer's `version` before it relies on them. Receivers ignore unknown ones.
 *
 * The socket is a SOCK_SEQPACKET one. Each connection concerns one mount. */
#ifndef PAXFS_MOUNT_HANDOVER_ANCHOR_PROTOCOL_H
#define PAXFS_MOUNT_HANDOVER_ANCHOR_PROTOCOL_H

#include <stdint.h>
#include <sys/socket.h>
#include <sys/un.h>

#define ANCHOR_VERSION 1u
#define ANCHOR_FDS     3u
#define ANCHOR_TEXT    1024u

/* The abstract socket for commands: the mount's st_dev, and a time that makes the name unique. */
#define ANCHOR_SOCKET "paxfs-anchor/%llu/%llu"
socklen_t anchor_address(uint64_t device, uint64_t started_ns, struct sockaddr_un *out);

/* Descriptors are in brackets. */
enum anchor_type {
	/* From a server. */
	ANCHOR_HELLO = 1,    /* [lifeline] text: its version */
	ANCHOR_HOLD = 2,     /* [/dev/fuse, state, abort file if any] device; ns: session timeout */
	ANCHOR_PREPARED = 3, /* it has checked the state; in an upgrade, it has reached the store */
	ANCHOR_SERVING = 4,  /* text: a notice for the user who mounts */
	ANCHOR_REFUSED = 5,  /* it serves on after PAUSE; text: why */
	ANCHOR_SAVED = 6,    /* it has left the mount to a successor, and exits */
	ANCHOR_ENDING = 7,   /* it unmounts */
	ANCHOR_FAILED = 8,   /* it exits; number: a negated code of base/err.h; text: why */
	ANCHOR_ABORT = 9,    /* no server may continue this mount; text: why */
	ANCHOR_SHRINKING = 10, /* the ending mount has stored more of its queue */

	/* To a server. */
	ANCHOR_OFFER = 32, /* answers HELLO: [/dev/fuse, state] device; or none, for a new mount */
	ANCHOR_PAUSE = 33, /* save and exit; flags: FORCE */
	ANCHOR_GO = 34,	   /* answers PREPARED, once no other server serves */
	ANCHOR_GONE = 35,  /* the last thread of an earlier server has ended */
	ANCHOR_STOP = 36,  /* unmount; number: how often the anchor was told so */

	/* From and to a command. The anchor begins with a bare HELLO, once it is free. */
	ANCHOR_UPGRADE = 64, /* [program, the anchor's root directory] flags; ns: limit for PREPARED */
	ANCHOR_RESULT = 65,  /* number: an anchor_result; pid: the server; ns: from PAUSE to SERVING;
			      * text: the former server's version, or why it has failed */
};

enum anchor_flag {
	ANCHOR_FORCE = 1,	 /* abort open transactions */
	ANCHOR_IF_CHANGED = 2,	 /* UPGRADE: only if the server runs another file */
	ANCHOR_REPLACE_DEAD = 4, /* OFFER: the new mount replaces an aborted one */
};

enum anchor_result { ANCHOR_UPGRADED, ANCHOR_UNCHANGED, ANCHOR_NOT_UPGRADED, ANCHOR_TIMED_OUT };

struct anchor_packet {
	uint32_t version, type, flags, number;
	uint64_t device, ns, pid;
	char text[ANCHOR_TEXT];
};

struct anchor_message {
	struct anchor_packet packet;
	int fds[ANCHOR_FDS]; /* owned; -1: none */
};

/* Never waits. Fills in the version, and @text unless it is NULL. @fds is NULL, or ends with -1; they
 * stay the caller's. */
bool anchor_send(int socket, struct anchor_packet *p, const char *text, const int *fds);
/* Waits up to @timeout_ms (-1: for ever). ERR_TIMEOUT, ERR_CLOSED. */
int anchor_receive(int socket, int timeout_ms, struct anchor_message *out);
int anchor_message_take(struct anchor_message *in, unsigned index); /* the caller's from now on */
void anchor_message_release(struct anchor_message *in);
void anchor_close(int *fd); /* leaves -1, and takes it */

/* A lifeline is a memfd with a robust mutex, which the thread that made it holds until it dies. The
 * socket of a killed server stays open while the kernel holds any of its threads. */
int anchor_lifeline_new(void); /* -1: failed */
/* Makes @socket read as closed once that thread has died. Both descriptors stay the caller's. */
bool anchor_lifeline_watch(int lifeline, int socket);

#endif
