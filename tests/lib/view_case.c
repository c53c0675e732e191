#include "tests/lib/view_case.h"

#include <stdio.h>

void vc_begin_with(struct view_case *c, struct fsx_mount *m, const struct fs_view_options *o)
{
	*c = (struct view_case){.in = {.x = m->x}};
	CHECK_OK(fs_view_begin(m->fs, o, &c->view));
	CHECK(c->view);
	c->in.fs = fs_view_fs(c->view);
}

void vc_begin(struct view_case *c, struct fsx_mount *m)
{
	vc_begin_with(c, m, &(struct fs_view_options){.bytes_max = 256u << 20});
}

static void note_conflict(void *ctx, const char *path, bool locked)
{
	struct view_case *c = ctx;
	size_t len = strlen(c->text);

	snprintf(c->text + len, sizeof(c->text) - len, "%s%s;", locked ? "locked " : "", path);
}

int vc_validate(struct view_case *c)
{
	c->text[0] = '\0';
	return fs_view_validate(c->view,
				&(struct fs_view_report){.conflict = note_conflict, .ctx = c});
}

int vc_commit(struct view_case *c)
{
	int err;

	c->text[0] = '\0';
	err = fs_view_commit(c->view,
			     &(struct fs_view_report){.conflict = note_conflict, .ctx = c});
	if (err != ERR_BUSY) {
		fs_view_free(c->view);
		c->view = NULL;
	}
	return err;
}

static void note_change(void *ctx, const struct fs_view_change *x)
{
	struct view_case *c = ctx;
	size_t len = strlen(c->text);

	snprintf(c->text + len, sizeof(c->text) - len, "%c %s%s%s%s;", x->kind,
		 x->from ? x->from : "", x->from ? " " : "", x->path, x->dir ? "/" : "");
}

const char *vc_diff(struct view_case *c)
{
	c->text[0] = '\0';
	CHECK_OK(fs_view_diff(c->view, note_change, c));
	return c->text;
}
