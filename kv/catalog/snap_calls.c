/* What users ask of snapshots. They write their wish into the catalog, and wait for meta's leader. */
#include <inttypes.h>

#include "base/u64.h"
#include "kv/catalog/site_internal.h"

#define LOOK_NS	     (1 * NS_PER_S)
#define DROP_NS	     (20 * NS_PER_S)
#define DROP_TRIES   3u
#define NAME_SYMBOLS "._-:@+"

bool kv__snap_name_is_valid(const char *name)
{
	size_t len = strlen(name);

	for (const char *p = name; *p; p++)
		if (!(*p >= 'a' && *p <= 'z') && !(*p >= 'A' && *p <= 'Z') &&
		    !(*p >= '0' && *p <= '9') && !strchr(NAME_SYMBOLS, *p))
			return false;
	return len > 0 && len <= KV_SNAP_NAME_MAX && name[0] != '.' && name[0] != '-';
}

int kv__snap_check_name(const char *name, struct msg *m)
{
	if (kv__snap_name_is_valid(name))
		return 0;
	return msg_set(m, ERR_INVAL,
		       "\"%s\" cannot name a snapshot: use 1 to %u letters, digits and %s, and "
		       "do not begin with . or -",
		       name, KV_SNAP_NAME_MAX, NAME_SYMBOLS);
}

int kv__snap_explain(struct msg *m, int err, const char *name)
{
	switch (err) {
	case 0:
		return 0;
	case ERR_NOT_FOUND:
		return msg_set(m, err, "no snapshot is named \"%s\"; `paxfs snapshot ls` lists them",
			       name);
	case ERR_EXISTS:
		return msg_set(m, err, "a snapshot named \"%s\" exists already", name);
	case ERR_ACCESS:
	case ERR_OUTCOME:
		return msg_set(m, ERR_ACCESS, "permission denied: this needs the admin role");
	case ERR_PERM:
		return msg_set(m, err, "a mirror needs snapshot \"%s\"; `--force` deletes it anyway",
			       name);
	case ERR_LIMIT:
		return msg_set(m, err, "the store has %u snapshots; remove one first", KV_SNAPS_MAX);
	case ERR_TIMEOUT:
		return msg_set(m, err, "group 0 does not answer; see `paxfs health`");
	default:
		return msg_set(m, err, "%s", err_text(err));
	}
}

/* A command without effect: meta refuses it below level 3. */
static int check_level(struct kv_client *c)
{
	const struct tsm_pin_command nothing = {.op = TSM_PIN_ABANDON};

	return kv__pin_call(c, 0, nothing, kv__deadline(c), NULL);
}

/* ---- reading ---- */

int kv_snaps_list(struct kv_client *c, struct kv_snaps *out, struct msg *m)
{
	struct snap_head head;
	struct kv_sites sites;
	int err = kv__snaps_read(c, kv__deadline(c), out, &head, &sites);

	if (err)
		return kv__snap_explain(m, err, "");
	out->has_steps = kv_site_is_standby(&sites.own) || sites.own.latest_id;
	out->latest_id = kv_site_is_standby(&sites.own) ? sites.own.latest_id : 0;
	for (uint32_t i = 0; i < out->count; i++)
		out->items[i].published = kv_site_shows(&sites.own, &out->items[i]);
	kv_followers_release(&sites.followers);
	return 0;
}

int kv_snaps_list_confined(struct kv_client *c, struct kv_snaps *out, struct msg *m)
{
	struct snap_head head;

	return kv__snap_explain(m, kv__snaps_read(c, kv__deadline(c), out, &head, NULL), "");
}

int kv_snaps_measure(struct kv_client *c, struct kv_snaps *l, struct msg *m)
{
	struct snap_survey s = {0};
	int err = l->version ? kv__snap_survey(c, &s) : 0;

	l->loose_bytes = 0;
	for (uint32_t i = 0; i < l->count; i++)
		l->items[i].bytes = 0;
	for (uint32_t g = 0; g < s.count; g++) {
		l->loose_bytes += s.groups[g].pins.loose_bytes;
		for (uint32_t i = 0; i < l->count; i++) {
			const struct tsm_pin *p = tsm_pins_find(&s.groups[g].pins, l->items[i].id);

			l->items[i].bytes += p ? p->bytes : 0;
		}
	}
	if (err)
		msg_set(m, err, "the sizes lack group %" PRIu32 ": %s", kv__snap_culprit(&s),
			err_text(err));
	kv__snap_survey_release(&s);
	return err;
}

