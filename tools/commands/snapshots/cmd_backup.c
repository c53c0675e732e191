/* `paxfs backup`, and the parts that `paxfs restore` shares with it. */
#include <stdio.h>
#include <sys/random.h>
#include <unistd.h>

#include "base/err.h"
#include "base/list.h"
#include "base/mem.h"
#include "base/mono_clock.h"
#include "fs/volume.h"
#include "kv/snapshot_stamp.h"
#include "kv/snapshots.h"
#include "observe/health/status_size.h"
#include "tools/cli/queue_watch.h"
#include "tools/cli/snapshot_use.h"
#include "tools/commands/commands.h"
#include "tools/commands/snapshots/backup_paths.h"
#include "tools/commands/snapshots/backup_report.h"
#include "tools/commands/snapshots/cmd_backup.h"
#include "tools/output/json_out.h"

static const char backup_help[] =
	"usage: paxfs backup FILE|- [--base EARLIER_FILE] [--snapshot NAME]\n"
	"                    [--path DIR] [--compress gzip|zstd] [--blocks]\n"
	"       paxfs backup --dir DIR [--keep N] [--full-every N] [OPTIONS]\n"
	"       paxfs backup --verify DIR | FILE [INCREMENTAL...]\n"
	"       paxfs backup --list DIR | FILE... [--path PATH] [--name PATTERN]\n\n"
	"Writes all files of the store, as they are at one moment, to a new archive or to\n"
	"standard output. Any tar unpacks a full backup. See also paxfs restore.\n"
	"paxfs-backup@DIR.timer runs the second form every night.\n"
	"Exit status 4: the archive is usable, but omits the entries that are named.\n\n";

#define FULL_EVERY 7u
#define TICK_NS	   (100 * NS_PER_MS)
#define SILENCE_NS NS_PER_S /* before the first line of progress */
#define SLOT_SHIFT 48u	    /* a backup's id begins with the slot of its witness */

#define GAP_END_MAX 10000u /* archives: each stand-in takes 4 KiB */

/* ---- progress and results ---- */

static void show_progress(struct backup_args *a, const struct msg *text)
{
	if (a->shows && mono_clock_ns() - a->began_ns >= SILENCE_NS)
		progress_line_show(&a->line, text, mono_clock_ns());
}

static int tick(struct backup_progress *p)
{
	struct backup_args *a = container_of(p, struct backup_args, progress);
	char size[16];
	struct msg text;

	if (mono_clock_ns() - a->ticked_ns < TICK_NS)
		return 0;
	a->ticked_ns = mono_clock_ns();
	status_size(size, p->bytes);
	msg_set(&text, 0, "%s: %s", a->doing, size);
	status_size(size, a->total);
	if (a->total)
		msg_add(&text, " of %s", size);
	if (p->entries)
		msg_add(&text, ", %llu entries", (unsigned long long)p->entries);
	show_progress(a, &text);
	return fiber_self() ? fiber_sleep(1) : 0; /* the loop renews the session, and hears signals */
}

void backup_on_omission(struct backup_progress *p, const char *path, enum fs_tree_flaw why)
{
	struct backup_args *a = container_of(p, struct backup_args, progress);

	progress_line_clear(&a->line);
	omissions_add(&a->omissions, path, why);
}

struct backup_progress *backup_phase(struct backup_args *a, const char *doing, uint64_t total)
{
	a->progress = (struct backup_progress){.tick = tick};
	a->doing = doing;
	a->total = total;
	return &a->progress;
}

void backup_note_archives(struct backup_args *a)
{
	for (uint32_t i = 0; i < a->count; i++)
		if (a->files[i].head.id)
			json_array_append_new(a->archives, backup_describe_json(&a->files[i]));
}

json_t *backup_archives_json(const struct backup_args *a)
{
	return omissions_json(&a->omissions, json_pack("{sO}", "archives", a->archives));
}

static int refuse_role(struct cli_session *s)
{
	s->told_refusal = true;
	return cli_lacks_role(s, "mirror or admin");
}

