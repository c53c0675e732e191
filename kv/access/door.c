#include "kv/access/door.h"

/* ---- frames ---- */

static enum kv_role role_for(uint8_t type)
{
	switch (type) {
	case KV_CLAIM:
		return KV_ROLE_NONE;
	case KV_WHO:
	case KV_MAP:
	case KV_IDENTITY:
	case KV_STATUS:
	case KV_VITALS:
	case KV_REPORT:
	case KV_PAPERS:
	case KV_FILE:
		return KV_ROLE_USER;
	case KV_READ:
	case KV_READ_STALE:
	case KV_WATCH:
	case KV_KEEP:
	case KV_VOLUME:
	case KV_PRESENT:
	case KV_DIGEST:
	case KV_OPEN: /* the node looks into the bodies of these four as well */
	case KV_EXEC:
	case KV_LEASED:
	case KV_ADMIN:
		return KV_ROLE_READER;
	case KV_PUSH:
	case KV_PACKED:
		return KV_ROLE_MOUNT;
	case KV_OBSERVE:
	case KV_INIT:
	case KV_HAND_OVER:
	case KV_FLUSH:
	case KV_DESCRIBE:
	case KV_CHECKSUM:
	case KV_SCRUB:
	case KV_STEER:
	case KV_RESCUE:
	case KV_VISITORS:
	case KV_ACCESS:
	case KV_ROTATE:
		return KV_ROLE_ADMIN;
	default:
		return KV_ROLE_NODE;
	}
}

bool kv_door_allows(enum kv_role role, uint8_t type)
{
	return type == KV_FILE ? role == KV_ROLE_USER : role >= role_for(type);
}

/* ---- callers ---- */

static bool is_master(const struct kv_stance *s, const struct net_who *who)
{
	return net_who_has_user(who) && who->uid != KV_NO_UID &&
	       (who->uid == 0 || who->uid == s->self || who->uid == s->owner);
}

static enum kv_role judge_user(const struct kv_stance *s, const struct net_who *who)
{
	if (!net_who_has_user(who) || !s->knows_users)
		return KV_ROLE_NONE;
	if (s->door == KV_DOOR_LOCAL)
		return is_master(s, who) ? KV_ROLE_NODE : KV_ROLE_USER;
	if (who->proof != NET_PROOF_UNIX)
		return KV_ROLE_NONE;
	if (is_master(s, who))
		return KV_ROLE_ADMIN;
	return s->owner != KV_NO_UID ? KV_ROLE_USER : KV_ROLE_NONE;
}

static struct kv_identity judge_key(const struct kv_stance *s, const struct net_who *who)
{
	const struct kv_pass *p = kv_access_by_key(s->listed, &who->key);

	if (who->proof != NET_PROOF_TLS || (p && p->state != KV_PASS_VALID))
		return (struct kv_identity){0};
	if (net_who_is_signed_by(who, &s->cluster) ||
	    (s->listed->door != KV_DOOR_CLOSED && net_public_same(&who->key, &s->creator)))
		return (struct kv_identity){.role = KV_ROLE_NODE};
	if (!p)
		return (struct kv_identity){0};
	return (struct kv_identity){p->role, p->number, p->mirror, p->tenancy.count > 0};
}

struct kv_identity kv_door_judge(const struct kv_stance *s, const struct net_who *who,
				 enum kv_refusal *why)
{
	struct kv_identity id = {.role = KV_ROLE_NODE};

	if (s->door != KV_DOOR_OPEN && who->proof == NET_PROOF_TLS)
		id = judge_key(s, who);
	else if (s->door != KV_DOOR_OPEN)
		id.role = judge_user(s, who);
	if (id.role != KV_ROLE_NONE)
		*why = KV_REFUSED_ROLE;
	else if (who->proof != NET_PROOF_TLS)
		*why = KV_REFUSED_NO_KEY;
	else if (kv_access_by_key(s->listed, &who->key))
		*why = KV_REFUSED_REVOKED;
	else
		*why = KV_REFUSED_UNKNOWN_KEY;
	return id;
}

bool kv_door_is_keeper(const struct kv_stance *s, const struct net_who *who)
{
	return judge_key(s, who).role == KV_ROLE_NODE || (s->door == KV_DOOR_LOCAL && is_master(s, who));
}

/* ---- other nodes ---- */

bool kv_door_trusts(const struct kv_stance *s, const struct net_who *who, const char *address)
{
	if (s->door == KV_DOOR_CLOSED)
		return net_who_is_signed_by(who, &s->cluster) &&
		       judge_key(s, who).role == KV_ROLE_NODE;
	if (s->door == KV_DOOR_LOCAL)
		return is_master(s, who);
	/* Any user can take the name of a shortcut, even while a node has the port. */
	return who->proof != NET_PROOF_UNIX || is_master(s, who) || strncmp(address, "unix:", 5) == 0;
}
