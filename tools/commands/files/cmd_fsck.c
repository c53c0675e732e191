/* `paxfs fsck`: checks the file system of a running store. */
#include <jansson.h>
#include <stdio.h>
#include <unistd.h>
#include <uthash.h>

#include "base/err.h"
#include "base/mem.h"
#include "tools/cli/snapshot_use.h"
#include "tools/commands/commands.h"
#include "tools/ask/interrupt.h"
#include "tools/ask/map_check.h"
#include "tools/output/json_out.h"
#include "tools/output/screen.h"

static const char help[] =
	"usage: paxfs fsck [--repair [--adopt-all]] [--memory SIZE]\n"
	"                  [--quiet | --progress] [-o json]\n\n"
	"Checks the shard map against the groups, and then the whole file system, while\n"
	"it is in use. Reports a problem only if a second look confirms it. Each line\n"
	"names the problem and, in parentheses, its group and path.\n\n";
static const char epilog[] =
	"Exit status, as of fsck(8): 0 no problems, 1 all problems repaired, 4 problems\n"
	"remain, 8 the check failed, 16 wrong usage, 32 interrupted.\n";

enum fsck_exit {
	FSCK_CLEAN = 0,
	FSCK_MENDED = 1,
	FSCK_LEFT = 4,
	FSCK_ERROR = 8,
	FSCK_USAGE = 16,
	FSCK_CANCELED = 32,
};

#define PROGRESS_KEYS 10000u

struct told {		   /* a problem; a later pass may have mended what an earlier one did not */
	char *text, *path; /* owned */
	const char *kind;
	fs_ino ino;
	uint32_t group;
	int outcome; /* enum fs_fsck_outcome; -1: not told of yet */
	UT_hash_handle hh;
};

struct fsck_args {
	struct cli_client_options o;
	bool repair, adopts_all, quiet, progress;
	struct told *told;
	json_t *foreign; /* paths; owned */
	uint64_t memory, shown;
	int width; /* of the longest line of progress */
	int rc; /* enum fsck_exit */
};

/* ---- problems ---- */

static struct told *told_of(struct fsck_args *a, const struct fs_fsck_problem *p)
{
	struct told *t;

	HASH_FIND_STR(a->told, p->text, t);
	if (t)
		return t;
	t = mem_must_alloc(sizeof(*t));
	*t = (struct told){.text = mem_must_strdup(p->text),
			   .path = mem_must_strdup(p->path),
			   .kind = p->kind,
			   .ino = p->ino,
			   .group = p->group,
			   .outcome = -1};
	HASH_ADD_KEYPTR(hh, a->told, t->text, strlen(t->text), t);
	return t;
}

static void show(const struct fsck_args *a, const struct told *t, int err)
{
	screen_printf(stdout, "%s (group %u%s%s)", t->text, (unsigned)t->group, t->path[0] ? ", " : "",
		      t->path);
	if (a->repair && err == ERR_CROSS_VOLUME)
		printf(": not repaired: its volume is gone, and a confined mount may have forged it; "
		       "--adopt-all moves it to /lost+found");
	else if (a->repair && err)
		printf(": not repaired: %s", err_text(err));
	else if (a->repair)
		printf(t->outcome == FS_FSCK_MENDED ? ": repaired" : ": not repaired");
	putchar('\n');
}

static void problem(void *ctx, const struct fs_fsck_problem *p)
{
	struct fsck_args *a = ctx;
	struct told *t = told_of(a, p);

	if (t->outcome == (int)p->outcome)
		return;
	t->outcome = (int)p->outcome;
	if (!a->o.json)
		show(a, t, p->err);
}

static void map_problem(void *ctx, uint32_t group, const char *text)
{
	problem(ctx, &(struct fs_fsck_problem){
			     .kind = "shard-map", .text = text, .path = "", .group = group});
}

static void foreign(void *ctx, const char *path)
{
	struct fsck_args *a = ctx;
	json_t *o = json_object();

	json_put_text(o, "path", path);
	json_array_append_new(a->foreign, o);
	if (a->o.json)
		return;
	screen_printf(stdout, "note: %s does not count for the volume in which it lies", path);
	putchar('\n');
}

