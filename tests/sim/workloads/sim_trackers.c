#include "tests/sim/workloads/sim_trackers.h"

#include <inttypes.h>

#include "fs/notify/notices.h"
#include "fs/view/fs_view.h"
#include "kv/client/client_internal.h"
#include "kv/feed.h"
#include "net/loop.h"
#include "tests/sim/sim_swarm.h"
#include "tests/sim/workloads/sim_spread.h"
#include "tests/sim/workloads/sim_trackers_judge.h"
#include "txn/machine/tsm_subscribed.h"

#define RETRY_NS (100 * NS_PER_MS)
#define TOLD_NS	 (40 * NS_PER_S)  /* a poll may wait for 20 s at a node that is gone */
#define JUDGE_NS (300 * NS_PER_S) /* the walk waits for the locks and claims of dead mounts */
#define NAMES	 5u

/* The first only subscribes, the second also writes, and the others only write. */
enum { PEER_READER, PEER_BOTH, PEER_CLAIMS, PEER_VIEWS, PEERS };

struct peer {
	struct sim_client_env env;
	struct sim_machine machine;
	struct sim_proc *proc;
	struct kv_client *kv;
	struct fs *fs;
	bool writes, is_calling;

	struct fs_tracker_config cfg;
	struct told_tree told;
	struct buf saved;
	struct fiber *rounds; /* NULL between two trackers */
	bool must_drop;
	uint64_t life_ns, delay_ns; /* of a tracker, 0: no limit; of an event. Both at most */
};

static const struct fs_cred root;
static struct peer peers[PEERS];
static uint32_t running, writing;
static bool finishing, judging;

/* ---- the reads of the feed ---- */

SIM_WRAP(int, txn__stored_export, (struct tsm *t, struct dec *d))
{
	uint64_t wanted = t->stats.claims_wanted;
	int err = __real_txn__stored_export(t, d);

	if (t->stats.claims_wanted != wanted)
		sim_violation("a subscriber's read has recalled a claim");
	return err;
}

SIM_WRAP(int, kv__call_group,
	 (struct kv_client *c, uint32_t group, uint8_t type, struct slice request, uint64_t deadline_ns,
	  bool *unsure, struct buf *reply, struct slice *body))
{
	if (c == peers[PEER_READER].kv && peers[PEER_READER].rounds && group != 0 && !judging) {
		uint64_t kind;
		struct dec d;

		dec_init(&d, request);
		kind = dec_u64(&d);
		if (type != KV_READ || (kind != PART_STORED && kind != PART_LOCKED))
			sim_violation("a subscriber makes a call that would recall a claim");
	}
	return __real_kv__call_group(c, group, type, request, deadline_ns, unsure, reply, body);
}

/* Faults seldom hold a lock for the second after which a settled read gives up. */
SIM_WRAP(void, tsm_read_stored, (struct buf *out, bool settled, struct slice part))
{
	__real_tsm_read_stored(out, settled && sim_seed() % 4 != 1, part);
}

/* ---- writers ---- */

static struct slice some_name(void)
{
	return slice_of(&"abcde"[sim_below(NAMES)], 1);
}

static fs_ino some_dir(struct fs *fs)
{
	fs_ino dir = FS_ROOT_INO;
	struct fs_attr a;

	for (uint64_t n = sim_below(5); n > 0; n--)
		if (fs_lookup(fs, dir, some_name(), &a) == 0 && S_ISDIR(a.mode))
			dir = a.ino;
	return dir;
}

static void write_file(struct fs *fs, fs_ino dir, struct slice name)
{
	struct fs_file *f;
	struct fs_attr a;

	if (fs_create(fs, &root, dir, name, 0644, FS_O_WRITE, &a, &f) != 0)
		return;
	(void)fs_write(f, sim_below(100), name, NULL);
	fs_file_close(f);
}

