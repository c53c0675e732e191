/* A start raises an older store to the floor, unless a node of an older program runs. */
#include <netinet/in.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/codec.h"
#include "base/err.h"
#include "kv/datadir/datadir.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_guest.h"

static struct kvf f;

/* Writes the file `node` as 0.1.0 did: without a level. */
static void age_directory(uint32_t id)
{
	struct buf b = BUF_INIT;
	struct datadir d;

	CHECK_OK(datadir_inspect(f.nodes[id].dir, &d, NULL));
	enc_u64(&b, d.node);
	enc_u64(&b, d.birth);
	enc_u64(&b, d.created_ns);
	CHECK_OK(datadir_write(&d, DATADIR_NODE, buf_slice(&b), NULL));
	buf_release(&b);
	datadir_close(&d);
}

static uint32_t stored_mark(uint32_t id)
{
	struct datadir d;
	uint32_t level;

	CHECK_OK(datadir_inspect(f.nodes[id].dir, &d, NULL));
	level = d.level;
	datadir_close(&d);
	return level;
}

static bool has_floor(struct kvf *k, void *id)
{
	struct kv_report r = {};
	bool ok = kvf_report(k, *(uint32_t *)id, NS_PER_S, &r) == 0 && r.mark == KV_LEVEL_FLOOR;

	for (uint32_t group = 0; group < r.group_count; group++)
		ok = ok && r.groups[group].level == KV_LEVEL_FLOOR;
	kv_report_release(&r);
	return ok;
}

/* All nodes are down afterwards. */
static void make_store(bool is_old)
{
	uint8_t key[64];

	CHECK_OK(kvf_init(&f, 2, 3));
	CHECK_OK(kvf_put(&f, kvf_key(&f, 1, "k", key), slice_str("kept")));
	kvf_kill_all(&f);
	for (uint32_t id = 1; is_old && id <= f.count; id++)
		age_directory(id);
}

static void majority_story(struct kvf *k)
{
	struct buf value = BUF_INIT;
	uint8_t key[64];

	make_store(true);
	CHECK_OK(kvf_start(k, 1));
	CHECK_OK(kvf_start(k, 2));
	CHECK_TRUE(kvf_wait(k, has_floor, &(uint32_t){1}));
	CHECK_OK(kvf_get(k, kvf_key(k, 1, "k", key), &value));
	CHECK_SLICE_EQ(buf_slice(&value), slice_str("kept"));
	CHECK_OK(kvf_start(k, 3));
	CHECK_TRUE(kvf_wait(k, has_floor, &(uint32_t){3}));
	CHECK_TRUE(kvf_wait_equal(k, 1));
	buf_release(&value);
}

static void new_store_story(struct kvf *k)
{
	make_store(false);
	kvf_start_all(k);
	CHECK_U64_EQ(stored_mark(1), 1);
}

/* ---- a node of another release ---- */

/* It answers as a release of @level does. Version 0.1.0 knows no reports. */
static void answer(int fd, const struct net_frame *call, uint32_t level, const uint8_t *cluster)
{
	bool is_known = call->type == KV_MAP || (call->type == KV_REPORT && level > 1);
	struct buf body = BUF_INIT, envelope = BUF_INIT, frame = BUF_INIT;

	if (call->type == KV_MAP) {
		kv_layout_encode(&body, &f.layout);
	} else if (is_known) {
		enc_u64(&body, level);
		enc_u64(&body, 2);
		enc_bytes(&body, slice_of(cluster, KV_CLUSTER_ID_SIZE));
	}
	kv_envelope_encode(&envelope, is_known ? 0 : ERR_UNSUPPORTED, 0, 0, buf_slice(&body));
	net_frame_encode(&frame, call->type, NET_FLAG_REPLY, call->id, buf_slice(&envelope));
	(void)send(fd, frame.data, frame.len, MSG_NOSIGNAL);
	buf_release(&body);
	buf_release(&envelope);
	buf_release(&frame);
}

/* Each connection gets a process, and each of its frames an answer. */
[[noreturn]] static void serve(int listener, uint32_t level, const uint8_t *cluster)
{
	struct buf in = BUF_INIT;
	struct net_frame call;
	uint8_t bytes[4096];
	ssize_t got;
	long used;
	int fd;

	prctl(PR_SET_PDEATHSIG, SIGKILL);
	while ((fd = accept(listener, NULL, NULL)) >= 0 && fork() != 0)
		close(fd);
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	close(listener);
	while ((got = read(fd, bytes, sizeof(bytes))) > 0) {
		buf_add(&in, bytes, (size_t)got);
		while ((used = net_frame_parse(buf_slice(&in), &call)) > 0) {
			answer(fd, &call, level, cluster);
			buf_consume(&in, (size_t)used);
		}
	}
	_exit(0);
}

