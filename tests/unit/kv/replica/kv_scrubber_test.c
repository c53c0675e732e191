/* The leader's judgement, against model replicas of RECORDS records with one byte each. */
#include "base/mem.h"
#include "kv/engine/engine.h"
#include "kv/replica/scrubber.h"
#include "kv/roster/roster.h"
#include "tests/lib/check.h"

#define RECORDS	 200u
#define RANGE	 64u
#define TICK_NS	 (100 * NS_PER_MS)
#define WEEK_NS	 (7 * 86400 * NS_PER_S)
#define REPAIR_S 20u

static struct model {
	uint32_t rotten, diverged; /* a record, from 1 on; or 0 */
	uint32_t glitches;	   /* so many checks fail, and then no more */
	bool down, mute;	   /* not connected; connected, and never votes */
	uint32_t mends;		   /* so many checks lead to a mend */
	uint32_t successor;	   /* the id of the node that has replaced it; or 0 */
	uint32_t lost;		   /* a record that its tally still has */
	uint64_t tally, records;
	bool untrusted;
	bool incurable;
	uint64_t stopped_until_ns;
	uint32_t stops;
} nodes[GROUP_REPLICAS_MAX + 1];

static struct kv_scrubber *s;
static struct paxos_status status;
static struct kv_scrubber_facts facts;
static struct buf stored;
static uint32_t checks, counts;

static void elect(void)
{
	mem_free(s);
	status.ballot++;
	s = kv_scrubber_new(buf_slice(&stored), facts.mono_ns);
}

static void setup(void)
{
	for (uint32_t id = 1; id <= GROUP_REPLICAS_MAX; id++)
		nodes[id] = (struct model){.tally = 7, .records = RECORDS};
	status = (struct paxos_status){.leader = 1, .member_count = 3};
	facts = (struct kv_scrubber_facts){NS_PER_S, 1000 * WEEK_NS, &status, 0, RANGE, true};
	checks = counts = 0;
	elect();
}

static void teardown(void)
{
	mem_free(s);
	s = NULL;
	buf_release(&stored);
}

static void vote(uint32_t id, const struct kv_scrub_command *c)
{
	uint32_t from = c->record.at.len ? c->record.at.key[0] : 0;
	uint32_t to = from + c->limit < RECORDS ? from + (uint32_t)c->limit : RECORDS;
	struct kv_scrub_vote v = {.id = c->id, .kind = KV_VOTE_DIGEST, .bytes = to - from};
	struct model *m = &nodes[id];

	v.crc = m->diverged > from && m->diverged <= to ? id : 0;
	v.crc += m->lost > from && m->lost <= to ? RECORDS : 0;
	v.tally = m->tally;
	v.records = m->records;
	v.trusted = !m->untrusted;
	v.end = (struct kv_scrub_place){to == RECORDS ? TABLE_COUNT : 0, 1, {(uint8_t)to}};
	if (c->record.at.table > 0)
		v = (struct kv_scrub_vote){0, c->id, KV_VOTE_DIGEST, .end.table = TABLE_COUNT};
	else if (m->glitches > 0 || (m->rotten > from && m->rotten <= to))
		v.kind = KV_VOTE_UNREADABLE;
	if (m->mends > 0)
		v.kind = KV_VOTE_MENDED;
	m->mends -= m->mends > 0;
	if (c->counts && m->lost)
		v.kind = KV_VOTE_UNREADABLE;
	m->glitches -= m->glitches > 0;
	if (!m->down && !m->mute && facts.mono_ns >= m->stopped_until_ns)
		kv_scrubber_vote(s, status.members[id - 1].node, &v, facts.mono_ns);
}

static void stop(struct model *m)
{
	for (uint32_t id = 1; id <= status.member_count; id++)
		CHECK_TRUE(facts.mono_ns >= nodes[id].stopped_until_ns); /* one at a time */
	m->stops++;
	m->stopped_until_ns = facts.mono_ns + REPAIR_S * NS_PER_S;
	if (!m->incurable)
		m->rotten = m->diverged = 0;
}

