#include "kv/roster/access_rules.h"

#include "base/err.h"
#include "base/mem.h"

static bool is_node_key(const struct kv_roster *r, const struct net_public *key, bool gone)
{
	for (uint32_t i = 0; i < r->node_count; i++)
		if ((r->nodes[i].state == KV_NODE_GONE) == gone &&
		    net_public_same(&r->nodes[i].key, key))
			return true;
	return false;
}

bool kv_access_is_forgotten(const struct kv_roster *r, const struct net_public *key)
{
	return is_node_key(r, key, true) && !is_node_key(r, key, false);
}

static void drop(struct kv_access *a, struct kv_pass *p)
{
	a->pass_count--;
	memmove(p, p + 1, sizeof(*p) * (size_t)(a->passes + a->pass_count - p));
}

/* ---- granting ---- */

/* A key stands in the list once. */
static int release_key(struct kv_roster *r, const struct net_public *key, struct msg *m)
{
	struct kv_pass *p = kv_access_by_key(&r->access, key);

	if (kv_access_is_forgotten(r, key))
		return msg_set(m, ERR_INVAL, "that is the key of a forgotten node: use a new key");
	if (p && p->state != KV_PASS_REVOKED)
		return msg_set(m, ERR_EXISTS,
			       "that key has the credential \"%s\" already, and can have only one: use "
			       "another key, or revoke that credential if it is not your own", p->name);
	if (p)
		drop(&r->access, p);
	return 0;
}

static bool is_prefix(const char *path)
{
	for (const char *p = path; *p; p++)
		if ((unsigned char)*p < ' ' || *p == 0x7f)
			return false;
	return true;
}

static int check_wish(const struct kv_roster *r, const struct kv_pass *wish, struct msg *m)
{
	if (!kv_access_name_ok(wish->name))
		return msg_set(m, ERR_INVAL,
			       "a name has 1 to %u ASCII characters, no space and no '-' in front",
			       KV_ACCESS_NAME_SIZE - 1);
	if (wish->role == KV_ROLE_NONE ||
	    net_public_is_set(&wish->key) == net_public_is_set(&wish->token))
		return msg_set(m, ERR_INVAL, "a credential needs a role, and either a key or a token");
	if (wish->role != KV_ROLE_NODE && is_node_key(r, &wish->key, false))
		return msg_set(m, ERR_INVAL, "that is the key of a node, which has all rights");
	if (!is_prefix(wish->export.prefix))
		return msg_set(m, ERR_INVAL, "the prefix has a control character");
	return 0;
}

static bool fulfils(const struct kv_pass *p, const struct kv_pass *wish)
{
	const struct kv_export *a = &p->export, *b = &wish->export;

	if (p->role != wish->role || p->mirror != wish->mirror || p->withholds != wish->withholds ||
	    p->tenancy.claims != wish->tenancy.claims ||
	    memcmp(p->tenancy.roots, wish->tenancy.roots, sizeof(p->tenancy.roots)) != 0 ||
	    !(net_public_same(&p->key, &wish->key) || net_public_same(&p->token, &wish->token)))
		return false;
	return a->uid == b->uid && a->gid == b->gid && a->group_count == b->group_count &&
	       memcmp(a->groups, b->groups, sizeof(*a->groups) * a->group_count) == 0 &&
	       a->root_squash == b->root_squash && a->read_only == b->read_only &&
	       strcmp(a->prefix, b->prefix) == 0;
}

static int grant(struct kv_roster *r, const struct kv_pass *wish, struct msg *m)
{
	struct kv_access *a = &r->access;
	struct kv_pass *p = kv_access_by_name(a, wish->name);
	int err = check_wish(r, wish, m);

	if (err || (p && p->state != KV_PASS_REVOKED && fulfils(p, wish)))
		return err;
	if (p && p->state != KV_PASS_REVOKED)
		return msg_set(m, ERR_EXISTS,
			       "a credential has the name \"%s\": revoke it, or choose another name",
			       wish->name);
	if (kv_access_by_token(a, &wish->token))
		return msg_set(m, ERR_EXISTS, "that token was given out before");
	err = release_key(r, &wish->key, m);
	if (err)
		return err;
	if (a->pass_count == KV_PASSES_MAX || a->last_number == KV_PASS_NUMBER_MAX)
		return msg_set(m, ERR_NOSPACE,
			       "a cluster has at most %u credentials at a time, and %u in its life",
			       KV_PASSES_MAX, KV_PASS_NUMBER_MAX);
	a->passes = mem_must_realloc(a->passes, sizeof(*p) * (a->pass_count + 1));
	p = &a->passes[a->pass_count++];
	*p = *wish;
	p->number = ++a->last_number;
	p->offered_s = p->expires_s = 0;
	p->state = net_public_is_set(&p->key) ? KV_PASS_VALID : KV_PASS_OFFERED;
	return 0;
}

