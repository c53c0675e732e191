/* Meta's leader finds out what silent sessions obstruct (kv/client/README.md, "Deferred expiry").
 * The obstructed clients do not report, so it uses only the traces that their requests leave. */
#include <inttypes.h>

#include "base/err.h"
#include "base/logger.h"
#include "base/u64.h"
#include "kv/node/node_internal.h"

#define SEARCH_NS   (500 * NS_PER_MS) /* between searches, while a session is silent */
#define DELAY_NS    (3 * NS_PER_S)    /* a lock waits at most so long for its holder's expiry */
#define REST_FACTOR 4u		      /* a search for space rests so much longer than it took */

static_assert(SEARCH_NS < DELAY_NS, "a lock outwaits the search that expires its holder");

/* Freeing takes seconds, so it begins while writers still have the lesser of these two. They need
 * it only if they have used half of the free space during the silence. */
#define SHORT_PART  4u
#define SHORT_BYTES (8ull << 30)
#define FULL_BYTES  (64ull << 20) /* mounts write through from here on, and have no queue to lose  \
				   */

/* Only the next look expires the session, because it may have renewed meanwhile. */
static struct kv_deferral *obstructs(struct kv_node *n, uint64_t id, const char *what)
{
	struct kv_deferral *d = kv_client_deferral(n->sessions.watcher, id);

	if (!d || d->obstructs)
		return d;
	d->obstructs = what;
	if (d->overdue)
		kv__bury_look_within(n, 0);
	return d;
}

static bool is_silent(struct kv_node *n, uint64_t id)
{
	const struct kv_deferral *d = kv_client_deferral(n->sessions.watcher, id);

	return d && d->silent;
}

void kv__defer_expires(uint64_t id, const char *what)
{
	static struct logger_limit limit;

	logger_write_limited(&limit, 5, LOG_INFO_, "session %" PRIu64 " expires: it is silent %s%s",
			     id, what ? "and obstructs " : "for too long", what ? what : "");
}

/* ---- locks: whoever meets one reads the record of its session ---- */

static int note_asked(void *node, const struct txn_mini *m)
{
	struct kv_node *n = node;
	uint64_t now = env_mono_ns(n->env);
	struct buf prefix = BUF_INIT;
	bool delays = false;

	kv_meta_key(&prefix, KV_KEY_SESSION);
	buf_must(&prefix);
	for (uint32_t i = 0; i < m->read_count; i++) {
		const struct txn_read *r = &m->reads[i];
		struct kv_deferral *d;

		if (r->kind != TXN_GET || r->key.len != prefix.len + 8 ||
		    !slice_has_prefix(r->key, buf_slice(&prefix)))
			break;
		d = obstructs(n, be64_get(r->key.p + prefix.len),
			      "a lock, a fallocate or a command");
		if (!d || !d->overdue)
			continue;
		d->awaited_ns = d->awaited_ns ? d->awaited_ns : now;
		delays |= now < d->awaited_ns + DELAY_NS;
	}
	buf_release(&prefix);
	return delays ? ERR_BUSY : 0;
}

/* `paxfs clients --evict` has no session of its own, and must still find the record. */
static bool may_evict(const struct node_conn *conn)
{
	return !conn->client && (!conn->identity.pass || conn->identity.role >= KV_ROLE_ADMIN);
}

bool kv__defer_delays(struct kv_node *n, const struct kv_caller *c, struct slice part)
{
	const struct node_conn *conn = kv__conn_of(n, c);
	bool is_bystander =
		conn && conn->identity.role < KV_ROLE_MOUNT &&
		(conn->identity.mirror || conn->identity.tenant) &&
		!kv__may_hold(n, kv_access_pass(&n->roster.access, conn->identity.pass));

	return n->sessions.watcher && !is_bystander && !tsm_read_is_claims(part) &&
	       tsm_part_show(part, note_asked, n) == ERR_BUSY && conn && !may_evict(conn);
}

/* ---- calls, snapshots and moves: they make claims wanted ---- */

static void note_claim(void *node, const struct txn_claim *k, bool wanted)
{
	if (wanted && is_silent(node, k->session))
		(void)obstructs(node, k->session, "a call, a snapshot or a shard move");
}

static int search_group(void *node, uint32_t index)
{
	struct kv_node *n = node;

	(void)kv_client_claims(n->sessions.watcher, index + 1, note_claim, n);
	return 0;
}

static void search_claims(void *node)
{
	struct kv_node *n = node;

	(void)kv_fan_out(kv_client_layout(n->sessions.watcher)->group_count - 1, search_group, n);
}

/* ---- space: deleted files stay until each mount has said that it does not hold them ---- */

