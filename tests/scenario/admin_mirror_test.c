/* A mirror between two real stores dies at each of its calls. Plain reads of the standby's latest
 * step must then give one moment of a model of the source. */
#include <stdio.h>

#include "admin/mirror/mirror_switch.h"
#include "base/bytes.h"
#include "base/err.h"
#include "base/fiber_cond.h"
#include "kv/catalog/snap_internal.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_guest.h"
#include "tests/lib/sample.h"

#define KINDS	 "BDFGISXZLHMQ" /* Z is a kind of the future */
#define OF_SITE	 "LHMQ"
#define SLOTS	 (5u * 12u)
#define KEY_SIZE (TXN_KEY_HEAD + 4u)

struct moment {
	uint8_t value[SLOTS]; /* 0: the key is absent */
};

enum mishap { NOTHING, NEXT_IS_DROPPED, UNDO, BASE_IS_DROPPED, ALL_IS_DROPPED, MISHAPS };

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

static bool is_sample(void)
{
	return sample_of(2) < 2;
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

static void drop_base(void)
{
	struct kv_snap base = {0};

	CHECK_OK(kv_snap_find_id(source, record().base.source_id, &base, &why));
	CHECK_OK(kv_snap_drop_forced(source, base.name, &why));
}

static void suffer(enum mishap what)
{
	struct mirror mi = new_mirror();
	struct kv_follow self = {.base = record().base};

	memcpy(self.store, sites[1].layout.cluster, sizeof(self.store));
	if (what == NEXT_IS_DROPPED || what == ALL_IS_DROPPED ||
	    (what == BASE_IS_DROPPED && !record().next.source_id))
		CHECK_OK(kv_follower_report(source, &self, &why));
	if (what >= BASE_IS_DROPPED)
		drop_base();
	if (what == UNDO) {
		CHECK_OK(mirror_take_over(&mi, &why));
		CHECK_OK(mirror_undo(&mi, &why));
		mirror_close(&mi);
	}
}

/* ---- stories ---- */

static void die_at_each_call(void)
{
	const uint32_t stride = is_sample() ? 3 * MISHAPS + 1 : 1;
	uint32_t halves[MISHAPS] = {0};
	bool died = true;

	(void)change_source();
	CHECK_FALSE(catch_up().compared);
	for (uint32_t calls = 1; died; calls += stride) {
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
		CHECK_TRUE(!catch_up().compared || what >= BASE_IS_DROPPED);
		CHECK_INT_EQ(snapshots_of_source(), 1);
	}
	for (uint32_t i = 0; i < MISHAPS; i++)
		CHECK_TRUE(halves[i] > 0 || is_sample());
}

static struct mirror_verify verify(void)
{
	struct mirror_verify v = {.source = source, .standby = standby};

	CHECK_OK(mirror_verify(&v, &why));
	return v;
}

static void find_and_mend_differences(void)
{
	const struct moment good = {{[0] = 4, [1] = 1, [4] = 2, [SLOTS - 1] = 1}};
	const struct moment bad = {{[0] = 9, [2] = 1, [4] = 2}};
	struct mirror mi = new_mirror();

	now = good;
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

/* A key that is written again counts as changed, even with the same value. */
static bool undo_copies(struct mirror *mi)
{
	bool changed = false;

	CHECK_OK(mirror_abandon(mi, &why));
	CHECK_OK(mirror_undo(mi, &why));
	CHECK_U64_EQ(mi->step.undone.puts, 3);
	CHECK_OK(mirror_has_changed(standby, record().latest_id, &changed, &why));
	CHECK_OK(mirror_step(mi, &why));
	CHECK_TRUE(latest_is(&now));
	return changed;
}

static void undo_beside_a_later_snapshot(void)
{
	const struct moment good = {{[0] = 4, [1] = 1, [12] = 9}};
	const struct moment half = {{[1] = 2, [2] = 1, [12] = 14}};
	const struct kv_snap_request later = {.name = "later", .temporary = true};
	const struct kv_snap_request uncommitted = {.name = "uncommitted", .temporary = true};
	struct mirror mi = new_mirror(), next = new_mirror();
	struct kv_snap taken;

	now = good;
	write_changes(source, &(struct moment){{0}}, &now);
	CHECK_OK(mirror_step(&mi, &why));
	write_changes(mi.standby, &now, &half);
	CHECK_FALSE(undo_copies(&mi));

	write_changes(mi.standby, &now, &half);
	CHECK_OK(kv_snap_create(mi.standby, &later, &taken, &why));
	CHECK_TRUE(undo_copies(&mi));

	write_changes(mi.standby, &now, &half);
	CHECK_OK(kv_snap_create(mi.standby, &uncommitted, &taken, &why));
	CHECK_OK(mirror_take_over(&next, &why));
	CHECK_FALSE(undo_copies(&next));
	mirror_close(&next);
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

/* ---- events in the middle of a step ---- */

enum instant { WHILE_COPYING, BEFORE_SNAPSHOT, AFTER_COMMIT, INSTANTS };

static struct {
	struct kv_transport transport;
	enum instant instant;
	void (*event)(void); /* NULL: it is over */
	struct kv_site seen; /* before the step; later, before the event */
	bool is_busy;
	struct fiber_cond free;
} trap;
static struct moment in_image;

static bool has_come(uint8_t type)
{
	if (trap.instant == BEFORE_SNAPSHOT)
		return type == KV_EXEC;
	return trap.instant == WHILE_COPYING ? record().phase == MIRROR_COPYING
					     : record().base.time_ns != trap.seen.base.time_ns;
}

/* No call reaches the source during the event. */
static int trapped_call(struct kv_transport *t, const char *address, uint8_t type,
			const struct slice *parts, unsigned count, uint64_t deadline_ns,
			struct buf *reply)
{
	(void)t;
	while (trap.is_busy)
		fiber_cond_wait_uninterruptible(&trap.free);
	trap.is_busy = true;
	if (trap.event && has_come(type)) {
		trap.seen = record();
		trap.event();
		trap.event = NULL;
	}
	trap.is_busy = false;
	fiber_cond_broadcast(&trap.free);
	return net->call(net, address, type, parts, count, deadline_ns, reply);
}

static int step_with(struct mirror *mi, void (*event)(void), enum instant instant)
{
	struct kv_client_config from = config_of(&sites[0], &trap.transport);
	int err;

	from.timeout_ns *= 3;
	trap.transport.call = trapped_call;
	CHECK_OK(kv_client_open(&from, &mi->source, &why));
	trap.seen = record();
	trap.instant = instant;
	trap.event = event;
	err = mirror_step(mi, &why);
	CHECK_TRUE(trap.event == NULL);
	if (err)
		mirror_fail(mi, &why);
	mirror_close(mi);
	kv_client_close(mi->source);
	return err;
}

static void lose_the_base(void)
{
	struct mirror mi = new_mirror();

	(void)change_source();
	(void)catch_up();
	(void)change_source();
	CHECK_OK(step_with(&mi, drop_base, WHILE_COPYING));
	CHECK_TRUE(mi.step.compared && latest_is(&now));
	CHECK_U64_EQ(mi.site.base.source_id, trap.seen.next.source_id);
}

static void copy_disk(struct kvf *site, bool back)
{
	const char *disk = site->nodes[1].dir;
	char image[160];

	snprintf(image, sizeof(image), "%s.image", disk);
	kvf_kill(site, 1);
	kvf_remove(back ? disk : image);
	kvf_copy(back ? image : disk, back ? disk : image);
	CHECK_OK(kvf_start(site, 1));
}

/* Other snapshots get the ids of the base and of `next`. */
static void put_source_back(void)
{
	struct kv_snap s;
	char name[16];

	copy_disk(&sites[0], true);
	now = in_image;
	for (unsigned i = 0; i < 2; i++) {
		(void)change_source();
		snprintf(name, sizeof(name), "other-%u", draw(1000000));
		CHECK_OK(kv_snap_create(source, &(struct kv_snap_request){.name = name}, &s, &why));
	}
}

static void source_goes_back(void)
{
	for (uint32_t instant = 0; instant < sample_of(INSTANTS); instant++) {
		struct mirror mi = new_mirror();
		struct kv_snap lost = {0};

		(void)change_source();
		copy_disk(&sites[0], false);
		in_image = change_source();
		(void)catch_up();
		(void)change_source();
		CHECK_OK(step_with(&mi, put_source_back, instant));
		CHECK_TRUE(instant == AFTER_COMMIT || latest_is(&now));
		(void)catch_up();
		CHECK_U64_EQ(KV_CLUSTER_NUMBER(record().latest_id), instant + 1);
		CHECK_OK(kv_snap_find_id(standby, trap.seen.latest_id, &lost, &why));
		CHECK_U64_EQ(lost.kind, KV_SNAP_MANUAL);
	}
}

static void put_standby_back(void)
{
	copy_disk(&sites[1], true);
}

/* The image knows the writer's session, so the step's writes land in the phase IDLE. */
static void standby_goes_back(void)
{
	struct mirror mi = new_mirror();
	struct moment first;

	(void)change_source();
	CHECK_OK(mirror_step(&mi, &why));
	copy_disk(&sites[1], false);
	first = change_source();
	CHECK_TRUE(step_with(&mi, put_standby_back, WHILE_COPYING) != 0);
	CHECK_TRUE(latest_is(&first));
	CHECK_U64_EQ(record().phase, MIRROR_TORN);
	(void)change_source();
	(void)catch_up();
}

/* The program dies before it reads the record of the image. */
static void stray_keys_outlive_their_writer(void)
{
	struct mirror mi = new_mirror();

	for (uint8_t steps = 0; steps < 2; steps++) {
		CHECK_OK(mirror_take_over(&mi, &why));
		write_changes(mi.standby, &now, &(struct moment){{1}});
		mirror_close(&mi);
		(void)catch_up();
	}
}

static void take_standby_image(void)
{
	copy_disk(&sites[1], false);
}

static void stray_keys_land_in_a_former_step(void)
{
	struct mirror mi = new_mirror();

	CHECK_OK(step_with(&mi, take_standby_image, WHILE_COPYING));
	put_standby_back();
	mi = new_mirror();
	CHECK_OK(mirror_take_over(&mi, &why));
	CHECK_U64_EQ(record().phase, MIRROR_COPYING);
	write_changes(mi.standby, &now, &(struct moment){{1}});
	mirror_close(&mi);
	(void)catch_up();
}

/* As if only the nodes of the first group had returned to images from before the step. */
static void one_group_goes_back(void)
{
	const struct moment empty = {{0}};
	struct mirror mi = new_mirror();
	struct tsm_pin_command drop = {.op = TSM_PIN_DROP};
	uint32_t group = kv_layout_group_of(kv_client_layout(standby), KEY(0));

	now.value[0] = 1;
	write_changes(source, &empty, &now);
	CHECK_OK(mirror_step(&mi, &why));
	drop.id = mi.site.latest_id;
	write_changes(mi.standby, &now, &empty);
	CHECK_OK(kv__pin_call(standby, group, drop, UINT64_MAX, NULL));
	CHECK_ERR(mirror_promote(&mi, &(struct mirror_promotion){.force = true}, &why), ERR_STALE);
	mirror_close(&mi);
	CHECK_TRUE(catch_up().compared);
}

static struct {
	uint32_t puts_left; /* of the record or the catalog, until the image returns */
	bool has_image, is_over;
} relapse;

static bool mentions(const struct slice *parts, unsigned count, struct slice text)
{
	for (unsigned i = 0; i < count; i++)
		if (parts[i].len > 0 && memmem(parts[i].p, parts[i].len, text.p, text.len))
			return true;
	return false;
}

/* Takes an image just before slot 1 is written or reverted. So the image has the newest record. */
static int relapsing_call(struct kv_transport *t, const char *address, uint8_t type,
			  const struct slice *parts, unsigned count, uint64_t deadline_ns,
			  struct buf *reply)
{
	bool is_watched = type == KV_EXEC && !relapse.is_over;

	(void)t;
	if (is_watched && !relapse.has_image && mentions(parts, count, KEY(1))) {
		relapse.has_image = true;
		copy_disk(&sites[1], false);
	} else if (is_watched && relapse.has_image &&
		   mentions(parts, count, slice_str(KV_KEY_SNAPSHOTS)) && relapse.puts_left-- == 0) {
		relapse.is_over = true;
		put_standby_back();
	}
	return net->call(net, address, type, parts, count, deadline_ns, reply);
}

static void standby_loses_writes(void)
{
	struct kv_transport relapsing = {.call = relapsing_call};

	for (uint32_t round = 0; round < 4; round++) {
		struct mirror mi = {.config = config_of(&sites[1], &relapsing), .source = source};
		const struct moment one = {{[1] = 1}}, other = {{[1] = 2}};
		bool undoes = round % 2;

		now = undoes ? one : other;
		write_changes(source, &(struct moment){{0}}, &now);
		(void)catch_up();
		relapse.is_over = true;
		CHECK_OK(mirror_take_over(&mi, &why));
		if (undoes) {
			CHECK_OK(mirror_abandon(&mi, &why));
			write_changes(mi.standby, &one, &other);
		} else {
			write_changes(source, &other, &one);
		}
		now = one;
		relapse.has_image = relapse.is_over = false;
		relapse.puts_left = round / 2;
		if (mirror_step(&mi, &why) != 0)
			mirror_fail(&mi, &why);
		mirror_close(&mi);
		CHECK_TRUE(relapse.is_over);
		(void)catch_up();
	}
}

/* ---- many small records ---- */

#define SMALL_PUTS 200u
#define SMALL_SIZE 500u

static void copy_small_records(void)
{
	const uint32_t count = 30 * SMALL_PUTS;
	struct mirror_verify v = {source, standby, .rate = count * SMALL_SIZE / 8};
	uint8_t key[KEY_SIZE], value[SMALL_SIZE] = {0};
	struct txn_result r;
	struct txn_mini m;
	uint64_t begin_ns;

	txn_mini_init(&m);
	txn_result_init(&r);
	for (uint32_t i = 1; i <= count; i++) {
		(void)key_of(i % 16 ? 4 : i / 16 % 5 * 12, memset(key, 0, sizeof(key)));
		be32_put(key + TXN_KEY_HEAD, i);
		txn_put(&m, slice_of(key, sizeof(key)), slice_of(value, sizeof(value)));
		if (i % SMALL_PUTS != 0)
			continue;
		CHECK_OK(txn_exec(kv_client_executor(source), &m, &r));
		txn_mini_reset(&m);
	}
	txn_result_release(&r);
	txn_mini_release(&m);
	CHECK_U64_EQ(catch_up().copied.puts, count);
	begin_ns = env_mono_ns(fiber_env());
	CHECK_OK(mirror_verify(&v, &why));
	CHECK_TRUE(v.keys == count && v.wrong + v.surplus == 0);
	CHECK_TRUE(env_mono_ns(fiber_env()) - begin_ns > 350 * NS_PER_MS); /* 8/16 s, less a burst */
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

static void an_undo_copies_only_what_it_cannot_revert(void)
{
	with_two_stores(undo_beside_a_later_snapshot);
}

static void a_replaced_program_waits_for_its_successor(void)
{
	with_two_stores(take_turns);
}

static void a_step_outlives_its_base(void)
{
	with_two_stores(lose_the_base);
}

static void an_old_image_of_the_source_passes_for_no_snapshot(void)
{
	with_two_stores(source_goes_back);
}

static void an_old_image_of_the_standby_keeps_no_stray_key(void)
{
	with_two_stores(standby_goes_back);
}

static void a_recent_image_leaves_no_hole(void)
{
	with_two_stores(standby_loses_writes);
}

static void images_of_different_moments_leave_no_hole(void)
{
	with_two_stores(one_group_goes_back);
}

static void a_new_writer_finds_stray_keys(void)
{
	with_two_stores(stray_keys_outlive_their_writer);
}

static void a_committed_step_is_not_resumed(void)
{
	with_two_stores(stray_keys_land_in_a_former_step);
}

static void withheld_pages_arrive_and_verify_keeps_its_rate(void)
{
	with_two_stores(copy_small_records);
}

static const struct check_test tests[] = {
	CHECK_TEST(no_death_shows_half_a_step),
	CHECK_TEST(withheld_pages_arrive_and_verify_keeps_its_rate),
	CHECK_TEST(a_repair_sends_only_what_differs),
	CHECK_TEST(an_undo_copies_only_what_it_cannot_revert),
	CHECK_TEST(a_replaced_program_waits_for_its_successor),
	CHECK_TEST(a_step_outlives_its_base),
	CHECK_TEST(an_old_image_of_the_source_passes_for_no_snapshot),
	CHECK_TEST(an_old_image_of_the_standby_keeps_no_stray_key),
	CHECK_TEST(a_recent_image_leaves_no_hole),
	CHECK_TEST(images_of_different_moments_leave_no_hole),
	CHECK_TEST(a_new_writer_finds_stray_keys),
	CHECK_TEST(a_committed_step_is_not_resumed),
};

/* Each case starts two stores, so `make test` has time for only the first two. */
int main(int argc, char **argv)
{
	bool is_short = is_sample() && argc == 1 && !getenv("ASAN_OPTIONS");

	return check_main(tests, is_short ? 2 : sizeof(tests) / sizeof(tests[0]), argc, argv);
}
