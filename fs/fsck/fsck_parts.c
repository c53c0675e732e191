/* Keeps the check within its memory: parts of the numbers, and their nominees (README.md). */
#include <stdlib.h>

#include "base/u64.h"
#include "fs/fsck/fsck.h"

#define ROW_EXTRA    (12u + sizeof(struct ck_nominee)) /* its share of the index, and a nominee */
#define NOMINEE_COST 2048u /* bytes of the limit for its rows and suspects in the rounds */
#define NOMINEES_MIN 256u
#define SAMPLES	     128u

uint64_t ck__nominees_max(const struct ck *c)
{
	return u64_max(c->memory / NOMINEE_COST, NOMINEES_MIN);
}

static bool in_range(const struct ck *c, uint64_t number)
{
	return number >= c->first && number <= c->last;
}

bool ck__tracks(const struct ck *c, uint64_t number)
{
	return c->sifting ? in_range(c, number) : ck__row_find(&c->chosen, number) != NULL;
}

/* ---- suspects and nominees ---- */

int ck__nominate(struct ck *c, uint64_t home, uint64_t other)
{
	struct ck_nominees *l = &c->nominees;
	struct ck_nominee *v;

	if (l->count > 0 && l->v[l->count - 1].home == home && l->v[l->count - 1].other == other)
		return 0;
	v = ck__grow(l->v, sizeof(*v), l->count, &l->cap);
	if (!v)
		return ERR_NOMEM;
	l->v = v;
	l->v[l->count++] = (struct ck_nominee){home, other};
	return 0;
}

static bool is_about_data(uint64_t kind)
{
	return kind == CK_DATA || kind == CK_SHARED || kind == CK_BEYOND || kind == CK_GAP ||
	       kind == CK_STRIPE;
}

int ck__ask(struct ck *c, const struct ck_suspect *s)
{
	uint64_t home = is_about_data(s->kind) ? s->data_id : s->ino;

	if (!in_range(c, home) || !ck__tracks(c, home))
		return 0;
	if (c->sifting) {
		int err = ck__nominate(c, home, s->ino ? s->ino : home);

		if (!err && s->kind == CK_SHARED)
			err = ck__nominate(c, home, s->dir);
		c->fits &= c->verify.count + c->now.count < ck__nominees_max(c);
		if (err || !c->fits)
			return err;
	}
	if (s->kind == CK_LINKS || s->kind == CK_DATA)
		return ck__suspect(&c->now, s);
	return c->round > 0 ? 0 : ck__suspect(&c->verify, s); /* the first round asked it all */
}

/* Compares numbers, or structures that begin with one. */
static int ascending(const void *a, const void *b)
{
	const uint64_t *x = a, *y = b;

	return (*x > *y) - (*x < *y);
}

int ck__choose(struct ck *c, size_t *next)
{
	const struct ck_nominees *l = &c->nominees;
	size_t i = *next, end = c->fits ? l->count : i + ck__nominees_max(c);

	if (i == 0)
		qsort(l->v, l->count, sizeof(*l->v), ascending);
	ck__table_release(&c->chosen);
	c->sifting = false;
	c->first = l->v[i].home;
	for (; i < l->count && (i < end || l->v[i].home == c->last); i++) {
		c->last = l->v[i].home;
		if (!ck__row_get(&c->chosen, c->last) || !ck__row_get(&c->chosen, l->v[i].other))
			return ERR_NOMEM;
	}
	*next = i;
	return 0;
}

/* ---- the end of a part ---- */

/* About an eighth of the part's rows and nominees have this number, or a higher one. */
static uint64_t high_number(const struct ck *c)
{
	const struct ck_nominees *l = &c->nominees;
	uint64_t rows = (uint64_t)c->inodes.count + c->data.count, sample[SAMPLES];

	for (unsigned i = 0; i < SAMPLES; i++) {
		uint64_t at = (rows + l->count - l->earlier) * i / SAMPLES;

		if (at < c->inodes.count)
			sample[i] = ck__key_at(&c->inodes, (uint32_t)at);
		else if (at < rows)
			sample[i] = ck__key_at(&c->data, (uint32_t)(at - c->inodes.count));
		else
			sample[i] = l->v[l->earlier + at - rows].home;
	}
	qsort(sample, SAMPLES, sizeof(*sample), ascending);
	return sample[SAMPLES - SAMPLES / 8];
}

