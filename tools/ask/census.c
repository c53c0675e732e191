#include "tools/ask/census.h"

#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "kv/roster/steer.h"

#define ROUNDS_MAX 4u /* a busy steward may always be one roster ahead */

/* ---- reports ---- */

static void take_report(struct census *c, struct kv_answer *q)
{
	int err = census_use_report(c, q->node, q->err, q->e.body);

	if (err != q->err)
		kv_answer_fail(q, err);
}

static void take_status(struct census *c, struct kv_answer *q)
{
	struct reach_node n;

	reach_take_status(&n, q, q->address);
	if (n.err)
		return;
	census_use_status(c, &n.status);
	kv_node_status_release(&n.status);
}

static bool is_asked(const struct census *c, const struct kv_roster_node *n, uint8_t type)
{
	const struct census_node *x = &c->nodes[n->id];

	if (type == KV_REPORT)
		return n->state != KV_NODE_GONE && !x->passed_over;
	return c->survey.of[n->id] && !x->version[0];
}

static int ask_nodes(struct census *c, uint8_t type, const char *body,
		     void (*take)(struct census *c, struct kv_answer *q))
{
	struct kv_answers a = {0};
	int err;

	for (uint32_t i = 0; i < c->roster.node_count; i++)
		if (is_asked(c, &c->roster.nodes[i], type))
			kv_answers_add(&a, c->roster.nodes[i].id, c->roster.nodes[i].address);
	err = reach_all(&c->way, type, slice_str(body), &a);
	for (uint32_t i = 0; !err && i < a.count; i++) {
		take(c, &a.of[i]);
		c->nodes[a.of[i].node].frozen = a.of[i].frozen;
		if (a.of[i].err)
			memcpy(c->nodes[a.of[i].node].why, a.of[i].why, sizeof(a.of[i].why));
	}
	kv_answers_release(&a);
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
		  kv_client_admin(c->way.transport, fiber_env(), address, KV_PAPERS,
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
		c->nodes[n->id].frozen = n->frozen;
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

struct kv_answers census_ask(const struct census *c, uint8_t type, struct slice body)
{
	struct kv_answers a = {0};

	for (uint32_t i = 0; i < c->roster.node_count; i++)
		if (c->survey.of[c->roster.nodes[i].id])
			kv_answers_add(&a, c->roster.nodes[i].id, c->roster.nodes[i].address);
	(void)reach_all(&c->way, type, body, &a);
	return a;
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
