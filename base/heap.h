/* Settings of the C library's allocator. */
#ifndef PAXFS_BASE_HEAP_H
#define PAXFS_BASE_HEAP_H

/* For processes that pass bulk data on. By default malloc returns the buffers of large reads and
 * writes to the kernel as soon as they are free, and each next one costs page faults. */
void heap_keep_free(void);

#endif
