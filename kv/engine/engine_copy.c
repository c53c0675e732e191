/* Copies a group into another engine of the same node, record by record as it is stored. The copy
 * derives its bitmaps from the references. */
#include "base/err.h"
#include "kv/engine/engine_cells.h"

#define WRITE_BYTES (512u * 1024u)

static int put(struct engine_group *to, const struct engine_source *s, size_t *unwritten)
{
	const struct engine_ops *ops = to->engine->ops;

	ops->install_put(to, s->pos, s->value);
	*unwritten += s->pos.key.len + s->value.len;
	if (*unwritten < WRITE_BYTES)
		return 0;
	*unwritten = 0;
	ops->install_write(to);
	return ops->install_room ? ops->install_room(to, WRITE_BYTES) : 0;
}

/* Returns an error of writing. *@read_err gets an error of reading. */
static int copy_view(struct engine_group *from, struct engine_view *v, struct engine_group *to,
		     int *read_err)
{
	struct engine_tally kept, scanned = {0};
	struct engine_source *s = v->source;
	size_t unwritten = 0;
	struct cell_ref ref;
	int err = engine_install_begin(to);

	*read_err = engine__view_tally(from, v, &kept);
	s->ops->seek(s, (struct engine_pos){0});
	for (; s->valid && !err && !*read_err; s->ops->next(s)) {
		if (engine__is_own(s->pos))
			continue;
		if (engine__ref_decode(s->pos, s->value, &ref) && !engine__staged_own(to, ref.cell))
			*read_err = ERR_CORRUPT;
		engine__tally_add(&scanned, s->pos, s->value);
		err = put(to, s, &unwritten);
	}
	if (err)
		return err;
	to->engine->ops->install_write(to);
	if (!*read_err)
		*read_err = s->err ? s->err : engine__tally_verify(from, &kept, &scanned);
	if (*read_err)
		return engine_install_begin(to); /* frees the space */
	engine__tally_stage(to, &kept);
	return engine__swap(to, v->applied);
}

int engine_copy(struct engine_group *from, struct engine_group *to, bool *unreadable)
{
	struct engine_view *v;
	int err = 0, read_err = engine__view_new(from, false, &v);

	if (!read_err) {
		err = copy_view(from, v, to, &read_err);
		from->engine->ops->view_free(v);
	}
	*unreadable = !err && (read_err == ERR_CORRUPT || read_err == ERR_IO);
	return err ? err : read_err;
}
