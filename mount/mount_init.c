/* What the kernel and this mount agree on when the session begins: the answer to INIT.
 *
 * Each version of libfuse knows other flags, so the mount writes the answer itself. libfuse then
 * sends its own, which the kernel refuses with ENOENT. libfuse expects that error.
 */
#include <errno.h>
#include <linux/fuse.h>
#include <string.h>
#include <unistd.h>

#include "base/logger.h"
#include "base/u64.h"
#include "mount/handover/mount_takeover.h"

#define OUR_MINOR 38u /* of the protocol; flags and opcodes add all that is newer */

union init_request {
	uint8_t bytes[HANDOVER_REQUEST_BYTES];
	struct {
		struct fuse_in_header head;
		struct fuse_init_in in;
	};
};

static union init_request first_request(const struct mount *mt)
{
	union init_request init;

	memcpy(init.bytes, mt->state->head->init, sizeof(init.bytes));
	return init;
}

static uint64_t offered_flags(const struct fuse_init_in *in)
{
	return in->flags | (in->flags & FUSE_INIT_EXT ? (uint64_t)in->flags2 << 32 : 0);
}

/* FUSE_WRITEBACK_CACHE would trust the kernel's file sizes over the store's. FUSE_HANDLE_KILLPRIV
 * and FUSE_DO_READDIRPLUS stay off, too. */
static uint64_t wanted_flags(const struct mount *mt)
{
	const struct mount_options *o = mt->cfg->options;
	uint64_t flags = FUSE_ASYNC_READ | FUSE_ATOMIC_O_TRUNC | FUSE_AUTO_INVAL_DATA |
			 FUSE_ASYNC_DIO | FUSE_PARALLEL_DIROPS | FUSE_DONT_MASK |
			 FUSE_EXPORT_SUPPORT | FUSE_BIG_WRITES | FUSE_MAX_PAGES |
			 FUSE_SETXATTR_EXT | FUSE_INIT_EXT;

	if (o->default_permissions) /* which it implies */
		flags |= FUSE_POSIX_ACL;
	if (!mt->local_locks)
		flags |= FUSE_POSIX_LOCKS | FUSE_FLOCK_LOCKS;
	if (!o->no_direct_mmap)
		flags |= MOUNT_DIRECT_IO_ALLOW_MMAP;
	if (o->idmap)
		flags |= MOUNT_ALLOW_IDMAP;
	return mount__queues(mt) ? flags | MOUNT_HAS_SYNCFS : flags;
}

static void send_answer(const struct mount *mt, uint64_t unique, uint64_t flags)
{
	uint16_t background = (uint16_t)mt->cfg->options->max_background;
	struct {
		struct fuse_out_header head;
		struct fuse_init_out out;
	} answer = {{.len = sizeof(answer), .unique = unique},
		    {.major = FUSE_KERNEL_VERSION,
		     .minor = OUR_MINOR,
		     .flags = (uint32_t)flags,
		     .flags2 = (uint32_t)(flags >> 32),
		     .max_readahead = WRITE_SIZE_MAX,
		     .max_write = WRITE_SIZE_MAX,
		     .max_pages = (uint16_t)(WRITE_SIZE_MAX / (unsigned)getpagesize()),
		     .max_background = background,
		     .congestion_threshold = (uint16_t)(background * 3 / 4),
		     .time_gran = 1}};

	/* ENOENT: somebody has unmounted it already. After another error, libfuse's answer would
	 * count. */
	if (write(fuse_session_fd(mt->session), &answer, sizeof(answer)) < 0 && errno != ENOENT)
		logger_die("the kernel refuses the answer to INIT: %s", strerror(errno));
}

/* The flags of this answer stay in force for all successors. */
static void answer_first(struct mount *mt)
{
	struct handover_head *head = mt->state->head;
	const struct fuse_buf *request = &mt->current->buf;
	union init_request init;

	memcpy(head->init, request->mem, u64_min(request->size, sizeof(head->init)));
	init = first_request(mt);
	head->init_flags = wanted_flags(mt) & offered_flags(&init.in);
	head->capabilities = head->init_flags & FUSE_POSIX_ACL ? FUSE_CAP_POSIX_ACL : 0;
	send_answer(mt, init.head.unique, head->init_flags);
}

static void find_features(struct mount *mt)
{
	const struct handover_head *head = mt->state->head;
	union init_request init = first_request(mt);
	struct mount_evidence e = {.minor = init.in.minor,
				   .offered = offered_flags(&init.in),
				   .agreed = head->init_flags,
				   .max_background = mt->cfg->options->max_background};

	if (head->capabilities & FUSE_CAP_POSIX_ACL)
		e.agreed |= FUSE_POSIX_ACL;
	mount_evidence_probe(&e, fuse_session_fd(mt->session));
	mt->features = mount_features_of(&e);
}

const char *mount_kernel_warning(const struct mount *mt)
{
	if (!mt->is_first)
		return NULL;
	if (!mt->features.is_supported)
		return "this kernel is not supported: paxfs needs Linux 5.15 or newer, or RHEL 9. "
		       "Transactions and mapped files may fail";
	if (mt->cfg->options->idmap && !(mt->state->head->init_flags & MOUNT_ALLOW_IDMAP))
		return "option idmap needs Linux 6.12 or newer: id-mapped mounts will fail";
	return NULL;
}

void mount__ops_init(void *userdata, struct fuse_conn_info *conn)
{
	struct mount *mt = userdata;

	conn->want = 0; /* so libfuse neither splices nor expects a long SETXATTR */
	mt->is_first = mt->state->head->phase == HANDOVER_NEW;
	if (mt->is_first)
		answer_first(mt);
	find_features(mt);
	if (mount_kernel_warning(mt))
		log_warn("%s", mount_kernel_warning(mt));
	mount__forget_new(mt);
	mt->inited = true;
	if (mt->starter)
		fiber_wake(mt->starter);
}

void mount__init_again(struct mount *mt)
{
	union init_request init = first_request(mt);
	struct mount_request r = {.mount = mt, .buf.mem = &init};

	r.buf.size = u64_min(init.head.len, sizeof(init.bytes));
	mt->current = &r;
	fuse_session_process_buf(mt->session, &r.buf);
	mt->current = NULL;
}

void mount__shorten_setxattr(struct mount_request *r)
{
	const size_t extra = sizeof(struct fuse_setxattr_in) - FUSE_COMPAT_SETXATTR_IN_SIZE;
	struct fuse_in_header *h = r->buf.mem;
	struct fuse_setxattr_in *in = (void *)(h + 1);

	if (h->opcode != FUSE_SETXATTR || !r->mount->features.setxattr_ext)
		return;
	r->kills_setgid = in->setxattr_flags & FUSE_SETXATTR_ACL_KILL_SGID;
	memmove((char *)(in + 1) - extra, in + 1, r->buf.size - sizeof(*h) - sizeof(*in));
	r->buf.size -= extra;
	h->len -= (uint32_t)extra;
}
