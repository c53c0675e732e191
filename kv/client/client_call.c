/* Finding the leader of a group, and calling it until somebody accepts the request. */
#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/trace.h"
#include "base/u64.h"
#include "kv/ask.h"
#include "kv/client/client_internal.h"
#include "kv/client/pusher.h"
#include "kv/feed_wire.h"
#include "kv/reserve_wire.h"
#include "net/net.h"
#include "txn/machine/tsm.h"

#define OVERDUE_NS	 (50 * NS_PER_MS) /* between two checks whether the node still leads */
#define LOST_NS_PER_BYTE 4000u		  /* 2 Mbit/s: a link behind the node may be that slow */
#define LOST_NS_MAX	 (60 * NS_PER_S)

int kv__pause(struct kv_client *c, uint64_t *backoff_ns, uint64_t deadline_ns)
{
	uint64_t now = env_mono_ns(c->cfg.env), wait = *backoff_ns;

	if (now >= deadline_ns)
		return ERR_TIMEOUT;
	wait = wait / 2 + env_random(c->cfg.env) % (wait / 2 + 1);
	if (wait > deadline_ns - now)
		wait = deadline_ns - now;
	*backoff_ns = *backoff_ns * 2 > BACKOFF_NS_MAX ? BACKOFF_NS_MAX : *backoff_ns * 2;
	return fiber_sleep(wait);
}

static const char *node_address(struct kv_client *c, uint32_t node)
{
	const struct kv_layout_node *n = kv_layout_node(&c->layout, node);

	return n ? n->address : NULL;
}

static bool is_down(const struct kv_client *c, const char *address)
{
	struct kv_transport *t = c->cfg.transport;

	return address && t->is_down && t->is_down(t, address);
}

/* Did it fail a moment ago? Then a call would only wait for its connection to come back. */
static bool is_suspect(struct kv_client *c, uint32_t node)
{
	uint64_t now = env_mono_ns(c->cfg.env), until = c->suspect_ns[node % NODES_MAX];

	return now < until || (until && now < until + DOWN_NS && is_down(c, node_address(c, node)));
}

/* The node to try next: the known leader, else the members in turn, suspects last. */
static uint32_t pick_node(struct kv_client *c, uint32_t group)
{
	const struct kv_layout_group *g = kv_layout_group(&c->layout, group);
	uint32_t node = 0;

	if (!g || g->member_count == 0)
		return 0;
	if (c->leader[group])
		return c->leader[group];
	for (uint32_t i = 0; i < g->member_count; i++) {
		node = g->members[c->round[group]++ % g->member_count];
		if (!is_suspect(c, node))
			break;
	}
	return node;
}

/* What an answer from @node says about who leads. Returns true when there is somebody else to ask
 * at once. A hint to a node that just failed is older than the failure. */
static bool learn_leader(struct kv_client *c, uint32_t group, uint32_t node, uint32_t hint)
{
	c->hints[group] += hint != 0;
	if (hint && hint != node && node_address(c, hint) && !is_suspect(c, hint)) {
		c->leader[group] = hint;
		c->stats.redirects++;
		return true;
	}
	c->leader[group] = 0;
	return false;
}

struct attempt {
	struct kv_client *c;
	uint32_t group, node;
	uint32_t named; /* as the leader, by a member, since the last timeout */
	uint64_t timeout_ns, timeout_max_ns, backoff_ns, deadline_ns;
	unsigned tries;
	unsigned silences;  /* nodes that answered nothing */
	unsigned redirects; /* in a row, without a pause */
	unsigned nomem;	    /* answers that did not fit memory */
	unsigned refusals;  /* of the request */
	unsigned shut_out;  /* bits: members that refuse the client */
	uint64_t refused_ns, full_ns;
	bool *unknown;
	struct slice leased, rest[2]; /* as in struct kv_call */
	bool late;
	bool urgent, was_lost, is_read;
	bool pushes;
	struct kv_blocks *ahead; /* only for the first attempt */
	size_t bytes;	  /* of the request and its expected reply */
	uint64_t lost_ns; /* an overdue request counts as lost after so long; 0: at once */
	struct net_wait wait;
	struct trace_span span;
};

static struct trace_place place_of(const struct attempt *a, enum trace_where where)
{
	return (struct trace_place){where, a->node, .group = TRACE_GROUP(a->group)};
}

