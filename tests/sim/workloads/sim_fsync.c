/* The mounts of sim_fsync.h: their options, faults that meet their queues, and bursts of calls. */
#include "tests/sim/workloads/sim_fsync.h"

#include <inttypes.h>

#include "base/bytes.h"
#include "base/err.h"
#include "fs/claim/claim.h"
#include "fs/hold/hold.h"
#include "tests/sim/faults/sim_attack.h"
#include "tests/sim/faults/sim_nemesis.h"
#include "tests/sim/sim_places.h"
#include "kv/kv.h"

#define STRIKE_PPM  15000u  /* of changes in memory */
#define FAILURE_PPM 10000u  /* of batches */
#define SILENCE_PPM 100000u /* of rereads */
#define SPARED	    200u    /* the first changes in memory */
#define BURST_MAX   24u

static uint32_t claimed_by[TXN_PLACES]; /* the incarnation that did so last */

static void count(enum sim_fsync_count what, bool happened)
{
	sim_fs_stats.fsync[what] += happened;
}

static bool strikes(uint32_t ppm)
{
	return fsim_cfg.strikes && sim_fs_stats.fsync[SIM_FSYNC_QUEUED] > SPARED && sim_chance(ppm);
}

/* ---- between the file system and its client ---- */

static int claim(struct txn_executor *x, struct txn_claim *c)
{
	struct fsim_mount *m = container_of(x, struct fsim_mount, executor.x);
	int err = m->executor.real->claim(m->executor.real, c);

	sim_note("fsync: mount %u claims %x: %s", m->incarnation, c->place, err_name(err));
	count(err ? SIM_FSYNC_REFUSED : SIM_FSYNC_CLAIM, true);
	if (err)
		return err;
	count(claimed_by[c->place] == m->incarnation ? SIM_FSYNC_AGAIN : SIM_FSYNC_TAKEN_OVER,
	      claimed_by[c->place] != 0);
	claimed_by[c->place] = m->incarnation;
	return 0;
}

static int release(struct txn_executor *x, const struct txn_claim *c)
{
	struct fsim_mount *m = container_of(x, struct fsim_mount, executor.x);
	struct fs_stats stats;

	sim_note("fsync: mount %u releases %x", m->incarnation, c->place);
	fs_stats_get(m->hears, &stats);
	sim_fs_stats.fsync[SIM_FSYNC_WANTED] += stats.claims_wanted - m->claims_wanted;
	m->claims_wanted = stats.claims_wanted;
	return m->executor.real->release(m->executor.real, c);
}

static bool spans_groups(const struct txn_mini *t)
{
	for (uint32_t i = 1; i < t->mut_count; i++)
		if (sim_places_last_owner(be16_get(t->muts[i].key.p)) !=
		    sim_places_last_owner(be16_get(t->muts[0].key.p)))
			return true;
	return false;
}

/* Answers come late, so that calls cross batches. Batches fail more often than faults make them. */
int ysim_exec_batch(struct fsim_mount *m, const struct txn_mini *t, struct txn_result *r)
{
	bool fails = strikes(FAILURE_PPM);
	bool unknown = fails && sim_chance(300000);
	int err = ERR_NOSPACE;

	if (fails && !(unknown && sim_chance(500000)))
		m->full_until_ns = sim_now() + sim_between(1, 2 * CLAIM_FULL_NS);
	m->batcher = fiber_self();
	m->batch_stamp = t->stamp_floor;
	if (sim_now() >= m->full_until_ns)
		err = txn_exec(m->executor.real, t, r);
	m->batcher = NULL;
	sim_note("fsync: mount %u: batch of %u up to %" PRIu64 ": %s", m->incarnation, t->mut_count,
		 t->stamp_floor, err_name(err));
	if (err && !fsim__is_outage(err))
		sim_violation("a batch of mount %u: %s", m->incarnation, err_text(err));
	count(SIM_FSYNC_BATCH, !err);
	count(SIM_FSYNC_OUTLIVED, !err && m->was_overdue && t->claimant == m->first_session);
	m->was_overdue &= err != 0;
	count(SIM_FSYNC_WIDE, !err && spans_groups(t));
	for (uint32_t i = 0; !err && i < t->mut_count; i++)
		count(SIM_FSYNC_PARTS, t->muts[i].kind == TXN_PATCH);
	if (sim_chance(100000))
		(void)fiber_sleep(sim_below(10 * NS_PER_MS));
	return unknown ? ERR_OUTCOME : err;
}

static void silence(void *ctx)
{
	struct fsim_mount *m = ctx;
	uint64_t ns = sim_below(3 * m->session_ns);

	if (sim_chance(500000))
		fsim__pause(m, ns);
	else if (fsim__goes_on(m))
		sim_attack_cut(m->machine.id, true, true, ns);
}

