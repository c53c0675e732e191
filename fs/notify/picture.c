#include "fs/notify/picture.h"

#include "base/codec.h"
#include "base/random.h"
#include "fs/notify/fs_tracker.h"

enum { RECORD_NAME = 1, RECORD_FACTS };

/* With the heads of their allocations. */
static_assert(sizeof(struct picture_inode) + offsetof(struct picture_name, text) + 40 <= 200,
	      "README.md promises so many bytes for an entry");

static int inode_cmp(const struct picture_inode *a, const struct picture_inode *b)
{
	return a->ino < b->ino ? -1 : a->ino > b->ino;
}

static int name_cmp(const struct picture_name *a, const struct picture_name *b)
{
	return slice_cmp(picture_text(a), picture_text(b));
}

RB_GENERATE_INTERNAL(picture_inodes, picture_inode, node, inode_cmp, static __attribute__((unused)))
RB_GENERATE_INTERNAL(picture_names, picture_name, node, name_cmp, static __attribute__((unused)))

/* ---- looking in ---- */

struct picture_inode *picture_inode(const struct picture *p, fs_ino ino)
{
	struct picture_inode *n = RB_ROOT(&p->inodes);

	while (n && n->ino != ino)
		n = ino < n->ino ? RB_LEFT(n, node) : RB_RIGHT(n, node);
	return n;
}

struct picture_inode *picture_next_inode(const struct picture *p, struct picture_inode *n)
{
	struct picture_inodes all = p->inodes;

	return n ? RB_NEXT(picture_inodes, NULL, n) : RB_MIN(picture_inodes, &all);
}

struct picture_name *picture_name(const struct picture *p, fs_ino dir, struct slice name)
{
	const struct picture_inode *d = picture_inode(p, dir);
	struct picture_name *n = d ? RB_ROOT(&d->entries) : NULL;
	int order;

	while (n && (order = slice_cmp(name, picture_text(n))) != 0)
		n = order < 0 ? RB_LEFT(n, node) : RB_RIGHT(n, node);
	return n;
}

struct picture_name *picture_next_name(struct picture_inode *dir, struct picture_name *n)
{
	return n ? RB_NEXT(picture_names, NULL, n) : RB_MIN(picture_names, &dir->entries);
}

bool picture_is_below(const struct picture_inode *n, const struct picture_inode *top)
{
	while (n && n != top)
		n = LIST_EMPTY(&n->names) ? NULL : LIST_FIRST(&n->names)->dir;
	return n != NULL;
}

struct picture_facts picture_facts_of(const struct fs_inode *rec)
{
	uint64_t hash = (uint64_t)rec->uid << 32 | rec->gid, mtime = (uint64_t)rec->mtime_ns;

	hash = splitmix64(&hash) ^ rec->perm_version;
	hash = splitmix64(&hash) ^ rec->perm;
	return (struct picture_facts){rec->ctime_ns, picture_version_of(rec->data_version),
				      (uint32_t)splitmix64(&mtime) | 1, (uint32_t)splitmix64(&hash),
				      rec->nlink};
}

/* ---- the way to the trees ---- */

static uint16_t find_step(const struct picture *p, uint16_t parent, struct slice name)
{
	for (uint16_t i = 2; i < p->step_count; i++)
		if (p->steps[i].parent == parent && slice_eq(slice_str(p->steps[i].name), name))
			return i;
	return PICTURE_OUTSIDE;
}

uint16_t picture_step_of(const struct picture *p, const struct picture_inode *dir, struct slice name)
{
	uint16_t step = dir->step == PICTURE_WHOLE ? PICTURE_WHOLE : find_step(p, dir->step, name);

	return step != PICTURE_OUTSIDE && p->steps[step].is_top ? PICTURE_WHOLE : step;
}

