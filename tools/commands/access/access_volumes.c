/* `paxfs access grant --volume`: from paths to the roots of volumes. */
#include <sys/stat.h>

#include "base/err.h"
#include "fs/names/by_number.h"
#include "fs/volume.h"
#include "tools/commands/access/cmd_access.h"

int access_take_volume(const char *command, const char *path, void *args)
{
	struct access_args *a = args;

	if (a->volume_count == KV_TENANCY_VOLUMES)
		return cli_usage(command, "a credential names at most %u volumes", KV_TENANCY_VOLUMES);
	a->volume_args[a->volume_count++] = path;
	return CLI_OK;
}

int access_with_volumes(struct access_args *a, int (*run)(struct access_args *a))
{
	int rc = CLI_OK;

	for (uint32_t i = 0; rc == CLI_OK && i < a->volume_count; i++)
		rc = mounted_resolve(a->volume_args[i], MOUNTED_REFUSE, &a->volumes[i]);
	if (rc == CLI_OK && a->volume_count > 0)
		mounted_choose_store(&a->volumes[0], &a->options);
	if (rc == CLI_OK)
		rc = access_as_admin(a, run);
	for (uint32_t i = 0; i < a->volume_count; i++)
		mounted_release(&a->volumes[i]);
	return rc;
}

/* Follows no symlink: any user may have planted one. */
static int find_directory(struct fs *fs, const char *key, struct fs_attr *dir)
{
	int err = fs_getattr(fs, FS_ROOT_INO, dir);

	for (size_t len; !err && (len = strcspn(key += strspn(key, "/"), "/")) > 0; key += len) {
		err = fs_lookup(fs, dir->ino, slice_of(key, len), dir);
		if (!err && !S_ISDIR(dir->mode))
			err = ERR_NOT_DIR;
	}
	return err;
}

static int refuse(struct cli_session *s, const char *typed, fs_ino dir, int err)
{
	if (err == ERR_NOT_FOUND)
		return cli_error(CLI_FAILED, "%s does not exist: make it with `paxfs volume create`",
				 typed);
	if (err == ERR_NO_DATA && volume_of(dir))
		return cli_error(CLI_FAILED, "%s lies inside a volume: name the whole volume, which "
					     "`paxfs volume ls` shows", typed);
	if (err == ERR_NO_DATA)
		return cli_error(CLI_FAILED, "%s is a plain directory, and only a volume can confine a "
					     "key: make one with `paxfs volume create`, and copy the "
					     "files into it", typed);
	if (err == ERR_LIMIT || err == ERR_INVAL)
		return cli_error(CLI_FAILED, "%s: a credential's paths have at most %u bytes together, "
					     "and no control character: rename the volume", typed,
				 KV_TENANCY_SIZE - KV_TENANCY_VOLUMES);
	return cli_store_error(s, typed, err);
}

static int add_volume(struct access_args *a, const struct mounted_path *p)
{
	struct cli_session *s = a->session;
	struct buf path = BUF_INIT;
	struct fs_attr dir = {0};
	struct kv_volume v;
	int rc = mounted_verify(s, p), err;

	if (rc != CLI_OK)
		return rc;
	err = find_directory(s->fs, p->key, &dir);
	if (!err)
		err = fs_volume_get(s->fs, &dir, &v);
	if (!err)
		err = fs_dir_path(s->fs, dir.ino, &path);
	if (!err)
		err = kv_tenancy_add(&a->pass.tenancy, dir.ino, buf_slice(&path));
	if (!err && a->pass.tenancy.writes)
		err = fs_volume_note_writer(s->fs, &dir);
	buf_release(&path);
	return err ? refuse(s, p->typed, dir.ino, err) : CLI_OK;
}

int access_find_volumes(struct access_args *a)
{
	int rc = cli_connect(a->session, CLI_FS);

	for (uint32_t i = 0; rc == CLI_OK && i < a->volume_count; i++)
		rc = add_volume(a, &a->volumes[i]);
	return rc;
}
