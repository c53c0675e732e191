/* The calls of CSI's node service that concern a volume. Their context is a `struct csi_config`. */
#ifndef PAXFS_CSI_NODE_VOLUME_CALLS_H
#define PAXFS_CSI_NODE_VOLUME_CALLS_H

#include "csi/grpc/grpc.h"

int volume_call_stage(struct grpc_call *call);
int volume_call_publish(struct grpc_call *call);
int volume_call_unpublish(struct grpc_call *call);
int volume_call_unstage(struct grpc_call *call);
int volume_call_stats(struct grpc_call *call);

#endif