int backup_failure(struct backup_args *a, struct cli_session *s, int err, const struct msg *m)
{
	progress_line_clear(&a->line);
	if (err == ERR_CORRUPT && a->chains.count > 0 && !a->verify)
		return cli_error(CLI_FAILED, "%s. For an earlier backup, name its archive", m->text);
	if (!s)
		return cli_error(err == ERR_USAGE ? CLI_USAGE : CLI_FAILED, "%s", m->text);
	if (err == ERR_ACCESS && s->keyring->trust.trouble == KV_TROUBLE_ROLE &&
	    !snapshot_may_keep(s) && strcmp(a->command, "backup") == 0)
		return refuse_role(s);
	return snapshot_failure(s, err, m);
}

/* ---- archives that are read ---- */

/* A restore needs only the last manifest of a chain. */
static int without_manifest(struct backup_args *a, int err, bool is_last, struct msg *m)
{
	if (strcmp(a->command, "restore") != 0 || err == ERR_NOMEM)
		return err;
	if ((a->skips && backup_salvage(&a->files[a->count], &a->progress) == 0) ||
	    (!is_last && (a->skips || a->allows_gaps)))
		return cli_error(0, "warning: %s", m->text);
	if (!is_last)
		msg_add(m, "; --skip-damaged restores the intact files");
	else if (!a->skips)
		msg_add(m, "; --skip-damaged looks for a copy of the manifest");
	else
		msg_add(m, "; end the chain with another archive, or unpack this one with tar");
	return err;
}

/* Appends a stand-in, which fails each read. */
static void add_missing(struct backup_args *a, const char *name)
{
	a->files[a->count] = (struct backup_file){.name = name ? name : "/dev/null",
						  .fd = -1,
						  .head.sequence = a->count,
						  .state = BACKUP_DAMAGED};
	a->count++;
}

/* Moves the last open archive to the place of its number. @more archives will follow. */
static void leave_gap(struct backup_args *a, uint32_t more)
{
	struct backup_file f = a->files[a->count - 1];

	if (f.head.sequence < a->count || f.head.sequence > GAP_END_MAX)
		return;
	a->files = mem_must_realloc(a->files, (f.head.sequence + 1ull + more) * sizeof(f));
	for (a->count--; a->count < f.head.sequence;)
		add_missing(a, NULL);
	a->files[a->count++] = f;
}

static int open_archive(struct backup_args *a, const char *path, bool is_last, struct msg *m)
{
	struct backup_file *f = &a->files[a->count];
	int err = archive_input_open(path, a->skips, f, m);

	if ((err == ERR_IO || err == ERR_CORRUPT) && a->allows_gaps && !is_last) {
		add_missing(a, path);
		return cli_error(0, "warning: %s", m->text);
	}
	if (err == ERR_CORRUPT && strcmp(a->command, "restore") == 0)
		msg_add(m, "; --skip-damaged reads on");
	if (err)
		return err;
	err = backup_open(f, backup_phase(a, "checking the manifest", 0), m);
	if (err)
		err = without_manifest(a, err, is_last, m);
	else if (f->state == BACKUP_DAMAGED && a->base)
		err = msg_set(m, ERR_CORRUPT, "%s is damaged: make a full backup", f->name);
	a->count++;
	return err;
}

int backup_open_archives(struct backup_args *a, const char *const *paths, uint32_t count,
			 struct msg *m)
{
	int err = 0;

	a->files = mem_must_alloc(count * sizeof(*a->files));
	for (uint32_t i = 0; !err && i < count; i++) {
		if (paths[i])
			err = open_archive(a, paths[i], i + 1 == count, m);
		else
			add_missing(a, NULL);
		if (!err && a->allows_gaps)
			leave_gap(a, count - i - 1);
	}
	return err;
}

int backup_open_chain(struct backup_args *a, const struct backup_chain *c, struct msg *m)
{
	int err = backup_chain_check_names(c, m);

	if (c->has_twins)
		msg_add(m, ": name the archives of one chain, from its full backup on");
	if (err && (c->has_twins || a->verify))
		return err;
	if (err && !a->skips && !a->allows_gaps) {
		msg_add(m, "; --skip-damaged restores the intact files");
		return err;
	}
	if (err)
		cli_error(0, "warning: %s", m->text);
	return backup_open_archives(a, (const char *const *)c->archives, c->count, m);
}