static void suspect(struct attempt *a, uint64_t span_ns)
{
	struct kv_client *c = a->c;

	if (c->leader[a->group] == a->node)
		c->leader[a->group] = 0;
	c->suspect_ns[a->node % NODES_MAX] = env_mono_ns(c->cfg.env) + span_ns;
}

/* No answer in time. If the node has answered others lately, it is well, and the request waits for a
 * lock: it is sent there again. Else another is asked, at first no longer than this one. */
static int after_timeout(struct attempt *a)
{
	uint64_t now = env_mono_ns(a->c->cfg.env), heard = a->c->heard_ns[a->node % NODES_MAX];
	bool silent = now - heard >= a->timeout_ns / 2;

	a->named = 0;
	if (silent)
		suspect(a, SILENT_NS);
	if (!silent || a->silences++ > 0)
		a->timeout_ns = a->timeout_ns * 2 > a->timeout_max_ns ? a->timeout_max_ns
								      : a->timeout_ns * 2;
	return now >= a->deadline_ns ? ERR_TIMEOUT : 0;
}

/* Does a majority of the group refuse the client, now that a->node does? Fewer may be out of date. */
static bool is_shut_out(struct attempt *a)
{
	const struct kv_layout_group *g = kv_layout_group(&a->c->layout, a->group);

	for (uint32_t i = 0; g && i < g->member_count; i++)
		if (g->members[i] == a->node)
			a->shut_out |= 1u << i;
	return !g || 2 * (uint32_t)__builtin_popcount(a->shut_out) > g->member_count;
}

static int after_refusal(struct attempt *a, bool often_enough)
{
	struct kv_client *c = a->c;
	uint64_t now = env_mono_ns(c->cfg.env);
	int err;

	if (!c->refused_ns)
		c->refused_ns = now;
	if (!a->refused_ns)
		a->refused_ns = c->refused_ns;
	c->leader[a->group] = 0;
	err = kv__pause(c, &a->backoff_ns, a->deadline_ns);
	if (err != ERR_INTERRUPTED && often_enough && (err || now - a->refused_ns >= REFUSED_NS))
		return ERR_ACCESS;
	return err;
}

/* After a transport error. 0: try again. */
static int after_transport_error(struct attempt *a, int err)
{
	switch (err) {
	case ERR_TIMEOUT:
	case ERR_CLOSED:
		*a->unknown = true;
		break;
	case ERR_ACCESS:
		return after_refusal(a, is_shut_out(a));
	case ERR_UNKNOWN_KEY:
	case ERR_UNTRUSTED:
	case ERR_UNREACHABLE:
	case ERR_REFUSED:
	case ERR_BUSY:
		break;
	case ERR_NOMEM: /* for the request, or for its answer: it is asked for again */
		*a->unknown = true;
		if (++a->nomem == NOMEM_TRIES)
			return err;
		break;
	case ERR_INTERRUPTED:
		*a->unknown = true;
		return err;
	default:
		return err;
	}
	a->c->stats.retries++;
	if (err == ERR_TIMEOUT)
		return after_timeout(a);
	if (err != ERR_BUSY && err != ERR_NOMEM)
		suspect(a, SUSPECT_NS);
	return kv__pause(a->c, &a->backoff_ns, a->deadline_ns);
}

/* The leader has let the call wait, and limits that wait. */
static int after_reservation(struct attempt *a)
{
	struct kv_client *c = a->c;

	c->reservation_waits++;
	c->leader[a->group] = a->node;
	if (!c->cfg.is_impatient)
		a->deadline_ns = u64_max(a->deadline_ns, kv__deadline(c));
	return env_mono_ns(c->cfg.env) >= a->deadline_ns ? ERR_TIMEOUT : 0;
}

/* After an envelope with an error. 0: try again; else final. A replica that stopped leading, or takes
 * part no more, gives up those who wait as well as those who come: the command may yet be executed. */
