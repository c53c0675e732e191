/* One member gives up exactly the keys that the operator was asked about. Other members then take
 * the lost blocks from it, so that all copies stay equal; with dead members, a rescue sees to that. */
#include "tools/commands/cluster/scrub_give_up.h"

#include "base/err.h"
#include "base/mem.h"
#include "kv/bad_blocks_wire.h"
#include "kv/wire.h"
#include "tools/commands/cluster/scrub_paths.h"

#define RECOVERY_NS (30 * NS_PER_S) /* a member asks for mends at least every 8 s */
#define RETRY_NS    (50 * NS_PER_MS)

struct loss {
	struct bad_blocks *groups;
	uint32_t group_count, found, given_up;
	const struct kv_id_set *dead;
	bool needs_rescue; /* a node is halted, or will be */
	bool halts;	   /* the groups whose member halts have their turn */
};

static uint64_t now_ns(const struct steering *s)
{
	return env_mono_ns(loop_env(s->session->loop));
}

static bool halts(const struct bad_blocks *b)
{
	return b->is_halted || (b->has_dead && b->count > 0);
}

/* A halted member gives its lost blocks to no other. */
static bool has_stage(const struct census *c, uint32_t group, const struct bad_blocks *b,
		      bool (*fits)(enum kv_repair))
{
	const struct kv_members *m = &c->roster.groups[group].members;

	for (const uint32_t *id = m->ids; id < m->ids + m->count; id++)
		if (c->survey.of[*id] && (!halts(b) || *id == b->member) &&
		    fits(kv_report_group(c->survey.of[*id], group)->repair))
			return true;
	return false;
}

static bool is_damaged(enum kv_repair stage)
{
	return stage != KV_REPAIR_NONE;
}

static bool cannot_serve(enum kv_repair stage)
{
	return stage == KV_REPAIR_WAITS;
}

/* Of the groups with such blocks that have their turn, or have had it. */
static uint32_t count_groups(const struct steering *s, bool (*fits)(enum kv_repair))
{
	const struct loss *x = s->ctx;
	uint32_t count = 0;

	for (uint32_t i = 0; i < x->group_count; i++)
		count += x->groups[i].count > 0 && (x->halts || !halts(&x->groups[i])) &&
			 has_stage(s->census, i, &x->groups[i], fits);
	return count;
}

static int check_dead(const struct census *c, const struct kv_id_set *dead)
{
	for (uint32_t id = 1; id < NODES_MAX; id++) {
		if (dead->has[id] && !kv_roster_node(&c->roster, id))
			return cli_error(CLI_FAILED, "there is no node %u: see `paxfs nodes`", id);
		if (dead->has[id] && c->survey.of[id] && !c->survey.of[id]->fenced)
			return cli_error(CLI_FAILED, "nothing was changed: node %u is not dead", id);
	}
	return CLI_OK;
}

static int find(struct steering *s, struct loss *x)
{
	int rc = check_dead(s->census, x->dead);

	for (uint32_t i = 0; rc == CLI_OK && i < x->group_count; i++) {
		struct bad_blocks *b = &x->groups[i];

		bad_blocks_find(s, i, x->dead, b);
		if (b->err == ERR_ACCESS || b->err == ERR_INTERRUPTED)
			return cli_failure(s->session, b->err, &(struct msg){""});
		if (b->err || (b->absent && b->count > 0))
			return cli_error(CLI_FAILED,
					 "nothing was changed: node %u does not answer, and its copy of "
					 "group %u may have the blocks. Start that node; only if it is "
					 "lost for good, name it with --dead",
					 b->absent, i);
		x->found += b->count;
		x->needs_rescue |= halts(b);
	}
	return rc;
}

static int confirm(const struct steering *s, const struct loss *x)
{
	cli_error(CLI_OK,
		  "warning: %u block%s will be lost for good. If a cable or controller may be at "
		  "fault, check that first",
		  x->found, x->found == 1 ? "" : "s");
	if (x->needs_rescue)
		cli_error(CLI_OK, "warning: any dead node may have sound copies, and the store will "
				  "then wait for `paxfs rescue`");
	for (const struct bad_blocks *b = x->groups; b < x->groups + x->group_count; b++)
		for (uint32_t i = 0; b->count > 0 && i < b->bypassed.count; i++)
			cli_error(CLI_OK, "warning: node %u is halted, and may be able to read some of "
					  "them: save a copy of its directory", b->bypassed.ids[i]);
	return steering_confirm(s, "give up these blocks");
}

/* While the operator thought it over, a member may have gone, or got its cable back. */
static int find_again(struct steering *s, const struct loss *x)
{
	struct loss now = {.groups = mem_must_alloc(x->group_count * sizeof(*x->groups)),
			   .group_count = x->group_count, .dead = x->dead};
	int rc = census_refresh(s->census) == 0
			 ? find(s, &now)
			 : cli_error(CLI_UNREACHABLE, "nothing was changed: no node answers");

	for (uint32_t i = 0; rc == CLI_OK && i < x->group_count; i++) {
		x->groups[i].member = now.groups[i].member;
		if (!slice_eq(buf_slice(&now.groups[i].keys), buf_slice(&x->groups[i].keys)) ||
		    halts(&now.groups[i]) != halts(&x->groups[i]))
			rc = cli_error(CLI_FAILED,
				       "nothing was changed: group %u has other unreadable blocks or "
				       "members now. Run the command again", i);
	}
	bad_blocks_free(now.groups, now.group_count);
	return rc;
}

