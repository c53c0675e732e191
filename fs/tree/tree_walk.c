/* The walk: lists become items, jobs complete them, and the caller takes them in order. */
#include "base/u64.h"
#include "fs/data/block_versions.h"
#include "fs/rights/acl.h"
#include "fs/tree/tree_internal.h"

#define ITEMS_MAX	512u
#define JOBS_MAX	64u /* beyond this, nothing more is begun ahead */
#define LISTS_AHEAD_MAX 8u  /* of each level */
#define HELD_MAX	65536u
#define TRUSTED_SIZE	(4u * 1024u * 1024u) /* of a volume's file that claims to have no holes */

struct tree_name {
	fs_ino ino;
	uint32_t left; /* names that are still to come */
	char *path;
	UT_hash_handle hh;
};

int fs_tree_path_cmp(const char *a, const char *b)
{
	while (*a && *a == *b) {
		a++;
		b++;
	}
	if (!*a || !*b)
		return !!*a - !!*b;
	return (*a == '/' ? 0 : (uint8_t)*a) - (*b == '/' ? 0 : (uint8_t)*b);
}

/* ---- details ---- */

static struct fs_tree_run run_of(const struct tree_item *it, uint64_t first, uint64_t end)
{
	uint64_t offset = first * BLOCK_SIZE;

	return (struct fs_tree_run){offset, u64_min(end * BLOCK_SIZE, it->rec.size) - offset};
}

static bool append_run(struct buf *list, struct fs_tree_run run)
{
	struct fs_tree_run *runs = (void *)list->data;
	size_t count = list->len / sizeof(run);

	if (count > 0 && runs[count - 1].offset + runs[count - 1].len == run.offset)
		runs[count - 1].len += run.len;
	else
		buf_add(list, &run, sizeof(run));
	return buf_ok(list);
}

static bool add_run(void *ctx, uint64_t first, uint64_t end)
{
	struct tree_item *it = ctx;

	return append_run(&it->runs, run_of(it, first, end));
}

static bool add_block(void *ctx, uint64_t block, uint64_t version)
{
	struct tree_item *it = ctx;
	const struct fs_tree_walk *w = container_of(it->crew, struct fs_tree_walk, crew);
	struct fs_tree_run run = run_of(it, block, block + 1);

	if (w->selects(w->ctx, &it->e, run, version) && !append_run(&it->runs, run))
		return false;
	return append_run(&it->all_runs, run);
}

static int read_runs(struct tree_item *it)
{
	struct fs *fs = it->crew->fs;
	int err = it->wanted & FS_TREE_SELECTED ? fs__block_versions(fs, &it->rec, add_block, it)
						: fs__block_runs(fs, &it->rec, add_run, it);

	it->e.runs = (void *)it->runs.data;
	it->e.run_count = (uint32_t)(it->runs.len / sizeof(*it->e.runs));
	it->e.all_runs = (void *)it->all_runs.data;
	it->e.all_run_count = (uint32_t)(it->all_runs.len / sizeof(*it->e.runs));
	return err || (buf_ok(&it->runs) && buf_ok(&it->all_runs)) ? err : ERR_NOMEM;
}

/* False: the item is full. Those of users come last, so they displace no ACL. */
static bool add_xattr(struct tree_item *it, struct slice name, struct slice value)
{
	struct fs_tree_xattr sizes = {.name.len = name.len, .value.len = value.len};
	bool fits = it->xattr_bytes.len + name.len + value.len <= FS_TREE_XATTRS_MAX;

	if (volume_of(it->e.attr.ino) && slice_eq(name, slice_str(TREE_X_VOLUME)))
		return true; /* only the catalog says what is a volume */
	if (it->crew->tolerant && (!fits || !fs__xattr_is_valid(&it->rec, name, value))) {
		it->e.flaw = FS_TREE_XATTRS;
		return fits;
	}
	buf_add_slice(&it->xattr_bytes, name);
	buf_add_slice(&it->xattr_bytes, value);
	buf_add(&it->xattrs, &sizes, sizeof(sizes));
	return true;
}

