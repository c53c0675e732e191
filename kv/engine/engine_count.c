/* Counts a group's records in a view, while commits go on. Commits add their changes to the group's
 * sums whether these are right or not, so the count only has to correct them. */
#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/engine/engine_internal.h"
#include "kv/engine/engine_mend.h"

struct engine_count {
	struct engine_group *group;
	struct engine_view *view; /* NULL after the last step */
	bool begun;
	uint64_t era;
	struct engine_tally kept, scanned; /* both as of the view */
};

int engine_count_new(struct engine_group *g, struct engine_count **out)
{
	const struct engine_ops *ops = g->engine->ops;
	struct engine_view *view;
	struct engine_count *c;
	int err = engine__view_new(g, false, &view);

	CHECK(g->opened && !g->in_batch);
	if (err)
		return err;
	if (ops->view_sizes)
		ops->view_sizes(view);
	c = mem_must_alloc(sizeof(*c));
	*c = (struct engine_count){.group = g, .view = view, .era = engine_tally_era(g)};
	(void)engine_tally_get(g, &c->kept);
	g->tally.follows = true;
	*out = c;
	return 0;
}

static void close_view(struct engine_count *c)
{
	if (c->view)
		c->group->engine->ops->view_free(c->view);
	c->view = NULL;
}

void engine_count_free(struct engine_count *c)
{
	if (c)
		close_view(c);
	mem_free(c);
}

int engine_count_step(struct engine_count *c, uint64_t budget, uint64_t *read)
{
	struct engine_source *s = c->view->source;

	if (!c->begun)
		s->ops->seek(s, (struct engine_pos){0});
	c->begun = true;
	for (uint64_t begin = *read; s->valid; s->ops->next(s)) {
		if (*read - begin >= budget)
			return ERR_BUSY;
		engine__tally_add(&c->scanned, s->pos, s->value);
		*read += s->pos.key.len + ENGINE_CHECK_RECORD_BYTES;
		*read += s->pos.table == TABLE_DATA ? s->value.len : 0;
	}
	if (s->err)
		return s->err;
	close_view(c);
	return 0;
}

int engine__tally_scanned(struct engine_group *g, uint64_t era, int err)
{
	if (era == engine_tally_era(g) && engine_has_tally(g))
		atomic_store(&g->tally.refuted, err ? era + 1 : 0);
	return err;
}

bool engine_tally_refuted(struct engine_group *g)
{
	return atomic_load(&g->tally.refuted) == engine_tally_era(g) + 1;
}

int engine_count_verify(const struct engine_count *c)
{
	CHECK(!c->view);
	return engine__tally_scanned(c->group, c->era,
				     engine__tally_verify(c->group, &c->kept, &c->scanned));
}

/* A decided patch owns the state until it has moved its last key. */
static int store(struct engine_group *g, uint64_t era, const struct engine_tally *t)
{
	if (era != engine_tally_era(g) || engine_patch_stage(g) != ENGINE_WHOLE)
		return ERR_STALE;
	engine_begin(g);
	engine__tally_set(g, t);
	engine_commit(g, engine_applied(g));
	return 0;
}

int engine_count_finish(struct engine_count *c)
{
	struct engine_tally t;

	CHECK(!c->view);
	if (!engine_tally_get(c->group, &t))
		t.state = TALLY_COUNTED;
	else if (!engine_tally_equal(&c->kept, &c->scanned))
		t.state = TALLY_CHANGED;
	for (unsigned i = 0; i < TABLE_COUNT; i++) {
		t.tables[i].records += c->scanned.tables[i].records - c->kept.tables[i].records;
		t.tables[i].sum += c->scanned.tables[i].sum - c->kept.tables[i].sum;
	}
	return store(c->group, c->era, &t);
}

int engine_recount(struct engine_group *g)
{
	struct engine_count *c = NULL;
	uint64_t read = 0;
	int err = engine_count_new(g, &c);

	if (!err)
		err = engine_count_step(c, UINT64_MAX, &read);
	if (!err)
		err = engine_count_finish(c);
	engine_count_free(c);
	return err;
}

void engine_tally_trust(struct engine_group *g, uint64_t era)
{
	struct engine_tally t;

	if (!engine_tally_get(g, &t))
		return;
	t.state = TALLY_TRUSTED;
	(void)store(g, era, &t); /* the next vote brings the trust */
}
