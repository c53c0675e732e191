#include "mount/mount_blksize.h"

#include <linux/fuse.h>

#include "base/proc.h"
#include "mount/cache/mount_pages.h"

#define READER_BYTES (2 * BLOCK_SIZE)
#define SMALL_BYTES  (2ull * READER_BYTES) /* cat and cp read such a file in one call anyway */
#define NAME_NS	     (100 * NS_PER_MS)	   /* a thread that calls fstat often costs one look */

/* These read files from end to end, in pieces of st_blksize. */
static bool is_streamer(uint32_t thread)
{
	static const char *const names[] = {"cat", "cmp", "cp", "diff", "install", "mv", "split"};
	struct proc_status status;

	(void)proc_status((pid_t)thread, &status, NULL);
	for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
		if (strcmp(status.name, names[i]) == 0)
			return true;
	return false;
}

static bool is_fstat_of_streamer(const struct mount_request *r, fs_ino ino)
{
	static thread_local struct {
		uint32_t thread;
		uint64_t end_ns;
		bool streams;
	} last;
	const struct fuse_in_header *h = r->buf.mem;
	const struct fuse_getattr_in *in = (const void *)(h + 1);

	if (h->opcode != FUSE_GETATTR || in->getattr_flags & FUSE_GETATTR_FH || h->pid == 0 ||
	    !r->mount->own_proc || !mount__pages_here(ino))
		return false;
	if (last.thread != h->pid || r->trace.begin_ns >= last.end_ns) {
		last.thread = h->pid;
		last.end_ns = r->trace.begin_ns + NAME_NS;
		last.streams = is_streamer(h->pid);
	}
	return last.streams;
}

/* The kernel shows a kept answer to all programs, and in a view for ever. */
uint32_t mount__blksize(const struct fs_attr *a)
{
	const struct mount_request *r = mount__request();

	if (!S_ISREG(a->mode) || a->size == 0)
		return WRITE_SIZE_MAX;
	if (r->view)
		return READER_BYTES;
	if (fs_written_here(r->mount->fs, a->ino))
		return WRITE_SIZE_MAX;
	if (a->size <= SMALL_BYTES || r->mount->cfg->options->attr_timeout_ns)
		return READER_BYTES;
	return is_fstat_of_streamer(r, a->ino) ? WRITE_SIZE_MAX : READER_BYTES;
}
