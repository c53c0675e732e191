/* Fills the archive of `paxfs bundle`; docs/internals/bundles.md lists its files. */
#ifndef PAXFS_TOOLS_COMMANDS_BUNDLE_H
#define PAXFS_TOOLS_COMMANDS_BUNDLE_H

#include "tools/ask/checkup.h"
#include "tools/backup/pax_writer.h"
#include "tools/cli/cli.h"

struct bundle { /* the caller sets and owns all */
	struct cli_session *session;
	struct checkup checkup;
	struct net_secret *salt; /* NULL: with names */
	struct pax_writer *tar;
	char top[48];	 /* the one directory in the archive */
	json_t *missing; /* an array; it gets [{node, address, part, why}] */
};

int bundle_fill(struct bundle *b); /* from a fiber; tells its progress. ERR_INTERRUPTED */

#endif
