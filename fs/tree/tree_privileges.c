/* A restore keeps the privileges of a tenant's files only in a volume where mounts hide them. */
#include "fs/rights/fs_privileges.h"
#include "fs/tree/tree_internal.h"

bool fs_tree_has_privileges(const struct fs_tree_entry *e)
{
	for (uint32_t i = 0; !S_ISDIR(e->attr.mode) && i < e->xattr_count; i++)
		if (fs_xattr_is_privilege(e->xattrs[i].name))
			return true;
	return fs_attr_has_privileges(&e->attr);
}

bool fs_tree_needs_trust(const struct fs_tree_entry *e)
{
	return S_ISDIR(e->attr.mode) ? tree__find_volume(e->xattrs, e->xattr_count) != NULL
				     : fs_tree_has_privileges(e);
}

struct fs_tree_entry fs_tree_without_privileges(const struct fs_tree_entry *e, struct buf *xattrs)
{
	struct fs_tree_entry plain = *e;

	fs_attr_drop_privileges(&plain.attr);
	buf_reset(xattrs);
	for (uint32_t i = 0; i < e->xattr_count; i++)
		if (!fs_xattr_is_privilege(e->xattrs[i].name))
			buf_add(xattrs, &e->xattrs[i], sizeof(*e->xattrs));
	buf_must(xattrs);
	plain.xattrs = (void *)xattrs->data;
	plain.xattr_count = (uint32_t)(xattrs->len / sizeof(*e->xattrs));
	return plain;
}

int tree__judge_source(struct fs *fs, struct fs_tree_entry *e)
{
	bool trusted = true;
	int err = fs_tree_needs_trust(e) ? fs_is_trusted(fs, e->attr.ino, &trusted) : 0;

	e->untrusted = !trusted;
	return err;
}

int tree__must_strip(struct fs *fs, fs_ino ino, const struct fs_tree_entry *e, bool *strips)
{
	*strips = false;
	return e->untrusted && fs_tree_has_privileges(e) ? fs_is_trusted(fs, ino, strips) : 0;
}
