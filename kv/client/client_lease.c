/* The client's side of leases (leases.md). Only news from a leader adds to what the client
 * knows, or prolongs a lease. It is taken in as it arrives, outside of fibers, and so in the
 * leader's order. */
#include "base/err.h"
#include "base/mem.h"
#include "kv/client/client_internal.h"
#include "kv/waiver.h"

#define RENEW_BEFORE_NS (KV_LEASE_NS / 4) /* a use so shortly before the end renews the lease */
#define RENEW_EARLY_NS	(15 * NS_PER_MS)  /* between renewals for kv_client_leased_value */

struct kv_lease { /* with one group */
	struct kv_tenure tenure;
	uint64_t seen, until_ns;
	uint64_t renewed_ns; /* the until_ns for which a renewal was sent */
	uint64_t early_ns;   /* no early renewal before */
	uint32_t node;	     /* that sent the news */
	bool ack_due;	     /* an acknowledgement has its fiber, and has not left yet */
	bool left;	     /* the client has given this tenure back */
};

static void encode(struct kv_client *c, uint32_t group, enum kv_leased_op op, struct slice wishes,
		   struct buf *out)
{
	struct kv_leased q = {.op = op,
			      .tenure = c->leases[group].tenure,
			      .seen = c->leases[group].seen,
			      .sent_ns = env_mono_ns(c->cfg.env),
			      .client = c->id,
			      .wishes = wishes};

	kv_leased_encode(out, &q);
	if (!buf_ok(out))
		buf_release(out);
}

/* ---- small calls that nobody waits for; a lost one only costs time ---- */

struct errand {
	struct kv_client *client;
	uint32_t group;
	enum kv_leased_op op;
};

static void errand_main(void *arg)
{
	struct errand *e = arg;
	struct kv_client *c = e->client;
	struct kv_call call = {.group = e->group, .type = KV_LEASED};
	struct buf head = BUF_INIT;

	if (e->op == KV_LEASED_ACK)
		c->leases[e->group].ack_due = false;
	encode(c, e->group, e->op, (struct slice){0}, &head);
	call.request = buf_slice(&head);
	if (e->op != KV_LEASED_LEAVE || c->leases[e->group].left) /* else it has a new tenure */
		kv__call_once(c, &call, c->leases[e->group].node, KV_LEASE_NS);
	buf_release(&head);
	mem_free(e);
}

static void errand(struct kv_client *c, uint32_t group, enum kv_leased_op op)
{
	struct errand *e = mem_must_alloc(sizeof(*e));

	*e = (struct errand){.client = c, .group = group, .op = op};
	if (kv__background_start(c, errand_main, e) != 0)
		mem_free(e);
	else if (op == KV_LEASED_ACK)
		c->leases[group].ack_due = true;
}

/* ---- news ---- */

static void forget_group(struct kv_client *c, uint32_t group)
{
	known_learn(&c->known, group, &(struct kv_fact){.kind = KV_FACT_FORGET_ALL});
}

static void learn(struct kv_client *c, const struct kv_news *n)
{
	struct kv_fact f;
	struct dec d;

	dec_init(&d, n->facts);
	while (kv_fact_next(&d, &f))
		known_learn(&c->known, n->group, &f);
	if (d.err)
		forget_group(c, n->group);
	known_trim(&c->known, c->cfg.lease_bytes);
}

static void on_frame(void *ctx, uint8_t type, struct slice body)
{
	struct kv_client *c = ctx;
	struct kv_lease *l;
	struct kv_news n;
	int order;

	if (!c || type != KV_NEWS || kv_news_decode(body, &n) != 0 ||
	    c->node_number[n.node % NODES_MAX] != c->number)
		return;
	l = &c->leases[n.group];
	order = kv_tenure_cmp(n.tenure, l->tenure);
	if (order < 0 || (order == 0 && n.number <= l->seen))
		return;
	if (order == 0 && l->left) { /* the leader may not have heard that */
		errand(c, n.group, KV_LEASED_LEAVE);
		return;
	}
	l->left = false;
	if (order > 0 || n.number != l->seen + 1) /* it may have missed a recall */
		forget_group(c, n.group);
	learn(c, &n);
	l->tenure = n.tenure;
	l->node = n.node;
	l->seen = n.number;
	l->until_ns = n.until_ns;
	c->stats.lease_recalls += n.awaited;
	if (n.awaited && c->cfg.recalled)
		c->cfg.recalled(c->cfg.recalled_ctx);
	if (n.awaited && !l->ack_due)
		errand(c, n.group, KV_LEASED_ACK);
}

/* ---- reading from memory ---- */

struct moment { /* all groups are read at one time, without a wait in between */
	struct txn_view view;
	struct kv_client *client;
	uint64_t now_ns;
};

static bool holds(const struct moment *t, uint32_t group)
{
	struct kv_lease *l = &t->client->leases[group];

	if (t->now_ns >= l->until_ns)
		return false;
	if (l->until_ns - t->now_ns < RENEW_BEFORE_NS && l->renewed_ns != l->until_ns) {
		l->renewed_ns = l->until_ns;
		errand(t->client, group, KV_LEASED_RENEW);
	}
	return true;
}

static bool view_get(struct txn_view *v, struct slice key, struct slice referrer,
		     struct txn_value *out)
{
	struct moment *t = container_of(v, struct moment, view);
	struct kv_client *c = t->client;
	uint32_t group = kv_layout_group_of(&c->layout, key);

