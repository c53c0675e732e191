#include "kv/roster/report.h"

#include "base/err.h"
#include "base/mem.h"

#define TAG_DOUBT 6u /* a small number is its own code */

static void encode_group(struct buf *out, const struct kv_group_report *g)
{
	enc_u64(out, g->holds);
	enc_u64(out, g->bytes);
	enc_u64(out, g->copied);
	if (g->holds != KV_HOLDS_STATE)
		return;
	enc_u64(out, g->epoch);
	enc_u64(out, g->commit);
	enc_u64(out, g->applied);
	kv_members_encode(out, &g->members);
	enc_bool(out, g->settled);
	enc_bool(out, g->serving);
	enc_u64(out, g->load);
	for (uint32_t i = 0; i < g->members.count; i++)
		enc_u64(out, g->silent_ns[i]);
}

static void decode_group(struct dec *d, struct kv_group_report *g)
{
	g->holds = (enum kv_holding)dec_u64_max(d, KV_HOLDS_STATE);
	g->bytes = dec_u64(d);
	g->copied = dec_u64(d);
	if (g->holds != KV_HOLDS_STATE)
		return;
	g->epoch = dec_u64(d);
	g->commit = dec_u64(d);
	g->applied = dec_u64(d);
	kv_members_decode(d, &g->members);
	g->settled = dec_bool(d);
	g->serving = dec_bool(d);
	g->load = dec_u64(d);
	for (uint32_t i = 0; i < g->members.count; i++)
		g->silent_ns[i] = dec_u64(d);
	if (g->members.count == 0)
		dec_fail(d);
}

static void encode_shards(struct buf *out, const struct kv_report *r)
{
	enc_u64(out, r->first_nodes);
	for (const struct kv_group_report *g = r->groups; g < r->groups + r->group_count; g++) {
		if (g->holds != KV_HOLDS_STATE || !g->serving)
			continue;
		enc_u64(out, g->imported);
		enc_bool(out, g->measured);
		enc_bool(out, g->hot);
		enc_bool(out, g->stable);
	}
	enc_u64(out, r->shard_count);
	for (uint32_t i = 0; i < r->shard_count; i++) {
		const struct kv_shard_report *x = &r->shards[i];

		enc_u64(out, x->from);
		enc_u64(out, x->to);
		enc_u64(out, x->load);
		enc_u64(out, x->bytes);
		enc_u64(out, x->by_load.place);
		enc_u64(out, x->by_load.below);
		enc_u64(out, x->by_bytes.place);
		enc_u64(out, x->by_bytes.below);
		enc_u64(out, x->hot);
	}
}

static uint32_t decode_place(struct dec *d, uint32_t from, uint32_t to)
{
	uint32_t place = dec_u32(d);

	if (place != KV_NO_PLACE && (place < from || place >= to))
		dec_fail(d);
	return place;
}

static void decode_shards(struct dec *d, struct kv_report *r)
{
	uint32_t end = 0;

	r->first_nodes = (uint32_t)dec_u64_max(d, NODES_MAX);
	for (struct kv_group_report *g = r->groups; g < r->groups + r->group_count; g++) {
		if (!g->serving)
			continue;
		g->imported = dec_u64(d);
		g->measured = dec_bool(d);
		g->hot = dec_bool(d);
		g->stable = dec_bool(d);
	}
	r->shard_count = dec_count(d, KV_PLACES);
	r->shards = mem_must_alloc(sizeof(*r->shards) * (r->shard_count + 1));
	for (struct kv_shard_report *x = r->shards; x < r->shards + r->shard_count; x++) {
		x->from = (uint32_t)dec_u64_max(d, KV_PLACES);
		x->to = (uint32_t)dec_u64_max(d, KV_PLACES);
		x->load = dec_u64(d);
		x->bytes = dec_u64(d);
		x->by_load.place = decode_place(d, x->from + 1, x->to);
		x->by_load.below = dec_u64_max(d, x->load);
		x->by_bytes.place = decode_place(d, x->from + 1, x->to);
		x->by_bytes.below = dec_u64_max(d, x->bytes);
		x->hot = decode_place(d, x->from, x->to);
		if (x->from < end || x->from >= x->to)
			dec_fail(d);
		end = x->to;
	}
}

bool kv_is_plain_name(const char *text)
{
	for (const char *p = text; *p; p++)
		if (*p <= ' ' || *p > '~')
			return false;
	return text[0] && strlen(text) < KV_LABEL_SIZE;
}

