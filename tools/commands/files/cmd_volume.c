/* `paxfs volume`: directories with a quota. */
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"
#include "fs/tree/fs_tree_empty.h"
#include "fs/volume.h"
#include "tools/cli/mounted.h"
#include "tools/commands/commands.h"
#include "tools/output/json_out.h"
#include "tools/output/progress_line.h"
#include "tools/output/screen.h"
#include "tools/output/table.h"

#define QUOTA_MAX (1ull << 60)
#define LOOK_NS	  (10 * NS_PER_MS)
#define LOOKS_MAX 300u
#define SHOW_NS	  NS_PER_S /* before and between reports of progress */

static const char help[] =
	"usage: paxfs volume [ls]\n"
	"       paxfs volume create PATH [--quota SIZE] [--inodes N] [--parents]\n"
	"       paxfs volume set PATH [--quota SIZE] [--inodes N] [--no-shrink]\n"
	"       paxfs volume rm PATH [--recursive] [--missing-ok]\n\n"
	"A volume is a directory whose size the store counts, and can limit. Writers get\n"
	"EDQUOT within 3 s of reaching a quota. `df` in a volume shows its quota.\n\n"
	"  ls      lists the volumes with their use and their quotas.\n"
	"  create  makes one as a new, empty directory. Volumes do not nest.\n"
	"  set     changes its quotas, also to less than it holds.\n"
	"  rm      removes one, which must be empty without --recursive.\n\n"
	"PATH is a path inside a mount, or a key.\n\n";

struct volume_args {
	struct cli_client_options o;
	struct volume_size quota;
	struct mounted_path path;
	bool parents, no_shrink, recursive, missing_ok;
	int (*change)(struct cli_session *s, const struct volume_args *a, fs_ino dir,
		      struct slice name);
};

/* ---- showing ---- */

static json_t *limit_json(uint64_t limit)
{
	return limit ? json_integer((json_int_t)limit) : json_null();
}

static json_t *volume_json(const struct kv_volume *v, const char *path)
{
	json_t *o = json_pack("{s:i, s:I, s:o, s:I, s:o, s:b}", "id", (int)volume_of(v->root),
			      "used_bytes", (json_int_t)v->used.bytes, "quota_bytes",
			      limit_json(v->quota.bytes), "used_inodes", (json_int_t)v->used.inodes,
			      "quota_inodes", limit_json(v->quota.inodes), "full",
			      kv_volume_percent(v) >= 100);

	json_put_text(o, "path", path);
	return o;
}

static const struct table table = TABLE(2, {"id", -4}, {"used", 10}, {"quota", 10}, {"inodes", 10},
					{"inode quota", 11}, {"use", 5}, {"path", 0});

static void print_row(const struct kv_volume *v, const char *path)
{
	table_start(stdout, &table,
		    CELLS(CELL_NUMBER(volume_of(v->root)), CELL_SIZE(v->used.bytes),
			  v->quota.bytes ? CELL_SIZE(v->quota.bytes) : "-",
			  CELL_NUMBER(v->used.inodes),
			  v->quota.inodes ? CELL_NUMBER(v->quota.inodes) : "-",
			  v->quota.bytes || v->quota.inodes
				  ? CELL("%" PRIu64 "%%", kv_volume_percent(v))
				  : "-",
			  ""));
	screen_write_name(slice_str(path));
	putchar('\n');
}

/* Leaves out those whose root is gone. Returns an exit code. */
static int show(struct cli_session *s, const struct kv_volume *all, uint32_t count)
{
	struct buf path = BUF_INIT;
	json_t *rows = json_array();
	int err = 0;

	for (const struct kv_volume *v = all; v < all + count && (!err || err == ERR_STALE); v++) {
		err = v->root && v->used.inodes ? fs_dir_path(s->fs, v->root, &path) : ERR_STALE;
		if (err)
			continue;
		buf_add_u8(&path, '\0');
		buf_must(&path);
		if (!s->options->json && json_array_size(rows) == 0)
			table_head(stdout, &table);
		if (!s->options->json)
			print_row(v, (char *)path.data);
		json_array_append_new(rows, volume_json(v, (char *)path.data));
	}
	buf_release(&path);
	err = err == ERR_STALE ? 0 : err;
	if (!err && s->options->json)
		return json_print(json_pack("{s:o}", "volumes", rows), JSON_COMPACT);
	if (!err && count > 1 && json_array_size(rows) == 0)
		puts("no volumes: `paxfs volume create PATH --quota SIZE` makes one");
	json_decref(rows);
	return err ? cli_store_error(s, "volume", err) : CLI_OK;
}

