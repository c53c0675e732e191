/* Inodes that a lookup has just found (README.md, "After a lookup"). */
#include "fs/claim/claim.h"
#include "fs/handover/handover_internal.h"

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

/* An observer holds nothing, so it must not read the data of an orphan. The record is safe to use. */
bool fs__is_found(struct fs *fs, fs_ino ino, const struct fs_inode *rec)
{
	const struct fs_node *n = fs__node_find(fs, ino);

	return n && n->found_until_ns && (rec->type != FS_T_FILE || hold__may_be_kept(fs, ino));
}

/* ---- orphans that the kernel has forgotten (README.md, "Under a claim") ---- */

/* Only fs__claims_new covers the whole number of an inode that exists. */
static bool is_younger_than_claim(const struct fs *fs, fs_ino ino)
{
	const struct txn_range *r;
	struct fs_key from, to;

	fs__range_number(&from, &to, ino);
	r = txn_overlay_range(fs->claims->overlay, fs__key_slice(&from));
	return r && slice_eq(r->from, fs__key_slice(&from)) && slice_eq(r->to, fs__key_slice(&to));
}

/* Reads once for each claim: a mount that joins later finds nothing here until the claim ends. */
static bool is_alone_in_place(struct fs *fs, fs_ino ino)
{
	struct claim_place *p = claim__place(fs->claims, fs__place(ino));
	uint64_t serial = p->serial;
	struct hold_mounts m = {0};

	if (p->counted_serial != serial && fs->holds->others == 0) {
		p->counted_serial = serial;
		if (hold__mounts_read(fs, &m) == 0 && m.count == 0)
			p->alone_serial = serial;
		hold__mounts_release(&m);
	}
	return p->alone_serial == serial;
}

static bool take_from_list(struct hold_list *l, fs_ino ino)
{
	for (uint32_t i = l->count; i > 0; i--) {
		if (l->v[i - 1] != ino)
			continue;
		l->v[i - 1] = l->v[--l->count];
		return true;
	}
	return false;
}

static void reap_at_once(struct fs *fs, fs_ino ino)
{
	struct fs_holds *h = fs->holds;
	const struct hold_list one = {.v = &ino, .count = 1};
	struct fs_duty duty;
	bool done;

	if (!take_from_list(&h->fresh, ino) || fs__orphan_is_open(fs, ino))
		return;
	h->working++;
	hold__gone(fs, ino);
	fs__duty_begin(fs, &duty, SAVED_ORPHAN, &one);
	done = hold__reap_claimed(fs, ino);
	fs__duty_end(&duty);
	h->working--;
	if (!done)
		fs__orphan_later(fs, ino);
}

/* Counts the orphan in the present removal. Deleting a young file at once saves sending its data. */
static bool postpone_reaping(struct fs_claims *c, const struct fs_attr *a)
{
	uint64_t now_ns = claim__now(c), age_ns = (uint64_t)a->ctime_ns - (uint64_t)a->btime_ns;

	if (a->size > CLAIM_TINY_SIZE || age_ns < c->limits.batch_ns)
		return false;
	if (now_ns >= c->removal.end_ns)
		c->removal.orphans = 0;
	c->removal.end_ns = now_ns + HOLD_FOUND_NS;
	return c->removal.orphans++ < c->limits.late_orphans;
}

/* An inode with a name stays found, because the answer to a lookup may be on its way to the kernel. */
void hold__forgotten(struct fs *fs, fs_ino ino)
{
	struct fs_node *n = fs__node_find(fs, ino);
	struct fs_attr a;

	if (!fs_claimed_attr(fs, ino, &a) || a.nlink > 0)
		return;
	if (n && n->found_until_ns) {
		if (postpone_reaping(fs->claims, &a))
			return;
		release(fs, n);
	}
	if (a.size <= CLAIM_TINY_SIZE && fs_is_claimed(fs, ino) &&
	    (is_younger_than_claim(fs, ino) || is_alone_in_place(fs, ino)))
		reap_at_once(fs, ino);
}
