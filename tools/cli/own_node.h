/* Lends root the key and the addresses of a node that is a service of this machine. That gives no
 * new rights: root can read the node's data directory. */
#ifndef PAXFS_TOOLS_CLI_OWN_NODE_H
#define PAXFS_TOOLS_CLI_OWN_NODE_H

#include "kv/datadir/datadir.h"
#include "kv/roster/roster.h"
#include "tools/cli/cli.h"

/* Obeys `as_node` and `as_node_if_keyless`. May replace s->keyring, s->endpoints, and their typed
 * form *@endpoints, which is the caller's or NULL. @given: the user has chosen those. Returns an exit
 * code, and tells a failure. */
int own_node_lend(struct cli_session *s, char **endpoints, bool given);
int own_node_read_roster(const struct datadir *d, struct kv_roster *out, struct msg *m);

#endif
