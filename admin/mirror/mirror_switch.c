#include "admin/mirror/mirror_switch.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "base/err.h"
#include "fs/hold/fs_inherit.h"
#include "kv/roster/rescue.h"

static int enter(struct mirror *mi, enum kv_site_state state, struct msg *m)
{
	mi->site.state = state;
	return kv_site_put(mi->standby, &mi->site, m);
}

/* ---- demoting ---- */

/* Only its id matters: each snapshot with a higher one holds the last state, too. */
static int take_last_snapshot(struct mirror *mi, struct msg *m)
{
	char name[KV_SNAP_NAME_MAX + 1];
	const struct kv_snap_request q = {.name = name, .temporary = true};
	struct kv_snap last;
	int err;

	snprintf(name, sizeof(name), "demote-%016" PRIx64, env_random(mi->config.env));
	err = kv_snap_create(mi->standby, &q, &last, m);
	if (err)
		return msg_wrap(m, err, "cannot take the last snapshot");
	mi->site.last_id = last.id;
	mi->site.since_ns = last.time_ns;
	return enter(mi, KV_SITE_DEMOTED, m);
}

int mirror_demote(struct mirror *mi, struct msg *m)
{
	int err = 0;

	if (kv_site_is_standby(&mi->site))
		return msg_set(m, ERR_INVAL, "this store is a standby: demote its source instead");
	if (mi->site.state == KV_SITE_SOURCE)
		err = enter(mi, KV_SITE_DEMOTING, m);
	if (!err)
		err = kv_site_enforce(mi->standby, &mi->site, m);
	return err || mi->site.state == KV_SITE_DEMOTED ? err : take_last_snapshot(mi, m);
}

/* ---- promoting ---- */

int mirror_check_promotion(const struct kv_site *s, struct msg *m)
{
	if (s->state == KV_SITE_DEMOTED)
		return msg_set(m, ERR_PERM, "this store is demoted, so its standby may take writes");
	if (s->state != KV_SITE_STANDBY)
		return 0;
	if (s->phase == MIRROR_OWN)
		return msg_set(m, ERR_PERM, "this store has not begun to follow the other site");
	if (!s->latest_id && !(s->base.source_id && s->phase == MIRROR_IDLE))
		return msg_set(m, ERR_STALE, "this standby has no complete copy; see `paxfs mirror`");
	return s->final ? 0 : msg_set(m, ERR_PERM, "this standby may lack changes of its source");
}

static int permit(const struct mirror *mi, bool force, struct msg *m)
{
	int err = mirror_check_promotion(&mi->site, m);

	return err == ERR_PERM && force ? 0 : err;
}

/* The source may have given out further numbers, and its mounts may meet this site's files later. */
static int skip_inodes(struct kv_client *c)
{
	struct buf key = BUF_INIT;
	struct txn_result r;
	struct txn_mini q;
	int err;

	txn_mini_init(&q);
	txn_result_init(&r);
	kv_meta_key(&key, KV_KEY_INODES);
	buf_must(&key);
	txn_add(&q, buf_slice(&key), (struct txn_field){.width = 8}, KV_RESCUE_INODE_LEAP, true);
	err = txn_exec(kv_client_executor(c), &q, &r);
	txn_result_release(&r);
	txn_mini_release(&q);
	buf_release(&key);
	return err;
}

static int prepare_files(struct mirror *mi, struct msg *m)
{
	struct fs_backend backend;
	int err = mirror_undo(mi, m);

	if (err)
		return err;
	CHECK(mi->site.phase == MIRROR_IDLE);
	fs_backend_kv(&backend, mi->standby, mi->config.env, mi->config.fibers);
	err = fs_inherit_garbage(&backend);
	err = mirror_blame(m, err ? err : skip_inodes(mi->standby), "standby");
	return err ? err : mirror_vouch(mi, m);
}

static int prepare_standby(struct mirror *mi, bool force, struct msg *m)
{
	struct msg unused = {""};
	int err = mirror_take_over_as_is(mi, m);

	if (!err) /* the last writer may have changed the record */
		err = permit(mi, force, m);
	if (!err)
		err = enter(mi, KV_SITE_PROMOTING, m);
	if (err)
		return err;
	err = mi->site.phase == MIRROR_OWN ? 0 : prepare_files(mi, m);
	if (err == ERR_NOSPACE || err == ERR_STALE) /* only further steps may help */
		(void)enter(mi, KV_SITE_STANDBY, &unused);
	return err;
}

static int become_source(struct mirror *mi, struct msg *m)
{
	struct kv_site *s = &mi->site;

	s->final = false;
	s->writer = s->last_id = s->error_ns = 0;
	s->error[0] = '\0';
	memset(s->successor, 0, sizeof(s->successor));
	mi->is_writer = false;
	return enter(mi, KV_SITE_SOURCE, m);
}

int mirror_promote(struct mirror *mi, bool force, struct msg *m)
{
	int err = permit(mi, force, m);

	if (!err && kv_site_is_standby(&mi->site))
		err = prepare_standby(mi, force, m);
	if (!err && mi->site.state != KV_SITE_SOURCE)
		err = become_source(mi, m);
	return err ? err : kv_site_enforce(mi->standby, &mi->site, m);
}