struct space_search {
	struct kv_node *node;
	bool is_short, is_full; /* the store */
	uint64_t last_batch;	/* of orphans; 0 unless the store is short */
};

typedef void record_fn(struct space_search *s, struct slice rest, struct slice value);

static bool is_needed(const struct space_search *s, uint64_t inode)
{
	uint32_t volume = volume_of(inode);

	return s->is_short || (volume && s->node->quotas.full[volume - VOLUME_FIRST]);
}

static void keeps_space(struct space_search *s, uint64_t session)
{
	if (is_silent(s->node, session))
		(void)obstructs(s->node, session, "the freeing of space");
}

static void note_hold(struct space_search *s, struct slice rest, struct slice value)
{
	(void)value;
	if (rest.len == 16 && is_needed(s, be64_get(rest.p)))
		keeps_space(s, be64_get(rest.p + 8));
}

static void note_batch(struct space_search *s, struct slice rest, struct slice value)
{
	if (rest.len != 8 || value.len < 8)
		return;
	s->last_batch = be64_get(rest.p);
	keeps_space(s, le64_get(value.p)); /* its owner */
}

static void note_mount(struct space_search *s, struct slice rest, struct slice value)
{
	if (rest.len != 8 || value.len < 16)
		return;
	if (s->is_full || le64_get(value.p) < s->last_batch)
		keeps_space(s, be64_get(rest.p));
	keeps_space(s, le64_get(value.p + 8)); /* its cleaner: nobody else frees what it has left */
}

/* The root's records of fs/hold/README.md: place 0, number 1, @kind. */
static void scan(struct space_search *s, uint8_t kind, record_fn *fn)
{
	const uint8_t first[] = {[KEY_KIND_AT - 1] = 1, kind};
	const uint8_t end[] = {[KEY_KIND_AT - 1] = 1, (uint8_t)(kind + 1)};
	struct slice from = slice_of(first, sizeof(first)), to = slice_of(end, sizeof(end));
	struct txn_executor *x = kv_client_executor(s->node->sessions.watcher);
	struct buf at = BUF_INIT;
	bool more = true;

	buf_add_slice(&at, from);
	while (more && buf_ok(&at)) {
		struct txn_result r;
		struct txn_mini m;
		uint32_t count;

		txn_mini_init(&m);
		txn_result_init(&r);
		txn_scan(&m, buf_slice(&at), to, TXN_SCAN_ITEMS_MAX);
		count = txn_exec(x, &m, &r) == 0 ? r.reads[0].item_count : 0;
		for (uint32_t i = 0; i < count; i++) {
			const struct txn_item *it = &r.reads[0].items[i];

			fn(s, slice_of(it->key.p + from.len, it->key.len - from.len), it->value);
		}
		more = count > 0 && r.reads[0].more;
		if (more) {
			buf_reset(&at);
			buf_add_slice(&at, r.reads[0].items[count - 1].key);
			buf_add_u8(&at, 0);
		}
		txn_result_release(&r);
		txn_mini_release(&m);
	}
	buf_release(&at);
}

static void search_space(void *node)
{
	struct kv_node *n = node;
	struct space_search s = {.node = n};
	struct kv_space space;
	uint64_t begin_ns;

	if (kv_client_space(n->sessions.watcher, &space) == 0 && space.total > 0) {
		s.is_full = space.least < FULL_BYTES;
		n->sessions.most_free = u64_max(n->sessions.most_free, space.free);
		s.is_short = space.free < n->sessions.most_free / 2 &&
			     space.free < u64_min(space.total / SHORT_PART, SHORT_BYTES);
	}
	if (!s.is_short && !s.is_full && !n->quotas.any_full)
		return;
	begin_ns = env_mono_ns(n->env);
	scan(&s, FS_KIND_HOLD, note_hold);
	if (s.is_short) /* a quota does not count what waits in a batch */
		scan(&s, FS_KIND_QUEUE, note_batch);
	scan(&s, FS_KIND_MOUNT, note_mount);
	n->sessions.space_search_ns =
		begin_ns + (env_mono_ns(n->env) - begin_ns) * (REST_FACTOR + 1);
}

/* In fibers of their own: a group or node that is down must not delay the looks. */
void kv__defer_search(struct kv_node *n)
{
	struct node_sessions *s = &n->sessions;

	if (s->claim_search.count == 0)
		(void)fiber_group_start(&s->claim_search, loop_fibers(n->loop), search_claims, n);
	if (s->space_search.count == 0 && env_mono_ns(n->env) >= s->space_search_ns)
		(void)fiber_group_start(&s->space_search, loop_fibers(n->loop), search_space, n);
	kv__bury_look_within(n, SEARCH_NS);
}