static int grant_all(struct kv_roster *r, const struct kv_access *with, struct msg *m)
{
	int err = 0;

	for (uint32_t i = 0; !err && i < with->pass_count; i++)
		err = grant(r, &with->passes[i], m);
	return err;
}

/* ---- tokens ---- */

struct kv_pass *kv_access_offer(const struct kv_roster *r, const struct net_public *token,
				const struct net_public *key)
{
	struct kv_pass *p = kv_access_by_token(&r->access, token);

	if (!p || p->state == KV_PASS_REVOKED || !net_public_is_set(key) ||
	    kv_access_is_forgotten(r, key))
		return NULL;
	return p->state == KV_PASS_OFFERED || net_public_same(&p->key, key) ? p : NULL;
}

int kv_access_claim(struct kv_roster *r, const struct net_public *token, const struct net_public *key,
		    struct msg *m)
{
	struct kv_pass *p = kv_access_offer(r, token, key);
	int err;

	/* A revoked node that got any pass would be a node again, by its signature. */
	if (!p || (p->role != KV_ROLE_NODE && is_node_key(r, key, false)))
		return msg_set(m, ERR_ACCESS, "%s", err_text(ERR_ACCESS));
	if (p->state == KV_PASS_VALID)
		return 0;
	err = release_key(r, key, m);
	p = kv_access_by_token(&r->access, token); /* it may have moved */
	if (!err && p) {
		p->key = *key;
		p->state = KV_PASS_VALID;
	}
	return err;
}

/* ---- revoking ---- */

/* A key that is not listed has no rights, unless it is a node's. */
static void prune(struct kv_roster *r)
{
	struct kv_access *a = &r->access;
	uint32_t kept = 0;

	for (uint32_t i = a->pass_count; i-- > 0;)
		if (a->passes[i].state == KV_PASS_REVOKED && !is_node_key(r, &a->passes[i].key, false) &&
		    ++kept > KV_REVOKED_MAX)
			drop(a, &a->passes[i]);
}

static int revoke_all(struct kv_roster *r, const struct kv_access *with, uint32_t caller, struct msg *m)
{
	for (uint32_t i = 0; i < with->pass_count; i++) {
		uint32_t number = with->passes[i].number;
		struct kv_pass *p = kv_access_pass(&r->access, number);

		if (number == 0 || number > r->access.last_number)
			return msg_set(m, ERR_NOT_FOUND,
				       "there is no credential %u: see `paxfs access ls`", number);
		if (number == caller)
			return msg_set(m, ERR_CONDITION,
				       "that is your own credential: another admin must revoke it");
		if (p)
			p->state = KV_PASS_REVOKED;
	}
	prune(r);
	return 0;
}

void kv_access_expire(struct kv_roster *r, uint64_t now_s)
{
	for (uint32_t i = 0; i < r->access.pass_count; i++)
		if (kv_pass_has_expired(&r->access.passes[i], now_s))
			r->access.passes[i].state = KV_PASS_REVOKED;
	prune(r);
}

/* ---- closing ---- */

static int close_door(struct kv_roster *r, const struct kv_access *with, struct msg *m)
{
	struct kv_access *a = &r->access;
	bool has_admin = false;
	int err;

	if (a->door == KV_DOOR_CLOSED && !net_public_same(&a->cluster, &with->cluster))
		return msg_set(m, ERR_EXISTS_CLUSTER, "the store is closed with another key");
	if (a->door == KV_DOOR_CLOSED)
		return 0;
	for (uint32_t i = 0; i < with->pass_count; i++)
		has_admin |= with->passes[i].role == KV_ROLE_ADMIN &&
			     net_public_is_set(&with->passes[i].key);
	if (!has_admin || !net_public_is_set(&with->cluster))
		return msg_set(m, ERR_INVAL, "closing needs the cluster's key and an admin's key");
	a->door = KV_DOOR_CLOSED;
	a->cluster = with->cluster;
	err = grant_all(r, with, m);
	a->adopted = mem_must_realloc(a->adopted, sizeof(*a->adopted) * (with->adopted_count + 1));
	for (a->adopted_count = 0; !err && a->adopted_count < with->adopted_count; a->adopted_count++) {
		const struct kv_adopted *wish = &with->adopted[a->adopted_count];
		const struct kv_pass *p = kv_access_by_name(a, with->passes[wish->pass].name);

		a->adopted[a->adopted_count] = (struct kv_adopted){wish->client, p->number};
	}
	return err;
}

int kv_access_apply(struct kv_roster *r, const struct kv_access_request *q, uint32_t caller,
		    struct msg *m)
{
	if (q->op == KV_ACCESS_CLOSE)
		return close_door(r, &q->with, m);
	if (r->access.door != KV_DOOR_CLOSED)
		return msg_set(m, ERR_CONDITION,
			       "only a closed store has credentials: first run `paxfs access close`");
	return q->op == KV_ACCESS_GRANT ? grant_all(r, &q->with, m) : revoke_all(r, &q->with, caller, m);
}