static int add_path(struct picture *p, const char *path)
{
	uint16_t at = 1;

	for (size_t len; (len = strcspn(path += strspn(path, "/"), "/")) > 0; path += len) {
		struct slice name = slice_of(path, len);
		uint16_t next = find_step(p, at, name);

		if (slice_eq(name, slice_str(".")))
			continue;
		if (fs__name_is_dot(name) || len > FS_NAME_MAX || p->step_count >= FS_TRACKER_NAMES)
			return ERR_INVAL;
		if (next == PICTURE_OUTSIDE) {
			next = p->step_count++;
			p->steps = mem_must_realloc(p->steps, p->step_count * sizeof(*p->steps));
			p->steps[next] = (struct picture_step){
				at, .name = mem_must_printf("%.*s", (int)len, path)};
		}
		at = next;
	}
	p->steps[at].is_top = true;
	return 0;
}

/* ---- changes ---- */

static void note(struct buf *list, fs_ino ino)
{
	buf_add(list, &ino, sizeof(ino));
	buf_must(list);
}

struct picture_inode *picture_get(struct picture *p, fs_ino ino)
{
	struct picture_inode *n = picture_inode(p, ino);

	if (n)
		return n;
	n = mem_must_alloc(sizeof(*n));
	n->ino = ino;
	RB_INSERT(picture_inodes, &p->inodes, n);
	note(&p->nameless, ino);
	return n;
}

void picture_relist(struct picture *p, struct picture_inode *dir)
{
	if (!dir->is_unlisted)
		note(&p->unlisted, dir->ino);
	dir->is_unlisted = true;
}

static void unname(struct picture *p, struct picture_name *n)
{
	CHECK(p->entries > 0);
	p->entries--;
	RB_REMOVE(picture_names, &n->dir->entries, n);
	LIST_REMOVE(n, link);
	if (LIST_EMPTY(&n->inode->names))
		note(&p->nameless, n->inode->ino);
	mem_free(n);
}

static void empty(struct picture *p, struct picture_inode *dir)
{
	while (!RB_EMPTY(&dir->entries))
		unname(p, RB_ROOT(&dir->entries));
}

void picture_collect(struct picture *p)
{
	for (size_t at = 0; at < p->nameless.len; at += sizeof(fs_ino)) {
		struct picture_inode *n;
		fs_ino ino;

		memcpy(&ino, p->nameless.data + at, sizeof(ino));
		n = picture_inode(p, ino);
		if (!n || n == p->root || !LIST_EMPTY(&n->names))
			continue;
		empty(p, n);
		RB_REMOVE(picture_inodes, &p->inodes, n);
		mem_free(n);
	}
	buf_release(&p->nameless);
}

/* A directory has one name. Without a known place in the trees, its entries may be old. False: it
 * would lie inside itself, so a later round must find it. */
static bool move_dir(struct picture *p, struct picture_inode *n, const struct picture_inode *to,
		     uint16_t step)
{
	if (n->step != step)
		empty(p, n);
	if (n->step != step || RB_EMPTY(&n->entries) || !picture_is_below(n, p->root))
		picture_relist(p, n);
	if (!LIST_EMPTY(&n->names))
		unname(p, LIST_FIRST(&n->names));
	n->step = step;
	return !picture_is_below(to, n);
}

static void set_name(struct picture *p, fs_ino dir, struct slice name, fs_ino ino, uint8_t type)
{
	struct picture_inode *d = picture_inode(p, dir), *inode;
	struct picture_name *n = picture_name(p, dir, name);
	uint16_t step = d && d->type == FS_T_DIR ? picture_step_of(p, d, name) : PICTURE_OUTSIDE;

	if (step == PICTURE_OUTSIDE || ino == p->root->ino || (n && n->inode->ino == ino))
		return;
	if (n)
		unname(p, n);
	if (!ino || (p->entries >= p->entries_max && !picture_inode(p, ino)))
		return;
	inode = picture_get(p, ino);
	if (LIST_EMPTY(&inode->names) && RB_EMPTY(&inode->entries))
		inode->type = type;
	if (inode->type == FS_T_DIR && !move_dir(p, inode, d, step))
		return;
	n = mem_must_alloc(offsetof(struct picture_name, text) + (name.len > 6 ? name.len : 6));
	*n = (struct picture_name){.dir = d, .inode = inode, .len = (uint8_t)name.len};
	memcpy(n->text, name.p, name.len);
	RB_INSERT(picture_names, &d->entries, n);
	LIST_INSERT_HEAD(&inode->names, n, link);
	p->entries++;
}

