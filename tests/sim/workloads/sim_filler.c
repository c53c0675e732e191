/* The filler writes *lots*: values that one plain transaction or one large commit puts. No key is used
 * twice, so a write of unknown outcome cannot be taken for another. */
#include "tests/sim/workloads/sim_filler.h"

#include <inttypes.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/snapshots.h"
#include "net/loop.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/sim_space.h"
#include "tests/sim/sim_swarm.h"
#include "tests/sim/workloads/sim_large.h"
#include "tests/sim/world/sim_disk.h"

#define MACHINE	    (SIM_CLIENT_MACHINE + 15u)
#define VALUE_BYTES ((uint64_t)BLOCK_SIZE / (sim_cluster.cfg.cells ? 1 : 2))
#define PLAIN_MAX   (sim_cluster.cfg.cells ? 6u : 3u) /* values of a plain write */
#define LARGE_MAX   256u /* of a large commit: more than the margin of a disk */
#define STEP	    16u	 /* values of one read or delete */
#define WRITERS_MAX 4u
#define OBJECTS	    23u
#define WHAT	    0x1b0ull
#define RETRY_NS    (100 * NS_PER_MS)
#define GRACE_NS    (10 * NS_PER_S) /* for space that is being freed, and for a change of leaders */
#define TRIAL_NS    (200 * NS_PER_S)
#define EQUAL_NS    (60 * NS_PER_S)

enum fate { UNKNOWN, WRITTEN, ABSENT, REMOVED };

struct lot {
	uint64_t first; /* the number of its first value; the others follow */
	uint32_t count;
	enum fate fate;
};

static struct {
	struct sim_machine machine;
	struct sim_client_env env;
	struct sim_proc *proc;
	struct kv_client *kv;
	bool busy, calm;

	struct lot **lots;
	size_t lot_count;
	uint64_t values;

	/* of this turn */
	uint32_t large_ppm;
	uint64_t think_ns, written;
} filler;

struct key {
	uint8_t bytes[TXN_KEY_HEAD + 8];
};

static struct slice key_of(uint64_t n, struct key *k)
{
	uint64_t object = n / (sim_cluster.cfg.cells ? 32 : 2) % OBJECTS;
	uint64_t place = (WHAT * 7919 + object * 104729) % TXN_PLACES;

	be16_put(k->bytes, (uint16_t)place);
	be64_put(k->bytes + 2, place << 48 | WHAT << 32 | (object + 1));
	k->bytes[10] = sim_cluster.cfg.cells ? FS_KIND_BLOCK : 'Z';
	be64_put(k->bytes + TXN_KEY_HEAD, n);
	k->bytes[TXN_KEY_HEAD] = sim_cluster.cfg.cells ? 'Z' : 0;
	return slice_of(k->bytes, sizeof(k->bytes));
}

static uint64_t segment(void)
{
	return sim_cluster.cfg.segment_bytes;
}

/* ---- lots ---- */

static int write_lot(uint32_t count)
{
	static uint8_t value[BLOCK_SIZE];
	struct txn_executor *x = kv_client_executor(filler.kv);
	struct lot *l = mem_must_alloc(sizeof(*l));
	struct txn_result r;
	struct txn_mini m;
	struct key k;
	int err;

	*l = (struct lot){.first = filler.values, .count = count};
	filler.values += count;
	filler.lots = mem_must_realloc(filler.lots, (filler.lot_count + 1) * sizeof(struct lot *));
	filler.lots[filler.lot_count++] = l;
	txn_mini_init(&m);
	txn_result_init(&r);
	m.large = count > PLAIN_MAX;
	for (uint64_t n = l->first; n < l->first + count; n++) {
		le64_put(value, n);
		txn_put(&m, key_of(n, &k), slice_of(value, VALUE_BYTES));
	}
	err = m.large ? x->commit(x, &(struct txn_large){.m = &m, .hot = count}, &r)
		      : txn_exec(x, &m, &r);
	sim_note("%u values from %" PRIu64 ": %s", count, l->first, err_text(err));
	if (m.large && (!err || err == ERR_NOSPACE))
		sim_fault_note(err ? SIM_FAULT_LARGE_REFUSED : SIM_FAULT_LARGE_FITTED);
	l->fate = !err ? WRITTEN : err == ERR_NOSPACE || err == ERR_LEVEL ? ABSENT : UNKNOWN;
	filler.written += err ? 0 : count * VALUE_BYTES;
	txn_result_release(&r);
	txn_mini_release(&m);
	return err;
}

