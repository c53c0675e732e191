/* A program that examines a listing gets the inodes of spread files with few requests (SPREAD.md). */
#include "base/bytes.h"
#include "base/u64.h"
#include "fs/names/spread.h"

#define STEPS_MIN  4u /* by chance, one lookup in 120 ends so many steps in order */
#define NAMES_MAX  1024u
#define INODES_MAX 128u
#define LISTED_MAX 16384u	   /* 256 KiB */
#define LISTED_NS  (10 * NS_PER_S) /* an unused listing is forgotten after this time */

struct listed {
	fs_ino ino; /* 0: it has been asked for */
	uint32_t group;
};

struct fs_lease_ahead {
	fs_ino dir;	/* of the last lookup */
	uint64_t hash;	/* of its name */
	uint64_t steps; /* lookups before it that went in the order of a listing */
	uint64_t walk;	/* rises when a lookup breaks that order */
	struct {
		uint64_t walk, hash; /* that walk has asked the group for all names up to this one */
	} asked[GROUPS_MAX];
	struct listed listed[LISTED_MAX]; /* a ring of the spread files in the last listings */
	uint64_t listed_count;		  /* with those that the ring has dropped */
	uint64_t used_ns;		  /* when the ring last took or gave a file */
};

static bool may_lease_ahead(const struct fs *fs, const struct fs_dentry *d)
{
	return fs->b.probe && fs->b.is_leased && d->type == FS_T_FILE;
}

static struct fs_lease_ahead *state_of(struct fs *fs)
{
	if (!fs->lease_ahead)
		fs->lease_ahead = mem_must_alloc(sizeof(*fs->lease_ahead));
	if (env_mono_ns(fs->b.env) > fs->lease_ahead->used_ns + LISTED_NS)
		fs->lease_ahead->listed_count = 0;
	return fs->lease_ahead;
}

/* Claimed inodes count as leased. Reading one together with others would end the claim. */
static void add_inode(struct fs_op *op, fs_ino ino)
{
	struct fs_key k;

	if (fs_is_leased(op->fs, ino))
		return;
	fs__key_inode(&k, ino);
	txn_get(&op->m, fs__key_slice(&k));
}

/* ---- lookups in any order, after a listing ---- */

void fs__lease_listed(struct fs *fs, fs_ino dir, const struct fs_dentry *d)
{
	struct fs_lease_ahead *a;
	uint32_t group;

	if (fs__place(d->ino) == fs__place(dir) || !may_lease_ahead(fs, d))
		return;
	group = fs__group_at(fs, fs__place(d->ino));
	if (group == fs__group_at(fs, fs__place(dir)) || fs_is_leased(fs, d->ino))
		return;
	a = state_of(fs);
	a->listed[a->listed_count++ % LISTED_MAX] = (struct listed){d->ino, group};
	a->used_ns = env_mono_ns(fs->b.env);
}

/* Goes from @ino to the newest file of the ring, and then from @ino to the oldest. */
static void read_listed(struct fs *fs, struct fs_lease_ahead *a, fs_ino ino, uint32_t group)
{
	uint64_t last = a->listed_count - 1, count = u64_min(a->listed_count, LISTED_MAX), age = 0;
	struct fs_op op;

	while (age < count && a->listed[(last - age) % LISTED_MAX].ino != ino)
		age++;
	if (age == count)
		return;
	a->used_ns = env_mono_ns(fs->b.env);
	fs__op_begin(&op, fs);
	for (uint64_t i = 0; i < count && op.m.read_count < INODES_MAX; i++) {
		struct listed *l = &a->listed[(last - (i <= age ? age - i : i)) % LISTED_MAX];

		if (!l->ino || l->group != group || fs__group_at(fs, fs__place(l->ino)) != group)
			continue;
		add_inode(&op, l->ino);
		l->ino = 0;
	}
	if (op.m.read_count > 1)
		(void)fs__op_exec(&op);
	fs__op_end(&op);
}

/* ---- lookups in the order of a listing, which may still go on ---- */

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

/* Returns the hash of the last name that it has looked at. */
static uint64_t add_inodes(struct fs_op *op, const struct txn_read_result *names, uint32_t group)
{
	uint64_t hash = 0;

	for (uint32_t i = 0; i < names->item_count && op->m.read_count < INODES_MAX; i++) {
		const struct txn_item *it = &names->items[i];
		struct fs_dentry d;

		if (it->key.len < FS_DENTRY_HEAD || fs__dentry_decode(it->value, &d) != 0)
			continue;
		hash = be64_get(it->key.p + FS_KEY_HEAD);
		if (d.type == FS_T_FILE && fs__group_at(op->fs, fs__place(d.ino)) == group)
			add_inode(op, d.ino);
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
	uint64_t walk, hash;
	uint32_t group;

	if (!may_lease_ahead(fs, &n->entry))
		return;
	a = state_of(fs);
	note_lookup(a, n);
	if (fs_is_leased(fs, n->entry.ino) || !fs->b.is_leased(fs->b.ctx, fs__key_slice(&n->key)))
		return;
	group = fs__group_at(fs, fs__place(n->entry.ino));
	if (a->steps < STEPS_MIN) {
		read_listed(fs, a, n->entry.ino, group);
		return;
	}
	if (a->asked[group].walk == a->walk && n->hash <= a->asked[group].hash)
		return; /* the lease is on its way, has lapsed or was refused */
	walk = a->asked[group].walk = a->walk;
	a->asked[group].hash = UINT64_MAX; /* for the lookups that come meanwhile */
	hash = read_inodes(fs, n, group);
	if (a->asked[group].walk == walk)
		a->asked[group].hash = hash;
}
