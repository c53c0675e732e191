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

void mount__node_leave(struct mount_inode *e)
{
	struct mount_node *n = container_of(e, struct mount_node, known);

	block_cache_drop(&n->view->mount->copies, e->ino);
	HASH_DEL(n->view->nodes, n);
}

static struct mount_inode *find_or_add(struct mount_view *v, fs_ino ino)
{
	struct mount_node *n = mount__node_of(v, ino);

	if (!n) {
		n = mem_must_alloc(sizeof(*n));
		n->known.ino = NODE_PRIVATE + ++v->mount->views->last_node;
		n->known.of_view = true;
		n->view = v;
		n->ino = ino;
		mount__inode_add(v->mount->inodes, &n->known);
		HASH_ADD(hh, v->nodes, ino, sizeof(n->ino), n);
		if (!v->snapshot)
			buf_add(&v->seen, &n->ino, sizeof(n->ino));
		buf_must(&v->seen);
	}
	return &n->known;
}

uint64_t mount__node_id(fs_ino ino)
{
	const struct mount_node *n;

	if (!mount__view())
		return ino;
	n = mount__node_of(mount__view(), ino);
	return n ? n->known.ino : 0;
}

struct mount_inode *mount__node_get(fs_ino ino)
{
	const struct mount_request *r = mount__request();

	return r->view ? find_or_add(r->view, ino) : mount__inode_get(r->mount->inodes, ino);
}

uint64_t mount__node_given(struct mount_view *v, const struct fs_attr *a)
{
	struct mount_inode *e = find_or_add(v, a->ino);

	e->lookups++;
	return e->ino;
}

void mount__node_back(struct mount *mt, uint64_t id, uint64_t count)
{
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
