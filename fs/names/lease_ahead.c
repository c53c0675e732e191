/* A program that examines a listing gets the inodes of spread files with few requests (SPREAD.md). */
#include "base/bytes.h"
#include "fs/names/spread.h"

#define STEPS_MIN  4u /* by chance, one lookup in 120 ends so many steps in order */
#define NAMES_MAX  1024u
#define INODES_MAX 128u

struct fs_lease_ahead {
	fs_ino dir;	/* of the last lookup */
	uint64_t hash;	/* of its name */
	uint64_t steps; /* lookups before it that went in the order of a listing */
	uint64_t walk;	/* rises when a lookup breaks that order */
	struct {
		uint64_t walk, hash; /* that walk has asked the group for all names up to this one */
	} asked[GROUPS_MAX];
};

static void note_lookup(struct fs_lease_ahead *a, const struct fs_name *n)
{
	if (a->dir == n->dir && a->hash <= n->hash) {
		a->steps += a->hash < n->hash;
	} else {
		a->steps = 0;
		a->walk++;
	}
	a->dir = n->dir;
	a->hash = n->hash;
}

/* Returns the hash of the last name that it has looked at. Reading a claimed place together with
 * others would end the claim. */
static uint64_t add_inodes(struct fs_op *op, const struct txn_read_result *names, uint32_t group)
{
	uint64_t hash = 0;

	for (uint32_t i = 0; i < names->item_count && op->m.read_count < INODES_MAX; i++) {
		const struct txn_item *it = &names->items[i];
		struct fs_dentry d;
		struct fs_key k;

		if (it->key.len < FS_DENTRY_HEAD || fs__dentry_decode(it->value, &d) != 0)
			continue;
		hash = be64_get(it->key.p + FS_KEY_HEAD);
		if (d.type != FS_T_FILE || fs__group_at(op->fs, fs__place(d.ino)) != group ||
		    fs_is_claimed(op->fs, d.ino))
			continue;
		fs__key_inode(&k, d.ino);
		txn_get(&op->m, fs__key_slice(&k));
	}
	return hash;
}

/* Errors do not matter: each lookup then asks for itself. */
static uint64_t read_inodes(struct fs *fs, const struct fs_name *n, uint32_t group)
{
	struct fs_op names, inodes;
	struct fs_key from, to;
	uint64_t hash = UINT64_MAX;

	fs__range_kind(&from, &to, n->dir, FS_KIND_DENTRY);
	fs__op_begin(&names, fs);
	fs__op_begin(&inodes, fs);
	txn_scan(&names.m, fs__key_slice(&n->key), fs__key_slice(&to), NAMES_MAX);
	if (fs__op_exec(&names) == 0)
		hash = add_inodes(&inodes, &names.r.reads[0], group);
	if (inodes.m.read_count > 1)
		(void)fs__op_exec(&inodes);
	fs__op_end(&inodes);
	fs__op_end(&names);
	return hash;
}

void fs__lease_ahead(struct fs *fs, const struct fs_name *n)
{
	struct fs_lease_ahead *a;
	uint32_t group;

	if (!fs->b.probe || !fs->b.is_leased || n->entry.type != FS_T_FILE)
		return;
	if (!fs->lease_ahead)
		fs->lease_ahead = mem_must_alloc(sizeof(*fs->lease_ahead));
	a = fs->lease_ahead;
	note_lookup(a, n);
	if (a->steps < STEPS_MIN || fs_is_leased(fs, n->entry.ino) ||
	    !fs->b.is_leased(fs->b.ctx, fs__key_slice(&n->key)))
		return;
	group = fs__group_at(fs, fs__place(n->entry.ino));
	if (a->asked[group].walk == a->walk && n->hash <= a->asked[group].hash)
		return; /* the lease has lapsed or was refused; asking again would gain nothing */
	a->asked[group].walk = a->walk;
	a->asked[group].hash = read_inodes(fs, n, group);
}
