/* Real nodes join, leave and move, while a client that knew only the first ones counts in two groups. */
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/err.h"
#include "kv/node/node_wire.h"
#include "kv/node/transfer/snapshot_wire.h"
#include "kv/roster/steer.h"
#include "net/frame.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_guest.h"

#define GROUPS 2u

static struct kvf f;
static struct kv_roster roster;
static struct msg refusal;
static struct {
	struct kv_client *client;
	uint64_t count;
	bool stop, stopped;
} writer;

/* ---- the writer ---- */

static void count_on(void *arg)
{
	static const uint8_t zero[8];
	uint8_t key[64];

	(void)arg;
	for (; !writer.stop; writer.count++) {
		struct txn_mini m;
		struct txn_result r;

		txn_mini_init(&m);
		txn_result_init(&r);
		for (uint32_t g = 1; g <= GROUPS; g++) {
			if (writer.count == 0)
				txn_put(&m, kvf_key(&f, g, "n", key), slice_of(zero, sizeof(zero)));
			else
				txn_add(&m, kvf_key(&f, g, "n", key),
					(struct txn_field){.width = 8}, 1, true);
		}
		CHECK_OK(txn_exec(kv_client_executor(writer.client), &m, &r));
		CHECK_TRUE(r.numbers[0] == writer.count && r.numbers[1] == writer.count);
		txn_result_release(&r);
		txn_mini_release(&m);
		(void)fiber_sleep(10 * NS_PER_MS);
	}
	writer.stopped = true;
}

static bool has_counted(struct kvf *k, void *ctx)
{
	(void)k;
	writer.stop |= writer.count > *(uint64_t *)ctx + 1;
	return writer.stopped;
}

/* ---- the operator ---- */

static int steer(uint32_t via, struct kv_steer q)
{
	struct env *env = loop_env(f.loop);
	struct kv_steer_route route = {f.transport, env, f.nodes[via].address,
				       env_mono_ns(env) + KVF_DEADLINE_NS};
	struct buf papers = BUF_INIT;
	int err = kv_steer_call(&route, &q, &papers, &refusal);

	buf_release(&papers);
	return err;
}

static bool read_roster(uint32_t from)
{
	struct buf reply = BUF_INIT;
	struct kv_papers p;
	bool ok;

	kv_roster_release(&roster);
	ok = kvf_call(&f, from, KV_PAPERS, (struct slice){0}, NS_PER_S, &reply, NULL) == 0 &&
	     kv_papers_decode(buf_slice(&reply), &p) == 0 && kv_roster_decode(p.roster, &roster) == 0;
	buf_release(&reply);
	return ok;
}

static bool all_rest_on(struct kvf *k, void *ctx)
{
	const struct kv_members *m = ctx;
	bool ok = read_roster(m->ids[0]);

	(void)k;
	for (uint32_t g = 0; ok && g <= GROUPS; g++)
		ok = roster.groups[g].move == KV_MOVE_STEADY &&
		     kv_members_same(&roster.groups[g].members, m);
	return ok;
}

static bool is_empty(struct kvf *k, void *ctx)
{
	struct kv_report r = {0};
	bool ok = kvf_report(k, *(uint32_t *)ctx, NS_PER_S, &r) == 0;

	for (uint32_t g = 0; g < r.group_count; g++)
		ok = ok && r.groups[g].holds == KV_HOLDS_NOTHING;
	kv_report_release(&r);
	return ok;
}

static bool is_listed(struct kvf *k, void *ctx)
{
	const struct kvf_node *n = ctx;
	const struct kv_roster_node *listed = read_roster(n->id) ? kv_roster_node(&roster, n->id) : NULL;

	(void)k;
	return listed && strcmp(listed->address, n->address) == 0;
}

/* An upgrade may end before that. Until then, a node that restarts refuses another address. */
static bool has_saved_a_roster(struct kvf *k, void *id)
{
	struct kv_report r = {0};
	bool ok = kvf_report(k, *(uint32_t *)id, NS_PER_S, &r) == 0 &&
		  r.roster_saved > KV_ROSTER_MARKED;

	kv_report_release(&r);
	return ok;
}

static void join(uint32_t id, uint32_t via)
{
	char dir[sizeof(f.nodes[id].dir)] = "";

	f.count = id;
	f.nodes[id].id = id;
	snprintf(dir, sizeof(dir), "%s/n%u", f.root, id);
	memcpy(f.nodes[id].dir, dir, sizeof(dir));
	f.cfg.join = f.nodes[via].address;
	CHECK_OK(kvf_start(&f, id));
	f.cfg.join = NULL;
	CHECK_TRUE(kvf_wait(&f, is_listed, &f.nodes[id]));
}

static void move_all(struct kv_members to)
{
	for (uint32_t g = 0; g <= GROUPS; g++)
		CHECK_OK(steer(to.ids[0],
			       (struct kv_steer){KV_STEER_MEMBERS, .group = g, .members = to}));
	CHECK_TRUE(kvf_wait(&f, all_rest_on, &to));
}