/* Only the controller knows which deleted files count no more. */
static void leave_out_deleted(struct cli_session *s, struct kv_volumes *all)
{
	for (uint32_t i = 0; i < VOLUME_IDS; i++) {
		struct kv_volume seen;

		if (!all->of[i].used.inodes)
			continue;
		if (kv_volume_ask(s->client, VOLUME_FIRST + i, NS_PER_S, &seen) != 0)
			return;
		all->of[i].used = kv_volume_less(all->of[i].used, seen.deleted);
	}
}

static int list(struct cli_session *s, void *ctx)
{
	struct kv_volumes *all = mem_must_alloc(sizeof(*all));
	int rc, err = kv_volumes_read(s->client, all);

	(void)ctx;
	if (!err)
		err = kv_volumes_sum(s->client, all);
	if (!err)
		leave_out_deleted(s, all);
	if (err == ERR_LEVEL && !all->version)
		err = 0;
	for (uint32_t i = 0; !err && i < VOLUME_IDS; i++)
		if (!all->of[i].root && all->of[i].used.inodes &&
		    kv_volume_get(s->client, VOLUME_FIRST + i, &all->of[i]) == 0 &&
		    !all->of[i].root)
			cli_error(0,
				  "a rescue has lost the quotas of volume %u: `paxfs fsck` lists "
				  "its root; run `paxfs volume set` on that",
				  VOLUME_FIRST + i);
	rc = err ? cli_store_error(s, "volume", err) : show(s, all->of, VOLUME_IDS);
	mem_free(all);
	return rc;
}

/* ---- changing ---- */

static int fail(struct cli_session *s, const struct volume_args *a, int err)
{
	const char *why;

	if (err == ERR_NOT_FOUND && a->missing_ok)
		return show(s, &(struct kv_volume){0}, 0);
	switch (err) {
	case ERR_NO_DATA:
		why = "not a volume; `paxfs volume ls` lists them";
		break;
	case ERR_EXISTS:
		why = "already exists: create the volume under a new name, and move the files into "
		      "it";
		break;
	case ERR_CROSS_VOLUME:
		why = a->recursive ? "holds another volume: remove that first"
				   : "lies in a volume, and volumes do not nest";
		break;
	case ERR_NOT_EMPTY:
		why = a->recursive
			      ? "somebody still writes in the volume: stop that, and try again"
			      : "the volume is not empty: delete its files first, or use --recursive";
		break;
	case ERR_LIMIT:
		why = "the store has 2047 volumes: remove some, and the snapshots that hold them";
		break;
	case ERR_RANGE:
		why = "the store has used too many inode numbers for volumes";
		break;
	default:
		return cli_store_error(s, a->path.typed, err);
	}
	return cli_error(CLI_FAILED, "%s: %s", a->path.typed, why);
}

static uint64_t wider(uint64_t limit, uint64_t wanted)
{
	if (wanted == FS_QUOTA_KEEP)
		return limit;
	return limit && wanted ? u64_max(limit, wanted) : 0;
}

static int grow(struct cli_session *s, const struct fs_attr *root, struct volume_size wanted)
{
	struct kv_volume v;
	int err;

	do {
		err = fs_volume_get(s->fs, root, &v);
		if (err)
			return err;
		v.quota.bytes = wider(v.quota.bytes, wanted.bytes);
		v.quota.inodes = wider(v.quota.inodes, wanted.inodes);
		err = kv_volume_put(s->client, &v);
	} while (err == ERR_CONDITION);
	return err;
}

