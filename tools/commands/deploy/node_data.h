/* The data directory of a node's service, as root sees it. */
#ifndef PAXFS_TOOLS_COMMANDS_NODE_DATA_H
#define PAXFS_TOOLS_COMMANDS_NODE_DATA_H

#include <sys/types.h>

#include "base/msg.h"
#include "kv/roster/roster.h"

struct node_data { /* as the node has last saved it */
	uint32_t id;
	uint32_t replicas;
	char *key_file; /* owned */
	char *address;	/* owned */
	char *peers;	/* the addresses of the other nodes; owned */
};

/* Returns an error of base/err.h. The node may run meanwhile. */
int node_data_read(const char *dir, struct node_data *out, struct msg *m);
void node_data_release(struct node_data *d);		       /* takes a zeroed one */
/* If root has pinned a store at the address @known, adds @more to that pin. */
void node_data_extend_pin(const char *known, const char *more);

bool node_data_is_within(const char *path, const char *dir); /* or is @dir; both are real paths */
/* CLI_USAGE, which it has told: a service cannot use this real path. */
int node_data_check_path(const char *command, const char *option, const char *path);
bool node_data_is_blank(const char *dir);
/* Removes all that @uid owns below @dir_fd, except on other disks and in lost+found. */
void node_data_delete(int dir_fd, uid_t uid);
/* The same for the directory of --blocks to which @link in @dir_fd leads, if there is such a link; the
 * link goes last. ERR_NOT_FOUND: that directory is missing. ERR_STALE: it belongs to a newer copy of
 * @dir_fd. ERR_LOCKED, ERR_IO. */
int node_data_delete_blocks(int dir_fd, const char *link, uid_t uid, struct msg *m);
/* If root runs a node in a directory of the services' user, the process becomes that user: the
 * service could not open root's files. It stays root if it @mounts, or if root has already run the
 * node. Returns an exit code, and has told any failure. */
int node_data_become_owner(const char *dir, bool mounts);
void node_data_advise_owner(const char *dir, int err, struct msg *m); /* adds to a failed start's @m */

/* Fails with advice if this process is the service of `setup` or `join`, and @dir has lost its node.
 * Returns an exit code. */
int node_data_check_service(const char *dir);

#endif
