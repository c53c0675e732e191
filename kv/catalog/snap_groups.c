/* What snapshots ask of the groups: their pins, and the cut. */
#include "kv/catalog/snap_internal.h"

#define LARGE_HOLD_MS 5000u		/* meta takes large commits again if no HOLD comes for so long */
#define LARGE_WAIT_NS (1 * NS_PER_S)	/* of one attempt; drops get their turn in between */
#define LARGE_POLL_NS (20 * NS_PER_MS)
#define DRAIN_POLL_NS (1 * NS_PER_MS)

static_assert(LARGE_WAIT_NS + SNAP_CALL_NS < LARGE_HOLD_MS * NS_PER_MS,
	      "a hold outlasts an attempt");
static_assert(LARGE_WAIT_NS < TSM_BAR_MS_MAX * NS_PER_MS, "new claims cannot starve a snapshot");

int kv__pin_call(struct kv_client *c, uint32_t group, struct tsm_pin_command command,
		 uint64_t deadline_ns, uint64_t *stamp)
{
	struct buf request = BUF_INIT, reply = BUF_INIT;
	struct slice body = {0};
	bool unknown = false;
	uint64_t told = 0;
	uint32_t failed;
	int status = 0, err;

	command.sequence = env_random(c->cfg.env) >> 2 | 1;
	tsm_command_pin(&request, &command);
	buf_must(&request);
	err = kv__call_group(c, group, KV_EXEC, buf_slice(&request), deadline_ns, &unknown, &reply,
			     &body);
	if (!err)
		err = tsm_reply_head(body, &status, &told, &failed);
	if (!err && !status && stamp)
		*stamp = told;
	buf_release(&request);
	buf_release(&reply);
	return err ? err : status;
}

/* ---- the survey ---- */

/* After a change of members, a node of 0.7.0 answers any read with ERR_WRONG_SHARD once. */
static int list_pins(void *ctx, uint32_t i)
{
	struct snap_survey *s = ctx;
	struct snap_group *g = &s->groups[i];
	uint64_t deadline_ns = env_mono_ns(s->c->cfg.env) + SNAP_CALL_NS, backoff = BACKOFF_NS_MIN;
	struct buf request = BUF_INIT, reply = BUF_INIT;
	struct slice body = {0};
	bool unknown = false;

	tsm_read_at(&request, 0, body);
	buf_must(&request);
	do {
		uint64_t version = s->c->layout.version;

		g->err = kv__call_group(s->c, g->id, KV_READ, buf_slice(&request), deadline_ns, &unknown,
					&reply, &body);
		if (!g->err)
			g->err = tsm_pins_decode(body, &g->pins);
		if (g->err != ERR_WRONG_SHARD)
			break;
		g->err = kv__map_was_stale(s->c, version, &backoff, deadline_ns);
	} while (!g->err);
	buf_release(&request);
	buf_release(&reply);
	return g->err;
}

void kv__snap_survey_init(struct kv_client *c, struct snap_survey *s)
{
	*s = (struct snap_survey){.c = c, .count = c->layout.group_count - 1};
	s->groups = mem_must_alloc(c->layout.group_count * sizeof(*s->groups));
	for (uint32_t i = 0; i < s->count; i++)
		s->groups[i] = (struct snap_group){.id = c->layout.groups[i + 1].id, .err = ERR_NOMEM};
}

int kv__snap_survey(struct kv_client *c, struct snap_survey *s)
{
	kv__snap_survey_init(c, s);
	return kv_fan_out(s->count, list_pins, s);
}

void kv__snap_survey_release(struct snap_survey *s)
{
	for (uint32_t i = 0; i < s->count; i++)
		mem_free(s->groups[i].pins.items);
	mem_free(s->groups);
	*s = (struct snap_survey){0};
}

const struct snap_group *kv__snap_group_without(const struct snap_survey *s, uint64_t pin)
{
	for (const struct snap_group *g = s->groups; g != s->groups + s->count; g++)
		if (!g->err && !g->pins.vacant && !tsm_pins_find(&g->pins, pin))
			return g;
	return NULL;
}

uint32_t kv__snap_culprit(const struct snap_survey *s)
{
	for (uint32_t i = 0; i < s->count; i++)
		if (s->groups[i].err)
			return s->groups[i].id;
	return 0;
}

int kv__snap_check_births(const struct snap_survey *s, uint64_t deadline_ns)
{
	uint64_t backoff = BACKOFF_NS_MIN, version = s->c->version_told;
	int err = 0;

	while (!err && s->c->layout.version < version)
		err = kv__map_was_stale(s->c, s->c->layout.version, &backoff, deadline_ns);
	return err || s->c->layout.group_count == s->count + 1 ? err : ERR_ABORTED;
}

/* ---- the cut ---- */

