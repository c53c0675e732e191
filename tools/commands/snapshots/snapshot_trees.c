/* `paxfs snapshot diff`, and what `restore` shares with it. */
#include "tools/commands/snapshots/snapshot_trees.h"

#include <inttypes.h>

#include "base/bytes.h"
#include "base/err.h"
#include "kv/changes.h"
#include "tools/output/change_out.h"
#include "tools/output/json_out.h"

#define PROGRESS_FIRST_NS NS_PER_S
#define PROGRESS_NS	  (200 * NS_PER_MS)
#define WALK_ENTRIES_MAX  2000u

void snapshot_trees_progress(struct snapshot_trees *t, const char *doing, uint64_t done,
			     uint64_t total)
{
	uint64_t now = env_mono_ns(loop_env(t->s->loop));
	struct msg text;

	if (now < t->next_ns)
		return;
	t->next_ns = now + PROGRESS_NS;
	if (total)
		msg_set(&text, 0, "%s: %u%%", doing, (unsigned)(100.0 * (double)done / (double)total));
	else
		msg_set(&text, 0, "%s: %" PRIu64 " entries", doing, done);
	progress_line_show(&t->line, &text, now);
}

static void on_progress(void *ctx, enum fs_tree_phase phase, uint64_t done, uint64_t total)
{
	static const char *const doing[] = {[FS_TREE_COMPARING] = "comparing",
					    [FS_TREE_DELETING] = "deleting",
					    [FS_TREE_COPYING] = "copying"};

	snapshot_trees_progress(ctx, doing[phase], done, total);
}

static void on_change(void *ctx, const struct fs_view_change *c)
{
	struct snapshot_trees *t = ctx;

	t->added += c->kind == 'A';
	t->modified += c->kind == 'M';
	t->deleted += c->kind == 'D';
	if (!t->lists)
		return;
	progress_line_clear(&t->line);
	if (t->s->options->json)
		json_array_append_new(t->changes, change_json(c));
	else
		change_print(stdout, c);
}

static int give_page(const struct kv_pager *p, fs_tree_key_fn *fn, void *arg)
{
	int err = 0;

	for (uint32_t i = 0; i < p->count && !err; i++)
		err = fn(arg, p->items[i].key, p->items[i].value);
	return err;
}

static int ask_changes(void *ctx, fs_tree_key_fn *fn, void *arg)
{
	struct snapshot_trees *t = ctx;
	bool is_live = t->pair.new_is_live, is_part = t->pair.root != FS_ROOT_INO || *t->pair.path;
	int err = is_live ? kv_changes_settle(t->s->client, is_part) : 0;
	struct kv_pager p;

	if (err) /* a walk meets only the claims and locks of its own tree */
		return err == ERR_INTERRUPTED ? err : ERR_UNSUPPORTED;
	kv_pager_init(&p, t->s->client, (struct slice){0}, (struct slice){0});
	p.keys_only = true;
	p.skipped_kinds = KV_KINDS_OF_SITE | KV_KIND_BIT(FS_KIND_BLOCK) |
			  KV_KIND_BIT(FS_KIND_STRIPES) | KV_KIND_BIT(FS_KIND_REAP);
	while (!err && !p.done) {
		err = kv_changes_next(&p, t->old.pinned.id, is_live ? KV_STATE_LIVE : t->new.pinned.id);
		if (!err)
			err = give_page(&p, fn, arg);
		snapshot_trees_progress(t, "looking for changes", p.visited, 0);
	}
	kv_pager_release(&p);
	return err;
}

static int ask_names(void *ctx, const struct fs_tree_search *q, fs_tree_key_fn *fn, void *arg)
{
	int err = q->count > KV_NAMES_INODES_MAX ? ERR_LIMIT : 0;
	struct snapshot_trees *t = ctx;
	uint8_t from[2], to[2];
	struct kv_pager p;

	be16_put(from, (uint16_t)q->from);
	be16_put(to, (uint16_t)q->to);
	kv_pager_init(&p, t->s->client, slice_of(from, sizeof(from)), slice_of(to, sizeof(to)));
	while (!err && !p.done) {
		err = kv_names_next(&p, t->old.pinned.id, q->inodes, q->count);
		if (!err)
			err = give_page(&p, fn, arg);
		snapshot_trees_progress(t, "looking for names", p.visited, 0);
	}
	kv_pager_release(&p);
	return err;
}