void backup_close_archives(struct backup_args *a)
{
	while (a->count > 0)
		archive_input_close(&a->files[--a->count]);
	mem_free(a->files);
	a->files = NULL;
}

void backup_on_damage(void *ctx, const char *path, const struct backup_file *archive, bool certain)
{
	struct backup_args *a = ctx;
	json_t *o;

	progress_line_clear(&a->line);
	if (archive->fd < 0)
		cli_error(0, "needs archive %03u of its chain: %s", archive->head.sequence, path);
	else
		cli_error(0, "%s: %s: %s", archive->name,
			  certain ? "damaged file"
				  : "possibly damaged file (0.3 stored no checksum for it)",
			  path);
	if (!a->damaged)
		return;
	o = json_pack("{sb}", "certain", certain);
	json_put_text(o, "path", path);
	json_put_text(o, "archive", archive->name);
	json_array_append_new(a->damaged, o);
}

struct backup_selection backup_select(struct backup_args *a, struct backup_file *files,
				      uint32_t count)
{
	return (struct backup_selection){.files = files,
					 .count = count,
					 .path = a->key,
					 .progress = &a->progress,
					 .damaged = backup_on_damage,
					 .ctx = a};
}

int backup_check_archives(struct backup_args *a, struct msg *m)
{
	uint64_t total = 0;

	for (uint32_t i = 0; i < a->count; i++)
		total += a->files[i].size;
	backup_phase(a, "checking", total)->omitted = a->verify ? backup_on_omission : NULL;
	return backup_verify(a->files, a->count, &a->progress, m);
}

static void name_damage(struct backup_args *a, struct backup_file *f)
{
	struct backup_selection own = backup_select(a, f, 1);

	backup_phase(a, "looking for damaged files", f->head.stored_bytes);
	if (backup_survey(&own, NULL) != 0 || own.left_out > 0)
		return;
	progress_line_clear(&a->line);
	cli_error(0, "%s: only headers are damaged; restore --skip-damaged loses no file of it",
		  f->name);
}

/* Without @c, the archives of the command line. */
static int verify_chain(struct backup_args *a, const struct backup_chain *c)
{
	struct msg m = {""};
	int err = c ? backup_open_chain(a, c, &m)
		    : backup_open_archives(a, a->words, a->word_count, &m);

	if (!err && (c || a->count > 1))
		err = backup_check_order(a->files, a->count, &m);
	if (err)
		return backup_failure(a, NULL, err, &m);
	err = backup_check_archives(a, &m);
	if (c && (!err || err == ERR_CORRUPT))
		backup_chain_mark(c, err != 0);
	for (uint32_t i = 0; err == ERR_CORRUPT && i < a->count; i++)
		if (a->files[i].state == BACKUP_DAMAGED)
			name_damage(a, &a->files[i]);
	if (err)
		return backup_failure(a, NULL, err, &m);
	progress_line_clear(&a->line);
	backup_note_archives(a);
	for (uint32_t i = 0; i < a->count && !a->quiet && !a->o.json; i++)
		backup_describe(stdout, &a->files[i], a->files[i].head.omissions ? "" : "intact ");
	a->omissions.count = a->files[a->count - 1].head.omissions;
	return omissions_conclude(&a->omissions, &a->files[a->count - 1], CLI_OK);
}

static int verify(struct backup_args *a)
{
	struct msg m = {""};
	int err = a->word_count == 1 ? backup_chains_find(a->words[0], &a->chains, &m) : 0;
	int rc = err ? backup_failure(a, NULL, err, &m) : CLI_OK;

	if (!err && a->chains.count == 0)
		rc = verify_chain(a, NULL);
	for (uint32_t i = 0; !err && i < a->chains.count; i++) {
		int found = verify_chain(a, &a->chains.v[i]);

		rc = found == CLI_OK || rc == CLI_FAILED ? rc : found;
		backup_close_archives(a);
	}
	if (a->o.json && json_array_size(a->archives) > 0 &&
	    json_print(backup_archives_json(a), JSON_COMPACT) != CLI_OK)
		return CLI_FAILED;
	return cli_flush(rc);
}

