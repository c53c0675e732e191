/* One step: a snapshot of the source, the copy, and the commit. README.md has the phases. */
#include <stdio.h>
#include <time.h>

#include "admin/mirror/mirror.h"
#include "base/check.h"
#include "base/err.h"

#define ATTEMPTS 4u /* each may find that a snapshot is gone, or that a cluster number has changed */
#define REDOS	 100u /* one for each new leader of the standby; a first copy can take days */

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

static bool has_had_step(const struct kv_site *s)
{
	return s->latest_id || s->base.time_ns;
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
	if (is_store(mi->source, mi->site.source) || !has_had_step(&mi->site))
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

/* The source may have lost changes, so the latest step may be their only copy. It also gives out data
 * versions again, which incremental backups of the standby would trust under the same cluster number. */
static int distrust_history(struct mirror *mi, struct msg *m)
{
	int err = kv_site_preserve(mi->standby, mi->site.latest_id, mi->step.kept, m);

	if (!err)
		mi->site.renumber = mi->site.number + 1;
	return err;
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

/* A source that neither has the base nor remembers it may have gone back in time, as in a rescue.
 * ERR_STALE: the base is gone. */
static int find_base(struct mirror *mi, struct msg *m)
{
	struct kv_site *s = &mi->site;
	bool remembers;
	int err = mirror_find_step(mi->source, s->base, m);

	if (err != ERR_STALE || !s->base.source_id)
		return err;
	err = ask_if_base(mi, s->base, &remembers, m);
	if (!err && !remembers)
		err = distrust_history(mi, m);
	if (!err && !remembers) {
		s->base.source_id = 0; /* once is enough */
		err = kv_site_put(mi->standby, s, m);
	}
	return err ? err : ERR_STALE;
}

int mirror_register(struct mirror *mi, struct msg *m)
{
	CHECK(mi->is_writer);
	return mi->site.next.source_id ? 0 : report(mi, m); /* a report would drop `next` */
}

/* ---- beginning ---- */

/* 0: the live keys are those of the base. ERR_STALE: the sites have no common snapshot. */
static int return_to_base(struct mirror *mi, struct msg *m)
{
	int err;

	if (mi->repairs)
		return ERR_STALE;
	if (!has_had_step(&mi->site))
		return mi->site.phase == MIRROR_IDLE ? 0 : ERR_STALE;
	err = find_base(mi, m);
	return err ? err : mirror_undo(mi, m);
}

/* ERR_STALE: the standby's cluster number must rise first. */
static int follow_number(struct mirror *mi, uint32_t number, struct msg *m)
{
	struct kv_site *s = &mi->site;
	int err = has_had_step(s) && s->source_number != number ? distrust_history(mi, m) : 0;

	if (err)
		return err;
	s->source_number = number;
	return s->renumber > s->number ? msg_set(m, ERR_STALE, "the source may have lost changes") : 0;
}

/* The base is looked up after `next` is taken, so both belong to one history of the source. */
static int begin(struct mirror *mi, struct msg *m)
{
	struct kv_follow self = describe(mi);
	struct kv_site *s = &mi->site;
	enum mirror_phase phase;
	struct kv_snap next;
	int err = kv_follower_snapshot(mi->source, &self, &next, m);

	if (err)
		return msg_wrap(m, err, "cannot take a snapshot of the source");
	err = return_to_base(mi, m);
	if (err && err != ERR_STALE)
		return err;
	phase = err ? MIRROR_COMPARING : MIRROR_COPYING;
	err = follow_number(mi, KV_CLUSTER_NUMBER(next.id), m);
	if (err)
		return err;
	memcpy(s->source, kv_client_layout(mi->source)->cluster, sizeof(s->source));
	s->next = (struct kv_site_step){next.id, next.time_ns};
	s->phase = phase;
	s->cursor_len = 0;
	return kv_site_put(mi->standby, s, m);
}

/* A step that has been committed before is from old disk images. They may have keys of a later one. */
static int resume(struct mirror *mi, struct msg *m)
{
	bool was_committed;
	int err = ask_if_base(mi, mi->site.next, &was_committed, m);

	if (!err && was_committed)
		return msg_set(m, ERR_STALE, "the standby has gone back to old disk images");
	return err ? err : mirror_find_step(mi->source, mi->site.next, m);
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

static int copy(struct mirror *mi, struct msg *m)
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

/* If only the base is gone, the keys below the cursor stay right. */
static int copy_or_compare(struct mirror *mi, struct msg *m)
{
	int err = copy(mi, m);

	if (err != ERR_STALE || mi->site.phase != MIRROR_COPYING)
		return err;
	err = mirror_find_step(mi->source, mi->site.next, m);
	if (err)
		return err;
	mi->site.phase = MIRROR_COMPARING;
	err = kv_site_put(mi->standby, &mi->site, m);
	return err ? err : copy(mi, m);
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
	done.next = (struct kv_site_step){0};
	done.phase = MIRROR_IDLE;
	done.cursor_len = 0;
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

/* ---- the whole ---- */

static int run_phases(struct mirror *mi, struct msg *m)
{
	struct kv_site theirs, *s = &mi->site;
	int err = read_source(mi, &theirs, m);

	if (err)
		return err;
	mi->step.resumed = s->phase == MIRROR_COPYING || s->phase == MIRROR_COMPARING;
	err = mi->step.resumed ? resume(mi, m) : begin(mi, m);
	if (!err)
		err = copy_or_compare(mi, m);
	if (!err)
		err = kv_site_copy_meta(mi->source, mi->standby, m);
	if (!err) /* reads name only its id, which old disk images may have given out again */
		err = mirror_find_step(mi->source, s->next, m);
	if (!err && theirs.state != KV_SITE_SOURCE) /* it may have been promoted meanwhile */
		err = read_source(mi, &theirs, m);
	if (!err)
		err = mirror_vouch(mi, m);
	return err ? err : commit(mi, &theirs, m);
}

static int take_over_standby(struct mirror *mi, struct msg *m)
{
	int err = mirror_connect(mi, m);

	if (!err && mi->site.state == KV_SITE_STANDBY)
		err = mirror_take_over(mi, m);
	if (!err && mi->site.state != KV_SITE_STANDBY)
		return msg_set(m, ERR_PERM, "this store is no standby any more");
	return err;
}

/* ERR_STALE: the step is abandoned, and another one may succeed. */
static int attempt(struct mirror *mi, struct msg *m)
{
	int err = take_over_standby(mi, m);

	if (err)
		return err;
	err = run_phases(mi, m);
	if (err != ERR_STALE)
		return err;
	err = mirror_abandon(mi, m);
	return err ? err : ERR_STALE;
}

/* A new session goes on from what the record says. */
static int attempt_and_redo(struct mirror *mi, struct msg *m)
{
	for (uint32_t redos = 0;; redos++) {
		int err;

		mi->must_redo = false;
		err = attempt(mi, m);
		if (!mi->must_redo || redos == REDOS)
			return err;
		mirror_close(mi);
	}
}

int mirror_step(struct mirror *mi, struct msg *m)
{
	int err = ERR_STALE;

	mi->step = (struct mirror_outcome){0};
	for (uint32_t i = 0; err == ERR_STALE && i < ATTEMPTS; i++)
		err = attempt_and_redo(mi, m);
	if (err)
		return err;
	CHECK(mi->site.phase == MIRROR_IDLE && mi->site.latest_id != 0);
	(void)report(mi, m); /* the next step reports its base again */
	return 0;
}

/* Contents will change without a new data version, so the cluster number must rise. */
int mirror_repair(struct mirror *mi, struct msg *m)
{
	int err = take_over_standby(mi, m);

	if (err)
		return err;
	mi->site.renumber = mi->site.number + 1;
	err = mirror_abandon(mi, m);
	mi->repairs = true;
	if (!err)
		err = mirror_step(mi, m);
	mi->repairs = false;
	return err;
}
