/* The mounts: how far they are, and what those that died have left. */
#include <stdlib.h>

#include "base/bytes.h"
#include "fs/handover/handover_internal.h"
#include "fs/hold/fs_inherit.h"
#include "fs/lock/lock_internal.h"
#include "kv/kv.h"

#define SWEEP_NS   (10 * NS_PER_MS) /* between pages: it takes its time */
#define SWEEP_MANY TXN_GROUPS_MAX /* G records of one read: each may lie in another group */

/* ---- the records ---- */

static bool take_mount(void *ctx, const struct txn_item *it)
{
	struct hold_mounts *m = ctx;
	struct hold_mount *o;

	if (m->count == m->cap) {
		m->cap = m->cap ? 2 * m->cap : 16;
		m->v = mem_must_realloc(m->v, sizeof(*m->v) * m->cap);
	}
	o = &m->v[m->count];
	*o = (struct hold_mount){.version = it->version, .alive = true};
	if (it->key.len != FS_KEY_HEAD + 8u || fs__mount_decode(it->value, &o->rec))
		return true; /* damaged: fsck's */
	o->session = be64_get(it->key.p + FS_KEY_HEAD);
	m->count++;
	return true;
}

int hold__queue_read(struct fs *fs, struct fs_queue *q)
{
	struct fs_key k;
	struct fs_op op;
	int err;

	fs__op_begin(&op, fs);
	fs__key_queue(&k);
	txn_get(&op.m, fs__key_slice(&k));
	err = fs__op_read(&op);
	if (!err)
		err = fs__op_value(&op, 0)->status;
	*q = (struct fs_queue){0};
	if (!err)
		err = fs__queue_decode(fs__op_value(&op, 0)->value, q);
	fs__op_end(&op);
	return err == ERR_NOT_FOUND ? 0 : err;
}

static void forget_self(struct hold_mounts *m, uint64_t self)
{
	uint32_t n = 0;

	for (uint32_t i = 0; i < m->count; i++)
		if (m->v[i].session != self)
			m->v[n++] = m->v[i];
	m->count = n;
}

int hold__mounts_read(struct fs *fs, struct hold_mounts *m)
{
	int err;

	m->count = 0;
	err = hold__scan(fs, FS_KIND_MOUNT, NULL, false, take_mount, m);
	if (!err)
		forget_self(m, fs->holds->session);
	return err;
}

void hold__mounts_release(struct hold_mounts *m)
{
	mem_free(m->v);
	*m = (struct hold_mounts){0};
}

/* ---- sessions that are alive: in order ---- */

static int sessions_read(struct fs *fs, struct hold_list *out)
{
	struct fs_key prefix, at, to;
	struct fs_op op;
	bool more = true;
	int err = 0;

	fs__meta_key(&prefix, KV_KEY_SESSION);
	fs__key_after(&to, &prefix);
	at = prefix;
	fs__op_begin(&op, fs);
	while (!err && more) {
		const struct txn_read_result *r;

		fs__op_reset(&op);
		txn_scan_keys(&op.m, fs__key_slice(&at), fs__key_slice(&to), TXN_SCAN_ITEMS_MAX);
		err = fs__op_read(&op);
		if (err)
			break;
		r = &op.r.reads[0];
		more = r->more && r->item_count > 0;
		for (uint32_t i = 0; i < r->item_count; i++)
			if (r->items[i].key.len == prefix.len + 8u)
				hold__add(out, be64_get(r->items[i].key.p + prefix.len));
		if (more) {
			at.len = 0;
			fs__key_bytes(&at, r->items[r->item_count - 1].key);
			fs__key_bytes(&at, slice_of("", 1));
		}
	}
	fs__op_end(&op);
	return err;
}

static int by_number(const void *a, const void *b)
{
	uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;

	return x < y ? -1 : x > y;
}

bool hold__has(const struct hold_list *sorted, uint64_t number)
{
	return sorted->count > 0 &&
	       bsearch(&number, sorted->v, sorted->count, sizeof(number), by_number);
}

