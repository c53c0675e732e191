/* Claims (txn/machine/README.md, "Claims"): taking and releasing them, and hearing that they are
 * wanted. For that, one fiber polls each group in which the session has a claim. Another asks meta
 * whether the session lives. */
#include "base/bytes.h"
#include "base/err.h"
#include "base/failpoint.h"
#include "base/mem.h"
#include "base/timeouts.h"
#include "base/u64.h"
#include "kv/client/client_internal.h"
#include "txn/machine/tsm.h"

#define LOCKED_TRIES 5u /* of a claim whose place has locks: some 25 ms of pauses */

static_assert(TSM_POLL_NS < ATTEMPT_NS_MAX, "a holder outwaits its poll");

enum claim_state { CLAIM_ASKED, CLAIM_HELD, CLAIM_RELEASED };

struct kv_claims {
	uint64_t session;
	uint64_t trusted_ns; /* until then */
	uint32_t held;
	bool confirming; /* its fiber runs */
	struct own_claim {
		uint64_t sequence; /* of the place's last claim; 0: it has had none */
		uint32_t group;
		enum claim_state state;
	} places[TXN_PLACES];
	struct poller {
		struct kv_client *client; /* NULL: its fiber does not run */
		uint32_t held;
		bool early; /* the answer has overtaken the reply to a claim */
	} groups[GROUPS_MAX];
};

static bool is_current(const struct kv_client *c, uint64_t session)
{
	return session == c->id && !c->session_lost;
}

static struct own_claim *find(const struct kv_client *c, const struct txn_claim *k)
{
	struct own_claim *o = c->claims ? &c->claims->places[k->place % TXN_PLACES] : NULL;

	return o && c->claims->session == k->session && o->sequence == k->sequence ? o : NULL;
}

static void enter(struct kv_client *c, struct own_claim *o, enum claim_state state)
{
	c->claims->groups[o->group].held -= o->state == CLAIM_HELD;
	c->claims->groups[o->group].held += state == CLAIM_HELD;
	c->claims->held -= o->state == CLAIM_HELD;
	c->claims->held += state == CLAIM_HELD;
	o->state = state;
}

uint64_t kv__claim_of(const struct kv_client *c, struct slice key)
{
	const struct own_claim *o;

	if (!c->claims || c->claims->session != c->id || key.len < 2 ||
	    be16_get(key.p) >= TXN_PLACES)
		return 0;
	o = &c->claims->places[be16_get(key.p)];
	return o->state == CLAIM_HELD ? o->sequence : 0;
}

/* ---- polls and lists ---- */

static int read_claims(struct kv_client *c, uint32_t group, uint64_t session, uint64_t *known,
		       tsm_claim_fn *fn, void *ctx)
{
	uint64_t deadline = session ? env_mono_ns(c->cfg.env) + ATTEMPT_NS_MAX : kv__deadline(c);
	struct buf request = BUF_INIT, reply = BUF_INIT;
	struct slice body;
	int err = ERR_NOMEM;

	tsm_read_claims(&request, session, *known);
	if (buf_ok(&request))
		err = kv__call_group_late(c, group, KV_READ, buf_slice(&request), TSM_POLL_NS,
					  deadline, &reply, &body);
	if (!err)
		err = tsm_claims_decode(body, known, fn, ctx);
	buf_release(&request);
	buf_release(&reply);
	return err;
}

/* After a change of members, a node of 0.7.0 answers any read with ERR_WRONG_SHARD once. */
int kv_client_claims(struct kv_client *c, uint32_t group, kv_claim_fn *fn, void *ctx)
{
	uint64_t backoff = BACKOFF_NS_MIN, deadline = kv__deadline(c), digest = 0;
	int err;

	do
		err = read_claims(c, group, 0, &digest, fn, ctx);
	while (err == ERR_WRONG_SHARD && (err = kv__pause(c, &backoff, deadline)) == 0);
	return err;
}

static void note_any_wanted(void *any, const struct txn_claim *k, bool wanted)
{
	(void)k;
	*(bool *)any |= wanted;
}

bool kv__claim_is_wanted(const struct kv_write *w)
{
	bool any = false;

	for (uint32_t i = 0; !any && i < w->part_count; i++)
		if (kv_client_claims(w->c, w->parts[i].group, note_any_wanted, &any) != 0)
			break;
	return any;
}

