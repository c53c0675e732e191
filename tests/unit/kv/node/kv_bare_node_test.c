/* Rules of a node, without its disk, threads and network. All its groups share one replica. */
#include <string.h>

#include "base/err.h"
#include "base/logger.h"
#include "kv/engine/engine_mend.h"
#include "kv/engine/engine_tally.h"
#include "kv/node/node_internal.h"
#include "kv/node/transfer/transfer_internal.h"
#include "kv/replica/replica_internal.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_replica_fixture.h"
#include "tests/lib/wal_fault.h"
#include "tests/lib/wal_fixture.h"
#include "tests/lib/wrap.h"

#define WALL_NS (1000000 * NS_PER_S)
#define GROUPS	3u

static struct krf f;
static struct kv_node node;
static struct kv_replica *replica;
static struct node_group groups[GROUPS];
static struct node_peer frozen = {.id = 2, .up = true}, source = {.id = 3, .up = true};

static uint64_t read_clock(UNUSED struct env *env)
{
	return f.now_ns;
}

static void setup(void)
{
	static struct env env = {.mono_ns = read_clock};
	static struct node_peer *peers[] = {&frozen, &source};
	static struct node_group *list[GROUPS];
	static struct kv_roster_group listed[GROUPS];

	logger_set_level(LOG_ERROR_);
	krf_open(&f, 1);
	replica = f.members[krf_elect(&f)].replica;
	replica->user = groups;
	memset(&node, 0, sizeof(node));
	node.env = &env;
	node.cfg.id = 1;
	node.dir.level = KV_LEVEL;
	node.engine = f.members[1].engine;
	node.clock = (struct node_clock){.known = 1, .low_ns = INT64_MIN, .high_ns = INT64_MAX};
	node.peers = (struct node_peers){.list = peers, .count = 2};
	node.list = list;
	node.roster.groups = listed;
	node.group_count = node.roster.group_count = GROUPS;
	for (uint32_t i = 0; i < GROUPS; i++) {
		groups[i] = (struct node_group){
			.node = &node, .id = i, .replica = replica, .apply = f.members[1].apply};
		node.groups[i] = list[i] = &groups[i];
		listed[i].members = (struct kv_members){3, {1, 2, 3}};
	}
}

static void teardown(void)
{
	replica->user = &f.members[1];
	krf_close(&f);
}

/* ---- sessions ---- */

static void note_request(uint64_t session)
{
	struct buf b = BUF_INIT;

	tsm_command_await(&b, &(struct tsm_large){.client = session, .sequence = 1});
	kv__close_note(&node, &(struct kv_caller){.type = KV_EXEC}, buf_slice(&b));
	buf_release(&b);
}

static bool close_is_eviction(uint64_t session)
{
	struct kv_caller c = {.type = KV_ADMIN};
	struct buf b = BUF_INIT;

	tsm_command_close(&b, session);
	kv__close_note(&node, &c, buf_slice(&b));
	buf_release(&b);
	return c.closes == session;
}

static void a_late_request_does_not_hide_an_eviction(void)
{
	static struct node_conn conn;

	HASH_ADD(hh, node.conns, id, sizeof(conn.id), &conn);
	note_request(8);
	note_request(7);
	CHECK_TRUE(close_is_eviction(7));
	CHECK_FALSE(close_is_eviction(8));
	HASH_CLEAR(hh, node.conns);
}

/* ---- the clock of a store that is ahead ---- */

/* Applies @stamp, and returns how far beyond it a mount may stamp its changes. */
static uint64_t margin_after(uint64_t stamp, uint64_t mono_ns)
{
	struct kv_time t = {mono_ns, WALL_NS + mono_ns};

	kv__clock_applied(groups, stamp, mono_ns);
	return kv__clock_read(&node, replica, 1, &t).floor_max - stamp;
}

static void a_restarted_leader_gives_mounts_their_margin(void)
{
	CHECK_U64_EQ(margin_after(WALL_NS + KV_CLOCK_FAR_NS + 1, 0), KV_CLOCK_FAR_NS);
}

static void a_mount_at_full_speed_keeps_its_margin(void)
{
	for (uint64_t now = 0; now < 3 * KV_CLOCK_FAR_NS; now += KV_CLOCK_FAR_NS / 2)
		CHECK_U64_EQ(margin_after(WALL_NS + 100 * NS_PER_S + now, now), KV_CLOCK_FAR_NS);
}

/* ---- state transfers ---- */

/* Groups 0 and 1 call node 2, which is frozen. Group 2 could fetch from node 3. */
static void an_unanswered_fetch_gives_way_to_another_group(void)
{
	static struct snapshot_fetch fetches[2];

	for (uint32_t i = 0; i < 2; i++) {
		fetches[i] = (struct snapshot_fetch){.group = &groups[i], .from = frozen.id};
		groups[i].transfer.fetch = &fetches[i];
	}
	fetches[1].unanswered = true;
	krf_pass(&f, 5 * NS_PER_S);
	kv__fetch_start(&node, &groups[2], source.id);
	CHECK_FALSE(fetches[0].canceled);
	CHECK_INT_EQ(fetches[1].canceled, FETCH_GAVE_WAY);
}

static struct msg asked;

WRAP(bool, engine_has_tally, UNUSED struct engine_group *g)
{
	return true;
}

WRAP(int, kv__await_run, struct kv_job *job)
{
	kv_job_free(job);
	return 0;
}

WRAP(int, kv__transfer_run, struct snapshot_fetch *fetch, UNUSED const struct transfer_kind *kind)
{
	msg_add(&asked, "%u", fetch->from);
	fetch->verdict = KV_SOURCE_ONLY_WHOLE;
	return ERR_UNSUPPORTED;
}