/* Read after M: whose session is not there then has ended, for it was there when M was written. */
int hold__mounts_alive(struct fs *fs, struct hold_mounts *m)
{
	struct hold_list sessions = {0};
	int err = sessions_read(fs, &sessions);

	for (uint32_t i = 0; !err && i < m->count; i++)
		m->v[i].alive = hold__has(&sessions, m->v[i].session);
	hold__release(&sessions);
	return err;
}

static bool take_session(void *ctx, const struct txn_item *it)
{
	if (it->key.len == FS_KEY_HEAD + 8u)
		hold__add(ctx, be64_get(it->key.p + FS_KEY_HEAD));
	return true;
}

/* A session has its own record from before its first H until it is closed, and ids are never used again:
 * if there is none now, it is over. M stays until somebody has cleared up, which includes H. */
int hold__forget_strays(struct fs *fs, struct hold_list *sessions)
{
	struct hold_list joined = {0}, alive = {0};
	int err = hold__scan(fs, FS_KIND_MOUNT, NULL, true, take_session, &joined);

	if (!err)
		err = sessions_read(fs, &alive);
	for (uint32_t i = 0; !err && i < sessions->count; i++)
		if (!hold__has(&joined, sessions->v[i]) && !hold__has(&alive, sessions->v[i]))
			sessions->v[i] = 0;
	hold__release(&joined);
	hold__release(&alive);
	return err;
}

/* Who may be given work. NULL: nobody. */
static const struct hold_mount *choose(struct fs *fs, const struct hold_mounts *m)
{
	uint32_t start = m->count ? (uint32_t)(env_random(fs->b.env) % m->count) : 0;

	for (uint32_t i = 0; i < m->count; i++) {
		const struct hold_mount *o = &m->v[(start + i) % m->count];

		if (o->alive && o->rec.cleaner == 0)
			return o;
	}
	return NULL;
}

int hold__heir(struct fs *fs, uint64_t *session)
{
	struct hold_mounts m = {0};
	const struct hold_mount *o;
	int err = hold__mounts_read(fs, &m);

	if (!err && m.count > 0)
		err = hold__mounts_alive(fs, &m);
	o = err ? NULL : choose(fs, &m);
	*session = o ? o->session : 0;
	for (uint32_t i = 0; !err && !o && i < m.count; i++)
		if (m.v[i].alive && m.v[i].rec.cleaner == FS_CLEANER_OF_TENANT)
			err = ERR_BUSY;
	hold__mounts_release(&m);
	return err;
}

/* ---- what a dead mount held ---- */

struct gathering {
	uint64_t session;
	struct hold_list inos;
};

static bool gather(void *ctx, const struct txn_item *it)
{
	struct gathering *g = ctx;

	if (it->key.len == FS_KEY_HEAD + 16u &&
	    be64_get(it->key.p + FS_KEY_HEAD + 8) == g->session)
		hold__add(&g->inos, be64_get(it->key.p + FS_KEY_HEAD));
	return g->inos.count < HOLD_LIST_MAX;
}

int hold__take_over(struct fs *fs, uint64_t session)
{
	struct gathering g = {.session = session};
	int err = hold__adopt(fs, session);

	for (bool more = true; !err && more; more = g.inos.count == HOLD_LIST_MAX) {
		g.inos.count = 0;
		err = hold__scan(fs, FS_KIND_HOLD, NULL, true, gather, &g);
		if (!err && g.inos.count > 0)
			err = hold__let_go(fs, &g.inos, session);
	}
	hold__release(&g.inos);
	return err;
}

/* ---- what it had to reap: looked for in the whole store ---- */

struct sweep {
	struct fs *fs;
	struct fs_task *t;
	struct fs_key found[SWEEP_MANY]; /* of G and L records */
	uint32_t count;
	struct hold_list claimed; /* places that it has left out */
	struct hold_list dead;	  /* sessions that this cleaner has taken, in that order */
	uint64_t look_ns;	  /* when it looks for more */
};

/* What is open here is put on the list when it is closed. */
static void adopt_orphan(struct fs *fs, fs_ino ino)
{
	if (!fs__orphan_is_open(fs, ino))
		fs__orphan_later(fs, ino);
}

static bool is_inherited(const struct sweep *s, uint64_t number)
{
	for (uint32_t i = 0; i < s->dead.count; i++)
		if (s->dead.v[i] >= (HOLD_OTHER_SITE | fs_counter_of(number)))
			return true;
	return false;
}

