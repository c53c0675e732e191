#include <stdlib.h>

#include "base/logger.h"
#include "base/u64.h"
#include "kv/node/node_internal.h"

#define TICK_NS	   (500 * NS_PER_MS)
#define UNSURE_NS  (1 * NS_PER_S)  /* then the nodes that have not answered count as down */
#define REFRESH_NS (60 * NS_PER_S) /* between questions to a peer whose clock agrees */
#define PUSHED_NS  (KV_CLOCK_FAR_NS + 2 * KV_CLOCK_OFF_NS) /* by mounts, through any leader */
static_assert(TICK_NS + KV_CLOCK_OFF_NS < KV_CLOCK_FAR_NS,
	      "a tick and a tolerated offset look like no jump of the clock");

/* ---- the time of the majority ---- */

static int64_t clamp(int64_t value, int64_t low, int64_t high)
{
	return value < low ? low : value > high ? high : value;
}

static bool agree(int64_t a, int64_t b)
{
	return (a > b ? (uint64_t)a - (uint64_t)b : (uint64_t)b - (uint64_t)a) <= KV_CLOCK_OFF_NS;
}

static int64_t own_offset(const struct kv_time *t)
{
	return (int64_t)(t->wall_ns - t->mono_ns);
}

static int64_t agreed_offset(const struct node_clock *c, const struct kv_time *t)
{
	int64_t own = own_offset(t), reached = clamp(own, c->low_ns, c->high_ns);

	return agree(own, reached) ? own : reached;
}

static uint64_t agreed_ns(const struct node_clock *c, const struct kv_time *t)
{
	return t->mono_ns + (uint64_t)agreed_offset(c, t);
}

uint64_t kv__clock_agreed_ns(struct kv_node *n)
{
	struct kv_time t = kv__now(n);

	return agreed_ns(&n->clock, &t);
}

static int latest_first(const void *a, const void *b)
{
	int64_t x = *(const int64_t *)a, y = *(const int64_t *)b;

	return (x < y) - (x > y);
}

/* The clock of rank k among all is this node's own, clamped to the peers' of ranks k and k - 1. */
static void rank_clocks(struct kv_node *n, uint64_t now_ns)
{
	struct node_clock *c = &n->clock;
	int64_t offsets[NODES_MAX];
	uint32_t nodes = 1, count = 0, rank;

	for (uint32_t i = 0; i < n->peers.count; i++) {
		const struct node_peer *p = n->peers.list[i];

		nodes += p->net != NULL;
		if (p->net && p->clock.known)
			offsets[count++] = p->clock.offset_ns;
	}
	qsort(offsets, count, sizeof(offsets[0]), latest_first);
	c->known = count + 1;
	c->minority = 2 * c->known < nodes;
	rank = (uint32_t)u64_min(nodes / 2, count) + 1;
	c->low_ns = rank <= count ? offsets[rank - 1] : INT64_MIN;
	c->high_ns = rank > 1 ? offsets[rank - 2] : INT64_MAX;
	if (c->known > nodes / 2 || now_ns >= c->unsure_until_ns)
		c->unsure_until_ns = 0;
}

/* After a long gap the monotonic clock itself may have jumped, so nothing is counted across it. */
static void start_over_after_gap(struct kv_node *n, uint64_t now_ns)
{
	struct node_clock *c = &n->clock;

	if (!n->connected || (c->ticked_ns && now_ns <= c->ticked_ns + KV_CLOCK_FAR_NS))
		return;
	if (c->ticked_ns && c->stamped_ns)
		c->stamped_ns -= (int64_t)(now_ns - c->ticked_ns);
	c->ticked_ns = c->latest.mono_ns = c->floor_max_ns = now_ns;
	c->unsure_until_ns = now_ns + UNSURE_NS;
	for (uint32_t i = 0; i < n->group_count; i++)
		n->list[i]->clock.mono_ns = now_ns;
	for (uint32_t i = 0; i < n->peers.count; i++)
		n->peers.list[i]->clock.known = false;
	rank_clocks(n, now_ns);
}

static void rank_and_propose(struct kv_node *n, uint64_t now_ns)
{
	rank_clocks(n, now_ns);
	for (uint32_t i = 0; i < n->group_count; i++)
		if (kv_replica_wants_turn(n->list[i]->replica))
			kv__touch(n->list[i]);
}

/* An answer that was long under way says little, so the offset moves only as far as it must. */
void kv__clock_hear(struct node_peer *p, uint64_t wall_ns, uint64_t age_ns)
{
	uint64_t now = env_mono_ns(p->node->env);
	uint64_t least = u64_min(wall_ns, INT64_MAX) - now;
	struct peer_clock old;

	if (p->node->closed)
		return;
	start_over_after_gap(p->node, now);
	old = p->clock;
	p->clock = (struct peer_clock){.known = true, .offset_ns = (int64_t)least};
	if (old.known)
		p->clock.offset_ns = clamp(old.offset_ns, (int64_t)least, (int64_t)(least + age_ns));
	if (!old.known || !agree(old.offset_ns, p->clock.offset_ns))
		rank_and_propose(p->node, now);
}

static void ask_peers(struct kv_node *n, const struct kv_time *t)
{
	for (uint32_t i = 0; i < n->peers.count; i++) {
		struct node_peer *p = n->peers.list[i];
		bool settled = p->clock.known && agree(p->clock.offset_ns, own_offset(t));

		if (!settled || !p->probe.heard_ns || t->mono_ns >= p->probe.heard_ns + REFRESH_NS)
			kv__probe_ask(p);
	}
}

