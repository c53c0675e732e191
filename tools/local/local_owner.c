/* Whom the top directory of a local store belongs to. */
#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "kv/site.h"
#include "tools/cli/caller.h"
#include "tools/local/local.h"

static int run_hint(struct cli_session *cs, void *ctx)
{
	const struct local_store *s = ctx;
	char *command, *data;
	struct fs_attr a;
	struct kv_site site;

	if (kv_site_get(cs->client, &site, &(struct msg){""}) != 0 || site.state != KV_SITE_SOURCE ||
	    cli_open_fs(cs) != CLI_OK)
		return CLI_OK;
	if (fs_getattr(cs->fs, FS_ROOT_INO, &a) != 0 || a.uid != 0 || (a.mode & 0002))
		return CLI_OK;
	command = caller_command();
	data = caller_quoted(s->data);
	printf("  note       the top directory belongs to root; to write there, make it yours:\n"
	       "             %s%s local chown --data %s\n",
	       caller_sudo(), command, data);
	mem_free(command);
	mem_free(data);
	return CLI_OK;
}

void local_hint_owner(const struct local_store *s)
{
	struct cli_client_options o;
	char *endpoints;

	if (caller_cred().uid == 0)
		return;
	endpoints = local_store_endpoints(s);
	o = local_store_options(s, endpoints);
	(void)cli_run(&o, CLI_CLIENT, run_hint, (void *)(uintptr_t)s);
	mem_free(endpoints);
}

static int run_chown(struct cli_session *cs, void *ctx)
{
	struct fs_cred c = caller_cred();
	struct fs_attr in = {.uid = c.uid, .gid = c.gid}, out;
	int err = fs_setattr(cs->fs, FS_ROOT_INO, FS_SET_UID | FS_SET_GID, &in, &out);

	(void)ctx;
	if (err)
		return cli_error(cli_exit_code(err),
				 "cannot change the owner of the top directory: %s", err_text(err));
	printf("the store's top directory now belongs to user %u, group %u; the files in it keep "
	       "their owners\n",
	       out.uid, out.gid);
	return CLI_OK;
}

int local_chown(const struct local_args *a)
{
	struct cli_client_options o;
	char *endpoints;
	struct local_store s;
	struct msg m = {""};
	int rc;

	if (local_store_load(&s, a->data, &m) != 0)
		return cli_error(CLI_FAILED, "%s", m.text);
	endpoints = local_store_endpoints(&s);
	o = local_store_options(&s, endpoints);
	o.uses_live_files = true;
	rc = cli_run(&o, CLI_FS, run_chown, NULL);
	mem_free(endpoints);
	local_store_release(&s);
	return rc;
}
