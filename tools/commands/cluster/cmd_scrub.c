/* `paxfs scrub`: asks the leader of each group for a scrub, and tells what it has found. */
#include <stdio.h>
#include <time.h>

#include "base/err.h"
#include "base/mem.h"
#include "kv/scrub_wire.h"
#include "kv/wire.h"
#include "tools/cli/steering.h"
#include "tools/commands/cluster/scrub_files.h"
#include "tools/commands/cluster/scrub_give_up.h"
#include "tools/commands/cluster/scrub_paths.h"
#include "tools/commands/cluster/scrub_tallies.h"
#include "tools/commands/commands.h"
#include "tools/output/status_text.h"
#include "tools/output/table.h"

static const char help[] =
	"usage: paxfs scrub [--wait | --status | --recount | --give-up [--dead ID,ID]]\n"
	"                   [--yes]\n\n"
	"Reads all copies of all data from the disks, and compares them. The store repairs\n"
	"a damaged copy from the sound ones. It also scrubs by itself, once a week.\n"
	"Each node also checks its log and small files, and writes damaged ones anew.\n"
	"The findings name the files with blocks that no running node can read.\n"
	"If a scrub is running already, this command starts no other.\n\n";
static const char epilog[] =
	"With --wait or --status, the exit status is 1 if a copy is still damaged or was not\n"
	"checked, or if the scrub has met a lost block. With --recount, it is 1 if a copy was\n"
	"not counted. With --give-up, it is 1 if a copy has further damage.\n";

struct scrubbed { /* a group */
	struct kv_scrub record;
	struct kv_scrub ended; /* the newest record of an ended scrub */
	bool known;	 /* a leader has told the record */
	bool led;	 /* in the last round */
	uint64_t number; /* of the scrub that this command wants; 0: not chosen yet */
};

struct scrubbing {
	struct scrubbed groups[GROUPS_MAX];
	uint32_t count;
	uint64_t led_ns; /* when the command last had no reason to give up */
	int refusal;
};

/* ---- asking ---- */

static void take_answer(struct scrubbing *x, struct slice answer, bool starts)
{
	struct dec d;

	for (dec_init(&d, answer); !d.err && dec_rest(&d).len > 0;) {
		struct scrubbed *g = &x->groups[dec_u64_max(&d, GROUPS_MAX - 1)];
		struct kv_scrub r;

		kv_scrub_decode(&d, &r);
		if (!d.err && !r.running && r.number >= g->ended.number)
			g->ended = r;
		if (d.err || r.number < g->record.number) /* of the last scrub, or a deposed leader */
			continue;
		g->record = r;
		g->known = g->led = true;
		if (starts && !g->number)
			g->number = r.number + !r.running;
	}
}

static void ask(struct steering *s)
{
	struct kv_answers a;
	struct scrubbing *x = s->ctx;
	struct buf body = BUF_INIT;

	for (uint32_t i = 0; i < x->count; i++) {
		x->groups[i].led = false;
		if (x->groups[i].number > x->groups[i].record.number) {
			enc_u64(&body, i);
			enc_u64(&body, x->groups[i].number);
		}
	}
	buf_must(&body);
	a = census_ask(s->census, KV_SCRUB, buf_slice(&body));
	for (const struct kv_answer *q = a.of; q < a.of + a.count; q++) {
		if (!q->err)
			take_answer(x, q->e.body, !s->looks);
		else if (q->err == ERR_ACCESS || q->err == ERR_LEVEL)
			x->refusal = q->err;
	}
	kv_answers_release(&a);
	buf_release(&body);
}

/* --wait tells of the scrub that it has waited for, even if the next one has begun. */
static const struct kv_scrub *shown(const struct steering *s, const struct scrubbed *g)
{
	return s->waits && g->number && g->ended.number >= g->number ? &g->ended : &g->record;
}

/* Of a scrub that ended below level 6, the stored record has only one damaged node, and whether it
 * missed any. */
