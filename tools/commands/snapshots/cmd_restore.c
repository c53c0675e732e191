/* `paxfs restore`. */
#include <signal.h>

#include "base/err.h"
#include "base/mem.h"
#include "observe/health/status_size.h"
#include "tools/cli/snapshot_use.h"
#include "tools/commands/commands.h"
#include "tools/commands/snapshots/backup_paths.h"
#include "tools/commands/snapshots/backup_report.h"
#include "tools/commands/snapshots/cmd_backup.h"
#include "tools/output/screen.h"

static const char restore_help[] =
	"usage: paxfs restore DIR | FULL [INCREMENTAL...] [--path PATH] [--into PATH]\n"
	"                     [--local DIR] [--skip-damaged]\n\n"
	"Checks the archives of paxfs backup, then makes the files of the last one in an\n"
	"empty directory. It never replaces a file. To restore from a snapshot, see paxfs\n"
	"snapshot. Exit status 4: the backup omits the entries that are named.\n"
	"DIR is a directory of backup --dir, and stands for its newest backup. A folder\n"
	"or one archive in it selects another backup. After an interruption, the same\n"
	"command goes on where it stopped.\n\n";

#define REFUSALS_SHOWN 20u

/* With --path, only the selected data must be intact, and all that vouches for the manifest. */
static int refuse_damage(struct backup_args *a, struct msg *m)
{
	struct backup_selection needed = backup_select(a, a->files, a->count);
	bool needs_all = !a->path || a->files[a->count - 1].state == BACKUP_DAMAGED;
	int err, found = needs_all ? backup_check_archives(a, m) : 0;

	if (needs_all && found != ERR_CORRUPT)
		return found;
	backup_phase(a, "checking files", 0);
	err = backup_survey(&needed, m);
	if (err || (!found && !needed.left_out))
		return err;
	if (!found)
		msg_set(m, 0, "the backup of %s is damaged or incomplete", a->path);
	msg_add(m, "; --skip-damaged restores %s",
		needed.left_out ? "the other files" : "all files");
	return ERR_CORRUPT;
}

static int tell_restored(struct backup_args *a, const struct backup_selection *made)
{
	char size[16];
	int rc = CLI_OK;

	progress_line_clear(&a->line);
	backup_note_archives(a);
	if (a->o.json) {
		json_t *o = backup_archives_json(a);

		json_put_text(o, "into", a->into);
		json_object_set_new(o, "entries", json_integer((json_int_t)made->entries));
		json_object_set_new(o, "bytes", json_integer((json_int_t)made->bytes));
		json_object_set(o, "damaged", a->damaged);
		json_object_set_new(o, "refused", json_integer((json_int_t)a->refusals));
		rc = json_print(o, JSON_COMPACT);
	} else if (!a->quiet && !a->path && !made->left_out) {
		backup_describe(stdout, &a->files[a->count - 1], "restored ");
	} else if (!a->quiet) {
		status_size(size, made->bytes);
		screen_put(stdout, a->into, SCREEN_ANY);
		printf(": restored %llu %s, %s of data\n", (unsigned long long)made->entries,
		       made->entries == 1 ? "entry" : "entries", size);
	}
	omissions_tell_stripped(made->stripped);
	rc = omissions_conclude(&a->omissions, &a->files[a->count - 1], rc);
	if (a->refusals)
		rc = cli_error(
			rc ? rc : EXIT_INCOMPLETE,
			"%s lacks %llu owners, attributes or devices, and therefore stays private",
			a->local, (unsigned long long)a->refusals);
	if (!made->left_out)
		return rc;
	if (made->resumed)
		cli_error(0, "warning: if a damaged file exists nevertheless, the interrupted "
			     "restore wrote it, and it may be incomplete or wrong");
	return cli_error(CLI_FAILED, "left out %llu damaged %s", (unsigned long long)made->left_out,
			 made->left_out == 1 ? "file" : "files");
}

static void explain_stop(const struct backup_args *a, int err, struct msg *m)
{
	if (err == ERR_EXISTS)
		msg_add(m, ", and differs from the backup: move it aside");
	msg_wrap(m, err, "restore into %s is incomplete, and the same command resumes it", a->into);
}

static void on_refusal(void *ctx, const char *path, const char *what, int error)
{
	struct backup_args *a = ctx;

	progress_line_clear(&a->line);
	if (++a->refusals <= REFUSALS_SHOWN)
		cli_error(0, "%s: cannot restore %s: %s", path, what, strerror(error));
}

