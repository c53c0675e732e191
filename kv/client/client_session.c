/* The session of a client: its id, the record that keeps it alive, what follows when others have closed
 * it, and its end (README.md, "Sessions").
 * The holder renews its record (kv/session.h); client_bury.c finds the dead, and buries them.
 */
#include "base/bytes.h"
#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "kv/client/client_internal.h"
#include "txn/machine/tsm.h"

#define FIELD_OPENED ((struct txn_field){.offset = 8, .width = 8})
#define LEAVE_NS     (2 * NS_PER_S) /* a clean end waits so long for a cluster that is away */

static int issue_id(struct kv_client *c, uint64_t deadline_ns, uint64_t *id)
{
	struct buf reply = BUF_INIT;
	struct slice body;
	struct dec d;
	bool unknown = false;
	int err = kv__call_group(c, 0, KV_OPEN, (struct slice){0}, deadline_ns, &unknown, &reply,
				 &body);

	if (!err) {
		dec_init(&d, body);
		*id = dec_u64(&d);
		err = dec_end(&d);
	}
	buf_release(&reply);
	return err;
}

static void add_name(struct buf *out, const struct kv_client *c, uint64_t deferral_ns)
{
	uint8_t tail[9] = {0};
	size_t tail_len = deferral_ns || c->cfg.lock_deferral_ns ? sizeof(tail) : c->cfg.knows_volumes;

	buf_add(out, c->cfg.name, strnlen(c->cfg.name, KV_SESSION_NAME_MAX - tail_len));
	le64_put(tail + 1, deferral_ns);
	buf_add(out, tail, tail_len);
}

static void record_value(struct buf *out, const struct kv_client *c)
{
	uint8_t ns[8];

	le64_put(ns, c->session_ns);
	buf_add_zeros(out, KV_SESSION_HEAD_OLD);
	buf_add(out, ns, sizeof(ns));
	add_name(out, c, c->cfg.deferral_ns);
}

/* Under the id just issued, which becomes the client's when this has worked. */
static int put_record(struct kv_client *c, uint64_t id, uint64_t deadline_ns)
{
	struct buf key = BUF_INIT, value = BUF_INIT;
	struct txn_mini m;
	struct txn_result r;
	int err;

	txn_mini_init(&m);
	txn_result_init(&r);
	kv_session_key(&key, id);
	record_value(&value, c);
	txn_if_absent(&m, buf_slice(&key));
	txn_put_always(&m, buf_slice(&key), buf_slice(&value));
	txn_set_now(&m, buf_slice(&key), SESSION_RENEWED);
	txn_set_now(&m, buf_slice(&key), FIELD_OPENED);
	err = buf_ok(&value) ? kv__exec_as(c, &m, id, deadline_ns, &r) : ERR_NOMEM;
	txn_result_release(&r);
	txn_mini_release(&m);
	buf_release(&key);
	buf_release(&value);
	return err;
}

/* ---- telling groups ---- */

struct telling { /* one command to several groups */
	struct kv_client *c;
	struct slice command;
	const uint32_t *groups;
	uint64_t deadline_ns;
};

static int tell_group(void *ctx, uint32_t i)
{
	struct telling *k = ctx;
	struct buf reply = BUF_INIT;
	struct slice body;
	bool unknown = false;
	int err = kv__call_group(k->c, k->groups[i], KV_ADMIN, k->command, k->deadline_ns, &unknown,
				 &reply, &body);

	buf_release(&reply);
	return err;
}

/* Meta first, then everywhere else. */
int kv__tell_all(struct kv_client *c, struct slice command, const uint32_t *groups, uint32_t n,
		    uint64_t deadline_ns)
{
	const uint32_t meta = 0;
	struct telling k = {
		.c = c, .command = command, .groups = &meta, .deadline_ns = deadline_ns};
	int err = tell_group(&k, 0);

	if (err)
		return err;
	k.groups = groups;
	return kv_fan_out(n, tell_group, &k);
}

