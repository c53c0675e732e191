/* How far a rotation of the cluster's key has come on this node. */
#ifndef PAXFS_KV_NODE_ACCESS_NODE_ROTATE_H
#define PAXFS_KV_NODE_ACCESS_NODE_ROTATE_H

#include "kv/roster/rotation.h"

struct kv_node;

enum kv_rotation_stage kv_node_rotation(const struct kv_node *n);

#endif
