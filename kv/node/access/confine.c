/* No switch here has a default, so the compiler asks for a rule for each new kind. */
#include "kv/node/access/confine_internal.h"

#include "base/check.h"
#include "base/err.h"
#include "base/intent.h"
#include "kv/feed_wire.h"
#include "kv/layout.h"
#include "kv/lease_wire.h"
#include "kv/places.h"
#include "kv/reserve_wire.h"
#include "kv/volumes.h"
#include "kv/wire.h"
#include "txn/machine/tsm.h"

#define VOLUME_END 6u /* bytes of a key; the volume's id ends in the middle of the last */

/* ---- keys and ranges; an empty @to means the key alone ---- */

bool confine__is_own(const struct kv_tenancy *t, struct slice key, struct slice to)
{
	if (key.len < NUMBER_END || be16_get(key.p) >= TXN_PLACES || key.p[2] >= 0x80 ||
	    !kv_tenancy_has(t, volume_of(be64_get(key.p + 2))))
		return false;
	return to.len == 0 || (to.len >= VOLUME_END && memcmp(key.p, to.p, VOLUME_END - 1) == 0 &&
			       key.p[VOLUME_END - 1] >> 4 == to.p[VOLUME_END - 1] >> 4);
}

/* Do all its keys begin with @prefix? */
static bool is_within(struct slice prefix, struct slice key, struct slice to)
{
	size_t last = prefix.len - 1;

	if (!slice_has_prefix(key, prefix))
		return false;
	return to.len == 0 || slice_has_prefix(to, prefix) ||
	       (to.len == prefix.len && memcmp(to.p, prefix.p, last) == 0 &&
		to.p[last] == prefix.p[last] + 1);
}

bool confine__is_meta(const char *name, struct slice key, struct slice to)
{
	struct buf prefix = BUF_INIT;
	bool yes;

	kv_meta_key(&prefix, name);
	buf_must(&prefix);
	yes = is_within(buf_slice(&prefix), key, to);
	buf_release(&prefix);
	return yes;
}

/* The records of a mirror lie between these, and its cursor is a key of any volume. */
static bool is_catalog(struct slice key, struct slice to)
{
	struct buf from = BUF_INIT, end = BUF_INIT;
	bool yes;

	kv_meta_key(&from, KV_KEY_SNAPSHOTS ".");
	kv_meta_key(&end, KV_KEY_SNAPSHOTS "0");
	buf_must(&from);
	buf_must(&end);
	if (to.len == 0 && slice_eq(key, slice_of(from.data, from.len - 1)))
		yes = true;
	else
		yes = slice_cmp(buf_slice(&from), key) <= 0 && slice_cmp(key, buf_slice(&end)) < 0 &&
		      slice_cmp(to, buf_slice(&end)) <= 0;
	buf_release(&from);
	buf_release(&end);
	return yes || confine__is_meta(KV_KEY_SNAPSHOTS "+", key, to);
}

bool confine__is_shared(uint8_t kind, struct slice key, struct slice to)
{
	const uint8_t head[TXN_KEY_HEAD] = {[NUMBER_END - 1] = 1, kind};

	return is_within(slice_of(head, sizeof(head)), key, to);
}

static bool is_for_readers(struct slice key, struct slice to)
{
	return confine__is_shared(FS_KIND_SYSTEM, key, to) ||
	       confine__is_meta(KV_KEY_SESSION, key, to) ||
	       confine__is_meta(KV_KEY_INODES, key, to) || is_catalog(key, to);
}

/* It tells a mount whether the volume's files may give privileges. */
static bool is_own_record(const struct kv_tenancy *t, struct slice key, struct slice to)
{
	return to.len == 0 && key.len == TXN_KEY_HEAD + strlen(KV_KEY_VOLUMES) + 2 &&
	       confine__is_meta(KV_KEY_VOLUMES, key, to) &&
	       kv_tenancy_has(t, be16_get(key.p + key.len - 2));
}

/* A read may lock the H of all volumes, so it counts as further from the files than a write. */
static unsigned areas_of_read(const struct confine_trial *j, struct slice key, struct slice to)
{
	const struct kv_tenancy *t = j->tenancy;

	if (is_own_record(t, key, to))
		return AREA_RECORDS;
	if (confine__is_own(t, key, to))
		return AREA_FILES;
	if (is_for_readers(key, to))
		return AREA_RECORDS;
	if ((t->writes || j->holds) && confine__is_shared(FS_KIND_MOUNT, key, to))
		return AREA_MOUNTS;
	if ((t->writes || j->holds) && confine__is_shared(FS_KIND_QUEUE, key, to))
		return AREA_QUEUE;
	if (!t->writes)
		return AREA_NONE;
	if (confine__is_meta(KV_KEY_RENAME, key, to) || confine__is_meta(KV_KEY_LOCK_WAIT, key, to))
		return AREA_FILES;
	if (confine__is_shared(FS_KIND_HOLD, key, to))
		return AREA_HOLDS | AREA_MOUNTS;
	return to.len == 0 && confine__is_own_exclusive(t, key) ? AREA_RECORDS : AREA_NONE;
}

