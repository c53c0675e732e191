#include "base/trace.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/fiber.h"
#include "base/u64.h"

#define ID_TOP	      (1ull << (63 - TRACE_FRAME_BITS))
#define FRAMES_MAX    ((1u << TRACE_FRAME_BITS) - 2)
#define LEADERLESS_NS (5 * NS_PER_S) /* a client has tried the silent members by then */

/* A claim travels as a transaction lock without a group, as 0.7.0 sends and expects it. A reservation
 * travels as one without a node. */
void trace_wait_encode(struct buf *out, const struct trace_wait *w)
{
	bool is_claim = w->place.where == TRACE_CLAIM;
	bool is_reservation = w->place.where == TRACE_RESERVATION;

	enc_u64(out, is_claim || is_reservation ? TRACE_TRANSACTION_LOCK : w->place.where);
	enc_u64(out, is_reservation ? 0 : w->place.node);
	enc_u64(out, is_claim ? 0 : w->place.group);
	enc_u64(out, w->place.pid);
	enc_u64(out, w->place.holder);
	enc_u64(out, w->ns);
}

void trace_wait_decode(struct dec *d, struct trace_wait *out)
{
	out->place.where = (enum trace_where)dec_u64_max(d, TRACE_NO_MAJORITY);
	out->place.node = dec_u32(d);
	out->place.group = dec_u32(d);
	out->place.pid = dec_u32(d);
	out->place.holder = dec_u64(d);
	out->ns = dec_u64(d);
	if (out->place.where == TRACE_TRANSACTION_LOCK && out->place.group == 0)
		out->place.where = TRACE_CLAIM;
	else if (out->place.where == TRACE_TRANSACTION_LOCK && out->place.node == 0)
		out->place.where = TRACE_RESERVATION;
}

/* ---- charging time ---- */

static bool is_same(const struct trace_place *a, const struct trace_place *b)
{
	return a->where == b->where && a->node == b->node && a->group == b->group &&
	       a->holder == b->holder && a->pid == b->pid;
}

static struct trace_wait *wait_of(struct trace *t, const struct trace_place *place)
{
	struct trace_wait *spare = t->waits;

	for (struct trace_wait *w = t->waits; w < t->waits + t->wait_count; w++) {
		if (is_same(&w->place, place))
			return w;
		if (w->ns < spare->ns)
			spare = w;
	}
	if (t->wait_count < TRACE_WAITS_MAX)
		spare = &t->waits[t->wait_count++];
	*spare = (struct trace_wait){.place = *place};
	return spare;
}

static struct trace_wait charge_to(struct trace *t, const struct trace_place *place, uint64_t until_ns)
{
	struct trace_wait w = {*place, until_ns - u64_min(until_ns, t->charged_ns)};

	if (w.ns)
		wait_of(t, place)->ns += w.ns;
	t->charged_ns += w.ns;
	return w;
}

/* If the tick is overdue, the loop has stood still: what the call awaits may have come long ago. */
static uint64_t awake_until(const struct tracer *tr, uint64_t now_ns)
{
	return now_ns > tr->tick.at_ns + TRACE_TICK_NS ? tr->tick.at_ns : now_ns;
}

struct trace_wait trace_charge(struct trace *t, uint64_t now_ns)
{
	const struct trace_span *s = TAILQ_FIRST(&t->spans);
	uint64_t awake_ns = awake_until(t->tracer, now_ns);
	struct trace_wait waited, stood;

	if (s)
		(void)charge_to(t, &s->told, u64_min(s->told_until_ns, awake_ns));
	waited = charge_to(t, s ? &s->place : &t->place, awake_ns);
	stood = charge_to(t, &t->tracer->self, now_ns);
	return stood.ns > waited.ns ? stood : waited;
}

/* ---- records ---- */

static int longest_first(const void *a, const void *b)
{
	const struct trace_wait *x = a, *y = b;

	return (x->ns < y->ns) - (x->ns > y->ns);
}

/* Charges a copy: a node's word about the last moments may still come. */
static void record(struct trace *t, uint64_t now_ns, bool running, struct trace_record *out)
{
	struct trace copy = *t;

	(void)trace_charge(&copy, now_ns);
	*out = (struct trace_record){.id = t->id,
				     .begin_ns = t->begin_ns,
				     .ns = now_ns - t->begin_ns,
				     .group = t->group,
				     .running = running};
	snprintf(out->call, sizeof(out->call), "%s", t->call);
	if (t->path)
		t->path(t, out->path);
	for (uint32_t i = 0; i < copy.wait_count; i++)
		if (copy.waits[i].ns >= out->ns / 100)
			out->waits[out->wait_count++] = copy.waits[i];
	qsort(out->waits, out->wait_count, sizeof(out->waits[0]), longest_first);
}

uint32_t tracer_records(struct tracer *tr, uint32_t running_max, struct trace_record *out)
{
	uint64_t now = env_mono_ns(tr->env);
	uint32_t count = 0;
	struct trace *t;

	TAILQ_FOREACH(t, &tr->running, link)
		if (count < running_max && now - t->begin_ns >= tr->slow_ns)
			record(t, now, true, &out[count++]);
	for (uint64_t back = 1; back <= u64_min(tr->slow_total, TRACE_KEPT); back++)
		out[count++] = tr->kept[(tr->slow_total - back) % TRACE_KEPT];
	return count;
}

