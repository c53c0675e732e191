/* The names and permission versions that a user's call has relied on. None of these versions ever comes
 * back: a fact that holds twice has held all the time in between. */
#include "fs/rights/rights.h"

#define FACTS_MAX  1024u /* of one call: two for each directory */
#define FACTS_STEP 16u

struct fs_fact {
	struct fs_key key;
	bool of_inode; /* then `version` is its permission version */
	uint64_t version;
};

int fs__actor_outdated(struct fs_actor *by)
{
	by->outdated = true;
	return ERR_ACCESS;
}

bool fs__actor_gave_up(const struct fs_actor *by)
{
	return by->user && by->user->gave_up;
}

static int rely(struct fs_actor *by, const struct fs_fact *f)
{
	if (!by->user)
		return 0;
	for (uint32_t i = 0; i < by->fact_count; i++)
		if (slice_eq(fs__key_slice(&by->facts[i].key), fs__key_slice(&f->key)))
			return by->facts[i].version == f->version ? 0 : fs__actor_outdated(by);
	if (by->fact_count == FACTS_MAX)
		return ERR_TOO_BIG;
	if (by->fact_count % FACTS_STEP == 0) {
		void *more = mem_try_realloc(by->facts, (by->fact_count + FACTS_STEP) * sizeof(*f));

		if (!more)
			return ERR_NOMEM;
		by->facts = more;
	}
	by->facts[by->fact_count++] = *f;
	return 0;
}

int fs__rely_on_name(struct fs_actor *by, const struct fs_name *n)
{
	CHECK(n->present);
	return rely(by, &(struct fs_fact){.key = n->key, .version = n->version});
}

static int look_up(struct fs *fs, fs_ino dir, struct slice name, struct fs_name *n)
{
	int err = fs__name_init(fs, dir, name, n);

	return err ? err : fs__name_get(fs, n);
}

int fs__rely_on_found(struct fs_actor *by, fs_ino dir, struct slice name, fs_ino ino)
{
	struct fs_name n;
	int err;

	if (!by->user)
		return 0;
	err = look_up(by->fs, dir, name, &n);
	if (err)
		return err;
	return n.present && n.entry.ino == ino ? fs__rely_on_name(by, &n) : fs__actor_outdated(by);
}

int fs__rely_on_inode(struct fs_actor *by, fs_ino ino, const struct fs_inode *rec)
{
	struct fs_fact f = {.of_inode = true, .version = rec->perm_version};

	fs__key_inode(&f.key, ino);
	return rely(by, &f);
}

/* ---- the top ---- */

/* Follows no symlink: whoever may write above the top could point one at any directory. */
static int lower_top(struct fs_actor *by, struct slice name)
{
	struct fs_name n;
	int err = look_up(by->fs, by->top, name, &n);

	if (err)
		return err;
	if (!n.present || n.entry.type != FS_T_DIR)
		return ERR_ACCESS;
	by->top = n.entry.ino;
	return fs__rely_on_name(by, &n);
}

int fs__actor_begin(struct fs_actor *by)
{
	struct slice prefix = by->user ? by->user->prefix : (struct slice){0};
	int err = 0;

	by->top = FS_ROOT_INO;
	by->fact_count = 0;
	by->outdated = by->committed = false;
	for (size_t from = 0, at = 0; !err && at <= prefix.len; at++) {
		if (at < prefix.len && prefix.p[at] != '/')
			continue;
		if (at > from)
			err = lower_top(by, slice_of(prefix.p + from, at - from));
		from = at + 1;
	}
	return err;
}

void fs__actor_end(struct fs_actor *by)
{
	mem_free(by->facts);
	by->facts = NULL;
}

/* ---- as conditions ---- */

static void add_fact(struct fs_op *op, const struct fs_fact *f)
{
	if (f->of_inode)
		txn_if_field_u64(&op->m, fs__key_slice(&f->key), FS_F_PERM_VERSION, f->version);
	else
		txn_if_version(&op->m, fs__key_slice(&f->key), f->version);
}

int fs__exec_by(struct fs_op *op, struct fs_actor *by)
{
	uint32_t first = op->m.cond_count;
	int err;

	if (!by || !by->user)
		return fs__op_exec(op);
	if (fs__actor_gave_up(by))
		return ERR_INTERRUPTED;
	for (uint32_t i = 0; i < by->fact_count; i++)
		add_fact(op, &by->facts[i]);
	err = fs__op_exec(op);
	by->committed = err == 0;
	return err == ERR_CONDITION && op->r.failed >= first ? fs__actor_outdated(by) : err;
}

int fs__facts_confirm(struct fs_actor *by)
{
	struct fs_op op;
	int err = 0;

	fs__op_begin(&op, by->fs);
	for (uint32_t i = 0; !err && i < by->fact_count;) {
		fs__op_reset(&op);
		for (uint32_t n = 0; n < TXN_GROUPS_MAX && i < by->fact_count; n++)
			add_fact(&op, &by->facts[i++]);
		err = fs__op_read(&op);
	}
	fs__op_end(&op);
	return err == ERR_CONDITION ? fs__actor_outdated(by) : err;
}
