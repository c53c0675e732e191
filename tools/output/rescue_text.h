/* What `paxfs rescue` prints. */
#ifndef PAXFS_TOOLS_OUTPUT_RESCUE_TEXT_H
#define PAXFS_TOOLS_OUTPUT_RESCUE_TEXT_H

#include <stdio.h>

#include "kv/roster/rescue.h"

void rescue_print_plan(FILE *to, const struct kv_rescue *r);
void rescue_print_doubts(FILE *to, const struct kv_rescue *r);
void rescue_print_next_steps(const struct kv_rescue *r);
int rescue_print_json(const struct kv_rescue *r, bool rescued); /* returns the exit code */

#endif