static void begin_at(uint32_t level)
{
	struct kv_client_config cfg = {.endpoints = f.nodes[1].address,
				       .transport = f.transport,
				       .env = loop_env(f.loop),
				       .fibers = loop_fibers(f.loop),
				       .timeout_ns = KVF_DEADLINE_NS,
				       .session = true};

	memset(&writer, 0, sizeof(writer));
	CHECK_OK(kvf_init(&f, GROUPS, f.count));
	CHECK_OK(kv_client_open(&cfg, &writer.client, NULL));
	CHECK_OK(fiber_start(cfg.fibers, count_on, NULL));
	CHECK_ERR(steer(1, (struct kv_steer){.op = KV_STEER_BALANCE}), ERR_CONDITION);
	CHECK_OK(steer(1, (struct kv_steer){KV_STEER_FINISH, .number = level}));
	CHECK_OK(steer(1, (struct kv_steer){.op = KV_STEER_BALANCE}));
	for (uint32_t id = 1; id <= f.count; id++)
		CHECK_TRUE(kvf_wait(&f, has_saved_a_roster, &id));
}

static void begin(void)
{
	begin_at(KV_LEVEL);
}

static void end(void)
{
	uint64_t count = writer.count;

	CHECK_TRUE(kvf_wait(&f, has_counted, &count));
	kv_client_close(writer.client);
	kv_roster_release(&roster);
}

/* ---- stories ---- */

static void grow_story(struct kvf *k)
{
	begin();
	CHECK_ERR(steer(1, (struct kv_steer){KV_STEER_DRAIN, .node = 1}), ERR_CONDITION);
	join(2, 1);
	join(3, 2);
	CHECK_TRUE(kvf_wait(k, all_rest_on, &(struct kv_members){3, {1, 2, 3}}));
	join(4, 3);
	CHECK_ERR(steer(4, (struct kv_steer){KV_STEER_FORGET, .node = 1}), ERR_CONDITION);
	CHECK_OK(steer(4, (struct kv_steer){KV_STEER_DRAIN, .node = 1}));
	CHECK_TRUE(kvf_wait(k, is_empty, &(uint32_t){1}));
	CHECK_OK(steer(4, (struct kv_steer){KV_STEER_FORGET, .node = 1}));
	kvf_kill(k, 1);
	kvf_kill(k, 2);
	end();
}

static void return_story(struct kvf *k)
{
	begin();
	join(4, 1);
	move_all((struct kv_members){1, {4}});
	CHECK_TRUE(kvf_wait(k, is_empty, &(uint32_t){1}));
	kvf_kill_all(k);
	kvf_start_all(k);
	move_all((struct kv_members){3, {1, 2, 3}});
	kvf_kill(k, 4);
	kvf_kill(k, 3);
	end();
}

static void dead_story(struct kvf *k)
{
	begin();
	join(4, 1);
	kvf_kill(k, 2);
	CHECK_TRUE(kvf_wait(k, all_rest_on, &(struct kv_members){3, {1, 3, 4}}));
	CHECK_OK(kvf_start(k, 2));
	CHECK_TRUE(kvf_wait(k, is_empty, &(uint32_t){2}));
	end();
}

static void address_story(struct kvf *k)
{
	begin();
	for (uint32_t id = 2; id <= 3; id++) {
		kvf_kill(k, id);
		snprintf(k->nodes[id].address, sizeof(k->nodes[id].address), "127.0.0.%u:0", id);
	}
	for (uint32_t id = 2; id <= 3; id++) {
		CHECK_OK(kvf_start(k, id));
		CHECK_TRUE(kvf_wait(k, is_listed, &k->nodes[id]));
	}
	move_all((struct kv_members){1, {3}});
	end();
}

static bool has_refused_the_twin(struct kvf *k, void *ctx)
{
	char line[MSG_SIZE];
	bool found = false;
	FILE *log;

	snprintf(line, sizeof(line), "%s.log", k->nodes[*(uint32_t *)ctx].dir);
	log = fopen(line, "re");
	if (!log)
		return false;
	while (!found && fgets(line, sizeof(line), log))
		found = strstr(line, "another process runs as that node") != NULL;
	fclose(log);
	return found;
}

/* Nodes 2 and 3 share no group, so they never hear of each other. */
static void twin_story(struct kvf *k)
{
	struct kvf_node original, copy = {.id = 3, .address = "127.0.0.3:0"};

	begin();
	move_all((struct kv_members){1, {1}});
	original = k->nodes[3];
	snprintf(copy.dir, sizeof(copy.dir), "%s/copy", k->root);
	kvf_signal(k, 3, SIGSTOP);
	kvf_copy(original.dir, copy.dir);
	kvf_signal(k, 3, SIGCONT);
	k->nodes[3] = copy;
	CHECK_OK(kvf_start(k, 3));
	CHECK_TRUE(kvf_wait(k, has_refused_the_twin, &(uint32_t){2}));
	kvf_kill(k, 3);
	k->nodes[3] = original;
	CHECK_TRUE(is_listed(k, &original));
	end();
}

