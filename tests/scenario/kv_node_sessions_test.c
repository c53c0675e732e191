/* Sessions in a closed store of real nodes: whose they are, and who ends them. */
#include <stdio.h>

#include "base/err.h"
#include "kv/client/client_internal.h"
#include "kv/node/access/node_sessions.h"
#include "kv/roster/access_call.h"
#include "net/guard.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_fixture.h"

enum { ADMIN, MOUNT, READER, STRAY, PARTIES };

static struct kvf f;
static struct party {
	struct kv_pass pass;
	struct net_badge *badge;
	struct net_guard guard;
	struct kv_transport *transport;
	struct kv_client *client;
} parties[PARTIES];
static struct msg why;

static uint64_t now_ns(void)
{
	return env_mono_ns(loop_env(f.loop));
}

static struct kv_steer_route admin_route(void)
{
	return (struct kv_steer_route){parties[ADMIN].transport, loop_env(f.loop), f.nodes[1].address,
				       now_ns() + KVF_DEADLINE_NS};
}

static struct kv_client *open_client(unsigned who)
{
	struct kv_client_config cfg = {.endpoints = f.nodes[1].address,
				       .transport = parties[who].transport,
				       .env = loop_env(f.loop),
				       .fibers = loop_fibers(f.loop),
				       .timeout_ns = KVF_DEADLINE_NS,
				       .connect_timeout_ns = KVF_DEADLINE_NS,
				       .session = true};
	struct kv_client *c = NULL;

	CHECK_OK(kv_client_open(&cfg, &c, &why));
	return c;
}

static void party_begin(unsigned who, enum kv_role role)
{
	struct net_secret *key = net_secret_random();
	struct party *p = &parties[who];

	p->pass = (struct kv_pass){.state = KV_PASS_VALID, .role = role, .key = net_secret_public(key)};
	snprintf(p->pass.name, sizeof(p->pass.name), "party%u", who);
	p->guard.badge = p->badge = net_badge_new(key, NULL);
	net_secret_free(key);
	CHECK_OK(kv_transport_net_new(f.loop, &p->transport));
	kv_transport_net_guard(p->transport, &p->guard);
	p->client = open_client(who);
}

static bool all_obey(struct kvf *k, void *version)
{
	struct kv_steer_route route = admin_route();
	struct kv_who w;

	for (uint32_t id = 1; id <= k->count; id++)
		if (kv_who_call(&route, k->nodes[id].address, &w, &why) != 0 ||
		    w.roster_version < *(uint64_t *)version)
			return false;
	return true;
}

static void change_access(enum kv_access_op op, struct kv_access with)
{
	struct kv_steer_route route = admin_route();
	struct kv_roster r = {0};

	CHECK_OK(kv_access_call(&route, &(struct kv_access_request){op, with, 0}, &r, &why));
	CHECK_TRUE(kvf_wait(&f, all_obey, &r.version));
	kv_roster_release(&r);
}

/* It adopts the sessions of all parties but STRAY. */
static void close_store(void)
{
	struct kv_steer_route route = admin_route();
	struct net_secret *cluster = net_secret_random();
	struct kv_adopted adopted[PARTIES];
	struct kv_pass passes[PARTIES];
	struct buf papers = BUF_INIT;

	CHECK_OK(kv_steer_call(&route, &(struct kv_steer){.op = KV_STEER_FINISH}, &papers, &why));
	CHECK_TRUE(kvf_wait(&f, all_obey, &(uint64_t){KV_ROSTER_MARKED + 1}));
	for (uint32_t i = 0; i < PARTIES; i++) {
		passes[i] = parties[i].pass;
		adopted[i] = (struct kv_adopted){parties[i].client->id, i};
	}
	for (uint32_t id = 1; id <= f.count; id++)
		CHECK_OK(kv_enrol_call(&route, f.nodes[id].address, cluster, &passes[ADMIN].key, &why));
	change_access(KV_ACCESS_CLOSE, (struct kv_access){.cluster = net_secret_public(cluster),
							  .passes = passes,
							  .pass_count = PARTIES,
							  .adopted = adopted,
							  .adopted_count = STRAY});
	net_secret_free(cluster);
	buf_release(&papers);
}

