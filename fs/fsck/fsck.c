/* The online check: passes, rounds, and what is told of them. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/siphash.h"
#include "base/u64.h"
#include "fs/fsck/fsck.h"

struct ck_told { /* a line that has been reported, so that later passes do not repeat it */
	uint64_t digest;
	UT_hash_handle hh;
};

/* ---- telling ---- */

static const char *const kind_names[] = {
	"",
#define X(kind, name) name,
	CK_KINDS(X)
#undef X
};

void ck__about(struct ck *c, enum ck_kind kind, fs_ino ino)
{
	const struct ck_inode *e = ino ? ck__inode(c, ino) : NULL;
	struct fs_key k;

	c->at.kind = kind;
	c->at.ino = ino;
	c->at.dir = e && e->names > 0 ? e->dir : 0;
	c->at.hash = e ? e->hash : 0;
	fs__key_inode(&k, ino);
	c->at.group = c->fs->b.group_of(c->fs->b.ctx, fs__key_slice(&k));
}

void ck__about_name(struct ck *c, enum ck_kind kind, fs_ino dir, uint64_t hash, fs_ino ino)
{
	ck__about(c, kind, ino);
	c->at.dir = dir;
	c->at.hash = hash;
}

static bool told_before(struct ck *c)
{
	static const uint8_t key[16] = {0};
	uint64_t digest = siphash(key, c->at.text, strlen(c->at.text));
	struct ck_told *t;

	HASH_FIND(hh, c->told, &digest, sizeof(digest), t);
	if (t)
		return true;
	t = mem_must_alloc(sizeof(*t));
	t->digest = digest;
	HASH_ADD(hh, c->told, digest, sizeof(t->digest), t);
	return false;
}

static void report(struct ck *c)
{
	char line[CK_LINE_MAX + CK_PATH_MAX + 32];
	int n;

	if (!c->o->report)
		return;
	if (c->at.path[0])
		n = snprintf(line, sizeof(line), "%s (group %u, %s)", c->at.text,
			     (unsigned)c->at.group, c->at.path);
	else
		n = snprintf(line, sizeof(line), "%s (group %u)", c->at.text,
			     (unsigned)c->at.group);
	if (n > 0)
		c->o->report(c->o->ctx, line);
}

void ck__line(struct ck *c, const char *fmt, ...)
{
	va_list ap;
	int n;

	va_start(ap, fmt);
	n = vsnprintf(c->at.text, sizeof(c->at.text), fmt, ap);
	va_end(ap);
	if (n < 0)
		return;
	c->at.path[0] = '\0';
	if (told_before(c))
		return;
	ck__path(c, c->at.path);
	report(c);
}

static void tell_problem(struct ck *c, enum fs_fsck_outcome outcome, int err)
{
	struct fs_fsck_problem p = {.kind = kind_names[c->at.kind],
				    .text = c->at.text,
				    .path = c->at.path,
				    .ino = c->at.ino,
				    .group = c->at.group,
				    .outcome = outcome,
				    .err = err};

	if (c->o->problem)
		c->o->problem(c->o->ctx, &p);
}

/* What has changed since it was looked at may be right by now: the next pass will see. */
static bool has_changed(int err)
{
	return err == ERR_CONDITION || err == ERR_NOT_FOUND || err == ERR_STALE;
}

void ck__problem(struct ck *c, bool tried, int err)
{
	bool again = tried && has_changed(err);

	if (tried && !err)
		c->mended++;
	else if (again)
		c->changed++;
	else
		c->left++;
	tell_problem(c, tried && !err ? FS_FSCK_MENDED : FS_FSCK_LEFT, tried ? err : 0);
	if (tried && err && !again && c->o->report)
		ck__line(c, "  could not be repaired: %s", err_text(err));
}

/* ---- rounds ---- */

static int compare(const void *a, const void *b)
{
	return memcmp(a, b, sizeof(struct ck_suspect)); /* any order will do */
}

static bool listed(const struct ck_list *l, const struct ck_suspect *s)
{
	return bsearch(s, l->v, l->count, sizeof(*s), compare) != NULL;
}

/* Keeps of this round's suspects those that the round before had, too. */
static void keep_common(struct ck *c)
{
	uint32_t n = 0;

	if (c->before.count > 0)
		qsort(c->before.v, c->before.count, sizeof(*c->before.v), compare);
	for (uint32_t i = 0; c->before.count > 0 && i < c->now.count; i++)
		if (listed(&c->before, &c->now.v[i]))
			c->now.v[n++] = c->now.v[i];
	c->now.count = n;
}

