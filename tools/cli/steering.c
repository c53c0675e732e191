#include "tools/cli/steering.h"

#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

#include "base/address_list.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/roster/kept.h"
#include "kv/roster/plan/plan.h"
#include "kv/roster/steward.h"
#include "tools/cli/passes.h"
#include "tools/cli/patience.h"
#include "tools/output/progress_line.h"
#include "tools/output/status_text.h"

#define LOOK_NS_MIN (20 * NS_PER_MS)
#define LOOK_NS_MAX (320 * NS_PER_MS)
#define UNFIT_NS    (5 * NS_PER_S) /* just after a move, a node reports too little free space */

static uint64_t now_ns(const struct steering *s)
{
	return env_mono_ns(loop_env(s->session->loop));
}

static uint64_t deadline_ns(const struct steering *s)
{
	return s->options.timeout_ns ? now_ns(s) + s->options.timeout_ns : UINT64_MAX;
}

/* ---- the command line ---- */

bool steering_parse_set(const char *list, uint64_t min, struct kv_id_set *out)
{
	char word[ADDRESS_SIZE_MAX];
	const char *rest = list;
	bool ok = false;
	uint64_t id;

	while (address_list_next(&rest, word) && (ok = cli_parse_u64(word, min, NODES_MAX - 1, &id)))
		out->has[id] = true;
	return ok && !parse_list_has_gap(list);
}

int steering_take_dead(const char *command, const char *value, void *to)
{
	if (parse_is(value, "none") || steering_parse_set(value, 1, to))
		return CLI_OK;
	return cli_bad_list(command, "--dead", value, "node ids");
}

bool steering_parse_ids(const char *list, uint32_t max, uint32_t *ids, uint32_t *count)
{
	char item[ADDRESS_SIZE_MAX];
	uint64_t id;

	if (parse_list_has_gap(list))
		return false;
	while (address_list_next(&list, item)) {
		if (*count == max || !cli_parse_u64(item, 1, NODES_MAX - 1, &id))
			return false;
		ids[(*count)++] = (uint32_t)id;
	}
	return true;
}

static int with_census(struct cli_session *session, void *ctx)
{
	struct reach_way way = cli_way(session);
	struct steering *s = ctx;
	struct msg m = {""};
	int err = census_take(&way, &s->census, &m), rc;

	if (err)
		return cli_reach_error(session, err, &m);
	s->session = session;
	s->late_ns = deadline_ns(s);
	rc = s->run(s);
	census_free(s->census);
	return rc;
}

int steering_run(struct steering *s)
{
	return cli_run(&s->options, CLI_NO_CLIENT, with_census, s);
}

/* ---- asking and waiting ---- */

bool steering_is_late(const struct steering *s)
{
	return now_ns(s) > s->late_ns;
}

static int interrupted(void)
{
	return cli_error(CLI_FAILED, "interrupted; the store goes on, and the same command waits again");
}

int steering_confirm(const struct steering *s, const char *deed)
{
	struct msg question;

	if (s->agreed)
		return CLI_OK;
	if (!isatty(STDIN_FILENO))
		return cli_error(CLI_FAILED, "nothing was changed: add --yes to %s", deed);
	msg_set(&question, 0, "Type \"yes\" to %s: ", deed);
	return cli_confirm(question.text);
}

int steering_call(const struct steering *s, uint32_t node, uint8_t type, struct slice body,
		  uint64_t wait_ns)
{
	const struct kv_question q = {s->session->transport, type, body, .probes = true};
	struct kv_answer a = {0};
	int err = kv_ask(&q, kv_roster_node(&s->census->roster, node)->address, now_ns(s) + wait_ns, &a);

	kv_answer_release(&a);
	return err;
}

int steering_warn(const struct steering *s, const struct msg *warning)
{
	cli_error(CLI_OK, "warning: %s", warning->text);
	if (s->agreed || !isatty(STDIN_FILENO) || !isatty(STDERR_FILENO))
		return CLI_OK;
	return cli_confirm("Type \"yes\" to delete these copies: ");
}

