/* A view for tests of the file system. The steps of fs_case.h work in it through `in`. */
#ifndef PAXFS_TESTS_LIB_VIEW_CASE_H
#define PAXFS_TESTS_LIB_VIEW_CASE_H

#include "fs/view/fs_view.h"
#include "tests/lib/fs_case.h"

struct view_case {
	struct fsx_mount in;
	struct fs_view *view;
	char text[1024]; /* paths of the last conflict, or the last diff; ';' ends each */
};

void vc_begin(struct view_case *c, struct fsx_mount *m);
void vc_begin_with(struct view_case *c, struct fsx_mount *m, const struct fs_view_options *o);
int vc_validate(struct view_case *c);
int vc_commit(struct view_case *c); /* frees the view, unless it goes on */
const char *vc_diff(struct view_case *c);

#endif
