/* Extended attributes: what of them depends on the caller, and what is answered from memory. */
#include <fcntl.h>
#include <linux/capability.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/err.h"
#include "mount/mount_calls.h"
#include "mount/pages/mount_pages.h"
#include "mount/views/mount_views.h"

#define STATUS_MAX                                                                                 \
	4096u /* of /proc/PID/status, as far as it is read; the groups' line may be long */

static struct mount *mount_of(fuse_req_t req)
{
	return fuse_req_userdata(req);
}

static bool is_capability(const char *name)
{
	return strcmp(name, "security.capability") == 0;
}

static bool is_acl(const char *name)
{
	return strncmp(name, "system.posix_acl_", 17) == 0;
}

/* A list that the kernel would not obey must not be kept: the tools then fall back to chmod. */
static bool refused(fuse_req_t req, const char *name)
{
	if (!is_acl(name) || mount_of(req)->acl)
		return false;
	mount__reply_err(req, ERR_UNSUPPORTED);
	return true;
}

/* ---- the caller ---- */

/* The status of the calling thread: what its request's header does not tell. Empty when it is gone,
 * or outside the mount's pid namespace. */
static char *thread_status(pid_t thread, char text[STATUS_MAX])
{
	char path[64];
	ssize_t n = 0;
	int fd;

	snprintf(path, sizeof(path), "/proc/%ld/status", (long)thread);
	fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd >= 0) {
		n = read(fd, text, STATUS_MAX - 1);
		close(fd);
	}
	text[n > 0 ? n : 0] = '\0';
	return text;
}

static char *caller_status(fuse_req_t req, char text[STATUS_MAX])
{
	return thread_status(mount__caller_pid(req), text);
}

static char *request_status(const struct mount_request *r, char text[STATUS_MAX])
{
	const struct fuse_in_header *h = r->buf.mem;

	return thread_status(r->mount->own_proc ? (pid_t)h->pid : 0, text);
}

/* Without a status, root is taken to have all. */
static bool has_capability(fuse_req_t req, const char *status, unsigned cap)
{
	const char *line = strstr(status, "\nCapEff:");

	if (!*status)
		return fuse_req_ctx(req)->uid == 0;
	return line && strtoull(line + 8, NULL, 16) >> cap & 1;
}

/* The kernel turns a fatal signal into SIGKILL for each thread. A thread that has taken it
 * closes its files after it has given up its memory. */
static bool survives(const char *status)
{
	const char *line = strstr(status, "\nSigPnd:");

	return line && strstr(status, "\nVmSize:") &&
	       !(strtoull(line + 8, NULL, 16) >> (SIGKILL - 1) & 1);
}

bool mount__caller_survives(fuse_req_t req)
{
	char status[STATUS_MAX];

	return survives(caller_status(req, status));
}

bool mount__caller_is_killed(const struct mount_request *r)
{
	char status[STATUS_MAX];

	return strstr(request_status(r, status), "\nSigPnd:") && !survives(status);
}

static uint64_t signal_set(const char *status, const char *field)
{
	const char *line = strstr(status, field);

	return line ? strtoull(line + strlen(field), NULL, 16) : 0;
}

bool mount__caller_goes_on(const struct mount_request *r)
{
	static const int enders[] = {SIGHUP, SIGINT, SIGQUIT, SIGABRT, SIGTERM, SIGTSTP};
	char text[STATUS_MAX];
	const char *status = request_status(r, text);
	uint64_t pending = signal_set(status, "\nSigPnd:") | signal_set(status, "\nShdPnd:");

	for (size_t i = 0; i < sizeof(enders) / sizeof(enders[0]); i++)
		if (pending >> (enders[i] - 1) & 1)
			return false;
	return survives(status);
}

bool mount__caller_name(const struct mount_request *r, char name[MOUNT_CALLER_NAME])
{
	char status[STATUS_MAX];

	return sscanf(request_status(r, status), "Name: %15[^\n]", name) == 1;
}

