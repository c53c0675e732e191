/* One step: gathers the facts for mirror_decide, and does what that says. */
#include <stdio.h>
#include <time.h>

#include "admin/mirror/mirror.h"
#include "base/check.h"
#include "base/err.h"

#define ACTIONS_MAX 24u	 /* in one session: a step needs two, and each mishap up to four more */
#define REDOS	    100u /* one for each new leader of the standby; a first copy can take days */

struct stepping { /* in one session */
	struct mirror *mirror;
	struct mirror_facts facts;
	struct kv_site theirs;
	struct kv_site_step taken; /* the snapshot that this session has taken; or zeros */
};

static int at_source(struct msg *m, int err)
{
	return err ? msg_wrap(m, err, "the source") : 0;
}

uint32_t mirror_percent(struct slice cursor)
{
	return 100 * mirror_place(cursor) / TXN_PLACES;
}

/* ---- the source ---- */

static bool is_store(struct kv_client *c, const uint8_t id[KV_CLUSTER_ID_SIZE])
{
	return memcmp(kv_client_layout(c)->cluster, id, KV_CLUSTER_ID_SIZE) == 0;
}

static bool is_final(const struct mirror *mi, const struct kv_site *theirs, struct kv_site_step step)
{
	return theirs->state == KV_SITE_DEMOTED && theirs->last_id &&
	       step.source_id >= theirs->last_id && is_store(mi->standby, theirs->successor);
}

/* A source that has left the state DEMOTED may have taken writes, or knows a store that does. */
static int revise_final(struct mirror *mi, const struct kv_site *theirs, struct msg *m)
{
	struct kv_site *s = &mi->site;

	if (!s->final || !is_store(mi->source, s->source) || is_final(mi, theirs, s->base))
		return 0;
	s->final = false;
	return kv_site_put(mi->standby, s, m);
}

static int read_source(struct mirror *mi, struct kv_site *out, struct msg *m)
{
	char followed[33], given[33];
	int err = kv_site_get(mi->source, out, m);

	err = err ? at_source(m, err) : revise_final(mi, out, m);
	if (err)
		return err;
	if (is_store(mi->source, kv_client_layout(mi->standby)->cluster))
		return msg_set(m, ERR_INVAL, "a store cannot follow itself");
	if (kv_site_is_standby(out))
		return msg_set(m, ERR_INVAL, "the source is a standby, too: promote one of the two");
	if (is_store(mi->source, mi->site.source) || !mirror_has_had_step(&mi->site))
		return 0;
	cluster_id_text(mi->site.source, followed);
	cluster_id_text(kv_client_layout(mi->source)->cluster, given);
	return msg_set(m, ERR_INVAL,
		       "this standby holds the files of store %.8s, so it cannot follow store %.8s",
		       followed, given);
}

int mirror_check_source(struct mirror *mi, struct msg *m)
{
	struct kv_site theirs;

	return read_source(mi, &theirs, m);
}

int mirror_find_step(struct kv_client *source, struct kv_site_step step, struct msg *m)
{
	int err = kv_follower_find(source, step, m);

	return err == ERR_NOT_FOUND ? mirror_blame(m, ERR_STALE, "source") : at_source(m, err);
}

static struct kv_follow describe(struct mirror *mi)
{
	struct kv_follow f = {.every_ns = mi->site.every_ns, .base = mi->site.base};

	memcpy(f.store, kv_client_layout(mi->standby)->cluster, sizeof(f.store));
	return f;
}

static int report(struct mirror *mi, struct msg *m)
{
	struct kv_follow self = describe(mi);

	return at_source(m, kv_follower_report(mi->source, &self, m));
}

/* Is @step the base that a standby has last reported? */
static int ask_if_base(struct mirror *mi, struct kv_site_step step, bool *is_base, struct msg *m)
{
	struct kv_followers all = {0};
	int err = at_source(m, kv_followers_list(mi->source, &all, m));

	*is_base = false;
	for (uint32_t i = 0; i < all.count; i++)
		*is_base |= all.items[i].base_time_ns == step.time_ns;
	kv_followers_release(&all);
	return err;
}

