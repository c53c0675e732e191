/* Files that are open for reading, and what the kernel believes of them.
 *
 * Before a read(2) the kernel asks for the file's size and time. Before sendfile, splice and
 * copy_file_range it does not: it goes by the pages and the size that it has. So for each file that is
 * open for reading this mount waits for changes by others, and has the kernel ask anew; until then
 * their write is not over (fs_keep).
 *
 *     open --KEEP_AFTER_NS--> waits for a change <--> the kernel asks, if it is out of date
 *                             | closed
 *                             `--> ends
 *
 * Files that are closed again at once cost nothing, and only so many begin in a second: reading a whole
 * tree must not cost a request more for each file. A file that is open for writing here is looked at
 * every KEEP_OWN_NS instead, or each write of this mount would be news; and once after it was closed.
 */
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/stack_signal.h"
#include "mount/mount_internal.h"

#define KEEP_AFTER_NS  (1 * NS_PER_MS)
#define KEEP_OWN_NS    (50 * NS_PER_MS)
#define KEEP_ERROR_NS  (100 * NS_PER_MS)
#define KEEP_EVERY_NS  (20 * NS_PER_MS) /* one more may begin ... */
#define KEEP_AT_ONCE   64u	       /* ... and so many that did not before */
#define KEEP_MAX       1024u	       /* fibers; the others wait until one ends */

struct keep { /* a file that is open for reading */
	UT_hash_handle hh;
	fs_ino ino;
	uint32_t opens;
	struct mount *mount;
	struct fiber *fiber; /* NULL: it waits for its turn, in `young` */
	bool running, asked;
	bool own; /* waits as for a file that is open for writing here */
	uint64_t since_ns;
	TAILQ_ENTRY(keep) link;
};

struct mount_keep {
	struct mount *mount;
	struct keep *files;
	TAILQ_HEAD(, keep) young; /* the first one to begin first */
	struct env_timer next;
	uint64_t budget_ns; /* KEEP_EVERY_NS for each that may begin now */
	uint64_t budget_at_ns;
	uint32_t running;
	bool stopping, unsupported;
	struct fiber *stopper;
};

/* ---- the kernel asks ---- */

/* On a thread of mount_inval.c: a stat of the file, by its number. Without the right to open by number
 * the kernel keeps the old size, and drops the pages. */
