#include "kv/access/access.h"

#include "base/mem.h"

#define WIRE_ROLE_MIRROR (KV_ROLE_NODE + 1u)
#define TENANT_MARK	 '\1' /* no grant gives a user a prefix with it */
#define NOBODY		 65534u
#define ROW_WITHHOLDS	 UINT64_MAX /* no session has this id, and no token these dates */

static_assert(KV_TENANCY_SIZE < KV_PREFIX_SIZE && 2 * KV_TENANCY_VOLUMES <= KV_MEMBERS_OF_MAX,
	      "a tenancy fits into an export");

const char *kv_role_name(enum kv_role role)
{
	static const char *const names[] = {"none", "user", "read-only mount", "mount", "admin", "node"};

	return names[role];
}

const char *kv_role_text(enum kv_role role, const struct kv_pass *p)
{
	return p->mirror ? "mirror" : kv_role_name(role);
}

const char *kv_door_name(enum kv_door door)
{
	static const char *const names[] = {"open", "local", "closed"};

	return names[door];
}

bool kv_access_name_ok(const char *name)
{
	for (const char *p = name; *p; p++)
		if (*p <= ' ' || *p > '~')
			return false;
	return name[0] && name[0] != '-' && strlen(name) < KV_ACCESS_NAME_SIZE;
}

void kv_access_copy(struct kv_access *to, const struct kv_access *from)
{
	*to = *from;
	if (from->passes)
		to->passes = mem_must_dup(from->passes, sizeof(*from->passes) * from->pass_count);
	if (from->adopted)
		to->adopted = mem_must_dup(from->adopted, sizeof(*from->adopted) * from->adopted_count);
}

void kv_access_release(struct kv_access *a)
{
	mem_free(a->passes);
	mem_free(a->adopted);
	*a = (struct kv_access){0};
}

/* ---- looking up ---- */

struct kv_pass *kv_access_pass(const struct kv_access *a, uint32_t number)
{
	uint32_t low = 0, high = a->pass_count;

	while (low < high) {
		uint32_t middle = (low + high) / 2;

		if (a->passes[middle].number == number)
			return &a->passes[middle];
		if (a->passes[middle].number < number)
			low = middle + 1;
		else
			high = middle;
	}
	return NULL;
}

struct kv_pass *kv_access_by_key(const struct kv_access *a, const struct net_public *key)
{
	for (uint32_t i = 0; i < a->pass_count; i++)
		if (net_public_same(&a->passes[i].key, key))
			return &a->passes[i];
	return NULL;
}

bool kv_access_key_is_revoked(const struct kv_access *a, const struct net_public *key)
{
	const struct kv_pass *p = kv_access_by_key(a, key);

	return p && p->state == KV_PASS_REVOKED;
}

struct kv_pass *kv_access_by_token(const struct kv_access *a, const struct net_public *token)
{
	for (uint32_t i = 0; i < a->pass_count; i++)
		if (net_public_same(&a->passes[i].token, token))
			return &a->passes[i];
	return NULL;
}

struct kv_pass *kv_access_by_name(const struct kv_access *a, const char *name)
{
	for (uint32_t i = a->pass_count; i-- > 0;)
		if (strcmp(a->passes[i].name, name) == 0)
			return &a->passes[i];
	return NULL;
}

bool kv_access_is_revoked(const struct kv_access *a, uint32_t number)
{
	const struct kv_pass *p = kv_access_pass(a, number);

	return p ? p->state == KV_PASS_REVOKED : number > 0 && number <= a->last_number;
}

bool kv_pass_may_hold(const struct kv_pass *p)
{
	return p->role == KV_ROLE_READER && !p->mirror && !p->withholds;
}

bool kv_pass_has_expired(const struct kv_pass *p, uint64_t now_s)
{
	return p->state == KV_PASS_OFFERED && p->expires_s && now_s >= p->expires_s;
}

/* ---- stored and sent form ---- */

void kv_public_encode(struct buf *out, const struct net_public *k)
{
	enc_bytes(out, slice_of(k->bytes, net_public_is_set(k) ? NET_KEY_SIZE : 0));
}

void kv_public_decode(struct dec *d, struct net_public *out)
{
	struct slice s = dec_bytes(d, NET_KEY_SIZE);

	*out = (struct net_public){0};
	if (s.len == NET_KEY_SIZE)
		memcpy(out->bytes, s.p, s.len);
	if (s.len > 0 && !net_public_is_set(out))
		dec_fail(d);
}

