#include "tools/commands/snapshots/backup_paths.h"

#include <sys/stat.h>

#include "base/address_list.h"
#include "base/err.h"
#include "base/mem.h"

/* Moves *@dir along @key. If only the last part is missing, or is no directory (ERR_NOT_DIR),
 * sets *@name to it. Follows no symlink: any user may have planted one. */
static int find_directory(struct fs *fs, const char *key, fs_ino *dir, struct slice *name,
			  struct msg *m)
{
	struct fs_attr a = {.ino = *dir, .mode = S_IFDIR};
	const char *at = key + strspn(key, "/");
	int err = 0;

	while (!err && *at) {
		struct slice part = slice_of(at, strcspn(at, "/"));
		struct fs_attr below = a;

		at += part.len + strspn(at + part.len, "/");
		if (!slice_eq(part, slice_str(".")))
			err = fs_lookup(fs, a.ino, part, &below);
		if (!*at && (err == ERR_NOT_FOUND || (!err && !S_ISDIR(below.mode)))) {
			*dir = a.ino;
			*name = part;
			if (err)
				return 0;
		}
		if (!err && !S_ISDIR(below.mode))
			return msg_set(m, ERR_NOT_DIR, "%s: %.*s is %s", key, (int)part.len, part.p,
				       S_ISLNK(below.mode) ? "a symbolic link" : "not a directory");
		a = below;
	}
	if (err == ERR_NOT_FOUND)
		return msg_set(m, err, "%s: its parent does not exist in the store", key);
	if (err)
		return msg_set(m, err, "%s: %s", key, err_text(err));
	*dir = a.ino;
	return 0;
}

/* The directory of a mount with -o subdir may have had another name in the snapshot. */
int backup_find_top(const struct mounted_path *p, struct backup_job *j, struct msg *m)
{
	struct slice missing = {0};
	struct fs_attr root;
	int err = fs_getattr(j->fs, p->top, &root);

	j->top = p->top;
	if (err)
		msg_set(m, err, "%s: %s", p->typed, err_text(err));
	else
		err = find_directory(j->fs, p->key + p->top_len, &j->top, &missing, m);
	if (err == ERR_STALE || (!err && missing.len > 0))
		return msg_set(m, err ? err : ERR_NOT_FOUND, "%s: no such directory", p->typed);
	return err;
}

struct contents {
	bool used;
	struct msg markers;
};

static bool note_entry(void *ctx, const struct fs_dirent *d)
{
	struct contents *c = ctx;

	c->used |= !slice_eq(d->name, slice_str(".")) && !slice_eq(d->name, slice_str(".."));
	backup_explain_marker(d->name, &c->markers);
	return !c->markers.text[0];
}

/* ERR_NOT_FOUND: @dir lacks the marker of @s. Sets s->resumed. */
static int find_marker(struct fs *fs, fs_ino dir, struct backup_selection *s)
{
	struct fs_attr a;
	int err = fs_lookup(fs, dir, slice_str(s->marker), &a);

	s->resumed = !err && a.uid == 0;
	return !err && !s->resumed ? ERR_NOT_FOUND : err;
}

int backup_find_target(struct fs *fs, const char *into, struct backup_selection *s, fs_ino *dir,
		       struct slice *name, struct msg *m)
{
	struct contents c = {0};
	int err = find_directory(fs, into, dir, name, m);

	backup_name_marker(s, s->is_dir ? slice_str("") : *name);
	if (!s->is_dir && err == ERR_NOT_DIR && name->len > 0 && find_marker(fs, *dir, s) == 0)
		return 0;
	if (!s->is_dir && (err == ERR_NOT_DIR || (!err && name->len == 0))) {
		if (!err)
			msg_set(m, 0, "%s is a directory", into);
		msg_add(m, "; name a new file with --into");
		return ERR_EXISTS;
	}
	if (err == ERR_NOT_FOUND)
		msg_add(m, "; restore or make it first, or name another place with --into");
	if (err || name->len > 0)
		return err;
	err = find_marker(fs, *dir, s);
	if (err == ERR_NOT_FOUND)
		err = fs_readdir(fs, *dir, 0, false, note_entry, &c);
	if (err)
		return msg_set(m, err, "%s: %s", into, err_text(err));
	if (!c.used)
		return 0;
	return msg_set(m, ERR_NOT_EMPTY, "%s is not empty: name a new directory with --into%s",
		       strcmp(into, "/") ? into : "the store", c.markers.text);
}

int backup_check_outside(const struct cli_session *s, const char *dir)
{
	struct mounted_path p = {0};
	int rc = mounted_resolve(dir, MOUNTED_FOLLOW, &p);
	char *source = address_list_with_ports(p.source ? p.source : "");

	if (rc == CLI_OK && address_list_overlaps(source, s->keyring->addresses))
		rc = cli_error(CLI_FAILED, "%s lies in the store itself: choose another disk", dir);
	mem_free(source);
	mounted_release(&p);
	return rc;
}
