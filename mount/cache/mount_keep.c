/* Watches open files for other mounts' changes.
 *
 * Before a read(2), the kernel asks for the file's attributes. Mappings, sendfile and splice use
 * pages and size without asking. So a fiber, the keeper, waits for each change and has the file
 * refreshed; until then the other mount's write is not over (fs_keep).
 *
 *     NONE --> YOUNG --KEEP_AFTER_NS, a recall, no lease--> STARTING --answer--> ON
 *                ^                                                                |
 *                `------------ this mount has written it, and has the lease ------'
 *
 * A YOUNG file needs no watch yet: another mount's write first recalls the lease on its inode, which
 * starts the watch in time. So short opens and this mount's own writes cost no requests.
 */
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/u64.h"
#include "mount/cache/mount_pages.h"

#define KEEP_AFTER_NS (25 * NS_PER_MS)
#define KEEP_START_NS (250 * NS_PER_MS) /* callers wait so long for a watch; a group may be full */
#define KEEP_ERROR_NS (100 * NS_PER_MS)
#define KEEP_MAX      8192u /* watches; the oldest file then loses its watch and its pages */

struct mount_keep {
	struct mount *mount;
	TAILQ_HEAD(, mount_pages) young, watched; /* the oldest first */
	uint32_t watched_count;
	struct env_timer next;
};

/* The refresh waits for this mount's writes, and their replies may wait for this keeper, or for
 * another mount's that is in the same position. So the keeper does not wait while one runs. */
static bool may_wait(const struct mount_pages *p)
{
	return p->writes == 0 && !p->flushing && !fiber_interrupted();
}

static void catch_up(struct mount_pages *p)
{
	uint64_t ticket;

	/* Other mounts' writes must not keep an upgrade from coming to rest. */
	while (p->mount->pause.parking && may_wait(p))
		(void)fiber_cond_wait(&p->progress, FIBER_NO_DEADLINE);
	p->behind = p->mount->pause.parking;
	if (p->behind)
		return;
	ticket = mount__refresh_ask(p);
	while (p->done < ticket && may_wait(p))
		(void)fiber_cond_wait(&p->progress, FIBER_NO_DEADLINE);
}

void mount__keep_resume(struct mount_pages *p)
{
	if (p->behind)
		(void)mount__refresh_ask(p);
	p->behind = false;
	fiber_cond_broadcast(&p->progress);
}

static void keeper_main(void *arg)
{
	struct mount_pages *p = arg;
	struct mount *mt = p->mount;
	uint64_t version = 0;

	p->keeper = fiber_self();
	while (p->watch >= WATCH_STARTING) {
		int err = fs_keep(mt->fs, p->inode->ino, &version);

		if (p->watch == WATCH_STARTING && !fiber_interrupted()) {
			p->watch = WATCH_ON;
			fiber_cond_broadcast(&p->progress);
		}
		if (err)
			(void)fiber_sleep(KEEP_ERROR_NS);
		if (p->watch == WATCH_ON)
			catch_up(p);
		if (!fiber_interrupted())
			continue;
		fiber_interrupt_clear(); /* the watch has ended, and may have started again */
		if (p->watch != WATCH_STARTING && !mt->stopping)
			fs_keep_end(mt->fs, p->inode->ino);
		fiber_interrupt_clear();
		version = 0;
	}
	p->keeper = NULL;
	p->kept = false;
	fiber_cond_broadcast(&p->progress);
	mount__pages_settle(p);
}

void mount__keep_end(struct mount_pages *p)
{
	struct mount_keep *k = p->mount->keep;

	if (p->watch == WATCH_YOUNG) {
		TAILQ_REMOVE(&k->young, p, keep_link);
	} else if (p->watch != WATCH_NONE) {
		TAILQ_REMOVE(&k->watched, p, keep_link);
		k->watched_count--;
	}
	if (p->keeper)
		fiber_interrupt(p->keeper);
	p->watch = WATCH_NONE;
	fiber_cond_broadcast(&p->progress);
}