int kv_client_close_in(struct kv_client *c, uint64_t id, uint32_t first, uint32_t end)
{
	struct telling k = {.c = c, .deadline_ns = kv__deadline(c)};
	struct buf command = BUF_INIT;
	uint32_t *groups;
	int err;

	if (end > c->layout.group_count)
		return ERR_STALE;
	k.groups = groups = mem_must_alloc(sizeof(*groups) * GROUPS_MAX);
	for (uint32_t i = first; i < end; i++)
		groups[i - first] = i;
	tsm_command_close(&command, id);
	k.command = buf_slice(&command);
	err = buf_ok(&command) ? kv_fan_out(end - first, tell_group, &k) : ERR_NOMEM;
	buf_release(&command);
	mem_free(groups);
	return err;
}

/* Deletes the record of @id, which has been closed: so anonymously. @renewed: only if nobody has renewed
 * it since. Twice is as good as once. */
int kv__session_delete(struct kv_client *c, uint64_t id, uint64_t renewed)
{
	struct buf key = BUF_INIT;
	struct txn_mini m;
	struct txn_result r;
	int err;

	txn_mini_init(&m);
	txn_result_init(&r);
	kv_session_key(&key, id);
	if (renewed)
		txn_if_field_u64(&m, buf_slice(&key), SESSION_RENEWED, renewed);
	txn_delete(&m, buf_slice(&key));
	err = kv__exec_as(c, &m, 0, kv__deadline(c), &r);
	txn_result_release(&r);
	txn_mini_release(&m);
	buf_release(&key);
	return err;
}

int kv__session_end(struct kv_client *c, uint64_t id, const uint32_t *groups, uint32_t n,
			    uint64_t deadline_ns)
{
	struct buf command = BUF_INIT;
	int err;

	tsm_command_close(&command, id);
	err = buf_ok(&command) ? kv__tell_all(c, buf_slice(&command), groups, n, deadline_ns)
			       : ERR_NOMEM;
	buf_release(&command);
	return err;
}

/* Groups other than meta: all of them, or only those in @used. */
uint32_t kv__list_groups(const struct kv_client *c, const bool *used, uint32_t *out)
{
	uint32_t n = 0;

	for (uint32_t i = 0; i < c->layout.group_count; i++) {
		uint32_t id = c->layout.groups[i].id;

		if (id != 0 && (!used || used[id]))
			out[n++] = id;
	}
	return n;
}

/* ---- the deferral for locks ---- */

static bool deferral_is_due(const struct kv_client *c)
{
	return (c->locks.unsure || c->locks.stored != c->locks.lately) && !c->session_lost &&
	       env_mono_ns(c->cfg.env) >= c->locks.retry_ns;
}

/* It is no part of a renewal, which a full store must accept. */
static void store_deferral(struct kv_client *c)
{
	struct buf key = BUF_INIT, name = BUF_INIT;
	uint64_t id = c->id, period_ns = kv__look_period(c);
	struct txn_mini m;
	struct txn_result r;
	int err;

	CHECK(c->cfg.lock_deferral_ns);
	c->locks.stored = c->locks.lately;
	c->locks.unsure = true;
	txn_mini_init(&m);
	txn_result_init(&r);
	kv_session_key(&key, id);
	add_name(&name, c, c->locks.stored ? c->cfg.lock_deferral_ns : 0);
	txn_if_exists(&m, buf_slice(&key));
	txn_patch(&m, buf_slice(&key), KV_SESSION_HEAD, buf_slice(&name));
	err = buf_ok(&name) ? kv__exec_as(c, &m, id, env_mono_ns(c->cfg.env) + period_ns, &r)
			    : ERR_NOMEM;
	txn_result_release(&r);
	txn_mini_release(&m);
	buf_release(&key);
	buf_release(&name);
	if (id != c->id)
		return;
	c->locks.unsure = err != 0;
	if (err)
		c->locks.retry_ns = env_mono_ns(c->cfg.env) + period_ns;
}