static void judge_value(const struct lot *l, uint64_t n, const struct txn_value *v)
{
	if (l->fate == ABSENT && v->status != ERR_NOT_FOUND)
		sim_violation("value %" PRIu64 " was refused, and is there", n);
	if (l->fate == WRITTEN && (v->value.len != VALUE_BYTES || le64_get(v->value.p) != n))
		sim_violation("value %" PRIu64 " was acknowledged, and is lost", n);
}

/* Reads or deletes the values of @l from @first on, STEP at most. */
static int step(const struct lot *l, uint64_t first, bool deletes)
{
	struct txn_result r;
	struct txn_mini m;
	struct key k;
	int err;

	txn_mini_init(&m);
	txn_result_init(&r);
	for (uint64_t n = first; n < first + STEP && n < l->first + l->count; n++)
		(void)(deletes ? txn_delete(&m, key_of(n, &k)) : txn_get(&m, key_of(n, &k)));
	err = txn_exec(kv_client_executor(filler.kv), &m, &r);
	sim_note("%s from %" PRIu64 ": %s", deletes ? "delete" : "read", first, err_text(err));
	for (uint32_t i = 0; !err && i < m.read_count; i++)
		judge_value(l, first + i, &r.reads[i].value);
	txn_result_release(&r);
	txn_mini_release(&m);
	return err;
}

static int visit(struct lot *l, bool deletes)
{
	int err = 0;

	if (l->fate == REMOVED || (deletes && l->fate == ABSENT))
		return 0;
	if (deletes)
		l->fate = UNKNOWN;
	for (uint64_t n = l->first; !err && n < l->first + l->count; n += STEP)
		err = step(l, n, deletes);
	if (!err && deletes)
		l->fate = REMOVED;
	return err;
}

static int check_all(void)
{
	int err = 0;

	for (size_t i = 0; !err && i < filler.lot_count; i++)
		err = visit(filler.lots[i], false);
	return err;
}

/* Deletes about @ppm of the lots. */
static int delete_some(uint32_t ppm)
{
	size_t kept = 0;
	int err = 0;

	for (size_t i = 0; i < filler.lot_count; i++) {
		struct lot *l = filler.lots[i];

		if (!err && sim_chance(ppm))
			err = visit(l, true);
		if (l->fate == REMOVED || l->fate == ABSENT)
			mem_free(l);
		else
			filler.lots[kept++] = l;
	}
	filler.lot_count = kept;
	return err;
}

/* ---- filling ---- */

static int write_until_full(void *ctx, uint32_t index)
{
	uint32_t large_max = LARGE_MAX;

	(void)ctx;
	(void)index;
	while (filler.busy) {
		bool large = large_max > PLAIN_MAX && sim_chance(filler.large_ppm);
		uint32_t count = (uint32_t)(large ? sim_between(PLAIN_MAX + 1, large_max)
						  : sim_between(1, PLAIN_MAX));
		int err = write_lot(count);

		if (err == ERR_NOSPACE && !large)
			return err;
		if (err && large)
			large_max = count / 2;
		if (err && filler.calm && err != ERR_NOSPACE && err != ERR_LEVEL)
			sim_violation("a write without faults ends with %s", err_text(err));
		(void)fiber_sleep(err ? RETRY_NS : sim_below(filler.think_ns));
	}
	return 0;
}

static void fill(void)
{
	filler.written = 0;
	filler.large_ppm = (uint32_t)sim_below(3) * (uint32_t)sim_below(400000);
	filler.think_ns = sim_below(2) * 60 * NS_PER_MS;
	if (kv_fan_out((uint32_t)sim_between(1, WRITERS_MAX), write_until_full, NULL) != 0) {
		sim_trace("the store is full after %" PRIu64 " KiB", filler.written / 1024);
		sim_fault_note(SIM_FAULT_STORE_FULL);
	}
}

