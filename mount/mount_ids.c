#include "mount/mount_ids.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/proc.h"
#include "mount/mount_row.h"

struct fuse_ctx mount__ids_of(const struct mount *mt, const struct fuse_in_header *h)
{
	struct fuse_ctx who = {.uid = h->uid, .gid = h->gid};
	struct proc_status s;

	/* A thread of the kernel, such as nfsd, shows as root, for whomever it works. */
	if (who.uid == FS_NO_ID && mt->own_proc &&
	    proc_status((pid_t)h->pid, &s, NULL) == PROC_SEEN && s.has_memory)
		who = (struct fuse_ctx){.uid = s.uid, .gid = s.gid};
	return who;
}

static const char *read_map(pid_t thread, const char *map, struct buf *text)
{
	(void)proc_read(thread, map, text);
	return proc_text(text);
}

/* Everybody may read the maps, but not the link to the namespace. */
bool mount__ids_are_ours(pid_t thread)
{
	struct buf ours = BUF_INIT, theirs = BUF_INIT;
	const char *map = read_map(getpid(), "uid_map", &ours);
	bool same = *map ? strcmp(map, read_map(thread, "uid_map", &theirs)) == 0
			 : access("/proc/self/uid_map", F_OK) != 0;

	buf_release(&ours);
	buf_release(&theirs);
	return same;
}

uint32_t mount__id_inside(pid_t thread, const char *map, uint32_t id)
{
	struct buf text = BUF_INIT;
	const char *line = read_map(thread, map, &text);
	uint32_t found = FS_NO_ID;

	for (char *end; found == FS_NO_ID; line = end) {
		unsigned long inside = strtoul(line, &end, 10);
		unsigned long outside = strtoul(end, &end, 10);
		unsigned long count = strtoul(end, &end, 10);

		if (count == 0)
			break;
		if (id >= outside && id - outside < count)
			found = (uint32_t)(id - outside + inside);
	}
	buf_release(&text);
	return found;
}

/* On the host, the table has the plain mount, too. */
static bool sees_only_mapped(const struct mount *mt, pid_t thread)
{
	bool has_mapped = false, has_plain = false;

	for (struct mount_scan s = {.pid = thread}; mount_scan_next(&s);) {
		has_mapped |= s.row.device == mt->device && s.row.idmapped;
		has_plain |= s.row.device == mt->device && !s.row.idmapped;
	}
	return has_mapped && !has_plain;
}

/* A container's mount has the mapping of the container's user namespace. */
struct fuse_ctx mount__ids_as_stored(const struct mount *mt, struct fuse_ctx who)
{
	struct fuse_ctx inside = who;

	if (!mt->cfg->options->idmap || !mt->own_proc || mount__ids_are_ours(who.pid) ||
	    !sees_only_mapped(mt, who.pid))
		return who;
	inside.uid = mount__id_inside(who.pid, "uid_map", who.uid);
	inside.gid = mount__id_inside(who.pid, "gid_map", who.gid);
	return inside.uid == FS_NO_ID || inside.gid == FS_NO_ID ? who : inside;
}
