/* fs/lock/README.md and fs/hold/README.md have the formats. */
#include "kv/node/access/reader_rules.h"

#include "base/bytes.h"
#include "base/err.h"
#include "kv/session.h"

constexpr uint64_t ROOT = 1;
enum : size_t { LOCK_HEAD = 16, LOCK_SIZE = 56, LOCKS_MAX = 1024 };
enum : size_t { TAG_AT = 8, HEAD_AT = 0, CHANGES_AT = 8, CURSOR_AT = 0, SINCE_AT = 0 };
enum : uint8_t { KIND_FLOCK = 1, KIND_POSIX, KIND_DELEGATION };
constexpr uint8_t MODE_SHARED = 1;
constexpr uint8_t FLAG_HOME_DIED = 2;
constexpr uint64_t TICKET_READER = 1ull << 63;
constexpr uint64_t TICKETS_EXEMPT = 3ull << 62;

/* ---- keys ---- */

struct key {
	uint8_t bytes[TXN_KEY_HEAD + 16];
	size_t len;
};

static struct key key_of(uint64_t number, uint8_t kind)
{
	struct key k = {.len = TXN_KEY_HEAD};

	be16_put(k.bytes, (uint16_t)(number >> 48) % TXN_PLACES);
	be64_put(k.bytes + 2, number);
	k.bytes[KEY_KIND_AT] = kind;
	return k;
}

static struct key key_with(struct key k, uint64_t number)
{
	be64_put(k.bytes + k.len, number);
	k.len += 8;
	return k;
}

static struct key mount_key(uint64_t session)
{
	return key_with(key_of(ROOT, FS_KIND_MOUNT), session);
}

static struct key hold_key(uint64_t ino, uint64_t session)
{
	return key_with(key_with(key_of(ROOT, FS_KIND_HOLD), ino), session);
}

static bool is_key(struct slice key, struct key k)
{
	return slice_eq(key, slice_of(k.bytes, k.len));
}

static bool is_word(struct txn_field f, size_t offset)
{
	return f.offset == offset && f.width == 8;
}

/* A request that waits for other keys would hold up all who come behind it. */
static bool names_only(const struct txn_mini *m, struct key a, struct key b)
{
	for (const struct txn_cond *c = m->conds; c < m->conds + m->cond_count; c++)
		if (c->to.len > 0 || !(is_key(c->key, a) || is_key(c->key, b)))
			return false;
	return true;
}

/* ---- lock records ---- */

struct entries {
	const uint8_t *at, *end;
};

struct record { /* zeros: there is none */
	const uint8_t *head;
	struct entries held, waiters;
};

static bool parse(struct slice value, struct record *r)
{
	size_t held, count;

	if (value.len < LOCK_HEAD)
		return false;
	held = le16_get(value.p + 2);
	count = held + le16_get(value.p + 4);
	if (count == 0 || count > LOCKS_MAX || value.len != LOCK_HEAD + count * LOCK_SIZE)
		return false;
	r->head = value.p;
	r->held = (struct entries){value.p + LOCK_HEAD, value.p + LOCK_HEAD + held * LOCK_SIZE};
	r->waiters = (struct entries){r->held.end, value.p + value.len};
	return true;
}

static uint64_t start_of(const uint8_t *entry)
{
	return le64_get(entry + 8);
}

static uint64_t end_of(const uint8_t *entry)
{
	return le64_get(entry + 16);
}

static uint64_t session_of(const uint8_t *entry)
{
	return le64_get(entry + 32);
}

static uint64_t ticket_of(const uint8_t *entry)
{
	return le64_get(entry + 40);
}

struct tally {
	uint32_t all, of_pass, of_session;
};

static struct tally tally_of(const struct record *r, uint64_t session)
{
	struct tally t = {};

	for (const uint8_t *e = r->held.at; e != r->waiters.end; e += LOCK_SIZE) {
		t.all++;
		t.of_pass += session_of(e) % KV_ID_PASSES == session % KV_ID_PASSES;
		t.of_session += session_of(e) == session;
	}
	return t;
}

/* The conditions prove the record that the request replaces. Its head gives its length. */
static bool find_old(const struct txn_mini *m, struct slice key, struct record *old)
{
	for (const struct txn_cond *c = m->conds; c < m->conds + m->cond_count; c++)
		if (slice_eq(c->key, key) &&
		    (c->kind == TXN_ABSENT ||
		     (c->kind == TXN_FIELD && c->field.offset == 0 && parse(c->value, old))))
			return true;
	return false;
}

/* Writers compare only the tag. If a reader could choose it, it could make a writer store an
 * outdated record, and so erase the locks of others. */
