/* The file SEAL says how much of the manifest is known to be on disk. README.md, "The manifest". */
#ifndef PAXFS_KV_ENGINE_ROCKS_SEAL_H
#define PAXFS_KV_ENGINE_ROCKS_SEAL_H

#include <stdint.h>

#include "base/msg.h"

#define ROCKS_MANIFEST_NAME_SIZE 32u /* with its NUL */

/* CURRENT names @manifest durably, and its first @len bytes, whose CRC32C is @crc, are synced.
 * An older seal stays true, so this neither syncs nor reports a failure. */
void rocks__seal_write(int dir_fd, const char *manifest, uint64_t len, uint32_t crc);

/* Writes a damaged or missing CURRENT from the seal. The caller has found just one manifest.
 * False: CURRENT is as before. */
bool rocks__seal_restore(int dir_fd, const char *dir);

/* ERR_CORRUPT: the current manifest lacks sealed bytes. A seal that is missing, damaged or of
 * another manifest proves nothing. */
int rocks__seal_check(int dir_fd, const char *dir, struct msg *m);

#endif