/* Appends the attributes from *at on that one request returns, with lengths only. */
static int read_xattr_page(struct fs_op *op, struct tree_item *it, struct fs_key *at,
			   const struct fs_key *to)
{
	const struct txn_read_result *r;
	struct fs_key end;
	int err;

	fs__range_piece(op->fs, at, to, &end);
	fs__op_reset(op);
	txn_scan(&op->m, fs__key_slice(at), fs__key_slice(&end), TXN_SCAN_ITEMS_MAX);
	err = fs__op_read(op);
	if (err)
		return err == ERR_ELSEWHERE ? fs__op_conflict(op) : err;
	r = &op->r.reads[0];
	*at = end;
	if (r->more)
		fs__key_behind(at, r->items[r->item_count - 1].key, false);
	for (uint32_t i = 0; i < r->item_count; i++) {
		const struct txn_item *x = &r->items[i];

		if (x->key.len < FS_KEY_HEAD)
			return ERR_CORRUPT;
		if (!add_xattr(it, slice_of(x->key.p + FS_KEY_HEAD, x->key.len - FS_KEY_HEAD),
			       x->value))
			*at = *to;
	}
	return buf_ok(&it->xattr_bytes) && buf_ok(&it->xattrs) ? 0 : ERR_NOMEM;
}

static int read_xattrs(struct tree_item *it)
{
	struct fs_tree_xattr *all;
	struct fs_key at, to;
	const uint8_t *p;
	struct fs_op op;
	int err = tree__read_volume(it);

	fs__range_kind(&at, &to, it->e.attr.ino, FS_KIND_XATTR);
	fs__op_begin(&op, it->crew->fs);
	while (!err && slice_cmp(fs__key_slice(&at), fs__key_slice(&to)) < 0)
		err = read_xattr_page(&op, it, &at, &to);
	fs__op_end(&op);
	it->crew->xattr_bytes += it->xattr_bytes.len;
	if (err)
		return err;
	it->e.xattrs = all = (void *)it->xattrs.data;
	it->e.xattr_count = (uint32_t)(it->xattrs.len / sizeof(*all));
	p = it->xattr_bytes.data;
	for (uint32_t i = 0; i < it->e.xattr_count; i++) {
		all[i].name.p = p;
		all[i].value.p = p + all[i].name.len;
		p += all[i].name.len + all[i].value.len;
	}
	return 0;
}

static bool needs_target(const struct tree_item *it)
{
	/* A bad target is a flaw of each name. */
	return (it->wanted & FS_TREE_DETAILS || (it->link && it->crew->tolerant)) &&
	       it->rec.type == FS_T_SYMLINK;
}

static bool needs_xattrs(const struct tree_item *it)
{
	return it->wanted & FS_TREE_DETAILS && (it->rec.xattrs || fs__may_be_volume(&it->e.attr));
}

static bool needs_data(const struct tree_item *it)
{
	return it->wanted & FS_TREE_DATA && it->rec.type == FS_T_FILE && it->rec.size > 0;
}

static bool needs_runs(const struct tree_item *it)
{
	return needs_data(it) && (it->rec.holes || it->wanted & FS_TREE_SELECTED);
}

static bool needs_probe(const struct tree_item *it)
{
	return needs_data(it) && !needs_runs(it) && volume_of(it->e.attr.ino) &&
	       it->rec.size > TRUSTED_SIZE;
}

/* A forged record could make the walk give petabytes of zeros. Its writer cannot know which block
 * is probed, so on average the walk gives no more blocks than exist. */
static int probe_holes(struct tree_item *it)
{
	struct fs *fs = it->crew->fs;
	struct fs_key k;
	struct fs_op op;
	int err;

	fs__op_begin(&op, fs);
	fs__key_block(&k, it->rec.data_id, env_random(fs->b.env) % (it->rec.size / BLOCK_SIZE));
	txn_get(&op.m, fs__key_slice(&k));
	err = fs__op_read(&op);
	it->rec.holes = !err && fs__op_value(&op, 0)->status == ERR_NOT_FOUND;
	fs__op_end(&op);
	return err;
}

static bool is_target(struct slice s)
{
	return s.len > 0 && s.len <= FS_SYMLINK_MAX && !memchr(s.p, 0, s.len);
}

static void complete_item(void *arg)
{
	struct tree_item *it = arg;
	int err = it->crew->err;

	if (!err && needs_target(it)) {
		err = fs_readlink(it->crew->fs, it->e.attr.ino, &it->target);
		it->e.target = buf_slice(&it->target);
	}
	if (!err && needs_xattrs(it))
		err = read_xattrs(it);
	if (it->crew->tolerant && needs_target(it) && !is_target(it->e.target))
		it->e.flaw = FS_TREE_BAD_INODE;
	if (!err && needs_probe(it))
		err = probe_holes(it);
	if (!err && needs_runs(it))
		err = read_runs(it);
	(void)tree__fail(it->crew, err, it->path);
	it->busy = false;
}

/* ---- from lists to items ---- */

static void forget_name(struct tree_name **table, struct tree_name *n)
{
	HASH_DEL(*table, n);
	mem_free(n->path);
	mem_free(n);
}

static void forget_names(struct tree_name **table)
{
	struct tree_name *n, *next;

	HASH_ITER(hh, *table, n, next)
		forget_name(table, n);
}

