/* Mounts that systemd starts, and that come back when their process has died. */
#ifndef PAXFS_TOOLS_COMMANDS_PERSIST_H
#define PAXFS_TOOLS_COMMANDS_PERSIST_H

struct cli_client_options;
struct msg;

/* `mount --persist`. The first makes the directory, and refuses before a token is spent. Both
 * return an exit code, and have told any failure. @typed: the addresses replace recorded ones. */
int persist_prepare(const char *path, const char *options);
int persist_install(const char *path, const char *options, const struct cli_client_options *store,
		    bool typed);

/* For the running mount on @place, a canonical path. The first warns if the file of its service has
 * settings that are not in force. The second says how that mount gets another option. */
void persist_warn_of_edits(const char *place);
void persist_advise_option(const char *place, struct msg *out);

/* For a service that systemd has restarted: removes the dead mount, if there is one. */
void persist_clear(const char *path);

/* systemd does not watch the process of a mount unit, so its anchor replaces an aborted mount. */
bool persist_in_mount_unit(void);
/* The directory below the mount. -1 for autofs, which a descriptor would keep from expiring. */
int persist_open_bare(const char *path);
/* True, after a pause: the mount is dead, and the caller replaces it. @refused: the last try failed. */
bool persist_await_remount(const char *path, int bare, bool refused);
/* In such a unit, or for root in a login: makes a shutdown wait for the queue of this mount. */
void persist_guard_queue(void);

#endif
