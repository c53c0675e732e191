/* Inodes that a lookup has just found (README.md, "After a lookup"). */
#include "fs/hold/hold.h"

static void release(struct fs *fs, struct fs_node *n)
{
	struct fs_holds *h = fs->holds;

	TAILQ_REMOVE(&h->found, n, found_link);
	h->found_count--;
	n->found_until_ns = 0;
	fs__hold_unused(fs, n);
	fs__node_put(fs, n);
}

static void expire(struct fs *fs, struct fs_task *t)
{
	struct fs_node *n;

	while ((n = TAILQ_FIRST(&fs->holds->found)) != NULL) {
		uint64_t now = env_mono_ns(fs->b.env);

		if (t->stop || n->found_until_ns <= now)
			release(fs, n);
		else /* a little longer, to release many at once */
			(void)fs__task_sleep(t, n->found_until_ns - now + HOLD_GATHER_NS);
	}
	fs->holds->expiring = false;
}

bool fs__hold_lookup(struct fs *fs, fs_ino ino)
{
	struct fs_holds *h = fs->holds;
	struct fs_node *n;

	if (hold__is_gone(fs, ino))
		return false;
	if (!h->expiring && fs__background(fs, expire, 0) != 0)
		return true;
	h->expiring = true;
	n = fs__node_find(fs, ino);
	if (n && n->found_until_ns) {
		TAILQ_REMOVE(&h->found, n, found_link);
	} else {
		n = fs__node_get(fs, ino);
		h->found_count++;
	}
	n->found_until_ns = env_mono_ns(fs->b.env) + HOLD_FOUND_NS;
	TAILQ_INSERT_TAIL(&h->found, n, found_link);
	if (h->found_count > HOLD_FOUND_MAX)
		release(fs, TAILQ_FIRST(&h->found));
	return true;
}

/* An unlink's own lookup would keep the orphan until its claim has ended. An inode with a name stays
 * found, because the answer to another lookup may be on its way to the kernel. */
void hold__forgotten(struct fs *fs, fs_ino ino)
{
	struct fs_node *n = fs__node_find(fs, ino);
	struct fs_attr a;

	if (n && n->found_until_ns && fs_claimed_attr(fs, ino, &a) && a.nlink == 0)
		release(fs, n);
}

/* An observer holds nothing, so it must not read the data of an orphan. The record is safe to use. */
bool fs__is_found(struct fs *fs, fs_ino ino, const struct fs_inode *rec)
{
	const struct fs_node *n = fs__node_find(fs, ino);

	return n && n->found_until_ns && (rec->type != FS_T_FILE || hold__may_be_kept(fs, ino));
}