static void tick(void)
{
	const struct kv_scrub_command *next;
	struct kv_scrub_command c;

	for (uint32_t id = 1; id <= status.member_count; id++)
		status.members[id - 1] = (struct paxos_member_status){
			.node = nodes[id].successor ? nodes[id].successor : id,
			.connected = !nodes[id].down};
	facts.mono_ns += TICK_NS;
	facts.wall_ns += TICK_NS;
	next = kv_scrubber_tick(s, &facts);
	if (!next)
		return;
	buf_reset(&stored);
	kv_scrub_command_encode(&stored, next);
	CHECK_OK(kv_scrub_command_decode(buf_slice(&stored), &c));
	kv_scrubber_applied(s, &c, facts.mono_ns);
	if (c.stop)
		stop(&nodes[c.stop]);
	checks += c.limit > 0;
	counts += c.counts;
	for (uint32_t id = 1; c.limit && id <= status.member_count; id++)
		vote(id, &c);
}

static void run_to_its_end(void)
{
	uint64_t end = facts.mono_ns + 2 * KV_SCRUB_REPAIR_NS;

	do
		tick();
	while (s->record.running && facts.mono_ns < end);
	CHECK_FALSE(s->record.running);
}

static void scrub(void)
{
	kv_scrubber_request(s, s->record.number + 1);
	run_to_its_end();
}

static void check_note(uint32_t node, enum kv_scrub_fault fault, enum kv_scrub_outcome outcome)
{
	const struct kv_scrub_note *n = s->record.notes;

	while (n < s->record.notes + s->record.note_count - 1 && n->node != node)
		n++;
	CHECK_INT_EQ(n->node, node);
	CHECK_INT_EQ(n->fault, fault);
	CHECK_INT_EQ(n->outcome, outcome);
	CHECK_INT_EQ(nodes[node].stops, n->stopped);
}

static void sound_replicas_are_read_once(void)
{
	scrub();
	CHECK_INT_EQ(checks, (RECORDS + RANGE - 1) / RANGE);
	CHECK_U64_EQ(s->record.bytes, RECORDS);
	CHECK_INT_EQ(s->record.note_count, 0);
	CHECK_U64_EQ(s->record.complete_ns, facts.wall_ns);
	kv_scrubber_request(s, 1); /* a late repetition */
	tick();
	CHECK_U64_EQ(s->record.number, 1);
}

static void a_mend_is_noted_and_checked_again(void)
{
	nodes[2].mends = 10;
	scrub();
	check_note(2, KV_SCRUB_UNREADABLE, KV_SCRUB_REPAIRED);
	CHECK_INT_EQ(checks, 10 + (RECORDS + RANGE - 1) / RANGE);
	nodes[2].mends = 1;
	kv_scrubber_request(s, 2);
	tick();
	nodes[2].down = true; /* unlike a whole copy, a mend says nothing about later ranges */
	run_to_its_end();
	check_note(2, KV_SCRUB_ABSENT, KV_SCRUB_LEFT);
}

static void a_dispute_outlasts_new_members(void)
{
	status.level = KV_LEVEL_TALLY_VOTES;
	nodes[2].diverged = 100;
	nodes[3].down = true;
	scrub();
	nodes[3] = (struct model){.successor = 4}; /* with a copy from node 1 */
	for (int i = 0; i < 2; i++) {
		elect();
		scrub();
		check_note(2, KV_SCRUB_DIVERGED, KV_SCRUB_LEFT);
	}
	nodes[2].diverged = 0;
	scrub();
	CHECK_INT_EQ(s->record.note_count, 0);
}

