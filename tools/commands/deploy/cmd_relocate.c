/* `paxfs relocate`: moves a node's block files, and tells its service. */
#include <errno.h>
#include <grp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "tools/cli/node_service.h"
#include "tools/commands/commands.h"
#include "tools/commands/deploy/block_move.h"
#include "tools/commands/deploy/data_disks.h"
#include "tools/commands/deploy/node_data.h"
#include "tools/commands/deploy/service.h"
#include "tools/output/json_out.h"

static const char help[] =
	"usage: paxfs relocate --data DIR --blocks DIR\n\n"
	"Copies the block files of a stopped node to another disk, and makes the node and\n"
	"its service use them there. It keeps the old files. After an interruption, the\n"
	"same command goes on.\n\n";

struct relocation {
	const char *dir, *typed;
	bool json, has_service;
	char blocks[PATH_MAX];
	struct node_service service;
	struct block_move move;
};

static int prepare(struct relocation *r)
{
	int rc;

	r->has_service = node_service_of_dir(r->dir, &r->service);
	if (r->has_service && geteuid() != 0)
		return cli_error(CLI_FAILED, "only root can change %s", r->service.unit);
	if (!realpath(r->typed, r->blocks))
		return cli_error(CLI_FAILED, "%s: %s", r->typed, strerror(errno));
	if (!r->has_service)
		return CLI_OK;
	rc = node_data_check_path("relocate", "--blocks", r->blocks);
	if (rc == CLI_OK)
		rc = node_service_lock();
	return rc == CLI_OK ? data_disks_mount(r->blocks) : rc;
}

/* The node's user chooses where the link leads, and must own the new files. */
static int move_as_owner(struct relocation *r)
{
	bool is_root = geteuid() == 0;
	struct msg m = {""};
	struct stat st;
	int err;

	if (stat(r->dir, &st) != 0)
		return cli_error(CLI_FAILED, "%s: %s", r->dir, strerror(errno));
	if (is_root && st.st_uid != 0 &&
	    (setgroups(0, NULL) != 0 || setegid(st.st_gid) != 0 || seteuid(st.st_uid) != 0))
		return cli_error(CLI_FAILED, "cannot become the owner of %s: %s", r->dir,
				 strerror(errno));
	err = block_move(r->dir, r->blocks, &r->move, &m);
	CHECK(!is_root || (seteuid(0) == 0 && setegid(getgid()) == 0));
	if (err == ERR_LOCKED)
		msg_add(&m, "; stop the node first");
	return err ? cli_error(CLI_FAILED, "%s", m.text) : CLI_OK;
}

/* Changes the line @key, or appends it in @section. Frees @text; the caller owns the result. */
static char *name_disk(const struct relocation *r, char *text, const char *section, const char *key)
{
	char *old = mem_must_printf("%s%s\n", key, r->service.blocks), *edited;
	const char *at = r->service.blocks[0] ? strstr(text, old) : NULL;

	if (at)
		edited = mem_must_printf("%.*s%s%s\n%s", (int)(at - text), text, key, r->blocks,
					 at + strlen(old));
	else
		edited = mem_must_printf("%s%s%s%s\n", text, section, key, r->blocks);
	mem_free(old);
	mem_free(text);
	return edited;
}

static int update_service(const struct relocation *r)
{
	char *text = settings_file_read(r->service.drop_ins, NODE_SERVICE_DROP_IN);
	int rc;

	if (!strstr(text, NODE_SERVICE_START)) {
		mem_free(text);
		return cli_error(CLI_FAILED, "cannot read %s/" NODE_SERVICE_DROP_IN,
				 r->service.drop_ins);
	}
	text = name_disk(r, text, "", NODE_SERVICE_BLOCKS);
	text = name_disk(r, text, "\n[Unit]", "\nRequiresMountsFor=");
	text = name_disk(r, text, "\n[Service]", "\nReadWritePaths=-");
	rc = settings_file_replace(r->service.drop_ins, NODE_SERVICE_DROP_IN, text);
	mem_free(text);
	if (rc == CLI_OK && !service_ctl("daemon-reload", NULL))
		return cli_error(CLI_FAILED, "`systemctl daemon-reload` has failed");
	return rc;
}

static int tell(const struct relocation *r)
{
	json_t *result;

	if (!r->json) {
		printf("the node has its block files in %s: start it\n", r->blocks);
		if (r->move.old)
			printf("keep %s until `paxfs scrub --wait` finds no damage\n", r->move.old);
		return cli_flush(CLI_OK);
	}
	result = json_pack("{s:I}", "copied_bytes", (json_int_t)r->move.bytes);
	json_put_text(result, "blocks", r->blocks);
	if (r->move.old)
		json_put_text(result, "old_files", r->move.old);
	return json_print(result, JSON_COMPACT);
}

int cmd_relocate(int argc, char **argv)
{
	struct relocation r = {0};
	const struct cli_option options[] = {
		{"-d, --data DIR", "the node's data directory", .text = &r.dir, .offers = "@dirs"},
		{"--blocks DIR", "the new disk", .text = &r.typed, .offers = "@dirs"},
		{CLI_OUTPUT("", &r.json)},
		{0}};
	struct cli_line l = {help, options, .words_max = 0};
	int rc;

	if (!cli_parse(&l, argc, argv))
		return l.status;
	if (!r.dir || !r.typed)
		return cli_usage("relocate", "give --data and --blocks");
	rc = prepare(&r);
	if (rc == CLI_OK)
		rc = move_as_owner(&r);
	if (rc == CLI_OK && r.has_service)
		rc = update_service(&r);
	if (rc == CLI_OK)
		rc = tell(&r);
	mem_free(r.move.old);
	return rc;
}
