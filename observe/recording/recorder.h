/* A node's flight recorder. It answers the topics "vitals", "settings", "log" and "stacks". One for
 * each process, on the node's loop. */
#ifndef PAXFS_OBSERVE_RECORDING_RECORDER_H
#define PAXFS_OBSERVE_RECORDING_RECORDER_H

#include "observe/recording/board.h"

struct recorder;

struct recorder_config { /* all borrowed until recorder_free() */
	struct env *env;
	struct kv_node *node;
	struct board *board;
	struct topics *topics;
	const struct kv_node_config *settings;
	const char *metrics, *mountpoint, *mount_options; /* more settings; each may be NULL */
};

void recorder_keep_log(void); /* from now on; before the node starts */
struct recorder *recorder_new(const struct recorder_config *cfg);
void recorder_stop(struct recorder *r); /* before the node stops */
void recorder_free(struct recorder *r); /* takes NULL */

#endif