static bool lacks_last(const struct steering *s, const struct scrubbed *g)
{
	return shown(s, g)->running && g->ended.number + 1 != g->record.number;
}

/* Has @r a finding about @node that replaces an older one? A missed check clears no damage. */
static bool has_judged(const struct kv_scrub *r, uint32_t node, bool was_damaged)
{
	for (const struct kv_scrub_note *n = r->notes; n < r->notes + r->note_count; n++)
		if (n->node == node)
			return !was_damaged || n->fault != KV_SCRUB_ABSENT;
	return false;
}

static bool hides_damage(const struct kv_scrub *r)
{
	return r->suspect != 0 && !has_judged(r, r->suspect, true);
}

static bool hides_a_miss(const struct kv_scrub *r)
{
	for (uint32_t i = 0; i < r->note_count; i++)
		if (r->notes[i].fault == KV_SCRUB_ABSENT)
			return false;
	return r->complete_ns != r->ended_ns;
}

/* If --wait cannot learn what its scrub left open, it waits for the next one, but for no third. */
static bool is_settled(const struct steering *s, const struct scrubbed *g)
{
	const struct kv_scrub *r = shown(s, g);
	bool left_open = r->suspect != 0 || r->complete_ns != r->ended_ns;

	if (!g->known || r->number < g->number)
		return false;
	return !s->waits || !r->running || r->number > g->number + left_open;
}

static void tell_repairs(const struct kv_scrub *r, uint32_t group, struct msg *text)
{
	for (const struct kv_scrub_note *n = r->notes; n < r->notes + r->note_count; n++)
		if (n->outcome == KV_SCRUB_AWAITED)
			msg_add(text, "; node %u repairs group %u", n->node, group);
}

/* It ends when all that is left are groups that have been without a leader for too long. */
static int look(struct steering *s, struct msg *text)
{
	uint64_t now = env_mono_ns(loop_env(s->session->loop)), bytes = 0;
	struct scrubbing *x = s->ctx;
	uint32_t settled = 0;
	char size[16];

	ask(s);
	for (const struct scrubbed *g = x->groups; g < x->groups + x->count; g++) {
		settled += is_settled(s, g);
		bytes += g->record.number >= g->number ? shown(s, g)->bytes : 0;
		if (g->led && !is_settled(s, g) && g->record.running)
			x->led_ns = now;
	}
	status_size(size, bytes);
	msg_add(text, "scrubbing: %u of %u groups done, %s checked", settled, x->count, size);
	for (uint32_t i = 0; i < x->count; i++)
		tell_repairs(&x->groups[i].record, i, text);
	return settled == x->count || x->refusal ||
			       (s->options.timeout_ns && now - x->led_ns > s->options.timeout_ns)
		       ? CLI_OK
		       : STEERING_GO_ON;
}

/* ---- telling ---- */

struct sums {
	uint64_t bytes;
	uint32_t running, never, unsettled;
	uint32_t repaired, damaged, missed; /* copies */
	uint32_t suspects;		    /* damaged in the last scrub, and not judged again */
	uint32_t only_copies, outvoted;	    /* of the damaged ones */
	uint32_t lost;			    /* blocks that were given up */
	struct scrub_files files;
	bool has_damage[GROUPS_MAX];
};

static const char *time_text(uint64_t wall_ns, char out[32])
{
	time_t t = (time_t)(wall_ns / NS_PER_S);
	struct tm tm;

	if (!wall_ns || !gmtime_r(&t, &tm) || !strftime(out, 32, "%Y-%m-%dT%H:%M:%SZ", &tm))
		return NULL;
	return out;
}

static json_t *note_json(const struct kv_scrub_note *n, uint32_t group, bool of_last, bool prints,
			 struct sums *sum)
{
	static const char *const faults[] = {"unchecked", "unreadable", "diverged", "disputed"};
	static const char *const outcomes[] = {"unrepaired", "repairing", "repairing", "repaired"};
	bool missed = n->fault == KV_SCRUB_ABSENT;
	struct msg line;

