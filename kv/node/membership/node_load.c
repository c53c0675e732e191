/* How much load and how many bytes the shards of this node's groups have (balancing.md). */
#include "base/failpoint.h"
#include "base/mem.h"
#include "kv/lease_wire.h"
#include "kv/node/node_internal.h"
#include "kv/node/status/node_vitals.h"

#define MEASURED_MS (KV_LOAD_WINDOW_MS / 2)
#define LARGE_BYTES (64ull << 20) /* of a place; a quarter of the smallest disk that takes data */
#define STABLE_NS   (FAILPOINT_TUNE("PAXFS_STABLE_MS", 90000) * NS_PER_MS)

/* ---- calls ---- */

static uint32_t place_of(uint8_t type, struct slice body)
{
	struct kv_leased q;

	if (type == KV_LEASED && kv_leased_decode(body, &q, &body) == 0)
		type = q.op == KV_LEASED_EXEC ? KV_EXEC : KV_READ;
	if (type == KV_EXEC)
		return tsm_command_place(body);
	return type == KV_READ ? tsm_read_place(body) : KV_NO_PLACE;
}

/* Leases are renewed and acknowledged beside the calls of a single caller. */
static bool is_work(uint8_t type, struct slice body)
{
	struct dec d;

	if (type != KV_LEASED)
		return type == KV_EXEC || (type == KV_READ && !tsm_read_is_claims(body));
	dec_init(&d, body);
	return dec_u64(&d) <= KV_LEASED_EXEC;
}

void kv__load_count(struct node_group *g, uint8_t type, struct slice body)
{
	uint16_t *sample = kv_load_count(&g->load.recent);

	if (sample)
		*sample = (uint16_t)place_of(type, body);
	if (!is_work(type, body))
		return;
	g->load.heat.calls++;
	kv_traffic_count(&g->node->load.traffic);
}

/* A new leader knows only its own reign. */
static void measure_load(struct node_group *g, uint64_t ms)
{
	kv_load_age(&g->load.recent, ms);
	kv_heat_end_round(&g->load.heat, &g->node->load.traffic, ms);
	if (kv_replica_serving(g->replica))
		return;
	kv_load_forget(&g->load.recent);
	g->load.heat.ms = 0;
}

/* ---- the map ---- */

static void note_span(struct node_group *g, uint32_t span, uint64_t now_ns)
{
	struct group_load *l = &g->load;

	if (span == l->span)
		return;
	if (span > l->span && g->node->load.shards) {
		kv_load_forget(&l->recent);
		kv_heat_inherit(&l->heat);
	}
	l->span = span;
	l->changed_ns = now_ns;
	g->estimated_ns = 0;
}

/* Keeps what it knows about shards that have not changed. */
static void follow_map(struct kv_node *n)
{
	const struct kv_roster *r = &n->roster;
	struct node_load *l = &n->load;
	struct node_shard *shards;
	uint32_t spans[GROUPS_MAX] = {0}, old = 0;

	if (l->version == r->version && l->group_count == n->group_count)
		return;
	shards = mem_must_alloc(sizeof(*shards) * (r->shard_count + 1));
	for (uint32_t i = 0; i < r->shard_count; i++) {
		struct node_shard *s = &shards[i];

		*s = (struct node_shard){.from = r->shards[i].from,
					 .to = kv_roster_shard_end(r, i),
					 .group = r->shards[i].group};
		spans[s->group] += s->to - s->from;
		while (old < l->shard_count && l->shards[old].from < s->from)
			old++;
		if (old < l->shard_count && l->shards[old].from == s->from &&
		    l->shards[old].to == s->to && l->shards[old].group == s->group)
			*s = l->shards[old];
	}
	for (uint32_t i = 1; i < n->group_count; i++)
		note_span(n->list[i], spans[i], env_mono_ns(n->env));
	mem_free(l->shards);
	l->shards = shards;
	l->shard_count = r->shard_count;
	l->version = r->version;
	l->group_count = n->group_count;
}

static struct node_group *led_group(const struct kv_node *n, const struct node_shard *s)
{
	struct node_group *g = n->groups[s->group];

	return g && kv_replica_serving(g->replica) ? g : NULL;
}

/* ---- bytes ---- */

static void keep_weight(struct kv_job *job)
{
	struct node_group *g = kv_replica_user(job->owner);
	const struct node_load *l = &g->node->load;

	g->load.weighs = false;
	for (struct node_shard *s = l->shards; s < l->shards + l->shard_count; s++) {
		if (s->from != job->weight.from || s->to != job->weight.to || s->group != g->id)
			continue;
		s->weighed_ns = env_mono_ns(g->node->env);
		if (!job->err)
			s->weight = job->weight;
	}
}