/* ---- the time of a group ---- */

void kv__clock_applied(struct node_group *g, uint64_t stamp, uint64_t mono_ns)
{
	struct node_clock *c = &g->node->clock;

	if (stamp > half_clock_read(&c->latest, mono_ns) + PUSHED_NS)
		c->margin_given = false; /* no mount takes such a step */
	half_clock_raise(&g->clock, stamp, mono_ns);
	half_clock_raise(&c->latest, stamp, mono_ns);
	if ((int64_t)(stamp - mono_ns) > c->stamped_ns)
		c->stamped_ns = (int64_t)(stamp - mono_ns);
}

/* A minority cannot tell a long stop from wrong clocks, so it counts on from the last stamp. */
static uint64_t trusted_ns(const struct node_clock *c, const struct kv_time *t)
{
	uint64_t agreed = agreed_ns(c, t), counted = t->mono_ns + (uint64_t)c->stamped_ns;

	return c->minority && c->stamped_ns && agreed > counted + KV_CLOCK_FAR_NS ? counted
										  : agreed;
}

static uint64_t ahead_ns(const struct node_clock *c, const struct kv_time *t)
{
	uint64_t agreed = agreed_ns(c, t), latest = half_clock_read(&c->latest, t->mono_ns);

	return latest > agreed + KV_CLOCK_FAR_NS ? latest - agreed : 0;
}

/* The limit does not follow the stamps, or mounts could push the clock on in steps. But the store
 * may have got ahead without this node, so a leader, whose stamps are current, makes one exception.
 * The limit runs at full speed, like a mount that cannot tell that the store is ahead. */
static uint64_t advance_floor_max(struct node_clock *c, bool leads, const struct kv_time *t)
{
	uint64_t ahead = ahead_ns(c, t), least = trusted_ns(c, t) + KV_CLOCK_FAR_NS;
	uint64_t most = half_clock_read(&c->latest, t->mono_ns) + KV_CLOCK_FAR_NS;
	uint64_t now = u64_max(t->mono_ns, c->floor_max_ns);
	uint64_t max = u64_min(c->floor_max + (now - c->floor_max_ns), most);

	if (leads && !c->margin_given && (!c->has_led || ahead > PUSHED_NS)) {
		c->has_led = c->margin_given = true;
		max = most;
	}
	if (ahead == 0)
		c->margin_given = false;
	c->floor_max = u64_max(max, least);
	c->floor_max_ns = now;
	return c->floor_max;
}

struct kv_clock kv__clock_read(void *ctx, struct kv_replica *r, uint32_t members,
			       const struct kv_time *t)
{
	struct kv_node *n = ctx;
	const struct node_group *g = kv_replica_user(r);
	struct node_clock *c = &n->clock;
	uint64_t own, floor_max;

	start_over_after_gap(n, t->mono_ns);
	own = u64_max(half_clock_read(&g->clock, t->mono_ns), 1);
	members = members ? members : n->roster.groups[g->id].members.count;
	if (c->unsure_until_ns || c->known <= members / 2) {
		if (kv_replica_wants_turn(r))
			ask_peers(n, t);
		return (struct kv_clock){.entry_ns = own, .unsure = true};
	}
	own = u64_max(own, trusted_ns(c, t) + ahead_ns(c, t));
	floor_max = advance_floor_max(c, kv_replica_serving(r), t);
	return (struct kv_clock){.entry_ns = own, .floor_max = u64_max(own, floor_max)};
}

uint64_t kv__clock_ahead_ns(struct kv_node *n)
{
	struct kv_time t = kv__now(n);

	return n->clock.known && !n->clock.unsure_until_ns ? ahead_ns(&n->clock, &t) : 0;
}

/* ---- the timer ---- */

static void tick(struct kv_node *n, const struct kv_time *t)
{
	struct node_clock *c = &n->clock;
	int64_t agreed;

	start_over_after_gap(n, t->mono_ns);
	c->ticked_ns = t->mono_ns;
	half_clock_raise(&c->latest, half_clock_read(&c->latest, t->mono_ns), t->mono_ns);
	rank_and_propose(n, t->mono_ns);
	agreed = agreed_offset(c, t);
	/* A node that went down with a fast clock must not second the next fast one. */
	for (uint32_t i = 0; i < n->peers.count; i++)
		if (!n->peers.list[i]->up && n->peers.list[i]->clock.offset_ns > agreed)
			n->peers.list[i]->clock.offset_ns = agreed;
	ask_peers(n, t);
	if (agreed != own_offset(t) && !c->overruled)
		log_warn("this machine's clock differs from those of the other nodes by %+.0f s; "
			 "file times follow the other nodes",
			 ((double)own_offset(t) - (double)agreed) / 1e9);
	c->overruled = agreed != own_offset(t);
}

static void on_timer(struct env_timer *timer)
{
	struct kv_node *n = container_of(timer, struct kv_node, clock.timer);
	struct kv_time t = kv__now(n);

	if (n->connected)
		tick(n, &t);
	env_timer_set(n->env, timer, t.mono_ns + TICK_NS);
}

void kv__clock_begin(struct kv_node *n)
{
	n->clock.timer.fire = on_timer;
	on_timer(&n->clock.timer);
}
