#include "tools/commands/cluster/groups_discard.h"

#include "base/err.h"
#include "kv/roster/kept.h"
#include "kv/scrub_wire.h"
#include "kv/wire.h"
#include "tools/ask/map_check.h"

static bool has_source(const struct census *c, uint32_t group, uint32_t node)
{
	const struct kv_members *m = &c->roster.groups[group].members;

	for (uint32_t i = 0; i < m->count; i++) {
		const struct kv_group_report *x = kv_survey_replica(&c->survey, m->ids[i], group);

		if (m->ids[i] != node && x && !x->repair)
			return true;
	}
	return false;
}

static int check(const struct census *c, uint32_t group, uint32_t node)
{
	if (group >= c->roster.group_count)
		return cli_error(CLI_FAILED, "there is no group %u: see `paxfs groups`", group);
	if (!kv_roster_node(&c->roster, node))
		return cli_error(CLI_FAILED, "there is no node %u: see `paxfs nodes`", node);
	if (!c->survey.of[node])
		return cli_error(CLI_UNREACHABLE,
				 "node %u does not answer: start it, or give up all its copies with "
				 "`paxfs nodes replace %u`",
				 node, node);
	if (!kv_is_kept(&c->survey, &c->roster, group, node))
		return cli_error(CLI_FAILED,
				 "node %u has no kept copy of group %u: `paxfs health` names them", node,
				 group);
	if (!has_source(c, group, node))
		return cli_error(CLI_FAILED,
				 "no other member of group %u has a sound copy now: see `paxfs nodes`. "
				 "If no majority is left, only `paxfs rescue` helps",
				 group);
	return CLI_OK;
}

static void keep_fault(void *ctx, uint32_t group, const char *text)
{
	(void)group;
	msg_set(ctx, 0, "%s", text);
}

/* A returning node spreads its membership if that is newer. The history that stays must fit it. */
static int check_membership(const struct steering *s)
{
	const struct census *c = s->census;
	struct reach_way way = cli_way(s->session);
	struct msg fault = {""}, m = {""};
	int rc, err;

	for (uint32_t i = 0; i < c->roster.group_count; i++)
		if (!kv_survey_leader(&c->survey, &c->roster, i))
			return cli_error(CLI_FAILED,
					 "group %u has no leader among its recorded members: try again, "
					 "or choose one history with `paxfs rescue`",
					 i);
	if ((rc = cli_connect(s->session, CLI_CLIENT)) != CLI_OK)
		return rc;
	if ((err = map_check(&way, s->session->client, keep_fault, &fault, &m)) != 0)
		return cli_failure(s->session, err, &m);
	if (!fault.text[0])
		return CLI_OK;
	return cli_error(CLI_FAILED,
			 "%s. Only a rescue mends that: stop node %u, and run `paxfs rescue --dead %u`",
			 fault.text, s->request.node, s->request.node);
}

static int confirm(const struct steering *s)
{
	cli_error(CLI_OK, "warning: data of group %u that only node %u has will be lost for good",
		  s->request.group, s->request.node);
	return steering_confirm(s, "discard this copy");
}

static int tell_node(struct steering *s)
{
	struct buf body = BUF_INIT;
	int err;

	buf_add_slice(&body, slice_str(KV_SCRUB_DISCARD));
	enc_u64(&body, s->request.group);
	enc_u64(&body, s->request.node);
	buf_must(&body);
	err = steering_call(s, s->request.node, KV_SCRUB, buf_slice(&body), cli_way(s->session).wait_ns);
	buf_release(&body);
	if (err == ERR_CONDITION)
		return cli_error(CLI_FAILED, "node %u has the only copy, or waits for a rescue",
				 s->request.node);
	if (err == ERR_STALE)
		return cli_error(CLI_FAILED,
				 "node %u hears no leader whose history it can take over: try again, or "
				 "give up all its copies with `paxfs nodes replace %u`",
				 s->request.node, s->request.node);
	return err ? cli_failure(s->session, err, &(struct msg){""}) : CLI_OK;
}

int groups_discard(struct steering *s)
{
	uint32_t group = s->request.group, node = s->request.node;
	int rc = check(s->census, group, node);
	bool member;

	if (rc == CLI_OK && kv_report_group(s->census->survey.of[node], group)->forked)
		rc = check_membership(s);
	if (rc == CLI_OK)
		rc = confirm(s);
	if (rc == CLI_OK)
		rc = tell_node(s);
	if (rc != CLI_OK)
		return rc;
	member = kv_members_have(&s->census->roster.groups[group].members, node);
	return steering_tell(
		s,
		json_pack("{s:i, s:i, s:b}", "group", (int)group, "node", (int)node, "member", member),
		"node %u %s its copy of group %u%s", node, member ? "replaces" : "deletes", group,
		member ? "; when `paxfs nodes` shows no repair, run `paxfs scrub --wait`" : "");
}