static void strike(void *ctx)
{
	struct fsim_mount *m = ctx;
	uint64_t n = sim_below(14);
	uint32_t leader = sim_cluster_leader((uint32_t)sim_between(1, sim_groups()));

	if (!fsim__goes_on(m))
		return;
	if (m->deferral_ns && sim_chance(300000)) {
		ysim_silence_all(m->session_ns + sim_between(2 * NS_PER_S, 5 * NS_PER_S));
		return;
	}
	if (n == 0 && leader && sim_nemesis_has_room())
		sim_attack_kill(leader, sim_below(NS_PER_S));
	if (n == 1)
		silence(m);
	if (n >= 3) /* also most of the killed ones, or all would wait for their claims */
		fsim__evict(m);
	if (n == 2 || n >= 6)
		fsim__kill(m);
}

SIM_WRAP(bool, hold__reap_claimed, (struct fs * fs, fs_ino ino))
{
	bool done = __real_hold__reap_claimed(fs, ino);

	count(SIM_FSYNC_REAPED, done);
	return done;
}

static void forget(struct fs *fs, struct fs_task *t)
{
	if (fs__task_sleep(t, sim_between(1, NS_PER_US << sim_below(15))))
		fs_uncache(fs, t->arg);
}

/* As a kernel does, soon after the last name has gone. */
static void forget_orphans(struct fs *fs, const struct txn_mini *t)
{
	for (const struct txn_mut *u = t->muts; u < t->muts + t->mut_count; u++)
		if (claim__kind_of(u->key) == FS_KIND_REAP && sim_chance(800000))
			(void)fs__background(fs, forget, be64_get(u->key.p + 2));
}

SIM_WRAP(int, txn_overlay_step,
	 (struct txn_overlay * o, const struct txn_mini *t, uint64_t now_ns, struct txn_result *r))
{
	int err = __real_txn_overlay_step(o, t, now_ns, r);
	struct fsim_worker *w = !err && r->stamp ? fsim__worker_here() : NULL;
	struct fsim_call *c;
	uint64_t made = 0;

	if (!w || !w->m->fs->claims || w->m->fs->claims->overlay != o) /* a view's */
		return err;
	count(SIM_FSYNC_BLIND, w->m->fs->claims->patches_blindly);
	if (!fsim__changes_tree(t, &made))
		return err;
	c = w->call ? fsim__step_begin(w, t) : NULL;
	if (c) {
		c->made = made;
		c->queued = true;
		c->stamp = r->stamp;
		c->commits++;
		c->exec_end_ns = c->commit_ns = sim_now();
	}
	ysim_queued(w->m->incarnation, r->stamp, c);
	forget_orphans(w->m->fs, t);
	if (strikes(STRIKE_PPM))
		sim_at(sim_now() + sim_below(NS_PER_US << sim_between(7, 15)), strike, w->m);
	return 0;
}

/* ---- mounts ---- */

/* Neither the death of nodes nor a timeout is a reason. */
static void on_dropped(void *ctx, int err, fs_ino ino, const char *name)
{
	struct fsim_mount *m = ctx;

	if (ino || name)
		return;
	sim_trace("mount %u has dropped changes: %s", m->incarnation, err_name(err));
	if (err != ERR_SESSION && err != ERR_OUTCOME && err != ERR_NOSPACE)
		sim_violation("mount %u has given a batch up: %s", m->incarnation, err_text(err));
	count(err == ERR_NOSPACE ? SIM_FSYNC_FULL : SIM_FSYNC_CUT_OFF, true);
	m->dropped = m->lost = true;
	ysim_dropped(m->incarnation);
}

/* Mount 2 always has the option. In the load of cache=close, mount 1 has that one. */
void ysim_draw(struct fsim_mount *m)
{
	m->cache_fsync =
		m->number == 2 || (sim_chance(500000) && !(fsim_cfg.close && m->number == 1));
	m->session_ns = KV_SESSION_NS_MIN * (sim_chance(800000) ? 1 : 2);
	ysim_draw_deferral(m);
	m->dropped = false;
	m->batcher = NULL;
	m->claims_wanted = m->full_until_ns = 0;
}

void ysim_options(struct fsim_mount *m, struct fs_backend *b, struct fs_options *o)
{
	if (sim_chance(700000)) /* then batches meet the full disks */
		b->space = NULL;
	m->first_session = b->session;
	m->executor.x.claim = claim;
	m->executor.x.release = release;
	o->cache_close = m->cache_close = false;
	o->cache_fsync = true;
	o->flush_wait_ns = fsim_cfg.timeout_ns;
	o->dropped = on_dropped;
	o->session_ctx = m;
}