static const struct fs_tree_index nodes_index = {ask_changes, ask_names, WALK_ENTRIES_MAX};

/* An observer leaves access times alone. */
static int open_live(struct cli_session *s, struct fs **out)
{
	struct msg m = {""};
	int err;

	fs_backend_kv(&s->backend, s->client, loop_env(s->loop), loop_fibers(s->loop));
	err = fs_open(&s->backend, &(struct fs_options){.observer = true}, out, &m);
	return err ? snapshot_failure(s, err, &m) : CLI_OK;
}

static int open_old(struct cli_session *s, const struct snapshot_args *a, const char *name,
		    struct snapshot_tree *tree)
{
	int err, rc = snapshot_open(s, name, tree);
	struct fs_attr root;
	struct msg m;

	if (rc != CLI_OK || a->root == FS_ROOT_INO)
		return rc;
	err = fs_getattr(tree->fs, a->root, &root);
	if (err == ERR_STALE && snapshot_explain_loss(s, tree->pinned.id, &m))
		return cli_error(CLI_FAILED, "%s", m.text);
	if (err == ERR_STALE)
		return cli_error(CLI_FAILED, "%s: snapshot %s does not have the mount's directory",
				 a->path, name);
	return err ? cli_store_error(s, a->path, err) : CLI_OK;
}

int snapshot_trees_open(struct snapshot_trees *t, struct cli_session *s, const char *new_name,
			const struct snapshot_args *a)
{
	int rc;

	*t = (struct snapshot_trees){.s = s,
				     .changes = json_array(),
				     .next_ns = env_mono_ns(loop_env(s->loop)) + PROGRESS_FIRST_NS};
	rc = open_old(s, a, a->words[0], &t->old);
	if (rc == CLI_OK)
		rc = new_name ? open_old(s, a, new_name, &t->new) : open_live(s, &t->new.fs);
	t->pair = (struct fs_tree_pair){.old = t->old.fs,
					.new = t->new.fs,
					.new_is_live = !new_name,
					.root = a->root,
					.path = a->key,
					.index = &nodes_index,
					.change = on_change,
					.progress = on_progress,
					.ctx = t};
	t->pair.forked =
		KV_CLUSTER_NUMBER(t->old.pinned.id) !=
		KV_CLUSTER_NUMBER(new_name ? t->new.pinned.id : kv_client_layout(s->client)->version);
	return rc;
}

void snapshot_trees_close(struct snapshot_trees *t)
{
	progress_line_clear(&t->line);
	fs_close(t->old.fs);
	fs_close(t->new.fs);
	json_decref(t->changes);
}

int snapshot_trees_fail(struct snapshot_trees *t, const char *path, int err, const struct msg *m)
{
	struct msg loss;

	progress_line_clear(&t->line);
	if (err == ERR_STALE && (snapshot_explain_loss(t->s, t->old.pinned.id, &loss) ||
				 snapshot_explain_loss(t->s, t->new.pinned.id, &loss)))
		return cli_error(CLI_FAILED, "%s", loss.text);
	if (err == ERR_INTERRUPTED || cli_exit_code(err) == CLI_UNREACHABLE)
		return cli_store_error(t->s, NULL, err);
	return cli_error(CLI_FAILED, "/%s: %s", path, m->text);
}

int snapshot_diff(struct cli_session *s, void *ctx)
{
	const struct snapshot_args *a = ctx;
	struct snapshot_trees t;
	struct msg m = {""};
	int err = 0, rc = snapshot_trees_open(&t, s, a->word_count > 1 ? a->words[1] : NULL, a);

	t.lists = true;
	if (rc == CLI_OK)
		rc = mounted_verify(s, &a->found);
	if (rc == CLI_OK)
		err = fs_tree_diff(&t.pair, &m);
	progress_line_clear(&t.line);
	if (err == ERR_NOT_FOUND)
		rc = cli_error(CLI_FAILED, "/%s: neither tree has this path", a->key);
	else if (err)
		rc = snapshot_trees_fail(&t, a->key, err, &m);
	else if (rc == CLI_OK && a->o.json)
		rc = json_print(json_pack("{s:O}", "changes", t.changes), JSON_COMPACT);
	snapshot_trees_close(&t);
	return rc;
}
