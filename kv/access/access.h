/* Who may use a store: the part of the roster that lists keys and roles (access.md). Pure. */
#ifndef PAXFS_KV_ACCESS_H
#define PAXFS_KV_ACCESS_H

#include "base/codec.h"
#include "kv/access/tenancy.h"
#include "net/key.h"

#define KV_MEMBERS_OF_MAX   32u	 /* further groups of a user's key */
#define KV_ACCESS_NAME_SIZE 64u	 /* NUL included */
#define KV_PREFIX_SIZE	    256u /* NUL included */
#define KV_PASSES_MAX	    4096u
#define KV_ADOPTED_MAX	    16384u
#define KV_PASS_NUMBER_MAX  99999u /* in a cluster's life */
#define KV_NO_UID	    UINT32_MAX

enum kv_role { /* each may do what those above may, but only users make file calls */
	KV_ROLE_NONE,
	KV_ROLE_USER,
	KV_ROLE_READER, /* a read-only mount */
	KV_ROLE_MOUNT,
	KV_ROLE_ADMIN,
	KV_ROLE_NODE,
};

enum kv_door { KV_DOOR_OPEN, KV_DOOR_LOCAL, KV_DOOR_CLOSED };

struct kv_export { /* as whom, and where, a key with KV_ROLE_USER makes file calls */
	uint32_t uid, gid; /* KV_NO_UID: the key is a machine's, and each call names its user */
	uint32_t groups[KV_MEMBERS_OF_MAX], group_count;
	bool root_squash, read_only;
	char prefix[KV_PREFIX_SIZE]; /* the directory that is its top; "": the store's */
};

enum kv_pass_state {
	KV_PASS_OFFERED, /* a token that nobody has shown yet */
	KV_PASS_VALID,
	KV_PASS_REVOKED,
};

struct kv_pass { /* one line of `paxfs access ls` */
	uint32_t number; /* from 1, never given twice */
	enum kv_pass_state state;
	enum kv_role role;
	bool mirror; /* with KV_ROLE_READER: the role mirror (docs/internals/sites.md) */
	bool withholds; /* with KV_ROLE_READER: its mounts may take no locks, and keep no files */
	struct net_public key;	 /* none while it is offered */
	struct net_public token; /* net_secret_public() of its token; or none */
	char name[KV_ACCESS_NAME_SIZE];
	struct kv_export export;
	struct kv_tenancy tenancy; /* with KV_ROLE_READER; with KV_ROLE_MOUNT if it writes */
	/* Of an offered pass: seconds since 1970. 0: not known, and never. */
	uint32_t offered_s, expires_s;
};

struct kv_adopted { /* a session from before `access close`, and the pass of its mount */
	uint64_t client;
	uint32_t pass;
};

struct kv_access { /* zeros: an open store */
	enum kv_door door;
	bool has_owner; /* `local up` has made the store */
	uint32_t owner;
	struct net_public cluster; /* CLOSED */
	uint32_t last_number;
	struct kv_pass *passes; /* by number */
	uint32_t pass_count;
	struct kv_adopted *adopted;
	uint32_t adopted_count;
};

struct kv_identity { /* of a connection */
	enum kv_role role;
	uint32_t pass; /* its number; 0: nodes, local users, and everybody in an open store */
	bool mirror;   /* as in its pass */
	bool tenant;   /* its pass names volumes */
};

/* Nodes limit the connections, calls and sessions of all others. */
static inline bool kv_identity_is_trusted(struct kv_identity who)
{
	return who.role >= KV_ROLE_MOUNT && !who.tenant;
}

const char *kv_role_name(enum kv_role role);
const char *kv_role_text(enum kv_role role, const struct kv_pass *p); /* or "mirror" */
const char *kv_door_name(enum kv_door door);
bool kv_access_name_ok(const char *name); /* printable ASCII, no space, no '-' in front */

void kv_access_copy(struct kv_access *to, const struct kv_access *from);
void kv_access_release(struct kv_access *a); /* takes a zeroed one */

/* Each gives a pass in any state, or NULL. Revoked passes may share a name: the newest pass counts. */
struct kv_pass *kv_access_pass(const struct kv_access *a, uint32_t number);
struct kv_pass *kv_access_by_key(const struct kv_access *a, const struct net_public *key);
struct kv_pass *kv_access_by_token(const struct kv_access *a, const struct net_public *token);
struct kv_pass *kv_access_by_name(const struct kv_access *a, const char *name);
bool kv_access_is_revoked(const struct kv_access *a, uint32_t number); /* even if no longer listed */
bool kv_access_key_is_revoked(const struct kv_access *a, const struct net_public *key);
bool kv_pass_may_hold(const struct kv_pass *p); /* is it read-only, with locks and holds? */
bool kv_pass_has_expired(const struct kv_pass *p, uint64_t now_s);

void kv_public_encode(struct buf *out, const struct net_public *k);
void kv_public_decode(struct dec *d, struct net_public *out);
void kv_pass_encode(struct buf *out, const struct kv_pass *p);
void kv_pass_decode(struct dec *d, struct kv_pass *out);
void kv_access_encode(struct buf *out, const struct kv_access *a);
void kv_access_decode(struct dec *d, struct kv_access *out); /* release @out after errors too */
bool kv_access_ok(const struct kv_access *a);		     /* may a roster hold it? */

#endif
