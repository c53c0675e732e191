/* A mirror between two real stores dies at each of its calls. Plain reads of the standby's latest
 * step must then give one moment of a model of the source. */
#include "admin/mirror/mirror.h"
#include "base/bytes.h"
#include "base/err.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_guest.h"

#define KINDS	 "BDFGISXZLHMQ" /* Z is a kind of the future */
#define OF_SITE	 "LHMQ"
#define SLOTS	 (5u * 12u)
#define KEY_SIZE (TXN_KEY_HEAD + 4u)

struct moment {
	uint8_t value[SLOTS]; /* 0: the key is absent */
};

enum mishap { NOTHING, NEXT_IS_DROPPED, ALL_IS_DROPPED, UNDO, MISHAPS };

static struct kvf sites[2];
static struct kv_transport *net;
static struct kv_client *source, *standby;
static struct moment now;
static uint64_t calls_left, dice = 1;
static void (*story)(void);
static struct msg why;

static uint32_t draw(uint32_t below)
{
	dice = dice * 6364136223846793005u + 1442695040888963407u;
	return (uint32_t)(dice >> 33) % below;
}

/* ---- the model ---- */

static uint8_t kind_of(uint32_t slot)
{
	return KINDS[slot % strlen(KINDS)];
}

static struct slice key_of(uint32_t slot, uint8_t key[KEY_SIZE])
{
	be16_put(key, slot * (TXN_PLACES - 1) / (SLOTS - 1));
	be16_put(key + 2, be16_get(key));
	key[KEY_KIND_AT] = kind_of(slot);
	return slice_of(key, KEY_SIZE);
}
#define KEY(slot) key_of(slot, (uint8_t[KEY_SIZE]){0})

static struct slice value_of(uint8_t value)
{
	static const size_t sizes[] = {0, 9, KV_CHANGE_VALUE_MAX, KV_CHANGE_VALUE_MAX + 1, BLOCK_SIZE};
	static uint8_t bytes[BLOCK_SIZE];

	return slice_of(memset(bytes, value, sizeof(bytes)), sizes[value % 5]);
}

static void write_changes(struct kv_client *c, const struct moment *old, const struct moment *new)
{
	struct txn_result r;
	struct txn_mini m;

	txn_mini_init(&m);
	txn_result_init(&r);
	for (uint32_t i = 0; i < SLOTS; i++) {
		if (new->value[i] != old->value[i] && new->value[i])
			txn_put(&m, KEY(i), value_of(new->value[i]));
		else if (new->value[i] != old->value[i])
			txn_delete(&m, KEY(i));
	}
	CHECK_OK(txn_exec(kv_client_executor(c), &m, &r));
	txn_result_release(&r);
	txn_mini_release(&m);
}

static struct moment change_source(void) /* returns the moment before */
{
	struct moment old = now;

	for (uint32_t i = 0; i < SLOTS; i++)
		if (draw(3) > 0)
			now.value[i] = draw(2) ? 0 : 1 + draw(255);
	write_changes(source, &old, &now);
	return old;
}

static struct kv_site record(void)
{
	struct kv_site s = {0};

	CHECK_OK(kv_site_get(standby, &s, &why));
	return s;
}

static bool latest_is(const struct moment *x)
{
	struct kv_pinned latest;
	struct txn_result r;
	struct txn_mini m;
	bool same = true;

	txn_mini_init(&m);
	txn_result_init(&r);
	kv_pinned_init(&latest, standby, record().latest_id);
	for (uint32_t i = 0; i < SLOTS; i++)
		txn_get(&m, KEY(i));
	CHECK_OK(txn_exec(&latest.executor, &m, &r));
	for (uint32_t i = 0; i < r.read_count; i++) {
		const struct txn_value *v = &r.reads[i].value;

		if (!x->value[i] || strchr(OF_SITE, kind_of(i)))
			same &= v->status == ERR_NOT_FOUND;
		else
			same &= v->status == 0 && slice_eq(v->value, value_of(x->value[i]));
	}
	txn_result_release(&r);
	txn_mini_release(&m);
	return same;
}

/* ---- a program that dies ---- */

