/* Deferred expiry (kv/client/README.md). No call may wait for the end of a deferral. */
#include <string.h>

#include "kv/kv.h"
#include "tests/sim/faults/sim_attack.h"
#include "tests/sim/workloads/sim_fsync.h"

#define DEFERRAL_NS (90 * NS_PER_S) /* the last checks outwait it */
#define WAIT_MAX_NS (70 * NS_PER_S)

static struct fsim_mount *mounts[FSIM_MOUNTS_MAX];

void ysim_draw_deferral(struct fsim_mount *m)
{
	mounts[m->number - 1] = m;
	m->deferral_ns = m->cache_fsync && sim_chance(800000) ? DEFERRAL_NS : 0;
	m->lock_deferral_ns = m->cache_fsync ? 0 : DEFERRAL_NS;
	m->was_overdue = false;
	sim_fs_stats.fsync[SIM_FSYNC_DEFERS] += m->deferral_ns != 0;
}

/* Mounts that go on would soon want the claims of a silent one. */
void ysim_silence_all(uint64_t ns)
{
	for (uint32_t i = 0; i < fsim_cfg.mounts; i++) {
		if (sim_chance(500000))
			fsim__pause(mounts[i], ns + sim_below(NS_PER_S));
		else if (fsim__goes_on(mounts[i]))
			sim_attack_cut(mounts[i]->machine.id, true, true, ns + sim_below(NS_PER_S));
	}
}

SIM_WRAP(uint64_t, kv_client_bury, (struct kv_client * c, struct kv_burial *b))
{
	uint64_t ns = __real_kv_client_bury(c, b);

	for (uint32_t i = 0; i < FSIM_MOUNTS_MAX; i++) {
		struct fsim_mount *m = mounts[i];
		const struct kv_deferral *d = NULL;

		if (m && m->proc && m->fs && !m->lost)
			d = kv_client_deferral(c, fs_session(m->fs));
		if (d && d->overdue) {
			m->was_overdue = true;
		} else if (d && m->lock_deferral_ns && m->was_overdue) {
			sim_fs_stats.fsync[SIM_FSYNC_LOCKS_KEPT]++;
			m->was_overdue = false;
		}
	}
	return ns;
}

SIM_WRAP(void, kv__defer_expires, (uint64_t id, const char *obstructs))
{
	if (!obstructs && sim_fs_oldest_ns() && sim_now() - sim_fs_oldest_ns() > WAIT_MAX_NS)
		sim_violation("a call has waited out the deferral of session %llu",
			      (unsigned long long)id);
	sim_fs_stats.fsync[SIM_FSYNC_CLAIM_ENDS] += obstructs && strstr(obstructs, "a call");
	sim_fs_stats.fsync[SIM_FSYNC_ASKING_ENDS] += obstructs && strstr(obstructs, "a lock");
	__real_kv__defer_expires(id, obstructs);
}
