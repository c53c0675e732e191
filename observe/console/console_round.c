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
	struct topic_answers answers[QUESTIONS]; /* each in the roster's order */
	uint64_t began_ns, vitals_ns;		 /* when the last of these came */
};

/* ---- asking ---- */

static void ask(const struct console_way *w, struct topic_answer *a, uint8_t type, const char *body)
{
	a->err = kv_client_admin(w->transport, w->env, a->address, type, slice_str(body), WAIT_NS,
				 &a->body);
}

/* Asks only for the steps that the copy lacks, and one more. */
static void ask_history(struct console_way *w, struct topic_answer *a)
{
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
		return;
	snprintf(request, sizeof(request), "history %u", (unsigned)lacking + 1);
	ask(w, a, KV_OBSERVE, request);
	json = topic_json(a);
	p->is_live = timeline_take(&p->history, json, env_mono_ns(w->env));
	json_decref(json);
}

static void ask_old_node_again(const struct console_way *w, struct topic_answer *a)
{
	struct dec d;

	dec_init(&d, buf_slice(&a->body));
	if (dec_u32(&d) != KV_REPORT_ACCOUNT_LEVEL)
		return;
	buf_release(&a->body);
	ask(w, a, KV_REPORT, KV_REPORT_ACCOUNT);
}

static int ask_one(void *ctx, uint32_t index)
{
	struct round *r = ctx;
	uint32_t q = index % QUESTIONS;
	struct topic_answer *a = &r->answers[q].of[index / QUESTIONS];

	if (q == HISTORY) {
		ask_history(r->way, a);
		return 0;
	}
	ask(r->way, a, questions[q].type, questions[q].body);
	if (q == REPORT && !a->err)
		ask_old_node_again(r->way, a);
	r->way->calls++;
	r->way->bytes += a->body.len;
	if (q == VITALS && !a->err)
		r->vitals_ns = env_mono_ns(r->way->env);
	if (q == HOST && !a->err) {
		json_decref(r->way->hosts[a->node]);
		r->way->hosts[a->node] = json_stringn((const char *)a->body.data, a->body.len);
	}
	return 0;
}

/* The two parts run at once, so that a silent node delays a round only once. */
static int ask_part(void *ctx, uint32_t part)
{
	struct round *r = ctx;

	if (part == 0)
		return kv_fan_out(QUESTIONS * r->answers[REPORT].count, ask_one, r);
	r->way->calls += r->reach.layout.node_count;
	return kv_capacity_ask(r->way->transport, r->way->env, &r->reach.layout, &r->space);
}

static void list_nodes(const struct kv_roster *roster, struct topic_answers *out)
{
	out->of = mem_must_alloc(sizeof(*out->of) * roster->node_count);
	for (uint32_t i = 0; i < roster->node_count; i++) {
		struct topic_answer *a = &out->of[out->count];

		if (roster->nodes[i].state == KV_NODE_GONE)
			continue;
		a->node = roster->nodes[i].id;
		a->err = ERR_NOMEM; /* if its fiber does not start */
		memcpy(a->address, roster->nodes[i].address, sizeof(a->address));
		out->count++;
	}
}

/* ---- judging ---- */

static const char *why_silent(int err)
{
	if (err == ERR_TIMEOUT)
		return "no answer";
	return err == ERR_REFUSED ? "connection refused" : err_text(err);
}

static void take_node(struct round *r, uint32_t index, json_t *all_vitals)
{
	const struct topic_answer *report = &r->answers[REPORT].of[index];
	const struct topic_answer *status = &r->answers[STATUS].of[index];
	const struct topic_answer *vitals = &r->answers[VITALS].of[index];
	struct reach_node n = {.id = status->node, .address = status->address, .err = status->err};
	int err = census_use_report(&r->census, n.id, report->err, buf_slice(&report->body));

	n.vitals_err = health_take_vitals(all_vitals, vitals->err, buf_slice(&vitals->body));
	if (!n.err && err != ERR_UNSUPPORTED)
		n.err = err;
	if (!n.err)
		n.err = kv_node_status_decode(buf_slice(&status->body), &n.status);
	if (!n.err && n.status.node != n.id)
		n.err = ERR_IDENTITY;
	if (n.err) {
		snprintf(n.why, sizeof(n.why), "%s", why_silent(n.err));
		memcpy(r->census.nodes[n.id].why, n.why, sizeof(n.why));
	} else {
		census_use_status(&r->census, &n.status);
	}
	if (kv_layout_node(&r->reach.layout, n.id)) /* else it has left, and holds nothing */
		r->reach.nodes[r->reach.count++] = n;
	else
		kv_node_status_release(&n.status);
}

static void judge(struct round *r, struct console_view *out)
{
	uint32_t count = r->answers[REPORT].count;
	json_t *vitals = json_array();
	struct health_facts facts = {.reach = &r->reach,
				     .census = &r->census,
				     .vitals = vitals,
				     .asking_ms = (r->vitals_ns - r->began_ns) / NS_PER_MS};

	r->reach.nodes = mem_must_alloc(sizeof(*r->reach.nodes) * count);
	for (uint32_t i = 0; i < count; i++)
		take_node(r, i, vitals);
	json_object_set_new(out->common, "snapshots", health_snapshots_json(vitals));
	json_object_set_new(out->common, "site", health_site_json(vitals));
	facts.electing = health_is_electing(&r->way->elections, &r->reach, r->began_ns);
	health_judge(&facts, &r->health);
	json_object_set_new(out->common, "backup_known", json_boolean(r->health.backup_known));
	json_object_set_new(out->common, "scrub", health_scrub_json(vitals));
	json_object_set_new(out->common, "nodes",
			    console__nodes(&r->census, &r->answers[DECISIONS], r->way->hosts));
	health_put_disks(json_object_get(out->common, "nodes"), vitals);
	json_decref(vitals);
}

/* ---- the whole ---- */

static void survey(struct round *r, struct console_view *out)
{
	const struct census *c = &r->census;

	r->began_ns = r->vitals_ns = env_mono_ns(r->way->env);
	r->census.has_papers = true;
	kv_roster_copy(&r->census.roster, kv_node_roster(r->way->node));
	for (uint32_t q = 0; q < QUESTIONS; q++)
		list_nodes(&c->roster, &r->answers[q]);
	(void)kv_fan_out(2, ask_part, r);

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
		topic_answers_release(&r->answers[q]);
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
