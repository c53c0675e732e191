/* Real nodes take the steps of kv/roster/rotation.h in orders that two admins or a crash cause. */
#include "base/err.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_guest.h"

#define NODES 3u

struct run {
	struct kv_rotation q;
	struct net_secret *secret;
};

static struct run first, second;
static struct guest admin;
static uint32_t last_number;

static int step(struct run *r, enum kv_rotation_step what, uint32_t id)
{
	struct kv_steer_route route = guest_route(&admin, id);
	const struct net_secret *secret = what == KV_ROTATE_PREPARE ? r->secret : NULL;
	struct kv_rotation_state state;
	int err;

	r->q.step = what;
	r->q.cluster = net_secret_public(what == KV_ROTATE_BEGIN ? admin.f->cluster : r->secret);
	if (what == KV_ROTATE_BEGIN || what == KV_ROTATE_COMMIT)
		return kv_rotate_steer(&route, &r->q, NULL);
	do
		err = kv_rotate_call(&route, route.endpoints, &r->q, secret, &state, NULL);
	while ((err == ERR_BUSY || err == ERR_CLOSED) && fiber_sleep(10 * NS_PER_MS) == 0);
	if (!err)
		r->q.keys[id - 1] = state.key;
	return err;
}

static void prepare_all(struct run *r)
{
	r->q.number = ++last_number;
	r->q.node_count = NODES;
	CHECK_OK(step(r, KV_ROTATE_BEGIN, 1));
	for (uint32_t id = 1; id <= NODES; id++)
		CHECK_OK(step(r, KV_ROTATE_PREPARE, id));
}

static bool opens(const struct net_secret *signer, uint32_t id)
{
	struct guest g;
	int role;

	guest_open(&g, admin.f, signer);
	role = guest_role(&g, id);
	guest_close(&g);
	return role == KV_ROLE_NODE;
}

static void begin_story(struct kvf *f)
{
	struct kv_pass pass = {.role = KV_ROLE_ADMIN, .name = "admin"};

	CHECK_OK(kvf_create(f, NODES));
	guest_open(&admin, f, NULL);
	pass.key = admin.key;
	CHECK_OK(kvf_access(f, KV_ACCESS_GRANT, &pass));
	last_number = pass.number;
	prepare_all(&first);
}

static void rivals_story(struct kvf *f)
{
	begin_story(f);
	kvf_kill(f, 1);
	kvf_start_all(f);
	second.q.number = first.q.number;
	CHECK_ERR(step(&second, KV_ROTATE_PREPARE, 1), ERR_CONDITION);
	prepare_all(&second);
	CHECK_FALSE(net_public_same(&first.q.keys[0], &second.q.keys[0]));
	CHECK_ERR(step(&first, KV_ROTATE_PREPARE, 1), ERR_CONDITION);
	CHECK_ERR(step(&first, KV_ROTATE_COMMIT, 1), ERR_CONDITION);
	if (check_failures())
		return;
	CHECK_OK(step(&second, KV_ROTATE_COMMIT, 1));
	CHECK_OK(step(&second, KV_ROTATE_CONFIRM, 1));
	first.q.number = second.q.number;
	CHECK_ERR(step(&first, KV_ROTATE_PREPARE, 1), ERR_CONDITION);
	CHECK_FALSE(opens(first.secret, 1));
	CHECK_TRUE(opens(second.secret, 1));
}

static void laggard_story(struct kvf *f)
{
	struct net_secret *secret = NULL;
	struct kv_steer_route route;

	begin_story(f);
	route = kvf_route(f);
	CHECK_OK(kv_secret_call(&route, route.endpoints, &secret, NULL));
	CHECK_TRUE(secret && memcmp(secret, f->cluster, sizeof(*secret)) == 0);
	net_secret_free(secret);
	CHECK_TRUE(opens(f->cluster, 3));
	CHECK_FALSE(opens(first.secret, 3));

	second.q = first.q;
	second.q.keys[1] = second.q.keys[2] = (struct net_public){0};
	CHECK_ERR(step(&second, KV_ROTATE_COMMIT, 1), ERR_CONDITION); /* no majority */
	kvf_kill(f, 3);
	CHECK_OK(step(&first, KV_ROTATE_COMMIT, 1));
	kvf_kill_all(f);
	kvf_start_all(f);
	for (uint32_t id = 1; id <= NODES; id++) {
		CHECK_OK(step(&first, KV_ROTATE_CONFIRM, id));
		CHECK_FALSE(opens(f->cluster, id));
		CHECK_TRUE(opens(first.secret, id));
	}
}

static void tell(void (*story)(struct kvf *f))
{
	struct kvf f;

	first.secret = net_secret_random();
	second.secret = net_secret_random();
	kvf_open(&f, NODES, NULL);
	kvf_run(&f, story);
	guest_close(&admin);
	kvf_close(&f);
	net_secret_free(first.secret);
	net_secret_free(second.secret);
}

static void only_the_last_run_can_commit(void)
{
	tell(rivals_story);
}

static void a_node_that_misses_the_switch_catches_up(void)
{
	tell(laggard_story);
}

static const struct check_test tests[] = {
	CHECK_TEST(only_the_last_run_can_commit),
	CHECK_TEST(a_node_that_misses_the_switch_catches_up),
};
CHECK_MAIN(tests)
