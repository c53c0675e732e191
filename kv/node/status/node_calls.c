/* A quick call costs an entry in a table. While calls last longer, the node looks at each tick where
 * they wait, and tells their callers. */
#include "kv/node/status/node_calls.h"

#include "base/err.h"
#include "base/mem.h"
#include "kv/node/node_throughput.h"

#define CALLS_MAX  16384u /* further ones go unseen */
#define SPARE_MAX  256u
#define BUCKETS	   1024u
#define UNSENT_MAX (256u * 1024u) /* then a caller gets no KV_WAITED: answers need the room */
#define SURE_LOOKS 4u /* in a row: a heartbeat has been answered meanwhile */

enum call_kind { CALL_READ, CALL_WRITE, CALL_ADMIN, CALL_PREPARE, CALL_ACCEPT };

static const char *const kind_names[] = {"read", "write", "admin", "prepare", "accept"};

struct call_key { /* of a transaction; else `client` is ~kind, and `sequence` the call's id */
	uint64_t client, sequence;
	uint32_t group;
};

struct node_call { /* a request and its retries */
	LIST_ENTRY(node_call) of_bucket, of_group;
	struct call_key key;
	enum call_kind kind;
	struct kv_caller caller; /* the latest */
	uint32_t callers;
	size_t written_bytes;
	struct kv_waiter seen;	/* at the last look */
	uint64_t slot, slot_ns; /* the entry that it waits for, and since when */
	uint32_t looks, misses; /* in a row: that saw this slot; that did not see the call */
	struct trace trace;
};
LIST_HEAD(call_list, node_call);

struct node_calls {
	struct call_list buckets[BUCKETS], spare;
	uint64_t factors[3]; /* random: callers choose the keys, and must not choose the bucket */
	uint32_t count, spare_count;
	struct kv_throughput throughput;
	struct group_calls {
		struct call_list list;
		struct kv_group_load load;
		bool looking; /* a KV_JOB_WAITS is under way */
	} groups[GROUPS_MAX];
};

/* ---- the table ---- */

static struct call_list *bucket_of(struct kv_node *n, const struct call_key *k)
{
	const uint64_t *f = n->calls->factors;
	uint64_t hash = k->client * f[0] + k->sequence * f[1] + k->group * f[2];

	return &n->calls->buckets[hash / (UINT64_MAX / BUCKETS + 1)];
}

static struct node_call *find(struct kv_node *n, const struct call_key *k)
{
	struct node_call *c;

	LIST_FOREACH(c, bucket_of(n, k), of_bucket)
		if (c->key.sequence == k->sequence && c->key.client == k->client &&
		    c->key.group == k->group)
			break;
	return c;
}

static struct node_call *add(struct kv_node *n, const struct call_key *k, enum call_kind kind,
			     uint64_t id)
{
	struct node_call *c = LIST_FIRST(&n->calls->spare);

	if (c) {
		LIST_REMOVE(c, of_bucket);
		n->calls->spare_count--;
	} else if (n->calls->count == CALLS_MAX || !(c = mem_try_alloc(sizeof(*c)))) {
		return NULL;
	}
	memset(c, 0, offsetof(struct node_call, trace));
	c->key = *k;
	c->kind = kind;
	n->calls->count++;
	n->calls->groups[k->group].load.running += kind != CALL_ACCEPT;
	LIST_INSERT_HEAD(bucket_of(n, k), c, of_bucket);
	LIST_INSERT_HEAD(&n->calls->groups[k->group].list, c, of_group);
	trace_begin(&c->trace, n->cfg.tracer, id ? id : tracer_new_id(n->cfg.tracer), kind_names[kind]);
	c->trace.group = TRACE_GROUP(k->group);
	return c;
}

static void finish(struct kv_node *n, struct node_call *c, bool counts)
{
	struct kv_group_load *load = &n->calls->groups[c->key.group].load;
	uint64_t ns = trace_end(&c->trace);

	if (counts) {
		load->reads += c->kind == CALL_READ;
		load->writes += c->kind != CALL_READ;
		load->ns += ns;
		n->calls->throughput.written_bytes += c->written_bytes;
		metric_observe(c->kind == CALL_READ ? &n->counts.read_times : &n->counts.write_times,
			       ns);
	}
	load->running -= c->kind != CALL_ACCEPT;
	n->calls->count--;
	LIST_REMOVE(c, of_bucket);
	LIST_REMOVE(c, of_group);
	if (n->calls->spare_count == SPARE_MAX) {
		mem_free(c);
		return;
	}
	n->calls->spare_count++;
	LIST_INSERT_HEAD(&n->calls->spare, c, of_bucket);
}

