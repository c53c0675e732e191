/* The standby's side alone: becoming its writer, and undoing half a step. */
#include <inttypes.h>

#include "admin/mirror/mirror.h"
#include "base/check.h"
#include "base/err.h"
#include "base/fiber.h"
#include "base/u64.h"
#include "fs/fs.h"
#include "kv/features.h"
#include "kv/roster/report.h"
#include "kv/roster/rescue.h"
#include "kv/roster/steer.h"
#include "kv/session.h"

#define RENUMBER_NS (60 * NS_PER_S) /* for each request; a halting node flushes first */

void mirror_close(struct mirror *mi)
{
	kv_client_close(mi->standby);
	mi->standby = NULL;
	mi->is_writer = false;
}

/* ---- connecting ---- */

/* Old disk images of the standby may know this session, and take its writes in any phase. */
static int read_record(struct mirror *mi, struct msg *m)
{
	uint64_t version = mi->site.version;
	int err = kv_site_get(mi->standby, &mi->site, m);

	mi->went_back |= mi->site.version < version;
	return err;
}

static int read_site(struct mirror *mi, struct msg *m)
{
	uint64_t version = mi->site.version;
	int err = mi->standby ? 0 : kv_client_open(&mi->config, &mi->standby, m);

	if (!err)
		err = read_record(mi, m);
	if (err || mi->site.version != version || kv_client_id(mi->standby) != mi->site.writer ||
	    kv_client_session_lost(mi->standby))
		mi->is_writer = false;
	return err;
}

static int renumber(struct mirror *mi, uint32_t least, struct msg *m)
{
	const struct kv_rescue_config cfg = {.transport = mi->config.transport,
					     .env = mi->config.env,
					     .endpoints = mi->config.endpoints,
					     .timeout_ns = RENUMBER_NS};

	mirror_close(mi);
	return kv_rescue_renumber(&cfg, least, m);
}

int mirror_connect(struct mirror *mi, struct msg *m)
{
	int err = read_site(mi, m);
	struct msg why = {""};

	if (err != ERR_TIMEOUT && err != ERR_UNREACHABLE)
		return err;
	switch (renumber(mi, 0, &why)) {
	case 0: return read_site(mi, m);
	case ERR_ABORTED: return msg_set(m, ERR_ABORTED, "%s", why.text);
	default: return err;
	}
}

/* ---- taking over ---- */

/* Two programs that took over from each other in turn would never finish a step. */
static int yield_to_successor(struct mirror *mi, struct msg *m)
{
	struct buf key = BUF_INIT;
	struct txn_result r;
	struct txn_mini q;
	int err;

	if (!mi->session || mi->site.writer <= mi->session)
		return 0;
	txn_mini_init(&q);
	txn_result_init(&r);
	kv_session_key(&key, mi->site.writer);
	buf_must(&key);
	txn_if_absent(&q, buf_slice(&key));
	err = txn_exec(kv_client_executor(mi->standby), &q, &r);
	txn_result_release(&r);
	txn_mini_release(&q);
	buf_release(&key);
	if (err == ERR_CONDITION)
		return msg_set(m, ERR_LOCKED, "another `paxfs mirror` command has taken over");
	return mirror_blame(m, err, "standby");
}

int mirror_has_changed(struct kv_client *c, uint64_t id, bool *changed, struct msg *m)
{
	struct kv_pager p;
	int err = 0;

	kv_pager_init(&p, c, (struct slice){0}, (struct slice){0});
	p.skipped_kinds = KV_KINDS_OF_SITE;
	*changed = false;
	while (!err && !*changed && !p.done) {
		err = kv_changes_next(&p, KV_STATE_LIVE, id);
		*changed = p.count > 0;
	}
	kv_pager_release(&p);
	return err ? msg_set(m, err, "%s", err_text(err)) : 0;
}

