/* While a tenant may write, meta's leader joins the mounts (fs/hold/README.md, "Tenants"). */
#include "kv/node/node_internal.h"

#define SESSION_NAME "controller, for confined mounts"

static bool leads(const struct kv_node *n)
{
	return !n->stopping && n->group_count > 0 && kv_replica_serving(n->list[0]->replica);
}

static bool has_writer(const struct kv_access *a)
{
	for (const struct kv_pass *p = a->passes; p < a->passes + a->pass_count; p++)
		if (p->tenancy.writes && p->state != KV_PASS_REVOKED)
			return true;
	return false;
}

static enum kv_janitor_duty duty_of(void *node)
{
	const struct kv_node *n = node;

	if (!leads(n))
		return KV_JANITOR_LEAVES;
	return has_writer(&n->roster.access) ? KV_JANITOR_STAYS : KV_JANITOR_FINISHES;
}

static void janitor_main(struct kv_node *n, struct kv_client *c)
{
	n->cfg.janitor(&(struct kv_janitor){c, n->env, loop_fibers(n->loop), duty_of, n});
}

void kv__janitor_tend(struct kv_node *n)
{
	if (n->cfg.janitor && duty_of(n) == KV_JANITOR_STAYS)
		kv__chore_start_as(n, &n->sessions.janitor, janitor_main, SESSION_NAME);
}