static void ask_for_kernel(void *ctx)
{
	const struct keep *k = ctx;
	const struct mount *mt = k->mount;
	struct {
		struct file_handle head;
		uint32_t fid[3]; /* as FUSE makes them: node id, generation */
	} h = {.head = {.handle_bytes = sizeof(h.fid), .handle_type = 0x81},
	       .fid = {(uint32_t)(k->ino >> 32), (uint32_t)k->ino, 0}};
	struct statx sx;
	int top, fd = -1;

	stack_signal_hold();
	top = open(mt->cfg->mountpoint, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (top >= 0 && statx(top, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &sx) == 0 &&
	    makedev(sx.stx_dev_major, sx.stx_dev_minor) == mt->device)
		fd = open_by_handle_at(top, &h.head, O_PATH | O_CLOEXEC);
	if (fd < 0 || statx(fd, "", AT_EMPTY_PATH | AT_STATX_FORCE_SYNC, STATX_BASIC_STATS, &sx) != 0)
		(void)fuse_lowlevel_notify_inval_inode(mt->session, k->ino, 0, 0);
	if (fd >= 0)
		close(fd);
	if (top >= 0)
		close(top);
	stack_signal_allow();
}

static void kernel_asked(void *ctx)
{
	struct keep *k = ctx;

	k->asked = true;
	fiber_wake(k->fiber);
}

static void refresh(struct keep *k)
{
	struct mount *mt = k->mount;
	struct fs_attr a;

	if (fs_getattr(mt->fs, k->ino, &a) != 0 || mount__versions_shown(mt->inodes, &a))
		return;
	k->asked = false;
	mount__inval_run(mt->inval, ask_for_kernel, kernel_asked, k);
	while (!k->asked)
		fiber_park();
}

/* ---- one file ---- */

static void begin_next(struct mount_keep *ks);

static void keep_free(struct mount_keep *ks, struct keep *k)
{
	HASH_DEL(ks->files, k);
	if (!k->running)
		TAILQ_REMOVE(&ks->young, k, link);
	mem_free(k);
}

static void keep_main(void *arg)
{
	struct keep *k = arg;
	struct mount *mt = k->mount;
	struct mount_keep *ks = mt->keep;
	uint64_t version = 0;
	bool held = false;

	k->fiber = fiber_self();
	while (k->opens > 0 && !ks->stopping && !ks->unsupported) {
		int err;

		k->own = fs_written_here(mt->fs, k->ino);
		err = fs_keep(mt->fs, k->ino, !k->own, &version);
		held = !k->own;
		if (err == ERR_INTERRUPTED) /* closed, or written here no more; maybe opened again */
			fiber_interrupt_clear();
		else if (err == ERR_UNSUPPORTED)
			ks->unsupported = true;
		else if (err)
			(void)fiber_sleep(KEEP_ERROR_NS);
		if (k->own && k->opens > 0 && !ks->stopping)
			(void)fiber_sleep(KEEP_OWN_NS);
		if (k->opens > 0 && !ks->stopping)
			refresh(k);
	}
	fiber_interrupt_clear();
	if (held && !ks->stopping)
		fs_keep_end(mt->fs, k->ino);
	ks->running--;
	k->fiber = NULL;
	if (k->opens > 0 && !ks->stopping && !ks->unsupported) { /* opened again meanwhile */
		k->running = false;
		TAILQ_INSERT_TAIL(&ks->young, k, link);
	} else {
		keep_free(ks, k);
	}
	begin_next(ks);
	if (ks->stopper)
		fiber_wake(ks->stopper);
}

/* ---- whose turn it is ---- */

static bool may_begin(struct mount_keep *ks, uint64_t now)
{
	ks->budget_ns += now - ks->budget_at_ns;
	ks->budget_at_ns = now;
	if (ks->budget_ns > KEEP_AT_ONCE * KEEP_EVERY_NS)
		ks->budget_ns = KEEP_AT_ONCE * KEEP_EVERY_NS;
	return ks->budget_ns >= KEEP_EVERY_NS && ks->running < KEEP_MAX;
}

static void begin_next(struct mount_keep *ks)
{
	struct env *env = loop_env(ks->mount->loop);
	uint64_t now = env_mono_ns(env);
	struct keep *k;

	while (!ks->stopping && !ks->unsupported && (k = TAILQ_FIRST(&ks->young)) != NULL) {
		uint64_t at = k->since_ns + KEEP_AFTER_NS;

		if (at <= now && !may_begin(ks, now))
			at = now + KEEP_EVERY_NS;
		if (at > now) {
			if (!ks->next.armed)
				env_timer_set(env, &ks->next, at);
			return;
		}
		if (fiber_start(loop_fibers(ks->mount->loop), keep_main, k) != 0)
			return;
		TAILQ_REMOVE(&ks->young, k, link);
		k->running = true;
		ks->running++;
		ks->budget_ns -= KEEP_EVERY_NS;
	}
}

static void turn_comes(struct env_timer *t)
{
	begin_next(container_of(t, struct mount_keep, next));
}

void mount__keep_opened(struct mount *mt, fs_ino ino)
{
	struct mount_keep *ks = mt->keep;
	struct keep *k;

	HASH_FIND(hh, ks->files, &ino, sizeof(ino), k);
	if (!k) {
		k = mem_must_alloc(sizeof(*k));
		*k = (struct keep){.ino = ino, .mount = mt};
		k->since_ns = env_mono_ns(loop_env(mt->loop));
		HASH_ADD(hh, ks->files, ino, sizeof(k->ino), k);
		TAILQ_INSERT_TAIL(&ks->young, k, link);
	}
	k->opens++;
	begin_next(ks);
}

void mount__keep_closed(struct mount *mt, fs_ino ino)
{
	struct mount_keep *ks = mt->keep;
	struct keep *k;

	HASH_FIND(hh, ks->files, &ino, sizeof(ino), k);
	CHECK(k && k->opens > 0);
	if (--k->opens > 0)
		return;
	if (!k->running)
		keep_free(ks, k);
	else if (k->fiber)
		fiber_interrupt(k->fiber);
}

void mount__keep_unwritten(struct mount *mt, fs_ino ino)
{
	struct keep *k;

	HASH_FIND(hh, mt->keep->files, &ino, sizeof(ino), k);
	if (k && k->fiber && k->own && !fs_written_here(mt->fs, ino))
		fiber_interrupt(k->fiber);
}

/* ---- all of it ---- */

void mount__keep_new(struct mount *mt)
{
	struct mount_keep *ks = mem_must_alloc(sizeof(*ks));

	*ks = (struct mount_keep){.mount = mt, .next = {.fire = turn_comes}};
	TAILQ_INIT(&ks->young);
	ks->budget_at_ns = env_mono_ns(loop_env(mt->loop));
	ks->budget_ns = KEEP_AT_ONCE * KEEP_EVERY_NS;
	mt->keep = ks;
}

void mount__keep_stop(struct mount *mt)
{
	struct mount_keep *ks = mt->keep;
	struct keep *k, *next;

	if (!ks)
		return;
	ks->stopping = true;
	env_timer_cancel(loop_env(mt->loop), &ks->next);
	HASH_ITER(hh, ks->files, k, next)
		if (k->fiber)
			fiber_interrupt(k->fiber);
	ks->stopper = fiber_self();
	while (ks->running > 0)
		fiber_park();
	ks->stopper = NULL;
}

void mount__keep_free(struct mount *mt)
{
	struct mount_keep *ks = mt->keep;
	struct keep *k, *next;

	if (!ks)
		return;
	HASH_ITER(hh, ks->files, k, next)
		keep_free(ks, k);
	mem_free(ks);
	mt->keep = NULL;
}
