/* Node ids of views. The kernel must not take an inode of a view for the live one, and a file
 * handle has only a node id and a generation. So an id names its view's slot and its inode. The
 * entries lie in the table of mount_inodes.c, and -o max_inodes covers them. */
#include "base/mem.h"
#include "base/u64.h"
#include "mount/cache/mount_pages.h"
#include "mount/handover/handover_state.h"
#include "mount/handover/mount_saved.h"
#include "mount/views/mount_views.h"

static_assert(offsetof(struct mount_node, known) == 0, "mount__inode_settle frees the node");

#define IN_SLOT	  ((1ull << NODE_SLOT_SHIFT) - 1)
#define SLOT_STEP 2371u /* a prime; with 1, a displaced snapshot would displace all later ones */
#define SPREAD	  0x9e3779b1u
#define GOLDEN_RATIO 0x9e3779b97f4a7c15u

/* ---- slots and handles ---- */

static struct mount_slot *slot_of(const struct mount *mt, uint64_t id)
{
	if (id < NODE_PRIVATE || id >= NODE_COUNTED)
		return NULL;
	return &mt->views->slots[(id - NODE_PRIVATE) >> NODE_SLOT_SHIFT];
}

/* A successor must not reuse the slot either. */
static void set_lookups(const struct mount *mt, struct mount_slot *s, uint64_t lookups)
{
	s->lookups = mt->state->head->view_lookups[s - mt->views->slots] = lookups;
}

void mount__slot_take(struct mount_view *v)
{
	struct mount_views *all = v->mount->views;
	struct mount_slot *first = all->slots + (v->snapshot ? 0 : SNAPSHOT_SLOTS);
	uint32_t count = v->snapshot ? SNAPSHOT_SLOTS : NODE_SLOTS - SNAPSHOT_SLOTS;
	uint64_t id = v->snapshot ? v->snapshot->pinned.id : v->id + all->nonce;

	if (v->slot)
		return;
	for (uint64_t i = 0; i < count; i++) {
		struct mount_slot *s = first + ((uint32_t)id + i * SLOT_STEP) % count;

		if (s->view || s->lookups > 0)
			continue;
		s->view = v;
		s->generation = (uint32_t)(id + (id >> 32) * SPREAD);
		v->slot = s;
		return;
	}
}

uint32_t mount__generation(const struct mount *mt, uint64_t id)
{
	const struct mount_slot *s = slot_of(mt, id);

	if (id == FUSE_ROOT_ID) /* the kernel accepts no other */
		return 0;
	if (id < NODE_PRIVATE || (id >= NODE_CONTROL && id <= NODE_SNAPSHOTS))
		return mt->views->generation;
	return mt->views->generation + (s ? s->generation : mt->views->nonce);
}

/* 0: the counter of @ino is too large. */
static uint64_t pack(fs_ino ino)
{
	if (fs_counter_of(ino) > FS_SHORT_MASK)
		return 0;
	return ino >> FS_NUMBER_BITS << VOLUME_SHIFT | (ino & FS_SHORT_MASK);
}

/* The entry of v->firsts for the inodes that pack() maps to @packed. It is 0 if none was seen. */
static fs_ino *first_of(const struct mount_view *v, uint64_t packed)
{
	size_t at = (packed * GOLDEN_RATIO >> 32) % v->firsts_count;

	while (v->firsts[at] && pack(v->firsts[at]) != packed)
		at = (at + 1) % v->firsts_count;
	return &v->firsts[at];
}

static void note_seen(struct mount_view *v, fs_ino ino)
{
	size_t from = v->seen.len;

	buf_add(&v->seen, &ino, sizeof(ino));
	buf_must(&v->seen);
	if (v->firsts_count < 2 * v->seen.len / sizeof(ino)) {
		mem_free(v->firsts);
		v->firsts_count = 4 * v->seen.len / sizeof(ino);
		v->firsts = mem_must_alloc(v->firsts_count * sizeof(ino));
		from = 0;
	}
	for (size_t at = from; at < v->seen.len; at += sizeof(ino)) {
		fs_ino *first;

		memcpy(&ino, v->seen.data + at, sizeof(ino));
		first = first_of(v, pack(ino));
		if (!*first)
			*first = ino;
	}
}

/* A tenant can give its inode the place and counter of one in another volume. A transaction can
 * write, so there an id stays with its first inode, even after the kernel has forgotten it. */
