/* Grace for small files (docs/use/databases.md). A database that restarts deletes its lock and cache
 * files, and makes them again. On a local disk it gets their blocks back. But a full volume lies
 * above its quota, and a full store frees space late. */
#include "base/u64.h"
#include "fs/quota.h"

#define SMALL_BYTES (256u << 10)
#define GRACE_BYTES (1u << 20)
#define FILE_BYTES  512u /* for an inode and its name */
#define GRACE_NS    (600 * NS_PER_S)
#define NEEDED_NS   (2 * NS_PER_S) /* a full store refuses slowly */

void fs__grace_earn(struct fs *fs, fs_ino ino, const struct fs_inode *deleted)
{
	struct fs_grace *g;

	if (!fs->b.client || deleted->type != FS_T_FILE || deleted->size > SMALL_BYTES)
		return;
	g = fs__grace_of(fs, volume_of(ino));
	g->until_ns = env_mono_ns(fs->b.env) + GRACE_NS;
	g->used -= u64_min(g->used, FILE_BYTES + (deleted->holes ? 0 : deleted->size));
}

/* Not 0 if @m makes one empty inode, or extends a small file. *@inode gets that key. */
static uint64_t cost_of(struct fs *fs, const struct txn_mini *m, struct slice *inode)
{
	uint64_t bytes = 0, made = 0;

	for (uint32_t i = 0; i < m->mut_count; i++) {
		const struct txn_mut *u = &m->muts[i];
		const struct fs_node *n;
		struct fs_key_parts p;

		if (!fs__key_parse(u->key, &p) || p.place >= FS_PLACE_COUNT ||
		    p.kind == FS_KIND_REAP)
			return 0;
		bytes += p.kind == FS_KIND_BLOCK ? u->value.len : 0;
		if (p.kind != FS_KIND_INODE)
			continue;
		if (u->kind == TXN_PUT && made++ == 0)
			*inode = u->key;
		if (u->kind != TXN_MAX || u->field.offset != FS_F_SIZE.offset)
			continue;
		*inode = u->key;
		n = bytes && u->number <= SMALL_BYTES ? fs__node_find(fs, p.number) : NULL;
		return n && u->number > n->seen.size ? u64_max(bytes, u->number - n->seen.size) : 0;
	}
	return made == 1 && bytes == 0 ? FILE_BYTES : 0;
}

static bool covers(const struct fs *fs, const struct fs_grace *g, uint64_t cost)
{
	return env_mono_ns(fs->b.env) < g->until_ns && g->used + cost <= GRACE_BYTES;
}

int fs__exec_with_grace(struct fs_op *op)
{
	struct fs *fs = op->fs;
	struct slice inode = {0};
	uint64_t cost = fs->gauges ? cost_of(fs, &op->m, &inode) : 0, session = fs->b.session;
	uint32_t conds = op->m.cond_count;
	struct fs_grace *g = cost ? fs__grace_of(fs, volume_of_key(inode)) : NULL;
	int err;

	if (!g || !covers(fs, g, cost) || env_mono_ns(fs->b.env) >= g->needed_ns) {
		err = txn_exec(fs->b.executor, &op->m, &op->r);
		if (g && !err) /* there is space again */
			g->used = 0;
		if (!g || (err != ERR_QUOTA && err != ERR_NOSPACE) || !covers(fs, g, cost) ||
		    session != fs->b.session)
			return err;
		if (err == ERR_NOSPACE) {
			fs__space_refused(fs);
			g->needed_ns = env_mono_ns(fs->b.env) + NEEDED_NS;
		}
	}
	g->used += cost;
	fs__add_intent(&op->m, inode, INTENT_GRACE);
	err = txn_exec(fs->b.executor, &op->m, &op->r);
	op->m.cond_count = conds;
	if (err)
		g->used -= u64_min(g->used, cost);
	return err;
}
