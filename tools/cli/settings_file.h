/* The small files in /etc that configure the services. */
#ifndef PAXFS_TOOLS_CLI_SETTINGS_FILE_H
#define PAXFS_TOOLS_CLI_SETTINGS_FILE_H

#define SERVICE_SETTINGS "/etc/paxfs"

char *settings_file_read(const char *dir, const char *name); /* the caller's; "" if it cannot */
/* Atomic and durable; "" removes the file. Tells what it has done, and returns an exit code. */
int settings_file_replace(const char *dir, const char *name, const char *text);

#endif
