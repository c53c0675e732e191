/* One round of a node's console: all questions go to all nodes at once, itself included. */
#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "kv/capacity.h"
#include "observe/console/console_internal.h"
#include "observe/recording/calls.h"
#include "observe/recording/chronicle.h"
#include "observe/recording/vitals.h"

#define WAIT_NS NS_PER_S

enum question { REPORT, STATUS, VITALS, SLOW, MOUNTS, DECISIONS, HOST, HISTORY, QUESTIONS };

static const struct {
	uint8_t type;
	const char *body;
} questions[HISTORY] = {
	[REPORT] = {KV_REPORT, KV_REPORT_WHOLE},
	[STATUS] = {KV_STATUS, KV_STATUS_SPACE}, /* a full one reads the disk */
	[VITALS] = {KV_OBSERVE, "vitals"},
	[SLOW] = {KV_OBSERVE, "slow 10"},
	[MOUNTS] = {KV_OBSERVE, "mounts brief"},
	[DECISIONS] = {KV_OBSERVE, "decisions"},
	[HOST] = {KV_OBSERVE, "host"},
};

struct round {
	struct console_way *way;
	struct census census;
	struct reach reach;
	struct health health;
	struct kv_space space;
	struct kv_answers answers[QUESTIONS]; /* each in the roster's order */
};

/* ---- asking ---- */

static void ask(const struct console_way *w, struct kv_answer *a, uint8_t type, const char *body)
{
	const struct kv_question q = {w->transport, type, .body = slice_str(body)};

	(void)kv_ask(&q, a->address, env_mono_ns(w->env) + WAIT_NS, a);
}

/* Asks only for the steps that the copy lacks, and one more. */
static int ask_history(void *ctx, uint32_t index)
{
	struct round *r = ctx;
	struct console_way *w = r->way;
	struct kv_answer *a = &r->answers[HISTORY].of[index];
	struct console_past *p = w->pasts[a->node];
	uint64_t lacking = TIMELINE_STEPS;
	char request[32];
	json_t *json;

	if (!p) {
		p = w->pasts[a->node] = mem_must_alloc(sizeof(*p));
		p->history.names = chronicle_series;
	}
	if (p->history.newest)
		lacking = timeline_age_ns(&p->history, env_mono_ns(w->env)) / TIMELINE_STEP_NS;
	if (lacking == 0)
		return 0;
	snprintf(request, sizeof(request), "history %u", (unsigned)lacking + 1);
	ask(w, a, KV_OBSERVE, request);
	json = topic_json(a);
	p->is_live = timeline_take(&p->history, json, env_mono_ns(w->env));
	json_decref(json);
	return 0;
}

static int ask_question(struct round *r, enum question which)
{
	const struct kv_question q = {r->way->transport, questions[which].type,
				      slice_str(questions[which].body), .probes = which == STATUS};
	struct kv_answers *all = &r->answers[which];

	(void)kv_ask_all(&q, WAIT_NS, all);
	for (uint32_t i = 0; i < all->count; i++) {
		const struct kv_answer *a = &all->of[i];

		r->way->bytes += a->e.body.len;
		if (which == HOST && !a->err) {
			json_decref(r->way->hosts[a->node]);
			r->way->hosts[a->node] = json_stringn((const char *)a->e.body.p, a->e.body.len);
		}
	}
	r->way->calls += all->count;
	return 0;
}

/* The parts run at once, so that a silent node delays a round only once. */
static int ask_part(void *ctx, uint32_t part)
{
	struct round *r = ctx;

	if (part < HISTORY)
		return ask_question(r, part);
	if (part == HISTORY)
		return kv_fan_out(r->answers[HISTORY].count, ask_history, r);
	r->way->calls += r->reach.layout.node_count;
	return kv_capacity_ask(r->way->transport, r->way->env, &r->reach.layout, &r->space);
}

static void list_nodes(const struct kv_roster *roster, struct kv_answers *out)
{
	for (uint32_t i = 0; i < roster->node_count; i++)
		if (roster->nodes[i].state != KV_NODE_GONE)
			kv_answers_add(out, roster->nodes[i].id, roster->nodes[i].address);
}

/* ---- judging ---- */