void kv_client_note_locks(struct kv_client *c, bool any)
{
	c->locks.any = any && c->cfg.lock_deferral_ns;
	c->locks.lately |= c->locks.any;
	if (any && c->keeper_sleeps && deferral_is_due(c))
		fiber_group_interrupt(&c->keeper);
}

/* ---- keeping alive ---- */

/* 0: it was alive when this began; or it is known to be lost. */
static int renew(struct kv_client *c, uint64_t deadline_ns)
{
	uint64_t id = c->id, begin_ns = env_mono_ns(c->cfg.env);
	struct buf key = BUF_INIT;
	struct txn_mini m;
	struct txn_result r;
	int err;

	c->renewing = true;
	txn_mini_init(&m);
	txn_result_init(&r);
	kv_session_key(&key, id);
	txn_if_exists(&m, buf_slice(&key));
	txn_set_now(&m, buf_slice(&key), SESSION_RENEWED);
	err = kv__exec_as(c, &m, id, deadline_ns, &r);
	txn_result_release(&r);
	txn_mini_release(&m);
	buf_release(&key);
	c->renewing = false;
	if (err == ERR_CONDITION || err == ERR_SESSION || err == ERR_OUTCOME) {
		c->session_lost |= id == c->id;
		return 0;
	}
	if (!err && id == c->id)
		c->confirmed_ns = begin_ns;
	return err;
}

/* By this client's clock, with something to spare for those of others that run faster. */
static bool is_sure(const struct kv_client *c)
{
	return !c->session_lost && env_mono_ns(c->cfg.env) - c->confirmed_ns <
					   c->session_ns - c->session_ns / 8;
}

int kv__session_confirm(struct kv_client *c, uint64_t deadline_ns)
{
	uint64_t backoff = BACKOFF_NS_MIN;
	int err = 0;

	while (!err && c->id && !is_sure(c)) {
		if (c->session_lost)
			err = kv__session_open(c, deadline_ns);
		else if (c->renewing)
			err = kv__pause(c, &backoff, deadline_ns);
		else
			err = renew(c, deadline_ns);
	}
	return err;
}

bool kv_client_session_is_sure(const struct kv_client *c)
{
	return is_sure(c) && kv__claims_trusted(c);
}

int kv_client_session_confirm(struct kv_client *c)
{
	uint64_t deadline_ns = kv__deadline(c);
	int err = kv__claims_trusted(c) ? 0 : kv__claims_confirm(c, deadline_ns);

	return err ? err : kv__session_confirm(c, deadline_ns);
}

static void keeper_main(void *arg)
{
	struct kv_client *c = arg;
	int err;

	while (!c->closing) {
		uint64_t ns = kv__look_period(c) / 2;

		c->keeper_sleeps = true;
		if (!c->locks.lately || !deferral_is_due(c))
			(void)fiber_sleep(ns + env_random(c->cfg.env) % ns);
		c->keeper_sleeps = false;
		if (c->closing)
			break;
		fiber_interrupt_clear(); /* it was lost, or has taken a lock */
		if (deferral_is_due(c))
			store_deferral(c);
		c->locks.lately = c->locks.any;
		if (c->closing)
			break;
		err = c->session_lost ? 0 : renew(c, kv__deadline(c));
		if (c->session_lost)
			err = kv__session_open(c, kv__deadline(c));
		if (!err && !c->closing)
			kv__bury_dead(c);
	}
}

void kv__session_refused(struct kv_client *c, uint64_t client)
{
	if (client != c->id)
		return;
	c->session_lost = true;
	if (c->keeper_sleeps)
		fiber_group_interrupt(&c->keeper);
}

/* ---- opening ---- */

