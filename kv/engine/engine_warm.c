/* Lookups that only warm the caches, for engines that have any. */
#include "kv/engine/engine_internal.h"

void engine_warm(struct engine_warmer *w, const struct engine_lookup *l)
{
	if (!w->missed && w->group->engine->ops->warm)
		w->group->engine->ops->warm(w, l);
}

uint64_t engine_waited_ns(struct engine *e)
{
	return e->ops->waited_ns ? e->ops->waited_ns() : 0;
}