static void a_stored_list_of_witnesses_is_skipped(void)
{
	struct kv_scrub_command c = {.id = {1, 1}, .limit = 1, .counts = true};
	struct buf b = BUF_INIT;

	kv_scrub_command_encode(&b, &c);
	for (uint32_t node = 1; node <= 3; node++)
		enc_u64(&b, node);
	CHECK_OK(kv_scrub_command_decode(buf_slice(&b), &c));
	CHECK_FALSE(c.record.last.known);
	enc_u64(&b, 0);
	enc_u64(&b, 77); /* the bytes of the last scrub */
	enc_u64(&b, 0);	 /* and its notes */
	CHECK_OK(kv_scrub_command_decode(buf_slice(&b), &c));
	CHECK_U64_EQ(c.record.last.bytes, 77);
	buf_release(&b);
}

static void damage_is_stopped_and_checked_again(void)
{
	nodes[2].rotten = 100;
	nodes[3].rotten = 190;
	scrub();
	check_note(2, KV_SCRUB_UNREADABLE, KV_SCRUB_REPAIRED);
	check_note(3, KV_SCRUB_UNREADABLE, KV_SCRUB_REPAIRED);
	CHECK_U64_EQ(s->record.bytes, RECORDS);
	CHECK_INT_EQ(kv_scrub_damaged(&s->record), 0);
}

static void another_tally_is_a_finding(void)
{
	nodes[3].tally = 0;
	scrub();
	CHECK_INT_EQ(s->record.note_count, 0); /* node 3 has not counted yet */
	nodes[3].tally = 8;
	scrub();
	CHECK_INT_EQ(nodes[3].stops, 0);
	CHECK_INT_EQ(s->record.notes[0].fault, KV_SCRUB_DIVERGED);
}

static void short_replicas_outvote_nobody(void)
{
	nodes[1].lost = nodes[2].lost = 100;
	scrub();
	CHECK_INT_EQ(s->record.note_count, 2);
	check_note(1, KV_SCRUB_UNREADABLE, KV_SCRUB_LEFT);
	check_note(2, KV_SCRUB_UNREADABLE, KV_SCRUB_LEFT);
}

static void short_replicas_outvote_nobody_while_they_recount(void)
{
	status.level = KV_LEVEL_TALLY_VOTES;
	nodes[1].tally = nodes[2].tally = 0;
	nodes[1].lost = nodes[2].lost = 100;
	scrub();
	CHECK_INT_EQ(nodes[3].stops, 0);
	check_note(1, KV_SCRUB_UNREADABLE, KV_SCRUB_LEFT);
}

static void a_copy_without_a_tally_is_not_outvoted(void)
{
	nodes[3] = (struct model){.diverged = 100};
	scrub();
	CHECK_INT_EQ(nodes[3].stops, 0);
	check_note(3, KV_SCRUB_DIVERGED, KV_SCRUB_LEFT);
}

static void more_records_prove_nothing(void)
{
	for (uint64_t records = RECORDS + 1; records >= RECORDS - 1; records--) {
		nodes[3] = (struct model){.tally = 8, .records = records, .untrusted = true};
		checks = counts = 0;
		scrub();
		CHECK_INT_EQ(nodes[3].stops, 0);
		check_note(3, KV_SCRUB_DIVERGED, KV_SCRUB_LEFT);
		CHECK_INT_EQ(counts, 1); /* not one for each range */
		CHECK_INT_EQ(checks, 1 + (RECORDS + RANGE - 1) / RANGE);
	}
}

static void a_kept_copy_and_its_clone_outvote_nobody(void)
{
	status.level = KV_LEVEL_TALLY_VOTES;
	nodes[3] = (struct model){.tally = 8, .records = RECORDS, .untrusted = true};
	scrub();
	nodes[1].successor = 4; /* with a copy from node 2 */
	scrub();
	CHECK_INT_EQ(s->record.note_count, 1);
	nodes[1] = nodes[3];
	nodes[1].successor = 5;
	scrub();
	check_note(2, KV_SCRUB_DIVERGED, KV_SCRUB_LEFT);
}

static void one_bad_check_stops_nobody(void)
{
	nodes[2].glitches = 1;
	scrub();
	CHECK_INT_EQ(nodes[2].stops, 0);
	CHECK_INT_EQ(s->record.note_count, 0);
}

