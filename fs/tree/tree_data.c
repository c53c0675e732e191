/* The data of a walk: fetched ahead in the order of the items, several pieces in one request. */
#include "base/u64.h"
#include "fs/tree/tree_internal.h"

#define FETCH_BYTES  (256u * 1024u)
#define FETCH_PIECES 128u
#define FETCHES_MAX  32u

static_assert(STRIPE_SIZE % FETCH_BYTES == 0, "an aligned piece lies in one stripe");
static_assert(FETCH_PIECES + FETCH_BYTES / BLOCK_SIZE <= TXN_READS_MAX, "a fetch is one request");

struct piece {
	uint64_t item, data_id, offset;
	uint32_t len;
};

struct tree_fetch {
	struct tree_crew *crew;
	char *path; /* of the first piece */
	struct piece pieces[FETCH_PIECES];
	uint32_t count, len;
	uint32_t taken, taken_len;
	bool busy;
	struct buf data;
	TAILQ_ENTRY(tree_fetch) chain;
};

static uint16_t place_of(const struct piece *p)
{
	return fs__stripe_place(p->data_id, p->offset / STRIPE_SIZE);
}

static void run_fetch(void *arg)
{
	struct tree_fetch *f = arg;
	uint32_t first[FETCH_PIECES] = {0};
	struct fs_op op;
	int err = f->crew->err;

	fs__op_begin(&op, f->crew->fs);
	for (uint32_t i = 0; i < f->count; i++) {
		first[i] = op.m.read_count;
		fs__get_blocks(&op, f->pieces[i].data_id, f->pieces[i].offset, f->pieces[i].len);
	}
	if (!err)
		err = buf_reserve(&f->data, f->len);
	if (!err)
		err = fs__op_read(&op);
	for (uint32_t i = 0; i < f->count && !err; i++)
		err = fs__take_blocks(&op, first[i], f->pieces[i].offset,
				      f->pieces[i].offset + f->pieces[i].len, &f->data);
	fs__op_end(&op);
	(void)tree__fail(f->crew, err, f->path);
	f->busy = false;
}

static void next_due(struct fs_tree_walk *w)
{
	w->due = TAILQ_NEXT(w->due, chain);
	w->due_run = 0;
	w->due_done = 0;
}

/* The next piece to ask for. False: none is known now. */
static bool due_piece(struct fs_tree_walk *w, struct piece *p)
{
	for (; w->due && !w->due->busy; next_due(w)) {
		const struct fs_tree_entry *e = &w->due->e;

		if (w->due_run < e->run_count && w->due_done == e->runs[w->due_run].len) {
			w->due_run++;
			w->due_done = 0;
		}
		if (w->due_run == e->run_count)
			continue;
		p->item = w->due->number;
		p->data_id = e->attr.data_id;
		p->offset = e->runs[w->due_run].offset + w->due_done;
		p->len = (uint32_t)u64_min(e->runs[w->due_run].len - w->due_done,
					   FETCH_BYTES - p->offset % FETCH_BYTES);
		return true;
	}
	return false;
}

void tree__data_ask(struct fs_tree_walk *w)
{
	struct piece p;

	while (!w->crew.err && w->fetch_count < FETCHES_MAX && due_piece(w, &p)) {
		struct tree_fetch *f = mem_must_alloc(sizeof(*f));

		f->crew = &w->crew;
		f->path = mem_must_strdup(w->due->path);
		do {
			f->pieces[f->count++] = p;
			f->len += p.len;
			w->due_done += p.len;
		} while (f->count < FETCH_PIECES && due_piece(w, &p) &&
			 f->len + p.len <= FETCH_BYTES && place_of(&p) == place_of(f->pieces));
		f->busy = true;
		TAILQ_INSERT_TAIL(&w->fetches, f, chain);
		w->fetch_count++;
		tree__start(&w->crew, run_fetch, f);
	}
}

static void drop_fetch(struct fs_tree_walk *w, struct tree_fetch *f)
{
	TAILQ_REMOVE(&w->fetches, f, chain);
	w->fetch_count--;
	buf_release(&f->data);
	mem_free(f->path);
	mem_free(f);
}

void tree__data_leave(struct fs_tree_walk *w)
{
	if (w->due == w->present)
		next_due(w);
}

/* The fetch with the present item's next piece, or with a later one; or a busy one before it. */
static struct tree_fetch *first_fetch(struct fs_tree_walk *w)
{
	struct tree_fetch *f, *next;

	TAILQ_FOREACH_SAFE(f, &w->fetches, chain, next) {
		while (f->taken < f->count && f->pieces[f->taken].item < w->present->number)
			f->taken_len += f->pieces[f->taken++].len;
		if (f->taken < f->count || f->busy)
			break;
		drop_fetch(w, f);
	}
	tree__data_ask(w);
	return TAILQ_FIRST(&w->fetches);
}

int fs_tree_read(struct fs_tree_walk *w, uint64_t *offset, struct slice *data, struct msg *m)
{
	CHECK(w->present);
	do {
		struct tree_fetch *f = first_fetch(w);
		const struct piece *p = f && f->taken < f->count ? &f->pieces[f->taken] : NULL;

		if (w->crew.err)
			break;
		if (!f || (p && p->item > w->present->number)) {
			*data = (struct slice){0};
			return 0;
		}
		if (p && !f->busy) {
			*offset = p->offset;
			*data = slice_of(f->data.data + f->taken_len, p->len);
			f->taken++;
			f->taken_len += p->len;
			return 0;
		}
	} while (!tree__wait(&w->crew, &w->crew.jobs.ended));
	return tree__result(&w->crew, m);
}

void tree__data_free(struct fs_tree_walk *w)
{
	struct tree_fetch *f, *next;

	TAILQ_FOREACH_SAFE(f, &w->fetches, chain, next)
		drop_fetch(w, f);
}
