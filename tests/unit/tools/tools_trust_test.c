/* Whom a client with a keyring believes: rules 8 and 9 of docs/internals/access.md. */
#include <stdlib.h>
#include <unistd.h>

#include "base/err.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_fixture.h"
#include "tests/lib/net_fixture.h"
#include "tools/keys/keyring.h"

#define HERE	 "127.0.0.1:1"
#define THERE	 "127.0.0.1:2"
#define OWNER	 4002u
#define SQUATTER 4003u

static const struct net_public cluster = {{1}}, another = {{2}};
static struct keyring *k;
static char dir[32];

static void aim(const char *endpoints)
{
	keyring_close(k);
	CHECK_OK(keyring_open("", &k, NULL));
	CHECK_OK(keyring_aim(k, endpoints, endpoints, NULL));
}

static void setup(void)
{
	strcpy(dir, "/tmp/paxfs-trust.XXXXXX");
	setenv("PAXFS_KEY_DIR", mkdtemp(dir), 1);
	k = NULL;
	aim(HERE);
}

static void teardown(void)
{
	keyring_close(k);
	kvf_remove(dir);
}

static bool believes_layout(uint8_t id, struct kv_layout_node node)
{
	struct buf b = BUF_INIT;
	struct kv_layout l;
	bool believed;

	CHECK_OK(kv_layout_make(&l, (uint8_t[KV_CLUSTER_ID_SIZE]){id}, &node, 1, 1, 1, NULL));
	kv_layout_encode(&b, &l);
	believed = kv__trust_layout(&k->trust, buf_slice(&b));
	kv_layout_release(&l);
	buf_release(&b);
	return believed;
}

static void pin(void)
{
	kv__trust_pin(&k->trust, &(struct net_who){.signer = cluster});
	CHECK_TRUE(believes_layout(1, (struct kv_layout_node){1, HERE}));
}

static bool accepts(enum kv_approach how, uint32_t uid, const struct net_public *signer)
{
	struct net_who who = {.proof = signer ? NET_PROOF_TLS : NET_PROOF_UNIX, .uid = uid};

	if (signer)
		who.signer = *signer;
	return kv__trust_accepts(&k->trust, how, &who, HERE);
}

static void a_pin_ends_plaintext(void)
{
	pin();
	aim(HERE);
	CHECK_INT_EQ(kv__trust_approach(&k->trust), KV_APPROACH_PINNED);
	CHECK_FALSE(accepts(KV_APPROACH_PLAIN, 0, NULL));
	CHECK_FALSE(accepts(KV_APPROACH_PINNED, 0, &another));
	CHECK_TRUE(accepts(KV_APPROACH_PINNED, 0, &cluster));
	aim(THERE);
	CHECK_INT_EQ(kv__trust_approach(&k->trust), KV_APPROACH_PROBE);
	CHECK_FALSE(accepts(KV_APPROACH_PROBE, 0, &another));
	CHECK_FALSE(believes_layout(1, (struct kv_layout_node){1, THERE}));
	CHECK_INT_EQ(kv__trust_approach(&k->trust), KV_APPROACH_PINNED);
}

static void hearsay_changes_no_pin(void)
{
	pin();
	aim(THERE);
	CHECK_TRUE(believes_layout(2, (struct kv_layout_node){1, "127.0.0.1:3"}));
	kv__trust_pin(&k->trust, &(struct net_who){.signer = cluster});
	aim(HERE);
	CHECK_INT_EQ(k->pins.v[0].of.cluster[0], 1);
	CHECK_STR_EQ(k->pins.v[0].addresses, HERE "," THERE);
}

static void a_pin_follows_a_rotation_and_never_returns(void)
{
	const struct net_who one = {NET_PROOF_TLS, .signer = cluster};
	const struct net_who both = {NET_PROOF_TLS, .signer = cluster, .next_signer = another};
	const struct kv_who before = {.cluster = cluster}, after = {.cluster = another};

	pin();
	CHECK_FALSE(kv__trust_follow(&k->trust, &one, &after));
	CHECK_FALSE(kv__trust_follow(&k->trust, &both, &before));
	CHECK_TRUE(kv__trust_follow(&k->trust, &both, &after));
	CHECK_FALSE(kv__trust_follow(&k->trust, &both, &before));
	aim(HERE);
	CHECK_OK(keyring_expect(k, &cluster, NULL)); /* as an old token asks */
	CHECK_INT_EQ(k->pins.count, 1);
	CHECK_FALSE(kv__trust_allows(&k->trust, KV_APPROACH_PINNED, &one));
	CHECK_TRUE(kv__trust_allows(&k->trust, KV_APPROACH_PINNED, &both));
}

static void a_new_secret_goes_to_one_key(void)
{
	struct net_who who = {NET_PROOF_TLS, .key = {{7}}, .signer = cluster};

	pin();
	k->trust.only_key = who.key;
	k->trust.or_signer = another;
	CHECK_TRUE(kv__trust_allows(&k->trust, KV_APPROACH_PINNED, &who));
	who.key.bytes[0]++;
	CHECK_FALSE(kv__trust_allows(&k->trust, KV_APPROACH_PINNED, &who));
	who.next_signer = another;
	CHECK_TRUE(kv__trust_allows(&k->trust, KV_APPROACH_PINNED, &who));
}

static void a_squatter_is_refused(void)
{
	keyring_note_local("/data", HERE, OWNER);
	aim(HERE);
	CHECK_TRUE(accepts(KV_APPROACH_PLAIN, OWNER, NULL));
	CHECK_FALSE(accepts(KV_APPROACH_PLAIN, SQUATTER, NULL));
	CHECK_FALSE(kv__trust_accepts(&k->trust, KV_APPROACH_PLAIN, &(struct net_who){0}, HERE));
	CHECK_FALSE(accepts(KV_APPROACH_TRIAL, SQUATTER, &cluster));
	pin();
	CHECK_TRUE(accepts(KV_APPROACH_PINNED, OWNER, &cluster));
	CHECK_FALSE(accepts(KV_APPROACH_PINNED, SQUATTER, &cluster));
	keyring_trust_user(k, KV_NO_UID);
	CHECK_FALSE(accepts(KV_APPROACH_PINNED, KV_NO_UID, &cluster));
}

static void an_own_node_is_a_witness(void)
{
	struct net_who who = {.proof = NET_PROOF_UNIX, .uid = SQUATTER};
	char witness[ADDRESS_SIZE_MAX];
	const char *rest = fix.address;

	net_fix_setup();
	CHECK_TRUE(kv__trust_next_witness(&k->trust, &who, &rest, witness));
	net_fix_teardown();
	who.uid = geteuid();
	kv__trust_greeted(&k->trust, &who, &(struct kv_who){.door = KV_DOOR_LOCAL, .owner = OWNER});
	CHECK_TRUE(accepts(KV_APPROACH_PLAIN, OWNER, NULL));
	CHECK_FALSE(accepts(KV_APPROACH_PLAIN, SQUATTER, NULL));
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, a_pin_ends_plaintext),
	CHECK_TEST_WITH(setup, teardown, hearsay_changes_no_pin),
	CHECK_TEST_WITH(setup, teardown, a_pin_follows_a_rotation_and_never_returns),
	CHECK_TEST_WITH(setup, teardown, a_new_secret_goes_to_one_key),
	CHECK_TEST_WITH(setup, teardown, a_squatter_is_refused),
	CHECK_TEST_WITH(setup, teardown, an_own_node_is_a_witness),
};
CHECK_MAIN(tests)