/* In the stored membership, a tenant is a user who may read one missing directory (README.md). */
static struct kv_export export_of(const struct kv_tenancy *t)
{
	struct kv_export e = {NOBODY, NOBODY, .read_only = true, .prefix = {TENANT_MARK}};

	e.gid -= (uint32_t)t->writes + t->claims;
	for (uint32_t i = 0; i < t->count; i++) {
		e.groups[e.group_count++] = (uint32_t)(t->roots[i] >> 32);
		e.groups[e.group_count++] = (uint32_t)t->roots[i];
	}
	memcpy(e.prefix + 1, t->paths, sizeof(t->paths));
	return e;
}

/* A form that this version does not know leaves the pass a user's. */
static void find_tenancy(struct kv_pass *p)
{
	const struct kv_export *e = &p->export;
	const char *at = e->prefix;
	uint32_t rights = NOBODY - e->gid;
	struct kv_tenancy t = {.writes = rights > 0, .claims = rights > 1};

	if (*at != TENANT_MARK || e->uid != NOBODY || rights > 2 || !e->read_only ||
	    e->group_count % 2)
		return;
	for (uint32_t i = 0; *at && i < e->group_count; i += 2) {
		struct slice path = slice_of(at + 1, strcspn(at + 1, "\n"));

		if (kv_tenancy_add(&t, (uint64_t)e->groups[i] << 32 | e->groups[i + 1], path) != 0)
			return;
		at += 1 + path.len;
	}
	if (*at || 2 * t.count != e->group_count)
		return;
	p->role = t.writes ? KV_ROLE_MOUNT : KV_ROLE_READER;
	p->export = (struct kv_export){0};
	p->tenancy = t;
}

void kv_pass_encode(struct buf *out, const struct kv_pass *p)
{
	const struct kv_export export = p->tenancy.count ? export_of(&p->tenancy) : p->export;
	const struct kv_export *e = &export;
	enum kv_role role = p->tenancy.count ? KV_ROLE_USER : p->role;

	enc_u64(out, p->number);
	enc_u64(out, p->state);
	enc_u64(out, p->mirror ? WIRE_ROLE_MIRROR : role);
	kv_public_encode(out, &p->key);
	kv_public_encode(out, &p->token);
	enc_str(out, p->name);
	if (role != KV_ROLE_USER)
		return;
	enc_u64(out, e->uid);
	enc_u64(out, e->gid);
	enc_u64(out, e->group_count);
	for (uint32_t i = 0; i < e->group_count; i++)
		enc_u64(out, e->groups[i]);
	enc_bool(out, e->root_squash);
	enc_bool(out, e->read_only);
	enc_str(out, e->prefix);
}

void kv_pass_decode(struct dec *d, struct kv_pass *out)
{
	struct kv_export *e = &out->export;
	uint64_t role;

	*out = (struct kv_pass){.number = (uint32_t)dec_u64_max(d, KV_PASS_NUMBER_MAX)};
	out->state = (enum kv_pass_state)dec_u64_max(d, KV_PASS_REVOKED);
	role = dec_u64_max(d, WIRE_ROLE_MIRROR);
	out->mirror = role == WIRE_ROLE_MIRROR;
	out->role = out->mirror ? KV_ROLE_READER : (enum kv_role)role;
	kv_public_decode(d, &out->key);
	kv_public_decode(d, &out->token);
	dec_text(d, out->name, sizeof(out->name));
	if (out->role != KV_ROLE_USER)
		return;
	e->uid = dec_u32(d);
	e->gid = dec_u32(d);
	e->group_count = dec_count(d, KV_MEMBERS_OF_MAX);
	for (uint32_t i = 0; i < e->group_count; i++)
		e->groups[i] = dec_u32(d);
	e->root_squash = dec_bool(d);
	e->read_only = dec_bool(d);
	dec_text(d, e->prefix, sizeof(e->prefix));
	find_tenancy(out);
}

/* The dates of a token travel as a row of `adopted` (README.md). A request has none. */
static bool is_open_offer(const struct kv_access *a, const struct kv_pass *p)
{
	return a->door == KV_DOOR_CLOSED && p && p->state == KV_PASS_OFFERED;
}

/* In the stored membership, the role mirror is a row, too. */
static bool has_mirror_row(const struct kv_access *a, const struct kv_pass *p)
{
	return a->door == KV_DOOR_CLOSED && p->mirror;
}

