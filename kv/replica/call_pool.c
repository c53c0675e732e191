#include "kv/replica/call_pool.h"

#include <uthash.h>

#include "base/check.h"
#include "base/mem.h"

struct pool_share { /* exists while it has a call */
	UT_hash_handle hh;
	uint32_t pass;
	bool is_tenant;
	uint32_t seated, visits;
	TAILQ_HEAD(, pool_call) calls; /* the seated ones, the oldest first */
};

static struct pool_share *share_of(const struct call_pool *p, const struct kv_caller *c)
{
	struct pool_share *s = NULL;

	HASH_FIND(hh, p->shares, &c->pass, sizeof(c->pass), s);
	return s;
}

static bool tenants_are_full(const struct call_pool *p, const struct kv_caller *c)
{
	return c->tenant && p->seated_tenants >= KV_WATCHES_MAX / 2;
}

static bool is_full(const struct call_pool *p, const struct kv_caller *c)
{
	return p->seated >= KV_WATCHES_MAX || tenants_are_full(p, c);
}

/* The loser keeps at least as many seats as the winner then has, so it cannot take that seat back. */
struct pool_call *call_pool_loser(const struct call_pool *p, const struct kv_caller *c)
{
	const struct pool_share *own, *most = NULL;

	if (!is_full(p, c))
		return NULL;
	own = share_of(p, c);
	for (const struct pool_share *s = p->shares; s; s = s->hh.next)
		if ((s->is_tenant || !tenants_are_full(p, c)) &&
		    (!most || s->seated > most->seated))
			most = s;
	CHECK(most);
	return most->seated >= (own ? own->seated : 0) + 2 ? TAILQ_FIRST(&most->calls) : NULL;
}

bool call_pool_enter(struct call_pool *p, const struct kv_caller *c, struct pool_call *call)
{
	struct pool_share *s = share_of(p, c);

	if (!s) {
		s = mem_must_alloc(sizeof(*s));
		*s = (struct pool_share){.pass = c->pass, .is_tenant = c->tenant};
		TAILQ_INIT(&s->calls);
		HASH_ADD(hh, p->shares, pass, sizeof(s->pass), s);
	}
	*call = (struct pool_call){.share = s, .is_seated = !is_full(p, c)};
	if (!call->is_seated) {
		if (s->visits == POOL_VISITS_MAX)
			return false;
		s->visits++;
		return true;
	}
	TAILQ_INSERT_TAIL(&s->calls, call, link);
	s->seated++;
	p->seated++;
	p->seated_tenants += s->is_tenant;
	return true;
}

void call_pool_leave(struct call_pool *p, struct pool_call *call)
{
	struct pool_share *s = call->share;

	CHECK(call->is_seated ? s->seated > 0 : s->visits > 0);
	if (call->is_seated) {
		TAILQ_REMOVE(&s->calls, call, link);
		s->seated--;
		p->seated--;
		p->seated_tenants -= s->is_tenant;
	} else {
		s->visits--;
	}
	if (s->seated + s->visits > 0)
		return;
	HASH_DEL(p->shares, s);
	mem_free(s);
}