/* The controller hears of a node's start only with its next poll, but the census has just asked. */
static bool census_grants(const struct steering *s)
{
	const struct census *c = s->census;
	enum kv_steer_op op = s->request.op;
	struct kv_roster r;
	int err;

	if (c->roster.level == 1 || (op != KV_STEER_LEAD && op != KV_STEER_MEMBERS &&
				     op != KV_STEER_DRAIN && op != KV_STEER_RESUME))
		return false;
	kv_roster_copy(&r, &c->roster);
	for (struct kv_roster_node *n = r.nodes; n < r.nodes + r.node_count; n++)
		if (n->state == KV_NODE_DEAD && c->survey.of[n->id])
			n->state = KV_NODE_ACTIVE;
	err = kv_steer_apply(&r, &c->survey, &s->request, NULL);
	kv_roster_release(&r);
	return err == 0;
}

int steering_ask(struct steering *s)
{
	uint64_t until_ns = u64_min(now_ns(s) + KV_SILENT_NS, deadline_ns(s));
	char *addresses = census_addresses(s->census);
	struct kv_steer_route route = {s->session->transport, loop_env(s->session->loop), addresses,
				       deadline_ns(s)};
	struct buf papers = BUF_INIT;
	struct patience waits;
	struct msg m = {""};
	int err;

	memcpy(s->request.cluster, s->census->roster.cluster, sizeof(s->request.cluster));
	patience_begin(&waits, route.env, s->options.timeout_ns, &m);
	do
		err = kv_steer_call(&route, &s->request, &papers, &m);
	while (err == ERR_CONDITION && now_ns(s) < until_ns && census_grants(s) &&
	       fiber_sleep(LOOK_NS_MAX) == 0);
	patience_end(&waits);
	if (!err)
		(void)census_offer(s->census, buf_slice(&papers));
	buf_release(&papers);
	mem_free(addresses);
	if (err == ERR_INTERRUPTED)
		return interrupted();
	if (cli_exit_code(err) == CLI_UNREACHABLE && cli_store_trouble(s->session) != CLI_OK)
		return CLI_UNREACHABLE;
	return err ? cli_failure(s->session, err, &m) : CLI_OK;
}

static bool meta_has_majority(const struct census *c)
{
	return 2 * census_voters(c, 0) > c->roster.groups[0].members.count;
}

int steering_await(struct steering *s, steering_look_fn *look)
{
	struct progress_line p = {.next_ns = now_ns(s) + NS_PER_S};
	uint64_t pause = LOOK_NS_MIN, deadline = deadline_ns(s);
	struct msg text;
	int rc = STEERING_GO_ON, err;

	do {
		text.text[0] = '\0';
		err = census_refresh(s->census);
		if (!err && meta_has_majority(s->census)) {
			deadline = deadline_ns(s);
			rc = look(s, &text);
		} else if (census_lacks_copies(s->census, &text) && now_ns(s) > deadline) {
			rc = CLI_UNREACHABLE;
		}
		if (rc != STEERING_GO_ON || err == ERR_INTERRUPTED)
			break;
		progress_line_show(&p, &text, now_ns(s));
		err = fiber_sleep(pause);
		pause += pause < LOOK_NS_MAX ? LOOK_NS_MIN : 0;
	} while (!err);
	progress_line_clear(&p);
	if (rc == STEERING_GO_ON)
		return interrupted();
	return rc == CLI_OK ? rc : cli_error(rc, "%s", text.text);
}

bool steering_has_kept_copy(const struct census *c, uint32_t node, struct msg *why)
{
	for (uint32_t i = 0; node < NODES_MAX && i < c->roster.group_count; i++) {
		if (kv_is_kept(&c->survey, &c->roster, i, node)) {
			msg_set(why, 0,
				"the copy of group %u on node %u differs, and may be the only right one",
				i, node);
			return true;
		}
	}
	return false;
}