/* Only groups with something to say have an entry. Its tag begins neither an account nor a name. */
static void encode_doubts(struct buf *out, const struct kv_report *r)
{
	for (uint32_t i = 0; i < r->group_count; i++) {
		const struct kv_group_report *g = &r->groups[i];

		if (!g->kept && !g->forked && !g->unconfirmed)
			continue;
		enc_u64(out, TAG_DOUBT);
		enc_u64(out, i);
		enc_u64(out, g->kept);
		enc_bool(out, g->forked);
		enc_bool(out, g->unconfirmed);
	}
}

static bool is_at_doubt(struct dec *d, const struct kv_report *r)
{
	return r->group_count > 0 && !d->err && dec_rest(d).len > 0 && dec_rest(d).p[0] == TAG_DOUBT;
}

static void decode_doubts(struct dec *d, struct kv_report *r)
{
	while (is_at_doubt(d, r)) {
		struct kv_group_report *g;

		(void)dec_u64(d);
		g = &r->groups[dec_u64_max(d, r->group_count - 1)];
		g->kept = (uint32_t)dec_u64_max(d, NODES_MAX - 1);
		g->forked = dec_bool(d);
		g->unconfirmed = dec_bool(d);
	}
}

/* The optional fields. A later level may append others, also in place of absent ones. */
static int decode_tail(struct dec *d, struct kv_report *r)
{
	if (dec_rest(d).len > 0 && !is_at_doubt(d, r))
		kv_account_decode(d, &r->account);
	if (r->account.known && dec_rest(d).len > 0 && !is_at_doubt(d, r)) {
		dec_text(d, r->machine, sizeof(r->machine));
		if (d->err || !kv_is_plain_name(r->machine)) {
			r->machine[0] = '\0';
			dec_fail(d);
		}
	}
	decode_doubts(d, r);
	return r->level > KV_LEVEL ? 0 : dec_end(d);
}

void kv_report_encode(struct buf *out, const struct kv_report *r)
{
	enc_u64(out, r->level);
	enc_u64(out, r->node);
	enc_bytes(out, slice_of(r->cluster, sizeof(r->cluster)));
	enc_u64(out, r->boot);
	enc_u64(out, r->uptime_ns);
	enc_u64(out, r->roster_version);
	enc_u64(out, r->roster_saved);
	enc_u64(out, r->disk_total);
	enc_u64(out, r->disk_free);
	enc_bool(out, r->fenced);
	enc_u64(out, r->group_count);
	for (uint32_t i = 0; i < r->group_count; i++)
		encode_group(out, &r->groups[i]);
	enc_u64(out, r->mark);
	for (uint32_t i = 0; i < r->group_count; i++)
		enc_u64(out, r->groups[i].level);
	for (uint32_t i = 0; i < r->group_count; i++)
		enc_u64(out, r->groups[i].repair);
	enc_bool(out, r->rebuilds);
	encode_shards(out, r);
	for (uint32_t i = 0; i < r->group_count; i++) {
		enc_u64(out, r->groups[i].to_copy);
		enc_u64(out, r->groups[i].copy_rate);
	}
	if (r->account.known)
		kv_account_encode(out, &r->account);
	if (r->account.known && r->machine[0])
		enc_str(out, r->machine);
	encode_doubts(out, r);
}

int kv_report_decode(struct slice in, struct kv_report *out)
{
	struct kv_report r = {0};
	struct dec d;

	dec_init(&d, in);
	r.level = dec_u32(&d);
	r.node = (uint32_t)dec_u64_max(&d, NODES_MAX - 1);
	dec_exactly(&d, r.cluster, sizeof(r.cluster));
	r.boot = dec_u64(&d);
	r.uptime_ns = dec_u64(&d);
	r.roster_version = dec_u64(&d);
	r.roster_saved = dec_u64(&d);
	r.disk_total = dec_u64(&d);
	r.disk_free = dec_u64(&d);
	r.fenced = dec_bool(&d);
	r.group_count = dec_count(&d, GROUPS_MAX);
	r.groups = mem_must_alloc(sizeof(*r.groups) * (r.group_count + 1));
	for (uint32_t i = 0; i < r.group_count; i++)
		decode_group(&d, &r.groups[i]);
	r.mark = (uint32_t)dec_u64_max(&d, r.level);
	for (uint32_t i = 0; i < r.group_count; i++)
		r.groups[i].level = dec_u32(&d);
	for (uint32_t i = 0; i < r.group_count; i++)
		r.groups[i].repair = (enum kv_repair)dec_u64_max(&d, KV_REPAIR_SERVES);
	r.rebuilds = dec_bool(&d);
	decode_shards(&d, &r);
	for (uint32_t i = 0; i < r.group_count; i++) {
		r.groups[i].to_copy = dec_u64(&d);
		r.groups[i].copy_rate = dec_u64(&d);
	}
	if (d.err || decode_tail(&d, &r) != 0) {
		kv_report_release(&r);
		return ERR_PROTO;
	}
	*out = r;
	return 0;
}

