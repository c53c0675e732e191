#include "mount/handover/mount_standby.h"

#include <poll.h>
#include <signal.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/u64.h"
#include "mount/handover/anchor.h"
#include "mount/handover/anchor_link.h"
#include "mount/handover/mount_takeover.h"

#define LOOK_NS (100 * NS_PER_MS)

/* The anchor waits one session timeout. A failed upgrade or two more crashes use up a part of it. */
static uint64_t announce_after_ns(const struct mount *mt)
{
	return u64_min(mt->cfg->options->session_ns, ANCHOR_CRASHES_NS) / ANCHOR_CRASHES;
}

/* It ends like a successor that the anchor has dismissed, so the mount has the same exit status. */
static void heed_stop(const struct mount_standby *s)
{
	if (!s->announced || !s->mount->asked_to_stop)
		return;
	(void)mount__give_up(s->mount, "it must end, and its server has not reached the store");
	(void)raise(SIGKILL);
}

static void heed_unmount(const struct mount_standby *s)
{
	struct anchor_link *anchor = s->mount->cfg->anchor;

	if (!s->announced || poll(&(struct pollfd){.fd = anchor->fuse_fd}, 1, 0) != 1)
		return;
	anchor_link_failed(anchor, ERR_IO, "the mount has ended while it waited for the store");
	_exit(1);
}

static void look(struct env_timer *t)
{
	struct mount_standby *s = container_of(t, struct mount_standby, timer);
	struct mount *mt = s->mount;
	struct env *env = loop_env(mt->loop);
	uint64_t now_ns = env_mono_ns(env), timeout_ns = mt->cfg->options->timeout_ns;

	CHECK(!mt->mounted && mt->request_count == 0);
	heed_stop(s);
	heed_unmount(s);
	if (!s->announced && now_ns - s->begin_ns >= announce_after_ns(mt)) {
		s->announced = true;
		anchor_link_serving(mt->cfg->anchor, NULL);
		log_warn(LOG_NAME ": the new server waits for the store", mt->cfg->mountpoint);
	}
	if (mt->after_crash)
		mount__recover_fail_calls(mt, timeout_ns && now_ns - s->begin_ns >= timeout_ns);
	env_timer_set(env, t, now_ns + LOOK_NS);
}

void mount__standby_begin(struct mount_standby *s, struct mount *mt)
{
	struct env *env = loop_env(mt->loop);

	CHECK(!s->mount && mt->state->locked);
	*s = (struct mount_standby){.timer.fire = look, .mount = mt, .begin_ns = env_mono_ns(env)};
	env_timer_set(env, &s->timer, s->begin_ns + LOOK_NS);
}

void mount__standby_end(struct mount_standby *s, int err)
{
	if (!s->mount)
		return;
	env_timer_cancel(loop_env(s->mount->loop), &s->timer);
	if (err)
		heed_stop(s);
}
