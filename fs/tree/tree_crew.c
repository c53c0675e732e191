/* The fibers of a walk or a maker, and their first error. */
#include "fs/tree/tree_internal.h"

#define PATH_SHOWN_MAX 300u /* bytes, so that the reason fits into the message */

void tree__crew_init(struct tree_crew *c, struct fs *fs)
{
	*c = (struct tree_crew){.fs = fs};
}

void tree__start(struct tree_crew *c, fiber_fn *fn, void *arg)
{
	int err = fiber_group_start(&c->jobs, c->fs->b.fibers, fn, arg);

	if (err) {
		(void)tree__fail(c, err, "");
		fn(arg);
	}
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

int tree__wait(struct tree_crew *c, struct fiber_cond *q)
{
	return c->err ? c->err : tree__fail(c, fs__wait(q), "");
}

int tree__result(const struct tree_crew *c, struct msg *m)
{
	return c->err ? msg_set(m, c->err, "%s", c->m.text) : 0;
}

void tree__crew_stop(struct tree_crew *c)
{
	(void)tree__fail(c, ERR_CANCELED, "");
	fiber_group_interrupt(&c->jobs);
	fiber_group_join(&c->jobs);
}