struct kv_client *sim_filler_connect(struct sim_client_env *e, const char *name,
				     uint32_t piece_items)
{
	struct kv_client_config cfg = {.endpoints = sim_cluster.endpoints,
				       .transport = e->transport,
				       .env = loop_env(e->loop),
				       .fibers = loop_fibers(e->loop),
				       .connect_timeout_ns = 5 * NS_PER_S,
				       .name = name,
				       .piece_items = piece_items,
				       .session = true};
	struct kv_client *kv;
	struct msg m;

	while (kv_client_open(&cfg, &kv, &m) != 0)
		(void)fiber_sleep(RETRY_NS);
	return kv;
}

static void open_client(struct sim_client_env *e)
{
	filler.kv = sim_filler_connect(e, "filler", SIM_LARGE_PIECE_ITEMS);
}

static void work(struct sim_client_env *e)
{
	open_client(e);
	while (filler.busy) {
		fill();
		(void)fiber_sleep(sim_below(2 * NS_PER_S));
		if (sim_chance(300000))
			(void)check_all();
		(void)delete_some(sim_chance(500000) ? 1000000 : (uint32_t)sim_below(1000000));
		(void)fiber_sleep(sim_below(2 * NS_PER_S));
	}
	while (check_all() != 0 || delete_some(1000000) != 0)
		(void)fiber_sleep(RETRY_NS);
	kv_client_close(filler.kv);
}

static void run(void (*fn)(struct sim_client_env *e))
{
	if (!filler.proc)
		sim_machine_init(&filler.machine, MACHINE, NULL);
	filler.busy = true;
	filler.env = (struct sim_client_env){.fn = fn};
	filler.proc = sim_proc_start("filler", &filler.machine, sim_client_main, &filler.env);
}

void sim_filler_start(void)
{
	if (sim_cluster.cfg.disks == SIM_DISKS_SMALL)
		run(work);
}

void sim_filler_finish(void)
{
	filler.busy = false;
}

bool sim_filler_finished(void)
{
	return !filler.proc || filler.proc->dead;
}

/* ---- the trial ---- */

static void must(int err, const char *what)
{
	if (err)
		sim_violation("%s: %s", what, err_text(err));
}

static void must_write(const char *what)
{
	uint64_t until = sim_now() + GRACE_NS;
	int err;

	while ((err = write_lot(PLAIN_MAX)) != 0 && sim_now() < until)
		(void)fiber_sleep(RETRY_NS);
	must(err, what);
	if (sim_now() > until + GRACE_NS)
		must(ERR_TIMEOUT, what);
}

/* Only if all nodes hold all groups does one disk's account say what the whole store takes. */
static bool is_mirrored(void)
{
	const struct kv_roster *r = sim_roster();

	for (uint32_t m = 1; m <= sim_cluster.machines; m++) {
		const struct sim_node *n = &sim_cluster.nodes[m];

		for (uint32_t i = 0; sim_node_belongs(n) && i < r->group_count; i++)
			if (!kv_members_have(&r->groups[i].members, sim_node_identity(n).id))
				return false;
	}
	return true;
}

static uint64_t df(void)
{
	struct kv_space s = {0};

	(void)fiber_sleep(3 * NS_PER_S); /* for a flush, and for fresh accounts */
	must(kv_client_space(filler.kv, &s), "df");
	return s.free;
}

/* The margin of error is a tenth, or a segment. */
static void must_be_near(uint64_t bytes, uint64_t expected, const char *what)
{
	uint64_t slack = expected / 10 > segment() ? expected / 10 : segment();

	if (is_mirrored() && (bytes > expected + slack || bytes + slack < expected))
		sim_violation("%s: %" PRIu64 " KiB, not %" PRIu64, what, bytes / 1024,
			      expected / 1024);
}

static void delete_under_a_snapshot(void)
{
	struct kv_snap_request q = {.name = "filler"};
	struct kv_snap s;
	struct msg m;
	int err = kv_snap_create(filler.kv, &q, &s, &m);

	if (err == ERR_LEVEL)
		return;
	must(err, "a snapshot of a full store");
	err = delete_some(1000000);
	must(err == ERR_NOSPACE ? 0 : err, "a delete of what a snapshot holds");
	fill();
	must(kv_snap_drop(filler.kv, q.name, &m), "dropping a snapshot on a full store");
}