static int check_readable(const struct snap_edit *e)
{
	if (e->exists && e->snap.state == KV_SNAP_BROKEN)
		return ERR_STALE;
	return e->exists && e->snap.state == KV_SNAP_READY ? 0 : ERR_NOT_FOUND;
}

static int explain_broken(struct msg *m, const char *name)
{
	return msg_set(m, ERR_STALE, "snapshot \"%s\" is broken: a rescue has lost a part of it", name);
}

int kv_snap_find(struct kv_client *c, const char *name, struct kv_snap *out, struct msg *m)
{
	struct snap_edit e = {0};
	int err = kv__snap_name_is_valid(name) ? kv__snap_get(c, name, kv__deadline(c), &e)
					       : ERR_NOT_FOUND;

	if (!err)
		err = check_readable(&e);
	if (!err)
		*out = e.snap;
	return err == ERR_STALE ? explain_broken(m, name) : kv__snap_explain(m, err, name);
}

/* ---- waiting ---- */

/* Returns when @s has left its state. ERR_NOT_FOUND: it is gone. ERR_WOULD_BLOCK: not after @ns. */
static int await(struct kv_client *c, struct kv_snap *s, uint64_t ns, const struct kv_snap_request *q)
{
	uint64_t begin = env_mono_ns(c->cfg.env), told = 0, version;
	struct snap_edit e;

	for (;;) {
		int err = kv__snap_get(c, s->name, kv__deadline(c), &e);
		uint64_t waited = env_mono_ns(c->cfg.env) - begin;

		if (err || !e.exists || e.snap.token != s->token)
			return err ? err : ERR_NOT_FOUND;
		if (e.snap.state != s->state) {
			*s = e.snap;
			return 0;
		}
		if (waited >= ns)
			return ERR_WOULD_BLOCK;
		if (q && q->waiting && waited >= told + LOOK_NS) {
			told = waited;
			q->waiting(q->ctx, waited);
		}
		err = kv_snaps_watch(c, e.version, LOOK_NS, &version);
		if (err && err != ERR_TIMEOUT)
			return err;
	}
}

/* ---- dropping ---- */

/* @ctx: the snapshot. Without a token, it is whichever has the name. */
static int mark_dropping(struct snap_edit *e, void *ctx)
{
	struct kv_snap *s = ctx;

	if (!e->exists || (s->token && (s->token != e->snap.token || s->kind != e->snap.kind)))
		return s->token ? SNAP_UNCHANGED : ERR_NOT_FOUND;
	e->snap.state = KV_SNAP_DROPPING;
	*s = e->snap;
	return 0;
}

int kv__snap_discard(struct kv_client *c, const struct kv_snap *s)
{
	struct kv_snap copy = *s;

	if (s->state == KV_SNAP_DROPPING)
		return 0;
	return kv__snap_edit(c, s->name, kv__deadline(c), mark_dropping, &copy);
}

struct removal {
	struct kv_client *c;
	bool forced;
	bool is_last_copy; /* it is the latest step of a standby, and whole */
	struct kv_snap snap;
};

static int mark_unless_needed(struct snap_edit *e, void *ctx)
{
	struct removal *r = ctx;
	struct kv_sites sites;
	bool is_ready = e->snap.state == KV_SNAP_READY;
	bool is_base = e->snap.kind == KV_SNAP_BASE && is_ready;
	int err = mark_dropping(e, &r->snap);

	if (err || e->snap.kind == KV_SNAP_TEMPORARY)
		return err;
	err = kv__sites_read(r->c, &sites);
	r->is_last_copy = is_ready && kv_site_is_standby(&sites.own) &&
			  sites.own.latest_id == e->snap.id;
	if (!err && (is_base || kv__sites_need(&sites, &e->snap)))
		err = r->forced ? kv__sites_give_up(r->c, &sites, e->snap.id) : ERR_PERM;
	kv_followers_release(&sites.followers);
	return err;
}

/* The keeper may take a removal back, and a rescue may lose it. Only another try tells which. */
static int remove_and_wait(struct removal *r, const char *name)
{
	for (unsigned i = 0; i < DROP_TRIES; i++) {
		int err = kv__snap_edit(r->c, name, kv__deadline(r->c), mark_unless_needed, r);

		if (err)
			return err;
		err = await(r->c, &r->snap, DROP_NS, NULL);
		if (err)
			return err == ERR_NOT_FOUND ? 0 : err;
	}
	return ERR_PERM;
}