/* The last call has its effect, but nobody hears the answer. */
static int mortal_call(struct kv_transport *t, const char *address, uint8_t type,
		       const struct slice *parts, unsigned count, uint64_t deadline_ns,
		       struct buf *reply)
{
	int err;

	(void)t;
	if (calls_left == 0)
		return ERR_INTERRUPTED;
	calls_left--;
	err = net->call(net, address, type, parts, count, deadline_ns, reply);
	return calls_left ? err : ERR_INTERRUPTED;
}

static struct kv_client_config config_of(const struct kvf *site, struct kv_transport *t)
{
	return (struct kv_client_config){.endpoints = site->nodes[1].address,
					 .transport = t,
					 .env = fiber_env(),
					 .fibers = fiber_sched_self(),
					 .timeout_ns = KVF_DEADLINE_NS};
}

static struct mirror new_mirror(void)
{
	return (struct mirror){.config = config_of(&sites[1], net), .source = source};
}

static bool step_dies_after(uint64_t calls)
{
	struct kv_transport mortal = {.call = mortal_call};
	struct kv_client_config from = config_of(&sites[0], &mortal);
	struct mirror mi = {.config = config_of(&sites[1], &mortal)};
	bool died;
	int err;

	calls_left = UINT64_MAX;
	CHECK_OK(kv_client_open(&from, &mi.source, &why));
	CHECK_OK(mirror_connect(&mi, &why));
	calls_left = calls;
	err = mirror_step(&mi, &why);
	died = calls_left == 0;
	if (err && !died)
		CHECK_FAIL("%s", why.text);
	mirror_close(&mi);
	kv_client_close(mi.source);
	return died;
}

static struct mirror_outcome catch_up(void)
{
	struct mirror mi = new_mirror();

	do {
		if (mirror_step(&mi, &why) != 0) {
			CHECK_FAIL("%s", why.text);
			break;
		}
	} while (mi.step.resumed);
	mirror_close(&mi);
	CHECK_TRUE(latest_is(&now));
	return mi.step;
}

static uint32_t snapshots_of_source(void)
{
	struct kv_snaps all = {0};
	uint32_t ready = 0;

	CHECK_OK(kv_snaps_list(source, &all, &why));
	for (uint32_t i = 0; i < all.count; i++)
		ready += all.items[i].state == KV_SNAP_READY;
	kv_snaps_release(&all);
	return ready;
}

static void suffer(enum mishap what)
{
	struct mirror mi = new_mirror();
	struct kv_follow self = {.base = record().base};

	memcpy(self.store, sites[1].layout.cluster, sizeof(self.store));
	if (what == ALL_IS_DROPPED)
		self.base.source_id = 0;
	if (what == NEXT_IS_DROPPED || what == ALL_IS_DROPPED)
		CHECK_OK(kv_follower_report(source, &self, &why));
	if (what == UNDO) {
		CHECK_OK(mirror_take_over(&mi, &why));
		CHECK_OK(mirror_undo(&mi, &why));
		mirror_close(&mi);
	}
}

/* ---- stories ---- */

static void die_at_each_call(void)
{
	uint32_t halves[MISHAPS] = {0};
	bool died = true;

	(void)change_source();
	CHECK_FALSE(catch_up().compared);
	for (uint32_t calls = 1; died; calls++) {
		struct moment first = change_source(), second;
		enum mishap what = calls % MISHAPS;

		died = step_dies_after(calls);
		CHECK_TRUE(latest_is(&now) || (died && latest_is(&first)));
		halves[what] += record().phase == MIRROR_COPYING;
		second = change_source();
		suffer(what);
		(void)step_dies_after(1 + draw(2 * calls));
		CHECK_TRUE(latest_is(&first) || latest_is(&second) || latest_is(&now));
		CHECK_TRUE(snapshots_of_source() <= 2);
		CHECK_TRUE(!catch_up().compared || what == ALL_IS_DROPPED);
		CHECK_INT_EQ(snapshots_of_source(), 1);
	}
	for (uint32_t i = 0; i < MISHAPS; i++)
		CHECK_TRUE(halves[i] > 0);
}

static struct mirror_verify verify(void)
{
	struct mirror_verify v = {.source = source, .standby = standby};

	CHECK_OK(mirror_verify(&v, &why));
	return v;
}