static bool has_withholding_row(const struct kv_access *a, const struct kv_pass *p)
{
	return a->door == KV_DOOR_CLOSED && p->withholds;
}

static void encode_rows(struct buf *out, const struct kv_access *a)
{
	uint32_t count = a->adopted_count;

	for (uint32_t i = 0; i < a->pass_count; i++) {
		count += is_open_offer(a, &a->passes[i]) && a->passes[i].offered_s;
		count += has_mirror_row(a, &a->passes[i]);
		count += has_withholding_row(a, &a->passes[i]);
	}
	enc_u64(out, count);
	for (uint32_t i = 0; i < a->adopted_count; i++) {
		enc_u64(out, a->adopted[i].client);
		enc_u64(out, a->adopted[i].pass);
	}
	for (uint32_t i = 0; i < a->pass_count; i++) {
		const struct kv_pass *p = &a->passes[i];

		if (has_mirror_row(a, p)) {
			enc_u64(out, 0);
			enc_u64(out, p->number);
		}
		if (has_withholding_row(a, p)) {
			enc_u64(out, ROW_WITHHOLDS);
			enc_u64(out, p->number);
		}
		if (!is_open_offer(a, p) || !p->offered_s)
			continue;
		enc_u64(out, (uint64_t)p->offered_s << 32 | p->expires_s);
		enc_u64(out, p->number);
	}
}

static void decode_rows(struct dec *d, struct kv_access *a)
{
	uint32_t count = dec_count(d, KV_ADOPTED_MAX);

	a->adopted = mem_must_alloc(sizeof(*a->adopted) * (count + 1));
	for (uint32_t i = 0; i < count; i++) {
		uint64_t value = dec_u64(d);
		uint32_t number = (uint32_t)dec_u64_max(d, KV_PASS_NUMBER_MAX);
		struct kv_pass *p = kv_access_pass(a, number);

		if (value == 0 && a->door == KV_DOOR_CLOSED && p && p->role == KV_ROLE_READER &&
		    !p->tenancy.count) {
			p->mirror = true;
		} else if (value == ROW_WITHHOLDS && a->door == KV_DOOR_CLOSED && p) {
			p->withholds = true;
		} else if (is_open_offer(a, p)) {
			p->offered_s = (uint32_t)(value >> 32);
			p->expires_s = (uint32_t)value;
		} else {
			a->adopted[a->adopted_count++] = (struct kv_adopted){value, number};
		}
	}
}

void kv_access_encode(struct buf *out, const struct kv_access *a)
{
	enc_u64(out, a->door);
	enc_u64(out, a->has_owner ? a->owner : KV_NO_UID);
	kv_public_encode(out, &a->cluster);
	enc_u64(out, a->last_number);
	enc_u64(out, a->pass_count);
	for (uint32_t i = 0; i < a->pass_count; i++) {
		struct kv_pass p = a->passes[i];

		p.mirror &= !has_mirror_row(a, &p);
		kv_pass_encode(out, &p);
	}
	encode_rows(out, a);
}

void kv_access_decode(struct dec *d, struct kv_access *out)
{
	*out = (struct kv_access){.door = (enum kv_door)dec_u64_max(d, KV_DOOR_CLOSED)};
	out->owner = dec_u32(d);
	out->has_owner = out->owner != KV_NO_UID;
	kv_public_decode(d, &out->cluster);
	out->last_number = (uint32_t)dec_u64_max(d, KV_PASS_NUMBER_MAX);
	out->pass_count = dec_count(d, KV_PASSES_MAX);
	out->passes = mem_must_alloc(sizeof(*out->passes) * (out->pass_count + 1));
	for (uint32_t i = 0; i < out->pass_count; i++)
		kv_pass_decode(d, &out->passes[i]);
	decode_rows(d, out);
}

bool kv_access_ok(const struct kv_access *a)
{
	uint32_t last = 0;

	if (a->door != KV_DOOR_CLOSED && a->last_number > 0)
		return false;
	for (uint32_t i = 0; i < a->pass_count; i++) {
		const struct kv_pass *p = &a->passes[i];

		if (p->number <= last || p->role == KV_ROLE_NONE || !kv_access_name_ok(p->name) ||
		    p->state == (net_public_is_set(&p->key) ? KV_PASS_OFFERED : KV_PASS_VALID))
			return false;
		last = p->number;
	}
	return last <= a->last_number && (a->door != KV_DOOR_LOCAL || a->has_owner) &&
	       (a->door == KV_DOOR_CLOSED) == net_public_is_set(&a->cluster);
}