static void weigh(struct node_group *g, const struct node_shard *s)
{
	struct kv_job *job = kv_job_new(KV_JOB_WEIGH, g->apply);

	g->load.weighs = true;
	job->owner = g->replica;
	job->weight =
		(struct kv_weight){.from = s->from, .to = s->to, .large_bytes_min = LARGE_BYTES};
	job->done = keep_weight;
	kv__node_schedule(g->node, job);
}

/* Shards are estimated anew when their group has been. That scans many keys, so a round takes the
 * oldest one only, and of each group one that has no estimate yet. */
static void measure_bytes(struct kv_node *n)
{
	const struct node_shard *oldest = NULL, *end = n->load.shards + n->load.shard_count;

	for (const struct node_shard *s = n->load.shards; s < end; s++) {
		struct node_group *g = led_group(n, s);

		if (!g || g->load.weighs || g->load.recent.ms < KV_POLL_NS / NS_PER_MS)
			continue;
		if (s->weighed_ns == 0)
			weigh(g, s);
		else if (s->weighed_ns < g->estimated_ns &&
			 (!oldest || s->weighed_ns < oldest->weighed_ns))
			oldest = s;
	}
	if (oldest && !n->list[oldest->group]->load.weighs)
		weigh(n->list[oldest->group], oldest);
}

void kv__load_measure(struct kv_node *n, uint64_t ms)
{
	for (uint32_t i = 0; i < n->group_count; i++)
		measure_load(n->list[i], ms);
	n->load.traffic = (struct kv_traffic){0};
	follow_map(n);
	measure_bytes(n);
}

/* ---- reporting ---- */

static void describe_bytes(const struct node_group *g, const struct node_shard *s,
			   struct kv_shard_report *out)
{
	out->by_bytes.place = KV_NO_PLACE;
	if (s->weight.to == 0) {
		out->bytes = kv__group_bytes(g) / g->load.span * (s->to - s->from);
		return;
	}
	out->bytes = kv__size_bytes(g->node, &s->weight.size);
	out->by_bytes = (struct kv_median){s->weight.median,
					   (uint64_t)((double)out->bytes * s->weight.below)};
}

/* Calls to places that the group has given away count no more. */
static void describe(const struct node_group *g, uint64_t now_ns, struct kv_report *r)
{
	const struct node_shard *shards = g->node->load.shards;
	struct kv_group_report *out = &r->groups[g->id];
	struct kv_load_view v;

	kv_load_view(&g->load.recent, (now_ns - g->node->membership.measured_ns) / NS_PER_MS, &v);
	out->load = kv_load_between(&v, g->id ? KV_NO_PLACE : 0, KV_NO_PLACE + 1);
	out->measured = g->load.recent.ms >= MEASURED_MS;
	out->hot = kv_heat_is_hot(&g->load.heat);
	out->stable = now_ns - g->load.changed_ns >= STABLE_NS;
	out->imported = kv_replica_load(g->replica).imported;
	for (uint32_t i = 0; i < g->node->load.shard_count; i++) {
		if (shards[i].group != g->id)
			continue;
		r->shards[i] = (struct kv_shard_report){.from = shards[i].from, .to = shards[i].to};
		kv_load_describe(&v, &r->shards[i]);
		describe_bytes(g, &shards[i], &r->shards[i]);
		out->load += r->shards[i].load;
	}
}

void kv_node_large_places(const struct kv_node *n, struct kv_large_place out[GROUPS_MAX])
{
	memset(out, 0, sizeof(*out) * GROUPS_MAX);
	for (uint32_t i = 0; i < n->load.shard_count; i++) {
		const struct node_shard *s = &n->load.shards[i];
		uint64_t bytes = led_group(n, s) ? kv__size_bytes(n, &s->weight.large_size) : 0;

		if (bytes > out[s->group].bytes)
			out[s->group] = (struct kv_large_place){s->weight.large, bytes};
	}
}

void kv__load_report(struct kv_node *n, uint64_t now_ns, struct kv_report *r)
{
	follow_map(n);
	r->shards = mem_must_alloc(sizeof(*r->shards) * (n->load.shard_count + 1));
	for (uint32_t i = 0; i < n->group_count; i++)
		if (r->groups[i].serving)
			describe(n->list[i], now_ns, r);
	for (uint32_t i = 0; i < n->load.shard_count; i++)
		if (r->shards[i].to)
			r->shards[r->shard_count++] = r->shards[i];
}
