/* Small files that the background thread writes, so that the loop never waits for their syncs. */
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "kv/node/node_internal.h"

/* DATADIR_INSTALLED has for each group the highest slot of a snapshot that was to be installed */

struct file_job {
	struct work_item work;
	struct kv_node *node;
	const char *name;
	struct buf bytes;
	kv_file_done_fn *done;
	void *ctx;
	int err;
	struct msg m;
};

static void run(struct work_item *w)
{
	struct file_job *job = container_of(w, struct file_job, work);

	job->err = kv__dir_write(job->node, job->name, buf_slice(&job->bytes), &job->m);
}

static void finish(struct work_item *w)
{
	static struct logger_limit limit;
	struct file_job *job = container_of(w, struct file_job, work);

	if (job->err)
		logger_write_limited(&limit, 1, LOG_WARN_, "%s", job->m.text);
	job->done(job->ctx, job->err);
	buf_release(&job->bytes);
	mem_free(job);
}

void kv__file_write(struct kv_node *n, const char *name, struct slice bytes, kv_file_done_fn *done,
		    void *ctx)
{
	struct file_job *job = mem_must_alloc(sizeof(*job));

	*job = (struct file_job){
		.work = {.run = run, .done = finish}, .node = n, .name = name, .done = done, .ctx = ctx};
	buf_add_slice(&job->bytes, bytes);
	buf_must(&job->bytes);
	work_queue_push(n->back, &job->work);
}

bool kv__file_has(const struct kv_node *n, struct dec *d, uint32_t group)
{
	return group < n->birth.group_count || dec_rest(d).len > 0;
}

/* The log may hold values below a snapshot's slot that were never chosen, and can be cut only after the
 * install. A start that comes in between must not take them for the history of its state. */
void kv__installed_write(struct node_group *g, uint64_t slot, kv_file_done_fn *done, void *ctx)
{
	struct kv_node *n = g->node;
	struct buf b = BUF_INIT;

	if (slot > g->installed)
		g->installed = slot;
	for (uint32_t i = 0; i < n->group_count; i++)
		enc_u64(&b, n->list[i]->installed);
	buf_must(&b);
	kv__file_write(n, DATADIR_INSTALLED, buf_slice(&b), done, ctx);
	buf_release(&b);
}

int kv__installed_load(struct kv_node *n, struct msg *m)
{
	struct buf b = BUF_INIT;
	struct dec d;
	int err = datadir_read(&n->dir, DATADIR_INSTALLED, &b, m);

	dec_init(&d, buf_slice(&b));
	for (uint32_t i = 0; !err && i < n->group_count && kv__file_has(n, &d, i); i++) {
		struct node_group *g = n->list[i];
		struct wal_record mark = {.type = WAL_MARK, .group = i};
		uint64_t applied = kv_apply_applied(g->apply);

		g->installed = dec_u64(&d);
		/* If that snapshot was not installed, an earlier one may still lack its cut. */
		mark.slot = (g->installed < applied ? g->installed : applied) + 1;
		if (mark.slot == 1)
			continue;
		err = kv_replica_restore(g->replica, &mark);
		kv__node_io.log_truncate(n, i, mark.slot);
	}
	if (!err && dec_end(&d) != 0)
		err = datadir_malformed(&n->dir, DATADIR_INSTALLED, m);
	buf_release(&b);
	return err == ERR_NOT_FOUND ? 0 : err;
}
