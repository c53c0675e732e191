/* Runs the procedures of admin/ for a command: with the user's keyring, and with words for waits. */
#ifndef PAXFS_TOOLS_CLI_CLI_ADMIN_H
#define PAXFS_TOOLS_CLI_CLI_ADMIN_H

#include "admin/admin.h"
#include "tools/cli/cli.h"
#include "tools/cli/patience.h"

struct cli_admin { /* needs no release */
	struct admin admin;
	struct keyring *keyring;
	struct patience waits;
};

/* Both return &c->admin. The first is enough for cluster_init() alone. */
struct admin *cli_admin_init(struct cli_admin *c, struct loop *l, struct kv_transport *t);
struct admin *cli_admin_of(struct cli_admin *c, const struct cli_session *s);

#endif