/* The last writer may have written to old disk images, and died before it saw their record. */
static int notice_stray_keys(struct mirror *mi, struct msg *m)
{
	const struct kv_site *s = &mi->site;
	bool changed;
	int err;

	if (s->state != KV_SITE_STANDBY || s->phase != MIRROR_IDLE || (!s->latest_id && s->base.time_ns))
		return 0;
	err = mirror_has_changed(mi->standby, s->latest_id, &changed, m);
	mi->went_back |= changed;
	return err == ERR_STALE ? 0 : mirror_blame(m, err, "standby");
}

static int become_writer(struct mirror *mi, struct msg *m)
{
	int err = yield_to_successor(mi, m);

	if (err)
		return err;
	err = kv_site_take_over(mi->standby, &mi->site, m);
	if (kv_client_id(mi->standby))
		mi->session = kv_client_id(mi->standby);
	if (!err)
		err = notice_stray_keys(mi, m);
	mi->is_writer = !err;
	return err;
}

int mirror_abandon(struct mirror *mi, struct msg *m)
{
	int err;

	CHECK(mi->is_writer);
	mi->site.number = mirror_number(mi);
	mirror_enter(&mi->site, MIRROR_TORN);
	err = kv_site_put(mi->standby, &mi->site, m);
	if (!err)
		mi->went_back = false;
	return err;
}

static int notice_rescue(struct mirror *mi, struct msg *m)
{
	const struct mirror_facts f = {.number = mirror_number(mi), .went_back = mi->went_back};

	return mirror_doubts_phase(&mi->site, &f) ? mirror_abandon(mi, m) : 0;
}

/* A node draws this number at each start. */
static int read_boot(struct mirror *mi, uint64_t *boot, struct msg *m)
{
	struct buf reply = BUF_INIT;
	struct kv_report r = {0};
	int err = kv_site_leader_report(mi->standby, &reply, m);

	if (!err)
		err = mirror_blame(m, kv_report_decode(buf_slice(&reply), &r), "standby");
	*boot = r.boot;
	kv_report_release(&r);
	buf_release(&reply);
	return err;
}

static int take_record(struct mirror *mi, struct msg *m)
{
	int err = mi->is_writer ? 0 : become_writer(mi, m);

	if (!err && mi->site.phase > MIRROR_OWN)
		err = msg_set(m, ERR_UNSUPPORTED, "a newer version of paxfs has begun this step");
	if (!err)
		err = read_boot(mi, &mi->boot, m);
	return err ? err : notice_rescue(mi, m);
}

int mirror_take_over(struct mirror *mi, struct msg *m)
{
	int err = mirror_connect(mi, m);

	if (!err && kv_site_is_standby(&mi->site) && mi->site.renumber > mirror_number(mi)) {
		err = renumber(mi, mi->site.renumber, m);
		if (!err)
			err = read_site(mi, m);
	}
	if (!err)
		err = take_record(mi, m);
	if (!err && mi->site.renumber > mirror_number(mi))
		err = msg_set(m, ERR_BUSY, "the cluster number has not risen yet; try again");
	return err;
}

int mirror_take_over_as_is(struct mirror *mi, struct msg *m)
{
	int err = mirror_connect(mi, m);
	struct msg unused = {""};

	if (!err && mi->site.renumber > mirror_number(mi)) {
		(void)renumber(mi, 0, &unused); /* a cut rise may have halted a minority */
		err = read_site(mi, m);
	}
	return err ? err : take_record(mi, m);
}

/* ---- version 3 of the file system ---- */

/* Nodes of 0.7.0 may be below level 8. If the standby has the level, the controller agrees at once,
 * also while a node is down. */
static int raise_level(struct mirror *mi, struct msg *m)
{
	struct kv_steer_route route = {mi->config.transport, mi->config.env, mi->config.endpoints,
				       env_mono_ns(mi->config.env) + RENUMBER_NS};
	struct kv_steer q = {KV_STEER_FINISH, .number = KV_LEVEL_NEAR_STRIPES};
	struct buf papers = BUF_INIT;
	int err;

	memcpy(q.cluster, kv_client_layout(mi->standby)->cluster, sizeof(q.cluster));
	err = kv_steer_call(&route, &q, &papers, m);
	buf_release(&papers);
	return err ? msg_wrap(m, err, "the source's file system has version 3, so the standby needs "
				      "level 8: see `paxfs upgrade` there")
		   : 0;
}

