#include "admin/mirror/mirror_switch.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "base/err.h"
#include "fs/hold/fs_inherit.h"
#include "kv/roster/rescue.h"

#define LAST_STEPS 2u /* the first one may have begun before the demotion */

static int enter(struct mirror *mi, enum kv_site_state state, struct msg *m)
{
	mi->site.state = state;
	return kv_site_put(mi->standby, &mi->site, m);
}

/* ---- demoting ---- */

bool mirror_is_named(const struct kv_follower *f, const char *word)
{
	char id[33];

	cluster_id_text(f->store, id);
	return strlen(word) >= 8 && strncmp(id, word, strlen(word)) == 0;
}

/* A standby without a copy does not count: the command may have been typed at the wrong store. */
static int find_successor(struct mirror *mi, const char *to, bool force, struct msg *m)
{
	const uint8_t *last = NULL;
	struct kv_followers all = {0};
	int err = kv_followers_list(mi->standby, &all, m);
	uint32_t found = 0;

	for (uint32_t i = 0; i < all.count; i++) {
		const struct kv_follower *f = &all.items[i];

		if (!f->base_time_ns || (to && !mirror_is_named(f, to)))
			continue;
		found += !last || memcmp(last, f->store, sizeof(f->store)) != 0;
		last = f->store;
	}
	if (last && found == 1)
		memcpy(mi->site.successor, last, KV_CLUSTER_ID_SIZE);
	kv_followers_release(&all);
	if (err || found == 1 || (!to && (force || mi->site.state != KV_SITE_SOURCE)))
		return err;
	if (found > 1 || to)
		return msg_set(m, ERR_INVAL,
			       "--to must name one standby with a copy; `paxfs mirror` lists the ids");
	return msg_set(m, ERR_INVAL,
		       "no standby has a copy of this store; --force stops its writes all the same");
}

/* The choice stands until this store is promoted again: its successor may take writes already. */
int mirror_choose_successor(struct mirror *mi, const char *to, bool force, struct msg *m)
{
	static const uint8_t none[KV_CLUSTER_ID_SIZE];
	struct kv_site *s = &mi->site;
	char id[33];
	int err;

	if (memcmp(s->successor, none, sizeof(none)) != 0) {
		cluster_id_text(s->successor, id);
		if (to && strncmp(id, to, strlen(to)) != 0)
			return msg_set(m, ERR_INVAL, "this store is demoted for the standby %.8s", id);
		return 0;
	}
	err = find_successor(mi, to, force, m);
	return err || s->state == KV_SITE_SOURCE ? err : kv_site_put(mi->standby, s, m);
}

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

int mirror_choose_state(struct mirror *mi, const char *name, struct mirror_promotion *p, struct msg *m)
{
	int err;

	if (!kv_site_is_standby(&mi->site))
		return msg_set(m, ERR_INVAL,
			       "this store is no standby, or is promoted already: `paxfs snapshot "
			       "restore` brings its files back");
	err = kv_snap_find(mi->standby, name, &p->at, m);
	if (!err && p->at.kind == KV_SNAP_TEMPORARY)
		return msg_set(m, ERR_INVAL, "snapshot \"%s\" is no finished step", name);
	return err;
}

int mirror_take_last_step(struct mirror *mi, const struct mirror_promotion *p, struct msg *m)
{
	struct kv_site theirs;
	int err = kv_site_get(mi->source, &theirs, m);
	char id[33];

	if (!err && theirs.state != KV_SITE_DEMOTED)
		(void)mirror_check_source(mi, m); /* records that the last step is not final */
	if (!err && kv_site_is_standby(&theirs))
		return msg_set(m, ERR_INVAL, "the source has become the standby of another site");
	if (!err && theirs.state != KV_SITE_DEMOTED)
		return msg_set(m, ERR_PERM,
			       "the source is not demoted: run `paxfs mirror demote` there first");
	if (!err && p->at.id) /* a step lets older ones expire */
		err = kv_site_keep(mi->standby, &p->at, p->at.name, m);
	for (uint32_t i = 0; !err && i < LAST_STEPS && (i == 0 || !mi->site.final); i++)
		err = mirror_step(mi, m);
	if (err || mi->site.final)
		return err;
	cluster_id_text(kv_client_layout(mi->standby)->cluster, id);
	return msg_set(m, ERR_PERM,
		       "the source has not chosen this standby: run `paxfs mirror demote --to %.8s` "
		       "there. If the chosen one is lost, use --force", id);
}

int mirror_check_promotion(const struct kv_site *s, const struct mirror_promotion *p, struct msg *m)
{
	if (s->state == KV_SITE_DEMOTED)
		return msg_set(m, ERR_PERM, "this store is demoted, so its standby may take writes");
	if (s->state == KV_SITE_PROMOTING && s->last_id && !p->at.id)
		return msg_set(m, ERR_PERM,
			       "a promotion with --at has not finished: repeat it with the same --at. "
			       "Without --at, this store serves its latest state");
	if (s->state != KV_SITE_STANDBY)
		return 0;
	if (s->phase == MIRROR_OWN)
		return msg_set(m, ERR_PERM, "this store has not begun to follow the other site");
	if (!p->at.id && !s->latest_id && !(s->base.source_id && s->phase == MIRROR_IDLE))
		return msg_set(m, ERR_STALE, "this standby has no complete copy; see `paxfs mirror`");
	return s->final ? 0 : msg_set(m, ERR_PERM, "this standby may lack changes of its source");
}

