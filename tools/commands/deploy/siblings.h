/* What `setup --nodes` and `join --nodes` ask of the store, with the key of the machine's first
 * node. Functions that return an int give an exit code, and have told any failure. */
#ifndef PAXFS_TOOLS_COMMANDS_DEPLOY_SIBLINGS_H
#define PAXFS_TOOLS_COMMANDS_DEPLOY_SIBLINGS_H

#include "kv/access/token.h"
#include "tools/cli/node_service.h"

constexpr unsigned SIBLINGS_MAX = 16;
constexpr unsigned SIBLINGS_GROUPS = 3; /* for each node, so that all lead equally many */

/* If @node is a member already, the token only names the store. The caller releases @out. */
int siblings_token(const struct node_service *first, const struct cli_client_options *o,
		   const struct node_service *node, struct kv_token *out);
int siblings_add_groups(const struct node_service *first, const struct cli_client_options *o);
void siblings_suggest(void); /* if this machine has processors for more nodes */

#endif
