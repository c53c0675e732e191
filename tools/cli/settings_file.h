/* The small files in /etc that configure the services. */
#ifndef PAXFS_TOOLS_CLI_SETTINGS_FILE_H
#define PAXFS_TOOLS_CLI_SETTINGS_FILE_H

#define SERVICE_SETTINGS "/etc/paxfs"

char *settings_file_read(const char *dir, const char *name); /* the caller's; "" if it cannot */
/* Atomic and durable; "" removes the file. Tells what it has done, and returns an exit code. */
int settings_file_replace(const char *dir, const char *name, const char *text);

/* ---- lines KEY=VALUE, with the comments, quotes and line ends of systemd's EnvironmentFile= ---- */

/* The caller's; "" if the file does not set @key. */
char *settings_file_value(const char *dir, const char *name, const char *key);
char *settings_file_line(const char *key, const char *value); /* the caller's; "" for "" */
/* Changes one value unless it is right, and keeps the rest of the file. Returns an exit code. */
int settings_file_set(const char *dir, const char *name, const char *key, const char *value);

#endif