	sum->missed += missed;
	sum->damaged += kv_scrub_note_is_damage(n);
	sum->outvoted += n->fault == KV_SCRUB_DIVERGED && !n->stopped;
	sum->repaired += n->outcome == KV_SCRUB_REPAIRED;
	msg_set(&line, 0, "group %u: the copy on node %u %s", group, n->node,
		kv_scrub_fault_text(n->fault));
	if (!missed)
		msg_add(&line, ": %s",
			n->outcome == KV_SCRUB_LEFT ? "NOT repaired" : outcomes[n->outcome]);
	if (of_last)
		msg_add(&line, " (last scrub)");
	if (prints)
		status_wrapped(stdout, line.text, 2);
	return json_pack("{s:i, s:i, s:s, s:s?, s:o*}", "group", (int)group, "node", (int)n->node,
			 "fault", faults[n->fault], "outcome", missed ? NULL : outcomes[n->outcome],
			 "last_scrub", of_last ? json_true() : NULL);
}

static const char *state_name(const struct scrubbed *g, const struct kv_scrub *r)
{
	if (!g->known)
		return "unknown";
	return r->running ? "running" : r->number ? "done" : "never";
}

static json_t *list_groups(const struct steering *s, struct sums *sum)
{
	const struct scrubbing *x = s->ctx;
	static const struct table table =
		TABLE(1, {"group", -5}, {"state", -7}, {"checked", 7}, {"last complete scrub", 0});
	bool prints = s->looks && !s->options.json;
	json_t *list = json_array();

	if (prints)
		table_head(stdout, &table);
	for (uint32_t i = 0; i < x->count; i++) {
		const struct scrubbed *g = &x->groups[i];
		const struct kv_scrub *r = shown(s, g);
		char when[32];
		const char *complete = time_text(r->complete_ns, when);

		sum->bytes += r->bytes;
		sum->running += r->running;
		sum->suspects += lacks_last(s, g) && hides_damage(r);
		sum->missed += lacks_last(s, g) && hides_a_miss(r);
		sum->never += g->record.number == 0;
		sum->unsettled += !is_settled(s, g);
		if (prints)
			table_row(stdout, &table,
				  CELLS(CELL_NUMBER(i), state_name(g, r), CELL_SIZE(r->bytes),
					complete ? complete : "-"));
		json_array_append_new(list, json_pack("{s:i, s:s, s:I, s:s?}", "group", (int)i, "state",
						      state_name(g, r), "checked_bytes",
						      (json_int_t)r->bytes, "last_complete",
						      complete));
	}
	return list;
}

/* They count until the running scrub has judged those copies, or ends. */
static void list_last_findings(const struct steering *s, uint32_t group, json_t *list,
			       struct sums *sum)
{
	const struct scrubbing *x = s->ctx;
	const struct scrubbed *g = &x->groups[group];

	for (uint32_t i = 0; i < g->ended.note_count; i++) {
		const struct kv_scrub_note *n = &g->ended.notes[i];

		if (n->outcome != KV_SCRUB_REPAIRED &&
		    !has_judged(&g->record, n->node, kv_scrub_note_is_damage(n)))
			json_array_append_new(list, note_json(n, group, true, !s->options.json, sum));
	}
}

static json_t *list_findings(const struct steering *s, struct sums *sum)
{
	const struct scrubbing *x = s->ctx;
	json_t *list = json_array();

	for (uint32_t i = 0; i < x->count; i++) {
		const struct scrubbed *g = &x->groups[i];
		const struct kv_scrub *r = shown(s, g);
		uint32_t before = sum->damaged;

		for (const struct kv_scrub_note *n = r->notes; n < r->notes + r->note_count; n++)
			json_array_append_new(list, note_json(n, i, false, !s->options.json, sum));
		if (s->looks && r->running && !lacks_last(s, g))
			list_last_findings(s, i, list, sum);
		sum->has_damage[i] = sum->damaged > before;
		if (s->census->roster.groups[i].members.count == 1)
			sum->only_copies += sum->damaged - before;
	}
	return list;
}

