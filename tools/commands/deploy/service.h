/* Services of systemd: what `setup`, `join` and `mount --persist` share. Functions with an exit
 * code have told any failure. */
#ifndef PAXFS_TOOLS_COMMANDS_SERVICE_H
#define PAXFS_TOOLS_COMMANDS_SERVICE_H

#include <stdint.h>

#include "tools/cli/settings_file.h"

struct service_file { /* all borrowed */
	const char *dir, *name, *text;
	bool is_new; /* private */
};

int service_check(const char *unit); /* the caller is root, and systemd runs and knows the unit */
bool service_ctl(const char *verb,
		 const char *unit); /* systemctl has succeeded; @unit may be NULL */
/* If the start takes long, this says what systemd waits for. ERR_TIMEOUT, which it has told: the
 * start goes on in systemd. ERR_IO: the unit has failed. */
int service_start(const char *unit);
void service_limit_starts(uint64_t timeout_ns); /* of each later start; 0, the default: no limit */
char *service_property(const char *unit, const char *name); /* the caller's; "" if it cannot */
/* True, with advice: @unit runs with another value of @key than its file @settings has now. */
bool service_needs_restart(const char *unit, const char *settings, const char *key);
bool service_start_soon(const char *unit); /* does not wait for the unit */
/* Asks systemd to move this process into a scope that stops like a network mount. The scope gets
 * SIGTERM then, but no SIGKILL. */
bool service_ask_for_scope(void);
/* Fails if the file exists, and does not end with @tail. */
int service_check_file(const struct service_file *f, const char *tail);
/* Writes the missing files, then starts and enables the unit. A failure removes them again. */
int service_install(const char *unit, struct service_file *files, unsigned count);

bool service_is_self(void); /* this is the main process of a service with Type=notify */
void service_ready(void);   /* if so, tells systemd that it has started */
void service_extend(void);  /* if so, asks for another 90 s to stop */

#endif
