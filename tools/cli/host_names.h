/* Looks the host names of a store up again (README.md). The resolver runs in a thread for which
 * nobody waits, not even the end of the process. So the state is static: one store per process. */
#ifndef PAXFS_TOOLS_CLI_HOST_NAMES_H
#define PAXFS_TOOLS_CLI_HOST_NAMES_H

/* @named: the endpoints, with ports. @numeric: their addresses at the start, or "". Copies both.
 * Returns whether there is any name to follow. */
bool host_names_init(const char *named, const char *numeric);
bool host_names_are_for(const char *numeric); /* the last host_names_init() got this list */

/* For `look_up` of clients and nodes; never blocks. Starts a lookup if one is due, and returns the
 * addresses known so far, which the caller frees. NULL: there are no names, or no addresses. */
char *host_names_look_up(void);
/* host_names_init() and host_names_look_up() in one, with up to a second for the resolver. */
char *host_names_resolve_briefly(const char *named);

#endif
