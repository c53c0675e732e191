/* Rules of rescue-protocol.md that `paxfs rescue` itself keeps, before five make-believe nodes with one
 * group. A log is written as "1a 2b": ballot and value of each slot, from 1 on. Value S is a STOP,
 * and value ? is unreadable. */
#include <stdio.h>

#include "base/err.h"
#include "kv/roster/rescue.h"
#include "kv/roster/steer.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_client_fixture.h"

#define NODES 5u

static struct kcf k;
static struct kv_roster roster, released;
static struct kv_rescue_config cfg;
static struct kv_rescue *r;
static struct kv_rescue_request founding;
static struct msg said, why; /* the requests that change something; an error */
static void (*meanwhile)(void); /* while the operator thinks */
static uint64_t halted_ns;
static int outcome;
static struct node {
	bool up;
	char log[32];
	struct kv_remains x;
	struct kv_look look;
	const struct kv_roster *roster;
	uint64_t asked_slot; /* by the last EXAMINE */
} nodes[NODES + 1];

/* ---- the nodes ---- */

static void take_page(struct node *n, const struct kv_rescue_request *q)
{
	struct kv_relic e;
	struct dec d;

	CHECK_U64_EQ(q->slot, n->x.commit + 1);
	dec_init(&d, q->bytes);
	while (kv_relic_next(&d, &e)) {
		memcpy(n->log + 3 * n->x.commit++, e.stored.p, 2);
		msg_add(&said, "%u=%c ", n->look.node, e.stored.p[1]);
	}
	n->x.last = n->x.commit > n->x.last ? n->x.commit : n->x.last;
}

static void answer(struct node *n, const struct kv_rescue_request *q, struct buf *out)
{
	struct buf bytes = BUF_INIT;

	switch (q->op) {
	case KV_RESCUE_LOOK:
		kv_roster_encode(&bytes, n->roster);
		n->look.roster = buf_slice(&bytes);
		kv_look_encode(out, &n->look);
		break;
	case KV_RESCUE_EXAMINE:
		n->asked_slot = q->slot;
		kv_remains_encode(out, &n->x);
		break;
	case KV_RESCUE_HALT:
		n->look.halt = q->halt;
		n->look.halted = true;
		halted_ns = k.now_ns;
		break;
	case KV_RESCUE_READ:
		for (uint64_t s = q->slot; s >= n->x.log_start && s <= n->x.last; s++) {
			const char *e = n->log + 3 * (s - 1);

			if (e[1] == '?')
				break;
			kv_relic_encode(out, &(struct kv_relic){e[0], e[1] == 'S', slice_of(e, 2)});
		}
		break;
	case KV_RESCUE_DICTATE:
		take_page(n, q);
		break;
	case KV_RESCUE_FOUND:
		CHECK_TRUE(k.now_ns > halted_ns + KV_LEASE_NS && !released.version);
		founding = *q;
		msg_add(&said, "%u! ", n->look.node);
		break;
	case KV_RESCUE_RELEASE:
		kv_roster_release(&released);
		CHECK_OK(kv_roster_decode(q->bytes, &released));
	}
	buf_release(&bytes);
}

static int call(struct kv_transport *t, const char *address, uint8_t type, const struct slice *parts,
		unsigned count, uint64_t deadline_ns, struct buf *reply)
{
	struct node *n = &nodes[*address - '0'];
	struct kv_rescue_request q;
	struct buf body = BUF_INIT;

	CHECK_TRUE(t == cfg.transport && type == KV_RESCUE && count == 1 && deadline_ns > k.now_ns);
	CHECK_OK(kv_rescue_request_decode(parts[0], &q));
	if (!n->up)
		return ERR_REFUSED;
	CHECK_TRUE(q.group < n->roster->group_count);
	answer(n, &q, &body);
	kv_envelope_encode(reply, 0, 0, roster.version, buf_slice(&body));
	buf_release(&body);
	return 0;
}