static bool names(struct confine_trial *j, unsigned areas)
{
	j->areas |= areas;
	return areas != AREA_NONE;
}

static bool may_read(struct confine_trial *j, struct slice key, struct slice to)
{
	return names(j, areas_of_read(j, key, to));
}

/* ---- parts ---- */

/* Any other reference would turn the contents of a file into a pointer. */
static bool is_pointer(uint8_t from_kind, const struct txn_read *r)
{
	if (from_kind == FS_KIND_DENTRY)
		return r->offset == 0 && r->ref_kind == FS_KIND_INODE;
	return from_kind == FS_KIND_INODE && r->offset == FS_INODE_DATA_ID_AT &&
	       r->ref_kind == FS_KIND_BLOCK;
}

/* The decoder has checked that `from` is an earlier GET or GET_REF. */
static bool allows_read(struct confine_trial *j, const struct txn_mini *m, const struct txn_read *r)
{
	const struct txn_read *from = &m->reads[r->from];
	const struct kv_tenancy *t = j->tenancy;

	switch (r->kind) {
	case TXN_GET:
	case TXN_SCAN:
	case TXN_SCAN_KEYS: return may_read(j, r->key, r->to);
	case TXN_GET_REF:
		if (from->kind == TXN_GET_REF)
			return is_pointer(from->ref_kind, r);
		return confine__is_own(t, from->key, from->to) && is_pointer(key_kind(from->key), r);
	case TXN_SCAN_REF:
		return confine__is_own(t, r->key, r->to) && is_pointer(key_kind(r->key), r) &&
		       is_within(slice_of(r->key.p, TXN_KEY_HEAD), r->key, r->to) &&
		       names(j, AREA_FILES);
	}
	return false;
}

static bool is_intent(const struct txn_cond *c)
{
	return c->kind == TXN_ABSENT &&
	       (intent_is(c->key, INTENT_FITS) || intent_is(c->key, INTENT_OVERWRITES) ||
		intent_is(c->key, INTENT_GRACE));
}

/* A failed condition returns the value, so it is a read. */
static bool allows_condition(struct confine_trial *j, const struct txn_cond *c)
{
	if (j->tenancy->writes && is_intent(c))
		return names(j, AREA_FILES);
	return may_read(j, c->key, c->to);
}

/* The warrant judges all else of a reader's locks and holds. */
static bool allows_holder(struct confine_trial *j, const struct txn_mut *u)
{
	if (!confine__is_shared(FS_KIND_HOLD, u->key, u->to))
		return may_read(j, u->key, u->to);
	return u->key.len == TXN_KEY_HEAD + 16 &&
	       kv_tenancy_has(j->tenancy, volume_of(be64_get(u->key.p + TXN_KEY_HEAD))) &&
	       names(j, AREA_HOLDS);
}

/* The warrant judges a session's record. */
static bool allows_mutation(struct confine_trial *j, const struct txn_mini *m, const struct txn_mut *u)
{
	if (confine__is_meta(KV_KEY_SESSION, u->key, u->to))
		return names(j, AREA_RECORDS);
	if (j->holds)
		return allows_holder(j, u);
	return j->tenancy->writes && j->client && names(j, confine__write(j, m, u));
}

static int check_part(void *trial, const struct txn_mini *m)
{
	bool ok = true;

	for (uint32_t i = 0; ok && i < m->cond_count; i++)
		ok = allows_condition(trial, &m->conds[i]);
	for (uint32_t i = 0; ok && i < m->read_count; i++)
		ok = allows_read(trial, m, &m->reads[i]);
	for (uint32_t i = 0; ok && i < m->mut_count; i++)
		ok = allows_mutation(trial, m, &m->muts[i]);
	return ok ? 0 : ERR_ACCESS;
}

static bool stays_within(const struct confine_trial *j, unsigned areas)
{
	return !(j->areas & ~areas);
}

/* A writer can keep its files locked, and a request that waits holds up all who come behind it. One
 * with several parts may also wait with its locks held. */
static bool holds_up_nobody(const struct confine_trial *j, bool has_one_part)
{
	if (!j->tenancy->writes)
		return stays_within(j, AREA_FILES | AREA_RECORDS) ||
		       (has_one_part && stays_within(j, AREA_HOLDS | AREA_MOUNTS | AREA_QUEUE));
	if (stays_within(j, AREA_FILES | AREA_HOLDS))
		return true;
	return has_one_part && (stays_within(j, AREA_HOLDS | AREA_MOUNTS) ||
				stays_within(j, AREA_MOUNTS | AREA_QUEUE) || j->areas == AREA_RECORDS);
}

