/* A read-only HTTP server on a loop: GET and HEAD of fixed paths. It runs on the loop's thread. */
#ifndef PAXFS_OBSERVE_HTTP_H
#define PAXFS_OBSERVE_HTTP_H

#include "base/buf.h"
#include "net/loop.h"

#define HTTP_CONNS_MAX	32u		/* one more ends the connection that has waited longest */
#define HTTP_CONN_NS	(20 * NS_PER_S) /* to send a request and read its answer */
#define HTTP_ROUTES_MAX 16u
#define HTTP_CALL_NS	(10 * NS_PER_MS) /* between two calls, after a burst */
#define HTTP_BURST	16u

struct http;

struct http_call {
	const char *path;
	const char *accept; /* that header, or "" */
	/* The caller may see names: he is root, the owner or this process's user, on loopback, and his
	 * Host header is an address or localhost, and no proxy has added a header of its own. */
	bool is_admin;

	/* the answer */
	unsigned status;  /* preset to 200 */
	const char *type; /* static; preset to plain text */
	struct buf body;  /* the server's; a failed one gives status 503 */
};

/* Runs on a fiber of its own. It may wait for a few seconds, but must return once it is interrupted. */
typedef void http_fn(void *ctx, struct http_call *call);

/* @address: numeric "host:port"; port 0 is allowed. ERR_INVAL, ERR_ADDR_IN_USE, ERR_UNSUPPORTED (the
 * library is missing), ERR_IO. */
int http_listen(struct loop *l, const char *address, struct http **out, struct msg *m);
const char *http_address(const struct http *h); /* with the real port */
void http_set_owner(struct http *h, uint32_t uid);
void http_route(struct http *h, const char *path, http_fn *fn, void *ctx); /* borrows @path and @ctx */
const char *http_argument(const struct http_call *call, const char *name); /* of the query; or NULL */

/* Interrupts running calls, waits for them, and frees @h. Needs a fiber once the loop has run. Takes
 * NULL. */
void http_close(struct http *h);

#endif