/* A quarter of the limit remains for suspects, the search for loops, and the program itself. */
static bool is_too_large(const struct ck *c)
{
	uint64_t bytes = c->inodes.count * (c->inodes.row_size + ROW_EXTRA) +
			 c->data.count * (c->data.row_size + ROW_EXTRA) +
			 (c->nominees.count - c->nominees.earlier) * sizeof(struct ck_nominee);

	return bytes > c->memory / 4 * 3;
}

void ck__fit(struct ck *c)
{
	struct ck_nominees *l = &c->nominees;

	while (c->sifting && c->first < c->last && is_too_large(c)) {
		size_t kept = l->earlier;

		c->fits = false;
		c->last = u64_max(high_number(c), c->first + 1) - 1;
		ck__table_cut(&c->inodes, c->last);
		ck__table_cut(&c->data, c->last);
		for (size_t i = kept; i < l->count; i++)
			if (l->v[i].home <= c->last)
				l->v[kept++] = l->v[i];
		l->count = kept;
	}
}

/* ---- loops of directories, which may lead through other parts ---- */

struct step {
	fs_ino ino, parent;
	fs_ino start; /* of the walk that came here first */
};

/* The root stands for every end of a way up. */
static int parent_of(struct ck *c, fs_ino ino, fs_ino *parent)
{
	const struct ck_inode *e = ck__inode(c, ino);
	struct fs_inode rec;
	int err;

	if (in_range(c, ino)) {
		*parent = e && ck__is_dir(e) ? e->parent : FS_ROOT_INO;
		return 0;
	}
	err = fiber_interrupted() ? ERR_INTERRUPTED : fs__inode_get(c->fs, ino, &rec);
	*parent = !err && rec.type == FS_T_DIR ? rec.parent : FS_ROOT_INO;
	return err == ERR_STALE || err == ERR_CORRUPT ? 0 : err;
}

static int nominate_loop(struct ck *c, const struct ck_table *steps, const struct step *member)
{
	const struct step *s = member;
	fs_ino oldest = s->ino;
	int err;

	while ((s = ck__row_find(steps, s->parent)) != member)
		oldest = ck__is_older(s->ino, oldest) ? s->ino : oldest;
	if (!in_range(c, oldest))
		return 0;
	do {
		err = ck__nominate(c, oldest, s->ino);
	} while (!err && (s = ck__row_find(steps, s->parent)) != member);
	return err;
}

static int climb(struct ck *c, struct ck_table *steps, fs_ino start)
{
	int err = 0;

	for (fs_ino at = start; !err && at != FS_ROOT_INO;) {
		struct step *s = ck__row_find(steps, at);

		if (s)
			return s->start == start ? nominate_loop(c, steps, s) : 0;
		s = ck__row_get(steps, at);
		if (!s)
			return ERR_NOMEM;
		s->start = start;
		err = parent_of(c, at, &s->parent);
		at = s->parent;
	}
	return err;
}

/* Most directories are younger than their parents, but the oldest one of a loop is not. */
int ck__nominate_loops(struct ck *c)
{
	struct ck_table steps = {.row_size = sizeof(struct step)};
	int err = 0;

	for (uint32_t i = 0; !err && i < c->inodes.count; i++) {
		const struct ck_inode *e = ck__row_at(&c->inodes, i);

		if (steps.count > ck__nominees_max(c))
			ck__table_release(&steps);
		if (ck__is_dir(e) && !ck__is_older(e->parent, e->ino))
			err = climb(c, &steps, e->ino);
	}
	ck__table_release(&steps);
	return err;
}