/* All are dead. Nodes 1 to 3 were the members of epoch 7. */
static void setup(void)
{
	static struct kv_transport transport = {.call = call};

	kcf_open(&k);
	kv_roster_of_birth(&roster, &k.layout);
	kv_roster_add_node(&roster, 4);
	kv_roster_add_node(&roster, 5);
	roster.group_count = 1;
	roster.groups[0] = (struct kv_roster_group){.epoch = 7, .members = {3, {1, 2, 3}}};
	cfg = (struct kv_rescue_config){&transport, &k.env, .endpoints = "1,2,3,4,5"};
	for (uint32_t id = 1; id <= NODES; id++) {
		nodes[id] = (struct node){.look = {.node = id, .address = {(char)('0' + id)}}};
		nodes[id].roster = &roster;
		strcpy(roster.nodes[id - 1].address, nodes[id].look.address);
		cfg.dead.has[id] = true;
	}
	said.text[0] = '\0';
	meanwhile = NULL;
}

static void teardown(void)
{
	kv_rescue_free(r);
	r = NULL;
	kv_roster_release(&roster);
	kv_roster_release(&released);
	kcf_close(&k);
}

static struct kv_remains *survives(uint32_t id, uint64_t commit, const char *log)
{
	cfg.dead.has[id] = false;
	nodes[id].up = true;
	snprintf(nodes[id].log, sizeof(nodes[id].log), "%s", log);
	nodes[id].x = (struct kv_remains){.sound = true,
					  .epoch = 7,
					  .members = roster.groups[0].members,
					  .log_start = 1,
					  .commit = commit,
					  .last = (strlen(log) + 1) / 3};
	return &nodes[id].x;
}

static void story(struct kcf *f)
{
	(void)f;
	kv_rescue_free(r);
	outcome = kv_rescue_survey(&cfg, &r, &why);
	r->needed = true; /* as if for another group */
	if (meanwhile)
		meanwhile();
	if (!outcome && (outcome = kv_rescue_gather(r, &why)) == 0)
		outcome = kv_rescue_finish(r, &why);
}

static int rescue(void)
{
	kcf_run(&k, story);
	return outcome;
}

/* ---- the rules ---- */

static void node_2_wakes(void)
{
	nodes[2].up = true;
}

static void rule_01_the_dead_must_be_silent(void)
{
	survives(1, 1, "1a");
	meanwhile = node_2_wakes;
	CHECK_ERR(rescue(), ERR_CONDITION);
	CHECK_CONTAINS(why.text, "node 2 is not dead");
	CHECK_FALSE(nodes[1].look.halted);
	nodes[2].look.fenced = true;
	CHECK_OK(rescue());
}

static void rule_01_a_lingering_connection_is_no_life(void)
{
	survives(1, 1, "1a");
	nodes[1].look.listens = true;
	CHECK_OK(rescue());
}

static void rule_01_all_others_must_answer(void)
{
	survives(1, 1, "1a");
	cfg.dead.has[5] = false;
	CHECK_ERR(rescue(), ERR_CONDITION);
	CHECK_CONTAINS(why.text, "node 5 does not answer");
}

static void rule_03_a_later_run_keeps_the_dead_and_raises_the_number(void)
{
	survives(1, 1, "1a");
	nodes[1].look.halt = (struct kv_halt){99, 4, cfg.dead};
	survives(2, 1, "1a");
	CHECK_ERR(rescue(), ERR_CONDITION);
	CHECK_CONTAINS(why.text, "node 2 was given up");
	nodes[2].up = false;
	cfg.dead.has[2] = true;
	CHECK_OK(rescue());
	CHECK_U64_EQ(KV_CLUSTER_NUMBER(released.version), 5);
}

static void rule_05_the_highest_ballot_wins(void)
{
	survives(1, 1, "1a 1x 3c");
	survives(2, 0, "1a 2b 2y 2d");
	survives(3, 0, "1a 1z 1z 1z 1z")->epoch = 6;
	CHECK_OK(rescue());
	CHECK_STR_EQ(said.text, "1=b 1=c 1=d 2=a 2=b 2=c 2=d 3=a 3=b 3=c 3=d 1! 2! 3! ");
}

