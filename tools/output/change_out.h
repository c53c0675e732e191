/* One changed path, as `txn diff` and `snapshot diff` print it. */
#ifndef PAXFS_TOOLS_OUTPUT_CHANGE_OUT_H
#define PAXFS_TOOLS_OUTPUT_CHANGE_OUT_H

#include <jansson.h>
#include <stdio.h>

#include "fs/view/fs_view.h"

void change_print(FILE *to, const struct fs_view_change *c);
json_t *change_json(const struct fs_view_change *c); /* the caller's */

#endif
