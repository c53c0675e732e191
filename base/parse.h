/* What people type in options: numbers, sizes, durations, keywords and lists. The section VALUES of
 * paxfs(1) gives the syntax. Nothing here depends on the locale's idea of case. */
#ifndef PAXFS_BASE_PARSE_H
#define PAXFS_BASE_PARSE_H

#include <stdint.h>

#include "base/msg.h"
#include "base/slice.h"

enum parse_kind { PARSE_NUMBER, PARSE_SIZE, PARSE_DURATION };

/* The values that an option takes. */
struct parse_rule {
	enum parse_kind kind;
	uint64_t min, max;   /* in `unit`; max 0: all that fits, for a duration 10^9 s */
	const char *example; /* NULL: the bounds show the form */
	/* Bytes or ns in one of the result, which is rounded up; 0 means 1. A size without a suffix has
	 * this unit, too. A duration without one is in seconds. */
	uint64_t unit;
	bool or_zero; /* 0 is allowed, although `min` is larger */
};

/* 0, or ERR_USAGE with a message that names the option @name, @text, and what would do. */
int parse_value(const struct parse_rule *r, const char *name, const char *text, uint64_t *out,
		struct msg *m);

/* Is @text this keyword, in any case? */
bool parse_is(const char *text, const char *keyword);
/* The same for a command, which may also be written out: "list" for ls, "delete" for del and rm. */
bool parse_is_verb(const char *text, const char *verb);

void parse_fold(char *text, size_t len); /* to lower case, for tables that match exactly */

/* The index of @text in @keywords, which ends with NULL; or ERR_USAGE with a message as above. */
int parse_keyword(const char *const *keywords, const char *name, const char *text, struct msg *m);

/* Takes the next item from the list at *@rest; false at its end. *@item points into the list.
 * Commas and blanks separate items. NAME=VALUE and unix:PATH may contain blanks, so they go on to
 * the next comma or newline: *@rest is left there, and *@item lacks the blanks before it. */
bool parse_list_next(const char **rest, struct slice *item);

/* Is the list empty, or is there nothing beside one of its commas? An unset shell variable leaves such
 * a gap, which commands that act on nodes must not pass over. */
bool parse_list_has_gap(const char *list);

#endif
