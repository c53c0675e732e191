#include "tools/commands/deploy/data_disks.h"

#include <fcntl.h>
#include <limits.h>
#include <linux/fscrypt.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "base/mem.h"
#include "kv/datadir/block_dir.h"
#include "tools/cli/cli.h"
#include "tools/commands/deploy/node_data.h"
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

/* ---- locked directories ---- */

/* The real path of @path, or of its nearest parent that exists. */
static bool find_existing(const char *path, char real[PATH_MAX])
{
	char *rest = mem_must_printf("%s/%s", path[0] == '/' ? "" : ".", path), *slash;
	bool found;

	while (!(found = realpath(rest[0] ? rest : "/", real) != NULL) && (slash = strrchr(rest, '/')))
		*slash = '\0';
	mem_free(rest);
	return found;
}

/* A locked directory hides its names, so a node's files look absent. With a policy of version 1,
 * the key may lie in a keyring that the second call does not search. */
static bool is_locked(const char *dir)
{
	struct fscrypt_get_policy_ex_arg got = {.policy_size = sizeof(got.policy)};
	struct fscrypt_get_key_status_arg key = {.key_spec.type = FSCRYPT_KEY_SPEC_TYPE_IDENTIFIER};
	int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	bool locked = false;

	if (fd < 0)
		return false;
	if (ioctl(fd, FS_IOC_GET_ENCRYPTION_POLICY_EX, &got) == 0 &&
	    got.policy.version == FSCRYPT_POLICY_V2) {
		memcpy(key.key_spec.u.identifier, got.policy.v2.master_key_identifier,
		       FSCRYPT_KEY_IDENTIFIER_SIZE);
		locked = ioctl(fd, FS_IOC_GET_ENCRYPTION_KEY_STATUS, &key) == 0 &&
			 key.status != FSCRYPT_KEY_STATUS_PRESENT;
	}
	close(fd);
	return locked;
}

static int check_directory(const char *path)
{
	char real[PATH_MAX];

	if (!path || !find_existing(path, real) || !is_locked(real))
		return CLI_OK;
	return cli_error(CLI_FAILED,
			 "%s is encrypted and locked: unlock it with `fscrypt unlock` "
			 "(docs/deploy/encryption.md)",
			 real);
}

int data_disks_check(const char *data, const char *blocks)
{
	char *link = mem_must_printf("%s/%s", data, DATADIR_BLOCKS);
	char *linked = block_dir_of_link(AT_FDCWD, link);
	int rc = check_directory(data);

	if (rc == CLI_OK)
		rc = check_directory(blocks ? blocks : linked);
	mem_free(linked);
	mem_free(link);
	return rc;
}
