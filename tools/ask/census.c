#include "tools/ask/census.h"

#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "kv/roster/steer.h"
#include "tools/ask/asking.h"

#define ROUNDS_MAX 4u /* a busy steward may always be one roster ahead */

/* ---- reports ---- */

static void take_report(struct census *c, uint32_t id, struct asked *q)
{
	q->err = census_use_report(c, id, q->err, buf_slice(&q->reply));
}

static void take_account(struct census *c, uint32_t id, struct asked *q)
{
	c->survey.of[id] = NULL;
	kv_report_release(&c->nodes[id].report);
	take_report(c, id, q);
}

static void take_status(struct census *c, uint32_t id, struct asked *q)
{
	struct kv_node_status s;

	if (!q->err)
		q->err = kv_node_status_decode(buf_slice(&q->reply), &s);
	if (q->err)
		return;
	if (s.node == id)
		census_use_status(c, &s);
	else
		q->err = ERR_IDENTITY;
	kv_node_status_release(&s);
}

static bool is_asked(const struct census *c, const struct kv_roster_node *n, const struct asking *a)
{
	const struct census_node *x = &c->nodes[n->id];

	if (slice_eq(a->body, slice_str(KV_REPORT_ACCOUNT)))
		return x->report.level == KV_REPORT_ACCOUNT_LEVEL;
	if (a->type == KV_REPORT)
		return n->state != KV_NODE_GONE && !x->passed_over;
	return x->report.level == 1 || (x->report.level > 1 && !x->version[0]);
}

static int ask_nodes(struct census *c, uint8_t type, const char *body,
		     void (*take)(struct census *c, uint32_t id, struct asked *q))
{
	struct asking a = {c->way.loop, c->way.transport, type, .wait_ns = c->way.wait_ns};
	uint32_t ids[NODES_MAX] = {0};
	int err;

	a.body = slice_str(body);
	for (uint32_t i = 0; i < c->roster.node_count; i++) {
		ids[a.count] = c->roster.nodes[i].id;
		if (is_asked(c, &c->roster.nodes[i], &a))
			asking_add(&a, c->roster.nodes[i].address);
	}
	err = asking_run(&a);
	for (uint32_t i = 0; !err && i < a.count; i++) {
		take(c, ids[i], &a.items[i]);
		if (a.items[i].err)
			asking_explain(&a.items[i], c->nodes[ids[i]].why);
	}
	asking_release(&a);
	return err;
}

/* ---- the roster ---- */

bool census_offer(struct census *c, struct slice papers)
{
	struct kv_papers p;
	struct kv_roster r;
	struct kv_layout l;

	if (kv_papers_decode(papers, &p) != 0 || kv_roster_decode(p.roster, &r) != 0)
		return false;
	if ((c->has_papers && r.version <= c->roster.version) ||
	    memcmp(r.cluster, c->roster.cluster, sizeof(r.cluster)) != 0) {
		kv_roster_release(&r);
		return false;
	}
	kv_roster_release(&c->roster);
	c->roster = r;
	c->has_papers = true;
	if (c->way.memory && kv_layout_decode(p.birth, &l) == 0) {
		if (l.group_count == r.group_count || r.reshaped) {
			kv_roster_update_layout(&r, &l);
			c->way.memory->learn(c->way.memory, &l);
		}
		kv_layout_release(&l);
	}
	return true;
}

static bool fetch_newer_roster(struct census *c)
{
	uint64_t version = c->has_papers ? c->roster.version : 0;
	const char *address = NULL;
	struct buf reply = BUF_INIT;
	bool fetched;

	for (uint32_t i = 0; i < c->roster.node_count; i++) {
		const struct kv_report *r = c->survey.of[c->roster.nodes[i].id];

		if (r && r->roster_version > version) {
			version = r->roster_version;
			address = c->roster.nodes[i].address;
		}
	}
	fetched = address &&
		  kv_client_admin(c->way.transport, loop_env(c->way.loop), address, KV_PAPERS,
				  (struct slice){0}, c->way.wait_ns, &reply) == 0 &&
		  census_offer(c, buf_slice(&reply));
	buf_release(&reply);
	return fetched;
}

/* ---- the whole ---- */

int census_refresh(struct census *c)
{
	unsigned rounds = 0;
	int err;

	do {
		census_drop_reports(c);
		err = ask_nodes(c, KV_REPORT, KV_REPORT_WHOLE, take_report);
		if (!err)
			err = ask_nodes(c, KV_REPORT, KV_REPORT_ACCOUNT, take_account);
	} while (!err && ++rounds < ROUNDS_MAX && fetch_newer_roster(c));
	if (!err)
		err = ask_nodes(c, KV_STATUS, "", take_status);
	for (uint32_t id = 0; !err && id < NODES_MAX; id++)
		if (c->survey.of[id])
			return 0;
	return err ? err : ERR_UNREACHABLE;
}

int census_of_reach(const struct reach_way *w, const struct reach *r, struct census **out)
{
	struct census *c = mem_must_alloc(sizeof(*c));
	int err;

	c->way = *w;
	kv_roster_of_birth(&c->roster, &r->layout);
	for (const struct reach_node *n = r->nodes; n < r->nodes + r->count; n++) {
		c->nodes[n->id].passed_over = n->err != 0;
		memcpy(c->nodes[n->id].why, n->why, sizeof(n->why));
		memcpy(c->nodes[n->id].version, n->status.version, sizeof(n->status.version));
		c->nodes[n->id].disk_used = census_disk_used(&n->status);
		if (!n->err)
			census_use_logs(c, &n->status);
	}
	err = census_refresh(c);
	for (uint32_t i = 0; i < r->count; i++)
		c->nodes[r->nodes[i].id].passed_over = false;
	if (err)
		census_free(c);
	else
		*out = c;
	return err;
}

int census_take(const struct reach_way *w, struct census **out, struct msg *m)
{
	struct reach r;
	int err = reach_ask(w, &r, m);

	if (err)
		return err;
	err = census_of_reach(w, &r, out);
	if (err && reach_judge(&r, m) == 0)
		msg_set(m, err, "the nodes have stopped answering");
	reach_release(&r);
	return err;
}

char *census_addresses(const struct census *c)
{
	char *list = mem_must_alloc((size_t)c->roster.node_count * ADDRESS_SIZE_MAX + 1), *end = list;

	for (uint32_t i = 0; i < c->roster.node_count; i++)
		if (c->survey.of[c->roster.nodes[i].id])
			end += snprintf(end, ADDRESS_SIZE_MAX + 1, "%s%s", end > list ? "," : "",
					c->roster.nodes[i].address);
	return list;
}

void census_free(struct census *c)
{
	if (!c)
		return;
	census_drop_reports(c);
	kv_roster_release(&c->roster);
	mem_free(c);
}
