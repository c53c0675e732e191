#include "net/lobby.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"

#define CREDIT_NS (LOBBY_BURST_NS * LOBBY_SHARE)

struct party {
	struct creds_origin origin;
	struct creds_origin *seat; /* its place among the regulars */
	unsigned count;
	uint64_t ticket; /* the lowest is next; it draws a new one with each step */
};

static bool origin_same(struct creds_origin a, struct creds_origin b)
{
	return a.family == b.family && a.number == b.number;
}

static bool is_regular(const struct party *p)
{
	return origin_same(*p->seat, p->origin);
}

/* ---- the line ---- */

/* An honest handshake takes two steps. Finishing one goes before beginning another. */
static unsigned rank(const struct guest *g)
{
	if (g->steps == 1)
		return 0;
	return is_regular(g->party) ? 1 : 2;
}

static bool goes_before(const struct guest *a, const struct guest *b)
{
	return rank(a) != rank(b) ? rank(a) < rank(b) : a->party->ticket < b->party->ticket;
}

/* Our own connections come first, and need no credit. */
static struct guest *next_in_line(struct lobby *l)
{
	struct guest *g, *best = NULL;

	TAILQ_FOREACH(g, &l->line, line_link) {
		if (!g->party)
			return g;
		if (!best || goes_before(g, best))
			best = g;
	}
	return l->paid_ns <= env_mono_ns(l->env) + CREDIT_NS ? best : NULL;
}

static void wake_at(struct lobby *l, uint64_t at_ns)
{
	if (TAILQ_EMPTY(&l->line))
		env_timer_cancel(l->env, &l->timer);
	else if (!l->timer.armed || at_ns < l->timer.at_ns)
		env_timer_set(l->env, &l->timer, at_ns);
}

static void wake_with_credit(struct lobby *l)
{
	uint64_t now = env_mono_ns(l->env);

	wake_at(l, l->paid_ns > now + CREDIT_NS ? l->paid_ns - CREDIT_NS : now);
}

static void leave_line(struct lobby *l, struct guest *g)
{
	if (g->in_line)
		TAILQ_REMOVE(&l->line, g, line_link);
	g->in_line = false;
}

/* A timer fires once a turn at most, and never on a fiber. */
static void on_timer(struct env_timer *t)
{
	struct lobby *l = container_of(t, struct lobby, timer);

	for (unsigned i = 0; i < LOBBY_STEPS_PER_TURN; i++) {
		struct guest *g = next_in_line(l);

		if (!g) {
			wake_with_credit(l);
			return;
		}
		leave_line(l, g);
		g->steps++;
		if (g->party)
			g->party->ticket = ++l->last_ticket;
		g->step(g);
	}
	wake_at(l, env_mono_ns(l->env));
}

void lobby_line_up(struct lobby *l, struct guest *g)
{
	CHECK(!g->in_line);
	g->in_line = true;
	TAILQ_INSERT_TAIL(&l->line, g, line_link);
	if (g->party)
		wake_with_credit(l);
	else
		wake_at(l, env_mono_ns(l->env));
}

void lobby_charge(struct lobby *l, struct guest *g, uint64_t ns)
{
	uint64_t now = env_mono_ns(l->env);

	if (ns > LOBBY_BURST_NS) /* the process was stopped meanwhile */
		ns = LOBBY_BURST_NS;
	g->cost_ns += ns;
	l->paid_ns = (l->paid_ns > now ? l->paid_ns : now) + ns * LOBBY_SHARE;
}

/* ---- strangers ---- */

void lobby_init(struct lobby *l, struct env *e)
{
	*l = (struct lobby){.env = e, .timer.fire = on_timer};
	TAILQ_INIT(&l->strangers);
	TAILQ_INIT(&l->line);
}

static struct party *party_new(struct lobby *l, struct creds_origin from)
{
	struct party *p = mem_must_alloc(sizeof(*p));
	uint64_t state = from.number ^ from.family << 32;

	p->origin = from;
	p->seat = &l->regulars[splitmix64(&state) % LOBBY_REGULARS];
	p->ticket = ++l->last_ticket;
	return p;
}

static struct guest *oldest_from(struct lobby *l, struct creds_origin from)
{
	struct guest *g;

	TAILQ_FOREACH(g, &l->strangers, link)
		if (origin_same(g->party->origin, from))
			break;
	return g;
}

static struct guest *least_welcome(struct lobby *l, uint64_t now)
{
	struct guest *g, *worst = NULL;

	TAILQ_FOREACH(g, &l->strangers, link) {
		if (now - g->since_ns >= LOBBY_GRACE_NS)
			return g;
		if (!worst || g->party->count > worst->party->count)
			worst = g;
	}
	return worst;
}

struct guest *lobby_enter(struct lobby *l, struct guest *g, struct creds_origin from, unsigned max)
{
	struct guest *oldest = oldest_from(l, from);

	CHECK(!g->party);
	g->party = oldest ? oldest->party : party_new(l, from);
	g->party->count++;
	g->since_ns = env_mono_ns(l->env);
	TAILQ_INSERT_TAIL(&l->strangers, g, link);
	l->count++;
	if (g->party->count > NET_STRANGERS_PER_ADDRESS)
		return oldest;
	return l->count > max ? least_welcome(l, g->since_ns) : NULL;
}

static void forget_stranger(struct lobby *l, struct guest *g, bool admitted)
{
	struct party *p = g->party;

	if (admitted)
		l->paid_ns -= g->cost_ns * LOBBY_SHARE;
	if (g->steps && admitted)
		*p->seat = p->origin;
	else if (g->steps && is_regular(p))
		*p->seat = (struct creds_origin){0};
	TAILQ_REMOVE(&l->strangers, g, link);
	l->count--;
	g->party = NULL;
	if (--p->count == 0)
		mem_free(p);
}

void lobby_leave(struct lobby *l, struct guest *g, bool admitted)
{
	if (!g->party && !g->in_line)
		return;
	leave_line(l, g);
	if (g->party)
		forget_stranger(l, g, admitted);
	wake_with_credit(l);
}