static void progress(void *ctx, const struct fs_fsck_progress *p)
{
	struct fsck_args *a = ctx;
	int n;

	if (a->quiet || p->keys < a->shown + PROGRESS_KEYS)
		return;
	a->shown = p->keys;
	n = fprintf(stderr, "\rpass %u, round %u: %3u %%, %llu keys", p->pass, p->round, p->percent,
		    (unsigned long long)p->keys);
	if (p->parts > 1)
		n += fprintf(stderr, ", part %u of about %u", p->part, p->parts);
	a->width = n > a->width ? n : a->width;
	fprintf(stderr, "%*s", a->width - n, "");
}

/* ---- results ---- */

static json_t *found_json(const struct fsck_args *a)
{
	json_t *all = json_array();

	for (const struct told *t = a->told; t; t = t->hh.next) {
		json_t *o = json_object();

		json_object_set_new(o, "kind", json_string(t->kind));
		json_object_set_new(o, "ino", json_integer((json_int_t)fs_ino_shown(t->ino)));
		json_object_set_new(o, "group", json_integer((json_int_t)t->group));
		if (t->path[0])
			json_put_text(o, "path", t->path);
		json_put_text(o, "text", t->text);
		json_object_set_new(o, "repaired", json_boolean(t->outcome == FS_FSCK_MENDED));
		json_array_append_new(all, o);
	}
	return all;
}

static int show_json(const struct fsck_args *a, const struct fs_fsck_result *r)
{
	const struct {
		const char *name;
		uint64_t n;
	} counts[] = {{"directories", r->directories}, {"files", r->files},
		      {"symlinks", r->symlinks},       {"others", r->others},
		      {"dentries", r->dentries},       {"blocks", r->blocks},
		      {"xattrs", r->xattrs},	       {"bytes", r->bytes},
		      {"orphans", r->orphans},	       {"problems", r->problems},
		      {"repaired", r->repaired},       {"volumes", r->volumes},
		      {"foreign", r->foreign},	       {"volumes_busy", r->volumes_busy}};
	json_t *root = json_object();

	for (size_t i = 0; i < sizeof(counts) / sizeof(counts[0]); i++)
		json_object_set_new(root, counts[i].name, json_integer((json_int_t)counts[i].n));
	json_object_set_new(root, "found", found_json(a));
	json_object_set(root, "foreign_found", a->foreign);
	return json_print(root, JSON_COMPACT);
}

static void show_text(const struct fs_fsck_result *r)
{
	if (r->volumes)
		printf("%llu volumes, %llu of them too busy to check their counters; %llu foreign "
		       "entries\n",
		       (unsigned long long)r->volumes, (unsigned long long)r->volumes_busy,
		       (unsigned long long)r->foreign);
	printf("%llu directories, %llu files, %llu symlinks, %llu others, %llu names, "
	       "%llu blocks, %llu bytes, %llu orphans: %llu problems, %llu repaired\n",
	       (unsigned long long)r->directories, (unsigned long long)r->files,
	       (unsigned long long)r->symlinks, (unsigned long long)r->others,
	       (unsigned long long)r->dentries, (unsigned long long)r->blocks,
	       (unsigned long long)r->bytes, (unsigned long long)r->orphans,
	       (unsigned long long)r->problems, (unsigned long long)r->repaired);
}

static int tell_error(struct cli_session *s, struct fsck_args *a, int err, const struct msg *m)
{
	a->rc = err == ERR_INTERRUPTED ? FSCK_CANCELED : FSCK_ERROR;
	if (cli_exit_code(err) == CLI_UNREACHABLE)
		return cli_store_error(s, "fsck", err);
	return cli_error(CLI_FAILED, "fsck: %s", m->text[0] ? m->text : err_text(err));
}

/* A standby counts the volumes of its live tree, which may be ahead of @step. */
static int check_step(struct cli_session *s, const struct kv_snap *step, struct fs_fsck_options o,
		      struct fs_fsck_result *r, struct msg *m)
{
	struct kv_pinned pinned;
	struct fs_backend b;
	struct fs *fs = NULL;
	int err;

	if (o.repair)
		return msg_set(m, ERR_READ_ONLY, "the store is a standby: repair its source instead");
	cli_error(0, "the store is a standby: checking its step %s", step->name);
	o.volumes = false;
	kv_pinned_init(&pinned, s->client, step->id);
	fs_backend_pinned(&b, &pinned, loop_env(s->loop), loop_fibers(s->loop));
	err = fs_open(&b, &(struct fs_options){.observer = true, .frozen = true}, &fs, m);
	if (!err)
		err = fs_fsck(fs, &o, r, m);
	fs_close(fs);
	return err;
}

