/* Continues a mount whose server has crashed (README.md, "After a crash"). This server may crash at
 * any step, too. So it marks the files before it answers the requests that tell about them. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "mount/cache/mount_pages.h"
#include "mount/fence/mount_fence.h"
#include "mount/handover/mount_takeover.h"
#include "mount/mount_calls.h"
#include "mount/views/mount_views.h"

/* NOLINTNEXTLINE(bugprone-macro-parentheses): h is the name of a new variable */
#define EACH_HANDLE(h, mt) for (struct mount_handle *h = NULL; (h = mount__handle_next(mt, h)) != NULL;)

struct losses {
	uint32_t calls, fenced, stale;
};

/* ---- requests in flight ---- */

static bool releases(const struct fuse_in_header *in)
{
	return in->opcode == FUSE_RELEASE || in->opcode == FUSE_RELEASEDIR;
}

/* A sync has nothing to lose, because no change was unstored. */
static bool changes_nothing(const struct fuse_in_header *in)
{
	switch (in->opcode) {
	case FUSE_LOOKUP:
	case FUSE_GETATTR:
	case FUSE_READLINK:
	case FUSE_READ:
	case FUSE_LSEEK:
	case FUSE_STATFS:
	case FUSE_GETXATTR:
	case FUSE_LISTXATTR:
	case FUSE_OPENDIR:
	case FUSE_READDIR:
	case FUSE_GETLK:
	case FUSE_FLUSH:
	case FUSE_FSYNC:
	case FUSE_FSYNCDIR:
	case FUSE_SYNCFS: return true;
	case FUSE_OPEN: return !(((const struct fuse_open_in *)(in + 1))->flags & O_TRUNC);
	default: return mount__route_lacks(in->opcode);
	}
}

/* An INTERRUPT has the number of its request, with the lowest bit set. */
static bool is_awaited(const struct mount *mt, const struct fuse_in_header *in)
{
	return in->opcode != FUSE_INTERRUPT && mount__request_awaited(mt, in->unique);
}

/* Also the dead server's own close may take this error from the kernel. */
static void lose_write_back(struct mount *mt, uint64_t fh)
{
	mount__handle_mark(mt, fh);
	mount__handles_note_error(mt, mount__handle(mt, fh)->shared->node, ERR_IO);
}

void mount__recover_survey(struct mount *mt)
{
	for (uint32_t i = 0; i < mt->slots.count; i++) {
		const struct fuse_in_header *in = mount__slot_request(mt, i);
		const struct fuse_release_in *release = (const void *)(in + 1);
		const struct fuse_write_in *write = (const void *)(in + 1);

		if (in->unique == 0)
			continue;
		if (!is_awaited(mt, in))
			mount__slot_free(mt, i);
		else if (releases(in) && mount__handle(mt, release->fh))
			mount__handle_free(mt, release->fh);
		else if (in->opcode == FUSE_WRITE && write->write_flags & FUSE_WRITE_CACHE)
			lose_write_back(mt, write->fh);
	}
	EACH_HANDLE(h, mt) {
		if (mount__request_awaited(mt, h->shared->opener)) /* the kernel never got it */
			mount__handle_free(mt, h->fh);
	}
}

/* After EIO from a LOOKUP, the kernel would detach all that is mounted below the name. */
static int failure_of(const struct fuse_in_header *in)
{
	return in->opcode == FUSE_LOOKUP ? ENOMEM : EIO;
}

void mount__recover_fail_calls(struct mount *mt, bool all)
{
	for (unsigned i = 0; all && i < MOUNT_REQUESTS_PER_POLL && mount__slot_receive(mt); i++)
		continue;
	for (uint32_t i = 0; i < mt->slots.count; i++) {
		struct fuse_in_header *in = mount__slot_request(mt, i);
		struct mount_request r = {.mount = mt, .buf.mem = in};

		if (in->unique == 0 || releases(in) || !(all || mount__caller_is_killed(&r)))
			continue;
		if (is_awaited(mt, in))
			mount__reply_errno(&r, failure_of(in));
		mount__slot_free(mt, i);
	}
}

/* A release that has come after the survey must still close its file. */
static bool may_run(const struct mount *mt, const struct fuse_in_header *in)
{
	const struct fuse_release_in *release = (const void *)(in + 1);

	return releases(in) ? mount__handle(mt, release->fh) != NULL : changes_nothing(in);
}

void mount__request_never_again(const struct mount_request *r)
{
	const struct fuse_in_header *in = r->buf.mem;

	handover_state_slot(r->mount->state, r->slot)->repeated = in->unique;
}

