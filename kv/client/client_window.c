#include "kv/client/client_window.h"

#include "base/check.h"
#include "base/err.h"
#include "base/limits.h"
#include "base/u64.h"

#define WINDOW_BYTES_MIN (256ull * 1024)
#define FADE_MS		 500u /* the window holds the throughput of about this time */
#define STUCK_NS	 (150 * NS_PER_MS) /* by then, a slow link shows as congested */

struct kv_window_waiter {
	STAILQ_ENTRY(kv_window_waiter) link;
	struct fiber_cond turn;
};

static void fade(struct kv_window *w, uint64_t now_ns)
{
	uint64_t ms = (now_ns - w->done_ns) / NS_PER_MS;

	w->done -= w->done * u64_min(ms, FADE_MS) / FADE_MS;
	w->done_ns += ms * NS_PER_MS;
}

static bool fits(const struct kv_window *w, size_t bytes)
{
	return w->flying + w->ahead + bytes <= WINDOW_BYTES_MIN + w->done;
}

/* Several full requests keep the link busy, and their ids would push out those that went ahead. */
bool kv__window_has_spare(const struct kv_window *w, size_t bytes)
{
	return w->flying > 0 && w->flying <= COMMAND_SIZE_MAX && STAILQ_EMPTY(&w->waiters) &&
	       fits(w, bytes);
}

/* Calls that wait for a lock or a majority leave the link idle, and must not hold up others. The
 * window then doubles, until the link shows that it is full. */
static bool admits(struct kv_window *w, struct kv_transport *t, size_t bytes, uint64_t now_ns)
{
	fade(w, now_ns);
	if (w->flying > 0 && !fits(w, bytes)) {
		if (now_ns - w->fitted_ns < STUCK_NS || kv__is_congested(t))
			return false;
		w->done = 2 * w->flying;
	}
	w->fitted_ns = now_ns;
	return true;
}

static void wake_first(struct kv_window *w)
{
	if (!STAILQ_EMPTY(&w->waiters))
		fiber_cond_broadcast(&STAILQ_FIRST(&w->waiters)->turn);
}

int kv__window_enter(struct kv_window *w, struct env *env, struct kv_transport *t, size_t bytes,
		     uint64_t deadline_ns)
{
	struct kv_window_waiter self = {0};
	int err = 0;

	if (STAILQ_EMPTY(&w->waiters))
		STAILQ_INIT(&w->waiters);
	STAILQ_INSERT_TAIL(&w->waiters, &self, link);
	while (!err) {
		bool first = STAILQ_FIRST(&w->waiters) == &self;
		uint64_t now = env_mono_ns(env);
		uint64_t until = first ? u64_min(deadline_ns, now + STUCK_NS) : deadline_ns;

		if (first && admits(w, t, bytes, now))
			break;
		if (now >= deadline_ns)
			err = ERR_TIMEOUT;
		else if (fiber_cond_wait(&self.turn, until) == ERR_INTERRUPTED)
			err = ERR_INTERRUPTED;
	}
	STAILQ_REMOVE(&w->waiters, &self, kv_window_waiter, link);
	if (!err)
		w->flying += bytes;
	wake_first(w);
	return err;
}

void kv__window_leave(struct kv_window *w, struct env *env, size_t bytes, bool answered)
{
	CHECK(w->flying >= bytes);
	fade(w, env_mono_ns(env));
	w->flying -= bytes;
	if (answered)
		w->done += bytes;
	wake_first(w);
}
