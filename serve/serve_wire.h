/* The bodies of KV_FILE (README.md). Pure. */
#ifndef PAXFS_SERVE_WIRE_H
#define PAXFS_SERVE_WIRE_H

#include "fs/rights/file_call.h"
#include "kv/snapshots.h"

#define SERVE_PUT_MAX	  (64u << 20) /* bytes of a value */
#define SERVE_GROUPS_MAX  1024u	      /* of the user whom a call names */
#define SERVE_CALL_NS_MAX (120 * NS_PER_S)
#define SERVE_WAIT_NS_MAX (10 * NS_PER_S) /* of FS_WATCH */

struct serve_request {
	struct fs_call call;
	struct fs_user user; /* as the caller says; without prefix and read_only */
	uint64_t limit_ns;   /* the node gives up after this time */
	char snapshot[KV_SNAP_NAME_MAX + 1]; /* that the call reads; "": the live tree */
	uint32_t before, behind; /* FS_PUT: bytes of the value that other requests carry */
};

struct serve_room { /* for the lists of a decoded request */
	struct fs_kv_item items[FS_CALL_ITEMS_MAX];
	uint32_t groups[SERVE_GROUPS_MAX];
};

void serve_request_encode(struct buf *out, const struct serve_request *q);
/* @out points into @in and @room. ERR_PROTO. */
int serve_request_decode(struct slice in, struct serve_room *room, struct serve_request *out);

void serve_reply_encode(struct buf *out, int result, const struct fs_answer *a);
int serve_reply_decode(struct slice in, int *result, struct fs_answer *a); /* ERR_PROTO, ERR_NOMEM */

#endif