static int after_envelope_error(struct attempt *a, const struct kv_envelope *e)
{
	if (e->err == ERR_NOT_LEADER || e->err == ERR_AMNESIA)
		*a->unknown = true;
	switch (e->err) {
	case ERR_NOT_LEADER:
	case ERR_NO_GROUP:
		a->c->stats.retries++;
		a->named = e->leader;
		if (learn_leader(a->c, a->group, a->node, e->leader) && ++a->redirects % 4 != 0)
			return env_mono_ns(a->c->cfg.env) >= a->deadline_ns ? ERR_TIMEOUT : 0;
		break;
	case ERR_AMNESIA:
	case ERR_NOT_READY:
		a->c->stats.retries++;
		a->c->leader[a->group] = 0;
		break;
	case ERR_BUSY:
		a->pushes = false; /* the node may have lost a block, and could lose it again */
		if (slice_eq(e->body, slice_str(KV_RESERVED)))
			return after_reservation(a);
		trace_move(&a->span, place_of(a, TRACE_QUEUE));
		a->c->stats.retries++;
		break;
	case ERR_ACCESS:
		return after_refusal(a, ++a->refusals >= REFUSED_TRIES);
	case ERR_NOSPACE:
		a->pushes = false; /* or each retry would cross the whole chain */
		trace_move(&a->span, place_of(a, TRACE_QUEUE));
		if (slice_eq(e->body, slice_str(KV_OVER_QUOTA)))
			return ERR_QUOTA;
		return kv__space_pause(a->c, &a->full_ns, a->deadline_ns);
	case ERR_TIMEOUT: /* of a watch, by the leader */
		a->c->leader[a->group] = a->node;
		return e->err;
	default:
		return e->err;
	}
	return kv__pause(a->c, &a->backoff_ns, a->deadline_ns);
}

/* A call that may be answered late must not wait as long for a connection. */
static uint64_t patience_ns(const struct attempt *a, const char *address)
{
	return a->late && is_down(a->c, address) ? ATTEMPT_NS_MIN : a->timeout_ns;
}

static uint64_t on_overdue(struct net_wait *w);

/* A command without --timeout outwaits a slow link, too. */
static uint64_t hard_deadline(const struct attempt *a)
{
	return a->c->cfg.outwaits_claims && a->lost_ns ? UINT64_MAX : a->deadline_ns;
}

static void note_progress(struct attempt *a, uint64_t at_ns)
{
	if (at_ns && hard_deadline(a) == UINT64_MAX)
		a->deadline_ns = u64_max(a->deadline_ns, at_ns + a->c->cfg.timeout_ns);
}

static int transmit(struct attempt *a, const char *address, const struct kv_request *q,
		    struct buf *reply)
{
	struct kv_transport *t = a->c->cfg.transport;
	uint64_t until =
		u64_min(env_mono_ns(a->c->cfg.env) + patience_ns(a, address), a->deadline_ns);

	if (!t->call_waiting)
		return t->call(t, address, q->type, q->parts, q->part_count, until, reply);
	a->wait = (struct net_wait){.until_ns = until,
				    .quiet_ns = a->timeout_ns,
				    .deadline_ns = hard_deadline(a),
				    .overdue = a->lost_ns ? on_overdue : NULL};
	return t->call_waiting(t, address, q, &a->wait, reply);
}

static int call_node(struct attempt *a, uint8_t type, struct slice request, struct buf *reply)
{
	struct env *env = a->c->cfg.env;
	const char *known = node_address(a->c, a->node);
	char address[ADDRESS_SIZE_MAX]; /* the layout may be replaced meanwhile */
	struct buf head = BUF_INIT;
	struct slice parts[] = {{0}, request, a->rest[0], a->rest[1]};
	size_t len = request.len + a->rest[0].len + a->rest[1].len;
	struct kv_request q = {.type = type, .parts = parts, .part_count = 4, .urgent = a->urgent};
	const struct kv_push_plan plan = {a->group, kv__frame_blocks(a->c), a->ahead};
	uint64_t begin_ns = a->pushes ? env_mono_ns(env) : 0;
	int err;

	if (!known)
		return ERR_UNREACHABLE;
	snprintf(address, sizeof(address), "%s", known);
	/* kv_group_request, with the body's bytes behind the head instead of copied into it */
	kv_group_request_head(&head, a->group, a->leased.len + len);
	if (a->leased.len) {
		q.type = KV_LEASED;
		buf_add_slice(&head, a->leased);
	}
	parts[0] = buf_slice(&head);
	if (a->pushes) {
		q.push = &plan;
		a->ahead = NULL;
		kv__ahead_soon(a->c);
	}
	a->c->stats.calls++;
	err = buf_ok(&head) ? transmit(a, address, &q, reply) : ERR_NOMEM;
	buf_release(&head);
	if (!err && q.push && a->wait.pushed_bytes > 0)
		kv__note_pushed(a->c, a->wait.pushed_bytes, env_mono_ns(env) - begin_ns);
	if (!err) {
		a->c->heard_ns[a->node % NODES_MAX] = env_mono_ns(env);
		a->c->suspect_ns[a->node % NODES_MAX] = 0;
	}
	return err;
}

