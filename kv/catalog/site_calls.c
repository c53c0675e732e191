/* What commands ask of their own site: seals, the writer, and steps (docs/internals/sites.md). */
#include "base/bytes.h"
#include "base/u64.h"
#include "kv/catalog/site_internal.h"
#include "kv/volumes.h"

#define SEAL_WAIT_NS NS_PER_S
#define SEAL_POLL_NS (20 * NS_PER_MS)
#define NODE_WAIT_NS (2 * NS_PER_S) /* then another node may lead */
#define HOURLY_STEPS 24u	    /* that a new standby keeps */
#define DAILY_STEPS  7u

/* ---- seals ---- */

struct sealing {
	struct snap_survey survey;
	struct tsm_pin_command command;
	uint64_t newest;
};

static int seal_group(void *ctx, uint32_t i)
{
	struct sealing *k = ctx;
	struct kv_client *c = k->survey.c;
	uint64_t until_ns = env_mono_ns(c->cfg.env) + SEAL_WAIT_NS, seal = 0;
	int err;

	do
		err = kv__pin_call(c, k->survey.groups[i].id, k->command, kv__deadline(c), &seal);
	while (err == ERR_WOULD_BLOCK && env_mono_ns(c->cfg.env) < until_ns &&
	       (err = fiber_sleep(SEAL_POLL_NS)) == 0);
	k->newest = u64_max(k->newest, seal);
	return err;
}

/* All claims end first, because a holder's queue may also have writes outside its claims.
 * A group that is born after the last call to meta gets the seal with its first shard. */
int kv__site_seal(struct kv_client *c, const struct kv_site *s, uint64_t *newest)
{
	struct sealing k = {.command = {.op = TSM_PIN_SEAL, .number = s->writer}};
	int err = 0;

	k.command.id = s->generation * TSM_SEAL_MODES + kv__site_seal_mode(s);
	kv__snap_survey_init(c, &k.survey);
	if (s->state == KV_SITE_DEMOTING && kv__snap_drain_claims(&k.survey) == ERR_WOULD_BLOCK)
		err = ERR_WOULD_BLOCK;
	if (!err)
		err = kv_fan_out(k.survey.count, seal_group, &k);
	if (!err)
		err = kv__site_check_level(c);
	if (!err)
		err = kv__snap_check_births(&k.survey, kv__deadline(c));
	kv__snap_survey_release(&k.survey);
	*newest = k.newest;
	if (k.newest > k.command.id)
		return ERR_CONDITION;
	return err == ERR_ABORTED ? ERR_WOULD_BLOCK : err;
}

int kv_site_enforce(struct kv_client *c, const struct kv_site *s, struct msg *m)
{
	uint64_t newest;

	return s->version ? kv__site_explain(m, kv__site_seal(c, s, &newest)) : 0;
}

static int enforce_in_time(struct kv_client *c, const struct kv_site *s, struct msg *m)
{
	uint64_t deadline_ns = kv__deadline(c);
	int err;

	do
		err = kv_site_enforce(c, s, m);
	while (err == ERR_WOULD_BLOCK && env_mono_ns(c->cfg.env) < deadline_ns);
	return err == ERR_WOULD_BLOCK ? ERR_TIMEOUT : err;
}

/* ---- a standby and its writer ---- */

/* Each file system has its first records in place 0. */
static int check_blank(struct kv_client *c, struct msg *m)
{
	struct snap_request q;
	int err;

	kv__snap_request_init(&q);
	txn_if_range_empty(&q.m, slice_of("\0\0", 2), slice_of("\0\1", 2));
	err = kv__snap_request_end(&q, kv__exec_as(c, &q.m, 0, kv__deadline(c), &q.r));
	if (err != ERR_CONDITION)
		return kv__site_explain(m, err);
	return msg_set(m, ERR_EXISTS,
		       "the store has a file system of its own; only a new store can become a standby");
}

static int add_schedule(struct snap_edit *e, void *ctx)
{
	(void)ctx;
	if (kv_snap_schedule_total(e->head.schedule) > 0)
		return SNAP_UNCHANGED;
	e->head.schedule.hourly = HOURLY_STEPS;
	e->head.schedule.daily = DAILY_STEPS;
	return 0;
}

