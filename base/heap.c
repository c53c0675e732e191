#include "base/heap.h"

#include <malloc.h>

#include "base/limits.h"

void heap_keep_free(void)
{
	(void)mallopt(M_MMAP_THRESHOLD, (int)REPLY_SIZE_MAX);
	(void)mallopt(M_TRIM_THRESHOLD, (int)(4 * REPLY_SIZE_MAX));
}
