/* The fibers of a walk or a maker, and their first error. */
#include "fs/tree/tree_internal.h"

#define PATH_SHOWN_MAX 300u /* bytes, so that the reason fits into the message */

struct tree_job {
	struct tree_crew *crew;
	fiber_fn *fn;
	void *arg;
	struct fiber *fiber; /* NULL: it has not begun */
	LIST_ENTRY(tree_job) link;
};

void tree__crew_init(struct tree_crew *c, struct fs *fs)
{
	*c = (struct tree_crew){.fs = fs};
	TAILQ_INIT(&c->waiters);
}

static void job_fiber(void *arg)
{
	struct tree_job *j = arg;
	struct tree_crew *c = j->crew;

	j->fiber = fiber_self();
	j->fn(j->arg);
	LIST_REMOVE(j, link);
	mem_free(j);
	c->count--;
	fs__wake_all(&c->waiters);
	if (c->closer)
		fiber_wake(c->closer);
}

void tree__start(struct tree_crew *c, fiber_fn *fn, void *arg)
{
	struct tree_job *j = mem_must_alloc(sizeof(*j));
	int err;

	*j = (struct tree_job){.crew = c, .fn = fn, .arg = arg};
	err = fiber_start(c->fs->b.fibers, job_fiber, j);
	if (err) {
		mem_free(j);
		(void)tree__fail(c, err, "");
		fn(arg);
		return;
	}
	LIST_INSERT_HEAD(&c->jobs, j, link);
	c->count++;
}

int tree__fail(struct tree_crew *c, int err, const char *path)
{
	size_t len = err ? strlen(path) : 0;

	if (!err || c->err || (c->changing && err == ERR_STALE))
		return c->err;
	if (len == 0)
		c->err = msg_set(&c->m, err, "%s", err_text(err));
	else if (len <= PATH_SHOWN_MAX)
		c->err = msg_set(&c->m, err, "%s: %s", path, err_text(err));
	else
		c->err = msg_set(&c->m, err, "...%s: %s", path + len - PATH_SHOWN_MAX, err_text(err));
	return c->err;
}

int tree__wait(struct tree_crew *c, struct fs_waiters *q)
{
	return c->err ? c->err : tree__fail(c, fs__wait(q), "");
}

int tree__result(const struct tree_crew *c, struct msg *m)
{
	return c->err ? msg_set(m, c->err, "%s", c->m.text) : 0;
}

void tree__crew_stop(struct tree_crew *c)
{
	struct tree_job *j;

	(void)tree__fail(c, ERR_CANCELED, "");
	LIST_FOREACH(j, &c->jobs, link)
		if (j->fiber)
			fiber_interrupt(j->fiber);
	c->closer = fiber_self();
	while (c->count > 0)
		fiber_park();
	c->closer = NULL;
}
