/* Writes the gid_map of a command's user namespace (README.md, "Groups of a command"). This is
 * privileged work for any user, so the request carries no argument: all comes from the kernel. */
#include <fcntl.h>
#include <linux/nsfs.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "base/err.h"
#include "mount/views/mount_views.h"

struct gid_map_job {
	struct fuse_ctx who;
	struct buf *gids;
	bool written;
};

/* A string; empty after a failure. */
static const char *read_text(int dir, const char *name, struct buf *text)
{
	int fd = openat(dir, name, O_RDONLY | O_CLOEXEC);
	char bytes[1024];
	ssize_t n = -1;

	buf_reset(text);
	while (fd >= 0 && (n = read(fd, bytes, sizeof(bytes))) > 0)
		buf_add(text, bytes, (size_t)n);
	buf_add_u8(text, 0);
	if (fd >= 0)
		close(fd);
	return n == 0 && buf_ok(text) ? proc_text(text) : "";
}

static bool owns_namespace(int process, uid_t uid)
{
	int fd = openat(process, "ns/user", O_RDONLY | O_CLOEXEC);
	uid_t owner;
	bool owns = fd >= 0 && ioctl(fd, NS_GET_OWNER_UID, &owner) == 0 && owner == uid;

	if (fd >= 0)
		close(fd);
	return owns;
}

static void add_range(struct buf *map, uint32_t first, uint32_t count)
{
	char line[40];

	buf_add(map, line, (size_t)snprintf(line, sizeof(line), "%u %u %u\n", first, first, count));
}

static int by_number(const void *a, const void *b)
{
	uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;

	return (x > y) - (x < y);
}

/* Neighbours share a line, because the kernel takes only 340 lines and one page. */
static void add_ranges(struct buf *map, uint32_t *ids, size_t count)
{
	qsort(ids, count, sizeof(*ids), by_number);
	for (size_t first = 0, last; first < count; first = last + 1) {
		for (last = first; last + 1 < count && ids[last + 1] - ids[last] <= 1;)
			last++;
		add_range(map, ids[first], ids[last] - ids[first] + 1);
	}
}

static bool lists(const struct buf *groups, uint32_t gid)
{
	for (size_t at = 0; at < groups->len; at += sizeof(gid))
		if (memcmp(groups->data + at, &gid, sizeof(gid)) == 0)
			return true;
	return false;
}

/* If the mount itself runs in a user namespace, /proc shows foreign groups as the overflow gid. The
 * process need not have the group of that number. */
static bool has_doubtful_group(const struct buf *groups, struct buf *text)
{
	uint32_t overflow;

	if (strstr(read_text(AT_FDCWD, "/proc/self/gid_map", text), " 4294967295\n"))
		return false;
	overflow = (uint32_t)strtoul(read_text(AT_FDCWD, "/proc/sys/kernel/overflowgid", text),
				     NULL, 10);
	return lists(groups, overflow) || overflow == 0;
}

/* With "deny", nobody in the namespace can drop a group that a file's mode excludes. But
 * setgid() would drop a primary group that is not also a supplementary one. */
static bool make_map(int process, const struct fuse_ctx *who, struct buf *groups, struct buf *map)
{
	struct buf text = BUF_INIT;
	struct proc_status s;
	bool ok = owns_namespace(process, who->uid) &&
		  strcmp(read_text(process, "setgroups", &text), "deny\n") == 0 &&
		  proc_parse_status(read_text(process, "status", &text), &s, groups) &&
		  s.uid == who->uid && s.gid == who->gid && !has_doubtful_group(groups, &text) &&
		  (groups->len == 0 || lists(groups, who->gid));

	buf_add(groups, &who->gid, sizeof(uint32_t));
	ok = ok && buf_ok(groups);
	if (ok)
		add_ranges(map, (void *)groups->data, groups->len / sizeof(uint32_t));
	buf_release(&text);
	return ok && buf_ok(map);
}

/* On a thread: /proc may wait for a process in exec. The directory stands for one process, even if
 * its id is used again. The map is opened before the checks, and so belongs to the namespace that
 * they see: a process cannot make a further one while its gid is unmapped. */
static void write_map(void *ctx)
{
	struct gid_map_job *j = ctx;
	char path[PROC_PATH_SIZE];
	int process = open(proc_path(path, j->who.pid, "."), O_PATH | O_CLOEXEC);
	int fd = process < 0 ? -1 : openat(process, "gid_map", O_WRONLY | O_CLOEXEC);
	struct buf map = BUF_INIT;

	j->written = fd >= 0 && make_map(process, &j->who, j->gids, &map) &&
		     write(fd, map.data, map.len) > 0;
	buf_release(&map);
	if (fd >= 0)
		close(fd);
	if (process >= 0)
		close(process);
}

int mount__gid_map_write(struct mount *mt, const struct fuse_ctx *who, struct buf *gids,
			 struct msg *m)
{
	struct gid_map_job j = {.who = *who, .gids = gids};

	if (geteuid() == 0 && mt->own_proc && who->pid > 0 && who->uid != 0)
		mount__inval_wait(mt->pools[MOUNT_POOL_PROC], write_map, &j);
	if (j.written)
		return 0;
	buf_reset(gids);
	buf_add(gids, &who->gid, sizeof(uint32_t));
	return msg_set(m, ERR_PERM, "the mount may not map the groups of this process");
}
