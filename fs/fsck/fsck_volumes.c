/* Volumes: the groups' counters against the keys of the first scan, and inodes that another volume
 * pays for than the one in which they lie. */
#include <inttypes.h>

#include "fs/fsck/fsck.h"
#include "kv/volumes.h"

struct ck_volumes {
	struct kv_volumes before, after;
	struct volume_size found[VOLUME_IDS];
};

int ck__volumes_begin(struct ck *c)
{
	int err;

	if (!c->o->volumes || !c->fs->b.client)
		return 0;
	c->volumes = mem_must_alloc(sizeof(*c->volumes));
	err = kv_volumes_sum(c->fs->b.client, &c->volumes->before);
	if (err != ERR_LEVEL)
		return err;
	mem_free(c->volumes);
	c->volumes = NULL;
	return 0;
}

void ck__volumes_take(struct ck *c, struct slice key, size_t len)
{
	if (c->volumes && volume_of_key(key))
		volume_charge(&c->volumes->found[volume_of_key(key) - VOLUME_FIRST], key, len);
}

static void check_counter(struct ck *c, uint32_t i)
{
	const struct kv_volume *was = &c->volumes->before.of[i], *v = &c->volumes->after.of[i];
	struct volume_size found = c->volumes->found[i];

	if (!v->used.bytes && !v->used.inodes && !found.bytes)
		return;
	c->r->volumes++;
	if (was->changes != v->changes || !volume_size_eq(was->used, v->used)) {
		c->r->volumes_busy++;
	} else if (!volume_size_eq(found, v->used)) {
		ck__about(c, CK_VOLUME, v->root);
		ck__line(c,
			 "volume %u counts %" PRIu64 " bytes and %" PRIu64
			 " inodes, but has %" PRIu64 " and %" PRIu64,
			 VOLUME_FIRST + i, v->used.bytes, v->used.inodes, found.bytes,
			 found.inodes);
		ck__problem(c, false, 0);
	}
}

static bool is_foreign(const struct ck *c, const struct ck_inode *e)
{
	uint32_t id = volume_of(e->ino);

	if (!e->present || e->bad || e->names == 0)
		return false;
	if (id && c->volumes->after.of[id - VOLUME_FIRST].root == e->ino)
		return volume_of(e->dir) != 0;
	return volume_of(e->dir) != id || (e->names > 1 && volume_of(e->dir2) != id) ||
	       (e->type == FS_T_FILE && volume_of(e->data_id) != id);
}

static int check_all(struct ck *c)
{
	int err = kv_volumes_read(c->fs->b.client, &c->volumes->after);

	if (!err)
		err = kv_volumes_sum(c->fs->b.client, &c->volumes->after);
	if (ck__first_scan(c))
		c->r->volumes = c->r->volumes_busy = 0;
	for (uint32_t i = 0; !err && ck__first_scan(c) && i < VOLUME_IDS; i++)
		check_counter(c, i);
	for (uint32_t i = 0; !err && c->pass == 0 && i < c->inodes.count; i++) {
		const struct ck_inode *e = ck__row_at(&c->inodes, i);

		if (!is_foreign(c, e) || c->r->foreign++ >= FS_FOREIGN_SHOWN || !c->o->foreign)
			continue;
		ck__about(c, CK_NONE, e->ino);
		ck__path(c, c->at.path);
		c->o->foreign(c->o->ctx, c->at.path);
	}
	return err;
}

int ck__volumes_end(struct ck *c, int err)
{
	if (!err && c->volumes)
		err = check_all(c);
	mem_free(c->volumes);
	c->volumes = NULL;
	return err;
}
