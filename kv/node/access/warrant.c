#include "kv/node/access/warrant.h"

#include "base/bytes.h"
#include "base/err.h"
#include "kv/layout.h"
#include "kv/site.h"
#include "kv/volumes.h"
#include "txn/machine/tsm.h"

struct hearing {
	const struct kv_access *access;
	struct kv_identity who;
	struct slice command;
	struct tsm_outline q;
	struct kv_warrant warrant; /* as for a reader or a tenant */
};

static int check_owner(const struct hearing *h, uint64_t id)
{
	return kv_id_check(h->access, id, h->who.pass);
}

static int check_may_end(const struct hearing *h, uint64_t id)
{
	return h->who.role >= KV_ROLE_ADMIN || check_owner(h, id) == 0 ? 0 : ERR_ACCESS;
}

/* ---- the keys of meta that are not the file system's ---- */

static bool meets(struct slice prefix, struct slice key, struct slice to)
{
	return slice_has_prefix(key, prefix) ||
	       (to.len > 0 && slice_cmp(key, prefix) < 0 && slice_cmp(prefix, to) < 0);
}

/* A logged read takes locks too. A reader could keep renewals out with them, until the burial. */
static bool claims(const struct hearing *h, const struct txn_mini *m, const char *name)
{
	struct buf prefix = BUF_INIT;
	bool locks = h->q.lock_only || h->who.role < KV_ROLE_MOUNT, yes = false;

	kv_meta_key(&prefix, name);
	buf_must(&prefix);
	for (uint32_t i = 0; i < m->mut_count; i++)
		yes |= meets(buf_slice(&prefix), m->muts[i].key, m->muts[i].to);
	for (uint32_t i = 0; locks && i < m->cond_count; i++)
		yes |= meets(buf_slice(&prefix), m->conds[i].key, m->conds[i].to);
	for (uint32_t i = 0; locks && i < m->read_count; i++)
		yes |= meets(buf_slice(&prefix), m->reads[i].key, m->reads[i].to);
	buf_release(&prefix);
	return yes;
}

/* ---- the four requests that may change a session's record ---- */

/* The id whose record is all that the request concerns; or 0. */
static uint64_t only_record(const struct tsm_outline *q, const struct txn_mini *m)
{
	uint64_t id = q->home.len < 8 ? 0 : be64_get(q->home.p + q->home.len - 8);
	struct buf key = BUF_INIT;
	bool only = q->part_count == 1 && !q->lock_only && !q->lock && m->read_count == 0;

	kv_session_key(&key, id);
	only &= slice_eq(q->home, buf_slice(&key));
	buf_release(&key);
	for (uint32_t i = 0; i < m->cond_count; i++)
		only &= slice_eq(m->conds[i].key, q->home);
	for (uint32_t i = 0; i < m->mut_count; i++)
		only &= slice_eq(m->muts[i].key, q->home);
	return only ? id : 0;
}

static bool stamps(const struct txn_mut *u)
{
	return u->kind == TXN_SET && u->now && u->field.offset + 8u <= KV_SESSION_HEAD_OLD;
}

static bool creates(const struct txn_mini *m)
{
	const struct txn_mut *u = m->muts;

	return m->cond_count == 1 && m->conds[0].kind == TXN_ABSENT && m->mut_count == 4 &&
	       u[0].kind == TXN_DELETE && u[1].kind == TXN_PUT && stamps(&u[2]) && stamps(&u[3]) &&
	       u[1].value.len >= KV_SESSION_HEAD &&
	       u[1].value.len <= KV_SESSION_HEAD + KV_SESSION_NAME_MAX;
}

static bool renews(const struct txn_mini *m)
{
	return m->cond_count == 1 && m->conds[0].kind == TXN_EXISTS && m->mut_count == 1 &&
	       stamps(m->muts);
}

/* It writes the name anew, and the deferral behind it. */
static bool defers(const struct txn_mini *m)
{
	return m->cond_count == 1 && m->conds[0].kind == TXN_EXISTS && m->mut_count == 1 &&
	       m->muts->kind == TXN_PATCH && m->muts->number == KV_SESSION_HEAD &&
	       m->muts->value.len <= KV_SESSION_NAME_MAX;
}

static bool deletes(const struct txn_mini *m)
{
	return m->cond_count == 0 && m->mut_count == 1 && m->muts[0].kind == TXN_DELETE;
}

static int check_record(struct hearing *h, const struct txn_mini *m)
{
	uint64_t id = only_record(&h->q, m);

	if (id == 0)
		return ERR_ACCESS;
	if (h->q.client == 0 && deletes(m)) {
		h->warrant = (struct kv_warrant){.kind = KV_WARRANT_LEAVES, .id = id};
		return check_may_end(h, id);
	}
	if (id != h->q.client || !(creates(m) || renews(m) || defers(m)))
		return ERR_ACCESS;
	if (creates(m))
		h->warrant.kind = KV_WARRANT_BEGINS;
	return 0;
}

/* ---- commands ---- */

