/* Groups are born while real nodes run, stop and lose files. */
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/err.h"
#include "net/frame.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_guest.h"

static struct kvf f;

/* ---- the operator ---- */

struct wish { /* of one node about one group */
	uint32_t node, group;
	enum kv_holding holds;
	uint64_t applied; /* at least */
};

static bool is_met(struct kvf *k, void *ctx)
{
	const struct wish *w = ctx;
	struct kv_report r = {0};
	bool ok = kvf_report(k, w->node, NS_PER_S, &r) == 0 && w->group < r.group_count &&
		  r.groups[w->group].holds == w->holds && r.groups[w->group].applied >= w->applied;

	kv_report_release(&r);
	return ok;
}

static void await_state(uint32_t node, uint32_t group)
{
	CHECK_TRUE(kvf_wait(&f, is_met, &(struct wish){node, group, KV_HOLDS_STATE, 1}));
}

static void await_nothing(uint32_t node, uint32_t group)
{
	CHECK_TRUE(kvf_wait(&f, is_met, &(struct wish){node, group, KV_HOLDS_NOTHING, 0}));
}

static int add_up_to(uint32_t last)
{
	return kvf_steer(&f, &(struct kv_steer){KV_STEER_GROUPS, .number = last});
}

static bool is_granted(struct kvf *k, void *ctx)
{
	return kvf_steer(k, ctx) == 0;
}

static void place(uint32_t group, struct kv_members to)
{
	struct kv_steer q = {KV_STEER_MEMBERS, .group = group, .members = to};

	CHECK_TRUE(kvf_wait(&f, is_granted, &q));
}

static void join(uint32_t id)
{
	char dir[sizeof(f.nodes[id].dir)] = "";

	f.count = f.nodes[id].id = id;
	snprintf(dir, sizeof(dir), "%s/n%u", f.root, id);
	memcpy(f.nodes[id].dir, dir, sizeof(dir));
	f.cfg.join = f.nodes[1].address;
	CHECK_OK(kvf_start(&f, id));
	f.cfg.join = NULL;
}

static void begin(void)
{
	CHECK_OK(kvf_create(&f, f.count));
	CHECK_OK(kvf_steer(&f, &(struct kv_steer){.op = KV_STEER_BALANCE}));
}

static const char *file_of(uint32_t node, const char *name)
{
	static char paths[2][256];
	static unsigned turn;
	char *path = paths[turn++ % 2];

	snprintf(path, sizeof(paths[0]), "%s%s", f.nodes[node].dir, name);
	return path;
}

/* ---- stories ---- */

static void birth_story(struct kvf *k)
{
	k->stays_open = true;
	CHECK_OK(kvf_init(k, 1, 3));
	CHECK_OK(kvf_steer(k, &(struct kv_steer){KV_STEER_FINISH, .number = KV_LEVEL}));
	CHECK_OK(kvf_steer(k, &(struct kv_steer){.op = KV_STEER_BALANCE}));
	CHECK_ERR(add_up_to(GROUPS_MAX), ERR_CONDITION);

	kvf_kill(k, 3);
	CHECK_OK(add_up_to(3));
	CHECK_OK(add_up_to(3));
	join(4);
	await_nothing(4, 3);
	place(3, (struct kv_members){3, {1, 2, 4}});
	await_state(4, 3); /* it has written the file `installed` */
	CHECK_OK(kvf_start(k, 3));
	await_state(3, 2);
	await_nothing(3, 3);

	CHECK_OK(add_up_to(4));
	await_state(4, 4);
	kvf_kill_all(k);
	kvf_start_all(k);
	for (uint32_t group = 2; group <= 4; group++)
		CHECK_TRUE(kvf_leader(k, group) != 0);
}

