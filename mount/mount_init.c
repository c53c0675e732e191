/* What the kernel and this mount agree on when the session begins: the answer to INIT.
 *
 * One flag lets files be mapped that are read and written past the page cache (O_APPEND, O_DIRECT).
 * libfuse has a capability for it from 3.17 on. With older versions the session sends through a function
 * of ours, which adds the flag to libfuse's answer on the way to the kernel.
 */
#include <linux/fuse.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/logger.h"
#include "mount/mount_internal.h"

#ifdef FUSE_CAP_DIRECT_IO_ALLOW_MMAP
static void ask_for_direct_mmap(struct mount *mt, struct fuse_conn_info *conn)
{
	conn->want |= conn->capable & FUSE_CAP_DIRECT_IO_ALLOW_MMAP;
	mt->direct_mmap = conn->want & FUSE_CAP_DIRECT_IO_ALLOW_MMAP;
}
#else
#define DIRECT_IO_ALLOW_MMAP (1u << 4) /* FUSE_DIRECT_IO_ALLOW_MMAP, in flags2; from Linux 6.6 on */

/* Is the request that is being carried out an INIT that offers it? */
static bool offers_direct_mmap(const struct mount_request *r)
{
	const struct fuse_in_header *h = r->buf.mem;
	const struct fuse_init_in *in = (const void *)(h + 1);

	return r->buf.size >= sizeof(*h) + sizeof(*in) && h->opcode == FUSE_INIT &&
	       in->flags & FUSE_INIT_EXT && in->flags2 & DIRECT_IO_ALLOW_MMAP;
}

/* @iov: a header and the answer proper. */
static void allow_direct_mmap(struct mount *mt, struct iovec *iov, int count)
{
	struct fuse_init_out *out;

	if (count != 2 || iov[1].iov_len < sizeof(*out))
		return;
	out = iov[1].iov_base;
	out->flags |= FUSE_INIT_EXT;
	out->flags2 |= DIRECT_IO_ALLOW_MMAP;
	mt->direct_mmap = true;
}

static ssize_t send_answer(int fd, struct iovec *iov, int count, void *userdata)
{
	struct mount *mt = userdata;

	if (mt->answers_init) { /* before anything else is sent, and so before there are other threads */
		mt->answers_init = false;
		allow_direct_mmap(mt, iov, count);
	}
	return writev(fd, iov, count);
}

static ssize_t receive(int fd, void *buf, size_t len, void *userdata)
{
	(void)userdata;
	return read(fd, buf, len);
}

static void ask_for_direct_mmap(struct mount *mt, struct fuse_conn_info *conn)
{
	static const struct fuse_custom_io io = {.writev = send_answer, .read = receive};
	int err;

	(void)conn;
	if (!offers_direct_mmap(mt->current))
		return;
	err = fuse_session_custom_io(mt->session, &io, fuse_session_fd(mt->session));
	if (err)
		log_warn("libfuse refuses custom I/O (%s): continuing as with -o nodirectmmap",
			 strerror(-err));
	mt->answers_init = !err;
}
#endif

void mount__ops_init(void *userdata, struct fuse_conn_info *conn)
{
	struct mount *mt = userdata;
	unsigned want = FUSE_CAP_ASYNC_READ | FUSE_CAP_ATOMIC_O_TRUNC | FUSE_CAP_AUTO_INVAL_DATA |
			FUSE_CAP_ASYNC_DIO | FUSE_CAP_PARALLEL_DIROPS | FUSE_CAP_DONT_MASK;

	/* Explicit: writeback_cache would trust the kernel's file sizes over the store's;
	 * HANDLE_KILLPRIV v1, splice and readdirplus stay off. */
	if (mt->cfg->options->default_permissions) /* which it implies */
		want |= FUSE_CAP_POSIX_ACL;
	if (!mt->cfg->options->local_locks)
		want |= FUSE_CAP_POSIX_LOCKS | FUSE_CAP_FLOCK_LOCKS;
	conn->want = conn->capable & want;
	if (!mt->cfg->options->no_direct_mmap)
		ask_for_direct_mmap(mt, conn);
	mt->acl = conn->want & FUSE_CAP_POSIX_ACL;
	conn->max_write = WRITE_SIZE_MAX;
	conn->max_readahead = WRITE_SIZE_MAX;
	conn->max_background = mt->cfg->options->max_background;
	conn->congestion_threshold = conn->max_background * 3 / 4;
	conn->time_gran = 1;
	mount__forget_new(mt, conn->proto_major == 7 ? conn->proto_minor : 0);
	mt->inited = true;
	if (mt->starter)
		fiber_wake(mt->starter);
}
