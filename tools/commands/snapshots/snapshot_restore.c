/* `paxfs snapshot restore`: one transaction, through a view of a session of its own. */
#include <inttypes.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/err.h"
#include "observe/health/status_size.h"
#include "tools/ask/interrupt.h"
#include "tools/commands/snapshots/omissions.h"
#include "tools/commands/snapshots/snapshot_trees.h"
#include "tools/output/json_out.h"
#include "tools/output/screen.h"
#include "tools/txn/transaction.h"

#define ATTEMPTS  3u
#define UNCHANGED "; nothing was changed"

struct restoring {
	struct snapshot_trees t;
	const struct snapshot_args *a;
	const char *target; /* the key that changes */
	struct fs_tree_restore how;
	struct msg why;
	struct msg conflict; /* the first path */
	bool out_of_memory;
	uint64_t stripped;
};

/* ---- results ---- */

static int tell_limit(const struct restoring *r)
{
	char size[16];

	status_size(size, r->a->memory);
	if (r->out_of_memory)
		return cli_error(CLI_FAILED,
				 "/%s is too large for one transaction in %s of memory" UNCHANGED
				 ": raise --memory, or restore its subdirectories one by one",
				 r->target, size);
	return cli_error(CLI_FAILED,
			 "/%s is too large for one transaction of %u MiB" UNCHANGED
			 ": restore its subdirectories one by one, or copy it from "
			 "MNT/.paxfs/snapshots/%s with `cp -a`",
			 r->target, TXN_LARGE_BYTES_MAX >> 20, r->a->words[0]);
}

static int tell_conflict(const struct restoring *r)
{
	fputs("paxfs: conflict: others keep changing ", stderr);
	screen_put(stderr, r->conflict.text[0] ? r->conflict.text : "these files", SCREEN_ANY);
	fputs(UNCHANGED ": stop them, or restore to a new place with --to\n", stderr);
	return TXN_EXIT_CONFLICT;
}

static int tell_failure(struct restoring *r, int err)
{
	const char *name = r->a->words[0];

	progress_line_clear(&r->t.line);
	switch (err) {
	case ERR_NOT_FOUND:
		return cli_error(CLI_FAILED,
				 "snapshot %s has no /%s; `paxfs ls --at %s` lists its files", name,
				 r->a->key, name);
	case ERR_EXISTS:
		return cli_error(CLI_FAILED, "/%s exists already: --to needs a new name", r->target);
	case ERR_NOT_DIR:
		return cli_error(CLI_FAILED, "cannot restore to /%s: %s; move that away, or use --to",
				 r->target, r->why.text);
	case ERR_LIMIT:
		return tell_limit(r);
	case ERR_CONFLICT:
		return tell_conflict(r);
	case ERR_NOSPACE: /* the usual advice may delete this very snapshot */
		return cli_error(
			CLI_FAILED,
			"no space left in the store" UNCHANGED ": add disks, or save the "
			"snapshot with `paxfs backup --snapshot %s FILE` before you free space",
			name);
	case ERR_QUOTA:
		return cli_store_error(r->t.s, "nothing was changed", err);
	case ERR_CANCELED:
	case ERR_INTERRUPTED:
		return cli_error(CLI_FAILED, "interrupted" UNCHANGED);
	case ERR_OUTCOME:
		return cli_error(TXN_EXIT_UNKNOWN,
				 "the store did not confirm the commit, so either all of /%s was "
				 "restored or nothing: run the command again",
				 r->target);
	default:
		return snapshot_trees_fail(&r->t, r->target, err, &r->why);
	}
}

static int tell_success(struct restoring *r)
{
	const struct snapshot_trees *t = &r->t;
	json_t *o;

	progress_line_clear(&r->t.line);
	omissions_tell_stripped(r->stripped);
	if (r->a->o.json) {
		o = json_pack("{s:s, s:s, s:I, s:I, s:I}", "outcome",
			      r->how.dry_run ? "dry-run" : "committed", "snapshot", r->a->words[0],
			      "added", (json_int_t)t->added, "modified", (json_int_t)t->modified,
			      "deleted", (json_int_t)t->deleted);
		json_put_text(o, "path", r->target[0] ? r->target : ".");
		if (r->how.dry_run)
			json_object_set(o, "changes", t->changes);
		return json_print(o, JSON_COMPACT);
	}
	if (r->how.dry_run)
		return CLI_OK;
	fputs("restored /", stdout);
	screen_put(stdout, r->target, SCREEN_ANY);
	printf(" from snapshot %s: %" PRIu64 " added, %" PRIu64 " modified, %" PRIu64 " deleted\n",
	       r->a->words[0], t->added, t->modified, t->deleted);
	return cli_flush(CLI_OK);
}

/* ---- the transaction ---- */

static void on_conflict(void *ctx, const char *path, bool locked)
{
	struct restoring *r = ctx;

	(void)locked;
	if (!r->conflict.text[0])
		msg_set(&r->conflict, 0, "%s", path);
}

static void on_commit_progress(void *ctx, uint64_t done, uint64_t total)
{
	snapshot_trees_progress(&((struct restoring *)ctx)->t, "committing", done, total);
}

