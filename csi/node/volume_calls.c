#include "csi/node/volume_calls.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdio.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/env.h"
#include "base/err.h"
#include "base/u64.h"
#include "csi/csi_command.h"
#include "csi/mounts/staged.h"
#include "csi/node/fs_group.h"
#include "csi/node/volume_request.h"
#include "mount/mount_refusal.h"
#include "mount/mount_row.h"
#include "mount/mount_type.h"

#define STORE_TIMEOUT_S 15 /* outlasts an election, and soon gives the pod an event */
#define FLUSH_TIMEOUT_S 30 /* kubelet then calls again */

/* ERR_IO tells kubelet that the call may have had an effect, which kubelet must undo later. */
static int failed(struct grpc_call *call, const char *verb, const char *path)
{
	return msg_set(&call->error, ERR_IO, "cannot %s %s: %s", verb, path, strerror(errno));
}

/* Each volume has a byte of one file. Unlike flock(), such a lock does not pass to a mount's process.
 * Returns the descriptor that holds it. */
static int lock_volume(struct grpc_call *call, ProtobufCBinaryData handle)
{
	const struct csi_config *c = call->context;
	struct flock byte = {.l_type = F_WRLCK, .l_len = 1};
	char path[PATH_MAX];
	int fd, err;

	byte.l_start = crc32c(0, handle.data, handle.len) >> 1;
	snprintf(path, sizeof(path), "%s/volumes.lock", c->state_dir);
	fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
	if (fd < 0)
		return failed(call, "open", path);
	call->awaited = "an earlier call for this volume";
	if (fcntl(fd, F_SETLKW, &byte) == 0) {
		call->awaited = "the volume's mount: run `paxfs health`";
		return fd;
	}
	err = failed(call, "lock", path);
	close(fd);
	return err;
}

/* The command also explains an unusable key file, which a mount reports only in the log. */
static int reach_store(struct grpc_call *call)
{
	char timeout[16];
	const char *args[] = {"where", "--timeout", timeout, "/", NULL};

	snprintf(timeout, sizeof(timeout), "%u", grpc_timeout_s(call, STORE_TIMEOUT_S));
	return csi_command(call->context, args, 0, &call->error) ? ERR_IO : 0;
}

static int stage(struct grpc_call *call, const struct volume_request *r)
{
	int err;

	if (staged_check(r->staging, r->handle, NULL) == ERR_NOT_FOUND && reach_store(call))
		return ERR_IO;
	if (mkdir(r->staging, 0750) != 0 && errno != EEXIST)
		return failed(call, "create", r->staging);
	err = staged_start(r->staging, r->handle, r->options,
			   grpc_timeout_s(call, STORE_TIMEOUT_S) * NS_PER_S, &call->error);
	if (err == ERR_EXISTS && staged_check(r->staging, r->handle, NULL) == ERR_NOT_FOUND)
		return ERR_CONDITION; /* another mount owns the volume */
	if (err == ERR_EXISTS)
		return msg_wrap(&call->error, err, "the pods of one node need the same mount options");
	/* A host name or a key file may be missing, too. */
	if ((err == ERR_NOT_FOUND || err == ERR_NOT_DIR) && strstr(call->error.text, MOUNT_NO_SUBDIR))
		return ERR_NOT_FOUND;
	return err ? ERR_IO : 0;
}

int volume_call_stage(struct grpc_call *call)
{
	const Csi__StageRequest *q = call->request;
	struct volume_request r;
	int err = volume_request_parse(q->volume_id, q->staging_target_path, q->volume_capability, &r,
				       &call->error);
	int lock = err ? err : lock_volume(call, q->volume_id);

	if (lock < 0)
		return lock;
	err = stage(call, &r);
	close(lock);
	return err;
}

/* Asks only the kernel. */
static bool is_mount_root(int dir, const char *path, struct statx *sx)
{
	return statx(dir, path, AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW | AT_STATX_DONT_SYNC, 0, sx) == 0 &&
	       (sx->stx_attributes & STATX_ATTR_MOUNT_ROOT);
}

static int prepare_root(struct grpc_call *call, const struct volume_request *r, int root,
			const char *target, bool writes)
{
	struct statx sx;
	bool seen = statx(root, "", AT_EMPTY_PATH | AT_STATX_FORCE_SYNC, STATX_NLINK, &sx) == 0;

	if (seen ? sx.stx_nlink == 0 : errno == ENOENT || errno == ESTALE)
		return msg_set(&call->error, ERR_NOT_FOUND, "%s was deleted", r->handle);
	if (!seen)
		return failed(call, "read", "the volume's root");
	if (!writes || r->group == VOLUME_NO_GROUP)
		return 0;
	call->awaited = "the volume's files to get the new fsGroup; the next call goes on";
	errno = fs_group_apply(root, r, target);
	return errno ? failed(call, "apply fsGroup to", r->handle) : 0;
}

