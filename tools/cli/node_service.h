/* The services that `setup` and `join` install, as `leave` and `readdress` find them again.
 * Functions that return an int give an exit code, and have told any failure. */
#ifndef PAXFS_TOOLS_CLI_NODE_SERVICE_H
#define PAXFS_TOOLS_CLI_NODE_SERVICE_H

#include <limits.h>

#include "tools/cli/cli.h"

#define NODE_SERVICE_USER    "paxfs"
#define NODE_SERVICE_STATE   "/var/lib/paxfs"
#define NODE_SERVICE_DROP_IN "setup.conf"
#define NODE_SERVICE_START   "\nExecStart=paxfs node --listen " /* ADDRESS --data DIR follow */
/* DIR follows. Installed services have this comment in place of the option. */
#define NODE_SERVICE_BLOCKS "\n# --blocks "

struct node_service {
	unsigned number;   /* its first port: above all ids, which name services made by hand */
	char unit[32];	   /* paxfs-node@7400.service */
	char drop_ins[64]; /* the directory of NODE_SERVICE_DROP_IN */
	char settings[32]; /* its file in SERVICE_SETTINGS */
	char address[ADDRESS_SIZE_MAX], dir[PATH_MAX];
	char blocks[PATH_MAX]; /* or "" */
};

void node_service_name(struct node_service *n, unsigned number);
/* Loads the service that follows n->number, which is 0 at first. False: there is none. */
bool node_service_next(struct node_service *n);
bool node_service_of_dir(const char *dir, struct node_service *out);
/* The service that has the data directory @data; for NULL, the only service. */
int node_service_choose(const char *command, const char *data, struct node_service *out);
bool node_service_has_setting(const struct node_service *n, const char *text);
int node_service_lock(void); /* keeps the other commands out until this process ends */
int node_service_take_label(const char *command, const char *value, void *to);

/* ---- addresses; all but @typed are numeric ---- */

/* The port of @out is 0 if @typed has none. */
int node_service_resolve(const char *command, const char *typed, char out[ADDRESS_SIZE_MAX]);
unsigned node_service_port(const char *address);
void node_service_set_port(char address[ADDRESS_SIZE_MAX], unsigned port);
int node_service_bind_errno(const char *address); /* 0: a node can listen there now */
int node_service_check_reachable(const char *address, const char *peers);

#endif
