/* The system calls of each kind. The same code runs on the disk and on the mounts. */
#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mount.h>
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/random.h"
#include "tests/system/programs/differ.h"

#define FIRST_ID    61000u
#define MANY_GROUPS 1000
#define UNUSED	    __attribute__((unused))
#define CALL(name)                                                                                 \
	static long run_##name(struct world *w, const struct call *c, struct answer *a UNUSED)
#define SLOT (&w->slots[c->side][c->from.slot])
#define FROM (SLOT->fd)
#define TO   (w->slots[c->side][c->to.slot].fd)
#define PATH path_below(FROM, c->from.path, (char[PATH_SIZE]){0})

static const char *const xattr_names[] = {"system.posix_acl_access", "system.posix_acl_default",
					  "user.a", "trusted.a", "security.capability"};

unsigned id_of(unsigned user)
{
	return user ? FIRST_ID + user : 0;
}

/* Raw calls change only this thread. Users 2 and 3 are in the group of user 1; with @many, that is
 * the last of many groups. */
static void become(int user, bool many)
{
	gid_t groups[MANY_GROUPS];
	int count = many ? MANY_GROUPS : user >= 2;

	for (int i = 0; i < count; i++)
		groups[i] = id_of(1) - i;
	MUST(syscall(SYS_setresuid, 0, 0, 0) == 0 && syscall(SYS_setgroups, count, groups) == 0);
	MUST(syscall(SYS_setresgid, id_of(user), id_of(user), 0) == 0);
	MUST(syscall(SYS_setresuid, id_of(user), id_of(user), 0) == 0);
}

const char *path_below(int fd, const char *path, char out[PATH_SIZE])
{
	MUST(snprintf(out, PATH_SIZE, "/proc/self/fd/%d%s%s", fd, *path ? "/" : "", path) <
	     PATH_SIZE);
	return out;
}

static char *fill(char *bytes, size_t len, uint64_t salt)
{
	for (size_t at = 0; at < len; at += sizeof(salt)) {
		uint64_t word = splitmix64(&salt);

		memcpy(bytes + at, &word, len - at < sizeof(word) ? len - at : sizeof(word));
	}
	return bytes;
}

/* ---- descriptors ---- */

static void unmap(struct slot *s)
{
	MUST(!s->map || munmap(s->map, BYTES_MAX) == 0);
	s->map = NULL;
}

void slot_close(struct slot *s)
{
	unmap(s);
	MUST(s->fd < 0 || close(s->fd) == 0);
	*s = (struct slot){.fd = -1};
}

/* paxfs allows any alignment with O_DIRECT, and ext4 only without it. */
static void allow_any_alignment(int fd)
{
	int flags = fcntl(fd, F_GETFL);
	struct statfs fs;

	if (flags & O_DIRECT && fstatfs(fd, &fs) == 0 && fs.f_type == EXT4_SUPER_MAGIC)
		MUST(fcntl(fd, F_SETFL, flags & ~O_DIRECT) == 0);
}

static long keep(struct world *w, const struct call *c, int fd)
{
	struct slot *s = &w->slots[c->side][c->to.slot];
	struct statx st;

	if (fd < 0)
		return -1;
	MUST(statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_INO, &st) == 0);
	allow_any_alignment(fd);
	slot_close(s);
	*s = (struct slot){.fd = fd, .ino = st.stx_ino};
	return 0;
}

CALL(open)
{
	return keep(w, c, openat(FROM, *c->from.path ? c->from.path : PATH, c->flags, c->mode));
}
#define run_opath   run_open
#define run_tmpfile run_open

/* A bind mount without a mount point ends with its descriptor. */
CALL(bind)
{
	return keep(w, c, open_tree(FROM, c->from.path, OPEN_TREE_CLONE));
}

CALL(close)
{
	slot_close(SLOT);
	return 0;
}

CALL(setfl)
{
	if (fcntl(FROM, F_SETFL, c->flags) != 0)
		return -1;
	allow_any_alignment(FROM);
	return 0;
}