static void nobody_stops_without_a_sound_majority(void)
{
	nodes[2].rotten = 100;
	nodes[3].down = true;
	scrub();
	CHECK_INT_EQ(nodes[2].stops, 0);
	check_note(2, KV_SCRUB_UNREADABLE, KV_SCRUB_LEFT);
	check_note(3, KV_SCRUB_ABSENT, KV_SCRUB_LEFT);
	CHECK_U64_EQ(s->record.complete_ns, 0);

	nodes[3].down = false;
	kv_scrubber_request(s, 2);
	tick();
	CHECK_INT_EQ(kv_scrub_damaged(&s->record), 2); /* while the next scrub runs, too */
	run_to_its_end();
	check_note(2, KV_SCRUB_UNREADABLE, KV_SCRUB_REPAIRED);
}

static void known_damage_is_no_part_of_a_sound_majority(void)
{
	nodes[1].rotten = nodes[2].rotten = 10;
	nodes[3].rotten = 150; /* it has the only copy of record 10 */
	scrub();
	for (uint32_t id = 1; id <= 3; id++)
		check_note(id, KV_SCRUB_UNREADABLE, KV_SCRUB_LEFT);
	CHECK_INT_EQ(nodes[3].stops, 0);
}

static void neighbouring_bad_blocks_of_two_replicas_heal_in_turn(void)
{
	nodes[2].rotten = 100;
	nodes[3].rotten = 101;
	scrub();
	check_note(2, KV_SCRUB_UNREADABLE, KV_SCRUB_REPAIRED);
	check_note(3, KV_SCRUB_UNREADABLE, KV_SCRUB_REPAIRED);
	CHECK_TRUE(checks < 100);
}

static void two_of_five_stop_in_turn(void)
{
	status.member_count = 5;
	nodes[2].rotten = nodes[4].rotten = 100;
	scrub();
	check_note(2, KV_SCRUB_UNREADABLE, KV_SCRUB_REPAIRED);
	check_note(4, KV_SCRUB_UNREADABLE, KV_SCRUB_REPAIRED);
}

static void two_that_differ_decide_nothing(void)
{
	nodes[2].diverged = 100;
	nodes[3].down = true;
	scrub();
	check_note(1, KV_SCRUB_DISPUTED, KV_SCRUB_LEFT);
	check_note(2, KV_SCRUB_DISPUTED, KV_SCRUB_LEFT);
}

static void who_misses_a_check_abstains(void)
{
	nodes[3].mute = true;
	scrub();
	CHECK_INT_EQ(nodes[3].stops, 0);
	check_note(3, KV_SCRUB_ABSENT, KV_SCRUB_LEFT);
	CHECK_INT_EQ(kv_scrub_damaged(&s->record), 0);
}

static void a_repair_that_does_not_help_is_not_repeated(void)
{
	nodes[2] = (struct model){.rotten = 100, .incurable = true};
	scrub();
	CHECK_INT_EQ(nodes[2].stops, 1);
	check_note(2, KV_SCRUB_UNREADABLE, KV_SCRUB_LEFT);
}

static void a_repair_may_take_effect_later(void)
{
	nodes[2] = (struct model){.rotten = 100, .incurable = true};
	kv_scrubber_request(s, 1);
	for (uint64_t end = facts.mono_ns + 2 * REPAIR_S * NS_PER_S; facts.mono_ns < end;)
		tick();
	nodes[2].rotten = 0; /* another group's repair has freed the table */
	run_to_its_end();
	check_note(2, KV_SCRUB_UNREADABLE, KV_SCRUB_REPAIRED);
}

static void a_single_replica_reports_and_goes_on(void)
{
	status.member_count = 1;
	nodes[1].rotten = 100;
	scrub();
	CHECK_INT_EQ(nodes[1].stops, 0);
	check_note(1, KV_SCRUB_UNREADABLE, KV_SCRUB_LEFT);
}