/* The path under which the inode came before, for the caller to free; or NULL. */
static char *earlier_name(struct fs_tree_walk *w, const struct tree_child *c, const char *path)
{
	struct tree_name *n;
	char *first;

	if (c->flaw || c->rec.type == FS_T_DIR || c->rec.nlink < 2)
		return NULL;
	HASH_FIND(hh, w->names, &c->ino, sizeof(c->ino), n);
	if (!n) {
		n = mem_must_alloc(sizeof(*n));
		*n = (struct tree_name){c->ino, c->rec.nlink - 1, mem_must_strdup(path), {0}};
		HASH_ADD(hh, w->names, ino, sizeof(n->ino), n);
		return NULL;
	}
	first = mem_must_strdup(n->path);
	if (--n->left == 0)
		forget_name(&w->names, n);
	return first;
}

static struct tree_item *add_item(struct fs_tree_walk *w, const struct tree_child *c)
{
	struct tree_item *it = mem_must_alloc(sizeof(*it));
	size_t len = strlen(c->name);

	it->crew = &w->crew;
	it->number = ++w->numbers;
	it->rec = c->rec;
	it->e.path = it->path = tree__path(w->list->path, c->name);
	it->e.name = slice_of(it->path + strlen(it->path) - len, len);
	it->e.depth = w->list->depth;
	it->e.link = it->link = earlier_name(w, c, it->path);
	fs__attr(w->crew.fs, c->ino, &c->rec, &it->e.attr);
	/* mknod takes no other number, and a forged one would end a restore. */
	it->e.attr.rdev =
		S_ISCHR(it->e.attr.mode) || S_ISBLK(it->e.attr.mode) ? (uint32_t)c->rec.rdev : 0;
	it->e.flaw = c->flaw;
	if (!c->flaw)
		it->wanted = w->wants ? w->wants(w->ctx, &it->e) : FS_TREE_ALL;
	if (it->link)
		it->wanted = 0;
	if (needs_data(it) && !needs_runs(it)) {
		it->whole.len = it->rec.size;
		it->e.runs = &it->whole;
		it->e.run_count = 1;
	}
	TAILQ_INSERT_TAIL(&w->items, it, chain);
	w->item_count++;
	if (!w->due)
		w->due = it;
	it->busy = needs_target(it) || needs_xattrs(it) || needs_runs(it) || needs_probe(it);
	if (it->busy)
		tree__start(&w->crew, complete_item, it);
	return it;
}

static struct tree_list *list_child(struct fs_tree_walk *w, const struct tree_child *c)
{
	return tree__list_start(&w->crew, c->ino, 0, tree__path(w->list->path, c->name), &w->held);
}

static void list_ahead(struct fs_tree_walk *w, struct tree_list *l)
{
	if (l->listed < l->next)
		l->listed = l->next;
	while (l->listed < l->count && l->ahead < LISTS_AHEAD_MAX && w->held < HELD_MAX &&
	       w->crew.jobs.count < JOBS_MAX) {
		struct tree_child *c = &l->children[l->listed++];

		if (c->rec.type == FS_T_DIR) {
			c->below = list_child(w, c);
			l->ahead++;
		}
	}
}

/* True for at most one name of a directory. Its hash alone would not do: a tenant knows the hash's
 * key, and can find two names that collide. */
static bool take_own_name(struct tree_list *l, const struct tree_child *c)
{
	struct tree_name *n;
	struct fs_name name;

	HASH_FIND(hh, l->entered, &c->ino, sizeof(c->ino), n);
	if (n || c->rec.parent != l->dir ||
	    fs__name_init(l->crew->fs, l->dir, slice_str(c->name), &name) != 0 ||
	    c->rec.name_hash != name.hash)
		return false;
	n = mem_must_alloc(sizeof(*n));
	n->ino = c->ino;
	HASH_ADD(hh, l->entered, ino, sizeof(n->ino), n);
	return true;
}

static bool accepts(struct tree_list *l, const struct tree_child *c)
{
	if (!tree__is_type(fs__inode_mode(&c->rec)) || c->rec.size > FS_FILE_SIZE_MAX)
		return false;
	if (c->rec.type != FS_T_DIR)
		return true;
	for (const struct tree_list *above = l; above; above = above->up)
		if (above->dir == c->ino)
			return false;
	return !volume_of(l->dir) || take_own_name(l, c);
}

/* In a live tree, somebody may have renamed a directory since its name was read. */
static void judge_child(struct tree_crew *crew, struct tree_list *l, struct tree_child *c)
{
	if (c->flaw || (!crew->tolerant && !volume_of(l->dir)))
		return;
	if (accepts(l, c)) {
		if (crew->tolerant && c->rec.type == FS_T_DIR && strlen(l->path) > FS_TREE_PATH_MAX)
			c->flaw = FS_TREE_TOO_DEEP;
	} else if (crew->changing) {
		c->rec = (struct fs_inode){0};
	} else {
		c->flaw = FS_TREE_BAD_INODE;
	}
}

