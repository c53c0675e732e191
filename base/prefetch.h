#ifndef PAXFS_BASE_PREFETCH_H
#define PAXFS_BASE_PREFETCH_H

#include <stddef.h>

#define CACHE_LINE_BYTES 64u

/* Asks the processor for @len bytes at once. Code that then reads them here and there waits for
 * memory once, instead of once for each cache line. */
static inline void prefetch(const void *p, size_t len)
{
	for (size_t at = 0; at < len; at += CACHE_LINE_BYTES)
		__builtin_prefetch((const char *)p + at);
	__asm__ volatile(""); /* or gcc takes the function for one without effect */
}

#endif
