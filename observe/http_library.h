/* libmicrohttpd, loaded at first use: linking it would add 4 ms to the start of every command. */
#ifndef PAXFS_OBSERVE_HTTP_LIBRARY_H
#define PAXFS_OBSERVE_HTTP_LIBRARY_H

#include <microhttpd.h>

#include "base/msg.h"

/* clang-format off */
#define HTTP_FUNCTIONS(X) \
	X(start_daemon) X(stop_daemon) X(get_daemon_info) X(run) X(get_timeout) \
	X(get_connection_info) X(lookup_connection_value) X(suspend_connection) X(resume_connection) \
	X(create_response_from_buffer) X(add_response_header) X(queue_response) X(destroy_response)
/* clang-format on */

#define HTTP_POINTER(name) typeof (&MHD_##name)(name);
struct http_library {
	HTTP_FUNCTIONS(HTTP_POINTER)
};
#undef HTTP_POINTER

int http__library_load(struct http_library *out, struct msg *m); /* ERR_UNSUPPORTED; it stays loaded */

#endif
