/* Keeps the errors of a doomed view from its command, until the holder has stopped that command
 * (README.md, "Guarded views"). Waiters know the view by its id, because it may end meanwhile. */
#include "base/err.h"
#include "mount/views/mount_views.h"

/* A waiting call can hold locks of the kernel that all trees share, such as the one for renames. So
 * a holder that is stopped or hostile gets no more time than this. */
constexpr uint64_t GUARD_NS = 5 * NS_PER_S;

/* The signal that stops the caller also interrupts its request, which must go on waiting. */
static void raise_alarm(struct mount_view *v, int why)
{
	struct mount *mt = v->mount;
	uint64_t id = v->id;
	int err = 0;

	if (!v->alarm)
		v->alarm_ns = env_mono_ns(loop_env(mt->loop));
	if (v->alarm != ERR_CANCELED) /* after an abort, the holder must not retry */
		v->alarm = why;
	for (uint64_t end_ns = v->alarm_ns + GUARD_NS;
	     err != ERR_TIMEOUT && !mt->stopping && mount__view_find(mt, id);) {
		fiber_interrupt_clear();
		err = fiber_cond_wait(&mt->views->ended, end_ns);
	}
}

/* A process closes files in exec and exit, while the holder cannot look at it in /proc. */
int mount__guard_error(struct mount_view *v, uint32_t opcode, int errnum)
{
	if (!errnum || !v || !v->guarded || v->state != VIEW_OPEN || !mount__view_doomed(v))
		return errnum;
	if (opcode == FUSE_FLUSH || opcode == FUSE_RELEASE || opcode == FUSE_RELEASEDIR)
		return 0;
	raise_alarm(v, mount__view_doomed(v));
	return errnum;
}

bool mount__guard_abort(struct mount_view *v)
{
	struct mount *mt = v->mount;
	uint64_t id = v->id;

	raise_alarm(v, ERR_CANCELED);
	v = mount__view_find(mt, id);
	return v && v->state == VIEW_OPEN;
}