static int drop(struct kv_client *c, const char *name, bool forced, struct msg *m)
{
	struct removal r = {.c = c, .forced = forced};
	int err = kv__snap_name_is_valid(name) ? remove_and_wait(&r, name) : ERR_NOT_FOUND;

	if (err == ERR_PERM && r.is_last_copy)
		return msg_set(m, err,
			       "the mirror needs snapshot \"%s\": it is the last whole step, and may be "
			       "the only copy of your files",
			       name);
	if (err == ERR_WOULD_BLOCK)
		return msg_set(m, ERR_TIMEOUT,
			       "a group does not answer (see `paxfs health`); the store finishes "
			       "removing \"%s\" when it does",
			       name);
	return kv__snap_explain(m, err, name);
}

int kv_snap_drop(struct kv_client *c, const char *name, struct msg *m)
{
	return drop(c, name, false, m);
}

int kv_snap_drop_forced(struct kv_client *c, const char *name, struct msg *m)
{
	return drop(c, name, true, m);
}

/* ---- creating ---- */

static int add_wish(struct snap_edit *e, void *ctx)
{
	const struct kv_snap *s = ctx;

	if (e->exists && e->snap.token == s->token)
		return SNAP_UNCHANGED;
	if (e->exists && e->snap.state != KV_SNAP_FAILED && e->snap.state != KV_SNAP_DROPPING)
		return ERR_EXISTS;
	if (e->exists && e->snap.id) /* its pins need their record until they are gone */
		return ERR_WOULD_BLOCK;
	if (e->head.records >= KV_SNAPS_MAX)
		return ERR_LIMIT;
	e->exists = true;
	e->snap = *s;
	return 0;
}

static int wish(struct kv_client *c, struct kv_snap *s)
{
	int err = kv__snap_edit(c, s->name, kv__deadline(c), add_wish, s);
	struct snap_edit old;

	if (err != ERR_WOULD_BLOCK)
		return err;
	err = kv__snap_get(c, s->name, kv__deadline(c), &old);
	if (!err && old.exists && old.snap.state == KV_SNAP_FAILED)
		err = kv__snap_edit(c, s->name, kv__deadline(c), mark_dropping, &old.snap);
	if (!err && old.exists && old.snap.state == KV_SNAP_DROPPING)
		err = await(c, &old.snap, DROP_NS, NULL);
	if (!err || err == ERR_NOT_FOUND)
		err = kv__snap_edit(c, s->name, kv__deadline(c), add_wish, s);
	return err == ERR_WOULD_BLOCK ? ERR_EXISTS : err;
}

static int explain_failure(struct msg *m, const struct kv_snap *s)
{
	if (s->err == ERR_READ_ONLY)
		return msg_set(m, s->err,
			       "the store is a standby: only its mirror takes snapshots, and `paxfs "
			       "snapshot schedule` keeps them");
	if (s->err == ERR_NOSPACE && s->kind == KV_SNAP_BASE)
		return msg_set(m, s->err, "too little space is left for the snapshot of a mirror");
	if (s->err == ERR_LIMIT && s->group == 0)
		return msg_set(m, s->err, "this credential has too many snapshots");
	if (s->err == ERR_WOULD_BLOCK)
		return msg_set(m, ERR_TIMEOUT,
			       "a claim or a large transaction does not end; see `paxfs health`");
	if (s->err != ERR_TIMEOUT && s->err != ERR_ABORTED)
		return msg_set(m, s->err, "group %" PRIu32 ": %s", s->group, err_text(s->err));
	return msg_set(m, ERR_TIMEOUT, "group %" PRIu32 " does not answer in time; see `paxfs health`",
		       s->group);
}

static int await_ready(struct kv_client *c, struct kv_snap *s, const struct kv_snap_request *q,
		       struct msg *m)
{
	int err = await(c, s, SNAP_CREATE_NS + (s->kind == KV_SNAP_BASE ? SITE_PATIENCE_NS : 0), q);

	if (err == ERR_NOT_FOUND || (!err && s->state == KV_SNAP_DROPPING))
		return msg_set(m, ERR_CANCELED, "somebody has removed \"%s\" meanwhile", s->name);
	if (err == ERR_WOULD_BLOCK)
		s->err = err;
	else if (err)
		return kv__snap_explain(m, err, s->name);
	if (err || s->state == KV_SNAP_FAILED)
		return explain_failure(m, s);
	return s->state == KV_SNAP_BROKEN ? explain_broken(m, s->name) : 0;
}

