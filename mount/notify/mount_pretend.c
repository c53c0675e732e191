/* Answers the replayer's requests (README.md, "Answers"). None of them reaches another operation, so
 * none can change the store. */
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "mount/cache/mount_pages.h"
#include "mount/dentries/mount_dentries.h"
#include "mount/mount_privileges.h"
#include "mount/notify/mount_replay.h"

/* After this error of a LOOKUP, the kernel keeps the name. It keeps the names of the other requests
 * after any error but EINTR and ENOENT. */
#define REFUSAL ENOMEM

#define DOUBT_NS (50 * NS_PER_MS) /* the replayer may need a lock that the waiting program holds */

static const struct fuse_in_header *head(void)
{
	return mount__request()->buf.mem;
}

static const char *name_behind(size_t bytes)
{
	return (const char *)(head() + 1) + bytes;
}

static void refuse(fuse_req_t req, struct replay_call *c)
{
	c->must_repeat = true;
	fuse_reply_err(req, REFUSAL);
}

/* ---- attributes ---- */

static struct stat dummy_stat(uint64_t node)
{
	return (struct stat){.st_ino = replay_ino_shown(node),
			     .st_mode = (node & 1 ? S_IFDIR | S_IXUSR : S_IFREG) | S_IRUSR | S_IWUSR,
			     .st_nlink = 1,
			     .st_uid = geteuid(),
			     .st_gid = getegid()};
}

static void reply_dummy(fuse_req_t req, uint64_t node)
{
	fuse_reply_entry(req, &(struct fuse_entry_param){.ino = node, .attr = dummy_stat(node)});
}

/* Of an inode without a record, the kernel needs only the type. It may be gone since the event. */
static void make_up(const struct mount *mt, const struct replay_call *c, struct fs_attr *a)
{
	const struct mount_inode *e = mount__inode_find(mt->inodes, a->ino);
	uint32_t type = S_IFDIR;

	for (unsigned i = 0; i < 2; i++)
		type = c->names[i].node == a->ino ? c->names[i].type : type;
	*a = (struct fs_attr){a->ino, type | S_IRWXU, .uid = geteuid(), .gid = getegid()};
	a->size = e && S_ISREG(type) ? e->size_max : 0;
}

/* The plan's attributes are like those of a program's slow request. If the mount has the inode open,
 * leased or changed, it knows better ones. */
static bool find_attr(struct mount *mt, const struct replay_call *c, fs_ino ino, struct fs_attr *a,
		      uint64_t *changes)
{
	*changes = mt->pages.changes;
	if ((mount__pages_of(mt, ino) || fs_is_leased(mt->fs, ino) ||
	     fs_tracker_is_own(mt->notify->tracker, ino)) &&
	    fs_getattr(mt->fs, ino, a) == 0)
		return true;
	*changes = c->changes;
	if (env_mono_ns(loop_env(mt->loop)) >= c->old_ns || mount__pages_of(mt, ino))
		return false;
	for (uint32_t i = 0; i < c->attr_count; i++) {
		*a = c->attrs[i];
		if (a->ino == ino && !a->mode)
			make_up(mt, c, a);
		if (a->ino == ino)
			return true;
	}
	return false;
}

/* As a program's LOOKUP or GETATTR, up to its answer. */
static bool offer(fuse_req_t req, const struct replay_call *c, fs_ino ino, struct fs_attr *a)
{
	struct mount *mt = fuse_req_userdata(req);
	uint64_t changes;

	if (!find_attr(mt, c, ino, a, &changes) ||
	    (mount__attrs_before_answer(mt, a) && !find_attr(mt, c, ino, a, &changes)) ||
	    mount__privileges_check(a) != 0)
		return false;
	return (S_ISDIR(a->mode) ? mount__names_gate(mt, a)
				 : mount__pages_answer(req, a, changes, MOUNT_ASKS_NAME)) == 0;
}

static void reply_attr(fuse_req_t req, const struct fs_attr *a)
{
	struct stat st;

	mount__stat_of(fuse_req_userdata(req), a, &st);
	(void)mount__attrs_timeout_ns(fuse_req_userdata(req), a);
	fuse_reply_attr(req, &st, 0);
}

static void answer_getattr(fuse_req_t req, struct replay_call *c, uint64_t node)
{
	struct fs_attr a;

	if (offer(req, c, node, &a))
		reply_attr(req, &a);
	else
		refuse(req, c);
}

/* The kernel always takes this answer, with its size. */
static void answer_setattr(fuse_req_t req, struct replay_call *c, uint64_t node)
{
	struct mount *mt = fuse_req_userdata(req);
	uint64_t changes;
	struct fs_attr a;

	mount__attrs_before_change(mt, node);
	if (!find_attr(mt, c, node, &a, &changes)) {
		refuse(req, c);
		return;
	}
	c->resized = mount__pages_of(mt, node) ? 0 : node;
	(void)mount__attrs_before_answer(mt, &a);
	(void)mount__privileges_check(&a);
	mount__pages_impose(req, &a, false);
	reply_attr(req, &a);
}

