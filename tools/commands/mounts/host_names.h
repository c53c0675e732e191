/* Looks the host names among a mount's endpoints up again. The resolver runs in a thread for which
 * nobody waits, not even the end of the process. So the state is static: one mount per process. */
#ifndef PAXFS_TOOLS_COMMANDS_MOUNTS_HOST_NAMES_H
#define PAXFS_TOOLS_COMMANDS_MOUNTS_HOST_NAMES_H

/* @named: the endpoints, with ports. @numeric: their addresses at the start. Copies both. */
void host_names_init(const char *named, const char *numeric);

/* For kv_client_config.look_up. Starts a lookup if one is due, and returns the result of the last
 * one that has found a new address. A name that fails keeps its last address. */
char *host_names_look_up(void);

#endif