/* The id is known to be good: it takes the place of the one that was lost, if any. */
static void adopt(struct kv_client *c, uint64_t id, uint64_t confirmed_ns)
{
	struct kv_session_change x = {
		.was = c->id, .now = id, .rescued = c->session_number != c->number};
	struct kv_inflight *f;

	TAILQ_FOREACH(f, &c->inflight, link)
		x.calls++;
	c->id = id;
	c->session_number = c->number;
	c->session_lost = false;
	c->confirmed_ns = confirmed_ns;
	c->locks.stored = c->locks.unsure = false;
	c->locks.retry_ns = 0;
	if (c->cfg.transport->set_session)
		c->cfg.transport->set_session(c->cfg.transport, id);
	if (!x.was)
		return;
	c->stats.sessions_lost++;
	if (c->session_fn)
		c->session_fn(c->session_ctx, &x);
}

static int open_new(struct kv_client *c, uint64_t deadline_ns)
{
	uint64_t id, begin_ns;
	int err = issue_id(c, deadline_ns, &id);

	begin_ns = env_mono_ns(c->cfg.env);
	if (!err)
		err = put_record(c, id, deadline_ns);
	if (err)
		return err; /* a record that was written after all is buried by others */
	if (c->keeper.count == 0) {
		err = fiber_group_start(&c->keeper, c->cfg.fibers, keeper_main, c);
		if (err)
			return err;
	}
	adopt(c, id, begin_ns);
	return 0;
}

int kv__session_open(struct kv_client *c, uint64_t deadline_ns)
{
	uint64_t backoff = BACKOFF_NS_MIN;
	int err;

	while ((!c->id || c->session_lost) && c->opening) { /* another fiber does it */
		err = kv__pause(c, &backoff, deadline_ns);
		if (err)
			return err;
	}
	if (c->id && !c->session_lost)
		return 0;
	c->opening = true;
	do {
		err = open_new(c, deadline_ns);
	} while ((err == ERR_SESSION || err == ERR_OUTCOME) &&
		 env_mono_ns(c->cfg.env) < deadline_ns); /* see raise_floor */
	c->opening = false;
	return err;
}

void kv__session_continue(struct kv_client *c, uint64_t id, uint32_t number)
{
	int err = c->keeper.count ? 0 : fiber_group_start(&c->keeper, c->cfg.fibers, keeper_main, c);

	CHECK(err == 0);
	c->id = 0; /* a session that a read has opened expires */
	adopt(c, id, env_mono_ns(c->cfg.env) - c->session_ns);
	c->session_number = number;
	c->session_lost = number != c->number;
	c->locks.unsure = c->cfg.lock_deferral_ns != 0;
}

int kv__session_for_call(struct kv_client *c, uint64_t deadline_ns)
{
	uint64_t was = c->id;
	/* who was away finds out here, by a request of which nothing depends, and not by the call's own,
	 * whose fate might stay open */
	int err = was ? kv__session_confirm(c, deadline_ns) : kv__session_open(c, deadline_ns);

	if (err)
		return err;
	return was && c->id != was ? ERR_SESSION : 0;
}

void kv_client_on_session(struct kv_client *c, kv_session_fn *fn, void *ctx)
{
	c->session_fn = fn;
	c->session_ctx = ctx;
}

/* ---- the end ---- */

/* CLOSE everywhere, then the record: whoever dies in between leaves one to be found. */
void kv__session_close(struct kv_client *c)
{
	uint32_t *groups;
	uint32_t n;
	uint64_t deadline;

	while (c->keeper.count > 0) { /* each interrupt of the caller goes to the keeper too */
		fiber_group_interrupt(&c->keeper);
		fiber_cond_wait_uninterruptible(&c->keeper.ended);
	}
	if (!c->id || c->session_lost)
		return;
	deadline = env_mono_ns(c->cfg.env) + LEAVE_NS;
	c->cfg.timeout_ns = LEAVE_NS; /* leaving: nobody waits longer for a dead cluster */
	groups = mem_must_alloc(sizeof(uint32_t) * GROUPS_MAX);
	n = kv__list_groups(c, c->used, groups);
	if (kv__session_end(c, c->id, groups, n, deadline) == 0)
		(void)kv__session_delete(c, c->id, 0); /* else it expires, and others do it */
	mem_free(groups);
}