static void take_child(struct fs_tree_walk *w, struct tree_list *l)
{
	struct tree_child *c = &l->children[l->next++];
	struct tree_list *below = c->below;
	const struct tree_item *it;
	bool enters;

	judge_child(&w->crew, l, c);
	it = add_item(w, c);
	enters = it->wanted & FS_TREE_BELOW && c->rec.type == FS_T_DIR;
	if (c->flaw && (!w->crew.tolerant || !l->dir))
		(void)tree__fail(&w->crew, ERR_CORRUPT, it->path);
	if (enters && !w->crew.err && strlen(l->path) > FS_TREE_PATH_MAX)
		w->crew.err = msg_set(&w->crew.m, ERR_NAME_TOO_LONG,
				      "%.300s...: the path of this directory has more than %u bytes",
				      l->path, FS_TREE_PATH_MAX);
	if (below)
		l->ahead--;
	else if (enters)
		below = list_child(w, c);
	if (!below)
		return;
	list_ahead(w, l);
	below->up = l;
	below->depth = l->depth + 1;
	below->next = enters ? 0 : SIZE_MAX; /* it was listed in vain, and has to end first */
	w->list = below;
}

static void leave_list(struct fs_tree_walk *w)
{
	struct tree_list *l = w->list;

	w->list = l->up;
	forget_names(&l->entered);
	tree__list_free(l);
}

/* In bursts, so that the data of many small files is asked for together. */
static void fill(struct fs_tree_walk *w)
{
	if (w->item_count > ITEMS_MAX / 2 || w->crew.xattr_bytes > FS_TREE_XATTRS_MAX)
		return;
	while (!w->crew.err && w->list && w->list->jobs == 0 && w->item_count < ITEMS_MAX &&
	       w->crew.jobs.count < JOBS_MAX) {
		if (w->list->next < w->list->count)
			take_child(w, w->list);
		else
			leave_list(w);
	}
}

static void drop_item(struct fs_tree_walk *w, struct tree_item *it)
{
	TAILQ_REMOVE(&w->items, it, chain);
	w->item_count--;
	w->crew.xattr_bytes -= it->xattr_bytes.len;
	buf_release(&it->target);
	buf_release(&it->xattr_bytes);
	buf_release(&it->xattrs);
	buf_release(&it->runs);
	buf_release(&it->all_runs);
	mem_free(it->path);
	mem_free(it->link);
	mem_free(it);
}

struct fs_tree_walk *fs_tree_walk_new(struct fs *fs, fs_ino top, fs_tree_wants_fn *wants, void *ctx)
{
	struct fs_tree_walk *w = mem_must_alloc(sizeof(*w));

	tree__crew_init(&w->crew, fs);
	w->wants = wants;
	w->ctx = ctx;
	TAILQ_INIT(&w->items);
	TAILQ_INIT(&w->fetches);
	w->list = tree__list_start(&w->crew, 0, top, mem_must_strdup(""), &w->held);
	return w;
}

void fs_tree_walk_tolerate(struct fs_tree_walk *w)
{
	w->crew.tolerant = true;
}

void fs_tree_walk_select(struct fs_tree_walk *w, fs_tree_select_fn *fn)
{
	w->selects = fn;
}

int fs_tree_next(struct fs_tree_walk *w, const struct fs_tree_entry **e, struct msg *m)
{
	if (w->present) {
		tree__data_leave(w);
		drop_item(w, w->present);
		w->present = NULL;
	}
	(void)tree__fail(&w->crew, fiber_interrupted() ? ERR_INTERRUPTED : 0, "");
	do {
		struct tree_item *it;

		fill(w);
		tree__data_ask(w);
		it = TAILQ_FIRST(&w->items);
		if (!w->crew.err && (it ? !it->busy : !w->list)) {
			w->present = it;
			*e = it ? &it->e : NULL;
			return 0;
		}
	} while (!tree__wait(&w->crew, &w->crew.jobs.ended));
	return tree__result(&w->crew, m);
}

void fs_tree_walk_free(struct fs_tree_walk *w)
{
	struct tree_item *it, *after;

	if (!w)
		return;
	tree__crew_stop(&w->crew);
	tree__data_free(w);
	TAILQ_FOREACH_SAFE(it, &w->items, chain, after)
		drop_item(w, it);
	while (w->list)
		leave_list(w);
	forget_names(&w->names);
	mem_free(w);
}
