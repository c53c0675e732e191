/* A program gets only ENOSPC from a full store. The log says what to do. */
#include "base/logger.h"
#include "mount/mount_internal.h"
#include "observe/health/snapshot_advice.h"

#define PAUSE_NS (10 * NS_PER_S) /* between two lines: each asks all groups */

/* A confined key may not measure snapshots, and cannot delete one. */
void mount__advise_on_space(struct mount *mt, struct msg *m)
{
	if (!mt->stopping && !mt->cfg->options->volume.root)
		snapshot_advice_ask(mt->client, mt->cfg->endpoints, m);
}

static void teller_main(void *arg)
{
	struct mount *mt = arg;
	struct msg advice = {"delete files, or enlarge the disks that `paxfs health` names"};

	mount__advise_on_space(mt, &advice);
	log_warn("no space left in the store: " LOG_NAME, advice.text);
}

void mount__tell_full(struct mount *mt)
{
	uint64_t now = env_mono_ns(loop_env(mt->loop));

	if (mt->stopping || mt->full.teller.count > 0 || now < mt->full.next_ns)
		return;
	mt->full.next_ns = now + PAUSE_NS;
	(void)fiber_group_start(&mt->full.teller, loop_fibers(mt->loop), teller_main, mt);
}

void mount__full_stop(struct mount *mt)
{
	fiber_group_interrupt(&mt->full.teller);
	fiber_group_join(&mt->full.teller);
}