static void rule_05_a_learner_may_be_the_heir(void)
{
	survives(1, 1, "1a 1b 1c");
	survives(4, 2, "1a 1b");
	CHECK_OK(rescue());
	CHECK_STR_EQ(said.text, "4=c 4! ");
	CHECK_TRUE(kv_members_same(&released.groups[0].members, &(struct kv_members){1, {4}}));
}

static void rule_06_a_majority_keeps_its_members(void)
{
	survives(1, 3, "1a 1b 1c")->log_start = 3;
	survives(2, 1, "1a"); /* it will need a snapshot */
	CHECK_OK(rescue());
	CHECK_INT_EQ(r->groups[0].fate, KV_FATE_INTACT);
	CHECK_STR_EQ(said.text, "1! ");
	CHECK_U64_EQ(released.groups[0].members.count, 3);
	CHECK_INT_EQ(kv_roster_node(&released, 3)->state, KV_NODE_REPLACED);
	CHECK_INT_EQ(kv_roster_node(&released, 4)->state, KV_NODE_GONE);
	CHECK_U64_EQ(founding.inodes, 0);
}

static uint32_t least_number;

static void renumbering(struct kcf *f)
{
	(void)f;
	outcome = kv_rescue_renumber(&cfg, least_number, &why);
}

static int renumber(uint32_t least)
{
	least_number = least;
	kcf_run(&k, renumbering);
	return outcome;
}

static void rule_25_a_new_number_loses_nothing(void)
{
	for (uint32_t id = 1; id <= NODES; id++)
		survives(id, 1, "1a");
	CHECK_OK(renumber(0));
	nodes[5].up = false;
	CHECK_ERR(renumber(1), ERR_CONDITION);
	CHECK_CONTAINS(why.text, "node 5 does not answer at 5: start it, or replace");
	nodes[5].up = true;
	nodes[2].x.sound = nodes[3].x.sound = false;
	CHECK_ERR(renumber(1), ERR_CONDITION);
	CHECK_FALSE(nodes[1].look.halted);
	nodes[2].x.sound = true;
	CHECK_OK(renumber(1));
	CHECK_U64_EQ(KV_CLUSTER_NUMBER(released.version), 1);
	CHECK_U64_EQ(released.rescue.last_id, 0);
}

static void rule_25_halted_nodes_are_released(void)
{
	for (uint32_t id = 1; id <= NODES; id++)
		survives(id, 1, "1a");
	nodes[1].look.halted = true;
	nodes[1].look.halt = (struct kv_halt){.token = 98, .number = 1}; /* a salvage */
	CHECK_ERR(renumber(1), ERR_CONDITION);
	nodes[1].look.halt.token = 99;
	CHECK_OK(renumber(0));
	CHECK_U64_EQ(KV_CLUSTER_NUMBER(released.version), 2);
}

/* Value x is value b without a block. */
static void has_salvaged(uint32_t id)
{
	for (uint32_t i = 1; i <= NODES; i++)
		nodes[i].look.mark = KV_LEVEL_CLAIMS;
	nodes[id].look.salvaged.has[0] = true;
}

static void rule_20_a_salvaged_heir_is_the_only_member(void)
{
	survives(1, 2, "1a 1x");
	survives(2, 1, "1a");
	has_salvaged(1);
	CHECK_OK(rescue());
	CHECK_STR_EQ(said.text, "1! ");
	CHECK_U64_EQ(released.groups[0].members.count, 1);
	CHECK_INT_EQ(kv_roster_node(&released, 2)->state, KV_NODE_ACTIVE);
}

static void rule_21_an_equal_sound_copy_keeps_its_blocks(void)
{
	survives(1, 2, "1a 1x 1c");
	survives(2, 1, "1a 1b");
	has_salvaged(1);
	CHECK_OK(rescue());
	CHECK_STR_EQ(said.text, "2=b 2=c 2! ");
}