/* The schedule comes second, because a source would take its snapshots at once. */
int kv_site_make_standby(struct kv_client *c, struct msg *m)
{
	struct kv_site s;
	int err = kv_site_get(c, &s, m);

	if (!err && !kv_site_is_standby(&s)) {
		s.state = KV_SITE_STANDBY;
		err = check_blank(c, m);
		if (!err)
			err = kv_site_put(c, &s, m);
	}
	if (!err && !s.writer && !s.since_ns)
		err = kv__site_explain(m, kv__snap_edit(c, "", kv__deadline(c), add_schedule, NULL));
	return err ? err : enforce_in_time(c, &s, m);
}

static int name_writer(struct kv_client *c, struct kv_site *s, struct msg *m)
{
	uint64_t last;
	int err = kv_site_get(c, s, m);

	if (err)
		return err;
	if (!kv_site_is_standby(s))
		return msg_set(m, ERR_INVAL, "this store is no standby: it has files of its own");
	last = s->writer;
	if (last == c->id)
		return 0;
	err = enforce_in_time(c, s, m); /* after a rescue, the groups may know of a promotion */
	s->writer = c->id;
	if (!err)
		err = kv_site_put(c, s, m);
	if (err || last == 0)
		return err;
	err = kv_client_evict(c, last);
	return kv__site_explain(m, err == ERR_NOT_FOUND ? 0 : err);
}

int kv_site_take_over(struct kv_client *c, struct kv_site *out, struct msg *m)
{
	uint64_t deadline_ns = kv__deadline(c), backoff = BACKOFF_NS_MIN;
	int err = kv__session_open(c, deadline_ns);

	if (!err)
		err = kv__session_confirm(c, deadline_ns);
	if (err)
		return kv__site_explain(m, err);
	do
		err = name_writer(c, out, m);
	while (err == ERR_CONDITION && kv__pause(c, &backoff, deadline_ns) == 0);
	return err ? err : enforce_in_time(c, out, m);
}

static int ask_leader(struct kv_client *c, struct buf *out)
{
	const struct kv_layout_node *known = kv_layout_node(&c->layout, c->leader[0]);
	struct kv_layout_node n; /* the layout may be replaced meanwhile */

	if (!known)
		return ERR_UNREACHABLE;
	n = *known;
	return kv_client_admin(c->cfg.transport, c->cfg.env, n.address, KV_REPORT, slice_str(""),
			       NODE_WAIT_NS, out);
}

int kv_site_leader_report(struct kv_client *c, struct buf *out, struct msg *m)
{
	uint64_t deadline_ns = kv__deadline(c), backoff = BACKOFF_NS_MIN;
	struct kv_site unused;
	int err;

	while ((err = ask_leader(c, out)) != 0 && err != ERR_INTERRUPTED) {
		err = kv__pause(c, &backoff, deadline_ns);
		if (!err)
			err = kv_site_get(c, &unused, m); /* finds the leader */
		if (err)
			break;
	}
	return kv__site_explain(m, err);
}

/* ---- steps ---- */

struct commit {
	struct kv_client *c;
	struct kv_site site;
	struct kv_snap snap;
};

static int make_step(struct snap_edit *e, void *ctx)
{
	struct commit *k = ctx;
	struct kv_site now;
	struct msg m;
	int err;

	if (!e->exists || e->snap.token != k->snap.token || e->snap.state != KV_SNAP_READY)
		return ERR_CANCELED;
	if (e->snap.kind != KV_SNAP_TEMPORARY)
		return SNAP_UNCHANGED;
	err = kv_site_get(k->c, &now, &m);
	if (err || now.version != k->site.version)
		return err ? err : ERR_CONDITION;
	e->snap.kind = kv__snap_kind_of_step(k->c, &e->head);
	e->snap.published = e->head.schedule.publish;
	e->snap.owner = 0;
	e->site = &k->site;
	return 0;
}

