/* What `top` shows, and how it and `slow` ask for it. */
#ifndef PAXFS_TOOLS_COMMANDS_TOP_H
#define PAXFS_TOOLS_COMMANDS_TOP_H

#include <stdio.h>

#include "observe/recording/calls.h"
#include "tools/cli/cli.h"

/* ---- top_ask.c ---- */

struct top_answers {
	struct kv_answers mounts, other;
};
/* Asks all nodes for `mounts` and @topic. 0 if one has answered. Release @out in any case. */
int top_ask(const struct reach_way *w, const struct kv_layout *l, const char *topic,
	    struct top_answers *out);
int top_ask_failed(struct cli_session *s, int err); /* tells it; returns the exit code */
void top_answers_release(struct top_answers *a);

/* {mounts, calls, directories, groups, transactions, missing}, from two rounds with `requests`;
 * the caller's. */
json_t *top_picture(const struct top_answers *before, const struct top_answers *now);

/* ---- top_text.c ---- */

enum top_table { TOP_MOUNTS, TOP_CALLS, TOP_DIRECTORIES, TOP_GROUPS, TOP_TXNS, TOP_ALL };
enum top_order { TOP_BY_CALLS, TOP_BY_TIME, TOP_BY_READ, TOP_BY_WRITTEN, TOP_ORDERS };

struct top_view {
	enum top_table table;
	enum top_order order;
	unsigned columns, rows;
	bool live, paused;
};
void top_print(FILE *to, json_t *picture, const struct top_view *v); /* sorts the picture */
void top_print_missing(FILE *to, const json_t *missing);	     /* a line, if there are any */
const char *top_duration(double seconds, char out[16]);		     /* "1.2ms", "3min" */

#endif