/* ---- the bodies of calls on a group ---- */

static bool allows_reading(struct confine_trial *j, struct slice body)
{
	struct tsm_reach r = tsm_read_reach(body);

	if (body.len == 0) /* a probe for the leader */
		return true;
	switch (r.kind) {
	case TSM_REACH_PART:
		return tsm_part_show(r.part, check_part, j) == 0 && holds_up_nobody(j, true);
	case TSM_REACH_VOLUME: return kv_tenancy_has(j->tenancy, r.volume);
	case TSM_REACH_LISTS: return true;
	case TSM_REACH_STORE: break;
	}
	return false;
}

static bool allows_stale(struct confine_trial *j, struct slice body)
{
	uint64_t max_stale_ns;

	return kv_stale_read_decode(body, &max_stale_ns, &body) == 0 && allows_reading(j, body);
}

static bool allows_request(struct confine_trial *j, const struct tsm_outline *q, struct slice command)
{
	switch (q->form) {
	case TSM_OF_PARTS:
		return !q->lock_only && !q->lock && tsm_request_show(command, check_part, j) == 0 &&
		       holds_up_nobody(j, q->part_count == 1);
	case TSM_OF_PIECE:
		return j->tenancy->writes && tsm_part_show(q->part, check_part, j) == 0 &&
		       j->areas == AREA_FILES;
	case TSM_OF_LARGE: j->terms.stamp = q->stamp; return j->tenancy->writes;
	case TSM_OF_CLAIM: return j->tenancy->claims;
	}
	return false;
}

/* The warrant judges whose session it is. */
static bool allows_command(struct confine_trial *j, struct slice command)
{
	struct tsm_outline q;

	if (tsm_command_outline(command, 0, &q) != 0)
		return false;
	j->client = q.client;
	switch (q.kind) {
	case TSM_REQUEST: return allows_request(j, &q, command);
	case TSM_CANCEL: return !q.notifies;
	case TSM_CLOSE: return true;
	case TSM_FLOOR:
	case TSM_PIN:
	case TSM_MOVE: break;
	}
	return false;
}

/* The lessor, too, stops at a malformed wish. */
static bool allows_wishes(const struct kv_tenancy *t, struct slice wishes)
{
	struct kv_wish w;
	struct dec d;

	for (dec_init(&d, wishes); kv_wish_next(&d, &w);)
		if (!confine__is_own(t, w.key, w.to))
			return false;
	return true;
}

static bool allows_leased(struct confine_trial *j, struct slice body)
{
	struct kv_leased q;

	if (kv_leased_decode(body, &q, &body) != 0)
		return false;
	switch (q.op) {
	case KV_LEASED_READ: return allows_wishes(j->tenancy, q.wishes) && allows_reading(j, body);
	case KV_LEASED_EXEC: return allows_command(j, body);
	case KV_LEASED_RENEW:
	case KV_LEASED_ACK:
	case KV_LEASED_LEAVE: return true;
	}
	return false;
}

/* The feed, too, stops at a malformed notice. */
static bool allows_notices(const struct kv_tenancy *t, struct slice notices)
{
	enum kv_hint_kind kind;
	struct slice key;
	struct dec d;

	for (dec_init(&d, notices); kv_hint_next(&d, &kind, &key);)
		if (!confine__is_own(t, key, (struct slice){0}))
			return false;
	return t->writes;
}

static bool allows_watch(struct confine_trial *j, struct slice body)
{
	struct kv_watch_request w;
	struct kv_feed_request q;

	if (!kv_feed_is_request(body))
		return kv_watch_request_decode(body, &w) == 0 && may_read(j, w.key, (struct slice){0});
	if (kv_feed_request_decode(body, &q) != 0)
		return false;
	switch (q.op) {
	case KV_FEED_POLL: return kv_tenancy_has(j->tenancy, q.volume);
	case KV_FEED_FOLLOW: return true;
	case KV_FEED_NOTICES: return allows_notices(j->tenancy, q.notices);
	}
	return false;
}

static bool is_weighing(struct slice body)
{
	return body.len == KV_WEIGHT_REQUEST_SIZE && body.p[0] == KV_WEIGHT_TAG;
}

