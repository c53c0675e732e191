#include "kv/roster/roster.h"

#include "base/bytes.h"
#include "base/check.h"
#include "base/mem.h"

/* ---- members ---- */

bool kv_members_have(const struct kv_members *m, uint32_t node)
{
	for (uint32_t i = 0; i < m->count; i++)
		if (m->ids[i] == node)
			return true;
	return false;
}

bool kv_members_ok(const struct kv_members *m)
{
	struct kv_members before = *m;

	if (m->count != 1 && m->count != 3 && m->count != 5)
		return false;
	for (before.count = 0; before.count < m->count; before.count++) {
		uint32_t id = m->ids[before.count];

		if (id == 0 || id >= NODES_MAX || kv_members_have(&before, id))
			return false;
	}
	return true;
}

bool kv_members_same(const struct kv_members *a, const struct kv_members *b)
{
	for (uint32_t i = 0; i < a->count; i++)
		if (!kv_members_have(b, a->ids[i]))
			return false;
	return a->count == b->count;
}

/* ---- life ---- */

void kv_roster_of_birth(struct kv_roster *out, const struct kv_layout *birth)
{
	struct kv_roster r = {.version = KV_ROSTER_BORN, .level = 1, .balance = true};

	memcpy(r.cluster, birth->cluster, sizeof(r.cluster));
	/* A single node had no choice; who had more nodes has chosen. */
	r.replicas = birth->node_count == 1 ? 3 : birth->groups[0].member_count;
	for (uint32_t i = 0; i < birth->node_count; i++)
		memcpy(kv_roster_add_node(&r, birth->nodes[i].id)->address, birth->nodes[i].address,
		       ADDRESS_SIZE_MAX);
	r.group_count = birth->group_count;
	r.groups = mem_must_alloc(sizeof(*r.groups) * r.group_count);
	for (uint32_t i = 0; i < r.group_count; i++) {
		struct kv_roster_group *g = &r.groups[i];

		CHECK(birth->groups[i].id == i);
		g->epoch = 1;
		g->members.count = birth->groups[i].member_count;
		memcpy(g->members.ids, birth->groups[i].members, sizeof(g->members.ids));
	}
	kv_roster_deal_shards(&r);
	*out = r;
}

void kv_roster_copy(struct kv_roster *to, const struct kv_roster *from)
{
	*to = *from;
	to->nodes = mem_must_dup(from->nodes, sizeof(*from->nodes) * from->node_count);
	to->groups = mem_must_dup(from->groups, sizeof(*from->groups) * from->group_count);
	to->shards = mem_must_dup(from->shards, sizeof(*from->shards) * from->shard_count);
	to->moves = mem_must_dup(from->moves, sizeof(*from->moves) * from->move_count);
	kv_access_copy(&to->access, &from->access);
}

void kv_roster_release(struct kv_roster *r)
{
	mem_free(r->nodes);
	mem_free(r->groups);
	mem_free(r->shards);
	mem_free(r->moves);
	kv_access_release(&r->access);
	*r = (struct kv_roster){0};
}

/* ---- nodes and groups ---- */

struct kv_roster_node *kv_roster_node(const struct kv_roster *r, uint32_t id)
{
	for (uint32_t i = 0; i < r->node_count; i++)
		if (r->nodes[i].id == id)
			return &r->nodes[i];
	return NULL;
}

struct kv_roster_node *kv_roster_add_node(struct kv_roster *r, uint32_t id)
{
	uint32_t at = r->node_count;

	CHECK(id > 0 && id < NODES_MAX && !kv_roster_node(r, id));
	r->nodes = mem_must_realloc(r->nodes, sizeof(*r->nodes) * ++r->node_count);
	for (; at > 0 && r->nodes[at - 1].id > id; at--)
		r->nodes[at] = r->nodes[at - 1];
	r->nodes[at] = (struct kv_roster_node){.id = id};
	return &r->nodes[at];
}

bool kv_roster_places(const struct kv_roster_group *g, uint32_t node)
{
	return kv_members_have(&g->members, node) || kv_members_have(&g->target, node);
}

uint32_t kv_roster_count_places(const struct kv_roster *r, uint32_t node)
{
	uint32_t count = 0;

	for (uint32_t i = 0; i < r->group_count; i++)
		count += kv_roster_places(&r->groups[i], node);
	return count;
}

bool kv_roster_was_replicated(const struct kv_roster *r)
{
	for (uint32_t i = 0; i < r->group_count; i++)
		if (r->groups[i].members.count > 1)
			return true;
	return r->replicated;
}

void kv_roster_begin_move(struct kv_roster *r, uint32_t group, const struct kv_members *target)
{
	struct kv_roster_group *g = &r->groups[group];

	CHECK(group < r->group_count && g->move == KV_MOVE_STEADY);
	CHECK(kv_members_ok(target));
	r->replicated = kv_roster_was_replicated(r);
	g->move = KV_MOVE_COPYING;
	g->target = *target;
	g->since = r->version + 1;
}

static void update_shards(const struct kv_roster *r, struct kv_layout *l)
{
	mem_free(l->shards);
	l->shard_count = r->shard_count + 1;
	l->shards = mem_must_alloc(sizeof(*l->shards) * l->shard_count);
	for (uint32_t i = 0; i <= r->shard_count; i++) {
		struct kv_shard s = i < r->shard_count ? r->shards[i] : (struct kv_shard){KV_PLACES, 0};

		be16_put(l->shards[i].from, (uint16_t)s.from);
		l->shards[i].from_len = i > 0 ? 2 : 0;
		l->shards[i].group = s.group;
	}
}

void kv_roster_update_layout(const struct kv_roster *r, struct kv_layout *l)
{
	if (l->group_count != r->group_count)
		l->groups = mem_must_realloc(l->groups, sizeof(*l->groups) * r->group_count);
	l->group_count = r->group_count;
	if (r->reshaped)
		update_shards(r, l);
	l->version = r->version;
	l->nodes = mem_must_realloc(l->nodes, sizeof(*l->nodes) * r->node_count);
	l->node_count = 0;
	for (const struct kv_roster_node *n = r->nodes; n < r->nodes + r->node_count; n++) {
		if (n->state != KV_NODE_ACTIVE && kv_roster_count_places(r, n->id) == 0)
			continue;
		l->nodes[l->node_count].id = n->id;
		memcpy(l->nodes[l->node_count++].address, n->address, ADDRESS_SIZE_MAX);
	}
	for (uint32_t i = 0; i < r->group_count; i++) {
		l->groups[i].id = i;
		l->groups[i].member_count = r->groups[i].members.count;
		memcpy(l->groups[i].members, r->groups[i].members.ids, sizeof(l->groups[i].members));
	}
}
