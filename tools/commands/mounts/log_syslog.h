/* The log of a background mount. */
#ifndef PAXFS_TOOLS_COMMANDS_LOG_SYSLOG_H
#define PAXFS_TOOLS_COMMANDS_LOG_SYSLOG_H

/* From now on, each log line also goes to /dev/log, with the facility "daemon". */
void log_syslog_start(void);

#endif