/* The answer of a node that a rescue has given up counts as lost. */
static int check_number(struct attempt *a, uint64_t version)
{
	a->c->node_number[a->node % NODES_MAX] = KV_CLUSTER_NUMBER(version);
	return kv__layout_meet(a->c, version) ? 0 : ERR_CLOSED;
}

/* ---- requests that are too costly to send twice (README.md, "Slow links") ---- */

static bool is_large(const struct attempt *a)
{
	return a->bytes >= KV_LARGE_CALL_BYTES && a->c->cfg.transport->call_waiting;
}

/* A probe is an empty read. Only a leader accepts it, but any node may point to a new layout. */
static bool proves_leader(struct slice answer)
{
	uint64_t stamp;
	uint32_t failed;
	int status;

	return tsm_reply_head(answer, &status, &stamp, &failed) != 0 || status != ERR_WRONG_SHARD;
}

static void probe_main(void *attempt)
{
	struct attempt *a = attempt;
	struct buf reply = BUF_INIT;
	struct kv_envelope e;

	if (call_node(a, KV_READ, (struct slice){0}, &reply) == 0 &&
	    kv_envelope_decode(buf_slice(&reply), &e) == 0 && e.err != ERR_ACCESS &&
	    check_number(a, e.map_version) == 0) {
		if (e.map_version > a->c->layout.version)
			kv__layout_fetch_soon(a->c, a->node);
		if (e.err == 0 && proves_leader(e.body))
			a->c->leader[a->group] = a->node;
		else if (e.err == ERR_NOT_LEADER && e.leader)
			(void)learn_leader(a->c, a->group, a->node, e.leader);
	}
	buf_release(&reply);
	mem_free(a);
}

/* Asks the next member but a->node who leads. Does not block. */
static void probe_soon(const struct attempt *a, uint64_t now_ns, uint64_t pause_ns)
{
	struct kv_client *c = a->c;
	const struct kv_layout_group *g = kv_layout_group(&c->layout, a->group);
	struct attempt *p;

	if (!g || g->member_count < 2 || c->closing || now_ns < c->probe_ns[a->group])
		return;
	c->probe_ns[a->group] = now_ns + pause_ns;
	p = mem_must_alloc(sizeof(*p));
	*p = (struct attempt){.c = c,
			      .group = a->group,
			      .node = a->node,
			      .urgent = true,
			      .timeout_ns = LATE_NS,
			      .deadline_ns = now_ns + LATE_NS};
	for (uint32_t i = 0; p->node == a->node && i < g->member_count; i++)
		p->node = g->members[c->round[a->group]++ % g->member_count];
	if (kv__background_start(c, probe_main, p) != 0)
		mem_free(p);
}

/* A node executes each copy of a read, and nobody waits for the earlier ones. If copies kept their
 * timeout, a longer queue would answer no read at all, and many clients would keep it that long. */
static bool meets_overload(const struct attempt *a)
{
	const struct kv_layout_group *g = kv_layout_group(&a->c->layout, a->group);

	return a->is_read && a->timeout_ns == a->timeout_max_ns &&
	       (a->c->leader[a->group] == a->node || a->named == a->node ||
		(g && g->member_count == 1));
}

/* A second copy would only queue behind the first. The attempt goes on until another node leads. */
static uint64_t on_overdue(struct net_wait *w)
{
	struct attempt *a = container_of(w, struct attempt, wait);
	uint64_t now = env_mono_ns(a->c->cfg.env);
	uint64_t late_ns = now - u64_min(now, u64_max(w->until_ns, w->moved_ns));
	uint32_t leader = a->c->leader[a->group];

	note_progress(a, w->moved_ns);
	if ((leader && leader != a->node) || now >= a->deadline_ns ||
	    (!is_large(a) && !w->moved_ns && !kv__is_congested(a->c->cfg.transport) &&
	     !meets_overload(a)))
		return 0;
	if (late_ns >= a->lost_ns) {
		a->was_lost = true;
		a->pushes = false; /* the leader recognises the blocks of a plain copy */
		a->lost_ns = u64_min(2 * a->lost_ns, LOST_NS_MAX);
		return 0;
	}
	probe_soon(a, now, late_ns < LATE_NS ? OVERDUE_NS : ATTEMPT_NS_MIN);
	return OVERDUE_NS;
}

