/* A gRPC server for unary calls on a Unix socket. Each connection gets a process. */
#ifndef PAXFS_CSI_GRPC_GRPC_H
#define PAXFS_CSI_GRPC_GRPC_H

#include <protobuf-c/protobuf-c.h>

#include "base/buf.h"
#include "base/msg.h"

struct grpc_call {
	const void *context; /* of the service */
	const void *request; /* of the method's type; freed after the call */
	uint64_t deadline_ns;
	const char *_Atomic awaited; /* static text; a call that times out says "waiting for" it */
	struct buf reply;
	struct msg error;
};

struct grpc_method {
	const char *path;
	const ProtobufCMessageDescriptor *request;
	/* Returns 0, or a code of base/err.h with call->error. It may block: its process ends at the
	 * deadline. Without grpc_reply(), the reply is the empty message. */
	int (*run)(struct grpc_call *call);
};

struct grpc_service {
	const struct grpc_method *methods; /* the last has no path */
	const void *context;
	bool (*wants_new_socket)(void); /* the listener asks at least once a second */
};

int grpc_reply(struct grpc_call *call, const ProtobufCMessage *message); /* copies it; returns 0 */

/* A timeout for one step of the call: from 1 to @most_s, and if possible before the deadline. */
unsigned grpc_timeout_s(const struct grpc_call *call, unsigned most_s);

/* Replaces @path atomically by a socket that only this user may use. Returns the socket or a code. */
int grpc_listen(const char *path, struct msg *m);

/* The processes of the connections die with the caller. It takes @path back from a dead successor. */
[[noreturn]] void grpc_serve(int listener, const char *path, const struct grpc_service *service);

/* Serves one connection. The process must then end, because a method may still run. */
void grpc__converse(int fd, const struct grpc_service *service);

#endif