/* ---- paths ---- */

int backup_take_key(struct backup_args *a, const char *path)
{
	size_t len = 0, part;

	for (; *path; path += part + strspn(path + part, "/")) {
		part = strcspn(path, "/");
		if (part == 0 || (part == 1 && *path == '.'))
			continue;
		if (part == 2 && strncmp(path, "..", 2) == 0)
			return cli_usage(a->command, "--path must not contain \"..\"");
		len += (size_t)snprintf(a->key + len, sizeof(a->key) - len, "%s%.*s",
					len ? "/" : "", (int)part, path);
		if (len >= sizeof(a->key))
			return cli_usage(a->command, "--path is too long");
	}
	return -1;
}

/* ---- backup ---- */

static int use_witnesses(struct backup_args *a, struct cli_session *s, const struct kv_snap *snap,
			 struct backup_job *j, struct msg *m)
{
	int err = 0;

	j->head.id = (uint64_t)kv_witness_slot(snap) << SLOT_SHIFT | j->head.id % (1ull << SLOT_SHIFT);
	if (j->base)
		err = kv_witness_find(s->client, (uint16_t)(j->base->head.id >> SLOT_SHIFT),
				      j->base->head.time_ns, &j->base_witnessed);
	if (err)
		return msg_set(m, err, "cannot ask the store about %s: %s", j->base->name,
			       err_text(err));
	if (!snapshot_may_keep(s))
		return 0;
	err = kv_witness_put(s->client, snap);
	j->witnessed = !err;
	if (!err || err == ERR_INTERRUPTED)
		return err ? msg_set(m, err, "%s", err_text(err)) : 0;
	progress_line_clear(&a->line);
	return cli_error(0, "warning: the store cannot record this backup, so the next one may be "
			    "larger: %s", err_text(err));
}

/* Without its base's witness, an incremental backup would be as large as a full one. */
static bool ends_chain(const struct backup_args *a, const struct backup_job *j)
{
	return a->dir.base->head.sequence + 1 >= (a->full_every ? a->full_every : FULL_EVERY) ||
	       (j->witnessed && !j->base_witnessed);
}

static int write_with_volumes(struct cli_session *s, struct backup_job *j, struct msg *m)
{
	struct kv_volumes *volumes = mem_must_alloc(sizeof(*volumes));
	int err = kv_volumes_read(s->client, volumes);

	for (uint32_t i = 0; !err && i < VOLUME_IDS; i++)
		err = fs_volume_confirm(j->fs, &volumes->of[i]);
	j->volumes = volumes;
	err = err ? msg_set(m, err, "cannot list the volumes: %s", err_text(err)) : backup_write(j, m);
	j->volumes = NULL;
	mem_free(volumes);
	return err;
}

static int write_archive(struct backup_args *a, struct cli_session *s,
			 const struct kv_snap *snap, struct backup_job *j, struct msg *m)
{
	struct fs_backend backend;
	struct kv_pinned pinned;
	int err;

	memcpy(j->head.store, kv_client_layout(s->client)->cluster, sizeof(j->head.store));
	j->head.cluster_number = KV_CLUSTER_NUMBER(snap->id);
	j->head.time_ns = snap->time_ns;
	j->head.snapshot = a->blocks ? snap->id : 0;
	kv_pinned_init(&pinned, s->client, snap->id);
	fs_backend_pinned(&backend, &pinned, loop_env(s->loop), loop_fibers(s->loop));
	err = fs_open(&backend, &(struct fs_options){.observer = true}, &j->fs, m);
	if (!err && a->blocks)
		err = kv_snap_stamp(s->client, snap, &j->head.stamp, m);
	if (!err && a->path)
		err = backup_find_top(&a->found, j, m);
	if (!err)
		err = use_witnesses(a, s, snap, j, m);
	if (!err && a->dir.base && ends_chain(a, j))
		j->base = NULL;
	if (!err)
		err = write_with_volumes(s, j, m);
	fs_close(j->fs);
	if (err == ERR_STALE)
		(void)snapshot_explain_loss(s, snap->id, m);
	return err;
}