int mirror_register(struct mirror *mi, struct msg *m)
{
	CHECK(mi->is_writer);
	return mi->site.next.source_id ? 0 : report(mi, m); /* a report would drop `next` */
}

/* ---- facts ---- */

static int ask_if_gone(struct mirror *mi, struct kv_site_step step, bool *is_gone, struct msg *m)
{
	int err = kv_follower_find(mi->source, step, m);

	*is_gone = err == ERR_NOT_FOUND;
	return *is_gone ? 0 : at_source(m, err);
}

static int find_base(struct mirror *mi, enum mirror_base *out, struct msg *m)
{
	const struct kv_site_step base = mi->site.base;
	bool is_gone = true, remembers = true;
	int err = base.source_id ? ask_if_gone(mi, base, &is_gone, m) : 0;

	if (!err && is_gone && base.source_id)
		err = ask_if_base(mi, base, &remembers, m);
	*out = !is_gone ? MIRROR_BASE_KEPT : remembers ? MIRROR_BASE_DROPPED : MIRROR_BASE_FORGOTTEN;
	return err;
}

/* Reads name only its id, which old disk images may have given out again. A step that has been
 * committed before is from old disk images of the standby, which may have keys of a later one. */
static int find_next(struct stepping *t, struct msg *m)
{
	struct mirror *mi = t->mirror;
	int err = ask_if_gone(mi, mi->site.next, &t->facts.lacks_next, m);

	if (!err && !t->facts.lacks_next && !t->facts.copied)
		err = ask_if_base(mi, mi->site.next, &t->facts.lacks_next, m);
	return err;
}

static int take_next(struct stepping *t, struct msg *m)
{
	struct kv_follow self = describe(t->mirror);
	struct kv_snap next;
	int err;

	if (t->taken.source_id)
		return 0;
	err = kv_follower_snapshot(t->mirror->source, &self, &next, m);
	if (err)
		return msg_wrap(m, err, "cannot take a snapshot of the source");
	t->taken = (struct kv_site_step){next.id, next.time_ns};
	t->facts.source_number = KV_CLUSTER_NUMBER(next.id);
	return 0;
}

/* The base is looked up after `next` is taken, so both belong to one history of the source. */
static int gather(struct stepping *t, struct msg *m)
{
	struct mirror *mi = t->mirror;
	struct mirror_facts *f = &t->facts;
	int err = mirror_is_under_way(&mi->site) ? find_next(t, m) : take_next(t, m);

	if (!err && !f->copied)
		err = find_base(mi, &f->base, m);
	if (!err)
		err = kv_site_lacks(mi->standby, mi->site.latest_id, &f->lacks_latest, m);
	f->number = mirror_number(mi);
	f->went_back = mi->went_back;
	return err;
}

/* ---- copying ---- */

static void clear_error(struct kv_site *s)
{
	s->error[0] = '\0';
	s->error_ns = 0;
}

static int save_cursor(void *ctx, struct slice cursor, struct msg *m)
{
	struct mirror *mi = ctx;
	struct kv_site *s = &mi->site;
	int err = mirror_vouch(mi, m);

	if (err)
		return err;
	CHECK(cursor.len <= sizeof(s->cursor));
	CHECK(slice_cmp(slice_of(s->cursor, s->cursor_len), cursor) <= 0);
	memcpy(s->cursor, cursor.p, cursor.len);
	s->cursor_len = (uint32_t)cursor.len;
	clear_error(s);
	err = kv_site_put(mi->standby, s, m);
	if (!err && mi->progress)
		mi->progress(mi);
	return err;
}

/* A step keeps its snapshot, so deleting files at the source does not make it smaller. */
static int advise_on_space(struct mirror *mi, int err, struct msg *m)
{
	struct msg ignored = {""};
	struct kv_snap next;

	if (err == ERR_NOSPACE &&
	    kv_snap_find_id(mi->source, mi->site.next.source_id, &next, &ignored) == 0)
		msg_add(m, ". Or delete files at the source, wait a minute, and run "
			   "`paxfs snapshot rm --force %s`", next.name);
	return err;
}