/* A former member's kept copy counts, too: the operator is about to give up that disk. */
static bool awaits_decision(const struct census *c, uint32_t node, struct msg *text)
{
	for (uint32_t i = 0; i < c->roster.group_count; i++) {
		bool member = kv_members_have(&c->roster.groups[i].members, node);

		if (kv_is_kept(&c->survey, &c->roster, i, node) ||
		    (member && kv_kept_node(&c->survey, &c->roster, i))) {
			msg_set(text, 0, "node %u waits: copies of group %u differ; see `paxfs health`",
				node, i);
			return true;
		}
	}
	return false;
}

static bool stays_unfit(struct steering *s, uint32_t left, struct msg *text)
{
	const struct census *c = s->census;

	if (kv_plan_count_unfit(&c->roster, &c->survey, s->request.node, text) < left)
		s->unfit_ns = 0;
	else if (s->unfit_ns == 0)
		s->unfit_ns = now_ns(s);
	s->unfit = s->unfit_ns != 0 && now_ns(s) - s->unfit_ns >= UNFIT_NS;
	return s->unfit;
}

int steering_look_fitting(struct steering *s, struct msg *text)
{
	struct msg why = {""};

	if (stays_unfit(s, 1, &why))
		return msg_set(text, CLI_FAILED, "the groups that fit move away, but %s", why.text);
	return s->unfit_ns ? msg_set(text, STEERING_GO_ON, "looking for free space") : CLI_OK;
}

int steering_look_empty(struct steering *s, struct msg *text)
{
	const struct kv_roster_node *n = kv_roster_node(&s->census->roster, s->request.node);
	struct census_share left = census_share(s->census, n->id);
	uint32_t count = left.replicas + left.arriving + left.settling;

	if (n->state == KV_NODE_ACTIVE)
		return msg_set(text, CLI_FAILED, "somebody has resumed node %u: leave it running",
			       n->id);
	if (n->state == KV_NODE_DRAINING && awaits_decision(s->census, n->id, text))
		return STEERING_GO_ON;
	if (count == 0)
		return CLI_OK;
	if (n->state == KV_NODE_REPLACED && stays_unfit(s, count, text))
		return CLI_FAILED;
	msg_set(text, 0, "node %u: ", n->id);
	census_tell_node(s->census, n, text);
	return STEERING_GO_ON;
}

static int change_pass(struct steering *s, struct kv_access_request q, const struct kv_pass *pass)
{
	char *addresses = census_addresses(s->census);
	int rc = passes_change_one(s->session, addresses, q, pass);

	mem_free(addresses);
	return rc;
}

int steering_offer_node(struct steering *s, const char *name, char token[KV_TOKEN_SIZE])
{
	struct net_secret *secret = net_secret_random();
	struct kv_pass pass = {.role = KV_ROLE_NODE, .token = net_secret_public(secret)};
	int rc;

	(void)snprintf(pass.name, sizeof(pass.name), "%.*s-%08x", STEERING_NAME_MAX, name,
		       (unsigned)env_random(loop_env(s->session->loop)));
	rc = change_pass(s, (struct kv_access_request){.op = KV_ACCESS_GRANT}, &pass);
	passes_token(s->session, &s->census->roster, secret, token);
	net_secret_free(secret);
	return rc;
}

int steering_revoke_offers(struct steering *s, const char *name)
{
	const struct kv_access *a = &s->census->roster.access;
	size_t len = strnlen(name, STEERING_NAME_MAX);
	int rc = CLI_OK;

	for (const struct kv_pass *p = a->passes; rc == CLI_OK && p < a->passes + a->pass_count;
	     p++)
		if (p->state == KV_PASS_OFFERED && strncmp(p->name, name, len) == 0 &&
		    p->name[len] == '-')
			rc = change_pass(s, (struct kv_access_request){.op = KV_ACCESS_REVOKE}, p);
	return rc;
}