/* A member is busy while it asks another one for a whole copy. */
static int give_up_key(struct steering *s, uint32_t group, const struct bad_blocks *b, struct slice key)
{
	uint64_t deadline_ns = now_ns(s) + RECOVERY_NS;
	struct buf body = BUF_INIT;
	int err;

	buf_add_slice(&body, slice_str(KV_SCRUB_GIVE_UP));
	enc_u64(&body, group);
	enc_bytes(&body, key);
	enc_bool(&body, b->has_dead);
	buf_must(&body);
	do
		err = steering_call(s, b->member, KV_SCRUB, buf_slice(&body), RECOVERY_NS);
	while (err == ERR_BUSY && now_ns(s) < deadline_ns && fiber_sleep(RETRY_NS) == 0);
	buf_release(&body);
	return err;
}

/* No log has these changes, so only a flush makes them durable. */
static int give_up(struct steering *s, struct loss *x, uint32_t group)
{
	const struct bad_blocks *b = &x->groups[group];
	struct dec d;
	int err = 0;

	for (dec_init(&d, buf_slice(&b->keys)); !err && dec_rest(&d).len > 0;) {
		err = give_up_key(s, group, b, dec_bytes(&d, UINT16_MAX));
		x->given_up += !err;
		err = err == ERR_STALE ? 0 : err;
	}
	if (!err && b->count > 0)
		err = steering_call(s, b->member, KV_FLUSH, (struct slice){0}, RECOVERY_NS);
	if (!err)
		return CLI_OK;
	return cli_error(cli_exit_code(err),
			 "node %u cannot give up the blocks of group %u: %s. Run the command again",
			 b->member, group, err_text(err));
}

/* steering_await() would need a majority. */
static int await_recovery(struct steering *s)
{
	uint64_t deadline_ns = now_ns(s) + RECOVERY_NS;
	int err;

	while ((err = census_refresh(s->census)) != ERR_INTERRUPTED && now_ns(s) < deadline_ns &&
	       (err || count_groups(s, is_damaged) > 0))
		if ((err = fiber_sleep(RETRY_NS)) != 0)
			break;
	return err ? cli_failure(s->session, err, &(struct msg){""}) : CLI_OK;
}

static int tell(struct steering *s, const struct loss *x, json_t *files)
{
	uint32_t damaged = count_groups(s, is_damaged);
	struct msg m = {""};
	int rc;

	if (x->found == 0)
		msg_add(&m, "no unreadable block is known");
	else
		msg_add(&m, "%u block%s given up", x->given_up, x->given_up == 1 ? " is" : "s are");
	if (x->needs_rescue && x->halts)
		msg_add(&m, ": now run `paxfs rescue` with the same --dead. Afterwards, `paxfs scrub "
			    "--wait` names the files");
	else if (x->needs_rescue)
		msg_add(&m, ": run the command again for the others");
	else
		msg_add(&m, "%s", x->found ? ": restore or delete the files, and scrub again"
					   : "; `paxfs scrub --wait` looks for them");
	if (damaged)
		msg_add(&m, ". %u group%s further damage, or still recover%s: see `paxfs health`",
			damaged, damaged == 1 ? " has" : "s have", damaged == 1 ? "s" : "");
	rc = steering_tell(s,
			   json_pack("{s:i, s:O*}", "given_up", (int)x->given_up, "unreadable", files),
			   "%s", m.text);
	return damaged ? CLI_FAILED : rc;
}

static int take_turn(struct steering *s, struct loss *x)
{
	int rc = CLI_OK;

	for (uint32_t i = 0; rc == CLI_OK && i < x->group_count; i++)
		if (halts(&x->groups[i]) == x->halts)
			rc = give_up(s, x, i);
	return rc == CLI_OK ? await_recovery(s) : rc;
}

/* A copy that is stuck at a write shows its files only afterwards; a halted one never does.
 * A halt concerns all groups of a node, so the groups that need none recover first. */
static int run(struct steering *s, struct loss *x)
{
	bool names_later = count_groups(s, cannot_serve) > 0;
	json_t *files =
		names_later || x->needs_rescue ? NULL : scrub_paths(s, x->groups, x->group_count);
	int rc = x->found ? confirm(s, x) : CLI_OK;

	if (rc == CLI_OK && x->found)
		rc = find_again(s, x);
	if (rc == CLI_OK)
		rc = take_turn(s, x);
	x->halts = x->needs_rescue && count_groups(s, is_damaged) == 0;
	if (rc == CLI_OK && x->halts)
		rc = take_turn(s, x);
	if (names_later && !x->needs_rescue && x->given_up > 0)
		files = scrub_paths(s, x->groups, x->group_count);
	if (rc == CLI_OK)
		rc = tell(s, x, files);
	json_decref(files);
	return rc;
}

int scrub_give_up(struct steering *s)
{
	struct loss x = {.group_count = s->census->roster.group_count, .dead = s->ctx};
	int rc;

	x.groups = mem_must_alloc(x.group_count * sizeof(*x.groups));
	s->ctx = &x;
	rc = find(s, &x);
	if (rc == CLI_OK)
		rc = run(s, &x);
	s->ctx = NULL;
	bad_blocks_free(x.groups, x.group_count);
	return rc;
}