/* ---- records ---- */

void picture_put_name(struct buf *out, fs_ino dir, struct slice name, fs_ino ino, uint8_t type)
{
	enc_u64(out, RECORD_NAME);
	enc_u64(out, dir);
	enc_bytes(out, name);
	enc_u64(out, ino);
	enc_u64(out, type);
}

void picture_put_facts(struct buf *out, fs_ino ino, const struct picture_facts *f, bool is_unclosed)
{
	enc_u64(out, RECORD_FACTS);
	enc_u64(out, ino);
	enc_u64(out, f->data_version);
	enc_i64(out, f->ctime_ns);
	enc_u64(out, f->mtime);
	enc_u64(out, f->rights);
	enc_u64(out, f->nlink);
	enc_bool(out, is_unclosed);
}

static void apply_name(struct picture *p, struct dec *d)
{
	fs_ino dir = dec_u64(d);
	struct slice name = dec_bytes(d, FS_NAME_MAX);
	fs_ino ino = dec_u64(d);
	uint8_t type = dec_u8(d);

	if (!d->err && name.len > 0)
		set_name(p, dir, name, ino, type);
}

static void apply_facts(const struct picture *p, struct dec *d)
{
	struct picture_inode *n = picture_inode(p, dec_u64(d));
	struct picture_facts f;
	bool is_unclosed;

	f.data_version = dec_u32(d);
	f.ctime_ns = dec_i64(d);
	f.mtime = dec_u32(d);
	f.rights = dec_u32(d);
	f.nlink = dec_u32(d);
	is_unclosed = dec_bool(d);
	if (!n || d->err)
		return;
	n->facts = f;
	n->is_unclosed = is_unclosed;
}

void picture_apply(struct picture *p, struct slice records)
{
	struct dec d;

	dec_init(&d, records);
	while (!d.err && dec_rest(&d).len > 0) {
		if (dec_u64_max(&d, RECORD_FACTS) == RECORD_NAME)
			apply_name(p, &d);
		else
			apply_facts(p, &d);
	}
}

/* Each directory comes before its entries. */
static struct picture_name *next_in_tree(const struct picture *p, struct picture_name *n)
{
	struct picture_name *next = picture_next_name(n->inode, NULL);

	while (!next && !(next = picture_next_name(n->dir, n)) && n->dir != p->root)
		n = LIST_FIRST(&n->dir->names);
	return next;
}

void picture_save(const struct picture *p, struct buf *out)
{
	picture_put_facts(out, p->root->ino, &p->root->facts, false);
	for (struct picture_name *n = picture_next_name(p->root, NULL); n; n = next_in_tree(p, n)) {
		picture_put_name(out, n->dir->ino, picture_text(n), n->inode->ino, n->inode->type);
		picture_put_facts(out, n->inode->ino, &n->inode->facts, n->inode->is_unclosed);
	}
}

/* ---- life ---- */

int picture_init(struct picture *p, fs_ino root, const char *const *paths, uint32_t count)
{
	int err = 0;

	*p = (struct picture){.steps = mem_must_alloc(2 * sizeof(*p->steps)), .step_count = 2};
	p->root = picture_get(p, root);
	for (uint32_t i = 0; !err && i < count; i++)
		err = add_path(p, paths[i]);
	p->root->type = FS_T_DIR;
	p->root->step = p->steps[1].is_top ? (uint16_t)PICTURE_WHOLE : (uint16_t)1;
	return err;
}

void picture_release(struct picture *p)
{
	empty(p, p->root);
	picture_collect(p);
	CHECK(p->entries == 0 && !RB_LEFT(p->root, node) && !RB_RIGHT(p->root, node));
	mem_free(p->root);
	for (uint16_t i = 0; i < p->step_count; i++)
		mem_free(p->steps[i].name);
	mem_free(p->steps);
	buf_release(&p->unlisted);
}