/* Node 3 cannot write the roster. */
static void unsaved_story(struct kvf *k)
{
	struct buf request = BUF_INIT, reply = BUF_INIT;
	struct kv_report r = {0};

	begin();
	while (mkdir(file_of(3, "/roster.tmp"), 0700) != 0)
		kvf_remove(file_of(3, "/roster.tmp")); /* the seal */
	CHECK_OK(add_up_to(2));
	await_state(1, 2);
	await_state(2, 2);
	CHECK_TRUE(kvf_wait_logged(k, 3, "cannot write"));
	CHECK_OK(kvf_report(k, 3, NS_PER_S, &r));
	CHECK_INT_EQ(r.group_count, 2);
	kv_group_request_head(&request, 2, 0);
	CHECK_ERR(kvf_call(k, 3, KV_READ_STALE, buf_slice(&request), NS_PER_S, &reply, NULL),
		  ERR_NO_GROUP);

	place(1, (struct kv_members){1, {3}}); /* the controller hears it all the same */
	await_nothing(1, 1);
	kvf_remove(file_of(3, "/roster.tmp"));
	await_state(3, 2);
	kv_report_release(&r);
	buf_release(&request);
	buf_release(&reply);
}

/* Node 3 votes only in the new group, so only that one can tell. */
static void old_copy_story(struct kvf *k)
{
	begin();
	place(1, (struct kv_members){1, {1}});
	place(0, (struct kv_members){1, {1}});
	await_nothing(3, 0);
	await_nothing(3, 1);
	CHECK_INT_EQ(kvf_stop(k, 3), 0);
	kvf_copy(file_of(3, ""), file_of(3, ".old"));
	CHECK_OK(kvf_start(k, 3));
	CHECK_OK(add_up_to(2));
	await_state(3, 2);
	kvf_kill(k, 2);
	place(2, (struct kv_members){1, {1}}); /* it takes the vote of node 3 */
	await_nothing(3, 2);
	kvf_kill(k, 3);

	kvf_remove(file_of(3, "/roster.copy"));
	kvf_copy(file_of(3, ".old/roster"), file_of(3, "/roster"));
	CHECK_ERR(kvf_start(k, 3), ERR_AMNESIA);

	kvf_remove(file_of(3, ""));
	kvf_copy(file_of(3, ".old"), file_of(3, ""));
	kvf_remove(file_of(3, "/roster.tmp"));
	CHECK_OK(mkdir(file_of(3, "/roster.tmp"), 0700)); /* the greeting comes before the group */
	CHECK_OK(kvf_start(k, 3));
	CHECK_TRUE(kvf_wait_logged(k, 3, "has seen newer data of group 2"));
}

static uint64_t commit_of(uint32_t group)
{
	struct kv_report r = {0};
	uint64_t commit = kvf_report(&f, 1, NS_PER_S, &r) == 0 ? kv_report_group(&r, group)->commit : 0;

	kv_report_release(&r);
	return commit;
}

/* As a client does that knows only the groups of `init`. */
static int close_in_meta(uint64_t id)
{
	struct buf command = BUF_INIT, request = BUF_INIT, reply = BUF_INIT;
	int err;

	tsm_command_close(&command, id);
	kv_group_request_head(&request, 0, command.len);
	buf_add_slice(&request, buf_slice(&command));
	err = kvf_call(&f, 1, KV_ADMIN, buf_slice(&request), KVF_DEADLINE_NS, &reply, NULL);
	buf_release(&command);
	buf_release(&request);
	buf_release(&reply);
	return err;
}

static bool is_closed(struct kvf *k, void *id)
{
	(void)k;
	return close_in_meta(*(uint64_t *)id) == 0;
}

/* A comparison of tallies takes a slot, too, so one try may fail. */
static bool closes_in_meta_alone(struct kvf *k, void *ctx)
{
	struct kv_client_config cfg = {.endpoints = k->nodes[1].address,
				       .transport = k->transport,
				       .env = loop_env(k->loop),
				       .fibers = loop_fibers(k->loop),
				       .timeout_ns = KVF_DEADLINE_NS,
				       .session = true};
	uint64_t commit = commit_of(2);
	struct kv_client *c = NULL;
	bool alone;

	(void)ctx;
	CHECK_OK(kv_client_open(&cfg, &c, NULL));
	CHECK_OK(close_in_meta(kv_client_id(c)));
	alone = commit > 0 && commit_of(2) == commit;
	kv_client_close(c);
	return alone;
}

