/* Extended attributes: what of them depends on the caller, and what is answered from memory. */
#include <unistd.h>

#include "base/err.h"
#include "fs/rights/fs_privileges.h"
#include "mount/cache/mount_pages.h"
#include "mount/mount_calls.h"
#include "mount/mount_ids.h"
#include "mount/mount_privileges.h"
#include "mount/mount_rights.h"
#include "mount/views/mount_views.h"

static struct mount *mount_of(fuse_req_t req)
{
	return fuse_req_userdata(req);
}

static bool is_capability(const char *name)
{
	return fs_xattr_is_privilege(slice_str(name));
}

static bool is_acl(const char *name)
{
	return strncmp(name, "system.posix_acl_", 17) == 0;
}

/* A list that the kernel would not obey must not be kept: the tools then fall back to chmod. */
static bool refused(fuse_req_t req, const char *name)
{
	if (!is_acl(name) || mount_of(req)->features.acl)
		return false;
	mount__reply_err(req, ERR_UNSUPPORTED);
	return true;
}

static struct fs_writer writer_of(fuse_req_t req)
{
	struct fs_writer w = {
		.in_group = mount__caller_keeps_setgid, .ctx = req, .uid = fuse_req_ctx(req)->uid};

	mount__rights_of_owner(&w);
	return w;
}

/* ---- operations ---- */

void mount__setxattr(fuse_req_t req, fuse_ino_t ino, const char *name, const char *value,
		     size_t size, int flags)
{
	const struct fs_writer w = writer_of(req);
	struct fs *fs = mount__fs_of(req);
	unsigned f = 0;
	int err;

	if (refused(req, name))
		return;
	f |= flags & 1 ? FS_XATTR_CREATE : 0;  /* XATTR_CREATE */
	f |= flags & 2 ? FS_XATTR_REPLACE : 0; /* XATTR_REPLACE */
	err = fs_setxattr_by(fs, ino, slice_str(name), slice_of(value, size), f, &w);
	mount__reply_err(req, mount__rights_refusal(ino, err));
}

static void reply_xattr(fuse_req_t req, int err, const struct buf *b, size_t size)
{
	if (!err && size != 0 && b->len > size)
		err = ERR_RANGE;
	if (err)
		mount__reply_err(req, err);
	else if (size == 0)
		fuse_reply_xattr(req, b->len);
	else
		fuse_reply_buf(req, (const char *)b->data, b->len);
}

/* It names the files of all users. */
static int get_digest(fuse_req_t req, struct buf *out)
{
	uid_t uid = mount__ids_of(mount_of(req), mount__request()->buf.mem).uid;

	if (uid != 0 && uid != geteuid())
		return ERR_ACCESS;
	mount__digest_encode(mount_of(req), out);
	return buf_ok(out) ? 0 : ERR_NOMEM;
}

/* After the store has shown the capabilities of @ino. ERR_NO_DATA: the kernel must not see them. */
static int admit_capability(fs_ino ino)
{
	int err = mount__privileges_check_inode(ino);

	if (!err && (mount__view_hides_privileges(mount__view()) || mount__privileges_hidden(ino)))
		return ERR_NO_DATA;
	return err;
}

static int get_stored(struct fs *fs, fs_ino ino, const char *name, size_t size, struct buf *value)
{
	int err = fs_getxattr(fs, ino, slice_str(name), value);
	struct mount_pages *p;

	if (!err && is_capability(name))
		err = admit_capability(ino);
	p = mount__pages_here(ino);
	if (p && !err && size == 0 && is_capability(name))
		p->showed_capability = true;
	return err;
}

/* Before every write the kernel asks for the size of security.capability, to take it away. The
 * write's own transaction does that, so the answer may be as old as the last look at the file. */
void mount__getxattr(fuse_req_t req, fuse_ino_t ino, const char *name, size_t size)
{
	struct fs *fs = mount__fs_of(req);
	struct mount_pages *p = mount__pages_here(ino);
	bool is_root = ino == mount_of(req)->top;
	struct buf value = BUF_INIT;
	int err;

	if (refused(req, name))
		return;
	if (p && size == 0 && is_capability(name))
		mount__size_before_write(p, fuse_req_ctx(req)->pid);
	if (is_root && strcmp(name, MOUNT_STATS_XATTR) == 0) {
		char line[MOUNT_STATS_MAX];

		mount__inodes_describe(mount_of(req), line, sizeof(line));
		buf_add(&value, line, strlen(line));
		reply_xattr(req, buf_ok(&value) ? 0 : ERR_NOMEM, &value, size);
	} else if (is_root && strcmp(name, DIGEST_XATTR) == 0) {
		reply_xattr(req, get_digest(req, &value), &value, size);
	} else if (is_root && strcmp(name, CONTROL_XATTR) == 0) {
		err = buf_set(&value, slice_str(mount_of(req)->views->name));
		reply_xattr(req, mount__view() ? ERR_NO_DATA : err, &value, size);
	} else if (is_root && strcmp(name, CONFINED_XATTR) == 0) {
		reply_xattr(req, mount__is_confined_writer(mount_of(req)) ? 0 : ERR_NO_DATA, &value,
			    size);
	} else if (strcmp(name, SUBDIR_XATTR) == 0) {
		reply_xattr(req, mount__root_path(mount_of(req), &value), &value, size);
	} else if (is_capability(name) && (mount__view_hides_privileges(mount__view()) ||
					   (size == 0 && fs_capability_known_absent(fs, ino))))
		mount__reply_err(req, ERR_NO_DATA);
	else
		reply_xattr(req, get_stored(fs, ino, name, size, &value), &value, size);
	buf_release(&value);
}

static bool is_trusted(const char *name)
{
	return strncmp(name, "trusted.", 8) == 0;
}

/* Only who may read them sees the names of trusted attributes. */
static int hide_names(fs_ino ino, struct buf *names)
{
	bool asked = false, admin = false;
	size_t to = 0, n;

	for (size_t at = 0; at < names->len; at += n) {
		const char *name = (const char *)names->data + at;
		int err = is_capability(name) ? admit_capability(ino) : 0;

		if (err && err != ERR_NO_DATA)
			return err;
		n = strlen(name) + 1;
		if (is_trusted(name) && !asked) {
			admin = mount__caller_is_admin();
			asked = true;
		}
		if (err || (is_trusted(name) && !admin))
			continue;
		memmove(names->data + to, name, n);
		to += n;
	}
	buf_resize(names, to);
	return 0;
}

void mount__listxattr(fuse_req_t req, fuse_ino_t ino, size_t size)
{
	struct buf names = BUF_INIT;
	int err = fs_listxattr(mount__fs_of(req), ino, &names);

	if (!err)
		err = hide_names(ino, &names);
	reply_xattr(req, err, &names, size);
	buf_release(&names);
}

void mount__removexattr(fuse_req_t req, fuse_ino_t ino, const char *name)
{
	struct fs *fs = mount__fs_of(req);
	const struct fs_writer w = writer_of(req);
	struct mount_pages *p;
	int err;

	if (refused(req, name))
		return;
	err = fs_removexattr_by(fs, ino, slice_str(name), &w);
	p = mount__pages_here(ino);
	if (p && is_capability(name)) {
		/* A write must not fail because another write has removed it first. */
		if (err == ERR_NO_DATA && p->showed_capability)
			err = 0;
		p->showed_capability = false;
		p->lost_privileges = true;
	}
	mount__reply_err(req, mount__rights_refusal(ino, err));
}
