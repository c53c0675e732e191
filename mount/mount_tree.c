#include "mount/mount_tree.h"

#include <errno.h>
#include <limits.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "kv/kv.h"
#include "mount/control_protocol.h"

bool mount_tree_of(const char *path, struct mount_tree *out)
{
	char value[64] = "", word[8];

	*out = (struct mount_tree){.live = false};
	if (getxattr(path, TREE_XATTR, value, sizeof(value) - 1) < 0)
		return false;
	errno = EPROTO;
	if (sscanf(value, "%32s %7s", out->cluster, word) != 2)
		return false;
	out->live = strcmp(word, TREE_LIVE) == 0;
	out->txn = strcmp(word, TREE_TXN) == 0;
	return true;
}

bool mount_row_shows_view(const struct mount_row *r)
{
	int n = 0;

	(void)sscanf(r->root, "/%*[^/]/" CONTROL_VIEWS "/%*[0-9]/" CONTROL_VIEW_ROOT "%n", &n);
	return r->paxfs && n > 0 && (r->root[n] == '/' || !r->root[n]);
}

/* A view that somebody has bound to another place leaves the live tree in reach, by intent. */
static bool covers_mount(const struct mount_row *r)
{
	bool covers = false;

	for (struct mount_scan s = {0}; mount_scan_next(&s);)
		covers |=
			s.row.id == r->parent && s.row.paxfs && strcmp(s.row.place, r->place) == 0;
	return covers;
}

/* Only paths that look like a view are asked, so a process outside transactions touches no mount.
 */
bool mount_tree_in_transaction(const uint8_t *cluster, const char *endpoints)
{
	const struct mount_row store = {.source = endpoints};
	char id[sizeof(((struct mount_tree *)NULL)->cluster)], cwd[PATH_MAX];
	struct mount_tree tree;
	bool inside;

	cluster_id_text(cluster, id);
	inside = getcwd(cwd, sizeof(cwd)) && strstr(cwd, "/" CONTROL_VIEWS "/") &&
		 mount_tree_of(".", &tree) && tree.txn && strcmp(tree.cluster, id) == 0;
	for (struct mount_scan s = {0}; mount_scan_next(&s);) {
		if (inside || !mount_row_shows_view(&s.row) || !covers_mount(&s.row))
			continue;
		inside = mount_tree_of(s.row.place, &tree)
				 ? tree.txn && strcmp(tree.cluster, id) == 0
				 : mount_row_same_store(&s.row, &store);
	}
	return inside;
}
