/* `paxfs shards`: lists the shards, and splits, merges or moves them by hand. */
#include <stdio.h>
#include <stdlib.h>

#include "base/err.h"
#include "observe/health/census_shards.h"
#include "tools/commands/commands.h"
#include "tools/output/status_text.h"
#include "tools/cli/steering.h"
#include "tools/output/table.h"

static const char help[] =
	"usage: paxfs shards [-o json]\n"
	"       paxfs shards split SHARD [--at PLACE]\n"
	"       paxfs shards merge A B [--wait]\n"
	"       paxfs shards move SHARD GROUP [--wait]\n\n"
	"Lists the shards: range of places, group, estimated size, calls a second, and\n"
	"the move under way. A shard's id is its first place, in four hex digits. The\n"
	"balancer splits, merges and moves shards by itself, unless it is off.\n\n"
	"  split  cuts a shard in two, at the median of its load or size\n"
	"  merge  joins two neighbours; if their groups differ, one shard moves first\n"
	"  move   gives a shard to GROUP; its present group undoes a move\n\n";

struct change {
	uint32_t ids[2];
	struct kv_shard_move move; /* that is awaited, as last seen; id 0: none */
	struct msg obstacle;	   /* the last one before an undo */
};

/* ---- the list ---- */

static const struct table table =
	TABLE(1, {"shard", -5}, {"places", -9}, {"group", -5}, {"~data", 6}, {"load", 5}, {"", 0});

static void print_shard(const struct census *c, uint32_t index)
{
	const struct kv_shard *shard = &c->roster.shards[index];
	struct census_shard x = census_shard(c, index);
	struct msg note = {""};

	census_tell_shard(c, index, &note);
	table_row(stdout, &table,
		  CELLS(CELL("%04x", shard->from),
			CELL("%04x-%04x", shard->from, kv_roster_shard_end(&c->roster, index) - 1),
			CELL_NUMBER(shard->group), x.known ? CELL_SIZE(x.bytes) : "-",
			x.known ? CELL_NUMBER(x.load) : "-", note.text[0] ? note.text : NULL));
}

static int list(struct steering *s)
{
	const struct census *c = s->census;
	json_t *shards;

	if (!c->has_papers)
		return cli_error(CLI_UNREACHABLE, "no node has sent the shard map: try again");
	shards = json_array();
	if (!s->options.json)
		table_head(stdout, &table);
	for (uint32_t i = 0; i < c->roster.shard_count; i++) {
		if (s->options.json)
			json_array_append_new(shards, census_shard_json(c, i));
		else
			print_shard(c, i);
	}
	return steering_end_list(s, "shards", shards);
}

/* ---- from ids to a request ---- */

static int find(const struct kv_roster *r, uint32_t id, uint32_t *index)
{
	*index = kv_roster_shard_of(r, id);
	if (id < KV_PLACES && r->shard_count > 0 && r->shards[*index].from == id)
		return CLI_OK;
	return cli_error(CLI_FAILED, "there is no shard %04x: `paxfs shards` lists them", id);
}

static int choose_cut(struct steering *s, uint32_t index)
{
	struct kv_steer *q = &s->request;

	if (q->to - q->from == 1)
		return cli_error(
			CLI_FAILED,
			"shard %04x is a single place and cannot be split: spread its files "
			"over more directories",
			q->from);
	if (!s->changes)
		q->number = census_shard(s->census, index).cut;
	if (q->number <= q->from || q->number >= q->to)
		return cli_error(
			CLI_FAILED,
			"place %04x does not divide shard %04x: choose one of %04x to %04x",
			q->number, q->from, q->from + 1, q->to - 1);
	return CLI_OK;
}

static int choose_pair(struct steering *s, uint32_t a, uint32_t b)
{
	const struct kv_roster *r = &s->census->roster;
	uint32_t lower = a < b ? a : b, upper = a < b ? b : a;

	if (upper != lower + 1)
		return cli_error(
			CLI_FAILED,
			"shards %04x and %04x are not neighbours: the one after %04x is %04x, so "
			"merge these first",
			r->shards[a].from, r->shards[b].from, r->shards[lower].from,
			r->shards[lower + 1].from);
	s->request.from = r->shards[lower].from;
	s->request.number = r->shards[upper].from;
	s->request.to = kv_roster_shard_end(r, upper);
	return CLI_OK;
}

