/* The threads that wait for the disk, so that a cold read holds up no entry. They read cells into
 * replies, and warm the caches for reads whose probe has missed. They start when first needed. */
#include "base/counted.h"
#include "base/u64.h"
#include "kv/node/node_internal.h"
#include "kv/replica/apply_gaps.h"
#include "kv/replica/apply_warm.h"
#include "net/offload.h"

#define CELL_READERS 4u /* while the disk is fast, more would only compete for processors */

/* A probe repeats the lookups of its read. So probes are earned by waiting for the disk, and a node
 * with warm caches makes none. */
#define WAIT_PER_PROBE_NS (20 * NS_PER_US)
#define PROBES_MAX	  4096u
#define PROBES_ON_TRIAL	  32u /* without a miss: the thread may only have waited for a processor */

static void fill(struct work_item *w)
{
	kv_gaps_fill(container_of(w, struct kv_gaps, work));
}

static void filled(struct work_item *w)
{
	struct kv_gaps *x = container_of(w, struct kv_gaps, work);
	struct node_group *g = kv_replica_user(x->owner);
	struct kv_time t = kv__now(g->node);
	struct buf reply = x->reply;
	struct counted *memory = counted_adopt(&reply); /* x->reply only borrows it now */

	if (!g->node->closed) {
		net_lend(g->node->loop, memory);
		kv_replica_filled(x->owner, x, &t);
		net_lend(g->node->loop, NULL);
		kv__touch(g);
	}
	buf_init(&x->reply);
	counted_unref(memory);
	kv_gaps_free(x);
}

/* The first idle one, or the least busy. */
static struct work_queue *choose(struct kv_node *n, size_t count)
{
	struct work_queue *best = NULL;

	for (size_t i = 0; i < count && (!best || work_queue_pending(best) > 0); i++) {
		struct work_queue **w = &n->apply.readers[i];

		if (!*w && work_queue_new(n->loop, "reader", w) != 0)
			break;
		if (!best || work_queue_pending(*w) < work_queue_pending(best))
			best = *w;
	}
	return best ? best : n->back;
}

void kv__readers_take(struct kv_node *n, struct kv_job *job)
{
	size_t count = atomic_load(&n->apply.probes) > 0 ? KV_READERS : CELL_READERS;
	struct kv_gaps *x;

	while (!n->closed && (x = kv_gaps_take(&job->gaps)) != NULL) {
		x->owner = job->owner;
		x->work.run = fill;
		x->work.done = filled;
		work_queue_push(choose(n, count), &x->work);
	}
}

/* Any thread. */
static void earn_probes(struct kv_node *n, uint64_t most)
{
	uint64_t earned = engine_waited_ns(n->engine) / WAIT_PER_PROBE_NS;

	if (earned > 0 && atomic_load(&n->apply.probes) < most)
		atomic_fetch_add(&n->apply.probes, u64_min(earned, most));
}

/* Only one thread at a time runs jobs, so the count cannot fall below 0. */
void kv__readers_try(struct kv_node *n, struct kv_job *job, uint64_t now_ns)
{
	earn_probes(n, PROBES_ON_TRIAL);
	if (!job->read.warmer.waits && atomic_load(&n->apply.probes) > 0) {
		atomic_fetch_sub(&n->apply.probes, 1);
		kv_apply_probe(job);
	}
	if (!job->read.warmer.missed)
		kv_apply_run(job, now_ns);
	earn_probes(n, PROBES_ON_TRIAL);
}

static void warm(struct work_item *w)
{
	struct kv_job *job = container_of(w, struct kv_job, work);
	const struct node_group *g = kv_replica_user(job->owner);

	kv_apply_warm(job);
	earn_probes(g->node, PROBES_MAX);
}

static void warmed(struct work_item *w)
{
	struct kv_job *job = container_of(w, struct kv_job, work);

	kv_replica_warmed(job->owner, job);
}

void kv__readers_warm(struct kv_node *n, struct kv_job *job)
{
	job->work.run = warm;
	job->work.done = warmed;
	if (n->closed)
		kv_job_free(job);
	else
		work_queue_push(choose(n, KV_READERS), &job->work);
}

uint64_t kv__readers_stall_ns(struct kv_node *n, uint64_t now_ns)
{
	uint64_t longest = 0;

	for (size_t i = 0; i < KV_READERS && n->apply.readers[i]; i++)
		longest = u64_max(longest, work_queue_stall_ns(n->apply.readers[i], now_ns));
	return longest;
}

void kv__readers_stop(struct kv_node *n)
{
	for (size_t i = 0; i < KV_READERS; i++) {
		work_queue_free(n->apply.readers[i]);
		n->apply.readers[i] = NULL;
	}
}