static void a_new_leader_goes_on_and_keeps_the_schedule(void)
{
	facts.interval_ns = WEEK_NS;
	tick();
	tick();
	elect();
	run_to_its_end();
	CHECK_U64_EQ(s->record.bytes, RECORDS);
	CHECK_INT_EQ(checks, (RECORDS + RANGE - 1) / RANGE + 1);
	elect();
	facts.wall_ns += WEEK_NS - 2 * TICK_NS;
	tick();
	CHECK_FALSE(s->record.running);
	nodes[3].down = true;
	run_to_its_end();
	CHECK_U64_EQ(s->record.number, 2);
	facts.wall_ns += WEEK_NS / KV_SCRUB_SOONER;
	tick();
	CHECK_U64_EQ(s->record.number, 3);
}

static void the_next_scrub_remembers_all_findings(void)
{
	nodes[1].rotten = nodes[2].rotten = 70;
	nodes[3].down = true;
	for (status.level = KV_LEVEL_SCRUB_RESULTS - 1; status.level <= KV_LEVEL; status.level++) {
		bool remembers = kv_has(status.level, KV_FEATURE_SCRUB_RESULTS);
		uint32_t damaged = 0;

		scrub();
		kv_scrubber_request(s, s->record.number + 1);
		tick();
		elect();
		CHECK_TRUE(s->record.running && s->record.note_count == 0);
		CHECK_INT_EQ(s->record.last.known, remembers);
		CHECK_INT_EQ(s->record.last.note_count, remembers ? 3 : 0);
		for (uint32_t i = 0; i < s->record.last.note_count; i++)
			damaged += kv_scrub_note_is_damage(&s->record.last.notes[i]);
		CHECK_INT_EQ(damaged, remembers ? 2 : 0);
		run_to_its_end();
		CHECK_FALSE(s->record.last.known);
	}
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, sound_replicas_are_read_once),
	CHECK_TEST_WITH(setup, teardown, a_mend_is_noted_and_checked_again),
	CHECK_TEST_WITH(setup, teardown, a_dispute_outlasts_new_members),
	CHECK_TEST(a_stored_list_of_witnesses_is_skipped),
	CHECK_TEST_WITH(setup, teardown, damage_is_stopped_and_checked_again),
	CHECK_TEST_WITH(setup, teardown, another_tally_is_a_finding),
	CHECK_TEST_WITH(setup, teardown, short_replicas_outvote_nobody),
	CHECK_TEST_WITH(setup, teardown, short_replicas_outvote_nobody_while_they_recount),
	CHECK_TEST_WITH(setup, teardown, a_copy_without_a_tally_is_not_outvoted),
	CHECK_TEST_WITH(setup, teardown, more_records_prove_nothing),
	CHECK_TEST_WITH(setup, teardown, a_kept_copy_and_its_clone_outvote_nobody),
	CHECK_TEST_WITH(setup, teardown, one_bad_check_stops_nobody),
	CHECK_TEST_WITH(setup, teardown, nobody_stops_without_a_sound_majority),
	CHECK_TEST_WITH(setup, teardown, known_damage_is_no_part_of_a_sound_majority),
	CHECK_TEST_WITH(setup, teardown, neighbouring_bad_blocks_of_two_replicas_heal_in_turn),
	CHECK_TEST_WITH(setup, teardown, two_of_five_stop_in_turn),
	CHECK_TEST_WITH(setup, teardown, two_that_differ_decide_nothing),
	CHECK_TEST_WITH(setup, teardown, who_misses_a_check_abstains),
	CHECK_TEST_WITH(setup, teardown, a_repair_that_does_not_help_is_not_repeated),
	CHECK_TEST_WITH(setup, teardown, a_repair_may_take_effect_later),
	CHECK_TEST_WITH(setup, teardown, a_single_replica_reports_and_goes_on),
	CHECK_TEST_WITH(setup, teardown, a_new_leader_goes_on_and_keeps_the_schedule),
	CHECK_TEST_WITH(setup, teardown, the_next_scrub_remembers_all_findings),
};
CHECK_MAIN(tests)
