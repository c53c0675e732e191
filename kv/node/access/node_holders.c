/* Checks what reader_rules.c cannot know of a read-only credential's write: its caps, and whether a
 * session has ended. */
#include <inttypes.h>

#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "kv/node/access/reader_ledger.h"
#include "kv/node/node_internal.h"

constexpr uint64_t AUDIT_PAUSE_NS = NS_PER_S;

struct node_holder { /* a credential; only the auditor and kv__holders_free() free it */
	uint32_t pass;
	struct kv_ledger accounts[KV_READER_ACCOUNTS];
	UT_hash_handle hh;
};

bool kv__may_hold(const struct kv_node *n, const struct kv_pass *p)
{
	return p && kv_pass_may_hold(p) && kv__has(n, KV_FEATURE_READER_HOLDS);
}

/* ---- the audit ---- */

/* Returns the line behind the last one that it has read; NULL after an error. */
static struct kv_ledger_line *audit_some(struct kv_node *n, struct kv_client *c,
					 struct kv_ledger *l, enum kv_reader_account account,
					 struct kv_ledger_line *line)
{
	uint64_t read_ns = env_mono_ns(n->env);
	struct txn_result r;
	struct txn_mini m;

	txn_mini_init(&m);
	txn_result_init(&r);
	for (const struct kv_ledger_line *at = line; at && m.read_count < TXN_GROUPS_MAX / 2;
	     at = at->hh.next)
		kv_reader_get(&m, account, at->ino, at->session);
	if (txn_exec(kv_client_executor(c), &m, &r) != 0)
		line = nullptr;
	for (uint32_t i = 0; line && i < m.read_count; i++) {
		struct kv_ledger_line *next = line->hh.next;

		kv_ledger_correct(l, line,
				  kv_reader_size(&r.reads[i].value, account, line->session),
				  read_ns);
		line = next;
	}
	txn_result_release(&r);
	txn_mini_release(&m);
	return line;
}

static void forget(struct kv_node *n, struct node_holder *h)
{
	for (unsigned i = 0; i < KV_READER_ACCOUNTS; i++)
		kv_ledger_release(&h->accounts[i]);
	HASH_DEL(n->sessions.holders, h);
	mem_free(h);
}

/* The pause limits its load: each further charge would start it again. */
static void audit(struct kv_node *n, struct kv_client *c)
{
	for (struct node_holder *h = n->sessions.holders, *next; h; h = next) {
		for (enum kv_reader_account i = 0; i < KV_READER_ACCOUNTS; i++) {
			struct kv_ledger *l = &h->accounts[i];
			struct kv_ledger_line *line = kv_ledger_needs_audit(l) ? l->lines : nullptr;

			for (uint32_t left = HASH_COUNT(l->lines); line && left > 0; left--)
				line = audit_some(n, c, l, i, line);
		}
		next = h->hh.next;
		if (kv_access_is_revoked(&n->roster.access, h->pass))
			forget(n, h);
	}
	(void)fiber_sleep(AUDIT_PAUSE_NS);
}

void kv__holders_free(struct kv_node *n)
{
	struct node_holder *h, *next;

	HASH_ITER(hh, n->sessions.holders, h, next)
		forget(n, h);
}

/* ---- caps ---- */

bool kv__holder_charge(struct kv_node *n, uint32_t pass, const struct kv_warrant *w)
{
	static struct logger_limit limit;
	struct node_holder *h;
	struct kv_ledger *l;
	bool fits;

	HASH_FIND(hh, n->sessions.holders, &pass, sizeof(pass), h);
	if (!h) {
		h = mem_must_alloc(sizeof(*h));
		h->pass = pass;
		HASH_ADD(hh, n->sessions.holders, pass, sizeof(h->pass), h);
	}
	l = &h->accounts[w->reader.account];
	fits = kv_ledger_charge(l, &w->reader, w->id, env_mono_ns(n->env));
	if (w->reader.count > 0 && kv_ledger_needs_audit(l))
		kv__chore_start(n, &n->sessions.auditor, audit);
	if (!fits)
		logger_write_limited(
			&limit, 1, LOG_WARN_,
			"refused session %" PRIu64 ": its read-only key has reached the "
			"limit of %u %s",
			w->id, KV_READER_ENTRIES_MAX,
			w->reader.account == KV_READER_LOCKS ? "locks" : "open deleted files");
	return fits;
}

/* ---- ended sessions ---- */

/* An id has no record before it is issued, either. So the locks are read first: their session had a
 * record then. A tenant can forge locks, so the answer holds only for one volume. */
int kv__holder_ask_end(struct kv_node *n, struct kv_client *c, struct node_inquest *q)
{
	struct txn_result r;
	struct txn_mini m;
	bool alive = true;
	int err;

	txn_mini_init(&m);
	txn_result_init(&r);
	kv_reader_get(&m, KV_READER_LOCKS, q->ino, q->id);
	err = txn_exec(kv_client_executor(c), &m, &r);
	if (!err && kv_reader_size(&r.reads[0].value, KV_READER_LOCKS, q->id) > 0)
		err = kv__ask_meta(n, c, q->id, &alive);
	q->state = alive ? INQUEST_UNPROVEN : INQUEST_ENDED;
	txn_result_release(&r);
	txn_mini_release(&m);
	return err;
}

int kv__holder_has_ended(struct node_inquest *q, uint64_t id, uint64_t ino)
{
	bool is_same = q->id == id && volume_of(q->ino) == volume_of(ino);

	if (is_same && q->state == INQUEST_ENDED)
		return 0;
	if (is_same && q->state == INQUEST_UNPROVEN) {
		*q = (struct node_inquest){};
		return ERR_PERM;
	}
	if (q->state != INQUEST_OPEN)
		*q = (struct node_inquest){.id = id, .ino = ino, .state = INQUEST_OPEN};
	return ERR_BUSY;
}
