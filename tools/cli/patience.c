/* See patience.h. */
#include "tools/cli/patience.h"

#include "base/list.h"
#include "tools/cli/cli.h"

#define MOMENT_NS (1500 * NS_PER_MS)

static void on_timer(struct env_timer *t)
{
	const struct patience *p = container_of(t, struct patience, timer);
	const char *why = p->why->text[0] ? p->why->text : "no answer yet";

	if (p->timeout_ns)
		cli_error(0, "still trying, for up to %.3g s: %s", (double)p->timeout_ns / 1e9, why);
	else
		cli_error(0, "still trying: %s", why);
}

void patience_begin(struct patience *p, struct env *env, uint64_t timeout_ns,
		    const struct msg *why)
{
	*p = (struct patience){.env = env, .timeout_ns = timeout_ns, .why = why};
	p->timer.fire = on_timer;
	if (timeout_ns == 0 || timeout_ns > MOMENT_NS)
		env_timer_set(env, &p->timer, env_mono_ns(env) + MOMENT_NS);
}

void patience_end(struct patience *p)
{
	env_timer_cancel(p->env, &p->timer);
}
