/* Reads that any member of a group may answer, if it is fresh enough (README.md, "Stale reads"). */
#include "base/err.h"
#include "kv/client/client_internal.h"

void kv_client_allow_stale(struct kv_client *c, uint64_t max_stale_ns)
{
	c->max_stale_ns = max_stale_ns;
	for (uint32_t i = 0; i < c->layout.node_count; i++)
		if (strcmp(c->layout.nodes[i].address, c->endpoints[0]) == 0)
			c->stale_node = c->layout.nodes[i].id;
}

static bool ask(struct kv_client *c, const struct kv_call *call, uint32_t node,
		const struct txn_mini *m, uint64_t deadline_ns, struct txn_result *r)
{
	struct buf reply = BUF_INIT;
	struct slice body;
	int err = kv__call_node(c, call, node, deadline_ns, &reply, &body);

	if (err == ERR_UNSUPPORTED || err == ERR_ACCESS) /* an older node, which may count refusals */
		c->max_stale_ns = 0;
	if (!err) {
		txn_result_prepare(r, m);
		err = txn_result_merge(r, body);
	}
	buf_release(&reply);
	return !err && r->status == 0;
}

bool kv__read_stale(struct kv_client *c, const struct txn_mini *m, const struct txn_part *part,
		    uint64_t deadline_ns, struct txn_result *r)
{
	const struct kv_layout_group *known = kv_layout_group(&c->layout, part->group);
	struct kv_layout_group g = known ? *known : (struct kv_layout_group){0}; /* may be replaced */
	struct kv_call call = {.group = part->group, .type = KV_READ_STALE};
	struct buf request = BUF_INIT;
	uint64_t first = env_random(c->cfg.env) >> 1;
	bool answered = false;

	kv_stale_read_encode(&request, c->max_stale_ns, buf_slice(&part->body));
	call.request = buf_slice(&request);
	for (uint32_t i = 0; i < g.member_count; i++)
		if (g.members[i] == c->stale_node)
			first = i;
	if (!buf_ok(&request))
		g.member_count = 0;
	for (uint32_t i = 0; i < g.member_count && !answered && c->max_stale_ns; i++) {
		uint32_t node = g.members[(first + i) % g.member_count];

		answered = ask(c, &call, node, m, deadline_ns, r);
		if (answered)
			c->stale_node = node;
	}
	buf_release(&request);
	return answered;
}