static int make_request(struct steering *s, const struct change *x)
{
	const struct kv_roster *r = &s->census->roster;
	uint32_t a, b;

	if (find(r, x->ids[0], &a) != CLI_OK)
		return CLI_FAILED;
	if (s->request.op == KV_STEER_MERGE)
		return find(r, x->ids[1], &b) == CLI_OK ? choose_pair(s, a, b) : CLI_FAILED;
	s->request.from = x->ids[0];
	s->request.to = kv_roster_shard_end(r, a);
	return s->request.op == KV_STEER_SPLIT ? choose_cut(s, a) : CLI_OK;
}

/* ---- waiting ---- */

/* A group that finishes a move or elects a leader will be free soon. The steward tells other
 * refusals. */
static int look_turn(struct steering *s, struct msg *text)
{
	struct kv_roster trial;
	int err;

	kv_roster_copy(&trial, &s->census->roster);
	err = kv_steer_apply(&trial, &s->census->survey, &s->request, text);
	kv_roster_release(&trial);
	if (err != ERR_BUSY)
		return CLI_OK;
	return s->waits || !steering_is_late(s) ? STEERING_GO_ON : CLI_FAILED;
}

static const struct kv_shard_move *move_of_request(const struct steering *s)
{
	const struct kv_shard_move *move = kv_roster_move_at(&s->census->roster, s->request.from);

	if (!move && s->request.op == KV_STEER_MERGE)
		return kv_roster_move_at(&s->census->roster, s->request.number);
	return move;
}

static bool is_done(const struct steering *s, const struct kv_shard_move *seen)
{
	const struct kv_roster *r = &s->census->roster;
	uint32_t owner = r->shards[kv_roster_shard_of(r, seen->from)].group;

	if (seen->stage == KV_SHARD_SWITCHED)
		owner = seen->target; /* it may have moved on since */
	return owner == (s->request.op == KV_STEER_MOVE ? s->request.group : seen->target);
}

static int tell_failure(const struct steering *s, const struct change *x, struct msg *text)
{
	const struct kv_shard_move *move = &x->move;

	if (s->request.op == KV_STEER_MOVE && s->request.group == move->source)
		return msg_set(
			text, CLI_FAILED,
			"too late to undo the move: group %u has shard %04x; run the command "
			"again to move it back",
			move->target, move->from);
	msg_set(text, 0, "the move was undone, and shard %04x stays in group %u: ", move->from,
		move->source);
	if (x->obstacle.text[0] || census_tell_obstacle(s->census, move, text))
		msg_add(text, "%s; see `paxfs nodes`, then try again", x->obstacle.text);
	else
		msg_add(text, "a member of group %u was full, or another operator came between; the "
			      "nodes' logs say why", move->target);
	return CLI_FAILED;
}

static int look_moved(struct steering *s, struct msg *text)
{
	struct change *x = s->ctx;
	const struct kv_shard_move *move = kv_roster_move_of(&s->census->roster, x->move.source);
	struct msg obstacle = {""};

	if (!move || move->id != x->move.id)
		return is_done(s, &x->move) ? CLI_OK : tell_failure(s, x, text);
	if (x->move.stage == KV_SHARD_COPYING) {
		(void)census_tell_obstacle(s->census, move, &obstacle);
		x->obstacle = obstacle;
	}
	x->move = *move;
	msg_set(text, 0, "shard %04x ", move->from);
	census_tell_shard_move(s->census, move, text);
	return STEERING_GO_ON;
}

/* ---- changes ---- */

