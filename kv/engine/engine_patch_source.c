/* The records of a patch, in order: the listed keys, and all of TABLE_REPLY. Listed keys are read
 * by gets. A seek to an absent key would read its neighbour, which may be large or damaged. */
#include "base/err.h"
#include "base/mem.h"
#include "kv/engine/engine_cells.h"

#define REPLY_BYTES 64u /* of a record, at a guess */

struct patch_source {
	struct engine_source base;
	struct engine_group *group;
	struct engine_view *view;
	struct engine_source *scan; /* the view's own source */
	bool scans, has_scanned;    /* TABLE_REPLY */
	struct buf keys, value;
	struct slice rest; /* of the keys */
};

static void show_listed(struct patch_source *s)
{
	struct engine *e = s->group->engine;
	int err;

	s->base.valid = engine__key_unpack(&s->rest, &s->base.pos);
	if (!s->base.valid)
		return;
	err = e->ops->view_get(s->view, s->base.pos, &s->value);
	if (!err)
		err = engine__resolve(e, s->base.pos, &s->value);
	(void)engine__note_read(s->group, s->base.pos, err);
	s->base.deleted = err == ERR_NOT_FOUND;
	s->base.value = slice_of(s->value.data, err ? 0 : s->value.len);
	s->base.err = s->base.deleted ? 0 : err;
	s->base.valid = !s->base.err;
}

static bool replies_are_due(const struct patch_source *s)
{
	struct slice rest = s->rest;
	struct engine_pos next;

	return !s->has_scanned && (!engine__key_unpack(&rest, &next) || next.table > TABLE_REPLY);
}

static void patch_next(struct engine_source *base)
{
	struct patch_source *s = container_of(base, struct patch_source, base);
	const struct engine_source_ops *ops = base->ops;

	if (s->scans) {
		s->scan->ops->next(s->scan);
	} else if (replies_are_due(s)) {
		s->scans = s->has_scanned = true;
		s->scan->ops->seek(s->scan, (struct engine_pos){.table = TABLE_REPLY});
	}
	s->scans &= s->scan->err || (s->scan->valid && s->scan->pos.table == TABLE_REPLY);
	if (!s->scans) {
		show_listed(s);
		return;
	}
	*base = *s->scan;
	base->ops = ops;
}

static void patch_free(struct engine_source *base)
{
	struct patch_source *s = container_of(base, struct patch_source, base);

	s->scan->ops->free(s->scan);
	buf_release(&s->keys);
	buf_release(&s->value);
	mem_free(s);
}

/* A commit lists its keys before a view can see them, so the list covers this earlier view. */
int engine__patch_source(struct engine_group *g, struct engine_reader *reader, uint64_t from,
			 uint64_t *bytes)
{
	static const struct engine_source_ops ops = {.next = patch_next, .free = patch_free};
	uint64_t size = reader->tally.tables[TABLE_REPLY].records * REPLY_BYTES;
	struct engine_view *view = reader->view;
	struct patch_source *s;
	int err;

	if (view->applied <= from)
		return ERR_STALE;
	if (reader->tally.state <= TALLY_LOST)
		return ERR_NOT_FOUND;
	s = mem_must_alloc(sizeof(*s));
	*s = (struct patch_source){
		.base.ops = &ops, .group = g, .view = view, .scan = view->source};
	view->source = &s->base;
	err = engine__changes_collect(g, from, view->applied, &s->keys, &size);
	if (err)
		return err;
	s->rest = buf_slice(&s->keys);
	patch_next(&s->base);
	*bytes = size;
	return 0;
}
