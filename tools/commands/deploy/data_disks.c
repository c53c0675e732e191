#include "tools/commands/deploy/data_disks.h"

#include <spawn.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/mem.h"
#include "tools/cli/cli.h"
#include "tools/commands/deploy/service.h"

/* systemctl takes a directory for its mount unit. Lines of fstab have a unit file, too. */
static bool has_unit_file(const char *dir)
{
	const char *argv[] = {"systemctl", "show", "--value", "--property=FragmentPath", dir, NULL};
	int out = memfd_create("unit", MFD_CLOEXEC);
	posix_spawn_file_actions_t actions;
	char first = '\0';
	bool has;
	pid_t pid;

	if (out < 0)
		return false;
	posix_spawn_file_actions_init(&actions);
	posix_spawn_file_actions_adddup2(&actions, out, STDOUT_FILENO);
	has = posix_spawnp(&pid, argv[0], &actions, NULL, (char *const *)argv, environ) == 0 &&
	      waitpid(pid, NULL, 0) == pid && pread(out, &first, 1, 0) == 1 && first == '/';
	posix_spawn_file_actions_destroy(&actions);
	close(out);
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
		if (has_unit_file(dir) && !service_ctl("start", dir))
			rc = cli_error(CLI_FAILED, "cannot mount %s: see `systemctl status %s`",
				       dir, dir);
		mem_free(dir);
	}
	return rc;
}