/* Directories and epochs of the nodes 1 to f.count. */
static bool all_have_level(struct kvf *k, void *ctx)
{
	uint32_t level = *(uint32_t *)ctx;
	bool ok = true;

	for (uint32_t id = 1; ok && id <= k->count; id++) {
		struct kv_report r = {0};

		ok = kvf_report(k, id, NS_PER_S, &r) == 0 && r.mark == level;
		for (uint32_t g = 0; g < r.group_count; g++)
			ok = ok && (r.groups[g].holds != KV_HOLDS_STATE || r.groups[g].level == level);
		kv_report_release(&r);
	}
	return ok;
}

/* Greets node 1 as node 4, and asks for a chunk of a transfer that does not exist. */
static int fetch_with(uint32_t mark)
{
	const struct kv_roster_node *self = kv_roster_node(&roster, 4);
	struct kv_hello h = {.from = 4, .to = 1, .birth = self->birth, .mark = mark};
	struct buf body = BUF_INIT, frames = BUF_INIT;
	int fd = kvf_socket(&f, 1, false, geteuid()), err;
	struct kv_envelope e;

	enc_str(&body, self->address);
	net_frame_encode(&frames, KV_NODE_INTRO, 0, 0, buf_slice(&body));
	buf_reset(&body);
	memcpy(h.cluster, roster.cluster, sizeof(h.cluster));
	kv_hello_encode(&body, &h);
	net_frame_encode(&frames, KV_NODE_HELLO, 0, 0, buf_slice(&body));
	CHECK_INT_EQ(write(fd, frames.data, frames.len), frames.len);
	buf_reset(&body);
	kv_snapshot_request_encode(&body, &(struct kv_snapshot_request){1, .transfer = 7, .chunk = 1});
	err = kvf_socket_call(fd, KV_SNAPSHOT, buf_slice(&body), &frames);
	if (!err && (err = kv_envelope_decode(buf_slice(&frames), &e)) == 0)
		err = e.err;
	buf_release(&body);
	buf_release(&frames);
	close(fd);
	return err;
}

static void level_story(struct kvf *k)
{
	struct kv_steer old = {KV_STEER_JOIN, .number = KV_LEVEL_FLOOR, .birth = 7,
			       .address = "127.0.0.1:1"};

	begin_at(KV_LEVEL_FLOOR);
	join(4, 1);
	move_all((struct kv_members){3, {1, 2, 4}});
	CHECK_TRUE(kvf_wait(k, all_have_level, &(uint32_t){KV_LEVEL_FLOOR}));
	CHECK_ERR(steer(1, (struct kv_steer){KV_STEER_FINISH, .number = KV_LEVEL + 1}), ERR_CONDITION);
	CHECK_OK(steer(1, (struct kv_steer){KV_STEER_FINISH, .number = KV_LEVEL}));
	CHECK_TRUE(kvf_wait(k, all_have_level, &(uint32_t){KV_LEVEL}));
	CHECK_TRUE(read_roster(1) && roster.level == KV_LEVEL_ROSTER);
	CHECK_ERR(steer(1, old), ERR_IDENTITY);
	CHECK_CONTAINS(refusal.text, "this paxfs is too old");
	join(5, 4);
	CHECK_TRUE(kvf_wait(k, all_have_level, &(uint32_t){KV_LEVEL}));
	kvf_kill(k, 4);
	CHECK_ERR(fetch_with(KV_LEVEL_FLOOR), ERR_UNSUPPORTED);
	CHECK_ERR(fetch_with(KV_LEVEL), ERR_NOT_FOUND);
	CHECK_ERR(fetch_with(KV_LEVEL + 1), ERR_CLOSED);
	end();
}

static void tell(unsigned nodes, void (*story)(struct kvf *k))
{
	struct kv_node_config cfg;

	kv_node_config_default(&cfg);
	if (story == dead_story)
		cfg.dead_after_ns = NS_PER_S;
	kvf_open(&f, nodes, &cfg);
	f.stays_open = true;
	kvf_run(&f, story);
	kvf_close(&f);
}

static void one_node_grows_to_three_and_leaves(void)
{
	tell(1, grow_story);
}

static void groups_leave_all_their_nodes_and_return(void)
{
	tell(3, return_story);
}

static void a_dead_node_is_replaced_and_empties_itself(void)
{
	tell(3, dead_story);
}

static void nodes_start_at_other_addresses(void)
{
	tell(3, address_story);
}

static void a_copy_of_a_running_node_is_refused(void)
{
	tell(3, twin_story);
}

static void the_level_rises_only_on_request(void)
{
	tell(3, level_story);
}

static const struct check_test tests[] = {
	CHECK_TEST(one_node_grows_to_three_and_leaves),
	CHECK_TEST(groups_leave_all_their_nodes_and_return),
	CHECK_TEST(a_dead_node_is_replaced_and_empties_itself),
	CHECK_TEST(nodes_start_at_other_addresses),
	CHECK_TEST(a_copy_of_a_running_node_is_refused),
	CHECK_TEST(the_level_rises_only_on_request),
};

CHECK_MAIN(tests)
