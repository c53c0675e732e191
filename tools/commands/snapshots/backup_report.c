#include "tools/commands/snapshots/backup_report.h"

#include "base/err.h"
#include "observe/health/status_size.h"
#include "tools/backup/archive_files.h"
#include "tools/cli/cli.h"
#include "tools/output/screen.h"

json_t *backup_describe_json(const struct backup_file *f)
{
	const struct backup_head *h = &f->head;
	char store[33], id[17], base[17], path[BACKUP_PATH_SIZE + 1];
	json_t *o;

	cluster_id_text(h->store, store);
	snprintf(id, sizeof(id), "%016llx", (unsigned long long)h->id);
	snprintf(base, sizeof(base), "%016llx", (unsigned long long)h->base);
	o = json_pack("{ss ss ss? sI ss sI sI sI sI sI sI sI}", "kind",
		      h->base ? "incremental" : "full", "id", id, "base", h->base ? base : NULL,
		      "sequence", (json_int_t)h->sequence, "store", store, "cluster_number",
		      (json_int_t)h->cluster_number, "time_ns", (json_int_t)h->time_ns, "entries",
		      (json_int_t)h->entries, "bytes", (json_int_t)h->bytes, "stored_files",
		      (json_int_t)h->stored_files, "stored_bytes", (json_int_t)h->stored_bytes,
		      "archive_bytes", (json_int_t)f->size);
	json_put_text(o, "file", f->name);
	snprintf(path, sizeof(path), "/%s", h->path);
	json_put_text(o, "path", path);
	json_object_set_new(o, "compression", json_pack("s?", f->compression));
	json_object_set_new(o, "omissions", json_integer((json_int_t)h->omissions));
	json_object_set_new(o, "blocks", json_boolean(h->snapshot));
	return o;
}

void backup_describe(FILE *to, const struct backup_file *f, const char *verdict)
{
	const struct backup_head *h = &f->head;
	time_t seconds = (time_t)(h->time_ns / NS_PER_S);
	char time[32], all[16], stored[16];
	struct tm tm;

	strftime(time, sizeof(time), "%Y-%m-%d %H:%M:%S", localtime_r(&seconds, &tm));
	status_size(all, h->bytes);
	status_size(stored, h->stored_bytes);
	screen_put(to, f->name, SCREEN_ANY);
	if (h->base)
		fprintf(to, ": %sincremental backup number %u", verdict, h->sequence);
	else
		fprintf(to, ": %sfull backup", verdict);
	if (*h->path) {
		fputs(" (/", to);
		screen_put(to, h->path, SCREEN_ANY);
		fputc(')', to);
	}
	fprintf(to, " of %s: %llu entries, %s of data", time, (unsigned long long)h->entries, all);
	if (h->base)
		fprintf(to, "; %llu changed file%s with %s", (unsigned long long)h->stored_files,
			h->stored_files == 1 ? "" : "s", stored);
	if (h->omissions)
		fprintf(to, "; INCOMPLETE: %llu omitted", (unsigned long long)h->omissions);
	fputc('\n', to);
}

void backup_explain_size(const struct backup_job *j)
{
	if (!j->head.base)
		cli_error(0,
			  "a rescue lies between %s and this backup, which is therefore a full one",
			  j->base->name);
	else if (j->head.stored_files > 0 && !j->base_witnessed &&
		 (j->witnessed || j->head.snapshot))
		cli_error(0,
			  "the store has no record of %s, so this backup may repeat its data. "
			  "Causes: the store went back to old disks, or the base was made before "
			  "0.6.0 or without the role mirror or admin",
			  j->base->name);
	else if (j->head.stored_files > 0 && j->head.snapshot && !backup_adds_layers(j))
		cli_error(0, "this backup has each changed file as a whole, because %s %s",
			  j->base->name,
			  j->base->head.snapshot ? "is not of an earlier snapshot"
						 : "was made without --blocks");
}

bool backup_is_method(const char *name)
{
	return strcmp(name, "gzip") == 0 || strcmp(name, "zstd") == 0;
}

void backup_warn_of_name(const char *target, const char *compression)
{
	const char *promised = archive_name_promises(target);

	if (!promised || (compression && strcmp(promised, compression) == 0))
		return;
	if (backup_is_method(promised))
		cli_error(0,
			  "warning: despite its name, %s is not compressed with %s: "
			  "use --compress %s",
			  target, promised, promised);
	else
		cli_error(0,
			  "warning: despite its name, %s is not compressed with %s: "
			  "--compress offers gzip and zstd",
			  target, promised);
}

static int read_head(const char *path, struct backup_file *f, struct msg *m)
{
	int err = archive_input_open(path, false, f, m);

	if (err)
		return err;
	err = backup_open(f, &(struct backup_progress){0}, m);
	archive_input_close(f);
	return err;
}

static void tell_of_archive(const char *path)
{
	struct backup_file f;
	struct msg m = {""};

	if (read_head(path, &f, &m) != 0)
		cli_error(0, "%s", m.text);
	else
		backup_describe(stderr, &f, "");
}

static bool is_later(const char *path, const char *than)
{
	int order = backup_compare_dates(path, than);
	struct backup_file a, b;

	if (order != 0)
		return order > 0;
	return read_head(path, &a, NULL) == 0 && read_head(than, &b, NULL) == 0 &&
	       a.head.time_ns > b.head.time_ns;
}

int backup_check_choice(const struct backup_chains *all, const char *dir, struct msg *m)
{
	const struct backup_chain *last = &all->v[all->count - 1];
	const char *newest = last->archives[last->count - 1];
	uint32_t stores = 1, later = 0;

	for (uint32_t i = all->count - 1; i-- > 0;) {
		const struct backup_chain *c = &all->v[i];

		if (backup_chain_is_newest(all, c)) {
			newest = c->archives[c->count - 1];
			tell_of_archive(newest);
			stores++;
		} else if (is_later(c->latest, newest)) {
			tell_of_archive(c->latest);
			later++;
		}
	}
	if (stores == 1 && later == 0)
		return 0;
	tell_of_archive(last->archives[last->count - 1]);
	if (stores > 1)
		return msg_set(m, ERR_EXISTS,
			       "%s has backups of several stores: name one of the archives above, "
			       "which are the newest of each store",
			       dir);
	return msg_set(m, ERR_EXISTS,
		       "the last chain in %s does not have the latest time, so a clock was wrong "
		       "or two directories were mixed: name one of the archives above",
		       dir);
}
