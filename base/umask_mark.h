/* A default ACL usually overrides the umask. If it has an entry without rights for this user, both
 * count. No user has this id, which is -1 in 16 bits, but a container's user namespace maps it. */
#ifndef PAXFS_BASE_UMASK_MARK_H
#define PAXFS_BASE_UMASK_MARK_H

#include <stdint.h>

constexpr uint32_t UMASK_MARK_UID = 65535;

#endif