static int copy_keys(struct mirror *mi, struct msg *m)
{
	const struct kv_site *s = &mi->site;
	struct mirror_copy job = {.have = {mi->source, s->base.source_id, "source"},
				  .want = {mi->source, s->next.source_id, "source"},
				  .standby = mi->standby,
				  .from = slice_of(s->cursor, s->cursor_len),
				  .rate = mi->rate,
				  .save = save_cursor,
				  .ctx = mi,
				  .stored = &mi->step.copied};

	CHECK(s->next.source_id != KV_STATE_EMPTY);
	mi->step.compared = s->phase == MIRROR_COMPARING;
	if (mi->step.compared)
		job.have = (struct mirror_state){mi->standby, KV_STATE_LIVE, "standby"};
	return advise_on_space(mi, mirror_copy(&job, m), m);
}

static int copy(struct stepping *t, enum mirror_phase phase, struct msg *m)
{
	struct mirror *mi = t->mirror;
	struct kv_site *s = &mi->site;
	uint64_t counter = 0;
	int err = 0;

	mi->step.resumed = !t->taken.source_id;
	if (!mirror_is_under_way(s)) {
		memcpy(s->source, kv_client_layout(mi->source)->cluster, sizeof(s->source));
		s->source_number = t->facts.source_number;
		s->next = t->taken;
	}
	if (s->phase != phase) {
		mirror_enter(s, phase);
		err = kv_site_put(mi->standby, s, m);
	}
	if (!err) /* no key of version 3 may come before the level */
		err = mirror_take_counter(mi, &counter, m);
	if (!err)
		err = copy_keys(mi, m);
	if (!err)
		err = kv_site_copy_meta(mi->source, mi->standby, counter, m);
	t->facts.copied = !err;
	return err;
}

/* ---- committing ---- */

static void name_step(struct mirror *mi, uint32_t nth)
{
	time_t seconds = (time_t)(mi->site.next.time_ns / NS_PER_S);
	char *name = mi->step.name;
	struct tm tm = {0};
	size_t len;

	(void)gmtime_r(&seconds, &tm);
	len = strftime(name, sizeof(mi->step.name), "step-%Y-%m-%dT%H:%M:%S", &tm);
	if (nth > 1)
		snprintf(name + len, sizeof(mi->step.name) - len, ".%u", nth);
}

static int commit(struct mirror *mi, const struct kv_site *theirs, struct msg *m)
{
	struct kv_site done = mi->site;
	int err = ERR_EXISTS;

	done.base = done.next;
	mirror_enter(&done, MIRROR_IDLE);
	done.final = is_final(mi, theirs, done.base);
	clear_error(&done);
	for (uint32_t nth = 1; err == ERR_EXISTS && nth <= KV_SNAPS_MAX; nth++) {
		name_step(mi, nth);
		err = kv_site_commit(mi->standby, &done, mi->step.name, m);
	}
	if (err)
		return msg_wrap(m, err, "cannot take a snapshot of the standby");
	mi->site = done;
	return 0;
}

static int finish(struct stepping *t, struct msg *m)
{
	int err = 0;

	if (t->theirs.state != KV_SITE_SOURCE) /* it may have been promoted meanwhile */
		err = read_source(t->mirror, &t->theirs, m);
	if (!err)
		err = mirror_vouch(t->mirror, m);
	return err ? err : commit(t->mirror, &t->theirs, m);
}

/* ---- the whole ---- */

static int refuse(struct msg *m)
{
	return msg_set(m, ERR_PERM, "this store is no standby any more");
}

static int take_over_standby(struct mirror *mi, struct msg *m)
{
	int err = mirror_connect(mi, m);

	if (!err && mi->site.state == KV_SITE_STANDBY)
		err = mirror_take_over(mi, m);
	return err || mi->site.state == KV_SITE_STANDBY ? err : refuse(m);
}

