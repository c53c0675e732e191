/* The threads that read cells into replies, so that a cold read holds up no entry. They start when
 * they are first needed. */
#include "base/u64.h"
#include "kv/node/node_internal.h"
#include "kv/replica/apply_gaps.h"

static void fill(struct kv_work *w)
{
	kv_gaps_fill(container_of(w, struct kv_gaps, work));
}

static void filled(struct kv_work *w)
{
	struct kv_gaps *x = container_of(w, struct kv_gaps, work);
	struct node_group *g = kv_replica_user(x->owner);
	struct kv_time t = kv__now(g->node);

	if (!g->node->closed) {
		kv_replica_filled(x->owner, x, &t);
		kv__touch(g);
	}
	kv_gaps_free(x);
}

/* The first idle one, or the least busy. */
static struct kv_worker *choose(struct kv_node *n)
{
	struct kv_worker *best = NULL;

	for (size_t i = 0; i < KV_READERS && (!best || kv_worker_pending(best) > 0); i++) {
		struct kv_worker **w = &n->apply.readers[i];

		if (!*w && kv_worker_new(n->loop, "reader", w) != 0)
			break;
		if (!best || kv_worker_pending(*w) < kv_worker_pending(best))
			best = *w;
	}
	return best ? best : n->back;
}

void kv__readers_take(struct kv_node *n, struct kv_job *job)
{
	struct kv_gaps *x;

	while (!n->closed && (x = kv_gaps_take(&job->gaps)) != NULL) {
		x->owner = job->owner;
		x->work.run = fill;
		x->work.done = filled;
		kv_worker_push(choose(n), &x->work);
	}
}

uint64_t kv__readers_stall_ns(struct kv_node *n, uint64_t now_ns)
{
	uint64_t longest = 0;

	for (size_t i = 0; i < KV_READERS && n->apply.readers[i]; i++)
		longest = u64_max(longest, kv_worker_stall_ns(n->apply.readers[i], now_ns));
	return longest;
}

void kv__readers_stop(struct kv_node *n)
{
	for (size_t i = 0; i < KV_READERS; i++) {
		kv_worker_free(n->apply.readers[i]);
		n->apply.readers[i] = NULL;
	}
}
