/* The command line of paxfs-csi, and the subcommands that take it. paxfs-csi(8) explains each option. */
#ifndef PAXFS_CSI_CSI_CONFIG_H
#define PAXFS_CSI_CSI_CONFIG_H

#include <stdint.h>

#include "base/msg.h"

/* The strings live as long as the process. `paxfs` finds its key through $PAXFS_KEY_FILE. */
struct csi_config {
	const char *endpoints; /* NULL: those in the key file */
	const char *paxfs;     /* the program: a path, or a name in $PATH */
	const char *name;      /* of the driver, which is also the provisioner */
	/* node, controller */
	const char *shared_addresses; /* the directory that shows `config_map`; NULL: none */
	/* anchor, node */
	const char *state_dir;  /* exists */
	const char *ready_file; /* NULL: none */
	/* node */
	const char *node_id;
	const char *socket;
	const char *registered_file; /* NULL: none */
	/* controller */
	const char *prefix;
	const char *api_server; /* NULL: the one in the pod's environment */
	const char *account_dir;
	const char *config_map; /* NAMESPACE/NAME; NULL: none */
	uint64_t interval_ms;
};

/* Each runs until a signal ends it, and then returns 0. The caller prints the message of an error. */
int csi_anchor_run(const struct csi_config *c, struct msg *m);
int csi_node_run(const struct csi_config *c, struct msg *m);
int csi_controller_run(const struct csi_config *c, struct msg *m);

#endif
