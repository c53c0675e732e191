/* The end of another client's session, by hand: what client_bury.c does for those that died. */
#include "base/err.h"
#include "base/mem.h"
#include "base/timeouts.h"
#include "kv/client/client_internal.h"
#include "kv/succession.h"

#define EVICT_NS (10 * NS_PER_S) /* without a limit of the caller's */
#define RENEW_NS (3 * NS_PER_S)	 /* a session with claims and a deferral renews almost twice in it */

static_assert(RENEW_NS > CLAIMS_SESSION_NS / SESSION_RENEWALS, "a live mount never seems silent");

static int record_there(struct kv_client *c, uint64_t id)
{
	struct buf key = BUF_INIT;
	struct txn_mini m;
	struct txn_result r;
	int err;

	txn_mini_init(&m);
	txn_result_init(&r);
	kv_session_key(&key, id);
	txn_get(&m, buf_slice(&key));
	err = kv__exec(&c->executor, &m, &r);
	if (!err)
		err = r.reads[0].value.status;
	txn_result_release(&r);
	txn_mini_release(&m);
	buf_release(&key);
	return err;
}

bool kv_client_has_deferral(const struct kv_client *c)
{
	return c->cfg.deferral_ns != 0 || c->locks.lately || c->locks.stored || c->locks.unsure;
}

int kv_client_obstructed_by(struct kv_client *c, uint64_t id)
{
	int err = record_there(c, id);

	return err == ERR_NOT_FOUND ? 0 : err;
}

/* It scans, because meta's leader takes a GET of the record for an obstruction. */
int kv_client_is_silent(struct kv_client *c, uint64_t id, bool *silent)
{
	struct buf key = BUF_INIT, to = BUF_INIT;
	struct txn_mini m;
	struct txn_result r;
	uint64_t version;
	int err;

	txn_mini_init(&m);
	txn_result_init(&r);
	kv_session_key(&key, id);
	kv_session_key(&to, id + 1);
	txn_scan(&m, buf_slice(&key), buf_slice(&to), 1);
	*silent = false;
	err = kv__exec(&c->executor, &m, &r);
	if (!err && r.reads[0].item_count > 0 && kv_session_deferral(r.reads[0].items->value)) {
		err = kv_client_watch(c, buf_slice(&key), r.reads[0].items->version, RENEW_NS,
				      &version);
		*silent = err == ERR_TIMEOUT;
	}
	txn_result_release(&r);
	txn_mini_release(&m);
	buf_release(&key);
	buf_release(&to);
	return *silent ? 0 : err;
}

static int close_everywhere(struct kv_client *c, uint64_t id, uint64_t deadline_ns)
{
	uint32_t *groups = mem_must_alloc(sizeof(uint32_t) * GROUPS_MAX);
	int err = kv__session_end(c, id, groups, kv__list_groups(c, NULL, groups), deadline_ns);

	mem_free(groups);
	return err;
}

/* CLOSE everywhere before the record goes: who sees no record knows that nothing comes any more. */
int kv_client_evict(struct kv_client *c, uint64_t id)
{
	uint64_t limit = c->cfg.timeout_ns ? c->cfg.timeout_ns : EVICT_NS;
	uint64_t deadline = env_mono_ns(c->cfg.env) + limit;
	int err = record_there(c, id);

	if (!err)
		err = close_everywhere(c, id, deadline);
	return err ? err : kv__session_delete(c, id, 0);
}

/* The session of another credential may have ended already. */
static int unless_gone(struct kv_client *c, uint64_t id, int err)
{
	bool refused = err == ERR_ACCESS || err == ERR_OUTCOME;

	return refused && record_there(c, id) == ERR_NOT_FOUND ? 0 : err;
}

int kv_client_fence(struct kv_client *c, uint64_t id)
{
	return unless_gone(c, id, close_everywhere(c, id, kv__deadline(c)));
}

int kv_client_forget(struct kv_client *c, uint64_t id)
{
	return unless_gone(c, id, kv__session_delete(c, id, 0));
}
