/* The file system's backend over the routing client. */
#include "fs/claim/claim.h"
#include "kv/kv.h"
#include "kv/places.h"

static void range(void *ctx, struct slice from, struct slice *end)
{
	kv_client_range(ctx, from, end);
}

static uint32_t group_of(void *ctx, struct slice key)
{
	return kv_layout_group_of(kv_client_layout(ctx), key);
}

static int watch(void *ctx, struct slice key, uint64_t version, uint64_t wait_ns, uint64_t *now)
{
	return kv_client_watch(ctx, key, version, wait_ns, now);
}

static int keep(void *ctx, struct slice key, uint64_t version, uint64_t wait_ns, uint64_t *now)
{
	return kv_client_keep(ctx, key, version, wait_ns, now);
}

static bool is_leased(void *ctx, struct slice key)
{
	return kv_client_is_leased(ctx, key);
}

static bool leased_value(void *ctx, struct slice key, uint64_t span_ns, struct slice *value)
{
	return kv_client_leased_value(ctx, key, span_ns, value);
}

static bool session_lost(void *ctx)
{
	return kv_client_session_lost(ctx);
}

static int space(void *ctx, uint64_t *total, uint64_t *free, uint64_t *least)
{
	struct kv_space s;
	int err = kv_client_space(ctx, &s);

	if (!err) {
		*total = s.total;
		*free = s.free;
		*least = s.least;
	}
	return err;
}

static int probe(void *ctx, uint32_t group, kv_claim_fn *fn, void *arg)
{
	return kv_client_claims(ctx, group, fn, arg);
}

static int weigh(void *ctx, uint16_t place, uint64_t *bytes)
{
	return kv_client_weigh(ctx, place, bytes);
}

static bool is_wide(void *ctx)
{
	const struct kv_layout *l = kv_client_layout(ctx);

	return l->node_count > l->groups[l->group_count - 1].member_count;
}

static int confirm(void *ctx)
{
	return kv_client_session_confirm(ctx);
}

static bool is_sure(void *ctx)
{
	return kv_client_session_is_sure(ctx);
}

static void session_changed(void *ctx, const struct kv_session_change *x)
{
	if (x->rescued)
		fs__rescued(ctx);
	fs__session_changed(ctx, x->was, x->now, x->calls);
}

static void on_session(void *ctx, struct fs *fs)
{
	kv_client_on_session(ctx, fs ? session_changed : NULL, fs);
	kv_client_on_wanted(ctx, fs ? fs__claim_wanted : NULL, fs);
}

void fs_backend_kv(struct fs_backend *b, struct kv_client *c, struct env *env,
		   struct fiber_sched *fibers)
{
	*b = (struct fs_backend){.executor = kv_client_executor(c),
				 .range = range,
				 .group_of = group_of,
				 .watch = watch,
				 .keep = keep,
				 .leased_value = leased_value,
				 .is_leased = is_leased,
				 .confirm = confirm,
				 .is_sure = is_sure,
				 .on_session = on_session,
				 .space = space,
				 .probe = probe,
				 .weigh = weigh,
				 .is_wide = is_wide,
				 .session_lost = session_lost,
				 .ctx = c,
				 .client = c,
				 .env = env,
				 .fibers = fibers,
				 .session = kv_client_id(c)};
}

void fs_backend_pinned(struct fs_backend *b, struct kv_pinned *p, struct env *env,
		       struct fiber_sched *fibers)
{
	*b = (struct fs_backend){.executor = &p->executor,
				 .range = range,
				 .group_of = group_of,
				 .space = space,
				 .ctx = p->client,
				 .client = p->client,
				 .env = env,
				 .fibers = fibers};
}
