/* A process that replaces itself. */
#ifndef PAXFS_TOOLS_RESTART_H
#define PAXFS_TOOLS_RESTART_H

/* Executes this program again, with the same arguments and then @option and @value (NULL: none). The
 * pid stays, and nothing is cleaned up. Any thread. Returns only after a failure, which it logs. */
void restart_process(const char *option, const char *value);

#endif
