#include "tools/commands/cluster/scrub_tallies.h"

#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "kv/scrub_wire.h"
#include "kv/wire.h"

struct copy { /* of a member, as of the command's start */
	struct kv_copy_tally told;
	uint64_t heard_ns; /* 0: its node has missed the first call */
};

struct tallies {
	struct copy copies[GROUPS_MAX * GROUP_REPLICAS_MAX];
	uint32_t count;
	bool asked;
	int refusal;
};

static uint64_t now_ns(const struct steering *s)
{
	return env_mono_ns(loop_env(s->session->loop));
}

static void take_answer(struct tallies *x, struct slice answer, uint64_t heard_ns)
{
	struct kv_copy_tally t;
	struct dec d;

	for (dec_init(&d, answer); !d.err && dec_rest(&d).len > 0;) {
		kv_copy_tally_decode(&d, &t);
		for (struct copy *c = x->copies; !d.err && c < x->copies + x->count; c++)
			if (c->told.group == t.group && c->told.node == t.node &&
			    (c->heard_ns || !x->asked))
				*c = (struct copy){t, heard_ns};
	}
}

static void ask(struct steering *s, struct tallies *x, const char *body)
{
	struct kv_answers a = census_ask(s->census, KV_SCRUB, slice_str(body));

	for (uint32_t i = 0; i < a.count; i++) {
		if (!a.of[i].err)
			take_answer(x, a.of[i].e.body, now_ns(s));
		if (a.of[i].err == ERR_ACCESS || a.of[i].err == ERR_LEVEL)
			x->refusal = a.of[i].err;
	}
	x->asked = true;
	kv_answers_release(&a);
}

static struct tallies *tallies_new(struct steering *s)
{
	const struct kv_roster *r = &s->census->roster;
	struct tallies *x = mem_must_alloc(sizeof(*x));

	for (uint32_t group = 0; group < r->group_count; group++)
		for (uint32_t i = 0; i < r->groups[group].members.count; i++)
			x->copies[x->count++].told = (struct kv_copy_tally){
				.group = group, .node = r->groups[group].members.ids[i]};
	ask(s, x, KV_SCRUB_TALLIES);
	return x;
}

json_t *scrub_tallies(struct steering *s)
{
	struct tallies *x = tallies_new(s);
	int copies = (int)x->count, counted = 0, trusted = 0;

	for (int i = 0; i < copies; i++) {
		counted += x->copies[i].told.counted;
		trusted += x->copies[i].told.trusted;
	}
	mem_free(x);
	if (!s->options.json)
		printf("tallies: %d of %d copies are counted, %d confirmed by a majority\n",
		       counted, copies, trusted);
	return json_pack("{s:i, s:i, s:i}", "copies", copies, "counted", counted, "confirmed",
			 trusted);
}

/* ---- --recount ---- */

/* The node that is missing may have the only sound copy, and new tallies could outvote it. */
static int begin(struct steering *s, struct tallies *x)
{
	if (x->refusal)
		return cli_failure(s->session, x->refusal, &(struct msg){""});
	for (struct copy *c = x->copies; c < x->copies + x->count; c++) {
		if (!c->heard_ns && !s->agreed)
			return cli_error(
				CLI_FAILED,
				"scrub --recount: node %u does not answer for group %u. Start it, "
				"or add --yes if its copies are lost for good",
				c->told.node, c->told.group);
		c->heard_ns = 0;
		c->told.recount = KV_RECOUNT_NONE;
	}
	x->asked = false;
	ask(s, x, KV_SCRUB_RECOUNT);
	return CLI_OK;
}

static int look(struct steering *s, struct msg *text)
{
	struct tallies *x = s->ctx;
	uint32_t running = 0;

	ask(s, x, KV_SCRUB_TALLIES);
	for (const struct copy *c = x->copies; c < x->copies + x->count; c++)
		running += c->told.recount == KV_RECOUNT_RUNS &&
			   (!s->options.timeout_ns ||
			    now_ns(s) - c->heard_ns <= s->options.timeout_ns);
	msg_add(text, "counting: %u of %u copies done", x->count - running, x->count);
	return running ? STEERING_GO_ON : CLI_OK;
}

static int tell(struct steering *s, const struct tallies *x)
{
	static const char *const results[][2] = {
		[KV_RECOUNT_NONE] = {"uncounted",
				     "was not counted: the node is down, or restarted"},
		[KV_RECOUNT_RUNS] = {"uncounted", "was not counted: the node no longer reports it"},
		[KV_RECOUNT_FAILED] = {"unreadable", "was not counted: it is damaged"},
		[KV_RECOUNT_REPAIRED] = {"repaired", "differed from its tally: repaired"},
		[KV_RECOUNT_CHANGED] = {"changed", "has a new tally"}};
	json_t *findings = json_array();
	uint32_t counted = 0, changed = 0;
	struct msg m = {""};
	int rc;

	for (uint32_t i = 0; i < x->count; i++) {
		const struct kv_copy_tally *t = &x->copies[i].told;

		counted += t->recount >= KV_RECOUNT_CHANGED;
		changed += t->recount == KV_RECOUNT_CHANGED;
		if (t->recount == KV_RECOUNT_DONE)
			continue;
		if (!s->options.json)
			printf("group %u: the copy on node %u %s\n", t->group, t->node,
			       results[t->recount][1]);
		json_array_append_new(findings,
				      json_pack("{s:i, s:i, s:s}", "group", (int)t->group, "node",
						(int)t->node, "result", results[t->recount][0]));
	}
	msg_add(&m, "%u of %u copies counted; %s", counted, x->count,
		changed ? "now run `paxfs scrub --wait` and `paxfs fsck`" : "no tally has changed");
	rc = steering_tell(s,
			   json_pack("{s:i, s:i, s:o}", "copies", (int)x->count, "counted",
				     (int)counted, "findings", findings),
			   "%s", m.text);
	return counted < x->count ? CLI_FAILED : rc;
}

int scrub_recount(struct steering *s)
{
	struct tallies *x = s->ctx = tallies_new(s);
	int rc = begin(s, x);

	if (rc == CLI_OK)
		rc = steering_await(s, look);
	if (rc == CLI_OK)
		rc = tell(s, x);
	mem_free(x);
	return rc;
}
