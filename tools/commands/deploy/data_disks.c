#include "tools/commands/deploy/data_disks.h"

#include "base/mem.h"
#include "tools/cli/cli.h"
#include "tools/commands/deploy/service.h"

/* systemctl takes a directory for its mount unit. Lines of fstab have a unit file, too. */
static bool has_unit_file(const char *dir)
{
	char *path = service_property(dir, "FragmentPath");
	bool has = path[0] == '/';

	mem_free(path);
	return has;
}

int data_disks_mount(const char *path)
{
	int rc = CLI_OK;

	if (!service_ctl("daemon-reload", NULL)) /* fstab may have a new line */
		return cli_error(CLI_FAILED, "`systemctl daemon-reload` has failed");
	for (size_t len = 0; rc == CLI_OK && path[len];) {
		char *dir;

		len += 1 + strcspn(path + len + 1, "/");
		dir = mem_must_printf("%.*s", (int)len, path);
		if (has_unit_file(dir) && service_start(dir) != 0)
			rc = cli_error(CLI_FAILED, "cannot mount %s: see `systemctl status %s`",
				       dir, dir);
		mem_free(dir);
	}
	return rc;
}
