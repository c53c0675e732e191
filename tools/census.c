#include "tools/census.h"

#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "kv/roster/steer.h"
#include "tools/asking.h"

#define ROUNDS_MAX 4u /* a busy steward may always be one roster ahead */

/* ---- reports ---- */

static void take_report(struct census *c, uint32_t id, struct asked *q)
{
	struct kv_report *r = &c->nodes[id].report;

	if (q->err == ERR_UNSUPPORTED)
		r->level = 1;
	if (!q->err)
		q->err = kv_report_decode(buf_slice(&q->reply), r);
	if (!q->err && (r->node != id || !kv_report_fits(r, &c->roster))) {
		q->err = r->group_count ? ERR_IDENTITY : ERR_NOT_READY;
		kv_report_release(r);
	}
	if (!q->err)
		c->survey.of[id] = r;
}

static void report_of_status(const struct census *c, const struct kv_node_status *s, struct kv_report *r)
{
	*r = (struct kv_report){.level = 1,
				.node = s->node,
				.uptime_ns = s->uptime_ns,
				.disk_total = s->disk_total,
				.disk_free = s->disk_free,
				.group_count = c->roster.group_count};
	r->groups = mem_must_alloc(sizeof(*r->groups) * r->group_count);
	for (const struct kv_group_status *g = s->groups; g < s->groups + s->group_count; g++)
		if (g->group < r->group_count)
			r->groups[g->group] = (struct kv_group_report){.holds = KV_HOLDS_STATE,
								       .epoch = 1,
								       .commit = g->commit,
								       .applied = g->applied,
								       .serving = g->serving};
}

static void use_status(struct census *c, const struct kv_node_status *s)
{
	struct census_node *n = &c->nodes[s->node];

	memcpy(n->version, s->version, sizeof(n->version));
	if (n->report.level == 1 && c->roster.level == 1) {
		report_of_status(c, s, &n->report);
		c->survey.of[s->node] = &n->report;
	} else if (n->report.level == 1) {
		snprintf(n->why, sizeof(n->why), "it runs an older paxfs");
	}
	for (uint32_t i = 0; i < s->group_count; i++) /* these sizes are newer */
		if (s->groups[i].group < n->report.group_count)
			n->report.groups[s->groups[i].group].bytes = s->groups[i].bytes;
}

static void take_status(struct census *c, uint32_t id, struct asked *q)
{
	struct kv_node_status s;

	if (!q->err)
		q->err = kv_node_status_decode(buf_slice(&q->reply), &s);
	if (q->err)
		return;
	if (s.node == id)
		use_status(c, &s);
	else
		q->err = ERR_IDENTITY;
	kv_node_status_release(&s);
}

static bool is_asked(const struct census *c, const struct kv_roster_node *n, uint8_t type)
{
	const struct census_node *x = &c->nodes[n->id];

	if (type == KV_REPORT)
		return n->state != KV_NODE_GONE && !x->passed_over;
	return x->report.level == 1 || (x->report.level > 1 && !x->version[0]);
}

static int ask_nodes(struct census *c, uint8_t type,
		     void (*take)(struct census *c, uint32_t id, struct asked *q))
{
	struct asking a = {c->way.loop, c->way.transport, type, .wait_ns = c->way.wait_ns};
	uint32_t ids[NODES_MAX] = {0};
	int err;

	for (uint32_t i = 0; i < c->roster.node_count; i++) {
		ids[a.count] = c->roster.nodes[i].id;
		if (is_asked(c, &c->roster.nodes[i], type))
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

static void drop_reports(struct census *c)
{
	for (uint32_t id = 0; id < NODES_MAX; id++) {
		kv_report_release(&c->nodes[id].report);
		c->survey.of[id] = NULL;
	}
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
	    r.group_count != c->roster.group_count ||
	    memcmp(r.cluster, c->roster.cluster, sizeof(r.cluster)) != 0) {
		kv_roster_release(&r);
		return false;
	}
	kv_roster_release(&c->roster);
	c->roster = r;
	c->has_papers = true;
	if (c->way.memory && kv_layout_decode(p.birth, &l) == 0) {
		if (l.group_count == r.group_count) {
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
		drop_reports(c);
		err = ask_nodes(c, KV_REPORT, take_report);
	} while (!err && ++rounds < ROUNDS_MAX && fetch_newer_roster(c));
	if (!err)
		err = ask_nodes(c, KV_STATUS, take_status);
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
	drop_reports(c);
	kv_roster_release(&c->roster);
	mem_free(c);
}
