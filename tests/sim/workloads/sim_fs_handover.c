#include "tests/sim/workloads/sim_fs_handover.h"

#include "base/err.h"
#include "fs/handover/handover_internal.h"
#include "kv/session.h"
#include "kv/succession.h"
#include "tests/sim/workloads/sim_close.h"
#include "tests/sim/workloads/sim_fs_locks.h"
#include "tests/sim/workloads/sim_fsync.h"

#define GIVE_UP_NS (300 * NS_PER_MS)
#define HANDLES	   (FSIM_FIBERS_MAX * FSIM_HANDLES)

uint64_t hsim_interval_ns;
static struct anchor { /* what outlives a mount's process */
	struct fs_trail trail;
	struct buf state, files[HANDLES];
	struct fsim_handle open[HANDLES]; /* at the crash; the files are a dead process's */
	bool recovers;
	bool unprotected; /* others may have ended a session that held the open orphans */
	bool parking, cache_close;
	uint32_t parked, failed_flushes;
	struct fiber_cond news;
} anchors[FSIM_MOUNTS_MAX + 1];

static struct fsim_handle *handle_at(struct fsim_mount *m, unsigned i)
{
	return &m->workers[i / FSIM_HANDLES].handles[i % FSIM_HANDLES];
}

static void acknowledge_all(struct fsim_mount *m)
{
	if (m->cache_fsync)
		(void)ysim_record(m->incarnation, PREFIX_SYNC, sim_now(), "handover");
	if (m->cache_close && !m->failed_flushes)
		csim_unmounted(m->incarnation);
}

/* ---- upgrades ---- */

bool hsim_is_upgrading(const struct fsim_mount *m)
{
	return anchors[m->number].state.len > 0;
}

void hsim_options(struct fsim_mount *m, struct fs_options *o)
{
	struct anchor *a = &anchors[m->number];

	if (hsim_interval_ns && m->number)
		o->trail = &a->trail;
	if (!hsim_is_upgrading(m))
		return;
	o->cache_close = m->cache_close = a->cache_close;
	m->failed_flushes = a->failed_flushes;
}

void hsim_between_calls(struct fsim_worker *w)
{
	struct anchor *a = &anchors[w->m->number];

	if (!a->parking)
		return;
	a->parked++;
	fiber_cond_broadcast(&a->news);
	while (a->parking)
		fiber_cond_wait_uninterruptible(&a->news);
	a->parked--;
}

static void save_and_exit(struct fsim_mount *m, struct anchor *a)
{
	fs_save(m->fs, &a->state);
	for (unsigned i = 0; i < HANDLES; i++) {
		buf_reset(&a->files[i]);
		if (handle_at(m, i)->file)
			fs_file_save(handle_at(m, i)->file, &a->files[i]);
	}
	a->cache_close = m->cache_close;
	a->failed_flushes = m->failed_flushes;
	acknowledge_all(m);
	sim_trace("mount %u has saved its state", m->number);
	for (uint32_t i = 0; i < fsim_cfg.fibers; i++)
		m->workers[i].fiber = NULL;
	m->fs = NULL;
	m->kv = NULL;
	m->claims_wanted = 0;
	sim_proc_die("upgrade");
}

/* Returns if it is given up. */
static void upgrade(struct fsim_mount *m, struct anchor *a)
{
	uint64_t deadline_ns = env_mono_ns(m->fs->b.env) + GIVE_UP_NS + fsim_cfg.think_max_ns;
	int err = 0;

	a->parking = true;
	while (!err && a->parked < fsim_cfg.fibers)
		err = fiber_cond_wait(&a->news, deadline_ns);
	if (!err && fs_pause(m->fs, GIVE_UP_NS, &(struct msg){""}) == 0) {
		if (fsim__goes_on(m) && sim_chance(800000))
			save_and_exit(m, a);
		(void)fiber_sleep(sim_below(NS_PER_US << sim_below(20)));
		fs_resume(m->fs);
	}
	a->parking = false;
	fiber_cond_broadcast(&a->news);
}

void hsim_take_over(struct fsim_mount *m, struct fs *fs)
{
	struct anchor *a = &anchors[m->number];
	struct msg why = {""};

	if (!hsim_is_upgrading(m))
		return;
	(void)fs_may_take_over(fs, &why);
	if (fs_saved_check(fs, buf_slice(&a->state), &why) != 0)
		sim_violation("mount %u: %s", m->number, why.text);
	for (unsigned i = 0; i < HANDLES; i++)
		if (a->files[i].len && fs_file_load(fs, buf_slice(&a->files[i]), &handle_at(m, i)->file))
			sim_violation("mount %u cannot load a file", m->number);
	fs_take_over(fs, buf_slice(&a->state));
	buf_reset(&a->state);
	m->first_session = fs_session(fs);
	sim_trace("mount %u has taken over", m->number);
	sim_fault_note(SIM_FAULT_MOUNT_UPGRADE);
}

