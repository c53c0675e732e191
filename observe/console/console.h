/* The console: a read-only page on the HTTP port of a node or a mount (README.md, "Console"). */
#ifndef PAXFS_OBSERVE_CONSOLE_CONSOLE_H
#define PAXFS_OBSERVE_CONSOLE_CONSOLE_H

#include "observe/http.h"
#include "observe/recording/timeline.h"

struct console;
struct console_mount;
struct digest;
struct kv_node;

/* Shows the whole store of @n, which runs on @l. Borrows all three. */
struct console *console_open(struct loop *l, struct http *h, struct kv_node *n);
void console_close(struct console *c); /* from a fiber, between the ends of @h and @n; takes NULL */

struct console_mount_source {
	/* The mount's present digest, borrowed; NULL while it connects. */
	const struct digest *(*look)(void *ctx, bool *is_cut_off);
	timeline_fn *times; /* one series: its calls; and their bytes */
	void *ctx;
};

/* Shows one mount. Borrows @env and @h. */
struct console_mount *console_mount_open(struct env *env, struct http *h,
					 struct console_mount_source source);
void console_mount_close(struct console_mount *c); /* after the end of @h; takes NULL */

#endif