/* ---- frames ---- */

uint64_t kv__frame_trace(const struct net_frame *f)
{
	return f->flags & NET_FLAG_TRACED ? f->id >> TRACE_FRAME_BITS : 0;
}

int kv__send_traced(struct kv_node *n, uint32_t to, uint8_t type, uint64_t trace,
		    const struct slice *parts, unsigned count)
{
	const struct node_peer *p = kv__peer(n, to);
	struct net_conn *c = p && p->up ? net_peer_conn(p->net) : NULL;

	if (!c)
		return ERR_UNREACHABLE;
	return net_send(c, type, trace ? NET_FLAG_TRACED : 0, trace << TRACE_FRAME_BITS, parts, count);
}

static void tell_caller(struct kv_node *n, const struct kv_caller *to, struct trace_wait w)
{
	struct node_conn *conn = to->trace ? kv__conn_of(n, to) : NULL;
	struct buf b = BUF_INIT;

	if (!conn || net_conn_unsent(conn->net) > UNSENT_MAX || !kv__gate_has_room(n, conn))
		return;
	trace_wait_encode(&b, &w);
	if (buf_ok(&b))
		(void)net_send(conn->net, KV_WAITED, NET_FLAG_TRACED, to->call,
			       &(struct slice){b.data, b.len}, 1);
	buf_release(&b);
}

static void tell_writers(struct kv_node *n, const struct node_call *c, uint64_t now_ns)
{
	struct buf b = BUF_INIT;

	enc_u64(&b, c->key.group);
	enc_u64(&b, c->slot);
	enc_u64(&b, now_ns - c->slot_ns);
	for (uint32_t i = 0; buf_ok(&b) && i < c->seen.writer_count; i++)
		(void)kv__send_traced(n, c->seen.writers[i], KV_NODE_HELD_UP, c->trace.id,
				      &(struct slice){b.data, b.len}, 1);
	buf_release(&b);
}

/* ---- requests of clients ---- */

static bool kind_of(uint8_t type, struct slice *body, enum call_kind *kind)
{
	struct kv_leased q;

	if (type == KV_LEASED && kv_leased_decode(*body, &q, body) == 0)
		type = q.op == KV_LEASED_READ ? KV_READ : q.op == KV_LEASED_EXEC ? KV_EXEC : type;
	*kind = type == KV_READ ? CALL_READ : type == KV_EXEC ? CALL_WRITE : CALL_ADMIN;
	if (type == KV_READ && tsm_read_is_claims(*body)) /* a poll is slow on purpose */
		return false;
	return type == KV_READ || type == KV_EXEC || type == KV_ADMIN;
}

void kv__call_begin(struct node_group *g, struct kv_caller *c, struct slice body)
{
	struct kv_node *n = g->node;
	struct node_call *call;
	enum call_kind kind;
	struct call_key key;
	uint64_t id;

	if (!n->calls || !kind_of(c->type, &body, &kind))
		return;
	id = c->trace ? c->trace : tracer_new_id(n->cfg.tracer);
	key = (struct call_key){~(uint64_t)kind, id, g->id};
	if (kind == CALL_WRITE && !tsm_command_id(body, &key.client, &key.sequence))
		return;
	call = find(n, &key);
	if (!call)
		call = add(n, &key, kind, id);
	if (!call || call->kind != kind)
		return;
	c->running = call;
	call->caller = *c;
	call->callers++;
	if (kind == CALL_WRITE)
		call->written_bytes = body.len;
}

static void tell_if_leaderless(struct kv_node *n, const struct kv_caller *c, uint64_t now_ns)
{
	uint32_t group = c->running->key.group;
	struct trace_wait w = {.place = {TRACE_NO_LEADER, .group = TRACE_GROUP(group)}};
	struct paxos_status s;

	kv_replica_status(n->list[group]->replica, now_ns, &s);
	if (s.leader || !s.member)
		return;
	if (!kv_status_has_majority(&s, NS_PER_S))
		w.place = (struct trace_place){TRACE_NO_MAJORITY, n->cfg.id, .group = w.place.group};
	tell_caller(n, c, w);
}