static int verify_all(struct ck *c, const struct ck_list *l)
{
	int err = 0;

	for (uint32_t i = 0; !err && i < l->count; i++)
		err = fiber_interrupted() ? ERR_INTERRUPTED : ck__verify(c, &l->v[i]);
	return err;
}

static int find_suspects(struct ck *c)
{
	struct ck_list swap = c->before;
	int err;

	c->before = c->now;
	c->now = swap;
	c->now.count = c->verify.count = 0;
	err = c->sifting ? ck__volumes_begin(c) : 0;
	err = ck__volumes_end(c, err ? err : ck__scan(c));
	if (!err)
		err = ck__collect(c);
	if (!err && ck__first_scan(c))
		err = ck__check_meta(c);
	if (!err && c->round > 0)
		keep_common(c);
	return err;
}

static int rounds(struct ck *c)
{
	int err = 0;

	for (c->round = 0; c->round < CK_ROUNDS && !err; c->round++) {
		if (c->round > 0 || !c->fits)
			err = find_suspects(c);
		if (!err)
			err = verify_all(c, &c->verify);
		if (c->now.count == 0)
			break;
	}
	return err ? err : verify_all(c, &c->now);
}

static int judge_nominees(struct ck *c)
{
	int err = 0;

	for (size_t next = 0; !err && next < c->nominees.count;) {
		err = ck__choose(c, &next);
		if (!err)
			err = rounds(c);
	}
	c->nominees.count = 0;
	return err;
}

/* ---- parts and passes ---- */

/* Extrapolates from the inodes up to the end of this part. */
static unsigned estimate_parts(const struct ck *c)
{
	uint64_t done = c->inodes_before + c->inodes.count;

	if (c->last == UINT64_MAX)
		return c->part;
	return (unsigned)u64_max(c->inodes_seen * c->part / u64_max(done, 1), c->part) + 1;
}

/* Finds the nominees of the numbers from @first on, as far as the memory lasts. */
static int sift_part(struct ck *c, uint64_t first)
{
	int err;

	c->part++;
	c->round = 0;
	c->sifting = true;
	c->fits = first == 0;
	c->first = first;
	c->last = UINT64_MAX;
	c->nominees.earlier = c->nominees.count;
	err = find_suspects(c);
	c->parts = estimate_parts(c);
	return err;
}

static int pass_once(struct ck *c)
{
	uint64_t next = 0;
	int err;

	c->mended = c->left = c->changed = 0;
	c->part = c->parts = 0;
	do {
		err = sift_part(c, next);
		next = c->last + 1; /* 0 after the last part */
		if (!err && (next == 0 || c->nominees.count >= ck__nominees_max(c)))
			err = judge_nominees(c);
	} while (!err && next != 0);
	ck__about(c, CK_LOCK_WAIT, 0);
	return err ? err : ck__verify_waits(c);
}

static int passes(struct ck *c, struct msg *m)
{
	uint64_t mended = 0;
	int err = 0;

	for (c->pass = 0; c->pass < CK_PASSES_MAX && !err; c->pass++) {
		err = pass_once(c);
		mended += c->mended;
		if (c->mended + c->changed == 0)
			break;
	}
	c->r->repaired = mended;
	c->r->problems = mended + c->left;
	if (err)
		return msg_set(m, err, "the check stopped after %llu keys: %s",
			       (unsigned long long)c->keys, err_text(err));
	return 0;
}

static void release(struct ck *c)
{
	struct ck_told *t, *next;

	ck__table_release(&c->inodes);
	ck__table_release(&c->data);
	HASH_ITER(hh, c->told, t, next) {
		HASH_DEL(c->told, t);
		mem_free(t);
	}
	ck__table_release(&c->chosen);
	mem_free(c->nominees.v);
	mem_free(c->now.v);
	mem_free(c->before.v);
	mem_free(c->verify.v);
	mem_free(c);
}

int fs_fsck(struct fs *fs, const struct fs_fsck_options *o, struct fs_fsck_result *out,
	    struct msg *m)
{
	struct fs_fsck_result r = {0};
	struct ck *c = mem_must_alloc(sizeof(*c));
	int err;

	*c = (struct ck){.fs = fs,
			 .o = o,
			 .r = &r,
			 .memory = o->memory ? o->memory : FS_FSCK_MEMORY,
			 .chosen.row_size = sizeof(uint64_t),
			 .inodes.row_size = sizeof(struct ck_inode),
			 .data.row_size = sizeof(struct ck_data)};
	err = passes(c, m);
	release(c);
	*out = r;
	return err;
}