/* Waits until the controller enforces the quota, so that the next command meets it. */
static int set(struct cli_session *s, const struct volume_args *a, fs_ino dir, struct slice name)
{
	struct kv_volume v, seen = {0};
	struct fs_attr root;
	int err = fs_lookup(s->fs, dir, name, &root);

	if (!err)
		err = a->no_shrink ? grow(s, &root, a->quota) : fs_volume_set(s->fs, &root, a->quota);
	if (!err)
		err = fs_volume_get(s->fs, &root, &v);
	if (err)
		return fail(s, a, err);
	for (uint32_t i = 0; !err && i < LOOKS_MAX; i++) {
		err = kv_volume_ask(s->client, volume_of(v.root), NS_PER_S, &seen);
		if (err || (seen.root == v.root && volume_size_eq(seen.quota, v.quota)))
			break;
		err = fiber_sleep(LOOK_NS);
	}
	if (seen.root != v.root || !volume_size_eq(seen.quota, v.quota))
		cli_error(0, "the quota is stored, but not in force yet: see `paxfs health`");
	v.used = seen.used;
	return show(s, &v, 1);
}

static int create(struct cli_session *s, const struct volume_args *a, fs_ino dir, struct slice name)
{
	struct volume_size quota = {a->quota.bytes % FS_QUOTA_KEEP,
				    a->quota.inodes % FS_QUOTA_KEEP};
	struct fs_cred cred = {geteuid(), getegid(), 022};
	struct fs_attr root;
	int err = fs_volume_make(s->fs, &cred, dir, name, quota, &root);

	return err ? fail(s, a, err) : set(s, a, dir, name);
}

struct rm_progress {
	struct env *env;
	struct progress_line line;
	uint64_t next_ns;
};

static void show_progress(void *ctx, uint64_t deleted)
{
	struct rm_progress *p = ctx;
	uint64_t now = env_mono_ns(p->env);
	struct msg text;

	if (now < p->next_ns)
		return;
	p->next_ns = now + SHOW_NS;
	msg_set(&text, 0, "deleting: %" PRIu64 " entries", deleted);
	progress_line_show(&p->line, &text, now);
}

static int empty(struct cli_session *s, fs_ino root)
{
	struct env *env = loop_env(s->loop);
	struct rm_progress p = {env, .next_ns = env_mono_ns(env) + SHOW_NS};
	int err = fs_tree_empty(s->fs, root, s->options->json ? NULL : show_progress, &p);

	progress_line_clear(&p.line);
	return err;
}

static int rm(struct cli_session *s, const struct volume_args *a, fs_ino dir, struct slice name)
{
	struct kv_volume v;
	struct fs_attr root;
	int err = fs_lookup(s->fs, dir, name, &root);

	if (slice_eq(name, slice_str(".")) || slice_eq(name, slice_str("..")))
		return cli_error(CLI_FAILED, "%s: end the path with the volume's name", a->path.typed);
	if (!err)
		err = fs_volume_get(s->fs, &root, &v);
	if (!err && a->recursive)
		err = empty(s, root.ino);
	if (!err)
		err = fs_rmdir(s->fs, dir, name);
	return err ? fail(s, a, err) : show(s, &v, 0);
}

static int descend(struct fs *fs, struct slice name, bool make, struct fs_attr *dir)
{
	struct fs_cred cred = {geteuid(), getegid(), 022};
	fs_ino parent = dir->ino;
	int err = fs_lookup(fs, parent, name, dir);

	if (err == ERR_NOT_FOUND && make)
		err = fs_mkdir(fs, &cred, parent, name, 0777, dir);
	if (err == ERR_EXISTS)
		err = fs_lookup(fs, parent, name, dir);
	return err || S_ISDIR(dir->mode) ? err : ERR_NOT_DIR;
}

/* If the command dies, the end of its session makes a mount free the files that it has unlinked. */
static int open_session(struct cli_session *s)
{
	struct kv_client_config cfg = cli_client_config(s);
	struct msg m = {""};
	int err;

	cfg.session = cfg.knows_volumes = true;
	cfg.session_ns = 2 * KV_SESSION_NS_MIN; /* until then, others' deleted files wait for it */
	cfg.name = "paxfs volume rm";
	kv_client_close(s->client);
	s->client = NULL;
	err = kv_client_open(&cfg, &s->client, &m);
	return err ? cli_failure(s, err, &m) : CLI_OK;
}