static const char *sources_asked(uint32_t silent)
{
	struct snapshot_fetch fetch = {.group = groups, .from = source.id};
	int err;

	asked = (struct msg){""};
	groups->transfer.silent = silent;
	CHECK_INT_EQ(kv__patch_fetch(&fetch, &err), PATCH_TAKE_WHOLE);
	return asked.text;
}

static void a_silent_node_is_not_asked_for_a_patch_again(void)
{
	CHECK_STR_EQ(sources_asked(0), "32");
	CHECK_STR_EQ(sources_asked(frozen.id), "3");
}

/* ---- space ---- */

WRAP(void, engine_space, UNUSED struct engine *e, struct engine_space *out)
{
	*out = (struct engine_space){.total = 1ull << 40, .free = 1ull << 40};
}

static void a_refusal_as_a_former_member_exhausts_nobody(void)
{
	struct wal_fault *disk = wal_fault_new(1);
	struct wal_fixture log;

	wal_fixture_init(&log, wal_fault_device(disk), 1);
	CHECK_OK(wal_fixture_open(&log));
	node.wal = log.wal;
	node.online = true;
	node.group_count = 1;
	node.space.segment = log.cfg.segment_size;
	node.cfg.log_bytes = node.space.budget = log.cfg.size_max;
	replica->starved_ns = f.now_ns;
	CHECK_TRUE(kv__space_look(&node, 0)->exhausted);
	groups->space.left_ns = f.now_ns;
	CHECK_FALSE(kv__space_look(&node, 0)->exhausted);
	wal_fixture_release(&log);
	wal_fault_free(disk);
}

/* ---- greetings ---- */

static unsigned frames_sent;

WRAP(int, net_send, UNUSED struct net_conn *c, UNUSED uint8_t type, UNUSED uint16_t flags,
     UNUSED uint64_t id, UNUSED const struct slice *parts, UNUSED unsigned count)
{
	frames_sent++;
	return 0;
}

/* An answer ends the caller's backoff, although the node may yet refuse it. */
static void a_closed_node_answers_only_an_outdated_introduction(void)
{
	struct node_conn conn = {0};

	node.gate.stance.door = KV_DOOR_CLOSED;
	kv__gate_tell(&node, &conn, (struct slice){0});
	CHECK_U64_EQ(frames_sent, 0);
	node.roster.version++;
	kv__gate_tell(&node, &conn, (struct slice){0});
	CHECK_U64_EQ(frames_sent, 1);
}

/* ---- damaged tables ---- */

static unsigned purges;
static bool may_be_kept;

WRAP(void, engine_purge_damage, UNUSED struct engine *e)
{
	purges++;
}

WRAP(bool, kv__copies_may_be_kept, UNUSED const struct kv_node *n)
{
	return may_be_kept;
}

static void restart_nothing(UNUSED void *ctx)
{
}

static bool asks_for_purge(void)
{
	purges = 0;
	kv__rebuild_purge(&node);
	return purges > 0;
}

static void only_a_node_that_can_rebuild_purges_damage(void)
{
	CHECK_TRUE(!asks_for_purge());
	node.cfg.restart = restart_nothing;
	CHECK_TRUE(asks_for_purge());
	may_be_kept = true;
	CHECK_TRUE(!asks_for_purge());
	may_be_kept = false;
	node.roster.groups[2].members.count = 1;
	CHECK_TRUE(!asks_for_purge());
	node.roster.groups[2].members.count = 3;
	frozen.up = false;
	CHECK_TRUE(!asks_for_purge());
	frozen.up = true;
	node.fenced = true;
	CHECK_TRUE(!asks_for_purge());
	node.fenced = false;
	CHECK_TRUE(asks_for_purge());
	kv_replica_damaged(replica, "test", &(struct kv_time){.mono_ns = f.now_ns});
	CHECK_TRUE(!asks_for_purge());
}

/* ---- moves of shards ---- */

static bool unconfirmed;

WRAP(bool, kv__copy_is_unconfirmed, UNUSED const struct node_group *g)
{
	return unconfirmed;
}

WRAP(void, kv__chore_start, UNUSED struct kv_node *n, UNUSED struct node_chore *k,
     UNUSED void (*fn)(struct kv_node *n, struct kv_client *c))
{
}

static void an_unconfirmed_leader_undoes_its_move(void)
{
	static struct kv_shard_move move = {.id = 5, .to = 16, .source = 1, .target = 2};
	struct kv_mover *m = &groups[1].mover.run;

	node.roster.moves = &move;
	node.roster.move_count = 1;
	kv__movers_tend(&node);
	CHECK_INT_EQ(m->wish(m), KV_MOVER_GO_ON);
	unconfirmed = true;
	CHECK_INT_EQ(m->wish(m), KV_MOVER_UNDO);
	node.roster.groups[1].members.count = 1; /* it has nobody to compare with */
	CHECK_INT_EQ(m->wish(m), KV_MOVER_GO_ON);
}

#define T(name) CHECK_TEST_WITH(setup, teardown, name)

static const struct check_test tests[] = {
	T(a_late_request_does_not_hide_an_eviction),
	T(a_restarted_leader_gives_mounts_their_margin),
	T(a_mount_at_full_speed_keeps_its_margin),
	T(an_unanswered_fetch_gives_way_to_another_group),
	T(a_silent_node_is_not_asked_for_a_patch_again),
	T(a_refusal_as_a_former_member_exhausts_nobody),
	T(a_closed_node_answers_only_an_outdated_introduction),
	T(only_a_node_that_can_rebuild_purges_damage),
	T(an_unconfirmed_leader_undoes_its_move),
};

CHECK_MAIN(tests)
