/* `paxfs backup --list`. It reads only manifests, one at a time, and prints as it reads. */
#include <dirent.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <sys/stat.h>
#include <uthash.h>

#include "base/err.h"
#include "base/mem.h"
#include "tools/commands/snapshots/backup_report.h"
#include "tools/commands/snapshots/cmd_backup.h"
#include "tools/output/screen.h"

struct linked { /* the attributes that a manifest has only at a file's first name */
	fs_ino ino;
	uint64_t size;
	int64_t mtime_ns;
	uint32_t uid, gid;
	UT_hash_handle hh;
};

struct lister {
	struct backup_args *a;
	struct linked *linked;
	bool has_heading; /* of the present archive */
	bool found;
	int rc;
};

static int join_names(struct lister *l, struct fs_attr *a)
{
	struct linked *k;

	HASH_FIND(hh, l->linked, &a->ino, sizeof(a->ino), k);
	if (k) {
		a->size = k->size;
		a->mtime_ns = k->mtime_ns;
		a->uid = k->uid;
		a->gid = k->gid;
	} else if (a->nlink > 1 && !S_ISDIR(a->mode)) {
		k = mem_try_alloc(sizeof(*k));
		if (!k)
			return ERR_NOMEM;
		*k = (struct linked){a->ino, a->size, a->mtime_ns, a->uid, a->gid, {0}};
		HASH_ADD(hh, l->linked, ino, sizeof(k->ino), k);
	}
	return 0;
}

static const char *type_name(uint32_t mode)
{
	static const char *const names[IFTODT(S_IFMT) + 1] = {
		[DT_REG] = "file",  [DT_DIR] = "directory", [DT_LNK] = "symlink",
		[DT_FIFO] = "fifo", [DT_SOCK] = "socket",   [DT_CHR] = "device",
		[DT_BLK] = "device"};

	return names[IFTODT(mode)] ? names[IFTODT(mode)] : "unknown";
}

static int print_json(const struct lister *l, const char *path, const struct fs_attr *a)
{
	json_t *o = json_pack("{ss sI sI sI sI sI}", "type", type_name(a->mode), "mode",
			      (json_int_t)(a->mode & 07777), "uid", (json_int_t)a->uid, "gid",
			      (json_int_t)a->gid, "size", (json_int_t)a->size, "mtime_ns",
			      (json_int_t)a->mtime_ns);

	json_put_text(o, "path", path);
	json_put_text(o, "archive", l->a->files->name);
	return json_print(o, JSON_COMPACT);
}

static void print_line(struct lister *l, const char *path, const struct fs_attr *a)
{
	time_t seconds = fs_time_split(a->mtime_ns).tv_sec;
	char time[32];
	struct tm tm;

	if (!l->has_heading && !l->a->quiet)
		backup_describe(stdout, l->a->files, "");
	l->has_heading = true;
	strftime(time, sizeof(time), "%Y-%m-%d %H:%M:%S", localtime_r(&seconds, &tm));
	printf("%-9s %04o %5u %5u %12" PRIu64 " %s ", type_name(a->mode), a->mode & 07777, a->uid,
	       a->gid, a->size, time);
	screen_put(stdout, path, SCREEN_ANY);
	putchar('\n');
}

static bool matches(const char *pattern, const char *path)
{
	const char *slash = strrchr(path, '/');

	if (slash && !strchr(pattern, '/'))
		path = slash + 1;
	return fnmatch(pattern + strspn(pattern, "/"), path, 0) == 0;
}

static int list_entry(void *ctx, const struct fs_tree_entry *e, fs_tree_read_fn *pull, void *source,
		      struct msg *m)
{
	const char *path = *e->path ? e->path : ".";
	struct fs_attr attr = e->attr;
	struct lister *l = ctx;

	(void)pull;
	(void)source;
	if (join_names(l, &attr) != 0)
		return msg_set(m, ERR_NOMEM, "%s", err_text(ERR_NOMEM));
	if (l->a->pattern && !matches(l->a->pattern, path))
		return 0;
	l->found = true;
	progress_line_clear(&l->a->line);
	if (!l->a->o.json)
		print_line(l, path, &attr);
	else if (print_json(l, path, &attr) != CLI_OK)
		return msg_set(m, ERR_IO, "cannot write to standard output");
	return 0;
}

/* A search goes on behind a bad archive. */
static void list_archive(struct lister *l, const char *path)
{
	struct backup_args *a = l->a;
	struct msg m = {""};
	int rc, err = backup_open_archives(a, &path, 1, &m);
	struct backup_selection s = backup_select(a, a->files, 1);
	struct linked *k, *next;

	s.damaged = NULL;
	l->has_heading = false;
	a->omissions.count = 0;
	backup_phase(a, "reading the manifest", 0)->omitted = backup_on_omission;
	if (!err)
		err = backup_each(&s, list_entry, l, &m);
	progress_line_clear(&a->line);
	if (err && (err != ERR_NOT_FOUND || !a->pattern))
		rc = backup_failure(a, NULL, err, &m);
	else
		rc = omissions_conclude(&a->omissions, a->files, CLI_OK);
	l->rc = rc == CLI_OK || l->rc == CLI_FAILED ? l->rc : rc;
	k = l->linked;
	HASH_CLEAR(hh, l->linked);
	for (; k; k = next) {
		next = k->hh.next;
		mem_free(k);
	}
	backup_close_archives(a);
}

static void list_chain(struct lister *l, const char *const *paths, uint32_t count)
{
	for (uint32_t i = l->a->pattern ? 0 : count - 1; i < count; i++)
		if (paths[i])
			list_archive(l, paths[i]);
}

int backup_list(struct backup_args *a)
{
	struct backup_chains *all = &a->chains;
	struct lister l = {.a = a};
	struct msg m = {""};
	int err = a->word_count == 1 ? backup_chains_find(a->words[0], all, &m) : 0;

	if (!err && all->count > 0 && !a->pattern)
		err = backup_check_choice(all, a->words[0], &m);
	if (err)
		return backup_failure(a, NULL, err, &m);
	if (all->count == 0)
		list_chain(&l, a->words, a->word_count);
	for (uint32_t i = 0; i < all->count; i++) {
		const struct backup_chain *c = &all->v[i];

		if (!a->pattern && i + 1 < all->count)
			continue;
		if ((a->pattern || c->has_twins) && backup_chain_check_names(c, &m) != 0)
			l.rc = cli_error(CLI_FAILED, "%s", m.text);
		list_chain(&l, (const char *const *)c->archives, c->count);
	}
	if (a->pattern && !l.found)
		return cli_error(CLI_FAILED, "found no name that matches %s", a->pattern);
	return l.rc;
}