static int find_leader(struct attempt *a)
{
	const struct kv_call call = {.group = a->group, .type = KV_READ, .urgent = true};
	struct buf reply = BUF_INIT;
	struct slice body;
	int err = kv__call(a->c, &call, a->deadline_ns, &(bool){false}, &reply, &body);

	if (!err && !proves_leader(body))
		a->c->leader[a->group] = 0;
	buf_release(&reply);
	return err;
}

/* After 0 the attempt is in the window, and a large request has a leader to go to. */
static int await_turn(struct attempt *a, size_t request_bytes)
{
	struct kv_client *c = a->c;
	int err = 0;

	if (a->was_lost) { /* in line, it might miss its reply, and be replicated again */
		if (!c->leader[a->group]) /* the probes have found no other */
			c->leader[a->group] = a->node;
		a->was_lost = false;
		c->window.flying += a->bytes;
		return 0;
	}
	while (!err) {
		err = kv__window_enter(&c->window, c->cfg.env, c->cfg.transport, a->bytes,
				       hard_deadline(a));
		if (a->tries == 0 && kv__is_congested(c->cfg.transport))
			note_progress(a, env_mono_ns(c->cfg.env));
		if (err || c->leader[a->group] || request_bytes < KV_LARGE_CALL_BYTES)
			break;
		kv__window_leave(&c->window, c->cfg.env, a->bytes, false);
		err = find_leader(a);
	}
	return err;
}

/* ---- retries ---- */

static int try_nodes(struct attempt *a, uint8_t type, struct slice request, struct buf *reply,
		     struct slice *body)
{
	bool was_listed = kv_layout_group(&a->c->layout, a->group);
	struct kv_envelope e;
	int err;

	for (;;) {
		if (was_listed && !kv_layout_group(&a->c->layout, a->group))
			return ERR_SESSION; /* only the dead of a rescue knew the group */
		err = is_large(a) ? await_turn(a, request.len + a->rest[0].len + a->rest[1].len) : 0;
		if (err)
			return err;
		a->node = pick_node(a->c, a->group);
		trace_move(&a->span, place_of(a, TRACE_NETWORK));
		err = call_node(a, type, request, reply);
		if (!err && kv_envelope_decode(buf_slice(reply), &e) != 0)
			err = ERR_PROTO;
		if (is_large(a))
			kv__window_leave(&a->c->window, a->c->cfg.env, a->bytes, !err && !e.err);
		if (err == ERR_PROTO)
			return err;
		if (!err && e.err != ERR_ACCESS) /* a refusal tells no version */
			err = check_number(a, e.map_version);
		if (!err && e.map_version > a->c->layout.version)
			kv__layout_fetch_soon(a->c, a->node);
		else if (++a->tries > FRUITLESS_TRIES && (err || e.err == ERR_NO_GROUP ||
							  e.err == ERR_NOT_LEADER ||
							  e.err == ERR_AMNESIA))
			kv__layout_fetch_soon(a->c, 0);
		if (err) {
			err = after_transport_error(a, err);
		} else if (e.err == 0) {
			a->c->leader[a->group] = a->node;
			a->c->refused_ns = 0;
			if (e.leader == KV_FEED_SUBSCRIBED)
				a->c->subscribed_ns = env_mono_ns(a->c->cfg.env);
			*body = e.body;
			return 0;
		} else {
			err = after_envelope_error(a, &e);
		}
		if (err)
			return err;
	}
}

static int attempts(struct attempt *a, uint8_t type, struct slice request, struct buf *reply,
		    struct slice *body)
{
	int err;

	if (a->group >= GROUPS_MAX)
		return ERR_NO_GROUP;
	a->node = a->c->leader[a->group];
	trace_enter(&a->span, place_of(a, TRACE_NETWORK));
	err = try_nodes(a, type, request, reply, body);
	trace_leave(&a->span);
	return err;
}

static bool is_worth_pushing(const struct kv_call *call)
{
	struct slice parts[] = {call->request, call->rest[0], call->rest[1]};

	return call->type == KV_EXEC &&
	       parts[0].len + parts[1].len + parts[2].len >= KV_PUSH_BYTES_MIN &&
	       (kv_next_block(&parts[0]) || kv_next_block(&parts[1]) || kv_next_block(&parts[2]));
}

