/* While a tenant may write, or a reader may hold files, meta's leader joins the mounts
 * (fs/hold/README.md, "Tenants"). */
#include <inttypes.h>

#include "base/check.h"
#include "base/logger.h"
#include "kv/node/node_internal.h"

#define SESSION_NAME "controller, for confined and read-only mounts"

static enum kv_janitor_duty duty_of(void *node)
{
	const struct kv_node *n = node;
	const struct kv_access *a = &n->roster.access;
	enum kv_janitor_duty duty = KV_JANITOR_LEAVES;

	if (n->stopping || n->group_count == 0 || !kv_replica_serving(n->list[0]->replica))
		return duty;
	for (const struct kv_pass *p = a->passes; p < a->passes + a->pass_count; p++) {
		if (!p->tenancy.writes && !kv__may_hold(n, p))
			continue;
		if (p->state != KV_PASS_REVOKED)
			return KV_JANITOR_STAYS;
		duty = KV_JANITOR_FINISHES;
	}
	return duty;
}

static bool is_reader(void *node, uint64_t session)
{
	const struct kv_node *n = node;
	const struct kv_access *a = &n->roster.access;

	if (session)
		return kv__may_hold(n, kv_access_pass(a, kv_id_owner(a, session)));
	for (uint32_t i = 0; i < a->pass_count; i++)
		if (kv__may_hold(n, &a->passes[i]))
			return true;
	return false;
}

static void loses_holds(uint64_t session, const char *why)
{
	static struct logger_limit limit;

	logger_write_limited(&limit, 1, LOG_INFO_,
			     "session %" PRIu64 " has a read-only key, and loses its open deleted "
			     "files: %s", session, why);
}

static void janitor_main(struct kv_node *n, struct kv_client *c)
{
	CHECK(n->cfg.janitor);
	n->sessions.has_tidied = n->cfg.janitor(&(struct kv_janitor){
		c, n->env, loop_fibers(n->loop), duty_of, n, is_reader, loses_holds});
}

/* A new leader cannot know whether its predecessor has finished. */
void kv__janitor_tend(struct kv_node *n)
{
	enum kv_janitor_duty duty = n->cfg.janitor ? duty_of(n) : KV_JANITOR_LEAVES;

	n->sessions.has_tidied &= duty == KV_JANITOR_FINISHES;
	if (duty != KV_JANITOR_LEAVES && !n->sessions.has_tidied)
		kv__chore_start_as(n, &n->sessions.janitor, janitor_main, SESSION_NAME);
}
