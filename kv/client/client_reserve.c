/* A holder's side of reservations, and a writer's wait for them (kv/replica/RESERVATIONS.md). */
#include "base/err.h"
#include "base/mem.h"
#include "kv/client/client_internal.h"
#include "kv/reserve.h"

struct kv_reservations {
	struct kv_client *client;
	struct kv_reserve_call self;
	bool renews[GROUPS_MAX]; /* a fiber does it, and has a reference */
	uint32_t refs;
	bool ended, expired;
	struct fiber_cond end;
};

struct renewal {
	struct kv_reservations *all;
	uint32_t group;
};

int kv__reserve_call(struct kv_client *c, uint32_t group, const struct kv_reserve_call *q,
		     uint64_t deadline_ns, struct buf *answer)
{
	struct kv_call call = {.group = group, .type = KV_READ, .urgent = true};
	struct buf request = BUF_INIT, reply = BUF_INIT;
	struct slice body = {0};
	struct dec d;
	int err;

	kv_reserve_encode(&request, q);
	buf_must(&request);
	call.request = buf_slice(&request);
	err = kv__call(c, &call, deadline_ns, &(bool){false}, &reply, &body);
	dec_init(&d, body);
	if (!err && dec_u64(&d) != KV_RESERVE_TAG)
		err = ERR_LEVEL;
	if (!err && answer)
		err = buf_set(answer, dec_rest(&d));
	buf_release(&request);
	buf_release(&reply);
	return err;
}

int kv_client_ticket(struct kv_client *c, uint64_t *ticket)
{
	const struct kv_reserve_call q = {.op = KV_RESERVE_TICKET};
	struct buf answer = BUF_INIT;
	int err = kv__reserve_call(c, 0, &q, env_mono_ns(c->cfg.env) + ATTEMPT_NS_MAX, &answer);
	struct dec d;

	dec_init(&d, buf_slice(&answer));
	if (!err)
		*ticket = dec_u64(&d);
	buf_release(&answer);
	return err;
}

/* ---- a holder ---- */

struct kv_reservations *kv_reservations_new(struct kv_client *c, uint64_t ticket, uint32_t pid)
{
	struct kv_reservations *r = mem_must_alloc(sizeof(*r));

	r->client = c;
	r->self = (struct kv_reserve_call){
		.token = env_random(c->cfg.env), .number = ticket, .session = c->id, .pid = pid};
	r->refs = 1;
	return r;
}

static void unref(struct kv_reservations *r)
{
	if (--r->refs == 0)
		mem_free(r);
}

static void note_result(struct kv_reservations *r, int err)
{
	if (err != ERR_CANCELED)
		return;
	r->expired = true;
	fiber_cond_broadcast(&r->end);
}

/* Each group has a fiber, so that one without a leader costs no reservation elsewhere. */
static void renewal_main(void *arg)
{
	const struct renewal n = *(struct renewal *)arg;
	struct kv_reservations *r = n.all;
	struct kv_reserve_call q = r->self;
	struct kv_client *c = r->client;

	mem_free(arg);
	while (q.op != KV_RESERVE_RELEASE && !c->closing) {
		if (!r->ended && !r->expired)
			(void)fiber_cond_wait(&r->end, env_mono_ns(c->cfg.env) + KV_RESERVE_RENEW_NS);
		q.op = r->ended || r->expired ? KV_RESERVE_RELEASE : KV_RESERVE_RENEW;
		note_result(r, kv__reserve_call(c, n.group, &q,
						env_mono_ns(c->cfg.env) + KV_RESERVE_SILENCE_NS,
						NULL));
	}
	unref(r);
}

static int keep_alive(struct kv_reservations *r, uint32_t group)
{
	struct renewal *n;

	if (r->renews[group])
		return 0;
	n = mem_must_dup(&(struct renewal){r, group}, sizeof(*n));
	if (kv__background_start(r->client, renewal_main, n) != 0) {
		mem_free(n);
		return ERR_NOMEM;
	}
	r->renews[group] = true;
	r->refs++;
	return 0;
}

int kv_reserve(struct kv_reservations *r, const struct kv_reserve_key *k)
{
	uint32_t group = kv_layout_group_of(&r->client->layout, k->prefix);
	struct kv_reserve_call q = r->self;
	int err = r->expired ? ERR_CANCELED : keep_alive(r, group);

	q.op = KV_RESERVE_KEY;
	q.key = *k;
	r->refs++;
	if (!err)
		err = kv__reserve_call(r->client, group, &q, kv__deadline(r->client), NULL);
	note_result(r, err);
	unref(r);
	return err;
}

bool kv_reservations_expired(const struct kv_reservations *r)
{
	return r->expired;
}

void kv_reservations_end(struct kv_reservations *r)
{
	if (!r)
		return;
	r->ended = true;
	fiber_cond_broadcast(&r->end);
	unref(r);
}

/* ---- others ---- */

struct await {
	struct kv_client *c;
	const uint32_t *groups;
	uint64_t age, deadline_ns;
};

static int await_in(void *ctx, uint32_t index)
{
	const struct await *a = ctx;
	const struct kv_reserve_call q = {
		.op = KV_RESERVE_AWAIT, .number = a->age, .session = a->c->id};

	return kv__reserve_call(a->c, a->groups[index], &q, a->deadline_ns, NULL);
}

void kv__await_reservations(struct kv_client *c, const uint32_t *groups, uint32_t count, uint64_t age,
			    uint64_t *deadline_ns)
{
	uint64_t waits = c->reservation_waits;

	(void)kv_fan_out(count, await_in, &(struct await){c, groups, age, *deadline_ns});
	if (!c->cfg.is_impatient && c->reservation_waits != waits)
		*deadline_ns = kv__deadline(c);
}

uint64_t kv_client_reservation_waits(const struct kv_client *c)
{
	return c ? c->reservation_waits : 0;
}

int kv_client_reservations(struct kv_client *c, uint32_t group, kv_reservation_fn *fn, void *ctx)
{
	const struct kv_reserve_call q = {.op = KV_RESERVE_LIST};
	struct buf answer = BUF_INIT;
	int err = kv__reserve_call(c, group, &q, kv__deadline(c), &answer);
	struct kv_reservation r;
	struct dec d;

	for (dec_init(&d, buf_slice(&answer)); kv_reservation_next(&d, &r);)
		fn(ctx, &r);
	buf_release(&answer);
	return err == ERR_LEVEL ? 0 : err;
}