static int permit(const struct mirror *mi, const struct mirror_promotion *p, struct msg *m)
{
	int err = mirror_check_promotion(&mi->site, p, m);

	return err == ERR_PERM && p->force ? 0 : err;
}

/* A group that lacks the latest step has gone back in time, so its live keys are no better. */
static int check_whole(struct mirror *mi, const struct mirror_promotion *p, struct msg *m)
{
	uint64_t id = p->at.id || mi->site.phase == MIRROR_OWN ? p->at.id : mi->site.latest_id;
	bool lacks = false;
	int err = id ? kv_site_lacks(mi->standby, id, &lacks, m) : 0;

	if (err || !lacks)
		return err;
	return msg_set(m, ERR_STALE,
		       "a group lacks its part of %s: see `paxfs snapshot ls`, and choose an earlier "
		       "state with --at",
		       p->at.id ? p->at.name : "the latest step");
}

static int check_fit(struct mirror *mi, uint64_t id, struct msg *m)
{
	struct kv_space space;

	if (kv_client_space(mi->standby, &space) != 0 || !space.total)
		return 0;
	return mirror_check_space(mi, id, space.free, m);
}

static int commit_live_keys(struct mirror *mi, struct msg *m)
{
	char name[KV_SNAP_NAME_MAX + 1] = "before-promotion";
	int err = ERR_EXISTS;

	for (uint32_t nth = 1; err == ERR_EXISTS && nth <= KV_SNAPS_MAX; nth++) {
		if (nth > 1)
			snprintf(name, sizeof(name), "before-promotion.%u", nth);
		err = kv_site_commit(mi->standby, &mi->site, name, m);
	}
	return err;
}

/* Below level 7, a restore that stopped halfway would also keep the latest step from being promoted. */
static int prepare_going_back(struct mirror *mi, struct mirror_promotion *p, bool resumes, struct msg *m)
{
	struct kv_site *s = &mi->site;
	int err = kv_site_keep(mi->standby, &p->at, p->at.name, m);

	if (!err && !resumes) /* else the check would count the keys that are restored already */
		err = check_fit(mi, p->at.id, m);
	if (err == ERR_NOSPACE && (mirror_is_under_way(s) || s->phase == MIRROR_TORN) && s->latest_id) {
		err = mirror_undo(mi, m); /* half a step may hold the space */
		err = err ? err : check_fit(mi, p->at.id, m);
	}
	if (!err && !s->latest_id && s->phase == MIRROR_IDLE) /* only the live keys have that state */
		err = commit_live_keys(mi, m);
	return err ? err : kv_site_preserve(mi->standby, s->latest_id, p->kept, m);
}

/* Data versions will recur with other contents, so the cluster number rises first. The record names
 * the earlier state only at the end: until then, a forced promotion still gives the latest step. */
static int go_back(struct mirror *mi, struct mirror_promotion *p, bool resumes, struct msg *m)
{
	struct kv_site *s = &mi->site;
	int err = prepare_going_back(mi, p, resumes, m);

	if (err)
		return err;
	s->renumber = mirror_number(mi) + 1;
	err = kv_site_put(mi->standby, s, m);
	if (!err)
		err = mirror_take_over(mi, m);
	if (!err && s->state != KV_SITE_PROMOTING)
		err = msg_set(m, ERR_CONDITION, "another command has ended this promotion");
	if (!err)
		err = mirror_restore(mi, p->at.id, m);
	if (err)
		return msg_wrap(m, err, "cannot go back to %s", p->at.name);
	s->latest_id = p->at.id;
	s->last_id = 0;
	s->base = (struct kv_site_step){.time_ns = p->at.time_ns};
	s->final = false;
	mirror_enter(s, MIRROR_IDLE);
	return kv_site_put(mi->standby, s, m);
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
	err = mirror_take_version(mi, &backend, m);
	if (err)
		return err;
	err = fs_inherit_garbage(&backend);
	err = mirror_blame(m, err ? err : skip_inodes(mi->standby), "standby");
	return err ? err : mirror_vouch(mi, m);
}

static int prepare_standby(struct mirror *mi, struct mirror_promotion *p, struct msg *m)
{
	struct msg unused = {""};
	int err = mirror_take_over_as_is(mi, m);
	struct kv_site *s = &mi->site;
	bool resumes = s->state == KV_SITE_PROMOTING && s->last_id == p->at.id &&
		       s->phase == MIRROR_TORN;

	if (!err) /* the last writer may have changed the record */
		err = permit(mi, p, m);
	if (err)
		return err;
	s->last_id = p->at.id != s->latest_id || s->phase == MIRROR_OWN ? p->at.id : 0;
	err = enter(mi, KV_SITE_PROMOTING, m);
	if (err)
		return err;
	err = check_whole(mi, p, m);
	if (!err && s->last_id)
		err = go_back(mi, p, resumes, m);
	if (!err && mi->site.phase != MIRROR_OWN)
		err = prepare_files(mi, m);
	if (mi->is_writer && (err == ERR_NOSPACE || err == ERR_STALE)) /* further steps may help */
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

int mirror_promote(struct mirror *mi, struct mirror_promotion *p, struct msg *m)
{
	int err = permit(mi, p, m);

	if (!err && kv_site_is_standby(&mi->site))
		err = prepare_standby(mi, p, m);
	if (!err && mi->site.state != KV_SITE_SOURCE)
		err = become_source(mi, m);
	return err ? err : kv_site_enforce(mi->standby, &mi->site, m);
}