/* Whose session has ended. Without one were commands: what they staged may be in use. */
static void take_found(struct sweep *s, const struct fs_key *key, const struct txn_value *v,
		       const struct hold_list *sessions)
{
	struct fs *fs = s->fs;
	struct fs_key_parts p;
	struct fs_reap g;

	if (v->status || fs__reap_decode(v->value, &g) || !fs__key_parse(fs__key_slice(key), &p))
		return;
	if (!is_inherited(s, p.number) &&
	    (hold__has(sessions, g.session) || (g.session == 0 && g.what == FS_REAP_STAGED)))
		return;
	if (g.what == FS_REAP_INODE)
		adopt_orphan(fs, p.number);
	else
		fs__reap_later(fs, p.number, (enum fs_reap_what)g.what);
}

/* Only for a session that seems over: asking for a silent one would end it. */
static void drop_ended_locks(struct fs *fs, fs_ino ino, const struct fs_lock *l)
{
	struct lock_node *n = lock__node_get(fs, ino);

	if (lock__sessions_of(fs, volume_of(ino), &l, 1, UINT64_MAX) > 0 &&
	    lock__turn_take_as_task(n) == 0) {
		if (!n->delegated && lock__refresh(fs, n) == 0)
			(void)lock__drop_dead(fs, n);
		lock__turn_give(n);
	}
	lock__node_put(fs, n);
}

static void take_locks(struct fs *fs, const struct fs_key *key, const struct txn_value *v,
		       const struct hold_list *sessions)
{
	struct lock_table t = {0};
	const struct lock_list *lists[] = {&t.held, &t.waiters};
	bool valid = !v->status && lock_table_decode(v->value, &t) == 0;
	uint64_t last = 0;

	for (unsigned k = 0; valid && k < 2; k++)
		for (uint32_t i = 0; i < lists[k]->count; i++) {
			const struct fs_lock *l = &lists[k]->v[i];

			if (l->session != last && !hold__has(sessions, l->session))
				drop_ended_locks(fs, be64_get(key->b + 2), l);
			last = l->session;
		}
	lock_table_release(&t);
}

static int look_at_found(struct sweep *s)
{
	struct hold_list sessions = {0};
	struct fs_op op;
	int err;

	if (s->count == 0)
		return 0;
	fs__op_begin(&op, s->fs);
	for (uint32_t i = 0; i < s->count; i++)
		txn_get(&op.m, fs__key_slice(&s->found[i]));
	err = fs__op_read(&op);
	if (!err) /* read after the records */
		err = sessions_read(s->fs, &sessions);
	for (uint32_t i = 0; !err && i < s->count; i++)
		if (s->found[i].b[FS_KEY_HEAD - 1] == FS_KIND_LOCK)
			take_locks(s->fs, &s->found[i], fs__op_value(&op, i), &sessions);
		else
			take_found(s, &s->found[i], fs__op_value(&op, i), &sessions);
	fs__op_end(&op);
	hold__release(&sessions);
	s->count = 0;
	return err;
}

static int sweep_items(struct sweep *s, const struct txn_read_result *r)
{
	bool drops_locks = s->fs->o.trail || s->fs->o.janitor;
	struct fs_key_parts p;
	int err = 0;

	for (uint32_t i = 0; !err && i < r->item_count; i++) {
		if (!fs__key_parse(r->items[i].key, &p) || r->items[i].key.len > KEY_SIZE_MAX ||
		    (p.kind != FS_KIND_REAP && (p.kind != FS_KIND_LOCK || !drops_locks)))
			continue;
		s->found[s->count].len = 0;
		fs__key_bytes(&s->found[s->count++], r->items[i].key);
		if (s->count == SWEEP_MANY)
			err = look_at_found(s);
	}
	return err;
}

static void take_claim(void *ctx, const struct txn_claim *k, bool wanted)
{
	struct txn_claim *first = ctx;

	(void)wanted;
	if (!first->session && k->place >= first->place)
		*first = *k;
}