static void find_and_mend_differences(void)
{
	const struct moment bad = {{[0] = 9, [2] = 1, [4] = 2}};
	struct mirror mi = new_mirror();

	now = (struct moment){{[0] = 4, [1] = 1, [4] = 2, [SLOTS - 1] = 1}};
	write_changes(source, &(struct moment){{0}}, &now);
	(void)catch_up();
	CHECK_U64_EQ(verify().keys, 3);
	CHECK_U64_EQ(verify().wrong + verify().surplus, 0);

	CHECK_OK(mirror_take_over(&mi, &why));
	write_changes(mi.standby, &now, &bad);
	CHECK_OK(mirror_step(&mi, &why));
	CHECK_U64_EQ(verify().wrong, 2);
	CHECK_U64_EQ(verify().surplus, 1);

	CHECK_OK(mirror_repair(&mi, &why));
	CHECK_U64_EQ(mi.step.copied.puts, 2);
	CHECK_U64_EQ(mi.step.copied.deletes, 1);
	CHECK_U64_EQ(KV_CLUSTER_NUMBER(mi.site.latest_id), 1);
	CHECK_TRUE(latest_is(&now));
	mirror_close(&mi);
}

static void take_turns(void)
{
	struct mirror first = new_mirror(), second = new_mirror();

	CHECK_OK(mirror_step(&first, &why));
	CHECK_OK(mirror_step(&second, &why));
	CHECK_ERR(mirror_step(&first, &why), ERR_LOCKED);
	mirror_fail(&first, &why);
	CHECK_STR_EQ(record().error, "");
	CHECK_OK(mirror_step(&second, &why));
	mirror_close(&second);
	CHECK_OK(mirror_step(&first, &why));
	mirror_close(&first);
}

/* ---- two stores ---- */

static void init_site(struct kvf *f)
{
	const uint8_t cluster[KV_CLUSTER_ID_SIZE] = {'a' + (f - sites)};
	struct kv_layout_node node = {.id = 1};
	struct buf body = BUF_INIT;

	memcpy(node.address, f->nodes[1].address, sizeof(f->nodes[1].address));
	CHECK_OK(kv_layout_make(&f->layout, cluster, &node, 1, f == sites ? 2 : 3, 1, &why));
	f->has_layout = true;
	kv_layout_encode(&body, &f->layout);
	CHECK_OK(kvf_call(f, 1, KV_INIT, buf_slice(&body), KVF_DEADLINE_NS, NULL, NULL));
	CHECK_OK(kvf_steer(f, &(struct kv_steer){KV_STEER_FINISH, .number = KV_LEVEL}));
	buf_release(&body);
}

static void tell_story(struct kvf *f)
{
	struct kv_client_config cfg;

	CHECK_OK(kv_transport_net_new(f->loop, &net));
	cfg = config_of(&sites[0], net);
	CHECK_OK(kv_client_open(&cfg, &source, &why));
	cfg = config_of(&sites[1], net);
	CHECK_OK(kv_client_open(&cfg, &standby, &why));
	CHECK_OK(kv_site_make_standby(standby, &why));
	story();
	kv_client_close(source);
	kv_client_close(standby);
	kv_transport_net_free(net);
}

static void with_two_stores(void (*fn)(void))
{
	story = fn;
	now = (struct moment){{0}};
	for (struct kvf *f = sites; f < sites + 2; f++) {
		kvf_open(f, 1, NULL);
		kvf_run(f, init_site);
	}
	kvf_run(&sites[0], tell_story);
	kvf_close(&sites[0]);
	kvf_close(&sites[1]);
}

static void no_death_shows_half_a_step(void)
{
	with_two_stores(die_at_each_call);
}

static void a_repair_sends_only_what_differs(void)
{
	with_two_stores(find_and_mend_differences);
}

static void a_replaced_program_waits_for_its_successor(void)
{
	with_two_stores(take_turns);
}

static const struct check_test tests[] = {
	CHECK_TEST(no_death_shows_half_a_step),
	CHECK_TEST(a_repair_sends_only_what_differs),
	CHECK_TEST(a_replaced_program_waits_for_its_successor),
};
CHECK_MAIN(tests)