static void rule_21_a_sound_majority_takes_no_salvaged_entry(void)
{
	survives(1, 1, "1a 1x");
	survives(2, 1, "1a");
	survives(3, 1, "1a");
	has_salvaged(1);
	CHECK_OK(rescue());
	CHECK_STR_EQ(said.text, "2! 3! ");
	CHECK_INT_EQ(r->groups[0].fate, KV_FATE_INTACT);
}

static void rule_21_a_newer_damaged_copy_stays(void)
{
	survives(1, 2, "1a 1x");
	survives(2, 3, "1a 1b 1c")->damaged = true;
	nodes[2].x.log_start = 4;
	has_salvaged(1);
	CHECK_OK(rescue());
	CHECK_STR_EQ(said.text, "2! ");
}

/* Node 2 is a deposed leader: y and z were never chosen. */
static void rule_22_an_unreadable_log_confirms_nothing(void)
{
	survives(1, 4, "1a 1b 2? 2x");
	survives(2, 1, "1a 1b 1y 1z");
	has_salvaged(1);
	CHECK_ERR(rescue(), ERR_CONDITION);
	CHECK_CONTAINS(why.text, "node 1 cannot read slot 3");
	CHECK_CONTAINS(why.text, "stop node 2 and add it to --dead");
	nodes[2].up = false;
	cfg.dead.has[2] = true;
	CHECK_OK(rescue());
	CHECK_STR_EQ(said.text, "2=b 1! ");
}

static void rule_22_another_log_may_confirm(void)
{
	survives(1, 3, "1a 2? 2x");
	survives(2, 1, "1a 1y 1z");
	survives(3, 2, "1a 2b")->damaged = true;
	has_salvaged(1);
	CHECK_OK(rescue());
	CHECK_STR_EQ(said.text, "2=b 2=x 2! ");
}

static void rule_22_a_damaged_copy_hands_over_its_log(void)
{
	survives(1, 1, "1a 1x");
	survives(2, 3, "1a 1b 1c")->damaged = true;
	nodes[2].x.log_start = 2;
	has_salvaged(1);
	CHECK_OK(rescue());
	CHECK_STR_EQ(said.text, "1=b 1=c 1! ");
}

static void rule_22_a_damaged_copy_must_show_its_log(void)
{
	survives(1, 1, "1a 1x");
	survives(2, 2, "1a 2?")->damaged = true;
	has_salvaged(1);
	CHECK_ERR(rescue(), ERR_CONDITION);
	CHECK_CONTAINS(why.text, "node 2 cannot read slot 2");
	CHECK_STR_EQ(said.text, "");
}

static void node_2_finds_damage(void)
{
	nodes[2].x.damaged = true;
}

static void rule_04_a_salvaged_heir_needs_consent(void)
{
	survives(1, 2, "1a 1x");
	survives(2, 2, "1a 1b");
	has_salvaged(1);
	meanwhile = node_2_finds_damage;
	CHECK_ERR(rescue(), ERR_STALE);
}

static void a_stop_arrives(void)
{
	survives(2, 1, "1a 1S")->next = (struct kv_members){3, {3, 4, 5}};
}

static void rule_06_the_dead_may_have_gone_on_behind_a_stop(void)
{
	survives(1, 1, "1a");
	survives(2, 1, "1a");
	meanwhile = a_stop_arrives;
	CHECK_ERR(rescue(), ERR_STALE);
	CHECK_CONTAINS(why.text, "lose more than was shown");
	CHECK_OK(rescue());
	CHECK_INT_EQ(r->groups[0].fate, KV_FATE_CUT);
	CHECK_STR_EQ(said.text, "1! ");
}

