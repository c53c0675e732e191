/* Mounts that systemd starts, and that come back when their process has died. */
#ifndef PAXFS_TOOLS_COMMANDS_PERSIST_H
#define PAXFS_TOOLS_COMMANDS_PERSIST_H

#include <stdbool.h>

struct cli_client_options;

/* `mount --persist`. The first makes the directory, and refuses before a token is spent. Both
 * return an exit code, and have told any failure. */
int persist_prepare(const char *path, const char *options);
int persist_install(const char *path, const char *options, const struct cli_client_options *store);

/* For a service that systemd has restarted: removes the dead mount, if there is one. */
void persist_clear(const char *path);

/* systemd does not watch the process of a mount unit. In such a unit this process stays behind to
 * do that, closes @report, and returns only in children. True: the caller replaces a dead mount. */
bool persist_supervise(const char *path, int report);
/* In such a unit, or for root in a login: makes a shutdown wait for the queue of this mount. */
void persist_guard_queue(void);

#endif