CALL(fsync)
{
	return fsync(FROM);
}

CALL(flock)
{
	return flock(FROM, c->flags | LOCK_NB);
}

CALL(lock)
{
	struct flock range = {
		.l_type = (short)c->flags, .l_start = c->from.offset, .l_len = (off_t)c->len};

	return fcntl(FROM, F_OFD_SETLK, &range);
}

/* ---- names ---- */

CALL(mkdir)
{
	return mkdirat(FROM, c->from.path, c->mode);
}

CALL(mknod)
{
	return mknodat(FROM, c->from.path, c->flags | c->mode, 0);
}

CALL(symlink)
{
	return symlinkat(c->to.path, FROM, c->from.path);
}

CALL(link)
{
	return linkat(AT_FDCWD, PATH, TO, c->to.path, *c->from.path ? 0 : AT_SYMLINK_FOLLOW);
}

CALL(unlink)
{
	return unlinkat(FROM, c->from.path, 0);
}

CALL(rmdir)
{
	return unlinkat(FROM, c->from.path, AT_REMOVEDIR);
}

CALL(rename)
{
	return renameat2(FROM, c->from.path, TO, c->to.path, c->flags);
}

CALL(list)
{
	return look_list(FROM, a);
}

CALL(tree)
{
	return look_tree(w, FROM, ".", a);
}

/* ---- attributes ---- */

CALL(stat)
{
	return look_stat(w, FROM, c->from.path, c->flags, a);
}

CALL(parent)
{
	return look_stat(w, FROM, "..", 0, a);
}

CALL(access)
{
	return access(PATH, c->flags);
}

CALL(chmod)
{
	return chmod(PATH, c->mode);
}

CALL(chown)
{
	unsigned user = c->salt % (2 * USERS), group = c->salt / (2 * USERS) % (USERS + 1);

	return fchownat(FROM, c->from.path, user < USERS ? id_of(user) : (uid_t)-1,
			group < USERS ? id_of(group) : (gid_t)-1, c->flags | AT_EMPTY_PATH);
}

CALL(utimens)
{
	struct timespec t = {c->salt % OLD_TIME_S, c->salt % 8 ? c->salt / 8 : UTIME_NOW};

	return utimensat(FROM, c->from.path, (struct timespec[]){t, t}, c->flags | AT_EMPTY_PATH);
}

CALL(setacl)
{
	struct {
		struct posix_acl_xattr_header head;
		struct posix_acl_xattr_entry entries[6];
	} acl = {{POSIX_ACL_XATTR_VERSION},
		 {{ACL_USER_OBJ, c->mode >> 6 & 7, 0},
		  {ACL_USER, c->salt & 7, id_of((c->salt >> 3) % USERS)},
		  {ACL_GROUP_OBJ, c->salt >> 6 & 7, 0},
		  {ACL_GROUP, c->salt >> 9 & 7, id_of((c->salt >> 12) % USERS)},
		  {ACL_MASK, c->mode >> 3 & 7, 0},
		  {ACL_OTHER, c->mode & 7, 0}}};

	return setxattr(PATH, xattr_names[c->flags], &acl, sizeof(acl), 0);
}

CALL(setxattr)
{
	const uint32_t capability[5] = {0x02000000, c->salt & 0xff}; /* of revision 2 */

	return setxattr(PATH, xattr_names[2 + c->salt % 3], capability, sizeof(capability),
			c->flags);
}

CALL(rmxattr)
{
	return removexattr(PATH, xattr_names[c->salt % COUNT(xattr_names)]);
}

CALL(xattrs)
{
	return look_xattrs(PATH, a);
}

/* ---- data ---- */

static struct iovec *cut(const struct call *c, char *bytes, struct iovec *pieces)
{
	for (int i = 0; i < c->pieces; i++) {
		size_t from = c->len * i / c->pieces, to = c->len * (i + 1) / c->pieces;

		pieces[i] = (struct iovec){bytes + from, to - from};
	}
	return pieces;
}