static void waiting(void *ctx, uint64_t waited_ns)
{
	(void)waited_ns;
	show_progress(ctx, &(struct msg){"waiting for the snapshot"});
}

static int write_from_temporary(struct backup_args *a, struct cli_session *s, struct backup_job *j,
				struct msg *m)
{
	char name[32];
	struct kv_snap_request q = {.name = name, .temporary = true, .waiting = waiting, .ctx = a};
	struct kv_snap snap;
	struct msg why;
	int err, dropped;

	/* Every mount sees this name, so it must not reveal the backup's id. */
	snprintf(name, sizeof(name), "backup-%016llx",
		 (unsigned long long)env_random(loop_env(s->loop)));
	queue_watch_before_snapshot();
	err = kv_snap_create(s->client, &q, &snap, m);
	if (err)
		return err;
	err = write_archive(a, s, &snap, j, m);
	if (!err)
		err = archive_output_commit(a->output, m);
	fiber_interrupt_clear();
	dropped = kv_snap_drop(s->client, name, &why);
	progress_line_clear(&a->line);
	if (dropped && dropped != ERR_NOT_FOUND)
		cli_error(0, "the store will remove snapshot %s later: %s", name, why.text);
	return err;
}

static int write_from_snapshot(struct backup_args *a, struct cli_session *s, struct backup_job *j,
			       struct msg *m)
{
	struct kv_snap snap;
	int err = a->snapshot ? kv_snap_find(s->client, a->snapshot, &snap, m)
			      : snapshot_find_step(s, &snap, m);

	if (!err && snap.id == 0)
		return write_from_temporary(a, s, j, m);
	if (!err && a->dir.base && a->dir.base->head.time_ns == snap.time_ns)
		return msg_set(m, ERR_EXISTS, "the standby has no newer step than %s: see `paxfs "
			       "mirror`", a->dir.base->name); /* copies would push older backups out */
	if (!err)
		err = write_archive(a, s, &snap, j, m);
	return err ? err : archive_output_commit(a->output, m);
}

static void on_warning(struct backup_dir *d, const char *text)
{
	progress_line_clear(&container_of(d, struct backup_args, dir)->line);
	cli_error(0, "warning: %s", text);
}

static void on_removed(struct backup_dir *d, const char *chain)
{
	struct backup_args *a = container_of(d, struct backup_args, dir);
	json_t *o = json_object();

	progress_line_clear(&a->line);
	json_put_text(o, "chain", chain);
	json_array_append_new(a->removed, o);
	if (!a->quiet && !a->o.json)
		cli_error(0, "removed the old backups in %s", chain);
}

static int open_dir(struct backup_args *a, struct cli_session *s, struct msg *m)
{
	int err;

	a->dir.warn = on_warning;
	a->dir.removed = on_removed;
	a->dir.progress = backup_phase(a, "checking", 0);
	err = backup_dir_begin(&a->dir, kv_client_layout(s->client)->cluster, m);
	return err ? err : archive_output_open(a->dir.unfinished, a->compression, &a->output, m);
}

/* The archive is good even if the store cannot record it. Only admins and mirrors may record one. */
static int conclude_backup(struct backup_args *a, struct cli_session *s, const struct backup_job *j)
{
	struct backup_file made = {.name = a->dir.path ? a->dir.added : a->target,
				   .compression = a->compression,
				   .head = j->head,
				   .size = j->size};
	struct msg why;
	int rc = CLI_OK;

	progress_line_clear(&a->line);
	if (j->top == FS_ROOT_INO && snapshot_may_keep(s) &&
	    kv_snaps_record_backup(s->client, j->head.time_ns, &why) != 0)
		cli_error(0, "warning: `paxfs health` will not know of this backup: %s", why.text);
	if (a->o.json) {
		json_t *o = omissions_json(&a->omissions, backup_describe_json(&made));

		json_object_set(o, "removed", a->removed);
		rc = json_print(o, JSON_COMPACT);
	} else if (!a->quiet) {
		backup_describe(stdout, &made, "");
	}
	return omissions_conclude(&a->omissions, &made, rc);
}

