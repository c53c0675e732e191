/* What the kernel and this mount agree on when the session begins: the answer to INIT.
 *
 * One flag lets files be mapped that are read and written past the page cache. Another one makes
 * SETXATTR say whether its caller may keep set-group-id. A third lets lookups in one directory overlap.
 * libfuse has them from 3.17 on. With older versions the session sends through a function of ours,
 * which adds them to libfuse's answer.
 * The flags for SYNCFS and id-mapped mounts always go that way.
 */
#include <linux/fuse.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/logger.h"
#include "base/u64.h"
#include "mount/handover/mount_takeover.h"

#define DIRECT_IO_ALLOW_MMAP (1ull << 36) /* FUSE_DIRECT_IO_ALLOW_MMAP, from Linux 6.6 on */
#define ALLOW_IDMAP	     (1ull << 40) /* FUSE_ALLOW_IDMAP, from Linux 6.12 on */
#define HAS_SYNCFS	     (1ull << 44) /* FUSE_HAS_SYNCFS, from protocol 7.47 on */

static uint64_t offered_flags(const struct mount_request *r)
{
	const struct fuse_in_header *h = r->buf.mem;
	const struct fuse_init_in *in = (const void *)(h + 1);

	return in->flags | (in->flags & FUSE_INIT_EXT ? (uint64_t)in->flags2 << 32 : 0);
}

/* @iov: a header and the answer proper. */
static void add_flags(struct mount *mt, struct iovec *iov, int count)
{
	struct fuse_init_out *out;

	if (count != 2 || iov[1].iov_len < sizeof(*out))
		return;
	out = iov[1].iov_base;
	mt->setxattr_ext |= (mt->init_flags & FUSE_SETXATTR_EXT) != 0;
	mt->direct_mmap |= (mt->init_flags & DIRECT_IO_ALLOW_MMAP) != 0;
	out->flags |= (uint32_t)mt->init_flags;
	out->flags2 |= (uint32_t)(mt->init_flags >> 32);
}

static ssize_t send_answer(int fd, struct iovec *iov, int count, void *userdata)
{
	struct mount *mt = userdata;

	if (mt->init_flags) { /* before anything else is sent, and so before there are other threads */
		add_flags(mt, iov, count);
		mt->init_flags = 0;
	}
	return writev(fd, iov, count);
}

static ssize_t receive(int fd, void *buf, size_t len, void *userdata)
{
	(void)userdata;
	return read(fd, buf, len);
}

/* ask_libfuse() returns the flags that this libfuse cannot ask for. */
#ifdef FUSE_CAP_DIRECT_IO_ALLOW_MMAP
#define LIBFUSE_READS_SETXATTR_EXT true

static uint64_t ask_libfuse(struct mount *mt, struct fuse_conn_info *conn)
{
	conn->want |= conn->capable & FUSE_CAP_SETXATTR_EXT;
	if (!mt->cfg->options->no_direct_mmap)
		conn->want |= conn->capable & FUSE_CAP_DIRECT_IO_ALLOW_MMAP;
	mt->setxattr_ext = conn->want & FUSE_CAP_SETXATTR_EXT;
	mt->direct_mmap = conn->want & FUSE_CAP_DIRECT_IO_ALLOW_MMAP;
	return 0;
}
#else
#define LIBFUSE_READS_SETXATTR_EXT false

static uint64_t ask_libfuse(const struct mount *mt, const struct fuse_conn_info *conn)
{
	uint64_t flags = FUSE_SETXATTR_EXT;

	if (conn->want & FUSE_CAP_PARALLEL_DIROPS) /* libfuse accepts it, but does not tell the kernel */
		flags |= FUSE_PARALLEL_DIROPS;
	return flags | (mt->cfg->options->no_direct_mmap ? 0 : DIRECT_IO_ALLOW_MMAP);
}
#endif

static void ask_for_new_flags(struct mount *mt, struct fuse_conn_info *conn)
{
	static const struct fuse_custom_io io = {.writev = send_answer, .read = receive};
	uint64_t want = ask_libfuse(mt, conn) | (mount__queues(mt) ? HAS_SYNCFS : 0);
	uint64_t offered = offered_flags(mt->current);
	int err;

	if (mt->cfg->options->idmap)
		want |= ALLOW_IDMAP;
	if (want & ALLOW_IDMAP & ~offered)
		log_warn("option idmap needs Linux 6.12 or newer: id-mapped mounts will fail");
	if (!(want & offered))
		return;
	err = fuse_session_custom_io(mt->session, &io, fuse_session_fd(mt->session));
	if (err)
		log_warn("libfuse refuses custom I/O (%s): continuing as on an older kernel",
			 strerror(-err));
	else
		mt->init_flags = (want | FUSE_INIT_EXT) & offered;
}

