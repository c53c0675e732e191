/* A successor's start (README.md, "Taking over"). */
#include "mount/handover/mount_takeover.h"

#include <unistd.h>

#include "base/err.h"
#include "base/logger.h"
#include "fs/notify/fs_tracker.h"
#include "mount/cache/mount_pages.h"
#include "mount/handover/anchor_link.h"
#include "mount/handover/mount_saved.h"
#include "mount/handover/mount_standby.h"
#include "mount/mount_calls.h"
#include "mount/mount_pins.h"
#include "mount/notify/mount_notify.h"
#include "mount/views/mount_views.h"

#define LOCK_AGAIN_NS (200 * NS_PER_US)
#define STORE_AGAIN_NS (100 * NS_PER_MS)

static_assert(NODE_SLOTS <= HANDOVER_VIEW_SLOTS, "each slot has its count");
static_assert(MOUNT_NAMES == HANDOVER_NAMES, "each name has its thread");
static_assert(FS_NAME_MAX + 1 == sizeof(((struct handover_head *)0)->control_dir), "any name fits");

/* ---- what stays the same for all servers of a mount ---- */

void mount__share_identity(struct mount *mt)
{
	const struct mount_snapshot *mounted = mt->views->snapshots.mounted;
	struct handover_head *head = mt->state->head;

	head->top = mt->top;
	head->fingerprint = fs_fingerprint(mt->fs, mt->top);
	head->snapshot = mounted ? mounted->pinned.id : 0;
	head->observer = mt->cfg->options->observer;
	if (mt->views->snapshots.treeless)
		head->observer |= HANDOVER_TREELESS;
	if (mt->is_reader)
		head->observer |= HANDOVER_READER;
	memcpy(head->control_dir, mt->views->name, sizeof(head->control_dir));
	head->saved_version = mount__saved_version(mt);
	head->phase = HANDOVER_SERVING;
}

static int check_identity(struct mount *mt)
{
	const struct handover_head *head = mt->state->head;

	if (head->fingerprint != fs_fingerprint(mt->fs, head->top))
		return msg_set(mt->msg, ERR_IDENTITY, "the store at %s is not the mounted one",
			       mt->cfg->endpoints);
	if ((head->observer & ~(HANDOVER_TREELESS | HANDOVER_READER)) != mt->cfg->options->observer)
		return msg_set(mt->msg, ERR_ACCESS,
			       "the key has another role than at the start: unmount, and mount again");
	return 0;
}

static void inherit(struct mount *mt)
{
	const struct handover_head *head = mt->state->head;
	struct mount_views *views = mt->views;

	mt->top = mt->calls->busy.root = head->top;
	views->generation = (uint32_t)head->fingerprint;
	memcpy(views->name, head->control_dir, FS_NAME_MAX);
	views->last_node = head->last_node;
	if (head->last_view)
		views->last_id = head->last_view;
	for (uint32_t i = 0; i < NODE_SLOTS; i++)
		views->slots[i].lookups = head->view_lookups[i];
	if (head->crashes > 0)
		mount__inodes_inherit(mt->inodes);
	mount__handles_adopt(mt);
	mount__slots_adopt(mt);
}

/* ---- before the turn: a failure leaves the mount as it is ---- */

int mount__give_up(struct mount *mt, const char *why)
{
	anchor_link_abort(mt->cfg->anchor, why);
	return msg_set(mt->msg, ERR_IO, "%s", why);
}

/* Under the lock. */
static int check_resumable(struct mount *mt)
{
	const struct handover_head *head = mt->state->head;

	if (head->phase == HANDOVER_NEW)
		return mount__give_up(mt, "the server died before the mount was ready");
	if (head->phase == HANDOVER_SERVING && head->trail.unstored)
		return mount__give_up(mt, "the server died with changes that were not durable yet");
	return 0;
}

/* Only a running server is worth the wait for the store. The anchor may give another successor the
 * turn, so this one does not keep the lock. */
static int prepare(struct mount *mt)
{
	bool served = handover_state_lock(mt->state) == ERR_BUSY;
	int err = served ? 0 : check_resumable(mt);

	handover_state_unlock(mt->state);
	if (!served)
		return err;
	err = mount__saved_readable(mt->state->head->saved_version, mt->msg);
	if (!err)
		err = mount__connect(mt, false);
	if (!err)
		err = check_identity(mt);
	return err ? err : fs_may_take_over(mt->fs, mt->msg);
}