int kv_site_commit(struct kv_client *c, struct kv_site *s, const char *name, struct msg *m)
{
	const struct kv_snap_request q = {.name = name, .temporary = true};
	struct commit k = {.c = c, .site = *s};
	int err;

	CHECK(kv_site_is_standby(s) && s->writer != 0);
	err = kv_snap_create(c, &q, &k.snap, m);
	if (err)
		return err;
	k.site.latest_id = k.snap.id;
	err = kv__snap_edit(c, name, kv__deadline(c), make_step, &k);
	if (!err)
		err = kv__site_confirm(c, &k.site);
	if (!err)
		*s = k.site;
	else /* fails if the snapshot has become a step */
		(void)kv__snap_discard(c, &k.snap);
	return kv__site_explain(m, err);
}

int kv_snap_find_id(struct kv_client *c, uint64_t id, struct kv_snap *out, struct msg *m)
{
	struct kv_snaps all;
	int err = kv_snaps_list(c, &all, m);

	if (err)
		return err;
	err = ERR_NOT_FOUND;
	for (uint32_t i = 0; err && i < all.count; i++) {
		if (all.items[i].id != id || all.items[i].state != KV_SNAP_READY)
			continue;
		*out = all.items[i];
		err = 0;
	}
	kv_snaps_release(&all);
	return err ? msg_set(m, err, "the snapshot of the mirror is deleted or broken") : 0;
}

int kv_site_find_snap(struct kv_client *c, const char *name, struct kv_snap *out, struct msg *m)
{
	int err = strcmp(name, "latest") == 0 ? kv_site_find_latest(c, false, out, m) : ERR_INVAL;

	return err == ERR_INVAL ? kv_snap_find(c, name, out, m) : err;
}

static int survey_in_time(struct kv_client *c, struct snap_survey *s)
{
	uint64_t deadline_ns = kv__deadline(c), backoff = BACKOFF_NS_MIN;
	int err;

	while ((err = kv__snap_survey(c, s)) == ERR_TIMEOUT &&
	       (err = kv__pause(c, &backoff, deadline_ns)) == 0)
		kv__snap_survey_release(s);
	return err;
}

int kv_site_lacks(struct kv_client *c, uint64_t id, bool *lacks, struct msg *m)
{
	struct snap_survey s = {0};
	int err = id ? survey_in_time(c, &s) : 0;

	*lacks = id == 0 || kv__snap_group_without(&s, id);
	kv__snap_survey_release(&s);
	return kv__site_explain(m, err);
}

struct keeping {
	struct kv_client *c;
	const struct kv_snap *snap;
	const char *name;
};

static int make_manual(struct snap_edit *e, void *ctx)
{
	const struct keeping *k = ctx;
	struct snap_edit named;
	int err = kv__snap_get(k->c, k->name, kv__deadline(k->c), &named);

	if (err || (named.exists && named.snap.token != k->snap->token))
		return err ? err : ERR_EXISTS;
	if (named.exists && named.snap.kind == KV_SNAP_MANUAL && named.snap.state == KV_SNAP_READY)
		return SNAP_UNCHANGED;
	if (!e->exists || e->snap.token != k->snap->token || e->snap.state != KV_SNAP_READY)
		return ERR_NOT_FOUND;
	memcpy(e->snap.name, named.snap.name, sizeof(e->snap.name));
	e->snap.kind = KV_SNAP_MANUAL;
	e->snap.owner = 0;
	e->snap.published = false;
	return 0;
}

int kv_site_keep(struct kv_client *c, const struct kv_snap *snap, const char *name, struct msg *m)
{
	struct keeping k = {c, snap, name};
	int err = kv__snap_check_name(name, m);

	if (err)
		return err;
	err = kv__snap_edit(c, snap->name, kv__deadline(c), make_manual, &k);
	return kv__snap_explain(m, err, err == ERR_EXISTS ? name : snap->name);
}

int kv_site_preserve(struct kv_client *c, uint64_t id, char name[KV_SNAP_NAME_MAX + 1], struct msg *m)
{
	struct kv_snap s = {0};
	int err = kv_snap_find_id(c, id, &s, m);

	if (!err)
		err = kv_site_keep(c, &s, s.name, m);
	if (!err)
		memcpy(name, s.name, sizeof(s.name));
	return err == ERR_NOT_FOUND ? 0 : err;
}