void kv__call_end(struct kv_node *n, const struct kv_caller *c, int err, size_t answer_bytes)
{
	struct node_call *call = c->running;

	if (!call)
		return;
	if (c->trace && c->call == call->caller.call && !n->closed) {
		uint64_t now = env_mono_ns(n->env);

		if (now - call->trace.begin_ns >= TRACE_QUICK_NS)
			tell_caller(n, c, trace_charge(&call->trace, now));
		if (err == ERR_NOT_LEADER)
			tell_if_leaderless(n, c, now);
	}
	if (!err && call->kind == CALL_READ)
		n->calls->throughput.read_bytes += answer_bytes;
	if (--call->callers == 0)
		finish(n, call, err == 0);
}

/* ---- participants: from PREPARE to VOTE ---- */

void kv__call_txn_out(struct kv_node *n, struct kv_txn_frame *f)
{
	struct call_key key = {.group = f->from_group};
	enum tsm_step step =
		n->calls ? tsm_message_id(f->bytes, &key.client, &key.sequence) : TSM_STEP_OTHER;
	struct node_call *c = step != TSM_STEP_OTHER ? find(n, &key) : NULL;

	if (!c)
		return;
	f->trace = c->trace.id;
	if (step == TSM_STEP_VOTE && c->kind == CALL_PREPARE)
		finish(n, c, true);
}

void kv__call_txn_in(struct kv_node *n, const struct kv_txn_frame *f)
{
	struct call_key key = {.group = f->to_group};
	enum tsm_step step =
		n->calls ? tsm_message_id(f->bytes, &key.client, &key.sequence) : TSM_STEP_OTHER;
	struct node_call *c;

	if (step == TSM_STEP_PREPARE && !find(n, &key))
		(void)add(n, &key, CALL_PREPARE, f->trace);
	else if (step == TSM_STEP_DECISION && (c = find(n, &key)) != NULL && c->kind == CALL_PREPARE)
		finish(n, c, false);
}

/* ---- followers: from the leader's word until the entry is on disk ---- */

static bool is_writing(struct kv_node *n, uint32_t group, uint64_t slot, uint64_t now_ns)
{
	struct paxos_status s;

	if (!n->groups[group] || kv_replica_refused(n->groups[group]->replica, NULL))
		return false;
	kv_replica_status(n->groups[group]->replica, now_ns, &s);
	for (uint32_t i = 0; i < s.member_count; i++)
		if (s.members[i].node == n->cfg.id)
			return s.members[i].accepted < slot && slot <= s.last && wal_busy(n->wal);
	return false;
}

void kv__call_held_up(struct kv_node *n, const struct net_frame *f)
{
	struct call_key key = {.client = ~(uint64_t)CALL_ACCEPT, .sequence = kv__frame_trace(f)};
	uint64_t now = env_mono_ns(n->env), slot, waited_ns;
	struct node_call *c;
	struct dec d;

	dec_init(&d, f->body);
	key.group = (uint32_t)dec_u64_max(&d, GROUPS_MAX - 1);
	slot = dec_u64(&d);
	waited_ns = dec_u64_max(&d, now);
	if (!n->calls || d.err || !is_writing(n, key.group, slot, now))
		return;
	c = find(n, &key);
	if (!c && (c = add(n, &key, CALL_ACCEPT, key.sequence)) != NULL) {
		c->trace.begin_ns = c->trace.charged_ns = now - waited_ns;
		c->trace.place = (struct trace_place){TRACE_DISK, n->cfg.id, .group = c->trace.group};
	}
	if (c)
		c->slot = slot;
}

/* ---- looking where they wait ---- */

static void see(void *ctx, const struct kv_waiter *w)
{
	struct node_group *g = ctx;
	struct call_key key = {w->client, w->sequence, g->id};
	struct node_call *c = w->caller ? w->caller->running : find(g->node, &key);

	if (c)
		c->seen = *w;
}