struct cut {
	struct snap_survey *s;
	struct tsm_pin_command command;
	uint64_t deadline_ns;
	uint64_t stamp; /* the largest clock */
	struct buf *claimed;
};

/* Asks until the group has drained. ERR_WOULD_BLOCK: it has not by @until_ns. */
static int hold(struct cut *k, uint32_t group, uint64_t poll_ns, uint64_t until_ns)
{
	struct kv_client *c = k->s->c;
	uint64_t clock = 0;
	int err;

	for (;;) {
		err = kv__pin_call(c, group, k->command, k->deadline_ns, &clock);
		if (err || clock)
			break;
		if (env_mono_ns(c->cfg.env) >= until_ns)
			return ERR_WOULD_BLOCK;
		err = fiber_sleep(poll_ns);
		if (err)
			break;
	}
	if (!err && group != 0 && clock > k->stamp)
		k->stamp = clock;
	return err;
}

static void note_place(void *claimed, const struct txn_claim *k, bool wanted)
{
	(void)wanted;
	enc_u64(claimed, k->place);
}

/* During the hold, no claim begins, and none ends that has changes in memory. */
static int hold_group(void *ctx, uint32_t i)
{
	struct cut *k = ctx;
	struct snap_group *g = &k->s->groups[i];

	g->err = hold(k, g->id, DRAIN_POLL_NS, UINT64_MAX);
	if (!g->err && k->claimed)
		g->err = kv_client_claims(k->s->c, g->id, note_place, k->claimed);
	return g->err;
}

static int tell_group(void *ctx, uint32_t i)
{
	struct cut *k = ctx;
	struct snap_group *g = &k->s->groups[i];
	int err = kv__pin_call(k->s->c, g->id, k->command, k->deadline_ns, NULL);

	if (k->command.op == TSM_PIN_RELEASE)
		g->err = err;
	return err;
}

static void begin_step(struct cut *k, enum tsm_pin_op op, uint64_t number, uint64_t within_ns)
{
	k->command.op = op;
	k->command.number = number;
	k->deadline_ns = env_mono_ns(k->s->c->cfg.env) + within_ns;
}

static int bar_group(void *ctx, uint32_t i)
{
	struct cut *k = ctx;

	return hold(k, k->s->groups[i].id, LARGE_POLL_NS, k->deadline_ns - SNAP_CALL_NS);
}

int kv__snap_drain_claims(struct snap_survey *s)
{
	struct cut k = {.s = s, .command = {.id = 1, .patient = s->patient}};

	begin_step(&k, TSM_PIN_BAR, TSM_BAR_MS_MAX, LARGE_WAIT_NS + SNAP_CALL_NS);
	return kv_fan_out(s->count, bar_group, &k);
}

/* If claims were in the way, waits for their end while no write pauses. The bar outlasts this attempt,
 * so the next one meets no new claims. */
static int await_claims(struct cut *k, int err)
{
	for (uint32_t i = 0; i < k->s->count; i++) {
		if (k->s->groups[i].err != ERR_WOULD_BLOCK)
			continue;
		(void)kv__snap_drain_claims(k->s);
		return ERR_WOULD_BLOCK;
	}
	return err;
}

int kv__snap_cut(struct snap_survey *s, uint64_t id, uint64_t hold_ms, struct buf *claimed,
		 uint64_t *time_ns)
{
	struct cut k = {.s = s, .command = {.id = id, .patient = s->patient}, .claimed = claimed};
	struct env *env = s->c->cfg.env;
	int err, ended;

	begin_step(&k, TSM_PIN_HOLD, LARGE_HOLD_MS, LARGE_WAIT_NS + SNAP_CALL_NS);
	err = hold(&k, TSM_LARGE_GROUP, LARGE_POLL_NS, env_mono_ns(env) + LARGE_WAIT_NS);
	if (err)
		return err;
	begin_step(&k, claimed ? TSM_PIN_HOLD_CLAIMED : TSM_PIN_HOLD, hold_ms, hold_ms * NS_PER_MS);
	err = kv_fan_out(s->count, hold_group, &k);
	*time_ns = env_wall_ns(env);
	if (err)
		begin_step(&k, TSM_PIN_ABANDON, 0, hold_ms * NS_PER_MS);
	else
		begin_step(&k, TSM_PIN_RELEASE, k.stamp, SNAP_CALL_NS);
	if (kv_fan_out(s->count, tell_group, &k) != 0 && !err)
		err = ERR_ABORTED;
	begin_step(&k, TSM_PIN_ABANDON, 0, SNAP_CALL_NS);
	ended = kv__pin_call(s->c, TSM_LARGE_GROUP, k.command, k.deadline_ns, NULL);
	if (err || ended)
		return err ? await_claims(&k, err) : ended;
	/* A group that was born during the cut lacks the pin, and may have got a shard. One that is born
	 * later adopts it. */
	return kv__snap_check_births(s, k.deadline_ns);
}
