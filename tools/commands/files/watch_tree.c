#include "tools/commands/files/watch_tree.h"

#include <stdio.h>
#include <sys/stat.h>

#include "base/err.h"
#include "base/mem.h"
#include "fs/notify/fs_tracker.h"
#include "tools/output/change_out.h"
#include "tools/output/json_out.h"

struct printer {
	struct watch_tree *watch;
	struct fs_tracker *tracker;
	bool json;
};

/* A key, or a path from the root of its mount. */
static char *path_of(const struct printer *p, const struct fs_event_name *at)
{
	size_t top_len = p->watch->path->top_len;
	struct buf path = BUF_INIT;
	const char *shown;
	char *out;

	fs_tracker_path(p->tracker, at->dir, &path);
	buf_add(&path, at->name, strlen(at->name) + 1);
	buf_must(&path);
	shown = (const char *)path.data + (top_len < path.len ? top_len : path.len - 1);
	out = mem_must_strdup(shown[0] ? shown : ".");
	buf_release(&path);
	return out;
}

static char letter_of(const struct fs_event *e)
{
	switch (e->kind) {
	case FS_EVENT_ADDED: return e->at.ino ? 'M' : 'A';
	case FS_EVENT_DELETED: return 'D';
	case FS_EVENT_RENAMED: return 'R';
	default: return 'M';
	}
}

/* ERR_CANCELED: that was the last line. */
static int print(void *printer, const struct fs_event *e)
{
	struct printer *p = printer;
	struct fs_view_change c = {letter_of(e), S_ISDIR(e->type), NULL, NULL};
	char *path, *from;
	int rc = CLI_OK;

	if (fs_tracker_is_listing(p->tracker) || e->is_above || e->kind == FS_EVENT_CLOSED)
		return 0;
	c.path = path = path_of(p, &e->at);
	c.from = from = e->from.dir ? path_of(p, &e->from) : NULL;
	if (p->json)
		rc = json_print(change_json(&c), JSON_COMPACT);
	else
		change_print(stdout, &c);
	mem_free(path);
	mem_free(from);
	if (rc != CLI_OK || fflush(stdout) != 0)
		return ERR_IO;
	return ++p->watch->printed == p->watch->count ? ERR_CANCELED : 0;
}

static void warn(void *printer, fs_ino top)
{
	const struct printer *p = printer;

	if (top)
		cli_error(0, "warning: %s has more than %llu entries, and further ones do not show: "
			     "raise --max-entries",
			  p->watch->path->typed, (unsigned long long)p->watch->entries_max);
}

/* A tracker follows no symlink. Without this check, the command would wait in silence. */
static int check_path(struct fs *fs, const char *key)
{
	struct fs_attr a = {.ino = FS_ROOT_INO};
	int err = 0;

	for (size_t len; !err && (len = strcspn(key += strspn(key, "/"), "/")) > 0; key += len) {
		err = fs_lookup(fs, a.ino, slice_of(key, len), &a);
		if (!err && S_ISLNK(a.mode))
			return ERR_LOOP;
	}
	return err == ERR_NOT_DIR ? ERR_NOT_FOUND : err;
}

/* Scripts wait for the line on stderr before they change the tree. */
static int follow(struct printer *p, bool exists)
{
	int err = fs_tracker_round(p->tracker);

	if (!err)
		cli_error(0, exists ? "watching %s" : "watching %s, which does not exist yet",
			  p->watch->path->typed);
	while (!err && (err = fs_tracker_wait(p->tracker)) == 0)
		err = fs_tracker_round(p->tracker);
	return err == ERR_CANCELED ? 0 : err;
}

int watch_tree_run(struct cli_session *s, struct watch_tree *w)
{
	const char *key = w->path->key;
	struct printer p = {w, .json = s->options->json};
	struct fs_tracker_config cfg = {.root = FS_ROOT_INO,
					.paths = &key,
					.path_count = 1,
					.entries_max = (uint32_t)w->entries_max,
					.tell = print,
					.warn = warn,
					.ctx = &p};
	int found = check_path(s->fs, key), err = found == ERR_NOT_FOUND ? 0 : found;

	if (!err)
		err = fs_tracker_new(s->fs, &cfg, &p.tracker);
	if (!err)
		err = follow(&p, found == 0);
	fs_tracker_free(p.tracker);
	return err;
}