static uint64_t new_id(const struct mount_view *v, fs_ino ino)
{
	struct mount_views *all = v->mount->views;
	uint64_t id = v->slot && pack(ino) ? NODE_OF_SLOT(v->slot - all->slots) + pack(ino) : 0;

	if (id && (v->snapshot ? !mount__node_find(v->mount, id) : *first_of(v, pack(ino)) == ino))
		return id;
	v->mount->state->head->last_node = ++all->last_node;
	return NODE_COUNTED + all->last_node;
}

struct mount_view *mount__node_recall(struct mount *mt, uint64_t id, fs_ino *ino)
{
	const struct mount_slot *s = slot_of(mt, id);
	struct mount_view *v = s ? s->view : NULL;

	if (!v || v->state == VIEW_ENDED || !(id & FS_SHORT_MASK))
		return NULL;
	if (v->snapshot) {
		*ino = (id & IN_SLOT) >> VOLUME_SHIFT << FS_NUMBER_BITS | (id & FS_SHORT_MASK);
		return v;
	}
	*ino = v->firsts ? *first_of(v, id & IN_SLOT) : 0;
	return *ino ? v : NULL;
}

/* ---- the inodes that the kernel knows ---- */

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

	mount__copies_drop(n->view->mount, e->ino);
	HASH_DEL(n->view->nodes, n);
}

static struct mount_node *add(struct mount_view *v, uint64_t id, fs_ino ino)
{
	struct mount_node *n = mem_must_alloc(sizeof(*n));

	n->known.ino = id;
	n->known.of_view = true;
	n->view = v;
	n->ino = ino;
	mount__inode_add(v->mount->inodes, &n->known);
	HASH_ADD(hh, v->nodes, ino, sizeof(n->ino), n);
	return n;
}

static struct mount_inode *find_or_add(struct mount_view *v, fs_ino ino)
{
	struct mount_node *n = mount__node_of(v, ino);

	if (!n) {
		if (!v->snapshot)
			note_seen(v, ino);
		n = add(v, new_id(v, ino), ino);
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
	if (e->ino < NODE_COUNTED)
		set_lookups(v->mount, v->slot, v->slot->lookups + 1);
	return e->ino;
}

void mount__node_back(struct mount *mt, uint64_t id, uint64_t count)
{
	struct mount_slot *s = slot_of(mt, id);

	if (s)
		set_lookups(mt, s, s->lookups - u64_min(count, s->lookups));
	(void)mount__inode_back(mt->inodes, id, count);
}

void mount__nodes_drop(struct mount_view *v, struct buf *ids)
{
	for (size_t i = 1; v->nodes; i++) {
		uint64_t id = v->nodes->known.ino;

		buf_add(ids, &id, sizeof(id));
		(void)mount__inode_back(v->mount->inodes, id, UINT64_MAX);
		mount__view_pause(i);
	}
	if (v->slot)
		v->slot->view = NULL;
	v->slot = NULL;
	mem_free(v->firsts);
	v->firsts = NULL;
	v->firsts_count = 0;
}

/* ---- upgrades ---- */

static void carry_slot(struct carrier *c, struct mount_view *v)
{
	struct mount_slot *all = c->mount->views->slots;
	uint64_t slot = carry_max(c, v->slot ? (uint64_t)(v->slot - all) + 1 : 0, SNAPSHOT_SLOTS);

	if (slot == 0 || !carry_check(c, !all[slot - 1].view))
		return;
	v->slot = &all[slot - 1];
	v->slot->view = v;
	v->slot->generation = (uint32_t)carry_max(c, v->slot->generation, UINT32_MAX);
}

void mount__nodes_carry(struct carrier *c, struct mount_view *v)
{
	uint64_t id;

	carry_slot(c, v);
	for (struct mount_node *n = v->nodes; n; n = n->hh.next) {
		enc_u64(c->out, n->known.ino);
		enc_u64(c->out, n->ino);
		mount__inode_carry(c, &n->known);
	}
	while ((id = carry_max(c, 0, NODE_CONTROL - 1)) != 0) {
		bool its_own = id >= NODE_COUNTED || (v->slot && v->slot == slot_of(c->mount, id));
		fs_ino ino = dec_u64(&c->in);

		if (carry_check(c, its_own && !mount__node_find(c->mount, id) &&
					   !mount__node_of(v, ino)))
			mount__inode_carry(c, &add(v, id, ino)->known);
	}
}