static int keep_for_session(struct kv_client *c, uint64_t id)
{
	struct kv_follower reader = {.base_id = id};
	int err = kv__session_open(c, kv__deadline(c));

	reader.session = c->id;
	be64_put(reader.store, c->id);
	if (!kv_id_pass(c->id, &reader.pass))
		reader.pass = 0;
	return err ? err : kv__follower_put(c, &reader);
}

/* A step that is still the latest once it is kept has not begun to expire. */
int kv_site_find_latest(struct kv_client *c, bool keeps, struct kv_snap *out, struct msg *m)
{
	uint64_t kept = 0;
	struct kv_site s;
	int err;

	while ((err = kv_site_get(c, &s, m)) == 0) {
		if (!kv_site_is_standby(&s))
			return msg_set(m, ERR_INVAL, "this store is no standby");
		if (s.latest_id == 0)
			return msg_set(m, ERR_NOT_FOUND,
				       "the standby has no finished step; see `paxfs mirror`");
		if (!keeps || kept == s.latest_id)
			return kv_snap_find_id(c, s.latest_id, out, m);
		kept = s.latest_id;
		err = keep_for_session(c, kept);
		if (err)
			return kv__site_explain(m, err);
	}
	return err;
}

/* ---- meta's part of a step ---- */

int kv_site_get_counter(struct kv_client *c, uint64_t *counter, struct msg *m)
{
	struct snap_request q;
	int err;

	kv__snap_request_init(&q);
	kv_meta_key(&q.key, KV_KEY_INODES);
	buf_must(&q.key);
	txn_get(&q.m, buf_slice(&q.key));
	err = kv__exec_as(c, &q.m, 0, kv__deadline(c), &q.r);
	if (!err && q.r.reads->value.value.len != sizeof(*counter))
		err = ERR_CORRUPT;
	if (!err)
		*counter = le64_get(q.r.reads->value.value.p);
	return kv__site_explain(m, kv__snap_request_end(&q, err));
}

static int raise_counter(struct kv_client *standby, uint64_t counter)
{
	struct snap_request q;

	kv__snap_request_init(&q);
	kv_meta_key(&q.key, KV_KEY_INODES);
	buf_must(&q.key);
	txn_max(&q.m, buf_slice(&q.key), (struct txn_field){.width = 8}, counter);
	return kv__snap_request_end(&q, txn_exec(&standby->executor, &q.m, &q.r));
}

/* A source never deletes the record of a volume. It reuses an id only when no snapshot has that
 * volume, so the records also fit the last finished step. */
static int copy_volumes(struct kv_client *source, struct kv_client *standby)
{
	struct kv_volumes *theirs = mem_must_alloc(2 * sizeof(*theirs)), *ours = theirs + 1;
	int err = kv_volumes_read(source, theirs);

	if (!err && theirs->version)
		err = kv_volumes_read(standby, ours);
	for (uint32_t i = 0; !err && i < VOLUME_IDS; i++) {
		const struct kv_volume *v = &theirs->of[i], *old = &ours->of[i];
		/* After a fail-back, the source may have missed a grant of this store. */
		bool had_writer = v->had_writer || (old->had_writer && old->root == v->root);
		const struct kv_volume copy = {v->root, v->quota, .version = old->version,
					       .had_writer = had_writer};

		if (v->root && (v->root != old->root || v->quota.bytes != old->quota.bytes ||
				v->quota.inodes != old->quota.inodes ||
				had_writer != old->had_writer))
			err = kv_volume_put(standby, &copy);
	}
	mem_free(theirs);
	return err;
}

int kv_site_copy_meta(struct kv_client *source, struct kv_client *standby, uint64_t counter,
		      struct msg *m)
{
	int err = raise_counter(standby, counter);

	if (!err)
		err = copy_volumes(source, standby);
	if (err == ERR_EXISTS)
		return msg_set(m, err, "a credential of this store names a volume whose id the source "
				       "has given to another one: revoke it; see `paxfs access ls`");
	return kv__site_explain(m, err);
}
