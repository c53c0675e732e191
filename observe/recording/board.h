/* What a node knows about calls: its own slow ones, and the last digest of each mount that reports to
 * it. Answers the topics `slow`, `mounts` and `requests`. */
#ifndef PAXFS_OBSERVE_RECORDING_BOARD_H
#define PAXFS_OBSERVE_RECORDING_BOARD_H

#include "observe/topic.h"

#define BOARD_MOUNTS_MAX  512u
#define BOARD_PASS_MAX	  128u	/* mounts of one pass: two nodes have room for a fleet of 200 */
#define BOARD_RECORDS_MAX 1024u /* of all mounts, in one answer */
#define BOARD_BRIEF_MAX	  128u	/* the same for a console, whose node parses them on its loop */
#define BOARD_FORGET_NS	  (3600 * NS_PER_S)
#define BOARD_LOSS_NS	  (900 * NS_PER_S) /* the metric counts a mount's loss so long */

struct board;
struct digest;
struct metrics;

struct board *board_new(struct env *env, uint64_t slow_ns);
/* Before the node starts. *@node is borrowed, and set before the first question. */
void board_attach(struct board *b, struct kv_node_config *cfg, struct topics *topics,
		  struct kv_node *const *node);
void board_set_node(struct board *b, uint32_t id); /* at the start, and once it has joined */
void board_free(struct board *b); /* after the node; takes NULL */
void board_metrics(void *board, struct metrics *out); /* an exporter_fn */

/* Shows a digest that has only the node's own records, and then that of each mount. */
typedef void board_fn(void *ctx, const struct digest *g, uint64_t age_ns, bool of_mount);
void board_each(struct board *b, board_fn *fn, void *ctx);

#endif