/* The last two names. A link or a bind mount above them may give a directory several paths. */
static const char *tail_of(const char *path)
{
	const char *at = path + strlen(path);

	for (int slashes = 0; at > path && slashes < 2;)
		slashes += *--at == '/';
	return at;
}

static int check_only_pod(struct grpc_call *call, const struct volume_request *r, dev_t device)
{
	struct mount_scan s = {0};
	int err = 0;

	if (r->mode != CSI__ACCESS_MODE__MODE__SINGLE_NODE_SINGLE_WRITER &&
	    r->mode != CSI__ACCESS_MODE__MODE__SINGLE_NODE_WRITER &&
	    r->mode != CSI__ACCESS_MODE__MODE__SINGLE_NODE_READER_ONLY)
		return 0;
	while (mount_scan_next(&s))
		if (s.row.device == device && strcmp(tail_of(s.row.place), tail_of(r->staging)) != 0)
			err = msg_set(&call->error, ERR_CONDITION,
				      "the access mode allows one pod, which has the volume on %s",
				      s.row.place);
	errno = s.error;
	return s.error ? failed(call, "read", "the mount table") : err;
}

/* @tree is a copy of the staged mount that is attached nowhere yet. What the checks see is thus what the
 * pod gets. A later remount would not make it read-only in kubelet's mount namespace. */
static int attach(struct grpc_call *call, const struct volume_request *r, int tree, const char *target)
{
	struct mount_attr attr = {.attr_set = r->read_only ? MOUNT_ATTR_RDONLY : 0};
	struct statfs source_fs, target_fs;
	struct statx source, present;
	int err;

	if (mount_setattr(tree, "", AT_EMPTY_PATH, &attr, sizeof(attr)) != 0 ||
	    fstatfs(tree, &source_fs) != 0 || !is_mount_root(tree, "", &source))
		return failed(call, "bind", r->staging);
	if (source_fs.f_type != FUSE_SUPER_MAGIC)
		return msg_set(&call->error, ERR_IO, "the mount on %s has ended", r->staging);
	if (is_mount_root(AT_FDCWD, target, &present)) {
		if (statfs(target, &target_fs) == 0) {
			if (present.stx_dev_major == source.stx_dev_major &&
			    present.stx_dev_minor == source.stx_dev_minor &&
			    !((source_fs.f_flags ^ target_fs.f_flags) & ST_RDONLY))
				return 0;
			return msg_set(&call->error, ERR_EXISTS, "%s has a different mount", target);
		}
		if (!mount_errno_is_death(errno))
			return failed(call, "examine", target);
	}
	err = check_only_pod(call, r, makedev(source.stx_dev_major, source.stx_dev_minor));
	/* A mount answers for its root even without the store. A new pod would start, and then hang. */
	if (!err)
		err = reach_store(call);
	if (!err)
		err = prepare_root(call, r, tree, target, !(source_fs.f_flags & ST_RDONLY));
	if (!err)
		err = staged_detach(target, &call->error);
	if (!err && mkdir(target, 0) != 0 && errno != EEXIST)
		err = failed(call, "create", target);
	if (!err && move_mount(tree, "", AT_FDCWD, target, MOVE_MOUNT_F_EMPTY_PATH) != 0)
		err = failed(call, "mount on", target);
	return err;
}

/* A mount that has lost the volume refuses even a change without effect. Its pods keep it, and a new
 * pod needs a new mount. */
static int detach_former_owner(struct grpc_call *call, const struct volume_request *r)
{
	if (!r->exclusive || staged_check(r->staging, r->handle, NULL) != 0)
		return 0;
	if (reach_store(call))
		return ERR_IO;
	if (removexattr(r->staging, "trusted.paxfs.absent") == 0 || errno != EROFS)
		return 0;
	return staged_detach(r->staging, &call->error);
}