void kv_report_release(struct kv_report *r)
{
	mem_free(r->groups);
	mem_free(r->shards);
	*r = (struct kv_report){0};
}

bool kv_report_fits(const struct kv_report *r, const struct kv_roster *roster)
{
	return r->group_count > 0 && memcmp(r->cluster, roster->cluster, sizeof(r->cluster)) == 0;
}

const struct kv_group_report *kv_report_group(const struct kv_report *r, uint32_t group)
{
	static const struct kv_group_report unknown;

	return group < r->group_count ? &r->groups[group] : &unknown;
}

struct slice kv_survey_machine(const struct kv_survey *s, const struct kv_roster_node *n)
{
	const struct kv_report *r = s->of[n->id];

	return r && r->machine[0] ? slice_str(r->machine) : kv_machine_at(n->address);
}

const struct kv_group_report *kv_survey_replica(const struct kv_survey *s, uint32_t node,
						uint32_t group)
{
	const struct kv_report *r = s->of[node];

	return r && kv_report_group(r, group)->holds == KV_HOLDS_STATE ? &r->groups[group] : NULL;
}

/* Reports differ in age: of two that claim to serve, the one with the longer log is the later. */
uint32_t kv_survey_leader(const struct kv_survey *s, const struct kv_roster *r, uint32_t group)
{
	const struct kv_roster_group *g = &r->groups[group];
	uint32_t leader = 0;
	uint64_t commit = 0;

	for (uint32_t i = 0; i < g->members.count; i++) {
		const struct kv_group_report *x = kv_survey_replica(s, g->members.ids[i], group);

		if (x && x->serving && x->epoch == g->epoch && x->commit >= commit) {
			leader = g->members.ids[i];
			commit = x->commit;
		}
	}
	return leader;
}

const struct kv_shard_report *kv_survey_shard(const struct kv_survey *s, const struct kv_roster *r,
					      uint32_t index)
{
	const struct kv_report *led = s->of[kv_survey_leader(s, r, r->shards[index].group)];
	uint32_t from = r->shards[index].from, lo = 0, hi = led ? led->shard_count : 0;

	while (lo < hi) {
		uint32_t mid = lo + (hi - lo) / 2;
		const struct kv_shard_report *x = &led->shards[mid];

		if (x->from == from)
			return x->to == kv_roster_shard_end(r, index) ? x : NULL;
		if (x->from < from)
			lo = mid + 1;
		else
			hi = mid;
	}
	return NULL;
}

uint32_t kv_survey_target(const struct kv_survey *s, const struct kv_roster *r)
{
	uint32_t target = r->version > KV_ROSTER_BORN ? KV_LEVEL_ROSTER : 1;

	for (const struct kv_roster_node *n = r->nodes; n < r->nodes + r->node_count; n++)
		if (s->of[n->id] && s->of[n->id]->mark > target)
			target = s->of[n->id]->mark;
	return target;
}

static uint32_t group_level(const struct kv_survey *s, const struct kv_roster *r, uint32_t group,
			    uint32_t unheard)
{
	const struct kv_group_report *newest = NULL;

	for (const struct kv_roster_node *n = r->nodes; n < r->nodes + r->node_count; n++) {
		const struct kv_group_report *x = kv_survey_replica(s, n->id, group);

		if (x && (!newest || x->epoch > newest->epoch))
			newest = x;
	}
	return newest ? newest->level : unheard;
}

uint32_t kv_survey_level(const struct kv_survey *s, const struct kv_roster *r, uint32_t unheard)
{
	uint32_t lowest = UINT32_MAX;

	if (r->reshaped && unheard < KV_LEVEL_SHARDS)
		unheard = KV_LEVEL_SHARDS;
	for (uint32_t group = 0; group < r->group_count; group++) {
		uint32_t level = group_level(s, r, group, unheard);

		lowest = level < lowest ? level : lowest;
	}
	return r->level < KV_LEVEL_ROSTER || lowest < r->level ? r->level : lowest;
}