static void change(struct fs *fs, fs_ino dir)
{
	static const unsigned fields[] = {FS_SET_MODE, FS_SET_UID, FS_SET_MTIME, FS_SET_SIZE};
	struct fs_attr a, to = {.mode = 0700 | sim_below(4), .uid = sim_below(3), .size = sim_below(9)};
	struct slice name = some_name(), other = some_name();
	uint64_t kind = sim_below(12);

	to.mtime_ns = (int64_t)sim_now();
	if (kind < 2)
		write_file(fs, dir, name);
	else if (fs_lookup(fs, dir, name, &a) != 0)
		(void)(kind < 7 ? fs_mkdir(fs, &root, dir, name, 0755, &a) : 0);
	else if (kind < 4)
		(void)fs_setattr(fs, a.ino, fields[sim_below(4)], &to, &a);
	else if (kind < 5)
		(void)fs_link(fs, a.ino, some_dir(fs), other, &a);
	else if (kind < 10)
		(void)fs_rename(fs, dir, name, kind % 2 ? some_dir(fs) : dir, other,
				kind < 7 ? FS_RENAME_EXCHANGE : 0);
	else
		(void)(S_ISDIR(a.mode) ? fs_rmdir : fs_unlink)(fs, dir, name);
}

/* A view makes several changes at one moment. */
static void burst(struct peer *p)
{
	fs_ino dir = some_dir(p->fs);
	struct fs_view *v = NULL;

	if (sim_chance(p == &peers[PEER_VIEWS] ? 600000 : 100000) &&
	    fs_view_begin(p->fs, &(struct fs_view_options){.bytes_max = 1 << 26}, &v))
		return;
	for (uint64_t n = sim_between(1, 10); n > 0 && !finishing; n--)
		change(v ? fs_view_fs(v) : p->fs, dir);
	if (!v)
		return;
	(void)fs_view_commit(v, &(struct fs_view_report){0});
	fs_view_free(v);
}

static void writer_main(void *arg)
{
	uint64_t think_ns = 100 * NS_PER_MS << sim_below(4);
	struct peer *p = arg;

	while (!finishing) {
		p->is_calling = true;
		burst(p);
		p->is_calling = false;
		(void)fiber_sleep(1 + sim_below(think_ns));
	}
	(void)fs_drain(p->fs);
	writing--;
}

/* The entries of the picture, without the names that @m changes. */
static uint64_t other_entries(const struct fs_tracker *t, const struct txn_mini *m)
{
	uint64_t count = fs_tracker_entries(t);
	struct fs_key_parts k;

	for (const struct txn_mut *u = m->muts; u < m->muts + m->mut_count; u++) {
		char name[2] = {(char)u->key.p[u->key.len - 1]};
		bool is_last = true;

		for (const struct txn_mut *v = u + 1; v < m->muts + m->mut_count; v++)
			is_last &= !slice_eq(v->key, u->key);
		if (is_last && fs__key_parse(u->key, &k) && k.kind == FS_KIND_DENTRY)
			count -= fs_tracker_find(t, k.number, name) != 0;
	}
	return count;
}

SIM_WRAP(void, fs__tracker_after,
	 (struct fs_tracker *t, const struct txn_mini *m, const struct txn_result *r))
{
	uint64_t others = other_entries(t, m);
	struct fs_key_parts k;

	for (uint32_t i = 0; r && i < m->mut_count; i++) {
		const struct txn_mut *u = &m->muts[i];
		struct fs_dentry entry = {0};

		if (!fs__key_parse(u->key, &k))
			continue;
		if (k.kind == FS_KIND_INODE)
			told_own_change(&peers[PEER_BOTH].told, k.number);
		if (k.kind != FS_KIND_DENTRY)
			continue;
		if (u->kind != TXN_PUT || fs__dentry_decode(u->value, &entry) == 0)
			sim_note("own change: %" PRIx64 "/%c is %" PRIx64, k.number,
				 u->key.p[u->key.len - 1], entry.ino);
	}
	__real_fs__tracker_after(t, m, r);
	if (peers[PEER_BOTH].cfg.path_count == 1 && other_entries(t, m) != others)
		sim_violation("an own change has taken another name from the picture");
}

/* ---- subscribers ---- */