static int publish(struct grpc_call *call, const struct volume_request *r, const char *target)
{
	struct statx sx;
	bool is_new = !is_mount_root(AT_FDCWD, target, &sx);
	int tree, err = is_new ? detach_former_owner(call, r) : 0;

	if (!err)
		err = stage(call, r);
	if (err == ERR_EXISTS && is_new)
		return ERR_CONDITION;
	if (err)
		return err;
	tree = open_tree(AT_FDCWD, r->staging, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
	if (tree < 0)
		return failed(call, "bind", r->staging);
	err = attach(call, r, tree, target);
	close(tree);
	return err;
}

int volume_call_publish(struct grpc_call *call)
{
	const Csi__PublishRequest *q = call->request;
	struct msg *m = &call->error;
	struct volume_request r;
	char target[PATH_MAX];
	int lock, err;

	if (volume_request_path(q->target_path, "target path", target, m))
		return ERR_USAGE;
	if (q->volume_id.len && q->volume_capability && !q->staging_target_path.len)
		return msg_set(m, ERR_CONDITION, "the request names no staging path");
	err = volume_request_parse(q->volume_id, q->staging_target_path, q->volume_capability, &r, m);
	if (err)
		return err;
	r.read_only = q->readonly;
	lock = lock_volume(call, q->volume_id);
	if (lock < 0)
		return lock;
	err = publish(call, &r, target);
	close(lock);
	return err;
}

/* Any handle will do: a pod must be able to end although staging has refused its volume. */
static int parse_path(struct grpc_call *call, char path[PATH_MAX])
{
	const Csi__PathRequest *q = call->request;
	int err = volume_request_path(q->path, "mount point", path, &call->error);

	if (!err && (!q->volume_id.len || !path[1]))
		err = msg_set(&call->error, ERR_USAGE, "the request names no volume");
	return err;
}

/* As staged_check_bound(). */
static int find_volume(const struct grpc_call *call, const char *path)
{
	const Csi__PathRequest *q = call->request;
	char handle[PATH_MAX];
	bool plain = volume_request_path(q->volume_id, "volume handle", handle, NULL) == 0;

	return staged_check_bound(path, plain ? handle : "");
}

static int misplaced(struct grpc_call *call, const char *path)
{
	return msg_set(&call->error, ERR_NOT_FOUND, "the mount on %s is not of this volume", path);
}

static int undo(struct grpc_call *call, int (*step)(struct grpc_call *call, const char *path))
{
	const Csi__PathRequest *q = call->request;
	char path[PATH_MAX];
	int err = parse_path(call, path);
	int lock = err ? err : lock_volume(call, q->volume_id);

	if (lock < 0)
		return lock;
	err = step(call, path);
	close(lock);
	return err;
}

static int unpublish(struct grpc_call *call, const char *path)
{
	int err = find_volume(call, path) == ERR_EXISTS ? misplaced(call, path)
							: staged_detach(path, &call->error);

	if (!err && rmdir(path) != 0 && errno != ENOENT)
		err = failed(call, "remove", path);
	return err;
}

static int unstage(struct grpc_call *call, const char *path)
{
	uint64_t timeout_ns = grpc_timeout_s(call, FLUSH_TIMEOUT_S) * NS_PER_S;

	if (find_volume(call, path) == ERR_EXISTS) /* so this volume is not staged there */
		return 0;
	return staged_end(path, timeout_ns, &call->error) ? ERR_IO : 0;
}

int volume_call_unpublish(struct grpc_call *call)
{
	return undo(call, unpublish);
}

int volume_call_unstage(struct grpc_call *call)
{
	return undo(call, unstage);
}

static Csi__Usage usage_of(Csi__Usage__Unit unit, uint64_t total, uint64_t unused, uint64_t available)
{
	Csi__Usage u = CSI__USAGE__INIT;

	u.unit = unit;
	u.total = (int64_t)u64_min(total, INT64_MAX);
	u.used = (int64_t)(total - unused);
	u.available = (int64_t)u64_min(available, INT64_MAX);
	return u;
}

int volume_call_stats(struct grpc_call *call)
{
	const Csi__PathRequest *q = call->request;
	Csi__Condition condition = CSI__CONDITION__INIT;
	Csi__Stats stats = CSI__STATS__INIT;
	Csi__Usage bytes, inodes, *usage[] = {&bytes, &inodes};
	struct msg text = {"the volume is mounted"};
	struct statvfs v = {0};
	char path[PATH_MAX];
	struct statx sx;
	int found;

	if (parse_path(call, path))
		return q->volume_id.len && q->path.len ? ERR_NOT_FOUND : ERR_USAGE;
	if (!is_mount_root(AT_FDCWD, path, &sx))
		return msg_set(&call->error, ERR_NOT_FOUND, "nothing is mounted on %s", path);
	found = find_volume(call, path);
	call->awaited = "the volume's mount";
	condition.abnormal = found != ERR_EXISTS && statvfs(path, &v) != 0;
	if (found != 0 && !condition.abnormal) /* a dead mount has no record */
		return misplaced(call, path);
	if (condition.abnormal)
		msg_set(&text, 0, "the volume's mount has failed: %s",
			mount_errno_is_death(errno) ? "restart the pod" : strerror(errno));
	condition.message = text.text;
	bytes = usage_of(CSI__USAGE__UNIT__BYTES, v.f_blocks * v.f_frsize, v.f_bfree * v.f_frsize,
			 v.f_bavail * v.f_frsize);
	inodes = usage_of(CSI__USAGE__UNIT__INODES, v.f_files, v.f_ffree, v.f_favail);
	stats.n_usage = 2; /* even zeros: kubelet drops a reply without figures */
	stats.usage = usage;
	stats.volume_condition = &condition;
	return grpc_reply(call, &stats.base);
}
