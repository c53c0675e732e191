#include "kv/node/access/node_passes.h"

#include <stdio.h>

#include "base/err.h"
#include "base/logger.h"
#include "base/u64.h"
#include "kv/node/node_internal.h"
#include "kv/roster/access_rules.h"

#define CALLER_SIZE (KV_ACCESS_NAME_SIZE + NET_KEY_TEXT_SIZE + 4)

/* ---- dates ---- */

uint32_t kv__passes_now_s(struct kv_node *n)
{
	return (uint32_t)u64_min(kv__clock_agreed_ns(n) / NS_PER_S, UINT32_MAX - 1);
}

/* Dates share their list with the adopted sessions. */
static bool keeps_dates(const struct kv_node *n)
{
	return n->roster.access.door == KV_DOOR_CLOSED &&
	       n->roster.access.adopted_count <= KV_ADOPTED_MAX - KV_PASSES_MAX;
}

static bool lacks_date(const struct kv_node *n, const struct kv_pass *p)
{
	return p->state == KV_PASS_OFFERED && !p->offered_s && keeps_dates(n);
}

int kv__passes_date(struct kv_node *n, struct kv_access *next, uint32_t lifetime_s, struct msg *m)
{
	uint32_t now_s = kv__passes_now_s(n) + 1; /* rounded up: no token expires early */

	if (lifetime_s && !keeps_dates(n))
		return msg_set(m, ERR_CONDITION,
			       "tokens cannot expire: the store was closed with too many mounts");
	for (uint32_t i = 0; i < next->pass_count; i++) {
		struct kv_pass *p = &next->passes[i];

		if (p->withholds && p->number > n->roster.access.last_number &&
		    !kv__has(n, KV_FEATURE_READER_HOLDS))
			return kv_feature_refuse(KV_FEATURE_READER_HOLDS, ERR_CONDITION, m);
		if ((p->mirror || p->withholds) &&
		    next->adopted_count > KV_ADOPTED_MAX - 2 * KV_PASSES_MAX)
			return msg_set(m, ERR_CONDITION, "the store was closed with too many mounts");
		if (!lacks_date(n, p))
			continue;
		p->offered_s = now_s;
		if (lifetime_s && p->number > n->roster.access.last_number)
			p->expires_s = (uint32_t)u64_min((uint64_t)now_s + lifetime_s, UINT32_MAX);
	}
	return 0;
}

/* A token from before level 5 counts as made now. */
static int age_tokens(void *ctx, struct kv_roster *next, struct msg *m)
{
	kv_access_expire(next, kv__passes_now_s(ctx));
	return kv__passes_date(ctx, &next->access, 0, m);
}

void kv__passes_tend(struct kv_node *n)
{
	const struct kv_access *a = &n->roster.access;
	uint32_t now_s = kv__passes_now_s(n);
	bool due = false;

	for (uint32_t i = 0; n->membership.steward && !due && i < a->pass_count; i++)
		due = lacks_date(n, &a->passes[i]) || kv_pass_has_expired(&a->passes[i], now_s);
	if (due) /* after a failure, the next round finds the same tokens */
		(void)kv__steward_amend(n, age_tokens, n, NULL);
}

/* ---- the log ---- */

static const char *name_caller(const struct kv_node *n, const struct node_conn *c,
			       char out[CALLER_SIZE])
{
	const struct net_who *who = net_conn_who(c->net);
	const struct kv_pass *p = kv_access_by_key(&n->roster.access, &who->key);
	char key[NET_KEY_TEXT_SIZE];

	net_public_format(&who->key, key);
	if (who->proof != NET_PROOF_TLS)
		snprintf(out, CALLER_SIZE, "user %u", who->uid);
	else if (p)
		snprintf(out, CALLER_SIZE, "%s (%s)", p->name, key);
	else
		snprintf(out, CALLER_SIZE, "%s", key);
	return out;
}

void kv__passes_log_secret(const struct kv_node *n, const struct node_conn *to)
{
	char name[CALLER_SIZE];

	log_info("access: handed the cluster's key to " LOG_NAME " at %s", name_caller(n, to, name),
		 net_conn_remote(to->net));
}

enum event { GRANT, REDEEM, REVOKE, EXPIRE };

static void tell(const struct kv_node *n, const struct node_conn *asker, enum event e,
		 const struct kv_pass *p)
{
	static const char *const asked[] = {"grant", "redeem", "revoke", "revoke"};
	static const char *const done[] = {"granted", "redeemed", "revoked", "expired"};
	char name[CALLER_SIZE], key[NET_KEY_TEXT_SIZE] = "a token";

	if (net_public_is_set(&p->key) && !(e == GRANT && net_public_is_set(&p->token)))
		net_public_format(&p->key, key);
	if (asker)
		log_info("access: " LOG_NAME " at %s asks to %s " LOG_NAME,
			 name_caller(n, asker, name), net_conn_remote(asker->net), asked[e],
			 p->name);
	else
		log_info("access: %s " LOG_NAME " (credential %u, role %s, " LOG_NAME ")", done[e],
			 p->name, p->number, kv_role_text(p->role, p), key);
}

/* A node that was down learns several steps at once. A revoked pass may have left the list. */
void kv__passes_log(struct kv_node *n, const struct kv_access *next, const struct node_conn *asker)
{
	const struct kv_access *before = &n->roster.access;
	uint32_t now_s = kv__passes_now_s(n) + 1; /* the controller's clock may be ahead */

	for (uint32_t i = 0; i < before->pass_count; i++) {
		const struct kv_pass *old = &before->passes[i],
				     *p = kv_access_pass(next, old->number);
		bool redeemed = old->state == KV_PASS_OFFERED && p && net_public_is_set(&p->key);

		if (redeemed)
			tell(n, asker, REDEEM, p);
		if (old->state != KV_PASS_REVOKED && kv_access_is_revoked(next, old->number))
			tell(n, asker,
			     !redeemed && kv_pass_has_expired(old, now_s) ? EXPIRE : REVOKE,
			     p ? p : old);
	}
	for (uint32_t i = 0; i < next->pass_count; i++) {
		const struct kv_pass *p = &next->passes[i];

		if (p->number <= before->last_number)
			continue;
		tell(n, asker, GRANT, p);
		if (net_public_is_set(&p->token) && net_public_is_set(&p->key))
			tell(n, asker, REDEEM, p);
		if (p->state == KV_PASS_REVOKED)
			tell(n, asker, REVOKE, p);
	}
}
