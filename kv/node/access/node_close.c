/* A client closes another's session in the groups that it knows, and its list may be old. So meta's
 * leader confirms such a CLOSE only when all groups born since `init` have logged it, too. A group that
 * is born later copies meta's closed clients before it serves anybody. */
#include "base/err.h"
#include "kv/node/node_internal.h"

/* A client that closes its own session knows each group that it has used. */
void kv__close_note(struct kv_node *n, struct kv_caller *c, struct slice command)
{
	struct node_conn *conn = kv__conn_of(n, c);
	bool is_command = c->type == KV_EXEC || c->type == KV_ADMIN;
	struct tsm_outline o;
	struct kv_leased q;

	if (c->type == KV_LEASED)
		is_command = kv_leased_decode(command, &q, &command) == 0 && q.op == KV_LEASED_EXEC;
	if (!is_command || !conn || tsm_command_outline(command, 0, &o) != 0)
		return;
	if (o.kind == TSM_REQUEST && o.client > conn->client) /* a late one may be of a lost session */
		conn->client = o.client;
	else if (o.kind == TSM_CLOSE && c->type == KV_ADMIN && o.client != conn->client)
		c->closes = o.client;
}

static void tell_groups(struct kv_node *n, struct kv_client *c)
{
	for (uint32_t i = 0; i < KV_CLOSINGS_MAX; i++) {
		struct node_closing *x = &n->sessions.closings[i];

		if (!x->untold)
			continue;
		if (kv_client_close_in(c, x->id, n->birth.group_count, x->untold) != 0)
			return;
		x->untold = 0;
	}
}

static struct node_closing *closing_of(struct kv_node *n, uint64_t id)
{
	struct node_sessions *s = &n->sessions;
	struct node_closing *oldest = &s->closings[s->closing_count % KV_CLOSINGS_MAX];

	for (uint32_t i = 0; i < KV_CLOSINGS_MAX; i++)
		if (s->closings[i].id == id)
			return &s->closings[i];
	if (oldest->untold)
		return NULL;
	s->closing_count++;
	*oldest = (struct node_closing){id, n->roster.group_count};
	return oldest;
}

int kv__close_applied(struct kv_node *n, uint64_t id)
{
	const struct node_closing *x;

	if (n->roster.group_count == n->birth.group_count)
		return 0;
	x = closing_of(n, id);
	if (x && !x->untold)
		return 0;
	kv__chore_start(n, &n->sessions.closer, tell_groups);
	return ERR_BUSY;
}