/* After this, nothing that the session has taken or copied counts. */
static int start(struct stepping *t, struct msg *m)
{
	int err = take_over_standby(t->mirror, m);

	t->taken = (struct kv_site_step){0};
	t->facts.copied = false;
	return err ? err : read_source(t->mirror, &t->theirs, m);
}

static int abandon(struct stepping *t, struct msg *m)
{
	int err = mirror_abandon(t->mirror, m);

	return err ? err : start(t, m);
}

/* The source may have lost changes, so the latest step may be their only copy. It also gives out data
 * versions again, which incremental backups of the standby would trust under the same cluster number. */
static int distrust(struct stepping *t, struct msg *m)
{
	struct mirror *mi = t->mirror;
	int err = kv_site_preserve(mi->standby, mi->site.latest_id, mi->step.kept, m);

	if (err)
		return err;
	mi->site.renumber = mi->site.number + 1;
	mi->site.source_number = t->facts.source_number;
	if (t->facts.base == MIRROR_BASE_FORGOTTEN)
		mi->site.base.source_id = 0;
	return mirror_abandon(mi, m);
}

/* ERR_STALE: a read has missed its snapshot, and no write is under way. */
static int act(struct stepping *t, enum mirror_action action, struct msg *m)
{
	switch (action) {
	case MIRROR_RENUMBER: return start(t, m);
	case MIRROR_ABANDON: return abandon(t, m);
	case MIRROR_DISTRUST: return distrust(t, m);
	case MIRROR_UNDO: return mirror_undo(t->mirror, m);
	case MIRROR_COPY: return copy(t, MIRROR_COPYING, m);
	case MIRROR_COMPARE: return copy(t, MIRROR_COMPARING, m);
	case MIRROR_COMMIT: return finish(t, m);
	case MIRROR_WAIT: break;
	}
	return refuse(m);
}

/* The source's catalog may still list a snapshot that one of its groups lacks. So a read that has
 * missed one counts as a fact: first against the base, and then against `next`. */
static int run_session(struct mirror *mi, bool repairs, struct msg *m)
{
	struct stepping t = {.mirror = mi, .facts.repairs = repairs};
	enum mirror_action action, missed = MIRROR_WAIT;
	int err = start(&t, m);

	for (uint32_t i = 0; !err && (err = gather(&t, m)) == 0; i++) {
		if (i == ACTIONS_MAX)
			return msg_set(m, ERR_STALE, "the snapshots of the mirror keep disappearing");
		if (missed == MIRROR_COPY && mirror_has_had_step(&mi->site))
			t.facts.base = MIRROR_BASE_DROPPED;
		else if (missed == MIRROR_COPY || missed == MIRROR_COMPARE)
			t.facts.lacks_next = true;
		action = mirror_decide(&mi->site, &t.facts);
		err = act(&t, action, m);
		if (action == MIRROR_COMMIT)
			break;
		missed = err == ERR_STALE ? action : MIRROR_WAIT;
		err = err == ERR_STALE ? 0 : err;
	}
	return err;
}

/* A new session goes on from what the record says. */
static int step(struct mirror *mi, bool repairs, struct msg *m)
{
	int err;

	mi->step = (struct mirror_outcome){0};
	for (uint32_t redos = 0;; redos++) {
		mi->must_redo = false;
		err = run_session(mi, repairs, m);
		if (!mi->must_redo || redos == REDOS)
			break;
		mirror_close(mi);
	}
	if (err)
		return err;
	CHECK(mi->site.phase == MIRROR_IDLE && mi->site.latest_id != 0);
	(void)report(mi, m); /* the next step reports its base again */
	return 0;
}

int mirror_step(struct mirror *mi, struct msg *m)
{
	return step(mi, false, m);
}

/* Contents will change without a new data version, so the cluster number must rise. */
int mirror_repair(struct mirror *mi, struct msg *m)
{
	int err = take_over_standby(mi, m);

	if (err)
		return err;
	mi->site.renumber = mi->site.number + 1;
	err = mirror_abandon(mi, m);
	return err ? err : step(mi, true, m);
}
