/* Which layer supplies each byte of a file (README.md, "Layers"). */
#include "base/check.h"
#include "base/u64.h"
#include "tools/backup/backup_internal.h"

int backup__merge_begin(struct backup_merge *g, const struct fs_tree_entry *e,
			const struct backup_layer *layers, uint32_t count)
{
	buf_reset(&g->memory);
	buf_add_zeros(&g->memory, count * sizeof(*g->cursors));
	*g = (struct backup_merge){.runs = e->runs,
				   .runs_left = e->run_count,
				   .layers = layers,
				   .count = count,
				   .cursors = (void *)g->memory.data,
				   .memory = g->memory};
	return buf_ok(&g->memory) ? 0 : ERR_NOMEM;
}

/* The first run of @l that ends behind @at, or NULL. */
static const struct fs_tree_run *seek(const struct backup_layer *l, struct backup_cursor *c,
				      uint64_t at)
{
	for (; c->run < l->run_count; c->run++) {
		const struct fs_tree_run *run = &l->runs[c->run];

		if (run->offset + run->len > at)
			return run;
		c->passed += run->len;
	}
	return NULL;
}

static void advance(struct backup_merge *g, uint64_t len)
{
	CHECK(len > 0 && len <= g->runs->len - g->run_done);
	g->run_done += len;
	if (g->run_done < g->runs->len)
		return;
	g->runs++;
	g->runs_left--;
	g->run_done = 0;
}

bool backup__merge_next(struct backup_merge *g, uint64_t unit, struct backup_piece *p)
{
	if (g->runs_left == 0)
		return false;
	p->offset = g->runs->offset + g->run_done;
	p->len = u64_min(g->runs->len - g->run_done, unit - p->offset % unit);
	for (p->layer = 0; p->layer < g->count; p->layer++) {
		struct backup_cursor *c = &g->cursors[p->layer];
		const struct fs_tree_run *run = seek(&g->layers[p->layer], c, p->offset);

		if (run && run->offset > p->offset) {
			p->len = u64_min(p->len, run->offset - p->offset);
		} else if (run) {
			p->len = u64_min(p->len, run->offset + run->len - p->offset);
			p->at = c->passed + p->offset - run->offset;
			c->needed = true;
			advance(g, p->len);
			return true;
		}
	}
	return false;
}

bool backup__merge_covers(struct backup_merge *g)
{
	struct backup_piece p;

	while (backup__merge_next(g, UINT64_MAX, &p))
		continue;
	return g->runs_left == 0;
}
