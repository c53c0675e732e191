/* The bytes that a node has served as a leader. status/node_calls.c counts them. */
#ifndef PAXFS_KV_NODE_THROUGHPUT_H
#define PAXFS_KV_NODE_THROUGHPUT_H

#include <stdint.h>

struct kv_node;

struct kv_throughput {
	uint64_t read_bytes;	/* of the answers to successful reads */
	uint64_t written_bytes; /* of the requests of successful writes */
};

/* Since the node's start. Zeros without cfg.tracer. */
struct kv_throughput kv_node_throughput(const struct kv_node *n);

#endif