static int tell(void *ctx, const struct fs_event *e)
{
	struct fs_attr seen = {.ino = e->ino};
	struct peer *p = ctx;
	int err = 0;

	if (p->delay_ns && !finishing)
		err = fiber_sleep(sim_below(p->delay_ns));
	if (!err && p->life_ns && !finishing && sim_chance(5000))
		err = ERR_IO;
	if (!err && e->ino && e->kind != FS_EVENT_CLOSED)
		err = fs_tracker_stat(p->told.tracker, UINT64_MAX, &seen, 1);
	if (err || !fs_tracker_event_holds(p->told.tracker))
		return err;
	sim_trace("event %u: %" PRIx64 "/%s was %" PRIx64 ", is %" PRIx64 "; from %" PRIx64 "/%s",
		  e->kind, e->at.dir, e->at.name, e->at.ino, e->ino, e->from.dir, e->from.name);
	told_apply(&p->told, e, &seen);
	sim_fault_note(SIM_FAULT_EVENT);
	if (e->kind == FS_EVENT_RENAMED)
		sim_fault_note(SIM_FAULT_EVENT_RENAMED);
	if (e->kind == FS_EVENT_EXCHANGED)
		sim_fault_note(SIM_FAULT_EVENT_EXCHANGED);
	return 0;
}

static void warn(void *ctx, fs_ino top)
{
	struct peer *p = ctx;

	p->told.is_full = top != 0;
}

static void save(void *ctx, struct slice records, bool replaces)
{
	struct peer *p = ctx;

	if (replaces)
		buf_reset(&p->saved);
	buf_add(&p->saved, records.p, records.len);
	buf_must(&p->saved);
}

static void (*tracker_reset)(void *ctx);

static void count_reset(void *ctx)
{
	sim_trace("the feed is reset");
	sim_fault_note(SIM_FAULT_FEED_RESET);
	tracker_reset(ctx);
}

SIM_WRAP(struct kv_feed *, kv_feed_open, (struct kv_client *c, const struct kv_feed_listener *l))
{
	tracker_reset = l->reset;
	return __real_kv_feed_open(c, &(struct kv_feed_listener){l->hint, count_reset, l->ctx,
								 l->volume});
}

/* The life of one tracker. */
static void rounds_main(void *arg)
{
	struct peer *p = arg;
	struct fs_tracker *t;

	CHECK(fs_tracker_new(p->fs, &p->cfg, &t) == 0);
	p->told.tracker = t;
	p->told.is_full = false;
	if (p->saved.len > 0) {
		sim_trace("a tracker loads the saved records");
		sim_fault_note(SIM_FAULT_TRACKER_LOADED);
		fs_tracker_load(t, buf_slice(&p->saved));
	} else {
		told_clear(&p->told);
	}
	for (p->rounds = fiber_self(); !p->must_drop; fiber_interrupt_clear())
		if (fs_tracker_wait(t) == 0 && fs_tracker_round(t) != 0 && !p->must_drop)
			(void)fiber_sleep(RETRY_NS);
	p->rounds = NULL;
	while (p->is_calling) /* a call must end under the tracker that saw it begin */
		(void)fiber_sleep(RETRY_NS / 10);
	fs_tracker_free(t);
}

/* A late commit of a dead mount may still change the tree, so each try walks it anew. */
static void await_truth(struct peer *p)
{
	struct msg why;

	for (uint64_t waited_ns = 0; !told_is_true(&p->told, p->fs, &why); waited_ns += NS_PER_S) {
		if (waited_ns >= TOLD_NS)
			sim_violation("the events do not lead to the true tree: %s", why.text);
		(void)fiber_sleep(NS_PER_S);
	}
}

/* Each tracker but the last ends at a random time, as in a crash or an upgrade of its mount. */
static void subscribe(struct peer *p)
{
	for (bool is_last = false; !is_last;) {
		uint64_t end_ns = p->life_ns ? sim_now() + sim_below(p->life_ns) : UINT64_MAX;
		struct fiber_group group = {0};

		p->must_drop = false;
		CHECK(fiber_group_start(&group, p->fs->b.fibers, rounds_main, p) == 0);
		do
			(void)fiber_sleep(1 + sim_below(2 * RETRY_NS));
		while (finishing ? !judging : sim_now() < end_ns);
		is_last = judging;
		if (is_last)
			await_truth(p);
		p->must_drop = true;
		fiber_group_interrupt(&group);
		fiber_group_join(&group);
		(void)fiber_sleep(sim_below(NS_PER_S >> sim_below(12)));
	}
}

