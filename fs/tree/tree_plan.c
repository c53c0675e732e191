/* Decides what a restore keeps, deletes, copies and links. */
#include <stdlib.h>

#include "fs/tree/tree_restore_internal.h"

#define ENTRY_COST 16384u /* bytes of data that take as long to copy as an entry */

struct level { /* what the old tree has at one name on the present path */
	bool is_dir, copied, stamped;
	int64_t mtime_ns;
};

struct planner {
	const struct fs_tree_pair *pair;
	struct tree_plan *plan;
	struct buf levels;
};

static int by_path(const void *path, const void *step)
{
	return fs_tree_path_cmp(path, ((const struct tree_step *)step)->path);
}

const struct tree_step *tree__plan_find(const struct tree_plan *plan, const char *path)
{
	if (plan->step_count == 0)
		return NULL;
	return bsearch(path, plan->steps, plan->step_count, sizeof(*plan->steps), by_path);
}

static int stamp(struct tree_plan *plan, struct level *dir, const char *path, size_t len)
{
	struct tree_stamp s = {.mtime_ns = dir->mtime_ns};

	if (!dir->is_dir || dir->stamped)
		return 0;
	if (buf_reserve(&plan->stamp_bytes, sizeof(s)))
		return ERR_NOMEM;
	dir->stamped = true;
	s.path = mem_must_printf("%.*s", (int)len, path);
	buf_add(&plan->stamp_bytes, &s, sizeof(s));
	plan->stamps = (void *)plan->stamp_bytes.data;
	plan->stamp_count++;
	return 0;
}

static int add_step(struct tree_plan *plan, const struct tree_meeting *x, enum tree_action action)
{
	struct tree_step s = {.action = action};

	if (buf_reserve(&plan->step_bytes, sizeof(s)))
		return ERR_NOMEM;
	s.path = mem_must_strdup(x->path);
	s.link = action == TREE_LINK ? mem_must_strdup(x->old_link) : NULL;
	if (x->old) {
		s.old = x->old->ino;
		s.old_mode = x->old->mode;
	}
	if (x->old && (action == TREE_COPY || action == TREE_INSIDE))
		s.cost = ENTRY_COST + x->old->size;
	if (x->new) {
		s.new = x->new->ino;
		s.new_mode = x->new->mode;
	}
	buf_add(&plan->step_bytes, &s, sizeof(s));
	plan->steps = (void *)plan->step_bytes.data;
	plan->step_count++;
	return 0;
}

/* An inode stays only under the same first name, so two old files never become one. Only a directory
 * gets other attributes in place. A file may have a name outside the tree, or be open for a user who
 * must not get its old owner's rights. */
static int judge(const struct planner *pl, const struct tree_meeting *x, enum tree_verdict *out)
{
	int err;

	*out = TREE_OTHER_CONTENTS;
	if (!x->old || !x->new || !x->old_link != !x->new_link)
		return 0;
	if (x->old_link) {
		if (strcmp(x->old_link, x->new_link) == 0 && !tree__plan_find(pl->plan, x->old_link))
			*out = TREE_SAME;
		return 0;
	}
	err = tree__judge(pl->pair, x->old, x->new, out);
	if (*out == TREE_OTHER_ATTRIBUTES && !S_ISDIR(x->new->mode))
		*out = TREE_OTHER_CONTENTS;
	return err;
}

static int replace(struct planner *pl, const struct tree_meeting *x, struct level *here)
{
	struct level *above = x->depth > 0 ? here - 1 : NULL;
	const char *slash = strrchr(x->path, '/');
	enum tree_action action = above && above->copied ? TREE_INSIDE : TREE_COPY;
	int err;

	if (!x->old || x->old_link)
		action = x->old ? TREE_LINK : TREE_NOTHING;
	here->copied = true;
	err = add_step(pl->plan, x, action);
	if (err || !above || action == TREE_INSIDE)
		return err;
	return stamp(pl->plan, above, x->path, slash ? (size_t)(slash - x->path) : 0);
}

static int meet(void *ctx, const struct tree_meeting *x)
{
	struct planner *pl = ctx;
	enum tree_verdict verdict;
	struct level *here;
	int err = judge(pl, x, &verdict);

	buf_resize(&pl->levels, (x->depth + 1ull) * sizeof(*here));
	if (err || !buf_ok(&pl->levels))
		return err ? err : ERR_NOMEM;
	here = (struct level *)(void *)pl->levels.data + x->depth;
	*here = (struct level){.is_dir = x->old && S_ISDIR(x->old->mode),
			       .mtime_ns = x->old ? x->old->mtime_ns : 0};
	if (verdict == TREE_OTHER_CONTENTS || !x->new)
		return replace(pl, x, here);
	if (verdict == TREE_OTHER_ATTRIBUTES)
		return add_step(pl->plan, x, TREE_ADJUST);
	return here->mtime_ns == x->new->mtime_ns ? 0 : stamp(pl->plan, here, x->path, strlen(x->path));
}

int tree__plan(struct tree_plan *plan, const struct fs_tree_pair *p, fs_ino old_top, fs_ino new_top,
	       struct msg *m)
{
	struct planner pl = {.pair = p, .plan = plan};
	int err = tree__merge(p, (struct tree_tops){old_top, new_top, NULL}, meet, &pl, m);

	buf_release(&pl.levels);
	return err;
}

void tree__plan_release(struct tree_plan *plan)
{
	for (size_t i = 0; i < plan->step_count; i++) {
		mem_free(plan->steps[i].path);
		mem_free(plan->steps[i].link);
	}
	for (size_t i = 0; i < plan->stamp_count; i++)
		mem_free(plan->stamps[i].path);
	buf_release(&plan->step_bytes);
	buf_release(&plan->stamp_bytes);
}