static void add_copies(struct msg *m, uint32_t count, const char *one, const char *many)
{
	if (count > 0)
		msg_add(m, "; %u %s", count, count == 1 ? one : many);
}

/* A copy that has stopped for its repair takes no part in a scrub. */
static uint32_t count_reported(const struct census *c)
{
	uint32_t count = 0;

	for (uint32_t id = 0; id < NODES_MAX; id++)
		for (uint32_t i = 0; c->survey.of[id] && i < c->roster.group_count; i++)
			count += kv_report_group(c->survey.of[id], i)->repair != KV_REPAIR_NONE;
	return count;
}

static void sum_up(const struct steering *s, const struct sums *sum, struct msg *m)
{
	const struct scrubbing *x = s->ctx;
	uint32_t reported = count_reported(s->census);
	char size[16];

	status_size(size, sum->bytes);
	if (sum->never == x->count) {
		msg_add(m, "no scrub has run yet");
		return;
	}
	msg_add(m, "%s checked in %u groups", size, x->count - sum->never);
	if (sum->running)
		msg_add(m, ", of which %u still run%s", sum->running, sum->running == 1 ? "s" : "");
	if (sum->repaired + sum->damaged + sum->suspects + sum->missed + reported == 0 &&
	    sum->files.rewritten + sum->files.damaged + sum->lost == 0)
		msg_add(m, "; no damage found");
	add_copies(m, sum->repaired, "damaged copy is repaired", "damaged copies are repaired");
	add_copies(m, sum->files.rewritten, "file is written anew", "files are written anew");
	add_copies(m, sum->files.damaged, "file is still damaged", "files are still damaged");
	add_copies(m, sum->missed, "copy was not checked", "copies were not checked");
	add_copies(m, sum->damaged, "copy is still damaged", "copies are still damaged");
	add_copies(m, sum->suspects, "copy was left damaged by the last scrub",
		   "copies were left damaged by the last scrub");
	add_copies(m, sum->lost, "block is lost until its file or snapshot is replaced or deleted",
		   "blocks are lost until their files and snapshots are replaced or deleted");
	if (reported > sum->damaged + sum->repaired)
		add_copies(m, reported, "copy reports damage", "copies report damage");
	if (sum->only_copies)
		msg_add(m, ". There is no other copy to repair from: check the disk. `paxfs scrub "
			   "--give-up` accepts the loss of blocks; restore their files from a backup");
	else if (sum->outvoted)
		msg_add(m, ". A copy that differs from the majority may be the only whole one: "
			   "see \"Copies that differ\" in docs/recover/damaged-data.md");
	else if (sum->damaged || sum->missed)
		msg_add(m, ". See `paxfs health`, and scrub again when all nodes are up");
}

static json_t *list_unreadable(struct steering *s, struct sums *sum)
{
	const struct scrubbing *x = s->ctx;
	struct bad_blocks *groups = mem_must_alloc((x->count + 1) * sizeof(*groups));
	json_t *list;

	for (uint32_t i = 0; i < x->count; i++)
		if (sum->has_damage[i])
			bad_blocks_find(s, i, &(struct kv_id_set){0}, &groups[i]);
	bad_blocks_find_lost(s, &groups[x->count]);
	sum->lost = groups[x->count].count;
	if (groups[x->count].err && !sum->missed) /* that node may know of more */
		sum->missed = 1;
	list = scrub_paths(s, groups, x->count + 1);
	bad_blocks_free(groups, x->count + 1);
	return list;
}