/* For so long that rings end, at times. */
static void freeze(void *ctx)
{
	struct peer *p = ctx;
	uint64_t ns = sim_below(40 * NS_PER_S >> sim_below(6));

	if (finishing)
		return;
	sim_trace("the subscriber is frozen for %.3f s", (double)ns / NS_PER_S);
	sim_proc_pause(p->proc, ns);
	sim_at(sim_now() + ns + sim_below(30 * NS_PER_S), freeze, p);
}

/* ---- life ---- */

static void attach(struct peer *p)
{
	struct fs_options o = {.observer = !p->writes, .read_only = !p->writes};
	struct kv_client_config cfg = {.endpoints = sim_cluster.endpoints,
				       .transport = p->env.transport,
				       .env = loop_env(p->env.loop),
				       .fibers = loop_fibers(p->env.loop),
				       .session = p->writes};
	struct fs_backend b;
	struct msg why;

	o.cache_fsync = p == &peers[PEER_CLAIMS] || (p == &peers[PEER_BOTH] && sim_chance(500000));
	while (kv_client_open(&cfg, &p->kv, &why) != 0)
		(void)fiber_sleep(RETRY_NS);
	do {
		fs_backend_kv(&b, p->kv, cfg.env, cfg.fibers);
		b.space = NULL; /* else disks of unknown size keep every change from memory */
	} while (fs_open(&b, &o, &p->fs, &why) != 0 && fiber_sleep(RETRY_NS) == 0);
	p->fs->scatter = true;
	sim_spread_tune(p->fs);
}

static void peer_main(struct sim_client_env *e)
{
	struct peer *p = container_of(e, struct peer, env);
	struct fiber_group writer = {0};

	attach(p);
	if (p->writes)
		CHECK(fiber_group_start(&writer, p->fs->b.fibers, writer_main, p) == 0);
	if (p->cfg.tell)
		subscribe(p);
	fiber_group_join(&writer);
	fs_close(p->fs);
	kv_client_close(p->kv);
	p->kv = NULL;
	running--;
}

static void draw_subscriber(struct peer *p, bool knows_names)
{
	static const char *const whole[] = {""}, *const parts[] = {"a/", "b/", "c/d/", "c/e/a/"};
	bool is_whole = !knows_names || sim_chance(500000);

	p->cfg = (struct fs_tracker_config){.root = FS_ROOT_INO,
					    .paths = is_whole ? whole : parts,
					    .path_count = is_whole ? 1 : sizeof(parts) / sizeof(*parts),
					    .tell = tell,
					    .warn = warn,
					    .save = save,
					    .ctx = p};
	p->cfg.entries_max = sim_chance(100000) ? 16 : FS_TRACKER_ENTRIES;
	p->cfg.tells_exchanges = sim_chance(600000);
	p->cfg.skips_own = p->writes && sim_chance(700000);
	p->told.cfg = &p->cfg;
	p->life_ns = sim_chance(400000) ? 2 * NS_PER_S << sim_below(4) : 0;
	p->delay_ns = sim_chance(400000) ? NS_PER_MS << sim_below(7) : 0;
}

/* The peers share the addresses of key-value clients, which partitions cut off. */
void sim_trackers_start(bool with_writers)
{
	for (uint32_t i = 0; i < (with_writers ? PEERS : 1); i++) {
		struct peer *p = &peers[i];

		p->writes = i != PEER_READER;
		if (i <= PEER_BOTH)
			draw_subscriber(p, with_writers);
		running++;
		writing += p->writes;
		p->env.fn = peer_main;
		sim_machine_init(&p->machine, SIM_CLIENT_MACHINE + PEERS - 1 - i, NULL);
		p->proc = sim_proc_start(i == PEER_READER ? "subscriber" : "writer", &p->machine,
					 sim_client_main, &p->env);
	}
	if (sim_chance(400000))
		sim_at(sim_now() + sim_below(20 * NS_PER_S), freeze, &peers[PEER_READER]);
}

void sim_trackers_finish(void)
{
	finishing = true;
	if (running > 0)
		sim_proc_resume(peers[PEER_READER].proc);
}

bool sim_trackers_finished(void)
{
	return writing == 0;
}

static bool have_ended(void)
{
	return running == 0;
}

void sim_trackers_judge(void)
{
	judging = true;
	if (!sim_run_until(have_ended, JUDGE_NS))
		sim_violation("the subscribers do not end");
}