CALL(read)
{
	struct iovec pieces[PIECES_MAX];
	long got = preadv2(FROM, cut(c, a->bytes, pieces), c->pieces, c->from.offset, 0);

	a->len = got > 0 ? got : 0;
	return got;
}

CALL(write)
{
	struct iovec pieces[PIECES_MAX];

	cut(c, fill(a->bytes, c->len, c->salt), pieces);
	if (c->from.offset < 0 && c->flags == 0)
		return writev(FROM, pieces, c->pieces);
	return pwritev2(FROM, pieces, c->pieces, c->from.offset, c->flags);
}
#define run_append run_write

CALL(truncate)
{
	return *c->from.path ? truncate(PATH, c->from.offset) : ftruncate(FROM, c->from.offset);
}

CALL(seek)
{
	return lseek(FROM, c->from.offset, c->flags);
}

/* File systems may differ in their holes, but not in the copy that `tar -S` makes by them. */
CALL(sparse)
{
	struct stat st;
	off_t data, hole = 0;

	if (read(FROM, a->bytes, 0) != 0 || fstat(FROM, &st) != 0)
		return -1;
	a->len = st.st_size < BYTES_MAX ? st.st_size : BYTES_MAX;
	memset(a->bytes, 0, a->len);
	while (st.st_blocks > 0 && (data = lseek(FROM, hole, SEEK_DATA)) >= 0 && data < BYTES_MAX) {
		MUST(data >= hole);
		hole = lseek(FROM, data, SEEK_HOLE);
		MUST(hole > data && hole <= st.st_size);
		if (pread(FROM, a->bytes + data, (hole < BYTES_MAX ? hole : BYTES_MAX) - data,
			  data) < 0)
			return -1;
	}
	return lseek(FROM, 0, SEEK_SET);
}

CALL(fallocate)
{
	return fallocate(FROM, c->flags, c->from.offset, (off_t)c->len);
}

CALL(copy)
{
	off_t from = c->from.offset, to = c->to.offset;

	return copy_file_range(FROM, &from, TO, &to, c->len, 0);
}

CALL(sendfile)
{
	off_t from = c->from.offset;

	return sendfile(TO, FROM, &from, c->len);
}

static char *map_of(struct slot *s, bool writes)
{
	int prot = writes || (fcntl(s->fd, F_GETFL) & O_ACCMODE) == O_RDWR ? PROT_WRITE : 0;
	char *map = s->map ? s->map : mmap(NULL, BYTES_MAX, PROT_READ | prot, MAP_SHARED, s->fd, 0);

	if (map == MAP_FAILED)
		return NULL;
	s->map = map;
	return mprotect(map, BYTES_MAX, PROT_READ | prot) == 0 ? map : NULL;
}

CALL(load)
{
	const char *map = map_of(SLOT, false);

	if (!map)
		return -1;
	memcpy(a->bytes, map + c->from.offset, c->len);
	a->len = c->len;
	return 0;
}

CALL(store)
{
	char *map = map_of(SLOT, true);

	if (!map)
		return -1;
	fill(map + c->from.offset, c->len, c->salt);
	w->hides_file_times = true; /* POSIX leaves open when a store changes them */
	return 0;
}

CALL(unmap)
{
	unmap(SLOT);
	return 0;
}

#define KIND_INFO(constant, name, weight, traits) {#name, weight, traits, run_##name},
const struct kind_info kinds[KIND_COUNT] = {KINDS(KIND_INFO)};

void call_run(struct world *w, const struct call *c, struct answer *a)
{
	a->len = 0;
	a->is_text = false;
	if (c->user)
		become(c->user, c->user == 3 && (c->kind == SETACL || c->kind == WRITE));
	a->value = kinds[c->kind].run(w, c, a);
	if (a->value < 0)
		a->value = -errno;
	if (c->user)
		become(0, false);
}