	if (referrer.len &&
	    (kv_layout_group_of(&c->layout, referrer) != group || kv__claim_of(c, key))) {
		*out = (struct txn_value){.status = ERR_ELSEWHERE};
		return true;
	}
	return known_get(&c->known, group, key, out) && holds(t, group);
}

static bool view_scan(struct txn_view *v, struct slice from, struct slice to, txn_view_fn *fn,
		      void *ctx)
{
	struct moment *t = container_of(v, struct moment, view);
	uint32_t group = kv_layout_group_of(&t->client->layout, from);

	return known_scan(&t->client->known, group, from, to, fn, ctx) && holds(t, group);
}

bool kv__lease_answer(struct kv_client *c, const struct txn_mini *m, struct txn_result *r)
{
	struct moment t = {.view = {.get = view_get, .scan = view_scan}, .client = c};

	if (!c->leasing)
		return false;
	t.now_ns = env_mono_ns(c->cfg.env);
	if (!txn_view_read(&t.view, m, r) || kv__lacks_versions(m, r))
		return false;
	c->stats.lease_hits++;
	return true;
}

bool kv_client_is_leased(struct kv_client *c, struct slice key)
{
	struct moment t = {.client = c, .now_ns = env_mono_ns(c->cfg.env)};
	struct txn_value value;

	return c->leasing && view_get(&t.view, key, (struct slice){0}, &value);
}

/* It renews before the lease gets too short. That may take several tries, because the leader's own
 * lease grows only with its heartbeats. */
bool kv_client_leased_value(struct kv_client *c, struct slice key, uint64_t span_ns,
			    struct slice *value)
{
	struct moment t = {.client = c, .now_ns = env_mono_ns(c->cfg.env)};
	uint32_t group = kv_layout_group_of(&c->layout, key);
	struct kv_lease *l;
	struct txn_value v;

	if (!c->leasing || !view_get(&t.view, key, (struct slice){0}, &v) || v.status)
		return false;
	l = &c->leases[group];
	if (l->until_ns < t.now_ns + span_ns + RENEW_EARLY_NS && t.now_ns >= l->early_ns) {
		l->early_ns = t.now_ns + RENEW_EARLY_NS;
		errand(c, group, KV_LEASED_RENEW);
	}
	if (l->until_ns < t.now_ns + span_ns)
		return false;
	*value = v.value;
	return true;
}

/* ---- calls ---- */

void kv__lease_for_read(struct kv_client *c, uint32_t group, const struct txn_mini *m,
			struct kv_leased_read *read)
{
	struct buf wishes = BUF_INIT;

	if (!c->leasing)
		return;
	if (kv__wishes(c, group, m, read, &wishes) && buf_ok(&wishes))
		encode(c, group, KV_LEASED_READ, buf_slice(&wishes), &read->head);
	buf_release(&wishes);
}

/* A participant waits for no holder whose lease has ended, so that needs no waiver. */
static void waive(struct kv_client *c, const struct txn_part *p, struct buf *waivers)
{
	const struct kv_lease *l = &c->leases[p->group];

	if (p->writes && l->until_ns > env_mono_ns(c->cfg.env))
		kv_waiver_encode(waivers, &(struct kv_waiver){p->group, l->tenure, l->seen});
}

/* The head says after which news the client forgot: the leaders need not recall what they told
 * before. */
void kv__lease_for_write(struct kv_client *c, const struct txn_part *parts, uint32_t part_count,
			 const struct txn_mini *m, struct buf *head)
{
	struct buf waivers = BUF_INIT;
	bool any = false;

	for (uint32_t i = 0; c->leasing && i < m->mut_count; i++) {
		struct kv_fact f = kv_fact_of_write(m->muts[i].key, m->muts[i].to);

		if (f.kind == KV_FACT_NONE)
			continue;
		known_learn(&c->known, kv_layout_group_of(&c->layout, f.key), &f);
		any = true;
	}
	for (uint32_t i = 1; any && i < part_count; i++)
		waive(c, &parts[i], &waivers);
	if (any && buf_ok(&waivers))
		encode(c, parts[0].group, KV_LEASED_EXEC, buf_slice(&waivers), head);
	buf_release(&waivers);
}

/* ---- life ---- */

/* Leaders know holders by their connections: no later client may take over those of the first. */
void kv__lease_open(struct kv_client *c)
{
	struct kv_transport *t = c->cfg.transport;

	if (c->cfg.lease_bytes == 0 || t->on_frame)
		return;
	c->leases = mem_must_alloc(sizeof(*c->leases) * GROUPS_MAX);
	c->known.forgot = c->cfg.forgot;
	c->known.ctx = c->cfg.recalled_ctx;
	c->leasing = true;
	t->on_frame = on_frame;
	t->on_frame_ctx = c;
}

void kv__lease_forget(struct kv_client *c)
{
	if (!c->leasing)
		return;
	known_trim(&c->known, 0);
	for (uint32_t group = 0; group < GROUPS_MAX; group++)
		c->leases[group].until_ns = 0;
}

void kv__lease_leave(struct kv_client *c)
{
	if (!c->leasing)
		return;
	c->leasing = false;
	c->cfg.transport->on_frame_ctx = NULL;
	known_trim(&c->known, 0);
	for (uint32_t group = 0; group < GROUPS_MAX; group++) {
		if (c->leases[group].until_ns <= env_mono_ns(c->cfg.env))
			continue;
		c->leases[group].until_ns = 0;
		c->leases[group].left = true;
		errand(c, group, KV_LEASED_LEAVE);
	}
}