/* With --local, @s is NULL. */
static int restore(struct backup_args *a, struct cli_session *s)
{
	const struct backup_local local = {a->local, on_refusal, a};
	struct backup_selection wanted = backup_select(a, a->files, a->count);
	struct slice name = {0};
	struct msg m = {""};
	fs_ino dir = FS_ROOT_INO;
	int err;

	wanted.damaged = NULL;
	backup_phase(a, "reading the manifest", 0);
	err = backup_survey(&wanted, &m);
	if (!err && s) {
		err = backup_find_target(s->fs, a->found.key, &wanted, &dir, &name, &m);
	} else if (!err) {
		backup_name_marker(&wanted, slice_str(""));
		err = backup_local_check(&wanted, a->local, &m);
	}
	if (!err && !a->skips)
		err = refuse_damage(a, &m);
	if (err)
		return backup_failure(a, s, err, &m);
	wanted.damaged = a->skips ? backup_on_damage : NULL;
	a->damaged = a->o.json ? json_array() : NULL;
	backup_phase(a, "restoring", wanted.bytes)->omitted = backup_on_omission;
	err = s ? backup_restore(&wanted, s->fs, dir, name, &m)
		: backup_local_restore(&wanted, &local, &m);
	if (err)
		explain_stop(a, err, &m);
	if (err == ERR_NOSPACE && s)
		snapshot_advise(s, &m);
	return err ? backup_failure(a, s, err, &m) : tell_restored(a, &wanted);
}

static int run_restore(struct cli_session *s, void *ctx)
{
	struct backup_args *a = ctx;
	int rc = s->role == KV_ROLE_READER ? cli_lacks_role(s, "mount or admin")
					   : mounted_verify(s, &a->found);

	return rc == CLI_OK ? restore(a, s) : rc;
}

/* -1: go on. */
static int take_local(struct backup_args *a)
{
	if (a->into || !*a->local)
		return cli_usage("restore", "--local needs a directory, and takes no --into");
	a->into = a->local;
	signal(SIGXFSZ, SIG_IGN);
	return -1;
}

/* -1: go on. The working directory does not choose the store: backups often go into another one. */
static int take_into(struct backup_args *a)
{
	int rc;

	if (!*a->into)
		return cli_usage("restore", "--into needs a path");
	rc = mounted_resolve(a->into, MOUNTED_REFUSE, &a->found);
	if (a->into[0] == '/')
		mounted_choose_store(&a->found, &a->o);
	return rc == CLI_OK ? -1 : rc;
}

static int open_named(struct backup_args *a, struct msg *m)
{
	int err = a->word_count == 1 ? backup_chains_find(a->words[0], &a->chains, m) : 0;

	if (!err && a->word_count == 1 && a->chains.count == 0)
		err = backup_chains_end_at(a->words[0], &a->chains, m);
	if (err || a->chains.count == 0)
		return err ? err : backup_open_archives(a, a->words, a->word_count, m);
	err = backup_check_choice(&a->chains, a->words[0], m);
	return err ? err : backup_open_chain(a, &a->chains.v[a->chains.count - 1], m);
}

int cmd_restore(int argc, char **argv)
{
	struct backup_args a = {.command = "restore"};
	int err, rc = backup_parse(&a, argc, argv, restore_help);
	struct msg m = {""};

	if (rc < 0 && a.path)
		rc = backup_take_key(&a, a.path);
	if (rc < 0 && a.local)
		rc = take_local(&a);
	else if (rc < 0 && a.into)
		rc = take_into(&a);
	if (rc >= 0)
		return backup_release(&a, rc);
	a.allows_gaps = a.path != NULL;
	a.o.uses_live_files = true;
	err = open_named(&a, &m);
	if (!err)
		err = backup_check_order(a.files, a.count, &m);
	if (!err && !a.into) {
		const char *top = a.files[a.count - 1].head.path;

		a.into = a.found.key =
			mem_must_printf("/%s%s%s", top, *top && *a.key ? "/" : "", a.key);
	}
	if (err)
		rc = backup_failure(&a, NULL, err, &m);
	else
		rc = a.local ? restore(&a, NULL) : cli_run(&a.o, CLI_FS, run_restore, &a);
	return backup_release(&a, rc);
}