static int check_files(struct cli_session *s, struct fsck_args *a, struct fs_fsck_result *r)
{
	struct fs_fsck_options o = {
		.repair = a->repair, .volumes = true, .foreign = foreign, .memory = a->memory,
		.adopts_all = a->adopts_all, .problem = problem, .progress = progress, .ctx = a};
	struct msg m = {""};
	struct kv_snap step;
	int err = snapshot_find_step(s, &step, &m), rc = err || step.id ? CLI_OK : cli_open_fs(s);

	if (rc != CLI_OK)
		return rc;
	if (!err)
		err = step.id ? check_step(s, &step, o, r, &m) : fs_fsck(s->fs, &o, r, &m);
	if (a->shown)
		fputc('\n', stderr);
	return err ? tell_error(s, a, err, &m) : CLI_OK;
}

/* Under a wrong map, files seem lost that are not, so nothing is repaired. */
static int run(struct cli_session *s, void *ctx)
{
	struct reach_way way = cli_way(s);
	struct fsck_args *a = ctx;
	struct fs_fsck_result r = {0};
	struct msg m = {""};
	int rc = CLI_OK, err = map_check(&way, s->client, map_problem, a, &m);

	if (err)
		return tell_error(s, a, err, &m);
	a->foreign = json_array();
	r.problems = HASH_COUNT(a->told);
	if (r.problems > 0)
		cli_error(0, "the shard map is wrong, so no file was checked: keep all data "
			  "directories, and see docs/recover/troubleshooting.md#wrong-shard-map");
	else if ((rc = check_files(s, a, &r)) != CLI_OK)
		return rc;
	if (a->o.json)
		rc = show_json(a, &r);
	else
		show_text(&r);
	a->rc = r.problems == 0 ? FSCK_CLEAN : r.problems > r.repaired ? FSCK_LEFT : FSCK_MENDED;
	return rc;
}

static void release(struct fsck_args *a)
{
	struct told *t, *next;

	HASH_ITER(hh, a->told, t, next)
	{
		HASH_DEL(a->told, t);
		mem_free(t->text);
		mem_free(t->path);
		mem_free(t);
	}
	json_decref(a->foreign);
}

int cmd_fsck(int argc, char **argv)
{
	struct fsck_args a = {.o.interrupted = FSCK_CANCELED, .rc = FSCK_ERROR};
	const struct cli_option options[] = {
		{"-R, --repair",
		 "repair what can be repaired; files that have lost their\n"
		 "name appear in /lost+found, or in that of their volume",
		 .set = &a.repair},
		{"--adopt-all",
		 "use /lost+found also for files that a confined mount may\n"
		 "have forged, if their volume is full or gone",
		 .set = &a.adopts_all},
		{"--memory SIZE",
		 "limit of memory (default 1G); a larger file system\n"
		 "takes one scan for each part that fits",
		 .u64 = &a.memory, .rule = {PARSE_SIZE, 64u << 10, .example = "4G"}},
		{"-q, --quiet", "show no progress (default if stderr is not a terminal)",
		 .set = &a.quiet},
		{"-P, --progress", "show progress even if stderr is not a terminal",
		 .set = &a.progress},
		{0}};
	struct cli_line l = {help, options, .client = &a.o, .epilog = epilog};
	int rc, ran;

	if (!cli_parse(&l, argc, argv))
		return l.status ? FSCK_USAGE : FSCK_CLEAN;
	if (a.adopts_all && !a.repair) {
		(void)cli_usage("fsck", "--adopt-all needs --repair");
		return FSCK_USAGE;
	}
	a.quiet = a.quiet || (!a.progress && !isatty(STDERR_FILENO));
	a.o.uses_live_files = a.repair;
	ran = cli_run(&a.o, CLI_CLIENT, run, &a);
	rc = ran == CLI_USAGE ? (int)FSCK_USAGE : a.rc;
	if (ran != CLI_OK && rc <= FSCK_LEFT) /* what it found could not be written */
		rc = FSCK_ERROR;
	if (interrupt_came())
		rc = FSCK_CANCELED;
	interrupt_answered();
	release(&a);
	return rc;
}
