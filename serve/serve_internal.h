/* What the files of a node's side share. */
#ifndef PAXFS_SERVE_INTERNAL_H
#define PAXFS_SERVE_INTERNAL_H

#include "base/err.h"
#include "base/fiber_cond.h"
#include "base/list.h"
#include "base/mem.h"
#include "base/trace.h"
#include "kv/access/access.h"
#include "kv/kv.h"
#include "net/guard.h"
#include "serve/serve.h"
#include "serve/serve_wire.h"

#define SERVE_BUDGET  (256u << 20)	/* bytes, for all seats */
#define SERVE_TICK_NS (50 * NS_PER_MS)	/* between looks at deadlines, while anything is open */
#define SERVE_STOP_NS (400 * NS_PER_MS) /* for changes under way; as much again for the session */

enum serve_seat_state {
	SEAT_FILLING,  /* waits for the next part of a value */
	SEAT_RUNNING,  /* has a fiber */
	SEAT_DRAINING, /* the caller has not read the answer yet */
	SEAT_OWING,    /* without a connection: a leader still keeps the watch that it gave up */
};

struct serve_seat { /* the one call of a connection */
	LIST_ENTRY(serve_seat) link;
	struct serve *serve;
	enum serve_seat_state state;
	struct net_conn *conn; /* NULL: closed */
	uint64_t id;	       /* of the frame to answer */
	uint64_t account;      /* a pass, or a local user */
	size_t charge;	       /* its part of SERVE_BUDGET */
	uint64_t deadline_ns;
	struct fiber *fiber;
	struct trace trace;
	struct buf body, value;
	size_t value_size; /* once all parts have come */
	struct serve_room room;
	struct serve_request request;
	struct serve_user {
		struct fs_user fs;
		struct buf groups;
		char prefix[KV_PREFIX_SIZE];
	} user;
};

enum serve_store_state { STORE_CLOSED, STORE_OPENING, STORE_OPEN, STORE_CLOSING };

struct serve {
	struct kv_file_hook hook;
	struct loop *loop;
	struct env *env;
	struct kv_node *node;
	struct tracer *tracer; /* may be NULL */
	bool (*admits)(void *ctx, const struct net_who *who); /* may be NULL */
	void *admits_ctx;
	struct env_timer tick;
	LIST_HEAD(, serve_seat) seats;
	uint32_t running; /* seats */
	uint64_t used_ns; /* when the last of them ended */

	enum serve_store_state state;
	uint64_t state_ns;    /* since when */
	bool opens_tree;
	struct fiber_cond state_changed;
	struct fiber *keeper; /* opens and closes what follows */
	struct kv_client *client;
	struct fs *fs;
	uint32_t cluster_number; /* at the opening */

	uint64_t stop_ns; /* when the stop began; 0: it has not */
	void (*stopped)(void *ctx);
	void *stopped_ctx;
};

/* ---- serve_user.c ---- */

/* As whom a call acts. @export: NULL for a local user. The caller releases out->groups.
 * ERR_ACCESS: nothing proves the user and all his groups. ERR_NOMEM. */
int serve__user_of(const struct net_who *who, const struct kv_export *export,
		   const struct fs_user *named, struct serve_user *out);

/* ---- serve_store.c ---- */

int serve__store_await(struct serve *s); /* from a seat's fiber; ERR_NOT_READY */
/* Sets `fs`, which an open store lacks only if it was a standby. ERR_READ_ONLY: it still is one. */
int serve__store_open_tree(struct serve *s, struct msg *m);
void serve__store_tick(struct serve *s);

#endif
