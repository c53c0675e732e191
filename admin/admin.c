#include "admin/admin.h"

#include "base/address_list.h"
#include "base/err.h"
#include "base/mem.h"

#define CONFIRM_NS (2 * NS_PER_S)
#define LOOK_NS	   (20 * NS_PER_MS)

struct kv_steer_route admin_route(const struct admin *a, const char *addresses)
{
	uint64_t deadline_ns = a->timeout_ns ? env_mono_ns(a->env) + a->timeout_ns : UINT64_MAX;

	return (struct kv_steer_route){a->transport, a->env, addresses, deadline_ns};
}

/* After a new disk, the dead node keeps the address of its successor until it is forgotten. */
char *admin_addresses(const struct kv_roster *r, uint32_t except)
{
	const struct kv_roster_node *self = kv_roster_node(r, except);
	char *list = mem_must_strdup("");

	for (uint32_t i = 0; i < r->node_count; i++) {
		const struct kv_roster_node *n = &r->nodes[i];
		bool leads_to_self =
			self && n->state != KV_NODE_ACTIVE && strcmp(n->address, self->address) == 0;

		if (n != self && n->state != KV_NODE_GONE && !leads_to_self)
			address_list_add(&list, n->address);
	}
	return list;
}

struct kv_pass *admin_add_pass(struct kv_access *to, const struct kv_pass *p)
{
	to->passes = mem_must_realloc(to->passes, sizeof(*p) * (to->pass_count + 1));
	to->passes[to->pass_count] = *p;
	return &to->passes[to->pass_count++];
}

bool admin_is_unreachable(int err)
{
	return err == ERR_UNREACHABLE || err == ERR_REFUSED || err == ERR_TIMEOUT || err == ERR_CLOSED ||
	       err == ERR_UNKNOWN_KEY;
}

void admin__wait(struct admin *a, uint64_t timeout_ns, const struct msg *why)
{
	if (a->host->on_wait)
		a->host->on_wait(a, timeout_ns, why);
}

/* ---- changes ---- */

/* False: none that is left takes connections. */
static bool ask_round(struct admin *a, const struct kv_roster *r, bool confirmed[NODES_MAX])
{
	const struct kv_question q = {a->transport, KV_WHO, .probes = true};
	struct kv_answers all = {0};
	bool hope = false;
	struct kv_who who;

	for (uint32_t i = 0; i < r->node_count; i++)
		if (!confirmed[r->nodes[i].id])
			kv_answers_add(&all, r->nodes[i].id, r->nodes[i].address);
	(void)kv_ask_all(&q, ADMIN_ANSWER_NS, &all);
	for (uint32_t i = 0; i < all.count; i++) {
		const struct kv_answer *n = &all.of[i];

		if (!n->err && kv_who_decode(n->e.body, &who) == 0 && who.node < NODES_MAX &&
		    who.roster_saved >= r->version)
			confirmed[who.node] = true;
		else
			hope |= n->listens || !admin_is_unreachable(n->err);
	}
	kv_answers_release(&all);
	return hope;
}

void admin_confirm(struct admin *a, const struct kv_roster *r, bool confirmed[NODES_MAX])
{
	uint64_t until = env_mono_ns(a->env) + CONFIRM_NS;

	memset(confirmed, 0, sizeof(*confirmed) * NODES_MAX);
	for (uint32_t i = 0; i < r->node_count; i++)
		confirmed[r->nodes[i].id] = r->nodes[i].state == KV_NODE_GONE;
	while (ask_round(a, r, confirmed) && env_mono_ns(a->env) < until && fiber_sleep(LOOK_NS) == 0)
		continue;
}

int admin_change(struct admin *a, const char *addresses, const struct kv_access_request *q,
		 struct admin_outcome *out, struct msg *m)
{
	struct kv_steer_route route = admin_route(a, addresses);
	int err;

	m->text[0] = '\0';
	err = kv_access_call(&route, q, &out->roster, m);
	if (!err)
		admin_confirm(a, &out->roster, out->confirmed);
	return err;
}