static void take_node(struct round *r, const struct kv_answer *report, struct kv_answer *status)
{
	int err = census_use_report(&r->census, report->node, report->err, report->e.body);
	struct reach_node n;

	if (!status->err)
		kv_answer_fail(status, err);
	reach_take_status(&n, status, status->address);
	r->census.nodes[n.id].frozen = n.frozen;
	if (n.err)
		memcpy(r->census.nodes[n.id].why, n.why, sizeof(n.why));
	else
		census_use_status(&r->census, &n.status);
	if (kv_layout_node(&r->reach.layout, n.id)) /* else it has left, and holds nothing */
		r->reach.nodes[r->reach.count++] = n;
	else
		kv_node_status_release(&n.status);
}

static void judge(struct round *r, struct console_view *out)
{
	uint32_t count = r->answers[REPORT].count;
	struct health_facts facts = {0};
	json_t *vitals;

	r->reach.nodes = mem_must_alloc(sizeof(*r->reach.nodes) * count);
	for (uint32_t i = 0; i < count; i++)
		take_node(r, &r->answers[REPORT].of[i], &r->answers[STATUS].of[i]);
	vitals = health_fill_facts(&facts, &r->reach, &r->census, &r->answers[VITALS],
				   &r->way->elections);
	json_object_set_new(out->common, "snapshots", health_snapshots_json(vitals));
	json_object_set_new(out->common, "site", health_site_json(vitals));
	health_judge(&facts, &r->health);
	json_object_set_new(out->common, "backup_known", json_boolean(r->health.backup_known));
	json_object_set_new(out->common, "scrub", health_scrub_json(vitals));
	json_object_set_new(out->common, "nodes", console__nodes(&r->census, r->way->hosts));
	health_put_disks(json_object_get(out->common, "nodes"), vitals);
	json_decref(vitals);
}

/* ---- the whole ---- */

static void survey(struct round *r, struct console_view *out)
{
	const struct census *c = &r->census;

	r->census.has_papers = true;
	kv_roster_copy(&r->census.roster, kv_node_roster(r->way->node));
	for (uint32_t q = 0; q < QUESTIONS; q++)
		list_nodes(&c->roster, &r->answers[q]);
	(void)kv_fan_out(QUESTIONS + 1, ask_part, r);

	out->mounts = calls_newest_mounts(&r->answers[MOUNTS]);
	out->slow = calls_join_slow(&r->answers[SLOW], out->mounts);
	judge(r, out);
	console__volumes(kv_node_last_volumes(r->way->node), r->way->paths, out);
	vitals_put(out->common, "total_bytes", r->space.total);
	vitals_put(out->common, "free_bytes", r->space.free);
	json_object_set_new(out->common, "groups", console__groups(c));
	json_object_set_new(out->common, "shards", console__shards(c));
	json_object_set_new(out->common, "shard_count", json_integer(c->roster.shard_count));
	json_object_set_new(out->common, "balancer", console__balancer(c, &r->answers[DECISIONS]));
}

static void round_free(struct round *r)
{
	for (uint32_t q = 0; q < QUESTIONS; q++)
		kv_answers_release(&r->answers[q]);
	for (uint32_t i = 0; i < r->reach.count; i++)
		kv_node_status_release(&r->reach.nodes[i].status);
	mem_free(r->reach.nodes);
	kv_layout_release(&r->reach.layout);
	census_drop_reports(&r->census);
	kv_roster_release(&r->census.roster);
	mem_free(r);
}

void console__round(struct console_way *w, struct console_view *out)
{
	const struct kv_layout *layout = kv_node_layout(w->node);
	struct round *r = mem_must_alloc(sizeof(*r));

	r->way = w;
	w->calls = w->bytes = 0;
	out->common = json_pack("{s:o}", "of", json_sprintf("node %u", kv_node_id(w->node)));
	if (!layout)
		health_unknown("this node belongs to no store yet: see `paxfs help create`", &r->health);
	else if (kv_layout_copy(&r->reach.layout, layout) != 0)
		health_unknown(err_text(ERR_NOMEM), &r->health);
	else
		survey(r, out);
	json_object_set_new(out->common, "health", health_json(&r->health));
	round_free(r);
}