/* After a failover, only one of the two may be raised. No number that either has shown comes again. */
int mirror_take_counter(struct mirror *mi, uint64_t *counter, struct msg *m)
{
	uint64_t own = 0;
	int err = kv_site_get_counter(mi->source, counter, m);

	if (err)
		return msg_wrap(m, err, "the source");
	if (*counter >= FS_COUNTER_STEP)
		err = raise_level(mi, m);
	if (!err)
		err = kv_site_get_counter(mi->standby, &own, m);
	if (!err && (own < FS_COUNTER_STEP) != (*counter < FS_COUNTER_STEP))
		*counter = FS_COUNTER_STEP + u64_max(fs_ino_shown(own), fs_ino_shown(*counter));
	return err;
}

static int find_high_number(struct mirror *mi, bool *found, struct msg *m)
{
	struct kv_pager p;
	int err = 0;

	kv_pager_init(&p, mi->standby, (struct slice){0}, (struct slice){0});
	p.skipped_kinds = KV_KINDS_OF_SITE | KV_KIND_BIT(FS_KIND_BLOCK);
	p.keys_only = true;
	while (!err && !*found && !p.done) {
		err = kv_changes_next(&p, KV_STATE_EMPTY, mi->site.latest_id);
		for (uint32_t i = 0; !err && i < p.count; i++)
			*found |= fs_key_needs_version_3(p.items[i].key);
	}
	kv_pager_release(&p);
	return mirror_blame(m, err, "standby");
}

/* If a step of version 2 has inodes with such numbers, its counter has risen by use alone. Version 3
 * would look for their stripes in the wrong places. */
int mirror_take_version(struct mirror *mi, const struct fs_backend *standby, struct msg *m)
{
	struct kv_pinned latest;
	struct fs_backend step;
	uint64_t counter = 0;
	uint32_t version = 0;
	bool is_by_use = false;
	int err = kv_site_get_counter(mi->standby, &counter, m);

	if (err || counter < FS_COUNTER_STEP)
		return err;
	if (!mi->site.latest_id) /* a former source, which still has its own files */
		return fs_raise_sealed(standby, m);
	kv_pinned_init(&latest, mi->standby, mi->site.latest_id);
	fs_backend_pinned(&step, &latest, mi->config.env, mi->config.fibers);
	err = fs_read_version(&step, &version, m);
	if (err || version == FS_VERSION_NEAR)
		return err == ERR_NOT_READY ? 0 : err;
	err = find_high_number(mi, &is_by_use, m);
	return err || is_by_use ? err : fs_raise_sealed(standby, m);
}

/* ---- vouching and undoing ---- */

/* The put comes first: a disk image that has its version also has all earlier writes. */
int mirror_vouch(struct mirror *mi, struct msg *m)
{
	uint64_t boot = 0;
	int err;

	CHECK(mi->is_writer);
	err = kv_site_put(mi->standby, &mi->site, m);
	if (!err)
		err = read_boot(mi, &boot, m);
	if (err || boot == mi->boot)
		return err;
	mi->must_redo = true;
	return msg_set(m, ERR_CONDITION, "the standby keeps changing its leader; see `paxfs health`");
}

/* ---- undoing ---- */

/* A revert gives the values of the newest snapshot. That may be the temporary one of a writer that died
 * before its commit. If it cannot be dropped, the restore copies those keys. */
static void drop_uncommitted(struct mirror *mi)
{
	struct msg unused = {""};
	struct kv_snaps all;

	if (kv_snaps_list(mi->standby, &all, &unused) != 0)
		return;
	for (const struct kv_snap *s = all.items; s < all.items + all.count; s++)
		if (s->kind == KV_SNAP_TEMPORARY && s->owner != mi->site.writer)
			(void)kv_snap_drop(mi->standby, s->name, &unused);
	kv_snaps_release(&all);
}