static bool allows_reserving(const struct kv_tenancy *t, struct slice body)
{
	struct kv_reserve_call q;

	if (kv_reserve_decode(body, &q) != 0)
		return false;
	switch (q.op) {
	case KV_RESERVE_KEY: return t->writes && confine__is_own(t, q.key.prefix, (struct slice){0});
	case KV_RESERVE_TICKET:
	case KV_RESERVE_RENEW:
	case KV_RESERVE_RELEASE:
	case KV_RESERVE_AWAIT:
	case KV_UNNAMED_TAKE:
	case KV_UNNAMED_RENEW:
	case KV_UNNAMED_RELEASE: return true;
	case KV_RESERVE_LIST: break;
	}
	return false;
}

/* ---- frames ---- */

static bool allows_frame(struct confine_trial *j, uint8_t type, struct slice body)
{
	const struct kv_tenancy *t = j->tenancy;
	struct kv_group_request q = {0};
	bool has_group = kv_group_request_decode(body, &q) == 0;

	switch ((enum kv_frame)type) {
	case KV_READ:
		if (has_group && kv_reserve_is_call(q.body))
			return allows_reserving(t, q.body);
		return has_group && (is_weighing(q.body) || allows_reading(j, q.body));
	case KV_READ_STALE: return has_group && allows_stale(j, q.body);
	case KV_EXEC:
	case KV_ADMIN: return has_group && allows_command(j, q.body);
	case KV_LEASED: return has_group && allows_leased(j, q.body);
	case KV_WATCH:
	case KV_KEEP: return has_group && allows_watch(j, q.body);
	case KV_VOLUME: return has_group && q.body.len == 2 && kv_tenancy_has(t, be16_get(q.body.p));

	/* Their answers hold no key and no path. */
	case KV_MAP: case KV_OPEN: case KV_STATUS: case KV_IDENTITY: case KV_REPORT: case KV_PAPERS:
	case KV_WHO: case KV_PRESENT: case KV_CLAIM: case KV_DIGEST: case KV_VITALS:
		return true;

	/* The chain takes these before, and the request that it restores comes here. */
	case KV_PUSH: case KV_PACKED:
	/* Of users and admins. */
	case KV_FILE: case KV_INIT: case KV_HAND_OVER: case KV_FLUSH:
	case KV_DESCRIBE: case KV_CHECKSUM: case KV_STEER: case KV_RESCUE: case KV_VISITORS:
	case KV_ACCESS: case KV_OBSERVE: case KV_SCRUB: case KV_ROTATE:
	/* Of nodes. */
	case KV_NODE_HELLO: case KV_PAXOS: case KV_TXN: case KV_NEWS: case KV_NODE_INTRO:
	case KV_NODE_POLL: case KV_NODE_REPORT: case KV_NODE_ORDER: case KV_NODE_RESCUED:
	case KV_NODE_HELD_UP: case KV_WAITED: case KV_NODE_BLOCKS: case KV_NODE_HAVE:
	case KV_NODE_LACK: case KV_NODE_PACKED: case KV_SNAPSHOT: case KV_ENROL: case KV_SECRET:
	case KV_NODE_VOTE: case KV_NODE_VOLUMES: case KV_MEND:
		break;
	}
	return false;
}

bool kv_confine_allows(const struct kv_tenancy *t, bool holds, uint8_t type, struct slice body,
		       struct kv_confine_terms *terms)
{
	struct confine_trial j = {.tenancy = t, .holds = holds};

	CHECK(t->count > 0);
	CHECK(t->writes ? !holds : !t->claims);
	if (!allows_frame(&j, type, body))
		return false;
	*terms = j.terms;
	terms->is_bookkeeping = j.areas == AREA_RECORDS;
	return true;
}

/* ---- the catalog of volumes ---- */

static bool names_other_root(const struct kv_access *a, uint64_t root)
{
	for (const struct kv_pass *p = a->passes; p < a->passes + a->pass_count; p++)
		for (uint32_t i = 0; p->state != KV_PASS_REVOKED && i < p->tenancy.count; i++)
			if (volume_of(p->tenancy.roots[i]) == volume_of(root) &&
			    p->tenancy.roots[i] != root)
				return true;
	return false;
}

/* A record begins with the volume's root. */
static int find_reuse(void *access, const struct txn_mini *m)
{
	for (const struct txn_mut *u = m->muts; u < m->muts + m->mut_count; u++) {
		struct dec d;

		dec_init(&d, u->value);
		if (u->kind == TXN_PUT && confine__is_meta(KV_KEY_VOLUMES, u->key, u->to) &&
		    names_other_root(access, dec_u64(&d)))
			return ERR_EXISTS;
	}
	return 0;
}

bool kv_confine_reuses_id(const struct kv_access *a, struct slice command)
{
	return a->pass_count > 0 && command.len > 0 &&
	       memmem(command.p, command.len, KV_KEY_VOLUMES, strlen(KV_KEY_VOLUMES)) &&
	       tsm_request_show(command, find_reuse, (void *)a) == ERR_EXISTS;
}