void mount__shorten_setxattr(struct mount_request *r)
{
	const size_t extra = sizeof(struct fuse_setxattr_in) - FUSE_COMPAT_SETXATTR_IN_SIZE;
	struct fuse_in_header *h = r->buf.mem;
	struct fuse_setxattr_in *in = (void *)(h + 1);

	if (h->opcode != FUSE_SETXATTR || !r->mount->setxattr_ext)
		return;
	r->kills_setgid = in->setxattr_flags & FUSE_SETXATTR_ACL_KILL_SGID;
	if (LIBFUSE_READS_SETXATTR_EXT)
		return;
	memmove((char *)(in + 1) - extra, in + 1, r->buf.size - sizeof(*h) - sizeof(*in));
	r->buf.size -= extra;
	h->len -= (uint32_t)extra;
}

void mount__init_share(struct mount *mt)
{
	struct handover_head *head = mt->state->head;

	head->init_flags = (mt->setxattr_ext ? FUSE_SETXATTR_EXT : 0) |
			   (mt->direct_mmap ? DIRECT_IO_ALLOW_MMAP : 0);
}

/* The kernel has had its answer, and refuses this one with ENOENT, which libfuse expects. */
void mount__init_again(struct mount *mt)
{
	struct handover_head *head = mt->state->head;
	uint64_t off = (FUSE_SETXATTR_EXT | DIRECT_IO_ALLOW_MMAP) & ~head->init_flags;
	union {
		uint8_t bytes[sizeof(head->init)];
		struct {
			struct fuse_in_header head;
			struct fuse_init_in in;
		};
	} init;
	struct mount_request r = {.mount = mt, .buf.mem = &init};

	memcpy(init.bytes, head->init, sizeof(init.bytes));
	init.in.flags &= ~(uint32_t)off;
	init.in.flags2 &= ~(uint32_t)(off >> 32);
	r.buf.size = u64_min(init.head.len, sizeof(init.bytes));
	mt->current = &r;
	fuse_session_process_buf(mt->session, &r.buf);
	mt->current = NULL;
}

/* The features of the first answer stay in force. */
static unsigned agree(struct mount *mt, unsigned want)
{
	struct handover_head *head = mt->state->head;
	const struct fuse_buf *init = &mt->current->buf;

	if (head->phase == HANDOVER_NEW) {
		memcpy(head->init, init->mem, u64_min(init->size, sizeof(head->init)));
		head->capabilities = want;
	}
	return want & (unsigned)head->capabilities;
}

void mount__ops_init(void *userdata, struct fuse_conn_info *conn)
{
	struct mount *mt = userdata;
	unsigned want = FUSE_CAP_ASYNC_READ | FUSE_CAP_ATOMIC_O_TRUNC | FUSE_CAP_AUTO_INVAL_DATA |
			FUSE_CAP_ASYNC_DIO | FUSE_CAP_PARALLEL_DIROPS | FUSE_CAP_DONT_MASK |
			FUSE_CAP_EXPORT_SUPPORT;

	/* Explicit: writeback_cache would trust the kernel's file sizes over the store's;
	 * HANDLE_KILLPRIV v1, splice and readdirplus stay off. */
	if (mt->cfg->options->default_permissions) /* which it implies */
		want |= FUSE_CAP_POSIX_ACL;
	if (!mt->cfg->options->local_locks)
		want |= FUSE_CAP_POSIX_LOCKS | FUSE_CAP_FLOCK_LOCKS;
	conn->want = agree(mt, conn->capable & want);
	ask_for_new_flags(mt, conn);
	mt->acl = conn->want & FUSE_CAP_POSIX_ACL;
	conn->max_write = WRITE_SIZE_MAX;
	conn->max_readahead = WRITE_SIZE_MAX;
	conn->max_background = mt->cfg->options->max_background;
	conn->congestion_threshold = conn->max_background * 3 / 4;
	conn->time_gran = 1;
	mt->clears_padding = conn->proto_minor >= 44; /* of Linux 6.16 and 6.17 */
	mount__forget_new(mt, conn->proto_major == 7 ? conn->proto_minor : 0);
	mt->inited = true;
	if (mt->starter)
		fiber_wake(mt->starter);
}
