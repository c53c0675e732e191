/* `paxfs local grow`: more nodes join a local store. Each stands in local.json before it starts, so
 * the next `up` or `grow` goes on after an interruption. */
#include <stdio.h>
#include <unistd.h>

#include "base/mem.h"
#include "tools/local/local.h"
#include "tools/cli/passes.h"
#include "tools/local/process.h"
#include "tools/cli/steering.h"

#define COPIES 3u

struct growth {
	struct local_run run;
	uint32_t nodes; /* that it is to have */
};

static int steer(struct growth *g, int (*run)(struct steering *s))
{
	struct steering s = {.run = run, .ctx = g};
	char *endpoints = local_store_members(&g->run.store);
	int rc;

	s.options = local_store_options(&g->run.store, endpoints);
	s.options.timeout_ns = 60 * NS_PER_S;
	rc = steering_run(&s);
	mem_free(endpoints);
	return rc;
}

/* ---- before the new nodes start ---- */

/* An interrupted run may have left a pass for this id, so the name tells the roster's version. */
static int invite(struct steering *s, const struct local_store *store, uint32_t id)
{
	struct net_secret *secret = net_secret_random();
	struct kv_pass pass = {.role = KV_ROLE_NODE, .token = net_secret_public(secret)};
	struct kv_access_request q = {KV_ACCESS_GRANT, .with = {.passes = &pass, .pass_count = 1}};
	char *path = local_store_token_path(store, id), token[KV_TOKEN_SIZE];
	int rc;

	snprintf(pass.name, sizeof(pass.name), "node%u-%u", id,
		 (uint32_t)s->census->roster.version);
	passes_token(s->session, &s->census->roster, secret, token);
	net_secret_free(secret);
	(void)unlink(path);
	rc = passes_write_secret(path, token);
	mem_free(path);
	return rc == CLI_OK ? passes_change(s->session, s->session->endpoints, &q, NULL) : rc;
}

static int plan_nodes(struct steering *s)
{
	struct growth *g = s->ctx;
	struct local_store *store = &g->run.store;
	const struct kv_roster *r = &s->census->roster;
	uint32_t id = store->nodes[store->node_count - 1].id;
	int rc = CLI_OK;

	s->request = (struct kv_steer){.op = KV_STEER_FINISH, .number = KV_LEVEL_ROSTER};
	if (r->level < KV_LEVEL_ROSTER) /* an old store has just started, and is still rising */
		rc = steering_ask(s);
	s->request = (struct kv_steer){.op = KV_STEER_REPLICAS, .number = COPIES};
	if (rc == CLI_OK && r->replicas < COPIES && store->node_count < COPIES)
		rc = steering_ask(s);
	local_store_change(store);
	while (rc == CLI_OK && store->node_count < g->nodes) {
		if (++id == NODES_MAX)
			return cli_error(CLI_FAILED, "this store has used all node ids");
		if (id <= r->rescue.last_id || kv_roster_node(r, id))
			continue;
		store->nodes[store->node_count++] = (struct local_node){.id = id};
		if (r->access.door == KV_DOOR_CLOSED)
			rc = invite(s, store, id);
	}
	return rc;
}

static int add_nodes(struct growth *g, const char *data)
{
	struct msg m = {""};
	int rc = cli_exit_code(local_prepare(&g->run, data, &(struct local_args){0}, &m));

	if (rc == CLI_OK)
		rc = local_start_all(&g->run, &m);
	if (rc == CLI_OK && g->run.store.node_count < g->nodes)
		rc = steer(g, plan_nodes);
	if (rc == CLI_OK)
		rc = cli_exit_code(local_start_nodes(&g->run, &m));
	local_store_give(data, true);
	return rc != CLI_OK && m.text[0] ? cli_error(rc, "%s", m.text) : rc;
}

/* ---- until they have their share ---- */

static int look_joined(const struct census *c, const struct local_store *store, uint32_t id,
		       struct msg *text)
{
	char *pid = local_store_pid_path(store, id), *token = local_store_token_path(store, id);
	bool runs = process_running(pid) != 0;

	if (c->survey.of[id])
		(void)unlink(token);
	mem_free(token);
	mem_free(pid);
	if (c->survey.of[id] || local_store_has_lost(store, id))
		return CLI_OK;
	if (!runs)
		return msg_set(text, CLI_FAILED, "node %u has ended: see %s/n%u.log", id,
			       store->data, id);
	if (kv_roster_node(&c->roster, id) && kv_roster_node(&c->roster, id)->state == KV_NODE_GONE)
		return CLI_OK;
	return msg_set(text, STEERING_GO_ON, "node %u joins", id);
}

static int look_grown(struct steering *s, struct msg *text)
{
	const struct local_store *store = &((struct growth *)s->ctx)->run.store;
	int rc = CLI_OK;

	for (uint32_t i = 0; i < store->node_count && rc == CLI_OK; i++)
		rc = look_joined(s->census, store, store->nodes[i].id, text);
	return rc != CLI_OK || census_at_rest(s->census, false, text) ? rc : STEERING_GO_ON;
}

static int await_shares(struct steering *s)
{
	const struct kv_roster *r = &s->census->roster;
	int rc = steering_await(s, look_grown);

	for (uint32_t i = 0; rc == CLI_OK && i < r->group_count; i++)
		if (r->groups[i].members.count < COPIES && r->replicas >= COPIES)
			rc = cli_error(CLI_FAILED,
				       "group %u still has one copy: it is pinned, or the "
				       "disk is too full; see `paxfs balance` and `paxfs nodes`",
				       i);
	return rc;
}

int local_grow(const struct local_args *a)
{
	struct growth g = {.nodes = a->nodes ? (uint32_t)a->nodes : COPIES};
	struct local_store before;
	struct msg m = {""};
	int lock, rc;

	if (g.nodes < COPIES)
		return cli_usage("local", "`grow` needs --nodes %u or more", COPIES);
	if (local_store_load(&before, a->data, &m) != 0)
		return cli_error(CLI_FAILED, "%s", m.text);
	if (a->nodes && a->nodes < before.node_count) {
		local_store_release(&before);
		return cli_error(CLI_FAILED,
				 "the store has more nodes: `paxfs nodes drain` removes one");
	}
	lock = local_store_lock(before.data);
	rc = add_nodes(&g, before.data);
	local_store_unlock(lock);
	if (rc == CLI_OK)
		rc = steer(&g, await_shares);
	if (rc == CLI_OK)
		local_tell_up(&g.run, a);
	local_run_release(&g.run);
	local_store_release(&before);
	return rc;
}