static int await_turn(struct mount *mt)
{
	int err = anchor_link_await_turn(mt->cfg->anchor);

	while (!err && (err = handover_state_lock(mt->state)) == ERR_BUSY)
		err = fiber_sleep(LOCK_AGAIN_NS);
	if (err)
		return msg_set(mt->msg, err, "cannot take the mount over: %s", err_text(err));
	return check_resumable(mt);
}

/* ---- the turn ---- */

/* A blank node that replaces a lost one gives ERR_NOT_READY. */
bool mount__outwaits(int err)
{
	return (err == ERR_TIMEOUT || err == ERR_OUTCOME || err == ERR_SESSION ||
		err == ERR_UNREACHABLE || err == ERR_NOT_READY) &&
	       fiber_sleep(STORE_AGAIN_NS) == 0;
}

/* Only the first client of a transport gets leases. */
static int reconnect(struct mount *mt, bool session)
{
	int err;

	do {
		fs_close(mt->fs);
		mt->fs = NULL;
		kv_client_close(mt->client);
		mt->client = NULL;
		kv_transport_net_free(mt->transport);
		mt->transport = NULL;
		err = kv_transport_net_new(mt->loop, &mt->transport);
		if (err)
			return msg_set(mt->msg, err, "%s", err_text(err));
		err = mount__connect(mt, session);
	} while (!mt->asked_to_stop && mount__outwaits(err));
	return err ? err : check_identity(mt);
}

static int take_turn(struct mount *mt, struct mount_standby *standby)
{
	int err;

	mt->after_crash = mt->state->head->phase == HANDOVER_SERVING;
	mt->state->head->crashes += mt->after_crash;
	inherit(mt);
	err = mount__session_inherit(mt, mt->cfg->anchor->fuse_fd);
	if (err)
		return err;
	if (mount_options_kernel_leases(mt->cfg->options) && (err = mount__answers_inherit(mt)) != 0)
		return msg_set(mt->msg, err, "%s", err_text(err));
	if (mt->after_crash)
		mount__recover_survey(mt);
	if (!mt->fs) { /* no upgrade is under way, which an early SERVING would complete */
		mount__standby_begin(standby, mt);
		err = reconnect(mt, false);
	}
	if (!err && mt->after_crash)
		err = reconnect(mt, true);
	if (err)
		return err;
	mount__pins_inherit(mt);
	return mt->after_crash ? mount__recover(mt) : mount__resume(mt);
}

/* The predecessor has the port until its last thread has ended. */
static void start_metrics(struct mount *mt)
{
	if (!mt->metrics.exporter && mount__metrics_start(mt) != 0 && mt->predecessor_gone)
		log_warn("the mount goes on without metrics: %s", mt->msg->text);
}

int mount__take_over(struct mount *mt)
{
	struct mount_standby standby = {0};
	int err = prepare(mt);

	if (!err)
		err = await_turn(mt);
	if (err)
		return err;
	mt->device = mt->cfg->anchor->device;
	err = take_turn(mt, &standby);
	mount__standby_end(&standby, err);
	if (!err)
		err = mount__session_serve(mt);
	if (err) { /* a clean end would close the session and the files, which the next one needs */
		log_error("cannot take " LOG_NAME " over: %s", mt->cfg->mountpoint, mt->msg->text);
		anchor_link_failed(mt->cfg->anchor, err, mt->msg->text);
		_exit(1);
	}
	mt->state->head->saved_version = mount__saved_version(mt);
	mt->mounted = true;
	mount__pins_watch(mt);
	fs_notices_resume(mt->fs);
	if (mount__notify_start(mt) != 0)
		log_error("file watchers get no events from other machines: %s", mt->msg->text);
	start_metrics(mt);
	return 0;
}

void mount__predecessor_gone(void *mount)
{
	struct mount *mt = mount;

	mt->predecessor_gone = true;
	if (!mt->mounted || mt->stopping)
		return;
	start_metrics(mt);
	if (mt->after_crash) /* its threads may have changed pages and sizes until now */
		mount__pages_doubt(mt);
}