/* Why the work in a view has failed: what others change can cause any error there. */
static int cause_of(struct restoring *r, struct fs_view *v, const struct fs_view_report *report,
		    int err)
{
	struct fs_view_stats stats;

	fs_view_stats_get(v, &stats);
	r->out_of_memory = stats.doomed == ERR_LIMIT && !stats.too_large;
	if (stats.doomed && stats.doomed != ERR_CONFLICT)
		return stats.doomed;
	if (err == ERR_INTERRUPTED || cli_exit_code(err) == CLI_UNREACHABLE)
		return err;
	return fs_view_validate(v, report) == ERR_CONFLICT ? ERR_CONFLICT : err;
}

static int attempt(struct restoring *r, struct fs *live)
{
	struct fs_view_report report = {on_conflict, on_commit_progress, r, NULL};
	struct fs_tree_pair pair = r->t.pair;
	struct fs_view_options o = {
		.bytes_max = r->a->memory, .locks_max = TXN_CONDS_MAX, .top = pair.root};
	struct fs_view *v;
	int err = fs_view_begin(live, &o, &v);

	if (err)
		return msg_set(&r->why, err, "%s", err_text(err));
	r->t.added = r->t.modified = r->t.deleted = 0;
	r->conflict.text[0] = '\0';
	pair.new = fs_view_fs(v);
	pair.new_is_live = false;
	err = fs_tree_restore(&pair, &r->how, &r->why);
	if (err) {
		err = cause_of(r, v, &report, err);
	} else {
		err = fs_view_commit(v, &report);
		msg_set(&r->why, 0, "%s", err_text(err));
	}
	fiber_interrupt_clear(); /* the staged data has to go */
	fs_view_free(v);
	return err;
}

static int commit(struct restoring *r)
{
	struct cli_session *s = r->t.s;
	struct kv_client_config cfg = cli_client_config(s);
	struct kv_client *client = NULL;
	struct fs_backend backend;
	struct fs *live = NULL;
	unsigned attempts = 0;
	int err, rc;

	cfg.session = true;
	cfg.name = "paxfs snapshot restore";
	err = kv_client_open(&cfg, &client, &r->why);
	if (!err) {
		fs_backend_kv(&backend, client, cfg.env, cfg.fibers);
		err = fs_open(&backend,
			      &(struct fs_options){.noatime = true, .volume_lost = cli_volume_lost},
			      &live, &r->why);
	}
	while (live && attempts++ < ATTEMPTS) {
		err = attempt(r, live);
		if (err != ERR_CONFLICT || interrupt_came())
			break;
	}
	if (!err)
		interrupt_answered(); /* it came too late */
	rc = err ? tell_failure(r, err) : tell_success(r);
	fs_close(live);
	kv_client_close(client);
	return rc;
}

/* ---- before it ---- */

static int rehearse(struct restoring *r)
{
	struct fs_tree_restore how = r->how;
	int err;

	how.dry_run = true;
	err = fs_tree_restore(&r->t.pair, &how, &r->why);
	progress_line_clear(&r->t.line);
	return err ? tell_failure(r, err) : CLI_OK;
}

/* The question may have taken long, so this is repeated after it. */
static int check_paths(struct restoring *r)
{
	const struct snapshot_args *a = r->a;
	int rc = mounted_verify(r->t.s, &a->found);
	struct fs_attr old;

	if (rc == CLI_OK)
		rc = mounted_verify(r->t.s, &a->to_found);
	if (rc == CLI_OK && (a->found.wants_dir || a->to_found.wants_dir) &&
	    fs_tree_old_attr(&r->t.pair, &old) == 0 && !S_ISDIR(old.mode))
		return cli_error(CLI_FAILED,
				 "/%s is not a directory in snapshot %s: leave out the last /",
				 a->key, a->words[0]);
	return rc;
}

static int ask(struct restoring *r)
{
	int rc = rehearse(r);

	if (rc != CLI_OK || r->t.modified + r->t.deleted == 0)
		return rc;
	fputs("This discards newer work in /", stderr);
	screen_put(stderr, r->target, SCREEN_ANY);
	fprintf(stderr,
		": it overwrites %" PRIu64 " and deletes %" PRIu64 " entries.\n"
		"--dry-run lists them, and --to restores to a new place instead.\n",
		r->t.modified, r->t.deleted);
	rc = cli_confirm("Type \"yes\" to restore: ");
	return rc == CLI_OK ? check_paths(r) : rc;
}

int snapshot_restore(struct cli_session *s, void *ctx)
{
	const struct snapshot_args *a = ctx;
	struct restoring r = {
		.a = a,
		.target = a->to_key ? a->to_key : a->key,
		.how = {a->to_key, a->dry_run, {geteuid(), getegid(), 022}, &r.stripped}};
	int rc;

	if (!r.how.dry_run && s->role < KV_ROLE_MOUNT)
		return cli_lacks_role(s, "mount or admin");
	rc = snapshot_trees_open(&r.t, s, NULL, a);
	r.t.lists = r.how.dry_run;
	if (rc == CLI_OK)
		rc = check_paths(&r);
	if (rc == CLI_OK && r.how.dry_run)
		rc = rehearse(&r);
	else if (rc == CLI_OK && !a->to_key && !a->yes && isatty(STDIN_FILENO))
		rc = ask(&r);
	if (rc == CLI_OK)
		rc = r.how.dry_run ? tell_success(&r) : commit(&r);
	snapshot_trees_close(&r.t);
	return rc;
}
