/* The way of a request to the steward: from any node to meta's leader. */
#include <stdio.h>

#include "base/err.h"
#include "kv/ask.h"
#include "kv/roster/steer.h"

#define ATTEMPT_NS (1 * NS_PER_S)
#define PAUSE_NS   (20 * NS_PER_MS)
#define PAUSE_NS_MAX (500 * NS_PER_MS) /* without a steward, all nodes search at once */
#define HURRY_NS   (2 * NS_PER_MS)	  /* writers wait for the switch of a shard */
#define HOPS_MAX   4u /* then the next endpoint is asked */

struct search {
	const struct kv_steer_route *route;
	const char *rest; /* of the endpoints */
	char address[ADDRESS_SIZE_MAX];
	struct kv_question question;
	unsigned hops;
	unsigned refusals; /* since a node last let the caller in */
	uint64_t pause_ns, step_ns;
	int verdict; /* if the deadline came now */
	struct msg *m;
};

static void next_endpoint(struct search *s)
{
	size_t len;

	if (!*s->rest)
		s->rest = s->route->endpoints;
	len = strcspn(s->rest, ",");
	snprintf(s->address, sizeof(s->address), "%.*s", (int)len, s->rest);
	s->rest += len + (s->rest[len] == ',');
	s->hops = 0;
}

/* 0: the node has let the caller in. Its own error is in the envelope. */
static int ask(struct search *s, struct kv_answer *a)
{
	int err = kv_ask(&s->question, s->address, env_mono_ns(s->route->env) + ATTEMPT_NS, a);

	if (a->e.err && a->e.err != ERR_ACCESS)
		err = 0;
	if (s->question.type == KV_CLAIM && a->e.err == ERR_NOT_LEADER && !a->e.map_version)
		err = ERR_UNKNOWN_KEY; /* a refusal: all other answers tell a version */
	if (!err)
		s->refusals = 0;
	if (err == ERR_ACCESS || err == ERR_UNTRUSTED) {
		if (s->refusals++ == 0 || err == ERR_ACCESS)
			s->verdict = msg_set(s->m, err, "%s: %s", s->address, err_text(err));
	}
	if (err && s->verdict == ERR_UNREACHABLE)
		msg_set(s->m, err, "%s: %s", s->address, err_text(err));
	return err;
}

/* 0: ask again. */
static int take_error(struct search *s, const struct kv_envelope *e)
{
	struct slice text = e->body.len ? e->body : slice_str(err_text(e->err));

	switch (e->err) {
	case ERR_NOT_LEADER:
		s->verdict = msg_set(s->m, ERR_TIMEOUT, "group 0 has no leader: see `paxfs status`");
		snprintf(s->address, sizeof(s->address), "%.*s", (int)text.len, (const char *)text.p);
		if (e->body.len == 0 || ++s->hops > HOPS_MAX)
			next_endpoint(s);
		return 0;
	case ERR_NOT_READY:
		if (s->verdict == ERR_UNREACHABLE)
			s->verdict = msg_set(s->m, e->err, "%s belongs to no cluster yet", s->address);
		next_endpoint(s);
		return 0;
	case ERR_BUSY:
		s->pause_ns = 0;
		s->verdict = msg_set(s->m, ERR_TIMEOUT, "%.*s", (int)text.len, (const char *)text.p);
		return 0;
	default:
		return msg_set(s->m, e->err, "%.*s", (int)text.len, (const char *)text.p);
	}
}

/* A node may lag behind a grant for a moment, so each endpoint gets its turn, and then some. */
static bool is_refused(const struct search *s)
{
	unsigned turns = 4;

	for (const char *p = s->route->endpoints; *p; p++)
		turns += *p == ',';
	return s->refusals >= turns;
}

static int search(struct search *s, struct kv_answer *a, struct buf *papers)
{
	const struct kv_envelope *e = &a->e;
	int err;

	next_endpoint(s);
	do {
		if (ask(s, a) != 0)
			next_endpoint(s);
		else if (e->err == 0)
			return buf_set(papers, e->body) ? msg_set(s->m, ERR_NOMEM, "out of memory") : 0;
		else if ((err = take_error(s, e)) != 0)
			return err;
		if (is_refused(s))
			break;
		if (s->pause_ns < PAUSE_NS_MAX)
			s->pause_ns = s->pause_ns * 5 / 4 + s->step_ns;
		if (fiber_sleep(s->pause_ns) != 0)
			return msg_set(s->m, ERR_INTERRUPTED, "interrupted");
	} while (env_mono_ns(s->route->env) < s->route->deadline_ns);
	return s->verdict;
}

static int send_frame(const struct kv_steer_route *route, struct kv_question q,
		      uint64_t step_ns, struct buf *answer, struct msg *m)
{
	struct search s = {.route = route, .question = q, .rest = "", .verdict = ERR_UNREACHABLE};
	struct kv_answer a = {0};
	int err;

	s.question.transport = route->transport;
	s.step_ns = step_ns;
	s.m = m;
	err = search(&s, &a, answer);
	kv_answer_release(&a);
	return err;
}

int kv_steer_send(const struct kv_steer_route *route, struct kv_question q, struct buf *answer,
		  struct msg *m)
{
	return send_frame(route, q, PAUSE_NS, answer, m);
}

int kv_steer_call(const struct kv_steer_route *route, const struct kv_steer *q, struct buf *papers,
		  struct msg *m)
{
	struct buf request = BUF_INIT;
	int err;

	kv_steer_encode(&request, q);
	buf_must(&request);
	err = send_frame(route, (struct kv_question){.type = KV_STEER, buf_slice(&request)},
			 q->op == KV_STEER_SWITCHED ? HURRY_NS : PAUSE_NS, papers, m);
	buf_release(&request);
	return err;
}