/* A large commit reserves its second write before it votes. */
static void commit_most_of(uint64_t writable)
{
	int err = write_lot((uint32_t)(writable / 4 * 3 / VALUE_BYTES));

	if (!err)
		sim_violation("a large commit had no space for its second write, and was decided");
	must(err == ERR_NOSPACE || err == ERR_LEVEL ? 0 : err, "a commit that is too large");
	(void)fiber_sleep(2 * NS_PER_S);
}

static void fill_from_inside(void)
{
	uint64_t promised = df(), freed;
	bool was_mirrored = is_mirrored(); /* if not, a group may get more copies later */

	if (was_mirrored && promised > 2 * segment() && sim_chance(300000))
		commit_most_of(promised);
	fill();
	filler.large_ppm = 0; /* a commit that failed in the end may have kept other writers out */
	(void)fiber_sleep(2 * NS_PER_S);
	(void)write_until_full(NULL, 0);
	if (was_mirrored)
		must_be_near(filler.written, promised, "the store took other than df said");
	must_be_near(df(), 0, "df of a full store");
	must(check_all(), "a read on a full store");
	if (sim_chance(400000))
		delete_under_a_snapshot();
	must(delete_some(1000000), "a delete on a full store");
	must_write("a write after all was deleted");
	freed = df();
	if (was_mirrored)
		must_be_near(freed, promised, "df after all was deleted");
}

/* A group may still list a node whose disk an operator has lost. */
static bool has_majority_without(const struct kv_members *m, const struct sim_node *n)
{
	uint32_t others = 0;

	for (uint32_t i = 0; i < m->count; i++) {
		const struct sim_node *o = sim_node_of(m->ids[i]);

		others += o && o != n && sim_node_belongs(o);
	}
	return m->count >= 3 && 2 * others > m->count;
}

static bool is_dispensable(const struct sim_node *n)
{
	const struct kv_roster *r = sim_roster();

	for (uint32_t i = 0; i < r->group_count; i++)
		if (!has_majority_without(&r->groups[i].members, n))
			return false;
	return sim_node_belongs(n);
}

static void restart(void *ctx)
{
	struct sim_node *n = ctx;

	if (!n->proc)
		return;
	sim_node_kill(n);
	sim_node_start(n);
}

/* The others log more than its log and its reserve can take. */
static void fill_from_outside(struct sim_node *n)
{
	struct sim_disk *d = n->machine.disk;

	sim_trace("something takes the last byte of machine %u", n->id);
	sim_disk_fill(d, 0, sim_chance(500000));
	sim_disk_faults(d)->capacity -= sim_space_garbage(n);
	sim_fault_note(SIM_FAULT_MEMBER_FULL);
	for (filler.written = 0; filler.written < 16 * segment();) {
		if (sim_chance(10000))
			sim_at(sim_now(), restart, n);
		must_write("a write while a majority has space");
		if (filler.lot_count > 8)
			must(delete_some(1000000), "a delete while a majority has space");
	}
	sim_disk_faults(d)->capacity = 0;
	must_write("a write after the disk was freed");
	must(delete_some(1000000), "a delete after the disk was freed");
}

static void trial(struct sim_client_env *e)
{
	struct sim_node *n = sim_node_any();

	open_client(e);
	if (sim_chance(500000)) /* it must not fall so far behind that it lacks the space to catch up */
		sim_disk_faults(sim_node_any()->machine.disk)->sync_max_ns = 30 * NS_PER_MS;
	fill_from_inside();
	if (is_dispensable(n) && sim_chance(500000))
		fill_from_outside(n);
	kv_client_close(filler.kv);
}

static bool is_settled(void)
{
	return !sim_roster_unrest() && sim_cluster_converged() == 1;
}

static bool all_are_well(void)
{
	for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
		const struct sim_node *n = &sim_cluster.nodes[i];

		if (sim_node_belongs(n) && !sim_node_well(n))
			return false;
	}
	return true;
}

void sim_filler_trial(void)
{
	if (sim_cluster.cfg.disks != SIM_DISKS_SMALL || !all_are_well())
		return;
	filler.calm = true;
	run(trial);
	if (!sim_run_until(sim_filler_finished, TRIAL_NS))
		sim_violation("the filler's trial does not end");
	if (!sim_run_until(is_settled, EQUAL_NS))
		sim_violation("replicas do not become equal after disks were full");
}