static int check_plain(const struct hearing *h)
{
	if (h->q.client == 0) /* it would pass the fence of a closed session */
		return ERR_ACCESS;
	if (h->who.role < KV_ROLE_MOUNT && (h->q.writes || h->q.lock_only || h->q.lock))
		return ERR_ACCESS;
	return 0;
}

static int check_admin(const struct hearing *h)
{
	return h->who.role >= KV_ROLE_ADMIN ? 0 : ERR_ACCESS;
}

static int check_catalog(struct hearing *h, const struct txn_mini *m)
{
	if (!h->who.mirror)
		return check_admin(h);
	if (h->q.client || h->q.lock_only || h->q.lock || !kv_mirror_may_write(m, h->who.pass))
		return ERR_ACCESS;
	h->warrant.kind = KV_WARRANT_PACED;
	return 0;
}

static int check_meta(void *ctx, const struct txn_mini *m)
{
	struct hearing *h = ctx;

	if (claims(h, m, KV_KEY_CLIENTS) || claims(h, m, KV_KEY_MAP))
		return ERR_ACCESS;
	if (claims(h, m, KV_KEY_SESSION))
		return check_record(h, m);
	if (claims(h, m, KV_KEY_VOLUMES))
		return check_admin(h);
	return claims(h, m, KV_KEY_SNAPSHOTS) ? check_catalog(h, m) : check_plain(h);
}

static int judge_reader(void *ctx, const struct txn_mini *m)
{
	struct hearing *h = ctx;

	return kv_reader_judge(m, h->q.client, &h->warrant.reader);
}

/* With several parts it could keep keys locked, and a claimant's part can raise the group's clock. */
static int check_reader_write(struct hearing *h)
{
	const struct kv_pass *p = kv_access_pass(h->access, h->who.pass);
	const struct tsm_outline *q = &h->q;
	int err;

	if (!p || !kv_pass_may_hold(p) || q->form != TSM_OF_PARTS || q->part_count != 1 ||
	    q->lock_only || q->lock || tsm_command_uses_claims(h->command))
		return ERR_ACCESS;
	h->warrant.kind = KV_WARRANT_HOLDS;
	err = tsm_request_show(h->command, judge_reader, h);
	if (err != ERR_TOO_BIG)
		return err;
	h->warrant.kind = KV_WARRANT_IGNORE;
	h->warrant.status = err;
	return 0;
}

static int check_request(struct hearing *h)
{
	const struct tsm_outline *q = &h->q;
	int err = q->client ? check_owner(h, q->client) : 0;

	if (!err && q->client == 0 && q->sequence >= KV_NODE_SEQUENCES)
		err = ERR_ACCESS;
	if (!err && h->who.mirror && (q->part_count != 1 || q->last_group != 0))
		err = ERR_ACCESS;
	if (err)
		return err;
	h->warrant.kind = KV_WARRANT_IF_ALIVE;
	if (q->part.len)
		err = tsm_part_show(q->part, check_meta, h);
	else if (h->who.role == KV_ROLE_READER && q->writes)
		err = check_reader_write(h);
	else
		err = check_plain(h);
	h->warrant.piles_up = q->client && q->sequence - q->mark > KV_READER_REPLIES_MAX;
	if (h->who.role < KV_ROLE_MOUNT && h->warrant.piles_up) {
		h->warrant.kind = KV_WARRANT_IGNORE;
		h->warrant.status = ERR_BUSY; /* the client tries again, with a later mark */
	}
	return err;
}

static int check_command(struct hearing *h)
{
	h->warrant = (struct kv_warrant){.kind = KV_WARRANT_IGNORE, .id = h->q.client};
	if (h->who.role >= KV_ROLE_MOUNT) /* a writer's CANCEL and CLOSE stop its writes */
		h->warrant.kind = h->q.kind == TSM_CLOSE ? KV_WARRANT_GO : KV_WARRANT_IF_ALIVE;
	switch (h->q.kind) {
	case TSM_REQUEST:
		return check_request(h);
	case TSM_CANCEL:
		h->warrant.status = ERR_INTERRUPTED; /* a reader then reads its records again */
		return check_owner(h, h->q.client);
	case TSM_CLOSE:
		return check_may_end(h, h->q.client);
	case TSM_PIN:
		if (h->who.mirror) /* it asks for the level, which its role proves */
			return 0;
		return h->q.sequence < KV_NODE_SEQUENCES ? check_admin(h) : ERR_ACCESS;
	case TSM_FLOOR:
	case TSM_MOVE:
		break;
	}
	return ERR_ACCESS;
}

int kv_warrant_of(const struct kv_access *a, struct kv_identity who, uint32_t group_count,
		  struct slice command, struct kv_warrant *out)
{
	struct hearing h = {.access = a, .who = who, .command = command};
	int err = tsm_command_outline(command, 0, &h.q);

	if (!err && h.q.last_group >= group_count) /* its other parts would hold their locks */
		err = ERR_BUSY;			   /* this node may lag */
	if (!err)
		err = check_command(&h);
	*out = h.warrant;
	if (kv_identity_is_trusted(who))
		*out = (struct kv_warrant){.id = h.warrant.id};
	out->foreign = err && out->id && check_owner(&h, out->id) != 0;
	return err;
}
