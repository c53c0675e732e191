/* The shortcut to a loopback address: an abstract Unix socket named after it. A message costs much
 * less there than by TCP. Such a name has no permissions and passes no firewall. */
#ifndef PAXFS_NET_SHORTCUT_H
#define PAXFS_NET_SHORTCUT_H

#include "net/address.h"

enum shortcut_kind {
	SHORTCUT_OWN, /* between processes of one user; both ends check that */
	SHORTCUT_ALL, /* between guards. Its name differs, or other listeners would hang up on callers */
	SHORTCUT_NONE,
};

/* Each returns a non-blocking socket that the caller owns, or -1: then TCP has to do. */
int shortcut_listen(const struct address *a, enum shortcut_kind kind);
int shortcut_connect(const struct address *a, enum shortcut_kind kind); /* ALL, failing that OWN */

bool shortcut_is_own(int fd); /* is our user at the other end? */

#endif
