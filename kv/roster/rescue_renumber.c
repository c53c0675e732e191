/* A rescue that gives nothing up. It only raises the cluster number, and ends all sessions. */
#include "kv/roster/rescue_internal.h"

static bool loses_nothing(const struct kv_rescue *r)
{
	for (uint32_t i = 0; i < r->roster.group_count; i++)
		if (r->groups[i].fate != KV_FATE_INTACT)
			return false;
	for (uint32_t p = 0; r->places && p < KV_PLACES; p++)
		if (r->places[p].fate != KV_SHARD_KEPT)
			return false;
	return !r->salvaged && (r->resumed || !r->needed);
}

/* Unless nodes are halted, the store can replace a silent node, and needs no rescue. */
static int name_silent_node(const struct kv_rescue *r, struct msg *m)
{
	bool halted = false;

	RESCUE_FOR_EACH(r, s)
		halted |= s->look.halted;
	for (uint32_t i = 0; i < r->roster.node_count; i++) {
		const struct kv_roster_node *n = &r->roster.nodes[i];

		if (n->state == KV_NODE_GONE || kv_rescue_survivor(r, n->id))
			continue;
		if (halted)
			return msg_set(m, ERR_ABORTED,
				       "the store is halted, and node %u does not answer at %s: start "
				       "it, or run `paxfs rescue --dead %u`; then try again",
				       n->id, n->address, n->id);
		msg_set(m, 0, "node %u does not answer at %s: start it, or replace and forget it",
			n->id, n->address);
	}
	return ERR_CONDITION;
}

static int renumber(struct kv_rescue *r, struct msg *m)
{
	int err;

	if (!loses_nothing(r))
		return msg_set(m, ERR_CONDITION,
			       "this could lose changes: see `paxfs rescue --dead none --dry-run`");
	r->needed = r->lossless = true;
	err = kv_rescue_gather(r, m);
	return err ? err : kv_rescue_finish(r, m);
}

int kv_rescue_renumber(const struct kv_rescue_config *cfg, uint32_t least, struct msg *m)
{
	struct kv_rescue *r;
	int err;

	CHECK(kv_id_set_is_empty(&cfg->dead) && kv_id_set_is_empty(&cfg->empty));
	err = kv_rescue_survey(cfg, &r, m);
	if (!err && (r->resumed || KV_CLUSTER_NUMBER(r->roster.version) < least))
		err = renumber(r, m);
	if (err == ERR_CONDITION)
		err = name_silent_node(r, m);
	kv_rescue_free(r);
	return err ? msg_wrap(m, err, "cannot raise the cluster number") : 0;
}
