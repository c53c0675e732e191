#include "tools/ask/map_check.h"

#include "base/err.h"
#include "base/mem.h"

#define LOOKS_MAX 100u /* each may find that a move has just begun */
#define PAUSE_NS  (20 * NS_PER_MS)
#define AT_ONCE	  4u /* groups. Each answer holds up its node's other calls for some ms */

enum verdict { UNSEEN, SUSPECT, JUDGED };

struct check {
	struct census *census;
	struct kv_client *client;
	map_fault_fn *fn;
	void *ctx;
	enum verdict of[GROUPS_MAX];
};

/* ---- one group ---- */

static bool owns(const struct tsm_holdings *h, uint32_t place)
{
	return h->owned[place / 8] >> place % 8 & 1;
}

static void tell(uint32_t group, uint32_t mapped, uint32_t from, uint32_t to, struct msg *m)
{
	msg_set(m, 0, "the shard map gives the places %04x-%04x to group %u, ", from, to - 1,
		mapped);
	if (mapped == group)
		msg_add(m, "which does not own them");
	else
		msg_add(m, "but group %u owns them", group);
}

int map_check_group(const struct kv_roster *r, uint32_t group, const struct tsm_holdings *h,
		    map_fault_fn *fn, void *ctx)
{
	const struct kv_shard_move *move = kv_roster_move_of(r, group);
	int faults = 0;
	struct msg m;

	if (h->move.state != TSM_MOVE_NONE && h->move.id > r->version)
		return -1;
	for (uint32_t i = 0; i < r->shard_count; i++) {
		const struct kv_shard *s = &r->shards[i];
		uint32_t end = kv_roster_shard_end(r, i);

		if (move && move->from == s->from && move->stage != KV_SHARD_SWITCHED)
			continue;
		for (uint32_t from = s->from, to; from < end; from = to) {
			for (to = from + 1; to < end && owns(h, to) == owns(h, from);)
				to++;
			if (owns(h, from) == (s->group == group))
				continue;
			faults++;
			tell(group, s->group, from, to, &m);
			if (fn)
				fn(ctx, group, m.text);
		}
	}
	return faults;
}

/* ---- all groups ---- */

static int look_at(void *ctx, uint32_t group)
{
	struct check *k = ctx;
	bool suspect = k->of[group] == SUSPECT;
	struct tsm_holdings *h;
	int faults = -1, err;

	if (k->of[group] == JUDGED)
		return 0;
	h = mem_must_alloc(sizeof(*h));
	err = kv_client_holdings(k->client, group, h);
	if (!err)
		faults = map_check_group(&k->census->roster, group, h, suspect ? k->fn : NULL,
					 k->ctx);
	if (faults >= 0)
		k->of[group] = faults == 0 || suspect ? JUDGED : SUSPECT;
	mem_free(h);
	return err;
}

static int look_at_some(void *ctx, uint32_t first)
{
	const struct check *k = ctx;
	int err = 0;

	for (uint32_t group = first; !err && group < k->census->roster.group_count;
	     group += AT_ONCE)
		err = look_at(ctx, group);
	return err;
}

static bool is_complete(const struct check *k)
{
	for (uint32_t i = 0; i < k->census->roster.group_count; i++)
		if (k->of[i] != JUDGED)
			return false;
	return true;
}

static int look(struct check *k)
{
	for (unsigned looks = 0; looks < LOOKS_MAX; looks++) {
		int err = 0;

		if (k->census->has_papers)
			err = kv_fan_out(AT_ONCE, look_at_some, k);
		if (err || is_complete(k))
			return err;
		err = fiber_sleep(PAUSE_NS);
		if (!err)
			err = census_refresh(k->census);
		if (err)
			return err;
	}
	return ERR_BUSY;
}

int map_check(const struct reach_way *w, struct kv_client *c, map_fault_fn *fn, void *ctx,
	      struct msg *m)
{
	struct check k = {.client = c, .fn = fn, .ctx = ctx};
	int err = census_take(w, &k.census, m);

	if (err)
		return err;
	err = look(&k);
	census_free(k.census);
	return err ? msg_set(m, err, "cannot check the shard map: %s", err_text(err)) : 0;
}