/* One logged request over both groups of data. A refusal stays one, whatever attempts were lost. */
static int request(unsigned who, uint64_t id, bool writes)
{
	struct txn_part parts[TXN_GROUPS_MAX];
	struct txn_mini m;
	struct txn_result r;
	struct kv_write w = {.c = parties[who].client, .m = &m, .parts = parts, .client = id};
	uint8_t a[64], b[64];
	int err;

	txn_mini_init(&m);
	txn_result_init(&r);
	w.deadline_ns = now_ns() + KVF_DEADLINE_NS;
	w.home = kvf_key(&f, 1, "a", a);
	txn_get(&m, w.home);
	(writes ? txn_delete : txn_get)(&m, kvf_key(&f, 2, "b", b));
	CHECK_OK(kv__split(w.c, &m, w.home, parts, &w.part_count));
	do
		err = kv__write_once(&w, &r);
	while (err == ERR_OUTCOME);
	err = err ? err : r.status;
	txn_parts_release(parts, w.part_count);
	txn_result_release(&r);
	txn_mini_release(&m);
	return err;
}

static int cancel_under_lease(unsigned who, uint64_t id)
{
	struct buf call = BUF_INIT, reply = BUF_INIT;
	struct slice body;
	bool unknown;
	int err;

	kv_leased_encode(&call, &(struct kv_leased){.op = KV_LEASED_EXEC, .client = id});
	tsm_command_cancel(&call, id, 1000, ERR_INTERRUPTED);
	err = kv__call_group(parties[who].client, 1, KV_LEASED, buf_slice(&call),
			     now_ns() + KVF_DEADLINE_NS, &unknown, &reply, &body);
	buf_release(&call);
	buf_release(&reply);
	return err;
}

static bool is_gone(struct kvf *k, void *id)
{
	struct buf key = BUF_INIT;
	struct txn_mini m;
	struct txn_result r;
	bool gone;

	(void)k;
	txn_mini_init(&m);
	txn_result_init(&r);
	kv_session_key(&key, *(uint64_t *)id);
	txn_get(&m, buf_slice(&key));
	gone = txn_exec(kv_client_executor(parties[ADMIN].client), &m, &r) == 0 &&
	       r.reads[0].value.status == ERR_NOT_FOUND;
	txn_result_release(&r);
	txn_mini_release(&m);
	buf_release(&key);
	return gone;
}

static uint64_t id_of(unsigned who)
{
	return kv_client_id(parties[who].client);
}

/* Past the client's own check of the session. */
static int fetch_as(unsigned who, uint64_t claimant)
{
	struct txn_mini m = {.claimant = claimant};
	struct txn_result r;
	int err;

	txn_result_init(&r);
	txn_get(&m, slice_of("\0\1", 2));
	err = kv__exec_as(parties[who].client, &m, 0, now_ns() + KVF_DEADLINE_NS, &r);
	txn_result_release(&r);
	txn_mini_release(&m);
	return err;
}

static void ids_have_owners(void)
{
	uint64_t far = kv_id_make(2 * KV_IDS_AHEAD_MAX, MOUNT + 1);

	CHECK_OK(request(MOUNT, id_of(MOUNT), true));
	CHECK_ERR(fetch_as(STRAY, id_of(STRAY)), ERR_SESSION);
	CHECK_INT_EQ(request(STRAY, id_of(STRAY), true), ERR_SESSION);
	CHECK_OK(kv_client_session_confirm(parties[STRAY].client));
	CHECK_U64_EQ(id_of(STRAY) % KV_ID_PASSES, STRAY + 1);
	CHECK_OK(request(STRAY, id_of(STRAY), true));
	CHECK_INT_EQ(request(STRAY, id_of(MOUNT), true), ERR_ACCESS);
	CHECK_INT_EQ(cancel_under_lease(MOUNT, id_of(STRAY)), ERR_ACCESS);
	CHECK_OK(cancel_under_lease(MOUNT, id_of(MOUNT)));
	CHECK_INT_EQ(request(MOUNT, far, true), ERR_SESSION);
	CHECK_INT_EQ(kv_client_evict(parties[MOUNT].client, id_of(STRAY)), ERR_ACCESS);
	CHECK_OK(request(STRAY, id_of(STRAY), true));
	CHECK_OK(kv_client_evict(parties[ADMIN].client, id_of(STRAY)));
	CHECK_INT_EQ(request(STRAY, id_of(STRAY), true), ERR_SESSION);
}

