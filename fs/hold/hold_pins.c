/* Inodes that stay until the kernel has forgotten them (README.md, "Pins"). */
#include "fs/hold/hold.h"

void fs_pins_enable(struct fs *fs, fs_pinned_fn *fn)
{
	CHECK(!fs->view);
	fs->holds->pinned = fn;
}

void fs_pin(struct fs *fs, fs_ino ino)
{
	const struct fs_node *n = fs__node_find(fs, ino);

	if (n && n->pinned)
		return;
	fs__node_get(fs, ino)->pinned = true;
	if (fs->holds->pinned)
		fs->holds->pinned(fs->o.session_ctx, ino);
}

void hold__pin_victim(struct fs *fs, fs_ino ino)
{
	if ((fs->live ? fs->live : fs)->holds->pinned)
		fs_pin(fs, ino);
}

void fs_unpin(struct fs *fs, fs_ino ino)
{
	struct fs_node *n = fs__node_find(fs, ino);

	if (!n || !n->pinned)
		return;
	n->pinned = false;
	fs__hold_unused(fs, n);
	fs__node_put(fs, n);
}

void hold__unpin_all(struct fs *fs)
{
	struct hold_list pinned = {0};

	for (const struct fs_node *n = fs->nodes; n; n = n->hh.next)
		if (n->pinned)
			hold__add(&pinned, n->ino);
	for (uint32_t i = 0; i < pinned.count; i++)
		fs_unpin(fs, pinned.v[i]);
	hold__release(&pinned);
}

bool fs_is_open(struct fs *fs, fs_ino ino)
{
	const struct fs_node *n = fs__node_find(fs, ino);

	return n && n->opens > 0;
}
