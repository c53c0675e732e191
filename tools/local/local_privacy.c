/* The node may not be root, so it cannot ask the kernel as another user. It follows acl(5) itself.
 */
#include "tools/local/local_privacy.h"

#include <errno.h>
#include <libgen.h>
#include <linux/limits.h>
#include <linux/posix_acl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#include "base/bytes.h"
#include "base/mono_clock.h"
#include "mount/mount_row.h"
#include "mount/mount_type.h"
#include "tools/local/local_store.h"

constexpr size_t LIST_HEAD_SIZE = 4;  /* a version */
constexpr size_t LIST_ENTRY_SIZE = 8; /* tag u16, rights u16, id u32 */
constexpr uint64_t MOUNT_KNOWN_NS =
	NS_PER_S; /* a flood of calls must not keep the node in the table */

static bool is_member(const struct net_who *who, uint32_t gid)
{
	bool found = who->gid == gid;

	for (uint32_t i = 0; i < who->group_count; i++)
		found |= who->groups[i] == gid;
	return found;
}

/* Not for the owner. The group's digit of the mode is the list's mask. */
static bool list_lets_search(struct slice list, const struct stat *st, const struct net_who *who)
{
	bool in_group = false;

	for (size_t at = LIST_HEAD_SIZE; at + LIST_ENTRY_SIZE <= list.len; at += LIST_ENTRY_SIZE) {
		uint16_t tag = le16_get(list.p + at);
		uint32_t id = tag == ACL_GROUP_OBJ ? st->st_gid : le32_get(list.p + at + 4);
		bool grants = le16_get(list.p + at + 2) & ACL_EXECUTE && st->st_mode & S_IXGRP;
		bool names_group = (tag == ACL_GROUP_OBJ || tag == ACL_GROUP) && is_member(who, id);

		if ((tag == ACL_USER && id == who->uid) || (names_group && grants))
			return grants;
		in_group |= names_group;
	}
	return !in_group && st->st_mode & S_IXOTH;
}

static bool may_search(const char *dir, const struct net_who *who)
{
	static uint8_t list[XATTR_SIZE_MAX];
	struct stat st;
	ssize_t len;

	if (stat(dir, &st) != 0)
		return false;
	if (st.st_uid == who->uid)
		return st.st_mode & S_IXUSR;
	len = getxattr(dir, "system.posix_acl_access", list, sizeof(list));
	if (len < 0 && errno != ENODATA && errno != EOPNOTSUPP)
		return false;
	if (len > 0 && st.st_mode & S_IRWXG) /* Linux skips a list with mask 0 */
		return list_lets_search(slice_of(list, (size_t)len), &st, who);
	return st.st_mode & (is_member(who, st.st_gid) ? S_IXGRP : S_IXOTH);
}

/* @path is absolute, and has no links. This never touches its last name, which may be the node's
 * mount. */
static bool may_reach(const char *path, const struct net_who *who)
{
	char dir[PATH_MAX];

	for (const char *slash = path; slash; slash = strchr(slash + 1, '/')) {
		snprintf(dir, sizeof(dir), "%.*s", (int)(slash - path + 1), path);
		if (!may_search(dir, who))
			return false;
	}
	return true;
}

/* A mount of a subdirectory does not show what a file call could read. */
static void find_mount(struct local_privacy *p, const char *data)
{
	struct local_store store;
	bool is_shared = false;

	p->mount[0] = '\0';
	p->mount_until_ns = mono_clock_ns() + MOUNT_KNOWN_NS;
	if (local_store_load(&store, data, NULL) == 0) {
		for (struct mount_scan s = {0}; store.mount && mount_scan_next(&s);)
			if (strcmp(s.row.place, store.mount) == 0)
				is_shared = s.row.paxfs && s.row.allow_other &&
					    !strstr(s.row.type, MOUNT_TYPE_SUBDIR);
		if (is_shared)
			snprintf(p->mount, sizeof(p->mount), "%s", store.mount);
		local_store_release(&store);
	}
}

bool local_privacy_admits(void *privacy, const struct net_who *who)
{
	struct local_privacy *p = privacy;
	char node_dir[PATH_MAX], data[PATH_MAX];

	snprintf(node_dir, sizeof(node_dir), "%s", p->node_dir);
	if (!realpath(dirname(node_dir), data))
		return false;
	if (may_reach(data, who) && may_search(data, who))
		return true;
	if (mono_clock_ns() >= p->mount_until_ns)
		find_mount(p, data);
	return p->mount[0] && may_reach(p->mount, who);
}
