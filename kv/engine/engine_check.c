/* The check of a range. Two sources walk it side by side: a view, whose records make the digest, and
 * the disk itself, which only has to be readable. The view alone would take cached blocks for sound. */
#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/engine/engine_cells.h"
#include "kv/engine/engine_mend.h"

struct engine_check {
	struct engine_group *group;
	struct engine_reader reader;
	struct engine_source *disk; /* NULL: not open, or the engine has none */
	struct engine_count *count; /* that comes first; or NULL */
	engine_see_fn *see;	    /* may be NULL */
	void *ctx;
	bool begun;
	uint64_t limit;
	struct engine_digest digest;
	struct engine_pos from;
	uint8_t key[]; /* of `from` */
};

int engine_check_new(struct engine_group *g, unsigned table, struct slice from, uint64_t limit,
		     struct engine_check **out)
{
	struct engine_reader reader;
	struct engine_check *c;
	int err;

	if (table >= TABLE_COUNT || from.len > ENGINE_KEY_SIZE_MAX || limit == 0)
		return ERR_INVAL;
	err = engine__reader_open(g, true, &reader);
	if (err)
		return err;
	c = mem_must_alloc(sizeof(*c) + from.len);
	c->group = g;
	c->reader = reader;
	c->limit = limit;
	if (from.len)
		memcpy(c->key, from.p, from.len);
	c->from = (struct engine_pos){table, slice_of(c->key, from.len)};
	*out = c;
	return 0;
}

int engine_check_tally(struct engine_check *c)
{
	return engine_has_tally(c->group) ? engine_count_new(c->group, &c->count) : 0;
}

void engine_check_show(struct engine_check *c, engine_see_fn *see, void *ctx)
{
	CHECK(!c->begun);
	c->see = see;
	c->ctx = ctx;
}

static int count_step(struct engine_check *c, uint64_t budget, uint64_t *read)
{
	int err = engine_count_step(c->count, budget, read);

	if (err)
		return err;
	err = engine_count_verify(c->count);
	engine_count_free(c->count);
	c->count = NULL;
	return err;
}

static void close_disk(struct engine_check *c)
{
	if (c->disk)
		c->disk->ops->free(c->disk);
	c->disk = NULL;
}

void engine_check_free(struct engine_check *c)
{
	if (!c)
		return;
	close_disk(c);
	engine_count_free(c->count);
	engine__reader_close(&c->reader);
	mem_free(c);
}

static int begin(struct engine_check *c)
{
	const struct engine_ops *ops = c->group->engine->ops;

	if (atomic_load(&c->group->cells.in_doubt))
		return ERR_CORRUPT;
	c->begun = true;
	c->reader.view->source->ops->seek(c->reader.view->source, c->from);
	return ops->disk_source ? ops->disk_source(c->group, c->from, &c->disk) : 0;
}

static uint64_t digested(const struct engine_check *c)
{
	return c->digest.bytes + c->digest.records * ENGINE_CHECK_RECORD_BYTES;
}

/* The source that is to move next; NULL: the range has ended. */
static struct engine_source *next_source(const struct engine_check *c)
{
	struct engine_source *view = c->reader.view->source, *disk = c->disk;

	if (disk && disk->valid && (!view->valid || engine_pos_cmp(disk->pos, view->pos) < 0))
		return disk;
	return view->valid && digested(c) < c->limit ? view : NULL;
}

static int source_error(const struct engine_check *c)
{
	return c->disk && c->disk->err ? c->disk->err : c->reader.view->source->err;
}

/* Behind an I/O error of the view, the disk's source goes on: it tells damage from other causes. */
static int walk(struct engine_check *c, uint64_t budget, uint64_t *read)
{
	struct engine_source *s;

	for (uint64_t end = *read + budget; source_error(c) != ERR_CORRUPT && (s = next_source(c));) {
		if (*read >= end)
			return c->reader.view->source->err ? c->reader.view->source->err : ERR_BUSY;
		if (s != c->disk)
			engine__digest_add(&c->digest, s->pos, s->value);
		if (s != c->disk && c->see && s->pos.table == TABLE_BLOCK)
			c->see(c->ctx, s->pos.key, s->value);
		*read += s->pos.key.len + s->value.len + ENGINE_CHECK_RECORD_BYTES;
		s->ops->next(s);
	}
	return source_error(c);
}

/* The view has not met the damage. The kernel's cache may hide a bad blob from it: then the disk
 * has failed at the view's record, and can go on right behind it. */
static void note_hidden_damage(struct engine_check *c)
{
	const struct engine_source *view = c->reader.view->source;
	uint8_t key[ENGINE_KEY_SIZE_MAX] = {0};

	if (c->disk && view->valid && engine__is_large(view->pos, view->value.len) &&
	    view->pos.key.len < sizeof(key)) {
		memcpy(key, view->pos.key.p, view->pos.key.len);
		c->disk->ops->seek(c->disk, (struct engine_pos){view->pos.table,
								{key, view->pos.key.len + 1}});
	}
	if (c->disk && !c->disk->err)
		(void)engine__note_read(c->group, view->pos, ERR_CORRUPT);
	else
		engine_damage_unnamed(c->group);
}

int engine_check_step(struct engine_check *c, uint64_t budget, uint64_t *read,
		      struct engine_checked *out)
{
	const struct engine_source *view = c->reader.view->source;
	int err = c->count ? count_step(c, budget, read) : 0;

	CHECK(budget > 0);
	if (!err && !c->begun)
		err = begin(c);
	if (!err)
		err = walk(c, budget, read);
	if (err == ERR_CORRUPT && !view->err)
		note_hidden_damage(c);
	if (err != ERR_BUSY)
		close_disk(c);
	if (err)
		return err;
	*out = (struct engine_checked){.crc = c->digest.crc, .bytes = digested(c), .table = TABLE_COUNT};
	if (view->valid) {
		out->table = view->pos.table;
		out->key = view->pos.key;
	}
	return 0;
}