/* ---- names ---- */

static struct replay_name *planned(struct replay_call *c, uint64_t dir, const char *name)
{
	for (struct replay_name *at = c->names; at < c->names + 2; at++)
		if (at->dir == dir && strcmp(at->name, name) == 0)
			return at;
	return NULL;
}

static bool still_holds(const struct mount_notify *n, const struct replay_name *at)
{
	return at->is_true || (fs_tracker_event_holds(n->tracker) && replay_is_harmless(n, at));
}

/* A program has renamed or found one of the two directories since the plan, which would undo that. */
static bool is_overtaken(const struct mount *mt, const struct replay_name *at)
{
	const struct mount_dentry *wanted = mount__dentry_find(mt, at->node);
	struct mount_name name = {at->dir, at->name};
	const struct mount_dentry *here = mount__dentry_named(mt, name);

	return wanted != here &&
	       ((wanted && wanted->named > at->namings) || (here && here->named > at->namings));
}

/* The kernel is about to move its dentry of @node to the name @to. */
static void note_move(const struct mount *mt, uint64_t node, struct replay_name *to)
{
	to->is_doubtful = mt->features.names_drift && mount__dentry_find(mt, node);
}

static struct replay_name *doubtful(const struct mount_notify *n, struct mount_name name)
{
	struct replay_name *at = n && n->call ? planned(n->call, name.parent, name.name) : NULL;

	return at && at->is_doubtful ? at : NULL;
}

/* After ESTALE the program asks again, and that LOOKUP must not be in doubt. */
bool mount__name_has_drifted(struct mount *mt, struct mount_name at)
{
	struct mount_notify *n = mt->notify;
	struct replay_name *still;
	uint64_t end_ns;

	if (mount__view() || !doubtful(n, at))
		return false;
	end_ns = env_mono_ns(loop_env(mt->loop)) + DOUBT_NS;
	while (doubtful(n, at) && fiber_cond_wait(&n->progress, end_ns) == 0)
		continue;
	still = doubtful(n, at);
	if (still)
		still->is_doubtful = false;
	if (mount__name_in_use(mount__request(), at.name))
		return false;
	mount__dentry_unname(mt, mount__dentry_named(mt, at)); /* a follow would wait for the program */
	return true;
}

/* Nothing waits between the last check and the answer. */
static void answer_lookup(fuse_req_t req, struct replay_call *c, struct replay_name *at)
{
	struct mount *mt = fuse_req_userdata(req);
	bool is_real = at && at->node && !replay_is_dummy(at->node);
	struct fs_attr a = {0};
	struct mount_name name;

	mount__follow_before_lookup(req);
	if (!at || (is_real && !offer(req, c, at->node, &a)) || !still_holds(mt->notify, at) ||
	    (c->verb == REPLAY_ENTER && is_overtaken(mt, at))) {
		refuse(req, c);
		return;
	}
	name = (struct mount_name){at->dir, at->name};
	at->was_asked = at->is_true = true;
	if (!replay_is_dummy(at->dir)) {
		if (mount__dentry_find(mt, at->node) != mount__dentry_named(mt, name))
			note_move(mt, at->node, at);
		mount__dentry_answer(mt, name, is_real ? 0 : ERR_NOT_FOUND, &a);
		mount__notify_found(mt, name, a.ino);
	}
	if (is_real)
		mount__reply_entry_once(req, &a);
	else if (at->node)
		reply_dummy(req, at->node);
	else
		fuse_reply_err(req, ENOENT);
}

/* The kernel asks for each name under the directory's lock, unless it keeps that of a directory. */
static bool is_as_planned(const struct mount *mt, const struct replay_name *at)
{
	const struct mount_dentry *d = mount__dentry_named(mt, (struct mount_name){at->dir, at->name});

	return at->was_asked || (d && d->ino == at->node);
}

static bool decides(const struct mount *mt, struct replay_call *c, const struct replay_name *at)
{
	return c->decides && at == &c->names[c->names[1].dir != 0] && is_as_planned(mt, &c->names[0]) &&
	       is_as_planned(mt, at) && fs_tracker_event_take(mt->notify->tracker);
}

/* The mount's records follow the kernel's names. @at is the source of a rename. */
static void answer_change(fuse_req_t req, struct replay_call *c, const struct replay_name *at)
{
	struct mount *mt = fuse_req_userdata(req);
	struct mount_name to = {0};

	if (!decides(mt, c, at)) {
		refuse(req, c);
		return;
	}
	if (c->verb == REPLAY_MKNOD || c->verb == REPLAY_MKDIR) {
		reply_dummy(req, replay_new_dummy(mt->notify, c->verb == REPLAY_MKDIR));
		return;
	}
	if (at != c->names && !replay_is_dummy(c->names[0].dir))
		to = (struct mount_name){c->names[0].dir, c->names[0].name};
	if (to.parent)
		note_move(mt, at->node, &c->names[0]);
	if (c->verb == REPLAY_EXCHANGE)
		note_move(mt, c->names[0].node, &c->names[1]);
	mount__names_moved(mt, (struct mount_name){at->dir, at->name}, to, c->verb == REPLAY_EXCHANGE);
	mount__dentry_moved(mt, (struct mount_name){at->dir, at->name}, to, c->verb == REPLAY_EXCHANGE);
	fuse_reply_err(req, 0);
}

