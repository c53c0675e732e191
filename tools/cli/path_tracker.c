/* Only the kernel can follow absolute links, and links outside the mount. A thread asks it, because
 * a mount blocks during an outage, and the loop must still hear timeouts and signals. */
#include "tools/cli/path_tracker.h"

#include <errno.h>
#include <stdatomic.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/thread.h"

struct path_look {
	atomic_uint owners; /* the tracker, and the thread until it is done */
	struct mounted_path path;
	int error;
};

static void let_go(struct path_look *l)
{
	if (!l || atomic_fetch_sub(&l->owners, 1) > 1)
		return;
	mounted_release(&l->path);
	mem_free(l);
}

static void *look_main(void *arg)
{
	struct path_look *l = arg;

	l->error = mounted_resolve_again(&l->path);
	let_go(l);
	return NULL;
}

const char *path_tracker_shortcut(const struct path_tracker *t)
{
	if (!t->path->literal || !t->mounts || t->look || t->dangling || t->warned)
		return NULL;
	return t->mounts == mounted_table_sum(t->path) ? t->path->literal : NULL;
}

static int start(struct path_tracker *t)
{
	struct path_look *l = mem_must_alloc(sizeof(*l));

	t->mounts = mounted_table_sum(t->path);
	atomic_init(&l->owners, 2);
	l->path = (struct mounted_path){.typed = t->path->typed,
					.mount_id = t->path->mount_id,
					.source = mem_must_strdup(t->path->source)};
	if (thread_start("path", THREAD_SAME_SIGNALS, look_main, l, NULL) != 0) {
		mounted_release(&l->path);
		mem_free(l);
		return ERR_NOMEM;
	}
	t->look = l;
	return 0;
}

static int take(struct path_tracker *t, const struct path_look *l)
{
	if (l->error == EXDEV)
		return ERR_IDENTITY;
	if (!l->error) {
		mem_free(t->path->key);
		t->path->key = mem_must_strdup(l->path.key);
		t->path->mount_id = l->path.mount_id;
		mem_free(t->path->literal);
		t->path->literal = l->path.literal ? mem_must_strdup(l->path.literal) : NULL;
	}
	if (!l->error || l->error == ENOENT) {
		t->dangling = l->error != 0;
		t->warned = false;
	} else if (!t->warned) {
		t->warned = true;
		cli_error(0, "warning: cannot follow %s for now: %s; keeping to %s of the store",
			  t->path->typed,
			  l->error == ENOTCONN ? "its mount has ended" : strerror(l->error),
			  t->path->key);
	}
	return 0;
}

int path_tracker_update(struct path_tracker *t)
{
	int err = 0;

	if (!t->path->source)
		return 0;
	if (!t->look) {
		err = start(t);
		for (uint64_t ns = NS_PER_MS; !err && t->look->owners > 1 && ns < NS_PER_S; ns *= 2)
			err = fiber_sleep(ns);
	}
	if (err || t->look->owners > 1)
		return err;
	err = take(t, t->look);
	path_tracker_release(t);
	return err;
}

void path_tracker_release(struct path_tracker *t)
{
	let_go(t->look);
	t->look = NULL;
}
