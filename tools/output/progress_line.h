/* Progress on standard error. A terminal has one line that changes; elsewhere, and for a text that
 * is too long for it, a line comes every few seconds. */
#ifndef PAXFS_TOOLS_OUTPUT_PROGRESS_LINE_H
#define PAXFS_TOOLS_OUTPUT_PROGRESS_LINE_H

#include <stdint.h>

#include "base/msg.h"

struct progress_line {
	struct msg shown;
	uint64_t next_ns; /* no line of its own comes before this time */
};

void progress_line_show(struct progress_line *p, const struct msg *text, uint64_t now_ns);
void progress_line_clear(struct progress_line *p);

#endif
