/* Open directories, and listing them.
 *
 * The position of an entry (d_off, telldir) is its number in what this open directory has listed,
 * not the 63 bits by which fs/ finds it again: 32-bit programs get EOVERFLOW for a position that
 * they cannot hold, and take the directory for empty. `at` leads from one to the other. A position
 * keeps its meaning until the listing begins anew (rewinddir).
 *
 * An NFS server opens the directory anew for each part of a listing, so it needs the 63 bits. The
 * flags of the open tell the callers apart.
 */
#include <fcntl.h>
#include <string.h>

#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "mount/dentries/mount_dentries.h"
#include "mount/handover/mount_saved.h"
#include "mount/handover/mount_takeover.h"
#include "mount/views/mount_steps.h"

#define POSITIONS_MAX (1u << 20) /* of one open directory; what comes behind has its own 63 bits */
#define POSITIONS_MIN 64u

struct open_dir {
	struct fs_file *file; /* so that it stays, without a name, while it is open; NULL: the root */
	uint64_t *at;	      /* [position - 1]: where fs_readdir goes on behind that entry */
	uint32_t count, cap;
	bool wide;	    /* positions are those of fs_readdir */
	bool names_control; /* the kernel searches the root for the name of a handle's directory */
};

struct listing {
	fuse_req_t req;
	fs_ino ino;
	struct open_dir *dir;
	uint32_t last; /* position */
	char *bytes;   /* owned */
	size_t len, size;
};

static struct open_dir *dir_of(const struct fuse_file_info *fi)
{
	return mount__handle_object(mount__request()->mount, fi->fh);
}

static void dir_free(struct open_dir *d)
{
	if (d->file)
		fs_file_close(d->file);
	mem_free(d->at);
	mem_free(d);
}

/* opendir(3) sets O_NONBLOCK. Other callers can hold 64 bits if they have O_LARGEFILE, whose value
 * libc hides from 64-bit programs: it is the flag that remains. */
static bool takes_wide_positions(int flags)
{
	return !(flags & O_NONBLOCK) && flags & ~(O_DIRECTORY | O_NOFOLLOW | O_NOATIME | O_CLOEXEC);
}

struct open_dir *mount__dir_new(struct fs_file *file, int flags)
{
	struct open_dir *d = mem_must_alloc(sizeof(*d));

	d->file = file;
	d->wide = takes_wide_positions(flags);
	return d;
}

static void dir_close(struct mount *mt, uint64_t fh)
{
	dir_free(mount__handle_object(mt, fh));
	mount__handle_free(mt, fh);
}

void mount__opendir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	struct fs *fs = mount__fs_of(req);
	struct mount *mt = fuse_req_userdata(req);
	uint64_t node = mount__slot_request(mt, mount__request()->slot)->nodeid;
	struct fs_file *file = NULL;
	struct open_dir *d;
	int err = 0;

	if (ino != mt->top) /* which stays anyhow, and opens while the store is away, too */
		err = fs_file_open(fs, ino, FS_O_READ | FS_O_FOUND, &file);
	if (err) {
		mount__reply_err(req, err);
		return;
	}
	d = mount__dir_new(file, fi->flags);
	d->names_control = fi->flags == O_RDONLY && ino == mt->top && !mount__view();
	fi->fh = mount__handle_new(mount__request(), HANDOVER_DIR, node, fi->flags, d);
	mount__step_opened(fi->fh);
	fi->cache_readdir = 0;
	mount__dir_locks_watch(mt);
	if (fuse_reply_open(req, fi) != 0)
		dir_close(mt, fi->fh); /* the caller is gone: nobody will release it */
}

void mount__releasedir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	(void)ino;
	dir_close(fuse_req_userdata(req), fi->fh);
	fuse_reply_err(req, 0);
}

void mount__dir_abandon(struct mount *mt, uint64_t fh)
{
	struct open_dir *d = mount__handle_object(mt, fh);

	if (d) {
		d->file = NULL;
		dir_free(d);
	}
	mount__handle_free(mt, fh);
}

/* ---- positions ---- */

static bool make_room(struct open_dir *d)
{
	uint32_t cap = d->cap ? 2 * d->cap : POSITIONS_MIN;
	uint64_t *at;

	if (d->count < d->cap)
		return true;
	if (d->count >= POSITIONS_MAX)
		return false;
	at = mem_try_alloc(cap * sizeof(*at));
	if (!at)
		return false;
	if (d->count)
		memcpy(at, d->at, d->count * sizeof(*at));
	mem_free(d->at);
	d->at = at;
	d->cap = cap;
	return true;
}