/* Mostly small, so that a few calls reach each limit, and places are claimed again soon. */
void ysim_tune(struct fs *fs)
{
	struct claim_limits *l = &fs->claims->limits;

	l->margin_bytes = sim_below(2) << 20;
	if (sim_chance(900000))
		l->shared_ns = sim_below(sim_chance(600000) ? 10 * NS_PER_MS : 300 * NS_PER_MS);
	if (sim_chance(500000))
		l->batch_ns = sim_between(1, sim_chance(500000) ? NS_PER_MS : 300 * NS_PER_MS);
	if (sim_chance(300000))
		l->idle_ns = sim_between(NS_PER_MS, 100 * NS_PER_MS);
	else if (sim_chance(300000)) /* claims outlast their session */
		l->idle_ns = 4 * KV_SESSION_NS_MIN;
	if (sim_chance(400000))
		l->batch_items = (uint32_t)sim_between(4, 24);
	if (sim_chance(200000))
		l->memory_bytes = sim_between(16, 256) << 10;
	l->few_claims = sim_fs_ready() && sim_chance(600000) ? 2 : UINT32_MAX;
	l->place_inodes = 4;
	if (sim_chance(500000)) {
		l->wanted_ns = sim_between(1, 5 * NS_PER_MS);
		l->sync_patches = (uint32_t)sim_between(1, 100);
	}
}

void ysim_unmount(struct fsim_mount *m)
{
	uint64_t invoke_ns = sim_now();

	fs_close(m->fs);
	if (!m->dropped)
		(void)ysim_record(m->incarnation, PREFIX_SYNC, invoke_ns, "unmount");
}

/* ---- calls ---- */

void ysim_pause(void)
{
	(void)fiber_sleep(
		sim_between(NS_PER_US, sim_chance(900000) ? 200 * NS_PER_US : 10 * NS_PER_MS));
}

int ysim_sync(struct fsim_worker *w, struct fs_file *f)
{
	uint64_t invoke_ns = sim_now();
	int err;

	fsim__other_begin(w);
	err = f ? fs_fsync(f) : fs_drain(w->m->fs);
	fsim__other_end(w, err);
	if (err && !fsim__is_outage(err))
		sim_violation("fsync of mount %u: %s", w->m->incarnation, err_text(err));
	if (w->m->cache_fsync && (!err || err == ERR_IO))
		(void)ysim_record(w->m->incarnation, err ? PREFIX_LOSS : PREFIX_SYNC, invoke_ns,
				  "fsync");
	return err;
}

/* Reads a directory that it has just changed. With nothing queued, no loss excuses a stale answer.
 */
static void reread(struct fsim_worker *w)
{
	struct fsim_aim a = {.dir = w->last->dir, .ino = w->last->dir};
	bool struck = ysim_sync(w, NULL) == 0 && strikes(SILENCE_PPM);

	if (struck)
		sim_at(sim_now(), silence, w->m);
	for (unsigned i = 0; i < (struck ? 40 : 4) && fsim__goes_on(w->m); i++) {
		(void)fiber_sleep(sim_between(1, (i + 1) * (struck ? 30 : 1) * NS_PER_MS));
		(void)fsim__aimed_call(w, i % 2 ? CALL_STAT : CALL_READDIR, &a);
	}
}

/* A mount claims only while its changes follow each other closely. */
void ysim_burst(struct fsim_worker *w)
{
	bool long_calls = fsim_cfg.views || fsim_cfg.close;
	uint64_t left = sim_below(w->m->cache_fsync && !long_calls ? BURST_MAX : 4);

	for (; left > 0 && fsim__goes_on(w->m); left--, ysim_pause()) {
		uint64_t n = sim_below(long_calls ? 10 : 40);

		if (n < 2 && w->m->cache_fsync)
			ysim_save(w);
		else if (n == 2 && w->m->cache_fsync)
			(void)ysim_sync(w, NULL);
		else if (n <= 3)
			ysim_look(w);
		else if (n < 16 && !long_calls && w->last && w->last->queued && w->last->dir)
			reread(w);
		else
			fsim__one_call(w);
	}
}

/* They fail after a loss, and use the new session after the end of one. Else the unmount drains. */
void ysim_last_calls(struct fsim_worker *w)
{
	for (unsigned i = 0; i < 8 && w->m->lost && !fsim_cfg.views && !fsim_cfg.close; i++) {
		fsim__tree_call(w);
		ysim_pause();
	}
	ysim_save(w);
	if (w->m->lost)
		(void)ysim_sync(w, NULL);
}