void kv_client_on_wanted(struct kv_client *c, kv_wanted_fn *fn, void *ctx)
{
	c->wanted_fn = fn;
	c->wanted_ctx = ctx;
}

static void tell_wanted(void *ctx, const struct txn_claim *k, bool shared)
{
	struct poller *p = ctx;
	struct kv_client *c = p->client;
	const struct own_claim *o = find(c, k);

	p->early |= o && o->state == CLAIM_ASKED;
	if (o && o->state == CLAIM_HELD && c->wanted_fn)
		c->wanted_fn(c->wanted_ctx, k->place, shared);
}

static void poller_main(void *arg)
{
	struct poller *p = arg;
	struct kv_client *c = p->client;
	uint32_t group = (uint32_t)(p - c->claims->groups);
	uint64_t known = TSM_NONE_WANTED, backoff = BACKOFF_NS_MIN;

	while (!c->closing && p->held > 0 && is_current(c, c->claims->session)) {
		uint64_t session = c->id;
		int err = read_claims(c, group, session, &known, tell_wanted, p);

		if (err == ERR_SESSION)
			kv__session_refused(c, session);
		if (err || p->early) {
			known = TSM_NONE_WANTED;
			p->early = false;
			(void)kv__pause(c, &backoff, UINT64_MAX);
		} else {
			backoff = BACKOFF_NS_MIN;
		}
	}
	p->client = NULL;
}

/* ---- trust ---- */

static bool holds_any(const struct kv_client *c)
{
	return c->claims && c->claims->held > 0 && is_current(c, c->claims->session);
}

bool kv__claims_trusted(const struct kv_client *c)
{
	return !holds_any(c) || env_mono_ns(c->cfg.env) < c->claims->trusted_ns;
}

/* Meta is the first group to close a session. A poll with a wrong digest returns at once. */
int kv__claims_confirm(struct kv_client *c, uint64_t deadline_ns)
{
	uint64_t session = c->id, backoff = BACKOFF_NS_MIN, sent_ns;
	int err;

	do {
		sent_ns = env_mono_ns(c->cfg.env);
		err = read_claims(c, 0, session, &(uint64_t){UINT64_MAX}, note_any_wanted,
				  &(bool){false});
	} while (err && err != ERR_SESSION && err != ERR_ACCESS && err != ERR_INTERRUPTED &&
		 !c->closing && (err = kv__pause(c, &backoff, deadline_ns)) == 0);
	if (!err && session == c->claims->session)
		c->claims->trusted_ns = u64_max(c->claims->trusted_ns, sent_ns + CLAIM_TRUST_NS);
	if (err == ERR_SESSION)
		kv__session_refused(c, session);
	return err == ERR_SESSION ? 0 : err;
}

static void confirmer_main(void *client)
{
	struct kv_client *c = client;

	while (fiber_sleep(CLAIM_TRUST_NS / 4) == 0 && !c->closing && holds_any(c))
		(void)kv__claims_confirm(c, 0);
	c->claims->confirming = false;
}

/* ---- commands ---- */

/* Releases @command. Sets *unknown, or clears it if the result comes from the state machine. */
static int send_command(struct kv_client *c, uint32_t group, struct buf *command,
			uint64_t deadline_ns, bool *unknown, uint64_t *stamp)
{
	struct buf reply = BUF_INIT;
	struct slice body;
	int err = ERR_NOMEM, status = 0;
	uint32_t failed;

	if (buf_ok(command))
		err = kv__call_group(c, group, KV_EXEC, buf_slice(command), deadline_ns, unknown,
				     &reply, &body);
	if (!err) {
		err = tsm_reply_head(body, &status, stamp, &failed);
		*unknown = err != 0;
	}
	buf_release(command);
	buf_release(&reply);
	return err ? err : status;
}

static uint32_t group_of(const struct kv_client *c, uint16_t place)
{
	uint8_t key[2];

	be16_put(key, place);
	return kv_layout_group_of(&c->layout, slice_of(key, sizeof(key)));
}