static void rule_07_all_numbers_leap_above_tombstones(void)
{
	static const struct kv_survey nobody;
	struct kv_steer join = {KV_STEER_JOIN, .birth = 77, .address = "6"};

	survives(1, 1, "1a")->inodes = 5000;
	survives(2, 1, "1a");
	*survives(4, 0, "") = (struct kv_remains){.epoch = 9, .log_start = 91, .last = 90};
	CHECK_OK(rescue());
	CHECK_INT_EQ(r->groups[0].fate, KV_FATE_CUT);
	CHECK_U64_EQ(founding.epoch, 9 + 1024);
	CHECK_U64_EQ(founding.slot, 91);
	CHECK_U64_EQ(founding.inodes, 5000 + KV_RESCUE_INODE_LEAP);
	CHECK_OK(kv_steer_apply(&released, &nobody, &join, NULL));
	CHECK_U64_EQ(released.nodes[NODES].id, NODES + 16 + 1);
	join = (struct kv_steer){KV_STEER_JOIN, .node = NODES + 16, .birth = 78, .address = "7"};
	CHECK_ERR(kv_steer_apply(&released, &nobody, &join, NULL), ERR_IDENTITY);
}

static void check_one_doubt(void)
{
	CHECK_SLICE_EQ(buf_slice(&r->doubts), nodes[1].x.doubts);
}

static void doubts_show_before_the_operator_confirms(void)
{
	struct buf doubt = BUF_INIT;

	kv_doubt_encode(&doubt, &(struct kv_doubt){.client = 12, .sequence = 288});
	survives(1, 1, "1a")->doubts = buf_slice(&doubt);
	meanwhile = check_one_doubt;
	CHECK_OK(rescue());
	check_one_doubt();
	buf_release(&doubt);
}

static void an_empty_group_needs_consent_and_a_sound_node(void)
{
	*survives(4, 0, "") = (struct kv_remains){.damaged = true};
	CHECK_ERR(rescue(), ERR_CONDITION);
	CHECK_CONTAINS(why.text, "damaged");
	survives(5, 0, "")->sound = false;
	CHECK_ERR(rescue(), ERR_CONDITION);
	CHECK_CONTAINS(why.text, "--empty 0");
	CHECK_FALSE(nodes[5].look.halted);
	cfg.empty.has[0] = true;
	CHECK_OK(rescue());
	CHECK_STR_EQ(said.text, "5! ");
	CHECK_TRUE(founding.flag);
}

static void all_survivors_take_the_highest_mark(void)
{
	survives(1, 1, "1a");
	survives(4, 1, "1a");
	nodes[1].look.mark = KV_LEVEL_FLOOR;
	nodes[4].look.mark = KV_LEVEL;
	CHECK_OK(rescue());
	CHECK_U64_EQ(founding.mark, KV_LEVEL);
}

/* ---- shards: groups 0 and 1 have the same remains ---- */

static struct kv_roster older;
static struct buf holdings;

static void add_group_1(void)
{
	older = roster;
	roster.version++;
	roster.group_count = 2;
	roster.groups[1] = roster.groups[0];
	roster.reshaped = true;
	roster.shard_count = 1;
}

static void node_1_owns(uint8_t places)
{
	struct kv_holdings h = {.move = 1};

	memset(h.owned, places, sizeof(h.owned));
	buf_reset(&holdings);
	kv_holdings_encode(&holdings, &h);
	nodes[1].x.holdings = buf_slice(&holdings);
	nodes[1].look.mark = KV_LEVEL_SHARDS;
}

static void its_log_gives_places_away(void)
{
	node_1_owns(0x0f);
}

static void rule_14_no_shard_loses_more_than_was_shown(void)
{
	add_group_1();
	survives(1, 2, "1a 1b");
	node_1_owns(0xff);
	meanwhile = its_log_gives_places_away;
	CHECK_ERR(rescue(), ERR_STALE);
	CHECK_CONTAINS(why.text, "shard 0004 would lose more than was shown");
	CHECK_U64_EQ(nodes[1].asked_slot, 2);
	CHECK_OK(rescue());
	CHECK_INT_EQ(r->places[4].fate, KV_SHARD_LOST);
	CHECK_TRUE(founding.bytes.len == KV_PLACES_SIZE);
	buf_release(&holdings);
}