static void log_once(struct trace *t, const struct trace_record *r)
{
	if (!t->logged && t->tracer->log)
		t->tracer->log(r);
	t->logged = true;
}

/* ---- the tracer ---- */

static void on_tick(struct env_timer *timer)
{
	struct tracer *tr = container_of(timer, struct tracer, tick);
	uint64_t now = env_mono_ns(tr->env);
	struct trace_record r;
	struct trace *t;

	TAILQ_FOREACH(t, &tr->running, link) {
		if (awake_until(tr, now) < now)
			(void)trace_charge(t, now);
		if (!t->logged && now - t->begin_ns >= tr->slow_ns + TRACE_STUCK_NS) {
			record(t, now, true, &r);
			log_once(t, &r);
		}
	}
	if (TAILQ_EMPTY(&tr->running))
		return;
	env_timer_set(tr->env, timer, now + TRACE_TICK_NS);
	if (tr->sample)
		tr->sample(tr->sample_ctx);
}

void tracer_init(struct tracer *tr, struct env *env, uint64_t slow_ns)
{
	tr->env = env;
	tr->slow_ns = slow_ns;
	tr->last_id = env_random(env);
	tr->tick.fire = on_tick;
	TAILQ_INIT(&tr->running);
}

void tracer_release(struct tracer *tr)
{
	env_timer_cancel(tr->env, &tr->tick);
}

/* An odd step visits all ids before one comes again, and a large one makes them look different. */
uint64_t tracer_new_id(struct tracer *tr)
{
	tr->last_id = ((tr->last_id + 0x4f1bbcdcbfa5ull) & (ID_TOP - 1)) | ID_TOP;
	return tr->last_id;
}

void trace_begin(struct trace *t, struct tracer *tr, uint64_t id, const char *call)
{
	t->tracer = tr;
	t->id = id;
	t->call = call;
	t->path = NULL;
	t->place = tr->self;
	t->group = t->frames = t->wait_count = 0;
	t->logged = false;
	t->begin_ns = t->charged_ns = env_mono_ns(tr->env);
	TAILQ_INIT(&t->spans);
	TAILQ_INSERT_TAIL(&tr->running, t, link);
	if (!tr->tick.armed)
		env_timer_set(tr->env, &tr->tick, t->begin_ns + TRACE_TICK_NS);
}

uint64_t trace_end(struct trace *t)
{
	struct tracer *tr = t->tracer;
	uint64_t now = env_mono_ns(tr->env);

	CHECK(TAILQ_EMPTY(&t->spans));
	TAILQ_REMOVE(&tr->running, t, link);
	if (now - t->begin_ns >= tr->slow_ns) {
		struct trace_record *r = &tr->kept[tr->slow_total++ % TRACE_KEPT];

		record(t, now, false, r);
		log_once(t, r);
	}
	return now - t->begin_ns;
}

/* ---- fibers ---- */

void trace_enter(struct trace_span *s, struct trace_place place)
{
	*s = (struct trace_span){.fiber = fiber_self(), .place = place};
	s->trace = fiber_trace(s->fiber);
	if (!s->trace)
		return;
	if (place.where == TRACE_QUEUE) /* its own */
		s->place.node = s->trace->tracer->self.node;
	s->begin_ns = env_mono_ns(s->trace->tracer->env);
	if (TAILQ_EMPTY(&s->trace->spans))
		(void)trace_charge(s->trace, s->begin_ns);
	TAILQ_INSERT_TAIL(&s->trace->spans, s, link);
}

static void charge_span(struct trace_span *s)
{
	uint64_t now;

	if (s != TAILQ_FIRST(&s->trace->spans))
		return;
	now = env_mono_ns(s->trace->tracer->env);
	if (s->place.where == TRACE_NETWORK && now - s->begin_ns < TRACE_QUICK_NS)
		s->place = (struct trace_place){.where = TRACE_REQUESTS};
	(void)trace_charge(s->trace, now);
}

void trace_move(struct trace_span *s, struct trace_place place)
{
	if (!s->trace || is_same(&s->place, &place))
		return;
	charge_span(s);
	s->place = place;
}

void trace_leave(struct trace_span *s)
{
	if (!s->trace)
		return;
	charge_span(s);
	TAILQ_REMOVE(&s->trace->spans, s, link);
}

uint64_t trace_frame_id(struct fiber *f)
{
	struct trace *t = fiber_trace(f);

	return t && t->frames < FRAMES_MAX ? t->id << TRACE_FRAME_BITS | ++t->frames : 0;
}

void trace_hear(struct fiber *f, struct slice note)
{
	struct trace *t = fiber_trace(f);
	struct trace_span *s = t ? TAILQ_FIRST(&t->spans) : NULL;
	struct trace_wait w;
	struct dec d;
	uint64_t now;

	dec_init(&d, note);
	trace_wait_decode(&d, &w);
	if (d.err || !s || s->fiber != f)
		return;
	now = env_mono_ns(t->tracer->env);
	(void)trace_charge(t, now - u64_min(w.ns, now));
	s->told = w.place;
	s->told_until_ns = now + (w.place.where >= TRACE_NO_LEADER ? LEADERLESS_NS : 2 * TRACE_TICK_NS);
}
