/* While a node leads meta at level 2, a fiber of it buries sessions and raises the floor.
 * kv/client/client_bury.c finds the silent ones; this file adds those that the roster ends. */
#include "base/mem.h"
#include "kv/node/node_internal.h"

#define SOON_NS	   (20 * NS_PER_MS)
#define AGAIN_NS   (400 * NS_PER_MS) /* after a new roster: a record may have been on its way */
#define OPENING_NS (10 * NS_PER_S)   /* an id has so long to get its record before the floor comes */

struct burier {
	struct kv_burial burial;
	struct kv_node *node;
	uint64_t issued, issued_ns;
	uint32_t sessions[KV_PASSES_MAX]; /* in this look, by the index of the pass */
};

static bool is_in_office(const struct kv_node *n)
{
	return !n->stopping && n->roster.level > 1 && kv_replica_serving(n->list[0]->replica);
}

static bool has_left(const struct node_sessions *s, uint64_t id)
{
	for (uint32_t i = 0; i < KV_LEAVERS_MAX; i++)
		if (s->leavers[i] == id)
			return true;
	return false;
}

static bool is_over(struct kv_burial *burial, uint64_t id)
{
	struct burier *b = container_of(burial, struct burier, burial);
	const struct kv_access *a = &b->node->roster.access;
	uint32_t owner = kv_id_owner(a, id);
	const struct kv_pass *p = kv_access_pass(a, owner);

	if (owner && (kv_access_is_revoked(a, owner) || has_left(&b->node->sessions, id)))
		return true;
	return p && (p->role == KV_ROLE_READER || p->tenancy.count) &&
	       ++b->sessions[p - a->passes] > KV_READER_SESSIONS_MAX;
}

static void follow_count(struct burier *b, struct kv_client *c)
{
	struct kv_node *n = b->node;
	bool closed = n->roster.access.door == KV_DOOR_CLOSED;

	if ((b->issued_ns && env_mono_ns(n->env) < b->issued_ns + OPENING_NS) ||
	    kv__ask_meta(n, c, 0, NULL) != 0)
		return;
	b->burial.floor_max = b->issued;
	b->issued = closed ? kv_id_make(n->sessions.issued + 1, 0) : n->sessions.issued + 1;
	b->issued_ns = env_mono_ns(n->env);
}

static void on_timer(struct env_timer *t)
{
	struct node_sessions *s = container_of(t, struct node_sessions, look_timer);

	s->look_due = true;
	if (s->resting)
		fiber_wake(s->burier.fiber);
}

void kv__bury_look_within(struct kv_node *n, uint64_t ns)
{
	struct env_timer *t = &n->sessions.look_timer;
	uint64_t at = env_mono_ns(n->env) + ns;

	t->fire = on_timer;
	if (n->sessions.burier.running && (!t->armed || at < t->at_ns))
		env_timer_set(n->env, t, at);
}

static void bury_main(struct kv_node *n, struct kv_client *c)
{
	struct burier *b = mem_must_alloc(sizeof(*b));
	struct node_sessions *s = &n->sessions;
	uint32_t era = n->gate.era; /* its connections must not outlast a close */

	b->node = n;
	b->burial.is_over = is_over;
	b->burial.expires = kv__defer_expires;
	s->watcher = c;
	while (is_in_office(n) && era == n->gate.era) {
		s->look_due = false;
		if (env_mono_ns(n->env) < s->roster_ns + AGAIN_NS)
			kv__bury_look_within(n, AGAIN_NS);
		memset(b->sessions, 0, sizeof(b->sessions));
		follow_count(b, c);
		kv__bury_look_within(n, kv_client_bury(c, &b->burial));
		if (b->burial.silent)
			kv__defer_search(n);
		else
			s->most_free = 0;
		s->resting = true;
		while (!s->look_due && !n->stopping)
			fiber_park();
		s->resting = false;
	}
	fiber_group_join(&s->claim_search);
	fiber_group_join(&s->space_search);
	s->watcher = NULL;
	mem_free(b);
	if (era != n->gate.era)
		kv__tend_soon(n);
}

void kv__bury_tend(struct kv_node *n)
{
	struct node_sessions *s = &n->sessions;

	if (!is_in_office(n)) {
		kv__bury_look_within(n, 0); /* it ends */
		return;
	}
	if (n->roster.access.door == KV_DOOR_CLOSED && s->roster_seen != n->roster.version) {
		s->roster_seen = n->roster.version;
		s->roster_ns = env_mono_ns(n->env);
		kv__bury_look_within(n, 0);
	}
	kv__chore_start(n, &s->burier, bury_main);
}

void kv__bury_leaver(struct kv_node *n, uint64_t id)
{
	struct node_sessions *s = &n->sessions;

	s->leavers[s->leaver_count++ % KV_LEAVERS_MAX] = id;
	kv__bury_look_within(n, SOON_NS);
}
