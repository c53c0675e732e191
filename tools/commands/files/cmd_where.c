/* `paxfs where`: on which shard, group and nodes a file lives. */
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/err.h"
#include "base/mem.h"
#include "tools/commands/files/cmd_kv.h"
#include "tools/commands/commands.h"
#include "tools/output/json_out.h"
#include "tools/cli/mounted.h"
#include "tools/output/screen.h"
#include "tools/output/status_text.h"

static const char help[] =
	"usage: paxfs where PATH...\n\n"
	"Shows where files are stored: inode, shard, group, leader and replicas, and the\n"
	"groups that have the file's name and the beginning of its data. PATH is a path\n"
	"inside a mount, or a key. If PATH ends in a symbolic link, the command shows the\n"
	"link itself. `paxfs shards` takes the shard as it is shown.\n\n";

struct where_args {
	struct cli_client_options o;
	struct mounted_path *found; /* those that were not refused */
	int found_count;
};

static int show(struct cli_session *s, const char *path, const struct fs_answer *w)
{
	const struct kv_layout *l = kv_client_layout(s->client);
	uint32_t shard = kv_layout_shard_of(l, buf_slice(&w->data));
	uint32_t id = kv_layout_place(&l->shards[shard]);
	uint64_t ino = fs_ino_shown(w->ino);
	char replicas[64];

	status_members(kv_layout_group(l, w->inode_group), replicas);
	if (s->options->json) {
		json_t *o = json_object();

		json_put_text(o, "path", path);
		json_object_set_new(o, "ino", json_integer((json_int_t)ino));
		json_object_set_new(o, "shard", json_integer(shard));
		json_object_set_new(o, "shard_id", json_sprintf("%04x", id));
		json_object_set_new(o, "group", json_integer(w->inode_group));
		json_object_set_new(o, "dentry_group", json_integer(w->dentry_group));
		json_object_set_new(o, "data_group", json_integer(w->data_group));
		json_object_set_new(o, "leader", json_integer(w->leader));
		json_object_set_new(o, "replicas", json_string(replicas));
		return json_print(o, JSON_COMPACT);
	}
	screen_write_name(slice_str(path));
	printf(": inode %llu, shard %04x, group %u (leader node %u, replicas %s); name in group "
	       "%u, data in group %u; shard id %04x\n", /* scripts read the last word */
	       (unsigned long long)ino, id, w->inode_group, w->leader, replicas, w->dentry_group,
	       w->data_group, id);
	return CLI_OK;
}

static int run(struct cli_session *s, void *ctx)
{
	struct where_args *a = ctx;
	int rc = CLI_OK;

	for (int i = 0; i < a->found_count && rc != CLI_UNREACHABLE; i++) {
		const char *path = a->found[i].typed;
		struct fs_answer w = {.ino = 0};
		int err, refused = mounted_verify(s, &a->found[i]);

		if (refused) {
			rc = refused;
			continue;
		}
		err = kv_call_on(s, slice_str(a->found[i].key), (struct fs_call){.verb = FS_WHERE}, &w);
		if (err == ERR_NOT_FOUND)
			rc = cli_error(CLI_FAILED, "%s: no such file or key", path);
		else if (err)
			rc = cli_store_error(s, path, err);
		else if (show(s, path, &w) != CLI_OK)
			rc = CLI_FAILED;
		fs_answer_release(&w);
	}
	return rc;
}

/* A refused path does not hide the others. */
static int resolve_and_run(struct where_args *a, char **paths, int count)
{
	int rc = CLI_OK;

	a->found = mem_must_alloc((size_t)count * sizeof(*a->found));
	for (int i = 0; i < count; i++) {
		if (mounted_resolve(paths[i], MOUNTED_INSPECT, &a->found[a->found_count]) == CLI_OK)
			a->found_count++;
		else
			mounted_release(&a->found[a->found_count]);
	}
	if (a->found_count > 0) {
		mounted_choose_store(a->found, &a->o);
		rc = cli_run(&a->o, CLI_KEYS, run, a);
	}
	if (rc == CLI_OK && a->found_count < count)
		rc = CLI_FAILED;
	for (int i = 0; i < a->found_count; i++)
		mounted_release(&a->found[i]);
	mem_free(a->found);
	return rc;
}

int cmd_where(int argc, char **argv)
{
	struct where_args a = {.found = NULL};
	struct cli_line l = {help, .client = &a.o, .words_max = INT_MAX, .has_keys = true};

	if (!cli_parse(&l, argc, argv))
		return l.status;
	if (l.count == 0)
		return cli_usage("where", "give a file or a key: paxfs where PATH...");
	return resolve_and_run(&a, l.words, l.count);
}
