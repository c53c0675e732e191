/* A slow disk beneath the engine's pread(), in this process and the nodes that it starts. The first
 * read of each place is *cold*. Link with SLOW_DISK of tests/unit/slow_disk.mk. */
#ifndef PAXFS_TESTS_LIB_SLOW_DISK_H
#define PAXFS_TESTS_LIB_SLOW_DISK_H

#include <stdatomic.h>

struct slow_disk {
	atomic_bool blobs, tables; /* these files are slow */
	atomic_bool holds;	   /* cold reads of threads named "reader" do not end */
	atomic_bool fails;	   /* cold reads give EIO */
	atomic_bool lacks_nowait;
	atomic_uint held;	/* reads, now */
	atomic_uint by_readers; /* cold reads so far */
	atomic_uint in_line;	/* likewise, by the main thread and the apply thread */
	atomic_uint probes;	/* reads with RWF_NOWAIT */
	atomic_bool seen[1 << 22];
};

struct slow_disk *slow_disk_open(void); /* all is zero again; it lives as long as the process */

#endif