/* ---- requests ---- */

/* Without a FLUSH, the close neither writes pages back nor takes their errors. */
static void answer_open(fuse_req_t req, struct replay_call *c, uint64_t node)
{
	if (c->verb != REPLAY_CLOSE || node != c->names[0].node)
		refuse(req, c);
	else
		fuse_reply_open(req, &(struct fuse_file_info){.fh = REPLAY_HANDLE, .keep_cache = 1,
							      .noflush = 1});
}

static size_t bytes_before_name(uint32_t opcode)
{
	switch (opcode) {
	case FUSE_MKNOD: return sizeof(struct fuse_mknod_in);
	case FUSE_MKDIR: return sizeof(struct fuse_mkdir_in);
	case FUSE_RENAME: return sizeof(struct fuse_rename_in);
	case FUSE_RENAME2: return sizeof(struct fuse_rename2_in);
	default: return 0;
	}
}

void mount__pretend(fuse_req_t req)
{
	struct mount *mt = fuse_req_userdata(req);
	struct replay_call *c = mt->notify->call;
	struct fuse_in_header *h = mount__request()->buf.mem;
	struct stat st = dummy_stat(h->nodeid);

	h->opcode = mount__request()->pretended;
	CHECK(c);
	mt->notify->answers++;
	if (h->opcode == FUSE_OPEN)
		answer_open(req, c, h->nodeid);
	else if ((h->opcode == FUSE_GETATTR || h->opcode == FUSE_SETATTR) && replay_is_dummy(h->nodeid))
		fuse_reply_attr(req, &st, 0);
	else if (h->opcode == FUSE_GETATTR)
		answer_getattr(req, c, h->nodeid);
	else if (h->opcode == FUSE_SETATTR)
		answer_setattr(req, c, h->nodeid);
	else if (h->opcode == FUSE_LOOKUP)
		answer_lookup(req, c, planned(c, h->nodeid, name_behind(0)));
	else
		answer_change(req, c, planned(c, h->nodeid, name_behind(bytes_before_name(h->opcode))));
	mt->notify->answers--;
	fiber_cond_broadcast(&mt->notify->progress);
}

/* The kernel would keep the answer "no ACL" for other callers, but it keeps no error. */
static int refusal_of(uint32_t opcode)
{
	switch (opcode) {
	case FUSE_LOOKUP:
	case FUSE_GETATTR:
	case FUSE_SETATTR:
	case FUSE_OPEN:
	case FUSE_MKNOD:
	case FUSE_MKDIR:
	case FUSE_UNLINK:
	case FUSE_RMDIR:
	case FUSE_RENAME:
	case FUSE_RENAME2: return 0;
	default: return EACCES;
	}
}

/* The kernel may move the pages of programs in any thread. */
static bool is_for_programs(uint32_t opcode)
{
	return opcode == FUSE_READ || opcode == FUSE_WRITE || opcode == FUSE_RELEASE ||
	       opcode == FUSE_RELEASEDIR || opcode == FUSE_FORGET || opcode == FUSE_BATCH_FORGET ||
	       opcode == FUSE_INTERRUPT;
}

enum mount_pretence mount__pretence(struct mount_request *r, int *errnum)
{
	struct fuse_in_header *h = r->buf.mem;
	const struct fuse_release_in *release = (const void *)(h + 1); /* FLUSH begins alike */
	const struct mount *mt = r->mount;
	const struct mount_notify *n = mt->notify;

	*errnum = 0;
	if (!mt->cfg->options->notify_count)
		return PRETENCE_NONE;
	if ((h->opcode == FUSE_RELEASE || h->opcode == FUSE_FLUSH) && release->fh == REPLAY_HANDLE)
		return PRETENCE_REFUSED;
	if (is_for_programs(h->opcode))
		return PRETENCE_NONE;
	if (!h->pid || !n || !n->replayer || (pid_t)h->pid != replayer_thread(n->replayer)) {
		/* fanotify opens the dummy of an event for its listener */
		*errnum = replay_is_dummy(h->nodeid) ? ESTALE : 0;
		*errnum = h->pid && replayer_is_orphan(mt, h->pid) ? REFUSAL : *errnum;
		return *errnum ? PRETENCE_REFUSED : PRETENCE_NONE;
	}
	if (h->opcode == FUSE_GETXATTR && geteuid() != 0 && !replay_is_dummy(h->nodeid))
		return PRETENCE_NONE; /* only root passes a directory without its true ACL */
	*errnum = n->call ? refusal_of(h->opcode) : REFUSAL;
	if (*errnum)
		return PRETENCE_REFUSED;
	if (h->nodeid == FUSE_ROOT_ID)
		h->nodeid = mt->top;
	return PRETENCE_ANSWER;
}