/* A request runs again only once, because it may be what crashes the server. */
static void answer_requests(struct mount *mt, struct losses *lost)
{
	for (uint32_t i = 0; i < mt->slots.count; i++) {
		struct handover_slot *slot = handover_state_slot(mt->state, i);
		struct fuse_in_header *in = mount__slot_request(mt, i);
		struct mount_request r = {.mount = mt, .buf.mem = in};

		if (in->unique == 0)
			continue;
		if (may_run(mt, in) && in->len <= HANDOVER_REQUEST_BYTES &&
		    slot->repeated != in->unique) {
			slot->repeated = in->unique;
			mount__request_start(mount__request_new(mt, i, slice_of(in, in->len)));
			continue;
		}
		lost->calls += !releases(in);
		if (releases(in))
			mount__reply_errno(&r, 0);
		else
			mount__reply_errno(&r, in->nodeid >= NODE_PRIVATE ? ESTALE : failure_of(in));
		mount__slot_free(mt, i);
	}
}

/* ---- open files ---- */

static void reopen(struct mount *mt, struct mount_handle *h, struct losses *lost)
{
	uint64_t node = h->shared->node;
	int flags = (int)h->shared->flags;
	struct fs_file *f = NULL;

	if (node >= NODE_PRIVATE) {
		lost->stale++;
		return;
	}
	if (node != FUSE_ROOT_ID)
		f = fs_file_reopen(mt->fs, node, mount__open_flags(flags));
	if (h->shared->kind == HANDOVER_DIR) {
		h->object = mount__dir_new(f, flags);
		return;
	}
	h->object = f;
	if (!mount__handles_marked(mt, node))
		return;
	mount__handle_mark(mt, h->fh);
	fs_file_fence(f);
	lost->fenced++;
}

/* ---- views ---- */

struct dead_views {
	struct mount_job job;
	uint64_t first, last; /* ids of transactions */
	size_t count;
	uint64_t nodes[];
};

/* On a thread. The kernel would keep their names, attributes and pages without end. */
static void invalidate_views(struct mount_job *job)
{
	const struct dead_views *d = container_of(job, struct dead_views, job);
	struct fuse_session *session = job->mount->session;
	char name[24];

	for (size_t i = 0; i < d->count; i++)
		(void)fuse_lowlevel_notify_inval_inode(session, d->nodes[i], 0, 0);
	for (uint64_t id = d->first; id != 0 && id <= d->last; id++) {
		snprintf(name, sizeof(name), "%" PRIu64, id);
		(void)fuse_lowlevel_notify_inval_entry(session, NODE_VIEWS, name, strlen(name));
	}
}

static void end_views(struct mount *mt, uint32_t handles)
{
	struct dead_views *d = mem_must_alloc(sizeof(*d) + handles * sizeof(d->nodes[0]));

	d->first = mt->state->head->first_view;
	d->last = mt->views->crashed_id = mt->state->head->last_view;
	EACH_HANDLE(h, mt) {
		if (h->object)
			continue;
		d->nodes[d->count++] = h->shared->node;
		/* The next read must ask, also before the thread has run. */
		(void)fuse_lowlevel_notify_inval_inode(mt->session, h->shared->node, -1, 0);
	}
	mount__job_start(mt->pools[MOUNT_POOL_NOTICES], &d->job, invalidate_views);
	mount__job_leave(&d->job);
}

/* ---- the store ---- */

/* The root is the same inode, whatever name it has by now. */
static int find_root(struct mount *mt)
{
	const char *snapshot = mt->cfg->options->snapshot;
	int err;

	if (mount__root_lists_steps(mt))
		return 0;
	if (!snapshot) {
		err = fs_getattr(mt->fs, mt->top, &mt->root.last);
		return err ? msg_set(mt->msg, err, "cannot read the root: %s", err_text(err)) : 0;
	}
	err = mount__snapshot_mount(mt, snapshot);
	if (!err && mt->views->snapshots.mounted->pinned.id != mt->state->head->snapshot)
		return mount__give_up(mt, "the mounted snapshot was deleted");
	return err;
}

/* -o timeout limits the calls of programs. This wait has no limit. */
static int succeed(struct mount *mt)
{
	int err;

	do {
		err = fs_recover(mt->fs, mt->msg);
		if (!err)
			err = find_root(mt);
	} while (mount__outwaits(err));
	return err;
}

int mount__recover(struct mount *mt)
{
	struct losses lost = {0};
	int err;

	mt->views->snapshots.last_position += mount__snapshots_first_position(mt);
	mount__fence_inherit(mt);
	EACH_HANDLE(h, mt) {
		reopen(mt, h, &lost);
	}
	err = succeed(mt);
	if (err)
		return err;
	EACH_HANDLE(h, mt) {
		if (!h->object || h->shared->kind != HANDOVER_FILE)
			continue;
		mount__pages_inherit(mt, h->shared->node, (int)h->shared->flags);
		if (h->shared->write_error)
			mount__pages_of(mt, h->shared->node)->sync_err = -h->shared->write_error;
	}
	mount__pages_doubt(mt);
	end_views(mt, lost.stale);
	answer_requests(mt, &lost);
	log_warn(LOG_NAME ": the mount continues after a crash, with session %" PRIu64
			  "; failed calls: %u; open files that will return EIO: %u, "
			  "ESTALE: %u",
		 mt->cfg->mountpoint, fs_session(mt->fs), lost.calls, lost.fenced, lost.stale);
	return 0;
}