/* Of the entry behind the one at @last, by which fs/ goes on at @cookie. */
static uint64_t position_after(struct open_dir *d, uint32_t last, uint64_t cookie)
{
	if (last < d->count && d->at[last] == cookie)
		return last + 1; /* listed before */
	if (d->wide || !make_room(d))
		return cookie;
	d->at[d->count++] = cookie;
	return d->count;
}

/* False: no such position was ever given out. */
static bool cookie_at(struct listing *l, uint64_t position, uint64_t *cookie)
{
	struct open_dir *d = l->dir;

	if (position == 0)
		d->count = 0;
	l->last = position <= POSITIONS_MAX ? (uint32_t)position : POSITIONS_MAX;
	if (d->wide || position == 0 || position > POSITIONS_MAX)
		*cookie = position;
	else if (position <= d->count)
		*cookie = d->at[position - 1];
	else
		return false;
	return true;
}

struct open_dir *mount__dir_carry(struct carrier *c, struct fs *fs, struct open_dir *d)
{
	uint32_t count;

	d = d ? d : mount__dir_new(NULL, 0);
	if (carry_max(c, d->file != NULL, 1))
		d->file = mount__file_carry(c, fs, d->file);
	carry_bool(c, &d->wide);
	carry_bool(c, &d->names_control);
	count = carry_count(c, d->count);
	while (d->count < count && carry_check(c, make_room(d)))
		d->at[d->count++] = 0;
	for (uint32_t i = 0; i < d->count; i++)
		carry_u64(c, &d->at[i]);
	return d;
}

/* ---- listing ---- */

static bool add_entry(void *ctx, const struct fs_dirent *e)
{
	static struct logger_limit limit;
	struct listing *l = ctx;
	const struct mount *mt = fuse_req_userdata(l->req);
	char name[FS_NAME_MAX + 1];
	struct stat st = {.st_ino = mount__ino_shown(e->ino), .st_mode = (mode_t)e->type << 12};
	uint64_t position;
	size_t n;

	CHECK(e->name.len <= FS_NAME_MAX);
	memcpy(name, e->name.p, e->name.len);
	name[e->name.len] = '\0';
	if (!mount__snapshot() && mount__hides(mt, l->ino, e->name)) {
		logger_write_limited(&limit, 1, LOG_WARN_,
				     "the control directory hides the entry %s of the root directory: "
				     "mount again, or use the mount option control_dir",
				     name);
		return true;
	}
	if (l->dir->names_control && strcmp(name, ".") == 0) {
		memcpy(name, mt->views->name, sizeof(name));
		st.st_ino = CONTROL_INO_BASE;
	}
	if (fuse_add_direntry(l->req, NULL, 0, name, NULL, 0) > l->size - l->len)
		return false;
	position = position_after(l->dir, l->last, e->cookie);
	l->last = position <= POSITIONS_MAX ? (uint32_t)position : POSITIONS_MAX;
	n = fuse_add_direntry(l->req, l->bytes + l->len, l->size - l->len, name, &st,
			      (off_t)position);
	l->len += n;
	return true;
}

static int list(struct listing *l, fs_ino ino, uint64_t position)
{
	struct mount *mt = fuse_req_userdata(l->req);
	struct fs_attr root;
	bool old = mount__root_is_old(mt, ino, &root);
	uint64_t cookie;
	int err;

	if (!cookie_at(l, position, &cookie)) /* a crash loses all positions */
		return mt->state->head->crashes > 0 ? ERR_IO : ERR_INVAL;
	/* In a snapshot, the attributes that come along answer the next lookups. */
	err = fs_readdir(mount__fs(l->req), ino, cookie, mount__snapshot() != NULL, add_entry, l);
	return !err && old ? mount__root_recheck(mt, &root) : err;
}

void mount__readdir(fuse_req_t req, fuse_ino_t ino, size_t size, off_t offset,
		    struct fuse_file_info *fi)
{
	struct listing l = {.req = req, .ino = ino, .dir = dir_of(fi), .size = size};
	int err;

	(void)mount__fs_of(req);
	l.bytes = mem_try_alloc(size);
	err = l.bytes ? list(&l, ino, (uint64_t)offset) : ERR_NOMEM;
	if (err)
		mount__reply_err(req, err);
	else
		fuse_reply_buf(req, l.bytes, l.len);
	mem_free(l.bytes);
}
