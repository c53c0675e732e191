/* A walk shows the root of a volume with one more attribute, which has its quotas: "BYTES INODES".
 * The maker turns that into a volume again. So archives need no format of their own for volumes. */
#include <inttypes.h>
#include <stdio.h>

#include "fs/tree/tree_internal.h"
#include "fs/volume.h"

int tree__read_volume(struct tree_item *it)
{
	struct fs_tree_xattr sizes = {.name.len = strlen(TREE_X_VOLUME)};
	struct kv_volume v;
	char text[48];
	int err = fs_volume_get(it->crew->fs, &it->e.attr, &v);

	if (err)
		return err == ERR_NO_DATA ? 0 : err;
	snprintf(text, sizeof(text), "%" PRIu64 " %" PRIu64, v.quota.bytes, v.quota.inodes);
	sizes.value.len = strlen(text);
	buf_add_slice(&it->xattr_bytes, slice_str(TREE_X_VOLUME));
	buf_add_slice(&it->xattr_bytes, slice_str(text));
	buf_add(&it->xattrs, &sizes, sizeof(sizes));
	return 0;
}

static bool parse_quota(struct slice text, struct volume_size *out)
{
	uint64_t *n = &out->bytes;

	*out = (struct volume_size){0};
	for (size_t i = 0; i < text.len; i++) {
		if (text.p[i] == ' ' && n == &out->bytes)
			n = &out->inodes;
		else if (text.p[i] >= '0' && text.p[i] <= '9' && *n < INT64_MAX / 10)
			*n = *n * 10 + text.p[i] - '0';
		else
			return false;
	}
	return n == &out->inodes;
}

const struct fs_tree_xattr *tree__find_volume(const struct fs_tree_xattr *xattrs, uint32_t count)
{
	struct volume_size quota;

	for (uint32_t i = 0; i < count; i++)
		if (slice_eq(xattrs[i].name, slice_str(TREE_X_VOLUME)) &&
		    parse_quota(xattrs[i].value, &quota))
			return &xattrs[i];
	return NULL;
}

/* The quota comes last, because the old contents may exceed it. */
int tree__mkdir(struct fs *fs, fs_ino dir, struct slice name, enum tree_dir kind, struct fs_attr *a)
{
	static const struct fs_cred root = {.umask = 077};
	bool volume = kind != TREE_PLAIN;
	int err = volume ? fs_volume_make(fs, &root, dir, name, (struct volume_size){0}, a) : 0;

	if (!volume || err == ERR_LEVEL || err == ERR_ACCESS || err == ERR_CROSS_VOLUME ||
	    err == ERR_LIMIT || err == ERR_RANGE)
		return fs_mkdir(fs, &root, dir, name, 0700, a);
	return err || kind == TREE_VOLUME ? err : fs_volume_note_writer(fs, a);
}

static int tell_lost(struct fs *fs, fs_ino dir)
{
	const struct fs_options *o = fs->live ? &fs->live->o : &fs->o;
	struct buf path = BUF_INIT;
	int err = fs_dir_path(fs, dir, &path);

	buf_add_u8(&path, '\0');
	buf_must(&path);
	if (!err && o->volume_lost)
		o->volume_lost(path.len > 1 ? (char *)path.data : "/");
	buf_release(&path);
	return err;
}

int tree__set_volume(struct fs *fs, fs_ino dir, const struct fs_tree_xattr *x, bool adopted)
{
	const struct fs *live = fs->live ? fs->live : fs;
	struct volume_size quota;
	struct kv_volume v;
	struct fs_attr a;
	int err = fs_getattr(fs, dir, &a);

	(void)parse_quota(x->value, &quota);
	if (!err)
		err = fs_volume_get(fs, &a, &v);
	if (!err && !v.quota.bytes && !v.quota.inodes && !volume_size_eq(v.quota, quota))
		err = adopted || v.creator == kv_client_id(live->b.client)
			      ? fs_volume_set(fs, &a, quota)
			      : ERR_NO_DATA;
	return err == ERR_NO_DATA || err == ERR_ACCESS ? tell_lost(fs, dir) : err;
}
