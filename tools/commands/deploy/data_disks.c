#include "tools/commands/deploy/data_disks.h"

#include <fcntl.h>
#include <limits.h>
#include <linux/fscrypt.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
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

/* ---- disks that are not ready ---- */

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

static bool lacks_mount(const char *dir)
{
	struct statx st;

	return statx(AT_FDCWD, dir, 0, 0, &st) == 0 &&
	       (st.stx_attributes_mask & ~st.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
}

/* It resolves no mount point, because another one may hang. In a chroot, "/" need not be a mount. */
static int check_mounted(const char *dir)
{
	FILE *fstab = fopen("/etc/fstab", "re");
	char line[PATH_MAX], point[PATH_MAX], first;
	int rc = CLI_OK;

	while (rc == CLI_OK && fstab && fgets(line, sizeof(line), fstab)) {
		if (sscanf(line, " %c", &first) != 1 || first == '#' ||
		    sscanf(line, "%*s %4095s", point) != 1)
			continue;
		for (size_t len = strlen(point); len > 0 && point[len - 1] == '/';)
			point[--len] = '\0';
		if (point[0] && node_data_is_within(dir, point) && lacks_mount(point))
			rc = cli_error(CLI_FAILED,
				       "%s is not mounted, although /etc/fstab lists it: mount its disk",
				       point);
	}
	if (fstab)
		(void)fclose(fstab);
	return rc;
}

static int check_directory(const char *path, bool is_new)
{
	char real[PATH_MAX];

	if (!path || !find_existing(path, real))
		return CLI_OK;
	if (is_locked(real))
		return cli_error(CLI_FAILED,
				 "%s is encrypted and locked: unlock it with `fscrypt unlock` "
				 "(docs/deploy/encryption.md)",
				 real);
	return is_new ? check_mounted(real) : CLI_OK;
}

int data_disks_check(const char *data, const char *blocks)
{
	bool is_new = datadir_state(data) == DATADIR_IS_EMPTY;
	char *link = mem_must_printf("%s/%s", data, DATADIR_BLOCKS);
	char *linked = block_dir_of_link(AT_FDCWD, link);
	int rc = check_directory(data, is_new);

	if (rc == CLI_OK)
		rc = check_directory(blocks ? blocks : linked, is_new);
	mem_free(linked);
	mem_free(link);
	return rc;
}