static void note_asked(struct kv_client *c, const struct txn_claim *k, uint32_t group)
{
	if (!c->claims)
		c->claims = mem_must_alloc(sizeof(*c->claims));
	for (uint32_t place = 0; c->claims->session != k->session && place < TXN_PLACES; place++)
		if (c->claims->places[place].sequence)
			enter(c, &c->claims->places[place], CLAIM_RELEASED);
	if (c->claims->session != k->session)
		c->claims->trusted_ns = 0;
	c->claims->session = k->session;
	enter(c, &c->claims->places[k->place], CLAIM_ASKED);
	c->claims->places[k->place] = (struct own_claim){k->sequence, group, CLAIM_ASKED};
	c->used[group] = true;
}

static int note_held(struct kv_client *c, const struct txn_claim *k)
{
	struct own_claim *o = find(c, k);
	struct poller *p;

	if (!is_current(c, k->session))
		return ERR_SESSION;
	if (!o)
		return ERR_ABORTED; /* a later claim has replaced it */
	p = &c->claims->groups[o->group];
	if (!p->client && kv__background_start(c, poller_main, p) != 0)
		return ERR_NOMEM;
	p->client = c;
	if (!c->claims->confirming)
		c->claims->confirming = kv__background_start(c, confirmer_main, c) == 0;
	enter(c, o, CLAIM_HELD);
	FAILPOINT(claim_held);
	return 0;
}

static int claim_once(struct kv_client *c, struct txn_claim *k, uint64_t deadline_ns)
{
	uint32_t group = group_of(c, k->place);
	struct kv_inflight self = {.sequence = ++c->sequence};
	struct buf command = BUF_INIT;
	bool unknown = false;
	int err;

	k->sequence = self.sequence;
	note_asked(c, k, group);
	TAILQ_INSERT_TAIL(&c->inflight, &self, link);
	tsm_command_claim(&command, k, kv__mark(c));
	err = send_command(c, group, &command, deadline_ns, &unknown, &k->stamp);
	TAILQ_REMOVE(&c->inflight, &self, link);
	if (err == TSM_CLAIM_WATCHED)
		return ERR_BUSY;
	if (err && !unknown)
		k->sequence = 0;
	return err ? err : note_held(c, k);
}

int kv__claim(struct txn_executor *x, struct txn_claim *k)
{
	struct kv_client *c = container_of(x, struct kv_client, executor);
	uint64_t deadline = kv__deadline(c), backoff = BACKOFF_NS_MIN;
	int err = k->place && k->place < TXN_PLACES ? kv__session_for_call(c, deadline) : ERR_INVAL;

	*k = (struct txn_claim){.place = k->place, .session = c->id};
	if (err)
		return err;
	for (unsigned tries = 1; !err; tries++) {
		uint64_t version = c->layout.version;

		err = is_current(c, k->session) ? claim_once(c, k, deadline) : ERR_SESSION;
		if (k->sequence)
			break;
		if (err == ERR_WRONG_SHARD)
			err = kv__map_was_stale(c, version, &backoff, deadline);
		else if (err == ERR_WOULD_BLOCK)
			err = tries < LOCKED_TRIES ? kv__pause(c, &backoff, deadline) : ERR_ABORTED;
	}
	if (err == ERR_SESSION) {
		kv__session_refused(c, k->session);
		(void)kv__session_open(c, deadline);
	}
	return err;
}

int kv__release(struct txn_executor *x, const struct txn_claim *k)
{
	struct kv_client *c = container_of(x, struct kv_client, executor);
	struct own_claim *o = find(c, k);
	uint32_t group = o ? o->group : group_of(c, k->place);
	int err = ERR_TIMEOUT;

	if (k->sequence == 0)
		return 0;
	FAILPOINT(claim_drained);
	if (o)
		enter(c, o, CLAIM_RELEASED);
	while (err == ERR_TIMEOUT && is_current(c, k->session)) {
		uint64_t deadline = env_mono_ns(c->cfg.env) + UNLOCK_NS, stamp;
		struct buf command = BUF_INIT;
		bool unknown = false;

		tsm_command_release(&command, k, ++c->sequence);
		err = send_command(c, group, &command, deadline, &unknown, &stamp);
	}
	if (err == ERR_SESSION)
		kv__session_refused(c, k->session);
	return !is_current(c, k->session) || (err == ERR_LEVEL && !k->stamp) ? 0 : err;
}