/* It takes the address of node 2, and kvf_kill() ends it. */
static void start_other_release(uint32_t level, const uint8_t *cluster)
{
	struct sockaddr_in at;
	socklen_t len = sizeof(at);
	int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

	CHECK_OK(getsockname(f.nodes[2].port_fd, (struct sockaddr *)&at, &len));
	CHECK_OK(setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)));
	CHECK_OK(bind(listener, (struct sockaddr *)&at, len));
	CHECK_OK(listen(listener, 16));
	f.nodes[2].pid = fork();
	if (f.nodes[2].pid == 0)
		serve(listener, level, cluster);
	close(listener);
}

static void older_story(struct kvf *k)
{
	char copy[sizeof(k->nodes[1].dir) + 16];

	make_store(true);
	snprintf(copy, sizeof(copy), "%s/node.copy", k->nodes[1].dir);
	CHECK_OK(unlink(copy)); /* an opening would write it */
	for (uint32_t level = 1; level < KV_LEVEL_FLOOR; level++) {
		start_other_release(level, k->layout.cluster);
		CHECK_ERR(kvf_start(k, 1), ERR_CONDITION);
		CHECK_CONTAINS(k->error.text, "runs paxfs 0.6 or older: stop all nodes first");
		CHECK_U64_EQ(stored_mark(1), 1);
		CHECK_TRUE(access(copy, F_OK) != 0);
		kvf_kill(k, 2);
	}
	start_other_release(KV_LEVEL_FLOOR, k->layout.cluster);
	CHECK_OK(kvf_start(k, 1));
	CHECK_U64_EQ(stored_mark(1), KV_LEVEL_FLOOR);
}

static void damaged_story(struct kvf *k)
{
	static const char *const names[] = {DATADIR_CLUSTER, DATADIR_NODE};
	char path[sizeof(k->nodes[1].dir) + 16];
	struct stat st;

	make_store(true);
	start_other_release(KV_LEVEL_FLOOR - 2, k->layout.cluster);
	for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
		snprintf(path, sizeof(path), "%s/%s", k->nodes[1].dir, names[i]);
		CHECK_OK(truncate(path, 0));
		CHECK_ERR(kvf_start(k, 1), ERR_CONDITION);
		CHECK_OK(stat(path, &st));
		CHECK_INT_EQ(st.st_size, 0); /* an opening would restore it */
	}
	kvf_kill(k, 2);
	CHECK_OK(kvf_start(k, 1));
	CHECK_U64_EQ(stored_mark(1), KV_LEVEL_FLOOR);
}

static void stranger_story(struct kvf *k)
{
	static const uint8_t other_cluster[KV_CLUSTER_ID_SIZE] = {7};

	make_store(true);
	start_other_release(KV_LEVEL_FLOOR - 2, other_cluster);
	CHECK_OK(kvf_start(k, 1));
}

static void join_story(struct kvf *k)
{
	make_store(true);
	start_other_release(KV_LEVEL_FLOOR - 2, k->layout.cluster);
	k->cfg.join = k->nodes[2].address;
	k->count = 4;
	k->nodes[4] = (struct kvf_node){.id = 4, .port_fd = -1};
	snprintf(k->nodes[4].dir, sizeof(k->nodes[4].dir), "%s/n4", k->root);
	CHECK_OK(kvf_start(k, 4));
	CHECK_TRUE(kvf_wait_logged(k, 4, "runs paxfs 0.6 or older: stop all nodes first"));
}

static void tell(void (*story)(struct kvf *k))
{
	kvf_open(&f, 3, NULL);
	f.stays_open = true;
	kvf_run(&f, story);
	kvf_close(&f);
}

static void a_majority_raises_an_old_store(void)
{
	tell(majority_story);
}

static void a_store_that_is_being_created_stays(void)
{
	tell(new_store_story);
}

static void an_older_node_stops_the_start(void)
{
	tell(older_story);
}

static void an_older_node_stops_a_start_with_damaged_files(void)
{
	tell(damaged_story);
}

static void an_older_node_of_another_store_does_not(void)
{
	tell(stranger_story);
}

static void an_older_node_stops_a_join(void)
{
	tell(join_story);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_majority_raises_an_old_store),
	CHECK_TEST(a_store_that_is_being_created_stays),
	CHECK_TEST(an_older_node_stops_the_start),
	CHECK_TEST(an_older_node_stops_a_start_with_damaged_files),
	CHECK_TEST(an_older_node_of_another_store_does_not),
	CHECK_TEST(an_older_node_stops_a_join),
};

CHECK_MAIN(tests)