/* Follows no symlink: any user may have planted one. */
static int change(struct cli_session *s, void *ctx)
{
	const struct volume_args *a = ctx;
	struct fs_attr dir = {.ino = FS_ROOT_INO};
	const char *at = a->path.key + strspn(a->path.key, "/");
	int rc = CLI_OK, err = 0;

	if ((a->recursive || a->parents) && s->role < KV_ROLE_ADMIN)
		return cli_lacks_role(s, "admin");
	if (a->recursive)
		rc = open_session(s);
	if (rc == CLI_OK)
		rc = cli_open_fs(s);
	if (rc == CLI_OK)
		rc = mounted_verify(s, &a->path);
	while (rc == CLI_OK && !err) {
		struct slice name = slice_of(at, strcspn(at, "/"));

		at += name.len + strspn(at + name.len, "/");
		if (name.len == 0 ||
		    (dir.ino == FS_ROOT_INO && slice_eq(name, slice_str(".paxfs"))))
			return cli_error(CLI_FAILED, "\"%s\" cannot be a volume", a->path.typed);
		if (!*at)
			return a->change(s, a, dir.ino, name);
		err = descend(s->fs, name, a->parents, &dir);
	}
	return err ? fail(s, a, err) : rc;
}

/* ---- the command line ---- */

/* A path in the mount of a snapshot has the key of the live volume. */
static bool is_read_only(const struct mounted_path *p)
{
	struct statvfs v;

	return p->source && statvfs(p->typed, &v) == 0 && (v.f_flag & ST_RDONLY);
}

static int dispatch(struct volume_args *a, struct cli_line *l)
{
	const char *verb = cli_take_verb(l);
	bool limits = a->quota.bytes != FS_QUOTA_KEEP || a->quota.inodes != FS_QUOTA_KEEP;
	int rc;

	if (parse_is_verb(verb, "create"))
		a->change = create;
	else if (parse_is_verb(verb, "set"))
		a->change = set;
	else if (parse_is_verb(verb, "rm"))
		a->change = rm;
	else if (!parse_is_verb(verb, "ls"))
		return cli_usage("volume",
				 "the first argument must be ls, create, set or rm, not \"%s\"",
				 verb);
	if (a->change != create && limits != (a->change == set))
		return cli_usage("volume", "`%s` %s --quota or --inodes", verb,
				 limits ? "does not take" : "needs");
	if (a->parents && a->change != create)
		return cli_usage("volume", "`%s` does not take --parents", verb);
	if (a->no_shrink && a->change != set)
		return cli_usage("volume", "`%s` does not take --no-shrink", verb);
	if ((a->recursive || a->missing_ok) && a->change != rm)
		return cli_usage("volume", "`%s` does not take --recursive or --missing-ok", verb);
	a->no_shrink |= a->change == create; /* somebody may raise the quota before its end */
	a->o.noatime = a->recursive;
	if (!a->change)
		return l->count ? cli_unexpected("volume", l->words[0])
				: cli_run(&a->o, CLI_FS, list, a);
	if (l->count != 1)
		return cli_usage("volume", "`%s` takes one path", verb);
	rc = mounted_resolve(l->words[0], MOUNTED_REFUSE, &a->path);
	if (rc != CLI_OK)
		return rc;
	if (a->recursive && is_read_only(&a->path))
		return cli_error(CLI_FAILED, "%s lies in a snapshot or a read-only mount", l->words[0]);
	mounted_choose_store(&a->path, &a->o);
	a->o.uses_live_files = true;
	return cli_run(&a->o, CLI_ADMIN, change, a);
}

int cmd_volume(int argc, char **argv)
{
	struct volume_args a = {.quota = {FS_QUOTA_KEEP, FS_QUOTA_KEEP}};
	const struct cli_option options[] = {
		{"--quota SIZE", "the most bytes, such as 10G (0: no limit)", .u64 = &a.quota.bytes,
		 .rule = {PARSE_SIZE, 4096, QUOTA_MAX, "10G", .or_zero = true}},
		{"--inodes N", "the most files and directories (0: no limit)",
		 .u64 = &a.quota.inodes, .rule = {.max = 1ull << VOLUME_SHIFT}},
		{"--parents", "create: also make missing directories above it", .set = &a.parents},
		{"--no-shrink", "set: keep a quota that is higher already", .set = &a.no_shrink},
		{"--recursive", "rm: delete all its files first, without asking", .set = &a.recursive},
		{"--missing-ok", "rm: succeed if PATH does not exist", .set = &a.missing_ok},
		{0}};
	struct cli_line l = {help, options, .client = &a.o, .words_max = INT_MAX};
	int rc = cli_parse(&l, argc, argv) ? dispatch(&a, &l) : l.status;

	mounted_release(&a.path);
	return rc;
}
