/* While a node leads meta at level 3, a fiber of it takes and drops snapshots (kv/snapshots.h). */
#include "base/err.h"
#include "base/logger.h"
#include "kv/node/node_internal.h"
#include "kv/reserve_wire.h"
#include "kv/site.h"

static bool is_in_office(struct kv_node *n)
{
	const struct kv_replica *meta = n->list[0]->replica;

	if (n->stopping || !kv_replica_serving(meta))
		return false;
	return kv__group_has(n->list[0], KV_FEATURE_PINS);
}

static void log_change(const char *name, const struct kv_snap *s)
{
	if (!s)
		log_info("snapshot %s is deleted", name);
	else if (s->state == KV_SNAP_READY)
		log_info("snapshot %s is taken", name);
	else if (s->state == KV_SNAP_DROPPING && s->err == ERR_NOSPACE)
		log_warn("snapshot %s of a mirror must go: the store is short of space", name);
	else if (s->state == KV_SNAP_BROKEN)
		log_warn("snapshot %s is broken: group %u has lost its part", name, s->group);
	else if (s->state == KV_SNAP_FAILED && s->err == ERR_WOULD_BLOCK)
		log_warn("snapshot %s has failed: a large transaction does not end", name);
	else if (s->state == KV_SNAP_FAILED)
		log_warn("snapshot %s has failed: group %u: %s", name, s->group, err_text(s->err));
}

static enum kv_snap_credential judge_credential(struct kv_snap_keeper *k, uint32_t pass)
{
	const struct kv_access *a = &container_of(k, struct kv_node, sessions.snapshots)->roster.access;
	const struct kv_pass *p = kv_access_pass(a, pass);

	if (kv_access_is_revoked(a, pass))
		return KV_CREDENTIAL_REVOKED;
	return p && p->mirror ? KV_CREDENTIAL_MIRROR : KV_CREDENTIAL_OTHER;
}

static void keep_main(struct kv_node *n, struct kv_client *c)
{
	uint32_t era = n->gate.era; /* its connections must not outlast a close */
	struct kv_sites sites = {0};

	n->sessions.snapshots.sites = &sites;
	n->sessions.snapshots.changed = log_change;
	n->sessions.snapshots.credential = judge_credential;
	while (is_in_office(n) && era == n->gate.era)
		kv_snaps_keep(c, &n->sessions.snapshots);
	kv_snap_keeper_release(&n->sessions.snapshots);
	n->sessions.snapshots = (struct kv_snap_keeper){0};
	kv_followers_release(&sites.followers);
	kv__tend_soon(n);
}

void kv__unnamed_call(struct kv_node *n, const struct kv_caller *c, const struct kv_reserve_call *q)
{
	const struct kv_unnamed_call call = {q, c->pass, c->tenant, env_mono_ns(n->env)};
	struct buf answer = BUF_INIT;
	int err = is_in_office(n) && n->sessions.snapshots.sites ? 0 : ERR_NOT_LEADER;

	enc_u64(&answer, KV_RESERVE_TAG);
	if (!err)
		err = kv_snap_keeper_call(&n->sessions.snapshots, &call, &answer);
	buf_must(&answer);
	if (err)
		buf_reset(&answer);
	kv__answer(n, c, err, kv__leader_of(n, 0), buf_slice(&answer));
	buf_release(&answer);
}

void kv__snapshots_tend(struct kv_node *n)
{
	if (is_in_office(n))
		kv__chore_start(n, &n->sessions.keeper, keep_main);
}
