/* A reader's side of an unnamed pin (docs/internals/snapshots.md). */
#include "kv/catalog/snap_internal.h"

static int tell(struct kv_unnamed *u, enum kv_reserve_op op, uint64_t deadline_ns, struct buf *answer)
{
	const struct kv_reserve_call q = {.op = op, .token = u->token, .number = u->pinned.id};

	return kv__reserve_call(u->pinned.client, 0, &q, deadline_ns, answer);
}

static uint64_t soon(const struct kv_unnamed *u, uint64_t ns)
{
	return env_mono_ns(u->pinned.client->cfg.env) + ns;
}

static void renew(struct kv_unnamed *u)
{
	int err = tell(u, KV_UNNAMED_RENEW, soon(u, SNAP_CALL_NS), NULL);

	if (!u->gone && (err == UNNAMED_NO_SPACE || err == UNNAMED_TOO_OLD))
		u->gone = err == UNNAMED_TOO_OLD ? ERR_TIMEOUT : ERR_NOSPACE;
}

int kv_unnamed_why_gone(struct kv_unnamed *u)
{
	if (!u->gone)
		renew(u);
	u->gone = u->gone ? u->gone : ERR_STALE;
	return u->gone;
}

static void renewal_main(void *arg)
{
	struct kv_unnamed *u = arg;
	const struct kv_client *c = u->pinned.client;

	while (!u->released) {
		if (fiber_cond_wait(&u->release, soon(u, UNNAMED_RENEW_NS)) == ERR_INTERRUPTED)
			fiber_interrupt_clear();
		if (!u->released && !u->gone && u->pinned.id && !c->closing)
			renew(u);
	}
	if (!c->closing)
		(void)tell(u, KV_UNNAMED_RELEASE, soon(u, SNAP_CALL_NS), NULL);
	mem_free(u);
}

static int take_answer(struct kv_unnamed *u, struct slice answer)
{
	struct dec d;

	dec_init(&d, answer);
	u->pinned.id = dec_u64(&d);
	while (!d.err && dec_rest(&d).len > 0) {
		uint64_t place = dec_u64_max(&d, TXN_PLACES - 1);

		u->claimed[place / 8] |= (uint8_t)(1u << place % 8);
	}
	return d.err;
}

int kv_unnamed_take(struct kv_client *c, struct kv_unnamed **out)
{
	struct kv_unnamed *u = mem_must_alloc(sizeof(*u));
	struct buf answer = BUF_INIT;
	int err;

	kv_pinned_init(&u->pinned, c, 0);
	u->token = env_random(c->cfg.env);
	if (kv__background_start(c, renewal_main, u) != 0) {
		mem_free(u);
		return ERR_NOMEM;
	}
	err = tell(u, KV_UNNAMED_TAKE, kv__deadline(c), &answer);
	if (!err)
		err = take_answer(u, buf_slice(&answer));
	buf_release(&answer);
	if (err)
		kv_unnamed_release(u);
	else
		*out = u;
	return err == UNNAMED_NO_SPACE ? ERR_NOSPACE : err;
}

void kv_unnamed_release(struct kv_unnamed *u)
{
	if (!u)
		return;
	u->released = true;
	fiber_cond_broadcast(&u->release);
}
