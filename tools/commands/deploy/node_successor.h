/* After `touch DIR/replace`, a start puts the node's files aside, and joins as a new node
 * (README.md). */
#ifndef PAXFS_TOOLS_NODE_SUCCESSOR_H
#define PAXFS_TOOLS_NODE_SUCCESSOR_H

#include "kv/access/token.h"
#include "kv/node/node.h"

struct node_successor {
	bool exists; /* the directory's first node has been replaced, now or earlier */
	char join[KV_ENDPOINTS_SIZE];
	struct kv_token token; /* the caller releases it */
};

/* Before the node starts. For a successor, it points @cfg into @out, which the caller has zeroed.
 * Returns an exit code, and has told any failure. */
int node_successor_prepare(struct kv_node_config *cfg, struct node_successor *out);
/* After kv_node_start: obeys the order if damage has ended that start, and else withdraws it.
 * True: start again. It has told any failure. */
bool node_successor_follows(struct kv_node_config *cfg, int start_err, struct node_successor *out);
/* Tells why the node in @dir has not started, and any command that replaces it. CLI_FAILED. */
int node_successor_advise(const char *dir, enum kv_node_failure failure, const char *why);

#endif
