/* SipHash-2-4 (Aumasson and Bernstein, INDOCRYPT 2012). */
#ifndef PAXFS_BASE_SIPHASH_H
#define PAXFS_BASE_SIPHASH_H

#include <stddef.h>
#include <stdint.h>

uint64_t siphash(const uint8_t key[16], const void *data, size_t len);

#endif