static bool find_new(const struct txn_mini *m, struct record *new)
{
	const struct txn_mut *u = m->muts;

	if (m->mut_count == 1)
		return u->kind == TXN_DELETE;
	return m->mut_count == 3 && u[0].kind == TXN_DELETE && u[1].kind == TXN_PUT &&
	       u[2].kind == TXN_SET && u[2].now && is_word(u[2].field, TAG_AT) &&
	       slice_eq(u[1].key, u->key) && slice_eq(u[2].key, u->key) && parse(u[1].value, new);
}

/* Of a file that is shared memory: the oldest session with a lock that is not exempt; or 0. */
static uint64_t home_of(const struct record *r)
{
	uint64_t home = 0;

	for (const uint8_t *e = r->held.at; e != r->held.end; e += LOCK_SIZE)
		if (!(ticket_of(e) & TICKETS_EXEMPT) && (home == 0 || session_of(e) < home))
			home = session_of(e);
	return home;
}

/* Whoever drops the home's locks must tell the waiters that it has died. */
static bool keeps_head(const struct record *old, const struct record *new, uint64_t ended)
{
	static const uint8_t plain[LOCK_HEAD] = {1};
	const uint8_t *a = old->head ? old->head : plain, *b = new->head;
	uint8_t flags = a[1] | (ended != 0 && ended == home_of(old) ? FLAG_HOME_DIED : 0);

	return !b || (a[0] == b[0] && flags == b[1] && memcmp(a + 6, b + 6, 2) == 0);
}

static const uint8_t *next_foreign(struct entries *l, uint64_t client)
{
	while (l->at != l->end) {
		const uint8_t *entry = l->at;

		l->at += LOCK_SIZE;
		if (session_of(entry) != client)
			return entry;
	}
	return nullptr;
}

/* The entries of others stay in their order. Those of one session, *@ended, may go. */
static bool keeps_others(struct entries old, struct entries new, uint64_t client, uint64_t *ended)
{
	const uint8_t *was, *is = next_foreign(&new, client);

	while ((was = next_foreign(&old, client)) != nullptr) {
		if (is && memcmp(was, is, LOCK_SIZE) == 0)
			is = next_foreign(&new, client);
		else if (session_of(was) != 0 && (*ended == 0 || *ended == session_of(was)))
			*ended = session_of(was);
		else
			return false;
	}
	return !is;
}

static bool is_in_the_way(const uint8_t *held, const uint8_t *shared)
{
	return held[0] == KIND_DELEGATION ||
	       (held[0] == shared[0] && held[1] != MODE_SHARED &&
		start_of(held) <= end_of(shared) && start_of(shared) <= end_of(held));
}

/* Its ticket exempts it from the rule for shared memory, so it shuts out no writer. A waiter has no
 * key in meta, so it is in no cycle and has no bell. */
static bool allows_entry(const struct record *r, const uint8_t *e)
{
	if ((e[0] != KIND_FLOCK && e[0] != KIND_POSIX) || e[1] != MODE_SHARED || e[2] > 1 ||
	    start_of(e) > end_of(e) || !(ticket_of(e) & TICKET_READER))
		return false;
	if (e >= r->waiters.at)
		return e[2] == 1 && e[3] == 0;
	for (const uint8_t *held = r->held.at; held != r->held.end; held += LOCK_SIZE)
		if (is_in_the_way(held, e))
			return false;
	return true;
}

static bool allows_entries(const struct record *r, uint64_t client)
{
	for (const uint8_t *e = r->held.at; e != r->waiters.end; e += LOCK_SIZE)
		if (session_of(e) == client && !allows_entry(r, e))
			return false;
	return true;
}

static bool needs_inode(const struct txn_mini *m, struct key inode)
{
	for (const struct txn_cond *c = m->conds; c < m->conds + m->cond_count; c++)
		if ((c->kind == TXN_EXISTS || c->kind == TXN_FIELD_MIN) && is_key(c->key, inode))
			return true;
	return false;
}

static int judge_locks(const struct txn_mini *m, uint64_t client, struct kv_reader_terms *t)
{
	struct slice key = m->muts->key;
	uint64_t ino = be64_get(key.p + 2);
	struct key locks = key_of(ino, FS_KIND_LOCK), inode = key_of(ino, FS_KIND_INODE);
	struct record old = {}, new = {};
	struct tally now;

	if (!is_key(key, locks) || !names_only(m, locks, inode) || !find_old(m, key, &old) ||
	    !find_new(m, &new) || !keeps_others(old.held, new.held, client, &t->ended) ||
	    !keeps_others(old.waiters, new.waiters, client, &t->ended) ||
	    !keeps_head(&old, &new, t->ended) || (!old.head && new.head && !needs_inode(m, inode)))
		return ERR_ACCESS;
	t->account = KV_READER_LOCKS;
	t->ended_in = ino;
	now = tally_of(&new, client);
	if (now.of_session > tally_of(&old, client).of_session) {
		if (now.of_pass > KV_READER_FILE_LOCKS_MAX || now.all > KV_READER_FILE_FILL_MAX)
			return ERR_TOO_BIG;
		t->inodes[t->count++] = ino;
		t->size = now.of_session;
	}
	return allows_entries(&new, client) ? 0 : ERR_ACCESS;
}