static void charge(struct kv_node *n, struct node_call *c, uint64_t now_ns)
{
	if (c->slot != c->seen.slot)
		c->looks = 0;
	if (c->looks++ == 0 || (c->looks >= SURE_LOOKS && c->seen.unreached))
		c->slot_ns = c->trace.charged_ns;
	c->slot = c->seen.slot;
	c->trace.place = c->seen.place;
	if (c->seen.unreached && c->looks >= SURE_LOOKS) {
		c->trace.place.where = TRACE_NETWORK;
		c->trace.place.node = c->seen.unreached;
	}
	if (c->seen.writer_count && c->looks % SURE_LOOKS == 0)
		tell_writers(n, c, now_ns);
	tell_caller(n, &c->caller, trace_charge(&c->trace, now_ns));
	/* A PREPARE that comes late, or that a former leader took, gets no vote. */
	c->misses = c->seen.place.where == TRACE_NODE ? c->misses + 1 : 0;
	if (c->kind == CALL_PREPARE && c->misses == SURE_LOOKS)
		finish(n, c, false);
}

/* A call that the replica does not name waits at @otherwise. */
static void look(struct node_group *g, struct slice waits, struct trace_place otherwise)
{
	struct kv_node *n = g->node;
	struct call_list *list = &n->calls->groups[g->id].list;
	uint64_t now = env_mono_ns(n->env);
	struct node_call *c, *next;

	LIST_FOREACH(c, list, of_group)
		c->seen = (struct kv_waiter){.place = otherwise};
	kv_replica_waiters(g->replica, waits, now, see, g);
	LIST_FOREACH_SAFE(c, list, of_group, next)
		if (c->kind != CALL_ACCEPT && now - c->trace.begin_ns >= TRACE_QUICK_NS)
			charge(n, c, now);
}

static void on_waits(struct kv_job *job)
{
	struct node_group *g = job->ctx;

	g->node->calls->groups[g->id].looking = false;
	if (!g->node->closed)
		look(g, buf_slice(&job->out), g->node->cfg.tracer->self);
}

static void sample_group(struct node_group *g, uint64_t now_ns)
{
	struct kv_node *n = g->node;
	struct group_calls *calls = &n->calls->groups[g->id];
	struct node_call *c, *next;
	struct kv_job *job;
	bool lasts = false;

	LIST_FOREACH_SAFE(c, &calls->list, of_group, next) {
		if (c->kind != CALL_ACCEPT)
			lasts |= now_ns - c->trace.begin_ns >= TRACE_QUICK_NS;
		else if (!is_writing(n, g->id, c->slot, now_ns))
			finish(n, c, false);
	}
	if (lasts && calls->looking) /* the apply thread has not come to it for a whole tick */
		look(g, (struct slice){0},
		     (struct trace_place){TRACE_QUEUE, n->cfg.id, .group = TRACE_GROUP(g->id)});
	if (!lasts || calls->looking)
		return;
	calls->looking = true;
	job = kv_job_new(KV_JOB_WAITS, g->apply);
	job->owner = g->replica;
	job->done = on_waits;
	job->ctx = g;
	kv__node_schedule(n, job);
}

static void sample(void *ctx)
{
	struct kv_node *n = ctx;
	uint64_t now = env_mono_ns(n->env);

	for (uint32_t i = 0; !n->closed && i < n->group_count; i++)
		sample_group(n->list[i], now);
}

/* ---- the whole ---- */

bool kv_node_group_load(const struct kv_node *n, uint32_t group, struct kv_group_load *out)
{
	if (!n->calls || n->closed || group >= n->group_count)
		return false;
	*out = n->calls->groups[group].load;
	out->leads = kv_replica_serving(n->list[group]->replica);
	return true;
}

struct kv_throughput kv_node_throughput(const struct kv_node *n)
{
	return n->calls ? n->calls->throughput : (struct kv_throughput){0};
}

void kv__calls_new(struct kv_node *n)
{
	if (!n->cfg.tracer)
		return;
	n->calls = mem_must_alloc(sizeof(*n->calls));
	for (unsigned i = 0; i < 3; i++)
		n->calls->factors[i] = env_random(n->env) | 1;
	n->cfg.tracer->sample = sample;
	n->cfg.tracer->sample_ctx = n;
}

void kv__calls_free(struct kv_node *n)
{
	struct node_call *c, *next;

	if (!n->calls)
		return;
	n->cfg.tracer->sample = NULL;
	for (uint32_t i = 0; i < GROUPS_MAX; i++)
		LIST_FOREACH_SAFE(c, &n->calls->groups[i].list, of_group, next)
			finish(n, c, false);
	LIST_FOREACH_SAFE(c, &n->calls->spare, of_bucket, next)
		mem_free(c);
	mem_free(n->calls);
}