/* The first claim of @at's group from @at on. Without one, its session is 0. */
static int next_claim(struct fs *fs, const struct fs_key *at, struct txn_claim *first)
{
	*first = (struct txn_claim){.place = be16_get(at->b)};
	if (!fs->b.client)
		return 0;
	return kv_client_claims(fs->b.client, fs->b.group_of(fs->b.ctx, fs__key_slice(at)),
				take_claim, first);
}

static int sweep_page(struct sweep *s, struct fs_key *at, const struct fs_key *to)
{
	const struct txn_read_result *r;
	struct fs_key end;
	struct fs_op op;
	int err;

	fs__op_begin(&op, s->fs);
	fs__range_piece(s->fs, at, to, &end);
	op.m.direct = true;
	txn_scan(&op.m, fs__key_slice(at), fs__key_slice(&end), TXN_SCAN_OUTLINES);
	err = fs__op_read(&op);
	r = err ? NULL : &op.r.reads[0];
	if (!err)
		err = sweep_items(s, r);
	if (!err && r->more && r->item_count > 0)
		fs__key_behind(at, r->items[r->item_count - 1].key, true);
	else if (!err)
		*at = end;
	fs__op_end(&op);
	return err == ERR_ELSEWHERE ? 0 : err; /* the map has changed: once more */
}

/* Reading a claimed place would cost a silent mount its session, and a sweep is in no hurry. */
static int sweep_unclaimed_page(struct sweep *s, struct fs_key *at, const struct fs_key *to)
{
	struct fs_key border = {.len = 2};
	struct txn_claim claim;
	int err = next_claim(s->fs, at, &claim);

	if (err || !claim.session)
		return err ? err : sweep_page(s, at, to);
	be16_put(border.b, claim.place);
	if (claim.place > be16_get(at->b))
		return sweep_page(s, at, &border);
	hold__add(&s->claimed, claim.place);
	at->len = 2;
	be16_put(at->b, (uint16_t)(claim.place + 1));
	return 0;
}

static int sweep(struct sweep *s, uint16_t first, uint16_t end,
		 int (*page)(struct sweep *s, struct fs_key *at, const struct fs_key *to))
{
	struct fs_key at = {.len = 2}, to = {.len = 2};
	int err = 0;

	be16_put(at.b, first);
	be16_put(to.b, end);
	while (!err && slice_cmp(fs__key_slice(&at), fs__key_slice(&to)) < 0) {
		err = page(s, &at, &to);
		if (!err && !fs__task_sleep(s->t, SWEEP_NS))
			err = ERR_INTERRUPTED;
	}
	return err ? err : look_at_found(s);
}

/* ERR_BUSY: a silent mount has the place. */
static int sweep_claimed(struct sweep *s, uint16_t place)
{
	struct fs_key at = {.len = 2};
	struct txn_claim claim;
	bool silent = false;
	int err;

	be16_put(at.b, place);
	s->t->sleeping = true;
	err = next_claim(s->fs, &at, &claim);
	if (!err && claim.session && claim.place == place)
		err = kv_client_is_silent(s->fs->b.client, claim.session, &silent);
	s->t->sleeping = false;
	if (err || silent)
		return err ? err : ERR_BUSY;
	return sweep(s, place, (uint16_t)(place + 1), sweep_page);
}

/* If this mount ends first, its own M record stays, so that another mount sweeps again. */
static void sweep_rest(struct sweep *s)
{
	struct hold_list *l = &s->claimed;

	while (l->count > 0 && fs__task_sleep(s->t, HOLD_RETRY_NS))
		for (uint32_t i = l->count; i-- > 0 && !s->t->stop;)
			if (sweep_claimed(s, (uint16_t)l->v[i]) == 0)
				l->v[i] = l->v[--l->count];
	s->fs->holds->unreaped |= l->count > 0;
}

/* ---- clearing up ---- */

static int set_cleaner(struct fs *fs, uint64_t session, uint64_t from, bool done)
{
	struct fs_key k, queue;
	struct fs_op op;
	int err;

	fs__op_begin(&op, fs);
	op.session = fs->holds->session;
	do {
		fs__op_reset(&op);
		fs__key_mount(&k, session);
		fs__key_queue(&queue);
		txn_if_field_u64(&op.m, fs__key_slice(&k), FS_F_CLEANER, from);
		if (done) {
			txn_delete(&op.m, fs__key_slice(&k));
			txn_add(&op.m, fs__key_slice(&queue), FS_F_CHANGES, 1, false);
		} else {
			txn_set_u64(&op.m, fs__key_slice(&k), FS_F_CLEANER, fs->holds->session);
		}
		err = fs__op_exec_for(&op, TXN_FOR_RECORDS);
	} while (fs__op_again(&op, &err));
	fs__op_end(&op);
	return err;
}