/* ---- holds ---- */

/* Do the conditions prove that the queue's head is @head, or with @or_more at least that? */
static bool knows_head(const struct txn_mini *m, uint64_t head, bool or_more)
{
	for (const struct txn_cond *c = m->conds; c < m->conds + m->cond_count; c++) {
		if (!is_key(c->key, key_of(ROOT, FS_KIND_QUEUE)) || !is_word(c->field, HEAD_AT))
			continue;
		if (c->kind == TXN_FIELD ? le64_get(c->value.p) == head
					 : or_more && c->kind == TXN_FIELD_MIN && c->number == head)
			return true;
	}
	return false;
}

static bool charge(struct kv_reader_terms *t, uint64_t ino)
{
	if (t->count == KV_READER_NEW_HOLDS_MAX)
		return false;
	t->inodes[t->count++] = ino;
	return true;
}

static bool counts_change(const struct txn_mut *u)
{
	return is_key(u->key, key_of(ROOT, FS_KIND_QUEUE)) && u->kind == TXN_ADD &&
	       is_word(u->field, CHANGES_AT) && u->number == 1;
}

/* It joins at the head, so that no older batch ever waits for it. It counts the change, or a lone
 * mount would never look whether it has died. `fsck --repair` may make a cursor the head. */
static bool allows_mount(const struct txn_mini *m, const struct txn_mut *u,
			 struct kv_reader_terms *t)
{
	if (u->kind == TXN_MAX)
		return !u->now && is_word(u->field, CURSOR_AT) && knows_head(m, u->number, true);
	t->wakes_mounts = true;
	if (u->kind == TXN_PUT)
		return u->value.len == 16 && counts_change(m->muts) &&
		       knows_head(m, le64_get(u->value.p), false) &&
		       le64_get(u->value.p + 8) == FS_CLEANER_OF_TENANT;
	return u->kind == TXN_DELETE;
}

/* Only the janitor deletes an H, because the file must go with the last one. */
static bool allows_hold(const struct txn_mini *m, const struct txn_mut *u, uint64_t ino,
			struct kv_reader_terms *t)
{
	if (u->kind == TXN_DELETE) /* of txn_put_always */
		return u + 1 < m->muts + m->mut_count && u[1].kind == TXN_PUT &&
		       slice_eq(u[1].key, u->key);
	if (u->kind == TXN_PUT)
		return u->value.len == 8 && charge(t, ino);
	return u->kind == TXN_SET && is_word(u->field, SINCE_AT);
}

static bool allows_shared(const struct txn_mini *m, const struct txn_mut *u, uint64_t client,
			  struct kv_reader_terms *t)
{
	uint64_t ino = u->key.len >= TXN_KEY_HEAD + 8 ? be64_get(u->key.p + TXN_KEY_HEAD) : 0;

	if (is_key(u->key, mount_key(client)))
		return allows_mount(m, u, t);
	if (is_key(u->key, hold_key(ino, client)))
		return allows_hold(m, u, ino, t);
	t->wakes_mounts = true;
	return counts_change(u);
}

static int judge_holds(const struct txn_mini *m, uint64_t client, struct kv_reader_terms *t)
{
	t->account = KV_READER_HOLDS;
	t->size = 1;
	for (uint32_t i = 0; i < m->mut_count; i++)
		if (!allows_shared(m, &m->muts[i], client, t))
			return ERR_ACCESS;
	return names_only(m, mount_key(client), key_of(ROOT, FS_KIND_QUEUE)) ? 0 : ERR_ACCESS;
}

/* ---- a request ---- */

int kv_reader_judge(const struct txn_mini *m, uint64_t client, struct kv_reader_terms *terms)
{
	struct kv_reader_terms t = {};
	int err;

	if (client == 0 || m->read_count > 0 || m->mut_count == 0)
		return ERR_ACCESS;
	err = key_kind(m->muts->key) == FS_KIND_LOCK ? judge_locks(m, client, &t)
						     : judge_holds(m, client, &t);
	if (!err)
		*terms = t;
	return err;
}

void kv_reader_get(struct txn_mini *m, enum kv_reader_account account, uint64_t ino,
		   uint64_t session)
{
	struct key k =
		account == KV_READER_LOCKS ? key_of(ino, FS_KIND_LOCK) : hold_key(ino, session);

	txn_get(m, slice_of(k.bytes, k.len));
}

uint32_t kv_reader_size(const struct txn_value *v, enum kv_reader_account account, uint64_t session)
{
	struct record r;

	if (v->status != 0 || account == KV_READER_HOLDS)
		return v->status == 0;
	return parse(v->value, &r) ? tally_of(&r, session).of_session : 0;
}