/* A file without pages needs no watch, and the next page that it fills starts one. */
static void evict(struct mount_pages *p)
{
	mount__keep_end(p);
	p->flush = true;
	(void)mount__refresh_ask(p);
}

static void start(struct mount_pages *p)
{
	struct mount_keep *k = p->mount->keep;

	if (k->watched_count == KEEP_MAX)
		evict(TAILQ_FIRST(&k->watched));
	TAILQ_REMOVE(&k->young, p, keep_link);
	TAILQ_INSERT_TAIL(&k->watched, p, keep_link);
	k->watched_count++;
	p->watch = WATCH_STARTING;
	p->watch_ns = env_mono_ns(loop_env(p->mount->loop));
	if (p->keeper) /* it must not wait for the end of the last watch */
		fiber_interrupt(p->keeper);
	if (!p->kept && fiber_start(loop_fibers(p->mount->loop), keeper_main, p) != 0)
		logger_die("out of memory for the watch of a file");
	p->kept = true;
}

static void start_due(struct env_timer *t)
{
	struct mount_keep *k = container_of(t, struct mount_keep, next);
	struct env *env = loop_env(k->mount->loop);
	struct mount_pages *p;

	while ((p = TAILQ_FIRST(&k->young)) != NULL &&
	       p->watch_ns + KEEP_AFTER_NS <= env_mono_ns(env))
		start(p);
	if (p)
		env_timer_set(env, t, p->watch_ns + KEEP_AFTER_NS);
}

void mount__keep_soon(struct mount_pages *p)
{
	struct mount_keep *k = p->mount->keep;
	struct env *env = loop_env(p->mount->loop);

	if (p->watch != WATCH_NONE || p->readers == 0 || mount__pages_in_view(p))
		return;
	p->watch = WATCH_YOUNG;
	p->watch_ns = env_mono_ns(env);
	TAILQ_INSERT_TAIL(&k->young, p, keep_link);
	if (!k->next.armed)
		env_timer_set(env, &k->next, p->watch_ns + KEEP_AFTER_NS);
}

int mount__keep_now(struct mount_pages *p)
{
	struct env *env = loop_env(p->mount->loop);
	uint64_t end_ns = env_mono_ns(env) + KEEP_START_NS;

	for (;;) {
		mount__keep_soon(p);
		if (p->watch == WATCH_YOUNG)
			start(p);
		end_ns = u64_min(end_ns, p->watch_ns + KEEP_START_NS);
		if (p->watch != WATCH_STARTING || env_mono_ns(env) >= end_ns)
			return 0;
		if (fiber_interrupted())
			return ERR_INTERRUPTED;
		(void)fiber_cond_wait(&p->progress, end_ns);
	}
}

void mount__keep_written(struct mount_pages *p)
{
	bool leased = p->watch != WATCH_NONE && fs_is_leased(p->mount->fs, p->inode->ino);

	if (!leased && p->watch == WATCH_YOUNG)
		start(p);
	if (!leased || p->watch != WATCH_ON)
		return;
	(void)mount__refresh_ask(p); /* the keeper may not have heard of all changes yet */
	mount__keep_end(p);
	mount__keep_soon(p);
}

void mount__keep_hurry(void *mount)
{
	struct mount_keep *k = ((struct mount *)mount)->keep;

	while (!TAILQ_EMPTY(&k->young))
		start(TAILQ_FIRST(&k->young));
}

void mount__keep_new(struct mount *mt)
{
	struct mount_keep *k = mem_must_alloc(sizeof(*k));

	*k = (struct mount_keep){.mount = mt, .next = {.fire = start_due}};
	TAILQ_INIT(&k->young);
	TAILQ_INIT(&k->watched);
	mt->keep = k;
}

void mount__keep_free(struct mount *mt)
{
	if (mt->keep)
		env_timer_cancel(loop_env(mt->loop), &mt->keep->next);
	mem_free(mt->keep);
	mt->keep = NULL;
}
