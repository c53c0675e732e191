/* The tables of `paxfs status`, in 80 columns whatever the addresses and numbers. */
#ifndef PAXFS_TOOLS_OUTPUT_STATUS_TEXT_H
#define PAXFS_TOOLS_OUTPUT_STATUS_TEXT_H

#include <stdio.h>

#include "observe/health/status_size.h"
#include "tools/ask/reach.h"

#define STATUS_COLUMNS 80u

void status_text(FILE *to, const struct reach *r);
const char *status_members(const struct kv_layout_group *g, char out[64]); /* "1,2,3"; NULL: "" */

/* @text in lines of at most STATUS_COLUMNS, broken at spaces; those after the first begin with
 * @indent spaces. A longer word has a line of its own. */
void status_wrapped(FILE *to, const char *text, unsigned indent);
void status_paragraph(FILE *to, const char *text); /* the same behind an empty line; nothing for "" */

#endif