/* A restore copies all these keys, also those that an earlier try has copied. */
int mirror_check_space(struct mirror *mi, uint64_t id, uint64_t free_bytes, struct msg *m)
{
	const struct mirror_state have = {mi->standby, KV_STATE_LIVE, "standby"};
	const struct mirror_state want = {mi->standby, id, "standby"};
	struct mirror_pace pace = {0};
	struct mirror_list *list = mirror_list_new(have, want, (struct slice){0}, &pace);
	const struct mirror_page *page = NULL;
	uint64_t bytes = 0;
	int err = 0;

	while (!(page && page->is_last) && (err = mirror_list_next(list, &page, m)) == 0) {
		struct kv_page_item item;
		struct dec d;

		for (dec_init(&d, buf_slice(&page->items)); mirror_item_decode(&d, &item);)
			bytes += item.key.len + item.size;
	}
	mirror_list_free(list);
	if (err || bytes < free_bytes)
		return err;
	return msg_set(m, ERR_NOSPACE,
		       "the standby is too full, and needs up to %" PRIu64 " MiB of writable space",
		       (bytes >> 20) + 1);
}

/* Deletions and reverts go first, because they free space. Only keys that still differ are copied. */
int mirror_restore(struct mirror *mi, uint64_t id, struct msg *m)
{
	static const enum mirror_pass passes[] = {MIRROR_DELETES, MIRROR_REVERTS, MIRROR_ALL_KEYS};
	struct mirror_counts counted_before = {0};
	bool lacks_reverts = false;
	struct mirror_copy job = {.have = {mi->standby, KV_STATE_LIVE, "standby"},
				  .want = {mi->standby, id, "standby"},
				  .standby = mi->standby,
				  .lacks_reverts = &lacks_reverts};
	int err = mirror_abandon(mi, m);

	CHECK(id != KV_STATE_EMPTY);
	if (!err)
		drop_uncommitted(mi);
	for (size_t i = 0; !err && i < sizeof(passes) / sizeof(passes[0]); i++) {
		job.pass = passes[i];
		job.stored = job.pass == MIRROR_ALL_KEYS ? &counted_before : &mi->step.undone;
		err = mirror_copy(&job, m);
	}
	if (err != ERR_NOSPACE)
		return err ? err : mirror_vouch(mi, m);
	err = mirror_check_space(mi, id, 0, m);
	if (err == ERR_NOSPACE && lacks_reverts && id == mi->site.latest_id)
		msg_add(m, ". With the nodes of this version, an undo can reuse the old blocks");
	return err;
}

int mirror_undo(struct mirror *mi, struct msg *m)
{
	int err;

	CHECK(mi->is_writer);
	if (mi->site.phase == MIRROR_IDLE)
		return 0;
	if (!mi->site.latest_id)
		return msg_set(m, ERR_STALE, "the standby has no finished step");
	err = mirror_restore(mi, mi->site.latest_id, m);
	if (err)
		return msg_wrap(m, err, "cannot undo half a step");
	mirror_enter(&mi->site, MIRROR_IDLE);
	return kv_site_put(mi->standby, &mi->site, m);
}

/* It reads the record again, because `site` may hold a change that was never stored. */
void mirror_fail(struct mirror *mi, const struct msg *why)
{
	struct kv_site *s = &mi->site;
	struct msg m = {""};

	if (mi->is_writer && !fiber_interrupted() && read_record(mi, &m) == 0 &&
	    s->writer == mi->session && s->state == KV_SITE_STANDBY) {
		memcpy(s->error, why->text, sizeof(s->error) - 1);
		s->error_ns = env_wall_ns(mi->config.env);
		(void)(mi->went_back ? mirror_abandon(mi, &m) : kv_site_put(mi->standby, s, &m));
	}
	mirror_close(mi);
}