/* ---- crashes ---- */

static void crash(void *m)
{
	fsim__kill(m);
}

bool hsim_ended(struct fsim_mount *m, bool killed)
{
	struct anchor *a = &anchors[m->number];

	buf_reset(&a->state);
	if (!hsim_interval_ns || !killed || a->trail.unstored || m->lost) {
		a->trail = (struct fs_trail){0};
		return a->recovers = a->unprotected = false;
	}
	acknowledge_all(m);
	for (unsigned i = 0; i < HANDLES && !a->recovers; i++) {
		a->open[i] = *handle_at(m, i);
		if (a->open[i].file && a->open[i].file->node->seen.type != FS_T_FILE)
			a->open[i].file = NULL; /* a device, which the kernel would open itself */
	}
	return a->recovers = true;
}

static bool has_record(struct kv_client *c, uint64_t id)
{
	struct buf from = BUF_INIT, to = BUF_INIT;
	struct txn_mini t = {0};
	struct txn_result r;
	bool yes;

	txn_result_init(&r);
	kv_session_key(&from, id);
	kv_session_key(&to, id + 1);
	txn_scan(&t, buf_slice(&from), buf_slice(&to), 1);
	yes = txn_exec(kv_client_executor(c), &t, &r) == 0 && r.reads[0].item_count == 1;
	txn_result_release(&r);
	txn_mini_release(&t);
	buf_release(&from);
	buf_release(&to);
	return yes;
}

SIM_WRAP(int, kv_client_forget, (struct kv_client *c, uint64_t id))
{
	const struct fsim_mount *m = sim_self()->user;
	int err;

	if (!has_record(c, id))
		anchors[m->number].unprotected = true;
	err = __real_kv_client_forget(c, id);
	if (!err)
		fsim__locks_gone(id);
	return err;
}

static uint64_t oldest_session(const struct anchor *a)
{
	uint64_t id = UINT64_MAX;

	for (unsigned i = 0; i < FS_TRAIL_SESSIONS; i++)
		if (a->trail.sessions[i] && a->trail.sessions[i] < id)
			id = a->trail.sessions[i];
	return id;
}

static void recover(struct fsim_mount *m, struct anchor *a)
{
	struct msg why = {""};
	int err;

	for (unsigned i = 0; i < HANDLES; i++) {
		struct fsim_handle *h = handle_at(m, i);

		*h = a->open[i];
		if (h->file)
			h->file = fs_file_reopen(m->fs, h->ino, FS_O_READ | FS_O_WRITE |
									(h->append ? FS_O_APPEND : 0));
	}
	if (sim_chance(250000))
		sim_at(sim_now() + sim_below(NS_PER_MS << sim_below(7)), crash, m);
	while ((err = fs_recover(m->fs, &why)) != 0) {
		if (err == ERR_ACCESS && !kv_id_pass(oldest_session(a), &(uint32_t){0})) {
			m->lost = true; /* the close of the store has missed that session: a remount */
			for (uint32_t i = 0; i < fsim_cfg.fibers; i++)
				fsim__forget_handles(&m->workers[i], true);
			return;
		}
		if (!fsim__is_outage(err))
			sim_violation("mount %u cannot recover: %s", m->number, why.text);
		(void)fiber_sleep(GIVE_UP_NS);
	}
	for (unsigned i = 0; i < HANDLES && a->unprotected; i++)
		handle_at(m, i)->opened_ns = 0;
	a->recovers = a->unprotected = false;
	sim_trace("mount %u has recovered", m->number);
	sim_fault_note(SIM_FAULT_MOUNT_RECOVERY);
}

/* ---- both ---- */

static void operator_fiber(void *arg)
{
	struct fsim_mount *m = arg;

	while (fiber_sleep(sim_between(NS_PER_MS, hsim_interval_ns)) == 0 && fsim__goes_on(m)) {
		if (!sim_fs_ready())
			continue;
		if (m->number > 1 && sim_chance(200000)) /* nothing excuses the garbage of mount 1 */
			sim_at(sim_now(), crash, m);
		else
			upgrade(m, &anchors[m->number]);
	}
	if (--m->fibers_left == 0)
		fiber_wake(m->waiter);
}

void hsim_begin(struct fsim_mount *m)
{
	struct anchor *a = &anchors[m->number];

	if (!hsim_interval_ns)
		return;
	a->parking = false;
	a->parked = 0;
	a->news = (struct fiber_cond){0};
	if (a->recovers)
		recover(m, a);
	m->fibers_left++;
	CHECK(fiber_start(m->fs->b.fibers, operator_fiber, m) == 0);
}