static int run_backup(struct cli_session *s, void *ctx)
{
	struct backup_args *a = ctx;
	struct backup_job j = {.top = FS_ROOT_INO, .write = archive_output_write};
	struct msg m = {""};
	int err, rc = cli_connect(s, CLI_ANY_ROLE);

	if (rc == CLI_OK && s->role == KV_ROLE_USER)
		rc = refuse_role(s);
	if (rc == CLI_OK)
		rc = a->dir.path ? backup_check_outside(s, a->dir.path)
				 : mounted_verify(s, &a->found);
	if (rc != CLI_OK)
		return rc;
	/* Whoever knows the id can forge a manifest, and tenants see outputs of env_random. */
	if (getrandom(&j.head.id, sizeof(j.head.id), 0) != (ssize_t)sizeof(j.head.id))
		return cli_error(CLI_FAILED, "cannot draw the backup's id: getrandom has failed");
	j.head.id |= 1;
	if (a->dir.path && (err = open_dir(a, s, &m)) != 0)
		return backup_failure(a, s, err, &m);
	j.base = a->base ? a->files : a->dir.base;
	j.scratch = archive_output_scratch(a->output);
	j.ctx = a->output;
	j.progress = backup_phase(a, "backing up", 0);
	a->progress.omitted = backup_on_omission;
	memcpy(j.head.path, a->key, sizeof(j.head.path));
	err = archive_output_begin(a->output, s->loop, &m);
	if (!err)
		err = write_from_snapshot(a, s, &j, &m);
	archive_output_free(a->output);
	a->output = NULL;
	progress_line_clear(&a->line);
	if (!err && j.base)
		backup_explain_size(&j);
	backup_phase(a, "checking", 0);
	if (!err && a->dir.path)
		err = backup_dir_add(&a->dir, &j.head, &m);
	if (!err && a->dir.path)
		err = backup_dir_prune(&a->dir, &m);
	return err ? backup_failure(a, s, err, &m) : conclude_backup(a, s, &j);
}

/* ---- options ---- */

int backup_parse(struct backup_args *a, int argc, char **argv, const char *help)
{
	const struct cli_option options[] = {
		{"--dir DIR", "add a backup to this directory, and choose its base",
		 .text = &a->dir.path, .once = true, .offers = "@dirs", .commands = "backup"},
		{"--keep N", "with --dir: keep at least N backups (default: all)",
		 .u32 = &a->dir.keep, .rule = {PARSE_NUMBER, 1}, .commands = "backup"},
		{"--full-every N", "with --dir: each N-th backup is a full one (default 7)",
		 .u32 = &a->full_every, .rule = {PARSE_NUMBER, 1, BACKUP_CHAIN_LENGTH_MAX},
		 .commands = "backup"},
		{"-b, --base FILE", "store only the contents that changed since this backup",
		 .text = &a->base, .offers = "@files", .commands = "backup"},
		{"--blocks",
		 "store only the changed blocks of large files; use it\n"
		 "for the base, too. tar cannot restore such files",
		 .set = &a->blocks, .commands = "backup"},
		{"-s, --snapshot NAME", "read this snapshot, and not a temporary one",
		 .text = &a->snapshot, .offers = "@snapshots", .commands = "backup"},
		{"--path DIR", "only this directory: a path inside a mount, or a key",
		 .text = &a->path, .offers = "@files", .commands = "backup"},
		{"--compress METHOD", "gzip or zstd; restore and --verify read both",
		 .text = &a->compression, .offers = "gzip zstd", .commands = "backup"},
		{"--verify", "check archives, and their order; needs no store", .set = &a->verify,
		 .commands = "backup"},
		{"--list", "list the files of the newest backup; needs no store", .set = &a->lists,
		 .commands = "backup"},
		{"--name PATTERN", "with --list: search all backups for names, as '*.txt'",
		 .text = &a->pattern, .once = true, .commands = "backup"},
		{"--path PATH", "only this file or directory, named as tar lists it",
		 .text = &a->path, .commands = "restore"},
		{"-i, --into PATH",
		 "an empty or new directory: a path inside a mount, or a\n"
		 "key (default: where it was backed up)",
		 .text = &a->into, .commands = "restore"},
		{"--local DIR", "unpack into this local directory; needs no store",
		 .text = &a->local, .once = true, .offers = "@dirs", .commands = "restore"},
		{"--skip-damaged", "name the damaged files, and restore all others",
		 .set = &a->skips, .commands = "restore"},
		{"-q, --quiet", "show no progress and no summary", .set = &a->quiet},
		{"-P, --progress", "show progress even if stderr is not a terminal",
		 .set = &a->shows},
		{0}};
	struct cli_line l = {help, options, .client = &a->o, .words_max = INT_MAX};

	if (!cli_parse(&l, argc, argv))
		return l.status;
	a->words = (const char *const *)l.words;
	a->word_count = (uint32_t)l.count;
	a->archives = json_array();
	a->removed = json_array();
	a->began_ns = mono_clock_ns();
	a->shows = (a->shows || isatty(STDERR_FILENO)) && !a->quiet;
	if (a->path && !*a->path)
		return cli_usage(a->command, "--path needs a path");
	return l.count || a->dir.path ? -1 : cli_usage(a->command, "name an archive");
}

