/* A thread of its own writes and syncs the cells of a chunk, so that no group waits for the disk.
 * The engine then claims them, as it claims the cells of a log entry. */
#include "kv/node/transfer/snapshot_cells.h"

#include "base/logger.h"
#include "base/mem.h"
#include "cell/cell_set.h"
#include "kv/node/node_internal.h"

struct chunk_cells {
	struct work_item work;
	struct kv_node *node;
	struct kv_job *job;
	void (*done)(struct kv_job *job); /* these two are the job's own */
	void *ctx;
	struct cell_offer *offer; /* NULL: the engine stores the bytes */
	uint32_t count;
	uint32_t offsets[CELL_SET_MAX];
};

static void write_cells(struct work_item *w)
{
	static struct logger_limit limit;
	struct chunk_cells *c = container_of(w, struct chunk_cells, work);
	struct cell_source from = {
		.bytes = c->job->bytes.data, .offsets = c->offsets, .count = c->count};
	struct cell_set *set = cell_set_await(c->node->cells.store, &from);
	struct msg m;

	if (!set)
		return;
	if (cell_sets_write(&set, 1, &m) == 0)
		c->offer = cell_offer_new(set, from.bytes);
	else
		logger_write_limited(&limit, 1, LOG_WARN_, "%s", m.text);
	cell_set_unref(set);
}

/* The engine writes late cells itself. A transfer must not outrun the disk: flushes would take long,
 * and the kernel would stall the apply thread. */
static void await_disk(struct work_item *w)
{
	const struct kv_node *n = container_of(w, struct chunk_cells, work)->node;

	if (kv__cells_stats(n).unsynced * CELL_SIZE >= n->cfg.flush_bytes)
		cell_sync_puts(n->cells.store);
}

static void chunk_staged(struct kv_job *job)
{
	struct chunk_cells *c = job->ctx;

	if (c->offer)
		cell_offer_free(c->offer);
	job->done = c->done;
	job->ctx = c->ctx;
	mem_free(c);
	job->done(job);
}

static void cells_written(struct work_item *w)
{
	struct chunk_cells *c = container_of(w, struct chunk_cells, work);

	c->job->done = chunk_staged;
	c->job->ctx = c;
	kv__node_schedule(c->node, c->job);
}

void kv__cells_stage(struct kv_node *n, struct kv_job *job)
{
	struct chunk_cells c = {.work = {.run = write_cells, .done = cells_written},
				.node = n,
				.job = job,
				.done = job->done,
				.ctx = job->ctx};
	struct chunk_cells *kept;

	c.count = engine_chunk_blocks(buf_slice(&job->bytes), c.offsets, CELL_SET_MAX);
	if (c.count == 0 || !kv__cells_want(n) ||
	    (!n->cells.writer && work_queue_new(n->loop, "transfer", &n->cells.writer) != 0)) {
		kv__node_schedule(n, job);
		return;
	}
	if (cell_store_is_late(n->cells.store))
		c.work.run = await_disk;
	kept = mem_must_dup(&c, sizeof(c));
	work_queue_push(n->cells.writer, &kept->work);
}