/* ---- machines ---- */

bool steering_is_machine(const char *word)
{
	return kv_is_plain_name(word) && !strchr(word, ',') && word[strspn(word, "+-0123456789")];
}

int steering_find_machine(const struct census *c, const char *name, uint32_t max, uint32_t *ids,
			  uint32_t *count)
{
	const struct kv_roster_node *n, *end = c->roster.nodes + c->roster.node_count;
	uint32_t before = *count;

	for (n = c->roster.nodes; n < end; n++) {
		if (n->state == KV_NODE_GONE ||
		    !slice_eq(kv_survey_machine(&c->survey, n), slice_str(name)))
			continue;
		if (*count == max)
			return cli_error(CLI_FAILED,
					 "the machine %s has too many nodes: give their ids", name);
		ids[(*count)++] = n->id;
	}
	if (*count > before)
		return CLI_OK;
	return cli_error(
		CLI_FAILED,
		"no node has the id or the machine \"%s\": `paxfs nodes` lists ids and addresses",
		name);
}

int steering_check_other_machines(const struct census *c, uint32_t node, const char *otherwise)
{
	const struct kv_roster *r = &c->roster;
	struct slice seen[GROUP_REPLICAS_MAX + 1] = {
		kv_survey_machine(&c->survey, kv_roster_node(r, node))};
	uint32_t others = 0;

	for (uint32_t i = 0; i < r->node_count && others < r->replicas; i++) {
		struct slice machine = kv_survey_machine(&c->survey, &r->nodes[i]);
		bool is_new = r->nodes[i].state == KV_NODE_ACTIVE && c->survey.of[r->nodes[i].id];

		for (uint32_t k = 0; k <= others; k++)
			is_new = is_new && !slice_eq(seen[k], machine);
		if (is_new)
			seen[++others] = machine;
	}
	if (others == r->replicas)
		return CLI_OK;
	return cli_error(CLI_FAILED,
			 "the copies of a group need %u machine%s, and %u would remain: add a "
			 "machine first, or %s",
			 r->replicas, r->replicas == 1 ? "" : "s", others, otherwise);
}

/* ---- output ---- */

int steering_tell(const struct steering *s, json_t *fields, const char *fmt, ...)
{
	char text[MSG_SIZE];
	va_list ap;

	va_start(ap, fmt);
	vsnprintf(text, sizeof(text), fmt, ap);
	va_end(ap);
	if (s->options.json) {
		json_put_text(fields, "message", text);
		return json_print(fields, JSON_INDENT(2));
	}
	json_decref(fields);
	status_wrapped(stdout, text, 0);
	return CLI_OK;
}

int steering_end_list(const struct steering *s, const char *name, json_t *list)
{
	const struct kv_roster *r = &s->census->roster;
	struct msg m = {""};
	bool lacks = census_lacks_copies(s->census, &m);
	int rc = census_lacks_members(s->census, &m) || lacks ? CLI_FAILED : CLI_OK;
	json_t *root;
	char id[33];

	if (!s->options.json) {
		json_decref(list);
		status_paragraph(stdout, m.text);
		return rc;
	}
	cluster_id_text(r->cluster, id);
	root = json_pack("{s:s, s:I, s:i, s:o}", "cluster", id, "map_version", (json_int_t)r->version,
			 "level", (int)census_level(s->census), name, list);
	if (rc != CLI_OK)
		json_put_text(root, "copies", m.text);
	return json_print(root, JSON_INDENT(2)) == CLI_OK ? rc : CLI_FAILED;
}

json_t *steering_members_json(const struct kv_members *m)
{
	json_t *ids = json_array();

	for (uint32_t id = 1; id < NODES_MAX; id++)
		if (kv_members_have(m, id))
			json_array_append_new(ids, json_integer(id));
	return ids;
}
