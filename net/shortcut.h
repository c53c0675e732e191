/* The shortcut to a loopback address: an abstract Unix socket named after it. A message costs much
 * less there than by TCP. Such a name has no permissions and passes no firewall, so only processes
 * of the same user take the shortcut; both ends check that. */
#ifndef PAXFS_NET_SHORTCUT_H
#define PAXFS_NET_SHORTCUT_H

#include "net/address.h"

/* Each returns a non-blocking socket that the caller owns, or -1: then TCP has to do. */
int shortcut_listen(const struct address *a);
int shortcut_connect(const struct address *a);

/* May the accepted Unix socket @fd stay? Not if another user came by a shortcut. */
bool shortcut_admits(int fd);

#endif