static int tell_outcome(const struct steering *s, const struct kv_shard_move *move)
{
	const struct kv_roster *r = &s->census->roster;
	const struct kv_steer *q = &s->request;
	uint32_t i = kv_roster_shard_of(r, move ? move->from : q->from), group = r->shards[i].group;
	json_t *shard = census_shard_json(s->census, i);

	if (move && move->stage != KV_SHARD_SWITCHED)
		return steering_tell(
			s, shard, "shard %04x %s group %u; --wait shows the progress", move->from,
			move->stage == KV_SHARD_COPYING ? "moves to" : "gives up its move to",
			move->target);
	if (q->op == KV_STEER_MOVE)
		return steering_tell(s, shard, "shard %04x is in group %u", q->from, q->group);
	if (q->op == KV_STEER_MERGE)
		return steering_tell(s, shard, "shard %04x has the places %04x-%04x, in group %u",
				     q->from, q->from, q->to - 1, group);
	json_object_set_new(shard, "upper",
			    census_shard_json(s->census, kv_roster_shard_of(r, q->number)));
	return steering_tell(s, shard, "shard %04x is split into %04x and %04x, both in group %u",
			     q->from, q->from, q->number, group);
}

static int change(struct steering *s)
{
	struct change *x = s->ctx;
	const struct kv_shard_move *move;
	int rc = make_request(s, x);

	if (rc == CLI_OK)
		rc = steering_await(s, look_turn);
	if (rc == CLI_OK)
		rc = steering_ask(s);
	if (rc != CLI_OK)
		return rc;
	move = s->request.op == KV_STEER_SPLIT ? NULL : move_of_request(s);
	if (!move || !s->waits)
		return tell_outcome(s, move);
	x->move = *move;
	rc = steering_await(s, look_moved);
	return rc == CLI_OK ? tell_outcome(s, NULL) : rc;
}

/* ---- the command line ---- */

static bool parse_place(const char *text, uint32_t *out)
{
	size_t len = strspn(text, "0123456789abcdefABCDEF");

	if (len == 0 || len > 4 || text[len])
		return false;
	*out = (uint32_t)strtoul(text, NULL, 16);
	return true;
}

static int take_place(const char *command, const char *value, void *to)
{
	if (parse_place(value, to))
		return CLI_OK;
	return cli_usage(command, "--at takes a place of four hex digits, like 1a00, not \"%s\"",
			 value);
}

static int parse_change(struct steering *s, struct change *x, int count, char **word)
{
	bool ok = count > 1 && parse_place(word[1], &x->ids[0]);
	struct kv_steer *q = &s->request;
	uint64_t group = 0;

	if (parse_is(word[0], "split")) {
		q->op = KV_STEER_SPLIT;
		if (!ok || count != 2)
			return cli_usage("shards",
					 "give the id of one shard: paxfs shards split 1800");
	} else if (parse_is(word[0], "merge")) {
		q->op = KV_STEER_MERGE;
		if (!ok || count != 3 || !parse_place(word[2], &x->ids[1]) ||
		    x->ids[0] == x->ids[1])
			return cli_usage("shards", "give two shards: paxfs shards merge 1800 2000");
	} else if (parse_is(word[0], "move")) {
		q->op = KV_STEER_MOVE;
		if (!ok || count != 3 || !cli_parse_u64(word[2], 0, UINT32_MAX, &group))
			return cli_usage("shards",
					 "give a shard and a group: paxfs shards move 1800 3");
		q->group = (uint32_t)group;
	} else {
		return cli_unexpected("shards", word[0]);
	}
	return STEERING_GO_ON;
}

static int words(struct steering *s, int count, char **word)
{
	static struct change x;
	int rc = count ? parse_change(s, &x, count, word) : STEERING_GO_ON;

	s->ctx = &x;
	s->run = count ? change : list;
	if (rc == STEERING_GO_ON && s->changes && s->request.op != KV_STEER_SPLIT)
		return cli_usage("shards", "--at works only with `split`");
	if (s->waits && count == 0)
		return cli_usage("shards", "--wait works only with `split`, `merge` and `move`");
	return rc;
}

int cmd_shards(int argc, char **argv)
{
	struct steering s = {0};
	const struct cli_option options[] = {
		{"--at PLACE", "the first place of the upper part", .set = &s.changes,
		 .take = take_place, .to = &s.request.number},
		{"-w, --wait", "show progress until the move has ended", .set = &s.waits},
		{0}};
	struct cli_line l = {help, options, .client = &s.options, .words_max = INT_MAX,
			     .lists = true};

	if (!cli_parse(&l, argc, argv))
		return l.status;
	return words(&s, l.count, l.words) == STEERING_GO_ON ? steering_run(&s) : CLI_USAGE;
}