int kv__snap_take(struct kv_client *c, struct kv_snap *s, const struct kv_snap_request *q,
		  struct msg *m)
{
	int err;

	s->time_ns = env_wall_ns(c->cfg.env);
	s->token = env_random(c->cfg.env) | 1;
	err = kv__snap_explain(m, wish(c, s), s->name);
	if (!err)
		err = await_ready(c, s, q, m);
	if (!err)
		return 0;
	fiber_interrupt_clear();
	(void)kv__snap_edit(c, s->name, env_mono_ns(c->cfg.env) + SNAP_CALL_NS, mark_dropping, s);
	return err;
}

int kv_snap_create(struct kv_client *c, const struct kv_snap_request *q, struct kv_snap *out,
		   struct msg *m)
{
	struct kv_snap s = {0};
	int err;

	if (kv__snap_check_name(q->name, m) != 0)
		return ERR_INVAL;
	memcpy(s.name, q->name, strlen(q->name));
	err = check_level(c);
	if (!err && q->temporary) {
		err = kv__session_open(c, kv__deadline(c));
		s.kind = KV_SNAP_TEMPORARY;
		s.owner = c->id;
	}
	if (err)
		return kv__snap_explain(m, err, s.name);
	err = kv__snap_take(c, &s, q, m);
	if (!err)
		*out = s;
	return err;
}

/* ---- the last backup ---- */

struct backup {
	struct kv_client *c;
	uint64_t time_ns;
};

/* A time in the future comes from a wrong clock, and would hide that backups have stopped. */
static int set_backup(struct snap_edit *e, void *ctx)
{
	const struct backup *b = ctx;
	struct snap_head head;
	struct kv_snaps l;
	int err = kv__snaps_read(b->c, kv__deadline(b->c), &l, &head, NULL);
	uint64_t now_ns = env_wall_ns(b->c->cfg.env), last_ns = l.backup_ns;

	kv_snaps_release(&l);
	e->new_backup_ns = u64_min(b->time_ns, now_ns);
	return !err && last_ns >= e->new_backup_ns && last_ns <= now_ns ? SNAP_UNCHANGED : err;
}

int kv_snaps_record_backup(struct kv_client *c, uint64_t time_ns, struct msg *m)
{
	struct backup b = {c, time_ns};

	return kv__snap_explain(m, kv__snap_edit(c, "", kv__deadline(c), set_backup, &b), "");
}

/* ---- settings ---- */

struct publishing {
	bool published;
	bool is_step; /* it would stay open to all users */
	struct kv_site site;
};

static int set_published(struct snap_edit *e, void *ctx)
{
	struct publishing *p = ctx;
	int err = check_readable(e);

	e->snap.published = p->published;
	p->is_step = !err && !p->published && kv_site_shows(&p->site, &e->snap);
	return p->is_step ? ERR_PERM : err;
}

int kv_snap_publish(struct kv_client *c, const char *name, bool published, struct msg *m)
{
	struct publishing p = {.published = published};
	int err = published ? 0 : kv_site_get(c, &p.site, m);

	if (err)
		return err;
	err = kv__snap_name_is_valid(name) ? kv__snap_edit(c, name, kv__deadline(c), set_published, &p)
					   : ERR_NOT_FOUND;
	if (p.is_step)
		return msg_set(
			m, err,
			"a standby shows its latest step to all users, until a newer one has "
			"finished");
	return err == ERR_STALE ? explain_broken(m, name) : kv__snap_explain(m, err, name);
}

static int set_schedule(struct snap_edit *e, void *ctx)
{
	e->head.schedule = *(const struct kv_snap_schedule *)ctx;
	return 0;
}

int kv_snaps_schedule(struct kv_client *c, struct kv_snap_schedule s, struct msg *m)
{
	int err;

	if (kv_snap_schedule_total(s) > SNAP_SCHEDULED_MAX)
		return msg_set(m, ERR_LIMIT, "a schedule can keep at most %u snapshots in all",
			       SNAP_SCHEDULED_MAX);
	err = check_level(c);
	if (!err)
		err = kv__snap_edit(c, "", kv__deadline(c), set_schedule, &s);
	return kv__snap_explain(m, err, "");
}
