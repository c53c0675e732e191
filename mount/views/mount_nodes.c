/* Node ids of views. The kernel must not take an inode of a view for the live one, so each gets an id
 * from a counter. The entries lie in the table of mount_inodes.c, and -o max_inodes covers them. */
#include "base/mem.h"
#include "mount/views/mount_views.h"

_Static_assert(offsetof(struct mount_node, known) == 0, "mount__inode_settle frees the node");

struct mount_node *mount__node_find(struct mount *mt, uint64_t id)
{
	return (struct mount_node *)mount__inode_find(mt->inodes, id);
}

struct mount_node *mount__node_of(struct mount_view *v, fs_ino ino)
{
	struct mount_node *n;

	HASH_FIND(hh, v->nodes, &ino, sizeof(ino), n);
	return n;
}

uint64_t mount__node_given(struct mount_view *v, const struct fs_attr *a)
{
	struct mount_node *n = mount__node_of(v, a->ino);

	if (!n) {
		n = mem_must_alloc(sizeof(*n));
		n->known.ino = NODE_PRIVATE + ++v->mount->views->last_node;
		n->view = v;
		n->ino = a->ino;
		mount__inode_add(v->mount->inodes, &n->known);
		HASH_ADD(hh, v->nodes, ino, sizeof(n->ino), n);
		if (!v->snapshot)
			buf_add(&v->seen, &n->ino, sizeof(n->ino));
		buf_must(&v->seen);
	}
	n->known.mode = a->mode;
	n->known.mtime_ns = a->mtime_ns;
	n->known.lookups++;
	return n->known.ino;
}

void mount__node_back(struct mount *mt, uint64_t id, uint64_t count)
{
	struct mount_node *n = mount__node_find(mt, id);

	if (n && count >= n->known.lookups)
		HASH_DEL(n->view->nodes, n);
	(void)mount__inode_back(mt->inodes, id, count);
}

void mount__nodes_drop(struct mount_view *v, struct buf *ids)
{
	for (size_t i = 1; v->nodes; i++) {
		uint64_t id = v->nodes->known.ino;

		buf_add(ids, &id, sizeof(id));
		mount__node_back(v->mount, id, UINT64_MAX);
		mount__view_pause(i);
	}
}
