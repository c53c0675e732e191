#include "tools/txn/other_mounts.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/child.h"
#include "base/mem.h"
#include "mount/control_protocol.h"
#include "mount/mount_tree.h"
#include "tools/cli/cli.h"

/* A frozen mount must not stop transactions on other mounts. Silence only makes it read-only. */
constexpr uint64_t ANSWER_NS = 3 * NS_PER_S;

enum kinship {
	KIN_NONE,     /* another store, a snapshot, or another transaction */
	KIN_LIVE,     /* the live tree of our store */
	KIN_OLD,      /* one of the two mounts cannot name its store, but they share an endpoint */
	KIN_UNUSABLE, /* the same for a dead mount, or the private mount of another user */
	KIN_SILENT,
};

static enum kinship guess(const struct mount_table *t, const struct mount_row *r, int why)
{
	if (!mount_row_same_store(r, t->used))
		return KIN_NONE;
	return why == EOPNOTSUPP ? KIN_OLD : KIN_UNUSABLE;
}

/* Sources in the mount table prove nothing: fsname= replaces them, and nodes have several names. */
static enum kinship ask(const struct mount_table *t, const struct mount_row *r, const char *cluster)
{
	struct child c = {.timeout_ns = ANSWER_NS, .may_hang = true};
	struct mount_tree tree;
	int answer;

	if (!*cluster)
		return guess(t, r, EOPNOTSUPP);
	if (child_start(&c) == 0) {
		if (!mount_tree_of(r->place, &tree))
			_exit((int)guess(t, r, errno));
		_exit(tree.live && strcmp(tree.cluster, cluster) == 0 ? KIN_LIVE : KIN_NONE);
	}
	answer = c.pid > 0 ? child_wait(&c) : -1;
	return answer >= 0 && answer < KIN_SILENT ? (enum kinship)answer : KIN_SILENT;
}

/* The path of the row's root in the store; "" for the store's root. Owned; NULL: it is unknown. */
static char *path_in_store(const struct mount_row *r)
{
	char *value = mem_must_alloc(XATTR_SIZE_MAX + 1), *path = NULL;

	if (getxattr(r->place, SUBDIR_XATTR, value, XATTR_SIZE_MAX) >= 0 || errno == ENODATA)
		path = mem_must_printf("%s%s", value + strspn(value, "0123456789"),
				       strcmp(r->root, "/") == 0 ? "" : r->root);
	mem_free(value);
	return path;
}

/* True: the view has all files of that mount. */
static bool match(const struct mount_table *t, struct other_mount *o)
{
	char *ours = path_in_store(t->whole), *theirs = path_in_store(o->row);
	bool known = ours && theirs && !o->row->idmapped && !t->whole->idmapped;
	const char *in_ours = known ? path_below(theirs, ours) : NULL;
	const char *in_theirs = known && !in_ours ? path_below(ours, theirs) : NULL;
	struct stat st;

	if (in_ours || in_theirs) {
		o->place = mem_must_printf("%s%s", o->row->place, in_theirs ? in_theirs : "");
		o->root = mem_must_strdup(in_ours && *in_ours ? in_ours : "/");
		(void)stat(o->place, &st); /* until then, the kernel lacks a root's inode number */
	}
	mem_free(ours);
	mem_free(theirs);
	return in_ours != NULL;
}

static void warn(const struct other_mount *o, enum kinship kin)
{
	if (o->row->flags & ST_RDONLY || kin == KIN_UNUSABLE)
		return;
	cli_error(0, "the mount on %s is read-only in the transaction%s%s: %s", o->row->place,
		  o->place ? ", except below " : "", o->place ? o->place : "",
		  kin == KIN_LIVE ? "it has files of the same store that the view lacks"
		  : kin == KIN_OLD
			  ? "it has the same store, and an older paxfs serves one of the mounts"
			  : "it does not answer, and may have the same store");
}

void other_mounts_read(struct other_mounts *o, const struct mount_table *t, bool quiet)
{
	struct mount_tree ours;
	dev_t silent = 0;

	(void)mount_tree_of(t->whole->place, &ours);
	*o = (struct other_mounts){t, mem_must_alloc(t->count * sizeof(*o->all)), 0};
	for (const struct mount_row *r = t->rows; r < t->rows + t->count; r++) {
		struct other_mount *m = &o->all[o->count];
		enum kinship kin;

		if (!r->paxfs || r->device == t->used->device || !mount_row_is_visible(r))
			continue;
		kin = r->device == silent ? KIN_SILENT : ask(t, r, ours.cluster);
		if (kin == KIN_NONE)
			continue;
		if (kin == KIN_SILENT)
			silent = r->device;
		o->count++;
		m->row = r;
		if (!(kin == KIN_LIVE && match(t, m)) && !quiet)
			warn(m, kin);
	}
}

void other_mounts_release(struct other_mounts *o)
{
	for (size_t i = 0; i < o->count; i++) {
		mem_free(o->all[i].place);
		mem_free(o->all[i].root);
	}
	mem_free(o->all);
}

const struct other_mount *other_mounts_find(const struct other_mounts *o, const struct mount_row *r)
{
	for (size_t i = 0; i < o->count; i++)
		if (o->all[i].row == r)
			return &o->all[i];
	return NULL;
}

bool other_mounts_have(const struct other_mounts *o, dev_t device)
{
	for (size_t i = 0; i < o->count; i++)
		if (o->all[i].row->device == device)
			return true;
	return device == o->table->used->device;
}