int kv__call(struct kv_client *c, const struct kv_call *call, uint64_t deadline_ns, bool *unknown,
	     struct buf *reply, struct slice *body)
{
	struct attempt a = {.c = c,
			    .group = call->group,
			    .timeout_ns = ATTEMPT_NS_MIN,
			    .timeout_max_ns = ATTEMPT_NS_MAX,
			    .backoff_ns = BACKOFF_NS_MIN,
			    .deadline_ns = deadline_ns,
			    .unknown = unknown,
			    .is_read = call->type == KV_READ,
			    .pushes = is_worth_pushing(call),
			    .ahead = call->ahead,
			    .leased = call->leased,
			    .rest = {call->rest[0], call->rest[1]}};

	a.bytes = call->request.len + call->rest[0].len + call->rest[1].len + call->reply_bytes;
	a.lost_ns = LATE_NS + a.bytes * LOST_NS_PER_BYTE;
	/* Meta has the sessions. Leases belong to a connection. */
	a.urgent = call->urgent || (call->group == 0 && !call->leased.len && !is_large(&a));
	return attempts(&a, call->type, call->request, reply, body);
}

int kv__call_group(struct kv_client *c, uint32_t group, uint8_t type, struct slice request,
		   uint64_t deadline_ns, bool *unknown, struct buf *reply, struct slice *body)
{
	struct kv_call call = {.group = group, .type = type, .request = request};

	return kv__call(c, &call, deadline_ns, unknown, reply, body);
}

int kv__call_node(struct kv_client *c, const struct kv_call *call, uint32_t node, uint64_t deadline_ns,
		  struct buf *reply, struct slice *body)
{
	struct attempt a = {.c = c,
			    .group = call->group,
			    .node = node,
			    .late = call->answer_ns > 0,
			    .timeout_ns = ATTEMPT_NS_MIN + call->answer_ns,
			    .deadline_ns = deadline_ns};
	struct kv_envelope e;
	int err = call_node(&a, call->type, call->request, reply);

	if (!err)
		err = kv_envelope_decode(buf_slice(reply), &e);
	if (err)
		return err;
	*body = e.body;
	return e.err ? e.err : check_number(&a, e.map_version);
}

void kv__call_once(struct kv_client *c, const struct kv_call *call, uint32_t node, uint64_t timeout_ns)
{
	struct attempt a = {.c = c,
			    .group = call->group,
			    .node = node,
			    .timeout_ns = timeout_ns,
			    .deadline_ns = UINT64_MAX};
	struct buf reply = BUF_INIT;

	(void)call_node(&a, call->type, call->request, &reply);
	buf_release(&reply);
}

int kv__call_group_late(struct kv_client *c, uint32_t group, uint8_t type, struct slice request,
			uint64_t answer_ns, uint64_t deadline_ns, struct buf *reply,
			struct slice *body)
{
	bool unknown = false;
	struct attempt a = {.c = c,
			    .group = group,
			    .late = true,
			    .urgent = type == KV_READ, /* a poll of claims */
			    .timeout_ns = answer_ns + LATE_NS,
			    .timeout_max_ns = answer_ns + LATE_NS,
			    .backoff_ns = BACKOFF_NS_MIN,
			    .deadline_ns = deadline_ns,
			    .unknown = &unknown};

	return attempts(&a, type, request, reply, body);
}

int kv_client_admin(struct kv_transport *t, struct env *env, const char *address, uint8_t type,
		    struct slice body, uint64_t timeout_ns, struct buf *reply)
{
	const struct kv_question q = {t, type, .body = body};
	struct kv_answer a = {0};
	int err = kv_ask(&q, address, env_mono_ns(env) + timeout_ns, &a);

	if (!err)
		err = buf_set(reply, a.e.body);
	kv_answer_release(&a);
	return err;
}

int kv_client_digest(struct kv_client *c, uint32_t turn, struct slice digest, uint64_t timeout_ns)
{
	struct kv_layout_node n = c->layout.nodes[turn % c->layout.node_count];
	struct buf reply = BUF_INIT;
	int err = kv_client_admin(c->cfg.transport, c->cfg.env, n.address, KV_DIGEST, digest, timeout_ns,
				  &reply);

	buf_release(&reply);
	return err;
}

int kv_client_vitals(struct kv_client *c, uint32_t turn, uint64_t timeout_ns, struct buf *reply)
{
	struct kv_layout_node n = c->layout.nodes[turn % c->layout.node_count];

	return kv_client_admin(c->cfg.transport, c->cfg.env, n.address, KV_VITALS, slice_str(""),
			       timeout_ns, reply);
}