static bool in_group(fuse_req_t req, const char *status, uint32_t gid)
{
	const char *at = strstr(status, "\nGroups:");
	char *end;

	if (fuse_req_ctx(req)->gid == gid)
		return true;
	for (at = at ? at + 8 : NULL; at; at = end) {
		unsigned long g = strtoul(at, &end, 10);

		if (end == at)
			return false;
		if (g == gid)
			return true;
		if (*end == '\n')
			return false;
	}
	return false;
}

/* May the caller keep set-group-id of that group? The kernel's judgement comes second, because it
 * goes by the group that the kernel saw last. */
static bool may_keep_setgid(void *ctx, uint32_t gid)
{
	fuse_req_t req = ctx;
	char status[STATUS_MAX];

	if (!*caller_status(req, status) && mount_of(req)->setxattr_ext)
		return !mount__request()->kills_setgid;
	return in_group(req, status, gid) || has_capability(req, status, CAP_FSETID);
}

/* ---- operations ---- */

void mount__setxattr(fuse_req_t req, fuse_ino_t ino, const char *name, const char *value,
		     size_t size, int flags)
{
	const struct fs_writer w = {
		.in_group = may_keep_setgid, .ctx = req, .uid = fuse_req_ctx(req)->uid};
	struct fs *fs = mount__fs_of(req);
	unsigned f = 0;

	if (refused(req, name))
		return;
	f |= flags & 1 ? FS_XATTR_CREATE : 0;  /* XATTR_CREATE */
	f |= flags & 2 ? FS_XATTR_REPLACE : 0; /* XATTR_REPLACE */
	mount__reply_err(req, fs_setxattr_by(fs, ino, slice_str(name), slice_of(value, size), f, &w));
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
	uid_t uid = fuse_req_ctx(req)->uid;

	if (uid != 0 && uid != geteuid())
		return ERR_ACCESS;
	mount__digest_encode(mount_of(req), out);
	return buf_ok(out) ? 0 : ERR_NOMEM;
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
	} else if (strcmp(name, SUBDIR_XATTR) == 0) {
		reply_xattr(req, mount__root_path(mount_of(req), &value), &value, size);
	} else if (is_capability(name) && (mount__view_hides_privileges(mount__view()) ||
					   (size == 0 && fs_capability_known_absent(fs, ino))))
		mount__reply_err(req, ERR_NO_DATA);
	else
		reply_xattr(req, fs_getxattr(fs, ino, slice_str(name), &value), &value, size);
	buf_release(&value);
}

static bool is_trusted(const char *name)
{
	return strncmp(name, "trusted.", 8) == 0;
}

/* Only who may read them sees the names of trusted attributes. */
static void hide_names(fuse_req_t req, struct buf *names)
{
	char status[STATUS_MAX];
	bool asked = false, admin = false;
	size_t to = 0, n;

	for (size_t at = 0; at < names->len; at += n) {
		const char *name = (const char *)names->data + at;

		n = strlen(name) + 1;
		if (is_trusted(name) && !asked) {
			admin = has_capability(req, caller_status(req, status), CAP_SYS_ADMIN);
			asked = true;
		}
		if ((is_trusted(name) && !admin) ||
		    (is_capability(name) && mount__view_hides_privileges(mount__view())))
			continue;
		memmove(names->data + to, name, n);
		to += n;
	}
	buf_resize(names, to);
}

void mount__listxattr(fuse_req_t req, fuse_ino_t ino, size_t size)
{
	struct buf names = BUF_INIT;
	int err = fs_listxattr(mount__fs_of(req), ino, &names);

	if (!err)
		hide_names(req, &names);
	reply_xattr(req, err, &names, size);
	buf_release(&names);
}

void mount__removexattr(fuse_req_t req, fuse_ino_t ino, const char *name)
{
	struct fs *fs = mount__fs_of(req);
	struct mount_pages *p;
	int err;

	if (refused(req, name))
		return;
	err = fs_removexattr(fs, ino, slice_str(name));
	p = mount__pages_here(ino);
	if (p && is_capability(name))
		p->lost_privileges = true;
	/* a write that takes it away through here comes second to one whose transaction already did
	 */
	if (err == ERR_NO_DATA && is_capability(name) && fs_written_here(fs, ino))
		err = 0;
	mount__reply_err(req, err);
}