static int tell(struct steering *s)
{
	struct sums sum = {0};
	json_t *groups = list_groups(s, &sum), *findings = list_findings(s, &sum);
	json_t *files = s->waits || s->looks ? scrub_files_list(s, &sum.files) : json_array();
	json_t *tallies = s->looks ? scrub_tallies(s) : NULL;
	bool judges = s->waits || s->looks;
	json_t *unreadable = judges ? list_unreadable(s, &sum) : NULL;
	struct msg m = {""};
	int rc;

	if (sum.unsettled)
		msg_add(&m, "%u group%s not answer or make progress: see `paxfs health`", sum.unsettled,
			sum.unsettled == 1 ? " does" : "s do");
	else if (judges)
		sum_up(s, &sum, &m);
	else
		msg_add(&m, "the scrub has begun; `paxfs scrub --status` shows how far it is");
	rc = steering_tell(s,
			   json_pack("{s:b, s:I, s:o, s:o, s:o, s:o*, s:o*, s:i}", "running",
				     sum.running + sum.files.running > 0, "checked_bytes",
				     (json_int_t)sum.bytes, "groups", groups, "findings", findings,
				     "files", files, "tallies", tallies, "unreadable", unreadable,
				     "lost_blocks", (int)sum.lost),
			   "%s", m.text);
	if (sum.unsettled)
		return CLI_UNREACHABLE;
	if (sum.files.damaged || sum.lost)
		return CLI_FAILED;
	return judges && sum.damaged + sum.missed + sum.suspects > 0 ? CLI_FAILED : rc;
}

static int run(struct steering *s)
{
	struct scrubbing *x;
	int rc;

	x = s->ctx = mem_must_alloc(sizeof(*x));
	x->count = s->census->roster.group_count;
	x->led_ns = env_mono_ns(loop_env(s->session->loop));
	if (!s->looks)
		scrub_files_begin(s);
	rc = steering_await(s, look);
	if (rc == CLI_OK && s->waits)
		rc = steering_await(s, scrub_files_look);
	if (rc == CLI_OK)
		rc = x->refusal ? cli_failure(s->session, x->refusal, &(struct msg){""}) : tell(s);
	mem_free(x);
	return rc;
}

int cmd_scrub(int argc, char **argv)
{
	struct steering s = {.run = run};
	bool recounts = false, gives_up = false, has_dead = false;
	struct kv_id_set dead = {0};
	const struct cli_option options[] = {
		{"-w, --wait", "show the progress, and then the findings", .set = &s.waits},
		{"--status", "start nothing; show the running or the last scrub", .set = &s.looks},
		{"--recount",
		 "only count the records of each copy, and renew a\n"
		 "tally that no copy matches",
		 .set = &recounts},
		{"--give-up",
		 "start no scrub; accept the loss of the blocks that no\n"
		 "member can read, so that their groups can be copied",
		 .set = &gives_up},
		{"--dead ID,ID", "with --give-up: nodes that are lost for good; the store\n"
				 "then needs `paxfs rescue`",
		 .set = &has_dead, .take = steering_take_dead, .to = &dead},
		{"-y, --yes", "recount despite missing nodes; give up without asking",
		 .set = &s.agreed},
		{0}};
	struct cli_line l = {help, options, .client = &s.options, .words_max = INT_MAX,
			     .epilog = epilog};

	if (!cli_parse(&l, argc, argv))
		return l.status;
	if (s.looks && s.waits)
		return cli_usage("scrub", "give either --wait or --status");
	if (recounts && s.looks)
		return cli_usage("scrub", "give either --recount or --status");
	if (gives_up && (recounts || s.looks || s.waits))
		return cli_usage("scrub", "--give-up goes with none of --wait, --status and --recount");
	if (s.agreed && !recounts && !gives_up)
		return cli_usage("scrub", "--yes needs --recount or --give-up");
	if (has_dead && !gives_up)
		return cli_usage("scrub", "--dead needs --give-up");
	if (gives_up) {
		s.run = scrub_give_up;
		s.ctx = &dead;
	}
	if (recounts) {
		s.run = scrub_recount;
		s.waits = true;
	}
	return l.count ? cli_unexpected("scrub", l.words[0]) : steering_run(&s);
}