static void claims_have_owners(void)
{
	struct txn_executor *x = kv_client_executor(parties[READER].client);

	CHECK_ERR(x->claim(x, &(struct txn_claim){.place = 1}), ERR_ACCESS);
	CHECK_ERR(fetch_as(READER, id_of(MOUNT)), ERR_ACCESS);
	CHECK_ERR(fetch_as(MOUNT, id_of(MOUNT)), ERR_STALE);
}

static void readers_are_bounded(void)
{
	struct kv_client *more[KV_READER_SESSIONS_MAX];
	uint64_t first, last, begin = now_ns();

	CHECK_OK(request(READER, id_of(READER), false));
	CHECK_INT_EQ(request(READER, id_of(READER), true), ERR_ACCESS);
	CHECK_INT_EQ(request(READER, kv_id_make(1000, READER + 1), false), ERR_SESSION);
	for (unsigned i = 0; i < KV_READER_SESSIONS_MAX; i++)
		more[i] = open_client(READER);
	kv_client_close(open_client(READER));
	CHECK_TRUE(now_ns() - begin >= 500 * NS_PER_MS); /* it had to wait for its turn */
	first = more[0]->id;
	last = more[KV_READER_SESSIONS_MAX - 1]->id;
	CHECK_TRUE(kvf_wait(&f, is_gone, &last));
	CHECK_FALSE(is_gone(&f, &first));
	kv_client_close(more[0]);
	CHECK_TRUE(kvf_wait(&f, is_gone, &first));
	for (unsigned i = 1; i < KV_READER_SESSIONS_MAX; i++)
		kv_client_close(more[i]);
}

static void a_revoked_pass_loses_its_sessions(void)
{
	struct kv_client *second = open_client(MOUNT);
	uint64_t adopted = id_of(MOUNT), later = second->id, begin;
	struct kv_pass pass = {.number = MOUNT + 1};

	CHECK_OK(fiber_sleep(600 * NS_PER_MS)); /* no look but the revocation's is due for 10 s */
	begin = now_ns();
	change_access(KV_ACCESS_REVOKE, (struct kv_access){.passes = &pass, .pass_count = 1});
	CHECK_TRUE(kvf_wait(&f, is_gone, &adopted) && kvf_wait(&f, is_gone, &later));
	printf("revoked sessions ended after %llu ms\n",
	       (unsigned long long)((now_ns() - begin) / NS_PER_MS));
	CHECK_TRUE(now_ns() - begin < 4 * NS_PER_S);
	kv_client_close(second);
}

static void story(struct kvf *k)
{
	const enum kv_role roles[] = {KV_ROLE_ADMIN, KV_ROLE_MOUNT, KV_ROLE_READER, KV_ROLE_MOUNT};

	CHECK_OK(kvf_init(k, 2, 3));
	for (unsigned i = 0; i < PARTIES; i++)
		party_begin(i, roles[i]);
	close_store();
	ids_have_owners();
	claims_have_owners();
	a_revoked_pass_loses_its_sessions();
	readers_are_bounded();
	for (struct party *p = parties; p < parties + PARTIES; p++) {
		kv_client_close(p->client);
		kv_transport_net_free(p->transport);
		net_badge_free(p->badge);
	}
	for (uint32_t id = 1; id <= k->count; id++)
		CHECK_INT_EQ(kvf_stop(k, id), 0);
}

static void sessions_belong_to_passes(void)
{
	kvf_open(&f, 3, NULL);
	f.stays_open = true;
	kvf_run(&f, story);
	kvf_close(&f);
}

static const struct check_test tests[] = {CHECK_TEST(sessions_belong_to_passes)};

CHECK_MAIN(tests)