static void close_story(struct kvf *k)
{
	uint64_t other = 1000, commit;

	k->stays_open = true;
	begin();
	CHECK_OK(add_up_to(2));
	join(2);
	await_state(1, 2);
	CHECK_TRUE(kvf_wait(k, closes_in_meta_alone, NULL));
	commit = commit_of(2);
	CHECK_TRUE(kvf_wait(k, is_closed, &other));
	CHECK_TRUE(commit_of(2) > commit);

	place(2, (struct kv_members){1, {2}});
	await_nothing(1, 2);
	kvf_kill(k, 2);
	other++;
	for (uint32_t i = 0; i < 20; i++)
		CHECK_ERR(close_in_meta(other), ERR_BUSY);
	CHECK_OK(kvf_start(k, 2));
	CHECK_TRUE(kvf_wait(k, is_closed, &other));
}

/* Gives node 1 a newer roster without its last group. */
static void offer_fewer(struct kv_roster r)
{
	struct buf body = BUF_INIT, frames = BUF_INIT;
	int fd = kvf_socket(&f, 1, false, geteuid());
	struct kv_report report = {0};

	r.version += 100;
	r.group_count--;
	enc_str(&body, f.nodes[1].address);
	kv_roster_encode(&body, &r);
	net_frame_encode(&frames, KV_NODE_INTRO, 0, 0, buf_slice(&body));
	CHECK_INT_EQ(write(fd, frames.data, frames.len), frames.len);
	CHECK_OK(kvf_socket_call(fd, KV_IDENTITY, (struct slice){0}, &frames));
	CHECK_OK(kvf_report(&f, 1, NS_PER_S, &report));
	CHECK_TRUE(report.roster_version < r.version);
	kv_report_release(&report);
	buf_release(&body);
	buf_release(&frames);
	close(fd);
}

static void papers_story(struct kvf *k)
{
	struct kv_roster whole = {0};
	struct buf reply = BUF_INIT;
	struct kv_papers p = {0};

	k->stays_open = true;
	begin();
	CHECK_OK(add_up_to(3));
	CHECK_OK(kvf_call(k, 1, KV_PAPERS, (struct slice){0}, KVF_DEADLINE_NS, &reply, NULL));
	CHECK_OK(kv_papers_decode(buf_slice(&reply), &p));
	CHECK_OK(kv_roster_decode(p.roster, &whole));
	CHECK_TRUE(whole.reshaped && kv_roster_count_shards(&whole, 3) == 0);
	offer_fewer(whole);
	kv_roster_release(&whole);
	buf_release(&reply);
}

static void tell(unsigned nodes, void (*story)(struct kvf *f))
{
	kvf_open(&f, nodes, NULL);
	kvf_run(&f, story);
	kvf_close(&f);
}

static void groups_are_born_while_a_founder_is_down(void)
{
	tell(3, birth_story);
}

static void a_node_votes_only_once_the_roster_is_on_disk(void)
{
	tell(3, unsaved_story);
}

static void a_directory_older_than_a_group_does_not_vote(void)
{
	tell(3, old_copy_story);
}

static void meta_confirms_a_close_after_the_born_groups(void)
{
	tell(1, close_story);
}

static void groups_never_end(void)
{
	tell(1, papers_story);
}

static const struct check_test tests[] = {
	CHECK_TEST(groups_are_born_while_a_founder_is_down),
	CHECK_TEST(a_node_votes_only_once_the_roster_is_on_disk),
	CHECK_TEST(a_directory_older_than_a_group_does_not_vote),
	CHECK_TEST(meta_confirms_a_close_after_the_born_groups),
	CHECK_TEST(groups_never_end),
};

CHECK_MAIN(tests)