/* Is another living mount the cleaner of @dead? */
static bool in_good_hands(const struct hold_mounts *m, const struct hold_mount *dead)
{
	for (uint32_t i = 0; i < m->count; i++)
		if (m->v[i].session == dead->rec.cleaner)
			return m->v[i].alive;
	return false;
}

/* A cleaner goes on beside another one, or each would wait for the other. */
static bool is_for_others(const struct fs *fs, const struct hold_mounts *m)
{
	bool others = false;

	for (uint32_t i = 0; i < m->count; i++) {
		if (m->v[i].alive)
			continue;
		if (m->v[i].rec.cleaner == fs->holds->session)
			return false;
		others |= in_good_hands(m, &m->v[i]);
	}
	return others;
}

/* Does all for a dead mount that needs no sweep. */
static int take_dead(struct sweep *s, const struct hold_mount *o)
{
	int err = 0;

	for (uint32_t i = 0; i < s->dead.count; i++)
		if (s->dead.v[i] == o->session)
			return 0;
	if (o->rec.cleaner != s->fs->holds->session)
		err = set_cleaner(s->fs, o->session, o->rec.cleaner, false);
	if (!err)
		err = hold__take_over(s->fs, o->session);
	if (!err)
		hold__add(&s->dead, o->session);
	return err;
}

/* Rivals begin with the same record, and all but one stop there. */
static void take_all_dead(struct sweep *s)
{
	struct hold_mounts m = {0};
	int err = hold__mounts_read(s->fs, &m);

	if (!err && m.count > 0)
		err = hold__mounts_alive(s->fs, &m);
	if (!err && is_for_others(s->fs, &m))
		err = ERR_BUSY;
	for (uint32_t i = 0; !err && i < m.count && !s->t->stop; i++)
		if (!m.v[i].alive && !in_good_hands(&m, &m.v[i]))
			err = take_dead(s, &m.v[i]);
	hold__mounts_release(&m);
	s->look_ns = env_mono_ns(s->fs->b.env) + HOLD_LOOK_NS;
}

/* A sweep may take an hour. The batches and holds of mounts that die meanwhile must not wait. */
static int look_and_sweep_page(struct sweep *s, struct fs_key *at, const struct fs_key *to)
{
	if (env_mono_ns(s->fs->b.env) >= s->look_ns)
		take_all_dead(s);
	return sweep_unclaimed_page(s, at, to);
}

/* The M records go last: whoever comes after this cleaner begins anew. */
static void clean(struct fs *fs, struct fs_task *t)
{
	struct sweep *s = mem_must_alloc(sizeof(*s));
	uint32_t closed_before; /* the sweep may pass the G records of later ones while they live */
	struct fs_duty duty;
	int err;

	fs__duty_begin(fs, &duty, SAVED_UNREAPED, &s->claimed);
	s->fs = fs;
	s->t = t;
	take_all_dead(s);
	closed_before = s->dead.count;
	err = closed_before > 0 ? sweep(s, 0, FS_PLACE_COUNT, look_and_sweep_page) : ERR_NOT_FOUND;
	for (uint32_t i = 0; !err && i < closed_before; i++)
		err = set_cleaner(fs, s->dead.v[i], fs->holds->session, true);
	fiber_interrupt_clear();
	fs->holds->cleaning = false;
	if (!err) /* more may have died */
		hold__look_for_dead(fs);
	sweep_rest(s);
	fs__duty_end(&duty);
	hold__release(&s->claimed);
	hold__release(&s->dead);
	mem_free(s);
	fiber_interrupt_clear();
}

void hold__look_for_dead(struct fs *fs)
{
	if (!fs->holds->cleaning && !fs->o.volume.root && !fs->o.reader)
		fs->holds->cleaning = fs__background(fs, clean, 0) == 0;
}
