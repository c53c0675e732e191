#include "tools/commands/snapshots/omissions.h"

#include "tools/cli/cli.h"
#include "tools/output/json_out.h"

#define LISTED_MAX	1000u /* in JSON, which stays in memory */
#define SHOWN_HEAD	200   /* bytes of a long path */
#define SHOWN_TAIL	60

static const struct {
	const char *name, *text;
} reasons[] = {
	[FS_TREE_TOO_DEEP] = {"too_deep", "a directory whose path exceeds 16 KiB"},
	[FS_TREE_BAD_NAME] = {"invalid_name", "an invalid name (run paxfs fsck)"},
	[FS_TREE_BAD_INODE] = {"invalid_inode", "a name without a valid inode (run paxfs fsck)"},
	[FS_TREE_XATTRS] = {"xattrs", "extended attributes that are invalid or exceed 16 MiB"},
};

void omissions_add(struct omissions *all, const char *path, enum fs_tree_flaw why)
{
	size_t len = strlen(path);
	json_t *o;

	if (len > SHOWN_HEAD + SHOWN_TAIL)
		cli_error(0, "the backup omits %s: %.*s...%s", reasons[why].text, SHOWN_HEAD, path,
			  path + len - SHOWN_TAIL);
	else
		cli_error(0, "the backup omits %s: %s", reasons[why].text, len ? path : ".");
	if (++all->count > LISTED_MAX)
		return;
	if (!all->list)
		all->list = json_array();
	o = json_pack("{ss}", "reason", reasons[why].name);
	json_put_text(o, "path", len ? path : ".");
	json_array_append_new(all->list, o);
}

json_t *omissions_json(const struct omissions *all, json_t *o)
{
	json_object_set_new(o, "omitted", all->list ? json_incref(all->list) : json_array());
	return o;
}

int omissions_conclude(const struct omissions *all, const struct backup_file *f, int rc)
{
	rc = cli_flush(rc);
	if (all->count == 0)
		return rc;
	return cli_error(rc ? rc : EXIT_INCOMPLETE, "%s is incomplete: %llu omission%s%s",
			 strcmp(f->name, "-") ? f->name : "the backup",
			 (unsigned long long)all->count, all->count == 1 ? "" : "s",
			 f->head.base ? "; an earlier backup may have the omitted files" : "");
}

void omissions_release(struct omissions *all)
{
	json_decref(all->list);
}

void omissions_tell_stripped(uint64_t count)
{
	if (count > 0)
		cli_error(0,
			  "warning: restored %llu %s without set-id bits, capabilities and device "
			  "numbers, because a confined key may have written %s",
			  (unsigned long long)count, count == 1 ? "file" : "files",
			  count == 1 ? "it" : "them");
}