static void rule_17_a_survivor_may_not_know_a_group(void)
{
	add_group_1();
	survives(4, 0, "")->sound = false;
	survives(5, 0, "")->sound = false;
	nodes[4].look.mark = nodes[5].look.mark = KV_LEVEL_SHARDS;
	nodes[5].roster = &older;
	cfg.empty.has[0] = cfg.empty.has[1] = true;
	CHECK_OK(rescue());
	CHECK_STR_EQ(said.text, "4! 4! ");
	CHECK_U64_EQ(released.group_count, 2);
}

static void group_2_vanishes(struct kcf *f, const struct kcf_call *c, struct kcf_fate *fate)
{
	if (c->type != KV_EXEC || c->group != 2)
		return;
	fate->after = ERR_CLOSED;
	f->layout.version = KV_FIRST_VERSION(1);
	f->layout.group_count = 2;
	for (uint32_t i = 0; i < f->layout.shard_count; i++)
		f->layout.shards[i].group = f->layout.shards[i].group > 0;
}

static void write_to_group_2(struct kcf *f)
{
	f->cfg.timeout_ns = 60 * NS_PER_S;
	kcf_client(f, true);
	f->script = group_2_vanishes;
	CHECK_ERR(kcf_write(f, 2, 0), ERR_OUTCOME);
	CHECK_OK(kcf_write(f, 1, 0));
}

static void rule_18_a_call_to_a_vanished_group_ends(void)
{
	kcf_run(&k, write_to_group_2);
}

/* A refusal tells no version, like the answer of a node from before the rescue. */
static void refuse_access(struct kcf *f, const struct kcf_call *c, struct kcf_fate *fate)
{
	(void)c;
	f->layout.version = 0;
	fate->envelope = ERR_ACCESS;
}

static void read_without_access(struct kcf *f)
{
	uint64_t versions[2];

	f->cfg.timeout_ns = 60 * NS_PER_S;
	f->layout.version = KV_FIRST_VERSION(1);
	kcf_client(f, false);
	f->script = refuse_access;
	CHECK_ERR(kcf_read(f, 1, 0, versions), ERR_ACCESS);
}

static void a_client_believes_a_refusal_after_a_rescue(void)
{
	kcf_run(&k, read_without_access);
}

#define T(fn) CHECK_TEST_WITH(setup, teardown, fn)
static const struct check_test tests[] = {
	T(rule_01_the_dead_must_be_silent),
	T(rule_01_a_lingering_connection_is_no_life),
	T(rule_01_all_others_must_answer),
	T(rule_03_a_later_run_keeps_the_dead_and_raises_the_number),
	T(rule_05_the_highest_ballot_wins),
	T(rule_05_a_learner_may_be_the_heir),
	T(rule_06_a_majority_keeps_its_members),
	T(rule_06_the_dead_may_have_gone_on_behind_a_stop),
	T(rule_07_all_numbers_leap_above_tombstones),
	T(rule_14_no_shard_loses_more_than_was_shown),
	T(rule_17_a_survivor_may_not_know_a_group),
	T(rule_18_a_call_to_a_vanished_group_ends),
	T(rule_20_a_salvaged_heir_is_the_only_member),
	T(rule_21_an_equal_sound_copy_keeps_its_blocks),
	T(rule_21_a_sound_majority_takes_no_salvaged_entry),
	T(rule_21_a_newer_damaged_copy_stays),
	T(rule_22_an_unreadable_log_confirms_nothing),
	T(rule_22_another_log_may_confirm),
	T(rule_22_a_damaged_copy_hands_over_its_log),
	T(rule_22_a_damaged_copy_must_show_its_log),
	T(rule_25_a_new_number_loses_nothing),
	T(rule_25_halted_nodes_are_released),
	T(rule_04_a_salvaged_heir_needs_consent),
	T(all_survivors_take_the_highest_mark),
	T(doubts_show_before_the_operator_confirms),
	T(an_empty_group_needs_consent_and_a_sound_node),
	T(a_client_believes_a_refusal_after_a_rescue),
};

CHECK_MAIN(tests)