int backup_release(struct backup_args *a, int rc)
{
	archive_output_free(a->output);
	backup_close_archives(a);
	backup_chains_release(&a->chains);
	backup_dir_release(&a->dir);
	json_decref(a->archives);
	json_decref(a->removed);
	json_decref(a->damaged);
	omissions_release(&a->omissions);
	mounted_release(&a->found);
	return rc;
}

static int backup(struct backup_args *a, const char *const *words, uint32_t count)
{
	struct msg m = {""};
	int err = 0;

	if (a->verify && (a->base || a->snapshot || a->path || a->compression || a->blocks))
		return cli_usage("backup",
				 "--verify takes no --base, --blocks, --snapshot, --path or --compress");
	if (a->compression && !backup_is_method(a->compression))
		return cli_usage("backup", "--compress takes gzip or zstd, not \"%s\"", a->compression);
	if (a->dir.path && (count > 0 || a->verify || a->base || a->snapshot || a->path))
		return cli_usage("backup",
				 "--dir takes no FILE, --base, --snapshot, --path or --verify");
	if (a->dir.path ? !*a->dir.path : a->dir.keep || a->full_every)
		return cli_usage("backup", "name a directory with --dir");
	if (a->verify)
		return verify(a);
	if (count > 1)
		return cli_unexpected("backup", words[1]);
	a->target = count ? words[0] : NULL;
	a->o.finishes = true;
	a->o.uses_live_files = !a->snapshot;
	if (a->base)
		err = backup_open_archives(a, &a->base, 1, &m);
	if (!err)
		err = a->target ? archive_output_open(a->target, a->compression, &a->output, &m)
				: backup_dir_lock(&a->dir, &m);
	if (!err && a->target)
		backup_warn_of_name(a->target, a->compression);
	return err ? backup_failure(a, NULL, err, &m)
		   : cli_run(&a->o, CLI_NO_CLIENT, run_backup, a);
}

/* -1: go on. */
static int take_top(struct backup_args *a)
{
	int rc = mounted_resolve(a->path, MOUNTED_FOLLOW, &a->found);

	mounted_choose_store(&a->found, &a->o);
	return rc == CLI_OK ? backup_take_key(a, a->found.key) : rc;
}

static int list(struct backup_args *a)
{
	int rc;

	if (!a->lists)
		return cli_usage("backup", "--name needs --list");
	if (a->verify || a->base || a->snapshot || a->compression || a->blocks || a->dir.path ||
	    a->dir.keep || a->full_every)
		return cli_usage("backup", "--list takes only archives, --path and --name");
	rc = a->path ? backup_take_key(a, a->path) : -1;
	return rc < 0 ? backup_list(a) : rc;
}

int cmd_backup(int argc, char **argv)
{
	struct backup_args a = {.command = "backup"};
	int rc = backup_parse(&a, argc, argv, backup_help);

	if (rc < 0 && (a.lists || a.pattern))
		rc = list(&a);
	if (rc < 0 && a.path)
		rc = take_top(&a);
	if (rc < 0)
		rc = backup(&a, a.words, a.word_count);
	return backup_release(&a, rc);
}
