/* Reads that any member of a group may answer, if it is fresh enough (README.md, "Stale reads"). */
#include "base/err.h"
#include "kv/client/client_internal.h"
#include "txn/machine/tsm.h"

void kv_client_allow_stale(struct kv_client *c, uint64_t max_stale_ns)
{
	c->max_stale_ns = max_stale_ns;
	for (uint32_t i = 0; i < c->layout.node_count; i++)
		if (strcmp(c->layout.nodes[i].address, c->endpoints[0]) == 0)
			c->stale_node = c->layout.nodes[i].id;
}

/* Adds the answer to @r. A refusal leaves @r as it is. */
static bool ask(struct kv_client *c, const struct kv_call *call, uint32_t node, uint64_t deadline_ns,
		struct txn_result *r)
{
	struct buf reply = BUF_INIT;
	struct slice body;
	int err = kv__call_node(c, call, node, deadline_ns, &reply, &body), status = 0;

	if (!err)
		err = tsm_reply_head(body, &status, &(uint64_t){0}, &(uint32_t){0});
	if (!err && !status)
		r->status = txn_result_merge(r, body);
	buf_release(&reply);
	return !err && !status;
}

static bool read_part(struct kv_client *c, const struct txn_part *part, uint64_t deadline_ns,
		      struct txn_result *r)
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
	for (uint32_t i = 0; i < g.member_count && !answered; i++) {
		uint32_t node = g.members[(first + i) % g.member_count];

		answered = ask(c, &call, node, deadline_ns, r);
		if (answered)
			c->stale_node = node;
	}
	buf_release(&request);
	return answered && r->status == 0;
}

/* A name, and then the inode and the blocks of a file in another group. */
static bool is_spread_file(const struct kv_client *c, const struct txn_mini *m)
{
	if (m->cond_count > 0 || m->read_count < 2)
		return false;
	for (uint32_t i = 0; i < m->read_count; i++) {
		uint8_t kind = i == 0 ? FS_KIND_DENTRY : i == 1 ? FS_KIND_INODE : FS_KIND_BLOCK;
		struct slice key = m->reads[i].key;

		if (m->reads[i].kind != TXN_GET || key.len < TXN_KEY_HEAD ||
		    key.p[TXN_KEY_HEAD - 1] != kind)
			return false;
		if (i > 1 && kv_layout_group_of(&c->layout, key) !=
				     kv_layout_group_of(&c->layout, m->reads[1].key))
			return false;
	}
	return true;
}

/* Whatever names a file also writes its inode. An older inode may be that of a half-written file. */
static bool has_its_name(const struct txn_value *name, const struct txn_value *inode)
{
	return name->status == 0 && inode->status == 0 && inode->version >= name->version;
}

bool kv__read_stale(struct kv_client *c, const struct txn_mini *m, const struct txn_part *parts,
		    uint32_t count, uint64_t deadline_ns, struct txn_result *r)
{
	if (count > 1 && !is_spread_file(c, m))
		return false;
	txn_result_prepare(r, m);
	for (uint32_t i = 0; i < count; i++)
		if (!read_part(c, &parts[i], deadline_ns, r))
			return false;
	return count == 1 || has_its_name(&r->reads[0].value, &r->reads[1].value);
}
